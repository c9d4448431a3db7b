//! The shape of a schema's JSON, a schema for a shape, and what the cells of a table need to know beyond the shape.

use std::collections::{HashMap, HashSet};

use levada_model::csv::{Absence, CellKind};
use levada_model::limits::SCHEMA_DEPTH_MAX;

use super::Avro;
use super::types::{Decimal, Record, Type, TypeId};
use crate::error::InvalidSchema;
use crate::names::check_name;
use crate::shape::{NESTED_FIELDS_MAX, Shape};
use crate::time::Time;

struct Expansion<'a> {
    schema: &'a Avro,
    /// The records around the current type, and whether each was found within itself.
    open: Vec<(TypeId, bool)>,
    fields_left: usize,
}

pub(crate) fn shape(schema: &Avro) -> Shape {
    Expansion { schema, open: Vec::new(), fields_left: NESTED_FIELDS_MAX }.shape(schema.root, 0)
}

pub(crate) fn text_for(name: &str, shape: &Shape) -> Result<String, InvalidSchema> {
    type_for(name, shape, &mut HashSet::new()).map_err(InvalidSchema)
}

impl Expansion<'_> {
    fn shape(&mut self, id: TypeId, depth: usize) -> Shape {
        let (kind, precision) = self.schema.connect_types.get(&id).copied().unzip();
        match self.stored_shape(id, depth) {
            // It also has Avro's own logical type, so its JSON is text already.
            Shape::Timestamp => Shape::Timestamp,
            stored => stored.with_connect_type(kind, precision.flatten()),
        }
    }

    fn stored_shape(&mut self, id: TypeId, depth: usize) -> Shape {
        let found = &self.schema.types[id];
        if let Some(Decimal { precision, scale }) = found.decimal() {
            return Shape::Decimal { precision, scale };
        }
        match found {
            Type::Null => Shape::Json,
            Type::Boolean => Shape::Boolean,
            Type::Int(Some(time)) | Type::Long(Some(time)) => match time {
                Time::Date => Shape::Date,
                Time::OfDay(_) => Shape::Time,
                Time::Instant(_) | Time::Local(_) => Shape::Timestamp,
            },
            Type::Int(None) => Shape::Int,
            Type::Long(None) => Shape::Long,
            Type::Float | Type::Double => Shape::Double,
            Type::Bytes(_) | Type::Fixed(_) => Shape::Bytes,
            Type::String | Type::Enum(_) => Shape::String,
            Type::Union(union) => match (&union.branches[..], union.indexes.get("null")) {
                ([only], _) | ([_, only], Some(0)) | ([only, _], Some(1)) => self.shape(*only, depth),
                _ => Shape::Json,
            },
            // Types that use each other by name can be deeper than their text.
            _ if depth == SCHEMA_DEPTH_MAX => Shape::Json,
            Type::Array(items) => Shape::Array(Box::new(self.shape(*items, depth + 1))),
            Type::Map(values) => Shape::Map(Box::new(self.shape(*values, depth + 1))),
            Type::Record(record) => self.record(id, record, depth),
        }
    }

    /// The outermost record always has its fields, because they are the columns.
    fn record(&mut self, id: TypeId, record: &Record, depth: usize) -> Shape {
        if let Some(at) = self.open.iter().position(|(open, _)| *open == id) {
            self.open[at..].iter_mut().for_each(|(_, is_recursive)| *is_recursive = true);
            return Shape::Json;
        }
        if depth > 0 {
            if record.fields.len() > self.fields_left {
                return Shape::Json;
            }
            // Each use of a record copies its names, so a long name counts as several fields.
            let count = record.fields.iter().map(|field| 1 + field.name.len() / 256).sum();
            self.fields_left = self.fields_left.saturating_sub(count);
        }
        self.open.push((id, false));
        let fields = record.fields.iter().map(|field| (field.name.clone(), self.shape(field.type_id, depth + 1)));
        let fields = fields.collect();
        match self.open.pop() {
            Some((_, true)) if depth > 0 => Shape::Json,
            _ => Shape::Struct(fields),
        }
    }
}

/// A nested record is named after its path, so that its name stays when other fields change.
fn type_for(name: &str, shape: &Shape, taken: &mut HashSet<String>) -> Result<String, String> {
    Ok(match shape {
        Shape::Boolean => r#""boolean""#.to_owned(),
        Shape::Int => r#""int""#.to_owned(),
        Shape::Long => r#""long""#.to_owned(),
        Shape::Double => r#""double""#.to_owned(),
        Shape::String | Shape::Json | Shape::Connect(_) => r#""string""#.to_owned(),
        Shape::Bytes => r#""bytes""#.to_owned(),
        Shape::Decimal { precision, scale } => {
            format!(r#"{{"type":"bytes","logicalType":"decimal","precision":{precision},"scale":{scale}}}"#)
        }
        Shape::Timestamp => r#"{"type":"long","logicalType":"timestamp-millis"}"#.to_owned(),
        Shape::Date => r#"{"type":"int","logicalType":"date"}"#.to_owned(),
        Shape::Time => r#"{"type":"int","logicalType":"time-millis"}"#.to_owned(),
        Shape::Array(items) => format!(r#"{{"type":"array","items":["null",{}]}}"#, type_for(name, items, taken)?),
        Shape::Map(values) => format!(r#"{{"type":"map","values":["null",{}]}}"#, type_for(name, values, taken)?),
        Shape::Struct(fields) => {
            name.split('.').try_for_each(|part| check_name("Avro", part))?;
            let mut name = name.to_owned();
            while !taken.insert(name.clone()) {
                name.push('_');
            }
            let mut texts = Vec::new();
            for (field, shape) in fields {
                check_name("Avro", field)?;
                let inner = type_for(&format!("{name}_{field}"), shape, taken)?;
                texts.push(format!(r#"{{"name":"{field}","type":["null",{inner}],"default":null}}"#));
            }
            format!(r#"{{"type":"record","name":"{name}","fields":[{}]}}"#, texts.join(","))
        }
    })
}

/// Returns the absence rule of each field of the outermost record, and its kind if its shape is any JSON. The record
/// may be a branch of a union.
pub(crate) fn cells(schema: &Avro) -> HashMap<&str, (Absence, CellKind)> {
    let mut cells = HashMap::new();
    for root in branches(schema, &schema.types[schema.root]) {
        let Type::Record(record) = root else { continue };
        for field in &record.fields {
            let types = branches(schema, &schema.types[field.type_id]);
            let absence = match &field.default {
                _ if types.iter().any(|branch| matches!(branch, Type::Null)) => Absence::Null,
                Some(_) => Absence::Omitted,
                None => Absence::Forbidden,
            };
            cells.insert(field.name.as_str(), (absence, kind_of(&types)));
        }
    }
    cells
}

/// Returns the branches of a union. Any other type is its own only branch.
fn branches<'a>(schema: &'a Avro, of: &'a Type) -> Vec<&'a Type> {
    match of {
        Type::Union(union) => union.branches.iter().map(|id| &schema.types[*id]).collect(),
        only => vec![only],
    }
}

fn kind_of(types: &[&Type]) -> CellKind {
    if !types.iter().any(|branch| matches!(branch, Type::String)) {
        return CellKind::Guessed;
    }
    let fractions =
        types.iter().any(|branch| matches!(branch, Type::Float | Type::Double) || branch.decimal().is_some());
    let integers = fractions || types.iter().any(|branch| matches!(branch, Type::Int(_) | Type::Long(_)));
    CellKind::TextOr { integers, fractions, booleans: types.iter().any(|branch| matches!(branch, Type::Boolean)) }
}
