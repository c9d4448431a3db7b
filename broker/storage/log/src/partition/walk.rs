//! Walks the batches of one segment file, around damage or up to it.
//!
//! This module alone decides which bytes of a file are a batch of the log: the CRC must match, and since the
//! CRC covers neither base offset nor leader epoch, both must also fit the neighbours and the known epochs.

mod buffer;

use std::io;
use std::ops::Range;
use std::sync::Arc;

use bytes::{Buf, Bytes};
use levada_model::{LeaderEpoch, Offset};

use super::epochs::Epochs;
use super::types::Damage;
use crate::batch::Window;
use crate::{Batch, BatchHeader, File, HEADER_BYTES};

/// Least bytes of one read of a file for a reader.
pub(super) const WINDOW_BYTES_MIN: usize = 4 << 10;
/// The maximum size of one read of a file for a reader, unless a batch is larger.
const WINDOW_BYTES_MAX: usize = 8 << 20;
const MAGIC: u8 = 2;
const MAGIC_AT: usize = 16;
const LENGTH_AT: usize = 8;
/// Bytes of a batch that its length does not count: base offset and the length itself.
const UNCOUNTED_BYTES: usize = 12;

/// A batch boundary in a segment file: the batch at `position` begins with `offset`.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) struct BatchBoundary {
    pub(super) position: u64,
    pub(super) offset: Offset,
}

#[derive(Debug)]
pub(super) enum Step {
    /// A batch and where it lies.
    Batch(u64, Batch),
    /// Offsets that are lost.
    Gap(Damage),
}

/// A walk through a file from a proven batch boundary on.
pub(super) struct Walk {
    file: Arc<dyn File>,
    /// Nothing from this position on is read.
    limit: u64,
    /// Offsets at or beyond this lie in the next segment, or are not there yet.
    end: Offset,
    at: BatchBoundary,
    /// From this position on, the walk has checked all batches, and has found them plain.
    plain_from: u64,
    /// Whether no batch was found after the last damage.
    stranded: bool,
    epochs: Epochs,
    window: Window,
    window_position: u64,
    window_bytes: usize,
    only_cached: bool,
}

impl Walk {
    /// A walk of `file` from `at`, over the bytes below `limit` and the offsets below `end`. It reads `window_bytes`
    /// at a time (more for a larger batch).
    pub(super) fn new(file: Arc<dyn File>, at: BatchBoundary, limit: u64, end: Offset, window_bytes: usize) -> Self {
        Self {
            file,
            limit,
            end,
            at,
            plain_from: at.position,
            stranded: false,
            epochs: Epochs::default(),
            window: Window::default(),
            window_position: 0,
            window_bytes: window_bytes.max(HEADER_BYTES),
            only_cached: false,
        }
    }

    /// Treats a batch whose leader epoch contradicts `epochs` as damaged.
    pub(super) fn with_epochs(mut self, epochs: Epochs) -> Self {
        self.epochs = epochs;
        self
    }

    /// Fails instead of waiting for the disk.
    pub(super) fn only_cached(mut self) -> Self {
        self.only_cached = true;
        self
    }

    /// Ends the walk at `end` if that is earlier.
    pub(super) fn until(mut self, end: Offset) -> Self {
        self.end = self.end.min(end);
        self
    }

    /// Reads `window_bytes` at a time from now on (more for a larger batch).
    pub(super) fn set_window_bytes(&mut self, window_bytes: usize) {
        self.window_bytes = window_bytes.max(HEADER_BYTES);
    }

    /// Lets the next read of the file end at about this position.
    pub(super) fn set_window_end(&mut self, position: u64) {
        let bytes = usize::try_from(position.saturating_sub(self.at.position)).unwrap_or(usize::MAX);
        self.window_bytes = bytes.clamp(WINDOW_BYTES_MIN, WINDOW_BYTES_MAX);
    }

    /// The next batch's header, if there is one; nothing is checked.
    pub(super) fn next_header(&mut self) -> io::Result<Option<BatchHeader>> {
        self.header_at(self.at.position)
    }

    /// The end of what the walk has returned.
    pub(super) fn boundary(&self) -> BatchBoundary {
        self.at
    }

    /// The bytes of the segment that the walk has not passed.
    pub(super) fn bytes_left(&self) -> u64 {
        self.limit.saturating_sub(self.at.position)
    }

    /// The positions of the last batches that it has returned, as far as they are plain and without damage between
    /// them.
    pub(super) fn plain_positions(&self) -> Range<u64> {
        self.plain_from..self.at.position
    }

    /// Asks Linux to load the next bytes into the page cache, and does not wait for them. The read that takes them
    /// checks them.
    #[cfg(target_os = "linux")]
    pub(super) fn read_ahead(&self) {
        use std::num::NonZeroU64;

        use rustix::fs::{Advice, fadvise};

        const AHEAD_BYTES: u64 = 2 << 20;
        /// Linux shortens an advice that is larger than one request to the device.
        const ADVICE_BYTES: usize = 512 << 10;
        let Some(file) = self.file.descriptor() else { return };
        let end = self.limit.min(self.at.position + AHEAD_BYTES);
        for position in (self.at.position..end).step_by(ADVICE_BYTES) {
            // The next read works without the advice, and reports a failure of the disk itself.
            let _ = fadvise(file, position, NonZeroU64::new(ADVICE_BYTES as u64), Advice::WillNeed);
        }
    }

    pub(super) fn into_file(self) -> Arc<dyn File> {
        self.file
    }

    /// Whether the last damage reaches to the end of the file, so that no batch can follow in it.
    pub(super) fn is_stranded(&self) -> bool {
        self.stranded
    }

    /// The next batch or gap below the end; none at the end. Every offset below the end is in one of them.
    pub(super) fn next(&mut self) -> io::Result<Option<Step>> {
        let BatchBoundary { position, offset: expected } = self.at;
        if expected >= self.end {
            return Ok(None);
        }
        let found = self.batch_at(position)?;
        if let Some(batch) = found.as_ref().filter(|batch| self.belongs(batch.header(), expected)) {
            self.step_over(batch);
            return Ok(found.map(|batch| Step::Batch(position, batch)));
        }
        let resume = match &found {
            Some(batch) => Some(self.after_wrong_head(batch.header())?),
            None => self.after_damage()?,
        };
        self.stranded = resume.is_none();
        let resume = resume.unwrap_or(BatchBoundary { position, offset: self.end });
        self.jump(BatchBoundary { offset: resume.offset.min(self.end), ..resume });
        Ok(Some(Step::Gap(Damage { from: expected, to: self.at.offset })))
    }

    /// Like [`next`](Self::next), but also returns `None` at damage, because the search for its end can take long.
    pub(super) fn next_intact(&mut self) -> io::Result<Option<Batch>> {
        let BatchBoundary { position, offset: expected } = self.at;
        let found =
            self.batch_at(position)?.filter(|batch| expected < self.end && self.belongs(batch.header(), expected));
        Ok(found.inspect(|batch| self.step_over(batch)))
    }

    /// The next batch if it has the next offset and a possible epoch; none at the first byte that is no such batch. The
    /// walk's end does not matter.
    pub(super) fn next_contiguous(
        &mut self,
        may_be: impl FnOnce(LeaderEpoch) -> bool,
    ) -> io::Result<Option<(u64, Batch)>> {
        let BatchBoundary { position, offset: expected } = self.at;
        let found = self.batch_at(position)?;
        let found = found.filter(|b| b.header().base_offset == expected && may_be(b.header().leader_epoch));
        Ok(found.map(|batch| {
            self.step_over(&batch);
            (position, batch)
        }))
    }

    /// Skips batches by their headers alone, as long as the boundary after the next one passes a test. None if a header
    /// is wrong.
    pub(super) fn skip_unchecked(&mut self, passes: impl Fn(BatchBoundary) -> bool) -> Option<()> {
        while self.at.offset < self.end {
            let after = self.after_unchecked()?;
            if !passes(after) {
                break;
            }
            self.jump(after);
        }
        Some(())
    }

    /// Skips the next batch, and returns its header. None at the end, or if the header is wrong.
    pub(super) fn next_unchecked(&mut self) -> Option<BatchHeader> {
        let after = self.after_unchecked().filter(|after| after.offset <= self.end)?;
        let header = self.next_header().ok()??;
        self.jump(after);
        Some(header)
    }

    /// The boundary after the next batch, by its header alone. None if that is wrong.
    pub(super) fn after_unchecked(&mut self) -> Option<BatchBoundary> {
        let header = self.next_header().ok()?.filter(|header| self.belongs(header, self.at.offset))?;
        let position = self.at.position + header.size_bytes as u64;
        (position <= self.limit).then(|| BatchBoundary { position, offset: header.next_offset() })
    }

    /// Whether the bytes at the walk's position are a header of nothing but zeros.
    #[cfg(feature = "sim")]
    pub(super) fn is_at_zeros(&mut self) -> io::Result<bool> {
        Ok(self
            .bytes_at(self.at.position, HEADER_BYTES)?
            .is_some_and(|bytes| bytes[..HEADER_BYTES] == [0; HEADER_BYTES]))
    }

    /// Continues at another position.
    pub(super) fn jump(&mut self, to: BatchBoundary) {
        self.at = to;
        self.plain_from = to.position;
    }

    /// What is wrong at `boundary`, where no batch of the log begins.
    pub(super) fn error_at(&mut self, boundary: BatchBoundary) -> io::Result<String> {
        let BatchBoundary { position, offset: expected } = boundary;
        let left = usize::try_from(self.limit.saturating_sub(position)).unwrap_or(usize::MAX);
        if left == 0 {
            return Ok("the file ends".to_owned());
        }
        let bytes = self.bytes_at(position, left.min(HEADER_BYTES))?.unwrap_or_default();
        let header = match BatchHeader::parse(&bytes) {
            Ok(header) => header,
            Err(error) => return Ok(error.to_string()),
        };
        let Some(mut bytes) = self.bytes_at(position, header.size_bytes)? else {
            return Ok(format!("cut off: {left} of {} bytes", header.size_bytes));
        };
        if let Err(error) = Batch::parse(&mut bytes) {
            return Ok(error.to_string());
        }
        if header.base_offset != expected {
            return Ok(format!("a batch of offset {} where offset {expected} is next", header.base_offset));
        }
        Ok(format!("a batch of leader epoch {}, which is not the one in force there", header.leader_epoch.0))
    }

    fn step_over(&mut self, batch: &Batch) {
        let header = batch.header();
        let position = self.at.position + header.size_bytes as u64;
        self.at = BatchBoundary { position, offset: header.next_offset() };
        if !header.is_plain() {
            self.plain_from = position;
        }
    }

    fn belongs(&self, header: &BatchHeader, expected: Offset) -> bool {
        header.base_offset == expected && self.epochs.at(expected).is_none_or(|epoch| epoch == header.leader_epoch)
    }

    /// The batch's bytes are right, yet its header is not what should be here. Either a bit of base offset or epoch has
    /// flipped, then the batch is lost; or offsets before it are lost, then the log continues with it.
    fn after_wrong_head(&mut self, header: &BatchHeader) -> io::Result<BatchBoundary> {
        let BatchBoundary { position, offset: expected } = self.at;
        let after = position + header.size_bytes as u64;
        let follower = self.header_at(after)?.map(|follower| follower.base_offset);
        if header.base_offset > expected && header.base_offset <= self.end && follower == Some(header.next_offset()) {
            return Ok(BatchBoundary { position, offset: header.base_offset });
        }
        Ok(BatchBoundary { position: after, offset: expected.advance(u64::from(header.last_offset_delta) + 1) })
    }

    /// The first batch after damage at the walk's position: where the damaged header ends it, or else the first
    /// bytes that are a batch and are followed by another one or the end of the file.
    fn after_damage(&mut self) -> io::Result<Option<BatchBoundary>> {
        let here = self.at.position;
        if let Some(header) = self.header_at(here)?
            && let Some(boundary) = self.resumes_at(here + header.size_bytes as u64)?
        {
            return Ok(Some(boundary));
        }
        let mut position = here + 1;
        while position + HEADER_BYTES as u64 <= self.limit {
            let Some(bytes) = self.bytes_at(position, HEADER_BYTES)? else { break };
            let candidates = bytes.len() - HEADER_BYTES + 1;
            match (0..candidates).find(|start| self.may_begin(&bytes[*start..], position + *start as u64)) {
                None => position += candidates as u64,
                Some(start) => {
                    position += start as u64;
                    if let Some(boundary) = self.resumes_at(position)?
                        && self.is_followed(boundary)?
                    {
                        return Ok(Some(boundary));
                    }
                    position += 1;
                }
            }
        }
        Ok(None)
    }

    /// The cheap part of [`resumes_at`](Self::resumes_at).
    fn may_begin(&self, bytes: &[u8], position: u64) -> bool {
        if bytes[MAGIC_AT] != MAGIC {
            return false;
        }
        let base_offset = (&bytes[..LENGTH_AT]).get_u64();
        let length = (&bytes[LENGTH_AT..UNCOUNTED_BYTES]).get_i32();
        (self.at.offset.0 + 1..=self.end.0).contains(&base_offset)
            && u64::try_from(length).is_ok_and(|length| position + UNCOUNTED_BYTES as u64 + length <= self.limit)
    }

    /// The boundary at `position` if a whole batch of a later offset is there.
    fn resumes_at(&mut self, position: u64) -> io::Result<Option<BatchBoundary>> {
        let Some(batch) = self.batch_at(position)? else { return Ok(None) };
        let offset = batch.header().base_offset;
        Ok((offset > self.at.offset && offset <= self.end).then_some(BatchBoundary { position, offset }))
    }

    /// Whether the batch at `boundary` ends where another one begins, or where the file ends.
    fn is_followed(&mut self, boundary: BatchBoundary) -> io::Result<bool> {
        let Some(header) = self.header_at(boundary.position)? else { return Ok(false) };
        let after = boundary.position + header.size_bytes as u64;
        if after >= self.limit || header.next_offset() >= self.end {
            return Ok(true);
        }
        Ok(self.header_at(after)?.is_some_and(|follower| follower.base_offset == header.next_offset()))
    }

    fn header_at(&mut self, position: u64) -> io::Result<Option<BatchHeader>> {
        Ok(self.load(position, HEADER_BYTES)?.and_then(|start| BatchHeader::parse(&self.window.bytes()[start..]).ok()))
    }

    /// The batch at `position` if its CRC matches.
    fn batch_at(&mut self, position: u64) -> io::Result<Option<Batch>> {
        let Some(header) = self.header_at(position)? else { return Ok(None) };
        Ok(self.load(position, header.size_bytes)?.and_then(|start| self.window.batch_at(start).ok()))
    }

    /// Returns at least `need` bytes from `position` on, or `None` if the file ends before.
    fn bytes_at(&mut self, position: u64, need: usize) -> io::Result<Option<Bytes>> {
        Ok(self.load(position, need)?.map(|start| self.window.bytes().slice(start..)))
    }

    /// Makes the window contain `need` bytes from `position` on, and returns where they begin in it. None if the file
    /// ends before. Takes no more memory than the file has.
    fn load(&mut self, position: u64, need: usize) -> io::Result<Option<usize>> {
        let left = usize::try_from(self.limit.saturating_sub(position)).unwrap_or(usize::MAX);
        if left < need {
            return Ok(None);
        }
        let window_end = self.window_position + self.window.bytes().len() as u64;
        if position < self.window_position || position + need as u64 > window_end {
            self.window =
                Window::new(buffer::fill(left.min(self.window_bytes.max(need)), |buf| self.read(buf, position))?);
            self.window_position = position;
        }
        let start = usize::try_from(position - self.window_position).expect("within the window");
        Ok((start + need <= self.window.bytes().len()).then_some(start))
    }

    fn read(&self, buf: &mut [u8], position: u64) -> io::Result<usize> {
        if !self.only_cached {
            self.file.read_at(buf, position)
        } else if self.file.read_cached_at(buf, position) {
            Ok(buf.len())
        } else {
            Err(io::ErrorKind::WouldBlock.into())
        }
    }
}
