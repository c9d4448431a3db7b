//! Resolves an expression: finds the column, alias, parameter or window that each name in it means.
//! Not here: the names of functions (`functions`), and the columns of an outer query (`subqueries`).

use super::{NamedSource, Names, Origin};
use crate::binder::bind_as;
use crate::error::{Span, SqlError};
use crate::limits::{SQL_DEPTH_MAX, SQL_TEXT_BYTES_MAX};
use crate::plan::expressions::trees::{self, rewrite};
use crate::plan::expressions::typing::{ExprContext, Typing};
use crate::plan::expressions::{assigned_json, clock, lists, meanings, postgres, ratios};
use crate::plan::tickets::memberships;
use crate::rows::pseudo_column;
use crate::syntax::{Expr, ExprKind, Name, NamedType, OverWindow};
use crate::types::Type;

impl Names<'_> {
    pub(in crate::plan) fn resolve(&mut self, expr: &Expr) -> Result<Expr, SqlError> {
        self.resolve_with(expr, &[])
    }

    /// Outside aggregates, a name that is no column may also be one of these aliases.
    pub(in crate::plan) fn resolve_with(&mut self, expr: &Expr, aliases: &[(&str, &Expr)]) -> Result<Expr, SqlError> {
        let mut resolved = expr.clone();
        rewrite(&mut resolved, &mut |expr, is_in_lambda| {
            *expr = match &mut expr.kind {
                ExprKind::Parameter(index) => trees::parameter(*index, self.planner.settings.params, expr.span)?,
                ExprKind::In { value, list, .. }
                    if let Some(members) = memberships::Members::of(list, self.planner) =>
                {
                    **value = self.resolve_with(value, aliases)?;
                    *list = members.beside(&self.result_type(value)?)?;
                    return Ok(true);
                }
                ExprKind::Column { source: Some(source), name } => match self.source(source) {
                    Ok(index) => self.column_of(index, name, expr.span)?,
                    Err(error) => self.outer_column(Some(source), name)?.ok_or(error)?,
                },
                ExprKind::Column { source: None, name } => self.column_or_alias(name, aliases)?,
                ExprKind::Call { name, .. } if NamedType::of(name).is_some() => return Ok(false),
                ExprKind::Call { name, arguments, .. } => {
                    *name = self.function(name)?;
                    if !is_in_lambda {
                        postgres::write_out_rows(name, arguments, self);
                    }
                    if aliases.is_empty() || is_in_lambda || !self.is_aggregate(name) {
                        return Ok(false);
                    }
                    self.resolve(expr)?
                }
                ExprKind::Over(_) | ExprKind::Query(_) if is_in_lambda => {
                    return Err(SqlError::invalid(
                        expr.span,
                        "a lambda cannot have OVER or a query: compute it in an inner query",
                    ));
                }
                ExprKind::Over(call) => {
                    call.name = self.function(&call.name)?;
                    self.write_out(&mut call.window)?;
                    let was_in_over = std::mem::replace(&mut self.is_in_over, true);
                    for value in expr.children_mut() {
                        *value = self.resolve_with(value, aliases)?;
                    }
                    self.is_in_over = was_in_over;
                    return Ok(true);
                }
                ExprKind::Query(subquery) => return self.add_subquery(subquery).and(Ok(false)),
                _ => return Ok(false),
            };
            Ok(true)
        })?;
        if trees::depth(&resolved) > SQL_DEPTH_MAX {
            let detail = format!(
                "with its aliases and ? written out, the expression has more than {SQL_DEPTH_MAX} levels: simplify it"
            );
            return Err(SqlError::too_large(expr.span, detail));
        }
        postgres::write_out(&mut resolved, self)?;
        lists::write_out(&mut resolved, self)?;
        assigned_json::write_out(&mut resolved, self, &mut |warning| self.planner.notes.add_slip(warning));
        meanings::settle(&mut resolved, self);
        ratios::widen(&mut resolved, self)?;
        Ok(resolved)
    }

    /// Resolves and checks what follows `WHERE` or `ON`, and returns its conjuncts.
    pub(in crate::plan) fn condition(&mut self, condition: &Expr) -> Result<Vec<Expr>, SqlError> {
        let mut condition = self.resolve(condition)?;
        lists::simplify_filter(&mut condition);
        if let Some(call) = self.find_aggregate(&condition) {
            return Err(SqlError::invalid(call.span, "an aggregate cannot filter rows: move the condition to HAVING"));
        }
        self.check_no_window(&condition)?;
        bind_as(&condition, &Type::Boolean, &mut Typing { names: self, context: ExprContext::Condition })?;
        Ok(trees::conjuncts(condition))
    }

    /// A copy of a resolved expression, where an alias or a position names it.
    pub(in crate::plan) fn expand(&mut self, value: &Expr, span: Span) -> Result<Expr, SqlError> {
        self.count_copy(value.to_string().len(), span).map(|()| value.clone())
    }

    fn count_copy(&mut self, bytes: usize, span: Span) -> Result<(), SqlError> {
        self.expanded_bytes += bytes;
        if self.expanded_bytes > SQL_TEXT_BYTES_MAX {
            return Err(SqlError::too_large(span, "with its aliases written out, the query is too long: divide it"));
        }
        Ok(())
    }

    /// Gives a window what it lacks of the named one that it continues. That can only continue an earlier one.
    fn write_out(&mut self, window: &mut OverWindow) -> Result<(), SqlError> {
        let mut known = self.windows.len();
        while let Some(name) = window.base.take() {
            let names = self.windows[..known].iter().map(|(name, _)| name.text.as_str());
            known = name.find(names.clone())?.ok_or_else(|| name.unknown("window", names))?;
            self.count_copy(self.windows[known].1.to_string().len(), name.span)?;
            window.continue_from(&self.windows[known].1);
        }
        Ok(())
    }

    fn column_or_alias(&mut self, name: &Name, aliases: &[(&str, &Expr)]) -> Result<Expr, SqlError> {
        if self.is_window_bound(name) {
            return Ok(self.own_column(&name.text.to_ascii_uppercase(), Type::BigInt, name.span));
        }
        if let Some(index) = name.find(self.merged.iter().map(|merged| merged.0.as_str()))? {
            return Ok(Expr { span: name.span, ..self.merged[index].1.clone() });
        }
        let mut owners = Vec::new();
        for (index, source) in self.sources[..self.visible].iter().enumerate() {
            owners.extend(source.find(name)?.map(|_| index));
        }
        if owners.len() > 1
            && let Some((pseudo @ ("ROWTIME" | "ROWKEY"), sql_type)) = pseudo_column(name, false)
            && owners.iter().any(|index| !self.sources[*index].has_column(pseudo))
        {
            return Ok(self.own_column(pseudo, sql_type, name.span));
        }
        if owners.is_empty() {
            let mut fields = self.sources.iter().flat_map(|source| &source.fields);
            if !fields.any(|field| field.text == name.text)
                && let Some(index) = name.find(aliases.iter().map(|alias| alias.0))?
            {
                return self.expand(aliases[index].1, name.span);
            }
            owners.extend((0..self.visible).filter(|index| self.sources[*index].is_open()));
            let mut sampled = self.planner.settings.sampled_fields.iter().flat_map(|(_, fields)| fields);
            let is_sampled = sampled.any(|field| field.eq_ignore_ascii_case(&name.text));
            if !is_sampled && let Some(clock) = clock::value(name) {
                owners.retain(|index| self.sources[*index].stored.is_some());
                let origins = owners.into_iter().map(|index| Origin {
                    source: Some(index),
                    name: name.clone(),
                    sql_type: Type::Json,
                });
                let fields = origins.map(|origin| self.register(origin, name.span)).collect();
                return Ok(clock::after_fields(fields, clock, name));
            }
            if let Some(value) = self.instead_of_field(name, &mut owners)? {
                return Ok(value);
            }
        }
        match owners[..] {
            [index] => self.column_of(index, name, name.span),
            [] => self.outer_column(None, name)?.ok_or_else(|| {
                let columns = self.sources[..self.visible].iter().flat_map(|source| &source.columns);
                let names = columns.map(|column| column.name.as_str());
                name.unknown_operand("column", &names.chain(aliases.iter().map(|alias| alias.0)).collect::<Vec<_>>())
            }),
            [a, b, ..] => {
                let [a, b] = [a, b].map(|index| Name::exact(&self.sources[index].alias));
                Err(SqlError::invalid(
                    name.span,
                    format!("{name} can be in two sources: write {a}.{name} or {b}.{name}"),
                ))
            }
        }
    }

    /// Resolves a name that is not a declared column. `owners` has the sources of which it can be a field. If their
    /// last records lack it, it can be an alias or an outer column. If only one has it, the others are removed.
    fn instead_of_field(&mut self, name: &Name, owners: &mut Vec<usize>) -> Result<Option<Expr>, SqlError> {
        let has_field = |source: &NamedSource| source.has_sampled(name, self.planner);
        let possible: Vec<_> =
            owners.iter().copied().filter(|index| has_field(&self.sources[*index]) != Some(false)).collect();
        if !possible.is_empty() {
            if possible.iter().all(|index| has_field(&self.sources[*index]).is_some()) {
                *owners = possible;
            }
            return Ok(None);
        }
        // Outside `OVER`, released statements read a rare field by this name.
        if (owners.is_empty() || self.is_in_over)
            && let Some(index) = name.find(self.selected.iter().map(|(alias, _)| alias.as_str()))?
        {
            return self.expand(&self.selected[index].1.clone(), name.span).map(Some);
        }
        let is_outer = self.outer.iter().any(|outer| outer.has_column(&name.text) || has_field(outer) == Some(true));
        if is_outer { self.outer_column(None, name) } else { Ok(None) }
    }
}
