//! The trees and the grammar of windows as functions: `TUMBLE`, `HOP` and `SESSION`, in the forms of Flink and of
//! RisingWave.
//!
//! Not here: the clause `WINDOW` (`groups`), and what the planner makes of them.

use levada_model::limits::JSON_INTEGER_MAX;

use super::groups::{Window, WindowKind};
use super::name::Name;
use super::parser::Parser;
use super::sources::{Source, SourceInput};
use super::tree::{Expr, ExprKind};
use crate::calendar::Interval;
use crate::error::{Span, SqlError};

/// Each function, with the names of its durations. `OFFSET` may be missing.
const FUNCTIONS: [(&str, WindowKind, &[&str]); 3] = [
    ("TUMBLE", WindowKind::Tumbling, &["SIZE", "OFFSET"]),
    ("HOP", WindowKind::Hopping, &["SLIDE", "SIZE", "OFFSET"]),
    ("SESSION", WindowKind::Session, &["GAP"]),
];

/// The windows that a function in `FROM` gives to the rows of its source.
#[derive(Clone, Debug)]
pub(crate) struct SourceWindow {
    pub(crate) window: Window,
    /// The column that has the time.
    pub(crate) time: Name,
    /// The columns whose values have sessions of their own.
    pub(crate) partition_by: Vec<Name>,
    /// Flink's form, with `DESCRIPTOR`, also adds the column `window_time`.
    pub(crate) has_window_time: bool,
}

impl Window {
    /// The window of the function with this name and these durations. None for another function.
    pub(crate) fn of_call(function: &str, durations: &[Expr], span: Span) -> Option<Result<Self, SqlError>> {
        let (name, kind, names) = FUNCTIONS.into_iter().find(|known| known.0.eq_ignore_ascii_case(function))?;
        let ms: Result<Vec<_>, _> = durations.iter().map(milliseconds).collect();
        Some(ms.and_then(|ms| {
            let (advance_ms, size_ms, offset_ms) = match (kind, &ms[..]) {
                (WindowKind::Tumbling | WindowKind::Session, &[size]) => (size, size, 0),
                (WindowKind::Tumbling, &[size, offset]) => (size, size, offset),
                (WindowKind::Hopping, &[slide, size]) => (slide, size, 0),
                (WindowKind::Hopping, &[slide, size, offset]) => (slide, size, offset),
                _ => {
                    let names = names.join(", ").to_lowercase().replace(", offset", " [, offset]");
                    return Err(SqlError::syntax(
                        span,
                        format!("{name} takes these intervals after the time: {names}"),
                    ));
                }
            };
            if advance_ms <= 0 || size_ms <= 0 {
                return Err(SqlError::invalid(span, "a window needs a duration above 0: write at least 1 MILLISECOND"));
            }
            if advance_ms > size_ms {
                return Err(SqlError::invalid(span, "HOP takes the slide first, and then the larger size: swap them"));
            }
            let window = Self::new(kind, size_ms.cast_unsigned(), advance_ms.cast_unsigned(), span);
            Ok(Self { offset_ms: offset_ms.rem_euclid(advance_ms), ..window })
        }))
    }
}

impl Parser<'_> {
    pub(super) fn is_at_source_window(&self) -> bool {
        let first = if self.is_at("TABLE (") { 2 } else { 0 };
        FUNCTIONS.iter().any(|function| self.ahead(first).is(function.0)) && self.ahead(first + 1).is("(")
    }

    /// A source in its function, without an alias.
    pub(super) fn source_with_window(&mut self) -> Result<Source, SqlError> {
        let start = self.peek().span;
        let is_in_table = self.take("TABLE (");
        let (function, kind, names) = self.choose(&FUNCTIONS.map(|function| (function.0, function)))?;
        self.expect("(")?;
        self.argument_name("DATA")?;
        if !self.ahead(1).is(",") {
            self.take("TABLE");
        }
        let is_enclosed = self.is_name_ahead(1) && self.ahead(2).is(")") && self.take("(");
        let source = self.rows_of_source()?;
        if is_enclosed {
            self.expect(")")?;
        }
        let has_partition = kind == WindowKind::Session && self.take("PARTITION BY");
        let partition_by = if has_partition { self.session_key(&source)? } else { Vec::new() };
        self.expect(",")?;
        self.argument_name("TIMECOL")?;
        let has_window_time = self.take("DESCRIPTOR (");
        let time = self.column_of(&source)?;
        if !self.is_at(",") && !self.is_at(")") {
            let detail = "the time of a window is a column: compute another time in an inner query";
            return Err(SqlError::syntax(self.since(time.span), detail));
        }
        if has_window_time {
            self.expect(")")?;
        }
        let mut durations = Vec::new();
        for name in names {
            if !self.is_at(", GRACE") && !self.is_at(", RETENTION") && self.take(",") {
                self.argument_name(name)?;
                durations.push(self.expression()?);
            }
        }
        let window = Window::of_call(function, &durations, self.since(start)).expect("it is one of the functions")?;
        let mut window = self.window_options(window)?;
        if is_in_table {
            self.expect(")")?;
        }
        window.span = self.since(start);
        let function = SourceWindow { window, time, partition_by, has_window_time };
        Ok(Source { window: Some(Box::new(function)), ..source })
    }

    /// Arguments may have their names, but keep their order.
    fn argument_name(&mut self, name: &str) -> Result<(), SqlError> {
        if !self.ahead(1).is("=>") {
            return Ok(());
        }
        // `OFFSET` is reserved in Flink, so it has quotes there.
        if !self.peek().is_name(name) {
            return Err(self.unexpected(&format!("the argument {name} in this place")));
        }
        self.advance();
        self.expect("=>")
    }

    /// A column, perhaps after the name of the function's source.
    fn column_of(&mut self, source: &Source) -> Result<Name, SqlError> {
        let first = self.name()?;
        if !self.take(".") {
            return Ok(first);
        }
        let own = match &source.input {
            SourceInput::Stored(name) => Some(name),
            SourceInput::Query(_) | SourceInput::Set(_) => source.alias.as_ref(),
        };
        if own.is_none_or(|own| !first.means(&own.text)) {
            let detail = format!("{first} is not the source of this window: write the column without it");
            return Err(SqlError::syntax(first.span, detail));
        }
        self.name()
    }

    fn session_key(&mut self, source: &Source) -> Result<Vec<Name>, SqlError> {
        let is_enclosed = self.take("(");
        let mut names = vec![self.column_of(source)?];
        while (is_enclosed || self.is_before_session_key()) && self.take(",") {
            names.push(self.column_of(source)?);
        }
        if is_enclosed {
            self.close(")")?;
        }
        Ok(names)
    }

    /// Whether the column after the next comma is not the time, which the gap follows.
    fn is_before_session_key(&self) -> bool {
        let end = if self.ahead(2).is(".") { 4 } else { 2 };
        self.ahead(end).is(",") && !self.ahead(end + 1).is("INTERVAL")
    }
}

fn milliseconds(duration: &Expr) -> Result<i64, SqlError> {
    let text = match &duration.kind {
        ExprKind::Call { name, arguments, .. } if name.is("INTERVAL") => arguments.first().map(|text| &text.kind),
        _ => None,
    };
    let detail = match text {
        Some(ExprKind::String(text)) => match Interval::parse(text) {
            Ok(Interval { months: 0, ms }) if ms.unsigned_abs() <= JSON_INTEGER_MAX => return Ok(ms),
            Ok(Interval { months: 0, .. }) => format!("expected at most {JSON_INTEGER_MAX} milliseconds"),
            Ok(_) => "a month has no fixed length, so GROUP BY DATE_TRUNC('month', time) instead".to_owned(),
            Err(failure) => failure.cause().to_owned(),
        },
        _ => "expected a constant, such as INTERVAL '5' MINUTE".to_owned(),
    };
    Err(SqlError::invalid(duration.span, format!("invalid duration: {detail}")))
}
