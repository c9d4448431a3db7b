//! The program's allocator with glibc: `malloc`, with a cache of large blocks, and a thread that returns free memory.
//!
//! glibc spreads the threads over arenas, and reuses a free block only within its arena. So the memory of a burst of large requests
//! would stay with the process, once for each arena. Therefore the largest blocks are mapped separately. But new memory costs a page
//! fault for each 4 KiB, which is more than all other work of a read. So all threads share a few free blocks.

#![expect(unsafe_code, reason = "an allocator has no safe interface")]

use std::alloc::{GlobalAlloc, Layout, System};
use std::mem::ManuallyDrop;
use std::ptr::{self, NonNull};
use std::sync::{Mutex, MutexGuard, PoisonError};
use std::time::Duration;
use std::{env, io, thread};

use levada_model::limits::FREE_BLOCKS_BYTES_MAX;

/// Each block of at least this size is large.
const LARGE_BYTES_MIN: usize = 128 << 10;
/// Each block of at least this size is mapped separately. The buffers of zstd are mostly smaller: C code does not use the cache.
const MAPPED_BYTES_MIN: i32 = 1 << 20;
/// Most arenas for each core. An arena keeps up to twice [`MAPPED_BYTES_MIN`] of free memory at its end, which `malloc_trim` does not
/// return. With glibc's own limit of eight, the memory of a broker grows slowly, until each arena has served a burst.
const ARENAS_A_CORE_MAX: i32 = 2;
/// Most blocks in the cache.
const BLOCKS_MAX: usize = 64;
/// Largest block that the cache keeps.
const KEPT_BYTES_MAX: usize = FREE_BLOCKS_BYTES_MAX / 2;
/// A reused block exceeds the wanted size by at most this part (1/N).
const SPARE_PART: usize = 8;
/// The alignment of every block of glibc's `malloc`.
const MALLOC_ALIGN: usize = 2 * size_of::<usize>();
/// How often free memory is returned to the system.
const RETURN_INTERVAL: Duration = Duration::from_secs(5);

#[global_allocator]
static ALLOCATOR: Allocator = Allocator::new(0);

/// Sets the allocator up for a broker. It must be called before the program starts another thread.
pub(crate) fn prepare_for_broker() -> io::Result<()> {
    let cores = thread::available_parallelism().ok().and_then(|cores| i32::try_from(cores.get()).ok());
    // SAFETY: mallopt takes two numbers and no pointer, and no other thread runs. It ignores a value that it does not support.
    unsafe {
        libc::mallopt(libc::M_MMAP_THRESHOLD, MAPPED_BYTES_MIN);
        // The ratio that glibc itself uses. The fixed default would request memory from the system for every few small blocks.
        libc::mallopt(libc::M_TRIM_THRESHOLD, 2 * MAPPED_BYTES_MIN);
        if env::var_os("MALLOC_ARENA_MAX").is_none() {
            libc::mallopt(libc::M_ARENA_MAX, ARENAS_A_CORE_MAX * cores.unwrap_or(1));
        }
    }
    ALLOCATOR.cache().bytes_max = FREE_BLOCKS_BYTES_MAX;
    thread::Builder::new().name("levada-memory".to_owned()).spawn(return_free_memory).map(drop)
}

/// By itself, glibc returns only the end of an arena. When a load moves to another thread, the tail cache grows in that thread's
/// arena, and leaves as much free memory in the middle of the old one.
fn return_free_memory() {
    loop {
        #[expect(clippy::disallowed_methods, reason = "glibc sends no notification when memory is free")]
        thread::sleep(RETURN_INTERVAL);
        ALLOCATOR.empty();
        // SAFETY: it takes no pointer, and any thread may call it.
        unsafe { libc::malloc_trim(0) };
    }
}

/// Blocks with a usual alignment come from `malloc`, and all others from [`System`].
struct Allocator(Mutex<Cache>);

/// Free large blocks. Nothing here allocates.
struct Cache {
    /// The first `count` exist, the oldest first.
    blocks: [Option<Block>; BLOCKS_MAX],
    count: usize,
    bytes: usize,
    bytes_max: usize,
}

/// Owns a block of `malloc` with at least so many bytes.
struct Block {
    start: NonNull<u8>,
    bytes: usize,
}

// SAFETY: nothing else points into the block, and any thread may free it.
unsafe impl Send for Block {}

impl Allocator {
    const fn new(bytes_max: usize) -> Self {
        Self(Mutex::new(Cache { blocks: [const { None }; BLOCKS_MAX], count: 0, bytes: 0, bytes_max }))
    }

    /// The standard library's lock, because it never allocates.
    fn cache(&self) -> MutexGuard<'_, Cache> {
        self.0.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// A block of the cache with at least so many bytes, if they are many and the cache has a similar one.
    #[inline]
    fn reuse(&self, bytes: usize) -> Option<*mut u8> {
        if bytes < LARGE_BYTES_MIN {
            return None;
        }
        self.cache().take(bytes).map(|block| ManuallyDrop::new(block).start.as_ptr())
    }

    /// Keeps a block in the place of older ones. Blocks are freed without the lock, because that takes long.
    fn keep(&self, block: Block) {
        loop {
            let mut cache = self.cache();
            if block.bytes > cache.bytes_max.min(KEPT_BYTES_MAX) {
                return;
            }
            if cache.count < BLOCKS_MAX && cache.bytes + block.bytes <= cache.bytes_max {
                return cache.push(block);
            }
            let oldest = cache.remove(0);
            drop((cache, oldest));
        }
    }

    fn empty(&self) {
        for _ in 0..BLOCKS_MAX {
            let oldest = self.cache().remove(0);
            drop(oldest);
        }
    }
}

// SAFETY: `malloc` returns blocks of the requested size with `MALLOC_ALIGN`. A block keeps its alignment, so it always returns to
// where it came from. The cache has only blocks that were deallocated, and gives each one to one caller. Nothing here panics.
unsafe impl GlobalAlloc for Allocator {
    #[inline]
    unsafe fn alloc(&self, layout: Layout) -> *mut u8 {
        // SAFETY: the caller's promises are those that `System` needs.
        unsafe {
            if layout.align() > MALLOC_ALIGN {
                return System.alloc(layout);
            }
            match self.reuse(layout.size()) {
                Some(start) => start,
                None => libc::malloc(layout.size()).cast(),
            }
        }
    }

    #[inline]
    unsafe fn alloc_zeroed(&self, layout: Layout) -> *mut u8 {
        // SAFETY: as above, and a reused block has at least the size that is written.
        unsafe {
            if layout.align() > MALLOC_ALIGN {
                return System.alloc_zeroed(layout);
            }
            let Some(start) = self.reuse(layout.size()) else { return libc::calloc(1, layout.size()).cast() };
            start.write_bytes(0, layout.size());
            start
        }
    }

    #[inline]
    unsafe fn realloc(&self, old: *mut u8, layout: Layout, bytes: usize) -> *mut u8 {
        // SAFETY: `old` is a block of this allocator with `layout`. The caller promises a valid size, and the new block is larger.
        unsafe {
            if layout.align() > MALLOC_ALIGN {
                return System.realloc(old, layout, bytes);
            }
            if bytes <= layout.size() + layout.size() / SPARE_PART
                || !(LARGE_BYTES_MIN..=KEPT_BYTES_MAX).contains(&bytes)
            {
                return libc::realloc(old.cast(), bytes).cast();
            }
            // A copy costs less than page faults. And the next buffer that grows in the same steps finds a block for each.
            let new = self.alloc(Layout::from_size_align_unchecked(bytes, layout.align()));
            if !new.is_null() {
                ptr::copy_nonoverlapping(old, new, layout.size());
                self.dealloc(old, layout);
            }
            new
        }
    }

    #[inline]
    unsafe fn dealloc(&self, start: *mut u8, layout: Layout) {
        // SAFETY: `start` is a block of this allocator with `layout`, so it is not null. The caller does not use it again.
        unsafe {
            if layout.align() > MALLOC_ALIGN {
                System.dealloc(start, layout);
            } else if layout.size() < LARGE_BYTES_MIN {
                libc::free(start.cast());
            } else {
                self.keep(Block {
                    start: NonNull::new_unchecked(start),
                    bytes: libc::malloc_usable_size(start.cast()),
                });
            }
        }
    }
}

impl Cache {
    fn push(&mut self, block: Block) {
        self.bytes += block.bytes;
        self.blocks[self.count] = Some(block);
        self.count += 1;
    }

    fn remove(&mut self, index: usize) -> Option<Block> {
        let block = self.blocks[index].take()?;
        self.blocks[index..self.count].rotate_left(1);
        self.count -= 1;
        self.bytes -= block.bytes;
        Some(block)
    }

    /// The smallest block that fits. Of equal ones the newest, which the CPU may have cached.
    fn take(&mut self, bytes: usize) -> Option<Block> {
        let sizes = self.blocks[..self.count].iter().map(|block| block.as_ref().map_or(0, |block| block.bytes));
        let fitting = sizes.enumerate().rev().filter(|(_, size)| (bytes..=bytes + bytes / SPARE_PART).contains(size));
        let (index, _) = fitting.min_by_key(|(_, size)| *size)?;
        self.remove(index)
    }
}

impl Drop for Block {
    fn drop(&mut self) {
        // SAFETY: this owns the block.
        unsafe { libc::free(self.start.as_ptr().cast()) };
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const MIB: usize = 1 << 20;

    fn layout(bytes: usize, align: usize) -> Layout {
        Layout::from_size_align(bytes, align).expect("a valid layout")
    }

    #[test]
    fn a_free_block_serves_a_similar_size_and_has_no_old_bytes_if_zeros_are_wanted() {
        let allocator = Allocator::new(8 * MIB);
        for (bytes, is_reused) in [(MIB, true), (1_000_000, true), (900_000, false), (MIB + 9_000, false)] {
            // SAFETY: each block is used within its size, and deallocated once with its layout.
            unsafe {
                let old = allocator.alloc(layout(MIB, 1));
                old.write_bytes(7, MIB);
                allocator.dealloc(old, layout(MIB, 1));
                let new = allocator.alloc_zeroed(layout(bytes, 1));
                assert_eq!(allocator.cache().count == 0, is_reused, "{bytes}");
                assert!(
                    (bytes..=bytes + bytes / SPARE_PART).contains(&libc::malloc_usable_size(new.cast())),
                    "{bytes}"
                );
                assert!(std::slice::from_raw_parts(new, bytes) == vec![0; bytes], "{bytes}");
                allocator.dealloc(new, layout(bytes, 1));
            }
            allocator.empty();
        }
    }

    #[test]
    fn a_block_that_grows_keeps_its_bytes_and_its_alignment() {
        for (align, left) in [(8, 0), (4_096, 1)] {
            let allocator = Allocator::new(8 * MIB);
            // SAFETY: as above.
            unsafe {
                allocator.dealloc(allocator.alloc(layout(MIB, 1)), layout(MIB, 1));
                let small = allocator.alloc(layout(100, align));
                small.write_bytes(7, 100);
                let large = allocator.realloc(small, layout(100, align), MIB);
                assert_eq!((allocator.cache().count, large.addr() % align), (left, 0));
                assert_eq!(std::slice::from_raw_parts(large, 100), [7; 100]);
                allocator.dealloc(large, layout(MIB, align));
            }
        }
    }

    #[test]
    fn the_cache_keeps_the_newest_blocks_within_its_limits() {
        for (bytes, bytes_max, kept) in
            [(MIB, 8 * MIB, 7), (17 * MIB, 99 * MIB, 0), (MIB, 99 * MIB, BLOCKS_MAX), (MIB, 0, 0)]
        {
            let allocator = Allocator::new(bytes_max);
            // SAFETY: as above.
            let blocks = [(); 2 * BLOCKS_MAX].map(|()| unsafe { allocator.alloc(layout(bytes, 1)) });
            // SAFETY: as above.
            blocks.iter().for_each(|block| unsafe { allocator.dealloc(*block, layout(bytes, 1)) });
            let starts: Vec<_> = allocator.cache().blocks.iter().flatten().map(|block| block.start.as_ptr()).collect();
            assert_eq!(starts, blocks[blocks.len() - kept..]);
            allocator.empty();
            assert_eq!(allocator.cache().bytes, 0);
        }
    }
}
