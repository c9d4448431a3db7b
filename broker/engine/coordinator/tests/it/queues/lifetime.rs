//! A queue from its creation to its deletion: its name, its settings, its topic, and backups.

use std::assert_matches;

use levada_coordinator::{
    Acknowledgement, AddOffsetsError, ClassicJoin, ClassicProtocol, ClassicResult, Coordinator, JoinError,
    KafkaMemberError, LockRefusal, QueueReceive, QueueRefusal, QueueScope, StandaloneError,
};
use levada_model::{Offset, Timestamp};

use super::kit::{DEAD_LETTERS, DELIVERIES, LOCK_MS, ORDERED, World, config, reject};
use crate::kit::{OPTIONS, committed, group, member, new_member, partition, producer, topic};
use crate::log::Entry;

fn configure(world: &mut World, settings: &[(&str, &str)]) -> Result<(), QueueRefusal> {
    world
        .step(|coordinator, now, _| coordinator.configure_queue(now, &group(), &"alice".into(), None, config(settings)))
}

#[test]
fn a_second_put_changes_the_settings_but_neither_offsets_topic_nor_order() {
    let mut world = World::with_records(2, &[]);
    world.topics.set("other", 2, 1);
    world.receive(1);
    assert_eq!(world.put("t", &[(DELIVERIES, "2")]), Ok(false));
    assert_eq!(world.put("other", &[]), Err(QueueRefusal::OtherTopic(topic("t"))));
    assert_eq!(world.put("t", &[ORDERED]), Err(QueueRefusal::OtherOrder));
    assert_eq!(configure(&mut world, &[(DEAD_LETTERS.0, "t")]), Err(QueueRefusal::OwnDeadLetters(topic("t"))));
    world.restart();
    assert_eq!((world.view().config.deliveries_max, world.receive_offsets(9)), (2, vec![1]));
}

#[test]
fn the_longest_settings_fit_into_a_record() {
    let long = format!("by_duration:PT{}1S", "0".repeat(70_000));
    let changes = [("share.auto.offset.reset".to_owned(), Some(long))].into();
    assert!(config(&[]).changed(&changes).is_err());
    assert_eq!(World::new(1, &[("delay.header", &"\0".repeat(249))]).view().config.set().len(), 1);
}

#[test]
fn a_refused_put_leaves_no_state() {
    let mut world = World::without_queue(1);
    assert_eq!(world.put("t", &[(DEAD_LETTERS.0, "t")]), Err(QueueRefusal::OwnDeadLetters(topic("t"))));
    assert_eq!(world.put("missing", &[ORDERED]), Err(QueueRefusal::StartsNeeded(vec![topic("missing")])));
    assert!(world.log.0.is_empty() && world.coordinator.queue_config(&group()).is_none());
}

#[test]
fn consumers_cannot_use_the_name_of_a_queue() {
    let mut world = World::new(1, &[]);
    let commits = vec![(partition(0), committed(1, world.now()))];
    let joined = world.step(|coordinator, now, topics| coordinator.join(now, topics, &group(), new_member("a")));
    assert_eq!(joined, Err(JoinError::InconsistentProtocol));
    let alone =
        world.step(|coordinator, now, topics| coordinator.commit_standalone(now, topics, &group(), commits.clone()));
    assert_eq!(alone, Err(StandaloneError::Queue));
    let pending = world
        .step(|coordinator, now, _| coordinator.add_transaction_offsets(now, &group(), None, producer(1, 0), commits));
    assert_eq!(pending, Err(AddOffsetsError::Standalone(StandaloneError::Queue)));
    let kafka =
        world.step(|coordinator, now, topics| coordinator.kafka_commit(now, topics, &group(), None, Vec::new()));
    assert_eq!(kafka, Err(KafkaMemberError::InconsistentProtocol));
    let join = ClassicJoin {
        token: 1,
        member_id: None,
        new_id: member("a"),
        instance_id: None,
        client: String::new(),
        host: String::new(),
        principal: None,
        has_hidden_topic: false,
        protocol_type: "consumer".to_owned(),
        protocols: vec![ClassicProtocol { name: "range".to_owned(), metadata: [0].as_slice().into() }],
        session_timeout_ms: 1_000,
        rebalance_timeout_ms: 1_000,
    };
    let responses = world.coordinator.classic_join(world.now(), &group(), join).responses;
    assert_eq!(responses[0].result, ClassicResult::Join(Err(KafkaMemberError::InconsistentProtocol)));
    assert_eq!(world.coordinator.groups(), []);
}

#[test]
fn the_name_of_a_consumer_group_can_have_the_settings_of_a_queue_but_no_queue() {
    let mut world = World::without_queue(1);
    world
        .step(|coordinator, now, topics| coordinator.join(now, topics, &group(), new_member("a")))
        .expect("the name is free");
    let due = world.coordinator.next_due();
    assert_eq!(configure(&mut world, &[ORDERED]), Ok(()));
    assert_eq!(world.put("t", &[]), Err(QueueRefusal::ConsumerGroup));
    assert_eq!((world.coordinator.next_due(), world.coordinator.configured_groups()), (due, vec![group()]));
    assert_eq!(world.coordinator.queues_after(None, 9), []);
    assert_eq!(world.coordinator.saved_groups().len(), 1);
}

#[test]
fn a_paused_queue_delivers_nothing_and_takes_acknowledgements() {
    let mut world = World::with_records(2, &[]);
    let receipts = world.receive(1);
    world.step(|coordinator, now, _| coordinator.pause_queue(now, &group(), true)).expect("it exists");
    assert_eq!(world.receive(1), []);
    world.restart();
    assert_eq!(world.coordinator.wanted_outlines(&group(), &QueueScope::Topic)[0].spans_max, 0);
    world.accept(&receipts);
    world.step(|coordinator, now, _| coordinator.pause_queue(now, &group(), false)).expect("it exists");
    assert!(world.has_notified);
    assert_eq!(world.receive_offsets(9), [1]);
}

#[test]
fn a_reset_drops_open_records_and_invalidates_receipts_and_dead_letters() {
    let mut world = World::with_records(4, &[DEAD_LETTERS]);
    let old = world.receive(3);
    world.acknowledge(&old[1..2], reject("old"));
    let dead = world.coordinator.dead_records(&group(), 9).expect("one is dead");
    assert_eq!(world.reset(1), Ok(()));
    let new = world.receive(9);
    assert_eq!(
        new.iter().map(|receipt| (receipt.offset.0, receipt.delivery_count)).collect::<Vec<_>>(),
        [(1, 1), (2, 1), (3, 1)]
    );
    assert_eq!(world.acknowledge(&old, Acknowledgement::Accept), [LockRefusal::Unknown; 3]);
    world.acknowledge(&new[..1], reject("new"));
    world.step(|coordinator, now, _| {
        coordinator.finish_dead(now, &group(), dead.epoch, &[(partition(0), dead.runs[0].offsets.clone())])
    });
    assert_eq!(world.store_dead_letters(), [(0, 1, 1, "new".to_owned())]);
}

#[test]
fn a_deleted_queue_leaves_nothing_in_the_log() {
    let mut world = World::with_records(3, &[DEAD_LETTERS]);
    world.receive(2);
    assert_eq!([world.delete(), world.delete()], [Ok(()), Err(QueueRefusal::NotFound)]);
    assert!(world.log.visible().is_empty());
    assert_eq!(world.coordinator.next_due(), None);
}

#[test]
fn new_partitions_and_a_topic_that_is_created_again_are_read_from_their_start() {
    let mut world = World::with_records(9, &[]);
    world.reset(7).expect("it is idle");
    world.pass(0);
    world.topics.set("t", 1, 2);
    world.pass(0);
    assert_eq!(world.view().partitions.iter().map(|partition| partition.next.0).collect::<Vec<_>>(), [7, 0]);
    let old = world.receive(1);
    world.topics.delete("t");
    world.pass(0);
    assert_eq!((world.view().partitions, world.view().counts.lost), (vec![], 1));
    assert_eq!(world.receive(1), []);
    world.topics.set("t", 2, 1);
    world.pass(0);
    assert_eq!(world.view().partitions[0].next, Offset(0));
    world.spans.insert(world.view().partitions[0].partition, world.spans[&partition(0)].clone());
    let request = QueueReceive { lock: old[0].lock, ..world.request(9) };
    assert_eq!(world.receive_with(&request).len(), 9);
    assert_eq!(world.acknowledge(&old, Acknowledgement::Accept), [LockRefusal::Unknown], "it was another record");
    world.check_log();
}

#[test]
fn a_partition_that_the_topic_lacks_for_a_time_keeps_its_state() {
    let mut world = World::new(2, &[]);
    world.append(1, 3);
    let receipts = world.receive(2);
    world.accept(&receipts[..1]);
    world.topics.set("t", 1, 1);
    world.pass(LOCK_MS);
    assert_eq!((world.view().partitions.len(), world.receive(9)), (1, vec![]));
    world.restart();
    world.topics.set("t", 1, 2);
    world.pass(0);
    assert_eq!(world.receive_offsets(9), [1, 2]);
}

#[test]
fn a_restored_queue_is_paused_at_its_oldest_open_record_or_at_the_restored_end() {
    let mut world = World::new(2, &[(DELIVERIES, "2")]);
    [0, 1].into_iter().for_each(|index| world.append(index, 5));
    let receipts = world.receive(10);
    world.accept(&[&receipts[..2], &receipts[3..]].concat());
    let saved = world.coordinator.saved_groups().remove(0);
    world.coordinator = Coordinator::new(OPTIONS);
    for record in saved.records(Timestamp(5), &|_| Some(Offset(4))) {
        world.coordinator.replay(&record.key, record.value.as_deref()).expect("it can be read");
    }
    assert_eq!(world.coordinator.loaded(world.now()).records, []);
    let view = world.view();
    assert_eq!(
        view.partitions.iter().map(|partition| (partition.next.0, partition.open)).collect::<Vec<_>>(),
        [(2, 0), (4, 0)]
    );
    assert_eq!((view.is_paused, view.config.deliveries_max, view.topic), (true, 2, Some(topic("t"))));
    assert_eq!(world.acknowledge(&receipts[..1], Acknowledgement::Accept), [LockRefusal::Unknown]);
}

#[test]
fn after_the_loss_of_any_record_of_the_log_the_load_is_consistent() {
    let mut whole = World::with_records(6, &[]);
    let receipts = whole.receive(4);
    whole.accept(&receipts[1..2]);
    whole.accept(&receipts[..1]);
    whole.receive(1);
    for lost in 0..whole.log.0.len() {
        let mut world = World::without_queue(1);
        world.spans = whole.spans.clone();
        world.log = whole.log.clone();
        assert_matches!(world.log.0.remove(lost), Entry::Record { .. });
        world.restart();
        world.check_log();
        if world.coordinator.is_queue(&group()) {
            world.pass(LOCK_MS);
            let offsets = world.receive_offsets(9);
            assert!(offsets.is_sorted_by(|one, other| one < other) && offsets.contains(&5), "{lost}: {offsets:?}");
        }
    }
}
