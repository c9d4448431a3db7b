//! The cost of a group for the coordinator, with 100 members and 1,000 partitions, and with ten times as many.
//!
//! `cargo bench -p levada-coordinator`; each result is the median of several runs. A rebalance includes the task, the
//! built-in assignor, the check, the change of owners, and the records.
#![expect(clippy::print_stdout, reason = "a bench reports on its standard output")]

use std::hint::black_box;
use std::time::{Duration, Instant};

use levada_coordinator::{
    AssignTask, Coordinator, CoordinatorOptions, CoordinatorRecord, NewMember, Now, Start, TopicInfo, TopicsView,
};
use levada_extension::native_assignor;
use levada_model::{GroupName, MemberId, Offset, PartitionIndex, Tick, Timestamp, TopicId, TopicName};
use uuid::Uuid;

const RUNS: usize = 9;

struct Topics(Vec<(TopicName, TopicInfo)>);

impl TopicsView for Topics {
    fn version(&self) -> u64 {
        1
    }

    fn changed_since(&self, _: u64) -> Option<Vec<TopicId>> {
        None
    }

    fn topic(&self, name: &TopicName) -> Option<TopicInfo> {
        self.0.iter().find(|(known, _)| known == name).map(|(_, info)| info.clone())
    }

    fn has(&self, id: TopicId) -> bool {
        self.0.iter().any(|(_, info)| info.id == id)
    }

    fn ends(&self, id: TopicId) -> Vec<(PartitionIndex, Offset)> {
        let partitions = self.0.iter().filter(|(_, info)| info.id == id).flat_map(|(_, info)| &info.partitions);
        partitions.map(|partition| (*partition, Offset(0))).collect()
    }

    fn retains(&self, _: levada_extension::TopicPartition, _: Offset) -> bool {
        true
    }
}

#[derive(Clone)]
struct Group {
    coordinator: Coordinator,
    records: Vec<CoordinatorRecord>,
    tick: u64,
}

fn options() -> CoordinatorOptions {
    CoordinatorOptions { initial_rebalance_delay_ms: 1, rebalance_interval_ms: 1, offsets_retention_ms: 1_000_000 }
}

fn name() -> GroupName {
    GroupName::new("group").expect("within the rule")
}

fn member(index: usize) -> MemberId {
    MemberId::new(&format!("member-{index:05}")).expect("within the rule")
}

impl Group {
    fn new() -> Self {
        Self { coordinator: Coordinator::new(options()), records: Vec::new(), tick: 0 }
    }

    fn now(&self) -> Now {
        Now { tick: Tick(self.tick), time: Timestamp(0).into() }
    }

    fn join(&mut self, topics: &Topics, index: usize) {
        let new = NewMember {
            member_id: member(index),
            instance_id: None,
            client: "bench".to_owned(),
            principal: None,
            topics: topics.0.iter().map(|(name, _)| name.clone()).collect(),
            assignor: "cooperative-sticky".into(),
            session_timeout_ms: 45_000,
            rebalance_timeout_ms: 60_000,
            max_poll_interval_ms: 300_000,
            start: Start::Earliest,
        };
        let step = self.coordinator.join(self.now(), topics, &name(), new);
        step.result.expect("it may join");
        self.records.extend(step.records);
    }

    fn rebalance(&mut self, topics: &Topics) {
        self.tick += 1;
        let step = self.coordinator.tick(self.now(), topics);
        let [task] = <[AssignTask; 1]>::try_from(step.assign).expect("a rebalance was due");
        let answer = native_assignor(&task.assignor).expect("a built-in one").assign(&task.input);
        let assigned = self.coordinator.assigned(self.now(), &name(), task.token, answer);
        self.records.extend(step.records.into_iter().chain(assigned.records));
    }

    fn join_all(&mut self, topics: &Topics, members: usize) {
        (0..members).for_each(|index| self.join(topics, index));
    }

    fn poll_all(&mut self, members: usize) {
        (0..members).for_each(|index| self.poll(index));
    }
    fn poll(&mut self, index: usize) {
        let step = self.coordinator.poll(self.now(), &name(), &member(index), false);
        step.result.expect("a member");
        self.records.extend(step.records);
    }
}

/// The median time of `run` on copies of `group`.
fn median(group: &Group, mut run: impl FnMut(&mut Group)) -> Duration {
    let mut times: Vec<Duration> = (0..RUNS)
        .map(|_| {
            let mut group = black_box(group.clone());
            let start = Instant::now();
            run(&mut group);
            let time = start.elapsed();
            drop(black_box(group));
            time
        })
        .collect();
    times.sort();
    times[RUNS / 2]
}

fn report(what: &str, time: Duration) {
    println!("  {what:<56} {:>10.3} ms", time.as_secs_f64() * 1e3);
}

fn main() {
    for (members, topic_count, partition_count) in [(100, 10, 100), (1_000, 10, 1_000), (1_000, 100, 100)] {
        println!(
            "{members} members, {topic_count} topics of {partition_count} partitions, all members read all topics"
        );
        let mut topics = Topics(Vec::new());
        for index in 0..topic_count {
            let partitions = (0..partition_count).map(PartitionIndex).collect();
            let info = TopicInfo { id: TopicId(Uuid::from_u128(index)), partitions };
            topics.0.push((TopicName::new(&format!("topic-{index:03}")).expect("within the rule"), info));
        }
        let empty = Group::new();
        report("all join", median(&empty, |group| group.join_all(&topics, members)));
        let mut joined = empty.clone();
        joined.join_all(&topics, members);
        report("rebalance, from nothing", median(&joined, |group| group.rebalance(&topics)));
        let mut stable = joined.clone();
        stable.rebalance(&topics);
        report("each fetches once, nothing changed", median(&stable, |group| group.poll_all(members)));
        let heartbeats = median(&stable, |group| {
            for index in 0..members {
                drop(black_box(group.coordinator.heartbeat(group.now(), &name(), &member(index))));
            }
        });
        report("each sends a heartbeat, nothing changed", heartbeats);
        let mut one_more = stable.clone();
        one_more.join(&topics, members);
        report("rebalance, one joined", median(&one_more, |group| group.rebalance(&topics)));
        let mut left = stable.clone();
        drop(left.coordinator.leave(left.now(), &name(), &member(members / 2)));
        report("rebalance, one left", median(&left, |group| group.rebalance(&topics)));
        let mut doubled = stable.clone();
        (members..2 * members).for_each(|index| doubled.join(&topics, index));
        report("rebalance, as many joined as there were", median(&doubled, |group| group.rebalance(&topics)));
        let mut moving = doubled.clone();
        moving.rebalance(&topics);
        moving.poll_all(members);
        report("half of all partitions move: each fetches once", median(&moving, |group| group.poll_all(members)));
        let mut compacted = moving.clone();
        compacted.records = compacted.coordinator.records();
        let load = median(&compacted, |group| {
            let mut coordinator = Coordinator::new(options());
            for record in &group.records {
                coordinator.replay(&record.key, record.value.as_deref()).expect("it can be read");
            }
            drop(black_box(coordinator.loaded(group.now())));
        });
        report("loading, from a compacted log", load);
        let idle = median(&moving, |group| drop(black_box(group.coordinator.tick(group.now(), &topics))));
        report("a tick without pending work", idle);
    }
}
