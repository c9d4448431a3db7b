//! The wait for the commits that a database had before a query. Not here: the question for the position of the
//! database, which the task of the mirror asks (`levada_mirrors`).

use std::pin::Pin;
use std::time::Duration;

use levada_metadata::Image;
use levada_model::{MirrorName, Principal, TopicName};
use levada_threads::boxed;
use tokio::time::{Instant, timeout, timeout_at};

use super::Mirrors;
use super::commits::{Commits, MirrorCommit, is_declared};
use super::log::{ANSWER_WAIT, until_stable};
use crate::error::QueryCause;

/// The extra time that a wait may take, to get the cause from another node and the markers of a commit.
const GRACE: Duration = Duration::from_secs(1);
pub(super) const NO_ANSWER: &str = "it does not answer";

/// The result of a call of [`MirrorProgress`].
pub type MirrorFuture<'a, T> = Pin<Box<dyn Future<Output = T> + Send + 'a>>;

/// What readers need of the tasks of mirrors, which stand above this crate and may run on other nodes. A cause may name
/// the host of the database, so only a principal that may see the mirror gets it.
pub trait MirrorProgress: Send + Sync {
    /// Returns when the mirror has committed all that its database had committed before the call. The error has the
    /// cause: after `wait`, or at once if the mirror cannot reach the database. The future may be dropped.
    fn reach_present<'a>(&'a self, mirror: &'a MirrorName, wait: Duration) -> MirrorFuture<'a, Result<(), String>>;

    /// Why the last commit of the mirror is old, or why it has none. It does not wait for the database.
    fn cause_of_delay<'a>(&'a self, mirror: &'a MirrorName) -> MirrorFuture<'a, String>;
}

/// A mirror that has not reached the present in time.
#[derive(Clone, PartialEq, Eq)]
pub(crate) struct MirrorLag {
    pub(crate) mirror: MirrorName,
    pub(super) cause: String,
    /// Whether its newest commit gives its readers a warning too.
    pub(crate) is_delayed: bool,
}

impl Mirrors {
    /// Waits until the tables on which these topics depend have the earlier commits of their databases.
    pub(crate) async fn wait(&self, topics: &[TopicName], wait: Duration) -> Option<MirrorLag> {
        if wait.is_zero() {
            return None;
        }
        let commits = Commits::unfixed(&self.engine().image(), topics);
        if commits.is_empty() { None } else { self.wait_for_all(commits, Instant::now() + wait).await }
    }

    /// Fails as [`fix`](Self::fix) does for a table without rows. It waits only if there is such a table.
    pub(crate) async fn check(&self, who: &Principal, topics: &[TopicName], wait: Duration) -> Result<(), QueryCause> {
        for commit in self.recent(topics).await.0 {
            if Box::pin(self.check_tables(who, &commit)).await.is_err() {
                self.wait(topics, wait).await;
                return self.fix(who, None, topics, &Commits::default()).await.map(drop);
            }
        }
        Ok(())
    }

    /// Waits and returns whether the declarations differ from `known`. A query that cannot be planned calls this, as a
    /// migration may just have added its table or column. It does not wait for a mirror that is far behind.
    #[boxed]
    pub(crate) async fn wait_for_declarations(&self, known: &Image, wait: Duration) -> bool {
        if wait.is_zero() || known.mirrors.is_empty() {
            return false;
        }
        let tables: Vec<_> = known.mirrors.values().filter_map(|mirror| mirror.tables.keys().next().cloned()).collect();
        let mut commits = self.recent(&tables).await;
        commits.0.retain(|commit| !commit.is_delayed(self.engine().now()));
        self.wait_for_all(commits.clone(), Instant::now() + wait).await;
        for commit in commits.0 {
            if let Ok(log) = self.log_of(&commit.mirror).await
                && let Ok(Some(record)) = log.newest(&|_| true).await
            {
                let tables = record.tables.iter().filter(|(_, table)| table.failure.is_none());
                let declared = self
                    .engine()
                    .wait_for_image(|image| tables.clone().all(|(name, table)| is_declared(image, name, table)));
                let _ = timeout(GRACE, declared).await;
            }
        }
        self.engine().image().declarations.changes(&known.declarations).next().is_some()
    }

    #[boxed]
    async fn wait_for_all(&self, commits: Commits, deadline: Instant) -> Option<MirrorLag> {
        let mut lag: Option<MirrorLag> = None;
        for mut commit in commits.0.into_iter().filter(|commit| !commit.mirror.paused) {
            let reached = timeout_at(deadline + GRACE, self.reach_present(&commit, deadline)).await;
            let Err(cause) = reached.unwrap_or_else(|_| Err(NO_ANSWER.to_owned())) else { continue };
            if lag.as_ref().is_none_or(|earlier| earlier.is_delayed) {
                let is_delayed = self.is_surely_delayed(&mut commit).await;
                lag = Some(MirrorLag { mirror: commit.name, cause, is_delayed });
            }
        }
        lag
    }

    /// Whether the newest commit gives its readers a warning. A recent commit would not show that: during a failover
    /// it is missing or old, and the query then reads a newer one.
    async fn is_surely_delayed(&self, commit: &mut MirrorCommit) -> bool {
        let newest = async { self.log_of(&commit.mirror).await?.newest(&|_| true).await };
        let Ok(Ok(record)) = timeout(ANSWER_WAIT, newest).await else { return false };
        commit.record = record;
        commit.doubt = self.engine().image().mirror_doubt(&commit.mirror);
        commit.is_delayed(self.engine().now())
    }

    async fn reach_present(&self, commit: &MirrorCommit, deadline: Instant) -> Result<(), String> {
        let progress = self.progress().ok_or(NO_ANSWER)?;
        progress.reach_present(&commit.name, deadline.saturating_duration_since(Instant::now())).await?;
        self.wait_for_markers(commit).await.map_err(|error| error.to_string())
    }

    /// A commit returns before its markers are written, and before its declarations are stored.
    async fn wait_for_markers(&self, commit: &MirrorCommit) -> Result<(), QueryCause> {
        if self.engine().image().mirror_doubt(&commit.mirror).is_some() {
            return Ok(());
        }
        let Some(record) = self.log_of(&commit.mirror).await?.newest(&|_| false).await? else { return Ok(()) };
        for table in &commit.tables {
            if let Some(stored) = record.tables.get(&table.name) {
                until_stable(&*self.open_table(&table.name).await?, stored.end).await?;
                self.engine().wait_for_image(|image| is_declared(image, &table.name, stored)).await;
            }
        }
        Ok(())
    }
}
