//! Checks that the sender of a request has the inlet's secret, and removes all credentials from the request.

use aws_lc_rs::hmac;
use data_encoding::BASE64;
use http::{HeaderMap, HeaderName, header};
use levada_access::Secret;
use levada_api::PutInlet;
use levada_metadata::InletLogin;
use levada_model::Timestamp;
use memchr::memmem;
use percent_encoding::percent_decode_str;
use serde_json::Value;

use crate::error::{InletError, VerifyError};
use crate::request::{InletRequest, RequestField};
use crate::signature::Signature;

/// A header whose name has one of these words is a credential. Some senders sign a request twice, in an old and a new
/// way.
const CREDENTIAL_WORDS: [&str; 5] = ["authorization", "cookie", "signature", "hmac", "sec-websocket-protocol"];

/// The secrets of an inlet, and how a request may prove one of them.
pub(crate) struct Credentials {
    secrets: Vec<ValidSecret>,
    signature: Option<Signature>,
    locations: Vec<SecretPlace>,
    /// The places in words.
    expected: String,
}

struct ValidSecret {
    secret: Secret,
    key: Option<hmac::Key>,
    until: Timestamp,
}

/// Where a request has the secret itself.
enum SecretPlace {
    Authorization,
    /// The first segment below the inlet.
    Path,
    Other(RequestField),
}

impl Credentials {
    pub(crate) fn new(document: &PutInlet, login: &InletLogin) -> Result<Self, InletError> {
        let signature = document.signature.as_ref().map(Signature::new).transpose()?;
        let mut names: Vec<_> = document.secret_in.iter().map(String::as_str).collect();
        if signature.is_none() && names.is_empty() {
            names = vec!["authorization", "path"];
        } else if *login == InletLogin::Token {
            return Err(InletError::field(
                "/secret",
                "a preset, a signature and secret_in need the sender's secret; add it",
            ));
        }
        let locations = names.iter().map(|name| SecretPlace::parse(name)).collect::<Result<_, _>>()?;
        let mut secrets = Vec::new();
        if let InletLogin::Secret { current, old } = login {
            for (secret, until) in [(current.clone(), Timestamp(i64::MAX))].into_iter().chain(old.clone()) {
                let key = signature.as_ref().map(|signature| signature.key(&secret)).transpose()?;
                secrets.push(ValidSecret { secret, key, until });
            }
        }
        Ok(Self { secrets, signature, locations, expected: names.join(" or ") })
    }

    /// Verifies the sender of a request. If the request has a signature, only the signature counts.
    pub(crate) fn verify(&self, request: &InletRequest, now: Timestamp) -> Result<(), VerifyError> {
        let mut valid = self.secrets.iter().filter(|secret| now < secret.until);
        if let Some(signature) = &self.signature
            && (self.locations.is_empty() || request.headers.contains_key(signature.header()))
        {
            return signature.verify(request, valid.filter_map(|secret| secret.key.as_ref()), now);
        }
        if valid.any(|valid| self.locations.iter().any(|location| location.has(request, &valid.secret))) {
            return Ok(());
        }
        Err(VerifyError::Secret(self.expected.clone()))
    }

    /// Whether only a signature can prove the secret, and the request has none.
    pub(crate) fn lacks_signature(&self, request: &InletRequest) -> bool {
        self.locations.is_empty()
            && self.signature.as_ref().is_some_and(|signature| !request.headers.contains_key(signature.header()))
    }

    pub(crate) fn is_credential(&self, name: &HeaderName) -> bool {
        CREDENTIAL_WORDS.iter().any(|word| name.as_str().contains(word))
            || self.signature.as_ref().is_some_and(|signature| signature.header() == name)
            || self
                .locations
                .iter()
                .any(|location| matches!(location, SecretPlace::Other(RequestField::Header(other)) if other == name))
    }

    pub(crate) fn are_in_body(&self) -> bool {
        self.locations.iter().any(|location| matches!(location, SecretPlace::Other(RequestField::Body(_))))
    }

    pub(crate) fn remove_from(&self, request: &mut InletRequest) {
        request.url.clear();
        remove_headers(&mut request.headers, &|name, _| self.is_credential(name));
        remove_parameter(&mut request.query, "ticket");
        for ValidSecret { secret, .. } in &self.secrets {
            self.locations.iter().for_each(|location| location.remove(request, secret));
        }
    }
}

impl SecretPlace {
    fn parse(text: &str) -> Result<Self, InletError> {
        match text {
            "authorization" => Ok(Self::Authorization),
            "path" => Ok(Self::Path),
            _ => RequestField::parse_for_request("/secret_in", text).map(Self::Other).map_err(|_| {
                InletError::field("/secret_in", "expected authorization, path, header:NAME, query:NAME or body:POINTER")
            }),
        }
    }

    fn has(&self, request: &InletRequest, secret: &Secret) -> bool {
        match self {
            Self::Authorization => has_authorization(&request.headers, secret),
            Self::Path => secret.matches(&percent_decode_str(split_path(&request.path).0).decode_utf8_lossy()),
            Self::Other(location) => location.in_request(request).is_some_and(|text| secret.matches(&text)),
        }
    }

    fn remove(&self, request: &mut InletRequest, secret: &Secret) {
        let part_of_url = match self {
            Self::Path if self.has(request, secret) => {
                let (first, rest) = split_path(&request.path);
                let part = format!("/{first}");
                request.path = rest.to_owned();
                part
            }
            Self::Other(RequestField::Query(name)) => {
                remove_parameter(&mut request.query, name);
                format!("{name}=")
            }
            Self::Other(RequestField::Body(pointer)) => {
                request.body =
                    with_empty_members(&request.body, pointer.names().last().unwrap_or_default(), secret).into();
                return;
            }
            _ => return,
        };
        // Proxies copy the address into headers, such as X-Original-Uri.
        remove_headers(&mut request.headers, &|name, value| {
            name != header::CONTENT_TYPE && memmem::find(value, part_of_url.as_bytes()).is_some()
        });
    }
}

/// The secret may be the whole header, follow any scheme, or be the user, the password or the whole pair of Basic.
fn has_authorization(headers: &HeaderMap, secret: &Secret) -> bool {
    let Some(text) = headers.get(header::AUTHORIZATION).and_then(|text| text.to_str().ok()) else { return false };
    let (scheme, rest) = text.split_once(' ').unwrap_or(("", text));
    if secret.matches(text) || secret.matches(rest.trim()) {
        return true;
    }
    let pair = BASE64.decode(rest.trim().as_bytes()).unwrap_or_default();
    let pair = String::from_utf8_lossy(&pair);
    scheme.eq_ignore_ascii_case("basic") && pair.splitn(2, ':').chain([&*pair]).any(|part| secret.matches(part))
}

fn split_path(path: &str) -> (&str, &str) {
    path.split_once('/').unwrap_or((path, ""))
}

fn remove_headers(headers: &mut HeaderMap, is_removed: &dyn Fn(&HeaderName, &[u8]) -> bool) {
    let removed = headers.iter().filter(|(name, value)| is_removed(name, value.as_bytes()));
    let names: Vec<_> = removed.map(|(name, _)| name.clone()).collect();
    for name in names {
        headers.remove(name);
    }
}

fn remove_parameter(query: &mut String, name: &str) {
    let others =
        query.split('&').filter(|pair| form_urlencoded::parse(pair.as_bytes()).any(|(other, _)| other != name));
    *query = others.collect::<Vec<_>>().join("&");
}

/// The body with an empty text in each member of this name that has the secret. The body need not be valid JSON,
/// because an invalid body becomes a dead letter.
fn with_empty_members(body: &[u8], name: &str, secret: &Secret) -> Vec<u8> {
    let quoted_name = Value::from(name).to_string();
    let mut kept = Vec::with_capacity(body.len());
    let mut rest = body;
    while let Some(start) = memmem::find(rest, quoted_name.as_bytes()) {
        let (front, back) = rest.split_at(start + quoted_name.len());
        kept.extend_from_slice(front);
        rest = back;
        let Some(value) = rest.trim_ascii_start().strip_prefix(b":") else { continue };
        let mut texts = serde_json::Deserializer::from_slice(value).into_iter::<String>();
        if matches!(texts.next(), Some(Ok(text)) if secret.matches(&text)) {
            kept.extend_from_slice(b":\"\"");
            rest = &value[texts.byte_offset()..];
        }
    }
    kept.extend_from_slice(rest);
    kept
}
