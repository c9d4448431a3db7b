//! Replicas on simulated disks. The tests give them their rows, and carry their fetches.

use std::path::Path;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::sync::{Arc, LazyLock};
use std::time::Duration;

use bytes::Bytes;
use levada_log::{
    Batch, BatchBuilder, CoordinatorEpoch, Marker, NewBatch, SequenceCheck, SimStorage, Storage, TransactionEnd,
};
use levada_model::{
    Clock, DirectoryId, Incarnation, LeaderEpoch, ManualClock, NodeId, Offset, PartitionIndex, ProducerEpoch,
    ProducerId, Record, Sequence, Tick, Timestamp, TopicConfig, TopicId, TopicName,
};
use levada_partition::{
    AppendResults, Assignment, DirectoryOptions, FetchPosition, FetchReply, Fetcher, Isolation, LogDirectory,
    LogThreads, NewAppend, Partition, PartitionSpec, PendingAppend,
};
use levada_replication::{
    ClusterTiming, FetchVerdict, Membership, NodeDetails, NodeImage, Nodes, PartitionImage, RowView, TierFacts,
    TopicRules,
};
use serde_json::{Value, json};
use tokio::task::JoinHandle;
use tokio::time::{Instant, sleep_until};
use uuid::Uuid;

const INCARNATION: Incarnation = Incarnation(1);
pub(crate) const UNSYNCED_BYTES_MAX: u64 = 64 << 10;

/// Three live nodes.
static NODES: LazyLock<Nodes> = LazyLock::new(|| {
    let node = NodeImage {
        directory: DirectoryId(Uuid::nil()),
        incarnation: INCARNATION,
        registrations: Vec::new(),
        is_live: true,
        membership: Membership::Active,
        details: NodeDetails::default(),
        kafka_listeners: Default::default(),
    };
    Nodes((1..=3).map(|id| (NodeId(id), node.clone())).collect())
});

/// Makes serials and the versions of rows rise.
static COUNTER: AtomicU64 = AtomicU64::new(1);

/// A clock that can make its caller panic.
pub(crate) struct TestClock {
    pub(crate) time: ManualClock,
    panics: AtomicBool,
}

impl Clock for TestClock {
    fn now(&self) -> Timestamp {
        assert!(!self.panics.load(Ordering::Relaxed), "a planted bug");
        self.time.now()
    }

    fn tick(&self) -> Tick {
        self.time.tick()
    }
}

pub(crate) struct Node {
    id: NodeId,
    pub(crate) disk: SimStorage,
    pub(crate) clock: Arc<TestClock>,
    pub(crate) partition: Arc<Partition>,
    config: TopicConfig,
    _threads: LogThreads,
}

/// A reply on its way to a follower.
pub(crate) struct Delivery {
    serial: u64,
    position: FetchPosition,
    pub(crate) reply: FetchReply,
    pub(crate) bytes: Bytes,
}

/// A newer row of a partition on the nodes 1 to 3, of which two must be in sync. The first of `isr` leads.
pub(crate) fn row(epoch: i32, isr: &[u32]) -> PartitionImage {
    PartitionImage {
        leader_epoch: LeaderEpoch(epoch),
        version: COUNTER.fetch_add(1, Ordering::Relaxed),
        replicas: NODES.0.keys().copied().collect(),
        leader: Some(NodeId(isr[0])),
        isr: isr.iter().copied().map(NodeId).collect(),
        ..PartitionImage::default()
    }
}

fn assignment(node: NodeId, row: &PartitionImage, tier: TierFacts) -> Assignment<'_> {
    let view = RowView { row, rules: TopicRules::default(), nodes: &NODES };
    static NAME: LazyLock<TopicName> = LazyLock::new(|| TopicName::new("t").expect("a valid name"));
    Assignment {
        node,
        incarnation: INCARNATION,
        topic: &NAME,
        view,
        tier: TierFacts { leader_epoch: row.leader_epoch, ..tier },
    }
}

fn fetcher(node: NodeId) -> Fetcher {
    Fetcher { node, incarnation: INCARNATION, serial: COUNTER.fetch_add(1, Ordering::Relaxed) }
}

impl Node {
    /// Node 1 as the leader, which waits for node 2.
    pub(crate) fn leader(durability: &str) -> Self {
        Self::new(1, &json!({"durability": durability}), &row(0, &[1, 2]))
    }

    pub(crate) fn new(id: u32, settings: &Value, row: &PartitionImage) -> Self {
        let config = TopicConfig::new(&serde_json::from_value(settings.clone()).expect("a map")).expect("settings");
        Self::open(NodeId(id), SimStorage::new(Arc::new(ManualClock::at(Timestamp(1)))), config, row)
    }

    /// Opens the partition on what a power cut or a kill has left.
    pub(crate) fn reopen(&self, disk: SimStorage, row: &PartitionImage) -> Self {
        Self::open(self.id, disk, self.config.clone(), row)
    }

    pub(crate) fn assign(&self, row: &PartitionImage) {
        self.partition.assign(&assignment(self.id, row, self.partition.tier())).expect("the disk works");
    }

    /// Makes the partition's owner panic from now on.
    pub(crate) fn break_owner(&self) {
        self.clock.panics.store(true, Ordering::Relaxed);
    }

    /// Node 2 reports to this leader that it has all records below an offset.
    pub(crate) fn follower_reaches(&self, end: u64) {
        let epoch = LeaderEpoch(0);
        let from = Offset(end);
        let high_watermark = Offset(0);
        let log_start = Offset(0);
        let position =
            FetchPosition { epoch, from, last_epoch: Some(epoch), high_watermark, log_start, bad_replies: 0 };
        assert_eq!(
            self.partition.decide_fetch(fetcher(NodeId(2)), &position, &Arc::default()),
            Some(FetchVerdict::Batches)
        );
    }

    /// Fetches one batch at most, and returns the leader's reply if there is one.
    pub(crate) async fn ask(&self, leader: &Self) -> Option<Delivery> {
        let fetcher = fetcher(self.id);
        let position = self.partition.begin_fetch(fetcher.serial)?;
        let verdict = leader.partition.decide_fetch(fetcher, &position, &Arc::default())?;
        let (reply, bytes) = leader.partition.reply_to_fetch(&position, verdict, 1).await?;
        Some(Delivery { serial: fetcher.serial, position, reply, bytes })
    }

    /// Stores a reply. Returns false if that failed.
    pub(crate) async fn receive(&self, delivery: Delivery) -> bool {
        self.partition.store_reply(delivery.serial, delivery.position, delivery.reply, delivery.bytes).await
    }

    /// Fetches until the leader has nothing new. Returns how often the copy began again.
    pub(crate) async fn catch_up(&self, leader: &Self) -> usize {
        idle().await;
        let mut restarts = 0;
        for _ in 0..100 {
            let delivery = self.ask(leader).await.expect("the leader replies");
            let is_last = matches!(delivery.reply, FetchReply::Batches(_)) && delivery.bytes.is_empty();
            restarts += usize::from(delivery.reply == FetchReply::Restart);
            assert!(self.receive(delivery).await, "the reply is stored");
            if is_last {
                return restarts;
            }
        }
        panic!("node {} does not catch up", self.id);
    }

    fn open(id: NodeId, disk: SimStorage, config: TopicConfig, row: &PartitionImage) -> Self {
        let clock = Arc::new(TestClock { time: ManualClock::at(Timestamp(1)), panics: AtomicBool::new(false) });
        let directory = LogDirectory::new(DirectoryOptions {
            storage: Arc::new(disk.clone()),
            data_dir: "data".into(),
            clock: clock.clone(),
            timing: ClusterTiming::default(),
            producer_expiration: Duration::from_secs(60),
            compaction_memory_bytes: 1 << 20,
            log_files_max: usize::MAX,
            file_bytes_max: None,
            linger: Duration::ZERO,
        });
        let directory = Arc::new(directory.with_unsynced_bytes_max(UNSYNCED_BYTES_MAX));
        let topic = TopicId(Uuid::from_u128(7));
        let index = PartitionIndex(0);
        let path = directory.partition_dir(topic, index);
        let dirs: Vec<_> = path.ancestors().filter(|dir| !dir.is_empty()).collect();
        for dir in dirs.into_iter().rev() {
            disk.create_dir(dir).expect("the disk works");
            disk.sync_dir(dir.parent().filter(|dir| !dir.is_empty()).unwrap_or(Path::new(".")))
                .expect("the disk works");
        }
        directory.open_journal(1 << 20, false, Box::new(|| true)).expect("it opens");
        let spec = PartitionSpec {
            topic,
            index,
            config: &config,
            assignment: assignment(id, row, TierFacts::default()),
            waiters: Arc::default(),
            clean: false,
            was_missing: false,
        };
        let partition = Partition::open(&directory, &spec).expect("it opens");
        Self { id, disk, clock, partition, config, _threads: directory.start() }
    }

    /// Appends on a task of its own.
    pub(crate) fn append(&self, append: NewAppend) -> JoinHandle<AppendResults> {
        tokio::spawn(self.partition.push(append).expect("it is accepted").results())
    }

    /// The offsets of all batches that a reader of this isolation gets, without aborted ones.
    pub(crate) async fn read(&self, isolation: Isolation) -> Vec<u64> {
        self.batches(isolation).await.iter().map(|batch| batch.header().base_offset.0).collect()
    }

    pub(crate) async fn batches(&self, isolation: Isolation) -> Vec<Batch> {
        let bound = self.partition.bound(isolation);
        let mut batches = Vec::new();
        let mut next = self.partition.log_start();
        while next < bound {
            let chunk = self.partition.read(next, 1, bound, isolation).await.expect("the disk works");
            batches.extend(
                chunk
                    .batches
                    .into_iter()
                    .filter(|batch| !chunk.aborted.iter().any(|aborted| aborted.holds(batch.header()))),
            );
            next = chunk.next_offset;
        }
        batches
    }
}

/// The offset of an append of one batch, and whether an earlier one had stored it.
pub(crate) async fn stored(append: JoinHandle<AppendResults>) -> (u64, bool) {
    let results = append.await.expect("no panic of the client");
    let stored = results[0].as_ref().expect("it is stored");
    (stored.base_offset.0, stored.duplicate)
}

/// Returns when no task has anything to do.
pub(crate) async fn idle() {
    // Paused time passes only then.
    sleep_until(Instant::now() + Duration::from_millis(1)).await;
}

/// A batch with one record of a producer.
pub(crate) fn record(producer: i64, sequence: i32) -> NewAppend {
    batch(producer, sequence, false)
}

/// A transactional batch with one record of a producer.
pub(crate) fn transactional(producer: i64, sequence: i32) -> NewAppend {
    batch(producer, sequence, true)
}

fn batch(producer: i64, sequence: i32, transactional: bool) -> NewAppend {
    let producer = Some((ProducerId(producer), ProducerEpoch(0), Sequence(sequence)));
    let mut builder = BatchBuilder::new(NewBatch { producer, transactional, ..NewBatch::default() }, 0);
    builder.push(Timestamp(1), &Record { value: Some("value".into()), ..Record::default() });
    let batches = vec![builder.finish().expect("nothing to compress")];
    NewAppend { keyless: true, ..NewAppend::new(batches, SequenceCheck::Producer) }
}

/// The marker that commits a producer's transaction.
pub(crate) fn commit(producer: i64) -> NewAppend {
    marker(producer, TransactionEnd::Commit)
}

pub(crate) fn marker(producer: i64, end: TransactionEnd) -> NewAppend {
    let marker = Marker { end, coordinator_epoch: CoordinatorEpoch(0) };
    let batches = vec![marker.batch(ProducerId(producer), ProducerEpoch(1), Timestamp(1))];
    NewAppend::new(batches, SequenceCheck::Marker)
}

/// Appends an append without records, which waits for the earlier ones.
pub(crate) fn earlier(node: &Node) -> Option<JoinHandle<AppendResults>> {
    node.partition.append_barrier().map(PendingAppend::results).map(tokio::spawn)
}
