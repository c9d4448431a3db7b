//! `GET …/members/{member}/records`: a member reads its partitions.

use axum::extract::{FromRequest, Request, State};
use axum::response::Response;
use levada_access::Quota;
use levada_api::{ErrorCode, GroupHeartbeat, GroupRecords, OffsetReset, Problem, ReadGroup, ValueForm, echo};
use levada_engine::{GroupCursor, GroupFetch};
use levada_model::limits::READ_RECORDS_DEFAULT;
use serde::Serialize;

use crate::cursor::{decode_group, encode_group};
use crate::problems::blame_field;
use crate::problems::groups::member_problem;
use crate::request::{JsonBody, MemberPath, Params};
use crate::response::ProblemResponse;
use crate::routes::read::group_json;
use crate::routes::read::params::{SizeParams, Sizes, sizes, value_form};
use crate::routes::throttle::Throttle;
use crate::state::{AppState, EngineCall};

/// Fetch records as a group member
///
/// Waits up to `wait_ms` for an assignment and for records. Until the records are committed, repeating a request with
/// the same cursor returns them again, except for partitions that the member has lost.
///
/// Without a cursor, and in newly assigned partitions, reading begins at the committed offset, or at the group's start
/// position if there is none. The member's next fetch releases the partitions that the response lists in `revoked`.
#[utoipa::path(get, path = "/v1/groups/{group}/members/{member}/records", operation_id = "read_group", tag = "Consumer groups",
    params(
        ("cursor" = Option<String>, Query, description = "The cursor from the member's previous response; empty if \
            there is none", pattern = "^[A-Za-z0-9_-]*$"),
        SizeParams,
    ),
    responses(
        (status = 200, description = "The records; an empty list if there is nothing to read yet", body = GroupRecords),
        (status = 409, description = "`fenced-instance`: another member joined with the same `instance_id`"),
        (status = 410, description = "`cursor-gone`: the cursor belongs to another group"),
    ))]
pub(super) async fn read(
    call: EngineCall,
    member: MemberPath,
    mut params: Params,
) -> Result<Response, ProblemResponse> {
    let cursor = params.text("cursor").map_or(Ok(None), |text| read_cursor(&text))?;
    fetch(call, member, ReadParams::read(params)?, cursor).await
}

/// Fetch records as a group member, with the cursor in the body
///
/// Works like the `GET` request, but accepts cursors that are too long for a URL. A URL can carry a cursor of up to
/// 64,000 characters, and a member that owns more than 10,000 partitions may receive a longer one.
#[utoipa::path(post, path = "/v1/groups/{group}/members/{member}/records", operation_id = "read_group_from", tag = "Consumer groups",
    request_body = ReadGroup,
    params(SizeParams),
    responses(
        (status = 200, description = "The records; an empty list if there is nothing to read yet", body = GroupRecords),
        (status = 409, description = "`fenced-instance`: another member joined with the same `instance_id`"),
        (status = 410, description = "`cursor-gone`: the cursor belongs to another group"),
        (status = 422, description = "`invalid-field`"),
    ))]
pub(super) async fn read_from(
    call: EngineCall,
    member: MemberPath,
    State(state): State<AppState>,
    params: Params,
    request: Request,
) -> Result<Response, ProblemResponse> {
    let read_params = ReadParams::read(params)?;
    let JsonBody(ReadGroup { cursor }) = JsonBody::from_request(request, &state).await?;
    let cursor = read_cursor(&cursor).map_err(|problem| blame_field(problem, "/cursor"))?;
    fetch(call, member, read_params, cursor).await
}

/// The parameters of a read besides its cursor.
struct ReadParams {
    sizes: Sizes,
    form: ValueForm,
}

impl ReadParams {
    fn read(mut params: Params) -> Result<Self, Problem> {
        let read_params = Self { sizes: sizes(&mut params, READ_RECORDS_DEFAULT)?, form: value_form(&mut params)? };
        params.finish()?;
        Ok(read_params)
    }
}

async fn fetch(
    EngineCall(engine, who): EngineCall,
    MemberPath(group, member): MemberPath,
    ReadParams { sizes: Sizes { max_records, max_bytes, wait }, form }: ReadParams,
    cursor: Option<GroupCursor>,
) -> Result<Response, ProblemResponse> {
    let throttle = Throttle::admit(&engine, &who, Quota::BytesOut)?;
    let fetch = GroupFetch { cursor, max_records, max_bytes, wait };
    let fetched = engine.fetch_group(&who, &group, &member, fetch).await;
    let fetched = fetched.map_err(|error| member_problem(&group, error, |_| String::new()))?;
    let cursor = encode_group(&fetched.cursor);
    let rest = Rest { resets: fetched.resets, cursor, membership: fetched.membership.describe() };
    let rest = serde_json::to_string(&rest).expect("it is plain data");
    let members = rest.strip_circumfix('{', '}').expect("it is an object");
    Ok(throttle.count_response(group_json(fetched.parts, form, members)?))
}

/// Reads a member's cursor; none if it is empty.
pub(crate) fn read_cursor(text: &str) -> Result<Option<GroupCursor>, Problem> {
    if text.is_empty() {
        return Ok(None);
    }
    decode_group(text).map(Some).ok_or_else(|| {
        let detail = format!("invalid cursor {:?}: expected an unchanged cursor of a member's response", echo(text));
        Problem::new(ErrorCode::InvalidCursor, detail)
    })
}

/// What follows the records in [`GroupRecords`].
#[derive(Serialize)]
struct Rest {
    #[serde(skip_serializing_if = "Vec::is_empty")]
    resets: Vec<OffsetReset>,
    cursor: String,
    #[serde(flatten)]
    membership: GroupHeartbeat,
}
