//! Commands that no call of this engine has proposed, as those of another node: topics, modules and processors follow them.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::Duration;

use levada_doubles::{HostHandle, module};
use levada_extension::{ModuleDigest, ModuleHost, ModuleWorld};
use levada_log::{SimStorage, Storage};
use levada_model::{ManualClock, ModuleName, Principal, Record, Timestamp, TopicId, TopicName};
use serde_json::json;
use tokio::task::yield_now;
use tokio::time::timeout;
use uuid::Uuid;

use super::processors::{between, end_of, processor};
use super::{create_topic, open, options, topic};
use crate::engine::{Engine, EngineOptions};
use crate::metadata::{Command, ModuleVersionImage};
use crate::processors::ProcessorState;
use crate::produce::{ProduceRecord, ProduceRequest};

async fn propose(engine: &Engine, command: Command) {
    engine.parts.context.metadata.propose(command).await.expect("the command is applied");
}

async fn until(what: &str, is_true: impl Fn() -> bool) {
    let poll = async {
        while !is_true() {
            yield_now().await;
        }
    };
    timeout(Duration::from_secs(30), poll).await.unwrap_or_else(|_| panic!("it never happened: {what}"));
}

#[tokio::test]
async fn topics_are_created_changed_and_deleted() {
    let engine = open();
    let id = TopicId(Uuid::from_u128(1));
    propose(
        &engine,
        Command::CreateTopic { name: topic(), id, partitions: 1, config: BTreeMap::new(), assignments: Vec::new() },
    )
    .await;
    until("the topic exists", || partition_count(&engine) == 1).await;
    let resize = Command::AlterTopic {
        name: topic(),
        if_version: None,
        partitions: Some(3),
        config: BTreeMap::new(),
        assignments: Vec::new(),
    };
    propose(&engine, resize).await;
    until("it has more partitions", || partition_count(&engine) == 3).await;
    propose(&engine, Command::DeleteTopic { name: topic() }).await;
    until("it is deleted", || partition_count(&engine) == 0).await;
    until("its files are deleted", || engine.parts.context.metadata.image().deletions.is_empty()).await;
}

fn partition_count(engine: &Engine) -> u32 {
    engine.describe_topic(&Principal::anonymous(), &topic()).map_or(0, |topic| topic.partition_count)
}

#[tokio::test]
async fn modules_are_loaded_and_removed_but_not_during_an_upload() {
    let clock = Arc::new(ManualClock::at(Timestamp(1)));
    let (disk, host) = (SimStorage::new(clock.clone()), HostHandle::default());
    let options = EngineOptions { modules: Some(Arc::new(host.clone())), ..options(Arc::new(disk.clone()), clock) };
    let engine = Engine::open(options).expect("it opens");
    let modules = &engine.parts.context.modules;
    let (name, wasm) = (ModuleName::new("m").expect("a name"), module(&["transform"], json!({})));
    let digest = ModuleDigest::of(&wasm);
    modules.begin_upload(digest);
    modules.store_file(digest, wasm.clone()).await.expect("the disk works");
    let (size_bytes, worlds) = (wasm.len() as u64, vec![ModuleWorld::Transform]);
    let version = ModuleVersionImage {
        digest,
        size_bytes,
        worlds,
        config_schema: None,
        created_at: Timestamp(1),
        chunks: Vec::new(),
    };
    let owner = Principal::anonymous();
    propose(&engine, Command::PutModule { name: name.clone(), owner, version, activate: true }).await;
    modules.end_upload(digest);
    until("it is loaded", || host.0.loaded.load(Ordering::SeqCst) == 1).await;
    propose(&engine, Command::DeleteModule { name }).await;
    until("its files are removed", || {
        disk.list("data/modules".as_ref()).expect("a directory").is_empty() && host.0.artifacts.lock().is_empty()
    })
    .await;

    modules.begin_upload(digest);
    host.compile(&wasm).expect("a module");
    modules.clone().follow_image().await;
    assert!(host.0.artifacts.lock().contains(&digest), "it is being uploaded");
    modules.end_upload(digest);
    assert!(host.0.artifacts.lock().is_empty(), "no version has it");
}

/// Stores a record in the topic `a`.
async fn produce_to_source(engine: &Engine) {
    let record = ProduceRecord { record: Record::default(), ..ProduceRecord::default() };
    let request = ProduceRequest { records: vec![record], ..ProduceRequest::default() };
    let source = TopicName::new("a").expect("a name");
    engine.produce(&Principal::anonymous(), &source, request).await.expect("stored");
}

/// Creates or changes the processor `p`, which reads the topic `a`.
async fn put_processor(engine: &Engine, sink: &str) {
    let (owner, spec) = (Principal::anonymous(), between("a", sink).spec.clone());
    propose(engine, Command::PutProcessor { name: processor("p"), owner, spec, layout: None }).await;
}

/// The state of the processor `p`.
fn state(engine: &Engine) -> Option<ProcessorState> {
    engine.parts.processors.control(&processor("p")).map(|control| control.state())
}

#[tokio::test]
async fn processors_are_started_changed_paused_and_removed() {
    let engine = open();
    for topic in ["a", "b", "c"] {
        create_topic(&engine, &TopicName::new(topic).expect("a name"), 1).await;
    }
    produce_to_source(&engine).await;
    put_processor(&engine, "b").await;
    until("it runs", || end_of(&engine, "b") == 1).await;
    propose(&engine, Command::PauseProcessor { name: processor("p"), paused: true }).await;
    until("it is paused", || state(&engine) == Some(ProcessorState::Paused)).await;
    produce_to_source(&engine).await;
    put_processor(&engine, "c").await;
    propose(&engine, Command::PauseProcessor { name: processor("p"), paused: false }).await;
    until("it continues with its new document", || end_of(&engine, "c") == 1).await;
    assert_eq!(end_of(&engine, "b"), 1);
    // So that the old document does not process the next record.
    propose(&engine, Command::PauseProcessor { name: processor("p"), paused: true }).await;
    until("it is paused again", || state(&engine) == Some(ProcessorState::Paused)).await;
    propose(&engine, Command::DeleteProcessor { name: processor("p"), keep_state: false }).await;
    put_processor(&engine, "b").await;
    // Until the runner has followed, it copies records as before.
    let created_again = async {
        while end_of(&engine, "b") == 1 {
            produce_to_source(&engine).await;
        }
    };
    timeout(Duration::from_secs(30), created_again).await.expect("it runs after it was created again");
    propose(&engine, Command::DeleteProcessor { name: processor("p"), keep_state: false }).await;
    until("it is removed", || state(&engine).is_none()).await;
}

#[tokio::test]
async fn a_dropped_engine_is_released() {
    let engine = open();
    create_topic(&engine, &topic(), 1).await;
    let context = Arc::downgrade(&engine.parts.context);
    drop(engine);
    until("all tasks have released it", || context.strong_count() == 0).await;
}
