//! Feeds any text to the parser and the planner.

#![no_main]
#![expect(clippy::disallowed_methods, reason = "the macro of libFuzzer writes a file for debugging")]

libfuzzer_sys::fuzz_target!(|text: &str| {
    levada_sql_fuzz::check(text);
});
