//! What a value means beyond its type: the unit of a difference of times, and whether a time is local.
//!
//! A document knows only types, and there a difference of times is a `BIGINT`. So the planner follows each meaning
//! through expressions, aggregates, inner queries and stored results. Where the meaning decides a result, the planner
//! writes that out: `age > INTERVAL '2' DAY` becomes `age * INTERVAL '1' DAY > INTERVAL '2' DAY`. Stored documents thus
//! keep their meaning.
//!
//! This file has the walk, and how a meaning passes through a function. The operators are in `operators`, and the
//! places that change an expression in `uses`. The types of mirrored columns are in `database`, and
//! `operations` checks what a query does with them.

mod casts;
mod comparisons;
mod corrections;
mod database;
mod digits;
mod json;
mod operands;
mod operations;
mod operators;
mod roles;
mod rules;
mod uses;

use std::collections::BTreeMap;
use std::sync::Arc;

use serde::{Deserialize, Serialize};

pub(in crate::plan) use self::comparisons::{check_keys, check_order, check_set, check_using};
pub(in crate::plan) use self::database::DatabaseMeaning;
use self::database::{read_json_text, read_json_texts};
use self::operations::Check;
pub(in crate::plan) use self::operations::{check_sources, database_type};
pub(in crate::plan) use self::roles::PostgresType;
pub(in crate::plan) use self::uses::order_by_length;
use super::names::Names;
use super::trees;
use crate::calendar::{DAY_MS, Interval};
use crate::functions::{FunctionInfo, Means};
use crate::intervals::{is_comparison, wants_intervals};
use crate::slips::slip_in_constant;
use crate::syntax::{Expr, ExprKind, FrameUnit, Name, Operator, Provenance, SubqueryKind};
use crate::time_pattern::TimePattern;
use crate::types::Type;

/// The maximum number of subtractions that one [`Meaning::Difference`] remembers.
const SUBTRACTIONS_MAX: usize = 16;

/// A declaration stores it as JSON.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub(in crate::plan) enum Meaning {
    /// A time on the clocks of some zone.
    LocalTime,
    /// A local time in some rows, and a moment in others.
    MixedTime,
    /// A number of milliseconds since 1970, such as `ROWTIME`.
    Moment,
    /// A length of time in days.
    Days,
    /// A length of time in milliseconds.
    Milliseconds,
    /// Such a length after a multiplication or a division. That may have changed the length, or its unit.
    Scaled,
    /// A length of time whose unit is not known, or is neither of these.
    OtherUnit,
    /// A difference of `JSON` values or of `BIGINT`s, which are times only if the query uses the result as an interval.
    /// The list has the SQL of each `JSON` subtraction, because times that are strings need a cast there.
    Difference(#[serde(skip)] Vec<Arc<str>>),
    /// A column of an inner query that is a `DECIMAL` only because of a literal with a point. It matters only for
    /// `ratios`.
    Fraction,
    /// A type of PostgreSQL that the type in SQL does not show.
    Database(DatabaseMeaning),
}

/// The meanings of the columns of a stored result, by their names.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct ColumnMeanings(pub(in crate::plan) BTreeMap<String, Meaning>);

/// One walk over a resolved expression, from the inside.
struct Walk<'a> {
    names: &'a Names<'a>,
    /// The parameters of the lambdas around the current expression.
    variables: Vec<Name>,
    /// The texts of the values that an earlier relation will compute. The binder then sees only their columns.
    carried: &'a [String],
}

/// An operand that has been walked.
struct Operand<'e> {
    expr: &'e mut Expr,
    meaning: Option<Meaning>,
}

/// Writes out in a resolved expression what its meanings decide. A second call changes nothing.
pub(in crate::plan) fn settle(expr: &mut Expr, names: &Names<'_>) {
    if expr.as_column().is_none() {
        if let Some(check) = Check::new(names) {
            check.visit(expr, false);
        }
        Walk { names, variables: Vec::new(), carried: &[] }.visit(expr, false);
    }
}

/// Settles the expressions after an aggregation, in which the keys of the groups will become columns.
pub(in crate::plan) fn settle_results<'e>(
    results: impl Iterator<Item = &'e mut Expr>,
    keys: &[Expr],
    names: &Names<'_>,
) {
    if !keys
        .iter()
        .flat_map(Expr::parts)
        .any(|part| matches!(part.kind, ExprKind::Binary { operator: Operator::Subtract, .. }))
    {
        return;
    }
    let carried: Vec<_> = keys.iter().map(Expr::to_string).collect();
    for result in results {
        Walk { names, variables: Vec::new(), carried: &carried }.visit(result, false);
    }
}

/// What a resolved expression means.
pub(in crate::plan) fn of(expr: &Expr, names: &Names<'_>) -> Option<Meaning> {
    Walk { names, variables: Vec::new(), carried: &[] }.visit(&mut expr.clone(), false)
}

impl Meaning {
    /// Returns the meaning of a value that is one of several choices. Each comes with whether it is NULL, or another
    /// constant that takes the meaning of the others.
    pub(in crate::plan) fn of_choices(choices: impl IntoIterator<Item = (Option<Self>, bool)>) -> Option<Self> {
        let choices = choices.into_iter().filter(|(meaning, is_neutral)| meaning.is_some() || !is_neutral);
        choices.map(|choice| choice.0).reduce(Self::merge)?
    }

    /// A plain number beside a length has the unit of that length.
    fn merge(one: Option<Self>, other: Option<Self>) -> Option<Self> {
        match (one, other) {
            (Some(Self::Difference(mut texts)), Some(Self::Difference(more))) => {
                for text in more {
                    if texts.len() < SUBTRACTIONS_MAX && !texts.contains(&text) {
                        texts.push(text);
                    }
                }
                Some(Self::Difference(texts))
            }
            (one, other) if one == other => one,
            (Some(Self::Milliseconds | Self::Scaled), Some(Self::Milliseconds | Self::Scaled)) => Some(Self::Scaled),
            (Some(one), Some(other)) if one.is_length() && other.is_length() => Some(Self::OtherUnit),
            (Some(one), Some(other)) if one.is_local() && other.is_local() => Some(Self::LocalTime),
            (one, other) if one.iter().chain(&other).any(Self::can_be_local) => Some(Self::MixedTime),
            (one, other) => {
                one.into_iter().chain(other).find(|meaning| meaning.is_length() || meaning.is_of_database())
            }
        }
    }

    fn is_local(&self) -> bool {
        matches!(self, Self::LocalTime | Self::Database(DatabaseMeaning::FineLocalTime))
    }

    fn can_be_local(&self) -> bool {
        self.is_local() || *self == Self::MixedTime
    }

    pub(in crate::plan) fn is_of_database(&self) -> bool {
        matches!(self, Self::Database(_))
    }

    fn is_length(&self) -> bool {
        matches!(self, Self::Days | Self::Milliseconds | Self::Scaled | Self::OtherUnit)
    }
}

impl ColumnMeanings {
    pub(in crate::plan) fn of(&self, column: &Name) -> Option<Meaning> {
        let index = column.find(self.0.keys().map(String::as_str)).ok()??;
        self.0.values().nth(index).cloned()
    }

    pub(in crate::plan) fn has_database_types(&self) -> bool {
        self.0.values().any(Meaning::is_of_database)
    }
}

impl Operand<'_> {
    fn is_length(&self) -> bool {
        self.meaning.as_ref().is_some_and(Meaning::is_length)
    }

    fn is_number_literal(&self) -> bool {
        matches!(self.expr.kind, ExprKind::Number(_))
    }

    /// Returns the operand's meaning after an operation that gives a time.
    fn local_time(&self) -> Option<Meaning> {
        let meaning = self.meaning.as_ref()?;
        meaning.can_be_local().then(|| if meaning.is_local() { Meaning::LocalTime } else { Meaning::MixedTime })
    }
}

impl Walk<'_> {
    /// Finds an expression's meaning. With `wants_interval`, the binder reads a subtraction here as an interval.
    fn visit(&mut self, expr: &mut Expr, wants_interval: bool) -> Option<Meaning> {
        self.check_text(expr);
        // A key must keep its text.
        if !self.carried.is_empty() && self.carried.contains(&expr.to_string()) {
            return of(expr, self.names);
        }
        match &expr.kind {
            ExprKind::Column { name, .. } if self.is_variable(name) => return None,
            ExprKind::Column { name, .. } => {
                return self.names.meaning_of(name).filter(|meaning| *meaning != Meaning::Fraction);
            }
            ExprKind::String(text) if expr.is_local_time() => {
                return levada_model::parse_date(text).ok().map(|_| Meaning::LocalTime);
            }
            // Most conditions are of this kind, and need not ask what a stored column means.
            ExprKind::Binary { left, right, .. }
                if is_comparison(expr)
                    && !self.names.planner.notes.has_database_types.get()
                    && left.as_column().is_some()
                    && matches!(right.kind, ExprKind::Number(_) | ExprKind::String(_)) =>
            {
                return None;
            }
            _ => (),
        }
        let outer = self.variables.len();
        if let ExprKind::Lambda { parameters, .. } = &expr.kind {
            self.variables.extend_from_slice(parameters);
        }
        let wants_intervals = wants_intervals(expr, wants_interval);
        let meanings: Vec<_> =
            expr.children_mut().into_iter().map(|child| self.visit(child, wants_intervals)).collect();
        self.variables.truncate(outer);
        let notes = &self.names.planner.notes;
        let meaning = self.finish(expr, meanings, wants_interval);
        let meaning = notes.cast_type(expr).map(Meaning::Database).or(meaning);
        if meaning.as_ref().is_some_and(Meaning::is_of_database) {
            notes.has_database_types.set(true);
        }
        meaning
    }

    /// Returns the meaning of an expression whose children have these meanings.
    fn finish(&self, expr: &mut Expr, meanings: Vec<Option<Meaning>>, wants_interval: bool) -> Option<Meaning> {
        match &expr.kind {
            _ if is_comparison(expr) => {
                let mut operands = operands(expr, meanings);
                read_json_texts(&mut operands);
                self.compare(&mut operands);
                None
            }
            ExprKind::Binary { operator: Operator::Concat, .. } => self.concatenate(expr, meanings),
            ExprKind::Binary { .. } => self.calculate(expr, meanings, wants_interval),
            ExprKind::Cast { value, to } => {
                self.warn_of_base64(value, to);
                let is_number = to.contains(|part| part.is_number() || *part == Type::Json);
                match meanings[0].clone()? {
                    Meaning::Database(meaning) => meaning.after_cast(to),
                    meaning => (is_number || meaning.can_be_local()).then_some(meaning),
                }
            }
            ExprKind::Field { .. } => meanings[0].clone().filter(Meaning::is_of_database),
            ExprKind::Negate(_) | ExprKind::Index { .. } => meanings[0].clone(),
            ExprKind::Array(_) => self.choose(operands(expr, meanings)),
            ExprKind::Case { operand, otherwise, .. } => {
                let first = usize::from(operand.is_some());
                let last = otherwise.as_ref().map(|_| meanings.len() - 1);
                let results = operands(expr, meanings).into_iter().enumerate().skip(first);
                let results = results.filter(|(index, _)| (index - first) % 2 == 1 || Some(*index) == last);
                self.choose(results.map(|(_, result)| result).collect())
            }
            ExprKind::Call { name, arguments, .. } => {
                self.call((self.names.built_in(name)?, arguments.len()), expr, meanings)
            }
            ExprKind::Over(call) => {
                let function = (self.names.built_in(&call.name)?, call.arguments.len());
                if call.window.frame.is_some_and(|frame| frame.unit == FrameUnit::Time) {
                    // A frame with a duration has one value in `ORDER BY`, which is the last child.
                    self.count_milliseconds(&mut operands(expr, meanings.clone()).pop()?);
                }
                self.call(function, expr, meanings)
            }
            ExprKind::Query(subquery) => {
                let columns = self.names.subquery_columns(subquery);
                if subquery.kind == SubqueryKind::Value {
                    return columns.first()?.meaning.clone().filter(|meaning| *meaning != Meaning::Fraction);
                }
                for (mut tested, column) in operands(expr, meanings).into_iter().zip(columns) {
                    self.convert_to_unit_of(&mut tested, column);
                }
                None
            }
            _ => None,
        }
    }

    /// `count` is the number of its arguments. The other children are the values of its clauses.
    fn call(
        &self,
        (function, count): (&FunctionInfo, usize),
        expr: &mut Expr,
        meanings: Vec<Option<Meaning>>,
    ) -> Option<Meaning> {
        // The binder reports the error.
        if !function.arguments.contains(&count) {
            return None;
        }
        self.order_rows_by_length(function, expr);
        let takes_differences = wants_intervals(expr, false);
        let mut operands = operands(expr, meanings);
        match function.traits.means {
            Means::Nothing => None,
            Means::Any => self.choose(operands),
            Means::Branch => self.choose(operands.split_off(1)),
            Means::FirstOrDefault if count == 3 => self.choose(operands.into_iter().take(3).step_by(2).collect()),
            Means::Percentile if count == 1 => operands.get(1)?.meaning.clone(),
            Means::First | Means::FirstOrDefault | Means::Percentile => operands[0].meaning.clone(),
            Means::Json => {
                let casts = operands.into_iter().filter(|operand| matches!(operand.expr.kind, ExprKind::Cast { .. }));
                casts.for_each(|cast| read_json_text(cast.expr));
                Some(Meaning::Database(DatabaseMeaning::Json))
            }
            Means::Moment => Some(Meaning::Moment),
            Means::LocalTime => Some(Meaning::LocalTime),
            Means::ParsedTime => {
                let is_literal = text_of(operands[0].expr).is_some();
                (count == 2 && is_literal && lacks_zone(operands[1].expr)).then_some(Meaning::LocalTime)
            }
            Means::TimeOf(index) => operands[index].local_time(),
            Means::TruncatedTime if count == 2 => operands[1].local_time(),
            Means::Series if count == 3 => operands[0].local_time(),
            Means::TruncatedTime | Means::Series => None,
            Means::ConvertedTime => {
                let time = operands.swap_remove(0).meaning;
                self.convert_zone(expr, time.as_ref())
            }
            Means::TimeOfMoment => self.window_time(expr).filter(Meaning::can_be_local),
            Means::FormattedTime => {
                if operands[0].is_length() {
                    // So the binder rejects it.
                    self.multiply_by_unit(&mut operands[0], "1 MILLISECONDS");
                }
                None
            }
            Means::Distance if count == 2 => Some(Meaning::Days),
            Means::Distance => Some(match text_of(operands[0].expr).and_then(Interval::of_unit) {
                Some(Interval { months: 0, ms: DAY_MS }) => Meaning::Days,
                Some(Interval { months: 0, ms: 1 }) => Meaning::Milliseconds,
                _ => Meaning::OtherUnit,
            }),
            Means::Part => {
                let part = text_of(operands[0].expr)?.to_ascii_uppercase();
                self.take_part(part.trim_end_matches('S'), &mut operands[1], takes_differences)
            }
            Means::NamedPart => self.take_part(function.name, &mut operands[0], takes_differences),
        }
    }

    /// Returns the meaning of a window's time, if this call of `FROM_UNIXTIME` gives a bound of that window.
    fn window_time(&self, call: &Expr) -> Option<Meaning> {
        call.parts().into_iter().find_map(|part| match &part.kind {
            ExprKind::Column { name, .. } if self.names.is_window_bound(name) => self.names.window_time.clone(),
            ExprKind::Call { arguments, .. } if part.provenance == Provenance::WindowTime => {
                of(arguments.first()?, self.names)
            }
            _ => None,
        })
    }

    /// The meaning of a value that is one of these.
    fn choose(&self, mut choices: Vec<Operand<'_>>) -> Option<Meaning> {
        self.align(&mut choices);
        read_json_texts(&mut choices);
        // Beside a moment, a literal without an offset is a moment too.
        let can_mix = choices.iter().any(|choice| choice.local_time().is_some() && !trees::is_constant(choice.expr));
        let meaning = Meaning::of_choices(choices.into_iter().map(|choice| {
            let is_neutral = choice.is_number_literal() || matches!(choice.expr.kind, ExprKind::Null);
            (choice.meaning, is_neutral)
        }));
        meaning.filter(|meaning| can_mix || *meaning != Meaning::MixedTime)
    }

    /// Notes what needs no meanings: a slip in a constant, and a condition on the clock.
    fn check_text(&self, expr: &Expr) {
        let notes = &self.names.planner.notes;
        let is_module = matches!(&expr.kind, ExprKind::Call { name, .. } if self.names.module(name).is_some());
        if !is_module && let Some(words) = slip_in_constant(expr) {
            notes.add_slip(format!("{} {words}", self.names.shown(expr)));
        }
        if is_comparison(expr) {
            notes.add_comparison(expr, self.names);
        }
    }

    fn is_variable(&self, name: &Name) -> bool {
        matches!(name.find(self.variables.iter().map(|variable| variable.text.as_str())), Ok(Some(_)) | Err(_))
    }

    /// Returns the type, or `None` if the expression has a variable or an error, which the checks of its clause report.
    fn type_of(&self, expr: &Expr) -> Option<Type> {
        if !self.variables.is_empty() && trees::columns(expr).into_iter().any(|name| self.is_variable(name)) {
            return None;
        }
        self.names.result_type(expr).ok()
    }
}

fn operands(expr: &mut Expr, meanings: Vec<Option<Meaning>>) -> Vec<Operand<'_>> {
    expr.children_mut().into_iter().zip(meanings).map(|(expr, meaning)| Operand { expr, meaning }).collect()
}

fn text_of(literal: &Expr) -> Option<&str> {
    if let ExprKind::String(text) = &literal.kind { Some(text) } else { None }
}

/// Whether it is the pattern of a time without an offset and a zone.
fn lacks_zone(pattern: &Expr) -> bool {
    text_of(pattern).and_then(|text| TimePattern::new(text).ok()).is_some_and(|pattern| !pattern.has_zone())
}
