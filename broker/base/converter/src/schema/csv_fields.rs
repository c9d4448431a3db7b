//! What a schema says about the cells of a table whose rows it encodes. Not here: reading the table (`levada_input_formats`).

use levada_model::csv::{CellKind, CsvField};

use super::{Compiled, Schema};
use crate::avro;
use crate::shape::Shape;
use crate::types::Message;

impl Schema {
    /// The fields of its values; none if they are no objects.
    #[must_use]
    pub fn csv_fields(&self, message: Message) -> Vec<CsvField> {
        let Shape::Struct(fields) = self.shape(message) else { return Vec::new() };
        let absences = match &self.compiled {
            Compiled::Avro(avro) => avro::absences(avro),
            // Null is an absent field.
            Compiled::Protobuf(_) => Default::default(),
            Compiled::Json(json) => json.absences(),
        };
        let fields = fields.into_iter().map(|(name, shape)| {
            let absence = absences.get(name.as_str()).copied().unwrap_or_default();
            CsvField { name, kind: kind_of(&shape), absence }
        });
        fields.collect()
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
