//! What the handlers of the schema registry extract from a request. As Confluent does, they ignore what they do not
//! know.

use axum::extract::{FromRequest, FromRequestParts, Request};
use http::header;
use http::request::Parts;
use levada_api::media::{JSON, OCTET_STREAM, SCHEMA_REGISTRY};
use levada_api::registry::{SchemaBody, SchemaLink, left_out_field};
use levada_api::{ErrorCode, Problem, echo, strict};
use levada_engine::NewSchema;
use levada_model::{SchemaGuid, SchemaId, SchemaReference, SchemaType, Subject, json};
use serde::de::DeserializeOwned;
use serde_json::Value;

use super::{Params, content_type, digits, is_json, read_json, segment, unsupported_media_type};
use crate::problems::invalid_field;
use crate::problems::registry::{INVALID_SCHEMA, NO_SCHEMA};
use crate::response::ConfluentProblem;
use crate::state::AppState;

/// The name prefixes for the default context and for all contexts. This registry has only the default context.
const DEFAULT_CONTEXTS: [&str; 2] = [":.:", ":*:"];
/// A longer field of a left-out feature is not empty.
const EMPTY_BYTES_MAX: usize = 1_000;
/// The query parameters that have an effect.
const PARAMETERS: [&str; 15] = [
    "normalize",
    "fetchMaxId",
    "subject",
    "deleted",
    "deletedOnly",
    "deleted_only",
    "permanent",
    "verbose",
    "force",
    "defaultToGlobal",
    "latestOnly",
    "subjectPrefix",
    "format",
    "offset",
    "limit",
];

/// The query parameters of all routes, and what the client understands.
#[expect(clippy::struct_excessive_bools, reason = "they are the flags of Confluent's API")]
pub(crate) struct RegistryParams {
    pub(crate) deleted: bool,
    pub(crate) deleted_only: bool,
    pub(crate) permanent: bool,
    pub(crate) verbose: bool,
    pub(crate) force: bool,
    pub(crate) default_to_global: bool,
    pub(crate) latest_only: bool,
    pub(crate) subject_prefix: String,
    pub(crate) normalize: bool,
    pub(crate) fetch_max_id: bool,
    pub(crate) subject: Option<String>,
    /// Whether `format` asks for the descriptor of a Protobuf schema.
    pub(crate) serialized: bool,
    /// Whether `format` asks for an Avro schema with the types of its references.
    pub(crate) resolved: bool,
    /// Whether the client may fail on the fields that Confluent has added since 5.4. Its Java client did; newer ones
    /// say that they do not, or need none of these fields.
    pub(crate) is_old_client: bool,
    offset: usize,
    limit: usize,
}

pub(crate) struct SchemaSubjectPath(pub(crate) Subject);

/// `{subject}` and `{version}`. None is the latest version.
pub(crate) struct SchemaVersionPath(pub(crate) Subject, pub(crate) Option<u32>);

pub(crate) struct SchemaIdPath(pub(crate) SchemaId);

/// A body without a feature that is left out. An invalid field gets Confluent's code `CODE`.
pub(crate) struct RegistryBody<T, const CODE: u32>(pub(crate) T);

/// A body with a schema.
pub(crate) struct SentSchema {
    pub(crate) schema: NewSchema,
    /// The id that an import requests. Some clients send 0 or -1 for no id.
    pub(crate) id: Option<SchemaId>,
    pub(crate) version: Option<u32>,
    pub(crate) guid: Option<SchemaGuid>,
}

impl RegistryParams {
    /// The part of a list that `offset` and `limit` select.
    pub(crate) fn page<T>(&self, all: impl IntoIterator<Item = T>) -> Vec<T> {
        all.into_iter().skip(self.offset).take(self.limit).collect()
    }
}

impl<S: Sync> FromRequestParts<S> for RegistryParams {
    type Rejection = ConfluentProblem;

    async fn from_request_parts(parts: &mut Parts, _: &S) -> Result<Self, ConfluentProblem> {
        let pairs = parts.uri.query().unwrap_or_default().split('&');
        let known = pairs.filter(|pair| pair.split_once('=').is_some_and(|(name, _)| PARAMETERS.contains(&name)));
        let params = &mut Params::parse(&known.collect::<Vec<_>>().join("&"))?;
        let deleted_only = flag(params, "deletedOnly")? || flag(params, "deleted_only")?;
        let is_java = parts.headers.get(header::USER_AGENT).is_some_and(|agent| agent.as_bytes().starts_with(b"Java/"));
        let format = params.text("format").unwrap_or_default();
        Ok(Self {
            deleted: flag(params, "deleted")? || deleted_only,
            deleted_only,
            permanent: flag(params, "permanent")?,
            verbose: flag(params, "verbose")?,
            force: flag(params, "force")?,
            default_to_global: flag(params, "defaultToGlobal")?,
            latest_only: flag(params, "latestOnly")?,
            subject_prefix: without_context(&params.text("subjectPrefix").unwrap_or_default())?.to_owned(),
            normalize: flag(params, "normalize")?,
            fetch_max_id: flag(params, "fetchMaxId")?,
            subject: params.text("subject"),
            serialized: format.eq_ignore_ascii_case("serialized"),
            resolved: format.eq_ignore_ascii_case("resolved"),
            is_old_client: is_java && !parts.headers.contains_key("confluent-accept-unknown-properties"),
            offset: count(params, "offset")?.unwrap_or(0),
            limit: count(params, "limit")?.filter(|limit| *limit > 0).unwrap_or(usize::MAX),
        })
    }
}

impl<S: Sync> FromRequestParts<S> for SchemaSubjectPath {
    type Rejection = ConfluentProblem;

    async fn from_request_parts(parts: &mut Parts, _: &S) -> Result<Self, ConfluentProblem> {
        segment(parts, "subject", |name| Ok(subject(name)))?.map(Self)
    }
}

impl<S: Sync> FromRequestParts<S> for SchemaVersionPath {
    type Rejection = ConfluentProblem;

    async fn from_request_parts(parts: &mut Parts, state: &S) -> Result<Self, ConfluentProblem> {
        let SchemaSubjectPath(subject) = SchemaSubjectPath::from_request_parts(parts, state).await?;
        let text = segment(parts, "version", |text| Ok(text.trim().to_owned()))?;
        if text == "-1" || text.eq_ignore_ascii_case("latest") {
            return Ok(Self(subject, None));
        }
        let number = digits(&text).and_then(positive).ok_or_else(|| {
            let detail = format!("invalid version {:?}: expected 1 to {}, or latest", echo(&text), i32::MAX);
            ConfluentProblem::new(42202, Problem::new(ErrorCode::InvalidField, detail))
        });
        Ok(Self(subject, Some(number?)))
    }
}

impl<S: Sync> FromRequestParts<S> for SchemaIdPath {
    type Rejection = ConfluentProblem;

    async fn from_request_parts(parts: &mut Parts, _: &S) -> Result<Self, ConfluentProblem> {
        let id = segment(parts, "id", |text| Ok(digits(text).ok_or_else(|| no_schema(text))))?;
        Ok(Self(SchemaId(id?)))
    }
}

impl<T: DeserializeOwned + Send + 'static, const CODE: u32> FromRequest<AppState> for RegistryBody<T, CODE> {
    type Rejection = ConfluentProblem;

    async fn from_request(request: Request, state: &AppState) -> Result<Self, ConfluentProblem> {
        let headers = request.headers();
        if !is_json(headers) && content_type(headers).is_some_and(|media| media != OCTET_STREAM) {
            return Err(unsupported_media_type(headers, &[SCHEMA_REGISTRY, JSON]).into());
        }
        let read = read_json(request, state, |body| {
            let read = strict::from_json(body)?;
            refuse_left_out(body).map(|()| read)
        });
        read.await.map(|(read, _held)| Self(read)).map_err(|problem| {
            let code = (problem.code == ErrorCode::InvalidField).then_some(CODE);
            ConfluentProblem { problem, code }
        })
    }
}

impl FromRequest<AppState> for SentSchema {
    type Rejection = ConfluentProblem;

    async fn from_request(request: Request, state: &AppState) -> Result<Self, ConfluentProblem> {
        let RegistryBody(body) = RegistryBody::<SchemaBody, INVALID_SCHEMA>::from_request(request, state).await?;
        let named = body.schema_type.as_deref().filter(|name| !name.is_empty());
        let kind = one_of(named, "/schemaType", SchemaType::NAMES, SchemaType::named, INVALID_SCHEMA)?;
        let references = body.references.into_iter().enumerate().map(reference).collect::<Result<_, _>>()?;
        let schema = NewSchema { kind: kind.unwrap_or_default(), text: body.schema.into(), references };
        let id = body.id.and_then(positive).map(SchemaId);
        let guid = match body.guid.as_deref() {
            Some(text) if id.is_some() && !text.is_empty() => Some(SchemaGuid(text.parse().map_err(|_| {
                let detail = format!("invalid value {:?}: expected a UUID", echo(text));
                ConfluentProblem::new(INVALID_SCHEMA, invalid_field("/guid", detail))
            })?)),
            _ => None,
        };
        Ok(Self { schema, id, version: body.version.and_then(positive), guid })
    }
}

/// The value of a field that has one of these names, or is absent.
pub(crate) fn one_of<T>(
    name: Option<&str>,
    pointer: &str,
    names: &[&str],
    named: fn(&str) -> Option<T>,
    code: u32,
) -> Result<Option<T>, ConfluentProblem> {
    let Some(name) = name else { return Ok(None) };
    let detail = format!("invalid value {:?}: expected one of {}", echo(name), names.join(", "));
    named(name).map(Some).ok_or_else(|| ConfluentProblem::new(code, invalid_field(pointer, detail)))
}

/// A text that cannot be an id or a GUID is that of no schema.
pub(crate) fn no_schema(key: &str) -> ConfluentProblem {
    let detail = format!("there is no schema {:?}", echo(key));
    ConfluentProblem::new(NO_SCHEMA, Problem::new(ErrorCode::SchemaNotFound, detail))
}

fn reference((index, link): (usize, SchemaLink)) -> Result<SchemaReference, ConfluentProblem> {
    let version = if link.version == -1 { Some(0) } else { positive(link.version) };
    let Some(version) = version else {
        let detail = format!("invalid value {}: expected 1 or more, or -1 for the latest version", link.version);
        return Err(ConfluentProblem::new(
            INVALID_SCHEMA,
            invalid_field(format!("/references/{index}/version"), detail),
        ));
    };
    Ok(SchemaReference { name: link.name, subject: subject(&link.subject)?, version })
}

fn positive(number: i32) -> Option<u32> {
    u32::try_from(number).ok().filter(|number| *number > 0)
}

fn subject(name: &str) -> Result<Subject, ConfluentProblem> {
    Subject::new(without_context(name)?).map_err(|error| invalid_subject(error.to_string()))
}

fn without_context(name: &str) -> Result<&str, ConfluentProblem> {
    let name = DEFAULT_CONTEXTS.iter().find_map(|context| name.strip_prefix(context)).unwrap_or(name);
    if name.starts_with(":.") {
        return Err(invalid_subject(format!("{:?} names a context, and this registry has none: omit it", echo(name))));
    }
    Ok(name)
}

fn invalid_subject(detail: String) -> ConfluentProblem {
    ConfluentProblem::new(42208, Problem::new(ErrorCode::InvalidField, detail))
}

/// Python sends `False`.
fn flag(params: &mut Params, name: &'static str) -> Result<bool, Problem> {
    let flag = params.value(name, |text| match &*text.to_ascii_lowercase() {
        "true" => Ok(true),
        "false" | "" => Ok(false),
        _ => Err("true or false"),
    });
    Ok(flag?.unwrap_or(false))
}

/// A negative number means none.
fn count(params: &mut Params, name: &'static str) -> Result<Option<usize>, Problem> {
    let number = params.value(name, |text| text.parse::<i64>().map_err(|_| "an integer"))?;
    Ok(number.and_then(|number| usize::try_from(number).ok()))
}

/// Rejects a body that uses an unsupported feature, without parsing large fields into a tree.
fn refuse_left_out(body: &[u8]) -> Result<(), Problem> {
    let body = json::check(body)
        .map_err(|error| Problem::new(ErrorCode::InvalidJson, format!("the body is not JSON: {error}")))?;
    for (name, text) in json::members(body) {
        let small = if text.len() <= EMPTY_BYTES_MAX { json::read_tree(text).ok() } else { None };
        let object: Value = [(name, small.unwrap_or(Value::Bool(true)))].into_iter().collect();
        if let Some(field) = left_out_field(&object) {
            let detail =
                "this registry has no metadata, rules, tags or aliases, and does not ignore them: omit the field";
            return Err(invalid_field(format!("/{field}"), detail));
        }
    }
    Ok(())
}
