//! A rank: the first rows of each partition, in some order.

use std::sync::Arc;

use levada_api::{ProcessorDocument, ProcessorRank};
use levada_metadata::OperatorKind;
use levada_sql::{Columns, OverPlan};
use levada_streams::OperatorOptions;

use super::plan::{
    Companions, CompiledOperator, FixedPart, Function, Grouping, Kind, KindField, ResultForm, fixed_inputs,
};
use super::properties::{
    FailingUnit, OperatorInput, OperatorProperties, ResultMeaning, Routing, StreamTime, TimeUse, Wording,
};
use crate::fields::{Errors, WrongFields};
use crate::parts::{InvalidDocument, from_text, read_part, to_text};

pub(super) struct Rank<'a> {
    pub(super) text: &'a str,
}

impl KindField for ProcessorRank {
    fn companions(&self) -> Companions {
        Companions { groups: false, time: false, after: true }
    }

    fn convert(&self, _: &ProcessorDocument, _: &mut Errors) -> Option<OperatorKind> {
        Some(OperatorKind::Rank(to_text(self)))
    }

    fn fixed_parts(&self, document: &ProcessorDocument) -> Vec<FixedPart> {
        fixed_inputs(document).into_iter().chain([("/rank", to_text(self))]).collect()
    }
}

impl Kind for Rank<'_> {
    fn properties(&self) -> OperatorProperties {
        let subtracts = from_text::<ProcessorRank>(self.text).is_some_and(|rank| rank.subtract);
        OperatorProperties {
            input: OperatorInput::Row,
            time_use: TimeUse::None,
            routing: if subtracts { Routing::Repartitioned } else { Routing::ByGroup },
            stream_time: StreamTime::Unused,
            has_rounds: false,
            results: ResultMeaning::Ranks,
            has_entries: false,
            collects_history: false,
            failing_unit: FailingUnit::Window,
            wording: Wording::WINDOWS,
        }
    }

    fn check(&self, _: &mut WrongFields) {}

    fn grouping(&self) -> Result<Grouping, InvalidDocument> {
        let plan = self.plan()?;
        Ok(if plan.subtracts() { Grouping::ChangesOfPartitions(plan) } else { Grouping::Partitions(plan) })
    }

    fn compile(&self) -> Result<CompiledOperator<'_>, InvalidDocument> {
        let plan = self.plan()?;
        Ok(CompiledOperator {
            options: OperatorOptions::Rank,
            form: ResultForm::Row { has_plain_key: true },
            columns: Some(Columns::of_aggregate(plan.columns()).of_kind(true)),
            function: Function::Over(plan),
            steps: &[],
        })
    }
}

impl Rank<'_> {
    fn plan(&self) -> Result<Arc<OverPlan>, InvalidDocument> {
        let plan = OverPlan::of_rank(&read_part(self.text)?);
        plan.map(Arc::new).map_err(|error| InvalidDocument::from(error).at("/rank"))
    }
}
