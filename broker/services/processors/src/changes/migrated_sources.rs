//! Finds the stored queries that a migration of a mirrored table stops, so that a plan can rebuild them. Their texts
//! and plans do not always show it: a later migration can restore the columns.

use levada_engine::EngineHandle;
use levada_metadata::{Image, Migrations};
use levada_model::{GroupName, PartitionIndex, ProcessorName, TopicName};
use levada_threads::boxed;

use crate::definition::Definition;
use crate::migrations::{incompatible_ranges, migrations_for};
use crate::state::positions::Position;

/// A source in which a query has stopped at a committed migration, or will stop.
#[boxed]
pub async fn migrated_source(engine: &EngineHandle, image: &Image, query: &ProcessorName) -> Option<TopicName> {
    for name in image.stages(query) {
        let Some(stage) = Definition::find(image, &name) else { continue };
        let spec = &stage.image.spec;
        for table in spec.sources.iter().map(|source| &source.topic) {
            let Some(migrations) = migrations_for(image, spec, table) else { continue };
            let committed = Migrations { announced: None, ..Migrations::clone(migrations) };
            let Some(last) = incompatible_ranges(spec, &committed).pop() else { continue };
            // Without an answer of the coordinator, the first position decides.
            let positions = engine.positions(&GroupName::of_processor(&name)).await.unwrap_or_default();
            let position = Position::find(&positions, &stage, image.topics.get(table)?.id, PartitionIndex(0));
            if position.is_some_and(|position| position.next < last.offsets.end) {
                return Some(table.clone());
            }
        }
    }
    None
}
