//! The two redirects of single sign-on (SSO). Not here: the calls to the provider (`login`).
//!
//! Both are pages that a browser opens, so a failure is a redirect to the dashboard, which shows it. The browser does
//! not send the new cookie with the last redirect, which began at another site. The dashboard's files need none, and
//! its own requests then have it.

use axum::extract::State;
use axum::response::{AppendHeaders, IntoResponse, Redirect, Response};
use http::{HeaderMap, HeaderValue, header};
use levada_api::{ErrorCode, Problem, echo};
use levada_engine::{Engine, Presented};
use levada_model::limits::OIDC_LOGIN_MS_MAX;

use super::sessions::open_session;
use crate::login::{Cookie, Oidc, OidcAttempt, Visitor, url_encode};
use crate::request::{NoParams, Params};
use crate::response::ProblemResponse;
use crate::state::{AppState, OpenEngine};

/// Begin single sign-on (SSO) with OpenID Connect
///
/// A browser opens this path, and the broker redirects it to the identity provider. The broker must run with
/// `--oidc-issuer`.
#[utoipa::path(get, path = "/v1/session/oidc", operation_id = "begin_oidc_login", tag = "Access",
    responses(
        (status = 303, description = "A redirect to the identity provider, or to `/#login-error=TEXT` on failure"),
        (status = 404, description = "`not-found`: SSO is not configured"),
    ))]
pub(super) async fn begin(
    OpenEngine(engine): OpenEngine,
    visitor: Visitor,
    _: NoParams,
    headers: HeaderMap,
) -> Result<Response, ProblemResponse> {
    let attempt = OidcAttempt::new();
    let page = oidc(&visitor)?.login_page(&attempt, &callback_url(&visitor, &headers), engine.now()).await;
    let cookie = Cookie::of_oidc_attempt(&engine, visitor.is_secure).set(&attempt.0, OIDC_LOGIN_MS_MAX / 1000);
    Ok(match page {
        Ok(page) => ([(header::SET_COOKIE, cookie)], Redirect::to(page.as_str())).into_response(),
        Err(error) => show_error(&error),
    })
}

/// Finish single sign-on (SSO): the OpenID Connect callback
///
/// Register this path as the redirect URI at your identity provider. The broker starts a session for the principal
/// `jwt:SUB`, with the groups from the ID token or from `UserInfo`. Unknown query parameters are ignored, because
/// providers add their own.
#[utoipa::path(get, path = "/v1/session/oidc/callback", operation_id = "finish_oidc_login", tag = "Access",
    params(
        ("code" = Option<String>, Query, description = "The authorization code from the provider"),
        ("state" = Option<String>, Query, description = "The `state` value that the broker sent to the provider when \
            this browser began to sign in"),
        ("iss" = Option<String>, Query, description = "The provider's issuer identifier"),
        ("error" = Option<String>, Query, description = "The provider's error, if it returned no authorization code"),
    ),
    responses(
        (status = 303, description = "A redirect to `/` that sets the session cookie, or to `/#login-error=TEXT` on failure"),
        (status = 404, description = "`not-found`: SSO is not configured"),
    ))]
pub(super) async fn finish(
    State(state): State<AppState>,
    OpenEngine(engine): OpenEngine,
    visitor: Visitor,
    params: Params,
    headers: HeaderMap,
) -> Result<Response, ProblemResponse> {
    Ok(match log_in(&state, &engine, oidc(&visitor)?, &visitor, params, &headers).await {
        Ok(session) => {
            let attempt = Cookie::of_oidc_attempt(&engine, visitor.is_secure).remove();
            let cookies = AppendHeaders([(header::SET_COOKIE, session), (header::SET_COOKIE, attempt)]);
            (cookies, Redirect::to("/")).into_response()
        }
        Err(error) => show_error(&error),
    })
}

/// Returns the cookie of the new session, or a sentence for the user.
async fn log_in(
    state: &AppState,
    engine: &Engine,
    oidc: &Oidc,
    visitor: &Visitor,
    mut params: Params,
    headers: &HeaderMap,
) -> Result<HeaderValue, String> {
    let attempt =
        Cookie::of_oidc_attempt(engine, visitor.is_secure).find(headers).map(|cookie| OidcAttempt(cookie.to_owned()));
    let attempt = attempt.filter(|attempt| params.text("state") == Some(attempt.state()));
    let attempt = attempt.ok_or("this browser has not begun the login at this address, or too long ago; try again")?;
    if params.text("iss").is_some_and(|issuer| issuer != oidc.issuer()) {
        return Err("the redirect comes from another provider than --oidc-issuer".to_owned());
    }
    let Some(code) = params.text("code") else {
        let error = params.text("error");
        let is_scope_wrong = error.as_deref() == Some("invalid_scope");
        let reason = params.text("error_description").or(error).unwrap_or_default();
        let remedy = if is_scope_wrong { "; an operator can name other scopes with --oidc-scopes" } else { "" };
        return Err(format!("the provider has not logged you in: {:?}{remedy}", echo(&reason)));
    };
    let identity = oidc.identify(&attempt, &code, &callback_url(visitor, headers), engine.now()).await;
    let identity = identity.inspect_err(|_| state.metrics().login_failed())?;
    let session = open_session(state, engine, visitor, Presented::External(&identity)).await;
    session.map(|(_, cookie)| cookie).map_err(|response| response.0.detail)
}

fn oidc(visitor: &Visitor) -> Result<&Oidc, Problem> {
    let detail = "this broker has no single sign-on (SSO); its operator can set --oidc-issuer";
    visitor.site.oidc.as_ref().ok_or_else(|| Problem::new(ErrorCode::NotFound, detail))
}

/// The client chooses `Host`, but the provider redirects only to the URLs that are registered there.
fn callback_url(visitor: &Visitor, headers: &HeaderMap) -> String {
    let origin = visitor.site.public_origin.clone().unwrap_or_else(|| {
        let host = headers.get(header::HOST).and_then(|host| host.to_str().ok()).unwrap_or_default();
        format!("{}://{host}", if visitor.is_secure { "https" } else { "http" })
    });
    format!("{origin}/v1/session/oidc/callback")
}

fn show_error(error: &str) -> Response {
    tracing::info!(error, "single sign-on failed");
    Redirect::to(&format!("/#login-error={}", url_encode(error))).into_response()
}
