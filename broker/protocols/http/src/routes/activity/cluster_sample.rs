//! The sums of the samples of all nodes.

use std::cmp::Reverse;
use std::collections::BTreeMap;

use levada_api::{BrokerSample, ClusterSample, NodeSample, TopicSample};
use levada_model::limits::SAMPLE_ENTRIES_MAX;
use levada_model::ordered;

use crate::sample_ring::OwnSample;

/// The sums of all members, for an interval of this length.
pub(super) fn add_up(members: BTreeMap<u32, Option<OwnSample>>, interval_ms: u64) -> ClusterSample {
    let mut broker = BrokerSample::default();
    let mut nodes = Vec::new();
    let mut missing_nodes = Vec::new();
    let mut topics = BTreeMap::<String, [u64; 3]>::new();
    for (node, sample) in members {
        let Some(sample) = sample else {
            missing_nodes.push(node);
            continue;
        };
        let scale = interval_ms as f64 / sample.interval_ms.max(1) as f64;
        for TopicSample { topic, records_in, records_out, bytes_in } in sample.topics {
            let sums = topics.entry(topic).or_default().iter_mut();
            sums.zip([records_in, records_out, bytes_in]).for_each(|(sum, count)| *sum += scaled(count, scale));
        }
        broker = add(&broker, &sample.broker, scale);
        nodes.push(NodeSample { node, broker: add(&BrokerSample::default(), &sample.broker, scale) });
    }
    let mut topics: Vec<_> = topics
        .into_iter()
        .map(|(topic, [records_in, records_out, bytes_in])| TopicSample { topic, records_in, records_out, bytes_in })
        .collect();
    ordered::sort_by_key(&mut topics, |topic| Reverse(topic.records_in + topic.records_out));
    topics.truncate(SAMPLE_ENTRIES_MAX);
    ClusterSample { broker, topics, nodes, missing_nodes }
}

/// Adds a node's sample to the sum. Only the values that are counted during the interval are scaled.
fn add(sum: &BrokerSample, node: &BrokerSample, scale: f64) -> BrokerSample {
    BrokerSample {
        records_in: sum.records_in + scaled(node.records_in, scale),
        records_out: sum.records_out + scaled(node.records_out, scale),
        bytes_in: sum.bytes_in + scaled(node.bytes_in, scale),
        bytes_out: sum.bytes_out + scaled(node.bytes_out, scale),
        records_rejected: sum.records_rejected + scaled(node.records_rejected, scale),
        dead_letters: sum.dead_letters + scaled(node.dead_letters, scale),
        write_p99_ms: sum.write_p99_ms.into_iter().chain(node.write_p99_ms).reduce(f64::max),
        module_cpu_ms: sum.module_cpu_ms + node.module_cpu_ms * scale,
        module_memory_bytes: sum.module_memory_bytes + node.module_memory_bytes,
        log_bytes: sum.log_bytes + node.log_bytes,
        connections: sum.connections + node.connections,
        transactions_open: sum.transactions_open + node.transactions_open,
        topics: sum.topics.max(node.topics),
    }
}

fn scaled(count: u64, scale: f64) -> u64 {
    (count as f64 * scale).round() as u64
}

#[cfg(test)]
mod tests {
    use super::*;

    fn own(interval_ms: u64, topic: &str, records_in: u64, write_p99_ms: Option<f64>) -> Option<OwnSample> {
        let broker = BrokerSample { records_in, write_p99_ms, log_bytes: 7, topics: 2, ..BrokerSample::default() };
        let topics = vec![TopicSample { topic: topic.to_owned(), records_in, records_out: 0, bytes_in: 0 }];
        Some(OwnSample { interval_ms, broker, topics })
    }

    #[test]
    fn counts_are_scaled_and_added_and_sizes_only_added() {
        let members = [
            (1, own(1_000, "a", 50, Some(3.0))),
            (2, None),
            (3, own(2_000, "b", 80, None)),
            (4, own(500, "b", 10, Some(1.0))),
        ];
        let ClusterSample { broker, topics, nodes, missing_nodes } = add_up(members.into(), 1_000);
        assert_eq!((broker.records_in, broker.log_bytes, broker.topics, broker.write_p99_ms), (110, 21, 2, Some(3.0)));
        assert_eq!(
            topics.iter().map(|topic| (&*topic.topic, topic.records_in)).collect::<Vec<_>>(),
            [("b", 60), ("a", 50)]
        );
        assert_eq!(
            nodes.iter().map(|sample| (sample.node, sample.broker.records_in)).collect::<Vec<_>>(),
            [(1, 50), (3, 40), (4, 20)]
        );
        assert_eq!(missing_nodes, [2]);
    }
}
