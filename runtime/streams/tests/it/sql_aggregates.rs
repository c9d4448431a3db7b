//! The aggregates of SQL: tombstones only for rows in the sink, subtraction, and bounded input.

use std::collections::{BTreeMap, BTreeSet};

use bytes::Bytes;
use levada_extension::{Aggregator, CallBatch, Groups, ModuleCallError};
use levada_soak::quick_or_full;
use levada_streams::{
    Emit, Grace, KeyedRecord, Operator, OperatorOptions, ProcessError, Recomputation, Role, TIME_MS_MAX, WindowOptions,
    Windows,
};
use proptest::collection::vec;
use proptest::prelude::*;
use proptest::test_runner::RngSeed;

use crate::random_runs::{events, evictions, options, run_schedule, schedule};
use crate::support::{Concat, Task, all, calls, keyed, lines, with_roles};

const RUNNING: WindowOptions =
    WindowOptions { windows: Windows::None, grace: Grace::EventTime(0), emit: Emit::Changes, offset_ms: 0 };

/// [`Concat`] that can subtract. An accumulator has no row if its length is a multiple of this number.
struct Having(usize);

impl Aggregator for Having {
    fn state_version(&self) -> u32 {
        1
    }

    fn fold(&self, groups: &Groups, batch: &CallBatch, each_record: bool) -> Result<Vec<Bytes>, ModuleCallError> {
        Concat(1).fold(groups, batch, each_record)
    }

    fn result(&self, groups: &Groups) -> Result<Vec<Option<Bytes>>, ModuleCallError> {
        let values = Concat(1).result(groups)?.into_iter().zip(&groups.groups);
        Ok(values
            .map(|(value, group)| if group.accumulators[0].len().is_multiple_of(self.0) { None } else { value })
            .collect())
    }

    fn merge(&self, groups: &Groups) -> Result<Vec<Bytes>, ModuleCallError> {
        Concat(1).merge(groups)
    }

    fn subtract(&self, groups: &Groups, batch: &CallBatch) -> Result<Vec<Bytes>, ModuleCallError> {
        let records = batch.records().collect::<Result<Vec<_>, _>>()?;
        let answers = groups.groups.iter().map(|group| {
            let mut text = String::from_utf8_lossy(&group.accumulators[0]).into_owned();
            for index in &group.records {
                let row = String::from_utf8_lossy(records[*index as usize].value.unwrap_or_default());
                let start = text.find(&*row).ok_or(ModuleCallError::Failed { reason: "never added".to_owned() })?;
                text.replace_range(start..start + row.len(), "");
            }
            Ok(text.into())
        });
        answers.collect()
    }

    fn migrate(&self, version: u32, groups: &Groups) -> Result<Vec<Bytes>, ModuleCallError> {
        Concat(1).migrate(version, groups)
    }
}

#[test]
fn a_row_that_stops_passing_gets_one_tombstone() {
    let mut task = Task::with(OperatorOptions::Query(RUNNING), true);
    let rows = task.lines(&Having(2), &with_roles("+:k=aa +:k=b +:k=c +:k=dd +:k"));
    assert_eq!(rows, ["k 0..0 aab@0", "k 0..0 null@0"]);
    let rows = Task::with(RUNNING, true).lines(&Having(2), &with_roles("+:k=aa"));
    assert_eq!(rows, ["k 0..0 null@0"], "other aggregates give each tombstone");
}

#[test]
fn a_row_that_stays_in_its_group_gives_one_change_and_an_empty_group_is_deleted() {
    let mut task = Task::with(OperatorOptions::Subtracting, true);
    let records = with_roles("+:EU=1 +:EU=2 ~:EU=2 +:EU=2 -:EU=1 +:US=1 -:EU=2 ~:US=1 +:US=3");
    let rows = task.lines(&Having(99), &records).join(" ").replace(" 0..0 ", "=").replace("@0", "");
    assert_eq!(rows, "EU=1 EU=12 EU=12 EU=2 US=1 EU=null US=3");
    task.commit(b"");
    assert_eq!(task.operator.part_count(), 1);
    assert!(task.log[0].ends_with(b"\x01\0\0\x003\x01\0\0\0"), "the accumulator, and the number of its rows");
}

#[test]
fn an_old_row_that_was_never_added_changes_nothing() {
    let mut task = Task::with(OperatorOptions::Subtracting, true);
    let records = with_roles("-:k=a +:k=b +:k=c -:k=d -:k=b");
    let mut next = 0;
    let mut skipped = 0;
    let mut failed = Vec::new();
    while next < records.len() {
        match task.operator.process(calls(&Having(99)), &records[next..]) {
            Ok(outcome) => (next, skipped) = (next + outcome.used, skipped + outcome.skipped),
            Err(ProcessError::Record(_)) => {
                failed.push(next);
                next += 1;
            }
            Err(error) => panic!("{error}"),
        }
    }
    assert_eq!((skipped, failed), (1, vec![3]));
    assert_eq!(task.lines(&Having(99), &with_roles("-:k=c")), ["k 0..0 null@0"]);
}

#[test]
fn a_row_that_failed_is_not_subtracted_also_after_a_restart() {
    let mut task = Task::with(OperatorOptions::Subtracting, true);
    assert_eq!(task.lines(&Having(99), &with_roles("+:k=a +:k=b")), ["k 0..0 a@0", "k 0..0 ab@0"]);
    // The first change has removed `b`, and its new row has failed. Two keys have that row.
    assert_eq!(task.lines(&Having(99), &with_roles("~:k=b !:k=a !:k=a")), ["k 0..0 a@0"; 2]);
    task.commit(b"");
    task.restart().expect("a state");
    assert_eq!(task.lines(&Having(99), &with_roles("-:k=a ~:k=a +:k=c")), ["k 0..0 ac@0"]);
    assert_eq!(task.lines(&Having(99), &with_roles("-:k=a ~:k=c !:k=d")), ["k 0..0 c@0", "k 0..0 null@0"]);
    assert!(task.lines(&Having(99), &with_roles("-:k=d")).is_empty());
    task.commit(b"");
    assert_eq!(task.operator.part_count(), 0);
}

proptest! {
    #![proptest_config(ProptestConfig { cases: quick_or_full(24, 96), rng_seed: RngSeed::Fixed(1), ..ProptestConfig::default() })]

    #[test]
    fn a_query_gives_the_rows_of_other_aggregates_without_needless_tombstones(
        options in options(), mut events in events(), schedule in schedule(), evictions in evictions(),
    ) {
        events.retain(|(.., value)| value.as_ref().is_some_and(|value| value != "fold"));
        let records = keyed(&events);
        let mut in_sink = BTreeSet::new();
        let mut expected = Task::with(options, true).lines(&Having(2), &records);
        expected.retain(|row| {
            let (window, value) = row.rsplit_once(' ').expect("a value");
            if value.starts_with("null") { in_sink.remove(window) } else { in_sink.insert(window.to_owned()) | true }
        });
        let mut task = Task::with(OperatorOptions::Query(options), true);
        assert_eq!(run_schedule(&mut task, &Having(2), &records, &schedule, &evictions, 3).rows, expected);
    }

    #[test]
    fn subtraction_gives_the_aggregate_of_the_current_rows(
        text in table_changes(), having in 2..9_usize, schedule in schedule(), evictions in evictions(),
    ) {
        let mut task = Task::with(OperatorOptions::Subtracting, true);
        let records = with_roles(&text);
        let (expected, groups) = subtraction_model(&records, having);
        assert_eq!(run_schedule(&mut task, &Having(having), &records, &schedule, &evictions, 99).rows, expected);
        task.commit(b"");
        assert_eq!(task.operator.part_count(), groups.len());
        for entry in task.search(&Having(having), all()) {
            let offsets = entry.offsets.clone().expect("offsets");
            let mut again = Recomputation::new(RUNNING, false, &entry);
            let own = records.iter().filter(|record| offsets.contains(&record.offset));
            again.add(calls(&Having(having)), &own.copied().collect::<Vec<_>>()).expect("offsets");
            assert_eq!(again.value(calls(&Having(having))), Ok(entry.value));
        }
    }

    #[test]
    fn a_bounded_aggregate_over_a_table_gives_the_current_rows_and_then_changes(text in table_changes(), split in 0..60_usize) {
        let records = with_roles(&text);
        let split = (0..split.min(records.len())).rfind(|index| records[*index].role != Role::Replaced).map_or(0, |last| last + 1);
        let mut operator = Operator::bounded(OperatorOptions::Subtracting, true);
        assert!(lines(&mut operator, &Having(3), &records[..split]).is_empty());
        operator.finish();
        let (earlier, groups) = subtraction_model(&records[..split], 3);
        let current = groups.iter().filter(|(_, text)| text.len() % 3 != 0).map(|(key, text)| format!("{key} 0..0 {text}@0"));
        let mut found = lines(&mut operator, &Having(3), &[]);
        found.sort();
        assert_eq!(found, current.collect::<Vec<_>>());
        assert_eq!(lines(&mut operator, &Having(3), &records[split..]), subtraction_model(&records, 3).0[earlier.len()..]);
    }

    #[test]
    fn a_bounded_aggregate_gives_each_window_once_with_all_its_records(options in options(), mut events in events()) {
        events.retain(|(.., value)| value.as_ref().is_some_and(|value| value != "fold"));
        // Without panes, the order of the records in a window is that of the changes.
        let mut operator = Operator::bounded(OperatorOptions::Query(options), false);
        assert!(lines(&mut operator, &Having(2), &keyed(&events)).is_empty());
        operator.commit_in_memory();
        operator.finish();
        operator.set_plan_rows_max(2);
        let mut found = lines(&mut operator, &Having(2), &[]);
        found.sort();
        let endless = WindowOptions { grace: Grace::EventTime(TIME_MS_MAX), emit: Emit::Changes, ..options };
        let changes = Task::with(endless, false).lines(&Having(2), &keyed(&events));
        let last: BTreeMap<_, _> = changes.iter().map(|row| (row.rsplit_once(' ').expect("a value").0, row)).collect();
        assert_eq!(found, last.into_values().filter(|row| !row.contains("null")).cloned().collect::<Vec<_>>());
    }
}

/// The old and new rows for random changes of five keys, in three groups. The fourth group is a deletion.
pub(crate) fn table_changes() -> impl Strategy<Value = String> {
    vec((0..5_usize, 0..4), 0..40).prop_map(|changes| {
        let mut rows = [None; 5];
        let mut text = String::new();
        for (index, (key, group)) in changes.into_iter().enumerate() {
            if let Some((old_group, old)) = rows[key] {
                text += &format!("{}:{old_group}=({old}) ", if old_group == group { '~' } else { '-' });
            }
            rows[key] = (group < 3).then_some((group, index));
            text.extend(rows[key].map(|_| format!("+:{group}=({index}) ")));
        }
        text
    })
}

/// The rows, and the accumulators at the end.
fn subtraction_model<'a>(records: &[KeyedRecord<'a>], having: usize) -> (Vec<String>, BTreeMap<&'a str, String>) {
    let mut rows = Vec::new();
    let mut groups = BTreeMap::<_, String>::new();
    let mut in_sink = BTreeSet::new();
    for record in records {
        let text = groups.entry(record.group).or_default();
        let row = String::from_utf8_lossy(record.value.expect("a row"));
        *text = if record.role == Role::Row { format!("{text}{row}") } else { text.replace(&*row, "") };
        if record.role == Role::Replaced {
            continue;
        }
        if text.len() % having != 0 {
            in_sink.insert(record.group);
            rows.push(format!("{} 0..0 {text}@0", record.group));
        } else if in_sink.remove(record.group) {
            rows.push(format!("{} 0..0 null@0", record.group));
        }
    }
    groups.retain(|_, text| !text.is_empty());
    (rows, groups)
}
