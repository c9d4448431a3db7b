//! Rebalances of classic groups: members join, a generation begins, the leader sends the assignments.

use std::collections::{BTreeMap, BTreeSet};

use bytes::Bytes;
use levada_model::{CollectTree, InstanceId, MemberId, limits};

use super::module::Assignments;
use super::{Phase, respond_join, respond_sync};
use crate::group::members::cut_client;
use crate::group::{Context, Group, Timer};
use crate::records::{ClassicMemberRecord, ClassicState};
use crate::timers::after;
use crate::{ClassicJoin, ClassicJoined, ClassicPeer, KafkaMemberError};

impl Group {
    /// A member joins, or joins again. The response may come with a later step.
    pub(crate) fn classic_join(&mut self, ctx: &mut Context<'_>, join: ClassicJoin) {
        let token = join.token;
        if let Err(error) = self.try_classic_join(ctx, join) {
            respond_join(ctx, token, Err(error));
        }
    }

    fn try_classic_join(&mut self, ctx: &mut Context<'_>, join: ClassicJoin) -> Result<(), KafkaMemberError> {
        self.check_protocols(&join)?;
        if let Some(member) = &join.member_id {
            self.classic_known(member, join.instance_id.as_ref())?;
            let member = member.clone();
            self.join_again(ctx, member, join);
            return Ok(());
        }
        let before = join.instance_id.as_ref().and_then(|instance| self.classic.instances.get(instance)).cloned();
        if let Some((before, instance)) = before.zip(join.instance_id.clone()) {
            self.classic_take_over(ctx, &before, instance, join);
            return Ok(());
        }
        if self.classic.members.len() >= limits::GROUP_MEMBERS_MAX {
            return Err(KafkaMemberError::GroupFull { limit: limits::GROUP_MEMBERS_MAX });
        }
        let first = self.classic.members.is_empty();
        let id = join.new_id.clone();
        let classic = ClassicState { protocol_type: join.protocol_type.clone(), protocol: None, leader: None };
        self.insert_classic(ctx, &id, &join, Bytes::new());
        self.classic.joins.insert(id.clone(), join.token);
        self.set_classic_timer(&id);
        if first {
            self.head.empty_since = None;
            self.head.classic = Some(classic);
            self.forget_module();
            self.timers.set(&Timer::Expiry, None);
            self.gather(ctx);
        } else {
            self.prepare_if_not_yet(ctx);
        }
        Ok(())
    }

    /// Checks that the group has no members of the other protocol, and that all members share a protocol.
    fn check_protocols(&self, join: &ClassicJoin) -> Result<(), KafkaMemberError> {
        let of_this_kind = self.members.is_empty() && !join.protocols.is_empty() && !join.protocol_type.is_empty();
        let same_type = self
            .head
            .classic
            .as_ref()
            .is_none_or(|classic| classic.protocol_type.is_empty() || classic.protocol_type == join.protocol_type);
        let mut others = Vec::new();
        for (id, member) in self.classic.members.iter() {
            let is_same = join.member_id.as_ref() == Some(id)
                || (join.instance_id.is_some() && join.instance_id == member.instance_id);
            if !is_same {
                others.push(member);
            }
        }
        let protocols = others.iter().flat_map(|member| &member.protocols).chain(&join.protocols);
        let limit = limits::CLASSIC_GROUP_BYTES_MAX;
        if protocols.map(|protocol| protocol.name.len() + protocol.metadata.len()).sum::<usize>() > limit {
            return Err(KafkaMemberError::SubscriptionsFull(format!("a group has at most {limit} bytes of metadata")));
        }
        let is_shared =
            join.protocols.iter().any(|protocol| others.iter().all(|member| member.metadata(&protocol.name).is_some()));
        let distinct = join.protocols.iter().map(|protocol| &protocol.name).collect_tree::<BTreeSet<_>>().len();
        if of_this_kind && same_type && is_shared && distinct == join.protocols.len() {
            Ok(())
        } else {
            Err(KafkaMemberError::InconsistentProtocol)
        }
    }

    /// A member joins again with its id.
    fn join_again(&mut self, ctx: &mut Context<'_>, id: MemberId, join: ClassicJoin) {
        let old = self.classic.members.get(&id).expect("just checked").clone();
        let changed = old.protocols != join.protocols;
        self.insert_classic(ctx, &id, &join, old.assignment);
        let is_current = match self.classic.phase {
            Phase::Gathering | Phase::Preparing => false,
            // The response to its join was lost.
            Phase::Completing => !changed,
            // The leader joins again if it wants another assignment.
            Phase::Stable => !changed && !self.is_classic_leader(&id),
        };
        if is_current {
            let joined = self.classic_joined(&id);
            return respond_join(ctx, join.token, Ok(joined));
        }
        self.wait_to_join(ctx, id, join.token);
    }

    /// A member replaces the one with the same instance id. With the same protocols, nothing changes for the others of
    /// a stable group.
    fn classic_take_over(
        &mut self,
        ctx: &mut Context<'_>,
        before: &MemberId,
        instance_id: InstanceId,
        join: ClassicJoin,
    ) {
        let led = self.is_classic_leader(before);
        let old = self.remove_classic_record(ctx, before, &KafkaMemberError::FencedInstance { instance_id });
        let old = old.expect("an instance id belongs to a member");
        let id = join.new_id.clone();
        // As in Kafka, the metadata may differ: that of a consumer contains the partitions that its process owned.
        let same = old
            .protocols
            .iter()
            .map(|protocol| &protocol.name)
            .eq(join.protocols.iter().map(|protocol| &protocol.name));
        // A module must learn of other topics, because no leader compares them with the assignment. And its
        // stored assignment would reveal a topic that this member may not describe.
        let suits_module =
            self.head.assignor.is_none() || (self.topics_of(&old) == Some(join.topics()) && !join.has_hidden_topic);
        self.insert_classic(ctx, &id, &join, old.assignment);
        if led && let Some(classic) = &mut self.head.classic {
            classic.leader = Some(id.clone());
        }
        if self.classic.phase == Phase::Stable && same && suits_module {
            let joined = self.classic_joined(&id);
            return respond_join(ctx, join.token, Ok(joined));
        }
        self.wait_to_join(ctx, id, join.token);
    }

    fn wait_to_join(&mut self, ctx: &mut Context<'_>, id: MemberId, token: u64) {
        if let Some(earlier) = self.classic.joins.insert(id.clone(), token) {
            // The client has sent its request again on another connection.
            respond_join(ctx, earlier, Err(KafkaMemberError::RebalanceInProgress));
        }
        self.set_classic_timer(&id);
        self.prepare_if_not_yet(ctx);
    }

    fn insert_classic(&mut self, ctx: &Context<'_>, id: &MemberId, join: &ClassicJoin, assignment: Bytes) {
        let record = ClassicMemberRecord {
            instance_id: join.instance_id.clone(),
            client: cut_client(join.client.clone()),
            host: cut_client(join.host.clone()),
            principal: join.principal.clone(),
            session_timeout_ms: join.session_timeout_ms,
            rebalance_timeout_ms: join.rebalance_timeout_ms,
            protocols: join.protocols.clone(),
            assignment,
        };
        let metadata: usize = record.protocols.iter().map(|protocol| protocol.metadata.len()).sum();
        assert!(metadata <= limits::CLASSIC_METADATA_BYTES_MAX, "the caller limits metadata");
        if let Some(instance) = &record.instance_id {
            self.classic.instances.insert(instance.clone(), id.clone());
        }
        if join.has_hidden_topic {
            self.classic.module.denied.insert(id.clone());
        } else {
            self.classic.module.denied.remove(id);
        }
        if self.classic.members.get(id) != Some(&record) {
            self.classic.members.insert(id.clone(), record);
        }
        self.note_classic_request(ctx, id);
    }
}

impl Group {
    /// The first member has joined: waits for more members.
    pub(super) fn gather(&mut self, ctx: &Context<'_>) {
        self.classic.phase = Phase::Gathering;
        self.head.rebalance_due = true;
        let at = after(ctx.now.tick, ctx.options.initial_rebalance_delay_ms);
        self.timers.set(&Timer::ClassicPhase, Some(at));
    }

    /// Starts a rebalance: all members must join again. Rejects the syncs that wait for the leader.
    pub(super) fn prepare(&mut self, ctx: &mut Context<'_>) {
        self.classic.phase = Phase::Preparing;
        self.classic.module.cancel_task();
        self.head.rebalance_due = true;
        for (member, token) in std::mem::take(&mut self.classic.syncs) {
            respond_sync(ctx, token, Err(KafkaMemberError::RebalanceInProgress));
            self.note_classic_request(ctx, &member);
        }
        self.start_phase_timer(ctx);
        self.complete_if_all_joined(ctx);
    }

    pub(super) fn prepare_if_not_yet(&mut self, ctx: &mut Context<'_>) {
        match self.classic.phase {
            Phase::Stable | Phase::Completing => self.prepare(ctx),
            Phase::Gathering | Phase::Preparing => self.complete_if_all_joined(ctx),
        }
    }

    pub(super) fn complete_if_all_joined(&mut self, ctx: &mut Context<'_>) {
        let all = self.classic.members.keys().all(|member| self.classic.joins.contains_key(member));
        if self.classic.phase == Phase::Preparing && all {
            self.begin_generation(ctx);
        }
    }

    /// The time of a phase is over.
    pub(in crate::group) fn classic_phase_ended(&mut self, ctx: &mut Context<'_>) {
        if self.classic.module.has_task() {
            return self.module_timed_out(ctx);
        }
        let late = match self.classic.phase {
            Phase::Gathering | Phase::Preparing => self.late(&self.classic.joins),
            Phase::Completing => self.late(&self.classic.syncs),
            // No member has started the second round of a cooperative rebalance.
            Phase::Stable => return self.prepare(ctx),
        };
        for member in late {
            self.remove_classic_record(ctx, &member, &KafkaMemberError::UnknownMember(member.clone()));
        }
        if self.classic.members.is_empty() {
            self.last_classic_member_left(ctx);
        } else if self.classic.phase == Phase::Completing {
            // The leader or another member has not asked for its assignment.
            self.prepare(ctx);
        } else if self.classic.joins.is_empty() {
            // Only static members are missing, and their sessions have not ended: waits for them.
            self.start_phase_timer(ctx);
        } else {
            self.begin_generation(ctx);
        }
    }

    /// The response to a member's join.
    pub(super) fn classic_joined(&self, member: &MemberId) -> ClassicJoined {
        let classic = self.head.classic.clone().unwrap_or_default();
        let protocol = classic.protocol.unwrap_or_default();
        let leader = classic.leader;
        let is_leader = leader.as_ref() == Some(member);
        let mut members = Vec::new();
        if is_leader {
            for (id, peer) in self.classic.members.iter() {
                members.push(ClassicPeer {
                    member_id: id.clone(),
                    instance_id: peer.instance_id.clone(),
                    metadata: peer.metadata(&protocol).cloned().unwrap_or_default(),
                });
            }
        }
        let leader = leader.unwrap_or_else(|| member.clone());
        let generation = self.head.generation;
        let skip_assignment = is_leader && self.classic.phase == Phase::Stable;
        ClassicJoined { member_id: member.clone(), generation, protocol, leader, members, skip_assignment }
    }

    /// Stores the assignments and sends them to the members. Members that the leader left out get an empty one.
    pub(super) fn take_assignments(&mut self, ctx: &mut Context<'_>, mut assignments: Assignments) {
        let ids: Vec<_> = self.classic.members.keys().cloned().collect();
        for id in ids {
            let assignment = assignments.remove(&id).unwrap_or_default();
            assert!(assignment.len() <= limits::CLASSIC_METADATA_BYTES_MAX, "the caller limits assignments");
            self.classic.members.get_mut(&id).expect("a member").assignment = assignment;
        }
        self.classic.phase = Phase::Stable;
        self.head.rebalance_due = false;
        self.timers.set(&Timer::ClassicPhase, None);
        for (member, token) in std::mem::take(&mut self.classic.syncs) {
            let assignment = self.classic.members.get(&member).expect("only members wait").assignment.clone();
            respond_sync(ctx, token, Ok(assignment));
            self.note_classic_request(ctx, &member);
        }
    }

    fn start_phase_timer(&mut self, ctx: &Context<'_>) {
        let longest = self.classic.members.values().map(|member| member.rebalance_timeout_ms).max();
        let at = after(ctx.now.tick, longest.expect("the group has members"));
        self.timers.set(&Timer::ClassicPhase, Some(at));
    }

    /// Members that are not static and have no waiting request.
    fn late(&self, waiting: &BTreeMap<MemberId, u64>) -> Vec<MemberId> {
        let members = self.classic.members.iter();
        let late = members.filter(|(id, member)| member.instance_id.is_none() && !waiting.contains_key(*id));
        late.map(|(id, _)| id.clone()).collect()
    }

    /// Begins a generation, once all expected members have joined.
    fn begin_generation(&mut self, ctx: &mut Context<'_>) {
        self.head.generation = self.head.generation.next(ctx.now.time.latest);
        let protocol = self.choose_protocol();
        let joins = std::mem::take(&mut self.classic.joins);
        self.classic.module.absent =
            self.classic.members.keys().filter(|id| !joins.contains_key(*id)).cloned().collect();
        let classic = self.head.classic.get_or_insert_default();
        let leader = classic.leader.take().filter(|leader| joins.contains_key(leader));
        classic.leader = leader.or_else(|| joins.keys().next().cloned());
        classic.protocol = Some(protocol);
        self.classic.phase = Phase::Completing;
        self.start_phase_timer(ctx);
        for (member, token) in joins {
            let joined = self.classic_joined(&member);
            respond_join(ctx, token, Ok(joined));
            self.note_classic_request(ctx, &member);
        }
    }

    /// The protocol that most members prefer, of those that all members share. Of several the first by name.
    fn choose_protocol(&self) -> String {
        let members: Vec<_> = self.classic.members.values().collect();
        let mut votes: BTreeMap<&str, usize> = BTreeMap::new();
        for member in &members {
            let mut shared = member.protocols.iter().map(|protocol| protocol.name.as_str());
            let preferred = shared.find(|name| members.iter().all(|member| member.metadata(name).is_some()));
            *votes.entry(preferred.expect("a join is rejected if no protocol is shared")).or_default() += 1;
        }
        let most = votes.values().max().copied();
        let chosen = votes.iter().find(|(_, count)| Some(**count) == most).expect("the group has members");
        (*chosen.0).to_owned()
    }
}
