//! The company login of the dashboard: OpenID Connect's code flow with PKCE (RFC 7636).
//!
//! The server keeps nothing for a login that has begun, since anyone can begin one. The browser keeps one random value
//! in a cookie, and the state, the nonce and the verifier derive from it. Errors are sentences for the user, without
//! any token.

use std::sync::Arc;

use base64::prelude::{BASE64_URL_SAFE_NO_PAD, Engine as _};
use http::header;
use levada_access::{ExternalIdentity, Fingerprint, JwtAlgorithm, JwtIssuer, JwtRules};
use levada_api::echo;
use levada_model::Timestamp;
use percent_encoding::{AsciiSet, NON_ALPHANUMERIC, utf8_percent_encode};
use reqwest::{RequestBuilder, Url};
use serde_json::Value;
use tokio::sync::{Mutex, Semaphore};
use tokio::time::timeout;

use super::provider::{PROVIDER_TIMEOUT, fetch_json, new_client};
use crate::options::{OidcOptions, OptionError, is_safe_url};

/// The maximum number of codes that are exchanged at the same time.
const EXCHANGES_MAX: usize = 8;
/// How long the provider's description and keys are used.
const PROVIDER_AGE_MS_MAX: u64 = 10 * 60 * 1000;
/// How long they are not fetched again, also after a failure or for an unknown key.
const PROVIDER_AGE_MS_MIN: u64 = 5_000;
/// The characters that are encoded in a form (RFC 3986 §2.3).
const RESERVED: &AsciiSet = &NON_ALPHANUMERIC.remove(b'-').remove(b'.').remove(b'_').remove(b'~');

/// The broker as a client of the provider.
pub(crate) struct Oidc {
    options: OidcOptions,
    http: reqwest::Client,
    /// Locked during a fetch, so that there is only one.
    discovered: Mutex<Option<Discovered>>,
    exchanges: Semaphore,
}

/// One login of one browser: the value of its cookie.
pub(crate) struct OidcAttempt(pub(crate) String);

struct Discovered {
    at: Timestamp,
    provider: Result<Arc<Provider>, String>,
}

/// What the provider says about itself (Discovery 1.0 §3).
struct Provider {
    authorization_endpoint: Url,
    token_endpoint: Url,
    userinfo_endpoint: Option<Url>,
    scope: String,
    accepts_basic: bool,
    issuer: JwtIssuer,
}

impl OidcAttempt {
    pub(crate) fn new() -> Self {
        let mut random = [0; 32];
        getrandom::fill(&mut random).expect("the system has random numbers");
        Self(BASE64_URL_SAFE_NO_PAD.encode(random))
    }

    /// The value that the provider returns with its redirect. Another browser cannot finish this login.
    pub(crate) fn state(&self) -> String {
        self.derive("state")
    }

    fn derive(&self, purpose: &str) -> String {
        digest(&format!("{purpose} {}", self.0))
    }
}

impl Oidc {
    /// Creates the client without contacting the provider, so the broker starts and serves tokens while that is down.
    ///
    /// # Errors
    /// When the system has no certificate authorities.
    pub(crate) fn new(options: OidcOptions) -> Result<Self, OptionError> {
        let http = new_client("--oidc-issuer", &options.issuer)?;
        Ok(Self { options, http, discovered: Mutex::default(), exchanges: Semaphore::new(EXCHANGES_MAX) })
    }

    /// The value of `iss` that the provider's redirect may have (RFC 9207).
    pub(crate) fn issuer(&self) -> &str {
        &self.options.issuer
    }

    /// The provider's page on which the user logs in.
    pub(crate) async fn login_page(
        &self,
        attempt: &OidcAttempt,
        callback: &str,
        now: Timestamp,
    ) -> Result<Url, String> {
        let provider = self.provider(PROVIDER_AGE_MS_MAX, now).await?;
        let mut page = provider.authorization_endpoint.clone();
        page.query_pairs_mut().extend_pairs([
            ("response_type", "code"),
            ("client_id", &self.options.client_id),
            ("redirect_uri", callback),
            ("scope", &provider.scope),
            ("state", &attempt.state()),
            ("nonce", &attempt.derive("nonce")),
            ("code_challenge", &digest(&attempt.derive("verifier"))),
            ("code_challenge_method", "S256"),
        ]);
        Ok(page)
    }

    /// The user who has got this code from the provider.
    pub(crate) async fn identify(
        &self,
        attempt: &OidcAttempt,
        code: &str,
        callback: &str,
        now: Timestamp,
    ) -> Result<ExternalIdentity, String> {
        let mut provider = self.provider(PROVIDER_AGE_MS_MAX, now).await?;
        let permit = timeout(PROVIDER_TIMEOUT, self.exchanges.acquire()).await.map_err(|_| busy())?;
        let tokens = fetch_json(self.token_request(&provider, attempt, code, callback), "token endpoint").await?;
        drop(permit);
        let id_token = tokens["id_token"].as_str().ok_or("the provider has returned no ID token")?;
        let nonce = attempt.derive("nonce");
        let mut identity = provider.issuer.verify_id_token(id_token, &nonce, now);
        if identity.is_err() {
            // The provider may have a new key.
            provider = self.provider(PROVIDER_AGE_MS_MIN, now).await?;
            identity = provider.issuer.verify_id_token(id_token, &nonce, now);
        }
        if identity.is_ok()
            && !provider.issuer.has_groups_claim(id_token)
            && let Some(info) = self.user_info(&provider, &tokens).await
        {
            identity = provider.issuer.add_user_info(id_token, &info, now);
        }
        let identity = identity.map_err(|error| format!("the provider's ID token is rejected: {error}"))?;
        if identity.lacks_groups {
            tracing::warn!(principal = %identity.principal, "{}", ExternalIdentity::LACKS_GROUPS);
        } else if identity.groups.is_empty() {
            tracing::info!(
                principal = %identity.principal,
                claim = self.options.claims.groups,
                scope = provider.scope,
                "an SSO login has no groups; if it should, check --jwt-groups-claim and --oidc-scopes"
            );
        }
        // An ID token lives for minutes, and its end does not limit the session (Core 1.0 §2).
        Ok(ExternalIdentity { expires: None, ..identity })
    }

    /// The provider's claims about the user of these tokens (Core 1.0 §5.3). A failure only costs the groups, because a
    /// person with grants of their own needs none.
    async fn user_info(&self, provider: &Provider, tokens: &Value) -> Option<Value> {
        let request = self.http.get(provider.userinfo_endpoint.clone()?).bearer_auth(tokens["access_token"].as_str()?);
        let info = fetch_json(request, "UserInfo endpoint").await;
        info.inspect_err(|error| tracing::warn!(error, "the groups of an SSO login cannot be read")).ok()
    }

    /// RFC 6749 §2.3.1 and §4.1.3.
    fn token_request(&self, provider: &Provider, attempt: &OidcAttempt, code: &str, callback: &str) -> RequestBuilder {
        let id = self.options.client_id.as_str();
        let verifier = attempt.derive("verifier");
        let mut request = self.http.post(provider.token_endpoint.clone());
        let mut form = vec![
            ("grant_type", "authorization_code"),
            ("code", code),
            ("redirect_uri", callback),
            ("code_verifier", &verifier),
        ];
        match &self.options.client_secret {
            Some(secret) if provider.accepts_basic => {
                request = request.basic_auth(encode(id), Some(encode(secret.expose())))
            }
            Some(secret) => form.extend([("client_id", id), ("client_secret", secret.expose())]),
            None => form.push(("client_id", id)),
        }
        let form: Vec<_> = form.into_iter().map(|(name, value)| format!("{name}={}", encode(value))).collect();
        request.header(header::CONTENT_TYPE, "application/x-www-form-urlencoded").body(form.join("&"))
    }

    async fn provider(&self, age_ms_max: u64, now: Timestamp) -> Result<Arc<Provider>, String> {
        let mut discovered = timeout(PROVIDER_TIMEOUT, self.discovered.lock()).await.map_err(|_| busy())?;
        if let Some(Discovered { at, provider }) = &*discovered
            && now.0.abs_diff(at.0) < if provider.is_ok() { age_ms_max } else { PROVIDER_AGE_MS_MIN }
        {
            return provider.clone();
        }
        let provider = self.discover().await.map(Arc::new);
        if let Err(error) = &provider {
            tracing::warn!(error, "the SSO provider cannot be used");
        }
        *discovered = Some(Discovered { at: now, provider: provider.clone() });
        provider
    }

    async fn discover(&self) -> Result<Provider, String> {
        let OidcOptions { issuer, client_id, claims, .. } = &self.options;
        let url = format!("{}/.well-known/openid-configuration", issuer.trim_end_matches('/'));
        let description = fetch_json(self.http.get(url), "discovery document").await?;
        if description["issuer"] != *issuer {
            let own = echo(description["issuer"].as_str().unwrap_or_default());
            return Err(format!("the provider calls itself {own:?}; --oidc-issuer must have exactly that value"));
        }
        let keys = fetch_json(self.http.get(self.endpoint(&description, "jwks_uri")?), "jwks_uri").await?;
        let rules = JwtRules {
            issuer: issuer.clone(),
            audience: client_id.clone(),
            algorithms: JwtAlgorithm::ALL.into(),
            claims: claims.clone(),
        };
        let issuer = JwtIssuer::new(keys.to_string().as_bytes(), rules)
            .map_err(|error| format!("the provider's keys cannot be used: {error}"))?;
        for key in issuer.unusable_keys() {
            tracing::warn!(key, "a key of the SSO provider cannot be used, and is skipped");
        }
        let methods = &description["token_endpoint_auth_methods_supported"];
        Ok(Provider {
            authorization_endpoint: self.endpoint(&description, "authorization_endpoint")?,
            token_endpoint: self.endpoint(&description, "token_endpoint")?,
            userinfo_endpoint: self.endpoint(&description, "userinfo_endpoint").ok(),
            scope: self.scope(&description),
            accepts_basic: methods.is_null() || lists(methods, "client_secret_basic"),
            issuer,
        })
    }

    fn scope(&self, description: &Value) -> String {
        let mut scopes = vec!["openid"];
        match &self.options.scopes {
            Some(named) => scopes.extend(named.iter().map(String::as_str).filter(|scope| *scope != "openid")),
            // Some providers name groups only for this scope, and others reject a scope that they do not know.
            None if lists(&description["scopes_supported"], "groups") => scopes.push("groups"),
            None => {}
        }
        scopes.join(" ")
    }

    /// Reads an endpoint from the discovery document. Only a provider on this machine may name one without https.
    fn endpoint(&self, description: &Value, name: &str) -> Result<Url, String> {
        let url = description[name].as_str().and_then(|text| Url::parse(text).ok()).filter(is_safe_url);
        let url = url.filter(|url| url.scheme() == "https" || self.options.issuer.starts_with("http:"));
        url.ok_or_else(|| format!("the provider's discovery document has no {name} with https"))
    }
}

/// A text as a part of a form or of a URL.
pub(crate) fn encode(text: &str) -> String {
    utf8_percent_encode(text, RESERVED).to_string()
}

fn lists(list: &Value, item: &str) -> bool {
    list.as_array().is_some_and(|list| list.iter().any(|own| own == item))
}

fn digest(text: &str) -> String {
    Fingerprint::of(text.as_bytes()).to_string()
}

fn busy() -> String {
    "too many logins wait for the provider; try again".to_owned()
}
