//! The defaults of a definition that depend on what is stored. Not here: those that follow from the definition alone
//! (`document`).

use levada_engine::EngineHandle;
use levada_metadata::{Image, ProcessorSpec, SinkFormat};
use levada_model::{ProcessorName, RecordPart};

use crate::steps::sink_format::may_change_some_values;

/// The spec for a definition in JSON that is about to be stored under a name. The text that 0.4.0 has stored
/// keeps its meaning, unless a reset has discarded the state.
pub(super) fn spec_to_store(engine: &EngineHandle, name: &ProcessorName, spec: ProcessorSpec) -> ProcessorSpec {
    let image = engine.image();
    let is_reset = image.states.get(name).is_some_and(|state| state.is_empty);
    match image.processors.get(name).map(|old| &old.spec) {
        Some(old) if !old.keeps_null_keys && old.document == spec.document && !is_reset => ProcessorSpec::clone(old),
        // The readers of the sink expect the formats that it has.
        Some(old) if old.sink_format.is_none() && may_change_some_values(old) => spec,
        _ => with_one_format(engine, spec),
    }
}

/// Gives a definition that could mix formats the format JSON. A sink that requires a schema has one format anyway.
pub(crate) fn with_one_format(engine: &EngineHandle, spec: ProcessorSpec) -> ProcessorSpec {
    let requires_schema =
        |sink| engine.topic(sink).is_some_and(|sink| sink.state().config.schema_required.has(RecordPart::Value));
    if spec.sink_format.is_none() && may_change_some_values(&spec) && !spec.sinks().all(requires_schema) {
        return ProcessorSpec { sink_format: Some(SinkFormat::Json), ..spec };
    }
    spec
}

/// Whether a definition continues a state that lacks the group NULL. That group would then lack its earlier records.
pub(super) fn continues_without_null_group(known: &Image, name: &ProcessorName) -> bool {
    known.states.get(name).is_some_and(|state| !state.is_empty && !state.spec.keeps_null_keys)
}
