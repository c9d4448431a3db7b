//! One call of a built-in aggregate: what a row changes in the state, and its result. Not here: the checks of its
//! arguments (`site`).

use std::borrow::Cow;

use levada_model::WarningCode;

use super::encoding::StateError;
use super::key::write_order_key;
use super::list::{ListRule, Order, ValueList};
use super::split::{self, Split};
use super::state::{GroupState, Layout};
use super::tail::Tails;
use crate::expression::Bound;
use crate::faults::{Fault, Faults};
use crate::functions::{Aggregate, Statistic, with_texts};
use crate::limits::SQL_LIST_BYTES_MAX;
use crate::mixed_kinds::{ValueUse, misplaced_of};
use crate::scaled::Scaled;
use crate::syntax::SortOrder;
use crate::time_order::warn_of_text_order;
use crate::types::Type;
use crate::value::Value;

/// The fields of a value in a list that other values order: the bytes of their keys, and the value.
pub(super) const KEYED_FIELDS: [&str; 2] = ["k", "v"];

pub(super) struct AggregateCall {
    /// The call as it is written in the query.
    pub(super) text: String,
    /// The start of the text, for messages.
    pub(super) label: String,
    pub(super) ty: Type,
    /// The argument, or `None` for `COUNT(*)`.
    pub(super) argument: Option<Bound>,
    pub(super) filter: Option<Bound>,
    pub(super) parts: Parts,
    /// Whether it chooses values by their own order.
    pub(super) is_extreme: bool,
}

/// The numbers are indexes in the group's state.
pub(super) enum Parts {
    Count(usize),
    /// The count of the values, and after it that of the true ones.
    Truths {
        function: Aggregate,
        count: usize,
    },
    /// `sum` is the first of its sums.
    Sums {
        statistic: Statistic,
        second: Option<Bound>,
        count: usize,
        sum: usize,
    },
    /// A list of numbers, and its total.
    DistinctSum {
        statistic: Statistic,
        list: usize,
        sum: usize,
    },
    List(ListCall),
    Split {
        split: Split,
        item: Item,
    },
}

/// An aggregate whose result is made of the first values of a list.
pub(super) struct ListCall {
    pub(super) list: usize,
    /// The sort keys of the call. If there are any, the values of the list have the [`KEYED_FIELDS`].
    pub(super) sort_keys: Vec<(Bound, SortOrder)>,
    pub(super) nulls: Nulls,
    pub(super) output: Output,
    pub(super) ending: Ending,
}

/// The rule for which values a list ignores.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum Nulls {
    Kept,
    Ignored,
    /// The value is a struct, and is ignored if its first field is NULL.
    IgnoredInFirstField,
    IgnoredAlsoInSortKeys,
}

/// What is made of a list.
#[derive(Clone, Copy)]
pub(super) enum Output {
    First,
    /// The first value, if there is no other.
    Only,
    Length,
    /// An array of up to this many values, each once.
    Array(usize),
    /// An array of up to this many values, each as often as it was added.
    Repeated(usize),
    Counts,
}

/// What becomes of an array.
pub(super) enum Ending {
    Plain,
    NullIfEmpty,
    /// The array as JSON, or NULL.
    Json,
    /// One text with this separator, or NULL.
    Joined(String),
}

/// What a list keeps of a value.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum Item {
    Value,
    /// JSON becomes a number, in one spelling.
    Number,
    Rounded,
    Hash,
}

/// Whether a row enters a group or leaves it.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum Change {
    Add,
    /// Subtracts a row. A list in arrival order loses the last of several equal values.
    Subtract,
    /// The row is the oldest one of its group.
    SubtractOldest,
}

impl AggregateCall {
    /// Whether its part of the state has a small size, whatever the rows are.
    pub(super) fn is_small(&self) -> bool {
        match &self.parts {
            Parts::List(call) => {
                matches!(call.output, Output::First) && call.sort_keys.is_empty() && self.ty.is_number()
            }
            Parts::Count(_) | Parts::Truths { .. } | Parts::Sums { .. } => true,
            Parts::DistinctSum { .. } | Parts::Split { .. } => false,
        }
    }

    pub(super) fn reads_row(&self) -> bool {
        self.argument.is_some() || self.filter.is_some()
    }

    /// Whether a fault says that its list has a time in the wrong place.
    pub(super) fn has_misplaced(&self, fault: &Fault) -> bool {
        self.is_extreme && fault.code == WarningCode::Misread && fault.subject == self.label
    }

    #[inline]
    pub(super) fn apply(
        &self,
        change: Change,
        (row, offset): (&[Value<'_>], u64),
        state: &mut GroupState,
        layout: &Layout,
        tails: &mut Tails<'_>,
        faults: &mut Faults,
    ) -> Result<(), StateError> {
        if self.filter.as_ref().is_some_and(|filter| !filter.is_true(row, faults)) {
            return Ok(());
        }
        let value = self.argument.as_ref().map_or(Value::Boolean(true), |argument| argument.evaluate(row, faults));
        let (list, item) = match &self.parts {
            Parts::List(call) => {
                let Some(item) = call.item(value, row, faults) else { return Ok(()) };
                (call.list, item)
            }
            _ if value.is_null() => return Ok(()),
            Parts::Count(count) => return change.count(&mut state.counts[*count]),
            Parts::Truths { count, .. } => {
                let counted = if value == Value::Boolean(true) { 2 } else { 1 };
                return state.counts[*count..][..counted].iter_mut().try_for_each(|count| change.count(count));
            }
            Parts::Sums { statistic, second, count, sum } => {
                let Some(x) = self.number(&value, faults) else { return Ok(()) };
                let y = match second.as_ref().map(|second| second.evaluate(row, faults)) {
                    Some(y) if let Some(y) = self.number(&y, faults) => Some(y),
                    Some(_) => return Ok(()),
                    None => None,
                };
                statistic.add(if change == Change::Add { 1 } else { -1 }, x, y, &mut state.sums[*sum..]);
                return change.count(&mut state.counts[*count]);
            }
            Parts::DistinctSum { list, .. } => {
                let Some(item) = self.item(Item::Number, value, faults) else { return Ok(()) };
                (*list, item)
            }
            Parts::Split { split, item } => {
                let Some(item) = self.item(*item, value, faults) else { return Ok(()) };
                (split.list_for(&item, state, layout)?, item)
            }
        };
        let rule = &layout.lists[list];
        match change {
            _ if state.lists[list].has_overflowed() => Ok(()),
            Change::Add => {
                if self.is_extreme && item.may_be_time_in_text() && state.lists[list].misplaces_time(&item, rule)? {
                    warn_of_text_order(&self.label, &item, faults);
                }
                if self.is_extreme
                    && matches!(item, Value::Json(_) | Value::Struct(_))
                    && let Some((_, first)) = state.lists[list].first(rule)?
                    && let Some(misplaced) = misplaced_of(&first, &item)
                {
                    if misplaced.kind() == item.kind() {
                        faults.warn_of_misplaced(&self.label, misplaced, ValueUse::Order);
                    } else {
                        faults.warn_of_earlier_text(&self.label, misplaced);
                    }
                }
                match rule.keeps_all() {
                    true => state.whole_list(list, layout, tails).add(&item, 1),
                    false => state.lists[list].add(&item, offset, rule),
                }
            }
            Change::Subtract if rule.order == Order::Arrival => state.lists[list].remove_last(&item),
            Change::SubtractOldest if rule.order == Order::Arrival => state.lists[list].remove_first(),
            Change::Subtract | Change::SubtractOldest => {
                // The values of a tail meet their neighbours only when they move to the head.
                let moved = state.whole_list(list, layout, tails).subtract(&item, 1)?;
                if self.is_extreme
                    && let Some(time) = state.lists[list].misplaced_time(moved, rule)?
                {
                    warn_of_text_order(&self.label, &time, faults);
                }
                Ok(())
            }
        }
    }

    #[inline]
    pub(super) fn result(
        &self,
        state: &GroupState,
        layout: &Layout,
        faults: &mut Faults,
    ) -> Result<Value<'static>, StateError> {
        let computed = match &self.parts {
            Parts::Count(count) => return count_value(state.counts[*count]),
            Parts::Truths { function, count } => {
                let all = state.counts[*count];
                let true_ones = state.counts[count + 1];
                return match function {
                    _ if all == 0 => Ok(Value::Null),
                    Aggregate::BoolOr => Ok(Value::Boolean(true_ones > 0)),
                    Aggregate::BoolAnd => Ok(Value::Boolean(true_ones == all)),
                    _ => count_value(true_ones),
                };
            }
            Parts::List(call) => {
                let Some(value) = call.result(&state.lists[call.list], &layout.lists[call.list])? else {
                    faults.warn_of_long_list(&self.label);
                    return Ok(Value::Null);
                };
                return faults.spend(value.size_bytes()).map(|()| value).map_err(|_| StateError::TooManyBytes);
            }
            Parts::Sums { statistic, count, sum, .. } => {
                statistic.result(state.counts[*count], &state.sums[*sum..], &self.ty)
            }
            Parts::DistinctSum { statistic, list, sum } => {
                statistic.result(state.lists[*list].different(), &state.sums[*sum..], &self.ty)
            }
            Parts::Split { split, item: Item::Rounded } => split.result(state, layout)?.cast(&self.ty),
            Parts::Split { split, .. } => return split.result(state, layout),
        };
        Ok(computed.unwrap_or_else(|failure| {
            faults.fail(&self.label, failure, &Value::Null);
            Value::Null
        }))
    }

    /// Converts a value to a number. Returns `None` for NULL, and for a failure, which it counts.
    #[inline]
    fn number(&self, value: &Value<'_>, faults: &mut Faults) -> Option<Scaled> {
        let number = match value {
            Value::Int(_) | Value::Decimal(_) | Value::Double(_) => Scaled::of(value),
            _ => value.borrowed().number().and_then(|number| Scaled::of(&number)),
        };
        number.map_err(|failure| faults.fail(&self.label, failure, value)).ok()
    }

    /// Converts a value to a list item. Returns `None` for a failure, which it counts.
    fn item<'a>(&self, item: Item, value: Value<'a>, faults: &mut Faults) -> Option<Value<'a>> {
        let number = match item {
            Item::Hash => return Some(Value::Int(split::hash(&value))),
            Item::Rounded => split::round(self.number(&value, faults)?),
            Item::Number if matches!(value, Value::Json(_)) => self.number(&value, faults)?,
            Item::Number | Item::Value => return Some(value),
        };
        number.to_number().map_err(|failure| faults.fail(&self.label, failure, &value)).ok()
    }
}

impl ListCall {
    /// What the list gets of a row with this value. None if it ignores the row.
    #[inline]
    fn item<'a>(&self, value: Value<'a>, row: &[Value<'_>], faults: &mut Faults) -> Option<Value<'a>> {
        if self.nulls.ignores(&value) {
            return None;
        }
        if self.sort_keys.is_empty() {
            return Some(value);
        }
        let mut key = Vec::with_capacity(48);
        for (bound, order) in &self.sort_keys {
            match bound.sort_key(row, faults) {
                Value::Null if self.nulls == Nulls::IgnoredAlsoInSortKeys => return None,
                value => write_order_key(&value, *order, &mut key),
            }
        }
        let names = KEYED_FIELDS.map(Cow::Borrowed);
        Some(Value::Struct(names.into_iter().zip([Value::Bytes(key.into()), value]).collect()))
    }

    /// Returns `None` if the list is too long.
    fn result(&self, list: &ValueList, rule: &ListRule) -> Result<Option<Value<'static>>, StateError> {
        if list.has_overflowed() {
            return Ok(None);
        }
        match self.value_of(list, rule) {
            Err(StateError::TooManyBytes) => Ok(None),
            value => value.map(Some),
        }
    }

    fn value_of(&self, list: &ValueList, rule: &ListRule) -> Result<Value<'static>, StateError> {
        let mut entries = (0..list.len()).map(|index| match list.get(index, rule)? {
            (count, Value::Struct(fields)) if !self.sort_keys.is_empty() => Ok((count, fields[1].1.clone())),
            entry => Ok(entry),
        });
        match self.output {
            Output::Only if list.len() > 1 => Ok(Value::Null),
            Output::First | Output::Only => {
                Ok(entries.next().transpose()?.map_or(Value::Null, |(_, value)| value.into_owned()))
            }
            Output::Length => count_value(list.different()),
            Output::Array(length) | Output::Repeated(length) => {
                let mut values = Vec::new();
                let mut bytes = 0_usize;
                while values.len() < length
                    && let Some((count, value)) = entries.next().transpose()?
                {
                    let count = if matches!(self.output, Output::Repeated(_)) { count } else { 1 };
                    let count = count.min((length - values.len()) as u64) as usize;
                    bytes = bytes.saturating_add(value.size_bytes().max(1).saturating_mul(count));
                    if bytes > SQL_LIST_BYTES_MAX {
                        return Err(StateError::TooManyBytes);
                    }
                    values.extend(std::iter::repeat_n(value.into_owned(), count));
                }
                self.ending.of(values)
            }
            Output::Counts => {
                let counts = entries.map(|entry| match entry? {
                    (count, Value::String(key)) => Ok((key.into_owned().into(), count_value(count)?)),
                    _ => Err(StateError::Damaged),
                });
                counts.collect::<Result<_, _>>().map(Value::map)
            }
        }
    }
}

impl Ending {
    fn of(&self, values: Vec<Value<'static>>) -> Result<Value<'static>, StateError> {
        match self {
            Self::NullIfEmpty | Self::Json | Self::Joined(_) if values.is_empty() => Ok(Value::Null),
            Self::Plain | Self::NullIfEmpty => Ok(Value::Array(values.into())),
            Self::Json => with_texts(Value::Array(values.into()))
                .and_then(|array| array.convert(&Type::Json))
                .map_err(|_| StateError::TooManyBytes),
            Self::Joined(separator) => {
                let mut joined = String::new();
                for (index, value) in values.iter().enumerate() {
                    let Value::String(text) = value else { return Err(StateError::Damaged) };
                    if index > 0 {
                        joined.push_str(separator);
                    }
                    joined.push_str(text);
                    if joined.len() > SQL_LIST_BYTES_MAX {
                        return Err(StateError::TooManyBytes);
                    }
                }
                Ok(Value::String(joined.into()))
            }
        }
    }
}

impl Change {
    fn count(self, count: &mut u64) -> Result<(), StateError> {
        *count = match self {
            Self::Add => count.checked_add(1).ok_or(StateError::Damaged)?,
            Self::Subtract | Self::SubtractOldest => count.checked_sub(1).ok_or(StateError::NotAdded)?,
        };
        Ok(())
    }
}

impl Nulls {
    fn ignores(self, value: &Value<'_>) -> bool {
        match (self, value) {
            (Self::IgnoredInFirstField, Value::Struct(fields)) => fields.first().is_none_or(|field| field.1.is_null()),
            _ => self != Self::Kept && value.is_null(),
        }
    }
}

fn count_value(count: u64) -> Result<Value<'static>, StateError> {
    count.try_into().map(Value::Int).map_err(|_| StateError::Damaged)
}
