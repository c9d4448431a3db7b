//! Views. Before a statement is planned, the name of each view is replaced by its query, as if `WITH` had named that
//! query. So a view reads with the permissions of its reader, and no document knows of views.

use std::borrow::Cow;

use super::queries;
use crate::error::{Span, SqlError};
use crate::limits::{SQL_QUERY_DEPTH_MAX, SQL_SELECTS_MAX, SQL_TEXT_BYTES_MAX};
use crate::plan::catalog::Catalog;
use crate::plan::clauses::windows;
use crate::plan::types::{Plan, Settings, ViewPlan};
use crate::syntax::{CreateView, Name, Query, Source, SourceInput, Statement, StatementKind, parse_view};

/// The places in the text of the n-th view of a statement begin at n times this. So no two texts share a place.
const PLACES_OF_TEXT: u32 = 2 * SQL_TEXT_BYTES_MAX as u32;

/// Writes out the views and the window functions of one statement.
pub(in crate::plan) struct Expansion<'a> {
    catalog: &'a dyn Catalog,
    /// Each use of a view, with the place of the name in the statement that leads to it.
    used: Vec<(String, Span)>,
    /// The views whose queries are being written out, from the outermost.
    open: Vec<String>,
    selects: usize,
}

impl<'a> Expansion<'a> {
    pub(in crate::plan) fn new(catalog: &'a dyn Catalog) -> Self {
        Self { catalog, used: Vec::new(), open: Vec::new(), selects: 0 }
    }

    /// The statement with only stored sources and inner queries. `DESCRIBE` of a view gets a query that reads the view.
    pub(in crate::plan) fn statement<'s>(&mut self, statement: &'s Statement) -> Result<Cow<'s, Statement>, SqlError> {
        let mut expanded = match &statement.kind {
            StatementKind::Describe(name) if find(name, self.catalog)?.is_some() => statement.describing_view(name),
            _ if statement.query().is_some() => statement.clone(),
            _ => return Ok(Cow::Borrowed(statement)),
        };
        self.open.extend(statement.created_view().map(|view| view.name.text.clone()));
        if let Some(query) = expanded.query_mut() {
            self.query(query, 1)?;
            query.check_limits()?;
            query.views = self.used.iter().map(|(view, _)| view.clone()).collect();
        }
        Ok(Cow::Owned(expanded))
    }

    /// Moves an error in the text of a view to the name in the statement that leads to the view.
    pub(in crate::plan) fn locate(&self, error: SqlError) -> SqlError {
        match self.view_at(error.span) {
            Some((view, span)) => SqlError { span: *span, detail: format!("in the view {view}, {error}"), ..error },
            None => error,
        }
    }

    fn view_at(&self, span: Span) -> Option<&(String, Span)> {
        self.used.get(((span.start / PLACES_OF_TEXT) as usize).checked_sub(1)?)
    }

    fn query(&mut self, query: &mut Query, depth: usize) -> Result<(), SqlError> {
        self.selects += 1;
        if self.selects > SQL_SELECTS_MAX || depth > SQL_QUERY_DEPTH_MAX {
            let detail = format!(
                "with its views written out, the query has more than {SQL_SELECTS_MAX} SELECTs, or is nested more than \
                 {SQL_QUERY_DEPTH_MAX} deep: store a view as a stream or table"
            );
            return Err(SqlError::too_large(query.span, detail));
        }
        query.inner_queries_mut().into_iter().try_for_each(|inner| self.query(inner, depth + 1))?;
        query.sources_mut().try_for_each(|source| self.source(source, depth + 1))?;
        windows::write_out(query, self.catalog)
    }

    fn source(&mut self, source: &mut Source, depth: usize) -> Result<(), SqlError> {
        let SourceInput::Stored(name) = &source.input else { return Ok(()) };
        let found = find(name, self.catalog)?;
        self.check_cycle(name, found.as_ref().map(|(view, _)| view))?;
        let Some((view, text)) = found else { return Ok(()) };
        self.used.push((view.clone(), self.view_at(name.span).map_or(name.span, |outer| outer.1)));
        let CreateView { query, .. } = parse_view(&text, self.used.len() as u32 * PLACES_OF_TEXT)?;
        let Source { input, columns, .. } = query.from.expect("it selects all from the query of the view");
        source.alias.get_or_insert_with(|| Name { span: name.span, ..Name::exact(&view) });
        source.input = input;
        source.columns = columns;
        self.open.push(view);
        source.queries_mut().try_for_each(|query| self.query(query, depth))?;
        self.open.pop();
        Ok(())
    }

    /// `view` is the stored view that the name means. A view that is being created is not stored yet.
    fn check_cycle(&self, name: &Name, view: Option<&String>) -> Result<(), SqlError> {
        let is_cycle = match view {
            Some(view) => self.open.contains(view),
            None => {
                let is_open = matches!(name.find(self.open.iter().map(String::as_str)), Ok(Some(_)));
                is_open && self.catalog.declaration(&name.text).is_none()
            }
        };
        if is_cycle {
            let detail =
                format!("the view {name} would read itself: name another source, or give the view another name");
            return Err(SqlError::invalid(name.span, detail));
        }
        Ok(())
    }
}

/// `CREATE VIEW`. Its query must be valid as a bounded one.
pub(in crate::plan) fn create(
    view: &CreateView,
    catalog: &dyn Catalog,
    settings: &Settings<'_>,
) -> Result<Plan, SqlError> {
    let query = queries::transient(&view.query, catalog, settings)?;
    let CreateView { name, if_exists, .. } = view;
    Ok(Plan::CreateView(Box::new(ViewPlan { name: name.text.clone(), span: name.span, if_exists: *if_exists, query })))
}

/// The exact name and the statement of the view that a name means.
pub(in crate::plan) fn find(name: &Name, catalog: &dyn Catalog) -> Result<Option<(String, String)>, SqlError> {
    if let Some(statement) = catalog.view(&name.text) {
        return Ok(Some((name.text.clone(), statement)));
    }
    let mut similar = catalog.declared_like(&name.text);
    let exact = name.find(similar.iter().map(String::as_str))?.map(|index| similar.swap_remove(index));
    Ok(exact.and_then(|exact| catalog.view(&exact).map(|statement| (exact, statement))))
}

/// Rejects a view as the target of a statement that changes rows.
pub(in crate::plan) fn reject_as_target(name: &Name, catalog: &dyn Catalog) -> Result<(), SqlError> {
    match find(name, catalog)? {
        Some(_) => {
            Err(SqlError::invalid(name.span, format!("{name} is a view, which has no records: write to its source")))
        }
        None => Ok(()),
    }
}
