//! Copies the records of a topic in a backup: into new objects, or for a compacted topic into new logs on this node.
//!
//! An object names its topic, so the store cannot copy it by itself. Not here: which backup (`source`).

use std::ops::Range;

use levada_engine::RestoredLogs;
use levada_log::{Batch, ReadChunk};
use levada_metadata::{RestoredPartition, TierRow};
use levada_model::{LeaderEpoch, MemoryBudget, Offset, PartitionIndex, Timestamp, TopicId};
use levada_object_store::{Entry, Store, StoreError, Tier, with_retries};
use levada_threads::{boxed, join_all, run_blocking};
use tokio::sync::{Semaphore, SemaphorePermit};

use super::RestoreTopicError;
use super::source::Source;
use crate::format::CALLS_MAX;
use crate::reach::manifest_facts;

/// How often a call of the store is tried. One failure must not end the work of hours.
const TRIES: u32 = 4;

/// The copy of one topic.
pub(super) struct TopicCopy<'a> {
    store: &'a Store,
    source: &'a Source,
    id: TopicId,
    /// The new logs, which only a compacted topic has.
    logs: Option<&'a RestoredLogs>,
    skips_damaged: bool,
    now: Timestamp,
    /// A permit for each byte of the objects that are being copied.
    memory: Semaphore,
}

/// The result of copying a partition.
pub(super) struct CopiedPartition {
    pub(super) index: PartitionIndex,
    pub(super) row: RestoredPartition,
    pub(super) offsets: Range<Offset>,
    /// The offsets of skipped objects.
    pub(super) lost: Vec<Range<Offset>>,
    /// The time by which retention judges its first object.
    pub(super) oldest: Option<Timestamp>,
}

impl<'a> TopicCopy<'a> {
    /// `id` is that of the new topic.
    pub(super) fn new(
        store: &'a Store,
        source: &'a Source,
        id: TopicId,
        logs: Option<&'a RestoredLogs>,
        skips_damaged: bool,
        now: Timestamp,
    ) -> Self {
        Self { store, source, id, logs, skips_damaged, now, memory: Semaphore::new(MemoryBudget::Uploads.bytes()) }
    }

    /// Copies all partitions, including the dropped ones, and returns them in order.
    #[boxed]
    pub(super) async fn all_partitions(&self) -> Result<Vec<CopiedPartition>, RestoreTopicError> {
        let indexes: Vec<_> = (0..).map(PartitionIndex).take(self.source.topic.partitions.len()).collect();
        let mut all = Vec::new();
        for some in indexes.chunks(CALLS_MAX) {
            // All end before an error is returned, so that none writes to a log after its removal.
            for copied in join_all(some.iter().map(|index| self.partition(*index))).await {
                all.push(copied?);
            }
        }
        Ok(all)
    }

    async fn partition(&self, index: PartitionIndex) -> Result<CopiedPartition, RestoreTopicError> {
        let old = &self.source.topic.partitions[index.0 as usize];
        let offsets = self.source.offsets(index);
        let leader_epoch = LeaderEpoch(old.leader_epoch.0 + 1);
        let row = RestoredPartition { stage: old.stage, leader_epoch, start_at: offsets.end, tier: TierRow::default() };
        let mut copied = CopiedPartition { index, row, offsets: offsets.clone(), lost: Vec::new(), oldest: None };
        if offsets.is_empty() {
            return Ok(copied);
        }
        let from = self.store.tier(self.source.topic.id, index);
        let mut objects = self.list_objects(&from, index).await?;
        objects.retain(|object| object.end > offsets.start);
        let Some(first) = objects.first() else {
            copied.offsets.start = offsets.end;
            copied.lost.push(offsets);
            return Ok(copied);
        };
        copied.oldest = Some(first.newest(self.now));
        copied.row.start_at = old.start_at;
        match self.logs {
            Some(logs) => self.write_log(logs, &from, &objects, &mut copied).await?,
            None => self.write_objects(&from, &objects, &mut copied).await?,
        }
        Ok(copied)
    }

    /// Lists a partition's objects. The list is empty if a bad manifest is skipped and the footers cannot replace it.
    async fn list_objects(&self, from: &Tier, index: PartitionIndex) -> Result<Vec<Entry>, RestoreTopicError> {
        let facts = self.source.row(index).and_then(|row| manifest_facts(row, self.now)).expect("it has offsets");
        match self.unless_skipped(with_retries(TRIES, || from.objects(&facts.name)).await)? {
            Some(objects) => Ok(objects),
            None => Ok(with_retries(TRIES, || from.find_listed(&facts)).await?.unwrap_or_default()),
        }
    }

    /// The records stay cold. The log begins empty after them, and so knows none of their producers.
    async fn write_objects(
        &self,
        from: &Tier,
        objects: &[Entry],
        copied: &mut CopiedPartition,
    ) -> Result<(), RestoreTopicError> {
        let to = self.store.tier(self.id, copied.index);
        let start = copied.offsets.start;
        let mut added = Vec::new();
        for object in objects {
            let _memory = self.reserve_memory(object).await;
            let chunk = self.read(from, object, copied).await?;
            added.push(with_retries(TRIES, || to.put_copy(0, object, chunk.clone())).await?);
        }
        let all = with_retries(TRIES, || to.put_manifest(0, None, start, added.clone()))
            .await?
            .expect("an object ends above the start");
        // The epoch of a gap is a guess.
        let ends_lost = copied.lost.last().is_some_and(|lost| lost.end == all.end);
        let last_epoch = if ends_lost { None } else { self.source.row(copied.index).and_then(|row| row.last_epoch) };
        let end = all.end;
        let bytes = all.bytes;
        let manifest = Some(all.name.into());
        copied.row.tier = TierRow { start: Some(start), end, last_epoch, bytes, manifest, ..TierRow::default() };
        Ok(())
    }

    /// The log gets no producer and no transaction. These producers may still run, and their first batches for the new
    /// topic must not look like repeats.
    async fn write_log(
        &self,
        logs: &RestoredLogs,
        from: &Tier,
        objects: &[Entry],
        copied: &mut CopiedPartition,
    ) -> Result<(), RestoreTopicError> {
        let mut log = logs.create_log(copied.index, objects[0].base).await?;
        let removal = self.source.backup.positions.removal(self.source.topic.id, copied.index, self.now);
        for object in objects {
            let _memory = self.reserve_memory(object).await;
            let mut chunk = self.read(from, object, copied).await?;
            log.note_removal(removal.within(&chunk.batches));
            let appended_at = object.last_append;
            let appended = run_blocking(move || {
                let aborted = std::mem::take(&mut chunk.aborted);
                for batch in &mut chunk.batches {
                    *batch = batch.without_producer(aborted.iter().any(|aborted| aborted.holds(batch.header())));
                }
                log.append(chunk, appended_at).map(|()| log)
            });
            log = appended.await?;
        }
        let start = copied.offsets.start;
        Ok(run_blocking(move || log.close(start)).await?)
    }

    /// The batches of an object. Those of a skipped object mark its offsets as lost.
    async fn read(
        &self,
        from: &Tier,
        object: &Entry,
        copied: &mut CopiedPartition,
    ) -> Result<ReadChunk, RestoreTopicError> {
        if let Some(chunk) = self.unless_skipped(with_retries(TRIES, || from.download(object)).await)? {
            return Ok(chunk);
        }
        copied.lost.push(object.base.max(copied.offsets.start)..object.end);
        let batches = Batch::cover_lost(object.base..object.end, object.last_epoch);
        Ok(ReadChunk { batches, gaps: Vec::new(), next_offset: object.end, aborted: Vec::new() })
    }

    async fn reserve_memory(&self, object: &Entry) -> SemaphorePermit<'_> {
        let bytes = object.bytes.min(MemoryBudget::Uploads.bytes() as u64);
        self.memory.acquire_many(bytes as u32).await.expect("it is never closed")
    }

    fn unless_skipped<T>(&self, read: Result<T, StoreError>) -> Result<Option<T>, RestoreTopicError> {
        match read {
            Err(error) if error.is_damage() && self.skips_damaged => Ok(None),
            Err(error) if error.is_damage() => {
                Err(RestoreTopicError::Incomplete { backup: self.source.backup.id, bad: vec![error.to_string()] })
            }
            read => Ok(Some(read?)),
        }
    }
}
