//! The connection to one server: its address, TLS, and sending a request. Not here: the requests, which are in files named after
//! their subject.

use std::time::Duration;

use levada_api::Problem;
use reqwest::header::{CONTENT_TYPE, LOCATION, RETRY_AFTER};
use reqwest::redirect::Policy;
use reqwest::{Certificate, Method, RequestBuilder, Response, Url};
use serde::de::DeserializeOwned;

use crate::ClientError;
use crate::error::root_cause;

/// Longest silence within a response: above the longest `wait_ms` and several heartbeats of a live stream.
const SILENCE_MAX: Duration = Duration::from_secs(90);
/// The same for requests that make the server compile a module. This takes minutes of CPU time on a busy machine, and the server
/// compiles one module at a time.
const COMPILING_SILENCE_MAX: Duration = Duration::from_secs(1800);
const CONNECT_TIMEOUT: Duration = Duration::from_secs(5);
/// The name of this client in the description of a consumer group.
const USER_AGENT: &str = concat!("levada-client/", env!("CARGO_PKG_VERSION"));

/// How much of an unexpected response an error shows.
const EXCERPT_CHARS: usize = 200;

/// A client of one server. Cheap to clone; clones share their connections.
#[derive(Clone, Debug)]
pub struct Client {
    http: reqwest::Client,
    compiling: reqwest::Client,
    base: Url,
}

impl Client {
    /// A client of the server at `url`, e.g. `http://127.0.0.1:8080`. It connects with the first request. The certificate of an
    /// `https` server must be signed by an authority that the system trusts.
    ///
    /// # Errors
    /// If it is not an `http` or `https` address, or the system has no certificates of authorities.
    pub fn new(url: &str) -> Result<Self, ClientError> {
        Self::build(url, None)
    }

    /// The same, but only the authorities in `certificates` (PEM) are trusted, and not those of the system.
    ///
    /// # Errors
    /// If it is not an `http` or `https` address, or there is no certificate.
    pub fn with_authorities(url: &str, certificates: &[u8]) -> Result<Self, ClientError> {
        let authorities = Certificate::from_pem_bundle(certificates)
            .map_err(|error| ClientError::Authorities { detail: root_cause(&error) })?;
        if authorities.is_empty() {
            let detail = "expected text with -----BEGIN CERTIFICATE----- (PEM)".to_owned();
            return Err(ClientError::Authorities { detail });
        }
        Self::build(url, Some(authorities))
    }

    fn build(url: &str, authorities: Option<Vec<Certificate>>) -> Result<Self, ClientError> {
        let base = parse_url(url)?;
        // Plain HTTP needs no certificates, and must also work on systems without any.
        let authorities = authorities.or_else(|| (base.scheme() == "http").then(Vec::new));
        Ok(Self {
            http: http_client(&base, authorities.clone(), SILENCE_MAX)?,
            compiling: http_client(&base, authorities, COMPILING_SILENCE_MAX)?,
            base,
        })
    }

    /// The server's address.
    #[must_use]
    pub fn url(&self) -> &str {
        self.base.as_str().trim_end_matches('/')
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

    /// The same for a request that may make the server compile a module.
    pub(crate) fn compiling(&self, method: Method, segments: &[&str]) -> Result<RequestBuilder, ClientError> {
        Ok(self.compiling.request(method, self.path(segments)?))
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

    /// Sends a request. A response without success (2xx) is an error.
    pub(crate) async fn send(&self, request: RequestBuilder) -> Result<Response, ClientError> {
        let response = request.send().await.map_err(|error| self.failure(error))?;
        if response.status().is_success() { Ok(response) } else { Err(self.read_error(response).await) }
    }

    /// Sends a request and reads the JSON of its response.
    pub(crate) async fn send_for_json<T: DeserializeOwned>(&self, request: RequestBuilder) -> Result<T, ClientError> {
        let response = self.send(request).await?;
        self.read_json(response).await
    }

    /// Reads the JSON of a response.
    pub(crate) async fn read_json<T: DeserializeOwned>(&self, response: Response) -> Result<T, ClientError> {
        let status = response.status().as_u16();
        let body = response.bytes().await.map_err(|error| self.failure(error))?;
        serde_json::from_slice(&body).map_err(|error| self.unexpected(status, error.to_string()))
    }

    /// Reads all pages of a list. `split` returns the items of a page and the cursor of the next page.
    pub(crate) async fn pages<P: DeserializeOwned, T>(
        &self,
        segments: &[&str],
        split: impl Fn(P) -> (Vec<T>, Option<String>),
    ) -> Result<Vec<T>, ClientError> {
        let mut all = Vec::new();
        let mut cursor: Option<String> = None;
        loop {
            let mut request = self.request(Method::GET, segments)?;
            if let Some(cursor) = &cursor {
                request = request.query(&[("cursor", cursor)]);
            }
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
        if error.is_connect() {
            return ClientError::connecting(self.url(), &error);
        }
        self.broken(&root_cause(&error))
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
        let location = text_header(&response, LOCATION).filter(|_| status.is_redirection());
        if let Some(location) = location {
            return ClientError::Redirected { url: self.url().to_owned(), location: location.to_owned() };
        }
        let is_problem =
            text_header(&response, CONTENT_TYPE).is_some_and(|kind| kind.starts_with("application/problem+json"));
        let retry_after = text_header(&response, RETRY_AFTER).and_then(|text| text.parse().ok());
        let body = match response.bytes().await {
            Ok(body) => body,
            Err(error) => return self.failure(error),
        };
        match serde_json::from_slice::<Problem>(&body) {
            Ok(problem) if is_problem => {
                ClientError::Refused { problem: Box::new(problem), retry_after: retry_after.map(Duration::from_secs) }
            }
            _ => self.unexpected(status.as_u16(), excerpt(&body)),
        }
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
    valid.ok_or_else(|| ClientError::Url { url: url.to_owned() })
}

/// Connections to the server at `base`. Without `authorities` those of the system are trusted.
fn http_client(
    base: &Url,
    authorities: Option<Vec<Certificate>>,
    silence_max: Duration,
) -> Result<reqwest::Client, ClientError> {
    let mut builder = reqwest::Client::builder()
        .user_agent(USER_AGENT)
        .connect_timeout(CONNECT_TIMEOUT)
        .read_timeout(silence_max)
        .redirect(Policy::none());
    if matches!(base.host_str(), Some("localhost" | "127.0.0.1" | "[::1]")) {
        builder = builder.no_proxy();
    }
    if let Some(authorities) = authorities {
        builder = builder.tls_certs_only(authorities);
    }
    builder.build().map_err(|error| ClientError::Authorities { detail: root_cause(&error) })
}

#[cfg(test)]
mod tests {
    use super::Client;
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
    fn a_file_without_certificates_is_rejected() {
        for text in ["", "no certificate", "-----BEGIN CERTIFICATE-----\nAAAA\n-----END CERTIFICATE-----\n"] {
            let error = Client::with_authorities("https://localhost", text.as_bytes()).expect_err(text);
            assert!(matches!(error, ClientError::Authorities { .. }), "{error}");
        }
    }

    #[test]
    fn names_are_escaped_and_never_change_the_path() {
        let client = Client::new("http://127.0.0.1:1/base/").expect("a valid address");
        let request = client.request(Method::GET, &["v1", "topics", "a/b ?#ü"]).expect("a valid name");
        let url = request.build().expect("it is complete").url().to_string();
        assert_eq!(url, "http://127.0.0.1:1/base/v1/topics/a%2Fb%20%3F%23%C3%BC");
        for name in ["", ".", ".."] {
            assert!(matches!(client.request(Method::GET, &["v1", name]), Err(ClientError::Name { .. })));
        }
    }
}
