//! Commands that no call of this engine has proposed, as those of another node: topics and modules follow them.

use std::collections::BTreeMap;
use std::sync::atomic::Ordering;
use std::sync::{Arc, mpsc};
use std::thread;
use std::time::Duration;

use levada_extension::{ModuleDigest, ModuleHost, ModuleWorld};
use levada_fake_host::{HostHandle, module};
use levada_harness::Wait;
use levada_log::{SimStorage, Storage};
use levada_metadata::{Command, ModuleVersionImage};
use levada_model::{ManualClock, ModuleName, Principal, Timestamp, TopicId};
use levada_module_registry::Modules;
use serde_json::json;
use uuid::Uuid;

use super::{create_topic, open, topic};
use crate::engine::{Engine, EngineOptions};

async fn propose(engine: &Engine, command: Command) {
    engine.parts.context.metadata.propose(command).await.expect("the command is applied");
}

#[tokio::test]
async fn topics_are_created_changed_and_deleted() {
    let engine = open();
    let id = TopicId(Uuid::from_u128(1));
    propose(
        &engine,
        Command::CreateTopic {
            name: topic(),
            id,
            partitions: 1,
            config: BTreeMap::new(),
            follows_confluent: false,
            assignments: Vec::new(),
        },
    )
    .await;
    Wait::busy().until("the topic exists", async || partition_count(&engine) == 1).await;
    let resize = Command::AlterTopic {
        name: topic(),
        if_version: None,
        partitions: Some(3),
        config: BTreeMap::new(),
        assignments: Vec::new(),
    };
    propose(&engine, resize).await;
    Wait::busy().until("it has more partitions", async || partition_count(&engine) == 3).await;
    propose(&engine, Command::DeleteTopic { name: topic() }).await;
    Wait::busy().until("it is deleted", async || partition_count(&engine) == 0).await;
    Wait::busy()
        .until("its files are deleted", async || engine.parts.context.metadata.image().deletions.is_empty())
        .await;
}

fn partition_count(engine: &Engine) -> u32 {
    engine.describe_topic(&Principal::anonymous(), &topic()).map_or(0, |topic| topic.partition_count)
}

#[tokio::test]
async fn modules_are_loaded_and_removed_but_not_during_an_upload() {
    let clock = Arc::new(ManualClock::at(Timestamp(1)));
    let disk = SimStorage::new(clock.clone());
    let host = HostHandle::default();
    let options = EngineOptions {
        modules: Some(Arc::new(host.clone())),
        ..EngineOptions::for_tests(Arc::new(disk.clone()), clock)
    };
    let engine = Engine::open(options).expect("it opens");
    let modules = &engine.parts.context.modules;
    let name = ModuleName::new("m").expect("a name");
    let wasm = module(&["transform"], json!({}));
    let digest = ModuleDigest::of(&wasm);
    modules.begin_upload(digest);
    modules.store_file(digest, wasm.clone()).await.expect("the disk works");
    let size_bytes = wasm.len() as u64;
    let worlds = vec![ModuleWorld::Transform];
    let version = ModuleVersionImage {
        digest,
        size_bytes,
        worlds,
        config_schema: None,
        created_at: Timestamp(1),
        chunks: Vec::new(),
        interpreter: None,
    };
    let owner = Principal::anonymous();
    propose(&engine, Command::PutModule { name: name.clone(), owner, version, activate: true }).await;
    modules.end_upload(digest);
    Wait::busy().until("it is loaded", async || host.0.loaded.load(Ordering::SeqCst) == 1).await;
    propose(&engine, Command::DeleteModule { name }).await;
    Wait::busy()
        .until("its files are removed", async || {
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

#[tokio::test]
async fn an_upload_begins_only_after_a_running_removal() {
    let engine = open();
    let context = &engine.parts.context;
    let host = HostHandle::default();
    // No task of the engine uses this registry.
    let modules = Arc::new(Modules::new(
        Some(Arc::new(host.clone())),
        context.directory.clone(),
        context.data_dir.join("other"),
        context.metadata.clone(),
        context.access.clone(),
    ));
    let wasm = module(&["transform"], json!({}));
    let digest = ModuleDigest::of(&wasm);
    context.directory.storage().create_dir(&context.data_dir.join("other")).expect("the disk works");
    modules.store_file(digest, wasm).await.expect("the disk works");
    let (began, has_begun) = mpsc::channel();
    thread::scope(|scope| {
        let compiled_files = host.0.artifacts.lock();
        scope.spawn(|| modules.remove_unknown());
        Wait::busy().block_until("only the compiled files are left", || modules.read_file(digest).is_err());
        scope.spawn(|| {
            modules.begin_upload(digest);
            began.send(()).expect("the test waits");
        });
        assert!(has_begun.recv_timeout(Duration::from_millis(50)).is_err());
        drop(compiled_files);
    });
}

#[tokio::test]
async fn a_dropped_engine_is_released() {
    let engine = open();
    create_topic(&engine, &topic(), 1).await;
    let context = Arc::downgrade(&engine.parts.context);
    drop(engine);
    Wait::busy().until("all tasks have released it", async || context.strong_count() == 0).await;
}
