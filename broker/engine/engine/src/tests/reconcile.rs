//! The reconciler of topics: a topic matches commands that nothing on this node has proposed.

use std::collections::BTreeMap;
use std::sync::Arc;

use levada_api::PartitionState;
use levada_log::{SimStorage, Storage};
use levada_metadata::Command;
use levada_model::{ManualClock, Offset, PartitionIndex, Principal, Record, Timestamp, TopicId, TopicName};
use uuid::Uuid;

use super::open_on;
use crate::engine::Engine;
use crate::topics::TopicDescription;
use crate::write::produce::{ProduceRecord, ProduceRequest};

fn name() -> TopicName {
    TopicName::new("a").expect("a name")
}

fn create(id: u128, partitions: u32) -> Command {
    Command::CreateTopic {
        name: name(),
        id: TopicId(Uuid::from_u128(id)),
        partitions,
        config: BTreeMap::new(),
        follows_confluent: false,
        assignments: Vec::new(),
    }
}

fn resize(partitions: u32) -> Command {
    Command::AlterTopic {
        name: name(),
        if_version: None,
        partitions: Some(partitions),
        config: BTreeMap::new(),
        assignments: Vec::new(),
    }
}

/// Applies commands as those of another node: nothing here waits for them. Then makes the topic match them.
async fn follow(engine: &Engine, commands: impl IntoIterator<Item = Command>) {
    for command in commands {
        engine.parts.context.metadata.propose(command).await.expect("the command is applied");
    }
    engine.parts.topics.reconcile(&name()).await.expect("the disk works");
}

fn describe(engine: &Engine) -> TopicDescription {
    engine.describe_topic(&Principal::anonymous(), &name()).expect("the topic exists")
}

async fn produce(engine: &Engine, partition: u32) {
    let partition = Some(PartitionIndex(partition));
    let record = ProduceRecord { record: Record::default(), partition, ..ProduceRecord::default() };
    let request = ProduceRequest { records: vec![record], ..ProduceRequest::default() };
    let produced = engine.produce(&Principal::anonymous(), &name(), request).await.expect("accepted");
    assert!(produced.records[0].is_ok());
}

/// The directories of partitions, as `TOPIC/PARTITION`, where a topic's id is short.
fn logs(disk: &SimStorage) -> Vec<String> {
    let topics = disk.list("data/log".as_ref()).expect("a directory").into_iter();
    let logs = topics.flat_map(|topic| {
        let id = topic.trim_start_matches(['0', '-']).to_owned();
        let partitions = disk.list(format!("data/log/{topic}").as_ref()).expect("a directory");
        partitions.into_iter().map(move |partition| format!("{id}/{partition}"))
    });
    logs.collect()
}

#[tokio::test]
async fn a_topic_matches_commands_that_nothing_on_this_node_has_proposed() {
    let clock = Arc::new(ManualClock::at(Timestamp(1)));
    let disk = SimStorage::new(clock.clone());
    let engine = open_on(Arc::new(disk.clone()), clock);
    follow(&engine, [create(1, 1), resize(3)]).await;
    assert_eq!((describe(&engine).version, logs(&disk)), (2, ["1/0", "1/1", "1/2"].map(str::to_owned).to_vec()));
    produce(&engine, 1).await;

    follow(&engine, [resize(1)]).await;
    let states: Vec<_> =
        describe(&engine).partitions.iter().map(|partition| (partition.partition.0, partition.state)).collect();
    assert_eq!(states, [(0, PartitionState::Active), (1, PartitionState::Retiring)], "the empty one is dropped");
    assert_eq!(logs(&disk), ["1/0", "1/1"]);

    follow(&engine, [resize(3), Command::DeleteTopic { name: name() }, create(2, 2)]).await;
    assert_eq!((describe(&engine).version, logs(&disk)), (1, ["2/0", "2/1"].map(str::to_owned).to_vec()));
    produce(&engine, 1).await;
    assert_eq!(describe(&engine).partitions[1].high_watermark, Offset(1), "it is another topic");

    follow(&engine, [Command::DeleteTopic { name: name() }]).await;
    assert!(engine.parts.context.catalog.get(&name()).is_none());
    assert!(engine.parts.context.metadata.image().deletions.is_empty(), "its directory is removed");
    assert_eq!(logs(&disk), Vec::<String>::new());
}
