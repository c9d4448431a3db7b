//! Compaction of a topic: the requested pass, and how far each partition is compacted.

use std::time::Duration;

use axum::response::{IntoResponse, Response};
use http::StatusCode;
use levada_api::{
    CompactedPartition, CompactedTopic, Compaction, CompactionError, LostOffsets, Topic, Uncompacted, WaitingFor,
};
use levada_engine::{Engine, PartitionCompaction};
use levada_log::UncompactedReason;
use levada_model::limits::COMPACT_WAIT_MS_MAX;
use levada_model::{Principal, TopicName};

use crate::request::{Params, TopicPath};
use crate::response::{Json, ProblemResponse};
use crate::state::EngineCall;

/// Compact a topic now
///
/// The broker first rolls the active segments, so that all records can be compacted, except those that
/// `min.compaction.lag.ms` protects. The compaction continues even if the client does not wait for it.
///
/// Damaged records stop the compaction of their partition. If you have no copy of the damaged file to restore, compact
/// the topic once with `accept_loss=true`. The damaged records are then discarded, and readers still see a gap in their
/// place. For internal topics, the broker accepts this request only with `accept_loss=true`.
#[utoipa::path(post, path = "/v1/topics/{topic}/compact", operation_id = "compact_topic", tag = "Topics",
    params(
        ("wait_ms" = Option<u64>, Query, description = "How long to wait for the compaction to finish; default 30000, \
            maximum 30000; 0 only starts the compaction"),
        ("accept_loss" = Option<bool>, Query, description = "Discard damaged records instead of failing; default `false`"),
    ),
    responses(
        (status = 200, description = "All partitions are compacted", body = CompactedTopic),
        (status = 202, description = "The compaction continues; the response lists the partitions that are finished", body = CompactedTopic),
        (status = 403, description = "`internal-topic`"),
        (status = 409, description = "`not-compacted`: the topic's `cleanup.policy` does not compact; \
            `damaged-records`: a partition has damaged records and was left unchanged, but other partitions may have \
            been compacted"),
        (status = 503, description = "`compaction-failed`: a partition could not be compacted and was left unchanged, \
            but other partitions may have been compacted; `partition-unavailable`"),
    ))]
pub(super) async fn compact(
    EngineCall(engine, who): EngineCall,
    TopicPath(name): TopicPath,
    mut params: Params,
) -> Result<Response, ProblemResponse> {
    let wait_ms = params.clamped("wait_ms", 0, COMPACT_WAIT_MS_MAX, COMPACT_WAIT_MS_MAX)?;
    let accept_loss = params.flag("accept_loss")?;
    params.finish()?;
    let compacted = engine.compact_topic(&who, &name, Duration::from_millis(wait_ms), accept_loss).await?;
    let partitions = compacted.partitions.into_iter().map(|done| CompactedPartition {
        partition: done.partition.0,
        before_bytes: done.before_bytes,
        after_bytes: done.after_bytes,
        before_records: done.before_records,
        after_records: done.after_records,
        lost: done.lost.iter().map(|lost| LostOffsets { from: lost.from.0, to: lost.to.0 }).collect(),
    });
    let response = CompactedTopic { partitions: partitions.collect() };
    let status = if compacted.is_done { StatusCode::OK } else { StatusCode::ACCEPTED };
    Ok((status, Json(response)).into_response())
}

/// Adds to a topic's description how far its partitions are compacted.
pub(super) async fn add_compaction(engine: &Engine, who: &Principal, name: &TopicName, topic: &mut Topic) {
    // There is none if the topic was deleted meanwhile, or if the client may change and not describe it.
    for (index, state) in engine.topic_compaction(who, name).await.unwrap_or_default() {
        if let Some(partition) = topic.partitions.iter_mut().find(|partition| partition.partition == index.0) {
            partition.compaction = Some(compaction(state));
        }
    }
}

fn compaction(state: PartitionCompaction) -> Compaction {
    let uncompacted = state.uncompacted.into_iter().map(|stretch| Uncompacted {
        from: stretch.from.0,
        to: stretch.to.0,
        waiting_for: match stretch.reason {
            UncompactedReason::Due => WaitingFor::Pass,
            UncompactedReason::Ratio => WaitingFor::DirtyRatio,
            UncompactedReason::Lag => WaitingFor::MinLag,
            UncompactedReason::Bound => WaitingFor::Undecided,
            UncompactedReason::Active => WaitingFor::ActiveSegment,
        },
    });
    Compaction {
        dirty_bytes: state.dirty_bytes,
        dirty_ratio: state.dirty_ratio,
        cleaned_to: state.cleaned_to.0,
        uncompacted: uncompacted.collect(),
        error: state.failure.map(|failure| CompactionError {
            reason: failure.reason.to_string(),
            since: failure.since.0,
            retry_at: failure.retry_at.0,
        }),
    }
}
