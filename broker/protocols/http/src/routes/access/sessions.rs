//! How to log in, the sessions of the dashboard with their one-time links, and who the caller is.

use axum::extract::State;
use axum::response::{IntoResponse, Response};
use http::{HeaderMap, HeaderValue, StatusCode, header};
use levada_access::{AccessRefusal, LoginError, Secret};
use levada_api::{CreateSession, LoginCode, LoginInfo, SecretText, Whoami};
use levada_engine::{AccessError, Engine, OwnAccess, Presented};
use levada_model::limits::SESSION_LIFETIME_MS;
use levada_model::{Denied, Principal};

use super::conversion::{grant_out, group_names, quotas};
use crate::login::{Cookie, Visitor, needs_login};
use crate::problems::access::{login_failed, quota_exceeded};
use crate::problems::invalid_field;
use crate::request::{LoginBody, NoParams};
use crate::response::{Json, ProblemResponse};
use crate::state::{AppState, EngineCall, OpenEngine};

/// Describe how clients authenticate
#[utoipa::path(get, path = "/v1/login", operation_id = "describe_login", tag = "Access",
    responses((status = 200, description = "Whether authentication is required, and warnings for the operator", body = LoginInfo)))]
pub(super) async fn describe_login(
    OpenEngine(engine): OpenEngine,
    visitor: Visitor,
    headers: HeaderMap,
    _: NoParams,
) -> Json<LoginInfo> {
    Json(LoginInfo {
        required: needs_login(&engine, &headers),
        oidc: visitor.site.oidc.is_some(),
        tls: visitor.is_secure,
        warnings: visitor.warning(&engine).into_iter().collect(),
    })
}

/// Log in from a browser: exchange a token for a session cookie
///
/// Accepts a token or the code of a one-time link. The session expires after 12 hours, or earlier if the token expires
/// or is revoked.
#[utoipa::path(post, path = "/v1/session", operation_id = "create_session", tag = "Access", request_body = CreateSession,
    responses(
        (status = 200, description = "The principal of the session", body = Whoami,
            headers(("set-cookie" = String, description = "The session cookie, which scripts cannot read"))),
        (status = 401, description = "`unauthenticated`: the token or the code is not valid"),
        (status = 403, description = "`denied`: a ticket cannot log in"),
        (status = 422, description = "`invalid-field`"),
        (status = 429, description = "`quota-exceeded`"),
    ))]
pub(super) async fn create(
    State(state): State<AppState>,
    OpenEngine(engine): OpenEngine,
    visitor: Visitor,
    _: NoParams,
    LoginBody(login): LoginBody,
) -> Result<Response, ProblemResponse> {
    let presented = match (&login.token, &login.code) {
        (Some(token), None) => Presented::Bearer(token.0.trim()),
        (None, Some(code)) => Presented::LoginCode(&code.0),
        _ => return Err(invalid_field("", "expected either the field token or the field code").into()),
    };
    let (session, cookie) = open_session(&state, &engine, &visitor, presented).await?;
    let who = engine.authenticate(Presented::Session(session.expose()), visitor.source);
    let who = who.map_err(|error| login_failed(&error))?;
    Ok(([(header::SET_COOKIE, cookie)], Json(describe(&engine, &who)?)).into_response())
}

/// Creates the session of a credential. Also returns the value of `Set-Cookie`.
pub(super) async fn open_session(
    state: &AppState,
    engine: &Engine,
    visitor: &Visitor,
    presented: Presented<'_>,
) -> Result<(Secret, HeaderValue), ProblemResponse> {
    engine.prepare_login(presented).await;
    let who = engine.authenticate(presented, visitor.source.clone()).map_err(|error| {
        state.metrics().login_failed();
        login_failed(&error)
    })?;
    // The gate has not counted the request, since it did not know the principal.
    let meter = engine.meter(&who);
    meter.admit_request().map_err(|error| quota_exceeded(&error))?;
    engine.access().until_remembered(&who).await;
    let session = match engine.create_session(&who).await {
        Err(AccessError::Refused(AccessRefusal::NoCredential(_))) => {
            return Err(login_failed(&LoginError::Revoked).into());
        }
        session => session?.secret,
    };
    let cookie = Cookie::of_session(engine, visitor.is_secure).set(session.expose(), SESSION_LIFETIME_MS / 1000);
    Ok((session, cookie))
}

/// Log out
///
/// Ends the cookie's session on all nodes. The token that was used to log in stays valid.
#[utoipa::path(delete, path = "/v1/session", operation_id = "delete_session", tag = "Access",
    responses((status = 204, description = "The session has ended, and the cookie is removed")))]
pub(super) async fn delete(
    EngineCall(engine, who): EngineCall,
    visitor: Visitor,
    _: NoParams,
) -> Result<Response, ProblemResponse> {
    match engine.end_session(&who).await {
        // Another request has ended it meanwhile.
        Err(AccessError::Refused(AccessRefusal::NoCredential(_))) => {}
        ended => ended?,
    }
    let cookie = Cookie::of_session(&engine, visitor.is_secure).remove();
    Ok((StatusCode::NO_CONTENT, [(header::SET_COOKIE, cookie)]).into_response())
}

/// Create a one-time login link for the dashboard
///
/// Build the link as `URL/#login=CODE`, where `URL` is the address of any node. A browser that opens the link is logged
/// in as the caller.
#[utoipa::path(post, path = "/v1/login-codes", operation_id = "create_login_code", tag = "Access",
    responses((status = 200, description = "The code of the link", body = LoginCode)))]
pub(super) async fn create_code(
    EngineCall(engine, who): EngineCall,
    visitor: Visitor,
    _: NoParams,
) -> Result<Json<LoginCode>, ProblemResponse> {
    let code = engine.create_login_code(&who)?;
    Ok(Json(LoginCode {
        code: SecretText(code.secret.expose().to_owned()),
        expires_at: code.expires.0,
        public_url: visitor.site.public_origin.clone(),
    }))
}

/// Describe the caller and its permissions
#[utoipa::path(get, path = "/v1/whoami", operation_id = "describe_caller", tag = "Access",
    responses((status = 200, description = "The caller", body = Whoami)))]
pub(super) async fn whoami(EngineCall(engine, who): EngineCall, _: NoParams) -> Result<Json<Whoami>, ProblemResponse> {
    Ok(Json(describe(&engine, &who)?))
}

fn describe(engine: &Engine, who: &Principal) -> Result<Whoami, Denied> {
    let OwnAccess { groups, grants, quotas: limits, expires, may_manage, owner_groups_expiry } =
        engine.describe_own_access(who)?;
    Ok(Whoami {
        principal: who.to_string(),
        groups: group_names(&groups),
        grants: grants.iter().map(|(to, grant)| grant_out(to, grant)).collect(),
        quotas: quotas(who.as_str(), &limits),
        expires_at: expires.map(|end| end.0),
        credential_id: who.read_login(|login| login.credential).map(String::from),
        may_manage,
        owner_groups_expire_at: owner_groups_expiry.map(|end| end.0),
    })
}
