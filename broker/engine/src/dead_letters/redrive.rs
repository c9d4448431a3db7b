//! Redrive: its request and report, which dead letters are sent back, and as which records. Not here: the run itself, which
//! makes the calls of a client (`calls::redrive`).

use std::num::NonZeroU32;
use std::time::Duration;

use levada_metadata::StartPosition;
use levada_model::dead_letter::{DeadLetter, redriven_headers};
use levada_model::{Offset, PartitionIndex, Record, Timestamp, TopicName};

use crate::produce::{Placed, ProduceRecord};

/// Which dead letters to send back, and how fast.
#[derive(Clone, Debug)]
pub struct Redrive {
    /// Most dead letters to send.
    pub max: u64,
    /// Most dead letters to send in a second.
    pub rate: Option<NonZeroU32>,
    /// A dead letter that was sent back this many times is skipped.
    pub max_redrives: u32,
    /// The topic that gets all of them, instead of their original topics.
    pub to: Option<TopicName>,
    /// Where a new run starts in partitions without committed progress.
    pub from: Option<StartPosition>,
    /// Whether nothing is sent or committed.
    pub dry_run: bool,
    /// The request ends after about this time, even if dead letters remain.
    pub wait: Duration,
    /// [`RedriveReport::remaining`] of the run's last request; empty for a new run.
    pub remaining: Vec<RedriveRange>,
}

/// Offsets of a partition of dead letters.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct RedriveRange {
    /// The partition.
    pub partition: PartitionIndex,
    /// The first offset.
    pub from: Offset,
    /// The offset after the last one.
    pub to: Offset,
}

/// What one request of a redrive has done.
#[derive(Debug, Default)]
pub struct RedriveReport {
    /// One for each dead letter.
    pub results: Vec<RedriveResult>,
    /// Offsets that were deleted or damaged before they could be sent.
    pub lost: Vec<RedriveRange>,
    /// What the run has not reached yet; empty at its end.
    pub remaining: Vec<RedriveRange>,
}

/// The result for one dead letter.
#[derive(Debug)]
pub struct RedriveResult {
    /// The partition of the dead letter.
    pub partition: PartitionIndex,
    /// Its offset.
    pub offset: Offset,
    /// The topic and the header `redrive_count` of the new record; none if the dead letter was skipped.
    pub target: Option<(TopicName, u32)>,
    /// What happened.
    pub outcome: RedriveOutcome,
}

/// What happened to a dead letter.
#[derive(Debug)]
pub enum RedriveOutcome {
    /// It was sent.
    Sent(Placed),
    /// An earlier request has sent it. It was not stored again.
    SentAlready(Placed),
    /// It would be sent without `dry_run`.
    WouldBeSent,
    /// It cannot be sent back, for this reason. The run continues after it.
    Skipped(String),
    /// The target topic rejected it, for this reason. The run of its partition ends here.
    Refused(String),
}

impl Redrive {
    /// The headers and the target of a dead letter of `topic`, or why to skip it.
    pub(crate) fn check_letter(&self, topic: &TopicName, record: &Record) -> Result<(DeadLetter, TopicName), String> {
        let letter = DeadLetter::parse(&record.headers).ok_or("it has no original_topic")?;
        if letter.redrive_count >= self.max_redrives {
            return Err(format!("it was already sent back {} times", letter.redrive_count));
        }
        match self.to.clone().map_or_else(|| TopicName::new(&letter.original_topic), Ok) {
            Err(_) => Err("its original_topic is no valid name".to_owned()),
            Ok(to) if to == *topic => Err("it comes from this topic itself".to_owned()),
            Ok(to) if to.is_internal() && self.to.is_none() => {
                Err("it comes from the state of a processor, not from a source".to_owned())
            }
            Ok(to) => Ok((letter, to)),
        }
    }
}

/// The record that a dead letter is sent back as.
pub(crate) fn original_record(record: Record, letter: &DeadLetter) -> ProduceRecord {
    let headers = redriven_headers(record.headers, letter.redrive_count + 1);
    // A negative timestamp means none.
    let timestamp = letter.original_timestamp.filter(|time| *time >= 0).map(Timestamp);
    ProduceRecord { record: Record { headers, ..record }, timestamp, partition: None }
}
