//! The processors and queries of the demo. Each one writes to a topic with its own name.

use std::collections::BTreeMap;

use anyhow::Context as _;
use levada_api::registry::SchemaBody;
use levada_api::{ErrorCode, SqlRequest};
use levada_client::{Client, ClientError};
use levada_model::json::read_tree;
use serde_json::{Value, json};
use tracing::info;

use super::TOPIC;

/// The example modules that the processors use.
#[cfg(feature = "examples")]
pub(super) const MODULES: [&str; 3] = ["quake-energy", "quake-region", "strongest-quake"];

const HOUR_MS: u64 = 60 * 60 * 1000;
const DAY_MS: u64 = 24 * HOUR_MS;
const LATE_TOPIC: &str = "quakes-late";
const AVRO_TOPIC: &str = "quakes-avro";
/// The second version. The first one lacks its last field.
const AVRO_SCHEMA: &str = include_str!("../../data/earthquake.avsc");
/// A table, a join with it, and an aggregate, which is the last.
const STATEMENTS: &str = include_str!("../../data/demo.sql");
const LAST_QUERY: &str = "quakes_per_kind";

/// Creates the processor that needs no module: earthquakes per network, in windows of six hours.
pub(super) async fn put_built_in(client: &Client) -> anyhow::Result<()> {
    create_topic(client, LATE_TOPIC, BTreeMap::new()).await?;
    // Many reports take days to arrive. With this grace period, 15 of the feed's 1,707 records are late. That is enough
    // to show late records, and less than the 1 % from which a processor warns.
    let per_network = json!({
        "group_by": { "json": "/network" },
        "window": { "tumbling": { "size_ms": 6 * HOUR_MS, "grace_ms": 4 * DAY_MS } },
        "aggregate": { "count": {} },
        "late": { "topic": LATE_TOPIC },
    });
    put(client, "quakes-per-network", per_network).await
}

/// Creates a topic with two versions of a schema, and the processor that copies the stronger earthquakes to it. The
/// topic encodes their JSON.
pub(super) async fn put_avro(client: &Client) -> anyhow::Result<()> {
    if exists(client, AVRO_TOPIC).await? {
        return Ok(());
    }
    let mut first = read_tree(AVRO_SCHEMA)?;
    first["fields"].as_array_mut().and_then(Vec::pop);
    for schema in [first.to_string(), AVRO_SCHEMA.to_owned()] {
        client.register_schema(&format!("{AVRO_TOPIC}-value"), &SchemaBody { schema, ..SchemaBody::default() }).await?;
    }
    create_topic(client, AVRO_TOPIC, [("schema.required".to_owned(), json!("value"))].into()).await?;
    // A user's own records need not fit the schema, and should not become dead letters of the demo.
    let copy =
        json!({ "steps": [{ "filter": { "json": "/magnitude", "greater": 2.5 } }], "on_error": { "then": "skip" } });
    put(client, AVRO_TOPIC, copy).await
}

/// Runs the statements of the demo, unless it has done so before.
pub(super) async fn put_queries(client: &Client) -> anyhow::Result<()> {
    if !exists(client, LAST_QUERY).await? {
        client.sql(&SqlRequest::new(STATEMENTS)).await?;
        info!("created the queries of the demo");
    }
    Ok(())
}

/// Creates the processors with example modules: the strongest earthquake per region and day, and the energy of each
/// day.
#[cfg(feature = "examples")]
pub(super) async fn put_with_modules(client: &Client) -> anyhow::Result<()> {
    // The latest report of the feed comes after 160 hours, so a week of grace counts all of them.
    let window = json!({ "tumbling": { "size_ms": DAY_MS, "grace_ms": 7 * DAY_MS } });
    let strongest = json!({
        "steps": [{ "transform": { "module": "quake-region" } }],
        "group_by": "key",
        "window": window,
        "aggregate": { "module": "strongest-quake" },
    });
    put(client, "strongest-per-region", strongest).await?;
    let energy = json!({
        "steps": [{ "filter": { "json": "/kind", "equals": "earthquake" } }],
        "group_by": { "json": "/kind" },
        "window": window,
        "aggregate": { "module": "quake-energy" },
    });
    put(client, "energy-per-day", energy).await
}

/// Creates a processor of the feed. One that exists does not change, because a user may have edited it.
async fn put(client: &Client, name: &str, mut document: Value) -> anyhow::Result<()> {
    if exists(client, name).await? {
        return Ok(());
    }
    create_topic(client, name, BTreeMap::new()).await?;
    document["sources"] = json!([{ "topic": TOPIC }]);
    document["timestamp"] = json!({ "json": "/time" });
    document["sink"] = json!({ "topic": name });
    client.put_processor(name, document.to_string()).await.with_context(|| format!("creating processor {name}"))?;
    info!(processor = name, "created a processor of the demo");
    Ok(())
}

/// A request for a missing processor would put a 404 into the broker's log.
async fn exists(client: &Client, name: &str) -> Result<bool, ClientError> {
    Ok(client.processors().await?.iter().any(|processor| processor.name == name))
}

async fn create_topic(client: &Client, name: &str, config: BTreeMap<String, Value>) -> anyhow::Result<()> {
    match client.create_topic(name, 1, config).await {
        Err(error) if error.has_code(ErrorCode::TopicExists) => Ok(()),
        other => other.map(drop).with_context(|| format!("creating topic {name}")),
    }
}
