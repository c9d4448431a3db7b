//! Transactions of this node that will commit in a moment, so that they share their syncs.
//!
//! A commit has three steps, each with a sync. The last append of each step goes to the log of a coordinator. That append waits
//! until the other expected commits have reached the end of a step too. Not here: how long it waits at most (`levada_partition`).

use std::collections::BTreeMap;
use std::sync::{Arc, Weak};

use levada_model::ProducerId;
use levada_partition::Partition;
use parking_lot::Mutex;

/// The expected commits of a node.
#[derive(Default)]
pub struct ExpectedCommits(Mutex<Producers>);

/// A commit is expected until this is dropped.
pub struct ExpectedCommit {
    all: Arc<ExpectedCommits>,
    producer: ProducerId,
}

/// For each producer: the coordinator's partition in which its append waits, if one does.
type Producers = BTreeMap<ProducerId, Option<Weak<Partition>>>;

impl ExpectedCommits {
    /// Expects a commit of this producer, until the result is dropped.
    pub fn expect(self: &Arc<Self>, producer: ProducerId) -> ExpectedCommit {
        self.0.lock().insert(producer, None);
        ExpectedCommit { all: self.clone(), producer }
    }

    /// Notes that a producer ends a step with an append to this partition. Returns whether the append must wait for others.
    pub fn end_step(&self, producer: ProducerId, partition: &Arc<Partition>) -> bool {
        let mut producers = self.0.lock();
        let Some(waits_in) = producers.get(&producer) else { return false };
        // Its last append is stored although some producers have not come, so no append waits any more.
        if waits_in.is_some() {
            producers.values_mut().for_each(|waits_in| *waits_in = None);
        }
        producers.insert(producer, Some(Arc::downgrade(partition)));
        take_if_all_wait(&mut producers).is_none()
    }
}

impl Drop for ExpectedCommit {
    fn drop(&mut self) {
        let mut producers = self.all.0.lock();
        producers.remove(&self.producer);
        let waiting = take_if_all_wait(&mut producers);
        drop(producers);
        if let Some(partition) = waiting.and_then(|partition| partition.upgrade()) {
            partition.end_round_wait();
        }
    }
}

/// If all producers wait, notes that none does any more, and returns one of their partitions.
fn take_if_all_wait(producers: &mut Producers) -> Option<Weak<Partition>> {
    if producers.values().any(Option::is_none) {
        return None;
    }
    producers.values_mut().filter_map(Option::take).last()
}
