//! Transactions of this node that will commit in a moment, so that they share their syncs.
//!
//! A commit has three steps, each with a sync. The last append of each step goes to the log of a coordinator. That
//! append waits until the other expected commits have reached the end of a step too. Not here: how long it waits at
//! most (`levada_partition`).

use std::collections::BTreeSet;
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

/// Each expected producer is in one of the two sets.
#[derive(Default)]
struct Producers {
    /// The producers that have not reached the end of their step.
    coming: BTreeSet<ProducerId>,
    waiting: BTreeSet<ProducerId>,
    /// A coordinator's partition in which an append waits, if one does.
    waits_in: Weak<Partition>,
}

impl ExpectedCommits {
    /// Expects a commit of this producer, until the result is dropped.
    pub fn expect(self: &Arc<Self>, producer: ProducerId) -> ExpectedCommit {
        let mut producers = self.0.lock();
        producers.waiting.remove(&producer);
        producers.coming.insert(producer);
        ExpectedCommit { all: self.clone(), producer }
    }

    /// Notes that a producer ends a step with an append to this partition. Returns whether the append must wait for
    /// others.
    pub fn end_step(&self, producer: ProducerId, partition: &Arc<Partition>) -> bool {
        let mut producers = self.0.lock();
        // Its last append is stored although some producers have not come, so no append waits any more.
        if producers.waiting.contains(&producer) {
            producers.end_wait();
        }
        if !producers.coming.remove(&producer) {
            return false;
        }
        producers.waiting.insert(producer);
        if producers.coming.is_empty() {
            producers.end_wait();
            return false;
        }
        producers.waits_in = Arc::downgrade(partition);
        let coming = u32::try_from(producers.coming.len()).unwrap_or(u32::MAX);
        drop(producers);
        partition.extend_round_wait(coming);
        true
    }
}

impl Drop for ExpectedCommit {
    fn drop(&mut self) {
        let mut producers = self.all.0.lock();
        producers.coming.remove(&self.producer);
        producers.waiting.remove(&self.producer);
        if !producers.coming.is_empty() {
            return;
        }
        let waited_in = producers.end_wait();
        drop(producers);
        if let Some(partition) = waited_in.upgrade() {
            partition.end_round_wait();
        }
    }
}

impl Producers {
    /// Notes that no producer waits any more. Returns a partition in which one has waited.
    fn end_wait(&mut self) -> Weak<Partition> {
        self.coming.append(&mut self.waiting);
        std::mem::take(&mut self.waits_in)
    }
}
