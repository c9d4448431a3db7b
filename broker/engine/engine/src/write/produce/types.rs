//! Requests to store records, and their results.

use std::sync::Arc;

use bytes::BytesMut;
use levada_coordinator::TransactionHandle;
use levada_engine_errors::StoreError;
use levada_model::{Offset, PartitionIndex, ProducerEpoch, ProducerId, Record, Sequence, Timestamp};
use levada_partition::Conflicts;
use levada_schema_registry::Encoding;

pub use levada_partition::Acks;

/// The digest of all [lasting keys](Idempotence::lasting_key).
pub(super) const LASTING_DIGEST: [u8; 32] = [0xff; 32];

/// How a repeated produce is recognized, so that it is stored once.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub enum Idempotence {
    /// The request is not idempotent: a retry is stored again.
    #[default]
    No,
    /// Retries are recognized by an `Idempotency-Key` and the SHA-256 of the request's body.
    Key {
        /// The key, at most `IDEMPOTENCY_KEY_BYTES_MAX` bytes.
        key: String,
        body_digest: [u8; 32],
    },
    /// Retries are recognized by producer id, epoch and the first record's sequence. All records name one partition.
    Producer {
        id: ProducerId,
        epoch: ProducerEpoch,
        /// The first record's sequence.
        sequence: Sequence,
    },
    /// The records are part of a transaction.
    Transaction {
        transaction: TransactionHandle,
        /// The first record's sequence, counted from 0 in each partition and transaction. Then a retry is recognized,
        /// and all records name one partition. None: the partition assigns it, and a retry is stored again.
        sequence: Option<Sequence>,
    },
}

impl Idempotence {
    /// A key for the id of an inlet's delivery. It lasts for `INLET_ID_MS`, and belongs to no principal. A partition
    /// that has the key takes any records with it for a repeat.
    pub fn lasting_key(key: String) -> Self {
        Self::Key { key, body_digest: LASTING_DIGEST }
    }

    /// Whether an idempotency key identifies the request.
    pub fn is_key(&self) -> bool {
        matches!(self, Self::Key { .. })
    }
}

#[derive(Clone, Debug, Default)]
pub struct ProduceRecord {
    pub record: Record,
    /// The producer's timestamp; `None` means the time now.
    pub timestamp: Option<Timestamp>,
    /// The record's partition; `None` means the partitioner chooses one.
    pub partition: Option<PartitionIndex>,
}

/// Records to store. If one is wrong, none is stored.
#[derive(Clone, Debug, Default)]
pub struct ProduceRequest {
    /// The records to store. There must be at least one.
    pub records: Vec<ProduceRecord>,
    /// When to return.
    pub acks: Acks,
    /// How a retry is recognized.
    pub once: Idempotence,
    /// Store the records only if this is the partition's next offset; all records go to one partition.
    pub expected_offset: Option<Offset>,
    /// The records from that offset on that count.
    pub conflicts: Conflicts,
    /// The partition for records with neither key nor partition: the one of the client's previous records. Ignored if
    /// the topic has no such partition, or a module as partitioner.
    pub keyless_to: Option<PartitionIndex>,
    /// Whether to wait briefly to share an fsync. See [`waits_for_next`](levada_partition::NewAppend::waits_for_next).
    pub waits_for_next: bool,
    /// Whether invalid records are reported before a reused key. The earlier attempt may have had only the valid
    /// records, with another digest.
    pub checks_repeats: bool,
    /// Whether a request without idempotence fails if a lost leader may have stored it. Otherwise the node repeats it.
    pub fails_in_doubt: bool,
    /// The schemas with which keys and values are encoded, if the producer names any.
    pub encoding: Option<Arc<Encoding>>,
    /// Whether the records are tombstones for stored values. Their keys are not encoded again, and their partitions may
    /// be retiring.
    pub is_erasure: bool,
    /// The records are copies, and their source has accepted timestamps up to this one. These are never too far in the
    /// future.
    pub accepted_until: Option<Timestamp>,
}

impl ProduceRequest {
    /// Whether its records must go where earlier records of their keys are, also into a partition that retires.
    pub(super) fn replaces_stored(&self) -> bool {
        self.is_erasure || !self.conflicts.is_all()
    }
}

/// Batches to store as they are, in one partition.
#[derive(Debug)]
pub struct BatchesRequest {
    pub partition: PartitionIndex,
    /// One or more v2 batches, one after the other.
    pub bytes: BytesMut,
    /// When to return.
    pub acks: Acks,
    /// Store the first batch only if this is the partition's next offset.
    pub expected_offset: Option<Offset>,
    /// The transaction of the batches. If set, all batches are transactional, and have its producer id and epoch.
    pub transaction: Option<TransactionHandle>,
}

/// The location of a record.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Placed {
    pub partition: PartitionIndex,
    /// The record's offset; none with [`Acks::None`], and for the bearer of a ticket.
    pub offset: Option<Offset>,
    /// The record's stored timestamp.
    pub timestamp: Timestamp,
}

/// The result of a produce.
#[derive(Clone, Debug)]
pub struct Produced {
    /// One result for each record, in order. An error means that its partition rejected it or failed.
    pub records: Vec<Result<Placed, Arc<StoreError>>>,
    /// Whether all records were stored before. Then the offsets are the first ones.
    pub duplicate: bool,
}
