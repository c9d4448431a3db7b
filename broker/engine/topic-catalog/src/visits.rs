//! Which topics a task visits that runs every second: those in use, and the others in turns. So its cost does not grow
//! with the number of idle topics, and it still finds each change.

use std::sync::Arc;

use levada_model::{TopicName, limits, ordered};

use crate::{Catalog, Topic};

/// The position of one task among the topics.
#[derive(Default)]
pub struct Visits {
    /// The topic that was visited last, or `None` if the first one is next.
    last: Option<TopicName>,
    /// The partitions that earlier rounds had above their limit, because topics are visited as a whole.
    ahead: usize,
}

impl Visits {
    /// The topics to visit now, each once, by name.
    pub fn next(&mut self, catalog: &Catalog) -> Vec<Arc<Topic>> {
        let all = catalog.topics();
        let active = catalog.routes.directory.counters().active_topics.end_round();
        let mut topics: Vec<_> = active.into_iter().filter_map(|id| all.by_id(id)).cloned().collect();
        let mut later = all.after(self.last.as_ref()).peekable();
        let mut last = None;
        while let Some(topic) = later.next_if(|_| self.ahead < limits::IDLE_PARTITIONS_VISITED_MAX) {
            self.ahead += topic.state().partitions.len();
            last = Some(topic.name().clone());
            topics.push(topic.clone());
        }
        let is_last = later.peek().is_none();
        drop(later);
        self.last = if is_last { None } else { last.or(self.last.take()) };
        self.ahead = self.ahead.saturating_sub(limits::IDLE_PARTITIONS_VISITED_MAX);
        ordered::sort_by(&mut topics, |a, b| a.name().cmp(b.name()));
        topics.dedup_by_key(|topic| topic.id());
        topics
    }

    /// Whether the last topic has been visited, so that the first one is next.
    pub fn is_at_start(&self) -> bool {
        self.last.is_none()
    }
}
