//! The JSON of a [feed's](levada_queries::Feeds) reads. The first viewer that needs a form writes it, and all others
//! send that text. Subscriptions that are behind the feed share their texts too (`replays`).
//!
//! Not here: which reads a viewer gets (`routes::read::fed_reader`), and frames and credit (`routes::ws`).

mod replays;

use std::ops::Range;
use std::sync::Arc;

use bytes::Bytes;
use levada_api::{Rendering, ValueForm};
use levada_engine::{Fetched, Positions};
use levada_model::limits::READ_RECORDS_MAX;
use levada_model::{HeldBytes, Offset, PartitionIndex, Principal, TopicName};
use levada_threads::{CpuWork, run_for, run_schema_work};
use tokio::sync::OnceCell;

use crate::record_writer::RecordWriter;
pub(crate) use replays::ReplayTexts;

/// The maximum size of one read's text. Each subscriber writes a larger one itself, a piece at a time.
pub(crate) const READ_TEXT_BYTES_MAX: usize = 4 << 20;
/// The usual text of a record besides its topic, key, value and headers.
const RECORD_TEXT_BYTES: usize = 128;

/// The texts of one read, for each [`ValueForm`]. A cell has none if the text is too large, or a batch is broken.
#[derive(Default)]
pub(crate) struct ReadTexts {
    pub(crate) objects: [OnceCell<Option<Arc<RecordObjects>>>; 3],
    pub(crate) events: [OnceCell<Option<Events>>; 3],
}

/// The objects of all records of a read, each with a comma after it.
pub(crate) struct RecordObjects {
    text: Box<[u8]>,
    /// The offset of each record, and where its object ends.
    records: Box<[(Offset, usize)]>,
}

/// The events of all records of a read. Their ids are cursors, so they fit only the streams that have the same
/// positions.
pub(crate) struct Events {
    pub(crate) before: Positions,
    pub(crate) text: Bytes,
}

/// The objects that a subscription has not taken yet.
pub(crate) struct TextRead {
    pub(crate) partition: PartitionIndex,
    objects: Arc<RecordObjects>,
    /// The indexes of the records that are left.
    left: Range<usize>,
    position: Offset,
    next_offset: Offset,
    /// The text counts as memory for reads, because the feed may drop it.
    memory: Arc<HeldBytes>,
}

/// The objects of some records, with commas between them.
pub(crate) struct TextSlice {
    objects: Arc<RecordObjects>,
    range: Range<usize>,
    /// The text counts as memory for reads until it is sent.
    _memory: Arc<HeldBytes>,
}

/// Runs a principal's work that writes the records of a read, on another thread if they are many.
pub(crate) async fn run_writing<T: Send + 'static>(
    who: &Principal,
    fetched: &Fetched,
    write: impl FnOnce(Fetched) -> T + Clone + Send + 'static,
) -> T {
    let bytes = fetched.unpacking_bytes().min(READ_TEXT_BYTES_MAX);
    let own = fetched.clone();
    match fetched.decoder {
        Some(_) => run_schema_work(who, bytes, move || write(own)).await,
        None => run_for(who, CpuWork::Parse, bytes, move || write(own)).await,
    }
}

impl RecordObjects {
    /// Serializes the records. Returns `None` if a batch is corrupt, or the text is too large.
    pub(crate) fn write(mut fetched: Fetched, topic: &TopicName, form: ValueForm) -> Option<Self> {
        let headers = fetched.batches.iter().map(|batch| batch.header());
        let count: usize = headers.clone().map(|header| header.record_count as usize).sum();
        let stored_bytes: usize = headers.map(|header| header.size_bytes).sum();
        let usual_bytes = stored_bytes + count * (RECORD_TEXT_BYTES + topic.as_str().len());
        if count > READ_RECORDS_MAX || usual_bytes > READ_TEXT_BYTES_MAX {
            return None;
        }
        let mut text = Vec::with_capacity(usual_bytes);
        let mut records = Vec::with_capacity(count);
        let mut writer = RecordWriter::new(&fetched);
        for stored in fetched.take_records() {
            let stored = stored.ok().filter(|stored| text.len() + stored.record.size_bytes() <= READ_TEXT_BYTES_MAX)?;
            writer.write(&mut text, Some(topic), &stored, Rendering { form, one_line: false });
            records.push((stored.offset, text.len()));
            text.push(b',');
        }
        (text.len() <= READ_TEXT_BYTES_MAX).then(|| Self { text: text.into(), records: records.into() })
    }

    pub(crate) fn memory_bytes(&self) -> usize {
        self.text.len() + size_of_val(&*self.records)
    }

    /// Where the object of a record is.
    fn range_of(&self, index: usize) -> Range<usize> {
        index.checked_sub(1).map_or(0, |before| self.records[before].1 + 1)..self.records[index].1
    }

    fn count_below(&self, end: Offset) -> usize {
        self.records.partition_point(|(offset, _)| *offset < end)
    }
}

impl TextRead {
    /// The objects of the records that count in a read.
    pub(crate) fn new(objects: Arc<RecordObjects>, fetched: &Fetched, memory: HeldBytes) -> Self {
        let Fetched { partition, from, next_offset, .. } = *fetched;
        let left = objects.count_below(from)..objects.count_below(next_offset);
        let position = if left.is_empty() { next_offset } else { from };
        Self { partition, objects, left, position, next_offset, memory: Arc::new(memory) }
    }

    /// The size of the next record's object.
    pub(crate) fn next_bytes(&self) -> Option<usize> {
        self.left.clone().next().map(|index| self.objects.range_of(index).len())
    }

    /// Takes the next record. Until they have `enough_bytes`, also takes those after it whose size `is_allowed`.
    /// Returns their number and text.
    ///
    /// # Panics
    /// If no record is left.
    pub(crate) fn take(
        &mut self,
        enough_bytes: usize,
        mut is_allowed: impl FnMut(usize) -> bool,
    ) -> (usize, TextSlice) {
        let Self { objects, left, .. } = self;
        let first = left.next().expect("a record is left");
        let mut range = objects.range_of(first);
        while left.start < left.end && range.len() < enough_bytes && is_allowed(objects.range_of(left.start).len()) {
            range.end = objects.range_of(left.start).end;
            left.start += 1;
        }
        self.position =
            if left.start == left.end { self.next_offset } else { objects.records[left.start - 1].0.advance(1) };
        (left.start - first, TextSlice { objects: Arc::clone(objects), range, _memory: self.memory.clone() })
    }

    /// The offset after everything that was taken.
    pub(crate) fn position(&self) -> Offset {
        self.position
    }

    /// How many offsets are left.
    pub(crate) fn left(&self) -> u64 {
        self.next_offset.0.saturating_sub(self.position.0)
    }
}

impl AsRef<[u8]> for TextSlice {
    fn as_ref(&self) -> &[u8] {
        &self.objects.text[self.range.clone()]
    }
}

#[cfg(test)]
pub(crate) mod tests;
