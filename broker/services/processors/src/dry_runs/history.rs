//! Reads stored records of one partition for a dry run.

use std::collections::VecDeque;
use std::sync::Arc;
use std::time::Duration;

use levada_engine::{EngineHandle, FetchError, FetchRequest, ReadForm, Topic};
use levada_extension::CallBatch;
use levada_metadata::StartPosition;
use levada_model::{Offset, PartitionIndex, Principal};
use levada_partition::Isolation;

use crate::in_memory::DRY_RUN_MOMENT;
use crate::steps::input::Input;

/// Consecutive records of a partition.
pub(super) struct History {
    pub(super) topic: Arc<Topic>,
    pub(super) partition: PartitionIndex,
    pub(super) batches: VecDeque<CallBatch>,
    /// The offset after them.
    pub(super) next: Offset,
    /// Whether the last read has ended at a limit.
    pub(super) is_cut: bool,
}

impl History {
    pub(super) fn new(topic: Arc<Topic>, partition: PartitionIndex, from: Offset) -> Self {
        Self { topic, partition, batches: VecDeque::new(), next: from, is_cut: false }
    }

    pub(super) fn record_count(&self) -> usize {
        self.batches.iter().map(CallBatch::record_count).sum()
    }

    pub(super) fn size_bytes(&self) -> usize {
        self.batches.iter().flat_map(|batch| &batch.sections).map(|section| section.records.len()).sum()
    }

    /// Reads committed records up to an offset, the end of the log, or one of the limits.
    pub(super) async fn read(
        &mut self,
        engine: &EngineHandle,
        who: &Principal,
        until: Option<Offset>,
        mut max_records: usize,
        mut max_bytes: usize,
    ) -> Result<(), FetchError> {
        while max_records > 0 && max_bytes > 0 && until != Some(self.next) {
            let request = FetchRequest {
                from: StartPosition::Offset(self.next),
                max_records,
                max_bytes,
                wait: Duration::ZERO,
                isolation: Isolation::ReadCommitted,
                filter: None,
                form: ReadForm::Records,
            };
            let fetched = engine.fetch_from(&self.topic, self.partition, request).await?;
            let Input { batch, next, .. } = Input::new(who, self.topic.name(), fetched, until, DRY_RUN_MOMENT).await;
            if next == self.next {
                break;
            }
            self.next = next;
            max_records = max_records.saturating_sub(batch.record_count());
            max_bytes = max_bytes.saturating_sub(batch.sections.iter().map(|section| section.records.len()).sum());
            if !batch.sections.is_empty() {
                self.batches.push_back(batch);
            }
        }
        self.is_cut = max_records == 0 || max_bytes == 0;
        Ok(())
    }
}
