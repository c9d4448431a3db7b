//! The formats that are rules. A stricter check would reject values that stored schemas accept.

use std::net::{Ipv4Addr, Ipv6Addr};
use std::sync::LazyLock;

use email_address::EmailAddress;
use fluent_uri::{Iri, IriRef, Uri, UriRef};
use jiff::civil::Date;
use regex_automata::meta::Regex;

const DAY_MINUTES: i16 = 24 * 60;

/// RFC 6570, section 2.
static URI_TEMPLATE: LazyLock<Regex> = LazyLock::new(|| {
    let escape = "%[[:xdigit:]]{2}";
    let word = format!("(?:[[:word:]]|{escape})+");
    let variable = format!(r"{word}(?:\.{word})*(?:\*|:[1-9][0-9]{{0,3}})?");
    let literal = r#"[^\x00-\x20\x7F"%<>\\^`{|}]"#;
    Regex::new(&format!(r"^(?:{literal}|{escape}|\{{[+#./;?&=,!@|]?{variable}(?:,{variable})*\}})*$"))
        .expect("it is valid")
});

/// What an international label of a host must not have, by RFC 5892.
static LABEL_FLAWS: LazyLock<Regex> = LazyLock::new(|| {
    let japanese = r"\u3040-\u30FA\u30FC-\u30FF\u4E00-\u9FFF";
    let exceptions = r"\u00B7\u0375\u05F3\u05F4\u06FD\u06FE\u0F0B\u200C\u200D\u3007\u30FB";
    Regex::new_many(&[
        r"^\p{M}",
        &format!(r"[^\-\p{{L}}\p{{Mn}}\p{{Mc}}\p{{Nd}}{japanese}{exceptions}]"),
        r"[\u0640\u07FA\u302E\u302F\u3031-\u3035\u303B]",
        // Appendix A: the characters that need certain neighbours.
        r"(?:^|\P{Grapheme_Link})\u200D",
        r"(?:^|[^l])\u00B7|\u00B7(?:$|[^l])",
        r"\u0375(?:$|[^\u0370-\u03FF])",
        r"(?:^|[^\u0590-\u05FF])[\u05F3\u05F4]",
        &format!(r"^[^{japanese}]*\u30FB[^{japanese}]*$"),
        r"[\u0660-\u0669].*[\u06F0-\u06F9]|[\u06F0-\u06F9].*[\u0660-\u0669]",
    ])
    .expect("they are valid")
});

/// Whether a string has a format. A format without a check is only an annotation, so every string has it.
pub(super) fn has_format(text: &str, format: &str) -> bool {
    check_of(format).is_none_or(|check| check(text))
}

/// Whether a draft defines this format.
pub(super) fn is_standard(format: &str) -> bool {
    check_of(format).is_some() || ["duration", "idn-email", "idn-hostname", "uuid"].contains(&format)
}

pub(super) fn check_of(format: &str) -> Option<fn(&str) -> bool> {
    let check: fn(&str) -> bool = match format {
        "date" => is_date,
        "date-time" => |text| text.split_once(['T', 't']).is_some_and(|(date, time)| is_date(date) && is_time(time)),
        "email" => is_email,
        "hostname" => is_hostname,
        "ipv4" => |text| text.parse::<Ipv4Addr>().is_ok(),
        "ipv6" => |text| text.parse::<Ipv6Addr>().is_ok(),
        "iri" => |text| Iri::parse(text).is_ok(),
        "iri-reference" => |text| IriRef::parse(text).is_ok(),
        "json-pointer" => is_pointer,
        "regex" => jsonschema_regex::is_valid_ecma_regex,
        "relative-json-pointer" => |text| {
            let rest = text.strip_prefix('0').or_else(|| after_digits(text));
            rest.is_some_and(|rest| rest == "#" || is_pointer(rest))
        },
        "time" => is_time,
        "uri" => |text| Uri::parse(text).is_ok(),
        "uri-reference" => |text| UriRef::parse(text).is_ok(),
        "uri-template" => |text| URI_TEMPLATE.is_match(text),
        _ => return None,
    };
    Some(check)
}

/// `full-date` of RFC 3339. The parsers of `jiff` and of the model accept more forms.
fn is_date(text: &str) -> bool {
    numbers(text, '-', [4, 2, 2]).is_some_and(|[year, month, day]| Date::new(year, month as i8, day as i8).is_ok())
}

/// `full-time` of RFC 3339. Only the last minute of a day in UTC can have a leap second.
fn is_time(text: &str) -> bool {
    let Some((clock, rest)) = text.split_at_checked("00:00:00".len()) else { return false };
    let zone = rest.strip_prefix('.').map_or(Some(rest), after_digits);
    let Some(offset) = zone.and_then(offset_minutes) else { return false };
    match numbers(clock, ':', [2; 3]) {
        Some([..24, ..60, ..60]) => true,
        Some([hour @ ..24, minute @ ..60, 60]) => (60 * hour + minute + 1 - offset) % DAY_MINUTES == 0,
        _ => false,
    }
}

fn offset_minutes(zone: &str) -> Option<i16> {
    if zone.eq_ignore_ascii_case("Z") {
        return Some(0);
    }
    let [hours @ ..24, minutes @ ..60] = numbers(zone.strip_prefix(['+', '-'])?, ':', [2; 2])? else { return None };
    let sign = if zone.starts_with('-') { -1 } else { 1 };
    Some(sign * (60 * hours + minutes))
}

fn is_email(text: &str) -> bool {
    // RFC 5321 allows an empty name in quotes, and the library does not.
    if let Some(domain) = text.strip_prefix("\"\"@") {
        return is_email(&format!("\"x\"@{domain}"));
    }
    text.parse::<EmailAddress>().is_ok_and(|email| email.local_part().is_ascii() && is_mail_domain(email.domain()))
}

fn is_mail_domain(text: &str) -> bool {
    let Some(address) = text.strip_circumfix('[', ']') else {
        return is_hostname(text);
    };
    match address.split_once(':') {
        Some((tag, address)) => tag.eq_ignore_ascii_case("IPv6") && has_format(address, "ipv6"),
        None => has_format(address, "ipv4"),
    }
}

/// RFC 1123, section 2.1, and RFC 5891 for labels in Punycode.
fn is_hostname(text: &str) -> bool {
    text.len() <= 253 && text.split('.').all(is_label)
}

fn is_label(label: &str) -> bool {
    let is_plain = label.bytes().all(|byte| byte.is_ascii_alphanumeric() || byte == b'-');
    if !is_plain || !(1..=63).contains(&label.len()) || label.starts_with('-') || label.ends_with('-') {
        return false;
    }
    match label.strip_prefix("xn--") {
        Some(code) => idna::punycode::decode_to_string(code).is_some_and(|name| !LABEL_FLAWS.is_match(&name)),
        None => !label.get(..4).is_some_and(|start| start.eq_ignore_ascii_case("xn--")),
    }
}

/// Whether the string is a JSON pointer (RFC 6901).
fn is_pointer(text: &str) -> bool {
    text.is_empty() || text.starts_with('/') && text.split('~').skip(1).all(|rest| rest.starts_with(['0', '1']))
}

/// Parses the numbers between the separators, if each has exactly the expected number of digits.
fn numbers<const N: usize>(text: &str, separator: char, widths: [usize; N]) -> Option<[i16; N]> {
    let mut fields = text.splitn(N, separator);
    let mut numbers = [0; N];
    for (number, width) in numbers.iter_mut().zip(widths) {
        let digits = fields.next().filter(|field| field.len() == width && after_digits(field) == Some(""))?;
        *number = digits.parse().ok()?;
    }
    Some(numbers)
}

/// Returns the rest after the leading digits, or `None` if there are no such digits.
fn after_digits(text: &str) -> Option<&str> {
    let rest = text.trim_start_matches(|char: char| char.is_ascii_digit());
    (rest.len() < text.len()).then_some(rest)
}
