//! Objects and arrays that a JSON string contains, as Debezium writes the documents of MongoDB and the JSON columns of
//! other databases. A string is opened only where a query needs an object or an array.

use levada_model::json;

/// The names with which MongoDB's Extended JSON gives a type to one value, as in `{"$numberLong":"5"}`.
const WRAPPERS: [&str; 5] = ["$numberInt", "$numberLong", "$numberDouble", "$numberDecimal", "$date"];

/// The object or array in a JSON string, with the plain values for MongoDB's numbers and dates. None for all other
/// JSON.
pub(crate) fn open_string(string: &str) -> Option<String> {
    let text = json::string(string)?;
    let inner = json::check(text.as_bytes()).ok().filter(|inner| inner.starts_with(['{', '[']))?;
    let mut out = Vec::with_capacity(inner.len());
    write_unwrapped(inner, &mut out);
    Some(String::from_utf8(out).expect("JSON is UTF-8"))
}

fn write_unwrapped(value: &str, out: &mut Vec<u8>) {
    if !value.starts_with(['{', '[']) || !value.contains("\"$") {
        return out.extend_from_slice(value.as_bytes());
    }
    let mut members = json::members(value);
    match (members.next(), members.next()) {
        (Some((name, inner)), None) if WRAPPERS.contains(&&*name) => {
            let digits = json::check(inner.trim_matches('"').as_bytes());
            let number = digits.ok().filter(|digits| digits.ends_with(|last: char| last.is_ascii_digit()));
            write_unwrapped(number.unwrap_or(inner), out);
        }
        _ => json::rewrite_parts(value, out, &mut |_, part, out| write_unwrapped(part, out)),
    }
}
