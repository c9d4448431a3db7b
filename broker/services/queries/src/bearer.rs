//! The named queries of tickets. Such a query runs like any other, as the ticket's maker, and its bearer gets only
//! [`BearerLines`].
//!
//! Not here: how a ticket is made (`levada_engine`).

mod cursor;
mod error;
mod lines;

use std::sync::Arc;

use levada_api::{NamedQuery, SqlRequest};
use levada_model::{DenialCause, Denied, Operation, Principal, Resource, TicketQuery, Warning};
use levada_sql::SqlError;
use levada_sql::limits::SQL_INTERVAL_MS_MAX;
use levada_sql::syntax::{check_text_to_store, parse_statements};
use levada_threads::boxed;
use serde_json::value::RawValue;

use crate::error::{QueryCause, QueryError};
use crate::request_context::{RequestContext, check_fields};
use crate::service::QueryService;
pub use error::BearerError;
pub use lines::BearerLines;

/// The values of `interval_ms` for a page. Each one has its own shared run, so a page must not choose freely.
const INTERVALS_MS: [u64; 10] = [0, 100, 200, 500, 1_000, 5_000, 15_000, 60_000, 600_000, SQL_INTERVAL_MS_MAX];

impl QueryService {
    /// Plans the query of a new ticket, with `NULL` for the values of the page, and checks that `who` may run it, and
    /// that the bearer learns nothing of the rows that it excludes. Returns what is probably a mistake in the query.
    ///
    /// # Errors
    /// See [`QueryCause`].
    #[boxed]
    pub async fn check_ticket_query(&self, who: &Principal, query: &TicketQuery) -> Result<Vec<Warning>, QueryError> {
        self.plan_ticket_query(who, query).await.map_err(|cause| QueryError::in_text(cause, &query.sql, false))
    }

    /// Runs a query that the ticket of `who` names.
    ///
    /// # Errors
    /// See [`BearerError`].
    #[boxed]
    pub async fn run_named(self: &Arc<Self>, who: &Principal, request: NamedQuery) -> Result<BearerLines, BearerError> {
        let NamedQuery { name, params, interval_ms, cursor } = request;
        let Some((maker, query)) = who.ticket_query(&name) else {
            self.engine.access().reject(Denied::new(who, Operation::Read, Resource::Cluster, DenialCause::Ticket));
            return Err(BearerError::NoQuery(name));
        };
        let expected = query.params.iter().filter(|value| value.is_none()).count();
        if params.len() != expected {
            let reason = format!("it has {} values, and the ticket leaves {expected} to the page", params.len());
            return Err(BearerError::shown(QueryCause::Field { field: "params", reason }));
        }
        let interval_ms = Some(rounded_interval(interval_ms.unwrap_or(0)));
        let mut request = SqlRequest { interval_ms, ..request_of(&query, params) };
        let image = self.engine.image();
        let key = image.access.settings.ticket_key.as_ref().expect("the key of tickets is never removed");
        let secret = key.query_secret(who.as_str(), &request.sql, request.params.iter().map(|value| value.get()));
        if let Some(cursor) = cursor {
            request.cursor = Some(cursor::open(&secret, &cursor).ok_or_else(BearerError::invalid_cursor)?);
            request.from = None;
        }
        let lines = self.run_request(context_of(maker, &query, request), true).await;
        let lines = lines.map_err(|error| BearerError::of_query(error, &query.sql))?;
        Ok(BearerLines::new(lines, name, query, secret))
    }

    async fn plan_ticket_query(&self, who: &Principal, query: &TicketQuery) -> Result<Vec<Warning>, QueryCause> {
        let context = context_of(who, query, request_of(query, Vec::new()));
        check_text_to_store(&query.sql)?;
        let mut statements = parse_statements(&query.sql)?;
        if statements.len() != 1 || !statements[0].is_query() {
            let span = statements
                .iter()
                .rfind(|statement| !statement.is_query())
                .or(statements.last())
                .map(|statement| statement.span);
            return Err(SqlError::invalid(span.unwrap_or_default(), "a query of a ticket is exactly one SELECT").into());
        }
        check_fields(&context.request, &statements)?;
        crate::query::check(self, &context, &Arc::new(statements.remove(0))).await
    }
}

/// The next of [`INTERVALS_MS`]. A value beyond all of them stays, and is rejected later.
fn rounded_interval(ms: u64) -> u64 {
    INTERVALS_MS.into_iter().find(|step| *step >= ms).unwrap_or(ms)
}

fn context_of(who: &Principal, query: &TicketQuery, request: SqlRequest) -> RequestContext {
    let page_params = (0..query.params.len()).filter(|index| query.params[*index].is_none()).collect();
    RequestContext { page_params: Some(page_params), ..RequestContext::new(who, request) }
}

/// The request with the ticket's values, and those of the page in the gaps. A missing one is `NULL`.
fn request_of(query: &TicketQuery, of_page: Vec<Box<RawValue>>) -> SqlRequest {
    let mut of_page = of_page.into_iter();
    let params = query.params.iter().map(|value| match value {
        Some(text) => RawValue::from_string(text.clone()).expect("the broker has signed only JSON"),
        None => of_page.next().unwrap_or_default(),
    });
    SqlRequest {
        params: params.collect(),
        from: query.from.clone(),
        idle_ms: query.idle_ms,
        ..SqlRequest::new(&query.sql)
    }
}
