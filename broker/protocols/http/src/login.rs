//! How clients log in: the credentials in a request, the cookies of the dashboard, and the company login.
//!
//! Not here: the check of every request (`connection/gate.rs`), and whose a credential is (`levada_engine`).

mod cookie;
mod credentials;
mod oidc;
mod provider;

pub(crate) use cookie::Cookie;
pub(crate) use credentials::Sent;
pub(crate) use oidc::{Oidc, OidcAttempt, encode as url_encode};
pub use provider::KeysUrl;

use std::sync::Arc;

use axum::extract::FromRequestParts;
use http::request::Parts;
use http::{HeaderMap, header};
use levada_api::{LoginWarning, LoginWarningCode};
use levada_engine::{Engine, LoginMode};
use levada_model::RequestSource;

use crate::options::{OptionError, ServerOptions};

/// The headers that proxies and tunnels add to a request, besides those that begin with `x-forwarded-`.
const PROXY_HEADERS: [&str; 8] = [
    "forwarded",
    "via",
    "x-real-ip",
    "x-client-ip",
    "true-client-ip",
    "cf-connecting-ip",
    "x-envoy-external-address",
    "x-original-forwarded-for",
];

const AUTH_OFF: &str = "other machines can reach this broker without authentication, so everyone who can connect may read and \
                        delete all data; start it without --auth=off";
const NO_TLS: &str = "this connection has no TLS, so others on the network can read tokens and records; start the broker with \
                      --tls-cert and --tls-key, or behind a proxy with --public-url https://…";

/// How clients reach this server.
pub(crate) struct Site {
    /// Whether it listens on loopback.
    pub(crate) is_local: bool,
    /// The origin of `--public-url`.
    pub(crate) public_origin: Option<String>,
    /// Single sign-on (SSO).
    pub(crate) oidc: Option<Oidc>,
    /// Whether its options have a name by which other machines reach it.
    pub(crate) has_public_name: bool,
}

/// Extracts what is known of a client that may not have logged in. The routes of sessions and inlets have it.
#[derive(Clone)]
pub(crate) struct Visitor {
    pub(crate) site: Arc<Site>,
    pub(crate) source: RequestSource,
    /// Whether the client's URL has https.
    pub(crate) is_secure: bool,
}

/// Extracts the [origin](Visitor::origin) of a request.
pub(crate) struct Origin(pub(crate) String);

/// Whether a proxy says that it passes on the request of another machine.
pub(crate) fn is_from_proxy(headers: &HeaderMap) -> bool {
    headers.keys().any(|name| name.as_str().starts_with("x-forwarded-") || PROXY_HEADERS.contains(&name.as_str()))
}

/// Whether a request with these headers must be authenticated. A proxy makes every client look local, so only
/// `--auth=off` lets a forwarded request pass without a credential.
pub(crate) fn needs_login(engine: &Engine, headers: &HeaderMap) -> bool {
    engine.needs_login() || (engine.access().mode() != LoginMode::Off && is_from_proxy(headers))
}

impl Site {
    /// # Errors
    /// When an option of the login is invalid.
    pub(crate) fn new(options: &ServerOptions) -> Result<Self, OptionError> {
        Ok(Self {
            is_local: options.is_local(),
            public_origin: options.public_origin()?,
            oidc: options.oidc.clone().map(Oidc::new).transpose()?,
            has_public_name: options.has_public_name(),
        })
    }

    /// Whether the client's URL has https.
    pub(crate) fn is_secure(&self, is_tls: bool) -> bool {
        is_tls || self.public_origin.as_ref().is_some_and(|origin| origin.starts_with("https:"))
    }
}

impl Visitor {
    /// The scheme and the host at which others reach this server.
    pub(crate) fn origin(&self, headers: &HeaderMap) -> String {
        self.site.public_origin.clone().unwrap_or_else(|| {
            let host = headers.get(header::HOST).and_then(|host| host.to_str().ok()).unwrap_or("localhost");
            [if self.is_secure { "https://" } else { "http://" }, host].concat()
        })
    }

    /// What the operator should change.
    pub(crate) fn warning(&self, engine: &Engine) -> Option<LoginWarning> {
        let (code, detail) = match (engine.needs_login(), self.site.is_local) {
            (false, is_local) if !is_local || self.site.has_public_name => (LoginWarningCode::AuthOff, AUTH_OFF),
            (true, false) if !self.is_secure => (LoginWarningCode::NoTls, NO_TLS),
            _ => return None,
        };
        Some(LoginWarning { code, detail: detail.to_owned() })
    }
}

impl<S: Sync> FromRequestParts<S> for Visitor {
    type Rejection = !;

    async fn from_request_parts(parts: &mut Parts, _: &S) -> Result<Self, Self::Rejection> {
        Ok(parts.extensions.remove().expect("the gate adds it for this path"))
    }
}

impl<S: Sync> FromRequestParts<S> for Origin {
    type Rejection = !;

    async fn from_request_parts(parts: &mut Parts, state: &S) -> Result<Self, Self::Rejection> {
        let visitor = Visitor::from_request_parts(parts, state).await?;
        Ok(Self(visitor.origin(&parts.headers)))
    }
}
