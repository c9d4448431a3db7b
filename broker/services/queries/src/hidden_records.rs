//! The records in and behind open transactions, which no query sees. Such a record may already have taken effect: its
//! producer may use no transaction, or its transaction may be committed and visible in other partitions.
//!
//! Not here: what a statement (`changes`) or the query of a ticket (`query`) does about them.

use std::collections::{BTreeMap, BTreeSet};
use std::ops::Range;
use std::sync::Arc;
use std::time::Duration;

use levada_engine::{EngineHandle, FetchError, Fetched, Isolation, PartitionHandle, Topic, TransactionState};
use levada_log::TransactionEnd;
use levada_model::{Offset, Principal, ProducerId, RecordPart};
use tokio::sync::Notify;
use tokio::time::{Instant, timeout, timeout_at};

use crate::key_index::{KeyForm, KeyHash, KeyIndexes};
use crate::service::QueryService;
use crate::tombstones::read_uncommitted;

/// A transaction counts as committed if its coordinator needs longer to answer.
const COORDINATOR_WAIT: Duration = Duration::from_secs(1);
/// Most transactions end within a few such waits.
const MARKER_WAIT: Duration = Duration::from_millis(50);

/// Whether a search wants the records of a key.
pub(crate) type KeyTest = Arc<dyn Fn(KeyHash) -> bool + Send + Sync>;

/// The search for the records of some keys, whether or not they are hidden.
pub(crate) struct HiddenSearch<'a> {
    pub(crate) service: &'a QueryService,
    pub(crate) who: &'a Principal,
    pub(crate) topic: &'a Topic,
    pub(crate) form: KeyForm,
    pub(crate) is_wanted: KeyTest,
}

pub(crate) struct HiddenRecord {
    pub(crate) key: KeyHash,
    pub(crate) offset: Offset,
    /// The producer, or `None` outside a transaction.
    producer: Option<ProducerId>,
}

/// The part of a search that runs on another thread.
struct Collector {
    indexes: Arc<KeyIndexes>,
    form: KeyForm,
    is_wanted: KeyTest,
    records: Vec<HiddenRecord>,
    /// The transaction markers, by their producers and offsets.
    markers: BTreeMap<(ProducerId, Offset), TransactionEnd>,
}

impl HiddenSearch<'_> {
    /// The wanted records in their order, without those of the transactions that were aborted within the offsets.
    pub(crate) async fn find(
        &self,
        partition: &PartitionHandle,
        offsets: Range<Offset>,
    ) -> Result<Vec<HiddenRecord>, FetchError> {
        let collector = Collector {
            indexes: self.service.indexes.clone(),
            form: self.form.clone(),
            is_wanted: self.is_wanted.clone(),
            records: Vec::new(),
            markers: BTreeMap::new(),
        };
        let offsets = (partition.index(), offsets);
        let Collector { mut records, markers, .. } =
            read_uncommitted(self.service, self.who, self.topic, offsets, collector, Collector::add).await?;
        records.retain(|record| {
            let Some(producer) = record.producer else { return true };
            let next = markers.range((producer, record.offset)..).next();
            next.is_none_or(|((owner, _), end)| *owner != producer || *end == TransactionEnd::Commit)
        });
        Ok(records)
    }

    /// The wanted records that may have taken effect before the call. It waits briefly for them to become visible, so
    /// that the caller's next attempt can read them.
    pub(crate) async fn find_effective(
        &self,
        partition: &PartitionHandle,
        offsets: Range<Offset>,
    ) -> Result<Vec<HiddenRecord>, FetchError> {
        let mut records = self.find(partition, offsets).await?;
        let producers: BTreeSet<_> = records.iter().filter_map(|record| record.producer).collect();
        for producer in producers {
            let undecided = undecided_since(&self.service.engine, partition, producer);
            if let Ok(Some(start)) = timeout(COORDINATOR_WAIT, undecided).await {
                records.retain(|record| record.producer != Some(producer) || record.offset < start);
            }
        }
        if let Some(end) = records.last().map(|last| last.offset.advance(1)) {
            wait_for_bound(partition, Isolation::ReadCommitted, end, Instant::now() + MARKER_WAIT).await;
        }
        Ok(records)
    }
}

impl Collector {
    fn add(&mut self, fetched: &Fetched) {
        self.markers.extend(fetched.batches.iter().filter_map(|batch| {
            Some(((batch.header().producer_id?, batch.header().last_offset()), batch.control()?.end))
        }));
        for stored in fetched.records().flatten() {
            levada_model::cancellation_point();
            let Some(key) = &stored.record.key else { continue };
            let key = self.indexes.hasher.hash(&self.form.key(key, stored.record.frame_header(RecordPart::Key)));
            if (self.is_wanted)(key) {
                let batch = fetched.batches.partition_point(|batch| batch.header().last_offset() < stored.offset);
                let header = fetched.batches[batch].header();
                let producer = if header.is_transactional() { header.producer_id } else { None };
                self.records.push(HiddenRecord { key, offset: stored.offset, producer });
            }
        }
    }
}

/// Returns whether readers with this isolation can read up to `end` before the deadline.
pub(crate) async fn wait_for_bound(
    partition: &PartitionHandle,
    isolation: Isolation,
    end: Offset,
    deadline: Instant,
) -> bool {
    let woken = Arc::new(Notify::new());
    loop {
        let _waiter = partition.waiters().register(isolation, Offset(end.0.saturating_sub(1)), &woken);
        if partition.bound(isolation) >= end {
            return true;
        }
        if timeout_at(deadline, woken.notified()).await.is_err() {
            return false;
        }
    }
}

/// The first offset of a producer's transaction, if its coordinator confirms that it has no outcome yet.
async fn undecided_since(engine: &EngineHandle, partition: &PartitionHandle, producer: ProducerId) -> Option<Offset> {
    let transactions = engine.transactions();
    let id = transactions.id_of_producer(producer).await.ok()?;
    let coordinator = transactions.shards().route(id.as_str()).await.ok()??;
    if coordinator.describe_id(id).await.ok()??.open?.state != TransactionState::Ongoing {
        return None;
    }
    // The leader comes second: by now, it has the markers of all earlier transactions of the producer.
    let states = partition.producer_states().await.ok()?;
    states.iter().find(|state| state.producer_id == producer)?.open_since
}
