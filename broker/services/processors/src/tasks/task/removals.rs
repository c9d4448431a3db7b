//! Stops a task that compaction has overtaken: records of a table are gone that the task needs and has not read. Not
//! here: how compaction usually waits for the task (`read_positions`).

use super::Task;
use crate::document::SourceUse;
use crate::registry::processors::Processors;
use crate::task_error::Halt;

impl Task {
    /// Call it after each read. What was gone before the task's first record deletes no row that the task has.
    pub(super) fn check_removals(&mut self, processors: &Processors, source: usize) -> Result<(), Halt> {
        let source = &mut self.sources[source];
        if source.source_use == SourceUse::Records {
            return Ok(());
        }
        let removal = source.partition.removal();
        if removal.end <= source.position.next && source.has_removed_end {
            return Ok(());
        }
        let counts = source.total_counts();
        source.has_removed_end = counts.removed_end.is_some();
        // A task of 0.4.0 has not noted what was gone at its start.
        if counts.records_in == 0 || !source.has_removed_end {
            source.counts.removed_end = Some(removal.end);
        }
        let topic = source.topic.name();
        let lost = if removal.end <= source.position.next {
            return Ok(());
        } else if counts.records_in == 0 {
            source.counts.tombstones_end = Some(removal.tombstones_end);
            return Ok(());
        } else if removal.tombstones_end > source.position.next && counts.tombstones_end < Some(removal.tombstones_end)
        {
            "tombstones"
        } else if counts.removed_end.is_some_and(|end| end < removal.end)
            && processors.engine.image().needs_versions(&self.plan.definition.name, topic)
        {
            "versions of rows"
        } else {
            return Ok(());
        };
        let remedy = match &self.plan.spec.sql.query {
            Some(query) => format!("run REBUILD {}", query.writes),
            None => "reset the processor, which is what REBUILD does for a query".to_owned(),
        };
        Err(Halt::failed(format!(
            "compaction has removed {lost} from {topic} partition {} before the processor could read them, so its \
             result would be wrong: {remedy}",
            source.partition.index()
        )))
    }
}
