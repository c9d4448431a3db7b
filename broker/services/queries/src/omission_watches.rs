//! Notices new causes for which topics lack records, once for all push queries on these topics: records that a writer
//! has left out, rows that retention has deleted, copies that a redrive has stored, and a writer that is stopped. Not
//! here: the warnings, which depend on the permissions of each query (`query::omissions`).

use std::collections::{BTreeSet, HashMap};
use std::sync::Arc;
use std::time::Duration;

use levada_model::{Principal, TopicName};
use levada_processors::{Freshness, ProcessorService, WriterLag, lost_rows, repeat_warning};
use levada_threads::spawn_task;
use parking_lot::Mutex;
use tokio::runtime::Handle;
use tokio::sync::watch;
use tokio::time::timeout;

/// The time between two checks.
const CHECK_INTERVAL: Duration = Duration::from_secs(1);

/// The lists of topics that push queries read. Each has a task. Clones are the same ones.
#[derive(Clone, Default)]
pub(crate) struct OmissionWatches(Arc<Mutex<HashMap<Topics, Watch>>>);

type Topics = Arc<[TopicName]>;

struct Watch {
    sender: watch::Sender<()>,
    stopped_writer: Option<WriterLag>,
}

impl OmissionWatches {
    /// The result changes whenever these topics have other causes than before, or lack the records of further keys.
    pub(crate) fn watch(&self, processors: &Arc<ProcessorService>, topics: &Topics) -> watch::Receiver<()> {
        let mut watches = self.0.lock();
        if let Some(watch) = watches.get(topics) {
            return watch.sender.subscribe();
        }
        let (sender, receiver) = watch::channel(());
        watches.insert(topics.clone(), Watch { sender: sender.clone(), stopped_writer: None });
        spawn_task(&Handle::current(), self.clone().run(processors.clone(), topics.clone(), sender));
        receiver
    }

    /// The writer that was paused or failed at the last check of watched topics, and had records to process.
    pub(crate) fn stopped_writer(&self, topics: &Topics) -> Option<WriterLag> {
        self.0.lock().get(topics)?.stopped_writer.clone()
    }

    async fn run(self, processors: Arc<ProcessorService>, topics: Topics, sender: watch::Sender<()>) {
        let mut known = BTreeSet::new();
        loop {
            if timeout(CHECK_INTERVAL, sender.closed()).await.is_ok() && self.remove_unused(&topics, &sender) {
                return;
            }
            let mut causes = BTreeSet::new();
            for topic in topics.iter() {
                let omissions = processors.topic_omissions(&Principal::broker(), topic, Freshness::Recent).await;
                let engine = processors.engine();
                let omissions =
                    omissions.into_iter().chain(lost_rows(engine, topic)).chain(repeat_warning(engine, topic));
                causes.extend(omissions.map(|omission| (omission.key, omission.record_keys)));
            }
            let stopped_writer = processors.find_stopped_writer(&topics).await;
            // A node that does not answer is a cause too. So the queries also ask when it answers again.
            if causes != known || stopped_writer != self.stopped_writer(&topics) {
                known = causes;
                self.0.lock().get_mut(&topics).expect("only this task removes it").stopped_writer = stopped_writer;
                sender.send_replace(());
            }
        }
    }

    /// Returns false if a new query has begun to watch.
    fn remove_unused(&self, topics: &Topics, sender: &watch::Sender<()>) -> bool {
        let mut watches = self.0.lock();
        sender.is_closed() && watches.remove(topics).is_some()
    }
}
