//! Tickets, which web pages get in the place of a token. Not here: their use (`sql`, `produce`, and the gate).

use std::sync::Arc;

use axum::Extension;
use http::StatusCode;
use levada_access::QuotaExceeded;
use levada_api::strict::pointer_token;
use levada_api::{
    CreateTicket, CreateTicketQuery, CreateTicketWrite, CreatedTicket, ErrorCode, Problem, SecretText, TicketWarning,
    echo,
};
use levada_engine::{Engine, TicketScope};
use levada_model::limits::{TICKET_LIFETIME_MS, TICKET_SUBJECT_BYTES_MAX};
use levada_model::{Login, Principal, TicketQuery, TicketRights, TicketSubject, TicketWrite};

use crate::problems::access::quota_exceeded;
use crate::problems::sql::{FieldsIn, problem};
use crate::problems::{invalid_field, topic_at};
use crate::request::{JsonBody, NoParams};
use crate::response::{Json, ProblemResponse};
use crate::state::{BackendCall, NeedsReserve};

/// Create a scoped, short-lived token (ticket) for a web page
///
/// A page on any origin can send the ticket as `?ticket=`, with `fetch`, `EventSource` or a WebSocket. The bearer can
/// read the topics in `topics`, run the queries in `queries` by name, and write values to the topics in `writes`. The
/// ticket allows nothing else. It works on every node, but only as long as the caller still has these permissions, and
/// it never outlives the caller's own credential.
///
/// The broker validates each query by planning it, with `NULL` in place of the values that the page will supply. An
/// error in the SQL has the fields `line`, `column` and `length`. The response's `warnings` field lists probable
/// mistakes in valid queries. Log these warnings, because the page never receives them.
#[utoipa::path(post, path = "/v1/tickets", operation_id = "create_ticket", tag = "Access", request_body = CreateTicket,
    responses(
        (status = 201, description = "The ticket", body = CreatedTicket),
        (status = 400, description = "`sql-syntax`, or the request is malformed"),
        (status = 404, description = "`topic-not-found`, `module-not-found`"),
        (status = 422, description = "`invalid-field`, `invalid-sql`, `sql-too-large`"),
    ))]
pub(super) async fn create_ticket(
    BackendCall(backend, who): BackendCall,
    _: NoParams,
    needs_reserve: Option<Extension<NeedsReserve>>,
    body: Result<JsonBody<CreateTicket>, ProblemResponse>,
) -> Result<(StatusCode, Json<CreatedTicket>), ProblemResponse> {
    if let Some(Extension(NeedsReserve(exceeded))) = needs_reserve {
        let subject = body.as_ref().ok().and_then(|JsonBody(request)| paying_subject(request));
        let admitted = subject.map_or(Err(exceeded), |subject| admit_for_subject(&backend.engine, &who, &subject));
        admitted.map_err(|exceeded| quota_exceeded(&exceeded))?;
    }
    let JsonBody(request) = body?;
    let lifetime_ms = request.lifetime_ms.unwrap_or(TICKET_LIFETIME_MS);
    let scope = scope(request)?;
    let TicketRights { queries, writes } = scope.rights.clone();
    // This checks the limits, so a request beyond them is rejected before any query is planned.
    let issued = backend.engine.create_ticket(&who, scope, lifetime_ms).await?;
    let mut warnings = Vec::new();
    for (name, query) in &queries {
        let checked = backend.queries.check_ticket_query(&who, query).await;
        let found = checked.map_err(|error| in_query(name, problem(error, FieldsIn::Json)))?;
        warnings.extend(found.iter().map(|warning| TicketWarning {
            query: name.clone(),
            detail: warning.to_string(),
            code: Some(warning.code),
        }));
    }
    // A ticket creates no topic. Only a topic that this node does not know needs the other nodes.
    for topic in writes.keys() {
        if backend.engine.describe_topic(&who, topic).is_err() {
            backend.engine.inspect_topic(&who, topic).await?;
        }
    }
    let ticket = SecretText(issued.secret.expose().to_owned());
    Ok((StatusCode::CREATED, Json(CreatedTicket { ticket, expires_at: issued.expires.0, warnings })))
}

/// The subject whose part of the reserve a request may use. All tickets that are their own subjects share one part,
/// because each of them would look quiet.
fn paying_subject(request: &CreateTicket) -> Option<String> {
    match &request.subject {
        Some(name) => (name.len() <= TICKET_SUBJECT_BYTES_MAX).then(|| name.clone()),
        None if request.queries.is_empty() && request.writes.is_empty() => None,
        None => Some(TicketSubject::own_name(0)),
    }
}

/// Counts a request of `who` as if a page of this subject had sent it.
fn admit_for_subject(engine: &Engine, who: &Principal, subject: &str) -> Result<(), QuotaExceeded> {
    let login = Login { ticket_subject: Some(subject.into()), ..who.read_login(Login::clone) };
    engine.meter(&Principal::new(who.as_str(), login, who.source().clone())).admit_request()
}

fn scope(
    CreateTicket { topics, subject, queries, writes, lifetime_ms: _ }: CreateTicket,
) -> Result<TicketScope, Problem> {
    let mut scope = TicketScope { subject, ..TicketScope::default() };
    for (index, name) in topics.iter().enumerate() {
        scope.topics.push(topic_at(name, &format!("/topics/{index}"))?);
    }
    for (name, sent) in queries {
        let query = query(sent).map_err(|problem| in_query(&name, problem))?;
        scope.rights.queries.insert(name, Arc::new(query));
    }
    for (name, CreateTicketWrite { key, headers }) in writes {
        let pointer = format!("/writes/{}", pointer_token(&name));
        let topic = topic_at(&name, &pointer)?;
        if topic.is_internal() {
            return Err(invalid_field(pointer, "the topic is one of the broker's own"));
        }
        scope.rights.writes.insert(topic, Arc::new(TicketWrite { key, headers }));
    }
    Ok(scope)
}

/// A value is null exactly where the page fills it. So a wrong position, or a variable without a value, opens no other
/// user's rows.
fn query(
    CreateTicketQuery { sql, params, page_params, from, idle_ms }: CreateTicketQuery,
) -> Result<TicketQuery, Problem> {
    let is_in_params = page_params.iter().all(|position| (1..=params.len()).contains(&(*position as usize)));
    if !is_in_params || !page_params.is_sorted_by(|before, after| before < after) {
        let rule = format!(
            "expected ascending positions in params, which has {} values; the first position is 1",
            params.len()
        );
        return Err(invalid_field("/page_params", rule));
    }
    let values = params.iter().zip(1..).map(|(value, position)| {
        let rule = match (value.get(), page_params.binary_search(&position).is_ok()) {
            ("null", true) => return Ok(None),
            ("null", false) => format!("the value is null: give a value, or add {position} to page_params"),
            (_, true) => format!("page_params leaves position {position} to the page: expected null"),
            (text, false) => return Ok(Some(text.to_owned())),
        };
        Err(invalid_field(format!("/params/{}", position - 1), rule))
    });
    Ok(TicketQuery { sql, params: values.collect::<Result<_, _>>()?, from, idle_ms })
}

/// Names the query in a problem, whose pointers begin at that query.
fn in_query(name: &str, mut problem: Problem) -> Problem {
    let name = echo(name);
    if matches!(problem.code, ErrorCode::SqlSyntax | ErrorCode::InvalidSql | ErrorCode::SqlTooLarge) {
        let detail = problem.detail.clone();
        problem = problem.at("/sql", detail);
    }
    for error in &mut problem.errors {
        error.pointer = format!("/queries/{}{}", pointer_token(&name), error.pointer);
    }
    problem.detail = format!("query {name}: {}", problem.detail);
    problem
}
