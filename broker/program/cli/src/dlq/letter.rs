//! A dead letter as text and as JSON. Not here: how dead letters are found and sent back.

use levada_client::Record;
use levada_model::Header;
use levada_model::dead_letter::{DeadLetter, InletOrigin};
use serde::Serialize;
use serde_json::value::RawValue;

use crate::output::{one_line, time_text};

/// The headers of a dead letter. None if the record is none.
pub(crate) fn parse(record: &Record) -> Option<DeadLetter> {
    DeadLetter::parse(&headers_of(record))
}

/// The inlet that a dead letter came through, if any.
pub(crate) fn inlet(record: &Record) -> Option<String> {
    InletOrigin::parse(&headers_of(record)).map(|origin| origin.inlet.to_string())
}

fn headers_of(record: &Record) -> Vec<Header> {
    record.headers.iter().cloned().map(|(name, value)| Header { name, value }).collect()
}

/// The original topic, partition and offset as text: `orders 2:17`. A record that was never stored has only the topic.
pub(crate) fn origin(letter: &DeadLetter) -> String {
    if letter.original_partition.is_none() && letter.original_offset.is_none() {
        return one_line(letter.original_topic.as_bytes());
    }
    let partition = letter.original_partition.map_or_else(|| "?".to_owned(), |number| number.to_string());
    let offset = letter.original_offset.map_or_else(|| "?".to_owned(), |number| number.to_string());
    format!("{} {partition}:{offset}", one_line(letter.original_topic.as_bytes()))
}

/// A dead letter as JSON: its headers and the record. Without `original_topic` only the record.
#[derive(Serialize)]
pub(crate) struct DeadLetterLine {
    #[serde(skip_serializing_if = "Option::is_none")]
    severity: Option<&'static str>,
    #[serde(flatten)]
    letter: Option<DeadLetter>,
    record: Box<RawValue>,
}

impl DeadLetterLine {
    pub(crate) fn new(record: &Record) -> anyhow::Result<Self> {
        let line = RawValue::from_string(record.to_line().into_owned())?;
        Ok(Self { severity: None, letter: parse(record), record: line })
    }

    pub(crate) fn warning(record: &Record) -> anyhow::Result<Self> {
        Ok(Self { severity: Some(WARN), ..Self::new(record)? })
    }
}

const WARN: &str = "WARN";

/// A dead letter as one line of a log.
pub(crate) fn warning_line(record: &Record) -> String {
    let event = match parse(record) {
        Some(letter) => {
            let attempts = letter.attempts.map_or_else(String::new, |attempts| format!(" attempts={attempts}"));
            let group = letter
                .group
                .as_deref()
                .map_or_else(String::new, |group| format!(" group={}", one_line(group.as_bytes())));
            let error = letter.error.as_deref().unwrap_or("unknown");
            format!("dead letter of {} error={error:?}{group}{attempts}", origin(&letter))
        }
        None => "record without original_topic".to_owned(),
    };
    let time = time_text(record.timestamp);
    let position = format_args!("{}:{}", record.partition, record.offset);
    let key = key_text(record);
    let value = value_text(record);
    format!("{time} {WARN} {event} at={position} key={key} value={value}")
}

/// The key in one line, in quotes. `null` without quotes is a null key.
pub(crate) fn key_text(record: &Record) -> String {
    record.readable_key().map_or_else(|| "null".to_owned(), |key| format!("\"{}\"", one_line(key)))
}

/// The value in one line.
pub(crate) fn value_text(record: &Record) -> String {
    record.readable_value().map_or_else(|| "null".to_owned(), one_line)
}

#[cfg(test)]
mod tests {
    use super::{parse, warning_line};
    use bytes::Bytes;
    use levada_client::Record;

    fn record(headers: &[(&str, &str)]) -> Record {
        let headers = headers.iter();
        Record {
            partition: 0,
            offset: 5,
            timestamp: 1_700_000_000_123,
            timestamp_type: "create".to_owned(),
            key: Some(Bytes::from_static(b"k")),
            value: Some(Bytes::from_static(b"{\"a\":\n1}")),
            headers: headers
                .map(|(name, value)| ((*name).to_owned(), Some(Bytes::from((*value).to_owned()))))
                .collect(),
            decoded: [None, None],
            wire: String::new(),
        }
    }

    const ADDED_HEADERS: [(&str, &str); 7] = [
        ("error", "no such\ncustomer"),
        ("original_topic", "orders"),
        ("original_partition", "2"),
        ("original_offset", "17"),
        ("original_timestamp", "1600000000000"),
        ("group", "shop"),
        ("attempts", "3"),
    ];

    #[test]
    fn a_warning_is_one_line_whatever_the_record_holds() {
        let expected = "2023-11-14T22:13:20.123Z WARN dead letter of orders 2:17 error=\"no such\\ncustomer\" group=shop attempts=3 \
                        at=0:5 key=\"k\" value={\"a\":\\n1}";
        assert_eq!(warning_line(&record(&ADDED_HEADERS)), expected);
        assert!(parse(&record(&[("error", "x")])).is_none());
        assert!(warning_line(&record(&[])).contains("WARN record without original_topic"));
    }
}
