//! What the controller changes by itself: it gives each partition its number of replicas, moves work away from
//! draining and dead nodes, ends reassignments, and returns leaderships to the preferred replicas.
//!
//! Not here: which nodes are dead (`sessions`), and the election when a leader is gone (`transitions`).

use std::collections::BTreeMap;
use std::sync::Arc;

use levada_model::{CollectTree, Incarnation, NodeId, PartitionIndex, Tick, TopicId, limits};

use crate::loads::Loads;
use crate::nodes::Nodes;
use crate::placement::Placement;
use crate::row::{PartitionImage, RowView, Stage, TopicRules};
use crate::timing::ClusterTiming;
use crate::transitions::{ReplicaChange, RowChange};

/// The memory of a controller: only times. A new controller begins to count again.
#[derive(Clone, Debug)]
pub struct Controller {
    timing: ClusterTiming,
    dead_since: BTreeMap<NodeId, (Incarnation, Tick)>,
    /// The time since which each partition's first replica has been in sync without being its leader.
    preferred_since: BTreeMap<(TopicId, PartitionIndex), Tick>,
    next_preferred_at: Tick,
}

/// A topic as the controller needs it.
#[derive(Clone, Copy, Debug)]
pub struct TopicRows<'a> {
    /// The topic's id.
    pub id: TopicId,
    /// The topic's settings.
    pub rules: TopicRules,
    /// All its partitions, by number.
    pub partitions: &'a [Arc<PartitionImage>],
}

impl Controller {
    /// Begins at the controller's election.
    pub fn new(timing: ClusterTiming) -> Self {
        Self { timing, dead_since: BTreeMap::new(), preferred_since: BTreeMap::new(), next_preferred_at: Tick(0) }
    }

    /// The next changes, at most one for each partition. If there are too many, earlier topics come first. `loads` are
    /// those of all topics. After a call that found nothing and does not [wait](Self::is_waiting), `topics` may lack
    /// the unchanged ones, if the nodes are unchanged too.
    pub fn react(
        &mut self,
        nodes: &Nodes,
        loads: &Loads,
        topics: &[TopicRows<'_>],
        now: Tick,
    ) -> Vec<RowChange<ReplicaChange>> {
        let leaving = self.leaving_nodes(nodes, now);
        let mut placement = Placement::new(nodes, loads);
        let mut elections_left = if now >= self.next_preferred_at { limits::PREFERRED_ELECTIONS_MAX } else { 0 };
        let known_since = std::mem::take(&mut self.preferred_since);
        let mut changes = Vec::new();
        for topic in topics {
            placement.begin_topic(topic.partitions);
            let rows = (0..).map(PartitionIndex).zip(topic.partitions);
            for (partition, row) in rows.filter(|(_, row)| row.stage != Stage::Dropped) {
                let view = RowView { row, rules: topic.rules, nodes };
                let has_room = changes.len() < limits::CONTROLLER_CHANGES_MAX;
                let mut change = if has_room { view.needed_change(&leaving, &mut placement) } else { None };
                if let Some(preferred) = view.preferred_candidate() {
                    let since = known_since.get(&(topic.id, partition)).copied().unwrap_or(now);
                    self.preferred_since.insert((topic.id, partition), since);
                    let is_due = now.0 - since.0 >= self.timing.preferred_leader_ms;
                    if is_due && has_room && change.is_none() && elections_left > 0 {
                        elections_left -= 1;
                        self.next_preferred_at = Tick(now.0 + self.timing.heartbeat_ms);
                        change = Some(ReplicaChange::Elect(preferred));
                    }
                }
                changes.extend(change.map(|change| RowChange {
                    topic: topic.id,
                    partition,
                    version: row.version,
                    change,
                }));
            }
        }
        changes
    }

    /// Whether a later call of [`react`](Self::react) can find changes in the same image.
    pub fn is_waiting(&self) -> bool {
        !self.dead_since.is_empty() || !self.preferred_since.is_empty()
    }

    /// The nodes whose replicas should move.
    fn leaving_nodes(&mut self, nodes: &Nodes, now: Tick) -> Vec<NodeId> {
        let dead = nodes.members().filter(|(_, node)| !node.is_live).map(|(id, node)| {
            let known = self.dead_since.get(&id).filter(|(incarnation, _)| *incarnation == node.incarnation);
            (id, known.copied().unwrap_or((node.incarnation, now)))
        });
        self.dead_since = dead.collect_tree();
        let lost = self.dead_since.iter().filter(|(_, (_, since))| now.0 - since.0 >= self.timing.replace_dead_ms);
        let draining = nodes.members().map(|(id, _)| id).filter(|id| nodes.is_draining(*id));
        lost.map(|(id, _)| *id).chain(draining).collect()
    }
}

impl RowView<'_> {
    /// The first replica, if it could lead and does not.
    pub fn preferred_candidate(&self) -> Option<NodeId> {
        let first = *self.row.replicas.first()?;
        (self.row.leader != Some(first) && self.row.isr.contains(&first) && self.nodes.accepts_work(first))
            .then_some(first)
    }

    /// The replica that an unclean election makes the leader, if there is no leader. An unfinished copy is the last
    /// choice, and only if a reassignment replaces all old replicas. So an operator can give up a partition whose disks
    /// are all lost.
    pub fn unclean_candidate(&self) -> Option<NodeId> {
        let Self { row, nodes, .. } = *self;
        if row.live_leader(nodes).is_some() {
            return None;
        }
        let replaces_all = row.replicas.iter().all(|node| row.adding.contains(node) || row.removing.contains(node));
        let live = row.replicas.iter().copied().filter(|node| nodes.is_live(*node));
        live.filter(|node| replaces_all || !row.adding.contains(node))
            .min_by_key(|node| (row.adding.contains(node), nodes.is_draining(*node)))
    }

    fn needed_change(&self, leaving: &[NodeId], placement: &mut Placement<'_>) -> Option<ReplicaChange> {
        let Self { row, rules, nodes } = *self;
        // Without a leader nothing can be copied.
        if leaving.contains(&row.live_leader(nodes)?)
            && let Some(successor) = row.isr.iter().find(|node| nodes.accepts_work(**node))
        {
            return Some(ReplicaChange::Elect(*successor));
        }
        let stays = !row.is_reassigning() && !row.replicas.iter().any(|node| leaving.contains(node));
        if stays && row.replicas.len() == rules.factor() {
            return None;
        }
        let target: Vec<_> = row.target().collect();
        if row.is_reassigning() && self.has_reached(&target) {
            return Some(ReplicaChange::Complete);
        }
        let better = self.improve(&target, leaving, placement);
        (better != target).then_some(ReplicaChange::Reassign(better))
    }

    /// Whether all new replicas are in sync, and enough stay in sync without the old ones.
    fn has_reached(&self, target: &[NodeId]) -> bool {
        let Self { row, rules, .. } = *self;
        let in_sync = target.iter().filter(|node| row.isr.contains(node)).count();
        target.iter().all(|node| row.isr.contains(node) || !row.adding.contains(node))
            && (row.removing.is_empty() || in_sync >= rules.minimum_of(target.len()))
    }

    /// The replicas that the partition should have instead of these. A copy on a leaving node stays if no node can
    /// replace it.
    fn improve(&self, target: &[NodeId], leaving: &[NodeId], placement: &mut Placement<'_>) -> Vec<NodeId> {
        let row = self.row;
        let factor = self.rules.factor();
        let mut better: Vec<_> = target.iter().copied().filter(|node| !leaving.contains(node)).collect();
        while better.len() > factor {
            let worst = (better.iter().copied())
                .max_by_key(|node| (!row.isr.contains(node), placement.count_in_rack(*node, &better)));
            better.retain(|node| Some(*node) != worst);
        }
        let kept = better.len();
        while better.len() < factor
            && let Some(node) = placement.add(&better)
        {
            better.push(node);
        }
        if better.len() > kept {
            placement.choose_leader(target[0], &mut better);
        }
        let copies = target.iter().filter(|node| !row.adding.contains(node) || row.has_committed(**node));
        better.extend(copies.filter(|node| leaving.contains(node)).take(factor - better.len()));
        let is_same = better.len() == target.len() && better.iter().all(|node| target.contains(node));
        if is_same || better.is_empty() { target.to_vec() } else { better }
    }
}
