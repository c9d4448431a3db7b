//! The schema registry in a cluster: one history of ids under faults, reads at other nodes, upgrades and recoveries.

use std::assert_matches;
use std::collections::BTreeMap;
use std::time::Duration;

use futures_util::future::{join, join_all};
use levada_engine::{Engine, FoundVersion, NewSchema, RegistryError, SchemaKey, Versions};
use levada_harness::{Calls, Cluster, Effect, Noise, create, me, pass, produce, record, simulate};
use levada_model::limits::{SCHEMA_BYTES_MAX, SCHEMA_IDS_SKIPPED};
use levada_model::{SchemaId, SchemaType, Subject};
use levada_soak::quick_or_full;
use serde_json::json;
use tokio::time::{Instant, timeout};

fn subject(name: &str) -> Subject {
    Subject::new(name).expect("a subject")
}

fn avro(text: &str) -> NewSchema {
    NewSchema { kind: SchemaType::Avro, text: text.into(), references: Vec::new() }
}

/// Schemas with other docs are compatible, and have other ids.
fn documented(doc: impl std::fmt::Display) -> NewSchema {
    avro(&format!(r#"{{"type":"record","name":"R","doc":"{doc}","fields":[]}}"#))
}

async fn register(engine: &Engine, name: &str, schema: NewSchema) -> Result<FoundVersion, RegistryError> {
    engine.register_schema(&me(), &subject(name), schema).await
}

fn all_versions(engine: &Engine) -> Vec<FoundVersion> {
    engine.list_schemas(&me(), "", true).expect("a list")
}

#[test]
fn concurrent_registrations_during_failovers_give_no_id_to_two_schemas_and_lose_none() {
    for seed in 1..=quick_or_full(1, 2) {
        simulate(seed, async {
            let cluster = &Cluster::start(3).await;
            cluster.set_noise(Noise { jitter_ms: 20, faults_per_mille: 10 });
            let clients = (0..6).map(|client| async move {
                let mut stored = Vec::new();
                for round in 0..12 {
                    let running = cluster.running();
                    let node = cluster.node(running[(client + round) % running.len()]);
                    let name = format!("s{}", client % 2);
                    let schema = documented(client % 3 + 3 * round);
                    if let Ok(Ok(found)) = timeout(Duration::from_secs(5), register(&node, &name, schema.clone())).await
                    {
                        assert_eq!(found.schema.text, schema.text);
                        stored.push(found);
                    }
                    pass(Duration::from_millis(300)).await;
                }
                stored
            });
            let faults = async {
                for _ in 0..3 {
                    pass(Duration::from_millis(700)).await;
                    let controller = cluster.controller().await;
                    cluster.power_cut(controller);
                    pass(Duration::from_secs(2)).await;
                    cluster.restart(controller).await;
                }
            };
            let stored = join(join_all(clients), faults).await.0.concat();
            assert!(stored.len() > 36, "only {} registrations have succeeded", stored.len());
            cluster.set_noise(Noise::default());
            cluster.in_sync().await;
            for node in 1..=3 {
                cluster.node(node).confirm_metadata().await.expect("a quorum");
                let all = all_versions(&cluster.node(node));
                assert!(stored.iter().all(|found| all.contains(found)), "node {node} lacks a version");
                let ids: BTreeMap<_, _> = all.iter().map(|found| (&found.schema.text, found.id)).collect();
                assert!(all.iter().all(|found| ids[&found.schema.text] == found.id), "a schema has two ids");
            }
        });
    }
}

#[test]
fn of_two_schemas_that_conflict_only_with_each_other_one_is_registered() {
    simulate(1, async {
        let cluster = Cluster::start(3).await;
        register(&cluster.node(1), "s", documented("")).await.expect("the first one");
        let [first, second] = [r#""int","default":0"#, r#""string","default":"""#]
            .map(|kind| avro(&format!(r#"{{"type":"record","name":"R","fields":[{{"name":"a","type":{kind}}}]}}"#)));
        let results = join(register(&cluster.node(2), "s", first), register(&cluster.node(3), "s", second)).await;
        let ((Ok(found), Err(error)) | (Err(error), Ok(found))) = results else { panic!("{results:?}") };
        assert!(found.version == 2 && matches!(error, RegistryError::Incompatible { .. }), "{error}");
    });
}

#[test]
fn each_node_has_a_change_when_it_returns_and_a_node_that_lags_catches_up_before_it_denies_a_schema() {
    simulate(1, async {
        let cluster = Cluster::start(3).await;
        let controller = cluster.controller().await;
        let [near, far] =
            [cluster.other_than(&[controller]), cluster.other_than(&[controller, cluster.other_than(&[controller])])];
        let first = register(&cluster.node(near), "s", documented(1)).await.expect("it is stored");
        assert_eq!(all_versions(&cluster.node(far)), [first]);

        let rule = cluster.block(Calls::all().to(far), Effect::Hold);
        let began = Instant::now();
        let second = register(&cluster.node(near), "s", documented(2)).await.expect("it is stored");
        assert!((1_000..1_200).contains(&began.elapsed().as_millis()), "{:?}", began.elapsed());
        assert_eq!(all_versions(&cluster.node(far)).len(), 1);
        let node = cluster.node(far);
        let who = me();
        let (found, ()) = join(node.schema(&who, SchemaKey::Id(second.id)), async { cluster.lift(rule) }).await;
        assert_eq!(found.expect("the node catches up").versions, [second]);
    });
}

#[test]
fn a_node_that_lags_catches_up_before_it_rejects_a_record_for_the_latest_version() {
    simulate(1, async {
        let cluster = Cluster::start(3).await;
        let controller = cluster.controller().await;
        let far = cluster.other_than(&[controller]);
        create(&cluster.node(controller), "t", 1, &[("schema.required", json!("value"))]).await;
        register(&cluster.node(controller), "t-value", documented(1)).await.expect("it is stored");
        cluster.in_sync().await;
        let rule = cluster.block(Calls::all().to(far), Effect::Hold);
        let wider = avro(r#"{"type":"record","name":"R","fields":[{"name":"a","type":"int","default":0}]}"#);
        register(&cluster.node(controller), "t-value", wider).await.expect("it is stored");
        let continued = async {
            pass(Duration::from_millis(100)).await;
            cluster.lift(rule);
        };
        join(produce(&cluster.node(far), "t", vec![record("k", r#"{"a":1}"#)]), continued).await;
    });
}

#[test]
fn without_a_quorum_known_schemas_work_and_new_ones_fail() {
    simulate(1, async {
        let cluster = Cluster::start(3).await;
        let node = cluster.node(1);
        let known = register(&node, "s", avro(r#""int""#)).await.expect("it is stored");
        cluster.kill(2);
        cluster.kill(3);
        pass(Duration::from_secs(5)).await;
        assert_eq!(register(&node, "s", avro(r#"{ "type": "int" }"#)).await.as_ref(), Ok(&known));
        assert_eq!(node.schema_version(&me(), &subject("s"), None, false).await, Ok(known));
        let missing = node.schema(&me(), SchemaKey::Id(SchemaId(2))).await;
        assert_matches!(missing, Err(RegistryError::NoSchema(_)));
        let new = register(&node, "s", avro(r#""long""#)).await;
        assert_matches!(new, Err(RegistryError::Cluster(_)));
    });
}

#[test]
fn the_largest_schema_reaches_all_nodes_and_a_deleted_id_stays_unused_after_a_power_cut() {
    simulate(1, async {
        let cluster = Cluster::start(3).await;
        let size = SCHEMA_BYTES_MAX - documented("").text.len();
        let large = register(&cluster.node(2), "large", documented("x".repeat(size))).await.expect("it fits");
        let refused = register(&cluster.node(2), "large", documented("x".repeat(size + 1))).await;
        assert_matches!(refused, Err(RegistryError::Invalid(_)));
        register(&cluster.node(2), "s", documented(1)).await.expect("it is stored");
        for is_permanent in [false, true] {
            assert_eq!(
                cluster.node(3).delete_schemas(&me(), &subject("s"), Versions::All, is_permanent).await,
                Ok(vec![1])
            );
        }
        (1..=3).for_each(|node| cluster.power_cut(node));
        join_all((1..=3).map(|node| cluster.restart(node))).await;
        let new = cluster.add_node().await;
        assert!((1..=new).all(|node| all_versions(&cluster.node(node)) == std::slice::from_ref(&large)));
        let again = register(&cluster.node(new), "s", documented(1)).await.expect("it is stored");
        assert_eq!((again.id, again.version), (SchemaId(3), 1));
    });
}

#[test]
fn a_recovery_skips_ids_that_the_lost_nodes_may_have_given() {
    simulate(1, async move {
        let cluster = Cluster::start(2).await;
        cluster.kill(2);
        cluster.kill(1);
        Engine::recover(&cluster.disk(1), "data".as_ref()).expect("recovered");
        cluster.restart(1).await;
        assert_eq!(
            register(&cluster.node(1), "s", documented(1)).await.expect("it is stored").id.0,
            SCHEMA_IDS_SKIPPED + 1
        );
    });
}
