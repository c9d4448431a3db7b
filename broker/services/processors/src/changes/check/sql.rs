//! Checks the rows of a document against the cluster: what its nodes know, and the schemas of the sink. Not here: the fields of an
//! operator (`kinds`), and expressions, which are checked by compiling them.

use levada_api::{ProcessorJoin, ProcessorRow, SinkRow};
use levada_engine::EngineHandle;
use levada_metadata::ProcessorSpec;
use levada_model::{Operation, Principal, RecordPart, Resource, SchemaId, Subject};

use super::OLDER_NODE;
use crate::fields::{WrongFields, check_rules};
use crate::kinds::join::join_of;
use crate::parts::from_text;

/// Rejects `decodes_payload`, for a cluster in which a node does not know it.
pub(super) fn reject_payloads(spec: &ProcessorSpec, wrong: &mut WrongFields) {
    let row = spec.sql.row.as_deref().and_then(from_text::<ProcessorRow>);
    check_rules(&[(row.is_some_and(|row| row.decodes_payload), "/row/decodes_payload", OLDER_NODE)], wrong);
    if let Some(ProcessorJoin { left, right, .. }) = join_of(spec) {
        let left = (left.row.decodes_payload, "/join/left/row/decodes_payload", OLDER_NODE);
        check_rules(&[left, (right.row.decodes_payload, "/join/right/row/decodes_payload", OLDER_NODE)], wrong);
    }
}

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
