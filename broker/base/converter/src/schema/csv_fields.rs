//! What a schema says about the cells of a table whose rows it encodes. Not here: reading the table
//! (`levada_input_formats`).

use std::collections::HashMap;

use levada_model::WireFormat;
use levada_model::csv::{Absence, CellKind, CsvField, CsvSchema};

use super::{Compiled, Schema};
use crate::avro;
use crate::shape::Shape;
use crate::types::Message;

impl Schema {
    /// What it says about the columns of a table. In a topic with the legacy format, a row that is stored without this
    /// knowledge keeps its names and the text of its key.
    pub fn csv_schema(&self, message: Message, wire: WireFormat) -> CsvSchema {
        let is_legacy = wire == WireFormat::Legacy;
        let mut schema = CsvSchema::default();
        let mut cells = HashMap::new();
        match &self.compiled {
            Compiled::Avro(avro) => cells = avro::cells(avro),
            Compiled::Protobuf(_) => {}
            Compiled::Json(json) => {
                cells = json.cells();
                schema.others = json.other_cells();
                schema.has_exact_names = is_legacy && !json.is_closed();
            }
        }
        match self.shape(message) {
            Shape::Struct(fields) => {
                for (name, shape) in fields {
                    let (absence, mixed) = cells.get(name.as_str()).copied().unwrap_or_default();
                    let kind = match kind_of(&shape) {
                        CellKind::Guessed => mixed,
                        // Protobuf takes a number in a string too.
                        CellKind::Integer | CellKind::Number if is_legacy && self.protobuf().is_some() => {
                            CellKind::Guessed
                        }
                        kind => kind,
                    };
                    schema.fields.push(CsvField { name, kind, absence });
                }
            }
            Shape::Map(values) if kind_of(&values) != CellKind::Guessed => schema.others = kind_of(&values),
            _ => {}
        }
        let json_named = self.json_named_fields(message, &schema.fields);
        schema.fields.extend(json_named);
        schema
    }

    /// The fields of Protobuf that have a `json_name` of their own, by that name.
    fn json_named_fields(&self, message: Message, fields: &[CsvField]) -> Vec<CsvField> {
        let kinds: HashMap<_, _> = fields.iter().map(|field| (field.name.as_str(), field.kind)).collect();
        let names = self.protobuf().into_iter().flat_map(|protobuf| protobuf.json_names(message));
        let own = names.filter(|(json_name, name)| !name.replace('_', "").eq_ignore_ascii_case(json_name));
        own.filter_map(|(json_name, name)| {
            Some(CsvField { name: json_name.to_owned(), kind: *kinds.get(name)?, absence: Absence::Null })
        })
        .collect()
    }
}

fn kind_of(shape: &Shape) -> CellKind {
    match shape {
        Shape::String | Shape::Bytes => CellKind::Text,
        Shape::Int | Shape::Long => CellKind::Integer,
        // A time may be a number, whose unit the encoder checks. Any other text stays a string.
        Shape::Double | Shape::Decimal { .. } | Shape::Timestamp | Shape::Date | Shape::Time => CellKind::Number,
        Shape::Boolean => CellKind::Boolean,
        Shape::Array(_) | Shape::Map(_) | Shape::Struct(_) => CellKind::Nested,
        _ => CellKind::Guessed,
    }
}
