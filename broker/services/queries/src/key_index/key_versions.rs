//! What the file of a key index has for one key, and which of that a look-up or a scan sees. Not here: the file itself
//! (`file`).
//!
//! A scan sees the table as it was at its start. So the file keeps a replaced record of a key for as long as a scan
//! sees that record.

use std::ops::Range;

use levada_model::{Offset, PartitionIndex, Timestamp};

const VERSION_BYTES: usize = 25;

/// One record of a key.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) struct KeyVersion {
    pub(super) partition: PartitionIndex,
    pub(super) pass: Pass,
    pub(super) offset: Offset,
    pub(super) timestamp: Timestamp,
    pub(super) is_tombstone: bool,
}

/// Numbers each reading of a partition from its start. A new pass hides all that the earlier ones have stored.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord)]
pub(super) struct Pass(pub(super) u32);

/// The records that an index had at one moment: a span for each partition, at the partition's index.
#[derive(Debug, Default)]
pub(super) struct View(pub(super) Vec<Span>);

/// The offsets from the log start to the position of the index, or none for a partition that the topic lacks.
#[derive(Clone, Debug)]
pub(super) struct Span {
    pub(super) pass: Pass,
    pub(super) offsets: Range<Offset>,
}

impl KeyVersion {
    /// The versions of a key are in this order.
    pub(super) fn at(&self) -> (Pass, Offset) {
        (self.pass, self.offset)
    }

    pub(super) fn encode(&self, bytes: &mut Vec<u8>) {
        bytes.extend(self.partition.0.to_le_bytes());
        bytes.extend(self.pass.0.to_le_bytes());
        bytes.extend(self.offset.0.to_le_bytes());
        bytes.extend(self.timestamp.0.to_le_bytes());
        bytes.push(self.is_tombstone.into());
    }

    pub(super) fn decode_all(bytes: &[u8]) -> impl Iterator<Item = Self> {
        bytes.as_chunks::<VERSION_BYTES>().0.iter().map(|bytes| Self {
            partition: PartitionIndex(u32::from_le_bytes(field(bytes, 0))),
            pass: Pass(u32::from_le_bytes(field(bytes, 4))),
            offset: Offset(u64::from_le_bytes(field(bytes, 8))),
            timestamp: Timestamp(i64::from_le_bytes(field(bytes, 16))),
            is_tombstone: bytes[24] != 0,
        })
    }
}

impl View {
    /// The last record of a key in each partition, unless that is a tombstone, and whether it is the row. Between
    /// partitions, the later timestamp wins.
    pub(super) fn values_of<'a>(&'a self, versions: &'a [KeyVersion]) -> impl Iterator<Item = (KeyVersion, bool)> {
        let seen = (0..versions.len()).filter(|index| self.sees(&versions[*index..])).map(|index| versions[index]);
        let last = seen.clone().max_by_key(|version| (version.timestamp, version.partition));
        seen.filter(|version| !version.is_tombstone).map(move |version| (version, Some(version) == last))
    }

    /// Whether the first of these versions is the last record of the key in its partition.
    pub(super) fn sees(&self, versions: &[KeyVersion]) -> bool {
        let first = &versions[0];
        self.has(first) && !versions.get(1).is_some_and(|next| next.pass == first.pass && self.has(next))
    }

    fn has(&self, version: &KeyVersion) -> bool {
        let span = self.0.get(version.partition.0 as usize);
        span.is_some_and(|span| span.pass == version.pass && span.offsets.contains(&version.offset))
    }
}

/// The bytes of a number that begins at `start`.
pub(super) fn field<const N: usize>(bytes: &[u8], start: usize) -> [u8; N] {
    *bytes[start..].first_chunk().expect("this process has written it")
}
