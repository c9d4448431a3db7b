//! Requests to the company's identity provider. Not here: what the responses mean (`oidc`, `levada_access`).

use std::time::Duration;

use http::header;
use levada_api::echo;
use levada_model::json::read_tree;
use levada_model::limits::{OIDC_PROVIDER_TIMEOUT_MS, OIDC_RESPONSE_BYTES_MAX};
use levada_threads::boxed;
use levada_tls::HandshakeError;
use reqwest::redirect::Policy;
use reqwest::{Client, RequestBuilder, Url};
use serde_json::Value;

use crate::options::{OptionError, is_safe_url};

/// Longest time for one request to the provider, and longest wait for a permit to send one.
pub(super) const PROVIDER_TIMEOUT: Duration = Duration::from_millis(OIDC_PROVIDER_TIMEOUT_MS);

/// The URL at which a provider publishes its keys (JWKS).
#[derive(Debug)]
pub struct KeysUrl {
    url: Url,
    http: Client,
}

impl KeysUrl {
    /// Checks the value of `--jwt-keys`. It does not ask the provider.
    ///
    /// # Errors
    /// When others on the network could change the keys, or the system has no certificate authorities.
    pub fn new(text: &str) -> Result<Self, OptionError> {
        // The log names the URL, so it must have no password.
        let Some(url) = Url::parse(text).ok().filter(|url| is_safe_url(url) && !url.authority().contains('@')) else {
            let rule = "expected a file, or a URL with https and without a user; http only on loopback";
            return Err(OptionError::new("--jwt-keys", text, rule));
        };
        Ok(Self { http: new_client("--jwt-keys", url.as_str())?, url })
    }

    /// The document with the keys.
    ///
    /// # Errors
    /// Why the provider has returned no JSON.
    #[boxed]
    pub async fn fetch(&self) -> Result<String, String> {
        Ok(fetch_json(self.http.get(self.url.clone()), "URL of keys").await?.to_string())
    }
}

/// A client for the provider at `url`, which is the value of `flag`.
pub(super) fn new_client(flag: &'static str, url: &str) -> Result<Client, OptionError> {
    let mut http = Client::builder().redirect(Policy::none()).timeout(PROVIDER_TIMEOUT);
    if url.starts_with("http:") {
        // The provider is on this machine.
        http = http.no_proxy().tls_certs_only([]);
    }
    http.build().map_err(|error| OptionError::new(flag, url, cause(&error)))
}

/// `what` names the endpoint in an error.
pub(super) async fn fetch_json(request: RequestBuilder, what: &str) -> Result<Value, String> {
    let broken = |error| format!("the provider's {what} cannot be read: {}", cause(&error));
    let mut response = request.header(header::ACCEPT, "application/json").send().await.map_err(broken)?;
    let mut body = Vec::new();
    while let Some(piece) = response.chunk().await.map_err(broken)? {
        if body.len() + piece.len() > OIDC_RESPONSE_BYTES_MAX {
            return Err(format!("the provider's {what} has returned more than {OIDC_RESPONSE_BYTES_MAX} bytes"));
        }
        body.extend_from_slice(&piece);
    }
    let status = response.status();
    let json = read_tree(&body).ok();
    if !status.is_success() {
        // RFC 6749 §5.2. The description beside it could repeat a secret.
        let code = json.as_ref().and_then(|json| json["error"].as_str()).map(|code| format!(" ({:?})", echo(code)));
        return Err(format!(
            "the provider's {what} has returned status {}{}",
            status.as_u16(),
            code.unwrap_or_default()
        ));
    }
    json.ok_or_else(|| format!("the provider's {what} has not returned JSON"))
}

/// What to repair: the error of TLS, or else the last error of the chain.
fn cause(error: &reqwest::Error) -> String {
    if let Some(cause) = HandshakeError::find(error)
        && !error.is_builder()
    {
        return format!(
            "{cause}; {}",
            cause.remedy("the broker's variable SSL_CERT_FILE", "--oidc-issuer or --jwt-keys")
        );
    }
    let chain = std::iter::successors(Some(error as &dyn std::error::Error), |error| error.source());
    chain.last().expect("the chain begins with the error").to_string()
}
