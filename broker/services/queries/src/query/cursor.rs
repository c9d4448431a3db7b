//! The cursor of a push query: the id of its topic, and the next offset of each partition. Clients do not read it.

use std::fmt::Write;

use levada_engine::Topic;
use levada_model::limits::CURSOR_CHARS_MAX;
use levada_model::{Offset, PartitionIndex};

use crate::error::QueryCause;

/// None if it would be too long for a request.
pub(super) fn encode(topic: &Topic, positions: impl Iterator<Item = (PartitionIndex, Offset)>) -> Option<String> {
    let mut text = topic.id().0.simple().to_string();
    for (partition, next) in positions {
        write!(text, ".{partition}-{next}").expect("a string takes any text");
    }
    (text.len() <= CURSOR_CHARS_MAX).then_some(text)
}

pub(super) fn decode(topic: &Topic, text: &str) -> Result<Vec<(PartitionIndex, Offset)>, QueryCause> {
    if text.len() > CURSOR_CHARS_MAX {
        return Err(invalid(format!("it has more than {CURSOR_CHARS_MAX} characters")));
    }
    let mut parts = text.split('.');
    if parts.next() != Some(&topic.id().0.simple().to_string()) {
        return Err(invalid(format!("it is not that of a query on {}, or the topic was deleted", topic.name())));
    }
    let positions = parts.map(|part| {
        let (partition, next) = part.split_once('-')?;
        Some((PartitionIndex(partition.parse().ok()?), Offset(next.parse().ok()?)))
    });
    positions.collect::<Option<_>>().ok_or_else(|| invalid("it is damaged"))
}

pub(super) fn invalid(reason: impl std::fmt::Display) -> QueryCause {
    QueryCause::Field { field: "cursor", reason: format!("{reason}: run the query without it") }
}
