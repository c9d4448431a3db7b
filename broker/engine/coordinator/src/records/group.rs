//! The record of a group itself.

use std::sync::Arc;

use bytes::{BufMut, Bytes};
use levada_model::{MemberId, Timestamp, limits};

use super::wire::{Reader, put_text};
use crate::{AssignorFallback, Generation};

const VERSION: u8 = 1;

const DUE: u8 = 1;
const EMPTY: u8 = 2;
const FALLBACK: u8 = 4;
const CLASSIC: u8 = 8;
const ASSIGNOR_VERSION: u8 = 16;

/// A group. The default is a group that never had a member; it is not stored.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(crate) struct GroupRecord {
    pub(crate) generation: Generation,
    /// Whether the group has changed since its last assignment.
    pub(crate) rebalance_due: bool,
    /// When the group's last member left. `None` while it has members, and if it never had any.
    pub(crate) empty_since: Option<Timestamp>,
    /// The assignor of the present assignment.
    pub(crate) assignor: Option<Arc<str>>,
    /// The [version of the assignor](crate::TopicsView::assignor_version) at the start of the last rebalance.
    pub(crate) assignor_version: Option<u32>,
    /// Why another assignor computed the present assignment.
    pub(crate) fallback: Option<AssignorFallback>,
    /// What the members of Kafka's classic protocol have in common; `None` for the other protocol.
    pub(crate) classic: Option<ClassicState>,
}

/// What the members of a classic group have in common.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(crate) struct ClassicState {
    pub(crate) protocol_type: String,
    /// The protocol of the present generation.
    pub(crate) protocol: Option<String>,
    /// The member that computes its assignment.
    pub(crate) leader: Option<MemberId>,
}

impl GroupRecord {
    pub(crate) fn encode(&self) -> Bytes {
        let flags = (u8::from(self.rebalance_due) * DUE)
            | (u8::from(self.empty_since.is_some()) * EMPTY)
            | (u8::from(self.fallback.is_some()) * FALLBACK)
            | (u8::from(self.classic.is_some()) * CLASSIC)
            | (u8::from(self.assignor_version.is_some()) * ASSIGNOR_VERSION);
        let mut bytes = vec![VERSION, flags];
        bytes.put_u32(self.generation.0);
        bytes.put_i64(self.empty_since.unwrap_or_default().0);
        put_text(&mut bytes, self.assignor.as_deref().unwrap_or_default());
        if let Some(fallback) = &self.fallback {
            bytes.put_u32(fallback.generation.0);
            put_text(&mut bytes, &fallback.assignor);
            put_text(&mut bytes, &fallback.reason);
        }
        if let Some(classic) = &self.classic {
            put_text(&mut bytes, &classic.protocol_type);
            put_text(&mut bytes, classic.protocol.as_deref().unwrap_or_default());
            put_text(&mut bytes, classic.leader.as_ref().map_or("", MemberId::as_str));
        }
        if let Some(version) = self.assignor_version {
            bytes.put_u32(version);
        }
        bytes.into()
    }

    /// Reads the stored form.
    ///
    /// # Errors
    /// A description of what is wrong with the record.
    pub(crate) fn decode(bytes: &[u8]) -> Result<Self, String> {
        let mut reader = Reader::open(bytes, VERSION)?;
        let flags = reader.u8()?;
        if flags & !(DUE | EMPTY | FALLBACK | CLASSIC | ASSIGNOR_VERSION) != 0 {
            return Err(format!("unknown flags {flags}"));
        }
        let generation = Generation(reader.u32()?);
        let empty_since = Timestamp(reader.i64()?);
        let assignor = reader.text()?;
        let fallback = (flags & FALLBACK != 0).then(|| fallback(&mut reader)).transpose()?;
        let classic = (flags & CLASSIC != 0).then(|| classic(&mut reader)).transpose()?;
        let assignor_version = (flags & ASSIGNOR_VERSION != 0).then(|| reader.u32()).transpose()?;
        let record = Self {
            generation,
            rebalance_due: flags & DUE != 0,
            empty_since: (flags & EMPTY != 0).then_some(empty_since),
            assignor: (!assignor.is_empty()).then(|| assignor.into()),
            assignor_version,
            fallback,
            classic,
        };
        reader.end()?;
        Ok(record)
    }
}

fn fallback(reader: &mut Reader<'_>) -> Result<AssignorFallback, String> {
    let generation = Generation(reader.u32()?);
    let assignor = reader.text()?.into();
    let reason: String = reader.text()?.chars().take(limits::DETAIL_CHARS_MAX).collect();
    Ok(AssignorFallback { generation, assignor, reason })
}

fn classic(reader: &mut Reader<'_>) -> Result<ClassicState, String> {
    let protocol_type = reader.text()?.to_owned();
    let protocol = reader.text()?;
    let leader = reader.optional_name(MemberId::new)?;
    Ok(ClassicState { protocol_type, protocol: (!protocol.is_empty()).then(|| protocol.to_owned()), leader })
}

#[cfg(test)]
mod tests {
    use proptest::prelude::{any, proptest};

    use super::*;

    proptest! {
        #[test]
        fn a_stored_record_is_read_back(
            generation: u32, rebalance_due: bool, empty_since: Option<i64>, assignor in "[a-z:-]{0,20}",
            fallback: Option<u32>, reason in ".{0,40}", leader: Option<bool>, assignor_version: Option<u32>,
        ) {
            let record = GroupRecord {
                generation: Generation(generation),
                rebalance_due,
                empty_since: empty_since.map(Timestamp),
                assignor: (!assignor.is_empty()).then(|| assignor.as_str().into()),
                assignor_version,
                fallback: fallback.map(|generation| AssignorFallback {
                    generation: Generation(generation),
                    assignor: assignor.as_str().into(),
                    reason,
                }),
                classic: leader.map(|leader| ClassicState {
                    protocol_type: "consumer".to_owned(),
                    protocol: leader.then(|| "range".to_owned()),
                    leader: leader.then(|| MemberId::new("m").expect("within the rule")),
                }),
            };
            assert_eq!(GroupRecord::decode(&record.encode()), Ok(record));
        }

        #[test]
        fn any_bytes_are_read_or_rejected(
            version in 0u8..4, flags in 0u8..64, bytes in proptest::collection::vec(any::<u8>(), 0..60),
        ) {
            let bytes = [&[version, flags], &bytes[..]].concat();
            drop(GroupRecord::decode(&bytes));
        }
    }

    #[test]
    fn the_bytes_match_the_format_document() {
        let fallback = AssignorFallback { generation: Generation(4), assignor: "m".into(), reason: "no".to_owned() };
        let record = GroupRecord {
            generation: Generation(5),
            rebalance_due: true,
            empty_since: Some(Timestamp(258)),
            assignor: Some("range".into()),
            assignor_version: Some(3),
            fallback: Some(fallback),
            classic: Some(ClassicState {
                protocol_type: "c".to_owned(),
                protocol: Some("p".to_owned()),
                leader: Some(MemberId::new("m").expect("within the rule")),
            }),
        };
        let start = [1, 31, 0, 0, 0, 5, 0, 0, 0, 0, 0, 0, 1, 2, 0, 5, b'r', b'a', b'n', b'g', b'e'];
        let fallback = [0, 0, 0, 4, 0, 1, b'm', 0, 2, b'n', b'o'];
        let classic = [0, 1, b'c', 0, 1, b'p', 0, 1, b'm'];
        assert_eq!(record.encode(), [&start[..], &fallback, &classic, &[0, 0, 0, 3]].concat());
    }
}
