//! The page of metrics, from `/metrics` of a running node. A metric with labels is there only while it has a value, so
//! [`scrape`] must give a value to each of these.

use std::collections::BTreeMap;
use std::net::{Ipv4Addr, SocketAddr};
use std::path::Path;
use std::time::Duration;

use levada_client::Client;
use levada_kafka::TestClient;
use levada_kafka::messages::api_versions;
use levada_node::{Node, NodeOptions};
use levada_object_store::StoreUrl;
use tempfile::TempDir;

use super::{Page, code, escape};

/// The sections of the page, with the beginnings of their names without `levada_`. The longest beginning that fits
/// counts.
const SECTIONS: &[(&str, &[&str])] = &[
    ("Node and log", &["", "groups_written", "partitions_unavailable"]),
    ("Disk", &["disk_", "sync"]),
    ("Process", &["build_info", "memory_", "process_"]),
    ("Topics", &["topic_"]),
    ("HTTP and WebSockets", &["http_", "websocket"]),
    ("Kafka clients", &["kafka_"]),
    ("Cluster", &["cluster_", "controller", "nodes", "partitions_", "partition_condition", "replica", "isr_"]),
    ("Object storage and Iceberg tables", &["store_", "backup_", "table_"]),
    ("Consumer groups", &["group", "dead_letters"]),
    ("Queues", &["queue_", "webhook_"]),
    ("Mirrors", &["mirror_"]),
    ("Transactions", &["transactions_"]),
    ("Modules", &["module", "partitioner_", "records_rejected"]),
    ("Processors", &["processor"]),
    ("SQL", &["sql_"]),
];

#[tokio::test(flavor = "multi_thread")]
async fn the_page_of_metrics_is_up_to_date() {
    let mut page = Page::new("Metrics", "/metrics of a running node");
    page.paragraph(
        "`GET /metrics` returns these metrics in the OpenMetrics format, which Prometheus scrapes. Each histogram has \
         the series `_bucket`, `_sum` and `_count`. A metric with labels appears once it has a value, and the Kafka \
         metrics appear only with `--kafka-listen`. [Monitoring](../operate/monitoring.md) describes the alerts, and \
         explains which topics, groups and other resources get a series of their own.",
    );
    let text = tokio::time::timeout(Duration::from_secs(120), scrape()).await.expect("each metric gets a value");
    let mut rows = BTreeMap::<_, Vec<_>>::new();
    for family in text.split("# HELP ").skip(1) {
        rows.entry(section(family.trim_start_matches("levada_"))).or_default().push(row(family));
    }
    for (section, _) in SECTIONS {
        let mut rows = rows.remove(section).expect("each section has metrics");
        rows.sort_by(|one, other| one[0].trim_matches('`').cmp(other[0].trim_matches('`')));
        page.heading(section);
        page.table(["metric", "type", "labels", "meaning"], rows);
    }
    page.assert_committed("metrics.md");
}

/// The metrics after a request of each protocol, with a table and a backup, while a partition is not in sync.
async fn scrape() -> String {
    let dir = TempDir::new().expect("a temporary directory");
    let node = start(dir.path(), "1", Vec::new()).await;
    let other = start(dir.path(), "2", vec![node.address().to_string()]).await;
    let url = format!("http://{}", node.address());
    let config =
        BTreeMap::from([("replication.factor".to_owned(), 2.into()), ("iceberg.enable".to_owned(), true.into())]);
    let client = Client::new(&url).expect("an address");
    client.create_topic("t", 1, config).await.expect("a topic");
    client.create_backup(None).await.expect("a backup");
    other.shutdown().await.expect("it shuts down");
    let mut kafka = TestClient::connect(node.kafka_address().expect("it listens")).await;
    kafka.call(&api_versions::Request::default()).await;
    drop(kafka);

    let http = reqwest::Client::builder().no_proxy().build().expect("a client");
    let mut checks = tokio::time::interval(Duration::from_millis(20));
    loop {
        checks.tick().await;
        let text = http.get(format!("{url}/metrics")).send().await.expect("a response").text().await.expect("a body");
        if text.contains("levada_partition_condition{") && text.contains("levada_table_lag{topic=\"t\"}") {
            drop(http);
            node.shutdown().await.expect("it shuts down");
            return text;
        }
    }
}

async fn start(dir: &Path, name: &str, join: Vec<String>) -> Node {
    let free_port = SocketAddr::from((Ipv4Addr::LOCALHOST, 0));
    let mut options = NodeOptions { data_dir: dir.join(name), ..NodeOptions::default() };
    (options.server.listen, options.kafka.listen, options.cluster.join) =
        (free_port, Some(free_port.to_string()), join);
    options.engine.watermarks = levada_node::Watermarks::OFF;
    options.store.url = Some(StoreUrl::directory(&dir.join("store")).expect("a path"));
    let mut node = levada_node::start(options).await.expect("it starts");
    node.opened().await.expect("it opens");
    node
}

/// `text` begins with the name.
fn section(text: &str) -> &'static str {
    let all = SECTIONS
        .iter()
        .flat_map(|(section, beginnings)| beginnings.iter().map(move |beginning| (*section, *beginning)));
    let fitting = all.filter(|(_, beginning)| text.starts_with(beginning));
    fitting.max_by_key(|(_, beginning)| beginning.len()).expect("the empty beginning fits").0
}

/// `family` has the lines `NAME HELP`, `# TYPE NAME TYPE` and the samples.
fn row(family: &str) -> [String; 4] {
    let [head, kind, sample, ..] = family.lines().collect::<Vec<_>>()[..] else { panic!("no sample: {family}") };
    let (name, help) = head.split_once(' ').expect("a help");
    let kind = kind.rsplit(' ').next().expect("a type");
    let suffix = if kind == "counter" { "_total" } else { "" };
    let labels = sample.split_once('{').map_or("", |(_, labels)| labels);
    let labels: Vec<_> = labels.split("\",").filter_map(|label| Some(code(label.split_once("=\"")?.0))).collect();
    [code(&format!("{name}{suffix}")), kind.to_owned(), labels.join(", "), escape(help)]
}
