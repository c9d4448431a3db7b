//! `/in/NAME`: the request of a sender, from its login to its response.
//!
//! The gate lets these requests pass without a principal, so a cookie counts for nothing. Nothing counts for the owner until the
//! sender is known.

use std::sync::Arc;

use axum::extract::{Request, State};
use axum::response::{IntoResponse, Response};
use http::request::Parts;
use http::{HeaderValue, StatusCode, header};
use levada_access::{Quota, QuotaExceeded};
use levada_api::{ErrorCode, InletDelivery, Problem};
use levada_engine::{Engine, Presented};
use levada_inlets::{InletRequest, InletResponse, OpenInlet, Place};
use levada_model::{InletName, Operation, Principal, RequestSource, Resource};
use levada_threads::{CpuWork, run_for};

use super::contents::Contents;
use super::storing::Storing;
use crate::login::{Sent, Visitor};
use crate::problems::access::{login_failed, quota_exceeded};
use crate::problems::denied;
use crate::rejections::Causes;
use crate::request::{BodyBytes, compression_of, is_utf16, split_inlet_path};
use crate::response::{Json, ProblemResponse};
use crate::routes::produce::Target;
use crate::state::AppState;

/// A response has the origin of the dashboard, and a sender or a module chooses its body.
const SANDBOX: HeaderValue = HeaderValue::from_static("sandbox; default-src 'none'");

pub(super) async fn receive(State(state): State<AppState>, visitor: Visitor, request: Request) -> Response {
    let mut response = respond(&state, visitor, request).await.into_response();
    if response.status() == StatusCode::METHOD_NOT_ALLOWED {
        response.headers_mut().insert(header::ALLOW, const { HeaderValue::from_static("POST, PUT, PATCH") });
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
    let result = match authenticate(state, &inlet, visitor, request).await {
        Ok((request, body)) => {
            let result = deliver(state, &inlet, request, body, &mut delivery).await.map_err(as_owners_problem);
            result.inspect_err(|ProblemResponse(problem)| {
                state.note_rejections(inlet.topic(), Causes::from_iter([problem]))
            })
        }
        Err(problem) => Err(problem),
    };
    if let Err(ProblemResponse(problem)) = &result {
        if problem.code == ErrorCode::Unauthenticated {
            state.metrics().login_failed();
        }
        delivery.status = problem.status;
        delivery.reason = Some(problem.detail.clone());
    }
    let counts = delivery.counts;
    inlet.note(delivery);
    Ok(match result?.or_else(|| inlet.rules.response.clone().map(InletResponse::text)) {
        Some(InletResponse { media, body }) => ([(header::CONTENT_TYPE, media)], body).into_response(),
        None => Json(counts).into_response(),
    })
}

/// Returns the request with its body as it was sent, since a signature is for those bytes.
async fn authenticate(
    state: &AppState,
    inlet: &Arc<OpenInlet>,
    visitor: Visitor,
    request: Request,
) -> Result<(InletRequest, BodyBytes), ProblemResponse> {
    let backend = state.backend()?;
    let (parts, body) = request.into_parts();
    let origin = visitor.origin(&parts.headers);
    let has_secret = inlet.has_secret()?;
    let sender =
        if has_secret { Principal::anonymous() } else { log_in(&backend.engine, inlet, &parts, visitor.source)? };
    let body = BodyBytes::as_sent(body, &sender, state).await?;
    let Parts { method, uri, headers, .. } = parts;
    let request = InletRequest {
        method,
        url: origin + uri.path_and_query().map_or("", |rest| rest.as_str()),
        path: split_inlet_path(uri.path()).unwrap_or_default().1.to_owned(),
        query: uri.query().unwrap_or_default().to_owned(),
        headers,
        body: body.0.clone(),
    };
    if !has_secret {
        return Ok((request, body));
    }
    let inlet = inlet.clone();
    let now = backend.processors.engine().now();
    let verified = run_for(&sender, CpuWork::Parse, request.body.len(), move || {
        inlet.rules.verify(&request, now).map(|()| request)
    });
    let request = verified.await.map_err(|error| Problem::new(ErrorCode::Unauthenticated, error.to_string()))?;
    Ok((request, body))
}

/// The sender of an inlet without a secret must be allowed to write the topic.
fn log_in(engine: &Engine, inlet: &OpenInlet, parts: &Parts, source: RequestSource) -> Result<Principal, Problem> {
    if !engine.needs_login() {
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
    mut request: InletRequest,
    body: BodyBytes,
    delivery: &mut InletDelivery,
) -> Result<Option<InletResponse>, ProblemResponse> {
    let backend = state.backend()?;
    let target =
        Target { engine: backend.engine.clone(), who: backend.inlets.owner(inlet)?, topic: inlet.topic().clone() };
    admit(&target, inlet, request.body.len()).map_err(|exceeded| quota_exceeded(&exceeded))?;
    if inlet.decoder.is_none() {
        declare_compression(&mut request);
    }
    let BodyBytes(body, held) = body.decompressed(&request.headers, &target.who, state).await?;
    if inlet.rules.has_secret_in_body() && (is_utf16(&body) || compression_of(&body).is_some()) {
        let detail =
            "the inlet cannot remove its secret from this body: send UTF-8, and name a compression in Content-Encoding";
        return Err(Problem::new(ErrorCode::UnsupportedMediaType, detail).into());
    }
    request.body = body;
    request.headers.remove(header::CONTENT_ENCODING);
    let mut contents = Contents::read(state, &target, inlet, request, held, delivery).await?;
    let node = backend.processors.engine();
    let stored =
        Storing { node, target: &target, inlet, contents: &mut contents, counts: &mut delivery.counts, redriven: None }
            .store()
            .await;
    if delivery.id.is_none() && delivery.counts.stored > 0 && inlet.rules.expects_id {
        let hint = match inlet.rules.id {
            Place::Body(_) => "; an id in a form or in each of several values needs the place value:, not body:",
            _ => "",
        };
        delivery.reason = Some(format!("no id was found, so a repeat would be stored again{hint}"));
    }
    if let Some((_, first)) = contents.invalid.first() {
        delivery.reason = Some(first.detail.clone());
        state.note_rejections(&target.topic, contents.invalid.iter().map(|(_, cause)| cause).collect());
    }
    stored?;
    Ok(contents.response)
}

/// The reader of values also opens a compressed body without `Content-Encoding`, but too late to find its id and remove its secret.
/// The data of a binary `CloudEvent` stay as they are.
fn declare_compression(InletRequest { headers, body, .. }: &mut InletRequest) {
    if let Some(compression) = compression_of(body)
        && !headers.contains_key("ce-specversion")
    {
        headers.entry(header::CONTENT_ENCODING).or_insert(HeaderValue::from_static(compression));
    }
}

/// Counts a request for the quotas of the owner.
pub(super) fn admit(target: &Target, inlet: &OpenInlet, body_bytes: usize) -> Result<(), QuotaExceeded> {
    let meter = target.engine.meter(&target.who);
    meter.admit_request()?;
    meter.check(Quota::BytesIn)?;
    if inlet.decoder.is_some() {
        meter.check(Quota::ModuleMs)?;
    }
    meter.charge(Quota::BytesIn, body_bytes);
    Ok(())
}

/// Only the owner can mend these problems, and the sender should retry until then.
fn as_owners_problem(ProblemResponse(problem): ProblemResponse) -> ProblemResponse {
    match problem.code {
        ErrorCode::Denied | ErrorCode::Unauthenticated | ErrorCode::TopicNotFound | ErrorCode::NoDeadLetters => {
            let detail = format!("the inlet's owner cannot write: {}", problem.detail);
            Problem::new(ErrorCode::InletUnavailable, detail).effect(problem.effect).into()
        }
        _ => problem.into(),
    }
}
