//! Reads the whole of a result or of its hidden topic, from any node.

use std::ops::Range;
use std::sync::Arc;

use levada_engine::{EngineHandle, Fetched, PartitionHandle, Topic, refresh_marks};
use levada_model::{Offset, Principal, Record, Timestamp, TopicName};
use levada_threads::{CpuWork, run_for};

use crate::task_error::Halt;

/// The maximum bytes of one read. The publisher commits as many together.
pub(crate) const STEP_BYTES_MAX: usize = 4 << 20;
/// The maximum number of records of one read.
const STEP_RECORDS_MAX: usize = 50_000;

pub(crate) struct Row {
    pub(crate) offset: Offset,
    pub(crate) timestamp: Timestamp,
    pub(crate) record: Record,
}

/// Reads the committed records in some offsets of a partition.
pub(crate) struct RangeReader<'a> {
    pub(crate) engine: &'a EngineHandle,
    pub(crate) topic: &'a Topic,
    pub(crate) partition: &'a Arc<PartitionHandle>,
    /// What is not read yet.
    pub(crate) offsets: Range<Offset>,
}

impl RangeReader<'_> {
    /// Reads the next batches, or returns `None` at the end of the range. The last read can have records beyond the
    /// end.
    pub(crate) async fn next_batches(&mut self) -> Result<Option<Fetched>, Halt> {
        let from = self.offsets.start.max(self.partition.log_start());
        if from >= self.offsets.end {
            return Ok(None);
        }
        let fetched = self.engine.read(self.topic, self.partition, from, STEP_RECORDS_MAX, STEP_BYTES_MAX).await?;
        if fetched.next_offset == from {
            return Err(Halt::Backoff(format!("{} has an open transaction", self.topic.name())));
        }
        self.offsets.start = fetched.next_offset.min(self.offsets.end);
        Ok(Some(fetched))
    }

    /// The next records, and whether damage has taken some among them. None at the end.
    pub(crate) async fn next_rows(&mut self, who: &Principal) -> Result<Option<(Vec<Row>, bool)>, Halt> {
        let Some(fetched) = self.next_batches().await? else { return Ok(None) };
        let has_gaps = !fetched.gaps.is_empty();
        Ok(Some((self.unpack(who, fetched).await?, has_gaps)))
    }

    /// The records of a read, without those after the end.
    pub(crate) async fn unpack(&self, who: &Principal, fetched: Fetched) -> Result<Vec<Row>, Halt> {
        let end = self.offsets.end;
        let rows = run_for(who, CpuWork::Unpack, fetched.unpacking_bytes(), move || {
            let mut rows = Vec::new();
            for read in fetched.records() {
                let read = read.map_err(|error| Halt::Restart(error.to_string()))?;
                if read.offset < end {
                    rows.push(Row { offset: read.offset, timestamp: read.timestamp, record: read.record });
                }
            }
            Ok(rows)
        });
        rows.await
    }
}

/// A topic with the present marks of its leaders; none if it does not exist.
pub(crate) async fn fresh_topic(engine: &EngineHandle, name: &TopicName) -> Result<Option<Arc<Topic>>, Halt> {
    let Some(id) = engine.image().topics.get(name).map(|topic| topic.id) else { return Ok(None) };
    let topic = engine.open_topic(id).await.ok_or_else(|| Halt::Backoff(format!("{name} is being opened")))?;
    refresh_marks(topic.state_full().partitions()).await?;
    Ok(Some(topic))
}

/// The timestamp of the first committed record of a partition; none without such a record.
pub(crate) async fn first_time(
    engine: &EngineHandle,
    who: &Principal,
    topic: &Topic,
    partition: &Arc<PartitionHandle>,
) -> Result<Option<Timestamp>, Halt> {
    let end = partition.last_stable_offset();
    let mut from = partition.log_start();
    while from < end {
        let fetched = engine.read(topic, partition, from, 1, 1).await?;
        if fetched.next_offset == from {
            return Err(Halt::Backoff(format!("{} has an open transaction", topic.name())));
        }
        let reader = RangeReader { engine, topic, partition, offsets: from..end };
        from = fetched.next_offset;
        if let Some(first) = reader.unpack(who, fetched).await?.first() {
            return Ok(Some(first.timestamp));
        }
    }
    Ok(None)
}
