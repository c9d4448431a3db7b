//! Returns the memory of dropped windows to the system. By itself, glibc returns only the free end of a heap. Windows are
//! millions of small blocks in the heaps of many threads, so nearly all of their memory would stay with the process.

use std::sync::atomic::{AtomicBool, Ordering};
use std::thread;
use std::time::Duration;

/// The caller and other threads finish their drops meanwhile. It also limits how often the heaps are searched.
const DELAY: Duration = Duration::from_secs(1);

static IS_SCHEDULED: AtomicBool = AtomicBool::new(false);

/// Returns the free pages of the process to the system soon. Does not block.
pub(crate) fn return_free_memory() {
    if IS_SCHEDULED.swap(true, Ordering::AcqRel) {
        return;
    }
    let spawned = thread::Builder::new().name("trim".to_owned()).spawn(|| {
        #[expect(clippy::disallowed_methods, reason = "the pause joins many requests")]
        thread::sleep(DELAY);
        IS_SCHEDULED.store(false, Ordering::Release);
        trim_heaps();
    });
    if spawned.is_err() {
        IS_SCHEDULED.store(false, Ordering::Release);
    }
}

#[cfg(all(target_os = "linux", target_env = "gnu"))]
#[expect(unsafe_code, reason = "the standard library has no such call")]
fn trim_heaps() {
    // SAFETY: malloc_trim takes a number and no pointer, is thread-safe, and changes no block that is in use.
    unsafe {
        libc::malloc_trim(0);
    }
}

/// Only glibc needs it.
#[cfg(not(all(target_os = "linux", target_env = "gnu")))]
fn trim_heaps() {}
