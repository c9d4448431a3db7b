//! SaslHandshake and SaslAuthenticate. After an error in either, the connection closes.

use levada_model::limits;

use super::names::code_of;
use crate::call::Call;
use crate::failure::{Failure, code_and_message};
use crate::messages::{sasl_authenticate, sasl_handshake};

pub(super) async fn sasl_handshake(call: &Call<'_>, request: sasl_handshake::Request) -> sasl_handshake::Response {
    let login = &call.session.login;
    let selected = login.select(&request.mechanism, call.version == 0).map_err(Failure::from);
    sasl_handshake::Response { error_code: code_of(&selected), mechanisms: login.mechanisms() }
}

pub(super) async fn sasl_authenticate(
    call: &Call<'_>,
    request: sasl_authenticate::Request,
) -> sasl_authenticate::Response {
    let reply = call.session.login.respond(call.engine, &request.auth_bytes).await.map_err(Failure::from);
    let (error_code, error_message) = code_and_message(&reply);
    let session_lifetime_ms = if reply.as_ref().is_ok_and(|reply| reply.is_last) { lifetime_ms(call) } else { 0 };
    let auth_bytes = reply.map(|reply| reply.message).unwrap_or_default();
    sasl_authenticate::Response { error_code, error_message, auth_bytes, session_lifetime_ms }
}

/// The time before whose end the client has to log in again (KIP-368); 0: never. It has a limit, because clients
/// convert it to nanoseconds.
fn lifetime_ms(call: &Call<'_>) -> i64 {
    let left = call.engine.access().time_left(call.session.login.who());
    left.map_or(0, |left| left.as_millis().clamp(1, limits::TOKEN_LIFETIME_MS.into()) as i64)
}
