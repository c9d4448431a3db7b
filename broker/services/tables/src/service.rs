//! Which tasks of tables run on this node, and what the engine calls. Not here: the calls of clients (`calls`).

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use levada_engine::{EngineHandle, Service};
use levada_metadata::Topics;
use levada_model::{CollectTree, TopicId, TopicName};
use levada_peers::{PeerCall, PeerMessage, PeerRejection};
use levada_threads::boxed;
use parking_lot::Mutex;
use serde::{Deserialize, Serialize};
use tokio::runtime::Handle;
use tokio::task::JoinHandle;

use crate::memory::Memory;
use crate::task::{Shown, Task};

/// The tasks of the tables whose partition 0 this node leads.
///
/// That rule only saves work. Two tasks of one table do no harm, because only one commit applies to each version of its
/// row.
pub struct TableService {
    pub(crate) engine: EngineHandle,
    pub(crate) memory: Memory,
    /// The running tasks; `None` after the engine was closed.
    pub(crate) running: Mutex<Option<BTreeMap<TopicId, Running>>>,
    /// The topics that `running` matches.
    followed: Mutex<Topics>,
}

pub(crate) struct Running {
    pub(crate) name: TopicName,
    shown: Arc<Mutex<Shown>>,
    task: JoinHandle<()>,
}

/// Asks the node of a task for its error.
#[derive(Serialize, Deserialize)]
pub(crate) struct ReadTableError(pub(crate) TopicId);

impl PeerCall for ReadTableError {
    const NAME: &'static str = "read-table-error";
    type Response = Option<String>;
}

/// Asks it for its warning.
#[derive(Serialize, Deserialize)]
pub(crate) struct ReadTableWarning(pub(crate) TopicId);

impl PeerCall for ReadTableWarning {
    const NAME: &'static str = "read-table-warning";
    type Response = Option<String>;
}

impl TableService {
    /// The service starts and stops with the engine; see
    /// [`Engine::open_with_all`](levada_engine::Engine::open_with_all).
    pub fn new(engine: EngineHandle) -> Self {
        Self { engine, memory: Memory::new(), running: Mutex::new(Some(BTreeMap::new())), followed: Mutex::default() }
    }

    /// What the task of a table on this node shows.
    pub(crate) fn shown(&self, topic: TopicId) -> Shown {
        match self.running.lock().as_ref().and_then(|running| running.get(&topic)) {
            Some(running) if running.task.is_finished() => {
                let error = "its task has ended, which is a bug of the broker; see its log";
                Shown { error: Some(error.to_owned()), warning: None }
            }
            Some(running) => running.shown.lock().clone(),
            None => Shown::default(),
        }
    }

    fn start(&self, runtime: &Handle, name: &TopicName, id: TopicId) -> Running {
        let shown = Arc::default();
        let task = Task::new(self.engine.clone(), self.memory.clone(), name.clone(), id);
        Running { name: name.clone(), task: runtime.spawn(task.run(Arc::clone(&shown))), shown }
    }

    fn close(&self) -> Vec<JoinHandle<()>> {
        let running = self.running.lock().take().unwrap_or_default();
        running.into_values().map(|running| running.task).inspect(JoinHandle::abort).collect()
    }
}

impl Service for TableService {
    /// Makes the tasks match the metadata, if there is a runtime. A task can be ended at any await.
    fn follow_image(&self) -> bool {
        let mut running = self.running.lock();
        let (Some(running), Ok(runtime)) = (running.as_mut(), Handle::try_current()) else { return true };
        // Read while the list is locked, so that no later image was followed before.
        let image = self.engine.image();
        let mut before = std::mem::take(running);
        let mut followed = self.followed.lock();
        let mut changed: BTreeSet<_> = before.keys().copied().collect_tree();
        // A table begins with a change of its topic, too.
        changed.extend(image.topics.changes(&followed).filter_map(|(_, _, topic)| Some(topic?.id)));
        for (name, topic) in changed.into_iter().filter_map(|id| image.topics.by_id(id)) {
            if image.table(topic.id).is_some() && topic.partitions[0].leader == Some(self.engine.node()) {
                let kept = before.remove(&topic.id).filter(|kept| !kept.task.is_finished());
                running.insert(topic.id, kept.unwrap_or_else(|| self.start(&runtime, name, topic.id)));
            }
        }
        *followed = image.topics.clone();
        before.values().for_each(|ended| ended.task.abort());
        true
    }

    #[boxed]
    async fn serve_peer(&self, name: &str, message: PeerMessage) -> Result<PeerMessage, PeerRejection> {
        let engine = &self.engine;
        match name {
            ReadTableError::NAME => {
                engine.serve(message, |ReadTableError(id)| async move { self.shown(id).error }).await
            }
            ReadTableWarning::NAME => {
                engine.serve(message, |ReadTableWarning(id)| async move { self.shown(id).warning }).await
            }
            _ => Err(PeerRejection::UnknownCall(name.to_owned())),
        }
    }

    /// What is not committed is read again from the log.
    #[boxed]
    async fn stop(&self) {
        for task in self.close() {
            // The result says that it was aborted.
            let _ = task.await;
        }
    }

    fn abort(&self) {
        self.close();
    }
}
