//! An aggregate that a module of the world `aggregator` computes.

use levada_metadata::OperatorSpec;

use super::aggregate::{aggregate_properties, check_aggregate, compile_values};
use super::plan::{CompiledOperator, Function, Grouping, Kind};
use super::properties::{OperatorInput, OperatorProperties};
use crate::fields::WrongFields;
use crate::parts::InvalidDocument;

pub(super) struct Module<'a> {
    pub(super) operator: &'a OperatorSpec,
}

impl Kind for Module<'_> {
    fn properties(&self) -> OperatorProperties {
        aggregate_properties(self.operator, OperatorInput::Record)
    }

    fn check(&self, wrong: &mut WrongFields) {
        check_aggregate(self.operator, wrong);
    }

    fn grouping(&self) -> Result<Grouping, InvalidDocument> {
        Ok(Grouping::Pointers)
    }

    fn compile(&self) -> Result<CompiledOperator<'_>, InvalidDocument> {
        Ok(compile_values(self.operator, Function::Module))
    }
}
