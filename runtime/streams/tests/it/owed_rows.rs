//! The rows that an aggregate gives without a record.

use levada_extension::NativeAggregator;
use levada_streams::{Emit, Windows};

use crate::support::{Concat, TUMBLING, Task};

#[test]
fn a_row_that_has_failed_is_given_once_by_a_working_aggregator() {
    for emit in [Emit::Changes, Emit::Final] {
        let mut task = Task::new(TUMBLING, emit);
        task.operator.keep_unwritten_rows(true);
        // The accumulator has eight bytes, so the built-in count can read it.
        task.rows("a@1=resultxy b@99");
        task.commit(b"");
        task.restart().expect("a valid log");
        task.operator.keep_unwritten_rows(true);
        let working = NativeAggregator::Count.build();
        for (aggregator, rows) in [(&Concat(1) as _, 0), (&*working, 1), (&*working, 0)] {
            task.operator.retry_unwritten_rows();
            let given = task.lines(aggregator, &[]);
            assert_eq!(given.iter().filter(|row| row.starts_with("a 0..10 ")).count(), rows, "{given:?}");
            task.commit(b"");
        }
        assert!(!task.operator.has_unwritten_rows());
    }
}

#[test]
fn the_row_without_records_is_given_once() {
    let mut task = Task::new(Windows::None, Emit::Changes);
    for expected in [&["[] 0..0 0@0"][..], &[]] {
        task.operator.give_empty_row(Some("0".into()));
        assert_eq!(task.lines(&Concat(1), &[]), expected);
        task.commit(b"");
        task.restart().expect("a valid log");
    }
}
