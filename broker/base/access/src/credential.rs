//! Tokens and sessions, and what the broker stores of them.
//!
//! A token is `lvd_ID_SECRET`. The secret has 256 random bits, so its SHA-256 digest is safe to store. The last 8
//! characters are the CRC-32 of all before them: secret scanners and error messages can tell a token from a typing
//! error.

use std::fmt::{self, Write as _};
use std::sync::Arc;

use aws_lc_rs::{constant_time, digest};
use bytes::Bytes;
use levada_model::{CredentialId, Timestamp, base64_bytes};
use serde::{Deserialize, Serialize};

use crate::{LoginError, SCRAM_ITERATIONS, ScramKeys, ScramMechanism};

const CHECKSUM_CHARS: usize = 8;
const ID_CHARS: usize = 16;
const SECRET_CHARS: usize = 64;

/// A string that must not reach any log. `Debug` hides it, but serialization writes it.
#[derive(Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Secret(String);

/// Where a client sends a secret. Each kind is accepted only in its place.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum SecretKind {
    /// A token, which is sent in a header, a frame or SASL.
    Token,
    /// A session, which is sent in a cookie.
    Session,
    /// A single-use code, which is sent in a link.
    LoginCode,
}

/// A new token, session or login code.
#[derive(Clone, Debug)]
pub struct Token {
    /// The public part of the token.
    pub id: CredentialId,
    /// The whole token.
    pub secret: Secret,
}

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct Credential {
    /// The name of its principal.
    pub principal: String,
    pub created_at: Timestamp,
    /// The expiry time; `None` means that the credential never expires.
    pub expires: Option<Timestamp>,
    /// The data against which a secret is checked.
    pub verifier: Verifier,
}

/// The stored data against which each kind of credential is checked.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case", deny_unknown_fields)]
pub enum Verifier {
    Token {
        /// The digest of the whole token.
        #[serde(with = "base64_bytes")]
        digest: Bytes,
        /// The SCRAM keys for each mechanism, with the token as the password.
        scram: Vec<ScramKeys>,
        /// The purpose of the token, in the words of its creator.
        description: String,
        /// The token's properties before its first rotation.
        #[serde(default, skip_serializing_if = "Option::is_none")]
        original: Option<OriginalToken>,
    },
    /// A session of the dashboard, or the token of a single sign-on (SSO).
    Session {
        /// The digest of the whole cookie.
        #[serde(with = "base64_bytes")]
        digest: Bytes,
        /// The credential with which the user logged in. The session ends with it.
        parent: Option<CredentialId>,
        /// The groups of the JWT with which the user logged in.
        groups: Vec<String>,
    },
    /// A password from Kafka's tools. It works only with SCRAM.
    Scram(ScramKeys),
}

/// What a rotation has changed. A client that has missed the response rotates the same token again, and gets the same
/// lifetime.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct OriginalToken {
    expires: Option<Timestamp>,
}

impl Secret {
    pub fn new(text: String) -> Self {
        Self(text)
    }

    /// The text, for the one place that needs it.
    pub fn expose(&self) -> &str {
        &self.0
    }

    /// Whether `text` equals the secret. The time of the comparison depends only on the lengths.
    pub fn matches(&self, text: &str) -> bool {
        constant_time::verify_slices_are_equal(self.0.as_bytes(), text.as_bytes()).is_ok()
    }
}

impl fmt::Debug for Secret {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("Secret(…)")
    }
}

impl SecretKind {
    /// The id in a secret of this kind. Nothing else is checked.
    pub fn id_in(self, secret: &str) -> Option<CredentialId> {
        secret.strip_prefix(self.prefix())?.get(..ID_CHARS)?.parse().ok()
    }

    /// The error for a secret that matches no credential.
    pub fn error_for(self, secret: &str) -> LoginError {
        let parts = secret.split_at_checked(secret.len().saturating_sub(CHECKSUM_CHARS));
        let is_whole = parts.is_some_and(|(start, end)| end == checksum(start)) && self.id_in(secret).is_some();
        let lacks_only_checksum =
            secret.rsplit('_').next().is_some_and(|last| last.len() == SECRET_CHARS) && Token::parse(secret).is_ok();
        match self {
            Self::Token if is_whole || lacks_only_checksum => LoginError::UnknownToken,
            Self::Token => LoginError::MalformedToken,
            Self::Session => LoginError::UnknownSession,
            Self::LoginCode => LoginError::UnknownCode,
        }
    }

    fn prefix(self) -> &'static str {
        match self {
            Self::Token => "lvd_",
            Self::Session => "lvs_",
            Self::LoginCode => "lvc_",
        }
    }
}

impl Token {
    /// The secret of this kind with these random bytes.
    pub fn new(kind: SecretKind, random: [u8; 40]) -> Self {
        let (id, secret) = random.split_first_chunk().expect("40 bytes are more than 8");
        let id = CredentialId(u64::from_be_bytes(*id));
        let mut text = format!("{}{id}_", kind.prefix());
        secret.iter().for_each(|byte| write!(text, "{byte:02x}").expect("a string takes every text"));
        text += &checksum(&text);
        Self { id, secret: Secret(text) }
    }

    /// A token that an operator has made. It needs no checksum, which few tools for secrets could compute.
    ///
    /// # Errors
    /// The rule, when the text has another form.
    pub fn parse(text: &str) -> Result<Self, &'static str> {
        let id = SecretKind::Token.id_in(text);
        let secret =
            id.and_then(|id| text.strip_prefix(&format!("{}{id}_", SecretKind::Token.prefix()))).unwrap_or_default();
        let has_length = (SECRET_CHARS..=SECRET_CHARS + CHECKSUM_CHARS).contains(&secret.len());
        match id {
            Some(id) if has_length && secret.bytes().all(|c| c.is_ascii_hexdigit()) => {
                Ok(Self { id, secret: Secret(text.to_owned()) })
            }
            _ => Err("expected a token, as from `echo lvd_$(openssl rand -hex 8)_$(openssl rand -hex 32)`"),
        }
    }

    /// Computes the verifier of a token, which takes milliseconds.
    pub fn verifier(&self, description: String) -> Verifier {
        // A salt need only be unique.
        let salt = Bytes::from(self.id.to_string());
        let scram = ScramMechanism::ALL.map(|mechanism| {
            let salted = mechanism.salt_password(self.secret.0.as_bytes(), &salt, SCRAM_ITERATIONS);
            ScramKeys::new(mechanism, salt.clone(), SCRAM_ITERATIONS, &salted)
        });
        Verifier::Token { digest: self.digest(), scram: scram.into(), description, original: None }
    }

    /// The verifier of a session, or of a login code.
    pub fn session_verifier(&self, parent: Option<CredentialId>, groups: Vec<String>) -> Verifier {
        Verifier::Session { digest: self.digest(), parent, groups }
    }

    fn digest(&self) -> Bytes {
        ScramMechanism::Sha256.hash(self.secret.0.as_bytes())
    }
}

impl Credential {
    /// The id of a user's password for SCRAM. A new password replaces the old one, because it has the same id.
    pub fn id_of_password(user: &str, mechanism: ScramMechanism) -> CredentialId {
        CredentialId(u64::from_be_bytes(*mechanism.hash(user.as_bytes()).first_chunk().expect("a digest is longer")))
    }

    /// Returns the credential of a principal that a new one replaces: the oldest, if the principal has `max` of them.
    pub fn oldest_at_limit(
        own: &mut dyn Iterator<Item = (&CredentialId, &Arc<Self>)>,
        max: usize,
    ) -> Option<CredentialId> {
        let own: Vec<_> = own.map(|(id, credential)| (credential.created_at, *id)).collect();
        if own.len() < max {
            return None;
        }
        own.iter().min().map(|(_, id)| *id)
    }

    /// Whether this is its secret. The time of the comparison says nothing about the stored digest.
    pub fn matches(&self, secret: &str) -> bool {
        let (Verifier::Token { digest: stored, .. } | Verifier::Session { digest: stored, .. }) = &self.verifier else {
            return false;
        };
        let sent = digest::digest(&digest::SHA256, secret.as_bytes());
        constant_time::verify_slices_are_equal(sent.as_ref(), stored).is_ok()
    }

    /// Returns the credential's SCRAM keys for a mechanism.
    pub fn scram_keys(&self, mechanism: ScramMechanism) -> Option<&ScramKeys> {
        let all = match &self.verifier {
            Verifier::Token { scram, .. } => scram,
            Verifier::Scram(keys) => std::slice::from_ref(keys),
            Verifier::Session { .. } => &[],
        };
        all.iter().find(|keys| keys.mechanism == mechanism)
    }

    /// Returns the lifetime with which the credential was created; `None` means no expiry.
    pub fn lifetime_ms(&self) -> Option<u64> {
        let expires = match self.verifier {
            Verifier::Token { original: Some(original), .. } => original.expires,
            _ => self.expires,
        };
        expires.map(|end| end.0.abs_diff(self.created_at.0))
    }

    /// Moves the expiry to an earlier time.
    pub(crate) fn shorten(&mut self, end: Timestamp) {
        if let Verifier::Token { original, .. } = &mut self.verifier {
            original.get_or_insert(OriginalToken { expires: self.expires });
        }
        self.expires = Some(end);
    }

    /// Whether it is a token.
    pub fn is_token(&self) -> bool {
        matches!(self.verifier, Verifier::Token { .. })
    }

    /// Whether it is a session.
    pub fn is_session(&self) -> bool {
        matches!(self.verifier, Verifier::Session { .. })
    }

    /// The credential with which a session was created.
    pub(crate) fn parent(&self) -> Option<CredentialId> {
        if let Verifier::Session { parent, .. } = self.verifier { parent } else { None }
    }
}

fn checksum(text: &str) -> String {
    format!("{:08x}", crc32fast::hash(text.as_bytes()))
}
