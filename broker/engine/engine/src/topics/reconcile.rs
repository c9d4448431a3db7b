//! The reconciler of topics: makes the running topics and the replicas of this node match the image, at the start and
//! after each change with the same code.
//!
//! It knows the image alone, and nothing of commands or of those who proposed them. So a change that it could not make
//! real is made by the next call. Changes of different topics run at the same time. Not here: what it proposes itself
//! (`cleanup`).

use std::collections::{BTreeMap, BTreeSet};
use std::hash::{BuildHasher, RandomState};
use std::sync::Arc;

use levada_engine_errors::OpenError;
use levada_log::StorageError;
use levada_membership::Metadata;
use levada_metadata::{Image, PartitionImage, Stage, TopicImage};
use levada_model::{CollectTree, Incarnation, NodeId, PartitionIndex, TopicConfig, TopicId, TopicName};
use levada_partition::{Assignment, LogDirectory, Partition, PartitionSpec, StopReason};
use levada_replicas::Replicas;
use levada_replication::{Nodes, RowView, TopicRules};
use levada_threads::{is_simulated, run_in_parallel};
use levada_topic_catalog::{Catalog, PartitionHandle, Topic, TopicState};
use parking_lot::{Mutex, MutexGuard};

use super::directories;

/// Topics share locks, so that their number is bounded.
const LOCKS: usize = 64;

/// Makes topics match the image.
pub(crate) struct Reconciler {
    directory: Arc<LogDirectory>,
    metadata: Arc<dyn Metadata>,
    catalog: Arc<Catalog>,
    replicas: Arc<Replicas>,
    /// The nodes of the image that each topic matches. Leaders depend on them, also if no row changes.
    followed_nodes: Mutex<BTreeMap<TopicId, Arc<Nodes>>>,
    checked: Mutex<Checked>,
    /// Held while a topic is changed; found by the hash of its name.
    locks: [Mutex<()>; LOCKS],
    /// Locks by topic id, because the end of a rebuild renames topics. Taken after the lock of the name.
    id_locks: [Mutex<()>; LOCKS],
    hasher: RandomState,
}

/// What the last search for differences has found. The next one checks only what may have changed since.
#[derive(Default)]
struct Checked {
    image: Option<Arc<Image>>,
    /// The topics that did not match it, and those that were followed since: with an image that no search may ever see.
    doubtful: BTreeSet<TopicName>,
}

/// A topic that does not match the image.
struct Difference<'a> {
    name: &'a TopicName,
    image: &'a Arc<TopicImage>,
    /// The image that has `image`.
    whole: &'a Image,
    nodes: &'a Arc<Nodes>,
    node: NodeId,
    incarnation: Incarnation,
    config: TopicConfig,
    rules: TopicRules,
    /// The running topic with its state, or `None` if the topic is new.
    running: Option<(Arc<Topic>, Arc<TopicState>)>,
    /// The partitions by number; `None` for one that was dropped.
    handles: Vec<Option<Arc<PartitionHandle>>>,
}

/// When logs are opened.
#[derive(Clone, Copy, PartialEq)]
enum Opening {
    AtStart { is_clean: bool },
    Later,
}

impl Reconciler {
    pub(crate) fn new(
        directory: Arc<LogDirectory>,
        metadata: Arc<dyn Metadata>,
        catalog: Arc<Catalog>,
        replicas: Arc<Replicas>,
    ) -> Self {
        let locks = std::array::from_fn(|_| Mutex::new(()));
        Self {
            directory,
            metadata,
            catalog,
            replicas,
            followed_nodes: Mutex::default(),
            checked: Mutex::default(),
            locks,
            id_locks: std::array::from_fn(|_| Mutex::new(())),
            hasher: RandomState::new(),
        }
    }

    /// Makes all topics match the image, and removes the directories of deleted ones. To be called once, before
    /// anything else knows the topics; `is_clean` says whether all logs were closed cleanly. Blocks.
    ///
    /// # Errors
    /// When something there needs a person.
    pub(crate) fn start(&self, is_clean: bool) -> Result<(), OpenError> {
        let image = self.metadata.image();
        for (id, name) in &image.deletions {
            tracing::info!(topic = %name, id = %id, "finishing the deletion of a topic");
            directories::remove(&self.directory, &self.directory.topic_dir(*id))?;
        }
        directories::remove(&self.directory, &directories::restoring_dir(&self.directory))?;
        directories::clear_unknown(&self.directory, &image, self.metadata.node())?;
        let differences = image.topics.iter().map(|(name, topic)| self.difference(name, topic, &image));
        let differences = differences.collect::<Result<Vec<_>, _>>()?;
        self.open_missing(&differences, Opening::AtStart { is_clean })?;
        differences.into_iter().for_each(|difference| self.publish(difference));
        self.checked.lock().image = Some(image.clone());
        Ok(())
    }

    /// The names of all topics that do not match the image. The others get the facts of their tiers.
    pub(super) fn differences(&self) -> BTreeSet<TopicName> {
        let mut checked = self.checked.lock();
        let image = self.metadata.image();
        let old = checked.image.replace(image.clone()).unwrap_or_else(|| Arc::new(Image::new(image.cluster_id)));
        checked.doubtful.extend(changed_topics(&old, &image).cloned());
        checked.doubtful.retain(|name| {
            let running = self.catalog.get(name);
            let matches =
                running.map_or_else(|| !image.topics.contains_key(name), |topic| self.matches(&topic, &image));
            if matches {
                self.catalog.follow_tiers(&image, name);
            }
            !matches
        });
        debug_assert!(!is_simulated() || self.all_others_match(&image, &checked.doubtful), "a difference was missed");
        checked.doubtful.iter().chain(image.deletions.values()).cloned().collect_tree()
    }

    /// Visits all topics. Only in a simulation is none changed meanwhile.
    fn all_others_match(&self, image: &Image, different: &BTreeSet<TopicName>) -> bool {
        let running = self.catalog.topics();
        let mut names = running.iter().map(|topic| topic.name()).chain(image.topics.keys());
        names.all(|name| {
            different.contains(name) || running.by_name(name).is_some_and(|topic| self.matches(topic, image))
        })
    }

    /// Locks a topic, whether it exists or not: nothing else makes it match the image meanwhile. Blocks.
    pub(super) fn lock(&self, name: &TopicName) -> MutexGuard<'_, ()> {
        self.locks[self.hasher.hash_one(name) as usize % LOCKS].lock()
    }

    /// Makes a topic match the image, whether it is new, changed or deleted. Returns the deleted topics of this name
    /// whose directories are gone. Blocks.
    ///
    /// # Errors
    /// When the topic does not match the image. A later call tries again.
    pub(super) fn follow(&self, name: &TopicName) -> Result<Vec<TopicId>, OpenError> {
        let followed = self.follow_locked(name, &self.lock(name));
        self.checked.lock().doubtful.insert(name.clone());
        followed
    }

    fn follow_locked(&self, name: &TopicName, _lock: &MutexGuard<'_, ()>) -> Result<Vec<TopicId>, OpenError> {
        let (image, _id_lock) = self.lock_id(name);
        let wanted = image.topics.get(name);
        let running = self.catalog.get(name);
        if let Some(topic) = running.as_ref().filter(|topic| image.topics.by_id(topic.id()).is_none()) {
            self.end(topic);
            // The controller has removed its own directory, and does not wait for the other nodes.
            if !image.deletions.contains_key(&topic.id()) {
                self.remove_deleted(name, topic.id());
            }
        }
        let deleted =
            image.deletions.iter().filter(|(id, deleted)| *deleted == name && self.remove_deleted(name, **id));
        let deleted = deleted.map(|(id, _)| *id).collect();
        let renamed = wanted.and_then(|wanted| self.catalog.topics().by_id(wanted.id).cloned());
        if let Some(topic) = renamed.filter(|topic| topic.name() != name) {
            self.catalog.insert(&Arc::new(topic.with_name(name.clone())));
        }
        if let Some(wanted) = wanted
            && running.is_none_or(|topic| !self.matches(&topic, &image))
        {
            self.follow_difference(self.difference(name, wanted, &image)?)?;
        }
        Ok(deleted)
    }

    /// Locks the id that a name has in the returned image.
    fn lock_id(&self, name: &TopicName) -> (Arc<Image>, Option<MutexGuard<'_, ()>>) {
        loop {
            let id = self.metadata.image().topics.get(name).map(|topic| topic.id);
            let lock = id.map(|id| self.id_locks[self.hasher.hash_one(id) as usize % LOCKS].lock());
            let image = self.metadata.image();
            if image.topics.get(name).map(|topic| topic.id) == id {
                return (image, lock);
            }
        }
    }

    fn follow_difference(&self, difference: Difference<'_>) -> Result<(), OpenError> {
        // Roles first: a failover does not wait for new logs.
        let followed = self
            .update_running(&difference)
            .and_then(|()| self.open_missing(std::slice::from_ref(&difference), Opening::Later));
        // A node of a cluster serves the partitions of the others, also if its own disk fails.
        let id = difference.image.id;
        if followed.is_ok() || difference.nodes.members().count() > 1 {
            self.publish(difference);
        }
        if followed.is_err() {
            self.followed_nodes.lock().remove(&id);
        }
        followed
    }

    fn matches(&self, topic: &Topic, image: &Image) -> bool {
        image.topics.get(topic.name()).is_some_and(|wanted| Arc::ptr_eq(wanted, &topic.state().image))
            && self.followed_nodes.lock().get(&topic.id()) == Some(&image.nodes)
    }

    fn difference<'a>(
        &self,
        name: &'a TopicName,
        topic: &'a Arc<TopicImage>,
        image: &'a Image,
    ) -> Result<Difference<'a>, OpenError> {
        let mut config = topic.settings().map_err(|error| OpenError::Metadata {
            path: format!("the settings of topic {name}"),
            detail: error.to_string(),
        })?;
        if super::kept::keeps_dead_letters(name, topic) {
            config.retention_ms = None;
        }
        let running = self.catalog.get(name).map(|topic| (topic.clone(), topic.state_full()));
        let mut handles = vec![None; topic.partitions.len()];
        for (index, row) in topic.rows() {
            let known = running.as_ref().and_then(|(_, state)| state.partition(index)).cloned();
            handles[index.0 as usize] =
                known.or_else(|| Some(self.catalog.new_partition(topic.id, index, row.clone())));
        }
        let node = self.metadata.node();
        let incarnation = self.metadata.incarnation();
        let rules = topic.rules();
        Ok(Difference {
            name,
            image: topic,
            whole: image,
            nodes: &image.nodes,
            node,
            incarnation,
            config,
            rules,
            running,
            handles,
        })
    }

    /// Gives the running partitions their settings, roles and rows, and closes the replicas that must go.
    fn update_running(&self, difference: &Difference<'_>) -> Result<(), OpenError> {
        let Some((topic, old)) = &difference.running else { return Ok(()) };
        // Before a replica here can become the leader. A version that this node has skipped may have changed anything.
        if difference.image.version > old.image.version + 1
            || difference.image.active_count() != old.active_count
            || difference.config.partitioner != old.config.partitioner
        {
            old.partitions().for_each(|handle| handle.set_placement_version(difference.image.version));
        }
        let followed = self.followed_nodes.lock().get(&topic.id()).cloned();
        let has_new_settings = followed.is_none() || old.image.version != difference.image.version;
        let affects_all = has_new_settings || followed.as_ref() != Some(difference.nodes);
        let changed = old
            .partitions()
            .filter(|handle| affects_all || !Arc::ptr_eq(&handle.row(), difference.row(handle.index())));
        let changed: Vec<_> = changed.collect();
        // In parallel: each may wait for a sync of its log.
        let results = run_in_parallel(changed.clone(), |handle| {
            let row = difference.row(handle.index());
            let updated = self.update_replica(difference, handle, has_new_settings);
            if row.stage != Stage::Dropped {
                handle.set_row(row.clone());
            }
            updated
        });
        self.register(difference, changed);
        results.into_iter().collect()
    }

    fn update_replica(
        &self,
        difference: &Difference<'_>,
        handle: &PartitionHandle,
        has_new_settings: bool,
    ) -> Result<(), OpenError> {
        let Some(replica) = handle.replica() else { return Ok(()) };
        let row = difference.row(handle.index());
        let path = replica.path();
        if row.stage == Stage::Dropped {
            self.close(&replica, StopReason::Dropping);
            return Ok(directories::remove(&self.directory, path)?);
        }
        let configured = if has_new_settings {
            replica.reconfigure(&difference.config, row.stage == Stage::Retiring)
        } else {
            Ok(())
        };
        configured.and(replica.assign(&difference.assignment(handle.index()))).map_err(levada_log::OpenError::from)?;
        let has_resigned = replica.has_resigned(difference.node, row);
        // With a start beyond the log's, the partition was dropped and added again between two images.
        if has_resigned
            || !row.replicas.contains(&difference.node)
            || (replica.is_available() && replica.local_start() < row.start_at)
        {
            handle.set_replica(None);
            self.close(&replica, StopReason::Moved);
            // Moved first: after a crash, a half-removed log could look like a complete one.
            let aside = directories::move_aside(&self.directory, path)?;
            if has_resigned {
                self.directory.counters().resignations.add(1);
                tracing::error!(topic = %difference.name, partition = %handle.index(), kept = %aside.display(), "a damaged replica is copied again");
            } else {
                directories::remove(&self.directory, &aside)?;
            }
        }
        Ok(())
    }

    /// Opens the logs that this node should have and has not, all in parallel.
    fn open_missing(&self, differences: &[Difference<'_>], opening: Opening) -> Result<(), OpenError> {
        let missing: Vec<_> = differences.iter().map(|difference| (difference, difference.missing())).collect();
        let mut specs = Vec::new();
        for (difference, handles) in missing.iter().filter(|(_, handles)| !handles.is_empty()) {
            let created =
                directories::create(&self.directory, difference.image.id, handles.iter().map(|handle| handle.index()))?;
            specs.extend(handles.iter().map(|handle| PartitionSpec {
                topic: difference.image.id,
                index: handle.index(),
                config: &difference.config,
                assignment: difference.assignment(handle.index()),
                waiters: handle.replica_waiters(),
                clean: opening == Opening::AtStart { is_clean: true },
                was_missing: opening != Opening::Later && created.contains(&handle.index()),
            }));
        }
        let opened = run_in_parallel(specs, |spec| Partition::open(&self.directory, &spec));
        let mut opened = opened.into_iter().collect::<Result<Vec<_>, _>>()?;
        reject_moved(&mut opened);
        self.drop_waiting_entries(&opened, opening)?;
        let mut opened = opened.into_iter();
        for (difference, handles) in missing {
            handles.iter().for_each(|handle| handle.set_replica(opened.next()));
            self.register(difference, handles);
        }
        Ok(())
    }

    /// Drops the journal's entries that still wait for a partition that is available: its log is new, and must never
    /// get them. A start also drops those of partitions that this node does not have any more.
    fn drop_waiting_entries(&self, opened: &[Arc<Partition>], opening: Opening) -> Result<(), StorageError> {
        let Some(journal) = self.directory.journal() else { return Ok(()) };
        journal.drop_waiting(&|log| {
            let partition = opened.iter().find(|partition| partition.key() == (log.topic, log.partition));
            partition.map_or(opening != Opening::Later, |partition| partition.is_available())
        })
    }

    /// Lets the replicas of these partitions fetch, or be fetched from, in their new roles.
    fn register(&self, difference: &Difference<'_>, handles: Vec<&Arc<PartitionHandle>>) {
        let assigned =
            handles.into_iter().filter_map(|handle| Some((handle.replica()?, difference.row(handle.index()).clone())));
        let assigned = assigned.filter(|(_, row)| row.stage != Stage::Dropped);
        self.replicas.assign(difference.name.is_internal(), assigned.collect());
    }

    /// Makes the partitions what readers and producers find.
    fn publish(&self, difference: Difference<'_>) {
        let Difference { name, image, nodes, config, running, handles, .. } = difference;
        let state = TopicState::new(image.clone(), config, handles);
        match running {
            None => self.catalog.insert(&Arc::new(Topic::new(name.clone(), state))),
            Some((_, old)) if Arc::ptr_eq(&old.image, image) => (),
            Some((topic, old)) => {
                topic.set_state(state);
                // Groups depend neither on settings nor on leaders.
                if old.image.rows().map(|(index, _)| index).ne(image.rows().map(|(index, _)| index)) {
                    self.catalog.note_change(image.id);
                }
            }
        }
        self.followed_nodes.lock().insert(image.id, nodes.clone());
    }

    /// Stops a topic that was deleted.
    fn end(&self, topic: &Topic) {
        topic.mark_deleted();
        self.catalog.remove(topic);
        self.followed_nodes.lock().remove(&topic.id());
        topic.state().replicas().for_each(|replica| self.close(&replica, StopReason::Deleted));
        topic.wake_all();
    }

    /// Stops a replica whose files go next.
    fn close(&self, replica: &Partition, why: StopReason) {
        self.replicas.remove(replica);
        replica.stop_compaction();
        replica.stop_appends(why);
        replica.abandon();
    }

    /// Removes the directory of a deleted topic. Returns whether it is gone.
    fn remove_deleted(&self, name: &TopicName, id: TopicId) -> bool {
        let removed = directories::remove(&self.directory, &self.directory.topic_dir(id));
        if let Err(error) = &removed {
            tracing::warn!(topic = %name, %id, %error, "the directory of a deleted topic may stay until the next start");
        }
        removed.is_ok()
    }
}

impl Difference<'_> {
    fn row(&self, index: PartitionIndex) -> &Arc<PartitionImage> {
        &self.image.partitions[index.0 as usize]
    }

    fn assignment(&self, index: PartitionIndex) -> Assignment<'_> {
        let view = RowView { row: self.row(index), rules: self.rules, nodes: self.nodes };
        let tier = self.whole.tier_facts(self.image, index);
        Assignment { node: self.node, incarnation: self.incarnation, topic: self.name, view, tier }
    }

    /// The partitions whose logs have to be opened.
    fn missing(&self) -> Vec<&Arc<PartitionHandle>> {
        let own = self.handles.iter().flatten().filter(|handle| self.row(handle.index()).replicas.contains(&self.node));
        own.filter(|handle| handle.replica().is_none()).collect()
    }
}

/// The topics for which two images may differ. All depend on the nodes, and on who owns the store.
fn changed_topics<'a>(old: &'a Image, new: &'a Image) -> impl Iterator<Item = &'a TopicName> {
    let affects_all = !Arc::ptr_eq(&old.nodes, &new.nodes) || old.owns_store() != new.owns_store();
    let stored = new.stored.changes(&old.stored).filter_map(|(id, ..)| Some(new.topics.by_id(*id)?.0));
    let changed = new.topics.changes(&old.topics).map(|(name, ..)| name);
    changed.chain(stored).chain(new.topics.keys().take_while(move |_| affects_all))
}

/// Stops serving partitions as new ones if their logs are in the directories of others.
fn reject_moved(opened: &mut [Arc<Partition>]) {
    let found: Vec<_> =
        opened.iter().filter_map(|holder| Some((holder.found_log()?, holder.path().to_owned()))).collect();
    for (log, path) in found {
        if let Some(own) = opened.iter_mut().find(|partition| partition.key() == (log.topic, log.partition)) {
            Arc::get_mut(own).expect("nothing else knows the partition yet").log_found_at(&path);
        }
    }
}
