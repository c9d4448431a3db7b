//! The meanings of sums, differences, products and quotients. Not here: their types (`intervals`).

use std::sync::Arc;

use super::database::read_interval;
use super::{Meaning, Operand, Walk, operands};
use crate::calendar::DAY_MS;
use crate::intervals::{INTERVAL, TimeOperation, counts_days};
use crate::plan::expressions::trees;
use crate::syntax::{Expr, ExprKind, Operator};
use crate::types::Type;

impl Walk<'_> {
    pub(super) fn calculate(
        &self,
        expr: &mut Expr,
        meanings: Vec<Option<Meaning>>,
        wants_interval: bool,
    ) -> Option<Meaning> {
        let ExprKind::Binary { operator, .. } = expr.kind else { return None };
        let text: Option<Arc<str>> = (operator == Operator::Subtract).then(|| expr.to_string().into());
        let mut pair: [Operand<'_>; 2] = operands(expr, meanings).try_into().ok()?;
        if !matches!(operator, Operator::IsDistinctFrom | Operator::IsNotDistinctFrom) {
            pair.iter_mut().for_each(read_interval);
        }
        let has_length = pair.iter().any(Operand::is_length);
        match (operator, text) {
            (Operator::Multiply | Operator::Divide | Operator::Remainder, _) if has_length => {
                self.scale(operator, pair)
            }
            (Operator::Add, _) if has_length => self.add_length(operator, &mut pair),
            (Operator::Add, _) => shifted(&pair[0], &pair[1]).or_else(|| shifted(&pair[1], &pair[0])),
            (_, Some(text)) => self.subtract(pair, text, wants_interval),
            _ => None,
        }
    }

    fn subtract(&self, mut pair: [Operand<'_>; 2], text: Arc<str>, wants_interval: bool) -> Option<Meaning> {
        let has_length = pair.iter().any(Operand::is_length);
        let counts_other_unit =
            pair.iter().any(|operand| matches!(operand.meaning, Some(Meaning::Days | Meaning::OtherUnit)));
        let meaning = match has_length {
            true => self.add_length(Operator::Subtract, &mut pair),
            false => self.subtract_times(&mut pair, &text),
        }?;
        if !wants_interval || counts_other_unit {
            return Some(meaning);
        }
        let operation =
            TimeOperation::of(Operator::Subtract, &self.type_of(pair[0].expr)?, &self.type_of(pair[1].expr)?, true);
        if !matches!(operation, Some(TimeOperation::Distance)) {
            return Some(meaning);
        }
        // The binder makes it an interval. It does that only for this subtraction, and not for those in its operands.
        pair.iter().for_each(|operand| self.read_as_times(operand));
        None
    }

    /// Returns the meaning of a difference of two values that are not durations. `text` is the whole subtraction.
    fn subtract_times(&self, [left, right]: &mut [Operand<'_>; 2], text: &Arc<str>) -> Option<Meaning> {
        if matches!(&right.expr.kind, ExprKind::Number(digits) if digits.parse::<i32>().is_ok()) {
            return left.meaning.clone();
        }
        let types = [self.type_of(left.expr)?, self.type_of(right.expr)?];
        match TimeOperation::of(Operator::Subtract, &types[0], &types[1], true)? {
            TimeOperation::Shift | TimeOperation::ShiftDays => return left.local_time(),
            TimeOperation::Distance if counts_days(&types) => return Some(Meaning::Days),
            TimeOperation::Distance if types.iter().any(Type::is_time) => return Some(Meaning::Milliseconds),
            TimeOperation::Distance => (),
            TimeOperation::Sum | TimeOperation::Scale | TimeOperation::Difference => return None,
        }
        match (&left.meaning, &right.meaning) {
            (Some(Meaning::Moment), Some(Meaning::Moment)) => Some(Meaning::Milliseconds),
            (Some(Meaning::Difference(_)), Some(Meaning::Difference(_))) => {
                Meaning::merge(left.meaning.clone(), right.meaning.clone())
            }
            (Some(Meaning::Difference(_)), _) => left.meaning.clone(),
            (_, Some(Meaning::Difference(_))) => right.meaning.clone(),
            _ if !types.contains(&Type::Json) => Some(Meaning::Difference(Vec::new())),
            _ if self.names.planner.notes.subtracts_times(text) => {
                for (operand, sql_type) in [left, right].into_iter().zip(&types) {
                    *operand.expr = trees::convert(operand.expr.clone(), sql_type, &Type::Timestamp);
                }
                Some(Meaning::Milliseconds)
            }
            _ => Some(Meaning::Difference(vec![text.clone()])),
        }
    }

    /// A sum or a difference in which at least one operand is a length.
    fn add_length(&self, operator: Operator, pair: &mut [Operand<'_>; 2]) -> Option<Meaning> {
        if pair.iter().all(Operand::is_length) {
            self.align(pair);
            return Meaning::merge(pair[0].meaning.clone(), pair[1].meaning.clone());
        }
        let is_length_first = pair[0].is_length();
        let [first, second] = pair;
        let (length, other) = if is_length_first { (first, second) } else { (second, first) };
        let is_subtracted = operator == Operator::Subtract && !is_length_first;
        match (&other.meaning, &length.meaning) {
            (Some(Meaning::Moment), Some(Meaning::OtherUnit)) => self.warn_of_unit(length.expr, "milliseconds"),
            (Some(Meaning::Moment), _) => self.count_milliseconds(length),
            _ => (),
        }
        let counts_ms = matches!(length.meaning, Some(Meaning::Milliseconds | Meaning::Scaled));
        match self.type_of(other.expr)? {
            sql_type if sql_type == *INTERVAL => {
                self.use_as_interval(length);
                None
            }
            sql_type if sql_type.is_time() && operator == Operator::Subtract && is_length_first => None,
            Type::Date => {
                match length.meaning {
                    Some(Meaning::Milliseconds) => self.use_as_interval(length),
                    Some(Meaning::Scaled) => self.warn_of_unit(length.expr, "days"),
                    _ => (),
                }
                other.local_time()
            }
            Type::Timestamp | Type::Time => {
                self.use_as_interval(length);
                other.local_time()
            }
            // These can be times.
            Type::BigInt | Type::Json if counts_ms && !other.is_number_literal() => match other.meaning {
                _ if is_subtracted => Some(Meaning::Difference(Vec::new())),
                _ if operator == Operator::Subtract => length.meaning.clone(),
                Some(Meaning::Difference(_)) => {
                    self.read_as_times(other);
                    length.meaning.clone()
                }
                _ => other.meaning.clone(),
            },
            _ => length.meaning.clone(),
        }
    }

    /// A product, a quotient or a remainder in which at least one operand is a length.
    fn scale(&self, operator: Operator, [left, right]: [Operand<'_>; 2]) -> Option<Meaning> {
        let (mut length, factor) = match (left.is_length(), right.is_length()) {
            (true, false) => (left, right),
            (false, true) if operator == Operator::Multiply => (right, left),
            _ => return None,
        };
        if self.type_of(factor.expr)? == *INTERVAL {
            // A product with an interval states the unit itself.
            if operator != Operator::Multiply {
                self.measure(&mut length);
            }
            return None;
        }
        let number = if let ExprKind::Number(digits) = &factor.expr.kind { digits.parse::<f64>().ok() } else { None };
        let converts = number == Some(DAY_MS as f64);
        Some(match (length.meaning?, operator) {
            (meaning, _) if operator == Operator::Remainder || number == Some(1.0) => meaning,
            (Meaning::Milliseconds, Operator::Divide) if converts => Meaning::Days,
            (Meaning::Days, Operator::Multiply) if converts => Meaning::Milliseconds,
            (Meaning::Milliseconds | Meaning::Scaled, _) => Meaning::Scaled,
            _ => Meaning::OtherUnit,
        })
    }
}

/// The meaning of a value after another one is added to it. Neither is a length.
fn shifted(value: &Operand<'_>, added: &Operand<'_>) -> Option<Meaning> {
    match (&value.meaning, &added.meaning) {
        (Some(Meaning::Difference(_)), Some(Meaning::Difference(_))) => {
            Meaning::merge(value.meaning.clone(), added.meaning.clone())
        }
        _ if added.is_number_literal() => value.meaning.clone(),
        _ => value.local_time(),
    }
}
