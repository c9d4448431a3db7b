//! Reads the statement of a stored query again, for what its documents and its declaration do not say. Releases before feature level
//! 15 have lost the meanings of values, and have sorted key columns. Their documents keep running as they are.

use std::sync::Arc;

use serde_json::value::RawValue;

use super::catalog::{Catalog, Column, Declaration};
use super::meanings::ColumnMeanings;
use super::planner::{Mode, Planner};
use super::types::Settings;
use super::views::Expansion;
use crate::syntax::{StatementKind, parse_statements};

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
#[must_use]
pub fn review(statement: &str, result: &Declaration, documents: &[&str], catalog: &dyn Catalog) -> Review {
    let Ok([statement]) = <[_; 1]>::try_from(parse_statements(statement).unwrap_or_default()) else {
        return Review::default();
    };
    let Ok(statement) = Expansion::new(catalog).statement(&statement) else { return Review::default() };
    let is_insert = matches!(statement.kind, StatementKind::InsertQuery { .. });
    let selected = result.selected.as_ref().filter(|_| !is_insert);
    let Some(query) = statement.query().filter(|_| selected.is_none_or(|selected| selected.older.is_some())) else {
        return Review::default();
    };
    // The values of `?` are only in the documents.
    let params = vec![RawValue::NULL.to_owned(); statement.parameters];
    let settings = Settings { params: &params, ..Settings::default() };
    let mut planner = Planner::new(catalog, &settings, Mode::Persistent);
    planner.notes.continues_older = true;
    // If a source has changed since, the notes still have what came before the error.
    let select = planner.resolve(&Arc::new(query.clone())).ok();

    let name = &result.name;
    let remedy = match is_insert {
        true => "TERMINATE the query and run its INSERT again; the rows that it has written stay".to_owned(),
        false => format!("DROP {name} with DELETE TOPIC, and create it again"),
    };
    let mut faults = Vec::new();
    for correction in planner.notes.corrections.take() {
        if !documents.iter().any(|document| document.contains(&correction.written)) {
            faults.push(format!("an earlier release has planned its query, in which {}: {remedy}", correction.fault));
        }
    }
    if selected.and_then(|selected| selected.older).is_some_and(|older| older.has_wrong_rows) {
        faults.push(format!("it still has the rows of a query that an earlier release has planned wrongly: {remedy}"));
    }
    let has_wrong_rows = !faults.is_empty();
    // A later release has given these warnings to the author of the statement.
    if selected.is_none() && !is_insert {
        faults.extend(planner.notes.slips.take().into_iter().chain(statement.slip_in_properties()));
        faults.extend(planner.notes.clock_warning().filter(|_| result.is_table()));
    }
    let Some(select) = select else { return Review { faults, has_wrong_rows, ..Review::default() } };
    if !is_insert && let Ok(heading) = select.heading() {
        faults.extend(moved_keys(&heading.columns, result));
    }
    Review { meanings: planner.meanings_of(&select), faults, has_wrong_rows }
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
