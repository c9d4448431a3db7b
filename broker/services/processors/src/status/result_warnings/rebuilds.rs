//! What the readers of a result learn of rebuilds.

use levada_api::RowKindWord;
use levada_metadata::{Image, ProcessorSpec, SourcePosition};
use levada_model::{Offset, TopicName, Warning, WarningCode};

use crate::kinds::join::join_of;

/// The warning for a stream's look-up in a table whose history has rows from before a rebuild. The document began at
/// `starts`.
pub fn old_rows_warning(image: &Image, spec: &ProcessorSpec, starts: &[SourcePosition]) -> Option<Warning> {
    let table =
        spec.sources.iter().map(|source| &source.topic).filter(|topic| image.rebuilds_of(topic) > 0).find(|topic| {
            join_of(spec).is_some_and(|join| {
                join.right.topic == topic.as_str()
                    && join.right.row.kind == RowKindWord::Table
                    && join.left.row.kind != RowKindWord::Table
            })
        })?;
    let id = image.topics.get(table)?.id;
    let reads_old_rows = image.results.get(table)?.old_ends.iter().any(|(partition, end)| {
        SourcePosition::find(starts, id, *partition).map_or(Offset(0), |start| start.next) < *end
    });
    let cause = "a stream looks up rows in a rebuilt table, so its older records can get rows from before the rebuild: a \
         persistent query gets the new ones if you REBUILD that table";
    reads_old_rows.then(|| Warning::new(WarningCode::RebuiltLookup, cause))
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
