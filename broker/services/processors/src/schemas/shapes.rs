//! The types of SQL for the values of a schema, and the other way round.

use levada_engine::Shape;
use levada_model::{ConnectType, TimeUnit};
use levada_sql::Type;
use levada_sql::limits::{SQL_COLUMNS_MAX, SQL_DEPTH_MAX};

/// The maximum number of digits of a `DECIMAL`.
const DIGITS_MAX: u32 = 28;

/// What no type of SQL can hold is `JSON`.
pub fn type_of(shape: &Shape) -> Type {
    // An expression may wrap the type.
    type_within(shape, SQL_DEPTH_MAX / 2)
}

pub fn shape_of(sql_type: &Type) -> Shape {
    match sql_type {
        Type::Boolean => Shape::Boolean,
        Type::Int => Shape::Int,
        Type::BigInt => Shape::Long,
        Type::Double => Shape::Double,
        &Type::Decimal { precision, scale } => Shape::Decimal { precision: precision.into(), scale: scale.into() },
        Type::String | Type::Null => Shape::String,
        Type::Bytes => Shape::Bytes,
        Type::Date => Shape::Date,
        Type::Time => Shape::Time,
        Type::Timestamp => Shape::Timestamp,
        Type::Json => Shape::Json,
        Type::Array(element) => Shape::Array(shape_of(element).into()),
        Type::Map(value) => Shape::Map(shape_of(value).into()),
        Type::Struct(fields) => Shape::Struct(fields.iter().map(|(name, ty)| (name.clone(), shape_of(ty))).collect()),
    }
}

/// The fields of a record that have a time of Debezium in microseconds or nanoseconds.
pub fn fine_times(shape: &Shape) -> Vec<String> {
    let Shape::Struct(fields) = shape else { return Vec::new() };
    fields.iter().filter(|field| has_fine_time(&field.1)).map(|field| field.0.clone()).collect()
}

fn has_fine_time(shape: &Shape) -> bool {
    match shape {
        Shape::Connect(connect) => {
            matches!(connect.kind, ConnectType::Time(unit) | ConnectType::Timestamp(unit) if unit > TimeUnit::Milliseconds)
        }
        Shape::Array(part) | Shape::Map(part) => has_fine_time(part),
        Shape::Struct(fields) => fields.iter().any(|field| has_fine_time(&field.1)),
        _ => false,
    }
}

fn type_within(shape: &Shape, levels: usize) -> Type {
    match shape {
        Shape::Boolean => Type::Boolean,
        Shape::Int => Type::Int,
        Shape::Long => Type::BigInt,
        Shape::Double => Type::Double,
        &Shape::Decimal { precision: precision @ 1..=DIGITS_MAX, scale } if scale <= precision => {
            Type::Decimal { precision: precision as u8, scale: scale as u8 }
        }
        Shape::String => Type::String,
        Shape::Bytes => Type::Bytes,
        Shape::Timestamp => Type::Timestamp,
        Shape::Date => Type::Date,
        Shape::Time => Type::Time,
        Shape::Array(element) if levels > 0 => Type::Array(type_within(element, levels - 1).into()),
        Shape::Map(value) if levels > 0 => Type::Map(type_within(value, levels - 1).into()),
        Shape::Struct(fields) if levels > 0 && fields.len() <= SQL_COLUMNS_MAX => {
            Type::Struct(fields.iter().map(|(name, shape)| (name.clone(), type_within(shape, levels - 1))).collect())
        }
        Shape::Connect(connect) => type_within(&connect.column, levels),
        _ => Type::Json,
    }
}
