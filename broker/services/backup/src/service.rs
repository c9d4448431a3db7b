//! The parts of this crate as a whole, and what the engine calls. Not here: the calls of clients (`calls`).

use std::sync::Arc;

use futures_util::future::BoxFuture;
use levada_engine::{EngineHandle, Service};
use levada_model::Vital;
use parking_lot::Mutex;
use tokio::task::JoinSet;

use crate::health::Health;
use crate::schedule::{BackupOptions, back_up_regularly, check_owner_once, follow_sightings, sweep_regularly};

/// The backups and sweeps of a node. [`Engine::open_with_all`](levada_engine::Engine::open_with_all) creates it; it
/// starts and stops with that engine.
pub struct BackupService {
    pub(crate) engine: EngineHandle,
    pub(crate) health: Arc<Health>,
    /// Locked by the check on request that runs, which bounds their memory.
    pub(crate) verifying: tokio::sync::Mutex<()>,
    /// Locked by the restore of a topic that runs, for the same reason.
    pub(crate) restoring: tokio::sync::Mutex<()>,
    options: BackupOptions,
    /// The regular backups and sweeps. Empty before the start, and none after the stop.
    tasks: Mutex<Option<JoinSet<()>>>,
}

impl BackupService {
    /// The options must have passed their [check](BackupOptions::check).
    pub fn new(engine: EngineHandle, options: BackupOptions) -> Self {
        Self {
            health: Arc::new(Health::new(engine.clone())),
            verifying: ().into(),
            restoring: ().into(),
            engine,
            options,
            tasks: Mutex::new(Some(JoinSet::new())),
        }
    }

    fn start_tasks(&self) {
        let mut tasks = self.tasks.lock();
        let Some(tasks) = tasks.as_mut().filter(|tasks| tasks.is_empty()) else { return };
        let work: [BoxFuture<'static, ()>; 4] = [
            Box::pin(check_owner_once(self.engine.clone())),
            Box::pin(back_up_regularly(self.health.clone(), self.options)),
            Box::pin(sweep_regularly(self.health.clone(), self.options)),
            Box::pin(follow_sightings(self.health.clone())),
        ];
        for work in work {
            tasks.spawn(async {
                let _vital = Vital;
                work.await;
            });
        }
    }
}

impl Service for BackupService {
    fn follow_image(&self) -> bool {
        self.start_tasks();
        true
    }

    fn stop(&self) -> BoxFuture<'_, ()> {
        let tasks = self.tasks.lock().take();
        Box::pin(async {
            if let Some(mut tasks) = tasks {
                tasks.shutdown().await;
            }
        })
    }

    fn abort(&self) {
        self.tasks.lock().take();
    }
}
