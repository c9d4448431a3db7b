//! The calls that borrow their groups and rows.

use bytes::Bytes;
use levada_extension::{BorrowedCalls, BorrowedGroup, FoldStep, ModuleCallError, Moment};

use super::{Answers, ResultOf, SqlAggregator, TOMBSTONE_ROW, check_no_set, gather, of_group};
use crate::aggregates::call::Change;
use crate::aggregates::tail::Tails;
use crate::faults::Faults;

impl BorrowedCalls for SqlAggregator {
    fn fold_steps(&self, moment: Moment, steps: &[FoldStep<'_>]) -> Result<Vec<Bytes>, ModuleCallError> {
        let mut faults = Faults::new(moment.time);
        let count = steps.iter().filter(|step| matches!(step, FoldStep::Answer)).count();
        let mut answers = Answers::new(self.layout(), count);
        let mut state = self.new_state();
        let mut row = Vec::new();
        let mut key = "";
        for step in steps {
            match *step {
                FoldStep::Begin(next_key, None) => {
                    key = next_key;
                    state.clear();
                }
                FoldStep::Begin(next_key, Some(accumulator)) => {
                    key = next_key;
                    let read = state.read(accumulator, self.layout());
                    read.and_then(|()| check_no_set(&state)).map_err(|error| of_group(error, key))?;
                }
                FoldStep::Add(offset, value) => {
                    let record = (offset, value.unwrap_or(TOMBSTONE_ROW));
                    self.apply(Change::Add, &mut state, record, &mut row, &mut Tails::None, &mut faults)?;
                }
                FoldStep::Answer => answers.push(&state, key)?,
            }
        }
        gather(&mut self.faults().of_records, faults.take());
        Ok(answers.finish())
    }

    fn results(&self, moment: Moment, groups: &[BorrowedGroup<'_>]) -> Result<Vec<Option<Bytes>>, ModuleCallError> {
        self.write_rows(moment, groups, &[])
    }
}

impl SqlAggregator {
    /// `of_modules` has the results of each call of the module, one for each group.
    pub(super) fn write_rows(
        &self,
        moment: Moment,
        groups: &[BorrowedGroup<'_>],
        of_modules: &[Vec<Option<Bytes>>],
    ) -> Result<Vec<Option<Bytes>>, ModuleCallError> {
        let mut faults = Faults::new(moment.time);
        let mut state = self.new_state();
        let mut row = Vec::new();
        let mut out = Vec::with_capacity(groups.len() * 64);
        let mut ranges = Vec::with_capacity(groups.len());
        for (index, &BorrowedGroup { key, window, accumulator }) in groups.iter().enumerate() {
            levada_model::cancellation_point();
            state.read(accumulator, self.layout()).map_err(|error| of_group(error, key))?;
            let start = out.len();
            let group = ResultOf { key, window, of_modules, index };
            ranges.push(self.write_row(&state, group, &mut row, &mut faults, &mut out)?.then_some(start..out.len()));
        }
        gather(&mut self.faults().of_results, faults.take());
        let out = Bytes::from(out);
        Ok(ranges.into_iter().map(|range| range.map(|range| out.slice(range))).collect())
    }
}
