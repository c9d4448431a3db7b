//! Which leader epoch began at which offset (KIP-101).

use std::sync::Arc;

use levada_model::{LeaderEpoch, Offset};

use super::error::ReadError;
use super::reader::LogReader;
use super::types::Damage;
use crate::batch::{Batch, cover};

/// The maximum number of epochs that are kept. What lies before the oldest one is read from the log.
pub(super) const EPOCHS_MAX: usize = 28;

/// The first offset that was written under an epoch.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) struct EpochStart {
    pub(super) epoch: LeaderEpoch,
    pub(super) offset: Offset,
}

/// The newest epochs with their starts, both rising. Cheap to clone.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(super) struct Epochs(Arc<Vec<EpochStart>>);

impl Epochs {
    /// The starts, oldest first.
    pub(super) fn newest(&self) -> &[EpochStart] {
        &self.0
    }

    /// The epoch of the last append, if any is known.
    pub(super) fn latest(&self) -> Option<LeaderEpoch> {
        self.0.last().map(|start| start.epoch)
    }

    /// The epoch in force at `offset`; none if it began before the oldest that is kept.
    pub(super) fn at(&self, offset: Offset) -> Option<LeaderEpoch> {
        let after = self.0.partition_point(|start| start.offset <= offset);
        after.checked_sub(1).map(|index| self.0[index].epoch)
    }

    /// Where the epoch in force at `offset` ends; none if it is the newest.
    pub(super) fn end_of(&self, offset: Offset) -> Option<Offset> {
        self.0.get(self.0.partition_point(|start| start.offset <= offset)).map(|next| next.offset)
    }

    /// Whether a batch of `epoch` may lie at `offset`, given that newer epochs than those known may have begun there.
    pub(super) fn may_be(&self, offset: Offset, epoch: LeaderEpoch) -> bool {
        match (self.at(offset), self.0.last()) {
            (Some(_), Some(last)) if last.offset <= offset => last.epoch <= epoch,
            (known, _) => known.is_none_or(|known| known == epoch),
        }
    }

    /// Notes that a batch of `epoch` lies at `offset`; true if that began a new epoch.
    pub(super) fn note(&mut self, epoch: LeaderEpoch, offset: Offset) -> bool {
        if self.latest().is_some_and(|latest| latest >= epoch) {
            return false;
        }
        let starts = Arc::make_mut(&mut self.0);
        // An epoch under which nothing was written leaves no trace.
        starts.retain(|start| start.offset < offset);
        starts.push(EpochStart { epoch, offset });
        // An older release kept more.
        starts.drain(..starts.len().saturating_sub(EPOCHS_MAX));
        true
    }

    /// Forgets epochs that begin at or beyond `end`: their batches are gone.
    pub(super) fn cut(&mut self, end: Offset) {
        Arc::make_mut(&mut self.0).retain(|start| start.offset < end);
    }
}

impl LogReader {
    /// The newest epoch of the log that is not newer than `epoch`, and the offset after its last batch; none if no such
    /// epoch is known. It may end at or below the log start. So a leader finds where a follower's log diverges from its
    /// own (KIP-101, KIP-279, KIP-320).
    ///
    /// # Errors
    /// When the file system fails.
    pub fn end_of_epoch(&self, epoch: LeaderEpoch) -> Result<Option<(LeaderEpoch, Offset)>, ReadError> {
        let log_start = self.log_start();
        let log_end = self.state().log_end();
        let epochs = self.state().epochs();
        // One that begins at the end has no batch yet.
        let known = &epochs.newest()[..epochs.newest().partition_point(|start| start.offset < log_end)];
        let newer = known.partition_point(|start| start.epoch <= epoch);
        let end = known.get(newer).map_or(log_end, |start| start.offset);
        if let Some(found) = newer.checked_sub(1).map(|index| known[index]) {
            return Ok(Some((found.epoch, end)));
        }
        // Only the newest are known, and epochs never fall. So the batches show where a newer one begins.
        let mut low = log_start;
        let mut high = end;
        let mut found = None;
        while low < high {
            let middle = Offset(low.0.midpoint(high.0));
            match self.header_at(middle)? {
                Some(header) if header.leader_epoch <= epoch => {
                    found = Some(header.leader_epoch);
                    low = header.next_offset().max(middle.advance(1));
                }
                _ => high = middle,
            }
        }
        Ok(found.map(|found| (found, low.min(end))))
    }

    /// A batch that marks the first offsets of the damage as lost, so that a follower can copy the log beyond them. It
    /// has the epoch of the batch before it, if its own is not known any more.
    pub fn cover_damage(&self, damage: Damage, epoch_before: LeaderEpoch) -> Batch {
        let epochs = self.state().epochs();
        let to = epochs.end_of(damage.from).map_or(damage.to, |end| end.min(damage.to));
        let last_offset_delta = i32::try_from(to.0 - damage.from.0 - 1).unwrap_or(i32::MAX).cast_unsigned();
        cover(damage.from, last_offset_delta, epochs.at(damage.from).unwrap_or(epoch_before), true)
    }

    /// The epoch of the last batch, which is read from the log; none if the log is empty.
    ///
    /// # Errors
    /// When the file system fails.
    pub fn last_epoch(&self) -> Result<Option<LeaderEpoch>, ReadError> {
        let log_end = self.state().log_end();
        if log_end <= self.log_start() {
            return Ok(None);
        }
        Ok(self.header_at(Offset(log_end.0 - 1))?.map(|header| header.leader_epoch))
    }
}

impl FromIterator<EpochStart> for Epochs {
    fn from_iter<I: IntoIterator<Item = EpochStart>>(starts: I) -> Self {
        Self(Arc::new(starts.into_iter().collect()))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn noted(notes: &[(i32, u64)]) -> Epochs {
        let mut epochs = Epochs::default();
        for (epoch, offset) in notes {
            epochs.note(LeaderEpoch(*epoch), Offset(*offset));
        }
        epochs
    }

    #[test]
    fn an_offset_has_the_epoch_that_began_last_before_it() {
        let epochs = noted(&[(1, 10), (1, 12), (4, 20)]);
        let found = [9, 10, 19, 20, 99].map(|offset| epochs.at(Offset(offset)).map(|epoch| epoch.0));
        assert_eq!(found, [None, Some(1), Some(1), Some(4), Some(4)]);
    }

    #[test]
    fn only_after_the_last_start_may_a_newer_epoch_be() {
        let epochs = noted(&[(1, 10), (4, 20)]);
        for (offset, epoch) in [(12, 1), (20, 4), (25, 5), (5, 7)] {
            assert!(epochs.may_be(Offset(offset), LeaderEpoch(epoch)), "epoch {epoch} at {offset}");
        }
        for (offset, epoch) in [(12, 0), (12, 4), (20, 1)] {
            assert!(!epochs.may_be(Offset(offset), LeaderEpoch(epoch)), "epoch {epoch} at {offset}");
        }
    }

    #[test]
    fn an_epoch_without_a_batch_leaves_no_trace() {
        assert_eq!(noted(&[(1, 0), (2, 5), (3, 5)]), noted(&[(1, 0), (3, 5)]));
        let mut epochs = noted(&[(1, 0), (2, 5)]);
        epochs.cut(Offset(5));
        assert_eq!(epochs, noted(&[(1, 0)]));
    }

    #[test]
    fn no_more_than_the_newest_epochs_are_kept() {
        let epochs = noted(&(0..100).map(|n| (n, u64::try_from(n).expect("positive"))).collect::<Vec<_>>());
        assert_eq!(epochs.newest().len(), EPOCHS_MAX);
        assert_eq!(epochs.at(Offset(99)), Some(LeaderEpoch(99)));
        assert_eq!(epochs.at(Offset(0)), None);
    }
}
