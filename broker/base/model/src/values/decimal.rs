//! Decimals as Avro and Kafka Connect store them: an integer in big-endian two's complement, which is divided by 10 to
//! the power of a scale. Not here: arithmetic.

use std::iter::repeat_n;

/// The maximum number of digits of a decimal, as in PostgreSQL. The time of a conversion is quadratic in them.
pub const DIGITS_MAX: usize = 1_000;
/// The number of bytes that `DIGITS_MAX` digits and a sign need.
const BYTES_MAX: usize = 416;
/// The digits that are converted at once. With one more byte they fit 64 bits.
const GROUP_DIGITS: u32 = 16;

/// Why a number and the bytes of a decimal cannot be converted. The words follow the number.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
pub enum DecimalError {
    /// The bytes are too many.
    #[error("has more than {DIGITS_MAX} digits")]
    Digits,
    /// The number does not fit this scale.
    #[error("has more than {0} digits after the point: round it")]
    Scale(i32),
    /// The number does not fit this precision with this scale.
    #[error("is too large: expected at most {0} digits, with {1} of them after the point")]
    Precision(usize, i32),
}

/// Writes the JSON number for the bytes of an integer and a scale.
///
/// # Errors
/// If it has too many digits. Then `out` can have a part of it.
pub fn write(mut unscaled: &[u8], scale: i32, out: &mut Vec<u8>) -> Result<(), DecimalError> {
    let is_negative = unscaled.first().is_some_and(|byte| *byte >= 0x80);
    let sign = if is_negative { 0xff } else { 0 };
    while unscaled.first() == Some(&sign) {
        unscaled = &unscaled[1..];
    }
    if is_negative {
        out.push(b'-');
    }
    let start = out.len();
    if unscaled.len() < size_of::<i128>() {
        let number = unscaled.iter().fold(-i128::from(is_negative), |number, byte| number << 8 | i128::from(*byte));
        write_integer(number.unsigned_abs(), out);
    } else if unscaled.len() <= BYTES_MAX {
        let mut magnitude = [&[sign], unscaled].concat();
        if is_negative {
            negate(&mut magnitude);
        }
        write_magnitude(&mut magnitude, out);
    }
    let digits = out.len() - start;
    if !(1..=DIGITS_MAX).contains(&digits) {
        return Err(DecimalError::Digits);
    }
    match usize::try_from(scale) {
        Ok(0) => (),
        Ok(scale @ ..=DIGITS_MAX) => {
            out.splice(start..start, repeat_n(b'0', (scale + 1).saturating_sub(digits)));
            out.insert(out.len() - scale, b'.');
        }
        _ => out.extend_from_slice(format!("e{}", -i64::from(scale)).as_bytes()),
    }
    Ok(())
}

/// The reverse of [`write()`], in the fewest bytes, for a valid JSON number.
///
/// # Errors
/// If a digit would be lost, or the integer has more than `precision` digits.
pub fn parse(number: &str, precision: u32, scale: i32) -> Result<Vec<u8>, DecimalError> {
    let (mantissa, exponent) = number.split_once(['e', 'E']).unwrap_or((number, "0"));
    let exponent = exponent.parse().unwrap_or(if exponent.starts_with('-') { i32::MIN } else { i32::MAX });
    let fraction = mantissa.split_once('.').map_or("", |(_, fraction)| fraction);
    let digits = mantissa.trim_start_matches(['-', '0', '.']).bytes().filter(u8::is_ascii_digit);
    let written = digits.clone().count();
    if written == 0 {
        return Ok(vec![0]);
    }
    let wanted = written as i64 + i64::from(exponent) + i64::from(scale) - fraction.len() as i64;
    let wanted = usize::try_from(wanted).unwrap_or(0);
    if digits.clone().skip(wanted).any(|digit| digit != b'0') {
        return Err(DecimalError::Scale(scale));
    }
    let precision = DIGITS_MAX.min(precision as usize);
    if wanted > precision {
        return Err(DecimalError::Precision(precision, scale));
    }
    // Two digits need less than a byte.
    let mut bytes = vec![0_u8; wanted / 2 + 1];
    let mut digits = digits.chain(std::iter::repeat(b'0'));
    for done in (0..wanted).step_by(GROUP_DIGITS as usize) {
        let count = GROUP_DIGITS.min((wanted - done) as u32);
        let factor = 10_u64.pow(count);
        let mut carry = digits.by_ref().take(count as usize).fold(0, |sum, digit| sum * 10 + u64::from(digit - b'0'));
        for byte in bytes.iter_mut().rev() {
            carry += u64::from(*byte) * factor;
            *byte = carry as u8;
            carry >>= 8;
        }
    }
    if number.starts_with('-') {
        negate(&mut bytes);
    }
    let surplus = bytes.windows(2).take_while(|pair| matches!(pair, [0, 0..0x80] | [0xff, 0x80..=0xff])).count();
    bytes.drain(..surplus);
    Ok(bytes)
}

fn write_integer(number: u128, out: &mut Vec<u8>) {
    serde_json::to_writer(out, &number).expect("a number has a JSON form");
}

/// Writes the digits of a big-endian number above 0. It divides the number until nothing is left.
fn write_magnitude(mut magnitude: &mut [u8], out: &mut Vec<u8>) {
    let start = out.len();
    while let Some(first) = magnitude.iter().position(|byte| *byte != 0) {
        magnitude = &mut magnitude[first..];
        let mut rest = 0;
        for byte in &mut *magnitude {
            rest = rest << 8 | u64::from(*byte);
            *byte = (rest / 10_u64.pow(GROUP_DIGITS)) as u8;
            rest %= 10_u64.pow(GROUP_DIGITS);
        }
        out.extend((0..GROUP_DIGITS).map(|power| b'0' + (rest / 10_u64.pow(power) % 10) as u8));
    }
    while out.pop_if(|digit| *digit == b'0').is_some() {}
    out[start..].reverse();
}

/// Changes the sign of a number in big-endian two's complement.
fn negate(bytes: &mut [u8]) {
    let mut carry = true;
    for byte in bytes.iter_mut().rev() {
        (*byte, carry) = (!*byte).overflowing_add(carry.into());
    }
}
