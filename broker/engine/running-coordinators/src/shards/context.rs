//! What the effects of a step may use: the state after the step, tasks, and further steps of the same machine.

use std::sync::{Arc, Weak};
use std::time::Duration;

use levada_coordinator::Now;
use levada_threads::spawn_task;
use levada_topic_catalog::Catalog;
use tokio::time::sleep;

use super::ShardSet;
use super::kind::Kind;
use super::shard::{LoadedShard, Shard, Storing};
use super::waiting::{Progress, Receipt};

/// How long deferred records wait for the next entry.
const DEFERRED_WAIT: Duration = Duration::from_secs(1);

/// A shard whose machine has just done a step.
pub struct ShardContext<'a, K: Kind> {
    pub(super) set: &'a Arc<ShardSet<K>>,
    pub(super) shard: &'a Arc<Shard<K>>,
    pub(super) loaded: &'a LoadedShard<K>,
}

/// A weak reference to the machine of one load. After the next load it refers to nothing.
pub(crate) struct MachineRef<K: Kind> {
    set: Weak<ShardSet<K>>,
    shard: Weak<Shard<K>>,
    progress: Arc<Progress>,
}

impl<K: Kind> ShardContext<'_, K> {
    pub(crate) fn set(&self) -> &Arc<ShardSet<K>> {
        self.set
    }

    /// The machine after the step.
    pub(crate) fn machine(&self) -> &K::Machine {
        &self.loaded.machine
    }

    /// Starts a task that runs to its end.
    pub(crate) fn spawn(&self, task: impl Future<Output = ()> + Send + 'static) {
        spawn_task(&self.loaded.runtime, task);
    }

    /// Returns a receipt with which to wait until the step is durable.
    pub(crate) fn receipt(&self) -> Receipt {
        self.loaded.receipt()
    }

    /// Returns a reference with which to run further steps of the same machine.
    pub(crate) fn machine_ref(&self) -> MachineRef<K> {
        MachineRef {
            set: Arc::downgrade(self.set),
            shard: Arc::downgrade(self.shard),
            progress: self.loaded.progress.clone(),
        }
    }
}

impl<K: Kind> MachineRef<K> {
    /// Runs a step when the partition's queue has room. Returns none if the machine was unloaded, or can store nothing.
    /// Does not wait until the step is durable, and keeps no engine alive while it waits.
    pub(crate) async fn step<T>(
        &self,
        storing: Storing,
        step: impl FnOnce(&mut K::Machine, Now, &Catalog) -> K::Step<T>,
    ) -> Option<T> {
        let mut step = Some(step);
        loop {
            let set = self.set.upgrade()?;
            let shard = self.shard.upgrade()?;
            let Some((result, receipt)) = shard.step_of_load(&set, &self.progress, storing, &mut step) else {
                // Requests that wait for the result try again, and get the error.
                shard.watches().notify_all();
                return None;
            };
            drop((set, shard));
            if result.is_some() {
                return result;
            }
            // The queue has room when the last batch is stored.
            drop(receipt.durable().await);
        }
    }
}

/// Stores deferred records after a wait. Keeps no engine alive.
#[expect(clippy::disallowed_methods, reason = "deferred records wait for the next entry")]
pub(super) async fn store_deferred_later<K: Kind>(
    set: Weak<ShardSet<K>>,
    shard: Weak<Shard<K>>,
    progress: Arc<Progress>,
) {
    loop {
        sleep(DEFERRED_WAIT).await;
        let (Some(set), Some(shard)) = (set.upgrade(), shard.upgrade()) else { return };
        if shard.store_deferred_of_load(&set, &progress) {
            return;
        }
    }
}
