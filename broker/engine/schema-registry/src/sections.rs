//! Decodes records in the form in which modules, processors and SQL get them, so that none of these knows schemas.

use std::collections::BTreeSet;
use std::ops::Range;
use std::sync::Arc;

use levada_converter::SchemaKey;
use levada_extension::{CallRecord, CallSection};
use levada_model::{ClusterError, DecodedSchemas, Offset, RecordPart, SchemaId, TopicName};

use crate::decoder::{Decoded, Decoder, Framed};
use crate::fault::SchemaFault;
use crate::schemas::Schemas;

/// A node that lags is taken to lack at most so many new schemas. This tells a first frame from most other bytes.
const NEW_IDS_MAX: u32 = 1_000;

/// The decoded records at the start of a section.
#[derive(Debug)]
pub struct DecodedSection {
    /// The records, without the frame headers of decoded parts. A part that does not decode has its stored bytes.
    pub section: CallSection,
    /// The records with such a part, in order.
    pub faults: Vec<(Offset, SchemaFault)>,
    /// The first record for which there was no room.
    pub rest: Option<Offset>,
    /// The schemas of the decoded values, in the order of the records.
    pub value_schemas: Vec<SchemaRun>,
}

/// Consecutive records whose values have the same schema.
#[derive(Debug)]
pub struct SchemaRun {
    /// The records need not have each of these offsets.
    pub offsets: Range<Offset>,
    pub id: SchemaId,
    /// The full name of the Protobuf message.
    pub message: Option<String>,
}

impl Schemas {
    /// Like [`decoder`](Self::decoder), for these records. If they name a schema that this node lacks, the node first
    /// catches up.
    ///
    /// # Errors
    /// If the topic has schemas, and the node cannot catch up.
    pub async fn decoder_for(
        self: &Arc<Self>,
        topic: &TopicName,
        setting: DecodedSchemas,
        sections: &[CallSection],
    ) -> Result<Option<Decoder>, ClusterError> {
        let decoder = self.decoder(topic, setting);
        if setting == DecodedSchemas::None || !self.can_lag() {
            return Ok(decoder);
        }
        let [missing, first] = self.missing_in(decoder.as_ref(), sections);
        if missing.is_empty() && first.is_empty() {
            return Ok(decoder);
        }
        self.learn(&missing).await?;
        // Probably these are no frames, and such topics work without a quorum.
        if self.learn(&first).await.is_err() {
            self.remember(&first);
        }
        Ok(self.decoder(topic, setting))
    }

    /// The schemas that the parts with a subject lack, and those that would be the first ones of other parts. For the
    /// latter, only the first record of each section is read.
    fn missing_in(&self, decoder: Option<&Decoder>, sections: &[CallSection]) -> [BTreeSet<Option<SchemaKey>>; 2] {
        let mut missing = BTreeSet::new();
        let mut first = BTreeSet::new();
        let newest = self.registry().last_id.0.saturating_add(NEW_IDS_MAX);
        for part in RecordPart::BOTH {
            let Some(decoder) = decoder.filter(|decoder| decoder.decodes(part)) else {
                let frames = sections.iter().filter_map(|section| frame_of(&section.read().next()?.ok()?, part));
                let new = frames
                    .filter(|frame| frame.is_in_header() || matches!(frame.key, SchemaKey::Id(id) if id.0 <= newest));
                first.extend(new.map(|framed| Some(framed.key)));
                continue;
            };
            let records = sections.iter().flat_map(CallSection::read).flatten();
            let keys: BTreeSet<_> = records.filter_map(|record| Some(frame_of(&record, part)?.key)).collect();
            missing.extend(keys.into_iter().filter(|key| decoder.allowed_id(part, *key).is_err()).map(Some));
        }
        [missing, first]
    }
}

impl Decoder {
    /// Decodes the records of a section until its [work](Self::work_bytes) has reached `work_bytes_max`. The result has
    /// no record if the work has reached that number before.
    pub fn decode_section(&mut self, stored: &CallSection, work_bytes_max: usize) -> DecodedSection {
        let mut records = Vec::with_capacity(stored.records.len() * 2);
        let mut record_count = 0;
        let mut faults = Vec::new();
        let mut rest = None;
        let mut value_schemas = Vec::new();
        let mut previous = None;
        let mut texts = [Vec::new(), Vec::new()];
        for record in stored.read() {
            // The reader of the section reports that.
            let Ok(record) = record else {
                return DecodedSection { section: stored.clone(), faults, rest, value_schemas };
            };
            if self.work_bytes >= work_bytes_max {
                rest = Some(record.offset);
                break;
            }
            let mut parts = [record.key, record.value];
            let mut fault = None;
            let mut removed = Vec::new();
            for ((part, bytes), text) in RecordPart::BOTH.into_iter().zip(&mut parts).zip(&mut texts) {
                let Some(stored) = *bytes else { continue };
                if !self.decodes(part) {
                    continue;
                }
                text.clear();
                let header = record.last_header(part.frame_header());
                match self.decode(part, stored, header, text) {
                    Ok(Some(decoded)) => {
                        if part == RecordPart::Value {
                            note_schema(&mut value_schemas, decoded, previous, record.offset);
                        }
                        *bytes = Some(text);
                        removed.extend(header.map(|_| part.frame_header()));
                    }
                    Ok(None) => {}
                    Err(error) => fault = fault.or(Some(error)),
                }
            }
            faults.extend(fault.map(|fault| (record.offset, fault)));
            record.write_with(parts, &removed, &mut records);
            record_count += 1;
            previous = Some(record.offset);
        }
        DecodedSection {
            section: CallSection { record_count, records: records.into(), ..stored.clone() },
            faults,
            rest,
            value_schemas,
        }
    }
}

/// `previous` is the offset of the record before this one. A record without a decoded value ends a run.
fn note_schema(
    runs: &mut Vec<SchemaRun>,
    Decoded { id, message }: Decoded<'_>,
    previous: Option<Offset>,
    offset: Offset,
) {
    let end = offset.advance(1);
    match runs.last_mut() {
        Some(run)
            if run.id == id
                && run.message.as_deref() == message
                && previous.is_some_and(|previous| run.offsets.contains(&previous)) =>
        {
            run.offsets.end = end;
        }
        _ => runs.push(SchemaRun { offsets: offset..end, id, message: message.map(str::to_owned) }),
    }
}

fn frame_of<'a>(record: &CallRecord<'a>, part: RecordPart) -> Option<Framed<'a>> {
    Framed::of([record.key, record.value][part as usize]?, record.last_header(part.frame_header()))
}
