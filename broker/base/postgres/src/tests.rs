//! Tests without PostgreSQL: the parsers, and sessions with a scripted server. `.ci/postgres` runs the SQL on real
//! servers.

mod continuations;
mod findings;
mod mutations;
mod rows;
mod server;
mod sessions;
mod urls;

use serde_json::{Value, json};

use crate::Description;
use crate::tables::CatalogTable;

/// A message with its type and length.
fn message(tag: u8, body: &[u8]) -> Vec<u8> {
    [&[tag][..], &(body.len() as u32 + 4).to_be_bytes(), body].concat()
}

/// A tuple of `pgoutput`. `\N` is NULL, and `\U` is an unchanged value.
fn tuple(kind: u8, values: &[&str]) -> Vec<u8> {
    let mut bytes = vec![kind, 0, values.len() as u8];
    for value in values {
        match *value {
            "\\N" => bytes.push(b'n'),
            "\\U" => bytes.push(b'u'),
            _ => bytes.extend([b"t", &(value.len() as u32).to_be_bytes()[..], value.as_bytes()].concat()),
        }
    }
    bytes
}

/// A change of the table 7.
fn change(tag: u8, tuples: &[Vec<u8>]) -> Vec<u8> {
    [vec![tag, 0, 0, 0, 7], tuples.concat()].concat()
}

/// The message of the stream that has a change.
fn xlog_data(change: &[u8]) -> Vec<u8> {
    message(b'd', &[&b"w"[..], &[0; 24], change].concat())
}

/// What the catalog says of a table `orders` with the columns `a`, `b`, … The first one is its key. A negative type is
/// an array.
fn catalog_table(types: &[i64]) -> Value {
    let columns = types.iter().zip('a'..).zip(1..).map(|((id, name), number)| {
        let ids = if *id < 0 { vec![1, -id] } else { vec![*id] };
        let types =
            ids.iter().map(|id| json!({"id": id, "name": "t", "is_domain": false, "modifier": -1, "delimiter": 44}));
        json!({
            "number": number, "name": name, "modifier": -1, "dimensions": 0, "generated": "", "is_not_null": true,
            "may_read": true, "is_partition_key": false, "types": types.collect::<Vec<_>>(),
        })
    });
    json!({
        "id": 7, "schema": "public", "name": "orders", "identity": "d", "role": "app", "may_use_schema": true,
        "has_policies": false, "is_partitioned": false, "is_via_root": false, "columns": columns.collect::<Vec<_>>(),
        "indexes": [{"name": "pk", "is_primary": true, "is_identity": false, "is_immediate": true, "columns": [1]}],
        "partitions": [], "version": "1",
        "storage": {
            "history": "1", "column_count": types.len(), "files": ["7 7"], "key_constraint": 9, "key_file": 8,
            "filled_columns": [],
        },
    })
}

/// Replaces the fields at these paths, such as `columns/0/name`.
fn with_changes(mut table: Value, changes: &Value) -> Value {
    for (path, value) in changes.as_object().unwrap() {
        let target = path.split('/').fold(&mut table, |value, step| match step.parse::<usize>() {
            Ok(index) => &mut value[index],
            Err(_) => &mut value[step],
        });
        *target = value.clone();
    }
    table
}

fn describe(table: Value) -> Description {
    serde_json::from_value::<CatalogTable>(table).unwrap().describe("pub", 180_000).unwrap()
}
