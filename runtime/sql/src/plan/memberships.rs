//! Access by membership in the bounded query of a ticket: `shop IN (SELECT shop FROM members WHERE member = ?)`.
//!
//! A join would read the rows of all customers. So the inner query gets a plan of its own, which runs first, and the term becomes
//! `shop IN (?)` with the list of its values. That is a selector like any other. Not here: how these plans run (`levada_queries`).

use levada_model::json;
use serde_json::value::RawValue;

use super::catalog::Catalog;
use super::planner::Planner;
use super::types::{QueryPlan, Settings};
use super::{queries, trees};
use crate::coercion::comparison_type;
use crate::conversion::key_text;
use crate::error::{Span, SqlError};
use crate::limits::SQL_PARAMETER_DEPTH_MAX;
use crate::syntax::{Expr, ExprKind, Query, SubqueryKind};
use crate::types::Type;
use crate::value::Value;

/// Takes the memberships out of one statement.
struct Memberships<'a> {
    catalog: &'a dyn Catalog,
    settings: &'a Settings<'a>,
    page_params: &'a [usize],
    /// Those of the statement, and then a list for each of the plans.
    params: Vec<Box<RawValue>>,
    plans: Vec<QueryPlan>,
}

/// The result of the inner query of one membership.
pub(super) struct Members<'a> {
    /// A JSON array, or `null` before the query has run.
    list: &'a str,
    sql_type: &'a Type,
    span: Span,
}

/// Plans a `SELECT`. If a ticket accepts it as it is, its inner queries stay joins, which have no limit of values.
pub(super) fn plan(query: &Query, catalog: &dyn Catalog, settings: &Settings<'_>) -> Result<QueryPlan, SqlError> {
    let as_written = queries::transient(query, catalog, settings);
    let (Err(_), Some(page_params), None) = (&as_written, settings.page_params, query.emit) else { return as_written };
    // Only the rules of tickets may have rejected it.
    queries::transient(query, catalog, &Settings { page_params: None, ..settings.clone() })?;
    let mut found = Memberships { catalog, settings, page_params, params: settings.params.to_vec(), plans: Vec::new() };
    let mut query = query.clone();
    found.take_from_query(&mut query);
    let mut plan = found.plan(&query)?;
    plan.warnings.extend(found.plans.iter().flat_map(|inner| &inner.warnings).cloned());
    Ok(QueryPlan { memberships: found.plans, ..plan })
}

impl Memberships<'_> {
    fn plan(&self, query: &Query) -> Result<QueryPlan, SqlError> {
        let types: Vec<_> = self.plans.iter().map(|plan| plan.columns[0].sql_type.clone()).collect();
        queries::transient(
            query,
            self.catalog,
            &Settings { params: &self.params, member_types: &types, ..self.settings.clone() },
        )
    }

    /// From the inside, because a membership may depend on another one.
    fn take_from_query(&mut self, query: &mut Query) {
        query.inner_queries_mut().into_iter().for_each(|inner| self.take_from_query(inner));
        query.condition.iter_mut().for_each(|condition| self.take_from_term(condition));
    }

    fn take_from_term(&mut self, term: &mut Expr) {
        match &mut term.kind {
            ExprKind::And(terms) | ExprKind::Or(terms) => terms.iter_mut().for_each(|term| self.take_from_term(term)),
            ExprKind::Query(subquery) if subquery.kind == SubqueryKind::In && subquery.operands.len() == 1 => {
                let Some(plan) = self.plan_inner(&subquery.query) else { return };
                let list = vec![Expr { kind: ExprKind::Parameter(self.params.len()), span: subquery.query.span }];
                term.kind = ExprKind::In { value: subquery.operands.remove(0).into(), list, is_negated: false };
                let values = self.settings.members.get(self.plans.len()).cloned();
                self.params.push(values.unwrap_or_default());
                self.plans.push(plan);
            }
            _ => (),
        }
    }

    /// None unless only the ticket decides its values, a ticket accepts it alone, and JSON keeps the type of its column.
    fn plan_inner(&self, query: &Query) -> Option<QueryPlan> {
        let parts = query.all_queries().into_iter().flat_map(Query::expressions).flat_map(Expr::parts);
        let params: Vec<_> = parts
            .filter_map(|part| if let ExprKind::Parameter(index) = part.kind { Some(index) } else { None })
            .collect();
        if params.is_empty() || params.iter().any(|index| self.page_params.contains(index)) {
            return None;
        }
        let plan = self.plan(query).ok()?;
        let sql_type = &plan.columns.first()?.sql_type;
        let is_plain = sql_type.is_number() || matches!(sql_type, Type::String | Type::Json);
        (is_plain && !plan.is_push).then_some(plan)
    }
}

impl<'a> Members<'a> {
    /// None unless this list of an `IN` stands for a membership.
    pub(super) fn of(list: &[Expr], planner: &'a Planner<'a>) -> Option<Self> {
        let &[Expr { kind: ExprKind::Parameter(index), span }] = list else { return None };
        let params = planner.settings.params;
        let types = planner.settings.member_types;
        let sql_type = types.get(index.checked_sub(params.len() - types.len())?)?;
        Some(Self { list: params[index].get(), sql_type, span })
    }

    /// The list with which `IN` accepts the same values of this type as with the inner query.
    pub(super) fn beside(&self, tested: &Type) -> Result<Vec<Expr>, SqlError> {
        if matches!(self.list, "null" | "[]") {
            return Ok(vec![Expr { kind: ExprKind::Null, span: self.span }]);
        }
        json::elements(self.list).map(|member| self.constant(member, tested)).collect()
    }

    /// A plain literal would choose a conversion of its own: beside JSON, `7` also accepts `"007"`.
    fn constant(&self, member: &str, tested: &Type) -> Result<Expr, SqlError> {
        let literal = trees::literal(member, SQL_PARAMETER_DEPTH_MAX, self.span)?;
        let types = [tested, self.sql_type];
        if types == [&Type::String; 2] || types.iter().all(|it| it.digits().is_some()) {
            return Ok(literal);
        }
        let value = Value::Json(member.into());
        // Only a text keeps all digits of a number.
        let string = |text: String| Expr { kind: ExprKind::String(text), span: self.span };
        let key = match comparison_type(tested, self.sql_type) {
            Some(Type::Json) => trees::cast(string(key_text(value)), &Type::Json),
            Some(Type::String) if let Ok(Value::String(text)) = value.borrowed().convert(&Type::String) => {
                string(text.into_owned())
            }
            _ => trees::cast(literal, self.sql_type),
        };
        Ok(key.into_join_key())
    }
}
