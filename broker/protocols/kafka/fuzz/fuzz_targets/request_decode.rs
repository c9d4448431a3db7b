//! Feeds any bytes to the decoder of requests.

#![no_main]
#![expect(clippy::disallowed_methods, reason = "the macro of libFuzzer writes a file for debugging")]

libfuzzer_sys::fuzz_target!(|bytes: &[u8]| {
    levada_kafka_fuzz::decode(bytes);
});
