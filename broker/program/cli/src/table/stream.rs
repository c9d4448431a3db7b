//! The columns of a table from a stream that is declared in SQL. They are read with `SHOW` and `DESCRIBE`.

use anyhow::{Context as _, bail, ensure};
use levada_client::Client;
use levada_model::json::Tree;
use levada_model::{ColumnType, TableColumn, TableSchema};
use levada_sql::Type;
use levada_sql::syntax::parse_type;
use serde_json::Value;

use crate::dependents::rows;
use crate::output::note;

/// The columns of a stream or table of SQL that are in the values of its topic, for a table with the `present` ones.
pub(super) async fn schema(
    client: &Client,
    topic: &str,
    stream: &str,
    present: &TableSchema,
) -> anyhow::Result<TableSchema> {
    let name = find(client, topic, stream).await?;
    let mut columns = Vec::new();
    for Tree(row) in rows(client, &format!("DESCRIBE `{name}`")).await? {
        let column = text(&row, "name");
        if row["key"] == true {
            note(format!("{column} gets no column: it is in the key, which is the column record_key"));
        } else if let Err(error) = present.check_name(column) {
            note(error);
        } else {
            let sql_type = parse_type(text(&row, "type")).with_context(|| format!("{column} has an unknown type"))?;
            columns.push((column.to_owned(), sql_type));
        }
    }
    // Without declared columns, `DESCRIBE` shows the fields of the last records with this type.
    let has_types = columns.iter().any(|(_, sql_type)| *sql_type != Type::Json);
    ensure!(has_types, "{name} declares no type for a field of its values; use --infer or --schema");
    let columns = columns.into_iter().map(|(name, sql_type)| {
        // Earlier releases gave other types to dates and decimals, and a column keeps its type.
        let kind = match (&sql_type, present.column(&name).map(|column| column.kind)) {
            (Type::Date | Type::Decimal { .. }, Some(ColumnType::Json)) => ColumnType::Json,
            (Type::Decimal { .. }, Some(ColumnType::Number)) => ColumnType::Number,
            _ => column_type(&sql_type),
        };
        TableColumn { name, kind }
    });
    Ok(TableSchema::new(columns.collect())?)
}

/// The name of a declaration as it is stored, if it reads this topic as JSON or with a schema. As in SQL, its case may
/// differ.
async fn find(client: &Client, topic: &str, stream: &str) -> anyhow::Result<String> {
    let streams = rows(client, "SHOW STREAMS").await?;
    let tables = rows(client, "SHOW TABLES").await?;
    let declared: Vec<Value> = streams.into_iter().chain(tables).map(|Tree(row)| row).collect();
    let found = declared.iter().find(|row| row["name"] == stream);
    let Some(found) = found.or_else(|| declared.iter().find(|row| text(row, "name").eq_ignore_ascii_case(stream)))
    else {
        let own: Vec<_> = declared.iter().filter(|row| row["topic"] == topic).map(|row| text(row, "name")).collect();
        match own[..] {
            [] => bail!("there is no stream {stream}, and none for the topic {topic}; declare one with CREATE STREAM"),
            _ => bail!("there is no stream {stream}; the topic {topic} has: {}", own.join(", ")),
        }
    };
    let [name, own, format] = ["name", "topic", "value_format"].map(|column| text(found, column));
    ensure!(own == topic, "{name} reads the topic {own}, not {topic}");
    ensure!(
        !matches!(format, "KAFKA" | "DELIMITED"),
        "{name} has values of the format {format}, but a table takes its columns only from JSON and from values with a schema"
    );
    Ok(name.to_owned())
}

/// What no column of a table holds without loss stays JSON text.
fn column_type(sql_type: &Type) -> ColumnType {
    match sql_type {
        Type::Boolean => ColumnType::Boolean,
        Type::Int | Type::BigInt => ColumnType::Integer,
        Type::Double => ColumnType::Number,
        Type::Decimal { precision, scale } => {
            ColumnType::decimal((*precision).into(), (*scale).into()).unwrap_or(ColumnType::Json)
        }
        Type::String | Type::Bytes => ColumnType::String,
        Type::Timestamp => ColumnType::DateTime,
        Type::Date => ColumnType::Date,
        _ => ColumnType::Json,
    }
}

fn text<'a>(row: &'a Value, column: &str) -> &'a str {
    row[column].as_str().unwrap_or_default()
}
