//! `OVER`: each row gets columns from the earlier rows of its partition, in the order of their times.

use std::sync::Arc;

use levada_api::{ProcessorDocument, ProcessorOver};
use levada_metadata::{OperatorKind, OperatorSpec};
use levada_model::limits::JSON_INTEGER_MAX;
use levada_sql::{Columns, OverPlan};
use levada_streams::OperatorOptions;

use super::plan::{
    Companions, CompiledOperator, FixedPart, Function, Grouping, Kind, KindField, ResultForm, fixed_inputs, fixed_time,
    length_ms, needs_grace,
};
use super::properties::{
    FailingUnit, OperatorInput, OperatorProperties, ResultMeaning, Routing, StreamTime, TimeUse, Wording,
};
use crate::fields::{Errors, WrongFields, check_ms};
use crate::parts::{InvalidDocument, from_text, read_part, to_text};

pub(super) struct Over<'a> {
    pub(super) operator: &'a OperatorSpec,
    pub(super) text: &'a str,
}

impl KindField for ProcessorOver {
    fn companions(&self) -> Companions {
        Companions { groups: false, time: true, after: true }
    }

    fn convert(&self, _: &ProcessorDocument, _: &mut Errors) -> Option<OperatorKind> {
        Some(OperatorKind::Over(to_text(self)))
    }

    fn fixed_parts(&self, document: &ProcessorDocument) -> Vec<FixedPart> {
        let own = ("/over", to_text(&[&self.input, &self.calls]));
        fixed_inputs(document).into_iter().chain([own]).chain(fixed_time(document)).collect()
    }
}

impl Kind for Over<'_> {
    fn properties(&self) -> OperatorProperties {
        let late = "late for OVER, so it has no row: raise grace_ms, or sort the input by time";
        OperatorProperties {
            input: OperatorInput::Row,
            time_use: TimeUse::Windows,
            routing: Routing::ByGroup,
            stream_time: StreamTime::GivesRows,
            has_rounds: true,
            results: ResultMeaning::Records,
            has_entries: false,
            collects_history: false,
            failing_unit: FailingUnit::Window,
            wording: Wording { late, ..Wording::WINDOWS },
        }
    }

    fn check(&self, wrong: &mut WrongFields) {
        let grace_ms = from_text::<ProcessorOver>(self.text).and_then(|over| over.grace_ms).unwrap_or(0);
        if self.operator.has_default_grace {
            wrong.push(("/over/grace_ms".to_owned(), needs_grace("a row of OVER")));
        }
        check_ms("/over/grace_ms", grace_ms, 0..=JSON_INTEGER_MAX, wrong);
    }

    fn grouping(&self) -> Result<Grouping, InvalidDocument> {
        Ok(Grouping::Partitions(plan(&read_part(self.text)?)?))
    }

    fn compile(&self) -> Result<CompiledOperator<'_>, InvalidDocument> {
        let over: ProcessorOver = read_part(self.text)?;
        let plan = plan(&over)?;
        Ok(CompiledOperator {
            options: OperatorOptions::Over {
                grace_ms: length_ms(over.grace_ms.unwrap_or(0)),
                waits_for_peers: plan.needs_peers(),
            },
            form: ResultForm::Row { has_plain_key: true },
            columns: Some(Columns::of_aggregate(plan.columns()).of_kind(false)),
            function: Function::Over(plan),
            steps: &[],
        })
    }
}

fn plan(over: &ProcessorOver) -> Result<Arc<OverPlan>, InvalidDocument> {
    OverPlan::of_over(over).map(Arc::new).map_err(|error| InvalidDocument::from(error).at("/over"))
}
