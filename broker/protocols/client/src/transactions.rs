//! Requests about transactions. The server knows a transaction by its id only, so each request may use another
//! connection. [`TransactionalProducer`](crate::TransactionalProducer) combines them.

use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use levada_api::{
    BeginTransaction, BegunTransaction, ExecutedRecord, ExecutedTransaction, OpenTransaction, PendingOffsets, Producer,
    ProducerRequest, TransactionAccept, TransactionList, TransactionOffsets, media,
};
use reqwest::Method;
use reqwest::header::CONTENT_TYPE;
use serde::Serialize;

use crate::produce::{IDEMPOTENT_REPLAYED, with_key};
use crate::retry::retry;
use crate::{Client, ClientError, NewRecord};

/// A whole transaction: records to store and offsets to commit, all or nothing.
#[derive(Clone, Debug, Default, Serialize)]
pub struct ExecuteTransaction {
    /// Records for any topics.
    pub records: Vec<ExecuteRecord>,
    /// Offsets to commit with them.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub group_offsets: Option<TransactionOffsets>,
}

/// A record of a whole transaction.
#[derive(Clone, Debug, Serialize)]
pub struct ExecuteRecord {
    /// The topic to write to.
    pub topic: String,
    /// The record to write.
    #[serde(flatten)]
    pub record: NewRecord,
}

/// The result of a whole transaction, which is committed.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct ExecuteResult {
    /// The position of each record, in order.
    pub records: Vec<ExecutedRecord>,
    /// Whether an earlier request with the same key has executed it.
    pub duplicate: bool,
}

impl Client {
    /// Starts a producer under a transactional id. This fences all earlier producers with the id, and aborts their open
    /// transactions. After `timeout` an open transaction is aborted; without it the server has a default.
    pub async fn init_producer(
        &self,
        transactional_id: &str,
        timeout: Option<Duration>,
    ) -> Result<Producer, ClientError> {
        let timeout_ms = timeout.map(|timeout| u64::try_from(timeout.as_millis()).unwrap_or(u64::MAX));
        let request = ProducerRequest { transactional_id: Some(transactional_id.to_owned()), timeout_ms };
        self.send_for_json(self.request(Method::POST, &["v1", "producers"])?.json(&request)).await
    }

    /// Begins a transaction and returns its id. A repeated request returns the same id.
    ///
    /// # Errors
    /// See [`ClientError`]; `producer-fenced` if a newer producer has started.
    pub async fn begin_transaction(&self, producer: Producer) -> Result<String, ClientError> {
        let Producer { producer_id, producer_epoch } = producer;
        let request = self.request(Method::POST, &["v1", "transactions"])?;
        let request = request.json(&BeginTransaction { producer_id, producer_epoch });
        Ok(self.send_for_json::<BegunTransaction>(request).await?.transaction)
    }

    /// Adds offsets of a group to a transaction. They are committed with it.
    ///
    /// # Errors
    /// See [`ClientError`]; `transaction-ended`, and the errors of a group's commit.
    pub async fn add_transaction_offsets(
        &self,
        transaction: &str,
        offsets: &TransactionOffsets,
    ) -> Result<PendingOffsets, ClientError> {
        let request = self.request(Method::POST, &["v1", "transactions", transaction, "offsets"])?;
        self.send_for_json(request.json(offsets)).await
    }

    /// Commits a transaction. Returns the producer for the next one. A repeated request returns the same.
    ///
    /// # Errors
    /// See [`ClientError`]; `transaction-ended` if it was aborted.
    pub async fn commit_transaction(&self, transaction: &str) -> Result<Producer, ClientError> {
        self.end_transaction(transaction, "commit").await
    }

    /// Aborts a transaction; an operator may abort any. Returns the producer for the next one. A repeated request
    /// returns the same.
    ///
    /// # Errors
    /// See [`ClientError`]; `transaction-ended` if it was committed.
    pub async fn abort_transaction(&self, transaction: &str) -> Result<Producer, ClientError> {
        self.end_transaction(transaction, "abort").await
    }

    /// All open transactions, also those that are being committed or aborted.
    pub async fn transactions(&self) -> Result<Vec<OpenTransaction>, ClientError> {
        self.pages(&["v1", "transactions"], |page: TransactionList| (page.transactions, page.next_cursor)).await
    }

    async fn end_transaction(&self, transaction: &str, end: &str) -> Result<Producer, ClientError> {
        self.send_for_json(self.request(Method::POST, &["v1", "transactions", transaction, end])?).await
    }

    /// Executes a whole transaction with one request. With a key it is executed once if it is repeated within a day (or
    /// before the server needs the memory of the stored response; its documentation has the limits).
    ///
    /// # Errors
    /// See [`ClientError`]. If the problem's `effect` is `none`, nothing was stored.
    pub async fn execute(
        &self,
        transaction: &ExecuteTransaction,
        idempotency_key: Option<&str>,
    ) -> Result<ExecuteResult, ClientError> {
        self.send_execute(serde_json::to_vec(transaction)?, idempotency_key).await
    }

    /// Like [`execute`](Self::execute), but also accepts records of a queue, so their outputs are stored once.
    ///
    /// # Errors
    /// As [`execute`](Self::execute); `lock-lost` if a receipt is refused or its record is finished.
    pub async fn execute_and_accept(
        &self,
        transaction: &ExecuteTransaction,
        accept: &TransactionAccept,
        idempotency_key: Option<&str>,
    ) -> Result<ExecuteResult, ClientError> {
        // A new field of `ExecuteTransaction` would break the programs that build one.
        #[derive(Serialize)]
        struct WithAccept<'a> {
            #[serde(flatten)]
            transaction: &'a ExecuteTransaction,
            accept: &'a TransactionAccept,
        }
        self.send_execute(serde_json::to_vec(&WithAccept { transaction, accept })?, idempotency_key).await
    }

    async fn send_execute(&self, body: Vec<u8>, idempotency_key: Option<&str>) -> Result<ExecuteResult, ClientError> {
        let request = self.request(Method::POST, &["v1", "transactions", "execute"])?;
        let request = with_key(request.header(CONTENT_TYPE, media::JSON).body(body), idempotency_key);
        let reply = self.send_for_reply(request).await?;
        let duplicate = reply.headers.contains_key(IDEMPOTENT_REPLAYED);
        let executed: ExecutedTransaction = self.parse(&reply)?;
        Ok(ExecuteResult { records: executed.records, duplicate })
    }

    /// [`execute`](Self::execute) with a key, retried for at most `retry_for`. Only the response to the first attempt
    /// can be a `duplicate`: a retry may repeat the response to an earlier attempt, which was lost.
    ///
    /// # Errors
    /// As [`execute`](Self::execute); the error of the last attempt if the time is over.
    pub async fn execute_with_retries(
        &self,
        transaction: &ExecuteTransaction,
        idempotency_key: &str,
        retry_for: Duration,
    ) -> Result<ExecuteResult, ClientError> {
        let is_first = &AtomicBool::new(true);
        retry(retry_for, || async move {
            let is_first = is_first.swap(false, Ordering::Relaxed);
            let executed = self.execute(transaction, Some(idempotency_key)).await?;
            Ok(ExecuteResult { duplicate: executed.duplicate && is_first, ..executed })
        })
        .await
    }
}
