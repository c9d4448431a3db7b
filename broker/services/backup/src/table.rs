//! Topics as Iceberg tables: which tasks run on this node. A good place to start is `task`.
//!
//! Not here: the formats of a table's files (`levada_iceberg`), and the routes of the catalog (`levada_http`).

mod calls;
mod data_file;
mod error;
mod files;
mod memory;
mod positions;
mod reads;
mod task;

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use levada_engine::EngineHandle;
use levada_metadata::Topics;
use levada_model::{TopicId, TopicName};
use parking_lot::Mutex;
use tokio::runtime::Handle;
use tokio::task::JoinHandle;

pub use calls::{LoadedTable, TableStatus};
pub use error::CatalogError;
pub(crate) use files::{check_file, reached, without_objects};
use memory::Memory;
pub use memory::TABLES_MEMORY_BYTES;
use task::Task;

/// The tasks of the tables whose partition 0 this node leads.
///
/// That rule only saves work. Two tasks of one table do no harm, because only one commit applies to each version of its row.
pub(crate) struct Tables {
    engine: EngineHandle,
    memory: Memory,
    /// None after the engine was closed.
    running: Mutex<Option<BTreeMap<TopicId, Running>>>,
    /// The topics that `running` matches.
    followed: Mutex<Topics>,
}

struct Running {
    name: TopicName,
    /// Why the task does not advance.
    error: Arc<Mutex<Option<String>>>,
    task: JoinHandle<()>,
}

impl Tables {
    pub(crate) fn new(engine: EngineHandle) -> Self {
        Self { engine, memory: Memory::new(), running: Mutex::new(Some(BTreeMap::new())), followed: Mutex::default() }
    }

    /// Makes the tasks match the metadata, if there is a runtime. A task can be ended at any await.
    pub(crate) fn follow_image(&self) {
        let mut running = self.running.lock();
        let (Some(running), Ok(runtime)) = (running.as_mut(), Handle::try_current()) else { return };
        // Read while the list is locked, so that no later image was followed before.
        let image = self.engine.image();
        let (mut before, mut followed) = (std::mem::take(running), self.followed.lock());
        let mut changed: BTreeSet<_> = before.keys().copied().collect();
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
    }

    /// Ends all tasks, and waits for them. What is not committed is read again from the log.
    pub(crate) async fn stop(&self) {
        for task in self.close() {
            // The result says that it was aborted.
            let _ = task.await;
        }
    }

    /// The same without waiting.
    pub(crate) fn abort(&self) {
        self.close();
    }

    /// Why the task of a table on this node does not advance.
    fn error(&self, topic: TopicId) -> Option<String> {
        let running = self.running.lock();
        let Running { task, error, .. } = running.as_ref()?.get(&topic)?;
        if task.is_finished() {
            return Some("its task has ended, which is a bug of the broker; see its log".to_owned());
        }
        error.lock().clone()
    }

    fn start(&self, runtime: &Handle, name: &TopicName, id: TopicId) -> Running {
        let error = Arc::default();
        let task = Task::new(self.engine.clone(), self.memory.clone(), name.clone(), id);
        Running { name: name.clone(), task: runtime.spawn(task.run(Arc::clone(&error))), error }
    }

    fn close(&self) -> Vec<JoinHandle<()>> {
        let running = self.running.lock().take().unwrap_or_default();
        running.into_values().map(|running| running.task).inspect(JoinHandle::abort).collect()
    }
}
