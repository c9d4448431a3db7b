//! `/v1/sql`: statements, queries, and the declarative apply of files. The dry run of a schema is here too, because it
//! knows their columns.
//!
//! Not here: what they do (`levada_queries`), queries through the WebSocket (`ws`), and look-ups (`read`).

mod csv;
mod output;
mod response;

use axum::extract::{FromRequest as _, Request, State};
use axum::response::{IntoResponse, Response};
use http::{HeaderMap, StatusCode};
use levada_access::Quota;
use levada_api::media::{CSV, EVENT_STREAM, JSON, NDJSON, SQL};
use levada_api::{
    ApplySql, DryRunSchema, ErrorCode, NamedQuery, Problem, ReaderKind, SchemaDryRun, SqlLineFields, SqlPlan,
    SqlRequest, SqlResult,
};
use levada_engine::Acks;
use levada_input_formats::{Door, decode_document};
use levada_model::{HeldBytes, Principal};
use levada_queries::SqlWriteOptions;
use levada_sql::limits::{SQL_WAIT_MS, SQL_WAIT_MS_MAX};
use levada_threads::{CpuWork, run_for};
use sha2::{Digest, Sha256};
use utoipa::IntoParams;

use csv::Completeness;
pub(super) use output::{QueryLines, QueryOutput, QueryRequest};
use response::{END_ID, Framing};

use crate::backend::Backend;
use crate::openapi::{ApiRouter, operation};
use crate::problems::sql::{FieldsIn, of_files, problem};
use crate::problems::transactions;
use crate::request::{
    BodyBytes, JsonBody, NoParams, Params, SchemaSubjectPath, accepts, content_type, is_json, last_event_id, read_json,
    unsupported_media_type, user_agent,
};
use crate::response::{Json, ProblemResponse};
use crate::routes::produce::options::{Endpoint, WriteOptions};
use crate::routes::throttle::{ReadQuota, Throttle};
use crate::state::{AppState, BackendCall};

/// The routes of this module.
pub(super) fn routes() -> ApiRouter {
    ApiRouter::default()
        .route(operation!(dry_run))
        .route(operation!(apply))
        .require_json()
        .route(operation!(run_sql))
        .route(operation!(run_query))
}

/// The fields of a request beside its text.
#[derive(IntoParams)]
#[into_params(parameter_in = Query)]
#[expect(dead_code, reason = "it describes the parameters in the OpenAPI document")]
struct FieldParams {
    /// A JSON array with a value for each `?`
    params: Option<String>,
    /// Where to start reading streams: `earliest`, `latest`, `time:MS`, `time:DATE` or `tail:N`
    from: Option<String>,
    /// The idle timeout. After this many milliseconds without records, stream time follows the wall clock, so that
    /// windows close
    #[param(minimum = 1)]
    idle_ms: Option<u64>,
    /// How long to wait for the processors that write to the query's sources to catch up; default 5000, maximum 60000
    wait_ms: Option<u64>,
    /// Throttle the output to at most one change per key in this many milliseconds; default 0
    interval_ms: Option<u64>,
    /// The `cursor` from a `progress` line. The query resumes from that position
    cursor: Option<String>,
}

/// The parameters of a response as CSV.
#[derive(IntoParams)]
#[into_params(parameter_in = Query)]
#[expect(dead_code, reason = "it describes the parameters in the OpenAPI document")]
struct CsvParams {
    /// CSV only: return the rows even if the result may be missing records or values
    allow_incomplete: Option<bool>,
}

/// The form of a response.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Form {
    Lines(Framing),
    Csv(Completeness),
}

/// Run SQL statements
///
/// The broker parses all statements first, and then runs them in order. Only the last statement may return rows. If a
/// statement fails after an earlier one has run, the error's `effect` is `partial`. An error in the SQL has the fields
/// `line`, `column` and `length`.
///
/// The response begins once the last statement is planned. It has a `done` line for each statement that returns no
/// rows, followed by the lines of the result, from `columns` to `end` or `problem`. A push query (`EMIT CHANGES`) runs
/// until it reaches its `LIMIT`, or until the client closes the connection.
///
/// A statement with `RETURNING` has a `done` line, followed by the changed rows as a result.
///
/// By default, the lines are sent as NDJSON. With `Accept: application/json`, they are collected in one object.
/// `Accept: text/event-stream` and `Accept: text/csv` work as for `GET /v1/sql`.
///
/// You can also send the bare SQL as the body, with the media type `application/sql`. The other fields then become
/// query parameters, as for `GET /v1/sql`, and so does `strict_changes`.
///
/// The bearer of a ticket (a scoped, short-lived token) can run one of the ticket's named queries, using the JSON
/// fields `name`, `params`, `cursor` and `interval_ms`.
#[utoipa::path(post, path = "/v1/sql", operation_id = "run_sql", tag = "SQL",
    params(
        CsvParams,
        ("Idempotency-Key" = Option<String>, Header, description = "Apply each `INSERT … VALUES`, `UPDATE` and \
            `DELETE` only once, even if the request is retried. An `UPDATE` must select at most one row, and be the \
            request's only change. A `DELETE` that does not name its keys, and an `INSERT` with `ON CONFLICT`, must be \
            the last change. Not with `DELETE … RETURNING`", min_length = 1,
            max_length = 255),
        ("Transaction" = Option<String>, Header, description = "Store the rows of `INSERT … VALUES`, and the \
            tombstones of a `DELETE` that names its keys, in this transaction. Any other change is rejected, as is \
            `ON CONFLICT`. Not with `Idempotency-Key`"),
        ("Expected-Offset" = Option<u64>, Header, description = "Run one `INSERT … VALUES`, or one `DELETE` that names \
            its keys, only if this is the next offset of the topic's only partition. Any other change is rejected"),
    ),
    request_body(content((SqlRequest = "application/json"), (String = "application/sql"))),
    responses(
        (status = 200, description = "The lines of the result", content(
            (SqlResult = "application/json"),
            (SqlLineFields = "application/x-ndjson"),
            (String = "text/event-stream"),
            (String = "text/csv"),
        )),
        (status = 400, description = "`sql-syntax`, `invalid-cursor`, or the request is malformed"),
        (status = 404, description = "`module-not-found`, `topic-not-found`, `processor-not-found`, \
            `transaction-not-found`"),
        (status = 409, description = "`sql-name-conflict`, `processor-state-conflict`, `processors-full`, \
            `incompatible-schema`, `transaction-ended`"),
        (status = 412, description = "The expected offset is not the next offset"),
        (status = 422, description = "`invalid-sql`, `sql-too-large`, `incomplete-result`, `suspicious-change`, \
            `invalid-field`, or a record or a topic is invalid"),
    ))]
async fn run_sql(
    State(state): State<AppState>,
    BackendCall(backend, who): BackendCall,
    mut params: Params,
    request: Request,
) -> Result<Response, ProblemResponse> {
    let headers = request.headers().clone();
    let is_text = content_type(&headers).is_some_and(|media| media == SQL);
    let mut fields = is_text.then(|| read_fields(&mut params)).transpose()?;
    if let Some(fields) = &mut fields {
        fields.strict_changes = params.flag("strict_changes")?;
    }
    let form = read_form(params, &headers)?;
    if !is_text && !is_json(&headers) {
        return Err(unsupported_media_type(&headers, &[JSON, SQL]).into());
    }
    // An `INSERT` has its records in the text.
    let request = Throttle::admit_body(&backend.engine, &who, request)?;
    Throttle::admit(&backend.engine, &who, Quota::BytesOut)?;
    if who.subject().is_some() {
        if is_text {
            return Err(Problem::new(
                ErrorCode::Denied,
                "with POST, a ticket runs only its named queries: send JSON with a name",
            )
            .into());
        }
        let (request, (_held, _)) = read_json(request, &state, |body| levada_api::strict::from_json(body)).await?;
        let lines = QueryLines::start(&backend.queries, &who, QueryRequest::Named(request), FieldsIn::Json).await?;
        return respond(&state, &backend, &who, &headers, form, lines).await;
    }
    let (request, _held) = match fields {
        Some(fields) => read_text(request, &state).await.map(|(sql, held)| (SqlRequest { sql, ..fields }, held))?,
        None => {
            let (request, (held, _)) = read_json(request, &state, |body| levada_api::strict::from_json(body)).await?;
            (request, held)
        }
    };
    let fields = if is_text { FieldsIn::Url } else { FieldsIn::Json };
    let lines = match form {
        Form::Lines(_) => {
            let options = read_write_options(&backend, &who, &headers, &request).await?;
            backend.queries.run_with(&who, request, options).await
        }
        Form::Csv(_) => backend.queries.query(&who, request).await,
    };
    let lines = QueryLines::Own(lines.map_err(|error| problem(error, fields))?.into());
    respond(&state, &backend, &who, &headers, form, lines).await
}

/// Run a read-only SQL query
///
/// This operation accepts one `SELECT` and never changes anything, so a web page can call it with `EventSource`, using
/// a ticket (a scoped, short-lived token) for the query's topics. The response has the same lines as that of
/// `POST /v1/sql`.
///
/// With `name`, the broker runs the query of that name from the request's ticket. `params` then contains only the
/// values that the ticket lets the page choose. The response reveals nothing about other rows: its lines omit `read`,
/// `lag` and `skipped`, and warnings and most errors have a fixed message.
///
/// With `Accept: text/event-stream`, each line is sent as an unnamed Server-Sent Event. The named events are
/// `heartbeat` and `problem`, which ends the stream. A `progress` line has its cursor as the event's `id`.
/// `Last-Event-ID` resumes from that cursor, and takes precedence over `from` and `cursor`. Without a cursor, the query
/// starts over, and the `columns` line has `resumed` set to false. The `end` line and any `problem` that is not
/// `retryable` have the id `end`. If the stream ends because the credential or ticket has ended, the id remains the
/// last cursor.
///
/// With `Accept: text/csv`, the response has a header row and the rows of a one-time (pull) query. If the result may be
/// missing records or values, the request fails with `incomplete-result`. After the first MiB of rows, the broker
/// reports any failure by closing the connection before the end of the body.
#[utoipa::path(get, path = "/v1/sql", operation_id = "run_query", tag = "SQL",
    params(
        ("sql" = Option<String>, Query, description = "The query. Required unless you send `name`"),
        ("name" = Option<String>, Query, description = "The name of a query in the ticket. Not with `sql`, `from`, `idle_ms` or `wait_ms`"),
        FieldParams,
        CsvParams,
        ("Last-Event-ID" = Option<String>, Header, description = "Event streams only: the `id` of the last received event"),
    ),
    responses(
        (status = 200, description = "The lines of the result", content(
            (SqlResult = "application/json"),
            (SqlLineFields = "application/x-ndjson"),
            (String = "text/event-stream"),
            (String = "text/csv"),
        )),
        (status = 204, description = "`Last-Event-ID` is `end`. This status tells a browser to stop reconnecting"),
        (status = 400, description = "`sql-syntax`, `invalid-cursor`, or the request is malformed"),
        (status = 404, description = "`topic-not-found`, `module-not-found`: the topic or module behind a declared \
            name has been deleted"),
        (status = 422, description = "`invalid-sql`, which includes any statement that is not a query; \
            `sql-too-large`, `incomplete-result`"),
    ))]
async fn run_query(
    State(state): State<AppState>,
    BackendCall(backend, who): BackendCall,
    mut params: Params,
    headers: HeaderMap,
) -> Result<Response, ProblemResponse> {
    let sql = params.text("sql");
    let name = params.text("name");
    if name.is_some() && (sql.is_some() || ["from", "idle_ms", "wait_ms"].into_iter().any(|field| params.has(field))) {
        let detail = "a page cannot set sql, from, idle_ms or wait_ms of a named query: leave them out";
        return Err(Problem::new(ErrorCode::InvalidParameter, detail).into());
    }
    let mut request = read_fields(&mut params)?;
    let form = read_form(params, &headers)?;
    if form == Form::Lines(Framing::Events)
        && let Some(cursor) = last_event_id(&headers)
    {
        if cursor == END_ID {
            return Ok(StatusCode::NO_CONTENT.into_response());
        }
        request.from = None;
        request.cursor = Some(cursor.to_owned());
    }
    let request = match (sql, name) {
        (Some(sql), _) => QueryRequest::Own(SqlRequest { sql, ..request }),
        (None, Some(name)) => {
            let SqlRequest { params, interval_ms, cursor, .. } = request;
            QueryRequest::Named(NamedQuery { name, params, interval_ms, cursor })
        }
        (None, None) => {
            return Err(Problem::new(ErrorCode::InvalidParameter, "the query parameter sql is required").into());
        }
    };
    Throttle::admit(&backend.engine, &who, Quota::BytesOut)?;
    let lines = QueryLines::start(&backend.queries, &who, request, FieldsIn::Url).await?;
    respond(&state, &backend, &who, &headers, form, lines).await
}

/// Apply SQL files declaratively
///
/// The broker plans all statements together, and compares them with the stored definitions. It creates the new
/// definitions, and rebuilds each changed query along with all queries that depend on it. The request does not wait for
/// the rebuild. Nothing changes unless all statements are valid. An error in a file has the fields `line` and `column`,
/// and `errors` points to that file.
#[utoipa::path(post, path = "/v1/sql/apply", operation_id = "apply_sql", tag = "SQL",
    request_body = ApplySql,
    responses(
        (status = 200, description = "The plan", body = SqlPlan),
        (status = 400, description = "`sql-syntax`, or the request is malformed"),
        (status = 404, description = "`module-not-found`"),
        (status = 409, description = "`sql-name-conflict`, `incompatible-schema`, or a confirmation is missing"),
        (status = 422, description = "`invalid-sql`, `sql-too-large`, `invalid-field`"),
    ))]
async fn apply(
    BackendCall(backend, who): BackendCall,
    _: NoParams,
    JsonBody(request): JsonBody<ApplySql>,
) -> Result<Json<SqlPlan>, ProblemResponse> {
    Ok(Json(backend.queries.apply(&who, request).await.map_err(of_files)?))
}

/// Test a schema against stored records and queries (dry run)
///
/// Shows what would happen if the schema became the subject's next version: whether it is compatible, which stored
/// records it cannot encode, and which columns of SQL declarations, queries and Iceberg tables it would break. Nothing
/// is stored, and the subject does not have to exist. If the subject's name ends in `-key`, the schema is tested
/// against the record keys.
#[utoipa::path(post, path = "/v1/subjects/{subject}/dry-run", operation_id = "dry_run_schema", tag = "Schemas",
    params(
        ("subject" = String, Path, description = "The name of a subject"),
    ),
    request_body = DryRunSchema,
    responses(
        (status = 200, description = "The findings", body = SchemaDryRun),
        (status = 404, description = "`topic-not-found`"),
        (status = 422, description = "`invalid-schema`, `invalid-field`"),
    ))]
async fn dry_run(
    BackendCall(backend, who): BackendCall,
    SchemaSubjectPath(subject): SchemaSubjectPath,
    _: NoParams,
    ReadQuota(throttle): ReadQuota,
    JsonBody(request): JsonBody<DryRunSchema>,
) -> Result<Response, ProblemResponse> {
    let report = backend.queries.dry_run_schema(&who, &subject, request).await;
    let report = report.map_err(|error| problem(error, FieldsIn::Json))?;
    let failures = report.failed.iter().map(|failure| failure.reason.len());
    let size = failures.chain(report.breaks.iter().map(|broken| broken.detail.len())).sum();
    Ok(throttle.count_response(run_for(&who, CpuWork::Parse, size, move || Json(report).into_response()).await))
}

async fn respond(
    state: &AppState,
    backend: &Backend,
    who: &Principal,
    headers: &HeaderMap,
    form: Form,
    lines: QueryLines,
) -> Result<Response, ProblemResponse> {
    let throttle = Throttle::new(&backend.engine, who);
    let mut output = QueryOutput::new(lines, throttle.clone()).admitted();
    output.register(state, who, ReaderKind::EventStream, user_agent(headers), backend.engine.now());
    Ok(throttle.count_response(match form {
        Form::Lines(framing) => response::stream(output, framing, state.heartbeat()),
        Form::Csv(completeness) => csv::respond(output, who, completeness).await?,
    }))
}

/// Reads the options of the statements that write, and checks that `who` may use their transaction.
async fn read_write_options(
    backend: &Backend,
    who: &Principal,
    headers: &HeaderMap,
    request: &SqlRequest,
) -> Result<SqlWriteOptions, Problem> {
    // A retry has the same text and values. It may wait for another time.
    let options = WriteOptions::read(Endpoint::Sql, headers, Acks::All)?.with_digest(|| {
        let body = serde_json::to_vec(&(&request.sql, &request.params)).expect("plain data has a JSON form");
        Sha256::digest(body).into()
    });
    if let Some(transaction) = options.transaction() {
        backend.engine.authorize_transaction(who, transaction).await.map_err(transactions::problem)?;
    }
    Ok(SqlWriteOptions { once: options.once, expected_offset: options.expected_offset })
}

/// Reads the form that the client prefers, and rejects the parameters that are left.
fn read_form(mut params: Params, headers: &HeaderMap) -> Result<Form, Problem> {
    let allows_incomplete = params.flag("allow_incomplete")?;
    params.finish()?;
    match accepts(headers, &[NDJSON, JSON, EVENT_STREAM, CSV])? {
        CSV if allows_incomplete => Ok(Form::Csv(Completeness::Optional)),
        CSV => Ok(Form::Csv(Completeness::Required)),
        _ if allows_incomplete => {
            let detail = "allow_incomplete is only for CSV: send the header Accept: text/csv, or leave it out";
            Err(Problem::new(ErrorCode::InvalidParameter, detail))
        }
        NDJSON => Ok(Form::Lines(Framing::Ndjson)),
        JSON => Ok(Form::Lines(Framing::Json)),
        _ => Ok(Form::Lines(Framing::Events)),
    }
}

/// Reads all fields but the text from the URL.
fn read_fields(params: &mut Params) -> Result<SqlRequest, Problem> {
    let values = params.value("params", |text| serde_json::from_str(text).or(Err("a JSON array, like [1,\"a\"]")))?;
    Ok(SqlRequest {
        sql: String::new(),
        params: values.unwrap_or_default(),
        from: params.text("from"),
        idle_ms: params.integer("idle_ms")?,
        wait_ms: Some(params.clamped("wait_ms", 0, SQL_WAIT_MS, SQL_WAIT_MS_MAX)?),
        interval_ms: params.integer("interval_ms")?,
        cursor: params.text("cursor"),
        strict_changes: false,
    })
}

/// Reads a body of text in UTF-8 or UTF-16. Keep the share of the memory as long as the text.
async fn read_text(request: Request, state: &AppState) -> Result<(String, HeldBytes), Problem> {
    let BodyBytes(body, held) = BodyBytes::from_request(request, state).await.map_err(|error| error.0)?;
    let text =
        run_for(held.budget().owner(), CpuWork::Parse, body.len(), move || decode_document(&body).map(String::from))
            .await;
    Ok((text.map_err(|error| Problem::new(ErrorCode::SqlSyntax, error.message(Door::Query)))?, held))
}
