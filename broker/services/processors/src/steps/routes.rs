//! Computes the routes of stored records. They are decoded as for the steps of a query, so that both see the same
//! column.

use std::sync::Arc;

use levada_engine::{Decoder, EngineHandle};
use levada_extension::{CallBatch, CallSection};
use levada_model::{ClusterError, Principal, TopicName, limits};
use levada_sql::{Route, RoutedRecord, RoutingColumn};
use levada_threads::{CpuWork, boxed, run_for, run_schema_work};

use super::decoding::{Decoding, without_faults};

/// Reads one routing column from the records of a topic.
#[derive(Clone)]
pub struct RouteReader {
    engine: EngineHandle,
    column: RoutingColumn,
    decoding: Arc<Decoding>,
}

impl RouteReader {
    /// Creates a reader for a topic that the column's row describes.
    pub fn new(engine: &EngineHandle, topic: &TopicName, column: &RoutingColumn) -> Self {
        let decoding = Arc::new(Decoding::of_column(topic, column));
        Self { engine: engine.clone(), column: column.clone(), decoding }
    }

    /// The column that it reads.
    pub fn column(&self) -> &RoutingColumn {
        &self.column
    }

    /// The route of each record, in order. The records must be of one partition.
    ///
    /// # Errors
    /// If this node may lack a schema that the records name, and cannot ask for it.
    #[boxed]
    pub async fn read(&self, who: &Principal, batch: &CallBatch) -> Result<Vec<RoutedRecord>, ClusterError> {
        let decoder = self.decoding.decoder(&self.engine, batch).await?;
        let bytes = batch.sections.iter().map(|section| section.records.len()).sum();
        let column = self.column.clone();
        let batch = batch.clone();
        Ok(match decoder {
            Some(decoder) => run_schema_work(who, bytes, move || routes(&column, Some(&decoder), &batch)).await,
            None => run_for(who, CpuWork::Parse, bytes, move || routes(&column, None, &batch)).await,
        })
    }
}

/// Halves a batch whose records are too large together.
fn routes(column: &RoutingColumn, decoder: Option<&Decoder>, stored: &CallBatch) -> Vec<RoutedRecord> {
    let computed = match decoder {
        Some(decoder) => decode(decoder.clone(), stored).and_then(|decoded| column.routes(&decoded)),
        None => column.routes(stored),
    };
    let count = stored.record_count();
    match computed {
        Some(computed) if computed.len() == count => computed,
        None if count > 1
            && let Ok((front, back)) = stored.split_at(count / 2) =>
        {
            [routes(column, decoder, &front), routes(column, decoder, &back)].concat()
        }
        computed => {
            let mut computed = computed.into_iter().flatten().peekable();
            let all = stored.records().flatten().map(|record| {
                let failed = RoutedRecord { offset: record.offset, route: Route::All, key: None, is_doubtful: true };
                computed.next_if(|routed| routed.offset == record.offset).unwrap_or(failed)
            });
            all.collect()
        }
    }
}

/// The records that decode. None if they are too large together.
fn decode(mut decoder: Decoder, stored: &CallBatch) -> Option<CallBatch> {
    let mut sections = Vec::<CallSection>::new();
    for section in &stored.sections {
        let decoded = decoder.decode_section(section, limits::MODULE_CALL_BYTES_MAX);
        if decoded.rest.is_some() {
            return None;
        }
        sections.push(without_faults(decoded.section, &decoded.faults).ok()?);
    }
    sections.retain(|section| section.record_count > 0);
    Some(CallBatch { moment: stored.moment, sections })
}
