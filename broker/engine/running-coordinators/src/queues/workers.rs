//! Workers that name records by receipts: over HTTP, over a WebSocket, and the sender of a webhook.

use std::time::Duration;

use levada_api::RefusedReceipt;
use levada_coordinator::{Acknowledgement, LockRefusal, QueueReceive, QueueScope};
use levada_engine_errors::QueueError;
use levada_model::{Denied, GroupName, LockId, Operation, Principal, QueueReceipt, Resource, TopicName, limits};
use levada_partition::Isolation;
use levada_reads::{Content, PartitionReader, RangeForm, Span};
use levada_threads::boxed;

use super::locks::{TakenPart, Worker};
use super::{Acknowledge, DEFAULT_REJECT_REASON, Queues, Receive, Received, ReceivedPart, new_lock_id, queue_result};
use crate::queue_types::Outcomes;

impl Queues {
    /// Locks records of a scope for a worker, and reads them.
    #[boxed]
    pub async fn receive_in(
        &self,
        who: &Principal,
        queue: &GroupName,
        scope: QueueScope,
        Receive { max_records, max_bytes, wait, lock_ms, lock, accept }: Receive,
    ) -> Result<Received, QueueError> {
        let topic = self.check_receipts(who, queue, &accept).await?;
        check_lock_ms(lock_ms)?;
        let lock = lock.unwrap_or_else(new_lock_id);
        let request = QueueReceive {
            scope,
            lock,
            lock_ms,
            max_records: max_records.clamp(1, limits::QUEUE_RECEIPTS_MAX) as u64,
            max_bytes: max_bytes.min(limits::READ_BYTES_MAX) as u64,
            whole_batches: false,
        };
        let worker = Worker {
            who,
            check: &|| self.authorize_worker(who, queue, &topic),
            queue,
            route: self.route(queue).await?,
            request,
            form: RangeForm::Records,
            wait: wait.min(Duration::from_millis(limits::READ_WAIT_MS_MAX)),
        };
        let taken = self.take(worker, Outcomes::Receipts(vec![(accept, Acknowledgement::Accept)])).await?;
        let error = taken.error.or_else(|| taken.failed.into_iter().next().map(|(_, error)| error.into()));
        if let Some(error) = error
            && taken.parts.is_empty()
        {
            return Err(error);
        }
        let mut parts: Vec<_> = taken.parts.into_iter().map(|part| self.received_part(part, lock)).collect();
        for part in &mut parts {
            part.fetched.compile_schemas().await;
        }
        Ok(Received { parts, refused: refused(taken.refusals.receipts) })
    }

    /// Applies what a worker says about its records. Returns the receipts that were refused.
    #[boxed]
    pub async fn acknowledge(
        &self,
        who: &Principal,
        queue: &GroupName,
        request: Acknowledge,
    ) -> Result<Vec<RefusedReceipt>, QueueError> {
        let Acknowledge { accept, release, delay_ms, jitter_percent, is_uncounted, extend, lock_ms, reject, reason } =
            request;
        let all = [&accept[..], &release, &extend, &reject].concat();
        self.check_receipts(who, queue, &all).await?;
        if all.is_empty() {
            return Err(QueueError::Invalid(
                "there is no receipt: name some to accept, release, extend or reject".into(),
            ));
        }
        check_lock_ms(lock_ms)?;
        check_at_most("delay_ms", delay_ms.unwrap_or(0), limits::QUEUE_DELAY_MS_MAX)?;
        let reason = reason.as_deref().unwrap_or(DEFAULT_REJECT_REASON);
        check_at_most("the length of reason", reason.chars().count() as u64, limits::REJECT_REASON_CHARS_MAX as u64)?;
        let release_kind = if is_uncounted {
            Acknowledgement::ReleaseUncounted { delay_ms: delay_ms.unwrap_or(0) }
        } else {
            Acknowledgement::Release { delay_ms, jitter_percent }
        };
        let outcomes = Outcomes::Receipts(vec![
            (accept, Acknowledgement::Accept),
            (release, release_kind),
            (extend, Acknowledgement::Extend { lock_ms }),
            (reject, Acknowledgement::Reject { reason: reason.into() }),
        ]);
        let refusals = queue_result(queue, self.route(queue).await?.acknowledge(queue.clone(), outcomes).await)?;
        let refused = refused(refusals.receipts);
        if refused.len() == all.len() { Err(QueueError::LockLost { refused }) } else { Ok(refused) }
    }

    /// Checks the permissions of a worker, and the receipts of its request. Returns the queue's topic, if a principal
    /// can have other permissions for the topic than for the queue.
    #[boxed]
    pub async fn check_receipts(
        &self,
        who: &Principal,
        queue: &GroupName,
        receipts: &[QueueReceipt],
    ) -> Result<Option<TopicName>, QueueError> {
        self.context.authorize(who, Operation::Read, Resource::Group(queue))?;
        check_at_most("the number of receipts", receipts.len() as u64, limits::QUEUE_RECEIPTS_MAX as u64)?;
        // Most workers return receipts in their order, so sorting is faster than hashing.
        let mut sorted = receipts.to_vec();
        sorted.sort();
        if let Some([receipt, _]) = sorted.windows(2).find(|pair| pair[0] == pair[1]) {
            return Err(QueueError::Invalid(format!("the receipt {receipt} occurs twice: name each one once")));
        }
        if !self.context.access.has_principals() {
            return Ok(None);
        }
        let topic = queue_result(queue, self.route(queue).await?.queue_topic(queue.clone()).await)?;
        self.context.authorize(who, Operation::Read, Resource::Topic(&topic))?;
        Ok(Some(topic))
    }

    pub(super) fn authorize_worker<'a>(
        &self,
        who: &Principal,
        queue: &GroupName,
        topics: impl IntoIterator<Item = &'a TopicName>,
    ) -> Result<(), Denied> {
        self.context.authorize(who, Operation::Read, Resource::Group(queue))?;
        self.context.authorize_topics(who, Operation::Read, topics)
    }

    fn received_part(
        &self,
        TakenPart { topic, partition, epoch, runs, read }: TakenPart,
        lock: LockId,
    ) -> ReceivedPart {
        let leader_epochs = read.record_epochs();
        let mut records = Vec::new();
        let mut receipts = Vec::new();
        for Span { range, content, .. } in read.spans {
            let Content::Records(found) = content else { continue };
            let delivery_count = runs[range].delivery_count;
            receipts.extend(found.iter().map(|record| QueueReceipt {
                partition: partition.index(),
                offset: record.offset,
                delivery_count,
                epoch,
                lock,
            }));
            records.extend(found);
        }
        let reader = PartitionReader::new(&self.context, &topic, &partition, Isolation::ReadUncommitted);
        let fetched = reader.with_records(records, read.memory);
        ReceivedPart { topic: topic.name().clone(), topic_id: topic.id(), fetched, receipts, leader_epochs }
    }
}

fn refused(receipts: Vec<(QueueReceipt, LockRefusal)>) -> Vec<RefusedReceipt> {
    receipts
        .into_iter()
        .map(|(receipt, reason)| RefusedReceipt { receipt: receipt.to_string(), reason: reason.to_string() })
        .collect()
}

fn check_lock_ms(lock_ms: Option<u64>) -> Result<(), QueueError> {
    let Some(lock_ms) = lock_ms.filter(|lock_ms| !limits::QUEUE_LOCK_MS.contains(lock_ms)) else { return Ok(()) };
    let (min, max) = limits::QUEUE_LOCK_MS.into_inner();
    Err(QueueError::Invalid(format!("invalid value {lock_ms} for lock_ms: expected {min} to {max}")))
}

fn check_at_most(what: &str, value: u64, max: u64) -> Result<(), QueueError> {
    if value > max {
        return Err(QueueError::Invalid(format!("invalid value {value} for {what}: expected at most {max}")));
    }
    Ok(())
}
