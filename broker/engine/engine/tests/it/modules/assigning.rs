//! Assignors that are modules.

use std::assert_matches;
use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::Duration;

use levada_engine::{
    AssignorName, ConsumerHeartbeat, Engine, EngineOptions, GroupError, GroupFetch, GroupOptions, GroupStart,
    JoinGroup, MemberState, ModuleError, ModuleUse,
};
use levada_fake_host::{HostHandle, module};
use levada_harness::modules::{named, of, put};
use levada_harness::{Bench, create, me, name, until};
use levada_model::{GroupName, InstanceId};
use serde_json::json;

use crate::cluster::groups::consumer_join;

fn open() -> (Engine, HostHandle) {
    let (bench, _) = Bench::sim();
    let host = HostHandle::default();
    let groups = GroupOptions {
        initial_rebalance_delay: Duration::ZERO,
        rebalance_interval: Duration::ZERO,
        ..GroupOptions::default()
    };
    let options = EngineOptions { groups, modules: Some(Arc::new(host.clone())), ..bench.options() };
    (Engine::open(options).expect("the engine opens"), host)
}

pub(super) fn joining(assignor: &str) -> JoinGroup {
    JoinGroup {
        topics: vec![name("t")],
        assignor: AssignorName::Module { module: of(assignor), config: None },
        session_timeout_ms: 10_000,
        rebalance_timeout_ms: 10_000,
        max_poll_interval_ms: 300_000,
        start: GroupStart::Earliest,
        instance_id: None,
        client: "test".to_owned(),
    }
}

pub(super) fn group() -> GroupName {
    GroupName::new("g").expect("a group")
}

/// Joins, waits for the assignment, and returns the number of assigned partitions.
async fn joined(engine: &Engine, assignor: &str) -> usize {
    let member = engine.join_group(&me(), &group(), joining(assignor)).await.expect("it joins").member_id;
    let membership = async || engine.heartbeat(&me(), &group(), &member).await.expect("it is a member");
    until("the member has its share", async || membership().await.state == MemberState::Stable).await;
    membership().await.assignment.len()
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_module_assigns_partitions() {
    let (engine, host) = open();
    put(&engine, "share", module(&["assignor"], json!({}))).await;
    create(&engine, "t", 3, &[]).await;
    assert_eq!(joined(&engine, "share").await, 3);
    assert_eq!(*host.0.calls.lock(), [1]);
    let described = engine.describe_group(&me(), &group()).await.expect("there");
    assert_eq!((described.assignor.as_deref(), described.fallback.is_none()), (Some("module:share"), true));
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn the_built_in_assignor_replaces_a_failed_one_and_this_is_reported() {
    let (engine, _) = open();
    put(&engine, "share", module(&["assignor"], json!({"traps": true}))).await;
    create(&engine, "t", 3, &[]).await;
    assert_eq!(joined(&engine, "share@1").await, 3);
    let fallback = engine.describe_group(&me(), &group()).await.expect("there").fallback.expect("it was stood in for");
    assert!(format!("{fallback:?}").contains("it trapped"), "{fallback:?}");
}

/// A member with this instance id that asks for the config.
fn configured(instance: &str, config: &str) -> JoinGroup {
    let assignor = AssignorName::Module { module: of("share"), config: Some(config.into()) };
    JoinGroup { assignor, instance_id: Some(InstanceId::new(instance).expect("an id")), ..joining("share") }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn the_config_that_most_members_ask_for_reaches_the_module() {
    let (engine, _) = open();
    put(&engine, "share", module(&["assignor"], json!({}))).await;
    create(&engine, "t", 3, &[]).await;
    let mut members = Vec::new();
    for (instance, config) in [("a", r#"{"only":"a"}"#), ("b", r#"{"only":"b"}"#), ("c", r#"{"only":"b"}"#)] {
        let joined = engine.join_group(&me(), &group(), configured(instance, config)).await.expect("it joins");
        members.push(joined.member_id);
    }
    // Members give up revoked partitions with a fetch.
    until("b has everything", async || {
        for member in &members {
            let fetch = GroupFetch { cursor: None, max_records: 1, max_bytes: 1, wait: Duration::ZERO };
            engine.fetch_group(&me(), &group(), member, fetch).await.expect("it is a member");
        }
        let held = engine.heartbeat(&me(), &group(), &members[1]).await.expect("it is a member");
        held.state == MemberState::Stable && held.assignment.len() == 3
    })
    .await;
    let described = engine.describe_group(&me(), &group()).await.expect("there");
    assert_eq!(described.assignor.as_deref(), Some("module:share"));
    assert_eq!(described.assignor_config.as_deref(), Some(r#"{"only":"b"}"#));
    assert_eq!(described.fallback, None);
}

#[tokio::test]
async fn a_config_that_the_assignor_rejects_fails_the_join() {
    let (engine, host) = open();
    put(&engine, "share", module(&["assignor"], json!({}))).await;
    put(&engine, "picky", module(&["assignor"], json!({"refuses": true}))).await;
    create(&engine, "t", 3, &[]).await;
    for join in [configured("a", r#"{"refuse":true}"#), joining("picky")] {
        let refused = engine.join_group(&me(), &group(), join).await;
        assert_matches!(refused, Err(GroupError::AssignorConfig { .. }));
    }
    host.0.busy.store(true, Ordering::SeqCst);
    engine.join_group(&me(), &group(), joining("picky")).await.expect("an unavailable assignor blocks no join");
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn an_assignor_is_in_use_while_members_ask_for_it() {
    let (engine, _) = open();
    put(&engine, "share", module(&["assignor"], json!({}))).await;
    engine.put_module(&me(), &named("share"), module(&["transform"], json!({})), false).await.expect("taken");
    create(&engine, "t", 3, &[]).await;
    let member = engine.join_group(&me(), &group(), configured("a", "{}")).await.expect("it joins").member_id;
    let uses = vec![ModuleUse::Assignor(group())];
    assert_eq!(engine.module(&me(), &named("share")).await.expect("there").used_by, uses);
    let refused = engine.delete_module(&me(), &named("share")).await;
    assert_matches!(&refused, Err(ModuleError::InUse { by, .. }) if *by == uses);
    let refused = engine.activate_module(&me(), &named("share"), 2).await;
    assert_matches!(refused, Err(ModuleError::Config { .. }));
    let refuses = module(&["assignor"], json!({"refuses": true}));
    let refused = engine.put_module(&me(), &named("share"), refuses, true).await;
    assert_matches!(refused, Err(ModuleError::Config { .. }));
    engine.leave_group(&me(), &group(), &member).await.expect("it leaves");
    assert_eq!(engine.module(&me(), &named("share")).await.expect("there").used_by, []);
    engine.activate_module(&me(), &named("share"), 2).await.expect("it is unused");
    engine.delete_module(&me(), &named("share")).await.expect("it is unused");
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_join_fails_if_its_assignor_is_deleted_during_the_check() {
    let (engine, host) = open();
    put(&engine, "share", module(&["assignor"], json!({"gated_init": true}))).await;
    create(&engine, "t", 3, &[]).await;
    host.hold(true);
    let engine = Arc::new(engine);
    let joins = {
        let engine = engine.clone();
        tokio::spawn(async move { engine.join_group(&me(), &group(), joining("share")).await.map(drop) })
    };
    until("the module is asked", async || host.0.waiting.load(Ordering::SeqCst) > 0).await;
    engine.delete_module(&me(), &named("share")).await.expect("the group is still empty");
    host.hold(false);
    let refused = joins.await.expect("no panic");
    assert_matches!(refused, Err(GroupError::NoAssignor(_)));
}

#[tokio::test]
async fn an_unknown_assignor_is_rejected() {
    let (engine, _) = open();
    put(&engine, "other", module(&["transform"], json!({}))).await;
    create(&engine, "t", 3, &[]).await;
    for assignor in ["none", "other", "other@2"] {
        let refused = engine.join_group(&me(), &group(), joining(assignor)).await;
        assert_matches!(refused, Err(GroupError::NoAssignor(_)));
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_kafka_consumer_names_a_module_and_the_setting_of_its_group_replaces_that() {
    let (engine, _) = open();
    put(&engine, "share", module(&["assignor"], json!({"traps": true}))).await;
    put(&engine, "share", module(&["assignor"], json!({}))).await;
    create(&engine, "t", 3, &[]).await;
    for wrong in ["module:none", r#"module:share {"refuse":true}"#, "module:share 5", "range {}"] {
        let join = ConsumerHeartbeat { assignor: Some(wrong.into()), ..consumer_join() };
        engine.consumer_heartbeat(&me(), &group(), join).await.expect_err(wrong);
        engine.set_group_assignor(&me(), &group(), Some(wrong), false).await.expect_err(wrong);
    }
    let join = ConsumerHeartbeat { assignor: Some("module:share".into()), ..consumer_join() };
    engine.consumer_heartbeat(&me(), &group(), join).await.expect("it joins");
    for setting in [Some("module:share@1"), None] {
        engine.set_group_assignor(&me(), &group(), setting, false).await.expect("it is set");
        until("the group has rebalanced", async || {
            let described = engine.describe_group(&me(), &group()).await.expect("there");
            described.assignor.as_deref() == setting.or(Some("module:share"))
                && described.fallback.is_some() == setting.is_some()
        })
        .await;
        assert_eq!(engine.delete_module_version(&me(), &named("share"), 1).await.is_ok(), setting.is_none());
    }
}
