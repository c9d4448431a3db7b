//! `RETURNING`: a `SELECT` that reads only the records of the changed rows. These are the records that the statement
//! has written or deleted itself, so no other writer can come between the change and its result.

use std::collections::HashMap;
use std::sync::Arc;

use levada_api::{SqlLine, SqlLineType};
use levada_engine::{Fetched, Topic, refresh_marks};
use levada_extension::{CallSection, SectionWriter};
use levada_model::{Offset, PartitionIndex, Principal, Record, Timestamp, Warning};
use levada_sql::syntax::Statement;
use levada_sql::{Span, SqlError};
use levada_threads::{CpuWork, boxed, run_for};

use super::APPEND_ROWS_MAX;
use crate::error::QueryCause;
use crate::lines::{row_of, warning_of};
use crate::memory::Share;
use crate::prepared::PreparedQuery;
use crate::query::{GAP_OFFSETS_MAX, permissions, prepare, start_inner};
use crate::request_context::RequestContext;
use crate::service::QueryService;
use crate::statements::Answer;
use crate::tombstones::read_uncommitted;

/// The changed stream or table is the first source of the query.
const CHANGED_SOURCE: usize = 0;

/// The `RETURNING` of a statement, while that statement runs.
pub(crate) struct Returning {
    query: PreparedQuery,
    topic: Arc<Topic>,
    span: Span,
    rows: Vec<ChangedRow>,
    /// The locations of further rows, whose records only the log has.
    stored: Vec<(PartitionIndex, Offset)>,
    memory: Share,
}

/// The record that a row has after a change, or had before its deletion.
pub(super) struct ChangedRow {
    pub(super) partition: PartitionIndex,
    pub(super) offset: Offset,
    pub(super) timestamp: Timestamp,
    pub(super) record: Record,
}

type RowsByLocation = HashMap<(PartitionIndex, Offset), ChangedRow>;

impl Returning {
    /// Plans the query and checks its permissions, so that a mistake changes no row. None without `RETURNING`.
    #[boxed]
    pub(crate) async fn prepare(
        service: &QueryService,
        context: &RequestContext,
        statement: &Statement,
    ) -> Result<Option<Box<Self>>, QueryCause> {
        let Some(select) = statement.returning_query() else { return Ok(None) };
        let who = &context.who;
        let query = prepare(service, context, &Arc::new(select)).await?;
        permissions(service, who, &query, false).authorize()?;
        let (changed, others) = query.plan.sources.split_first().expect("the query has FROM");
        // PostgreSQL would read the rows from before the statement, and this query runs after it.
        if let Some(again) = others.iter().find(|source| source.topic == changed.topic) {
            let detail = format!("a query in RETURNING cannot read {}: run it as a SELECT of its own", changed.name);
            return Err(SqlError::invalid(again.span, detail).into());
        }
        let name = query.topics.iter().find(|topic| topic.as_str() == changed.topic).expect("the query reads it");
        let topic = service.engine.readable_topic(who, name).await?;
        let memory = service.indexes.memory.for_query(who);
        Ok(Some(Box::new(Self { query, topic, span: statement.span, rows: Vec::new(), stored: Vec::new(), memory })))
    }

    /// Adds rows that an append has stored at these locations, perhaps in an earlier attempt of the request.
    pub(crate) fn add_stored(&mut self, locations: impl IntoIterator<Item = (PartitionIndex, Offset)>) {
        self.stored.extend(locations);
    }

    /// Runs the query, after the statement has changed its rows.
    #[boxed]
    pub(crate) async fn run(
        mut self,
        service: &Arc<QueryService>,
        who: &Principal,
    ) -> Result<(Answer, Vec<Warning>), QueryCause> {
        self.read_stored(service, who).await?;
        let Self { mut query, topic, rows, mut memory, .. } = self;
        let bytes = rows.iter().map(|row| row.record.size_bytes()).sum();
        let sections = run_for(who, CpuWork::Parse, bytes, move || sections_of(&topic, &rows)).await;
        query.plan.replace_records(CHANGED_SOURCE, sections);
        let mut lines = start_inner(service, who, Arc::new(query)).await?;
        let mut columns = Vec::new();
        let mut rows = Vec::new();
        let mut warnings = Vec::new();
        let mut result_bytes = 0;
        while let Some(chunk) = lines.next().await {
            for (line_type, line) in chunk.map_err(|error| error.cause)?.iter() {
                if line_type == SqlLineType::Row {
                    result_bytes += line.len();
                    rows.push(row_of(line).to_owned());
                } else if line_type == SqlLineType::Warning {
                    warnings.push(warning_of(line));
                } else if let Ok(SqlLine::Columns(described)) = SqlLine::from_json(line) {
                    columns = described.columns;
                }
            }
            count_memory(service, &mut memory, result_bytes)?;
        }
        Ok((Answer::Rows { columns, rows }, warnings))
    }

    /// Fails if records of this size do not fit into memory. Call it before they are changed.
    pub(super) fn reserve(&mut self, service: &QueryService, bytes: usize) -> Result<(), QueryCause> {
        count_memory(service, &mut self.memory, bytes)
    }

    /// The result has the rows in this order.
    pub(super) fn add(&mut self, rows: impl IntoIterator<Item = ChangedRow>) {
        self.rows.extend(rows);
    }

    async fn read_stored(&mut self, service: &QueryService, who: &Principal) -> Result<(), QueryCause> {
        if self.stored.is_empty() {
            return Ok(());
        }
        refresh_marks(self.topic.state_full().partitions()).await?;
        let mut sorted = self.stored.clone();
        sorted.sort_unstable();
        let mut found = RowsByLocation::new();
        for locations in sorted.chunk_by(|location, next| location.0 == next.0) {
            let (partition, first) = locations[0];
            let offsets = (partition, first..locations[locations.len() - 1].1.advance(1));
            found = read_uncommitted(service, who, &self.topic, offsets, found, add_fetched).await?;
        }
        for location in &self.stored {
            let Some(row) = found.remove(location) else {
                let detail = "the statement has taken effect, but compaction or retention has since removed a record \
                              that RETURNING needs: read the current row with SELECT";
                return Err(SqlError::invalid(self.span, detail).into());
            };
            self.rows.push(row);
        }
        Ok(())
    }
}

/// The rows as the input of a query, in their order.
pub(super) fn sections_of(topic: &Topic, rows: &[ChangedRow]) -> Vec<CallSection> {
    let runs = rows.chunk_by(|row, next| {
        row.partition == next.partition && row.offset < next.offset && next.offset.0 - row.offset.0 <= GAP_OFFSETS_MAX
    });
    let sections = runs.flat_map(|run| run.chunks(APPEND_ROWS_MAX)).map(|rows| {
        let mut writer = SectionWriter::default();
        for ChangedRow { offset, timestamp, record, .. } in rows {
            writer.push(*offset, *timestamp, record.key.as_deref(), record.value.as_deref(), &record.headers);
        }
        writer.finish(topic.name().clone(), rows[0].partition)
    });
    sections.collect()
}

fn add_fetched(found: &mut RowsByLocation, fetched: &Fetched) {
    let partition = fetched.partition;
    for stored in fetched.records().flatten() {
        let row = ChangedRow { partition, offset: stored.offset, timestamp: stored.timestamp, record: stored.record };
        found.insert((partition, row.offset), row);
    }
}

fn count_memory(service: &QueryService, memory: &mut Share, bytes: usize) -> Result<(), QueryCause> {
    memory.set(bytes, ("RETURNING", "change fewer rows at once"), &|| service.indexes.drop_oldest())
}
