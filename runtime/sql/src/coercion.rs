//! Where an expression takes another type: by `CAST`, as an argument, beside other results, and in a comparison.

use std::mem;

use crate::conversion::Conversion;
use crate::error::{Span, SqlError};
use crate::expression::{Bound, Node, Test};
use crate::syntax::Operator;
use crate::time_order::has_iso_day;
use crate::types::Type;
use crate::value::{Failure, Value};

/// An expression, and its place for errors.
pub(crate) struct Operand {
    pub(crate) bound: Bound,
    pub(crate) span: Span,
}

impl Operand {
    pub(crate) fn null(span: Span) -> Self {
        Self { bound: Bound::new(Type::Null, Node::Constant(Value::Null), "NULL"), span }
    }

    pub(crate) fn ty(&self) -> &Type {
        self.bound.ty()
    }

    /// Converts it where this type is expected. A text literal also serves as a time.
    pub(crate) fn expect(&mut self, to: &Type) -> Result<(), SqlError> {
        let is_time_literal = *self.ty() == Type::String && to.is_time() && self.bound.constant().is_some();
        if !self.ty().converts_to(to) && !is_time_literal {
            let remedy = if self.ty().casts_to(to) { format!(": write CAST(… AS {to})") } else { String::new() };
            return Err(self.error(&format!("{to} is expected{remedy}")));
        }
        self.convert_checked(Conversion::Implicit(to.clone()), to)
    }

    /// Converts it as `CAST` does.
    pub(crate) fn cast(&mut self, to: &Type) -> Result<(), SqlError> {
        if !self.ty().casts_to(to) {
            let is_ms = *self.ty() == Type::BigInt && to.is_time();
            let remedy = if is_ms { ": for milliseconds, write FROM_UNIXTIME around it" } else { "" };
            return Err(self.error(&format!("it has no CAST to {to}{remedy}")));
        }
        if to.is_time() && *self.ty() == Type::String {
            return self.convert_checked(Conversion::Cast(to.clone()), to);
        }
        self.convert(Conversion::Cast(to.clone()), to);
        Ok(())
    }

    /// Checks that it is a number. JSON becomes one for each record, of the narrowest type.
    pub(crate) fn expect_number(&mut self) -> Result<(), SqlError> {
        match self.ty() {
            Type::Json => self.convert(Conversion::Number, &Type::Json),
            ty if ty.is_number() || *ty == Type::Null => (),
            ty if ty.is_time() => return Err(self.error("a number is expected: use TIMESTAMPADD or UNIX_TIMESTAMP")),
            Type::String => return Err(self.error("a number is expected: write CAST(… AS DOUBLE)")),
            _ => return Err(self.error("a number is expected")),
        }
        Ok(())
    }

    /// The comparison of this value with another one.
    pub(crate) fn test(&self, operator: Operator, mut other: Self) -> Result<Test, SqlError> {
        // As in `ROWTIME > '2026-01-31'`.
        let is_date =
            matches!(other.bound.constant(), Some(Value::String(text)) if levada_model::parse_date(text).is_ok());
        if *self.ty() == Type::BigInt && is_date {
            other.expect(&Type::Timestamp)?;
        }
        let is_time = [(self, &other), (&other, self)].iter().any(|(json, text)| {
            *json.ty() == Type::Json
                && text
                    .bound
                    .constant()
                    .is_some_and(|text| is_time_text(text) || (operator.is_order() && is_spelled_day(text)))
        });
        let Some(ty) = is_time.then_some(Type::Timestamp).or(comparison_type(self.ty(), other.ty())) else {
            let (label, ty) = (self.bound.label(), self.ty());
            return Err(other.error(&format!("{label} is {ty}: to compare them, write CAST for one of them")));
        };
        if let Some(conversion) = conversion_for_comparison(operator, other.ty(), &self.bound, &ty) {
            other.convert_checked(conversion, &ty)?;
        }
        let conversion = conversion_for_comparison(operator, self.ty(), &other.bound, &ty);
        Ok(Test { conversion, operator, other: other.bound })
    }

    /// An error that begins with its text and its type.
    pub(crate) fn error(&self, but: &str) -> SqlError {
        SqlError::invalid(self.span, format!("{} is {}, but {but}", self.bound.label(), self.ty()))
    }

    /// Converts it. A constant that does not fit is an error.
    fn convert_checked(&mut self, conversion: Conversion, to: &Type) -> Result<(), SqlError> {
        if let Some(Err(Failure::Invalid(cause))) =
            self.bound.constant().map(|value| conversion.apply(value.borrowed()))
        {
            return Err(SqlError::invalid(self.span, format!("invalid {to} {}: {cause}", self.bound.label())));
        }
        self.convert(conversion, to);
        Ok(())
    }

    pub(crate) fn convert(&mut self, conversion: Conversion, to: &Type) {
        let bound = mem::replace(self, Self::null(self.span)).bound;
        let is_unchanged = bound.ty() == to || matches!((bound.ty(), to), (Type::Null, _) | (Type::Int, Type::BigInt));
        if is_unchanged && conversion != Conversion::Number {
            self.bound = bound.widened(to.clone());
            return;
        }
        let (label, is_constant) = (bound.label().to_owned(), bound.constant().is_some());
        let converted = Bound::new(to.clone(), Node::Convert(bound.into(), conversion), label);
        self.bound = if is_constant { converted.folded(self.span) } else { converted };
    }
}

/// Converts all to their common type, and returns it.
pub(crate) fn unify(operands: &mut [Operand]) -> Result<Type, SqlError> {
    let mut ty = Type::Null;
    for operand in &*operands {
        ty = ty
            .common(operand.ty())
            .ok_or_else(|| operand.error(&format!("the values before it are {ty}: write CAST")))?;
    }
    operands.iter_mut().try_for_each(|operand| operand.expect(&ty))?;
    Ok(ty)
}

/// The type in which values of two types are compared; none if they cannot be. A text or a number of milliseconds is compared with
/// a time as a time.
pub(crate) fn comparison_type(left: &Type, right: &Type) -> Option<Type> {
    match (left, right) {
        (time, Type::String) | (Type::String, time) if time.is_time() => Some(time.clone()),
        (Type::Timestamp | Type::Date, Type::BigInt) | (Type::BigInt, Type::Timestamp | Type::Date) => {
            Some(Type::Timestamp)
        }
        (Type::Timestamp, Type::Int) | (Type::Int, Type::Timestamp) => Some(Type::Timestamp),
        _ => left.common(right),
    }
}

/// Whether it is the text of a date with a time of day. One time has many such texts, so JSON is compared with it as a time.
pub(crate) fn is_time_text(value: &Value<'_>) -> bool {
    matches!(value, Value::String(text) if text.contains(':') && levada_model::parse_date(text).is_ok())
}

/// Whether it is the text of a date such as `31.01.2026`, whose texts do not have the order of their days.
fn is_spelled_day(value: &Value<'_>) -> bool {
    matches!(value, Value::String(text) if !has_iso_day(text)) && value.time_in_text().is_some()
}

/// Whether it is the text of a date such as `2026-01-31`.
fn is_iso_day(value: &Value<'_>) -> bool {
    matches!(value, Value::String(text) if has_iso_day(text)) && value.time_in_text().is_some()
}

/// Numbers need no conversion, which could only round them.
fn conversion_for_comparison(operator: Operator, from: &Type, other: &Bound, common: &Type) -> Option<Conversion> {
    match from {
        Type::Json if *common == Type::String && other.constant().is_some_and(is_iso_day) => Some(Conversion::Day),
        Type::Json if operator.is_order() && *common == Type::String => Some(Conversion::Text),
        Type::Json if operator.is_order() && *other.ty() == Type::BigInt => Some(Conversion::NumberOrTime),
        Type::Json if other.ty().digits().is_some() => Some(Conversion::Number),
        _ if from == common || *from == Type::Null || (from.is_number() && !common.is_time()) => None,
        _ => Some(Conversion::Implicit(common.clone())),
    }
}
