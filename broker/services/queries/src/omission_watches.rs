//! Notices new causes for which topics lack records, once for all push queries on these topics: records that a writer
//! has left out, rows that retention has deleted, copies that a redrive has stored, a writer that is stopped, and the
//! state of a mirror. Not here: the warnings, which depend on the permissions of each query (`query::omissions`).

use std::collections::{BTreeSet, HashMap};
use std::mem::take;
use std::sync::Arc;
use std::time::Duration;

use levada_model::{Principal, TopicName};
use levada_processors::{Freshness, ProcessorService, WriterLag, lost_rows, repeat_warning};
use levada_threads::spawn_task;
use parking_lot::Mutex;
use tokio::runtime::Handle;
use tokio::sync::watch;
use tokio::time::timeout;

use crate::mirrors::{MirrorWarning, Mirrors};

/// The time between two checks.
const CHECK_INTERVAL: Duration = Duration::from_secs(1);

/// The lists of topics that push queries read. Each has a task. Clones are the same ones.
#[derive(Clone)]
pub(crate) struct OmissionWatches(Arc<Shared>);

struct Shared {
    processors: Arc<ProcessorService>,
    mirrors: Arc<Mirrors>,
    watches: Mutex<HashMap<Topics, Watch>>,
}

type Topics = Arc<[TopicName]>;

struct Watch {
    sender: watch::Sender<()>,
    stopped_writer: Option<WriterLag>,
    /// The keys of the warnings about mirrors that live runs have found since the last check.
    warned: BTreeSet<String>,
}

impl OmissionWatches {
    pub(crate) fn new(processors: Arc<ProcessorService>, mirrors: Arc<Mirrors>) -> Self {
        Self(Arc::new(Shared { processors, mirrors, watches: Mutex::default() }))
    }

    /// The result changes whenever these topics have other causes than before, or lack the records of further keys.
    pub(crate) fn watch(&self, topics: &Topics) -> watch::Receiver<()> {
        let mut watches = self.0.watches.lock();
        if let Some(watch) = watches.get(topics) {
            return watch.sender.subscribe();
        }
        let (sender, receiver) = watch::channel(());
        watches.insert(topics.clone(), Watch { sender: sender.clone(), stopped_writer: None, warned: BTreeSet::new() });
        spawn_task(&Handle::current(), self.clone().run(topics.clone(), sender));
        receiver
    }

    /// The writer that was paused or failed at the last check of watched topics, and had records to process.
    pub(crate) fn stopped_writer(&self, topics: &Topics) -> Option<WriterLag> {
        self.0.watches.lock().get(topics)?.stopped_writer.clone()
    }

    /// Lets the watch also report the end of these warnings if it comes before the next check.
    pub(crate) fn note_warned(&self, topics: &Topics, warnings: &[MirrorWarning]) {
        if !warnings.is_empty()
            && let Some(watch) = self.0.watches.lock().get_mut(topics)
        {
            watch.warned.extend(warnings.iter().map(|warning| warning.key.clone()));
        }
    }

    async fn run(self, topics: Topics, sender: watch::Sender<()>) {
        let Shared { processors, mirrors, watches } = &*self.0;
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
            let warned = take(&mut watches.lock().get_mut(&topics).expect("only this task removes it").warned);
            let of_mirrors = mirrors.recent_warnings(&Principal::broker(), &topics).await;
            let has_ended = warned.iter().any(|key| of_mirrors.iter().all(|warning| warning.key != *key));
            causes.extend(of_mirrors.into_iter().map(|warning| (warning.key, warning.minutes)));
            let stopped_writer = processors.find_stopped_writer(&topics).await;
            // A node that does not answer is a cause too. So the queries also ask when it answers again.
            if causes != known || has_ended || stopped_writer != self.stopped_writer(&topics) {
                known = causes;
                watches.lock().get_mut(&topics).expect("only this task removes it").stopped_writer = stopped_writer;
                sender.send_replace(());
            }
        }
    }

    /// Returns false if a new query has begun to watch.
    fn remove_unused(&self, topics: &Topics, sender: &watch::Sender<()>) -> bool {
        let mut watches = self.0.watches.lock();
        sender.is_closed() && watches.remove(topics).is_some()
    }
}
