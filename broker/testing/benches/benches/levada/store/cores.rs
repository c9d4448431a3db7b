//! How the threads of the bench share the cores with the broker.

use std::sync::atomic::{AtomicBool, Ordering};
use std::thread;

/// Makes this thread run only while no normal thread wants its core. That is for work that another machine would do.
pub(crate) fn use_idle_cores() {
    #[cfg(all(target_os = "linux", target_env = "gnu"))]
    {
        #[expect(unsafe_code, reason = "rustix has no such call")]
        // SAFETY: the pointer is valid during the call.
        let result = unsafe { libc::sched_setscheduler(0, libc::SCHED_IDLE, &libc::sched_param { sched_priority: 0 }) };
        assert_eq!(result, 0, "every thread may lower its priority");
    }
}

/// Runs work while no core halts. A virtual core that has halted waits for its host, and these waits would decide a
/// p99.
pub(crate) fn without_halts<T>(work: impl FnOnce() -> T) -> T {
    let is_done = AtomicBool::new(false);
    thread::scope(|scope| {
        for _ in 0..thread::available_parallelism().map_or(1, usize::from) {
            scope.spawn(|| {
                use_idle_cores();
                while !is_done.load(Ordering::Relaxed) {
                    thread::yield_now();
                }
            });
        }
        let result = std::panic::catch_unwind(std::panic::AssertUnwindSafe(work));
        is_done.store(true, Ordering::Relaxed);
        result.unwrap_or_else(|panic| std::panic::resume_unwind(panic))
    })
}
