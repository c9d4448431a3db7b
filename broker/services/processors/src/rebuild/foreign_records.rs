//! Finds the records of a result that no query of its rebuild has written. The rebuild would remove them.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use bytes::Bytes;
use levada_engine::{PartitionHandle, Topic, TransactionError};
use levada_log::BatchHeader;
use levada_model::{Offset, ProducerId};

use super::effects::{ID_PREFIX, ResultCheck};
use crate::range_reads::RangeReader;
use crate::task_error::Halt;

/// The limit for the keys that others have written. Above it, a table is assumed to have their rows.
const FOREIGN_KEYS_BYTES_MAX: usize = 4 << 20;

/// The records of a partition that are checked for other writers.
#[derive(Clone, Copy)]
pub(super) enum Scope {
    /// The records before this offset. In a table, only the last record of each key counts.
    RowsAt(Offset),
    /// All from this offset on.
    RecordsFrom(Offset),
}

impl ResultCheck<'_> {
    pub(super) async fn has_foreign_rows(self, topic: &Topic) -> Result<bool, Halt> {
        let state = topic.state_full();
        for partition in state.partitions() {
            if self.has_foreign_records(topic, partition, Scope::RowsAt(partition.last_stable_offset())).await? {
                return Ok(true);
            }
        }
        Ok(false)
    }

    /// Whether a partition of the result has a record of another writer.
    pub(super) async fn has_foreign_records(
        self,
        topic: &Topic,
        partition: &Arc<PartitionHandle>,
        scope: Scope,
    ) -> Result<bool, Halt> {
        let (offsets, counts_all) = match scope {
            Scope::RowsAt(end) => (self.image.first_offset(topic.id(), partition.index())..end, !self.result.is_table),
            Scope::RecordsFrom(start) => (start..partition.last_stable_offset(), true),
        };
        let producers = &mut BTreeMap::new();
        let mut reader = RangeReader { engine: self.engine, topic, partition, offsets };
        let mut keys: BTreeSet<Bytes> = BTreeSet::new();
        while let Some(fetched) = reader.next_batches().await? {
            let mut is_foreign_from = BTreeMap::new();
            for batch in &fetched.batches {
                is_foreign_from.insert(batch.header().base_offset, self.is_foreign(batch.header(), producers).await?);
            }
            if keys.is_empty() && !is_foreign_from.values().any(|is_foreign| *is_foreign) {
                continue;
            }
            for row in reader.unpack(&self.rebuild.owner, fetched).await? {
                let is_foreign = is_foreign_from.range(..=row.offset).next_back().is_some_and(|(_, is)| *is);
                let key = row.record.key.unwrap_or_default();
                if is_foreign && counts_all {
                    return Ok(true);
                } else if is_foreign && row.record.value.is_some() {
                    keys.insert(Bytes::copy_from_slice(&key));
                } else {
                    keys.remove(&key);
                }
            }
            if keys.iter().map(|key| key.len() + size_of::<Bytes>()).sum::<usize>() > FOREIGN_KEYS_BYTES_MAX {
                break;
            }
        }
        Ok(!keys.is_empty())
    }

    /// `producers` has the answers so far. A producer that its coordinator has forgotten counts as a query.
    async fn is_foreign(self, batch: &BatchHeader, producers: &mut BTreeMap<ProducerId, bool>) -> Result<bool, Halt> {
        // Nothing shows who has written a record outside a transaction, also for a processor with `at-least-once`.
        let producer = match batch.producer_id {
            Some(producer) if batch.is_transactional() => producer,
            _ => return Ok(true),
        };
        if let Some(is_foreign) = producers.get(&producer) {
            return Ok(*is_foreign);
        }
        let is_foreign = match self.engine.transactions().id_of_producer(producer).await {
            Ok(id) => id.processor().is_none_or(|processor| !self.is_own_writer(processor)),
            Err(TransactionError::NotFound) => false,
            Err(error) => return Err(error.into()),
        };
        producers.insert(producer, is_foreign);
        Ok(is_foreign)
    }

    /// Whether the rebuild owns this writer. For an ended `INSERT`, its sources decide, if the metadata have them.
    fn is_own_writer(self, processor: &str) -> bool {
        let has_ended_sources =
            self.image.results.get(&self.result.topic).is_some_and(|result| !result.ended_sources.is_empty());
        processor.starts_with(ID_PREFIX)
            || self.rebuild.processors().any(|name| name.as_str() == processor)
            || (has_ended_sources && processor.starts_with(&format!("{}.insert-", self.result.name)))
    }
}
