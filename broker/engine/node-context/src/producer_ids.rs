//! Producer ids: taken from the metadata in blocks and assigned one by one, never twice.
//!
//! An id says by itself what it is for. One of a transactional id has a bit set, and is taken in its transactions
//! alone: a record outside of them could carry an epoch that fences the producer, or its repeat be stored twice.
//! Another bit marks the id of a producer whose epoch never changes, so that no client can fence it. Ids that stand for
//! idempotency keys are the log's.

use std::ops::Range;
use std::sync::Arc;
use std::sync::atomic::{AtomicI64, Ordering};

use levada_membership::{Metadata, MetadataError};
use levada_metadata::{Applied, Command};
use levada_model::{ClusterError, ProducerEpoch, ProducerId};
use tokio::sync::Mutex;

/// Ids taken at once: each block costs a write of the metadata, and what is left of it at a stop is never used.
const BLOCK: u32 = 1_000;
/// The epoch with which every id without transactions is assigned. Only Kafka's producers increase it.
pub const FIRST_EPOCH: ProducerEpoch = ProducerEpoch(0);
/// Set in ids of transactions. Ids count up from 0 and come nowhere near it, and with it they are still below 2^53,
/// which JSON holds.
const TRANSACTIONAL_BIT: i64 = 1 << 52;
/// Set in ids whose epoch is always the first.
const FIXED_EPOCH_BIT: i64 = 1 << 51;

/// Gives out producer ids. Each node has its own blocks.
pub struct ProducerIds {
    metadata: Arc<dyn Metadata>,
    /// What is left of the block; locked while a new one is written.
    block: Mutex<Range<i64>>,
    /// All numbers below this may have been assigned.
    given_end: AtomicI64,
    /// The end of the block. Other nodes may have assigned numbers from here on.
    block_end: AtomicI64,
}

impl ProducerIds {
    /// Takes its first block when an id is needed.
    pub fn new(metadata: Arc<dyn Metadata>) -> Self {
        Self { metadata, block: Mutex::new(0..0), given_end: AtomicI64::new(0), block_end: AtomicI64::new(0) }
    }

    /// Assigns an id to a producer without transactions.
    ///
    /// # Errors
    /// When the metadata takes no changes.
    pub async fn give(&self) -> Result<ProducerId, MetadataError> {
        self.next().await.map(ProducerId)
    }

    /// Works like [`give`](Self::give), for a producer that never increases its epoch.
    pub async fn give_with_fixed_epoch(&self) -> Result<ProducerId, MetadataError> {
        self.next().await.map(|number| ProducerId(number | FIXED_EPOCH_BIT))
    }

    /// Assigns an id to the transactions of a transactional id.
    ///
    /// # Errors
    /// When the metadata takes no changes.
    pub async fn give_transactional(&self) -> Result<ProducerId, MetadataError> {
        self.next().await.map(|number| ProducerId(number | TRANSACTIONAL_BIT))
    }

    async fn next(&self) -> Result<i64, MetadataError> {
        let mut block = self.block.lock().await;
        if block.is_empty() {
            let change = self.metadata.propose(Command::TakeProducerIds { count: BLOCK }).await?;
            let Applied::ProducerIds { first } = change.applied else {
                unreachable!("the result of this command has the ids");
            };
            *block = first.0..first.0 + i64::from(BLOCK);
        }
        let number = block.next().expect("a block is not empty");
        assert!(number < FIXED_EPOCH_BIT, "{number} looks like an id of another kind");
        self.given_end.store(number + 1, Ordering::Release);
        self.block_end.store(block.end, Ordering::Release);
        Ok(number)
    }

    /// Whether the id and epoch may have been assigned, in this run or an earlier one, to a producer without
    /// transactions. Only this distinguishes a producer from a client that guessed its id: partitions forget producers,
    /// and ids count up.
    pub fn was_given(&self, id: ProducerId, epoch: ProducerEpoch) -> bool {
        // Read first: a new block raises `given_end` before it.
        let block_end = self.block_end.load(Ordering::Acquire);
        let number = id.0 & !FIXED_EPOCH_BIT;
        epoch == FIRST_EPOCH
            && ((0..self.given_end.load(Ordering::Acquire)).contains(&number)
                || (block_end..self.metadata.image().next_producer_id.0).contains(&number))
    }

    /// Works like [`was_given`](Self::was_given), for a Kafka producer. After an error, such a producer increases its
    /// epoch without asking the broker (KIP-360).
    pub fn may_use(&self, id: ProducerId, epoch: ProducerEpoch) -> bool {
        self.was_given(id, if id.0 & FIXED_EPOCH_BIT == 0 { FIRST_EPOCH } else { epoch })
    }

    /// Catches up, so that [`was_given`](Self::was_given) also knows an id that another node has just assigned.
    pub async fn learn(&self, id: ProducerId) -> Result<(), ClusterError> {
        if !(0..TRANSACTIONAL_BIT).contains(&id.0)
            || self.was_given(id, FIRST_EPOCH)
            || self.metadata.image().nodes.members().count() <= 1
        {
            return Ok(());
        }
        self.metadata.catch_up().await
    }
}
