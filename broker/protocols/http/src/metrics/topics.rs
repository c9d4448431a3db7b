//! The metrics of each topic, as far as it is on this node. The broker's own topics have no series: they count in the
//! rest.

use levada_engine::{Engine, TopicStats};
use levada_model::TopicId;
use parking_lot::Mutex;
use prometheus_client::registry::Registry;

use super::bounded::{BoundedCounter, BoundedMetric, Rest};

/// The name, the help and the value of a counter that each topic has.
type Count = (&'static str, &'static str, fn(&TopicStats) -> u64);

const COUNTS: [Count; 4] = [
    ("topic_records_in", "Records appended on this node as the leader", |topic| topic.records_in),
    ("topic_bytes_in", "Bytes of record batches appended on this node as the leader", |topic| topic.bytes_in),
    ("topic_records_out", "Records read from this node, before filtering", |topic| topic.records_out),
    ("topic_bytes_out", "Bytes of record batches read from this node, before filtering", |topic| topic.bytes_out),
];

/// The counters of all topics.
#[derive(Default)]
pub(super) struct TopicMetrics(Mutex<[BoundedCounter<TopicId>; COUNTS.len()]>);

impl TopicMetrics {
    pub(super) fn register(&self, registry: &mut Registry, engine: &Engine) {
        // Locked first, so that no request brings older counts than the one before it.
        let mut counters = self.0.lock();
        let topics = engine.topic_stats();
        for ((name, help, count), counter) in COUNTS.into_iter().zip(&mut *counters) {
            let totals = topics.iter().map(|topic| {
                (topic.id, [if topic.name.is_internal() { "" } else { topic.name.as_str() }], count(topic))
            });
            registry.register(name, help, counter.advance(&["topic"], totals.collect()));
        }
        let sizes = topics.iter().map(|topic| {
            (if topic.name.is_internal() { Vec::new() } else { vec![topic.name.to_string()] }, topic.log_bytes)
        });
        let sizes = BoundedMetric::gauge(&["topic"], Rest::Sum, sizes.collect());
        registry.register("topic_log_bytes", "Size of the topic's log segments on this node", sizes);
    }
}
