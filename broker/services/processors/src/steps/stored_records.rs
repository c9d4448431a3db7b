//! Reads stored records in the form for the steps. Unlike a task, it passes what it cannot read, and counts that.

use std::ops::Range;
use std::sync::Arc;

use levada_engine::{EngineHandle, FetchError, PartitionHandle, Topic};
use levada_extension::CallBatch;
use levada_model::Offset;
use levada_model::limits::READ_BYTES_FREE;

use super::input::Input;
use super::slices::Slices;

/// The limits of one read. The first batch is read whatever its size.
#[derive(Clone, Copy, Debug)]
pub struct ReadSize {
    /// The maximum number of records.
    pub records: usize,
    /// The maximum number of stored bytes.
    pub bytes: usize,
}

/// The first committed records in some offsets of a partition.
#[derive(Debug)]
pub struct StoredRecords {
    /// The records. The batch may have no section.
    pub batch: CallBatch,
    /// The offset after them.
    pub next: Offset,
    /// The offsets before `next` that are below the log start.
    pub removed: u64,
    /// The number of offsets before `next` that are lost to damage.
    pub damaged: u64,
}

/// The offsets must be below the last stable offset.
pub(crate) async fn read_stored(
    (engine, slices): (&EngineHandle, &Slices),
    topic: &Topic,
    partition: &Arc<PartitionHandle>,
    offsets: Range<Offset>,
    size: ReadSize,
) -> Result<StoredRecords, FetchError> {
    let moment = engine.moment(None);
    let fetched = match engine.read(topic, partition, offsets.start, size.records, size.bytes).await {
        Err(FetchError::BelowStart { log_start_offset, .. }) => {
            let batch = CallBatch { moment, sections: Vec::new() };
            let next = log_start_offset.min(offsets.end);
            return Ok(StoredRecords { batch, next, removed: next.0.saturating_sub(offsets.start.0), damaged: 0 });
        }
        fetched => fetched?,
    };
    let Input { batch, next, gaps, broken } = if fetched.unpacking_bytes() > READ_BYTES_FREE {
        let name = topic.name().clone();
        slices.run(move || Input::unpack(&name, &fetched, Some(offsets.end), moment)).await
    } else {
        Input::new(slices.who(), topic.name(), fetched, Some(offsets.end), moment).await
    };
    let next = broken.as_ref().map_or(next, |broken| broken.end.min(offsets.end));
    let lost = gaps.iter().chain(&broken).map(|gap| gap.end.min(next).0.saturating_sub(gap.start.max(offsets.start).0));
    Ok(StoredRecords { batch, next, removed: 0, damaged: lost.sum() })
}
