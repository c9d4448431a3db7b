//! The topics whose retention is suspended, because it is only a default and would delete the rows of a table.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::{Arc, Weak};
use std::time::Duration;

use levada_membership::Metadata;
use levada_metadata::{Command, Image};
use levada_model::{Clock, Timestamp, TopicId};
use levada_threads::boxed;
use parking_lot::Mutex;
use tokio::time::{Instant, sleep_until};

/// The pause after a command that the cluster could not store.
const RETRY_PAUSE: Duration = Duration::from_secs(1);

/// How long a topic keeps its records after its table is dropped, because users drop a table to declare it again.
const DROPPED_HOLD_MS: i64 = 24 * 60 * 60 * 1_000;

/// Tells which topics keep their records for a table.
pub struct TableHolds {
    metadata: Arc<dyn Metadata>,
    clock: Arc<dyn Clock>,
    default_retention_ms: Option<i64>,
    known: Mutex<KnownHolds>,
}

#[derive(Default)]
struct KnownHolds {
    /// The image that gave the topics. Finding them parses all declarations.
    image: Weak<Image>,
    topics: BTreeSet<TopicId>,
    /// The topics that are no longer among them, each with the end of its hold.
    released: BTreeMap<TopicId, Timestamp>,
}

impl TableHolds {
    /// `default_retention_ms` is the retention that this node gives to new topics.
    pub fn new(metadata: Arc<dyn Metadata>, clock: Arc<dyn Clock>, default_retention_ms: Option<i64>) -> Self {
        Self { metadata, clock, default_retention_ms, known: Mutex::default() }
    }

    /// Whether retention deletes nothing from a topic.
    pub fn keeps(&self, topic: TopicId) -> bool {
        let image = self.metadata.image();
        let now = self.clock.now();
        let mut known = self.known.lock();
        if known.image.as_ptr() != Arc::as_ptr(&image) {
            known.image = Arc::downgrade(&image);
            known.replace_topics(image.topics_kept_for_tables(self.default_retention_ms), now);
        }
        let was_held = known.released.get(&topic).is_some_and(|end| now < *end);
        known.topics.contains(&topic) || (was_held && self.has_default_retention(&image, topic))
    }

    /// Stores this node's default as soon as the cluster can. The topics that have copied it then keep their tables at
    /// other nodes too, and after a restart with another default.
    #[boxed]
    pub async fn store_default_retention(self: Arc<Self>) {
        let Some(ms) = self.default_retention_ms else { return };
        while self.metadata.wait_until(|| self.metadata.image().nodes.is_upgraded()).await {
            if self.metadata.image().default_retentions_ms.contains(&ms)
                || self.metadata.propose(Command::NoteDefaultRetention { ms }).await.is_ok()
            {
                return;
            }
            sleep_until(Instant::now() + RETRY_PAUSE).await;
        }
    }

    fn has_default_retention(&self, image: &Image, topic: TopicId) -> bool {
        image
            .topics
            .by_id(topic)
            .is_some_and(|(_, topic)| image.has_default_retention(topic, self.default_retention_ms))
    }
}

impl KnownHolds {
    fn replace_topics(&mut self, topics: BTreeSet<TopicId>, now: Timestamp) {
        self.released.retain(|_, end| now < *end);
        let end = Timestamp(now.0.saturating_add(DROPPED_HOLD_MS));
        self.released.extend(self.topics.difference(&topics).map(|topic| (*topic, end)));
        self.topics = topics;
    }
}
