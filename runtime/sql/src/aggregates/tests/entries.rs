//! The calls with entries, against the plain calls, and what they cost.

use std::cell::Cell;
use std::collections::BTreeMap;
use std::num::NonZeroU64;

use bytes::Bytes;
use levada_extension::{Aggregator, Entries, EntryAggregator, EntrySet, NativeAggregator, VisitEntry};
use levada_model::Offset;
use serde_json::json;

use super::keys::json_of;
use super::{MOMENT, aggregator, batch, below, fold, generators, group, plan, row, subtract};
use crate::aggregates::SqlAggregator;
use crate::faults::Faults;
use crate::limits::SQL_VALUE_BYTES_MAX;
use crate::syntax::parse_type;
use crate::time_order::TEXT_ORDER;

/// A key and its value.
type Entry = (Vec<u8>, Vec<u8>);

/// Sets that count their calls. A deleted key stays, and scans must pass it.
#[derive(Default)]
pub(super) struct Sets {
    sets: Vec<BTreeMap<Vec<u8>, Option<Vec<u8>>>>,
    gets: Cell<usize>,
    writes: usize,
    scanned: Cell<usize>,
}

impl Entries for Sets {
    fn create(&mut self) -> EntrySet {
        self.sets.push(BTreeMap::new());
        EntrySet(NonZeroU64::new(self.sets.len() as u64).expect("it is not empty"))
    }

    fn get(&self, set: EntrySet, key: &[u8]) -> Option<Vec<u8>> {
        self.gets.update(|gets| gets + 1);
        self.sets[index(set)].get(key)?.clone()
    }

    fn put(&mut self, set: EntrySet, key: &[u8], value: &[u8]) {
        self.writes += 1;
        let old = self.sets[index(set)].insert(key.to_vec(), Some(value.to_vec()));
        assert_ne!(old.flatten().as_deref(), Some(value), "a put changes nothing");
    }

    fn delete(&mut self, set: EntrySet, key: &[u8]) {
        self.writes += 1;
        assert!(self.sets[index(set)].insert(key.to_vec(), None).flatten().is_some(), "a delete changes nothing");
    }

    fn scan(&self, set: EntrySet, from: &[u8], visit: VisitEntry<'_>) {
        for (key, value) in self.sets[index(set)].range(from.to_vec()..) {
            self.scanned.update(|scanned| scanned + 1);
            if value.as_ref().is_some_and(|value| visit(key, value).is_break()) {
                return;
            }
        }
    }
}

impl Sets {
    pub(super) fn fold(&mut self, sql: &SqlAggregator, start: &[Bytes], values: &[impl ToString]) -> Bytes {
        sql.fold_with(&group(start, values.len()), &batch(0, values), false, self).expect("it folds").remove(0)
    }

    pub(super) fn subtract(&mut self, sql: &SqlAggregator, from: Bytes, values: &[impl ToString]) -> Bytes {
        sql.subtract_with(&group(&[from], values.len()), &batch(0, values), self).expect("it subtracts").remove(0)
    }

    /// The merged accumulator, and the entries that it lacks.
    pub(super) fn merge(&mut self, sql: &SqlAggregator, parts: &[Bytes]) -> (Bytes, Vec<Entry>) {
        let mut sets: Vec<_> = parts.iter().filter_map(|part| Some((sql.set_of(part)?, self.of(sql, part)))).collect();
        let largest = sets.iter().map(|(_, entries)| entries.len()).max();
        let merged = sql.merge_with(&group(parts, 0), self).expect("it merges").remove(0);
        let kept = sets.iter().position(|(set, _)| Some(*set) == sql.set_of(&merged));
        assert_eq!(kept.map(|kept| sets.remove(kept).1.len()), largest);
        assert!(sets.iter().all(|(set, entries)| self.entries(*set) == *entries), "another set has changed");
        (merged, sets.into_iter().flat_map(|(_, entries)| entries).collect())
    }

    pub(super) fn of(&self, sql: &SqlAggregator, accumulator: &[u8]) -> Vec<(Vec<u8>, Vec<u8>)> {
        sql.set_of(accumulator).map(|set| self.entries(set)).unwrap_or_default()
    }

    fn entries(&self, set: EntrySet) -> Vec<(Vec<u8>, Vec<u8>)> {
        self.sets[index(set)].iter().filter_map(|(key, value)| Some((key.clone(), value.clone()?))).collect()
    }
}

fn index(set: EntrySet) -> usize {
    set.0.get() as usize - 1
}

const CALLS: &str = "COUNT(*), COUNT_DISTINCT(x), MIN(x), MAX(x), TOPK(x, 4), TOPKDISTINCT(x, 40), TOPK(x, 1, 2), \
    COUNT_DISTINCT(x IS NULL)";
const TYPES: [&str; 6] = ["JSON", "INT", "DOUBLE", "STRING", "STRUCT<a JSON, b BOOLEAN>", "ARRAY<JSON>"];

#[test]
fn folds_and_subtractions_give_the_rows_and_the_warnings_of_plain_lists() {
    for (seed, mut random) in generators() {
        let ty = TYPES[usize::from(seed) % TYPES.len()];
        let plain = aggregator(ty, CALLS, true);
        let sql = aggregator(ty, CALLS, true);
        let ty = parse_type(ty).expect("a type");
        let mut sets = Sets::default();

        // The group begins without entries, as below their feature level.
        let mut rows: Vec<_> = (0..below(&mut random, 120)).map(|_| json_of(&ty, &mut random)).collect();
        let mut expected = fold(&plain, &[], &batch(0, &rows)).expect("it folds");
        let mut actual = expected.clone();
        plain.take_faults();
        for step in 0.. {
            let count = 1 + below(&mut random, 12);
            if step < 50 && below(&mut random, 5) > 0 {
                let added: Vec<_> = (0..count).map(|_| json_of(&ty, &mut random)).collect();
                let batch = batch(0, &added);
                let all_expected = plain.fold(&group(&[expected], count), &batch, true).expect("it folds");
                let all = sql.fold_with(&group(&[actual], count), &batch, true, &mut sets).expect("it folds");
                assert_eq!(row(&sql, all[0].clone()), row(&plain, all_expected[0].clone()), "seed {seed}");
                (expected, actual) = (all_expected[count - 1].clone(), all[count - 1].clone());
                rows.extend(added);
            } else if step >= 50 && rows.is_empty() {
                break;
            } else {
                let removed = (0..count.min(rows.len())).map(|_| rows.swap_remove(below(&mut random, rows.len())));
                let removed: Vec<_> = removed.collect();
                expected = subtract(&plain, expected, &batch(0, &removed)).expect("it subtracts");
                actual = sets.subtract(&sql, actual, &removed);
            }
            assert_eq!(row(&sql, actual.clone()), row(&plain, expected.clone()), "seed {seed}, step {step}");
            assert_eq!(sql.take_faults().of_records, plain.take_faults().of_records, "seed {seed}, step {step}");
        }
        assert_eq!((sets.sets.len(), sets.of(&sql, &actual)), (1, Vec::new()), "seed {seed}");
    }
}

#[test]
fn merges_and_states_in_memory_give_the_rows_of_plain_lists() {
    for (seed, mut random) in generators() {
        // Only streams have sessions. For a table, a merge may show another one of two equal values.
        let sql = match seed % 4 {
            0 => aggregator("INT", CALLS, true),
            _ => aggregator("JSON", &format!("{CALLS}, COLLECT_SET(x), AVG(x)"), false),
        };
        let ty = &sql.layout().lists[0].ty;
        let mut sets = Sets::default();
        let mut plain_parts = Vec::new();
        let mut parts = Vec::new();
        let mut rows = Vec::new();
        for _ in 0..2 + below(&mut random, 3) {
            let count = [3, 30, 60, 200][below(&mut random, 4)];
            let values: Vec<_> = (0..count).map(|_| json_of(ty, &mut random)).collect();
            let plain = fold(&sql, &[], &batch(0, &values)).expect("it folds");
            parts.push(if below(&mut random, 4) == 0 { plain.clone() } else { sets.fold(&sql, &[], &values) });
            plain_parts.push(plain);
            rows.extend(values);
        }
        let mut expected = sql.merge(&group(&plain_parts, 0)).expect("it merges").remove(0);
        let (mut actual, lacking) = sets.merge(&sql, &parts);
        for step in lacking.chunks(25) {
            let later = [json_of(ty, &mut random)];
            expected = fold(&sql, &[expected], &batch(0, &later)).expect("it folds");
            actual = sets.fold(&sql, &[actual], &later);
            actual = sql.add_entries(&actual, step, &mut sets).expect("it adds");
            rows.extend(later);
        }
        let expected = row(&sql, expected);
        assert_eq!(row(&sql, actual.clone()), expected, "seed {seed}");
        if sql.layout().subtracts {
            let rest = sets.subtract(&sql, actual, &rows[5..]);
            assert_eq!(row(&sql, rest), row(&sql, fold(&sql, &[], &batch(0, &rows[..5])).expect("it folds")));
        }

        let mut state = sql.new_state();
        let mut faults = Faults::new(MOMENT.time);
        for value in &rows {
            let text = format!(r#"{{"x":{value}}}"#);
            sql.add(&mut state, text.as_bytes(), Offset(0), &mut Vec::new(), &mut faults).expect("it adds");
        }
        assert_eq!(sql.finish(&state, "[]", None, &mut faults), Ok(Some(expected.into())), "seed {seed}");
    }
}

#[test]
fn a_record_costs_a_few_calls_in_any_order() {
    const COUNT: usize = 1_500;
    let orders: [fn(usize) -> usize; 4] = [
        |index| index,
        |index| COUNT - 1 - index,
        |index| index * 611 % COUNT,
        // The first value stays, and each refill would pass all deleted keys if it began there.
        |index| (index + 1) % COUNT,
    ];
    for call in ["COUNT_DISTINCT(x)", "MIN(x)", "TOPK(-x, 3)", "SUM(DISTINCT x)", "MEDIAN(x)"] {
        let sql = aggregator("INT", call, true);
        // A record also moves a value across the median.
        let cost_max = if call == "MEDIAN(x)" { 4 * COUNT } else { 2 * COUNT };
        for (adding, subtracting) in [(0, 0), (1, 0), (2, 1), (0, 2), (1, 3)] {
            let mut sets = Sets::default();
            let added: Vec<_> = (0..COUNT).map(orders[adding]).collect();
            let full = sets.fold(&sql, &[], &added);
            assert!(full.len() < 450, "{call} has {} bytes", full.len());
            sets.subtract(&sql, full, &(0..COUNT).map(orders[subtracting]).collect::<Vec<_>>());
            let costs = [sets.gets.get(), sets.writes, sets.scanned.get()];
            assert!(costs.iter().all(|cost| *cost <= cost_max), "{call}, orders {adding}, {subtracting}: {costs:?}");
        }
    }
}

#[test]
fn a_small_group_has_no_set_and_its_plain_bytes() {
    let sql = aggregator("INT", CALLS, true);
    let values: Vec<_> = (0..30).collect();
    let mut sets = Sets::default();
    assert_eq!(Ok(sets.fold(&sql, &[], &values)), fold(&sql, &[], &batch(0, &values)));
    assert!(sets.sets.is_empty());
    assert!(aggregator("INT", "MAX(x), TOPK(x, 3), COLLECT_SET(x)", false).as_entry_aggregator().is_none());
}

#[test]
fn an_accumulator_with_a_set_keeps_its_format_and_needs_its_entries() {
    let sql = aggregator("INT", "COUNT(*), COUNT_DISTINCT(x), MIN(x)", true);
    let mut sets = Sets::default();
    let all: Vec<_> = (0..40).chain([39]).collect();
    let full = sets.fold(&sql, &[], &all);
    let stored = sets.subtract(&sql, full, &all[1..38]);
    assert_eq!(stored, b"\x12\x01\x04\x00\x03\x010\n\x03\x02"[..]);
    let entries = sets.of(&sql, &stored);
    assert_eq!(entries[2], (b"\0\x02\x02\x80\x02\x28\0".to_vec(), b"\x02".to_vec()));
    assert_eq!(entries[4], (b"\x01\x02\x02\x80\x02\x28\0".to_vec(), b"\x0239".to_vec()));

    let groups = group(std::slice::from_ref(&stored), 1);
    let one = batch(0, &[0]);
    assert_eq!(sql.migrate(sql.state_version(), &groups), Ok(vec![stored.clone()]));
    for plain in [sql.fold(&groups, &one, false), sql.subtract(&groups, &one), sql.merge(&groups)] {
        assert!(plain.is_err_and(|error| error.to_string().contains("outside its accumulator")));
    }
    let error = sql.subtract_with(&groups, &batch(0, &[7]), &mut sets).expect_err("it is missing");
    assert!(error.to_string().contains("never added"), "{error}");
    sets.sets[0].retain(|key, _| key[0] == 0);
    let error = sql.subtract_with(&groups, &one, &mut sets).expect_err("its tail is gone");
    assert!(error.to_string().contains("is damaged"), "{error}");
}

/// A text of this many bytes in a list, with its number and its line feed.
fn long_text(number: usize, bytes: usize) -> String {
    format!("\"x{number:0>width$}\"", width = bytes - 5)
}

#[test]
fn a_plain_accumulator_at_its_limit_converts_in_each_call() {
    for call in ["COUNT_DISTINCT(x)", "MAX(x)"] {
        let sql = aggregator("STRING", &format!("{call} AS v"), true);
        let mut values: Vec<_> = (1..64).map(|number| long_text(number, 16_384)).collect();
        values.push(long_text(0, 16_380));
        let full = fold(&sql, &[], &batch(0, &values)).expect("it fits");
        assert_eq!(full.len(), SQL_VALUE_BYTES_MAX);
        let next = [long_text(64, 16_384)];
        let error = fold(&sql, std::slice::from_ref(&full), &batch(0, &next)).expect_err("it is full");
        assert!(SqlAggregator::is_too_large(&error) && error.to_string().contains("sliding window"), "{error}");

        let mut sets = Sets::default();
        let added = sets.fold(&sql, std::slice::from_ref(&full), &next);
        let subtracted = sets.subtract(&sql, full.clone(), &values[62..63]);
        let merged = sets.merge(&sql, &[full.clone(), full]).0;
        for (accumulator, count, largest) in [(added, 65, 64), (subtracted, 63, 62), (merged, 64, 63)] {
            assert!(accumulator.len() < 17_000, "{call} has {} bytes", accumulator.len());
            let value = if call == "MAX(x)" { long_text(largest, 16_384) } else { count.to_string() };
            assert_eq!(row(&sql, accumulator), format!(r#"{{"v":{value}}}"#));
        }
    }
}

#[test]
fn a_state_in_memory_counts_its_values() {
    assert!((2_000_000..2_200_000).contains(&memory_bytes_of("COUNT_DISTINCT(x)")));
    // An entry has the key and the value.
    assert!((4_000_000..4_300_000).contains(&memory_bytes_of("MEDIAN(x)")));
}

/// Returns the memory that the call's state uses for 2,000 distinct values of 1,000 bytes.
fn memory_bytes_of(call: &str) -> usize {
    let sql = aggregator("STRING", call, false);
    let mut state = sql.new_state();
    let mut faults = Faults::new(MOMENT.time);
    for number in (0..2_000).chain(0..2_000) {
        let text = format!(r#"{{"x":{}}}"#, long_text(number, 1_000));
        sql.add(&mut state, text.as_bytes(), Offset(0), &mut Vec::new(), &mut faults).expect("it adds");
    }
    state.memory_bytes()
}

#[test]
fn a_time_in_the_wrong_place_warns_beside_the_head_and_when_it_moves_there() {
    let sql = aggregator("STRING", "MIN(x)", true);
    let times: Vec<_> = (10..60).map(|minute| format!("\"2026-01-31T12:{minute}:00Z\"")).collect();
    let mut sets = Sets::default();
    let mut accumulator = sets.fold(&sql, &[], &times);
    accumulator = sets.fold(&sql, &[accumulator], &[r#""2026-01-31T12:51:30+00:01""#]);
    accumulator = sets.subtract(&sql, accumulator, &times[..20]);
    assert_eq!(sql.take_faults().of_records, []);
    accumulator = sets.subtract(&sql, accumulator, &times[20..40]);
    assert!(sql.take_faults().of_records[0].cause.ends_with(TEXT_ORDER));
    sets.fold(&sql, &[accumulator], &[r#""2026-01-31T13:00:00+02:00""#]);
    assert!(sql.take_faults().of_records[0].cause.ends_with(TEXT_ORDER));
}

#[test]
fn a_module_keeps_its_part_beside_a_set() {
    let module = json!({"module": "m", "arguments": "x", "returns": "INT", "as": "m"});
    let plan = plan(json!({"input": "x INT", "calls": "COUNT_DISTINCT(x) AS n", "module": module, "subtract": true}));
    let sql = plan.aggregator(Some(NativeAggregator::Sum("".parse().expect("a pointer")).build()));
    let mut sets = Sets::default();
    let parts = [0..50, 40..100].map(|values| sets.fold(&sql, &[], &values.collect::<Vec<_>>()));
    let (merged, lacking) = sets.merge(&sql, &parts);
    let whole = sql.add_entries(&merged, &lacking, &mut sets).expect("it adds");
    let migrated = sql.migrate(sql.state_version(), &group(&[whole], 0)).expect("it migrates").remove(0);
    assert_eq!(row(&sql, sets.subtract(&sql, migrated, &[45, 99])), r#"{"n":99,"m":5251}"#);
}
