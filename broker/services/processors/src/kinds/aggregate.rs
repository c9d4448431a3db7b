//! The field `aggregate`, and what its two kinds share: an aggregate with one value (`value_aggregate`), and the
//! aggregates of SQL (`sql_aggregate`).

use levada_api::{ProcessorAggregate, ProcessorDocument, SqlAggregate};
use levada_metadata::{EmitSpec, OperatorKind, OperatorSpec, ProcessorSpec, WindowShape};
use levada_model::limits;
use levada_streams::{Emit, Grace, WindowOptions, Windows};

use super::plan::{Companions, FixedPart, KindField, fixed_inputs, fixed_time, needs_grace};
use super::properties::{
    FailingUnit, OperatorInput, OperatorProperties, ResultMeaning, Routing, StreamTime, TimeUse, Wording,
};
use crate::fields::{Errors, WrongFields, check_rules, check_state_bytes, config_text, only};
use crate::parts::{from_text, to_text};

impl KindField for ProcessorAggregate {
    fn companions(&self) -> Companions {
        Companions { groups: true, time: true, after: self.sql.is_some() }
    }

    fn convert(&self, _: &ProcessorDocument, errors: &mut Errors) -> Option<OperatorKind> {
        let read = self.clone();
        if read.config.is_some() && read.module.is_none() {
            errors.push("/aggregate/config", "only a module has a config");
        }
        if read.state_bytes_max.is_some()
            && read.module.is_none()
            && read.sql.as_ref().is_none_or(|sql| sql.module.is_none())
        {
            errors.push("/aggregate/state_bytes_max", "it limits only the accumulators of a module: remove this field");
        }
        let module = match &read.module {
            Some(module) => Some(errors.module("/aggregate/module", module)?),
            None => None,
        };
        let kind = only([
            read.count.map(|_| OperatorKind::Count),
            read.sum.map(|field| OperatorKind::Sum(field.json)),
            read.min.map(|field| OperatorKind::Min(field.json)),
            read.max.map(|field| OperatorKind::Max(field.json)),
            read.avg.map(|field| OperatorKind::Avg(field.json)),
            read.sql.map(|sql| convert_sql(&sql, errors)),
            module.map(|module| OperatorKind::Module { module, config: config_text(read.config.as_deref()) }),
        ]);
        errors.value_of("/aggregate", kind.ok_or("expected exactly one of count, sum, min, max, avg, sql and module"))
    }

    fn fixed_parts(&self, document: &ProcessorDocument) -> Vec<FixedPart> {
        let mut parts = Vec::new();
        if let Some(sql) = &self.sql {
            // The version of the module may change.
            let module = sql.module.as_ref().map(|call| [&call.arguments, &call.returns, &call.column]);
            let mut module = to_text(&module);
            module.extend(sql.further_calls.iter().map(to_text));
            parts.extend([
                ("/aggregate/sql/calls", sql.calls.clone()),
                ("/aggregate/sql/module", module),
                ("/aggregate/sql/input", sql.input.clone()),
                ("/aggregate/sql/subtract", sql.subtract.to_string()),
            ]);
        }
        parts.extend(fixed_inputs(document));
        parts.extend(fixed_time(document));
        parts
    }
}

/// The windows of a document. Other kinds than aggregates have none.
pub(crate) fn window_options(operator: &OperatorSpec) -> WindowOptions {
    WindowOptions {
        windows: operator.window.map_or(Windows::None, |window| windows(window.shape)),
        grace: grace(operator),
        offset_ms: operator.window.map_or(0, |window| window.offset_ms.cast_signed()),
        emit: if operator.emit == EmitSpec::Final { Emit::Final } else { Emit::Changes },
    }
}

/// Whether a definition has an SQL aggregate without groups, which has a row also without records.
pub(crate) fn has_one_row(spec: &ProcessorSpec) -> bool {
    spec.keeps_null_keys
        && spec.operator.as_ref().is_some_and(|operator| {
            matches!(operator.kind, OperatorKind::Sql { .. })
                && operator.window.is_none()
                && operator.group_by.as_ref().is_some_and(|key| key.as_slice().is_empty())
        })
}

/// The aggregates of SQL, if the operator has them.
pub(crate) fn sql_aggregate_of(operator: &OperatorSpec) -> Option<SqlAggregate> {
    if let OperatorKind::Sql { text, .. } = &operator.kind { from_text(text) } else { None }
}

/// The configs for the calls of the operator's module after the first one.
pub(crate) fn further_configs(operator: &OperatorSpec) -> Vec<String> {
    let calls = sql_aggregate_of(operator).into_iter().flat_map(|sql| sql.further_calls);
    calls.map(|call| config_text(call.config.as_deref())).collect()
}

/// The largest accumulator of the operator's module. In SQL, the default is as large as for the built-in aggregates.
pub(crate) fn accumulator_bytes_max(operator: &OperatorSpec) -> usize {
    let default = match operator.kind {
        OperatorKind::Sql { .. } => limits::STATEFUL_STATE_BYTES_MAX,
        _ => limits::MODULE_ACCUMULATOR_BYTES_MAX,
    };
    operator.state_bytes_max.and_then(|bytes| usize::try_from(bytes).ok()).unwrap_or(default)
}

/// The properties of an aggregate that gets this input.
pub(super) fn aggregate_properties(operator: &OperatorSpec, input: OperatorInput) -> OperatorProperties {
    OperatorProperties {
        input,
        time_use: TimeUse::Windows,
        routing: Routing::ByGroup,
        stream_time: match (operator.window, operator.emit) {
            (None, _) => StreamTime::Unused,
            (Some(_), EmitSpec::Changes) if grace(operator) == Grace::RealTime => StreamTime::Delayed,
            (Some(_), EmitSpec::Changes) => StreamTime::Closes,
            (Some(_), EmitSpec::Final) => StreamTime::GivesRows,
        },
        has_rounds: false,
        results: ResultMeaning::Aggregates,
        has_entries: true,
        collects_history: false,
        failing_unit: FailingUnit::Window,
        wording: Wording::WINDOWS,
    }
}

/// Checks the limit, and rejects the fields that an aggregate without a window cannot have.
pub(super) fn check_aggregate(operator: &OperatorSpec, wrong: &mut WrongFields) {
    check_state_bytes("/aggregate/state_bytes_max", operator.state_bytes_max, wrong);
    if let Some(window) = operator.window
        && operator.emit == EmitSpec::Final
        && operator.has_default_grace
    {
        wrong.push((format!("/window/{}/grace_ms", window.shape.name()), needs_grace("a final row")));
    }
    if operator.window.is_none() {
        let rule = "it needs a window: a running aggregate never closes";
        let rules = [
            (operator.emit == EmitSpec::Final, "/emit", rule),
            (operator.idle_ms.is_some(), "/idle_ms", rule),
            (operator.shared_time, "/shared_time", rule),
            (operator.late.is_some(), "/late", rule),
        ];
        check_rules(&rules, wrong);
    }
}

fn convert_sql(sql: &SqlAggregate, errors: &mut Errors) -> OperatorKind {
    let module = sql.module.as_ref().and_then(|call| {
        Some((errors.module("/aggregate/sql/module/module", &call.module)?, config_text(call.config.as_deref())))
    });
    if sql.module.is_none() && !sql.further_calls.is_empty() {
        errors.push("/aggregate/sql/further_calls", "it needs a first call: add the field module");
    }
    OperatorKind::Sql { text: to_text(sql), module }
}

/// Sliding windows keep a part for each record, so their default has a bound in event time.
fn grace(operator: &OperatorSpec) -> Grace {
    match operator.window {
        Some(window) if operator.has_default_grace && !matches!(window.shape, WindowShape::Sliding { .. }) => {
            Grace::RealTime
        }
        window => Grace::EventTime(window.map_or(0, |window| window.grace_ms.cast_signed())),
    }
}

fn windows(shape: WindowShape) -> Windows {
    match shape {
        WindowShape::Tumbling { size_ms: size_ms @ advance_ms } | WindowShape::Hopping { size_ms, advance_ms } => {
            Windows::Hopping { size_ms: size_ms.cast_signed(), advance_ms: advance_ms.cast_signed() }
        }
        WindowShape::Sliding { difference_ms } => Windows::Sliding { difference_ms: difference_ms.cast_signed() },
        WindowShape::Session { gap_ms } => Windows::Session { gap_ms: gap_ms.cast_signed() },
    }
}
