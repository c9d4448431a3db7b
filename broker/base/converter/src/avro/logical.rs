//! The logical types in the text of a schema, and why one has no effect.

use std::f64::consts::LOG10_2;

use levada_model::{ConnectType, Number, json};

use super::document::{Attributes, Json};
use super::types::{Decimal, Type, TypeId};
use crate::error::shorten;
use crate::scalars::write_decimal;
use crate::time::Time;

/// Returns the primitive type of a keyword. An unknown or invalid logical type is ignored, as the specification says.
pub(super) fn primitive(keyword: &str, attributes: &Attributes) -> Option<Type> {
    let time = Time::named(logical_type(attributes), keyword);
    Some(match keyword {
        "null" => Type::Null,
        "boolean" => Type::Boolean,
        "int" => Type::Int(time),
        "long" => Type::Long(time),
        "float" => Type::Float,
        "double" => Type::Double,
        "bytes" => Type::Bytes(decimal(attributes)),
        "string" => Type::String,
        _ => return None,
    })
}

pub(super) fn logical_type(attributes: &Attributes) -> &str {
    attributes.get("logicalType").and_then(Json::as_str).unwrap_or_default()
}

/// Returns the decimal type of a fixed type of the given size.
pub(super) fn decimal_within(attributes: &Attributes, size: u32) -> Option<Decimal> {
    let digits_max = (f64::from(size) * 8.0 - 1.0) * LOG10_2;
    decimal(attributes).filter(|decimal| f64::from(decimal.precision) <= digits_max)
}

/// Returns the warning for a type whose logical type is ignored.
pub(super) fn why_ignored(keyword: &str, attributes: &Attributes) -> Option<String> {
    let logical = logical_type(attributes);
    let size = if keyword == "fixed" { attributes.get("size").and_then(Json::as_count) } else { None };
    let cause = match (logical, keyword, size) {
        ("", ..) => {
            let name =
                attributes.keys().find(|name| name.replace(['_', '-'], "").eq_ignore_ascii_case("logicalType"))?;
            return Some(format!("the attribute {name:?} is ignored: write \"logicalType\", with a name in quotes"));
        }
        ("uuid", "string", _) | ("uuid", _, Some(16)) | ("duration", _, Some(12)) | ("big-decimal", "bytes", _) => {
            return None;
        }
        ("decimal", "bytes" | "fixed", _) if decimal(attributes).is_none() => {
            "it needs a precision of 1 or more, and a scale that is not larger; write both as numbers, without quotes"
        }
        ("decimal", _, Some(size)) if decimal_within(attributes, size).is_none() => "its precision needs a larger size",
        ("decimal", "bytes" | "fixed", _) => return None,
        ("decimal", ..) => "it needs the type bytes or fixed",
        ("big-decimal", ..) => "it needs the type bytes",
        ("uuid", ..) => "it needs the type string, or fixed with the size 16",
        ("duration", ..) => "it needs the type fixed with the size 12",
        _ if Time::named(logical, keyword).is_some() => return None,
        _ if Time::named(logical, "int").is_some() => "it needs the type int",
        _ if Time::named(logical, "long").is_some() => "it needs the type long",
        _ => "Avro has none of this name",
    };
    Some(format!("the logical type {:?} is ignored: {cause}", shorten(logical)))
}

/// Returns the warning for a field that has a logical type beside its type, and not in it.
pub(super) fn why_misplaced(field: &Attributes) -> Option<String> {
    let logical = logical_type(field);
    let branches = match field.get("type")? {
        Json::Array(branches) => &branches[..],
        only => std::slice::from_ref(only),
    };
    if logical.is_empty()
        || branches.iter().any(|branch| matches!(branch, Json::Object(own) if logical_type(own) == logical))
    {
        return None;
    }
    let logical = shorten(logical);
    let keyword = shorten(branches.iter().filter_map(Json::as_str).find(|name| *name != "null").unwrap_or("…"));
    let example = format!(r#"{{"type": {keyword:?}, "logicalType": {logical:?}}}"#);
    Some(format!(
        "the logical type {logical:?} is ignored beside the field's type: write it in the type, as in {example}"
    ))
}

fn decimal(attributes: &Attributes) -> Option<Decimal> {
    let precision = attributes.get("precision")?.as_count()?;
    let scale = attributes.get("scale").map_or(Some(0), Json::as_count)?;
    let is_valid = logical_type(attributes) == "decimal" && precision > 0 && scale <= precision;
    is_valid.then_some(Decimal { precision, scale })
}

/// The logical type that Kafka Connect has named, and the precision of a decimal.
pub(super) fn connect_type(attributes: &Attributes) -> Option<(ConnectType, Option<u32>)> {
    let [scale, precision] =
        ["scale", "connect.decimal.precision"].map(|name| match attributes.get("connect.parameters")? {
            Json::Object(parameters) => parameters.get(name)?.as_str(),
            _ => None,
        });
    Some((
        ConnectType::named(attributes.get("connect.name")?.as_str()?, scale)?,
        precision.and_then(|precision| precision.parse().ok()),
    ))
}

/// The warning for the first decimal in a default that is written with digits. Avro takes each character for one byte
/// of the number.
pub(super) fn misread_default(types: &[Type], id: TypeId, default: &str) -> Option<String> {
    let decimal = match &types[id] {
        Type::Bytes(decimal) => *decimal,
        Type::Fixed(fixed) => fixed.decimal,
        Type::Union(union) => {
            let branch = union.branches.iter().find(|branch| !matches!(types[**branch], Type::Null))?;
            return misread_default(types, *branch, default);
        }
        Type::Array(item) => return json::elements(default).find_map(|part| misread_default(types, *item, part)),
        Type::Map(value) => return json::members(default).find_map(|(_, part)| misread_default(types, *value, part)),
        Type::Record(record) => {
            return json::members(default).find_map(|(name, part)| {
                misread_default(types, record.fields.iter().find(|field| *field.name == *name)?.type_id, part)
            });
        }
        _ => None,
    }?;
    let text = json::string(default).filter(|text| Number::parse(text).is_some())?;
    let mut number = Vec::new();
    write_decimal(text.as_bytes(), decimal.scale.try_into().ok()?, &mut number).ok()?;
    Some(format!(
        r#"the default "{}" means {}, because Avro takes its characters for the bytes of the decimal: for zero, write "\u0000" for each byte"#,
        shorten(&text),
        shorten(&String::from_utf8_lossy(&number))
    ))
}
