//! The joins of one `SELECT` as relations: which conditions run before them, and which columns each keeps.
//!
//! Not here: their order (`order`), how one join runs (`link`), and what its conditions say (`conditions`, `span`).

mod conditions;
mod link;
mod order;
mod span;

use levada_api::JoinKindWord;

pub(in crate::plan) use self::conditions::SourceSet;
use self::link::{Link, Side};
use self::order::{Chain, Sources};
use super::lateral;
use super::outputs::Outputs;
use crate::error::{Span, SqlError};
use crate::plan::catalog::Column;
use crate::plan::expressions::names::Names;
use crate::plan::expressions::{meanings, trees};
use crate::plan::planner::{Mode, Wish};
use crate::plan::relations::relation::{Operation, Relation};
use crate::syntax::{self, Expr, ExprKind, JoinCondition, Name};
use crate::types::Type;

/// A join whose condition is resolved.
#[derive(Clone)]
pub(in crate::plan) struct JoinClause {
    pub(in crate::plan) clause: syntax::Join,
    /// All must be true.
    pub(in crate::plan) conditions: Vec<Expr>,
    /// The columns of its source, if that is a function of the earlier ones.
    elements: Option<Outputs>,
}

/// What the rest of the `SELECT` needs of its joined rows.
pub(in crate::plan) struct Reader {
    /// The expressions of the `SELECT`, without the conditions of `WHERE`.
    pub(in crate::plan) values: Vec<Expr>,
    pub(in crate::plan) wish: Wish,
    /// Whether it aggregates, so that neither the keys of the rows nor their order show.
    pub(in crate::plan) has_groups: bool,
}

impl JoinClause {
    /// `next` is the index of the source that it adds.
    pub(in crate::plan) fn new(clause: &syntax::Join, next: usize, names: &mut Names<'_>) -> Result<Self, SqlError> {
        let elements = lateral::function(&clause.source)
            .map(|function| lateral::elements(function, clause, next, names))
            .transpose()?;
        names.visible = next + 1;
        let conditions = match &clause.condition {
            JoinCondition::On(condition) => names.condition(condition)?,
            JoinCondition::Using(columns) => {
                columns.iter().map(|column| merge(column, clause.kind, names)).collect::<Result<_, _>>()?
            }
            JoinCondition::None => Vec::new(),
        };
        if let Some(condition) = conditions.iter().find(|condition| trees::has_subquery(condition)) {
            return Err(SqlError::invalid(
                condition.span,
                "ON cannot have a query: move it to WHERE, or into an inner query",
            ));
        }
        Ok(Self { clause: clause.clone(), conditions, elements })
    }

    /// All its expressions.
    pub(in crate::plan) fn values(&self) -> impl Iterator<Item = &Expr> {
        self.conditions.iter().chain(self.elements.iter().flat_map(Outputs::values))
    }
}

/// Joins the relations of all sources. `conditions` are those of the query. They lose those that a source or a join can
/// apply, and gain those that must follow the last join.
pub(in crate::plan) fn join(
    sources: Vec<Relation>,
    clauses: &[JoinClause],
    conditions: &mut Vec<Expr>,
    reader: Reader,
    names: &mut Names<'_>,
) -> Result<Relation, SqlError> {
    let sides = sources.iter().enumerate().map(|(index, rows)| Side::of_source(index, rows, names)).collect();
    let mut chain = Sources { sides, clauses, reader: &reader, names }.chain(conditions)?;
    let filters: Vec<_> =
        (0..sources.len()).map(|position| take_filter(&mut chain, position, conditions, names)).collect();
    let used = [&reader.values[..], conditions].concat();
    let mut sources: Vec<_> = sources.into_iter().map(Some).collect();
    let mut sides = Vec::new();
    for (position, filter) in filters.into_iter().enumerate() {
        let index = chain.source_at(position);
        let rows = sources[index].take().expect("each source has one position");
        let wanted = needed(&chain.links[position.saturating_sub(1)..], &used);
        sides.push(side_rows(filter_source(rows, filter, names)?, index, &wanted, names)?);
    }
    let mut rows = sides.remove(0);
    let mut waiting = Vec::new();
    for (index, (link, side)) in chain.links.iter().zip(sides).enumerate() {
        // Between two joins without operators, a stage that only drops columns costs more than these columns.
        if index > 0 && !(link.is_once() && chain.links[index - 1].is_once()) {
            let wanted = needed(&chain.links[index..], &used);
            rows = rows.select(waiting, columns_from(&wanted, link.earlier(), names)?, names)?;
        }
        if let Some(elements) = &link.elements {
            let used = [&used[..], &link.conditions].concat();
            rows = link.explode(rows, elements, &needed(&chain.links[index + 1..], &used), names)?;
            waiting = link.conditions.clone();
            continue;
        }
        link.warn(names);
        rows = link.relation_with_calls([rows, side], reader.wish, names)?;
        (rows, waiting) = link.finish(rows, &needed(&chain.links[index + 1..], &used), names)?;
    }
    conditions.splice(0..0, waiting);
    Ok(rows)
}

/// The conditions that the source at this position of the chain applies before the joins, so that these keep fewer
/// rows. A stored query could then not change them. No operator may need the whole history of the source's table.
fn take_filter(chain: &mut Chain, position: usize, conditions: &mut Vec<Expr>, names: &Names<'_>) -> Vec<Expr> {
    let own = SourceSet::only(chain.source_at(position));
    let side = usize::from(position > 0);
    let links = &mut chain.links[position.saturating_sub(1)..];
    let is_function = side == 1 && links[0].elements.is_some();
    if names.planner.mode != Mode::Bounded || links[0].needs_history(side) || is_function {
        return Vec::new();
    }
    let mut filter = Vec::new();
    if links[0].is_once() && !links[0].keeps(side) {
        filter.extend(
            links[0].conditions.extract_if(.., |term| own.can_filter(term, names) && may_precede_join(term, names)),
        );
    }
    // An outer join would put NULL in the place of the rows that the filter drops.
    if !links[0].keeps(1 - side) && links[1..].iter().all(|later| !later.keeps(1)) {
        filter.extend(conditions.extract_if(.., |term| own.can_filter(term, names) && may_precede_join(term, names)));
        let of_joins = links.iter().filter(|link| link.is_inner()).flat_map(|link| &link.conditions);
        let implied = conditions.iter().chain(of_joins).filter_map(|term| own.implied_by(term, names));
        filter.extend(implied.filter(|term| may_precede_join(term, names)));
    }
    filter
}

/// The bearer of a ticket must not try its values on the rows that the join drops.
fn may_precede_join(condition: &Expr, names: &Names<'_>) -> bool {
    names.planner.ticket.as_ref().is_none_or(|ticket| !ticket.has_page_value(condition))
}

/// The conditions get the names that the columns have in the source. So a row that fails them costs no other column.
fn filter_source(rows: Relation, mut conditions: Vec<Expr>, names: &Names<'_>) -> Result<Relation, SqlError> {
    for condition in &mut conditions {
        trees::rewrite(condition, &mut |expr, _| {
            let Some(origin) = expr.as_column().and_then(|name| names.origin(name)) else { return Ok(false) };
            expr.kind = ExprKind::Column { source: None, name: origin.name.clone() };
            Ok(true)
        })?;
    }
    Ok(rows.filter(conditions))
}

/// Makes one column of both sides for `USING`, and returns its condition.
fn merge(name: &Name, kind: JoinKindWord, names: &mut Names<'_>) -> Result<Expr, SqlError> {
    names.visible -= 1;
    let left = names.resolve(&Expr::new(ExprKind::Column { source: None, name: name.clone() }, name.span))?;
    names.visible += 1;
    let right = names.column_of(names.visible - 1, name, name.span)?;
    let value = match kind {
        JoinKindWord::Inner | JoinKindWord::Left => left.clone(),
        JoinKindWord::Right => right.clone(),
        JoinKindWord::Full => coalesce(&left, &right),
    };
    names.merge(name, value);
    meanings::check_using([&left, &right], names);
    let condition = trees::equal(left, right);
    names.check_result(&condition, &Type::Boolean).and(Ok(condition))
}

/// The columns that some joins and the query after them use. They are sorted, so that the order of a select list
/// changes no state.
fn needed<'a>(links: &'a [Link], used: &'a [Expr]) -> Vec<&'a Name> {
    let mut needed: Vec<_> = used.iter().chain(links.iter().flat_map(Link::values)).flat_map(trees::columns).collect();
    needed.sort_unstable_by_key(|name| &name.text);
    needed.dedup_by_key(|name| &name.text);
    needed
}

fn columns_from(needed: &[&Name], sources: SourceSet, names: &Names<'_>) -> Result<Outputs, SqlError> {
    let mut outputs = Outputs::default();
    for value in needed.iter().map(|name| Expr::column(&name.text, name.span)) {
        if sources.can_compute(&value, names) {
            outputs.carry(&value)?;
        }
    }
    Ok(outputs)
}

/// A source as a side. It renames the columns that are needed, and drops all others before they reach the state.
fn side_rows(rows: Relation, index: usize, needed: &[&Name], names: &Names<'_>) -> Result<Relation, SqlError> {
    let mut outputs = Outputs::default();
    let mut columns = Vec::new();
    for name in needed {
        if let Some(origin) = names.origin(name).filter(|origin| origin.source == Some(index)) {
            let kind = ExprKind::Column { source: None, name: origin.name.clone() };
            outputs.push(name.text.clone(), Expr::new(kind, name.span))?;
            columns.push(Column::new(&name.text, origin.sql_type.clone()));
        }
    }
    Ok(Relation { columns, ..rows.then(Operation::Project(outputs.items()), []) })
}

fn coalesce(first: &Expr, second: &Expr) -> Expr {
    Expr::call("COALESCE", vec![first.clone(), second.clone()], Span::default())
}
