//! Checks the row of a document's sink against the registry. Not here: the fields of an operator (`kinds`), and
//! expressions, which are checked by compiling them.

use levada_api::SinkRow;
use levada_engine::EngineHandle;
use levada_metadata::ProcessorSpec;
use levada_model::{Operation, Principal, RecordPart, Resource, SchemaId, Subject};

use crate::fields::WrongFields;
use crate::parts::from_text;

/// Checks that the sink decodes the schemas of its row. A statement registers those of its query in the same command.
pub(super) async fn check_sink_schemas(
    engine: &EngineHandle,
    who: &Principal,
    spec: &ProcessorSpec,
    wrong: &mut WrongFields,
) {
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
