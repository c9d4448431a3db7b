//! Produces of a socket: started one after the other, with responses in the same order, many at a time.

use futures_util::future::BoxFuture;
use levada_access::Quota;
use levada_api::{FrameId, Problem, Produce, ServerFrame, parse_record_list};
use levada_engine::{Encoding, Engine, Idempotence};
use levada_model::{Offset, Principal, TopicName};
use levada_threads::{CpuWork, run_for};
use sha2::{Digest, Sha256};

use crate::metrics::Metrics;
use crate::problems::access::{quota_exceeded, too_large_for_subject};
use crate::problems::{produce, topic_at};
use crate::rejections::Causes;
use crate::request::{memory_full, transaction_handle};
use crate::routes::produce::options::{Trace, WriteOptions, engine_acks};
use crate::routes::produce::{encoding, failures, partial_failure, placements};
use crate::state::AppState;

/// A produce that the engine is storing, or that was rejected.
pub(super) type PendingProduce = BoxFuture<'static, FinishedProduce>;

/// The response to a produce, and how many bytes were counted for it.
pub(super) struct FinishedProduce {
    pub(super) response: ServerFrame,
    pub(super) bytes: usize,
}

/// The approximate size of one record in a response: a partition, an offset and a time.
const PLACEMENT_BYTES: usize = 64;

/// Starts to store records. Also returns the bytes that count until the response is there: those of the frame, and
/// those of the response, which is the larger of the two if the records are tiny.
pub(super) async fn begin(
    engine: &Engine,
    state: &AppState,
    who: &Principal,
    produce: Produce,
    frame_bytes: usize,
) -> (PendingProduce, usize) {
    let begun = match admit(engine, state.metrics(), who, frame_bytes) {
        Ok(()) => begin_records(engine, state, who, &produce).await,
        Err(problem) => Err(problem),
    };
    let Produce { id, topic, .. } = produce;
    let (accepted, count) = match begun {
        Ok(accepted) => accepted,
        Err(problem) => {
            note(state, &topic, Causes::of(&problem));
            let finished = FinishedProduce { response: error_frame(id, problem), bytes: frame_bytes };
            return (Box::pin(std::future::ready(finished)), frame_bytes);
        }
    };
    let bytes = frame_bytes + count * PLACEMENT_BYTES;
    let state = state.clone();
    let pending = Box::pin(async move {
        let response = match placements(&accepted.produced().await) {
            Ok(records) => {
                note(&state, &topic, failures(&records).collect());
                match partial_failure(&records) {
                    Some(problem) => error_frame(id, problem.with(|members| members.records = records)),
                    None => ServerFrame::Produced { id, records },
                }
            }
            Err(problem) => {
                note(&state, &topic, Causes::of(&problem));
                error_frame(id, problem)
            }
        };
        FinishedProduce { response, bytes }
    });
    (pending, bytes)
}

async fn begin_records(
    engine: &Engine,
    state: &AppState,
    who: &Principal,
    produce: &Produce,
) -> Result<(levada_engine::Accepted, usize), Problem> {
    let topic = topic_at(&produce.topic, "/topic")?;
    let options = read_options(produce)?;
    let records = produce.records.clone();
    let size_bytes = records.len();
    // The message has arrived, but it stays in memory while it waits.
    let mut held = state.incoming().of(who).join();
    if !held.set(size_bytes) {
        return Err(memory_full());
    }
    // Only until the partitions have the batches: the socket does not finish its earlier produces while it waits here.
    let _share = state.parsing().reserve_for(&records, b"{").await?;
    let read = run_for(who, CpuWork::Parse, size_bytes, move || {
        (parse_record_list(&records), options.with_digest(|| Sha256::digest(&records).into()))
    });
    let (parsed, options) = read.await;
    let parsed = parsed.map_err(produce::body)?;
    let count = parsed.len();
    let (records, encoding) = encoding::convert_all(parsed, Encoding::default());
    let request = options.into_request(records, encoding);
    let accepted = engine.begin_produce(who, &topic, request).await;
    accepted.map(|accepted| (accepted, count)).map_err(|error| produce::problem(error, produce::in_records))
}

/// The options in a frame, whose parser has rejected those that exclude each other.
fn read_options(produce: &Produce) -> Result<WriteOptions, Problem> {
    let Produce { acks, idempotency_key, expected_offset, transaction, id: _, topic: _, records: _ } = produce;
    let once = match (transaction, idempotency_key) {
        (Some(text), _) => Idempotence::Transaction { transaction: transaction_handle(text)?, sequence: None },
        (None, Some(key)) => Idempotence::Key { key: key.clone(), body_digest: [0; 32] },
        (None, None) => Idempotence::No,
    };
    let expected_offset = expected_offset.map(Offset);
    Ok(WriteOptions { acks: engine_acks(*acks), once, expected_offset, trace: Trace::default() })
}

/// Counts a frame as a request with its bytes. A rejected one does not count, so that its retry passes after the wait.
fn admit(engine: &Engine, metrics: &Metrics, who: &Principal, frame_bytes: usize) -> Result<(), Problem> {
    let meter = engine.meter(who);
    if let Some(bytes_max) = meter.request_bytes_max().filter(|bytes_max| frame_bytes as u64 > *bytes_max) {
        return Err(too_large_for_subject(bytes_max));
    }
    if let Err(exceeded) = meter.check(Quota::Requests).and_then(|()| meter.check_amount(Quota::BytesIn, frame_bytes)) {
        metrics.quota_exceeded(exceeded.quota);
        return Err(quota_exceeded(&exceeded));
    }
    meter.charge(Quota::Requests, 1);
    meter.charge(Quota::BytesIn, frame_bytes);
    Ok(())
}

fn note(state: &AppState, topic: &str, causes: Causes) {
    if !causes.is_empty()
        && let Ok(topic) = TopicName::new(topic)
    {
        state.note_rejections(&topic, causes);
    }
}

fn error_frame(id: FrameId, problem: Problem) -> ServerFrame {
    ServerFrame::Error { id: Some(id), problem: Box::new(problem) }
}
