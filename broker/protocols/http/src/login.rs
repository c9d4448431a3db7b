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
use std::sync::atomic::{AtomicBool, Ordering};

use axum::extract::FromRequestParts;
use http::request::Parts;
use http::uri::Authority;
use http::{HeaderMap, HeaderName, header};
use levada_api::{LoginWarning, LoginWarningCode};
use levada_engine::Engine;
use levada_model::RequestSource;

use crate::options::{OptionError, ServerOptions, is_loopback_host};

/// The headers that proxies add to a request.
const PROXY_HEADERS: [HeaderName; 4] =
    [header::FORWARDED, header::VIA, HeaderName::from_static("x-forwarded-for"), HeaderName::from_static("x-real-ip")];

const AUTH_OFF: &str = "this broker listens on a network without authentication, so everyone who can connect may read and delete all \
                        data; start it without --auth=off";
const BEHIND_PROXY: &str = "this broker does not require authentication and seems to be behind a proxy, so everyone \
                            who reaches the proxy may read and delete all data; start it with --auth=on";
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
    /// Whether its options have the name of another machine.
    has_foreign_name: bool,
    /// Whether it was found to be behind a proxy while it had no login.
    has_proxy: AtomicBool,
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
    headers.keys().any(|name| PROXY_HEADERS.contains(name))
}

impl Site {
    /// # Errors
    /// When an option of the login is invalid.
    pub(crate) fn new(options: &ServerOptions) -> Result<Self, OptionError> {
        let public_origin = options.public_origin()?;
        let public_host = public_origin.as_deref().and_then(|origin| Some(origin.split_once("://")?.1));
        let mut names = options.allowed_hosts.iter().map(String::as_str).chain(public_host);
        let has_foreign_name =
            names.any(|name| Authority::try_from(name).is_ok_and(|name| !is_loopback_host(name.host())));
        let oidc = options.oidc.clone().map(Oidc::new).transpose()?;
        Ok(Self {
            is_local: options.is_local(),
            public_origin,
            oidc,
            has_foreign_name,
            has_proxy: AtomicBool::new(false),
        })
    }

    /// Whether the client's URL has https.
    pub(crate) fn is_secure(&self, is_tls: bool) -> bool {
        is_tls || self.public_origin.as_ref().is_some_and(|origin| origin.starts_with("https:"))
    }

    /// Warns once if a request to a server without a login seems to come through a proxy, which makes every client look
    /// local.
    pub(crate) fn watch_for_proxy(&self, headers: &HeaderMap) {
        if self.is_local
            && !self.has_proxy.load(Ordering::Relaxed)
            && (self.has_foreign_name || is_from_proxy(headers))
            && !self.has_proxy.swap(true, Ordering::Relaxed)
        {
            tracing::warn!("{BEHIND_PROXY}");
        }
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
            (false, false) => (LoginWarningCode::AuthOff, AUTH_OFF),
            (false, true) if self.site.has_proxy.load(Ordering::Relaxed) => {
                (LoginWarningCode::BehindProxy, BEHIND_PROXY)
            }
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
