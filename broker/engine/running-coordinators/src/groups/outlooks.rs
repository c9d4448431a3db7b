//! What the leader of a partition says about its readers. Only it knows the rate of the producers, and what retention
//! will remove.
//!
//! Not here: the arithmetic (`levada_coordinator`), and the forecast of a whole group (`forecast`).

use std::sync::Arc;
use std::time::Duration;

use levada_coordinator::{CatchUp, LogEnd, Outlook, Piece, Reading, Retention};
use levada_log::{LogOptions, SegmentExtent};
use levada_metadata::Stage;
use levada_model::{Offset, Timestamp, limits};
use levada_object_store::Entry;
use levada_partition::Partition;
use levada_peers::PeerCall;
use levada_threads::{boxed, join_all, run_blocking};
use levada_topic_catalog::PartitionHandle;
use serde::{Deserialize, Serialize};
use tokio::time::timeout;

use super::Groups;

/// How long a leader waits for its disk and the store. What they return later is in memory for the next call.
const RETENTION_WAIT: Duration = Duration::from_millis(700);

/// Asks a node about readers of partitions that it leads. Those of one partition are next to each other.
#[derive(Serialize, Deserialize)]
pub struct ReadOutlooks(pub(super) Vec<Reading>);

impl PeerCall for ReadOutlooks {
    const NAME: &'static str = "read-outlooks";
    /// One for each reading; `None` if the node is not the settled leader, or its disk or the store does not answer.
    type Response = Vec<Option<Outlook>>;
}

impl Groups {
    /// Answers another node's call for the forecasts of lags.
    #[boxed]
    pub async fn serve_outlooks(&self, call: ReadOutlooks) -> Vec<Option<Outlook>> {
        let partitions = call.0.chunk_by(|one, other| one.at == other.at).map(|readings| async move {
            let outlooks = timeout(RETENTION_WAIT, self.outlooks_in_partition(readings)).await.ok().flatten();
            (0..readings.len()).map(move |index| Some(outlooks.as_ref()?[index]))
        });
        join_all(partitions).await.into_iter().flatten().collect()
    }

    async fn outlooks_in_partition(&self, readings: &[Reading]) -> Option<Vec<Outlook>> {
        let context = &self.context;
        let at = readings[0].at;
        let topic = context.catalog.topics().by_id(at.topic)?.state_full();
        let partition =
            topic.partition(at.partition).filter(|partition| partition.is_fresh() && partition.is_available())?;
        let replica = partition.leading()?;
        let log = LogEnd {
            now: context.directory.time_range().latest,
            start: replica.log_start(),
            end: replica.last_stable_offset(),
            appends: replica.append_meter(),
        };
        let outlooks: Vec<_> = readings.iter().map(|reading| log.outlook(reading, None)).collect();
        let behind = readings.iter().zip(&outlooks).filter(|(_, outlook)| outlook.catch_up != CatchUp::KEEPS_UP);
        let from = behind.map(|(reading, _)| reading.next.max(log.start)).min();
        let options = context.directory.log_options(&topic.config, partition.row().stage == Stage::Retiring);
        let is_tiered = topic.config.tier.is_some();
        // Compaction keeps each key's newest record, which is no loss. With a tier, it is all that a compacted topic
        // gets.
        let has_retention = options.retains
            && !context.table_holds.keeps(topic.image.id)
            && !(is_tiered && topic.config.cleanup.compact)
            && (options.retention_ms.is_some() || options.retention_bytes.is_some());
        if !has_retention {
            return Some(outlooks);
        }
        let Some(from) = from else { return Some(outlooks) };
        // Local retention loses nothing: only the objects count.
        let objects = if is_tiered { Some(objects_from(partition, from).await?) } else { None };
        // So a disk that hangs keeps few threads, however many calls give up.
        let permit = self.retention_reads.clone().acquire_owned().await.ok()?;
        let readings = readings.to_vec();
        let outlooks = run_blocking(move || {
            let _permit = permit;
            let retention = read_retention(&replica, &options, objects, from, log.now)?;
            Some(readings.iter().map(|reading| log.outlook(reading, Some(&retention))).collect())
        });
        outlooks.await
    }
}

async fn objects_from(partition: &Arc<PartitionHandle>, from: Offset) -> Option<Vec<Entry>> {
    let objects = partition.list_objects(from).await;
    objects.inspect_err(|error| tracing::debug!(%error, "a forecast lacks the objects")).ok()
}

/// `objects` is none without a tier. Blocks.
fn read_retention(
    replica: &Partition,
    options: &LogOptions,
    objects: Option<Vec<Entry>>,
    from: Offset,
    now: Timestamp,
) -> Option<Retention> {
    let piece_bytes_max = if objects.is_some() { limits::TIER_OBJECT_BYTES_MAX as u64 } else { u64::MAX };
    let objects = objects.into_iter().flatten();
    let mut pieces: Vec<_> = objects
        .map(|object| Piece { base: object.base, end: object.end, bytes: object.bytes, newest: object.newest(now) })
        .collect();
    let stored_end = pieces.last().map_or(Offset(0), |last| last.end);
    let extents = replica.extents(from.max(stored_end), now);
    let (segments, active_since) =
        extents.inspect_err(|error| tracing::debug!(%error, "a forecast lacks the segments")).ok()?;
    pieces.extend(segments.iter().map(|segment| part_from(segment, stored_end)));
    Some(Retention {
        ms: options.retention_ms,
        bytes: options.retention_bytes,
        segment_ms: options.segment_ms,
        segment_bytes: options.segment_bytes.min(options.roll_bytes.unwrap_or(u64::MAX)),
        piece_bytes: options.segment_bytes.min(piece_bytes_max),
        pieces,
        active: part_from(segments.last()?, Offset(0)),
        active_since,
    })
}

/// The part of a segment from an offset on, as if all its records had one size.
fn part_from(segment: &SegmentExtent, from: Offset) -> Piece {
    let SegmentExtent { base, end, bytes, newest } = *segment;
    let first = from.max(base).min(end);
    let share = (end.0 - first.0) as f64 / (end.0 - base.0).max(1) as f64;
    Piece { base: first, end, bytes: (bytes as f64 * share) as u64, newest }
}
