//! The reads of one commit: partition after partition, each up to the last stable offset that it had at the beginning.
//!
//! So a file has long runs of one partition, and cold reads are sequential.

use std::sync::Arc;

use levada_engine::{EngineHandle, FetchError, Fetched, PartitionHandle, Topic};
use levada_metadata::TablePosition;
use levada_model::{Offset, PartitionIndex, limits};

use crate::error::TaskError;
use crate::positions::{Positions, Readable, is_unclean};

/// What is left to read.
pub(crate) struct Reads<'a> {
    engine: &'a EngineHandle,
    topic: &'a Topic,
    /// The last one is read first.
    sources: Vec<Source>,
    /// Why a partition was left out. The others are still read.
    error: Option<TaskError>,
}

struct Source {
    partition: Arc<PartitionHandle>,
    at: TablePosition,
    end: Offset,
}

impl<'a> Reads<'a> {
    /// Begins with the partition `first`, and ends with those before it.
    pub(crate) fn new(
        engine: &'a EngineHandle,
        topic: &'a Topic,
        positions: &Positions,
        Readable { mut partitions, error }: Readable,
        first: PartitionIndex,
    ) -> Self {
        let before = partitions.partition_point(|partition| partition.index() < first);
        partitions.rotate_left(before);
        let sources = partitions.into_iter().rev().filter_map(|partition| {
            Some(Source { at: positions.of(partition.index())?, end: partition.last_stable_offset(), partition })
        });
        Self { engine, topic, sources: sources.collect(), error }
    }

    /// The number of offsets that are left.
    pub(crate) fn offsets(&self) -> u64 {
        self.sources.iter().map(|source| source.end.0.saturating_sub(source.at.next.0)).sum()
    }

    /// Reads no more.
    ///
    /// # Errors
    /// If a partition was left out.
    pub(crate) fn end(&mut self) -> Result<(), TaskError> {
        self.sources.clear();
        self.error.take().map_or(Ok(()), Err)
    }

    /// The next committed batches. They begin where the last ones of their partition ended, or at a later log start.
    pub(crate) async fn next(&mut self) -> Option<Fetched> {
        loop {
            let source = self.sources.last_mut()?;
            match source.read(self.engine, self.topic).await {
                Ok(Some(fetched)) => return Some(fetched),
                Ok(None) => {}
                Err(error) => self.error = Some(TaskError::Read(source.at.partition, error)),
            }
            self.sources.pop();
        }
    }
}

impl Source {
    /// Reads the next records. Returns `None` if this commit gets no more of the partition.
    async fn read(&mut self, engine: &EngineHandle, topic: &Topic) -> Result<Option<Fetched>, FetchError> {
        while self.at.next < self.end {
            match engine.read(topic, &self.partition, self.at.next, usize::MAX, limits::READ_BYTES_DEFAULT).await {
                // These may be the offsets of another history. The next commit checks the position.
                _ if is_unclean(&self.partition, self.at) => break,
                Ok(fetched) if fetched.next_offset > self.at.next && has_known_epochs(&fetched) => {
                    self.at.next = fetched.next_offset;
                    return Ok(Some(fetched));
                }
                Ok(_) => break,
                Err(FetchError::BelowStart { log_start_offset, .. }) if log_start_offset > self.at.next => {
                    self.at.next = log_start_offset;
                }
                Err(error) => return Err(error),
            }
        }
        Ok(None)
    }
}

/// The epoch of a position must cover all records before it, or an unclean election would repeat them. A replica can
/// have records of an epoch a moment before its node knows that epoch.
fn has_known_epochs(fetched: &Fetched) -> bool {
    fetched.batches.last().is_none_or(|batch| batch.header().leader_epoch <= fetched.leader_epoch)
}
