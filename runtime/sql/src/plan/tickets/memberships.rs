//! Access by membership in the bounded query of a ticket: `shop IN (SELECT shop FROM members WHERE member = ?)`.
//!
//! A join would read the rows of all customers. So the inner query gets a plan of its own, which runs first, and the
//! term becomes `shop IN (?)` with the list of its values. That is a selector like any other. The query then no longer
//! names its member, so members with equal lists can share it, unless it [keeps the join](Settings::keeps_member_joins)
//! too. Not here: the lists of all other spellings, whose joins always stay (`selectors`), and how these plans run
//! (`levada_queries`).

use std::sync::Arc;

use levada_model::json;
use serde_json::value::RawValue;

use crate::coercion::comparison_type;
use crate::conversion::key_text;
use crate::error::{Span, SqlError};
use crate::plan::catalog::Catalog;
use crate::plan::expressions::trees;
use crate::plan::planner::{Mode, Planner, Wish};
use crate::plan::reads::equalities::moved_equality;
use crate::plan::statements::queries;
use crate::plan::types::{QueryPlan, Settings};
use crate::syntax::{Expr, ExprKind, Name, Provenance, Query, SelectItem, Source, SourceInput, Subquery, SubqueryKind};
use crate::types::Type;
use crate::value::Value;

/// A list with more values, or more bytes, is [packed](Expr::into_packed_list).
const WRITTEN_VALUES_MAX: usize = 1_000;
const WRITTEN_BYTES_MAX: usize = 16 << 10;

/// Takes the memberships out of one statement.
struct Memberships<'a> {
    catalog: &'a dyn Catalog,
    settings: &'a Settings<'a>,
    page_params: &'a [usize],
    /// The parameters of the statement, followed by a list for each of the types.
    params: Vec<Box<RawValue>>,
    types: Vec<Type>,
    /// The plans of the lists, each after the memberships that it has itself.
    plans: Vec<QueryPlan>,
}

/// The result of the inner query of one membership.
pub(in crate::plan) struct Members<'a> {
    /// A JSON array, or `null` before the query has run.
    pub(in crate::plan) list: &'a str,
    pub(in crate::plan) sql_type: &'a Type,
    pub(in crate::plan) span: Span,
    /// The provenance of the list's values.
    pub(in crate::plan) provenance: Provenance,
}

/// Plans a `SELECT`. If a ticket accepts it as it is, its inner queries stay joins, which have no limit of values.
pub(in crate::plan) fn plan(
    query: &Query,
    catalog: &dyn Catalog,
    settings: &Settings<'_>,
) -> Result<QueryPlan, SqlError> {
    let as_written = queries::transient(query, catalog, settings);
    let (Err(_), Some(page_params), None) = (&as_written, settings.page_params, query.emit) else { return as_written };
    // Only the rules of tickets may have rejected it.
    queries::transient(query, catalog, &Settings { page_params: None, ..settings.clone() })?;
    let mut found = Memberships {
        catalog,
        settings,
        page_params,
        params: settings.params.to_vec(),
        types: Vec::new(),
        plans: Vec::new(),
    };
    let mut query = query.clone();
    found.take_from_query(&mut query);
    let mut plan = found.plan(&query)?;
    plan.warnings.extend(found.plans.iter().flat_map(|inner| &inner.warnings).cloned());
    plan.memberships.splice(0..0, found.plans);
    Ok(plan)
}

/// Whether JSON keeps the values of this type, so that they can be the list of a membership.
pub(in crate::plan) fn can_list(sql_type: &Type) -> bool {
    sql_type.is_number() || matches!(sql_type, Type::String | Type::Json)
}

impl Memberships<'_> {
    fn plan(&self, query: &Query) -> Result<QueryPlan, SqlError> {
        let members = self.settings.members.get(self.plans.len()..).unwrap_or_default();
        let settings = Settings { params: &self.params, members, member_types: &self.types, ..self.settings.clone() };
        let mut planner = Planner::new(self.catalog, &settings, Mode::Bounded);
        planner.derives_selectors = true;
        queries::of_tree(planner.tree(query, Wish::Any, None)?, query, &settings)
    }

    /// Extracts the memberships of a query, innermost first, because one may depend on another.
    fn take_from_query(&mut self, query: &mut Query) {
        query.inner_queries_mut().into_iter().for_each(|inner| self.take_from_query(inner));
        let Some(condition) = &query.condition else { return };
        let written = trees::conjuncts(condition.clone());
        let of_page: Vec<_> = written.iter().filter(|term| self.has_page_value(term)).cloned().collect();
        let mut terms = written.clone();
        let mut joins = Vec::new();
        for (term, written) in terms.iter_mut().zip(written) {
            let lists = self.types.len();
            self.take_from_term(term, &of_page);
            if self.settings.keeps_member_joins && self.types.len() > lists {
                joins.push(written);
            }
        }
        terms.append(&mut joins);
        query.condition = trees::all(terms);
    }

    /// `of_page` has the terms with values of the page that each row must meet too.
    fn take_from_term(&mut self, term: &mut Expr, of_page: &[Expr]) {
        match &mut term.kind {
            ExprKind::And(terms) => terms.iter_mut().for_each(|term| self.take_from_term(term, of_page)),
            ExprKind::Or(terms) => {
                for term in terms {
                    self.write_as_in(term);
                    self.take_from_term(term, of_page);
                }
            }
            ExprKind::Query(subquery) if subquery.kind == SubqueryKind::In && subquery.operands.len() == 1 => {
                let Some(plan) = self.plan_inner(&subquery.query) else { return };
                let value = subquery.operands.remove(0);
                // Beside JSON, the page's value may be compared in another way than beside the outer column.
                let of_page = if plan.columns[0].sql_type == Type::Json { &[] } else { of_page };
                let narrowed = narrowed(&subquery.query, &value, of_page).and_then(|query| self.plan(&query).ok());
                let list = vec![Expr::new(ExprKind::Parameter(self.params.len()), subquery.query.span)];
                term.kind = ExprKind::In { value: value.into(), list, is_negated: false };
                self.add(narrowed.unwrap_or(plan));
            }
            _ => (),
        }
    }

    /// A join cannot select the rows for one branch of an `OR`, so an `EXISTS` there becomes `IN (SELECT …)`.
    fn write_as_in(&mut self, branch: &mut Expr) {
        let ExprKind::Query(subquery) = &mut branch.kind else { return };
        if let Some(as_in) = exists_as_in(subquery)
            && self.plan_inner(&as_in.query).is_some()
        {
            **subquery = as_in;
        }
    }

    fn add(&mut self, mut plan: QueryPlan) {
        self.plans.append(&mut plan.memberships);
        self.params.push(self.settings.members.get(self.plans.len()).cloned().unwrap_or_default());
        self.types.push(plan.columns[0].sql_type.clone());
        self.plans.push(plan);
    }

    /// Plans a membership. Returns `None` unless the ticket decides its values, a ticket accepts it alone, and JSON
    /// keeps the type of its column. The page may choose among these values, in `WHERE`.
    fn plan_inner(&mut self, query: &Query) -> Option<QueryPlan> {
        let mut has_ticket_value = false;
        for query in query.all_queries() {
            for expr in query.expressions() {
                let is_condition = query.condition.as_ref().is_some_and(|condition| std::ptr::eq(condition, expr));
                if self.has_page_value(expr) && !is_condition {
                    return None;
                }
                has_ticket_value |= parameters(expr).any(|index| !self.page_params.contains(&index));
            }
        }
        if !has_ticket_value {
            return None;
        }
        let plan = self.plan(query).ok().filter(|plan| !plan.is_push)?;
        can_list(&plan.columns.first()?.sql_type).then_some(plan)
    }

    fn has_page_value(&self, expr: &Expr) -> bool {
        parameters(expr).any(|index| self.page_params.contains(&index))
    }
}

impl<'a> Members<'a> {
    /// Returns `None` unless this list of an `IN` stands for a membership.
    pub(in crate::plan) fn of(list: &[Expr], planner: &'a Planner<'a>) -> Option<Self> {
        let &[Expr { kind: ExprKind::Parameter(index), span, .. }] = list else { return None };
        let params = planner.settings.params;
        let types = planner.settings.member_types;
        let sql_type = types.get(index.checked_sub(params.len() - types.len())?)?;
        Some(Self { list: params[index].get(), sql_type, span, provenance: Provenance::Parameter(index as u32) })
    }

    /// The list with which `IN` accepts the same values of this type as with the inner query.
    pub(in crate::plan) fn beside(&self, tested: &Type) -> Result<Vec<Expr>, SqlError> {
        if matches!(self.list, "null" | "[]") {
            return Ok(vec![Expr::new(ExprKind::Null, self.span).with(self.provenance)]);
        }
        if self.list.len() > WRITTEN_BYTES_MAX || json::elements(self.list).count() > WRITTEN_VALUES_MAX {
            let values = Expr::new(ExprKind::String(self.list.to_owned()), self.span).with(self.provenance);
            return Ok(vec![values.into_packed_list(self.sql_type)]);
        }
        json::elements(self.list).map(|member| self.constant(member, tested)).collect()
    }

    /// A plain literal would choose a conversion of its own: beside JSON, `7` also accepts `"007"`.
    fn constant(&self, member: &str, tested: &Type) -> Result<Expr, SqlError> {
        let literal = trees::literal(member, self.span, self.provenance)?;
        let types = [tested, self.sql_type];
        if types == [&Type::String; 2] || types.iter().all(|ty| ty.digits().is_some()) {
            return Ok(literal);
        }
        let value = Value::Json(member.into());
        // Only a text keeps all digits of a number.
        let string = |text: String| literal.replaced_by(ExprKind::String(text));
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

/// The indexes of the `?` in an expression, without those of its inner queries.
fn parameters(expr: &Expr) -> impl Iterator<Item = usize> {
    expr.parts()
        .into_iter()
        .filter_map(|part| if let ExprKind::Parameter(index) = part.kind { Some(index) } else { None })
}

/// Rewrites `EXISTS (SELECT 1 FROM m WHERE m.room = p.room AND …)` as `p.room IN (SELECT m.room FROM m WHERE …)`. It is
/// true for the same rows, unless its query still names an outer column, and so cannot be planned alone.
fn exists_as_in(exists: &Subquery) -> Option<Subquery> {
    let query = &*exists.query;
    let Query { joins, group_by, window: None, having: None, qualify: None, limit: None, offset: None, .. } = query
    else {
        return None;
    };
    // An aggregate would give a row in each case.
    let mut values = query.items.iter().filter_map(SelectItem::value);
    let has_call = values.any(|value| trees::find_call(value, &|_| true).is_some());
    let is_grouped = has_call || !group_by.values.is_empty() || !group_by.sets.is_empty();
    let is_ordered = !query.order_by.is_empty() || !query.distinct_on.is_empty();
    if exists.kind != SubqueryKind::Exists || !joins.is_empty() || is_grouped || is_ordered {
        return None;
    }
    let own_name = query.from.as_ref()?.name()?;
    let mut terms = trees::conjuncts(query.condition.clone()?);
    let (index, [outer, inner]) = terms.iter().enumerate().find_map(|(index, term)| {
        let pair = term.equal_operands(|outer, inner| {
            let is_outer = matches!(&outer.kind, ExprKind::Column { source: Some(source), .. }
                if !source.text.eq_ignore_ascii_case(&own_name.text));
            is_outer && matches!(inner.kind, ExprKind::Column { .. })
        })?;
        Some((index, pair.map(Expr::clone)))
    })?;
    terms.remove(index);
    let items = vec![SelectItem::Value { value: inner, alias: None }];
    let query = Arc::new(Query { items, condition: trees::all(terms), ..query.clone() });
    Some(Subquery { kind: SubqueryKind::In, operands: vec![outer], query })
}

/// The inner query of `value IN (SELECT …)` with only the values that the page asks for, if one of its terms is an
/// equality on `value`. A page that shows one room then reads only that room.
fn narrowed(inner: &Arc<Query>, value: &Expr, of_page: &[Expr]) -> Option<Query> {
    let span = inner.span;
    let column = Expr::column("member", span);
    let condition = of_page.iter().find_map(|term| moved_equality(term, value, &column))?;
    let from = Source {
        alias: Some(Name::exact("members")),
        columns: vec![Name::exact("member")],
        ..Source::new(SourceInput::Query(inner.clone()), span)
    };
    let items = vec![SelectItem::Value { value: column, alias: None }];
    Some(Query { span, items, from: Some(from), condition: Some(condition), ..Query::default() })
}
