//! The delivery of one locked record: its steps, a request for each output, and its acknowledgement. Not here: which
//! records are received, and when (`intake`).

use std::future::pending;
use std::sync::Arc;
use std::time::Duration;

use levada_access::Quota;
use levada_engine::{Acknowledge, EngineHandle, PermitPool, QueueError, TransactionAccept};
use levada_log::RecordRef;
use levada_metadata::WebhookImage;
use levada_model::limits::{REJECT_REASON_CHARS_MAX, WEBHOOK_REPLIES_BYTES_MAX};
use levada_model::{
    Backoff, ByteBudget, GroupName, HeldBytes, LeaderEpoch, PartitionIndex, Principal, QueueReceipt, Record, TopicId,
};
use levada_processors::{RecordSteps, StepsFailure};
use levada_threads::{CpuWork, random_id, run_for};
use serde_json::Value;
use tokio::sync::Semaphore;
use tokio::time::{Instant, sleep};

use crate::client::{Endpoint, PostResult};
use crate::event::{Event, fingerprint};
use crate::pace::{EndpointState, Lane, RETRY_AFTER_MAX};
use crate::permissions::check_owner;
use crate::replies::{ReplyError, ReplyForm, ReplyWriter};
use crate::request::{Failure, FailureKind, RequestForm};
use crate::status::SharedStatus;

/// The duration of the sender's locks. After the crash of a node, its records wait so long for the next sender.
pub(crate) const LOCK_MS: u64 = 15_000;
const RENEWAL_INTERVAL: Duration = Duration::from_millis(LOCK_MS / 3);
/// How often a record in the steps checks that its webhook is still the same.
const CHECK_INTERVAL: Duration = Duration::from_millis(250);
/// The delay of a record that the endpoint has deferred. The backoff of the retries can make it longer.
const DEFERRAL_MS: u64 = 1_000;
/// The waits while the coordinator cannot store an acknowledgement.
const ACKNOWLEDGE_BACKOFF: Backoff = Backoff::new(Duration::from_millis(20), Duration::from_secs(1));

/// The state that all deliveries for one version of a webhook share.
pub(crate) struct DeliveryContext {
    pub(crate) engine: EngineHandle,
    pub(crate) queue: GroupName,
    pub(crate) webhook: Arc<WebhookImage>,
    pub(crate) steps: RecordSteps,
    pub(crate) form: Arc<RequestForm>,
    pub(crate) endpoint: Box<dyn Endpoint>,
    pub(crate) replies: Option<ReplyWriter>,
    /// The `concurrency` of the webhook.
    pub(crate) request_permits: Arc<Semaphore>,
    /// This webhook's share of the node's memory for webhooks.
    pub(crate) memory: ByteBudget,
    /// The node's requests, and whose share of them the webhook uses.
    pub(crate) requests: (PermitPool, Principal),
    pub(crate) status: Arc<SharedStatus>,
}

/// A record that the sender has received.
pub(crate) struct LockedRecord {
    pub(crate) topic: TopicId,
    pub(crate) stored: RecordRef,
    /// The epoch in which it was written.
    pub(crate) leader_epoch: LeaderEpoch,
    pub(crate) receipt: QueueReceipt,
    pub(crate) memory: Arc<PartMemory>,
}

/// The memory of a read, or of the outputs of a record. It counts for reads and for webhooks, until its records are
/// delivered.
pub(crate) struct PartMemory {
    of_reads: Option<Arc<HeldBytes>>,
    of_webhooks: HeldBytes,
}

/// The replies for the requests of one record, until its transaction.
struct Replies<'a> {
    writer: &'a ReplyWriter,
    form: ReplyForm,
    records: Vec<Record>,
    bytes: usize,
    memory: Vec<PartMemory>,
}

/// The end of a delivery.
enum Outcome {
    /// The endpoint has taken all outputs.
    Sent,
    /// The endpoint has taken all outputs, and a transaction has stored the replies and accepted the record.
    Replied,
    /// The steps have no output.
    Dropped,
    Rejected(String),
    Failed(Failure),
    /// The record has to wait, or the webhook has changed.
    Returned,
}

impl From<StepsFailure> for Outcome {
    fn from(failure: StepsFailure) -> Self {
        match failure {
            StepsFailure::Rejected(reason) => Self::Rejected(reason),
            StepsFailure::Busy(reason) => Self::Failed(Failure::unsent(reason)),
        }
    }
}

impl From<Failure> for Outcome {
    fn from(failure: Failure) -> Self {
        Self::Failed(failure)
    }
}

impl PartMemory {
    pub(crate) fn new(of_reads: Option<Arc<HeldBytes>>, webhooks: &ByteBudget) -> Self {
        let mut of_webhooks = webhooks.join();
        // Nothing is given back: beyond the budget, the lanes wait before their next receives.
        _ = of_webhooks.set(of_reads.as_ref().map_or(0, |held| held.bytes()));
        Self { of_reads, of_webhooks }
    }

    /// Further memory that counts only for webhooks, and so is never refused.
    fn count_more(&self, bytes: usize) -> Self {
        let mut of_webhooks = self.of_webhooks.budget().join();
        _ = of_webhooks.set(bytes);
        Self { of_reads: None, of_webhooks }
    }

    /// Further memory of the same user, unless the memory for reads is full.
    fn take_more(&self, bytes: usize) -> Result<Self, Failure> {
        let mut of_reads = self.of_reads.as_ref().map(|held| held.join());
        if of_reads.as_mut().is_none_or(|held| held.set(bytes)) {
            return Ok(Self::new(of_reads.map(Arc::new), self.of_webhooks.budget()));
        }
        // Smaller records may fit.
        let reason = "the memory for reads is full".to_owned();
        Err(Failure { reason, kind: FailureKind::Deferred, retry_after: None })
    }
}

impl<'a> Replies<'a> {
    fn new(writer: &'a ReplyWriter, form: ReplyForm) -> Self {
        Self { writer, form, records: Vec::new(), bytes: 0, memory: Vec::new() }
    }

    fn add(&mut self, reply: Record, memory: &PartMemory) -> Result<(), Failure> {
        self.bytes += reply.size_bytes();
        if self.bytes > WEBHOOK_REPLIES_BYTES_MAX {
            let reason = format!(
                "its replies have more than {WEBHOOK_REPLIES_BYTES_MAX} bytes; make fewer requests of one record"
            );
            return Err(Failure::refused(reason));
        }
        // A refusal would repeat a request that has succeeded. The open requests limit the first replies, but not the
        // further ones.
        let bytes = reply.size_bytes();
        self.memory.push(if self.records.is_empty() { memory.count_more(bytes) } else { memory.take_more(bytes)? });
        self.records.push(reply);
        Ok(())
    }
}

impl DeliveryContext {
    /// Delivers a record, and keeps its lock meanwhile.
    pub(crate) async fn deliver(self: Arc<Self>, lane: Lane, record: LockedRecord) {
        let receipt = record.receipt;
        let outcome = tokio::select! {
            biased;
            outcome = self.attempt(lane, &record) => outcome,
            never = self.keep_lock(receipt) => never,
        };
        let mut request = Acknowledge::default();
        match outcome {
            Outcome::Replied => return,
            Outcome::Sent | Outcome::Dropped => request.accept.push(receipt),
            Outcome::Rejected(reason) => {
                request.reject.push(receipt);
                request.reason = Some(reason.chars().take(REJECT_REASON_CHARS_MAX).collect());
            }
            Outcome::Failed(Failure {
                kind: kind @ (FailureKind::Refused | FailureKind::Declined | FailureKind::Counted),
                reason,
                retry_after,
            }) => {
                // After a release, the dead letter would not have the reason.
                if self.is_last_delivery(receipt).await {
                    request.reject.push(receipt);
                    request.reason =
                        Some(format!("delivery {} was the last one, and {reason}", receipt.delivery_count));
                } else {
                    request.release.push(receipt);
                    request.jitter_percent = jitter_percent();
                    if kind == FailureKind::Refused {
                        let wait = retry_after.filter(|wait| !wait.is_zero());
                        request.delay_ms = wait.map(|wait| wait.min(RETRY_AFTER_MAX).as_millis() as u64);
                    }
                }
            }
            Outcome::Failed(Failure { kind: FailureKind::Deferred, .. }) => {
                request.release.push(receipt);
                request.delay_ms = Some(DEFERRAL_MS * 100_u64.saturating_add_signed(jitter_percent().into()) / 100);
                request.is_uncounted = true;
            }
            Outcome::Failed(_) | Outcome::Returned => {
                request.release.push(receipt);
                request.delay_ms = Some(0);
                request.is_uncounted = true;
            }
        }
        acknowledge(&self.engine, &self.queue, request).await;
    }

    async fn attempt(&self, lane: Lane, record: &LockedRecord) -> Outcome {
        let (requests, user) = &self.requests;
        let _permit = self.request_permits.acquire().await;
        let _permit = requests.take(user).await;
        if !self.status.lock().pace.begin(lane, Instant::now()) {
            return Outcome::Returned;
        }
        let (Ok(outcome) | Err(outcome)) = self.post_outputs(record).await;
        self.note_outcome(lane, &outcome);
        if matches!(outcome, Outcome::Failed(Failure { kind: FailureKind::Gone, .. })) {
            // If this fails, the next 410 tries again.
            let _ = self.engine.queues().pause(&Principal::broker(), &self.queue, true).await;
        }
        outcome
    }

    fn note_outcome(&self, lane: Lane, outcome: &Outcome) {
        let mut status = self.status.lock();
        let endpoint_state = match outcome {
            Outcome::Sent | Outcome::Replied => {
                status.failed_in_a_row = 0;
                EndpointState::Works
            }
            Outcome::Failed(failure) => {
                status.failed_in_a_row += 1;
                status.note_error(&self.queue, failure.reason.clone(), self.engine.now());
                // With a refusal, the header concerns only its record.
                if let Some(wait) = failure.retry_after
                    && failure.kind != FailureKind::Refused
                {
                    status.pace.retry_after(lane, wait, Instant::now());
                }
                match failure.kind {
                    FailureKind::Refused => EndpointState::Works,
                    FailureKind::Declined => EndpointState::Declined,
                    FailureKind::Counted | FailureKind::Deferred => EndpointState::Doubtful,
                    FailureKind::Unsent | FailureKind::Gone => EndpointState::Unreachable,
                }
            }
            Outcome::Dropped | Outcome::Rejected(_) | Outcome::Returned => EndpointState::Unknown,
        };
        status.pace.end(lane, endpoint_state, Instant::now());
        self.status.changed.notify_waiters();
    }

    /// Returns a record's event, or `None` until this node knows the record's epoch. Only then does it know whether an
    /// unclean election began that epoch.
    async fn event_of(&self, record: &LockedRecord) -> Option<Event> {
        let LockedRecord { topic, ref stored, leader_epoch, receipt: QueueReceipt { partition, .. }, .. } = *record;
        let row = self.engine.image().topics.by_id(topic)?.1.partitions.get(partition.0 as usize)?.clone();
        if row.leader_epoch < leader_epoch {
            return None;
        }
        let mut event = Event { topic, partition, offset: stored.offset, fingerprint: None };
        if row.reused_from.is_some_and(|first| leader_epoch >= first) {
            let stored = stored.clone();
            let work = run_for(&self.webhook.owner, CpuWork::Parse, stored.record.size_bytes(), move || {
                fingerprint(leader_epoch, &stored)
            });
            event.fingerprint = Some(work.await);
        }
        Some(event)
    }

    /// A delivery that ends early has its outcome as the error.
    async fn post_outputs(&self, record: &LockedRecord) -> Result<Outcome, Outcome> {
        let Some(event) = self.event_of(record).await else {
            return Err(Failure::unsent("this node does not know the partition's leader yet".to_owned()).into());
        };
        let partition = event.partition;
        let stored = &record.stored;
        let seed = event.message_id(&self.queue, 0);
        let outputs = tokio::select! {
            biased;
            () = self.until_outdated() => return Err(Outcome::Returned),
            result = self.steps.run(partition, stored, seed.as_bytes()) => result?,
        };
        if outputs.is_empty() {
            return Ok(Outcome::Dropped);
        }
        let bytes = outputs.iter().map(|output| size_of_val(output) + output.record.size_bytes()).sum();
        let _memory = record.memory.take_more(bytes)?;
        let mut replies = match &self.replies {
            Some(writer) => Some(Replies::new(writer, writer.prepare(partition, stored).await?)),
            None => None,
        };
        for (number, output) in outputs.into_iter().enumerate() {
            if !self.may_send() {
                return Err(Outcome::Returned);
            }
            let id = event.message_id(&self.queue, number);
            let result = self.post(id.clone(), partition, output).await?;
            if let (Some(replies), PostResult::Body(status, body)) = (&mut replies, result) {
                let form = replies.form.clone();
                let work =
                    run_for(&self.webhook.owner, CpuWork::Parse, body.len(), move || form.fill(id, status, &body));
                replies.add(work.await, &record.memory)?;
            }
        }
        let Some(replies) = replies else { return Ok(Outcome::Sent) };
        let accept = TransactionAccept { queue: self.queue.clone(), receipts: vec![record.receipt] };
        match replies.writer.store(accept, &replies.records).await {
            Ok(()) => Ok(Outcome::Replied),
            Err(ReplyError::LockLost) => Err(Outcome::Returned),
            Err(ReplyError::Failed(failure)) => Err(failure.into()),
        }
    }

    /// Checks the delivery limit. It reads the limit each time, because queue settings change without a notification.
    async fn is_last_delivery(&self, receipt: QueueReceipt) -> bool {
        let Ok(queue) = self.engine.queues().describe(&Principal::broker(), &self.queue).await else { return false };
        let limit = queue.config.get("share.delivery.count.limit").and_then(Value::as_u64);
        limit.is_some_and(|limit| u64::from(receipt.delivery_count) >= limit)
    }

    /// A record may have waited long for a permit.
    fn may_send(&self) -> bool {
        self.engine.image().webhooks.get(&self.queue) == Some(&self.webhook)
            && check_owner(&self.engine, &self.queue, &self.webhook).is_ok()
    }

    /// Returns when the webhook may no longer send. Many records can wait for a slow module, and must not call it
    /// afterwards.
    #[expect(clippy::disallowed_methods, reason = "the check is due at intervals")]
    async fn until_outdated(&self) {
        while self.may_send() {
            sleep(CHECK_INTERVAL).await;
        }
    }

    async fn post(&self, id: String, partition: PartitionIndex, output: RecordRef) -> Result<PostResult, Failure> {
        let form = self.form.clone();
        let now = self.engine.now();
        let bytes = output.record.size_bytes();
        let (headers, body) =
            run_for(&self.webhook.owner, CpuWork::Parse, bytes, move || form.fill(&id, partition, &output, now)).await;
        self.engine.access().meter(&self.engine.owner(&self.webhook.owner)).charge(Quota::BytesOut, body.len());
        let result = self.endpoint.post(headers, body).await;
        let failure = Failure::of_result(&result, self.engine.now());
        let mut status = self.status.lock();
        status.requests += 1;
        status.failures += u64::from(failure.is_some());
        failure.map_or(Ok(result), Err)
    }

    /// Renews a record's lock, and never returns. A delivery continues after its lock is lost, since an accept counts
    /// until the record is delivered again.
    #[expect(clippy::disallowed_methods, reason = "a renewal is due at intervals")]
    async fn keep_lock(&self, receipt: QueueReceipt) -> Outcome {
        loop {
            sleep(RENEWAL_INTERVAL).await;
            let request = Acknowledge { extend: vec![receipt], lock_ms: Some(LOCK_MS), ..Acknowledge::default() };
            if !acknowledge(&self.engine, &self.queue, request).await {
                return pending().await;
            }
        }
    }
}

/// Retries until the lock would have expired, and returns whether the request had its effect. It acts as the broker, so
/// that the result of a request is stored also if the owner has lost a permission meanwhile.
#[expect(clippy::disallowed_methods, reason = "it is a backoff")]
pub(crate) async fn acknowledge(engine: &EngineHandle, queue: &GroupName, request: Acknowledge) -> bool {
    let deadline = Instant::now() + Duration::from_millis(LOCK_MS);
    let mut backoff = ACKNOWLEDGE_BACKOFF;
    loop {
        match engine.queues().acknowledge(&Principal::broker(), queue, request.clone()).await {
            Err(QueueError::Group(_)) if Instant::now() < deadline => sleep(backoff.next_wait()).await,
            result => return result.is_ok(),
        }
    }
}

/// Returns a random number from -20 to 20, so that records that failed together are not retried together.
fn jitter_percent() -> i8 {
    i8::try_from(random_id().as_u128() % 41).expect("it is below 41") - 20
}
