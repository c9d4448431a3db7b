//! The rows of all partitions: new ones get their replicas, and commands change them. Not here: how one row changes,
//! and which node is best (`levada_replication`).

use std::collections::BTreeMap;
use std::sync::Arc;

use levada_model::{LeaderEpoch, NodeId};
use levada_replication::{Placement, RowChange, RowView};

use crate::{Applied, Command, Image, PartitionImage, Refusal, Stage, TopicImage};

/// How the new partitions of a command get their replicas.
#[derive(Clone, Copy)]
pub(crate) struct NewReplicas<'a> {
    /// The replicas that are already chosen, starting at the first partition that is not active.
    pub(crate) assignments: &'a [Vec<NodeId>],
    /// Whether the others are spread by topic.
    pub(crate) is_spread: bool,
}

impl Image {
    /// The command to propose instead of this one: its new partitions are [spread](Command::Spread).
    pub fn with_spread(&self, command: Command) -> Command {
        match command {
            _ if self.was_always_alone() => command,
            Command::All(all) => Command::All(all.into_iter().map(|command| self.with_spread(command)).collect()),
            Command::Audited { entries, command } => {
                Command::Audited { entries, command: Box::new(self.with_spread(*command)) }
            }
            Command::CreateTopic { .. } | Command::AlterTopic { partitions: Some(_), .. } => {
                Command::Spread(Box::new(command))
            }
            _ => command,
        }
    }

    /// Checks a list of replicas that a client has chosen for a partition of this topic.
    ///
    /// # Errors
    /// When it names a node twice or one that is no member, or does not fit `replication.factor`.
    pub fn check_assignment(&self, topic: &TopicImage, replicas: &[NodeId]) -> Result<(), Refusal> {
        for (index, node) in replicas.iter().enumerate() {
            if !self.nodes.is_member(*node) {
                return Err(Refusal::Assignment(format!("there is no node {node}")));
            }
            if replicas[..index].contains(node) {
                return Err(Refusal::Assignment(format!("node {node} is named twice")));
            }
        }
        let got = replicas.len();
        let expected = topic.rules().factor().min(self.nodes.members().count());
        if got != expected {
            return Err(Refusal::Assignment(format!(
                "expected {expected} replicas, not {got}; the topic's replication.factor decides their number"
            )));
        }
        Ok(())
    }

    /// Checks that the cluster has as many nodes as `replication.factor` says, if it is set.
    pub(crate) fn check_factor(&self, factor: Option<u32>) -> Result<(), Refusal> {
        let nodes = self.nodes.members().count().max(1);
        match factor {
            Some(factor) if factor as usize > nodes => Err(Refusal::ReplicationFactor { factor, nodes }),
            _ => Ok(()),
        }
    }

    /// Checks the assignments for a topic that grows to `count` active partitions.
    pub(crate) fn check_assignments(
        &self,
        topic: &TopicImage,
        count: u32,
        assignments: &[Vec<NodeId>],
    ) -> Result<(), Refusal> {
        let got = assignments.len();
        let expected = count.saturating_sub(topic.active_count()) as usize;
        if got != 0 && got != expected {
            return Err(Refusal::Assignment(format!("expected one for each of {expected} new partitions, not {got}")));
        }
        assignments.iter().try_for_each(|replicas| self.check_assignment(topic, replicas))
    }

    /// Makes the first `count` partitions active and all others retire. One that becomes active again gets a new epoch,
    /// and keeps its replicas if it has a log.
    pub(crate) fn resize(&self, topic: &mut TopicImage, count: u32, new: NewReplicas<'_>) {
        let NewReplicas { assignments, is_spread } = new;
        let active = topic.active_count() as usize;
        let count = count as usize;
        let factor = topic.rules().factor();
        for partition in topic.partitions.iter_mut().take(active).skip(count) {
            let partition = Arc::make_mut(partition);
            (partition.stage, partition.version) = (Stage::Retiring, partition.version + 1);
        }
        let mut placement = Placement::new(&self.nodes, self.topics.loads());
        if is_spread {
            placement.begin_topic(&topic.partitions);
        }
        // A restore may have lost a partition with the number of a new one.
        let reused_from = topic.partitions.iter().any(|row| row.reused_from.is_some()).then_some(LeaderEpoch(0));
        for index in active..count {
            let new = match (topic.partitions.get(index), assignments.get(index - active)) {
                (Some(old), _) if old.stage == Stage::Retiring => PartitionImage::clone(old),
                (_, Some(replicas)) => PartitionImage::new(replicas.clone(), &self.nodes),
                (_, None) => PartitionImage::new(placement.place(factor), &self.nodes),
            };
            match topic.partitions.get_mut(index) {
                Some(old) => {
                    let leader_epoch = LeaderEpoch(old.leader_epoch.0 + 1);
                    let version = old.version + 1;
                    *old = Arc::new(PartitionImage {
                        stage: Stage::Active,
                        leader_epoch,
                        version,
                        start_at: old.start_at,
                        reused_from: old.reused_from,
                        ..new
                    });
                }
                None => topic.partitions.push(Arc::new(PartitionImage { reused_from, ..new })),
            }
        }
    }

    /// Changes the rows whose minimum differs from that under the old settings.
    pub(crate) fn follow_minimum(&self, old: &TopicImage, topic: &mut TopicImage) {
        let old_rules = old.rules();
        let rules = topic.rules();
        for row in topic.partitions.iter_mut().filter(|row| row.minimum(old_rules) != row.minimum(rules)) {
            *row = Arc::new(RowView { row, rules, nodes: &self.nodes }.change_minimum());
        }
    }

    /// Offers each partition with a log to `change`.
    pub(crate) fn change_all_rows(&mut self, change: &dyn Fn(RowView<'_>) -> Option<PartitionImage>) {
        self.topics.change_all(|_, topic| {
            let rules = topic.rules();
            let nodes = &*self.nodes;
            let changed = topic.rows().filter_map(|(index, row)| Some((index, change(RowView { row, rules, nodes })?)));
            for (index, row) in changed.collect::<Vec<_>>() {
                Arc::make_mut(topic).partitions[index.0 as usize] = Arc::new(row);
            }
        });
    }

    /// Applies the entries of a command. Those for partitions that no longer exist are skipped.
    pub(crate) fn change_rows<T>(
        &mut self,
        entries: &[RowChange<T>],
        change: fn(RowView<'_>, &RowChange<T>) -> Option<PartitionImage>,
    ) -> Applied {
        let mut topics = BTreeMap::new();
        let mut changed = 0;
        for entry in entries {
            let Some((name, topic)) = self.topics.by_id(entry.topic) else { continue };
            let index = entry.partition.0 as usize;
            let topic = topics.entry(name.clone()).or_insert_with(|| topic.clone());
            if let Some(row) = topic.partitions.get(index).filter(|row| row.stage != Stage::Dropped)
                && let Some(next) = change(RowView { row, rules: topic.rules(), nodes: &self.nodes }, entry)
            {
                Arc::make_mut(topic).partitions[index] = Arc::new(next);
                changed += 1;
            }
        }
        topics.into_iter().for_each(|(name, topic)| self.topics.insert(name, topic));
        Applied::Rows { changed }
    }
}
