//! Loading a coordinator's state from its partition with bounded memory, and the result for all requests that wait for
//! it.

use std::sync::{Arc, Weak};
use std::time::Duration;

use levada_coordinator::Producer;
use levada_log::{Batch, BatchHeader, ReadError, StorageError};
use levada_model::{ClusterError, LeaderEpoch, Offset};
use levada_partition::{Isolation, Partition, PartitionError};
use levada_threads::WatchedValue;
use tokio::time::{sleep, timeout};

use super::ShardSet;
use super::error::ShardError;
use super::kind::{Kind, Stored};

/// Stored bytes that are read at once.
const READ_BYTES: usize = 1 << 20;
/// How long a load waits for other nodes before it checks whether the engine still exists.
const COMPLETE_WAIT: Duration = Duration::from_secs(5);
/// The wait before it asks again.
const RETRY_WAIT: Duration = Duration::from_millis(100);

/// Why a coordinator was not loaded.
#[derive(Clone, Debug)]
pub(super) enum LoadError {
    /// The coordinator's log cannot be read.
    Storage(Arc<StorageError>),
    /// The coordinator's first records were not stored, or this node does not lead any more.
    Append(PartitionError),
    /// The engine was closed or dropped.
    Closing,
}

impl From<LoadError> for ShardError {
    fn from(error: LoadError) -> Self {
        match error {
            LoadError::Storage(error) => Self::Storage(StorageError {
                operation: error.operation,
                path: error.path.clone(),
                source: error.source.kind().into(),
            }),
            LoadError::Append(error) => Self::from(&error),
            LoadError::Closing => Self::Closing,
        }
    }
}

/// A load that is in progress, or has failed.
#[derive(Clone)]
pub(super) struct Loading(Arc<WatchedValue<Option<Result<(), LoadError>>>>);

/// Sends the result of a load.
pub(super) struct LoadResult(Arc<WatchedValue<Option<Result<(), LoadError>>>>);

/// Returns the sending and the waiting end of a load that begins now.
pub(super) fn begin() -> (LoadResult, Loading) {
    let result = Arc::<WatchedValue<_>>::default();
    (LoadResult(result.clone()), Loading(result))
}

impl LoadResult {
    pub(super) fn send(self, result: Result<(), LoadError>) {
        if let Err(error) = &result {
            tracing::warn!(?error, "a coordinator was not loaded; the next request tries again");
        }
        self.0.modify(|sent| *sent = Some(result));
    }
}

impl Drop for LoadResult {
    /// Fails the load if no result was sent: the task has then panicked, or ended with its runtime.
    fn drop(&mut self) {
        if self.0.read(Option::is_none) {
            self.0.modify(|sent| *sent = Some(Err(LoadError::Closing)));
        }
    }
}

impl Loading {
    /// Returns when the load has ended.
    pub(super) async fn result(&self) -> Result<(), LoadError> {
        self.0.wait_for(Option::clone).await
    }

    /// Whether it has ended, and the coordinator is not loaded.
    pub(super) fn has_failed(&self) -> bool {
        self.0.read(Option::is_some)
    }
}

/// Waits until this node knows all that earlier coordinators of the partition knew. Returns the epoch in which it
/// leads.
///
/// The high watermark of a new leader can be below what was committed. And groups drop the offsets of topics that they
/// do not find, so the node must know every topic that an earlier coordinator knew.
#[expect(clippy::disallowed_methods, reason = "the wait is a backoff")]
pub(super) async fn wait_until_complete<K: Kind>(
    set: &Weak<ShardSet<K>>,
    partition: &Weak<Partition>,
) -> Result<(Arc<Partition>, LeaderEpoch), LoadError> {
    loop {
        let (set, partition) = set.upgrade().zip(partition.upgrade()).ok_or(LoadError::Closing)?;
        let epoch = partition.leads_in();
        let epoch = epoch.ok_or_else(|| LoadError::Append(ClusterError::leader_moved(partition.index()).into()))?;
        if set.context.is_alone() {
            return Ok((partition, epoch));
        }
        if set.context.is_closing() {
            return Err(LoadError::Closing);
        }
        let complete = timeout(COMPLETE_WAIT, async {
            if K::FOLLOWS_TOPICS && partition.log_end() > partition.log_start() {
                set.context.catch_up().await?;
            }
            partition.wait_until_committed().await
        });
        if complete.await == Ok(Ok(epoch)) {
            return Ok((partition, epoch));
        }
        drop((set, partition));
        sleep(RETRY_WAIT).await;
    }
}

/// Replays the whole partition up to its high watermark, including records of open transactions. Returns where that
/// was. Records that cannot be read are reported and left out.
pub(super) async fn replay<K: Kind>(partition: &Arc<Partition>, machine: &mut K::Machine) -> Result<Offset, LoadError> {
    partition.check_available().map_err(|error| LoadError::Append(error.into()))?;
    let end = partition.high_watermark();
    let mut from = partition.log_start();
    while from < end {
        let chunk = match partition.read(from, READ_BYTES, end, Isolation::ReadUncommitted).await {
            Ok(chunk) => chunk,
            Err(ReadError::Storage(error)) => return Err(LoadError::Storage(Arc::new(error))),
            // The log start has moved meanwhile.
            Err(ReadError::BelowStart { log_start, .. }) => {
                from = log_start;
                continue;
            }
            // The log was truncated meanwhile.
            Err(ReadError::BeyondEnd { end, .. }) => return Ok(end),
        };
        let index = partition.index();
        if !chunk.gaps.is_empty() && partition.must_resign() {
            // The next leader has the whole state.
            return Err(LoadError::Append(ClusterError::leader_moved(index).into()));
        }
        for gap in &chunk.gaps {
            tracing::warn!(coordinator = K::NAME, partition = %index, ?gap, "records of a coordinator are damaged");
        }
        for batch in &chunk.batches {
            if let Err(error) = replay_batch::<K>(machine, partition, batch) {
                tracing::warn!(coordinator = K::NAME, partition = %index, %error, "a batch cannot be replayed");
            }
        }
        from = chunk.next_offset;
    }
    Ok(end)
}

fn replay_batch<K: Kind>(machine: &mut K::Machine, partition: &Partition, batch: &Batch) -> Result<(), String> {
    let header = batch.header();
    if header.is_control() {
        let (producer, marker) =
            producer(header).zip(batch.control()).ok_or("it is a control batch of an unknown kind")?;
        return K::replay(machine, Stored::Marker { producer, marker });
    }
    let transaction = if header.is_transactional() { producer(header) } else { None };
    for record in batch.records().map_err(|error| error.to_string())? {
        let replayed = record.map_err(|error| error.to_string()).and_then(|record| {
            let record = record.record;
            let key = record.key.as_deref().unwrap_or_default();
            K::replay(machine, Stored::Record { transaction, key, value: record.value.as_deref() })
        });
        if let Err(error) = replayed {
            let index = partition.index();
            tracing::warn!(coordinator = K::NAME, partition = %index, %error, "a record cannot be replayed");
        }
    }
    Ok(())
}

fn producer(header: &BatchHeader) -> Option<Producer> {
    header.producer_id.map(|id| Producer { id, epoch: header.producer_epoch })
}
