//! The topics that a query reads, and the reading of their records.
//!
//! A *source* is a topic as one stage reads it. It has several *parts*: one for each partition, and one for the scan of
//! a table's current rows. `start` makes the parts, and `rounds` decides how far each round reads them.

mod consistency;
mod look_ups;
mod notes;
mod orders;
mod rounds;
mod start;
mod subscriptions;
mod union;

use std::collections::{BTreeMap, VecDeque};
use std::sync::Arc;
use std::time::Duration;

use levada_engine::{EngineHandle, StartPosition, Topic};
use levada_extension::{CallBatch, CallSection};
use levada_model::{CountUnit, Offset, Principal, Timestamp, TopicName, Warning, WarningCode};
use levada_processors::{InputRole, ReadSize, RouteReader, WriterLag};
use levada_sql::plan::LookUp;
use levada_sql::{KeyColumns, Route, RouteValue, RoutedRecord, RoutingTerm};
use levada_streams::RoundClock;
use tokio::sync::Notify;
use tokio::time::Instant;

use super::cursor::{Cursor, StreamPosition, stream_id};
use super::partition_part::PartitionPart;
use super::table_scan::{RowSelection, TableScan};
use crate::error::QueryCause;
use crate::feed::FeedSubscription;
use crate::key_index::{Cut, KeyLocation, RecordSelection, TimeSelection, duplicate_warning, hidden_value_warning};
use crate::lines::Permissions;
use crate::reader::{Reader, batch_bytes};
use crate::service::QueryService;

use consistency::Consistency;
pub(crate) use notes::SECOND_MS;
pub(super) use notes::SourceNotes;
pub(super) use orders::SourceOrder;
pub(crate) use subscriptions::can_route;

/// All topics of a query.
pub(super) struct Sources {
    service: Arc<QueryService>,
    permissions: Arc<Permissions>,
    options: SourceOptions,
    sources: Vec<Source>,
    /// The first ones are those of the earlier rounds.
    pub(super) parts: Vec<SourcePart>,
    /// The records that were read for a look-up and that their stage has not taken, by part.
    ahead: BTreeMap<usize, VecDeque<CallBatch>>,
    /// The rounds. The sources of this clock are the parts.
    pub(super) clock: RoundClock<Instant>,
    /// Notified by the subscriptions, and by the topics whose logs the query watches itself.
    woken: Arc<Notify>,
    /// The flag of [`Sources::reach_ends`].
    must_reach_ends: bool,
    has_missed_rows: bool,
    /// The records that the stages have got.
    pub(super) read: u64,
    /// The extra records for [`Sources::really_read`]. The index of a stream has its own count.
    passed: u64,
    /// Table records without a key.
    pub(super) keyless: u64,
    /// Offsets that were damaged, or removed before they were read.
    lost: u64,
    /// Rows that are left out, because their [consistency](Consistency) is in doubt.
    doubtful: u64,
    /// An older value of each table that has a key in two partitions.
    hidden: BTreeMap<TopicName, KeyLocation>,
    /// One of the two rows, for each table that has a key in two spellings.
    duplicates: BTreeMap<TopicName, KeyLocation>,
    writer_lag: Option<Box<WriterLag>>,
    /// The consistency check, which only the query of a ticket has.
    consistency: Option<Box<Consistency>>,
}

/// What is the same for all sources of a query.
#[derive(Clone, Copy)]
pub(super) struct SourceOptions {
    pub(super) kind: QueryKind,
    pub(super) has_join: bool,
    /// The longest wait for writers.
    pub(super) wait: Duration,
    /// How much later than the tables the streams are read.
    pub(super) delay: Duration,
}

/// Whether a query ends, and whether a client can continue it.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum QueryKind {
    /// The query has one round.
    Bounded,
    /// The query continues with new records.
    Push,
    /// A push query that a cursor can continue.
    PushWithCursor,
}

/// A topic as one stage reads it.
pub(super) struct Source {
    pub(super) stage: usize,
    pub(super) role: InputRole,
    pub(super) topic: Arc<Topic>,
    pub(super) begin: Begin,
    /// Where the source ends, if it is a table of a mirror in a bounded query.
    pub(super) cut: Option<Cut>,
    /// The selected rows. After the round of a bounded query, a table that was looked up has all keys of the look-up
    /// here, including the missing ones.
    pub(super) selection: RowSelection,
    pub(super) times: Option<TimeSelection>,
    pub(super) order: Option<Box<SourceOrder>>,
    /// All three for the index of a stream, once the source is open. A union has one for each term.
    pub(super) indexed: Vec<Arc<RecordSelection>>,
    /// Whether the source is a stream that gets its selection from a [look-up](Sources::look_up).
    pub(super) awaits_keys: bool,
    /// Whether the stage reads its keys as they are stored.
    pub(super) reads_stored_keys: bool,
    /// Set if its keys have several spellings, until its scan is open.
    pub(super) key_columns: Option<Box<KeyColumns>>,
    /// The subscription to the topic's feed, which only a push query has.
    pub(super) subscription: Option<FeedSubscription>,
    /// The filter for the records that the query reads itself.
    pub(super) key_filter: Option<Box<KeyFilter>>,
    /// The notes, which only a live query has.
    pub(super) notes: Option<Box<SourceNotes>>,
    /// The term that selects the records which `tail:N` counts. Without one, all records count.
    pub(super) tail_term: Option<Box<RoutingTerm>>,
    /// Whether the source has got its first parts.
    pub(super) is_open: bool,
}

/// What a source gives first.
pub(super) enum Begin {
    /// A stream, without the records before a time.
    Stream(StartPosition, Option<Timestamp>),
    /// Current rows of a table.
    CurrentRows,
    /// Current rows of a table, as soon as a join knows which keys it [looks up](Sources::look_up).
    LookedUpRows,
    /// All records of the table of a stream-table join.
    History,
    /// The [records](levada_sql::plan::QuerySource::records) that the plan has in place of those of the topic.
    Given(Arc<[CallSection]>),
}

/// Drops the records whose key or header a query's term excludes, before any step reads their values. So a value that
/// is no JSON gives a warning only to the viewers of its own key, whether they are routed or not.
pub(super) struct KeyFilter {
    reader: RouteReader,
    /// The term's values, sorted.
    values: Vec<RouteValue>,
}

/// One input of a stage.
pub(super) struct SourcePart {
    source: usize,
    kind: PartKind,
}

enum PartKind {
    /// The scan waits for the keys of a look-up.
    AwaitedScan,
    /// The scan of a table, or `None` when it has ended.
    Scan(Option<Box<TableScan>>),
    Partition(PartitionPart),
    Given(VecDeque<CallSection>),
}

impl Sources {
    pub(super) fn new(
        service: &Arc<QueryService>,
        permissions: &Arc<Permissions>,
        options: SourceOptions,
        sources: Vec<Source>,
        woken: Arc<Notify>,
    ) -> Self {
        let clock = RoundClock::new(rounds::order(&sources, options.has_join), options.delay);
        Self {
            service: service.clone(),
            permissions: permissions.clone(),
            consistency: Consistency::of(&permissions.who, options.kind, &sources),
            options,
            sources,
            parts: Vec::new(),
            ahead: BTreeMap::new(),
            clock,
            woken,
            must_reach_ends: true,
            has_missed_rows: false,
            read: 0,
            passed: 0,
            keyless: 0,
            lost: 0,
            doubtful: 0,
            hidden: BTreeMap::new(),
            duplicates: BTreeMap::new(),
            writer_lag: None,
        }
    }

    fn partitions(&self) -> impl Iterator<Item = (&Source, &PartitionPart)> {
        self.parts.iter().filter_map(|part| Some((&self.sources[part.source], part.partition()?)))
    }

    pub(super) fn principal(&self) -> &Principal {
        &self.permissions.who
    }

    /// Counts all records read from the log, including those that were only indexed, or that lie between wanted ones.
    pub(super) fn really_read(&self) -> u64 {
        let of_streams = self.sources.iter().flat_map(|source| &source.indexed).map(|selection| selection.passed());
        self.read + self.passed + of_streams.sum::<u64>()
    }

    pub(super) fn source_of(&self, part: usize) -> &Source {
        &self.sources[self.parts[part].source]
    }

    /// `unused` returns the first offset of a part that was read and has not given its rows yet.
    pub(super) fn cursor(&self, unused: &dyn Fn(usize) -> Option<Offset>) -> Option<String> {
        if self.options.kind != QueryKind::PushWithCursor {
            return None;
        }
        let positions = self.streams().map(|(source, topic)| {
            let state = topic.state();
            let parts = self.parts.iter().enumerate().filter(|(_, part)| part.source == source);
            let offsets = parts.filter_map(|(index, part)| {
                let reader = &part.partition().filter(|part| part.reader.is_in(&state))?.reader;
                Some((reader.partition.index(), unused(index).unwrap_or(reader.next)))
            });
            StreamPosition { topic: stream_id(&self.service.engine.image(), topic), offsets: offsets.collect() }
        });
        Cursor(positions.collect()).encode()
    }

    /// The sources that a cursor has, each with its index. The others are tables that they look up.
    fn streams(&self) -> impl Iterator<Item = (usize, &Arc<Topic>)> {
        let streams = self.sources.iter().enumerate().filter(|(_, source)| matches!(source.begin, Begin::Stream(..)));
        streams.map(|(index, source)| (index, &source.topic))
    }

    /// The next records of a part in this round, perhaps none of them; none at its end. After an error it may be called
    /// again.
    pub(super) async fn read(&mut self, part: usize, size: ReadSize) -> Result<Option<CallBatch>, QueryCause> {
        match self.ahead.get_mut(&part).and_then(VecDeque::pop_front) {
            Some(batch) => Ok(Some(batch)),
            None => self.read_stored(part, size).await,
        }
    }

    /// The reader of a part whose history a join needs, and the first offset that the next [`read`](Self::read)
    /// covers.
    pub(super) fn history_position(&self, part: usize) -> Option<(&Reader, Offset)> {
        if !matches!(self.source_of(part).begin, Begin::History) {
            return None;
        }
        let reader = &self.parts[part].partition()?.reader;
        // A look-up has read the whole partition in advance.
        Some((reader, if self.ahead.contains_key(&part) { reader.partition.log_start() } else { reader.next }))
    }

    async fn read_stored(&mut self, part: usize, size: ReadSize) -> Result<Option<CallBatch>, QueryCause> {
        let SourcePart { source: index, kind } = &mut self.parts[part];
        let source = &self.sources[*index];
        let mut batch = match kind {
            PartKind::AwaitedScan => unreachable!("a look-up comes before the work of its join"),
            PartKind::Given(sections) => {
                let moment = self.service.engine.moment(None);
                sections.pop_front().map(|section| CallBatch { moment, sections: vec![section] })
            }
            PartKind::Scan(None) => None,
            PartKind::Scan(Some(scan)) => {
                let mut batch = scan.read(&self.service, size).await?;
                if let Some((consistency, batch)) = self.consistency.as_ref().zip(batch.as_mut()) {
                    self.doubtful += consistency.drop_later_rows(*index, &source.topic, batch);
                }
                self.passed += std::mem::take(&mut scan.passed);
                self.hidden.extend(scan.hidden.map(|location| (source.topic.name().clone(), location)));
                self.duplicates.extend(scan.duplicate.map(|location| (source.topic.name().clone(), location)));
                if batch.is_none() {
                    self.has_missed_rows |= scan.has_missed_rows;
                    *kind = PartKind::Scan(None);
                }
                batch
            }
            PartKind::Partition(part) if part.reader.next >= part.end => None,
            PartKind::Partition(part)
                if let Some(subscription) = &source.subscription
                    && let Some((batch, next)) =
                        subscription.read(part.reader.partition.index(), part.reader.next..part.end, size) =>
            {
                part.reader.skip_to(next);
                self.read += batch.record_count() as u64;
                return Ok(Some(batch));
            }
            PartKind::Partition(part) => {
                let who = &self.permissions.who;
                let records =
                    union::read_union(&self.service, who, &source.indexed, &mut part.reader, part.end, size).await?;
                part.check(!matches!(source.begin, Begin::Stream(..)))?;
                self.lost += records.damaged + records.removed;
                Some(records.batch)
            }
        };
        if let Some((subscription, batch)) = source.subscription.as_ref().zip(batch.as_ref()) {
            subscription.note_read(&self.permissions.who, batch).await;
        }
        self.read += batch.as_ref().map_or(0, CallBatch::record_count) as u64;
        if let Some((filter, batch)) = source.key_filter.as_ref().zip(batch.as_mut()) {
            filter.apply(&self.permissions.who, batch).await;
        }
        Ok(batch)
    }

    /// Whether a scan has left out rows, whose later records the next round reads.
    pub(super) fn take_missed_rows(&mut self) -> bool {
        self.must_reach_ends |= self.has_missed_rows;
        std::mem::take(&mut self.has_missed_rows)
    }

    pub(super) fn lag(&self) -> u64 {
        let lags = self.parts.iter().map(|SourcePart { source, kind }| match kind {
            PartKind::AwaitedScan | PartKind::Given(_) => 0,
            PartKind::Scan(scan) => scan.as_deref().map_or(0, TableScan::left) as u64,
            // The feed of the topic does not wake the query when it passes the later offsets.
            PartKind::Partition(part) if part.fed_end.is_some() && self.is_routed(*source) => {
                part.noted_end.0.saturating_sub(part.reader.next.0)
            }
            PartKind::Partition(part) => match self.options.kind {
                QueryKind::Bounded => part.end.0.saturating_sub(part.reader.next.0),
                QueryKind::Push | QueryKind::PushWithCursor => part.lag_after(part.reader.next),
            },
        });
        lags.sum()
    }

    pub(super) fn memory_bytes(&self) -> usize {
        let scans = self.parts.iter().map(|part| match &part.kind {
            PartKind::Scan(Some(scan)) => scan.memory_bytes(),
            _ => size_of::<SourcePart>(),
        });
        let subscriptions = self.sources.iter().filter_map(|source| source.subscription.as_ref());
        let ahead = self.ahead.values().flatten().map(batch_bytes);
        scans.chain(ahead).chain(subscriptions.map(FeedSubscription::memory_bytes)).sum()
    }

    pub(super) fn warnings(&self) -> impl Iterator<Item = Warning> {
        let lag = self.writer_lag.as_ref().map(|lag| self.permissions.writer_warning(lag));
        let counts = [
            (self.keyless, CountUnit::Record, WarningCode::Skipped, "skipped, because a row of a table needs a key"),
            (
                self.lost,
                CountUnit::Offset,
                WarningCode::Lost,
                "lost to damage, or removed before the query came to them",
            ),
            (
                self.doubtful,
                CountUnit::Record,
                WarningCode::IncompleteSource,
                "left out, because of writes during the query",
            ),
        ];
        let counts = counts.into_iter().filter(|(count, ..)| *count > 0);
        let counts = counts.map(|(count, unit, code, cause)| Warning::new(code, cause).counting(count, unit));
        let hidden = self.hidden.iter().map(|(topic, location)| {
            hidden_value_warning(&self.service.engine.image(), self.principal(), topic, *location)
        });
        let duplicates =
            self.duplicates.iter().map(|(topic, location)| duplicate_warning(self.principal(), topic, *location));
        lag.into_iter().chain(counts).chain(hidden).chain(duplicates)
    }
}

impl Source {
    pub(super) fn is_table_of(&self, look_up: &LookUp) -> bool {
        self.stage == look_up.stage && self.topic.name().as_str() == look_up.topic
    }
}

impl KeyFilter {
    /// Returns `None` if the term's column needs the record's value.
    pub(super) fn new(engine: &EngineHandle, topic: &TopicName, term: &RoutingTerm) -> Option<Box<Self>> {
        if term.column.reads_value() {
            return None;
        }
        Some(Box::new(Self { reader: RouteReader::new(engine, topic, &term.column), values: term.values.clone() }))
    }

    /// Keeps all records if a schema is missing, which the steps then wait for.
    async fn apply(&self, who: &Principal, batch: &mut CallBatch) {
        let Ok(routes) = self.reader.read(who, batch).await else { return };
        if routes.len() != batch.record_count() || routes.iter().all(|record| self.keeps(record)) {
            return;
        }
        let mut routes = routes.iter();
        batch.retain(&mut |_| routes.next().is_some_and(|record| self.keeps(record)));
    }

    fn keeps(&self, record: &RoutedRecord) -> bool {
        match record.route {
            Route::Value(value) => self.values.binary_search(&value).is_ok(),
            // The tombstone of a table's row has no route.
            Route::Nobody => record.key.is_some(),
            Route::All => true,
        }
    }
}

impl SourcePart {
    /// Whether the round has records for it.
    pub(super) fn has_more(&self) -> bool {
        match &self.kind {
            PartKind::AwaitedScan => true,
            PartKind::Given(sections) => !sections.is_empty(),
            PartKind::Scan(scan) => scan.is_some(),
            PartKind::Partition(part) => part.reader.next < part.end,
        }
    }

    fn partition(&self) -> Option<&PartitionPart> {
        if let PartKind::Partition(part) = &self.kind { Some(part) } else { None }
    }
}
