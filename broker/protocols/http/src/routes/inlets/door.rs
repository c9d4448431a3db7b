//! `/in/NAME`: the request of a sender, from its authentication to its response.
//!
//! The gate lets these requests pass without a principal, so a cookie counts for nothing. Nothing counts for the
//! owner until the sender is known. From then on the delivery has its own task, so that it is always listed.

use std::pin::pin;
use std::sync::Arc;

use axum::extract::{Request, State};
use axum::response::{IntoResponse, Response};
use http::request::Parts;
use http::{HeaderValue, StatusCode, header};
use levada_api::{ErrorCode, InletCounts, InletDelivery, Problem};
use levada_engine::{Engine, Presented};
use levada_inlets::{InletRequest, InletResponse, OpenInlet, RequestField};
use levada_model::{InletName, Operation, Principal, RequestSource, Resource};
use levada_threads::{CpuWork, run_for, run_to_completion};

use super::delivery;
use super::sender::Sender;
use crate::login::{Sent, Visitor, needs_login};
use crate::problems::access::login_failed;
use crate::problems::denied;
use crate::rejections::Causes;
use crate::request::{BodyBytes, split_inlet_path};
use crate::response::{Json, ProblemResponse};
use crate::routes::produce::Target;
use crate::routes::produce::options::{self, Endpoint};
use crate::state::AppState;

/// A response has the origin of the dashboard, and a sender or a module chooses its body.
const SANDBOX: HeaderValue = HeaderValue::from_static("sandbox; default-src 'none'");

/// A request that may pass.
enum Admission {
    /// The sender is authenticated. The body is as it was sent, since a signature covers those bytes.
    Delivery(Box<InletRequest>, BodyBytes),
    /// The request has no signature, and only gets this text as its response.
    Challenge(String),
}

pub(super) async fn receive(State(state): State<AppState>, visitor: Visitor, request: Request) -> Response {
    let mut response = respond(&state, visitor, request).await.into_response();
    if response.status() == StatusCode::METHOD_NOT_ALLOWED {
        response.headers_mut().insert(header::ALLOW, const { HeaderValue::from_static("GET, HEAD, POST, PUT, PATCH") });
    }
    response.headers_mut().insert(header::CONTENT_SECURITY_POLICY, SANDBOX);
    response.headers_mut().insert(header::CACHE_CONTROL, const { HeaderValue::from_static("no-store") });
    response
}

async fn respond(state: &AppState, visitor: Visitor, request: Request) -> Result<Response, ProblemResponse> {
    let backend = state.backend()?;
    let (name, _) = split_inlet_path(request.uri().path()).unwrap_or_default();
    let name = InletName::new(name).map_err(|error| Problem::new(ErrorCode::InletNotFound, error.to_string()))?;
    let inlet = backend.inlets.open(&name).await?;
    let node = backend.processors.engine();
    let mut delivery = InletDelivery {
        at: node.now().0,
        node: node.node().0,
        status: StatusCode::OK.as_u16(),
        ..InletDelivery::default()
    };
    let (request, body) = match authenticate(state, &inlet, visitor, request).await {
        Ok(Admission::Delivery(request, body)) => (*request, body),
        Ok(Admission::Challenge(text)) => {
            delivery.event_type = Some("challenge".to_owned());
            inlet.note(delivery);
            return Ok(to_response(Some(InletResponse::text(text)), InletCounts::default()));
        }
        Err(ProblemResponse(problem)) => {
            if problem.code == ErrorCode::Unauthenticated {
                state.metrics().login_failed();
            }
            inlet.note(failed(delivery, &problem));
            return Err(problem.into());
        }
    };
    let (mut sender, _waiting) = Sender::new();
    let running = state.begin_delivery();
    let state = state.clone();
    // The future is large, and would be copied at each move.
    run_to_completion(Box::pin(async move {
        let _running = running;
        match deliver(&state, &inlet, &mut sender, request, body, &mut delivery).await.map_err(as_owners_problem) {
            Ok(response) => {
                if sender.has_hung_up() {
                    delivery.reason.get_or_insert_with(|| "the sender has hung up before the response".to_owned());
                }
                let counts = delivery.counts;
                inlet.note(delivery);
                Ok(to_response(response.or_else(|| inlet.settings.response.clone().map(InletResponse::text)), counts))
            }
            Err(problem) => {
                state.note_rejections(inlet.topic(), Causes::of(&problem));
                inlet.note(failed(delivery, &problem));
                Err(problem.into())
            }
        }
    }))
    .await
}

async fn authenticate(
    state: &AppState,
    inlet: &Arc<OpenInlet>,
    mut visitor: Visitor,
    request: Request,
) -> Result<Admission, ProblemResponse> {
    let backend = state.backend()?;
    let (parts, body) = request.into_parts();
    // The sender signs the address of a tunnel that ends TLS. A wrong header only makes the signature wrong.
    visitor.is_secure |= parts.headers.get("x-forwarded-proto").is_some_and(|scheme| scheme == "https");
    let origin = visitor.origin(&parts.headers);
    let has_secret = inlet.has_secret()?;
    let sender =
        if has_secret { Principal::anonymous() } else { log_in(&backend.engine, inlet, &parts, visitor.source)? };
    let body = BodyBytes::as_sent(body, &sender, state).await?;
    let Parts { method, uri, headers, .. } = parts;
    let request = Box::new(InletRequest {
        method,
        url: origin + uri.path_and_query().map_or("", |rest| rest.as_str()),
        path: split_inlet_path(uri.path()).unwrap_or_default().1.to_owned(),
        query: uri.query().unwrap_or_default().to_owned(),
        headers,
        body: body.0.clone(),
    });
    if !has_secret {
        return Ok(Admission::Delivery(request, body));
    }
    let inlet = inlet.clone();
    let now = backend.processors.engine().now();
    let admission =
        run_for(&sender, CpuWork::Parse, request.body.len(), move || match inlet.settings.verify(&request, now) {
            Ok(()) => Ok(Admission::Delivery(request, body)),
            Err(error) => inlet.settings.answer_unsigned_challenge(*request).map(Admission::Challenge).ok_or(error),
        });
    admission.await.map_err(|error| Problem::new(ErrorCode::Unauthenticated, error.to_string()).into())
}

/// The sender of an inlet without a secret must be allowed to write the topic.
fn log_in(engine: &Engine, inlet: &OpenInlet, parts: &Parts, source: RequestSource) -> Result<Principal, Problem> {
    if !needs_login(engine, &parts.headers) {
        return Ok(Principal::anonymous());
    }
    let Some(Sent::Bearer(token)) = Sent::find(&parts.headers, &parts.uri) else {
        let detail = "this inlet has no secret, so it needs a token: send Authorization with Bearer or Basic";
        return Err(Problem::new(ErrorCode::Unauthenticated, detail));
    };
    let sender = engine.authenticate(Presented::Bearer(&token), source).map_err(|error| login_failed(&error))?;
    engine.authorize(&sender, Operation::Write, Resource::Topic(inlet.topic())).map_err(|error| denied(&error))?;
    Ok(sender)
}

/// Does the owner's work for a known sender. Returns the response, if it depends on the request.
async fn deliver(
    state: &AppState,
    inlet: &Arc<OpenInlet>,
    sender: &mut Sender,
    request: InletRequest,
    body: BodyBytes,
    delivery: &mut InletDelivery,
) -> Result<Option<InletResponse>, ProblemResponse> {
    let backend = state.backend()?;
    let target =
        Target { engine: backend.engine.clone(), who: backend.inlets.owner(inlet)?, topic: inlet.topic().clone() };
    Endpoint::Inlet.check_except(&request.headers, |name| inlet.settings.stores_header(name))?;
    let acks = options::acks_in_foreign_query(&request.query);
    let memory = state.incoming().of(&target.who);
    let contents = {
        let reading = pin!(delivery::read(state, &target, inlet, request, body, delivery));
        sender.finish_work(&memory, reading).await?
    };
    let has_id = contents.id.is_some() || matches!(inlet.settings.id, RequestField::Value(_));
    let storing = pin!(delivery::store(state, &target, inlet, contents, acks, delivery));
    let stored =
        if has_id { sender.finish_work(&memory, storing).await } else { sender.work_until_hang_up(storing).await };
    Ok(stored?)
}

fn to_response(response: Option<InletResponse>, counts: InletCounts) -> Response {
    match response {
        Some(InletResponse { media, body }) => ([(header::CONTENT_TYPE, media)], body).into_response(),
        None => Json(counts).into_response(),
    }
}

fn failed(delivery: InletDelivery, problem: &Problem) -> InletDelivery {
    InletDelivery { status: problem.status, reason: Some(problem.detail.clone()), ..delivery }
}

/// Reports the problems that only the owner can fix as an unavailable inlet, so that the sender retries until then.
fn as_owners_problem(ProblemResponse(problem): ProblemResponse) -> Problem {
    match problem.code {
        ErrorCode::Denied | ErrorCode::Unauthenticated | ErrorCode::TopicNotFound | ErrorCode::NoDeadLetters => {
            let detail = format!("the inlet's owner cannot write: {}", problem.detail);
            Problem::new(ErrorCode::InletUnavailable, detail).effect(problem.effect)
        }
        _ => problem,
    }
}
