//! The records of `__consumer_offsets`, one file for the keys and one for each kind of value. See
//! `broker/docs/internals/formats/consumer-offsets.md`.

mod classic_member;
mod group;
mod key;
mod member;
mod offset;
mod queue;
mod settings;
mod start;
pub(crate) mod wire;

pub(crate) use classic_member::ClassicMemberRecord;
pub(crate) use group::{ClassicState, GroupRecord};
pub(crate) use key::{Key, QueueKey};
pub(crate) use member::{ConsumerRecord, MemberPartition, MemberRecord, Ownership};
pub(crate) use offset::OffsetRecord;
pub(crate) use queue::{AcceptRecord, AcceptedRun, HeadRecord, PositionRecord, RunRecord, RunState, ShareMemberRecord};
pub(crate) use settings::SettingsRecord;
pub(crate) use start::StartRecord;
