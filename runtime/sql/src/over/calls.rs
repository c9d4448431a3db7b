//! One call with `OVER`: its function, its arguments, its frame and its type. Not here: its values (`frames`).

use std::sync::Arc;

use levada_model::json;

use super::frames::in_steps;
use crate::aggregates::{AggregatePlan, AggregateQuery, SqlAggregator, result_type};
use crate::binder::{Scope, bind};
use crate::coercion::{Operand, unify};
use crate::error::{Span, SqlError};
use crate::expression::Bound;
use crate::functions::{OverFunction, over_function};
use crate::rows::RowDecoder;
use crate::syntax::{Expr, Frame, FrameUnit, Name, OverCall, SelectItem};
use crate::types::Type;
use crate::value::Value;

/// A column that `OVER` adds.
pub(super) struct OverColumn {
    /// The column's name in JSON, with the colon.
    member: Vec<u8>,
    pub(super) function: Function,
    /// The frame, or `None` if the function uses none. The distances of `RANGE` are [in steps](in_steps).
    pub(super) frame: Option<Frame>,
    span: Span,
}

pub(super) enum Function {
    Rank(Ranking),
    PercentRank,
    CumeDist,
    Ntile(u64),
    /// The value of the row at a given distance after the current one.
    Neighbour {
        distance: i64,
        value: Bound,
        default: Bound,
    },
    /// The value of the frame's row at this zero-based position, or of its last row if that is `None`.
    InFrame {
        position: Option<u64>,
        value: Bound,
    },
    /// An aggregate over the frame. Without `subtracts`, a frame whose start has moved is computed again.
    Aggregate {
        aggregator: Arc<SqlAggregator>,
        subtracts: bool,
    },
}

/// How rows are numbered.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Ranking {
    RowNumber,
    Rank,
    DenseRank,
}

impl OverColumn {
    /// Returns its type too.
    pub(super) fn new(
        name: &str,
        call: &OverCall,
        span: Span,
        decoder: &mut RowDecoder,
    ) -> Result<(Self, Type), SqlError> {
        let frame = checked_frame(call, span, decoder)?;
        let (function, ty) = match bind_function(call, span, decoder)? {
            Some(bound) => bound,
            None => aggregate(name, call, frame, decoder)?,
        };
        let frame = match function {
            Function::CumeDist => Some(Frame::DEFAULT),
            Function::InFrame { .. } | Function::Aggregate { .. } => Some(frame),
            _ => None,
        };
        let mut member = Vec::new();
        json::write_string(name, &mut member);
        member.push(b':');
        Ok((Self { member, function, frame, span }, ty))
    }

    /// Rejects what needs later rows, or all earlier ones for each row.
    pub(super) fn check_continuous(&self) -> Result<(), SqlError> {
        let detail = match self.function {
            Function::PercentRank | Function::CumeDist | Function::Ntile(_) => {
                "this function needs all rows of its partition: run the query once, or use RANK"
            }
            Function::Neighbour { distance: 1.., .. } => {
                "LEAD needs later rows, so only a query that ends has it: use LAG at the later row"
            }
            _ if self.frame.is_some_and(|frame| frame.end > 0.0) => {
                "FOLLOWING needs later rows, so only a query that ends has it: end the frame at CURRENT ROW"
            }
            Function::Aggregate { subtracts: false, .. } if self.frame.is_some_and(|frame| frame.start.is_finite()) => {
                "a row cannot leave this aggregate: begin the frame at UNBOUNDED PRECEDING, or use FIRST_VALUE or LAST_VALUE"
            }
            _ => return Ok(()),
        };
        Err(SqlError::invalid(self.span, detail))
    }

    pub(super) fn needs_peers(&self) -> bool {
        matches!(self.function, Function::Rank(Ranking::Rank | Ranking::DenseRank))
            || self.frame.is_some_and(|frame| frame.unit != FrameUnit::Rows)
    }

    /// The unit of its frame, if that has a distance between two ordering values.
    pub(super) fn measured_unit(&self) -> Option<FrameUnit> {
        self.frame.filter(|frame| frame.is_measured()).map(|frame| frame.unit)
    }

    /// Adds it to a row that has no closing brace yet.
    pub(super) fn write(&self, value: &Value<'_>, out: &mut Vec<u8>) {
        if out.last() != Some(&b'{') {
            out.push(b',');
        }
        out.extend_from_slice(&self.member);
        value.write_json(out);
    }
}

impl Ranking {
    /// The function of a call, if that is one of the three.
    pub(crate) fn of(name: &Name) -> Option<Self> {
        let names = [("ROW_NUMBER", Self::RowNumber), ("RANK", Self::Rank), ("DENSE_RANK", Self::DenseRank)];
        names.into_iter().find(|(word, _)| name.is(word)).map(|(_, ranking)| ranking)
    }

    /// The number of a row after `index` others, of which `before_peers` are not its peers. These form `groups` sets of
    /// peers.
    pub(crate) fn number(self, index: u64, before_peers: u64, groups: u64) -> u64 {
        1 + match self {
            Self::RowNumber => index,
            Self::Rank => before_peers,
            Self::DenseRank => groups,
        }
    }
}

/// Checks a call, and returns its type.
pub(crate) fn over_type(call: &OverCall, span: Span, scope: &mut dyn Scope) -> Result<Type, SqlError> {
    for value in call.window.partition_by.iter().chain(call.window.order_by.iter().map(|item| &item.value)) {
        bind(value, scope)?;
    }
    checked_frame(call, span, scope)?;
    match bind_function(call, span, scope)? {
        Some((_, ty)) => Ok(ty),
        None => result_type(&call.call(), scope)?.ok_or_else(|| no_function(call)),
    }
}

/// Binds a function that exists only with `OVER`. Returns `None` for any other function.
fn bind_function(call: &OverCall, span: Span, scope: &mut dyn Scope) -> Result<Option<(Function, Type)>, SqlError> {
    let Some(function) = over_function(&call.name, call.arguments.len(), span)? else { return Ok(None) };
    if call.clauses.is_some() {
        return Err(SqlError::invalid(
            span,
            format!("{} is no aggregate: remove DISTINCT, ORDER BY and FILTER", call.name),
        ));
    }
    let arguments = &call.arguments[..];
    Ok(Some(match function {
        OverFunction::Rank => (Function::Rank(Ranking::of(&call.name).ok_or_else(|| no_function(call))?), Type::BigInt),
        OverFunction::PercentRank => (Function::PercentRank, Type::Double),
        OverFunction::CumeDist => (Function::CumeDist, Type::Double),
        OverFunction::Ntile => (Function::Ntile(count(&arguments[0], 1, scope)?), Type::BigInt),
        OverFunction::Lag | OverFunction::Lead => {
            let distance = arguments.get(1).map_or(Ok(1), |rows| count(rows, 0, scope))?.cast_signed();
            let mut operands = [operand(arguments.first(), scope)?, operand(arguments.get(2), scope)?];
            let ty = unify(&mut operands)?;
            let [value, default] = operands.map(|operand| operand.bound);
            let distance = if function == OverFunction::Lag { -distance } else { distance };
            (Function::Neighbour { distance, value, default }, ty)
        }
        OverFunction::FirstValue | OverFunction::LastValue | OverFunction::NthValue => {
            let number = arguments.get(1).map_or(Ok(1), |number| count(number, 1, scope))?;
            let value = bind(&arguments[0], scope)?;
            let ty = value.ty().clone();
            (Function::InFrame { position: (function != OverFunction::LastValue).then_some(number - 1), value }, ty)
        }
    }))
}

fn aggregate(name: &str, call: &OverCall, frame: Frame, decoder: &RowDecoder) -> Result<(Function, Type), SqlError> {
    let value = call.call();
    let input = RowDecoder::of_used(decoder.columns(), [&value]).columns().to_vec();
    if result_type(&value, &mut RowDecoder::new(&input))?.is_none() {
        return Err(no_function(call));
    }
    let columns = vec![SelectItem::Value { value, alias: Some(Name::exact(name)) }];
    let mut query = AggregateQuery { input, columns, subtracts: frame.start.is_finite(), ..AggregateQuery::default() };
    let plan = AggregatePlan::new(&query).or_else(|_| {
        query.subtracts = false;
        AggregatePlan::new(&query)
    })?;
    let ty = plan.columns()[0].1.clone();
    Ok((Function::Aggregate { aggregator: plan.aggregator(None), subtracts: query.subtracts }, ty))
}

fn checked_frame(call: &OverCall, span: Span, scope: &mut dyn Scope) -> Result<Frame, SqlError> {
    let frame = call.window.frame.unwrap_or(Frame::DEFAULT);
    if !frame.is_measured() {
        return Ok(frame);
    }
    let [item] = &call.window.order_by[..] else {
        return Err(SqlError::invalid(
            span,
            "RANGE with a distance needs one value in ORDER BY: use ROWS, or sort by one",
        ));
    };
    let bound = bind(&item.value, scope)?;
    let detail = match (bound.ty(), frame.unit) {
        (Type::Json | Type::BigInt, _) => None,
        (ty, FrameUnit::Time) => (!ty.is_time()).then_some("RANGE with a duration needs a time in ORDER BY"),
        (ty, _) if ty.is_time() => Some("RANGE over a time needs a duration: write INTERVAL '5' MINUTE PRECEDING"),
        (ty, _) => (!ty.is_number()).then_some("RANGE with a distance needs a number or a time in ORDER BY: use ROWS"),
    };
    match detail {
        Some(detail) => Err(SqlError::invalid(item.value.span, detail)),
        None => Ok(Frame { start: in_steps(frame.start, bound.ty()), end: in_steps(frame.end, bound.ty()), ..frame }),
    }
}

/// An argument that is a number of rows.
fn count(argument: &Expr, least: i64, scope: &mut dyn Scope) -> Result<u64, SqlError> {
    match bind(argument, scope)?.constant() {
        Some(Value::Int(count)) if (least..=i64::from(i32::MAX)).contains(count) => Ok(count.cast_unsigned()),
        _ => Err(SqlError::invalid(
            argument.span,
            format!("invalid number {argument}: expected a constant from {least}"),
        )),
    }
}

fn operand(argument: Option<&Expr>, scope: &mut dyn Scope) -> Result<Operand, SqlError> {
    let Some(argument) = argument else { return Ok(Operand::null(Span::default())) };
    Ok(Operand { bound: bind(argument, scope)?, span: argument.span })
}

fn no_function(call: &OverCall) -> SqlError {
    let remedy = "use a built-in aggregate, or a function such as ROW_NUMBER or LAG";
    SqlError::invalid(call.name.span, format!("{} cannot have OVER: {remedy}", call.name))
}
