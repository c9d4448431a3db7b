//! `tail:N` in the query of a ticket, which counts only the holder's records. Otherwise the records of other customers
//! would push them out, and the holder would learn how many these are. Not here: all other start positions
//! (`levada_engine`).

use std::sync::Arc;

use levada_engine::{FetchError, PartitionHandle, StartPosition};
use levada_model::Offset;
use levada_model::limits::READ_BYTES_DEFAULT;
use levada_processors::{ReadSize, RouteReader};
use levada_sql::{Route, RoutingTerm};
use levada_threads::boxed;

use super::{Source, Sources};
use crate::reader::Reader;

/// The number of offsets by which the search goes back from the end at a time.
const STEP_OFFSETS: u64 = 4_096;
const READ_SIZE: ReadSize = ReadSize { records: STEP_OFFSETS as usize, bytes: READ_BYTES_DEFAULT };

impl Sources {
    /// The offset at which a stream begins in a partition.
    pub(super) async fn resolve_start(
        &self,
        source: &Source,
        partition: &Arc<PartitionHandle>,
        start: StartPosition,
    ) -> Result<Offset, FetchError> {
        match (start, &source.tail_term) {
            (StartPosition::Tail(count), Some(term)) => self.find_tail(source, partition, term, count).await,
            _ => self.service.engine.resolve_position(&self.permissions.who, &source.topic, partition, start).await,
        }
    }

    /// The first of the last `count` records that the term selects; the end if there is none.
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
            let start = Offset(end.0.saturating_sub(STEP_OFFSETS)).max(partition.log_start());
            let mut reader = Reader::new(&source.topic, partition, start);
            let mut selected = Vec::new();
            while reader.next < end {
                let batch = reader.read(&self.service.processors, who, end, READ_SIZE).await?.batch;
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
}
