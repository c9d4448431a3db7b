//! The JSON of the records of recent batches, written once for all subscriptions of a topic.
//!
//! A subscription finds a text only by a batch that it has read itself. So permissions, isolation, retention and the check for
//! damage work as without this cache, and it needs no notification of any change. Not here: frames and credit (`routes`).

use std::collections::{HashMap, VecDeque};
use std::ops::Range;
use std::sync::Arc;

use levada_api::{Rendering, ValueForm};
use levada_engine::{Decoder, Fetched};
use levada_log::{Batch, BatchHeader};
use levada_model::limits::{READ_RECORDS_MAX, WS_SHARED_TEXT_BYTES_MAX};
use levada_model::{HeldBytes, Offset, PartitionIndex, TopicId, TopicName};
use levada_threads::{CpuWork, run_for, run_schema_work};
use parking_lot::Mutex;

use crate::record_writer::RecordWriter;

/// Most text of one read. The subscription writes a larger one itself, a frame at a time.
const READ_TEXT_BYTES_MAX: usize = 4 << 20;
/// The usual text of a record besides its topic, key, value and headers.
const RECORD_TEXT_BYTES: usize = 128;
/// The memory of a batch's text besides its records: its allocations, and its entries in the cache.
const TEXT_OVERHEAD_BYTES: usize = 512;

/// The cache of the whole server; clones are the same one.
#[derive(Clone, Default)]
pub(crate) struct RecordTexts(Arc<Mutex<Cache>>);

/// The use of the cache for one topic by one subscription.
pub(crate) struct TopicTexts {
    all: RecordTexts,
    name: TopicName,
    form: ValueForm,
    audience: Audience,
}

/// The rest of a read without gaps, as text.
pub(crate) struct TextRead {
    pub(crate) partition: PartitionIndex,
    /// Each with the indexes of the records that are left, one at least.
    texts: VecDeque<(Arc<BatchText>, Range<usize>)>,
    position: Offset,
    next_offset: Offset,
    /// The texts count as memory for reads, because the cache may drop them.
    memory: Option<Arc<HeldBytes>>,
}

/// The objects of some records of a batch, with commas between them.
pub(crate) struct TextSlice {
    batch: Arc<BatchText>,
    range: Range<usize>,
    /// The text counts as memory for reads until it is sent.
    _memory: Option<Arc<HeldBytes>>,
}

/// The subscriptions that get the same text: their topic, and the number of their form.
type Audience = (TopicId, u8);
/// With the batch's first offset.
type Key = (Audience, PartitionIndex, Offset);

#[derive(Default)]
struct Cache {
    subscriptions: HashMap<Audience, usize>,
    texts: HashMap<Key, Arc<BatchText>>,
    /// The keys of `texts`, the oldest first.
    order: VecDeque<Key>,
    bytes: usize,
}

/// The objects of all records of a batch, each with a comma after it.
struct BatchText {
    /// A compaction or an unclean election can put another batch at the same offset.
    header: BatchHeader,
    /// A change of the schemas can give the same batch another text.
    decoder: Option<Decoder>,
    text: Box<[u8]>,
    /// The offset of each record, and where its object ends.
    records: Box<[(Offset, usize)]>,
}

impl RecordTexts {
    /// Counts a subscription of the topic until the result is dropped.
    pub(crate) fn join(&self, id: TopicId, name: TopicName, form: ValueForm) -> Arc<TopicTexts> {
        let audience = (id, form as u8);
        *self.0.lock().subscriptions.entry(audience).or_default() += 1;
        Arc::new(TopicTexts { all: self.clone(), name, form, audience })
    }
}

impl TopicTexts {
    /// The records of a read as text. None if no other subscription could use it, if the read has gaps, a filter or a broken batch,
    /// or if the text is too large.
    pub(crate) async fn read(self: &Arc<Self>, fetched: &Fetched) -> Option<TextRead> {
        if !fetched.gaps.is_empty() || fetched.filtered.is_some() || self.all.0.lock().subscriptions[&self.audience] < 2
        {
            return None;
        }
        let partition = fetched.partition;
        let from = fetched.from;
        let next_offset = fetched.next_offset;
        let batches = fetched.batches.iter().filter(|batch| !batch.header().is_control());
        let decoder = fetched.decoder.as_deref();
        let texts = match batches.clone().map(|batch| self.find(partition, batch, decoder)).collect() {
            Some(texts) => texts,
            None => {
                let this = Arc::clone(self);
                let batches = batches.cloned().collect::<Vec<_>>();
                let work_bytes = fetched.unpacking_bytes().min(READ_TEXT_BYTES_MAX);
                let decoder = decoder.cloned();
                let is_decoded = decoder.is_some();
                let write = move || this.find_or_write(partition, &batches, decoder.as_ref());
                if is_decoded {
                    run_schema_work(&fetched.owner(), work_bytes, write).await?
                } else {
                    run_for(&fetched.owner(), CpuWork::Parse, work_bytes, write).await?
                }
            }
        };
        let bytes = texts.iter().map(|text| text.memory_bytes()).sum();
        let mut memory = fetched.held.as_ref().map(|held| held.join());
        if bytes > READ_TEXT_BYTES_MAX || memory.as_mut().is_some_and(|memory| !memory.set(bytes)) {
            return None;
        }
        let texts = texts.into_iter().filter_map(|text| {
            let wanted = text.count_below(from)..text.count_below(next_offset);
            (!wanted.is_empty()).then_some((text, wanted))
        });
        let texts: VecDeque<_> = texts.collect();
        let position = if texts.is_empty() { next_offset } else { from };
        Some(TextRead { partition, texts, position, next_offset, memory: memory.map(Arc::new) })
    }

    fn find(&self, partition: PartitionIndex, batch: &Batch, decoder: Option<&Decoder>) -> Option<Arc<BatchText>> {
        let cache = self.all.0.lock();
        let text = cache.texts.get(&(self.audience, partition, batch.header().base_offset))?;
        let is_same = text.decoder.as_ref().map_or(decoder.is_none(), |own| decoder.is_some_and(|it| it.is_same(own)));
        (is_same && text.header == *batch.header()).then(|| Arc::clone(text))
    }

    fn find_or_write(
        &self,
        partition: PartitionIndex,
        batches: &[Batch],
        decoder: Option<&Decoder>,
    ) -> Option<Vec<Arc<BatchText>>> {
        let mut bytes_left = READ_TEXT_BYTES_MAX;
        let texts = batches.iter().map(|batch| {
            let text =
                self.find(partition, batch, decoder).or_else(|| self.write(partition, batch, decoder, bytes_left))?;
            bytes_left = bytes_left.checked_sub(text.memory_bytes())?;
            Some(text)
        });
        texts.collect()
    }

    /// Writes the text and adds it to the cache, unless the batch is broken or too large.
    fn write(
        &self,
        partition: PartitionIndex,
        batch: &Batch,
        decoder: Option<&Decoder>,
        bytes_max: usize,
    ) -> Option<Arc<BatchText>> {
        let header = *batch.header();
        let count = batch.header().record_count as usize;
        let usual_bytes = header.size_bytes + count * (RECORD_TEXT_BYTES + self.name.as_str().len());
        if count > READ_RECORDS_MAX || usual_bytes > bytes_max {
            return None;
        }
        let mut text = Vec::with_capacity(usual_bytes);
        let mut records = Vec::with_capacity(count);
        let mut writer = RecordWriter::with(partition, decoder, None);
        for stored in batch.records().ok()? {
            let stored = stored.ok().filter(|stored| text.len() + stored.record.size_bytes() <= bytes_max)?;
            writer.write(&mut text, Some(&self.name), &stored, Rendering { form: self.form, one_line: false });
            records.push((stored.offset, text.len()));
            text.push(b',');
        }
        let text =
            Arc::new(BatchText { header, decoder: decoder.cloned(), text: text.into(), records: records.into() });
        (text.memory_bytes() <= bytes_max).then(|| {
            self.all.0.lock().add((self.audience, partition, header.base_offset), Arc::clone(&text));
            text
        })
    }
}

impl Drop for TopicTexts {
    fn drop(&mut self) {
        let mut cache = self.all.0.lock();
        let count = cache.subscriptions.get_mut(&self.audience).expect("this subscription is counted");
        *count -= 1;
        if *count == 0 {
            cache.subscriptions.remove(&self.audience);
        }
        if cache.subscriptions.is_empty() {
            *cache = Cache::default();
        }
    }
}

impl TextRead {
    /// The size of the next record's object.
    pub(crate) fn next_bytes(&self) -> Option<usize> {
        self.texts.front().map(|(text, left)| text.range_of(left.start).len())
    }

    /// Takes the next record. Until they have `enough_bytes`, also takes those after it in its batch whose size `is_allowed`.
    /// Returns their number and text.
    ///
    /// # Panics
    /// If no record is left.
    pub(crate) fn take(
        &mut self,
        enough_bytes: usize,
        mut is_allowed: impl FnMut(usize) -> bool,
    ) -> (usize, TextSlice) {
        let (text, left) = &mut self.texts[0];
        let first = left.start;
        let mut range = text.range_of(left.start);
        left.start += 1;
        while left.start < left.end && range.len() < enough_bytes && is_allowed(text.range_of(left.start).len()) {
            range.end = text.range_of(left.start).end;
            left.start += 1;
        }
        let taken = (left.start - first, TextSlice { batch: Arc::clone(text), range, _memory: self.memory.clone() });
        let after = text.records[left.start - 1].0.advance(1);
        self.texts.pop_front_if(|(_, left)| left.start == left.end);
        self.position = if self.texts.is_empty() { self.next_offset } else { after };
        taken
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
        &self.batch.text[self.range.clone()]
    }
}

impl Cache {
    /// Adds a text, and drops the oldest ones until the limit is kept.
    fn add(&mut self, key: Key, text: Arc<BatchText>) {
        self.bytes += text.memory_bytes();
        match self.texts.insert(key, text) {
            Some(replaced) => self.bytes -= replaced.memory_bytes(),
            None => self.order.push_back(key),
        }
        while self.bytes > WS_SHARED_TEXT_BYTES_MAX
            && let Some(oldest) = self.order.pop_front()
        {
            self.bytes -= self.texts.remove(&oldest).expect("the order has the same keys").memory_bytes();
        }
    }
}

impl BatchText {
    fn memory_bytes(&self) -> usize {
        self.text.len() + size_of_val(&*self.records) + TEXT_OVERHEAD_BYTES
    }

    /// Where the object of a record is.
    fn range_of(&self, index: usize) -> Range<usize> {
        index.checked_sub(1).map_or(0, |before| self.records[before].1 + 1)..self.records[index].1
    }

    fn count_below(&self, end: Offset) -> usize {
        self.records.partition_point(|(offset, _)| *offset < end)
    }
}

#[cfg(test)]
pub(crate) mod tests;
