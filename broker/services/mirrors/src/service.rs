//! Which mirrors run on this node, and how any node asks the node of a mirror. Not here: the calls of clients
//! (`calls`).

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use levada_api::{MirrorState, MirrorStatus};
use levada_engine::{ANSWER_WAIT_MAX, EngineHandle, PeerCall, PeerMessage, PeerRejection, Service};
use levada_model::{MirrorName, NodeId};
use levada_queries::{MirrorProgress, QueryService};
use levada_threads::boxed;
use levada_tls::AllowList;
use parking_lot::Mutex;
use serde::{Deserialize, Serialize};
use tokio::runtime::Handle;
use tokio::sync::watch;
use tokio::task::JoinHandle;
use tokio::time::{Instant, timeout, timeout_at};

use crate::runner::{CurrentWork, Runners, Version, Work, leader_of};

/// How long a shutdown waits for the tasks to abort their transactions. Their successors do it otherwise.
const STOP_WAIT_MAX: Duration = Duration::from_secs(2);
/// How long a call waits until its change has taken effect. That can include a connection that times out.
const SETTLE_WAIT_MAX: Duration = Duration::from_secs(15);
const NO_NODE: &str = "no node runs it now";

/// The mirrors of a node. It runs those whose internal topics this node leads.
pub struct MirrorService {
    pub(crate) runners: Arc<Runners>,
    all: Arc<AllRunners>,
}

/// The runners by mirror; `None` after the engine was closed.
type AllRunners = Mutex<Option<BTreeMap<MirrorName, Runner>>>;

struct Runner {
    /// The version to run; `None` stops the runner.
    wanted: watch::Sender<Option<Version>>,
    current: CurrentWork,
    handle: JoinHandle<()>,
}

/// Asks the node of a mirror for its status.
#[derive(Serialize, Deserialize)]
struct ReadMirror(MirrorName);

/// Asks for a mirror's status once its node follows the newest metadata. A task that waits for a retry tries at once.
#[derive(Serialize, Deserialize)]
struct SettleMirror(MirrorName);

/// Waits at most so long until a mirror has all earlier commits of its database.
#[derive(Serialize, Deserialize)]
struct ReachMirror(MirrorName, Duration);

impl PeerCall for ReadMirror {
    const NAME: &'static str = "read-mirror";
    type Response = Option<MirrorStatus>;
}

impl PeerCall for SettleMirror {
    const NAME: &'static str = "settle-mirror";
    type Response = Option<MirrorStatus>;
}

impl PeerCall for ReachMirror {
    const NAME: &'static str = "reach-mirror";
    type Response = Result<(), String>;
}

impl MirrorService {
    /// The service starts and stops with the engine; see [`levada_engine::Engine::open_with_all`].
    pub fn new(engine: EngineHandle, queries: Arc<QueryService>, allowed: AllowList) -> Arc<Self> {
        let runners = Arc::new(Runners { engine, queries, allowed });
        let service = Arc::new(Self { runners, all: Arc::new(Mutex::new(Some(BTreeMap::new()))) });
        service.runners.queries.set_mirror_progress(Arc::<Self>::downgrade(&service));
        service
    }

    /// The mirrors of this node, for the metrics page.
    pub fn statuses_here(&self) -> Vec<(MirrorName, MirrorStatus)> {
        let image = self.runners.engine.image();
        image.mirrors.keys().filter_map(|name| Some((name.clone(), self.status_here(name)?))).collect()
    }

    /// The status from the node of a mirror; none if that node does not answer.
    pub(crate) async fn status(&self, name: &MirrorName) -> Option<MirrorStatus> {
        let engine = &self.runners.engine;
        match self.node_of(name)? {
            node if node == engine.node() => self.status_here(name),
            node => engine.ask(node, &ReadMirror(name.clone()), ANSWER_WAIT_MAX).await.ok()?,
        }
    }

    /// The status of a mirror once a change has settled: the task of the earlier definition has ended, and a paused
    /// mirror has tried to drop its slot.
    pub(crate) async fn settle(&self, name: &MirrorName) -> Option<MirrorStatus> {
        let engine = &self.runners.engine;
        match self.node_of(name)? {
            node if node == engine.node() => self.settle_here(name).await,
            node => engine.ask(node, &SettleMirror(name.clone()), SETTLE_WAIT_MAX + ANSWER_WAIT_MAX).await.ok()?,
        }
    }

    fn node_of(&self, name: &MirrorName) -> Option<NodeId> {
        let image = self.runners.engine.image();
        leader_of(&image, image.mirrors.get(name)?).map(|(leader, _)| leader)
    }

    /// Returns a mirror's status, or `None` if another node runs the mirror.
    fn status_here(&self, name: &MirrorName) -> Option<MirrorStatus> {
        let engine = &self.runners.engine;
        let image = engine.image();
        let wanted = Version::here(engine, &image, name)?;
        let mirror = &image.mirrors[name];
        let current = self.current_work(name).and_then(|current| current.borrow().clone());
        let status = match current.filter(|(version, _)| version.is_same(&wanted)) {
            Some((_, Work::Task(progress))) => progress.status(),
            Some((_, Work::Idle(Some(warning)))) => MirrorStatus {
                slot: Some(mirror.slot(name)),
                findings: vec![warning],
                ..self.runners.idle_status(name, mirror)
            },
            Some((_, Work::Idle(None))) | None => self.runners.idle_status(name, mirror),
        };
        Some(MirrorStatus { node: Some(engine.node().0), ..status })
    }

    async fn settle_here(&self, name: &MirrorName) -> Option<MirrorStatus> {
        let settled = async {
            self.runners.engine.catch_up().await.ok()?;
            if let Work::Task(progress) = self.wanted_work(name).await?
                && progress.status().state == MirrorState::Waiting
            {
                let mut current = self.current_work(name)?;
                self.all.lock().as_ref()?.get(name)?.wanted.send_modify(|_| ());
                current.changed().await.ok()?;
            }
            self.status_here(name)
        };
        timeout(SETTLE_WAIT_MAX, settled).await.ok()?
    }

    async fn reach_here(&self, name: &MirrorName, wait: Duration) -> Result<(), String> {
        let reached = async {
            match self.wanted_work(name).await {
                Some(Work::Task(progress)) => Some(progress.questions.reach_present().await),
                Some(Work::Idle(_)) | None => None,
            }
        };
        timeout(wait, reached).await.ok().flatten().unwrap_or_else(|| Err(cause_of(self.status_here(name))))
    }

    /// Waits until this node does the work that its image asks for. None if another node runs the mirror.
    async fn wanted_work(&self, name: &MirrorName) -> Option<Work> {
        let engine = &self.runners.engine;
        if self.current_work(name).is_none() {
            self.follow_image();
        }
        let mut current = self.current_work(name)?;
        loop {
            let wanted = Version::here(engine, &engine.image(), name)?;
            let found = current.borrow_and_update().clone();
            if let Some((_, work)) = found.filter(|(version, _)| version.is_same(&wanted)) {
                return Some(work);
            }
            current.changed().await.ok()?;
        }
    }

    fn current_work(&self, name: &MirrorName) -> Option<watch::Receiver<Option<(Version, Work)>>> {
        Some(self.all.lock().as_ref()?.get(name)?.current.subscribe())
    }

    fn start(&self, runtime: &Handle, name: &MirrorName, version: Version) -> Runner {
        let (wanted, mut changes) = watch::channel(Some(version));
        let current = CurrentWork::default();
        let runners = self.runners.clone();
        let all = self.all.clone();
        let name = name.clone();
        let shared = current.clone();
        let handle = runtime.spawn(async move {
            while let Some(version) = next_version(&all, &name, &mut changes) {
                runners.run(&name, version, &shared, async { _ = changes.changed().await }).await;
            }
        });
        Runner { wanted, current, handle }
    }

    /// Each runner ends, because its channel is closed.
    fn close(&self) -> Vec<JoinHandle<()>> {
        self.all.lock().take().unwrap_or_default().into_values().map(|runner| runner.handle).collect()
    }
}

impl Service for MirrorService {
    /// Makes the runners match the metadata, if there is a runtime.
    fn follow_image(&self) -> bool {
        let mut all = self.all.lock();
        let Some(all) = all.as_mut() else { return true };
        let Ok(runtime) = Handle::try_current() else { return true };
        // Read while the runners are locked, so that no later image was followed before.
        let engine = &self.runners.engine;
        let image = engine.image();
        let own = image.mirrors.keys().filter_map(|name| Some((name, Version::here(engine, &image, name)?)));
        let mut own: BTreeMap<_, _> = own.collect();
        // Only a panic ends a runner that is still here.
        all.retain(|_, runner| !runner.handle.is_finished());
        for (name, runner) in all.iter() {
            let version = own.remove(name);
            let is_same = match (&*runner.wanted.borrow(), &version) {
                (Some(old), Some(new)) => old.is_same(new),
                (old, new) => old.is_none() && new.is_none(),
            };
            if !is_same {
                runner.wanted.send_replace(version);
            }
        }
        all.extend(own.into_iter().map(|(name, version)| (name.clone(), self.start(&runtime, name, version))));
        true
    }

    #[boxed]
    async fn serve_peer(&self, name: &str, message: PeerMessage) -> Result<PeerMessage, PeerRejection> {
        let engine = &self.runners.engine;
        match name {
            ReadMirror::NAME => {
                engine.serve(message, |ReadMirror(mirror)| async move { self.status_here(&mirror) }).await
            }
            SettleMirror::NAME => {
                engine.serve(message, |SettleMirror(mirror)| async move { self.settle_here(&mirror).await }).await
            }
            ReachMirror::NAME => {
                engine
                    .serve(message, |ReachMirror(mirror, wait)| async move { self.reach_here(&mirror, wait).await })
                    .await
            }
            _ => Err(PeerRejection::UnknownCall(name.to_owned())),
        }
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

impl MirrorProgress for MirrorService {
    #[boxed]
    async fn reach_present(&self, mirror: &MirrorName, wait: Duration) -> Result<(), String> {
        let engine = &self.runners.engine;
        let node = self.node_of(mirror).ok_or(NO_NODE)?;
        if node == engine.node() {
            return self.reach_here(mirror, wait).await;
        }
        // The other node returns a little earlier, so that its cause arrives in time.
        let call = ReachMirror(mirror.clone(), wait.mul_f64(0.9));
        engine.ask(node, &call, wait).await.map_err(|error| error.to_string())?
    }

    #[boxed]
    async fn cause_of_delay(&self, mirror: &MirrorName) -> String {
        cause_of(self.status(mirror).await)
    }
}

/// Why a mirror with this status lacks commits of its database.
fn cause_of(status: Option<MirrorStatus>) -> String {
    let Some(MirrorStatus { state, reason, copy, .. }) = status else { return NO_NODE.to_owned() };
    reason.unwrap_or_else(|| match (state, copy) {
        (MirrorState::Following, _) => "it is writing the database's changes".to_owned(),
        (MirrorState::Copying, Some(copy)) => format!("it is copying tables ({})", copy.cause),
        (state, _) => format!("it is {}", state.as_str()),
    })
}

/// The version that a runner takes next. Without one the runner is removed, under the same lock, so that it misses no
/// new version.
fn next_version(
    all: &AllRunners,
    name: &MirrorName,
    changes: &mut watch::Receiver<Option<Version>>,
) -> Option<Version> {
    let mut all = all.lock();
    let all = all.as_mut()?;
    let version = changes.borrow_and_update().clone();
    if version.is_none() {
        all.remove(name);
    }
    version
}
