//! Which `wire.format` a topic has. Not here: the bytes of each format, which the tests of the converter and of REST
//! Proxy have.

use std::assert_matches;
use std::collections::BTreeMap;
use std::sync::atomic::Ordering;

use levada_engine::{AlterTopic, Engine, TopicError};
use levada_harness::{create, me, name, simulate};
use levada_model::{Feature, WireFormat};
use serde_json::Value;

use crate::cluster::versions;

/// Sets or resets the format, and returns the one in use.
async fn alter(engine: &Engine, topic: &str, format: Option<&str>) -> Result<Value, TopicError> {
    let config = BTreeMap::from([(WireFormat::SETTING.to_owned(), format.map(Value::from))]);
    let altered = engine.alter_topic(&me(), &name(topic), AlterTopic { config, ..AlterTopic::default() }).await?;
    Ok(altered.effective_config[WireFormat::SETTING].clone())
}

#[test]
fn an_older_topic_keeps_its_format_until_it_is_set() {
    simulate(1, async {
        let (cluster, level) = versions::start(3, Feature::WireFormat.level() - 1, 3).await;
        level.store(Feature::WireFormat.level(), Ordering::Relaxed);
        for node in [1, 2, 3] {
            let of_missing = cluster.node(1).wire_format(&me(), &name("missing")).await.expect("it may write");
            assert_eq!(of_missing, WireFormat::Legacy);
            create(&cluster.node(1), &format!("old{node}"), 1, &[]).await;
            let refused = alter(&cluster.node(1), "old1", Some("confluent")).await;
            assert_matches!(refused, Err(TopicError::OlderNode(_)));
            versions::upgrade(&cluster, node).await;
            cluster.in_sync().await;
        }
        create(&cluster.node(1), "new", 1, &[]).await;
        // The node reads the topics from its disk.
        versions::upgrade(&cluster, 2).await;
        cluster.in_sync().await;
        let node = cluster.node(2);
        for (topic, own, other) in [("old3", "legacy", "confluent"), ("new", "confluent", "legacy")] {
            assert_eq!(alter(&node, topic, Some(other)).await.expect("all nodes know it"), other);
            assert_eq!(alter(&node, topic, None).await.expect("it is reset"), own);
        }
    });
}
