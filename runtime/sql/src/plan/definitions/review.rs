//! Reads the statement of a stored query again, for what its documents and its declaration do not say.

use std::sync::Arc;

use serde_json::value::RawValue;

use crate::plan::catalog::Catalog;
use crate::plan::planner::{Mode, Planner};
use crate::plan::statements::views::Expansion;
use crate::plan::types::Settings;
use crate::plan::warnings::notes::OR_MATERIALIZED;
use crate::syntax::parse_statements;

/// The warning for a stored query that compares with the clock, with its remedy. It quotes the statement. The catalog
/// must have all sources.
pub fn clock_warning(statement: &str, catalog: &dyn Catalog) -> Option<String> {
    let statements = parse_statements(statement).ok()?;
    let [statement] = &statements[..] else { return None };
    let statement = Expansion::new(catalog).statement(statement).ok()?;
    // The values of `?` are only in the documents.
    let params = vec![RawValue::NULL.to_owned(); statement.parameters];
    let settings = Settings { params: &params, is_stored: true, ..Settings::default() };
    let planner = Planner::new(catalog, &settings, Mode::Persistent);
    // If a source has changed since, the notes still have what came before the error.
    drop(planner.resolve(&Arc::new(statement.query()?.clone())));
    planner.notes.clock_warning().map(|warning| warning + OR_MATERIALIZED)
}
