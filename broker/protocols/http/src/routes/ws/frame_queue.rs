//! The frames that a subscription sends next: frames that need no credit, and records for which there is credit.

use levada_api::{Credit, FrameId, Problem, ServerFrame, StreamForm};
use levada_log::RecordsError;

use super::backlog::{Backlog, ClientPositions, Read};
use super::credit::CreditBalance;
use super::socket::{Outgoing, WRITE_BYTES};

/// The frames of a subscription.
pub(super) struct FrameQueue {
    pub(super) id: FrameId,
    pub(super) backlog: Backlog,
    credit: CreditBalance,
    ready: Vec<Outgoing>,
    /// Whether the client was notified that it has all records.
    is_caught_up: bool,
}

impl FrameQueue {
    pub(super) fn new(id: FrameId, form: StreamForm, first: &ServerFrame) -> Self {
        Self {
            backlog: Backlog::new(id.clone(), form),
            id,
            credit: CreditBalance::default(),
            ready: vec![first.to_json().into()],
            is_caught_up: false,
        }
    }

    pub(super) fn grant(&mut self, credit: Credit) {
        self.credit.add(credit);
    }

    /// Adds a frame that needs no credit.
    pub(super) fn push_frame(&mut self, frame: &ServerFrame) {
        self.ready.push(frame.to_json().into());
    }

    pub(super) fn push_error(&mut self, problem: Problem) {
        self.ready.push(error_frame(self.id.clone(), problem));
    }

    /// Adds records that were read.
    pub(super) fn push_reads(&mut self, reads: Vec<Read>) {
        self.is_caught_up &= reads.is_empty();
        self.backlog.push(reads);
    }

    /// Whether all records that were read are sent.
    pub(super) fn is_empty(&self) -> bool {
        self.backlog.is_empty()
    }

    pub(super) fn has_credit(&self) -> bool {
        self.credit.has_credit()
    }

    /// Whether more records have to be read now: all are sent, and credit is left.
    pub(super) fn needs_records(&self) -> bool {
        self.backlog.is_empty() && self.has_credit()
    }

    /// Whether the client was notified that it has all records.
    pub(super) fn is_caught_up(&self) -> bool {
        self.is_caught_up
    }

    /// Whether there is a frame to send.
    pub(super) fn has_frame(&mut self) -> bool {
        !self.ready.is_empty()
            || (!self.backlog.is_empty() && (self.credit.has_credit() || self.backlog.begins_with_gap_or_error()))
    }

    /// Adds the next frame of the records that were read, if one may be sent. `lag` is the number of offsets after
    /// these records. Of shared text it adds the frames for a whole write, because they usually need no memory of their
    /// own.
    ///
    /// # Errors
    /// When a stored batch cannot be decoded.
    pub(super) fn add_next(&mut self, positions: &mut impl ClientPositions, lag: u64) -> Result<(), RecordsError> {
        let mut bytes = 0;
        while let Some(frame) = self.backlog.next(&mut self.credit, positions, lag)? {
            bytes += frame.len();
            self.ready.push(frame);
            if bytes >= WRITE_BYTES || !self.backlog.begins_with_shared_text() {
                break;
            }
        }
        Ok(())
    }

    /// Notifies the client that it has all records, unless it was notified since the last new ones.
    pub(super) fn notify_caught_up(&mut self, positions: &impl ClientPositions) {
        if !std::mem::replace(&mut self.is_caught_up, true) {
            self.push_frame(&ServerFrame::CaughtUp { id: self.id.clone(), cursor: positions.cursor() });
        }
    }

    /// Removes all frames that are ready.
    pub(super) fn take(&mut self) -> Vec<Outgoing> {
        std::mem::take(&mut self.ready)
    }

    /// All frames that are ready, and the one that confirms the client's `unsubscribe`.
    pub(super) fn unsubscribe(mut self) -> Vec<Outgoing> {
        self.push_frame(&ServerFrame::Unsubscribed { id: self.id.clone() });
        self.ready
    }

    /// All frames that are ready, and the error that ends the subscription.
    pub(super) fn fail(mut self, problem: Problem) -> Vec<Outgoing> {
        self.push_error(problem);
        self.ready
    }
}

pub(super) fn error_frame(id: FrameId, problem: Problem) -> Outgoing {
    ServerFrame::Error { id: Some(id), problem: Box::new(problem) }.to_json().into()
}
