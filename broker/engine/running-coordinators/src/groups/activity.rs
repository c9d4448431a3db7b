//! What groups do now, for metrics and for operators. It reads the latest state of the loaded coordinators,
//! durable or not.
//!
//! A sample has only the groups with the highest lag. So each second a node checks those, the groups with members, and
//! a rotating part of the others.

use std::cmp::Reverse;
use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use levada_coordinator::{Coordinator, GroupState, GroupView, Reading, UncommittedPartition};
use levada_model::{GroupName, Offset, PartitionIndex, TopicName, limits, ordered};
use levada_partition::Isolation;
use levada_peers::PeerCall;
use levada_threads::boxed;
use serde::{Deserialize, Serialize};

use super::Groups;

/// How long a sample waits for another node.
const ANSWER_WAIT: Duration = Duration::from_millis(400);

/// Groups by name, and the number of all groups of their nodes.
type SelectedGroups = (BTreeMap<GroupName, GroupActivity>, u64);

/// Asks a node for some of the groups that it coordinates.
#[derive(Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum GroupSelection {
    All,
    /// The groups that may be in a sample.
    Sampled,
    /// The groups that read this topic, and possibly others.
    Readers(TopicName),
}

impl PeerCall for GroupSelection {
    const NAME: &'static str = "selected-group-activity";
    type Response = SelectedGroups;
}

/// What the samples of a node remember of its groups.
#[derive(Default)]
pub(super) struct Ranking {
    highest: Vec<GroupName>,
    /// The coordinator whose groups are visited next, and the last of its groups that was visited.
    cursor: (u32, Option<GroupName>),
}

/// A group at one moment.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub struct GroupActivity {
    pub state: GroupState,
    /// The number of its members.
    pub members: u64,
    /// The existing topics for which it has a member, a committed offset or a start.
    pub topics: BTreeMap<TopicName, GroupTopic>,
}

/// A group in one topic.
#[derive(Clone, Debug, Default, Serialize, Deserialize)]
pub struct GroupTopic {
    /// The number of members that read the topic.
    pub members: u64,
    /// The sum of the lags. A partition without a committed offset counts from its log start.
    pub lag: u64,
    pub committed: BTreeMap<PartitionIndex, Offset>,
}

impl GroupActivity {
    /// The sum of its lags.
    pub fn lag(&self) -> u64 {
        self.topics.values().map(|topic| topic.lag).sum()
    }
}

impl Groups {
    /// The selected groups of all nodes that answer soon.
    #[boxed]
    pub async fn activity(&self, selection: &GroupSelection) -> SelectedGroups {
        let (mut all, mut count) = self.activity_here(selection);
        let answers = self.context.ask_others(selection, ANSWER_WAIT).await;
        for (groups, of_node) in answers.into_iter().filter_map(|(_, answer)| answer.ok()) {
            all.extend(groups);
            count += of_node;
        }
        (all, count)
    }

    /// The selected groups whose coordinator is on this node, without the broker's own.
    pub fn activity_here(&self, selection: &GroupSelection) -> SelectedGroups {
        let names = match selection {
            GroupSelection::All => {
                self.shards.read_loaded(Coordinator::groups).flatten().map(|summary| summary.group).collect()
            }
            GroupSelection::Sampled => {
                let highest = self.ranking.lock().highest.clone();
                self.shards.read_loaded(Coordinator::groups_with_members).flatten().chain(highest).collect()
            }
            GroupSelection::Readers(name) => self.context.catalog.get(name).map_or_else(BTreeSet::new, |topic| {
                self.shards.read_loaded(|machine| machine.groups_of_topic(name, topic.id())).flatten().collect()
            }),
        };
        (self.read_groups(names).collect(), self.shards.read_loaded(Coordinator::group_count).sum::<usize>() as u64)
    }

    /// Lets the next groups without members compete for a place in the samples.
    pub fn rank_next(&self) {
        let mut ranking = self.ranking.lock();
        let mut names = self.next_groups(&mut ranking.cursor);
        names.extend(ranking.highest.drain(..));
        let lags = self.read_groups(names).map(|(name, group)| (Reverse(group.lag()), name));
        let mut lags: Vec<_> = lags.collect();
        ordered::sort(&mut lags);
        ranking.highest.extend(lags.into_iter().take(limits::SAMPLE_ENTRIES_MAX).map(|(_, name)| name));
    }

    /// Returns the groups after the cursor, or all if there are few.
    fn next_groups(&self, (index, last): &mut (u32, Option<GroupName>)) -> BTreeSet<GroupName> {
        let mut names = BTreeSet::new();
        // The first coordinator comes twice: its round may have begun in the middle.
        for _ in 0..=limits::CONSUMER_OFFSETS_PARTITIONS {
            let room = limits::IDLE_GROUPS_VISITED_MAX - names.len();
            let coordinator = self.shards.by_index(PartitionIndex(*index));
            let found = coordinator
                .and_then(|coordinator| coordinator.read_loaded(|machine| machine.groups_after(last.as_ref(), room)));
            let found = found.unwrap_or_default();
            *last = found.get(room - 1).map(|summary| summary.group.clone());
            names.extend(found.into_iter().map(|summary| summary.group));
            if last.is_some() {
                break;
            }
            *index = (*index + 1) % limits::CONSUMER_OFFSETS_PARTITIONS;
        }
        names
    }

    /// Each group locks its coordinator again, so that requests run in between.
    fn read_groups(&self, names: BTreeSet<GroupName>) -> impl Iterator<Item = (GroupName, GroupActivity)> {
        names.into_iter().filter(|name| !name.is_internal()).filter_map(|name| {
            let view = self.shards.by_key(name.as_str())?.read_loaded(|machine| machine.group(&name))??;
            let activity = self.activity_of(&name, view);
            Some((name, activity))
        })
    }

    fn activity_of(&self, group: &GroupName, view: GroupView) -> GroupActivity {
        let catalog = self.context.catalog.topics();
        let members = view.members.len() as u64;
        let mut topics: BTreeMap<_, GroupTopic> = BTreeMap::new();
        let subscribed = view.members.into_iter().flat_map(|member| member.topics);
        for name in subscribed.filter(|name| catalog.by_name(name).is_some()) {
            topics.entry(name).or_default().members += 1;
        }
        for (at, committed) in view.offsets {
            if let Some(topic) = catalog.by_id(at.topic)
                && let Some(partition) = topic.state().partition(at.partition)
            {
                let entry = topics.entry(topic.name().clone()).or_default();
                entry.lag += partition.lag(committed.offset, Isolation::ReadCommitted);
                entry.committed.insert(at.partition, committed.offset);
            }
        }
        for Reading { at, next, .. } in self.uncommitted_here(group).iter().map(UncommittedPartition::reading) {
            if let Some(topic) = catalog.by_id(at.topic)
                && let Some(partition) = topic.state().partition(at.partition)
            {
                topics.entry(topic.name().clone()).or_default().lag += partition.lag(next, Isolation::ReadCommitted);
            }
        }
        GroupActivity { state: view.state, members, topics }
    }
}
