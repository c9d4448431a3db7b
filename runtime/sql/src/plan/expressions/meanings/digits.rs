//! The digits of numbers over mirrored tables. PostgreSQL's `numeric` has as many as it needs, but a `DECIMAL` has a
//! fixed number, and a `DOUBLE` about 15. The planner adds digits where no reader sees them, and otherwise warns.

use rust_decimal::Decimal;

use super::operations::{Check, Known, Value, values_at};
use super::roles::{BIGINT, DOUBLE, EXACT, INEXACT, INT, NUMERIC, PRINTED, PostgresType, Roles};
use super::rules;
use crate::intervals::is_comparison;
use crate::plan::expressions::trees;
use crate::syntax::{Expr, ExprKind, Name, Operator, Provenance, WrittenType};
use crate::types::{ANY_DIGITS_SCALE, Type, WIDE_SCALE};

/// The digits that a computed `DOUBLE` has in common with PostgreSQL's number.
const SURE_DIGITS: i32 = 14;
/// The number of digits after the point in each quotient.
const QUOTIENT_SCALE: u8 = 6;

/// The only term of a product that can have more digits after the point than its factors.
const FRACTIONS: &str = "CAST(y % 1 AS DECIMAL(14, 13)) * CAST(z % 1 AS DECIMAL(14, 13))";
const SHORT_CAST: &str = "WARN_IF(x, CAST(x AS DOUBLE) <> CAST(y AS DOUBLE) OR ABS(x) >= 1e12, \
    'rounded, so it loses digits that PostgreSQL keeps: write DECIMAL(28,13) as its type')";
const NEARLY_WHOLE: &str = "WARN_IF(x, 0.5 - ABS(ABS(y % 1) - 0.5) BETWEEN 1e-300 AND (ABS(x) + 1) * 1e-14, \
    'of a number that is whole but for its last digits')";
/// A zero can have a sign in PostgreSQL.
const ON_AXIS: &str = "WARN_IF(x, y = 0 AND z <= 0, 'of a zero, whose sign can differ')";
pub(super) const SMALL_QUOTIENT: &str = "WARN_IF(x, ABS(x) < 0.1 AND x <> ROUND(x, 10), 'too small for its type: write CAST(… AS DOUBLE) around one operand')";
/// A whole difference of smaller numbers has no rounding error.
const SMALL_DIFFERENCE: &str = "WARN_IF(x, ABS(x) < ABS(y) * 1e-3 AND (x % 1 <> 0 OR ABS(y) > 1e14), \
    'so much smaller than its terms that their rounding errors show: write ROUND around it')";
/// `y` is the same aggregate of the absolute values.
const SMALL_SUM: &str = "WARN_IF(x, ABS(x) < y * 1e-3, \
    'so much smaller than its terms that their rounding errors show: write ROUND around it')";
/// `y` is a covariance or a variance, and `z` the size of the products that cancel each other in it.
const SMALL_SPREAD: &str = "WARN_IF(x, x IS NOT NULL AND ABS(y) < z * 1e-3, \
    'of values that vary so little, or so independently, that rounding errors show: write ROUND around it')";
/// `y` is the result for slightly smaller operands.
const SENSITIVE: &str = "WARN_IF(x, ABS(y - x) > ABS(x) * 3e-12, 'sensitive to the last digits of its operand')";
const SLIGHTLY_SMALLER: &str = "x * 9.999999999999e-1";

impl Check<'_> {
    /// Finds the types of an expression's operands. If it compares a widened cast to `NUMERIC`, or rounds one to fewer
    /// digits, the cast must not round 2.9999999999999996 to 3 first. Persistent queries and tickets lack this
    /// correction.
    pub(super) fn visit_operands(&self, expr: &mut Expr, rounded_type: Option<&Type>, is_rounded: bool) -> Vec<Known> {
        let drops_digits = rounded_type.and_then(Type::digits).is_some_and(|(_, scale)| scale < WIDE_SCALE);
        let is_correctable = (drops_digits || is_comparison(expr)) && self.names.planner.can_advise();
        let mut types = Vec::new();
        for operand in expr.children_mut() {
            let needs_correction = is_correctable && self.casts_exact_value_to_numeric(operand);
            types.push(self.visit(operand, is_rounded));
            if needs_correction && let ExprKind::Cast { value, to: Type::WIDE } = &mut operand.kind {
                **value = Expr::call("TO_NUMERIC", vec![(**value).clone()], value.span);
            }
        }
        types
    }

    /// A mean does not count, because its last digits are rounding errors that the cast should drop. Nor does a
    /// constant, which must stay one for indexes and routing.
    fn casts_exact_value_to_numeric(&self, expr: &mut Expr) -> bool {
        let ExprKind::Cast { value, .. } = &mut expr.kind else { return false };
        expr.provenance == Provenance::Cast(WrittenType::AnyDigits)
            && !trees::is_constant(value)
            && self.visit(value, true).is_some_and(|known| !known.is(DOUBLE) || known.is(EXACT))
    }

    /// Checks the result of an arithmetic operator, whose operands have these types.
    pub(super) fn check_arithmetic(
        &self,
        expr: &mut Expr,
        known: PostgresType,
        types: &[Known],
        is_rounded: bool,
    ) -> Known {
        let ExprKind::Binary { operator, right, .. } = &expr.kind else { return Some(known) };
        let is_approximate = known.is(DOUBLE) && !known.is(EXACT);
        let is_exact_quotient =
            *operator == Operator::Divide && all_have(types, NUMERIC) && adds_few_digits(right, QUOTIENT_SCALE);
        if matches!(operator, Operator::Add | Operator::Subtract) && is_approximate && !is_rounded {
            self.watch(expr, SMALL_DIFFERENCE);
        } else if !self.has_enough_digits(expr, &known, is_rounded) {
            return None;
        } else if is_approximate && !is_exact_quotient && !is_rounded && self.has_implied_digits(expr) {
            self.watch(expr, SMALL_QUOTIENT);
        }
        Some(if is_exact_quotient { PostgresType::new(known.roles | EXACT) } else { known })
    }

    /// Lets the query check the results of a call whose arguments have these types.
    pub(super) fn watch_call(
        &self,
        name: &str,
        call: &mut Expr,
        known: &PostgresType,
        types: &[Known],
        is_rounded: bool,
    ) {
        let original = call.clone();
        if let Some(template) = rules::watch(name, known.roles) {
            self.watch(call, template);
        }
        if matches!(name, "SUM" | "AVG") && known.is(DOUBLE) && !all_have(types, NUMERIC) && !is_rounded {
            self.watch_with(call, SMALL_SUM, &[self.vary(original, types, NUMERIC, "ABS(x)")]);
        } else if rules::measures_spread(name) && !known.is(INEXACT) && !is_rounded {
            self.watch_with(call, SMALL_SPREAD, &spread_and_products(&original, types.len()));
        } else if rules::amplifies_errors(name) && !all_have(types, EXACT) {
            self.watch_with(call, SENSITIVE, &[self.vary(original, types, EXACT, SLIGHTLY_SMALLER)]);
        } else if matches!(name, "FLOOR" | "CEIL" | "TRUNC") && !all_have(types, EXACT) {
            self.watch(call, NEARLY_WHOLE);
        } else if name == "ATAN2" && !all_have(types, NUMERIC) {
            self.watch(call, ON_AXIS);
        } else if matches!(name, "TO_JSON" | "JSON_AGG" | "JSON_BUILD_ARRAY" | "JSON_BUILD_OBJECT") {
            self.watch_json_times(call, types);
        }
    }

    /// `ROUND` and `SIGN` give integers where PostgreSQL has a `double precision`, which rounds the large ones.
    pub(super) fn watch_whole_double(&self, expr: &mut Expr, known: Option<&PostgresType>) {
        if known.is_some_and(|known| known.is(DOUBLE) && !known.is(INEXACT | PRINTED))
            && self.final_type(expr) == Some(Type::BigInt)
        {
            self.watch(expr, "WARN_IF(x, x NOT BETWEEN -9e15 AND 9e15, 'so large that PostgreSQL rounds it')");
        }
    }

    /// PostgreSQL rounds an exact number before comparing it with a `double precision`. The child with the first index
    /// is compared with each of the others.
    pub(super) fn round_to_doubles(&self, expr: &mut Expr, types: &mut [Known], indexes: &[usize]) {
        let operands = values_at(expr, types, indexes);
        let Some((first, others)) = operands.split_first() else { return };
        if !first.is_double() && !others.iter().all(Value::is_double) {
            return;
        }
        let is_long: Vec<_> = operands.iter().map(|operand| self.is_longer_than_double(operand)).collect();
        let mut children = expr.children_mut();
        for (&index, is_long) in indexes.iter().zip(is_long) {
            if is_long && self.may_correct() {
                *children[index] = trees::cast(children[index].clone(), &Type::Double);
                types[index] = Some(PostgresType::new(DOUBLE | EXACT));
            }
        }
    }

    /// Whether it is an exact number that can have more digits than a `DOUBLE` keeps, or an array of those.
    pub(super) fn is_longer_than_double(&self, value: &Value<'_>) -> bool {
        if !value.is(INEXACT) || !value.is(EXACT) || value.is(INT) {
            return false;
        }
        if let ExprKind::Number(digits) = &value.expr.kind {
            return digits.len() > f64::DIGITS as usize;
        }
        let is_short = |part: &Type| {
            *part == Type::Double || part.digits().is_some_and(|(whole, scale)| u32::from(whole + scale) <= f64::DIGITS)
        };
        // The whole of `IN (SELECT …)` stands for the columns of its query.
        if let ExprKind::Query(subquery) = &value.expr.kind {
            return !self.names.subquery_columns(subquery).iter().all(|column| column.sql_type.contains(is_short));
        }
        !self.final_type(value.expr).is_some_and(|own| own.contains(is_short))
    }

    /// Applies the template to each argument that lacks the role.
    fn vary(&self, mut call: Expr, types: &[Known], role: Roles, template: &str) -> Expr {
        for (argument, known) in call.children_mut().into_iter().zip(types) {
            if known.as_ref().is_some_and(|known| known.roles & role == 0)
                && let Some(varied) = self.fill(template, &[&*argument])
            {
                *argument = varied;
            }
        }
        call
    }

    /// Finishes an expression that has rounded an operand to the type `to`, and may have been corrected since.
    pub(super) fn finish_rounding(
        &self,
        expr: &mut Expr,
        known: Known,
        operand: Option<&PostgresType>,
        to: &Type,
    ) -> Known {
        // A corrected expression keeps its type.
        if self.final_type(expr).is_some_and(|own| own != *to) {
            *expr = trees::cast(expr.clone(), to);
        }
        let known = known?;
        let is_decimal = matches!(to, Type::Decimal { .. });
        if let Some(operand) = operand
            && known.is(EXACT)
            && operand.is(DOUBLE)
            && !operand.is(NUMERIC)
            && (is_decimal || operand.is(INEXACT) || !operand.is(EXACT))
        {
            let exponent = SURE_DIGITS - to.digits().map_or(0, |(_, scale)| i32::from(scale));
            self.watch(expr, &format!("WARN_IF(x, ABS(x) >= 1e{exponent}, 'too large for the digits of a DOUBLE')"));
        }
        let is_fixed = is_decimal && known == PostgresType::new(INEXACT | EXACT);
        Some(if is_fixed { PostgresType::new(NUMERIC | PRINTED) } else { known })
    }

    /// Checks a quotient, a product, or a cast to `NUMERIC` without a precision. If it is rounded later, it gets the
    /// digits that it lacks.
    pub(super) fn has_enough_digits(&self, expr: &mut Expr, known: &PostgresType, is_rounded: bool) -> bool {
        if known.is(BIGINT) || !known.is(DOUBLE) || self.lacks_digits(expr, is_rounded) != Some(true) {
            return true;
        }
        // A `numeric` without a precision seldom uses all the digits of its type.
        if let ExprKind::Binary { operator: Operator::Multiply, .. } = expr.kind
            && let Some(scale @ ANY_DIGITS_SCALE..) = self.scale(expr)
        {
            if scale < WIDE_SCALE || !is_rounded {
                let reason = format!("rounded to {scale} digits after the point");
                self.watch(expr, &format!("WARN_IF(x, TRUNC({FRACTIONS}, {scale}) <> {FRACTIONS}, '{reason}')"));
            }
            return true;
        }
        let shown = self.names.shown(expr);
        let can_widen = is_rounded && self.may_correct();
        let remedy = match &mut expr.kind {
            ExprKind::Cast { to, .. } if can_widen => {
                *to = Type::WIDE;
                return true;
            }
            ExprKind::Cast { .. } if self.runs_once() => {
                self.watch(expr, SHORT_CAST);
                return true;
            }
            ExprKind::Binary { left, .. } if can_widen => {
                **left = trees::cast((**left).clone(), &Type::WIDE);
                return true;
            }
            ExprKind::Binary { left, .. } => format!("CAST({} AS {}) on its left", self.names.shown(left), Type::WIDE),
            _ => format!("{} as its type", Type::WIDE),
        };
        self.warn(format!("{shown} loses digits after the point that PostgreSQL keeps: write {remedy}"));
        false
    }

    /// The type of an expression that rounds its operand to a fixed number of digits.
    pub(super) fn rounded_type(&self, expr: &Expr) -> Option<Type> {
        let (value, places) = match &expr.kind {
            ExprKind::Cast { to, .. } if to.is_number() => {
                return (expr.provenance != Provenance::Cast(WrittenType::AnyDigits)).then(|| to.clone());
            }
            ExprKind::Call { name, arguments, .. }
                if matches!(self.names.built_in(name)?.name, "ROUND" | "TRUNC" | "FLOOR" | "CEIL") =>
            {
                match arguments.get(1).map(|places| &places.kind) {
                    None => (arguments.first()?, 0),
                    Some(ExprKind::Number(digits)) => (&arguments[0], digits.parse::<i32>().ok()?),
                    Some(_) => return None,
                }
            }
            _ => return None,
        };
        // `ROUND(x::numeric, 4)` asks for more digits than Levada's `NUMERIC` has.
        if let ExprKind::Cast { to, .. } = &value.kind
            && value.provenance == Provenance::Cast(WrittenType::AnyDigits)
            && let Some((whole, scale)) = to.digits()
            && let Ok(places) = u8::try_from(places)
            && (scale + 1..WIDE_SCALE).contains(&places)
            && self.runs_once()
            && self.may_correct()
        {
            return Some(Type::decimal(whole + 1, places));
        }
        self.final_type(expr).filter(|ty| ty.digits().is_none_or(|(_, scale)| i32::from(scale) >= places))
    }

    /// Returns whether the result has fewer digits than in PostgreSQL, or `None` if that is not known.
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
            return Some(spare < self.scale(right)?);
        }
        // With a cast, the query has chosen the digits of its quotient.
        let is_chosen = matches!(&left.kind, ExprKind::Cast { to, .. }
            if *to == Type::WIDE || (matches!(to, Type::Decimal { .. }) && !trees::is_constant(left)));
        if scale >= WIDE_SCALE && (is_rounded || is_chosen) {
            return Some(false);
        }
        Some(!adds_few_digits(right, spare))
    }

    /// Whether it is a `DECIMAL` quotient whose digits the query has not asked for with the cast that a warning names.
    fn has_implied_digits(&self, expr: &Expr) -> bool {
        matches!(&expr.kind, ExprKind::Binary { operator: Operator::Divide, left, .. }
            if !matches!(&left.kind, ExprKind::Cast { to, .. } if *to == Type::WIDE))
            && self.scale(expr).is_some()
    }

    /// The digits after the point of an exact number.
    pub(super) fn scale(&self, expr: &Expr) -> Option<u8> {
        Some(self.final_type(expr)?.digits()?.1)
    }
}

/// Whether the divisor is a literal such as 100.0 or 8, whose quotients need at most `spare` more digits.
fn adds_few_digits(divisor: &Expr, spare: u8) -> bool {
    let ExprKind::Number(digits) = &divisor.kind else { return false };
    Decimal::from_str_exact(digits).is_ok_and(|divisor| {
        let power = 10_i128.checked_pow(u32::from(spare) + divisor.scale());
        power.and_then(|power| power.checked_rem(divisor.mantissa())) == Some(0)
    })
}

/// The operands of [`SMALL_SPREAD`] for an aggregate with one or two arguments.
fn spread_and_products(call: &Expr, count: usize) -> [Expr; 2] {
    let [one, other] = [0, count - 1].map(|index| trees::cast(call.children()[index].clone(), &Type::Double));
    let product = |sized: &Expr, varied: &Expr| {
        let size = over_same_rows(call, "AVG", vec![Expr::call("ABS", vec![sized.clone()], call.span)]);
        trees::binary(Operator::Multiply, size, over_same_rows(call, "STDDEV_POP", vec![varied.clone()]))
    };
    let products = trees::binary(Operator::Add, product(&one, &other), product(&other, &one));
    [over_same_rows(call, "COVAR_POP", vec![one, other]), products]
}

/// Another aggregate with the clauses and the window of this call.
fn over_same_rows(call: &Expr, function: &str, new_arguments: Vec<Expr>) -> Expr {
    let mut other = call.clone();
    let name = Name { span: call.span, ..Name::exact(function) };
    match &mut other.kind {
        ExprKind::Call { name: own, arguments, .. } => (*own, *arguments) = (name, new_arguments),
        ExprKind::Over(over) => (over.name, over.arguments) = (name, new_arguments),
        _ => (),
    }
    other
}

fn all_have(types: &[Known], role: Roles) -> bool {
    types.iter().flatten().all(|known| known.roles & role != 0)
}
