//! Runs the versions of one mirror on this node, one after the other. Not here: on which node (`service`).
//!
//! A mirror that does not run keeps no open transaction, which would stop readers, and no slot, which would keep WAL.

use std::sync::Arc;
use std::time::Duration;

use levada_access::Owner;
use levada_api::{MirrorFinding, MirrorState, MirrorStatus, MirrorTable, MirrorTableState as ShownState};
use levada_engine::EngineHandle;
use levada_metadata::{Image, MirrorHistory, MirrorImage, MirrorTableState};
use levada_model::limits::MIRROR_TRANSACTION_TIMEOUT_MS;
use levada_model::{Backoff, LeaderEpoch, MirrorName, NodeId, TransactionalId};
use levada_queries::QueryService;
use levada_tls::AllowList;
use tokio::sync::watch;
use tokio::time::sleep;

use crate::context::{Database, MirrorContext, present_owner, source_of_name};
use crate::document::Document;
use crate::task::{Progress, Task};

const RELEASE_BACKOFF: Backoff = Backoff::new(Duration::from_secs(1), Duration::from_mins(1));

/// The state that all mirrors of a node share.
pub(crate) struct Runners {
    pub(crate) engine: EngineHandle,
    pub(crate) queries: Arc<QueryService>,
    pub(crate) allowed: AllowList,
}

/// A mirror as far as a change of it needs a new task.
#[derive(Clone)]
pub(crate) struct Version {
    mirror: Arc<MirrorImage>,
    history: MirrorHistory,
    /// A leader in between has fenced the task.
    leader_epoch: LeaderEpoch,
    /// The owner for whom the task writes, or the reason why it waits.
    owner: Result<Owner, String>,
}

/// What a node does for a version.
#[derive(Clone)]
pub(crate) enum Work {
    Task(Arc<Progress>),
    /// The mirror does not run. The warning is set while its slot may exist.
    Idle(Option<MirrorFinding>),
}

/// A mirror's current version and work; `None` until the first version has its work.
pub(crate) type CurrentWork = watch::Sender<Option<(Version, Work)>>;

impl Version {
    /// Returns the version that this node should run, or `None` if another node runs the mirror.
    pub(crate) fn here(engine: &EngineHandle, image: &Image, name: &MirrorName) -> Option<Self> {
        let mirror = image.mirrors.get(name)?;
        let (_, leader_epoch) = leader_of(image, mirror).filter(|(leader, _)| *leader == engine.node())?;
        let owner = present_owner(engine, name, mirror);
        Some(Self { mirror: mirror.clone(), history: image.mirror_history(mirror), leader_epoch, owner })
    }

    /// Whether the work for one of the two serves the other too.
    pub(crate) fn is_same(&self, other: &Self) -> bool {
        let [own, other] = [self, other].map(|Self { mirror, history, leader_epoch, owner }| {
            (mirror.topic, &mirror.spec, mirror.paused, history, leader_epoch, owner.as_ref().map(Owner::principal))
        });
        own == other
    }
}

impl Runners {
    /// Does the work of a version until `stop`.
    pub(crate) async fn run(
        &self,
        name: &MirrorName,
        version: Version,
        current: &CurrentWork,
        stop: impl Future<Output = ()> + Send,
    ) {
        let database = match Database::new(name, &version.mirror, &self.allowed) {
            Ok(database) => database,
            Err(error) => {
                tracing::error!(mirror = %name, %error, "a mirror cannot be read");
                return stop.await;
            }
        };
        match &version.owner {
            Ok(owner) if !version.mirror.paused => {
                let task = Task::new(MirrorContext {
                    engine: self.engine.clone(),
                    queries: self.queries.clone(),
                    name: name.clone(),
                    owner: owner.clone(),
                    topic: version.mirror.topic,
                    database,
                });
                current.send_replace(Some((version, Work::Task(task.progress.clone()))));
                task.run(stop).await;
            }
            _ => {
                if let Err(reason) = &version.owner {
                    tracing::warn!(mirror = %name, %reason, "a mirror waits");
                }
                tokio::select! {
                    biased;
                    () = stop => {}
                    () = self.stay_idle(name, &database, &version, current) => {}
                }
            }
        }
    }

    /// Aborts the open transaction of any earlier task, and drops the slot. Returns whether the first has succeeded,
    /// and the warning of the second.
    pub(crate) async fn release(&self, name: &MirrorName, database: &Database) -> (bool, Option<MirrorFinding>) {
        let id = TransactionalId::of_mirror(name);
        let fence = self.engine.transactions().start_producer(&id, MIRROR_TRANSACTION_TIMEOUT_MS);
        let (fenced, dropped) = tokio::join!(fence, database.drop_slot(None));
        (fenced.is_ok(), dropped.err())
    }

    /// Releases the slot of an idle mirror, with retries. It never returns.
    #[expect(clippy::disallowed_methods, reason = "nothing notifies when the database is back")]
    async fn stay_idle(&self, name: &MirrorName, database: &Database, version: &Version, current: &CurrentWork) {
        let mut backoff = RELEASE_BACKOFF;
        loop {
            let (is_fenced, warning) = self.release(name, database).await;
            let is_released = is_fenced && warning.is_none();
            current.send_replace(Some((version.clone(), Work::Idle(warning))));
            if is_released {
                return std::future::pending().await;
            }
            sleep(backoff.next_wait()).await;
        }
    }

    /// The status of a mirror that has no task, as far as the metadata tell it.
    pub(crate) fn idle_status(&self, name: &MirrorName, mirror: &MirrorImage) -> MirrorStatus {
        let (state, reason) = match present_owner(&self.engine, name, mirror) {
            _ if mirror.paused => (MirrorState::Paused, None),
            Err(reason) => (MirrorState::Waiting, Some(reason)),
            Ok(_) => (MirrorState::Starting, None),
        };
        let prefix = Document::of(&mirror.spec).map(|document| document.prefix).unwrap_or_default();
        let published = mirror.tables.iter().filter(|(_, state)| **state == MirrorTableState::Published);
        let tables = published.map(|(table, _)| MirrorTable {
            name: table.to_string(),
            source: source_of_name(&prefix, table),
            state: ShownState::Pending,
            ..MirrorTable::default()
        });
        let node = leader_of(&self.engine.image(), mirror).map(|(leader, _)| leader.0);
        MirrorStatus { state, reason, node, tables: tables.collect(), ..MirrorStatus::default() }
    }
}

/// The node that runs a mirror: the leader of its internal topic.
pub(crate) fn leader_of(image: &Image, mirror: &MirrorImage) -> Option<(NodeId, LeaderEpoch)> {
    let row = image.topics.by_id(mirror.topic)?.1.partitions.first()?;
    Some((row.leader?, row.leader_epoch))
}
