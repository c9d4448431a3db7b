//! What the epochs of a transactional id's producers mean, and which epoch comes next.

use levada_model::{ProducerEpoch, ProducerId};

use super::super::record::{Ended, LAST_EPOCH, Phase};
use super::Entry;
use crate::{Producer, TransactionError, TransactionOutcome};

/// What a producer id and epoch mean for a transactional id.
pub(super) enum EpochStatus {
    /// The open transaction, or the next one.
    Current,
    /// The ending transaction.
    Ending(TransactionOutcome),
    /// The last transaction that ended, with the next producer that its end returned.
    Ended(TransactionOutcome, Producer),
    /// A newer producer has started.
    Fenced,
    /// No client ever got this epoch.
    Unknown,
}

impl Entry {
    /// Whether this producer's next transaction can begin only when the present one has ended.
    pub(in super::super) fn is_ending_before(&self, producer: Producer) -> bool {
        let Producer { id, epoch } = self.record.producer;
        let is_next = producer.id == id && producer.epoch.0 == epoch.0 + 1;
        is_next && epoch.0 < LAST_EPOCH && matches!(self.record.phase, Phase::Ending { fences: false, .. })
    }

    pub(super) fn epoch_status(&self, producer: Producer) -> EpochStatus {
        let current = self.record.producer;
        if producer == current {
            return match self.record.phase {
                Phase::Ending { fences: true, .. } => EpochStatus::Fenced,
                Phase::Ending { outcome, .. } => EpochStatus::Ending(outcome),
                Phase::Idle if self.is_epoch_unused() => EpochStatus::Fenced,
                // No transaction follows the stored response, until the id is deleted.
                Phase::Idle if self.record.response.is_some() => EpochStatus::Unknown,
                Phase::Idle | Phase::Open(_) => EpochStatus::Current,
            };
        }
        match self.record.last {
            Some(Ended { transaction, outcome, next: Some(next) }) if transaction == producer => {
                EpochStatus::Ended(outcome, next)
            }
            _ if producer.id == current.id && producer.epoch > current.epoch => EpochStatus::Unknown,
            _ => EpochStatus::Fenced,
        }
    }

    /// Checks that the producer may use the open transaction, or implicitly begin the next one.
    pub(super) fn check_open(&self, producer: Producer) -> Result<(), TransactionError> {
        match self.epoch_status(producer) {
            EpochStatus::Current if self.lacks_successor() => Err(TransactionError::UnknownTransaction),
            EpochStatus::Current => Ok(()),
            EpochStatus::Ending(outcome) | EpochStatus::Ended(outcome, _) => {
                Err(TransactionError::TransactionEnded { outcome })
            }
            EpochStatus::Fenced => Err(TransactionError::ProducerFenced),
            EpochStatus::Unknown => Err(TransactionError::UnknownTransaction),
        }
    }

    /// Whether no client got the present epoch, because the previous transaction was aborted to fence its producer.
    pub(super) fn is_epoch_unused(&self) -> bool {
        let Producer { id, epoch } = self.record.producer;
        let fenced = self.record.last.filter(|last| last.next.is_none()).map(|last| last.transaction);
        fenced.is_some_and(|fenced| fenced.id == id && fenced.epoch.0 + 1 == epoch.0)
    }

    /// Whether the transaction of this epoch would be the last one, because no further producer id is reserved.
    pub(super) fn lacks_successor(&self) -> bool {
        self.record.producer.epoch.0 >= LAST_EPOCH && self.record.successor.is_none()
    }

    /// Reserves the next producer id if this epoch is the last one. Returns none if `spare` is needed for that.
    pub(super) fn reserve_successor(&mut self, spare: Option<ProducerId>) -> Option<()> {
        if self.lacks_successor() {
            self.record.successor = Some(spare?);
            self.changed = true;
        }
        Some(())
    }

    /// Moves to an epoch that no producer has. Returns none if `spare` is needed for that.
    pub(super) fn fence(&mut self, spare: Option<ProducerId>) -> Option<()> {
        let Producer { id, epoch } = self.record.producer;
        self.record.producer = if epoch.0 < LAST_EPOCH {
            Producer { id, epoch: ProducerEpoch(epoch.0 + 1) }
        } else {
            let id = self.record.successor.or(spare)?;
            self.record.successor = None;
            Producer { id, epoch: ProducerEpoch(0) }
        };
        self.record.pairs = None;
        self.changed = true;
        Some(())
    }
}
