//! The aggregate of a frame of `OVER`. Rows enter the frame at its end, and leave it at its start.

use levada_extension::{Entries, ModuleCallError};
use levada_model::Offset;

use super::aggregator::SqlAggregator;
use super::call::Change;
use super::encoding::StateError;
use super::state::GroupState;
use super::tail::Tails;
use crate::faults::Faults;

/// A state that gets no entries keeps all its values in memory, and cannot be stored.
impl SqlAggregator {
    pub(crate) fn add_newest(
        &self,
        state: &mut GroupState,
        row: (Offset, &[u8]),
        entries: Option<&mut dyn Entries>,
        faults: &mut Faults,
    ) -> Result<(), ModuleCallError> {
        let mut tails = entries.map_or(Tails::Memory, Tails::Entries);
        self.apply(Change::Add, state, row, &mut Vec::new(), &mut tails, faults)
    }

    pub(crate) fn subtract_oldest(
        &self,
        state: &mut GroupState,
        row: &[u8],
        entries: Option<&mut dyn Entries>,
        faults: &mut Faults,
    ) -> Result<(), ModuleCallError> {
        let mut tails = entries.map_or(Tails::Memory, Tails::Entries);
        self.apply(Change::SubtractOldest, state, (Offset(0), row), &mut Vec::new(), &mut tails, faults)
    }

    pub(crate) fn read_state(&self, state: &mut GroupState, accumulator: &[u8]) -> Result<(), StateError> {
        state.read(accumulator, self.layout())
    }

    pub(crate) fn write_state(&self, state: &GroupState) -> Result<Vec<u8>, StateError> {
        let mut accumulator = Vec::new();
        state.write(self.layout(), None, &mut accumulator).and(Ok(accumulator))
    }
}
