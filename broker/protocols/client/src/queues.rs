//! Requests about queues: those of a worker, those about a whole queue, and those about its webhook. A worker does not
//! join, so each request may go to another node. Not here: an accept together with outputs
//! ([`Client::execute_and_accept`]).

use levada_api::{
    Acknowledge, Acknowledged, GroupStart, PutQueue, PutWebhook, Queue, QueueList, Receive, RefusedReceipt, ResetQueue,
    Webhook,
};
use levada_boxed::boxed;
use reqwest::Method;
use serde::de::Error as _;
use serde::{Deserialize, Deserializer};

use crate::{Client, ClientError, Record};

const QUEUES: &str = "queues";

/// The response to a receive.
#[derive(Clone, Debug, Deserialize)]
pub struct Received {
    /// The locked records. Those of one partition are in order.
    pub records: Vec<ReceivedRecord>,
    /// The receipts of the request's `accept` that had no effect.
    pub refused: Vec<RefusedReceipt>,
}

/// A record that is locked for this worker.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct ReceivedRecord {
    /// Names this delivery in an acknowledgement.
    pub receipt: String,
    /// The number of this delivery, from 1.
    pub delivery_count: u32,
    /// The record. Its `wire` has the other two fields too.
    pub record: Record,
}

impl<'de> Deserialize<'de> for ReceivedRecord {
    fn deserialize<D: Deserializer<'de>>(deserializer: D) -> Result<Self, D::Error> {
        #[derive(Deserialize)]
        struct Delivery {
            receipt: String,
            delivery_count: u32,
        }
        let record = Record::deserialize(deserializer)?;
        let Delivery { receipt, delivery_count } = serde_json::from_str(&record.wire).map_err(D::Error::custom)?;
        Ok(Self { receipt, delivery_count, record })
    }
}

/// Requests of a worker.
impl Client {
    /// Locks records and returns them. If the response is lost, the records return when their locks expire.
    ///
    /// # Errors
    /// See [`ClientError`]; `queue-not-found`.
    #[boxed]
    pub async fn receive(&self, queue: &str, receive: &Receive) -> Result<Received, ClientError> {
        self.send_for_json(self.request(Method::POST, &["v1", QUEUES, queue, "receive"])?.json(receive)).await
    }

    /// Accepts, releases, extends or rejects records. Returns the receipts that had no effect. An accept or a reject is
    /// safe to repeat.
    ///
    /// # Errors
    /// See [`ClientError`]; `lock-lost` if all receipts are refused.
    pub async fn acknowledge(&self, queue: &str, receipts: &Acknowledge) -> Result<Vec<RefusedReceipt>, ClientError> {
        let request = self.request(Method::POST, &["v1", QUEUES, queue, "acknowledge"])?.json(receipts);
        Ok(self.send_for_json::<Acknowledged>(request).await?.refused)
    }
}

/// Requests about a whole queue.
impl Client {
    /// Creates a queue, or replaces all its settings. Returns whether the queue is new.
    ///
    /// # Errors
    /// See [`ClientError`]; `queue-conflict` if it has another topic or order, and `inconsistent-protocol` if a
    /// consumer group has the name.
    pub async fn put_queue(&self, queue: &str, put: &PutQueue) -> Result<(Queue, bool), ClientError> {
        self.send_put(self.request(Method::PUT, &["v1", QUEUES, queue])?.json(put)).await
    }

    /// All queues in the order of their names, without their partitions.
    pub async fn queues(&self) -> Result<Vec<Queue>, ClientError> {
        self.pages(&["v1", QUEUES], |page: QueueList| (page.queues, page.next_cursor)).await
    }

    /// One queue with its partitions.
    pub async fn queue(&self, queue: &str) -> Result<Queue, ClientError> {
        self.send_for_json(self.request(Method::GET, &["v1", QUEUES, queue])?).await
    }

    /// Stops the deliveries of a queue. Workers can still acknowledge.
    pub async fn pause_queue(&self, queue: &str) -> Result<Queue, ClientError> {
        self.send_for_json(self.request(Method::POST, &["v1", QUEUES, queue, "pause"])?).await
    }

    /// Lets a paused queue deliver again.
    pub async fn resume_queue(&self, queue: &str) -> Result<Queue, ClientError> {
        self.send_for_json(self.request(Method::POST, &["v1", QUEUES, queue, "resume"])?).await
    }

    /// Moves a queue to `start`. It forgets its open records, and all receipts become invalid.
    ///
    /// # Errors
    /// See [`ClientError`]; `group-not-empty` while it has Kafka members, and `queue-conflict` during a transaction.
    pub async fn reset_queue(&self, queue: &str, start: GroupStart) -> Result<Queue, ClientError> {
        let request = self.request(Method::POST, &["v1", QUEUES, queue, "reset"])?;
        self.send_for_json(request.json(&ResetQueue { start })).await
    }

    /// Deletes a queue. Its topic and its dead letters stay.
    ///
    /// # Errors
    /// As [`reset_queue`](Self::reset_queue); also `queue-conflict` while it has a webhook.
    pub async fn delete_queue(&self, queue: &str) -> Result<(), ClientError> {
        self.send(self.request(Method::DELETE, &["v1", QUEUES, queue])?).await.map(drop)
    }
}

/// Requests about the webhook of a queue.
impl Client {
    /// Creates or replaces a webhook. If the broker generates a secret, only this response has it.
    ///
    /// # Errors
    /// See [`ClientError`]; `address-not-allowed` if the broker may not call the URL.
    pub async fn put_webhook(&self, queue: &str, put: &PutWebhook) -> Result<Webhook, ClientError> {
        self.send_for_json(self.request(Method::PUT, &["v1", QUEUES, queue, "webhook"])?.json(put)).await
    }

    /// A webhook with its last failure.
    ///
    /// # Errors
    /// See [`ClientError`]; `webhook-not-found`.
    pub async fn webhook(&self, queue: &str) -> Result<Webhook, ClientError> {
        self.send_for_json(self.request(Method::GET, &["v1", QUEUES, queue, "webhook"])?).await
    }

    /// Deletes a webhook. Its queue stays.
    pub async fn delete_webhook(&self, queue: &str) -> Result<(), ClientError> {
        self.send(self.request(Method::DELETE, &["v1", QUEUES, queue, "webhook"])?).await.map(drop)
    }
}
