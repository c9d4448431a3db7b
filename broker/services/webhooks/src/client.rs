//! One POST to the URL of a webhook. Each connection goes to an address that the rule allows: there is no redirect and
//! no proxy.
//! Not here: what a request contains, and what its result means (`delivery`).

use std::error::Error;
use std::io::Read;
use std::sync::Arc;
use std::time::Duration;
use std::{io, iter};

use bytes::Bytes;
use flate2::bufread::MultiGzDecoder;
use futures_util::future::BoxFuture;
use levada_engine::PermitPool;
use levada_model::Principal;
use levada_model::limits::WEBHOOK_RESPONSE_BYTES_MAX;
use levada_threads::run_blocking;
use levada_tls::{AllowList, HandshakeError};
use parking_lot::Mutex;
use reqwest::dns::{Addrs, Name, Resolve, Resolving};
use reqwest::header::{ACCEPT_ENCODING, CONTENT_ENCODING, CONTENT_LENGTH, HeaderMap, HeaderValue, RETRY_AFTER, VIA};
use reqwest::redirect::Policy;
use reqwest::{Client, ClientBuilder, Response, StatusCode, Url};
use tokio::time::{Instant, timeout, timeout_at};

use crate::addresses::{Responses, destination};
use crate::document::origin_of;

const USER_AGENT: &str = concat!("levada/", env!("CARGO_PKG_VERSION"));
/// Many servers close an idle connection after 5 s. A request that meets this close would count as a delivery.
const IDLE_MAX: Duration = Duration::from_secs(4);
/// A connection can be used again if its response was read. That is not worth more than these bytes and this time.
const BODY_BYTES_MAX: usize = 64 << 10;
const BODY_WAIT_MAX: Duration = Duration::from_secs(1);
/// How long a refusal in TLS explains a closed connection. It is longer than the backoff between two requests.
const REFUSAL_KNOWN_FOR: Duration = Duration::from_mins(5);
/// The maximum number of headers of a response. A response with more is a failure, whatever its status.
const HEADERS_MAX: usize = 1_000;

/// Where the requests of one webhook go. Simulated tests have their own.
pub(crate) trait Endpoint: Send + Sync {
    /// Sends one request, and returns within the webhook's time-out, or shortly after it.
    fn post(&self, headers: HeaderMap, body: Bytes) -> BoxFuture<'_, PostResult>;
}

/// Creates an endpoint, or says why it cannot be called. It may block.
pub(crate) type OpenEndpoint = fn(EndpointOptions) -> Result<Box<dyn Endpoint>, String>;

/// The options from which an endpoint is built.
pub(crate) struct EndpointOptions {
    pub(crate) url: Url,
    pub(crate) timeout: Duration,
    pub(crate) allowed: AllowList,
    pub(crate) responses: Responses,
    /// The statuses besides 2xx whose responses are stored.
    pub(crate) reply_statuses: Vec<u16>,
    /// The node's threads for DNS, and whose share of them the webhook uses.
    pub(crate) lookups: (PermitPool, Principal),
}

/// The result of a request. Only `Body` has text of the endpoint.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) enum PostResult {
    Status {
        status: StatusCode,
        retry_after: Option<HeaderValue>,
    },
    /// A reply, for a webhook that stores responses.
    Body(StatusCode, Bytes),
    /// A reply whose body is larger than [`WEBHOOK_RESPONSE_BYTES_MAX`].
    BodyTooLarge,
    /// The request was not sent, for this reason.
    NotConnected(String),
    /// The endpoint may have got the request.
    NoResponse(String),
}

struct HttpEndpoint {
    client: Client,
    options: Arc<EndpointOptions>,
    /// When the server has last refused this client in TLS, unless it has responded since.
    refused_at: Mutex<Option<Instant>>,
}

/// Gives a new connection only the allowed addresses of a name.
struct Resolver(Arc<EndpointOptions>);

/// The real [`OpenEndpoint`].
pub(crate) fn open_http(options: EndpointOptions) -> Result<Box<dyn Endpoint>, String> {
    open_with(Client::builder(), options)
}

/// Like [`open_http`], with a client builder that can have other certificates.
pub(crate) fn open_with(builder: ClientBuilder, options: EndpointOptions) -> Result<Box<dyn Endpoint>, String> {
    check_url(&options.allowed, options.responses, &options.url)?;
    let options = Arc::new(options);
    let mut builder = builder
        .no_proxy()
        .redirect(Policy::none())
        .dns_resolver(Resolver(options.clone()))
        .http1_only()
        // Only the status matters, so a flaw in the headers must not repeat a request that has succeeded.
        .http1_allow_obsolete_multiline_headers_in_responses(true)
        .http1_allow_spaces_after_header_name_in_responses(true)
        .http1_ignore_invalid_headers_in_responses(true)
        .http1_max_headers(HEADERS_MAX)
        .user_agent(USER_AGENT)
        .pool_idle_timeout(IDLE_MAX)
        // It ends first, so that a server that is unreachable differs from one that is slow.
        .connect_timeout(options.timeout / 2);
    if options.url.scheme() == "http" {
        // The system may have no certificate authorities.
        builder = builder.tls_certs_only([]);
    }
    let client = builder.build().map_err(|error| format!("cannot prepare TLS: {}", cause_of(error)))?;
    Ok(Box::new(HttpEndpoint { client, options, refused_at: Mutex::default() }))
}

/// Checks the part of the rule that needs no DNS.
pub(crate) fn check_url(allowed: &AllowList, responses: Responses, url: &Url) -> Result<(), String> {
    let entry = destination(url);
    if allowed.can_allow(entry) {
        return Ok(());
    }
    let origin = origin_of(url.as_str());
    let purpose = if responses == Responses::Stored { " for replies" } else { "" };
    Err(format!("the broker may not call {origin}{purpose}; start all nodes with {} {entry}", responses.flag()))
}

impl HttpEndpoint {
    /// Classifies a failed request. In TLS 1.3 a server refuses a client only after the client's handshake (RFC 8446,
    /// 4.4.2.4). The library then reports a failed request, although the server has read none. While it writes a large
    /// body, it can even miss the server's alert.
    fn result_of(&self, error: reqwest::Error) -> PostResult {
        let handshake = HandshakeError::find(&error);
        let mut refused_at = self.refused_at.lock();
        if matches!(handshake, Some(HandshakeError::Rejected(_) | HandshakeError::CertificateRequired)) {
            *refused_at = Some(Instant::now());
        } else if error.is_connect() || handshake == Some(HandshakeError::Incompatible) {
            let advice = handshake
                .map(|failure| format!("{failure}; {}", failure.remedy("the variable SSL_CERT_FILE", "the URL")));
            return PostResult::NotConnected(advice.unwrap_or_else(|| cause_of(error)));
        } else if refused_at.is_none_or(|at| at.elapsed() > REFUSAL_KNOWN_FOR) {
            return PostResult::NoResponse(cause_of(error));
        }
        PostResult::NotConnected("the server refuses the client in TLS; a webhook has no client certificate".to_owned())
    }

    fn timed_out(&self) -> PostResult {
        PostResult::NoResponse(format!("{} ms have passed", self.options.timeout.as_millis()))
    }
}

impl Endpoint for HttpEndpoint {
    fn post(&self, mut headers: HeaderMap, body: Bytes) -> BoxFuture<'_, PostResult> {
        // A node does not take a request with this header for that of a local node.
        headers.insert(VIA, HeaderValue::from_static("1.1 levada"));
        // The library leaves it out for an empty body, and some servers then return 411 (RFC 9110, 8.6).
        headers.insert(CONTENT_LENGTH, body.len().into());
        if self.options.responses == Responses::Stored {
            // Without this header, a server may use any coding (RFC 9110, 12.5.3).
            headers.entry(ACCEPT_ENCODING).or_insert(HeaderValue::from_static("identity"));
        }
        let request = self.client.post(self.options.url.clone()).headers(headers).body(body);
        Box::pin(async {
            let deadline = Instant::now() + self.options.timeout;
            match timeout_at(deadline, request.send()).await {
                Ok(Ok(response)) => {
                    *self.refused_at.lock() = None;
                    let status = response.status();
                    let is_reply = status.is_success() || self.options.reply_statuses.contains(&status.as_u16());
                    if is_reply && self.options.responses == Responses::Stored {
                        return timeout_at(deadline, read_body(response)).await.unwrap_or_else(|_| self.timed_out());
                    }
                    let retry_after = response.headers().get(RETRY_AFTER).cloned();
                    // The status decides, whatever follows it.
                    let _ = timeout(BODY_WAIT_MAX, discard_body(response)).await;
                    PostResult::Status { status, retry_after }
                }
                Ok(Err(error)) => self.result_of(error),
                Err(_) => self.timed_out(),
            }
        })
    }
}

impl Resolve for Resolver {
    /// The name is always that of the URL, because there is no redirect and no proxy.
    fn resolve(&self, _: Name) -> Resolving {
        let options = self.0.clone();
        Box::pin(async move {
            let (lookups, user) = &options.lookups;
            let permit = lookups.take(user).await;
            // The thread keeps the permit: a time-out does not end a lookup.
            let flag = options.responses.flag();
            let (allowed, _permit) =
                run_blocking(move || (options.allowed.resolve(destination(&options.url)), permit)).await;
            let allowed = allowed?;
            if allowed.is_empty() {
                return Err(format!("{flag} allows no address of this name").into());
            }
            Ok(Box::new(allowed.into_iter()) as Addrs)
        })
    }
}

async fn read_body(mut response: Response) -> PostResult {
    let mut body = Vec::new();
    loop {
        match response.chunk().await {
            Ok(Some(chunk)) if body.len() + chunk.len() > WEBHOOK_RESPONSE_BYTES_MAX => {
                return PostResult::BodyTooLarge;
            }
            Ok(Some(chunk)) => body.extend_from_slice(&chunk),
            Ok(None) => break,
            Err(error) => return PostResult::NoResponse(format!("its body is incomplete: {}", cause_of(error))),
        }
    }
    // A store of files sends them as they are, whatever the request accepts.
    if response.headers().get(CONTENT_ENCODING).is_some_and(|coding| coding.as_bytes().eq_ignore_ascii_case(b"gzip")) {
        body = run_blocking(move || unpack(&body).unwrap_or(body)).await;
    }
    if body.len() > WEBHOOK_RESPONSE_BYTES_MAX {
        PostResult::BodyTooLarge
    } else {
        PostResult::Body(response.status(), body.into())
    }
}

/// Gives at most one byte beyond the limit.
fn unpack(gzip: &[u8]) -> io::Result<Vec<u8>> {
    let mut plain = Vec::new();
    MultiGzDecoder::new(gzip).take(WEBHOOK_RESPONSE_BYTES_MAX as u64 + 1).read_to_end(&mut plain)?;
    Ok(plain)
}

async fn discard_body(mut response: Response) {
    let mut bytes = 0;
    while bytes <= BODY_BYTES_MAX
        && let Ok(Some(chunk)) = response.chunk().await
    {
        bytes += chunk.len();
    }
}

/// The innermost error, without the URL.
fn cause_of(error: reqwest::Error) -> String {
    let error: &dyn Error = &error.without_url();
    iter::successors(Some(error), |error| (*error).source()).last().unwrap_or(error).to_string()
}
