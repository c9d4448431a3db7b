//! Segment files read offline, without a log that is open: what the log would serve, what it would skip, and why.
//!
//! Only reads, so that it may run beside a broker. Not here: the judgement itself, which is the walk's.

use std::io;
use std::path::{Path, PathBuf};
use std::sync::Arc;

use levada_model::Offset;

use super::checkpoint::{self, CHECKPOINT};
use super::compaction::may_replace;
use super::epochs::Epochs;
use super::listing::{Kind, Listing};
use super::segment::{WALK_WINDOW_BYTES, read_header};
use super::walk::{BatchBoundary, Step, Walk};
use crate::storage::open_for_reading;
use crate::{Batch, DiskStorage, File, HEADER_BYTES, Storage};

/// A segment file and the offsets that belong into it.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct SegmentFile {
    pub path: PathBuf,
    /// The segment's first offset, if the file's name has one.
    pub base_offset: Option<Offset>,
    /// The first offset of the next segment; none if it is the newest, and so may end in zeros written ahead.
    pub end: Option<Offset>,
}

/// A stretch of a segment file.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Stretch {
    /// A batch of the log.
    Batch {
        /// The batch's position in the file.
        position: u64,
        /// The batch; its CRC is right, its records are not checked.
        batch: Batch,
    },
    /// Bytes that are no batch of the log, or offsets that are not there.
    Damage {
        /// The position at which the damage begins.
        position: u64,
        /// The length of the damage, which is 0 where only offsets are missing.
        size_bytes: u64,
        /// First offset lost; none if it is not known.
        from: Option<Offset>,
        /// The offset after the last one lost; none if it is not known.
        to: Option<Offset>,
        /// What is wrong, as text.
        detail: String,
    },
    /// Zeros up to the end of the file, after all offsets that are known to be in it.
    Zeros {
        /// The position at which the zeros begin.
        position: u64,
        /// The number of zeros.
        size_bytes: u64,
    },
}

/// The segment files of a partition's directory, by offset; none in another directory.
///
/// # Errors
/// When it cannot be listed.
pub fn segment_files(dir: &Path) -> io::Result<Vec<SegmentFile>> {
    let mut listing = Listing::of(DiskStorage.list(dir)?);
    let epochs = epochs(dir);
    let mut swaps = Vec::new();
    for swap in std::mem::take(&mut listing.swaps) {
        if may_replace(open_for_reading, dir, swap, &listing.segments, &epochs)? {
            listing.put(swap);
            swaps.push(swap);
        }
    }
    let bases = &listing.segments;
    let ends = bases.iter().skip(1).copied().map(Some).chain([None]);
    let files = bases.iter().zip(ends).map(|(base, end)| {
        let path = match swaps.iter().find(|swap| swap.base == *base) {
            Some(swap) => swap.path(dir),
            None => Kind::Log.path(dir, *base),
        };
        SegmentFile { path, base_offset: Some(*base), end }
    });
    Ok(files.collect())
}

/// A scan of one segment file, from its start to its end.
pub struct SegmentScan {
    dir: PathBuf,
    file: Arc<dyn File>,
    walk: Walk,
    /// Bytes that the file had when it was opened.
    length: u64,
    end: Option<Offset>,
    /// Whether it is not known which offset comes first.
    is_lost: bool,
    is_over: bool,
}

impl SegmentScan {
    /// Opens a segment file. The leader epochs are read from the checkpoint beside it, if possible.
    ///
    /// # Errors
    /// When the file cannot be read.
    pub fn open(segment: &SegmentFile) -> io::Result<Self> {
        let file = open_for_reading(&segment.path)?;
        let length = file.len()?;
        let base = match segment.base_offset {
            Some(base) => Some(base),
            None => read_header(&*file, 0)?.map(|header| header.base_offset),
        };
        let start = BatchBoundary { position: 0, offset: base.unwrap_or_default() };
        let end = segment.end.unwrap_or(Offset(u64::MAX));
        let dir = segment.path.parent().unwrap_or(Path::new(""));
        let walk = Walk::new(file.clone(), start, length, end, WALK_WINDOW_BYTES).with_epochs(epochs(dir));
        Ok(Self { dir: dir.to_owned(), file, walk, length, end: segment.end, is_lost: base.is_none(), is_over: false })
    }

    /// The next stretch; none at the end. Every byte of the file is in one of them, except that the scan may end
    /// where a broker has appended during it.
    ///
    /// # Errors
    /// When the file cannot be read.
    #[expect(clippy::should_implement_trait, reason = "a result of an option reads better than the other way round")]
    pub fn next(&mut self) -> io::Result<Option<Stretch>> {
        let from = self.walk.boundary();
        if self.is_over || (self.end.is_none() && from.position >= self.length) {
            return Ok(None);
        }
        match self.walk.next()? {
            Some(Step::Batch(position, batch)) => {
                self.is_lost = false;
                Ok(Some(Stretch::Batch { position, batch }))
            }
            Some(Step::Gap(_)) => {
                let stretch = self.damage(from)?;
                let was_appended = self.end.is_none() && self.has_batch_now(from)?;
                self.is_over |= was_appended;
                Ok((!was_appended).then_some(stretch))
            }
            None => self.rest(from),
        }
    }

    /// Reads `at` again. Zeros or half a batch, followed by bytes that were written later, look like damage.
    fn has_batch_now(&self, at: BatchBoundary) -> io::Result<bool> {
        let known = epochs(&self.dir).at(at.offset);
        let mut walk = Walk::new(self.file.clone(), at, self.file.len()?, Offset(u64::MAX), HEADER_BYTES);
        Ok(walk.next_contiguous(|epoch| known.is_none_or(|known| known == epoch))?.is_some())
    }

    /// Describes the damage that the walk has skipped.
    fn damage(&mut self, from: BatchBoundary) -> io::Result<Stretch> {
        self.is_over = self.walk.is_stranded();
        let is_lost = std::mem::take(&mut self.is_lost);
        let to = self.walk.boundary();
        let end = if self.is_over { self.length } else { to.position };
        let size_bytes = end - from.position;
        let is_zeros = self.is_over && size_bytes > 0 && self.is_zero(from.position)?;
        if is_zeros && self.end.is_none() {
            return Ok(Stretch::Zeros { position: from.position, size_bytes });
        }
        let detail = if is_zeros { "zeros up to the end".to_owned() } else { self.walk.error_at(from)? };
        Ok(Stretch::Damage {
            position: from.position,
            size_bytes,
            from: (!is_lost).then_some(from.offset),
            to: if self.is_over { self.end } else { Some(to.offset) },
            detail,
        })
    }

    /// What lies after the last offset.
    fn rest(&mut self, from: BatchBoundary) -> io::Result<Option<Stretch>> {
        self.is_over = true;
        let position = from.position;
        let size_bytes = self.length.saturating_sub(from.position);
        if size_bytes == 0 {
            return Ok(None);
        }
        if self.is_zero(position)? {
            return Ok(Some(Stretch::Zeros { position, size_bytes }));
        }
        let detail = "bytes after the last offset of a sealed segment".to_owned();
        Ok(Some(Stretch::Damage { position, size_bytes, from: Some(from.offset), to: Some(from.offset), detail }))
    }

    fn is_zero(&self, mut position: u64) -> io::Result<bool> {
        let mut window = vec![0; WALK_WINDOW_BYTES];
        while position < self.length {
            let have = self.file.read_at(&mut window, position)?;
            if window[..have].iter().any(|byte| *byte != 0) {
                return Ok(false);
            }
            if have == 0 {
                break;
            }
            position += have as u64;
        }
        Ok(true)
    }
}

/// The leader epochs that the checkpoint of a directory knows.
fn epochs(dir: &Path) -> Epochs {
    let path = dir.join(CHECKPOINT);
    open_for_reading(&path).and_then(|file| checkpoint::epochs_in(&*file, &path)).unwrap_or_default()
}
