//! Checks the head of every request before its route: its size, its `Transfer-Encoding`, the `Host` that it names, and
//! the web page that it comes from. Any web page can reach loopback, by its name or (DNS rebinding) by its own.

use std::borrow::Cow;
use std::net::IpAddr;
use std::sync::OnceLock;

use http::request::Parts;
use http::uri::Authority;
use http::{HeaderMap, HeaderName, HeaderValue, Method, Uri, Version, header};
use levada_access::SecretKind;
use levada_api::{ErrorCode, Problem, echo};
use levada_model::limits::CURSOR_CHARS_MAX;

use crate::options::{OptionError, ServerOptions, parse_host, parse_origin};
use crate::request::split_inlet_path;
use crate::response::LAST_EVENT_ID;

const SEC_FETCH_SITE: HeaderName = HeaderName::from_static("sec-fetch-site");
/// Load balancers check these paths under their own names. The responses contain no data.
const HEALTH_PATHS: [&str; 2] = ["/healthz", "/readyz"];

/// The rules for heads, read once from the options.
#[derive(Debug)]
pub(crate) struct HeadRules {
    hosts: Vec<String>,
    origins: Vec<HeaderValue>,
    /// The origin of the server's own pages behind a proxy, which may change `Host`.
    public_origin: Option<HeaderValue>,
    headers_max: usize,
    header_bytes_max: usize,
}

/// The rules that a request does not need, because a web page gains nothing without a credential.
#[derive(Clone, Copy, Debug, Default)]
pub(super) struct Exemptions {
    /// The request needs authentication, and DNS rebinding gets no cookie. Ignored if the options name the hosts.
    pub(super) any_host: bool,
    /// The request passes only with its ticket.
    pub(super) any_origin: bool,
    /// The request passes only with the secret of its inlet, so neither its host nor its origin matters.
    pub(super) any_source: bool,
}

/// Where a connection has arrived.
pub(super) struct Destination {
    /// The canonical address of this machine.
    pub(super) address: IpAddr,
    /// The `Host` of the first request. Later requests mostly repeat it, and it is not parsed again.
    first_host: OnceLock<NamedHost>,
}

#[derive(Clone)]
struct NamedHost {
    authority: Authority,
    is_allowed: bool,
}

impl Destination {
    pub(super) fn new(address: IpAddr) -> Self {
        Self { address: address.to_canonical(), first_host: OnceLock::new() }
    }
}

impl HeadRules {
    /// # Errors
    /// When a host or origin of the options is invalid.
    pub(crate) fn new(options: &ServerOptions) -> Result<Self, OptionError> {
        let hosts = options.allowed_hosts.iter().map(|host| parse_host(host)).collect::<Result<_, _>>()?;
        let origins = options.allowed_origins.iter().map(|origin| parse_origin(origin)).collect::<Result<_, _>>()?;
        let public_origin = options.public_origin()?.and_then(|origin| origin.try_into().ok());
        Ok(Self {
            hosts,
            origins,
            public_origin,
            headers_max: options.max_headers,
            header_bytes_max: options.max_header_bytes,
        })
    }

    /// The origins that may read and write from web pages.
    pub(crate) fn origins(&self) -> &[HeaderValue] {
        &self.origins
    }

    /// Whether the request comes from a page of an allowed origin.
    pub(crate) fn allows_origin(&self, headers: &HeaderMap) -> bool {
        let mut origins = headers.get_all(header::ORIGIN).iter();
        matches!((origins.next(), origins.next()), (Some(origin), None) if self.origins.contains(origin))
    }

    /// # Errors
    /// Why the request is rejected.
    pub(super) fn check(&self, parts: &Parts, local: &Destination, exemptions: Exemptions) -> Result<(), Problem> {
        self.check_size(parts)?;
        check_transfer_encoding(&parts.headers)?;
        let host = self.named_host(parts, local)?;
        if exemptions.any_source {
            return Ok(());
        }
        if !(exemptions.any_host && self.hosts.is_empty())
            && let Some(other) = self.refused_host(parts, local)?
            && !HEALTH_PATHS.contains(&parts.uri.path())
        {
            // That flag would open the whole API to a tunnel.
            let remedy = match split_inlet_path(parts.uri.path()) {
                Some(_) => "only an inlet with a secret accepts any host, so check its name, and give it a secret",
                None => "allow it with --allowed-hosts",
            };
            let detail = format!("the host {other} is not allowed; {remedy}");
            return Err(Problem::new(ErrorCode::MisdirectedRequest, detail));
        }
        if exemptions.any_origin
            || !self.is_cross_site(&parts.headers, host.as_deref().map(|host| &host.authority))
            || self.allows_origin(&parts.headers)
        {
            return Ok(());
        }
        let origin = parts.headers.get(header::ORIGIN).map(|origin| String::from_utf8_lossy(origin.as_bytes()));
        let remedy = remedy(origin.as_deref());
        let origin = echo(origin.as_deref().unwrap_or_default());
        if !only_reads(parts) {
            tracing::warn!(%origin, path = logged_path(&parts.uri), remedy, "rejected a request of another site's web page");
            let detail = format!("web pages of other sites may not write here, nor open a WebSocket; {remedy}");
            return Err(Problem::new(ErrorCode::CrossSite, detail));
        }
        // A link to this server has no origin.
        if !origin.is_empty() {
            tracing::info!(%origin, path = logged_path(&parts.uri), remedy, "another site's web page cannot read the response");
        }
        Ok(())
    }

    /// The host that a request names in its header or its target, if it is not allowed.
    ///
    /// # Errors
    /// When the header is invalid.
    fn refused_host(&self, parts: &Parts, local: &Destination) -> Result<Option<Authority>, Problem> {
        Ok(match self.named_host(parts, local)? {
            Some(host) if !host.is_allowed => Some(host.into_owned().authority),
            _ => parts.uri.authority().filter(|name| !self.allows_host(name, local.address)).cloned(),
        })
    }

    /// Checks that a request with the cookie of a session comes from one of the server's own pages. `SameSite` ignores
    /// ports, so a browser also sends the cookie for the pages of other servers on this host. Allowed origins are no
    /// exception.
    ///
    /// # Errors
    /// When it does not, or writes without saying where it comes from.
    pub(super) fn check_cookie_use(&self, parts: &Parts) -> Result<(), Problem> {
        let headers = &parts.headers;
        let is_foreign = self.is_cross_site(headers, host(parts)?.map(parse_authority).transpose()?.as_ref())
            || headers.get(SEC_FETCH_SITE).is_some_and(|site| site == "same-site");
        if is_foreign || !(only_reads(parts) || headers.contains_key(header::ORIGIN)) {
            let detail = "the cookie of a session works only with the Origin of this broker's own pages; send a token, or behind a \
                          proxy start the broker with --public-url";
            return Err(Problem::new(ErrorCode::CrossSite, detail));
        }
        Ok(())
    }

    /// Whether a browser sends this for a page of another site (Fetch §3.1, Fetch Metadata §2.2). Programs that are no
    /// browsers send neither header.
    fn is_cross_site(&self, headers: &HeaderMap, host: Option<&Authority>) -> bool {
        let mut others =
            headers.get_all(header::ORIGIN).iter().filter(|origin| self.public_origin.as_ref() != Some(*origin));
        others.any(|origin| host.is_none_or(|host| !is_same_origin(origin, host)))
            || headers.get(SEC_FETCH_SITE).is_some_and(|site| {
                // An image has no `Origin`, and `same-site` includes the other ports of this host.
                site == "cross-site" || (site == "same-site" && !headers.contains_key(header::ORIGIN))
            })
    }

    fn named_host<'a>(&self, parts: &Parts, local: &'a Destination) -> Result<Option<Cow<'a, NamedHost>>, Problem> {
        let Some(sent) = host(parts)? else { return Ok(None) };
        if let Some(first) = local.first_host.get().filter(|first| sent == first.authority.as_str()) {
            return Ok(Some(Cow::Borrowed(first)));
        }
        let authority = parse_authority(sent)?;
        let host = NamedHost { is_allowed: self.allows_host(&authority, local.address), authority };
        local.first_host.get_or_init(|| host.clone());
        Ok(Some(Cow::Owned(host)))
    }

    fn check_size(&self, parts: &Parts) -> Result<(), Problem> {
        let count = parts.headers.len();
        if count > self.headers_max {
            let detail = format!("the request has {count} headers");
            return Err(too_large("--max-headers", self.headers_max, &detail));
        }
        let path = parts.uri.path_and_query().map_or(0, |path| path.as_str().len());
        let bytes = path + parts.headers.iter().map(|(name, value)| name.as_str().len() + value.len()).sum::<usize>();
        if bytes > self.header_bytes_max && bytes - cursor_bytes(parts) > self.header_bytes_max {
            let detail = format!("the request's path and headers have {bytes} bytes");
            return Err(too_large("--max-header-bytes", self.header_bytes_max, &detail));
        }
        Ok(())
    }

    /// Loopback names, the address that the connection came to, the allowed hosts and the public URL; loopback with any
    /// port.
    fn allows_host(&self, named: &Authority, local: IpAddr) -> bool {
        let host = named.host();
        let bare = host.strip_circumfix('[', ']').unwrap_or(host);
        if host.eq_ignore_ascii_case("localhost") {
            return true;
        }
        if let Ok(ip) = bare.parse::<IpAddr>()
            && (ip.is_loopback() || ip.to_canonical() == local)
        {
            return true;
        }
        let mut allowed = self.hosts.iter();
        allowed.any(|allowed| host.eq_ignore_ascii_case(allowed) || named.as_str().eq_ignore_ascii_case(allowed))
            || self.public_origin.as_ref().is_some_and(|origin| is_same_origin(origin, named))
    }
}

/// The path of a request for the log. It ends where a token seems to begin, which a user has pasted in the place of its
/// id.
pub(super) fn logged_path(uri: &Uri) -> &str {
    const START: &str = "lvd_";
    let path = uri.path();
    // The path below an inlet may have its secret.
    let path = split_inlet_path(path).map_or(path, |(_, rest)| &path[..path.len() - rest.len()]);
    let token = path.match_indices(START).find(|(at, _)| SecretKind::Token.id_in(&path[*at..]).is_some());
    token.map_or(path, |(at, _)| &path[..at + START.len()])
}

fn too_large(setting: &str, limit: usize, detail: &str) -> Problem {
    let detail = format!("{detail}; at most {limit} are allowed (setting {setting})");
    Problem::new(ErrorCode::HeadersTooLarge, detail).limited(setting, limit as u64)
}

/// Bytes of the cursor in a request, up to the longest one that is valid. They do not count, so that the broker accepts
/// every cursor that it returned.
fn cursor_bytes(parts: &Parts) -> usize {
    let query = parts.uri.query().unwrap_or_default().split('&');
    let in_query = query.filter_map(|pair| pair.strip_prefix("from=").or_else(|| pair.strip_prefix("cursor=")));
    let in_header = parts.headers.get(LAST_EVENT_ID).map(HeaderValue::len);
    in_query.map(str::len).chain(in_header).max().unwrap_or(0).min(CURSOR_CHARS_MAX)
}

/// hyper decodes `chunked`, and would pass the bytes of any other coding on as the body (RFC 9112 §6.1).
fn check_transfer_encoding(headers: &HeaderMap) -> Result<(), Problem> {
    let mut codings = headers.get_all(header::TRANSFER_ENCODING).iter();
    let Some(first) = codings.next() else { return Ok(()) };
    if first.as_bytes().eq_ignore_ascii_case(b"chunked") && codings.next().is_none() {
        return Ok(());
    }
    let detail = format!(
        "unsupported Transfer-Encoding {:?}: expected only chunked; name a compression in Content-Encoding",
        echo(&String::from_utf8_lossy(first.as_bytes()))
    );
    Err(Problem::new(ErrorCode::UnsupportedTransferEncoding, detail))
}

/// The one `Host` of a request (RFC 9112 §3.2). HTTP/1.0 needs none, and no browser sends such a request.
fn host(parts: &Parts) -> Result<Option<&HeaderValue>, Problem> {
    let mut all = parts.headers.get_all(header::HOST).iter();
    let detail = match (all.next(), all.next()) {
        (Some(host), None) => return Ok(Some(host)),
        (None, _) if parts.version == Version::HTTP_10 => return Ok(None),
        (None, _) => "the request has no Host header",
        (Some(_), Some(_)) => "the request has several Host headers",
    };
    Err(Problem::new(ErrorCode::InvalidRequest, detail))
}

fn parse_authority(host: &HeaderValue) -> Result<Authority, Problem> {
    let authority = Authority::try_from(host.as_bytes()).ok().filter(|authority| !authority.as_str().contains('@'));
    authority
        .ok_or_else(|| Problem::new(ErrorCode::InvalidRequest, "the Host header is not a host with an optional port"))
}

/// Whether a request cannot write. Through a WebSocket a page could write and read, whatever the method that opens it,
/// and an inlet also stores the query of a `GET`.
fn only_reads(parts: &Parts) -> bool {
    let may_write = match parts.method {
        Method::GET | Method::HEAD => split_inlet_path(parts.uri.path()).is_some(),
        Method::OPTIONS => false,
        _ => true,
    };
    !may_write && !parts.headers.contains_key(header::UPGRADE)
}

/// What the operator of the server, or the author of the page, can do.
fn remedy(origin: Option<&str>) -> String {
    match origin {
        Some("null") => {
            "a page that was opened as a file has the origin null, which can never be allowed: open it from a \
            web server, such as `python3 -m http.server`, and allow that server's origin with --allowed-origins"
                .to_owned()
        }
        Some(origin) if parse_origin(origin).is_ok() => {
            format!("start the server with --allowed-origins {origin} to allow it")
        }
        _ => "--allowed-origins allows the origin of a page".to_owned(),
    }
}

fn is_same_origin(origin: &HeaderValue, host: &Authority) -> bool {
    let Ok(origin) = origin.to_str() else { return false };
    // Behind a proxy that ends TLS the page has https and this server has http.
    [("http://", ":80"), ("https://", ":443")].into_iter().any(|(scheme, default_port)| {
        let Some(origin_host) = origin.strip_prefix(scheme) else { return false };
        let origin_host = origin_host.trim_suffix(default_port);
        let host = host.as_str().strip_suffix(default_port).unwrap_or(host.as_str());
        origin_host.eq_ignore_ascii_case(host)
    })
}

#[cfg(test)]
mod tests {
    use http::Request;

    use super::*;

    fn rules(hosts: &[&str], origins: &[&str]) -> HeadRules {
        let options = ServerOptions {
            allowed_hosts: hosts.iter().map(|&host| host.to_owned()).collect(),
            allowed_origins: origins.iter().map(|&origin| origin.to_owned()).collect(),
            ..ServerOptions::default()
        };
        HeadRules::new(&options).expect("valid")
    }

    fn check(rules: &HeadRules, method: Method, headers: &[(&str, &str)]) -> Option<ErrorCode> {
        let mut request = Request::builder().method(method).uri("/v1/topics");
        for (name, value) in headers {
            request = request.header(*name, *value);
        }
        let parts = request.body(()).expect("valid").into_parts().0;
        rules
            .check(&parts, &Destination::new([192, 0, 2, 7].into()), Exemptions::default())
            .err()
            .map(|problem| problem.code)
    }

    #[test]
    fn loopback_the_own_address_and_allowed_hosts_are_accepted() {
        let rules = rules(&["broker.example.org", "other.example.org:8080"], &[]);
        for host in [
            "localhost",
            "LocalHost:1",
            "127.0.0.1:8080",
            "127.9.9.9",
            "[::1]",
            "[::1]:80",
            "192.0.2.7",
            "192.0.2.7:9",
            "broker.example.org",
            "Broker.Example.ORG:99",
            "other.example.org:8080",
        ] {
            assert_eq!(check(&rules, Method::GET, &[("host", host)]), None, "{host}");
        }
    }

    #[test]
    fn other_hosts_are_rejected() {
        let rules = rules(&["other.example.org:8080"], &[]);
        for host in [
            "evil.example.net",
            "localhost.evil.example.net",
            "evil.localhost",
            "127.0.0.1.evil.example.net",
            "192.0.2.8",
            "other.example.org",
            "other.example.org:8081",
            "[::2]",
        ] {
            assert_eq!(check(&rules, Method::GET, &[("host", host)]), Some(ErrorCode::MisdirectedRequest), "{host}");
        }
        for bad in [&[][..], &[("host", "")], &[("host", "a b")], &[("host", "u@localhost")]] {
            assert_eq!(check(&rules, Method::GET, bad), Some(ErrorCode::InvalidRequest), "{bad:?}");
        }
        let twice = [("host", "localhost"), ("host", "localhost")];
        assert_eq!(check(&rules, Method::GET, &twice), Some(ErrorCode::InvalidRequest));
    }

    #[test]
    fn another_sites_page_reads_but_does_not_write() {
        let rules = rules(&[], &["https://app.example.org"]);
        let host = ("host", "localhost:8080");
        for (allowed, headers) in [
            (true, &[host][..]),
            (true, &[host, ("origin", "http://localhost:8080")]),
            (true, &[host, ("origin", "http://LOCALHOST:8080"), ("sec-fetch-site", "same-origin")]),
            (true, &[host, ("origin", "https://app.example.org"), ("sec-fetch-site", "cross-site")]),
            (true, &[host, ("sec-fetch-site", "none")]),
            (false, &[host, ("origin", "http://localhost:3000")]),
            (false, &[host, ("origin", "http://localhost")]),
            (false, &[host, ("origin", "null")]),
            (false, &[host, ("origin", "")]),
            (false, &[host, ("origin", "http://app.example.org")]),
            (false, &[host, ("origin", "https://app.example.org.evil.net")]),
            (false, &[host, ("origin", "https://app.example.org"), ("origin", "https://evil.example.net")]),
            (false, &[host, ("sec-fetch-site", "cross-site")]),
        ] {
            for method in [Method::POST, Method::PUT, Method::PATCH, Method::DELETE] {
                let expected = if allowed { None } else { Some(ErrorCode::CrossSite) };
                assert_eq!(check(&rules, method, headers), expected, "{headers:?}");
            }
            assert_eq!(check(&rules, Method::GET, headers), None, "{headers:?}");
            let upgrade = [headers, &[("upgrade", "websocket")]].concat();
            let expected = if allowed { None } else { Some(ErrorCode::CrossSite) };
            assert_eq!(check(&rules, Method::GET, &upgrade), expected, "{upgrade:?}");
        }
    }

    #[test]
    fn a_rejected_page_gets_the_remedy() {
        let rules = rules(&[], &["https://app.example.org"]);
        for (origin, words) in [
            ("http://127.0.0.1:5500", "with --allowed-origins http://127.0.0.1:5500 "),
            ("null", "opened as a file has the origin null, which can never be allowed"),
            ("", "--allowed-origins allows the origin"),
        ] {
            let request = Request::builder().method(Method::POST).uri("/v1/topics").header("host", "localhost");
            let parts = request.header("origin", origin).body(()).expect("valid").into_parts().0;
            let problem =
                rules.check(&parts, &Destination::new([127, 0, 0, 1].into()), Exemptions::default()).expect_err(origin);
            assert!(problem.detail.contains(words), "{problem:?}");
        }
    }

    #[test]
    fn a_default_port_is_the_same_as_none() {
        let rules = rules(&["broker.example.org"], &[]);
        let headers = [("host", "broker.example.org:443"), ("origin", "https://broker.example.org")];
        assert_eq!(check(&rules, Method::POST, &headers), None);
    }

    #[test]
    fn each_request_of_a_connection_is_judged_by_its_own_host() {
        let rules = HeadRules::new(&ServerOptions::default()).expect("the defaults are valid");
        for [first, second] in [["localhost", "other.example"], ["other.example", "localhost"]] {
            let local = Destination::new([127, 0, 0, 1].into());
            for host in [first, first, second, first] {
                let (parts, ()) = http::Request::get("/").header("host", host).body(()).expect("valid").into_parts();
                assert_eq!(rules.check(&parts, &local, Exemptions::default()).is_ok(), host == "localhost");
            }
        }
    }
}
