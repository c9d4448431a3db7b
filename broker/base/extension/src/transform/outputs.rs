//! Limits the records that one call may emit. A module can refer to an input record with one byte, and the broker must
//! then store the whole record. So the broker counts the size before it creates the records.

use bytes::Bytes;
use levada_model::{Header, Record, Timestamp, limits};

use super::{EmittedPart, EmittedRecord, Verdict};
use crate::layout::at_most_in_all;
use crate::{CallBatch, ModuleCallError, ModuleResultError};

/// The memory of a record besides its parts: the struct, its position and its timestamp.
const RECORD_BYTES: usize = size_of::<(Record, [Timestamp; 4])>();
/// The memory of a header besides its name and value: the struct, and the allocation of the name.
const HEADER_BYTES: usize = size_of::<Header>() + 16;

/// The space for the emitted records of one call, counted as memory. The fields are the part that is taken.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct OutputRoom {
    records: usize,
    bytes: usize,
}

impl OutputRoom {
    /// Reserves space for the verdict on `input`, which has index `item` in the call. Reserves nothing if it fails.
    ///
    /// # Errors
    /// [`ModuleResultError::TooManyInAll`] if the space is not enough, [`ModuleResultError::Timestamp`] if a timestamp
    /// is out of range.
    pub fn take(&mut self, item: usize, input: &Record, verdict: &Verdict) -> Result<(), ModuleResultError> {
        if let Verdict::Emit(emitted) = verdict {
            emitted.iter().try_for_each(|emitted| check_timestamp(item, emitted))?;
        }
        let (records, bytes) = match verdict {
            Verdict::Drop | Verdict::Reject(_) => (0, 0),
            Verdict::Pass => (1, held(input.key.as_deref(), input.value.as_deref(), &input.headers)),
            Verdict::Emit(emitted) => (emitted.len(), emitted.iter().map(|emitted| held_instead(emitted, input)).sum()),
        };
        let records = self.records.saturating_add(records);
        let bytes = self.bytes.saturating_add(bytes);
        at_most_in_all(item, "records", records, limits::REQUEST_RECORDS_MAX)?;
        at_most_in_all(item, "bytes of records", bytes, limits::MODULE_OUTPUT_BYTES_MAX)?;
        *self = Self { records, bytes };
        Ok(())
    }
}

/// Checks that there is space for all records that a call emits.
///
/// # Errors
/// The first record without space, or the first malformed one.
pub fn check_outputs(batch: &CallBatch, verdicts: &[Verdict]) -> Result<(), ModuleCallError> {
    let mut room = OutputRoom::default();
    for (item, (record, verdict)) in batch.records().zip(verdicts).enumerate() {
        room.take(item, &record?.to_record()?, verdict)?;
    }
    Ok(())
}

pub(crate) fn check_timestamp(item: usize, emitted: &EmittedRecord) -> Result<(), ModuleResultError> {
    match emitted.timestamp {
        EmittedPart::Given(timestamp)
            if !u64::try_from(timestamp.0).is_ok_and(|time| time <= limits::JSON_INTEGER_MAX) =>
        {
            Err(ModuleResultError::Timestamp { item, timestamp })
        }
        _ => Ok(()),
    }
}

fn held_instead(emitted: &EmittedRecord, input: &Record) -> usize {
    let key = emitted.key.as_ref().or_else(|| &input.key);
    let value = emitted.value.as_ref().or_else(|| &input.value);
    held(key.as_deref(), value.as_deref(), emitted.headers.as_ref().or_else(|| &input.headers))
}

/// The memory of a record with these parts.
pub(crate) fn held(key: Option<&[u8]>, value: Option<&[u8]>, headers: &[Header]) -> usize {
    let mut bytes = RECORD_BYTES + key.map_or(0, <[u8]>::len) + value.map_or(0, <[u8]>::len);
    for header in headers {
        bytes += HEADER_BYTES + header.name.len() + header.value.as_ref().map_or(0, Bytes::len);
    }
    bytes
}
