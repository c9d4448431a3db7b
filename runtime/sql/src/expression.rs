//! Expressions that have their types, and their evaluation. Not here: how they are made from syntax (`binder`).
//!
//! An operation that fails is NULL, and the expression around it continues with that.

use std::borrow::Cow;
use std::sync::Arc;

use levada_model::Timestamp;
use levada_model::json::{self, Choice};
use rust_decimal::Decimal;

use crate::cast::expected;
use crate::comparison::{Side, compare};
use crate::conversion::Conversion;
use crate::embedded::open_string;
use crate::error::Span;
use crate::faults::{Faults, READ_BYTES_PER_BYTE};
use crate::like::LikePattern;
use crate::limits::SQL_VALUE_BYTES_MAX;
use crate::mixed_kinds::ValueUse;
use crate::syntax::Operator;
use crate::types::Type;
use crate::unchanged_values::check_for_placeholder;
use crate::value::{Failure, Members, Value};

/// What one operation in a lambda adds to the work for a record, beside the size of its value.
const OPERATION_BYTES: usize = 8;
/// A rounded `DECIMAL` with fewer digits than this number has gets a warning.
const ROUNDED_MANTISSA_MIN: u128 = 1_000;

/// An expression whose columns are positions in a row.
pub(crate) struct Bound {
    ty: Type,
    node: Node,
    /// The start of its SQL text, for the counts.
    label: Box<str>,
}

pub(crate) enum Node {
    Constant(Value<'static>),
    Slot(usize),
    /// A parameter of a lambda. They count from the outermost lambda.
    Variable(usize),
    Not(Box<Bound>),
    IsNull(Box<Bound>),
    /// `OR` if one true operand decides, `AND` if one false operand does.
    Logic {
        decisive: bool,
        operands: Vec<Bound>,
    },
    /// Several tests of one value, combined as in `Logic`: a comparison, `BETWEEN`, `IN`.
    Tests {
        decisive: bool,
        value: Box<Bound>,
        tests: Vec<Test>,
    },
    /// `IN` with constants, which are sorted.
    InSet(Box<Bound>, Vec<Value<'static>>),
    /// `CASE`: the first test of the value that is true chooses the result. A further result is for `ELSE`.
    Case {
        value: Box<Bound>,
        tests: Vec<Test>,
        results: Vec<Bound>,
    },
    Arithmetic(Arithmetic, Box<[Bound; 2]>),
    Convert(Box<Bound>, Conversion),
    /// The part of a join's key with this index. It only notes the kinds of its values.
    JoinKey(Box<Bound>, usize, ValueUse),
    Like(Box<Bound>, LikePattern),
    /// A field of a struct, by its position.
    Field(Box<Bound>, usize),
    /// A member of a JSON object.
    Member {
        object: Box<Bound>,
        name: String,
        is_exact: bool,
    },
    /// An element of an array, a map, or JSON.
    Index(Box<[Bound; 2]>),
    /// `ARRAY[…]`.
    Array(Vec<Bound>),
    /// A function, or an operator that is written as one.
    Call(Box<Body>, Vec<Bound>),
}

pub(crate) type Arithmetic = fn(Value<'_>, Value<'_>) -> Result<Value<'static>, Failure>;
pub(crate) type Body = dyn for<'a> Fn(&mut Arguments<'a, '_>) -> Result<Value<'a>, Failure> + Send + Sync;

/// A comparison of a value with another expression.
pub(crate) struct Test {
    /// What the value needs first.
    pub(crate) conversion: Option<Conversion>,
    pub(crate) operator: Operator,
    pub(crate) other: Bound,
}

/// The arguments of a running function. Each access evaluates one, so `COALESCE` evaluates only those that it needs.
pub(crate) struct Arguments<'a, 'r> {
    list: &'a [Bound],
    context: Context<'a, 'r>,
}

struct Context<'a, 'r> {
    row: &'r [Value<'a>],
    variables: &'r mut Vec<Value<'a>>,
    faults: &'r mut Faults,
}

impl Node {
    pub(crate) fn operands(&self) -> Vec<&Bound> {
        match self {
            Self::Constant(_) | Self::Slot(_) | Self::Variable(_) => Vec::new(),
            Self::Not(one)
            | Self::IsNull(one)
            | Self::InSet(one, _)
            | Self::Convert(one, _)
            | Self::JoinKey(one, ..)
            | Self::Like(one, _)
            | Self::Field(one, _)
            | Self::Member { object: one, .. } => vec![one],
            Self::Logic { operands, .. } | Self::Array(operands) | Self::Call(_, operands) => operands.iter().collect(),
            Self::Arithmetic(_, two) | Self::Index(two) => two.iter().collect(),
            Self::Tests { value, tests, .. } => tests.iter().map(|test| &test.other).chain([&**value]).collect(),
            Self::Case { value, tests, results } => {
                tests.iter().map(|test| &test.other).chain([&**value]).chain(results).collect()
            }
        }
    }
}

impl Bound {
    pub(crate) fn new(ty: Type, node: Node, label: impl Into<Box<str>>) -> Self {
        Self { ty, node, label: label.into() }
    }

    pub(crate) fn ty(&self) -> &Type {
        &self.ty
    }

    pub(crate) fn label(&self) -> &str {
        &self.label
    }

    /// Returns the expression's value, if it has only literals and operators and does not fail.
    pub(crate) fn constant(&self) -> Option<&Value<'static>> {
        if let Node::Constant(value) = &self.node { Some(value) } else { None }
    }

    /// Returns the position in the row, if the expression is just a column.
    pub(crate) fn slot(&self) -> Option<usize> {
        if let Node::Slot(slot) = self.node { Some(slot) } else { None }
    }

    /// Whether it is `ARRAY[…]`, and no constant.
    pub(crate) fn is_array(&self) -> bool {
        matches!(self.node, Node::Array(_))
    }

    pub(crate) fn into_node(self) -> Node {
        self.node
    }

    /// Gives the expression a wider type, which has all its values.
    pub(crate) fn widened(self, ty: Type) -> Self {
        Self { ty, ..self }
    }

    /// Replaces an expression without columns by its value. One that fails stays, so that each record counts it.
    pub(crate) fn folded(self, span: Span) -> Self {
        let mut faults = Faults::new(Timestamp(0));
        let value = self.evaluate(&[], &mut faults).into_owned();
        // A short text must not become a large plan.
        let is_small = value.size_bytes() <= 64 + 8 * span.end.saturating_sub(span.start) as usize;
        let is_valid = faults.too_large().is_none() && faults.take().is_empty();
        if is_valid && (is_small || span == Span::default()) {
            Self { node: Node::Constant(value), ..self }
        } else {
            self
        }
    }

    pub(crate) fn evaluate<'a>(&'a self, row: &[Value<'a>], faults: &mut Faults) -> Value<'a> {
        match self.read_column(row, faults) {
            Some(value) => value.clone(),
            None => Context { row, variables: &mut Vec::new(), faults }.value(self),
        }
    }

    /// What stands for its value in `ORDER BY`.
    pub(crate) fn sort_key<'a>(&'a self, row: &[Value<'a>], faults: &mut Faults) -> Value<'a> {
        let value = self.evaluate(row, faults);
        if matches!(self.ty, Type::Json | Type::Struct(_)) {
            faults.note_kind(std::ptr::from_ref(self).addr(), &self.label, &value, ValueUse::Order);
        }
        value.into_sort_key()
    }

    /// Writes the JSON of its value.
    #[inline]
    pub(crate) fn write_json(&self, row: &[Value<'_>], faults: &mut Faults, out: &mut Vec<u8>) {
        match self.read_column(row, faults) {
            Some(value) => value.write_json(out),
            None => self.evaluate(row, faults).write_json(out),
        }
    }

    pub(crate) fn is_true(&self, row: &[Value<'_>], faults: &mut Faults) -> bool {
        matches!(self.evaluate(row, faults), Value::Boolean(true))
    }

    /// Returns the value if the expression is just a column and the work for the record is within its limit.
    #[inline]
    fn read_column<'r, 'a>(&self, row: &'r [Value<'a>], faults: &mut Faults) -> Option<&'r Value<'a>> {
        let value = &row[self.slot()?];
        faults.spend_using(value).ok()?;
        Some(value)
    }
}

impl<'a, 'r> Context<'a, 'r> {
    fn value(&mut self, bound: &'a Bound) -> Value<'a> {
        let result = match &bound.node {
            Node::Slot(slot) if self.variables.is_empty() => {
                let value = &self.row[*slot];
                self.faults.spend_using(value).map(|()| value.clone())
            }
            _ if self.variables.is_empty() => {
                self.operate(bound).and_then(|value| self.faults.spend_reading(&value).map(|()| value))
            }
            // Lambdas repeat their work, and copy their values.
            _ => self.operate(bound).and_then(|value| {
                self.faults.spend(OPERATION_BYTES + value.size_bytes())?;
                Ok(value)
            }),
        };
        result.unwrap_or_else(|failure| {
            self.faults.fail(&bound.label, failure, &Value::Null);
            Value::Null
        })
    }

    fn operate(&mut self, bound: &'a Bound) -> Result<Value<'a>, Failure> {
        Ok(match &bound.node {
            Node::Constant(value) => value.borrowed(),
            Node::Slot(slot) => self.row[*slot].clone(),
            Node::Variable(index) => self.variables[*index].clone(),
            Node::Not(operand) => Value::Boolean(!self.truth(operand).ok_or(Failure::Null)?),
            Node::IsNull(operand) => Value::Boolean(self.value(operand).is_null()),
            Node::Logic { decisive, operands } => decide(*decisive, operands.iter().map(|operand| self.truth(operand))),
            Node::Tests { decisive, value: subject, tests } => self.tests(*decisive, subject, tests),
            Node::InSet(value, set) => {
                let value = self.some(value)?;
                let is_member = set.binary_search_by(|member| member.compare_by_length(&value)).is_ok();
                if is_member || !set.last().is_some_and(Value::is_null) {
                    Value::Boolean(is_member)
                } else {
                    Value::Null
                }
            }
            Node::Case { value: subject, tests, results } => {
                let value = self.value(subject);
                let chosen = tests.iter().position(|test| self.test(subject, &value, test) == Some(true));
                self.value(results.get(chosen.unwrap_or(tests.len())).ok_or(Failure::Null)?)
            }
            Node::Arithmetic(operation, operands) => {
                let left = self.value(&operands[0]);
                let right = self.value(&operands[1]);
                match operation(left, right)? {
                    Value::Decimal(exact) => self.fit_decimal(exact, bound)?,
                    other => fit(other, &bound.ty)?,
                }
            }
            Node::Convert(operand, conversion) => {
                let value = self.some(operand)?;
                conversion.run(&bound.label, &value, self.faults)
            }
            Node::JoinKey(operand, part, value_use) => {
                let value = self.value(operand);
                self.faults.note_kind(*part, "the key of a join", &value, *value_use);
                value
            }
            Node::Like(text, pattern) => match self.value(text) {
                Value::String(text) => Value::Boolean(pattern.matches(&text, self.faults)?),
                _ => Value::Null,
            },
            Node::Field(value, index) => match self.value(value) {
                Value::Struct(fields) => self.read_part(fields.get(*index).ok_or(Failure::Null)?.1.clone()),
                _ => Value::Null,
            },
            Node::Member { object, name, is_exact } => {
                let value = member(self.some(object)?, name, *is_exact)?;
                self.read_part(value)
            }
            Node::Index(operands) => {
                let value = element(self.some(&operands[0])?, self.some(&operands[1])?.plain())?;
                self.read_part(value)
            }
            Node::Array(list) => self.call(&array, list, &bound.ty)?,
            Node::Call(body, list) => self.call(body, list, &bound.ty)?,
        })
    }

    #[inline]
    fn read_part(&mut self, value: Value<'a>) -> Value<'a> {
        check_for_placeholder(&value, self.faults);
        value
    }

    fn some(&mut self, bound: &'a Bound) -> Result<Value<'a>, Failure> {
        Some(self.value(bound)).filter(|value| !value.is_null()).ok_or(Failure::Null)
    }

    /// Evaluates like [`value`](Self::value), but does not copy a column or a constant.
    #[inline]
    fn operand(&mut self, bound: &'a Bound) -> Cow<'r, Value<'a>> {
        let row = self.row;
        let is_in_lambda = !self.variables.is_empty();
        let known = match &bound.node {
            Node::Slot(slot) if !is_in_lambda => &row[*slot],
            Node::Constant(value) if !is_in_lambda => value,
            _ => return Cow::Owned(self.value(bound)),
        };
        if self.faults.spend_reading(known).is_ok() { Cow::Borrowed(known) } else { Cow::Owned(self.value(bound)) }
    }

    fn truth(&mut self, bound: &'a Bound) -> Option<bool> {
        if let Value::Boolean(truth) = self.value(bound) { Some(truth) } else { None }
    }

    fn tests(&mut self, decisive: bool, subject: &'a Bound, tests: &'a [Test]) -> Value<'static> {
        let value = self.operand(subject);
        decide(decisive, tests.iter().map(|test| self.test(subject, &value, test)))
    }

    /// Warns if the decimals of its type leave the number few of its digits.
    fn fit_decimal(&mut self, exact: Decimal, bound: &Bound) -> Result<Value<'a>, Failure> {
        let fitted = fit(Value::Decimal(exact), &bound.ty)?;
        if let Value::Decimal(rounded) = fitted
            && rounded.mantissa().unsigned_abs() < ROUNDED_MANTISSA_MIN
            && rounded != exact
        {
            let reason = "that is too small for the decimals of its type: write CAST(… AS DOUBLE) around one operand";
            self.faults.doubt(&format!("a result of {}", bound.label), reason, &Value::Decimal(exact));
        }
        Ok(fitted)
    }

    fn test(&mut self, subject: &Bound, value: &Value<'a>, test: &'a Test) -> Option<bool> {
        // Each test may read all of the value. The expression around the test reports a failure.
        self.faults.spend(value.size_bytes() / READ_BYTES_PER_BYTE).ok()?;
        let converted = test.conversion.as_ref().map(|conversion| conversion.run(&subject.label, value, self.faults));
        let other = self.operand(&test.other);
        let left = Side { value: converted.as_ref().unwrap_or(value), label: &subject.label };
        compare(test.operator, left, Side { value: &other, label: &test.other.label }, self.faults)
    }

    fn call(&mut self, body: &Body, list: &'a [Bound], ty: &Type) -> Result<Value<'a>, Failure> {
        self.faults.spend(0)?;
        let context = Context { row: self.row, variables: self.variables, faults: self.faults };
        let value = fit(body(&mut Arguments { list, context })?, ty)?;
        match value.size_bytes() {
            size if size > SQL_VALUE_BYTES_MAX => Err(Failure::TooLarge),
            size => self.faults.spend(size).map(|()| value),
        }
    }
}

/// The accessors with a type fail with [`Failure::Null`] for NULL.
impl<'a> Arguments<'a, '_> {
    pub(crate) fn len(&self) -> usize {
        self.list.len()
    }

    pub(crate) fn value(&mut self, index: usize) -> Value<'a> {
        self.context.value(&self.list[index])
    }

    pub(crate) fn some(&mut self, index: usize) -> Result<Value<'a>, Failure> {
        self.context.some(&self.list[index])
    }

    pub(crate) fn text(&mut self, index: usize) -> Result<Cow<'a, str>, Failure> {
        if let Value::String(text) = self.value(index) { Ok(text) } else { Err(Failure::Null) }
    }

    pub(crate) fn bytes(&mut self, index: usize) -> Result<Cow<'a, [u8]>, Failure> {
        if let Value::Bytes(bytes) = self.value(index) { Ok(bytes) } else { Err(Failure::Null) }
    }

    pub(crate) fn double(&mut self, index: usize) -> Result<f64, Failure> {
        if let Value::Double(number) = self.value(index) { Ok(number) } else { Err(Failure::Null) }
    }

    /// An integer, or the number of a date or a time.
    pub(crate) fn int(&mut self, index: usize) -> Result<i64, Failure> {
        match self.value(index) {
            Value::Int(number) | Value::Timestamp(number, _) => Ok(number),
            Value::Date(number, _) | Value::Time(number) => Ok(number.into()),
            _ => Err(Failure::Null),
        }
    }

    pub(crate) fn array(&mut self, index: usize) -> Result<Arc<[Value<'a>]>, Failure> {
        if let Value::Array(values) = self.value(index) { Ok(values) } else { Err(Failure::Null) }
    }

    pub(crate) fn map(&mut self, index: usize) -> Result<Members<'a>, Failure> {
        if let Value::Map(entries) = self.value(index) { Ok(entries) } else { Err(Failure::Null) }
    }

    /// The result of a lambda for these parameters. It fails only if the record has caused too much work.
    pub(crate) fn apply<const N: usize>(&mut self, index: usize, values: [Value<'a>; N]) -> Result<Value<'a>, Failure> {
        let outer = self.context.variables.len();
        self.context.variables.extend(values);
        let value = self.value(index);
        self.context.variables.truncate(outer);
        self.context.faults.spend(0).map(|()| value)
    }

    /// Charges the record for the work of this many operations in a lambda.
    pub(crate) fn spend(&mut self, operations: usize) -> Result<(), Failure> {
        self.context.faults.spend(operations.saturating_mul(OPERATION_BYTES))
    }

    pub(crate) fn faults(&mut self) -> &mut Faults {
        self.context.faults
    }

    /// The time of the batch, in milliseconds.
    pub(crate) fn now(&self) -> i64 {
        self.context.faults.now().0
    }
}

/// The member with this name of a JSON object, also of one in a string.
pub(crate) fn member<'a>(object: Value<'a>, name: &str, is_exact: bool) -> Result<Value<'a>, Failure> {
    match object {
        Value::Json(Cow::Borrowed(text)) if text.starts_with('{') => {
            Ok(Choice::among(json::members(text), name, is_exact)
                .get()
                .map_err(Failure::Invalid)?
                .map_or(Value::Null, |json| Value::json(json)))
        }
        Value::Json(text) if let Some(inner) = open_string(&text) => {
            member(Value::json(&inner), name, is_exact).map(Value::into_owned)
        }
        Value::Json(Cow::Owned(text)) => member(Value::json(&text), name, is_exact).map(Value::into_owned),
        _ => Err(Failure::Invalid("expected an object")),
    }
}

fn array<'a>(arguments: &mut Arguments<'a, '_>) -> Result<Value<'a>, Failure> {
    Ok(Value::Array((0..arguments.len()).map(|index| arguments.value(index)).collect()))
}

/// An array counts from 1, and backwards from -1. Beyond its ends is NULL.
fn element<'a>(list: Value<'a>, index: Value<'_>) -> Result<Value<'a>, Failure> {
    let found = match (list, index) {
        (Value::Array(values), Value::Int(index)) => {
            let index = if index < 0 { values.len() as i64 + index } else { index - 1 };
            usize::try_from(index).ok().and_then(|index| values.get(index).cloned())
        }
        (Value::Map(entries), Value::String(key)) => {
            entries.binary_search_by(|entry| (*entry.0).cmp(&key)).ok().map(|index| entries[index].1.clone())
        }
        // As in PostgreSQL's paths, such a position counts from 0.
        (Value::Json(json), Value::String(key))
            if json.starts_with('[')
                && let Ok(position) = key.parse::<i32>() =>
        {
            Some(element(Value::Json(json), Value::Int(i64::from(position) + i64::from(position >= 0)))?)
        }
        (json, Value::String(key)) => Some(member(json, &key, true)?),
        (json, index @ Value::Int(_)) => Some(element(json.convert(&Type::Array(Type::Json.into()))?, index)?),
        _ => return Err(expected(&Type::Int)),
    };
    Ok(found.unwrap_or_default())
}

/// Three-valued logic. It reads no operand after the decisive one.
fn decide(decisive: bool, operands: impl Iterator<Item = Option<bool>>) -> Value<'static> {
    let mut result = Value::Boolean(!decisive);
    for operand in operands {
        match operand {
            Some(truth) if truth == decisive => return Value::Boolean(decisive),
            Some(_) => (),
            None => result = Value::Null,
        }
    }
    result
}

/// Checks the range of a computed value, and gives it the form of its type.
fn fit<'a>(value: Value<'a>, ty: &Type) -> Result<Value<'a>, Failure> {
    match (&value, ty) {
        (Value::Double(number), Type::Double) => Value::double(*number),
        (_, Type::Int | Type::Decimal { .. } | Type::Json) => value.convert(ty),
        _ => Ok(value),
    }
}
