//! What a repartition task does for a stream that looks up a table: it waits for the table's mirror, and tells the
//! operator tasks which versions were lost before it began. Not here: the join (`levada_streams`).

use std::sync::Weak;
use std::time::Duration;

use levada_engine::refresh_marks;
use levada_metadata::{Image, StateLayout};
use levada_model::{Offset, ProcessorName, TopicName};
use levada_streams::LostVersions;

use super::RepartitionTask;
use crate::operator::OperatorPlan;
use crate::operator::lost_versions::lost_versions;
use crate::registry::processors::Processors;
use crate::steps::outcome::TaskNotice;
use crate::task_error::Halt;
use crate::tasks::task::source::Source;
use crate::tasks::task::{Iteration, Task};

/// The time after which the task reports the mirror for which it waits.
const MIRROR_WAIT_MAX: Duration = Duration::from_secs(2);

impl RepartitionTask {
    /// The offset that a source must reach in this round, if it is a table that precedes the stream.
    pub(super) fn table_end(&self, source: usize) -> Option<Offset> {
        if self.is_table[source] { Some(self.table_ends.as_ref()?[source]) } else { None }
    }

    /// Call it when the sources have their committed counts. After the first record, compaction waits for the task.
    pub(super) async fn tell_lost_versions(&self, task: &mut Task, processors: &Processors) -> Result<(), Halt> {
        let Some(join) = self.operator_plan.stream_table() else { return Ok(()) };
        let definition = task.plan.definition.clone();
        if task.sources.iter().any(|source| source.total_counts().records_in > 0) {
            return Ok(());
        }
        let image = processors.engine.image();
        let tables = join.right.topics().filter_map(|table| TopicName::new(table).ok());
        let origins: Vec<_> = tables.flat_map(|table| origins_of(&image, &definition.name, &table)).collect();
        for topic in origins.iter().filter_map(|name| definition.topic(&processors.engine, name)) {
            let state = topic.state_full();
            refresh_marks(state.partitions()).await.map_err(|error| Halt::Backoff(error.to_string()))?;
            let all = state.partitions().filter_map(|partition| lost_versions(partition, processors.engine.now()));
            if let Some(lost) = all.reduce(LostVersions::union) {
                self.tell_all(task, processors, TaskNotice::LostVersions(lost)).await?;
            }
        }
        Ok(())
    }

    /// Waits until the mirrored tables have what their databases had committed before the stream's records of this
    /// round. Returns the result of the iteration if the task must commit first.
    pub(super) async fn wait_for_mirrors(
        &self,
        task: &Task,
        processors: &Processors,
    ) -> Result<Option<Iteration>, Halt> {
        let image = processors.engine.image();
        let mirrored = image.mirrors.values().flat_map(|mirror| mirror.tables.keys());
        let looked_up = mirrored.filter(|table| image.looks_up(&task.plan.spec, &|topic| topic == *table));
        let tables: Vec<_> = looked_up.cloned().collect();
        let mut streams = task.sources.iter().enumerate().filter(|(index, _)| !self.is_table[*index]);
        if tables.is_empty() || streams.all(|(index, stream)| stream.position.next >= self.rounds.bounds(index).end) {
            return Ok(None);
        }
        if task.session.has_work() {
            return Ok(Some(Iteration::Commit));
        }
        let waited = task.plan.until_stopped(async {
            let queries = processors.queries.wait_for(|queries| queries.as_ref().and_then(Weak::upgrade)).await;
            queries.wait_for_mirrors(&tables, MIRROR_WAIT_MAX).await
        });
        match waited.await {
            None => Ok(Some(Iteration::Done)),
            Some(None) => Ok(None),
            Some(Some(mirror)) => Err(Halt::Backoff(format!(
                "mirror {mirror} is paused, is behind or cannot reach its database, and this join needs its rows first"
            ))),
        }
    }
}

/// Whether a source is the table of a stream-table join. A topic that has both sides has one position.
pub(super) fn is_only_table(operator_plan: &OperatorPlan, source: &Source) -> bool {
    let name = source.topic.name().as_str();
    operator_plan.stream_table().is_some_and(|join| {
        join.right.topics().any(|table| table == name) && join.left.topics().all(|stream| stream != name)
    })
}

/// The topics from which the earlier stages of a query compute what a stage reads, or else that source itself.
fn origins_of(image: &Image, reader: &ProcessorName, source: &TopicName) -> Vec<TopicName> {
    if !StateLayout::is_rows(source) {
        return vec![source.clone()];
    }
    let mut origins = Vec::new();
    for writer in image.writers_for(reader).into_iter().filter(|writer| image.processors[*writer].spec.has_sink(source))
    {
        let sources = &image.processors[writer].spec.sources;
        origins.extend(sources.iter().flat_map(|earlier| origins_of(image, writer, &earlier.topic)));
    }
    origins
}
