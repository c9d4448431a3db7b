//! Which groups a change of topics, a page or a question about one topic has to visit. Most groups of a large cluster
//! have no members, and these cost nothing until their topic is meant.

use std::collections::{BTreeMap, BTreeSet};
use std::fmt;
use std::ops::Bound::{Excluded, Unbounded};

use levada_model::{GroupName, Timestamp, TopicId, TopicName};

use super::Coordinator;
use crate::group::Group;
use crate::{GroupSummary, TopicsView, UncommittedPartition};

/// The groups by members and topics. It is derived, and follows each event.
#[derive(Clone, Default)]
pub(super) struct GroupIndex {
    with_members: BTreeSet<GroupName>,
    empty: BTreeMap<GroupName, EmptyGroup>,
    /// The groups without members that have stored something of a topic.
    by_topic: BTreeMap<TopicId, BTreeSet<GroupName>>,
    /// The groups of `by_topic` that have got a topic since topics last changed. It may have been deleted just before.
    unchecked: BTreeSet<GroupName>,
    /// The groups without members that are [counted](EmptyGroup::is_counted).
    counted: usize,
}

#[derive(Clone, PartialEq)]
struct EmptyGroup {
    topics: BTreeSet<TopicId>,
    /// Whether it is listed, and not one of the broker's own.
    is_counted: bool,
}

impl GroupIndex {
    /// Notes a group as an event has left it.
    pub(super) fn update(&mut self, name: &GroupName, group: &Group) {
        if group.has_members() {
            if !self.with_members.contains(name) {
                self.with_members.insert(name.clone());
                self.set_empty(name, None);
            }
        } else {
            self.with_members.remove(name);
            let is_counted = group.is_listed() && !name.is_internal();
            self.set_empty(
                name,
                (!group.is_unused()).then(|| EmptyGroup { topics: group.stored_topics(), is_counted }),
            );
        }
    }

    /// The groups that must check their topics after a change of these.
    pub(super) fn take_affected(&mut self, changed: &[TopicId]) -> BTreeSet<GroupName> {
        let mut affected = std::mem::take(&mut self.unchecked);
        affected.extend(changed.iter().filter_map(|topic| self.by_topic.get(topic)).flatten().cloned());
        affected.extend(self.with_members.iter().cloned());
        affected
    }

    fn set_empty(&mut self, name: &GroupName, new: Option<EmptyGroup>) {
        if self.empty.get(name) == new.as_ref() {
            return;
        }
        if let Some(old) = self.empty.remove(name) {
            self.counted -= usize::from(old.is_counted);
            self.unchecked.remove(name);
            for topic in old.topics {
                let groups = self.by_topic.get_mut(&topic).expect("both maps agree");
                groups.remove(name);
                if groups.is_empty() {
                    self.by_topic.remove(&topic);
                }
            }
        }
        if let Some(new) = new {
            self.counted += usize::from(new.is_counted);
            self.unchecked.insert(name.clone());
            for topic in &new.topics {
                self.by_topic.entry(*topic).or_default().insert(name.clone());
            }
            self.empty.insert(name.clone(), new);
        }
    }
}

/// Omits the content: the model tests tell states apart by this text, and the index would only add states.
impl fmt::Debug for GroupIndex {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("GroupIndex").finish_non_exhaustive()
    }
}

impl Coordinator {
    /// The first `count` groups after a name, in order.
    pub fn groups_after(&self, after: Option<&GroupName>, count: usize) -> Vec<GroupSummary> {
        let later = self.groups.range::<GroupName, _>((after.map_or(Unbounded, Excluded), Unbounded));
        later.map(|(_, group)| group).filter(|group| group.is_listed()).take(count).map(Group::summary).collect()
    }

    /// The groups that have members.
    pub fn groups_with_members(&self) -> Vec<GroupName> {
        self.index.with_members.iter().cloned().collect()
    }

    /// The groups that subscribe to a topic, or have stored something of it.
    pub fn groups_of_topic(&self, name: &TopicName, id: TopicId) -> Vec<GroupName> {
        let with_members = self.index.with_members.iter().filter(|group| self.groups[*group].uses_topic(name, id));
        with_members.chain(self.index.by_topic.get(&id).into_iter().flatten()).cloned().collect()
    }

    /// The partitions that a group reads without a committed offset; empty if the group does not exist.
    pub fn uncommitted(&self, group: &GroupName, topics: &dyn TopicsView, now: Timestamp) -> Vec<UncommittedPartition> {
        self.groups.get(group).map(|group| group.uncommitted(topics, now)).unwrap_or_default()
    }

    /// The number of [groups](Self::groups), without the broker's own. Those never have members.
    pub fn group_count(&self) -> usize {
        self.index.with_members.len() + self.index.counted
    }
}
