//! The types and the nodes of literals and operators, for operands that are bound. Nothing here recurses.

use std::borrow::Cow;

use levada_model::Timestamp;
use serde_json::value::RawValue;

use crate::arithmetic;
use crate::call::Function;
use crate::coercion::{Operand, Typed, comparison_type, number, unify};
use crate::conversion::Conversion;
use crate::error::SqlError;
use crate::expression::{Arithmetic, Bound, Node, Test};
use crate::faults::{Faults, excerpt};
use crate::intervals::{INTERVAL, TimeOperation, is_comparison, measure_compared_intervals};
use crate::like::LikePattern;
use crate::limits::SQL_VALUE_BYTES_MAX;
use crate::syntax::{Expr, ExprKind, Name, Operator, REMOVE_FIELD, check_unique};
use crate::types::{DECIMAL_DIGITS_MAX, Type};
use crate::value::{Failure, Value, spells_container};

/// The fewest digits after the point that a quotient of decimals has.
const QUOTIENT_SCALE_MIN: u8 = 6;

/// The operands that an operator has not taken yet.
struct Operands(std::vec::IntoIter<Operand>);

/// `operands` are the [children](Expr::children) of the expression, which is no call and no lambda.
pub(crate) fn bind_operator(expr: &Expr, mut operands: Vec<Operand>, wants_interval: bool) -> Typed {
    if is_comparison(expr) {
        measure_compared_intervals(&mut operands)?;
    }
    let span = expr.span;
    let mut operands = Operands(operands.into_iter());
    match &expr.kind {
        ExprKind::Null => Ok((Type::Null, Node::Constant(Value::Null))),
        ExprKind::Boolean(truth) => Ok((Type::Boolean, Node::Constant(Value::Boolean(*truth)))),
        ExprKind::String(text) => Ok((Type::String, Node::Constant(Value::String(text.clone().into())))),
        ExprKind::Number(text) => number(text).ok_or_else(|| SqlError::invalid(span, "the number is out of range")),
        ExprKind::Parameter(_) => Err(SqlError::invalid(span, "? has no value here: write the value")),
        ExprKind::Column { name, .. } => Err(name.unknown("column", [])),
        ExprKind::Negate(_) => negate(operands.take()),
        ExprKind::Not(_) => Ok((Type::Boolean, Node::Not(operands.take_as(&Type::Boolean)?.bound.into()))),
        ExprKind::And(list) | ExprKind::Or(list) => {
            let operands = list.iter().map(|_| Ok(operands.take_as(&Type::Boolean)?.bound));
            let decisive = matches!(expr.kind, ExprKind::Or(_));
            Ok((Type::Boolean, Node::Logic { decisive, operands: operands.collect::<Result<_, SqlError>>()? }))
        }
        ExprKind::Binary { operator, .. } => binary(*operator, operands.take(), operands.take(), wants_interval),
        ExprKind::IsNull { is_negated, .. } => {
            Ok(condition(Node::IsNull(operands.take().bound.into()), *is_negated, expr))
        }
        ExprKind::Between { is_negated, .. } => Ok(condition(between(operands)?, *is_negated, expr)),
        ExprKind::In { list, is_negated: false, .. } if list.iter().all(Expr::is_join_key) => partner_of(operands),
        ExprKind::In { list, is_negated, .. } if list.iter().any(|key| key.as_packed_list().is_some()) => {
            Ok(condition(in_packed_list(operands.take(), list)?, *is_negated, expr))
        }
        ExprKind::In { is_negated, .. } => Ok(condition(member_of(operands)?, *is_negated, expr)),
        ExprKind::Like { escape, is_negated, .. } => Ok(condition(like(operands, *escape)?, *is_negated, expr)),
        ExprKind::Case { operand, branches, .. } => case(operands, operand.is_some(), branches.len()),
        ExprKind::Cast { to, .. } => {
            let mut operand = operands.take();
            operand.cast(to)?;
            Ok((to.clone(), operand.bound.into_node()))
        }
        ExprKind::Field { name, .. } => field(operands.take(), name),
        ExprKind::Index { .. } => element(operands.take(), operands.take()),
        ExprKind::Array(_) => array(operands.0.collect()),
        ExprKind::Map(entries) => {
            let (keys, values) = entries.iter().map(|_| (operands.take(), operands.take())).unzip();
            map(keys, values)
        }
        ExprKind::Struct(_) if expr.as_packed_list().is_some() => Err(misplaced_packed_list(expr)),
        ExprKind::Struct(fields) => structure(fields, operands.0.collect()),
        ExprKind::Call { .. } | ExprKind::Lambda { .. } | ExprKind::Over(_) | ExprKind::Query(_) => {
            unreachable!("the binder takes them")
        }
    }
}

/// Whether it divides decimals, and the limit of digits leaves the quotient fewer decimals than it needs.
pub(crate) fn is_short_quotient(expr: &Expr, operands: &[Operand]) -> bool {
    let (ExprKind::Binary { operator: Operator::Divide, .. }, [left, right]) = (&expr.kind, operands) else {
        return false;
    };
    match (arithmetic_type(Operator::Divide, left.ty(), right.ty()), left.ty().digits(), right.ty().digits()) {
        (Type::Decimal { scale, .. }, Some(left), Some(right)) => scale < quotient_scale(left.1, right),
        _ => false,
    }
}

impl Operands {
    fn take(&mut self) -> Operand {
        self.0.next().expect("each child has an operand")
    }

    fn take_as(&mut self, ty: &Type) -> Result<Operand, SqlError> {
        let mut operand = self.take();
        operand.expect(ty)?;
        Ok(operand)
    }
}

fn between(mut operands: Operands) -> Result<Node, SqlError> {
    let value = operands.take();
    let low = value.test(Operator::GreaterOrEqual, operands.take())?;
    let high = value.test(Operator::LessOrEqual, operands.take())?;
    Ok(Node::Tests { decisive: false, value: value.bound.into(), tests: vec![low, high] })
}

fn member_of(mut operands: Operands) -> Result<Node, SqlError> {
    let mut value = operands.take();
    let tests = operands.0.map(|other| value.test(Operator::Equal, other)).collect::<Result<Vec<_>, _>>()?;
    let conversion = tests.first().and_then(|test| test.conversion.clone());
    let set = tests.iter().map(|test| {
        test.other.constant().filter(|value| test.conversion == conversion && !matches!(value, Value::Json(_))).cloned()
    });
    let Some(mut set) = set.collect::<Option<Vec<_>>>() else {
        return Ok(Node::Tests { decisive: true, value: value.bound.into(), tests });
    };
    if let Some(conversion) = conversion {
        value.convert(conversion, &Type::Null);
    }
    set.sort_by(Value::compare_by_length);
    Ok(Node::InSet(value.bound.into(), set))
}

/// `IN` with [join keys](Expr::into_join_key). Only the types choose the conversion, and a key that does not fit equals
/// nothing.
fn partner_of(mut operands: Operands) -> Typed {
    let value = operands.take();
    let keys = operands.0.as_slice();
    let constants =
        keys.iter().map(|key| key.bound.constant().cloned().ok_or_else(|| key.error("a constant is expected")));
    let constants = constants.collect::<Result<Vec<_>, _>>()?;
    Ok((Type::Boolean, in_keys(value, keys[0].ty(), constants)?))
}

/// Binds `IN` with a [packed list](Expr::into_packed_list) of join keys.
fn in_packed_list(value: Operand, list: &[Expr]) -> Result<Node, SqlError> {
    let packed = if let [only] = list { only.as_packed_list() } else { None };
    let Some((array, key_type)) = packed else { return Err(misplaced_packed_list(&list[0])) };
    let keys: Vec<&RawValue> = serde_json::from_str(array).map_err(|_| misplaced_packed_list(&list[0]))?;
    in_keys(value, key_type, keys.into_iter().map(|key| Value::Json(key.get().to_owned().into())).collect())
}

fn in_keys(mut value: Operand, key_type: &Type, keys: Vec<Value<'static>>) -> Result<Node, SqlError> {
    let common = comparison_type(value.ty(), key_type);
    let conversion = match common.ok_or_else(|| value.error("the keys have another type: write CAST"))? {
        Type::Json => Conversion::Key,
        common => Conversion::Implicit(common),
    };
    let mut set: Vec<_> =
        keys.into_iter().map(|key| conversion.run("", &key, &mut Faults::new(Timestamp(0)))).collect();
    set.sort_by(Value::compare_by_length);
    // Without a conversion, the column has the same index as for `=`.
    if conversion != Conversion::Implicit(value.ty().clone()) {
        value.convert(conversion, &Type::Null);
    }
    Ok(Node::InSet(value.bound.into(), set))
}

fn misplaced_packed_list(list: &Expr) -> SqlError {
    SqlError::invalid(list.span, "a packed list is a JSON array, and stands alone after IN: rename its field")
}

fn like(mut operands: Operands, escape: Option<char>) -> Result<Node, SqlError> {
    let value = operands.take_as(&Type::String)?;
    let pattern = operands.take_as(&Type::String)?;
    if let Some(Value::String(text)) = pattern.bound.constant() {
        let compiled = LikePattern::new(text, escape);
        let compiled = compiled.map_err(|_| pattern.error("it ends with its escape character: write that twice"))?;
        return Ok(Node::Like(value.bound.into(), compiled));
    }
    let function = Function::new(Type::Boolean, move |arguments| {
        let pattern = arguments.text(1)?;
        arguments.spend(pattern.len())?;
        let pattern = LikePattern::new(&pattern, escape)?;
        let text = arguments.text(0)?;
        pattern.matches(&text, arguments.faults()).map(Value::Boolean)
    });
    Ok(function.with_arguments(vec![value, pattern]).1)
}

fn case(mut operands: Operands, has_value: bool, branches: usize) -> Typed {
    let value = has_value.then(|| operands.take());
    let mut tests = Vec::new();
    let mut results = Vec::new();
    for _ in 0..branches {
        tests.push(match &value {
            Some(value) => value.test(Operator::Equal, operands.take())?,
            None => {
                Test { conversion: None, operator: Operator::Equal, other: operands.take_as(&Type::Boolean)?.bound }
            }
        });
        results.push(operands.take());
    }
    results.extend(operands.0);
    let ty = unify(&mut results)?;
    // Without an operand, each condition is compared with TRUE.
    let value =
        value.map_or_else(|| Bound::new(Type::Boolean, Node::Constant(Value::Boolean(true)), ""), |value| value.bound);
    let results = results.into_iter().map(|result| result.bound).collect();
    Ok((ty, Node::Case { value: value.into(), tests, results }))
}

fn condition(node: Node, is_negated: bool, expr: &Expr) -> (Type, Node) {
    (Type::Boolean, if is_negated { Node::Not(Bound::new(Type::Boolean, node, excerpt(expr)).into()) } else { node })
}

fn negate(mut value: Operand) -> Typed {
    if value.is_interval() {
        let function = Function::new(INTERVAL.clone(), |args| Ok(args.interval(0)?.repeated(-1)?.value()));
        return Ok(function.with_arguments(vec![value]));
    }
    value.expect_number()?;
    let zero = Bound::new(Type::Int, Node::Constant(Value::Int(0)), "");
    Ok((value.ty().clone(), Node::Arithmetic(arithmetic::subtract, [zero, value.bound].into())))
}

fn binary(operator: Operator, mut left: Operand, mut right: Operand, wants_interval: bool) -> Typed {
    if let Some(operation) = TimeOperation::of(operator, left.ty(), right.ty(), wants_interval) {
        return operation.bind(operator, left, right);
    }
    let is_text = [&left, &right].iter().all(|operand| !operand.ty().is_number())
        && [&left, &right].iter().any(|operand| *operand.ty() == Type::String);
    let operation: Arithmetic = match operator {
        Operator::Concat => return concatenate(left, right),
        Operator::Add if is_text => return concatenate(left, right),
        Operator::Add => arithmetic::add,
        Operator::Subtract => arithmetic::subtract,
        Operator::Multiply => arithmetic::multiply,
        Operator::Divide => arithmetic::divide,
        Operator::Remainder => arithmetic::remainder,
        _ => {
            if *left.ty() == Type::String || right.bound.constant().is_none() {
                left.read_literal_for(operator, &right);
            }
            let tests = vec![left.test(operator, right)?];
            return Ok((Type::Boolean, Node::Tests { decisive: true, value: left.bound.into(), tests }));
        }
    };
    let ty = expect_numbers(operator, [&mut left, &mut right])?;
    Ok((ty, Node::Arithmetic(operation, [left.bound, right.bound].into())))
}

/// Checks the operands of an arithmetic operator, and returns the type of its result.
pub(crate) fn expect_numbers(operator: Operator, mut operands: [&mut Operand; 2]) -> Result<Type, SqlError> {
    if operator == Operator::Subtract && *operands[0].ty() == Type::Json && *operands[1].ty() == Type::String {
        return Err(operands[1].error(&format!("- subtracts only numbers: write CAST(… AS DOUBLE), or {REMOVE_FIELD}")));
    }
    operands.iter_mut().for_each(|operand| operand.measure_interval());
    let ty = arithmetic_type(operator, operands[0].ty(), operands[1].ty());
    for operand in operands {
        match operand.ty() {
            Type::Json if ty == Type::Double => operand.expect(&ty)?,
            _ => operand.expect_number()?,
        }
    }
    Ok(ty)
}

/// The digits of a `DECIMAL` are ksqlDB's, as far as the limit allows.
fn arithmetic_type(operator: Operator, left: &Type, right: &Type) -> Type {
    let common = left.common(right).unwrap_or(Type::Null);
    let ((left_whole, left_scale), (right_whole, right_scale)) = match (&common, left.digits(), right.digits()) {
        (Type::Json, ..) if operator == Operator::Divide => return Type::Double,
        (Type::Decimal { .. }, Some(left), Some(right)) => (left, right),
        _ => return common,
    };
    let larger_scale = left_scale.max(right_scale);
    let (whole, scale) = match operator {
        Operator::Multiply => (left_whole + right_whole, left_scale + right_scale),
        Operator::Divide => (left_whole + right_scale, quotient_scale(left_scale, (right_whole, right_scale))),
        Operator::Remainder => (left_whole.min(right_whole), larger_scale),
        _ => (left_whole.max(right_whole) + 1, larger_scale),
    };
    let room = DECIMAL_DIGITS_MAX.saturating_sub(whole).max(larger_scale).max(QUOTIENT_SCALE_MIN);
    Type::decimal(whole, scale.min(room))
}

fn quotient_scale(dividend_scale: u8, (divisor_whole, divisor_scale): (u8, u8)) -> u8 {
    QUOTIENT_SCALE_MIN.max(dividend_scale + divisor_whole + divisor_scale + 1)
}

fn concatenate(mut left: Operand, mut right: Operand) -> Typed {
    // The planner writes ARRAY_CONCAT if a type shows an array. Of JSON, only the records show that.
    let has_json = [&left, &right].iter().any(|operand| matches!(operand.ty(), Type::Json | Type::Array(_)));
    let label = format!("{} || {}", left.bound.label(), right.bound.label());
    left.cast(&Type::String)?;
    right.cast(&Type::String)?;
    let function = Function::new(Type::String, move |arguments| {
        let left = arguments.text(0)?;
        let right = arguments.text(1)?;
        if has_json && spells_container(&left) && spells_container(&right) {
            let reason = "that are joined as texts: write JSONB_CONCAT to merge them, ARRAY_CONCAT for arrays, or \
                          CAST(… AS STRING) for their texts";
            arguments.faults().doubt(&format!("arrays or objects in {label}"), reason, &Value::String(left.clone()));
        }
        if left.len() + right.len() > SQL_VALUE_BYTES_MAX {
            Err(Failure::TooLarge)
        } else {
            Ok(Value::String(left + right))
        }
    });
    Ok(function.with_arguments(vec![left, right]))
}

fn field(mut value: Operand, name: &Name) -> Typed {
    // A JSON string is opened where an object is needed.
    if *value.ty() == Type::String {
        value.cast(&Type::Json)?;
    }
    match value.ty() {
        Type::Struct(fields) => {
            let names = fields.iter().map(|field| &*field.0);
            let index = name.find(names.clone())?.ok_or_else(|| name.unknown("field", names))?;
            Ok((fields[index].1.clone(), Node::Field(value.bound.into(), index)))
        }
        Type::Json | Type::Null => Ok((
            Type::Json,
            Node::Member { object: value.bound.into(), name: name.text.clone(), is_exact: name.is_quoted },
        )),
        Type::Map(_) => Err(value.error("-> needs a STRUCT or JSON: write ['key']")),
        _ => Err(value.error("-> needs a STRUCT or JSON")),
    }
}

fn element(list: Operand, mut index: Operand) -> Typed {
    let (ty, index_type) = match (list.ty(), index.ty()) {
        (Type::Array(element), _) => ((**element).clone(), Type::BigInt),
        (Type::Map(value), _) => ((**value).clone(), Type::String),
        (Type::Json | Type::Null, ty @ (Type::String | Type::Json)) => (Type::Json, ty.clone()),
        (Type::Json | Type::Null, _) => (Type::Json, Type::BigInt),
        _ => return Err(list.error("[…] needs an ARRAY, a MAP or JSON")),
    };
    index.expect(&index_type)?;
    Ok((ty, Node::Index([list.bound, index.bound].into())))
}

fn array(mut elements: Vec<Operand>) -> Typed {
    let ty = Type::Array(unify(&mut elements)?.into());
    Ok((ty, Node::Array(elements.into_iter().map(|element| element.bound).collect())))
}

fn map(mut keys: Vec<Operand>, mut values: Vec<Operand>) -> Typed {
    keys.iter_mut().try_for_each(|key| key.expect(&Type::String))?;
    let function = Function::new(Type::Map(unify(&mut values)?.into()), |arguments| {
        let count = arguments.len() / 2;
        let entries = (0..count).map(|index| Some((arguments.text(index).ok()?, arguments.value(count + index))));
        entries.collect::<Option<_>>().map(Value::map).ok_or(Failure::Invalid("a key is NULL"))
    });
    keys.append(&mut values);
    Ok(function.with_arguments(keys))
}

fn structure(fields: &[(Name, Expr)], values: Vec<Operand>) -> Typed {
    check_unique(&fields.iter().map(|field| &field.0).collect::<Vec<_>>())?;
    let names: Vec<_> = fields.iter().map(|field| field.0.text.clone()).collect();
    let ty = Type::Struct(names.iter().cloned().zip(values.iter().map(|value| value.ty().clone())).collect());
    let function = Function::new(ty, move |arguments| {
        let fields = names.iter().enumerate().map(|(index, name)| (Cow::Owned(name.clone()), arguments.value(index)));
        Ok(Value::Struct(fields.collect()))
    });
    Ok(function.with_arguments(values))
}
