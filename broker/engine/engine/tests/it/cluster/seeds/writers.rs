//! One idempotent producer for each kind of topic. It is the only one there, so its record number N must be at offset
//! N.

use std::collections::BTreeSet;
use std::sync::Arc;
use std::time::Duration;

use levada_engine::{Engine, FetchError, Idempotence, ProduceRecord, ProduceRequest, StartPosition};
use levada_harness::{Cluster, create, me, name, p, pass, read_from, record, request, try_all, values};
use levada_history::Refusal;
use levada_model::{LeaderEpoch, Offset, ProducerEpoch, ProducerId, Sequence};
use serde_json::json;
use tokio::time::timeout;

use super::Load;
use super::clients::{REQUEST_TIMEOUT, RandomNodes};
use crate::history::client::{Engines, offsets};

pub(super) const FSYNC: &str = "fsync";
const PAGE_CACHE: &str = "page-cache";
pub(super) const COMPACTED: &str = "compacted";
/// A topic whose retention removes records that a follower has not copied.
pub(super) const SHORT: &str = "short";
pub(super) const TOPICS: [&str; 4] = [FSYNC, PAGE_CACHE, COMPACTED, SHORT];
/// In the compacted topic, each third record deletes the key of the record that is this far before it.
const TOMBSTONE_DISTANCE: u64 = 2;

pub(super) struct Writer {
    nodes: RandomNodes,
    topic: &'static str,
    producer: (ProducerId, ProducerEpoch),
    acknowledged: u64,
}

impl Writer {
    pub(super) async fn create(cluster: &Arc<Cluster>, topic: &'static str) -> Self {
        let mut config = match topic {
            PAGE_CACHE => vec![("durability", json!("page-cache"))],
            COMPACTED => vec![
                ("cleanup.policy", json!("compact")),
                ("delete.retention.ms", json!(1)),
                ("min.cleanable.dirty.ratio", json!(0.01)),
            ],
            SHORT => vec![("retention.bytes", json!(1_024))],
            _ => Vec::new(),
        };
        config.push(("segment.bytes", json!(1_024)));
        create(&cluster.node(1), topic, 1, &config).await;
        let producer = cluster.node(1).init_producer(&me()).await.expect("a producer");
        Self { nodes: RandomNodes::new(cluster), topic, producer, acknowledged: 0 }
    }

    /// Writes until the load is stopped, and then once more.
    pub(super) async fn run(mut self, load: Arc<Load>) -> Self {
        loop {
            let is_last = load.is_stopped();
            if let Err(broken) = self.write_and_read().await {
                assert!(self.may_have_lost(), "record {} of {}: {broken}", self.acknowledged, self.topic);
                return self;
            }
            if is_last {
                return self;
            }
            pass(Duration::from_millis(200)).await;
        }
    }

    pub(super) async fn check_at_all_nodes(&self) {
        let cluster = &self.nodes.cluster;
        let topic = self.topic;
        for node in cluster.running() {
            if self.may_have_lost() {
                continue;
            }
            let (from, found) = self.read_all(&cluster.node(node)).await;
            let written: Vec<_> = (from..self.acknowledged).map(|number| (number, self.value(number))).collect();
            assert!(found.iter().all(|record| written.contains(record)), "{topic} at node {node}: {found:?}");
            assert_eq!(live_keys(&found), live_keys(&written), "{topic} at node {node}");
        }
    }

    async fn read_all(&self, engine: &Engine) -> (u64, Vec<(u64, String)>) {
        let mut from = 0;
        loop {
            match try_all(engine, self.topic, 0, from).await {
                Ok(found) => return (from, found),
                Err(FetchError::BelowStart { log_start_offset, .. }) if self.topic == SHORT => {
                    from = log_start_offset.0
                }
                Err(error) => panic!("{} cannot be read: {error:?}", self.topic),
            }
        }
    }

    async fn write_and_read(&mut self) -> Result<(), String> {
        let written = self.nodes.until_answered(|engine| self.write(engine)).await;
        if written != Ok(vec![Offset(self.acknowledged)]) {
            return Err(format!("its result is {written:?}"));
        }
        let cluster = &self.nodes.cluster;
        let epoch = cluster.running().into_iter().filter_map(|node| self.epoch_at(&cluster.node(node))).max();
        let read = timeout(REQUEST_TIMEOUT, self.nodes.ask(|engine| self.read_back(engine, epoch))).await;
        if let Ok(Err(Refusal::Wrong(broken))) = read {
            return Err(broken);
        }
        self.acknowledged += 1;
        Ok(())
    }

    async fn write(&self, engine: Engine) -> Result<Vec<Offset>, Refusal> {
        let number = self.acknowledged;
        let (id, epoch) = self.producer;
        let value = self.value(number);
        let key = if value.is_empty() { number - TOMBSTONE_DISTANCE } else { number };
        let mut new = ProduceRecord { partition: Some(p(0)), ..record(&key.to_string(), &value) };
        new.record.value.take_if(|value| value.is_empty());
        let once = Idempotence::Producer { id, epoch, sequence: Sequence(number as i32) };
        offsets(engine.produce(&me(), &name(self.topic), ProduceRequest { once, ..request(vec![new]) }).await)
    }

    /// A node that knows the epoch of an acknowledged record returns the record, or says that it cannot answer.
    async fn read_back(&self, engine: Engine, epoch: Option<LeaderEpoch>) -> Result<(), Refusal> {
        let number = self.acknowledged;
        let value = self.value(self.acknowledged);
        if self.epoch_at(&engine) < epoch || value.is_empty() {
            return Ok(());
        }
        let read = read_from(StartPosition::Offset(Offset(number)));
        match engine.fetch(&me(), &name(self.topic), p(0), read).await.map(|fetched| values(&fetched)) {
            Ok(found) if found == [(number, value)] => Ok(()),
            Err(FetchError::Cluster(_) | FetchError::Closing) => Err(Refusal::Later),
            other => {
                Err(Refusal::Wrong(format!("it is acknowledged, and node {} returns {other:?}", engine.node_id())))
            }
        }
    }

    /// Long, so that segments fill. Empty for a tombstone.
    fn value(&self, number: u64) -> String {
        if self.topic == COMPACTED && number % 3 == TOMBSTONE_DISTANCE {
            String::new()
        } else {
            format!("{number:<250}")
        }
    }

    fn epoch_at(&self, engine: &Engine) -> Option<LeaderEpoch> {
        Some(engine.describe_cluster().partition(&name(self.topic), p(0))?.row.leader_epoch)
    }

    /// A topic in the page cache promises nothing after all its replicas have crashed.
    fn may_have_lost(&self) -> bool {
        let cluster = &self.nodes.cluster;
        self.topic == PAGE_CACHE
            && cluster.running().into_iter().any(|node| cluster.replicas(node, PAGE_CACHE, 0).row.unclean.is_some())
    }
}

/// The keys that a reader of these records has in the end.
fn live_keys(records: &[(u64, String)]) -> BTreeSet<u64> {
    let mut keys = BTreeSet::new();
    for (number, value) in records {
        if value.is_empty() {
            keys.remove(&(number - TOMBSTONE_DISTANCE));
        } else {
            keys.insert(*number);
        }
    }
    keys
}
