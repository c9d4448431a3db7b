//! An object of a tier: batches as they are stored, and a footer that divides them into blocks. Format:
//! `broker/docs/internals/formats/store.md`.
//!
//! Not here: reading and writing the files (`tier`).

use std::ops::Range;

use bytes::Bytes;
use levada_log::{AbortedTransaction, Batch, crc32c};
use levada_model::{LeaderEpoch, Offset, PartitionIndex, Timestamp, TopicId};
use serde::{Deserialize, Serialize};

use crate::manifest::Entry;
use crate::trailer;

/// A block ends with the batch that reaches this size.
pub(crate) const BLOCK_BYTES: u64 = 1 << 20;
/// The largest timestamp of no records.
const NO_TIMESTAMP: Timestamp = Timestamp(i64::MIN);

/// Gathers the batches of an object.
///
/// It copies them into one buffer for each block. A batch would keep the whole buffer of its read, and the allocator
/// returns only large buffers to the system at once.
#[derive(Default)]
pub struct ObjectBuilder {
    blocks: Vec<Block>,
    /// The bytes of `blocks`.
    pieces: Vec<Bytes>,
    open: Option<OpenBlock>,
    epochs: Vec<EpochStart>,
    bytes: u64,
    end: Option<Offset>,
}

/// The batches after the full blocks.
struct OpenBlock {
    base: Offset,
    position: u64,
    largest_timestamp: Timestamp,
    bytes: Vec<u8>,
}

/// What the batches of an object do not show.
#[derive(Clone, Debug)]
pub struct ObjectFacts {
    /// All aborted transactions with offsets in the object, by their first offsets, also if their markers come later.
    pub aborted: Vec<AbortedTransaction>,
    /// The time of the first append, by the broker's clock.
    pub first_append: Timestamp,
    /// The time of the last append, by the broker's clock.
    pub last_append: Timestamp,
}

#[derive(Serialize, Deserialize)]
pub(crate) struct Footer {
    format: u32,
    topic: TopicId,
    partition: PartitionIndex,
    end: Offset,
    bytes: u64,
    /// The first begins at the object's base.
    pub(crate) epochs: Vec<EpochStart>,
    pub(crate) aborted: Vec<AbortedTransaction>,
    pub(crate) blocks: Vec<Block>,
}

#[derive(Serialize, Deserialize)]
pub(crate) struct EpochStart {
    pub(crate) epoch: LeaderEpoch,
    pub(crate) offset: Offset,
}

/// The unit of cold reads: whole batches.
#[derive(Serialize, Deserialize)]
pub(crate) struct Block {
    base: Offset,
    position: u64,
    pub(crate) largest_timestamp: Timestamp,
    /// The block's CRC. It also covers the base offsets and leader epochs, which the CRC of a batch leaves out.
    crc: u32,
}

impl ObjectBuilder {
    /// Adds a batch. This computes checksums, so it belongs on a thread that may block.
    ///
    /// # Panics
    /// If the batch does not begin at [`end`](Self::end).
    pub fn push(&mut self, batch: &Batch) {
        let header = batch.header();
        assert_eq!(header.base_offset, self.end.unwrap_or(header.base_offset), "an object has no gap");
        if self.epochs.last().is_none_or(|last| last.epoch != header.leader_epoch) {
            self.epochs.push(EpochStart { epoch: header.leader_epoch, offset: header.base_offset });
        }
        let open = self.open.get_or_insert_with(|| OpenBlock {
            base: header.base_offset,
            position: self.bytes,
            largest_timestamp: NO_TIMESTAMP,
            bytes: Vec::with_capacity(BLOCK_BYTES as usize),
        });
        if header.has_records() {
            open.largest_timestamp = open.largest_timestamp.max(header.max_timestamp);
        }
        open.bytes.reserve_exact(header.size_bytes);
        open.bytes.extend_from_slice(batch.bytes());
        self.bytes += header.size_bytes as u64;
        self.end = Some(header.next_offset());
        if self.bytes - open.position >= BLOCK_BYTES {
            self.close_block();
        }
    }

    /// The bytes of the batches.
    pub fn bytes(&self) -> usize {
        self.bytes as usize
    }

    /// Whether the object has no batch.
    pub fn is_empty(&self) -> bool {
        self.end.is_none()
    }

    /// The first offset of the first batch.
    pub fn base(&self) -> Option<Offset> {
        self.epochs.first().map(|first| first.offset)
    }

    /// The offset after the last batch.
    pub fn end(&self) -> Option<Offset> {
        self.end
    }

    /// Returns the entry of the object, and its bytes.
    pub(crate) fn finish(
        mut self,
        (topic, partition): (TopicId, PartitionIndex),
        name: String,
        facts: ObjectFacts,
    ) -> (Entry, Vec<Bytes>) {
        self.close_block();
        let Self { blocks, mut pieces, epochs, bytes, end, .. } = self;
        let ObjectFacts { aborted, first_append, last_append } = facts;
        let end = end.expect("an object has a batch");
        let footer = Footer { format: trailer::FORMAT, topic, partition, end, bytes, epochs, aborted, blocks };
        let sealed = trailer::seal(serde_json::to_vec(&footer).expect("plain fields"));
        let entry = footer.entry(name, sealed.len() as u64, [first_append, last_append]).expect("a batch has an epoch");
        pieces.push(sealed);
        (entry, pieces)
    }

    fn close_block(&mut self) {
        let Some(OpenBlock { base, position, largest_timestamp, bytes }) = self.open.take() else { return };
        self.blocks.push(Block { base, position, largest_timestamp, crc: crc32c(&bytes) });
        self.pieces.push(bytes.into());
    }
}

impl Footer {
    /// Decodes the footer of the object that an entry describes.
    pub(crate) fn decode(bytes: &[u8], owner: (TopicId, PartitionIndex), entry: &Entry) -> Result<Self, String> {
        let footer = Self::parse(bytes, owner)?;
        let is_valid = (footer.end, footer.bytes) == (entry.end, entry.bytes)
            && footer.epochs.first().is_some_and(|first| first.offset == entry.base)
            && footer.blocks.first().is_some_and(|first| (first.base, first.position) == (entry.base, 0))
            && (0..footer.blocks.len())
                .all(|block| !footer.offsets_of(block).is_empty() && !footer.positions_of(block).is_empty());
        if is_valid { Ok(footer) } else { Err("it is not the object that the manifest describes".to_owned()) }
    }

    /// Decodes a footer that no entry describes.
    pub(crate) fn parse(bytes: &[u8], owner: (TopicId, PartitionIndex)) -> Result<Self, String> {
        let footer: Self = serde_json::from_slice(trailer::open(bytes)?).map_err(trailer::unknown_json)?;
        trailer::check_head(footer.format, (footer.topic, footer.partition), owner)?;
        Ok(footer)
    }

    /// Returns the entry of the footer's object, or `None` if it has no epoch.
    pub(crate) fn entry(&self, name: String, footer_bytes: u64, appends: [Timestamp; 2]) -> Option<Entry> {
        Some(Entry {
            name,
            base: self.epochs.first()?.offset,
            end: self.end,
            bytes: self.bytes,
            footer_bytes,
            largest_timestamp: self.blocks.iter().map(|block| block.largest_timestamp).fold(NO_TIMESTAMP, Ord::max),
            first_append: appends[0],
            last_append: appends[1],
            last_epoch: self.epochs.last()?.epoch,
        })
    }

    /// The block with an offset; the first for an offset below the object.
    pub(crate) fn block_at(&self, offset: Offset) -> usize {
        self.blocks.partition_point(|block| block.base <= offset).saturating_sub(1)
    }

    pub(crate) fn offsets_of(&self, block: usize) -> Range<Offset> {
        self.blocks[block].base..self.blocks.get(block + 1).map_or(self.end, |next| next.base)
    }

    pub(crate) fn positions_of(&self, block: usize) -> Range<u64> {
        self.blocks[block].position..self.blocks.get(block + 1).map_or(self.bytes, |next| next.position)
    }

    /// Checks the bytes of a block, and returns its batches, which share them.
    pub(crate) fn decode_block(&self, block: usize, bytes: Bytes) -> Result<Vec<Batch>, String> {
        let Range { start, end } = self.offsets_of(block);
        let batches = trailer::check_crc(&bytes, self.blocks[block].crc)
            .and_then(|()| Batch::parse_all(bytes).map_err(|error| error.to_string()))
            .map_err(|cause| format!("in the block from offset {start} up to {end}, {cause}"))?;
        let mut headers = batches.iter().map(Batch::header);
        match headers.try_fold(start, |next, header| (header.base_offset == next).then(|| header.next_offset())) {
            Some(next) if next == end => Ok(batches),
            _ => Err(format!("the block from offset {start} up to {end} has other offsets")),
        }
    }

    /// The aborted transactions with offsets in a range.
    pub(crate) fn aborted_in(&self, offsets: Range<Offset>) -> Vec<AbortedTransaction> {
        let begun = self.aborted.iter().filter(|aborted| aborted.first_offset < offsets.end);
        begun.filter(|aborted| aborted.last_offset >= offsets.start).copied().collect()
    }
}
