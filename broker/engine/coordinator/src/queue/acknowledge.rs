//! How a delivery ends: by a worker's acknowledgement, or when its lock expires. Also the dead records that follow from
//! this, and their return.
//!
//! Not here: accepts in transactions (`transactions`).

use std::collections::BTreeMap;
use std::ops::Range;
use std::sync::Arc;

use levada_extension::TopicPartition;
use levada_model::{LockId, Offset, QueueConfig, QueueEpoch, QueueReceipt, Timestamp, limits};

use super::runs::{RecordLocation, Run};
use super::{Queue, STEP_RUNS_MAX};
use crate::records::{AcceptedRun, RunRecord, RunState};
use crate::timers::after;
use crate::{
    Acknowledgement, DeadRecords, DeadRun, LockRefusal, Now, QueueRefusal, RangeAcknowledgements,
    ReceiptAcknowledgement, ReturnedRecord,
};

impl Queue {
    /// Returns the refused receipts.
    pub(crate) fn acknowledge(
        &mut self,
        now: Now,
        (receipts, acknowledgement): &ReceiptAcknowledgement,
    ) -> Vec<(QueueReceipt, LockRefusal)> {
        let mut deliveries = Vec::with_capacity(receipts.len());
        let mut refused = Vec::new();
        let is_final = matches!(acknowledgement, Acknowledgement::Accept | Acknowledgement::Reject { .. });
        for receipt in receipts {
            match self.delivered_run(receipt) {
                Ok(run) if run.accepted_by.is_some() => refused.push((*receipt, LockRefusal::InTransaction)),
                Ok(run) if !is_final && run.lock().is_none() => refused.push((*receipt, LockRefusal::Unlocked)),
                Ok(run) => deliveries.push((run.record.partition, *receipt)),
                Err(LockRefusal::Finished) if is_final => {}
                Err(LockRefusal::Dead) if matches!(acknowledgement, Acknowledgement::Reject { .. }) => {}
                Err(refusal) => refused.push((*receipt, refusal)),
            }
        }
        let deliveries = joined(deliveries);
        let mut acknowledgement = acknowledgement.clone();
        if let Acknowledgement::Reject { reason } = &mut acknowledgement {
            // Each run stores the reason, and all of them must fit into one batch.
            let bytes_max = limits::QUEUE_REASONS_BYTES_MAX / receipts.len().max(1);
            *reason = cut(reason, bytes_max);
        }
        for AcceptedRun { partition, offsets, .. } in deliveries {
            self.apply(now, partition, &offsets, &acknowledgement);
        }
        refused
    }

    pub(crate) fn acknowledge_ranges(
        &mut self,
        now: Now,
        lock: LockId,
        RangeAcknowledgements { partition, ranges }: &RangeAcknowledgements,
    ) -> Result<(), LockRefusal> {
        let next = self.positions.get(partition).ok_or(LockRefusal::Unknown)?.next;
        for (offsets, acknowledgement) in ranges {
            if offsets.end > next {
                return Err(LockRefusal::Unknown);
            }
            self.runs.overlapping(*partition, offsets).try_for_each(|run| check_lock(run, lock))?;
            let needs_locks =
                matches!(acknowledgement, Acknowledgement::Release { .. } | Acknowledgement::Extend { .. });
            if needs_locks && !self.are_open(*partition, offsets) {
                return Err(LockRefusal::Finished);
            }
        }
        for (offsets, acknowledgement) in ranges {
            self.apply(now, *partition, offsets, acknowledgement);
        }
        Ok(())
    }

    pub(crate) fn expire_locks(&mut self, lock: LockId) {
        self.runs.locked_by(lock).into_iter().for_each(|location| self.expire(location));
    }

    pub(crate) fn dead_records(&self, from: &BTreeMap<TopicPartition, Offset>, most: u64) -> Option<DeadRecords> {
        let mut runs = Vec::new();
        for partition in self.runs.dead_partitions().filter(|partition| self.position(*partition).is_some()) {
            let mut left = most;
            let from = from.get(&partition).copied().unwrap_or_default();
            for Run { record, .. } in self.runs.dead_from(partition, from) {
                let start = record.offsets.start.max(from);
                let count = (record.offsets.end.0 - start.0).min(left);
                let RunState::Dead { reason } = &record.state else { unreachable!("the index has only dead runs") };
                if count == 0 {
                    break;
                }
                let offsets = start..start.advance(count);
                runs.push(DeadRun {
                    partition,
                    offsets,
                    delivery_count: record.deliveries,
                    redrives: record.redrives,
                    reason: reason.clone(),
                });
                left -= count;
            }
        }
        if runs.is_empty() || self.config().discards_dead() {
            return None;
        }
        Some(DeadRecords {
            topic: self.config().dead_letter_topic.clone(),
            owner: self.head.owner.clone(),
            creator: self.head.creator.clone(),
            epoch: self.head.epoch?,
            runs,
        })
    }

    pub(crate) fn finish_dead(&mut self, epoch: QueueEpoch, stored: &[(TopicPartition, Range<Offset>)]) {
        if self.head.epoch != Some(epoch) {
            return;
        }
        for (partition, offsets) in stored {
            for location in self.runs.isolate(*partition, offsets) {
                if self.runs.get(location).is_dead() {
                    self.head.counts.dead_letters += self.runs.finish(location);
                }
            }
        }
    }

    /// Returns false if the record is not finished, so that a worker gets it anyway.
    pub(crate) fn return_record(&mut self, returned: &ReturnedRecord) -> Result<bool, QueueRefusal> {
        let &ReturnedRecord { partition, offset, size_bytes, key, redrives } = returned;
        let next = self.position(partition).ok_or(QueueRefusal::NotFound)?.next;
        match self.runs.containing((partition, offset)) {
            Some(run) if run.is_dead() => return Err(QueueRefusal::StillDead),
            None if offset < next => {}
            Some(_) | None => return Ok(false),
        }
        self.room(partition).map_err(|_| QueueRefusal::TooManyOpen)?;
        let record = RunRecord {
            partition,
            offsets: offset..offset.advance(1),
            record_bytes: size_bytes,
            deliveries: 0,
            holder: None,
            state: RunState::Ready,
            keys: if self.config().is_ordered { key.into_iter().collect() } else { Vec::new() },
            redrives,
        };
        self.runs.reopen(Run::new(record, None));
        Ok(true)
    }

    /// Whether a record that fails is kept for a dead letter.
    pub(super) fn keeps_dead(&self) -> bool {
        self.config().dead_letter_topic.is_some() || (!self.config().discards_dead() && self.host.is_upgraded())
    }

    /// A dead run that remains from before the settings discarded dead records.
    pub(super) fn first_to_discard(&self) -> Option<RecordLocation> {
        if self.runs.total().dead > 0 && self.config().discards_dead() { self.runs.first_dead() } else { None }
    }

    /// Finishes the first dead records if the settings discard them.
    pub(super) fn discard_dead(&mut self) {
        for _ in 0..STEP_RUNS_MAX {
            let Some(location) = self.first_to_discard() else { return };
            self.head.counts.discarded += self.runs.finish(location);
        }
    }

    /// Ends the locks whose time is over, and the first of such delays.
    pub(super) fn end_due_runs(&mut self, now: Now) {
        while let Some((_, location)) = self.runs.first_locked().filter(|(end, _)| *end <= now.tick) {
            self.expire(location);
        }
        for _ in 0..STEP_RUNS_MAX {
            let Some((_, location)) = self.runs.first_delayed().filter(|(end, _)| *end <= now.tick) else { return };
            self.runs.change(location, make_ready);
        }
    }

    /// The run with the record of a receipt, if that is its last delivery, and the record is not dead.
    pub(super) fn delivered_run(&self, receipt: &QueueReceipt) -> Result<&Run, LockRefusal> {
        let topic = self.own_topic_id().ok_or(LockRefusal::Unknown)?;
        let partition = TopicPartition { topic, partition: receipt.partition };
        let is_opened = self.positions.get(&partition).is_some_and(|position| receipt.offset < position.next);
        if self.head.epoch != Some(receipt.epoch) || !is_opened {
            return Err(LockRefusal::Unknown);
        }
        let run = self.runs.containing((partition, receipt.offset)).ok_or(LockRefusal::Finished)?;
        if (run.record.holder, run.record.deliveries) != (Some(receipt.lock), receipt.delivery_count) {
            return Err(if run.record.holder.is_some() { LockRefusal::DeliveredAgain } else { LockRefusal::Unlocked });
        }
        if run.is_dead() { Err(LockRefusal::Dead) } else { Ok(run) }
    }

    /// Whether none of these records is finished.
    fn are_open(&self, partition: TopicPartition, offsets: &Range<Offset>) -> bool {
        let runs = self.runs.overlapping(partition, offsets).map(|run| &run.record.offsets);
        let open: u64 = runs.map(|run| run.end.min(offsets.end).0 - run.start.max(offsets.start).0).sum();
        open == offsets.end.0 - offsets.start.0
    }

    /// Applies an acknowledgement that was checked.
    fn apply(
        &mut self,
        now: Now,
        partition: TopicPartition,
        offsets: &Range<Offset>,
        acknowledgement: &Acknowledgement,
    ) {
        for location in self.runs.isolate(partition, offsets) {
            let deliveries = self.runs.get(location).record.deliveries;
            match *acknowledgement {
                Acknowledgement::Accept => _ = self.runs.finish(location),
                Acknowledgement::Reject { ref reason } => self.kill(location, cut(reason, u16::MAX.into())),
                Acknowledgement::Release { .. } if deliveries >= self.config().deliveries_max => {
                    self.kill(
                        location,
                        format!("delivery {deliveries} was the last one, and the worker released it").into(),
                    );
                }
                Acknowledgement::Release { delay_ms, jitter_percent } => {
                    let delay_ms = delay_ms.unwrap_or_else(|| backoff_ms(self.config(), deliveries, jitter_percent));
                    self.runs.change(location, |run| delay(now, run, delay_ms));
                }
                Acknowledgement::ReleaseUncounted { delay_ms } => self.runs.change(location, |run| {
                    run.record.deliveries = deliveries.saturating_sub(1);
                    run.record.holder = None;
                    delay(now, run, delay_ms);
                }),
                Acknowledgement::Extend { lock_ms } => self.runs.change(location, |run| {
                    if let RunState::Locked { duration_ms } = &mut run.record.state {
                        *duration_ms = lock_ms.unwrap_or(*duration_ms);
                        run.due = Some(after(now.tick, *duration_ms));
                    }
                }),
            }
        }
    }

    fn expire(&mut self, location: RecordLocation) {
        let deliveries = self.runs.get(location).record.deliveries;
        if deliveries >= self.config().deliveries_max {
            self.kill(location, format!("delivery {deliveries} was the last one, and its lock expired").into());
        } else {
            self.runs.change(location, make_ready);
        }
    }

    /// Makes a run dead. Its keys continue when its letters are stored.
    fn kill(&mut self, location: RecordLocation, reason: Arc<str>) {
        if self.keeps_dead() {
            self.runs.change(location, |run| (run.record.state, run.due) = (RunState::Dead { reason }, None));
        } else {
            self.head.counts.discarded += self.runs.finish(location);
        }
    }
}

/// The deliveries of receipts as runs, each record once.
pub(super) fn joined(mut receipts: Vec<(TopicPartition, QueueReceipt)>) -> Vec<AcceptedRun> {
    receipts.sort_unstable_by_key(|(_, receipt)| (receipt.partition, receipt.offset));
    let mut runs: Vec<AcceptedRun> = Vec::new();
    for (partition, QueueReceipt { offset, delivery_count: deliveries, lock: holder, .. }) in receipts {
        match runs.last_mut() {
            Some(last)
                if (last.partition, last.deliveries, last.holder) == (partition, deliveries, holder)
                    && offset <= last.offsets.end =>
            {
                last.offsets.end = offset.advance(1);
            }
            _ => runs.push(AcceptedRun { partition, offsets: offset..offset.advance(1), deliveries, holder }),
        }
    }
    runs
}

fn check_lock(run: &Run, lock: LockId) -> Result<(), LockRefusal> {
    match run.lock() {
        _ if run.accepted_by.is_some() => Err(LockRefusal::InTransaction),
        _ if run.is_dead() => Err(LockRefusal::Dead),
        Some(holder) if holder == lock => Ok(()),
        Some(_) => Err(LockRefusal::DeliveredAgain),
        None => Err(LockRefusal::Unlocked),
    }
}

fn cut(reason: &Arc<str>, bytes_max: usize) -> Arc<str> {
    if reason.len() <= bytes_max { reason.clone() } else { reason[..reason.floor_char_boundary(bytes_max)].into() }
}

/// The delay after so many failed deliveries.
fn backoff_ms(config: &QueueConfig, deliveries: u16, jitter_percent: i8) -> u64 {
    let doubled = config.backoff_ms.saturating_mul(2_u64.saturating_pow(deliveries.saturating_sub(1).into()));
    doubled.min(config.backoff_ms_max) * 100_u64.saturating_add_signed(jitter_percent.into()) / 100
}

fn delay(now: Now, run: &mut Run, delay_ms: u64) {
    if delay_ms == 0 {
        return make_ready(run);
    }
    run.record.state = RunState::Delayed { until: Timestamp(now.time.latest.0.saturating_add_unsigned(delay_ms)) };
    run.due = Some(after(now.tick, delay_ms));
}

fn make_ready(run: &mut Run) {
    run.record.state = RunState::Ready;
    run.due = None;
}
