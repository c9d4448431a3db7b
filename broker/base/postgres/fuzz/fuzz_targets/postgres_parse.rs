//! Feeds any bytes to the parsers of the client of PostgreSQL.

#![no_main]
#![expect(clippy::disallowed_methods, reason = "the macro of libFuzzer writes a file for debugging")]

libfuzzer_sys::fuzz_target!(|bytes: &[u8]| levada_postgres_fuzz::parse(bytes));
