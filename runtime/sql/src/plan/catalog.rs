//! Declarations, and how the planner finds them by name.

use levada_api::{ProcessorRow, RowKindWord};
use levada_model::{RecordPart, SchemaType};
use serde::{Deserialize, Serialize};
use serde_json::json;

use super::expressions::meanings::{ColumnMeanings, Meaning, PostgresType};
use super::statements::schemas;
use crate::error::{Span, SqlError};
use crate::syntax::{ColumnDefinition, ColumnRole, List, Name, Source, SourceInput, parse_columns, parse_type};
use crate::types::Type;

/// What exists. Each name is exact: the planner matches case and makes suggestions, from the lists.
pub trait Catalog {
    fn declaration(&self, name: &str) -> Option<Declaration>;
    /// The `CREATE VIEW` statement of the view.
    fn view(&self, _name: &str) -> Option<String> {
        None
    }
    /// Whether the table of this name is a materialized view.
    fn is_materialized(&self, _name: &str) -> bool {
        false
    }
    fn topic(&self, name: &str) -> Option<TopicFacts>;
    /// The streams, tables, views and topics that the user may know of.
    fn source_names(&self) -> Vec<String>;
    /// The streams, tables and views among them whose names differ from this one at most by case.
    fn declared_like(&self, name: &str) -> Vec<String>;
    /// The function that a module computes.
    fn function(&self, name: &str) -> Option<FunctionDeclaration>;
    /// The declared functions that the user may know of.
    fn function_names(&self) -> Vec<String>;
    /// Whether the topic exists, and removes records by their age or size.
    fn has_retention(&self, _topic: &str) -> bool {
        false
    }
    /// Whether a processor has this name.
    fn has_processor(&self, name: &str) -> bool;
    /// The schema with the named id. Without an id, the latest version of the topic's subject, if the topic decodes
    /// that.
    ///
    /// # Errors
    /// Why the id or the message does not exist, with the remedy.
    fn schema(&self, topic: &str, part: RecordPart, named: &NamedSchema) -> Result<Option<SchemaFacts>, String>;
}

/// What the planner needs to know of a registered schema.
#[derive(Clone, Debug)]
pub struct SchemaFacts {
    pub id: u32,
    /// The schema's language.
    pub kind: SchemaType,
    /// The full name of the Protobuf message, if one was named.
    pub message: Option<String>,
    /// The type of its values.
    pub sql_type: Type,
    /// The type with the stored form of each logical type of Kafka Connect. Columns of both types can be written.
    pub stored_type: Type,
    /// The fields that have a time of Debezium in microseconds or nanoseconds.
    pub fine_times: Vec<String>,
}

/// What the properties of a declaration say about its schemas.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct NamedSchemas {
    /// The properties of the key schema.
    pub key: NamedSchema,
    /// The properties of the value schema.
    pub value: NamedSchema,
}

/// What the properties of a declaration say about one of its schemas.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct NamedSchema {
    /// `…_SCHEMA_ID`.
    pub id: Option<u32>,
    /// `…_SCHEMA_FULL_NAME`: the message of a registered Protobuf schema, or the name of a new schema.
    pub full_name: Option<String>,
    /// `CONNECT_TYPES`: whether a new schema has the types of Kafka Connect for dates and times.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub has_connect_types: bool,
}

/// What the planner needs to know of a topic.
#[derive(Clone, Copy, Debug)]
pub struct TopicFacts {
    /// The number of its partitions.
    pub partitions: u32,
    /// Whether the topic is compacted, which makes it a table if it has no declaration.
    pub is_compacted: bool,
}

/// A stream or a table. The metadata store its JSON.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Declaration {
    pub name: String,
    /// The topic that has its records.
    pub topic: String,
    /// The declared kind, columns and formats.
    pub row: ProcessorRow,
    /// `SOURCE`: statements cannot write it.
    pub is_read_only: bool,
    /// Each declaration in a format with schemas has it.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub schemas: Option<NamedSchemas>,
    /// A mirror has made it, or a query that was planned with feature level 15 or later.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub selected: Option<Selected>,
}

/// What a query has selected, as far as the columns of its declaration do not show that.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct Selected {
    /// The key columns in the order of the select list. In `row`, they have the order of the key.
    pub(super) keys: Vec<String>,
    pub(super) meanings: ColumnMeanings,
    pub(super) older: Option<OlderQuery>,
    /// A mirror has made the declaration, and no query.
    #[serde(skip_serializing_if = "std::ops::Not::not")]
    pub(super) is_mirrored: bool,
    /// Other tables inherit from the mirrored one.
    #[serde(skip_serializing_if = "std::ops::Not::not")]
    pub(super) has_children: bool,
}

/// A query from before level 15 that another one has replaced. That one keeps the order of its columns, its state and
/// its rows.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(super) struct OlderQuery {
    /// Whether these rows may be wrong, unless the result has been rebuilt since.
    pub(super) has_wrong_rows: bool,
}

/// A function that a module computes. The metadata store its JSON.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct FunctionDeclaration {
    pub name: String,
    /// Whether the module has the world `aggregator`, and not `transform`.
    pub is_aggregate: bool,
    /// The types of its arguments.
    pub parameters: Vec<String>,
    /// The type of its result.
    pub returns: String,
    /// `NAME` or `NAME@2`.
    pub module: String,
    /// A JSON object.
    pub config: Option<String>,
    /// The script of a function with `LANGUAGE JAVASCRIPT`. Its module has the name of the function, and gets its
    /// version when it is stored.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub script: Option<FunctionScript>,
}

/// The code of a function in JavaScript.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct FunctionScript {
    /// The names of the parameters.
    pub names: Vec<String>,
    /// Whether an argument that is NULL makes the result NULL, without a call.
    pub is_strict: bool,
    /// The statements of the function.
    pub body: String,
}

/// A column of a stream, a table or a result.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Column {
    pub name: String,
    pub sql_type: Type,
    /// Whether it is a part of the key.
    pub is_key: bool,
    /// The column's meaning, which is set only in the heading of a query.
    pub(super) meaning: Option<Meaning>,
    /// The column's type in PostgreSQL, set only in the heading of a query that reads mirrored columns.
    pub(super) database_type: Option<PostgresType>,
}

impl FunctionScript {
    /// How the text of each such module begins.
    pub const BEGINNING: &str = "sqlFunction(";
}

impl FunctionDeclaration {
    /// The text of the module of a function in JavaScript. The lines of the body keep their numbers.
    pub fn module_text(&self) -> Option<String> {
        let FunctionScript { names, is_strict, body } = self.script.as_ref()?;
        let returns = parse_type(&self.returns).unwrap_or(Type::Json);
        let options = json!({ "name": self.name, "isStrict": is_strict, "returns": type_for_script(&returns) });
        Some(format!("{}{options}, function ({}) {{{body}\n}});\n", FunctionScript::BEGINNING, names.join(", ")))
    }
}

impl Declaration {
    /// Whether the query of this stream or table began with the planner from before feature level 15, which computed
    /// some expressions wrongly.
    pub fn began_with_older_planner(&self) -> bool {
        self.selected.as_ref().is_none_or(|selected| selected.older.is_some_and(|older| older.has_wrong_rows))
    }

    /// Whether it is a table.
    pub fn is_table(&self) -> bool {
        self.row.kind == RowKindWord::Table
    }

    /// Returns the columns in the order in which users see them, as in `SELECT *` and `DESCRIBE`.
    pub fn selected_columns(&self) -> Result<Vec<Column>, SqlError> {
        Ok(self.in_selected_order(self.columns()?))
    }

    /// Returns the columns, with the key columns in key order. There are none if every name is a field.
    pub fn columns(&self) -> Result<Vec<Column>, SqlError> {
        Ok(self.definitions()?.into_iter().map(Column::of).collect())
    }

    /// Returns the first non-key column that `other` lacks, if `other` has declared columns.
    pub fn column_missing_in(&self, other: &Self) -> Option<String> {
        let others = other.columns().ok().filter(|columns| !columns.is_empty())?;
        let mut names = self.columns().ok()?.into_iter().filter(|column| !column.is_key).map(|column| column.name);
        names.find(|name| !others.iter().any(|column| column.name.eq_ignore_ascii_case(name)))
    }

    /// The columns that a statement can write: all but headers.
    pub(super) fn written_columns(&self) -> Result<Vec<Column>, SqlError> {
        let definitions = self.definitions()?.into_iter();
        Ok(definitions
            .filter(|column| column.role.is_key() || column.role == ColumnRole::Value)
            .map(Column::of)
            .collect())
    }

    pub(super) fn in_selected_order(&self, columns: Vec<Column>) -> Vec<Column> {
        match &self.selected {
            Some(selected) => in_key_order(&columns, &selected.keys),
            None => columns,
        }
    }

    fn definitions(&self) -> Result<Vec<ColumnDefinition>, SqlError> {
        parse_columns(self.row.columns.as_deref().unwrap_or_default()).map_err(|error| error.at(Span::default()))
    }
}

impl Column {
    pub(super) fn new(name: &str, sql_type: Type) -> Self {
        Self { name: name.to_owned(), sql_type, is_key: false, meaning: None, database_type: None }
    }

    pub(super) fn of(definition: ColumnDefinition) -> Self {
        Self { is_key: definition.role.is_key(), ..Self::new(&definition.name.text, definition.sql_type) }
    }

    /// Lets it also stand for a column of another operand of a set operation.
    pub(super) fn add_meaning_of(&mut self, other: &Self) {
        self.meaning =
            Meaning::of_choices([&*self, other].map(|column| (column.meaning.clone(), column.sql_type == Type::Null)));
        let types = self.database_type.take().into_iter().chain(other.database_type.clone());
        self.database_type = types.reduce(|one, other| one.merged(&other));
    }
}

impl Selected {
    /// Describes the result of a query with these columns, in the order of its select list.
    pub(super) fn new(columns: &[Column], meanings: ColumnMeanings, older: Option<OlderQuery>) -> Self {
        let keys = columns.iter().filter(|column| column.is_key && older.is_none());
        Self { keys: keys.map(|column| column.name.clone()).collect(), meanings, older, ..Self::default() }
    }
}

/// Returns `None` unless the query of this name exists, and is or continues one from before level 15.
pub(super) fn older_query(name: &str, catalog: &dyn Catalog) -> Option<OlderQuery> {
    let old = catalog.declaration(name)?;
    if !catalog.has_processor(name) {
        return None;
    }
    match old.selected {
        Some(selected) => selected.older,
        None => Some(OlderQuery { has_wrong_rows: true }),
    }
}

/// The text that declares these columns.
pub(super) fn columns_text(columns: &[Column], is_table: bool) -> String {
    let definitions = columns.iter().map(|column| ColumnDefinition {
        name: Name::exact(&column.name),
        sql_type: column.sql_type.clone(),
        role: match (column.is_key, is_table) {
            (false, _) => ColumnRole::Value,
            (true, false) => ColumnRole::Key,
            (true, true) => ColumnRole::PrimaryKey,
        },
    });
    List(&definitions.collect::<Vec<_>>()).to_string()
}

/// The columns with the key columns in this order, as the row of a document needs them. The others keep their places.
pub(super) fn in_key_order(columns: &[Column], key: &[String]) -> Vec<Column> {
    let mut keys = key.iter().filter_map(|name| columns.iter().find(|column| column.name == *name));
    let ordered = columns.iter().map(|column| match key.contains(&column.name).then(|| keys.next()).flatten() {
        Some(next) => Column { is_key: true, ..next.clone() },
        None => column.clone(),
    });
    ordered.collect()
}

pub(super) fn row_kind(is_table: bool) -> RowKindWord {
    if is_table { RowKindWord::Table } else { RowKindWord::Stream }
}

/// The index of the column that a name means.
pub(super) fn column_index(name: &Name, columns: &[Column]) -> Result<usize, SqlError> {
    let names = columns.iter().map(|column| column.name.as_str());
    name.find(names.clone())?.ok_or_else(|| name.unknown("column", names))
}

/// The declaration that a name means, or one for its topic, and whether it is the first.
pub(super) fn source(name: &Name, catalog: &dyn Catalog) -> Result<(Declaration, bool), SqlError> {
    find_source(name, catalog)?
        .ok_or_else(|| name.unknown("stream, table or topic", source_names(catalog).iter().map(String::as_str)))
}

/// The declaration of a source that is no inner query, if it has one.
pub(super) fn stored(written: &Source, catalog: &dyn Catalog) -> Option<Declaration> {
    let SourceInput::Stored(name) = &written.input else { return None };
    source(name, catalog).ok().map(|found| found.0)
}

/// A declaration wins over a topic, also if only the topic has the case of the name.
pub(super) fn find_source(name: &Name, catalog: &dyn Catalog) -> Result<Option<(Declaration, bool)>, SqlError> {
    if let Some(declared) = find_named(name, &|| catalog.declared_like(&name.text), &|name| catalog.declaration(name))?
    {
        return Ok(Some((declared, true)));
    }
    let topic = find_named(name, &|| source_names(catalog), &|name| undeclared(name, catalog))?;
    Ok(topic.map(|topic| (topic, false)))
}

/// The stream or table that a statement writes.
pub(super) fn target(name: &Name, catalog: &dyn Catalog) -> Result<Declaration, SqlError> {
    let (target, _) = source(name, catalog)?;
    if catalog.is_materialized(&target.name) {
        return Err(SqlError::invalid(name.span, format!("{name} is a materialized view: write to its source")));
    }
    if target.is_read_only {
        return Err(SqlError::invalid(name.span, format!("{name} is read-only: declare it without SOURCE")));
    }
    if target.row.windowed {
        return Err(SqlError::invalid(name.span, format!("{name} has windows: write to the source of its query")));
    }
    Ok(target)
}

pub(super) fn find_function(name: &Name, catalog: &dyn Catalog) -> Result<Option<FunctionDeclaration>, SqlError> {
    find_named(name, &|| catalog.function_names(), &|name| catalog.function(name))
}

/// What has exactly this name, or else the name of the list that it matches.
fn find_named<T>(
    name: &Name,
    list: &dyn Fn() -> Vec<String>,
    get: &dyn Fn(&str) -> Option<T>,
) -> Result<Option<T>, SqlError> {
    if let Some(found) = get(&name.text) {
        return Ok(Some(found));
    }
    let names = list();
    Ok(name.find(names.iter().map(String::as_str))?.and_then(|index| get(&names[index])))
}

/// How queries read a topic without a declaration.
fn undeclared(topic: &str, catalog: &dyn Catalog) -> Option<Declaration> {
    let kind = row_kind(catalog.topic(topic)?.is_compacted);
    let row = schemas::row_of_topic(topic, kind, catalog).unwrap_or(ProcessorRow { kind, ..ProcessorRow::default() });
    Some(Declaration { name: topic.to_owned(), topic: topic.to_owned(), row, ..Declaration::default() })
}

/// A stream often has the name of its topic.
fn source_names(catalog: &dyn Catalog) -> Vec<String> {
    let mut names = catalog.source_names();
    names.sort_unstable();
    names.dedup();
    names
}

/// A type in the form in which `plugins/interpreter` reads it.
fn type_for_script(sql_type: &Type) -> serde_json::Value {
    match sql_type {
        Type::Array(item) | Type::Map(item) => json!({ "item": type_for_script(item) }),
        Type::Struct(fields) => {
            let fields: Vec<_> = fields.iter().map(|(name, field)| json!([name, type_for_script(field)])).collect();
            json!({ "fields": fields })
        }
        simple => json!(simple.to_string()),
    }
}
