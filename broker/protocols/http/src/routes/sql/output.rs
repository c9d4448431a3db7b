//! The lines of a running query, as fast as the client's quota allows. Not here: how they are sent.

use std::sync::Arc;

use levada_access::{Quota, QuotaExceeded};
use levada_api::{NamedQuery, Problem, ReaderKind, SqlChunk, SqlRequest};
use levada_model::{Principal, Timestamp};
use levada_queries::{BearerLines, QueryService, SqlLines};

use crate::problems::sql::{FieldsIn, for_bearer, problem};
use crate::readers::{LiveReader, Registration};
use crate::routes::throttle::{Throttle, pause};
use crate::state::AppState;

/// The output of statements. Dropping it ends their query.
pub(crate) struct QueryOutput {
    lines: QueryLines,
    throttle: Throttle,
    /// Whether the next chunk passes without a check of the quota.
    is_admitted: bool,
    registration: Option<Registration>,
}

/// A query that a client asks for.
pub(in crate::routes) enum QueryRequest {
    /// A query whose text the client sends.
    Own(SqlRequest),
    /// A query that is named in the client's ticket.
    Named(NamedQuery),
}

/// The lines for a client.
pub(in crate::routes) enum QueryLines {
    /// The lines of statements that the client has sent.
    Own(Box<SqlLines>),
    /// The lines of a query that the client's ticket names.
    Named(Box<BearerLines>),
}

impl QueryOutput {
    pub(in crate::routes) fn new(lines: QueryLines, throttle: Throttle) -> Self {
        Self { lines, throttle, is_admitted: false, registration: None }
    }

    /// Marks a request whose quota was checked before it ran, so the results of its statements are sent at once.
    pub(super) fn admitted(self) -> Self {
        Self { is_admitted: true, ..self }
    }

    pub(super) fn is_push(&self) -> bool {
        self.lines.query().is_push()
    }

    pub(in crate::routes) fn is_live(&self) -> bool {
        self.lines.is_live()
    }

    /// See [`SqlLines::is_synced`].
    pub(in crate::routes) fn is_synced(&self) -> bool {
        self.lines.query().is_synced()
    }

    /// See [`SqlLines::sync`].
    pub(in crate::routes) fn sync(&mut self) {
        match &mut self.lines {
            QueryLines::Own(lines) => lines.sync(),
            QueryLines::Named(lines) => lines.sync(),
        }
    }

    /// Checks that the renewed ticket of `who` still allows the query.
    pub(in crate::routes) fn check_ticket(&self, who: &Principal) -> Result<(), Problem> {
        let QueryLines::Named(lines) = &self.lines else { return Ok(()) };
        lines.check_ticket(who).map_err(|error| for_bearer(error, FieldsIn::Json))
    }

    /// Lists the query among the readers of its topics.
    pub(crate) fn register(
        &mut self,
        state: &AppState,
        who: &Principal,
        kind: ReaderKind,
        client: String,
        since: Timestamp,
    ) {
        let topics = self.lines.query().topics().to_vec();
        if !topics.is_empty() {
            self.registration = Some(state.readers().register(LiveReader {
                topics,
                kind,
                who: who.clone(),
                is_query: true,
                client,
                since,
                filter: None,
            }));
        }
    }

    /// The next lines; none after the last one. The future may be dropped. The caller counts their bytes.
    ///
    /// # Errors
    /// Why the query has ended.
    pub(crate) async fn next(&mut self) -> Result<Option<SqlChunk>, Problem> {
        while let Some(exceeded) = self.paused_by() {
            tokio::select! {
                () = pause(exceeded) => {}
                problem = self.failure() => return Err(problem),
            }
        }
        let chunk = match &mut self.lines {
            QueryLines::Own(lines) => lines.next().await.transpose().map_err(|error| problem(error, FieldsIn::Json))?,
            QueryLines::Named(lines) => {
                lines.next().await.transpose().map_err(|error| for_bearer(error, FieldsIn::Json))?
            }
        };
        self.is_admitted = false;
        Ok(chunk)
    }

    /// Returns if the query fails while its lines are not taken, for example because a permission is lost.
    pub(crate) async fn failure(&mut self) -> Problem {
        match &mut self.lines {
            QueryLines::Own(lines) => problem(lines.failure().await, FieldsIn::Json),
            QueryLines::Named(lines) => for_bearer(lines.failure().await, FieldsIn::Json),
        }
    }

    /// The quota for which the next lines wait.
    pub(super) fn paused_by(&self) -> Option<QuotaExceeded> {
        let exceeded = self.throttle.check(Quota::BytesOut).err();
        if self.is_admitted { None } else { exceeded }
    }
}

impl QueryLines {
    /// Starts a query that changes nothing.
    ///
    /// # Errors
    /// When the query cannot start.
    pub(in crate::routes) async fn start(
        queries: &Arc<QueryService>,
        who: &Principal,
        request: QueryRequest,
        fields: FieldsIn,
    ) -> Result<Self, Problem> {
        Ok(match request {
            QueryRequest::Own(request) => {
                Self::Own(queries.query(who, request).await.map_err(|error| problem(error, fields))?.into())
            }
            QueryRequest::Named(request) => {
                Self::Named(queries.run_named(who, request).await.map_err(|error| for_bearer(error, fields))?.into())
            }
        })
    }

    pub(in crate::routes) fn is_live(&self) -> bool {
        self.query().is_live()
    }

    /// The query, for questions about its kind, its topics and its last `sync`.
    fn query(&self) -> &SqlLines {
        match self {
            Self::Own(lines) => lines,
            Self::Named(lines) => lines.query_lines(),
        }
    }
}
