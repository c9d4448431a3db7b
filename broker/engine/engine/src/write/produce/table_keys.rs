//! Rejects the records that would give a table a second row with the same key.
//!
//! Not here: which topics hold tables, and when two keys are the same. SQL decides that, above the engine.

use std::sync::Arc;

use bytes::Bytes;
use futures_util::future::BoxFuture;
use levada_engine_errors::{ProduceError, RecordFault};
use levada_extension::CallSection;
use levada_model::{Principal, TopicName};
use levada_topic_catalog::Topic;

use super::RecordWriter;
use super::types::ProduceRequest;

/// Knows the declared keys of tables.
pub trait TableKeys: Send + Sync {
    /// Whether a table on this topic has keys that can be spelled in several ways. Every write asks that.
    fn has_spellings(&self, topic: &TopicName) -> bool;

    /// The faults of those keys that miss a row which has the same key in another spelling, by
    /// [`WrittenKey::index`]. The keys are in the order of their records.
    fn find_misses<'a>(
        &'a self,
        who: &'a Principal,
        topic: &'a TopicName,
        keys: Vec<WrittenKey>,
    ) -> BoxFuture<'a, Result<Vec<(usize, RecordFault)>, ProduceError>>;
}

/// The key of a record that is about to be stored.
pub struct WrittenKey {
    /// The index of the record in its request.
    pub index: usize,
    pub bytes: Bytes,
    pub is_tombstone: bool,
}

impl RecordWriter {
    /// The check for the keys of a topic, if it needs one.
    pub(super) fn table_keys_of(&self, topic: &Topic) -> Option<Arc<dyn TableKeys>> {
        self.table_keys.get()?.upgrade().filter(|table_keys| table_keys.has_spellings(topic.name()))
    }

    /// Checks the records of a request for whose indexes `is_new` holds. An erasure has looked for all spellings.
    pub(super) async fn check_keys(
        &self,
        who: &Principal,
        topic: &Topic,
        request: &ProduceRequest,
        is_new: impl Fn(usize) -> bool,
    ) -> Result<(), ProduceError> {
        if request.is_erasure {
            return Ok(());
        }
        let Some(table_keys) = self.table_keys_of(topic) else { return Ok(()) };
        let records = request.records.iter().enumerate().filter(|(index, _)| is_new(*index));
        let keys = records.filter_map(|(index, new)| {
            Some(WrittenKey { index, bytes: new.record.key.clone()?, is_tombstone: new.record.value.is_none() })
        });
        let faults = table_keys.find_misses(who, topic.name(), keys.collect()).await?;
        if faults.is_empty() { Ok(()) } else { Err(ProduceError::Records(faults)) }
    }
}

/// Checks the batches of a client. The error names the records of the first batch that has a fault.
pub(super) async fn check_batches(
    table_keys: &dyn TableKeys,
    who: &Principal,
    topic: &Topic,
    sections: &[CallSection],
) -> Result<(), ProduceError> {
    let records = sections.iter().flat_map(|section| section.read().flatten().map(move |record| (section, record)));
    let keys = records.enumerate().filter_map(|(index, (section, record))| {
        Some(WrittenKey { index, bytes: section.records.slice_ref(record.key?), is_tombstone: record.value.is_none() })
    });
    let mut faults = table_keys.find_misses(who, topic.name(), keys.collect()).await?;
    let mut start = 0;
    for (batch, section) in sections.iter().enumerate() {
        let end = start + section.record_count as usize;
        if faults.first().is_some_and(|(index, _)| *index < end) {
            faults.retain(|(index, _)| *index < end);
            let faults = faults.into_iter().map(|(index, fault)| (index - start, fault)).collect();
            return Err(ProduceError::BatchRecords { batch, faults });
        }
        start = end;
    }
    Ok(())
}
