//! The long work of a pass: reads the newest offset of each dirty key, then writes what stays of the segments.
//!
//! A record is removed if a newer one of its key is known, a tombstone also once its horizon is over, and what was
//! aborted at once. Not here: which segments a pass reads (`plan`).

use std::collections::{HashMap, HashSet};
use std::ops::Range;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};

use levada_model::{Offset, ProducerId, Timestamp};

use super::map::OffsetMap;
use super::output::{Output, Written};
use super::{CompactionError, CompactionPass, CompactionPlan, Removal};
use crate::batch::{UnpackedBatch, emptied};
use crate::partition::reader::aborted_in;
use crate::partition::segment::{Segment, WALK_WINDOW_BYTES};
use crate::partition::types::{AbortedTransaction, Damage};
use crate::partition::walk::{BatchBoundary, Step};
use crate::{Batch, BatchHeader, RecordsError, StorageError};

/// The result of a pass, before it replaces its sources.
#[derive(Default)]
pub(in crate::partition) struct Outcome {
    pub(in crate::partition) written: Vec<Written>,
    pub(in crate::partition) pass: CompactionPass,
    pub(in crate::partition) latest_horizon: Option<Timestamp>,
    /// The offset after the last tombstone or marker that was removed because its time is over.
    pub(in crate::partition) dropped_end: Offset,
    pub(in crate::partition) removal: Removal,
}

/// Maps the dirty keys. Returns where the map ends, since not all keys may fit.
pub(super) fn map_dirty(plan: &CompactionPlan, stop: &AtomicBool) -> Result<(OffsetMap, Offset), CompactionError> {
    let mut map = OffsetMap::new(plan.options.memory_bytes);
    let mut covered = plan.end();
    for segment in plan.sources.iter().filter(|segment| segment.next_offset() > plan.first_dirty) {
        let aborted = Aborted::of(plan, segment)?;
        each_step(plan, segment, stop, |step| {
            let batch = match step {
                Step::Batch(_, batch) => batch,
                Step::Gap(damage) => return plan.check_damage(damage).map(|_| true),
            };
            let mut is_full = false;
            let header = batch.header();
            if header.next_offset() <= plan.first_dirty || !header.has_records() || aborted.holds(plan, header)? {
                return Ok(true);
            }
            let read = UnpackedBatch::of(&batch).and_then(|records| {
                records.each(|record| {
                    let Some(key) = record.key else { return };
                    if record.offset < plan.first_dirty || is_full {
                        return;
                    }
                    if !map.note(key, record.offset) {
                        is_full = true;
                        covered = record.offset;
                    }
                })
            });
            if let Err(error) = read {
                plan.check_damage(unreadable(header, &error))?;
            }
            Ok(!is_full)
        })?;
        if covered < plan.end() {
            break;
        }
    }
    Ok((map, covered))
}

/// Writes what stays of all segments up to the map's end.
pub(super) fn rewrite(
    plan: &CompactionPlan,
    map: &OffsetMap,
    covered: Offset,
    stop: &AtomicBool,
) -> Result<Outcome, CompactionError> {
    let pass = CompactionPass { next_dirty: covered, is_done: covered == plan.end(), ..CompactionPass::default() };
    let outcome = Outcome { pass, ..Outcome::default() };
    let aborted = Aborted::default();
    let remaining = HashSet::new();
    let replacements = Replacements::default();
    let mut rewrite = Rewrite { plan, map, covered, outcome, aborted, remaining, replacements, kept: Vec::new() };
    let mut output: Option<Output> = None;
    let taken = plan.sources.partition_point(|segment| segment.base_offset() < covered);
    for source in &plan.sources[..taken] {
        let out = match output.take() {
            Some(out) if out.has_room_for(source, plan.segment_bytes)? => output.insert(out),
            full => {
                rewrite.finish(full)?;
                output.insert(Output::begin(&plan.state, source)?)
            }
        };
        out.add_source(source)?;
        rewrite.aborted = Aborted::of(plan, source)?;
        each_step(plan, source, stop, |step| {
            match step {
                Step::Batch(_, batch) => rewrite.batch(&batch, out)?,
                Step::Gap(damage) => rewrite.damage(damage, out)?,
            }
            Ok(true)
        })?;
    }
    rewrite.finish(output)?;
    Ok(rewrite.outcome)
}

/// The first record of a batch in `range` that has no key.
pub(super) fn first_keyless(batch: &Batch, range: Range<Offset>) -> Option<Offset> {
    let mut first = None;
    let read = UnpackedBatch::of(batch).and_then(|records| {
        records.each(|record| {
            if record.key.is_none() && range.contains(&record.offset) {
                first.get_or_insert(record.offset);
            }
        })
    });
    if let Err(error) = read {
        tracing::warn!(base_offset = %batch.header().base_offset, %error, "records cannot be decompressed");
    }
    first
}

struct Rewrite<'a> {
    plan: &'a CompactionPlan,
    map: &'a OffsetMap,
    covered: Offset,
    outcome: Outcome,
    /// The aborted transactions of the current segment.
    aborted: Aborted,
    /// The producers whose transactions have records left after their last marker. If only the header of a batch stays,
    /// its marker is remembered together with it.
    remaining: HashSet<ProducerId>,
    replacements: Replacements,
    /// Whether each record of the current batch is kept.
    kept: Vec<bool>,
}

impl Rewrite<'_> {
    fn finish(&mut self, output: Option<Output>) -> Result<(), StorageError> {
        let Some(output) = output else { return Ok(()) };
        let source_bytes = output.source_bytes();
        let written = output.finish()?;
        self.outcome.pass.before_bytes += source_bytes;
        self.outcome.pass.after_bytes += written.as_ref().map_or(source_bytes, |written| written.bytes);
        self.outcome.written.extend(written);
        Ok(())
    }

    /// Covers what is damaged, if the pass may continue.
    fn damage(&mut self, damage: Damage, out: &mut Output) -> Result<(), CompactionError> {
        let is_lost = self.plan.check_damage(damage)?;
        if is_lost {
            match self.outcome.pass.lost.last_mut() {
                Some(last) if last.to == damage.from => last.to = damage.to,
                _ => self.outcome.pass.lost.push(damage),
            }
        }
        Ok(out.cover_damage(damage, is_lost)?)
    }

    fn batch(&mut self, batch: &Batch, out: &mut Output) -> Result<(), CompactionError> {
        match self.rewrite(batch, out) {
            // Its checksum is right, but its records cannot be unpacked; nothing of it was written.
            Err(CompactionError::Damaged(damage)) => self.damage(damage, out),
            other => other,
        }
    }

    fn rewrite(&mut self, batch: &Batch, out: &mut Output) -> Result<(), CompactionError> {
        let header = batch.header();
        if header.is_control() {
            return self.marker(batch, out);
        }
        // Below the log start the mark is not needed.
        if header.is_lost() && header.next_offset() > self.plan.state.log_start() {
            return Ok(out.keep(batch)?);
        }
        if header.record_count == 0 {
            if !self.is_remembered(header) {
                return Ok(out.drop_batch(header)?);
            }
            return Ok(out.keep(batch)?);
        }
        let records = UnpackedBatch::of(batch).map_err(|error| unreadable(header, &error))?;
        let has_tombstones = self.judge(batch, &records)?;
        let kept = self.kept.iter().filter(|kept| **kept).count();
        self.outcome.pass.before_records += self.kept.len() as u64;
        self.outcome.pass.after_records += kept as u64;
        if kept == 0 && !self.is_remembered(header) {
            return Ok(out.drop_batch(header)?);
        }
        if kept == 0 {
            return Ok(out.replace(&emptied(header))?);
        }
        if header.is_transactional() {
            self.remaining.extend(header.producer_id);
        }
        let horizon = self.new_horizon(header, has_tombstones);
        if has_tombstones {
            self.outcome.latest_horizon = self.outcome.latest_horizon.max(horizon.or(self.horizon_ahead(header)));
        }
        if kept == self.kept.len() && horizon.is_none() {
            return Ok(out.keep(batch)?);
        }
        let retained = records.retain(&self.kept, horizon).map_err(|error| unreadable(header, &error))?;
        Ok(out.replace(&retained)?)
    }

    /// A marker stays while a batch of its transaction is left below, then for the time of a tombstone (KIP-534), and
    /// while the state of its producer is derived from it.
    fn marker(&mut self, batch: &Batch, out: &mut Output) -> Result<(), CompactionError> {
        let header = batch.header();
        let now = self.plan.now.earliest;
        let Some(id) = header.producer_id else { return Ok(out.keep(batch)?) };
        if batch.control().is_none() || self.remaining.remove(&id) {
            return Ok(out.keep(batch)?);
        }
        match header.delete_horizon() {
            None => {
                let horizon = self.horizon_from_now();
                self.outcome.latest_horizon = self.outcome.latest_horizon.max(Some(horizon));
                let marked = UnpackedBatch::of(batch).and_then(|records| records.retain(&[true], Some(horizon)));
                Ok(out.replace(&marked.map_err(|error| unreadable(header, &error))?)?)
            }
            Some(horizon)
                if horizon <= now
                    && !self.is_remembered(header)
                    && header.base_offset < self.plan.deletions_kept_from =>
            {
                self.outcome.dropped_end = self.outcome.dropped_end.max(header.next_offset());
                Ok(out.drop_batch(header)?)
            }
            Some(_) => {
                self.outcome.latest_horizon = self.outcome.latest_horizon.max(self.horizon_ahead(header));
                Ok(out.keep(batch)?)
            }
        }
    }

    /// When the tombstones or the marker of a batch may go, if that makes a pass due. Where the time is over already,
    /// they stay for a producer or a replica.
    fn horizon_ahead(&self, header: &BatchHeader) -> Option<Timestamp> {
        header.delete_horizon().filter(|horizon| *horizon > self.plan.now.earliest)
    }

    /// Decides which records stay; true if one of these is a tombstone.
    fn judge(&mut self, batch: &Batch, records: &UnpackedBatch<'_>) -> Result<bool, CompactionError> {
        let Self { plan, map, kept, aborted, outcome, replacements, .. } = self;
        let is_aborted = aborted.holds(plan, batch.header())?;
        let is_over = batch.header().delete_horizon().is_some_and(|horizon| horizon <= plan.now.earliest);
        let mut has_tombstones = false;
        kept.clear();
        let read = records.each(|record| {
            let stays = match record.key {
                _ if is_aborted => false,
                // Without a key no record replaces it.
                None => true,
                Some(key) => {
                    let replaced_by = map.newest(key).filter(|newest| *newest > record.offset);
                    let is_newest = replaced_by.is_none();
                    let is_dropped =
                        is_newest && record.is_tombstone && is_over && record.offset < plan.deletions_kept_from;
                    let next = record.offset.advance(1);
                    if is_dropped {
                        outcome.dropped_end = outcome.dropped_end.max(next);
                        outcome.removal.tombstones_end = next;
                    }
                    if is_dropped || !is_newest {
                        outcome.removal.end = next;
                    }
                    replacements.latest = replacements.latest.max(record.timestamp);
                    replacements.last = replacements.last.max(replaced_by);
                    if replacements.last == Some(record.offset) {
                        outcome.removal.replaced_until = replacements.latest;
                    }
                    is_newest && !is_dropped
                }
            };
            has_tombstones |= stays && record.is_tombstone && record.key.is_some();
            kept.push(stays);
        });
        read.map_err(|error| unreadable(batch.header(), &error))?;
        Ok(has_tombstones)
    }

    /// The horizon that a batch gets now. Only below the map's end all older records of a tombstone's key are gone.
    fn new_horizon(&self, header: &BatchHeader, has_tombstones: bool) -> Option<Timestamp> {
        let is_met = has_tombstones && header.delete_horizon().is_none() && header.next_offset() <= self.covered;
        is_met.then(|| self.horizon_from_now())
    }

    fn horizon_from_now(&self) -> Timestamp {
        Timestamp(self.plan.now.latest.0.saturating_add(self.plan.options.delete_retention_ms))
    }

    fn is_remembered(&self, header: &BatchHeader) -> bool {
        header.producer_id.is_some() && self.plan.remembered.binary_search(&header.base_offset).is_ok()
    }
}

/// The aborted transactions with records in one segment, of each producer by their first offsets.
#[derive(Default)]
struct Aborted {
    by_producer: HashMap<ProducerId, Vec<AbortedTransaction>>,
    /// The transactions whose markers are lost.
    lost: HashSet<AbortedTransaction>,
}

/// What shows when the removed records were replaced, without a timestamp for each key.
#[derive(Default)]
struct Replacements {
    /// The last record that replaces a removed one.
    last: Option<Offset>,
    /// The latest timestamp of the records so far.
    latest: Timestamp,
}

impl Aborted {
    /// Finds the aborted transactions of a segment that ends at or below the last stable offset, wherever their markers
    /// are.
    fn of(plan: &CompactionPlan, segment: &Arc<Segment>) -> Result<Self, StorageError> {
        let state = &plan.state;
        let found = aborted_in(state, &state.segments(), segment.base_offset(), segment.next_offset())?;
        let mut this = Self { by_producer: HashMap::new(), lost: found.lost.into_iter().collect() };
        for aborted in found.aborted {
            this.by_producer.entry(aborted.producer_id).or_default().push(aborted);
        }
        Ok(this)
    }

    /// Whether a batch belongs to one of them. A record whose marker is lost fails the pass, unless the loss is
    /// accepted: its transaction may have been committed.
    fn holds(&self, plan: &CompactionPlan, header: &BatchHeader) -> Result<bool, CompactionError> {
        let Some(all) = header.producer_id.and_then(|id| self.by_producer.get(&id)) else { return Ok(false) };
        // Those of one producer lie one after the other.
        let after = all.partition_point(|aborted| aborted.first_offset <= header.base_offset);
        let Some(aborted) = all[..after].last().filter(|aborted| aborted.holds(header)) else { return Ok(false) };
        if self.lost.contains(aborted) && header.record_count > 0 {
            plan.check_damage(Damage { from: aborted.first_offset, to: aborted.last_offset.advance(1) })?;
        }
        Ok(true)
    }
}

/// Calls `each` with the batches of a segment and the damage between them, until it returns false.
fn each_step(
    plan: &CompactionPlan,
    segment: &Arc<Segment>,
    stop: &AtomicBool,
    mut each: impl FnMut(Step) -> Result<bool, CompactionError>,
) -> Result<(), CompactionError> {
    let start = BatchBoundary { position: 0, offset: segment.base_offset() };
    let mut walk = segment.walk(&plan.state, start, WALK_WINDOW_BYTES)?;
    plan.state.note_used(segment);
    while let Some(step) = walk.next().map_err(StorageError::at("read", segment.log_path()))? {
        if stop.load(Ordering::Relaxed) {
            return Err(CompactionError::Cancelled);
        }
        if !each(step)? {
            break;
        }
    }
    Ok(())
}

/// The offsets of a batch whose records were valid when they were stored, and cannot be read now.
fn unreadable(header: &BatchHeader, error: &RecordsError) -> Damage {
    tracing::warn!(base_offset = %header.base_offset, %error, "the records of a batch cannot be read");
    Damage { from: header.base_offset, to: header.next_offset() }
}
