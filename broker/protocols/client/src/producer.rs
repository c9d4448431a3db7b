//! Batches records into requests and sends them until each record is stored or rejected. Two options decide about
//! requests: how long to wait for more records (`linger`), and how many to send at once (`batch`).

use std::collections::VecDeque;
use std::sync::Arc;
use std::time::Duration;

use futures_util::StreamExt as _;
use futures_util::stream::FuturesOrdered;
use levada_api::{ErrorCode, Placed, Placement, ProduceAnswer};
use tokio::sync::{mpsc, oneshot};
use tokio::task::JoinHandle;
use tokio::time::Instant;
use uuid::Uuid;

use crate::{AcksWord, Client, ClientError, NewRecord};

/// How a [`Producer`] batches and sends.
#[derive(Clone, Debug)]
pub struct ProducerOptions {
    /// How long the first record of a request waits for more. Zero sends each record in its own request.
    pub linger: Duration,
    /// A request with this many records is sent at once.
    pub batch_records: usize,
    /// A request whose records have about this many bytes is sent at once.
    pub batch_bytes: usize,
    /// The maximum number of requests without a response. Only with 1 do the records keep their order.
    pub in_flight_max: usize,
    /// When the server acknowledges records.
    pub acks: AcksWord,
    /// How long one request is retried.
    pub retry_for: Duration,
}

impl Default for ProducerOptions {
    fn default() -> Self {
        Self {
            linger: Duration::from_millis(5),
            batch_records: 1_000,
            batch_bytes: 1 << 20,
            in_flight_max: 1,
            acks: AcksWord::All,
            retry_for: Duration::from_secs(30),
        }
    }
}

impl ProducerOptions {
    fn records_max(&self) -> usize {
        if self.linger.is_zero() { 1 } else { self.batch_records.max(1) }
    }
}

/// Where a record is stored, or why it is not. The records of one request may share one error.
pub type DeliveryResult = Result<Placed, Arc<ClientError>>;

/// The future result of one record.
#[derive(Debug)]
pub struct Delivery(oneshot::Receiver<DeliveryResult>);

impl Delivery {
    /// Waits for the result.
    ///
    /// # Errors
    /// If the record was not stored, or it is unknown whether it was.
    ///
    /// # Panics
    /// If the runtime was shut down before.
    pub async fn result(self) -> DeliveryResult {
        self.0.await.expect("the producer's task sends a result for every record")
    }
}

/// The statistics of a producer.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct ProducerTotals {
    /// Completed requests, without retries.
    pub requests: u64,
    /// Records with a result, stored or not.
    pub records: u64,
}

/// Sends records to one topic. After a drop it still sends the records that it has accepted; only
/// [`close`](Self::close) waits for them.
#[derive(Debug)]
pub struct Producer {
    queue: mpsc::Sender<QueuedRecord>,
    task: JoinHandle<ProducerTotals>,
}

/// A record that waits for its result.
#[derive(Debug)]
struct QueuedRecord {
    record: NewRecord,
    result: oneshot::Sender<DeliveryResult>,
}

impl Producer {
    /// A producer to `topic`. Call it within a tokio runtime.
    #[must_use]
    pub fn new(client: Client, topic: &str, options: ProducerOptions) -> Self {
        // The queue holds one more batch while a request is in flight.
        let (queue, receiver) = mpsc::channel(options.records_max());
        let sender = BatchSender { client, topic: topic.to_owned(), options, id: Uuid::new_v4() };
        let task = tokio::spawn(run(Arc::new(sender), receiver));
        Self { queue, task }
    }

    /// Queues a record, and waits while the queue is full. The [`Delivery`] has its result.
    ///
    /// # Panics
    /// If the runtime was shut down before.
    pub async fn send(&self, record: NewRecord) -> Delivery {
        let (result, delivery) = oneshot::channel();
        let queued = self.queue.send(QueuedRecord { record, result }).await;
        queued.expect("the producer's task lives as long as the producer");
        Delivery(delivery)
    }

    /// Sends the remaining records and waits for all results.
    ///
    /// # Panics
    /// If the runtime was shut down before.
    pub async fn close(self) -> ProducerTotals {
        drop(self.queue);
        self.task.await.expect("the producer's task does not panic")
    }
}

/// The records of the next request.
#[derive(Debug, Default)]
struct Batch {
    records: Vec<QueuedRecord>,
    bytes: usize,
    /// When the linger time is over.
    due: Option<Instant>,
}

impl Batch {
    fn push(&mut self, queued: QueuedRecord, linger: Duration) {
        self.bytes += queued.record.size_hint();
        self.records.push(queued);
        self.due.get_or_insert_with(|| Instant::now() + linger);
    }
}

async fn run(sender: Arc<BatchSender>, mut queue: mpsc::Receiver<QueuedRecord>) -> ProducerTotals {
    let options = &sender.options;
    let mut totals = ProducerTotals::default();
    let mut in_flight = FuturesOrdered::new();
    let mut batch = Batch::default();
    let mut is_open = true;
    while is_open || !in_flight.is_empty() || !batch.records.is_empty() {
        let is_full = batch.records.len() >= options.records_max() || batch.bytes >= options.batch_bytes;
        let may_send = in_flight.len() < options.in_flight_max.max(1);
        if may_send && !batch.records.is_empty() && (is_full || !is_open) {
            in_flight.push_back(Arc::clone(&sender).send(std::mem::take(&mut batch).records));
            continue;
        }
        let due = if may_send { batch.due } else { None };
        tokio::select! {
            biased;
            Some(sent) = in_flight.next(), if !in_flight.is_empty() => {
                totals.requests += sent.requests;
                totals.records += sent.records;
            }
            queued = queue.recv(), if is_open && !is_full => match queued {
                Some(queued) => batch.push(queued, options.linger),
                None => is_open = false,
            },
            () = tokio::time::sleep_until(due.unwrap_or_else(Instant::now)), if due.is_some() => {
                in_flight.push_back(Arc::clone(&sender).send(std::mem::take(&mut batch).records));
            }
        }
    }
    totals
}

/// Sends batches to one topic.
#[derive(Debug)]
struct BatchSender {
    client: Client,
    topic: String,
    options: ProducerOptions,
    /// Begins the idempotency keys of this producer.
    id: Uuid,
}

impl BatchSender {
    /// Sends a batch until each record has its result. Records that the server calls wrong are left out of the next
    /// request, and a request that is too large is split in two.
    async fn send(self: Arc<Self>, batch: Vec<QueuedRecord>) -> ProducerTotals {
        let mut totals = ProducerTotals { requests: 0, records: batch.len().try_into().expect("a batch is small") };
        let mut requests = VecDeque::from([batch]);
        while let Some(mut batch) = requests.pop_front().filter(|batch| !batch.is_empty()) {
            totals.requests += 1;
            let error = match self.send_request(&batch).await {
                Ok(response) => {
                    for (queued, placement) in batch.into_iter().zip(response.records) {
                        queued.finish(match placement {
                            Placement::Placed(placed) => Ok(placed),
                            Placement::Failed { problem } => {
                                Err(Arc::new(ClientError::Refused { problem, retry_after: None }))
                            }
                        });
                    }
                    continue;
                }
                Err(error) => Arc::new(error),
            };
            let is_too_large = error.has_code(ErrorCode::BodyTooLarge);
            if is_too_large && batch.len() > 1 {
                let second = batch.split_off(batch.len() / 2);
                requests.push_front(second);
                requests.push_front(batch);
                continue;
            }
            let wrong = wrong_records(&error, batch.len());
            let mut others = Vec::new();
            for (index, queued) in batch.into_iter().enumerate() {
                if wrong.is_empty() {
                    queued.finish(Err(Arc::clone(&error)));
                } else if wrong.contains(&index) {
                    queued.finish(Err(own_error(&error, &wrong, index)));
                } else {
                    others.push(queued);
                }
            }
            if !others.is_empty() {
                requests.push_front(others);
            }
        }
        totals
    }

    async fn send_request(&self, batch: &[QueuedRecord]) -> Result<ProduceAnswer, ClientError> {
        let records: Vec<_> = batch.iter().map(|queued| &queued.record).collect();
        let key = format!("{}-{}", self.id.simple(), Uuid::new_v4().simple());
        self.client.produce_with_retries(&self.topic, &records, self.options.acks, &key, self.options.retry_for).await
    }
}

impl QueuedRecord {
    fn finish(self, result: DeliveryResult) {
        // It fails if the caller has dropped the delivery.
        drop(self.result.send(result));
    }
}

/// The error without what it says about other records. `wrong` has the record of each of its entries.
fn own_error(error: &Arc<ClientError>, wrong: &[usize], index: usize) -> Arc<ClientError> {
    let Some(problem) = error.problem().filter(|problem| problem.errors.len() > 1) else { return Arc::clone(error) };
    let own = problem.errors.iter().zip(wrong).filter(|(_, of)| **of == index);
    let mut problem = Box::new(problem.clone());
    problem.errors = own.map(|(entry, _)| entry.clone()).collect();
    problem.detail = format!("{}: {}", problem.errors[0].pointer, problem.errors[0].detail);
    Arc::new(ClientError::Refused { problem, retry_after: None })
}

/// The indexes of the records that a problem names, or none if it names anything else: then it concerns all records.
fn wrong_records(error: &ClientError, count: usize) -> Vec<usize> {
    let Some(problem) = error.problem() else { return Vec::new() };
    let indexes = problem.errors.iter().map(|error| {
        let index: usize = error.pointer.strip_prefix("/records/")?.split('/').next()?.parse().ok()?;
        Some(index).filter(|index| *index < count)
    });
    indexes.collect::<Option<_>>().unwrap_or_default()
}
