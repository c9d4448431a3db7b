//! Writes an object or an array again, with other values for some of its parts.

use super::{elements, members, write_string};
use crate::cancellation_point;

/// Gets the name of a member, or none for an element, and its JSON. It writes the new value.
type WritePart<'a> = dyn FnMut(Option<&str>, &str, &mut Vec<u8>) + 'a;

/// Writes an object or an array again, with the values that `write` gives.
pub fn rewrite_parts(nested: &str, out: &mut Vec<u8>, write: &mut WritePart<'_>) {
    let is_object = nested.starts_with('{');
    out.push(if is_object { b'{' } else { b'[' });
    let start = out.len();
    let named = members(nested).map(|(name, value)| (Some(name), value));
    for (name, value) in named.chain(elements(nested).map(|element| (None, element))) {
        cancellation_point();
        if out.len() > start {
            out.push(b',');
        }
        if let Some(name) = &name {
            write_string(name, out);
            out.push(b':');
        }
        write(name.as_deref(), value, out);
    }
    out.push(if is_object { b'}' } else { b']' });
}
