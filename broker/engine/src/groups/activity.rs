//! What groups do now, for metrics and for operators. It reads the latest state of the loaded coordinators,
//! durable or not.

use std::collections::BTreeMap;
use std::time::Duration;

use levada_coordinator::{Coordinator, GroupState, GroupView};
use levada_model::{GroupName, Offset, PartitionIndex, TopicName};
use levada_partition::Isolation;
use levada_peers::PeerCall;
use serde::{Deserialize, Serialize};

use super::Groups;

/// How long a sample waits for another node.
const ANSWER_WAIT: Duration = Duration::from_millis(400);

/// Asks a node for the groups that it coordinates.
#[derive(Serialize, Deserialize)]
pub(crate) struct ReadGroupActivity;

impl PeerCall for ReadGroupActivity {
    const NAME: &'static str = "group-activity";
    type Response = BTreeMap<GroupName, GroupActivity>;
}

/// A group at one moment.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub struct GroupActivity {
    /// Its state.
    pub state: GroupState,
    /// The number of its members.
    pub members: u64,
    /// The existing topics for which it has a member or a committed offset.
    pub topics: BTreeMap<TopicName, GroupTopic>,
}

/// A group in one topic.
#[derive(Clone, Debug, Default, Serialize, Deserialize)]
pub struct GroupTopic {
    /// The number of members that read the topic.
    pub members: u64,
    /// The sum of the lags of the committed offsets.
    pub lag: u64,
    /// The committed offsets.
    pub committed: BTreeMap<PartitionIndex, Offset>,
}

impl Groups {
    /// The groups of all nodes that answer soon.
    pub(crate) async fn activity(&self) -> BTreeMap<GroupName, GroupActivity> {
        let mut all = self.activity_here();
        let answers = self.context.ask_others(&ReadGroupActivity, ANSWER_WAIT).await;
        all.extend(answers.into_iter().flat_map(|(_, groups)| groups.unwrap_or_default()));
        all
    }

    /// The groups whose coordinator is on this node, without the broker's own.
    pub(crate) fn activity_here(&self) -> BTreeMap<GroupName, GroupActivity> {
        let names = self.shards.read_loaded(Coordinator::groups).flatten().map(|summary| summary.group);
        // Each group locks its coordinator again, so that requests run in between.
        let groups = names.filter(|name| !name.is_internal()).filter_map(|name| {
            let view = self.shards.by_key(name.as_str())?.read_loaded(|machine| machine.group(&name))??;
            Some((name, self.activity_of(view)))
        });
        groups.collect()
    }

    fn activity_of(&self, view: GroupView) -> GroupActivity {
        let (catalog, members) = (self.context.catalog.topics(), view.members.len() as u64);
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
        GroupActivity { state: view.state, members, topics }
    }
}
