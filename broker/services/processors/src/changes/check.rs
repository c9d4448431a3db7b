//! Checks of a processor's document. Not here: its permissions (`permissions`).

mod sql;

use std::collections::BTreeSet;
use std::sync::Arc;

use levada_engine::{EngineHandle, Extension, FromModule, ModuleError};
use levada_extension::{
    Aggregator, JsonPointer, ModuleCallError, ModuleConfigError, ModuleDigest, ModuleWork, Stateful, Transform,
};
use levada_metadata::{
    DocumentFeature, FieldSource, KeyPointers, OperatorSpec, ProcessorSpec, ProcessorStep, SourceKey, SourceTime,
    StatefulSpec, Then, WindowShape, WindowSpec,
};
use levada_model::{Feature, ModuleRef, Operation, Principal, Resource, TopicName, dead_letter, limits};
use levada_streams::supports_merge;
use levada_threads::{CpuWork, run_for};

use crate::document::features_of_rows;
use crate::document::permissions::is_between_stages;
use crate::error::ProcessorError;
use crate::fields::{WrongFields, check_ms};
use crate::kinds::aggregate::further_configs;
use crate::kinds::kind_of;
use crate::operator::limited::NEEDS_MERGE;
use crate::operator::removal::{NEEDS_REMOVE, lacks_remove};
use crate::steps::pipeline::Pipeline;
use crate::steps::rules::keeps_rules;

const INTERNAL: &str = "it is the broker's own topic";
const CYCLE: &str = "it is also a source, so the processor would read its own records again and again";
const OUTPUTS_ONLY_WITHOUT_STATE: &str = "only the main steps of a processor without state have outputs: run this step in such a processor, and read its sink";
const RULES_ONLY_FOR_PROCESSORS: &str =
    "only the modules of a processor have rules: run this step in a processor, and deliver the records of its sink";

/// Checks that a document is valid, and that everything in it exists. Returns the active versions of its modules. A dry run needs
/// no permission for the outputs, so they count as existing if `who` may not see them. So do `new_topics`, which are created together
/// with the processor.
pub(crate) async fn check(
    engine: &EngineHandle,
    who: &Principal,
    spec: &ProcessorSpec,
    new_topics: &[TopicName],
) -> Result<Vec<(ModuleRef, ModuleDigest)>, ProcessorError> {
    if names_unknown_topic(engine, spec) {
        engine.catch_up().await?;
    }
    let mut wrong = check_values(spec);
    let mut features = [spec.features(), features_of_rows(spec)].concat();
    if wrong.is_empty() && spec.has_sql() && spec.view().is_none() {
        let spec = spec.clone();
        match run_for(who, CpuWork::Parse, usize::MAX, move || Pipeline::check(&spec)).await {
            Ok(needs) => features.extend(needs.newest().map(DocumentFeature::from)),
            Err(field) => wrong.push(field),
        }
    }
    for DocumentFeature { feature, field } in features {
        match (engine.image().nodes.require(feature), field) {
            (Ok(()), _) => {}
            (Err(older), Some(field)) => wrong.push((field, older.to_string())),
            (Err(older), None) => return Err(older.into()),
        }
    }
    check_topics(engine, who, spec, new_topics, &mut wrong);
    check_rules_topics(engine, spec, &mut wrong);
    sql::check_sink_schemas(engine, who, spec, &mut wrong).await;
    let checked = check_modules(engine, who, spec, &mut wrong).await?;
    if wrong.is_empty() { Ok(checked) } else { Err(ProcessorError::Document(wrong)) }
}

/// The same for a document of which only the steps are used.
pub(crate) async fn check_steps(
    engine: &EngineHandle,
    who: &Principal,
    spec: &ProcessorSpec,
) -> Result<Vec<(ModuleRef, ModuleDigest)>, ProcessorError> {
    let mut wrong = check_values(spec);
    wrong.extend(rules_fields(spec).into_iter().map(|(at, _)| (at, RULES_ONLY_FOR_PROCESSORS.to_owned())));
    wrong.extend(spec.output_fields().into_iter().map(|(at, _)| (at, OUTPUTS_ONLY_WITHOUT_STATE.to_owned())));
    if spec.steps.iter().any(ProcessorStep::has_output_settings) {
        engine.image().nodes.require(Feature::TransformOutputs)?;
    }
    if wrong.is_empty() {
        let spec = spec.clone();
        wrong.extend(run_for(who, CpuWork::Parse, usize::MAX, move || Pipeline::check(&spec)).await.err());
    }
    let checked = check_modules(engine, who, spec, &mut wrong).await?;
    if wrong.is_empty() { Ok(checked) } else { Err(ProcessorError::Document(wrong)) }
}

fn names_unknown_topic(engine: &EngineHandle, spec: &ProcessorSpec) -> bool {
    let topics = spec.sources.iter().map(|source| &source.topic).chain(spec.sinks()).chain(spec.late_topic());
    topics.chain(spec.rules_topics()).any(|topic| engine.topic(topic).is_none())
}

fn check_topics(
    engine: &EngineHandle,
    who: &Principal,
    spec: &ProcessorSpec,
    new_topics: &[TopicName],
    wrong: &mut WrongFields,
) {
    let mut named = BTreeSet::new();
    let sources = spec.sources.iter().enumerate();
    for (index, source) in sources.filter(|(_, source)| !is_between_stages(spec, &source.topic)) {
        let at = format!("/sources/{index}/topic");
        if source.topic.is_internal() {
            wrong.push((at, INTERNAL.to_owned()));
        } else if engine.topic(&source.topic).is_none() && !new_topics.contains(&source.topic) {
            wrong.push((at, format!("there is no topic {}", source.topic)));
        } else if !named.insert(&source.topic) {
            wrong.push((at, "the topic is named twice".to_owned()));
        }
    }
    if !new_topics.contains(&spec.sink) && !is_between_stages(spec, &spec.sink) {
        wrong.extend(unusable_output(engine, who, &spec.sink, &named).map(|detail| ("/sink/topic".to_owned(), detail)));
    }
    for (at, topic) in spec.output_fields() {
        if new_topics.contains(topic) && !named.contains(topic) {
            continue;
        }
        let unusable = unusable_output(engine, who, topic, &named);
        wrong.extend(unusable.map(|detail| (at, detail)));
    }
    let late = spec.late_topic().and_then(|late| match *late == spec.sink {
        true => Some("it is also the sink, so late records would be mixed with the rows".to_owned()),
        false => unusable_output(engine, who, late, &named),
    });
    wrong.extend(late.map(|detail| ("/late/topic".to_owned(), detail)));
    let letters = match &spec.on_error.then {
        Then::DeadLetter(Some(topic)) if named.contains(topic) => Some(CYCLE.to_owned()),
        Then::DeadLetter(Some(topic)) if topic.is_internal() => Some(INTERNAL.to_owned()),
        Then::DeadLetter(None) => {
            let mut names = spec.sources.iter().map(|source| dead_letter::topic_of(&source.topic));
            names.find_map(Result::err).map(|error| error.to_string())
        }
        Then::DeadLetter(Some(topic)) => why_mirrored(engine, who, topic),
        Then::Skip | Then::Pause => None,
    };
    wrong.extend(letters.map(|detail| ("/on_error/topic".to_owned(), detail)));
}

fn check_rules_topics(engine: &EngineHandle, spec: &ProcessorSpec, wrong: &mut WrongFields) {
    for (at, name) in rules_fields(spec) {
        let detail = match engine.topic(name) {
            _ if name.is_internal() => INTERNAL.to_owned(),
            // Its next records would wait for its own open transaction.
            _ if spec.outputs().contains(name) => {
                "the processor also writes it: write the rules in another processor".to_owned()
            }
            None => format!("there is no topic {name}"),
            Some(topic) if keeps_rules(&topic) => continue,
            Some(_) => format!("retention would delete the rules in {name}: set its cleanup.policy to compact alone"),
        };
        wrong.push((at, detail));
    }
}

/// The fields that name a rules topic, each with its JSON pointer.
fn rules_fields(spec: &ProcessorSpec) -> Vec<(String, &TopicName)> {
    let steps = all_steps(spec).into_iter();
    let of_steps = steps.filter_map(|(at, step)| Some((format!("{at}/transform/rules_topic"), step.rules_topic()?)));
    let of_stateful =
        spec.stateful().and_then(|stateful| Some(("/stateful/rules_topic".to_owned(), stateful.rules_topic.as_ref()?)));
    of_steps.chain(of_stateful).collect()
}

/// Why a processor that reads `sources` cannot write to this topic.
fn unusable_output(
    engine: &EngineHandle,
    who: &Principal,
    topic: &TopicName,
    sources: &BTreeSet<&TopicName>,
) -> Option<String> {
    if topic.is_internal() {
        Some(INTERNAL.to_owned())
    } else if engine.topic(topic).is_none()
        && engine.check_access(who, Operation::Describe, Resource::Topic(topic)).is_ok()
    {
        Some(format!("there is no topic {topic}"))
    } else {
        sources.contains(topic).then(|| CYCLE.to_owned()).or_else(|| why_mirrored(engine, who, topic))
    }
}

/// Why only a mirror writes this topic, if so. Without the permission, that denial is the error.
fn why_mirrored(engine: &EngineHandle, who: &Principal, topic: &TopicName) -> Option<String> {
    engine.check_access(who, Operation::Write, Resource::Topic(topic)).ok()?;
    engine.image().check_unmirrored(topic).err().map(|refusal| refusal.to_string())
}

async fn check_modules(
    engine: &EngineHandle,
    who: &Principal,
    spec: &ProcessorSpec,
    wrong: &mut WrongFields,
) -> Result<Vec<(ModuleRef, ModuleDigest)>, ProcessorError> {
    let mut checked = Vec::new();
    for (at, step) in all_steps(spec) {
        let Some((module, config)) = step.module() else { continue };
        let at = format!("{at}/{}", if matches!(step, ProcessorStep::Call { .. }) { "call" } else { "transform" });
        let usable = check_module::<dyn Transform>(engine, who, module, config, &at, wrong).await?;
        checked.extend(usable.map(|(_, digest)| (module.clone(), digest)));
    }
    if let Some(StatefulSpec { module, config, .. }) = spec.stateful() {
        let usable = check_module::<dyn Stateful>(engine, who, module, config, "/stateful", wrong).await?;
        checked.extend(usable.map(|(_, digest)| (module.clone(), digest)));
        return Ok(checked);
    }
    let Some(operator) = &spec.operator else { return Ok(checked) };
    let at = operator.kind.module_field();
    if let Some((module, config)) = operator.kind.module()
        && let Some((aggregator, digest)) = check_module(engine, who, module, config, at, wrong).await?
    {
        checked.push((module.clone(), digest));
        if operator.window.is_some_and(|window| matches!(window.shape, WindowShape::Session { .. })) {
            check_merge(engine, who, &aggregator, at, wrong).await?;
        }
        for (index, config) in further_configs(operator).iter().enumerate() {
            let at = format!("/aggregate/sql/further_calls/{index}");
            check_module::<dyn Aggregator>(engine, who, module, config, &at, wrong).await?;
        }
        let version = engine.load_module(module).await.map_err(ProcessorError::busy)?;
        if lacks_remove(engine, who, spec, &version).await? {
            wrong.push((format!("{at}/module"), format!("{NEEDS_REMOVE} {module}")));
        }
    }
    Ok(checked)
}

/// The lists of steps, each with its JSON pointer.
fn step_lists(spec: &ProcessorSpec) -> Vec<(String, &[ProcessorStep])> {
    let [left, right] = spec.join_steps();
    let mut lists: Vec<_> =
        spec.sql.inputs.iter().map(|input| (input.pointer() + "/steps", &input.steps[..])).collect();
    lists.extend(
        [("/join/left/steps", left), ("/join/right/steps", right), ("/steps", &spec.steps)]
            .map(|(at, steps)| (at.to_owned(), steps)),
    );
    lists.extend(spec.sql.after.iter().map(|after| ("/after/steps".to_owned(), &after.steps[..])));
    lists
}

/// All steps, each with its JSON pointer.
fn all_steps(spec: &ProcessorSpec) -> Vec<(String, &ProcessorStep)> {
    let mut all = Vec::new();
    for (at, steps) in step_lists(spec) {
        all.extend(steps.iter().enumerate().map(|(index, step)| (format!("{at}/{index}"), step)));
    }
    all
}

/// Checks that a module has the extension point and accepts the config. Returns none if it adds an error below `at`.
async fn check_module<E: FromModule + ?Sized>(
    engine: &EngineHandle,
    who: &Principal,
    module: &ModuleRef,
    config: &str,
    at: &str,
    wrong: &mut WrongFields,
) -> Result<Option<(Arc<Extension<E>>, ModuleDigest)>, ProcessorError> {
    if config.len() > limits::MODULE_CONFIG_BYTES_MAX {
        wrong.push((format!("{at}/config"), format!("a config has at most {} bytes", limits::MODULE_CONFIG_BYTES_MAX)));
        return Ok(None);
    }
    let extension = Arc::new(Extension::new(module.clone(), config));
    let (field, detail) = match engine.check_module(who, &extension, ModuleWork::Process).await {
        Ok(digest) => return Ok(Some((extension, digest))),
        Err(ModuleError::Closing) => return Err(ProcessorError::Closing),
        Err(ModuleError::Storage(error)) => return Err(ProcessorError::Storage(error)),
        Err(ModuleError::Cluster(error)) => return Err(error.into()),
        Err(ModuleError::NoHost) => return Err(ProcessorError::NoHost),
        Err(ModuleError::Busy(reason)) => return Err(ProcessorError::busy(reason)),
        Err(ModuleError::Config { error: error @ ModuleConfigError::World { .. }, .. }) => {
            ("module", error.to_string())
        }
        Err(ModuleError::Config { error, .. }) => ("config", error.to_string()),
        Err(error) => ("module", error.to_string()),
    };
    wrong.push((format!("{at}/{field}"), detail));
    Ok(None)
}

/// Checks that an aggregator can join two sessions.
async fn check_merge(
    engine: &EngineHandle,
    who: &Principal,
    aggregator: &Arc<Extension<dyn Aggregator>>,
    at: &str,
    wrong: &mut WrongFields,
) -> Result<(), ProcessorError> {
    let moment = engine.moment(None);
    let merges =
        engine.call_module(who, aggregator, ModuleWork::Process, move |module, _| supports_merge(module, moment));
    let detail = match merges.await {
        Ok(true) => return Ok(()),
        Ok(false) => NEEDS_MERGE.to_owned(),
        Err(ModuleCallError::Busy(busy)) => return Err(ProcessorError::busy(busy.reason)),
        Err(error) => format!("session windows need merge, which failed: {error}"),
    };
    wrong.push((format!("{at}/module"), detail));
    Ok(())
}

/// Checks the values that depend on nothing else.
fn check_values(spec: &ProcessorSpec) -> WrongFields {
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
        (spec.document.len() <= bytes_max, "", format!("a document has at most {bytes_max} bytes")),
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
