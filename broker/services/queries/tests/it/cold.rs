//! Queries over records that only the store has.

use std::assert_matches;
use std::sync::Arc;
use std::time::Duration;

use levada_engine::{ColdReadError, EngineStore, FetchError};
use levada_fake_host::HostHandle;
use levada_harness::{START, create, eventually, me, pass, simulate};
use levada_object_store::{Faults, SimStore};
use levada_queries::QueryCause;
use serde_json::json;

use crate::support::{Cluster, rows_of, sql_request};

#[test]
fn without_the_store_a_query_fails_or_waits_and_with_it_all_have_the_cold_records() {
    simulate(1, async {
        let bucket = SimStore::new(1);
        let store = bucket.root();
        let cluster = Cluster::start_with(1, move |_, options| {
            options.modules = Some(Arc::new(HostHandle::default()));
            options.store = Some(EngineStore { root: store.clone(), has_url: true });
        });
        let cluster = cluster.await;
        let node = cluster.node(1);
        create(&node, "t", 1, &[("local.retention.ms", json!(1_000))]).await;
        node.write("t", &[("a", r#"{"n": 1}"#, START.0), ("a", r#"{"n": 2}"#, START.0 + 1)]).await;
        node.sql("CREATE STREAM s (n INT) WITH (KAFKA_TOPIC = 't', VALUE_FORMAT = 'JSON')").await;
        pass(Duration::from_secs(2)).await;
        eventually("the records have left the disk", async || {
            node.run_maintenance().await;
            node.run_uploads().await;
            node.local_replicas().iter().any(|(_, replica)| replica.local_start().0 == 2)
        })
        .await;
        node.write("t", &[("a", r#"{"n": 4}"#, START.0 + 2)]).await;

        bucket.set_faults(Faults { is_down: true, ..Faults::default() });
        let error = node.error("SELECT SUM(n) AS total FROM s").await;
        assert_matches!(
            error.cause,
            QueryCause::Fetch(FetchError::Store(ColdReadError::Unavailable { .. })),
            "{error:?}"
        );
        let request =
            levada_api::SqlRequest { from: Some("earliest".into()), ..sql_request("SELECT n FROM s EMIT CHANGES") };
        let mut live = node.subscribe(&me(), request).await;
        assert!(rows_of(&live.lines_within(60_000).await).is_empty());

        bucket.set_faults(Faults { latency: Duration::from_millis(30), ..Faults::default() });
        assert_eq!(rows_of(&live.lines_within(10_000).await), [1, 2, 4].map(|n| json!({"n": n})));
        assert_eq!(node.rows("SELECT SUM(n) AS total FROM s").await, [json!({"total": 7})]);
        node.sql("CREATE TABLE totals AS SELECT ROWKEY AS k, SUM(n) AS total FROM s GROUP BY ROWKEY").await;
        eventually("the table has all", async || node.rows("SELECT total FROM totals").await == [json!({"total": 7})])
            .await;
    });
}
