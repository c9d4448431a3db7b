//! Kafka's classic group protocol: members join, one of them (the leader) computes the assignment, and the coordinator
//! sends it to the others. Rebalances read the members' metadata and assignments only for an assignor `module`.
//!
//! A rebalance waits until all members have joined again, at most for the longest rebalance time-out (in an empty group
//! for the initial delay). Then the missing members are removed, except static members, whose session must end first
//! (KIP-345). A generation begins: all joins get a response, the leader's with all members. The leader's sync brings
//! the assignments, and all syncs get a response. A member does not expire while its request waits.
//!
//! Not here: the request for a member id before the first join (KIP-394). It needs no state, because the caller
//! generates the ids.

mod consumer_protocol;
mod module;
mod rebalance;

use std::collections::{BTreeMap, BTreeSet};

use bytes::Bytes;
use levada_model::{InstanceId, MemberId, Tick, TopicName};

use super::{Context, Group, Timer};
use crate::records::ClassicMemberRecord;
use crate::timers::after;
use crate::tracked::Tracked;
use crate::{
    ClassicJoined, ClassicResponse, ClassicResult, GroupState, KafkaCaller, KafkaMemberError, MemberState,
    MemberSummary, MemberView, TopicsView,
};
pub use module::MODULE_PROTOCOLS;
use module::ModuleState;

/// The classic members of a group. What they have in common is in the group's head.
#[derive(Clone, Debug, Default)]
pub(super) struct Classic {
    pub(super) members: Tracked<MemberId, ClassicMemberRecord>,
    phase: Phase,
    pub(super) instances: BTreeMap<InstanceId, MemberId>,
    /// When each member sent its last request.
    last_requests: BTreeMap<MemberId, Tick>,
    /// Waiting joins, with their tokens.
    joins: BTreeMap<MemberId, u64>,
    /// Syncs that wait for the leader, with their tokens.
    syncs: BTreeMap<MemberId, u64>,
    module: ModuleState,
}

/// The phase of a rebalance.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
enum Phase {
    /// The group has no members, or all members have their assignments.
    #[default]
    Stable,
    /// The first members of an empty group join.
    Gathering,
    /// All members must join again.
    Preparing,
    /// The leader computes the assignment, and then the group's module, if it has one.
    Completing,
}

impl Group {
    /// A member asks for its assignment. The leader also sends all assignments.
    pub(crate) fn classic_sync(
        &mut self,
        ctx: &mut Context<'_>,
        topics: &dyn TopicsView,
        token: u64,
        caller: &KafkaCaller,
        assignments: Vec<(MemberId, Bytes)>,
    ) {
        if let Err(error) = self.classic_check(caller) {
            return respond_sync(ctx, token, Err(error));
        }
        self.note_classic_request(ctx, &caller.member_id);
        match self.classic.phase {
            Phase::Gathering | Phase::Preparing => respond_sync(ctx, token, Err(KafkaMemberError::RebalanceInProgress)),
            Phase::Stable => {
                let member = self.classic.members.get(&caller.member_id).expect("just checked");
                respond_sync(ctx, token, Ok(member.assignment.clone()));
            }
            Phase::Completing => {
                if let Some(older) = self.classic.syncs.insert(caller.member_id.clone(), token) {
                    // The client has sent its request again on another connection.
                    respond_sync(ctx, older, Err(KafkaMemberError::RebalanceInProgress));
                }
                self.set_classic_timer(&caller.member_id);
                if self.is_classic_leader(&caller.member_id) {
                    self.leader_synced(ctx, topics, assignments.into_iter().collect());
                }
            }
        }
    }

    /// A member sends a heartbeat.
    pub(crate) fn classic_heartbeat(
        &mut self,
        ctx: &mut Context<'_>,
        caller: &KafkaCaller,
    ) -> Result<(), KafkaMemberError> {
        self.classic_check(caller)?;
        self.note_classic_request(ctx, &caller.member_id);
        match self.classic.phase {
            Phase::Gathering | Phase::Preparing => Err(KafkaMemberError::RebalanceInProgress),
            Phase::Completing | Phase::Stable => Ok(()),
        }
    }

    pub(crate) fn classic_leave(
        &mut self,
        ctx: &mut Context<'_>,
        member: &MemberId,
        instance: Option<&InstanceId>,
    ) -> Result<(), KafkaMemberError> {
        self.classic_known(member, instance)?;
        self.remove_classic_member(ctx, member);
        Ok(())
    }

    /// Checks whether a member may commit offsets. This counts as a heartbeat.
    pub(super) fn check_classic_commit(
        &mut self,
        ctx: &Context<'_>,
        caller: &KafkaCaller,
        is_transactional: bool,
    ) -> Result<(), KafkaMemberError> {
        self.classic_check(caller)?;
        self.note_classic_request(ctx, &caller.member_id);
        // Producers do not know this error, and Kafka does not return it to them.
        if self.classic.phase == Phase::Completing && !is_transactional {
            return Err(KafkaMemberError::RebalanceInProgress);
        }
        Ok(())
    }

    /// Whether the join or sync with this token waits for its response.
    pub(crate) fn is_waiting(&self, token: u64) -> bool {
        self.classic.joins.values().chain(self.classic.syncs.values()).any(|waiting| *waiting == token)
    }

    pub(super) fn classic_state(&self) -> GroupState {
        match self.classic.phase {
            Phase::Gathering | Phase::Preparing => GroupState::Assigning,
            Phase::Completing => GroupState::Reconciling,
            Phase::Stable => GroupState::Stable,
        }
    }

    /// The members. Only those of consumers have topics, and partitions while the group is stable.
    pub(super) fn classic_summaries(&self) -> impl Iterator<Item = MemberSummary> {
        let state = match self.classic.phase {
            Phase::Gathering | Phase::Preparing => MemberState::Assigning,
            Phase::Completing => MemberState::Reconciling,
            Phase::Stable => MemberState::Stable,
        };
        self.classic.members.iter().map(move |(id, member)| MemberSummary {
            view: MemberView {
                member_id: id.clone(),
                generation: self.head.generation,
                owned_partitions: Vec::new(),
                revoke_deadline: None,
                state,
                heartbeat_within_ms: member.session_timeout_ms,
            },
            instance_id: member.instance_id.clone(),
            client: member.client.clone(),
            topics: self.topics_of(member).into_iter().flatten().collect(),
            classic_assignment: (state == MemberState::Stable && self.has_classic_consumers())
                .then(|| consumer_protocol::assigned_partitions(&member.assignment))
                .flatten()
                .unwrap_or_default(),
        })
    }

    /// Whether a classic member is known to subscribe to a topic.
    pub(super) fn has_classic_subscriber(&self, topic: &TopicName) -> bool {
        self.classic
            .members
            .iter()
            .any(|(_, member)| self.topics_of(member).is_some_and(|topics| topics.contains(topic)))
    }

    /// The topics to which classic members subscribe; `None` if those of a member are not known.
    pub(super) fn classic_topics(&self) -> Option<BTreeSet<TopicName>> {
        let mut topics = BTreeSet::new();
        for member in self.classic.members.values() {
            topics.extend(self.topics_of(member)?);
        }
        Some(topics)
    }

    /// A consumer names the same topics for each of its protocols.
    fn topics_of(&self, member: &ClassicMemberRecord) -> Option<BTreeSet<TopicName>> {
        let protocol = member.protocols.first()?;
        if !self.has_classic_consumers() {
            return None;
        }
        consumer_protocol::subscribed_topics(&protocol.metadata)
    }

    fn has_classic_consumers(&self) -> bool {
        self.head.classic.as_ref().is_some_and(|classic| classic.protocol_type == consumer_protocol::PROTOCOL_TYPE)
    }

    /// Derives the rest of the state after the members' records were loaded.
    pub(super) fn classic_loaded(&mut self, ctx: &mut Context<'_>) {
        let members: Vec<_> = self.classic.members.iter().map(|(id, member)| (id.clone(), member.clone())).collect();
        for (id, member) in members {
            if let Some(instance) = member.instance_id {
                self.classic.instances.insert(instance, id.clone());
            }
            self.note_classic_request(ctx, &id);
        }
        if self.head.classic.is_none() || self.head.rebalance_due {
            self.prepare(ctx);
        }
    }

    /// Removes the classic members if a damaged log has members of both protocols.
    pub(super) fn remove_classic_members(&mut self) {
        let ids: Vec<_> = self.classic.members.keys().cloned().collect();
        ids.iter().for_each(|id| drop(self.classic.members.remove(id)));
        self.head.classic = None;
    }

    /// Whether the member exists and owns the instance id.
    fn classic_known(&self, member: &MemberId, instance: Option<&InstanceId>) -> Result<(), KafkaMemberError> {
        let current = instance.and_then(|instance| self.classic.instances.get(instance));
        if let (Some(instance), Some(current)) = (instance, current)
            && current != member
        {
            return Err(KafkaMemberError::FencedInstance { instance_id: instance.clone() });
        }
        if self.classic.members.contains(member) {
            Ok(())
        } else {
            Err(KafkaMemberError::UnknownMember(member.clone()))
        }
    }

    fn classic_check(&self, caller: &KafkaCaller) -> Result<(), KafkaMemberError> {
        self.classic_known(&caller.member_id, caller.instance_id.as_ref())?;
        let generation = self.head.generation;
        if caller.generation == generation { Ok(()) } else { Err(KafkaMemberError::IllegalGeneration(generation)) }
    }

    fn is_classic_leader(&self, member: &MemberId) -> bool {
        self.head.classic.as_ref().is_some_and(|classic| classic.leader.as_ref() == Some(member))
    }

    /// Notes a request of a member.
    fn note_classic_request(&mut self, ctx: &Context<'_>, member: &MemberId) {
        self.classic.last_requests.insert(member.clone(), ctx.now.tick);
        self.set_classic_timer(member);
    }

    /// Sets the time at which a silent member is removed. A member does not expire while its request waits.
    fn set_classic_timer(&mut self, member: &MemberId) {
        let waits = self.classic.joins.contains_key(member) || self.classic.syncs.contains_key(member);
        let record = self.classic.members.get(member).expect("only members are watched");
        let end = after(self.classic.last_requests[member], record.session_timeout_ms);
        self.timers.set(&Timer::ClassicMember(member.clone()), (!waits).then_some(end));
    }

    pub(super) fn remove_classic_member(&mut self, ctx: &mut Context<'_>, member: &MemberId) {
        self.remove_classic_record(ctx, member, &KafkaMemberError::UnknownMember(member.clone()));
        if self.classic.members.is_empty() {
            self.last_classic_member_left(ctx);
            return;
        }
        self.prepare_if_not_yet(ctx);
    }

    /// Removes a member and rejects its waiting requests.
    fn remove_classic_record(
        &mut self,
        ctx: &mut Context<'_>,
        member: &MemberId,
        why: &KafkaMemberError,
    ) -> Option<ClassicMemberRecord> {
        if let Some(token) = self.classic.joins.remove(member) {
            respond_join(ctx, token, Err(why.clone()));
        }
        if let Some(token) = self.classic.syncs.remove(member) {
            respond_sync(ctx, token, Err(why.clone()));
        }
        self.timers.set(&Timer::ClassicMember(member.clone()), None);
        self.classic.last_requests.remove(member);
        self.classic.module.denied.remove(member);
        let record = self.classic.members.remove(member)?;
        if let Some(instance) = &record.instance_id {
            self.classic.instances.remove(instance);
        }
        Some(record)
    }

    fn last_classic_member_left(&mut self, ctx: &mut Context<'_>) {
        self.classic.phase = Phase::Stable;
        self.head.classic = None;
        self.forget_module();
        self.timers.set(&Timer::ClassicPhase, None);
        self.last_member_left(ctx);
    }
}

fn respond_sync(ctx: &mut Context<'_>, token: u64, result: Result<Bytes, KafkaMemberError>) {
    ctx.responses.push(ClassicResponse { token, result: ClassicResult::Sync(result) });
}

fn respond_join(ctx: &mut Context<'_>, token: u64, result: Result<ClassicJoined, KafkaMemberError>) {
    ctx.responses.push(ClassicResponse { token, result: ClassicResult::Join(result) });
}
