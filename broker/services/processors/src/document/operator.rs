//! Converts the operator of a document, with the fields beside it: groups, windows and time. Not here: the field of
//! each kind (`kinds`).

use levada_api::{EmitWord, GroupBy, JoinKindWord, ProcessorDocument, ProcessorWindow, SinkKeyWord};
use levada_metadata::{EmitSpec, OperatorSpec, SinkKey, WindowShape, WindowSpec};
use levada_model::limits::GRACE_MS_DEFAULT;

use crate::fields::{Errors, key_pointers, only};
use crate::kinds::join::is_of_streams;
use crate::kinds::plan::KindField;
use crate::kinds::{ONE_KIND_RULE, fields_of};

const NEEDS_AGGREGATE: &str = r#"it needs an aggregate, such as "aggregate":{"count":{}}"#;

/// The operator of a document; none if it has none, or if an error was added.
pub(super) fn operator(document: &ProcessorDocument, errors: &mut Errors) -> Option<OperatorSpec> {
    let fields = fields_of(document);
    check_combination(document, &fields, errors);
    if document.aggregate.is_some() && document.window.is_none() && document.sink.key == Some(SinkKeyWord::Window) {
        errors.push("/sink/key", "it needs a window");
    }
    let (_, field) = fields.first()?;
    let kind = field.convert(document, errors);
    Some(OperatorSpec {
        group_by: match &document.group_by {
            None | Some(GroupBy::Key(_)) => None,
            Some(GroupBy::Json(key)) => Some(key_pointers(key.clone())),
        },
        window: document.window.as_ref().and_then(|read| window(read, errors)),
        emit: match document.emit {
            None | Some(EmitWord::Changes) => EmitSpec::Changes,
            Some(EmitWord::Final) => EmitSpec::Final,
        },
        idle_ms: document.idle_ms,
        shared_time: document.shared_time.unwrap_or_else(|| has_waiting_rows(document)),
        has_default_grace: lacks_grace(document),
        state_bytes_max: document.aggregate.as_ref().and_then(|aggregate| aggregate.state_bytes_max),
        late: document.late.as_ref().and_then(|late| errors.topic("/late/topic", &late.topic)),
        sink_key: match document.sink.key {
            None | Some(SinkKeyWord::Window) => SinkKey::Window,
            Some(SinkKeyWord::Group) => SinkKey::Group,
        },
        kind: kind?,
    })
}

/// Whether rows appear only when stream time advances. Without shared time, those of a quiet key would wait for ever.
fn has_waiting_rows(document: &ProcessorDocument) -> bool {
    (document.emit == Some(EmitWord::Final) && document.window.is_some())
        || document.over.is_some()
        || document.join.as_ref().is_some_and(|join| is_of_streams(join) && join.kind != JoinKindWord::Inner)
}

/// Whether the operator can have a grace period in stream time, and the document states none.
fn lacks_grace(document: &ProcessorDocument) -> bool {
    document.window.as_ref().is_some_and(|window| window.grace_ms().is_none())
        || document.over.as_ref().is_some_and(|over| over.grace_ms.is_none())
        || document.join.as_ref().is_some_and(|join| is_of_streams(join) && join.grace_ms.is_none())
}

/// Checks that a document has at most one kind of state, and no field that needs another one.
fn check_combination(document: &ProcessorDocument, fields: &[(&str, &dyn KindField)], errors: &mut Errors) {
    for (pointer, _) in fields.iter().skip(1) {
        errors.push(*pointer, ONE_KIND_RULE);
    }
    if fields.iter().any(|(_, field)| field.companions().groups) {
        return check_source_names(document, errors);
    }
    for (index, source) in document.sources.iter().enumerate() {
        if source.name.is_some() {
            errors
                .push(format!("/sources/{index}/name"), r#"it needs a module, such as "stateful":{"module":"dedupe"}"#);
        }
        if source.group_by.is_some() {
            errors.push(format!("/sources/{index}/group_by"), NEEDS_AGGREGATE);
        }
    }
    let has_time = fields.iter().any(|(_, field)| field.companions().time);
    let dependent = [
        ("/group_by", document.group_by.is_some()),
        ("/window", document.window.is_some()),
        ("/emit", document.emit.is_some()),
        ("/idle_ms", document.idle_ms.is_some() && !has_time),
        ("/shared_time", document.shared_time == Some(true) && !has_time),
        ("/late", document.late.is_some() && !has_time),
        ("/sink/key", document.sink.key.is_some()),
    ];
    for (pointer, _) in dependent.into_iter().filter(|(_, is_present)| *is_present) {
        errors.push(pointer, NEEDS_AGGREGATE);
    }
}

/// Checks the names that sources have, and that no two sources share a name. A source without one has the name of its
/// topic.
fn check_source_names(document: &ProcessorDocument, errors: &mut Errors) {
    for (index, source) in document.sources.iter().enumerate() {
        let Some(name) = &source.name else { continue };
        let at = format!("/sources/{index}/name");
        errors.check_name(&at, name);
        let mut others = document.sources.iter().enumerate().filter(|(other, _)| *other != index);
        let duplicate = others.find(|(other, candidate)| match &candidate.name {
            Some(its_name) => its_name == name && *other < index,
            None => candidate.topic == *name,
        });
        if let Some((other, _)) = duplicate {
            errors.push(at, format!("source {other} has this name too: give each source its own name"));
        }
    }
}

fn window(read: &ProcessorWindow, errors: &mut Errors) -> Option<WindowSpec> {
    let shape = only([
        read.tumbling.map(|window| WindowShape::Tumbling { size_ms: window.size_ms }),
        read.hopping.map(|window| WindowShape::Hopping { size_ms: window.size_ms, advance_ms: window.advance_ms }),
        read.sliding.map(|window| WindowShape::Sliding { difference_ms: window.difference_ms }),
        read.session.map(|window| WindowShape::Session { gap_ms: window.gap_ms }),
    ]);
    let shape =
        errors.value_of("/window", shape.ok_or("expected exactly one of tumbling, hopping, sliding and session"))?;
    let default_ms = if read.sliding.is_some() { GRACE_MS_DEFAULT } else { 0 };
    Some(WindowSpec { shape, grace_ms: read.grace_ms().unwrap_or(default_ms), offset_ms: offset(read) })
}

/// The start of the first window after the start of 1970.
fn offset(read: &ProcessorWindow) -> u64 {
    let tumbling = read.tumbling.map(|window| (window.offset_ms, window.size_ms));
    match tumbling.or(read.hopping.map(|window| (window.offset_ms, window.advance_ms))) {
        Some((Some(offset_ms), advance_ms)) => offset_ms.rem_euclid(advance_ms.cast_signed()).cast_unsigned(),
        _ => 0,
    }
}
