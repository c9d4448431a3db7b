//! A committed offset of a group, or the note that it has expired.

use bytes::{BufMut, Bytes};
use levada_model::{LeaderEpoch, Offset, Timestamp};

use super::wire::Reader;
use crate::Committed;

const COMMITTED: u8 = 1;
const EXPIRED: u8 = 2;

/// The last committed offset of a partition.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) enum OffsetRecord {
    Committed(Committed),
    /// The offset expired at this time.
    Expired(Timestamp),
}

impl OffsetRecord {
    pub(crate) fn encode(&self) -> Bytes {
        let mut bytes = Vec::new();
        match self {
            Self::Committed(committed) => {
                bytes.put_u8(COMMITTED);
                bytes.put_u64(committed.offset.0);
                bytes.put_i32(committed.leader_epoch.0);
                bytes.put_i64(committed.committed_at.0);
                bytes.put_u32(u32::try_from(committed.metadata.len()).expect("limited by the largest record"));
                bytes.put_slice(committed.metadata.as_bytes());
            }
            Self::Expired(at) => {
                bytes.put_u8(EXPIRED);
                bytes.put_i64(at.0);
            }
        }
        bytes.into()
    }

    /// Reads the stored form.
    ///
    /// # Errors
    /// A description of what is wrong with the record.
    pub(crate) fn decode(bytes: &[u8]) -> Result<Self, String> {
        if bytes.first() == Some(&EXPIRED) {
            let mut reader = Reader::open(bytes, EXPIRED)?;
            let at = Timestamp(reader.i64()?);
            reader.end()?;
            return Ok(Self::Expired(at));
        }
        let mut reader = Reader::open(bytes, COMMITTED)?;
        let offset = Offset(reader.u64()?);
        let leader_epoch = LeaderEpoch(reader.i32()?);
        let committed_at = Timestamp(reader.i64()?);
        let len = reader.u32()? as usize;
        let metadata = std::str::from_utf8(reader.bytes(len)?).map_err(|error| error.to_string())?.to_owned();
        reader.end()?;
        Ok(Self::Committed(Committed { offset, leader_epoch, committed_at, metadata }))
    }

    /// The committed offset, unless it has expired.
    pub(crate) fn committed(&self) -> Option<&Committed> {
        match self {
            Self::Committed(committed) => Some(committed),
            Self::Expired(_) => None,
        }
    }

    pub(crate) fn written_at(&self) -> Timestamp {
        match self {
            Self::Committed(committed) => committed.committed_at,
            Self::Expired(at) => *at,
        }
    }
}

#[cfg(test)]
mod tests {
    use proptest::prelude::{any, proptest};

    use super::*;

    proptest! {
        #[test]
        fn a_stored_record_is_read_back(
            offset: u64, epoch: i32, at: i64, metadata in ".{0,40}",
        ) {
            let committed = Committed {
                offset: Offset(offset),
                leader_epoch: LeaderEpoch(epoch),
                committed_at: Timestamp(at),
                metadata,
            };
            for value in [OffsetRecord::Committed(committed), OffsetRecord::Expired(Timestamp(at))] {
                assert_eq!(OffsetRecord::decode(&value.encode()), Ok(value));
            }
        }

        #[test]
        fn any_bytes_are_read_or_rejected(version in 0u8..4, bytes in proptest::collection::vec(any::<u8>(), 0..60)) {
            let bytes = [&[version], &bytes[..]].concat();
            drop(OffsetRecord::decode(&bytes));
        }
    }

    #[test]
    fn the_bytes_match_the_format_document() {
        let committed = Committed {
            offset: Offset(10),
            leader_epoch: LeaderEpoch(-1),
            committed_at: Timestamp(258),
            metadata: "n".to_owned(),
        };
        let expected = [1, 0, 0, 0, 0, 0, 0, 0, 10, 255, 255, 255, 255, 0, 0, 0, 0, 0, 0, 1, 2, 0, 0, 0, 1, b'n'];
        assert_eq!(&OffsetRecord::Committed(committed).encode()[..], expected);
        assert_eq!(&OffsetRecord::Expired(Timestamp(258)).encode()[..], [2, 0, 0, 0, 0, 0, 0, 1, 2]);
    }
}
