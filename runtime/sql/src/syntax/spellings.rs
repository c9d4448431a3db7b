//! The calls whose arguments have words between them, such as `POSITION(a IN b)`. Each becomes a plain call.
//!
//! Without its word, such a name is that of a plain call, perhaps of a declared function.

use super::lexer::TokenKind;
use super::name::is_reserved;
use super::parser::Parser;
use super::tree::{Expr, ExprKind};
use crate::error::{Span, SqlError};

/// Each name, with a word that only this form has among its arguments.
const WORDED_CALLS: [(&str, &str); 10] = [
    ("CEIL", "TO"),
    ("CEILING", "TO"),
    ("FLOOR", "TO"),
    ("EXTRACT", "FROM"),
    ("POSITION", "IN"),
    ("SUBSTRING", "FROM"),
    ("SUBSTRING", "FOR"),
    ("SUBSTR", "FROM"),
    ("TRIM", "FROM"),
    ("TRY_CAST", "AS"),
];

impl Parser<'_> {
    pub(super) fn is_at_worded_call(&self) -> bool {
        self.ahead(1).is("(")
            && WORDED_CALLS.iter().filter(|(name, _)| self.is_at(name)).any(|(_, word)| {
                let distances = self.rest_of_arguments(2).take_while(|ahead| !self.ahead(*ahead).is(","));
                distances.skip(1).any(|ahead| self.ahead(ahead).is(word) && self.follows_value(ahead))
            })
    }

    pub(super) fn worded_call(&mut self) -> Result<ExprKind, SqlError> {
        let name = self.advance();
        self.advance();
        let rule = match &*name.text.to_ascii_uppercase() {
            "EXTRACT" => Self::extract,
            "FLOOR" => Self::floor,
            "CEIL" | "CEILING" => {
                let remedy =
                    "write FLOOR((time - INTERVAL '1' MILLISECOND) TO HOUR) + INTERVAL '1' HOUR, with your unit";
                return Err(SqlError::unsupported(name.span, "CEIL of a time is", remedy));
            }
            "POSITION" => Self::position,
            "TRIM" => Self::trim,
            "TRY_CAST" => Self::try_cast,
            _ => Self::substring,
        };
        let call = rule(self, name.span)?;
        self.expect(")").and(Ok(call))
    }

    /// Returns the lookahead distance of each token from `first` to the end of its list, skipping inner lists.
    pub(super) fn rest_of_arguments(&self, first: usize) -> impl Iterator<Item = usize> {
        let distances = std::iter::successors(Some(first), |ahead| Some(self.closing_ahead(*ahead) + 1));
        distances.take_while(|ahead| !self.ahead(*ahead).is(")") && self.ahead(*ahead).kind != TokenKind::End)
    }

    /// Returns the distance of the token that closes the one at `opening`. A token that opens nothing closes itself.
    pub(super) fn closing_ahead(&self, opening: usize) -> usize {
        let mut open = 0;
        let closing = (opening..).find(|ahead| {
            let token = self.ahead(*ahead);
            open += i32::from(token.is("(") || token.is("[")) - i32::from(token.is(")") || token.is("]"));
            open <= 0 || token.kind == TokenKind::End
        });
        closing.unwrap_or(opening)
    }

    /// Returns whether the word at `ahead` follows a value. If not, it is a name or belongs to another operator.
    fn follows_value(&self, ahead: usize) -> bool {
        let before = self.ahead(ahead - 1);
        match before.kind {
            TokenKind::Symbol(symbol) => matches!(symbol, ")" | "]" | "?"),
            TokenKind::Word if is_reserved(before.text) => {
                let is_member = matches!(self.ahead(ahead - 2).kind, TokenKind::Symbol("." | "->" | "->>"));
                is_member || ["NULL", "TRUE", "FALSE"].iter().any(|word| before.is(word))
            }
            _ => true,
        }
    }

    fn floor(&mut self, start: Span) -> Result<ExprKind, SqlError> {
        let time = self.expression()?;
        self.expect("TO")?;
        let unit = self.member()?;
        let unit = Expr::new(ExprKind::String(unit.text.to_ascii_uppercase()), unit.span);
        Ok(Expr::call("DATE_TRUNC", vec![unit, time], start).kind)
    }

    fn position(&mut self, start: Span) -> Result<ExprKind, SqlError> {
        let part = *self.compared()?;
        self.expect("IN")?;
        Ok(Expr::call("STRPOS", vec![self.expression()?, part], start).kind)
    }

    fn substring(&mut self, start: Span) -> Result<ExprKind, SqlError> {
        let text = self.expression()?;
        let first = Expr::new(ExprKind::Number("1".to_owned()), start);
        let mut arguments = vec![text, self.after("FROM", Self::expression)?.unwrap_or(first)];
        arguments.extend(self.after("FOR", Self::expression)?);
        Ok(Expr::call("SUBSTR", arguments, start).kind)
    }

    fn trim(&mut self, start: Span) -> Result<ExprKind, SqlError> {
        let sides = [("BOTH", "TRIM"), ("LEADING", "LTRIM"), ("TRAILING", "RTRIM")];
        let function = sides.into_iter().find(|(word, _)| self.take(word)).map_or("TRIM", |side| side.1);
        let characters = if self.is_at("FROM") { None } else { Some(self.expression()?) };
        self.expect("FROM")?;
        let arguments = std::iter::once(self.expression()?).chain(characters);
        Ok(Expr::call(function, arguments.collect(), start).kind)
    }

    fn try_cast(&mut self, start: Span) -> Result<ExprKind, SqlError> {
        let value = self.expression()?;
        self.expect("AS")?;
        let first = self.peek().span;
        let to = Expr::new(ExprKind::String(self.sql_type()?.to_string()), self.since(first));
        Ok(Expr::call("TRY_CAST", vec![value, to], start).kind)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_words_of_other_spellings_stay_names() {
        for items in [
            "interval, interval day, interval - 5 day, interval-5 day, interval(a), CASE WHEN a THEN interval END day",
            "interval -5 day, a + interval -5 day",
            "a ilike, ilike, a at, left, position, extract, try_cast, timestamptz, unknown, a ilike",
            "position(a NOT IN (1)), trim(both), extract(a IS DISTINCT FROM b), substring(a->from, for)",
            "substring(CASE for WHEN a THEN for END, 1)",
        ] {
            let text = format!("SELECT {items} FROM t");
            let mut parser = Parser::new(&text).expect("it is short");
            assert_eq!(parser.statements().err(), None, "{items}");
        }
    }
}
