//! What a bounded `GROUP BY` asks of plans and states, so that its rows need no JSON, and wait less for memory.

use std::hint::black_box;

use levada_extension::ModuleCallError;
use levada_model::Offset;

use super::aggregator::SqlAggregator;
use super::call::Change;
use super::list::{Order, ValueList};
use super::plan::AggregatePlan;
use super::state::GroupState;
use super::sum::ExactSum;
use super::tail::Tails;
use crate::faults::Faults;
use crate::value::Value;

impl AggregatePlan {
    /// Returns the name of each input column that the aggregates read, and `None` for the others. A result takes its
    /// key columns from the group's key.
    pub fn read_columns(&self) -> Vec<Option<&str>> {
        self.0.input.decoder.used_names().collect()
    }

    /// Whether its results are the same for each order of the rows.
    pub fn ignores_order(&self) -> bool {
        self.0.input.layout.lists.iter().all(|rule| rule.order != Order::Arrival)
    }

    /// Whether its states have only counts and sums, as [`GroupState::subtract`] needs.
    pub(crate) fn can_subtract_states(&self) -> bool {
        self.0.input.layout.lists.is_empty()
    }
}

impl SqlAggregator {
    /// Like [`add`](Self::add), for the columns of a [`GroupRow`](crate::GroupRow).
    ///
    /// # Errors
    /// Beyond a limit.
    pub fn add_values<'a>(
        &self,
        state: &mut GroupState,
        row: &'a [Value<'static>],
        offset: Offset,
        scratch: &mut Vec<Value<'a>>,
        faults: &mut Faults,
    ) -> Result<(), ModuleCallError> {
        levada_model::cancellation_point();
        faults.begin(offset);
        // Each use of a value would copy a text that it owns.
        scratch.clear();
        scratch.extend(row.iter().map(Value::borrowed));
        self.apply_values(Change::Add, state, (offset, scratch), &mut Tails::Memory, faults)
    }
}

impl GroupState {
    /// Takes out the state of some of its rows. `rest` has the states of all others. It must have only counts and sums.
    pub fn subtract<'a>(&mut self, old: &Self, mut rest: impl Iterator<Item = &'a Self>) {
        self.has_string_key = self.has_string_key && rest.any(|state| state.has_string_key);
        self.counts.iter_mut().zip(&old.counts).for_each(|(count, old)| *count -= old);
        self.sums.iter_mut().zip(&old.sums).for_each(|(sum, old)| sum.add(&old.times(&ExactSum::integer(-1))));
    }

    /// Reads the start of each part, so that the CPU loads them before a row changes them.
    #[inline]
    pub fn load_into_cache(&self) {
        black_box(self.counts.first().copied());
        black_box(self.sums.first().and_then(ExactSum::as_short));
        black_box(self.lists.first().map(ValueList::len));
    }
}
