//! The one reader of numbers, booleans and bytes in records: in JSON, in a JSON string, in a key or in a cell of CSV.
//! Not here: the decimal commas of spreadsheets, which `levada_input_formats` turns into JSON first.

use std::cmp::Ordering;

use base64::Engine as _;
use base64::alphabet::{STANDARD, URL_SAFE};
use base64::engine::{DecodePaddingMode, GeneralPurpose, GeneralPurposeConfig};

use crate::json;

const ANY_PADDING: GeneralPurposeConfig =
    GeneralPurposeConfig::new().with_decode_padding_mode(DecodePaddingMode::Indifferent);
static BASE64_ALPHABETS: [GeneralPurpose; 2] =
    [GeneralPurpose::new(&STANDARD, ANY_PADDING), GeneralPurpose::new(&URL_SAFE, ANY_PADDING)];

/// A number, as filters and aggregates use it.
#[derive(Clone, Copy, Debug)]
pub enum Number {
    /// Written without a point or an exponent, and between -2^63 and 2^64 - 1.
    Integer(i128),
    /// All other numbers. A number beyond the range of doubles is infinite.
    Double(f64),
}

/// Why a text is no integer of 64 bits.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum IntegerError {
    /// The string is not a number, or has a fraction.
    NotWhole,
    /// The number needs more than 64 bits.
    Overflow,
}

/// The parts of a decimal number.
pub(crate) struct Digits<'a> {
    is_negative: bool,
    whole: &'a str,
    fraction: &'a str,
    exponent: i64,
}

impl Number {
    /// Reads a decimal number without space around it, such as `-7`, `+007`, `.5` or `1e3`.
    pub fn parse(text: &str) -> Option<Self> {
        let signed = text.parse::<i64>().map(i128::from);
        if let Ok(integer) = signed.or_else(|_| text.parse::<u64>().map(i128::from)) {
            return Some(Self::Integer(integer));
        }
        // Rust also reads `inf` and `NaN`.
        if !text.ends_with(|last: char| last.is_ascii_digit() || last == '.') {
            return None;
        }
        text.parse().ok().map(Self::Double)
    }

    /// Reads JSON: a number, or a string with a finite one, as converters of CSV and forms write it.
    pub fn from_json(json: &str) -> Option<Self> {
        match json::string(json) {
            Some(text) => Self::parse(text.trim()).filter(|number| number.is_finite()),
            None => Self::parse(json),
        }
    }

    /// Whether it is within the range of doubles.
    pub fn is_finite(self) -> bool {
        self.to_double().is_finite()
    }

    /// The nearest double.
    pub fn to_double(self) -> f64 {
        match self {
            Self::Integer(integer) => integer as f64,
            Self::Double(double) => double,
        }
    }

    /// Compares the exact values; integers are never rounded.
    pub fn compare(self, other: Self) -> Ordering {
        match (self, other) {
            (Self::Integer(a), Self::Integer(b)) => a.cmp(&b),
            (Self::Double(a), Self::Double(b)) => a.partial_cmp(&b).unwrap_or(Ordering::Equal),
            (Self::Integer(a), Self::Double(b)) => compare_mixed(a, b),
            (Self::Double(a), Self::Integer(b)) => compare_mixed(b, a).reverse(),
        }
    }
}

impl From<&serde_json::Number> for Number {
    fn from(number: &serde_json::Number) -> Self {
        let integer = number.as_i64().map(i128::from).or_else(|| number.as_u64().map(i128::from));
        integer.map_or_else(|| Self::Double(number.as_f64().unwrap_or(f64::INFINITY)), Self::Integer)
    }
}

/// Reads a whole [number](Number::parse) exactly. As in JSON Schema, `2.0` and `1e3` are whole too.
pub fn parse_integer(text: &str) -> Result<i64, IntegerError> {
    if let Ok(integer) = text.parse() {
        return Ok(integer);
    }
    match Digits::parse(text).ok_or(IntegerError::NotWhole)?.scaled(0) {
        Some((integer, true)) => integer.try_into().map_err(|_| IntegerError::Overflow),
        Some((_, false)) => Err(IntegerError::NotWhole),
        None => Err(IntegerError::Overflow),
    }
}

/// Reads base64 in the standard alphabet or in that for URLs, with or without padding.
pub fn parse_base64(text: &str) -> Option<Vec<u8>> {
    BASE64_ALPHABETS.iter().find_map(|base64| base64.decode(text).ok())
}

/// Reads `true` or `false`, in any case.
pub fn parse_boolean(text: &str) -> Option<bool> {
    if text.eq_ignore_ascii_case("true") {
        return Some(true);
    }
    text.eq_ignore_ascii_case("false").then_some(false)
}

impl<'a> Digits<'a> {
    /// Splits a number into its parts. It accepts the same input as [`Number::parse`].
    pub(crate) fn parse(text: &'a str) -> Option<Self> {
        Number::parse(text)?;
        let (digits, exponent) = text.split_once(['e', 'E']).unwrap_or((text, "0"));
        let unsigned = digits.trim_start_matches(['+', '-']);
        let (whole, fraction) = unsigned.split_once('.').unwrap_or((unsigned, ""));
        let exponent = exponent.parse::<i32>().unwrap_or(if exponent.starts_with('-') { i32::MIN } else { i32::MAX });
        Some(Self { is_negative: text.starts_with('-'), whole, fraction, exponent: exponent.into() })
    }

    /// The number times 10 to this power, rounded down, and whether that is exact. None beyond 128 bits.
    pub(crate) fn scaled(&self, power: i64) -> Option<(i128, bool)> {
        let mut whole_digits = self.whole.len() as i64 + self.exponent + power;
        let mut number = 0_i128;
        let mut is_exact = true;
        for digit in self.whole.bytes().chain(self.fraction.bytes()) {
            if whole_digits > 0 {
                number = number.checked_mul(10)?.checked_add((digit - b'0').into())?;
                whole_digits -= 1;
            } else {
                is_exact &= digit == b'0';
            }
        }
        if whole_digits > 0 && number != 0 {
            number = number.checked_mul(10_i128.checked_pow(whole_digits.try_into().ok()?)?)?;
        }
        Some((if self.is_negative { -number - i128::from(!is_exact) } else { number }, is_exact))
    }
}

fn compare_mixed(integer: i128, double: f64) -> Ordering {
    let whole = double.trunc();
    // The conversion saturates. Beyond 2^64 this does not change the order.
    integer.cmp(&(whole as i128)).then_with(|| 0.0.partial_cmp(&(double - whole)).unwrap_or(Ordering::Equal))
}

#[cfg(test)]
mod tests {
    use super::*;

    fn compare(a: &str, b: &str) -> Ordering {
        let parsed = [a, b].map(|json| Number::from_json(json).expect(json));
        parsed[0].compare(parsed[1])
    }

    #[test]
    fn numbers_compare_by_value_and_without_rounding() {
        let ascending = [
            "-1e400",
            "-9223372036854775808",
            "-2.5",
            "-2",
            "-1.5",
            "0",
            "0.5",
            "1",
            "1.5",
            "9007199254740992",
            "9007199254740993",
            "9223372036854775807",
            "18446744073709551615",
            "1e300",
            "1e400",
        ];
        for (i, a) in ascending.iter().enumerate() {
            for (j, b) in ascending.iter().enumerate() {
                assert_eq!(compare(a, b), i.cmp(&j), "{a} and {b}");
            }
        }
        assert_eq!(compare("1", "1.0"), Ordering::Equal);
        assert_eq!(compare("-0", "0.0"), Ordering::Equal);
        assert_eq!(compare("10", "1e1"), Ordering::Equal);
    }

    #[test]
    fn a_string_is_a_number_only_if_all_of_it_is_a_decimal_one() {
        for (text, number) in
            [("19.5", "19.5"), (r"\t5 ", "5"), ("+5", "5"), ("-007", "-7"), ("1e3", "1000"), (".5", "0.5")]
        {
            assert_eq!(compare(&format!("\"{text}\""), number), Ordering::Equal, "{text}");
        }
        for text in ["", ".", "+-5", "1,5", "1 000", "1_000", "5 EUR", "0x10", "NaN", "-NaN", "-inf", "1e400"] {
            assert!(Number::from_json(&format!("\"{text}\"")).is_none(), "{text}");
        }
        for json in ["true", "null", "[1]", "{}"] {
            assert!(Number::from_json(json).is_none(), "{json}");
        }
    }

    #[test]
    fn a_whole_number_is_exact_in_each_spelling() {
        for (text, integer) in [
            ("+007", Ok(7)),
            ("2.0", Ok(2)),
            ("-1.5e3", Ok(-1_500)),
            ("1500e-2", Ok(15)),
            ("0e99999999999", Ok(0)),
            ("9007199254740993.0", Ok(9_007_199_254_740_993)),
            ("-9.223372036854775808e18", Ok(i64::MIN)),
            ("9223372036854775808", Err(IntegerError::Overflow)),
            ("1e400", Err(IntegerError::Overflow)),
            ("2.5", Err(IntegerError::NotWhole)),
            ("1e-400", Err(IntegerError::NotWhole)),
            ("1.00000000000000000001", Err(IntegerError::NotWhole)),
            ("two", Err(IntegerError::NotWhole)),
        ] {
            assert_eq!(parse_integer(text), integer, "{text}");
        }
    }
}
