//! An assignor module that replaces the assignments of a classic group's leader. Not here: running the module.
//!
//! When the leader's sync arrives, all syncs wait for the module. If the module fails, the members get the leader's
//! assignments. An eager member has released all its partitions before it joins, so it gets its target at once.
//!
//! A cooperative member keeps reading during a rebalance (KIP-429). So a partition that another member still holds is
//! withheld. Its holder releases it and joins again, and that second round assigns it. The second round is stored as a
//! due rebalance, so it also follows a failover. Only its target is not stored: a new coordinator calls the module.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use bytes::Bytes;
use levada_extension::{Assignment, AssignorError, AssignorInput, AssignorMember, AssignorTopic, TopicPartition};
use levada_model::{CollectTree, MemberId, ModuleRef, PartitionIndex, TopicName, limits};

use super::Phase;
use super::consumer_protocol::{self, Partitions};
use crate::group::rebalance::{assignor_topic, checked};
use crate::group::{Context, Group, Timer};
use crate::records::ClassicMemberRecord;
use crate::timers::after;
use crate::{AssignTask, AssignorFallback, ClassicView, TopicsView, split_vote};

/// The protocols whose assignments a module replaces. Their members read exactly the partitions that they are given.
/// Others, such as `stream` of Kafka Streams, repeat the assignment in their user data.
pub const MODULE_PROTOCOLS: [&str; 5] = ["range", "roundrobin", "RoundRobinAssigner", "sticky", COOPERATIVE];
const COOPERATIVE: &str = "cooperative-sticky";

/// The second round starts after this time if no member has started it, for example because a static member has died.
/// A member that is only slow loses nothing: the round waits for it like any rebalance.
const HANDOVER_MS: u64 = 10_000;

/// The bytes that each member gets for its sync.
pub(super) type Assignments = BTreeMap<MemberId, Bytes>;

/// What a classic group knows about its module. None of it is stored.
#[derive(Clone, Debug, Default)]
pub(super) struct ModuleState {
    /// The call for which the syncs wait.
    task: Option<Task>,
    /// The token and the request of a call that the syncs of the present generation could not wait for.
    late_call: Option<(u64, Request)>,
    /// The result of the last call, until the members have all its partitions.
    target: Option<Target>,
    /// The static members that have not joined the present generation.
    pub(super) absent: BTreeSet<MemberId>,
    /// The members that subscribe to a topic which they may not describe.
    pub(super) denied: BTreeSet<MemberId>,
}

/// All that a target depends on, except what the members own.
#[derive(Clone, Debug, PartialEq, Eq)]
struct Request {
    assignor: Arc<str>,
    version: Option<u32>,
    input: AssignorInput,
}

#[derive(Clone, Debug)]
struct Task {
    token: u64,
    request: Request,
    /// The leader's assignments.
    proposed: Assignments,
}

#[derive(Clone, Debug)]
struct Target {
    request: Request,
    assignment: Assignment,
}

impl ModuleState {
    pub(super) fn has_task(&self) -> bool {
        self.task.is_some()
    }

    /// The result of the open call will be ignored.
    pub(super) fn cancel_task(&mut self) {
        self.task = None;
        self.late_call = None;
    }
}

impl ClassicView {
    /// Whether a module can replace the leader's assignments.
    pub fn has_module_protocol(&self) -> bool {
        self.protocol_type == consumer_protocol::PROTOCOL_TYPE && MODULE_PROTOCOLS.contains(&self.protocol.as_str())
    }
}

impl Group {
    /// The leader has sent its assignments.
    pub(super) fn leader_synced(&mut self, ctx: &mut Context<'_>, topics: &dyn TopicsView, proposed: Assignments) {
        if self.classic.module.has_task() {
            // The leader has sent its request again.
            return;
        }
        let Some(assignor) = self.governing_module(ctx.assignor) else {
            self.forget_module();
            return self.take_assignments(ctx, proposed);
        };
        let request = self.module_request(assignor, topics);
        self.head.assignor_version = request.version;
        let target = self.classic.module.target.take().filter(|target| target.request == request);
        let task = Task { token: *ctx.next_token, request, proposed };
        *ctx.next_token += 1;
        match (self.check_subscriptions(), target) {
            (Err(reason), _) => self.finish_task(ctx, task, Err(reason)),
            (Ok(()), Some(target)) => self.finish_task(ctx, task, Ok(target.assignment)),
            (Ok(()), None) => self.start_task(ctx, task),
        }
    }

    /// The module's result; ignored if another rebalance has begun.
    ///
    /// A valid result can be late because the node had to compile the module first. It becomes the target of another
    /// rebalance. That one needs no call, so a module that is always late does not rebalance the group for ever.
    pub(in crate::group) fn module_returned(
        &mut self,
        ctx: &mut Context<'_>,
        token: u64,
        result: Result<Assignment, AssignorError>,
    ) {
        if let Some(task) = self.classic.module.task.take_if(|task| task.token == token) {
            let result = checked(&task.request.input, result);
            self.finish_task(ctx, task, result);
        } else if let Some((_, request)) = self.classic.module.late_call.take_if(|(late, _)| *late == token)
            && let Ok(assignment) = checked(&request.input, result)
        {
            self.classic.module.target = Some(Target { request, assignment });
            self.prepare(ctx);
        }
    }

    /// The module's time is over.
    pub(super) fn module_timed_out(&mut self, ctx: &mut Context<'_>) {
        let task = self.classic.module.task.take().expect("the caller has checked that a task is open");
        self.classic.module.late_call = Some((task.token, task.request.clone()));
        let reason = format!("it returned nothing within {} ms", self.module_time_ms());
        self.finish_task(ctx, task, Err(reason));
    }

    /// The group's setting has changed: rebalances if a module is, or was, responsible for the assignment.
    pub(crate) fn classic_assignor_changed(&mut self, ctx: &mut Context<'_>) {
        let had_module = self.head.assignor.is_some() || self.classic.module.has_task();
        if self.head.classic.is_some() && (had_module || self.governing_module(ctx.assignor).is_some()) {
            self.classic.module.target = None;
            self.prepare_if_not_yet(ctx);
        }
    }

    /// Whether the module of a classic group has another active version, or is new to the group.
    pub(crate) fn has_outdated_module(&self, setting: Option<&Arc<str>>, topics: &dyn TopicsView) -> bool {
        self.governing_module(setting).is_some_and(|assignor| {
            self.head.assignor.is_none() || self.head.assignor_version != topics.assignor_version(assignor)
        })
    }

    /// Rebalances a classic group if its module has another active version, or has not seen all partitions. The leader
    /// watches partitions too, but it may have learnt of new ones before this node.
    pub(in crate::group) fn follow_module(&mut self, ctx: &mut Context<'_>, topics: &dyn TopicsView) {
        let Some(assignor) = self.governing_module(ctx.assignor) else { return };
        let version = topics.assignor_version(assignor);
        let is_outdated = match &self.classic.module.task {
            Some(task) => task.request != self.module_request(assignor, topics),
            None if self.classic.phase != Phase::Stable => false,
            // An older release has ignored the setting, and an upgrade must move no partition.
            None if self.head.assignor.is_none() => {
                let reason = "the group has not rebalanced since the upgrade of the broker".to_owned();
                self.note_module(Arc::clone(assignor), Some(reason));
                self.head.assignor_version = version;
                false
            }
            None => self.head.assignor_version != version || self.has_missed_partitions(topics),
        };
        if is_outdated {
            self.prepare(ctx);
        }
    }

    /// Forgets the module, which is no longer responsible for the group's assignment.
    pub(super) fn forget_module(&mut self) {
        self.head.assignor = None;
        self.head.assignor_version = None;
        self.head.fallback = None;
        self.classic.module.cancel_task();
        self.classic.module.target = None;
    }

    /// The group's protocol, once it is chosen.
    pub(in crate::group) fn classic_view(&self, setting: Option<&Arc<str>>) -> Option<ClassicView> {
        let classic = self.head.classic.as_ref()?;
        let protocol = classic.protocol.clone()?;
        Some(ClassicView { protocol_type: classic.protocol_type.clone(), protocol, setting: setting.cloned() })
    }

    /// The group's setting, if it names a module that replaces the leader's assignments.
    fn governing_module<'a>(&self, setting: Option<&'a Arc<str>>) -> Option<&'a Arc<str>> {
        let setting = setting?;
        let is_module = ModuleRef::in_setting(split_vote(setting).0).is_some();
        let has_protocol = self.classic_view(None)?.has_module_protocol();
        (is_module && has_protocol).then_some(setting)
    }

    /// Whether the module may be called for these subscriptions, or else the reason why not.
    fn check_subscriptions(&self) -> Result<(), String> {
        if let Some(member) = self.classic.module.denied.first() {
            // The assignment would reveal the topic and its partitions.
            return Err(format!("member {member} subscribes to a topic that it may not describe"));
        }
        match self.classic.members.iter().find(|(_, member)| self.topics_of(member).is_none()) {
            Some((member, _)) => Err(format!("the subscription of member {member} cannot be read")),
            None => Ok(()),
        }
    }

    fn module_request(&self, assignor: &Arc<str>, topics: &dyn TopicsView) -> Request {
        let known = self.subscribed_classic_topics(topics);
        let mut members = Vec::with_capacity(self.classic.members.len());
        for (id, member) in self.classic.members.iter() {
            let names = self.topics_of(member).unwrap_or_default();
            members.push(AssignorMember {
                member_id: id.clone(),
                instance_id: member.instance_id.clone(),
                subscribed: names.iter().filter_map(|name| Some(known.get(name)?.topic)).collect(),
                owned: Vec::new(),
            });
        }
        let input = AssignorInput::new(members, known.into_values().collect());
        Request { assignor: Arc::clone(assignor), version: topics.assignor_version(assignor), input }
    }

    /// The subscribed topics that exist. The broker's own topics do not exist for Kafka's clients.
    fn subscribed_classic_topics(&self, topics: &dyn TopicsView) -> BTreeMap<TopicName, AssignorTopic> {
        let names = self.classic_topics().unwrap_or_default().into_iter().filter(|name| !name.is_internal());
        names
            .filter_map(|name| topics.topic(&name).map(|info| (name.clone(), assignor_topic(&name, &info))))
            .collect_tree()
    }

    /// Whether the assignment is the module's final one, but lacks a partition.
    fn has_missed_partitions(&self, topics: &dyn TopicsView) -> bool {
        if self.head.fallback.is_some() || self.head.rebalance_due {
            return false;
        }
        let assigned: BTreeSet<_> =
            self.classic.members.values().flat_map(|member| flatten(stored_partitions(member))).collect_tree();
        self.subscribed_classic_topics(topics).into_iter().any(|(name, topic)| {
            topic.partitions.iter().any(|partition| !assigned.contains(&(name.clone(), partition.partition)))
        })
    }

    fn start_task(&mut self, ctx: &mut Context<'_>, task: Task) {
        let mut input = task.request.input.clone();
        for member in &mut input.members {
            let record = self.classic.members.get(&member.member_id).expect("the request is of this step");
            member.owned = existing_partitions(&input.topics, stored_partitions(record));
        }
        let leader = self.head.classic.as_ref().and_then(|classic| self.classic.members.get(classic.leader.as_ref()?));
        ctx.assign.push(AssignTask {
            group: self.name.clone(),
            token: task.token,
            assignor: Arc::clone(&task.request.assignor),
            principal: leader.and_then(|leader| leader.principal.clone()),
            input,
            is_classic: true,
        });
        self.timers.set(&Timer::ClassicPhase, Some(after(ctx.now.tick, self.module_time_ms())));
        self.classic.module.task = Some(task);
    }

    /// How long the syncs wait for the module. Clients give up a sync after their session time-out or after 30 s, and
    /// then start another rebalance. So a module that never returns must fail well before.
    fn module_time_ms(&self) -> u64 {
        let sessions = self.classic.members.values().map(|member| member.session_timeout_ms);
        sessions.fold(limits::ASSIGN_MS_MAX, u64::min) / 2
    }

    /// Sends a valid result of the module to the members, or else the leader's assignments.
    fn finish_task(&mut self, ctx: &mut Context<'_>, task: Task, result: Result<Assignment, String>) {
        let Task { request, proposed, .. } = task;
        let assignor = Arc::clone(&request.assignor);
        let held = self.held_partitions();
        let replaced = result.and_then(|assignment| {
            let target = Target { request, assignment };
            Ok((replace_assignments(&target, &proposed, &held)?, target))
        });
        let (assignments, target, fault) = match replaced {
            Ok((assignments, target)) => (assignments, Some(target), None),
            Err(reason) => (proposed, None, Some(reason)),
        };
        self.note_module(assignor, fault);
        self.take_assignments(ctx, assignments);
        if self.must_release(&held) {
            self.classic.module.target = target;
            self.head.rebalance_due = true;
            self.timers.set(&Timer::ClassicPhase, Some(after(ctx.now.tick, HANDOVER_MS)));
        }
    }

    /// Stores the group's module, and why the present assignment is the leader's, if it is.
    fn note_module(&mut self, assignor: Arc<str>, fault: Option<String>) {
        let generation = self.head.generation;
        self.head.fallback =
            fault.map(|reason| AssignorFallback { generation, assignor: Arc::clone(&assignor), reason });
        self.head.assignor = Some(assignor);
    }

    /// The partitions that each member may still read. Eager members have none.
    ///
    /// The subscription of an absent member is from before its last assignment, and never changes. So that assignment
    /// counts instead, as it does for a subscription that is too old to name partitions.
    fn held_partitions(&self) -> BTreeMap<MemberId, Partitions> {
        let mut held = BTreeMap::new();
        if self.head.classic.as_ref().and_then(|classic| classic.protocol.as_deref()) != Some(COOPERATIVE) {
            return held;
        }
        for (id, member) in self.classic.members.iter() {
            let subscription =
                if self.classic.module.absent.contains(id) { None } else { member.metadata(COOPERATIVE) };
            let owned = subscription.and_then(|subscription| consumer_protocol::owned_partitions(subscription));
            held.insert(id.clone(), owned.unwrap_or_else(|| stored_partitions(member)));
        }
        held
    }

    /// Whether a member holds a partition that is not in its assignment.
    fn must_release(&self, held: &BTreeMap<MemberId, Partitions>) -> bool {
        held.iter().any(|(id, held)| {
            let assigned = self.classic.members.get(id).map(stored_partitions).unwrap_or_default();
            held.iter().any(|(topic, partitions)| {
                partitions.iter().any(|partition| !assigned.get(topic).is_some_and(|kept| kept.contains(partition)))
            })
        })
    }
}

/// The leader's assignments with the partitions of the target, except those that another member holds.
fn replace_assignments(
    target: &Target,
    proposed: &Assignments,
    held: &BTreeMap<MemberId, Partitions>,
) -> Result<Assignments, String> {
    let input = &target.request.input;
    let mut holders: BTreeMap<(&TopicName, PartitionIndex), Vec<&MemberId>> = BTreeMap::new();
    for (member, partitions) in held {
        for (topic, indexes) in partitions {
            for index in indexes {
                holders.entry((topic, *index)).or_default().push(member);
            }
        }
    }
    let names: BTreeMap<_, _> = input.topics.iter().map(|topic| (topic.topic, &topic.name)).collect_tree();
    let mut assignments = Assignments::new();
    for (AssignorMember { member_id, .. }, wanted) in input.members.iter().zip(&target.assignment) {
        let mut granted = Partitions::new();
        for TopicPartition { topic, partition } in wanted {
            let name = names[topic];
            if holders.get(&(name, *partition)).into_iter().flatten().all(|holder| *holder == member_id) {
                granted.entry(name.clone()).or_default().insert(*partition);
            }
        }
        let original = proposed.get(member_id).cloned().unwrap_or_default();
        let bytes = consumer_protocol::with_partitions(&original, &granted)
            .ok_or_else(|| format!("the leader's assignment for member {member_id} cannot be read"))?;
        let limit = limits::CLASSIC_METADATA_BYTES_MAX;
        if bytes.len() > limit {
            return Err(format!("the assignment for member {member_id} has more than {limit} bytes"));
        }
        assignments.insert(member_id.clone(), bytes);
    }
    Ok(assignments)
}

/// The partitions of a member's last assignment.
fn stored_partitions(member: &ClassicMemberRecord) -> Partitions {
    consumer_protocol::assigned_partitions(&member.assignment).unwrap_or_default()
}

/// Returns the `partitions` that exist in `topics`, which are sorted by name.
fn existing_partitions(topics: &[AssignorTopic], partitions: Partitions) -> Vec<TopicPartition> {
    let existing = flatten(partitions).filter_map(|(name, partition)| {
        let topic = &topics[topics.binary_search_by(|topic| topic.name.cmp(&name)).ok()?];
        let exists = topic.partitions.binary_search_by_key(&partition, |known| known.partition).is_ok();
        exists.then_some(TopicPartition { topic: topic.topic, partition })
    });
    existing.collect()
}

fn flatten(partitions: Partitions) -> impl Iterator<Item = (TopicName, PartitionIndex)> {
    partitions.into_iter().flat_map(|(topic, indexes)| indexes.into_iter().map(move |index| (topic.clone(), index)))
}
