//! The names of dead letter topics and of their headers.
//!
//! Not here: storing, listing and redriving dead letters.

use crate::{NameError, TopicName};

/// The dead letters of topic `NAME` are in the topic `NAME.dead-letter`.
pub const SUFFIX: &str = ".dead-letter";

/// Header: why the record could not be processed.
pub const ERROR: &str = "error";
/// Header: the original topic of the record.
pub const ORIGINAL_TOPIC: &str = "original_topic";
/// Header: the original partition.
pub const ORIGINAL_PARTITION: &str = "original_partition";
/// Header: the original offset.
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
/// Header: how often the record was redriven. It is one of the record's own headers, so it is still there if the record fails
/// again.
pub const REDRIVE_COUNT: &str = "redrive_count";

/// The headers that the broker adds to a dead letter, after the record's own headers.
pub const ADDED: [&str; 9] =
    [ERROR, ORIGINAL_TOPIC, ORIGINAL_PARTITION, ORIGINAL_OFFSET, ORIGINAL_TIMESTAMP, GROUP, MODULE, ATTEMPTS, STEP];

/// The name of the dead letter topic of a topic, if no other is set.
///
/// # Errors
/// If the suffix does not fit, because the name of the topic is too long.
pub fn topic_of(source: &TopicName) -> Result<TopicName, NameError> {
    TopicName::new(&format!("{source}{SUFFIX}"))
}

/// How many of the last headers the broker has added; 0 if the broker did not create this dead letter.
///
/// The broker's headers are the last ones, each once. [`ERROR`] is the first of them, and [`ORIGINAL_TOPIC`] is always there.
/// The record's own headers may have the same names.
#[must_use]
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

#[cfg(test)]
mod tests {
    use super::*;

    fn count(names: &[&str]) -> usize {
        added_count(names.iter().copied())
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
