//! Where a group started to read a topic.

use bytes::{BufMut, Bytes};
use levada_model::{Offset, PartitionIndex, Timestamp};

use super::member::{put_start, read_start};
use super::wire::Reader;
use crate::{PartitionStart, Start};

const VERSION: u8 = 1;

/// A group's start in a topic, fixed when the group began to read it.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct StartRecord {
    /// The start that the first member requested; `None` if the group never had a member.
    pub(crate) start: Option<Start>,
    pub(crate) fixed_at: Timestamp,
    /// The end of each partition at that time, in order. Partitions that were added later are read from their start.
    /// Empty for [`Start::Earliest`], which needs no ends.
    pub(crate) ends: Vec<(PartitionIndex, Offset)>,
}

impl StartRecord {
    /// Where the group starts in a partition without a committed offset; `None` before a member has set the start.
    pub(crate) fn in_partition(&self, partition: PartitionIndex) -> Option<PartitionStart> {
        let end = self.ends.binary_search_by_key(&partition, |(partition, _)| *partition);
        Some(match (self.start?, end) {
            (Start::Earliest, _) | (_, Err(_)) => PartitionStart::Earliest,
            (Start::Latest, Ok(index)) => PartitionStart::Offset(self.ends[index].1),
            (Start::Time(time), Ok(index)) => PartitionStart::Time { time, end: self.ends[index].1 },
        })
    }

    pub(crate) fn encode(&self) -> Bytes {
        let mut bytes = vec![VERSION];
        bytes.put_u8(self.start.is_some().into());
        put_start(&mut bytes, self.start.unwrap_or(Start::Earliest));
        bytes.put_i64(self.fixed_at.0);
        bytes.put_u32(u32::try_from(self.ends.len()).expect("partitions are limited"));
        for (partition, end) in &self.ends {
            bytes.put_u32(partition.0);
            bytes.put_u64(end.0);
        }
        bytes.into()
    }

    /// Reads the stored form.
    ///
    /// # Errors
    /// A description of what is wrong with it.
    pub(crate) fn decode(bytes: &[u8]) -> Result<Self, String> {
        let mut reader = Reader::open(bytes, VERSION)?;
        let is_set = reader.u8()? != 0;
        let start = read_start(&mut reader)?;
        let start = is_set.then_some(start);
        let fixed_at = Timestamp(reader.i64()?);
        let mut ends = Vec::new();
        for _ in 0..reader.u32()? {
            ends.push((PartitionIndex(reader.u32()?), Offset(reader.u64()?)));
        }
        reader.end()?;
        if !ends.is_sorted_by_key(|(partition, _)| *partition) {
            return Err("its partitions are not in order".to_owned());
        }
        Ok(Self { start, fixed_at, ends })
    }
}

#[cfg(test)]
mod tests {
    use proptest::prelude::{any, proptest};

    use super::*;

    proptest! {
        #[test]
        fn a_stored_record_is_read_back(
            is_set: bool, time: Option<i64>, at: i64,
            ends in proptest::collection::btree_map(any::<u32>(), any::<u64>(), 0..9),
        ) {
            let start = is_set.then(|| time.map_or(Start::Latest, |time| Start::Time(Timestamp(time))));
            let ends = ends.into_iter().map(|(partition, end)| (PartitionIndex(partition), Offset(end))).collect();
            let record = StartRecord { start, fixed_at: Timestamp(at), ends };
            assert_eq!(StartRecord::decode(&record.encode()), Ok(record));
        }

        #[test]
        fn any_bytes_are_read_or_rejected(version in 0u8..4, bytes in proptest::collection::vec(any::<u8>(), 0..60)) {
            let bytes = [&[version], &bytes[..]].concat();
            drop(StartRecord::decode(&bytes));
        }
    }

    #[test]
    fn the_bytes_match_the_format_document() {
        let ends = vec![(PartitionIndex(0), Offset(258)), (PartitionIndex(3), Offset(0))];
        let record = StartRecord { start: Some(Start::Time(Timestamp(7))), fixed_at: Timestamp(9), ends };
        let start = [1, 1, 2, 0, 0, 0, 0, 0, 0, 0, 7, 0, 0, 0, 0, 0, 0, 0, 9, 0, 0, 0, 2];
        let ends = [0, 0, 0, 0, 0, 0, 0, 0, 0, 0, 1, 2, 0, 0, 0, 3, 0, 0, 0, 0, 0, 0, 0, 0];
        assert_eq!(record.encode(), [&start[..], &ends].concat());
    }

    /// The starts in four partitions, of which the second and the fourth were added after the group's start was fixed.
    fn partition_starts(start: Start) -> [PartitionStart; 4] {
        let ends = vec![(PartitionIndex(0), Offset(5)), (PartitionIndex(2), Offset(0))];
        let record = StartRecord { start: Some(start), fixed_at: Timestamp(0), ends };
        [0, 1, 2, 3].map(|index| record.in_partition(PartitionIndex(index)).expect("the start is set"))
    }

    #[test]
    fn a_partition_that_was_added_later_is_read_from_its_start() {
        let earliest = PartitionStart::Earliest;
        let latest = [PartitionStart::Offset(Offset(5)), earliest, PartitionStart::Offset(Offset(0)), earliest];
        assert_eq!(partition_starts(Start::Latest), latest);
        assert_eq!(partition_starts(Start::Earliest), [earliest; 4]);
        let time = Timestamp(7);
        assert_eq!(partition_starts(Start::Time(time))[0], PartitionStart::Time { time, end: Offset(5) });
    }
}
