//! The storage below redb. It checks each page that redb reads, because redb takes a damaged page for data.
//!
//! `broker/docs/internals/formats/state-file.md` has the layout. A header has the checksum of all checksums, so it
//! vouches for each page.

use std::fmt;
use std::io::{self, ErrorKind, IoSlice};
use std::ops::Range;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicUsize, Ordering};

use levada_log::{File, crc32c};
use parking_lot::RwLock;
use redb::{BackendError, StorageBackend};

const PAGE_BYTES: usize = 4096;
const CHECKSUM_BYTES: usize = 4;
/// The data pages whose checksums fill one page.
const SECTION_PAGES: usize = PAGE_BYTES / CHECKSUM_BYTES;
/// The header and the checksums exist twice. A sync replaces the older copy, so that a power cut leaves the newer one.
const COPIES: usize = 2;
/// The checksum of a page that was never written.
const UNWRITTEN: [u8; CHECKSUM_BYTES] = [0; CHECKSUM_BYTES];
/// The number of pages (64 MiB) between the fsyncs of a large write. One long fsync would look like a hung disk.
const UNSYNCED_PAGES_MAX: usize = 16 << 10;

const MAGIC: &[u8; 8] = b"LVSTATE1";
/// redb uses 320 bytes of its first page.
const REDB_HEADER_BYTES: usize = 320;

/// A file as redb wants it.
pub(crate) struct Pages {
    file: Arc<dyn File>,
    state: RwLock<State>,
    syncs: AtomicBool,
    is_closed: AtomicBool,
    page_writes: AtomicUsize,
    /// The section count. Like `written_pages`, it can be read while an fsync holds the lock.
    sections: AtomicUsize,
    written_pages: AtomicUsize,
}

/// redb's handle of the pages.
pub(crate) struct Backend(pub(crate) Arc<Pages>);

struct State {
    header: Header,
    /// One page for each section.
    checksums: Vec<u8>,
    /// For each section, which copies in the file differ from `checksums`.
    outdated: Vec<[bool; COPIES]>,
}

struct Header {
    /// Counts the syncs.
    generation: u64,
    /// The length that redb sees: its first page, and the data pages.
    len: u64,
    checksums_crc: u32,
    redb: [u8; REDB_HEADER_BYTES],
}

impl Pages {
    /// Begins in an empty file.
    pub(crate) fn create(file: Arc<dyn File>) -> Self {
        let header = Header { generation: 0, len: 0, checksums_crc: 0, redb: [0; REDB_HEADER_BYTES] };
        Self::new(file, State { header, checksums: Vec::new(), outdated: Vec::new() })
    }

    /// Continues at the newest sync whose header and checksums are whole.
    pub(crate) fn open(file: Arc<dyn File>) -> io::Result<Self> {
        // A killed process may have left a header that is not durable. The next write reuses the pages of the header
        // before it.
        file.sync_data()?;
        let mut headers = Vec::new();
        for copy in 0..COPIES {
            let mut page = [0; PAGE_BYTES];
            file.read_at(&mut page, position_of(copy))?;
            headers.extend(Header::decode(&page));
        }
        headers.sort_by_key(|header| header.generation);
        while let Some(header) = headers.pop() {
            let mut checksums = vec![0; header.sections() * PAGE_BYTES];
            for (section, page) in checksums.chunks_mut(PAGE_BYTES).enumerate() {
                file.read_at(page, checksums_position(section, header.copy()))?;
            }
            if crc32c(&checksums) == header.checksums_crc {
                let outdated = vec![std::array::from_fn(|copy| copy != header.copy()); header.sections()];
                return Ok(Self::new(file, State { header, checksums, outdated }));
            }
        }
        Err(io::Error::new(ErrorKind::InvalidData, "its header or its checksums are damaged"))
    }

    /// Enables fsyncs, which do nothing until then. So opening a file writes nothing, and works on a full disk.
    pub(crate) fn start_syncs(&self) {
        self.syncs.store(true, Ordering::Relaxed);
    }

    /// Makes all later changes fail as on a full disk, which is the error after which a file is kept.
    pub(crate) fn close(&self) {
        self.is_closed.store(true, Ordering::Relaxed);
    }

    /// Returns the size on disk, without the pages that were never written, which are holes in the file.
    pub(crate) fn disk_bytes(&self) -> u64 {
        position_of(self.written_pages.load(Ordering::Relaxed) + COPIES * (1 + self.sections.load(Ordering::Relaxed)))
    }

    pub(crate) fn memory_bytes(&self) -> usize {
        self.sections.load(Ordering::Relaxed) * PAGE_BYTES
    }

    fn new(file: Arc<dyn File>, state: State) -> Self {
        Self {
            file,
            syncs: AtomicBool::new(false),
            is_closed: AtomicBool::new(false),
            page_writes: AtomicUsize::new(0),
            sections: AtomicUsize::new(state.outdated.len()),
            written_pages: AtomicUsize::new(count_written(&state.checksums)),
            state: RwLock::new(state),
        }
    }

    fn read(&self, offset: u64, out: &mut [u8]) -> io::Result<()> {
        if offset == 0 {
            out.copy_from_slice(self.state.read().header.redb.get(..out.len()).ok_or(ErrorKind::InvalidInput)?);
            return Ok(());
        }
        for (index, page) in data_pages(offset, out.len())?.zip(out.chunks_mut(PAGE_BYTES)) {
            let position = data_position(index);
            let is_whole = self.file.read_at(page, position)? == PAGE_BYTES;
            let checksum = checksum_of(page);
            if !is_whole || self.state.read().checksums.as_chunks().0.get(index) != Some(&checksum) {
                return Err(io::Error::new(ErrorKind::InvalidData, format!("the page at byte {position} is damaged")));
            }
        }
        Ok(())
    }

    fn write(&self, offset: u64, data: &[u8]) -> io::Result<()> {
        self.check_open()?;
        if offset == 0 {
            self.state.write().header.redb = data.try_into().map_err(|_| ErrorKind::InvalidInput)?;
            return Ok(());
        }
        for (index, page) in data_pages(offset, data.len())?.zip(data.chunks(PAGE_BYTES)) {
            let checksum = checksum_of(page);
            self.file.write_at(&[IoSlice::new(page)], data_position(index))?;
            let page_writes = self.page_writes.fetch_add(1, Ordering::Relaxed) + 1;
            if page_writes.is_multiple_of(UNSYNCED_PAGES_MAX) && self.syncs.load(Ordering::Relaxed) {
                self.file.sync_data()?;
            }
            let mut state = self.state.write();
            let stored = state.checksums.as_chunks_mut().0.get_mut(index).ok_or(ErrorKind::InvalidInput)?;
            if std::mem::replace(stored, checksum) == UNWRITTEN {
                self.written_pages.fetch_add(1, Ordering::Relaxed);
            }
            state.outdated[index / SECTION_PAGES] = [true; COPIES];
        }
        Ok(())
    }

    /// The file itself grows when its pages are written.
    fn set_len(&self, len: u64) -> io::Result<()> {
        self.check_open()?;
        let state = &mut *self.state.write();
        let shrinks = len < state.header.len;
        state.header.len = len;
        let pages = state.header.data_pages();
        let sections = state.header.sections();
        if shrinks {
            self.written_pages.fetch_sub(count_written(&state.checksums[pages * CHECKSUM_BYTES..]), Ordering::Relaxed);
            state.checksums.truncate(pages * CHECKSUM_BYTES);
            state.outdated.truncate(pages / SECTION_PAGES);
        }
        state.checksums.resize(sections * PAGE_BYTES, 0);
        state.checksums.shrink_to_fit();
        state.outdated.resize(sections, [true; COPIES]);
        self.sections.store(sections, Ordering::Relaxed);
        if shrinks {
            // The last header needs the checksums that are cut off.
            self.sync(state)?;
            self.file.set_len(self.file.len()?.min(data_position(pages)))?;
        }
        Ok(())
    }

    fn sync(&self, state: &mut State) -> io::Result<()> {
        self.check_open()?;
        if !self.syncs.load(Ordering::Relaxed) {
            return Ok(());
        }
        state.header.generation += 1;
        let copy = state.header.copy();
        for (section, page) in state.checksums.chunks(PAGE_BYTES).enumerate() {
            if std::mem::take(&mut state.outdated[section][copy]) {
                self.file.write_at(&[IoSlice::new(page)], checksums_position(section, copy))?;
            }
        }
        // A header must not reach the disk before the pages that it vouches for.
        self.file.sync_data()?;
        state.header.checksums_crc = crc32c(&state.checksums);
        self.file.write_at(&[IoSlice::new(&state.header.encode())], position_of(copy))?;
        self.file.sync_data()
    }

    fn check_open(&self) -> io::Result<()> {
        if self.is_closed.load(Ordering::Relaxed) { Err(ErrorKind::StorageFull.into()) } else { Ok(()) }
    }
}

impl Header {
    fn copy(&self) -> usize {
        (self.generation % COPIES as u64) as usize
    }

    fn data_pages(&self) -> usize {
        ((self.len / PAGE_BYTES as u64) as usize).saturating_sub(1)
    }

    fn sections(&self) -> usize {
        self.data_pages().div_ceil(SECTION_PAGES)
    }

    fn encode(&self) -> Vec<u8> {
        let mut bytes = MAGIC.to_vec();
        bytes.extend(self.generation.to_le_bytes());
        bytes.extend(self.len.to_le_bytes());
        bytes.extend(self.checksums_crc.to_le_bytes());
        bytes.extend(self.redb);
        bytes.extend(crc32c(&bytes).to_le_bytes());
        bytes
    }

    fn decode(page: &[u8]) -> Option<Self> {
        let (generation, rest) = page.strip_prefix(MAGIC)?.split_first_chunk()?;
        let (len, rest) = rest.split_first_chunk()?;
        let (checksums_crc, rest) = rest.split_first_chunk()?;
        let header = Self {
            generation: u64::from_le_bytes(*generation),
            len: u64::from_le_bytes(*len),
            checksums_crc: u32::from_le_bytes(*checksums_crc),
            redb: *rest.first_chunk()?,
        };
        page.starts_with(&header.encode()).then_some(header)
    }
}

impl fmt::Debug for Backend {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("Backend")
    }
}

impl StorageBackend for Backend {
    fn len(&self) -> Result<u64, BackendError> {
        Ok(self.0.state.read().header.len)
    }

    fn read(&self, offset: u64, out: &mut [u8]) -> Result<(), BackendError> {
        Ok(self.0.read(offset, out)?)
    }

    fn set_len(&self, len: u64) -> Result<(), BackendError> {
        Ok(self.0.set_len(len)?)
    }

    fn sync_data(&self) -> Result<(), BackendError> {
        Ok(self.0.sync(&mut self.0.state.write())?)
    }

    fn write(&self, offset: u64, data: &[u8]) -> Result<(), BackendError> {
        Ok(self.0.write(offset, data)?)
    }
}

/// The numbers of the data pages in a range of redb's bytes. After its header, redb reads and writes only whole pages.
fn data_pages(offset: u64, len: usize) -> io::Result<Range<usize>> {
    if !offset.is_multiple_of(PAGE_BYTES as u64) || !len.is_multiple_of(PAGE_BYTES) {
        return Err(ErrorKind::InvalidInput.into());
    }
    let first = (offset / PAGE_BYTES as u64) as usize - 1;
    Ok(first..first + len / PAGE_BYTES)
}

fn checksums_position(section: usize, copy: usize) -> u64 {
    position_of(COPIES + section * (COPIES + SECTION_PAGES) + copy)
}

fn data_position(index: usize) -> u64 {
    checksums_position(index / SECTION_PAGES, 0) + position_of(COPIES + index % SECTION_PAGES)
}

fn position_of(page: usize) -> u64 {
    page as u64 * PAGE_BYTES as u64
}

/// Returns the checksum of a page, which is never [`UNWRITTEN`].
fn checksum_of(page: &[u8]) -> [u8; CHECKSUM_BYTES] {
    crc32c(page).max(1).to_le_bytes()
}

fn count_written(checksums: &[u8]) -> usize {
    checksums.as_chunks().0.iter().filter(|checksum| **checksum != UNWRITTEN).count()
}
