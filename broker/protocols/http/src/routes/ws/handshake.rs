//! The opening handshake (RFC 6455 §4.2), up to the response. `connection` has checked whether the client may open a
//! socket.

use base64::Engine as _;
use base64::engine::general_purpose::STANDARD;
use http::request::Parts;
use http::{HeaderMap, HeaderName, HeaderValue, header};
use hyper::upgrade::OnUpgrade;
use levada_api::{ErrorCode, Problem};
use tokio_tungstenite::tungstenite::handshake::derive_accept_key;

use crate::connection::ConnectionInfo;

/// The only supported protocol.
pub(super) const PROTOCOL: &str = "levada.v1";
const VERSION: &str = "13";
const KEY_BYTES: usize = 16;

/// A valid handshake.
pub(super) struct Offer {
    /// The response to the client's key.
    pub(super) accept: HeaderValue,
    /// Whether the client has offered protocols, ours among them.
    pub(super) names_protocol: bool,
    /// Returns the connection after the response was sent.
    pub(super) upgrade: OnUpgrade,
    pub(super) connection: ConnectionInfo,
}

/// Reads the handshake and takes the connection out of the request.
///
/// # Errors
/// 426 if the request does not ask for a WebSocket of version 13, 400 if a header is malformed.
pub(super) fn read(parts: &mut Parts) -> Result<Offer, Problem> {
    let headers = &parts.headers;
    if !names(headers, header::UPGRADE, "websocket") || !names(headers, header::CONNECTION, "upgrade") {
        let detail = "this path is a WebSocket: expected the headers Connection: Upgrade and Upgrade: websocket";
        return Err(Problem::new(ErrorCode::UpgradeRequired, detail));
    }
    if single(headers, header::SEC_WEBSOCKET_VERSION)? != VERSION {
        let detail = "unsupported version of the WebSocket protocol: expected Sec-WebSocket-Version: 13";
        return Err(Problem::new(ErrorCode::UpgradeRequired, detail));
    }
    let key = single(headers, header::SEC_WEBSOCKET_KEY)?;
    if STANDARD.decode(key).map_or(0, |bytes| bytes.len()) != KEY_BYTES {
        return Err(malformed("Sec-WebSocket-Key is not 16 bytes as base64"));
    }
    let accept = HeaderValue::try_from(derive_accept_key(key.as_bytes())).expect("base64 is plain text");
    let names_protocol = headers.contains_key(header::SEC_WEBSOCKET_PROTOCOL);
    if names_protocol && !names(headers, header::SEC_WEBSOCKET_PROTOCOL, PROTOCOL) {
        return Err(malformed("Sec-WebSocket-Protocol does not contain levada.v1"));
    }
    let extensions = &mut parts.extensions;
    let (Some(upgrade), Some(connection)) = (extensions.remove::<OnUpgrade>(), extensions.remove::<ConnectionInfo>())
    else {
        return Err(malformed("this connection cannot become a WebSocket: use HTTP/1.1"));
    };
    Ok(Offer { accept, names_protocol, upgrade, connection })
}

/// Whether a header that is a list contains this token, in upper or lower case.
fn names(headers: &HeaderMap, name: HeaderName, token: &str) -> bool {
    let mut tokens =
        headers.get_all(name).iter().filter_map(|value| value.to_str().ok()).flat_map(|list| list.split(','));
    tokens.any(|sent| sent.trim().eq_ignore_ascii_case(token))
}

/// The only value of a header; empty if the header is absent.
fn single(headers: &HeaderMap, name: HeaderName) -> Result<&str, Problem> {
    let mut values = headers.get_all(&name).iter();
    match (values.next(), values.next()) {
        (None, _) => Ok(""),
        (Some(value), None) => Ok(value.to_str().unwrap_or_default().trim()),
        (Some(_), Some(_)) => Err(malformed(format!("the header {name} is there twice"))),
    }
}

fn malformed(detail: impl Into<String>) -> Problem {
    Problem::new(ErrorCode::InvalidRequest, detail)
}
