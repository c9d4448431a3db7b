//! What the readers of a result learn of rebuilds.

use levada_metadata::{Image, ProcessorSpec, SourcePosition};
use levada_model::{Offset, PartitionIndex, TopicName, Warning, WarningCode};

/// The warning for a stream's look-up in a table whose history has rows of an earlier definition. The document began at
/// `starts`.
pub fn old_rows_warning(image: &Image, spec: &ProcessorSpec, starts: &[SourcePosition]) -> Option<Warning> {
    let mut changed = spec.sources.iter().map(|source| &source.topic).filter(|table| {
        let Some((topic, result)) = image.topics.get(table).zip(image.results.get(table)) else { return false };
        result.has_old_rows
            || result.old_ends.iter().any(|(partition, end)| {
                let start = SourcePosition::find(starts, topic.id, *partition);
                start.map_or_else(|| image.history_start(table, *partition), |start| start.next) < *end
            })
    });
    let cause = "a stream looks up rows in a rebuilt table or a replaced view, so its older records can get rows from \
         before the rebuild or replacement: a persistent query gets the new ones if you REBUILD that table, or that view and \
         then the query";
    changed
        .any(|table| spec.looked_up_topics().contains(table))
        .then(|| Warning::new(WarningCode::RebuiltLookup, cause))
}

/// The warning for a stream's look-up in a mirrored table whose history begins at a migration. It is for queries that
/// read that history from its start: a persistent query stops at a migration, or has read the earlier rows.
pub fn migrated_rows_warning(image: &Image, spec: &ProcessorSpec) -> Option<Warning> {
    let is_migrated = |table: &TopicName| {
        image.mirror_of(table).is_some() && image.history_start(table, PartitionIndex(0)) > Offset(0)
    };
    let cause = "a stream looks up rows in a mirrored table whose history begins at its last migration, so older records get \
         the rows of that time: for the present rows, remove FOR SYSTEM_TIME AS OF, or write FOR CURRENT ROWS after the table";
    spec.looked_up_topics().iter().any(is_migrated).then(|| Warning::new(WarningCode::RebuiltLookup, cause))
}

/// The progress, while a rebuild computes the result in this topic.
pub(super) fn rebuild_progress(image: &Image, topic: &TopicName) -> Option<Warning> {
    let (rebuild, result) = image.running_rebuilds().find_map(|rebuild| Some((rebuild, rebuild.result(topic)?)))?;
    let name = &result.name;
    let effect = match rebuild.is_publishing() {
        true => format!("{name} is being rebuilt, and is getting its new rows"),
        false => format!("{name} is being rebuilt, and has its old rows until then: {} % done", rebuild.percent),
    };
    Some(Warning::new(WarningCode::Rebuilding, "").about(name, effect))
}
