//! The logical types of Kafka Connect during an upgrade.

use std::sync::Arc;
use std::sync::atomic::{AtomicU32, Ordering};

use levada_harness::schemas::register;
use levada_harness::{eventually, simulate};
use levada_model::SchemaType;
use levada_replication::{FEATURE_LEVEL, RELEASE_4_LEVEL};
use serde_json::json;

use super::{avro, encode};
use crate::support::Cluster;

const MICROSECONDS: i64 = 1_709_168_523_123_456;

#[test]
fn a_query_from_before_the_upgrade_keeps_its_groups_and_a_new_one_reads_the_unit() {
    simulate(1, async {
        let level = Arc::new(AtomicU32::new(RELEASE_4_LEVEL));
        let own = level.clone();
        let cluster = Cluster::start_with(3, move |node, options| {
            options.cluster.feature_level = if node == 1 { own.load(Ordering::Relaxed) } else { FEATURE_LEVEL };
        });
        let cluster = cluster.await;
        let node = cluster.node(2);
        node.create_stream("x", 1).await;
        let schema = avro(&[("ts", json!({"type": "long", "connect.name": "io.debezium.time.MicroTimestamp"}))]);
        let ids = [None, Some(register(&node, "x-value", SchemaType::Avro, &schema).await)];
        let value = json!({"ts": MICROSECONDS}).to_string();
        encode(&node, "x", ids, &[("", &value)]).await;
        node.sql("CREATE STREAM s (ts TIMESTAMP) WITH (KAFKA_TOPIC='x', VALUE_FORMAT='AVRO')").await;
        let old =
            "CREATE OR REPLACE TABLE old WITH (VALUE_FORMAT='JSON') AS SELECT ts, COUNT(*) AS n FROM s GROUP BY ts";
        node.sql(old).await;

        level.store(FEATURE_LEVEL, Ordering::Relaxed);
        cluster.stop(1).await;
        cluster.restart(1).await;
        cluster.node(1).sql(&old.replace("old", "new")).await;
        cluster.node(1).sql(old).await;
        encode(&node, "x", ids, &[("", &value)]).await;
        for (table, ts) in [("old", MICROSECONDS), ("new", MICROSECONDS / 1_000)] {
            let query = format!("SELECT ts, n FROM {table}");
            eventually(&query, async || node.rows(&query).await == [json!({"ts": ts, "n": 2})]).await;
        }
    });
}
