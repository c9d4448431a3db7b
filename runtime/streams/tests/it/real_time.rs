//! The default grace period, which is a day of real time, and the memory that it needs.

use std::time::Duration;

use levada_streams::{Emit, Grace, JoinKind, JoinOptions, JoinShape, OperatorOptions, WindowOptions, Windows};

use crate::support::{Concat, TUMBLING, Task, events, keyed, with_roles};

fn task(windows: Windows) -> Task {
    Task::with(WindowOptions { windows, grace: Grace::RealTime, emit: Emit::Changes, offset_ms: 0 }, true)
}

/// Lets hours pass, with a commit and a restart after each.
fn pass_hours(task: &mut Task, hours: u32) {
    for _ in 0..hours {
        task.operator.pass_real_time(Duration::from_hours(1));
        task.lines(&Concat(1), &[]);
        task.commit(b"");
        task.restart().expect("a valid log");
    }
}

fn is_late(task: &mut Task, event: &str) -> bool {
    !task.process(&Concat(1), &keyed(&events(event))).late.is_empty()
}

#[test]
fn a_window_closes_a_day_after_stream_time_has_passed_it() {
    for windows in [TUMBLING, Windows::Session { gap_ms: 5 }] {
        let mut task = task(windows);
        task.rows("a@1 a@1000000000");
        pass_hours(&mut task, 24);
        assert!(!is_late(&mut task, "a@2"));
        task.rows("a@2000000000");
        pass_hours(&mut task, 1);
        assert!(is_late(&mut task, "a@3"));
        assert!(!is_late(&mut task, "a@1500000000"), "stream time has passed it only an hour ago");
    }
}

#[test]
fn a_join_keeps_a_replaced_row_for_a_day_and_never_gives_a_newer_one() {
    let shape = JoinShape::StreamTable { history: Grace::RealTime };
    let mut task = Task::with(OperatorOptions::Join(JoinOptions { shape, kind: JoinKind::Left }), true);
    task.lines(&Concat(1), &with_roles("R:k=A@100 R:k=B@300 L:k=s@1000000000"));
    pass_hours(&mut task, 24);
    assert_eq!(task.lines(&Concat(1), &with_roles("L:k=s@200")), ["k=s,A@200"]);
    pass_hours(&mut task, 1);
    assert_eq!(task.lines(&Concat(1), &with_roles("L:k=s@200 L:k=s@300")), ["k=s,B@300"]);
}

#[test]
fn a_record_loads_only_its_own_window_of_a_busy_key() {
    let mut task = task(TUMBLING);
    let records: Vec<_> = (0..5_000).map(|window| format!("a@{}", window * 10)).collect();
    task.rows(&records.join(" "));
    let of_all_windows = task.operator.memory_bytes();
    task.commit(b"");
    task.evict(usize::MAX);
    assert_eq!(task.rows("a@25001=y"), ["a 25000..25010 xy@25001"]);
    assert!(task.operator.memory_bytes() < of_all_windows / 20, "{} bytes", task.operator.memory_bytes());
}

#[test]
fn the_oldest_windows_can_be_closed_early() {
    let mut task = task(TUMBLING);
    task.rows("a@1 a@11 a@21 a@31 a@41");
    assert!(task.operator.close_oldest());
    assert!(is_late(&mut task, "a@2") && !is_late(&mut task, "a@32"));
    while task.operator.close_oldest() {}
    assert!(!is_late(&mut task, "a@42"), "stream time has not passed the last window");
}
