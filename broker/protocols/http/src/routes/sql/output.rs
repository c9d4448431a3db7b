//! The lines of a running query, as fast as the client's quota allows. Not here: how they are sent.

use levada_access::{Quota, QuotaExceeded};
use levada_api::{Problem, ReaderKind, SqlChunk};
use levada_model::{Principal, Timestamp};
use levada_queries::SqlLines;

use crate::problems::sql::{FieldsIn, problem};
use crate::readers::{LiveReader, Registration};
use crate::routes::throttle::{Throttle, pause};
use crate::state::AppState;

/// The output of statements. Dropping it ends their query.
pub(crate) struct QueryOutput {
    lines: SqlLines,
    throttle: Throttle,
    /// Whether the next chunk passes without a check of the quota.
    is_admitted: bool,
    registration: Option<Registration>,
}

impl QueryOutput {
    pub(in crate::routes) fn new(lines: SqlLines, throttle: Throttle) -> Self {
        Self { lines, throttle, is_admitted: false, registration: None }
    }

    /// For a request whose quota was checked before it ran. It learns at once what its statements have done.
    pub(super) fn admitted(self) -> Self {
        Self { is_admitted: true, ..self }
    }

    pub(super) fn is_push(&self) -> bool {
        self.lines.is_push()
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
        let topics = self.lines.topics().to_vec();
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
        let chunk = self.lines.next().await.transpose().map_err(|error| problem(error, FieldsIn::Json))?;
        self.is_admitted = false;
        Ok(chunk)
    }

    /// Returns if the query fails while its lines are not taken, for example because a permission is lost.
    pub(crate) async fn failure(&mut self) -> Problem {
        problem(self.lines.failure().await, FieldsIn::Json)
    }

    /// The quota for which the next lines wait.
    pub(super) fn paused_by(&self) -> Option<QuotaExceeded> {
        self.throttle.check(Quota::BytesOut).err().filter(|_| !self.is_admitted)
    }
}
