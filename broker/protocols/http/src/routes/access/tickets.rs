//! Tickets, which web pages get in the place of a token. Not here: their use (`sql`, `produce`, and the gate).

use std::sync::Arc;

use http::StatusCode;
use levada_api::strict::pointer_token;
use levada_api::{
    CreateTicket, CreateTicketQuery, CreateTicketWrite, CreatedTicket, ErrorCode, Problem, SecretText, echo,
};
use levada_engine::TicketScope;
use levada_model::limits::TICKET_LIFETIME_MS;
use levada_model::{TicketQuery, TicketRights, TicketWrite, TopicName};

use crate::problems::sql::{FieldsIn, problem};
use crate::problems::{invalid_field, topic_name};
use crate::request::{JsonBody, NoParams};
use crate::response::{Json, ProblemResponse};
use crate::state::{Caller, OpenBackend};

/// Create a ticket for a web page
///
/// A page of any origin sends it as `?ticket=`, with `fetch`, `EventSource` or a WebSocket. It reads its `topics`, runs its `queries`
/// by name, and stores values in the topics of its `writes`. It allows nothing else. It works at any node, and only while the caller has
/// these permissions. It ends with the caller's credential at the latest.
///
/// Each query is planned now, with `NULL` for the values of the page. An error in its text has `line`, `column` and `length`.
#[utoipa::path(post, path = "/v1/tickets", operation_id = "create_ticket", tag = "Access", request_body = CreateTicket,
    responses(
        (status = 201, description = "The ticket", body = CreatedTicket),
        (status = 400, description = "`sql-syntax`, or the request is malformed"),
        (status = 404, description = "`topic-not-found`, `module-not-found`"),
        (status = 422, description = "`invalid-field`, `invalid-sql`, `sql-too-large`"),
    ))]
pub(super) async fn create_ticket(
    OpenBackend(backend): OpenBackend,
    Caller(who): Caller,
    _: NoParams,
    JsonBody(request): JsonBody<CreateTicket>,
) -> Result<(StatusCode, Json<CreatedTicket>), ProblemResponse> {
    let lifetime_ms = request.lifetime_ms.unwrap_or(TICKET_LIFETIME_MS);
    let scope = scope(request)?;
    let TicketRights { queries, writes } = scope.rights.clone();
    // This checks the limits, so a request beyond them is rejected before any query is planned.
    let issued = backend.engine.create_ticket(&who, scope, lifetime_ms).await?;
    for (name, query) in &queries {
        let checked = backend.queries.check_ticket_query(&who, query).await;
        checked.map_err(|error| in_query(name, problem(error, FieldsIn::Json)))?;
    }
    // A ticket creates no topic. Only a topic that this node does not know needs the other nodes.
    for topic in writes.keys() {
        if backend.engine.describe_topic(&who, topic).is_err() {
            backend.engine.inspect_topic(&who, topic).await?;
        }
    }
    let ticket = CreatedTicket { ticket: SecretText(issued.secret.expose().to_owned()), expires_at: issued.expires.0 };
    Ok((StatusCode::CREATED, Json(ticket)))
}

fn scope(
    CreateTicket { topics, subject, queries, writes, lifetime_ms: _ }: CreateTicket,
) -> Result<TicketScope, Problem> {
    let mut scope = TicketScope { subject, ..TicketScope::default() };
    for (index, name) in topics.iter().enumerate() {
        scope.topics.push(topic(name, format!("/topics/{index}"))?);
    }
    for (name, sent) in queries {
        let query = query(sent).map_err(|problem| in_query(&name, problem))?;
        scope.rights.queries.insert(name, Arc::new(query));
    }
    for (name, CreateTicketWrite { key, headers }) in writes {
        let pointer = format!("/writes/{}", pointer_token(&name));
        let topic = topic(&name, pointer.clone())?;
        if topic.is_internal() {
            return Err(invalid_field(pointer, "the topic is one of the broker's own"));
        }
        scope.rights.writes.insert(topic, Arc::new(TicketWrite { key, headers }));
    }
    Ok(scope)
}

fn topic(name: &str, pointer: String) -> Result<TopicName, Problem> {
    TopicName::new(name).map_err(|error| topic_name(&error).at(pointer, error.to_string()))
}

/// A value is null exactly where the page fills it. So a wrong position, or a variable without a value, opens no other user's rows.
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
