//! How the fields of the outermost record can be without a value.

use std::collections::HashMap;

use levada_model::csv::Absence;

use super::Avro;
use super::types::Type;

/// By the name of the field. The record may be a branch of a union.
pub(crate) fn absences(schema: &Avro) -> HashMap<&str, Absence> {
    let roots = match &schema.types[schema.root] {
        Type::Union(union) => &union.branches[..],
        _ => std::slice::from_ref(&schema.root),
    };
    let mut absences = HashMap::new();
    for root in roots {
        let Type::Record(record) = &schema.types[*root] else { continue };
        for field in &record.fields {
            let absence = match &schema.types[field.type_id] {
                Type::Null => Absence::Null,
                Type::Union(union) if union.indexes.contains_key("null") => Absence::Null,
                _ if field.default.is_some() => Absence::Omitted,
                _ => Absence::Forbidden,
            };
            absences.insert(field.name.as_str(), absence);
        }
    }
    absences
}
