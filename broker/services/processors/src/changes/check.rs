//! Checks of a processor's document. Not here: its permissions (`permissions`), its modules (`modules`), and the
//! values that depend on nothing else (`values`).

mod modules;
mod values;

use std::collections::BTreeSet;
use std::sync::Arc;

use levada_api::SinkRow;
use levada_engine::EngineHandle;
use levada_extension::ModuleDigest;
use levada_metadata::{Image, ProcessorImage, ProcessorSpec, ProcessorStep, Then};
use levada_model::{
    ModuleRef, Operation, Principal, ProcessorName, RecordPart, Resource, SchemaId, Subject, TopicName, dead_letter,
};
use levada_threads::{CpuWork, run_for};

use crate::document::permissions::is_between_stages;
use crate::error::ProcessorError;
use crate::fields::WrongFields;
use crate::parts::from_text;
use crate::status::double_counts::updates_warning;
use crate::steps::pipeline::Pipeline;
use crate::steps::rules::keeps_rules;
use modules::check_modules;
use values::check_values;

const INTERNAL: &str = "it is the broker's own topic";
const CYCLE: &str = "it is also a source, so the processor would read its own records again and again";
const OUTPUTS_ONLY_WITHOUT_STATE: &str = "only the main steps of a processor without state have outputs: run this step in such a processor, and read its sink";
const RULES_ONLY_FOR_PROCESSORS: &str =
    "only the modules of a processor have rules: run this step in a processor, and deliver the records of its sink";

/// Checks that a document is valid, and that everything in it exists. Returns the active versions of its modules. A dry
/// run needs no permission for the outputs, so they count as existing if `who` may not see them. So do `new_topics`,
/// which are created together with the processor.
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
    if wrong.is_empty() && spec.has_sql() && spec.view().is_none() {
        let spec = spec.clone();
        wrong.extend(run_for(who, CpuWork::Parse, usize::MAX, move || Pipeline::check(&spec)).await.err());
    }
    check_topics(engine, who, spec, new_topics, &mut wrong);
    check_rules_topics(engine, spec, new_topics, &mut wrong);
    check_sink_schemas(engine, who, spec, &mut wrong).await;
    let checked = check_modules(engine, who, spec, &mut wrong).await?;
    if wrong.is_empty() { Ok(checked) } else { Err(ProcessorError::Document(wrong)) }
}

/// Checks a definition of which only the steps are used.
pub(crate) async fn check_steps(
    engine: &EngineHandle,
    who: &Principal,
    spec: &ProcessorSpec,
) -> Result<Vec<(ModuleRef, ModuleDigest)>, ProcessorError> {
    let mut wrong = check_values(spec);
    wrong.extend(rules_fields(spec).into_iter().map(|(at, _)| (at, RULES_ONLY_FOR_PROCESSORS.to_owned())));
    wrong.extend(spec.output_fields().into_iter().map(|(at, _)| (at, OUTPUTS_ONLY_WITHOUT_STATE.to_owned())));
    if wrong.is_empty() {
        let spec = spec.clone();
        wrong.extend(run_for(who, CpuWork::Parse, usize::MAX, move || Pipeline::check(&spec)).await.err());
    }
    let checked = check_modules(engine, who, spec, &mut wrong).await?;
    if wrong.is_empty() { Ok(checked) } else { Err(ProcessorError::Document(wrong)) }
}

/// Checks that all nodes can read a definition.
pub(crate) fn check_upgrade(known: &Image, spec: &ProcessorSpec) -> Result<(), ProcessorError> {
    if spec.needs_upgrade() {
        known.nodes.require_upgrade("NULL as a group or a key, and the default grace period")?;
    }
    Ok(())
}

/// Checks that neither a new definition nor a reader of its sink takes each update of an aggregate for a new record.
pub(crate) fn check_updates(
    known: &Image,
    name: &ProcessorName,
    spec: &Arc<ProcessorSpec>,
) -> Result<(), ProcessorError> {
    let mut after = known.clone();
    let owner = Principal::anonymous();
    let processor = ProcessorImage { owner, version: 1, paused: false, paused_by_restore: false, spec: spec.clone() };
    after.processors.insert(name.clone(), Arc::new(processor));
    for (reader, processor) in after.processors.iter() {
        let was_wrong =
            |old: &Arc<ProcessorImage>| old.spec == processor.spec && updates_warning(known, &old.spec).is_some();
        if let Some(warning) = updates_warning(&after, &processor.spec)
            && !known.processors.get(reader).is_some_and(was_wrong)
        {
            return Err(if reader == name {
                ProcessorError::field("/aggregate", warning.cause)
            } else {
                ProcessorError::field(
                    "/sink/topic",
                    format!("another aggregate reads these rows, and {}", warning.cause),
                )
            });
        }
    }
    Ok(())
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
        false if new_topics.contains(late) && !named.contains(late) => None,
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

fn check_rules_topics(engine: &EngineHandle, spec: &ProcessorSpec, new_topics: &[TopicName], wrong: &mut WrongFields) {
    for (at, name) in rules_fields(spec) {
        let detail = match engine.topic(name) {
            _ if name.is_internal() => INTERNAL.to_owned(),
            // Its next records would wait for its own open transaction.
            _ if spec.outputs().contains(name) => {
                "the processor also writes it: write the rules in another processor".to_owned()
            }
            None if new_topics.contains(name) => continue,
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

/// Checks that the sink decodes the schemas of its row. A statement registers those of its query in the same command.
async fn check_sink_schemas(engine: &EngineHandle, who: &Principal, spec: &ProcessorSpec, wrong: &mut WrongFields) {
    let row = spec.sql.sink_row.as_deref().and_then(from_text::<SinkRow>).unwrap_or_default();
    let is_visible = engine.check_access(who, Operation::Describe, Resource::Topic(&spec.sink)).is_ok();
    if spec.sql.query.is_some() || row.schemas() == [None, None] || !is_visible {
        return;
    }
    // Without a quorum, the change fails later.
    let _ = engine.catch_up().await;
    let Some(sink) = engine.topic(&spec.sink) else { return };
    let decoder = engine.schemas().decoder(&spec.sink, sink.state().config.schema_decode);
    for (part, schema) in RecordPart::BOTH.into_iter().zip([row.key_schema, row.value_schema]) {
        let Some(id) = schema.map(|schema| SchemaId(schema.id)) else { continue };
        if !decoder.as_ref().is_some_and(|decoder| decoder.allows(part, id)) {
            let detail =
                format!("the sink does not decode the schema {id}: register it in {}", Subject::of(&spec.sink, part));
            wrong.push((format!("/sink/row/{part}_schema/id"), detail));
        }
    }
}
