//! The events of a history, and the identifiers in them.

use std::fmt;
use std::str::FromStr;

use levada_coordinator::TransactionOutcome;
use levada_model::{GroupName, Offset, PartitionIndex, TopicName};

/// The index of an event in the history. If an event that ends an action has a lower index than the one that begins
/// another action, the first action was over before the second began.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct At(pub usize);

/// One life of a producer: each start with its transactional id begins a new life with a higher number.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct Life {
    pub producer: u32,
    /// The number of this life.
    pub number: u32,
}

/// Identifies a transaction within a history.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct TransactionNumber(pub u64);

/// The value of a record: its transaction and its number there. Each value is sent in only one record.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct Value {
    pub transaction: TransactionNumber,
    /// The number within the transaction, from 0, in the order of sending.
    pub number: u32,
}

/// A partition of a topic.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct Partition {
    pub topic: TopicName,
    /// The partition's index in the topic.
    pub index: PartitionIndex,
}

/// The isolation level of a reader.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub enum View {
    Committed,
    Uncommitted,
}

/// The result of one read.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Read {
    /// When the request was sent.
    pub asked: At,
    /// The isolation level.
    pub view: View,
    pub partition: Partition,
    /// The offset at which the read started.
    pub from: Offset,
    /// The records, in the order of the response.
    pub records: Vec<(Offset, Value)>,
    /// The offset at which the next read starts: this reader cannot see any more records below it.
    pub next: Offset,
    /// The high watermark and last stable offset, if the response contained them.
    pub marks: Option<Marks>,
}

/// How far readers can read in a partition.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Marks {
    /// The high watermark: the end of the durable records.
    pub high_watermark: Offset,
    /// The last stable offset: the end of the records whose transactions have ended.
    pub last_stable: Offset,
}

/// The result of a request for the committed offset of a group.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct OffsetFetch {
    /// When the request was sent.
    pub asked: At,
    pub group: GroupName,
    pub partition: Partition,
    /// The committed offset, if there is one.
    pub offset: Option<Offset>,
}

/// One event. If a request has no response, the broker may have executed it or not.
///
/// A record or commit outside of any transaction, and a transaction in one request, is noted as a transaction without a
/// life whose commit is requested at once. The load may retry it; readers of uncommitted records may then see records
/// of an aborted try.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Event {
    /// A producer requested to start.
    StartAsked(Life),
    /// The producer has started: earlier lives are fenced, and their open transactions are aborted.
    Started(Life),
    Begun(TransactionNumber, Option<Life>),
    /// A request sent records to a partition. The same event again is a retry.
    SendAsked(Partition, Vec<Value>),
    /// The broker acknowledged them, each at its offset.
    Sent(Partition, Vec<(Value, Offset)>),
    /// The broker certainly did not store them.
    Refused(Vec<Value>),
    /// A request added a group's offset to a transaction; each offset is used only once.
    OffsetAsked(TransactionNumber, GroupName, Partition, Offset),
    /// The broker acknowledged it.
    OffsetAdded(TransactionNumber, GroupName, Partition, Offset),
    /// A request to end a transaction.
    EndAsked(TransactionNumber, TransactionOutcome),
    /// The transaction has ended, and readers can see the outcome.
    Ended(TransactionNumber, TransactionOutcome),
    /// A reader got a response.
    Read(Read),
    /// A client got the committed offset of a group.
    OffsetFetch(OffsetFetch),
    /// A response that no broker should send.
    Unexpected(String),
    /// The broker went down; the text says how.
    Down(&'static str),
    /// The broker is up again.
    Up,
    /// The load is over, and every producer has started once more, so that no transaction is open. From here on,
    /// readers read to the end.
    Settled,
}

impl fmt::Display for Life {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "life {} of producer {}", self.number, self.producer)
    }
}

impl fmt::Display for TransactionNumber {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "t{}", self.0)
    }
}

impl fmt::Display for Value {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}.{}", self.transaction, self.number)
    }
}

impl fmt::Display for Partition {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}/{}", self.topic, self.index)
    }
}

impl FromStr for Value {
    type Err = String;

    fn from_str(text: &str) -> Result<Self, String> {
        let parts = text.strip_prefix('t').and_then(|rest| rest.split_once('.'));
        let value = parts.and_then(|(transaction, number)| {
            let transaction = TransactionNumber(transaction.parse().ok()?);
            Some(Self { transaction, number: number.parse().ok()? })
        });
        value.ok_or_else(|| format!("{text:?} is not a record value of this history"))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_value_is_read_back_from_its_text() {
        let value = Value { transaction: TransactionNumber(17), number: 3 };
        assert_eq!(value.to_string(), "t17.3");
        assert_eq!("t17.3".parse(), Ok(value));
        for other in ["", "t17", "17.3", "t17.3.4", "tx.3", "t17.-3"] {
            assert!(other.parse::<Value>().is_err(), "{other}");
        }
    }
}
