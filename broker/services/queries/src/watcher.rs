//! Tells live queries when their results may have changed. A *watcher* is one task that reads the end of a topic for
//! all live queries of a node. It also reports what appends no record: a moved start, a compaction, an unclean
//! election, a missing leader.
//!
//! Each change has a few [tags](tags), and a [`Watch`] waits for the tags of what its query has read. Unlike a
//! [feed](crate::feed), a watcher keeps no records and no positions for its queries, because they read the topic again.

mod tags;
mod watch;

use std::sync::Arc;
use std::time::Duration;

use levada_engine::{FetchError, Isolation, PartitionHandle, PermitPool, Topic, refresh_marks};
use levada_extension::CallBatch;
use levada_model::limits::FEED_COLUMNS_MAX;
use levada_model::{Offset, Principal, TopicId};
use levada_processors::{ProcessorService, ReadSize};
use levada_threads::{CpuWork, WeakMap, run_for, run_schema_work, spawn_task};
use parking_lot::Mutex;
use tokio::runtime::Handle;
use tokio::sync::watch::Sender;
use tokio::sync::{Mutex as AsyncMutex, Notify};
use tokio::time::{Instant, sleep_until, timeout_at};

use crate::error::QueryCause;
use crate::key_index::{KeyForm, KeyIndexes};
use crate::reader::{Reader, batch_bytes};
pub(crate) use tags::Alarm;
use tags::{Tag, TagIndex};
pub(crate) use watch::{Selection, SourceRead, Watch};

const READ_SIZE: ReadSize = ReadSize { records: 4_096, bytes: 1 << 20 };
/// How often a watcher asks the leaders for what appends no record.
const CHECK_INTERVAL: Duration = Duration::from_secs(1);
/// The time after a change of a compacted log at which a watcher reports the compaction that it may have hidden.
const HIDDEN_COMPACTION_WAIT: Duration = Duration::from_secs(30);
/// The wait after a missing leader, or after full memory for reads.
const RETRY_WAIT: Duration = Duration::from_millis(100);
/// A watcher that is more offsets behind in a partition skips them, and notifies all queries.
const LAG_MAX: u64 = 100_000;

/// The watchers of all topics that live queries read.
pub(crate) struct Watchers {
    processors: Arc<ProcessorService>,
    indexes: Arc<KeyIndexes>,
    watchers: WeakMap<TopicId, Watcher>,
}

/// The watcher of one topic. Its watches and its task keep it.
struct Watcher {
    processors: Arc<ProcessorService>,
    /// The indexes, which are used only to hash keys.
    indexes: Arc<KeyIndexes>,
    topic: Arc<Topic>,
    /// One permit for each routing column, because each is computed for all records.
    column_permits: PermitPool,
    /// The watched partitions. The list is empty before the first read.
    partitions: AsyncMutex<Vec<WatchedPartition>>,
    tags: Mutex<TagIndex>,
    /// False while a leader is missing.
    is_readable: Sender<bool>,
}

/// A partition as the last read has seen it.
struct WatchedPartition {
    reader: Reader,
    log_start: Offset,
    size_bytes: u64,
    high_watermark: Offset,
    /// The first change of the log since the last report of a compaction.
    changed_at: Option<Instant>,
}

impl Watchers {
    pub(crate) fn new(processors: Arc<ProcessorService>, indexes: Arc<KeyIndexes>) -> Self {
        Self { processors, indexes, watchers: WeakMap::default() }
    }

    /// A watch that can notice all changes after this call. It waits for none yet.
    pub(crate) async fn watch(
        &self,
        topic: Arc<Topic>,
        who: &Principal,
        alarm: &Arc<Alarm>,
    ) -> Result<Watch, QueryCause> {
        let watcher = self.watchers.get_or_insert_with(topic.id(), || Watcher {
            processors: self.processors.clone(),
            indexes: self.indexes.clone(),
            topic,
            column_permits: PermitPool::new(FEED_COLUMNS_MAX, "routing columns of the topic"),
            partitions: AsyncMutex::default(),
            tags: Mutex::default(),
            is_readable: Sender::new(true),
        });
        let watch = Watch::new(watcher.clone(), who, alarm);
        if !std::mem::replace(&mut watcher.tags.lock().has_task, true) {
            spawn_task(&Handle::current(), watcher.clone().run());
        }
        watch.catch_up(who).await?;
        Ok(watch)
    }
}

impl Watcher {
    async fn run(self: Arc<Self>) {
        let woken = Arc::new(Notify::new());
        let mut check_at = Instant::now();
        while let Some(who) = self.next_client() {
            let lists = [self.topic.watchers(), self.topic.readers()];
            let _waiters = lists.map(|list| list.register(Isolation::ReadCommitted, Offset(0), &woken));
            let is_check = check_at <= Instant::now();
            let read = if is_check { self.catch_up(&who).await } else { self.read_partitions(&who).await };
            let lacks_leader = matches!(read, Err(QueryCause::Fetch(FetchError::Cluster(_))));
            self.is_readable.send_replace(!lacks_leader);
            if read.is_err() {
                // Each query finds the cause by itself, and reports its version as old meanwhile.
                self.tags.lock().report(&[Tag::EVERYTHING]);
                check_at = Instant::now() + RETRY_WAIT;
                sleep_until(check_at).await;
                continue;
            }
            if is_check {
                check_at = Instant::now() + CHECK_INTERVAL;
            }
            let _ = timeout_at(check_at, woken.notified()).await;
        }
    }

    /// The principal for whom the task reads next. None ends the task.
    fn next_client(&self) -> Option<Principal> {
        let mut tags = self.tags.lock();
        let client = tags.oldest_client().cloned();
        tags.has_task = client.is_some();
        client
    }

    /// Reports all changes that were committed before this call. The future may be dropped.
    async fn catch_up(&self, who: &Principal) -> Result<(), QueryCause> {
        refresh_marks(self.topic.state_full().partitions()).await?;
        self.read_partitions(who).await
    }

    /// Reports the committed changes that this node already knows of.
    async fn read_partitions(&self, who: &Principal) -> Result<(), QueryCause> {
        if self.topic.is_deleted() {
            return Err(FetchError::NotFound(self.topic.name().clone()).into());
        }
        let mut partitions = self.partitions.lock().await;
        let state = self.topic.state_full();
        let is_intact = partitions.len() == state.partitions().count()
            && partitions.iter().all(|partition| partition.reader.is_in(&state) && partition.can_continue());
        if !is_intact {
            *partitions =
                state.partitions().map(|partition| WatchedPartition::at_end(&self.topic, partition)).collect();
            self.tags.lock().report(&[Tag::EVERYTHING]);
        }
        let may_be_compacted = partitions.iter_mut().fold(false, |found, watched| found | watched.may_be_compacted());
        if may_be_compacted && state.config.cleanup.compact {
            // One report covers all partitions.
            partitions.iter_mut().for_each(|watched| watched.changed_at = None);
            self.tags.lock().report(&[Tag::COMPACTION]);
        }
        for watched in partitions.iter_mut() {
            let end = watched.reader.partition.last_stable_offset();
            while watched.reader.next < end {
                // The position stays until the records are reported.
                let mut reader = watched.reader.clone();
                let records = reader.read(&self.processors, who, end, READ_SIZE).await?;
                let has_gap = records.damaged + records.removed > 0 || reader.may_lack_tombstone;
                let tags = if has_gap { vec![Tag::EVERYTHING] } else { self.tags_of(who, records.batch).await? };
                self.tags.lock().report(&tags);
                watched.reader = reader;
            }
        }
        Ok(())
    }

    /// The tags of each record. [`Tag::RECORD`] is the last one of each.
    async fn tags_of(&self, who: &Principal, batch: CallBatch) -> Result<Vec<Tag>, QueryCause> {
        let columns = self.tags.lock().columns();
        let mut routes = Vec::new();
        for column in columns {
            routes.push((column.since, column.reader.read(who, &batch).await?.into_iter()));
        }
        let key_columns = self.tags.lock().key_columns();
        let mut form = KeyForm::decoded(self.processors.engine(), &self.topic);
        let decodes = form.decodes();
        let indexes = self.indexes.clone();
        let bytes = batch_bytes(&batch);
        let job = move || {
            let mut tags = Vec::new();
            for record in batch.records() {
                let Ok(record) = record else { return vec![Tag::EVERYTHING] };
                tags.extend(record.key.map(|key| Tag::of_key(indexes.hasher.hash(key))));
                if decodes {
                    tags.extend(form.key_of(&record).map(|key| Tag::of_key(indexes.hasher.hash(&key))));
                }
                let respelled = key_columns.iter().filter_map(|columns| columns.respell(record.key?));
                let respelled = respelled.filter(|key| Some(&key[..]) != record.key);
                tags.extend(respelled.map(|key| Tag::of_key(indexes.hasher.hash(&key))));
                tags.extend(routes.iter_mut().filter_map(|(column, all)| Tag::of_route(*column, all.next()?.route)));
                tags.push(Tag::RECORD);
            }
            tags
        };
        Ok(if decodes {
            run_schema_work(who, bytes, job).await
        } else {
            run_for(who, CpuWork::Parse, bytes, job).await
        })
    }
}

impl WatchedPartition {
    fn at_end(topic: &Arc<Topic>, partition: &Arc<PartitionHandle>) -> Self {
        Self {
            reader: Reader::new(topic, partition, partition.last_stable_offset()),
            log_start: partition.log_start(),
            size_bytes: partition.size_bytes(),
            high_watermark: partition.high_watermark(),
            changed_at: None,
        }
    }

    /// Whether the next records tell all that has changed. The question also makes a leader on another node report to
    /// this one.
    fn can_continue(&self) -> bool {
        let Reader { partition, next, .. } = &self.reader;
        partition.lag(*next, Isolation::ReadCommitted) <= LAG_MAX
            && partition.log_start() == self.log_start
            && !self.reader.is_unclean()
            && !self.reader.may_lack_tombstone
    }

    /// A leader reports no compaction. A smaller log shows one at once. An append can hide that, so any other change
    /// counts later.
    fn may_be_compacted(&mut self) -> bool {
        let size_bytes = self.reader.partition.size_bytes();
        let high_watermark = self.reader.partition.high_watermark();
        if (size_bytes, high_watermark) != (self.size_bytes, self.high_watermark) {
            self.changed_at.get_or_insert_with(Instant::now);
        }
        let has_shrunk = size_bytes < self.size_bytes;
        self.size_bytes = size_bytes;
        self.high_watermark = high_watermark;
        self.changed_at.take_if(|at| has_shrunk || at.elapsed() >= HIDDEN_COMPACTION_WAIT).is_some()
    }
}
