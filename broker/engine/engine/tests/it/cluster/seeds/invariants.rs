//! What must be true of all replicas at any moment, unclean elections aside:
//!
//! 1. Every in-sync and eligible replica has the committed batches, at the same offsets and epochs.
//! 2. A partition has one leader in each epoch.
//! 3. No replica cuts below a high watermark that any node has used.
//! 4. A marker at or above the high watermark does not move the last stable offset.
//!
//! `writers` checks the fifth: an acknowledged record can be read at every node.

use std::collections::BTreeMap;
use std::sync::{Arc, Weak};
use std::time::Duration;

use levada_harness::{Cluster, pass};
use levada_log::BatchHeader;
use levada_model::{LeaderEpoch, NodeId, Offset, PartitionIndex, ProducerId, TopicName};
use levada_partition::Partition;
use levada_replication::PartitionImage;
use parking_lot::Mutex;

use super::writers::{COMPACTED, SHORT};

/// The time between two checks. There is also one before each fault.
const INTERVAL: Duration = Duration::from_millis(100);

#[derive(Default)]
pub(crate) struct Invariants(Mutex<BTreeMap<(TopicName, PartitionIndex), Observed>>);

/// What all nodes have shown of one partition since its last unclean election.
#[derive(Default)]
struct Observed {
    /// The newest row of any image.
    row: Arc<PartitionImage>,
    leaders: BTreeMap<LeaderEpoch, NodeId>,
    /// The highest high watermark.
    committed: Offset,
    batches: BTreeMap<Offset, BatchHeader>,
    /// Each with its producer, its first offset and its marker.
    transactions: Vec<(ProducerId, Offset, Option<Offset>)>,
    /// Up to where the log of each node was compared. A log that was opened again is compared again.
    compared: BTreeMap<NodeId, (Weak<Partition>, Offset)>,
}

impl Invariants {
    /// Returns when an invariant is broken, and says how.
    pub(crate) async fn watch(&self, cluster: &Cluster) -> String {
        loop {
            if let Err(broken) = self.check(cluster) {
                return broken;
            }
            pass(INTERVAL).await;
        }
    }

    pub(crate) fn check(&self, cluster: &Cluster) -> Result<(), String> {
        let mut all = self.0.lock();
        let mut replicas = Vec::new();
        for engine in cluster.running().into_iter().map(|node| cluster.node(node)) {
            let view = engine.describe_cluster();
            // Most partitions of the internal topics stay empty.
            let used = engine
                .local_replicas()
                .into_iter()
                .filter(|(topic, replica)| replica.log_end().0 > 0 || !topic.is_internal());
            for (topic, replica) in used {
                let Some(own) = view.partition(&topic, replica.index()) else { continue };
                let key = (topic, replica.index());
                all.entry(key.clone()).or_default().follow(own.row);
                replicas.push((key, view.node, replica));
            }
        }
        for (key, node, replica) in &replicas {
            let observed = all.get_mut(key).expect("added above");
            if observed.counts(*node) {
                observed.committed = observed.committed.max(replica.high_watermark());
            }
        }
        replicas.iter().try_for_each(|(key @ (topic, index), node, replica)| {
            let observed = all.get_mut(key).expect("added above");
            let keeps_all = !topic.is_internal() && ![COMPACTED, SHORT].contains(&topic.as_str());
            let checked = observed.check(*node, replica, keeps_all);
            checked.map_err(|broken| format!("{topic}/{index} at node {node} {broken}; {:?}", observed.row))
        })
    }

    /// Checks that all records are committed and no transaction is open, as it must be soon after the last request.
    pub(super) fn check_quiet(&self, cluster: &Cluster) -> Result<(), String> {
        for node in cluster.running() {
            for (topic, replica) in cluster.node(node).local_replicas() {
                let index = replica.index();
                let stable = replica.last_stable_offset();
                let end = replica.log_end();
                if stable != end {
                    return Err(format!("{topic}/{index} at node {node} ends at {end}, and is stable up to {stable}"));
                }
            }
        }
        self.check(cluster)
    }

    pub(super) fn summary(&self) -> String {
        let all = self.0.lock();
        let batches: usize = all.values().map(|observed| observed.batches.len()).sum();
        let leaders: usize = all.values().map(|observed| observed.leaders.len()).sum();
        format!("{batches} batches, {leaders} leaderships in {} partitions", all.len())
    }
}

impl Observed {
    fn follow(&mut self, row: Arc<PartitionImage>) {
        if row.unclean > self.row.unclean {
            *self = Self::default();
        }
        if row.version >= self.row.version {
            self.row = row;
        }
    }

    /// After an unclean election, a replica can have other committed records until it is in sync again.
    fn counts(&self, node: NodeId) -> bool {
        self.row.unclean.is_none() || self.row.has_committed(node)
    }

    /// `keeps_all` is false with compaction or retention: then batches change, and a follower may have to copy again.
    fn check(&mut self, node: NodeId, replica: &Arc<Partition>, keeps_all: bool) -> Result<(), String> {
        if let Some(epoch) = replica.leads_in()
            && let Some(other) = self.leaders.insert(epoch, node).filter(|other| *other != node)
        {
            return Err(format!("leads in epoch {epoch}, as node {other} did"));
        }
        if !self.counts(node) {
            return Ok(());
        }
        let end = replica.log_end();
        let high_watermark = replica.high_watermark();
        let stable = replica.last_stable_offset();
        let needed = if self.row.has_committed(node) { self.committed } else { high_watermark };
        if end < needed {
            return Err(format!("lacks committed records: it ends at {end}, and not at {needed}"));
        }
        let compared = self.compared.get(&node).filter(|(log, _)| log.as_ptr() == Arc::as_ptr(replica));
        let compared = match compared.map_or(Offset(0), |(_, compared)| *compared) {
            compared if compared <= end => compared,
            compared if keeps_all => return Err(format!("has cut committed records from {end} to {compared}")),
            _ => Offset(0),
        };
        self.compare(replica, compared.max(replica.log_start()), needed, keeps_all)?;
        self.compared.insert(node, (Arc::downgrade(replica), compared.max(needed)));
        let open = self.transactions.iter().find(|(_, _, marker)| marker.is_none_or(|marker| marker >= high_watermark));
        if stable > open.map_or(high_watermark, |(_, first, _)| high_watermark.min(*first)) {
            return Err(format!("is stable up to {stable} at the high watermark {high_watermark}, despite {open:?}"));
        }
        Ok(())
    }

    fn compare(
        &mut self,
        replica: &Arc<Partition>,
        mut from: Offset,
        end: Offset,
        keeps_all: bool,
    ) -> Result<(), String> {
        while from < end {
            let chunk =
                replica.reader().read(from, 1 << 20, end).map_err(|error| format!("cannot be read: {error}"))?;
            if chunk.next_offset <= from || !chunk.gaps.is_empty() {
                return Err(format!("has no whole batches from {from} to {end}"));
            }
            for own in chunk.batches.iter().map(|batch| *batch.header()) {
                match self.batches.insert(own.base_offset, own) {
                    Some(known) if known.leader_epoch != own.leader_epoch || (keeps_all && known.crc != own.crc) => {
                        return Err(format!("lacks committed records: it has {own:?} instead of {known:?}"));
                    }
                    None if keeps_all => self.note_transaction(&own),
                    _ => {}
                }
            }
            from = chunk.next_offset;
        }
        Ok(())
    }

    fn note_transaction(&mut self, batch: &BatchHeader) {
        if !batch.is_transactional() {
            return;
        }
        let Some(producer) = batch.producer_id else { return };
        match self.transactions.iter_mut().find(|(id, _, marker)| *id == producer && marker.is_none()) {
            Some((_, _, marker)) if batch.is_control() => *marker = Some(batch.base_offset),
            None if !batch.is_control() => self.transactions.push((producer, batch.base_offset, None)),
            _ => {}
        }
    }
}
