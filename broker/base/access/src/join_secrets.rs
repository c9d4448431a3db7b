//! The secrets with which two nodes recognise each other before the metadata list both keys.
//!
//! A secret never travels. A proof is an HMAC of the two keys of one TLS connection, so a party in the middle cannot
//! pass it on.

use base64::prelude::{BASE64_URL_SAFE_NO_PAD, Engine as _};
use levada_model::is_blank;

use crate::{Fingerprint, ScramMechanism, Secret};

/// The minimum length of a secret. Any server at a listed address gets a proof, and can then guess without a limit.
const SECRET_CHARS_MIN: usize = 32;
const SECRETS_MAX: usize = 4;

/// The join secrets of a node. Two nodes need one in common. The default has none, and accepts no proof.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct JoinSecrets(Vec<Secret>);

/// The end of a connection that makes a proof.
#[derive(Clone, Copy, Debug)]
pub enum Prover {
    /// The node that has connected.
    Caller,
    /// The node that responds.
    Receiver,
}

impl JoinSecrets {
    /// Reads one secret from each line that is not blank. A line that begins with `#` is a comment, such as a withdrawn
    /// secret.
    ///
    /// # Errors
    /// The rule, when there is none, there are too many, or one is weak.
    pub fn parse(text: &str) -> Result<Self, String> {
        let lines = text.lines().map(|line| line.trim_matches(is_blank));
        let lines: Vec<_> = lines.filter(|line| !line.is_empty() && !line.starts_with('#')).collect();
        // Without spaces, a sentence or the first line of a PEM file cannot become a secret.
        let are_valid =
            lines.iter().all(|line| line.len() >= SECRET_CHARS_MIN && line.bytes().all(|c| c.is_ascii_graphic()));
        if !are_valid || !(1..=SECRETS_MAX).contains(&lines.len()) {
            return Err(format!(
                "expected 1 to {SECRETS_MAX} lines, each a secret of {SECRET_CHARS_MIN} or more ASCII characters without spaces \
                 and with no # at its start; `openssl rand -hex 32` makes one"
            ));
        }
        Ok(Self(lines.into_iter().map(|line| Secret::new(line.to_owned())).collect()))
    }

    /// The proof of all secrets for a connection between these keys. It is valid in an HTTP header.
    pub fn prove(&self, prover: Prover, caller: &Fingerprint, receiver: &Fingerprint) -> String {
        let role = match prover {
            Prover::Caller => "caller",
            Prover::Receiver => "receiver",
        };
        let message = format!("levada join {role} {caller} {receiver}");
        let tags =
            self.0.iter().map(|secret| ScramMechanism::Sha256.sign(secret.expose().as_bytes(), message.as_bytes()));
        tags.map(|tag| BASE64_URL_SAFE_NO_PAD.encode(tag)).collect::<Vec<_>>().join(" ")
    }

    /// Whether the other end has proved one of these secrets.
    pub fn accepts(&self, proof: &str, prover: Prover, caller: &Fingerprint, receiver: &Fingerprint) -> bool {
        self.prove(prover, caller, receiver).split_whitespace().any(|expected| {
            let expected = Secret::new(expected.to_owned());
            proof.split_whitespace().take(SECRETS_MAX).any(|tag| expected.matches(tag))
        })
    }
}
