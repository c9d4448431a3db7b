//! The conversions that PostgreSQL applies to the operands of an expression before it chooses the operation.

use super::comparisons::is_literal;
use super::corrections::is_equality;
use super::operations::{CHOICES, Check, Known, Value, values, values_at};
use super::roles::{
    ARRAYS, BIGINT, BOOLEAN, DATE, DOUBLE, EXACT, INEXACT, INTERVAL, INTERVAL_TEXT, MOMENT, PostgresType, REAL, Roles,
    TEXT, TIME, UUID, truth_of,
};
use super::{DatabaseMeaning, rules, text_of};
use crate::functions::uuid_text;
use crate::intervals::is_comparison;
use crate::plan::expressions::postgres::parse_array;
use crate::plan::expressions::trees;
use crate::syntax::{Expr, ExprKind, Operator, Provenance, WrittenType};
use crate::types::Type;

/// The type that PostgreSQL gives to a string literal.
pub(super) enum Literal {
    Boolean,
    Uuid,
    /// A number with this role.
    Number(Roles),
    Interval,
    Array(Type),
}

impl Check<'_> {
    /// A `real` becomes a `double precision` beside another number, and a `citext` becomes a `text` beside a `text`.
    /// Unless a function has a `numeric` argument, it reads a string literal as a `double precision`.
    pub(super) fn convert_operands(&self, expr: &mut Expr, types: &mut [Known]) {
        let operands = values(expr, types);
        let function = match &expr.kind {
            ExprKind::Call { name, .. } => self.names.built_in(name),
            ExprKind::Over(call) => self.names.built_in(&call.name),
            _ => None,
        };
        let function = function.map_or("", |function| function.name);
        let widens_reals = match &expr.kind {
            _ if !self.names.planner.can_advise() => false,
            ExprKind::Binary { operator: Operator::Concat, .. } => false,
            ExprKind::Binary { .. } | ExprKind::Between { .. } => {
                // Such a comparison is right as it is, and can use an index.
                let compares_reals =
                    (is_comparison(expr) || is_equality(expr)) && operands.iter().all(|operand| operand.is(REAL));
                operands.iter().any(|operand| operand.is(DOUBLE | INTERVAL | INTERVAL_TEXT))
                    && !operands.iter().any(|operand| is_literal(operand.expr))
                    && !compares_reals
            }
            ExprKind::Cast { to: Type::Double | Type::Int | Type::BigInt, .. } => {
                expr.provenance != Provenance::Cast(WrittenType::Real)
            }
            _ => rules::takes_doubles(function),
        };
        let has_one_type = matches!(expr.kind, ExprKind::Binary { .. })
            || matches!(function, "STRPOS" | "SPLIT_PART" | "REPLACE")
            || CHOICES.contains(&function);
        let drops_citext = has_one_type && operands.iter().any(|operand| operand.is(TEXT));
        let reads_doubles = match operands.len() {
            1 => function == "ABS" || rules::takes_doubles(function),
            _ => function == "POWER" && operands.iter().all(|operand| operand.is(BIGINT) || !operand.is(INEXACT)),
        };
        for (operand, known) in expr.children_mut().into_iter().zip(types) {
            let Some(own) = known else { continue };
            if widens_reals
                && own.is(REAL)
                && !own.is(DOUBLE)
                && let Some(widened) = self.fill("TO_REAL(x)", &[&*operand])
            {
                *operand = widened;
                *own = PostgresType::new(DOUBLE | EXACT);
            } else if reads_doubles && own.is(DOUBLE) && text_of(operand).is_some() {
                *operand = trees::cast(operand.clone(), &Type::Double);
                *own = PostgresType::new(DOUBLE | EXACT);
            } else if drops_citext && own.origin == Some(DatabaseMeaning::Citext) && !own.is_array() {
                *own = PostgresType::new(TEXT);
            }
        }
    }

    /// Gives each string literal among the children with these indexes the type of the others.
    pub(super) fn read_literals(&self, expr: &mut Expr, types: &mut [Known], indexes: &[usize]) {
        self.read_json_literals(expr, types, indexes);
        let operands = values_at(expr, types, indexes);
        let has_literal = operands.iter().any(|operand| text_of(operand.expr).is_some());
        if !has_literal || operands.iter().any(|operand| operand.is(TEXT)) {
            return;
        }
        if operands.iter().any(|operand| operand.is(UUID)) {
            self.read_literals_as(&Literal::Uuid, expr, types, indexes);
        } else if operands.iter().any(|operand| operand.is(BOOLEAN)) {
            self.read_literals_as(&Literal::Boolean, expr, types, indexes);
        } else if let Some(array) = operands.iter().find(|operand| operand.is(ARRAYS))
            && let Some(to @ Type::Array(_)) = self.final_type(array.expr)
        {
            self.read_literals_as(&Literal::Array(to), expr, types, indexes);
        }
    }

    /// Converts string literals to a type, except those that the binder already reads correctly.
    pub(super) fn read_literals_as(&self, to: &Literal, expr: &mut Expr, types: &mut [Known], indexes: &[usize]) {
        let mut children = expr.children_mut();
        for index in indexes {
            let child = &mut *children[*index];
            let Some(text) = text_of(child) else { continue };
            let known = PostgresType::of_literal(text);
            let read = match to {
                Literal::Boolean if known.is(BOOLEAN) => None,
                Literal::Boolean => truth_of(text).map(|truth| child.replaced_by(ExprKind::Boolean(truth))),
                Literal::Uuid if known.is(UUID) => None,
                Literal::Uuid => uuid_text(text).ok().map(|usual| child.replaced_by(ExprKind::String(usual))),
                Literal::Number(role) => known.is(*role).then(|| child.replaced_by(ExprKind::Number(text.to_owned()))),
                Literal::Interval => Some(Expr::call("INTERVAL", vec![child.clone()], child.span)),
                Literal::Array(to) => {
                    parse_array(text, child).map(|all| trees::cast(child.replaced_by(ExprKind::Array(all)), to))
                }
            };
            if let Some(read) = read {
                *child = read;
                types[*index] = self.visit(child, false);
            }
        }
    }

    /// Converts the strings in a comparison with an `interval` column. Otherwise `'9 days'` would exceed `'10 days'`.
    pub(super) fn read_compared_intervals(&self, expr: &mut Expr, types: &mut [Known]) {
        let operands = values(expr, types);
        let has_column = operands.iter().any(|operand| operand.is(INTERVAL_TEXT) && !operand.is(TEXT));
        if !has_column || operands.iter().any(|operand| operand.known.is_none()) {
            return;
        }
        let is_string: Vec<_> =
            operands.iter().map(|operand| operand.is(INTERVAL_TEXT) || text_of(operand.expr).is_some()).collect();
        for ((operand, known), is_string) in expr.children_mut().into_iter().zip(types).zip(is_string) {
            if is_string && let Some(length) = self.fill("INTERVAL(x)", &[&*operand]) {
                *operand = length;
                *known = Some(PostgresType::new(INTERVAL));
            }
        }
    }

    /// Converts the literals of an arithmetic operator. Otherwise `at + '1 day'` would be a concatenation.
    pub(super) fn read_terms(&self, operator: Operator, expr: &mut Expr, types: &mut [Known]) {
        let operands = values(expr, types);
        let Some(typed) = operands.iter().find(|operand| operand.is(DOUBLE | MOMENT | TIME)) else { return };
        let to = match operator {
            Operator::Concat => return,
            _ if typed.is(DOUBLE) => Literal::Number(if typed.is(BIGINT) { BIGINT } else { INEXACT }),
            Operator::Add if !typed.is(DATE) && self.runs_once() => Literal::Interval,
            _ => return,
        };
        self.read_literals_as(&to, expr, types, &[0, 1]);
    }

    /// Converts a string beside an array in `||` to an array. Otherwise it would turn both operands into strings.
    pub(super) fn read_array_operands(&self, expr: &mut Expr, types: &mut [Known]) {
        self.read_literals(expr, types, &[0, 1]);
        for (operand, known) in expr.children_mut().into_iter().zip(types) {
            let value = Value { expr: operand, known: known.clone() };
            if value.is(!ARRAYS) && self.final_type(operand) == Some(Type::String) {
                *operand = Expr::new(ExprKind::Array(vec![operand.clone()]), operand.span);
                *known = known.take().map(PostgresType::into_array);
            }
        }
    }

    /// Whether the value is an untyped NULL that has passed through a function or a subquery, as in `MIN(NULL)`. In
    /// PostgreSQL, it is then a `text`, whereas the literal takes the type of the value beside it.
    pub(super) fn is_computed_null(&self, value: &Value<'_>) -> bool {
        value.known.is_some()
            && !matches!(value.expr.kind, ExprKind::Null)
            && self.final_type(value.expr) == Some(Type::Null)
    }
}
