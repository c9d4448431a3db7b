//! The allocator on Linux with glibc, and when it returns free memory to the system. Not here: the budgets for memory
//! in use.

use std::ptr::null_mut;
use std::time::Duration;
use std::{io, thread};

/// No load makes the process grow faster.
const GROWTH_BYTES_PER_MS: usize = 4 << 20;
const PAUSE_MS_MIN: usize = 20;

/// glibc's allocator would keep the memory of a burst, once for each arena. A thread of jemalloc returns free memory to
/// the system.
#[global_allocator]
static ALLOCATOR: tikv_jemallocator::Jemalloc = tikv_jemallocator::Jemalloc;

/// All threads share the free blocks of 1 MiB and more. Otherwise each arena keeps its own, and work that moves between
/// threads takes several times its budget. A thread trims its cache of small blocks after 4 MiB of allocations. With
/// the default of 64 KiB, it drops the blocks that the next request needs.
#[expect(unsafe_code, reason = "jemalloc reads this symbol as a pointer to a text that ends with a zero")]
#[unsafe(export_name = "malloc_conf")]
static ALLOCATOR_OPTIONS: &[u8; 56] = b"oversize_threshold:1048576,tcache_gc_incr_bytes:4194304\0";

/// Starts a thread that returns all free memory while the process has more than half of `memory_bytes`. jemalloc alone
/// takes ten seconds for that, and a burst can need the memory earlier. The fuller the memory is, the more often the
/// thread checks.
#[expect(clippy::disallowed_methods, reason = "the system sends no notification when a process grows")]
pub(crate) fn keep_below(memory_bytes: usize) -> io::Result<()> {
    thread::Builder::new().name("levada-memory".to_owned()).spawn(move || {
        loop {
            let resident_bytes = levada_node::resident_bytes().unwrap_or(0);
            if resident_bytes > memory_bytes / 2 {
                return_free_memory();
            }
            let pause_ms = memory_bytes.saturating_sub(resident_bytes) / GROWTH_BYTES_PER_MS;
            thread::sleep(Duration::from_millis(pause_ms.max(PAUSE_MS_MIN) as u64));
        }
    })?;
    Ok(())
}

#[expect(unsafe_code, reason = "jemalloc has only a C function for its commands")]
fn return_free_memory() {
    // SAFETY: the name ends with a zero, and this command reads and writes no value. 4096 is `MALLCTL_ARENAS_ALL`.
    let code =
        unsafe { tikv_jemalloc_sys::mallctl(c"arena.4096.purge".as_ptr(), null_mut(), null_mut(), null_mut(), 0) };
    debug_assert_eq!(code, 0, "jemalloc knows the command");
}
