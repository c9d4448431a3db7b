//! Any SQL number as an integer times a power of ten: the form in which numbers are rounded and summed.
//!
//! A `DOUBLE` counts as the shortest decimal that identifies it, which is what a user sees. So 1.005 rounds to 1.01,
//! and 0.1 + 0.2 is 0.3.

use rust_decimal::Decimal;

use crate::value::{Failure, Value};

/// Integers up to this one are exact as doubles.
const EXACT_DOUBLE_MAX: u128 = 1 << 53;

/// `mantissa` × 10 ^ `exponent`.
#[derive(Clone, Copy, Debug, Default)]
pub(crate) struct Scaled {
    pub(crate) mantissa: i128,
    pub(crate) exponent: i32,
}

/// The direction in which digits are dropped.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Rounding {
    /// Rounds to the nearest number, and a tie to the larger one.
    Nearest,
    Floor,
    Ceiling,
    TowardZero,
}

impl Scaled {
    /// `number` is an integer, a decimal or a double.
    #[inline]
    pub(crate) fn of(number: &Value<'_>) -> Result<Self, Failure> {
        match number {
            Value::Int(int) => Ok(Self { mantissa: (*int).into(), exponent: 0 }),
            Value::Decimal(decimal) => {
                Ok(Self { mantissa: decimal.mantissa(), exponent: -decimal.scale().cast_signed() })
            }
            Value::Double(double) => Ok(Self::of_double(*double)),
            Value::Null => Err(Failure::Null),
            _ => Err(Failure::Invalid("it is not a number")),
        }
    }

    fn of_double(double: f64) -> Self {
        // Most numbers have few decimals. No two numbers of 15 digits have the same double.
        let millionths = (double * 1e6 + 0.5_f64.copysign(double)) as i64;
        if double.abs() < 1e9 && millionths as f64 / 1e6 == double {
            return Self { mantissa: millionths.into(), exponent: -6 };
        }
        let mut buffer = [0; 32];
        serde_json::to_writer(&mut buffer[..], &double.abs()).expect("a double has at most 24 characters");
        let text = str::from_utf8(&buffer).expect("it is ASCII").trim_end_matches('\0');
        let (digits, exponent) = text.split_once('e').unwrap_or((text, "0"));
        let decimals = digits.split_once('.').map_or(0, |(_, decimals)| decimals.len() as i32);
        let digits = digits.bytes().filter(u8::is_ascii_digit);
        let mantissa = digits.fold(0, |mantissa, digit| mantissa * 10 + i128::from(digit - b'0'));
        let exponent = exponent.parse::<i32>().expect("an exponent is an integer") - decimals;
        Self { mantissa: if double < 0.0 { -mantissa } else { mantissa }, exponent }
    }

    /// Returns the sum, or `None` if the mantissa overflows.
    #[inline]
    pub(crate) fn checked_add(self, other: Self) -> Option<Self> {
        let exponent = self.exponent.min(other.exponent);
        Some(Self { mantissa: self.mantissa_at(exponent)?.checked_add(other.mantissa_at(exponent)?)?, exponent })
    }

    /// Removes the trailing zeros of the mantissa, so that equal numbers have equal fields.
    #[inline]
    pub(crate) fn trimmed(self) -> Self {
        let Self { mut mantissa, mut exponent } = self;
        if mantissa == 0 {
            return Self::default();
        }
        // A division of 128 bits is a slow call.
        if let Ok(mut short) = i64::try_from(mantissa) {
            while short % 10 == 0 {
                (short, exponent) = (short / 10, exponent + 1);
            }
            return Self { mantissa: short.into(), exponent };
        }
        while mantissa % 10 == 0 {
            (mantissa, exponent) = (mantissa / 10, exponent + 1);
        }
        Self { mantissa, exponent }
    }

    /// Keeps `places` digits after the point. If that is negative, it also drops digits before the point.
    pub(crate) fn round(self, places: i64, rounding: Rounding) -> Self {
        // No number has a digit beyond these places, and no mantissa of a value has more than 29 digits.
        let exponent = -places.clamp(-400, 400) as i32;
        if exponent <= self.exponent {
            return self;
        }
        let unit = 10_i128.pow((exponent - self.exponent).min(36).cast_unsigned());
        let mantissa = match rounding {
            Rounding::Nearest => (self.mantissa + unit / 2).div_euclid(unit),
            Rounding::Floor => self.mantissa.div_euclid(unit),
            Rounding::Ceiling => -(-self.mantissa).div_euclid(unit),
            Rounding::TowardZero => self.mantissa / unit,
        };
        Self { mantissa, exponent }
    }

    /// Returns `None` if the number has a fraction or is too large.
    pub(crate) fn to_int(self) -> Option<i64> {
        self.trimmed().mantissa_at(0)?.try_into().ok()
    }

    /// Returns `None` if the number has too many digits.
    pub(crate) fn to_decimal(self, scale: u32) -> Option<Decimal> {
        Decimal::try_from_i128_with_scale(self.trimmed().mantissa_at(-scale.cast_signed())?, scale).ok()
    }

    /// The nearest double, or infinity.
    pub(crate) fn to_double(self) -> f64 {
        self.short_quotient(1).unwrap_or_else(|| {
            format!("{}e{}", self.mantissa, self.exponent).parse().expect("it is the text of a number")
        })
    }

    /// The double nearest to the quotient, if one division of exact doubles gives it.
    pub(crate) fn short_quotient(self, divisor: u64) -> Option<f64> {
        let number = self.trimmed();
        let exponent = number.exponent.min(0);
        let dividend = number.mantissa_at(exponent).filter(|mantissa| mantissa.unsigned_abs() <= EXACT_DOUBLE_MAX)?;
        let divisor = 10_u64.checked_pow(exponent.unsigned_abs())?.checked_mul(divisor)?;
        (u128::from(divisor) <= EXACT_DOUBLE_MAX).then(|| dividend as i64 as f64 / divisor as f64)
    }

    /// An integer or a decimal with all of its digits if that is possible, or else a double.
    pub(crate) fn to_number(self) -> Result<Value<'static>, Failure> {
        let scale = self.trimmed().exponent.min(0).unsigned_abs();
        let exact = self.to_int().map(Value::Int).or_else(|| self.to_decimal(scale).map(Value::Decimal));
        exact.map_or_else(|| Value::double(self.to_double()), Ok)
    }

    /// The mantissa for a smaller exponent. None if it overflows, or if the exponent is larger.
    #[inline]
    fn mantissa_at(self, exponent: i32) -> Option<i128> {
        if exponent == self.exponent || self.mantissa == 0 {
            return Some(self.mantissa);
        }
        let shift = u32::try_from(self.exponent - exponent).ok()?;
        match i64::try_from(self.mantissa) {
            Ok(short) if shift <= 18 => Some(i128::from(short) * i128::from(10_i64.pow(shift))),
            _ => self.mantissa.checked_mul(10_i128.checked_pow(shift)?),
        }
    }
}
