//! Casts over mirrored tables. The parser notes what the written type means in PostgreSQL, such as the length of a
//! `VARCHAR`. Not here: which types may be cast to which (`rules`).

use super::comparisons::{is_literal, unknown_time};
use super::digits::SMALL_QUOTIENT;
use super::json::FIELD_TEXT;
use super::operations::{Check, Known};
use super::roles::{
    BOOLEAN, DOUBLE, EXACT, INEXACT, JSON, MOMENT, NATURAL, PRINTED, PostgresType, REAL, TEXT, TIME, narrowest,
    role_if, truth_of, with_arrays,
};
use super::{DatabaseMeaning, Meaning, rules, text_of};
use crate::syntax::{Expr, ExprKind, Provenance, WrittenType};
use crate::types::Type;

const NUMBER_AS_TIME: &str =
    r"WARN_IF(x, REGEXP_LIKE(y, '^\s*[-+]?[\d.]+\s*$'), 'of a number, whose digits PostgreSQL reads as a date')";

impl Check<'_> {
    /// Checks a cast whose operand has the type `from`.
    pub(super) fn cast(&self, expr: &mut Expr, from: PostgresType, is_rounded: bool) -> Known {
        let ExprKind::Cast { value, to } = &expr.kind else { return None };
        let written = if let Provenance::Cast(written) = expr.provenance { Some(written) } else { None };
        let is_local = written == Some(WrittenType::LocalTime);
        let element = if let Type::Array(element) = to { &**element } else { to };
        let name = match element {
            Type::Double if written == Some(WrittenType::Real) && (is_literal(value) || from.is(REAL)) => {
                return Some(PostgresType::of_sql(to, Some(&Meaning::Database(DatabaseMeaning::real()))));
            }
            _ if matches!(written, Some(WrittenType::Narrower | WrittenType::Real)) => {
                self.warn_of_result(
                    expr,
                    Some("the cast does not shorten the value, so write LEFT, ROUND or DATE_TRUNC"),
                );
                return None;
            }
            Type::String if let Some(WrittenType::Varchar(length)) = written => {
                return self.cast_to_varchar(expr, from, length);
            }
            Type::String if is_literal(expr) => return Some(from),
            Type::Boolean if let Some(truth) = text_of(value).and_then(truth_of) => {
                *expr = value.replaced_by(ExprKind::Boolean(truth));
                return Some(PostgresType::new(BOOLEAN));
            }
            // The operator `->>`.
            Type::String if written.is_none() && from.is(JSON) => {
                if !from.has_same_digits() {
                    self.warn_of_result(expr, Some("a number can have another text in JSON, such as 1.0 for 1"));
                }
                self.watch(expr, FIELD_TEXT);
                return Some(PostgresType::new(TEXT));
            }
            Type::Json if text_of(value).is_some() => return self.read_json_cast(expr),
            Type::String => "::TEXT",
            Type::Int | Type::BigInt => "::INT",
            // A plain `NUMERIC` that is not rounded warns of every digit that it loses.
            Type::Decimal { .. } if is_rounded || written != Some(WrittenType::AnyDigits) => "::DECIMAL",
            Type::Decimal { .. } | Type::Double => "::NUMBER",
            Type::Boolean => "::BOOLEAN",
            Type::Date => "::DATE",
            Type::Time => "::TIME",
            Type::Timestamp if is_local => "::TIMESTAMP",
            Type::Timestamp => "::TIMESTAMPTZ",
            Type::Bytes if written == Some(WrittenType::Bytea) => "::BYTEA",
            Type::Bytes => "::BYTES",
            Type::Json => "::JSON",
            // The target is an array of arrays. NULL and a literal keep that type, so that a subscript warns.
            Type::Array(_) if is_literal(value) || matches!(value.kind, ExprKind::Null) => {
                return Some(PostgresType::of_sql(to, None));
            }
            Type::Array(_) => {
                self.warn_of_result(expr, None);
                return None;
            }
            Type::Null | Type::Map(_) | Type::Struct(_) => return None,
        };
        let mut known = PostgresType::of_sql(to, is_local.then_some(&Meaning::LocalTime));
        // A string with the roles of a time is a choice among literals.
        if element.is_time() && (is_literal(value) || (from.is(TEXT) && from.is(MOMENT))) {
            if from.roles & narrowest(known.roles) == 0 {
                self.warn(unknown_time(&self.names.shown(expr)));
            }
            return Some(known);
        }
        if from.is(MOMENT | TIME) && known.is(MOMENT | TIME) && *to != Type::Date {
            known.origin.clone_from(&from.origin);
        }
        known.roles |= role_if(name == "::INT" && !known.is_array(), from.roles & NATURAL);
        if *to == Type::Double && from.is(DOUBLE) && !from.is(EXACT) {
            if from.is(INEXACT) && self.scale(value).is_some() {
                self.watch(expr.children_mut().pop()?, SMALL_QUOTIENT);
            }
            return Some(PostgresType::new(DOUBLE));
        }
        if from.is_array() {
            // A template cannot correct each element.
            let rule = rules::find(name, &[from.into_element().roles], false);
            if rule.is_none_or(|rule| rule.template.is_some()) || !known.is_array() {
                self.warn_of_result(expr, None);
                return None;
            }
        } else {
            let parses_time = from.is(TEXT) && known.is(MOMENT);
            self.apply(name, expr, &[Some(from)])?;
            if parses_time {
                self.watch(expr, NUMBER_AS_TIME);
            }
        }
        if written == Some(WrittenType::AnyDigits) {
            known.roles &= !with_arrays(PRINTED);
            if !self.has_enough_digits(expr, &known, is_rounded) {
                return None;
            }
        }
        Some(known)
    }

    /// Checks a cast that keeps only `length` characters.
    fn cast_to_varchar(&self, expr: &mut Expr, from: PostgresType, length: u32) -> Known {
        if text_of(expr.children()[0]).is_some_and(|text| text.chars().count() <= length as usize) {
            return Some(from);
        }
        self.apply("::TEXT", expr, &[Some(from)])?;
        let length = Expr::new(ExprKind::Number(length.to_string()), expr.span);
        *expr = Expr::call("LEFT", vec![expr.clone().with(Provenance::Plain), length], expr.span);
        Some(PostgresType::new(TEXT))
    }
}
