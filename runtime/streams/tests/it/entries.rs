//! Entries change no row: an aggregator that keeps its values in entries is compared with the same one without them.

use std::collections::BTreeMap;
use std::ops::ControlFlow::Continue;

use bytes::Bytes;
use levada_extension::{Aggregator, CallBatch, Entries, EntryAggregator, EntrySet, Groups, ModuleCallError};
use levada_soak::quick_or_full;
use levada_streams::{Emit, Grace, OperatorOptions, Recomputation, WindowOptions, Windows};
use proptest::collection::vec;
use proptest::prelude::*;
use proptest::sample::select;
use proptest::test_runner::RngSeed;
use serde::{Deserialize, Serialize};

use crate::random_runs::{evictions, options, run_schedule, schedule};
use crate::sql_aggregates::table_changes;
use crate::support::{Event, HOPPING, Task, all, calls, events, keyed, with_roles};

/// The first byte of the keys of entries in the file.
const ENTRIES_TABLE: u8 = 3;

/// Says how often each value is in a group. With entries, a group with two values gets a set. The value `fail` fails.
struct Tally {
    has_entries: bool,
}

const WITH_ENTRIES: Tally = Tally { has_entries: true };
const WITHOUT_ENTRIES: Tally = Tally { has_entries: false };

/// With a set, `counts` is only a copy for the result, which each call reads again from the entries.
#[derive(Default, Serialize, Deserialize)]
struct Accumulator {
    set: Option<u64>,
    counts: BTreeMap<String, u8>,
}

type MaybeEntries<'a, 'b> = &'a mut Option<&'b mut dyn Entries>;

impl Accumulator {
    fn read(bytes: &[u8]) -> Self {
        serde_json::from_slice(bytes).expect("an accumulator")
    }

    fn set(&self) -> Option<EntrySet> {
        self.set.map(|number| EntrySet(number.try_into().expect("a set")))
    }

    fn add(&mut self, value: &str, change: i8, entries: MaybeEntries<'_, '_>) {
        let Some(set) = self.set() else {
            let count = self.counts.remove(value).unwrap_or(0).saturating_add_signed(change);
            if count > 0 {
                self.counts.insert(value.to_owned(), count);
            }
            if self.counts.len() >= 2
                && let Some(entries) = entries.as_mut()
            {
                let set = entries.create();
                self.counts.iter().for_each(|(value, count)| entries.put(set, value.as_bytes(), &[*count]));
                self.set = Some(set.0.get());
            }
            return;
        };
        let entries = entries.as_mut().expect("a call with entries");
        match entries.get(set, value.as_bytes()).map_or(0, |count| count[0]).saturating_add_signed(change) {
            0 => entries.delete(set, value.as_bytes()),
            count => entries.put(set, value.as_bytes(), &[count]),
        }
    }

    fn write(&mut self, entries: MaybeEntries<'_, '_>) -> Bytes {
        if let Some(set) = self.set() {
            self.counts.clear();
            entries.as_ref().expect("a call with entries").scan(set, b"", &mut |value, count| {
                let value = String::from_utf8_lossy(value).into_owned();
                assert!(self.counts.last_key_value().is_none_or(|(last, _)| *last < value), "the order of a scan");
                self.counts.insert(value, count[0]);
                Continue(())
            });
        }
        serde_json::to_vec(self).expect("JSON").into()
    }
}

impl Aggregator for Tally {
    fn state_version(&self) -> u32 {
        1
    }

    fn fold(&self, groups: &Groups, batch: &CallBatch, each_record: bool) -> Result<Vec<Bytes>, ModuleCallError> {
        change(groups, batch, each_record, 1, &mut None)
    }

    fn result(&self, groups: &Groups) -> Result<Vec<Option<Bytes>>, ModuleCallError> {
        let counts = groups.groups.iter().map(|group| Accumulator::read(&group.accumulators[0]).counts);
        Ok(counts.map(|counts| Some(serde_json::to_vec(&counts).expect("JSON").into())).collect())
    }

    fn merge(&self, groups: &Groups) -> Result<Vec<Bytes>, ModuleCallError> {
        Ok(merge(groups, &mut None))
    }

    fn subtract(&self, groups: &Groups, batch: &CallBatch) -> Result<Vec<Bytes>, ModuleCallError> {
        change(groups, batch, false, -1, &mut None)
    }

    fn migrate(&self, _: u32, _: &Groups) -> Result<Vec<Bytes>, ModuleCallError> {
        Err(ModuleCallError::Unsupported)
    }

    fn as_entry_aggregator(&self) -> Option<&dyn EntryAggregator> {
        self.has_entries.then_some(self)
    }
}

impl EntryAggregator for Tally {
    fn set_of(&self, accumulator: &[u8]) -> Option<EntrySet> {
        Accumulator::read(accumulator).set()
    }

    fn fold_with(
        &self,
        groups: &Groups,
        batch: &CallBatch,
        each_record: bool,
        entries: &mut dyn Entries,
    ) -> Result<Vec<Bytes>, ModuleCallError> {
        change(groups, batch, each_record, 1, &mut Some(entries))
    }

    fn subtract_with(
        &self,
        groups: &Groups,
        batch: &CallBatch,
        entries: &mut dyn Entries,
    ) -> Result<Vec<Bytes>, ModuleCallError> {
        change(groups, batch, false, -1, &mut Some(entries))
    }

    fn merge_with(&self, groups: &Groups, entries: &mut dyn Entries) -> Result<Vec<Bytes>, ModuleCallError> {
        Ok(merge(groups, &mut Some(entries)))
    }

    fn add_entries(
        &self,
        accumulator: &[u8],
        added: &[(Vec<u8>, Vec<u8>)],
        entries: &mut dyn Entries,
    ) -> Result<Bytes, ModuleCallError> {
        let mut merged = Accumulator::read(accumulator);
        let entries = &mut Some(entries);
        for (value, count) in added {
            merged.add(&String::from_utf8_lossy(value), count[0].cast_signed(), entries);
        }
        Ok(merged.write(entries))
    }
}

proptest! {
    #![proptest_config(ProptestConfig { cases: quick_or_full(32, 256), rng_seed: RngSeed::Fixed(1), ..ProptestConfig::default() })]

    #[test]
    fn windows_give_the_same_rows_with_entries_and_leave_none_behind(
        options in prop_oneof![options(), sessions()], input in repeated_values(),
        schedule in schedule(), evictions in evictions(),
        rows_max in select(&[1, 2, 1_000][..]),
    ) {
        let records = keyed(&input);
        let kind = OperatorOptions::Query(options);
        let expected = run_schedule(&mut Task::with(kind, false), &WITHOUT_ENTRIES, &records, &[], &[], 1_000).rows;
        let mut task = Task::with(kind, true);
        assert_eq!(run_schedule(&mut task, &WITH_ENTRIES, &records, &schedule, &evictions, rows_max).rows, expected);
        if options.windows != Windows::None {
            task.lines(&WITH_ENTRIES, &keyed(&events("last@100000")));
            assert_no_entries(&mut task);
        }
    }

    #[test]
    fn subtractions_give_the_same_rows_with_entries_and_leave_none_behind(
        text in table_changes(), schedule in schedule(), evictions in evictions(),
    ) {
        let records = with_roles(&text);
        let expected = Task::with(OperatorOptions::Subtracting, true).lines(&WITHOUT_ENTRIES, &records);
        let mut task = Task::with(OperatorOptions::Subtracting, true);
        assert_eq!(run_schedule(&mut task, &WITH_ENTRIES, &records, &schedule, &evictions, 1_000).rows, expected);
        for row in text.split_whitespace().filter_map(|record| record.strip_prefix("+:")) {
            if text.matches(row).count() == 1 {
                task.lines(&WITH_ENTRIES, &with_roles(&format!("-:{row}")));
            }
        }
        assert_no_entries(&mut task);
    }
}

#[test]
fn two_large_sessions_merge_in_steps_and_queries_show_them_until_the_last_one() {
    let options = WindowOptions {
        windows: Windows::Session { gap_ms: 5 },
        grace: Grace::EventTime(99),
        emit: Emit::Changes,
        offset_ms: 0,
    };
    let mut task = Task::with(OperatorOptions::Query(options), true);
    task.lines(&WITH_ENTRIES, &keyed(&events("k@0=a k@0=b k@0=c k@0=d k@10=c k@10=e k@10=f")));
    task.commit(b"");
    let sessions = task.search(&WITH_ENTRIES, all());
    task.operator.set_plan_rows_max(1);
    let outcome = task.operator.process(calls(&WITH_ENTRIES), &keyed(&events("k@5=g"))).expect("an outcome");
    assert_eq!((outcome.used, outcome.rows.len()), (1, 0));
    for _ in 0..2 {
        task.operator.set_plan_rows_max(1);
        assert_eq!(task.operator.process(calls(&WITH_ENTRIES), &[]).expect("a step").rows, []);
        task.commit(b"");
        task.restart().expect("a valid log");
        assert_eq!(task.search(&WITH_ENTRIES, all()), sessions);
    }
    let merged = r#"k 0..10 {"a":1,"b":1,"c":2,"d":1,"e":1,"f":1,"g":1}@10"#;
    assert_eq!(task.lines(&WITH_ENTRIES, &[]), ["k 0..0 null@0", "k 10..10 null@10", merged]);
}

#[test]
fn a_hopping_window_with_entries_is_computed_again_from_its_records() {
    let options = WindowOptions { windows: HOPPING, grace: Grace::EventTime(0), emit: Emit::Final, offset_ms: 0 };
    let mut task = Task::with(OperatorOptions::Query(options), true);
    let input = events("k@6=a k@7=b k@11=c");
    task.lines(&WITH_ENTRIES, &keyed(&input));
    task.commit(b"");
    let entry = task.search(&WITH_ENTRIES, all()).remove(1);
    let mut again = Recomputation::new(options, true, &entry);
    again.add(calls(&WITH_ENTRIES), &keyed(&input)).expect("offsets");
    assert_eq!(again.value(calls(&WITH_ENTRIES)), Ok(Some(r#"{"a":1,"b":1,"c":1}"#.into())));
}

/// Neither in the task's own file, nor in one that a restore from the log makes.
fn assert_no_entries(task: &mut Task) {
    task.commit(b"");
    for _ in 0..2 {
        task.evict(usize::MAX);
        assert!(task.file.lock().values.keys().all(|key| key[0] != ENTRIES_TABLE));
        task.lose_file();
        task.restart().expect("a valid log");
    }
}

fn sessions() -> impl Strategy<Value = WindowOptions> {
    (2..6_i64, select(&[12, 200][..]), select(&[Emit::Changes, Emit::Final][..])).prop_map(
        |(gap_ms, grace_ms, emit)| WindowOptions {
            windows: Windows::Session { gap_ms },
            grace: Grace::EventTime(grace_ms),
            emit,
            offset_ms: 0,
        },
    )
}

/// Many records share their times, and some fall between sessions.
fn repeated_values() -> impl Strategy<Value = Vec<Event>> {
    let steps = select(&[0, 0, 0, 0, 6][..]);
    let delays = select(&[0, 0, 0, 3, 9][..]);
    let values = select(&["a", "b", "c", "d", "e", "f", "g", "h", "fail"][..]);
    vec((select(&["k", "k", "k", "l"][..]), steps, delays, values), 0..60).prop_map(|events| {
        let mut now = 10;
        let events = events.into_iter().map(|(key, step, delay, value)| {
            now += step;
            (key.to_owned(), now - delay, Some(value.to_owned()))
        });
        events.collect()
    })
}

fn change(
    groups: &Groups,
    batch: &CallBatch,
    each_record: bool,
    change: i8,
    entries: MaybeEntries<'_, '_>,
) -> Result<Vec<Bytes>, ModuleCallError> {
    let records = batch.records().collect::<Result<Vec<_>, _>>()?;
    let mut answers = Vec::new();
    for group in &groups.groups {
        let mut accumulator = group.accumulators.first().map(|bytes| Accumulator::read(bytes)).unwrap_or_default();
        for index in &group.records {
            let value = String::from_utf8_lossy(records[*index as usize].value.expect("a value"));
            // After a failure of the file, a value that was added is missing.
            let is_missing = change < 0
                && accumulator
                    .set()
                    .zip(entries.as_ref())
                    .is_some_and(|(set, entries)| entries.get(set, value.as_bytes()).is_none());
            if value == "fail" || is_missing {
                return Err(ModuleCallError::Failed { reason: value.into_owned() });
            }
            accumulator.add(&value, change, entries);
            if each_record {
                answers.push(accumulator.write(entries));
            }
        }
        if !each_record {
            answers.push(accumulator.write(entries));
        }
    }
    Ok(answers)
}

fn merge(groups: &Groups, entries: MaybeEntries<'_, '_>) -> Vec<Bytes> {
    let merged = groups.groups.iter().map(|group| {
        let mut all: Vec<_> = group.accumulators.iter().map(|bytes| Accumulator::read(bytes)).collect();
        all.sort_by_key(|accumulator| (accumulator.set.is_some(), accumulator.counts.len()));
        let mut merged = all.pop().expect("an accumulator");
        for (value, count) in all.iter().filter(|other| other.set.is_none()).flat_map(|other| &other.counts) {
            merged.add(value, count.cast_signed(), entries);
        }
        merged.write(entries)
    });
    merged.collect()
}
