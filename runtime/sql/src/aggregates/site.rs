//! The checks of one call of a built-in aggregate: its arguments, its clauses and its type, and the parts that it needs
//! in the state.

use std::ops::RangeInclusive;

use super::call::{AggregateCall, Ending, Item, KEYED_FIELDS, ListCall, Nulls, Output, Parts};
use super::list::{Keep, ListRule, Order, Total};
use super::split::{Cut, Fraction, Split};
use super::state::Layout;
use crate::binder::{Scope, bind, bind_as};
use crate::error::SqlError;
use crate::expression::Bound;
use crate::faults::excerpt;
use crate::functions::{self, Aggregate, Statistic};
use crate::intervals::INTERVAL;
use crate::limits::SQL_TOP_VALUES_MAX;
use crate::syntax::{AggregateClauses, Expr, ExprKind, Name, SortOrder};
use crate::types::{DECIMAL_DIGITS_MAX, Type};
use crate::value::Value;

/// The arguments of a call, and what they may use.
struct CallSite<'a> {
    function: Aggregate,
    call: &'a Expr,
    name: &'a Name,
    arguments: &'a [Expr],
    clauses: &'a AggregateClauses,
    scope: &'a mut dyn Scope,
    layout: &'a mut Layout,
}

/// What an aggregate gets from each row, where it keeps that, and the type of its result.
type Checked = (Option<Bound>, Parts, Type);

/// Checks a call of this function, and adds its parts to the layout.
pub(super) fn bind_call(
    function: Aggregate,
    call: &Expr,
    scope: &mut dyn Scope,
    layout: &mut Layout,
) -> Result<AggregateCall, SqlError> {
    let ExprKind::Call { name, arguments, clauses } = &call.kind else { unreachable!("only a call has a function") };
    let clauses = &clauses.as_deref().cloned().unwrap_or_default();
    let filter = clauses.filter.as_ref().map(|filter| bind_as(filter, &Type::Boolean, scope)).transpose()?;
    let (argument, parts, ty) = CallSite { function, call, name, arguments, clauses, scope, layout }.check()?;
    let is_extreme = matches!(function, Aggregate::Min | Aggregate::Max | Aggregate::TopK | Aggregate::TopKDistinct)
        || matches!(parts, Parts::Split { item: Item::Value, .. });
    Ok(AggregateCall { text: call.to_string(), label: excerpt(call), ty, argument, filter, parts, is_extreme })
}

impl CallSite<'_> {
    fn check(mut self) -> Result<Checked, SqlError> {
        self.check_distinct()?;
        match self.function {
            Aggregate::Count => {
                let argument = self.arguments.first().map(|first| bind(first, self.scope)).transpose()?;
                Ok((argument, Parts::Count(self.layout.take_counts(1)), Type::BigInt))
            }
            function @ (Aggregate::CountIf | Aggregate::BoolOr | Aggregate::BoolAnd) => {
                let argument = bind_as(&self.arguments[0], &Type::Boolean, self.scope)?;
                let ty = if function == Aggregate::CountIf { Type::BigInt } else { Type::Boolean };
                Ok((Some(argument), Parts::Truths { function, count: self.layout.take_counts(2) }, ty))
            }
            Aggregate::Statistic(statistic) => self.sums(statistic),
            Aggregate::Median | Aggregate::PercentileCont | Aggregate::PercentileDisc | Aggregate::ApproxPercentile => {
                self.percentile()
            }
            Aggregate::ApproxCountDistinct => {
                let split = Split::new(Cut::Hashes, &Type::BigInt, false, self.layout);
                Ok((
                    Some(bind(&self.arguments[0], self.scope)?),
                    Parts::Split { split, item: Item::Hash },
                    Type::BigInt,
                ))
            }
            _ => self.list(),
        }
    }

    fn check_distinct(&self) -> Result<(), SqlError> {
        let detail = match self.function {
            _ if !self.clauses.is_distinct => return Ok(()),
            Aggregate::CollectList | Aggregate::ArrayAgg | Aggregate::JsonAgg | Aggregate::StringAgg => {
                let value = self.arguments[0].to_string();
                if self.clauses.order_by.iter().all(|item| item.value.to_string() == value) {
                    return Ok(());
                }
                format!(
                    "{} with DISTINCT can be ordered only by its value: order by that, or remove DISTINCT",
                    self.name
                )
            }
            // The others of these give the same result for a value that is repeated.
            Aggregate::Statistic(Statistic::Sum | Statistic::Avg)
            | Aggregate::Min
            | Aggregate::Max
            | Aggregate::MinBy
            | Aggregate::MaxBy
            | Aggregate::BoolOr
            | Aggregate::BoolAnd
            | Aggregate::AnyValue
            | Aggregate::Attr
            | Aggregate::CountDistinct
            | Aggregate::ApproxCountDistinct
            | Aggregate::CollectSet
            | Aggregate::TopKDistinct => return Ok(()),
            _ => format!("{} cannot have DISTINCT: aggregate the rows of an inner SELECT DISTINCT", self.name),
        };
        Err(SqlError::invalid(self.call.span, detail))
    }

    fn sums(&mut self, statistic: Statistic) -> Result<Checked, SqlError> {
        let arguments = self.arguments;
        let first = self.number(&arguments[0])?;
        let ty = match (statistic, first.ty()) {
            (Statistic::Sum, Type::Int | Type::BigInt) => Type::BigInt,
            (Statistic::Sum, &Type::Decimal { scale, .. }) => Type::Decimal { precision: DECIMAL_DIGITS_MAX, scale },
            (Statistic::Sum, Type::Json) => Type::Json,
            _ => Type::Double,
        };
        let sum = self.layout.take_sums(statistic.sum_count());
        let parts = if self.clauses.is_distinct {
            let order = Order::Sorted { is_descending: false, is_counted: self.layout.subtracts };
            // The merge of a session needs the values in the entries, and only a list that shows a value has them
            // there.
            let rule =
                ListRule { ty: first.ty().clone(), order, keep: Keep::All { shown: 1 }, total: Some(Total::Sum(sum)) };
            Parts::DistinctSum { statistic, list: self.layout.take_list(rule), sum }
        } else {
            let second = arguments.get(1).map(|second| self.number(second)).transpose()?;
            Parts::Sums { statistic, second, count: self.layout.take_counts(1), sum }
        };
        Ok((Some(first), parts, ty))
    }

    fn percentile(&mut self) -> Result<Checked, SqlError> {
        let (value, fraction, is_descending) = match (self.arguments, &self.clauses.order_by[..]) {
            ([value], _) if self.function == Aggregate::Median => (value, Fraction::HALF, false),
            ([value, _], []) => (value, self.fraction(1)?, false),
            ([_], [item]) => (&item.value, self.fraction(0)?, item.order.is_descending),
            _ => {
                let name = self.name;
                let detail = format!(
                    "{name} needs one value and a fraction: write {name}(0.9) WITHIN GROUP (ORDER BY x), or {name}(x, 0.9)"
                );
                return Err(SqlError::invalid(self.call.span, detail));
            }
        };
        let ty = bind(value, self.scope)?.ty().clone();
        let discrete = Cut::Discrete(fraction);
        let continuous = Cut::Continuous(fraction);
        let (argument, item, cut, ty) = match (self.function, &ty) {
            (Aggregate::ApproxPercentile, _) => (self.number(value)?, Item::Rounded, discrete, Type::Double),
            (Aggregate::PercentileDisc, _) | (Aggregate::Median, Type::String | Type::Boolean) => {
                (bind(value, self.scope)?, Item::Value, discrete, ty)
            }
            (_, Type::Date | Type::Timestamp) => {
                (bind_as(value, &Type::Timestamp, self.scope)?, Item::Value, continuous, Type::Timestamp)
            }
            _ => (self.number(value)?, Item::Number, continuous, Type::Double),
        };
        // A rounded number may not fit the type of its column.
        let listed = if item == Item::Rounded { &Type::Json } else { argument.ty() };
        let split = Split::new(cut, listed, is_descending, self.layout);
        Ok((Some(argument), Parts::Split { split, item }, ty))
    }

    fn list(&mut self) -> Result<Checked, SqlError> {
        let (argument, mut nulls) = self.listed_value()?;
        let sort_keys = self.sort_keys()?;
        let (order, keep, output) = self.list_shape(!sort_keys.is_empty(), &mut nulls)?;
        // After a subtraction, any value may be among the first.
        let keep = match keep {
            Keep::First(shown) if self.layout.subtracts => Keep::All { shown },
            keep => keep,
        };
        let ending = match self.function {
            Aggregate::StringAgg => Ending::Joined(self.separator()?),
            Aggregate::ArrayAgg => Ending::NullIfEmpty,
            Aggregate::JsonAgg => Ending::Json,
            _ => Ending::Plain,
        };
        let mut ty = argument.ty().clone();
        let result = match output {
            _ if self.function == Aggregate::StringAgg => Type::String,
            _ if self.function == Aggregate::JsonAgg => Type::Json,
            Output::First | Output::Only => ty.clone(),
            Output::Length => Type::BigInt,
            Output::Array(_) | Output::Repeated(_) => Type::Array(ty.clone().into()),
            Output::Counts => Type::Map(Type::BigInt.into()),
        };
        if !sort_keys.is_empty() {
            ty = Type::Struct(KEYED_FIELDS.map(str::to_owned).into_iter().zip([Type::Bytes, ty]).collect());
        }
        let list = self.layout.take_list(ListRule { ty, order, keep, total: None });
        Ok((Some(argument), Parts::List(ListCall { list, sort_keys, nulls, output, ending }), result))
    }

    /// The value that a list gets from each row.
    fn listed_value(&mut self) -> Result<(Bound, Nulls), SqlError> {
        let first = &self.arguments[0];
        let (kind, nulls) = match (self.function, self.arguments) {
            (Aggregate::Histogram | Aggregate::StringAgg, _) => {
                (ExprKind::Cast { value: first.clone().into(), to: Type::String }, Nulls::Ignored)
            }
            (Aggregate::TopK, [values @ .., _]) if values.len() > 1 => {
                let names =
                    (0..).map(|index| if index == 0 { "sort_col".to_owned() } else { format!("col{}", index - 1) });
                let fields = names.zip(values).map(|(name, value)| (Name::exact(&name), value.clone()));
                (ExprKind::Struct(fields.collect()), Nulls::IgnoredInFirstField)
            }
            (
                Aggregate::CollectList
                | Aggregate::CollectSet
                | Aggregate::ArrayAgg
                | Aggregate::JsonAgg
                | Aggregate::First
                | Aggregate::Last
                | Aggregate::Attr,
                _,
            ) => (first.kind.clone(), Nulls::Kept),
            (Aggregate::MinBy | Aggregate::MaxBy, _) => (first.kind.clone(), Nulls::IgnoredAlsoInSortKeys),
            _ => (first.kind.clone(), Nulls::Ignored),
        };
        Ok((bind(&Expr::new(kind, first.span), self.scope)?, nulls))
    }

    /// What orders a list, if that is neither its values nor their records.
    fn sort_keys(&mut self) -> Result<Vec<(Bound, SortOrder)>, SqlError> {
        let remedy = match self.function {
            Aggregate::MinBy | Aggregate::MaxBy => {
                return Ok(vec![(bind(&self.arguments[1], self.scope)?, SortOrder::default())]);
            }
            Aggregate::CollectList
            | Aggregate::ArrayAgg
            | Aggregate::JsonAgg
            | Aggregate::StringAgg
            | Aggregate::First
            | Aggregate::Last
            | Aggregate::AnyValue => {
                let items = self.clauses.order_by.iter();
                return items.map(|item| Ok((bind(&item.value, self.scope)?, item.order))).collect();
            }
            _ if self.clauses.order_by.is_empty() => return Ok(Vec::new()),
            Aggregate::EarliestByOffset | Aggregate::LatestByOffset => "write FIRST or LAST with ORDER BY",
            Aggregate::CollectSet | Aggregate::TopK | Aggregate::TopKDistinct => "write ARRAY_AGG with ORDER BY",
            // The order cannot matter.
            _ => return Ok(Vec::new()),
        };
        Err(SqlError::invalid(self.call.span, format!("{} has an order of its own: {remedy}", self.name)))
    }

    fn list_shape(&mut self, is_keyed: bool, nulls: &mut Nulls) -> Result<(Order, Keep, Output), SqlError> {
        let function = self.function;
        let is_descending = matches!(
            function,
            Aggregate::Max | Aggregate::MaxBy | Aggregate::Last | Aggregate::TopK | Aggregate::TopKDistinct
        );
        let sorted = Order::Sorted { is_descending, is_counted: self.layout.subtracts };
        let counted = Order::Sorted { is_descending, is_counted: true };
        Ok(match function {
            Aggregate::CountDistinct => (sorted, Keep::All { shown: 0 }, Output::Length),
            Aggregate::TopK => {
                let count = self.length(self.arguments.len() - 1)?;
                (counted, Keep::First(count), Output::Repeated(count))
            }
            Aggregate::TopKDistinct => {
                let count = self.length(1)?;
                (sorted, Keep::First(count), Output::Array(count))
            }
            Aggregate::EarliestByOffset | Aggregate::LatestByOffset => {
                let count;
                (count, *nulls) = self.offset_options()?;
                let keep = if function == Aggregate::EarliestByOffset { Keep::First } else { Keep::Last };
                (Order::Arrival, keep(count.unwrap_or(1)), count.map_or(Output::First, Output::Array))
            }
            Aggregate::First | Aggregate::Last if !is_keyed => {
                self.check_stream("add ORDER BY to the call, or use ANY_VALUE")?;
                (
                    Order::Arrival,
                    if function == Aggregate::First { Keep::First(1) } else { Keep::Last(1) },
                    Output::First,
                )
            }
            Aggregate::CollectList | Aggregate::ArrayAgg | Aggregate::JsonAgg | Aggregate::StringAgg => {
                match (self.clauses.is_distinct, is_keyed) {
                    (true, _) => (sorted, Keep::Fitting, Output::Array(usize::MAX)),
                    (false, true) => (counted, Keep::Fitting, Output::Repeated(usize::MAX)),
                    (false, false) => (Order::Arrival, Keep::Fitting, Output::Array(usize::MAX)),
                }
            }
            Aggregate::CollectSet => (sorted, Keep::Fitting, Output::Array(usize::MAX)),
            Aggregate::Histogram => (counted, Keep::Fitting, Output::Counts),
            Aggregate::Attr => (sorted, Keep::First(2), Output::Only),
            _ => (sorted, Keep::First(1), Output::First),
        })
    }

    /// Checks that the input is a stream, for an aggregate that depends on the order of the records.
    fn check_stream(&self, remedy: &str) -> Result<(), SqlError> {
        if !self.layout.subtracts {
            return Ok(());
        }
        let detail = format!("{} needs a stream, because the rows of a table have no order: {remedy}", self.call);
        Err(SqlError::invalid(self.call.span, detail))
    }

    fn number(&mut self, value: &Expr) -> Result<Bound, SqlError> {
        let bound = bind(value, self.scope)?;
        let ty = bound.ty();
        if !ty.is_number() && !matches!(ty, Type::Json | Type::Null) {
            let remedy = match ty {
                _ if *ty == *INTERVAL => format!(": for its seconds, write EXTRACT(EPOCH FROM {value})"),
                _ if ty.casts_to(&Type::Double) => format!(": write CAST({value} AS DOUBLE)"),
                _ => String::new(),
            };
            let detail = format!("{} needs a number, not {ty}{remedy}", self.call);
            return Err(SqlError::invalid(value.span, detail));
        }
        Ok(bound)
    }

    fn fraction(&mut self, index: usize) -> Result<Fraction, SqlError> {
        Fraction::new(&self.constant(index)?).ok_or_else(|| {
            let argument = &self.arguments[index];
            let detail = format!("invalid fraction {argument}: expected a constant from 0 to 1, such as 0.95");
            SqlError::invalid(argument.span, detail)
        })
    }

    fn separator(&mut self) -> Result<String, SqlError> {
        let Some(argument) = self.arguments.get(1) else { return Ok(",".to_owned()) };
        match self.constant(1)? {
            Value::String(separator) => Ok(separator.into_owned()),
            _ => {
                let detail = format!("invalid separator {argument}: expected a string in quotes, such as ', '");
                Err(SqlError::invalid(argument.span, detail))
            }
        }
    }

    /// The optional count and the optional `ignore_nulls` of `EARLIEST_BY_OFFSET` and `LATEST_BY_OFFSET`.
    fn offset_options(&mut self) -> Result<(Option<usize>, Nulls), SqlError> {
        self.check_stream("use MIN or MAX")?;
        let last = self.arguments.len() - 1;
        let (has_count, ignores_nulls) = match (last, self.constant(last)?) {
            (0, _) => (false, true),
            (_, Value::Boolean(ignores_nulls)) => (last == 2, ignores_nulls),
            (1, _) => (true, true),
            _ => {
                return Err(SqlError::invalid(
                    self.arguments[last].span,
                    "expected TRUE to ignore NULL, or FALSE to keep it",
                ));
            }
        };
        let count = if has_count { Some(self.length(1)?) } else { None };
        Ok((count, if ignores_nulls { Nulls::Ignored } else { Nulls::Kept }))
    }

    /// An argument that says how many values the result has.
    fn length(&mut self, index: usize) -> Result<usize, SqlError> {
        const LENGTHS: RangeInclusive<i64> = 1..=SQL_TOP_VALUES_MAX as i64;
        match self.constant(index)? {
            Value::Int(length) if LENGTHS.contains(&length) => Ok(length as usize),
            _ => {
                let argument = &self.arguments[index];
                let last = LENGTHS.end();
                let detail = format!("invalid number of values {argument}: expected a constant from 1 to {last}");
                Err(SqlError::invalid(argument.span, detail))
            }
        }
    }

    /// NULL if the argument is no constant.
    fn constant(&mut self, index: usize) -> Result<Value<'static>, SqlError> {
        Ok(bind(&self.arguments[index], self.scope)?.constant().cloned().unwrap_or_default().plain())
    }
}

/// The type of the result, if the expression is a call of a built-in aggregate.
pub(crate) fn result_type(call: &Expr, scope: &mut dyn Scope) -> Result<Option<Type>, SqlError> {
    let ExprKind::Call { name, arguments, .. } = &call.kind else { return Ok(None) };
    let Some(function) = functions::aggregate(name, arguments.len(), call.span)? else { return Ok(None) };
    bind_call(function, call, scope, &mut Layout::default()).map(|call| Some(call.ty))
}

/// Rejects an argument that has another value when its row is subtracted.
pub(super) fn check_repeatable(argument: &Expr) -> Result<(), SqlError> {
    if let ExprKind::Call { name, arguments, .. } = &argument.kind
        && functions::reads_clock(name, arguments.len())
    {
        let detail =
            format!("an aggregate over a table cannot subtract {argument} again: use it outside the aggregate");
        return Err(SqlError::invalid(argument.span, detail));
    }
    argument.children().into_iter().try_for_each(check_repeatable)
}
