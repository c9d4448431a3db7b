//! How far each round of a query reads its sources, and the wait for new records between two rounds.
//!
//! A round reads up to the ends that it notes when it begins. Before that, it may wait for the *writers*: the processors whose sink
//! is a source. Not here: the end of one partition (`partition_feed`), and the wait itself (`levada_processors`).

use std::sync::Arc;
use std::time::Duration;

use levada_engine::{FetchError, Isolation, refresh_marks};
use levada_model::Offset;
use levada_processors::PendingRows;
use tokio::sync::Notify;
use tokio::time::{Instant, timeout_at};

use super::{Begin, Feed, FeedKind, Source, Sources};
use crate::error::QueryCause;

/// The sources whose ends a step of a round notes.
#[derive(Clone, Copy)]
enum Selection {
    All,
    /// The tables of stream-table joins.
    JoinedTables,
    AllButJoinedTables,
}

impl Selection {
    fn includes(self, source: &Source) -> bool {
        let is_joined_table = matches!(source.begin, Begin::History);
        match self {
            Self::All => true,
            Self::JoinedTables => is_joined_table,
            Self::AllButJoinedTables => !is_joined_table,
        }
    }
}

impl Sources {
    /// Notes how far the next round reads. With `needs_writers` it begins with a wait for the writers, as the first round always does.
    /// After an error it may be called again.
    pub(in crate::query) async fn begin_round(&mut self, needs_writers: bool) -> Result<(), QueryCause> {
        if self.service.engine.is_closing() {
            return Err(FetchError::Closing.into());
        }
        let deadline = Instant::now() + self.options.wait;
        self.waited = None;
        if self.is_first_round || needs_writers {
            self.wait_for_writers(deadline).await;
        }
        for source in 0..self.sources.len() {
            self.open_source(source).await?;
        }
        if self.sources.iter().any(|source| Selection::JoinedTables.includes(source)) {
            // A table must have what its writers make of the records that the streams have now.
            self.note_ends(Selection::AllButJoinedTables).await?;
            self.wait_for_writers(deadline).await;
            self.note_ends(Selection::JoinedTables).await?;
        } else {
            // Each round of any other join waits too. The first one has waited above.
            if self.options.has_join && !self.is_first_round {
                self.wait_for_writers(deadline).await;
            }
            self.note_ends(Selection::All).await?;
        }
        self.is_first_round = false;
        Ok(())
    }

    /// Waits until a round would read something, or until a time.
    pub(in crate::query) async fn wait_for_news(&self, until: Option<Instant>) {
        let woken = Arc::new(Notify::new());
        let topics = self.sources.iter().map(|source| &source.topic);
        let lists = topics.flat_map(|topic| [topic.watchers(), topic.readers()]);
        let _waiters: Vec<_> = lists.map(|list| list.register(Isolation::ReadCommitted, Offset(0), &woken)).collect();
        if self.has_news() {
            return;
        }
        let delayed = self.partitions().filter_map(|(_, feed)| feed.due_at());
        match delayed.chain(until).min() {
            Some(until) => drop(timeout_at(until, woken.notified()).await),
            None => woken.notified().await,
        }
    }

    fn has_news(&self) -> bool {
        // This asks every partition, and does not stop at the first with records: the question also makes a leader on another node
        // report its end to this one.
        let unnoted_offsets: u64 = self.partitions().map(|(_, feed)| feed.unnoted_offsets()).sum();
        let has_changed_topic = self
            .sources
            .iter()
            .enumerate()
            .any(|(index, source)| source.topic.is_deleted() || !self.new_partitions(index).is_empty());
        unnoted_offsets > 0
            || has_changed_topic
            || self.service.engine.is_closing()
            || self.partitions().any(|(_, feed)| feed.reader.is_unclean())
    }

    async fn wait_for_writers(&mut self, deadline: Instant) {
        let began = Instant::now();
        self.waited = Some((began, PendingRows::default()));
        if self.options.wait.is_zero() {
            return;
        }
        let wait = deadline.saturating_duration_since(began);
        match self.service.processors.wait_for_writers(&self.permissions.topics, wait).await {
            Ok(pending) => self.waited = Some((began, pending)),
            Err(lag) => {
                self.waited = None;
                // The warning names the first writer that was behind.
                self.writer_lag.get_or_insert(lag);
            }
        }
    }

    async fn note_ends(&mut self, selection: Selection) -> Result<(), QueryCause> {
        // Without a join, a later round reads what this node knows of. That saves a call to each leader.
        if self.is_first_round || self.options.has_join {
            let selected = self.partitions().filter(|(source, _)| selection.includes(source));
            let partitions: Vec<_> = selected.map(|(_, feed)| &feed.reader.partition).collect();
            refresh_marks(partitions).await?;
        }
        for Feed { source, kind } in &mut self.feeds {
            let source = &self.sources[*source];
            let FeedKind::Partition(feed) = kind else { continue };
            if !selection.includes(source) {
                continue;
            }
            match source.begin {
                // The first round reads only the scan, which has all records before the feed's position.
                Begin::CurrentRows(_) if self.is_first_round => (),
                Begin::Stream(..) if !self.is_first_round => feed.note_end(self.options.delay)?,
                _ => feed.note_end(Duration::ZERO)?,
            }
        }
        Ok(())
    }
}
