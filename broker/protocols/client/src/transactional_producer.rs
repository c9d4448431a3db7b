//! A producer of transactions. It keeps the epoch between transactions and the sequence numbers within each, and
//! retries what is safe to retry.

use std::collections::BTreeMap;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use levada_api::{Effect, Placed, Placement, ProduceAnswer, Producer, TransactionOffsets};

use crate::retry::retry;
use crate::{Client, ClientError, NewRecord};

/// How long a request is retried.
const RETRY_FOR: Duration = Duration::from_secs(30);

/// A producer with a transactional id. It is fenced if another producer starts with the same id.
#[derive(Debug)]
pub struct TransactionalProducer {
    client: Client,
    /// The id and epoch for the next transaction.
    producer: Producer,
    /// The last transaction, if no response has confirmed its end.
    open: Option<String>,
    retry_for: Duration,
}

/// An open transaction. If it is dropped, it is aborted when the next one begins, when another producer with the same
/// transactional id starts, or after its time-out.
#[derive(Debug)]
pub struct Transaction<'p> {
    owner: &'p mut TransactionalProducer,
    id: String,
    /// The number of records so far, by topic and partition.
    sequences: BTreeMap<(String, u32), i32>,
    /// Whether a request was sent, failed or was dropped that may have stored records. Other records must not get their
    /// sequence numbers.
    is_unsure: bool,
}

impl Client {
    /// Starts a producer with a transactional id. See [`init_producer`](Self::init_producer).
    pub async fn transactional_producer(
        &self,
        transactional_id: &str,
        timeout: Option<Duration>,
    ) -> Result<TransactionalProducer, ClientError> {
        let producer = retry(RETRY_FOR, || self.init_producer(transactional_id, timeout)).await?;
        Ok(TransactionalProducer { client: self.clone(), producer, open: None, retry_for: RETRY_FOR })
    }
}

impl TransactionalProducer {
    /// Sets how long a request is retried. The default is 30 s.
    #[must_use]
    pub fn retrying_for(self, retry_for: Duration) -> Self {
        Self { retry_for, ..self }
    }

    /// Begins the next transaction. If the end of the last one was not confirmed, that one is aborted first.
    ///
    /// # Errors
    /// See [`ClientError`]; `producer-fenced` if another producer has started with the same id.
    pub async fn begin(&mut self) -> Result<Transaction<'_>, ClientError> {
        if let Some(last) = self.open.clone() {
            self.end_unconfirmed(&last).await?;
        }
        let client = &self.client;
        let producer = self.producer;
        let id = retry(self.retry_for, || client.begin_transaction(producer)).await?;
        self.open = Some(id.clone());
        Ok(Transaction { owner: self, id, sequences: BTreeMap::new(), is_unsure: false })
    }

    async fn commit(&mut self, id: &str) -> Result<(), ClientError> {
        let client = &self.client;
        self.producer = retry(self.retry_for, || client.commit_transaction(id)).await?;
        self.open = None;
        Ok(())
    }

    async fn abort(&mut self, id: &str) -> Result<(), ClientError> {
        let client = &self.client;
        self.producer = retry(self.retry_for, || client.abort_transaction(id)).await?;
        self.open = None;
        Ok(())
    }

    /// Ends a transaction that may have been committed. Both requests return the epoch for the next one.
    async fn end_unconfirmed(&mut self, id: &str) -> Result<(), ClientError> {
        match self.abort(id).await {
            Err(error) if is_transaction_ended(&error) => self.commit(id).await,
            aborted => aborted,
        }
    }
}

impl Transaction<'_> {
    /// The id, for requests that this type does not have.
    #[must_use]
    pub fn id(&self) -> &str {
        &self.id
    }

    /// Stores records. Readers of committed records see them after the commit. If all records name the same partition,
    /// they get sequence numbers and the request is retried. Other requests are not repeated if they may have stored
    /// records.
    ///
    /// # Errors
    /// See [`ClientError`]. If certainly nothing was stored, the transaction can continue. Otherwise it can only be
    /// aborted.
    pub async fn produce(&mut self, topic: &str, records: &[NewRecord]) -> Result<Vec<Placed>, ClientError> {
        self.check()?;
        let may_be_stored = AtomicBool::new(false);
        // It stays true if this future is dropped.
        self.is_unsure = true;
        let placed = self.try_produce(topic, records, &may_be_stored).await;
        self.is_unsure = placed.is_err() && may_be_stored.into_inner();
        placed
    }

    /// Sets `may_be_stored` if an attempt fails that may have stored records. The error of the last attempt alone does
    /// not say this.
    async fn try_produce(
        &mut self,
        topic: &str,
        records: &[NewRecord],
        may_be_stored: &AtomicBool,
    ) -> Result<Vec<Placed>, ClientError> {
        let client = &self.owner.client;
        let id = self.id.as_str();
        let first = records.first().and_then(|first| first.partition);
        let common = first.filter(|first| records.iter().all(|record| record.partition == Some(*first)));
        let placed = match common {
            Some(partition) => {
                let sequence = self.sequences.get(&(topic.to_owned(), partition)).copied().unwrap_or_default();
                retry(self.owner.retry_for, || async {
                    let produced = client.produce_in(topic, records, id, Some(sequence)).await;
                    note_effect(produced.and_then(all_placed), may_be_stored)
                })
                .await?
            }
            None => note_effect(client.produce_in(topic, records, id, None).await.and_then(all_placed), may_be_stored)?,
        };
        for position in &placed {
            let next = self.sequences.entry((topic.to_owned(), position.partition)).or_default();
            // As in Kafka, 0 follows the largest sequence number.
            *next = next.checked_add(1).unwrap_or_default();
        }
        Ok(placed)
    }

    /// Adds offsets of a group. They are committed with the transaction.
    ///
    /// # Errors
    /// See [`Client::add_transaction_offsets`]. As after [`produce`](Self::produce), the transaction can only be
    /// aborted if the offsets may have been added.
    pub async fn add_offsets(&mut self, offsets: &TransactionOffsets) -> Result<(), ClientError> {
        self.check()?;
        let may_be_added = AtomicBool::new(false);
        // As in `produce`: a late attempt must not follow offsets that are added after it.
        self.is_unsure = true;
        let client = &self.owner.client;
        let id = self.id.as_str();
        let added = retry(self.owner.retry_for, || async {
            note_effect(client.add_transaction_offsets(id, offsets).await, &may_be_added)
        })
        .await;
        self.is_unsure = added.is_err() && may_be_added.into_inner();
        added.map(drop)
    }

    /// Commits the transaction. After it returns, readers see the records; in a partition with an older open
    /// transaction they see them when that one has ended.
    ///
    /// # Errors
    /// See [`Client::commit_transaction`]. After `transaction-ended` the transaction was aborted, by its time-out or an
    /// operator, and the producer can begin the next one. After a retryable error it may have been committed or
    /// aborted.
    pub async fn commit(self) -> Result<(), ClientError> {
        self.check()?;
        self.owner.commit(&self.id).await
    }

    /// Aborts the transaction. Readers of committed records never see its records.
    pub async fn abort(self) -> Result<(), ClientError> {
        self.owner.abort(&self.id).await
    }

    fn check(&self) -> Result<(), ClientError> {
        if self.is_unsure { Err(ClientError::OnlyAbort { transaction: self.id.clone() }) } else { Ok(()) }
    }
}

/// Sets `has_effect` if the result is an error after which the server may still have changed something.
fn note_effect<T>(result: Result<T, ClientError>, has_effect: &AtomicBool) -> Result<T, ClientError> {
    if let Err(error) = &result
        && error.problem().is_none_or(|problem| problem.effect != Effect::None)
    {
        has_effect.store(true, Ordering::Relaxed);
    }
    result
}

/// The positions of all records. If one record failed, its problem; the others may be stored.
fn all_placed(produced: ProduceAnswer) -> Result<Vec<Placed>, ClientError> {
    let placements = produced.records.into_iter().map(|placement| match placement {
        Placement::Placed(placed) => Ok(placed),
        Placement::Failed { problem } => {
            let problem = Box::new(problem.effect(Effect::Partial));
            Err(ClientError::Refused { problem, retry_after: None })
        }
    });
    placements.collect()
}

fn is_transaction_ended(error: &ClientError) -> bool {
    error.has_code(levada_api::ErrorCode::TransactionEnded)
}
