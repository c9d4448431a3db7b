//! Versions of modules: activation, uses, deletion and restarts.

use std::assert_matches;
use std::collections::BTreeMap;
use std::sync::Arc;
use std::sync::atomic::Ordering;

use bytes::Bytes;
use levada_engine::{AlterTopic, CreateTopic, ModuleError, ModuleUse, TopicError};
use levada_extension::{ModuleConfigError, ModuleDigest, ModuleLoadError, ModuleWorld};
use levada_fake_host::{HostHandle, module};
use levada_harness::modules::{engine, named, of, open, put};
use levada_harness::{Bench, LONG, Node, START, create, me, name, set, until};
use levada_metadata::{Command, ModuleVersionImage};
use levada_model::limits;
use serde_json::{Value, json};

const TRANSFORM: [&str; 1] = ["transform"];

async fn alter(engine: &Node, topic: &str, setting: &str, value: Value) -> Result<(), TopicError> {
    let config = BTreeMap::from([(setting.to_owned(), (!value.is_null()).then_some(value))]);
    engine.alter_topic(&me(), &name(topic), AlterTopic { config, ..AlterTopic::default() }).await.map(drop)
}

#[tokio::test]
async fn the_first_version_is_active_at_once_and_later_ones_when_they_are_activated() {
    let (engine, _) = engine();
    let one = module(&["transform", "assignor"], json!({"schema": {"type": "object"}}));
    let first = engine.put_module(&me(), &named("m"), one.clone(), false).await.expect("taken");
    assert_eq!((first.version, first.created, first.module.active_version), (1, true, 1));
    let version = &first.module.versions[0];
    assert_eq!(version.digest, ModuleDigest::of(&one));
    assert_eq!(version.worlds, [ModuleWorld::Transform, ModuleWorld::Assignor]);
    assert_eq!((version.size_bytes, version.created_at), (one.len() as u64, START));
    assert_eq!(version.config_schema, Some(json!({"type": "object"})));
    let two = module(&TRANSFORM, json!({"rev": 2}));
    let second = engine.put_module(&me(), &named("m"), two.clone(), false).await.expect("taken");
    assert_eq!((second.version, second.created, second.module.active_version), (2, true, 1));
    let third =
        engine.put_module(&me(), &named("m"), module(&TRANSFORM, json!({"rev": 3})), true).await.expect("taken");
    assert_eq!((third.version, third.module.active_version), (3, 3));
    let back = engine.activate_module(&me(), &named("m"), 2).await.expect("activated");
    assert_eq!((back.active_version, back.versions.len()), (2, 3));
    assert_eq!(engine.module(&me(), &named("m")).await.expect("there"), back);
    assert_eq!(engine.modules(&me()).await.expect("listed"), [back]);
    assert_eq!(engine.module_wasm(&me(), &named("m"), 2).await.expect("there"), two);
    let missing = engine.activate_module(&me(), &named("m"), 4).await;
    assert_matches!(missing, Err(ModuleError::NoVersion { version: 4, .. }));
    let missing = engine.activate_module(&me(), &named("m"), 0).await;
    assert_matches!(missing, Err(ModuleError::NoVersion { version: 0, .. }));
}

#[tokio::test]
async fn the_same_bytes_again_are_the_same_version() {
    let (engine, host) = engine();
    let one = module(&TRANSFORM, json!({"rev": 1}));
    let two = module(&TRANSFORM, json!({"rev": 2}));
    put(&engine, "m", one.clone()).await;
    put(&engine, "m", two).await;
    let compiled = host.0.compiled.load(Ordering::SeqCst);
    let again = engine.put_module(&me(), &named("m"), one.clone(), false).await.expect("taken");
    assert_eq!((again.version, again.created, again.module.active_version), (1, false, 2));
    let again = engine.put_module(&me(), &named("m"), one.clone(), true).await.expect("taken");
    assert_eq!((again.version, again.created, again.module.active_version), (1, false, 1));
    assert_eq!(again.module.versions.len(), 2);
    assert_eq!(host.0.compiled.load(Ordering::SeqCst), compiled, "nothing is compiled for it");
    let other = put(&engine, "other", one).await;
    assert_eq!((other.version, other.created), (1, true), "another module may have the same bytes");
}

#[tokio::test]
async fn an_invalid_module_leaves_no_files_and_the_active_version_remains() {
    let (bench, disk) = Bench::sim();
    let host = HostHandle::default();
    let engine = open(&bench, &host);
    let refused = engine.put_module(&me(), &named("m"), Bytes::from_static(b"\0asm"), true).await;
    assert_matches!(refused, Err(ModuleError::Invalid(ModuleLoadError::Invalid { .. })));
    assert_matches!(engine.module(&me(), &named("m")).await, Err(ModuleError::NotFound(_)));
    let good = put(&engine, "m", module(&TRANSFORM, json!({}))).await.module;
    let refused = engine.put_module(&me(), &named("m"), module(&[], json!({})), true).await;
    assert_matches!(refused, Err(ModuleError::Invalid(ModuleLoadError::MissingExport { .. })));
    let large = engine.put_module(&me(), &named("m"), vec![0; limits::MODULE_BYTES_MAX + 1].into(), true).await;
    assert_matches!(large, Err(ModuleError::TooLarge { limit: limits::MODULE_BYTES_MAX }));
    assert_eq!(engine.module(&me(), &named("m")).await.expect("there"), good);
    assert_eq!(blobs(&disk), [good.versions[0].digest.hex()]);
    assert_eq!(host.0.artifacts.lock().len(), 1);
}

/// The digests of the modules that are stored on a disk.
fn blobs(disk: &levada_log::SimStorage) -> Vec<String> {
    let paths = disk.paths();
    let names = paths.iter().filter_map(|path| path.split_once("data/modules/")).map(|(_, name)| name);
    let names = names.map(|name| name.strip_suffix(".wasm").unwrap_or_else(|| panic!("{name} was left")).to_owned());
    names.collect()
}

#[tokio::test]
async fn a_module_in_use_is_not_deleted_and_the_error_lists_the_uses() {
    let (bench, disk) = Bench::sim();
    let host = HostHandle::default();
    let engine = open(&bench, &host);
    put(&engine, "m", module(&["transform", "partitioner"], json!({}))).await;
    create(&engine, "a", 1, &[("validator", json!("module:m@1"))]).await;
    create(&engine, "b", 1, &[("partitioner", json!("module:m"))]).await;
    let uses = vec![ModuleUse::Partitioner(name("b")), ModuleUse::Validator(name("a"))];
    assert_eq!(engine.module(&me(), &named("m")).await.expect("there").used_by, uses);
    let in_use = engine.delete_module(&me(), &named("m")).await;
    assert_matches!(&in_use, Err(ModuleError::InUse { by, .. }) if *by == uses);
    alter(&engine, "a", "validator", Value::Null).await.expect("altered");
    engine.delete_topic(&me(), &name("b")).await.expect("deleted");
    engine.delete_module(&me(), &named("m")).await.expect("nothing uses it");
    assert_matches!(engine.delete_module(&me(), &named("m")).await, Err(ModuleError::NotFound(_)));
    assert_eq!(blobs(&disk), Vec::<String>::new());
    assert!(host.0.artifacts.lock().is_empty());
}

#[tokio::test]
async fn bytes_that_two_modules_share_are_deleted_with_the_last() {
    let (bench, disk) = Bench::sim();
    let engine = open(&bench, &HostHandle::default());
    let wasm = module(&TRANSFORM, json!({}));
    put(&engine, "a", wasm.clone()).await;
    put(&engine, "b", wasm.clone()).await;
    engine.delete_module(&me(), &named("a")).await.expect("deleted");
    assert_eq!(engine.module_wasm(&me(), &named("b"), 1).await.expect("there"), wasm);
    engine.delete_module(&me(), &named("b")).await.expect("deleted");
    assert_eq!(blobs(&disk), Vec::<String>::new());
}

#[tokio::test]
async fn settings_that_name_modules_are_checked() {
    let (engine, _) = engine();
    put(&engine, "judge", module(&TRANSFORM, json!({}))).await;
    put(&engine, "place", module(&["partitioner"], json!({}))).await;
    create(&engine, "t", 1, &[]).await;
    assert_matches!(setting_error(&engine, "validator", json!("module:none")).await, ModuleError::NotFound(_));
    assert_matches!(setting_error(&engine, "validator", json!("module:judge@2")).await, ModuleError::NoVersion { .. });
    let world = setting_error(&engine, "validator", json!("module:place")).await;
    assert_matches!(world, ModuleError::Config { error: ModuleConfigError::World { .. }, .. }, "{world}");
    assert_matches!(setting_error(&engine, "partitioner", json!("module:judge")).await, ModuleError::Config { .. });
    for text in ["judge", "module:", "module:a b", "module:judge@0", "module:judge@x"] {
        assert_matches!(alter(&engine, "t", "validator", json!(text)).await, Err(TopicError::Config(_)), "{text}");
    }
    assert_matches!(alter(&engine, "t", "validator.config", json!([])).await, Err(TopicError::Config(_)));
    alter(&engine, "t", "validator", json!("module:judge")).await.expect("it is one");
    match alter(&engine, "t", "validator.config", json!({"refuse": true})).await {
        Err(TopicError::Module { setting: "validator", error }) => {
            assert_matches!(*error, ModuleError::Config { error: ModuleConfigError::Refused { .. }, .. }, "{error}");
        }
        other => panic!("it refuses the config: {other:?}"),
    }
    let config = set(&[("partitioner", json!("module:none"))]);
    let new = CreateTopic { name: name("new"), partitions: 1, config };
    assert_matches!(engine.create_topic(&me(), new).await, Err(TopicError::Module { setting: "partitioner", .. }));
}

async fn setting_error(engine: &Node, setting: &str, value: Value) -> ModuleError {
    match alter(engine, "t", setting, value.clone()).await {
        Err(TopicError::Module { setting: named, error }) if named == setting => *error,
        other => panic!("{setting}={value}: {other:?}"),
    }
}

#[tokio::test]
async fn a_version_that_does_not_suit_its_uses_is_not_activated() {
    let (engine, _) = engine();
    put(&engine, "m", module(&TRANSFORM, json!({}))).await;
    create(&engine, "follows", 1, &[("validator", json!("module:m"))]).await;
    let other = module(&["partitioner"], json!({}));
    let refused = engine.put_module(&me(), &named("m"), other.clone(), true).await;
    assert_matches!(refused, Err(ModuleError::Config { .. }));
    assert_eq!(engine.module(&me(), &named("m")).await.expect("there").versions.len(), 1, "nothing of it is kept");
    engine.put_module(&me(), &named("m"), other, false).await.expect("taken");
    let refused = engine.activate_module(&me(), &named("m"), 2).await;
    assert_matches!(refused, Err(ModuleError::Config { .. }));
    engine.put_module(&me(), &named("m"), module(&TRANSFORM, json!({"refuses": true})), false).await.expect("taken");
    let refused = engine.activate_module(&me(), &named("m"), 3).await;
    assert_matches!(refused, Err(ModuleError::Config { .. }));
    alter(&engine, "follows", "validator", json!("module:m@1")).await.expect("altered");
    engine.activate_module(&me(), &named("m"), 2).await.expect("it is no longer used");
}

#[tokio::test]
async fn modules_survive_a_restart_and_those_in_use_are_loaded_after_it() {
    let (bench, disk) = Bench::sim();
    let engine = open(&bench, &HostHandle::default());
    put(&engine, "m", module(&TRANSFORM, json!({"rev": 1}))).await;
    put(&engine, "m", module(&TRANSFORM, json!({"rev": 2}))).await;
    put(&engine, "m", module(&TRANSFORM, json!({"rev": 3}))).await;
    create(&engine, "t", 1, &[("validator", json!("module:m@1"))]).await;
    let before = engine.modules(&me()).await.expect("listed");
    engine.close().await.expect("closed");
    let host = HostHandle::default();
    let engine = open(&bench.with(disk.restart()), &host);
    assert_eq!(engine.modules(&me()).await.expect("listed"), before);
    until("what is in use is loaded", async || host.0.loaded.load(Ordering::SeqCst) == 2).await;
    let stats = engine.processors.module_stats(&me(), &of("m@2")).await.expect("it is loaded when it is asked for");
    assert_eq!((stats.calls, host.0.loaded.load(Ordering::SeqCst)), (0, 3));
}

#[tokio::test]
async fn a_lost_or_damaged_module_stops_nothing_and_an_upload_repairs_it() {
    let (bench, disk) = Bench::sim();
    let engine = open(&bench, &HostHandle::default());
    let wasm = module(&TRANSFORM, json!({}));
    let lost = put(&engine, "lost", wasm.clone()).await.module.versions[0].digest;
    let damaged = put(&engine, "damaged", module(&TRANSFORM, json!({"rev": 2}))).await.module.versions[0].digest;
    engine.close().await.expect("closed");
    let disk = disk.restart();
    disk.remove(format!("data/modules/{}.wasm", lost.hex()));
    disk.corrupt(format!("data/modules/{}.wasm", damaged.hex()), 3, 1);
    let bench = bench.with(disk);
    let engine = open(&bench, &HostHandle::default());
    assert_eq!(engine.modules(&me()).await.expect("listed").len(), 2);
    for module in ["lost", "damaged"] {
        let stats = engine.processors.module_stats(&me(), &of(module)).await;
        assert_matches!(stats, Err(ModuleError::Busy(_)));
        let bytes = engine.module_wasm(&me(), &named(module), 1).await;
        assert_matches!(bytes, Err(ModuleError::Storage(_)));
    }
    let mended = put(&engine, "lost", wasm.clone()).await;
    assert_eq!((mended.version, mended.created), (1, false));
    engine.processors.module_stats(&me(), &of("lost")).await.expect("it is there again");
    assert_eq!(engine.module_wasm(&me(), &named("lost"), 1).await.expect("there"), wasm);
}

#[tokio::test]
async fn a_module_that_could_not_be_loaded_is_retried_after_a_while() {
    let (bench, disk) = Bench::sim();
    let engine = open(&bench, &HostHandle::default());
    let wasm = module(&TRANSFORM, json!({}));
    let digest = put(&engine, "m", wasm.clone()).await.module.versions[0].digest;
    engine.close().await.expect("closed");
    let disk = disk.restart();
    let path = format!("data/modules/{}.wasm", digest.hex());
    disk.corrupt(&path, 0, 1);
    let host = HostHandle::default();
    let engine = open(&bench.with(disk.clone()), &host);
    assert!(engine.processors.module_stats(&me(), &of("m")).await.is_err());
    disk.corrupt(&path, 0, 1);
    assert!(engine.processors.module_stats(&me(), &of("m")).await.is_err(), "not at once");
    assert_eq!(host.0.loaded.load(Ordering::SeqCst), 1);
    bench.clock.advance(limits::MODULE_LOAD_RETRY_MS as i64);
    engine.processors.module_stats(&me(), &of("m")).await.expect("it was tried again");
}

#[tokio::test]
async fn a_broker_without_a_host_keeps_modules_and_runs_none() {
    let (bench, disk) = Bench::sim();
    let engine = open(&bench, &HostHandle::default());
    let wasm = module(&TRANSFORM, json!({}));
    put(&engine, "m", wasm.clone()).await;
    engine.close().await.expect("closed");
    let engine = bench.with(disk.restart()).open_node();
    assert_eq!(engine.module_wasm(&me(), &named("m"), 1).await.expect("there"), wasm);
    let put = engine.put_module(&me(), &named("m"), wasm, true).await;
    assert_matches!(put, Err(ModuleError::NoHost));
    assert_matches!(engine.processors.module_stats(&me(), &of("m")).await, Err(ModuleError::NoHost));
    assert_eq!(engine.module_usage(), None);
    engine.delete_module(&me(), &named("m")).await.expect("that needs none");
}

#[tokio::test]
async fn versions_beyond_the_cap_and_a_closed_engine_are_rejected() {
    let (engine, _) = engine();
    put(&engine, "m", module(&TRANSFORM, json!({ "rev": "first" }))).await;
    // One command stores the versions in between, because each upload writes the whole list again.
    let handle = engine.processors.engine();
    let first = ModuleVersionImage::clone(&handle.image().modules[&named("m")].versions[0]);
    let between = (2..limits::MODULE_VERSIONS_MAX).map(|number| {
        let version = ModuleVersionImage { digest: ModuleDigest::of(&number.to_be_bytes()), ..first.clone() };
        Command::PutModule { name: named("m"), owner: me(), version, activate: false }
    });
    handle.propose(&me(), Command::All(between.collect())).await.expect("they are stored");
    put(&engine, "m", module(&TRANSFORM, json!({ "rev": "last" }))).await;
    let more = engine.put_module(&me(), &named("m"), module(&TRANSFORM, json!({"rev": "more"})), true).await;
    let limit = limits::MODULE_VERSIONS_MAX as u64;
    assert_matches!(more, Err(ModuleError::TooMany { limit: got, .. }) if got == limit);
    engine.close().await.expect("closed");
    let closed = engine.put_module(&me(), &named("n"), module(&TRANSFORM, json!({})), true).await;
    assert_matches!(closed, Err(ModuleError::Closing));
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_slow_check_of_a_config_blocks_no_other_request() {
    let (engine, host) = engine();
    put(&engine, "m", module(&TRANSFORM, json!({}))).await;
    put(&engine, "other", module(&TRANSFORM, json!({"rev": 0}))).await;
    create(&engine, "t", 1, &[("validator", json!("module:m"))]).await;
    host.hold(true);
    let engine = Arc::new(engine);
    let slow = module(&TRANSFORM, json!({"gated_init": true}));
    let puts = {
        let engine = engine.clone();
        tokio::spawn(async move { engine.put_module(&me(), &named("m"), slow, true).await })
    };
    until("the module is asked", async || host.0.waiting.load(Ordering::SeqCst) > 0).await;
    let others = async {
        put(&engine, "other", module(&TRANSFORM, json!({"rev": 1}))).await;
        engine.delete_module(&me(), &named("other")).await.expect("nothing uses it");
    };
    tokio::time::timeout(LONG, others).await.expect("they do not wait for it");
    host.hold(false);
    let put = puts.await.expect("no panic").expect("it follows");
    assert_eq!((put.version, put.module.active_version), (2, 2));
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_check_of_one_version_does_not_count_for_another_that_became_active_meanwhile() {
    let (engine, host) = engine();
    put(&engine, "m", module(&TRANSFORM, json!({"gated_init": true}))).await;
    engine.put_module(&me(), &named("m"), module(&["partitioner"], json!({})), false).await.expect("taken");
    create(&engine, "t", 1, &[]).await;
    let engine = Arc::new(engine);
    let new = CreateTopic { name: name("new"), partitions: 1, config: set(&[("validator", json!("module:m"))]) };
    host.hold(true);
    let alters = {
        let engine = engine.clone();
        tokio::spawn(async move { alter(&engine, "t", "validator", json!("module:m")).await })
    };
    let creates = {
        let engine = engine.clone();
        tokio::spawn(async move { engine.create_topic(&me(), new).await.map(drop) })
    };
    until("both ask the first version", async || host.0.waiting.load(Ordering::SeqCst) >= 2).await;
    engine.activate_module(&me(), &named("m"), 2).await.expect("it is not used yet");
    host.hold(false);
    for refused in [alters.await.expect("no panic"), creates.await.expect("no panic")] {
        let Err(TopicError::Module { error, .. }) = refused else { panic!("it is no transform now: {refused:?}") };
        assert_matches!(*error, ModuleError::Config { error: ModuleConfigError::World { .. }, .. }, "{error}");
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_version_is_checked_again_if_a_use_was_added_during_its_check() {
    let (engine, host) = engine();
    put(&engine, "m", module(&["transform", "partitioner"], json!({}))).await;
    let slow = module(&TRANSFORM, json!({"gated_init": true}));
    engine.put_module(&me(), &named("m"), slow, false).await.expect("taken");
    create(&engine, "a", 1, &[("validator", json!("module:m"))]).await;
    create(&engine, "b", 1, &[]).await;
    host.hold(true);
    let engine = Arc::new(engine);
    let activates = {
        let engine = engine.clone();
        tokio::spawn(async move { engine.activate_module(&me(), &named("m"), 2).await })
    };
    until("the version is asked", async || host.0.waiting.load(Ordering::SeqCst) > 0).await;
    alter(&engine, "b", "partitioner", json!("module:m")).await.expect("the active version is one");
    host.hold(false);
    let refused = activates.await.expect("no panic");
    assert_matches!(refused, Err(ModuleError::Config { .. }));
    assert_eq!(engine.module(&me(), &named("m")).await.expect("there").active_version, 1);
}

#[tokio::test]
async fn only_a_version_that_nothing_needs_is_deleted_and_its_number_is_never_given_again() {
    let (bench, disk) = Bench::sim();
    let host = HostHandle::default();
    let engine = open(&bench, &host);
    for rev in 1..=5 {
        put(&engine, "m", module(&TRANSFORM, json!({"rev": rev}))).await;
    }
    create(&engine, "a", 1, &[("validator", json!("module:m@2"))]).await;
    engine.activate_module(&me(), &named("m"), 3).await.expect("activated");
    engine.try_module(&me(), &named("m"), 4, 60_000).await.expect("it is tried");
    for (version, reason) in [(2, "m@2 is in use"), (3, "the running trial"), (4, "it is active"), (6, "no version 6")]
    {
        let refused = engine.delete_module_version(&me(), &named("m"), version).await.expect_err(reason);
        assert!(refused.to_string().contains(reason), "{refused}");
    }
    for version in [1, 5] {
        engine.delete_module_version(&me(), &named("m"), version).await.expect("nothing needs it");
    }
    assert_eq!(blobs(&disk).len(), 3);

    engine.close().await.expect("closed");
    let engine = open(&bench.with(disk.restart()), &host);
    let again = put(&engine, "m", module(&TRANSFORM, json!({"rev": 5}))).await;
    assert_eq!(again.module.versions.iter().map(|info| info.version).collect::<Vec<_>>(), [2, 3, 4, 6]);
    assert_eq!(engine.module_wasm(&me(), &named("m"), 2).await.expect("there"), module(&TRANSFORM, json!({"rev": 2})));
}
