//! The grammar of intervals, units of time and time zones. Each form becomes a call, so no tree has a form of its own
//! for it.

use levada_model::limits::JSON_INTEGER_MAX;

use super::lexer::TokenKind;
use super::name::Name;
use super::parser::Parser;
use super::provenance::Provenance;
use super::tree::{Expr, ExprKind, Operator, Precedence};
use crate::calendar::{Interval, unit_name};
use crate::error::{Span, SqlError};
use crate::syntax::UNITS;

/// The functions whose first argument is a unit, each with its fewest arguments then.
const WITH_UNIT: [(&str, usize); 11] = [
    ("TIMESTAMPADD", 3),
    ("TIMESTAMPSUB", 3),
    ("TIMESTAMPDIFF", 3),
    ("DATEADD", 3),
    ("DATESUB", 3),
    ("DATEDIFF", 3),
    ("DATE_DIFF", 3),
    ("TIMEADD", 3),
    ("TIMESUB", 3),
    ("DATE_TRUNC", 2),
    ("DATE_PART", 2),
];

impl Parser<'_> {
    /// A constant `INTERVAL` without months, in milliseconds.
    pub(super) fn interval_ms(&mut self) -> Result<u64, SqlError> {
        let start = self.peek().span;
        self.expect("INTERVAL")?;
        let text = self.interval_text()?;
        let detail = match Interval::parse(&text) {
            Ok(Interval { months: 0, ms }) if (0..=JSON_INTEGER_MAX.cast_signed()).contains(&ms) => {
                return Ok(ms.cast_unsigned());
            }
            Ok(Interval { months: 0, .. }) => format!("expected 0 to {JSON_INTEGER_MAX} milliseconds"),
            Ok(_) => "a month has no fixed length, so write days".to_owned(),
            Err(failure) => failure.cause().to_owned(),
        };
        Err(SqlError::invalid(self.since(start), format!("invalid duration: {detail}")))
    }

    /// Whether an interval comes next. `INTERVAL` is no reserved word, so all that can follow a column is none.
    pub(super) fn is_at_interval(&self) -> bool {
        let amount = self.ahead(1);
        self.is_at("INTERVAL")
            && match amount.kind {
                TokenKind::String | TokenKind::Number | TokenKind::Symbol("?") => true,
                // At the end of a selected value, `interval -5 day` is a difference with an alias.
                TokenKind::Symbol("-") => {
                    let has_alias = self.ahead(4).is(",") || self.ahead(4).is("FROM");
                    self.ahead(2).kind == TokenKind::Number && self.is_unit_ahead(3) && !has_alias
                }
                TokenKind::Symbol("(") => self.is_unit_ahead(self.closing_ahead(1) + 1),
                _ if ["END", "ISNULL", "NOTNULL", "ILIKE"].iter().any(|word| amount.is(word)) => false,
                _ => self.is_name_ahead(1) && self.is_unit_ahead(if self.ahead(2).is(".") { 4 } else { 2 }),
            }
    }

    /// `INTERVAL '5' MINUTE` becomes `INTERVAL('5 MINUTES')`, and `INTERVAL (n) DAY` becomes `n * INTERVAL('1 DAYS')`.
    pub(super) fn interval(&mut self) -> Result<ExprKind, SqlError> {
        let start = self.advance().span;
        if matches!(self.peek().kind, TokenKind::String | TokenKind::Number | TokenKind::Symbol("-")) {
            let text = self.interval_text()?;
            return self.interval_call(text, start);
        }
        let amount = self.operators(Precedence::Operand)?;
        if !self.is_unit_ahead(0) {
            return Ok(Expr::call("INTERVAL", vec![amount], start).kind);
        }
        let text = format!("1 {}", self.interval_unit()?);
        let unit = self.interval_call(text, start)?;
        Ok(ExprKind::Binary {
            operator: Operator::Multiply,
            left: amount.into(),
            right: self.node(unit, start)?.into(),
        })
    }

    /// What follows `EXTRACT(`.
    pub(super) fn extract(&mut self, start: Span) -> Result<ExprKind, SqlError> {
        let span = self.peek().span;
        let part = if self.peek().kind == TokenKind::String { self.string()? } else { self.member()?.text };
        let part = self.node(ExprKind::String(part.to_ascii_uppercase()), span)?.with(Provenance::ExtractedPart);
        self.expect("FROM")?;
        Ok(Expr::call("DATE_PART", vec![part, self.expression()?], start).kind)
    }

    /// What follows `AT TIME ZONE`. A moment becomes the time on the clocks of the zone, and such a time becomes a
    /// moment.
    pub(super) fn at_time_zone(&mut self, time: Expr) -> Result<ExprKind, SqlError> {
        let zone = self.zone()?;
        let span = time.span;
        let utc = Expr::new(ExprKind::String("UTC".to_owned()), span).with(Provenance::ImpliedZone);
        let arguments = if time.is_local_time() { vec![time, zone, utc] } else { vec![time, utc, zone] };
        Ok(Expr::call("CONVERT_TZ", arguments, span).kind)
    }

    /// Takes the word for a unit at the start of a call's arguments, and returns it as a string.
    pub(super) fn leading_unit(&mut self, function: &Name) -> Result<Option<Expr>, SqlError> {
        let word = self.peek();
        let Some((_, count)) = WITH_UNIT.iter().find(|(name, _)| function.is(name) && word.kind == TokenKind::Word)
        else {
            return Ok(None);
        };
        let needs_unit = function.is("TIMESTAMPADD") || function.is("TIMESTAMPSUB");
        let has_room = self.rest_of_arguments(0).filter(|ahead| self.ahead(*ahead).is(",")).count() + 1 >= *count;
        let unit = match unit_name(word.text) {
            Some(unit) if needs_unit || (has_room && self.ahead(1).is(",")) => unit,
            None if needs_unit => return Err(self.none_of(&UNITS.map(|(name, _)| name))),
            _ => return Ok(None),
        };
        self.advance();
        let unit = self.node(ExprKind::String(unit.to_owned()), word.span)?;
        self.expect(",").and(Ok(Some(unit)))
    }

    fn is_unit_ahead(&self, count: usize) -> bool {
        self.ahead(count).kind == TokenKind::Word && unit_name(self.ahead(count).text).is_some()
    }

    /// The text of the constant that follows `INTERVAL`, with its unit.
    fn interval_text(&mut self) -> Result<String, SqlError> {
        let sign = if self.take("-") { "-" } else { "" };
        let amount = match self.peek().kind {
            TokenKind::Number => format!("{sign}{}", self.advance().text),
            _ if sign.is_empty() => self.string()?,
            _ => return Err(self.unexpected("a number")),
        };
        if amount.trim().parse::<f64>().is_err() && !self.ahead(1).is("TO") {
            return Ok(amount);
        }
        Ok(format!("{amount} {}", self.interval_unit()?))
    }

    fn interval_unit(&mut self) -> Result<&'static str, SqlError> {
        let Some(unit) = unit_name(self.peek().text) else {
            return Err(self.none_of(&["MILLISECOND", "SECOND", "MINUTE", "HOUR", "DAY", "WEEK", "MONTH", "YEAR"]));
        };
        self.advance();
        if self.is_at("TO") && self.is_unit_ahead(1) {
            let remedy = "name each unit in the text, as in INTERVAL '1 day 2 hours'";
            return Err(SqlError::unsupported(self.peek().span, "a range of units is", remedy));
        }
        Ok(unit)
    }

    fn interval_call(&mut self, text: String, start: Span) -> Result<ExprKind, SqlError> {
        Ok(Expr::call("INTERVAL", vec![self.node(ExprKind::String(text), start)?], start).kind)
    }

    /// A cast after a string belongs to the whole conversion: `AT TIME ZONE 'UTC'::DATE`.
    fn zone(&mut self) -> Result<Expr, SqlError> {
        let span = self.peek().span;
        if self.peek().kind != TokenKind::String {
            return self.operators(Precedence::Operand);
        }
        let name = self.string()?;
        self.node(ExprKind::String(name), span)
    }
}

impl Expr {
    /// Makes `AT TIME ZONE` of what looks like a moment convert a local time instead. Returns whether it was such a
    /// call.
    pub(crate) fn convert_from_local(&mut self) -> bool {
        let ExprKind::Call { arguments, .. } = &mut self.kind else { return false };
        let has_implied_zone = matches!(&arguments[..], [_, from, _] if from.provenance == Provenance::ImpliedZone);
        if has_implied_zone {
            arguments.swap(1, 2);
        }
        has_implied_zone
    }

    /// Whether the expression is a time on the clocks of some zone: a literal without an offset, or what has been
    /// converted to a zone. The planner finds more such times, in the columns of other queries.
    pub(crate) fn is_local_time(&self) -> bool {
        match &self.kind {
            ExprKind::String(text) => {
                !text.get("2026-01-31T".len()..).unwrap_or_default().contains(['Z', 'z', '+', '-', 'U'])
                    && !text.contains("GMT")
                    && !text.starts_with("/Date(")
            }
            ExprKind::Cast { value, .. }
            | ExprKind::Binary { operator: Operator::Add | Operator::Subtract, left: value, .. } => {
                value.is_local_time()
            }
            ExprKind::Call { name, arguments, .. } => match &arguments[..] {
                [_, _, zone] if name.is("CONVERT_TZ") => {
                    !matches!(&zone.kind, ExprKind::String(zone) if zone.eq_ignore_ascii_case("UTC"))
                }
                [_, time] if name.is("DATE_TRUNC") || name.is("TIME_BUCKET") => time.is_local_time(),
                [time] if name.is("DATE") => time.is_local_time(),
                _ => false,
            },
            _ => false,
        }
    }
}
