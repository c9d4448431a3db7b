//! An operator that skips the records on which a script throws has the rows of an input without these records.

use std::collections::BTreeSet;
use std::sync::atomic::{AtomicUsize, Ordering};

use bytes::Bytes;
use levada_extension::{Aggregator, CallBatch, Exception, Groups, ModuleCallError};
use levada_model::Offset;
use levada_streams::{Emit, ProcessError, Windows};

use crate::support::{Concat, HOPPING, TUMBLING, Task, calls, events, keyed};

/// The record at 93 would make all later ones late.
const INPUT: &str = "a@3 a@1 b@2 b@13 a@93 a@4 a@11 b@12 b@23 a@25 a@61";
const GOOD_INPUT: &str = "a@1 b@2 a@4 a@11 b@12 a@25 a@61";

/// Throws on the records whose time ends with 3 and on those of [`conflicts`], and counts its folds.
#[derive(Default)]
struct Throwing(AtomicUsize);

impl Aggregator for Throwing {
    fn state_version(&self) -> u32 {
        1
    }

    fn fold(&self, groups: &Groups, batch: &CallBatch, each_record: bool) -> Result<Vec<Bytes>, ModuleCallError> {
        self.0.fetch_add(1, Ordering::Relaxed);
        let bad = batch.records().flatten().enumerate().filter(|(_, record)| record.timestamp.0 % 10 == 3);
        let mut indexes: BTreeSet<_> = bad.map(|(index, _)| index).collect();
        indexes.extend(conflicts(groups, batch));
        let exceptions: Vec<_> =
            indexes.into_iter().map(|index| Exception { index, reason: "bad".to_owned() }).collect();
        if !exceptions.is_empty() {
            return Err(ModuleCallError::Exceptions(exceptions));
        }
        Concat(1).fold(groups, batch, each_record)
    }

    fn result(&self, groups: &Groups) -> Result<Vec<Option<Bytes>>, ModuleCallError> {
        Concat(1).result(groups)
    }

    fn merge(&self, groups: &Groups) -> Result<Vec<Bytes>, ModuleCallError> {
        Concat(1).merge(groups)
    }

    fn subtract(&self, groups: &Groups, batch: &CallBatch) -> Result<Vec<Bytes>, ModuleCallError> {
        Concat(1).subtract(groups, batch)
    }

    fn migrate(&self, from_version: u32, groups: &Groups) -> Result<Vec<Bytes>, ModuleCallError> {
        Concat(1).migrate(from_version, groups)
    }
}

/// The records that their accumulator does not allow: a second deposit `+`, and a withdrawal `-` without a deposit.
fn conflicts(groups: &Groups, batch: &CallBatch) -> Vec<usize> {
    let records: Vec<_> = batch.records().flatten().collect();
    let mut found = Vec::new();
    for group in &groups.groups {
        let mut has_deposit = group.accumulators.concat().contains(&b'+');
        for index in group.records.iter().map(|index| *index as usize) {
            match records[index].value {
                Some(b"+") if !has_deposit => has_deposit = true,
                Some(b"+") => found.push(index),
                Some(b"-") if !has_deposit => found.push(index),
                _ => {}
            }
        }
    }
    found
}

#[test]
fn a_record_that_throws_only_because_of_a_skipped_offset_is_kept() {
    // With `Changes`, a group with one record is folded in a later call than the other groups.
    let input = events("b@3 a@1=+ a@2=+");
    let mut records = keyed(&input);
    records[1].offset = Offset(0);
    for emit in [Emit::Changes, Emit::Final] {
        let mut task = Task::new(TUMBLING, emit);
        task.operator.skip_exceptions(true);
        let rows = [task.lines(&Throwing::default(), &records), task.rows("c@61")].concat();
        assert_eq!(rows, Task::new(TUMBLING, emit).rows("a@2=+ c@61"), "{emit:?}");
    }
}

#[test]
fn a_record_that_throws_only_because_of_a_skipped_time_is_kept() {
    // The record at 23 makes the deposit late, but not the withdrawal.
    let input = events("b@23 a@14=+ a@19=- c@61");
    let windows = Windows::Session { gap_ms: 5 };
    for emit in [Emit::Changes, Emit::Final] {
        let mut task = Task::new(windows, emit);
        task.operator.skip_exceptions(true);
        let rows = task.lines(&Throwing::default(), &keyed(&input));
        assert_eq!(rows, Task::new(windows, emit).rows("a@14=+ a@19=- c@61"), "{emit:?}");
    }
}

#[test]
fn skipped_records_leave_no_trace_in_any_kind_of_window() {
    let input = events(INPUT);
    for windows in [TUMBLING, HOPPING, Windows::Session { gap_ms: 5 }, Windows::Sliding { difference_ms: 5 }] {
        for emit in [Emit::Changes, Emit::Final] {
            let mut task = Task::new(windows, emit);
            task.operator.skip_exceptions(true);
            let rows = task.lines(&Throwing::default(), &keyed(&input));
            assert_eq!(rows, Task::new(windows, emit).rows(GOOD_INPUT), "{windows:?} with {emit:?}");
        }
    }
}

#[test]
fn all_exceptions_of_a_batch_cost_one_more_call() {
    let input = events(INPUT);
    let aggregator = Throwing::default();
    let mut task = Task::new(Windows::None, Emit::Final);
    task.operator.skip_exceptions(true);
    let outcome = task.operator.process(calls(&aggregator), &keyed(&input)).expect("an outcome");
    let failed: Vec<_> = outcome.exceptions.iter().map(|(index, _)| *index).collect();
    assert_eq!((outcome.used, failed), (input.len(), vec![0, 3, 4, 8]));
    assert_eq!(aggregator.0.into_inner(), 2);
}

#[test]
fn an_operator_that_does_not_skip_ends_before_the_record() {
    let input = events("a@1 a@3 a@4");
    let records = keyed(&input);
    let aggregator = Throwing::default();
    let mut task = Task::new(TUMBLING, Emit::Changes);
    let mut used = 0;
    let error = loop {
        match task.operator.process(calls(&aggregator), &records[used..]) {
            Ok(outcome) => used += outcome.used,
            Err(error) => break error,
        }
    };
    assert!(used == 1 && matches!(&error, ProcessError::Record(error) if error.is_exception()), "{used}: {error}");
}
