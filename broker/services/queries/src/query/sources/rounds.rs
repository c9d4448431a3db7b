//! The steps of a query's rounds, and the wait for new records between two rounds.
//!
//! A round reads up to the ends that it notes when it begins. Before that, it may wait for the *writers*: the processors whose sink
//! is a source. Not here: the order of these steps ([`StreamClock`](levada_streams::StreamClock)), the end of one partition
//! (`partition_feed`), and the wait itself (`levada_processors`).

use std::sync::Arc;

use levada_engine::{FetchError, Isolation, refresh_marks};
use levada_model::Offset;
use levada_streams::{PendingRows, RoundOrder, RoundStep, SourceEnd, SourceSelection};
use tokio::sync::Notify;
use tokio::time::{Instant, timeout_at};

use super::{Begin, Feed, FeedKind, Source, Sources};
use crate::error::QueryCause;

/// When the rounds of a query with these sources wait for the writers.
pub(super) fn order(sources: &[Source], has_join: bool) -> RoundOrder {
    if sources.iter().any(Source::is_joined_table) {
        RoundOrder::TablesLast
    } else if has_join {
        RoundOrder::WritersFirst
    } else {
        RoundOrder::Plain
    }
}

impl Source {
    fn is_joined_table(&self) -> bool {
        matches!(self.begin, Begin::History)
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
        self.clock.begin_round(needs_writers);
        loop {
            match self.clock.next_step() {
                Some(RoundStep::WaitForWriters) => {
                    let waited = self.wait_for_writers(deadline).await;
                    self.clock.note_writers(waited);
                }
                Some(RoundStep::NoteEnds(selection)) => self.note_ends(selection).await?,
                Some(RoundStep::Read) | None => return Ok(()),
            }
        }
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
        match self.clock.delayed_until().into_iter().chain(until).min() {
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

    /// Returns when the wait began, and the rows that the writers still have. None if a writer was not done in time.
    async fn wait_for_writers(&mut self, deadline: Instant) -> Option<(Instant, PendingRows)> {
        let began = Instant::now();
        if self.options.wait.is_zero() {
            return Some((began, PendingRows::default()));
        }
        let wait = deadline.saturating_duration_since(began);
        match self.service.processors.wait_for_writers(&self.permissions.topics, wait).await {
            Ok(pending) => Some((began, pending)),
            Err(lag) => {
                // The warning names the first writer that was behind.
                self.writer_lag.get_or_insert(lag);
                None
            }
        }
    }

    async fn note_ends(&mut self, selection: SourceSelection) -> Result<(), QueryCause> {
        // The first of a round's steps that note ends opens all sources.
        if selection != SourceSelection::JoinedTables {
            for source in 0..self.sources.len() {
                self.open_source(source).await?;
            }
        }
        let is_first_round = self.clock.is_first_round();
        // Without a join, a later round reads what this node knows of. That saves a call to each leader.
        if is_first_round || self.options.has_join {
            let selected = self.partitions().filter(|(source, _)| selection.includes(source.is_joined_table()));
            let partitions: Vec<_> = selected.map(|(_, feed)| &feed.reader.partition).collect();
            refresh_marks(partitions).await?;
        }
        let mut ends = Vec::with_capacity(self.feeds.len());
        for Feed { source, kind } in &mut self.feeds {
            let source = &self.sources[*source];
            let FeedKind::Partition(feed) = kind else {
                ends.push(SourceEnd { offset: Offset(0), is_delayed: false });
                continue;
            };
            // The first round reads only the scan, which has all records before the feed's position.
            let is_scanned = is_first_round && matches!(source.begin, Begin::CurrentRows(_));
            if selection.includes(source.is_joined_table()) && !is_scanned {
                feed.note_end()?;
            }
            let is_delayed = !is_first_round && matches!(source.begin, Begin::Stream(..));
            ends.push(SourceEnd { offset: feed.noted_end, is_delayed });
        }
        self.clock.note_ends(&ends, Instant::now());
        for (index, Feed { kind, .. }) in self.feeds.iter_mut().enumerate() {
            if let FeedKind::Partition(feed) = kind {
                feed.extend_round(self.clock.bounds(index).end);
            }
        }
        Ok(())
    }
}
