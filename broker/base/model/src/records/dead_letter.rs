//! The names of dead letter topics and their headers.
//!
//! Not here: storing, listing and redriving dead letters.

use bytes::Bytes;
use serde::Serialize;

use crate::{Header, InletName, NameError, Record, Timestamp, TopicName};

/// The dead letters of topic `NAME` are in the topic `NAME.dead-letter`.
pub const SUFFIX: &str = ".dead-letter";
/// The dead letters with the state or the results of processor `NAME` are in the topic `NAME.state-dead-letter`. No
/// topic's own dead letters have such a name.
pub const STATE_SUFFIX: &str = ".state-dead-letter";

/// Header: why the record could not be processed.
pub const ERROR: &str = "error";
/// Header: the original topic of the record.
pub const ORIGINAL_TOPIC: &str = "original_topic";
pub const ORIGINAL_PARTITION: &str = "original_partition";
pub const ORIGINAL_OFFSET: &str = "original_offset";
/// Header: the original timestamp, in milliseconds since 1970.
pub const ORIGINAL_TIMESTAMP: &str = "original_timestamp";
/// Header: the consumer group that rejected it.
pub const GROUP: &str = "group";
/// Header: the module that could not process it.
pub const MODULE: &str = "module";
/// Header: the number of attempts.
pub const ATTEMPTS: &str = "attempts";
/// Header: the index of the step that failed, from 0, if the processor has several.
pub const STEP: &str = "step";
/// Header: how often the processor had been reset or rebuilt. It is absent for 0.
pub const RESET_EPOCH: &str = "reset_epoch";
/// Header: [`InletOrigin::inlet`].
pub const ORIGINAL_INLET: &str = "original_inlet";
/// Header: [`InletOrigin::request`] or [`RefusedOrigin::Request`].
pub const ORIGINAL_REQUEST: &str = "original_request";
/// Header: [`InletOrigin::id`].
pub const ORIGINAL_ID: &str = "original_id";
/// Header: [`InletOrigin::part`].
pub const ORIGINAL_PART: &str = "original_part";
/// Header: how often the record was redriven. It is one of the record's own headers, so it is still there if the record
/// fails again.
pub const REDRIVE_COUNT: &str = "redrive_count";

/// The headers that the broker adds to a dead letter, after the record's own headers.
pub const ADDED: [&str; 14] = [
    ERROR,
    ORIGINAL_TOPIC,
    ORIGINAL_PARTITION,
    ORIGINAL_OFFSET,
    ORIGINAL_TIMESTAMP,
    GROUP,
    MODULE,
    ATTEMPTS,
    STEP,
    RESET_EPOCH,
    ORIGINAL_INLET,
    ORIGINAL_REQUEST,
    ORIGINAL_ID,
    ORIGINAL_PART,
];

/// What the headers of a dead letter say.
#[derive(Clone, Debug, PartialEq, Eq, Serialize)]
pub struct DeadLetter {
    /// The topic of the original record. Any producer can write it, so it may be no valid name.
    pub original_topic: String,
    /// The partition of the original record.
    pub original_partition: Option<u32>,
    /// The offset of the original record.
    pub original_offset: Option<u64>,
    /// The original timestamp, in milliseconds since 1970.
    pub original_timestamp: Option<i64>,
    /// Why it could not be processed.
    pub error: Option<String>,
    /// The consumer group that rejected it.
    pub group: Option<String>,
    /// The module that could not process it.
    pub module: Option<String>,
    pub attempts: Option<u32>,
    /// How often it was sent back.
    pub redrive_count: u32,
}

/// A record that its topic has refused, before it becomes a dead letter.
#[derive(Clone, Debug)]
pub struct RefusedRecord {
    pub record: Record,
    /// The time that its producer has given it. A redrive keeps that time.
    pub timestamp: Option<Timestamp>,
    pub reason: String,
    /// What a redrive must know about its request.
    pub origin: Option<RefusedOrigin>,
}

/// The request from which a [`RefusedRecord`] comes.
#[derive(Clone, Debug)]
pub enum RefusedOrigin {
    /// A delivery to an inlet.
    Inlet(InletOrigin),
    /// Another request, whose whole body is the record's value. This is its [`ORIGINAL_REQUEST`].
    Request(Bytes),
}

/// What a dead letter says about the delivery to an inlet from which it comes. Any producer can write it.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct InletOrigin {
    pub inlet: InletName,
    /// The request's method, path and headers, without credentials, if the dead letter's value is the whole body.
    pub request: Option<Bytes>,
    /// The id of the request or of the value. It is absent if other values are stored with that id.
    pub id: Option<String>,
    /// The index of the value, if it shares the id with other dead letters.
    pub part: Option<usize>,
}

impl RefusedOrigin {
    /// The last headers of the dead letter.
    pub fn into_headers(self) -> Vec<Header> {
        match self {
            Self::Inlet(origin) => origin.into_headers().collect(),
            Self::Request(head) => vec![Header { name: ORIGINAL_REQUEST.to_owned(), value: Some(head) }],
        }
    }
}

impl InletOrigin {
    /// Parses the headers of a dead letter. None without [`ORIGINAL_INLET`].
    pub fn parse(headers: &[Header]) -> Option<Self> {
        let added = last_added(headers);
        Some(Self {
            inlet: InletName::new(&last_value::<String>(added, ORIGINAL_INLET)?).ok()?,
            request: added
                .iter()
                .find(|header| header.name == ORIGINAL_REQUEST)
                .and_then(|header| header.value.clone()),
            id: last_value(added, ORIGINAL_ID),
            part: last_value(added, ORIGINAL_PART),
        })
    }

    /// The headers that [`parse`](Self::parse) reads.
    fn into_headers(self) -> impl Iterator<Item = Header> {
        let all = [
            (ORIGINAL_INLET, Some(self.inlet.to_string().into())),
            (ORIGINAL_REQUEST, self.request),
            (ORIGINAL_ID, self.id.map(Bytes::from)),
            (ORIGINAL_PART, self.part.map(|part| part.to_string().into())),
        ];
        all.into_iter()
            .filter(|(_, value)| value.is_some())
            .map(|(name, value)| Header { name: name.to_owned(), value })
    }
}

impl DeadLetter {
    /// Parses the headers of a record. None without [`ORIGINAL_TOPIC`].
    pub fn parse(headers: &[Header]) -> Option<Self> {
        let added: Vec<_> = added_indexes(headers).into_iter().map(|index| headers[index].clone()).collect();
        Some(Self {
            original_topic: last_value(&added, ORIGINAL_TOPIC)?,
            original_partition: last_value(&added, ORIGINAL_PARTITION),
            original_offset: last_value(&added, ORIGINAL_OFFSET),
            original_timestamp: last_value(&added, ORIGINAL_TIMESTAMP),
            error: last_value(&added, ERROR),
            group: last_value(&added, GROUP),
            module: last_value(&added, MODULE),
            attempts: last_value(&added, ATTEMPTS),
            redrive_count: last_value(headers, REDRIVE_COUNT).unwrap_or_default(),
        })
    }
}

/// The headers with which a dead letter is sent back: the record's own, and a new [`REDRIVE_COUNT`].
pub fn redriven_headers(headers: Vec<Header>, redrive_count: u32) -> Vec<Header> {
    let added = added_indexes(&headers);
    let headers = headers.into_iter().enumerate();
    let own = headers.filter(|(index, header)| header.name != REDRIVE_COUNT && !added.contains(index));
    own.map(|(_, header)| header).chain([count_header(redrive_count)]).collect()
}

/// The header [`REDRIVE_COUNT`].
pub fn count_header(redrive_count: u32) -> Header {
    Header { name: REDRIVE_COUNT.to_owned(), value: Some(redrive_count.to_string().into()) }
}

/// Whether a dead letter has the headers of a [`RefusedRecord`], which no reader of its topic has got.
pub fn was_never_stored(headers: &[Header]) -> bool {
    let names = last_added(headers).iter().map(|header| header.name.as_str());
    let names = names.take_while(|name| ![ORIGINAL_INLET, ORIGINAL_REQUEST].contains(name));
    names.filter(|name| *name != ORIGINAL_TIMESTAMP).eq([ERROR, ORIGINAL_TOPIC])
}

/// Whether the value of a dead letter is the body of a request, and not a record.
pub fn is_whole_request(headers: &[Header]) -> bool {
    last_added(headers).iter().any(|header| header.name == ORIGINAL_REQUEST)
}

/// The [`RESET_EPOCH`] of a processor's dead letter.
pub fn reset_epoch(headers: &[Header]) -> u64 {
    last_value(last_added(headers), RESET_EPOCH).unwrap_or_default()
}

/// The idempotency key with which an [`InletOrigin::part`] returns. `key` is that of the id.
pub fn part_key(key: &str, part: usize) -> String {
    format!("{part}: {key}")
}

/// The group whose committed offsets keep the progress of redrives from a topic.
pub fn redrive_group(topic: &str) -> String {
    format!("redrive.{topic}")
}

/// The name of the dead letter topic of a topic, if no other is set.
///
/// # Errors
/// If the suffix does not fit, because the name of the topic is too long.
pub fn topic_of(source: &TopicName) -> Result<TopicName, NameError> {
    TopicName::new(&format!("{source}{SUFFIX}"))
}

/// Whether a topic has the name of a default dead-letter topic. Such a topic keeps its records forever unless it has
/// its own `retention.ms`, because a dead letter can be the only copy of a record.
pub fn is_default_topic(name: &str) -> bool {
    name.ends_with(SUFFIX) || name.ends_with(STATE_SUFFIX)
}

/// How many of the last headers the broker has added; 0 if the broker did not create this dead letter.
///
/// The broker's headers are the last ones, each once. [`ERROR`] is the first of them, and [`ORIGINAL_TOPIC`] is always
/// there. The record's own headers may have the same names.
pub fn added_count<'a>(names: impl DoubleEndedIterator<Item = &'a str>) -> usize {
    let mut run: Vec<&str> = Vec::with_capacity(ADDED.len());
    for name in names.rev() {
        if !ADDED.contains(&name) || run.contains(&name) {
            break;
        }
        run.push(name);
        if name == ERROR {
            break;
        }
    }
    if run.contains(&ORIGINAL_TOPIC) { run.len() } else { 0 }
}

fn last_added(headers: &[Header]) -> &[Header] {
    &headers[headers.len() - added_count(headers.iter().map(|header| header.name.as_str()))..]
}

/// The indexes of the headers that were added to the original record, which may have headers with the same names. In a
/// dead letter that another program wrote, these are the last headers with their names, without `group`, because that
/// name is too common.
fn added_indexes(headers: &[Header]) -> Vec<usize> {
    let count = added_count(headers.iter().map(|header| header.name.as_str()));
    if count > 0 {
        return (headers.len() - count..headers.len()).collect();
    }
    let names = ADDED.into_iter().filter(|name| *name != GROUP);
    names.filter_map(|name| headers.iter().rposition(|header| header.name == name)).collect()
}

fn last_value<T: std::str::FromStr>(headers: &[Header], name: &str) -> Option<T> {
    let value = headers.iter().rfind(|header| header.name == name)?.value.as_ref()?;
    String::from_utf8_lossy(value).parse().ok()
}

#[cfg(test)]
mod tests {
    use super::*;

    fn count(names: &[&str]) -> usize {
        added_count(names.iter().copied())
    }

    fn headers(pairs: &[(&str, &'static str)]) -> Vec<Header> {
        pairs.iter().map(|(name, value)| Header { name: (*name).to_owned(), value: Some((*value).into()) }).collect()
    }

    #[test]
    fn a_redriven_record_has_its_own_headers_and_a_new_redrive_count() {
        // Some of its own headers have the names of the broker's. It was sent back before.
        let own = [(ERROR, "its own"), (MODULE, "m"), ("trace", "abc"), (REDRIVE_COUNT, "1")];
        let added = [
            (ERROR, "no such\ncustomer"),
            (ORIGINAL_TOPIC, "orders"),
            (ORIGINAL_PARTITION, "2"),
            (ORIGINAL_OFFSET, "17"),
            (ORIGINAL_TIMESTAMP, "1600000000000"),
            (GROUP, "shop"),
            (ATTEMPTS, "3"),
        ];
        let all = headers(&[&own[..], &added].concat());
        let letter = DeadLetter::parse(&all).expect("a dead letter");
        assert_eq!((letter.original_partition, letter.original_offset), (Some(2), Some(17)));
        assert_eq!((letter.error.as_deref(), letter.attempts), (Some("no such\ncustomer"), Some(3)));
        assert_eq!((letter.group.as_deref(), letter.module.as_deref()), (Some("shop"), None));
        assert_eq!((letter.original_timestamp, letter.redrive_count), (Some(1_600_000_000_000), 1));
        assert_eq!(redriven_headers(all, 2), headers(&[own[0], own[1], own[2], (REDRIVE_COUNT, "2")]));
    }

    #[test]
    fn a_dead_letter_written_by_hand_is_parsed() {
        let all = headers(&[(GROUP, "own"), (ATTEMPTS, "2"), (ORIGINAL_TOPIC, "orders"), ("trace", "abc")]);
        let letter = DeadLetter::parse(&all).expect("a dead letter");
        assert_eq!((letter.attempts, letter.group, letter.original_timestamp), (Some(2), None, None));
        assert_eq!(redriven_headers(all, 1), headers(&[(GROUP, "own"), ("trace", "abc"), (REDRIVE_COUNT, "1")]));
    }

    #[test]
    fn only_the_last_headers_are_the_brokers() {
        let run = [ERROR, ORIGINAL_TOPIC, ORIGINAL_PARTITION, ORIGINAL_OFFSET, ORIGINAL_TIMESTAMP, GROUP];
        assert_eq!(count(&run), 6);
        let own = [ORIGINAL_TOPIC, ERROR, MODULE, ATTEMPTS];
        assert_eq!(count(&[&own[..], &run].concat()), 6, "the record's own headers come first");
        assert_eq!(count(&[&run[..], &["trace"]].concat()), 0, "the broker's headers are always last");
        assert_eq!(count(&[ERROR, GROUP, ATTEMPTS]), 0, "without an original topic it is no dead letter");
        assert_eq!(count(&[GROUP, ORIGINAL_TOPIC, ATTEMPTS, ORIGINAL_TOPIC]), 2, "each header is there once");
        assert_eq!(count(&[]), 0);
    }
}
