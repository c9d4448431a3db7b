//! The requests of Kafka clients, which name a transactional id and a producer instead of a transaction.

use levada_model::{ProducerId, TransactionalId};

use super::TransactionCoordinator;
use crate::transactions::record::ClientPairs;
use crate::{
    InitError, KafkaTransaction, Now, Producer, Progress, ResolveError, TransactionHandle, TransactionStep,
    TransactionUse, TransactionalIdView,
};

impl TransactionCoordinator {
    /// Runs [`init`](Self::init) for a Kafka client. With `old`, a running producer wants a new epoch (KIP-360): it
    /// fences no newer producer, and a retry returns the same result.
    pub fn init_kafka(
        &mut self,
        now: Now,
        id: &TransactionalId,
        timeout_ms: u64,
        old: Option<Producer>,
        spare: Option<ProducerId>,
    ) -> TransactionStep<Result<Progress<Producer>, InitError>> {
        let known = self.entries.get(id).zip(old);
        if let Some(result) = known.and_then(|(entry, old)| entry.check_replaced(old).transpose()) {
            return TransactionStep::empty(result.map(Progress::Done));
        }
        let mut step = self.init(now, id, timeout_ms, spare);
        let client = match step.result {
            Ok(Progress::Done(client)) => Some(client),
            Ok(Progress::Wait(_)) => None,
            Err(_) => return step,
        };
        step.absorb(self.at(now, id, |entry, _| entry.set_pairs(ClientPairs { client, replaced: old })));
        step
    }

    /// The transaction to which a request with this pair belongs. The caller continues with the calls that take a
    /// handle.
    ///
    /// If an older client ends its transaction, this call decides the outcome, and [`end`](Self::end) waits for it.
    pub fn resolve(
        &mut self,
        now: Now,
        transaction: &KafkaTransaction,
        pair: Producer,
        purpose: TransactionUse,
        spare: Option<ProducerId>,
    ) -> TransactionStep<Result<Progress<TransactionHandle>, ResolveError>> {
        let KafkaTransaction { id, is_older } = transaction;
        if id.is_internal() || !self.entries.contains_key(id) {
            return TransactionStep::empty(Err(ResolveError::UnknownProducer));
        }
        let coordinator = self.options.partition;
        self.at(now, id, |entry, ctx| {
            let resolved =
                if *is_older { entry.resolve_older(ctx, pair, purpose, spare) } else { entry.resolve(pair, spare) };
            Ok(match resolved? {
                Progress::Done(Producer { id, epoch }) => {
                    Progress::Done(TransactionHandle { coordinator, producer_id: id, producer_epoch: epoch })
                }
                Progress::Wait(id) => Progress::Wait(id),
            })
        })
    }

    /// A transactional id, with all partitions of its transaction.
    pub fn describe_id(&self, id: &TransactionalId) -> Option<TransactionalIdView> {
        Some(self.entries.get(id)?.describe(&self.options, usize::MAX))
    }

    /// All transactional ids, without partitions. The broker's own ids are listed only while they have a transaction.
    pub fn list_ids(&self) -> Vec<TransactionalIdView> {
        let listed = self.entries.iter().filter(|(id, entry)| entry.is_open() || !id.is_internal());
        listed.map(|(_, entry)| entry.describe(&self.options, 0)).collect()
    }
}
