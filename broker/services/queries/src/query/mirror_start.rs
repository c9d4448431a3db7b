//! What a bounded query, a push query or a look-up learns from its mirrors before it responds. Not here: the same for
//! a live query (`live`).

use std::time::Duration;

use levada_metadata::Image;
use levada_model::{Principal, TopicName, Warning};
use tokio::time::Instant;

use crate::error::QueryCause;
use crate::mirrors::{Commits, MirrorLag};
use crate::prepared::PreparedQuery;
use crate::service::QueryService;

/// The least time that processors get after a slow mirror. Without a wait, none could report that it is done.
const PROCESSORS_WAIT_MIN: Duration = Duration::from_millis(100);

/// The commits and warnings of the mirrors at the start of a query. It is empty for a query without mirrors.
#[derive(Clone, Default)]
pub(crate) struct MirrorStart {
    pub(super) commits: Commits,
    /// Whether another query has given values at these commits, so that this one must not take later ones.
    pub(super) is_pinned: bool,
    pub(super) warnings: Vec<Warning>,
    /// The mirror for which the wait has timed out.
    pub(super) lag: Option<Box<MirrorLag>>,
    lag_warning: Option<Warning>,
    waited: Duration,
}

impl MirrorStart {
    /// Waits for the earlier commits of the databases. The caller has checked the permissions.
    pub(super) async fn new(
        service: &QueryService,
        who: &Principal,
        prepared: &PreparedQuery,
    ) -> Result<Self, QueryCause> {
        let mirror_start = Self::reach(service, who, Some(&prepared.image), &prepared.topics, prepared.wait).await?;
        Ok(Self { is_pinned: !prepared.memberships.is_empty(), ..mirror_start })
    }

    /// Waits for the earlier commits of the mirrors of some topics. A reader of records needs no declaration, and so
    /// passes no `planned` metadata.
    pub(crate) async fn reach(
        QueryService { mirrors, .. }: &QueryService,
        who: &Principal,
        planned: Option<&Image>,
        topics: &[TopicName],
        wait: Duration,
    ) -> Result<Self, QueryCause> {
        let began = Instant::now();
        let lag = mirrors.wait(topics, wait).await;
        let commits = mirrors.fix(who, planned, topics, &Commits::default()).await?;
        // An old commit has its own warning. But a newer commit, which still lacks rows, may have followed the wait.
        let lag = lag.filter(|lag| !mirrors.is_read_at_old_commit(lag, &commits));
        Ok(Self {
            warnings: mirrors.warnings(who, &commits).await,
            lag_warning: lag.as_ref().map(|lag| mirrors.lag_warning(who, lag)),
            lag: lag.map(Box::new),
            waited: if commits.is_empty() { Duration::ZERO } else { began.elapsed() },
            is_pinned: false,
            commits,
        })
    }

    /// Keeps the same commits for a later plan of the query.
    pub(super) async fn for_plan(
        self,
        service: &QueryService,
        who: &Principal,
        prepared: &PreparedQuery,
    ) -> Result<Self, QueryCause> {
        let commits = service.mirrors.fix(who, Some(&prepared.image), &prepared.topics, &self.commits).await?;
        Ok(Self { commits, ..self })
    }

    pub(crate) fn all_warnings(&self) -> impl Iterator<Item = &Warning> {
        self.warnings.iter().chain(&self.lag_warning)
    }

    /// What is left of the wait for writers.
    pub(crate) fn rest_of(&self, wait: Duration) -> Duration {
        wait.saturating_sub(self.waited).max(wait.min(PROCESSORS_WAIT_MIN))
    }
}
