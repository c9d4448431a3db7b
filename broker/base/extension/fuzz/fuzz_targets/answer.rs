//! Decodes any bytes as each kind of module result.

#![no_main]
#![expect(clippy::disallowed_methods, reason = "the macro of libFuzzer writes a file for debugging")]

libfuzzer_sys::fuzz_target!(|bytes: &[u8]| {
    levada_extension_fuzz::answer(bytes);
});
