//! Checks the ranges and JSON pointers in a document. Not here: what depends on the cluster, such as topics and
//! modules.

use levada_extension::JsonPointer;
use levada_metadata::{
    FieldSource, KeyPointers, OperatorSpec, ProcessorSpec, ProcessorStep, SourceKey, SourceTime, WindowShape,
    WindowSpec,
};
use levada_model::limits;

use super::{OUTPUTS_ONLY_WITHOUT_STATE, all_steps, step_lists};
use crate::fields::{WrongFields, check_ms};
use crate::kinds::kind_of;

/// Checks the values that depend on nothing else.
pub(super) fn check_values(spec: &ProcessorSpec) -> WrongFields {
    let sources_max = limits::PROCESSOR_SOURCES_MAX;
    let steps_max = limits::PROCESSOR_STEPS_MAX;
    let attempts = limits::PROCESSOR_ATTEMPTS;
    let interval_max = limits::PROCESSOR_COMMIT_INTERVAL_MS_MAX;
    let bytes_max = limits::PROCESSOR_DOCUMENT_BYTES_MAX;
    let checks = [
        (
            (1..=sources_max).contains(&spec.sources.len()) || spec.view().is_some(),
            "/sources",
            format!("a processor has 1 to {sources_max} sources"),
        ),
        (
            attempts.contains(&spec.on_error.attempts),
            "/on_error/attempts",
            format!("{} to {}", attempts.start(), attempts.end()),
        ),
        (
            (1..=interval_max).contains(&spec.commit_interval_ms),
            "/commit_interval_ms",
            format!("1 to {interval_max} ms"),
        ),
        (spec.document.len() <= bytes_max, "", format!("a definition has at most {bytes_max} bytes")),
    ];
    let wrong = checks.into_iter().filter(|(is_right, ..)| !is_right);
    let mut wrong: Vec<_> = wrong.map(|(_, at, detail)| (at.to_owned(), detail)).collect();
    if let Some(pointer) = &spec.timestamp {
        check_pointer("/timestamp/json", pointer, &mut wrong);
    }
    for (index, source) in spec.sources.iter().enumerate() {
        if let Some(SourceKey::Json(key)) = &source.group_by {
            check_key(&format!("/sources/{index}/group_by/json"), key, &mut wrong);
        }
        if let Some(SourceTime::Json { pointer, .. }) = &source.timestamp {
            check_pointer(&format!("/sources/{index}/timestamp/json"), pointer, &mut wrong);
        }
    }
    for (at, _) in step_lists(spec).into_iter().filter(|(_, steps)| steps.len() > steps_max) {
        wrong.push((at.to_owned(), format!("a processor has at most {steps_max} steps")));
    }
    for (at, step) in all_steps(spec) {
        match step {
            ProcessorStep::Filter { pointer, .. } => check_pointer(&format!("{at}/filter/json"), pointer, &mut wrong),
            ProcessorStep::Map { pick, set } => check_map(&format!("{at}/map"), pick.as_deref(), set, &mut wrong),
            ProcessorStep::Rekey(key) => check_key(&format!("{at}/rekey/json"), key, &mut wrong),
            ProcessorStep::TransformWithOutputs { outputs, records_max, .. } => {
                let allowed = 1..=limits::MODULE_EMITTED_RECORDS_SETTING_MAX as u64;
                check_ms(&format!("{at}/transform/records_max"), *records_max, allowed, &mut wrong);
                if !outputs.is_empty() {
                    wrong.extend(why_no_outputs(spec, &at).map(|detail| (format!("{at}/transform/outputs"), detail)));
                }
            }
            ProcessorStep::Transform { .. }
            | ProcessorStep::TransformWithRules { .. }
            | ProcessorStep::Select(_)
            | ProcessorStep::Call { .. } => {}
        }
    }
    if let Some(operator) = &spec.operator {
        check_operator(operator, &mut wrong);
    }
    if let Some(kind) = kind_of(spec) {
        kind.check(&mut wrong);
    }
    wrong
}

/// Why the step at a pointer cannot have its outputs.
fn why_no_outputs(spec: &ProcessorSpec, at: &str) -> Option<String> {
    if spec.has_state() || !at.starts_with("/steps/") {
        return Some(OUTPUTS_ONLY_WITHOUT_STATE.to_owned());
    }
    let count = spec.named_outputs().count();
    let count_max = limits::STATEFUL_OUTPUTS_MAX;
    (count > count_max)
        .then(|| format!("the steps have {count} outputs: a processor has at most {count_max}, besides its sink"))
}

fn check_map(at: &str, pick: Option<&[String]>, set: &[(String, FieldSource)], wrong: &mut WrongFields) {
    if let Some(pick) = pick {
        check_pointers(&format!("{at}/pick"), pick, wrong);
    } else if set.is_empty() {
        wrong.push((at.to_owned(), "expected at least one field in pick, copy or set".to_owned()));
    }
    if set.len() > limits::PROCESSOR_POINTERS_MAX {
        let detail = format!("a step copies and sets at most {} fields", limits::PROCESSOR_POINTERS_MAX);
        return wrong.push((at.to_owned(), detail));
    }
    for (target, source) in set {
        match source {
            FieldSource::Constant(_) => check_pointer(&format!("{at}/set"), target, wrong),
            FieldSource::Pointer(source) => {
                check_pointer(&format!("{at}/copy"), target, wrong);
                check_pointer(&format!("{at}/copy"), source, wrong);
            }
        }
    }
}

fn check_operator(operator: &OperatorSpec, wrong: &mut WrongFields) {
    if let Some(key) = &operator.group_by {
        check_key("/group_by/json", key, wrong);
    }
    if let Some(pointer) = operator.kind.pointer() {
        check_pointer(&format!("/aggregate/{}/json", operator.kind.name()), pointer, wrong);
    }
    if let Some(idle_ms) = operator.idle_ms {
        check_ms("/idle_ms", idle_ms, 1..=limits::JSON_INTEGER_MAX, wrong);
    }
    if let Some(window) = operator.window {
        check_window(window, wrong);
    }
}

fn check_window(WindowSpec { shape, grace_ms, offset_ms }: WindowSpec, wrong: &mut WrongFields) {
    let at = format!("/window/{}", shape.name());
    let (field, length_ms) = match shape {
        WindowShape::Tumbling { size_ms } | WindowShape::Hopping { size_ms, .. } => ("size_ms", size_ms),
        WindowShape::Sliding { difference_ms } => ("difference_ms", difference_ms),
        WindowShape::Session { gap_ms } => ("gap_ms", gap_ms),
    };
    check_ms(&format!("{at}/{field}"), length_ms, 1..=limits::JSON_INTEGER_MAX, wrong);
    check_ms(&format!("{at}/grace_ms"), grace_ms, 0..=limits::JSON_INTEGER_MAX, wrong);
    let offset_max = match shape {
        WindowShape::Tumbling { size_ms: advance_ms } | WindowShape::Hopping { advance_ms, .. } => {
            advance_ms.max(1) - 1
        }
        WindowShape::Sliding { .. } | WindowShape::Session { .. } => 0,
    };
    check_ms(&format!("{at}/offset_ms"), offset_ms, 0..=offset_max, wrong);
    if let WindowShape::Hopping { size_ms, advance_ms } = shape {
        let windows_max = limits::WINDOWS_PER_RECORD_MAX as u64;
        let least = size_ms.div_ceil(windows_max);
        if !(least..=size_ms).contains(&advance_ms) {
            let rule = format!("expected {least} to {size_ms}, so that a record is in 1 to {windows_max} windows");
            wrong.push((format!("{at}/advance_ms"), format!("invalid value {advance_ms}: {rule}")));
        }
    }
}

fn check_key(at: &str, key: &KeyPointers, wrong: &mut WrongFields) {
    match key {
        KeyPointers::One(pointer) => check_pointer(at, pointer, wrong),
        KeyPointers::Several(pointers) if pointers.is_empty() => (),
        KeyPointers::Several(pointers) => check_pointers(at, pointers, wrong),
        KeyPointers::OfKey(key) => check_key(at, key, wrong),
    }
}

fn check_pointers(at: &str, pointers: &[String], wrong: &mut WrongFields) {
    if !(1..=limits::PROCESSOR_POINTERS_MAX).contains(&pointers.len()) {
        return wrong.push((at.to_owned(), format!("expected 1 to {} JSON pointers", limits::PROCESSOR_POINTERS_MAX)));
    }
    for (index, pointer) in pointers.iter().enumerate() {
        check_pointer(&format!("{at}/{index}"), pointer, wrong);
    }
}

fn check_pointer(at: &str, pointer: &str, wrong: &mut WrongFields) {
    let detail = match pointer.parse::<JsonPointer>() {
        Ok(pointer) if pointer.names().count() <= limits::JSON_DEPTH_MAX => return,
        Ok(_) => format!("a JSON pointer has at most {} names", limits::JSON_DEPTH_MAX),
        Err(error) => error.to_string(),
    };
    wrong.push((at.to_owned(), detail));
}
