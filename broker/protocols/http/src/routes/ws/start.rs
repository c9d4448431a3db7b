//! Where a subscription of topics begins.

use levada_api::{ErrorCode, GroupPlace, Problem, StreamStart, echo};
use levada_engine::{StartPosition, TopicsStart};
use levada_model::{Offset, PartitionIndex, TopicName};
use levada_processors::named_start;

use crate::cursor::decode_topics;
use crate::problems::{invalid_field, topic_name};

/// The topics of a subscription.
///
/// # Errors
/// The first invalid name.
pub(super) fn topics(names: &[String]) -> Result<Vec<TopicName>, Problem> {
    let names = names.iter().enumerate();
    names
        .map(|(index, name)| {
            TopicName::new(name).map_err(|error| topic_name(&error).at(format!("/topics/{index}"), error.to_string()))
        })
        .collect()
}

/// Converts the start for the engine.
///
/// # Errors
/// When the start is invalid.
pub(super) fn topics_start(start: &StreamStart, topics: &[TopicName]) -> Result<TopicsStart, Problem> {
    Ok(match start {
        StreamStart::Default => TopicsStart::From(StartPosition::Latest),
        StreamStart::At(offset) => TopicsStart::From(StartPosition::Offset(Offset(*offset))),
        StreamStart::From(text) => match named_start(text) {
            Some(start) => TopicsStart::From(start),
            None => TopicsStart::Positions(decode_topics(text).ok_or_else(|| invalid_start("from", text))?),
        },
        StreamStart::Cursor(text) => {
            TopicsStart::Positions(decode_topics(text).ok_or_else(|| invalid_start("cursor", text))?)
        }
        StreamStart::Positions(places) => TopicsStart::Places(positions(places, topics)?),
    })
}

/// Whether the client has requested exact positions.
pub(super) fn has_exact_positions(start: &StreamStart) -> bool {
    match start {
        StreamStart::Default => false,
        StreamStart::At(_) | StreamStart::Cursor(_) | StreamStart::Positions(_) => true,
        StreamStart::From(text) => named_start(text).is_none(),
    }
}

fn positions(places: &[GroupPlace], topics: &[TopicName]) -> Result<Vec<(TopicName, PartitionIndex, Offset)>, Problem> {
    let mut positions: Vec<(TopicName, PartitionIndex, Offset)> = Vec::with_capacity(places.len());
    for (index, place) in places.iter().enumerate() {
        let topic = topics.iter().find(|topic| topic.as_str() == place.topic).ok_or_else(|| {
            invalid_field(format!("/positions/{index}/topic"), "the subscription does not contain this topic")
        })?;
        let partition = PartitionIndex(place.partition);
        if positions.iter().any(|(other, index, _)| other == topic && *index == partition) {
            return Err(invalid_field(format!("/positions/{index}/partition"), "the partition is there twice"));
        }
        positions.push((topic.clone(), partition, Offset(place.offset)));
    }
    Ok(positions)
}

fn invalid_start(name: &str, text: &str) -> Problem {
    let rule = if name == "from" {
        "an offset, earliest, latest, time:MS, time:DATE (like 2026-01-31T12:00:00Z), tail:N or an unchanged cursor of this broker"
    } else {
        "an unchanged cursor of this broker"
    };
    let detail = format!("invalid value {:?} for {name}: expected {rule}", echo(text));
    Problem::new(ErrorCode::InvalidCursor, &*detail).at(format!("/{name}"), detail)
}
