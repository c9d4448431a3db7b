//! The types of SQL, and which of them convert to which. Not here: the conversions themselves (`cast`).

use std::sync::Arc;

use crate::limits::SQL_COLUMNS_MAX;

/// The maximum precision of a `DECIMAL`.
pub(crate) const DECIMAL_DIGITS_MAX: u8 = 28;
/// The digits after the point of [`Type::ANY_DIGITS`].
pub(crate) const ANY_DIGITS_SCALE: u8 = 10;
/// The digits after the point of [`Type::WIDE`].
pub(crate) const WIDE_SCALE: u8 = 13;

/// The type of a column or an expression. A value of any type can be NULL.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Type {
    /// The type of the literal `NULL`. It fits wherever a value is expected.
    Null,
    Boolean,
    /// An integer of 32 bits.
    Int,
    /// An integer of 64 bits.
    BigInt,
    /// A finite number of IEEE 754, with 64 bits.
    Double,
    /// An exact number.
    Decimal {
        /// All its digits.
        precision: u8,
        /// The digits after the point.
        scale: u8,
    },
    /// Unicode text.
    String,
    /// Any bytes.
    Bytes,
    /// A day.
    Date,
    /// A time of day, in milliseconds.
    Time,
    /// A moment, in milliseconds.
    Timestamp,
    /// Any JSON value. It takes a type where it is used.
    Json,
    /// A list, with positions from 1.
    Array(Box<Type>),
    /// Values of this type, with keys of the type `STRING`.
    Map(Box<Type>),
    /// Named fields. Copies share them.
    Struct(Arc<[(String, Type)]>),
}

impl Type {
    /// A mirror's type for a `numeric` whose digits are unlimited, or too many. Its records have all their digits.
    pub(crate) const ANY_DIGITS: Self = Self::Decimal { precision: DECIMAL_DIGITS_MAX, scale: ANY_DIGITS_SCALE };
    /// A decimal type with as many digits before the point as a cast to `NUMERIC`, and as many as possible after it.
    pub(crate) const WIDE: Self = Self::Decimal { precision: DECIMAL_DIGITS_MAX, scale: WIDE_SCALE };

    /// Returns the `DECIMAL` with these digits before and after the point. Beyond the limit, it has fewer before the
    /// point: an overflow is counted, and a lost digit would not be.
    pub fn decimal(whole_digits: u8, scale: u8) -> Self {
        let scale = scale.min(DECIMAL_DIGITS_MAX);
        Self::Decimal { precision: whole_digits.saturating_add(scale).clamp(1, DECIMAL_DIGITS_MAX), scale }
    }

    /// Whether it is `INT`, `BIGINT`, `DECIMAL` or `DOUBLE`.
    pub fn is_number(&self) -> bool {
        matches!(self, Self::Int | Self::BigInt | Self::Decimal { .. } | Self::Double)
    }

    /// The narrowest type for the values of both. `JSON` takes the other type, unless that is an exact number: then
    /// `2.5` would not fit beside `0`.
    pub fn common(&self, other: &Self) -> Option<Self> {
        Some(match (self, other) {
            (a, b) if a == b => a.clone(),
            (Self::Null, one) | (one, Self::Null) => one.clone(),
            (Self::Json, one) | (one, Self::Json) => {
                if one.digits().is_some() {
                    Self::Json
                } else {
                    one.clone()
                }
            }
            (Self::Int, Self::BigInt) | (Self::BigInt, Self::Int) => Self::BigInt,
            (Self::Double, one) | (one, Self::Double) if one.is_number() => Self::Double,
            (Self::Date, Self::Timestamp) | (Self::Timestamp, Self::Date) => Self::Timestamp,
            (Self::Array(a), Self::Array(b)) => Self::Array(a.common(b)?.into()),
            (Self::Map(a), Self::Map(b)) => Self::Map(a.common(b)?.into()),
            (Self::Struct(a), Self::Struct(b)) if a.iter().map(|a| &a.0).eq(b.iter().map(|b| &b.0)) => {
                let fields = a.iter().zip(b.iter()).map(|(a, b)| Some((a.0.clone(), a.1.common(&b.1)?)));
                Self::Struct(fields.collect::<Option<_>>()?)
            }
            (a, b) => {
                let a = a.digits()?;
                let b = b.digits()?;
                Self::decimal(a.0.max(b.0), a.1.max(b.1))
            }
        })
    }

    /// The [common](Self::common) type, except that two different structs give one with all fields, as in ksqlDB.
    pub(crate) fn merged(&self, other: &Self) -> Option<Self> {
        match (self, other) {
            (Self::Array(a), Self::Array(b)) => Some(Self::Array(a.merged(b)?.into())),
            (Self::Map(a), Self::Map(b)) => Some(Self::Map(a.merged(b)?.into())),
            (Self::Struct(a), Self::Struct(b)) => {
                let own =
                    a.iter().map(|(name, ty)| Some((name.clone(), ty.merged(field_type(b, name).unwrap_or(ty))?)));
                let others = b.iter().filter(|(name, _)| field_type(a, name).is_none()).cloned().map(Some);
                own.chain(others)
                    .collect::<Option<Arc<_>>>()
                    .filter(|all| all.len() <= SQL_COLUMNS_MAX)
                    .map(Self::Struct)
            }
            _ => self.common(other),
        }
    }

    /// The digits of an exact number, before and after the point.
    pub fn digits(&self) -> Option<(u8, u8)> {
        match *self {
            Self::Int => Some((10, 0)),
            Self::BigInt => Some((19, 0)),
            Self::Decimal { precision, scale } => Some((precision.saturating_sub(scale), scale)),
            _ => None,
        }
    }

    /// Whether a value may stand where the other type is expected, without a `CAST`.
    pub(crate) fn converts_to(&self, to: &Self) -> bool {
        match (self, to) {
            (Self::Null | Self::Json, _) | (_, Self::Json) => true,
            (Self::Int, Self::BigInt) | (Self::Date, Self::Timestamp) => true,
            (_, Self::Decimal { .. } | Self::Double) if self.digits().is_some() => true,
            (Self::Array(a), Self::Array(b)) | (Self::Map(a), Self::Map(b)) => a.converts_to(b),
            (Self::Struct(a), Self::Struct(b)) => {
                a.iter().all(|(name, ty)| field_type(b, name).is_some_and(|to| ty.converts_to(to)))
            }
            (a, b) => a == b,
        }
    }

    /// Whether a constant converts without a `CAST`. Its strings can also be numbers or booleans, and vice versa.
    pub(crate) fn converts_as_literal(&self, to: &Self) -> bool {
        match (self, to) {
            (Self::String, other) | (other, Self::String) if other.is_number() || *other == Self::Boolean => true,
            (Self::Array(a), Self::Array(b)) | (Self::Map(a), Self::Map(b)) => a.converts_as_literal(b),
            (Self::Struct(a), Self::Struct(b)) => {
                a.iter().all(|(name, ty)| field_type(b, name).is_some_and(|to| ty.converts_as_literal(to)))
            }
            _ => self.converts_to(to),
        }
    }

    /// Whether `CAST` allows it.
    pub(crate) fn casts_to(&self, to: &Self) -> bool {
        match (self, to) {
            (a, b) if a.converts_to(b) || (a.is_number() && b.is_number()) => true,
            (Self::Array(a), Self::Array(b)) | (Self::Map(a), Self::Map(b)) => a.casts_to(b),
            (Self::Struct(a), Self::Struct(b)) => {
                a.iter().all(|(name, ty)| field_type(b, name).is_none_or(|to| ty.casts_to(to)))
            }
            (_, Self::String) | (Self::String, _) => true,
            (Self::Timestamp, Self::Date | Self::Time | Self::BigInt) | (Self::Int | Self::BigInt, Self::Timestamp) => {
                true
            }
            _ => false,
        }
    }

    /// What is left of `bytes` after one for each part and for each byte of a name. None if it needs more, or more
    /// levels.
    pub(crate) fn room_after(&self, bytes: usize, levels: usize) -> Option<usize> {
        let bytes = bytes.checked_sub(1)?;
        let levels = levels.checked_sub(1)?;
        match self {
            Self::Array(inner) | Self::Map(inner) => inner.room_after(bytes, levels),
            Self::Struct(fields) => {
                fields.iter().try_fold(bytes, |bytes, (name, ty)| ty.room_after(bytes.checked_sub(name.len())?, levels))
            }
            _ => Some(bytes),
        }
    }

    /// Whether it is `DATE`, `TIME` or `TIMESTAMP`.
    pub(crate) fn is_time(&self) -> bool {
        matches!(self, Self::Date | Self::Time | Self::Timestamp)
    }

    /// Whether it passes the test. Of a nested type, one of the innermost parts must.
    pub(crate) fn contains(&self, test: fn(&Self) -> bool) -> bool {
        match self {
            Self::Array(part) | Self::Map(part) => part.contains(test),
            Self::Struct(fields) => fields.iter().any(|field| field.1.contains(test)),
            _ => test(self),
        }
    }

    /// Returns the type with `new` in place of each innermost part that is `old`.
    pub(crate) fn replaced(&self, old: &Self, new: &Self) -> Self {
        match self {
            Self::Array(part) => Self::Array(part.replaced(old, new).into()),
            Self::Map(part) => Self::Map(part.replaced(old, new).into()),
            Self::Struct(fields) => {
                Self::Struct(fields.iter().map(|(name, ty)| (name.clone(), ty.replaced(old, new))).collect())
            }
            _ if self == old => new.clone(),
            other => other.clone(),
        }
    }

    /// Whether it is `ARRAY`, `MAP` or `STRUCT`.
    pub(crate) fn is_nested(&self) -> bool {
        matches!(self, Self::Array(_) | Self::Map(_) | Self::Struct(_))
    }
}

fn field_type<'a>(fields: &'a [(String, Type)], name: &str) -> Option<&'a Type> {
    let mut similar = fields.iter().filter(|field| field.0.eq_ignore_ascii_case(name));
    fields.iter().find(|field| field.0 == name).or_else(|| similar.next()).map(|field| &field.1)
}
