//! Reads the records of a stream that one of several indexes finds, each once and in the order of their offsets.

use std::sync::Arc;

use levada_extension::{CallBatch, SectionWriter};
use levada_model::{Offset, Principal};
use levada_processors::{ReadSize, StoredRecords};

use crate::error::QueryCause;
use crate::key_index::RecordSelection;
use crate::reader::Reader;
use crate::service::QueryService;

/// Reads as [`Reader::read`] does, but skips the records that all selections exclude, if there are selections.
pub(super) async fn read_union(
    QueryService { indexes, processors, .. }: &QueryService,
    who: &Principal,
    selections: &[Arc<RecordSelection>],
    reader: &mut Reader,
    mut end: Offset,
    size: ReadSize,
) -> Result<StoredRecords, QueryCause> {
    let Some((last, others)) = selections.split_last() else {
        return Ok(reader.read(processors, who, end, size).await?);
    };
    let mut earlier = Vec::new();
    for selection in others {
        let mut ahead = reader.clone();
        let records = indexes.read_selected(who, selection, &mut ahead, end, size).await?;
        if ahead.next == reader.next {
            return Ok(records);
        }
        // No selection reads beyond an earlier one, so all have covered the offsets that the last one passes.
        end = end.min(ahead.next);
        earlier.push(records);
    }
    let mut union = indexes.read_selected(who, last, reader, end, size).await?;
    if earlier.is_empty() {
        return Ok(union);
    }
    let batches = earlier.iter().chain([&union]).map(|records| &records.batch);
    let mut records: Vec<_> =
        batches.flat_map(|batch| batch.records().flatten()).filter(|record| record.offset < reader.next).collect();
    records.sort_by_key(|record| record.offset);
    records.dedup_by_key(|record| record.offset);
    let mut writer = SectionWriter::default();
    for record in records {
        let headers = record.to_record().map(|record| record.headers).unwrap_or_default();
        writer.push(record.offset, record.timestamp, record.key, record.value, &headers);
    }
    let section = writer.finish(reader.topic.name().clone(), reader.partition.index());
    let sections = if section.record_count > 0 { vec![section] } else { Vec::new() };
    union.batch = CallBatch { moment: union.batch.moment, sections };
    union.damaged = earlier.iter().fold(union.damaged, |most, records| most.max(records.damaged));
    Ok(union)
}
