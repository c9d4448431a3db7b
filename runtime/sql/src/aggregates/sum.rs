//! Sums without rounding. They do not depend on the order of their terms, and a subtracted term leaves no trace.
//!
//! A sum is an integer of 128 bits with an exponent. Only terms of very different sizes need the slower list of digits.

use std::borrow::Cow;

use super::encoding::{Reader, StateError, put_bytes, put_signed};
use crate::scaled::Scaled;
use crate::value::{Failure, Value};

/// The maximum number of digits of a stored sum in the short form.
const SHORT_DIGITS_MAX: u32 = 36;
/// The squares of doubles have digits from 10^-680 to 10^617, so no sum has one beyond this place.
const PLACE_MAX: usize = 1_000;

#[derive(Clone, Debug)]
pub(super) enum ExactSum {
    Short(Scaled),
    Long(Digits),
}

/// The sum of `digits[i]` × 10 ^ (`exponent` + i). All digits have the sign of the number, and the outer ones are
/// not 0.
#[derive(Clone, Debug)]
pub(super) struct Digits {
    digits: Vec<i32>,
    exponent: i32,
}

impl Default for ExactSum {
    fn default() -> Self {
        Self::Short(Scaled::default())
    }
}

impl ExactSum {
    #[inline]
    pub(super) fn add(&mut self, term: &Self) {
        if let (Self::Short(sum), Self::Short(term)) = (&mut *self, term)
            && let Some(total) = sum.checked_add(*term)
        {
            return *sum = total;
        }
        *self = self.digits().plus(&term.digits()).shortened();
    }

    pub(super) fn times(&self, factor: &Self) -> Self {
        if let (Self::Short(a), Self::Short(b)) = (self, factor)
            && let Some(mantissa) = a.mantissa.checked_mul(b.mantissa)
        {
            return Self::Short(Scaled { mantissa, exponent: a.exponent + b.exponent });
        }
        self.digits().times(&factor.digits()).shortened()
    }

    /// Creates a sum from one number, which may be JSON.
    pub(super) fn of(value: &Value<'_>) -> Result<Self, Failure> {
        Scaled::of(&value.borrowed().number()?).map(Self::Short)
    }

    pub(super) fn integer(integer: i128) -> Self {
        Self::Short(Scaled { mantissa: integer, exponent: 0 })
    }

    /// Returns the sum as a short number, or `None` if it has too many digits.
    pub(super) fn as_short(&self) -> Option<Scaled> {
        match self {
            Self::Short(sum) => Some(*sum),
            Self::Long(_) => None,
        }
    }

    /// The double nearest to the quotient, or infinity. `divisor` is not 0.
    pub(super) fn quotient(&self, divisor: u64) -> f64 {
        self.as_short().and_then(|sum| sum.short_quotient(divisor)).unwrap_or_else(|| self.digits().quotient(divisor))
    }

    pub(super) fn heap_bytes(&self) -> usize {
        match self {
            Self::Short(_) => 0,
            Self::Long(sum) => sum.digits.capacity() * size_of::<i32>(),
        }
    }

    /// Equal sums have equal bytes.
    #[inline]
    pub(super) fn write(&self, out: &mut Vec<u8>) {
        match self.as_short().map(Scaled::trimmed) {
            Some(sum) if sum.mantissa.unsigned_abs() < 10_u128.pow(SHORT_DIGITS_MAX) => {
                put_signed(out, i128::from(sum.exponent) * 2);
                put_signed(out, sum.mantissa);
            }
            _ => {
                let sum = self.digits();
                put_signed(out, i128::from(sum.exponent) * 2 + 1);
                put_bytes(out, &sum.digits.iter().map(|digit| *digit as u8).collect::<Vec<_>>());
            }
        }
    }

    #[inline]
    pub(super) fn read(reader: &mut Reader<'_>) -> Result<Self, StateError> {
        let head = reader.signed()?;
        if (head >> 1).unsigned_abs() > PLACE_MAX as u128 {
            return Err(StateError::Damaged);
        }
        let exponent = (head >> 1) as i32;
        if head & 1 == 0 {
            return Ok(Self::Short(Scaled { mantissa: reader.signed()?, exponent }));
        }
        let digits = reader.bytes()?;
        if digits.len() > 2 * PLACE_MAX || digits.iter().any(|digit| !(-9..=9).contains(&digit.cast_signed())) {
            return Err(StateError::Damaged);
        }
        Ok(Digits::new(digits.iter().map(|digit| digit.cast_signed().into()).collect(), exponent).shortened())
    }

    fn digits(&self) -> Cow<'_, Digits> {
        match self {
            Self::Long(digits) => Cow::Borrowed(digits),
            Self::Short(Scaled { mantissa, exponent }) => {
                let sign = mantissa.signum() as i32;
                let text = mantissa.unsigned_abs().to_string();
                Cow::Owned(Digits::new(
                    text.bytes().rev().map(|digit| sign * i32::from(digit - b'0')).collect(),
                    *exponent,
                ))
            }
        }
    }
}

impl Digits {
    /// The places may have any sizes and signs.
    fn new(mut digits: Vec<i32>, exponent: i32) -> Self {
        let mut carry = 0;
        for digit in &mut digits {
            (*digit, carry) = ((*digit + carry) % 10, (*digit + carry) / 10);
        }
        while carry != 0 {
            digits.push(carry % 10);
            carry /= 10;
        }
        // The highest digit has the sign. A digit with the other sign borrows from the next place.
        let sign = digits.iter().rfind(|digit| **digit != 0).map_or(0, |digit| digit.signum());
        for digit in &mut digits {
            *digit -= carry;
            carry = if *digit * sign < 0 { sign } else { 0 };
            *digit += carry * 10;
        }
        digits.truncate(digits.iter().rposition(|digit| *digit != 0).map_or(0, |last| last + 1));
        let Some(zeros) = digits.iter().position(|digit| *digit != 0) else { return Self { digits, exponent: 0 } };
        digits.drain(..zeros);
        Self { digits, exponent: exponent + zeros as i32 }
    }

    fn plus(&self, other: &Self) -> Self {
        let exponent = self.exponent.min(other.exponent);
        let mut digit_sums = Vec::new();
        for term in [self, other] {
            let first = (term.exponent - exponent) as usize;
            digit_sums.resize(digit_sums.len().max(first + term.digits.len()), 0);
            digit_sums[first..].iter_mut().zip(&term.digits).for_each(|(sum, digit)| *sum += digit);
        }
        Self::new(digit_sums, exponent)
    }

    fn times(&self, other: &Self) -> Self {
        let mut digit_sums = vec![0; self.digits.len() + other.digits.len()];
        for (first, factor) in self.digits.iter().enumerate() {
            digit_sums[first..].iter_mut().zip(&other.digits).for_each(|(sum, digit)| *sum += factor * digit);
        }
        Self::new(digit_sums, self.exponent + other.exponent)
    }

    /// A long division. A divisor has at most 20 digits, so 60 more places give more digits than a double has.
    fn quotient(&self, divisor: u64) -> f64 {
        const MORE_PLACES: usize = 60;
        let mut text = String::from(if self.digits.last().is_some_and(|digit| *digit < 0) { "-" } else { "" });
        let mut rest = 0;
        for digit in self.digits.iter().rev().chain(&[0; MORE_PLACES]) {
            rest = rest * 10 + u128::from(digit.unsigned_abs());
            text.push(char::from(b'0' + (rest / u128::from(divisor)) as u8));
            rest %= u128::from(divisor);
        }
        format!("{text}e{}", self.exponent - MORE_PLACES as i32).parse().expect("it is the text of a number")
    }

    fn shortened(self) -> ExactSum {
        if self.digits.len() > SHORT_DIGITS_MAX as usize {
            return ExactSum::Long(self);
        }
        let mantissa = self.digits.iter().rfold(0, |mantissa, digit| mantissa * 10 + i128::from(*digit));
        ExactSum::Short(Scaled { mantissa, exponent: self.exponent })
    }
}
