//! `CREATE MATERIALIZED VIEW`: the table that has the rows of a live query, and its key. Not here: how the rows become
//! records (`formats::view_layout`).

use levada_api::{
    OnError, ProcessorDocument, ProcessorRow, ProcessorSink, RowFormat, RowKindWord, SinkRow, ThenWord, ValueFormatWord,
};

use super::declarations::new_topic;
use super::properties::{self, Properties, topic_name};
use super::schemas::{self, Choice};
use crate::error::SqlError;
use crate::plan::catalog::{Catalog, Column, Declaration, Selected, columns_text, in_key_order};
use crate::plan::narrow_reads;
use crate::plan::planner::{Mode, Planner, Tree, Wish};
use crate::plan::relations::relation::{Operation, Relation};
use crate::plan::relations::stages;
use crate::plan::tickets::memberships;
use crate::plan::types::{
    CreatePlan, MaterializedPlan, PersistentQuery, QueryPlan, QuerySource, Settings, WrittenSchemas,
};
use crate::syntax::{Create, Name};

const PROPERTIES: [&str; 8] = [
    "REFRESH",
    "KAFKA_TOPIC",
    "PARTITIONS",
    "REPLICAS",
    "VALUE_FORMAT",
    "VALUE_SCHEMA_ID",
    "VALUE_SCHEMA_FULL_NAME",
    "CONNECT_TYPES",
];

/// `stated_key` is empty without `PRIMARY KEY`.
pub(in crate::plan) fn create(
    create: &Create,
    stated_key: &[Name],
    catalog: &dyn Catalog,
    settings: &Settings<'_>,
) -> Result<CreatePlan, SqlError> {
    let span = create.name.span;
    let query = create.query.as_ref().expect("a materialized view has a query");
    let properties = view_properties(create)?;
    let name = topic_name(&create.name.text, span)?;
    let topic = properties.topic("KAFKA_TOPIC")?.unwrap_or_else(|| name.clone());

    // Only the text is stored, so no `SET` and no field of the request may change the rows.
    let settings = Settings { start: None, idle_ms: None, is_live: true, ..settings.clone() };
    let mut plan = memberships::plan(query, catalog, &settings)?;
    narrow_reads(&mut plan);
    if let Some(source) = plan.sources.iter().find(|source| source.topic == topic) {
        let detail = format!("the view would read its own rows from the topic {topic}: give it another name");
        return Err(SqlError::invalid(source.span, detail));
    }

    let tree = Planner::new(catalog, &settings, Mode::Bounded).tree(query, Wish::Any, None)?;
    let key = if stated_key.is_empty() { planned_key(&tree) } else { Some(find_key(stated_key, &tree)?) };
    let key_names = key.as_deref().unwrap_or_default();
    let mut selected = tree.columns.clone();
    selected.iter_mut().for_each(|column| column.is_key = key_names.contains(&column.name));
    let columns = if tree.open_fields.is_empty() { in_key_order(&selected, key_names) } else { Vec::new() };
    let row = ProcessorRow {
        kind: RowKindWord::Table,
        columns: (!columns.is_empty()).then(|| columns_text(&columns, true)),
        format: value_format(properties, &columns)?,
        ..ProcessorRow::default()
    };
    let declaration = Declaration {
        name,
        topic,
        is_read_only: false,
        schemas: properties.schemas(row.format)?,
        selected: Some(Selected::new(&selected, tree.meanings, None)),
        row,
    };
    let schemas = schemas::written(&declaration, &columns, Choice::Own, catalog, span)?;

    let mut warnings = std::mem::take(&mut plan.warnings);
    warnings.extend(retention_warning(&declaration.name, &plan.sources, catalog));
    let view = MaterializedPlan {
        document: document(&plan.sources, &declaration, &schemas),
        columns: declaration.row.columns.clone(),
        key,
        refresh_ms: properties.duration_ms("REFRESH")?,
    };
    let view = Some(Box::new(view));
    let QueryPlan { stages, sources, views, .. } = plan;
    let query = PersistentQuery { stages, sources, views, warnings, view };
    let topic = new_topic(create, properties, &declaration, Some(&query), catalog)?;
    Ok(CreatePlan { declaration, span, if_exists: create.if_exists, topic, query: Some(query), schemas })
}

fn view_properties(create: &Create) -> Result<Properties<'_>, SqlError> {
    for property in &create.properties {
        if property.name.is("FORMAT") || property.name.is("KEY_FORMAT") {
            let remedy = "the keys of a materialized view are text, which can stand for NULL, so set only VALUE_FORMAT";
            return Err(properties::invalid(property, remedy));
        }
        if !PROPERTIES.iter().any(|word| word.eq_ignore_ascii_case(&property.name.text)) {
            return Err(property.name.unknown("property of a materialized view", PROPERTIES));
        }
    }
    if let Some(query) = &create.query
        && query.window.is_some_and(|window| window.retention_ms.is_some())
    {
        let detail =
            "a materialized view keeps the windows whose records exist: remove RETENTION, or write CREATE TABLE";
        return Err(SqlError::invalid(query.span, detail));
    }
    Properties::new(&create.properties, &PROPERTIES)
}

/// Reads `VALUE_FORMAT`, and accepts only formats that can hold any row.
fn value_format(properties: Properties<'_>, columns: &[Column]) -> Result<RowFormat, SqlError> {
    let format = properties.format(RowFormat::default())?;
    let Some(property) = properties.get("VALUE_FORMAT") else { return Ok(format) };
    match format.value {
        ValueFormatWord::Json => Ok(format),
        ValueFormatWord::Delimited | ValueFormatWord::Kafka => {
            Err(properties::invalid(property, "expected one of JSON, AVRO, PROTOBUF, JSON_SR"))
        }
        _ if columns.is_empty() => Err(properties::invalid(property, "a schema needs known columns, so name each one")),
        _ => Ok(format),
    }
}

/// The columns that tell the rows apart; none if the result does not show them. A single row needs no column.
fn planned_key(tree: &Tree) -> Option<Vec<String>> {
    if has_one_row(&tree.relation) {
        return Some(Vec::new());
    }
    let shape = &tree.relation.shape;
    let mut key = shape.key_columns()?;
    if let Some(bounds) = &shape.window {
        let bound = bounds.iter().flatten().find_map(|value| value.as_column())?;
        if !key.contains(&bound.text) {
            key.push(bound.text.clone());
        }
    }
    (tree.is_table && !key.is_empty()).then_some(key)
}

fn has_one_row(relation: &Relation) -> bool {
    match &relation.operation {
        Operation::OneRow => true,
        Operation::Aggregate(aggregate) => aggregate.has_one_row,
        Operation::Filter(_) | Operation::Call(_) | Operation::Sort(_) => has_one_row(&relation.inputs[0]),
        // Only the rows of a stream can explode.
        Operation::Project(_) => relation.shape.is_table() && has_one_row(&relation.inputs[0]),
        _ => false,
    }
}

/// Resolves the stated key columns. With `*` over undeclared fields, any other name is a field.
fn find_key(stated: &[Name], tree: &Tree) -> Result<Vec<String>, SqlError> {
    let names = tree.columns.iter().map(|column| column.name.as_str());
    let mut key = Vec::new();
    for name in stated {
        let column = match name.find(names.clone())? {
            Some(index) => &tree.columns[index].name,
            None if tree.open_fields.is_empty() => return Err(name.unknown("selected column", names)),
            None => &name.text,
        };
        if key.contains(column) {
            return Err(SqlError::invalid(name.span, format!("{name} is in the key twice: remove one")));
        }
        key.push(column.clone());
    }
    Ok(key)
}

/// Builds a definition with what permissions, waits for writers and cycle detection need of any processor.
fn document(sources: &[QuerySource], view: &Declaration, schemas: &WrittenSchemas) -> ProcessorDocument {
    let mut topics: Vec<_> = sources.iter().map(|source| source.topic.clone()).collect();
    topics.sort_unstable();
    topics.dedup();
    let row = view.schemas.is_some().then(|| {
        let mut row = SinkRow { format: view.row.format, ..SinkRow::default() };
        schemas::add_to_sink(&mut row, schemas);
        row
    });
    ProcessorDocument {
        sources: topics.iter().map(|topic| stages::source(topic, "earliest")).collect(),
        sink: ProcessorSink { topic: view.topic.clone(), key: None, row, format: None },
        on_error: Some(OnError { attempts: None, then: ThenWord::Pause, topic: None }),
        ..ProcessorDocument::default()
    }
}

fn retention_warning(name: &str, sources: &[QuerySource], catalog: &dyn Catalog) -> Option<String> {
    let source = sources.iter().find(|source| catalog.has_retention(&source.topic))?;
    Some(format!(
        "rows of {name} leave when retention removes their records from {}: for totals that outlive their records, \
         write CREATE TABLE … AS SELECT",
        source.name
    ))
}
