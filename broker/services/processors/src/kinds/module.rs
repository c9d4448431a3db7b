//! An aggregate that a module of the world `aggregator` computes.

use levada_metadata::OperatorSpec;

use super::aggregate::{aggregate_traits, check_aggregate, compile_values};
use super::plan::{Compiled, Function, Grouping, Kind};
use super::traits::{OperatorInput, Traits};
use crate::fields::WrongFields;
use crate::parts::InvalidDocument;

pub(super) struct Module<'a> {
    pub(super) operator: &'a OperatorSpec,
}

impl Kind for Module<'_> {
    fn traits(&self) -> Traits {
        aggregate_traits(self.operator, OperatorInput::Record)
    }

    fn check(&self, wrong: &mut WrongFields) {
        check_aggregate(self.operator, wrong);
    }

    fn grouping(&self) -> Result<Grouping, InvalidDocument> {
        Ok(Grouping::Pointers)
    }

    fn compile(&self) -> Result<Compiled<'_>, InvalidDocument> {
        Ok(compile_values(self.operator, Function::Module))
    }
}
