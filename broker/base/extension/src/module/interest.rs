//! Whether the caller of a job still wants its result. A job may make many calls, such as in the search for a record that fails.
//!
//! Unlike `levada_model::run_while`, this does not unwind: the job gets an error, and so can revert its changes of an operator's state.

use std::cell::RefCell;

use super::ModuleBusy;

type Check = Box<dyn Fn() -> bool>;

thread_local! {
    /// That of the job on this thread.
    static IS_WANTED: RefCell<Option<Check>> = const { RefCell::new(None) };
}

/// Removes the check, also after a panic of the job.
struct JobEnd;

/// Runs a job whose calls of modules fail with [`ModuleBusy`] as soon as `is_wanted` returns false.
pub fn while_wanted<R>(is_wanted: impl Fn() -> bool + 'static, job: impl FnOnce() -> R) -> R {
    IS_WANTED.set(Some(Box::new(is_wanted)));
    let _end = JobEnd;
    job()
}

/// A host asks this before each call.
///
/// # Errors
/// If the caller of this thread's job is gone.
pub fn check_wanted() -> Result<(), ModuleBusy> {
    if IS_WANTED.with_borrow(|check| check.as_ref().is_none_or(|is_wanted| is_wanted())) {
        return Ok(());
    }
    Err(ModuleBusy { reason: "the request or its login has ended".to_owned() })
}

impl Drop for JobEnd {
    fn drop(&mut self) {
        IS_WANTED.set(None);
    }
}
