//! The type of decoded JSON, from which SQL and tables make their columns.

use levada_model::{ConnectType, SchemaType, TimeUnit};

/// The type of a value. Every value may also be null, or absent.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Shape {
    Boolean,
    /// An integer with 32 bits.
    Int,
    /// An integer with 64 bits.
    Long,
    /// A floating-point number. NaN and the infinities are strings.
    Double,
    /// An exact number.
    Decimal {
        /// The maximum number of digits.
        precision: u32,
        /// The digits after the point.
        scale: u32,
    },
    /// Text, also the symbol of an enum.
    String,
    /// Bytes, as a base64 string.
    Bytes,
    /// A time as in RFC 3339.
    Timestamp,
    /// A date as in RFC 3339.
    Date,
    /// A time of the day as in RFC 3339, without an offset.
    Time,
    Array(Box<Shape>),
    /// An object with any names.
    Map(Box<Shape>),
    /// An object with these fields.
    Struct(Vec<(String, Shape)>),
    /// Any JSON: a recursive type, a union of several types, or the parts of a schema that are too many to expand.
    Json,
    /// A logical type of Kafka Connect. [`Schema::shape`](crate::Schema::shape) has no such parts.
    Connect(Box<ConnectShape>),
}

/// The type of a value whose meaning differs from its JSON representation.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct ConnectShape {
    /// The logical type.
    pub kind: ConnectType,
    /// The type of its decoded JSON.
    pub stored: Shape,
    /// The type of a column that a schema gives it.
    pub column: Shape,
}

/// The maximum number of nested fields in a shape. A small schema can expand exponentially by reusing its types.
pub(crate) const NESTED_FIELDS_MAX: usize = 10_000;
/// The precision of a decimal that declares none, as in Kafka Connect's converters.
pub(crate) const DEFAULT_PRECISION: u32 = 64;
/// The scale that a schema states for decimals of any scale, because Connect needs one. It is the largest of MySQL.
const VARIABLE_SCALE: u32 = 30;
const DATE_FIELDS: &[&str] = &["year", "month", "day"];
const TIME_FIELDS: &[&str] = &["hours", "minutes", "seconds", "nanos"];

impl Shape {
    /// Replaces each logical type of Connect by the type of its decoded JSON.
    #[must_use]
    pub fn into_stored(self) -> Self {
        match self {
            Self::Connect(connect) => connect.stored.into_stored(),
            other => other.map_parts(&|_, part| part.into_stored()),
        }
    }

    /// Returns the shape with the types that Connect reads as dates and times in this language.
    #[must_use]
    pub fn with_connect_times(self, language: SchemaType) -> Self {
        let (kind, stored) = match (language, &self) {
            (SchemaType::Json, Self::Date) => (ConnectType::Date, Self::Int),
            (SchemaType::Json, Self::Time) => (ConnectType::Time(TimeUnit::Milliseconds), Self::Int),
            (SchemaType::Json, Self::Timestamp) => (ConnectType::Timestamp(TimeUnit::Milliseconds), Self::Long),
            (SchemaType::Protobuf, own) if [Self::Date, Self::of_ints(DATE_FIELDS)].contains(own) => {
                (ConnectType::DateFields, Self::of_ints(DATE_FIELDS))
            }
            (SchemaType::Protobuf, own) if [Self::Time, Self::of_ints(TIME_FIELDS)].contains(own) => {
                (ConnectType::TimeFields, Self::of_ints(TIME_FIELDS))
            }
            _ => return self.map_parts(&|_, part| part.with_connect_times(language)),
        };
        Self::Connect(Box::new(ConnectShape { kind, stored, column: self }))
    }

    /// Makes each part a decimal that is any JSON here and a decimal in `origin`. This serves a JSON Schema of values
    /// that are copied from `origin`.
    #[must_use]
    pub fn with_decimals_of(self, origin: &Self) -> Self {
        let (precision, scale) = match (&self, origin) {
            (Self::Json, Self::Decimal { precision, scale }) => (*precision, *scale),
            (Self::Json, Self::Connect(connect)) => match (connect.kind, &connect.column) {
                (_, Self::Decimal { precision, scale }) => (*precision, *scale),
                (ConnectType::Decimal(scale), _) => {
                    (DEFAULT_PRECISION, u32::try_from(scale).unwrap_or(0).min(DEFAULT_PRECISION))
                }
                (ConnectType::VariableDecimal, _) => (DEFAULT_PRECISION, VARIABLE_SCALE),
                _ => return self,
            },
            _ => return self.map_parts(&|name, part| origin.part(name).into_iter().fold(part, Self::with_decimals_of)),
        };
        let stored = Self::Decimal { precision, scale };
        Self::Connect(Box::new(ConnectShape { kind: ConnectType::VariableDecimal, stored, column: self }))
    }

    /// The field with this name in any case; without a name, the elements.
    pub fn part(&self, name: Option<&str>) -> Option<&Self> {
        match (self, name) {
            (Self::Array(part) | Self::Map(part), _) => Some(part),
            (Self::Struct(fields), Some(name)) => {
                fields.iter().find(|field| field.0.eq_ignore_ascii_case(name)).map(|field| &field.1)
            }
            _ => None,
        }
    }

    /// Changes its elements, or each field, which comes with its name.
    #[must_use]
    pub fn map_parts(self, change: &dyn Fn(Option<&str>, Self) -> Self) -> Self {
        match self {
            Self::Array(element) => Self::Array(change(None, *element).into()),
            Self::Map(value) => Self::Map(change(None, *value).into()),
            Self::Struct(fields) => {
                Self::Struct(fields.into_iter().map(|(name, part)| (name.clone(), change(Some(&name), part))).collect())
            }
            other => other,
        }
    }

    fn of_ints(names: &[&str]) -> Self {
        Self::Struct(names.iter().map(|name| ((*name).to_owned(), Self::Int)).collect())
    }

    /// Gives it a logical type, if that can have such JSON. `precision` is that of a decimal.
    pub(crate) fn with_connect_type(self, kind: Option<ConnectType>, precision: Option<u32>) -> Self {
        let Some(kind) = kind else { return self };
        let column = match (kind, &self) {
            (ConnectType::Decimal(scale), Self::Bytes) => match (precision, u32::try_from(scale)) {
                (Some(precision), Ok(scale)) if precision >= scale.max(1) => Self::Decimal { precision, scale },
                _ => Self::Json,
            },
            (ConnectType::VariableDecimal, Self::Struct(fields))
                if fields.len() == 2 && fields.contains(&("value".to_owned(), Self::Bytes)) =>
            {
                Self::Json
            }
            (ConnectType::Date, Self::Int | Self::Long) => Self::Date,
            (ConnectType::Time(_), Self::Int | Self::Long) => Self::Time,
            (ConnectType::Timestamp(_), Self::Long | Self::Timestamp) => Self::Timestamp,
            // Many schemas without Connect use these messages, also with only some of their fields.
            (ConnectType::DateFields | ConnectType::TimeFields, Self::Struct(_)) => self.clone(),
            _ => return self,
        };
        Self::Connect(Box::new(ConnectShape { kind, stored: self, column }))
    }
}
