//! The producers with which a node numbers the appends of clients that have none, so that it can repeat them at a new
//! leader.
//!
//! A log remembers only the last few batches of a producer. So each producer has one append under way, and a partition
//! gets as many producers as it has appends at the same time. Not here: the repeats (`outbox`), and how a log
//! recognizes them (`levada_log`).

use levada_log::node_producer_id;
use levada_model::{ProducerEpoch, ProducerId, Sequence};
use levada_threads::random_id;

/// The id of a producer, and the sequence of its next append. The sequence counts appends, not records.
#[derive(Debug)]
pub(crate) struct NodeProducer {
    id: ProducerId,
    sequence: Sequence,
}

/// The producers of one partition that have no append under way.
#[derive(Default)]
pub(crate) struct IdleProducers(Vec<NodeProducer>);

impl NodeProducer {
    pub(crate) fn numbers(&self) -> (ProducerId, ProducerEpoch, Sequence) {
        (self.id, ProducerEpoch(0), self.sequence)
    }
}

impl IdleProducers {
    /// The producer that was used last, or a new one. Its id is random, so that no write waits for the controller.
    pub(crate) fn take(&mut self) -> NodeProducer {
        self.0.pop().unwrap_or_else(|| {
            let (high, low) = random_id().as_u64_pair();
            NodeProducer { id: node_producer_id(high ^ low), sequence: Sequence(0) }
        })
    }

    /// Takes a producer back after its append, whatever the result was. A producer ends with its last sequence.
    pub(crate) fn put_back(&mut self, NodeProducer { id, sequence }: NodeProducer) {
        if let Some(next) = sequence.0.checked_add(1) {
            self.0.push(NodeProducer { id, sequence: Sequence(next) });
        }
    }
}
