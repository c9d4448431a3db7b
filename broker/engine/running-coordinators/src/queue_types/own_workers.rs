//! The workers inside the broker, such as the senders of webhooks. Such a worker runs at the coordinator of its queue,
//! and only the worker knows why it asks for no records.

use std::collections::BTreeMap;
use std::sync::{Arc, Weak};

use levada_model::GroupName;
use parking_lot::Mutex;

/// The worker of a queue inside the broker. Its methods must not block.
pub trait OwnWorker: Send + Sync {
    /// Why the worker takes no records now, and until when, for the field `waiting` of its queue.
    fn waiting(&self) -> Option<String>;

    /// A user has resumed its queue, which ends its waits.
    fn resume(&self);
}

/// The broker's own workers that run on this node.
#[derive(Default)]
pub(crate) struct OwnWorkers(Mutex<BTreeMap<GroupName, Weak<dyn OwnWorker>>>);

impl OwnWorkers {
    pub(crate) fn add(&self, queue: &GroupName, worker: Weak<dyn OwnWorker>) {
        let mut workers = self.0.lock();
        workers.retain(|_, worker| worker.strong_count() > 0);
        workers.insert(queue.clone(), worker);
    }

    pub(crate) fn get(&self, queue: &GroupName) -> Option<Arc<dyn OwnWorker>> {
        self.0.lock().get(queue)?.upgrade()
    }
}
