//! Coordinators: panics, changes of topics, and the settings of their topics.

use std::cell::Cell;
use std::collections::BTreeMap;
use std::sync::Arc;

use levada_coordinator::{Coordinator, Now, Start as GroupStart, Step, TopicsView};
use levada_log::{SimStorage, Storage};
use levada_membership::{ClusterOptions, Metadata, ReplicatedMetadata};
use levada_metadata::Command;
use levada_model::{GroupName, ManualClock, MemberId, Principal, Timestamp, TopicId, limits};
use levada_running_coordinators::{AssignorName, GroupKind, JoinGroup, Kind, topic_config, update_topic_config};
use levada_topic_catalog::Catalog;
use serde_json::json;
use uuid::Uuid;

use super::{create_topic, open, topic};
use crate::engine::Engine;
use crate::topics::AlterTopic;

async fn joined(engine: &Engine, who: &Principal, group: &GroupName) -> MemberId {
    create_topic(engine, &topic(), 1).await;
    let join = JoinGroup {
        topics: vec![topic()],
        assignor: AssignorName::Range,
        session_timeout_ms: 10_000,
        rebalance_timeout_ms: 10_000,
        max_poll_interval_ms: 10_000,
        start: GroupStart::Earliest,
        instance_id: None,
        client: String::new(),
    };
    engine.join_group(who, group, join).await.expect("it joins").member_id
}

#[tokio::test]
async fn a_step_that_panics_leaves_no_state_that_is_not_in_the_log() {
    let engine = open();
    let who = Principal::anonymous();
    let group = GroupName::new("g").expect("a name");
    let member = joined(&engine, &who, &group).await;
    let coordinator = engine.parts.groups.shards().by_key(group.as_str()).expect("the topic is there");
    let breaks = tokio::spawn({
        let coordinator = coordinator.clone();
        let group = group.clone();
        let member = member.clone();
        async move {
            let step = coordinator.step(|machine, now, _| -> Step<()> {
                drop(machine.leave(now, &group, &member));
                panic!("a planted bug")
            });
            step.await
        }
    });
    assert!(breaks.await.expect_err("it panics").is_panic());
    engine.heartbeat(&who, &group, &member).await.expect("it never left");
}

#[tokio::test]
async fn a_tick_that_panics_stops_neither_other_ticks_nor_later_ones() {
    let engine = open();
    let who = Principal::anonymous();
    let group = GroupName::new("g").expect("a name");
    let member = joined(&engine, &who, &group).await;
    let groups = engine.parts.groups.shards();
    let broken = groups.by_key(group.as_str()).expect("the topic is there").shard;
    let visited = Cell::new(0);
    groups.tick_each(|shard| {
        visited.set(visited.get() + 1);
        if Arc::ptr_eq(shard, &broken) {
            let stepped = shard.try_step(
                groups,
                &mut Some(|machine: &mut Coordinator, now: Now, _: &Catalog| -> Step<()> {
                    drop(machine.leave(now, &group, &member));
                    panic!("a planted bug")
                }),
            );
            drop(stepped);
        }
        shard.tick(groups)
    });
    assert_eq!(visited.get(), limits::CONSUMER_OFFSETS_PARTITIONS);
    engine.heartbeat(&who, &group, &member).await.expect("it never left");
    assert_eq!(broken.reloads(), 1);
    groups.tick().expect("its session is watched again");
    engine.leave_group(&who, &group, &member).await.expect("it leaves");
    assert_eq!(broken.reloads(), 0, "a batch was stored");
}

#[tokio::test]
async fn groups_are_notified_of_new_and_removed_partitions_only() {
    let engine = open();
    let who = Principal::anonymous();
    let catalog = &engine.parts.context.catalog;
    let before = catalog.version();
    create_topic(&engine, &topic(), 2).await;
    let created = catalog.version();
    assert!(created > before);
    let setting = ("retention.ms".to_owned(), Some(serde_json::json!(1_000)));
    let settings = AlterTopic { config: [setting].into(), ..AlterTopic::default() };
    engine.alter_topic(&who, &topic(), settings).await.expect("changed");
    assert_eq!(catalog.version(), created, "settings do not matter to groups");
    let more = AlterTopic { partitions: Some(3), ..AlterTopic::default() };
    engine.alter_topic(&who, &topic(), more).await.expect("changed");
    assert!(catalog.version() > created);
    let grown = catalog.version();
    engine.delete_topic(&who, &topic()).await.expect("deleted");
    assert!(catalog.version() > grown);
}

#[tokio::test]
async fn coordinators_outlive_the_runtime_in_which_they_were_loaded() {
    let who = Principal::anonymous();
    let group = GroupName::new("g").expect("a name");
    let (engine, member) = tokio::task::spawn_blocking({
        let who = who.clone();
        let group = group.clone();
        move || {
            let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build().expect("a runtime");
            runtime.block_on(async {
                let engine = open();
                let member = joined(&engine, &who, &group).await;
                (engine, member)
            })
        }
    })
    .await
    .expect("no panic");
    engine.heartbeat(&who, &group, &member).await.expect("a member");
    engine.leave_group(&who, &group, &member).await.expect("it leaves");
}

#[tokio::test]
async fn a_topic_of_an_earlier_version_gets_the_settings_of_this_one() {
    let disk = SimStorage::new(Arc::new(ManualClock::at(Timestamp(0))));
    disk.create_dir("data".as_ref()).expect("created");
    let metadata = ReplicatedMetadata::load(&disk, "data".as_ref(), true, ClusterOptions::default(), Box::new(|_| ()));
    let metadata = metadata.expect("the metadata open");
    metadata.start_alone("data".as_ref(), true, &|_, _| None).expect("they start");
    update_topic_config::<GroupKind>(&metadata).await.expect("nothing to do");
    let config = BTreeMap::from([("retention.ms".to_owned(), json!(-1))]);
    let id = TopicId(Uuid::from_u128(1));
    let create = Command::CreateTopic {
        name: GroupKind::topic(),
        id,
        partitions: 50,
        config,
        follows_confluent: false,
        assignments: Vec::new(),
    };
    metadata.propose(create).await.expect("created");
    for _ in 0..2 {
        update_topic_config::<GroupKind>(&metadata).await.expect("changed");
        let topic = metadata.image().topics[&GroupKind::topic()].clone();
        assert_eq!((&topic.config, topic.version), (&topic_config(), 2), "once");
        assert_eq!((topic.id, topic.partitions.len()), (id, 50));
    }
}
