//! When the leaders of this node upload, and the command that publishes their objects. Not here: one upload (`upload`).
//!
//! Appends do nothing for it: a task [visits](Visits) the partitions every second, and reads only counters until an
//! object may be full.

use std::collections::HashMap;
use std::sync::Arc;
use std::time::Duration;

use levada_api::FailedUpload;
use levada_metadata::{Command, Image, TierEntry};
use levada_model::{Backoff, LeaderEpoch, MemoryBudget, Offset, PartitionIndex, ordered};
use levada_node_context::{ANSWER_WAIT_MAX, Context};
use levada_object_store::{STORE_BACKOFF, Store, StoreError};
use levada_partition::PartitionKey;
use levada_peers::PeerCall;
use levada_threads::{WatchedValue, boxed, join_all, run_blocking};
use levada_topic_catalog::{Topic, Visits};
use parking_lot::Mutex;
use serde::{Deserialize, Serialize};
use tokio::sync::{Notify, Semaphore};
use tokio::time::{Instant, timeout};

use super::upload::{Need, Upload, UploadError};
use super::upload_targets::UploadTo;

const VISIT_INTERVAL: Duration = Duration::from_secs(1);
/// The maximum number of partitions of a node that upload at the same time.
const UPLOADS_AT_ONCE: usize = 32;

/// Asks a node for its failed uploads.
#[derive(Serialize, Deserialize)]
pub(crate) struct ReadFailedUploads;

impl PeerCall for ReadFailedUploads {
    const NAME: &'static str = "read-failed-uploads";
    type Response = Vec<FailedUpload>;
}

/// Copies the partitions that this node leads to the object store.
pub struct Uploader {
    pub(super) context: Arc<Context>,
    schedule: WatchedValue<Schedule>,
    visits: Mutex<Visits>,
    requested: Notify,
    pub(super) permits: Semaphore,
    pub(super) memory: Semaphore,
    /// Changes whose objects are written.
    unpublished: Mutex<Vec<TierEntry>>,
    /// Locked by the upload that publishes for all.
    publishing: tokio::sync::Mutex<()>,
}

#[derive(Default)]
struct Schedule {
    /// The progress of each partition, only for lookups: the catalog gives the order.
    partitions: HashMap<PartitionKey, Progress>,
    /// The backoff for all of object storage, so that an outage does not make each partition reread its log.
    retry: Retry,
    /// Whether the next visit includes all idle topics.
    visits_all: bool,
}

/// What the uploader remembers of a partition. It is derived: the row says what is uploaded.
#[derive(Default)]
struct Progress {
    is_running: bool,
    /// The target of the last backup.
    requested_end: Offset,
    /// No object is full while the leader's epoch and the topic's version are these, and its appended bytes are below
    /// this count.
    idle_until: Option<(LeaderEpoch, u64, u64)>,
    /// Why the partition's last upload failed.
    error: Option<String>,
    retry: Retry,
}

/// The wait after failures.
struct Retry {
    backoff: Backoff,
    at: Option<Instant>,
}

impl Uploader {
    pub(crate) fn new(context: Arc<Context>) -> Self {
        Self {
            context,
            schedule: WatchedValue::default(),
            visits: Mutex::default(),
            requested: Notify::new(),
            permits: Semaphore::new(UPLOADS_AT_ONCE),
            memory: Semaphore::new(MemoryBudget::Uploads.bytes()),
            unpublished: Mutex::default(),
            publishing: ().into(),
        }
    }

    /// Runs until the metadata close. It costs nothing while no topic needs the store.
    pub(crate) async fn run(self: Arc<Self>) {
        let metadata = &self.context.metadata;
        while metadata.wait_until(|| metadata.image().needs_store()).await {
            // One node is enough to create the store.
            self.start_uploads(metadata.controller() == Some(self.context.node())).await;
            drop(timeout(VISIT_INTERVAL, self.requested.notified()).await);
        }
    }

    /// Uploads what is due now, also after a failure, and waits for all uploads.
    pub(crate) async fn run_once(self: &Arc<Self>) {
        self.wait_until_idle().await;
        if self.context.metadata.image().needs_store() {
            self.schedule.modify(Schedule::end_waits);
            self.start_uploads(true).await;
            self.wait_until_idle().await;
        }
    }

    /// Ends the waits after failures, because their cause may be gone.
    pub(super) fn retry_now(&self) {
        self.schedule.modify(Schedule::end_waits);
        self.requested.notify_one();
    }

    /// Notes the targets of a backup, which are uploaded soon.
    pub(crate) fn request(&self, call: &UploadTo) {
        self.schedule.modify(|schedule| {
            for target in &call.targets {
                schedule.partitions.entry((target.topic, target.partition)).or_default().requested_end = target.offset;
            }
            schedule.visits_all = true;
            // The store may be back, and the backup waits less than the longest backoff.
            if call.is_first {
                schedule.end_waits();
            }
        });
        self.requested.notify_one();
    }

    /// The failed uploads of this node.
    pub fn failed_here(&self) -> Vec<FailedUpload> {
        let image = self.context.metadata.image();
        let errors: Vec<_> = self.schedule.read(|schedule| {
            schedule.partitions.iter().filter_map(|(key, progress)| Some((*key, progress.error.clone()?))).collect()
        });
        let failed = errors.into_iter().filter_map(|(key, error)| {
            // It may have lost its tier or its leadership since.
            self.upload_of(&image, key)?;
            let topic = image.topics.by_id(key.0)?.0.to_string();
            Some(FailedUpload { topic, partition: key.1.0, node: self.context.node().0, error })
        });
        failed.collect()
    }

    /// The failed uploads of all nodes that answer, sorted.
    #[boxed]
    pub async fn failed_anywhere(&self) -> Vec<FailedUpload> {
        let nodes = self.context.other_nodes();
        let asked = nodes.into_iter().map(|node| self.context.ask(node, &ReadFailedUploads, ANSWER_WAIT_MAX));
        let mut failed: Vec<_> = join_all(asked).await.into_iter().flatten().flatten().collect();
        failed.extend(self.failed_here());
        ordered::sort(&mut failed);
        failed
    }

    async fn wait_until_idle(&self) {
        self.schedule
            .wait_for(|schedule| schedule.partitions.values().all(|progress| !progress.is_running).then_some(()))
            .await;
    }

    #[boxed]
    async fn start_uploads(self: &Arc<Self>, creates_store: bool) {
        if self.schedule.read(|schedule| schedule.retry.is_waiting()) {
            return;
        }
        if creates_store && let Err(error) = self.context.use_store().await {
            tracing::warn!(%error, "the object store cannot be used yet");
            return self.schedule.modify(|schedule| schedule.retry.note_failure());
        }
        let uploader = self.clone();
        for key in run_blocking(move || uploader.take_due()).await {
            self.context.spawn(self.clone().upload_while_due(key));
        }
    }

    /// The partitions that may have to upload. They count as running.
    fn take_due(&self) -> Vec<PartitionKey> {
        let image = self.context.metadata.image();
        let mut due = Vec::new();
        let mut visited = Vec::new();
        for topic in self.topics_to_visit().iter().filter(|topic| image.stored.contains_key(&topic.id())) {
            let state = topic.state();
            let keys = (0..).zip(&state.partitions).map(|(index, _)| (topic.id(), PartitionIndex(index)));
            visited.extend(keys.map(|key| (key, self.upload_of(&image, key))));
        }
        let forgets_deleted = self.visits.lock().is_at_start();
        self.schedule.modify(|schedule| {
            for (key, upload) in visited {
                let mut progress = schedule.partitions.remove(&key).unwrap_or_default();
                let Some((mut upload, _)) = upload else {
                    if progress.is_running {
                        schedule.partitions.insert(key, progress);
                    }
                    continue;
                };
                upload.wanted_end = upload.wanted_end.max(progress.requested_end);
                if !progress.is_running
                    && !progress.retry.is_waiting()
                    && (upload.is_wanted() || !progress.is_idle(&upload))
                {
                    progress.is_running = true;
                    due.push(key);
                }
                schedule.partitions.insert(key, progress);
            }
            if forgets_deleted {
                schedule
                    .partitions
                    .retain(|(topic, _), progress| progress.is_running || image.stored.contains_key(topic));
            }
        });
        due
    }

    fn topics_to_visit(&self) -> Vec<Arc<Topic>> {
        let visits_all = self.schedule.modify(|schedule| std::mem::take(&mut schedule.visits_all));
        let catalog = &self.context.catalog;
        if visits_all { catalog.topics().iter().cloned().collect() } else { self.visits.lock().next(catalog) }
    }

    /// Prepares the upload of a partition. Returns `None` unless the cluster owns a store, the partition has a tier,
    /// and this node is its settled leader in this image.
    pub(super) fn upload_of(&self, image: &Image, (id, index): PartitionKey) -> Option<(Upload, Store)> {
        let row = image.tier(id, index)?;
        let running = self.context.catalog.topics().by_id(id)?.clone();
        let topic = running.state_full();
        let replica = topic.partition(index)?.leading()?;
        let current = image
            .topics
            .get(running.name())
            .filter(|stored| (stored.id, stored.version) == (id, topic.image.version))?;
        let tier_facts = image.tier_facts(current, index);
        let store_id = image.store.as_ref().filter(|store| !store.is_taken_over)?.id;
        let store = self.context.store.as_ref()?.root.store(store_id);
        // After `cluster recover`, the log can begin beyond the row's end. Readers need an object that reports the gap.
        let wanted_end = replica.wanted_end().max(tier_facts.stored.map_or(Offset(0), |_| replica.local_start()));
        let now = self.context.directory.time_range().latest;
        let upload = Upload {
            replica,
            topic,
            row: row.clone(),
            tier_facts,
            tier: store.tier(id, index),
            wanted_end,
            replaces_all: false,
            is_on_request: running.name().is_internal(),
            is_tail: false,
            now,
        };
        (upload.replica.settled_in() == Some(tier_facts.leader_epoch)).then_some((upload, store))
    }

    async fn upload_while_due(self: Arc<Self>, key: PartitionKey) {
        let result = loop {
            match self.upload(key, false).await {
                Ok(true) => self.schedule.modify(|schedule| {
                    (schedule.retry, schedule.progress(key).retry) = Default::default();
                }),
                other => break other,
            }
        };
        let image = self.context.metadata.image();
        self.schedule.modify(|schedule| {
            schedule.progress(key).is_running = false;
            // Otherwise the next visit tries again.
            let Some(error) = result.err().filter(|error| !error.is_race()) else { return };
            schedule.progress(key).error = Some(error.to_string());
            match error {
                UploadError::Store(StoreError::Unavailable { .. }) | UploadError::Metadata(_) => {
                    if !schedule.retry.is_waiting() {
                        tracing::warn!(%error, "the uploads of this node wait, and are tried again");
                        schedule.retry.note_failure();
                    }
                }
                _ => {
                    let topic = image.topics.by_id(key.0).map(|(name, _)| name.as_str());
                    tracing::warn!(topic, partition = %key.1, %error, "an upload failed, and is tried again");
                    schedule.progress(key).retry.note_failure();
                }
            }
        });
    }

    /// Returns whether the row has changed, so that more may be due. For `replaces_all`, see [`Upload::replaces_all`].
    #[boxed]
    pub(super) async fn upload(&self, key: PartitionKey, replaces_all: bool) -> Result<bool, UploadError> {
        let permit = self.permits.acquire().await.expect("it is never closed");
        let Some((mut upload, store)) = self.upload_of(&self.context.metadata.image(), key) else { return Ok(false) };
        if !replaces_all && self.schedule.read(|schedule| schedule.retry.is_waiting()) {
            return Ok(false);
        }
        let requested_end =
            self.schedule.read(|schedule| schedule.partitions.get(&key).map(|progress| progress.requested_end));
        upload.wanted_end = upload.wanted_end.max(requested_end.unwrap_or_default());
        upload.replaces_all = replaces_all;
        let upload = Arc::new(upload);
        let (topic, partition) = key;
        let leader_epoch = upload.tier_facts.leader_epoch;
        let version = upload.row.version;
        let appended = upload.replica.appended().bytes.get();
        let to_measure = upload.clone();
        let idle_until = match run_blocking(move || to_measure.need()).await? {
            Need::Upload => None,
            Need::Bytes(missing) => Some((leader_epoch, upload.topic.image.version, appended.saturating_add(missing))),
        };
        self.schedule.modify(|schedule| schedule.progress(key).idle_until = idle_until);
        if idle_until.is_some() {
            self.schedule.modify(|schedule| schedule.progress(key).error = None);
            return Ok(false);
        }
        store.confirm().await?;
        let change = upload.run(&self.memory).await?;
        drop(permit);
        self.publish(&store, TierEntry { topic, partition, leader_epoch, version, change }).await?;
        self.schedule.modify(|schedule| schedule.progress(key).error = None);
        // With any answer, or none, only the image says what is published.
        Ok(self.context.metadata.image().tier(topic, partition).is_some_and(|row| row.version > version))
    }

    /// Proposes this change with all others that wait. The uploads that finish meanwhile share the next command.
    async fn publish(&self, store: &Store, entry: TierEntry) -> Result<(), UploadError> {
        self.unpublished.lock().push(entry.clone());
        let _publishing = self.publishing.lock().await;
        if !self.unpublished.lock().contains(&entry) {
            return Ok(());
        }
        let entries = std::mem::take(&mut *self.unpublished.lock());
        store.confirm().await?;
        // Entries of a newer store are not checked. Those of an older one do not apply.
        if self.context.metadata.image().store.as_ref().is_some_and(|current| current.id == store.id()) {
            self.context.metadata.propose(Command::ChangeTiers(entries)).await?;
        }
        Ok(())
    }
}

impl Schedule {
    fn progress(&mut self, key: PartitionKey) -> &mut Progress {
        self.partitions.entry(key).or_default()
    }

    fn end_waits(&mut self) {
        (self.retry.at, self.visits_all) = (None, true);
        self.partitions.values_mut().for_each(|progress| progress.retry.at = None);
    }
}

impl Progress {
    fn is_idle(&self, upload: &Upload) -> bool {
        self.idle_until.is_some_and(|(epoch, version, appended)| {
            (epoch, version) == (upload.tier_facts.leader_epoch, upload.topic.image.version)
                && upload.replica.appended().bytes.get() < appended
        })
    }
}

impl Default for Retry {
    fn default() -> Self {
        Self { backoff: STORE_BACKOFF, at: None }
    }
}

impl Retry {
    fn is_waiting(&self) -> bool {
        self.at.is_some_and(|at| Instant::now() < at)
    }

    fn note_failure(&mut self) {
        self.at = Some(Instant::now() + self.backoff.next_wait());
    }
}
