//! A part of a file as a range of addresses, and whether the page cache has its bytes.

#![expect(unsafe_code, reason = "Linux tells what is in the page cache only for a mapping")]

use std::ops::Range;
use std::os::fd::{AsRawFd, BorrowedFd};
use std::{ptr, slice};

/// The pages that one call of `mincore` asks for.
const PAGES_AT_ONCE: usize = 512;

/// A read-only mapping. It takes no memory until something reads it.
pub(crate) struct Mapping {
    /// The first address, which is that of a page.
    base: usize,
    /// Where the part is, counted from `base`.
    part: Range<usize>,
}

impl Mapping {
    /// The bytes at these positions must stay in the file, unchanged. None if the system refuses the mapping.
    pub(crate) fn new(file: BorrowedFd<'_>, positions: Range<u64>) -> Option<Self> {
        let first_page = positions.start - positions.start % page_bytes() as u64;
        let start = usize::try_from(positions.start - first_page).ok()?;
        let end = usize::try_from(positions.end - first_page).ok()?;
        let position = libc::off_t::try_from(first_page).ok()?;
        // SAFETY: the system chooses addresses that are free.
        let base =
            unsafe { libc::mmap(ptr::null_mut(), end, libc::PROT_READ, libc::MAP_PRIVATE, file.as_raw_fd(), position) };
        (base != libc::MAP_FAILED).then(|| Self { base: base.expose_provenance(), part: start..end })
    }

    pub(crate) fn bytes(&self) -> &[u8] {
        // SAFETY: the addresses are mapped until this is dropped, and the file keeps these bytes as they are.
        unsafe { slice::from_raw_parts(ptr::with_exposed_provenance(self.base + self.part.start), self.part.len()) }
    }

    /// Whether these of its [`bytes`](Self::bytes) are all in the page cache now.
    pub(crate) fn is_cached(&self, range: Range<usize>) -> bool {
        let start = self.part.start + range.start;
        let end = self.part.start + range.end;
        (start - start % page_bytes()..end).step_by(PAGES_AT_ONCE * page_bytes()).all(|from| {
            let pages = (end - from).div_ceil(page_bytes()).min(PAGES_AT_ONCE);
            let address = ptr::with_exposed_provenance_mut(self.base + from);
            let mut states = [0; PAGES_AT_ONCE];
            // SAFETY: the call writes one byte for each of these pages, and reads none of them.
            let result = unsafe { libc::mincore(address, pages * page_bytes(), states.as_mut_ptr()) };
            result == 0 && states[..pages].iter().all(|state| state & 1 == 1)
        })
    }
}

impl Drop for Mapping {
    fn drop(&mut self) {
        // SAFETY: these are the addresses that `new` has mapped, and no borrow of them is left.
        unsafe { libc::munmap(ptr::with_exposed_provenance_mut(self.base), self.part.end) };
    }
}

fn page_bytes() -> usize {
    rustix::param::page_size()
}
