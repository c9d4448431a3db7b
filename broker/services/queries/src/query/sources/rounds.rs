//! The steps of a query's rounds, and the wait for new records between two rounds.
//!
//! A round reads up to the ends that it notes when it begins. Before that, it may wait for the *writers*: the
//! processors whose sink is a source. Not here: the order of these steps ([`RoundClock`](levada_streams::RoundClock)),
//! the end of one partition (`partition_part`), and the wait itself (`levada_processors`).

use levada_engine::{FetchError, Isolation, refresh_marks};
use levada_model::Offset;
use levada_streams::{PendingRows, RoundOrder, RoundStep, SourceEnd, SourceSelection};
use tokio::time::Instant;

use super::{Begin, PartKind, Source, SourcePart, Sources};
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
    /// Notes how far the next round reads. With `needs_writers` it begins with a wait for the writers, as the first
    /// round always does. After an error it may be called again.
    pub(in crate::query) async fn begin_round(&mut self, needs_writers: bool) -> Result<(), QueryCause> {
        if self.service.engine.is_closing() {
            return Err(FetchError::Closing.into());
        }
        let deadline = Instant::now() + self.options.wait;
        self.clock.begin_round(needs_writers);
        // What the writers have written may be beyond the feed of a topic.
        self.must_reach_ends |= needs_writers || self.options.has_join;
        loop {
            match self.clock.next_step() {
                Some(RoundStep::WaitForWriters) => {
                    let waited = self.wait_for_writers(deadline).await;
                    self.clock.note_writers(waited);
                }
                Some(RoundStep::NoteEnds(selection)) => self.note_ends(selection).await?,
                Some(RoundStep::Read) | None => break,
            }
        }
        self.must_reach_ends = false;
        Ok(())
    }

    /// Waits until a round would read something. The future may be dropped.
    pub(in crate::query) async fn wait_for_news(&self) {
        let mut waiters = Vec::new();
        let mut has_news = false;
        for (index, Source { topic, .. }) in self.sources.iter().enumerate() {
            if let Some(has_fed_news) = self.has_fed_news(index) {
                has_news |= has_fed_news;
                continue;
            }
            let lists = [topic.watchers(), topic.readers()];
            waiters.extend(lists.map(|list| list.register(Isolation::ReadCommitted, Offset(0), &self.woken)));
            has_news |= self.has_news_in_log(index);
        }
        if !has_news {
            self.woken.notified().await;
        }
    }

    fn has_news_in_log(&self, source: usize) -> bool {
        let mut partitions = self.parts.iter().filter(|part| part.source == source).filter_map(SourcePart::partition);
        // This asks every partition, and does not stop at the first with records: the question also makes a leader on
        // another node report its end to this one.
        let unnoted_offsets: u64 = partitions.clone().map(|part| part.lag_after(part.noted_end)).sum();
        unnoted_offsets > 0
            || self.sources[source].topic.is_deleted()
            || !self.new_partitions(source).is_empty()
            || self.service.engine.is_closing()
            || partitions.any(|part| part.reader.is_unclean())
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
                self.writer_lag.get_or_insert_with(|| Box::new(lag));
                None
            }
        }
    }

    async fn note_ends(&mut self, selection: SourceSelection) -> Result<(), QueryCause> {
        // The first of a round's steps that note ends opens all sources.
        if selection != SourceSelection::JoinedTables {
            self.fix_window().await?;
            for source in 0..self.sources.len() {
                self.open_source(source).await?;
            }
        }
        let is_first_round = self.clock.is_first_round();
        // Without a join, a later round reads what this node knows of. That saves a call to each leader.
        if is_first_round || self.options.has_join {
            let selected = self.partitions().filter(|(source, _)| selection.includes(source.is_joined_table()));
            let partitions: Vec<_> = selected.map(|(_, part)| &part.reader.partition).collect();
            refresh_marks(partitions).await?;
        }
        // A subscription must know the keys of all rows first.
        if !is_first_round {
            self.follow_subscriptions();
        }
        let mut ends = Vec::with_capacity(self.parts.len());
        for SourcePart { source, kind } in &mut self.parts {
            let source = &self.sources[*source];
            let PartKind::Partition(part) = kind else {
                ends.push(SourceEnd { offset: Offset(0), is_delayed: false });
                continue;
            };
            // The first round reads only the scan, which has all records before the part's position.
            let is_scanned = is_first_round && matches!(source.begin, Begin::CurrentRows);
            if selection.includes(source.is_joined_table()) && !is_scanned {
                part.note_end(self.must_reach_ends)?;
                if let Some(consistency) = &self.consistency {
                    part.noted_end = part.noted_end.min(consistency.end_of(&part.reader));
                }
                part.noted_end = source.cut.map_or(part.noted_end, |cut| cut.end);
            }
            let is_delayed = !is_first_round && matches!(source.begin, Begin::Stream(..));
            ends.push(SourceEnd { offset: part.noted_end, is_delayed });
        }
        self.clock.note_ends(&ends, Instant::now());
        for (index, SourcePart { kind, .. }) in self.parts.iter_mut().enumerate() {
            if let PartKind::Partition(part) = kind {
                part.extend_round(self.clock.bounds(index).end);
            }
        }
        Ok(())
    }
}
