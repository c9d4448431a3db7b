//! Proposes a schema for sample values. Only a user applies it: one odd record would otherwise fix a type for ever.

use std::collections::BTreeMap;

use levada_model::limits::{ECHO_CHARS_MAX, TABLE_COLUMNS_MAX, TABLE_SCHEMA_BYTES_MAX};
use levada_model::{ColumnType, TableColumn, TableSchema, json};
use serde_json::Value;

use crate::conversion::{double, scan_object, time};

/// An upper bound for the bytes of a property in a schema beside its name, and of a schema without properties.
const PROPERTY_BYTES: usize = 42;
const LEFT_OUT_MAX: usize = 20;
/// Usual words in the names of amounts.
const NO_IDS: [&str; 14] = [
    "acid", "aid", "bid", "fluid", "grid", "humid", "hybrid", "invalid", "lipid", "liquid", "mid", "solid", "valid",
    "void",
];

/// Collects the members of values.
#[derive(Default)]
pub struct Inference {
    /// The columns that the topic's table has now.
    present: TableSchema,
    /// The fields seen so far, by their names in lower case.
    members: BTreeMap<String, Seen>,
    schema_bytes: usize,
    objects: usize,
    others: usize,
    left_out: Vec<String>,
}

/// The values of one member.
struct Seen {
    name: String,
    /// The narrowest type for them; none while all were null.
    kind: Option<ColumnType>,
    /// Whether a double would lose a digit of one of the numbers.
    has_long_number: bool,
}

#[derive(Debug)]
pub struct Inferred {
    /// A schema that each object fits.
    pub schema: TableSchema,
    /// The values that were JSON objects.
    pub objects: usize,
    /// The number of values that are not objects.
    pub others: usize,
    /// Why members have no column, for the first 20 of them.
    pub left_out: Vec<String>,
}

impl Inference {
    /// Begins with the columns that a table has. Each keeps its type if that type accepts the values.
    pub fn new(present: TableSchema) -> Self {
        Self { present, ..Self::default() }
    }

    /// Adds the value of a record.
    pub fn add(&mut self, value: &[u8]) {
        let Ok(object) = scan_object(value, &mut |_| ()) else {
            self.others += 1;
            return;
        };
        self.objects += 1;
        for (name, member) in json::members(object) {
            if let Err(cause) = self.add_member(&name, member) {
                let line = format!("{:?} has no column: {cause}", format!("{name:.ECHO_CHARS_MAX$}"));
                if self.left_out.len() < LEFT_OUT_MAX && !self.left_out.contains(&line) {
                    self.left_out.push(line);
                }
            }
        }
    }

    /// The schema for all values.
    pub fn finish(self) -> Inferred {
        let columns = self.members.into_values().map(|seen| seen.into_column(&self.present));
        let schema = TableSchema::new(columns.collect()).expect("the names and their number were checked");
        Inferred { schema, objects: self.objects, others: self.others, left_out: self.left_out }
    }

    fn add_member(&mut self, name: &str, member: &str) -> Result<(), &'static str> {
        let lowercase = name.to_lowercase();
        if !self.members.contains_key(&lowercase) {
            self.present
                .check_name(name)
                .map_err(|_| "its name is empty, or is reserved for the broker or for Iceberg")?;
            let bytes = self.schema_bytes + Value::from(name).to_string().len() + PROPERTY_BYTES;
            if self.members.len() == TABLE_COLUMNS_MAX || bytes + PROPERTY_BYTES > TABLE_SCHEMA_BYTES_MAX {
                return Err("the schema is full");
            }
            self.schema_bytes = bytes;
        }
        let new = Seen { name: name.to_owned(), kind: None, has_long_number: false };
        let seen = self.members.entry(lowercase).or_insert(new);
        // The writer also gives a member in another case to this column.
        seen.kind = seen.kind.into_iter().chain(type_of(member)).reduce(ColumnType::widen);
        seen.has_long_number |= double(member).is_ok_and(|(_, is_exact)| !is_exact);
        if seen.name == name { Ok(()) } else { Err("another name differs from it only in case") }
    }
}

impl Seen {
    fn into_column(self, present: &TableSchema) -> TableColumn {
        if let Some(column) = present.column(&self.name)
            && self.kind.is_none_or(|kind| takes(column.kind, kind))
        {
            return column.clone();
        }
        let kind = match self.kind {
            // Iceberg cannot widen an integer to a double, and the next price may have a fraction.
            Some(ColumnType::Integer) if !is_id(&self.name) && !self.has_long_number => ColumnType::Number,
            kind => kind.unwrap_or(ColumnType::Json),
        };
        TableColumn { name: self.name, kind }
    }
}

/// Whether a column that the table has takes values of this type.
fn takes(column: ColumnType, kind: ColumnType) -> bool {
    column.widen(kind) == column
        || matches!((column, kind), (ColumnType::Decimal { .. }, ColumnType::Integer | ColumnType::Number))
}

/// Returns the column type for a JSON value, or `None` for null.
fn type_of(member: &str) -> Option<ColumnType> {
    Some(match (member, json::string(member)) {
        ("null", _) => return None,
        ("true" | "false", _) => ColumnType::Boolean,
        // A date without a time of day stays text.
        (_, Some(text)) if text.contains(':') && time(&text, &mut None).is_ok() => ColumnType::DateTime,
        (_, Some(_)) => ColumnType::String,
        // `1.0` is a sign that other values have fractions.
        _ if member.parse::<i64>().is_ok() => ColumnType::Integer,
        _ if double(member).is_ok() => ColumnType::Number,
        _ => ColumnType::Json,
    })
}

/// Whether a word of the name is "id" or ends with it, as in `ID`, `order_id`, `idOrder` and `userid`, and not in
/// `amountPaid`.
fn is_id(name: &str) -> bool {
    let mut words = String::new();
    let mut before = ' ';
    for char in name.chars() {
        if before.is_lowercase() && char.is_uppercase() {
            words.push(' ');
        }
        words.extend(char.to_lowercase());
        before = char;
    }
    let mut words = words.split(|char: char| !char.is_alphabetic());
    words.any(|word| word.ends_with("id") && !word.ends_with("paid") && !NO_IDS.contains(&word))
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    fn infer(values: &[&str]) -> Inferred {
        let mut inference = Inference::default();
        values.iter().for_each(|value| inference.add(value.as_bytes()));
        inference.finish()
    }

    #[test]
    fn a_column_gets_a_type_for_all_its_values() {
        for (first, second, kind) in [
            ("1", "null", ColumnType::Number),
            ("1", "9007199254740993", ColumnType::Integer),
            ("1", "2.0", ColumnType::Number),
            ("null", "99999999999999999999", ColumnType::Number),
            ("true", "false", ColumnType::Boolean),
            (r#""2026-01-01T00:00:05Z""#, r#""9999-12-31 23:59""#, ColumnType::DateTime),
            (r#""2026-01-01T00:00:05Z""#, r#""2026-01-01""#, ColumnType::String),
            ("1", r#""1""#, ColumnType::Json),
            ("[]", "{}", ColumnType::Json),
            ("null", "null", ColumnType::Json),
        ] {
            let inferred = infer(&[&format!(r#"{{"a":{first}}}"#), &format!(r#"{{"a":{second}}}"#)]);
            assert_eq!(inferred.schema.columns(), [TableColumn { name: "a".to_owned(), kind }], "{first} {second}");
        }
    }

    #[test]
    fn only_ids_are_integers() {
        let ids = [
            "id", "ID", "_id", "order_id", "ORDER-ID", "id_order", "orderId", "OrderID", "idOrder", "id2", "USERID",
            "uid",
        ];
        let others = ["paid", "AMOUNTPAID", "maxBid", "grid_power", "idle", "width", "price"];
        for (names, kind) in [(&ids[..], ColumnType::Integer), (&others, ColumnType::Number)] {
            for name in names {
                assert_eq!(infer(&[&json!({ *name: 20 }).to_string()]).schema.columns()[0].kind, kind, "{name}");
            }
        }
    }

    #[test]
    fn a_column_of_the_table_keeps_its_name_and_type_while_its_values_fit() {
        let integer = json!({"type": "integer"});
        let number = json!({"type": "number"});
        let mut properties = json!({"N": integer, "id": number, "empty": integer, "_pos": integer, "price": integer});
        let mut inference = Inference::new(TableSchema::parse(&json!({ "properties": properties })).expect("valid"));
        inference.add(br#"{"n":1,"id":2,"empty":null,"_pos":3,"price":4.5}"#);
        properties["price"] = number;
        assert_eq!(inference.finish().schema.to_json()["properties"], properties);
    }

    #[test]
    fn odd_values_and_names_are_reported_and_leave_a_valid_schema() {
        let inferred = infer(&[r#"{"a":1,"A":2,"record_id":3,"_deleted":true}"#, r#"{"A":2}"#, r#"{"cut":1,"#, "[1]"]);
        assert_eq!(inferred.schema.to_json()["properties"], json!({"a": {"type": "number"}}));
        assert_eq!((inferred.objects, inferred.others, inferred.left_out.len()), (2, 2, 3));

        for width in [1, 200] {
            let members: Vec<_> = (0..1_100).map(|index| format!(r#""{index:<width$}":"2026-01-01T00:00Z""#)).collect();
            let inferred = infer(&[&format!("{{{}}}", members.join(","))]);
            assert!(TableSchema::parse(&inferred.schema.to_json()).is_ok());
            assert_eq!(inferred.left_out.len(), LEFT_OUT_MAX);
        }
    }
}
