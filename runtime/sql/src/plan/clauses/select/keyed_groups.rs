//! `GROUP BY` the key of a table. Each group then has one row of that table, so the query can use its other columns
//! too.

use super::Select;
use crate::error::SqlError;
use crate::plan::clauses::temporal;
use crate::plan::expressions::meanings::{self, Meaning};
use crate::plan::expressions::trees::rewrite;
use crate::plan::planner::Mode;
use crate::plan::relations::shape::has_value;
use crate::syntax::Expr;

impl Select<'_> {
    /// Puts `ANY_VALUE` around each such column of a result.
    pub(super) fn aggregate_keyed_columns(&mut self, groups: &[Expr]) -> Result<(), SqlError> {
        let keys: Vec<_> = groups.iter().collect();
        let tables: Vec<_> = (0..self.names.sources.len()).filter(|index| self.has_one_row_of(*index, &keys)).collect();
        if tables.is_empty() {
            return Ok(());
        }
        let names = &self.names;
        let values = self.outputs.named.iter_mut().map(|output| &mut output.value).chain(&mut self.having);
        let order = self.distinct_on.iter_mut().chain(self.order.iter_mut().map(|item| &mut item.value));
        for value in values.chain(&mut self.qualify).chain(order) {
            rewrite(value, &mut |expr, is_in_lambda| {
                if is_in_lambda {
                    return Ok(false);
                }
                if names.is_aggregate_call(expr) || has_value(groups, expr) {
                    return Ok(true);
                }
                let origin = expr.as_column().and_then(|name| names.origin(name));
                let is_keyed = origin.is_some_and(|origin| {
                    origin.source.is_some_and(|index| {
                        tables.contains(&index) && names.sources[index].has_column(&origin.name.text)
                    })
                });
                if is_keyed {
                    *expr = Expr::call("ANY_VALUE", vec![expr.clone()], expr.span);
                }
                Ok(is_keyed)
            })?;
        }
        Ok(())
    }

    /// Warns of the types among the values of `GROUP BY` or `DISTINCT`. Beside the key of its table, a column decides
    /// nothing.
    pub(super) fn check_equal_values(&self, values: &[&Expr]) {
        let deciding = values.iter().copied().filter(|value| {
            let source = value.as_column().and_then(|name| self.names.origin(name)?.source);
            !source.is_some_and(|index| self.has_one_row_of(index, values))
        });
        meanings::check_keys(deciding, &self.names);
    }

    /// Whether each group has at most one row of the source with this index.
    fn has_one_row_of(&self, index: usize, groups: &[&Expr]) -> bool {
        let source = &self.names.sources[index];
        let Some(stored) = &source.stored else { return false };
        // Keys that differ only in their microseconds are in one group.
        let columns = groups.iter().filter_map(|group| group.as_column()).filter(|name| {
            !self.names.planner.notes.has_database_types.get()
                || !matches!(self.names.meaning_of(name), Some(Meaning::Database(meaning)) if meaning.is_fine_time())
        });
        let origins = columns.filter_map(|name| self.names.origin(name));
        let grouped: Vec<_> =
            origins.filter(|origin| origin.source == Some(index)).map(|origin| &origin.name.text).collect();
        let keys: Vec<_> = source.columns.iter().filter(|column| column.is_key).collect();
        let has_key = !keys.is_empty() && keys.iter().all(|key| grouped.contains(&&key.name));
        // Otherwise the records of a stream get the rows of their own times, which can differ.
        let sees_one_version = self.names.planner.sources.borrow().iter().all(|source| source.is_table)
            || (self.mode() == Mode::Bounded
                && self.query.sources().nth(index).is_some_and(|written| {
                    written.current_rows.is_some()
                        || temporal::implies_current_rows(written, &stored.declaration, self.names.planner)
                }));
        has_key && stored.declaration.is_table() && !source.is_windowed() && self.sets.is_empty() && sees_one_version
    }
}
