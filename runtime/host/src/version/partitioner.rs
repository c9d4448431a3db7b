//! A module as partitioner.

use std::sync::Arc;

use levada_extension::{
    KeyRecord, Keys, ModuleCallError, Moment, Murmur2, Partitioner, WithExceptions, check_partitions,
};
use levada_model::{PartitionIndex, Timestamp, TopicName};

use super::extension::{Extension, check_size};
use crate::time_limits::Call;

struct ModulePartitioner {
    extension: Extension,
    fallback: Murmur2,
    /// The topic name for calls without one.
    unnamed: TopicName,
}

pub(super) fn partitioner(extension: Extension) -> Arc<dyn Partitioner> {
    let unnamed = TopicName::new("unnamed").expect("a valid name");
    Arc::new(ModulePartitioner { extension, fallback: Murmur2::default(), unnamed })
}

impl Partitioner for ModulePartitioner {
    fn partition(&self, keys: &[Option<&[u8]>], partition_count: u32) -> Vec<PartitionIndex> {
        let records =
            keys.iter().map(|key| KeyRecord { timestamp: Timestamp(0), key: *key, value: None, headers: &[] });
        let records: Vec<_> = records.collect();
        let moment = Moment { time: Timestamp(0), seed: 0 };
        self.place(&Keys { topic: &self.unnamed, moment, records: &records }, partition_count)
            .unwrap_or_else(|_| self.fallback.partition(keys, partition_count))
    }

    fn place(&self, keys: &Keys<'_>, partition_count: u32) -> Result<Vec<PartitionIndex>, ModuleCallError> {
        self.place_each(keys, partition_count)?.into_result()
    }

    fn place_each(
        &self,
        keys: &Keys<'_>,
        partition_count: u32,
    ) -> Result<WithExceptions<Vec<PartitionIndex>>, ModuleCallError> {
        let partitions = self.call(keys, partition_count);
        let needs_fallback = match &partitions {
            Ok(partitions) => !partitions.exceptions.is_empty(),
            Err(error) => !is_repeated(error, keys),
        };
        if needs_fallback {
            self.extension.version.template.telemetry.count_fallback();
        }
        partitions
    }
}

impl ModulePartitioner {
    fn call(
        &self,
        keys: &Keys<'_>,
        partition_count: u32,
    ) -> Result<WithExceptions<Vec<PartitionIndex>>, ModuleCallError> {
        let bytes = keys.encode(self.extension.version.description.fields);
        check_size(bytes.len())?;
        let records = keys.records.len();
        // A dry run searches for each record that fails. A produce request does so only after a deadline.
        let is_searched = self.extension.version.is_dry_run() && records > 1;
        self.extension.call_each(
            Call { is_divisible: records > 1, ..Call::new(keys.moment, records, bytes.len()) },
            || (!is_searched).then(|| format!("the partitions of {records} new records for {}", keys.topic)),
            move |store, exports| {
                let partition = exports.partition.as_ref().expect("every instance has the same exports");
                partition.call(store, (&bytes[..], partition_count))
            },
            |partitions, mut exceptions| {
                let partitions: Vec<_> = partitions.into_iter().map(PartitionIndex).collect();
                check_partitions(&partitions, records, partition_count)?;
                exceptions.dedup_by_key(|exception| exception.index);
                self.extension.report(&exceptions, |_| format!("the partition of a new record for {}", keys.topic));
                Ok(WithExceptions { results: partitions, exceptions })
            },
        )
    }
}

/// Whether the caller repeats the call after this error.
fn is_repeated(error: &ModuleCallError, keys: &Keys<'_>) -> bool {
    matches!(error, ModuleCallError::Busy(_) | ModuleCallError::TooLarge { .. })
        || (error.is_deadline() && keys.records.len() > 1)
}
