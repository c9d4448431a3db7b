//! Checks that the fields of a join, a table, an SQL aggregate or a sink's row fit together. Not here: their expressions, which are checked by
//! compiling them.

use levada_api::{JoinKindWord, ProcessorJoin, ProcessorOver, ProcessorRow, RowKindWord, SinkRow, SqlAggregate};
use levada_engine::EngineHandle;
use levada_metadata::{OperatorKind, OperatorSpec, ProcessorSpec};
use levada_model::limits::JSON_INTEGER_MAX;
use levada_model::{Operation, Principal, RecordPart, Resource, SchemaId, Subject};
use levada_sql::limits::SQL_JOIN_DELAY_MS_MAX;

use super::{OLDER_NODE, WrongFields, check_ms};
use crate::document::from_text;

/// Whether a rule is broken, the field, and the rule.
type Rule = (bool, &'static str, &'static str);

/// Rejects `decodes_payload`, for a cluster in which a node does not know it.
pub(super) fn reject_payloads(spec: &ProcessorSpec, wrong: &mut WrongFields) {
    let row = spec.sql.row.as_deref().and_then(from_text::<ProcessorRow>);
    check_rules(&[(row.is_some_and(|row| row.decodes_payload), "/row/decodes_payload", OLDER_NODE)], wrong);
    if let Some(OperatorSpec { kind: OperatorKind::Join { text, .. }, .. }) = &spec.operator
        && let Some(ProcessorJoin { left, right, .. }) = from_text(text)
    {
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

pub(super) fn check_operator(spec: &ProcessorSpec, operator: &OperatorSpec, wrong: &mut WrongFields) {
    match &operator.kind {
        OperatorKind::Join { text, .. } => {
            if let Some(join) = from_text(text) {
                check_join(&join, operator, wrong);
            }
        }
        OperatorKind::Table(_) => {
            let row = spec.sql.row.as_deref().and_then(from_text::<ProcessorRow>);
            let is_table = row.is_some_and(|row| row.kind == RowKindWord::Table);
            check_rules(&[(!is_table, "/table", r#"it needs "row":{"kind":"table"}"#)], wrong);
        }
        OperatorKind::Over(text) => {
            let grace_ms = from_text::<ProcessorOver>(text).map_or(0, |over| over.grace_ms);
            check_ms("/over/grace_ms", grace_ms, 0..=JSON_INTEGER_MAX, wrong);
        }
        OperatorKind::Sql { text, .. } => {
            let subtracts = from_text::<SqlAggregate>(text).is_some_and(|sql| sql.subtract);
            let is_broken = subtracts && operator.window.is_some();
            check_rules(&[(is_broken, "/window", "an aggregate over a table has no windows")], wrong);
        }
        _ => {}
    }
}

fn check_join(join: &ProcessorJoin, operator: &OperatorSpec, wrong: &mut WrongFields) {
    let [is_left_table, is_right_table] = [&join.left, &join.right].map(|side| side.row.kind == RowKindWord::Table);
    if is_left_table && !is_right_table {
        return check_rules(&[(true, "/join/left/row/kind", "a stream that joins a table is the left side")], wrong);
    }
    let is_look_up = is_right_table && join.left.on.is_some();
    let keeps_right = matches!(join.kind, JoinKindWord::Right | JoinKindWord::Full);
    let only_streams = "only a join of two streams has it";
    let needs_key = "a stream needs the expressions of its join key";
    let needs_bound = "a join of two streams needs it, so that old rows leave the state";
    let rules = [
        (!is_left_table && join.left.on.is_none(), "/join/left/on", needs_key),
        (!is_right_table && join.right.on.is_none(), "/join/right/on", needs_key),
        (is_right_table && join.right.on.is_some(), "/join/right/on", "the right table joins on its own key"),
        (is_look_up && keeps_right, "/join/kind", "expected inner or left, since the left rows look up the right ones"),
        (!is_right_table && join.before_ms.is_none(), "/join/before_ms", needs_bound),
        (!is_right_table && join.after_ms.is_none(), "/join/after_ms", needs_bound),
        (is_right_table && join.before_ms.is_some(), "/join/before_ms", only_streams),
        (is_right_table && join.after_ms.is_some(), "/join/after_ms", only_streams),
        (is_right_table && operator.idle_ms.is_some(), "/idle_ms", only_streams),
        (is_right_table && operator.late.is_some(), "/late", only_streams),
        (
            join.keeps_left_time && !join.is_foreign_key(),
            "/join/keeps_left_time",
            "only a join on a foreign key has it",
        ),
        (is_left_table && join.grace_ms.is_some(), "/join/grace_ms", "a join of two tables has no grace period"),
        (
            is_left_table == is_right_table && join.history_ms.is_some(),
            "/join/history_ms",
            "only a join of a stream and a table has it",
        ),
    ];
    check_rules(&rules, wrong);
    let grace_ms_max = if is_right_table { SQL_JOIN_DELAY_MS_MAX } else { JSON_INTEGER_MAX };
    for (at, ms, ms_max) in [
        ("/join/before_ms", join.before_ms, JSON_INTEGER_MAX),
        ("/join/after_ms", join.after_ms, JSON_INTEGER_MAX),
        ("/join/grace_ms", join.grace_ms, grace_ms_max),
        ("/join/history_ms", join.history_ms, JSON_INTEGER_MAX),
    ] {
        check_ms(at, ms.unwrap_or(0), 0..=ms_max, wrong);
    }
}

fn check_rules(rules: &[Rule], wrong: &mut WrongFields) {
    let broken = rules.iter().filter(|(is_broken, ..)| *is_broken);
    wrong.extend(broken.map(|(_, at, rule)| ((*at).to_owned(), (*rule).to_owned())));
}
