//! Accepts that count when a transaction commits.
//!
//! Each is one transactional record, in a slot of its own. Runs are never written in a transaction, because a later
//! plain record of the same slot would replace them. A step that is part of a transaction has no plain records, so the
//! next plain step removes the runs of a committed accept, together with the accept. A load that still finds the accept
//! does the same.

use levada_model::{ProducerId, QueueReceipt, TransactionOutcome};

use super::Queue;
use super::acknowledge::joined;
use super::runs::RecordLocation;
use crate::records::{AcceptRecord, AcceptedRun, QueueKey};
use crate::{CoordinatorRecord, LockRefusal, QueueRefusal};

#[derive(Clone, Debug)]
pub(super) struct Accept {
    pub(super) record: AcceptRecord,
    /// The producer of its open transaction; none when that has committed.
    pub(super) producer: Option<ProducerId>,
}

impl Queue {
    /// Returns the transactional record; none if the transaction has accepted all these records already.
    pub(crate) fn accept_in_transaction(
        &mut self,
        producer: ProducerId,
        receipts: &[QueueReceipt],
    ) -> Result<Option<CoordinatorRecord>, QueueRefusal> {
        let mut deliveries = Vec::with_capacity(receipts.len());
        for receipt in receipts {
            let run = self.delivered_run(receipt).map_err(|refusal| QueueRefusal::Receipt(*receipt, refusal))?;
            match run.accepted_by {
                None => deliveries.push((run.record.partition, *receipt)),
                Some(other) if other == producer => {}
                Some(_) => return Err(QueueRefusal::Receipt(*receipt, LockRefusal::InTransaction)),
            }
        }
        if deliveries.is_empty() {
            return Ok(None);
        }
        let slot = (0..).find(|slot| !self.accepts.contains_key(slot)).expect("open records are limited");
        let accept = Accept { record: AcceptRecord(joined(deliveries)), producer: Some(producer) };
        let record = QueueKey::Accept(slot).record(&self.name, Some(accept.record.encode()));
        self.apply_accept(&accept);
        self.accepts.insert(slot, accept);
        Ok(Some(record))
    }

    /// Finishes the records that a transaction has accepted, or gives them back to their workers.
    pub(crate) fn end_transaction(&mut self, producer: ProducerId, outcome: TransactionOutcome) {
        let ended: Vec<_> = self.accepts.extract_if(.., |_, accept| accept.producer == Some(producer)).collect();
        for (slot, accept) in ended {
            for location in self.accepted_runs(&accept.record) {
                match outcome {
                    TransactionOutcome::Commit => _ = self.runs.finish(location),
                    TransactionOutcome::Abort => self.runs.change(location, |run| run.accepted_by = None),
                }
            }
            if outcome == TransactionOutcome::Commit {
                self.accepts.insert(slot, Accept { producer: None, ..accept });
            }
        }
    }

    pub(super) fn has_open_accepts(&self) -> bool {
        self.accepts.values().any(|accept| accept.producer.is_some())
    }

    pub(super) fn has_committed_accepts(&self) -> bool {
        self.accepts.values().any(|accept| accept.producer.is_none())
    }

    /// Gives an accept its effect on the runs.
    pub(super) fn apply_accept(&mut self, accept: &Accept) {
        for location in self.accepted_runs(&accept.record) {
            match accept.producer {
                Some(producer) => self.runs.change(location, |run| run.accepted_by = Some(producer)),
                None => _ = self.runs.finish(location),
            }
        }
    }

    /// The runs of an accept. After an unclean election, its offsets can belong to other records.
    fn accepted_runs(&mut self, record: &AcceptRecord) -> Vec<RecordLocation> {
        let mut locations = Vec::new();
        for AcceptedRun { partition, offsets, deliveries, holder } in &record.0 {
            let within = self.runs.isolate(*partition, offsets);
            locations.extend(within.into_iter().filter(|location| {
                let record = &self.runs.get(*location).record;
                (record.deliveries, record.holder) == (*deliveries, Some(*holder))
            }));
        }
        locations
    }
}
