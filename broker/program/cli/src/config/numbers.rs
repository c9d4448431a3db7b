//! Reads the durations and sizes of `levada serve` into the integer types of their settings, from flags and from the
//! file. Not here: the units (`crate::units`), and the range of each setting (`levada_node`).

use std::str::FromStr;

use serde::de::Error as _;
use serde::{Deserialize as _, Deserializer};
use toml::Value;

use crate::units::{milliseconds, size_bytes};

type Parser<T> = fn(&str) -> Result<T, &'static str>;

/// Parses a number of milliseconds, or a duration with a unit. Only a plain number can be negative.
pub(super) fn duration<T: FromStr + TryFrom<u64>>(text: &str) -> Result<T, &'static str> {
    parse(text, milliseconds)
}

/// Parses a number of bytes, or a size with a unit.
pub(super) fn size<T: FromStr + TryFrom<u64>>(text: &str) -> Result<T, &'static str> {
    parse(text, size_bytes)
}

pub(super) fn read_duration<'de, D: Deserializer<'de>, T: FromStr + TryFrom<u64>>(input: D) -> Result<T, D::Error> {
    read(input, duration::<T>)
}

pub(super) fn read_size<'de, D: Deserializer<'de>, T: FromStr + TryFrom<u64>>(input: D) -> Result<T, D::Error> {
    read(input, size::<T>)
}

pub(super) fn read_optional_duration<'de, D: Deserializer<'de>>(input: D) -> Result<Option<u64>, D::Error> {
    read(input, duration::<u64>).map(Some)
}

pub(super) fn read_optional_size<'de, D: Deserializer<'de>>(input: D) -> Result<Option<u64>, D::Error> {
    read(input, size::<u64>).map(Some)
}

fn parse<T: FromStr + TryFrom<u64>>(text: &str, with_unit: Parser<u64>) -> Result<T, &'static str> {
    match text.parse::<T>() {
        Ok(number) => Ok(number),
        Err(_) => T::try_from(with_unit(text)?).map_err(|_| "the number is too large"),
    }
}

/// Reads an integer or a string of TOML. The parser rejects the text of any other value with its usual message.
fn read<'de, D: Deserializer<'de>, T>(input: D, parser: Parser<T>) -> Result<T, D::Error> {
    let text = match Value::deserialize(input)? {
        Value::String(text) => text,
        other => other.to_string(),
    };
    parser(&text).map_err(D::Error::custom)
}
