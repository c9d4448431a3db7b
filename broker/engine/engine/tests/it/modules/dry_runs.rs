//! Dry runs: the results of a version, without any effect.

use std::assert_matches;
use std::collections::BTreeMap;

use bytes::Bytes;
use levada_api::{DryRunMember, DryRunTopic};
use levada_engine::{ModuleError, StartPosition};
use levada_extension::{ModuleCallError, ModuleWorld, Verdict};
use levada_fake_host::{HostHandle, module};
use levada_harness::modules::{engine, named, of, put};
use levada_harness::{LONG, Node, START, all, create, me, name, p, produce, record, to};
use levada_model::{Offset, PartitionIndex, limits};
use levada_processors::{DryRun, DryRunInput, DryRunOutput};
use serde_json::json;

pub(super) fn given(records: &[(&str, &str)]) -> DryRunInput {
    DryRunInput::Records(records.iter().map(|(key, value)| (START, record(key, value).record)).collect())
}

pub(super) fn dry_run(world: ModuleWorld, input: DryRunInput) -> DryRun {
    let config = "{}".to_owned();
    DryRun { world, version: None, script: None, config, input, compare_with: None, partition_count: None }
}

/// An engine with two versions of a module of all worlds. The second writes upper case and is active.
async fn two_versions() -> (Node, HostHandle) {
    let (engine, host) = engine();
    let worlds = ["transform", "partitioner", "aggregator", "assignor"];
    put(&engine, "m", module(&worlds, json!({}))).await;
    put(&engine, "m", module(&worlds, json!({"upper": true}))).await;
    (engine, host)
}

#[tokio::test]
async fn a_dry_run_compares_transforms_on_given_records() {
    let (engine, _) = two_versions().await;
    let input = given(&[("k", "a"), ("k", "drop"), ("k", "reject"), ("k", "B")]);
    let asked = DryRun { version: Some(1), compare_with: Some(2), ..dry_run(ModuleWorld::Transform, input) };
    let report = engine.processors.dry_run_module(&me(), &named("m"), asked.clone()).await.expect("tried");
    let Ok(DryRunOutput::Verdicts(verdicts)) = &report.tried.output else { panic!("{report:?}") };
    let rejected = Verdict::Reject("reject is not for us".to_owned());
    assert_eq!(verdicts[..], [Verdict::Pass, Verdict::Drop, rejected, Verdict::Pass]);
    assert_eq!((report.tried.version, report.compared.as_ref().map(|side| side.version)), (1, Some(2)));
    assert_eq!(report.differences, [0, 3], "for these the second emits another");
    assert_eq!((report.tried.instructions, report.tried.logs.len(), report.records.len()), (40, 1, 4));
    let again = engine.processors.dry_run_module(&me(), &named("m"), asked).await.expect("tried");
    assert_eq!(format!("{:?}", again.tried.output), format!("{:?}", report.tried.output));
    assert_eq!((again.tried.instructions, &again.tried.logs), (report.tried.instructions, &report.tried.logs));
    let stats = engine.processors.module_stats(&me(), &of("m@1")).await.expect("there");
    assert_eq!(stats.calls, 0, "the version itself has seen nothing of it");
}

#[tokio::test]
async fn a_dry_run_works_after_the_host_has_lost_the_compiled_module() {
    let (engine, host) = two_versions().await;
    host.0.artifacts.lock().clear();
    let asked = dry_run(ModuleWorld::Transform, given(&[("k", "a")]));
    engine.processors.dry_run_module(&me(), &named("m"), asked).await.expect("it is compiled again from the upload");
    assert_eq!(host.0.artifacts.lock().len(), 1);
}

#[tokio::test]
async fn a_dry_run_on_stored_records_returns_their_positions_and_stores_nothing() {
    let (engine, _) = two_versions().await;
    create(&engine, "t", 2, &[]).await;
    for i in 0..10 {
        produce(&engine, "t", vec![to(i % 2, if i < 4 { "drop" } else { "a" })]).await;
    }
    let input = |from, max_records| DryRunInput::Topic { topic: name("t"), from, max_records };
    let tried = async |from, max_records| {
        let asked = DryRun { version: Some(1), ..dry_run(ModuleWorld::Transform, input(from, max_records)) };
        let report = engine.processors.dry_run_module(&me(), &named("m"), asked).await.expect("tried");
        report.records.iter().map(|record| record.position.expect("it is stored")).collect::<Vec<_>>()
    };
    assert_eq!(tried(StartPosition::Tail(2), 100).await, positions(&[(0, 3), (0, 4), (1, 3), (1, 4)]));
    assert_eq!(
        tried(StartPosition::Earliest, 4).await,
        positions(&[(0, 0), (0, 1), (1, 0), (1, 1)]),
        "the same of each"
    );
    assert_eq!(tried(StartPosition::Latest, 4).await, []);
    assert_eq!((all(&engine, "t", 0, 0).await.len(), engine.stats().topics), (5, 1));
    let missing = DryRunInput::Topic { topic: name("none"), from: StartPosition::Earliest, max_records: 1 };
    let missing = engine.processors.dry_run_module(&me(), &named("m"), dry_run(ModuleWorld::Transform, missing)).await;
    assert_matches!(missing, Err(ModuleError::Fetch(_)));
}

fn positions(places: &[(u32, u64)]) -> Vec<(PartitionIndex, Offset)> {
    places.iter().map(|(q, o)| (p(*q), Offset(*o))).collect::<Vec<_>>()
}

#[tokio::test]
async fn a_module_gets_the_positions_of_stored_records() {
    let (engine, _) = two_versions().await;
    create(&engine, "t", 1, &[("cleanup.policy", json!("compact"))]).await;
    for key in ["a", "b", "a", "c"] {
        produce(&engine, "t", vec![record(key, "where")]).await;
    }
    engine.compact_topic(&me(), &name("t"), LONG, false).await.expect("compacted");
    let input = DryRunInput::Topic { topic: name("t"), from: StartPosition::Earliest, max_records: 10 };
    let report = engine
        .processors
        .dry_run_module(&me(), &named("m"), dry_run(ModuleWorld::Transform, input))
        .await
        .expect("tried");
    let Ok(DryRunOutput::Verdicts(verdicts)) = &report.tried.output else { panic!("{report:?}") };
    let shown = format!("{verdicts:?}");
    let offsets: Vec<_> = report.records.iter().map(|record| record.position.expect("it is stored").1).collect();
    assert_eq!(offsets, [1, 2, 3].map(Offset));
    assert!(["t/0/1", "t/0/2", "t/0/3"].iter().all(|place| shown.contains(place)), "{shown}");
    assert!(!shown.contains("t/0/0"), "{shown}");
}

#[tokio::test]
async fn partitioners_and_aggregators_have_dry_runs() {
    let (engine, _) = two_versions().await;
    let keys = [("a", "v"), ("bb", "v"), ("a", "v")];
    let asked = DryRun { partition_count: Some(2), ..dry_run(ModuleWorld::Partitioner, given(&keys)) };
    let report = engine.processors.dry_run_module(&me(), &named("m"), asked).await.expect("tried");
    assert_eq!(report.tried.output, Ok(DryRunOutput::Partitions([1, 0, 1].map(PartitionIndex).into())));
    let asked = DryRun { compare_with: Some(1), ..dry_run(ModuleWorld::Aggregator, given(&keys)) };
    let report = engine.processors.dry_run_module(&me(), &named("m"), asked).await.expect("tried");
    let Ok(DryRunOutput::Values(values)) = &report.tried.output else { panic!("{report:?}") };
    let wanted = [("a", "2"), ("bb", "1")].map(|(key, value)| (key.to_owned(), value.to_owned()));
    assert_eq!((by_key(values), report.differences), (wanted.into(), vec![]));
}

#[tokio::test]
async fn a_dry_run_of_an_assignor_uses_members_and_topics() {
    let (engine, _) = two_versions().await;
    // Static members come first in the assignor's input. The result has the order of the request.
    let members = [dry_run_member("m1", None, Some(&["a"])), dry_run_member("m2", Some("i"), None)];
    let asked = DryRun { compare_with: Some(1), ..dry_run(ModuleWorld::Assignor, group_input(&members)) };
    let report = engine.processors.dry_run_module(&me(), &named("m"), asked).await.expect("tried");
    let shares = vec![vec![(name("a"), p(1))], vec![(name("a"), p(0)), (name("b"), p(0))]];
    assert_eq!(report.tried.output, Ok(DryRunOutput::Assignment(shares)));
    assert_eq!((report.inputs, report.differences.len(), report.records.len()), (2, 0, 0));
    let only = DryRun {
        config: r#"{"only":"i"}"#.to_owned(),
        ..dry_run(
            ModuleWorld::Assignor,
            group_input(&[dry_run_member("m1", None, Some(&["a"])), dry_run_member("m2", Some("i"), Some(&["a"]))]),
        )
    };
    let report = engine.processors.dry_run_module(&me(), &named("m"), only).await.expect("tried");
    let Err(ModuleCallError::Failed { reason }) = &report.tried.output else { panic!("no member reads b: {report:?}") };
    assert!(reason.contains("topic b"), "{reason}");
    for (members, pointer) in [
        (vec![], "/members"),
        (vec![dry_run_member("m1", None, None), dry_run_member("m1", None, None)], "/members/1/member_id"),
        (vec![dry_run_member("m1", None, Some(&["none"]))], "/members/0/topics/0"),
    ] {
        let refused = DryRunInput::group(&members, &[dry_run_topic("a", 2)]);
        assert_eq!(refused.expect_err("it is invalid").0, pointer);
    }
    let other = dry_run(ModuleWorld::Transform, group_input(&[dry_run_member("m1", None, None)]));
    assert_matches!(engine.processors.dry_run_module(&me(), &named("m"), other).await, Err(ModuleError::DryRun(_)));
}

fn dry_run_member(id: &str, instance: Option<&str>, topics: Option<&[&str]>) -> DryRunMember {
    DryRunMember {
        member_id: id.to_owned(),
        instance_id: instance.map(str::to_owned),
        topics: topics.map(|topics| topics.iter().copied().map(str::to_owned).collect()),
        owned: Vec::new(),
    }
}

fn dry_run_topic(topic: &str, partitions: u32) -> DryRunTopic {
    DryRunTopic { topic: topic.to_owned(), partitions, lags: vec![7] }
}

fn group_input(members: &[DryRunMember]) -> DryRunInput {
    DryRunInput::group(members, &[dry_run_topic("b", 1), dry_run_topic("a", 2)]).expect("it is valid")
}

#[tokio::test]
async fn records_on_which_a_module_fails_are_named_and_all_others_have_results() {
    let (engine, _) = two_versions().await;
    let try_out = async |world, records: &[(&str, &str)]| {
        let asked = DryRun { compare_with: Some(1), ..dry_run(world, given(records)) };
        let report = engine.processors.dry_run_module(&me(), &named("m"), asked).await.expect("tried");
        let places: Vec<_> = report.tried.faults.iter().map(|(place, _)| *place).collect();
        assert!(report.tried.faults.iter().all(|(_, fault)| fault.to_string() == "it trapped"), "{report:?}");
        (places, report.tried.output, report.differences)
    };
    let records = [("k", "A"), ("k", "trap"), ("k", "b"), ("k", "trap"), ("k", "drop")];
    let (places, output, differences) = try_out(ModuleWorld::Transform, &records).await;
    let Ok(DryRunOutput::Verdicts(verdicts)) = output else { panic!("{output:?}") };
    assert_matches!(verdicts[..], [Verdict::Emit(_), Verdict::Emit(_), Verdict::Drop], "{verdicts:?}");
    assert_eq!((places, differences), (vec![1, 3], vec![0, 2]), "both versions trap");

    let records = [("a", "v"), ("trap", "v"), ("bb", "v")];
    let (places, output, differences) = try_out(ModuleWorld::Partitioner, &records).await;
    assert_eq!(output, Ok(DryRunOutput::Partitions([1, 2].map(PartitionIndex).into())));
    assert_eq!((places, differences), (vec![1], vec![]));

    let records = [("a", "v"), ("a", "trap"), ("b", "v"), ("a", "v"), ("c", "trap")];
    let (places, output, differences) = try_out(ModuleWorld::Aggregator, &records).await;
    let Ok(DryRunOutput::Values(values)) = &output else { panic!("{output:?}") };
    assert_eq!(by_key(values), [("a", "2"), ("b", "1")].map(|(key, value)| (key.to_owned(), value.to_owned())).into());
    assert_eq!((places, differences), (vec![1, 4], vec![]));
}

#[tokio::test]
async fn an_invalid_dry_run_is_rejected() {
    let (engine, _) = two_versions().await;
    assert_matches!(dry_run_error(&engine, dry_run(ModuleWorld::Assignor, one_record())).await, ModuleError::DryRun(_));
    let stateful = dry_run_error(&engine, dry_run(ModuleWorld::Stateful, one_record())).await;
    assert_matches!(&stateful, ModuleError::DryRun(text) if text.contains("dry run of a processor"), "{stateful}");
    let none = DryRun { partition_count: Some(0), ..dry_run(ModuleWorld::Partitioner, one_record()) };
    assert_matches!(dry_run_error(&engine, none).await, ModuleError::DryRun(_));
    let config = DryRun { config: "[".to_owned(), ..dry_run(ModuleWorld::Transform, one_record()) };
    assert_matches!(dry_run_error(&engine, config).await, ModuleError::Config { .. });
    let version = DryRun { compare_with: Some(3), ..dry_run(ModuleWorld::Transform, one_record()) };
    assert_matches!(dry_run_error(&engine, version).await, ModuleError::NoVersion { version: 3, .. });
    let many = given(&vec![("k", "v"); limits::DRY_RUN_RECORDS_MAX + 1]);
    assert_matches!(dry_run_error(&engine, dry_run(ModuleWorld::Transform, many)).await, ModuleError::DryRun(_));
}

async fn dry_run_error(engine: &Node, dry_run: DryRun) -> ModuleError {
    engine.processors.dry_run_module(&me(), &named("m"), dry_run).await.expect_err("refused")
}

fn one_record() -> DryRunInput {
    given(&[("k", "v")])
}

/// Values by key, for example the counts of records.
fn by_key(values: &[(Option<Bytes>, Option<Bytes>)]) -> BTreeMap<String, String> {
    values.iter().map(|(key, value)| (text_of(key), text_of(value))).collect()
}

fn text_of(bytes: &Option<Bytes>) -> String {
    String::from_utf8_lossy(bytes.as_deref().unwrap_or_default()).into_owned()
}

#[tokio::test]
async fn few_calls_find_the_record_that_is_too_slow() {
    let (engine, _) = two_versions().await;
    let mut records = vec![("k", "a"); 200];
    records[0].1 = "deadline";
    let asked = dry_run(ModuleWorld::Transform, given(&records));
    let tried = engine.processors.dry_run_module(&me(), &named("m"), asked).await.expect("tried").tried;
    assert_matches!(&tried.faults[..], [(0, fault)] if fault.is_deadline(), "{:?}", tried.faults);
    let calls: Vec<_> = tried.logs.iter().take(3).map(|line| line.message.as_str()).collect();
    assert_eq!(calls, ["called with 200", "called with 12", "called with 1"]);
}
