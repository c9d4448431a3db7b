//! A module as partitioner.

use levada_extension::{
    KeyRecord, Keys, ModuleCallError, Moment, Murmur2, Partitioner, WithExceptions, check_partitions,
};
use levada_model::{PartitionIndex, Timestamp, TopicName};

use super::extension::{Extension, check_size};
use crate::time_limits::Call;

impl Partitioner for Extension {
    fn partition(&self, keys: &[Option<&[u8]>], partition_count: u32) -> Vec<PartitionIndex> {
        let records =
            keys.iter().map(|key| KeyRecord { timestamp: Timestamp(0), key: *key, value: None, headers: &[] });
        let records: Vec<_> = records.collect();
        let moment = Moment { time: Timestamp(0), seed: 0 };
        let topic = TopicName::new("unnamed").expect("a valid name");
        self.place_each(&Keys { topic: &topic, moment, records: &records }, partition_count)
            .and_then(WithExceptions::into_result)
            .unwrap_or_else(|_| Murmur2::default().partition(keys, partition_count))
    }

    fn place_each(
        &self,
        keys: &Keys<'_>,
        partition_count: u32,
    ) -> Result<WithExceptions<Vec<PartitionIndex>>, ModuleCallError> {
        let partitions = self.call_partitioner(keys, partition_count);
        let needs_fallback = match &partitions {
            Ok(partitions) => !partitions.exceptions.is_empty(),
            Err(error) => !is_repeated(error, keys),
        };
        if needs_fallback {
            self.version.template.telemetry.count_fallback();
        }
        partitions
    }
}

impl Extension {
    fn call_partitioner(
        &self,
        keys: &Keys<'_>,
        partition_count: u32,
    ) -> Result<WithExceptions<Vec<PartitionIndex>>, ModuleCallError> {
        let bytes = keys.encode(self.version.description.fields);
        check_size(bytes.len())?;
        let records = keys.records.len();
        // A dry run searches for each record that fails. A produce request does so only after a deadline.
        let is_searched = self.version.is_dry_run() && records > 1;
        self.call_each(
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
                self.report(&exceptions, |_| format!("the partition of a new record for {}", keys.topic));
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
