//! Kafka's clients as members of a queue.

use levada_coordinator::ConsumerAction::{self, Join, Leave, Stay};
use levada_coordinator::{
    Generation, KafkaMemberError, QueueReceive, QueueRefusal, QueueStart, ShareAssignment, ShareHeartbeat,
};
use levada_model::Offset;

use super::kit::{DEAD_LETTERS, World, config, new_queue, offsets, scope};
use crate::kit::{group, member, partition, topic};

type Response = Result<Option<ShareAssignment>, QueueRefusal>;

fn send(world: &mut World, action: ConsumerAction, topics: Option<&[&str]>, starts: &[QueueStart]) -> Response {
    let heartbeat = ShareHeartbeat {
        member_id: member("a"),
        action,
        client: "test".to_owned(),
        host: "host".to_owned(),
        principal: Some("bob".into()),
        topics: topics.map(|names| names.iter().copied().map(topic).collect()),
    };
    world.step(|coordinator, now, topics| {
        coordinator.share_heartbeat(now, topics, &group(), new_queue(), heartbeat, starts)
    })
}

/// Joins with these topics. The queue starts at offset 3 of `t`.
fn join(world: &mut World, topics: &[&str]) -> ShareAssignment {
    let start = world.start(&topic("t"), 3);
    send(world, Join, Some(topics), &[start]).expect("it may join").expect("it stays")
}

/// The member's epoch and the number of its partitions, if the response has them.
fn stay(world: &mut World, epoch: Generation) -> Result<(Generation, Option<usize>), QueueRefusal> {
    let response = send(world, Stay(epoch), None, &[])?.expect("it stays");
    Ok((response.epoch, response.partitions.map(|partitions| partitions.len())))
}

#[test]
fn the_first_join_creates_the_queue_at_the_start_that_the_caller_finds() {
    let mut world = World::without_queue(2);
    world.append(0, 5);
    assert_eq!(send(&mut world, Join, Some(&["t", "later"]), &[]), Err(QueueRefusal::StartsNeeded(vec![topic("t")])));
    assert!(world.log.0.is_empty());
    let joined = join(&mut world, &["t", "later"]);
    assert_eq!(joined.partitions, Some([partition(0), partition(1)].into()));
    let request = world.request(9);
    assert_eq!(
        world.step(|coordinator, now, _| coordinator.receive(now, &group(), &request)),
        Err(QueueRefusal::NoTopic)
    );
    assert_eq!(offsets(&world.receive_with(&QueueReceive { scope: scope(&[0, 7]), ..request })), [3, 4]);
    assert_eq!(world.put("t", &[]), Ok(false));
    assert_eq!(world.view().partitions[0].next, Offset(5), "HTTP workers continue there");
    assert_eq!(world.coordinator.principals(&group(), Some(&member("a")), None), ["bob".into()]);
}

#[test]
fn a_member_gets_its_partitions_again_when_they_change_and_when_a_response_was_lost() {
    let mut world = World::without_queue(1);
    let first = join(&mut world, &["t", "later"]).epoch;
    let before = world.log.0.len();
    assert_eq!(stay(&mut world, first), Ok((first, None)));
    assert_eq!(world.log.0.len(), before, "a heartbeat stores nothing");
    world.topics.set("later", 2, 2);
    world.pass(0);
    let (second, partitions) = stay(&mut world, first).expect("its epoch");
    assert_eq!((second > first, partitions), (true, Some(3)));
    world.restart();
    assert_eq!(stay(&mut world, first), Ok((second, Some(3))));
    assert_eq!(stay(&mut world, second), Ok((second, None)));
    assert_eq!(stay(&mut world, Generation(99)), Err(KafkaMemberError::FencedEpoch.into()));
    let fewer = send(&mut world, Stay(second), Some(&["t"]), &[]).expect("its epoch").expect("it stays");
    assert_eq!((fewer.epoch > second, fewer.partitions), (true, Some([partition(0)].into())));
}

#[test]
fn a_silent_member_is_removed_after_the_session_time_out_of_the_settings() {
    let mut world = World::without_queue(1);
    let settings = config(&[("share.session.timeout.ms", "900")]);
    world
        .step(|coordinator, now, _| coordinator.configure_queue(now, &group(), &"alice".into(), None, settings))
        .expect("there is room");
    let joined = join(&mut world, &["t"]);
    assert_eq!(joined.heartbeat_interval_ms, 300);
    world.pass(899);
    stay(&mut world, joined.epoch).expect("it is in time");
    world.pass(899);
    world.restart();
    world.pass(899);
    assert_eq!(world.coordinator.share_members(&group())[0].topics, [topic("t")]);
    world.pass(1);
    assert_eq!(stay(&mut world, joined.epoch), Err(KafkaMemberError::UnknownMember(member("a")).into()));
    assert_eq!(world.delete(), Ok(()));
    world.restart();
    assert_eq!(
        world.coordinator.queue_config(&group()).map(|config| config.session_timeout_ms),
        Some(900),
        "as in Kafka"
    );
}

#[test]
fn offsets_and_the_queue_can_be_changed_only_without_members() {
    let mut world = World::without_queue(1);
    join(&mut world, &["t"]);
    let ids = [partition(0).topic];
    let forgotten = world.step(|coordinator, now, _| coordinator.delete_queue_offsets(now, &group(), &ids));
    assert_eq!([forgotten, world.reset(0), world.delete()], [const { Err(QueueRefusal::Active(1)) }; 3]);
    assert_eq!(send(&mut world, Leave, None, &[]), Ok(None));
    assert_eq!(world.step(|coordinator, now, _| coordinator.delete_queue_offsets(now, &group(), &ids)), Ok(()));
    assert_eq!(send(&mut world, Join, Some(&["t"]), &[]), Err(QueueRefusal::StartsNeeded(vec![topic("t")])));
}

#[test]
fn a_change_of_offsets_by_kafka_creates_the_queue() {
    let mut world = World::without_queue(1);
    assert_eq!(world.reset(4), Err(QueueRefusal::NotFound));
    let start = world.start(&topic("t"), 4);
    world
        .step(|coordinator, now, topics| coordinator.reset_queue(now, topics, &group(), Some(new_queue()), &[start]))
        .expect("it is new");
    join(&mut world, &["t"]);
    assert_eq!(world.view().partitions[0].next, Offset(4));
}

#[test]
fn a_member_cannot_read_the_dead_letters_of_its_queue_or_too_many_topics() {
    let mut world = World::new(1, &[DEAD_LETTERS]);
    assert_eq!(send(&mut world, Join, Some(&["dead"]), &[]), Err(QueueRefusal::OwnDeadLetters(topic("dead"))));
    let names: Vec<_> = (0..1_000).map(|number| format!("t{number}")).collect();
    let names: Vec<_> = names.iter().map(String::as_str).collect();
    assert_eq!(send(&mut world, Join, Some(&names), &[]), Err(QueueRefusal::TooManyTopics(1_000)));
    assert_eq!(world.view().members, 0);
}
