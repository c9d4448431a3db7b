//! The cursor of a push query: for each of its streams the id of the topic, and the next offset of each partition.
//! Clients do not read it.

use std::fmt::{self, Write};
use std::sync::Arc;

use levada_engine::Topic;
use levada_metadata::Image;
use levada_model::limits::CURSOR_CHARS_MAX;
use levada_model::{Offset, PartitionIndex};

use crate::error::QueryCause;

/// The separator between the positions of two streams.
const SEPARATOR: &str = "_";
/// The cursor of one stream with few partitions.
const USUAL_CHARS: usize = 64;

/// The position of a query in each of its streams.
pub(crate) struct Cursor(pub(crate) Vec<StreamPosition>);

/// The position of a query in one stream.
pub(crate) struct StreamPosition {
    /// The topic's [`stream_id`].
    pub(crate) topic: u128,
    pub(crate) offsets: Vec<(PartitionIndex, Offset)>,
}

impl Cursor {
    /// The cursor that has printed this text; none if the text is damaged.
    pub(crate) fn parse(text: &str) -> Option<Self> {
        text.split(SEPARATOR).map(StreamPosition::parse).collect::<Option<_>>().map(Self)
    }

    /// Encodes the cursor, or returns `None` if it would be too long for a request.
    pub(super) fn encode(&self) -> Option<String> {
        // Each record of a query gives a cursor, and `to_string` would grow the text in several steps.
        let mut text = String::with_capacity(USUAL_CHARS);
        write!(text, "{self}").expect("it is in memory");
        (text.len() <= CURSOR_CHARS_MAX).then_some(text)
    }

    /// Reads the cursor of a query whose streams have these topics.
    pub(super) fn decode(image: &Image, topics: &[Arc<Topic>], text: &str) -> Result<Self, QueryCause> {
        if text.len() > CURSOR_CHARS_MAX {
            return Err(invalid(format!("it has more than {CURSOR_CHARS_MAX} characters")));
        }
        let cursor = Self::parse(text).ok_or_else(|| invalid("it is damaged"))?;
        if !cursor.0.iter().map(|stream| stream.topic).eq(topics.iter().map(|topic| stream_id(image, topic))) {
            let names = topics.iter().map(|topic| topic.name().as_str()).collect::<Vec<_>>().join(" and ");
            return Err(invalid(format!("it is not that of a query on {names}, or the topic was deleted or rebuilt")));
        }
        Ok(cursor)
    }
}

impl StreamPosition {
    fn parse(text: &str) -> Option<Self> {
        let mut parts = text.split('.');
        let topic = u128::from_str_radix(parts.next().filter(|id| id.len() == 32)?, 16).ok()?;
        let offsets = parts.map(|part| {
            let (partition, next) = part.split_once('-')?;
            Some((PartitionIndex(partition.parse().ok()?), Offset(next.parse().ok()?)))
        });
        Some(Self { topic, offsets: offsets.collect::<Option<_>>()? })
    }
}

impl fmt::Display for Cursor {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        for (index, StreamPosition { topic, offsets }) in self.0.iter().enumerate() {
            write!(f, "{}{topic:032x}", if index == 0 { "" } else { SEPARATOR })?;
            offsets.iter().try_for_each(|(partition, next)| write!(f, ".{partition}-{next}"))?;
        }
        Ok(())
    }
}

/// The id of the topic, which each rebuild changes. Otherwise a cursor at the end of the old rows would get all rows
/// again.
pub(super) fn stream_id(image: &Image, topic: &Topic) -> u128 {
    topic.id().0.as_u128() ^ u128::from(image.rebuilds_of(topic.name()))
}

pub(super) fn invalid(reason: impl fmt::Display) -> QueryCause {
    QueryCause::Field { field: "cursor", reason: format!("{reason}: run the query without it") }
}
