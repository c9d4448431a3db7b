//! Members with the protocol of KIP-848.

use std::collections::BTreeSet;

use levada_coordinator::{
    ConsumerAction, ConsumerHeartbeat, Generation, GroupState, KafkaCaller, KafkaCommit, KafkaMemberError,
};
use levada_extension::TopicPartition;
use levada_model::{LeaderEpoch, Offset};
use proptest::prelude::{ProptestConfig, proptest};

use crate::kit::{World, group, instance_id, member, topic};

/// A client that sends only what has changed, and everything after a lost response.
#[derive(Clone)]
struct Client {
    full: ConsumerHeartbeat,
    /// None before it has joined.
    epoch: Option<Generation>,
    reads: BTreeSet<TopicPartition>,
    /// None if the next heartbeat has all fields.
    reported: Option<BTreeSet<TopicPartition>>,
}

impl Client {
    fn new(id: &str) -> Self {
        let full = ConsumerHeartbeat {
            member_id: member(id),
            action: ConsumerAction::Join,
            instance_id: None,
            client: "test".to_owned(),
            principal: None,
            host: "h".to_owned(),
            rebalance_timeout_ms: Some(20_000),
            topics: Some(vec![topic("t")]),
            pattern: None,
            assignor: None,
            owned: None,
        };
        Self { full, epoch: None, reads: BTreeSet::new(), reported: None }
    }

    fn beat(&mut self, world: &mut World) {
        self.send(world, self.epoch.map_or(ConsumerAction::Join, ConsumerAction::Stay)).expect("it is accepted");
    }

    fn send(&mut self, world: &mut World, action: ConsumerAction) -> Result<(), KafkaMemberError> {
        let mut heartbeat = ConsumerHeartbeat { action, owned: Some(self.reads.clone()), ..self.full.clone() };
        if let Some(reported) = self.reported.replace(self.reads.clone()) {
            (heartbeat.topics, heartbeat.rebalance_timeout_ms) = (None, None);
            heartbeat.owned.take_if(|owned| *owned == reported);
        }
        let step = world.coordinator.consumer_heartbeat(world.now(), &world.topics, &group(), heartbeat, None);
        match world.take(step)? {
            Some(response) => {
                self.epoch = Some(response.epoch);
                if let Some(partitions) = response.partitions {
                    self.reads = partitions;
                }
            }
            None => (self.epoch, self.reads, self.reported) = (None, BTreeSet::new(), None),
        }
        Ok(())
    }

    fn commit(&self, world: &mut World, partition: TopicPartition) -> Result<(), KafkaMemberError> {
        let generation = self.epoch.expect("it has joined");
        let caller = KafkaCaller { member_id: self.full.member_id.clone(), instance_id: None, generation };
        let commit =
            KafkaCommit { partition, offset: Some(Offset(1)), leader_epoch: LeaderEpoch(0), metadata: String::new() };
        let step = world.coordinator.kafka_commit(world.now(), &world.topics, &group(), Some(&caller), vec![commit]);
        world.take(step)
    }
}

fn settle(world: &mut World, clients: &mut [Client]) {
    for _ in 0..5 {
        clients.iter_mut().for_each(|client| client.beat(world));
        world.pass(3_000);
    }
}

#[test]
fn an_earlier_epoch_commits_only_partitions_that_the_member_still_owns() {
    let mut world = World::new(2);
    let mut clients = [Client::new("A"), Client::new("B")];
    settle(&mut world, &mut clients[..1]);
    let earlier = clients[0].clone();
    settle(&mut world, &mut clients);
    let [kept, lost] = clients.each_ref().map(|client| *client.reads.first().expect("one each"));
    assert_eq!(earlier.commit(&mut world, kept), Ok(()));
    assert_eq!(earlier.commit(&mut world, lost), Err(KafkaMemberError::StaleEpoch));
}

#[test]
fn a_member_that_keeps_a_revoked_partition_may_commit_it_until_it_is_removed_at_the_deadline() {
    let mut world = World::new(2);
    let mut clients = [Client::new("A")];
    settle(&mut world, &mut clients);
    world.joins("B");
    world.pass(3_000);
    for _ in 0..2 {
        let mut stuck = Client { reported: None, ..clients[0].clone() };
        stuck.beat(&mut world);
        assert_eq!((stuck.reads.len(), stuck.epoch, world.held("B").len()), (1, clients[0].epoch, 0));
    }
    clients[0].reads.iter().for_each(|at| clients[0].commit(&mut world, *at).expect("it owns both"));
    world.pass(20_000);
    assert_eq!((world.held("B"), world.describe().members.len()), (vec![0, 1], 1));
}

#[test]
fn a_static_member_is_replaced_only_after_it_has_paused_and_then_without_a_rebalance() {
    let mut world = World::new(4);
    let mut clients = ["B", "A1", "A2"].map(Client::new);
    clients[1..].iter_mut().for_each(|client| client.full.instance_id = Some(instance_id("a")));
    settle(&mut world, &mut clients[..2]);
    let [_, mut first, mut second] = clients;
    let before = (first.epoch, first.reads.clone());
    assert_eq!(
        second.clone().send(&mut world, ConsumerAction::Join),
        Err(KafkaMemberError::UnreleasedInstance(instance_id("a")))
    );
    first.send(&mut world, ConsumerAction::Pause).expect("a member");
    world.restart();
    second.beat(&mut world);
    assert_eq!(((second.epoch, second.reads), world.state()), (before, GroupState::Stable));
}

#[test]
fn a_partition_that_was_only_in_a_lost_response_is_released_without_a_report() {
    let mut world = World::new(2);
    let mut clients = [Client::new("A")];
    clients[0].beat(&mut world);
    world.pass(3_000);
    clients[0].clone().beat(&mut world);
    world.joins("B");
    world.pass(3_000);
    assert_eq!(world.revoked("A").len(), 1);
    Client { reported: None, ..clients[0].clone() }.beat(&mut world);
    assert_eq!(world.held("B").len(), 1);
}

proptest! {
    #![proptest_config(ProptestConfig::with_cases(64))]

    #[test]
    fn no_partition_has_two_readers_and_in_the_end_each_has_one(
        events in proptest::collection::vec((0usize..3, 0u8..12), 0..60),
    ) {
        run_events(&events);
    }
}

/// Heartbeats, lost responses, restarts, leaves, and changes of subscriptions.
fn run_events(events: &[(usize, u8)]) {
    let mut world = World::new(5);
    let mut clients = ["A", "B", "C"].map(Client::new);
    world.topics.set("u", 77, 2);
    settle(&mut world, &mut clients[..1]);
    for (index, event) in events {
        let client = &mut clients[*index];
        match event {
            0 => {
                client.clone().beat(&mut world);
                client.reported = None;
            }
            1 => {
                world.restart();
                clients.iter_mut().for_each(|client| client.reported = None);
            }
            2 if client.epoch.is_some() => client.send(&mut world, ConsumerAction::Leave).expect("a member"),
            3 | 4 => {
                (client.full.topics, client.reported) = (Some(vec![topic(if *event == 3 { "t" } else { "u" })]), None)
            }
            _ => client.beat(&mut world),
        }
        world.pass(100);
        count_read_once(&clients);
    }
    settle(&mut world, &mut clients);
    let topics: BTreeSet<_> = clients.iter().flat_map(|client| client.full.topics.iter().flatten()).collect();
    let expected = topics.into_iter().map(|topic| world.topics.all()[topic].len()).sum();
    assert_eq!((count_read_once(&clients), world.state()), (expected, GroupState::Stable));
}

fn count_read_once(clients: &[Client]) -> usize {
    let mut read = BTreeSet::new();
    for partition in clients.iter().flat_map(|client| &client.reads) {
        assert!(read.insert(partition), "{partition:?} has two readers");
    }
    read.len()
}
