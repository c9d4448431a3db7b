//! A stateful module: it has a state and a timer for each group key, and emits records. Not here: how it gets its
//! events (`levada_streams`), and how its records are stored (`tasks::operator`).

use levada_api::{ClockWord, ProcessorDocument, ProcessorStateful};
use levada_extension::TopicAliases;
use levada_metadata::{Clock, OperatorKind, OperatorSpec, ProcessorSpec, SinkKey, StatefulSpec};
use levada_model::limits;
use levada_sql::Columns;
use levada_streams::OperatorOptions;

use super::plan::{
    Companions, CompiledOperator, FixedPart, Function, Grouping, Kind, KindField, ResultForm, StatefulPlan,
    fixed_inputs, fixed_time, length_ms,
};
use super::properties::{
    FailingUnit, OperatorInput, OperatorProperties, ResultMeaning, Routing, StreamTime, TimeUse, Wording,
};
use crate::fields::{Errors, WrongFields, check_ms, check_state_bytes};
use crate::parts::InvalidDocument;

pub(super) struct Stateful<'a> {
    pub(super) spec: &'a ProcessorSpec,
    pub(super) operator: &'a OperatorSpec,
    pub(super) stateful: &'a StatefulSpec,
}

impl KindField for ProcessorStateful {
    fn companions(&self) -> Companions {
        Companions { groups: true, time: true, after: false }
    }

    fn convert(&self, document: &ProcessorDocument, errors: &mut Errors) -> Option<OperatorKind> {
        check_combination(document, self, errors);
        let module = errors.module("/stateful/module", &self.module);
        let config = errors.config("/stateful", self.config.as_deref(), self.rules_topic.as_deref());
        let outputs = errors.outputs("/stateful", &self.outputs);
        let (config, rules_topic) = config?;
        Some(OperatorKind::Stateful(StatefulSpec {
            module: module?,
            config,
            rules_topic,
            clock: match self.clock {
                ClockWord::Event => Clock::Event,
                ClockWord::Wall => Clock::Wall,
            },
            grace_ms: self.grace_ms,
            sorted: self.sorted,
            shared_time: self.shared_time,
            state_bytes_max: self.state_bytes_max,
            ttl_ms: self.ttl_ms,
            outputs,
        }))
    }

    fn fixed_parts(&self, document: &ProcessorDocument) -> Vec<FixedPart> {
        fixed_inputs(document).into_iter().chain(fixed_time(document)).collect()
    }
}

impl Kind for Stateful<'_> {
    fn properties(&self) -> OperatorProperties {
        OperatorProperties {
            input: OperatorInput::Event,
            time_use: TimeUse::Windows,
            routing: Routing::ByGroup,
            stream_time: match self.stateful.clock {
                Clock::Event if self.stateful.shared_time => StreamTime::Shared,
                Clock::Event => StreamTime::GivesRows,
                Clock::Wall => StreamTime::WallClock,
            },
            has_rounds: self.spec.sources.len() > 1,
            results: ResultMeaning::Records,
            has_entries: true,
            collects_history: false,
            failing_unit: FailingUnit::Timer,
            wording: Wording {
                late: "beyond the grace, which the module got unsorted: raise grace_ms",
                stopped_writer: "the timers of this processor wait",
                partition_behind: "delay timers",
            },
        }
    }

    fn check(&self, wrong: &mut WrongFields) {
        check_ms("/stateful/grace_ms", self.stateful.grace_ms, 0..=limits::JSON_INTEGER_MAX, wrong);
        if let Some(ttl_ms) = self.stateful.ttl_ms {
            check_ms("/stateful/ttl_ms", ttl_ms, 1..=limits::JSON_INTEGER_MAX, wrong);
        }
        check_state_bytes("/stateful/state_bytes_max", self.stateful.state_bytes_max, wrong);
        let count = self.stateful.outputs.len();
        let count_max = limits::STATEFUL_OUTPUTS_MAX;
        if count > count_max {
            let detail = format!("it has {count} outputs: a processor has at most {count_max}, besides its sink");
            wrong.push(("/stateful/outputs".to_owned(), detail));
        }
    }

    fn grouping(&self) -> Result<Grouping, InvalidDocument> {
        Ok(Grouping::Pointers)
    }

    fn compile(&self) -> Result<CompiledOperator<'_>, InvalidDocument> {
        let StatefulSpec { grace_ms, ttl_ms, outputs, sorted, state_bytes_max, .. } = self.stateful;
        let names = TopicAliases {
            sources: self.spec.sources.iter().map(|source| (source.topic.clone(), source.name().to_owned())).collect(),
            outputs: outputs.iter().map(|(name, _)| name.clone()).collect(),
        };
        let state_bytes_max = state_bytes_max.and_then(|bytes| usize::try_from(bytes).ok());
        let state_bytes_max = state_bytes_max.unwrap_or(limits::MODULE_ACCUMULATOR_BYTES_MAX);
        Ok(CompiledOperator {
            options: OperatorOptions::Stateful {
                grace_ms: length_ms(*grace_ms),
                ttl_ms: ttl_ms.map(length_ms),
                is_sorted: *sorted,
            },
            function: Function::Stateful(StatefulPlan { names, state_bytes_max }),
            form: ResultForm::Window { has_plain_key: self.operator.sink_key == SinkKey::Group },
            columns: Some(Columns::open()),
            steps: &[],
        })
    }
}

/// Rejects the fields that would have no effect.
fn check_combination(document: &ProcessorDocument, read: &ProcessorStateful, errors: &mut Errors) {
    let is_wall = read.clock == ClockWord::Wall;
    let excluded = [
        ("/window", document.window.is_some(), "a stateful module has timers instead of windows"),
        ("/emit", document.emit.is_some(), "a stateful module decides when it writes records"),
        ("/late", document.late.is_some(), "a stateful module also gets the late records"),
        ("/idle_ms", document.idle_ms.is_some() && is_wall, "the wall clock also moves without records"),
        ("/shared_time", document.shared_time == Some(true) && is_wall, "the wall clock moves the time of all tasks"),
        ("/stateful/shared_time", read.shared_time && is_wall, "the wall clock moves the time of all tasks"),
        ("/sink/key", document.sink.key.is_some(), "a stateful module sets the keys of its records"),
        ("/sink/row", document.sink.row.is_some(), "a stateful module sets the values of its records"),
    ];
    for (pointer, _, reason) in excluded.into_iter().filter(|(_, is_present, _)| *is_present) {
        errors.push(pointer, format!("{reason}: remove this field"));
    }
}
