//! Which topics get a tier, which changes of them are rejected, and what a cluster needs for it.

use std::assert_matches;
use std::sync::Arc;
use std::sync::atomic::{AtomicU32, Ordering};

use levada_engine::{CreateTopic, EngineOptions, TopicError};
use levada_harness::{eventually, pass, simulate};
use levada_model::Offset;
use levada_object_store::{Call, SimStore};
use serde_json::{Value, json};

use super::{assert_records, create_on, maintain, move_to_store, row, starts, write};
use crate::support::*;

const TIER: &str = "remote.storage.enable";
const TABLE: &str = "iceberg.enable";

/// Configures object storage as if `--store-url` were not given.
fn use_default_store(options: &mut EngineOptions) {
    options.store.as_mut().expect("a store").has_url = false;
}

async fn try_create(node: &Node, topic: &str, config: &[(&str, Value)]) -> Result<(), TopicError> {
    let new = CreateTopic { name: name(topic), partitions: 1, config: set(config) };
    let checked = node.check_new_topic(&me(), new.clone()).await;
    let created = node.create_topic(&me(), new).await.map(drop);
    assert_eq!(checked.is_ok(), created.is_ok(), "{checked:?}");
    created
}

fn has_tier(node: &Node, topic: &str) -> bool {
    node.image().tier(node.topic_id(topic), p(0)).is_some()
}

#[track_caller]
fn assert_store_required(result: Result<(), TopicError>, text: &str) {
    assert_matches!(&result, Err(TopicError::StoreRequired(message)) if message.contains(text));
}

#[test]
fn with_a_url_new_topics_of_users_get_a_tier_unless_they_say_otherwise() {
    on_site(1, async |site| {
        let node = site.node(1);
        for (topic, config, expected) in [
            ("plain", vec![], true),
            ("compacted", vec![("cleanup.policy", json!("compact"))], true),
            ("off", vec![(TIER, json!(false))], false),
            ("off-as-text", vec![(TIER, json!("false"))], false),
        ] {
            create(&node, topic, 1, &config).await;
            assert_eq!(has_tier(&node, topic), expected, "{topic}");
        }
        site.back_up().await;
        let described = node.backup_service.describe_store(&me()).await.expect("a description");
        assert_eq!(described.topics_without_tier, [name("off"), name("off-as-text")]);
        begin_with(&node, "plain", "p", vec![to(0, "a")]).await;
        let image = node.image();
        let internal: Vec<_> = image.topics.iter().filter(|(name, _)| name.is_internal()).collect();
        assert!(!internal.is_empty() && internal.iter().all(|(_, topic)| !image.stored.contains_key(&topic.id)));
    });
}

#[test]
fn several_nodes_without_a_url_get_no_tier_and_no_table() {
    simulate(1, async {
        let site = Site::start_with(2, |_, options| use_default_store(options)).await;
        let node = site.node(2);
        create(&node, "t", 1, &[]).await;
        for setting in [TIER, TABLE] {
            let on = [(setting, json!(true))];
            assert_store_required(try_create(&node, "u", &on).await, "the same --store-url");
            assert_store_required(try_alter(&node, "t", &on).await, setting);
        }
        assert!(node.image().stored.is_empty());
    });
}

#[test]
fn no_node_joins_one_whose_topics_use_its_default_store_until_it_has_a_url() {
    simulate(1, async {
        let starts = Arc::new(AtomicU32::new(0));
        let shared = starts.clone();
        let site = Site::start_with(1, move |_, options| {
            if shared.load(Ordering::Relaxed) == 0 {
                use_default_store(options);
            }
        });
        let site = site.await;
        create_on(&site, &[&[1]], &[(TIER, json!(true))]).await;
        write(&site, 0..7).await;
        move_to_store(&site).await;
        starts.store(1, Ordering::Relaxed);
        let second = site.add_machine();
        let reason = site.try_restart(second).await.expect_err("it could not read the cold records");
        assert!(reason.contains("store-required") && reason.contains("--store-url"), "{reason}");
        site.stop(1).await;
        drop(site.launch(1));
        site.restart(second).await;
        assert_records(&site, 0..7).await;
    });
}

#[test]
fn a_controller_without_the_url_does_not_put_the_store_of_a_cluster_into_its_directory() {
    simulate(1, async {
        let own = SimStore::new(1);
        let root = own.root();
        let site = Site::start_with(2, move |node, options| {
            if node == 1 {
                use_default_store(options);
                options.store.as_mut().expect("a store").root = root.clone();
            }
        });
        let site = site.await;
        assert_eq!(site.controller().await, 1);
        create(&site.node(2), "t", 1, &[]).await;
        pass(5 * SECOND).await;
        assert_eq!(own.paths(), [""; 0]);
        let error = site.node(1).backup_service.back_up(&me(), None).await.expect_err("it has no URL").to_string();
        assert!(error.contains("node 1 has no --store-url"), "{error}");
    });
}

#[test]
fn a_directory_has_no_rows_of_the_store_until_a_topic_uses_the_store() {
    simulate(1, async {
        let site = Site::start_with(1, |_, options| use_default_store(options)).await;
        create_on(&site, &[&[1]], &[]).await;
        write(&site, 0..7).await;
        for is_used in [false, true] {
            if is_used {
                assert_eq!([Call::Put, Call::Get, Call::List].map(|call| site.bucket.calls(call)), [0; 3]);
                alter(&site.node(1), "t", &[(TIER, json!(true))]).await;
            }
            pass(3 * SECOND).await;
            maintain(&site).await;
            site.stop(1).await;
            let file = String::from_utf8_lossy(&site.disk(1).contents("data/metadata.redb")).into_owned();
            assert_eq!(file.contains("stored_topics"), is_used);
            site.restart(1).await;
            assert_eq!(starts(&site, 1), (0, if is_used { 6 } else { 0 }));
        }
        assert_records(&site, 0..7).await;
    });
}

#[test]
fn changes_that_would_drop_cold_records_need_consent_and_a_new_tier_begins_at_the_log() {
    on_site(1, async |site| {
        let node = site.node(1);
        create_on(&site, &[&[1]], &[]).await;
        write(&site, 0..7).await;
        move_to_store(&site).await;
        for (change, remedy) in [
            (vec![(TIER, json!(false))], "remote.log.delete.on.disable=true"),
            (vec![("cleanup.policy", json!("compact")), ("local.retention.bytes", json!(-2))], "add or remove compact"),
            (vec![("cleanup.policy", json!("compact"))], "stays whole on the disks"),
        ] {
            let error = try_alter(&node, "t", &change).await.expect_err(remedy);
            assert!(matches!(&error, TopicError::Config(_)) && error.to_string().contains(remedy), "{error}");
        }
        assert_records(&site, 0..7).await;

        // An upload of the old tier is still under way when the new one begins.
        let paused = site.bucket.pause_after(Call::Put, ".manifest");
        write(&site, 7..11).await;
        paused.reached().await;
        alter(&node, "t", &[(TIER, json!(false)), ("remote.log.delete.on.disable", json!(true))]).await;
        assert_records(&site, 6..11).await;
        alter(&node, "t", &[(TIER, json!(true))]).await;
        drop(paused);
        move_to_store(&site).await;
        assert_eq!((row(&site).start, starts(&site, 1)), (Some(Offset(6)), (6, 9)));
        assert_records(&site, 6..11).await;
    });
}

#[test]
fn while_copies_are_disabled_nothing_is_uploaded_and_the_cold_records_stay() {
    on_site(1, async |site| {
        create_on(&site, &[&[1]], &[]).await;
        write(&site, 0..4).await;
        move_to_store(&site).await;
        alter(&site.node(1), "t", &[("remote.log.copy.disable", json!(true))]).await;
        write(&site, 4..10).await;
        pass(3 * SECOND).await;
        assert_eq!((site.back_up().await.behind, row(&site).end), (vec![(name("t"), p(0))], Offset(4)));
        assert_records(&site, 0..10).await;
        alter(&site.node(1), "t", &[("remote.log.copy.disable", json!(false))]).await;
        eventually("uploads continue", async || row(&site).end > Offset(4)).await;
    });
}
