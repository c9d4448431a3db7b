//! The messages of the SASL mechanisms: PLAIN (RFC 4616), SCRAM (RFC 5802) and OAUTHBEARER (RFC 7628).
//!
//! Not here: their order (`login`), and the cryptography (`levada_access`). No error repeats a part of a message.

use std::num::NonZeroU32;

use base64::prelude::{BASE64_STANDARD, Engine as _};
use thiserror::Error;

/// Why a message of the client is rejected.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Error)]
pub enum SaslError {
    /// The message does not have this form.
    #[error("invalid SASL message: expected {0}")]
    Malformed(&'static str),
    /// The client wants to act for another user.
    #[error("a client cannot act for another user; leave the authorization id empty")]
    OtherUser,
    /// The last message of SCRAM belongs to another exchange.
    #[error("the nonce or the channel binding of SCRAM is not that of this exchange")]
    OtherExchange,
}

/// The first message of a client of SCRAM.
pub struct ScramStart {
    /// The user, with SCRAM's escapes. No name of a principal needs one.
    pub user: String,
    nonce: String,
    /// `gs2-header` of the RFC.
    header: String,
    /// `client-first-message-bare` of the RFC.
    bare: String,
}

/// An exchange of SCRAM that waits for the client's proof.
pub struct ScramChallenge {
    /// What the client has sent.
    pub start: ScramStart,
    /// The server's response to that.
    pub message: String,
    /// The nonces of client and server together.
    nonce: String,
}

/// The last message of a client of SCRAM.
pub struct ScramProof {
    /// `AuthMessage` of the RFC: what the client has signed.
    pub signed: String,
    /// `ClientProof` of the RFC.
    pub proof: Vec<u8>,
}

/// The password in a message of PLAIN. The user has no meaning, because a token names its principal.
///
/// # Errors
/// When it is no such message.
pub fn plain_password(message: &[u8]) -> Result<&str, SaslError> {
    let parts: Vec<_> = text(message)?.splitn(4, '\0').collect();
    match parts[..] {
        [acting_for, user, password] if acting_for.is_empty() || acting_for == user => Ok(password),
        [_, _, _] => Err(SaslError::OtherUser),
        _ => Err(SaslError::Malformed("an authorization id, a user and a password, with zero bytes between them")),
    }
}

/// The token in a message of OAUTHBEARER. It alone names the principal, so the other parts are ignored.
///
/// # Errors
/// When it is no such message.
pub fn bearer_token(message: &[u8]) -> Result<&str, SaslError> {
    let (_, rest) = split_header(text(message)?)?;
    let pairs = rest.strip_circumfix('\x01', "\x01\x01").unwrap_or_default();
    match pairs.split('\x01').find_map(|pair| pair.strip_prefix("auth=")?.split_once(' ')) {
        Some((scheme, token)) if scheme.eq_ignore_ascii_case("bearer") => Ok(token.trim_start_matches(' ')),
        _ => Err(SaslError::Malformed("auth=Bearer TOKEN, between bytes of the value 1")),
    }
}

/// The last message of the server in SCRAM.
pub fn scram_end(server_signature: &[u8]) -> String {
    format!("v={}", BASE64_STANDARD.encode(server_signature))
}

impl ScramStart {
    /// Reads the message. Optional extensions are ignored.
    ///
    /// # Errors
    /// When it is no such message.
    pub fn parse(message: &[u8]) -> Result<Self, SaslError> {
        let message = text(message)?;
        let (acting_for, bare) = split_header(message)?;
        let mut fields = bare.split(',');
        let (Some(user), Some(nonce)) = (value(fields.next(), "n="), value(fields.next(), "r=")) else {
            return Err(SaslError::Malformed("n=USER,r=NONCE"));
        };
        if !acting_for.is_empty() && value(Some(acting_for), "a=") != Some(user) {
            return Err(SaslError::OtherUser);
        }
        let header = message[..message.len() - bare.len()].to_owned();
        Ok(Self { user: user.to_owned(), nonce: nonce.to_owned(), header, bare: bare.to_owned() })
    }

    /// The server's response. `server_nonce` must be random, and have no comma.
    pub fn challenge(self, server_nonce: &str, salt: &[u8], iterations: NonZeroU32) -> ScramChallenge {
        let nonce = format!("{}{server_nonce}", self.nonce);
        let message = format!("r={nonce},s={},i={iterations}", BASE64_STANDARD.encode(salt));
        ScramChallenge { start: self, message, nonce }
    }
}

impl ScramChallenge {
    /// Reads the client's last message. It does not verify the proof.
    ///
    /// # Errors
    /// When it is no such message, or belongs to another exchange.
    pub fn parse_proof(&self, message: &[u8]) -> Result<ScramProof, SaslError> {
        let malformed = SaslError::Malformed("c=BINDING,r=NONCE,p=PROOF");
        let (start, proof) = text(message)?.rsplit_once(",p=").ok_or(malformed)?;
        let mut fields = start.split(',');
        let (binding, nonce) = value(fields.next(), "c=").zip(value(fields.next(), "r=")).ok_or(malformed)?;
        // librdkafka before 2.6.1 sends its own nonce once more before the right one.
        let is_own_nonce = nonce == self.nonce || nonce.strip_prefix(&self.start.nonce) == Some(&self.nonce);
        if !is_own_nonce || binding != BASE64_STANDARD.encode(&self.start.header) {
            return Err(SaslError::OtherExchange);
        }
        let proof = BASE64_STANDARD.decode(proof).map_err(|_| malformed)?;
        Ok(ScramProof { signed: format!("{},{},{start}", self.start.bare, self.message), proof })
    }
}

fn text(message: &[u8]) -> Result<&str, SaslError> {
    str::from_utf8(message).map_err(|_| SaslError::Malformed("a UTF-8 string"))
}

/// The authorization id in the header of GS2 (RFC 5801), and what follows the header.
fn split_header(message: &str) -> Result<(&str, &str), SaslError> {
    let rest = message.strip_prefix("n,").or_else(|| message.strip_prefix("y,"));
    rest.and_then(|rest| rest.split_once(',')).ok_or(SaslError::Malformed("a header without channel binding: n,,"))
}

fn value<'a>(field: Option<&'a str>, key: &str) -> Option<&'a str> {
    field?.strip_prefix(key).filter(|value| !value.is_empty())
}
