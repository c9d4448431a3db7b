//! Reads the statement of a stored query again, for what its documents and its declaration do not say. Releases before
//! feature level 15 have lost the meanings of values, and have sorted key columns. Their documents keep running as they
//! are.

use std::sync::Arc;

use serde_json::value::RawValue;

use crate::plan::catalog::{Catalog, Column, Declaration};
use crate::plan::documents::expressions;
use crate::plan::expressions::meanings::{ColumnMeanings, Rewrite};
use crate::plan::planner::{Mode, Planner, Wish};
use crate::plan::statements::views::Expansion;
use crate::plan::types::Settings;
use crate::plan::warnings::notes::OR_MATERIALIZED;
use crate::syntax::{Expr, Query, parse_statements, rejected_join};

/// What the statement of a stored query shows.
#[derive(Default)]
pub struct Review {
    /// What the columns of its result mean.
    pub meanings: ColumnMeanings,
    /// Why its result can be wrong, each with the remedy after a colon. They quote the statement.
    pub faults: Vec<String>,
    /// Whether one of them is a fault of the planner that has changed values.
    pub has_wrong_rows: bool,
}

/// `result` is what the query writes, and `documents` has the text of each stage. The catalog must have all sources.
pub fn review(statement: &str, result: &Declaration, documents: &[&str], catalog: &dyn Catalog) -> Review {
    let is_insert = statement.get(.."INSERT".len()).is_some_and(|word| word.eq_ignore_ascii_case("INSERT"));
    let remedy = match is_insert {
        true => "TERMINATE the query and run its INSERT again; the rows that it has written stay".to_owned(),
        false => format!("DROP {} with DELETE TOPIC, and create it again", result.name),
    };
    let Ok(statements) = parse_statements(statement) else { return of_rejected(statement, &remedy) };
    let [statement] = &statements[..] else { return Review::default() };
    let Ok(statement) = Expansion::new(catalog).statement(statement) else { return Review::default() };
    let selected = if is_insert { None } else { result.selected.as_ref() };
    let Some(query) = statement.query() else { return Review::default() };
    let may_be_older = selected.is_none_or(|selected| selected.older.is_some());
    // The values of `?` are only in the documents.
    let params = vec![RawValue::NULL.to_owned(); statement.parameters];
    let settings = Settings { params: &params, ..Settings::default() };
    let mut planner = Planner::new(catalog, &settings, Mode::Persistent);
    planner.notes.continues_older = may_be_older;
    // If a source has changed since, the notes still have what came before the error.
    let select = planner.resolve(&Arc::new(query.clone())).ok();

    let clock_fault = planner.notes.clock_warning().map(|warning| warning + OR_MATERIALIZED);
    if !may_be_older {
        return Review { faults: clock_fault.into_iter().collect(), ..Review::default() };
    }
    let mut missing = planner.notes.corrections.take();
    missing.retain(|correction| !documents.iter().any(|document| has_rewrite(document, &correction.rewrite)));
    // No document has a column of an inner query that nothing reads.
    if !missing.is_empty()
        && let Some(planned) = planned_expressions(query, result, catalog, &settings)
    {
        missing.retain(|correction| correction.rewrite.is_in(&planned));
    }
    let mut faults: Vec<_> = missing
        .iter()
        .map(|correction| format!("an earlier release has planned its query, in which {}: {remedy}", correction.fault))
        .collect();
    if selected.and_then(|selected| selected.older).is_some_and(|older| older.has_wrong_rows) {
        faults.push(format!("it still has the rows of a query that an earlier release has planned wrongly: {remedy}"));
    }
    let has_wrong_rows = !faults.is_empty();
    // A later release has given these warnings to the author of the statement.
    if selected.is_none() && !is_insert {
        faults.extend(planner.notes.slips.take().into_iter().chain(statement.slip_in_properties()));
    }
    faults.extend(clock_fault);
    let Some(select) = select else { return Review { faults, has_wrong_rows, ..Review::default() } };
    if !is_insert && let Ok(heading) = select.heading() {
        faults.extend(moved_keys(&heading.columns, result));
    }
    Review { meanings: planner.meanings_of(&select), faults, has_wrong_rows }
}

/// Reviews a statement that only an earlier release can parse.
fn of_rejected(statement: &str, remedy: &str) -> Review {
    let Some((word, instead)) = rejected_join(statement) else { return Review::default() };
    let fault = format!(
        "an earlier release has planned its query, in which {word} before JOIN is only the alias of a source: {remedy}. \
         For {word} JOIN, {instead}"
    );
    Review { faults: vec![fault], has_wrong_rows: true, ..Review::default() }
}

/// `document` is stored JSON.
fn has_rewrite(document: &str, rewrite: &Rewrite) -> bool {
    document.parse().is_ok_and(|document| expressions(&document).is_ok_and(|all| rewrite.is_in(&all)))
}

/// The expressions of all documents that this release makes of the query. None if it cannot plan the query.
fn planned_expressions(
    query: &Query,
    result: &Declaration,
    catalog: &dyn Catalog,
    settings: &Settings<'_>,
) -> Option<Vec<Expr>> {
    let mut planner = Planner::new(catalog, settings, Mode::Persistent);
    planner.notes.continues_older = true;
    let tree = planner.tree(query, if result.is_table() { Wish::Table } else { Wish::Stream }, None).ok()?;
    let stages = tree.stages(&result.name, ["earliest"; 2]).ok()?;
    let of_stages = stages.iter().map(|stage| expressions(&stage.document).ok());
    Some(of_stages.collect::<Option<Vec<_>>>()?.concat())
}

fn moved_keys(selected: &[Column], result: &Declaration) -> Option<String> {
    let declared = result.selected_columns().ok()?;
    let keys: Vec<_> = declared.iter().filter(|column| column.is_key).map(|column| column.name.as_str()).collect();
    let wanted: Vec<_> =
        selected.iter().map(|column| column.name.as_str()).filter(|name| keys.contains(name)).collect();
    (wanted.len() == keys.len() && wanted != keys).then(|| {
        format!(
            "its key columns have the order {}, and not the selected order {}, so *, UNION and INSERT swap their values: \
             select them in the first order with CREATE OR REPLACE, or DROP {} and create it again",
            keys.join(", "),
            wanted.join(", "),
            result.name
        )
    })
}
