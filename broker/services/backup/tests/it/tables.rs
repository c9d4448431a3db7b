//! Topics as tables. The tests read a table as an engine does: through the catalog, and then from the bucket.

mod faults;
mod life;
mod schemas;

use std::time::Duration;

use levada_api::IcebergTable;
use levada_engine::{AlterTopic, Engine, ProduceRecord};
use levada_harness::{eventually, pass};
use levada_iceberg::{Files, Table, TableError, read_rows};
use serde_json::{Map, Value, json};

use crate::support::*;

/// The partition, the offset, and the column `n`.
type Row = (u64, u64, u64);

/// Creates the topic `t` without a tier. Its table has the column `n`, and commits each second.
async fn create_table(engine: &Engine, partitions: u32, more: &[(&str, Value)]) {
    let config = [
        ("iceberg.enable", json!(true)),
        ("iceberg.schema", json!({ "properties": { "n": { "type": "integer" } } })),
        ("iceberg.commit.ms", json!(1_000)),
        ("remote.storage.enable", json!(false)),
    ];
    create(engine, "t", partitions, &[&config, more].concat()).await;
}

async fn alter(engine: &Engine, partitions: Option<u32>, config: &[(&str, Value)]) {
    let config = set(config).into_iter().map(|(name, value)| (name, Some(value))).collect();
    let change = AlterTopic { partitions, config, ..AlterTopic::default() };
    engine.alter_topic(&me(), &name("t"), change).await.expect("the change is valid");
}

fn numbered(partition: u32, numbers: impl IntoIterator<Item = u64>) -> Vec<ProduceRecord> {
    numbers.into_iter().map(|n| to(partition, &json!({ "n": n }).to_string())).collect()
}

async fn write(engine: &Engine, partition: u32, numbers: impl IntoIterator<Item = u64>) {
    offsets(&produce(engine, "t", numbered(partition, numbers)).await);
}

async fn status(node: &Node) -> IcebergTable {
    node.describe_topic(&me(), &name("t")).expect("it exists");
    node.table_status("t").await.expect("it has a table")
}

/// Waits until the table has all that can be read.
async fn caught_up(node: &Node) -> IcebergTable {
    eventually("the table has caught up", async || {
        matches!(status(node).await, IcebergTable { metadata_location: Some(_), lag: 0, error: None, .. })
    })
    .await;
    status(node).await
}

async fn fails_with(node: &Node, text: &str) {
    eventually(text, async || status(node).await.error.is_some_and(|error| error.contains(text))).await;
}

/// The table that the catalog names, and its folder in the bucket.
async fn open(site: &Site, node: &Node) -> (Table, String) {
    let url = node.tables.load_table(&me(), &name("t")).await.expect("it has a table").metadata_location;
    let (location, path) = url.split_at(url.rfind("/metadata/").expect("a folder"));
    let folder = location.strip_prefix("s3://sim/").expect("the bucket");
    let mut files = Files::new();
    loop {
        match Table::open(location, &path[1..], &files, 0) {
            Err(TableError::Missing(paths)) => files.extend(paths.into_iter().map(|path| {
                let content = site.bucket.object(&format!("{folder}/{path}")).expect(&path);
                (path, content)
            })),
            table => return (table.expect("it is whole"), folder.to_owned()),
        }
    }
}

/// All columns of all rows, in the order of the files.
async fn whole_rows(site: &Site, node: &Node) -> Vec<Map<String, Value>> {
    let (table, folder) = open(site, node).await;
    let rows = table.data_files().into_iter().flat_map(|path| {
        read_rows(&path, site.bucket.object(&format!("{folder}/{path}")).expect(&path)).expect("it is whole")
    });
    rows.collect()
}

/// The rows in order, once the table has caught up.
async fn rows(site: &Site, node: &Node) -> Vec<Row> {
    let counted = caught_up(node).await.rows;
    let mut rows = Vec::new();
    for row in whole_rows(site, node).await {
        rows.push(["record_partition", "record_offset", "n"].map(|name| row[name].as_u64().expect(name)).into());
    }
    assert_eq!(rows.len() as u64, counted);
    rows.sort_unstable();
    rows
}

async fn numbers(site: &Site, node: &Node) -> Vec<u64> {
    rows(site, node).await.into_iter().map(|(_, _, n)| n).collect()
}
