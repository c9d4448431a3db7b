//! The formats with schemas: which columns a declaration copies from a schema, and which schema a statement writes
//! with. Not here: the registry, and how its types map to those of SQL (`levada_queries`).

use levada_api::{KeyFormatWord, ProcessorRow, RowFormat, RowKindWord, SinkRow, SinkSchema, ValueFormatWord};
use levada_model::{RecordPart, SchemaType};

use crate::error::{Span, SqlError};
use crate::formats::Layout;
use crate::plan::catalog::{Catalog, Column, Declaration, NamedSchema, NamedSchemas, SchemaFacts};
use crate::plan::types::{NewSchema, QuerySource, WrittenSchema, WrittenSchemas};
use crate::syntax::{ColumnDefinition, ColumnRole, List, Name};
use crate::types::Type;

/// The columns for a key and for a value that are no records.
const WHOLE_PARTS: [&str; 2] = ["ROWKEY", "ROWVALUE"];
/// The default full names of the schemas that statements register.
const FULL_NAMES: [&str; 2] = ["levada.sql.Key", "levada.sql.Row"];

/// The schema that a statement takes if its declaration names no id.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(in crate::plan) enum Choice {
    /// One that is made from the columns.
    Own,
    /// The latest version if it has the columns, so that an `INSERT` leaves the subject of other producers alone.
    LatestOrOwn,
}

/// How a topic without a declaration is read if its subjects have schemas. None if every name stays a field of the
/// value.
pub(in crate::plan) fn row_of_topic(topic: &str, kind: RowKindWord, catalog: &dyn Catalog) -> Option<ProcessorRow> {
    let [key, value] = RecordPart::BOTH.map(|part| catalog.schema(topic, part, &NamedSchema::default()).ok().flatten());
    let mut row = ProcessorRow { kind, ..ProcessorRow::default() };
    if let Some(key) = key {
        row.format.key = formats_of(key.kind).0;
    }
    if let Some(value) = value.filter(|value| !value.fields().is_empty()) {
        row.format.value = formats_of(value.kind).1;
        row.columns = Some(List(&copied_columns(&value, RecordPart::Value, ColumnRole::Value)).to_string());
    }
    // A schema can have more fields than a row has columns.
    Layout::new(&row).is_ok().then_some(row)
}

/// Whether the values of a source can have logical types of Kafka Connect for its columns, today or in a later version
/// of its schema.
pub(in crate::plan) fn may_have_connect_types(
    Declaration { topic, row, .. }: &Declaration,
    catalog: &dyn Catalog,
) -> bool {
    if row.columns.is_none() {
        return false;
    }
    row.format.value.schema_type().is_some()
        || matches!(catalog.schema(topic, RecordPart::Value, &NamedSchema::default()), Ok(Some(_)))
}

/// Adds the columns of each part that has a format with schemas, and no declared columns.
pub(in crate::plan) fn copy_columns(
    declaration: &mut Declaration,
    columns: &mut Vec<ColumnDefinition>,
    catalog: &dyn Catalog,
    span: Span,
) -> Result<(), SqlError> {
    if !columns.iter().any(|column| column.role.is_key())
        && let Some(schema) = source_schema(declaration, RecordPart::Key, catalog, span)?
    {
        let role = if declaration.is_table() { ColumnRole::PrimaryKey } else { ColumnRole::Key };
        let keys = copied_columns(&schema, RecordPart::Key, role);
        columns.retain(|column| keys.iter().all(|key| !key.name.text.eq_ignore_ascii_case(&column.name.text)));
        columns.splice(0..0, keys);
    }
    if declaration.row.format.value.schema_type().is_none()
        || columns.iter().any(|column| column.role == ColumnRole::Value)
    {
        return Ok(());
    }
    let Some(schema) = source_schema(declaration, RecordPart::Value, catalog, span)? else {
        let topic = &declaration.topic;
        let detail = format!("the topic {topic} has no schema in {topic}-value: register one, or declare the columns");
        return Err(SqlError::invalid(span, detail));
    };
    declaration.row.format.unwrapped |= schema.fields().is_empty();
    let mut values = copied_columns(&schema, RecordPart::Value, ColumnRole::Value);
    values.retain(|value| columns.iter().all(|column| !column.name.text.eq_ignore_ascii_case(&value.name.text)));
    columns.extend(values);
    Ok(())
}

/// Notes whether the only key column is a field of a record. With [`Choice::Own`], only a named schema decides that.
pub(in crate::plan) fn find_key_form(
    declaration: &mut Declaration,
    columns: &[Column],
    choice: Choice,
    catalog: &dyn Catalog,
    span: Span,
) -> Result<(), SqlError> {
    let keys: Vec<_> = columns.iter().filter(|column| column.is_key).collect();
    let (Some(kind), [key]) = (declaration.row.format.key.schema_type(), &keys[..]) else { return Ok(()) };
    declaration.row.format.wrapped_key = match present_schema(declaration, RecordPart::Key, choice, catalog, span)? {
        // Only a column that can hold an object can be the whole record.
        Some(schema) if matches!(key.sql_type, Type::Json | Type::Struct(_)) => schema.field(&key.name).is_some(),
        Some(schema) => !schema.fields().is_empty(),
        None => kind == SchemaType::Protobuf,
    };
    Ok(())
}

/// The schemas with which these columns are written to a stream or table.
pub(in crate::plan) fn written(
    target: &Declaration,
    columns: &[Column],
    choice: Choice,
    catalog: &dyn Catalog,
    span: Span,
) -> Result<WrittenSchemas, SqlError> {
    let mut schemas = WrittenSchemas::default();
    for (part, kind) in RecordPart::BOTH.into_iter().zip(target.row.format.schema_types()) {
        let own: Vec<_> = columns.iter().filter(|column| column.is_key == (part == RecordPart::Key)).collect();
        let Some(kind) = kind else { continue };
        if part != RecordPart::Value && own.is_empty() {
            continue;
        }
        let is_record = is_record(target.row.format, part, own.len());
        let named = target.named_schema(part);
        let present = present_schema(target, part, choice, catalog, span)?;
        let (schema, new) = match present.map(|schema| (mismatch(&schema, &own, is_record), schema)) {
            Some((None, schema)) => (schema, None),
            Some((Some(mismatch), schema)) if named.id.is_some() => {
                return Err(SqlError::invalid(span, format!("the {part} schema {} {mismatch}", schema.id)));
            }
            _ => {
                // As in JSON, a value also has the key columns.
                let all = columns.iter().filter(|column| column.is_key || part == RecordPart::Value);
                let mut sql_type = match own.first() {
                    Some(only) if !is_record => only.sql_type.clone(),
                    _ => Type::Struct(all.map(|column| (column.name.clone(), column.sql_type.clone())).collect()),
                };
                if kind != SchemaType::Json {
                    sql_type = sql_type.replaced(&Type::Json, &Type::String);
                }
                let full_name = named.full_name.unwrap_or_else(|| FULL_NAMES[part as usize].to_owned());
                let new = NewSchema {
                    kind,
                    full_name,
                    has_connect_types: named.has_connect_types,
                    sql_type: sql_type.clone(),
                };
                let stored_type = sql_type.clone();
                (SchemaFacts { id: 0, kind, message: None, sql_type, stored_type, fine_times: Vec::new() }, Some(new))
            }
        };
        // Protobuf's times have nanoseconds, and those of a new JSON Schema are text.
        let has_units =
            kind == SchemaType::Avro || (kind == SchemaType::Json && (new.is_none() || named.has_connect_types));
        let coarse = own.iter().find(|column| has_units && has_time(column) && !schema.has_fine_time(column));
        let coarse_time = coarse.map(|column| column.name.clone());
        let written: Vec<_> = if is_record { columns.iter().collect() } else { own };
        schemas[part as usize] =
            Some(WrittenSchema { sink: sink_schema(&schema, &written, is_record), new, coarse_time });
    }
    Ok(schemas)
}

/// The schema for `ROWKEY`, where no key column is declared.
pub(in crate::plan) fn of_undeclared_key(
    target: &Declaration,
    catalog: &dyn Catalog,
    span: Span,
) -> Result<Option<WrittenSchema>, SqlError> {
    let schema = source_schema(target, RecordPart::Key, catalog, span)?;
    Ok(schema.map(|schema| WrittenSchema { sink: sink_schema(&schema, &[], false), new: None, coarse_time: None }))
}

/// The schemas that a declaration without a query registers.
pub(in crate::plan) fn for_missing_subjects(
    declaration: &Declaration,
    catalog: &dyn Catalog,
    span: Span,
) -> Result<WrittenSchemas, SqlError> {
    let mut missing = WrittenSchemas::default();
    // Columns can be read from a named schema that cannot write them.
    let schemas = written(declaration, &declaration.written_columns()?, Choice::Own, catalog, span).unwrap_or_default();
    for (part, schema) in RecordPart::BOTH.into_iter().zip(schemas) {
        if !declaration.is_read_only && source_schema(declaration, part, catalog, span)?.is_none() {
            missing[part as usize] = schema;
        }
    }
    Ok(missing)
}

/// The warning for a query that may copy a time of Debezium to a field with fewer digits. No record gets a warning for
/// that, because a copy keeps its digits until the engine encodes it.
pub(in crate::plan) fn cut_time_warning(
    sources: &[QuerySource],
    schemas: &WrittenSchemas,
    catalog: &dyn Catalog,
) -> Option<String> {
    let written = schemas[RecordPart::Value as usize].as_ref()?;
    let column = Name::exact(written.coarse_time.as_ref()?);
    sources.iter().find_map(|source| {
        let declaration = if source.is_declared { catalog.declaration(&source.name) } else { None };
        let named = declaration.as_ref().map(|declared| declared.named_schema(RecordPart::Value)).unwrap_or_default();
        let schema = catalog.schema(&source.topic, RecordPart::Value, &named).ok()??;
        let fine = match declaration.filter(|declaration| declaration.row.columns.is_some()) {
            _ if schema.id == written.sink.id => return None,
            Some(declaration) => {
                let mut columns = declaration.written_columns().ok()?.into_iter();
                columns.find(|column| has_time(column) && schema.has_fine_time(column))?.name
            }
            None => schema.fine_times.first()?.clone(),
        };
        Some(format!(
            "{fine} of {} has a time whose digits below a millisecond are cut off in a field of milliseconds, which {column} may \
             get: to keep them, declare that time as BIGINT, or set VALUE_SCHEMA_ID to a schema with its unit",
            source.name
        ))
    })
}

fn has_time(column: &Column) -> bool {
    column.sql_type.contains(|part| matches!(part, Type::Time | Type::Timestamp))
}

/// The lines of `EXPLAIN` for the schemas of a sink.
pub(in crate::plan) fn describe(schemas: &WrittenSchemas) -> String {
    let lines = RecordPart::BOTH.into_iter().zip(schemas).filter_map(|(part, schema)| {
        let WrittenSchema { sink, new, .. } = schema.as_ref()?;
        Some(match new {
            Some(new) => format!("Encode each {part} with the {} schema that the statement registers\n", new.kind),
            None => format!("Encode each {part} with the schema {}\n", sink.id),
        })
    });
    lines.collect()
}

/// Gives the row of a sink its schemas. Without key columns, the keys stay as they are.
pub(in crate::plan) fn add_to_sink(sink: &mut SinkRow, schemas: &WrittenSchemas) {
    [sink.key_schema, sink.value_schema] = schemas.each_ref().map(|schema| Some(schema.as_ref()?.sink.clone()));
    if sink.key_schema.is_none() && sink.format.key.schema_type().is_some() {
        sink.format.key = KeyFormatWord::Text;
    }
}

impl Declaration {
    /// What its properties say about the schema of its keys or of its values.
    pub fn named_schema(&self, part: RecordPart) -> NamedSchema {
        let NamedSchemas { key, value } = self.schemas.clone().unwrap_or_default();
        if part == RecordPart::Key { key } else { value }
    }
}

impl SchemaFacts {
    /// Returns the schema's fields. There are none unless its values are records.
    fn fields(&self) -> &[(String, Type)] {
        if let Type::Struct(fields) = &self.sql_type { fields } else { &[] }
    }

    fn has_fine_time(&self, column: &Column) -> bool {
        self.field(&column.name).is_some_and(|field| self.fine_times.contains(&field.0))
    }

    fn field(&self, column: &str) -> Option<&(String, Type)> {
        let name = Name { is_quoted: false, ..Name::exact(column) };
        self.fields().get(name.find(self.fields().iter().map(|field| &*field.0)).ok()??)
    }
}

fn sink_schema(schema: &SchemaFacts, columns: &[&Column], is_record: bool) -> SinkSchema {
    let mut sink = SinkSchema { id: schema.id, message: schema.message.clone(), ..SinkSchema::default() };
    for column in columns {
        let (name, field) = match schema.field(&column.name) {
            _ if !is_record => (&column.name, &schema.sql_type),
            Some((name, field)) => (name, field),
            None => continue,
        };
        if is_record {
            sink.fields.push(name.clone());
        }
        if column.sql_type != *field && column.sql_type.replaced(&Type::Json, &Type::String) == *field {
            sink.as_text.push(name.clone());
        }
    }
    sink
}

fn is_record(format: RowFormat, part: RecordPart, columns: usize) -> bool {
    match part {
        RecordPart::Key => format.wrapped_key || columns > 1,
        RecordPart::Value => !format.unwrapped,
    }
}

fn formats_of(kind: SchemaType) -> (KeyFormatWord, ValueFormatWord) {
    match kind {
        SchemaType::Avro => (KeyFormatWord::Avro, ValueFormatWord::Avro),
        SchemaType::Protobuf => (KeyFormatWord::Protobuf, ValueFormatWord::Protobuf),
        SchemaType::Json => (KeyFormatWord::JsonSr, ValueFormatWord::JsonSr),
    }
}

fn copied_columns(schema: &SchemaFacts, part: RecordPart, role: ColumnRole) -> Vec<ColumnDefinition> {
    let whole = [(WHOLE_PARTS[part as usize].to_owned(), schema.sql_type.clone())];
    let fields = if schema.fields().is_empty() { &whole } else { schema.fields() };
    let columns = fields.iter().map(|(name, sql_type)| ColumnDefinition {
        name: Name::exact(name),
        sql_type: sql_type.clone(),
        role: role.clone(),
    });
    columns.collect()
}

/// The named or the latest schema of a part, if its format has schemas. It must be in the language of that format.
fn source_schema(
    declaration: &Declaration,
    part: RecordPart,
    catalog: &dyn Catalog,
    span: Span,
) -> Result<Option<SchemaFacts>, SqlError> {
    let Some(kind) = declaration.row.format.schema_types()[part as usize] else { return Ok(None) };
    let found = catalog.schema(&declaration.topic, part, &declaration.named_schema(part));
    match found.map_err(|detail| SqlError::invalid(span, detail))? {
        Some(schema) if schema.kind != kind => {
            let format = if schema.kind == SchemaType::Json { "JSON_SR" } else { schema.kind.name() };
            let property = if part == RecordPart::Key { "KEY_FORMAT" } else { "VALUE_FORMAT" };
            let detail = format!("the {part} schema {} has another format: set {property}='{format}'", schema.id);
            Err(SqlError::invalid(span, detail))
        }
        found => Ok(found),
    }
}

/// The registered schema that a statement may write with.
fn present_schema(
    declaration: &Declaration,
    part: RecordPart,
    choice: Choice,
    catalog: &dyn Catalog,
    span: Span,
) -> Result<Option<SchemaFacts>, SqlError> {
    if choice == Choice::Own && declaration.named_schema(part).id.is_none() {
        return Ok(None);
    }
    source_schema(declaration, part, catalog, span)
}

/// Why a schema cannot take these columns, with the remedy.
fn mismatch(schema: &SchemaFacts, columns: &[&Column], is_record: bool) -> Option<String> {
    let stored = SchemaFacts { sql_type: schema.stored_type.clone(), ..schema.clone() };
    columns
        .iter()
        .find_map(|column| column_mismatch(&stored, column, is_record).and(column_mismatch(schema, column, is_record)))
}

fn column_mismatch(schema: &SchemaFacts, column: &Column, is_record: bool) -> Option<String> {
    let name = Name::exact(&column.name);
    let field = if is_record { schema.field(&column.name).map(|field| &field.1) } else { Some(&schema.sql_type) };
    match field {
        _ if schema.sql_type == Type::Json => None,
        None => Some(format!("has no field for the column {name}: rename that column, or leave it out")),
        Some(field) if is_written_as(&column.sql_type, field) => None,
        Some(field) => Some(format!("needs {field} for the column {name}, which is {}: cast it", column.sql_type)),
    }
}

/// Whether the values of a column can be those of a field. Each number is checked when it is written.
fn is_written_as(column: &Type, field: &Type) -> bool {
    match (column, field) {
        (Type::Null | Type::Json, _) | (_, Type::Json) => true,
        (Type::Array(a), Type::Array(b)) | (Type::Map(a), Type::Map(b)) => is_written_as(a, b),
        (Type::Struct(a), Type::Struct(b)) => {
            a.iter().all(|a| b.iter().any(|b| a.0 == b.0 && is_written_as(&a.1, &b.1)))
        }
        (a, b) => a == b || (a.is_number() && b.is_number()) || (a.is_time() && *b == Type::String),
    }
}
