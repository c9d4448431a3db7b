//! What a new cluster has of a backup: its image, the offsets of each partition, and what must be downloaded. No I/O.

use std::collections::BTreeMap;
use std::ops::Range;
use std::sync::Arc;

use levada_coordinator::SavedGroup;
use levada_engine::TopicPartition;
use levada_metadata::{
    Command, FinishedBackup, Image, ProcessorSpec, Refusal, ResetImage, SourcePosition, StateLayout, TierRow,
    TopicImage,
};
use levada_model::{ClusterId, ModuleDigest, Offset, PartitionIndex, ProcessorName, StoreId, TopicId};
use levada_replication::FIRST_NODE;
use levada_threads::random_id;

use super::report::{BehindPartition, RestoreReport};
use crate::format::{Backup, Positions};

/// All that a restore writes.
pub(super) struct Plan {
    pub(super) backup: FinishedBackup,
    /// Without nodes, and without the store's row.
    pub(super) image: Image,
    pub(super) groups: Vec<SavedGroup>,
    /// With their sizes.
    pub(super) modules: Vec<(ModuleDigest, u64)>,
    pub(super) downloads: Vec<Download>,
    /// As after a dry run.
    pub(super) report: RestoreReport,
    offsets: Offsets,
}

/// A partition of a compacted topic, which must be whole on the disk.
#[derive(Clone)]
pub(super) struct Download {
    pub(super) topic: Arc<TopicImage>,
    pub(super) partition: PartitionIndex,
    pub(super) row: Arc<TierRow>,
    pub(super) start: Offset,
}

/// The log start and the end of each restored partition.
type Offsets = BTreeMap<TopicPartition, Range<Offset>>;

impl Plan {
    /// # Errors
    /// When the image does not allow the reset of a processor.
    pub(super) fn new(store: StoreId, backup: Backup, size_bytes: u64) -> Result<Self, Refusal> {
        let Backup { id, time, positions, mut image } = backup;
        let mut report = RestoreReport::new(store, id, time, &image, &positions.groups);
        let offsets = place_partitions(&mut image, &positions, &mut report);
        stop_processors(&mut image, &offsets, &mut report)?;
        let modules = keep_modules_as_files(&mut image);
        image.recover(FIRST_NODE, ClusterId(random_id()));
        image.note_restored_states();
        image.nodes = Arc::default();
        image.deletions.clear();
        let downloads = list_downloads(&image, &offsets);
        report.download_bytes =
            modules.iter().map(|(_, bytes)| *bytes).chain(downloads.iter().map(|it| it.row.bytes)).sum();
        let backup = FinishedBackup { id, time, size_bytes };
        Ok(Self { backup, image, groups: positions.groups, modules, downloads, report, offsets })
    }

    /// The offset after the last restored record; none if the partition does not exist.
    pub(super) fn end_of(&self, at: TopicPartition) -> Option<Offset> {
        self.offsets.get(&at).map(|offsets| offsets.end)
    }
}

/// Decides where each log begins. One whose records are all lost begins after them, so that no offset gets a second record.
fn place_partitions(image: &mut Image, positions: &Positions, report: &mut RestoreReport) -> Offsets {
    let (before, mut offsets) = (image.clone(), Offsets::new());
    image.topics.change_all(|name, topic| {
        let topic = Arc::make_mut(topic);
        for (partition, row) in before.topics[name].rows() {
            let mark = positions.mark(topic.id, partition);
            let log_start = mark.map_or(row.start_at, |mark| mark.log_start.max(row.start_at));
            let high_watermark = mark.map_or(log_start, |mark| mark.high_watermark.max(log_start));
            // The row of a compacted topic does not follow its log start.
            let stored = before.tier(topic.id, partition).and_then(|tier| {
                let start = tier.start?.max(log_start);
                Some(start..tier.end.max(start))
            });
            if positions.behind.contains(&(topic.id, partition)) {
                let end = stored.as_ref().map_or(log_start, |stored| stored.end);
                report.behind.push(BehindPartition { topic: name.clone(), partition, end, high_watermark });
            }
            // Otherwise the replica finds its row, and begins at that end by itself.
            let needs_start = stored.as_ref().is_none_or(|stored| topic.is_compacted() && stored.is_empty());
            let range = stored.unwrap_or(high_watermark..high_watermark);
            if needs_start {
                Arc::make_mut(&mut topic.partitions[partition.0 as usize]).start_at = range.end;
            }
            offsets.insert(TopicPartition { topic: topic.id, partition }, range);
        }
    });
    offsets
}

fn list_downloads(image: &Image, offsets: &Offsets) -> Vec<Download> {
    let mut downloads = Vec::new();
    for topic in image.topics.values().filter(|topic| topic.is_compacted()) {
        downloads.extend(topic.rows().filter_map(|(partition, _)| {
            let range = offsets.get(&TopicPartition { topic: topic.id, partition }).filter(|it| !it.is_empty())?;
            let row = image.tier(topic.id, partition).filter(|row| row.manifest.is_some())?.clone();
            Some(Download { topic: topic.clone(), partition, row, start: range.start })
        }));
    }
    downloads
}

/// Pauses all processors. Change logs are in no backup, so a processor with a state, and its whole query, begin again.
fn stop_processors(image: &mut Image, offsets: &Offsets, report: &mut RestoreReport) -> Result<(), Refusal> {
    let before = image.clone();
    for reset in image.resets.values_mut() {
        for at in &mut Arc::make_mut(reset).positions {
            let restored = offsets.get(&TopicPartition { topic: at.topic, partition: at.partition });
            at.next = restored.map_or(at.next, |restored| at.next.min(restored.end));
        }
    }
    for name in before.states.keys().filter(|name| !before.processors.contains_key(name)) {
        let delete = Command::DeleteProcessor { name: name.clone(), keep_state: false };
        image.apply(&reset_positions(&before, name, Vec::new(), Some(delete)))?;
    }
    for (name, processor) in &before.processors {
        image.apply(&Command::PauseProcessor { name: name.clone(), paused: true })?;
        if before.stages(name).iter().any(|stage| before.states.contains_key(stage)) {
            image.apply(&reset_to_earliest(&before, name, earliest(&before, &processor.spec, offsets)))?;
            report.reset_processors.push(name.clone());
        } else {
            report.paused_processors.push(name.clone());
        }
    }
    Ok(())
}

/// The log starts of a processor's sources, without those that an earlier stage writes.
fn earliest(image: &Image, spec: &ProcessorSpec, offsets: &Offsets) -> Vec<SourcePosition> {
    let mut positions = Vec::new();
    for source in spec.sources.iter().filter(|source| !StateLayout::is_rows(&source.topic)) {
        let Some(topic) = image.topics.get(&source.topic) else { continue };
        positions.extend(topic.rows().map(|(partition, row)| SourcePosition {
            topic: topic.id,
            partition,
            next: offsets[&TopicPartition { topic: topic.id, partition }].start,
            leader_epoch: Some(row.leader_epoch),
        }));
    }
    positions
}

fn reset_to_earliest(image: &Image, name: &ProcessorName, positions: Vec<SourcePosition>) -> Command {
    let Some(state) = image.states.get(name) else { return reset_positions(image, name, positions, None) };
    let old = &state.layout;
    // Window tasks read their source directly only while it has one partition for each.
    let is_direct = old.groups.is_none() && !state.is_regrouping && positions.len() == old.task_count as usize;
    let layout = StateLayout {
        task_count: old.task_count,
        change_log: TopicId(random_id()),
        groups: (!is_direct).then(|| TopicId(random_id())),
        rows: old.rows.map(|_| TopicId(random_id())),
        positions,
    };
    reset_positions(image, name, Vec::new(), Some(Command::ResetProcessor { name: name.clone(), layout }))
}

/// The command after which the offsets in a processor's group no longer count.
fn reset_positions(
    image: &Image,
    name: &ProcessorName,
    positions: Vec<SourcePosition>,
    with: Option<Command>,
) -> Command {
    let reset = Arc::new(ResetImage { epoch: image.reset_epoch(name) + 1, positions });
    Command::ResetPositions { name: name.clone(), reset, with: with.map(Box::new) }
}

/// The topic of modules is empty after a restore. Returns the digests and sizes of all versions, each once.
fn keep_modules_as_files(image: &mut Image) -> Vec<(ModuleDigest, u64)> {
    let mut modules = Vec::new();
    for version in image.modules.values_mut().flat_map(|module| &mut Arc::make_mut(module).versions) {
        Arc::make_mut(version).chunks.clear();
        if !modules.contains(&(version.digest, version.size_bytes)) {
            modules.push((version.digest, version.size_bytes));
        }
    }
    modules
}
