//! A full disk: some space is reserved for deletions, and writes are accepted again once there is space.
//!
//! While the disk is full only removals are written: of a topic, of the first records of a log, and by retention. Not
//! here: what marks the directory as full ([`LogDirectory::fence`](levada_partition::LogDirectory::fence)), and how a
//! log is recovered.

use std::io::{ErrorKind, IoSlice};
use std::path::{Path, PathBuf};
use std::sync::Arc;

use levada_log::{OpenError, Storage, StorageError};
use levada_model::Offset;
use levada_partition::Partition;
use levada_threads::join_all;
use levada_topic_catalog::PartitionHandle;
use tokio::sync::OwnedRwLockWriteGuard;

use super::TopicChanges;

/// The file that reserves the space.
const FILE: &str = "reserve";
/// The file while it is being written.
const NEW_FILE: &str = "reserve.new";
/// Much more than a change of the metadata and some checkpoints need.
const RESERVE_BYTES: usize = 1 << 20;

pub(crate) struct Reserve {
    storage: Arc<dyn Storage>,
    data_dir: PathBuf,
}

impl Reserve {
    pub(crate) fn new(storage: Arc<dyn Storage>, data_dir: &Path) -> Self {
        Self { storage, data_dir: data_dir.to_owned() }
    }

    /// Reserves the space, if it is not reserved yet.
    ///
    /// # Errors
    /// As [`renew`](Self::renew).
    pub(crate) fn take(&self) -> Result<(), StorageError> {
        let path = self.data_dir.join(FILE);
        match self.storage.open_existing(&path).and_then(|file| file.len()) {
            Ok(have) if have == RESERVE_BYTES as u64 => Ok(()),
            _ => self.renew(),
        }
    }

    /// Reserves the space again, and only then frees the old reserve. So this succeeds only if as much again is free.
    ///
    /// # Errors
    /// When the file system fails; where it has no space ([`StorageError::is_out_of_space`]), all is as before.
    pub(crate) fn renew(&self) -> Result<(), StorageError> {
        let new = self.data_dir.join(NEW_FILE);
        let path = self.data_dir.join(FILE);
        if let Err(error) = self.write(&new) {
            self.remove(&new)?;
            return Err(error);
        }
        self.storage.rename(&new, &path).map_err(StorageError::at("rename", &new))
    }

    /// Frees the space.
    ///
    /// # Errors
    /// When the file system fails.
    pub(crate) fn release(&self) -> Result<(), StorageError> {
        self.remove(&self.data_dir.join(FILE))
    }

    fn write(&self, path: &Path) -> Result<(), StorageError> {
        let file = self.storage.open(path).map_err(StorageError::at("create", path))?;
        file.write_at(&[IoSlice::new(&vec![0; RESERVE_BYTES])], 0).map_err(StorageError::at("write", path))?;
        // Some file systems report a full disk only now.
        file.sync_data().map_err(StorageError::at("allocate", path))
    }

    fn remove(&self, path: &Path) -> Result<(), StorageError> {
        match self.storage.remove_file(path) {
            Err(error) if error.kind() == ErrorKind::NotFound => Ok(()),
            other => other.map_err(StorageError::at("remove", path)),
        }
    }
}

impl TopicChanges {
    /// Sets what is called when a disk that was full or hung accepts writes again.
    pub(crate) fn after_disk_returns(&self, call: impl Fn() + Send + Sync + 'static) {
        let is_set = self.after_disk_returns.set(Box::new(call)).is_ok();
        assert!(is_set, "the engine sets this once");
    }

    /// Reports that the disk accepts writes again.
    pub(crate) fn note_disk_returned(&self) {
        if let Some(call) = self.after_disk_returns.get() {
            call();
        }
    }

    /// Housekeeping while the disk is full: retention continues, which needs no space, and writes are accepted again
    /// once there is space.
    pub(crate) async fn maintain_full_disk(self: &Arc<Self>) {
        self.while_full(Self::retain_all).await;
        self.follow_log_starts().await;
        self.leave_full_disk().await;
    }

    fn retain_all(&self) {
        let image = self.context.metadata.image();
        for partition in self.reopen_logs() {
            let (topic, index) = partition.key();
            let retained =
                partition.retain(self.context.directory.deletion_range(), self.kept_from(&image, topic, index));
            if !self.fence_unless_temporary(retained) {
                return;
            }
        }
    }

    /// Removes from the followers on a full disk what their leaders have removed. They do not fetch, so they ask for
    /// it.
    async fn follow_log_starts(self: &Arc<Self>) {
        if !self.context.directory.is_full() {
            return;
        }
        let mut asked = Vec::new();
        for topic in self.context.catalog.topics().iter() {
            for partition in topic.state().partitions().filter(|partition| !partition.is_led_here()) {
                asked.push(self.find_removable(partition.clone()));
            }
        }
        let starts = join_all(asked).await.into_iter().flatten().collect();
        self.while_full(move |this| this.truncate_followers(starts)).await;
    }

    /// The follower on this node, and the offset below which it may remove its records.
    async fn find_removable(&self, partition: Arc<PartitionHandle>) -> Option<(Arc<Partition>, Offset)> {
        let replica = partition.replica()?;
        let log_start = partition.ask_log_start().await?;
        // With local retention, it needs no more than a new replica would copy.
        let start = log_start.max(replica.copy_start());
        // In a replica that is neither in sync nor eligible, records above the high watermark may differ from the
        // leader's. The next fetch needs them to find that out, unless they end before its start: then the log is
        // copied again.
        let may_differ = start <= replica.log_end() && !partition.row().has_committed(self.context.node());
        let end = if may_differ { replica.high_watermark() } else { replica.log_end() };
        Some((replica, start.min(end)))
    }

    fn truncate_followers(&self, removable: Vec<(Arc<Partition>, Offset)>) {
        for (replica, before) in removable {
            if before > replica.local_start() && !self.fence_unless_temporary(replica.truncate_front(before).map(drop))
            {
                return;
            }
        }
    }

    /// Fences the directory until a restart, unless the work succeeded or can be tried again. Returns false if it
    /// fenced.
    fn fence_unless_temporary(&self, result: Result<(), Arc<StorageError>>) -> bool {
        match result {
            Err(error) if !error.is_out_of_space() && !error.is_out_of_files() => {
                self.context.directory.fence(&error);
                false
            }
            _ => true,
        }
    }

    /// Accepts writes again if the disk was full and has space.
    async fn leave_full_disk(self: &Arc<Self>) {
        let has_space = self.while_full(Self::end_full_disk).await.is_some_and(|(has_space, _)| has_space);
        if has_space {
            self.note_disk_returned();
        }
    }

    fn end_full_disk(&self) -> bool {
        // In a cluster, removals and changes of the metadata come from other nodes at any time. So the reserve is freed
        // again after each failed try, and does not count as new space.
        let is_alone = self.context.is_alone();
        let taken = if is_alone { Ok(()) } else { self.reserve.take() };
        if let Err(error) = taken.and_then(|()| self.reserve.renew()) {
            if self.fence_unless_temporary(Err(error.into())) && !is_alone {
                self.make_room_for_removal();
            }
            return false;
        }
        let recovered = self.reopen_logs().len();
        let is_ready = self.context.directory.is_full() && recovered >= self.partitions().len();
        if is_ready {
            self.context.directory.end_full_disk();
        }
        is_ready
    }

    /// Runs blocking work while no change runs, if the disk is full. Returns the result and the lock.
    pub(super) async fn while_full<T: Send + 'static>(
        self: &Arc<Self>,
        work: impl FnOnce(&Self) -> T + Send + 'static,
    ) -> Option<(T, OwnedRwLockWriteGuard<()>)> {
        if !self.context.directory.is_full() {
            return None;
        }
        let changes = self.lock().await;
        if !self.context.directory.is_full() || self.context.is_closing() {
            return None;
        }
        Some(self.blocking(move |this| (work(this), changes)).await)
    }

    /// Runs a removal. If it finds the disk full, it runs again with the reserved space.
    pub(crate) async fn remove<T, E, F: Future<Output = Result<T, E>>>(
        self: &Arc<Self>,
        work: impl Fn() -> F,
    ) -> Result<T, E> {
        let was_full = self.context.directory.is_full();
        let mut removed = work().await;
        if removed.is_err() && !was_full && self.context.directory.is_full() {
            removed = work().await;
        }
        self.leave_full_disk().await;
        removed
    }

    /// Frees the reserved space for a removal, and recovers logs with it. The caller has locked `changes` for writing.
    pub(crate) fn make_room_for_removal(&self) {
        if let Err(error) = self.reserve.release() {
            tracing::warn!(%error, "the space that is kept for deletions cannot be freed");
        }
        self.reopen_logs();
    }

    /// Recovers the logs whose last write found no space. Returns all logs that accept writes now.
    fn reopen_logs(&self) -> Vec<Arc<Partition>> {
        let mut partitions = self.partitions();
        partitions.retain(|partition| match partition.reopen() {
            Ok(is_open) => is_open,
            Err(OpenError::Storage(error)) if error.is_out_of_space() || error.is_out_of_files() => false,
            Err(error) => {
                self.context.directory.fence(&error);
                false
            }
        });
        partitions
    }

    fn partitions(&self) -> Vec<Arc<Partition>> {
        let topics = self.context.catalog.topics();
        topics.iter().flat_map(|topic| topic.state_full().replicas().collect::<Vec<_>>()).collect()
    }
}
