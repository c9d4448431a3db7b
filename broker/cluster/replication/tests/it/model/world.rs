//! The state of the model and its steps: one partition, its nodes, the images of the metadata, and messages on their
//! way.
//!
//! Raft is not modelled: commands apply in one order, and each node learns the images late and may skip some.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use levada_model::{Incarnation, LeaderEpoch, NodeId, Tick, TopicId};
use levada_replication::{
    ClusterTiming, Controller, Departure, Fetch, IsrProposal, Membership, Nodes, PartitionImage, ReplicaChange,
    RowView, TopicRows, TopicRules,
};
use uuid::Uuid;

use super::replica::{Record, Replica, Response, Role, index};
use crate::support::{node_mut, nodes};

/// Rounds without faults after which all replicas must be in sync.
const HEALING_ROUNDS: usize = 20;

/// A broken guarantee.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub(super) enum Violation {
    /// An in-sync or eligible replica lacks a committed record, or a node serves another record at its offset.
    CommittedRecordLost,
    /// Two nodes lead in one epoch.
    TwoLeaders,
    /// A follower must cut below its high watermark, without an unclean election.
    CutBelowHighWatermark,
    /// A replica has the records of a transaction, and has missed its marker.
    MarkerMissed,
    /// The newest leader is settled, and does not return all committed records.
    SettledTooEarly,
    /// A record of an earlier epoch is committed that a final leader did not have.
    RecordReturned,
    /// A leader takes its sound log for an old copy.
    FalseAlarm,
    /// Without faults, the replicas do not get in sync, the log is not committed, or the leader does not become final.
    NoRecovery,
}

/// What the controller finds when it reacts.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Occasion {
    Routine,
    /// The wait before it replaces the replicas of dead nodes is over.
    DeadTooLong,
}

/// What can happen. Its number is a node, a message, or a value.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Step {
    Append,
    Sync,
    Compact,
    SendFetch,
    /// A fetch and its response, without a delay.
    Replicate,
    Propose,
    LearnNext,
    LearnLatest,
    Kill,
    PowerCut,
    Register,
    FindDamage,
    Deliver,
    /// Delivers a message and keeps it, to arrive again.
    Repeat,
    Lose,
    /// The controller takes a node for dead, whether it is or not.
    EndNode,
    Control,
    PassTime,
    Reassign,
    ElectUnclean,
    Drain,
    Remove,
    SetMinimum,
    SetFactor,
    /// All nodes but this one do their work, without a delay.
    WorkWithout,
    Heal,
}

#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub(super) struct Image {
    pub(super) row: Arc<PartitionImage>,
    rules: TopicRules,
    nodes: Nodes,
}

#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub(super) enum Message {
    Fetch(NodeId, Fetch),
    Response(Response),
    AlterIsr(u64, IsrProposal),
    ChangeReplicas(u64, ReplicaChange),
    Resign(u64, NodeId),
}

#[derive(Clone, Debug, Default, PartialEq, Eq, Hash)]
pub(super) struct World {
    images: Vec<Arc<Image>>,
    pub(super) replicas: Vec<Replica>,
    pub(super) network: Vec<Message>,
    now: Tick,
    pub(super) appended: u8,
    /// Whether clients ask each leader to become final.
    pub(super) requests_final: bool,
    /// The node whose log was replaced by an old copy.
    restored: Option<NodeId>,
    /// The ids below any high watermark since each unclean election.
    committed: BTreeMap<Option<LeaderEpoch>, Vec<u8>>,
    leaders: BTreeMap<LeaderEpoch, NodeId>,
    /// Each final leader: the last unclean election, its epoch, and its number of records from earlier epochs.
    final_leaders: BTreeSet<(Option<LeaderEpoch>, LeaderEpoch, usize)>,
    pub(super) violation: Option<Violation>,
}

impl Image {
    fn view(&self) -> RowView<'_> {
        RowView { row: &self.row, rules: self.rules, nodes: &self.nodes }
    }
}

impl World {
    pub(super) fn new(node_count: u32, rules: TopicRules) -> Self {
        let nodes = nodes(node_count);
        let row = Arc::new(PartitionImage::new(nodes.0.keys().copied().take(rules.factor()).collect(), &nodes));
        let image = Image { row, rules, nodes };
        let replicas = image.nodes.0.keys().map(|&id| {
            let is_page_cache = rules.is_page_cache;
            let mut replica = Replica { id, incarnation: Incarnation(1), is_page_cache, ..Replica::default() };
            replica.follow_image(image.view(), Tick(0));
            replica.sync();
            replica
        });
        Self { replicas: replicas.collect(), images: vec![Arc::new(image)], ..Self::default() }
    }

    /// Two records are committed, all nodes lose power, and one of them gets an old log with this number of records.
    pub(super) fn with_old_log(mut self, number: usize, records: usize) -> Self {
        for _ in 0..2 {
            self.step(Step::Append, 0);
            (0..2).for_each(|_| self.work(None));
        }
        self.replicas[number].synced = records;
        self.replicas.iter_mut().for_each(|replica| replica.stop(true));
        Self { restored: Some(self.replicas[number].id), ..self }
    }

    pub(super) fn image(&self) -> &Image {
        self.images.last().expect("there is a first image")
    }

    /// Makes a step, if it is possible, and checks the guarantees.
    pub(super) fn step(&mut self, step: Step, number: usize) {
        let id = NodeId(number as u32 + 1);
        let value = Some(number as u32).filter(|value| *value > 0);
        match step {
            Step::Deliver | Step::Repeat | Step::Lose if number >= self.network.len() => (),
            // An old log is safe only while its leader waits for the replicas that have the records.
            Step::FindDamage
            | Step::EndNode
            | Step::PassTime
            | Step::Reassign
            | Step::Drain
            | Step::SetFactor
            | Step::Control
                if self.restored.is_some() => {}
            Step::Deliver => {
                let message = self.network.remove(number);
                self.deliver(message);
            }
            Step::Repeat => self.deliver(self.network[number].clone()),
            Step::Lose => drop(self.network.remove(number)),
            Step::Control => self.control(match number {
                0 => Occasion::DeadTooLong,
                _ => Occasion::Routine,
            }),
            Step::PassTime => self.now.0 += ClusterTiming::default().replica_lag_ms,
            Step::SetMinimum => self.apply(|image| {
                image.rules.min_insync_replicas = value;
                Some(image.view().change_minimum())
            }),
            Step::SetFactor => self.apply(|image| {
                image.rules.replication_factor = value;
                None
            }),
            Step::WorkWithout => self.work(Some(number)),
            Step::Heal => self.heal(),
            _ if !self.image().nodes.is_member(id) => (),
            Step::Register => self.register(number),
            Step::EndNode | Step::Reassign | Step::ElectUnclean | Step::Drain | Step::Remove => self.decide(step, id),
            _ if self.replicas[number].is_down => (),
            _ => self.step_node(step, number),
        }
        self.check();
    }

    fn step_node(&mut self, step: Step, number: usize) {
        let replica = &mut self.replicas[number];
        let latest = self.images.len() - 1;
        let row = &self.images[replica.image].row;
        match (step, &mut replica.role) {
            (Step::Append, Role::Leader(leader)) if !leader.is_comparing() => {
                self.appended += 1;
                replica.log.push(Record { epoch: leader.epoch(), id: self.appended, is_compacted: false });
                replica.is_syncing = true;
            }
            (Step::Sync, _) if replica.is_syncing => replica.sync(),
            (Step::Compact, _) => replica.compact(),
            (Step::SendFetch | Step::Replicate, _) => {
                let earlier = self.network.len();
                self.network.extend(row.leader.and_then(|leader| Some(Message::Fetch(leader, replica.begin_fetch()?))));
                if step == Step::Replicate {
                    self.deliver_from(earlier);
                }
            }
            (Step::Propose, Role::Leader(leader)) if leader.lacks_committed() && row.can_resign(replica.id) => {
                replica.role = Role::Resigning(row.leader_epoch);
            }
            (Step::Propose, Role::Leader(leader)) => {
                if self.requests_final {
                    leader.request_final();
                }
                let proposal = leader.propose(self.now, &ClusterTiming::default());
                self.network.extend(proposal.map(|(version, proposal)| match proposal.unclean_election(row) {
                    Some(change) => Message::ChangeReplicas(version, change),
                    None => Message::AlterIsr(version, proposal),
                }));
            }
            (Step::Propose, Role::Resigning(_)) => self.network.push(Message::Resign(row.version, replica.id)),
            (Step::FindDamage, Role::Leader(_) | Role::Follower(_)) if row.can_resign(replica.id) => {
                replica.role = Role::Resigning(row.leader_epoch);
            }
            (Step::LearnNext | Step::LearnLatest, _) if replica.image < latest => {
                replica.image = if step == Step::LearnNext { replica.image + 1 } else { latest };
                replica.follow_image(self.images[replica.image].view(), self.now);
            }
            (Step::Kill | Step::PowerCut, _) => replica.stop(step == Step::PowerCut),
            _ => (),
        }
    }

    /// A verdict of the controller, or a request of an operator.
    fn decide(&mut self, step: Step, id: NodeId) {
        let Image { row, nodes, .. } = self.image().clone();
        match step {
            Step::EndNode if nodes.is_live(id) => self.apply(|image| {
                node_mut(&mut image.nodes, id).is_live = false;
                image.view().depart(id, Departure::Intact)
            }),
            Step::Drain => self.apply(|image| {
                let membership = if nodes.is_draining(id) { Membership::Active } else { Membership::Draining };
                node_mut(&mut image.nodes, id).membership = membership;
                None
            }),
            Step::Remove if !nodes.accepts_work(id) && row.can_resign(id) => self.apply(|image| {
                let node = node_mut(&mut image.nodes, id);
                (node.is_live, node.membership) = (false, Membership::Removed);
                image.view().remove_replica(id)
            }),
            Step::Reassign => {
                let others = row.replicas.iter().copied().filter(|node| *node != id);
                let target = others.take(self.image().rules.factor() - 1).chain([id]).collect();
                self.deliver(Message::ChangeReplicas(row.version, ReplicaChange::Reassign(target)));
            }
            Step::ElectUnclean => {
                let change = self.image().view().unclean_candidate().map(ReplicaChange::ElectUnclean);
                self.network.extend(change.map(|change| Message::ChangeReplicas(row.version, change)));
            }
            _ => (),
        }
    }

    fn control(&mut self, occasion: Occasion) {
        let replace_dead_ms = u64::from(occasion != Occasion::DeadTooLong);
        let timing = ClusterTiming { preferred_leader_ms: 0, replace_dead_ms, ..ClusterTiming::default() };
        let Image { row, rules, nodes } = self.image();
        let topic = TopicRows { id: TopicId(Uuid::nil()), rules: *rules, partitions: std::slice::from_ref(row) };
        let mut controller = Controller::new(timing);
        let entries = controller.react(nodes, &topic.partitions.iter().map(|row| &**row).collect(), &[topic], self.now);
        self.network.extend(entries.into_iter().map(|entry| Message::ChangeReplicas(entry.version, entry.change)));
    }

    fn register(&mut self, number: usize) {
        let Replica { id, is_down, has_lost_power, .. } = self.replicas[number];
        if !is_down && self.image().nodes.is_live(id) {
            return;
        }
        self.apply(|image| {
            let node = node_mut(&mut image.nodes, id);
            (node.is_live, node.incarnation) = (true, Incarnation(node.incarnation.0 + 1));
            image.view().depart(id, if has_lost_power { Departure::UnsyncedLost } else { Departure::Intact })
        });
        let replica = &mut self.replicas[number];
        (replica.is_down, replica.has_lost_power) = (false, false);
        replica.incarnation.0 += 1;
        self.step_node(Step::LearnLatest, number);
    }

    fn deliver(&mut self, message: Message) {
        match message {
            Message::Fetch(leader, fetch) => {
                let response = self.replicas[leader.0 as usize - 1].answer(fetch, self.now);
                self.network.extend(response.map(Message::Response));
            }
            Message::Response(response) => {
                let is_possible = self.replicas[response.fetch.node.0 as usize - 1].receive(&response);
                self.require(is_possible, Violation::CutBelowHighWatermark);
            }
            Message::AlterIsr(version, proposal) => self.apply(|image| image.view().alter_isr(version, &proposal)),
            Message::ChangeReplicas(version, change) => {
                self.apply(|image| image.view().change_replicas(version, &change))
            }
            Message::Resign(version, node) => self.apply(|image| image.view().resign(version, node)),
        }
    }

    /// Delivers the messages from this place on, and those that they cause.
    fn deliver_from(&mut self, first: usize) {
        while self.network.len() > first {
            self.step(Step::Deliver, first);
        }
    }

    fn apply(&mut self, command: impl FnOnce(&mut Image) -> Option<PartitionImage>) {
        let mut image = self.image().clone();
        if let Some(row) = command(&mut image) {
            image.row = Arc::new(row);
        }
        if image != *self.image() {
            self.images.push(Arc::new(image));
        }
    }

    fn work(&mut self, except: Option<usize>) {
        let earlier = self.network.len();
        for step in [Step::LearnLatest, Step::Sync, Step::Replicate, Step::Propose] {
            (0..self.replicas.len())
                .filter(|number| Some(*number) != except)
                .for_each(|number| self.step(step, number));
        }
        self.control(Occasion::Routine);
        self.deliver_from(earlier);
    }

    fn heal(&mut self) {
        for number in 0..self.replicas.len() {
            if self.image().nodes.is_draining(self.replicas[number].id) {
                self.step(Step::Drain, number);
            }
            self.step(Step::Register, number);
        }
        let has_recovered = (0..HEALING_ROUNDS).any(|_| {
            self.work(None);
            self.is_healthy()
        });
        self.require(has_recovered, Violation::NoRecovery);
    }

    fn is_healthy(&self) -> bool {
        let Image { row, rules, nodes } = self.image();
        let mut replicas = self.replicas.iter().filter(|replica| row.replicas.contains(&replica.id));
        row.leader.is_some()
            && row.isr == row.replicas
            && !row.is_reassigning()
            && row.replicas.len() == rules.factor().min(nodes.members().count())
            && replicas.all(|replica| {
                let is_final = replica.leader().is_none_or(|leader| leader.is_final() || !self.requests_final);
                replica.high_watermark == replica.end() && is_final
            })
    }

    fn check(&mut self) {
        (0..self.replicas.len()).for_each(|number| self.note_commits(number));
        let row = &self.image().row;
        let committed = self.committed.get(&row.unclean).map_or(&[][..], Vec::as_slice);
        let found = self.replicas.iter().find_map(|replica| {
            let is_restored = self.restored == Some(replica.id);
            // After a power cut a node does nothing before its registration takes it out of both lists.
            let may_lack = (replica.is_page_cache && replica.has_lost_power) || is_restored;
            let has_all = replica.safe().len() >= committed.len() && agrees(&replica.log, committed);
            let is_settled = replica.leader().is_some_and(|leader| {
                leader.epoch() == row.leader_epoch && leader.is_settled(self.now, &ClusterTiming::default())
            });
            if row.has_committed(replica.id) && !has_all && !may_lack {
                Some(Violation::CommittedRecordLost)
            } else if is_settled && index(replica.high_watermark) < committed.len() {
                Some(Violation::SettledTooEarly)
            } else if !is_restored && replica.leader().is_some_and(|leader| leader.lacks_committed()) {
                Some(Violation::FalseAlarm)
            } else {
                let has_missed =
                    replica.log.chunks(2).any(|pair| !pair[0].is_compacted && pair[pair.len() - 1].is_compacted);
                has_missed.then_some(Violation::MarkerMissed)
            }
        });
        self.violation = self.violation.or(found);
    }

    /// Notes what a leader commits, and checks what a node serves.
    fn note_commits(&mut self, number: usize) {
        let replica = &mut self.replicas[number];
        replica.advance();
        let unclean = self.images[replica.image].row.unclean;
        let served = &replica.log[..index(replica.high_watermark)];
        let committed = self.committed.entry(unclean).or_default();
        let mut is_only_leader = true;
        let mut has_returned = false;
        if let Some(leader) = replica.leader() {
            is_only_leader = *self.leaders.entry(leader.epoch()).or_insert(replica.id) == replica.id;
            committed.extend(served.iter().skip(committed.len()).map(|record| record.id));
            if leader.is_final() {
                let earlier = replica.log.partition_point(|record| record.epoch < leader.epoch());
                self.final_leaders.insert((unclean, leader.epoch(), earlier));
            }
            has_returned = self.final_leaders.iter().any(|&(since, epoch, earlier)| {
                since == unclean && served.get(earlier).is_some_and(|record| record.epoch < epoch)
            });
        } else if served.last().map(|record| record.epoch) < unclean {
            // It has not yet cut what an unclean election has lost.
            return;
        }
        let is_committed = served.len() <= committed.len() && agrees(served, committed);
        self.require(is_only_leader, Violation::TwoLeaders);
        self.require(is_committed, Violation::CommittedRecordLost);
        self.require(!has_returned, Violation::RecordReturned);
    }

    fn require(&mut self, holds: bool, violation: Violation) {
        if !holds {
            self.violation.get_or_insert(violation);
        }
    }
}

/// Whether both have the same records as far as both reach.
fn agrees(log: &[Record], ids: &[u8]) -> bool {
    log.iter().zip(ids).all(|(record, id)| record.id == *id)
}
