//! Results of modules with false sizes and counts must not make the broker allocate much memory.

use bytes::Bytes;
use levada_extension::{decode_accumulators, decode_json_verdicts, decode_values, decode_verdicts};
use proptest::prelude::*;

use super::LIMITS;

/// The maximum number of bytes that are allocated at the same time while `result` is decoded in all ways.
fn most_allocated(result: &[u8], expected: usize) -> usize {
    let shared = Bytes::copy_from_slice(result);
    let measured = allocation_counter::measure(|| {
        drop(decode_verdicts(shared.clone(), expected, &LIMITS()));
        drop(decode_accumulators(shared.clone(), expected, &LIMITS()));
        drop(decode_values(shared.clone(), expected, &LIMITS()));
        if let Ok(text) = std::str::from_utf8(result) {
            drop(decode_json_verdicts(text, expected, &LIMITS()));
        }
    });
    usize::try_from(measured.bytes_max).expect("a count")
}

fn one_item(items: &[u8]) -> Vec<u8> {
    [&[1, 0, 0, 0, 1, 0, 0, 0][..], items].concat()
}

#[test]
fn declared_counts_and_lengths_allocate_nothing() {
    for (name, result) in [
        ("four billion verdicts", vec![1, 0, 0, 0, 255, 255, 255, 255]),
        ("four billion records", one_item(&[2, 255, 255, 255, 255])),
        ("a value of 4 GiB", one_item(&[2, 1, 0, 0, 0, 0xa6, 255, 255, 255, 255])),
        ("a thousand headers", one_item(&[2, 1, 0, 0, 0, 0x9a, 0xe8, 3, 0, 0])),
        ("a reason of 2 GiB", one_item(&[3, 255, 255, 255, 127])),
        ("an accumulator of 2 GiB", one_item(&[255, 255, 255, 127])),
    ] {
        let most = most_allocated(&result, 1);
        assert!(most < 2_000, "{name}: {most} bytes");
    }
}

/// A million verdicts for one record: decoding stops at the second.
#[test]
fn decoding_stops_at_more_json_verdicts_than_records() {
    let many = format!("[{}\"pass\"]", "\"pass\",".repeat(1_000_000));
    assert!(decode_json_verdicts(&many, 1, &LIMITS()).is_err());
    assert!(most_allocated(many.as_bytes(), 1) < 2_000);
}

proptest! {
    #[test]
    fn allocated_memory_is_proportional_to_the_result(bytes in proptest::collection::vec(any::<u8>(), 0..500), head in any::<bool>()) {
        let result = if head { [&[1, 0, 0, 0, 3, 0, 0, 0][..], &bytes].concat() } else { bytes };
        let most = most_allocated(&result, 3);
        prop_assert!(most <= 60 * result.len() + 2_000, "{} bytes for {}", most, result.len());
    }
}
