//! Query parameters: a handler reads each by name, and parameters that no handler has read are rejected by name.

use std::fmt::Display;
use std::str::FromStr;

use axum::extract::FromRequestParts;
use http::request::Parts;
use levada_api::{ErrorCode, Problem, echo, read_time};
use levada_model::Timestamp;
use levada_model::limits::JSON_INTEGER_MAX;
use percent_encoding::percent_decode_str;

use crate::response::ProblemResponse;

/// The start of the parameter that only the gate reads. No handler sees it, so no error can repeat it.
pub(crate) const TICKET_PARAMETER: &str = "ticket=";

/// The query of a request. Read the parameters of the endpoint, then call [`finish`](Self::finish).
#[derive(Debug)]
pub(crate) struct Params {
    left: Vec<(String, String)>,
    known: Vec<&'static str>,
}

impl<S: Sync> FromRequestParts<S> for Params {
    type Rejection = ProblemResponse;

    async fn from_request_parts(parts: &mut Parts, _: &S) -> Result<Self, ProblemResponse> {
        Ok(Self::parse(parts.uri.query().unwrap_or_default())?)
    }
}

/// An extractor for endpoints without query parameters. It rejects any parameter before the body is read.
pub(crate) struct NoParams;

impl<S: Sync> FromRequestParts<S> for NoParams {
    type Rejection = ProblemResponse;

    async fn from_request_parts(parts: &mut Parts, state: &S) -> Result<Self, ProblemResponse> {
        Params::from_request_parts(parts, state).await?.finish()?;
        Ok(Self)
    }
}

impl Params {
    pub(super) fn parse(query: &str) -> Result<Self, Problem> {
        let mut left: Vec<(String, String)> = Vec::new();
        for pair in query.split('&').filter(|pair| !pair.is_empty() && !pair.starts_with(TICKET_PARAMETER)) {
            let (name, value) = pair.split_once('=').unwrap_or((pair, ""));
            let name = decode(name)?;
            let value = decode(value)?;
            if left.iter().any(|(other, _)| *other == name) {
                return Err(invalid(format!("the query parameter {:?} is there twice", echo(&name))));
            }
            left.push((name, value));
        }
        Ok(Self::from_pairs(left))
    }

    /// Parameters from elsewhere than a query.
    pub(crate) fn from_pairs(pairs: Vec<(String, String)>) -> Self {
        Self { left: pairs, known: Vec::new() }
    }

    /// Whether `name` is there, and was not read.
    pub(crate) fn has(&self, name: &str) -> bool {
        self.left.iter().any(|(other, _)| other == name)
    }

    /// The text of `name`, if it is there.
    pub(crate) fn text(&mut self, name: &'static str) -> Option<String> {
        // With no parameter left, `finish` cannot fail and needs no names.
        if self.left.is_empty() {
            return None;
        }
        self.known.push(name);
        let at = self.left.iter().position(|(other, _)| other == name)?;
        Some(self.left.swap_remove(at).1)
    }

    /// The value of `name`, parsed by `read`, whose error states the rule.
    pub(crate) fn value<T, E: Display>(
        &mut self,
        name: &'static str,
        read: impl FnOnce(&str) -> Result<T, E>,
    ) -> Result<Option<T>, Problem> {
        let Some(text) = self.text(name) else { return Ok(None) };
        read(&text).map(Some).map_err(|rule| invalid_value(name, rule, &text))
    }

    /// The value of `name`, of a type whose error ends with "expected" and the rule.
    pub(crate) fn parsed<T: FromStr<Err: Display>>(&mut self, name: &'static str) -> Result<Option<T>, Problem> {
        self.value(name, |text| {
            text.parse::<T>()
                .map_err(|error| error.to_string().rsplit("expected ").next().unwrap_or_default().to_owned())
        })
    }

    /// An integer from 0 to 2^53 - 1.
    pub(crate) fn integer(&mut self, name: &'static str) -> Result<Option<u64>, Problem> {
        self.value(name, |text| json_integer(text).ok_or_else(|| format!("an integer from 0 to {JSON_INTEGER_MAX}")))
    }

    /// Milliseconds since 1970, or a date.
    pub(crate) fn time(&mut self, name: &'static str) -> Result<Option<Timestamp>, Problem> {
        self.value(name, read_time)
    }

    /// An integer that is clamped to `most`; `default` if it is absent. Less than `least` is rejected by name.
    pub(crate) fn clamped(&mut self, name: &'static str, least: u64, default: u64, most: u64) -> Result<u64, Problem> {
        let n = self.value(name, |text| {
            let n = if is_too_large(text) { Some(JSON_INTEGER_MAX) } else { json_integer(text) };
            n.filter(|n| *n >= least).ok_or_else(|| format!("an integer of {least} or more"))
        })?;
        Ok(n.unwrap_or(default).min(most))
    }

    /// `true` (or nothing at all, as in `?raw`) or `false`.
    pub(crate) fn flag(&mut self, name: &'static str) -> Result<bool, Problem> {
        let flag = self.value(name, |text| match text {
            "" | "true" => Ok(true),
            "false" => Ok(false),
            _ => Err("true or false"),
        })?;
        Ok(flag.unwrap_or(false))
    }

    /// Rejects parameters that were not read.
    pub(crate) fn finish(self) -> Result<(), Problem> {
        let Some((name, _)) = self.left.first() else { return Ok(()) };
        let known = if self.known.is_empty() { "none".to_owned() } else { self.known.join(", ") };
        let detail = format!("unknown query parameter {:?}; allowed: {known}", echo(name));
        Err(Problem::new(ErrorCode::UnknownParameter, detail))
    }
}

fn invalid(detail: String) -> Problem {
    Problem::new(ErrorCode::InvalidParameter, detail)
}

/// The problem of an invalid value of a parameter, path segment or header. Larger integers than JSON can hold have
/// their own status.
pub(crate) fn invalid_value(name: &str, rule: impl Display, text: &str) -> Problem {
    // `time:MS` and `tail:N` have their number at the end.
    let number = text.rsplit(':').next().unwrap_or(text);
    let code = if is_too_large(number) { ErrorCode::IntegerTooLarge } else { ErrorCode::InvalidParameter };
    Problem::new(code, format!("invalid value {:?} for {name}: expected {rule}", echo(text)))
}

/// Plain decimal digits beyond 2^53 - 1, however many.
fn is_too_large(text: &str) -> bool {
    !text.is_empty() && text.bytes().all(|b| b.is_ascii_digit()) && json_integer(text).is_none()
}

/// Plain decimal digits only: Rust's parser would take a leading `+` as well.
pub(crate) fn digits<T: FromStr>(text: &str) -> Option<T> {
    if !text.bytes().all(|b| b.is_ascii_digit()) {
        return None;
    }
    text.parse().ok()
}

/// Plain decimal digits from 0 to 2^53 - 1, as JSON keeps them exact everywhere.
pub(crate) fn json_integer(text: &str) -> Option<u64> {
    digits(text).filter(|n| *n <= JSON_INTEGER_MAX)
}

/// Decodes a name or value once; unlike in browsers, a `%` that begins no escape is rejected.
fn decode(text: &str) -> Result<String, Problem> {
    if let Some((at, _)) = text.match_indices('%').find(|(at, _)| !begins_with_escape(&text.as_bytes()[*at..])) {
        return Err(invalid(format!("the query has a % without two hexadecimal digits: {:?}", echo(&text[at..]))));
    }
    let spaced = text.replace('+', " ");
    let decoded = percent_decode_str(&spaced).decode_utf8();
    decoded.map(Into::into).map_err(|_| invalid(format!("the query is not UTF-8 after decoding: {:?}", echo(text))))
}

/// Whether two hexadecimal digits follow the first byte, which is a `%`.
fn begins_with_escape(bytes: &[u8]) -> bool {
    bytes.get(1..3).is_some_and(|hex| hex.iter().all(u8::is_ascii_hexdigit))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn values_are_decoded_once_and_unread_parameters_are_rejected_by_name() {
        let mut params = Params::parse("limit=5&cursor=a%252Fb+c&x=1").expect("well-formed");
        assert_eq!(params.clamped("limit", 1, 100, 3).expect("a number"), 3);
        assert_eq!(params.text("cursor").as_deref(), Some("a%2Fb c"));
        let problem = params.finish().expect_err("x is not known");
        assert_eq!(problem.code, ErrorCode::UnknownParameter);
        assert!(problem.detail.contains("\"x\"") && problem.detail.contains("limit, cursor"), "{}", problem.detail);
    }

    #[test]
    fn any_large_integer_is_clamped_and_one_beyond_json_is_rejected_elsewhere() {
        for large in ["4", "9007199254740992", "99999999999999999999999999"] {
            let mut params = Params::parse(&format!("limit={large}")).expect("well-formed");
            assert_eq!(params.clamped("limit", 1, 2, 3).expect("it is clamped"), 3, "{large}");
        }
        for bad in ["limit=0", "limit=-1", "limit=", "limit=1e3", "limit=9007199254740992x"] {
            let problem = Params::parse(bad).expect("well-formed").clamped("limit", 1, 2, 3).expect_err(bad);
            assert_eq!(problem.status, 400, "{bad}");
            assert!(problem.detail.ends_with(" for limit: expected an integer of 1 or more"), "{}", problem.detail);
        }
        for (text, status) in [
            ("9007199254740992", 422),
            ("99999999999999999999999999", 422),
            ("time:9007199254740992", 422),
            ("-9007199254740992", 400),
            ("9007199254740992.5", 400),
            ("", 400),
        ] {
            assert_eq!(invalid_value("n", "an integer", text).status, status, "{text}");
        }
    }

    #[test]
    fn a_long_name_or_value_is_repeated_in_part() {
        let long = "x".repeat(100_000);
        let problems = [
            Params::parse(&format!("{long}=1")).expect("well-formed").finish().expect_err("unknown"),
            Params::parse(&format!("n={long}")).expect("well-formed").integer("n").expect_err("no integer"),
            Params::parse(&format!("{long}&{long}")).expect_err("twice"),
            Params::parse(&format!("%{long}")).expect_err("no escape"),
        ];
        for problem in problems {
            assert!(problem.detail.len() < 300, "{}", problem.detail);
        }
    }

    #[test]
    fn repeated_and_malformed_parameters_are_refused_by_name() {
        for bad in ["a=1&a=2", "a=%zz", "a=%", "a=%ff"] {
            assert_eq!(Params::parse(bad).expect_err(bad).code, ErrorCode::InvalidParameter);
        }
        for bad in ["n=", "n=-1", "n=+1", "n=1.5", "n=9007199254740992", "n=99999999999999999999"] {
            let problem = Params::parse(bad).expect("well-formed").integer("n").expect_err(bad);
            assert!(problem.detail.contains(" for n: expected an integer from 0 to "), "{}", problem.detail);
        }
    }
}
