//! The ways to run the query of a case.

use levada_harness::me;
use levada_queries::{QueryCause, QueryError};
use levada_sql::SqlErrorKind;
use serde_json::Value;

use super::notation::Statement;
use crate::support::{Node, rows_of, warnings_of};

#[derive(Clone, Copy, Debug, PartialEq)]
pub(super) enum Way {
    Once,
    Live,
    View,
    Stored,
}

#[derive(Debug)]
pub(super) enum Outcome {
    Rows { rows: Vec<Value>, warnings: Vec<String> },
    Error(String),
}

impl Way {
    /// None if the query can be stored neither as a table nor as a stream.
    pub(super) async fn run(self, node: &Node, statement: &Statement) -> Option<Outcome> {
        let lines = match self {
            Self::Once => node.try_sql(&me(), statement.request(&statement.sql)).await,
            Self::Live => first_version(node, statement).await,
            Self::View => through_topic(node, "MATERIALIZED VIEW", statement).await,
            Self::Stored => match through_topic(node, "TABLE", statement).await {
                Err(error) if is_rejection(&error) => match through_topic(node, "STREAM", statement).await {
                    Err(error) if is_rejection(&error) => return None,
                    as_stream => as_stream,
                },
                as_table => as_table,
            },
        };
        Some(Outcome::of(lines))
    }
}

impl Outcome {
    pub(super) fn of(lines: Result<Vec<Value>, QueryError>) -> Self {
        let lines = match lines {
            Ok(lines) => lines,
            Err(error) => return Self::Error(error.to_string()),
        };
        let of_versions = lines.iter().filter_map(|line| line["warnings"].as_array()).flatten();
        let warnings = warnings_of(&lines).into_iter().chain(of_versions.filter_map(Value::as_str));
        Self::Rows {
            rows: rows_of(&lines).iter().map(|row| row.get("v").unwrap_or(row).clone()).collect(),
            warnings: warnings.map(str::to_owned).collect(),
        }
    }
}

async fn first_version(node: &Node, statement: &Statement) -> Result<Vec<Value>, QueryError> {
    let mut subscription = node.try_subscribe(&me(), statement.request(&format!("LIVE {}", statement.sql))).await?;
    let mut lines: Vec<Value> = Vec::new();
    while lines.last().is_none_or(|line| line["type"] != "caught_up") {
        lines.push(subscription.next().await.expect("a live query has no end")?);
    }
    Ok(lines)
}

/// The lines of `CREATE`, and those of a query of its result.
async fn through_topic(node: &Node, kind: &str, statement: &Statement) -> Result<Vec<Value>, QueryError> {
    let create = statement.request(&format!("CREATE {kind} result AS {}", statement.sql));
    let mut lines = node.try_sql(&me(), create).await?;
    lines.extend(node.sql("SELECT * FROM result").await);
    node.sql(&format!("DROP {kind} result DELETE TOPIC")).await;
    Ok(lines)
}

/// Whether the planner rejects the query itself. A taken name or wrong syntax is a fault of the case.
fn is_rejection(error: &QueryError) -> bool {
    let QueryCause::Sql(cause) = &error.cause else { return false };
    matches!(cause.kind, SqlErrorKind::Invalid | SqlErrorKind::TooLarge)
}
