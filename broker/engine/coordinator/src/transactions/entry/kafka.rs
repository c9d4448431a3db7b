//! The producers of Kafka clients: a new epoch for a running producer (KIP-360), and clients from before KIP-890.
//!
//! An older client uses one pair of producer id and epoch for all its transactions: the client pair. Here it is
//! translated to the pair of the present transaction. Every end of a transaction that the client did not request
//! deletes the client pair.

use levada_model::ProducerId;

use super::super::record::{ClientPairs, Ended, Phase};
use super::ending::Fencing;
use super::epochs::EpochStatus;
use super::{Context, Entry};
use crate::{
    InitError, Producer, Progress, ResolveError, TransactionError, TransactionOptions, TransactionOutcome,
    TransactionUse, TransactionalIdView,
};

impl Entry {
    /// Checks the pair of a producer that wants a new epoch. Returns the client pair if the request is a retry.
    pub(in super::super) fn check_replaced(&self, old: Producer) -> Result<Option<Producer>, InitError> {
        let ClientPairs { client, replaced } = self.record.pairs();
        if replaced == Some(old) {
            return Ok(client);
        }
        let is_newest = match self.epoch_status(old) {
            EpochStatus::Current | EpochStatus::Ending(_) => true,
            // The client has missed the end of its transaction, and nothing has happened since.
            EpochStatus::Ended(_, next) => next == self.record.producer && !self.is_open(),
            EpochStatus::Fenced | EpochStatus::Unknown => false,
        };
        if is_newest || client == Some(old) { Ok(None) } else { Err(InitError::ProducerFenced) }
    }

    /// Stores the pairs of a Kafka client that starts.
    pub(in super::super) fn set_pairs(&mut self, pairs: ClientPairs) {
        if pairs != ClientPairs::default() && pairs != self.record.pairs() {
            self.record.pairs = Some(Box::new(pairs));
            self.changed = true;
        }
    }

    /// The transaction of a client that follows KIP-890: the one that its pair names.
    pub(in super::super) fn resolve(
        &mut self,
        pair: Producer,
        spare: Option<ProducerId>,
    ) -> Result<Progress<Producer>, ResolveError> {
        if !self.producer_ids().contains(&pair.id) {
            return Err(ResolveError::UnknownProducer);
        }
        if self.is_ending_before(pair) {
            return Ok(self.wait());
        }
        match self.epoch_status(pair) {
            EpochStatus::Current => self.reserve_successor(spare).ok_or(ResolveError::NeedsProducerId)?,
            EpochStatus::Ending(_) | EpochStatus::Ended(..) => {}
            EpochStatus::Fenced | EpochStatus::Unknown => return Err(TransactionError::ProducerFenced.into()),
        }
        Ok(Progress::Done(pair))
    }

    /// The transaction of an older client.
    pub(in super::super) fn resolve_older(
        &mut self,
        ctx: &mut Context<'_>,
        pair: Producer,
        purpose: TransactionUse,
        spare: Option<ProducerId>,
    ) -> Result<Progress<Producer>, ResolveError> {
        if self.record.pairs().client != Some(pair) {
            return Err(TransactionError::ProducerFenced.into());
        }
        match (purpose, &self.record.phase) {
            (TransactionUse::End(outcome), _) => return Ok(Progress::Done(self.end_older(ctx, outcome)?)),
            (TransactionUse::Extend, Phase::Ending { .. }) => return Ok(self.wait()),
            (TransactionUse::Extend, _) => self.reserve_successor(spare).ok_or(ResolveError::NeedsProducerId)?,
            (TransactionUse::Produce(at), Phase::Open(open)) if open.participants.partitions.contains(&at) => {}
            (TransactionUse::CommitOffsets(group), Phase::Open(open)) if open.participants.groups.contains(&group) => {}
            // A late request must not begin a transaction.
            (TransactionUse::Produce(_) | TransactionUse::CommitOffsets(_), _) => {
                return Err(TransactionError::UnknownTransaction.into());
            }
        }
        Ok(Progress::Done(self.record.producer))
    }

    /// The id, with at most `partitions_max` partitions of its transaction.
    pub(in super::super) fn describe(
        &self,
        options: &TransactionOptions,
        partitions_max: usize,
    ) -> TransactionalIdView {
        TransactionalIdView {
            id: self.id.clone(),
            producer: self.record.producer,
            timeout_ms: self.record.timeout_ms,
            open: self.view(options, partitions_max),
            last_outcome: self.last_of_producer().map(|last| last.outcome),
        }
    }

    /// Decides the outcome of the open transaction. Without one, only a retry of the last end is accepted.
    fn end_older(&mut self, ctx: &mut Context<'_>, outcome: TransactionOutcome) -> Result<Producer, TransactionError> {
        // As after a time-out, the client's pair is no longer valid.
        if outcome == TransactionOutcome::Commit && self.abort_after_election(ctx) {
            return Err(TransactionError::ProducerFenced);
        }
        let ended = match self.record.phase {
            Phase::Open(_) => {
                let pairs = self.record.pairs.take();
                self.decide(ctx, outcome, Fencing::KeepProducer);
                self.record.pairs = pairs;
                Some(self.record.producer)
            }
            Phase::Ending { outcome: decided, .. } => (decided == outcome).then_some(self.record.producer),
            Phase::Idle => self.last_of_producer().filter(|last| last.outcome == outcome).map(|last| last.transaction),
        };
        ended.ok_or(TransactionError::UnknownTransaction)
    }

    /// The last transaction, unless a producer has started after it.
    fn last_of_producer(&self) -> Option<Ended> {
        self.record.last.filter(|last| last.next == Some(self.record.producer))
    }
}
