//! Queries of the committed state, and the computation of one window from its records.

use std::cmp::Reverse;
use std::ops::ControlFlow::{self, Break, Continue};
use std::ops::RangeInclusive;
use std::sync::Arc;

use bytes::Bytes;
use levada_extension::{GroupWindow, ModuleCallError};
use levada_model::limits::{WINDOW_PLAN_BYTES_MAX, WINDOW_PLAN_ROWS_MAX};
use levada_model::{Offset, Timestamp};
use serde::{Deserialize, Serialize};

use crate::inline::GroupKey;
use crate::operator::Operator;
use crate::options::{Machine, OperatorOptions};
use crate::plan::{Plan, PlanRows};
use crate::store::{Bounds, GroupPart, Leave, ScanPlace, Values};
use crate::types::{Calls, KeyedRecord, ProcessError, TIME_MS_MAX, WindowOptions, Windows};

/// The parts and windows of one step of a search: a few milliseconds.
const STEP_ITEMS_MAX: usize = 20_000;
/// The number of windows that may fail in one plan before the search fails. Finding each one takes several calls.
const FAILED_WINDOWS_MAX: usize = 16;

/// The windows that a search returns. They meet all conditions. Keys are ordered by their bytes.
#[derive(Clone, Debug, Default, Serialize, Deserialize)]
pub struct StateQuery {
    /// Selects only this key.
    pub key: Option<String>,
    /// Selects only keys that begin with this prefix.
    pub prefix: Option<String>,
    /// The smallest key.
    pub key_from: Option<String>,
    /// Selects only keys before this one.
    pub key_to: Option<String>,
    /// The earliest start of a window.
    pub from: Option<Timestamp>,
    /// The latest start of a window.
    pub to: Option<Timestamp>,
    /// Selects only open windows if true, and only closed ones if false.
    pub open: Option<bool>,
    /// The last entry of the previous page.
    pub after: Option<(String, Option<GroupWindow>)>,
    /// Orders by value instead of key and window. Values that are not numbers come last.
    pub largest_first: bool,
    /// The maximum number of entries.
    pub limit: usize,
    /// The entries end with the first one whose value makes all values larger than this.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub bytes_max: Option<usize>,
}

/// A window at the last commit.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct StateEntry {
    /// The group key.
    pub key: Arc<str>,
    /// The window, or `None` for a running aggregate.
    pub window: Option<GroupWindow>,
    /// The latest time of its records. For a stateful module, it is the timer, or else the time from which `ttl_ms`
    /// counts.
    pub timestamp: Timestamp,
    /// JSON text; none if the aggregator returns no row, or fails.
    #[serde(with = "levada_model::base64_bytes::option")]
    pub value: Option<Bytes>,
    /// Why the aggregator failed.
    pub error: Option<String>,
    /// Whether it accepts records.
    pub open: bool,
    /// The offsets of the first and the last record, or `None` if the task has switched topics since the first one.
    pub offsets: Option<RangeInclusive<Offset>>,
    /// The key's timer, set only for a stateful module, whose value is the key's state.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub timer: Option<Timestamp>,
}

/// A query in progress. The operator may work between its steps, so its result is not a snapshot.
#[derive(Debug)]
pub struct Search {
    query: StateQuery,
    cursor: ScanPlace,
    /// The first entries so far, in order.
    entries: Vec<StateEntry>,
    /// Whether they have reached a limit of the query.
    is_full: bool,
}

/// What one step of a search has found.
#[derive(Default)]
struct SearchMatches {
    /// The number of parts that it has visited.
    visited: usize,
    /// The windows that can be in the result, each with its part unless it consists of panes.
    windows: Vec<(GroupKey, Bounds, Option<GroupPart>)>,
    /// The keys of a stateful module, which has no windows.
    keys: Vec<StateEntry>,
    /// The size of the accumulators that it has found.
    read_bytes: usize,
}

/// Computes one window again from records, with the same folds and merges as its operator.
pub struct Recomputation {
    options: WindowOptions,
    key: GroupKey,
    bounds: Bounds,
    /// The operator is bounded, so no record is late.
    operator: Operator,
}

impl StateQuery {
    /// Sorts entries, such as those of several tasks, and keeps those within `limit` and `bytes_max`.
    pub fn keep_first(&self, entries: &mut Vec<StateEntry>) {
        entries.sort_by(|one, other| (&one.key, one.window).cmp(&(&other.key, other.window)));
        entries.dedup_by(|one, other| (&one.key, one.window) == (&other.key, other.window));
        if self.largest_first {
            entries.sort_by_cached_key(|entry| Reverse(entry.value.as_deref().and_then(numeric_rank)));
        }
        entries.truncate(self.limit.min(self.count_fitting(entries) + 1));
    }

    /// The number of the first entries whose values together have at most `bytes_max`.
    pub fn count_fitting(&self, entries: &[StateEntry]) -> usize {
        let Some(bytes_max) = self.bytes_max else { return entries.len() };
        let mut bytes = 0;
        let beyond = entries.iter().position(|entry| {
            bytes += entry.value.as_ref().map_or(0, Bytes::len);
            bytes > bytes_max
        });
        beyond.unwrap_or(entries.len())
    }

    fn matches_key(&self, key: &str) -> bool {
        self.prefix.as_deref().is_none_or(|prefix| key.starts_with(prefix))
            && self.key_from.as_deref().is_none_or(|from| key >= from)
            && self.key_to.as_deref().is_none_or(|to| key < to)
            && self.after.as_ref().is_none_or(|(after, _)| key >= after.as_str())
    }

    /// No earlier key matches.
    fn first_key(&self) -> &str {
        let after = self.after.as_ref().map(|(key, _)| key);
        [self.prefix.as_ref(), self.key_from.as_ref(), after].into_iter().flatten().max().map_or("", String::as_str)
    }

    fn matches_window(&self, key: &str, bounds: Bounds, open_from: i64) -> bool {
        let starts = self.from.map_or(0, |from| from.0)..=self.to.map_or(i64::MAX, |to| to.0);
        (bounds == Bounds::ENDLESS || starts.contains(&bounds.start))
            && self.open.is_none_or(|open| open == (bounds.end >= open_from))
            && self.after.as_ref().is_none_or(|(after, window)| (key, bounds.window()) > (after.as_str(), *window))
    }
}

impl Search {
    pub fn new(query: StateQuery) -> Self {
        Self { is_full: query.limit == 0, query, cursor: ScanPlace::START, entries: Vec::new() }
    }

    /// Reads the next groups, and returns whether the search is complete. A join or a table has no entries.
    ///
    /// # Errors
    /// If the aggregator cannot be called now, or fails for many windows, or if the state file fails.
    pub fn step(&mut self, operator: &Operator, calls: Calls<'_>) -> Result<bool, ModuleCallError> {
        if !matches!(operator.kind.machine(), Machine::Planner | Machine::Keyed) {
            return Ok(true);
        }
        let mut found = SearchMatches::default();
        let cursor = match &self.query.key {
            Some(key) => self.scan_key(operator, key.as_str().into(), &mut found),
            None => self.scan(operator, &mut found),
        };
        operator.store.check_file()?;
        if !self.query.largest_first {
            found.windows.sort_by(|one, other| (&one.0, one.1.window()).cmp(&(&other.0, other.1.window())));
            found.windows.dedup_by(|one, other| (&one.0, one.1) == (&other.0, other.1));
            found.windows.truncate(self.query.limit);
        }
        self.entries.append(&mut found.keys);
        self.evaluate(operator, calls, found.windows)?;
        self.cursor = match cursor {
            ScanPlace::File(key, _) if !self.needs_key(&key) => ScanPlace::End,
            cursor => cursor,
        };
        Ok(matches!(self.cursor, ScanPlace::End))
    }

    /// The entries, in order.
    pub fn finish(self) -> Vec<StateEntry> {
        self.entries
    }

    /// Whether a group can be in the result.
    fn needs_key(&self, key: &str) -> bool {
        let is_full = !self.query.largest_first && self.is_full;
        self.query.matches_key(key) && (!is_full || self.entries.last().is_some_and(|last| *last.key >= *key))
    }

    /// Whether a window can be in the result.
    fn needs_window(&self, key: &str, bounds: Bounds, open_from: i64) -> bool {
        let is_full = !self.query.largest_first && self.is_full;
        self.query.matches_window(key, bounds, open_from)
            && (!is_full || self.entries.last().is_some_and(|last| (&*last.key, last.window) > (key, bounds.window())))
    }

    /// Selects windows of the next groups, and returns where the next step begins.
    fn scan(&self, operator: &Operator, found: &mut SearchMatches) -> ScanPlace {
        // In the order of keys, the groups after an unneeded one are not needed either.
        let is_ordered = matches!(self.cursor, ScanPlace::File(..));
        let windows_max = if is_ordered && !self.query.largest_first { self.query.limit.max(1) } else { usize::MAX };
        operator.store.scan(&self.cursor, self.query.first_key(), Values::Committed, &mut |key, part| {
            found.take_room(windows_max)?;
            if !self.needs_key(key) {
                return Break(if is_ordered { Leave::Scan } else { Leave::Group });
            }
            self.select(operator, key, part, found);
            Continue(())
        })
    }

    /// Like [`scan`](Self::scan), for the only key of the query.
    fn scan_key(&self, operator: &Operator, key: GroupKey, found: &mut SearchMatches) -> ScanPlace {
        if !self.needs_key(&key) {
            return ScanPlace::End;
        }
        let from = if let ScanPlace::File(_, from) = self.cursor { from } else { Bounds::MIN };
        let left = operator.store.visit_group(&key, from..Bounds::MAX, Values::Committed, &mut |part| {
            found.take_room(usize::MAX)?;
            self.select(operator, &key, part, found);
            Continue(())
        });
        left.break_value().map_or(ScanPlace::End, |(_, next)| ScanPlace::File(key, next))
    }

    /// Adds the windows of a part that can be in the result.
    fn select(&self, operator: &Operator, key: &GroupKey, part: &GroupPart, found: &mut SearchMatches) {
        let progress = &operator.committed;
        if matches!(operator.kind, OperatorOptions::Stateful { .. }) {
            self.select_key(operator, key, part, found);
        } else if part.has_row() && self.needs_window(key, part.bounds, progress.open_from) {
            found.read_bytes += part.size();
            found.windows.push((key.clone(), part.bounds, Some(part.clone())));
        } else if let Some(hops) = progress.panes(&operator.options)
            && !part.is_window
            && !part.bounds.is_endless()
        {
            let last = found.windows.last().filter(|(last_key, ..)| last_key == key);
            let end_from = last.map_or(0, |(_, last, _)| last.end + 1).max(progress.emitted_before);
            let windows = hops.windows(end_from.max(part.bounds.end), part.bounds.start);
            let needed = windows.filter(|bounds| self.needs_window(key, *bounds, progress.open_from));
            found.windows.extend(needed.map(|bounds| (key.clone(), bounds, None)));
        }
    }

    /// Adds the key of a stateful module, unless it has expired.
    fn select_key(&self, operator: &Operator, key: &str, part: &GroupPart, found: &mut SearchMatches) {
        let has_expired = part.bounds.end < operator.committed.open_from - operator.options.retention();
        if has_expired || part.bounds.is_waiting_record() || !self.query.matches_window(key, Bounds::ENDLESS, 0) {
            return;
        }
        found.read_bytes += part.size();
        found.keys.push(StateEntry {
            key: key.into(),
            window: None,
            timestamp: Timestamp(part.origin.newest),
            value: part.state().map(|state| Bytes::copy_from_slice(state)),
            error: None,
            open: true,
            offsets: None,
            timer: part.timer().map(Timestamp),
        });
    }

    fn evaluate(
        &mut self,
        operator: &Operator,
        calls: Calls<'_>,
        windows: Vec<(GroupKey, Bounds, Option<GroupPart>)>,
    ) -> Result<(), ModuleCallError> {
        let mut plan = Plan::default();
        let mut planned = Vec::new();
        for (key, bounds, part) in windows {
            let window = part.unwrap_or_else(|| window_of_panes(operator, &mut plan, &key, bounds));
            operator.store.check_file()?;
            window.add_row(&mut plan, &key);
            planned.push(window);
            if plan.is_full(WINDOW_PLAN_ROWS_MAX) {
                self.add_entries(operator, calls, std::mem::take(&mut plan), std::mem::take(&mut planned))?;
            }
        }
        self.add_entries(operator, calls, plan, planned)
    }

    /// Executes a plan that has one row for each window.
    fn add_entries(
        &mut self,
        operator: &Operator,
        calls: Calls<'_>,
        mut plan: Plan,
        windows: Vec<GroupPart>,
    ) -> Result<(), ModuleCallError> {
        let PlanRows { rows, errors } = plan.execute(calls, None, &[], FAILED_WINDOWS_MAX)?;
        for (index, (row, GroupPart { bounds, origin, .. })) in rows.into_iter().zip(windows).enumerate() {
            self.entries.push(StateEntry {
                key: Arc::from(&*row.key),
                window: row.window,
                timestamp: row.timestamp,
                // A copy, so that an entry does not keep the buffer of its whole call.
                value: row.value.as_deref().map(Bytes::copy_from_slice),
                error: errors.get(&index).map(ToString::to_string),
                open: bounds.end >= operator.committed.open_from,
                offsets: (origin.input_version == operator.input_version).then_some(origin.first..=origin.last),
                timer: None,
            });
        }
        self.query.keep_first(&mut self.entries);
        let count = self.entries.len();
        self.is_full = count == self.query.limit || self.query.count_fitting(&self.entries) < count;
        Ok(())
    }
}

impl SearchMatches {
    /// Counts a part, unless the step must end before it.
    fn take_room(&mut self, windows_max: usize) -> ControlFlow<Leave> {
        let is_full = self.visited + self.windows.len() >= STEP_ITEMS_MAX
            || self.windows.len() + self.keys.len() >= windows_max
            || self.read_bytes >= WINDOW_PLAN_BYTES_MAX;
        self.visited += 1;
        if is_full { Break(Leave::Scan) } else { Continue(()) }
    }
}

impl Recomputation {
    /// Begins to compute an entry of an operator with these options and this [`needs_merge`](Operator::needs_merge).
    pub fn new(options: WindowOptions, needs_merge: bool, entry: &StateEntry) -> Self {
        let all_time = Windows::Hopping { size_ms: TIME_MS_MAX, advance_ms: TIME_MS_MAX };
        let keeps_windows = needs_merge || options.windows == Windows::None;
        let (windows, offset_ms) = if keeps_windows { (options.windows, options.offset_ms) } else { (all_time, 0) };
        let kind = match windows {
            Windows::None => OperatorOptions::Subtracting,
            _ => OperatorOptions::Windows(WindowOptions { windows, offset_ms, ..options }),
        };
        Self {
            options,
            key: GroupKey::from(&*entry.key),
            bounds: Bounds::of_window(entry.window),
            operator: Operator::bounded(kind, true),
        }
    }

    /// Takes the next records between the entry's offsets. Returns the offsets of those that belong to the window. It
    /// leaves out records that make the aggregator fail, as the task did.
    ///
    /// # Errors
    /// If the aggregator cannot be called now.
    pub fn add(&mut self, calls: Calls<'_>, records: &[KeyedRecord<'_>]) -> Result<Vec<Offset>, ModuleCallError> {
        let times =
            self.bounds.start..=self.bounds.end - i64::from(matches!(self.options.windows, Windows::Hopping { .. }));
        let own = records.iter().filter(|record| {
            *record.group == *self.key && times.contains(&record.time.0) && self.options.skip_cause(record).is_none()
        });
        let own: Vec<_> = own.copied().collect();
        let mut rest = &own[..];
        let mut offsets = Vec::new();
        while !rest.is_empty() || self.operator.has_backlog() {
            let done = match self.operator.process(calls, rest) {
                Ok(outcome) => {
                    offsets.extend(rest[..outcome.used].iter().map(|record| record.offset));
                    outcome.used
                }
                Err(ProcessError::Record(_)) if !self.operator.has_backlog() => {
                    if self.options.windows == Windows::None
                        && let Err(ProcessError::Unavailable(error)) = self.operator.leave_out(calls, &rest[0])
                    {
                        return Err(error);
                    }
                    rest.partition_point(|record| record.offset == rest[0].offset)
                }
                Err(ProcessError::Record(error) | ProcessError::Unavailable(error)) => return Err(error),
            };
            rest = &rest[done..];
        }
        offsets.dedup();
        Ok(offsets)
    }

    /// The value, as JSON text; none without records or without a row.
    ///
    /// # Errors
    /// If the aggregator fails.
    pub fn value(&self, calls: Calls<'_>) -> Result<Option<Bytes>, ModuleCallError> {
        let mut plan = Plan::default();
        let store = &self.operator.store;
        let mut parts: Vec<_> = store.slots_from(0).flat_map(|slot| store.parts(slot, Bounds::ALL)).collect();
        // Hopping windows with entries have no panes.
        if let Some(whole) = parts.iter().find(|part| part.is_window && part.bounds == self.bounds) {
            parts = vec![whole];
        }
        GroupPart::merge(&mut plan, &self.key, self.bounds, parts.into_iter()).add_row(&mut plan, &self.key);
        Ok(plan.execute(calls, None, &[], 0)?.rows.pop().and_then(|row| row.value))
    }
}

/// Plans the merge of a window's committed panes. A window that has closed is stored as a whole.
fn window_of_panes(operator: &Operator, plan: &mut Plan, key: &GroupKey, bounds: Bounds) -> GroupPart {
    let mut parts = Vec::new();
    let range = Bounds::ending_in(bounds.start + 1..bounds.end + 1);
    _ = operator.store.visit_group(key, range, Values::Committed, &mut |part| {
        if bounds.contains(part.bounds) {
            parts.push(part.clone());
        }
        Continue(())
    });
    match parts.iter().find(|part| part.bounds == bounds) {
        Some(whole) => whole.clone(),
        None => GroupPart::merge(plan, key, bounds, parts.iter()),
    }
}

/// A key with the order of JSON numbers: that of doubles, and then that of the integers which round to the same double.
fn numeric_rank(json: &[u8]) -> Option<(i64, Option<i128>)> {
    let text = str::from_utf8(json).ok()?;
    let bits = text.parse::<f64>().ok()?.to_bits().cast_signed();
    Some((if bits < 0 { bits ^ i64::MAX } else { bits }, text.parse().ok()))
}
