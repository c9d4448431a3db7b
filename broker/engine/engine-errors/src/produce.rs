//! Why appends of records are refused.

use levada_access::QuotaExceeded;
use levada_extension::{ModuleBusy, ModuleCallError};
use levada_log::{AppendError, BatchError, RecordsError};
use levada_metadata::MirroredTable;
use levada_model::{
    Denied, ModuleRef, NodeId, Offset, PartitionIndex, ProducerEpoch, ProducerId, Timestamp, TopicName, limits,
};
use levada_partition::{FenceError, PartitionError};
use levada_schema_registry::SchemaFault;
use thiserror::Error;

use crate::{ClusterError, TopicError, TransactionError};

/// What is wrong with one record; found before anything is stored.
#[derive(Debug, Clone, PartialEq, Eq, Error)]
pub enum RecordFault {
    /// Larger than `max.message.bytes`.
    #[error("the record has {size_bytes} bytes; max.message.bytes of the topic is {limit_bytes}")]
    TooLarge {
        /// The size of the record's key, value and headers.
        size_bytes: usize,
        limit_bytes: usize,
    },
    /// More headers than `RECORD_HEADERS_MAX`.
    #[error("the record has {count} headers; at most {max} are accepted")]
    TooManyHeaders { count: usize, max: usize },
    /// The topic has no such partition.
    #[error("the topic has no partition {0}")]
    NoPartition(PartitionIndex),
    /// The partition accepts no new records.
    #[error("partition {0} is retiring and accepts no new records")]
    Retiring(PartitionIndex),
    /// The record has no key, and the topic is compacted.
    #[error(
        "the record has no key, and the topic is compacted (cleanup.policy): every record needs one, an empty one at least"
    )]
    NoKey,
    /// Further in the future than `message.timestamp.after.max.ms`, or negative.
    #[error("timestamp {timestamp} is not from 0 to {max}, the time now plus message.timestamp.after.max.ms")]
    Timestamp {
        /// The record's.
        timestamp: Timestamp,
        /// The latest that is accepted now.
        max: Timestamp,
    },
    /// Larger than a validator accepts.
    #[error("the record has {size_bytes} bytes; validator {module} accepts at most {limit_bytes} at once")]
    TooLargeForModule {
        module: ModuleRef,
        /// The size of the record's key, value and headers.
        size_bytes: usize,
        /// The limit, which also counts the form in which the module gets them.
        limit_bytes: usize,
    },
    /// The topic's validator rejects it.
    #[error("validator {module} rejects the record: {reason}")]
    Rejected { module: ModuleRef, reason: String },
    /// A table on the topic has a row with the same key values, but other bytes.
    #[error(
        "a row of the table, or an earlier record of this request, has this key in another spelling, so the record \
         would not replace it: use that spelling, change the row with UPDATE, or DELETE the row first (SQL writes the \
         key as {sql_spelling})"
    )]
    KeySpelling { sql_spelling: String },
    /// The record cannot be encoded, or its frame does not decode.
    #[error(transparent)]
    Schema(Box<SchemaFault>),
}

/// Why the records of one partition were not stored.
#[derive(Debug, Error)]
pub enum StoreError {
    #[error(transparent)]
    Partition(#[from] PartitionError),
    /// The transaction ended before its records came. Records that are stored already are part of it.
    #[error(transparent)]
    Transaction(Box<TransactionError>),
    /// An earlier attempt stored another part of the request in this partition, and no active partition is left for
    /// these records.
    #[error(
        "partition {0} has another part of this request, and no other partition is left; send the record with another key"
    )]
    Occupied(PartitionIndex),
    /// Another attempt of the request runs at the same time, and chose partitions when the topic had another number of
    /// them.
    #[error("partition {0} has another part of this request, from an attempt at the same time; try again")]
    OtherTry(PartitionIndex),
}

impl StoreError {
    /// The end of the log, if the partition has rejected the append because of its expected offset.
    pub fn next_offset(&self) -> Option<Offset> {
        match self {
            Self::Partition(PartitionError::Rejected(AppendError::OffsetMismatch { next_offset })) => {
                Some(*next_offset)
            }
            _ => None,
        }
    }
}

impl From<AppendError> for StoreError {
    fn from(error: AppendError) -> Self {
        Self::Partition(error.into())
    }
}

/// Why a whole produce was refused; nothing was stored.
#[derive(Debug, Error)]
pub enum ProduceError {
    #[error(transparent)]
    Denied(#[from] Denied),
    /// The topic does not exist, and is not created by producing.
    #[error("there is no topic {0}")]
    NotFound(TopicName),
    /// Clients cannot write to the broker's own topics.
    #[error("{0} is the broker's own topic and accepts no records of clients")]
    Internal(TopicName),
    /// The topic belongs to a mirror, which is its only writer.
    #[error(transparent)]
    Mirrored(#[from] MirroredTable),
    /// Records were wrong, each with its index in the request.
    #[error("{} of the records are wrong", .0.len())]
    Records(Vec<(usize, RecordFault)>),
    #[error("there are no records")]
    Empty,
    /// More than [`REQUEST_RECORDS_MAX`](limits::REQUEST_RECORDS_MAX) records.
    #[error("the request has more than {} records; send several requests", limits::REQUEST_RECORDS_MAX)]
    TooManyRecords,
    /// A producer sequence or an expected offset, with records of several partitions, or without a named one.
    #[error("{0} needs all records in one named partition")]
    OnePartition(&'static str),
    /// The topic has fewer replicas than `min.insync.replicas`, and `acks=all`.
    #[error("{in_sync} replicas are in sync, min.insync.replicas is {needed}")]
    NotEnoughReplicas { in_sync: u32, needed: u32 },
    #[error("batch {index}: {detail}")]
    Batch { index: usize, detail: String },
    /// A record of a batch has no key, and the topic is compacted.
    #[error(
        "batch {batch}: record {record} has no key, and the topic is compacted (cleanup.policy): every record needs one"
    )]
    NoKey {
        batch: usize,
        /// Index of the record in it.
        record: u32,
    },
    /// The topic's validator rejects a record of a batch.
    #[error("batch {batch}: validator {module} rejects record {record}: {reason}")]
    Rejected {
        batch: usize,
        /// Index of the record in it.
        record: u32,
        module: ModuleRef,
        reason: String,
        /// The later records of the batch that it rejects, each with its reason.
        others: Vec<(u32, String)>,
    },
    /// Records of a batch do not fit the schemas that the topic requires.
    #[error("batch {batch}: record {}: {}", .faults[0].0, .faults[0].1)]
    BatchRecords {
        /// The index of the batch in the request.
        batch: usize,
        /// The invalid records, each with its index in the batch. Never empty.
        faults: Vec<(usize, RecordFault)>,
    },
    /// The topic's modules need the records as JSON, and that is too large.
    #[error("the decoded records have more than {} bytes; send fewer at once", limits::CONVERTED_BYTES_MAX)]
    TooMuchText,
    /// The host has no room now for the module that is the topic's partitioner; try again.
    #[error("partitioner {module} has no room now: {busy}")]
    PartitionerBusy { module: ModuleRef, busy: ModuleBusy },
    /// The keys could not be compared with those of a table that has keys in several spellings; try again.
    #[error("the table has keys in several spellings, and its rows cannot be checked now: {0}")]
    KeysUnchecked(String),
    /// The topic's partitioner failed, and the built-in one must not replace it: a part of the request was stored
    /// earlier, and it is not known which records. Try again.
    #[error("partitioner {module} failed for a request whose key was stored before: {fault}")]
    Partitioner { module: ModuleRef, fault: ModuleCallError },
    /// The topic's validator returned no usable result, so it is not known whether the records may be stored.
    #[error("validator {module} failed: {fault}")]
    Validator {
        module: ModuleRef,
        /// The index in the request of the record on which it failed, if that is known.
        record: Option<usize>,
        /// What happened; [`ModuleCallError::Busy`] if the host has no room now.
        fault: ModuleCallError,
    },
    /// The topic has modules, and modules have run as long for the principal as its quota allows.
    #[error(transparent)]
    Quota(#[from] QuotaExceeded),
    /// The topics with a prefix have as many bytes as their quota allows.
    #[error(
        "the topics whose names begin with {prefix:?} have reached their storage quota of {max_bytes} bytes; \
        the state of their processors counts too; delete records or processors, shorten the retention, or let an operator raise the quota"
    )]
    StorageQuota { prefix: String, max_bytes: u64 },
    /// A live node with a replica of one of the partitions is below its second watermark.
    #[error(
        "the disk of node {node} is almost full (--disk-min-free-bytes), so partitions with a replica there accept no \
        records; retry later, and let an operator delete records, shorten their retention, or enlarge the disk"
    )]
    DiskLow { node: NodeId },
    /// The topic could not be created for the records.
    #[error("the topic could not be created: {0}")]
    AutoCreate(TopicError),
    /// The cluster did not assign the producer id with this epoch, or assigned it for transactions.
    #[error(
        "this cluster did not assign producer id {0} with epoch {1} for records outside of transactions; \
        request one with POST /v1/producers"
    )]
    UnknownProducer(ProducerId, ProducerEpoch),
    /// A part of the request was stored by an earlier attempt; the rest is refused.
    #[error("an earlier attempt stored a part of the request, and the rest is refused: {0}")]
    Incomplete(Box<Self>),
    /// The cluster cannot serve it now.
    #[error(transparent)]
    Cluster(#[from] ClusterError),
    #[error("the engine is closing")]
    Closing,
    /// The transaction does not accept them.
    #[error(transparent)]
    Transaction(Box<TransactionError>),
    /// A transactional produce needs a response: without one, the producer would not know whether it can commit.
    #[error("acks=none is not possible in a transaction: the producer has to know whether it can commit")]
    TransactionAcks,
    /// The disk failed or is full, so no producer id can be assigned.
    #[error("no producer id can be assigned now: {0}")]
    Fenced(FenceError),
}

/// Why the batch of a Kafka producer was not stored.
#[derive(Debug, Error)]
pub enum KafkaProduceError {
    /// The topic or the transaction refuses it.
    #[error(transparent)]
    Refused(#[from] ProduceError),
    /// The topic has no such partition.
    #[error("the topic has no partition {0}")]
    NoPartition(PartitionIndex),
    /// The bytes are not a v2 batch.
    #[error("invalid batch: {0}")]
    Format(#[from] BatchError),
    /// The records of the batch cannot be read.
    #[error("invalid batch: {0}")]
    Records(#[from] RecordsError),
    /// The topic refuses some of its records: one or more, each with its index in the batch.
    #[error("record {}: {}", .0[0].0, .0[0].1)]
    InvalidRecords(Vec<(u32, RecordFault)>),
    /// The cluster did not assign the producer id, or assigned it for transactions, or with a fixed epoch.
    #[error(
        "this cluster did not assign producer id {0} to a Kafka producer without transactions; restart the producer"
    )]
    UnknownProducer(ProducerId),
    /// The partition rejected it, or failed.
    #[error(transparent)]
    Partition(#[from] PartitionError),
}
