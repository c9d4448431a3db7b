//! The durations and sizes of `levada serve`, which flags and the file can give with a unit. Not here: the units
//! (`crate::units`), and the range of each setting (`levada_node`).

use std::str::FromStr;
use std::time::Duration;

use serde::de::Error as _;
use serde::{Deserialize, Deserializer, Serialize};
use toml::Value;

use crate::units::{milliseconds, size_bytes};

/// A number of milliseconds. Only a plain number, without a unit, can be negative.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize)]
pub(crate) struct Millis<T = u64>(pub(crate) T);

/// A number of bytes.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize)]
pub(crate) struct Size<T = usize>(pub(crate) T);

impl From<Duration> for Millis {
    fn from(duration: Duration) -> Self {
        Self(u64::try_from(duration.as_millis()).expect("defaults are short"))
    }
}

impl From<Millis> for Duration {
    fn from(millis: Millis) -> Self {
        Self::from_millis(millis.0)
    }
}

impl<T: FromStr + TryFrom<u64>> FromStr for Millis<T> {
    type Err = &'static str;

    fn from_str(text: &str) -> Result<Self, Self::Err> {
        parse(text, milliseconds).map(Self)
    }
}

impl<T: FromStr + TryFrom<u64>> FromStr for Size<T> {
    type Err = &'static str;

    fn from_str(text: &str) -> Result<Self, Self::Err> {
        parse(text, size_bytes).map(Self)
    }
}

impl<'de, T: FromStr + TryFrom<u64>> Deserialize<'de> for Millis<T> {
    fn deserialize<D: Deserializer<'de>>(input: D) -> Result<Self, D::Error> {
        read_text(input)?.parse().map_err(D::Error::custom)
    }
}

impl<'de, T: FromStr + TryFrom<u64>> Deserialize<'de> for Size<T> {
    fn deserialize<D: Deserializer<'de>>(input: D) -> Result<Self, D::Error> {
        read_text(input)?.parse().map_err(D::Error::custom)
    }
}

fn parse<T: FromStr + TryFrom<u64>>(
    text: &str,
    with_unit: fn(&str) -> Result<u64, &'static str>,
) -> Result<T, &'static str> {
    match text.parse::<T>() {
        Ok(number) => Ok(number),
        Err(_) => T::try_from(with_unit(text)?).map_err(|_| "the number is too large"),
    }
}

/// Reads an integer or a string of TOML. The parser rejects the text of any other value with its usual message.
fn read_text<'de, D: Deserializer<'de>>(input: D) -> Result<String, D::Error> {
    Ok(match Value::deserialize(input)? {
        Value::String(text) => text,
        other => other.to_string(),
    })
}
