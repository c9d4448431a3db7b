//! What a new cluster has of a backup: its image, the offsets of each partition, and what must be downloaded. No I/O.

use std::collections::BTreeMap;
use std::ops::Range;
use std::sync::Arc;

use levada_engine::TopicPartition;
use levada_metadata::{
    BadObject, Command, FinishedBackup, Image, ProcessorImage, ProcessorSpec, Refusal, ResetImage, RestoreMismatch,
    SourcePosition, StateLayout, TierRow, TopicImage,
};
use levada_model::{ClusterId, ModuleDigest, Offset, PartitionIndex, ProcessorName, StoreId, Timestamp, TopicId};
use levada_replication::FIRST_NODE;
use levada_threads::random_id;

use super::report::{BehindPartition, OpenTrial, RestoreReport, UnfitProcessor};
use super::trim::Trim;
use crate::fit::Fit;
use crate::format::{Backup, Positions};

/// The plan of everything that a restore writes.
pub(super) struct Plan {
    pub(super) backup: FinishedBackup,
    /// The new cluster's image, without nodes and without the store's row.
    pub(super) image: Image,
    pub(super) positions: Positions,
    /// The modules, with their sizes.
    pub(super) modules: Vec<(ModuleDigest, u64)>,
    pub(super) downloads: Vec<Download>,
    pub(super) trims: Vec<Trim>,
    /// The report, as a dry run returns it.
    pub(super) report: RestoreReport,
    offsets: Offsets,
}

/// A partition of a compacted topic, or of the internal topic of a processor, which must be whole on the disk.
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
    pub(super) fn new(store: StoreId, backup: &Backup, size_bytes: u64, bad: &[BadObject]) -> Result<Self, Refusal> {
        let fit = Fit { backup, bad };
        let mut image = backup.image.clone();
        let mut report = RestoreReport::new(store, backup, bad);
        let offsets = place_partitions(&mut image, fit, &mut report);
        stop_processors(&mut image, fit, &offsets, &mut report)?;
        let modules = keep_modules_as_files(&mut image);
        image.recover(FIRST_NODE, ClusterId(random_id()));
        image.note_restored_states(&backup.image);
        note_mismatches(&mut image, fit);
        report.unfit_processors = list_unfit(&image, fit);
        image.nodes = Arc::default();
        image.deletions.clear();
        let mut trims = Trim::list(fit);
        trims.retain(|trim| image.has_tier(trim.topic));
        let positions = backup.positions.clone();
        let downloads = Vec::new();
        let backup = FinishedBackup { id: backup.id, time: backup.time, size_bytes };
        let mut plan = Self { backup, image, positions, modules, downloads, trims, report, offsets };
        plan.list_downloads();
        Ok(plan)
    }

    /// Takes the rows that the trims have written, in their order.
    pub(super) fn set_trimmed(&mut self, rows: Vec<TierRow>) {
        for (trim, row) in self.trims.iter().zip(rows) {
            let stored = Arc::make_mut(self.image.stored.get_mut(&trim.topic).expect("it has a tier"));
            let old = &mut stored.tiers[trim.partition.0 as usize];
            *old = Arc::new(TierRow { version: old.version.max(row.version), ..row });
        }
        self.list_downloads();
    }

    /// Gives each trial the time that it had left at the backup. No call could fail since then, so that time proves
    /// nothing.
    pub(super) fn continue_trials(&mut self, now: Timestamp) {
        for OpenTrial { module, remaining_ms, .. } in &self.report.trials {
            if let Some(trial) =
                self.image.modules.get_mut(module).and_then(|module| Arc::make_mut(module).trial.as_mut())
            {
                trial.ends_at = Timestamp(now.0.saturating_add_unsigned(*remaining_ms));
            }
        }
    }

    fn list_downloads(&mut self) {
        self.downloads = list_downloads(&self.image, &self.offsets);
        let logs = self.downloads.iter().map(|download| download.row.bytes);
        self.report.download_bytes = self.modules.iter().map(|(_, bytes)| *bytes).chain(logs).sum();
    }

    /// The offset after the last restored record; none if the partition does not exist.
    pub(super) fn end_of(&self, at: TopicPartition) -> Option<Offset> {
        self.offsets.get(&at).map(|offsets| offsets.end)
    }
}

/// Decides where each log begins.
fn place_partitions(image: &mut Image, fit: Fit<'_>, report: &mut RestoreReport) -> Offsets {
    let mut offsets = Offsets::new();
    image.topics.change_all(|name, topic| {
        let before = &fit.backup.image.topics[name];
        for (partition, _) in before.rows() {
            let stored = fit.stored(before, partition);
            let range = fit.offsets(before, partition);
            // The report names the processor of an internal topic instead.
            if fit.backup.positions.behind.contains(&(before.id, partition)) && !name.is_internal() {
                let saved_offsets = fit.saved_offsets(before, partition);
                let end = stored.as_ref().map_or(saved_offsets.start, |stored| stored.end);
                report.behind.push(BehindPartition {
                    topic: name.clone(),
                    partition,
                    end,
                    high_watermark: saved_offsets.end,
                });
            }
            // Otherwise the replica finds its row, and begins at that end by itself.
            if stored.is_none_or(|stored| before.is_compacted() && stored.is_empty()) {
                Arc::make_mut(&mut Arc::make_mut(topic).partitions[partition.0 as usize]).start_at = range.end;
            }
            offsets.insert(TopicPartition { topic: before.id, partition }, range);
        }
    });
    offsets
}

fn list_downloads(image: &Image, offsets: &Offsets) -> Vec<Download> {
    let mut downloads = Vec::new();
    for (_, topic) in image.topics.iter().filter(|(name, topic)| topic.is_compacted() || name.is_internal()) {
        downloads.extend(topic.rows().filter_map(|(partition, _)| {
            let range =
                offsets.get(&TopicPartition { topic: topic.id, partition }).filter(|range| !range.is_empty())?;
            let row = image.tier(topic.id, partition).filter(|row| row.manifest.is_some())?.clone();
            Some(Download { topic: topic.clone(), partition, row, start: range.start })
        }));
    }
    downloads
}

/// Pauses all processors. If the backup lacks the state of one, it begins again, with its whole query.
fn stop_processors(
    image: &mut Image,
    fit: Fit<'_>,
    offsets: &Offsets,
    report: &mut RestoreReport,
) -> Result<(), Refusal> {
    let before = image.clone();
    for reset in image.resets.values_mut() {
        for at in &mut Arc::make_mut(reset).positions {
            let restored = offsets.get(&TopicPartition { topic: at.topic, partition: at.partition });
            at.next = restored.map_or(at.next, |restored| at.next.min(restored.end));
        }
    }
    for name in before.states.keys().filter(|name| !before.processors.contains_key(name) && fit.loses_state(name)) {
        let delete = Command::DeleteProcessor { name: name.clone(), keep_state: false };
        image.apply(&reset_positions(&before, name, Vec::new(), Some(delete)))?;
    }
    for (name, processor) in &before.processors {
        image.apply(&Command::PauseProcessor { name: name.clone(), paused: true })?;
        if fit.loses_state(name) {
            image.apply(&reset_to_earliest(&before, name, earliest(&before, &processor.spec, offsets)))?;
            report.reset_processors.push(name.clone());
        } else {
            report.paused_processors.push(name.clone());
        }
        // A pause from before the backup stays that of its user.
        if !processor.paused || processor.paused_by_restore {
            let paused = ProcessorImage { paused_by_restore: true, ..ProcessorImage::clone(&image.processors[name]) };
            image.processors.insert(name.clone(), Arc::new(paused));
        }
    }
    Ok(())
}

/// Notes what is wrong with each processor, and then with those that read its result.
fn note_mismatches(image: &mut Image, fit: Fit<'_>) {
    let processors = &fit.backup.image.processors;
    for name in processors.keys().filter(|name| !fit.loses_state(name)) {
        fit.mismatches(name).into_iter().for_each(|mismatch| _ = image.add_mismatch(name, mismatch));
    }
    image.spread_mismatches(processors.keys());
}

/// A query is listed once, with the name of its last stage.
fn list_unfit(image: &Image, fit: Fit<'_>) -> Vec<UnfitProcessor> {
    let names = image.processors.keys().filter(|name| image.stages(name).last() == Some(name));
    names
        .filter_map(|name| {
            let is_since_earlier_restore = !fit.loses_state(name)
                && fit.backup.image.restore_warning(name).is_some()
                && !image.mismatches_of(name).contains(&RestoreMismatch::HalfRebuilt);
            Some(UnfitProcessor { name: name.clone(), warning: image.restore_warning(name)?, is_since_earlier_restore })
        })
        .collect()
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
    // Operator tasks read their source directly only while it has one partition for each.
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
