//! What must hold for any bytes as messages of SASL: no parser panics, and a proof of SCRAM is read only with the
//! server's nonce.

use std::num::NonZeroU32;

use levada_kafka::sasl::{ScramStart, bearer_token, plain_password};

/// The server nonce of the example in RFC 7677.
pub const SERVER_NONCE: &str = "%hvYDpWUa2RaTCAfuxFIlj)hNlF$k0";

/// Returns whether the bytes are all messages of a client in one mechanism. A line break separates the two of SCRAM.
pub fn parse(bytes: &[u8]) -> bool {
    let is_single = plain_password(bytes).is_ok() | bearer_token(bytes).is_ok();
    let mut messages = bytes.splitn(2, |byte| *byte == b'\n');
    let first = messages.next().unwrap_or_default();
    let last = messages.next().unwrap_or_default();
    let Ok(start) = ScramStart::parse(first) else { return is_single };
    let is_scram = start.challenge(SERVER_NONCE, b"salt", NonZeroU32::MIN).parse_proof(last).is_ok();
    assert!(!is_scram || String::from_utf8_lossy(last).contains(SERVER_NONCE));
    is_single || is_scram
}
