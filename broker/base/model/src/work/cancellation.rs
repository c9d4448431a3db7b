//! Long computing that lets other threads pass, and that can be cancelled.
//!
//! The work only marks its steps, with [`cancellation_point`]. The code that runs it decides what happens there. A
//! cancellation unwinds the stack, so loops such as a sort need no result type for it.

use std::cell::{Cell, RefCell};
use std::panic::{AssertUnwindSafe, catch_unwind, resume_unwind};
use std::time::{Duration, Instant};

#[cfg(not(panic = "unwind"))]
compile_error!(
    "Levada cancels work by unwinding, so a cancelled query would stop the node: remove `panic = \"abort\"`"
);

/// The longest time between two offers of the core, if single steps are short.
const YIELD_INTERVAL: Duration = Duration::from_micros(100);
/// The number of short steps after which the checks run.
const STEPS: u8 = 8;

thread_local! {
    /// The short steps so far.
    static STEP_COUNT: Cell<u8> = const { Cell::new(0) };
    /// Whether the work of [`run_briefly`] has reached a long step.
    static IS_STEP_LONG: Cell<bool> = const { Cell::new(false) };
    /// The checks of the running calls of [`run_while`], from the outermost one.
    static CHECKS: RefCell<Vec<Box<dyn FnMut() -> bool>>> = const { RefCell::new(Vec::new()) };
}

/// Unwinds to the call of [`run_while`] whose check has this index.
#[derive(PartialEq, Eq)]
struct Cancellation(usize);

/// Runs work that offers its core to waiting threads. It must hold no lock that requests need.
///
/// A thread that wakes on a busy core may wait for the system's next tick, which is up to 4 ms, and a request wakes
/// several threads. A low priority does not end that wait, and would stop the work for as long as the machine is busy.
pub fn in_background<T>(work: impl FnOnce() -> T) -> T {
    let mut began = Instant::now();
    let offer_core = move || {
        if began.elapsed() >= YIELD_INTERVAL {
            std::thread::yield_now();
            began = Instant::now();
        }
        true
    };
    run_while(offer_core, work).expect("the check never cancels")
}

/// Runs work, and calls `check` between its steps. The check may block. If it returns false, the work ends there
/// without a result, and the caller must discard what the work has changed.
pub fn run_while<T>(check: impl FnMut() -> bool + 'static, work: impl FnOnce() -> T) -> Option<T> {
    let own = Cancellation(CHECKS.with_borrow(Vec::len));
    CHECKS.with_borrow_mut(|checks| checks.push(Box::new(check)));
    let done = catch_unwind(AssertUnwindSafe(work));
    CHECKS.with_borrow_mut(Vec::pop);
    match done {
        Ok(result) => Some(result),
        Err(cause) if cause.downcast_ref() == Some(&own) => None,
        Err(cause) => resume_unwind(cause),
    }
}

/// Runs work on a thread that must be free again soon. It ends without a result at its first step after this time, or
/// [before a long step](before_long_step).
pub fn run_briefly<T>(time_max: Duration, work: impl FnOnce() -> T) -> Option<T> {
    let end = Instant::now() + time_max;
    IS_STEP_LONG.set(false);
    run_while(move || !IS_STEP_LONG.get() && Instant::now() < end, work)
}

/// Runs short work that neither pauses nor ends at its cancellation points.
pub fn run_uninterrupted<T>(work: impl FnOnce() -> T) -> T {
    let checks = CHECKS.take();
    let result = work();
    CHECKS.set(checks);
    result
}

/// Marks a short step of a long loop, such as one record. The work may pause here, so it must hold no lock that other
/// such work needs. If the work is cancelled, this call does not return: it unwinds the stack to [`run_while`].
#[inline]
pub fn cancellation_point() {
    let count = STEP_COUNT.get().wrapping_add(1);
    STEP_COUNT.set(count);
    if count.is_multiple_of(STEPS) {
        cancellation_point_now();
    }
}

/// Like [`cancellation_point`], for a step that may take a millisecond or more.
pub fn cancellation_point_now() {
    if let Some(index) = CHECKS.with_borrow_mut(|checks| checks.iter_mut().position(|check| !check())) {
        resume_unwind(Box::new(Cancellation(index)));
    }
}

/// Marks a cancellation point before an indivisible step that may take long, such as compiling a schema.
pub fn before_long_step() {
    IS_STEP_LONG.set(true);
    cancellation_point_now();
}

/// Marks a point where the work may pause but must not end, such as the middle of a module's call.
pub fn pause_point() {
    CHECKS.with_borrow_mut(|checks| checks.iter_mut().for_each(|check| _ = check()));
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn work_ends_at_the_step_where_its_check_fails() {
        let mut checks = 0;
        let mut steps = 0;
        let fails_second_time = move || {
            checks += 1;
            checks < 2
        };
        let done = run_while(fails_second_time, || {
            while steps < 100 {
                steps += 1;
                cancellation_point();
            }
        });
        assert_eq!((done, steps), (None, 2 * STEPS));
    }

    #[test]
    fn a_cancellation_ends_only_the_work_of_its_check() {
        assert_eq!(run_while(|| true, || run_while(|| false, cancellation_point_now)), Some(None));
        assert_eq!(run_while(|| false, || in_background(cancellation_point_now)), None);
        assert_eq!(run_while(|| false, pause_point), Some(()));
    }

    #[test]
    fn cancelled_work_ends_only_after_its_uninterrupted_part() {
        let mut has_passed = false;
        let work = || {
            run_uninterrupted(cancellation_point_now);
            has_passed = true;
            cancellation_point_now();
        };
        assert_eq!(run_while(|| false, work), None);
        assert!(has_passed);
    }

    #[test]
    fn a_panic_passes_and_leaves_no_check_on_the_thread() {
        assert!(catch_unwind(|| run_while(|| false, || panic!("planted"))).is_err());
        cancellation_point_now();
    }
}
