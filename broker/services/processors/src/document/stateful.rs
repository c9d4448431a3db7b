//! Converts the field `stateful` of a document, and checks the names that its module uses for sources and outputs.

use levada_api::strict::pointer_token;
use levada_api::{ClockWord, ProcessorDocument, ProcessorStateful};
use levada_metadata::{Clock, OperatorKind, StatefulSpec};
use levada_model::TopicName;

use super::fields::{Errors, config_text};

/// The stateful module of a document; none if its name is invalid.
pub(super) fn stateful(
    document: &ProcessorDocument,
    read: &ProcessorStateful,
    errors: &mut Errors,
) -> Option<OperatorKind> {
    check_combination(document, read, errors);
    let module = errors.module("/stateful/module", &read.module);
    let mut outputs = Vec::new();
    for (name, output) in &read.outputs {
        let at = format!("/stateful/outputs/{}", pointer_token(name));
        check_name(&at, name, errors);
        outputs.extend(errors.topic(&format!("{at}/topic"), &output.topic).map(|topic| (name.clone(), topic)));
    }
    Some(OperatorKind::Stateful(StatefulSpec {
        module: module?,
        config: config_text(read.config.as_deref()),
        clock: match read.clock {
            ClockWord::Event => Clock::Event,
            ClockWord::Wall => Clock::Wall,
        },
        grace_ms: read.grace_ms,
        ttl_ms: read.ttl_ms,
        outputs,
    }))
}

/// Checks the names that sources have, and that no two sources share a name. A source without one has the name of its topic.
pub(super) fn check_source_names(document: &ProcessorDocument, errors: &mut Errors) {
    for (index, source) in document.sources.iter().enumerate() {
        let Some(name) = &source.name else { continue };
        let at = format!("/sources/{index}/name");
        check_name(&at, name, errors);
        let mut others = document.sources.iter().enumerate().filter(|(other, _)| *other != index);
        let twin = others.find(|(other, it)| match &it.name {
            Some(its_name) => its_name == name && *other < index,
            None => it.topic == *name,
        });
        if let Some((other, _)) = twin {
            errors.push(at, format!("source {other} has this name too: give each source its own name"));
        }
    }
}

/// The name of a source is its topic by default, so all names follow the rule for topics.
fn check_name(at: &str, name: &str, errors: &mut Errors) {
    if TopicName::new(name).is_err() {
        errors.push(at, "expected a name as for a topic: 1 to 249 characters of A-Z, a-z, 0-9, '.', '_' and '-'");
    }
}

/// Rejects the fields that would have no effect.
fn check_combination(document: &ProcessorDocument, read: &ProcessorStateful, errors: &mut Errors) {
    let is_wall = read.clock == ClockWord::Wall;
    let excluded = [
        ("/window", document.window.is_some(), "a stateful module has timers instead of windows"),
        ("/emit", document.emit.is_some(), "a stateful module decides when it writes records"),
        ("/late", document.late.is_some(), "no record is late for a stateful module"),
        ("/idle_ms", document.idle_ms.is_some() && is_wall, "the wall clock also moves without records"),
        ("/sink/key", document.sink.key.is_some(), "a stateful module sets the keys of its records"),
        ("/sink/row", document.sink.row.is_some(), "a stateful module sets the values of its records"),
    ];
    for (pointer, _, reason) in excluded.into_iter().filter(|(_, is_present, _)| *is_present) {
        errors.push(pointer, format!("{reason}: remove this field"));
    }
}
