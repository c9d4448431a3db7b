//! The input for a large state. A visit is 100 bytes of JSON, and is made from a number. Each number has its own random
//! key of 16 digits, and its own random UUID in the field `user`.

use levada_model::SplitMix;

use super::orders::{FIRST_TIME_MS, to_batches};

/// A request body with stored batches.
pub(crate) fn batches(numbers: &[u64]) -> Vec<u8> {
    to_batches(numbers, |&number| {
        let high = scramble(number);
        let low = scramble(!number);
        let hex = format!("{high:016x}{low:016x}");
        let user = [&hex[..8], &hex[8..12], &hex[12..16], &hex[16..20], &hex[20..]].join("-");
        let value = format!(r#"{{"user":"{user}","shop":"shop-00","time":{FIRST_TIME_MS},"amount":10000}}"#);
        assert_eq!(value.len(), 100);
        (FIRST_TIME_MS, [key(number), value])
    })
}

pub(crate) fn key(number: u64) -> String {
    format!("{:016x}", scramble(number))
}

/// Two numbers never have the same result.
pub(crate) fn scramble(number: u64) -> u64 {
    SplitMix::new(0).skip(number).draw()
}
