//! Rebalances: when they start, what the assignor gets, and how its result is applied.
//!
//! A change of the group makes a rebalance due. It starts at the next tick, but at least `rebalance_interval_ms` after
//! the last one started, and calls the group's assignor, or the one that most members vote for. The result is applied
//! to those who are still members. If the group changed while the assignor worked, another rebalance follows. So
//! continuous joins do not delay anyone for ever. A result that changes nothing starts no new generation. Nothing that
//! follows from a result (a release, a deadline) makes a rebalance due, so each change of the group causes at most two.
//!
//! An assignor that never returns does not block the group: after `ASSIGN_MS_MAX` the built-in one decides.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use levada_extension::{
    Assignment, Assignor, AssignorError, AssignorInput, AssignorMember, AssignorPartition, AssignorTopic,
    NativeAssignor, TopicPartition, check_assignment,
};
use levada_model::{CollectTree, MemberId, Tick, TopicId, TopicName, limits};

use super::{Context, Group, Timer};
use crate::records::Ownership;
use crate::timers::after;
use crate::{AssignTask, AssignorFallback, TopicInfo, TopicsView};

/// The state of a group's rebalances. Whether one is due is in the group's head.
#[derive(Clone, Debug, Default)]
pub(super) struct Rebalance {
    /// When the last one started.
    last: Option<Tick>,
    /// The open task of the assignor.
    task: Option<Task>,
}

#[derive(Clone, Debug)]
struct Task {
    token: u64,
    assignor: Arc<str>,
    input: AssignorInput,
    /// Whether the group changed after the task was created.
    outdated: bool,
}

/// The new owner of each partition.
type Target = BTreeMap<TopicPartition, (MemberId, TopicName)>;

impl Group {
    /// The group has changed, so the assignment must be computed again.
    pub(crate) fn request_rebalance(&mut self, ctx: &Context<'_>) {
        if self.members.is_empty() {
            return;
        }
        if let Some(task) = &mut self.rebalance.task {
            task.outdated = true;
        } else if !self.head.rebalance_due {
            let earliest = self.rebalance.last.map(|last| after(last, ctx.options.rebalance_interval_ms));
            let at = earliest.map_or(ctx.now.tick, |earliest| earliest.max(ctx.now.tick));
            self.timers.set(&Timer::Rebalance, Some(at));
        }
        self.head.rebalance_due = true;
    }

    /// Whether the assignor is a module whose active version has changed since the start of the last rebalance.
    pub(crate) fn has_outdated_assignor(&self, topics: &dyn TopicsView) -> bool {
        !self.members.is_empty()
            && self.assignor_version(topics).is_some_and(|active| self.head.assignor_version != Some(active))
    }

    /// Requests a rebalance if the assignor has another active version.
    pub(crate) fn follow_assignor(&mut self, ctx: &Context<'_>, topics: &dyn TopicsView) {
        if !self.has_outdated_assignor(topics) {
            return;
        }
        // The groups of an older release have no version, and an upgrade must move no partition.
        if self.head.assignor_version.is_some() {
            self.request_rebalance(ctx);
        }
        self.head.assignor_version = self.assignor_version(topics);
    }

    fn assignor_version(&self, topics: &dyn TopicsView) -> Option<u32> {
        let of_task = self.rebalance.task.as_ref().map(|task| &task.assignor);
        topics.assignor_version(of_task.or(self.head.assignor.as_ref())?)
    }

    /// The first member has joined: waits for more members.
    pub(super) fn delay_first_rebalance(&mut self, ctx: &Context<'_>) {
        self.head.rebalance_due = true;
        let at = after(ctx.now.tick, ctx.options.initial_rebalance_delay_ms);
        self.timers.set(&Timer::Rebalance, Some(at));
    }

    /// The last member has left: cancels all rebalances.
    pub(super) fn cancel_rebalance(&mut self) {
        self.head.rebalance_due = false;
        self.rebalance = Rebalance::default();
        self.timers.set(&Timer::Rebalance, None);
        self.timers.set(&Timer::Assignor, None);
    }

    /// Starts a rebalance: creates a task for the assignor.
    pub(super) fn start_rebalance(&mut self, ctx: &mut Context<'_>, topics: &dyn TopicsView) {
        self.refresh_topics(ctx, topics);
        let input = self.assignor_input();
        let assignor = ctx.assignor.cloned().unwrap_or_else(|| self.preferred_assignor());
        self.head.assignor_version = topics.assignor_version(&assignor);
        let token = *ctx.next_token;
        *ctx.next_token += 1;
        self.rebalance.last = Some(ctx.now.tick);
        self.timers.set(&Timer::Assignor, Some(after(ctx.now.tick, limits::ASSIGN_MS_MAX)));
        let voter = self.members.iter().find(|(_, member)| member.assignor == assignor);
        let principal = voter.or_else(|| self.members.iter().next()).and_then(|(_, member)| member.principal.clone());
        let task = AssignTask {
            group: self.name.clone(),
            token,
            assignor: Arc::clone(&assignor),
            principal,
            input: input.clone(),
            is_classic: false,
        };
        ctx.assign.push(task);
        self.rebalance.task = Some(Task { token, assignor, input, outdated: false });
    }

    /// The assignor's result; ignored if the task is not the open one.
    pub(crate) fn assigned(&mut self, ctx: &mut Context<'_>, token: u64, result: Result<Assignment, AssignorError>) {
        if self.rebalance.task.as_ref().is_some_and(|task| task.token == token) {
            self.finish_rebalance(ctx, result);
        } else {
            self.module_returned(ctx, token, result);
        }
    }

    /// The assignor's time is over.
    pub(super) fn assignor_timed_out(&mut self, ctx: &mut Context<'_>) {
        let reason = format!("it returned nothing within {} ms", limits::ASSIGN_MS_MAX);
        self.finish_rebalance(ctx, Err(AssignorError { reason }));
    }

    fn finish_rebalance(&mut self, ctx: &mut Context<'_>, result: Result<Assignment, AssignorError>) {
        let task = self.rebalance.task.take().expect("the caller has checked that a task is open");
        self.timers.set(&Timer::Assignor, None);
        let (assignment, fault) = match checked(&task.input, result) {
            Ok(assignment) => (assignment, None),
            Err(reason) => (built_in(&task.input), Some(reason)),
        };
        let target = self.target(&task.input, assignment);
        if !self.is_applied(&target) {
            self.head.generation = self.head.generation.next(ctx.now.time.latest);
            self.apply(ctx, &target);
        }
        let generation = self.head.generation;
        let assignor = Arc::clone(&task.assignor);
        self.head.fallback = fault.map(|reason| AssignorFallback { generation, assignor, reason });
        self.head.assignor = Some(task.assignor);
        self.head.rebalance_due = false;
        if task.outdated {
            self.request_rebalance(ctx);
        }
        // Members without partitions wait for this result.
        let idle = self.members.iter().filter(|(_, member)| member.partitions.is_empty());
        ctx.changed.extend(idle.map(|(id, _)| id.clone()));
    }

    fn preferred_assignor(&self) -> Arc<str> {
        let most = self.votes.values().max().expect("every member votes for one");
        let (name, _) = self.votes.iter().find(|(_, votes)| *votes == most).expect("the maximum is among them");
        Arc::clone(name)
    }

    fn assignor_input(&self) -> AssignorInput {
        let mut members: Vec<AssignorMember> = Vec::with_capacity(self.members.len());
        // Most members have the same subscription, so the last result is reused.
        let mut before: &[TopicName] = &[];
        for (id, member) in self.members.iter() {
            let subscribed = match members.last() {
                Some(last) if before == member.topics => last.subscribed.clone(),
                _ => member.topics.iter().filter_map(|name| self.known_topics.get(name).map(|info| info.id)).collect(),
            };
            before = &member.topics;
            members.push(AssignorMember {
                member_id: id.clone(),
                instance_id: member.instance_id.clone(),
                subscribed,
                owned: member
                    .partitions
                    .iter()
                    .filter(|(_, entry)| entry.ownership.epoch().is_some())
                    .map(|(partition, _)| *partition)
                    .collect(),
            });
        }
        let topics = self.known_topics.iter().map(|(name, info)| assignor_topic(name, info));
        AssignorInput::new(members, topics.collect())
    }

    /// The target assignment of a result: without deleted partitions. The partitions of a member that has left stay
    /// with their owners, or free.
    fn target(&self, input: &AssignorInput, assignment: Assignment) -> Target {
        let known: BTreeMap<TopicId, (&TopicName, &TopicInfo)> =
            self.known_topics.iter().map(|(name, info)| (info.id, (name, info))).collect_tree();
        let mut target = Target::new();
        for (member, partitions) in input.members.iter().zip(assignment) {
            let owner = self.owner(member);
            for partition in partitions {
                let Some((name, info)) = known.get(&partition.topic) else { continue };
                if info.partitions.binary_search(&partition.partition).is_err() {
                    continue;
                }
                let reader = owner.filter(|owner| **owner == member.member_id || self.subscribes(owner, name));
                if let Some(owner) = reader.or_else(|| self.owners.get(&partition)) {
                    target.insert(partition, (owner.clone(), (*name).clone()));
                }
            }
        }
        target
    }

    /// The present id of a member of the input: its own, or that of the member that replaced it.
    fn owner<'a>(&'a self, member: &'a AssignorMember) -> Option<&'a MemberId> {
        if self.members.contains(&member.member_id) {
            return Some(&member.member_id);
        }
        self.instances.get(member.instance_id.as_ref()?)
    }

    fn subscribes(&self, member: &MemberId, topic: &TopicName) -> bool {
        self.members.get(member).is_some_and(|member| member.topics.contains(topic))
    }

    /// Whether all members own, or wait for, exactly the partitions of the target.
    fn is_applied(&self, target: &Target) -> bool {
        let mut had = 0;
        for (id, member) in self.members.iter() {
            for (partition, entry) in &member.partitions {
                let meant = target.get(partition).is_some_and(|(owner, _)| owner == id);
                let kept = !matches!(entry.ownership, Ownership::Revoking(_));
                if meant != kept {
                    return false;
                }
                had += usize::from(kept);
            }
        }
        had == target.len()
    }

    fn apply(&mut self, ctx: &mut Context<'_>, target: &Target) {
        let mut watched = BTreeSet::new();
        for (id, partition, change) in self.changes(target) {
            match change {
                Change::Revoke { within_ms } => self.revoke(ctx, &id, partition, after(ctx.now.tick, within_ms)),
                Change::Restore => self.cancel_revocation(ctx, &id, partition),
                Change::Forget => self.stop_waiting(&id, partition),
            }
            watched.insert(id);
        }
        watched.iter().for_each(|id| self.set_member_timer(id));
        for (partition, (owner, topic)) in target {
            if self.members.get(owner).is_some_and(|member| member.partitions.contains_key(partition)) {
                continue;
            }
            if self.owners.contains_key(partition) {
                self.wait_for_partition(owner, *partition, topic.clone());
            } else {
                self.assign_partition(ctx, owner, *partition, topic.clone());
            }
        }
    }

    /// The differences between the present assignment and the target.
    fn changes(&self, target: &Target) -> Vec<(MemberId, TopicPartition, Change)> {
        let mut changes = Vec::new();
        for (id, member) in self.members.iter() {
            for (partition, entry) in &member.partitions {
                let meant = target.get(partition).is_some_and(|(owner, _)| owner == id);
                let change = match entry.ownership {
                    Ownership::Owned(_) if !meant => Change::Revoke { within_ms: member.rebalance_timeout_ms },
                    Ownership::Revoking(_) if meant => Change::Restore,
                    Ownership::Pending if !meant => Change::Forget,
                    _ => continue,
                };
                changes.push((id.clone(), *partition, change));
            }
        }
        changes
    }
}

/// A change of a partition that a member owns or waits for.
enum Change {
    Revoke { within_ms: u64 },
    Restore,
    Forget,
}

/// A topic for an assignor, without lags.
pub(super) fn assignor_topic(name: &TopicName, info: &TopicInfo) -> AssignorTopic {
    let partitions = info.partitions.iter().map(|partition| AssignorPartition { partition: *partition, lag: None });
    AssignorTopic { topic: info.id, name: name.clone(), partitions: partitions.collect() }
}

/// The assignment if it is valid, else the reason why not.
pub(super) fn checked(input: &AssignorInput, result: Result<Assignment, AssignorError>) -> Result<Assignment, String> {
    let assignment = result.map_err(|fault| cut_detail(&fault.reason))?;
    check_assignment(input, &assignment).map_err(|error| cut_detail(&error.to_string()))?;
    Ok(assignment)
}

fn cut_detail(reason: &str) -> String {
    reason.chars().take(limits::DETAIL_CHARS_MAX).collect()
}

fn built_in(input: &AssignorInput) -> Assignment {
    let assignment = NativeAssignor::CooperativeSticky.assign(input).expect("the built-in assignor never fails");
    let check = check_assignment(input, &assignment);
    assert!(check.is_ok(), "the built-in assignor returns valid assignments: {check:?}");
    assignment
}
