//! Ranks and `OVER`: columns that are computed from the ordered rows of a partition.
//!
//! One [`OverPlan`] serves all ways to run them. A bounded query sorts whole partitions (`once`). A processor keeps the
//! top of each partition (`top`), or gets the rows in the order of time (`history`). Not here: when a processor's rows
//! are due (`levada_streams`).

mod calls;
mod frames;
mod history;
mod top;

use std::sync::{Arc, Mutex, PoisonError};

use bytes::Bytes;
use levada_api::{ProcessorOver, ProcessorRank};
use levada_extension::{Aggregator, CallBatch, Groups, ModuleCallError, OrderedCall, OrderedRows};
use levada_model::Timestamp;
use rust_decimal::Decimal;

use self::calls::{Function, OverColumn};
pub(crate) use self::calls::{Ranking, over_type};
pub(crate) use self::frames::{Cursors, Partition, PlacedRow};
use crate::aggregates::{AggregateFaults, check_size, gather, write_order_key};
use crate::binder::bind;
use crate::error::{Span, SqlError};
use crate::expression::Bound;
use crate::faults::Faults;
use crate::formats::{invalid, read_text_key, write_partition_key, write_text_key};
use crate::limits::SQL_TOP_ROWS_MAX;
use crate::rows::RowDecoder;
use crate::syntax::{
    Expr, ExprKind, FrameUnit, List, OverCall, SelectItem, SortOrder, parse_columns, parse_select_list,
};
use crate::time_units::{Doubts, Role};
use crate::types::Type;
use crate::value::{Value, decimal_to_double};

/// Calls with the same partition and order, which have been checked.
pub struct OverPlan {
    /// Reads the columns that the calls use.
    decoder: RowDecoder,
    partition: Vec<Bound>,
    /// The names of the columns that form the partition key.
    partition_names: Vec<String>,
    order: Vec<(Bound, SortOrder)>,
    added: Vec<OverColumn>,
    columns: Vec<(String, Type)>,
    top: Option<Top>,
}

/// The rule for which rows of a partition a rank keeps.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Top {
    pub(crate) ranking: Ranking,
    pub(crate) limit: u64,
    /// Whether rows can leave their partition.
    pub(crate) subtracts: bool,
}

/// A rank or `OVER` for one task or query. It stands in the place of an aggregator.
pub struct OverRows {
    plan: Arc<OverPlan>,
    faults: Mutex<AggregateFaults>,
}

impl OverPlan {
    /// Checks the `rank` of a document.
    ///
    /// # Errors
    /// When a field is invalid. The error's span refers to the text of that field.
    pub fn of_rank(rank: &ProcessorRank) -> Result<Self, SqlError> {
        if !(1..=SQL_TOP_ROWS_MAX).contains(&u64::from(rank.limit)) {
            return Err(invalid(format!("invalid limit {}: expected 1 to {SQL_TOP_ROWS_MAX}", rank.limit)));
        }
        let mut plan = Self::of_texts(&rank.input, &rank.call)?;
        let [OverColumn { function: Function::Rank(ranking), .. }] = plan.added[..] else {
            return Err(invalid("expected one call of ROW_NUMBER, RANK or DENSE_RANK"));
        };
        plan.top = Some(Top { ranking, limit: rank.limit.into(), subtracts: rank.subtract });
        Ok(plan)
    }

    /// Checks the `over` of a document.
    ///
    /// # Errors
    /// When a field is invalid. The error's span refers to the text of that field.
    pub fn of_over(over: &ProcessorOver) -> Result<Self, SqlError> {
        let plan = Self::of_texts(&over.input, &over.calls)?;
        if plan.order.first().is_none_or(|(_, order)| order.is_descending) {
            return Err(invalid("the rows come in the order of time: begin ORDER BY with their time, ascending"));
        }
        plan.check_continuous().and(Ok(plan))
    }

    /// The names and types of the result: those of the input, and then the calls.
    pub fn columns(&self) -> &[(String, Type)] {
        &self.columns
    }

    /// The names of the columns of `PARTITION BY`.
    pub fn partition_names(&self) -> &[String] {
        &self.partition_names
    }

    /// Whether it is a rank that gets the old and the new rows of a table.
    pub fn subtracts(&self) -> bool {
        self.top.is_some_and(|top| top.subtracts)
    }

    /// Whether the result for a row depends on the other rows of its time.
    pub fn needs_peers(&self) -> bool {
        self.order.len() > 1 || self.added.iter().any(OverColumn::needs_peers)
    }

    /// The group of a row. A value that fails is NULL, which is a partition too.
    pub fn group_of(&self, row: &[u8]) -> Bytes {
        let mut faults = Faults::new(Timestamp(0));
        let mut key = Vec::new();
        self.write_group(&self.decode(row, &mut faults), &mut key, &mut faults);
        key.into()
    }

    /// `calls` are the columns to add, each with its name.
    pub(crate) fn new(input: &[(String, Type)], calls: &[(String, Expr)], top: Option<Top>) -> Result<Self, SqlError> {
        let mut decoder = RowDecoder::of_used(input, calls.iter().map(|(_, call)| call));
        let window = &over_call(calls.first().map(|(_, call)| call))?.window;
        let mut plan = Self {
            partition: window.partition_by.iter().map(|value| bind(value, &mut decoder)).collect::<Result<_, _>>()?,
            partition_names: window
                .partition_by
                .iter()
                .map(|value| column_name(value, input))
                .collect::<Result<_, _>>()?,
            order: Vec::new(),
            added: Vec::new(),
            columns: input.to_vec(),
            decoder,
            top,
        };
        for item in &window.order_by {
            plan.order.push((bind(&item.value, &mut plan.decoder)?, item.order));
        }
        for (name, call) in calls {
            let over = over_call(Some(call))?;
            if sorting_text(over) != sorting_text(over_call(Some(&calls[0].1))?) {
                return Err(SqlError::invalid(call.span, "all calls need the same PARTITION BY and ORDER BY"));
            }
            if plan.columns.iter().any(|column| column.0 == *name) {
                return Err(SqlError::invalid(call.span, format!("the column {name} is there twice: rename one")));
            }
            let (column, ty) = OverColumn::new(name, over, call.span, &mut plan.decoder)?;
            plan.added.push(column);
            plan.columns.push((name.clone(), ty));
        }
        Ok(plan)
    }

    /// Rejects the calls that only a bounded query can have.
    pub(crate) fn check_continuous(&self) -> Result<(), SqlError> {
        self.added.iter().try_for_each(OverColumn::check_continuous)
    }

    pub(crate) fn top(&self) -> Option<Top> {
        self.top
    }

    /// Whether the top has the rows that came first. Otherwise the contents of two rows decide a tie, so that the
    /// result does not depend on the order of the records.
    pub(crate) fn keeps_first_rows(&self) -> bool {
        self.order.is_empty() && self.top.is_some_and(|top| top.ranking == Ranking::RowNumber && !top.subtracts)
    }

    pub(crate) fn decode<'a>(&self, row: &'a [u8], faults: &mut Faults) -> Vec<Value<'a>> {
        let mut values = Vec::new();
        self.decoder.decode(row, &mut values, faults);
        values
    }

    pub(crate) fn write_group(&self, values: &[Value<'_>], out: &mut Vec<u8>, faults: &mut Faults) {
        let parts: Vec<_> = self.partition.iter().map(|part| part.evaluate(values, faults)).collect();
        write_partition_key(&parts, out);
    }

    /// Bytes that have the order of a row. Those of two rows are equal if the rows are peers.
    pub(crate) fn order_key(&self, values: &[Value<'_>], faults: &mut Faults) -> Vec<u8> {
        let mut key = Vec::new();
        for (value, order) in &self.order {
            write_order_key(&value.sort_key(values, faults), *order, &mut key);
        }
        key
    }

    /// The place of a row for `RANGE`, so that later rows have larger ones. NULL is infinitely far away.
    pub(crate) fn position(&self, values: &[Value<'_>], faults: &mut Faults) -> f64 {
        let unit = self.added.iter().find_map(OverColumn::measured_unit);
        let (Some(unit), Some((bound, order))) = (unit, self.order.first()) else { return 0.0 };
        let value = bound.evaluate(values, faults);
        let number = match (value.borrowed(), unit) {
            (Value::Null, _) => Ok(Value::Null),
            (Value::Time(ms), _) => Ok(Value::Int(ms.into())),
            (time, FrameUnit::Time) => {
                let doubts = &mut Doubts::counted(Role::Column, bound.label(), faults);
                time.change_type(&Type::Timestamp, true, doubts).and_then(|time| time.cast(&Type::BigInt))
            }
            (number, _) => Ok(number),
        };
        match number.and_then(|number| number.cast(&Type::Double)) {
            Ok(Value::Double(number)) => {
                let number = frames::in_steps(number, bound.ty());
                return if order.is_descending { -number } else { number };
            }
            Ok(_) => (),
            Err(failure) => faults.fail(bound.label(), failure, &value),
        }
        if order.has_nulls_first { f64::NEG_INFINITY } else { f64::INFINITY }
    }

    /// The difference of the [positions](Self::position) of two rows. None unless both are exact numbers.
    fn exact_distance(&self, from: &[u8], to: &[u8]) -> Option<f64> {
        let (bound, order) = self.order.first()?;
        // The faults of a row were counted with its position.
        let mut known = Faults::new(Timestamp(0));
        let [from, to] = [from, to].map(|row| match bound.evaluate(&self.decode(row, &mut known), &mut known) {
            Value::Timestamp(ms, _) => Some(Decimal::from(ms)),
            value => match value.number().ok()? {
                Value::Int(number) => Some(number.into()),
                Value::Decimal(number) => Some(number),
                _ => None,
            },
        });
        let distance = frames::in_steps(decimal_to_double(to?.checked_sub(from?)?), bound.ty());
        Some(if order.is_descending { -distance } else { distance })
    }

    /// The key of the row at a position in the top of a group. The first position is 1. The row has no part in it,
    /// because the JSON values 7 and "7" are one group.
    pub(crate) fn top_key(&self, group: &str, position: u64) -> String {
        if self.top.is_some_and(Top::has_one_row) {
            return group.to_owned();
        }
        let mut parts = Vec::with_capacity(self.partition.len() + 1);
        let mut key = Vec::with_capacity(group.len() + 8);
        if read_text_key(group, &mut self.partition.iter().map(Bound::ty), &mut parts, &mut Doubts::Settled).is_ok() {
            write_partition_key(&parts, &mut key);
        }
        // The text "7.0" is another group than the number.
        if key != group.as_bytes() {
            parts = vec![Value::String(group.into())];
        }
        key.clear();
        parts.push(Value::Int(position.cast_signed()));
        write_text_key(&parts, &mut key);
        String::from_utf8(key).expect("a key in this format is text")
    }

    /// A row of a top, with its rank.
    pub(crate) fn ranked_row(&self, row: &[u8], rank: u64) -> Vec<u8> {
        let mut out = open_row(row);
        self.added[0].write(&Value::Int(rank.cast_signed()), &mut out);
        out.push(b'}');
        out
    }

    fn of_texts(input: &str, calls: &str) -> Result<Self, SqlError> {
        let input = parse_columns(input)?.into_iter().map(|column| (column.name.text, column.sql_type));
        let calls = parse_select_list(calls)?.into_iter().map(|item| match item {
            SelectItem::Value { value, alias: Some(name) } => Ok((name.text, value)),
            _ => Err(invalid("expected calls with OVER, each with AS and a name")),
        });
        Self::new(&input.collect::<Vec<_>>(), &calls.collect::<Result<Vec<_>, _>>()?, None)
    }
}

impl Top {
    /// Whether a partition has at most one result.
    pub(crate) fn has_one_row(self) -> bool {
        self.ranking == Ranking::RowNumber && self.limit == 1
    }
}

impl OverRows {
    /// Creates an instance for one task or query. It is not shared, because it gathers the expressions that fail.
    pub fn new(plan: Arc<OverPlan>) -> Self {
        Self { plan, faults: Mutex::default() }
    }

    /// The faults of the successful calls since the last time.
    pub fn take_faults(&self) -> AggregateFaults {
        std::mem::take(&mut self.faults.lock().unwrap_or_else(PoisonError::into_inner))
    }
}

impl OrderedRows for OverRows {
    fn results_max(&self) -> usize {
        self.plan.top.map_or(1, |top| top.limit as usize)
    }

    fn apply(&self, call: OrderedCall<'_>) -> Result<(), ModuleCallError> {
        let mut faults = Faults::new(call.moment.time);
        match self.plan.top {
            Some(top) => top::apply(&self.plan, top, call, &mut faults)?,
            None => history::apply(&self.plan, call, &mut faults)?,
        }
        check_size(&faults, false)?;
        // A row may have waited, so its record is not among those that the task has just read.
        gather(&mut self.faults.lock().unwrap_or_else(PoisonError::into_inner).of_results, faults.take());
        Ok(())
    }
}

impl Aggregator for OverRows {
    fn state_version(&self) -> u32 {
        1
    }

    fn fold(&self, _: &Groups, _: &CallBatch, _: bool) -> Result<Vec<Bytes>, ModuleCallError> {
        Err(ModuleCallError::Unsupported)
    }

    fn result(&self, _: &Groups) -> Result<Vec<Option<Bytes>>, ModuleCallError> {
        Err(ModuleCallError::Unsupported)
    }

    fn as_ordered_rows(&self) -> Option<&dyn OrderedRows> {
        Some(self)
    }
}

/// The text of the partition and the order of a call. Calls with the same text can share one pass over the rows.
pub(crate) fn sorting_text(call: &OverCall) -> String {
    format!("{} ORDER BY {}", List(&call.window.partition_by), List(&call.window.order_by))
}

/// A JSON object without its closing brace, so that members can follow.
pub(crate) fn open_row(row: &[u8]) -> Vec<u8> {
    let mut out = Vec::with_capacity(row.len() + 32);
    out.extend_from_slice(row.trim_ascii().strip_suffix(b"}").unwrap_or(b"{"));
    out
}

fn over_call(call: Option<&Expr>) -> Result<&OverCall, SqlError> {
    match call.map(|call| &call.kind) {
        Some(ExprKind::Over(call)) => Ok(call),
        _ => Err(SqlError::invalid(call.map_or(Span::default(), |call| call.span), "expected a call with OVER")),
    }
}

fn column_name(value: &Expr, input: &[(String, Type)]) -> Result<String, SqlError> {
    let index = value.as_column().map(|name| name.find(input.iter().map(|column| &*column.0))).transpose()?;
    let column = index.flatten().map(|index| input[index].0.clone());
    column.ok_or_else(|| SqlError::invalid(value.span, "expected a column in PARTITION BY: compute it in a step"))
}
