//! An aggregate whose results have one value. It is built in (`count`, or `sum`, `min`, `max` or `avg` of the number at
//! a JSON pointer), or a module of the world `aggregator` computes it.

use levada_extension::NativeAggregator;
use levada_metadata::{OperatorKind, OperatorSpec, SinkKey};
use levada_sql::Columns;
use levada_streams::OperatorOptions;

use super::aggregate::{aggregate_properties, check_aggregate, window_options};
use super::plan::{CompiledOperator, Function, Grouping, Kind, ResultForm};
use super::properties::{OperatorInput, OperatorProperties};
use crate::fields::WrongFields;
use crate::parts::InvalidDocument;

pub(super) struct ValueAggregate<'a> {
    pub(super) operator: &'a OperatorSpec,
}

impl ValueAggregate<'_> {
    fn is_module(&self) -> bool {
        matches!(self.operator.kind, OperatorKind::Module { .. })
    }

    fn function(&self) -> Function {
        // The scan of the steps finds the number, and the aggregator gets only that.
        let number = "".parse().expect("the empty pointer is valid");
        let aggregator = match self.operator.kind {
            OperatorKind::Module { .. } => return Function::Module,
            OperatorKind::Sum(_) => NativeAggregator::Sum(number),
            OperatorKind::Min(_) => NativeAggregator::Min(number),
            OperatorKind::Max(_) => NativeAggregator::Max(number),
            OperatorKind::Avg(_) => NativeAggregator::Avg(number),
            _ => NativeAggregator::Count,
        };
        Function::BuiltIn(aggregator)
    }
}

impl Kind for ValueAggregate<'_> {
    fn properties(&self) -> OperatorProperties {
        aggregate_properties(
            self.operator,
            if self.is_module() { OperatorInput::Record } else { OperatorInput::Number },
        )
    }

    fn check(&self, wrong: &mut WrongFields) {
        check_aggregate(self.operator, wrong);
    }

    fn grouping(&self) -> Result<Grouping, InvalidDocument> {
        Ok(Grouping::Pointers)
    }

    fn compile(&self) -> Result<CompiledOperator<'_>, InvalidDocument> {
        Ok(CompiledOperator {
            options: OperatorOptions::Windows(window_options(self.operator)),
            function: self.function(),
            form: ResultForm::Window { has_plain_key: self.operator.sink_key == SinkKey::Group },
            columns: Some(Columns::open()),
            steps: &[],
        })
    }

    fn adds_records(&self) -> bool {
        !self.is_module()
    }
}
