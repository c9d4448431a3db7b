//! Writes a new data directory for a restore, without an engine. Not here: what goes into it (`levada_backup`), and the
//! restore of one topic into a running cluster (`topic`).

mod topic;

use std::collections::BTreeMap;
use std::io::ErrorKind;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::time::Duration;

use levada_coordinator::SavedGroup;
use levada_extension::TopicPartition;
use levada_log::{
    AbortedTransaction, Append, AppendError, BatchBuf, CoordinatorEpoch, Damage, LogIdentity, LogSnapshot, Marker,
    PartitionLog, ReadChunk, Removal, SequenceCheck, Storage, StorageError, TransactionEnd,
};
use levada_membership::ReplicatedMetadata;
use levada_metadata::{Image, TopicImage};
use levada_model::{
    Clock, ConfigError, LeaderEpoch, ModuleDigest, Offset, PartitionIndex, ProducerEpoch, Timestamp, TopicConfig,
};
use levada_module_registry::ModuleFiles;
use levada_partition::{DirectoryOptions, LogDirectory};
use levada_replication::ClusterTiming;
use levada_running_coordinators::{Entry, GroupKind, Kind, index_of};
use thiserror::Error;

pub use self::topic::RestoredLogs;
use crate::start;

/// The maximum number of records of groups in one batch. Each may have the metadata of a consumer.
const BATCH_RECORDS_MAX: usize = 100;

/// A data directory that no engine has opened. It has no metadata before [`finish`](Self::finish). All calls block.
pub struct NewDirectory {
    logs: LogDirectory,
    data_dir: PathBuf,
}

/// The log of a partition in a [`NewDirectory`] or in [`RestoredLogs`]. All calls block.
pub struct NewLog {
    log: PartitionLog,
    leader_epoch: LeaderEpoch,
    now: Timestamp,
    /// The aborted transactions whose markers have not been appended.
    aborted: Vec<AbortedTransaction>,
    removal: Removal,
}

/// Why a [`NewDirectory`] was not written.
#[derive(Debug, Error)]
pub enum NewDirectoryError {
    #[error(transparent)]
    Storage(#[from] Arc<StorageError>),
    /// A log could not be created.
    #[error(transparent)]
    Log(#[from] levada_log::OpenError),
    /// A batch does not continue its log.
    #[error(transparent)]
    Append(#[from] AppendError),
    /// The settings of a topic are invalid.
    #[error(transparent)]
    Config(#[from] ConfigError),
    /// The metadata could not be written.
    #[error(transparent)]
    Metadata(#[from] levada_membership::OpenError),
}

impl NewDirectory {
    /// Creates the directory if it does not exist.
    pub fn create(
        storage: Arc<dyn Storage>,
        data_dir: PathBuf,
        clock: Arc<dyn Clock>,
    ) -> Result<Self, NewDirectoryError> {
        let logs = LogDirectory::new(DirectoryOptions {
            storage,
            data_dir: data_dir.clone(),
            clock,
            producer_expiration: Duration::MAX,
            compaction_memory_bytes: 0,
            log_files_max: usize::MAX,
            file_bytes_max: None,
            linger: Duration::ZERO,
            timing: ClusterTiming::default(),
        });
        start::prepare(&**logs.storage(), &data_dir, &logs).map_err(Arc::new)?;
        Ok(Self { logs, data_dir })
    }

    /// Stores the bytes of a module.
    pub fn store_module(&self, digest: ModuleDigest, wasm: &[u8]) -> Result<(), NewDirectoryError> {
        Ok(self.modules().store(digest, wasm).map_err(Arc::new)?)
    }

    /// Creates the log of a partition, whose first batch begins at `base`.
    pub fn create_log(
        &self,
        topic: &TopicImage,
        partition: PartitionIndex,
        base: Offset,
    ) -> Result<NewLog, NewDirectoryError> {
        let folder = self.logs.topic_dir(topic.id);
        start::create_dir(&**self.logs.storage(), &folder).map_err(Arc::new)?;
        NewLog::create(&self.logs, &folder, topic, partition, base)
    }

    /// Writes the logs from which the coordinators load these groups. For `end_of`, see [`SavedGroup::records`].
    pub fn store_groups(
        &self,
        image: &Image,
        groups: &[SavedGroup],
        end_of: &dyn Fn(TopicPartition) -> Option<Offset>,
    ) -> Result<(), NewDirectoryError> {
        let Some(topic) = image.topics.get(&GroupKind::topic()) else { return Ok(()) };
        let mut by_partition = BTreeMap::<_, Vec<_>>::new();
        for group in groups {
            let records = by_partition.entry(index_of::<GroupKind>(group.name.as_str())).or_default();
            records.extend(group.records(self.logs.now(), end_of));
        }
        for (partition, row) in topic.rows() {
            let Some(records) = by_partition.remove(&partition) else { continue };
            let mut log = self.create_log(topic, partition, row.start_at)?;
            for records in records.chunks(BATCH_RECORDS_MAX) {
                let (batch, check) = Entry::Records(records.to_vec()).batch(log.now);
                log.append_new(batch, check, log.leader_epoch)?;
            }
            log.close(row.start_at)?;
        }
        Ok(())
    }

    /// Writes the metadata, after all logs are closed. The image has no nodes: the directory starts as its first one.
    pub fn finish(&self, image: &Image) -> Result<(), NewDirectoryError> {
        ReplicatedMetadata::create(&**self.logs.storage(), &self.data_dir, image)?;
        // Without it, the first start only takes longer.
        _ = start::leave_clean_marker(&**self.logs.storage(), &self.data_dir);
        Ok(())
    }

    /// Removes the logs and modules after a failure, so that the directory can be used again.
    pub fn clear(&self) {
        for folder in [self.logs.logs_dir(), self.modules().dir()] {
            if let Err(error) = self.logs.storage().remove_dir_all(&folder)
                && error.kind() != ErrorKind::NotFound
            {
                tracing::warn!(folder = %folder.display(), %error, "a folder of a failed restore stays; remove it");
            }
        }
    }

    fn modules(&self) -> ModuleFiles<'_> {
        ModuleFiles { storage: &**self.logs.storage(), data_dir: &self.data_dir }
    }
}

impl NewLog {
    /// Creates the log in the `folder` of its topic.
    fn create(
        logs: &LogDirectory,
        folder: &Path,
        topic: &TopicImage,
        partition: PartitionIndex,
        base: Offset,
    ) -> Result<Self, NewDirectoryError> {
        let path = folder.join(partition.to_string());
        start::create_dir(&**logs.storage(), &path).map_err(Arc::new)?;
        let options = logs.log_options(&TopicConfig::new(&topic.config)?, false);
        let (mut log, _) = logs.open_log(&path, LogIdentity { topic: topic.id, partition }, options, false)?;
        log.begin_from(&LogSnapshot::empty(base))?;
        let leader_epoch = topic.partitions[partition.0 as usize].leader_epoch;
        Ok(Self { log, leader_epoch, now: logs.now(), aborted: Vec::new(), removal: Removal::default() })
    }

    /// Notes that compaction had removed these records from the log that was backed up.
    pub fn note_removal(&mut self, removal: Removal) {
        self.removal = self.removal.union(removal);
    }

    /// Appends batches as a leader has stored them. Retention counts their age from `appended_at`.
    pub fn append(&mut self, chunk: ReadChunk, appended_at: Timestamp) -> Result<(), NewDirectoryError> {
        for batch in chunk.batches {
            self.log.append_stored(batch, appended_at)?;
        }
        self.log.write(appended_at)?;
        self.aborted.extend(chunk.aborted);
        self.aborted.retain(|aborted| aborted.last_offset >= chunk.next_offset);
        Ok(())
    }

    /// Marks the offsets from its end up to `end` as lost, so that readers are told of a gap. `epoch` is that of the
    /// last of them.
    pub fn append_lost(&mut self, end: Offset, epoch: LeaderEpoch) -> Result<(), NewDirectoryError> {
        // Their markers may be among the lost batches. The next marker of their producers would then decide for them.
        self.end_transactions(epoch, end)?;
        while self.log.marks().log_end < end {
            let lost = self.log.reader().cover_damage(Damage { from: self.log.marks().log_end, to: end }, epoch);
            self.log.append_stored(lost, self.now)?;
            self.log.write(self.now)?;
        }
        Ok(())
    }

    /// Ends the open transactions, commits all batches, and sets the log start.
    ///
    /// Each transaction had ended when its records were copied, even if its marker came later. A tail lists the open
    /// ones as aborted.
    pub fn close(mut self, start: Offset) -> Result<(), NewDirectoryError> {
        self.end_transactions(self.leader_epoch, Offset(u64::MAX))?;
        self.log.sync()?;
        self.log.inherit_removed(Offset(0), self.removal)?;
        self.log.raise_high_watermark(self.log.marks().log_end);
        self.log.truncate_front(start)?;
        Ok(self.log.close()?)
    }

    /// Appends a marker for each open transaction, while there are offsets below `end`.
    fn end_transactions(&mut self, leader_epoch: LeaderEpoch, end: Offset) -> Result<(), NewDirectoryError> {
        let free = usize::try_from(end.0.saturating_sub(self.log.marks().log_end.0)).unwrap_or(usize::MAX);
        for open in self.log.open_transactions().into_iter().take(free) {
            let is_aborted = self.aborted.iter().any(|aborted| aborted.producer_id == open.producer_id);
            let end = if is_aborted { TransactionEnd::Abort } else { TransactionEnd::Commit };
            // No coordinator knows this producer any more, so the epoch of an earlier one must not reject the marker.
            let marker = Marker { end, coordinator_epoch: CoordinatorEpoch(i32::MAX) };
            let epoch = ProducerEpoch(open.producer_epoch.0.saturating_add(1));
            self.append_new(marker.batch(open.producer_id, epoch, self.now), SequenceCheck::Marker, leader_epoch)?;
        }
        Ok(())
    }

    fn append_new(
        &mut self,
        batch: BatchBuf,
        check: SequenceCheck,
        epoch: LeaderEpoch,
    ) -> Result<(), NewDirectoryError> {
        self.log.stage(Append { batch, check, expected_offset: None }, epoch, self.now)?;
        Ok(self.log.write(self.now)?)
    }
}
