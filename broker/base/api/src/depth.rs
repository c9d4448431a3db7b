//! Finds out how deep JSON text is nested, without parsing it, because values are stored as text.

/// Bytes that are counted together. Their number must fit into a byte.
const BLOCK_BYTES: usize = 128;

/// Whether valid JSON text has arrays and objects nested deeper than `max`.
#[must_use]
pub fn is_deeper_than(text: &[u8], max: usize) -> bool {
    // This is enough for nearly every value: few brackets cannot nest deeply. Brackets in strings only increase the
    // count.
    count_opening(text) > max && nests_deeper_than(text, max)
}

/// Counts `[` and `{`, also in strings. The compiler creates fast vector code for a count that fits into a byte; with
/// larger integers this takes sixteen times as long.
fn count_opening(text: &[u8]) -> usize {
    let (blocks, rest) = text.as_chunks::<BLOCK_BYTES>();
    blocks.iter().map(|block| count_opening_in_block(block)).sum::<usize>() + count_opening_in_block(rest)
}

/// Counts them in at most [`BLOCK_BYTES`] bytes.
#[inline]
fn count_opening_in_block(block: &[u8]) -> usize {
    // `[` and `{` differ in one bit.
    usize::from(block.iter().map(|byte| u8::from(byte | 0x20 == b'{')).sum::<u8>())
}

fn nests_deeper_than(text: &[u8], max: usize) -> bool {
    let mut depth = 0_usize;
    let mut bytes = text.iter();
    while let Some(byte) = bytes.next() {
        match byte {
            b'[' | b'{' => {
                depth += 1;
                if depth > max {
                    return true;
                }
            }
            b']' | b'}' => depth = depth.saturating_sub(1),
            b'"' => skip_string(&mut bytes),
            _ => {}
        }
    }
    false
}

fn skip_string(bytes: &mut std::slice::Iter<'_, u8>) {
    while let Some(byte) = bytes.next() {
        match byte {
            b'"' => return,
            b'\\' => _ = bytes.next(),
            _ => {}
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn every_opening_bracket_is_counted_wherever_it_stands_in_a_block() {
        for length in [0, 1, BLOCK_BYTES - 1, BLOCK_BYTES, 3 * BLOCK_BYTES + 5] {
            assert_eq!(count_opening(&vec![b'['; length]), length);
            assert_eq!(count_opening(&vec![b'{'; length]), length);
            assert_eq!(count_opening(&vec![b']'; length]), 0);
        }
    }

    #[test]
    fn only_brackets_outside_of_strings_nest() {
        for (text, depth) in
            [("1", 0), ("[]", 1), ("[[],[]]", 2), ("{\"a\":[1]}", 2), ("[\"[[[\"]", 1), ("[\"\\\"[[\",[]]", 2)]
        {
            assert!(!is_deeper_than(text.as_bytes(), depth), "{text}");
            assert!(depth == 0 || is_deeper_than(text.as_bytes(), depth - 1), "{text}");
        }
    }
}
