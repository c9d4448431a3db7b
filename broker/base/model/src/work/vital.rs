//! Marks the tasks and threads that a node cannot work without, so that a panic in one of them stops the process.
//!
//! The runtime catches the panic of a task, and the node would look healthy without it. Not marked: work whose panic
//! has its own result, such as a request, a processor or a pass of compaction. So no input of a client stops a node.

use std::sync::OnceLock;
use std::thread;

static STOP: OnceLock<fn()> = OnceLock::new();

/// A long-lived task or thread begins with `let _vital = Vital;`. A panic that unwinds past it calls the program's
/// [handler](Self::on_panic), also a panic of work that the task has waited for.
#[derive(Debug)]
#[must_use = "it marks a task only while it exists"]
pub struct Vital;

impl Vital {
    /// Sets the function that stops the process. Only the first call counts. Without one, a panic ends only its task.
    pub fn on_panic(stop: fn()) {
        STOP.get_or_init(|| stop);
    }
}

impl Drop for Vital {
    fn drop(&mut self) {
        if let Some(stop) = STOP.get()
            && thread::panicking()
        {
            stop();
        }
    }
}
