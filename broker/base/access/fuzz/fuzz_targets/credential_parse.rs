//! Feeds any bytes to the parsers of credentials.

#![no_main]
#![expect(clippy::disallowed_methods, reason = "the macro of libFuzzer writes a file for debugging")]

#[path = "../parse.rs"]
mod parse;

libfuzzer_sys::fuzz_target!(|bytes: &[u8]| parse::parse(bytes));
