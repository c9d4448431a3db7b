//! The options of the HTTP server, with every default and limit.
//!
//! Not here: the options of the node and of the engine.

use std::fmt::Display;
use std::net::{IpAddr, Ipv4Addr, SocketAddr};
use std::ops::RangeInclusive;
use std::sync::Arc;
use std::time::Duration;

use base64::prelude::{BASE64_URL_SAFE_NO_PAD, Engine as _};
use http::HeaderValue;
use http::uri::Authority;
use levada_access::{Secret, UserClaims};
use levada_model::limits::{BODY_BYTES_MAX, MODULE_BYTES_MAX};
use levada_tls::{Acceptor, NodeTls};
use reqwest::Url;
use sha2::{Digest, Sha256};
use thiserror::Error;
use tokio::sync::Semaphore;

/// Largest value of `max_body_bytes`: batches count their bytes in 31 bits.
const BODY_BYTES_CEILING: usize = i32::MAX as usize;
/// Largest value of `max_headers`. hyper gets a multiple of it, and its table of headers panics beyond 24,576.
const HEADERS_CEILING: usize = 4_096;
/// Largest value of `max_header_bytes`: each connection buffers this many.
const HEADER_BYTES_CEILING: usize = 16 << 20;
/// Longest time of an option: a hundred years, which every clock can still count.
const TIME_CEILING: Duration = Duration::from_secs(100 * 365 * 24 * 60 * 60);
/// The shortest secret of a cluster.
const SECRET_BYTES_MIN: usize = 16;
/// The shortest time that an option can have.
const MS: Duration = Duration::from_millis(1);

/// An option with an invalid value.
#[derive(Clone, Debug, PartialEq, Eq, Error)]
#[error("invalid value {value:?} for {name}: {rule}")]
pub struct OptionError {
    /// The option, as the command line names it.
    pub name: &'static str,
    pub value: String,
    /// What is expected, or why the value is rejected.
    pub rule: String,
}

impl OptionError {
    /// An error of this option. If the value is a URL, the error omits its password.
    pub fn new(name: &'static str, value: impl Display, rule: impl Into<String>) -> Self {
        Self { name, value: without_password(&value.to_string()), rule: rule.into() }
    }

    /// Checks a number.
    ///
    /// # Errors
    /// When it is not in the range.
    pub fn check_number(name: &'static str, value: usize, range: RangeInclusive<usize>) -> Result<(), Self> {
        if range.contains(&value) {
            return Ok(());
        }
        Err(Self::new(name, value, format!("expected a number from {} to {}", range.start(), range.end())))
    }

    /// Checks the address of a node.
    ///
    /// # Errors
    /// When it is not a host with a port.
    pub fn check_node_address(name: &'static str, value: &str) -> Result<(), Self> {
        let address = Authority::try_from(value).ok().filter(|address| address.port_u16().is_some_and(|port| port > 0));
        if address.is_some_and(|address| !matches!(address.host(), "" | "0.0.0.0" | "[::]")) && !value.contains('@') {
            return Ok(());
        }
        Err(Self::new(name, value, "expected the host and port of one node, such as 127.0.0.1:8081"))
    }

    /// Checks a time of at least a millisecond.
    ///
    /// # Errors
    /// When it is shorter, or longer than a hundred years.
    pub fn check_time(name: &'static str, value: Duration) -> Result<(), Self> {
        Self::check_time_in(name, value, MS..=TIME_CEILING)
    }

    /// Checks a time that has other limits.
    ///
    /// # Errors
    /// When it is not in the range.
    pub fn check_time_in(name: &'static str, value: Duration, range: RangeInclusive<Duration>) -> Result<(), Self> {
        if range.contains(&value) {
            return Ok(());
        }
        let least = range.start().as_millis();
        let most = range.end().as_millis();
        Err(Self::new(name, value.as_millis(), format!("expected a number from {least} to {most}")))
    }
}

/// What a node sends to prove that it belongs to the cluster. `Debug` does not show it.
#[derive(Clone, Debug)]
pub struct ClusterSecret(HeaderValue);

impl ClusterSecret {
    /// The secret in these bytes, without white space around them.
    ///
    /// # Errors
    /// The rule, when it is too short.
    pub fn new(secret: &[u8]) -> Result<Self, String> {
        let secret = secret.trim_ascii();
        if secret.len() < SECRET_BYTES_MIN {
            return Err(format!("expected {SECRET_BYTES_MIN} bytes or more, such as from `openssl rand -hex 32`"));
        }
        let token = BASE64_URL_SAFE_NO_PAD.encode(Sha256::digest(secret));
        let mut value = HeaderValue::try_from(format!("Bearer {token}")).expect("base64 is plain text");
        value.set_sensitive(true);
        Ok(Self(value))
    }

    /// The value of the header `Authorization`.
    pub(crate) fn authorization(&self) -> &HeaderValue {
        &self.0
    }

    /// Compares digests, so that the duration of the comparison reveals nothing about the secret.
    pub(crate) fn matches(&self, sent: &HeaderValue) -> bool {
        Sha256::digest(sent) == Sha256::digest(&self.0)
    }
}

/// Files for browsers: the path of each, such as `/index.html`, and its content.
pub type WebFiles = &'static [(&'static str, &'static [u8])];

/// The options of the dashboard's single sign-on (OpenID Connect).
#[derive(Clone, Debug)]
pub struct OidcOptions {
    /// The provider's URL, exactly as its ID tokens have it in `iss`.
    pub issuer: String,
    /// The broker's id at the provider.
    pub client_id: String,
    /// The client's secret at the provider; `None` for a public client.
    pub client_secret: Option<Secret>,
    /// The scopes to ask for besides `openid`; none: `groups`, if the provider lists it.
    pub scopes: Option<Vec<String>>,
    /// Where the ID token names its user.
    pub claims: UserClaims,
}

/// The options of the HTTP server.
#[derive(Clone, Debug)]
pub struct ServerOptions {
    /// The address to listen on; port 0 selects a free port.
    pub listen: SocketAddr,
    /// The secret that all nodes have. Without one, only nodes on this machine may call this one.
    pub cluster_secret: Option<ClusterSecret>,
    /// The TLS for clients. With it, only programs on this machine may still connect without.
    pub tls: Option<Acceptor>,
    /// The keys for TLS between nodes.
    pub node_tls: Option<Arc<NodeTls>>,
    /// Names (`host` or `host:port`) that requests may have in `Host`, besides loopback and the listen address.
    pub allowed_hosts: Vec<String>,
    /// Origins (`scheme://host[:port]`) whose web pages may read and write.
    pub allowed_origins: Vec<String>,
    /// The URL under which browsers reach the server, if a proxy is in front of it.
    pub public_url: Option<String>,
    /// The dashboard's single sign-on (SSO).
    pub oidc: Option<OidcOptions>,
    /// Largest request body after decompression, in bytes.
    pub max_body_bytes: usize,
    /// Largest module, in bytes.
    pub max_module_bytes: usize,
    /// The maximum number of open connections; further ones wait to be accepted.
    pub max_connections: usize,
    /// Longest time for the head of a request to arrive.
    pub header_timeout: Duration,
    /// Longest wait for the next piece of a body.
    pub body_timeout: Duration,
    /// How long a connection may stay open between two requests.
    pub idle_timeout: Duration,
    /// How long a client may read nothing of a response before its connection is closed.
    pub write_timeout: Duration,
    /// The maximum number of headers of a request.
    pub max_headers: usize,
    /// Most bytes of a request's head: names and values of headers, and the path. Its cursor does not count.
    pub max_header_bytes: usize,
    /// How often an event stream sends a heartbeat.
    pub sse_heartbeat: Duration,
    /// How often a WebSocket is pinged; a peer that misses two pings is dropped.
    pub ws_ping_interval: Duration,
    /// How long a WebSocket's peer may read nothing before its subscriptions end, and again before the connection is
    /// closed.
    pub ws_slow_reader_timeout: Duration,
    /// The files of the dashboard. Without any, the server has a plain page instead.
    pub dashboard: WebFiles,
    /// The commit that the program is built from, if it is known.
    pub commit: Option<&'static str>,
}

impl Default for ServerOptions {
    fn default() -> Self {
        Self {
            listen: SocketAddr::from((Ipv4Addr::LOCALHOST, 8080)),
            cluster_secret: None,
            tls: None,
            node_tls: None,
            allowed_hosts: Vec::new(),
            allowed_origins: Vec::new(),
            public_url: None,
            oidc: None,
            max_body_bytes: BODY_BYTES_MAX,
            max_module_bytes: MODULE_BYTES_MAX,
            max_connections: 10_000,
            header_timeout: Duration::from_secs(10),
            body_timeout: Duration::from_secs(30),
            idle_timeout: Duration::from_secs(75),
            write_timeout: Duration::from_secs(30),
            max_headers: 96,
            max_header_bytes: 32 << 10,
            sse_heartbeat: Duration::from_secs(15),
            ws_ping_interval: Duration::from_secs(20),
            ws_slow_reader_timeout: Duration::from_secs(30),
            dashboard: &[],
            commit: None,
        }
    }
}

impl ServerOptions {
    /// Whether only programs on this machine can connect.
    pub fn is_local(&self) -> bool {
        self.listen.ip().to_canonical().is_loopback()
    }

    /// Whether `public_url` or `allowed_hosts` has a name by which other machines reach the server.
    pub fn has_public_name(&self) -> bool {
        let of_url = self.public_url.iter().filter_map(|url| Url::parse(url).ok()?.host_str().map(is_loopback_host));
        let allowed = self.allowed_hosts.iter().filter_map(|name| Authority::try_from(name.as_str()).ok());
        of_url.chain(allowed.map(|name| is_loopback_host(name.host()))).any(|is_loopback| !is_loopback)
    }

    /// `public_url` as browsers write an origin, without a slash at its end.
    ///
    /// # Errors
    /// When it has more than a scheme, a host and a port.
    pub fn public_origin(&self) -> Result<Option<String>, OptionError> {
        let Some(text) = &self.public_url else { return Ok(None) };
        let origin = Url::parse(text).ok().filter(|url| is_plain_url(url) && url.path() == "/");
        let rule = "expected http:// or https://, a host and an optional port, such as https://broker.example.org";
        let origin = origin.ok_or_else(|| OptionError::new("--public-url", text, rule))?;
        Ok(Some(origin.origin().ascii_serialization()))
    }

    /// Checks all options.
    ///
    /// # Errors
    /// The first option with an invalid value.
    pub fn check(&self) -> Result<(), OptionError> {
        self.allowed_hosts.iter().try_for_each(|host| parse_host(host).map(drop))?;
        self.allowed_origins.iter().try_for_each(|origin| parse_origin(origin).map(drop))?;
        self.public_origin()?;
        self.oidc.as_ref().map_or(Ok(()), OidcOptions::check)?;
        let connections = 1..=Semaphore::MAX_PERMITS.min(u32::MAX as usize);
        OptionError::check_number("--max-body-bytes", self.max_body_bytes, 1..=BODY_BYTES_CEILING)?;
        OptionError::check_number("--max-module-bytes", self.max_module_bytes, 1..=MODULE_BYTES_MAX)?;
        OptionError::check_number("--max-connections", self.max_connections, connections)?;
        OptionError::check_number("--max-headers", self.max_headers, 1..=HEADERS_CEILING)?;
        OptionError::check_number("--max-header-bytes", self.max_header_bytes, 1..=HEADER_BYTES_CEILING)?;
        OptionError::check_time("--header-timeout-ms", self.header_timeout)?;
        OptionError::check_time("--body-timeout-ms", self.body_timeout)?;
        OptionError::check_time("--idle-timeout-ms", self.idle_timeout)?;
        OptionError::check_time("--write-timeout-ms", self.write_timeout)?;
        OptionError::check_time("--sse-heartbeat-ms", self.sse_heartbeat)?;
        OptionError::check_time("--ws-ping-interval-ms", self.ws_ping_interval)?;
        OptionError::check_time("--ws-slow-reader-timeout-ms", self.ws_slow_reader_timeout)
    }
}

impl OidcOptions {
    fn check(&self) -> Result<(), OptionError> {
        if !Url::parse(&self.issuer).is_ok_and(|url| is_plain_url(&url) && is_safe_url(&url)) {
            let rule = "expected a URL with https and without a query, such as https://login.example.org; http only on loopback";
            return Err(OptionError::new("--oidc-issuer", &self.issuer, rule));
        }
        if self.client_id.is_empty() {
            return Err(OptionError::new("--oidc-client-id", "", "expected the broker's id at the provider"));
        }
        // RFC 6749 §3.3.
        let mut scopes = self.scopes.iter().flatten();
        if let Some(scope) =
            scopes.find(|scope| scope.contains(|c: char| !c.is_ascii_graphic() || matches!(c, '"' | '\\')))
        {
            return Err(OptionError::new("--oidc-scopes", scope, "expected names such as openid,profile"));
        }
        Ok(())
    }
}

/// Whether nobody on the network can read or change a request to this URL.
pub(crate) fn is_safe_url(url: &Url) -> bool {
    url.scheme() == "https" || (url.scheme() == "http" && url.host_str().is_some_and(is_loopback_host))
}

/// Whether the host of a URL is this machine.
pub fn is_loopback_host(host: &str) -> bool {
    host.eq_ignore_ascii_case("localhost")
        || host.trim_matches(['[', ']']).parse().is_ok_and(|ip: IpAddr| ip.is_loopback())
}

/// Whether it has HTTP's schemes, and no user, query or fragment.
fn is_plain_url(url: &Url) -> bool {
    matches!(url.scheme(), "http" | "https") && !url.as_str().contains(['@', '?', '#'])
}

/// A value for an error, without the user and the password of a URL.
fn without_password(value: &str) -> String {
    match (value.split_once("password="), value.rsplit_once('@')) {
        (Some((start, _)), _) => format!("{}password=…", without_password(start)),
        (None, Some((_, rest))) => format!("…@{rest}"),
        (None, None) => value.to_owned(),
    }
}

/// A host of `allowed_hosts`, in lower case.
pub(crate) fn parse_host(text: &str) -> Result<String, OptionError> {
    let is_valid =
        Authority::try_from(text).is_ok_and(|host| !host.as_str().contains(['@', '*']) && has_valid_port(&host));
    if is_valid {
        return Ok(text.to_ascii_lowercase());
    }
    Err(OptionError::new("--allowed-hosts", text, "expected host or host:port, such as broker.example.org:8080"))
}

/// An origin as browsers write it (RFC 6454 §6.2), so that comparing bytes is enough.
pub(crate) fn parse_origin(text: &str) -> Result<HeaderValue, OptionError> {
    if text == "*" {
        let rule = "it would open the broker to every web page; name the origins";
        return Err(OptionError::new("--allowed-origins", text, rule));
    }
    let host =
        text.strip_prefix("http://").or_else(|| text.strip_prefix("https://")).ok_or_else(|| invalid_origin(text))?;
    let authority = Authority::try_from(host).map_err(|_| invalid_origin(text))?;
    let has_other_characters = host.contains(|c: char| c.is_ascii_uppercase() || matches!(c, '@' | '*'));
    if has_other_characters || authority.host().is_empty() || !has_valid_port(&authority) {
        return Err(invalid_origin(text));
    }
    if host.ends_with(if text.starts_with("https") { ":443" } else { ":80" }) {
        let rule = "leave out the default port of the scheme, as browsers do";
        return Err(OptionError::new("--allowed-origins", text, rule));
    }
    HeaderValue::try_from(text).map_err(|_| invalid_origin(text))
}

fn invalid_origin(text: &str) -> OptionError {
    let rule = "expected scheme://host with an optional port and nothing after it, in lower case, such as \
                https://app.example.org";
    OptionError::new("--allowed-origins", text, rule)
}

/// Whether the port, if there is one, is a number that a socket can have; `Authority` accepts any digits.
fn has_valid_port(host: &Authority) -> bool {
    host.as_str() == host.host() || host.port_u16().is_some_and(|port| port > 0)
}

#[cfg(test)]
mod tests {
    use super::*;

    type Change = fn(&mut ServerOptions);

    #[test]
    fn the_defaults_and_the_limits_are_accepted() {
        let accepted: [Change; 4] = [
            |_| {},
            |o| (o.max_body_bytes, o.max_connections, o.max_headers, o.max_header_bytes) = (1, 1, 1, 1),
            |o| (o.max_headers, o.max_body_bytes) = (HEADERS_CEILING, BODY_BYTES_CEILING),
            |o| (o.header_timeout, o.sse_heartbeat) = (TIME_CEILING, MS),
        ];
        for change in accepted {
            let mut options = ServerOptions::default();
            change(&mut options);
            options.check().expect("it is accepted");
        }
    }

    #[test]
    fn each_number_or_time_beyond_its_limits_is_rejected_by_name() {
        let rejected: [(&str, Change, Change); 12] = [
            ("--max-body-bytes", |o| o.max_body_bytes = 0, |o| o.max_body_bytes = usize::MAX),
            ("--max-module-bytes", |o| o.max_module_bytes = 0, |o| o.max_module_bytes = MODULE_BYTES_MAX + 1),
            ("--max-connections", |o| o.max_connections = 0, |o| o.max_connections = usize::MAX),
            ("--max-headers", |o| o.max_headers = 0, |o| o.max_headers = 4_097),
            ("--max-header-bytes", |o| o.max_header_bytes = 0, |o| o.max_header_bytes = usize::MAX),
            ("--header-timeout-ms", |o| o.header_timeout = Duration::ZERO, |o| o.header_timeout = Duration::MAX),
            ("--body-timeout-ms", |o| o.body_timeout = Duration::ZERO, |o| o.body_timeout = Duration::MAX),
            ("--idle-timeout-ms", |o| o.idle_timeout = Duration::ZERO, |o| o.idle_timeout = Duration::MAX),
            ("--write-timeout-ms", |o| o.write_timeout = Duration::ZERO, |o| o.write_timeout = Duration::MAX),
            ("--sse-heartbeat-ms", |o| o.sse_heartbeat = Duration::ZERO, |o| o.sse_heartbeat = Duration::MAX),
            ("--ws-ping-interval-ms", |o| o.ws_ping_interval = Duration::ZERO, |o| o.ws_ping_interval = Duration::MAX),
            (
                "--ws-slow-reader-timeout-ms",
                |o| o.ws_slow_reader_timeout = Duration::ZERO,
                |o| o.ws_slow_reader_timeout = Duration::MAX,
            ),
        ];
        for (option, small, large) in rejected {
            for change in [small, large] {
                let mut options = ServerOptions::default();
                change(&mut options);
                let error = options.check().expect_err(option).to_string();
                assert!(error.contains(&format!(" for {option}: expected a number from ")), "{option}: {error}");
            }
        }
    }

    #[test]
    fn what_is_no_host_or_origin_is_rejected_by_name() {
        for origin in [
            "*",
            "GET",
            "GET, POST",
            "app.example.org",
            "http://app.example.org/",
            "http://app.example.org/x",
            "null",
            "",
            "http://",
            "http://*.example.org",
            "http://App.example.org",
            "ftp://a",
            "http://a:80",
            "https://u@a",
            "http://a b",
            "http://a.b:99999",
            "http://a.b:0",
            "http://a.b:",
        ] {
            let options = ServerOptions { allowed_origins: vec![origin.to_owned()], ..ServerOptions::default() };
            assert_eq!(options.check().expect_err(origin).name, "--allowed-origins", "{origin}");
        }
        for host in ["", "*", "http://a", "a/b", "u@a", "a:65536", "a:0", "a:"] {
            let options = ServerOptions { allowed_hosts: vec![host.to_owned()], ..ServerOptions::default() };
            assert_eq!(options.check().expect_err(host).name, "--allowed-hosts", "{host}");
        }
    }
}
