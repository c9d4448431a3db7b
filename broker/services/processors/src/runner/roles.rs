//! What this node does for the windows of each task, beside running the task: it is a standby, frees their memory, or
//! drops them.

use std::sync::{Arc, Weak};

use levada_model::PartitionIndex;
use levada_threads::run_blocking;
use tokio::task::JoinSet;
use tokio::time::{Instant, sleep_until};

use super::Runner;
use crate::definition::{Definition, Role};
use crate::registry::processors::Processors;
use crate::state::checkpoints::Load;
use crate::state::memory::{GROWTH_PAUSE, StateMemory};
use crate::state::stores::Store;
use crate::task_error::Halt;
use crate::tasks::operator::standby::Standby;

/// The background work for the windows of one task. Dropping it stops the work.
pub(super) struct Keeper {
    role: Role,
    store: Arc<Store>,
    work: JoinSet<()>,
}

impl Runner {
    /// Gives the windows of each task the role that the metadata say. Tasks that have left this node must have stopped.
    pub(super) async fn follow_roles(&mut self, processors: &Arc<Processors>, definition: &Definition) {
        let Some(stores) = self.stores.clone() else { return };
        let node = processors.engine.node();
        let is_alone = processors.engine.image().was_always_alone();
        for store in &stores.all {
            let role = if is_alone { Some(Role::Task) } else { definition.role_at(node, store.index) };
            if role == self.keepers.get(&store.index).map(|keeper| keeper.role) {
                continue;
            }
            self.stop_keeper(store.index).await;
            let Some(role) = role else {
                store.drop_windows().await;
                continue;
            };
            let mut work = JoinSet::new();
            match role {
                Role::Task => {
                    work.spawn(free_memory(store.clone(), processors.memory.clone(), self.processors.clone()))
                }
                Role::Standby => work.spawn(Standby::new(store.clone(), processors).run()),
            };
            self.keepers.insert(store.index, Keeper { role, store: store.clone(), work });
        }
    }

    /// Stops the background work for the windows of a task, and keeps them.
    pub(super) async fn stop_keeper(&mut self, index: PartitionIndex) {
        let Some(Keeper { store, mut work, .. }) = self.keepers.remove(&index) else { return };
        work.abort_all();
        if work.join_next().await.is_some_and(|ended| ended.is_err_and(|error| error.is_panic())) {
            // They may be half changed.
            store.drop_with_file().await;
        }
        *store.standby_at.lock() = None;
    }

    /// Whether the disk has stopped the work on the windows of a task since the last call.
    pub(super) fn take_disk_waits(&self) -> bool {
        let tasks = self.keepers.values().filter(|keeper| keeper.role == Role::Task);
        tasks.filter(|keeper| keeper.store.take_disk_wait()).count() > 0
    }

    /// Drops the windows of all tasks, so that their files can be opened again. No task may run.
    pub(super) async fn drop_stores(&mut self) {
        self.control.stores.modify(Option::take);
        let has_panicked = std::mem::take(&mut self.has_panicked);
        let Some(stores) = self.stores.take() else { return };
        for store in &stores.all {
            self.stop_keeper(store.index).await;
            if has_panicked { store.drop_with_file().await } else { store.drop_windows().await }
        }
    }
}

impl Processors {
    /// Removes the state files that belong to no task or standby of this node.
    pub(super) fn remove_unused_files(&self) -> impl Future<Output = ()> + use<> {
        let files = self.files.clone();
        let engine = self.engine.clone();
        run_blocking(move || files.remove_unused(&engine))
    }
}

/// Frees the memory of a task for others, also while the task waits or its processor is paused.
async fn free_memory(store: Arc<Store>, memory: Arc<StateMemory>, processors: Weak<Processors>) {
    let mut growth = memory.growth();
    loop {
        growth.await;
        growth = memory.growth();
        let Some(processors) = processors.upgrade() else { return };
        // A running task finds each error itself.
        if let Err(Halt::Restart(_)) = store.tidy(&processors.engine, Load::Busy).await {
            store.shared.node.woken.notify_one();
        }
        drop(processors);
        sleep_until(Instant::now() + GROWTH_PAUSE).await;
    }
}
