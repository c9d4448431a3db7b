//! Finds a writer of topics that has input and makes no progress, whatever its state is. A task that waits, or that
//! starts again and again, counts as running. Not here: the wait for writers before a query (`writers`).

use std::collections::BTreeMap;
use std::time::Duration;

use levada_api::ProcessorTask;
use levada_model::{ProcessorName, TopicName};
use tokio::time::Instant;

use super::writers::{WriterLag, WriterWait, with_earlier};
use crate::registry::processors::Processors;
use crate::types::ProcessorState;

/// The time without progress after which a writer is asked to commit its deferred positions.
const SUSPECT_AFTER: Duration = Duration::from_secs(3);
/// The time without progress after which a writer's readers are warned. A failover usually takes less.
const STALLED_AFTER: Duration = Duration::from_secs(5);

/// What the earlier checks of some topics have seen.
#[derive(Default)]
pub struct StallWatch {
    /// The time since which each task that has input has been at its position.
    waiting_since: BTreeMap<(ProcessorName, Option<TaskPosition>), Instant>,
}

/// A topic, a partition, and the position of a task there.
type TaskPosition = (String, u32, u64);

impl Processors {
    /// The first writer of topics that has records to process, and is stopped or has not moved since earlier calls.
    pub(crate) async fn find_stalled_writer(&self, topics: &[TopicName], watch: &mut StallWatch) -> Option<WriterLag> {
        let image = self.engine.image();
        let earlier = std::mem::take(&mut watch.waiting_since);
        let mut stalled = None;
        for name in with_earlier(&image, topics.iter().flat_map(|topic| image.writers_of(topic))).into_iter().rev() {
            let Ok(writer) = self.definition(&name) else { continue };
            let progress = self.progress_of(&writer).await.ok();
            let mut longest_wait = Duration::ZERO;
            for task in tasks_with_input(progress.as_ref().map_or(&[], |progress| &progress.tasks)) {
                let key = (name.clone(), task);
                let since = earlier.get(&key).copied().unwrap_or_else(Instant::now);
                longest_wait = longest_wait.max(since.elapsed());
                watch.waiting_since.insert(key, since);
            }
            if stalled.is_none()
                && (progress.is_some_and(|progress| progress.state != ProcessorState::Running)
                    || longest_wait >= SUSPECT_AFTER)
                && let Some(lag) = WriterWait::of(vec![name.clone()]).check(self).await
            {
                if lag.is_stopped {
                    stalled = Some(lag);
                } else if longest_wait >= STALLED_AFTER {
                    stalled = Some(WriterLag::behind(&name));
                }
            }
        }
        stalled
    }
}

/// A processor that cannot report its tasks may have input, and counts as one task without a position.
fn tasks_with_input(tasks: &[ProcessorTask]) -> Vec<Option<TaskPosition>> {
    if tasks.is_empty() {
        return vec![None];
    }
    let behind = tasks.iter().filter(|task| task.lag > 0);
    behind.map(|task| Some((task.topic.clone(), task.partition, task.position))).collect()
}
