//! Which `wire.format` a topic has. Not here: the bytes of each format, which the tests of the converter and of REST
//! Proxy have.

use std::collections::BTreeMap;

use levada_engine::{AlterTopic, Engine, TopicError};
use levada_harness::{Cluster, create, me, name, simulate};
use levada_metadata::Command;
use levada_model::{TopicId, WireFormat};
use levada_threads::random_id;
use serde_json::Value;

/// Sets or resets the format, and returns the one in use.
async fn alter(engine: &Engine, topic: &str, format: Option<&str>) -> Result<Value, TopicError> {
    let config = BTreeMap::from([(WireFormat::SETTING.to_owned(), format.map(Value::from))]);
    let altered = engine.alter_topic(&me(), &name(topic), AlterTopic { config, ..AlterTopic::default() }).await?;
    Ok(altered.effective_config[WireFormat::SETTING].clone())
}

#[test]
fn an_older_topic_keeps_its_format_until_it_is_set() {
    simulate(1, async {
        let cluster = Cluster::start(1).await;
        create(&cluster.node(1), "new", 1, &[]).await;
        // As the releases before feature level 15 created it.
        let older = Command::CreateTopic {
            name: name("old"),
            id: TopicId(random_id()),
            partitions: 1,
            config: BTreeMap::new(),
            follows_confluent: false,
            assignments: Vec::new(),
        };
        cluster.node(1).processors.engine().propose(&me(), older).await.expect("it is created");
        // The node reads the topics from its disk.
        cluster.stop(1).await;
        cluster.restart(1).await;
        let node = cluster.node(1);
        for (topic, own, other) in [("old", "legacy", "confluent"), ("new", "confluent", "legacy")] {
            assert_eq!(alter(&node, topic, Some(other)).await.expect("it is set"), other);
            assert_eq!(alter(&node, topic, None).await.expect("it is reset"), own);
        }
    });
}
