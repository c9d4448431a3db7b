//! The kinds of query: where they begin, where they write, and what `WITH` adds to their stages.

use std::sync::Arc;

use levada_api::{KeyFormatWord, LateRecords, ProcessorDocument, ProcessorRow, RowKindWord, SinkRow, ValueFormatWord};
use levada_model::{ProcessorName, Timestamp};

use super::properties::{self, OF_QUERIES, Properties};
use super::schemas::{self, Choice};
use crate::aggregates::AggregatePlan;
use crate::error::{Span, SqlError};
use crate::over::OverPlan;
use crate::plan::catalog::{self, Catalog, Column, Declaration, in_key_order};
use crate::plan::planner::{Mode, Planner, Tree, Wish};
use crate::plan::reads::clock_uses::LivePlan;
use crate::plan::reads::look_ups;
use crate::plan::types::{PersistentQuery, Plan, QueryPlan, Settings, Stage, WrittenSchemas};
use crate::rows::check_rows;
use crate::syntax::{Name, Property, Query};

/// A bounded query, or a push query.
pub(in crate::plan) fn transient(
    query: &Query,
    catalog: &dyn Catalog,
    settings: &Settings<'_>,
) -> Result<QueryPlan, SqlError> {
    let (mode, wish) = if query.emit.is_some() { (Mode::Push, Wish::Live) } else { (Mode::Bounded, Wish::Any) };
    let tree = Planner::new(catalog, settings, mode).tree(query, wish, None)?;
    of_tree(tree, query, settings)
}

/// Plans the tree of a bounded or push query, or of one of its memberships.
pub(in crate::plan) fn of_tree(tree: Tree, query: &Query, settings: &Settings<'_>) -> Result<QueryPlan, SqlError> {
    let is_push = query.emit.is_some();
    let starts = [if is_push && !tree.is_table { "latest" } else { "earliest" }, "earliest"];
    let mut stages = tree.stages("query", starts.map(|start| settings.start.as_deref().unwrap_or(start)))?;
    let idle_ms = if is_push { settings.idle_ms } else { None };
    apply(Properties::default(), idle_ms, &mut stages)?;
    check(&stages, query.span)?;
    if !is_push {
        stages.iter_mut().for_each(|stage| look_ups::add_unions(stage, settings));
    }
    // Such a run can continue at any offsets of its streams.
    let allows_cursor = is_push && !tree.is_table && tree.relation.follows_single_records();
    let now = Timestamp(settings.now_ms);
    let live = if settings.is_live { LivePlan::new(&tree.relation, now) } else { LivePlan::default() };
    let is_sorted = tree.is_sorted();
    let Tree { sources, columns, open_fields, is_table, limit, memberships, views, warnings, .. } = tree;
    let memberships = memberships.into_iter().map(|inner| of_tree(inner, query, settings));
    Ok(QueryPlan {
        stages,
        sources,
        look_ups: Vec::new(),
        columns,
        open_fields,
        is_table,
        is_push,
        limit,
        allows_cursor,
        memberships: memberships.collect::<Result<_, _>>()?,
        now,
        live,
        is_sorted,
        views,
        warnings,
    })
}

/// `INSERT INTO … SELECT`.
pub(in crate::plan) fn insert(
    name: &Name,
    properties: &[Property],
    query: &Query,
    catalog: &dyn Catalog,
    settings: &Settings<'_>,
) -> Result<Plan, SqlError> {
    let mut target = catalog::target(name, catalog)?;
    let properties = Properties::new(properties, &[&OF_QUERIES[..], &["QUERY_ID"]].concat())?;
    let columns = target.written_columns()?;
    let declared = if target.row.columns.is_some() && !target.is_table() { Some(&columns[..]) } else { None };
    let tree = Planner::new(catalog, settings, Mode::Persistent).tree(query, Wish::Stream, declared)?;
    if target.is_table() || tree.is_table {
        let (span, what) = if target.is_table() { (name.span, &*target.name) } else { (query.span, "the result") };
        let detail =
            format!("INSERT INTO … SELECT adds to streams, but {what} is a table: write CREATE TABLE … AS SELECT");
        return Err(SqlError::invalid(span, detail));
    }
    let processor = insert_name(properties.get("QUERY_ID"), &target.name, catalog)?;
    let mut key: Vec<_> = columns.iter().filter(|column| column.is_key).map(|column| column.name.clone()).collect();
    if let Some(first) = query.partition_by.first() {
        if !key.is_empty() && key != tree.key {
            let detail = format!("the key of {} is {}: remove PARTITION BY", target.name, key.join(", "));
            return Err(SqlError::invalid(first.span, detail));
        }
        key.clone_from(&tree.key);
    }
    let has_declared_key = columns.iter().any(|column| column.is_key);
    let columns = in_key_order(declared.unwrap_or(&tree.columns), &key).into_iter();
    let columns: Vec<_> = columns.map(|column| Column { is_key: key.contains(&column.name), ..column }).collect();
    if !has_declared_key {
        schemas::find_key_form(&mut target, &columns, Choice::LatestOrOwn, catalog, name.span)?;
    }
    let schemas = Box::new(schemas::written(&target, &columns, Choice::LatestOrOwn, catalog, name.span)?);
    let row = SinkRow { key, format: target.row.format, ..timed_row(&target.row) };
    let row = Some(row).filter(|row| *row != SinkRow::default());
    let mut query = persistent((tree, &processor), &target, (row, &schemas), properties, settings, query.span)?;
    query.warnings.extend(schemas::cut_time_warning(&query.sources, &schemas, catalog));
    Ok(Plan::InsertQuery { name: target.name, topic: target.topic, query, schemas })
}

/// The `QUERY_ID` of an `INSERT`, or else the first free name.
fn insert_name(id: Option<&Property>, target: &str, catalog: &dyn Catalog) -> Result<String, SqlError> {
    let Some(id) = id else {
        let mut names = (1..).map(|number| format!("{target}.insert-{number}"));
        return Ok(names.find(|name| !catalog.has_processor(name)).unwrap_or_default());
    };
    ProcessorName::new(&id.value).map_err(|error| properties::invalid(id, &error.to_string()))?;
    if id.value.eq_ignore_ascii_case(target) {
        return Err(properties::invalid(id, "that is the name of the stream, so choose another one"));
    }
    Ok(id.value.clone())
}

/// Where the streams of a persistent query begin.
fn start<'a>(properties: Properties<'a>, settings: &'a Settings<'_>) -> &'a str {
    properties.get("START").map(|start| &start.value).or(settings.start.as_ref()).map_or("earliest", String::as_str)
}

/// How a query writes the result that it declares. None if its records are in that form already.
pub(in crate::plan) fn sink_row(tree: &Tree, declared: &ProcessorRow) -> Option<SinkRow> {
    let format = declared.format;
    let timed = timed_row(declared);
    let is_plain = format.value == ValueFormatWord::Json && !format.unwrapped && format.key == tree.key_format;
    let keeps_key = !tree.has_new_key || tree.key.is_empty();
    if is_plain && keeps_key && format.key != KeyFormatWord::None {
        return timed.timestamp.is_some().then_some(timed);
    }
    Some(SinkRow { key: tree.key.clone(), format, ..timed })
}

/// A sink's row that only gives each record the time of a declaration's `TIMESTAMP`.
fn timed_row(declared: &ProcessorRow) -> SinkRow {
    let timestamp = declared.timestamp.clone();
    let timestamp_format = declared.timestamp_format.clone();
    SinkRow { timestamp, timestamp_format, ..SinkRow::default() }
}

/// Cuts the tree of the query with this name into stages, and lets the last one write the target.
pub(in crate::plan) fn persistent(
    (tree, name): (Tree, &str),
    target: &Declaration,
    (mut row, schemas): (Option<SinkRow>, &WrittenSchemas),
    properties: Properties<'_>,
    settings: &Settings<'_>,
    span: Span,
) -> Result<PersistentQuery, SqlError> {
    let mut stages = tree.stages(name, [start(properties, settings); 2])?;
    let Tree { sources, views, warnings, .. } = tree;
    if let Some(source) = sources.iter().find(|source| source.topic == target.topic) {
        let detail = format!("the query would read its own rows from the topic {}: write another topic", target.topic);
        return Err(SqlError::invalid(source.span, detail));
    }
    if let Some(property) = properties.get("DEAD_LETTER_TOPIC").filter(|property| property.value == target.topic) {
        return Err(properties::invalid(property, "the query writes its rows there, so name another topic"));
    }
    if let Some(start) = properties.get("START") {
        if sources.iter().all(|source| source.is_table) {
            return Err(properties::invalid(start, "tables are always read from their start"));
        }
        properties::check_start(start)?;
    }
    for stage in &stages {
        ProcessorName::new(&stage.name).map_err(|error| SqlError::invalid(span, error.to_string()))?;
    }
    if let Some(last) = stages.last_mut() {
        let sink = &mut Arc::make_mut(&mut last.document).sink;
        sink.topic.clone_from(&target.topic);
        row.iter_mut().for_each(|row| schemas::add_to_sink(row, schemas));
        sink.row = row;
        last.relations.insert_str(0, &schemas::describe(schemas));
    }
    apply(properties, settings.idle_ms, &mut stages)?;
    check(&stages, span).and(Ok(PersistentQuery { stages, sources, views, warnings, view: None }))
}

/// Gives each property to the stages that can use it. It is an error if there are none.
fn apply(properties: Properties<'_>, idle_ms: Option<u64>, stages: &mut [Stage]) -> Result<(), SqlError> {
    let [idle, shared, late, history] =
        ["IDLE", "SHARED_TIME", "LATE_TOPIC", "TABLE_HISTORY"].map(|name| properties.get(name));
    if let Some(property) = late
        && !stages.iter().any(|stage| has_late_records(&stage.document))
    {
        return Err(properties::invalid(property, "it needs WINDOW, OVER, or a join with a stream"));
    }
    if let Some(property) = idle.or(shared)
        && !stages.iter().any(|stage| closes_by_time(&stage.document))
    {
        return Err(properties::invalid(property, "it needs WINDOW, OVER, or a join of two streams"));
    }
    if let Some(property) = history
        && !stages.iter().any(|stage| joined_tables(&stage.document) == Some(1))
    {
        return Err(properties::invalid(property, "it needs a join of a stream with a table"));
    }
    let idle_ms = properties.duration_ms("IDLE")?.or(idle_ms);
    let history_ms = history.map(Property::duration_ms).transpose()?;
    let shared_time = shared.map(|_| properties.is_true("SHARED_TIME")).transpose()?;
    let late_topic = properties.topic("LATE_TOPIC")?;
    let on_error = properties.on_error()?;
    for document in stages.iter_mut().map(|stage| Arc::make_mut(&mut stage.document)) {
        document.on_error.clone_from(&on_error);
        if closes_by_time(document) {
            document.idle_ms = idle_ms;
            document.shared_time = shared_time;
        }
        if has_late_records(document) {
            document.late = late_topic.clone().map(|topic| LateRecords { topic });
        }
        if let (Some(1), Some(join)) = (joined_tables(document), &mut document.join) {
            join.history_ms = history_ms;
        }
    }
    Ok(())
}

/// How many sides of the document's join are tables.
fn joined_tables(document: &ProcessorDocument) -> Option<usize> {
    let join = document.join.as_ref()?;
    Some([&join.left, &join.right].iter().filter(|side| side.row.kind == RowKindWord::Table).count())
}

fn closes_by_time(document: &ProcessorDocument) -> bool {
    document.window.is_some() || document.over.is_some() || joined_tables(document) == Some(0)
}

fn has_late_records(document: &ProcessorDocument) -> bool {
    closes_by_time(document) || joined_tables(document) == Some(1)
}

/// Compiles the stages as their tasks will. That finds formats that do not fit, and texts that have grown beyond a
/// limit.
fn check(stages: &[Stage], span: Span) -> Result<(), SqlError> {
    for stage in stages {
        match &stage.once {
            Some(once) => once.start(Timestamp(0)).map(drop).map_err(|error| error.or_at(span))?,
            None => check_document(&stage.document).map_err(|error| error.at(span))?,
        }
    }
    Ok(())
}

fn check_document(document: &ProcessorDocument) -> Result<(), SqlError> {
    let sql = document.aggregate.as_ref().and_then(|aggregate| aggregate.sql.as_ref());
    let aggregate = sql.map(|sql| AggregatePlan::of_document(sql, document.window.is_some())).transpose()?;
    let over =
        document.rank.as_ref().map(OverPlan::of_rank).or(document.over.as_ref().map(OverPlan::of_over)).transpose()?;
    check_rows(document, aggregate.as_ref().map(AggregatePlan::columns).or(over.as_ref().map(OverPlan::columns)))
}
