//! Participants that the transactions of a processor's task add without a record, because earlier ones had them.
//!
//! The record lists these *reserved* participants. A coordinator that is loaded does not know which of them the present
//! epoch has written to, so that epoch's markers go to all of them. An abort and the start of a producer end the
//! reservations, and commits drop those that are no longer used.

use levada_model::TransactionalId;

use super::super::record::Phase;
use super::{Context, Entry};
use crate::{Participants, Producer, TransactionOutcome};

/// The most reserved partitions of an id. Each commit stores their list.
const RESERVED_PARTITIONS_MAX: usize = 128;
/// A commit in a multiple of this epoch drops the reservations that no commit has used since the previous multiple.
const DROP_INTERVAL_EPOCHS: i16 = 64;

impl Entry {
    /// Adds participants that the open transaction lacks.
    pub(super) fn add_participants(&mut self, ctx: &mut Context<'_>, new: &Participants) {
        self.note_elections(ctx, new);
        let reserved = &mut self.record.reserved;
        if !reserved.contains_all(new) {
            self.changed = true;
            let fits = reserved.partitions.union(&new.partitions).count() <= RESERVED_PARTITIONS_MAX;
            if is_of_task(&self.id) && fits {
                reserved.add_all(new);
            }
        }
        self.open_participants(ctx).add_all(new);
    }

    /// Counts the participants of a commit as used, and at times drops the other reservations. The record of the
    /// outcome stores this, so a later transaction that adds a dropped participant writes a record first.
    pub(super) fn renew_reservations(&mut self, committed: Option<&Participants>) {
        if let Some(committed) = committed {
            self.used_reservations.add_among(&self.record.reserved, committed);
        }
        if self.record.producer.epoch.0 % DROP_INTERVAL_EPOCHS == 0 {
            self.record.reserved = std::mem::take(&mut self.used_reservations);
        }
    }

    pub(super) fn end_reservations(&mut self) {
        self.record.reserved = Participants::default();
        self.used_reservations = Participants::default();
    }

    /// Gives the present epoch all participants that it may have added before the load.
    pub(super) fn add_unknown_participants(&mut self, ctx: &mut Context<'_>) {
        if self.has_unknown_participants() {
            let reserved = self.record.reserved.clone();
            self.open_participants(ctx).add_all(&reserved);
        }
        self.is_epoch_from_load = false;
    }

    /// Whether the present epoch may have records in participants that it does not list.
    pub(super) fn has_unknown_participants(&self) -> bool {
        self.is_epoch_from_load && !self.record.reserved.is_empty() && !self.lacks_successor()
    }

    /// Whether a task may begin in the present epoch instead of its own. A task that was idle since the load does not
    /// know that its epoch was aborted for its unknown participants. It begins a transaction only when it has none, so
    /// it loses nothing.
    pub(super) fn may_skip_epoch(&self, outcome: TransactionOutcome, next: Producer) -> bool {
        is_of_task(&self.id)
            && (outcome, next) == (TransactionOutcome::Abort, self.record.producer)
            && !matches!(self.record.phase, Phase::Ending { .. })
    }
}

/// Whether the id is that of a processor's task, or of a mirror.
fn is_of_task(id: &TransactionalId) -> bool {
    id.is_internal() && !id.is_of_requests()
}
