//! The grammar of `UNNEST` and `GENERATE_SERIES` in `FROM`. Each becomes an inner query that selects `EXPLODE` of its
//! arrays.
//!
//! Not here: the functions of windows (`windows`), and how such a query gets the columns of earlier sources
//! (`plan::clauses::lateral`).

use std::sync::Arc;

use super::name::Name;
use super::parser::Parser;
use super::queries::Query;
use super::sources::{Source, SourceInput};
use super::tree::{Expr, ExprKind, SelectItem};
use crate::error::{Span, SqlError};

impl Parser<'_> {
    pub(super) fn is_at_table_function(&self) -> bool {
        let first = usize::from(self.is_at("LATERAL"));
        ["UNNEST", "EXPLODE", "GENERATE_SERIES"].iter().any(|name| self.ahead(first).is(name))
            && self.ahead(first + 1).is("(")
    }

    /// The call with its alias. As in PostgreSQL, the alias also names the column of a single array.
    pub(super) fn table_function(&mut self) -> Result<Source, SqlError> {
        self.take("LATERAL");
        let function = self.name()?;
        let arguments = self.row_values()?;
        let span = self.since(function.span);
        let arrays = if function.is("GENERATE_SERIES") { vec![series(arguments, span)?] } else { arguments };
        let positions = self.take("WITH ORDINALITY").then(|| positions(&arrays, span));
        self.check_alias()?;
        let alias = self.alias()?.unwrap_or_else(|| Name { text: function.text.to_ascii_lowercase(), ..function });
        let columns = if self.is_at("(") { self.names_in_parentheses()? } else { Vec::new() };

        let count = arrays.len();
        let names =
            (0..count).map(|index| if count == 1 { alias.clone() } else { Name::exact(&format!("col_{index}")) });
        let named = arrays.into_iter().zip(names).chain(positions.map(|array| (array, Name::exact("ordinality"))));
        let items = named.map(|(array, name)| SelectItem::Value {
            value: Expr::call("EXPLODE", vec![array], span),
            alias: Some(name),
        });
        let query = Query { span, items: items.collect(), is_function: true, ..Query::default() };
        query.check_limits()?;
        Ok(Source { alias: Some(alias), columns, ..Source::new(SourceInput::Query(Arc::new(query)), span) })
    }
}

/// The scalar `GENERATE_SERIES` is ksqlDB's, which counts down if the last value is the smaller one. A chart needs no
/// rows then.
fn series(arguments: Vec<Expr>, span: Span) -> Result<Expr, SqlError> {
    if !(2..=3).contains(&arguments.len()) {
        return Err(SqlError::syntax(
            span,
            "wrong number of arguments: expected GENERATE_SERIES(first, last [, step])",
        ));
    }
    Ok(Expr::call("GENERATE_ARRAY", arguments, span))
}

/// The numbers from 1 to the length of the longest array.
fn positions(arrays: &[Expr], span: Span) -> Expr {
    let [zero, one] = ["0", "1"].map(|digits| Expr::new(ExprKind::Number(digits.to_owned()), span));
    let lengths = arrays.iter().map(|array| Expr::call("ARRAY_LENGTH", vec![array.clone()], span));
    Expr::call("GENERATE_ARRAY", vec![one, Expr::call("GREATEST", lengths.chain([zero]).collect(), span)], span)
}
