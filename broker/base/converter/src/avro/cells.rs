//! What the cells of a table need to know of the outermost record, beyond its shape.

use std::collections::HashMap;

use levada_model::csv::{Absence, CellKind};

use super::Avro;
use super::types::Type;

/// Returns each field's absence rule, and its kind if its shape is any JSON. The record may be a branch of a union.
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
