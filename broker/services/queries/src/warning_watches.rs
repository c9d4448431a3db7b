//! Notices new causes for which topics lack records, once for all push queries on these topics: records that a writer
//! has left out, rows that retention has deleted, copies that a redrive has stored, a writer that is stalled, and the
//! state of a mirror. Not here: the warnings, which depend on the permissions of each query (`query::source_warnings`).

use std::collections::{BTreeSet, HashMap};
use std::mem::take;
use std::sync::Arc;
use std::time::Duration;

use levada_model::{Principal, TopicName, Warning, WarningKey};
use levada_processors::{Freshness, ProcessorService, StallWatch, WriterLag, repeat_warning};
use levada_threads::spawn_task;
use parking_lot::Mutex;
use tokio::runtime::Handle;
use tokio::sync::watch;
use tokio::time::{Instant, timeout};

use crate::mirrors::Mirrors;

/// The time between two checks.
const CHECK_INTERVAL: Duration = Duration::from_secs(1);
/// A live query gets the new age of a mirror's commit this often.
const AGE_INTERVAL: Duration = Duration::from_secs(60);

/// The lists of topics that push queries read. Each has a task.
pub(crate) struct WarningWatches {
    processors: Arc<ProcessorService>,
    mirrors: Arc<Mirrors>,
    watches: Mutex<HashMap<Topics, Watch>>,
}

type Topics = Arc<[TopicName]>;

struct Watch {
    sender: watch::Sender<()>,
    stalled_writer: Option<WriterLag>,
    /// Whether a live run has come to another result about the writers since the last check.
    is_disputed: bool,
    /// The keys of the warnings about mirrors that live runs have found since the last check.
    warned: BTreeSet<WarningKey>,
}

impl WarningWatches {
    pub(crate) fn new(processors: Arc<ProcessorService>, mirrors: Arc<Mirrors>) -> Arc<Self> {
        Arc::new(Self { processors, mirrors, watches: Mutex::default() })
    }

    /// The result changes whenever these topics have other causes than before, or lack the records of further keys.
    pub(crate) fn watch(self: &Arc<Self>, topics: &Topics) -> watch::Receiver<()> {
        let mut watches = self.watches.lock();
        if let Some(watch) = watches.get(topics) {
            return watch.sender.subscribe();
        }
        let (sender, receiver) = watch::channel(());
        let watch = Watch { sender: sender.clone(), stalled_writer: None, is_disputed: false, warned: BTreeSet::new() };
        watches.insert(topics.clone(), watch);
        spawn_task(&Handle::current(), self.clone().run(topics.clone(), sender));
        receiver
    }

    /// The writer that had records to process at the last check of watched topics, and made no progress.
    pub(crate) fn stalled_writer(&self, topics: &Topics) -> Option<WriterLag> {
        self.watches.lock().get(topics)?.stalled_writer.clone()
    }

    /// Notes what a live run has found by itself. A writer can continue and stop again between two checks, and a run
    /// that has seen it continue must then ask again.
    pub(crate) fn note_writers(&self, topics: &Topics, are_behind: bool) {
        if let Some(watch) = self.watches.lock().get_mut(topics) {
            watch.is_disputed |= watch.stalled_writer.is_some() != are_behind;
        }
    }

    /// Lets the watch also report the end of these warnings if it comes before the next check.
    pub(crate) fn note_warned(&self, topics: &Topics, warnings: &[Warning]) {
        if !warnings.is_empty()
            && let Some(watch) = self.watches.lock().get_mut(topics)
        {
            watch.warned.extend(warnings.iter().map(Warning::key));
        }
    }

    async fn run(self: Arc<Self>, topics: Topics, sender: watch::Sender<()>) {
        let Self { processors, mirrors, watches } = &*self;
        let mut known = BTreeSet::new();
        let mut stalls = StallWatch::default();
        let began = Instant::now();
        loop {
            if timeout(CHECK_INTERVAL, sender.closed()).await.is_ok() && self.remove_unused(&topics, &sender) {
                return;
            }
            let mut causes = BTreeSet::new();
            for topic in topics.iter() {
                let stored = processors.selected_warnings(&Principal::broker(), topic, None, Freshness::Recent).await;
                let engine = processors.engine();
                let warnings = stored.warnings.into_iter().chain(repeat_warning(engine, topic));
                causes.extend(warnings.map(|warning| (warning.key(), stored.keys_checksum)));
            }
            let warned = take(&mut watches.lock().get_mut(&topics).expect("only this task removes it").warned);
            let of_mirrors = mirrors.recent_warnings(&Principal::broker(), &topics).await;
            let has_ended = warned.iter().any(|key| of_mirrors.iter().all(|warning| warning.key() != *key));
            let minutes = (began.elapsed().as_secs() / AGE_INTERVAL.as_secs()) as usize;
            causes.extend(of_mirrors.into_iter().map(|warning| (warning.key(), minutes)));
            let stalled_writer = processors.find_stalled_writer(&topics, &mut stalls).await;
            let has_writer_news = self.replace_stalled_writer(&topics, stalled_writer);
            // A node that does not answer is a cause too. So the queries also ask when it answers again.
            if causes != known || has_ended || has_writer_news {
                known = causes;
                sender.send_replace(());
            }
        }
    }

    /// Returns whether a query may have another result about the writers.
    fn replace_stalled_writer(&self, topics: &Topics, stalled_writer: Option<WriterLag>) -> bool {
        let mut watches = self.watches.lock();
        let watch = watches.get_mut(topics).expect("only the caller's task removes it");
        let has_news = take(&mut watch.is_disputed) || watch.stalled_writer != stalled_writer;
        watch.stalled_writer = stalled_writer;
        has_news
    }

    /// Returns false if a new query has begun to watch.
    fn remove_unused(&self, topics: &Topics, sender: &watch::Sender<()>) -> bool {
        let mut watches = self.watches.lock();
        sender.is_closed() && watches.remove(topics).is_some()
    }
}
