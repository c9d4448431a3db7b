//! The keys of entries, against the comparison of lists.

use proptest::prelude::Rng;
use proptest::test_runner::TestRng;

use super::{below, generators};
use crate::aggregates::key::write_key;
use crate::syntax::parse_type;
use crate::types::Type;
use crate::value::Value;

/// Numbers that are equal or very close, in the forms that are read as integers, decimals and doubles.
const NUMBERS: &str = "0 -0 0.0 -0e0 1 1.0 1e0 10 1e1 11 100 101 0.1 1e-1 0.10000000000000000001 0.09999999999999999999 \
    9007199254740992 9007199254740993 9007199254740993e0 9223372036854775807 9223372036854775808 9223372036854775807e0 \
    1e23 100000000000000000000000 99999999999999991611392 79228162514264337593543950335 79228162514264337593543950336 \
    79228162514264328797450928128 7.922816251426433e28 1e29 1e308 1.7976931348623157e308 1e999 5e-324 1e-999 1e-28 1e-29 \
    0.0000000000000000000000000001 1.5e-28 0.0000000000000000000000000002 2.98023223876953125e-8 \
    0.000000029802322387695312 0.000000029802322387695313 0.0000000298023223876953125";

const TEXT_PARTS: [&str; 12] = ["", "a", "\\u0061", "b", "\\u0000", "\\u0001", "ÿ", "😀", "1", ".0", " ", "e1"];

fn pick<'a>(random: &mut TestRng, choices: &[&'a str]) -> &'a str {
    choices[below(random, choices.len())]
}

fn number(random: &mut TestRng) -> String {
    let number = match below(random, 4) {
        0 => format!("{}.{}", below(random, 12), below(random, 12)),
        1 => format!("{}e{}", random.next_u64() >> below(random, 64), below(random, 70) as i32 - 40),
        _ => pick(random, &NUMBERS.split_whitespace().collect::<Vec<_>>()).to_owned(),
    };
    if below(random, 3) == 0 && !number.starts_with('-') { format!("-{number}") } else { number }
}

fn text(random: &mut TestRng) -> String {
    format!("\"{}\"", (0..below(random, 4)).map(|_| pick(random, &TEXT_PARTS)).collect::<String>())
}

/// The JSON of a value that mostly fits the type. Many values are equal, or begin another one.
pub(super) fn json_of(ty: &Type, random: &mut TestRng) -> String {
    match ty {
        _ if below(random, 12) == 0 => "null".to_owned(),
        Type::Null | Type::Boolean => pick(random, &["true", "false"]).to_owned(),
        Type::Int | Type::Date | Type::Time => (below(random, 600) as i32 - 300).to_string(),
        Type::BigInt | Type::Timestamp => (random.next_u64().cast_signed() >> below(random, 64)).to_string(),
        Type::Double | Type::Decimal { .. } => number(random),
        Type::String => text(random),
        Type::Bytes => format!("\"{}\"", pick(random, &["", "AA==", "AAA=", "AP8=", "AAE=", "AQ==", "/w==", "/wA="])),
        Type::Json => match below(random, 9) {
            0 => json_of(&Type::Boolean, random),
            1 => json_of(&Type::Array(Type::Json.into()), random),
            2 => json_of(&Type::Map(Type::Json.into()), random),
            3 | 4 => text(random),
            5 => format!("\"{}\"", number(random)),
            _ => number(random),
        },
        Type::Array(ty) => {
            format!("[{}]", (0..below(random, 3)).map(|_| json_of(ty, random)).collect::<Vec<_>>().join(", "))
        }
        Type::Map(ty) => {
            let members = (0..below(random, 3)).map(|_| format!("{}:{}", text(random), json_of(ty, random)));
            format!("{{{}}}", members.collect::<Vec<_>>().join(","))
        }
        Type::Struct(fields) => {
            let members = fields.iter().map(|(name, ty)| format!("{name:?}:{}", json_of(ty, random)));
            format!("{{{}}}", members.collect::<Vec<_>>().join(","))
        }
    }
}

fn key(value: &Value<'_>, is_descending: bool) -> Vec<u8> {
    let mut key = Vec::new();
    write_key(value, is_descending, &mut key);
    key
}

/// Compares each pair of the texts that fit the type.
fn assert_same_order(ty: &Type, texts: &[String]) {
    let values = texts.iter().filter_map(|text| Value::from_json(text, ty).ok());
    let keyed: Vec<_> = values.map(|value| (key(&value, false), key(&value, true), value)).collect();
    assert!(keyed.len() > texts.len() / 8, "few values are of the type {ty}");
    for (a_up, a_down, a) in &keyed {
        for (b_up, b_down, b) in &keyed {
            let expected = a.sort_order(b);
            assert_eq!((a_up.cmp(b_up), b_down.cmp(a_down)), (expected, expected), "{ty}: {a:?} and {b:?}");
        }
    }
}

#[test]
fn keys_have_the_order_and_the_equality_of_their_values() {
    let numbers = NUMBERS.split_whitespace().flat_map(|number| {
        [number.to_owned(), format!("-{}", number.trim_start_matches('-')), format!("\"{number}\"")]
    });
    assert_same_order(&Type::Json, &numbers.collect::<Vec<_>>());
    let types = "BOOLEAN; INT; BIGINT; DOUBLE; DECIMAL(28,9); STRING; BYTES; DATE; TIME; TIMESTAMP; JSON; ARRAY<JSON>; \
        ARRAY<BYTES>; MAP<STRING, STRING>; STRUCT<a JSON, b STRING>; STRUCT<a STRING, b STRUCT<c BOOLEAN, d JSON>>; \
        ARRAY<STRUCT<a JSON, b INT>>";
    for (_, mut random) in generators() {
        for ty in types.split("; ").map(|ty| parse_type(ty).expect("a type")) {
            assert_same_order(&ty, &(0..40).map(|_| json_of(&ty, &mut random)).collect::<Vec<_>>());
        }
    }
}

#[test]
fn keys_keep_their_format() {
    let uuid = "123e4567-e89b-12d3-a456-426614174000";
    assert_eq!(key(&Value::String(uuid.into()), false), [b"\x03", uuid.as_bytes(), b"\0"].concat());
    assert_eq!(key(&Value::json("19.5"), false), b"\x02\x02\x80\x02\x14\x33\0");
    assert_eq!(key(&Value::json(r#""-1""#), false), b"\x02\0\x7f\xfe\xf4\xff\xff\x03-1\0");
    assert_eq!(key(&Value::json(r#"{"a":[true,null]}"#), false), b"\x05\x01a\0\x04\x01\x01\x0b\0\0");
    assert_eq!(
        key(&Value::String("1970-01-02".into()).cast(&Type::Date).expect("a date"), true),
        b"\xf7\x7f\xff\xff\xfe\xff"
    );
}
