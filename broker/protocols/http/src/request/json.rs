//! Bodies of JSON: the encodings in which they come, and why one is not JSON. Not here: their fields (`levada_api`).

use std::any::Any;

use axum::extract::{FromRequest, Request};
use bytes::Bytes;
use http::HeaderMap;
use levada_api::media::JSON;
use levada_api::{CreateSession, ErrorCode, Problem, strict};
use levada_input_formats::{Door, decode_document, explain_json};
use levada_model::limits::CREDENTIAL_BYTES_MAX;
use levada_model::{BYTE_ORDER_MARK, HeldBytes, Unmarked as _};
use levada_threads::{CpuWork, run_for};
use serde::de::{DeserializeOwned, IgnoredAny};

use super::body::whole;
use super::{BodyBytes, compression_of, content_type, memory_full, unsupported_media_type};
use crate::parse_memory::ParseShare;
use crate::response::ProblemResponse;
use crate::state::{AppState, BodyLimits};

/// One of the interface's own objects, read strictly, in a body of `application/json` (or another type that ends in
/// `+json`).
pub(crate) struct JsonBody<T>(pub(crate) T);

impl<T: DeserializeOwned + Send + 'static> FromRequest<AppState> for JsonBody<T> {
    type Rejection = ProblemResponse;

    async fn from_request(request: Request, state: &AppState) -> Result<Self, ProblemResponse> {
        // All routes share the machine code that reads an object of this one type.
        let object =
            read_object::<Box<dyn Any + Send>>(request, state, |body| Ok(Box::new(strict::from_json::<T>(body)?)))
                .await?;
        Ok(Self(*object.downcast().expect("the parser returns this type")))
    }
}

/// Like [`JsonBody`], for an object with only optional fields. An empty body counts as `{}`, whatever its media type.
pub(crate) struct OptionalJsonBody<T>(pub(crate) T);

impl<T: DeserializeOwned + Default + Send + 'static> FromRequest<AppState> for OptionalJsonBody<T> {
    type Rejection = ProblemResponse;

    async fn from_request(request: Request, state: &AppState) -> Result<Self, ProblemResponse> {
        let media_type = check_media_type(&request);
        let read = read_json(request, state, |body| {
            if body.trim_ascii().is_empty() {
                Ok(T::default())
            } else {
                media_type.and_then(|()| strict::from_json(body))
            }
        });
        Ok(Self(read.await?.0))
    }
}

/// The one body that is read before a login. So it is not much larger than a credential.
pub(crate) struct LoginBody(pub(crate) CreateSession);

impl FromRequest<AppState> for LoginBody {
    type Rejection = ProblemResponse;

    async fn from_request(request: Request, state: &AppState) -> Result<Self, ProblemResponse> {
        check_media_type(&request)?;
        let small = BodyLimits { bytes_max: CREDENTIAL_BYTES_MAX + 100, setting: "size of a login", ..state.limits() };
        let limits = if small.bytes_max < state.limits().bytes_max { small } else { state.limits() };
        let (body, _held) = whole(request, limits, state.incoming()).await?;
        Ok(Self(strict::from_json(&body).map_err(|problem| with_cause(problem, &body))?))
    }
}

/// Whether the type of a body is `application/json`, or another one that ends in `+json`.
pub(crate) fn is_json(headers: &HeaderMap) -> bool {
    content_type(headers).is_some_and(|media| media == JSON || media.ends_with("+json"))
}

fn check_media_type(request: &Request) -> Result<(), Problem> {
    if is_json(request.headers()) { Ok(()) } else { Err(unsupported_media_type(request.headers(), &[JSON])) }
}

/// Reads a body as [`JsonBody`] does, but with the parser that its type has.
///
/// # Errors
/// 415 if the media type is not JSON, and those of [`read_json`].
pub(crate) async fn read_object<T: Send + 'static>(
    request: Request,
    state: &AppState,
    parse: fn(&[u8]) -> Result<T, Problem>,
) -> Result<T, Problem> {
    check_media_type(&request)?;
    let (object, _held) = read_json(request, state, move |body| parse(body)).await?;
    Ok(object)
}

/// Parses a whole body with `parse`, which gets it as UTF-8 without a byte order mark. Keep the shares of the memory
/// as long as the result uses the bytes.
///
/// # Errors
/// Those of [`BodyBytes`] and of `parse`.
pub(crate) async fn read_json<T: Send + 'static>(
    request: Request,
    state: &AppState,
    parse: impl FnOnce(&Bytes) -> Result<T, Problem> + Send + 'static,
) -> Result<(T, (HeldBytes, ParseShare)), Problem> {
    let BodyBytes(mut body, mut held) = BodyBytes::from_request(request, state).await.map_err(|error| error.0)?;
    let share = state.parsing().reserve_for(&body, b"{").await?;
    let who = held.budget().owner().clone();
    run_for(&who, CpuWork::Parse, body.len(), move || {
        convert_to_utf8(&mut body, &mut held)?;
        Ok((parse(&body).map_err(|problem| with_cause(problem, &body))?, (held, share)))
    })
    .await
}

/// Converts a body that is UTF-16, or has a byte order mark.
fn convert_to_utf8(body: &mut Bytes, held: &mut HeldBytes) -> Result<(), Problem> {
    if !body.starts_with(BYTE_ORDER_MARK.as_bytes()) && !is_utf16(body) {
        return Ok(());
    }
    let text =
        decode_document(body).map_err(|error| Problem::new(ErrorCode::InvalidJson, error.message(Door::Query)))?;
    *body = Bytes::from(text.into_owned());
    if held.set(held.bytes().max(body.len())) { Ok(()) } else { Err(memory_full()) }
}

/// Adds the cause to the problem of a text that is not JSON, if it is a usual one.
pub(crate) fn with_cause(problem: Problem, text: &[u8]) -> Problem {
    if problem.code != ErrorCode::InvalidJson {
        return problem;
    }
    if let Some(encoding) = compression_of(text) {
        return problem.hint(&format!("the body is compressed: add the header Content-Encoding: {encoding}"));
    }
    if is_utf16(text) {
        return problem.hint("the body is UTF-16: convert it to UTF-8");
    }
    let text = text.unmarked();
    let cause = serde_json::from_slice::<IgnoredAny>(text).err().and_then(|error| explain_json(text, &error));
    cause.into_iter().fold(problem, Problem::hint)
}

/// JSON in UTF-16 begins with a byte order mark, or with an ASCII character, which has a zero byte.
pub(crate) fn is_utf16(text: &[u8]) -> bool {
    matches!(text, [0xff, 0xfe, ..] | [0xfe, 0xff, ..] | [0, _, ..] | [_, 0, ..])
}
