//! The logical types of Kafka Connect and Debezium, by the names that their converters write in each format. Not here: where a
//! format has that name, and how the values are converted (`levada_converter` for schemas, `levada_sql` for JSON with a `payload`).

use crate::TimeUnit::{self, Microseconds, Milliseconds, Nanoseconds};

/// A type whose values are not what their JSON seems.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum ConnectType {
    /// The bytes of an integer in two's complement, with this scale.
    Decimal(i16),
    /// An object with `scale`, and such bytes as `value`.
    VariableDecimal,
    /// Days since 1970.
    Date,
    /// A number since midnight.
    Time(TimeUnit),
    /// A number since 1970.
    Timestamp(TimeUnit),
    /// An object with `year`, `month` and `day`.
    DateFields,
    /// An object with `hours`, `minutes`, `seconds` and `nanos`.
    TimeFields,
}

impl ConnectType {
    /// The name of Connect's decimal.
    pub const DECIMAL: &str = "org.apache.kafka.connect.data.Decimal";

    /// The type with this name. `scale` is the parameter of that name, which a decimal needs.
    pub fn named(name: &str, scale: Option<&str>) -> Option<Self> {
        Some(match name {
            Self::DECIMAL => Self::Decimal(scale?.parse().ok()?),
            "io.debezium.data.VariableScaleDecimal" => Self::VariableDecimal,
            "io.debezium.time.Date" | "org.apache.kafka.connect.data.Date" => Self::Date,
            "io.debezium.time.Time" | "org.apache.kafka.connect.data.Time" => Self::Time(Milliseconds),
            "io.debezium.time.MicroTime" => Self::Time(Microseconds),
            "io.debezium.time.NanoTime" => Self::Time(Nanoseconds),
            "io.debezium.time.Timestamp" | "org.apache.kafka.connect.data.Timestamp" => Self::Timestamp(Milliseconds),
            "io.debezium.time.MicroTimestamp" => Self::Timestamp(Microseconds),
            "io.debezium.time.NanoTimestamp" => Self::Timestamp(Nanoseconds),
            _ => return None,
        })
    }

    /// The type for which the converter of Protobuf writes the message with this full name. It drops the names of other types.
    pub fn of_message(name: &str) -> Option<Self> {
        match name {
            "google.type.Date" => Some(Self::DateFields),
            "google.type.TimeOfDay" => Some(Self::TimeFields),
            _ if name.rsplit('.').next() == Some("VariableScaleDecimal") => Some(Self::VariableDecimal),
            _ => None,
        }
    }
}
