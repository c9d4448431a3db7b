//! Where an expression takes another type: by `CAST`, as an argument, beside other results, and in a comparison.

use std::mem;

use crate::conversion::Conversion;
use crate::error::{Span, SqlError};
use crate::expression::{Bound, Node, Test};
use crate::syntax::Operator;
use crate::time_order::has_iso_day;
use crate::time_units::Doubts;
use crate::types::{DECIMAL_DIGITS_MAX, Type};
use crate::value::{Failure, Value, parse_number};

/// The remedy where `BYTES` meet another type. A cast would give base64.
pub(crate) const BYTES_AS_TEXT: &str = "FROM_BYTES(…, 'utf8') for the text of the bytes";

/// A checked expression with its type.
pub(crate) type Typed = Result<(Type, Node), SqlError>;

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

    /// Converts it where this type is expected. A text literal also serves as a time, and so does a written integer.
    pub(crate) fn expect(&mut self, to: &Type) -> Result<(), SqlError> {
        self.read_time(to)?;
        self.read_literal(to);
        let is_time_literal = *self.ty() == Type::String && to.is_time() && self.bound.constant().is_some();
        if !self.ty().converts_to(to) && !is_time_literal {
            let remedy = match (self.ty(), to) {
                (Type::Bytes, Type::String) => format!(": write {BYTES_AS_TEXT}"),
                (Type::String, Type::Bytes) => ": write TO_BYTES(…, 'utf8')".to_owned(),
                _ if self.can_cast(to) => format!(": write CAST(… AS {to})"),
                _ => String::new(),
            };
            return Err(self.error(&format!("{to} is expected{remedy}")));
        }
        self.convert_checked(Conversion::Implicit(to.clone()), to)
    }

    /// Gives a constant the kind of this type, as ksqlDB does: a string can be a number or a boolean, and these can be
    /// a string. Other values stay as they are.
    pub(crate) fn read_literal(&mut self, beside: &Type) {
        let read = match (self.bound.constant(), beside) {
            (Some(Value::String(text)), _) if beside.is_number() => number(text.trim()),
            (Some(Value::String(text)), Type::Boolean) => {
                truth_of(text).map(|truth| (Type::Boolean, Node::Constant(Value::Boolean(truth))))
            }
            // It must fit as the JSON of a record must, so `'2.5'` is no `INT`.
            (Some(value), _) if !self.ty().converts_to(beside) && self.ty().converts_as_literal(beside) => {
                let read = Value::read_json(&value.to_json(), beside, &mut Doubts::Settled).map(Value::into_owned);
                read.ok().map(|value| (beside.clone(), Node::Constant(value)))
            }
            _ => None,
        };
        if let Some((ty, node)) = read {
            self.bound = Bound::new(ty, node, self.bound.label());
        }
    }

    /// Reads a written integer as a time of this type, because a result has its times as such numbers, and a page sends
    /// them back. A computed one stays, because `2026-01-31` without quotes is 1994.
    fn read_time(&mut self, to: &Type) -> Result<(), SqlError> {
        if !to.is_time() || !self.is_written_integer() {
            return Ok(());
        }
        self.convert_checked(Conversion::Implicit(to.clone()), to)?;
        Ok(())
    }

    fn is_written_integer(&self) -> bool {
        matches!(self.ty(), Type::Int | Type::BigInt)
            && self.bound.constant().is_some()
            && self.bound.label().parse::<i64>().is_ok()
    }

    /// [`read_literal`](Self::read_literal) in a comparison. As texts, numbers would have a wrong order.
    pub(crate) fn read_literal_for(&mut self, operator: Operator, other: &Self) {
        if *other.ty() != Type::String || !operator.is_order() {
            self.read_literal(other.ty());
        }
    }

    /// Whether `CAST` can give a value of this type. It cannot for a constant such as `'many'` and `INT`.
    fn can_cast(&self, to: &Type) -> bool {
        self.ty().casts_to(to)
            && self.bound.constant().is_none_or(|value| Conversion::Cast(to.clone()).failure(value).is_none())
    }

    /// Checks that `CAST` allows it.
    pub(crate) fn check_cast(&self, to: &Type) -> Result<(), SqlError> {
        match (self.ty(), to) {
            (from, _) if from.casts_to(to) => (),
            (Type::Boolean, Type::Int | Type::BigInt) | (Type::Int | Type::BigInt, Type::Date) => (),
            (Type::Int, Type::Time) if self.is_written_integer() => (),
            (from, _) => {
                let is_ms = *from == Type::BigInt && to.is_time();
                let remedy = if is_ms { ": for milliseconds, write FROM_UNIXTIME around it" } else { "" };
                return Err(self.error(&format!("it has no CAST to {to}{remedy}")));
            }
        }
        Ok(())
    }

    /// Converts it as `CAST` does.
    pub(crate) fn cast(&mut self, to: &Type) -> Result<(), SqlError> {
        self.check_cast(to)?;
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
            ty if ty.is_time() => {
                return Err(self.error("a number is expected: add an INTERVAL, or use UNIX_TIMESTAMP"));
            }
            Type::String if self.can_cast(&Type::Double) => {
                return Err(self.error("a number is expected: write CAST(… AS DOUBLE)"));
            }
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
        other.read_literal_for(operator, self);
        let is_time = [(self, &other), (&other, self)].iter().any(|(json, text)| {
            *json.ty() == Type::Json
                && text
                    .bound
                    .constant()
                    .is_some_and(|text| is_time_text(text) || (operator.is_order() && is_spelled_day(text)))
        });
        let ty = is_time.then_some(Type::Timestamp).or(comparison_type(self.ty(), other.ty()));
        let Some(ty) = ty.or_else(|| self.type_beside(&other)).or_else(|| other.type_beside(self)) else {
            let label = self.bound.label();
            let ty = self.ty();
            let remedy = if [ty, other.ty()].contains(&&Type::Bytes) { BYTES_AS_TEXT } else { "CAST for one of them" };
            return Err(other.error(&format!("{label} is {ty}: to compare them, write {remedy}")));
        };
        if let Some(conversion) = conversion_for_comparison(operator, other.ty(), &self.bound, &ty) {
            other.convert_checked(conversion, &ty)?;
        }
        let conversion = conversion_for_comparison(operator, self.ty(), &other.bound, &ty);
        Ok(Test { conversion, operator, other: other.bound })
    }

    /// The type in which it is compared with a value of another kind, if that is a time in a number, or both are rows.
    fn type_beside(&self, other: &Self) -> Option<Type> {
        let (Type::Struct(own), Type::Struct(others)) = (self.ty(), other.ty()) else {
            return (self.ty().is_time() && other.is_written_integer()).then(|| self.ty().clone());
        };
        if !own.iter().map(|field| &field.0).eq(others.iter().map(|field| &field.0)) {
            return None;
        }
        let is_constant = other.bound.constant().is_some();
        let fields = own.iter().zip(others.iter()).map(|((name, ty), (_, beside))| {
            let is_read = match beside {
                Type::Int | Type::BigInt => ty.is_time(),
                Type::String => ty.is_number(),
                _ => false,
            };
            let read = (is_constant && is_read).then(|| if *ty == Type::Int { Type::BigInt } else { ty.clone() });
            Some((name.clone(), comparison_type(ty, beside).or(read)?))
        });
        fields.collect::<Option<_>>().map(Type::Struct)
    }

    /// An error that begins with its text and its type.
    pub(crate) fn error(&self, but: &str) -> SqlError {
        SqlError::invalid(self.span, format!("{} is {}, but {but}", self.bound.label(), self.ty()))
    }

    /// Converts it. A constant that does not fit is an error.
    fn convert_checked(&mut self, conversion: Conversion, to: &Type) -> Result<(), SqlError> {
        if let Some(Failure::Invalid(cause)) = self.bound.constant().and_then(|value| conversion.failure(value)) {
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
        let label = bound.label().to_owned();
        let is_constant = bound.constant().is_some();
        let converted = Bound::new(to.clone(), Node::Convert(bound.into(), conversion), label);
        self.bound = if is_constant { converted.folded(self.span) } else { converted };
    }
}

/// Converts all to their common type, and returns it.
pub(crate) fn unify(operands: &mut [Operand]) -> Result<Type, SqlError> {
    let ty = match common_type(operands, Type::common) {
        Ok(ty) => ty,
        Err(_) => {
            read_literals(operands)?;
            common_type(operands, Type::merged)?
        }
    };
    operands.iter_mut().try_for_each(|operand| operand.expect(&ty))?;
    Ok(ty)
}

fn common_type(operands: &[Operand], common: fn(&Type, &Type) -> Option<Type>) -> Result<Type, SqlError> {
    operands.iter().try_fold(Type::Null, |ty, operand| {
        let remedy = if [&ty, operand.ty()].contains(&&Type::Bytes) { BYTES_AS_TEXT } else { "CAST" };
        common(&ty, operand.ty())
            .ok_or_else(|| operand.error(&format!("the values before it are {ty}: write {remedy}")))
    })
}

/// Gives the constants in a list the kind of its first other value. Without one, a time decides, or else the first
/// constant.
fn read_literals(operands: &mut [Operand]) -> Result<(), SqlError> {
    let typed = operands.iter().filter(|operand| !matches!(operand.ty(), Type::Null | Type::Json));
    let leader = typed.min_by_key(|operand| operand.bound.constant().is_some() && !operand.ty().is_time());
    let ty = leader.map_or(Type::Null, |leader| leader.ty().clone());
    for operand in operands {
        operand.read_time(&ty)?;
        if ty.is_time() && matches!(operand.bound.constant(), Some(Value::String(_))) {
            operand.expect(&ty)?;
        }
        operand.read_literal(&ty);
    }
    Ok(())
}

/// Reads `true`, `false`, `yes`, `no`, and each start of these words.
fn truth_of(text: &str) -> Option<bool> {
    let start = Some(text.trim().to_ascii_lowercase()).filter(|start| !start.is_empty())?;
    let words = [("true", true), ("yes", true), ("false", false), ("no", false)];
    words.into_iter().find(|(word, _)| word.starts_with(&start)).map(|found| found.1)
}

/// The type in which values of two types are compared; none if they cannot be. A text or a number of milliseconds is
/// compared with a time as a time.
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

/// Whether it is the text of a date with a time of day. One time has many such texts, so JSON is compared with it as a
/// time.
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

/// An integer is an `INT` if it fits. A number with a point is a `DECIMAL`, and one with an exponent a `DOUBLE`.
pub(crate) fn number(text: &str) -> Option<(Type, Node)> {
    let (ty, value) = match parse_number(text)? {
        Value::Int(number) => {
            (if i32::try_from(number).is_ok() { Type::Int } else { Type::BigInt }, Value::Int(number))
        }
        Value::Decimal(number) if number.mantissa().unsigned_abs() < 10_u128.pow(DECIMAL_DIGITS_MAX.into()) => {
            let digits = number.mantissa().unsigned_abs().checked_ilog10().map_or(0, |log| log + 1);
            (Type::decimal(digits.saturating_sub(number.scale()) as u8, number.scale() as u8), Value::Decimal(number))
        }
        _ => (Type::Double, Value::double(text.parse().ok()?).ok()?),
    };
    Some((ty, Node::Constant(value)))
}
