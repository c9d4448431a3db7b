//! The request of a sender, and the places in it that a document can name.

use std::borrow::Cow;

use bytes::Bytes;
use http::{HeaderMap, HeaderName, HeaderValue, Method};
use levada_api::echo;
use levada_model::Unmarked;
use levada_model::json::{self, JsonPointer};

use crate::error::InletError;

/// A request to an inlet. It has no `Debug`, so that its credentials reach no log.
pub struct InletRequest {
    pub method: Method,
    /// The whole address, as the sender knows it. It is empty once the credentials are removed.
    pub url: String,
    /// The path below the inlet, without the first slash.
    pub path: String,
    /// The query string, without the question mark.
    pub query: String,
    pub headers: HeaderMap,
    pub body: Bytes,
}

/// The location of a string in a request.
pub enum RequestField {
    Header(HeaderName),
    Query(String),
    /// A field in a body that is one JSON value.
    Body(JsonPointer),
    /// A field in each value that is read from the body.
    Value(JsonPointer),
    /// The first of these places that has a text.
    First(Vec<Self>),
    /// The texts of these places with spaces between them, if each has one.
    All(Vec<Self>),
}

impl RequestField {
    /// Reads the text of the document's field at `field`.
    pub(crate) fn parse(field: &'static str, text: &str) -> Result<Self, InletError> {
        let location = match text.split_once(':') {
            Some(("header", name)) => name.parse().ok().map(Self::Header),
            Some(("query", name)) if !name.is_empty() => Some(Self::Query(name.to_owned())),
            Some(("body", pointer)) => pointer.parse().ok().map(Self::Body),
            Some(("value", pointer)) => pointer.parse().ok().map(Self::Value),
            _ => None,
        };
        let rule = "expected a place such as header:x-id, query:id, body:/id or value:/id";
        location.ok_or_else(|| InletError::field(field, format!("invalid value {:?}: {rule}", echo(text))))
    }

    /// Like [`parse`](Self::parse), but `and` and `or` can join several locations in a request.
    pub(crate) fn parse_joined(field: &'static str, text: &str) -> Result<Self, InletError> {
        if !text.contains(" or ") && !text.contains(" and ") {
            return Self::parse(field, text);
        }
        let mut choices = Vec::new();
        for choice in text.split(" or ") {
            let parts = choice.split(" and ").map(|part| Self::parse_for_request(field, part));
            choices.push(Self::All(parts.collect::<Result<_, _>>()?));
        }
        Ok(Self::First(choices))
    }

    /// Like [`parse`](Self::parse), for a location that is read before the values, so `value:` is rejected.
    pub(crate) fn parse_for_request(field: &'static str, text: &str) -> Result<Self, InletError> {
        match Self::parse(field, text)? {
            Self::Value(_) => {
                Err(InletError::field(field, "this is read before the values; replace value: with body:"))
            }
            location => Ok(location),
        }
    }

    /// The text of a whole request at this place. An empty text counts as none.
    pub fn in_request<'r>(&self, request: &'r InletRequest) -> Option<Cow<'r, str>> {
        let text = match self {
            // Unlike a lossy conversion, this keeps different ids different.
            Self::Header(name) => {
                let bytes = request.headers.get(name)?.as_bytes();
                str::from_utf8(bytes).map_or_else(|_| Cow::Owned(bytes.escape_ascii().to_string()), Cow::Borrowed)
            }
            Self::Query(name) => form_urlencoded::parse(request.query.as_bytes()).find(|(other, _)| other == name)?.1,
            Self::Body(pointer) => json::text(pointer.find(request.json())?)?,
            Self::Value(_) => return None,
            Self::First(locations) => locations.iter().find_map(|location| location.in_request(request))?,
            Self::All(locations) => {
                let texts: Option<Vec<_>> = locations.iter().map(|location| location.in_request(request)).collect();
                Cow::Owned(texts?.join(" "))
            }
        };
        (!text.is_empty()).then_some(text)
    }

    /// Whether this place is the header, or has it as a part.
    pub(crate) fn has_header(&self, name: &HeaderName) -> bool {
        match self {
            Self::Header(own) => own == name,
            Self::First(locations) | Self::All(locations) => locations.iter().any(|location| location.has_header(name)),
            Self::Query(_) | Self::Body(_) | Self::Value(_) => false,
        }
    }

    /// The text of a single value at this place.
    pub fn in_value<'v>(&self, value: &'v [u8]) -> Option<Cow<'v, str>> {
        let Self::Value(pointer) = self else { return None };
        json::text(pointer.find(value)?).filter(|text| !text.is_empty())
    }
}

impl InletRequest {
    /// The request for a [`head`](Self::head) and a body; none if the head has another form.
    pub fn from_head(head: &[u8], body: Bytes) -> Option<Self> {
        let mut lines = head.split(|byte| *byte == b'\n');
        let (method, target) = str::from_utf8(lines.next()?).ok()?.split_once(" /")?;
        let (path, query) = target.split_once('?')?;
        let mut headers = HeaderMap::new();
        for line in lines {
            let (name, value) = line.split_at(line.iter().position(|byte| *byte == b':')?);
            let value = HeaderValue::from_bytes(value.strip_prefix(b": ")?).ok()?;
            headers.try_append(HeaderName::from_bytes(name).ok()?, value).ok()?;
        }
        let method = method.parse().ok()?;
        Some(Self { method, url: String::new(), path: path.to_owned(), query: query.to_owned(), headers, body })
    }

    /// All but the body, for a dead letter: the line `METHOD /PATH?QUERY`, and a line for each header. Remove the
    /// credentials first.
    pub fn head(&self) -> Bytes {
        let mut head = format!("{} /{}?{}", self.method, self.path, self.query).into_bytes();
        for (name, value) in &self.headers {
            head.extend([b"\n", name.as_str().as_bytes(), b": ", value.as_bytes()].concat());
        }
        head.into()
    }

    /// Whether it only tests the address, and has nothing to store. Remove the credentials first.
    pub fn is_address_test(&self) -> bool {
        self.method == Method::HEAD || (self.method == Method::GET && self.query.is_empty() && self.body.is_empty())
    }

    /// Each `NAME=VALUE` of a body that begins like a form, as it was sent.
    pub(crate) fn form_pairs(&self) -> Option<impl Iterator<Item = &[u8]>> {
        self.body.first()?.is_ascii_alphabetic().then(|| self.body.split(|byte| *byte == b'&'))
    }

    /// The body, for a JSON pointer.
    pub(crate) fn json(&self) -> &[u8] {
        self.body[..].unmarked()
    }
}
