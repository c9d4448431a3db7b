//! What the planner writes in a query over mirrored tables to get PostgreSQL's result.
//!
//! A correction never changes the type of a result, because views and their readers depend on that type. Where the
//! right value needs another type, the query gets a warning that names the cast.

use levada_model::json;
use rust_decimal::Decimal;

use super::operations::{Check, Known, values, values_at};
use super::roles::{BIGINT, DOCUMENT, DOUBLE, JSON, PostgresType};
use super::{Walk, text_of};
use crate::error::Span;
use crate::limits::SQL_DEPTH_MAX;
use crate::plan::expressions::{ratios, trees};
use crate::syntax::{Expr, ExprKind, Operator, Provenance, WrittenType, parse_expression};
use crate::types::{ANY_DIGITS_SCALE, Type};

const WIDE_SCALE: u8 = 13;
/// It has as many digits before the point as a cast to `NUMERIC`.
const WIDE: Type = Type::Decimal { precision: 28, scale: WIDE_SCALE };
/// A template repeats its operands, so nested ones would grow exponentially.
const OPERAND_PARTS_MAX: usize = 256;

/// JSON as the element of an array. There, `1` differs from `"1"`, and `null` differs from a missing value.
const STRICT: &str = "CASE WHEN x IS NOT NULL THEN ARRAY[x] END";
const STRICT_FIELD: &str = "CASE WHEN x IS NOT NULL OR CONTAINS_ALL(y, z) THEN ARRAY[x] END";
const STRICT_ELEMENT: &str =
    "CASE WHEN x IS NOT NULL OR CONTAINS_ALL(y, '[null]') AND JSON_ARRAY_LENGTH(y) >= z THEN ARRAY[x] END";

/// Where only the data show whether a result differs, the query checks its values as it runs.
pub(super) const FIELD_TEXT: &str = "WARN_IF(x, LEFT(x, 1) IN ('{', '[') AND LEFT(TO_JSON_STRING(y), 1) <> '\"', \
    'an object or an array, whose text lacks the spaces that PostgreSQL writes: write -> instead of ->>')";
pub(super) const COMPOSITE: &str = "WARN_IF(x, x LIKE '(,%' OR x LIKE '(%,)' OR x LIKE '(%,,%' OR x = '()', \
    'a row with a NULL field, which IS NULL tests only in PostgreSQL')";

impl Check<'_> {
    /// Puts one of these checks around a value, which is `x` in the template. Its first operand is `y`.
    pub(super) fn watch(&self, value: &mut Expr, template: &str) {
        let operands: Vec<_> = [&*value].into_iter().chain(value.children()).collect();
        if self.names.planner.can_advise()
            && let Some(watched) = self.fill(template, &operands)
        {
            *value = watched;
        }
    }

    /// Trims the `char(n)` operands with these indexes, and applies the template of a rule. False if it cannot.
    pub(super) fn correct(&self, expr: &mut Expr, padded: &[usize], template: Option<&str>) -> bool {
        for (_, operand) in expr.children_mut().into_iter().enumerate().filter(|(index, _)| padded.contains(index)) {
            let Some(trimmed) = self.fill("RTRIM(x, ' ')", &[&*operand]) else { return false };
            *operand = trimmed;
        }
        let Some(template) = template else { return true };
        let Some(corrected) = self.fill(template, &expr.children()) else { return false };
        match &mut expr.kind {
            ExprKind::Cast { value, .. } => **value = corrected,
            _ => *expr = corrected,
        }
        true
    }

    /// PostgreSQL's `LIKE` has this escape character by default.
    pub(super) fn escape_with_backslash(expr: &mut Expr) {
        if let ExprKind::Like { pattern, escape: escape @ None, .. } = &mut expr.kind
            && text_of(pattern).is_none_or(|text| text.contains('\\'))
        {
            *escape = Some('\\');
        }
    }

    /// Writes out `(a, b) > (x, y)`, because a NULL in a `STRUCT` would count as the largest value. The first term can
    /// still use an index.
    pub(super) fn compare_rows_by_fields(&self, expr: &mut Expr) {
        let ExprKind::Binary { operator, left, right } = &expr.kind else { return };
        let template = match operator {
            Operator::Greater | Operator::GreaterOrEqual => "x >= y AND (x > y OR z)",
            Operator::Less | Operator::LessOrEqual => "x <= y AND (x < y OR z)",
            _ => return,
        };
        let (ExprKind::Struct(own), ExprKind::Struct(others)) = (&left.kind, &right.kind) else { return };
        let mut pairs = own.iter().zip(others).map(|(own, other)| (&own.1, &other.1)).rev();
        let last = if own.len() == others.len() { pairs.next() } else { None };
        let Some((own, other)) = last else { return };
        let last = trees::binary(*operator, own.clone(), other.clone());
        match pairs.try_fold(last, |rest, (own, other)| self.fill(template, &[own, other, &rest])) {
            Some(written) => *expr = written,
            None => self.warn_of_result(expr, Some("NULL counts as the largest value in a row")),
        }
    }

    /// Checks a quotient, a product, or a cast to `NUMERIC` without a precision. If it is rounded later, it gets the
    /// digits that it lacks.
    pub(super) fn has_enough_digits(&self, expr: &mut Expr, known: &PostgresType, is_rounded: bool) -> bool {
        if known.is(BIGINT) || !known.is(DOUBLE) || self.lacks_digits(expr, is_rounded) != Some(true) {
            return true;
        }
        let shown = self.names.shown(expr);
        let can_widen = is_rounded && self.may_correct();
        let remedy = match &mut expr.kind {
            ExprKind::Cast { to, .. } if can_widen => {
                *to = WIDE;
                return true;
            }
            ExprKind::Binary { left, .. } if can_widen => {
                **left = trees::cast((**left).clone(), &WIDE);
                return true;
            }
            ExprKind::Binary { left, .. } => format!("CAST({} AS {WIDE}) on its left", self.names.shown(left)),
            _ => format!("{WIDE} as its type"),
        };
        self.warn(format!("{shown} loses digits after the point that PostgreSQL keeps: write {remedy}"));
        false
    }

    /// The type of an expression that rounds its operand to a fixed number of digits.
    pub(super) fn rounded_type(&self, expr: &Expr) -> Option<Type> {
        let places = match &expr.kind {
            ExprKind::Cast { to, .. } if to.is_number() => {
                return (expr.provenance != Provenance::Cast(WrittenType::AnyDigits)).then(|| to.clone());
            }
            ExprKind::Call { name, arguments, .. }
                if matches!(self.names.built_in(name)?.name, "ROUND" | "TRUNC" | "FLOOR" | "CEIL") =>
            {
                match arguments.get(1).map(|places| &places.kind) {
                    None => 0,
                    Some(ExprKind::Number(digits)) => digits.parse::<i32>().ok()?,
                    Some(_) => return None,
                }
            }
            _ => return None,
        };
        self.final_type(expr).filter(|ty| ty.digits().is_none_or(|(_, scale)| i32::from(scale) >= places))
    }

    /// Gives a corrected expression the type that it had before.
    pub(super) fn keep_type(&self, expr: &mut Expr, sql_type: &Type) {
        if self.final_type(expr).is_some_and(|own| own != *sql_type) {
            *expr = trees::cast(expr.clone(), sql_type);
        }
    }

    /// Lets `=`, `IN` and `IS NULL` test JSON as PostgreSQL does. False if the expression is no such test.
    pub(super) fn compare_json(&self, expr: &mut Expr, types: &mut [Known]) -> bool {
        let tests_null = matches!(expr.kind, ExprKind::IsNull { .. });
        if !(tests_null || is_equality(expr)) || !values(expr, types).iter().any(|value| value.is(JSON)) {
            return false;
        }
        self.read_json_literals(expr, types, &(0..types.len()).collect::<Vec<_>>());
        let operands = values(expr, types);
        // PostgreSQL rejects other values beside JSON. The selector of a ticket must keep its form.
        let is_own = operands.iter().any(|value| !value.is(JSON) && !matches!(value.expr.kind, ExprKind::Null));
        if is_own || self.has_page_value(expr) || (tests_null && operands[0].is(DOCUMENT)) {
            return true;
        }
        match operands.iter().map(|operand| self.strict(operand.expr)).collect::<Option<Vec<_>>>() {
            Some(strict) => expr.children_mut().into_iter().zip(strict).for_each(|(child, strict)| *child = strict),
            None => self.warn_of_result(expr, Some("JSON's null counts as NULL, so write ->> for a field's text")),
        }
        true
    }

    /// If one of the children with these indexes is JSON, the string literals among them are the JSON that they spell.
    /// The value of a `?` is JSON already.
    pub(super) fn read_json_literals(&self, expr: &mut Expr, types: &mut [Known], indexes: &[usize]) {
        if !values_at(expr, types, indexes).iter().any(|value| value.is(JSON)) {
            return;
        }
        let mut children = expr.children_mut();
        for index in indexes {
            let child = &mut *children[*index];
            if child.parameter().is_none()
                && let Some(read) = self.read_json(child)
            {
                *child = read;
                types[*index] = Some(PostgresType::new(DOCUMENT));
            }
        }
    }

    /// For the cast of a string literal to JSON.
    pub(super) fn read_json_cast(&self, cast: &mut Expr) -> Known {
        *cast = self.read_json(cast.children()[0])?;
        Some(PostgresType::new(DOCUMENT))
    }

    /// None unless it is a string literal that spells JSON.
    fn read_json(&self, literal: &Expr) -> Option<Expr> {
        let spelled = json::check(text_of(literal)?.as_bytes()).ok()?;
        let read = match trees::literal(spelled, literal.span, literal.provenance.inherited()) {
            Ok(read) if spelled != "null" => read,
            _ => {
                self.warn_of_result(literal, Some("JSON's null counts as NULL, and a deep value stays a string"));
                return None;
            }
        };
        Some(match &read.kind {
            ExprKind::Cast { .. } => read,
            // Some functions would parse the string in a cast again.
            ExprKind::String(_) if !self.has_page_value(literal) => Expr::call("TO_JSON", vec![read], literal.span),
            _ => trees::cast(read, &Type::Json),
        })
    }

    fn strict(&self, value: &Expr) -> Option<Expr> {
        match &value.kind {
            ExprKind::Null => Some(value.clone()),
            ExprKind::Field { value: object, name } => {
                let field = format!("{{{}:null}}", serde_json::to_string(&name.text).ok()?);
                self.fill(STRICT_FIELD, &[value, object, &Expr::new(ExprKind::String(field), value.span)])
            }
            ExprKind::Index { value: array, index } if matches!(index.kind, ExprKind::Number(_)) => {
                self.fill(STRICT_ELEMENT, &[value, array, index])
            }
            _ => self.fill(STRICT, &[value]),
        }
    }

    fn has_page_value(&self, expr: &Expr) -> bool {
        self.names.planner.ticket.is_some() && expr.parts().iter().any(|part| part.parameter().is_some())
    }

    /// None if that is not known.
    fn lacks_digits(&self, expr: &Expr, is_rounded: bool) -> Option<bool> {
        let (left, right) = match &expr.kind {
            ExprKind::Binary { operator: Operator::Multiply | Operator::Divide, left, right } => (left, right),
            ExprKind::Cast { value, to } => {
                let scale = match &value.kind {
                    ExprKind::Null => Some(0),
                    ExprKind::String(text) => Decimal::from_str_exact(text).ok().map(|number| number.scale()),
                    _ => self.scale(value).map(u32::from),
                };
                let kept = u32::from(to.digits()?.1);
                return Some(scale.is_none_or(|scale| scale > kept));
            }
            _ => return None,
        };
        let scale = self.scale(expr)?;
        let spare = scale.checked_sub(self.scale(left)?)?;
        if matches!(expr.kind, ExprKind::Binary { operator: Operator::Multiply, .. }) {
            // A column of `numeric` without a precision has no more digits either.
            return Some(scale < ANY_DIGITS_SCALE && spare < self.scale(right)?);
        }
        // With a cast, the query has chosen the digits of its quotient.
        let is_chosen = matches!(&left.kind, ExprKind::Cast { to, .. }
            if *to == WIDE || (matches!(to, Type::Decimal { .. }) && !trees::is_constant(left)));
        if scale >= WIDE_SCALE && (is_rounded || is_chosen) {
            return Some(false);
        }
        // A divisor such as 100.0 or 8 adds only a few digits.
        let ExprKind::Number(digits) = &right.kind else { return Some(true) };
        let divisor = Decimal::from_str_exact(digits).ok()?;
        Some(10_i128.checked_pow(u32::from(spare) + divisor.scale())?.checked_rem(divisor.mantissa())? != 0)
    }

    /// The digits after the point of an exact number.
    fn scale(&self, expr: &Expr) -> Option<u8> {
        Some(self.final_type(expr)?.digits()?.1)
    }

    /// The type of an expression after the planner's later steps.
    fn final_type(&self, expr: &Expr) -> Option<Type> {
        let mut settled = expr.clone();
        Walk { names: self.names, variables: Vec::new(), carried: &[] }.visit(&mut settled, false);
        ratios::widen(&mut settled, self.names).ok()?;
        self.names.result_type(&settled).ok()
    }

    /// Notes that the query has a correction, unless it must be planned without any.
    fn may_correct(&self) -> bool {
        let notes = &self.names.planner.notes;
        notes.is_corrected.set(!notes.forbids_corrections);
        !notes.forbids_corrections
    }

    /// The expression of a template with these operands. None if it would be too large.
    pub(super) fn fill(&self, template: &str, operands: &[&Expr]) -> Option<Expr> {
        let is_small = operands
            .iter()
            .all(|operand| operand.parts().len() <= OPERAND_PARTS_MAX && trees::depth(operand) <= SQL_DEPTH_MAX / 2);
        if !is_small || !self.may_correct() {
            return None;
        }
        let mut filled = parse_expression(template).ok()?;
        substitute(&mut filled, operands, operands.first()?.span);
        Some(filled)
    }
}

pub(super) fn is_equality(expr: &Expr) -> bool {
    use Operator::{Equal, IsDistinctFrom, IsNotDistinctFrom, NotEqual};
    matches!(
        expr.kind,
        ExprKind::In { .. } | ExprKind::Binary { operator: Equal | NotEqual | IsDistinctFrom | IsNotDistinctFrom, .. }
    )
}

fn substitute(template: &mut Expr, operands: &[&Expr], span: Span) {
    let name = template.as_column().map(|name| name.text.as_str());
    if let Some((_, operand)) = ["x", "y", "z"].into_iter().zip(operands).find(|(own, _)| name == Some(*own)) {
        *template = (*operand).clone();
        return;
    }
    if let ExprKind::Call { name, arguments, .. } = &mut template.kind {
        *template = Expr::call(&name.text, std::mem::take(arguments), span);
    }
    template.span = span;
    template.children_mut().into_iter().for_each(|child| substitute(child, operands, span));
}
