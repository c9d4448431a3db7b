//! What happens with every request around its route: its id, the gate, CORS, panics, problems in place of bare
//! error statuses, headers of every response, metrics and the access log.

use std::panic::AssertUnwindSafe;
use std::sync::atomic::{AtomicU64, Ordering};
use std::sync::{Arc, LazyLock};
use std::time::{Duration, Instant};

use axum::Router;
use axum::body::Body;
use axum::extract::{MatchedPath, Request};
use axum::response::{IntoResponse, Response};
use axum::routing::Route;
use futures_util::{FutureExt, TryFutureExt};
use http::request::Parts;
use http::{HeaderMap, HeaderName, HeaderValue, Method, StatusCode, Uri, header};
use levada_access::Quota;
use levada_api::media::{JSON, PROBLEM, SCHEMA_REGISTRY};
use levada_api::{Effect, ErrorCode, Problem};
use levada_model::{Principal, TopicName};
use tokio::time::sleep_until;
use tower::util::{BoxCloneSyncService, ServiceExt};
use tower::{Layer, Service, service_fn};
use tower_http::cors::{AllowHeaders, AllowOrigin, Cors, CorsLayer};
use uuid::Uuid;

use super::head_rules::logged_path;
use super::schema_quota::SchemaQuota;
use super::senders::Sender;
use super::{Client, Gate};
use crate::login::Sent;
use crate::problems::access::quota_exceeded;
use crate::problems::{denied, topic_name};
use crate::request::accepts;
use crate::response::{
    ProblemResponse, as_confluent_error, as_iceberg_error, count_memory, is_catalog_path, is_confluent_path,
    is_event_stream_request, is_registry_path, problem_as_event, trim_confluent_path,
};
use crate::state::AppState;

/// The header with a request's id: the client may choose it, and the response has it too.
const X_REQUEST_ID: HeaderName = HeaderName::from_static("x-request-id");
/// Longest id that a client may choose.
const REQUEST_ID_BYTES_MAX: usize = 128;
/// How long a browser may remember the response to a preflight.
const PREFLIGHT_MAX_AGE: Duration = Duration::from_secs(600);
/// The time that a handler has to finish, or to respond with a more exact error, after its credential ends. Younger
/// requests are not watched, because watching takes a lock that all connections share.
const LOGIN_END_PATIENCE: Duration = Duration::from_millis(400);

type Inner = BoxCloneSyncService<Request, Response, !>;

/// The whole service, as connections call it.
pub(crate) struct HttpService {
    state: AppState,
    routes: Arc<GatedRouter>,
    /// The routes with CORS for pages of allowed origins.
    cors: Cors<Inner>,
    /// The routes with CORS for pages of any origin that have a ticket.
    ticket_cors: Cors<Inner>,
    /// The routes with CORS for a ticket in the URL. They allow credentials, which a beacon always sends. The gate
    /// ignores a cookie or client certificate beside a ticket, and a preflight response is valid only for its own URL.
    url_ticket_cors: Cors<Inner>,
}

/// The router, which no request reaches except through the gate.
struct GatedRouter {
    gate: Gate,
    router: Router,
    state: AppState,
}

impl HttpService {
    pub(crate) fn new(router: Router, gate: Gate, state: AppState) -> Self {
        let allowed = AllowOrigin::list(gate.head_rules.origins().iter().cloned());
        let routes = Arc::new(GatedRouter { gate, router, state: state.clone() });
        let shared = Arc::clone(&routes);
        let inner = BoxCloneSyncService::new(service_fn(move |request: Request| {
            let routes = Arc::clone(&shared);
            let (mut parts, body) = request.into_parts();
            let (client, id): (Arc<Client>, HeaderValue) = parts.extensions.remove().expect("`respond` adds them");
            async move { Ok(routes.route(parts, body, &client, &id).await) }
        }));
        let methods = [Method::GET, Method::HEAD, Method::POST, Method::PUT, Method::PATCH, Method::DELETE];
        let cors = cors_layer(allowed, &methods).layer(inner.clone());
        let ticket_cors = cors_layer(AllowOrigin::any(), &methods[..3]).layer(inner.clone());
        let url_ticket_cors =
            cors_layer(AllowOrigin::mirror_request(), &methods[..3]).allow_credentials(true).layer(inner);
        Self { state, routes, cors, ticket_cors, url_ticket_cors }
    }

    pub(crate) async fn respond(&self, mut request: Request, client: &Arc<Client>) -> Response {
        trim_confluent_path(request.uri_mut());
        let started = Instant::now();
        let running = self.state.metrics().running();
        let id = request_id(request.headers());
        let method = request.method().clone();
        let uri = request.uri().clone();
        tracing::trace!(target: "levada::access", %method, path = logged_path(&uri), ?id, "request received");
        let is_for_events = is_event_stream_request(&request);
        if is_for_events {
            self.state.wait_until_open().await;
        }
        // Whatever a client of the registry accepts, it reads JSON.
        let registry_media = is_registry_path(uri.path())
            .then(|| accepts(request.headers(), &[SCHEMA_REGISTRY, JSON]).unwrap_or(SCHEMA_REGISTRY));
        let sender = Sender::of(&method, request.headers());
        let (mut parts, body) = request.into_parts();
        let mut response = if let Some(cors) = self.cors_for(&parts) {
            parts.extensions.insert((Arc::clone(client), id.clone()));
            cors.clone().oneshot(Request::from_parts(parts, body)).await.unwrap_or_else(|never| match never {})
        } else {
            self.routes.route(parts, body, client, &id).await
        };
        if let Some(sender) = sender {
            sender.finish(&mut response, uri.path(), &self.state);
        }
        if let Some(quota) = response.extensions().get::<Quota>() {
            self.state.metrics().quota_exceeded(*quota);
        }
        if is_catalog_path(uri.path()) {
            response = as_iceberg_error(response, &method, uri.path()).await;
        } else if is_confluent_path(uri.path()) {
            response = as_confluent_error(response, uri.path()).await;
        } else if is_for_events {
            response = problem_as_event(response).await;
        }
        if let Some(media) = registry_media
            && let Some(own) = response.headers_mut().get_mut(header::CONTENT_TYPE).filter(|own| **own == JSON)
        {
            *own = HeaderValue::from_static(media);
        }
        self.finish(&mut response, uri.path(), id.clone());
        let route = response.extensions_mut().remove::<MatchedPath>();
        let elapsed = started.elapsed();
        drop(running);
        self.state.metrics().responded(&client.series, &method, route, response.status(), elapsed);
        log(&method, &uri, response.status(), &id, elapsed);
        response
    }

    fn cors_for(&self, parts: &Parts) -> Option<&Cors<Inner>> {
        parts.headers.get(header::ORIGIN)?;
        let gate = &self.routes.gate;
        let is_for_any_page = gate.is_for_any_page(parts);
        if is_for_any_page && matches!(Sent::find(&parts.headers, &parts.uri), Some(Sent::Ticket(_))) {
            return Some(&self.url_ticket_cors);
        }
        if gate.head_rules.allows_origin(&parts.headers) {
            return Some(&self.cors);
        }
        is_for_any_page.then_some(&self.ticket_cors)
    }

    fn finish(&self, response: &mut Response, path: &str, id: HeaderValue) {
        let headers = response.headers_mut();
        headers.insert(X_REQUEST_ID, id);
        headers.insert(header::X_CONTENT_TYPE_OPTIONS, const { HeaderValue::from_static("nosniff") });
        if path.starts_with("/v1") || is_catalog_path(path) || is_confluent_path(path) {
            headers.insert(header::CACHE_CONTROL, const { HeaderValue::from_static("no-store") });
        }
        if !self.routes.gate.head_rules.origins().is_empty() && !headers.contains_key(header::VARY) {
            headers.insert(header::VARY, HeaderValue::from_static("origin"));
        }
    }
}

impl GatedRouter {
    /// Asks the gate and calls the router. Panics are caught, and every error becomes a problem. No handler outlives
    /// its login.
    async fn route(&self, mut parts: Parts, body: Body, client: &Client, id: &HeaderValue) -> Response {
        if let Err(problem) = self.gate.admit(&mut parts, client, id).await {
            return ProblemResponse(problem).into_response();
        }
        let method = parts.method.clone();
        let uri = parts.uri.clone();
        let effect = if method.is_safe() { Effect::None } else { Effect::Possible };
        // The routes that need no login never wait.
        let caller = parts.extensions.get::<Principal>().cloned();
        let streams = &self.gate.streams;
        let _poll = match caller.as_ref().map(|who| streams.admit_poll(&parts, who)).transpose() {
            Ok(permit) => permit,
            Err(reason) => return streams.refuse(&reason, Effect::None),
        };
        let schema_quota = SchemaQuota::of(&parts, &self.state);
        if let Some(quota) = &schema_quota
            && let Err(exceeded) = quota.wait().await
        {
            return ProblemResponse(quota_exceeded(&exceeded)).into_response();
        }
        let who = caller.as_ref().filter(|who| !who.is_anonymous());
        let response = self.router.clone().oneshot(Request::from_parts(parts, body));
        let response = tokio::select! {
            biased;
            response = AssertUnwindSafe(response).catch_unwind() => response,
            Some(problem) = self.login_ended(who) => return ProblemResponse(problem.effect(effect)).into_response(),
        };
        let response = match response {
            Ok(response) => response.unwrap_or_else(|never| match never {}),
            Err(_) => {
                tracing::error!(%method, path = logged_path(&uri), "a handler panicked; this is a bug of the broker");
                let detail = "the broker has a bug; find the reason in its log by the id of this request";
                ProblemResponse(Problem::new(ErrorCode::Internal, detail)).into_response()
            }
        };
        if let Some(quota) = schema_quota {
            quota.charge(&response);
        }
        let response = as_problem(response, &method, &uri);
        let response = count_memory(response, self.state.unread_responses(), self.state.incoming(), who, &method, &uri);
        let Some(caller) = &caller else { return response };
        streams.admit(response, caller, client).unwrap_or_else(|reason| streams.refuse(&reason, effect))
    }

    /// Returns a while after the login of a request has ended; at once and with none, if it has no login.
    async fn login_ended(&self, who: Option<&Principal>) -> Option<Problem> {
        let who = who?;
        let engine = self.state.engine().ok()?;
        sleep_until((Instant::now() + LOGIN_END_PATIENCE).into()).await;
        let ended = engine.until_denied(who, &|| engine.check_login(who)).await;
        sleep_until((Instant::now() + LOGIN_END_PATIENCE).into()).await;
        Some(denied(&ended))
    }
}

/// Replaces a bare error status of the libraries by a problem; keeps its headers, such as `Allow`.
fn as_problem(response: Response, method: &Method, uri: &Uri) -> Response {
    let status = response.status();
    if !status.is_client_error() && !status.is_server_error() {
        return response;
    }
    let path = uri.path();
    let is_problem = response
        .headers()
        .get(header::CONTENT_TYPE)
        .is_some_and(|media| media.as_bytes().starts_with(PROBLEM.as_bytes()));
    if is_problem {
        return response;
    }
    let problem = match status {
        StatusCode::NOT_FOUND => not_found(path),
        StatusCode::METHOD_NOT_ALLOWED => {
            let allow = response.headers().get(header::ALLOW).and_then(|allow| allow.to_str().ok());
            let detail = format!("{path} does not accept {method}; accepted: {}", allow.unwrap_or("none"));
            Problem::new(ErrorCode::MethodNotAllowed, detail)
        }
        StatusCode::BAD_REQUEST => Problem::new(ErrorCode::InvalidRequest, "the request is malformed"),
        _ => {
            tracing::error!(%status, %method, path, "an error status without a problem; this is a bug of the broker");
            Problem::new(ErrorCode::Internal, format!("the broker failed with status {status}"))
        }
    };
    let mut with_problem = ProblemResponse(problem).into_response();
    if let Some(allow) = response.headers().get(header::ALLOW) {
        with_problem.headers_mut().insert(header::ALLOW, allow.clone());
    }
    if let Some(route) = response.extensions().get::<MatchedPath>() {
        with_problem.extensions_mut().insert(route.clone());
    }
    with_problem
}

/// The path does not exist. A path with an empty topic name gets the rule of names.
fn not_found(path: &str) -> Problem {
    if path.strip_prefix("/v1/topics/").is_some_and(|rest| rest.starts_with('/') || rest.is_empty()) {
        return topic_name(&TopicName::new("").expect_err("the empty name is invalid"));
    }
    Problem::new(ErrorCode::NotFound, format!("the path {path} does not exist; /docs lists all paths"))
}

/// Notes the route's template for the metrics, which are counted outside of the router.
pub(crate) fn note_route(
    mut route: Route,
) -> impl Service<Request, Response = Response, Error = !, Future: Send> + Clone {
    service_fn(move |request: Request| {
        let template = request.extensions().get::<MatchedPath>().cloned();
        route.call(request).map_ok(|mut response| {
            if let Some(template) = template {
                response.extensions_mut().insert(template);
            }
            response
        })
    })
}

/// Builds a CORS layer without credentials, so other pages cannot read responses for a cookie or client certificate.
fn cors_layer(origins: AllowOrigin, methods: &[Method]) -> CorsLayer {
    let exposed = [
        header::ALLOW,
        header::ETAG,
        header::LOCATION,
        header::RETRY_AFTER,
        X_REQUEST_ID,
        header::CONTENT_DISPOSITION,
        HeaderName::from_static("accept-post"),
        HeaderName::from_static("idempotent-replayed"),
        HeaderName::from_static("levada-next-offset"),
        HeaderName::from_static("levada-high-watermark"),
        HeaderName::from_static("levada-last-stable-offset"),
        HeaderName::from_static("levada-log-start-offset"),
        HeaderName::from_static("levada-gaps"),
        HeaderName::from_static("levada-omissions"),
        HeaderName::from_static("levada-warnings"),
        HeaderName::from_static("levada-aborted-transactions"),
    ];
    CorsLayer::new()
        .allow_origin(origins)
        .allow_methods(methods.to_vec())
        // `Record-Header-NAME` has no list of names.
        .allow_headers(AllowHeaders::mirror_request())
        .expose_headers(exposed)
        .max_age(PREFLIGHT_MAX_AGE)
}

/// The client's id if it is short and plain, else a new one.
fn request_id(headers: &HeaderMap) -> HeaderValue {
    let sent = headers.get(X_REQUEST_ID).filter(|id| is_short_and_plain(id.as_bytes()));
    sent.cloned().unwrap_or_else(new_request_id)
}

fn is_short_and_plain(id: &[u8]) -> bool {
    (1..=REQUEST_ID_BYTES_MAX).contains(&id.len())
        && id.iter().all(|c| c.is_ascii_alphanumeric() || b"-_.:/+=".contains(c))
}

/// An id that no other request has: random for the process (each random number would cost a system call), then a count.
fn new_request_id() -> HeaderValue {
    static PROCESS: LazyLock<u64> = LazyLock::new(|| Uuid::new_v4().as_u64_pair().0);
    static COUNT: AtomicU64 = AtomicU64::new(0);
    let id = Uuid::from_u64_pair(*PROCESS, COUNT.fetch_add(1, Ordering::Relaxed));
    HeaderValue::from_str(id.simple().encode_lower(&mut Uuid::encode_buffer())).expect("digits are plain text")
}

fn log(method: &Method, uri: &Uri, status: StatusCode, id: &HeaderValue, elapsed: Duration) {
    let status = status.as_u16();
    let micros = u64::try_from(elapsed.as_micros()).unwrap_or(u64::MAX);
    match status {
        500 => {
            tracing::error!(target: "levada::access", %method, path = logged_path(uri), status, id = id.to_str().ok(), micros, "responded")
        }
        400.. => {
            tracing::info!(target: "levada::access", %method, path = logged_path(uri), status, id = id.to_str().ok(), micros, "responded")
        }
        _ => {
            tracing::debug!(target: "levada::access", %method, path = logged_path(uri), status, id = id.to_str().ok(), micros, "responded")
        }
    }
}

#[cfg(test)]
mod tests {
    use axum::routing::get;
    use http_body_util::BodyExt;
    use levada_api::Effect;
    use tokio::sync::SetOnce;

    use super::*;
    use crate::options::ServerOptions;

    fn service(router: Router) -> HttpService {
        let options = ServerOptions::default();
        let state = AppState::new(&options, Arc::new(SetOnce::new()));
        let gate = Gate::new(&options, state.clone(), vec!["/broken"]).expect("the defaults are valid");
        HttpService::new(router, gate, state)
    }

    async fn get_problem(service: &HttpService, path: &str) -> (StatusCode, HeaderMap, Problem) {
        let request = Request::builder().uri(path).header(header::HOST, "localhost").body(Body::empty());
        let client = Arc::new(Client::new([127, 0, 0, 1].into(), [127, 0, 0, 1].into(), false, None));
        let (parts, body) = service.respond(request.expect("valid"), &client).await.into_parts();
        let body = body.collect().await.expect("a body").to_bytes();
        (parts.status, parts.headers, serde_json::from_slice(&body).expect("a problem"))
    }

    #[tokio::test]
    async fn after_a_panic_there_is_a_response_and_the_next_request_works_too() {
        async fn broken() {
            panic!("a secret");
        }
        let service = service(Router::new().route("/broken", get(broken)));
        for _ in 0..2 {
            let (status, headers, problem) = get_problem(&service, "/broken").await;
            assert_eq!((status.as_u16(), problem.code, problem.effect), (500, ErrorCode::Internal, Effect::Possible));
            assert!(headers.contains_key(X_REQUEST_ID) && !problem.detail.contains("a secret"));
        }
    }

    #[tokio::test]
    async fn a_bare_error_status_becomes_a_problem() {
        let service = service(Router::new().route("/v1/login", get(|| async { StatusCode::NOT_FOUND })));
        let (status, headers, problem) = get_problem(&service, "/v1/login").await;
        assert_eq!((status.as_u16(), problem.code), (404, ErrorCode::NotFound));
        assert_eq!(headers[header::CONTENT_TYPE], "application/problem+json");
        assert_eq!(headers[header::CACHE_CONTROL], "no-store");
    }

    /// The id of a request that was sent with this one.
    fn id_of_request_with(sent: &str) -> HeaderValue {
        let sent = HeaderValue::from_bytes(sent.as_bytes()).expect("a value");
        let mut headers = HeaderMap::new();
        headers.insert(X_REQUEST_ID, sent);
        request_id(&headers)
    }

    #[test]
    fn only_short_plain_request_ids_are_kept() {
        assert_eq!(id_of_request_with("abc-1.2:3"), "abc-1.2:3");
        for odd in ["", "a b", "a\"b", "é", &"a".repeat(129)] {
            assert_ne!(id_of_request_with(odd), odd, "a new one instead of {odd}");
        }
        assert_ne!(request_id(&HeaderMap::new()), request_id(&HeaderMap::new()));
    }
}
