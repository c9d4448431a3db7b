//! One lane of a sender: it receives as many records as it may deliver. Not here: the rules for that number (`pace`),
//! and what happens to each record (`delivery`).

use std::sync::Arc;
use std::time::Duration;

use futures_util::future::BoxFuture;
use levada_access::Quota;
use levada_engine::{Acknowledge, EngineHandle, QueueError, Receive, Received, ReceivedPart};
use levada_model::GroupName;
use levada_model::limits::READ_BYTES_DEFAULT;
use levada_threads::spawn_task;
use tokio::runtime::Handle;
use tokio::task::JoinSet;
use tokio::time::{Instant, sleep_until};

use crate::delivery::{DeliveryContext, LOCK_MS, LockedRecord, PartMemory, acknowledge};
use crate::pace::{Lane, Wait};
use crate::permissions::check_owner;
use crate::replies::ReplyWriter;
use crate::status::Shortage;

const RECEIVE_WAIT: Duration = Duration::from_secs(10);

/// The receives and the deliveries of a lane.
pub(crate) struct Intake {
    lane: Lane,
    /// The receive that it waits for.
    receiving: Option<Receiving>,
    deliveries: JoinSet<()>,
}

/// Why a sender cannot ask for records now.
pub(crate) enum Stop {
    /// A retry is expected to work, for example because the coordinator is loading or has moved.
    Transient,
    /// Users should see this reason.
    Error(String),
}

type Receiving = BoxFuture<'static, Result<Received, QueueError>>;

impl Intake {
    pub(crate) fn new(lane: Lane) -> Self {
        Self { lane, receiving: None, deliveries: JoinSet::new() }
    }

    /// Calls `on_receive` after each receive that has worked. When this future ends, the caller must
    /// [`end_receive`](Self::end_receive).
    pub(crate) async fn run(
        &mut self,
        context: &Arc<DeliveryContext>,
        mut on_receive: impl FnMut(),
    ) -> Result<!, Stop> {
        loop {
            let room = self.wait_for_room(context).await;
            check_owner(&context.engine, &context.queue, &context.webhook).map_err(Stop::Error)?;
            self.receive(context, room).await?;
            on_receive();
        }
    }

    /// Gives back what an unfinished receive locks. The expiry of such a lock would count as a delivery.
    pub(crate) fn end_receive(&mut self, engine: &EngineHandle, queue: &GroupName) {
        if let Some(receiving) = self.receiving.take() {
            spawn_task(&Handle::current(), give_back(engine.clone(), queue.clone(), receiving));
        }
    }

    pub(crate) async fn wait_for_deliveries(&mut self) {
        while self.deliveries.join_next().await.is_some() {}
    }

    /// Returns the number of further records that it may deliver at once; at least 1.
    async fn wait_for_room(&mut self, context: &DeliveryContext) -> usize {
        loop {
            let changed = context.status.changed.notified();
            while self.deliveries.try_join_next().is_some() {}
            let shortage = self.shortage(context);
            let (limit, wait) = {
                let mut status = context.status.lock();
                let limit = status.pace.limit(self.lane, context.webhook.concurrency as usize);
                let is_full = self.lane == Lane::New && self.deliveries.len() >= limit;
                let since = Instant::now();
                let end = since + Duration::from_millis(context.webhook.timeout_ms);
                status.shortages[self.lane as usize] =
                    shortage.or(is_full.then_some(Shortage::Requests { since, end }));
                (limit, status.pace.wait(self.lane, Instant::now()))
            };
            let end = match (wait, shortage) {
                (Some(Wait::RetryAfter(end) | Wait::Backoff(end)), _)
                | (_, Some(Shortage::Quota(end) | Shortage::ReplyQuota(end))) => Some(end),
                (None, None) if self.deliveries.len() < limit => return limit - self.deliveries.len(),
                _ => None,
            };
            tokio::select! {
                biased;
                Some(_) = self.deliveries.join_next() => (),
                () = changed => (),
                () = sleep_until(end.unwrap_or_else(Instant::now)), if end.is_some() => (),
            }
        }
    }

    /// A lane without deliveries never lacks memory, so that no webhook stops another one.
    fn shortage(&self, context: &DeliveryContext) -> Option<Shortage> {
        let meter = context.engine.access().meter(&context.engine.owner(&context.webhook.owner));
        if let Err(exceeded) = meter.check(Quota::BytesOut) {
            return Some(Shortage::Quota(Instant::now() + exceeded.pause()));
        }
        if let Some(pause) = context.replies.as_ref().and_then(ReplyWriter::quota_pause) {
            return Some(Shortage::ReplyQuota(Instant::now() + pause));
        }
        (!self.deliveries.is_empty() && context.memory.is_exceeded()).then_some(Shortage::Memory)
    }

    /// Begins the deliveries of the next records, if some come.
    async fn receive(&mut self, context: &Arc<DeliveryContext>, max_records: usize) -> Result<(), Stop> {
        let engine = context.engine.clone();
        let queue = context.queue.clone();
        let owner = engine.owner(&context.webhook.owner);
        // An empty response shows at once that a stop has ended.
        let tests_stop = self.lane == Lane::New && context.status.lock().stops_in_a_row > 0;
        let request = Receive {
            max_records,
            max_bytes: READ_BYTES_DEFAULT,
            wait: if tests_stop { Duration::ZERO } else { RECEIVE_WAIT },
            lock_ms: Some(LOCK_MS),
            lock: None,
            accept: Vec::new(),
        };
        let scope = context.status.lock().pace.scope(self.lane);
        let receiving = Box::pin(async move { engine.queues().receive_in(&owner, &queue, scope, request).await });
        let received = self.receiving.insert(receiving).await;
        self.receiving = None;
        for ReceivedPart { topic_id: topic, mut fetched, receipts, leader_epochs, .. } in received?.parts {
            let memory = Arc::new(PartMemory::new(fetched.held.clone(), &context.memory));
            // The engine has unpacked them already, so none fails.
            let records = fetched.take_records().map_while(Result::ok);
            for ((stored, receipt), leader_epoch) in records.zip(receipts).zip(leader_epochs) {
                let record = LockedRecord { topic, stored, leader_epoch, receipt, memory: memory.clone() };
                self.deliveries.spawn(context.clone().deliver(self.lane, record));
            }
        }
        Ok(())
    }
}

impl From<QueueError> for Stop {
    fn from(error: QueueError) -> Self {
        match error {
            QueueError::Group(_) => Self::Transient,
            // Authentication was enabled while a receive of `anonymous` waited. The next one runs as the operator.
            QueueError::Denied(denied) if denied.needs_login() => Self::Transient,
            QueueError::Denied(denied) => Self::Error(format!("its owner {denied}")),
            error => Self::Error(error.to_string()),
        }
    }
}

async fn give_back(engine: EngineHandle, queue: GroupName, receiving: Receiving) {
    let parts = receiving.await.map(|received| received.parts).unwrap_or_default();
    let release: Vec<_> = parts.into_iter().flat_map(|part| part.receipts).collect();
    if !release.is_empty() {
        let request = Acknowledge { release, delay_ms: Some(0), is_uncounted: true, ..Acknowledge::default() };
        acknowledge(&engine, &queue, request).await;
    }
}
