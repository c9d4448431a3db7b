//! The changelog, which is the only durable copy of the state: its commits and blocks.
//!
//! `broker/docs/internals/formats/processor-state.md` describes the bytes. Not here: the topic and its transactions.

mod sweep;

use std::mem;
use std::ops::Range;

use bytes::{Buf, BufMut, Bytes};
use levada_model::limits::{STATE_BLOCK_BYTES_MAX, STATE_LOG_SLACK_BYTES};
use serde::{Deserialize, Serialize};
use thiserror::Error;

use crate::file::FileError;
use crate::inline::GroupKey;
use crate::options::{OperatorOptions, STORE_MAX};
use crate::state::Progress;
use crate::store::{
    Change, SetChange, Store, changes_in, flag, is_set_change, put_change, put_set_change, put_sized, take_change,
    take_set_change, take_sized,
};
use sweep::Sweep;

const FORMAT: u8 = 1;
const BLOCK_HEAD_BYTES: usize = 12;
/// The flags of a block.
const FIRST_BLOCK: u8 = 1;
const LAST_BLOCK: u8 = 2;
/// The size of a change without its key and its accumulator.
const CHANGE_BYTES: usize = 53;
/// The size of an entry's change without its key and value. The entry's key counts with its set.
const ENTRY_CHANGE_BYTES: usize = 8;

/// What a commit writes to the changelog.
#[derive(Clone, Debug)]
pub struct Changes {
    /// The values of the records, in order. They must be in one transaction.
    pub blocks: Vec<Bytes>,
    /// The task must note the end of the log before it appends these blocks.
    pub begins_sweep: bool,
    /// Whether the task can delete the log before the noted end, once the commit has succeeded.
    pub ends_sweep: bool,
    pub(crate) log_after: ChangeLog,
}

/// Joins the blocks of a changelog to commits.
#[derive(Debug, Default)]
pub struct CommitReader {
    /// The blocks so far. None after a gap, until the next commit begins.
    numbers: Option<Range<u64>>,
    body: Vec<u8>,
    /// The last block, if it has not completed a commit.
    unfinished: Option<u64>,
}

/// A commit of a changelog.
#[derive(Clone, Debug)]
pub struct StoredCommit {
    /// What the task stored with it.
    pub note: Bytes,
    store: u16,
    numbers: Range<u64>,
    size: usize,
    /// The head and the changes.
    rest: Bytes,
}

/// Why the state cannot be restored.
#[derive(Clone, Debug, PartialEq, Eq, Error)]
pub enum RestoreError {
    /// The log is damaged.
    #[error("the changelog has lost data at block {0}: reset the processor")]
    Missing(u64),
    /// The log is damaged, or a newer version wrote it.
    #[error(
        "the changelog has a block in an unknown format: use the version of Levada that wrote it, or reset the processor"
    )]
    Malformed,
    /// The log is sound, and another restore may succeed.
    #[error(transparent)]
    File(#[from] FileError),
}

/// What an operator knows about its log. Only a successful commit changes it, so an abort repeats its share of a sweep.
#[derive(Clone, Debug)]
pub(crate) struct ChangeLog {
    pub(crate) slack_bytes: usize,
    pub(crate) extent: LogExtent,
    sweep: Option<Box<Sweep>>,
}

/// The blocks that the state comes from. A checkpoint stores this.
#[derive(Clone, Copy, Debug, Serialize, Deserialize)]
pub(crate) struct LogExtent {
    pub(crate) store: u16,
    /// The first block that was restored or written.
    first_block: Option<u64>,
    needed_from: u64,
    next_block: u64,
    bytes: usize,
}

#[derive(Serialize, Deserialize)]
struct CommitHead {
    /// The first block that a restore needs.
    needed_from: u64,
    progress: Progress,
}

impl CommitReader {
    /// Takes the next block, and returns the commit that it completes.
    ///
    /// # Errors
    /// If the block is malformed.
    pub fn push(&mut self, mut block: Bytes) -> Result<Option<StoredCommit>, RestoreError> {
        let format = block.try_get_u8()?;
        let flags = block.try_get_u8()?;
        let store = block.try_get_u16_le()?;
        let number = block.try_get_u64_le()?;
        if format != FORMAT || store > STORE_MAX || number == u64::MAX {
            return Err(RestoreError::Malformed);
        }
        if flags & FIRST_BLOCK != 0 {
            self.body.clear();
            self.numbers = Some(number..number);
        }
        self.unfinished = Some(number);
        // A commit with a gap is left out. If the state needs it, the numbers of the next commit show this.
        self.numbers =
            self.numbers.take().filter(|numbers| numbers.end == number).map(|numbers| numbers.start..number + 1);
        self.body.extend_from_slice(&block);
        let Some(numbers) = self.numbers.take_if(|_| flags & LAST_BLOCK != 0) else { return Ok(None) };
        self.unfinished = None;
        let body = Bytes::from(mem::take(&mut self.body));
        let mut rest = &body[..];
        let note = Bytes::copy_from_slice(take_sized(&mut rest)?);
        Ok(Some(StoredCommit { note, store, numbers, size: body.len(), rest: body.slice_ref(rest) }))
    }
}

impl From<bytes::TryGetError> for RestoreError {
    fn from(_: bytes::TryGetError) -> Self {
        Self::Malformed
    }
}

impl ChangeLog {
    pub(crate) fn empty(options: &OperatorOptions) -> Self {
        let store = options.store();
        let extent = LogExtent { store, first_block: None, needed_from: 0, next_block: 0, bytes: 0 };
        Self { slack_bytes: STATE_LOG_SLACK_BYTES, extent, sweep: None }
    }

    pub(crate) fn needs_sweep(&self, store: &Store) -> bool {
        let live_bytes =
            store.part_count() * CHANGE_BYTES + store.entry_count() * ENTRY_CHANGE_BYTES + store.content_bytes();
        /// A start reads the whole log, so a small state gets less slack. Fewer bytes are not worth the syncs of a
        /// deletion.
        const SLACK_BYTES_MIN: usize = 256 << 10;
        let slack_bytes = self.slack_bytes.min(live_bytes + SLACK_BYTES_MIN);
        self.sweep.is_some() || self.extent.bytes > 2 * live_bytes + slack_bytes
    }

    /// Encodes the next commit.
    pub(crate) fn write(mut self, store: &Store, progress: &Progress, note: &[u8]) -> Result<Changes, FileError> {
        let mut changes = encode_changes(store, progress.gone_before);
        let begins_sweep = self.sweep.is_none() && self.needs_sweep(store);
        if begins_sweep {
            self.sweep = Some(Box::new(Sweep::new(self.extent.next_block, self.extent.bytes, store)));
        }
        // A sweep writes twice as much as the changes, so that it ends even if all of them add keys ahead of it.
        let until_bytes = changes.len() + (2 * changes.len()).max(self.slack_bytes / 8);
        let ends_sweep = self.sweep.as_mut().is_some_and(|sweep| sweep.rewrite(store, &mut changes, until_bytes));
        store.check_file()?;
        if let Some(sweep) = self.sweep.take_if(|_| ends_sweep) {
            self.extent.needed_from = sweep.first_block;
            self.extent.bytes -= sweep.bytes_before;
        }
        let head = CommitHead { needed_from: self.extent.needed_from, progress: progress.clone() };
        let mut front = Vec::new();
        put_sized(&mut front, note);
        put_sized(&mut front, &serde_json::to_vec(&head).expect("the head has a JSON form"));
        let blocks = self.extent.cut_into_blocks(Buf::chain(&front[..], &changes[..]));
        Ok(Changes { blocks, begins_sweep, ends_sweep, log_after: self })
    }

    /// Applies a commit to the store, and returns its progress.
    pub(crate) fn read(&mut self, commit: &StoredCommit, store: &mut Store) -> Result<Progress, RestoreError> {
        if commit.store != self.extent.store {
            return Err(RestoreError::Malformed);
        }
        if self.extent.first_block.is_some() && commit.numbers.start != self.extent.next_block {
            return Err(RestoreError::Missing(self.extent.next_block));
        }
        let mut rest = &commit.rest[..];
        let head: CommitHead = serde_json::from_slice(take_sized(&mut rest)?).map_err(|_| RestoreError::Malformed)?;
        apply_changes(rest, store)?;
        store.commit(head.progress.gone_before);
        self.extent.add(commit, head.needed_from);
        // Another task has written this commit.
        self.sweep = None;
        Ok(head.progress)
    }

    /// Checks that no block is missing at the start or the end of the log.
    pub(crate) fn check_ends(&self, reader: &CommitReader) -> Result<(), RestoreError> {
        let LogExtent { first_block, needed_from, .. } = self.extent;
        let at_start = (first_block > Some(needed_from)).then_some(needed_from);
        at_start.or(reader.unfinished).map_or(Ok(()), |number| Err(RestoreError::Missing(number)))
    }
}

impl LogExtent {
    /// Notes a commit that was restored.
    fn add(&mut self, commit: &StoredCommit, needed_from: u64) {
        let counted_from = self.needed_from.max(*self.first_block.get_or_insert(commit.numbers.start));
        self.next_block = commit.numbers.end;
        self.needed_from = needed_from;
        self.bytes += commit.size;
        // A sweep has ended. Otherwise a standby would count all that it has ever read. Blocks are taken to have equal
        // sizes.
        if (counted_from + 1..self.next_block).contains(&needed_from) {
            let block_bytes = self.bytes as u64 / (self.next_block - counted_from);
            self.bytes =
                usize::try_from(block_bytes * (self.next_block - needed_from)).expect("it is less than before");
        }
    }

    fn cut_into_blocks(&mut self, mut body: impl Buf) -> Vec<Bytes> {
        self.first_block.get_or_insert(self.next_block);
        self.bytes += body.remaining();
        let mut blocks = Vec::new();
        while body.has_remaining() {
            let size = body.remaining().min(STATE_BLOCK_BYTES_MAX - BLOCK_HEAD_BYTES);
            let mut block = Vec::with_capacity(BLOCK_HEAD_BYTES + size);
            block.put_u8(FORMAT);
            block.put_u8(flag(FIRST_BLOCK, blocks.is_empty()) | flag(LAST_BLOCK, size == body.remaining()));
            block.put_u16_le(self.store);
            block.put_u64_le(self.next_block);
            block.put((&mut body).take(size));
            blocks.push(block.into());
            self.next_block += 1;
        }
        blocks
    }
}

/// The changes since the last commit.
fn encode_changes(store: &Store, gone_before: i64) -> Vec<u8> {
    let mut changes = Vec::new();
    let mut last_slot = None;
    for (slot, bounds) in store.changed() {
        let part = store.part(slot, bounds);
        // A part that expires drops its set. So a restore must know which part has a set, also among those that expire
        // now.
        if bounds.end >= gone_before
            || part.is_some_and(|part| part.entries.is_some())
            || store.had_entries(slot, bounds)
        {
            let has_key = last_slot.replace(slot) != Some(slot);
            put_change(&mut changes, has_key.then(|| store.key(slot).as_bytes()), bounds, part);
        }
    }
    for (set, key, value) in store.changed_entries() {
        put_set_change(&mut changes, set, SetChange::Entry(key, value));
    }
    for set in store.dropped_sets() {
        put_set_change(&mut changes, *set, SetChange::Dropped);
    }
    changes
}

fn apply_changes(mut rest: &[u8], store: &mut Store) -> Result<(), RestoreError> {
    let mut current = None;
    while !rest.is_empty() {
        if is_set_change(rest) {
            match take_set_change(&mut rest).ok_or(RestoreError::Malformed)? {
                (set, SetChange::Entry(key, value)) => store.restore_entry(set, key, value),
                (set, SetChange::Dropped) => store.restore_drop(set),
            }
            continue;
        }
        let Change { key, bounds, part } = take_change(&mut rest)?;
        if let Some(key) = key {
            let next = changes_in(rest).filter_map(|change| str::from_utf8(change.key?).ok().map(GroupKey::from));
            current = Some(store.open(str::from_utf8(key).map_err(|_| RestoreError::Malformed)?, next));
        }
        store.restore_part(current.ok_or(RestoreError::Malformed)?, bounds, part);
    }
    Ok(())
}
