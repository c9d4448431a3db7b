//! The format `KAFKA`: one column, as the serializers of Kafka's Java client write it. Numbers are big-endian.

use crate::cast::expected;
use crate::error::SqlError;
use crate::time_units::Doubts;
use crate::types::Type;
use crate::value::{Failure, Value};

/// Checks the columns of a `part`, which is the key or the value.
pub(super) fn check(columns: &[(String, Type)], part: &str) -> Result<(), SqlError> {
    let detail = match columns {
        [(_, Type::Int | Type::BigInt | Type::Double | Type::String | Type::Bytes | Type::Timestamp)] => return Ok(()),
        [(name, ty)] => {
            format!("{name} is {ty}, but the format KAFKA has only INT, BIGINT, DOUBLE, STRING, BYTES and TIMESTAMP")
        }
        _ => {
            format!("the {part} has {} columns, but the format KAFKA has one: choose JSON or DELIMITED", columns.len())
        }
    };
    Err(super::invalid(detail))
}

pub(crate) fn read<'a>(bytes: &'a [u8], ty: &Type, doubts: &mut Doubts<'_>) -> Result<Value<'a>, Failure> {
    match (ty, <[u8; 4]>::try_from(bytes), <[u8; 8]>::try_from(bytes)) {
        (Type::Bytes, ..) => Ok(Value::Bytes(bytes.into())),
        (Type::String, ..) => str::from_utf8(bytes).map(|text| Value::String(text.into())).map_err(|_| expected(ty)),
        (Type::Int, Ok(bytes), _) => Ok(Value::Int(i32::from_be_bytes(bytes).into())),
        (Type::Int, ..) => Err(Failure::Invalid("expected the 4 bytes of a Java int")),
        (Type::Double, _, Ok(bytes)) => Value::double(f64::from_be_bytes(bytes)),
        (Type::Timestamp, _, Ok(bytes)) => doubts.time_of_integer(i64::from_be_bytes(bytes), ty),
        (_, _, Ok(bytes)) => Ok(Value::Int(i64::from_be_bytes(bytes))),
        _ => Err(Failure::Invalid("expected the 8 bytes of a Java long or double")),
    }
}

/// Writes a value of a type that [`check`] has accepted.
pub(super) fn write(value: &Value<'_>, ty: &Type, out: &mut Vec<u8>) {
    match value {
        Value::Int(number) if *ty == Type::Int => out.extend_from_slice(&number.to_be_bytes()[4..]),
        Value::Int(number) | Value::Timestamp(number, _) => out.extend_from_slice(&number.to_be_bytes()),
        Value::Double(number) => out.extend_from_slice(&number.to_be_bytes()),
        Value::String(text) => out.extend_from_slice(text.as_bytes()),
        Value::Bytes(bytes) => out.extend_from_slice(bytes),
        _ => (),
    }
}
