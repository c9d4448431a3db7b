//! Transactions: the calls of producers and operators.

use levada_access_control::TallyKind;
use levada_coordinator::{Producer, TransactionHandle, TransactionOutcome};
use levada_engine_errors::TransactionError;
use levada_model::{NodeId, Operation, Principal, ProducerEpoch, ProducerId, Resource, TransactionalId};
use levada_running_coordinators::{OpenTransactions, TransactionOffsets};
use levada_threads::boxed;

use crate::engine::Engine;
use crate::write::execute::{ExecuteRequest, Executed};

impl Engine {
    /// Starts a producer under a transactional id. Earlier producers with this id are fenced, and their open
    /// transaction is aborted before this returns. Transactions are aborted after `timeout_ms`.
    #[boxed]
    pub async fn init_transactional_producer(
        &self,
        who: &Principal,
        id: &TransactionalId,
        timeout_ms: u64,
    ) -> Result<Producer, TransactionError> {
        self.authorize(who, Operation::Write, Resource::TransactionalId(id))?;
        self.parts.transactions.check_producer(id, timeout_ms)?;
        self.parts.transactions.start_producer(id, timeout_ms).await
    }

    /// The longest time-out that a producer may choose for its transactions.
    pub fn transaction_timeout_ms_max(&self) -> u64 {
        self.parts.transactions.timeout_ms_max
    }

    /// Begins a transaction. Repeated while the transaction is open, it returns the same one.
    #[boxed]
    pub async fn begin_transaction(
        &self,
        who: &Principal,
        id: ProducerId,
        epoch: ProducerEpoch,
    ) -> Result<TransactionHandle, TransactionError> {
        if !self.authorize_without_grants(who)? {
            let found = self.parts.transactions.id_of_producer(id).await;
            found.and_then(|found| self.authorize_id_of(who, id, &found)).map_err(|error| match error {
                TransactionError::NotFound => TransactionError::UnknownProducer(id, epoch),
                error => error,
            })?;
        }
        self.parts.transactions.begin(Producer { id, epoch }).await
    }

    /// Adds offsets of a group to a transaction. They are committed with it, or dropped if it is aborted.
    #[boxed]
    pub async fn add_transaction_offsets(
        &self,
        who: &Principal,
        transaction: TransactionHandle,
        offsets: TransactionOffsets,
    ) -> Result<(), TransactionError> {
        self.authorize_transaction(who, transaction).await?;
        self.authorize_offsets(who, &offsets).await?;
        let offsets = self.parts.groups.check_pending(offsets).await?;
        self.parts.transactions.add_offsets(transaction, offsets).await
    }

    /// Ends a transaction. Returns when the outcome can be read, with the epoch of the producer's next transaction. The
    /// same end again returns the same. With the permission to alter the cluster, every transaction can be aborted,
    /// including the broker's own.
    #[boxed]
    pub async fn end_transaction(
        &self,
        who: &Principal,
        transaction: TransactionHandle,
        outcome: TransactionOutcome,
    ) -> Result<Producer, TransactionError> {
        if outcome == TransactionOutcome::Commit || !self.allows(who, Operation::Alter, Resource::Cluster) {
            self.authorize_transaction(who, transaction).await?;
            return self.parts.transactions.end(transaction, outcome).await;
        }
        let next = self.parts.transactions.end(transaction, outcome).await?;
        self.parts.context.access.audit(TallyKind::Change, who, "abort transaction", &transaction.to_string());
        Ok(next)
    }

    /// A page of the transactions that are open or being ended, by transactional id after `after`, at most `limit`. If
    /// a coordinator cannot be read, the others are returned. What `who` may not see is missing.
    ///
    /// # Errors
    /// See [`TransactionError`]; those of a coordinator only if none can be read.
    #[boxed]
    pub async fn transactions(
        &self,
        who: &Principal,
        after: Option<&TransactionalId>,
        limit: usize,
    ) -> Result<OpenTransactions, TransactionError> {
        self.check_login(who)?;
        let mut page = self.parts.transactions.list(after, limit, &|id| self.sees_transactional_id(who, id)).await?;
        page.transactions.iter_mut().for_each(|open| self.hide_participants(who, open));
        Ok(page)
    }

    /// Runs a whole transaction: stores records in any topics, commits offsets of a group and accepts records of a
    /// queue, all or nothing. It continues if the future is dropped. Its transactional id is the broker's own, and
    /// needs no permission.
    ///
    /// # Errors
    /// See [`TransactionError`]. Nothing can be read then, unless the error says that it may be committed.
    #[boxed]
    pub async fn execute_transaction(
        &self,
        who: &Principal,
        request: ExecuteRequest,
    ) -> Result<Executed, TransactionError> {
        self.check_login(who)?;
        self.parts.context.authorize_topics(
            who,
            Operation::Write,
            request.records.iter().map(|record| &record.topic),
        )?;
        if let Some(offsets) = &request.group_offsets {
            self.authorize_offsets(who, offsets).await?;
        }
        self.parts.executor.execute(who, request).await
    }

    /// The node that coordinates the transactions of this id now. Calls at other nodes take one more step.
    ///
    /// # Errors
    /// When there is no coordinator now.
    #[boxed]
    pub async fn transaction_coordinator(&self, id: &str) -> Result<NodeId, TransactionError> {
        Ok(self.parts.transactions.shards().node_of(id).await?)
    }
}
