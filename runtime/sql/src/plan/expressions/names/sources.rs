//! The sources of a `SELECT`, and the names that each one has.

use std::collections::BTreeSet;

use levada_api::echo;

use super::Names;
use crate::connect::PAYLOAD;
use crate::error::{Span, SqlError};
use crate::limits::SQL_COLUMNS_MAX;
use crate::plan::catalog::{self, Catalog, Column, Declaration};
use crate::plan::clauses::select::Heading;
use crate::plan::expressions::clock;
use crate::plan::expressions::meanings::{Meaning, PostgresType};
use crate::plan::planner::Planner;
use crate::plan::types::{OpenFields, QuerySource};
use crate::rows::pseudo_column;
use crate::syntax::{Expr, ExprKind, Name, Query, Source, Statement};
use crate::types::Type;

/// A stream, a table, a topic or an inner query.
#[derive(Clone)]
pub(in crate::plan) struct NamedSource {
    pub(in crate::plan) alias: String,
    pub(in crate::plan) span: Span,
    pub(in crate::plan) columns: Vec<Column>,
    /// The undeclared fields that were resolved.
    pub(in crate::plan) fields: Vec<Name>,
    /// The stored stream or table, or `None` for an inner query.
    pub(in crate::plan) stored: Option<Stored>,
    /// Each `*` over undeclared fields, if the source is an inner query.
    pub(in crate::plan) spreads: Vec<OpenFields>,
}

#[derive(Clone)]
pub(in crate::plan) struct Stored {
    pub(in crate::plan) declaration: Declaration,
    /// The index among the sources of the whole query.
    pub(in crate::plan) index: usize,
}

impl Names<'_> {
    pub(in crate::plan) fn add_stored(&mut self, name: &Name, source: &Source) -> Result<(), SqlError> {
        let (declaration, is_declared) = catalog::source(name, self.planner.catalog)?;
        let mut all = self.planner.sources.borrow_mut();
        all.push(QuerySource {
            name: declaration.name.clone(),
            topic: declaration.topic.clone(),
            span: source.span,
            is_table: declaration.is_table(),
            is_declared,
            ..QuerySource::default()
        });
        if declaration.selected.as_ref().is_some_and(|selected| selected.meanings.has_database_types()) {
            self.planner.notes.has_database_types.set(true);
        }
        let alias = declaration.name.clone();
        let heading = Heading { columns: declaration.selected_columns()?, spreads: Vec::new() };
        let stored = Stored { declaration, index: all.len() - 1 };
        drop(all);
        self.add(source, alias, heading, Some(stored))
    }

    pub(in crate::plan) fn add_inner(&mut self, mut heading: Heading, source: &Source) -> Result<(), SqlError> {
        let known = heading.spreads.first().map_or(heading.columns.len(), |spread| spread.at);
        if let Some(name) = source.columns.get(known) {
            return Err(SqlError::invalid(
                name.span,
                format!("the query has only {known} columns to name: remove {name}"),
            ));
        }
        heading.columns.iter_mut().zip(&source.columns).for_each(|(column, name)| column.name.clone_from(&name.text));
        for name in &source.columns {
            if heading.columns.iter().filter(|column| column.name == name.text).count() > 1 {
                return Err(SqlError::invalid(name.span, format!("two columns are named {name}: rename one")));
            }
        }
        self.add(source, format!("query{}", self.sources.len() + 1), heading, None)
    }

    /// The index of the source with this alias.
    pub(in crate::plan) fn source(&self, alias: &Name) -> Result<usize, SqlError> {
        let aliases = self.sources[..self.visible].iter().map(|source| source.alias.as_str());
        alias.find(aliases.clone())?.ok_or_else(|| {
            let mut error = alias.unknown("source", aliases);
            error.detail += &format!(" (a field of a column is {alias}->name)");
            error
        })
    }

    /// `name` is its alias, unless it has another one.
    fn add(&mut self, source: &Source, name: String, heading: Heading, stored: Option<Stored>) -> Result<(), SqlError> {
        let alias = source.alias.as_ref().map_or(name, |alias| alias.text.clone());
        if self.sources.iter().any(|other| other.alias == alias) {
            let span = source.alias.as_ref().map_or(source.span, |alias| alias.span);
            return Err(SqlError::invalid(span, format!("two sources are named {}: rename one with AS", echo(&alias))));
        }
        let Heading { columns, spreads } = heading;
        self.sources.push(NamedSource { alias, span: source.span, columns, fields: Vec::new(), stored, spreads });
        self.visible = self.sources.len();
        Ok(())
    }
}

impl NamedSource {
    /// Whether its last records have a field. None if it has no records, or they are not known.
    pub(super) fn has_sampled(&self, name: &Name, planner: &Planner<'_>) -> Option<bool> {
        let index = match (&self.stored, &self.spreads[..]) {
            (Some(stored), _) => stored.index,
            (None, [only]) if only.prefix.is_empty() => only.source?,
            (None, _) => return None,
        };
        let topic = &planner.sources.borrow()[index].topic;
        let (_, fields) =
            planner.settings.sampled_fields.iter().find(|sample| sample.0 == *topic && !sample.1.is_empty())?;
        Some(fields.iter().any(|field| field.eq_ignore_ascii_case(&name.text)))
    }

    /// What one of its columns or fields means.
    pub(super) fn meaning_of(&self, name: &Name, planner: &Planner<'_>) -> Option<Meaning> {
        if let Some(stored) = &self.stored {
            return planner.stored_meanings(stored.index).of(name);
        }
        if let Some(column) = self.columns.iter().find(|column| column.name == name.text) {
            return column.meaning.clone();
        }
        self.spreads
            .iter()
            .find_map(|spread| planner.stored_meanings(spread.source?).of(&without_prefix(name, &spread.prefix)?))
    }

    pub(super) fn has_database_types(&self) -> bool {
        match self.stored.as_ref().and_then(|stored| stored.declaration.selected.as_ref()) {
            Some(selected) => selected.is_mirrored || selected.meanings.has_database_types(),
            None => self.columns.iter().any(|column| column.database_type.is_some()),
        }
    }

    /// A stored result keeps only the types that SQL lacks.
    pub(super) fn database_type_of(&self, name: &Name) -> Option<PostgresType> {
        let column = self.columns.iter().find(|column| column.name == name.text)?;
        let Some(stored) = &self.stored else { return column.database_type.clone() };
        let meaning = stored.declaration.selected.as_ref()?.meanings.of(name);
        let is_known = stored.declaration.is_mirrored() || meaning.as_ref().is_some_and(Meaning::is_of_database);
        is_known.then(|| PostgresType::of_sql(&column.sql_type, meaning.as_ref()))
    }

    /// Whether every name is a field.
    pub(in crate::plan) fn is_open(&self) -> bool {
        self.stored.as_ref().map_or(!self.spreads.is_empty(), |stored| stored.declaration.row.columns.is_none())
    }

    pub(in crate::plan) fn is_windowed(&self) -> bool {
        self.stored.as_ref().is_some_and(|stored| stored.declaration.row.windowed)
    }

    /// Whether it has a column of this name, in any case.
    pub(in crate::plan) fn has_column(&self, name: &str) -> bool {
        self.columns.iter().any(|column| column.name.eq_ignore_ascii_case(name))
    }

    /// Whether it has a declared column `payload`, or the query names such a field.
    pub(in crate::plan) fn has_payload(&self) -> bool {
        self.has_column(PAYLOAD) || self.fields.iter().any(|field| field.text.eq_ignore_ascii_case(PAYLOAD))
    }

    pub(in crate::plan) fn spread_columns(&self) -> impl Iterator<Item = String> {
        (0..self.spreads.len()).map(spread_column)
    }

    /// The exact name and the type of a column or a field.
    pub(super) fn column(&mut self, name: &Name) -> Result<(Name, Type), SqlError> {
        match self.find(name)? {
            Some(found) => Ok(found),
            None if self.stored.is_none() && pseudo_column(name, false).is_some() => {
                Err(SqlError::invalid(name.span, format!("the rows of an inner query have no {name}: select it there")))
            }
            None if self.stored.is_none()
                && self.is_open()
                && self.spreads.iter().all(|spread| without_prefix(name, &spread.prefix).is_none()) =>
            {
                let names = self
                    .spreads
                    .iter()
                    .map(|spread| Name::exact(&format!("{}{}", spread.prefix, name.text)).to_string());
                let detail =
                    format!("no column {name} in the inner query: write {}", names.collect::<Vec<_>>().join(" or "));
                Err(SqlError::invalid(name.span, detail))
            }
            None if self.is_open() => Ok((self.field(name)?, Type::Json)),
            None => Err(name.unknown("column", self.columns.iter().map(|column| column.name.as_str()))),
        }
    }

    /// Finds a column, or a pseudocolumn that each row has. Of the latter, an inner query passes only the time.
    pub(super) fn find(&self, name: &Name) -> Result<Option<(Name, Type)>, SqlError> {
        if let Some(index) = name.find(self.columns.iter().map(|column| column.name.as_str()))? {
            return Ok(Some((Name::exact(&self.columns[index].name), self.columns[index].sql_type.clone())));
        }
        let pseudo =
            pseudo_column(name, self.is_windowed()).filter(|found| self.stored.is_some() || found.0 == "ROWTIME");
        Ok(pseudo.map(|(name, sql_type)| (Name::exact(name), sql_type)))
    }

    fn field(&mut self, name: &Name) -> Result<Name, SqlError> {
        if !self.fields.iter().any(|field| field.text == name.text && field.is_quoted == name.is_quoted) {
            if self.fields.len() == SQL_COLUMNS_MAX {
                let detail = format!("a query names at most {SQL_COLUMNS_MAX} fields of a source: divide it");
                return Err(SqlError::too_large(name.span, detail));
            }
            self.fields.push(name.clone());
        }
        Ok(name.clone())
    }
}

/// The topics without declared columns in which a statement could mean a field or something else by one name. The
/// planner needs the fields of their last records in
/// [`Settings::sampled_fields`](crate::plan::Settings::sampled_fields).
pub(in crate::plan) fn topics_to_sample(statement: &Statement, catalog: &dyn Catalog) -> Vec<String> {
    let queries = statement.query().map(Query::all_queries).unwrap_or_default();
    let is_doubtful = |part: &&Expr| {
        matches!(part.kind, ExprKind::Over(_) | ExprKind::Query(_))
            || part.as_column().is_some_and(|name| name.is("ALL") || clock::value(name).is_some())
    };
    if queries.iter().all(|query| query.joins.is_empty()) && !statement.parts().iter().any(is_doubtful) {
        return Vec::new();
    }
    let declarations =
        queries.into_iter().flat_map(Query::sources).filter_map(|source| catalog::stored(source, catalog));
    let topics: BTreeSet<_> =
        declarations.filter(|source| source.row.columns.is_none()).map(|source| source.topic).collect();
    topics.into_iter().collect()
}

/// The rest of a name that begins with the prefix of a `*`.
pub(in crate::plan) fn without_prefix(name: &Name, prefix: &str) -> Option<Name> {
    let start = name.text.get(..prefix.len()).filter(|start| start.eq_ignore_ascii_case(prefix))?;
    Some(Name { text: name.text[start.len()..].to_owned(), ..name.clone() })
}

/// The column of an inner query's relation that has the JSON object behind one of its `*`.
pub(in crate::plan) fn spread_column(index: usize) -> String {
    format!("*{index}")
}
