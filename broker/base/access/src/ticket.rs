//! Tickets: short-lived credentials for a web page, which name what the page may do. They are signed and not stored, so
//! a ticket costs no change of the metadata. The form is `lvt_CLAIMS.SIGNATURE`: JSON and its HMAC-SHA-256, both in
//! Base64 for URLs. A long ticket is `lvt_CLAIMS.RIGHTS.SIGNATURE`, with its queries and writes compressed (RFC 1951).
//! Clients read its end in the claims.

use std::fmt;
use std::io::{self, Write as _};

use aws_lc_rs::hmac;
use base64::prelude::{BASE64_URL_SAFE_NO_PAD, Engine as _};
use bytes::Bytes;
use flate2::Compression;
use flate2::bufread::DeflateDecoder;
use flate2::write::DeflateEncoder;
use levada_model::{CredentialId, Login, base64_bytes};
use serde::{Deserialize, Serialize};

use crate::{QuerySecret, Secret};

const PREFIX: &str = "lvt_";

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct Ticket {
    /// The name of the principal that made it.
    pub principal: String,
    /// The login of that principal, with the end of the ticket and all that it allows.
    pub login: Login,
    /// The operator token that made it. Only its node knows that one.
    pub operator_token: Option<CredentialId>,
}

/// The key with which all nodes sign tickets.
#[derive(Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct TicketKey(#[serde(with = "base64_bytes")] Bytes);

impl Ticket {
    /// Whether a text is meant as a ticket.
    pub fn looks_like(text: &str) -> bool {
        text.starts_with(PREFIX)
    }
}

impl TicketKey {
    /// The key with these random bytes.
    pub fn new(random: [u8; 32]) -> Self {
        Self(Bytes::copy_from_slice(&random))
    }

    /// The text of a ticket.
    pub fn sign(&self, ticket: &Ticket) -> Secret {
        self.sign_parts(&claims_of(ticket))
    }

    /// Like `sign`, but in the compressed form for many queries.
    pub fn sign_compressed(&self, mut ticket: Ticket) -> Secret {
        let rights = serde_json::to_vec(&ticket.login.ticket_rights.take()).expect("plain data has a JSON form");
        let mut encoder = DeflateEncoder::new(Vec::new(), Compression::default());
        let rights = encoder.write_all(&rights).and_then(|()| encoder.finish()).expect("it writes to memory");
        self.sign_parts(&format!("{}.{}", claims_of(&ticket), BASE64_URL_SAFE_NO_PAD.encode(rights)))
    }

    /// The ticket in a text, if this key has signed it. Nothing is parsed or decompressed before the signature is
    /// checked.
    pub fn verify(&self, text: &str) -> Option<Ticket> {
        let (signed, signature) = text.strip_prefix(PREFIX)?.rsplit_once('.')?;
        hmac::verify(&self.hmac(), signed.as_bytes(), &BASE64_URL_SAFE_NO_PAD.decode(signature).ok()?).ok()?;
        let mut parts = signed.split('.').map(|part| BASE64_URL_SAFE_NO_PAD.decode(part).ok());
        let mut ticket: Ticket = serde_json::from_slice(&parts.next()??).ok()?;
        if let Some(compressed) = parts.next() {
            let rights = io::read_to_string(DeflateDecoder::new(&compressed?[..])).ok()?;
            ticket.login.ticket_rights = serde_json::from_str(&rights).ok()?;
        }
        Some(ticket)
    }

    /// The keys of a principal's query with these parameters, each as JSON text.
    pub fn query_secret<'a>(
        &self,
        principal: &'a str,
        sql: &'a str,
        params: impl Iterator<Item = &'a str>,
    ) -> QuerySecret {
        QuerySecret::derive(&self.0, &mut [principal, sql].into_iter().chain(params))
    }

    fn sign_parts(&self, parts: &str) -> Secret {
        let signature = BASE64_URL_SAFE_NO_PAD.encode(hmac::sign(&self.hmac(), parts.as_bytes()));
        Secret::new(format!("{PREFIX}{parts}.{signature}"))
    }

    fn hmac(&self) -> hmac::Key {
        hmac::Key::new(hmac::HMAC_SHA256, &self.0)
    }
}

impl fmt::Debug for TicketKey {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("TicketKey(…)")
    }
}

fn claims_of(ticket: &Ticket) -> String {
    BASE64_URL_SAFE_NO_PAD.encode(serde_json::to_vec(ticket).expect("plain data has a JSON form"))
}
