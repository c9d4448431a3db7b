//! ShareFetch and ShareAcknowledge (KIP-932, KIP-1206, KIP-1222). An acknowledge is a fetch of no records.
//!
//! Any node serves any partition, so no response names another leader.

use std::collections::BTreeMap;
use std::ops::Range;
use std::time::Duration;

use levada_engine::{
    Acknowledgement, DEFAULT_REJECT_REASON, RangeAcknowledgements, ShareFetch, ShareFetched, SharePartition,
    TopicPartition,
};
use levada_model::{Offset, Operation, Resource};
use tokio::time::sleep;

use super::fetch::byte_count;
use super::names::{chosen_member_id, group_name, partition_at, per_topic};
use crate::call::{Call, wait_time};
use crate::codec::Records;
use crate::error_code::ErrorCode;
use crate::failure::{Failure, code_and_message, invalid};
use crate::messages::share_acknowledge as acknowledge;
use crate::messages::share_fetch::{
    AcknowledgementBatch, AcquiredRecords, LeaderIdAndEpoch, PartitionData, Request, Response,
    ShareFetchableTopicResponse,
};
use crate::share_session::{CLOSING_EPOCH, OPENING_EPOCH, PartitionChanges, SessionKey, ShareSession};

// The types of acknowledgements. With a gap, the client says that an offset has no record.
const GAP: i8 = 0;
const ACCEPT: i8 = 1;
const RELEASE: i8 = 2;
const REJECT: i8 = 3;
const RENEW: i8 = 4;

// The acquire modes.
const BATCH_OPTIMIZED: i8 = 0;
const RECORD_LIMIT: i8 = 1;

/// How long a failed fetch waits for its response. Java's client has no backoff for it.
const FAILURE_PAUSE: Duration = Duration::from_millis(100);

/// The partitions that a request names, each with its acknowledgements.
type NamedPartitions = BTreeMap<TopicPartition, Vec<AcknowledgementBatch>>;

/// The entries of a response, by partition.
#[derive(Default)]
struct PartitionResults(BTreeMap<TopicPartition, PartitionData>);

#[derive(Clone, Copy, PartialEq, Eq)]
enum RequestKind {
    Fetch,
    Acknowledge,
}

pub(super) async fn share_fetch(call: &Call<'_>, mut request: Request) -> Response {
    let mut named = NamedPartitions::new();
    for topic in &mut request.topics {
        for partition in &mut topic.partitions {
            let batches = named.entry(partition_at(topic.topic_id, partition.partition_index)).or_default();
            batches.append(&mut partition.acknowledgement_batches);
        }
    }
    let response = serve(call, &request, &named, RequestKind::Fetch).await.unwrap_or_else(failed);
    let partitions = response.responses.iter().flat_map(|topic| &topic.partitions);
    let has_error = partitions.clone().any(|partition| partition.error_code != ErrorCode::NONE);
    let has_records = partitions.clone().any(|partition| !partition.acquired_records.is_empty());
    if (has_error || response.error_code != ErrorCode::NONE) && !has_records {
        #[expect(clippy::disallowed_methods, reason = "the backoff of the client")]
        sleep(wait_time(request.max_wait_ms).min(FAILURE_PAUSE)).await;
    }
    response
}

pub(super) async fn share_acknowledge(call: &Call<'_>, request: acknowledge::Request) -> acknowledge::Response {
    let acknowledge::Request { group_id, member_id, share_session_epoch, is_renew_ack, topics, .. } = request;
    let mut named = NamedPartitions::new();
    for topic in topics {
        for partition in topic.partitions {
            let batches = partition.acknowledgement_batches.into_iter().map(|batch| AcknowledgementBatch {
                first_offset: batch.first_offset,
                last_offset: batch.last_offset,
                acknowledge_types: batch.acknowledge_types,
            });
            named.entry(partition_at(topic.topic_id, partition.partition_index)).or_default().extend(batches);
        }
    }
    let request = Request { group_id, member_id, share_session_epoch, is_renew_ack, ..Request::default() };
    let Response { error_code, error_message, acquisition_lock_timeout_ms, responses, .. } =
        serve(call, &request, &named, RequestKind::Acknowledge).await.unwrap_or_else(failed);
    let responses = responses.into_iter().map(|topic| {
        let partitions = topic.partitions.into_iter().map(|partition| acknowledge::PartitionData {
            partition_index: partition.partition_index,
            error_code: partition.acknowledge_error_code,
            error_message: partition.acknowledge_error_message,
            current_leader: acknowledge::LeaderIdAndEpoch { leader_id: -1, leader_epoch: -1 },
        });
        acknowledge::TopicResponse { topic_id: topic.topic_id, partitions: partitions.collect() }
    });
    let responses = responses.collect();
    acknowledge::Response { error_code, error_message, acquisition_lock_timeout_ms, responses, ..Default::default() }
}

/// Serves either request. Only a fetch opens a session or changes its partitions. An error leaves the session open.
async fn serve(
    call: &Call<'_>,
    request: &Request,
    named: &NamedPartitions,
    kind: RequestKind,
) -> Result<Response, Failure> {
    let queue = group_name(request.group_id.as_deref().unwrap_or_default())?;
    let epoch = request.share_session_epoch;
    call.authorize(Operation::Read, Resource::Group(&queue))?;
    if epoch == OPENING_EPOCH && kind == RequestKind::Acknowledge {
        return Err(Failure::new(ErrorCode::INVALID_SHARE_SESSION_EPOCH, "only ShareFetch opens a share session"));
    }
    let mode = request.share_acquire_mode;
    if ![BATCH_OPTIMIZED, RECORD_LIMIT].contains(&mode) {
        return Err(invalid(format!("invalid acquire mode {mode}: expected 0 or 1")));
    }
    let member = chosen_member_id(request.member_id.as_deref().unwrap_or_default())?;
    let mut changes = PartitionChanges::default();
    if kind == RequestKind::Fetch {
        let forgotten = request.forgotten_topics_data.iter();
        let forgotten =
            forgotten.flat_map(|topic| topic.partitions.iter().map(|index| partition_at(topic.topic_id, *index)));
        changes = PartitionChanges { added: named.keys().copied().collect(), removed: forgotten.collect() };
    }
    let key = SessionKey { queue: queue.clone(), member, principal: call.who.without_login() };
    let session = call.session.share.enter(call.engine, key, epoch, &changes)?;
    let mut results = PartitionResults::default();
    let fetch = to_fetch(call, request, &session, results.check_acknowledgements(named, request.is_renew_ack));
    let acknowledged: Vec<_> = fetch.acknowledgements.iter().map(|range| range.partition).collect();
    let mut response = Response::default();
    let fetched = tokio::select! {
        biased;
        fetched = call.engine.share_fetch(call.who, &queue, fetch) => fetched.map_err(Failure::from),
        // It would lock records that its client does not expect any more.
        failure = session.until_ended(), if wants_records(request) => Err(failure),
    };
    match fetched {
        Ok(ShareFetched { acknowledged: outcomes, partitions, lock_ms, memory }) => {
            for (at, outcome) in acknowledged.into_iter().zip(outcomes) {
                results.set_acknowledged(at, &outcome.map_err(Failure::from));
            }
            for (at, fetched) in partitions {
                results.set_fetched(at, fetched.map_err(Failure::from));
            }
            response.acquisition_lock_timeout_ms = lock_ms.try_into().expect("at most some hours");
            *call.read_memory.lock() = Some(memory);
        }
        // After an error of the whole request, franz-go gives up its session and so its locks. They survive a failover.
        Err(failure) if failure.is_of_coordinator() => {
            for at in acknowledged {
                results.set_acknowledged(at, &Err::<(), _>(failure.clone()));
            }
            if wants_records(request) {
                // Java's client retries a fetch only after the codes of partitions.
                let failure = Failure { code: ErrorCode::NOT_LEADER_OR_FOLLOWER, ..failure };
                session.partitions.iter().for_each(|at| results.set_fetched(*at, Err(failure.clone())));
            }
        }
        Err(failure) => return Err(failure),
    }
    for (topic_id, partitions) in per_topic(results.0) {
        response.responses.push(ShareFetchableTopicResponse { topic_id, partitions });
    }
    Ok(response)
}

fn to_fetch(
    call: &Call<'_>,
    request: &Request,
    session: &ShareSession,
    acknowledgements: Vec<RangeAcknowledgements>,
) -> ShareFetch {
    let (partitions, max_records) = if wants_records(request) {
        (session.partitions.iter().copied().collect::<Vec<_>>(), request.max_records.unsigned_abs() as usize)
    } else {
        (Vec::new(), 0)
    };
    ShareFetch {
        lock: session.lock(),
        acknowledgements,
        partitions,
        max_records,
        max_bytes: byte_count(request.max_bytes),
        whole_batches: request.share_acquire_mode == BATCH_OPTIMIZED,
        wait: wait_time(request.max_wait_ms),
        may_map: !call.session.login.is_tls(),
    }
}

fn wants_records(request: &Request) -> bool {
    request.max_records > 0 && !request.is_renew_ack && request.share_session_epoch != CLOSING_EPOCH
}

fn failed(failure: Failure) -> Response {
    Response { error_code: failure.code, error_message: Some(failure.message), ..Response::default() }
}

impl PartitionResults {
    /// Gives each named partition its entry, and returns the valid acknowledgements.
    fn check_acknowledgements(&mut self, named: &NamedPartitions, may_renew: bool) -> Vec<RangeAcknowledgements> {
        let mut valid = Vec::new();
        for (at, batches) in named {
            let checked = ranges(batches, may_renew);
            self.set_acknowledged(*at, &checked);
            if let Ok(ranges) = checked
                && !ranges.is_empty()
            {
                valid.push(RangeAcknowledgements { partition: *at, ranges });
            }
        }
        valid
    }

    fn set_acknowledged<T>(&mut self, at: TopicPartition, result: &Result<T, Failure>) {
        let entry = self.entry(at);
        (entry.acknowledge_error_code, entry.acknowledge_error_message) = code_and_message(result);
    }

    fn set_fetched(&mut self, at: TopicPartition, result: Result<SharePartition, Failure>) {
        let entry = self.entry(at);
        (entry.error_code, entry.error_message) = code_and_message(&result);
        let Ok(SharePartition { pieces, acquired }) = result else { return };
        entry.records = Records(pieces);
        entry.acquired_records.extend(acquired.into_iter().map(|run| AcquiredRecords {
            first_offset: run.first.0.cast_signed(),
            last_offset: run.last.0.cast_signed(),
            delivery_count: run.delivery_count.try_into().unwrap_or(i16::MAX),
        }));
    }

    fn entry(&mut self, at: TopicPartition) -> &mut PartitionData {
        self.0.entry(at).or_insert_with(|| PartitionData {
            partition_index: at.partition.0.cast_signed(),
            current_leader: LeaderIdAndEpoch { leader_id: -1, leader_epoch: -1 },
            ..PartitionData::default()
        })
    }
}

/// The fewest ranges for the batches of one partition. A batch can declare any number of offsets, so the work depends
/// only on the number of its types. `may_renew` is the request's `is_renew_ack`.
fn ranges(batches: &[AcknowledgementBatch], may_renew: bool) -> Result<Vec<(Range<Offset>, Acknowledgement)>, Failure> {
    let mut ranges: Vec<(Range<Offset>, Acknowledgement)> = Vec::new();
    for AcknowledgementBatch { first_offset, last_offset, acknowledge_types } in batches {
        let lowest = ranges.last().map_or(0, |(offsets, _)| offsets.end.0.cast_signed());
        if *first_offset < lowest || !(*first_offset..i64::MAX).contains(last_offset) {
            let rule = format!("expected ascending offsets from {lowest} on");
            return Err(invalid(format!("invalid acknowledgement of {first_offset} to {last_offset}: {rule}")));
        }
        let first = first_offset.cast_unsigned();
        let count = last_offset.abs_diff(*first_offset) + 1;
        let offsets_per_type = match acknowledge_types.len() as u64 {
            1 => count,
            types if types == count => 1,
            types => return Err(invalid(format!("{count} offsets have {types} types: expected 1 or {count}"))),
        };
        for (index, number) in (0..).zip(acknowledge_types) {
            let start = Offset(first + index);
            let end = start.advance(offsets_per_type);
            let acknowledgement = acknowledgement_of(*number, may_renew)?;
            match ranges.last_mut() {
                Some((offsets, before)) if *before == acknowledgement && offsets.end == start => offsets.end = end,
                _ => ranges.push((start..end, acknowledgement)),
            }
        }
    }
    Ok(ranges)
}

fn acknowledgement_of(number: i8, may_renew: bool) -> Result<Acknowledgement, Failure> {
    match number {
        GAP | ACCEPT => Ok(Acknowledgement::Accept),
        RELEASE => Ok(Acknowledgement::Release { delay_ms: None, jitter_percent: 0 }),
        REJECT => Ok(Acknowledgement::Reject { reason: DEFAULT_REJECT_REASON.into() }),
        RENEW if may_renew => Ok(Acknowledgement::Extend { lock_ms: None }),
        _ => {
            Err(invalid(format!("invalid type {number} of an acknowledgement: expected 0 to 3, or 4 with IsRenewAck")))
        }
    }
}
