//! The requests that the load sends to a broker, and the errors that it may get.

use std::future::Future;

use levada_coordinator::TransactionOutcome;
use levada_model::{GroupName, Offset};

use crate::event::{Marks, Partition, Value, View};

#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Refusal {
    /// There was no response: the broker may have executed the request or not.
    Unknown,
    /// The broker did not execute it; the caller may retry.
    Later,
    /// A later life of the producer has started; the broker did not execute the request.
    Fenced,
    /// The transaction has already ended. If the request was to end it, it ended with the other outcome. The broker did
    /// not execute the request.
    Ended,
    /// An error that this load does not expect.
    Wrong(String),
}

/// The result of a read.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct ReadResult {
    pub records: Vec<(Offset, Value)>,
    /// The offset at which the next read starts.
    pub next: Offset,
    /// The high watermark and last stable offset at the same moment. None in a cluster, where those of a follower lag.
    pub marks: Option<Marks>,
}

/// The broker under test. A call made while the broker is down waits until it is up again, or returns
/// [`Refusal::Unknown`]. A call that was running when the broker crashed always returns [`Refusal::Unknown`], whatever
/// the response was.
pub trait Broker: Send + Sync {
    /// A producer id and its epoch.
    type Producer: Clone + Send + Sync;
    type Transaction: Clone + Send + Sync;

    /// Starts a producer with a transactional id.
    fn start(&self, id: &str, timeout_ms: u64) -> impl Future<Output = Result<Self::Producer, Refusal>> + Send;

    /// Begins a transaction. [`Refusal::Ended`]: it timed out before a response arrived, and the producer must start
    /// again.
    fn begin(&self, producer: &Self::Producer) -> impl Future<Output = Result<Self::Transaction, Refusal>> + Send;

    /// Sends records of a transaction to a partition. `sequence` is that of the first record within this partition and
    /// transaction; with it, the broker stores a repeated request only once.
    fn send(
        &self,
        transaction: &Self::Transaction,
        partition: &Partition,
        sequence: Option<u32>,
        values: &[Value],
    ) -> impl Future<Output = Result<Vec<Offset>, Refusal>> + Send;

    /// Adds an offset of a group to a transaction.
    fn add_offset(
        &self,
        transaction: &Self::Transaction,
        group: &GroupName,
        partition: &Partition,
        offset: Offset,
    ) -> impl Future<Output = Result<(), Refusal>> + Send;

    /// Ends a transaction. Returns the producer id and epoch for the next one.
    fn end(
        &self,
        transaction: &Self::Transaction,
        outcome: TransactionOutcome,
    ) -> impl Future<Output = Result<Self::Producer, Refusal>> + Send;

    /// Sends a record outside of any transaction, with this producer id and epoch, as the first one in the partition.
    fn send_outside(
        &self,
        producer: &Self::Producer,
        partition: &Partition,
        value: Value,
    ) -> impl Future<Output = Result<Offset, Refusal>> + Send;

    /// Sends a record without a producer id.
    fn store(&self, partition: &Partition, value: Value) -> impl Future<Output = Result<Offset, Refusal>> + Send;

    /// Commits an offset of a group outside of any transaction.
    fn commit_offset(
        &self,
        group: &GroupName,
        partition: &Partition,
        offset: Offset,
    ) -> impl Future<Output = Result<(), Refusal>> + Send;

    /// Executes a whole transaction in one request. The broker executes requests with the same key only once.
    fn execute(
        &self,
        key: &str,
        records: &[(Partition, Value)],
        offset: Option<&(GroupName, Partition, Offset)>,
    ) -> impl Future<Output = Result<Vec<Offset>, Refusal>> + Send;

    /// Reads from an offset; waits for a short time if there are no records.
    fn read(
        &self,
        view: View,
        partition: &Partition,
        from: Offset,
    ) -> impl Future<Output = Result<ReadResult, Refusal>> + Send;

    /// The committed offset of a group.
    fn group_offset(
        &self,
        group: &GroupName,
        partition: &Partition,
    ) -> impl Future<Output = Result<Option<Offset>, Refusal>> + Send;
}
