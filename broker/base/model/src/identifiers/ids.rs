//! Separate types for ids and counters, so that they cannot be confused.

use std::fmt;
use std::str::FromStr;

use serde::{Deserialize, Serialize};
use thiserror::Error;
use uuid::Uuid;

use crate::encoding::string_form::string_form;

macro_rules! number {
    ($(#[$doc:meta])* $name:ident($inner:ty)) => {
        $(#[$doc])*
        #[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize)]
        #[serde(transparent)]
        pub struct $name(pub $inner);

        impl fmt::Display for $name {
            fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
                self.0.fmt(f)
            }
        }
    };
}

number! {
    /// The number of a record in its partition. Offsets start at 0 and have no gaps; none is assigned twice.
    Offset(u64)
}
number! {
    /// A partition's number within its topic.
    PartitionIndex(u32)
}
number! {
    /// The epoch of a partition's leader (KIP-101). Every batch contains it.
    LeaderEpoch(i32)
}
number! {
    /// The id of a producer: assigned by the broker, or derived from an `Idempotency-Key`. Not negative.
    ProducerId(i64)
}
number! {
    /// The epoch of a producer; a higher one fences lower ones. Not negative.
    ProducerEpoch(i16)
}
number! {
    /// The number of a batch's first record among those of its producer in one partition. It continues with 0 after
    /// `i32::MAX`.
    Sequence(i32)
}
number! {
    /// Milliseconds since 1970 (UTC).
    Timestamp(i64)
}
number! {
    /// Milliseconds of a monotonic clock: for time-outs and leases, never stored.
    Tick(u64)
}
number! {
    /// A node of the cluster; 1 on a single node.
    NodeId(u32)
}
number! {
    /// Counts the registrations of a node: one at each start, and one after each pause that looked like its death.
    Incarnation(u64)
}
number! {
    /// A schema in the registry, as frames name it. From 1 to `i32::MAX`.
    SchemaId(u32)
}
number! {
    /// The holder of locks in a queue: one receive, one subscription or one share session. The holder's node draws it
    /// at random.
    LockId(u64)
}
number! {
    /// The epoch of a queue. It starts at a random value and changes with each reset, which invalidates older receipts.
    QueueEpoch(u32)
}

impl Offset {
    /// The offset `count` records later.
    #[must_use]
    pub fn advance(self, count: u64) -> Self {
        Self(self.0 + count)
    }
}

impl Sequence {
    /// The sequence `count` records later. It continues with 0 after `i32::MAX`, as in Kafka.
    #[must_use]
    pub fn advance(self, count: u32) -> Self {
        let modulus = i64::from(i32::MAX) + 1;
        let next = (i64::from(self.0) + i64::from(count)) % modulus;
        Self(i32::try_from(next).expect("below the modulus"))
    }
}

macro_rules! uuid {
    ($(#[$doc:meta])* $name:ident) => {
        $(#[$doc])*
        #[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize)]
        #[serde(transparent)]
        pub struct $name(pub Uuid);

        impl fmt::Display for $name {
            fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
                self.0.hyphenated().fmt(f)
            }
        }
    };
}

uuid! {
    /// A topic's identity. A topic that is deleted and created again has the same name and another id.
    TopicId
}
uuid! {
    /// The identity of the cluster, generated when its first node starts.
    #[derive(Default)]
    ClusterId
}
uuid! {
    /// The identity of a data directory, generated before it founds or joins a cluster.
    #[derive(Default)]
    DirectoryId
}
uuid! {
    /// Generated for each incarnation. Two copies of a data directory reach the same incarnation with different ids.
    RegistrationId
}
uuid! {
    /// The identity of a cluster's objects in an object store, so that unrelated clusters can share a URL.
    #[derive(Default)]
    StoreId
}
uuid! {
    /// A schema by its content, as frames in headers name it. All registries compute the same one.
    SchemaGuid
}

/// The identity of a backup. Later backups of a store have higher ids.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize)]
#[serde(try_from = "String", into = "String")]
pub struct BackupId {
    /// Counts the clusters that have owned the store, from 1. Each restore begins a generation.
    pub generation: u64,
    /// Rises within a generation.
    pub number: u64,
    /// Distinguishes the backups of two copies of a data directory.
    pub random: u64,
}

/// A text that is no [`BackupId`].
#[derive(Clone, Debug, PartialEq, Eq, Error)]
#[error(
    "expected the id of a backup as `levada store backups` lists it, such as 0000000001-0000000042-00c0ffee00c0ffee"
)]
pub struct BackupIdError;

impl fmt::Display for BackupId {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{:010}-{:010}-{:016x}", self.generation, self.number, self.random)
    }
}

impl FromStr for BackupId {
    type Err = BackupIdError;

    /// Accepts only the displayed form, so that an id has one name in a store.
    fn from_str(text: &str) -> Result<Self, BackupIdError> {
        let mut parts = text.split('-');
        let numbers = [10, 10, 16].map(|radix| u64::from_str_radix(parts.next()?, radix).ok());
        let [Some(generation), Some(number), Some(random)] = numbers else { return Err(BackupIdError) };
        Some(Self { generation, number, random }).filter(|id| id.to_string() == text).ok_or(BackupIdError)
    }
}

string_form!(BackupId);

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_backup_id_has_one_text() {
        let text = "0000000001-0000000042-00c0ffee00c0ffee";
        assert_eq!(text.parse(), Ok(BackupId { generation: 1, number: 42, random: 0x00c0_ffee_00c0_ffee }));
        for other in
            ["", "1-42-c0ffee00c0ffee", &text.to_uppercase(), &format!("{text}-0"), &text.replacen('0', "+", 1)]
        {
            assert_eq!(other.parse::<BackupId>(), Err(BackupIdError), "{other}");
        }
    }

    #[test]
    fn a_sequence_wraps_to_zero_after_its_largest() {
        assert_eq!(Sequence(i32::MAX).advance(1), Sequence(0));
        assert_eq!(Sequence(i32::MAX - 1).advance(3), Sequence(1));
        assert_eq!(Sequence(0).advance(0), Sequence(0));
    }
}
