//! Verifies the HMAC of a request. Not here: secrets that a request has as they are (`credentials`).

use aws_lc_rs::{constant_time, digest, hmac};
use data_encoding::{BASE64_NOPAD, HEXLOWER_PERMISSIVE};
use http::HeaderName;
use levada_access::Secret;
use levada_api::{InletSignature, SignatureEncoding, SignatureHash, echo};
use levada_model::limits::INLET_AGE_MS_DEFAULT;
use levada_model::{Counting, TimeReading, TimeUnit, Timestamp};

use crate::error::{InletError, VerifyError};
use crate::request::InletRequest;

/// The maximum number of fields of a signed form. They are sorted before the sender is known.
const FIELDS_MAX: usize = 1_000;
/// The parameter that Twilio adds to the URL if the body is not a form. It then signs only the URL.
const BODY_HASH: &str = "bodySHA256";

/// The scheme with which the requests of an inlet are signed.
pub(crate) struct Signature {
    entry: HeaderEntry,
    algorithm: hmac::Algorithm,
    encoding: SignatureEncoding,
    secret_encoding: Option<SignatureEncoding>,
    template: Vec<Piece>,
    time: Option<HeaderEntry>,
    age_ms_max: u64,
}

/// The entries of a header that begin with a prefix.
struct HeaderEntry {
    header: HeaderName,
    prefix: String,
}

/// A part of the signed bytes.
#[derive(PartialEq)]
enum Piece {
    Text(String),
    Body,
    Time,
    Header(HeaderName),
    Url,
    Fields,
}

impl Signature {
    pub(crate) fn new(document: &InletSignature) -> Result<Self, InletError> {
        let header = header_name("/signature/header", &document.header)?;
        let template = parse_template(document.template.as_deref().unwrap_or("{body}"))?;
        let time = document.time.as_deref().map(|text| parse_time(text, &header)).transpose()?;
        if time.is_some() != template.contains(&Piece::Time) {
            return Err(InletError::field("/signature/time", "this field and {time} in the template need each other"));
        }
        if time.is_none() && document.max_age_ms.is_some() {
            return Err(InletError::field("/signature/max_age_ms", "an age needs a signed time; add the field time"));
        }
        Ok(Self {
            entry: HeaderEntry { header, prefix: document.prefix.clone() },
            algorithm: match document.hash {
                SignatureHash::Sha1 => hmac::HMAC_SHA1_FOR_LEGACY_USE_ONLY,
                SignatureHash::Sha256 => hmac::HMAC_SHA256,
                SignatureHash::Sha512 => hmac::HMAC_SHA512,
            },
            encoding: document.encoding,
            secret_encoding: document.secret_encoding,
            template,
            time,
            age_ms_max: document.max_age_ms.unwrap_or(INLET_AGE_MS_DEFAULT),
        })
    }

    pub(crate) fn header(&self) -> &HeaderName {
        &self.entry.header
    }

    pub(crate) fn key(&self, secret: &Secret) -> Result<hmac::Key, InletError> {
        let text = secret.expose();
        let Some(encoding) = self.secret_encoding else { return Ok(hmac::Key::new(self.algorithm, text.as_bytes())) };
        match decode(encoding, text.trim_prefix("whsec_")) {
            Some(key) if !key.is_empty() => Ok(hmac::Key::new(self.algorithm, &key)),
            _ => Err(InletError::field(
                "/secret",
                format!("expected a key in {encoding:?}, with or without whsec_ before it"),
            )),
        }
    }

    /// Checks that one of the request's signatures is that of one of the keys, and then its age.
    pub(crate) fn verify<'k>(
        &self,
        request: &InletRequest,
        keys: impl Iterator<Item = &'k hmac::Key>,
        now: Timestamp,
    ) -> Result<(), VerifyError> {
        if !request.headers.contains_key(self.header()) {
            return Err(VerifyError::NoHeader(self.header().clone()));
        }
        let time = self.time.as_ref().map(|entry| entry.time(request)).transpose()?;
        let other_url = if self.template.contains(&Piece::Url) { toggle_port(&request.url) } else { None };
        for key in keys {
            for url in [&request.url].into_iter().chain(&other_url) {
                let expected = self.sign(request, url, key, time.map_or("", |(text, _)| text))?;
                let mut sent = self.entry.texts(request).filter_map(|text| decode(self.encoding, text));
                if sent.any(|sent| constant_time::verify_slices_are_equal(&sent, expected.as_ref()).is_ok()) {
                    let age_ms = time.map_or(0, |(_, signed)| now.0.abs_diff(signed.0));
                    if age_ms > self.age_ms_max {
                        return Err(VerifyError::Age { age_ms, age_ms_max: self.age_ms_max });
                    }
                    return Ok(());
                }
            }
        }
        Err(VerifyError::Signature(self.header().clone()))
    }

    fn sign(&self, request: &InletRequest, url: &str, key: &hmac::Key, time: &str) -> Result<hmac::Tag, VerifyError> {
        let mut context = hmac::Context::with_key(key);
        for piece in &self.template {
            match piece {
                Piece::Text(text) => context.update(text.as_bytes()),
                Piece::Body => context.update(&request.body),
                Piece::Time => context.update(time.as_bytes()),
                Piece::Url => context.update(url.as_bytes()),
                Piece::Header(name) => {
                    let value = request.headers.get(name).ok_or_else(|| VerifyError::NoHeader(name.clone()))?;
                    context.update(value.as_bytes());
                }
                Piece::Fields if self.has_body_in_url(request)? => {}
                Piece::Fields => {
                    let mut fields: Vec<_> = form_urlencoded::parse(&request.body).take(FIELDS_MAX + 1).collect();
                    if fields.len() > FIELDS_MAX {
                        return Err(VerifyError::Signature(self.header().clone()));
                    }
                    fields.sort_unstable();
                    fields.dedup();
                    for (name, value) in fields {
                        context.update(name.as_bytes());
                        context.update(value.as_bytes());
                    }
                }
            }
        }
        Ok(context.sign())
    }

    /// Whether the signed address has the hash of the body. It fails if the address has another hash.
    fn has_body_in_url(&self, request: &InletRequest) -> Result<bool, VerifyError> {
        if !self.template.contains(&Piece::Url) {
            return Ok(false);
        }
        let mut parameters = form_urlencoded::parse(request.query.as_bytes());
        let Some((_, hash)) = parameters.find(|(name, _)| name == BODY_HASH) else { return Ok(false) };
        let of_body = digest::digest(&digest::SHA256, &request.body);
        if decode(SignatureEncoding::Hex, &hash).is_some_and(|hash| hash == of_body.as_ref()) {
            Ok(true)
        } else {
            Err(VerifyError::Signature(self.header().clone()))
        }
    }
}

impl HeaderEntry {
    /// The entries without their prefix, which may itself have a separator, as `v1,` has.
    fn texts<'r>(&self, request: &'r InletRequest) -> impl Iterator<Item = &'r str> {
        const SEPARATORS: [char; 3] = [' ', ',', ';'];
        let lists = request.headers.get_all(&self.header).iter().filter_map(|list| list.to_str().ok());
        let rests =
            lists.flat_map(|list| std::iter::successors(Some(list), |rest| Some(rest.split_once(SEPARATORS)?.1)));
        rests.filter_map(|rest| rest.strip_prefix(self.prefix.as_str())?.split(SEPARATORS).next())
    }

    /// The first entry as it is signed, and as a time. Its size shows its unit.
    fn time<'r>(&self, request: &'r InletRequest) -> Result<(&'r str, Timestamp), VerifyError> {
        let text = self.texts(request).next().unwrap_or_default();
        let counting = Counting::Stated(TimeUnit::guess(text).unwrap_or(TimeUnit::Seconds));
        let reading = text.parse().ok().and_then(|number| TimeReading::of_integer(number, counting).ok());
        let reading = reading.ok_or_else(|| VerifyError::NoTime(self.header.clone()))?;
        // A doubtful time fails by its age.
        Ok((text, reading.or_warn(drop).ms))
    }
}

/// The address without its port, or with the default port of its scheme if it has none. Twilio signs either form, so
/// its libraries accept both.
fn toggle_port(url: &str) -> Option<String> {
    let (scheme, rest) = url.split_once("://")?;
    let (authority, path) = rest.split_at(rest.find('/')?);
    Some(match authority.rsplit_once(':') {
        // Otherwise the colon is inside an IPv6 address.
        Some((host, port)) if !port.ends_with(']') => format!("{scheme}://{host}{path}"),
        Some(_) | None => format!("{scheme}://{authority}:{}{path}", if scheme == "https" { 443 } else { 80 }),
    })
}

fn parse_template(text: &str) -> Result<Vec<Piece>, InletError> {
    const FIELD: &str = "/signature/template";
    let mut pieces = Vec::new();
    let mut rest = text;
    while let Some((before, after)) = rest.split_once('{') {
        let (name, after) = after.split_once('}').ok_or_else(|| InletError::field(FIELD, "a { lacks its }"))?;
        pieces.push(Piece::Text(before.to_owned()));
        pieces.push(match (name, name.strip_prefix("header:")) {
            ("body", _) => Piece::Body,
            ("time", _) => Piece::Time,
            ("url", _) => Piece::Url,
            ("fields", _) => Piece::Fields,
            (_, Some(header)) => Piece::Header(header_name(FIELD, header)?),
            _ => {
                let rule = "expected {body}, {time}, {header:NAME}, {url} or {fields}";
                return Err(InletError::field(FIELD, format!("unknown part {{{}}}: {rule}", echo(name))));
            }
        });
        rest = after;
    }
    pieces.push(Piece::Text(rest.to_owned()));
    pieces.retain(|piece| !matches!(piece, Piece::Text(text) if text.is_empty()));
    if pieces.iter().filter(|piece| matches!(piece, Piece::Body | Piece::Fields)).count() != 1 {
        return Err(InletError::field(FIELD, "a signature must cover the body: expected {body} or {fields}, once"));
    }
    Ok(pieces)
}

fn parse_time(text: &str, signature: &HeaderName) -> Result<HeaderEntry, InletError> {
    const FIELD: &str = "/signature/time";
    match text.split_once(':') {
        Some(("header", name)) => Ok(HeaderEntry { header: header_name(FIELD, name)?, prefix: String::new() }),
        Some(("entry", prefix)) => Ok(HeaderEntry { header: signature.clone(), prefix: prefix.to_owned() }),
        _ => Err(InletError::field(
            FIELD,
            format!("invalid value {:?}: expected header:NAME or entry:PREFIX", echo(text)),
        )),
    }
}

fn header_name(field: &'static str, name: &str) -> Result<HeaderName, InletError> {
    name.parse().map_err(|_| InletError::field(field, "expected the name of a header, without a colon or a space"))
}

fn decode(encoding: SignatureEncoding, text: &str) -> Option<Vec<u8>> {
    match encoding {
        SignatureEncoding::Hex => HEXLOWER_PERMISSIVE.decode(text.as_bytes()).ok(),
        SignatureEncoding::Base64 => BASE64_NOPAD.decode(text.trim_end_matches('=').as_bytes()).ok(),
    }
}
