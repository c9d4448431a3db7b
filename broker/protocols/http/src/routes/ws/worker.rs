//! A subscription of a queue: a task that receives records while there is credit, and passes on the client's
//! acknowledgements.
//!
//! A received record is locked, so it must not wait for credit. The task therefore receives only as much as the credit
//! allows, and sends all that it gets. All its locks have one id, so that they expire together when the subscription
//! ends.

use std::time::Duration;

use futures_util::StreamExt;
use futures_util::future::{BoxFuture, OptionFuture};
use futures_util::stream::FuturesOrdered;
use levada_access::Quota;
use levada_api::{ErrorCode, FrameId, Problem, ServerFrame, StreamQueue, ValueForm};
use levada_engine::{Acknowledge, Engine, QueueError, Receive, ReceivedPart, new_lock_id};
use levada_model::limits::{QUEUE_RECEIPTS_MAX, READ_BYTES_DEFAULT, READ_WAIT_MS_MAX};
use levada_model::{Denied, GroupName, LockId, Operation, Principal, Resource, TopicName};
use tokio::time::sleep;

use super::backlog::value_form;
use super::channels::{COMMANDS_MAX, Channels, Command, not_live};
use super::credit::CreditBalance;
use super::frame_queue::error_frame;
use super::socket::Outgoing;
use crate::problems::queues::problem;
use crate::problems::{denied, fetch, group_name, invalid_field};
use crate::routes::queues::lock_ms;
use crate::routes::read::{PieceWriter, new_piece};
use crate::routes::throttle::{Throttle, pause};

/// The wait after a receive that failed with an error that passes.
const RETRY_WAIT: Duration = Duration::from_secs(1);
/// The number of consecutive transient receive failures that ends the subscription.
const FAILED_RECEIVES_MAX: u32 = 60;

/// A worker that receives for a client.
struct Worker {
    calls: WorkerCalls,
    id: FrameId,
    form: ValueForm,
    credit: CreditBalance,
    receiving: Option<BoxFuture<'static, Result<Vec<ReceivedPart>, Problem>>>,
    /// Records that are locked and not sent yet.
    records: Option<PieceWriter>,
    /// The responses to acknowledgements. Several run at once, so that they share an fsync.
    acknowledging: FuturesOrdered<BoxFuture<'static, Outgoing>>,
    /// Frames that need no credit.
    ready: Vec<Outgoing>,
}

/// The calls of one worker to the engine.
#[derive(Clone)]
struct WorkerCalls {
    engine: Engine,
    who: Principal,
    queue: GroupName,
    topic: TopicName,
    lock: LockId,
    lock_ms: Option<u64>,
}

/// Serves a subscription of a queue until it ends.
pub(super) async fn serve(engine: Engine, who: Principal, subscribe: StreamQueue, mut channels: Channels) {
    if !channels.wait_for_admission().await {
        return;
    }
    let id = channels.id.clone();
    let last = match WorkerCalls::open(engine, who, &subscribe).await {
        Ok(calls) => {
            let first =
                ServerFrame::SubscribedToQueue { id: id.clone(), queue: subscribe.queue, waiting_for: "credit" };
            let worker = Worker {
                calls,
                id,
                form: value_form(subscribe.form),
                credit: CreditBalance::default(),
                receiving: None,
                records: None,
                acknowledging: FuturesOrdered::new(),
                ready: vec![first.to_json().into()],
            };
            worker.serve(&mut channels).await
        }
        Err(problem) => vec![error_frame(id, problem)],
    };
    channels.end(Some(last)).await;
}

impl Worker {
    /// Serves until the end. Returns the last frames.
    async fn serve(mut self, channels: &mut Channels) -> Vec<Outgoing> {
        let last = self.run(channels).await;
        self.receiving = None;
        // A client may acknowledge and close at once. Its records must not return because their locks expired first.
        while let Ok(command) = channels.commands.try_recv() {
            if let Command::Acknowledge(request) = *command {
                self.acknowledge(*request);
            }
        }
        self.ready.extend(self.acknowledging.collect::<Vec<_>>().await);
        self.calls.engine.expire_locks(&self.calls.queue, self.calls.lock).await;
        self.ready.extend(last);
        self.ready
    }

    /// Returns the frame that ends the subscription; none if the session ends.
    async fn run(&mut self, channels: &mut Channels) -> Option<Outgoing> {
        let mut denial = std::pin::pin!(self.calls.clone().until_denied());
        let problem = loop {
            if self.receiving.is_none() && self.records.is_none() && self.credit.has_credit() {
                self.receiving = Some(Box::pin(self.calls.clone().receive(self.credit, channels.throttle.clone())));
            }
            let takes_commands = self.acknowledging.len() + self.ready.len() < COMMANDS_MAX;
            tokio::select! {
                biased;
                denial = &mut denial => break denied(&denial),
                permit = channels.outbox.reserve(), if !self.ready.is_empty() || self.records.is_some() => {
                    let permit = permit.ok()?;
                    if let Err(problem) = self.add_records_frame() {
                        break problem;
                    }
                    permit.send(channels.delivery(std::mem::take(&mut self.ready)));
                }
                command = channels.commands.recv(), if takes_commands => match *command? {
                    Command::Credit(credit) => self.credit.add(credit),
                    Command::Acknowledge(request) => self.acknowledge(*request),
                    Command::Commit(_) => {
                        let problem = invalid_field("/id", "a queue has no cursor to commit: send acknowledge");
                        self.ready.push(error_frame(self.id.clone(), problem));
                    }
                    Command::Sync(_) => self.ready.push(error_frame(self.id.clone(), not_live())),
                    Command::End => return Some(ServerFrame::Unsubscribed { id: self.id.clone() }.to_json().into()),
                },
                Some(response) = self.acknowledging.next() => self.ready.push(response),
                Some(received) = OptionFuture::from(self.receiving.as_mut()) => {
                    self.receiving = None;
                    match received {
                        Ok(parts) => self.records = Some(PieceWriter::of_received(parts, self.form)),
                        Err(problem) => break problem,
                    }
                }
            }
        };
        Some(error_frame(self.id.clone(), problem))
    }

    /// Adds a frame with the next records, if any are left.
    fn add_records_frame(&mut self) -> Result<(), Problem> {
        let Some(records) = &mut self.records else { return Ok(()) };
        let mut frame = new_piece();
        frame.extend_from_slice(br#"{"type":"records","id":"#);
        serde_json::to_writer(&mut frame, &self.id).expect("an id is plain data");
        frame.extend_from_slice(br#","records":["#);
        let start = frame.len();
        let has_more = records.fill(&mut frame).map_err(|error| fetch::undecodable(&error))?;
        let count = records.end_list();
        if !has_more {
            self.records = None;
        }
        if count > 0 {
            self.credit.subtract(count, (frame.len() - start) as u64);
            frame.extend_from_slice(b"]}");
            frame.shrink_to_fit();
            self.ready.push(frame.into());
        }
        Ok(())
    }

    fn acknowledge(&mut self, request: Acknowledge) {
        let calls = self.calls.clone();
        let id = self.id.clone();
        self.acknowledging.push_back(Box::pin(async move {
            match calls.engine.acknowledge(&calls.who, &calls.queue, request).await {
                Ok(refused) | Err(QueueError::LockLost { refused }) => {
                    ServerFrame::Acknowledged { id, refused }.to_json().into()
                }
                Err(error) => error_frame(id, problem(error)),
            }
        }));
    }
}

impl WorkerCalls {
    /// Checks all that a receive would check, because the first receive waits for credit.
    async fn open(engine: Engine, who: Principal, subscribe: &StreamQueue) -> Result<Self, Problem> {
        let queue =
            GroupName::new(&subscribe.queue).map_err(|error| group_name(&error).at("/queue", error.to_string()))?;
        let lock_ms = lock_ms(subscribe.lock_ms)?;
        engine.authorize(&who, Operation::Read, Resource::Group(&queue)).map_err(|error| denied(&error))?;
        // The client's own description would omit a topic that it may not see.
        let topic = engine.describe_queue(&Principal::broker(), &queue).await.map_err(problem)?.topic;
        let topic = topic.and_then(|topic| TopicName::new(&topic).ok()).ok_or_else(|| {
            let detail = format!("only Kafka clients use queue {queue}; give it a topic with a PUT first");
            Problem::new(ErrorCode::QueueConflict, detail)
        })?;
        let calls = Self { engine, who, queue, topic, lock: new_lock_id(), lock_ms };
        calls.check_permissions().map_err(|error| denied(&error))?;
        Ok(calls)
    }

    fn check_permissions(&self) -> Result<(), Denied> {
        self.engine.authorize(&self.who, Operation::Read, Resource::Group(&self.queue))?;
        self.engine.authorize(&self.who, Operation::Read, Resource::Topic(&self.topic))
    }

    async fn until_denied(self) -> Denied {
        self.engine.until_denied(&self.who, &|| self.check_permissions()).await
    }

    /// Waits for records, as many as the credit allows. The result may be empty.
    #[expect(clippy::disallowed_methods, reason = "nothing notifies when an error has passed")]
    async fn receive(self, credit: CreditBalance, throttle: Throttle) -> Result<Vec<ReceivedPart>, Problem> {
        let request = Receive {
            max_records: credit.records_within(QUEUE_RECEIPTS_MAX),
            max_bytes: credit.bytes_within(READ_BYTES_DEFAULT),
            wait: Duration::from_millis(READ_WAIT_MS_MAX),
            lock_ms: self.lock_ms,
            lock: Some(self.lock),
            accept: Vec::new(),
        };
        let mut failures = 0;
        loop {
            while let Err(exceeded) = throttle.check(Quota::BytesOut) {
                pause(exceeded).await;
            }
            let problem = match self.engine.receive(&self.who, &self.queue, request.clone()).await {
                Ok(received) => return Ok(received.parts),
                Err(error) => problem(error),
            };
            failures += 1;
            if !problem.retryable || problem.code == ErrorCode::ShuttingDown || failures == FAILED_RECEIVES_MAX {
                return Err(problem);
            }
            tracing::debug!(error = %problem.code, queue = %self.queue, "a receive failed: the worker tries again later");
            sleep(RETRY_WAIT).await;
        }
    }
}
