//! The trees and the grammar of what a call can have besides its arguments: the clauses of an aggregate, and `OVER`.

use std::fmt::{self, Display, Formatter};

use super::lexer::TokenKind;
use super::name::Name;
use super::parser::Parser;
use super::printer::List;
use super::tree::{Expr, ExprKind};
use crate::error::SqlError;

/// The clauses that decide which rows an aggregate gets, and in which order.
#[derive(Clone, Debug, Default)]
pub struct AggregateClauses {
    /// `DISTINCT`. `COUNT(DISTINCT x)` is `COUNT_DISTINCT(x)` instead.
    pub(crate) is_distinct: bool,
    /// `ORDER BY` after the arguments, or in `WITHIN GROUP`.
    pub(crate) order_by: Vec<SortItem>,
    /// `FILTER (WHERE …)`.
    pub(crate) filter: Option<Expr>,
}

/// One item of `ORDER BY`.
#[derive(Clone, Debug)]
pub(crate) struct SortItem {
    pub(crate) value: Expr,
    pub(crate) order: SortOrder,
}

/// The direction of a sort.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(crate) struct SortOrder {
    pub(crate) is_descending: bool,
    /// Whether NULL comes first. Otherwise it is last, in both directions.
    pub(crate) has_nulls_first: bool,
    /// Whether the text leaves out `NULLS`. A query over mirrored tables then sorts NULL as PostgreSQL does.
    pub(crate) has_default_nulls: bool,
}

#[derive(Clone, Debug)]
pub struct OverCall {
    pub(crate) name: Name,
    pub(crate) arguments: Vec<Expr>,
    pub(crate) clauses: Option<Box<AggregateClauses>>,
    pub(crate) window: OverWindow,
}

/// What follows `OVER`.
#[derive(Clone, Debug, Default)]
pub(crate) struct OverWindow {
    /// The window of a `WINDOW` clause that it continues. The planner writes that window out.
    pub(crate) base: Option<Name>,
    pub(crate) partition_by: Vec<Expr>,
    pub(crate) order_by: Vec<SortItem>,
    pub(crate) frame: Option<Frame>,
    pub(crate) grace_ms: Option<u64>,
}

/// The rows around the current one that a function gets.
#[derive(Clone, Copy, Debug, PartialEq)]
pub(crate) struct Frame {
    pub(crate) unit: FrameUnit,
    /// The distance from the current row: negative for `PRECEDING`, and infinite for `UNBOUNDED`.
    pub(crate) start: f64,
    pub(crate) end: f64,
}

/// What the distances of a frame count.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum FrameUnit {
    Rows,
    /// Sets of rows that are equal in the order.
    Groups,
    /// The difference of the ordering values.
    Range,
    /// The difference of the ordering times, in milliseconds.
    Time,
}

impl Frame {
    /// All rows up to the last one that is equal to the current row. Without `ORDER BY`, all rows are equal.
    pub(crate) const DEFAULT: Self = Self { unit: FrameUnit::Range, start: f64::NEG_INFINITY, end: 0.0 };

    /// Whether the frame has a distance between two ordering values.
    pub(crate) fn is_measured(self) -> bool {
        matches!(self.unit, FrameUnit::Range | FrameUnit::Time)
            && [self.start, self.end].into_iter().any(f64::is_normal)
    }
}

impl AggregateClauses {
    pub(super) fn values(&self) -> impl Iterator<Item = &Expr> {
        self.order_by.iter().map(|item| &item.value).chain(&self.filter)
    }

    pub(super) fn values_mut(&mut self) -> impl Iterator<Item = &mut Expr> {
        self.order_by.iter_mut().map(|item| &mut item.value).chain(&mut self.filter)
    }
}

impl OverWindow {
    /// Takes what it lacks from the window that it continues.
    pub(crate) fn continue_from(&mut self, base: &Self) {
        self.base.clone_from(&base.base);
        if self.partition_by.is_empty() {
            self.partition_by.clone_from(&base.partition_by);
        }
        if self.order_by.is_empty() {
            self.order_by.clone_from(&base.order_by);
        }
        (self.frame, self.grace_ms) = (self.frame.or(base.frame), self.grace_ms.or(base.grace_ms));
    }

    pub(super) fn values(&self) -> impl Iterator<Item = &Expr> {
        self.partition_by.iter().chain(self.order_by.iter().map(|item| &item.value))
    }
}

impl OverCall {
    /// The call without `OVER`.
    pub(crate) fn call(&self) -> Expr {
        let Self { name, arguments, clauses, .. } = self.clone();
        Expr::new(ExprKind::Call { name, arguments, clauses }, self.name.span)
    }

    pub(super) fn values(&self) -> impl Iterator<Item = &Expr> {
        let of_call = self.arguments.iter().chain(self.clauses.iter().flat_map(|clauses| clauses.values()));
        of_call.chain(self.window.values())
    }

    pub(super) fn values_mut(&mut self) -> impl Iterator<Item = &mut Expr> {
        let of_call = self.arguments.iter_mut().chain(self.clauses.iter_mut().flat_map(|clauses| clauses.values_mut()));
        of_call.chain(&mut self.window.partition_by).chain(self.window.order_by.iter_mut().map(|item| &mut item.value))
    }
}

impl Parser<'_> {
    /// Parses a call from its other arguments on. `DISTINCT` is taken already, and is in the `clauses`.
    pub(super) fn rest_of_call(
        &mut self,
        name: Name,
        mut arguments: Vec<Expr>,
        mut clauses: AggregateClauses,
    ) -> Result<ExprKind, SqlError> {
        if !self.is_at(")") {
            arguments.extend(self.list(Self::argument)?);
            clauses.order_by = self.after("ORDER BY", Self::sort_items)?.unwrap_or_default();
        }
        self.null_treatment()?;
        self.close(")")?;
        if clauses.order_by.is_empty() && self.take("WITHIN GROUP (") {
            self.expect("ORDER BY")?;
            clauses.order_by = self.sort_items()?;
            self.close(")")?;
        }
        if self.take("FILTER ( WHERE") {
            clauses.filter = Some(self.expression()?);
            self.expect(")")?;
        }
        self.null_treatment()?;
        let clauses = (clauses.is_distinct || clauses.values().next().is_some()).then(|| Box::new(clauses));
        // Alone, the word is an alias.
        if !(self.is_at("OVER") && (self.ahead(1).is("(") || self.is_alias_ahead(1))) {
            return Ok(ExprKind::Call { name, arguments, clauses });
        }
        self.advance();
        let window = match self.is_at("(") {
            true => self.over_window()?,
            false => OverWindow { base: Some(self.name()?), ..OverWindow::default() },
        };
        Ok(ExprKind::Over(Box::new(OverCall { name, arguments, clauses, window })))
    }

    pub(super) fn sort_items(&mut self) -> Result<Vec<SortItem>, SqlError> {
        self.short_list(Self::sort_item)
    }

    pub(super) fn sort_item(&mut self) -> Result<SortItem, SqlError> {
        let value = self.expression()?;
        let is_descending = !self.take("ASC") && self.take("DESC");
        let has_default_nulls = !self.take("NULLS");
        let has_nulls_first = !has_default_nulls && self.choose(&[("FIRST", true), ("LAST", false)])?;
        Ok(SortItem { value, order: SortOrder { is_descending, has_nulls_first, has_default_nulls } })
    }

    /// A window in parentheses.
    pub(super) fn over_window(&mut self) -> Result<OverWindow, SqlError> {
        self.expect("(")?;
        let is_clause = ["ROWS", "RANGE", "GROUPS", "GRACE"].iter().any(|word| self.is_at(word));
        let window = OverWindow {
            base: if self.is_at_name() && !is_clause { Some(self.name()?) } else { None },
            partition_by: self.after("PARTITION BY", |parser| parser.short_list(Self::expression))?.unwrap_or_default(),
            order_by: self.after("ORDER BY", Self::sort_items)?.unwrap_or_default(),
            frame: self.frame()?,
            grace_ms: self.after("GRACE PERIOD", Self::duration)?,
        };
        self.reject(&[("EXCLUDE", ("EXCLUDE is", "end the frame at 1 PRECEDING, or subtract the row's own value"))])?;
        self.expect(")").and(Ok(window))
    }

    /// `RESPECT NULLS` is what the functions with `OVER` do anyway.
    fn null_treatment(&mut self) -> Result<(), SqlError> {
        if self.is_at("RESPECT NULLS OVER") || self.is_at("RESPECT NULLS ) OVER") {
            self.take("RESPECT NULLS");
        }
        let remedy = "for the last value that is not NULL, write LATEST_BY_OFFSET(value) OVER (…)";
        self.reject(&[("IGNORE NULLS", ("IGNORE NULLS is", remedy))])
    }

    fn frame(&mut self) -> Result<Option<Frame>, SqlError> {
        let first = self.peek().span;
        let units = [("ROWS", FrameUnit::Rows), ("GROUPS", FrameUnit::Groups), ("RANGE", FrameUnit::Range)];
        let Some((_, mut unit)) = units.into_iter().find(|(word, _)| self.take(word)) else { return Ok(None) };
        let has_end = self.take("BETWEEN");
        let start = self.frame_bound(&mut unit)?;
        let end = if has_end { self.expect("AND").and_then(|()| self.frame_bound(&mut unit))? } else { 0.0 };
        if start > end || start == f64::INFINITY || end == f64::NEG_INFINITY {
            return Err(SqlError::syntax(self.since(first), "the frame ends before it begins: swap its bounds"));
        }
        Ok(Some(Frame { unit, start, end }))
    }

    /// A duration turns a range of numbers into one of times.
    fn frame_bound(&mut self, unit: &mut FrameUnit) -> Result<f64, SqlError> {
        if self.take("CURRENT ROW") {
            return Ok(0.0);
        }
        let is_range = matches!(unit, FrameUnit::Range | FrameUnit::Time);
        let is_number = self.peek().kind == TokenKind::Number
            && ["PRECEDING", "FOLLOWING"].iter().any(|word| self.ahead(1).is(word));
        let distance = if self.take("UNBOUNDED") {
            f64::INFINITY
        } else if !is_range {
            self.whole_number()? as f64
        } else if is_number {
            self.advance().text.parse().unwrap_or(f64::INFINITY)
        } else {
            *unit = FrameUnit::Time;
            self.duration()? as f64
        };
        Ok(distance * self.choose(&[("PRECEDING", -1.0), ("FOLLOWING", 1.0)])?)
    }
}

pub(super) fn print_call(
    f: &mut Formatter<'_>,
    name: &Name,
    arguments: &[Expr],
    clauses: Option<&AggregateClauses>,
) -> fmt::Result {
    write!(f, "{name}(")?;
    if clauses.is_some_and(|clauses| clauses.is_distinct) {
        f.write_str("DISTINCT ")?;
    }
    if arguments.is_empty() && name.is("COUNT") {
        f.write_str("*")?;
    }
    List(arguments).fmt(f)?;
    if let Some(clauses) = clauses.filter(|clauses| !clauses.order_by.is_empty()) {
        write!(f, " ORDER BY {}", List(&clauses.order_by))?;
    }
    f.write_str(")")?;
    match clauses.and_then(|clauses| clauses.filter.as_ref()) {
        Some(filter) => write!(f, " FILTER (WHERE {filter})"),
        None => Ok(()),
    }
}

impl Display for OverCall {
    fn fmt(&self, f: &mut Formatter<'_>) -> fmt::Result {
        print_call(f, &self.name, &self.arguments, self.clauses.as_deref())?;
        write!(f, " OVER ({})", self.window)
    }
}

impl Display for OverWindow {
    fn fmt(&self, f: &mut Formatter<'_>) -> fmt::Result {
        let mut parts: Vec<_> = self.base.iter().map(Name::to_string).collect();
        if !self.partition_by.is_empty() {
            parts.push(format!("PARTITION BY {}", List(&self.partition_by)));
        }
        if !self.order_by.is_empty() {
            parts.push(format!("ORDER BY {}", List(&self.order_by)));
        }
        parts.extend(self.frame.map(|frame| frame.to_string()));
        parts.extend(self.grace_ms.map(|ms| format!("GRACE PERIOD {ms} MILLISECONDS")));
        f.write_str(&parts.join(" "))
    }
}

impl Display for Frame {
    fn fmt(&self, f: &mut Formatter<'_>) -> fmt::Result {
        let (word, unit) = match self.unit {
            FrameUnit::Rows => ("ROWS", ""),
            FrameUnit::Groups => ("GROUPS", ""),
            FrameUnit::Range => ("RANGE", ""),
            FrameUnit::Time => ("RANGE", " MILLISECONDS"),
        };
        let [start, end] = [self.start, self.end].map(|distance| {
            let side = if distance < 0.0 { "PRECEDING" } else { "FOLLOWING" };
            match distance.abs() {
                0.0 => "CURRENT ROW".to_owned(),
                f64::INFINITY => format!("UNBOUNDED {side}"),
                distance => format!("{distance}{unit} {side}"),
            }
        });
        write!(f, "{word} BETWEEN {start} AND {end}")
    }
}

impl Display for SortItem {
    fn fmt(&self, f: &mut Formatter<'_>) -> fmt::Result {
        let direction = if self.order.is_descending { " DESC" } else { "" };
        let nulls = if self.order.has_nulls_first { " NULLS FIRST" } else { "" };
        write!(f, "{}{direction}{nulls}", self.value)
    }
}
