//! JSON over mirrored tables. Levada's own JSON is lenient: `1` equals `"1"`, `null` is NULL, and `->` opens a string
//! that contains an object. PostgreSQL's is not.

use levada_model::json;

use super::operations::{CHOICES, Check, Known, Value, values, values_at};
use super::roles::{DOCUMENT, JSON, MOMENT, PostgresType, TEXT, with_arrays};
use super::{rules, text_of};
use crate::plan::expressions::trees;
use crate::syntax::{Expr, ExprKind, Operator, Provenance};
use crate::types::Type;

/// JSON as the element of an array. There, `1` differs from `"1"`, and `null` differs from a missing value.
const STRICT: &str = "CASE WHEN x IS NOT NULL THEN ARRAY[x] END";
const STRICT_FIELD: &str = "CASE WHEN x IS NOT NULL OR CONTAINS_ALL(y, z) THEN ARRAY[x] END";
const STRICT_ELEMENT: &str =
    "CASE WHEN x IS NOT NULL OR CONTAINS_ALL(y, '[null]') AND JSON_ARRAY_LENGTH(y) >= ABS(z) THEN ARRAY[x] END";
const NULL_REMEDY: &str = "JSON's null counts as NULL, so write ->> for a field's text";

/// `y` is the strict form of the field.
const NULL_FIELD: &str = "WARN_IF(x, x IS NULL AND y IS NOT NULL, 'JSON''s null, which counts as NULL here')";
pub(super) const FIELD_TEXT: &str = "WARN_IF(x, LEFT(x, 1) IN ('{', '[') AND LEFT(TO_JSON_STRING(y), 1) <> '\"', \
    'an object or an array, whose text lacks the spaces that PostgreSQL writes: write -> instead of ->>')";
/// A scalar is its own first and last element in `jsonb`, but not in `json`. A declaration does not tell them apart.
const ARRAY_OR_SCALAR: &str = "JSON_CONTAINER(WARN_IF(x, JSON_CONTAINER(x, '{[') IS NULL AND x IS NOT NULL, \
    'no array, but jsonb takes it for its own element'), '[')";
/// `y` is an array with the times of `x`.
const DISTANT_TIME: &str = "WARN_IF(x, ARRAY_ANY(TIMESTAMP '0001-01-01T00:00:00Z', '>', y) \
    OR ARRAY_ANY(TIMESTAMP '9999-12-31T23:59:59.999Z', '<', y), \
    'outside the years 1 to 9999, which PostgreSQL writes differently in JSON')";

impl Check<'_> {
    /// Checks `->` on JSON. The definition of a stored query and the selector of a ticket must keep their form.
    pub(super) fn read_json_part(&self, part: &mut Expr) -> Known {
        let template = match &part.kind {
            ExprKind::Index { index, .. } => match &index.kind {
                ExprKind::String(key) if key.parse::<i32>().is_ok() => "JSON_CONTAINER(x, '{[')",
                ExprKind::String(_) => "JSON_CONTAINER(x, '{')",
                ExprKind::Number(position) if index.provenance != Provenance::Subscript => {
                    if matches!(&**position, "1" | "-1") { ARRAY_OR_SCALAR } else { "JSON_CONTAINER(x, '[')" }
                }
                _ => {
                    self.warn_of_result(part, Some("[…] counts from 1, so write -> with a position from 0"));
                    return None;
                }
            },
            _ => "JSON_CONTAINER(x, '{')",
        };
        if self.names.planner.can_advise() {
            match self.fill(template, &part.children()[..1]) {
                Some(container) => *part.children_mut()[0] = container,
                None => self.warn_of_result(part, None),
            }
        }
        Some(PostgresType::new(JSON))
    }

    /// Lets the query warn of JSON's `null` in the operands, if the expression can tell that from NULL.
    pub(super) fn watch_json_nulls(&self, expr: &mut Expr, types: &mut [Known]) {
        let function = match &expr.kind {
            ExprKind::Call { name, .. } => self.names.built_in(name),
            ExprKind::Over(call) => self.names.built_in(&call.name),
            ExprKind::Field { .. } | ExprKind::Index { .. }
                if !types[0].as_ref().is_some_and(PostgresType::is_array) =>
            {
                return;
            }
            _ => None,
        };
        let passes_fields = match function.map(|function| function.name) {
            Some("JSON_BUILD_OBJECT" | "JSON_BUILD_ARRAY" | "JSON_AGG") => return,
            Some(name) => rules::is_shared(name) || CHOICES.contains(&name) || matches!(name, "LAG" | "LEAD"),
            None => matches!(
                expr.kind,
                ExprKind::Case { .. }
                    | ExprKind::Array(_)
                    | ExprKind::Cast { to: Type::Json, .. }
                    | ExprKind::Binary { operator: Operator::Concat, .. }
            ),
        };
        self.note_whole_json(&values(expr, types));
        if !passes_fields || !self.names.planner.can_advise() {
            return;
        }
        for (operand, known) in expr.children_mut().into_iter().zip(types) {
            let value = Value { expr: operand, known: known.clone() };
            if value.is(JSON) && !value.is(DOCUMENT) {
                match self.strict(&value) {
                    Some(strict) => self.watch_with(operand, NULL_FIELD, &[strict]),
                    None => self.warn_of_result(operand, Some(NULL_REMEDY)),
                }
                *known = Some(PostgresType::new(DOCUMENT));
            }
        }
    }

    /// Watches the dates and moments that a call turns into JSON. PostgreSQL has its own form for distant years.
    pub(super) fn watch_json_times(&self, call: &mut Expr, types: &[Known]) {
        for (operand, known) in call.children_mut().into_iter().zip(types) {
            let Some(known) = known else { continue };
            if known.is(with_arrays(MOMENT)) && !known.is(with_arrays(TEXT)) {
                let own = operand.clone();
                let times = if known.is_array() { own } else { Expr::new(ExprKind::Array(vec![own]), operand.span) };
                self.watch_with(operand, DISTANT_TIME, &[times]);
            }
        }
    }

    /// A column whose whole value is JSON's `null` counts as NULL, so its reader must warn.
    pub(super) fn note_whole_json(&self, operands: &[Value<'_>]) {
        if operands.iter().any(|operand| operand.is(with_arrays(DOCUMENT))) {
            self.names.planner.notes.uses_whole_json.set(true);
        }
    }

    /// Lets `=`, `IN`, `IS NULL` or `CASE` test the children with these indexes as PostgreSQL does. False if they have
    /// no JSON.
    pub(super) fn compare_json(&self, expr: &mut Expr, types: &mut [Known], indexes: &[usize]) -> bool {
        if !values_at(expr, types, indexes).iter().any(|value| value.is(JSON)) {
            return false;
        }
        self.read_json_literals(expr, types, indexes);
        let operands = values_at(expr, types, indexes);
        // PostgreSQL rejects other values beside JSON. The selector of a ticket must keep its form.
        let is_own = operands.iter().any(|value| !value.is(JSON) && !matches!(value.expr.kind, ExprKind::Null));
        let tests_whole = matches!(expr.kind, ExprKind::IsNull { .. }) && operands[0].is(DOCUMENT);
        if is_own || tests_whole || self.has_page_value(expr) {
            return true;
        }
        match operands.iter().map(|operand| self.strict(operand)).collect::<Option<Vec<_>>>() {
            Some(strict) => {
                let mut children = expr.children_mut();
                indexes.iter().zip(strict).for_each(|(index, strict)| *children[*index] = strict);
            }
            None => self.warn_of_result(expr, Some(NULL_REMEDY)),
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

    /// Replaces the cast of a string literal to JSON by the JSON that it spells.
    pub(super) fn read_json_cast(&self, cast: &mut Expr) -> Known {
        *cast = self.read_json(cast.children()[0])?;
        Some(PostgresType::new(DOCUMENT))
    }

    /// Parses a string literal as JSON. Returns `None` for any other expression, and for invalid JSON.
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

    /// Returns an operand's strict form, or `None` for a field whose `null` another expression has turned into NULL.
    fn strict(&self, operand: &Value<'_>) -> Option<Expr> {
        let value = operand.expr;
        match &value.kind {
            ExprKind::Null => Some(value.clone()),
            _ if operand.is(DOCUMENT) => self.fill(STRICT, &[value]),
            ExprKind::Field { value: object, name } => {
                let field = format!("{{{}:null}}", serde_json::to_string(&name.text).ok()?);
                self.fill(STRICT_FIELD, &[value, object, &Expr::new(ExprKind::String(field), value.span)])
            }
            ExprKind::Index { value: array, index } if matches!(index.kind, ExprKind::Number(_)) => {
                self.fill(STRICT_ELEMENT, &[value, array, index])
            }
            _ => None,
        }
    }

    fn has_page_value(&self, expr: &Expr) -> bool {
        self.names.planner.ticket.is_some() && expr.parts().iter().any(|part| part.parameter().is_some())
    }
}
