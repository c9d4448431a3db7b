//! The calls of a stateful module for some records or timers, on copies of their keys. Each call has the next event of
//! each key.
//!
//! *Due* is the time up to which the timers of a key fire before its next event. For a record, it is the stream time
//! after that record, minus the grace. For a record that has waited, it is the time at which the record's part ends,
//! whatever stream time is.
//!
//! The file is long because filling a wave, calling the module and reading the results share the copies of the keys.

use std::collections::VecDeque;
use std::time::Duration;

use bytes::Bytes;
use hashbrown::HashTable;
use levada_extension::{
    EmittedPart, EmittedRecord, Event, EventRecord, Events, ModuleCallError, Reaction, StatefulAggregator, Update,
};
use levada_model::limits::{
    MODULE_CALL_RECORDS_MS_MAX, MODULE_OUTPUT_BYTES_MAX, STATEFUL_CALL_EVENTS_MAX, TIMERS_BEHIND_FREE,
    WINDOW_PLAN_BYTES_MAX, WINDOW_PLAN_ROWS_MAX,
};
use levada_model::{Record, Timestamp};

use crate::calls::with_key;
use crate::inline::{GroupKey, InlineBytes};
use crate::state::Progress;
use crate::store::{Bounds, GroupPart, Origin, Slot, Store};
use crate::types::{
    Calls, Emission, KeyedRecord, ProcessError, RecordPlace, Row, TIMER_BASE, WaitingRecord, WindowOptions,
};

/// The number of records of one key at which a wave ends. Each needs a call of its own, and a call may take long.
const KEY_RECORDS_MAX: usize = 16;
/// The calls at which a wave is too long, which only timers can cause.
const CALLS_MAX: usize = 4 * KEY_RECORDS_MAX;
/// The number of events at which a wave ends.
const EVENTS_MAX: usize = 4 * STATEFUL_CALL_EVENTS_MAX;
/// The size of its records, states and results at which a wave ends.
const BYTES_MAX: usize = 4 * WINDOW_PLAN_BYTES_MAX;

pub(super) struct Wave<'a> {
    calls: Calls<'a>,
    module: &'a StatefulAggregator,
    /// All of the run.
    records: &'a [KeyedRecord<'a>],
    /// The records that are the inputs in a wave of the backlog.
    pub(super) due_records: Vec<DueRecord>,
    times: Times,
    keys: Vec<Key>,
    /// The index of the key with each slot.
    by_slot: HashTable<usize>,
    inputs: Vec<Input>,
    /// The keys that have a next event.
    waiting: VecDeque<usize>,
    /// Each with the index of the record that it belongs before or to.
    emitted: Vec<(usize, Emission)>,
    has_hot_key: bool,
    call_count: usize,
    /// The bounds of the last timer, in a wave of timers.
    pub(super) last_timer: Option<Bounds>,
    pub(super) steps: usize,
    /// The number of records in the wave, including the skipped ones.
    pub(super) used: usize,
    pub(super) skipped: u64,
    /// The number of events that have a result.
    pub(super) events: usize,
    pub(super) bytes: usize,
}

/// A waiting record whose time has come, with the place of its part.
pub(super) struct DueRecord {
    pub(super) record: WaitingRecord,
    pub(super) bundle: Slot,
    pub(super) bounds: Bounds,
}

/// Why a wave is not complete.
pub(super) enum Stop {
    /// The module cannot be called, or fails on a record.
    Call(ProcessError),
    /// The module fails on a timer before the records.
    Timer(ModuleCallError),
    /// So many timers come before the records that they need waves of their own.
    ManyTimers,
}

impl Stop {
    /// Whether a smaller wave would stop too.
    pub(super) fn is_unavailable(&self) -> bool {
        matches!(self, Self::Call(ProcessError::Unavailable(_)))
    }
}

/// The copy of a key.
pub(super) struct Key {
    name: GroupKey,
    pub(super) slot: Slot,
    /// The bounds of the key's part in the store.
    pub(super) stored: Option<Bounds>,
    pub(super) state: Option<InlineBytes>,
    pub(super) timer: Option<i64>,
    /// The time from which `ttl_ms` counts if the key has no timer.
    pub(super) span_start: i64,
    /// The number of its last timers that were due when a timer had set them.
    timers_behind: u32,
    is_changed: bool,
    /// The index of its next input, and of its last one.
    next: Option<usize>,
    last: usize,
    input_count: usize,
}

/// A record that waits for its event.
struct Input {
    index: usize,
    /// The value for [`Event::place`].
    item_index: u32,
    time: Timestamp,
    due: i64,
    /// The next input of its key.
    next: Option<usize>,
}

/// Stream time as the wave sees it.
#[derive(Clone, Copy, Default)]
struct Times {
    grace_ms: i64,
    ttl_ms: i64,
    /// The time up to which timers are due after the wave's last record that is not held.
    due: i64,
    /// Spans that began before this time have expired, even if `ttl_ms` has grown since.
    gone_before: i64,
}

/// Methods that fill the wave.
impl<'a> Wave<'a> {
    pub(super) fn new(calls: Calls<'a>, module: &'a StatefulAggregator, records: &'a [KeyedRecord<'a>]) -> Self {
        Self {
            calls,
            module,
            records,
            due_records: Vec::new(),
            times: Times::default(),
            keys: Vec::new(),
            by_slot: HashTable::new(),
            inputs: Vec::new(),
            waiting: VecDeque::new(),
            emitted: Vec::new(),
            has_hot_key: false,
            call_count: 0,
            last_timer: None,
            steps: 0,
            used: 0,
            skipped: 0,
            events: 0,
            bytes: 0,
        }
    }

    /// Begins again, with the same buffers.
    pub(super) fn clear(&mut self, options: WindowOptions, progress: &Progress) {
        self.times = Times {
            grace_ms: options.grace.event_time_ms(),
            ttl_ms: options.retention() - TIMER_BASE,
            due: progress.open_from - 1 - TIMER_BASE,
            gone_before: progress.gone_before,
        };
        self.due_records.clear();
        self.keys.clear();
        self.by_slot.clear();
        self.inputs.clear();
        self.emitted.clear();
        (self.has_hot_key, self.last_timer) = (false, None);
        (self.call_count, self.steps, self.used, self.skipped, self.events, self.bytes) = (0, 0, 0, 0, 0, 0);
    }

    pub(super) fn is_full(&self) -> bool {
        self.has_hot_key || self.bytes >= WINDOW_PLAN_BYTES_MAX
    }

    /// Adds the timer of a key, as a step.
    pub(super) fn add_timer(&mut self, store: &mut Store, slot: Slot) {
        let key = self.add_key(store, slot);
        self.last_timer = self.keys[key].stored;
        self.steps += 1;
    }

    /// Adds the record of the run with this index.
    pub(super) fn add_record(&mut self, store: &mut Store, slot: Slot, index: usize) {
        let record = &self.records[index];
        let due = self.times.due.max(record.advances_to.min(record.time).0 - self.times.grace_ms);
        if !record.is_held {
            self.times.due = due;
        }
        self.bytes += record.size_bytes();
        self.add_input(store, slot, Input { index, item_index: record.item_index, time: record.time, due, next: None });
    }

    /// Adds a waiting record of the key with this slot, as a step.
    pub(super) fn add_due_record(&mut self, store: &mut Store, slot: Slot, waited: DueRecord) {
        let due = waited.bounds.end - TIMER_BASE;
        let index = self.due_records.len();
        let time = waited.record.time;
        let item_index = waited.record.item_index;
        self.bytes += waited.record.record.size_bytes();
        self.steps += 1;
        self.due_records.push(waited);
        self.add_input(store, slot, Input { index, item_index, time, due, next: None });
    }

    fn add_input(&mut self, store: &mut Store, slot: Slot, input: Input) {
        let found = self.by_slot.find(hash(slot), |key| self.keys[*key].slot == slot).copied();
        let key = found.unwrap_or_else(|| self.add_key(store, slot));
        let key = &mut self.keys[key];
        let index = self.inputs.len();
        match key.next {
            Some(_) => self.inputs[key.last].next = Some(index),
            None => key.next = Some(index),
        }
        key.last = index;
        key.input_count += 1;
        self.has_hot_key |= key.input_count >= KEY_RECORDS_MAX;
        self.inputs.push(input);
    }

    fn add_key(&mut self, store: &mut Store, slot: Slot) -> usize {
        store.load(slot, Bounds::ALL);
        let name = store.key(slot);
        let index = self.keys.len();
        let part = store.parts(slot, Bounds::ALL).rfind(|part| !part.bounds.is_waiting_record());
        self.bytes += name.len() + part.map_or(0, GroupPart::size);
        self.keys.push(Key {
            name: name.clone(),
            slot,
            stored: part.map(|part| part.bounds),
            state: part.and_then(GroupPart::state).cloned(),
            timer: part.and_then(GroupPart::timer),
            span_start: part.map_or(0, |part| part.bounds.end),
            timers_behind: part.map_or(0, |part| part.row_count),
            is_changed: false,
            next: None,
            last: 0,
            input_count: 0,
        });
        self.by_slot.insert_unique(hash(slot), index, |key| hash(self.keys[*key].slot));
        index
    }
}

/// Methods that call the module.
impl Wave<'_> {
    /// First fires the timers that come before the first record of their key. If the wave stops there, no record has
    /// had an effect.
    pub(super) fn execute(&mut self) -> Result<(), Stop> {
        self.waiting.clear();
        for key in 0..self.keys.len() {
            if self.due_timer(key).is_some() {
                self.waiting.push_back(key);
            }
        }
        while !self.waiting.is_empty() {
            if self.is_long() && self.events > 0 {
                return Err(Stop::ManyTimers);
            }
            self.call(|wave, key| wave.last_timer.is_none() && wave.due_timer(key).is_some()).map_err(|error| {
                match ProcessError::from(error) {
                    ProcessError::Record(error) => Stop::Timer(error),
                    unavailable @ ProcessError::Unavailable(_) => Stop::Call(unavailable),
                }
            })?;
        }
        self.waiting.extend((0..self.keys.len()).filter(|key| self.keys[*key].next.is_some()));
        let mut long_since = None;
        while !self.waiting.is_empty() {
            if self.is_long() && self.steps > 1 {
                return Err(Stop::ManyTimers);
            }
            let checked = if self.is_long() { self.check_step(&mut long_since) } else { Ok(()) };
            let called = checked.and_then(|()| self.call(|wave, key| wave.keys[key].next.is_some()));
            called.map_err(|error| Stop::Call(self.name_key(error)))?;
        }
        Ok(())
    }

    fn is_long(&self) -> bool {
        self.call_count >= CALLS_MAX || self.events >= EVENTS_MAX || self.bytes >= BYTES_MAX
    }

    /// Limits the work for the records of one offset, which cannot be divided.
    fn check_step(&self, long_since: &mut Option<Duration>) -> Result<(), ModuleCallError> {
        let cpu = self.module.module.thread_cpu();
        let is_slow = cpu - *long_since.get_or_insert(cpu) > Duration::from_millis(MODULE_CALL_RECORDS_MS_MAX);
        if is_slow || self.events > WINDOW_PLAN_ROWS_MAX || self.bytes > BYTES_MAX + MODULE_OUTPUT_BYTES_MAX {
            let reason =
                "the steps make so many records of it that they and their timers exceed the limits of one record";
            return Err(ModuleCallError::Failed { reason: reason.to_owned() });
        }
        Ok(())
    }

    /// Calls the module with the next event of the first waiting keys. A key waits again if `has_more` says so. In a
    /// wave of one step, a call has one event, so that the first waiting key is the one that fails.
    fn call(&mut self, has_more: impl Fn(&Self, usize) -> bool) -> Result<(), ModuleCallError> {
        let count = if self.steps == 1 { 1 } else { self.waiting.len().min(STATEFUL_CALL_EVENTS_MAX) };
        for position in 0..count {
            self.expire(self.waiting[position]);
        }
        let events: Vec<_> = self.waiting.iter().take(count).map(|key| self.next_event(*key)).collect();
        let StatefulAggregator { names, state_bytes_max, .. } = self.module;
        let call = Events { moment: self.calls.moment, names, state_bytes_max: *state_bytes_max, events: &events };
        let reactions = self.module.module.handle(&call)?;
        self.bytes +=
            events.iter().zip(&reactions).map(|(event, reaction)| reaction.output_bytes(event)).sum::<usize>();
        self.call_count += 1;
        self.events += count;
        for reaction in reactions {
            let key = self.waiting.pop_front().expect("each event has one reaction");
            self.apply(key, reaction);
            if has_more(self, key) {
                self.waiting.push_back(key);
            }
        }
        Ok(())
    }

    /// Due for the next event of a key.
    fn due(&self, key: usize) -> i64 {
        self.keys[key].next.map_or(self.times.due, |input| self.inputs[input].due)
    }

    /// The timer of a key, if that is its next event.
    fn due_timer(&self, key: usize) -> Option<i64> {
        self.keys[key].timer.filter(|timer| *timer <= self.due(key))
    }

    /// Removes the state of a key if it expires before its next record.
    fn expire(&mut self, key: usize) {
        let gone_before = self.times.gone_before.max(self.due(key) + 1 - self.times.ttl_ms);
        let key = &mut self.keys[key];
        if key.timer.is_none() && key.span_start < gone_before {
            key.is_changed |= key.state.take().is_some();
        }
    }

    fn next_event(&self, index: usize) -> Event<'_> {
        let key = &self.keys[index];
        let state = key.state.as_deref();
        if let Some(timer) = self.due_timer(index) {
            let must_reach = (key.timers_behind >= TIMERS_BEHIND_FREE).then(|| Timestamp(self.due(index)));
            return Event {
                key: &key.name,
                time: Timestamp(timer),
                state,
                timer: None,
                record: None,
                place: 0,
                must_reach,
            };
        }
        let input = &self.inputs[key.next.expect("a waiting key has an event")];
        let (group, record) = self.event_record(input.index);
        let timer = key.timer.map(Timestamp);
        Event {
            key: group,
            time: input.time,
            state,
            timer,
            record: Some(record),
            place: input.item_index,
            must_reach: None,
        }
    }

    /// The group key and the record of an input.
    fn event_record(&self, index: usize) -> (&str, EventRecord<'_>) {
        if let Some(DueRecord { record, .. }) = self.due_records.get(index) {
            let RecordPlace { topic, partition, offset } = record.place();
            let Record { key, value, headers } = &record.record;
            let key = key.as_deref();
            return (&record.group, EventRecord { topic, partition, offset, key, value: value.as_deref(), headers });
        }
        let record = &self.records[index];
        let RecordPlace { topic, partition, offset } = record.place(self.calls);
        let KeyedRecord { group, key, value, headers, .. } = *record;
        (group, EventRecord { topic, partition, offset, key, value, headers })
    }

    /// Applies the reaction to the next event of a key.
    fn apply(&mut self, index: usize, Reaction { state, timer, emit }: Reaction) {
        let due = self.due(index);
        let fired = self.due_timer(index);
        let key = &mut self.keys[index];
        let input = key.next.map(|input| &self.inputs[input]);
        let input_index = input.map_or(0, |input| input.index);
        if let Update::Set(state) = &state {
            self.bytes += state.len();
        }
        if let Some(fired) = fired {
            key.end_timer(fired);
            key.update(state, timer, fired, fired);
            let is_behind = key.timer.is_some_and(|timer| timer <= due);
            key.timers_behind = if is_behind { key.timers_behind.saturating_add(1) } else { 0 };
        } else {
            let input = input.expect("without a due timer, the event is a record");
            if timer != Update::Keep {
                key.timers_behind = 0;
            }
            key.update(state, timer, input.time.0, due);
            key.next = input.next;
        }
        for (output, record) in emit {
            let (input, record) = match fired {
                Some(fired) => (None, with_timer_defaults(record, &key.name, fired)),
                None => (Some(input_index), record),
            };
            self.emitted.push((input_index, Emission { key: key.name.clone(), input, output, record }));
        }
    }

    /// The error for the record of the first waiting key.
    fn name_key(&self, error: ModuleCallError) -> ProcessError {
        match ProcessError::from(error) {
            ProcessError::Record(error) => ProcessError::Record(with_key(&self.keys[self.waiting[0]].name, &error)),
            unavailable @ ProcessError::Unavailable(_) => unavailable,
        }
    }
}

/// Methods that read the results.
impl<'a> Wave<'a> {
    /// Removes the timer that has failed, and returns it as a row.
    pub(super) fn drop_timer(&mut self) -> Row {
        let key = &mut self.keys[self.waiting[0]];
        let timer = key.timer.expect("it has failed");
        key.end_timer(timer);
        let accumulator = Bytes::copy_from_slice(key.state.as_deref().unwrap_or_default());
        Row { key: key.name.clone(), window: None, timestamp: Timestamp(timer), value: None, accumulator }
    }

    pub(super) fn changed_keys(&self) -> impl Iterator<Item = &Key> {
        self.keys.iter().filter(|key| key.is_changed)
    }

    /// The emitted records, in the order of the input.
    pub(super) fn take_emitted(&mut self) -> impl Iterator<Item = Emission> {
        if self.call_count > 1 {
            self.emitted.sort_by_key(|(input_index, _)| *input_index);
        }
        self.emitted.drain(..).map(|(_, emission)| emission)
    }

    /// Returns the wave's records of the batch, without the skipped ones.
    pub(super) fn records(&self) -> impl Iterator<Item = &'a KeyedRecord<'a>> {
        let inputs = if self.due_records.is_empty() { &self.inputs[..] } else { &[] };
        inputs.iter().map(|input| &self.records[input.index])
    }
}

impl Key {
    pub(super) fn part(&self, bounds: Bounds) -> GroupPart {
        // The origin is stored only with an accumulator, so a key without state has an empty one.
        let accumulator = Some(self.state.clone().unwrap_or_else(|| [].as_slice().into()));
        let row_count = if self.timer.is_some() { self.timers_behind } else { 0 };
        let origin = Origin { newest: self.timer.unwrap_or(self.span_start), ..Origin::NONE };
        GroupPart { origin, accumulator, row_count, ..GroupPart::empty(bounds) }
    }

    fn end_timer(&mut self, time: i64) {
        (self.timer, self.span_start, self.is_changed) = (None, time, true);
    }

    fn update(&mut self, state: Update<Bytes>, timer: Update<Timestamp>, time: i64, due: i64) {
        match state {
            Update::Keep => (),
            Update::Remove => self.is_changed |= self.state.take().is_some(),
            Update::Set(state) => {
                (self.state, self.span_start, self.is_changed) = (Some(state[..].into()), time.max(due), true);
            }
        }
        match timer {
            Update::Remove if self.timer.is_some() => self.end_timer(time.max(due)),
            Update::Keep | Update::Remove => (),
            Update::Set(timer) => (self.timer, self.is_changed) = (Some(timer.0.max(due).max(0)), true),
        }
    }
}

/// A timer has no record from which the missing parts could be copied.
fn with_timer_defaults(mut record: EmittedRecord, key: &GroupKey, timer: i64) -> EmittedRecord {
    if record.key == EmittedPart::Input {
        record.key = EmittedPart::Given(Some(Bytes::copy_from_slice(key.as_bytes())));
    }
    if record.headers == EmittedPart::Input {
        record.headers = EmittedPart::Given(Vec::new());
    }
    if record.timestamp == EmittedPart::Input {
        record.timestamp = EmittedPart::Given(Timestamp(timer));
    }
    record
}

/// Slots are small numbers that no user chooses.
fn hash(slot: Slot) -> u64 {
    (slot as u64).wrapping_mul(0x9e37_79b9_7f4a_7c15)
}
