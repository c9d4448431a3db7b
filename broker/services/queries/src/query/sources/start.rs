//! Where a query begins to read each source, and each partition that is added later. Not here: how far it reads
//! (`rounds`).

use std::sync::Arc;

use levada_engine::{FetchError, PartitionHandle, StartPosition, refresh_marks};
use levada_model::limits::READ_BYTES_DEFAULT;
use levada_model::{Offset, Timestamp};
use levada_processors::{ReadSize, RouteReader};
use levada_sql::{Route, RoutingTerm};
use levada_threads::boxed;

use super::{Begin, PartKind, QueryKind, Source, SourcePart, Sources};
use crate::error::QueryCause;
use crate::key_index::{KeyForm, RecordSelection};
use crate::query::cursor::{self, Cursor, StreamPosition};
use crate::query::partition_part::PartitionPart;
use crate::query::table_scan::{Ranges, RowSelection, TableScan};
use crate::reader::Reader;

/// The number of offsets by which the search for a tail goes back from the end at a time.
const TAIL_STEP_OFFSETS: u64 = 4_096;
const TAIL_READ_SIZE: ReadSize = ReadSize { records: TAIL_STEP_OFFSETS as usize, bytes: READ_BYTES_DEFAULT };

impl Sources {
    /// Fixes the positions that must not depend on the wait for writers.
    pub(in crate::query) async fn open(&mut self, cursor: Option<&str>) -> Result<(), QueryCause> {
        if let Some(cursor) = cursor {
            return self.open_at_cursor(cursor).await;
        }
        for source in 0..self.sources.len() {
            if let Begin::Stream(start, ..) = self.sources[source].begin
                && (start == StartPosition::Latest || self.options.kind == QueryKind::PushWithCursor)
            {
                self.open_source(source).await?;
            }
        }
        Ok(())
    }

    /// Gives a source its parts. If it has them, adds those of new partitions.
    pub(super) async fn open_source(&mut self, index: usize) -> Result<(), QueryCause> {
        let Source { topic, begin, is_open, .. } = &self.sources[index];
        if topic.is_deleted() {
            return Err(FetchError::NotFound(topic.name().clone()).into());
        }
        let readers = match begin {
            Begin::Stream(start, time) if !is_open => {
                let readers = self.stream_readers(&self.sources[index], *start, *time).await?;
                if !self.sources[index].awaits_keys {
                    self.select_records(index, &readers).await?;
                }
                readers
            }
            Begin::CurrentRows if !is_open => {
                let (kind, readers) = self.open_scan(index).await?;
                self.parts.push(SourcePart { source: index, kind });
                readers
            }
            Begin::LookedUpRows if !is_open => {
                self.parts.push(SourcePart { source: index, kind: PartKind::AwaitedScan });
                Vec::new()
            }
            // The scan is all that a bounded query reads of a table.
            Begin::CurrentRows | Begin::LookedUpRows if self.options.kind == QueryKind::Bounded => Vec::new(),
            Begin::Given(sections) => {
                if !is_open {
                    let kind = PartKind::Given(sections.iter().cloned().collect());
                    self.parts.push(SourcePart { source: index, kind });
                }
                Vec::new()
            }
            Begin::History => {
                let new = self.new_partitions(index);
                refresh_marks(&new).await?;
                let image = self.service.engine.image();
                let readers = new.iter().map(|partition| {
                    let start = image.history_start(topic.name(), partition.index());
                    Reader::new(topic, partition, start.max(partition.log_start()))
                });
                readers.collect()
            }
            Begin::Stream(..) | Begin::CurrentRows | Begin::LookedUpRows => {
                let new = self.new_partitions(index);
                refresh_marks(&new).await?;
                new.iter().map(|partition| Reader::new(topic, partition, partition.log_start())).collect()
            }
        };
        self.add_readers(index, readers);
        Ok(())
    }

    /// Lets an open stream give only the records with these keys, or without them all.
    pub(super) async fn look_up_stream(&mut self, index: usize, keys: Option<RoutingTerm>) -> Result<(), QueryCause> {
        let parts = self.parts.iter().filter(|part| part.source == index).filter_map(SourcePart::partition);
        let readers: Vec<_> = parts.map(|part| part.reader.clone()).collect();
        self.sources[index].selection = keys.map_or(RowSelection::All, RowSelection::Term);
        self.select_records(index, &readers).await
    }

    /// Lets the index of a stream exclude records from these positions on.
    async fn select_records(&mut self, index: usize, readers: &[Reader]) -> Result<(), QueryCause> {
        let Source { topic, selection, times, order, indexed, .. } = &mut self.sources[index];
        let mut terms: Vec<_> = selection.terms().iter().map(Some).collect();
        if terms.is_empty() {
            terms.push(None);
        }
        let Some(order) = order else {
            let engine = &self.service.engine;
            let selections =
                terms.into_iter().map(|term| RecordSelection::of_stream(engine, topic, term, times.as_ref()));
            *indexed = selections.flatten().collect();
            return Ok(());
        };
        let who = &self.permissions.who;
        let mut selections = Vec::new();
        for term in terms {
            let first = self.service.indexes.select_first(who, topic, term, times.as_ref(), &order.selection, readers);
            selections.push(first.await?);
        }
        order.bound = selections.iter().filter_map(|first| first.bound()).min();
        *indexed = selections;
        Ok(())
    }

    /// The scan of a table. For a push query, also the readers of the changes after it.
    pub(super) async fn open_scan(&mut self, index: usize) -> Result<(PartKind, Vec<Reader>), QueryCause> {
        let Source { topic, selection, times, order, cut, reads_stored_keys, key_columns, .. } = &self.sources[index];
        let who = &self.permissions.who;
        let is_bounded = self.options.kind == QueryKind::Bounded;
        let form = if *reads_stored_keys { KeyForm::default() } else { KeyForm::decoded(&self.service.engine, topic) };
        // A mirror has one spelling. Its keys can differ in digits of a time that SQL does not read.
        let is_mirrored = self.service.engine.image().mirror_of(topic.name()).is_some();
        let form = if is_mirrored { form } else { form.with_spellings_of(key_columns.as_deref()) };
        let ranges = Ranges { times: times.as_ref(), order: order.as_ref().map(|order| &order.selection), cut: *cut };
        let (mut scan, partitions) =
            TableScan::new(&self.service, who, topic, form, selection, ranges, is_bounded).await?;
        self.restrict(index, &mut scan).await?;
        let Source { selection, order, key_columns, .. } = &mut self.sources[index];
        *key_columns = None;
        if let Some(order) = order {
            order.bound = order.bound.into_iter().chain(scan.bound).min();
        }
        if !matches!(selection, RowSelection::Keys(_)) {
            self.keyless += partitions.iter().map(|partition| partition.keyless).sum::<u64>();
        }
        self.lost += partitions.iter().map(|partition| partition.lost).sum::<u64>();
        let mut readers = Vec::new();
        if !is_bounded {
            // A push query stays for long, and its selection can be large.
            *selection = RowSelection::All;
            readers.extend(partitions.into_iter().map(|partition| partition.reader));
        }
        Ok((PartKind::Scan(Some(Box::new(scan))), readers))
    }

    /// A reader for each partition, which begins at `start` or at `time`, whichever is later.
    async fn stream_readers(
        &self,
        source: &Source,
        start: StartPosition,
        time: Option<Timestamp>,
    ) -> Result<Vec<Reader>, QueryCause> {
        let topic = &source.topic;
        let engine = &self.service.engine;
        let who = &self.permissions.who;
        let mut readers = Vec::new();
        for partition in topic.state_full().partitions() {
            let mut next = match (start, &source.tail_term) {
                (StartPosition::Tail(count), Some(term)) => self.find_tail(source, partition, term, count).await?,
                _ => engine.resolve_position(who, topic, partition, start).await?,
            };
            if let Some(time) = time {
                next = next.max(engine.resolve_position(who, topic, partition, StartPosition::Time(time)).await?);
            }
            readers.push(Reader::new(topic, partition, next));
        }
        Ok(readers)
    }

    /// The first of the last `count` records that the term selects; the end if there is none.
    ///
    /// `tail:N` in the query of a ticket counts only the bearer's records. Otherwise the records of other customers
    /// would push them out, and the bearer would learn how many these are.
    #[boxed]
    async fn find_tail(
        &self,
        source: &Source,
        partition: &Arc<PartitionHandle>,
        term: &RoutingTerm,
        mut count: u64,
    ) -> Result<Offset, FetchError> {
        let engine = &self.service.engine;
        let who = &self.permissions.who;
        let routes = RouteReader::new(engine, source.topic.name(), &term.column);
        let mut end = engine.resolve_position(who, &source.topic, partition, StartPosition::Latest).await?;
        let mut first = end;
        while count > 0 && end > partition.log_start() {
            let start = Offset(end.0.saturating_sub(TAIL_STEP_OFFSETS)).max(partition.log_start());
            let mut reader = Reader::new(&source.topic, partition, start);
            let mut selected = Vec::new();
            while reader.next < end {
                let batch = reader.read(&self.service.processors, who, end, TAIL_READ_SIZE).await?.batch;
                let records = routes.read(who, &batch).await?.into_iter();
                selected.extend(records.filter(
                    |record| matches!(record.route, Route::Value(value) if term.values.binary_search(&value).is_ok()),
                ));
            }
            while count > 0
                && let Some(record) = selected.pop()
            {
                first = record.offset;
                count -= 1;
            }
            end = start;
        }
        Ok(first)
    }

    async fn open_at_cursor(&mut self, text: &str) -> Result<(), QueryCause> {
        if self.options.kind != QueryKind::PushWithCursor {
            return Err(cursor::invalid(
                "only a push query that filters, projects and unites streams, and looks rows up in tables, has a cursor",
            ));
        }
        let (sources, topics): (Vec<_>, Vec<_>) = self.streams().map(|(index, topic)| (index, topic.clone())).unzip();
        for (source, position) in
            sources.into_iter().zip(Cursor::decode(&self.service.engine.image(), &topics, text)?.0)
        {
            self.open_at(source, &position).await?;
        }
        Ok(())
    }

    /// A partition that the position does not name is newer, and begins at its start.
    async fn open_at(&mut self, source: usize, position: &StreamPosition) -> Result<(), QueryCause> {
        let topic = self.sources[source].topic.clone();
        let state = topic.state_full();
        refresh_marks(state.partitions()).await?;
        let mut readers = Vec::new();
        for partition in state.partitions() {
            let named = position.offsets.iter().find(|(index, _)| *index == partition.index());
            let next = named.map_or_else(|| partition.log_start(), |(_, next)| *next);
            if next > partition.high_watermark() {
                return Err(cursor::invalid(format!("it is beyond the end of partition {}", partition.index())));
            }
            readers.push(Reader::new(&topic, partition, next));
        }
        self.add_readers(source, readers);
        Ok(())
    }

    fn add_readers(&mut self, source: usize, readers: Vec<Reader>) {
        self.sources[source].is_open = true;
        let parts = readers.into_iter().map(PartitionPart::new);
        self.parts.extend(parts.map(|part| SourcePart { source, kind: PartKind::Partition(part) }));
        self.parts.shrink_to_fit();
    }

    /// The partitions of a source that have no part.
    pub(super) fn new_partitions(&self, source: usize) -> Vec<Arc<PartitionHandle>> {
        let state = self.sources[source].topic.state_full();
        let mut has_part = vec![false; state.partitions().last().map_or(0, |last| last.index().0 as usize + 1)];
        for part in self.parts.iter().filter(|part| part.source == source).filter_map(SourcePart::partition) {
            if part.reader.is_in(&state) {
                has_part[part.reader.partition.index().0 as usize] = true;
            }
        }
        state.partitions().filter(|partition| !has_part[partition.index().0 as usize]).cloned().collect()
    }
}
