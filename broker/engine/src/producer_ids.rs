//! Producer ids: taken from the metadata in blocks and assigned one by one, never twice.
//!
//! An id says by itself what it is for. One of a transactional id has a bit set, and is taken in its transactions
//! alone: a record outside of them could carry an epoch that fences the producer, or its repeat be stored twice. Ids
//! that stand for idempotency keys are the log's.

use std::ops::Range;
use std::sync::atomic::{AtomicI64, Ordering};

use levada_model::{ProducerEpoch, ProducerId};
use tokio::sync::Mutex;

use crate::metadata::{Applied, Command, Metadata, MetadataError};

/// Ids taken at once: each block costs a write of the metadata, and what is left of it at a stop is never used.
const BLOCK: u32 = 1_000;
/// The epoch of every id without transactions: a producer that needs another epoch gets another id.
pub(crate) const FIRST_EPOCH: ProducerEpoch = ProducerEpoch(0);
/// Set in ids of transactions. Ids count up from 0 and come nowhere near it, and with it they are still below 2^53,
/// which JSON holds.
const TRANSACTIONAL_BIT: i64 = 1 << 52;

/// Gives out producer ids.
pub(crate) struct ProducerIds {
    /// What is left of the block; locked while a new one is written.
    block: Mutex<Range<i64>>,
    /// All numbers below this may have been assigned.
    given_end: AtomicI64,
}

impl ProducerIds {
    /// `next` is the first id that no block holds yet.
    pub(crate) fn new(next: ProducerId) -> Self {
        Self { block: Mutex::new(next.0..next.0), given_end: AtomicI64::new(next.0) }
    }

    /// Assigns an id to a producer without transactions.
    ///
    /// # Errors
    /// When the metadata takes no changes.
    pub(crate) async fn give(&self, metadata: &dyn Metadata) -> Result<ProducerId, MetadataError> {
        self.next(metadata).await.map(ProducerId)
    }

    /// Assigns an id to the transactions of a transactional id.
    ///
    /// # Errors
    /// When the metadata takes no changes.
    pub(crate) async fn give_transactional(&self, metadata: &dyn Metadata) -> Result<ProducerId, MetadataError> {
        self.next(metadata).await.map(|number| ProducerId(number | TRANSACTIONAL_BIT))
    }

    async fn next(&self, metadata: &dyn Metadata) -> Result<i64, MetadataError> {
        let mut block = self.block.lock().await;
        if block.is_empty() {
            let change = metadata.propose(Command::TakeProducerIds { count: BLOCK }).await?;
            let Applied::ProducerIds { first } = change.applied else {
                unreachable!("the result of this command has the ids");
            };
            *block = first.0..first.0 + i64::from(BLOCK);
        }
        let number = block.next().expect("a block is not empty");
        assert!(number < TRANSACTIONAL_BIT, "{number} looks like the id of a transactional producer");
        self.given_end.store(number + 1, Ordering::Release);
        Ok(number)
    }

    /// Whether the id and epoch may have been assigned, in this run or an earlier one, to a producer without
    /// transactions. Only this distinguishes a producer from a client that guessed its id: partitions forget producers,
    /// and ids count up.
    pub(crate) fn was_given(&self, id: ProducerId, epoch: ProducerEpoch) -> bool {
        epoch == FIRST_EPOCH && (0..self.given_end.load(Ordering::Acquire)).contains(&id.0)
    }
}
