//! An unclean election can lose the records of an open transaction, so that transaction must not commit.
//!
//! A transaction notes the last unclean election of each participant that it adds. A later election aborts it.

use super::super::record::Phase;
use super::ending::Fencing;
use super::{Context, Entry};
use crate::{ElectionsView, Participants, TransactionOutcome, UncleanElections};

impl Entry {
    /// Whether a participant had an unclean election since the undecided transaction added it.
    pub(in super::super) fn may_have_lost_records(&self, view: Option<&dyn ElectionsView>) -> bool {
        let Some(view) = view else { return false };
        match &self.record.phase {
            Phase::Ending { .. } => false,
            Phase::Open(open) if !self.knows_all(&view.last_unclean(&open.participants)) => true,
            Phase::Open(_) | Phase::Idle => {
                self.has_unknown_participants() && !self.knows_all(&view.last_unclean(&self.record.reserved))
            }
        }
    }

    /// Lets the next tick abort the transaction, if it may have lost records.
    pub(in super::super) fn follow_elections(&mut self, ctx: &Context<'_>) {
        if self.may_have_lost_records(ctx.elections) {
            self.due = Some(ctx.now.tick);
        }
    }

    /// Aborts the transaction if it may have lost records. Returns whether it did.
    pub(super) fn abort_after_election(&mut self, ctx: &mut Context<'_>) -> bool {
        let must_abort = self.may_have_lost_records(ctx.elections);
        if must_abort {
            self.decide(ctx, TransactionOutcome::Abort, Fencing::KeepProducer);
        }
        must_abort
    }

    /// Notes the elections of participants, before they are added.
    pub(super) fn note_elections(&mut self, ctx: &Context<'_>, new: &Participants) {
        let Some(view) = ctx.elections else { return };
        let elections = view.last_unclean(new);
        // A note must not hide the election from an earlier participant in the same partition.
        if self.knows_all(&elections) || self.may_have_lost_records(ctx.elections) {
            return;
        }
        self.record.elections.extend(elections);
        self.changed = true;
    }

    /// A transaction is decided: only the notes of reserved participants stay.
    pub(super) fn forget_elections(&mut self, ctx: &Context<'_>) {
        if let Some(view) = ctx.elections
            && !self.record.elections.is_empty()
        {
            let reserved = view.last_unclean(&self.record.reserved);
            self.record.elections.retain(|at, _| reserved.contains_key(at));
        }
    }

    fn knows_all(&self, elections: &UncleanElections) -> bool {
        elections.iter().all(|(at, epoch)| self.record.elections.get(at) >= Some(epoch))
    }
}
