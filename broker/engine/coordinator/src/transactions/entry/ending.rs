//! The end of a transaction: its outcome, its markers, and the next epoch of its producer.

use levada_model::{ProducerEpoch, limits};

use super::super::record::{Contents, Ended, LAST_EPOCH, Phase, StoredResponse};
use super::epochs::EpochStatus;
use super::{Context, Entry, MissingMarkers};
use crate::timers::after;
use crate::{EndError, Participants, Producer, Progress, TransactionError, TransactionOutcome, WriteMarkers};

/// Whether the end of a transaction also fences its producer.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum Fencing {
    KeepProducer,
    FenceProducer,
}

impl Entry {
    /// Ends a transaction, with the response to store for a repeated request.
    pub(in super::super) fn end(
        &mut self,
        ctx: &mut Context<'_>,
        producer: Producer,
        outcome: TransactionOutcome,
        response: Option<StoredResponse>,
    ) -> Result<Progress<Producer>, EndError> {
        match self.epoch_status(producer) {
            EpochStatus::Ending(ending) if ending == outcome => return Ok(self.wait()),
            EpochStatus::Ended(ended, next) if ended == outcome => return Ok(Progress::Done(next)),
            _ => self.check_open(producer)?,
        }
        if outcome == TransactionOutcome::Commit && self.abort_after_election(ctx) {
            return Err(TransactionError::TransactionEnded { outcome: TransactionOutcome::Abort }.into());
        }
        let limit = limits::EXECUTE_ANSWER_BYTES_MAX;
        if response.as_ref().is_some_and(|response| response.bytes.len() > limit) {
            return Err(EndError::AnswerTooLarge { limit });
        }
        self.record.response = response.map(Box::new);
        self.decide(ctx, outcome, Fencing::KeepProducer);
        Ok(if self.contents().is_some() { self.wait() } else { Progress::Done(self.record.producer) })
    }

    /// Markers were written.
    pub(in super::super) fn markers_written(
        &mut self,
        ctx: &mut Context<'_>,
        producer: Producer,
        written: &Participants,
    ) {
        if !self.is_ending(producer) {
            return;
        }
        let Some(missing_markers) = &mut self.missing_markers else { return };
        missing_markers.all.remove_all(written);
        missing_markers.failed.remove_all(written);
        if missing_markers.all.is_empty() {
            self.complete(ctx);
        }
    }

    /// Markers could not be written.
    pub(in super::super) fn markers_failed(
        &mut self,
        ctx: &mut Context<'_>,
        producer: Producer,
        failed: &Participants,
    ) {
        if !self.is_ending(producer) {
            return;
        }
        let Some(missing_markers) = &mut self.missing_markers else { return };
        missing_markers.failed.add_among(&missing_markers.all, failed);
        if !missing_markers.failed.is_empty() {
            let again = after(ctx.now.tick, ctx.options.marker_retry_ms);
            self.due = Some(self.due.map_or(again, |due| due.min(again)));
        }
    }

    /// Decides the outcome of the open transaction, or of the next one, which is empty.
    pub(super) fn decide(&mut self, ctx: &mut Context<'_>, outcome: TransactionOutcome, fencing: Fencing) {
        let fences = fencing == Fencing::FenceProducer;
        self.add_unknown_participants(ctx);
        let contents = match std::mem::replace(&mut self.record.phase, Phase::Idle) {
            Phase::Open(contents) => Some(Box::new(Contents { body: None, ..*contents })),
            Phase::Idle => None,
            Phase::Ending { .. } => panic!("the outcome is decided already"),
        };
        self.changed = true;
        self.open_transaction = None;
        // An older Kafka client would not notice this end, and would commit the rest of its transaction alone.
        self.record.pairs = None;
        match outcome {
            TransactionOutcome::Commit => {
                ctx.counts.committed += 1;
                self.renew_reservations(contents.as_ref().map(|contents| &contents.participants));
            }
            TransactionOutcome::Abort => {
                ctx.counts.aborted += 1;
                self.end_reservations();
            }
        }
        self.forget_elections(ctx);
        match contents {
            Some(contents) => {
                self.record.phase = Phase::Ending { contents, outcome, fences };
                self.send_markers(ctx);
            }
            None => self.complete_as(ctx, outcome, fences),
        }
    }

    pub(super) fn send_markers(&mut self, ctx: &mut Context<'_>) {
        let missing = self.contents().expect("a transaction is ending").participants.clone();
        self.missing_markers = Some(Box::new(MissingMarkers { all: missing.clone(), failed: Participants::default() }));
        self.send_markers_to(ctx, missing);
    }

    /// Sends the failed markers again; if none failed, all that are missing.
    pub(super) fn resend_markers(&mut self, ctx: &mut Context<'_>) {
        let missing_markers = self.missing_markers.as_mut().expect("a transaction is ending");
        let failed = std::mem::take(&mut missing_markers.failed);
        let again = if failed.is_empty() { missing_markers.all.clone() } else { failed };
        self.send_markers_to(ctx, again);
    }

    fn send_markers_to(&mut self, ctx: &mut Context<'_>, participants: Participants) {
        let Phase::Ending { outcome, .. } = self.record.phase else { panic!("only ending transactions have markers") };
        let producer_epoch = ProducerEpoch(self.record.producer.epoch.0 + 1);
        ctx.markers.push(WriteMarkers {
            transaction: self.handle(ctx),
            producer_epoch,
            coordinator_epoch: ctx.options.coordinator_epoch,
            outcome,
            participants,
        });
        self.due = Some(after(ctx.now.tick, limits::MARKER_ANSWER_MS_MAX));
    }

    /// All markers are written.
    fn complete(&mut self, ctx: &mut Context<'_>) {
        let phase = std::mem::replace(&mut self.record.phase, Phase::Idle);
        let Phase::Ending { outcome, fences, .. } = phase else { panic!("only ending transactions have markers") };
        self.complete_as(ctx, outcome, fences);
    }

    fn complete_as(&mut self, ctx: &mut Context<'_>, outcome: TransactionOutcome, fences: bool) {
        let transaction = self.record.producer;
        let Producer { id, epoch } = transaction;
        if fences || epoch.0 < LAST_EPOCH {
            self.record.producer = Producer { id, epoch: ProducerEpoch(epoch.0 + 1) };
        } else {
            let id = self.record.successor.take().expect("the last transaction of a producer id has a successor");
            self.record.producer = Producer { id, epoch: ProducerEpoch(0) };
        }
        let next = (!fences).then_some(self.record.producer);
        self.record.last = Some(Ended { transaction, outcome, next });
        self.missing_markers = None;
        // The end follows from the outcome, and an id with reservations needs no record until its next one.
        self.changed |= self.record.reserved.is_empty() || self.record.producer.id != id;
        ctx.completed = true;
        self.become_idle(ctx);
    }

    fn is_ending(&self, producer: Producer) -> bool {
        producer == self.record.producer && matches!(self.record.phase, Phase::Ending { .. })
    }
}
