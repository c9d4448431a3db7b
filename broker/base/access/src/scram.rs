//! The keys that a server stores for SCRAM (RFC 5802), and the two signatures of an exchange. Not here: its messages.

use std::fmt;
use std::num::NonZeroU32;

use aws_lc_rs::{constant_time, digest, hmac, pbkdf2};
use bytes::Bytes;
use levada_model::base64_bytes;
use serde::{Deserialize, Serialize};

/// The iterations for a token: the fewest that Kafka's clients accept. A random secret needs no more.
pub const SCRAM_ITERATIONS: NonZeroU32 = NonZeroU32::new(4096).expect("not zero");

/// The hash function of SCRAM.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum ScramMechanism {
    Sha256,
    Sha512,
}

/// What the server needs to check a password that it does not know.
#[derive(Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct ScramKeys {
    /// The hash function.
    pub mechanism: ScramMechanism,
    /// The salt of the password.
    #[serde(with = "base64_bytes")]
    pub salt: Bytes,
    /// The iterations of the hash function.
    pub iterations: NonZeroU32,
    #[serde(with = "base64_bytes")]
    stored_key: Bytes,
    #[serde(with = "base64_bytes")]
    server_key: Bytes,
}

impl ScramMechanism {
    pub const ALL: [Self; 2] = [Self::Sha256, Self::Sha512];

    /// Returns the name of the mechanism in SASL.
    pub fn as_str(self) -> &'static str {
        match self {
            Self::Sha256 => "SCRAM-SHA-256",
            Self::Sha512 => "SCRAM-SHA-512",
        }
    }

    /// `SaltedPassword` of the RFC. It takes milliseconds.
    pub fn salt_password(self, password: &[u8], salt: &[u8], iterations: NonZeroU32) -> Vec<u8> {
        let algorithm = if self == Self::Sha256 { pbkdf2::PBKDF2_HMAC_SHA256 } else { pbkdf2::PBKDF2_HMAC_SHA512 };
        let mut salted = vec![0; self.hmac().digest_algorithm().output_len()];
        pbkdf2::derive(algorithm, iterations, salt, password, &mut salted);
        salted
    }

    /// `HMAC` of the RFC.
    pub fn sign(self, key: &[u8], message: &[u8]) -> Bytes {
        Bytes::copy_from_slice(hmac::sign(&hmac::Key::new(self.hmac(), key), message).as_ref())
    }

    /// `H` of the RFC.
    pub fn hash(self, bytes: &[u8]) -> Bytes {
        Bytes::copy_from_slice(digest::digest(self.hmac().digest_algorithm(), bytes).as_ref())
    }

    fn hmac(self) -> hmac::Algorithm {
        if self == Self::Sha256 { hmac::HMAC_SHA256 } else { hmac::HMAC_SHA512 }
    }
}

impl ScramKeys {
    /// The keys of a [salted password](ScramMechanism::salt_password).
    pub fn new(mechanism: ScramMechanism, salt: Bytes, iterations: NonZeroU32, salted_password: &[u8]) -> Self {
        let stored_key = mechanism.hash(&mechanism.sign(salted_password, b"Client Key"));
        Self { mechanism, salt, iterations, stored_key, server_key: mechanism.sign(salted_password, b"Server Key") }
    }

    /// The server's signature of `AuthMessage`, if the client's proof of it is right.
    pub fn verify(&self, auth_message: &[u8], proof: &[u8]) -> Option<Bytes> {
        let signature = self.mechanism.sign(&self.stored_key, auth_message);
        let client_key: Vec<u8> = proof.iter().zip(&signature).map(|(proof, signature)| proof ^ signature).collect();
        let is_right = constant_time::verify_slices_are_equal(&self.mechanism.hash(&client_key), &self.stored_key);
        (is_right.is_ok() && proof.len() == signature.len())
            .then(|| self.mechanism.sign(&self.server_key, auth_message))
    }
}

impl fmt::Debug for ScramKeys {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("ScramKeys").field("mechanism", &self.mechanism).finish_non_exhaustive()
    }
}
