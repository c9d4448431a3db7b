//! The free space of the nodes' disks, and the two watermarks: below the first a node warns, below the second the
//! partitions with a replica there reject producers.
//!
//! The node of the client checks, before it stores or forwards anything. So followers count as leaders do, and the logs
//! never reject what must continue: copies, markers, offsets. Not here: how reports reach other nodes, and a disk that
//! is really full (the engine's `cluster` and `topics`).

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use levada_api::DiskState;
use levada_engine_errors::ProduceError;
use levada_log::DiskSpace;
use levada_membership::Metadata;
use levada_model::{NodeId, PartitionIndex};
use levada_topic_catalog::TopicState;
use parking_lot::Mutex;
use serde::{Deserialize, Serialize};
use tokio::time::Instant;

/// A default watermark is the smaller of these bytes and this part of the disk. So a large disk that is mostly used for
/// other things raises no alarm, and a small one is not blocked from the start.
const DEFAULT_WARN: (u64, u64) = (10 << 30, 10);
const DEFAULT_MIN: (u64, u64) = (1 << 30, 20);
/// A state ends only above a margin, so that it does not change with each small write and deletion. The margin is the
/// smaller of these bytes and this part of the watermark.
const MARGIN: (u64, u64) = (64 << 20, 10);
/// The report of another node counts for so long. A broken link must not stop producers for ever.
const REPORT_LIFE: Duration = Duration::from_secs(15);

/// The free bytes at which a disk changes its state. None: the default for the size of the disk. Zero: never.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Watermarks {
    /// Below this the disk is [`DiskState::Low`].
    pub warn_free_bytes: Option<u64>,
    /// Below this it is [`DiskState::Critical`].
    pub min_free_bytes: Option<u64>,
}

/// The disk with a node's data directory.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct DiskReport {
    /// What the node can still use.
    pub free_bytes: u64,
    /// The size of the file system.
    pub total_bytes: u64,
    /// The watermark below which the node warns.
    pub warn_free_bytes: u64,
    /// The second watermark.
    pub min_free_bytes: u64,
    /// What follows from these.
    pub state: DiskState,
}

/// What this node knows about its own disk and those of the others.
pub struct Disks {
    metadata: Arc<dyn Metadata>,
    watermarks: Watermarks,
    known: Mutex<KnownDisks>,
    has_critical: AtomicBool,
}

#[derive(Default)]
struct KnownDisks {
    own: Option<DiskReport>,
    /// Each with the time until which it counts.
    others: Vec<(NodeId, DiskReport, Instant)>,
}

impl Watermarks {
    /// No warning, and no rejection before the disk is full.
    pub const OFF: Self = Self { warn_free_bytes: Some(0), min_free_bytes: Some(0) };

    fn report(self, DiskSpace { free_bytes, total_bytes }: DiskSpace, before: DiskState) -> DiskReport {
        let [warn, min] = [DEFAULT_WARN, DEFAULT_MIN].map(|(bytes, part)| bytes.min(total_bytes / part));
        let min_free_bytes = self.min_free_bytes.unwrap_or(min);
        let warn_free_bytes = self.warn_free_bytes.unwrap_or(warn.max(min_free_bytes.saturating_mul(2)));
        let mut watermarks = [(DiskState::Critical, min_free_bytes), (DiskState::Low, warn_free_bytes)].into_iter();
        let below = watermarks.find(|(state, watermark)| {
            free_bytes < watermark.saturating_add(if before >= *state { MARGIN.0.min(watermark / MARGIN.1) } else { 0 })
        });
        let state = below.map_or(DiskState::Ok, |(state, _)| state);
        DiskReport { free_bytes, total_bytes, warn_free_bytes, min_free_bytes, state }
    }
}

impl Disks {
    /// Knows no disk until the first measurement.
    pub fn new(metadata: Arc<dyn Metadata>, watermarks: Watermarks) -> Self {
        Self { metadata, watermarks, known: Mutex::default(), has_critical: AtomicBool::new(false) }
    }

    /// Whether any check can fail. This is all that a produce reads while the disks have space.
    pub fn has_critical(&self) -> bool {
        self.has_critical.load(Ordering::Relaxed)
    }

    /// Checks that these partitions may get records of producers. A dead node does not count, since it copies nothing.
    pub fn check(
        &self,
        topic: &TopicState,
        partitions: &mut dyn Iterator<Item = PartitionIndex>,
    ) -> Result<(), ProduceError> {
        if !self.has_critical() {
            return Ok(());
        }
        let nodes = self.metadata.image().nodes.clone();
        let live = nodes.members().filter(|(_, node)| node.is_live).map(|(node, _)| node);
        let critical: Vec<_> = live.filter(|node| self.report_of(*node).is_some_and(DiskReport::is_critical)).collect();
        for row in partitions.filter_map(|partition| topic.image.partitions.get(partition.0 as usize)) {
            if let Some(&node) = critical.iter().find(|node| row.replicas.contains(node)) {
                return Err(ProduceError::DiskLow { node });
            }
        }
        Ok(())
    }

    /// Runs `check` for all partitions that a record without a named partition can go to.
    pub fn check_topic(&self, topic: &TopicState) -> Result<(), ProduceError> {
        self.check(topic, &mut (0..topic.active_count).map(PartitionIndex))
    }

    /// The disk of this node or of another one, if it is known.
    pub fn report_of(&self, node: NodeId) -> Option<DiskReport> {
        let known = self.known.lock();
        if node == self.metadata.node() {
            return known.own;
        }
        let found = known.others.iter().find(|(other, _, until)| *other == node && Instant::now() < *until);
        found.map(|(_, report, _)| *report)
    }

    /// Notes a measurement of this node's disk, and logs a change of its state. None: the file system does not say.
    pub fn note_own(&self, space: Option<DiskSpace>) {
        let mut known = self.known.lock();
        let before = known.own.map_or(DiskState::Ok, |own| own.state);
        known.own = space.filter(|space| space.total_bytes > 0).map(|space| self.watermarks.report(space, before));
        self.update(&mut known);
        if let Some(own) = known.own.filter(|own| own.state != before) {
            log_change(own, before);
        }
    }

    /// Notes the report of another node.
    pub fn note_other(&self, node: NodeId, report: DiskReport) {
        let mut known = self.known.lock();
        known.others.retain(|(other, ..)| *other != node);
        known.others.push((node, report, Instant::now() + REPORT_LIFE));
        self.update(&mut known);
    }

    fn update(&self, known: &mut KnownDisks) {
        known.others.retain(|(.., until)| Instant::now() < *until);
        let mut all = known.others.iter().map(|(_, report, _)| *report).chain(known.own);
        self.has_critical.store(all.any(DiskReport::is_critical), Ordering::Relaxed);
    }
}

impl DiskReport {
    /// Whether the disk is below its second watermark.
    pub fn is_critical(self) -> bool {
        self.state == DiskState::Critical
    }
}

fn log_change(DiskReport { free_bytes, warn_free_bytes, min_free_bytes, state, .. }: DiskReport, before: DiskState) {
    if before == DiskState::Critical {
        tracing::info!(free_bytes, "the disk is above --disk-min-free-bytes again: producers are accepted");
    }
    match state {
        DiskState::Ok => tracing::info!(free_bytes, "the disk has enough free space again"),
        DiskState::Low => {
            tracing::warn!(free_bytes, warn_free_bytes, min_free_bytes, "the disk is below --disk-warn-free-bytes");
        }
        DiskState::Critical => {
            tracing::error!(
                free_bytes,
                min_free_bytes,
                "the disk is below --disk-min-free-bytes: producers are rejected"
            );
        }
    }
}

#[cfg(test)]
mod tests {
    use levada_api::DiskState::{Critical, Low, Ok};

    use super::*;

    const GIB: u64 = 1 << 30;

    #[test]
    fn the_defaults_fit_large_and_small_disks() {
        for (total_bytes, free_bytes, state) in [
            (2_000 * GIB, 10 * GIB, Ok),
            (2_000 * GIB, 10 * GIB - 1, Low),
            (2_000 * GIB, GIB, Low),
            (2_000 * GIB, GIB - 1, Critical),
            (2_000, 200, Ok),
            (2_000, 199, Low),
            (2_000, 99, Critical),
        ] {
            let report = Watermarks::default().report(DiskSpace { free_bytes, total_bytes }, Ok);
            assert_eq!(report.state, state, "{report:?}");
        }
    }

    #[test]
    fn a_state_ends_only_above_a_margin_and_the_warning_follows_a_high_minimum() {
        let high = Watermarks { warn_free_bytes: None, min_free_bytes: Some(1_000) };
        let large = Watermarks { warn_free_bytes: None, min_free_bytes: Some(500 * GIB) };
        let highest = Watermarks { warn_free_bytes: None, min_free_bytes: Some(u64::MAX) };
        for (watermarks, before, free_bytes, state) in [
            (high, Low, 1_000, Low),
            (high, Critical, 1_099, Critical),
            (high, Critical, 1_100, Low),
            (high, Ok, 2_000, Ok),
            (high, Low, 2_199, Low),
            (high, Critical, 2_200, Ok),
            (large, Critical, 501 * GIB, Low),
            (highest, Critical, 3_000, Critical),
            (Watermarks::OFF, Critical, 0, Ok),
        ] {
            let report = watermarks.report(DiskSpace { free_bytes, total_bytes: 3_000 }, before);
            assert_eq!(report.state, state, "{report:?} after {before:?}");
        }
    }
}
