//! What cannot change while a rebuild runs: its end would undo the change, or give a new query both the old and the new
//! rows.

use levada_metadata::{Command, Image, ProcessorSpec, Rebuild, RebuildChange, ResultUpdate};
use levada_model::{ModuleName, ProcessorName, TopicName};

use crate::catalog::calls_function;
use crate::error::ProcessorError;

/// Checks that no rebuild is in the way of a command. The error names only what the command names.
pub(crate) fn check_rebuilds(image: &Image, command: &Command) -> Result<(), ProcessorError> {
    for rebuild in image.running_rebuilds() {
        if let Some(name) = find_conflict(image, rebuild, command) {
            let other_way = if rebuild.is_publishing() { "" } else { ", or use CANCEL REBUILD" };
            return Err(ProcessorError::Rebuild(format!(
                "{name} is part of a running rebuild, which SHOW QUERIES shows: wait for its end{other_way}"
            )));
        }
    }
    Ok(())
}

fn find_conflict<'a>(image: &Image, rebuild: &Rebuild, command: &'a Command) -> Option<&'a str> {
    match command {
        Command::All(all) => all.iter().find_map(|command| find_conflict(image, rebuild, command)),
        Command::PauseProcessor { name, .. } if rebuild.is_publishing() || image.is_shadow(name) => {
            own_processor(rebuild, name)
        }
        Command::ResetPositions { name, with, .. } => {
            own_processor(rebuild, name).or_else(|| find_conflict(image, rebuild, with.as_deref()?))
        }
        Command::DeleteProcessor { name, .. } | Command::SetProcessorOwner { name, .. } => own_processor(rebuild, name),
        Command::PutProcessor { name, spec, .. } if spec.sql.query.is_none() => {
            own_processor(rebuild, name).or_else(|| newly_read_stream(image, rebuild, name, spec))
        }
        // It follows the rebuild of a source.
        Command::PutProcessor { name, spec, .. } if spec.view().is_some() => {
            own_processor(rebuild, name).or_else(|| rebuild.result(&spec.sink).and(Some(spec.sink.as_str())))
        }
        Command::PutProcessor { name, spec, .. } => own_processor(rebuild, name).or_else(|| used_result(rebuild, spec)),
        Command::Declare { name, declaration } if image.declarations.get(name) != declaration.as_ref() => {
            uses_name(image, rebuild, name).then_some(name.as_str())
        }
        Command::DeclareFunction { name, declaration } if image.functions.get(name) != declaration.as_ref() => {
            uses_function(image, rebuild, name).then_some(name.as_str())
        }
        Command::MarkResult { topic, update: ResultUpdate::Outdated(_) } => {
            rebuild.result(topic).and(Some("a query that uses it"))
        }
        Command::Rebuild { change: RebuildChange::Begin { rebuild: new, shadows }, .. } => {
            let of_old = rebuild.shadows().find_map(|shadow| {
                new.results.iter().find(|result| image.processors[shadow].spec.source(&result.topic).is_some())
            });
            of_old
                .map(|result| result.name.as_str())
                .or_else(|| new.processors().find_map(|name| own_processor(rebuild, name)))
                .or_else(|| shadows.iter().find_map(|shadow| used_result(rebuild, &shadow.processor.spec)))
        }
        _ => None,
    }
}

fn own_processor<'a>(rebuild: &Rebuild, name: &'a ProcessorName) -> Option<&'a str> {
    rebuild.processors().chain(rebuild.shadows()).any(|own| own == name).then_some(name.as_str())
}

/// A result of the rebuild that a document reads or writes.
fn used_result<'a>(rebuild: &Rebuild, spec: &'a ProcessorSpec) -> Option<&'a str> {
    let mut topics = spec.sources.iter().map(|source| &source.topic).chain(spec.sinks());
    topics.find(|topic| rebuild.result(topic).is_some()).map(TopicName::as_str)
}

/// A stream of the rebuild that a processor begins to read. The rebuild has marked only the sinks of the earlier
/// readers.
fn newly_read_stream<'a>(
    image: &Image,
    rebuild: &Rebuild,
    name: &ProcessorName,
    spec: &'a ProcessorSpec,
) -> Option<&'a str> {
    let old = image.processors.get(name);
    let mut sources = spec.sources.iter().map(|source| &source.topic);
    let stream = sources.find(|topic| {
        rebuild.result(topic).is_some_and(|result| !result.is_table)
            && old.is_none_or(|old| old.spec.source(topic).is_none())
    });
    stream.map(TopicName::as_str)
}

/// Whether the rebuild declares a function, or calls it.
fn uses_function(image: &Image, rebuild: &Rebuild, name: &ModuleName) -> bool {
    rebuild.shadows().any(|shadow| calls_function(image, &image.processors[shadow].spec, name))
        || rebuild
            .declarations
            .iter()
            .any(|command| matches!(command, Command::DeclareFunction { name: own, .. } if own == name))
}

/// Whether the rebuild reads, writes or declares a stream, a table or a view.
fn uses_name(image: &Image, rebuild: &Rebuild, name: &TopicName) -> bool {
    let mut queries = rebuild.shadows().filter_map(|shadow| image.processors[shadow].spec.sql.query.as_ref());
    queries.any(|query| query.writes == *name || query.reads.contains(name))
        || rebuild
            .declarations
            .iter()
            .any(|command| matches!(command, Command::Declare { name: own, .. } if own == name))
}
