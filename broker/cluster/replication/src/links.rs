//! Which live nodes cannot call each other, and which replica should lead because of that. Followers call their leader.
//! A wrong report costs an election, never a record.

use std::cmp::Reverse;
use std::collections::BTreeMap;

use levada_model::NodeId;

use crate::row::RowView;

/// For each node, the nodes that it cannot call.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct BrokenLinks(BTreeMap<NodeId, Vec<NodeId>>);

impl BrokenLinks {
    /// Replaces what `caller` has reported before.
    pub fn report(&mut self, caller: NodeId, unreachable: Vec<NodeId>) {
        if unreachable.is_empty() {
            self.0.remove(&caller);
        } else {
            self.0.insert(caller, unreachable);
        }
    }

    /// A replica that enough others can call, if too few can call the leader. It may be an eligible one, because the
    /// leader may have dropped its followers already.
    pub(crate) fn successor(&self, view: RowView<'_>) -> Option<NodeId> {
        let RowView { row, rules, nodes } = view;
        // Even if the minimum is 1, a leader with a follower is better than one without.
        let needed = row.minimum(rules).max(2);
        if self.0.is_empty() || self.count_callers(view, row.live_leader(nodes)?) >= needed {
            return None;
        }
        let candidates = row.isr.iter().chain(&row.eligible).copied().filter(|node| nodes.accepts_work(*node));
        let best = candidates.min_by_key(|node| Reverse(self.count_callers(view, *node)));
        best.filter(|node| self.count_callers(view, *node) >= needed)
    }

    /// Whether fewer replicas can call `node` than the leader.
    pub(crate) fn is_worse_leader(&self, view: RowView<'_>, node: NodeId) -> bool {
        view.row.leader.is_some_and(|leader| self.count_callers(view, node) < self.count_callers(view, leader))
    }

    /// How many live replicas can call `node`, itself included.
    fn count_callers(&self, view: RowView<'_>, node: NodeId) -> usize {
        let live = view.row.replicas.iter().filter(|replica| view.nodes.is_live(**replica));
        live.filter(|replica| self.0.get(replica).is_none_or(|unreachable| !unreachable.contains(&node))).count()
    }
}
