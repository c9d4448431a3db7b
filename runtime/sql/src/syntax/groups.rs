//! The trees and the grammar of `WINDOW` and `GROUP BY`, and of durations.

use levada_model::limits::JSON_INTEGER_MAX;

use super::lexer::TokenKind;
use super::parser::Parser;
use super::tree::Expr;
use crate::error::{Span, SqlError};
use crate::limits::SQL_GROUPING_SETS_MAX;

/// Units of time, with their milliseconds. Each may also be in the singular.
pub(crate) const UNITS: [(&str, u64); 5] =
    [("MILLISECONDS", 1), ("SECONDS", 1_000), ("MINUTES", 60_000), ("HOURS", 3_600_000), ("DAYS", 86_400_000)];

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct Window {
    pub(crate) span: Span,
    pub(crate) kind: WindowKind,
    /// The window size, or the gap for sessions.
    pub(crate) size_ms: u64,
    /// The advance of hopping windows. For other windows, it equals the size.
    pub(crate) advance_ms: u64,
    /// The offset of the windows from the multiples of `advance_ms`. It is at least 0, and less than `advance_ms`.
    pub(crate) offset_ms: i64,
    pub(crate) retention_ms: Option<u64>,
    pub(crate) grace_ms: Option<u64>,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum WindowKind {
    Tumbling,
    Hopping,
    Session,
    Sliding,
}

/// What follows `GROUP BY`.
#[derive(Clone, Debug, Default)]
pub(crate) struct Groups {
    pub(crate) values: Vec<Expr>,
    /// The sets that `ROLLUP`, `CUBE`, `GROUPING SETS` or `()` ask for, as indexes of the values. Empty without these.
    pub(crate) sets: Vec<Vec<usize>>,
}

impl Window {
    pub(super) fn new(kind: WindowKind, size_ms: u64, advance_ms: u64, span: Span) -> Self {
        Self { span, kind, size_ms, advance_ms, offset_ms: 0, retention_ms: None, grace_ms: None }
    }
}

impl Groups {
    /// Whether the word `ALL` is the only item. It can also be the name of a column.
    pub(crate) fn has_only_all(&self) -> bool {
        self.sets.is_empty()
            && matches!(&self.values[..], [value] if value.as_column().is_some_and(|name| name.is("ALL")))
    }

    /// Removes the values with these indexes, unless a set lacks one of them. Returns whether it has done so.
    pub(crate) fn remove(&mut self, indexes: &[usize]) -> bool {
        if !self.sets.iter().all(|set| indexes.iter().all(|index| set.contains(index))) {
            return false;
        }
        for index in indexes.iter().rev() {
            self.values.remove(*index);
            for set in &mut self.sets {
                set.retain(|other| other != index);
                set.iter_mut().filter(|other| **other > *index).for_each(|other| *other -= 1);
            }
        }
        true
    }

    /// Adds values, and returns their indexes.
    fn add(&mut self, values: Vec<Expr>) -> Vec<usize> {
        let first = self.values.len();
        self.values.extend(values);
        (first..self.values.len()).collect()
    }
}

impl Parser<'_> {
    /// A number with a unit, or an `INTERVAL`, in milliseconds.
    pub(super) fn duration(&mut self) -> Result<u64, SqlError> {
        let start = self.peek().span;
        let ms = match self.peek().kind {
            TokenKind::Number => self.whole_number()?.saturating_mul(self.unit()?.1),
            _ if self.is_at("INTERVAL") => self.interval_ms()?,
            _ => return Err(self.unexpected("a duration, such as 5 MINUTES")),
        };
        if ms > JSON_INTEGER_MAX {
            let detail = format!("the duration is too long: expected at most {JSON_INTEGER_MAX} milliseconds");
            return Err(SqlError::invalid(self.since(start), detail));
        }
        Ok(ms)
    }

    /// A unit of time in the plural, and its milliseconds.
    pub(super) fn unit(&mut self) -> Result<(&'static str, u64), SqlError> {
        let found = UNITS.into_iter().find(|(word, _)| self.take(word) || self.take(&word[..word.len() - 1]));
        found.ok_or_else(|| self.none_of(&UNITS.map(|(word, _)| word)))
    }

    pub(super) fn window(&mut self) -> Result<Window, SqlError> {
        let start = self.peek().span;
        let kind = self.choose(&[
            ("TUMBLING", WindowKind::Tumbling),
            ("HOPPING", WindowKind::Hopping),
            ("SESSION", WindowKind::Session),
            ("SLIDING", WindowKind::Sliding),
        ])?;
        self.expect(if kind == WindowKind::Session { "(" } else { "( SIZE" })?;
        let size_ms = self.duration()?;
        let advance_ms = match kind {
            WindowKind::Hopping if self.take(", ADVANCE BY") => self.duration()?,
            WindowKind::Hopping => return Err(self.unexpected("a comma and ADVANCE BY")),
            _ => size_ms,
        };
        self.window_options(Window::new(kind, size_ms, advance_ms, start))
    }

    /// The rest of a window after its durations, with the `)`.
    pub(super) fn window_options(&mut self, mut window: Window) -> Result<Window, SqlError> {
        while self.take(",") {
            let start = self.peek().span;
            let is_grace = self.choose(&[("RETENTION", false), ("GRACE PERIOD", true)])?;
            let option = if is_grace { &mut window.grace_ms } else { &mut window.retention_ms };
            if option.replace(self.duration()?).is_some() {
                return Err(SqlError::syntax(self.since(start), "the window has this twice: remove one"));
            }
        }
        self.close(")").and(Ok(Window { span: self.since(window.span), ..window }))
    }

    /// Each item gives some sets. The sets of the clause are all their combinations.
    pub(super) fn groups(&mut self) -> Result<Groups, SqlError> {
        let start = self.peek().span;
        let mut groups = Groups::default();
        let mut sets = vec![Vec::new()];
        let mut has_sets = false;
        for item in self.short_list(Self::group_item)? {
            let choices: Vec<_> = match item {
                GroupItem::Value(value) => vec![groups.add(vec![value])],
                GroupItem::Sets(choices) => {
                    has_sets = true;
                    choices.into_iter().map(|values| groups.add(values)).collect()
                }
            };
            self.check_sets(sets.len() * choices.len(), start)?;
            sets = sets.iter().flat_map(|set| choices.iter().map(|choice| [&set[..], choice].concat())).collect();
        }
        if !has_sets && self.take("WITH ROLLUP") {
            self.check_sets(sets[0].len() + 1, start)?;
            (sets, has_sets) = (beginnings(&sets[0]), true);
        }
        Ok(if has_sets { Groups { sets, ..groups } } else { groups })
    }

    fn group_item(&mut self) -> Result<GroupItem, SqlError> {
        let start = self.peek().span;
        let sets = if self.take("ROLLUP (") {
            let parts = self.list_until(")", Self::group_set)?;
            self.check_sets(parts.len() + 1, start)?;
            beginnings(&parts).iter().map(|parts| parts.concat()).collect()
        } else if self.take("CUBE (") {
            let parts = self.list_until(")", Self::group_set)?;
            let count = 2_usize.saturating_pow(parts.len() as u32);
            self.check_sets(count, start)?;
            let sets = (0..count)
                .rev()
                .map(|bits| parts.iter().rev().enumerate().filter(move |(bit, _)| bits >> bit & 1 == 1));
            sets.map(|parts| parts.rev().flat_map(|(_, values)| values.clone()).collect()).collect()
        } else if self.take("GROUPING SETS (") {
            let sets = self.list(Self::group_set)?;
            self.close(")").and(Ok(sets))?
        } else if self.take("( )") {
            vec![Vec::new()]
        } else {
            return self.expression().map(GroupItem::Value);
        };
        Ok(GroupItem::Sets(sets))
    }

    fn group_set(&mut self) -> Result<Vec<Expr>, SqlError> {
        if self.take("(") { self.list_until(")", Self::expression) } else { Ok(vec![self.expression()?]) }
    }

    fn check_sets(&self, count: usize, start: Span) -> Result<(), SqlError> {
        if count > SQL_GROUPING_SETS_MAX {
            let detail = format!(
                "GROUP BY has more than {SQL_GROUPING_SETS_MAX} sets: list those that you need in GROUPING SETS"
            );
            return Err(SqlError::too_large(self.since(start), detail));
        }
        Ok(())
    }
}

enum GroupItem {
    Value(Expr),
    Sets(Vec<Vec<Expr>>),
}

/// The list, and each shorter list with which it begins.
fn beginnings<T: Clone>(list: &[T]) -> Vec<Vec<T>> {
    (0..=list.len()).rev().map(|length| list[..length].to_vec()).collect()
}
