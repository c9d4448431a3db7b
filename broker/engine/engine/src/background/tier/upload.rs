//! One upload of one partition: what it copies and replaces, its PUTs, and the change that would publish them.
//!
//! It works from one image, and its change applies only to that version of the row. So it may fail, pause or be dropped
//! at any step: it leaves only objects that no row reaches, and it deletes nothing. Not here: when it runs, and the
//! command (`uploader`).

use std::sync::Arc;
use std::time::Duration;

use levada_log::{AbortedTransaction, ReadError, StorageError};
use levada_membership::MetadataError;
use levada_metadata::{TierChange, TierRow};
use levada_model::{MemoryBudget, Offset, Timestamp, limits};
use levada_object_store::{Entry, STORE_BACKOFF, StoreError, Tier, with_retries};
use levada_partition::{CompactionPause, Partition, UploadRange};
use levada_replication::TierFacts;
use levada_threads::{boxed, run_blocking};
use levada_topic_catalog::TopicState;
use thiserror::Error;
use tokio::sync::Semaphore;
use tokio::time::{Instant, sleep_until};

use super::objects::{Source, SourceError, bytes_between};

/// A smaller last object is replaced, so that frequent backups of a quiet partition leave no tiny objects.
const SMALL_OBJECT_BYTES: usize = 1 << 20;
/// How often one step is tried before the upload gives up what it has written.
const STEP_TRIES: u32 = 3;
/// The time after which an upload publishes what it has. Retention changes the row at each maintenance, so a longer
/// upload could never apply.
const UPLOAD_TIME: Duration = Duration::from_secs(10);

/// Why an upload was not published.
#[derive(Debug, Error)]
pub(super) enum UploadError {
    #[error(transparent)]
    Store(#[from] StoreError),
    #[error(transparent)]
    Source(#[from] SourceError),
    #[error(transparent)]
    Read(#[from] ReadError),
    #[error(transparent)]
    Sync(#[from] Arc<StorageError>),
    #[error(transparent)]
    Metadata(#[from] MetadataError),
    /// The leader is new or replaced, the row has changed, or a compaction runs.
    #[error("the partition is changing")]
    Changing,
}

/// A partition that this node leads, as one image has it.
pub(super) struct Upload {
    pub(super) replica: Arc<Partition>,
    pub(super) topic: Arc<TopicState>,
    pub(super) row: Arc<TierRow>,
    pub(super) tier_facts: TierFacts,
    pub(super) tier: Tier,
    /// A backup or local retention needs the records before this. Later ones wait until they fill an object.
    pub(super) wanted_end: Offset,
    /// Whether it copies the whole log, because the store has lost objects. The log must have all records from the log
    /// start on.
    pub(super) replaces_all: bool,
    /// Whether it copies only what a backup needs. Most records of a processor's internal topic are deleted soon.
    pub(super) is_on_request: bool,
    /// Whether it ends at `wanted_end`, also beyond the last stable offset. Such an upload is never published.
    pub(super) is_tail: bool,
    pub(super) now: Timestamp,
}

/// What a partition has to do.
pub(super) enum Need {
    Upload,
    /// Nothing, before so many more bytes are appended.
    Bytes(u64),
}

/// What an upload copies.
struct Plan {
    source: Arc<Source>,
    from: Offset,
    /// Whether the objects before `from` stay.
    keeps_objects: bool,
    pause: Option<CompactionPause>,
}

impl UploadError {
    /// Whether only a change of the partition came between two steps, such as retention that has passed an offset.
    pub(super) fn is_race(&self) -> bool {
        matches!(
            self,
            Self::Changing
                | Self::Read(ReadError::BelowStart { .. })
                | Self::Source(SourceError::Read(ReadError::BelowStart { .. }))
        )
    }
}

impl Upload {
    /// Whether the row must change, whatever the size of the log. It reads no file.
    pub(super) fn is_wanted(&self) -> bool {
        let start_has_moved =
            self.topic.config.cleanup.compact && self.row.start.is_some_and(|start| start < self.replica.log_start());
        self.row.has_dead_entries
            || self.replaces_all
            || (self.copies()
                && (start_has_moved || self.wanted_end.min(self.replica.last_stable_offset()) > self.row.end))
    }

    /// Decides whether the partition needs an upload now. Blocks the thread.
    pub(super) fn need(&self) -> Result<Need, ReadError> {
        if self.is_wanted() || (self.copies() && self.has_diverged()?) {
            return Ok(Need::Upload);
        }
        if !self.copies() || self.is_on_request {
            return Ok(Need::Bytes(u64::MAX));
        }
        let reader = self.replica.reader();
        let limit = self.object_bytes_max() as u64;
        if bytes_between(reader, self.row.end, self.replica.last_stable_offset())? >= limit {
            return Ok(Need::Upload);
        }
        // The end of a transaction can fill an object without many more bytes.
        Ok(Need::Bytes(limit.saturating_sub(reader.size_bytes_from(self.row.end)?)))
    }

    /// Writes objects and a manifest. `memory` has a permit for each byte that the uploads of this node may hold.
    #[boxed]
    pub(super) async fn run(self: Arc<Self>, memory: &Semaphore) -> Result<TierChange, UploadError> {
        let last = match &self.row.manifest {
            Some(manifest) if self.copies() && !self.replaces_all => self.last_object(manifest).await?,
            _ => None,
        };
        let upload = self.clone();
        let Plan { source, from, keeps_objects, pause } = run_blocking(move || upload.plan(last)).await?;
        let mut added = Vec::new();
        let mut ends_lost = false;
        if let Err(error) = self.put_objects(&source, from, memory, &mut added, &mut ends_lost).await {
            // A part of a compacted log can have a record without the later one that replaces it.
            if added.last().is_none_or(|last| last.end <= source.stored_end) || pause.is_some() {
                return Err(error);
            }
        }
        if pause.is_some_and(|pause| !pause.is_intact()) {
            return Err(UploadError::Changing);
        }
        let last_epoch = match added.last() {
            Some(_) if ends_lost => None,
            Some(last) => Some(last.last_epoch),
            None => self.row.last_epoch,
        };
        let start = source.start;
        let previous = if keeps_objects { self.row.manifest.as_deref() } else { None };
        let put = with_retries(STEP_TRIES, || self.tier.put_manifest(self.row.version, previous, start, added.clone()));
        Ok(match put.await? {
            Some(all) => {
                let manifest = Some(all.name.into());
                TierChange::Publish { start, end: all.end, last_epoch, bytes: all.bytes, manifest }
            }
            None => TierChange::Publish { start, end: start, last_epoch: None, bytes: 0, manifest: None },
        })
    }

    /// Reads the manifest's last object. Returns `None` for a damaged manifest of a compacted topic, which replaces it.
    async fn last_object(&self, manifest: &str) -> Result<Option<Entry>, StoreError> {
        match with_retries(STEP_TRIES, || self.tier.last_object(manifest)).await {
            Err(error) if error.is_damage() && self.topic.config.cleanup.compact => Ok(None),
            last => last.map(Some),
        }
    }

    /// Syncs the log. Blocks.
    fn plan(&self, last: Option<Entry>) -> Result<Plan, UploadError> {
        let is_compacted = self.topic.config.cleanup.compact;
        let pause = is_compacted.then(|| self.replica.pause_compaction().ok_or(UploadError::Changing)).transpose()?;
        let UploadRange { log_start, local_start, to } =
            self.replica.begin_upload(self.tier_facts)?.ok_or(UploadError::Changing)?;
        let keeps_objects = if is_compacted { last.is_some() && !self.must_replace_all()? } else { !self.replaces_all };
        let (start, stored_end) = match self.row.start {
            Some(start) if !is_compacted => (start, self.row.end),
            _ => (log_start, if keeps_objects { self.row.end.max(log_start) } else { log_start }),
        };
        let (to, open) = if self.is_tail { (self.wanted_end, self.open_as_aborted()?) } else { (to, Vec::new()) };
        let end = if self.copies() { to } else { stored_end };
        let replica = self.replica.clone();
        let object_bytes_max = self.object_bytes_max();
        let first_stored = replica.reader().first_stored()?.min(local_start);
        let intact_end = if self.replaces_all { self.row.end } else { stored_end };
        let source =
            Source { replica, start, stored_end, intact_end, local_start, first_stored, end, open, object_bytes_max };
        let from = match last {
            Some(last) if keeps_objects && stored_end < end && self.may_replace(&last, &source)? => last.base,
            _ if keeps_objects => stored_end,
            _ => start,
        };
        Ok(Plan { source: Arc::new(source), from, keeps_objects, pause })
    }

    /// A cluster that stopped at the end of a tail would abort these transactions. Blocks.
    fn open_as_aborted(&self) -> Result<Vec<AbortedTransaction>, UploadError> {
        let open =
            self.replica.open_transactions().ok_or(UploadError::Changing)?.into_iter().map(|open| AbortedTransaction {
                first_offset: open.first_offset,
                last_offset: self.wanted_end,
                producer_id: open.producer_id,
            });
        Ok(open.collect())
    }

    /// Whether the objects of a compacted topic are mostly garbage, or the log cannot continue them. Blocks.
    fn must_replace_all(&self) -> Result<bool, ReadError> {
        Ok(self.row.bytes > 2 * self.replica.size_bytes() + limits::TIER_OBJECT_BYTES_MAX as u64
            // They would keep a record whose tombstone is gone.
            || self.replica.dropped_end() > self.row.end
            || self.row.end <= self.replica.local_start()
            || self.has_diverged()?)
    }

    /// Whether the objects of a compacted topic have records that an unclean election has taken from the log. Blocks.
    fn has_diverged(&self) -> Result<bool, ReadError> {
        let TierRow { end, last_epoch, .. } = *self.row;
        if !self.topic.config.cleanup.compact || self.row.manifest.is_none() || end <= self.replica.local_start() {
            return Ok(false);
        }
        if end > self.replica.log_end() {
            return Ok(true);
        }
        let last = self.replica.reader().header_at(Offset(end.0 - 1))?;
        Ok(last.is_some_and(|last| {
            last_epoch.is_some_and(|epoch| epoch != last.leader_epoch)
                || (last.record_count > 0 && last.next_offset() != end)
        }))
    }

    /// Whether the last object is small and young, and the log has all that is in it. Blocks.
    fn may_replace(&self, last: &Entry, source: &Source) -> Result<bool, ReadError> {
        let small_bytes = SMALL_OBJECT_BYTES.min(source.object_bytes_max / 2);
        let retention_ms = self.topic.config.retention_ms.unwrap_or(i64::MAX);
        if last.bytes >= small_bytes as u64
            || self.now.0.saturating_sub(last.first_append.0) >= self.topic.config.segment_ms.min(retention_ms)
            || last.base < source.local_start.max(self.replica.dropped_end())
        {
            return Ok(false);
        }
        let local = self.replica.reader().read(last.base, 2 * small_bytes, last.end)?;
        Ok(local.gaps.is_empty() && local.next_offset >= last.end)
    }

    /// Adds each object that it has stored, so that the caller has them also after an error.
    async fn put_objects(
        &self,
        source: &Arc<Source>,
        mut from: Offset,
        memory: &Semaphore,
        added: &mut Vec<Entry>,
        ends_lost: &mut bool,
    ) -> Result<(), UploadError> {
        let config = &self.topic.config;
        let now = self.now;
        let mut failures = 0;
        let began = Instant::now();
        while from < source.end {
            let to_measure = source.clone();
            let bytes = run_blocking(move || to_measure.bytes_from(from)).await? as usize;
            let has_enough = added.len() >= limits::TIER_UPLOAD_OBJECTS_MAX
                || (from > source.stored_end && began.elapsed() >= UPLOAD_TIME)
                || ((bytes < source.object_bytes_max || self.is_on_request)
                    && from >= self.wanted_end.max(source.stored_end));
            if has_enough && from >= source.stored_end && !config.cleanup.compact {
                break;
            }
            let bytes =
                bytes.min(source.object_bytes_max.max(config.max_message_bytes)).min(MemoryBudget::Uploads.bytes());
            let held = memory.acquire_many(bytes as u32).await.expect("it is never closed");
            let epoch = added.last().map(|last| last.last_epoch).or(self.row.last_epoch).unwrap_or_default();
            let to_read = source.clone();
            let object = run_blocking(move || to_read.read_object(from, epoch, now)).await?;
            let put = self.tier.put_object(self.row.version, object.batches, object.facts).await;
            drop(held);
            match put {
                Ok(entry) => {
                    (from, *ends_lost, failures) = (entry.end, object.ends_lost, 0);
                    added.push(entry);
                }
                Err(error) if error.is_damage() || failures + 1 == STEP_TRIES => return Err(error.into()),
                Err(_) => {
                    failures += 1;
                    sleep_until(Instant::now() + STORE_BACKOFF.wait_after(failures)).await;
                }
            }
        }
        Ok(())
    }

    pub(super) fn copies(&self) -> bool {
        self.topic.config.tier.is_some_and(|tier| !tier.is_copy_disabled)
    }

    fn object_bytes_max(&self) -> usize {
        let bytes_max = limits::TIER_OBJECT_BYTES_MAX.min(MemoryBudget::Uploads.bytes());
        self.topic.config.effective_segment_bytes().min(bytes_max as u64) as usize
    }
}
