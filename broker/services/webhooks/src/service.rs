//! Which senders run on this node, and what the engine calls. Not here: the calls of clients (`calls`).

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use levada_api::WebhookFailure;
use levada_engine::{EngineHandle, Service};
use levada_metadata::WebhookImage;
use levada_model::{CollectTree, GroupName};
use levada_peers::{PeerCall, PeerMessage, PeerRejection};
use levada_threads::boxed;
use parking_lot::Mutex;
use serde::{Deserialize, Serialize};
use tokio::runtime::Handle;
use tokio::sync::watch;
use tokio::task::JoinHandle;
use tokio::time::{Instant, timeout_at};

use crate::addresses::AllowedAddresses;
use crate::client::{OpenEndpoint, open_http};
use crate::sender::Senders;
use crate::status::{SharedStatus, WebhookStats};

/// How long a shutdown waits for open requests. The others are sent again by the next sender.
const STOP_WAIT_MAX: Duration = Duration::from_secs(2);

/// The webhooks of a node. It runs the senders of the queues that this node coordinates.
///
/// That rule only saves calls between nodes. Two senders of one queue do no harm, because a record has one lock.
pub struct WebhookService {
    pub(crate) senders: Arc<Senders>,
    tasks: Arc<Tasks>,
}

/// The tasks by queue; `None` after the engine was closed.
type Tasks = Mutex<Option<BTreeMap<GroupName, Task>>>;

/// Runs the versions of a queue's webhook, one after the other.
struct Task {
    /// The webhook to run; `None` ends the task after its open requests.
    wanted: watch::Sender<Option<Arc<WebhookImage>>>,
    status: Arc<SharedStatus>,
    handle: JoinHandle<()>,
}

/// Asks the node of a sender for its last error.
#[derive(Serialize, Deserialize)]
pub(crate) struct ReadWebhookError(pub(crate) GroupName);

impl PeerCall for ReadWebhookError {
    const NAME: &'static str = "read-webhook-error";
    type Response = Option<WebhookFailure>;
}

impl WebhookService {
    /// The service starts and stops with the engine; see
    /// [`Engine::open_with_all`](levada_engine::Engine::open_with_all).
    pub fn new(engine: EngineHandle, allowed: AllowedAddresses) -> Self {
        Self::with_endpoints(engine, allowed, open_http)
    }

    pub(crate) fn with_endpoints(engine: EngineHandle, allowed: AllowedAddresses, open: OpenEndpoint) -> Self {
        let senders = Arc::new(Senders::new(engine, allowed, open));
        Self { senders, tasks: Arc::new(Mutex::new(Some(BTreeMap::new()))) }
    }

    /// The numbers of the senders on this node, for the metrics page.
    pub fn stats(&self) -> Vec<WebhookStats> {
        self.tasks.lock().iter().flatten().map(|(queue, task)| task.status.lock().stats(queue)).collect()
    }

    /// The last error of a sender on this node.
    pub(crate) fn last_error_here(&self, queue: &GroupName) -> Option<WebhookFailure> {
        self.tasks.lock().as_ref()?.get(queue)?.status.lock().last_error()
    }

    fn start(&self, runtime: &Handle, queue: &GroupName, webhook: &Arc<WebhookImage>) -> Task {
        let (wanted, mut changes) = watch::channel(Some(webhook.clone()));
        let status = Arc::new(SharedStatus::new(self.senders.engine.clone()));
        self.senders.engine.queues().add_own_worker(queue, Arc::<SharedStatus>::downgrade(&status));
        let senders = self.senders.clone();
        let tasks = self.tasks.clone();
        let queue = queue.clone();
        let shared = status.clone();
        let handle = runtime.spawn(async move {
            while let Some(webhook) = next_version(&tasks, &queue, &mut changes) {
                senders.send(&queue, webhook, &shared, changes.changed()).await;
            }
        });
        Task { wanted, status, handle }
    }

    /// Each task ends after its open requests, because its channel is closed.
    fn close(&self) -> Vec<JoinHandle<()>> {
        self.tasks.lock().take().unwrap_or_default().into_values().map(|task| task.handle).collect()
    }
}

impl Service for WebhookService {
    /// Makes the tasks match the metadata, if there is a runtime.
    fn follow_image(&self) -> bool {
        let mut tasks = self.tasks.lock();
        let Some(tasks) = tasks.as_mut() else { return true };
        let Ok(runtime) = Handle::try_current() else { return true };
        // Read while the tasks are locked, so that no later image was followed before.
        let engine = &self.senders.engine;
        let image = engine.image();
        let own = image.webhooks.iter().filter(|(queue, _)| engine.queue_coordinator(queue) == Some(engine.node()));
        let mut own: BTreeMap<_, _> = own.collect_tree();
        // Only a panic ends a task that is still here.
        tasks.retain(|_, task| !task.handle.is_finished());
        for (queue, task) in tasks.iter() {
            let webhook = own.remove(queue);
            if task.wanted.borrow().as_ref() != webhook {
                task.wanted.send_replace(webhook.cloned());
            }
        }
        tasks.extend(own.into_iter().map(|(queue, webhook)| (queue.clone(), self.start(&runtime, queue, webhook))));
        true
    }

    #[boxed]
    async fn serve_peer(&self, name: &str, message: PeerMessage) -> Result<PeerMessage, PeerRejection> {
        if name != ReadWebhookError::NAME {
            return Err(PeerRejection::UnknownCall(name.to_owned()));
        }
        let engine = &self.senders.engine;
        engine.serve(message, |ReadWebhookError(queue)| async move { self.last_error_here(&queue) }).await
    }

    #[boxed]
    async fn stop(&self) {
        let deadline = Instant::now() + STOP_WAIT_MAX;
        for mut handle in self.close() {
            if timeout_at(deadline, &mut handle).await.is_err() {
                handle.abort();
                // The result says that it was aborted.
                let _ = handle.await;
            }
        }
    }

    fn abort(&self) {
        self.close().iter().for_each(JoinHandle::abort);
    }
}

/// The version that a task runs next. Without one the task is removed, under the same lock, so that it misses no new
/// webhook.
fn next_version(
    tasks: &Tasks,
    queue: &GroupName,
    changes: &mut watch::Receiver<Option<Arc<WebhookImage>>>,
) -> Option<Arc<WebhookImage>> {
    let mut tasks = tasks.lock();
    let tasks = tasks.as_mut()?;
    let webhook = changes.borrow_and_update().clone();
    if webhook.is_none() {
        tasks.remove(queue);
    }
    webhook
}
