//! The type of decoded JSON, from which SQL and tables make their columns.

use levada_model::ConnectType;

/// The type of a value. Every value may also be null, or absent.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Shape {
    /// True or false.
    Boolean,
    /// An integer with 32 bits.
    Int,
    /// An integer with 64 bits.
    Long,
    /// A floating-point number. NaN and the infinities are strings.
    Double,
    /// An exact number.
    Decimal {
        /// Most digits.
        precision: u32,
        /// The digits after the point.
        scale: u32,
    },
    /// Text, also the symbol of an enum.
    String,
    /// Base64.
    Bytes,
    /// A time as in RFC 3339.
    Timestamp,
    /// A date as in RFC 3339.
    Date,
    /// A time of the day as in RFC 3339, without an offset.
    Time,
    /// An array.
    Array(Box<Shape>),
    /// An object with any names.
    Map(Box<Shape>),
    /// An object with these fields.
    Struct(Vec<(String, Shape)>),
    /// Any JSON: a recursive type, a union of several types, or the parts of a schema that are too many to expand.
    Json,
    /// A logical type of Kafka Connect. Only [`Schema::connect_shape`](crate::Schema::connect_shape) has such parts.
    Connect(Box<ConnectShape>),
}

/// A value whose JSON is not what it means.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct ConnectShape {
    /// What it means.
    pub kind: ConnectType,
    /// The type of its decoded JSON.
    pub stored: Shape,
    /// The type of a column that a schema gives it.
    pub column: Shape,
}

/// Most nested fields of one shape. A small schema can use a type that uses another one twice, and so on.
pub(crate) const NESTED_FIELDS_MAX: usize = 10_000;

impl Shape {
    /// The same with the type of its decoded JSON for each logical type of Connect.
    #[must_use]
    pub fn into_stored(self) -> Self {
        match self {
            Self::Connect(connect) => connect.stored.into_stored(),
            Self::Array(element) => Self::Array(element.into_stored().into()),
            Self::Map(value) => Self::Map(value.into_stored().into()),
            Self::Struct(fields) => {
                Self::Struct(fields.into_iter().map(|(name, it)| (name, it.into_stored())).collect())
            }
            other => other,
        }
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
