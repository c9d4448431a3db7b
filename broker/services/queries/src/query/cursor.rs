//! The cursor of a push query: the id of its topic, and the next offset of each partition. Clients do not read it.

use std::fmt;

use levada_engine::Topic;
use levada_model::limits::CURSOR_CHARS_MAX;
use levada_model::{Offset, PartitionIndex};

use crate::error::QueryCause;

/// The position of a query.
pub(crate) struct Cursor {
    /// The id of the topic.
    pub(crate) topic: u128,
    pub(crate) positions: Vec<(PartitionIndex, Offset)>,
}

impl Cursor {
    /// The cursor that has printed this text; none if the text is damaged.
    pub(crate) fn parse(text: &str) -> Option<Self> {
        let mut parts = text.split('.');
        let topic = u128::from_str_radix(parts.next().filter(|id| id.len() == 32)?, 16).ok()?;
        let positions = parts.map(|part| {
            let (partition, next) = part.split_once('-')?;
            Some((PartitionIndex(partition.parse().ok()?), Offset(next.parse().ok()?)))
        });
        Some(Self { topic, positions: positions.collect::<Option<_>>()? })
    }
}

impl fmt::Display for Cursor {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{:032x}", self.topic)?;
        self.positions.iter().try_for_each(|(partition, next)| write!(f, ".{partition}-{next}"))
    }
}

/// None if it would be too long for a request.
pub(super) fn encode(topic: &Topic, positions: impl Iterator<Item = (PartitionIndex, Offset)>) -> Option<String> {
    let text = Cursor { topic: topic.id().0.as_u128(), positions: positions.collect() }.to_string();
    (text.len() <= CURSOR_CHARS_MAX).then_some(text)
}

pub(super) fn decode(topic: &Topic, text: &str) -> Result<Vec<(PartitionIndex, Offset)>, QueryCause> {
    if text.len() > CURSOR_CHARS_MAX {
        return Err(invalid(format!("it has more than {CURSOR_CHARS_MAX} characters")));
    }
    let cursor = Cursor::parse(text).ok_or_else(|| invalid("it is damaged"))?;
    if cursor.topic != topic.id().0.as_u128() {
        return Err(invalid(format!("it is not that of a query on {}, or the topic was deleted", topic.name())));
    }
    Ok(cursor.positions)
}

pub(super) fn invalid(reason: impl fmt::Display) -> QueryCause {
    QueryCause::Field { field: "cursor", reason: format!("{reason}: run the query without it") }
}
