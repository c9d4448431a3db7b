//! What must be true of the topic `t` at any moment, also after an unclean election:
//!
//! - O1: the objects and the leader's log have all offsets from the log start on. They agree where they overlap, and so
//!   do the replicas that are in sync. What the store has once had at an offset never changes.
//! - O2: the log start never falls.
//! - O3: all that the row reaches exists.
//! - O4: no object has a record of an open transaction, whether it is published or not.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use levada_harness::name;
use levada_log::BatchHeader;
use levada_metadata::{Image, TierRow};
use levada_model::{LeaderEpoch, NodeId, Offset, PartitionIndex};
use levada_object_store::{Tier, names};
use levada_partition::Partition;
use serde_json::Value;

use crate::support::{Site, paths};

#[derive(Default)]
pub(super) struct Invariants(BTreeMap<PartitionIndex, Observed>);

/// What the nodes and the store have shown of one partition.
#[derive(Default)]
struct Observed {
    /// The newest row of any image.
    row: Arc<TierRow>,
    /// The paths of all that it reaches.
    paths: Vec<String>,
    /// The names of the objects that were read.
    objects: Vec<String>,
    /// The paths of the objects whose footers were read.
    footers: BTreeSet<String>,
    batches: BTreeMap<Offset, BatchHeader>,
    /// The log start of the last leader, with its epoch.
    log_start: (LeaderEpoch, Offset),
    /// The first offset of a transaction that the client has not begun to end.
    open_since: Option<Offset>,
}

impl Invariants {
    pub(super) fn set_open(&mut self, partition: PartitionIndex, since: Option<Offset>) {
        self.0.entry(partition).or_default().open_since = since;
    }

    /// Says which invariant is broken. No simulated time passes.
    pub(super) async fn check(&mut self, site: &Site) -> Result<(), String> {
        let id = site.node(1).topic_id("t");
        for (index, _) in site.node(1).image().topics[&name("t")].rows() {
            let images = site.running().into_iter().map(|node| site.node(node).image());
            let newest = images.max_by_key(|image| {
                (
                    image.tier(id, index).map(|row| row.version),
                    image.topics[&name("t")].partitions[index.0 as usize].version,
                )
            });
            let checked = self.0.entry(index).or_default().check(site, &newest.expect("a node runs"), index).await;
            checked.map_err(|broken| format!("partition {index} breaks {broken}; {:?}", self.0[&index].row))?;
        }
        Ok(())
    }

    /// How many batches the store has had.
    pub(super) fn batch_count(&self) -> usize {
        self.0.values().map(|observed| observed.batches.len()).sum()
    }
}

impl Observed {
    async fn check(&mut self, site: &Site, image: &Image, index: PartitionIndex) -> Result<(), String> {
        let topic = &image.topics[&name("t")];
        let row = image.tier(topic.id, index).expect("it has a tier");
        let replicas = &topic.partitions[index.0 as usize];
        let is_new = row.version > self.row.version;
        if is_new && row.start < std::mem::replace(&mut self.row, row.clone()).start {
            return Err("O2: the row's start has fallen".into());
        }
        self.check_footers(site, &format!("{}/", names::tier_directory(topic.id, index)))?;
        // Before the first await, so that all is of one moment.
        let bucket = is_new.then(|| site.bucket.copy());
        let mut local = Vec::new();
        for node in site.running() {
            let mut own = site.node(node).local_replicas().into_iter().map(|(_, replica)| replica);
            let Some(replica) = own.find(|replica| replica.key() == (topic.id, index)) else { continue };
            let is_current = row.version == self.row.version && replica.leader_epoch() == replicas.leader_epoch;
            if is_current && replicas.isr.contains(&NodeId(node)) {
                local.extend(self.check_replica(&replica)?.into_iter().map(|batch| (node, batch)));
            }
        }
        if let (Some(bucket), Some(store)) = (bucket, &image.store) {
            self.read_objects(&bucket.root().store(store.id).tier(topic.id, index)).await?;
            self.paths.iter_mut().for_each(|key| *key = format!("{}/{key}", store.id));
        }
        if let Some(path) = self.paths.iter().find(|path| site.bucket.object(path).is_none()) {
            return Err(format!("O3: {path} is missing"));
        }
        match local.iter().find(|(_, own)| self.batches.get(&own.base_offset).is_some_and(|stored| stored != own)) {
            Some((node, own)) => Err(format!("O1: node {node} has {own:?}, unlike the store")),
            None => Ok(()),
        }
    }

    fn check_footers(&mut self, site: &Site, directory: &str) -> Result<(), String> {
        let Some(open) = self.open_since else { return Ok(()) };
        for path in paths(site, directory).into_iter().filter(|path| path.ends_with(".batches")) {
            let Some(object) = site.bucket.object(&path) else { continue };
            if !self.footers.insert(path) {
                continue;
            }
            let start = object.windows(10).rposition(|bytes| bytes == br#"{"format":"#).expect("a footer");
            let footer: Value = serde_json::from_slice(&object[start..object.len() - 12]).expect("JSON and a trailer");
            // A truncation can pass the beginning of a transaction.
            if self.row.start <= Some(open) && footer["end"].as_u64() > Some(open.0) {
                return Err(format!("O4: a transaction is open since {open}, and an object has {footer}"));
            }
        }
        Ok(())
    }

    /// Returns its batches below the row's end.
    fn check_replica(&mut self, replica: &Arc<Partition>) -> Result<Vec<BatchHeader>, String> {
        let start = replica.local_start();
        let end = replica.log_end();
        if start > self.row.end {
            return Err(format!("O1: a log begins at {start}"));
        }
        if let Some(epoch) = replica.leads_in().filter(|epoch| *epoch >= self.log_start.0) {
            if end < self.row.end {
                return Err(format!("O1: the leader's log ends at {end}"));
            }
            let (_, before) = std::mem::replace(&mut self.log_start, (epoch, replica.log_start()));
            if replica.log_start() < before {
                return Err(format!("O2: the leader's log start has fallen from {before} to {}", replica.log_start()));
            }
        }
        let chunk = replica.reader().read_stored(start, usize::MAX, end.min(self.row.end));
        // A disk that fails says nothing.
        Ok(chunk.iter().flat_map(|chunk| &chunk.batches).map(|batch| *batch.header()).collect())
    }

    async fn read_objects(&mut self, tier: &Tier) -> Result<(), String> {
        self.paths.clear();
        let Some(manifest) = self.row.manifest.clone() else { return Ok(()) };
        let reached = tier.reach(&manifest).await.map_err(|error| format!("O3: {error}"))?;
        self.paths = reached.into_iter().map(|(key, _)| key).collect();
        let objects = tier.objects(&manifest).await.map_err(|error| format!("O3: {error}"))?;
        let end = objects.last().map(|last| last.end);
        if objects.first().map(|first| first.base) > self.row.start || end != Some(self.row.end) {
            return Err(format!("O1: the objects are {objects:?}"));
        }
        for object in objects {
            if self.objects.contains(&object.name) {
                continue;
            }
            for batch in tier.download(&object).await.map_err(|error| format!("O3: {error}"))?.batches {
                let own = *batch.header();
                if own.is_lost() || self.batches.insert(own.base_offset, own).is_some_and(|known| known != own) {
                    return Err(format!("O1: {own:?} is lost, or has replaced another batch"));
                }
            }
            self.objects.push(object.name);
        }
        Ok(())
    }
}
