//! Intervals in expressions, and the operators on times. Not here: the arithmetic itself (`calendar`).
//!
//! An interval is a `STRUCT` of months and milliseconds, so formats and stored states need no type for it. Where a
//! number is needed, it counts as its milliseconds. The difference of two times is such a number, or one of days. The
//! planner follows its unit (`plan::expressions::meanings`).

use std::sync::LazyLock;

use crate::calendar::{DAY_MS, Interval, civil};
use crate::call::{Arguments, Function};
use crate::coercion::{Operand, Typed};
use crate::error::SqlError;
use crate::syntax::{Expr, ExprKind, Operator};
use crate::types::Type;
use crate::value::{Failure, Value};

const FIELDS: [&str; 2] = ["months", "milliseconds"];

pub(crate) static INTERVAL: LazyLock<Type> =
    LazyLock::new(|| Type::Struct(FIELDS.map(|name| (name.to_owned(), Type::BigInt)).into()));

/// What an operator does with a time or an interval.
#[derive(Clone, Copy)]
pub(crate) enum TimeOperation {
    /// Adds or subtracts two intervals.
    Sum,
    /// Multiplies or divides an interval by a number.
    Scale,
    /// Shifts a time by an interval.
    Shift,
    /// Shifts a date by a number of days.
    ShiftDays,
    /// Subtracts two times, giving a number.
    Difference,
    /// Subtracts two times, giving an interval.
    Distance,
}

impl Interval {
    /// Returns `None` for a value of another type.
    #[inline]
    pub(crate) fn of_value(value: &Value<'_>) -> Option<Self> {
        let Value::Struct(fields) = value else { return None };
        match &**fields {
            [(first, Value::Int(months)), (second, Value::Int(ms))] if [&**first, &**second] == FIELDS => {
                Some(Self { months: *months, ms: *ms })
            }
            _ => None,
        }
    }

    pub(crate) fn value(self) -> Value<'static> {
        Value::Struct([(FIELDS[0].into(), Value::Int(self.months)), (FIELDS[1].into(), Value::Int(self.ms))].into())
    }
}

impl Arguments<'_, '_> {
    pub(crate) fn interval(&mut self, index: usize) -> Result<Interval, Failure> {
        Interval::of_value(&self.value(index)).ok_or(Failure::Null)
    }
}

impl Operand {
    pub(crate) fn is_interval(&self) -> bool {
        *self.ty() == *INTERVAL
    }

    pub(crate) fn expect_interval(&self) -> Result<(), SqlError> {
        match self.is_interval() || *self.ty() == Type::Null {
            true => Ok(()),
            false => Err(self.error("an interval is expected: write it like INTERVAL '5 minutes'")),
        }
    }

    /// Turns an interval into its milliseconds. Other values stay.
    pub(crate) fn measure_interval(&mut self) {
        if self.is_interval() {
            self.apply(Function::new(Type::BigInt, |args| args.interval(0)?.total_ms().map(Value::Int)));
        }
    }

    /// `ROWTIME` and `WINDOWSTART` are milliseconds, so an integer counts as a time.
    pub(crate) fn expect_timestamp(&mut self) -> Result<(), SqlError> {
        match self.ty() {
            Type::Int | Type::BigInt => self.cast(&Type::Timestamp),
            _ => self.expect(&Type::Timestamp),
        }
    }

    /// Expects a `TIME` if it is one, or else a `TIMESTAMP`. Returns that type.
    pub(crate) fn expect_time(&mut self) -> Result<Type, SqlError> {
        if *self.ty() != Type::Time {
            self.expect_timestamp()?;
        }
        Ok(self.ty().clone())
    }
}

impl TimeOperation {
    /// Chooses the operation, or returns `None` for numbers and strings. With `wants_interval`, JSON and integers count
    /// as times in a difference.
    pub(crate) fn of(operator: Operator, left: &Type, right: &Type, wants_interval: bool) -> Option<Self> {
        use Operator::{Add, Divide, Multiply, Subtract};
        use Type::{BigInt, Date, Int, Json, Null};
        Some(match (operator, *left == *INTERVAL, *right == *INTERVAL) {
            (Add | Subtract, true, true) => Self::Sum,
            (Add | Subtract, false, true) | (Add, true, false) => Self::Shift,
            (Multiply | Divide, true, false) | (Multiply, false, true) => Self::Scale,
            _ => match (operator, left, right) {
                (Add | Subtract, Date, Int | BigInt | Null) | (Add, Date, Json) => Self::ShiftDays,
                (Add, Int | BigInt | Json | Null, Date) => Self::ShiftDays,
                // Other databases read the 1 in `NOW() - 1` as a day.
                (Subtract, _, Int) | (Subtract, Int, _) => return None,
                (Subtract, a, b) if a.is_time() || b.is_time() => {
                    if wants_interval {
                        Self::Distance
                    } else {
                        Self::Difference
                    }
                }
                (Subtract, Json | BigInt, Json | BigInt) if wants_interval => Self::Distance,
                _ => return None,
            },
        })
    }

    pub(crate) fn bind(self, operator: Operator, mut left: Operand, mut right: Operand) -> Typed {
        let is_swapped = match self {
            Self::Scale => right.is_interval(),
            Self::Shift => left.is_interval(),
            Self::ShiftDays => *right.ty() == Type::Date,
            Self::Sum | Self::Difference | Self::Distance => false,
        };
        if is_swapped {
            std::mem::swap(&mut left, &mut right);
        }
        let sign = if operator == Operator::Subtract { -1 } else { 1 };
        let function = match self {
            Self::Sum => Function::new(INTERVAL.clone(), move |args| {
                args.interval(0)?.plus(args.interval(1)?.repeated(sign)?).map(Interval::value)
            }),
            Self::Scale => scale(&mut right, operator == Operator::Divide)?,
            Self::Shift => shift(&mut left, sign)?,
            Self::ShiftDays => {
                right.expect(&Type::BigInt)?;
                Function::new(Type::Date, move |args| {
                    let days = Interval::of_ms(sign * DAY_MS).repeated(args.int(1)?)?;
                    shifted(args.some(0)?, days)
                })
            }
            Self::Difference | Self::Distance => difference(&mut left, &mut right, matches!(self, Self::Distance))?,
        };
        Ok(function.with_arguments(vec![left, right]))
    }
}

/// Whether `a - b` as an operand of this expression is the interval between two times. `is_wanted` is the answer for
/// its parent.
pub(crate) fn wants_intervals(expr: &Expr, is_wanted: bool) -> bool {
    match &expr.kind {
        ExprKind::Call { name, .. } => {
            ["DATE_PART", "EPOCH", "DAY"].iter().any(|function| name.is(function)) || (is_wanted && name.is("ABS"))
        }
        _ => is_comparison(expr) && expr.children().into_iter().any(is_written_interval),
    }
}

pub(crate) fn is_comparison(expr: &Expr) -> bool {
    match expr.kind {
        ExprKind::Binary { operator, .. } => {
            operator.is_order() || matches!(operator, Operator::Equal | Operator::NotEqual)
        }
        ExprKind::Between { .. } | ExprKind::In { .. } => true,
        _ => false,
    }
}

/// Whether the type is an interval, or has one among its elements or fields.
pub(crate) fn has_interval(ty: &Type) -> bool {
    match ty {
        Type::Array(element) | Type::Map(element) => has_interval(element),
        Type::Struct(fields) => *ty == *INTERVAL || fields.iter().any(|field| has_interval(&field.1)),
        _ => false,
    }
}

/// Turns the intervals among the operands of a comparison into their milliseconds.
pub(crate) fn measure_compared_intervals(operands: &mut [Operand]) -> Result<(), SqlError> {
    if !operands.iter().any(Operand::is_interval) {
        return Ok(());
    }
    for operand in operands {
        operand.measure_interval();
        operand.read_literal(&Type::BigInt);
        if *operand.ty() == Type::String {
            return Err(operand.error("it is compared with an interval: write ::INTERVAL after it"));
        }
    }
    Ok(())
}

/// Adds an interval to a `TIMESTAMP`, a `DATE` or a `TIME`, keeping its type. A `TIME` wraps around at midnight.
pub(crate) fn shifted(time: Value<'_>, interval: Interval) -> Result<Value<'static>, Failure> {
    match time {
        Value::Timestamp(ms, unit) => interval.after(ms).map(|ms| Value::Timestamp(ms, unit)),
        Value::Date(days, unit) => {
            let ms = interval.after(i64::from(days) * DAY_MS)?;
            civil(ms).and_then(|_| Value::Timestamp(ms, unit).cast(&Type::Date))
        }
        Value::Time(ms) => Ok(Value::Time((i64::from(ms) + interval.ms % DAY_MS).rem_euclid(DAY_MS) as i32)),
        _ => Err(Failure::Null),
    }
}

/// Returns the function of a time and an interval that adds the interval, multiplied by `sign`.
pub(crate) fn shift(time: &mut Operand, sign: i64) -> Result<Function, SqlError> {
    Ok(Function::new(time.expect_time()?, move |args| shifted(args.some(0)?, args.interval(1)?.repeated(sign)?)))
}

fn scale(number: &mut Operand, is_divisor: bool) -> Result<Function, SqlError> {
    number.expect(&Type::Double)?;
    Ok(Function::new(INTERVAL.clone(), move |args| {
        let factor = match args.double(1)? {
            0.0 if is_divisor => return Err(Failure::Invalid("division by zero")),
            divisor if is_divisor => divisor.recip(),
            factor => factor,
        };
        args.interval(0)?.times(factor).map(Interval::value)
    }))
}

/// Whether the difference of two times with these types is a number of days.
pub(crate) fn counts_days(types: &[Type; 2]) -> bool {
    types.contains(&Type::Date) && !types.contains(&Type::Timestamp) && !types.contains(&Type::BigInt)
}

/// Binds the difference of two times. As a number, it counts days for two dates, and milliseconds otherwise.
fn difference(left: &mut Operand, right: &mut Operand, is_interval: bool) -> Result<Function, SqlError> {
    let types = [left.ty().clone(), right.ty().clone()];
    let has_days = counts_days(&types);
    for operand in [left, right] {
        if types.contains(&Type::Time) {
            operand.expect(&Type::Time)?;
        } else if has_days && !is_interval {
            operand.expect(&Type::Date)?;
        } else {
            operand.expect_timestamp()?;
        }
    }
    Ok(Function::new(if is_interval { INTERVAL.clone() } else { Type::BigInt }, move |args| {
        let number = args.int(0)?.checked_sub(args.int(1)?).ok_or(Failure::OVERFLOW)?;
        Ok(if is_interval { Interval::of_ms(number).value() } else { Value::Int(number) })
    }))
}

/// Whether its text shows that it is an interval. The binder must know that before it has the types of the other
/// operands.
fn is_written_interval(expr: &Expr) -> bool {
    match &expr.kind {
        ExprKind::Call { name, .. } => name.is("INTERVAL"),
        ExprKind::Negate(value) => is_written_interval(value),
        ExprKind::Binary { operator, left, right } => matches!(
            (operator, is_written_interval(left), is_written_interval(right)),
            (Operator::Add | Operator::Subtract, true, true)
                | (Operator::Multiply | Operator::Divide, true, false)
                | (Operator::Multiply, false, true)
        ),
        _ => false,
    }
}
