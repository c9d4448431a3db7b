//! The last rebalance, and where its moves send their partitions.

use levada_metadata::{Image, Move, RebalanceChange, RebalanceState};
use levada_model::NodeId;

#[derive(Clone, Default)]
pub(super) struct NaiveRebalance {
    /// 0 before the first one.
    number: u64,
    bytes_per_second: u64,
    /// Empty unless it runs.
    moves: Vec<Move>,
    begun: usize,
    is_cancelled: bool,
}

impl NaiveRebalance {
    /// A change that does not fit is taken, and does nothing.
    pub(super) fn apply(&mut self, change: &RebalanceChange, before: &Image, after: &Image) {
        match *change {
            RebalanceChange::Begin { number, bytes_per_second, ref moves, .. } => {
                if self.moves.is_empty() && number == self.number + 1 {
                    *self = Self { number, bytes_per_second, moves: moves.to_vec(), ..Self::default() };
                }
            }
            _ if self.moves.is_empty() => (),
            RebalanceChange::Continue { number, .. } | RebalanceChange::End { number } if number != self.number => (),
            RebalanceChange::Limit(bytes_per_second) => self.bytes_per_second = bytes_per_second,
            RebalanceChange::Continue { until, .. } => {
                for planned in self.moves.iter().take(until).skip(self.begun) {
                    let Some((old, was_moving)) = target(before, planned) else { continue };
                    let can_work = !planned.to.is_empty() && planned.to.iter().all(|to| before.nodes.accepts_work(*to));
                    let expected = if can_work && !was_moving && old == planned.from { &planned.to } else { &old };
                    assert_eq!(target(after, planned).expect("it stays").0, *expected, "{planned:?}");
                }
                self.begun = self.begun.max(until.min(self.moves.len()));
            }
            RebalanceChange::End { .. } => self.end(false),
            RebalanceChange::Cancel => {
                for planned in &self.moves[..self.begun] {
                    let Some((old, was_moving)) = target(before, planned) else { continue };
                    let can_return =
                        !planned.from.is_empty() && planned.from.iter().all(|from| before.nodes.is_member(*from));
                    let expected = if can_return && was_moving && old == planned.to { &planned.from } else { &old };
                    assert_eq!(target(after, planned).expect("it stays").0, *expected, "{planned:?}");
                }
                self.end(true);
            }
        }
    }

    pub(super) fn check(&self, image: &Image) {
        assert_eq!(image.rebalance.as_ref().map_or(0, |last| last.number), self.number);
        let Some(last) = &image.rebalance else { return };
        assert_eq!((last.bytes_per_second, &*last.moves, last.begun), (self.bytes_per_second, &self.moves, self.begun));
        assert_eq!(last.state == RebalanceState::Running, !self.moves.is_empty());
        assert_eq!(matches!(last.state, RebalanceState::Cancelled(_)), self.is_cancelled);
    }

    fn end(&mut self, is_cancelled: bool) {
        *self = Self { moves: Vec::new(), begun: 0, is_cancelled, ..*self };
    }
}

/// The replicas that the partition of a move has or will have, and whether it is on its way there.
fn target(image: &Image, planned: &Move) -> Option<(Vec<NodeId>, bool)> {
    let row = image.view(image.topics.get(&planned.topic)?, planned.partition)?.row;
    Some((row.target().collect(), row.is_reassigning()))
}
