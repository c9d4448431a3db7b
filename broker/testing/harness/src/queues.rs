//! Short forms of the calls on a queue.

use std::time::Duration;

use levada_api::{Queue, RefusedReceipt};
use levada_engine::{
    Acknowledge, Engine, ExecuteRecord, ExecuteRequest, Executed, GroupStart, PutQueue, QueueError, Receive, Received,
    TransactionAccept, TransactionError,
};
use levada_model::{GroupName, Principal, QueueReceipt};

use crate::calls::{me, name, record, values};

/// A client of one queue at one node.
#[derive(Clone)]
pub struct Worker {
    pub engine: Engine,
    pub who: Principal,
    pub queue: GroupName,
}

/// One delivery of a record.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Job {
    pub partition: u32,
    pub offset: u64,
    pub value: String,
    pub receipt: QueueReceipt,
    pub delivery_count: u32,
}

impl Worker {
    pub fn new(engine: &Engine, queue: &str) -> Self {
        Self { engine: engine.clone(), who: me(), queue: GroupName::new(queue).expect("a queue's name") }
    }

    /// Creates a queue that begins at the first records of its topic.
    pub async fn create(engine: &Engine, queue: &str, topic: &str, config: &[(&str, &str)]) -> Self {
        let worker = Self::new(engine, queue);
        worker.put(topic, config).await.expect("the queue is created");
        worker
    }

    /// Returns a copy of this client that calls another node.
    pub fn at(&self, engine: &Engine) -> Self {
        Self { engine: engine.clone(), ..self.clone() }
    }

    /// Returns whether the queue is new.
    pub async fn put(&self, topic: &str, config: &[(&str, &str)]) -> Result<bool, QueueError> {
        Ok(self.engine.put_queue(&self.who, &self.queue, queue_of(topic, config)).await?.0)
    }

    pub async fn describe(&self) -> Queue {
        self.engine.describe_queue(&self.who, &self.queue).await.expect("a description")
    }

    pub async fn pause(&self, paused: bool) {
        self.engine.pause_queue(&self.who, &self.queue, paused).await.expect("the queue exists");
    }

    /// The records that are ready now.
    pub async fn receive(&self, max_records: usize) -> Vec<Job> {
        self.wait_for(max_records, Duration::ZERO).await
    }

    pub async fn wait_for(&self, max_records: usize, wait: Duration) -> Vec<Job> {
        self.try_receive(receiving(max_records, wait)).await.expect("a receive")
    }

    pub async fn try_receive(&self, request: Receive) -> Result<Vec<Job>, QueueError> {
        Ok(jobs(&self.engine.receive(&self.who, &self.queue, request).await?))
    }

    /// Receives and accepts until no record is ready. Returns the values.
    pub async fn finish_all(&self) -> Vec<String> {
        let mut finished = Vec::new();
        loop {
            let jobs = self.receive(500).await;
            if jobs.is_empty() {
                return finished;
            }
            self.accept(&jobs).await;
            finished.extend(jobs.into_iter().map(|job| job.value));
        }
    }

    pub async fn acknowledge(&self, request: Acknowledge) -> Result<Vec<RefusedReceipt>, QueueError> {
        self.engine.acknowledge(&self.who, &self.queue, request).await
    }

    pub async fn accept(&self, jobs: &[Job]) {
        assert_eq!(self.acknowledge(accepting(jobs)).await.expect("an accept"), []);
    }

    pub async fn release(&self, jobs: &[Job], delay_ms: Option<u64>) {
        assert_eq!(self.acknowledge(releasing(jobs, delay_ms)).await.expect("a release"), []);
    }

    pub async fn reject(&self, jobs: &[Job]) {
        assert_eq!(self.acknowledge(rejecting(jobs)).await.expect("a reject"), []);
    }

    /// Accepts the records and copies their values to a topic, in one transaction.
    pub async fn copy(&self, jobs: &[Job], to: &str, key: Option<&str>) -> Result<Executed, TransactionError> {
        let records = jobs.iter().map(|job| ExecuteRecord { topic: name(to), record: record("", &job.value) });
        let key = key.map(|key| (key.to_owned(), [0; 32]));
        let request = ExecuteRequest { records: records.collect(), key, ..self.execution(jobs) };
        self.engine.execute_transaction(&self.who, request).await
    }

    /// A transaction that only accepts the records.
    pub fn execution(&self, jobs: &[Job]) -> ExecuteRequest {
        let accept = TransactionAccept { queue: self.queue.clone(), receipts: receipts(jobs) };
        ExecuteRequest { accept: Some(accept), ..ExecuteRequest::default() }
    }
}

/// A value that is JSON, such as a number, becomes that. Any other is a string.
pub fn queue_of(topic: &str, config: &[(&str, &str)]) -> PutQueue {
    let config = config.iter().map(|&(key, text)| (key.to_owned(), text.parse().unwrap_or_else(|_| text.into())));
    PutQueue { topic: name(topic), config: config.collect(), start: GroupStart::Earliest }
}

pub fn receiving(max_records: usize, wait: Duration) -> Receive {
    Receive { max_records, max_bytes: 1 << 20, wait, lock_ms: None, lock: None, accept: Vec::new() }
}

pub fn accepting(jobs: &[Job]) -> Acknowledge {
    Acknowledge { accept: receipts(jobs), ..Acknowledge::default() }
}

pub fn releasing(jobs: &[Job], delay_ms: Option<u64>) -> Acknowledge {
    Acknowledge { release: receipts(jobs), delay_ms, ..Acknowledge::default() }
}

pub fn extending(jobs: &[Job], lock_ms: Option<u64>) -> Acknowledge {
    Acknowledge { extend: receipts(jobs), lock_ms, ..Acknowledge::default() }
}

/// Returns an acknowledgement that rejects the jobs with the reason `wrong`.
pub fn rejecting(jobs: &[Job]) -> Acknowledge {
    Acknowledge { reject: receipts(jobs), reason: Some("wrong".to_owned()), ..Acknowledge::default() }
}

pub fn receipts(jobs: &[Job]) -> Vec<QueueReceipt> {
    jobs.iter().map(|job| job.receipt).collect()
}

/// Returns the received jobs, and checks that each record has its receipt.
pub fn jobs(received: &Received) -> Vec<Job> {
    let mut jobs = Vec::new();
    for part in &received.parts {
        let records = values(&part.fetched);
        assert!(
            records.iter().map(|(offset, _)| *offset).eq(part.receipts.iter().map(|receipt| receipt.offset.0)),
            "{part:?}"
        );
        jobs.extend(records.into_iter().zip(&part.receipts).map(|((offset, value), receipt)| Job {
            partition: part.fetched.partition.0,
            offset,
            value,
            receipt: *receipt,
            delivery_count: receipt.delivery_count.into(),
        }));
    }
    jobs
}

/// The values, each with its delivery count unless that is 1: `a b:2`.
pub fn summary(jobs: &[Job]) -> String {
    let words = jobs.iter().map(|job| match job.delivery_count {
        1 => job.value.clone(),
        count => format!("{}:{count}", job.value),
    });
    words.collect::<Vec<_>>().join(" ")
}
