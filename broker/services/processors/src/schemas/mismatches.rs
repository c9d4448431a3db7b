//! Which columns cannot be read from the values of a type. The dry run of a schema and the warnings about its versions
//! use it.

use levada_sql::Type;
use levada_sql::syntax::Name;

/// A column, or a field in one, that the values do not give.
#[derive(Clone, PartialEq)]
pub struct FieldMismatch {
    /// Such as `place->city`.
    pub path: String,
    /// The types of the field and of the column; none if there is no such field.
    pub types: Option<[Type; 2]>,
}

/// The fields of the type `columns` that do not fit.
pub fn mismatches(columns: &Type, values: &Type) -> Vec<FieldMismatch> {
    let mut found = Vec::new();
    compare_column("", columns, values, &mut found);
    found
}

/// Adds the mismatches of a column, or of a field in the column `parent`, that is read from a field of `record`.
pub fn compare_field(parent: &str, name: &Name, column: &Type, record: &Type, found: &mut Vec<FieldMismatch>) {
    let path = if parent.is_empty() { name.text.clone() } else { format!("{parent}->{}", name.text) };
    match record {
        Type::Json => {}
        Type::Map(field) => compare_column(&path, column, field, found),
        Type::Struct(fields) if let Some(field) = find_field(fields, &name.text, name.is_quoted) => {
            compare_column(&path, column, field, found);
        }
        _ => found.push(FieldMismatch { path, types: None }),
    }
}

/// Adds the mismatches of a column that is read from values of the type `field`.
pub fn compare_column(path: &str, column: &Type, field: &Type, found: &mut Vec<FieldMismatch>) {
    match (column, field) {
        (Type::Array(column), Type::Array(field)) | (Type::Map(column), Type::Map(field)) => {
            compare_column(path, column, field, found);
        }
        (Type::Struct(columns), Type::Struct(_) | Type::Map(_)) => {
            for (name, column) in columns.iter() {
                compare_field(path, &Name { is_quoted: false, ..Name::exact(name) }, column, field, found);
            }
        }
        _ if takes(column, field) => {}
        _ => found.push(FieldMismatch { path: path.to_owned(), types: Some([field.clone(), column.clone()]) }),
    }
}

pub fn find_field<'a, T>(fields: &'a [(String, T)], name: &str, is_exact: bool) -> Option<&'a T> {
    let name = Name { is_quoted: is_exact, ..Name::exact(name) };
    Some(&fields[name.find(fields.iter().map(|field| &*field.0)).ok()??].1)
}

/// Whether a column can hold all values of a field. A string would have the base64 of bytes.
fn takes(column: &Type, field: &Type) -> bool {
    match (column, field) {
        (Type::String, Type::Bytes) => false,
        (Type::Json | Type::String, _)
        | (Type::BigInt | Type::Date | Type::Time, Type::Int)
        | (Type::BigInt, Type::Decimal { precision: ..=18, scale: 0 })
        | (Type::Timestamp, Type::BigInt | Type::Date) => true,
        (Type::Double, _) => field.is_number(),
        (Type::Decimal { .. }, _) => {
            column.digits().zip(field.digits()).is_some_and(|(own, other)| own.0 >= other.0 && own.1 >= other.1)
        }
        _ => column == field,
    }
}
