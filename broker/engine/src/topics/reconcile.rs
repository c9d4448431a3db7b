//! The reconciler of topics: makes the running topics match the image, at the start and after each change with the same code.
//!
//! It knows the image alone, and nothing of commands or of those who proposed them. So a change that it could not make real
//! is made by the next call. Changes of different topics run at the same time.

use std::collections::BTreeSet;
use std::hash::{BuildHasher, RandomState};
use std::io::{self, ErrorKind};
use std::sync::Arc;

use levada_log::StorageError;
use levada_model::{Offset, PartitionIndex, TopicConfig, TopicId, TopicName};
use parking_lot::{Mutex, MutexGuard};

use crate::catalog::{Catalog, Topic, TopicState};
use crate::error::OpenError;
use crate::metadata::{Command, Image, Metadata, MetadataError, Stage, TopicImage, wait};
use crate::start::{make_dirs, remove_dir, remove_dropped};
use levada_partition::{LogDirectory, OnlyReplica, Partition, PartitionSpec, StopReason, run_in_parallel};

/// Topics share locks, so that their number is bounded.
const LOCKS: usize = 64;

/// Makes topics match the image.
pub(crate) struct Reconciler {
    directory: Arc<LogDirectory>,
    metadata: Arc<dyn Metadata>,
    catalog: Arc<Catalog>,
    /// Held while a topic is changed; found by the hash of its name.
    locks: [Mutex<()>; LOCKS],
    hasher: RandomState,
}

/// A topic that is locked for a change: nothing else makes it match the image meanwhile.
pub(super) struct LockedTopic<'a> {
    reconciler: &'a Reconciler,
    name: &'a TopicName,
    _lock: MutexGuard<'a, ()>,
}

/// A topic that does not match the image.
struct Difference<'a> {
    name: &'a TopicName,
    image: &'a Arc<TopicImage>,
    config: TopicConfig,
    /// None if the topic is new.
    running: Option<(Arc<Topic>, Arc<TopicState>)>,
}

impl Reconciler {
    pub(crate) fn new(directory: Arc<LogDirectory>, metadata: Arc<dyn Metadata>, catalog: Arc<Catalog>) -> Self {
        let locks = std::array::from_fn(|_| Mutex::new(()));
        Self { directory, metadata, catalog, locks, hasher: RandomState::new() }
    }

    /// Makes all topics match the image, and removes the directories of deleted ones. To be called once, before anything else
    /// knows the topics; `is_clean` says whether all logs were closed cleanly. Blocks.
    ///
    /// # Errors
    /// When something there needs a person.
    pub(crate) fn start(&self, is_clean: bool) -> Result<(), OpenError> {
        let image = self.metadata.image();
        for (id, name) in &image.deletions {
            tracing::info!(topic = %name, id = %id, "finishing the deletion of a topic");
            self.finish_deletion(*id)?;
        }
        self.follow_image(image.topics.iter(), is_clean)?;
        Ok(())
    }

    /// The names of all topics that do not match the image.
    pub(super) fn differences(&self) -> BTreeSet<TopicName> {
        let (image, running) = (self.metadata.image(), self.catalog.topics());
        let changed = running.iter().filter(|topic| {
            let wanted = image.topics.get(topic.name());
            wanted.is_none_or(|wanted| !Arc::ptr_eq(wanted, &topic.state().image))
        });
        let changed = changed.map(|topic| topic.name());
        let new = image.topics.keys().filter(|name| running.by_name(name).is_none());
        changed.chain(new).chain(image.deletions.values()).cloned().collect()
    }

    /// Locks a topic, whether it exists or not. Blocks.
    pub(super) fn lock<'a>(&'a self, name: &'a TopicName) -> LockedTopic<'a> {
        let lock = &self.locks[self.hasher.hash_one(name) as usize % LOCKS];
        LockedTopic { reconciler: self, name, _lock: lock.lock() }
    }

    /// Makes a topic match the image, as [`LockedTopic::follow`]. Blocks.
    ///
    /// # Errors
    /// See there.
    pub(super) fn follow(&self, name: &TopicName) -> Result<(), OpenError> {
        self.lock(name).follow()
    }

    fn follow_topic(&self, image: &Image, name: &TopicName) -> Result<(), OpenError> {
        let wanted = image.topics.get_key_value(name);
        let running = self.catalog.get(name);
        if let Some(topic) = running.filter(|topic| wanted.is_none_or(|(_, wanted)| wanted.id != topic.id())) {
            self.end(&topic);
        }
        for (id, _) in image.deletions.iter().filter(|(_, deleted)| *deleted == name) {
            if let Err(error) = self.finish_deletion(*id) {
                tracing::warn!(topic = %name, %id, %error, "the directory of a deleted topic may stay until the next start");
            }
        }
        self.follow_image(wanted.into_iter(), false)
    }

    /// Makes topics match the image. All logs that are missing are opened in parallel.
    fn follow_image<'a>(
        &self,
        topics: impl Iterator<Item = (&'a TopicName, &'a Arc<TopicImage>)>,
        is_clean: bool,
    ) -> Result<(), OpenError> {
        let mut differences = Vec::new();
        for (name, image) in topics {
            let running = self.catalog.get(name).map(|topic| (topic.clone(), topic.state_full()));
            if running.as_ref().is_some_and(|(_, state)| Arc::ptr_eq(&state.image, image)) {
                continue;
            }
            let config = TopicConfig::new(&image.config).map_err(|error| OpenError::Metadata {
                path: format!("the settings of topic {name}"),
                detail: error.to_string(),
            })?;
            make_dirs(&self.directory, image)?;
            differences.push(Difference { name, image, config, running });
        }
        let missing: Vec<_> = differences.iter().flat_map(|difference| difference.missing(is_clean)).collect();
        let starts: Vec<_> = missing.iter().map(|spec| (spec.topic, spec.index, spec.start_at)).collect();
        let opened = run_in_parallel(missing, |spec| Partition::open(&self.directory, &spec));
        let mut opened = opened.into_iter().collect::<Result<Vec<_>, _>>()?;
        reject_moved(&mut opened, &starts);
        let mut opened = opened.into_iter();
        for difference in differences {
            self.install(difference, &mut opened)?;
        }
        Ok(())
    }

    /// Configures the partitions of a topic, the new ones among them, and makes them what readers and producers find.
    fn install(
        &self,
        difference: Difference<'_>,
        opened: &mut impl Iterator<Item = Arc<Partition>>,
    ) -> Result<(), OpenError> {
        let Difference { name, image, config, running } = difference;
        let mut partitions = Vec::with_capacity(image.partitions.len());
        for (slot, index) in image.partitions.iter().zip(0..) {
            let there = running.as_ref().and_then(|(_, state)| state.partition(PartitionIndex(index)));
            let is_retiring = slot.stage == Stage::Retiring;
            partitions.push(match there {
                _ if slot.stage == Stage::Dropped => None,
                Some(partition) => {
                    let changed = partition.reconfigure(&config, is_retiring, slot.leader_epoch);
                    changed.map_err(|error| unshared(&error))?;
                    Some(partition.clone())
                }
                None => {
                    let partition = opened.next().expect("each missing partition was opened");
                    if is_retiring {
                        partition.stop_appends(StopReason::Retiring);
                    }
                    Some(partition)
                }
            });
        }
        let state = TopicState::new(image.clone(), config, partitions);
        match running {
            None => self.catalog.insert(&Arc::new(Topic::new(name.clone(), state))),
            Some((topic, old)) => {
                let dropped: Vec<_> =
                    old.partitions().filter(|partition| state.partition(partition.index()).is_none()).collect();
                let is_other = !dropped.is_empty() || old.partitions().count() != state.partitions().count();
                topic.set_state(state);
                // Groups do not depend on settings.
                if is_other {
                    self.catalog.note_change();
                }
                for partition in dropped {
                    partition.stop_compaction();
                    partition.abandon();
                }
            }
        }
        if image.partitions.iter().any(|slot| slot.stage == Stage::Dropped) {
            remove_dropped(&self.directory, image)?;
        }
        Ok(())
    }

    /// Stops a topic that was deleted.
    fn end(&self, topic: &Topic) {
        topic.mark_deleted();
        self.catalog.remove(topic);
        for partition in topic.state().partitions() {
            partition.stop_compaction();
            partition.stop_appends(StopReason::Deleted);
            partition.abandon();
        }
        topic.wake_all();
    }

    /// Removes the directory of a deleted topic, and reports that to the metadata. On a full disk the metadata forget the topic
    /// later.
    fn finish_deletion(&self, id: TopicId) -> Result<(), OpenError> {
        match remove_dir(&**self.directory.storage(), &self.directory.topic_dir(id)) {
            Err(error) if error.source.kind() == ErrorKind::NotFound => (),
            removed => removed?,
        }
        match wait(self.metadata.propose(Command::ForgetDeletion { id })) {
            Err(MetadataError::Unavailable { is_full: true, reason, .. }) => {
                self.directory.fence_as(&reason, true);
                tracing::warn!(%reason, "the deletion is finished at the next start");
            }
            Err(error) => {
                self.directory.fence_as(&error, false);
                let path = self.directory.logs_dir().display().to_string();
                return Err(OpenError::Metadata { path, detail: error.to_string() });
            }
            Ok(_) => (),
        }
        Ok(())
    }

    /// Drops the retiring partitions of a topic that are empty. Returns the image after that, if there were some.
    fn drop_empty(&self, name: &TopicName) -> Option<Arc<Image>> {
        if self.directory.fenced().is_some() {
            return None;
        }
        let topic = self.catalog.get(name)?;
        let state = topic.state_full();
        let retiring = state.partitions[state.active_count as usize..].iter().flatten();
        // Only from the end: Kafka's clients need partition numbers without gaps.
        let empty: Vec<_> =
            retiring.rev().take_while(|partition| partition.is_available() && shut_if_empty(partition)).collect();
        if empty.is_empty() {
            return None;
        }
        let ends = empty.iter().map(|partition| (partition.index(), partition.high_watermark())).collect();
        let drop = Command::DropPartitions { name: name.clone(), id: topic.id(), ends };
        match wait(self.metadata.propose(drop)) {
            Ok(change) => return Some(change.image),
            Err(error) => {
                // If it was refused, another command was first, and the topic is made to match that one.
                if let MetadataError::Unavailable { reason, is_full, .. } = &error {
                    self.directory.fence_as(reason, *is_full);
                }
                tracing::warn!(topic = %name, %error, "its empty partitions could not be dropped");
            }
        }
        empty.iter().for_each(|partition| partition.stop_appends(StopReason::Retiring));
        None
    }
}

impl LockedTopic<'_> {
    /// Makes the topic match the image, whether it is new, changed or deleted, and drops its retiring partitions that are empty.
    /// Blocks.
    ///
    /// # Errors
    /// When the topic does not match the image. Failures after that are logged: a later call tries again.
    pub(super) fn follow(&self) -> Result<(), OpenError> {
        let Self { reconciler, name, .. } = *self;
        reconciler.follow_topic(&reconciler.metadata.image(), name)?;
        while let Some(image) = reconciler.drop_empty(name) {
            if let Err(error) = reconciler.follow_topic(&image, name) {
                reconciler.directory.fence(&error);
                tracing::warn!(topic = %name, %error, "partitions that were dropped may stay until the next start");
                break;
            }
        }
        Ok(())
    }
}

impl Difference<'_> {
    /// The partitions whose logs have to be opened.
    fn missing(&self, is_clean: bool) -> impl Iterator<Item = PartitionSpec<'_>> {
        let slots = self.image.partitions.iter().zip((0..).map(PartitionIndex));
        let missing = slots.filter(move |(slot, index)| {
            let is_running = self.running.as_ref().is_some_and(|(_, state)| state.partition(*index).is_some());
            slot.stage != Stage::Dropped && !is_running
        });
        missing.map(move |(slot, index)| PartitionSpec {
            topic: self.image.id,
            index,
            config: &self.config,
            retiring: slot.stage == Stage::Retiring,
            commit_rule: Arc::new(OnlyReplica),
            leader_epoch: slot.leader_epoch,
            start_at: slot.start_at,
            clean: is_clean,
        })
    }
}

/// Stops a retiring partition, if it holds nothing.
fn shut_if_empty(partition: &Partition) -> bool {
    if partition.log_start() != partition.high_watermark() {
        return false;
    }
    // Appends may still have come until it accepts nothing at all.
    partition.stop_appends(StopReason::Dropping);
    let is_empty = partition.log_start() == partition.high_watermark();
    if !is_empty {
        partition.stop_appends(StopReason::Retiring);
    }
    is_empty
}

/// Stops serving partitions as new ones if their logs are in the directories of others. `starts` has the topic, the number
/// and the first offset of each.
fn reject_moved(opened: &mut [Arc<Partition>], starts: &[(TopicId, PartitionIndex, Offset)]) {
    let found: Vec<_> =
        opened.iter().filter_map(|holder| Some((holder.found_log()?, holder.path().to_owned()))).collect();
    for (log, path) in found {
        let own = starts.iter().position(|(topic, index, _)| (*topic, *index) == (log.topic, log.partition));
        if let Some(own) = own {
            let partition = Arc::get_mut(&mut opened[own]).expect("nothing else knows the partition yet");
            partition.log_found_at(&path, log.topic, starts[own].2);
        }
    }
}

/// The same error for one owner.
fn unshared(error: &StorageError) -> StorageError {
    let source = io::Error::new(error.source.kind(), error.source.to_string());
    StorageError { operation: error.operation, path: error.path.clone(), source }
}
