//! The metrics of topics, readers, the disk and the process. Not here: Prometheus's reading of them
//! (`tests/prometheus`).

use std::sync::Arc;
use std::time::Duration;

use http::Method;
use levada_harness::patiently;
use levada_model::FEATURE_LEVEL;
use levada_model::limits::METRIC_NAMES_MAX;
use levada_node::Watermarks;
use serde_json::{Value, json};

use crate::contract::Contract;
use crate::disk::{new_disk, on, start_on};
use crate::harness::Harness;
use crate::modules::store;
use crate::processors::{document, post, put};

struct Page(String);

impl Page {
    async fn of(harness: &Harness) -> Self {
        Self(String::from_utf8_lossy(&harness.get("/metrics").await.expect(200).body).into_owned())
    }

    /// The values of the series that begin with this text.
    fn values(&self, start: &str) -> Vec<f64> {
        let values = self.0.lines().filter_map(|line| line.strip_prefix(start)?.rsplit_once(' '));
        values.map(|(_, value)| value.parse().expect("a number")).collect()
    }

    fn sum(&self, start: &str) -> f64 {
        let values = self.values(start);
        assert!(!values.is_empty(), "no {start}: {}", self.0);
        values.iter().sum()
    }
}

/// Commits an offset in the first partition of each topic.
async fn commit(harness: &Harness, group: &str, topics: &[String], offset: u64) {
    let offsets: Value =
        topics.iter().map(|topic| json!({ "topic": topic, "partition": 0, "offset": offset })).collect();
    let path = format!("/v1/groups/{group}/offsets");
    harness.json(Method::PUT, &path, &json!({ "offsets": offsets })).await.expect(200);
}

#[tokio::test]
async fn topics_groups_and_processors_have_series_until_they_are_deleted() {
    let harness = start_on(&new_disk()).await.expect("it opens");
    for topic in ["in", "out"] {
        harness.topic(topic).await;
    }
    store(&harness, "in", &["a", "b", "c"]).await;
    harness.get("/v1/topics/in/partitions/0/records").await.expect(200);
    commit(&harness, "a%22b", &["in".to_owned()], 1).await;
    let page = Page::of(&harness).await;
    let bytes = page.sum(r#"levada_topic_bytes_in_total{topic="in"}"#);
    for (series, expected) in [
        (r#"levada_topic_records_in_total{topic="in"}"#, 3.0),
        (r#"levada_topic_records_out_total{topic="in"}"#, 3.0),
        (r#"levada_topic_bytes_out_total{topic="in"}"#, bytes),
        (r#"levada_topic_bytes_in_total{topic="out"}"#, 0.0),
        (r#"levada_group_lag{group="a\"b",topic="in"}"#, 2.0),
        ("levada_topic_bytes_in_total{", page.sum("levada_appended_bytes_total")),
        ("levada_topic_log_bytes{", page.sum("levada_log_bytes")),
    ] {
        assert_eq!(page.sum(series), expected, "{series}");
    }
    assert!(bytes > 0.0 && !page.0.contains("topic=\"__"), "{}", page.0);

    put(&harness, "p", &document("in", "out", json!([]))).await.expect(201);
    let lag = r#"levada_processor_lag{processor="p",topic="in"}"#;
    patiently("the lag is 0", async || Page::of(&harness).await.values(lag) == [0.0]).await;
    post(&harness, "p/pause").await.expect(200);
    store(&harness, "in", &["d"]).await;
    assert_eq!(Page::of(&harness).await.values(lag), [1.0]);

    for path in ["/v1/processors/p", "/v1/groups/a%22b", "/v1/topics/in"] {
        harness.delete(path).await.expect(204);
    }
    let page = Page::of(&harness).await.0;
    assert!(!["topic=\"in\"", "group=\"a", "processor=\"p"].iter().any(|name| page.contains(name)), "{page}");
}

#[tokio::test]
async fn lags_beyond_the_limit_of_series_count_in_the_sum() {
    let harness = start_on(&new_disk()).await.expect("it opens");
    let topics: Vec<_> = (0..=METRIC_NAMES_MAX.isqrt()).map(|number| format!("t{number}")).collect();
    for topic in &topics {
        store(&harness, topic, &["a"]).await;
    }
    for group in &topics {
        commit(&harness, group, &topics, 0).await;
    }
    let lags = Page::of(&harness).await.values("levada_group_lag{");
    assert_eq!((lags.len(), lags.iter().sum()), (METRIC_NAMES_MAX + 1, topics.len().pow(2) as f64));
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn the_disk_and_the_process_are_shown_also_while_a_commit_waits_for_the_disk() {
    let disk = new_disk();
    let contract = Arc::new(Contract::load());
    let mut harness =
        Harness::start_with(contract, |options| options.engine.watermarks = Watermarks::default(), on(&disk)).await;
    harness.node.opened().await.expect("it opens");
    store(&harness, "t", &["a", "b"]).await;
    let topics = ["t".to_owned()];
    commit(&harness, "g", &topics, 0).await;
    disk.set_free_bytes(2 << 30);
    patiently("the disk is low", async || Page::of(&harness).await.values("levada_disk_low") == [1.0]).await;

    disk.hang();
    let scrape = async {
        patiently("two requests are in flight", async || harness.metric("levada_http_requests_in_flight").await >= 2)
            .await;
        Page::of(&harness).await
    };
    let scrape_and_heal = async {
        let page = tokio::time::timeout(Duration::from_secs(120), scrape).await;
        disk.heal();
        page.expect("the page does not wait for the disk")
    };
    let ((), page) = tokio::join!(commit(&harness, "g", &topics, 1), scrape_and_heal);

    assert!((1e9..3e9).contains(&page.sum("levada_disk_free_bytes")) && page.sum("levada_disk_critical") == 0.0);
    let build = format!(r#"version="{}",commit="unknown",feature_level="{FEATURE_LEVEL}""#, env!("CARGO_PKG_VERSION"));
    assert_eq!(page.sum(&format!("levada_build_info{{{build}}}")), 1.0);
    assert!(page.sum("levada_sync_duration_seconds_count") >= page.sum("levada_syncs_total"));
    if cfg!(target_os = "linux") {
        assert!((1e6..page.sum("levada_memory_bytes_max")).contains(&page.sum("process_resident_memory_bytes")));
        assert!((3.0..page.sum("process_max_fds")).contains(&page.sum("process_open_fds")));
    }
}
