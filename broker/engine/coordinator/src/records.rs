//! The records of `__consumer_offsets`, one file for each kind. See
//! `broker/docs/internals/formats/consumer-offsets.md`.

mod classic_member;
mod group;
mod member;
mod offset;
mod queue;
mod settings;
mod start;
pub(crate) mod wire;

use levada_model::GroupName;

pub(crate) use classic_member::{ClassicMemberKey, ClassicMemberRecord};
pub(crate) use group::{ClassicState, GroupRecord};
pub(crate) use member::{ConsumerRecord, MemberKey, MemberPartition, MemberRecord, Ownership};
pub(crate) use offset::{OffsetKey, OffsetRecord};
pub(crate) use queue::{
    AcceptRecord, AcceptedRun, HeadRecord, PositionRecord, QueueKey, RunRecord, RunState, ShareMemberRecord,
};
pub(crate) use settings::SettingsRecord;
pub(crate) use start::{StartKey, StartRecord};

/// A key of any kind.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) enum Key {
    Offset(OffsetKey),
    Group(GroupName),
    Member(MemberKey),
    ClassicMember(ClassicMemberKey),
    Start(StartKey),
    Settings(GroupName),
    Queue(GroupName, QueueKey),
}

impl Key {
    /// Reads the stored form.
    ///
    /// # Errors
    /// A description of what is wrong with the key.
    pub(crate) fn decode(bytes: &[u8]) -> Result<Self, String> {
        match bytes.first() {
            Some(&offset::KEY_VERSION) => OffsetKey::decode(bytes).map(Self::Offset),
            Some(&group::KEY_VERSION) => group::decode_key(bytes).map(Self::Group),
            Some(&member::KEY_VERSION) => MemberKey::decode(bytes).map(Self::Member),
            Some(&classic_member::KEY_VERSION) => ClassicMemberKey::decode(bytes).map(Self::ClassicMember),
            Some(&start::KEY_VERSION) => StartKey::decode(bytes).map(Self::Start),
            Some(&settings::KEY_VERSION) => settings::decode_key(bytes).map(Self::Settings),
            Some(queue::HEAD..=queue::MEMBER) => QueueKey::decode(bytes).map(|(queue, key)| Self::Queue(queue, key)),
            Some(version) => Err(format!("unknown key version {version}")),
            None => Err("the key is empty".to_owned()),
        }
    }
}
