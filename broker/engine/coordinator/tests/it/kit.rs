//! A coordinator with a clock, topics and a log. After each step the compacted log must be exactly the coordinator's
//! state.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use bytes::Bytes;
use levada_coordinator::{
    AddOffsetsError, AssignTask, ClassicResult, Committed, Coordinator, CoordinatorOptions, DeleteError, GroupState,
    GroupSummary, GroupView, JoinError, MarkerError, MemberCommit, MemberError, MemberView, NewMember, Now,
    OffsetsMarker, OwnedPartition, Producer, Refusal, StandaloneError, Start, Step, TopicInfo, TopicsView,
    TransactionOutcome,
};
use levada_extension::{Assignment, AssignorError, TopicPartition, native_assignor};
use levada_model::{
    GroupName, InstanceId, LeaderEpoch, MemberId, Offset, PartitionIndex, ProducerEpoch, ProducerId, Tick, Timestamp,
    TopicId, TopicName,
};
use uuid::Uuid;

use crate::log::{COMPACTIONS, Log};

pub(crate) const OPTIONS: CoordinatorOptions = CoordinatorOptions {
    initial_rebalance_delay_ms: 3_000,
    rebalance_interval_ms: 1_000,
    offsets_retention_ms: 120_000,
};

/// Topics that tests can change.
#[derive(Clone, Default)]
pub(crate) struct Topics {
    /// For each change, the topics that had the name before and after it.
    changes: Vec<Vec<TopicId>>,
    topics: BTreeMap<TopicName, TopicInfo>,
    /// The end of every partition.
    pub(crate) end: u64,
    /// The log start of every partition; `None` if retention has passed all offsets.
    pub(crate) log_start: Option<u64>,
    /// The active version of every assignor.
    pub(crate) module_version: Option<u32>,
}

impl Topics {
    /// Creates a topic, or changes its partitions.
    pub(crate) fn set(&mut self, name: &str, id: u128, partitions: u32) {
        let id = TopicId(Uuid::from_u128(id));
        let partitions = (0..partitions).map(PartitionIndex).collect();
        let old = self.topics.insert(topic(name), TopicInfo { id, partitions });
        self.changes.push(old.map(|old| old.id).into_iter().chain([id]).collect());
    }

    pub(crate) fn delete(&mut self, name: &str) {
        self.changes.push(self.topics.remove(&topic(name)).map(|old| old.id).into_iter().collect());
    }

    pub(crate) fn id(&self, name: &str) -> Option<u128> {
        self.topics.get(&topic(name)).map(|info| info.id.0.as_u128())
    }

    pub(crate) fn all(&self) -> BTreeMap<TopicName, Vec<TopicPartition>> {
        let mut all = BTreeMap::new();
        for (name, info) in &self.topics {
            let partitions = info.partitions.iter();
            let partitions = partitions.map(|index| TopicPartition { topic: info.id, partition: *index });
            all.insert(name.clone(), partitions.collect());
        }
        all
    }
}

impl TopicsView for Topics {
    fn version(&self) -> u64 {
        self.changes.len() as u64
    }

    fn changed_since(&self, version: u64) -> Option<Vec<TopicId>> {
        Some(self.changes.get(usize::try_from(version).ok()?..)?.concat())
    }

    fn topic(&self, name: &TopicName) -> Option<TopicInfo> {
        self.topics.get(name).cloned()
    }

    fn has(&self, id: TopicId) -> bool {
        self.topics.values().any(|info| info.id == id)
    }

    fn ends(&self, id: TopicId) -> Vec<(PartitionIndex, Offset)> {
        let partitions = self.topics.values().filter(|info| info.id == id).flat_map(|info| &info.partitions);
        partitions.map(|partition| (*partition, Offset(self.end))).collect()
    }

    fn retains(&self, _: TopicPartition, offset: Offset) -> bool {
        self.log_start.is_some_and(|start| start <= offset.0)
    }

    fn assignor_version(&self, _: &str) -> Option<u32> {
        self.module_version
    }
}

/// Who runs the assignors.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(crate) enum Answers {
    /// The coordinator's tasks are done at once.
    AtOnce,
    /// The test returns the results.
    ByHand,
}

/// A coordinator with one group.
pub(crate) struct World {
    pub(crate) coordinator: Coordinator,
    pub(crate) topics: Topics,
    pub(crate) answers: Answers,
    pub(crate) tasks: Vec<AssignTask>,
    /// The members that the last step named.
    pub(crate) changed: BTreeSet<MemberId>,
    /// Responses to classic members that no test has read yet, by token.
    pub(crate) replies: BTreeMap<u64, ClassicResult>,
    /// The number of records of the last step.
    pub(crate) written: usize,
    /// All records that were written.
    pub(crate) log: Log,
    /// The newest valid record of each key.
    visible: BTreeMap<Bytes, Bytes>,
    restarts: usize,
    options: CoordinatorOptions,
    tick: u64,
    wall: i64,
}

impl World {
    /// Topic `t`, with so many partitions.
    pub(crate) fn new(partitions: u32) -> Self {
        let mut topics = Topics::default();
        topics.set("t", 1, partitions);
        Self {
            coordinator: Coordinator::new(OPTIONS),
            topics,
            answers: Answers::AtOnce,
            tasks: Vec::new(),
            changed: BTreeSet::new(),
            replies: BTreeMap::new(),
            written: 0,
            log: Log::default(),
            visible: BTreeMap::new(),
            restarts: 0,
            options: OPTIONS,
            tick: 1_000_000,
            // Before 2020, so that the first generation is 1.
            wall: 1_500_000_000_000,
        }
    }

    pub(crate) fn now(&self) -> Now {
        Now { tick: Tick(self.tick), time: Timestamp(self.wall).into() }
    }

    /// Milliseconds since the start of the test's clock.
    pub(crate) fn tick(&self) -> Tick {
        Tick(self.tick)
    }

    /// Sets the time of day.
    pub(crate) fn set_wall(&mut self, wall: i64) {
        self.wall = wall;
    }

    /// Lets time pass, and does the pending work at its time.
    pub(crate) fn pass(&mut self, millis: u64) {
        let end = self.tick + millis;
        loop {
            let due = self.coordinator.next_due().map_or(end, |due| due.0.clamp(self.tick, end));
            self.wall += i64::try_from(due - self.tick).expect("short");
            self.tick = due;
            self.run();
            if self.tick == end && self.coordinator.next_due().is_none_or(|due| due.0 > end) {
                return;
            }
        }
    }

    /// Lets time pass without doing the pending work.
    pub(crate) fn advance(&mut self, millis: u64) {
        self.tick += millis;
        self.wall += i64::try_from(millis).expect("short");
    }

    /// Does the pending work.
    pub(crate) fn run(&mut self) {
        let step = self.coordinator.tick(self.now(), &self.topics);
        self.take(step);
    }

    pub(crate) fn join(&mut self, member: NewMember) -> Result<MemberView, JoinError> {
        let step = self.coordinator.join(self.now(), &self.topics, &group(), member);
        self.take(step)
    }

    /// Adds records that the coordinator reads at its next restart.
    pub(crate) fn prepend_log(&mut self, earlier: Log) {
        self.log.0.splice(..0, earlier.0);
        self.visible = self.log.visible();
    }

    /// A member joins with the usual time-outs.
    pub(crate) fn joins(&mut self, id: &str) {
        self.join(new_member(id)).expect("it may join");
    }

    /// Like [`joins`](Self::joins), but skips the check of the whole log, for groups of thousands.
    pub(crate) fn coordinator_join(&mut self, id: &str) {
        let step = self.coordinator.join(self.now(), &self.topics, &group(), new_member(id));
        self.log.append(&step);
        step.result.expect("it may join");
        for record in step.records {
            self.visible.insert(record.key, record.value.expect("nothing is removed"));
        }
    }

    pub(crate) fn poll(&mut self, id: &str) -> Result<MemberView, MemberError> {
        let step = self.coordinator.poll(self.now(), &group(), &member(id), false);
        self.take(step)
    }

    pub(crate) fn look(&mut self, id: &str) -> Result<MemberView, MemberError> {
        let step = self.coordinator.poll(self.now(), &group(), &member(id), true);
        self.take(step)
    }

    pub(crate) fn heartbeat(&mut self, id: &str) -> Result<MemberView, MemberError> {
        let step = self.coordinator.heartbeat(self.now(), &group(), &member(id));
        self.take(step)
    }

    pub(crate) fn leave(&mut self, id: &str) -> Result<(), MemberError> {
        let step = self.coordinator.leave(self.now(), &group(), &member(id));
        self.take(step)
    }

    /// Commits one partition of `t`: from a cursor with its epoch, or explicitly.
    pub(crate) fn commit(
        &mut self,
        id: &str,
        index: u32,
        offset: u64,
        epoch: Option<u32>,
    ) -> Result<Result<u64, Refusal>, MemberError> {
        self.commit_at(id, partition(index), offset, epoch)
    }

    /// Like [`commit`](Self::commit), for a partition of any topic.
    pub(crate) fn commit_at(
        &mut self,
        id: &str,
        partition: TopicPartition,
        offset: u64,
        epoch: Option<u32>,
    ) -> Result<Result<u64, Refusal>, MemberError> {
        let commit = MemberCommit {
            partition,
            offset: Offset(offset),
            leader_epoch: LeaderEpoch(0),
            epoch: epoch.map(levada_coordinator::AssignmentEpoch),
        };
        let step = self.coordinator.commit(self.now(), &group(), &member(id), vec![commit]);
        let mut answer = self.take(step)?;
        assert_eq!(answer.len(), 1);
        Ok(answer.remove(0).map(|committed| committed.offset.0))
    }

    pub(crate) fn commit_standalone(&mut self, index: u32, offset: u64) {
        let committed = committed(offset, self.now());
        self.commit_standalone_at(partition(index), committed).expect("no member is active");
    }

    /// Commits a partition of any topic as a standalone consumer.
    pub(crate) fn commit_standalone_at(
        &mut self,
        partition: TopicPartition,
        committed: Committed,
    ) -> Result<(), StandaloneError> {
        let commits = vec![(partition, committed)];
        let step = self.coordinator.commit_standalone(self.now(), &self.topics, &group(), commits);
        self.take(step)
    }

    pub(crate) fn delete(&mut self) -> Result<(), DeleteError> {
        let step = self.coordinator.delete(self.now(), &group());
        self.take(step)
    }

    /// Returns the result of the oldest task.
    pub(crate) fn answer(&mut self, answer: Result<Assignment, AssignorError>) {
        let task = self.tasks.remove(0);
        let step = self.coordinator.assigned(self.now(), &task.group, task.token, answer);
        self.take(step);
    }

    /// Returns a result for an unknown task.
    pub(crate) fn answer_wrongly(&mut self) {
        let step = self.coordinator.assigned(self.now(), &group(), u64::MAX, Ok(Vec::new()));
        self.take(step);
        assert_eq!(self.written, 0);
    }

    /// Returns the result of the built-in assignor for the oldest task.
    pub(crate) fn answer_well(&mut self) {
        let answer = well(&self.tasks[0]);
        self.answer(answer);
    }

    /// Compares the coordinator's index with a visit of all groups.
    fn check_index(&self) {
        let all = self.coordinator.groups();
        assert_eq!(self.coordinator.group_count(), all.iter().filter(|summary| !summary.group.is_internal()).count());
        assert!(
            all.iter()
                .filter(|summary| summary.members > 0)
                .map(|summary| &summary.group)
                .eq(&self.coordinator.groups_with_members())
        );
        for GroupSummary { group, .. } in &all {
            let view = self.coordinator.group(group).expect("it is listed");
            for (name, TopicInfo { id, .. }) in &self.topics.topics {
                let reads = view.offsets.iter().any(|(at, _)| at.topic == *id)
                    || view.members.iter().any(|member| member.topics.contains(name));
                assert!(!reads || self.coordinator.groups_of_topic(name, *id).contains(group), "{group} reads {name}");
            }
        }
    }

    /// Loads a new coordinator from the log. In some cases the log is compacted first.
    pub(crate) fn restart(&mut self) {
        self.restarts += 1;
        if let Some(how) = COMPACTIONS.get(self.restarts % (COMPACTIONS.len() + 1)) {
            self.log = self.log.compacted(*how);
        }
        let mut coordinator = self.log.replayed(&self.options);
        let step = coordinator.loaded(self.now());
        assert!(step.records.is_empty(), "an undamaged log is consistent");
        self.coordinator = coordinator;
        self.tasks.clear();
        self.take(step);
    }

    pub(crate) fn describe(&self) -> GroupView {
        self.coordinator.group(&group()).expect("the group is there")
    }

    pub(crate) fn state(&self) -> GroupState {
        self.describe().state
    }

    /// The partitions of `t` that a member owns, without the revoked ones.
    pub(crate) fn held(&self, id: &str) -> Vec<u32> {
        self.owned_partitions(id).iter().filter(|holding| !holding.revoked).map(|h| h.partition.partition.0).collect()
    }

    /// The revoked partitions of `t` that a member still owns.
    pub(crate) fn revoked(&self, id: &str) -> Vec<u32> {
        self.owned_partitions(id).iter().filter(|holding| holding.revoked).map(|h| h.partition.partition.0).collect()
    }

    pub(crate) fn owned_partitions(&self, id: &str) -> Vec<OwnedPartition> {
        let view = self.describe();
        let member = view.members.iter().find(|summary| summary.view.member_id == member(id));
        member.map(|summary| summary.view.owned_partitions.clone()).unwrap_or_default()
    }

    pub(crate) fn epoch(&self, id: &str, index: u32) -> u32 {
        let owned_partitions = self.owned_partitions(id);
        owned_partitions.iter().find(|holding| holding.partition == partition(index)).expect("it is held").epoch.0
    }

    /// Adds an offset of a partition of `t` to a transaction, as a client that is not a member.
    pub(crate) fn add(&mut self, producer: Producer, index: u32, offset: u64) -> Result<(), AddOffsetsError> {
        self.add_as(None, producer, vec![(partition(index), offset)])
    }

    /// Adds offsets to a transaction, as a member or as another client.
    pub(crate) fn add_as(
        &mut self,
        by: Option<&str>,
        producer: Producer,
        offsets: Vec<(TopicPartition, u64)>,
    ) -> Result<(), AddOffsetsError> {
        let now = self.now();
        let mut commits = Vec::new();
        for (partition, offset) in offsets {
            commits.push((partition, committed(offset, now)));
        }
        let by = by.map(member);
        let step = self.coordinator.add_transaction_offsets(now, &group(), by.as_ref(), producer, commits);
        self.take(step)
    }

    /// Ends the transaction of a producer, with a marker of the first transaction coordinator.
    pub(crate) fn end(&mut self, producer: Producer, outcome: TransactionOutcome) {
        self.end_by(OffsetsMarker { producer: next(producer), coordinator_epoch: 1, outcome }).expect("it is taken");
    }

    pub(crate) fn end_by(&mut self, marker: OffsetsMarker) -> Result<(), MarkerError> {
        let step = self.coordinator.end_transaction(self.now(), marker);
        self.take(step)
    }

    /// Checks that the log gives the same coordinator after any compaction.
    pub(crate) fn check_replays(&self) {
        self.log.check_replays(&self.coordinator, self.now(), &self.options);
    }

    /// The committed offset of a partition of `t`.
    pub(crate) fn committed(&self, index: u32) -> Option<u64> {
        let view = self.coordinator.group(&group())?;
        view.offsets.iter().find(|(at, _)| *at == partition(index)).map(|(_, committed)| committed.offset.0)
    }

    /// Applies the effects of a step.
    pub(crate) fn take<T>(&mut self, step: Step<T>) -> T {
        self.written = step.records.len();
        if self.log.append(&step) {
            self.written = 1;
            self.visible = self.log.visible();
        }
        for record in step.records {
            match record.value {
                Some(value) => drop(self.visible.insert(record.key, value)),
                None => {
                    let is_stored = self.visible.remove(&record.key).is_some() || self.log.is_pending(&record.key);
                    assert!(is_stored, "only what is stored is removed");
                }
            }
        }
        let known = self.coordinator.records().into_iter();
        let known: BTreeMap<_, _> = known.map(|record| (record.key, record.value.expect("a value"))).collect();
        assert!(known == self.visible, "the records of all steps are the coordinator's state");
        if known.len() <= 100 {
            self.check_index();
        }
        self.changed = step.changed.into_iter().map(|(_, member)| member).collect();
        for response in step.responses {
            let before = self.replies.insert(response.token, response.result);
            assert!(before.is_none(), "a request has one response");
        }
        self.tasks.extend(step.assign);
        if self.answers == Answers::AtOnce {
            while !self.tasks.is_empty() {
                self.answer_well();
            }
        }
        step.result
    }
}

/// The result of the built-in assignor.
pub(crate) fn well(task: &AssignTask) -> Result<Assignment, AssignorError> {
    native_assignor(&task.assignor).expect("a built-in one").assign(&task.input)
}

/// The result of the requested assignor if it is built in, else of another one.
pub(crate) fn well_or_built_in(task: &AssignTask) -> Result<Assignment, AssignorError> {
    native_assignor(&task.assignor)
        .unwrap_or_else(|| native_assignor("round-robin").expect("it is"))
        .assign(&task.input)
}

/// A producer with the epoch of a transaction.
pub(crate) fn producer(id: i64, epoch: i16) -> Producer {
    Producer { id: ProducerId(id), epoch: ProducerEpoch(epoch) }
}

/// The producer with the epoch of the marker, which is also that of its next transaction.
pub(crate) fn next(producer: Producer) -> Producer {
    Producer { epoch: ProducerEpoch(producer.epoch.0 + 1), ..producer }
}

/// A member with a session of 45 s, a rebalance time-out of 60 s and a fetch interval of 300 s.
pub(crate) fn new_member(id: &str) -> NewMember {
    NewMember {
        member_id: member(id),
        instance_id: None,
        client: "test".to_owned(),
        principal: None,
        topics: vec![topic("t")],
        assignor: Arc::from("cooperative-sticky"),
        session_timeout_ms: 45_000,
        rebalance_timeout_ms: 60_000,
        max_poll_interval_ms: 300_000,
        start: Start::Earliest,
    }
}

/// Like [`new_member`], with an instance id.
pub(crate) fn static_member(id: &str, instance: &str) -> NewMember {
    NewMember { instance_id: Some(instance_id(instance)), ..new_member(id) }
}

/// An offset that is committed now.
pub(crate) fn committed(offset: u64, now: Now) -> Committed {
    Committed {
        offset: Offset(offset),
        leader_epoch: LeaderEpoch(0),
        committed_at: now.time.latest,
        metadata: String::new(),
    }
}

pub(crate) fn group() -> GroupName {
    GroupName::new("g").expect("within the rule")
}

pub(crate) fn member(id: &str) -> MemberId {
    MemberId::new(id).expect("within the rule")
}

pub(crate) fn instance_id(id: &str) -> InstanceId {
    InstanceId::new(id).expect("within the rule")
}

pub(crate) fn topic(name: &str) -> TopicName {
    TopicName::new(name).expect("within the rule")
}

/// A partition of `t`.
pub(crate) fn partition(index: u32) -> TopicPartition {
    TopicPartition { topic: TopicId(Uuid::from_u128(1)), partition: PartitionIndex(index) }
}
