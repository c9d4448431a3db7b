//! SQL: runs statements, and reads the lines of their response while they arrive.

use futures_util::StreamExt as _;
use futures_util::stream::BoxStream;
use levada_api::{ApplySql, SqlLine, SqlPlan, SqlRequest, media};
use levada_boxed::boxed;
use reqwest::Method;
use reqwest::header::ACCEPT;

use crate::lines::Lines;
use crate::{Client, ClientError};

/// The lines of statements. Dropping it ends their query.
pub struct SqlResponse {
    client: Client,
    lines: BoxStream<'static, Result<SqlLine, ClientError>>,
    /// Whether a result has begun, and has not ended.
    is_in_result: bool,
}

impl Client {
    /// Runs statements. Returns when all but the last have run, and the last is planned.
    ///
    /// # Errors
    /// See [`ClientError`]. The problem of an error in the text has its `line`, `column` and `length`.
    pub async fn sql(&self, request: &SqlRequest) -> Result<SqlResponse, ClientError> {
        let request = self.request(Method::POST, &["v1", "sql"])?.header(ACCEPT, media::NDJSON).json(request);
        let lines = Lines::new(self.send(request).await?).into_values(self.clone(), SqlLine::from_json).fuse().boxed();
        Ok(SqlResponse { client: self.clone(), lines, is_in_result: false })
    }

    /// Makes the definitions of SQL equal to those of some files, or only plans that. It does not wait for a rebuild.
    pub async fn apply_sql(&self, request: &ApplySql) -> Result<SqlPlan, ClientError> {
        self.send_for_json(self.patient(Method::POST, &["v1", "sql", "apply"])?.json(request)).await
    }
}

impl SqlResponse {
    /// The next line, which is never a problem; none after the last one. The future may be dropped without a loss.
    ///
    /// # Errors
    /// If the query fails, or the response ends before the result does.
    #[boxed]
    pub async fn next(&mut self) -> Result<Option<SqlLine>, ClientError> {
        let line = self.lines.next().await.transpose()?;
        match line {
            Some(SqlLine::Problem { problem }) => return Err(ClientError::Refused { problem, retry_after: None }),
            Some(SqlLine::Columns(_)) => self.is_in_result = true,
            Some(SqlLine::End { .. }) => self.is_in_result = false,
            None if self.is_in_result => return Err(self.client.broken("the result has no end")),
            _ => {}
        }
        Ok(line)
    }
}

impl std::fmt::Debug for SqlResponse {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("SqlResponse").finish_non_exhaustive()
    }
}
