//! Media types of bodies and responses (RFC 9110 §8.3, §12.5.1).

use std::borrow::Cow;

use axum::extract::{FromRequestParts, Request};
use axum::response::{IntoResponse, Response};
use axum::routing::Route;
use futures_util::future::{Either, ready};
use http::request::Parts;
use http::{HeaderMap, Method, header};
use levada_api::media::{JSON, NDJSON, NDJSON_ALIASES};
use levada_api::{ErrorCode, Problem};
use tower::{Service, service_fn};

use crate::response::ProblemResponse;

/// The media type of the body, in lower case and without parameters; none where the header is absent or empty. NDJSON
/// has one name.
pub(crate) fn content_type(headers: &HeaderMap) -> Option<Cow<'_, str>> {
    let value = headers.get(header::CONTENT_TYPE)?;
    if value == JSON {
        return Some(Cow::Borrowed(JSON));
    }
    let media = value.to_str().ok()?.split(';').next().unwrap_or_default().trim();
    let is_lower = !media.bytes().any(|byte| byte.is_ascii_uppercase());
    let media = if is_lower { Cow::Borrowed(media) } else { Cow::Owned(media.to_ascii_lowercase()) };
    if NDJSON_ALIASES.contains(&media.as_ref()) {
        return Some(Cow::Borrowed(NDJSON));
    }
    (!media.is_empty()).then_some(media)
}

/// The problem of a body whose type is none of `accepted`.
pub(crate) fn unsupported_media_type(headers: &HeaderMap, accepted: &[&str]) -> Problem {
    let list = accepted.join(", ");
    let detail = match headers.get(header::CONTENT_TYPE) {
        None => format!("the body has no Content-Type: expected {list}"),
        Some(got) => format!("unsupported Content-Type {got:?}: expected {list}"),
    };
    Problem::new(ErrorCode::UnsupportedMediaType, detail)
        .with(|m| m.accepted = accepted.iter().map(|&media| media.to_owned()).collect())
}

/// Which of `offered` (the first is the default) the client prefers by its `Accept`.
///
/// # Errors
/// 406 if it accepts none.
pub(crate) fn accepts(headers: &HeaderMap, offered: &[&'static str]) -> Result<&'static str, Problem> {
    let values = headers.get_all(header::ACCEPT);
    if values.iter().all(|value| value == "*/*" || value == offered[0]) {
        return Ok(offered[0]);
    }
    let mut ranges = Vec::new();
    for value in values {
        ranges.extend(value.to_str().unwrap_or_default().split(',').filter_map(Range::read));
    }
    if ranges.is_empty() {
        return Ok(offered[0]);
    }
    // Of equal weights the first offered wins, so the search keeps the earlier one.
    let mut best: Option<(&'static str, u16)> = None;
    for &media in offered {
        let weight = weight(&ranges, media);
        if weight > best.map_or(0, |(_, weight)| weight) {
            best = Some((media, weight));
        }
    }
    best.map(|(media, _)| media).ok_or_else(|| {
        let detail = format!("the response can be {}; Accept allows none of them", offered.join(", "));
        Problem::new(ErrorCode::NotAcceptable, detail)
            .with(|m| m.accepted = offered.iter().map(|&media| media.to_owned()).collect())
    })
}

/// Wraps a route that always responds with JSON, to reject requests that do not accept JSON. The response to a deletion
/// is empty, unless its handler takes [`AcceptsJson`].
pub(crate) fn require_json(
    mut route: Route,
) -> impl Service<Request, Response = Response, Error = !, Future: Send> + Clone {
    service_fn(move |request: Request| {
        if request.method() != Method::DELETE
            && let Err(problem) = accepts(request.headers(), &[JSON])
        {
            return Either::Left(ready(Ok(ProblemResponse(problem).into_response())));
        }
        Either::Right(route.call(request))
    })
}

/// An extractor for deletions that respond with JSON. It rejects requests that do not accept JSON.
pub(crate) struct AcceptsJson;

impl<S: Sync> FromRequestParts<S> for AcceptsJson {
    type Rejection = ProblemResponse;

    async fn from_request_parts(parts: &mut Parts, _: &S) -> Result<Self, ProblemResponse> {
        accepts(&parts.headers, &[JSON])?;
        Ok(Self)
    }
}

/// One media range with its weight in thousandths.
struct Range<'h> {
    media: &'h str,
    weight: u16,
}

impl<'h> Range<'h> {
    fn read(text: &'h str) -> Option<Self> {
        let mut parts = text.split(';').map(str::trim);
        let media = parts.next()?;
        let weight = parts.find_map(|part| part.strip_prefix("q=").or(part.strip_prefix("Q=")));
        let weight = weight.map_or(1.0, |text| text.parse::<f32>().unwrap_or(1.0).clamp(0.0, 1.0));
        #[expect(clippy::cast_possible_truncation, clippy::cast_sign_loss, reason = "clamped to 0 to 1000")]
        (!media.is_empty()).then_some(Self { media, weight: (weight * 1000.0) as u16 })
    }

    /// How exactly the range names `media`; none if it does not.
    fn matches(&self, media: &str) -> Option<u8> {
        let (kind, _) = media.split_once('/').expect("offered types have a slash");
        match self.media.split_once('/') {
            _ if self.media.eq_ignore_ascii_case(media) => Some(2),
            Some((range, "*")) if range.eq_ignore_ascii_case(kind) => Some(1),
            Some(("*", "*")) => Some(0),
            _ => None,
        }
    }
}

/// The weight that the most exact range gives to `media`.
fn weight(ranges: &[Range<'_>], media: &str) -> u16 {
    let exact = ranges.iter().filter_map(|range| Some((range.matches(media)?, range.weight)));
    exact.max_by_key(|(exactness, _)| *exactness).map_or(0, |(_, weight)| weight)
}

#[cfg(test)]
mod tests {
    use http::HeaderValue;

    use super::*;

    const OFFERED: [&str; 2] = ["application/json", "application/x-ndjson"];

    fn best(accept: &'static str) -> Option<&'static str> {
        let mut headers = HeaderMap::new();
        headers.insert(header::ACCEPT, HeaderValue::from_static(accept));
        accepts(&headers, &OFFERED).ok()
    }

    #[test]
    fn the_heaviest_range_wins_and_the_first_offer_of_equals() {
        assert_eq!(accepts(&HeaderMap::new(), &OFFERED).expect("no wish"), OFFERED[0]);
        assert_eq!(accepts(&HeaderMap::new(), &OFFERED).expect("no Accept"), OFFERED[0]);
        assert_eq!(best("*/*"), Some(OFFERED[0]));
        assert_eq!(best("application/x-ndjson, application/json"), Some(OFFERED[0]));
        assert_eq!(best("application/json;q=0.5, application/*"), Some(OFFERED[1]));
        assert_eq!(best("text/html, */*;q=0.1"), Some(OFFERED[0]));
    }

    #[test]
    fn types_with_weight_zero_or_without_a_range_are_rejected() {
        assert_eq!(best("text/html"), None);
        assert_eq!(best("application/json;q=0, text/html"), None);
        assert_eq!(best("application/json;q=0, */*"), Some(OFFERED[1]));
    }
}
