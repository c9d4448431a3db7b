//! The header `webhook-id`. Receivers find repeated requests by it. So an id names one record, and all versions of the
//! broker give that record the same id.

use aws_lc_rs::digest::{Context, SHA256, digest};
use base64::Engine as _;
use base64::engine::general_purpose::URL_SAFE_NO_PAD;
use levada_log::RecordRef;
use levada_model::{GroupName, LeaderEpoch, Offset, PartitionIndex, TopicId};

/// The identity of a record, which distinguishes it from all others.
pub(crate) struct Event {
    pub(crate) topic: TopicId,
    pub(crate) partition: PartitionIndex,
    pub(crate) offset: Offset,
    /// The [`fingerprint`], if a lost record may have had the same offset.
    pub(crate) fingerprint: Option<String>,
}

impl Event {
    /// The id of one output of the record.
    pub(crate) fn message_id(&self, queue: &GroupName, output: usize) -> String {
        let Self { topic, partition, offset, fingerprint } = self;
        let fingerprint = fingerprint.as_ref().map(|fingerprint| format!("/{fingerprint}")).unwrap_or_default();
        // Only the last part can have a space.
        let text = format!("{} {} {}{fingerprint} {output} {queue}", topic.0, partition.0, offset.0);
        format!("msg_{}", URL_SAFE_NO_PAD.encode(&digest(&SHA256, text.as_bytes()).as_ref()[..18]))
    }
}

/// A digest of a record and the epoch of its batch. The epoch alone is not enough: two restores of one backup begin the
/// same epoch.
pub(crate) fn fingerprint(epoch: LeaderEpoch, RecordRef { timestamp, record, .. }: &RecordRef) -> String {
    let mut context = Context::new(&SHA256);
    context.update(&epoch.0.to_be_bytes());
    context.update(&timestamp.0.to_be_bytes());
    let headers = record.headers.iter().flat_map(|header| [Some(header.name.as_bytes()), header.value.as_deref()]);
    for part in [record.key.as_deref(), record.value.as_deref()].into_iter().chain(headers) {
        context.update(&part.map_or(u64::MAX, |bytes| bytes.len() as u64).to_be_bytes());
        context.update(part.unwrap_or_default());
    }
    URL_SAFE_NO_PAD.encode(context.finish())
}

#[cfg(test)]
mod tests {
    use levada_model::{Record, Timestamp, TimestampType};
    use uuid::Uuid;

    use super::*;

    #[test]
    fn the_id_of_an_output_never_changes() {
        let queue = GroupName::new("jobs").expect("a name");
        let offset = Offset(2);
        let mut event = Event { topic: TopicId(Uuid::nil()), partition: PartitionIndex(1), offset, fingerprint: None };
        assert_eq!(event.message_id(&queue, 3), "msg_n8XkaqN4GDVqBHE1aph7v1bn");

        let record = Record { value: Some("v".into()), ..Record::default() };
        let stored = RecordRef { offset, timestamp: Timestamp(5), timestamp_type: TimestampType::CreateTime, record };
        event.fingerprint = Some(fingerprint(LeaderEpoch(4), &stored));
        assert_eq!(event.message_id(&queue, 3), "msg_7DKIoLKUEVNDMpeAUogpnORo");
    }
}
