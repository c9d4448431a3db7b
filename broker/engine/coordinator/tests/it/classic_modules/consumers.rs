//! Consumers of the classic protocol that follow the rules of Kafka's clients, one request at a time.

use std::collections::{BTreeMap, BTreeSet};

use bytes::{Buf, BufMut, Bytes};
use levada_coordinator::{
    AssignTask, ClassicJoin, ClassicJoined, ClassicProtocol, ClassicResult, Generation, KafkaCaller, KafkaMemberError,
};
use levada_extension::{Assignment, TopicPartition};
use levada_model::MemberId;

use crate::kit::{Answers, World, group, instance_id, member};

pub(super) const COOPERATIVE: &str = "cooperative-sticky";
pub(super) const MODULE: &str = r#"module:m {"a":1}"#;
/// What the leader writes after the partitions: user data, and a field of a later version.
pub(super) const TAIL: &[u8] = b"\0\0\0\x04datalater";
pub(super) const LEADERS_VERSION: u16 = 7;

/// Each with the name of its topic.
pub(super) type Partitions = BTreeSet<(String, u32)>;

pub(super) struct Consumer {
    pub(super) id: Option<MemberId>,
    /// The instance id of a static member, whose session outlasts every test.
    pub(super) instance: Option<String>,
    pub(super) topics: Vec<&'static str>,
    /// The partitions that it reads.
    pub(super) owned: Partitions,
    /// The last response to a sync.
    pub(super) assignment: Bytes,
    pub(super) has_hidden_topic: bool,
    pub(super) state: State,
    generation: Generation,
}

#[derive(Clone, Debug, PartialEq)]
pub(super) enum State {
    MustJoin,
    Joining(u64),
    Joined(ClassicJoined),
    Syncing(u64),
    /// The consumer will keep only these partitions.
    Releasing(Partitions),
    Reading,
    Dead,
}

/// A coordinator, and the consumers of its group.
pub(super) struct Consumers {
    pub(super) world: World,
    pub(super) all: Vec<Consumer>,
    protocol: &'static str,
    next_token: u64,
}

impl Consumers {
    /// The topic `t` has four partitions, and the group has no assignor yet.
    pub(super) fn new(protocol: &'static str) -> Self {
        let mut world = World::new(4);
        world.answers = Answers::ByHand;
        world.topics.module_version = Some(1);
        Self { world, all: Vec::new(), protocol, next_token: 0 }
    }

    pub(super) fn set_assignor(&mut self, assignor: Option<&str>) {
        let world = &mut self.world;
        let step = world.coordinator.set_assignor(world.now(), &group(), assignor.map(Into::into));
        assert!(world.take(step));
    }

    /// Tells the coordinator that the metadata have changed.
    pub(super) fn follow_metadata(&mut self) {
        let step = self.world.coordinator.follow_assignors(&self.world.topics);
        self.world.take(step);
        self.world.run();
    }

    pub(super) fn activate_version(&mut self) {
        self.world.topics.module_version = self.world.topics.module_version.map(|version| version + 1);
        self.follow_metadata();
    }

    pub(super) fn start(&mut self, instance: Option<&str>, topics: &[&'static str]) {
        self.all.push(Consumer {
            id: None,
            instance: instance.map(str::to_owned),
            topics: topics.to_vec(),
            owned: Partitions::new(),
            assignment: Bytes::new(),
            has_hidden_topic: false,
            state: State::MustJoin,
            generation: Generation(0),
        });
    }

    pub(super) fn kill(&mut self, index: usize) {
        self.all[index].state = State::Dead;
        self.all[index].owned.clear();
    }

    pub(super) fn restart(&mut self, index: usize) {
        self.kill(index);
        self.all[index].id = None;
        self.all[index].state = State::MustJoin;
    }

    /// Another coordinator loads the group. Waiting requests fail.
    pub(super) fn fail_over(&mut self) {
        self.world.restart();
        for consumer in &mut self.all {
            if let State::Joining(token) | State::Syncing(token) = consumer.state
                && !self.world.replies.contains_key(&token)
            {
                consumer.state = State::MustJoin;
            }
        }
        self.world.run();
    }

    /// A second passes, and each consumer takes a step.
    pub(super) fn tick(&mut self) {
        self.world.pass(1_000);
        (0..self.all.len()).for_each(|index| self.step(index));
    }

    /// One consumer sends a request, reads a response, or releases partitions. No partition may get a second reader.
    pub(super) fn step(&mut self, index: usize) {
        self.all[index].state = match self.all[index].state.clone() {
            State::MustJoin => self.join(index),
            State::Joining(token) | State::Syncing(token) => match self.world.replies.remove(&token) {
                Some(reply) => self.read_reply(index, reply),
                None => return,
            },
            State::Joined(joined) => self.sync(index, &joined),
            State::Releasing(kept) => {
                self.all[index].owned = kept;
                State::MustJoin
            }
            State::Reading => {
                let caller = self.caller(index);
                let step = self.world.coordinator.classic_heartbeat(self.world.now(), &group(), &caller);
                self.world.take(step).map_or_else(|error| after_error(&error), |()| State::Reading)
            }
            State::Dead => return,
        };
        let mut read = Partitions::new();
        for partition in self.all.iter().flat_map(|consumer| &consumer.owned) {
            assert!(read.insert(partition.clone()), "{partition:?} has two readers");
        }
    }

    fn join(&mut self, index: usize) -> State {
        self.next_token += 1;
        let consumer = &mut self.all[index];
        if self.protocol != COOPERATIVE {
            consumer.owned.clear();
        }
        let join = ClassicJoin {
            token: self.next_token,
            member_id: consumer.id.clone(),
            new_id: member(&format!("m{:05}", self.next_token)),
            instance_id: consumer.instance.as_deref().map(instance_id),
            client: "test".to_owned(),
            host: "127.0.0.1".to_owned(),
            principal: None,
            has_hidden_topic: consumer.has_hidden_topic,
            protocol_type: "consumer".to_owned(),
            protocols: vec![ClassicProtocol { name: self.protocol.to_owned(), metadata: subscription(consumer) }],
            session_timeout_ms: if consumer.instance.is_some() { 3_600_000 } else { 10_000 },
            rebalance_timeout_ms: 20_000,
        };
        let step = self.world.coordinator.classic_join(self.world.now(), &group(), join);
        self.world.take(step);
        State::Joining(self.next_token)
    }

    fn sync(&mut self, index: usize, joined: &ClassicJoined) -> State {
        self.next_token += 1;
        let assignments = self.lead(joined);
        let caller = self.caller(index);
        let world = &mut self.world;
        let step =
            world.coordinator.classic_sync(world.now(), &world.topics, &group(), self.next_token, &caller, assignments);
        world.take(step);
        State::Syncing(self.next_token)
    }

    fn read_reply(&mut self, index: usize, reply: ClassicResult) -> State {
        let consumer = &mut self.all[index];
        match reply {
            ClassicResult::Join(Ok(joined)) => {
                consumer.id = Some(joined.member_id.clone());
                consumer.generation = joined.generation;
                State::Joined(joined)
            }
            ClassicResult::Sync(Ok(assignment)) => {
                let assigned =
                    if assignment.is_empty() { Partitions::new() } else { read_partitions(&mut &assignment[2..]) };
                consumer.assignment = assignment;
                consumer.owned.extend(assigned.clone());
                if consumer.owned == assigned { State::Reading } else { State::Releasing(assigned) }
            }
            ClassicResult::Join(Err(error)) | ClassicResult::Sync(Err(error)) => after_error(&error),
        }
    }

    /// The leader gives each topic to its first subscriber, except what others own. It leaves out idle members, as
    /// KafkaJS does.
    fn lead(&self, joined: &ClassicJoined) -> Vec<(MemberId, Bytes)> {
        let peers: Vec<_> =
            joined.members.iter().map(|peer| (&peer.member_id, read_subscription(&peer.metadata))).collect();
        let mut shares: BTreeMap<&MemberId, Partitions> = BTreeMap::new();
        for partition in self.partitions() {
            let Some((first, _)) = peers.iter().find(|(_, (topics, _))| topics.contains(&partition.0)) else {
                continue;
            };
            if peers.iter().all(|(id, (_, owned))| id == first || !owned.contains(&partition)) {
                shares.entry(*first).or_default().insert(partition);
            }
        }
        shares.into_iter().map(|(id, share)| (id.clone(), assignment(LEADERS_VERSION, &share, TAIL))).collect()
    }

    /// The partitions of all topics.
    pub(super) fn partitions(&self) -> Partitions {
        let mut all = Partitions::new();
        for (name, partitions) in self.world.topics.all() {
            all.extend(partitions.iter().map(|at| (name.to_string(), at.partition.0)));
        }
        all
    }

    fn caller(&self, index: usize) -> KafkaCaller {
        let consumer = &self.all[index];
        KafkaCaller {
            member_id: consumer.id.clone().expect("it has joined"),
            instance_id: consumer.instance.as_deref().map(instance_id),
            generation: consumer.generation,
        }
    }
}

/// A valid result of a module. `choose` gets a partition and the number of its topic's subscribers, and selects one.
pub(super) fn assign(task: &AssignTask, mut choose: impl FnMut(u32, usize) -> usize) -> Assignment {
    let members = &task.input.members;
    let mut assignment = vec![Vec::new(); members.len()];
    for topic in &task.input.topics {
        let subscribers: Vec<_> =
            (0..members.len()).filter(|index| members[*index].subscribed.contains(&topic.topic)).collect();
        for at in &topic.partitions {
            let chosen = subscribers[choose(at.partition.0, subscribers.len())];
            assignment[chosen].push(TopicPartition { topic: topic.topic, partition: at.partition });
        }
    }
    assignment
}

/// Names the topic again for each partition, which is valid.
pub(super) fn assignment(version: u16, partitions: &Partitions, tail: &[u8]) -> Bytes {
    let mut bytes = version.to_be_bytes().to_vec();
    put_partitions(&mut bytes, partitions);
    bytes.put_slice(tail);
    bytes.into()
}

/// Living consumers are never late, so the coordinator never removes one.
fn after_error(error: &KafkaMemberError) -> State {
    assert_eq!(*error, KafkaMemberError::RebalanceInProgress);
    State::MustJoin
}

/// Version 1, with null as user data.
fn subscription(consumer: &Consumer) -> Bytes {
    let mut bytes = vec![0, 1];
    bytes.put_u32(consumer.topics.len() as u32);
    consumer.topics.iter().for_each(|topic| put_text(&mut bytes, topic));
    bytes.put_i32(-1);
    put_partitions(&mut bytes, &consumer.owned);
    bytes.into()
}

fn read_subscription(mut bytes: &[u8]) -> (Vec<String>, Partitions) {
    bytes.advance(2);
    let count = bytes.get_u32();
    let topics = (0..count).map(|_| read_text(&mut bytes)).collect();
    bytes.advance(4);
    (topics, read_partitions(&mut bytes))
}

fn put_partitions(bytes: &mut Vec<u8>, partitions: &Partitions) {
    bytes.put_u32(partitions.len() as u32);
    for (topic, index) in partitions {
        put_text(bytes, topic);
        bytes.put_u32(1);
        bytes.put_u32(*index);
    }
}

fn read_partitions(bytes: &mut &[u8]) -> Partitions {
    let mut partitions = Partitions::new();
    for _ in 0..bytes.get_u32() {
        let topic = read_text(bytes);
        for _ in 0..bytes.get_u32() {
            partitions.insert((topic.clone(), bytes.get_u32()));
        }
    }
    partitions
}

fn put_text(bytes: &mut Vec<u8>, text: &str) {
    bytes.put_u16(text.len() as u16);
    bytes.put_slice(text.as_bytes());
}

fn read_text(bytes: &mut &[u8]) -> String {
    let length = bytes.get_u16();
    String::from_utf8(bytes.copy_to_bytes(length.into()).to_vec()).expect("a name")
}
