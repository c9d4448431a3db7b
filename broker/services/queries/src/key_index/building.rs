//! Adds the records of a topic to its key index, and moves the entries that exceed the memory to a file. Not here: the
//! search in an index (`search`).

use std::sync::{Arc, Weak};
use std::time::Duration;

use levada_engine::Topic;
use levada_model::{Principal, run_uninterrupted};
use levada_state_file::PagedFile;
use levada_streams::FileError;
use levada_threads::{run_blocking, run_to_completion, spawn_task};
use tokio::runtime::Handle;
use tokio::sync::oneshot;
use tokio::time::timeout;

use super::file::IndexFile;
use super::form::read_routes;
use super::index::KeyIndex;
use super::replaced::ReplacedLocations;
use super::{IN_PLACE_MAX, IndexForm, KeyIndexes, LockedIndex, Origin, READ_SIZE};
use crate::error::QueryCause;
use crate::reader::batch_bytes;

/// The cache of a file is this part of an index's memory, and at most so large.
const CACHE_PART: usize = 16;
const CACHE_BYTES_MAX: usize = 16 << 20;
/// The bytes of records up to which their keys are too little work for a slice, although each is parsed.
const RESPELLED_BYTES_MAX: usize = 16 << 10;
/// How long the file of a deleted topic may stay.
const DELETION_CHECK: Duration = Duration::from_secs(10);

impl KeyIndexes {
    /// Reads each partition up to the end that it has now. If its future is dropped, the index keeps what it has read.
    pub(super) async fn catch_up(
        self: Arc<Self>,
        who: Principal,
        topic: Arc<Topic>,
        form: IndexForm,
        mut index: LockedIndex,
    ) -> Result<LockedIndex, QueryCause> {
        for at in 0..index.partitions.len() {
            let mut end = index.partitions[at].reader.partition.last_stable_offset();
            while index.partitions[at].reader.next < end {
                // The index keeps its position until it has the records, because their routes can fail.
                let mut reader = index.partitions[at].reader.clone();
                let origin = Origin::new(&topic, &reader.partition);
                let records = reader.read(&self.processors, &who, end, READ_SIZE).await?;
                if reader.is_unclean() || reader.may_lack_tombstone {
                    end = end.min(reader.partition.last_stable_offset());
                    run_uninterrupted(|| index.start_again(at));
                    continue;
                }
                let routes = [
                    read_routes(form.column.as_ref(), &who, &records.batch).await?,
                    read_routes(form.time.as_ref(), &who, &records.batch).await?,
                    read_routes(form.order.as_ref(), &who, &records.batch).await?,
                ];
                if let Some(replaced) = &mut index.replaced {
                    replaced.expire(end, self.processors.engine().now());
                }
                index.partitions[at].reader = reader;
                let this = self.clone();
                let name = topic.name().clone();
                let has_copies = form.has_column();
                let mut form = form.keys.clone();
                let has_slow_keys =
                    form.decodes() || (form.has_spellings() && batch_bytes(&records.batch) > RESPELLED_BYTES_MAX);
                let is_small = records.batch.record_count() <= IN_PLACE_MAX && !index.adds_slowly() && !has_slow_keys;
                let add = move || {
                    let added = index.add(at, &records, &routes, &mut form, &this.hasher, &|key, record| {
                        if has_copies {
                            this.copies.lock().offer(&this.memory, &origin, key, record);
                        }
                    });
                    added.map_err(|error| this.empty(&mut index, QueryCause::of_index(&name, error)))?;
                    Ok::<_, QueryCause>(index)
                };
                index = if is_small {
                    run_uninterrupted(add)?
                } else {
                    let slices = self.processors.slices(&who);
                    run_to_completion(async move { slices.run(add).await }).await?
                };
                if self.count_memory(&topic, &mut index).is_err() {
                    self.check_disk(&topic).map_err(|error| self.empty(&mut index, error))?;
                    index = self.move_to_file(&who, &topic, index).await?;
                }
                // A long copy of a mirror may have committed meanwhile, and compaction may have used its records.
                let reader = &index.partitions[at].reader;
                if reader.next >= end && index.replaced.as_deref().is_some_and(ReplacedLocations::may_be_compacted) {
                    reader.partition.refresh().await?;
                    end = reader.partition.last_stable_offset();
                }
            }
        }
        // A build needs much memory, so that it writes its file only a few times. Afterwards, queries and other
        // indexes need it more.
        let is_large = index.file.is_some() && index.unwritten_bytes() > index.share.bytes_max() / CACHE_PART;
        if is_large && self.check_disk(&topic).is_ok() {
            self.move_to_file(&who, &topic, index).await
        } else {
            Ok(index)
        }
    }

    /// Moves the entries in memory to the file, even if its future is dropped. An error empties the index.
    pub(super) async fn move_to_file(
        self: &Arc<Self>,
        who: &Principal,
        topic: &Arc<Topic>,
        mut index: LockedIndex,
    ) -> Result<LockedIndex, QueryCause> {
        let this = self.clone();
        let topic = topic.clone();
        let write = move || {
            let file = index.file.take().map_or_else(|| this.create_file(index.share.bytes_max()), Ok);
            let written = file.and_then(|file| index.move_entries(this.processors.engine(), file));
            let written = written.map_err(|error| QueryCause::of_index(topic.name(), error));
            match written.and_then(|()| this.count_memory(&topic, &mut index)) {
                Ok(()) => Ok(index),
                Err(error) => Err(this.empty(&mut index, error)),
            }
        };
        let slices = self.processors.slices(who);
        run_to_completion(async move { slices.run(write).await }).await
    }

    /// Creates the file of an index. Blocks.
    fn create_file(self: &Arc<Self>, memory_bytes: usize) -> Result<IndexFile, FileError> {
        let (sender, unused) = oneshot::channel();
        spawn_task(&Handle::current(), remove_when_unused(Arc::downgrade(self), unused));
        IndexFile::create(self.processors.engine(), (memory_bytes / CACHE_PART).min(CACHE_BYTES_MAX), sender)
    }

    /// Checks the free space, so that no index takes the last of the disk from the logs.
    pub(super) fn check_disk(&self, topic: &Topic) -> Result<(), QueryCause> {
        if self.processors.engine().is_disk_low() { Err(QueryCause::DiskLow(topic.name().clone())) } else { Ok(()) }
    }

    fn count_memory(&self, topic: &Topic, index: &mut KeyIndex) -> Result<(), QueryCause> {
        let owner = (&*format!("the key index of {}", topic.name()), "delete some keys");
        let bytes = index.memory_bytes();
        index.share.set(bytes, owner, &|| self.drop_oldest())
    }

    /// Gives up the memory and the file of an index because of an error, and returns that error.
    pub(super) fn empty(&self, index: &mut KeyIndex, error: QueryCause) -> QueryCause {
        if let QueryCause::IndexFailed { topic, reason } = &error {
            tracing::warn!(%topic, reason, "the file of a key index failed, so the index is built again");
        }
        *index = KeyIndex::new(self.memory.for_index());
        error
    }
}

/// Meanwhile drops the indexes of deleted topics, so that their files do not wait for the next query.
async fn remove_when_unused(indexes: Weak<KeyIndexes>, mut unused: oneshot::Receiver<PagedFile>) {
    loop {
        if let Ok(file) = timeout(DELETION_CHECK, &mut unused).await {
            return run_blocking(move || drop(file)).await;
        }
        if let Some(indexes) = indexes.upgrade() {
            indexes.drop_deleted();
        }
    }
}
