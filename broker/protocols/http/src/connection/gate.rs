//! The gate in front of the router: it checks the head of a request, finds its principal, and counts it against the
//! quotas.
//!
//! It is closed by default. Only the files for browsers, inlets and the operations that `openapi` lists as open pass
//! without a login, and nothing reads a body before it. Not here: what a principal may do, which the engine checks in
//! each call.

use std::net::IpAddr;
use std::sync::Arc;

use http::request::Parts;
use http::{HeaderValue, Method, header};
use levada_access::{ExternalIdentity, LoginError};
use levada_api::{ErrorCode, Problem};
use levada_engine::{CountedConnection, Engine, Meter, Permit, PermitPool, Presented, RecentLogin};
use levada_model::limits::TICKET_RIGHTS_BYTES_MAX;
use levada_model::{InletName, Login, Principal, RequestSource, leaves_reserve};
use parking_lot::Mutex;

use super::head_rules::{Destination, Exemptions, HeadRules};
use super::streams::{OpenStream, Streams};
use crate::login::{Cookie, Sent, Site, Visitor, is_from_proxy, needs_login};
use crate::metrics::RecentSeries;
use crate::openapi::is_open_operation;
use crate::options::{OptionError, ServerOptions};
use crate::problems::access::{login_failed, no_connection, quota_exceeded};
use crate::request::split_inlet_path;
use crate::state::{AppState, HasQuota, NeedsReserve};

/// The paths whose handlers need a [`Visitor`] begin like this.
const VISITOR_PATHS: [&str; 4] = ["/v1/login", "/v1/session", "/v1/inlets", "/in/"];
/// The paths whose pages are the same for everyone: the dashboard's screens, and Swagger UI.
const OPEN_FOLDERS: [&str; 2] = ["/ui", "/docs"];

/// Decides whether a request reaches the router, and as which principal.
pub(crate) struct Gate {
    state: AppState,
    pub(super) head_rules: HeadRules,
    site: Arc<Site>,
    /// Whether the server has TLS for clients.
    has_tls: bool,
    /// The paths of the files for browsers.
    open_files: Vec<&'static str>,
    /// The permits for the connections of principals. The acceptor limits the total of all connections.
    connections: PermitPool,
    pub(super) streams: Streams,
}

/// The other end of a connection. Keep it until the socket is closed: it counts against the quota of connections.
pub(crate) struct Client {
    address: IpAddr,
    destination: Destination,
    pub(super) is_tls: bool,
    /// The identity in its certificate, if it has sent one.
    certificate: Option<Result<ExternalIdentity, LoginError>>,
    login: Mutex<RecentLogin>,
    /// The connection counts for the principal of its last request. Through a proxy, several principals can share it.
    counted: Mutex<Option<(Permit, Option<CountedConnection>)>>,
    /// Set when the connection becomes a WebSocket.
    pub(super) socket: Mutex<Option<OpenStream>>,
    pub(super) series: RecentSeries,
}

impl Client {
    pub(crate) fn new(
        address: IpAddr,
        local_address: IpAddr,
        is_tls: bool,
        certificate: Option<Result<ExternalIdentity, LoginError>>,
    ) -> Self {
        Self {
            address: address.to_canonical(),
            destination: Destination::new(local_address),
            is_tls,
            certificate,
            login: Mutex::default(),
            counted: Mutex::default(),
            socket: Mutex::default(),
            series: RecentSeries::default(),
        }
    }

    /// Whether a server with TLS serves this request. What stays on this machine needs none, and neither do health
    /// checks.
    fn may_speak(&self, path: &str) -> bool {
        self.is_tls
            || self.address.is_loopback()
            || self.address == self.destination.address
            || matches!(path, "/healthz" | "/readyz")
    }

    fn source(&self, request_id: &HeaderValue) -> RequestSource {
        RequestSource { address: Some(self.address), request_id: request_id.to_str().ok().map(Box::from) }
    }

    /// Counts the connection once, for the principal's quota and among the `permits` of the node.
    fn count(&self, who: &Principal, meter: &Meter, permits: &PermitPool) -> Result<(), Problem> {
        let mut counted = self.counted.lock();
        counted.take_if(|(permit, _)| permit.who().account() != who.account());
        if !leaves_reserve(who) && who.subject().is_none() && !meter.is_counting() {
            return Ok(());
        }
        let (_, for_quota) = match &mut *counted {
            Some(counted) => counted,
            None => counted.insert((permits.try_take(who).map_err(|error| no_connection(&error))?, None)),
        };
        if !meter.is_counting() {
            *for_quota = None;
        } else if for_quota.is_none() {
            *for_quota = Some(meter.connect().map_err(|error| quota_exceeded(&error))?);
        }
        Ok(())
    }
}

impl Gate {
    /// # Errors
    /// When an option of the heads or of the login is invalid.
    pub(crate) fn new(
        options: &ServerOptions,
        state: AppState,
        open_files: Vec<&'static str>,
    ) -> Result<Self, OptionError> {
        Ok(Self {
            streams: Streams::new(options.max_connections, state.clone()),
            state,
            head_rules: HeadRules::new(options)?,
            site: Arc::new(Site::new(options)?),
            has_tls: options.tls.is_some(),
            open_files,
            connections: PermitPool::new(options.max_connections, "connections of this node"),
        })
    }

    /// Whether a page of any origin may read the response: its request has a ticket, or is the preflight of one that
    /// may have one. A browser never adds a ticket by itself, so a page that has one has got it from its own server.
    pub(super) fn is_for_any_page(&self, parts: &Parts) -> bool {
        if self.is_open(parts) {
            return false;
        }
        let asked = parts.headers.get(header::ACCESS_CONTROL_REQUEST_HEADERS).and_then(|list| list.to_str().ok());
        let is_preflight = parts.method == Method::OPTIONS
            && asked.is_some_and(|list| list.split(',').any(|name| name.trim() == header::AUTHORIZATION));
        is_preflight || Sent::find(&parts.headers, &parts.uri).is_some_and(|sent| sent.is_ticket())
    }

    /// Adds the principal to a request that may pass. The request of an open route gets none.
    ///
    /// # Errors
    /// When the request may not pass.
    pub(super) async fn admit(&self, parts: &mut Parts, client: &Client, id: &HeaderValue) -> Result<(), Problem> {
        let Some(engine) = self.state.engine().ok().filter(|engine| engine.access().accepts_jwts()) else {
            return self.admit_now(parts, client, id);
        };
        if let Some(Sent::Bearer(text)) = Sent::find(&parts.headers, &parts.uri) {
            engine.prepare_login(Presented::Bearer(&text)).await;
        }
        self.admit_now(parts, client, id)?;
        if let Some(who) = parts.extensions.get::<Principal>() {
            engine.access().until_remembered(who).await;
        }
        Ok(())
    }

    fn admit_now(&self, parts: &mut Parts, client: &Client, id: &HeaderValue) -> Result<(), Problem> {
        if self.has_tls && !client.may_speak(parts.uri.path()) {
            return Err(Problem::new(ErrorCode::InvalidRequest, "this broker uses TLS; change http:// to https://"));
        }
        let engine = self.state.engine();
        // Until the engine is open nothing is served, and a client must get 503 whatever its `Host` is.
        let any_host = engine.as_ref().ok().is_none_or(|engine| engine.needs_login());
        let is_open = self.is_open(parts);
        let sent = if is_open { None } else { Sent::find(&parts.headers, &parts.uri) };
        let has_ticket = sent.as_ref().is_some_and(Sent::is_ticket);
        let any_source = self.is_for_inlet_with_secret(parts);
        let exemptions = Exemptions { any_host, any_origin: has_ticket, any_source };
        self.head_rules.check(parts, &client.destination, exemptions)?;
        // A node that starts has only the metrics of its listeners.
        let is_early_scrape =
            engine.is_err() && parts.uri.path() == "/metrics" && self.starts_open(parts) && !has_ticket;
        if !is_open && !is_early_scrape {
            let engine = engine?;
            let is_strict = has_ticket || needs_login(engine, &parts.headers);
            let (who, meter) = self.log_in(engine, parts, sent, client, id, is_strict)?;
            if has_ticket && !matches!(parts.method, Method::GET | Method::HEAD) {
                if who.subject().is_none() || !is_post_of_page(parts) {
                    let detail = "a ticket only reads its own topics, with GET, and runs the queries and writes that it names; use a token";
                    return Err(Problem::new(ErrorCode::Denied, detail));
                }
                // A page's tracing library adds it by itself, and a ticket stores no header of its bearer.
                parts.headers.remove("traceparent");
            }
            client.count(&who, &meter, &self.connections)?;
            if let Err(exceeded) = meter.admit_request() {
                if !may_use_reserve(parts) {
                    return Err(quota_exceeded(&exceeded));
                }
                parts.extensions.insert(NeedsReserve(exceeded));
            }
            if meter.is_counting() {
                parts.extensions.insert(HasQuota);
            }
            parts.extensions.insert(who);
        }
        if VISITOR_PATHS.iter().any(|start| parts.uri.path().starts_with(start)) {
            let site = Arc::clone(&self.site);
            let is_secure = self.site.is_secure(client.is_tls);
            parts.extensions.insert(Visitor { site, source: client.source(id), is_secure });
        }
        Ok(())
    }

    /// Whether a node that is not ready seems to need no login for this request. Only its open engine knows.
    fn starts_open(&self, parts: &Parts) -> bool {
        match self.state.engine_for_peers().get() {
            Some(engine) => !needs_login(engine, &parts.headers),
            None => self.site.is_local && !self.site.has_public_name && !is_from_proxy(&parts.headers),
        }
    }

    fn is_for_inlet_with_secret(&self, parts: &Parts) -> bool {
        split_inlet_path(parts.uri.path())
            .and_then(|(name, _)| InletName::new(name).ok())
            .is_some_and(|name| self.state.backend().is_ok_and(|backend| backend.inlets.demands_secret(&name)))
    }

    fn is_open(&self, parts: &Parts) -> bool {
        let path = parts.uri.path();
        let method = if parts.method == Method::HEAD { "GET" } else { parts.method.as_str() };
        // An inlet checks its senders itself.
        if is_open_operation(method, path) || split_inlet_path(path).is_some() {
            return true;
        }
        let mut rests = OPEN_FOLDERS.iter().filter_map(|folder| path.strip_prefix(folder));
        !path.starts_with("/v1/")
            && (rests.any(|rest| rest.is_empty() || rest.starts_with('/')) || self.open_files.contains(&path))
    }

    /// Authenticates a request. Unless `is_strict`, a client without a valid credential is anonymous, because programs
    /// send arbitrary `Authorization` headers to a broker that needs none.
    fn log_in(
        &self,
        engine: &Engine,
        parts: &Parts,
        sent: Option<Sent<'_>>,
        client: &Client,
        id: &HeaderValue,
        is_strict: bool,
    ) -> Result<(Principal, Meter), Problem> {
        match self.authenticate(engine, parts, sent, client, id) {
            Some(Ok(found)) => Ok(found),
            _ if !is_strict => Ok((Principal::new("anonymous", Login::default(), client.source(id)), Meter::default())),
            Some(Err(problem)) => {
                self.state.metrics().login_failed();
                Err(problem)
            }
            None if !engine.needs_login() => {
                let detail = "authentication is required for a request that a proxy has forwarded: send the header Authorization: \
                              Bearer TOKEN, or start the broker with --auth=off to serve everyone who reaches the proxy";
                Err(Problem::new(ErrorCode::Unauthenticated, detail))
            }
            None => {
                let detail = "authentication is required: send the header Authorization: Bearer TOKEN; a token in the URL does not count";
                Err(Problem::new(ErrorCode::Unauthenticated, detail))
            }
        }
    }

    /// Checks the first credential of a request, and never the next one. None if it has none.
    fn authenticate(
        &self,
        engine: &Engine,
        parts: &Parts,
        sent: Option<Sent<'_>>,
        client: &Client,
        id: &HeaderValue,
    ) -> Option<Result<(Principal, Meter), Problem>> {
        let presented = match &sent {
            Some(Sent::Bearer(text)) => Ok(Presented::Bearer(text)),
            Some(Sent::Ticket(text)) => Ok(Presented::Ticket(text)),
            Some(Sent::Malformed(rule)) => Err(Problem::new(ErrorCode::Unauthenticated, *rule)),
            None => match self.session(engine, parts, client) {
                Some(session) => self.head_rules.check_cookie_use(parts).map(|()| Presented::Session(session)),
                None => client.certificate.as_ref()?.as_ref().map(Presented::External).map_err(login_failed),
            },
        };
        Some(presented.and_then(|presented| {
            let found = engine.access().authenticate_again(&mut client.login.lock(), presented, client.source(id));
            found.map_err(|error| login_failed(&error))
        }))
    }

    fn session<'a>(&self, engine: &Engine, parts: &'a Parts, client: &Client) -> Option<&'a str> {
        parts.headers.get(header::COOKIE)?;
        Cookie::of_session(engine, self.site.is_secure(client.is_tls)).find(&parts.headers)
    }
}

/// Whether the request asks for a ticket, with a body so short that the route may read its subject beyond the quota.
/// Otherwise busy pages would keep all other pages from opening.
fn may_use_reserve(parts: &Parts) -> bool {
    let length = parts.headers.get(header::CONTENT_LENGTH).and_then(|length| length.to_str().ok()?.parse().ok());
    parts.method == Method::POST
        && parts.uri.path() == "/v1/tickets"
        && length.is_some_and(|length: usize| length <= TICKET_RIGHTS_BYTES_MAX)
        && !parts.headers.contains_key(header::CONTENT_ENCODING)
}

/// Whether the request may run a named query, or write values.
fn is_post_of_page(parts: &Parts) -> bool {
    let path = parts.uri.path();
    let of_topic = path.strip_prefix("/v1/topics/").and_then(|rest| rest.split_once('/'));
    parts.method == Method::POST && (path == "/v1/sql" || matches!(of_topic, Some((_, "values" | "records"))))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn without_tls_the_network_reaches_only_the_health_checks() {
        for (address, is_tls, path, expected) in [
            ("192.0.2.1", false, "/v1/topics", false),
            ("192.0.2.1", false, "/", false),
            ("192.0.2.1", false, "/readyz", true),
            ("192.0.2.1", true, "/v1/topics", true),
            ("192.0.2.2", false, "/v1/topics", true),
            ("::ffff:127.0.0.1", false, "/v1/topics", true),
        ] {
            // A listener for both IP versions reports the second form.
            for local in ["192.0.2.2", "::ffff:192.0.2.2"] {
                let [from, to] = [address, local].map(|text| text.parse().expect("an address"));
                let client = Client::new(from, to, is_tls, None);
                assert_eq!(client.may_speak(path), expected, "{address} {local} {is_tls} {path}");
            }
        }
    }
}
