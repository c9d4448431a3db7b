//! The topics that a query reads: where each partition begins, how far a round reads it, and the wait for new records.

use std::sync::Arc;
use std::time::Duration;

use levada_engine::{FetchError, Isolation, PartitionHandle, StartPosition, Topic, refresh_marks};
use levada_extension::CallBatch;
use levada_model::{Offset, Operation, Resource, Timestamp};
use levada_processors::{InputRole, PendingRows, ReadSize, WriterLag};
use tokio::sync::Notify;
use tokio::time::{Instant, timeout_at};

use super::cursor;
use super::partition_feed::PartitionFeed;
use super::table_scan::TableScan;
use crate::error::QueryCause;
use crate::lines::Permissions;
use crate::reader::Reader;
use crate::service::QueryService;

/// All topics of a query.
pub(super) struct Sources {
    service: Arc<QueryService>,
    permissions: Arc<Permissions>,
    options: SourceOptions,
    sources: Vec<Source>,
    /// The first ones are those of the earlier rounds.
    pub(super) feeds: Vec<Feed>,
    is_first_round: bool,
    has_missed_rows: bool,
    pub(super) read: u64,
    /// Table records without a key.
    pub(super) keyless: u64,
    /// Offsets that were damaged, or removed before they were read.
    lost: u64,
    writer_lag: Option<WriterLag>,
    /// When the last wait of this round for the writers began, if they were done in time.
    pub(super) waited: Option<(Instant, PendingRows)>,
}

/// What is the same for all sources of a query.
#[derive(Clone, Copy)]
pub(super) struct SourceOptions {
    pub(super) is_push: bool,
    pub(super) allows_cursor: bool,
    pub(super) has_join: bool,
    /// The longest wait for writers.
    pub(super) wait: Duration,
    /// How much later than the tables the streams are read.
    pub(super) delay: Duration,
}

/// A topic as one stage reads it.
pub(super) struct Source {
    pub(super) stage: usize,
    pub(super) role: InputRole,
    pub(super) topic: Arc<Topic>,
    pub(super) begin: Begin,
    pub(super) is_open: bool,
}

/// What a source gives first.
pub(super) enum Begin {
    /// A stream, without the records before a time.
    Stream(StartPosition, Option<Timestamp>),
    /// The current rows of a table, of some keys or of all.
    CurrentRows(Option<Vec<Vec<u8>>>),
    /// All records of the table of a stream-table join.
    History,
}

/// One input of a stage.
pub(super) struct Feed {
    source: usize,
    kind: FeedKind,
}

enum FeedKind {
    /// None when it has ended.
    Scan(Option<TableScan>),
    Partition(PartitionFeed),
}

/// Rounds.
impl Sources {
    pub(super) fn new(
        service: &Arc<QueryService>,
        permissions: &Arc<Permissions>,
        options: SourceOptions,
        sources: Vec<Source>,
    ) -> Self {
        Self {
            service: service.clone(),
            permissions: permissions.clone(),
            options,
            sources,
            feeds: Vec::new(),
            is_first_round: true,
            has_missed_rows: false,
            read: 0,
            keyless: 0,
            lost: 0,
            writer_lag: None,
            waited: None,
        }
    }

    /// Fixes the positions that must not depend on the wait for writers.
    pub(super) async fn open(&mut self, cursor: Option<&str>) -> Result<(), QueryCause> {
        if let Some(cursor) = cursor {
            return self.open_at_cursor(cursor).await;
        }
        for source in 0..self.sources.len() {
            if self.options.allows_cursor
                || matches!(self.sources[source].begin, Begin::Stream(StartPosition::Latest, _))
            {
                self.open_source(source).await?;
            }
        }
        Ok(())
    }

    /// Notes how far the next round reads. After an error it may be called again.
    pub(super) async fn begin_round(&mut self, needs_writers: bool) -> Result<(), QueryCause> {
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
        // A table must have what its writers make of the records that the streams have now.
        let reads_history = self.sources.iter().any(|source| matches!(source.begin, Begin::History));
        if reads_history {
            self.note_ends(&|source| !matches!(source.begin, Begin::History)).await?;
        }
        if reads_history || (self.options.has_join && !self.is_first_round) {
            self.wait_for_writers(deadline).await;
        }
        self.note_ends(&|source| !reads_history || matches!(source.begin, Begin::History)).await?;
        self.is_first_round = false;
        Ok(())
    }

    /// Waits until a round would read something, or until a time.
    pub(super) async fn wait_for_news(&self, until: Option<Instant>) {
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
        // `lag` also makes the leaders on other nodes report their ends.
        let lag: u64 = self.partitions().map(|(_, feed)| feed.unnoted_offsets()).sum();
        let has_changed = self
            .sources
            .iter()
            .enumerate()
            .any(|(index, source)| source.topic.is_deleted() || !self.new_partitions(index).is_empty());
        lag > 0
            || has_changed
            || self.service.engine.is_closing()
            || self.partitions().any(|(_, feed)| feed.reader.is_unclean())
    }

    async fn wait_for_writers(&mut self, deadline: Instant) {
        let began = Instant::now();
        self.waited = Some((began, PendingRows::default()));
        if !self.options.wait.is_zero() {
            let wait = deadline.saturating_duration_since(began);
            let waited = self.service.processors.wait_for_writers(&self.permissions.topics, wait).await;
            self.waited = waited.clone().ok().map(|pending| (began, pending));
            self.writer_lag = self.writer_lag.take().or(waited.err());
        }
    }

    async fn note_ends(&mut self, is_wanted: &(dyn Fn(&Source) -> bool + Sync)) -> Result<(), QueryCause> {
        // Without a join, a later round reads what this node knows of. That saves a call to each leader.
        if self.is_first_round || self.options.has_join {
            let wanted = self.partitions().filter(|(source, _)| is_wanted(source));
            let partitions: Vec<_> = wanted.map(|(_, feed)| &feed.reader.partition).collect();
            refresh_marks(partitions).await?;
        }
        for Feed { source, kind } in &mut self.feeds {
            let source = &self.sources[*source];
            match (kind, &source.begin) {
                (FeedKind::Scan(_), _) => (),
                // The scan has all records before the position.
                (_, Begin::CurrentRows(_)) if self.is_first_round => (),
                (FeedKind::Partition(feed), begin) if is_wanted(source) => {
                    let is_delayed = matches!(begin, Begin::Stream(..)) && !self.is_first_round;
                    feed.note_end(if is_delayed { self.options.delay } else { Duration::ZERO })?;
                }
                _ => (),
            }
        }
        Ok(())
    }
}

/// Positions.
impl Sources {
    /// Gives a source its feeds. If it has them, adds those of new partitions.
    async fn open_source(&mut self, index: usize) -> Result<(), QueryCause> {
        let Source { topic, begin, is_open, .. } = &self.sources[index];
        if topic.is_deleted() {
            return Err(FetchError::NotFound(topic.name().clone()).into());
        }
        let (engine, mut readers) = (&self.service.engine, Vec::new());
        match begin {
            Begin::CurrentRows(_) if *is_open && !self.options.is_push => (),
            Begin::CurrentRows(keys) if !is_open => {
                let (scan, partitions) = TableScan::new(&self.service, topic, keys.as_deref()).await?;
                self.feeds.push(Feed { source: index, kind: FeedKind::Scan(Some(scan)) });
                self.keyless += partitions.iter().filter(|_| keys.is_none()).map(|it| it.keyless).sum::<u64>();
                self.lost += partitions.iter().map(|it| it.lost).sum::<u64>();
                readers.extend(partitions.into_iter().map(|it| it.reader).filter(|_| self.options.is_push));
            }
            Begin::Stream(start, time) if !is_open => {
                for partition in topic.state_full().partitions() {
                    let mut next = engine.resolve_position(topic, partition, *start).await?;
                    if let Some(time) = time {
                        next = next.max(engine.resolve_position(topic, partition, StartPosition::Time(*time)).await?);
                    }
                    readers.push(Reader::new(topic, partition, next));
                }
            }
            _ => {
                let new = self.new_partitions(index);
                refresh_marks(&new).await?;
                readers.extend(new.iter().map(|partition| Reader::new(topic, partition, partition.log_start())));
            }
        }
        self.add_readers(index, readers);
        Ok(())
    }

    /// A partition that the cursor does not name is newer, and begins at its start.
    async fn open_at_cursor(&mut self, text: &str) -> Result<(), QueryCause> {
        if !self.options.allows_cursor {
            return Err(cursor::invalid("only a push query that filters and projects one stream has a cursor"));
        }
        let topic = self.sources[0].topic.clone();
        let (positions, state) = (cursor::decode(&topic, text)?, topic.state_full());
        refresh_marks(state.partitions()).await?;
        let mut readers = Vec::new();
        for partition in state.partitions() {
            let named = positions.iter().find(|(index, _)| *index == partition.index());
            let next = named.map_or_else(|| partition.log_start(), |(_, next)| *next);
            if next > partition.high_watermark() {
                return Err(cursor::invalid(format!("it is beyond the end of partition {}", partition.index())));
            }
            readers.push(Reader::new(&topic, partition, next));
        }
        self.add_readers(0, readers);
        Ok(())
    }

    fn add_readers(&mut self, source: usize, readers: Vec<Reader>) {
        self.sources[source].is_open = true;
        let feeds = readers.into_iter().map(PartitionFeed::new);
        self.feeds.extend(feeds.map(|feed| Feed { source, kind: FeedKind::Partition(feed) }));
    }

    /// The partitions of a source that have no feed.
    fn new_partitions(&self, source: usize) -> Vec<Arc<PartitionHandle>> {
        let state = self.sources[source].topic.state_full();
        let mut has_feed = vec![false; state.partitions().last().map_or(0, |last| last.index().0 as usize + 1)];
        for feed in self.feeds.iter().filter(|feed| feed.source == source).filter_map(Feed::partition) {
            if feed.reader.is_in(&state) {
                has_feed[feed.reader.partition.index().0 as usize] = true;
            }
        }
        state.partitions().filter(|partition| !has_feed[partition.index().0 as usize]).cloned().collect()
    }

    fn partitions(&self) -> impl Iterator<Item = (&Source, &PartitionFeed)> {
        self.feeds.iter().filter_map(|feed| Some((&self.sources[feed.source], feed.partition()?)))
    }

    pub(super) fn source_of(&self, feed: usize) -> &Source {
        &self.sources[self.feeds[feed].source]
    }

    /// `unused` returns the first offset of a feed that was read and has not given its rows yet.
    pub(super) fn cursor(&self, unused: &dyn Fn(usize) -> Option<Offset>) -> Option<String> {
        let topic = &self.sources.first().filter(|_| self.options.allows_cursor)?.topic;
        let (feeds, state) = (self.feeds.iter().enumerate(), topic.state());
        let positions = feeds.filter_map(|(index, feed)| {
            let reader = &feed.partition().filter(|feed| feed.reader.is_in(&state))?.reader;
            Some((reader.partition.index(), unused(index).unwrap_or(reader.next)))
        });
        cursor::encode(topic, positions)
    }
}

/// Reading.
impl Sources {
    /// The next records of a feed in this round, perhaps none of them; none at its end. After an error it may be called again.
    pub(super) async fn read(&mut self, feed: usize, size: ReadSize) -> Result<Option<CallBatch>, QueryCause> {
        let Feed { source, kind } = &mut self.feeds[feed];
        let source = &self.sources[*source];
        let batch = match kind {
            FeedKind::Scan(None) => None,
            FeedKind::Scan(Some(scan)) => {
                if scan.len() == 0 && scan.has_missed_rows() && !self.options.is_push {
                    scan.find_again(&self.service).await?;
                }
                let batch = scan.read(&self.service, size).await?;
                if batch.is_none() {
                    self.has_missed_rows |= scan.has_missed_rows();
                    *kind = FeedKind::Scan(None);
                }
                batch
            }
            FeedKind::Partition(feed) if feed.reader.next >= feed.end => None,
            FeedKind::Partition(feed) => {
                let records = feed.reader.read(&self.service.processors, feed.end, size).await?;
                feed.check(!matches!(source.begin, Begin::Stream(..)))?;
                self.lost += records.damaged + records.removed;
                Some(records.batch)
            }
        };
        if source.role != InputRole::Copy {
            self.read += batch.as_ref().map_or(0, CallBatch::record_count) as u64;
        }
        Ok(batch)
    }

    /// Whether a scan has left out rows, whose later records the next round reads.
    pub(super) fn take_missed_rows(&mut self) -> bool {
        std::mem::take(&mut self.has_missed_rows)
    }

    pub(super) fn lag(&self) -> u64 {
        let feeds = self.feeds.iter().filter(|feed| self.sources[feed.source].role != InputRole::Copy);
        let lags = feeds.map(|feed| match &feed.kind {
            FeedKind::Scan(scan) => scan.as_ref().map_or(0, TableScan::len) as u64,
            FeedKind::Partition(feed) if self.options.is_push => feed.lag_after(feed.reader.next),
            FeedKind::Partition(feed) => feed.end.0.saturating_sub(feed.reader.next.0),
        });
        lags.sum()
    }

    pub(super) fn memory_bytes(&self) -> usize {
        let scans = self.feeds.iter().map(|feed| match &feed.kind {
            FeedKind::Scan(Some(scan)) => scan.memory_bytes(),
            _ => size_of::<Feed>(),
        });
        scans.sum()
    }

    /// Each with its cause.
    pub(super) fn warnings(&self) -> impl Iterator<Item = (String, String)> {
        let Permissions { engine, who, .. } = &*self.permissions;
        let lag = self.writer_lag.as_ref().map(|lag| {
            let is_visible = engine.check_access(who, Operation::Describe, Resource::Processor(&lag.processor)).is_ok();
            let writer =
                if is_visible { lag.to_string() } else { "a processor that writes a source is behind".to_owned() };
            ("writer", format!("the result may lack the effect of earlier writes: {writer}"))
        });
        let counts = [
            (self.keyless, "record", "skipped, because a row of a table needs a key"),
            (self.lost, "offset", "lost to damage, or removed before the query came to them"),
        ];
        let counts = counts.into_iter().filter(|(count, ..)| *count > 0);
        let counts = counts.map(|(count, unit, cause)| {
            (cause, format!("{count} {unit}{} {cause}", if count == 1 { "" } else { "s" }))
        });
        let all = lag.into_iter().chain(counts);
        all.map(|(cause, text)| (cause.to_owned(), text))
    }
}

impl Feed {
    /// Whether the round has records for it.
    pub(super) fn has_more(&self) -> bool {
        match &self.kind {
            FeedKind::Scan(scan) => scan.is_some(),
            FeedKind::Partition(feed) => feed.reader.next < feed.end,
        }
    }

    fn partition(&self) -> Option<&PartitionFeed> {
        if let FeedKind::Partition(feed) = &self.kind { Some(feed) } else { None }
    }
}
