//! A built-in aggregate: `count`, or `sum`, `min`, `max` or `avg` of the number at a JSON pointer.

use levada_extension::NativeAggregator;
use levada_metadata::{EmitSpec, OperatorKind, OperatorSpec, WindowShape};

use super::aggregate::{aggregate_properties, check_aggregate, compile_values};
use super::plan::{CompiledOperator, Function, Grouping, Kind};
use super::properties::{OperatorInput, OperatorProperties};
use crate::fields::WrongFields;
use crate::parts::InvalidDocument;

pub(super) struct BuiltIn<'a> {
    pub(super) operator: &'a OperatorSpec,
}

impl Kind for BuiltIn<'_> {
    fn properties(&self) -> OperatorProperties {
        aggregate_properties(self.operator, OperatorInput::Number)
    }

    fn check(&self, wrong: &mut WrongFields) {
        check_aggregate(self.operator, wrong);
    }

    fn grouping(&self) -> Result<Grouping, InvalidDocument> {
        Ok(Grouping::Pointers)
    }

    fn compile(&self) -> Result<CompiledOperator<'_>, InvalidDocument> {
        // The scan of the steps finds the number, and the aggregator gets only that.
        let number = "".parse().expect("the empty pointer is valid");
        let aggregator = match self.operator.kind {
            OperatorKind::Sum(_) => NativeAggregator::Sum(number),
            OperatorKind::Min(_) => NativeAggregator::Min(number),
            OperatorKind::Max(_) => NativeAggregator::Max(number),
            OperatorKind::Avg(_) => NativeAggregator::Avg(number),
            _ => NativeAggregator::Count,
        };
        let is_sliding = self.operator.window.is_some_and(|window| matches!(window.shape, WindowShape::Sliding { .. }));
        let prefers_exact = is_sliding && self.operator.emit == EmitSpec::Final;
        Ok(compile_values(self.operator, Function::BuiltIn { aggregator, prefers_exact }))
    }

    fn adds_records(&self) -> bool {
        true
    }
}
