//! Converts the fields of a document that need state: groups, windows and aggregates, a join, a table, or a stateful module.

use levada_api::{EmitWord, GroupBy, ProcessorAggregate, ProcessorDocument, ProcessorWindow, SinkKeyWord};
use levada_metadata::{EmitSpec, OperatorKind, OperatorSpec, SinkKey, WindowShape, WindowSpec};

use super::fields::{Errors, config_text, key_pointers};
use super::sql::{join, sql_aggregate, to_text};
use super::stateful::{check_source_names, stateful};

const NEEDS_AGGREGATE: &str = r#"it needs an aggregate, such as "aggregate":{"count":{}}"#;

/// The operator of a document; none if it has none, or if an error was added.
pub(super) fn operator(document: &ProcessorDocument, errors: &mut Errors) -> Option<OperatorSpec> {
    check_combination(document, errors);
    if document.aggregate.is_some() && document.window.is_none() && document.sink.key == Some(SinkKeyWord::Window) {
        errors.push("/sink/key", "it needs a window");
    }
    let kind = match (&document.stateful, &document.aggregate, &document.join, &document.table) {
        (Some(read), ..) => stateful(document, read, errors),
        (_, Some(read), ..) => aggregate(read.clone(), errors),
        (.., Some(read), _) => Some(join(document, read, errors)),
        (.., Some(read)) => Some(OperatorKind::Table(to_text(read))),
        _ if let Some(read) = &document.rank => Some(OperatorKind::Rank(to_text(read))),
        _ if let Some(read) = &document.over => Some(OperatorKind::Over(to_text(read))),
        (None, None, None, None) => return None,
    };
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
        late: document.late.as_ref().and_then(|late| errors.topic("/late/topic", &late.topic)),
        sink_key: match document.sink.key {
            None | Some(SinkKeyWord::Window) => SinkKey::Window,
            Some(SinkKeyWord::Group) => SinkKey::Group,
        },
        kind: kind?,
    })
}

/// Checks that a document has at most one kind of state, and no field that needs another one.
fn check_combination(document: &ProcessorDocument, errors: &mut Errors) {
    let has_aggregate = document.aggregate.is_some();
    let has_join = document.join.is_some();
    let has_stateful = document.stateful.is_some();
    let kinds = [
        ("/stateful", has_stateful),
        ("/aggregate", has_aggregate),
        ("/join", has_join),
        ("/table", document.table.is_some()),
        ("/rank", document.rank.is_some()),
        ("/over", document.over.is_some()),
    ];
    for (pointer, _) in kinds.into_iter().filter(|(_, is_present)| *is_present).skip(1) {
        errors.push(pointer, "a document has at most one of aggregate, join, table, rank, over and stateful");
    }
    if has_aggregate || has_stateful {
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
    let has_time = has_join || document.over.is_some();
    let dependent = [
        ("/group_by", document.group_by.is_some()),
        ("/window", document.window.is_some()),
        ("/emit", document.emit.is_some()),
        ("/idle_ms", document.idle_ms.is_some() && !has_time),
        ("/late", document.late.is_some() && !has_time),
        ("/sink/key", document.sink.key.is_some()),
    ];
    for (pointer, _) in dependent.into_iter().filter(|(_, is_present)| *is_present) {
        errors.push(pointer, NEEDS_AGGREGATE);
    }
}

fn window(read: &ProcessorWindow, errors: &mut Errors) -> Option<WindowSpec> {
    let window = only([
        read.tumbling.map(|it| (WindowShape::Tumbling { size_ms: it.size_ms }, it.grace_ms)),
        read.hopping.map(|it| (WindowShape::Hopping { size_ms: it.size_ms, advance_ms: it.advance_ms }, it.grace_ms)),
        read.sliding.map(|it| (WindowShape::Sliding { difference_ms: it.difference_ms }, it.grace_ms)),
        read.session.map(|it| (WindowShape::Session { gap_ms: it.gap_ms }, it.grace_ms)),
    ]);
    let window = window.ok_or("expected exactly one of tumbling, hopping, sliding and session");
    errors.value_of("/window", window).map(|(shape, grace_ms)| WindowSpec { shape, grace_ms, offset_ms: offset(read) })
}

/// The start of the first window after the start of 1970.
fn offset(read: &ProcessorWindow) -> u64 {
    let tumbling = read.tumbling.map(|it| (it.offset_ms, it.size_ms));
    match tumbling.or(read.hopping.map(|it| (it.offset_ms, it.advance_ms))) {
        Some((Some(offset_ms), advance_ms)) => offset_ms.rem_euclid(advance_ms.cast_signed()).cast_unsigned(),
        _ => 0,
    }
}

fn aggregate(read: ProcessorAggregate, errors: &mut Errors) -> Option<OperatorKind> {
    if read.config.is_some() && read.module.is_none() {
        errors.push("/aggregate/config", "only a module has a config");
    }
    let module = match &read.module {
        Some(module) => Some(errors.module("/aggregate/module", module)?),
        None => None,
    };
    let aggregate = only([
        read.count.map(|_| OperatorKind::Count),
        read.sum.map(|field| OperatorKind::Sum(field.json)),
        read.min.map(|field| OperatorKind::Min(field.json)),
        read.max.map(|field| OperatorKind::Max(field.json)),
        read.avg.map(|field| OperatorKind::Avg(field.json)),
        read.sql.map(|sql| sql_aggregate(&sql, errors)),
        module.map(|module| OperatorKind::Module { module, config: config_text(read.config.as_deref()) }),
    ]);
    errors.value_of("/aggregate", aggregate.ok_or("expected exactly one of count, sum, min, max, avg, sql and module"))
}

/// The choice that is present, if exactly one is.
fn only<T, const N: usize>(choices: [Option<T>; N]) -> Option<T> {
    let mut present = choices.into_iter().flatten();
    present.next().filter(|_| present.next().is_none())
}
