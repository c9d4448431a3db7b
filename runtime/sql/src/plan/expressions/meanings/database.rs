//! The types of PostgreSQL that SQL lacks, and the warnings where a query would silently give other rows than there.
//! Not here: which column has which of them (`mirrored`).

use levada_api::echo;
use levada_model::json;
use serde::{Deserialize, Serialize};

use super::{Meaning, Operand, Walk, of, text_of};
use crate::functions::{Compares, FunctionInfo, uuid_text};
use crate::plan::expressions::names::Names;
use crate::plan::expressions::trees;
use crate::syntax::{AggregateClauses, Expr, ExprKind, Operator, SubqueryKind};
use crate::types::Type;

const INTERVAL: &str = "interval";

/// An array has that of its elements. A declaration stores it as JSON.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub(in crate::plan) enum DatabaseMeaning {
    /// With the name of its type.
    Enum(String),
    Citext,
    Uuid,
    /// `char(n)`, with its length.
    Padded(usize),
    /// The text of another type with this name, such as `interval`.
    Text(String),
    /// A moment or a time of day, with microseconds.
    FineTime,
    /// A local time with microseconds.
    FineLocalTime,
    /// JSON beside which a text is JSON too.
    Json,
}

/// What a query does with some values.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(in crate::plan) enum Usage {
    Order,
    Equality,
}

/// A value, and its type if that is one of the database.
type Typed<'e> = (&'e Expr, Option<&'e DatabaseMeaning>);

/// Warns for resolved values of a clause such as `ORDER BY`, each of which is compared only with itself.
pub(in crate::plan) fn check_clause<'e>(usage: Usage, values: impl IntoIterator<Item = &'e Expr>, names: &Names<'_>) {
    if names.planner.notes.has_database_types.get() {
        for value in values {
            check(usage, &[(value, database_meaning(of(value, names).as_ref()))], names);
        }
    }
}

/// Warns for the resolved columns of `USING`.
pub(in crate::plan) fn check_using(sides: [&Expr; 2], names: &Names<'_>) {
    if names.planner.notes.has_database_types.get() {
        let meanings = sides.map(|side| of(side, names));
        check(Usage::Equality, &[0, 1].map(|side| (sides[side], database_meaning(meanings[side].as_ref()))), names);
    }
}

impl DatabaseMeaning {
    /// What is left of it after a cast.
    pub(super) fn after_cast(self, to: &Type) -> Option<Meaning> {
        match (&self, to) {
            (Self::Json, Type::Json) | (Self::FineTime | Self::FineLocalTime, Type::Timestamp) => {
                Some(Meaning::Database(self))
            }
            (Self::FineLocalTime, _) => Some(Meaning::LocalTime),
            _ => None,
        }
    }

    pub(in crate::plan) fn is_fine_time(&self) -> bool {
        matches!(self, Self::FineTime | Self::FineLocalTime)
    }
}

impl Walk<'_> {
    /// Warns for an expression whose children have these meanings.
    pub(super) fn check_database_types(&self, expr: &Expr, meanings: &[Option<Meaning>]) {
        if !meanings.iter().any(|meaning| database_meaning(meaning.as_ref()).is_some()) {
            return;
        }
        let types = meanings.iter().map(|meaning| database_meaning(meaning.as_ref()));
        let mut children: Vec<_> = expr.children().into_iter().zip(types).collect();
        let usage = match &expr.kind {
            ExprKind::Binary { operator, .. } if operator.is_order() => Usage::Order,
            ExprKind::Between { .. } => Usage::Order,
            ExprKind::Binary { operator: operator @ (Operator::Add | Operator::Concat), .. } => {
                return self.check_joined_texts(*operator, expr, &children);
            }
            ExprKind::Binary {
                operator: Operator::Equal | Operator::NotEqual | Operator::IsDistinctFrom | Operator::IsNotDistinctFrom,
                ..
            }
            | ExprKind::In { .. } => Usage::Equality,
            ExprKind::Like { .. } => {
                children.retain(|(_, meaning)| *meaning == Some(&DatabaseMeaning::Citext));
                Usage::Equality
            }
            ExprKind::Case { operand: Some(_), branches, .. } => {
                let tested = children[1..].iter().step_by(2).take(branches.len());
                children = tested.chain(&children[..1]).copied().collect();
                Usage::Equality
            }
            ExprKind::Query(subquery) if !matches!(subquery.kind, SubqueryKind::Value | SubqueryKind::Exists) => {
                children.truncate(self.names.subquery_columns(subquery).len());
                children.push((expr, None));
                let is_order = matches!(subquery.kind, SubqueryKind::Any(operator) if operator.is_order());
                if is_order { Usage::Order } else { Usage::Equality }
            }
            ExprKind::Call { name, arguments, clauses } => {
                return self.check_call(self.names.built_in(name), arguments, clauses.as_deref(), &children);
            }
            ExprKind::Over(call) => {
                self.check_each(Usage::Order, call.window.order_by.iter().map(|item| &item.value), &children);
                self.check_each(Usage::Equality, &call.window.partition_by, &children);
                return self.check_call(
                    self.names.built_in(&call.name),
                    &call.arguments,
                    call.clauses.as_deref(),
                    &children,
                );
            }
            _ => return,
        };
        check(usage, &children, self.names);
    }

    /// PostgreSQL adds `money`, and merges `jsonb`.
    fn check_joined_texts(&self, operator: Operator, expr: &Expr, operands: &[Typed<'_>]) {
        let remedy = operands.iter().find_map(|(operand, meaning)| match (operator, meaning.as_ref()?) {
            (Operator::Add, DatabaseMeaning::Text(name)) if name != INTERVAL => Some("cast each side to a number"),
            (Operator::Concat, DatabaseMeaning::Json) if self.type_of(operand) == Some(Type::Json) => {
                Some("write JSON_CONCAT to merge JSON, or ->> for the text of a part")
            }
            _ => None,
        });
        if let Some(remedy) = remedy {
            self.names.planner.notes.add_slip(format!("{} concatenates strings: {remedy}", self.names.shown(expr)));
        }
    }

    fn check_call(
        &self,
        function: Option<&FunctionInfo>,
        arguments: &[Expr],
        clauses: Option<&AggregateClauses>,
        children: &[Typed<'_>],
    ) {
        let Some(function) = function else { return };
        let order = clauses.iter().flat_map(|clauses| &clauses.order_by);
        self.check_each(Usage::Order, order.map(|item| &item.value), children);
        match (function.traits.compares, &children[..arguments.len()]) {
            (Compares::Order, _) => self.check_each(Usage::Order, arguments, children),
            (Compares::Equality, all) => check(Usage::Equality, all, self.names),
            (Compares::OrderOfSecond, [_, other]) => check(Usage::Order, &[*other], self.names),
            (Compares::ByOperator, [value, (comparison, _), array]) => {
                let is_order = !matches!(text_of(comparison), Some("=" | "<>"));
                check(if is_order { Usage::Order } else { Usage::Equality }, &[*value, *array], self.names);
            }
            (Compares::ByPattern, [text @ (_, Some(DatabaseMeaning::Citext)), (pattern, _)])
                if !pattern.parts().into_iter().filter_map(text_of).any(|text| text.contains("(?i")) =>
            {
                check(Usage::Equality, &[*text], self.names);
            }
            (Compares::Nothing | Compares::OrderOfSecond | Compares::ByOperator | Compares::ByPattern, _) => (),
        }
    }

    /// For some of the children, each of which is compared only with itself.
    fn check_each<'e>(&self, usage: Usage, values: impl IntoIterator<Item = &'e Expr>, children: &[Typed<'_>]) {
        for value in values {
            let found = children.iter().find(|(child, _)| std::ptr::eq(*child, value));
            check(usage, found.map(std::slice::from_ref).unwrap_or_default(), self.names);
        }
    }
}

/// In a calculation, the text of an `interval` is that interval. Otherwise `+` would join two texts.
pub(super) fn read_interval(operand: &mut Operand<'_>) {
    if matches!(&operand.meaning, Some(Meaning::Database(DatabaseMeaning::Text(name))) if name == INTERVAL) {
        *operand.expr = Expr::call("INTERVAL", vec![operand.expr.clone()], operand.expr.span);
        operand.meaning = None;
    }
}

/// Beside JSON of the database, a text such as `'[]'` is the JSON that it spells.
pub(super) fn read_json_texts(operands: &mut [Operand<'_>]) {
    if operands.iter().any(|operand| operand.meaning == Some(Meaning::Database(DatabaseMeaning::Json))) {
        operands.iter_mut().for_each(|operand| read_json_text(operand.expr));
    }
}

/// Replaces a text with an object, an array or a string of JSON by that value, also in a cast to `JSON`. A number or a
/// boolean in a text needs no change.
pub(super) fn read_json_text(value: &mut Expr) {
    let literal = if let ExprKind::Cast { value, to: Type::Json } = &value.kind { &**value } else { &*value };
    if let ExprKind::String(text) = &literal.kind
        && let Ok(spelled) = json::check(text.as_bytes())
        && spelled.starts_with(['{', '[', '"'])
        && let Ok(read) = trees::literal(spelled, literal.span, literal.provenance.inherited())
    {
        *value = read;
    }
}

fn database_meaning(meaning: Option<&Meaning>) -> Option<&DatabaseMeaning> {
    if let Some(Meaning::Database(meaning)) = meaning { Some(meaning) } else { None }
}

/// Warns for values that are compared with each other.
fn check(usage: Usage, values: &[Typed<'_>], names: &Names<'_>) {
    // Each further value of a long list would cost as much, for the same advice.
    let Some((value, meaning)) = values.iter().find_map(|(value, meaning)| Some((*value, (*meaning)?))) else { return };
    let constants = values.iter().filter(|(other, _)| trees::is_constant(other));
    let mut texts = constants.flat_map(|(constant, _)| constant.parts()).filter_map(text_of);
    let shown = names.shown(value);
    let warning = match (meaning, usage) {
        (DatabaseMeaning::Enum(name), Usage::Order) => format!(
            "{shown} has the enum {}, but is ordered by its text, and not by the order of its labels: write CASE {shown} \
             WHEN 'first' THEN 1 … END, or {shown}::TEXT to order it as a string",
            echo(name)
        ),
        (DatabaseMeaning::Text(name), _) if usage == Usage::Order || (name == INTERVAL && texts.next().is_some()) => {
            let cast = if name == INTERVAL { format!("{shown}::INTERVAL for its length, or ") } else { String::new() };
            let name = echo(name);
            format!("{shown} has the type {name}, but is compared as a string: write {cast}{shown}::TEXT for its text")
        }
        (DatabaseMeaning::Citext, _) => format!(
            "{shown} has the type citext, but is compared with its case: write LOWER(…) around each side, or {shown}::TEXT \
             if the case counts"
        ),
        (DatabaseMeaning::Uuid, _)
            if let Some(text) = texts.find(|text| uuid_text(text).is_ok_and(|usual| usual != *text)) =>
        {
            let text = echo(text);
            format!("{shown} is a uuid, but is compared as a lowercase string with hyphens: write '{text}'::uuid")
        }
        (DatabaseMeaning::Padded(length), _) if texts.any(|text| text.chars().count() != *length) => {
            format!(
                "{shown} has the type char({length}), and is compared with the spaces at its end: write RTRIM({shown})"
            )
        }
        _ if meaning.is_fine_time() && joins_times(usage, values, names) => format!(
            "{shown} has microseconds, but is compared in milliseconds, so times that differ can be equal: join on a key, or \
             write DATE_TRUNC('millisecond', …) around each side"
        ),
        _ => return,
    };
    names.planner.notes.add_slip(warning);
}

/// Whether two values of rows are tested for equality, or times of two sources for their order.
fn joins_times(usage: Usage, values: &[Typed<'_>], names: &Names<'_>) -> bool {
    if usage == Usage::Equality {
        let of_rows =
            values.iter().filter(|(value, _)| !trees::columns(value).is_empty() || trees::has_subquery(value));
        return of_rows.count() > 1;
    }
    let times = values.iter().filter(|(_, meaning)| meaning.is_some_and(DatabaseMeaning::is_fine_time));
    let mut sources = times.flat_map(|(time, _)| trees::columns(time)).map(|name| names.origin(name)?.source);
    values.len() > 1 && sources.next().is_some_and(|first| sources.any(|other| other != first))
}
