//! Converts a message to the shape of its JSON, and a shape to the text of a schema.

use std::collections::{BTreeSet, HashSet};

use levada_model::ConnectType;
use levada_model::limits::SCHEMA_DEPTH_MAX;
use prost_reflect::prost_types::field_descriptor_proto::Type;

use super::printer::{camel_case, option_name};
use super::types::{Count, Field, Form, Types};
use crate::error::{InvalidSchema, shorten};
use crate::names::{check_name, is_identifier, split_name};
use crate::shape::{NESTED_FIELDS_MAX, Shape};

struct Expansion<'a> {
    types: &'a Types,
    /// The messages around the current field.
    path: Vec<usize>,
    fields_left: usize,
}

struct Generator<'a> {
    package: &'a str,
    imports: BTreeSet<&'static str>,
}

pub(super) fn shape(types: &Types, message: usize) -> Shape {
    Expansion { types, path: Vec::new(), fields_left: NESTED_FIELDS_MAX }.object(message)
}

pub(super) fn text_for(name: &str, shape: &Shape) -> Result<String, InvalidSchema> {
    let Shape::Struct(fields) = shape else {
        return Err(InvalidSchema("a Protobuf record is a message: put the value into a struct".to_owned()));
    };
    name.split('.').try_for_each(|part| check_name("Protobuf", part)).map_err(InvalidSchema)?;
    let (package, name) = split_name(name);
    let mut generator = Generator { package, imports: BTreeSet::new() };
    let message = generator.message(name, fields, "")?;
    let package = if package.is_empty() { String::new() } else { format!("package {package};\n") };
    let imports: String = generator.imports.iter().map(|file| format!("import \"{file}.proto\";\n")).collect();
    let gap = if imports.is_empty() { "" } else { "\n" };
    Ok(format!("syntax = \"proto3\";\n{package}\n{imports}{gap}{message}"))
}

impl Expansion<'_> {
    fn object(&mut self, id: usize) -> Shape {
        self.path.push(id);
        let fields =
            self.types.messages[id].fields.iter().map(|field| (field.name.clone(), self.field(field))).collect();
        self.path.pop();
        Shape::Struct(fields)
    }

    fn field(&mut self, field: &Field) -> Shape {
        match field.count {
            Count::Repeated => Shape::Array(Box::new(self.value(field))),
            Count::Map => Shape::Map(Box::new(self.value(&self.types.messages[field.target].fields[1]))),
            _ => self.value(field),
        }
    }

    fn value(&mut self, field: &Field) -> Shape {
        match field.kind {
            Type::Bool => Shape::Boolean,
            Type::Int32 | Type::Sint32 | Type::Sfixed32 => Shape::Int,
            Type::Int64 | Type::Sint64 | Type::Sfixed64 | Type::Uint32 | Type::Fixed32 => Shape::Long,
            Type::Uint64 | Type::Fixed64 => Shape::Decimal { precision: 20, scale: 0 },
            Type::Double | Type::Float => Shape::Double,
            Type::String | Type::Enum => Shape::String,
            Type::Bytes => Shape::Bytes,
            Type::Message | Type::Group => self.message(field),
        }
    }

    fn message(&mut self, field: &Field) -> Shape {
        let message = &self.types.messages[field.target];
        match (message.form, field.digits) {
            (Form::Wrapper, _) if !message.fields[0].has_message() => self.value(&message.fields[0]),
            (Form::Timestamp, _) => Shape::Timestamp,
            (Form::Duration | Form::FieldMask, _) => Shape::String,
            (Form::Decimal, Some((precision, scale))) if u32::try_from(scale).is_ok_and(|scale| scale <= precision) => {
                Shape::Decimal { precision, scale: scale as u32 }
            }
            (Form::Object, _) if self.may_expand(field.target) => {
                self.object(field.target).with_connect_type(ConnectType::of_message(&message.name), None)
            }
            _ => Shape::Json,
        }
    }

    /// Counts the fields of this nested message, unless it is recursive or beyond a limit.
    fn may_expand(&mut self, id: usize) -> bool {
        let fields = &self.types.messages[id].fields;
        if self.path.contains(&id) || self.path.len() >= SCHEMA_DEPTH_MAX || fields.len() > self.fields_left {
            return false;
        }
        self.fields_left -= fields.len();
        true
    }
}

impl Generator<'_> {
    /// Fields are numbered in their order. The types of structs come before the fields, so that all serializers agree
    /// on their message indexes.
    fn message(&mut self, name: &str, fields: &[(String, Shape)], indent: &str) -> Result<String, InvalidSchema> {
        let inner = format!("{indent}  ");
        let mut taken: HashSet<_> = fields.iter().map(|(name, _)| name.clone()).collect();
        let mut nested = String::new();
        let mut lines = String::new();
        for (number, (field, shape)) in (1..).zip(fields) {
            check_name("Protobuf", field).map_err(InvalidSchema)?;
            let value = if let Shape::Array(value) | Shape::Map(value) = shape { value } else { shape };
            let mut options = String::new();
            let kind = match value {
                Shape::Boolean => "bool",
                Shape::Int => "int32",
                Shape::Long => "int64",
                Shape::Double => "double",
                Shape::Connect(connect) if connect.kind == ConnectType::DateFields => {
                    self.imports.insert("google/type/date");
                    ".google.type.Date"
                }
                Shape::Connect(connect) if connect.kind == ConnectType::TimeFields => {
                    self.imports.insert("google/type/timeofday");
                    ".google.type.TimeOfDay"
                }
                Shape::String | Shape::Date | Shape::Time | Shape::Json | Shape::Connect(_) => "string",
                Shape::Bytes => "bytes",
                Shape::Timestamp => {
                    self.imports.insert("google/protobuf/timestamp");
                    ".google.protobuf.Timestamp"
                }
                Shape::Decimal { precision, scale } => {
                    self.imports.extend(["confluent/meta", "confluent/type/decimal"]);
                    options = self.decimal_options(*precision, *scale);
                    ".confluent.type.Decimal"
                }
                Shape::Struct(fields) => {
                    let name = name_of_nested(field, &mut taken);
                    nested += &self.message(&name, fields, &inner)?;
                    &name.clone()
                }
                Shape::Array(_) | Shape::Map(_) => {
                    let rule = "Protobuf has no array or map directly in another one: put the inner one into a struct";
                    return Err(InvalidSchema(format!("at the field {}: {rule}", shorten(field))));
                }
            };
            let kind = match shape {
                Shape::Array(_) => format!("repeated {kind}"),
                Shape::Map(_) => format!("map<string, {kind}>"),
                Shape::Struct(_) | Shape::Timestamp | Shape::Decimal { .. } | Shape::Connect(_) => kind.to_owned(),
                _ => format!("optional {kind}"),
            };
            lines += &format!("{inner}{kind} {field} = {number}{options};\n");
        }
        Ok(format!("{indent}message {name} {{\n{nested}{lines}{indent}}}\n"))
    }

    fn decimal_options(&self, precision: u32, scale: u32) -> String {
        let params = format!(r#"{{ key: "precision", value: "{precision}" }}, {{ key: "scale", value: "{scale}" }}"#);
        format!(" [{} = {{ params: [{params}] }}]", option_name("confluent.field_meta", self.package))
    }
}

/// A free name for the message of this field. The compiler names the entries of maps `…Entry`.
fn name_of_nested(field: &str, taken: &mut HashSet<String>) -> String {
    let mut name = camel_case(&format!("_{field}"));
    while !is_identifier(&name) || name.ends_with("Entry") || !taken.insert(name.clone()) {
        name = format!("T{name}_");
    }
    name
}
