//! Scripts and their stored interpreters. Not here: JavaScript, which the tests of the program run.

use std::assert_matches;

use levada_engine::{Engine, ModuleError, PutModule};
use levada_extension::ModuleWorld;
use levada_fake_host::HostHandle;
use levada_harness::modules::{engine, named, open, start_cluster};
use levada_harness::{Bench, create, me, name, record, request, simulate};
use levada_metadata::ModuleImage;
use levada_processors::DryRun;
use serde_json::json;

use super::dry_runs::{dry_run, given};

const TEXT: &str = r#"{"worlds":["transform"]}"#;

async fn put(engine: &Engine) -> PutModule {
    engine.put_script(&me(), &named("s"), TEXT, true).await.expect("the script is taken")
}

/// Uploads the script, and makes it the validator of the topic `t`.
async fn put_validator(engine: &Engine) -> PutModule {
    let put = put(engine).await;
    create(engine, "t", 1, &[("validator", json!("module:s"))]).await;
    put
}

async fn accepts(engine: &Engine, value: &str) -> bool {
    engine.produce(&me(), &name("t"), request(vec![record("k", value)])).await.is_ok()
}

#[tokio::test]
async fn a_script_keeps_its_interpreter_until_it_is_uploaded_again() {
    let (bench, disk) = Bench::sim();
    let engine = open(&bench, &HostHandle::default());
    assert_eq!(put_validator(&engine).await.module.versions[0].size_bytes, TEXT.len() as u64);
    assert!(!put(&engine).await.created);
    engine.close().await.expect("closed");

    let upgraded = HostHandle::default();
    upgraded.0.interpreter.lock().insert("traps_on".to_owned(), json!("x"));
    let engine = open(&bench.with(disk.restart()), &upgraded);
    assert!(accepts(&engine, "x").await);
    assert_eq!(put(&engine).await.version, 2);
    assert!(!accepts(&engine, "x").await);
    engine.activate_module(&me(), &named("s"), 1).await.expect("rolled back");
    assert!(accepts(&engine, "x").await);
}

#[tokio::test]
async fn the_interpreter_is_not_listed_or_replaced_and_is_deleted_only_after_its_scripts() {
    let (engine, _) = engine();
    let interpreters = ModuleImage::interpreter_name();
    put(&engine).await;
    assert_eq!(engine.modules(&me()).await.expect("listed").len(), 1);
    let replaced = engine.put_script(&me(), &interpreters, TEXT, true).await;
    assert_matches!(replaced, Err(ModuleError::Invalid(_)));
    let deleted = engine.delete_module(&me(), &interpreters).await;
    assert_matches!(deleted, Err(ModuleError::InUse { .. }));
    engine.delete_module(&me(), &named("s")).await.expect("it has no use");
    engine.delete_module(&me(), &interpreters).await.expect("it has no script");
    assert!(put(&engine).await.created);
}

#[tokio::test]
async fn a_repeated_upload_restores_a_lost_interpreter() {
    let (bench, disk) = Bench::sim();
    let engine = open(&bench, &HostHandle::default());
    let interpreter = put_validator(&engine).await.module.versions[0].interpreter.expect("it is a script");
    engine.close().await.expect("closed");
    let disk = disk.restart();
    disk.remove(format!("data/modules/{}.wasm", interpreter.hex()));
    let engine = open(&bench.with(disk), &HostHandle::default());
    assert!(!accepts(&engine, "x").await);
    put(&engine).await;
    engine.module_wasm(&me(), &ModuleImage::interpreter_name(), 1).await.expect("its file is back");
    assert!(accepts(&engine, "x").await);
}

#[tokio::test]
async fn the_dry_run_of_a_text_stores_nothing() {
    let (engine, _) = engine();
    let script = Some(r#"{"traps_on":"y"}"#.to_owned());
    let asked = DryRun { script, ..dry_run(ModuleWorld::Transform, given(&[("k", "x"), ("k", "y")])) };
    let report = engine.processors.dry_run_module(&me(), &named("s"), asked).await;
    let tried = report.expect("it runs").tried;
    assert_eq!((tried.version, tried.faults.len()), (0, 1));
    for module in [named("s"), ModuleImage::interpreter_name()] {
        assert_matches!(engine.module(&me(), &module).await, Err(ModuleError::NotFound(_)));
    }
}

#[test]
fn each_node_runs_a_script_after_the_node_of_its_upload_has_stopped() {
    simulate(1, async {
        let cluster = start_cluster(3).await;
        put_validator(&cluster.node(2)).await;
        cluster.stop(2).await;
        for node in [1, 3].map(|node| cluster.node(node)) {
            assert!(accepts(&node, "x").await && !accepts(&node, "reject").await);
            assert_eq!(node.module_wasm(&me(), &named("s"), 1).await.expect("its text"), TEXT);
        }
    });
}
