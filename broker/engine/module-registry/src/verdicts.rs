//! Verdicts of a transform on any number of records: in calls that are not too large, and in jobs that are not too
//! long.
//!
//! A job judges records for 20 to 50 ms of CPU time (a time slice), and leaves the others to the next job, so that
//! other modules run between the two. Not here: when a job runs (the host), and what happens to records on which a
//! module fails (the callers).

use std::iter;
use std::ops::Range;
use std::time::Duration;

use levada_extension::{
    CallBatch, EmittedRecord, MalformedRecord, ModuleCallError, ModuleResultLimits, Transform, Verdict, WithExceptions,
    check_verdicts,
};
use levada_model::limits::{MODULE_CALL_BYTES_MAX, MODULE_CALL_RECORDS_MAX, MODULE_OUTPUT_BYTES_MAX, MODULE_SLICE_MS};

const SLICE: Duration = Duration::from_millis(MODULE_SLICE_MS);
/// A slice ends here: the rest of it is too short for another call.
const ENOUGH: Duration = Duration::from_millis(MODULE_SLICE_MS * 2 / 3);
/// A call has at most this many times the records of all calls before it, since the next records may take longer.
const GROWTH_MAX: usize = 16;

/// A verdict for each record. A batch that is too large for one call is split in halves.
///
/// # Errors
/// When a call returns no usable result.
pub fn judge(transform: &dyn Transform, batch: &CallBatch) -> Result<Vec<Verdict>, ModuleCallError> {
    judge_each(transform, batch)?.into_result()
}

/// Like [`judge`], but still returns the other verdicts when a script throws on some records.
///
/// # Errors
/// When a call returns no usable result.
pub fn judge_each(
    transform: &dyn Transform,
    batch: &CallBatch,
) -> Result<WithExceptions<Vec<Verdict>>, ModuleCallError> {
    let count = batch.record_count();
    let bytes: usize = batch.sections.iter().map(|section| section.records.len()).sum();
    // Half, since the module gets the records in a slightly larger form.
    let is_large = count > MODULE_CALL_RECORDS_MAX || bytes > MODULE_CALL_BYTES_MAX / 2;
    if is_large && count > 1 {
        return judge_halves(transform, batch);
    }
    match transform.transform_each(batch) {
        Err(ModuleCallError::TooLarge { .. }) if count > 1 => judge_halves(transform, batch),
        result => {
            let WithExceptions { results, exceptions } = result?;
            check_verdicts(&results, count, &ModuleResultLimits::of_any_use())?;
            Ok(WithExceptions { results: results.into_each(count), exceptions })
        }
    }
}

fn judge_halves(transform: &dyn Transform, batch: &CallBatch) -> Result<WithExceptions<Vec<Verdict>>, ModuleCallError> {
    let (front, back) = batch.halves()?;
    let mut verdicts = judge_each(transform, &front)?;
    verdicts.append(judge_each(transform, &back)?);
    Ok(verdicts)
}

/// Verdicts on the first records of a batch.
pub struct JudgedFront {
    /// The verdict on each of these records, in order.
    pub verdicts: Vec<Verdict>,
    /// Why the module fails on the next record; `None` if all records have a verdict, or the time or memory of the job
    /// is used up.
    pub fault: Option<ModuleCallError>,
    /// The records for the next job.
    pub rest: Option<CallBatch>,
}

/// Runs [`judge`] on as many of the first records as a time slice and the memory for outputs allow. If a call fails,
/// the parts become smaller, down to the record on which the module fails, or until there is no room for a further
/// call.
pub fn judge_front(transform: &dyn Transform, cpu: &dyn Fn() -> Duration, batch: CallBatch) -> JudgedFront {
    let mut slice = TimeSlice::new(cpu, batch, transform.first_call_records());
    let mut verdicts = Vec::new();
    let mut emitted_bytes = 0;
    loop {
        let part = match slice.next_call() {
            Ok(Some(part)) => part,
            Ok(None) => return JudgedFront { verdicts, fault: None, rest: slice.into_rest() },
            Err(error) => return JudgedFront { verdicts, fault: Some(error.into()), rest: None },
        };
        let count = part.record_count();
        let parts = in_parts(count, |records| {
            let (front, _) = part.split_at(records.end)?;
            let (_, part) = front.split_at(records.start)?;
            judge_each(transform, &part)
        });
        for (records, result) in parts {
            match result {
                Ok(WithExceptions { results, exceptions }) => {
                    if let Some(first) = exceptions.first() {
                        verdicts.extend(results.into_iter().take(first.index));
                        return JudgedFront {
                            verdicts,
                            fault: Some(ModuleCallError::Exceptions(exceptions)),
                            rest: None,
                        };
                    }
                    emitted_bytes += results.iter().map(emitted_memory).sum::<usize>();
                    verdicts.extend(results);
                }
                Err(fault) => return JudgedFront { verdicts, fault: Some(fault), rest: None },
            }
            let is_whole = records.end == count;
            if emitted_bytes < MODULE_OUTPUT_BYTES_MAX && (is_whole || !slice.is_over()) {
                continue;
            }
            if !is_whole {
                match part.split_at(records.end) {
                    Ok((_, rest)) => slice.put_back(rest),
                    Err(error) => return JudgedFront { verdicts, fault: Some(error.into()), rest: None },
                }
            }
            return JudgedFront { verdicts, fault: None, rest: slice.into_rest() };
        }
    }
}

/// The memory of the records that a verdict emits.
fn emitted_memory(verdict: &Verdict) -> usize {
    match verdict {
        Verdict::Emit(emitted) => emitted.iter().map(|record| size_of::<EmittedRecord>() + record.given_bytes()).sum(),
        Verdict::Pass | Verdict::Drop | Verdict::Reject(_) => 0,
    }
}

/// Calls `call` for `count` records. A call that fails is repeated for each half, and so on. Returns the parts with
/// their results, in order. A fault is about one record; only [`ModuleCallError::Busy`] is about a part, which is not
/// repeated.
pub fn in_parts<R>(
    count: usize,
    mut call: impl FnMut(Range<usize>) -> Result<R, ModuleCallError>,
) -> impl Iterator<Item = (Range<usize>, Result<R, ModuleCallError>)> {
    let mut parts: Vec<_> = iter::once(0..count).collect();
    iter::from_fn(move || {
        loop {
            let part = parts.pop()?;
            match call(part.clone()) {
                Err(fault) if part.len() > 1 && !matches!(fault, ModuleCallError::Busy(_)) => {
                    let middle = part.start + part.len() / 2;
                    parts.extend([middle..part.end, part.start..middle]);
                }
                result => return Some((part, result)),
            }
        }
    })
}

/// The records of one job, in calls that grow while the records take little time.
pub struct TimeSlice<'a> {
    /// The CPU time of this thread.
    cpu: &'a dyn Fn() -> Duration,
    /// The CPU time at the beginning; `None` until it is needed.
    began: Option<Duration>,
    /// The records of the first call.
    first_records: usize,
    judged: usize,
    rest: Option<CallBatch>,
}

impl<'a> TimeSlice<'a> {
    /// `cpu` returns the CPU time of this thread. The first call has at most `first_records`.
    pub fn new(cpu: &'a dyn Fn() -> Duration, batch: CallBatch, first_records: usize) -> Self {
        Self { cpu, began: None, first_records, judged: 0, rest: Some(batch) }
    }

    /// The records of the next call; none if no records are left, or the slice is over.
    ///
    /// # Errors
    /// When one of them is malformed.
    pub fn next_call(&mut self) -> Result<Option<CallBatch>, MalformedRecord> {
        let Some(rest) = self.rest.take() else { return Ok(None) };
        let records_max = match self.began {
            Some(began) => {
                let used = (self.cpu)().saturating_sub(began);
                if used >= ENOUGH {
                    self.rest = Some(rest);
                    return Ok(None);
                }
                records_within(SLICE - used, self.judged, used)
            }
            None => self.first_records,
        };
        let count = rest.record_count();
        if count <= records_max {
            self.judged += count;
            return Ok(Some(rest));
        }
        // A job with a single call does not need the time.
        self.began.get_or_insert_with(self.cpu);
        let (front, back) = rest.split_at(records_max)?;
        self.judged += records_max;
        self.rest = Some(back);
        Ok(Some(front))
    }

    /// Whether the slice is over after a part of a call's records. The time begins here if it has not begun.
    fn is_over(&mut self) -> bool {
        let now = (self.cpu)();
        now.saturating_sub(*self.began.get_or_insert(now)) >= ENOUGH
    }

    /// Returns the last records of a call, which were not judged.
    fn put_back(&mut self, mut records: CallBatch) {
        if let Some(rest) = self.rest.take() {
            records.sections.extend(rest.sections);
        }
        self.rest = Some(records);
    }

    /// The records that are left.
    pub fn into_rest(self) -> Option<CallBatch> {
        self.rest
    }
}

/// How many records can be judged in `time`, if `judged` records took `took`.
fn records_within(time: Duration, judged: usize, took: Duration) -> usize {
    let at_this_pace = time.as_nanos() * judged as u128 / took.as_nanos().max(1);
    usize::try_from(at_this_pace).unwrap_or(usize::MAX).clamp(1, GROWTH_MAX * judged)
}

#[cfg(test)]
mod tests {
    use std::cell::Cell;

    use bytes::Bytes;
    use levada_extension::{CallSection, EmittedPart, Moment, Verdicts};
    use levada_model::{PartitionIndex, Record, Timestamp, TopicName};

    use super::*;

    fn batch(records: usize) -> CallBatch {
        let records = vec![(Timestamp(1), Record::default()); records];
        let topic = TopicName::new("t").expect("a name");
        let sections = vec![CallSection::unstored(topic, PartitionIndex(0), &records)];
        CallBatch { moment: Moment { time: Timestamp(1), seed: 0 }, sections }
    }

    /// Emits this value for a record, and fails for more than one at once.
    struct OneByOne(Bytes);

    impl Transform for OneByOne {
        fn transform(&self, batch: &CallBatch) -> Result<Verdicts, ModuleCallError> {
            if batch.record_count() > 1 {
                return Err(ModuleCallError::Unsupported);
            }
            let value = EmittedPart::Given(Some(self.0.clone()));
            let emitted = EmittedRecord { value, ..EmittedRecord::default() };
            Ok(Verdicts::Each(vec![Verdict::Emit(vec![emitted])]))
        }
    }

    /// How many of a hundred records each job judges.
    fn jobs(value_bytes: usize, cpu: &dyn Fn() -> Duration) -> Vec<usize> {
        let transform = OneByOne(vec![b'x'; value_bytes].into());
        let mut rest = Some(batch(100));
        let mut jobs = Vec::new();
        while let Some(batch) = rest {
            let front = judge_front(&transform, cpu, batch);
            assert!(front.fault.is_none());
            jobs.push(front.verdicts.len());
            rest = front.rest;
        }
        assert_eq!(jobs.iter().sum::<usize>(), 100);
        jobs
    }

    #[test]
    fn a_job_whose_records_are_judged_one_by_one_ends_with_its_time_and_its_memory() {
        assert_eq!(jobs(1, &|| Duration::ZERO), [100]);
        let memory = jobs(MODULE_OUTPUT_BYTES_MAX / 3, &|| Duration::ZERO);
        assert!(memory.iter().all(|judged| *judged <= 3), "{memory:?}");
        let used = Cell::new(Duration::ZERO);
        let time = jobs(1, &|| {
            used.set(used.get() + Duration::from_millis(10));
            used.get()
        });
        assert!(time.iter().all(|judged| *judged <= 3), "{time:?}");
    }

    #[test]
    fn each_record_that_fails_is_found_and_all_others_have_a_result() {
        let bad = [0, 41, 42, 99];
        let mut calls = 0;
        let parts = in_parts(100, |part| {
            calls += 1;
            let fails = part.clone().any(|record| bad.contains(&record));
            if fails { Err(ModuleCallError::Unsupported) } else { Ok(part.len()) }
        });
        let parts: Vec<_> = parts.collect();
        let failed: Vec<_> = parts.iter().filter(|(_, result)| result.is_err()).map(|(part, _)| part.clone()).collect();
        assert_eq!(failed, bad.map(|record| record..record + 1));
        assert!(parts.windows(2).all(|pair| pair[0].0.end == pair[1].0.start), "in order, none left out: {parts:?}");
        assert_eq!((parts[0].0.start, parts[parts.len() - 1].0.end), (0, 100));
        assert!(calls <= 2 * 7 * bad.len(), "{calls} calls");
    }

    /// The calls of each job, if every record takes `each`.
    fn calls(records: usize, each: Duration) -> Vec<Vec<usize>> {
        let cpu = Cell::new(Duration::from_secs(7));
        let mut rest = Some(batch(records));
        let mut jobs = Vec::new();
        while let Some(batch) = rest {
            let clock = || cpu.get();
            let mut slice = TimeSlice::new(&clock, batch, levada_model::limits::MODULE_SLICE_RECORDS_FIRST);
            let mut calls = Vec::new();
            while let Some(part) = slice.next_call().expect("sound records") {
                cpu.set(cpu.get() + each * u32::try_from(part.record_count()).expect("few"));
                calls.push(part.record_count());
            }
            rest = slice.into_rest();
            jobs.push(calls);
        }
        jobs
    }

    /// The time of these calls, if every record takes `each`.
    fn duration(calls: &[usize], each: Duration) -> Duration {
        each * u32::try_from(calls.iter().sum::<usize>()).expect("few")
    }

    #[test]
    fn records_that_take_little_time_are_judged_in_one_job_and_few_calls() {
        assert_eq!(calls(64, Duration::from_millis(9)), [[64]]);
        assert_eq!(calls(10_000, Duration::from_nanos(100)), [[64, 1_024, 8_912]]);
        assert_eq!(calls(10_000, Duration::ZERO), [[64, 1_024, 8_912]]);
    }

    #[test]
    fn records_that_take_long_are_judged_in_jobs_of_one_slice() {
        for micros in [10, 50, 100, 200, 500, 1_000] {
            let each = Duration::from_micros(micros);
            let jobs = calls(10_000, each);
            assert_eq!(jobs.iter().flatten().sum::<usize>(), 10_000);
            let (last, whole) = jobs.split_last().expect("there are some");
            let is_one_slice = whole.iter().all(|calls| (ENOUGH..=3 * SLICE).contains(&duration(calls, each)));
            assert!(is_one_slice, "{micros} µs: {jobs:?}");
            assert!(duration(last, each) <= 3 * SLICE, "{micros} µs: {last:?}");
        }
    }
}
