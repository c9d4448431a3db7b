//! `INSERT INTO … VALUES` and `DELETE` by key: the planner computes their records, so that one bad value stops all of
//! them. Not here: the statements that read their rows first (`changes`, `upserts`).

mod changes;
mod edit;
mod upserts;

use levada_api::SinkSchema;
use levada_model::{Timestamp, WarningCode};

pub use self::changes::ChangePlan;
pub(in crate::plan) use self::changes::{check_returning, delete, update};
pub use self::edit::RowEdit;
use self::edit::RowTime;
pub use self::upserts::ProposedRows;
pub(in crate::plan) use self::upserts::upsert;
use super::schemas::{self, Choice};
use super::views;
use crate::binder::bind_as;
use crate::error::{Span, SqlError};
use crate::faults::Faults;
use crate::formats::{Layout, encoded};
use crate::limits::SQL_WRITE_BYTES_MAX;
use crate::plan::catalog::{self, Catalog, Column, Declaration, column_index};
use crate::plan::expressions::assigned_json::{self, JsonTarget};
use crate::plan::expressions::clock;
use crate::plan::expressions::lists;
use crate::plan::expressions::meanings;
use crate::plan::expressions::module_calls::reject_calls;
use crate::plan::expressions::names::Names;
use crate::plan::expressions::trees::{self, rewrite};
use crate::plan::planner::{Mode, Planner};
use crate::plan::reads::bounds::{NoColumns, choices_of, record_keys};
use crate::plan::relations::shape::Shape;
use crate::plan::types::{NewRecord, Plan, Settings, WrittenSchemas};
use crate::syntax::{Expr, ExprKind, List, Name, Query};
use crate::time_units::{Doubts, Role};
use crate::types::Type;
use crate::value::Value;

/// The rows of one statement usually share their mistake.
const WARNINGS_MAX: usize = 3;
/// The maximum number of columns that the warning about missing ones names.
const LISTED_COLUMNS_MAX: usize = 5;

/// Where a value of `INSERT` goes.
#[derive(Clone, PartialEq)]
enum Destination {
    /// A declared column, by its index.
    Column(usize),
    /// A field of a row without declared columns.
    Field(String),
    /// `ROWVALUE` of such a row.
    Value,
    /// `ROWKEY`, where no key is declared.
    Key,
    /// `ROWTIME`.
    Time,
}

/// Makes the records of one `INSERT`.
struct Inserter {
    target: Declaration,
    columns: Vec<Column>,
    layout: Layout,
    destinations: Vec<(Destination, Type)>,
    schemas: WrittenSchemas,
}

/// Computes the values of one statement. They share its limits of work and of size.
struct Evaluator<'a> {
    names: Names<'a>,
    faults: Faults,
    bytes: usize,
    /// The warnings about the first values that are probably not what was meant.
    warnings: Vec<String>,
}

pub(in crate::plan) fn insert(
    name: &Name,
    names: &[Name],
    rows: &[(Vec<Expr>, Span)],
    catalog: &dyn Catalog,
    settings: &Settings<'_>,
) -> Result<Plan, SqlError> {
    let inserter = Inserter::new(name, names, catalog)?;
    let (records, mut warnings) = inserter.records(rows, catalog, settings)?;
    warnings.extend(inserter.missing_columns_warning()?);
    let Inserter { target, schemas, .. } = inserter;
    Ok(Plan::Write {
        is_delete: false,
        name: target.name,
        topic: target.topic,
        records,
        schemas: schemas.into(),
        warnings,
    })
}

/// Plans a `DELETE` that reads no row. Returns `None` unless the condition names whole keys and nothing else.
fn delete_keys(
    name: &Name,
    query: &Query,
    target: &Declaration,
    catalog: &dyn Catalog,
    settings: &Settings<'_>,
) -> Result<Option<Plan>, SqlError> {
    let (Some(source), Some(condition)) = (&query.from, &query.condition) else { return Ok(None) };
    // Only a query can run an inner query or a module.
    if query.all_queries().len() > 1 || reject_calls(condition, "DELETE", catalog).is_err() {
        return Ok(None);
    }
    let planner = Planner::new(catalog, settings, Mode::Bounded);
    let mut names = Names::new(&planner);
    names.add_stored(name, source)?;
    let shape = Shape::of_declaration(target, name.span)?.resolve(0, &mut names);
    let conditions = names.condition(condition)?;
    lists::reject_whole_values(&conditions, &names)?;
    let of_parts = shape.key.iter().map(|part| conditions.iter().find_map(|term| choices_of(term, &part.values[0])));
    let of_parts: Option<Vec<_>> = of_parts.collect();
    let Some(of_parts) = of_parts else { return Ok(None) };
    if conditions.len() != shape.key.len() {
        return Ok(None);
    }
    let mut choices = Vec::new();
    let mut evaluator = Evaluator::new(&planner);
    for (part, values) in shape.key.iter().zip(of_parts) {
        let values = values.iter().map(|value| evaluator.evaluate(value, &part.sql_type));
        choices.push(values.collect::<Result<_, _>>()?);
    }
    let (layout, [key_schema, _]) = layout_of(target, catalog, name.span)?;
    let keys = record_keys(&choices, &layout).map_err(|detail| SqlError::invalid(condition.span, detail))?;
    let records = keys.into_iter().map(|key| NewRecord { key: Some(key), value: None, timestamp: None }).collect();
    Ok(Some(Plan::Write {
        is_delete: true,
        name: target.name.clone(),
        topic: target.topic.clone(),
        records,
        schemas: [key_schema, None].into(),
        warnings: [planner.notes.slips.take(), evaluator.warnings].concat(),
    }))
}

/// How the records of a stream or table are written. `ROWKEY` without a declaration is a key as decoding gives it.
fn layout_of(target: &Declaration, catalog: &dyn Catalog, span: Span) -> Result<(Layout, WrittenSchemas), SqlError> {
    let mut layout = Layout::new(&target.row).map_err(|error| error.at(span))?;
    let mut schemas = schemas::written(target, &target.written_columns()?, Choice::LatestOrOwn, catalog, span)?;
    if !layout.key.is_declared {
        schemas[0] = schemas::of_undeclared_key(target, catalog, span)?;
    }
    layout.key = layout.key.written_with(schemas[0].as_ref().map(|schema| &schema.sink));
    Ok((layout, schemas))
}

impl Inserter {
    fn new(name: &Name, names: &[Name], catalog: &dyn Catalog) -> Result<Self, SqlError> {
        views::reject_as_target(name, catalog)?;
        let target = catalog::target(name, catalog)?;
        let (layout, schemas) = layout_of(&target, catalog, name.span)?;
        let columns = target.columns()?;
        let written = target.in_selected_order(target.written_columns()?);
        let all: Vec<_> = written.iter().map(|column| Name::exact(&column.name)).collect();
        if names.is_empty() && all.is_empty() {
            let detail =
                format!("{name} has no declared columns: name the fields, as in INSERT INTO {name} (ROWKEY, a, b)");
            return Err(SqlError::invalid(name.span, detail));
        }
        let mut inserter = Self { target, columns, layout, destinations: Vec::new(), schemas };
        for name in if names.is_empty() { &all } else { names } {
            let destination = inserter.destination(name, &written)?;
            if inserter.destinations.iter().any(|other| other.0.overlaps(&destination.0)) {
                return Err(SqlError::invalid(name.span, format!("{name} gets a second value here: remove one")));
            }
            inserter.destinations.push(destination);
        }
        Ok(inserter)
    }

    fn destination(&self, name: &Name, written: &[Column]) -> Result<(Destination, Type), SqlError> {
        let is_open = self.target.row.columns.is_none();
        Ok(match column_index(name, written) {
            Ok(index) => {
                let index = column_index(&Name::exact(&written[index].name), &self.columns)?;
                (Destination::Column(index), self.columns[index].sql_type.clone())
            }
            Err(_) if name.is("ROWTIME") => (Destination::Time, Type::Json),
            Err(_) if name.is("ROWKEY") && !self.columns.iter().any(|column| column.is_key) => {
                (Destination::Key, Type::String)
            }
            Err(_) if name.is("ROWVALUE") && is_open => (Destination::Value, Type::Json),
            Err(_) if is_open => (Destination::Field(name.text.clone()), Type::Json),
            Err(error) => return Err(error),
        })
    }

    /// The indexes of the declared columns that the statement names.
    fn named_indexes(&self) -> impl Iterator<Item = usize> {
        self.destinations.iter().filter_map(|(destination, _)| {
            if let Destination::Column(index) = destination { Some(*index) } else { None }
        })
    }

    /// A key has the rules of a query, so that the same expression finds its row again.
    fn json_target(&self, destination: &Destination) -> Option<JsonTarget> {
        match destination {
            Destination::Column(index) => (!self.columns[*index].is_key).then_some(JsonTarget::Column),
            Destination::Field(_) | Destination::Value => Some(JsonTarget::Field),
            Destination::Key | Destination::Time => None,
        }
    }

    /// The index of the declared column that gives each row its time.
    fn time_column(&self) -> Result<Option<(usize, RowTime)>, SqlError> {
        for (index, column) in self.columns.iter().enumerate() {
            let name = Name { is_quoted: false, ..Name::exact(&column.name) };
            if let Some(time) = RowTime::of(&name, &self.target.row)? {
                return Ok(Some((index, time)));
            }
        }
        Ok(None)
    }

    /// A row of a table replaces the whole row of its key.
    fn missing_columns_warning(&self) -> Result<Option<String>, SqlError> {
        let named: Vec<_> = self.named_indexes().map(|index| &self.columns[index]).collect();
        let written = self.target.written_columns()?;
        let missing = written.iter().filter(|column| !named.contains(column));
        let missing: Vec<_> = missing.map(|column| Name::exact(&column.name)).collect();
        if missing.is_empty() || !self.target.is_table() {
            return Ok(None);
        }
        let listed = List(&missing[..missing.len().min(LISTED_COLUMNS_MAX)]);
        let more = if missing.len() > LISTED_COLUMNS_MAX { ", …" } else { "" };
        Ok(Some(format!(
            "INSERT replaces the whole row of a key, so a row that exists loses its {listed}{more}: write UPDATE to \
             change some columns, or name all columns"
        )))
    }

    /// The record of each row, and the warnings about their values.
    fn records(
        &self,
        rows: &[(Vec<Expr>, Span)],
        catalog: &dyn Catalog,
        settings: &Settings<'_>,
    ) -> Result<(Vec<NewRecord>, Vec<String>), SqlError> {
        let planner = Planner::new(catalog, settings, Mode::Bounded);
        let mut records = Vec::new();
        let mut evaluator = Evaluator::new(&planner);
        let time_column = self.time_column()?;
        for (row, span) in rows {
            let count = self.destinations.len();
            if row.len() != count {
                let detail = format!("the row has {} values: expected {count}, one for each column", row.len());
                return Err(SqlError::invalid(*span, detail));
            }
            let mut values = Vec::new();
            for (expr, (destination, sql_type)) in row.iter().zip(&self.destinations) {
                reject_calls(expr, "INSERT … VALUES", catalog)?;
                let mut expr = expr.clone();
                if let Some(target) = self.json_target(destination) {
                    assigned_json::mark(&mut expr, sql_type, target);
                }
                values.push(evaluator.evaluate(&expr, sql_type)?);
            }
            if let Some((index, time)) = &time_column {
                let given =
                    self.destinations.iter().position(|(destination, _)| *destination == Destination::Column(*index));
                // A schema may have a default for a column that is left out.
                if given.map_or(self.schemas[1].is_none(), |given| !time.accepts(&values[given])) {
                    let column = Name::exact(&self.columns[*index].name);
                    let warning = format!(
                        "a row has no valid time in {column}, which is the TIMESTAMP column, so every query skips the \
                         row: insert it with a time"
                    );
                    add_warning(&mut evaluator.warnings, warning);
                }
            }
            let record =
                self.record(values, &mut evaluator.faults).map_err(|detail| SqlError::invalid(*span, detail))?;
            evaluator.take_faults(*span)?;
            // Each record has the names of all columns.
            evaluator.count_bytes(record.value.as_ref().map_or(0, Vec::len), *span)?;
            records.push(record);
        }
        Ok((records, evaluator.warnings))
    }

    fn record(&self, values: Vec<Value<'static>>, faults: &mut Faults) -> Result<NewRecord, String> {
        let mut record = NewRecord { key: None, value: None, timestamp: None };
        let mut row = vec![Value::Null; self.columns.len()];
        let mut fields = Vec::new();
        for (value, (destination, _)) in values.into_iter().zip(&self.destinations) {
            match (destination, value) {
                (Destination::Column(index), value) => row[*index] = value,
                (Destination::Field(name), value) => fields.push((name.as_str().into(), value)),
                (Destination::Value, value) => record.value = Some(value.to_json().into_bytes()),
                (Destination::Key, Value::String(text)) => record.key = Some(text.into_owned().into_bytes()),
                (Destination::Key | Destination::Time, Value::Null) => {}
                (Destination::Key | Destination::Time, value) => match value.change_type(
                    &Type::Timestamp,
                    true,
                    &mut Doubts::counted(Role::Column, "ROWTIME", faults),
                ) {
                    Ok(Value::Timestamp(ms, _)) if ms >= 0 => record.timestamp = Some(ms),
                    _ => return Err("invalid ROWTIME: expected milliseconds or a date, from 1970".to_owned()),
                },
            }
        }
        let key = self.columns.iter().zip(&row).filter(|(column, _)| column.is_key).map(|(_, value)| value.borrowed());
        let key: Vec<_> = key.collect();
        if !key.is_empty() {
            record.key = self.layout.key(&key)?;
        }
        if self.target.is_table() && (record.key.is_none() || key.iter().any(Value::is_null)) {
            let which = if key.is_empty() { "ROWKEY" } else { "each column of the PRIMARY KEY" };
            return Err(format!("a row of a table needs its key: give {which} a value"));
        }
        if let Some(schema) = &self.schemas[1] {
            record.value = self.encoded_value(&schema.sink, &row);
        } else if !row.is_empty() {
            record.value = self.layout.value(&row);
        } else if record.value.is_none() {
            record.value = Some(Value::Struct(fields.into()).to_json().into_bytes());
        }
        Ok(record)
    }

    /// The JSON for a schema. It lacks the columns that the statement does not name, so that they get their defaults.
    fn encoded_value(&self, schema: &SinkSchema, row: &[Value<'_>]) -> Option<Vec<u8>> {
        let mut named = self.named_indexes().map(|index| (&self.columns[index], &row[index]));
        let mut out = Vec::new();
        if self.target.row.format.unwrapped {
            encoded::write(
                named.find(|(column, value)| !column.is_key && !value.is_null())?.1,
                !schema.as_text.is_empty(),
                &mut out,
            );
        } else {
            let fields = named.filter_map(|(column, value)| match encoded::field_of(schema, &column.name) {
                None if column.is_key => None,
                field => Some((field.unwrap_or(&column.name), value)),
            });
            encoded::write_record(fields, &schema.as_text, &mut out);
        }
        Some(out)
    }
}

impl Destination {
    fn overlaps(&self, other: &Self) -> bool {
        self == other || matches!((self, other), (Self::Field(_), Self::Value) | (Self::Value, Self::Field(_)))
    }
}

impl<'a> Evaluator<'a> {
    fn new(planner: &'a Planner<'a>) -> Self {
        Self {
            names: Names::new(planner),
            faults: Faults::new(Timestamp(planner.settings.now_ms)),
            bytes: 0,
            warnings: Vec::new(),
        }
    }

    /// The value of an expression without columns. What would be NULL and counted in a query is an error here.
    fn evaluate(&mut self, expr: &Expr, sql_type: &Type) -> Result<Value<'static>, SqlError> {
        let mut expr = expr.clone();
        rewrite(&mut expr, &mut |expr, _| {
            *expr = match expr.kind {
                ExprKind::Parameter(index) => trees::parameter(index, self.names.planner.settings.params, expr.span)?,
                _ if let Some(clock) = expr.as_column().and_then(clock::value) => clock,
                _ => return Ok(false),
            };
            Ok(true)
        })?;
        lists::write_out(&mut expr, &self.names)?;
        assigned_json::write_out(&mut expr, &self.names, &mut |warning| add_warning(&mut self.warnings, warning));
        meanings::settle(&mut expr, &self.names);
        let value = bind_as(&expr, sql_type, &mut NoColumns)?.evaluate(&[], &mut self.faults).into_owned();
        if let Some(detail) = self.faults.too_large() {
            return Err(SqlError::too_large(expr.span, format!("{detail}; here, all rows count as one record")));
        }
        self.take_faults(expr.span)?;
        self.count_bytes(value.size_bytes(), expr.span).and(Ok(value))
    }

    fn take_faults(&mut self, span: Span) -> Result<(), SqlError> {
        for fault in self.faults.take() {
            if fault.code == WarningCode::NullValue {
                return Err(SqlError::invalid(span, format!("the expression {}", fault.cause)));
            }
            add_warning(&mut self.warnings, format!("a row {} ({})", fault.cause, fault.detail));
        }
        Ok(())
    }

    fn count_bytes(&mut self, more: usize, span: Span) -> Result<(), SqlError> {
        self.bytes += more;
        if self.bytes > SQL_WRITE_BYTES_MAX {
            let detail =
                format!("the values and records need more than {SQL_WRITE_BYTES_MAX} bytes: write fewer at once");
            return Err(SqlError::too_large(span, detail));
        }
        Ok(())
    }
}

fn add_warning(warnings: &mut Vec<String>, warning: String) {
    if warnings.len() < WARNINGS_MAX && !warnings.contains(&warning) {
        warnings.push(warning);
    }
}
