//! `CREATE` and `DROP`.

use levada_api::{KeyFormatWord, ProcessorRow, RowFormat, ValueFormatWord};
use levada_model::json;
use levada_model::limits::PARTITIONS_MAX;
use levada_model::{ModuleName, ModuleRef};

use super::properties::{self, OF_DECLARATIONS, OF_QUERIES, Properties, topic_name};
use super::schemas::{self, Choice};
use super::{queries, views};
use crate::error::SqlError;
use crate::formats::Layout;
use crate::functions::is_reserved_function;
use crate::plan::catalog::{
    self, Catalog, Column, Declaration, FunctionDeclaration, FunctionScript, Selected, column_index, columns_text,
    in_key_order, row_kind,
};
use crate::plan::planner::{Mode, Planner, Tree, Wish};
use crate::plan::types::{CreatePlan, NewTopic, PersistentQuery, Settings, WrittenSchemas};
use crate::rows::RowChain;
use crate::syntax::{ColumnRole, Create, CreateFunction, FunctionCode, List, Name, ObjectKind, Query};

/// Compaction leaves the active segment alone, so that of a table is small.
const TABLE_SEGMENT_BYTES: u64 = 64 << 20;

/// `CREATE STREAM` and `CREATE TABLE`.
pub(in crate::plan) fn create(
    create: &Create,
    catalog: &dyn Catalog,
    settings: &Settings<'_>,
) -> Result<CreatePlan, SqlError> {
    let allowed = [&OF_DECLARATIONS[..], if create.query.is_some() { &OF_QUERIES } else { &[] }].concat();
    let properties = Properties::new(&create.properties, &allowed)?;
    let name = topic_name(&create.name.text, create.name.span)?;
    let topic = properties.topic("KAFKA_TOPIC")?.unwrap_or_else(|| name.clone());
    let row = ProcessorRow { kind: row_kind(create.is_table), ..ProcessorRow::default() };
    let mut declaration =
        Declaration { name, topic, row, is_read_only: create.is_read_only, schemas: None, selected: None };
    let (query, schemas) = match &create.query {
        Some(query) => {
            let (query, schemas) = with_query(create, query, properties, &mut declaration, catalog, settings)?;
            (Some(query), schemas)
        }
        None => (None, with_columns(create, properties, &mut declaration, catalog)?),
    };
    let topic = new_topic(create, properties, &declaration, query.as_ref(), catalog)?;
    Ok(CreatePlan { declaration, span: create.name.span, if_exists: create.if_exists, topic, query, schemas })
}

pub(in crate::plan) fn function(create: &CreateFunction) -> Result<FunctionDeclaration, SqlError> {
    let name = &create.name;
    // The permissions on the module of this name apply to the function.
    ModuleName::new(&name.text).map_err(|error| SqlError::invalid(name.span, error.to_string()))?;
    if is_reserved_function(&name.text)
        || ["CAST", "MAP", "STRUCT"].iter().any(|word| word.eq_ignore_ascii_case(&name.text))
    {
        return Err(SqlError::name_conflict(name.span, format!("{name} is built in: choose another name")));
    }
    let mut function = FunctionDeclaration {
        name: name.text.clone(),
        is_aggregate: create.is_aggregate,
        parameters: create.parameters.iter().map(|(_, sql_type)| sql_type.to_string()).collect(),
        returns: create.returns.to_string(),
        module: name.text.clone(),
        config: None,
        script: None,
    };
    match &create.code {
        FunctionCode::Module { .. } if create.parameters.is_empty() => {
            return Err(SqlError::invalid(name.span, "a module gets its argument as a record: add a parameter"));
        }
        FunctionCode::Module { module: (module, module_span), config } => {
            ModuleRef::new(module).map_err(|error| SqlError::invalid(*module_span, error.to_string()))?;
            let config = config.as_ref().map(|(text, span)| match json::check(text.as_bytes()) {
                Ok(object) if object.starts_with('{') => Ok(object.to_owned()),
                _ => Err(SqlError::invalid(
                    *span,
                    "invalid CONFIG: expected a JSON object, such as '{\"unit\": \"km\"}'",
                )),
            });
            function.module.clone_from(module);
            function.config = config.transpose()?;
        }
        FunctionCode::Script { .. } if create.is_aggregate => {
            let detail = "an aggregate needs several functions: upload its script with `levada module push`, and write AS MODULE";
            return Err(SqlError::invalid(name.span, detail));
        }
        FunctionCode::Script { body, is_strict } => {
            function.script =
                Some(FunctionScript { names: script_parameters(create)?, is_strict: *is_strict, body: body.clone() });
        }
    }
    Ok(function)
}

/// The names of the parameters, in the case in which they are written.
fn script_parameters(create: &CreateFunction) -> Result<Vec<String>, SqlError> {
    let names = create.parameters.iter().map(|(name, sql_type)| match name {
        Some(name) if name.text.chars().all(|char| char.is_alphanumeric() || char == '_') => Ok(name.text.clone()),
        Some(name) => {
            Err(SqlError::invalid(name.span, format!("{name} is no name in JavaScript: use letters, digits and _")))
        }
        None => Err(SqlError::invalid(
            create.name.span,
            format!("the code needs a name for each parameter: write (x {sql_type})"),
        )),
    });
    names.collect()
}

/// The exact name of what `DROP` removes. None if it is missing, and may be.
pub(in crate::plan) fn dropped(
    kind: ObjectKind,
    name: &Name,
    may_be_missing: bool,
    catalog: &dyn Catalog,
) -> Result<Option<String>, SqlError> {
    if kind == ObjectKind::Function {
        let found = catalog::find_function(name, catalog)?.map(|function| function.name);
        if found.is_none() && !may_be_missing {
            return Err(name.unknown("declared function", catalog.function_names().iter().map(String::as_str)));
        }
        return Ok(found);
    }
    match views::find(name, catalog)? {
        Some((view, _)) if kind == ObjectKind::View => return Ok(Some(view)),
        Some(_) => return Err(SqlError::invalid(name.span, format!("{name} is a VIEW: write DROP VIEW"))),
        None => (),
    }
    let found =
        if may_be_missing { catalog::find_source(name, catalog)? } else { Some(catalog::source(name, catalog)?) };
    match found {
        Some((declared, true)) => {
            let own = match declared.is_table() {
                true if catalog.is_materialized(&declared.name) => ObjectKind::MaterializedView,
                true => ObjectKind::Table,
                false => ObjectKind::Stream,
            };
            if own != kind {
                return Err(SqlError::invalid(name.span, format!("{name} is a {own}: write DROP {own}")));
            }
            Ok(Some(declared.name))
        }
        Some(_) if !may_be_missing => {
            let detail = format!("{name} is a topic without a declaration: delete it with levada topic delete");
            Err(SqlError::invalid(name.span, detail))
        }
        _ => Ok(None),
    }
}

/// Returns the schemas for the subjects that are missing.
fn with_columns(
    create: &Create,
    properties: Properties<'_>,
    declaration: &mut Declaration,
    catalog: &dyn Catalog,
) -> Result<WrittenSchemas, SqlError> {
    let (wrong_role, detail) = match create.is_table {
        true => (ColumnRole::Key, "the key of a table identifies a row: write PRIMARY KEY"),
        false => (ColumnRole::PrimaryKey, "a stream has no PRIMARY KEY: write KEY, or CREATE TABLE"),
    };
    if let Some(column) = create.columns.iter().find(|column| column.role == wrong_role) {
        return Err(SqlError::invalid(column.name.span, detail));
    }
    declaration.row.format = properties.format(RowFormat::default())?;
    declaration.schemas = properties.schemas(declaration.row.format)?;
    let mut definitions = create.columns.clone();
    let span = create.name.span;
    schemas::copy_columns(declaration, &mut definitions, catalog, span)?;
    let columns: Vec<_> = definitions.iter().cloned().map(Column::of).collect();
    if create.is_table && !create.columns.is_empty() && !columns.iter().any(|column| column.is_key) {
        let detail = "a table needs its key: write PRIMARY KEY after the type of the column that is the records' key";
        return Err(SqlError::invalid(create.name.span, detail));
    }
    declaration.row.columns = (!columns.is_empty()).then(|| List(&definitions).to_string());
    schemas::find_key_form(declaration, &columns, Choice::LatestOrOwn, catalog, span)?;
    complete_row(create, properties, &columns, &mut declaration.row)?;
    schemas::for_missing_subjects(declaration, catalog, span)
}

fn with_query(
    create: &Create,
    query: &Query,
    properties: Properties<'_>,
    declaration: &mut Declaration,
    catalog: &dyn Catalog,
    settings: &Settings<'_>,
) -> Result<(PersistentQuery, WrittenSchemas), SqlError> {
    if let Some(column) = create.columns.first() {
        return Err(SqlError::invalid(
            column.name.span,
            "the query gives the columns: remove this list, and name them with AS",
        ));
    }
    if create.is_read_only {
        return Err(SqlError::invalid(create.name.span, "a query cannot write a SOURCE: remove that word"));
    }
    let wish = if create.is_table { Wish::Table } else { Wish::Stream };
    let older = catalog::older_query(&declaration.name, catalog);
    let tree = Planner::new(catalog, settings, Mode::Persistent).tree(query, wish, None)?;
    declaration.selected = Some(Selected::new(&tree.columns, tree.meanings.clone(), older));
    if tree.is_table != create.is_table {
        let detail = match create.is_table {
            true => "the result is a stream: write CREATE STREAM, or aggregate with GROUP BY",
            false => "the result is a table: write CREATE TABLE",
        };
        return Err(SqlError::invalid(create.name.span, detail));
    }
    let columns = if tree.open_fields.is_empty() { in_key_order(&tree.columns, &tree.key) } else { Vec::new() };
    let row = &mut declaration.row;
    row.columns = (!columns.is_empty()).then(|| columns_text(&columns, create.is_table));
    row.windowed = tree.is_windowed;
    row.format = result_format(&tree, properties)?;
    declaration.schemas = properties.schemas(row.format)?;
    schemas::find_key_form(declaration, &columns, Choice::Own, catalog, create.name.span)?;
    complete_row(create, properties, &columns, &mut declaration.row)?;
    let schemas = schemas::written(declaration, &columns, Choice::Own, catalog, create.name.span)?;
    let sink = (queries::sink_row(&tree, &declaration.row), &schemas);
    let of_retention = retention_warning(query, declaration, catalog);
    let mut query =
        queries::persistent((tree, &declaration.name), declaration, sink, properties, settings, query.span)?;
    query.warnings.extend(schemas::cut_time_warning(&query.sources, &schemas, catalog));
    query.warnings.extend(of_retention);
    Ok((query, schemas))
}

/// Each window is a new key, so compaction alone never removes one.
fn retention_warning(query: &Query, table: &Declaration, catalog: &dyn Catalog) -> Option<String> {
    let Declaration { name, topic, .. } = table;
    let has_windows = table.is_table() && (table.row.windowed || query.window.is_some());
    if !has_windows || query.window.is_some_and(|window| window.retention_ms.is_some()) || catalog.has_retention(topic)
    {
        return None;
    }
    let in_statement = if query.window.is_some() {
        "end the window's parentheses with a time such as `, RETENTION 30 DAYS`, or "
    } else {
        ""
    };
    Some(format!(
        "{name} has no RETENTION, so it keeps all windows for ever: {in_statement}set cleanup.policy=compact,delete and \
         retention.ms for the topic {topic}"
    ))
}

/// The formats are those of the first source, where they can hold the result.
fn result_format(tree: &Tree, properties: Properties<'_>) -> Result<RowFormat, SqlError> {
    let mut default = tree.format;
    let is_key_fixed = tree.is_windowed || tree.key.is_empty();
    if is_key_fixed || !tree.open_fields.is_empty() {
        default.key = tree.key_format;
    } else if default.key == KeyFormatWord::None || (default.key == KeyFormatWord::Kafka && tree.key.len() > 1) {
        default.key = KeyFormatWord::Text;
    }
    let value_count = tree.columns.len() - tree.key.len();
    if !tree.open_fields.is_empty() || (default.value == ValueFormatWord::Kafka && value_count != 1) {
        default.value = ValueFormatWord::Json;
    }
    let format = properties.format(default)?;
    let drops_key = format.key == KeyFormatWord::None && !tree.is_table;
    match properties.get("KEY_FORMAT").or(properties.get("FORMAT")) {
        Some(property) if is_key_fixed && format.key != default.key && !drops_key => {
            let cause =
                if tree.is_windowed { "the keys of windows have one form" } else { "the result has no key column" };
            Err(properties::invalid(property, &format!("{cause}, so set only VALUE_FORMAT")))
        }
        _ => Ok(format),
    }
}

/// Adds the column of the time, and checks that the formats can hold the columns.
fn complete_row(
    create: &Create,
    properties: Properties<'_>,
    columns: &[Column],
    row: &mut ProcessorRow,
) -> Result<(), SqlError> {
    Layout::new(row).map_err(|error| error.at(create.name.span))?;
    let pattern = properties.get("TIMESTAMP_FORMAT");
    let Some(time) = properties.get("TIMESTAMP") else {
        return pattern
            .map_or(Ok(()), |pattern| Err(properties::invalid(pattern, "it needs TIMESTAMP, the name of a column")));
    };
    if time.value.contains("->") && columns.iter().all(|column| column.name != time.value) {
        let remedy = "it names a column, and no field in one; select the field as a TIMESTAMP in CREATE STREAM … AS SELECT, \
                      and name that column there";
        return Err(properties::invalid(time, remedy));
    }
    let name = Name { text: time.value.clone(), is_quoted: false, span: time.span };
    row.timestamp =
        Some(if columns.is_empty() { name.text } else { columns[column_index(&name, columns)?].name.clone() });
    row.timestamp_format = pattern.map(|pattern| pattern.value.clone());
    RowChain::of_source(row).map(drop).map_err(|error| error.at(pattern.unwrap_or(time).span))
}

pub(in crate::plan) fn new_topic(
    create: &Create,
    properties: Properties<'_>,
    declaration: &Declaration,
    query: Option<&PersistentQuery>,
    catalog: &dyn Catalog,
) -> Result<NewTopic, SqlError> {
    let partitions = properties.number("PARTITIONS", 1..=PARTITIONS_MAX)?;
    if let (Some(property), Some(existing)) = (properties.get("PARTITIONS"), catalog.topic(&declaration.topic))
        && partitions != Some(existing.partitions)
    {
        let remedy = format!(
            "the topic {topic} exists with {}, and a statement does not change that: use `partitions` under [topics.{topic:?}] in \
             project.toml or `levada topic alter`, or remove PARTITIONS",
            existing.partitions,
            topic = declaration.topic
        );
        return Err(properties::invalid(property, &remedy));
    }
    let sources = query.iter().flat_map(|query| &query.sources);
    let largest = sources.filter_map(|source| catalog.topic(&source.topic)).map(|topic| topic.partitions).max();
    let retention_ms = create.query.as_ref().and_then(|query| query.window?.retention_ms);
    let mut config = Vec::new();
    if create.is_table {
        config.push(("cleanup.policy", if retention_ms.is_some() { "compact,delete" } else { "compact" }.to_owned()));
        config.push(("segment.bytes", TABLE_SEGMENT_BYTES.to_string()));
        config.extend(retention_ms.map(|ms| ("retention.ms", ms.to_string())));
    }
    let replicas = properties.number("REPLICAS", 1..=u16::MAX.into())?.and_then(|count| count.try_into().ok());
    let is_named = properties.get("KAFKA_TOPIC").is_some() || create.is_read_only;
    let is_expected = is_named && query.is_none() && partitions.is_none();
    Ok(NewTopic { is_expected, partitions: partitions.or(largest).unwrap_or(1), replicas, config })
}
