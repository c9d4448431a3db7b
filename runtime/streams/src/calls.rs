//! Calls an aggregator for any number of groups, in calls whose size a module accepts.

use std::ops::ControlFlow::{Break, Continue};
use std::time::Duration;

use bytes::Bytes;
use levada_extension::{
    Aggregator, Entries, EntryAggregator, EntrySet, Group, Groups, ModuleCallError, ModuleResultError, Moment,
};
use levada_model::limits::{MODULE_SLICE_MS, MODULE_SLICE_RECORDS_FIRST, WINDOW_PLAN_BYTES_MAX};

use crate::types::ProcessError;

/// Enough to hide the cost of a call, and few enough for the CPU's cache.
pub(crate) const CALL_GROUPS_MAX: usize = 1_024;

/// Whether an aggregator can merge accumulators.
///
/// # Errors
/// If the call fails for another reason.
pub fn supports_merge(aggregator: &dyn Aggregator, moment: Moment) -> Result<bool, ModuleCallError> {
    match aggregator.merge(&Groups { moment, groups: Vec::new() }) {
        Ok(_) => Ok(true),
        Err(ModuleCallError::Unsupported) => Ok(false),
        Err(error) => Err(error),
    }
}

/// The error of a call for one key, with the start of that key. An invalid result keeps its type.
pub(crate) fn with_key(key: &str, error: &ModuleCallError) -> ModuleCallError {
    let key = &key[..key.floor_char_boundary(200)];
    match error {
        ModuleCallError::InvalidResult(error) => {
            ModuleResultError::OfKey { key: key.to_owned(), error: Box::new(error.clone()) }.into()
        }
        error => ModuleCallError::Failed { reason: format!("key {key:?}: {error}") },
    }
}

/// The results of several calls.
pub(crate) struct Answers<T> {
    /// The answer for each group, in order. A group that failed has the default value.
    pub(crate) items: Vec<T>,
    /// The indexes of the groups that failed, in order.
    pub(crate) failures: Vec<(usize, ModuleCallError)>,
}

/// Makes calls. It uses the memory of the groups again for the next call.
pub(crate) struct Caller {
    groups: Groups,
    spare: Vec<Group>,
}

impl Caller {
    pub(crate) fn new(moment: Moment) -> Self {
        Self { groups: Groups { moment, groups: Vec::new() }, spare: Vec::new() }
    }

    /// Calls `function` with one group for each item; `fill` gets an empty group. It repeats a call that fails with
    /// fewer groups, until it has found `failures_max` groups that fail.
    pub(crate) fn call<I, T: Default>(
        &mut self,
        items: &[I],
        failures_max: usize,
        fill: impl Fn(&I, &mut Group),
        mut function: impl FnMut(&mut Groups) -> Result<Vec<T>, ModuleCallError>,
    ) -> Result<Answers<T>, ModuleCallError> {
        let mut answers = Answers { items: Vec::with_capacity(items.len()), failures: Vec::new() };
        let mut done = 0;
        let mut size = BatchSize::default();
        while done < items.len() {
            let count = self.fill(items[done..].iter().take(size.max.min(CALL_GROUPS_MAX)), &fill);
            match function(&mut self.groups).map_err(ProcessError::from) {
                Ok(items) => answers.items.extend(items),
                Err(ProcessError::Unavailable(error)) => return Err(error),
                Err(ProcessError::Record(error)) if answers.failures.len() == failures_max => return Err(error),
                Err(ProcessError::Record(_)) if count > 1 => {
                    size.fail(count);
                    continue;
                }
                Err(ProcessError::Record(error)) => {
                    answers.items.push(T::default());
                    answers.failures.push((done, error));
                }
            }
            size.succeed(count);
            done += count;
        }
        Ok(answers)
    }

    /// Makes the groups of one call from the first items, and returns their number.
    fn fill<I>(&mut self, items: impl Iterator<Item = I>, fill: impl Fn(I, &mut Group)) -> usize {
        self.spare.append(&mut self.groups.groups);
        let mut bytes = 0;
        for item in items {
            let mut group = self.spare.pop().unwrap_or_default();
            group.key.clear();
            group.window = None;
            group.accumulators.clear();
            group.records.clear();
            fill(item, &mut group);
            bytes += group.key.len() + group.accumulators.iter().map(|bytes| bytes.len()).sum::<usize>();
            self.groups.groups.push(group);
            if bytes >= WINDOW_PLAN_BYTES_MAX {
                break;
            }
        }
        self.groups.groups.len()
    }
}

/// An aggregator with the entries that its calls change.
pub(crate) struct EntryCalls<'a> {
    pub(crate) aggregator: &'a dyn EntryAggregator,
    pub(crate) entries: &'a mut dyn Entries,
}

impl EntryCalls<'_> {
    /// Adds up to `count` entries of another set to a merged accumulator, from a key on. Returns the new accumulator,
    /// and the key of the next entry if there is one.
    pub(crate) fn add_page(
        &mut self,
        accumulator: &[u8],
        source: EntrySet,
        from: &[u8],
        count: usize,
    ) -> Result<(Bytes, Option<Bytes>), ModuleCallError> {
        let mut page = Vec::new();
        let mut bytes = 0;
        let mut next_key = None;
        self.entries.scan(source, from, &mut |key, value| {
            if page.len() == count || bytes >= WINDOW_PLAN_BYTES_MAX {
                next_key = Some(Bytes::copy_from_slice(key));
                return Break(());
            }
            bytes += key.len() + value.len();
            page.push((key.to_vec(), value.to_vec()));
            Continue(())
        });
        Ok((self.aggregator.add_entries(accumulator, &page, self.entries)?, next_key))
    }

    /// Completes a merged accumulator with the entries of one that it was merged from.
    pub(crate) fn add_all(&mut self, mut merged: Bytes, from: &[u8]) -> Result<Bytes, ModuleCallError> {
        let source = self.aggregator.set_of(from).filter(|set| Some(*set) != self.aggregator.set_of(&merged));
        let mut next_key = Some(Bytes::new());
        while let Some((source, key)) = source.zip(next_key) {
            (merged, next_key) = self.add_page(&merged, source, &key, usize::MAX)?;
        }
        Ok(merged)
    }
}

/// The size of the next batch in a search for the item that fails. It halves at a failure, and doubles again after it,
/// as far as the time of the last batch allows.
pub(crate) struct BatchSize {
    pub(crate) max: usize,
    /// The remaining items of the last batch that failed.
    suspects: usize,
}

impl Default for BatchSize {
    fn default() -> Self {
        Self { max: usize::MAX, suspects: 0 }
    }
}

impl BatchSize {
    pub(crate) fn fail(&mut self, count: usize) {
        *self = Self { max: count.div_ceil(2), suspects: count };
    }

    pub(crate) fn succeed(&mut self, count: usize) {
        self.suspects = self.suspects.saturating_sub(count);
        if self.suspects == 0 {
            self.max = self.max.saturating_mul(2);
        }
    }

    /// Begins a batch of a module at this CPU time, which is zero if it is not measured. The first batch is small,
    /// because the module may be slow.
    pub(crate) fn begin(&mut self, cpu: Duration) -> Duration {
        if self.max == usize::MAX && !cpu.is_zero() {
            self.max = MODULE_SLICE_RECORDS_FIRST;
        }
        cpu
    }

    /// Makes the next batch fit a time slice, given that `count` items have taken `time`.
    pub(crate) fn fit(&mut self, count: usize, time: Duration) {
        let slice_us = u128::from(MODULE_SLICE_MS) * 1_000;
        if let Some(fitting) = (slice_us * count.max(1) as u128).checked_div(time.as_micros()) {
            self.max = fitting.clamp(1, self.max as u128) as usize;
        }
    }
}
