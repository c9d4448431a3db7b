//! A query in an expression: each left row gets further columns from its partners among the right rows.
//!
//! It keeps as little of the right rows as it can. `EXISTS` and `IN` need equal rows once, and aggregates need only
//! their states if all left rows of a key have the same partners. If the left side ends first, it also drops the right
//! rows whose key no left row has.

use std::collections::{HashSet, VecDeque};
use std::hash::{BuildHasher, RandomState};
use std::sync::Arc;

use bytes::Bytes;
use levada_model::json;

use super::index::{Index, Key};
use super::kept_rows::{KeptRows, RowRef};
use super::partners::{Decoded, Partners};
use super::{LEFT, OnceJoin, RIGHT, side_to_read};
use crate::aggregates::{AggregatePlan, AggregateQuery, GroupState, SqlAggregator};
use crate::error::{Span, SqlError};
use crate::expression::Bound;
use crate::faults::Faults;
use crate::once::{OnceRow, Operator, Step, beyond_limit};
use crate::rows::{RowDecoder, RowJoin};
use crate::syntax::{Expr, ExprKind, Name, Operator as Comparison, SelectItem};
use crate::value::Value;

pub(super) struct Subquery {
    partners: Partners,
    result: Answer,
    /// The left rows that came before the right side ended. `passed` counts those that have been passed on.
    left: KeptRows,
    passed: usize,
    /// The key hash of each left row, if the left side ended first.
    wanted: Option<HashSet<u64>>,
    hasher: RandomState,
    has_all_right_rows: bool,
    /// A buffer for keys.
    text: Vec<u8>,
}

enum Answer {
    Exists(Box<ExistsState>),
    Aggregates(Box<Aggregates>),
}

/// The state of `EXISTS` or `IN`.
#[derive(Default)]
struct ExistsState {
    /// The start of a JSON object with the column.
    start: Vec<u8>,
    /// The values that `IN` compares. `EXISTS` has none.
    members: Key,
    /// The test whether several members are all equal, bound over the values of both sides.
    is_member: Option<Bound>,
    /// The rows, indexed by the key and the members.
    with_members: Index,
    /// The rows that have a NULL among their members, by the key.
    with_null: Index,
    /// Has a bucket for each right row that differs from all others.
    seen: Index,
}

/// The state of a query as a value.
struct Aggregates {
    aggregator: Arc<SqlAggregator>,
    single: Option<Span>,
    /// Set if all left rows of one key get the same aggregates: the buckets of `groups`.
    keys: Option<Index>,
    groups: Vec<Group>,
    group_bytes: usize,
    /// The right rows, if `keys` is not set.
    rows: KeptRows,
}

/// The partners of a left row.
struct Group {
    /// A limit that a group exceeds counts only if a left row needs that group.
    state: Result<GroupState, Box<SqlError>>,
    rows: u64,
    result: Option<Bytes>,
}

impl Subquery {
    pub(super) fn exists(plan: &OnceJoin, column: &str, values: &[[Expr; 2]]) -> Result<Self, SqlError> {
        let mut partners = Partners::new(plan, values, None)?;
        let mut start = b"{".to_vec();
        json::write_string(column, &mut start);
        start.push(b':');
        let equalities = values.iter().cloned().map(|[left, right]| {
            let span = left.span;
            Expr::new(ExprKind::Binary { operator: Comparison::Equal, left: left.into(), right: right.into() }, span)
        });
        let exists = ExistsState {
            start,
            members: partners.bind_key(values)?,
            is_member: if values.len() > 1 { partners.bind_all(equalities.collect())? } else { None },
            ..ExistsState::default()
        };
        Ok(Self::new(partners, Answer::Exists(exists.into())))
    }

    pub(super) fn aggregates(
        plan: &OnceJoin,
        calls: &[(String, Expr)],
        single: Option<Span>,
    ) -> Result<Self, SqlError> {
        let [left, right] =
            plan.columns.each_ref().map(|columns| RowDecoder::of_used(columns, calls.iter().map(|call| &call.1)));
        let items =
            calls.iter().map(|(name, call)| SelectItem::Value { value: call.clone(), alias: Some(Name::exact(name)) });
        let aggregates = AggregatePlan::new(&AggregateQuery {
            input: [left.columns(), right.columns()].concat(),
            columns: items.collect(),
            ..AggregateQuery::default()
        })?;
        let aggregates = Aggregates {
            aggregator: aggregates.aggregator(None),
            single,
            keys: (plan.conditions.is_empty() && left.columns().is_empty()).then(Index::default),
            groups: Vec::new(),
            group_bytes: 0,
            rows: KeptRows::default(),
        };
        Ok(Self::new(Partners::new(plan, &[], None)?, Answer::Aggregates(aggregates.into())))
    }

    fn new(partners: Partners, result: Answer) -> Self {
        Self {
            partners,
            result,
            left: KeptRows::default(),
            passed: 0,
            wanted: None,
            hasher: RandomState::new(),
            has_all_right_rows: false,
            text: Vec::new(),
        }
    }

    /// The values that a right row must have in common with a left one to have any effect on it. None if there are no
    /// such values.
    fn filter_key(&self) -> Option<&Key> {
        match (&self.partners.keys[..], &self.result) {
            ([key], _) if !key.parts.is_empty() => Some(key),
            (_, Answer::Exists(exists)) if exists.members.parts.len() == 1 && !self.partners.has_condition() => {
                Some(&exists.members)
            }
            _ => None,
        }
    }

    fn note_left_keys(&mut self, step: &mut Step<'_>) {
        let key = self.filter_key().expect("only then it reads left rows early");
        let mut wanted = HashSet::new();
        let mut text = Vec::new();
        for row in (0..self.left.len()).map(|index| self.left.get(index)) {
            step.begin();
            // The failures of this row count when it passes.
            let faults = &mut Faults::new(step.faults.now());
            if key.write(LEFT, &self.partners.decode(LEFT, row, faults), &mut text, faults) {
                wanted.insert(self.hasher.hash_one(&text));
            }
        }
        self.wanted = Some(wanted);
    }

    fn add_right(&mut self, row: RowRef<'_>, step: &mut Step<'_>) {
        let values = self.partners.decode(RIGHT, row, step.faults);
        let mut text = std::mem::take(&mut self.text);
        // For `IN`, a NULL counts too. So does any one row, and the first rows have come before the left keys were
        // known.
        let is_needless = self.wanted.as_ref().zip(self.filter_key()).is_some_and(|(wanted, key)| {
            key.write(RIGHT, &values, &mut text, step.faults) && !wanted.contains(&self.hasher.hash_one(&text))
        });
        let decoded = Decoded { ms: row.time.0, values: &values };
        match &mut self.result {
            _ if is_needless => (),
            Answer::Exists(exists) => exists.add(&mut self.partners, row, decoded, &mut text, step.faults),
            Answer::Aggregates(aggregates) => aggregates.add(&mut self.partners, row, decoded, &mut text, step),
        }
        self.text = text;
    }

    fn pass(&mut self, row: RowRef<'_>, step: &mut Step<'_>) -> Result<(), SqlError> {
        step.begin();
        let values = self.partners.decode(LEFT, row, step.faults);
        let decoded = Decoded { ms: row.time.0, values: &values };
        let added = match &mut self.result {
            Answer::Exists(exists) => {
                let mut object = exists.start.clone();
                exists.test(&self.partners, decoded, &mut self.text, step)?.write_json(&mut object);
                object.push(b'}');
                object.into()
            }
            Answer::Aggregates(aggregates) => aggregates.compute(&self.partners, row, decoded, &mut self.text, step)?,
        };
        step.give_joined(row.time, row.key, row.value, &added);
        step.check_size()
    }

    fn right_bytes(&self) -> usize {
        self.partners.memory_bytes()
            + match &self.result {
                Answer::Exists(exists) => {
                    [&exists.with_members, &exists.with_null, &exists.seen].map(Index::memory_bytes).iter().sum()
                }
                Answer::Aggregates(aggregates) => {
                    aggregates.keys.as_ref().map_or(0, Index::memory_bytes)
                        + aggregates.group_bytes
                        + aggregates.rows.memory_bytes()
                }
            }
    }
}

impl Operator for Subquery {
    fn next_input(&self, has_ended: [bool; 2]) -> Option<usize> {
        match has_ended {
            [false, true] if self.has_all_right_rows && self.left.len() == 0 => Some(LEFT),
            [_, true] => None,
            [true, false] => self.wanted.as_ref().and(Some(RIGHT)),
            [false, false] if self.filter_key().is_none() => Some(RIGHT),
            [false, false] => Some(side_to_read([self.left.memory_bytes(), self.right_bytes()])),
        }
    }

    fn add(&mut self, side: usize, rows: &mut VecDeque<OnceRow>, step: &mut Step<'_>) -> Result<(), SqlError> {
        let Some(row) = rows.pop_front() else { return Ok(()) };
        step.begin();
        match side {
            RIGHT => self.add_right(RowRef::of(&row), step),
            _ if self.has_all_right_rows => self.pass(RowRef::of(&row), step)?,
            _ => self.left.push(RowRef::of(&row)),
        }
        Ok(())
    }

    fn proceed(&mut self, step: &mut Step<'_>) -> Result<bool, SqlError> {
        if !step.has_ended[RIGHT] {
            self.note_left_keys(step);
            return Ok(false);
        }
        if !std::mem::replace(&mut self.has_all_right_rows, true) {
            self.wanted = None;
            self.partners.sort();
            if let Answer::Exists(exists) = &mut self.result {
                exists.seen = Index::default();
                exists.with_members.sort(&[]);
                exists.with_null.sort(&[]);
            }
        }
        let left = std::mem::take(&mut self.left);
        while self.passed < left.len() && step.has_room() {
            self.pass(left.get(self.passed), step)?;
            self.passed += 1;
        }
        if self.passed < left.len() {
            self.left = left;
            return Ok(false);
        }
        Ok(step.has_ended[LEFT])
    }

    fn memory_bytes(&self) -> usize {
        let wanted = self.wanted.as_ref().map_or(0, |wanted| wanted.capacity() * size_of::<u64>());
        self.left.memory_bytes() + wanted + self.right_bytes()
    }

    fn remedy(&self) -> &'static str {
        "a query in an expression keeps its different rows, so let fewer pass its WHERE, group them"
    }
}

impl ExistsState {
    fn add(
        &mut self,
        partners: &mut Partners,
        row: RowRef<'_>,
        decoded: Decoded<'_>,
        text: &mut Vec<u8>,
        faults: &mut Faults,
    ) {
        let has_key = partners.keys[0].write(RIGHT, decoded.values, text, faults);
        let whole = self.with_member_text(RIGHT, decoded, text, faults);
        let identity = match &whole {
            _ if partners.has_condition() => row.value,
            _ if !has_key => return,
            Some(whole) => whole,
            None => row.value,
        };
        if self.seen.find_bucket(identity).is_some() {
            return;
        }
        self.seen.open_bucket(identity);
        let number = partners.add(RIGHT, decoded, &mut Vec::new(), faults);
        match whole {
            _ if !has_key || self.members.parts.is_empty() => (),
            Some(whole) => self.with_members.add(&whole, number),
            None => self.with_null.add(text, number),
        }
    }

    /// NULL if no partner has the left values, but one could have them in place of a NULL.
    fn test(
        &self,
        partners: &Partners,
        row: Decoded<'_>,
        text: &mut Vec<u8>,
        step: &mut Step<'_>,
    ) -> Result<Value<'static>, SqlError> {
        let found = partners.find(LEFT, row, text, step.faults);
        let (equal, doubtful) = if found.is_empty() || self.members.parts.is_empty() {
            (&found[..], &[][..])
        } else if let Some(whole) = self.with_member_text(LEFT, row, text, step.faults) {
            (self.with_members.rows_of(&whole), self.with_null.rows_of(text))
        } else {
            (&[][..], &found[..])
        };
        for index in equal {
            if partners.accepts(LEFT, row.values, *index, step)? {
                return Ok(Value::Boolean(true));
            }
        }
        for index in doubtful {
            if partners.accepts(LEFT, row.values, *index, step)?
                && self
                    .is_member
                    .as_ref()
                    .is_none_or(|argument| partners.evaluate(argument, LEFT, row.values, *index, step).is_null())
            {
                return Ok(Value::Null);
            }
        }
        Ok(Value::Boolean(false))
    }

    /// The text of a row's members and its key. None if a member is NULL.
    fn with_member_text(&self, side: usize, row: Decoded<'_>, key: &[u8], faults: &mut Faults) -> Option<Vec<u8>> {
        let mut text = Vec::new();
        if !self.members.write(side, row.values, &mut text, faults) {
            return None;
        }
        // No UTF-8 has this byte.
        text.push(0xff);
        text.extend_from_slice(key);
        Some(text)
    }
}

impl Aggregates {
    fn add(
        &mut self,
        partners: &mut Partners,
        row: RowRef<'_>,
        decoded: Decoded<'_>,
        text: &mut Vec<u8>,
        step: &mut Step<'_>,
    ) {
        let Some(keys) = &mut self.keys else {
            partners.add(RIGHT, decoded, text, step.faults);
            return self.rows.push(RowRef { key: None, ..row });
        };
        if !partners.keys[0].write(RIGHT, decoded.values, text, step.faults) {
            return;
        }
        let bucket = keys.open_bucket(text);
        match self.groups.get(bucket) {
            Some(known) => self.group_bytes -= known.memory_bytes(),
            None => self.groups.push(Group::new(&self.aggregator)),
        }
        self.groups[bucket].add(&self.aggregator, row.value, step);
        self.group_bytes += self.groups[bucket].memory_bytes();
    }

    /// A JSON object with the aggregates over the partners of a left row.
    fn compute(
        &mut self,
        partners: &Partners,
        row: RowRef<'_>,
        decoded: Decoded<'_>,
        text: &mut Vec<u8>,
        step: &mut Step<'_>,
    ) -> Result<Bytes, SqlError> {
        let mut found = partners.find(LEFT, decoded, text, step.faults).into_owned();
        if let Some(keys) = &self.keys
            && partners.keys[0].write(LEFT, decoded.values, text, step.faults)
            && let Some(bucket) = keys.find_bucket(text)
        {
            return self.groups[bucket].finish(&self.aggregator, self.single, step.faults);
        }
        // Some aggregates depend on the order of the rows.
        found.sort_unstable();
        let mut group = Group::new(&self.aggregator);
        for index in found {
            if partners.accepts(LEFT, decoded.values, index, step)? {
                text.clear();
                RowJoin::write(Some(row.value), Some(self.rows.get(index as usize).value), text);
                group.add(&self.aggregator, text, step);
            }
        }
        group.finish(&self.aggregator, self.single, step.faults)
    }
}

impl Group {
    fn new(aggregator: &SqlAggregator) -> Self {
        Self { state: Ok(aggregator.new_state()), rows: 0, result: None }
    }

    fn add(&mut self, aggregator: &SqlAggregator, row: &[u8], step: &mut Step<'_>) {
        self.rows += 1;
        if let Ok(state) = &mut self.state
            && let Err(error) = aggregator.add_newest(state, (step.begin(), row), None, step.faults)
        {
            self.state = Err(beyond_limit(&error).into());
        }
    }

    fn finish(
        &mut self,
        aggregator: &SqlAggregator,
        single: Option<Span>,
        faults: &mut Faults,
    ) -> Result<Bytes, SqlError> {
        if let Some(span) = single
            && self.rows > 1
        {
            let detail =
                "this query is used as one value, but has several rows: aggregate them, add LIMIT 1, or write IN";
            return Err(SqlError::invalid(span, detail));
        }
        if self.result.is_none() {
            let state = self.state.as_ref().map_err(|error| SqlError::clone(error))?;
            self.result = aggregator.finish(state, "[]", None, faults).map_err(|error| beyond_limit(&error))?;
        }
        Ok(self.result.clone().unwrap_or_default())
    }

    fn memory_bytes(&self) -> usize {
        size_of::<Self>() + self.state.as_ref().map_or(0, GroupState::memory_bytes)
    }
}
