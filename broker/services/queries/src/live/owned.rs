//! A live run without a task and without viewers. Its owner, a materialized view, decides when it computes.

use std::sync::Arc;

use levada_processors::FlawedValues;
use levada_sql::syntax::Statement;
use levada_threads::boxed;

use super::{Audience, LiveQuery};
use crate::error::QueryCause;
use crate::live_run::{LiveMember, LiveRuns, Present};
use crate::prepared::PreparedQuery;
use crate::query::{Extent, prepare, request_hash};
use crate::request_context::RequestContext;
use crate::service::QueryService;

/// A run whose rows only the memory of a query limits. A version has only the warnings of its computation.
pub(crate) struct OwnedRun {
    query: Box<LiveQuery>,
    member: LiveMember,
}

impl OwnedRun {
    /// Plans a live statement.
    #[boxed]
    pub(crate) async fn open(
        service: &Arc<QueryService>,
        context: &RequestContext,
        statement: &Arc<Statement>,
    ) -> Result<Self, QueryCause> {
        service.engine.catch_up().await?;
        let prepared = Arc::new(PreparedQuery { is_materialized: true, ..prepare(service, context, statement).await? });
        // No other request finds the run, because no list of the service has it.
        let member =
            LiveRuns::default().join(request_hash(service, context), &context.who, &prepared, service.engine.now());
        let context = context.again_for(context.who.clone());
        Ok(Self { query: LiveQuery::new(service, &member.run, context, statement, Audience::Topic)?, member })
    }

    /// The version with all writes before this call. It computes only if the result may have changed. An error ends the
    /// run.
    #[boxed]
    pub(crate) async fn present(&mut self) -> Result<Present, QueryCause> {
        self.member.sync();
        self.query.update().await?;
        self.member.next_version(None).await
    }

    /// Returns which rows the present version has, or `None` if nothing was computed since the last call.
    pub(crate) fn take_extent(&mut self) -> Option<Extent> {
        self.query.extent.take()
    }

    /// Whose rows the warnings of the present version concern.
    pub(crate) fn flawed_values(&self) -> &FlawedValues {
        &self.query.flawed_values
    }

    /// Lets the next computation give all rows.
    pub(crate) fn forget_groups(&mut self) {
        self.query.kept = None;
    }

    /// Returns when the result may have changed. The future may be dropped.
    pub(crate) async fn until_due(&mut self) {
        self.query.until_due().await;
    }

    /// The plan of the present version.
    pub(crate) fn prepared(&self) -> &Arc<PreparedQuery> {
        &self.query.prepared
    }

    /// The number of records that all its computations have read.
    pub(crate) fn read(&self) -> u64 {
        self.query.counts.read
    }
}
