//! The places where a meaning decides the result, and what the planner writes there.

use super::{Meaning, Operand, Walk, lacks_zone, operands};
use crate::calendar::DAY_MS;
use crate::coercion::BYTES_AS_TEXT;
use crate::functions::{Compares, FunctionInfo, Reads};
use crate::intervals::{INTERVAL, has_interval};
use crate::plan::catalog::Column;
use crate::plan::expressions::names::Names;
use crate::plan::expressions::trees;
use crate::plan::planner::Mode;
use crate::syntax::{Expr, ExprKind, Frame, Operator};
use crate::types::Type;

const DAY_SECONDS: i64 = DAY_MS / 1_000;

/// Makes a resolved value of `ORDER BY` sort intervals by their length, or warns. A document compares their months
/// first. A persistent query keeps that order, so that its statement still fits the state that it has stored.
pub(in crate::plan) fn order_by_length(value: &mut Expr, names: &Names<'_>) {
    let Ok(ty) = names.result_type(value) else { return };
    if ty == *INTERVAL && names.planner.mode != Mode::Persistent {
        *value = Expr::call("EPOCH", vec![value.clone()], value.span);
    } else if has_interval(&ty) {
        names.planner.notes.add_slip(format!(
            "{} orders intervals by their months first, and not by their length: write EXTRACT(EPOCH FROM …) around \
             each interval",
            names.shown(value)
        ));
    }
}

impl Walk<'_> {
    /// Applies [`order_by_length`] to the values that only order the rows of a call, and do not become its result.
    pub(super) fn order_rows_by_length(&self, function: &FunctionInfo, call: &mut Expr) {
        let (arguments, clauses) = match &mut call.kind {
            ExprKind::Call { arguments, clauses, .. } => (arguments, clauses),
            ExprKind::Over(call) => {
                if !call.window.frame.is_some_and(Frame::is_measured) {
                    call.window.order_by.iter_mut().for_each(|item| order_by_length(&mut item.value, self.names));
                }
                (&mut call.arguments, &mut call.clauses)
            }
            _ => return,
        };
        if function.traits.compares == Compares::OrderOfSecond {
            order_by_length(&mut arguments[1], self.names);
        }
        if let Some(clauses) = clauses
            && function.traits.reads == Reads::RowOrder
            // With `DISTINCT`, the order must repeat the argument.
            && (!clauses.is_distinct || self.names.planner.mode == Mode::Persistent)
        {
            clauses.order_by.iter_mut().for_each(|item| order_by_length(&mut item.value, self.names));
        }
    }

    /// An interval in a comparison counts as its milliseconds.
    pub(super) fn compare(&self, operands: &mut [Operand<'_>]) {
        let depends_on_unit = operands.iter().any(|operand| {
            matches!(operand.meaning, Some(Meaning::Days | Meaning::OtherUnit | Meaning::Difference(_)))
        });
        let mut others = operands.iter().filter(|operand| operand.meaning.is_none());
        if depends_on_unit && others.any(|other| self.type_of(other.expr).as_ref() == Some(&*INTERVAL)) {
            operands.iter_mut().for_each(|operand| self.measure(operand));
        } else {
            self.align(operands);
        }
    }

    /// A part of a time or of an interval, such as `DAY`. Some functions also take the difference of two numbers as an
    /// interval.
    pub(super) fn take_part(&self, part: &str, value: &mut Operand<'_>, takes_differences: bool) -> Option<Meaning> {
        let is_difference = matches!(value.meaning, Some(Meaning::Difference(_))) && takes_differences;
        let is_length = value.is_length() || is_difference;
        if part == "EPOCH" {
            let is_subtraction = matches!(value.expr.kind, ExprKind::Binary { operator: Operator::Subtract, .. });
            self.measure(value);
            return (is_length || is_subtraction).then_some(Meaning::OtherUnit);
        }
        if is_length {
            self.use_as_interval(value);
        }
        None
    }

    /// `AT TIME ZONE` turns a local time into a moment, and a moment into a local time.
    pub(super) fn convert_zone(&self, call: &mut Expr, time: Option<&Meaning>) -> Option<Meaning> {
        if time.is_some_and(Meaning::is_local) {
            call.convert_from_local();
        }
        if time == Some(&Meaning::MixedTime) && call.clone().convert_from_local() {
            self.names.planner.notes.add_slip(format!(
                "{} mixes local times and moments, and AT TIME ZONE takes all for moments: apply AT TIME ZONE to the local \
                 times before they are mixed",
                self.names.shown(call.children()[0])
            ));
        }
        if time.is_none() && call.clone().convert_from_local() && self.may_be_local(call.children()[0]) {
            self.names.planner.notes.add_slip(format!(
                "{} has no zone, and AT TIME ZONE takes it for a time in UTC: write CONVERT_TZ(time, zone, 'UTC') if it \
                 is a local time, or else CONVERT_TZ(time, 'UTC', zone)",
                self.names.shown(call.children()[0])
));
        }
        call.is_local_time().then_some(Meaning::LocalTime)
    }

    /// Whether a time is made from a day, or from a text that probably has no offset.
    fn may_be_local(&self, time: &Expr) -> bool {
        let sql_type = self.type_of(time);
        match &time.kind {
            _ if sql_type == Some(Type::Date) => true,
            ExprKind::Call { name, arguments, .. } if name.is("PARSE_TIMESTAMP") => {
                matches!(&arguments[..], [_, pattern] if lacks_zone(pattern))
            }
            ExprKind::Binary { .. } if sql_type == Some(Type::String) => true,
            ExprKind::Call { name, .. } if sql_type == Some(Type::String) => name.is("CONCAT") || name.is("CONCAT_WS"),
            // These have got a zone.
            ExprKind::Call { name, arguments, .. }
                if arguments.len() == 3
                    && ["CONVERT_TZ", "DATE_TRUNC", "TIME_BUCKET"].iter().any(|function| name.is(function)) =>
            {
                false
            }
            _ => sql_type == Some(Type::Timestamp) && time.children().into_iter().any(|part| self.may_be_local(part)),
        }
    }

    /// A cast between `BYTES` and `STRING` uses base64, as JSON does.
    pub(super) fn warn_of_base64(&self, value: &Expr, to: &Type) {
        let words = match to {
            Type::String if self.type_of(value) == Some(Type::Bytes) => format!("gives base64: write {BYTES_AS_TEXT}"),
            Type::Bytes if self.type_of(value) == Some(Type::String) => {
                "reads base64: write TO_BYTES(…, 'utf8') for the bytes of the string".to_owned()
            }
            _ => return,
        };
        let value = self.names.shown(value);
        self.names.planner.notes.add_slip(format!("CAST({value} AS {to}) {words}, or the same with 'base64'"));
    }

    /// `||` joins arrays, as in PostgreSQL. In a document it always joins texts.
    pub(super) fn concatenate(&self, expr: &mut Expr, meanings: Vec<Option<Meaning>>) -> Option<Meaning> {
        let types = expr.children().into_iter().map(|operand| match operand.kind {
            ExprKind::Binary { operator: Operator::Concat, .. } => Some(Type::String),
            _ => self.type_of(operand),
        });
        let types: Vec<_> = types.collect::<Option<_>>()?;
        if types.contains(&Type::String) || !types.iter().any(|ty| matches!(ty, Type::Array(_))) {
            if types.iter().any(|ty| ty.is_nested() || *ty == Type::Bytes) {
                self.names.planner.notes.add_slip(format!(
                    "{} concatenates strings: write ARRAY_CONCAT for arrays, CONCAT or FROM_BYTES for BYTES, or \
                     CAST(… AS STRING) for a string",
                    self.names.shown(expr)
                ));
            }
            return None;
        }
        let span = expr.span;
        let arrays = expr.children().into_iter().zip(&types).map(|(operand, sql_type)| {
            let is_element = !matches!(sql_type, Type::Array(_) | Type::Json | Type::Null)
                || types.contains(&Type::Array(sql_type.clone().into())) && matches!(sql_type, Type::Array(_));
            if is_element { Expr::new(ExprKind::Array(vec![operand.clone()]), span) } else { operand.clone() }
        });
        *expr = Expr::call("ARRAY_CONCAT", arrays.collect(), span);
        Meaning::of_choices(operands(expr, meanings).into_iter().map(|array| (array.meaning, false)))
    }

    /// Where days meet milliseconds, lets all count milliseconds.
    pub(super) fn align(&self, operands: &mut [Operand<'_>]) {
        if operands.iter().any(|operand| operand.meaning == Some(Meaning::Milliseconds)) {
            operands.iter_mut().for_each(|operand| self.count_milliseconds(operand));
        }
    }

    /// Converts a value before `IN`, `ANY` or `ALL` to the unit of the query's column that it is compared with.
    pub(super) fn convert_to_unit_of(&self, tested: &mut Operand<'_>, column: &Column) {
        if column.meaning == Some(Meaning::Milliseconds) || column.sql_type == *INTERVAL {
            return self.count_milliseconds(tested);
        }
        if column.meaning == Some(Meaning::Days)
            && (tested.meaning == Some(Meaning::Milliseconds) || self.type_of(tested.expr).as_ref() == Some(&*INTERVAL))
        {
            let span = tested.expr.span;
            let day = Expr::new(ExprKind::Number(DAY_SECONDS.to_string()), span);
            *tested.expr = trees::binary(Operator::Divide, Expr::call("EPOCH", vec![tested.expr.clone()], span), day);
        }
    }

    /// Turns days into milliseconds. Other values stay.
    pub(super) fn count_milliseconds(&self, days: &mut Operand<'_>) {
        if days.meaning == Some(Meaning::Days) {
            multiply(days, ExprKind::Number(DAY_MS.to_string()));
            days.meaning = Some(Meaning::Milliseconds);
        }
    }

    /// Prepares a value for a context that reads a number as milliseconds.
    pub(super) fn measure(&self, value: &mut Operand<'_>) {
        match value.meaning {
            Some(Meaning::Days | Meaning::OtherUnit) => self.use_as_interval(value),
            _ => self.read_as_times(value),
        }
    }

    pub(super) fn use_as_interval(&self, length: &mut Operand<'_>) {
        self.read_as_times(length);
        match length.meaning {
            Some(Meaning::OtherUnit) => self.warn_of_unit(length.expr, "milliseconds"),
            Some(Meaning::Days) => self.multiply_by_unit(length, "1 DAYS"),
            _ => self.multiply_by_unit(length, "1 MILLISECONDS"),
        }
    }

    /// `unit` is the text of an interval.
    pub(super) fn multiply_by_unit(&self, length: &mut Operand<'_>, unit: &str) {
        let span = length.expr.span;
        let unit = Expr::call("INTERVAL", vec![Expr::new(ExprKind::String(unit.to_owned()), span)], span);
        multiply(length, unit.kind);
        length.meaning = None;
    }

    /// Notes that the operands are times, if the value is a difference of `JSON` values.
    pub(super) fn read_as_times(&self, value: &Operand<'_>) {
        if let Some(Meaning::Difference(subtractions)) = &value.meaning {
            self.names.planner.notes.add_subtractions_of_times(subtractions);
        }
    }

    pub(super) fn warn_of_unit(&self, length: &Expr, assumed: &str) {
        self.names.planner.notes.add_slip(format!(
            "{} is a length of time whose unit is not known, and counts as {assumed} here: multiply it by its unit, such \
             as INTERVAL '1' SECOND",
            self.names.shown(length)
        ));
    }
}

fn multiply(value: &mut Operand<'_>, factor: ExprKind) {
    let factor = Expr::new(factor, value.expr.span);
    *value.expr = trees::binary(Operator::Multiply, value.expr.clone(), factor);
}
