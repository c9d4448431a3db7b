//! A partition that tests append to and upload. It keeps its batches, to compare reads with.

use bytes::Bytes;
use levada_log::{AbortedTransaction, Batch, BatchBuilder, NewBatch};
use levada_model::{LeaderEpoch, Offset, PartitionIndex, Record, StoreId, Timestamp, TopicId};
use levada_object_store::{Entry, ObjectBuilder, ObjectFacts, SimStore, Store, StoreError, StoreRoot, Tier, names};
use uuid::Uuid;

pub(crate) const STORE: StoreId = StoreId(Uuid::from_u128(1));
pub(crate) const TOPIC: TopicId = TopicId(Uuid::from_u128(0xab));
pub(crate) const INDEX: PartitionIndex = PartitionIndex(3);
pub(crate) const MIB: usize = 1 << 20;
pub(crate) const NO_BOUND: Offset = Offset(u64::MAX);

pub(crate) struct Partition {
    pub(crate) tier: Tier,
    pub(crate) batches: Vec<Batch>,
    pub(crate) aborted: Vec<AbortedTransaction>,
    pub(crate) epoch: LeaderEpoch,
    pub(crate) objects: Vec<Entry>,
    uploaded_batches: usize,
}

impl Partition {
    pub(crate) async fn in_store(store: &Store) -> Self {
        store.create().await.expect("the store works");
        let tier = store.tier(TOPIC, INDEX);
        let epoch = LeaderEpoch(1);
        Self { tier, batches: Vec::new(), aborted: Vec::new(), epoch, objects: Vec::new(), uploaded_batches: 0 }
    }

    pub(crate) async fn in_double(double: &SimStore) -> Self {
        Self::in_store(&double.root().store(STORE)).await
    }

    pub(crate) fn end(&self) -> Offset {
        self.batches.last().map_or(Offset(0), |last| last.header().next_offset())
    }

    /// Appends a batch with one record for each timestamp.
    pub(crate) fn append(&mut self, new: NewBatch, timestamps: &[i64], value_bytes: usize) {
        let value = Bytes::from(vec![self.batches.len() as u8; value_bytes]);
        let mut builder = BatchBuilder::new(new, value_bytes * timestamps.len());
        for timestamp in timestamps {
            builder.push(Timestamp(*timestamp), &Record { value: Some(value.clone()), ..Record::default() });
        }
        self.batches.push(builder.finish().expect("it can be packed").stamp(self.end(), self.epoch));
    }

    /// Uploads an object with so many batches of one record, whose timestamp is its offset.
    pub(crate) async fn add_object(&mut self, batches: usize, value_bytes: usize) -> Entry {
        for _ in 0..batches {
            self.append(NewBatch::default(), &[self.end().0.cast_signed()], value_bytes);
        }
        self.upload().await
    }

    /// Uploads the new batches as one object.
    pub(crate) async fn upload(&mut self) -> Entry {
        let entry = self.put(self.uploaded_batches).await;
        self.uploaded_batches = self.batches.len();
        self.objects.push(entry.clone());
        entry
    }

    /// Writes an object with the batches from this index on.
    pub(crate) async fn put(&self, first: usize) -> Entry {
        let mut object = ObjectBuilder::default();
        self.batches[first..].iter().for_each(|batch| object.push(batch));
        let facts =
            ObjectFacts { aborted: self.aborted.clone(), first_append: Timestamp(5), last_append: Timestamp(9) };
        self.tier.put_object(7, object, facts).await.expect("the store works")
    }

    /// Writes a manifest of all objects.
    pub(crate) async fn publish(&self) -> String {
        let published = self.tier.put_manifest(7, None, Offset(0), self.objects.clone()).await;
        published.expect("the store works").expect("there are objects").name
    }
}

/// The partition as another node sees it.
pub(crate) fn tier_of(root: &StoreRoot) -> Tier {
    root.store(STORE).tier(TOPIC, INDEX)
}

pub(crate) fn key_of(name: &str) -> String {
    format!("{}/{name}", names::tier_directory(TOPIC, INDEX))
}

pub(crate) fn path_of(name: &str) -> String {
    format!("{STORE}/{}", key_of(name))
}

/// Reads from one offset up to another, as a consumer does.
pub(crate) async fn replay(
    tier: &Tier,
    manifest: &str,
    mut from: Offset,
    end: Offset,
) -> Result<Vec<Batch>, StoreError> {
    let mut batches = Vec::new();
    while from < end {
        let chunk = tier.load(manifest, from).await?.read_stored(MIB, end);
        from = chunk.next_offset;
        batches.extend(chunk.batches);
    }
    Ok(batches)
}
