//! The text of the last reads that subscriptions have made themselves, for others that replay the same stored records.
//!
//! A subscription finds a text only by an equal read of its own. So permissions, retention and the check for damage
//! work as without this cache, and the cache needs no notification of any change.

use std::collections::{HashMap, VecDeque};
use std::sync::Arc;

use levada_api::ValueForm;
use levada_engine::{Decoder, Fetched};
use levada_log::{Batch, BatchHeader};
use levada_model::{MemoryBudget, Offset, PartitionIndex, Principal, TopicId, TopicName};
use parking_lot::Mutex;

use super::{RecordObjects, run_writing};

/// The memory of a text besides its records and headers: its allocations, and its entries in the cache.
const TEXT_OVERHEAD_BYTES: usize = 512;

/// The cache of a server. Its subscriptions keep it.
#[derive(Default)]
pub(crate) struct ReplayTexts(Mutex<Cache>);

#[derive(Default)]
struct Cache {
    texts: HashMap<Key, Text>,
    /// The keys of `texts`, the oldest first.
    order: VecDeque<Key>,
    bytes: usize,
}

#[derive(Clone, Copy, PartialEq, Eq, Hash)]
struct Key {
    topic: TopicId,
    partition: PartitionIndex,
    from: Offset,
    next_offset: Offset,
    form: u8,
}

struct Text {
    /// A compaction or an unclean election can put other batches at the same offsets.
    headers: Vec<BatchHeader>,
    /// A change of the schemas can give the same batches another text.
    decoder: Option<Box<Decoder>>,
    objects: Arc<RecordObjects>,
}

impl ReplayTexts {
    /// The objects of a read without gaps and without a filter. None if a batch is broken, or the text is too large.
    pub(crate) async fn objects(
        self: &Arc<Self>,
        who: &Principal,
        (topic, name): (TopicId, &TopicName),
        fetched: &Fetched,
        form: ValueForm,
    ) -> Option<Arc<RecordObjects>> {
        let Fetched { partition, from, next_offset, .. } = *fetched;
        let key = Key { topic, partition, from, next_offset, form: form as u8 };
        if let Some(objects) = self.find(key, fetched) {
            return Some(objects);
        }
        let texts = Arc::clone(self);
        let name = name.clone();
        // Another subscription may write the text while this one is queued.
        run_writing(who, fetched, move |own| texts.find(key, &own).or_else(|| texts.write(key, own, &name, form))).await
    }

    fn find(&self, key: Key, fetched: &Fetched) -> Option<Arc<RecordObjects>> {
        self.0.lock().texts.get(&key).filter(|text| text.is_of(fetched)).map(|text| Arc::clone(&text.objects))
    }

    fn write(&self, key: Key, fetched: Fetched, name: &TopicName, form: ValueForm) -> Option<Arc<RecordObjects>> {
        let headers = fetched.batches.iter().map(|batch| *batch.header()).collect();
        let decoder = fetched.decoder.clone();
        let objects = Arc::new(RecordObjects::write(fetched, name, form)?);
        self.0.lock().add(key, Text { headers, decoder, objects: Arc::clone(&objects) });
        Some(objects)
    }
}

impl Cache {
    /// Adds a text, and drops the oldest ones until the others fit.
    fn add(&mut self, key: Key, text: Text) {
        self.bytes += text.memory_bytes();
        match self.texts.insert(key, text) {
            Some(replaced) => self.bytes -= replaced.memory_bytes(),
            None => self.order.push_back(key),
        }
        while self.bytes > MemoryBudget::Replays.bytes()
            && let Some(oldest) = self.order.pop_front()
        {
            self.bytes -= self.texts.remove(&oldest).expect("the order has the same keys").memory_bytes();
        }
    }
}

impl Text {
    fn is_of(&self, fetched: &Fetched) -> bool {
        let has_same_decoder = match (&self.decoder, &fetched.decoder) {
            (Some(own), Some(other)) => own.is_same(other),
            (own, other) => own.is_none() && other.is_none(),
        };
        has_same_decoder && self.headers.iter().eq(fetched.batches.iter().map(Batch::header))
    }

    fn memory_bytes(&self) -> usize {
        TEXT_OVERHEAD_BYTES + size_of_val(&self.headers[..]) + self.objects.memory_bytes()
    }
}
