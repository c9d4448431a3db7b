//! The connection to one server: its address, TLS, the login, and sending a request. Not here: the requests, which are
//! in files named after their subject.

use std::net::{IpAddr, SocketAddr};
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use levada_api::registry::ConfluentError;
use levada_api::{Effect, ErrorCode, Problem};
use levada_boxed::boxed;
use reqwest::header::{AUTHORIZATION, CONTENT_TYPE, HeaderMap, HeaderValue, LOCATION, RETRY_AFTER};
use reqwest::redirect::Policy;
use reqwest::{Certificate, Identity, Method, RequestBuilder, Response, StatusCode, Url};
use serde::de::DeserializeOwned;
use tokio::time::{Instant, sleep_until};

use crate::error::{TlsError, root_cause};
use crate::{Backoff, ClientError};

/// Longest silence within a response: above the longest `wait_ms` and several heartbeats of a live stream.
const SILENCE_MAX: Duration = Duration::from_secs(90);
/// Longest silence for requests that wait for a backup, make the server compile a module, or make it read its whole
/// object store, which can take days. TCP's keep-alive finds a server that is gone.
const PATIENT_SILENCE_MAX: Duration = Duration::from_hours(7 * 24);
const CONNECT_TIMEOUT: Duration = Duration::from_secs(5);
/// How long one request waits for the quota of its principal.
const QUOTA_WAIT_MAX: Duration = Duration::from_secs(30);
/// The name of this client in the description of a consumer group.
const USER_AGENT: &str = concat!("levada-client/", env!("CARGO_PKG_VERSION"));

/// How much of an unexpected response an error shows.
const EXCERPT_CHARS: usize = 200;

/// A client of one server. Cheap to clone; clones share their connections.
#[derive(Clone)]
pub struct Client {
    http: reqwest::Client,
    patient: reqwest::Client,
    base: Url,
    /// `base` without its user and password.
    shown: String,
    /// The query parameters of [`Client::with_filter`].
    pub(crate) filter: Arc<[(&'static str, String)]>,
    /// The query parameters of [`Client::with_schema`].
    pub(crate) encoding: Arc<[(String, String)]>,
}

/// How a client logs in, and which servers it trusts. It has no `Debug`, because it has secrets.
#[derive(Clone, Copy, Default)]
pub struct ClientOptions<'a> {
    /// A token, a JWT or a ticket.
    pub token: Option<&'a str>,
    /// Certificates (PEM) of the authorities to trust, instead of those of the system.
    pub authorities: Option<&'a [u8]>,
    /// A client certificate with its chain and its private key (PEM).
    pub identity: Option<&'a [u8]>,
    /// The address to connect to, if the host of the URL is a name.
    pub address: Option<SocketAddr>,
}

/// A successful response with its whole body.
pub(crate) struct Reply {
    pub(crate) status: StatusCode,
    pub(crate) headers: HeaderMap,
    pub(crate) body: Bytes,
}

impl Client {
    /// A client of the server at `url`, e.g. `http://127.0.0.1:8080`. It connects with the first request. The
    /// certificate of an `https` server must be signed by an authority that the system trusts.
    ///
    /// # Errors
    /// If it is not an `http` or `https` address, or the system has no certificates of authorities.
    pub fn new(url: &str) -> Result<Self, ClientError> {
        Self::with_options(url, ClientOptions::default())
    }

    /// Like [`new`](Self::new), but trusts only the authorities in `certificates` (PEM), and not those of the system.
    ///
    /// # Errors
    /// If it is not an `http` or `https` address, or there is no certificate.
    pub fn with_authorities(url: &str, certificates: &[u8]) -> Result<Self, ClientError> {
        Self::with_options(url, ClientOptions { authorities: Some(certificates), ..ClientOptions::default() })
    }

    /// A client that logs in, or trusts other authorities.
    ///
    /// # Errors
    /// If it is not an `http` or `https` address, or an option cannot be read.
    pub fn with_options(url: &str, options: ClientOptions<'_>) -> Result<Self, ClientError> {
        let base = parse_url(url)?;
        Ok(Self {
            http: http_client(&base, options, SILENCE_MAX)?,
            patient: http_client(&base, options, PATIENT_SILENCE_MAX)?,
            shown: format!("{}{}", base.origin().ascii_serialization(), base.path().trim_end_matches('/')),
            base,
            filter: Arc::default(),
            encoding: Arc::default(),
        })
    }

    /// A client that logs in with a user and a password (RFC 7617), as other schema registries expect.
    #[must_use]
    pub fn with_basic_login(mut self, user: &str, password: &str) -> Self {
        // The library moves them from the address into a header, and decodes them. The address escapes all but `%`.
        let [user, password] = [user, password].map(|text| text.replace('%', "%25"));
        let result = self.base.set_username(&user).and_then(|()| self.base.set_password(Some(&password)));
        result.expect("an http address has a host");
        self
    }

    /// The address and the port of a URL on this machine. The name `localhost` has no one address.
    #[must_use]
    pub fn loopback_target(url: &str) -> Option<(Option<IpAddr>, u16)> {
        let url = parse_url(url).ok()?;
        let ip = match url.host_str()? {
            "localhost" => None,
            host => Some(host.trim_matches(['[', ']']).parse().ok().filter(IpAddr::is_loopback)?),
        };
        Some((ip, url.port_or_known_default()?))
    }

    /// The server's address, without a user or a password.
    #[must_use]
    pub fn url(&self) -> &str {
        &self.shown
    }

    /// Succeeds if the server has recovered its data and accepts writes.
    ///
    /// # Errors
    /// The reason why it is not ready.
    pub async fn ready(&self) -> Result<(), ClientError> {
        self.send(self.request(Method::GET, &["readyz"])?).await.map(drop)
    }

    /// A request to the path of these segments. Each segment is escaped.
    pub(crate) fn request(&self, method: Method, segments: &[&str]) -> Result<RequestBuilder, ClientError> {
        Ok(self.http.request(method, self.path(segments)?))
    }

    /// Like [`request`](Self::request), for a request that may take minutes.
    pub(crate) fn patient(&self, method: Method, segments: &[&str]) -> Result<RequestBuilder, ClientError> {
        Ok(self.patient.request(method, self.path(segments)?))
    }

    fn path(&self, segments: &[&str]) -> Result<Url, ClientError> {
        let mut url = self.base.clone();
        // A URL drops these segments, also if they are escaped.
        if let Some(name) = segments.iter().find(|name| matches!(**name, "" | "." | "..")) {
            return Err(ClientError::Name { name: (*name).to_owned() });
        }
        url.path_segments_mut().expect("an http address has a path").pop_if_empty().extend(segments);
        Ok(url)
    }

    /// Sends a request. A response without success (2xx) is an error. A request that a quota has rejected without an
    /// effect is sent again after its `Retry-After`.
    #[boxed]
    pub(crate) async fn send(&self, mut request: RequestBuilder) -> Result<Response, ClientError> {
        let deadline = Instant::now() + QUOTA_WAIT_MAX;
        let mut backoff = Backoff::default();
        loop {
            // The copy shares the bytes of the body. A stream has no copy.
            let copy = request.try_clone();
            let response = request.send().await.map_err(|error| self.failure(error))?;
            if response.status().is_success() {
                return Ok(response);
            }
            let error = self.read_error(response).await;
            let is_throttled = matches!(error, ClientError::Registry { status: 429, .. })
                || error
                    .problem()
                    .is_some_and(|problem| (problem.code, problem.effect) == (ErrorCode::QuotaExceeded, Effect::None));
            let pause = backoff.next_pause(error.retry_after());
            match copy {
                Some(copy) if is_throttled && pause < deadline.saturating_duration_since(Instant::now()) => {
                    request = copy
                }
                _ => return Err(error),
            }
            sleep_until(Instant::now() + pause).await;
        }
    }

    /// Sends a request and reads its whole response.
    #[boxed]
    pub(crate) async fn send_for_reply(&self, request: RequestBuilder) -> Result<Reply, ClientError> {
        let mut response = self.send(request).await?;
        let status = response.status();
        let headers = std::mem::take(response.headers_mut());
        let body = response.bytes().await.map_err(|error| self.failure(error))?;
        Ok(Reply { status, headers, body })
    }

    /// Sends a request and reads the JSON of its response.
    pub(crate) async fn send_for_json<T: DeserializeOwned>(&self, request: RequestBuilder) -> Result<T, ClientError> {
        self.parse(&self.send_for_reply(request).await?)
    }

    /// Sends a request that creates or replaces something. Returns the JSON response, and whether it was created.
    pub(crate) async fn send_put<T: DeserializeOwned>(
        &self,
        request: RequestBuilder,
    ) -> Result<(T, bool), ClientError> {
        let reply = self.send_for_reply(request).await?;
        Ok((self.parse(&reply)?, reply.status == StatusCode::CREATED))
    }

    /// Parses the JSON of a response.
    pub(crate) fn parse<T: DeserializeOwned>(&self, reply: &Reply) -> Result<T, ClientError> {
        serde_json::from_slice(&reply.body).map_err(|error| self.unexpected(reply.status.as_u16(), error.to_string()))
    }

    /// Reads all pages of a list. `split` returns the items of a page and the cursor of the next page.
    pub(crate) async fn pages<P: DeserializeOwned, T>(
        &self,
        segments: &[&str],
        split: impl Fn(P) -> (Vec<T>, Option<String>),
    ) -> Result<Vec<T>, ClientError> {
        self.pages_where(segments, None, split).await
    }

    /// Like [`pages`](Self::pages), with a query parameter that filters the items.
    pub(crate) async fn pages_where<P: DeserializeOwned, T>(
        &self,
        segments: &[&str],
        filter: Option<(&str, &str)>,
        split: impl Fn(P) -> (Vec<T>, Option<String>),
    ) -> Result<Vec<T>, ClientError> {
        let mut all = Vec::new();
        let mut cursor: Option<String> = None;
        loop {
            let query: Vec<_> = filter.into_iter().chain(cursor.as_deref().map(|cursor| ("cursor", cursor))).collect();
            let request = self.request(Method::GET, segments)?.query(&query);
            let (items, next) = split(self.send_for_json(request).await?);
            all.extend(items);
            match next {
                Some(next) => cursor = Some(next),
                None => return Ok(all),
            }
        }
    }

    /// What it means that a request failed without a complete response.
    pub(crate) fn failure(&self, error: reqwest::Error) -> ClientError {
        let url = self.url().to_owned();
        match TlsError::find(&error) {
            // With TLS 1.3 a server rejects the client's certificate only after the client has connected.
            Some(reason)
                if error.is_connect() || matches!(reason, TlsError::Rejected(_) | TlsError::CertificateRequired) =>
            {
                ClientError::Tls { url, reason }
            }
            Some(_) => self.broken("a message of TLS is invalid"),
            None if error.is_connect() => ClientError::Unreachable { url, detail: root_cause(&error) },
            None => self.broken(&root_cause(&error)),
        }
    }

    pub(crate) fn broken(&self, detail: &str) -> ClientError {
        ClientError::Broken { url: self.url().to_owned(), detail: detail.to_owned() }
    }

    pub(crate) fn unexpected(&self, status: u16, detail: String) -> ClientError {
        ClientError::Unexpected { url: self.url().to_owned(), status, detail }
    }

    /// The error that a response reports.
    async fn read_error(&self, response: Response) -> ClientError {
        let status = response.status();
        if status.is_redirection()
            && let Some(location) = text_header(&response, LOCATION)
        {
            return ClientError::Redirected { url: self.url().to_owned(), location: location.to_owned() };
        }
        let is_problem =
            text_header(&response, CONTENT_TYPE).is_some_and(|kind| kind.starts_with("application/problem+json"));
        let retry_after = text_header(&response, RETRY_AFTER).and_then(|text| text.parse().ok());
        let retry_after = retry_after.map(Duration::from_secs);
        let body = match response.bytes().await {
            Ok(body) => body,
            Err(error) => return self.failure(error),
        };
        match (Problem::from_json(&body), serde_json::from_slice(&body)) {
            (Ok(problem), _) if is_problem => ClientError::Refused { problem: Box::new(problem), retry_after },
            (_, Ok(ConfluentError { error_code, message, .. })) => {
                ClientError::Registry { status: status.as_u16(), code: error_code, message, retry_after }
            }
            _ => self.unexpected(status.as_u16(), excerpt(&body)),
        }
    }
}

impl std::fmt::Debug for Client {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_tuple("Client").field(&self.shown).finish()
    }
}

/// The start of a body as one line without control characters.
fn excerpt(body: &[u8]) -> String {
    let text = String::from_utf8_lossy(body);
    let words = text.split(|char: char| char.is_whitespace() || char.is_control()).filter(|word| !word.is_empty());
    words.collect::<Vec<_>>().join(" ").chars().take(EXCERPT_CHARS).collect()
}

fn text_header(response: &Response, name: reqwest::header::HeaderName) -> Option<&str> {
    response.headers().get(name)?.to_str().ok()
}

fn parse_url(url: &str) -> Result<Url, ClientError> {
    let parsed = url.parse::<Url>().ok();
    let valid = parsed.filter(|parsed| matches!(parsed.scheme(), "http" | "https") && parsed.has_host());
    valid.ok_or_else(|| ClientError::Url { url: without_password(url) })
}

/// Removes the password from an invalid address, such as a database URL with a password in its query or with a `/`.
fn without_password(url: &str) -> String {
    let (scheme, rest) = url.split_at(url.find("://").map_or(0, |at| at + "://".len()));
    let start = rest.rfind('@').map_or(0, |at| at + 1);
    let end = rest.find('?').unwrap_or(rest.len());
    format!("{scheme}{}", rest.get(start..end).unwrap_or_default())
}

fn parse_authorities(certificates: &[u8]) -> Result<Vec<Certificate>, ClientError> {
    let authorities = Certificate::from_pem_bundle(certificates).unwrap_or_default();
    if authorities.is_empty() {
        let detail = "expected text with -----BEGIN CERTIFICATE----- (PEM)".to_owned();
        return Err(ClientError::Authorities { detail });
    }
    Ok(authorities)
}

/// Connections to the server at `base`.
fn http_client(base: &Url, options: ClientOptions<'_>, silence_max: Duration) -> Result<reqwest::Client, ClientError> {
    let mut builder = reqwest::Client::builder()
        .user_agent(USER_AGENT)
        .connect_timeout(CONNECT_TIMEOUT)
        .read_timeout(silence_max)
        .redirect(Policy::none());
    if let Some(address) = options.address {
        builder = builder.no_proxy().resolve(base.host_str().unwrap_or_default(), address);
    } else if matches!(base.host_str(), Some("localhost" | "127.0.0.1" | "[::1]")) {
        builder = builder.no_proxy();
    }
    if let Some(token) = options.token {
        let mut value =
            HeaderValue::try_from(format!("Bearer {token}").into_bytes()).map_err(|_| ClientError::Token)?;
        value.set_sensitive(true);
        let mut headers = HeaderMap::new();
        headers.insert(AUTHORIZATION, value);
        builder = builder.default_headers(headers);
    }
    if let Some(pem) = options.identity {
        let detail = "expected a certificate and its private key without a password, both as PEM".to_owned();
        builder = builder.identity(Identity::from_pem(pem).map_err(|_| ClientError::Identity { detail })?);
    }
    // Plain HTTP needs no certificates, and must also work on systems without any.
    let authorities = options.authorities.map(parse_authorities).transpose()?;
    if let Some(authorities) = authorities.or_else(|| (base.scheme() == "http").then(Vec::new)) {
        builder = builder.tls_certs_only(authorities);
    }
    builder.build().map_err(|error| setup_error(&error, options))
}

/// Says which of the certificates the library has rejected.
fn setup_error(error: &reqwest::Error, options: ClientOptions<'_>) -> ClientError {
    let cause = root_cause(error);
    let detail = match TlsError::find(error) {
        _ if cause.contains("KeyMismatch") => "the key belongs to another certificate".to_owned(),
        Some(old @ TlsError::OldVersion) if options.identity.is_some() => format!("{old}; {}", old.remedy("", "")),
        _ if options.identity.is_some() && cause.contains("key") => {
            "expected a key for ECDSA, Ed25519, or RSA with 2048 bits or more".to_owned()
        }
        Some(TlsError::Unusable(_)) => {
            return ClientError::Authorities { detail: "one of them is damaged; copy the whole file again".to_owned() };
        }
        _ => return ClientError::Authorities { detail: cause },
    };
    ClientError::Identity { detail }
}

#[cfg(test)]
mod tests {
    use std::assert_matches;

    use super::{Client, ClientOptions};
    use crate::ClientError;
    use reqwest::Method;

    #[test]
    fn an_invalid_address_is_rejected_with_the_right_form() {
        for url in ["localhost:8080", "127.0.0.1:8080", "ftp://x", "x y"] {
            let error = Client::new(url).expect_err(url).to_string();
            assert!(error.contains(url) && error.contains("http:// or https://"), "{error}");
        }
    }

    #[test]
    fn no_text_of_a_client_has_its_token() {
        let options = ClientOptions { token: Some("hidden"), ..ClientOptions::default() };
        let client = Client::with_options("http://a:hidden@127.0.0.1:1/x@y", options).expect("a valid address");
        assert_eq!(client.url(), "http://127.0.0.1:1/x@y");
        let bad_token = Client::with_options("http://a", ClientOptions { token: Some("hidden\n"), ..options });
        let shown = format!(
            "{client:?} {:?} {:?}",
            Client::new("a:hidden@b").expect_err("no scheme"),
            bad_token.expect_err("a line")
        );
        assert!(!shown.contains("hidden"), "{shown}");
    }

    #[test]
    fn a_file_without_certificates_is_rejected() {
        for text in ["", "no certificate", "-----BEGIN CERTIFICATE-----\nAAAA\n-----END CERTIFICATE-----\n"] {
            let error = Client::with_authorities("https://localhost", text.as_bytes()).expect_err(text);
            assert_matches!(error, ClientError::Authorities { .. }, "{error}");
        }
    }

    #[test]
    fn names_are_escaped_and_never_change_the_path() {
        let client = Client::new("http://127.0.0.1:1/base/").expect("a valid address");
        let request = client.request(Method::GET, &["v1", "topics", "a/b ?#ü"]).expect("a valid name");
        let url = request.build().expect("it is complete").url().to_string();
        assert_eq!(url, "http://127.0.0.1:1/base/v1/topics/a%2Fb%20%3F%23%C3%BC");
        for name in ["", ".", ".."] {
            assert_matches!(client.request(Method::GET, &["v1", name]), Err(ClientError::Name { .. }));
        }
    }
}
