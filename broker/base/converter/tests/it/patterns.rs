//! The patterns of JSON Schema. Node.js gives the same results, except where a comment says otherwise.

use std::assert_matches;

use levada_converter::{Input, InvalidSchema, Message, Mismatch, Schema, Strictness};
use levada_model::{SchemaId, SchemaType, SplitMix};
use levada_soak::seeds;
use serde_json::json;

use crate::random_json::{any_pattern, pick};

fn parse(pattern: &str) -> Result<Schema, InvalidSchema> {
    Schema::parse(SchemaType::Json, json!({"pattern": pattern}).to_string().into(), &[], Strictness::New)
}

fn check(schema: &Schema, text: &str) -> Result<(), Mismatch> {
    schema.encode(SchemaId(1), Message::default(), json!(text).to_string().as_bytes(), Input::Plain, &mut Vec::new())
}

#[test]
fn the_patterns_of_javascript_are_accepted_and_checked() {
    for (pattern, good, bad) in [
        (r"^(?!\.)(?!.*\.\.)[^@]+@[^@]+$", "a.b@c", "a..b@c"),
        (r"^[\w-\.]+@([\w-]+\.)+[\w-]{2,4}$", "a-b.c@d.org", "a+b@d.org"),
        (r"^(?=.*\d)(?=.*[A-Z]).{8,64}$", "Secret123", "secret123"),
        (r"(?<=\$)\d+(?<!0)$", "$15", "$10"),
        (r"^(a|b)\1$", "bb", "ab"),
        (r#"^(?<quote>['"]).*?\k<quote>$"#, "'a'", "'a\""),
        (r"(?<=\1(a))b", "aab", "cab"),
        (r"^(?:(a)|b)*\1$", "ab", "ba"),
        (r"^\d{3}\-\d\_\ \<b\>$", "123-4_ <b>", "123-4_ b"),
        (r"^{[a-z]+}]a{,2}$", "{id}]a{,2}", "{id}]aa"),
        (r"^[^][]?$", "\n", "ab"),
        (r"^\101\8\cJ\x4\u00e9\c$", "A8\nx4é\\c", "A"),
        (r"^(?!x)[\u0000-\uFFFF]\uD83D\uDE00$", "é😀", "é😁"),
        (r"\bé", "aé", " é"),
        // These need the flag `u` or `i` there.
        (r"^(?!\s)[\p{L}\-]+\u{1F600}$", "Zoë-Ann😀", "R2😀"),
        (r"(?i)^(?!admin$)[^b]+$", "ADMINS", "Admin"),
    ] {
        let schema = parse(pattern).expect(pattern);
        assert_eq!(schema.warnings(), [""; 0]);
        assert_eq!(check(&schema, good), Ok(()), "{pattern}");
        assert!(check(&schema, bad).is_err_and(|error| error.detail().contains("does not match")), "{pattern}");
    }
}

#[test]
fn what_javascript_rejects_is_rejected() {
    for pattern in
        ["(a", "a)", "[a", "[z-a]", "*a", "a**", "a{2,1}", "^*", "{1}", "\\", "(?<1>a)", "(?<a>b)\\k<c>", "(?<=a)+"]
    {
        assert!(parse(pattern).is_err_and(|error| error.0.contains("as in JavaScript")), "{pattern}");
    }
}

#[test]
fn a_pattern_that_is_too_large_or_of_java_is_accepted_with_a_warning() {
    let deep = "(?=".repeat(5000) + &")".repeat(5000);
    for (pattern, cause) in [
        ("(?=a)(){999999999999}", "too large"),
        (&deep, "too large"),
        (r"\Qa\E", "another language"),
        ("(?>a)", "another language"),
    ] {
        let warnings = parse(pattern).expect(pattern).warnings();
        assert_matches!(&warnings[..], [warning] if warning.contains(cause), "{warnings:?}");
    }
}

#[test]
fn backtracking_takes_linear_time_or_is_stopped() {
    let text = "a".repeat(10_000) + "!";
    let error = check(&parse("^(?!b)(a+)+$").expect("valid"), &text).expect_err("it ends with !");
    assert!(error.detail().contains("does not match"), "{error}");
    let error = check(&parse(r"^(a+)+\1$").expect("valid"), &text).expect_err("it takes too long");
    assert!(error.detail().contains("steps"), "{error}");
}

#[test]
fn our_matcher_agrees_with_the_library_on_random_patterns() {
    let mut counts = [0; 2];
    for seed in seeds(60) {
        let mut random = SplitMix::new(seed);
        let pattern = any_pattern(&mut random, 3);
        let library = parse(&pattern).expect(&pattern);
        // The lookahead changes no result, but only our matcher runs it.
        let own = parse(&format!("(?=.?)(?:{pattern})")).expect(&pattern);
        assert_eq!(own.warnings(), [""; 0], "{pattern}");
        for _ in 0..30 {
            let text: String = (0..random.draw() % 6).map(|_| pick(&mut random, &["a", "b", "1", " ", "é"])).collect();
            let is_match = check(&library, &text).is_ok();
            assert_eq!(check(&own, &text).is_ok(), is_match, "seed {seed}: {pattern} on {text:?}");
            counts[usize::from(is_match)] += 1;
        }
    }
    assert!(counts.iter().all(|count| *count > 200), "{counts:?}");
}
