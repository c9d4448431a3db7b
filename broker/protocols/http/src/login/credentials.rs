//! The credential that a client has put into its request. Not here: those that a browser adds by itself, the cookie and
//! the client certificate.

use std::borrow::Cow;

use base64::prelude::{BASE64_STANDARD, Engine as _};
use http::{HeaderMap, HeaderValue, Uri, header};
use levada_access::Ticket;

use crate::request::TICKET_PARAMETER;

/// The start of the WebSocket subprotocol with a credential. A page cannot add a header to the handshake.
const PROTOCOL_PREFIX: &str = "levada.token.";

/// A credential, not yet checked. It has no `Debug`, so that it reaches no log.
pub(crate) enum Sent<'a> {
    /// A token, a JWT or a ticket, from a header.
    Bearer(Cow<'a, str>),
    /// What should be a ticket, from the query.
    Ticket(&'a str),
    /// A header that contains no credential, with the rule.
    Malformed(&'static str),
}

impl<'a> Sent<'a> {
    /// The first of: `Authorization`, the WebSocket subprotocol, `?ticket=`.
    pub(crate) fn find(headers: &'a HeaderMap, uri: &'a Uri) -> Option<Self> {
        let pairs = uri.query().unwrap_or_default().split('&');
        let mut tickets = pairs.filter_map(|pair| pair.strip_prefix(TICKET_PARAMETER));
        let in_query = match (tickets.next(), tickets.next()) {
            (None, _) => None,
            (Some(ticket), None) if Ticket::looks_like(ticket) => Some(Self::Ticket(ticket)),
            // A token in a URL is rejected whatever else the request has, so that its owner notices.
            _ => return Some(Self::Ticket("")),
        };
        in_authorization(headers).or_else(|| in_protocol(headers)).or(in_query)
    }

    /// Whether it is meant as a ticket.
    pub(crate) fn is_ticket(&self) -> bool {
        match self {
            Self::Bearer(text) => Ticket::looks_like(text),
            Self::Ticket(_) => true,
            Self::Malformed(_) => false,
        }
    }
}

fn in_authorization(headers: &HeaderMap) -> Option<Sent<'_>> {
    let mut all = headers.get_all(header::AUTHORIZATION).iter();
    Some(match (all.next()?, all.next()) {
        (only, None) => read_authorization(only).map_or_else(Sent::Malformed, Sent::Bearer),
        _ => Sent::Malformed("the request has several Authorization headers; send one"),
    })
}

/// RFC 6750 §2.1, and RFC 7617 with the token as the password, or as the user if the password is empty.
fn read_authorization(value: &HeaderValue) -> Result<Cow<'_, str>, &'static str> {
    match value.to_str().ok().and_then(|text| text.split_once(' ')) {
        Some((scheme, token)) if scheme.eq_ignore_ascii_case("bearer") => Ok(token.trim_ascii().into()),
        Some((scheme, pair)) if scheme.eq_ignore_ascii_case("basic") => basic_token(pair.trim_ascii())
            .map(Cow::Owned)
            .ok_or("invalid Authorization header: expected Basic with any user, and the token as the password"),
        _ => Err("invalid Authorization header: expected Bearer, a space and the token"),
    }
}

fn basic_token(base64: &str) -> Option<String> {
    let pair = BASE64_STANDARD.decode(base64).ok()?;
    let (user, rest) = pair.split_at(pair.iter().position(|byte| *byte == b':')?);
    let token = if rest == b":" { user } else { &rest[1..] };
    String::from_utf8(token.to_vec()).ok().filter(|token| !token.is_empty())
}

fn in_protocol(headers: &HeaderMap) -> Option<Sent<'_>> {
    let lists = headers.get_all(header::SEC_WEBSOCKET_PROTOCOL).iter().filter_map(|list| list.to_str().ok());
    let mut protocols = lists.flat_map(|list| list.split(','));
    protocols
        .find_map(|protocol| protocol.trim_ascii().strip_prefix(PROTOCOL_PREFIX))
        .map(|token| Sent::Bearer(token.into()))
}

#[cfg(test)]
mod tests {
    use proptest::prelude::{prop_assert, prop_assert_eq, proptest};
    use proptest::test_runner::{Config, RngSeed};

    use super::*;

    proptest! {
        #![proptest_config(Config { cases: 1_000, rng_seed: RngSeed::Fixed(26), failure_persistence: None, ..Config::default() })]

        #[test]
        fn any_authorization_counts_as_sent_and_a_query_gives_nothing_but_a_ticket(
            authorization in "(Bearer|basic|Basic)? {0,2}[ -~é]{0,12}={0,2}",
            protocols in "(levada\\.v1|levada\\.token\\.|lvt_|[ ,é]){0,5}",
            query in "(ticket=|token=|lvt_|lvd_|[&=%a]){0,6}",
        ) {
            let uri: Uri = format!("/?{query}").parse().expect("a URI");
            match Sent::find(&HeaderMap::new(), &uri) {
                Some(Sent::Ticket(text)) => prop_assert!(text.is_empty() || Ticket::looks_like(text)),
                other => prop_assert!(other.is_none()),
            }
            let [authorization, protocols] = [authorization, protocols].map(|text| HeaderValue::try_from(text.into_bytes()).expect("a value"));
            let mut headers = HeaderMap::new();
            headers.insert(header::SEC_WEBSOCKET_PROTOCOL, protocols);
            prop_assert!(!matches!(Sent::find(&headers, &uri), Some(Sent::Malformed(_))));
            headers.insert(header::AUTHORIZATION, authorization);
            prop_assert!(Sent::find(&headers, &uri).is_some());
        }

        #[test]
        fn the_password_of_basic_is_all_after_the_first_colon(user in "[^:]{0,8}", sent in ".{1,20}") {
            prop_assert_eq!(basic_token(&BASE64_STANDARD.encode(format!("{user}:{sent}"))), Some(sent));
        }
    }
}
