//! `GET /v1/ws`: one WebSocket for subscriptions, commits and produces (protocol `levada.v1`).
//!
//! Each socket has one task, its session, which reads frames, writes responses and sends; and one task for each
//! subscription, which reads the log. A subscription sends its frames to the session through a channel of capacity 1,
//! so nothing is read for a socket that accepts no data. Continue with `session.rs` and `subscription.rs`. Not here:
//! the frames themselves (`levada_api`).

mod backlog;
mod channels;
mod credit;
mod frame_queue;
mod handshake;
mod login;
mod member;
mod pieces;
mod pings;
mod produce;
mod query;
mod session;
mod socket;
mod subscription;
mod worker;

use axum::body::Body;
use axum::extract::{Request, State};
use axum::response::Response;
use http::{HeaderValue, StatusCode, header};
use levada_model::MemoryBudget;
use levada_model::limits::{
    WS_ANSWER_BYTES_MAX, WS_INFLIGHT_BYTES_MAX, WS_INFLIGHT_PRODUCES_MAX, WS_MESSAGE_TIMEOUT_MS,
};

use crate::openapi::{ApiRouter, operation};
use crate::request::{Params, user_agent};
use crate::response::ProblemResponse;
use crate::routes::produce::options::Endpoint;
use crate::state::{AppState, EngineCall};
use session::Session;
use socket::Socket;

/// The routes of this module.
pub(super) fn routes() -> ApiRouter {
    ApiRouter::default().route(operation!(open_socket))
}

/// Open a WebSocket to subscribe, query and produce
///
/// Each frame is a JSON object with a `type`. The manual's page `broker/docs/reference/websocket.md` describes all of
/// them.
///
/// - The client sends `subscribe`, `credit`, `commit`, `acknowledge`, `sync`, `unsubscribe`, `produce`, `authenticate`
///   and `ping`.
/// - The server sends `welcome`, `subscribed`, `records`, `sql`, `synced`, `committed`, `acknowledged`, `produced`,
///   `caught_up`, `gap`, `rebalance`, `unsubscribed`, `expiring`, `authenticated`, `error`, `goaway` and `pong`.
#[utoipa::path(get, path = "/v1/ws", operation_id = "open_socket", tag = "WebSocket",
    params(
        ("Upgrade" = Option<String>, Header, description = "`websocket`"),
        ("Connection" = Option<String>, Header, description = "`Upgrade`"),
        ("Sec-WebSocket-Version" = Option<String>, Header, description = "`13`"),
        ("Sec-WebSocket-Key" = Option<String>, Header, description = "16 random bytes as base64"),
        ("Sec-WebSocket-Protocol" = Option<String>, Header, description = "If this header is present, it must contain \
            `levada.v1`. To authenticate, add `levada.token.TOKEN` as a second subprotocol"),
    ),
    responses(
        (status = 101, description = "The connection is upgraded to a WebSocket"),
        (status = 400, description = "A header of the handshake is malformed, or the protocols do not contain `levada.v1`"),
        (status = 403, description = "`cross-site`: the origin of the web page is not allowed"),
        (status = 426, description = "`upgrade-required`: the request does not ask for a WebSocket of version 13"),
    ))]
async fn open_socket(
    State(state): State<AppState>,
    EngineCall(engine, who): EngineCall,
    params: Params,
    request: Request,
) -> Result<Response, ProblemResponse> {
    params.finish()?;
    let (mut parts, _) = request.into_parts();
    let offer = handshake::read(&mut parts)?;
    Endpoint::Socket.check(&parts.headers)?;
    let client = user_agent(&parts.headers);
    let mut response = Response::new(Body::empty());
    *response.status_mut() = StatusCode::SWITCHING_PROTOCOLS;
    let headers = response.headers_mut();
    headers.insert(header::CONNECTION, HeaderValue::from_static("upgrade"));
    headers.insert(header::UPGRADE, HeaderValue::from_static("websocket"));
    headers.insert(header::SEC_WEBSOCKET_ACCEPT, offer.accept);
    if offer.names_protocol {
        headers.insert(header::SEC_WEBSOCKET_PROTOCOL, HeaderValue::from_static(handshake::PROTOCOL));
    }
    tokio::spawn(async move {
        let _counted = (offer.connection.permit, offer.connection.client);
        match offer.upgrade.await {
            Ok(upgraded) => {
                let open = state.metrics().open_websocket();
                let socket = Socket::new(upgraded, state.limits().bytes_max, &state.incoming().of(&who)).await;
                Session::new(socket, &state, engine, who, client).run(offer.connection.phase).await;
                drop(open);
            }
            Err(error) => tracing::debug!(%error, "a connection did not become a WebSocket"),
        }
    });
    Ok(response)
}

/// The limits of a socket, for `welcome`.
fn limits(state: &AppState) -> levada_api::WsLimits {
    levada_api::WsLimits {
        max_message_bytes: state.limits().bytes_max,
        max_all_messages_bytes: MemoryBudget::Incoming.bytes(),
        message_timeout_ms: WS_MESSAGE_TIMEOUT_MS,
        max_subscriptions: levada_model::limits::WS_SUBSCRIPTIONS_MAX,
        max_subscription_topics: levada_model::limits::WS_SUBSCRIPTION_TOPICS_MAX,
        max_inflight_produces: WS_INFLIGHT_PRODUCES_MAX,
        max_inflight_bytes: WS_INFLIGHT_BYTES_MAX,
        max_answer_bytes: WS_ANSWER_BYTES_MAX,
        ping_interval_ms: whole_ms(state.ws().ping_interval),
        slow_reader_timeout_ms: whole_ms(state.ws().slow_reader_timeout),
    }
}

fn whole_ms(time: std::time::Duration) -> u64 {
    u64::try_from(time.as_millis()).unwrap_or(u64::MAX)
}
