//! What records and timers do to the keys of a stateful module: which events are next, and what is stored of their
//! results.
//!
//! A key is one part. With a timer, it ends at [`TIMER_BASE`] plus that time, and closes like a window. Without one, it
//! ends where its span begins, and expires like a closed window. So nothing expires before its timer, and a new
//! `ttl_ms` applies to all keys. A timer that moves forward leaves its part where it is, until stream time reaches that
//! end.
//!
//! A run is a row of *waves*. A wave has the next records, or the next due timers, and calls the module with copies of
//! their keys. It is stored only if all its calls succeed. So a run can end after each wave. With sorting, all records
//! first become parts (`waiting`), and a wave has those that are due. Not here: the rules for one key (`wave`).

mod waiting;
mod wave;

use std::iter;
use std::time::Duration;

use levada_extension::StatefulAggregator;
use levada_model::limits::{MODULE_CALL_RECORDS_MAX, MODULE_SLICE_MS, STATEFUL_CALL_EVENTS_MAX, WINDOW_PLAN_BYTES_MAX};

use crate::calls::BatchSize;
use crate::state::Progress;
use crate::store::{Bounds, GroupPart, KEYS_AHEAD, Slot, Store};
use crate::types::{Calls, Emission, KeyedRecord, Outcome, ProcessError, TIMER_BASE, WindowOptions};
pub(crate) use waiting::Arrivals;
use wave::{DueRecord, Key, Stop, Wave};

/// One call of the operator.
pub(crate) struct KeyedRun<'a> {
    pub(crate) options: WindowOptions,
    pub(crate) calls: Calls<'a>,
    pub(crate) module: &'a StatefulAggregator,
    pub(crate) store: &'a mut Store,
    pub(crate) progress: &'a mut Progress,
    /// The steps of the next wave. A step cannot be divided: the records of one offset, one waiting record, or one
    /// timer.
    pub(crate) steps: &'a mut BatchSize,
    pub(crate) records: &'a [KeyedRecord<'a>],
    /// The events at which the run ends.
    pub(crate) events_max: usize,
    pub(crate) outcome: Outcome,
}

#[derive(Clone, Copy, PartialEq, Eq)]
enum WaveEnd {
    Complete,
    /// A timer has failed, or too many timers were due.
    AtTimer,
}

impl KeyedRun<'_> {
    /// Processes the backlog and the first records. The due timers of all keys come before the next wave of records.
    pub(crate) fn run(mut self) -> Result<Outcome, ProcessError> {
        let until_cpu = self.module.module.thread_cpu() + Duration::from_millis(MODULE_SLICE_MS);
        let mut wave = Wave::new(self.calls, self.module, self.records);
        let mut events = 0;
        let mut bytes = 0;
        while events < self.events_max && bytes < WINDOW_PLAN_BYTES_MAX && self.outcome.used < MODULE_CALL_RECORDS_MAX {
            self.steps.begin(self.module.module.thread_cpu());
            let steps_max = self.steps.max.min(self.events_max - events).min(STATEFUL_CALL_EVENTS_MAX);
            if !self.fill(&mut wave, steps_max) {
                break;
            }
            // Reads of the file serve later waves too, so their time must not make the waves smaller.
            let began = self.module.module.thread_cpu();
            let executed = wave.execute();
            let time = self.module.module.thread_cpu().saturating_sub(began);
            match executed {
                Ok(()) => self.store_wave(&mut wave, WaveEnd::Complete),
                Err(stop) if wave.steps > 1 && !stop.is_unavailable() => {
                    self.steps.fail(wave.steps);
                    self.steps.fit(wave.steps, time);
                    // A module that loops uses a whole deadline for each half. Queries and a pause must not wait for
                    // all of them.
                    if self.module.module.thread_cpu() >= until_cpu {
                        break;
                    }
                    continue;
                }
                Err(stop) => return self.end_at(stop, &mut wave, events),
            }
            self.steps.succeed(wave.steps);
            self.steps.fit(wave.steps, time);
            events += wave.events.max(wave.steps).max(1);
            bytes += wave.bytes;
            if self.store.loaded_bytes() >= WINDOW_PLAN_BYTES_MAX || self.module.module.thread_cpu() >= until_cpu {
                break;
            }
        }
        Ok(self.outcome)
    }

    /// Ends the run at a step that is not complete. A failure is reported only by a run that has done nothing else.
    /// Otherwise the next run finds it again.
    fn end_at(mut self, stop: Stop, wave: &mut Wave<'_>, events: usize) -> Result<Outcome, ProcessError> {
        let has_events = events > 0 || self.outcome.used > 0;
        match stop {
            Stop::Call(_) if has_events => (),
            Stop::Call(ProcessError::Record(error)) if !wave.due_records.is_empty() => {
                let DueRecord { record, bundle, bounds } = wave.due_records.remove(0);
                self.store.remove(bundle, bounds);
                self.outcome.failed_record = Some(Box::new((record, error)));
            }
            Stop::Call(error) => return Err(error),
            Stop::Timer(error) if !has_events && wave.events == 0 => {
                let failed = wave.drop_timer();
                self.outcome.failed.push((failed, error));
                self.store_wave(wave, WaveEnd::AtTimer);
            }
            Stop::Timer(_) | Stop::ManyTimers => self.store_wave(wave, WaveEnd::AtTimer),
        }
        Ok(self.outcome)
    }

    /// Begins the next wave. False if there is nothing to do.
    fn fill(&mut self, wave: &mut Wave<'_>, steps_max: usize) -> bool {
        wave.clear(self.options, self.progress);
        if self.progress.has_backlog() {
            self.add_backlog(wave, steps_max);
        }
        if !self.progress.has_backlog() {
            self.add_records(wave, steps_max);
        }
        wave.steps > 0 || self.progress.has_backlog()
    }

    /// Adds the first due timers or waiting records, in the order of their times. Without any, the backlog ends.
    fn add_backlog(&mut self, wave: &mut Wave<'_>, steps_max: usize) {
        let loaded_before = self.store.load_ending_in(self.progress.closing_bounds(), |_| true);
        let due = self.store.parts_from(self.first_due()).take_while(|(bounds, _)| *bounds < loaded_before);
        let due: Vec<_> = due.take(steps_max).collect();
        match due.iter().position(|(bounds, _)| bounds.is_waiting_record()) {
            // The file may name parts that have moved or gone since its last checkpoint.
            None if due.is_empty() => self.skip_before(loaded_before),
            Some(0) => self.add_waiting_records(wave, &due),
            first_record => self.add_timers(wave, &due[..first_record.unwrap_or(due.len())]),
        }
    }

    /// Adds the records among some due parts. The timers between them can wait, because a wave fires the earlier timers
    /// of each key before the key's record.
    fn add_waiting_records(&mut self, wave: &mut Wave<'_>, due: &[(Bounds, Slot)]) {
        self.progress.close_from(due[0].0);
        for &(bounds, bundle) in due.iter().filter(|(bounds, _)| bounds.is_waiting_record()) {
            let record = waiting::read(self.store.part(bundle, bounds).expect("the index has only parts that exist"));
            let slot = self.store.open(&record.group, iter::empty());
            wave.add_due_record(self.store, slot, DueRecord { record, bundle, bounds });
            if wave.is_full() {
                break;
            }
        }
    }

    /// Adds the due timers to a wave. If one of the parts ends before its timer, it only moves such parts.
    fn add_timers(&mut self, wave: &mut Wave<'_>, due: &[(Bounds, Slot)]) {
        let mut has_moved = false;
        for (bounds, slot) in due {
            has_moved |= self.move_to_timer(*slot, *bounds);
        }
        if has_moved {
            return;
        }
        for (_, slot) in due {
            wave.add_timer(self.store, *slot);
            if wave.is_full() {
                break;
            }
        }
    }

    /// Lets a part end at its timer. False if it does so already.
    fn move_to_timer(&mut self, slot: Slot, stored: Bounds) -> bool {
        let part = self.store.part(slot, stored).expect("the index has only parts that exist");
        let Some(end) = part.timer().map(|timer| TIMER_BASE + timer).filter(|end| *end > stored.end) else {
            return false;
        };
        let moved = GroupPart { bounds: Bounds { start: self.progress.next_sequence(), end }, ..part.clone() };
        self.store.remove(slot, stored);
        self.store.insert(slot, moved);
        true
    }

    fn add_records(&mut self, wave: &mut Wave<'_>, steps_max: usize) {
        let records = self.records;
        let first = self.outcome.used;
        let mut slots = [None; KEYS_AHEAD];
        for of_offset in records[first..].chunk_by(|one, next| one.offset == next.offset).take(steps_max) {
            wave.steps += 1;
            for record in of_offset {
                let index = first + wave.used;
                if wave.used.is_multiple_of(KEYS_AHEAD) {
                    slots = self.store.find_ahead(records[index..].iter().map(|record| record.group));
                }
                if self.options.skip_cause(record).is_some() {
                    wave.skipped += 1;
                } else {
                    let next = records[index + 1..].iter().map(|record| record.group.into());
                    let slot = slots[wave.used % KEYS_AHEAD].unwrap_or_else(|| self.store.open(record.group, next));
                    wave.add_record(self.store, slot, index);
                }
                wave.used += 1;
            }
            if wave.is_full() {
                break;
            }
        }
    }

    /// Stores the keys and the emitted records of a wave. Only a complete wave has used its records.
    fn store_wave(&mut self, wave: &mut Wave<'_>, end: WaveEnd) {
        if end == WaveEnd::Complete
            && let Some(last) = wave.last_timer
        {
            self.progress.close_from(Bounds { start: last.start + 1, ..last });
        }
        wave.changed_keys().for_each(|key| self.store_key(key));
        let first_input = self.outcome.handled.len();
        let emitted = wave
            .take_emitted()
            .map(|emission| Emission { input: emission.input.map(|index| first_input + index), ..emission });
        self.outcome.emitted.extend(emitted);
        if end == WaveEnd::Complete {
            for record in wave.records() {
                self.progress.note_record(record, self.calls.moment.time, &self.options, self.store);
            }
            for DueRecord { record, bundle, bounds } in wave.due_records.drain(..) {
                self.store.remove(bundle, bounds);
                self.outcome.handled.push(record);
            }
            self.outcome.used += wave.used;
            self.outcome.skipped += wave.skipped;
        }
        self.store.find_saved_end(self.progress.emitted_before);
        if self.progress.next_end(self.progress.open_from, &self.options, self.store).is_none() {
            self.progress.finish_before(self.progress.open_from, &self.options);
        }
    }

    fn store_key(&mut self, key: &Key) {
        let bounds = match key.timer {
            Some(timer) => Some(self.timer_bounds(key.stored, TIMER_BASE + timer)),
            None => key.state.as_ref().map(|_| Bounds { start: 0, end: key.span_start }),
        };
        if let Some(stored) = key.stored.filter(|stored| Some(*stored) != bounds) {
            self.store.remove(key.slot, stored);
        }
        let Some(bounds) = bounds else { return };
        self.store.insert(key.slot, key.part(bounds));
        if key.timer.is_some() && bounds < self.first_due() {
            self.progress.close_from(bounds);
        }
    }

    /// Most timers move forward many times before they fire, and a part that stays is much cheaper than one that moves.
    fn timer_bounds(&mut self, stored: Option<Bounds>, end: i64) -> Bounds {
        let stays = stored.filter(|stored| (self.progress.open_from..=end).contains(&stored.end));
        // The file's index is read in pages, which needs different bounds for all timers.
        stays.unwrap_or_else(|| Bounds { start: self.progress.next_sequence(), end })
    }

    /// No timer and no waiting record is before these bounds.
    fn first_due(&self) -> Bounds {
        self.progress.closing_bounds().start
    }

    fn skip_before(&mut self, bounds: Bounds) {
        if bounds.end < self.progress.open_from {
            self.progress.close_from(bounds);
        } else {
            self.progress.finish_before(self.progress.open_from, &self.options);
        }
        self.store.find_saved_end(self.progress.emitted_before);
    }
}
