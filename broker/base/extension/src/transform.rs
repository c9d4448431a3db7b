//! Transforms: they decide about records as steps of processors, filters of reads, and validators of produced records.

mod json_filter;
mod json_map;
mod outputs;

use bytes::Bytes;
use levada_model::{Header, Record, Timestamp};

use crate::{CallBatch, ModuleCallError, WithExceptions};

pub use json_filter::{JsonFilter, is_json_number};
pub use json_map::{JsonMap, JsonMapError, MappedValue};
pub use levada_model::JsonTest;
pub use outputs::{OutputRoom, check_outputs};
pub(crate) use outputs::{check_timestamp, held};

/// Decides what happens to each record.
///
/// Rules for implementations: the result has a verdict for each record of the batch, in order. A verdict depends only
/// on the record and on the call's moment, because the caller chooses the batches and repeats calls with smaller ones.
/// Equal calls have equal results. The caller checks each result with [`check_verdicts`](crate::check_verdicts). It
/// reserves memory in an [`OutputRoom`] before it creates the emitted records.
pub trait Transform: Send + Sync {
    /// The verdicts for the records of a batch.
    ///
    /// # Errors
    /// If the batch has no result. One record may be the cause; smaller batches find it.
    fn transform(&self, batch: &CallBatch) -> Result<Verdicts, ModuleCallError>;

    /// Like [`transform`](Self::transform), but still returns the other verdicts when a script throws on some records.
    ///
    /// # Errors
    /// If the batch has no result.
    fn transform_each(&self, batch: &CallBatch) -> Result<WithExceptions<Verdicts>, ModuleCallError> {
        self.transform(batch).map(WithExceptions::none)
    }

    /// Returns the maximum number of records for a job's first call. A module whose last call was slow takes fewer.
    fn first_call_records(&self) -> usize {
        levada_model::limits::MODULE_SLICE_RECORDS_FIRST
    }
}

/// The verdicts for a batch.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Verdicts {
    /// The indexes of the records that pass, in ascending order; the others are dropped.
    Keep(Vec<u32>),
    /// A verdict for each record.
    Each(Vec<Verdict>),
}

impl Verdicts {
    /// The verdicts one by one, for a batch with `count` records. The caller must have checked them.
    pub fn into_each(self, count: usize) -> Vec<Verdict> {
        match self {
            Self::Each(each) => each,
            Self::Keep(indexes) => {
                let mut each = vec![Verdict::Drop; count];
                indexes.iter().for_each(|index| each[*index as usize] = Verdict::Pass);
                each
            }
        }
    }
}

/// What happens to a record.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Verdict {
    Pass,
    Drop,
    /// These records replace the input record, in order.
    Emit(Vec<EmittedRecord>),
    /// The record is invalid, for this reason.
    Reject(String),
}

/// A record that replaces another one. The default is a copy of it.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct EmittedRecord {
    /// The output that a transform names. The use of the transform checks it.
    pub to: Option<String>,
    pub key: EmittedPart<Option<Bytes>>,
    /// The value; none is a tombstone.
    pub value: EmittedPart<Option<Bytes>>,
    /// Headers in order.
    pub headers: EmittedPart<Vec<Header>>,
    pub timestamp: EmittedPart<Timestamp>,
}

/// The source of a part of an emitted record.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub enum EmittedPart<T> {
    /// The part is copied from the replaced record.
    #[default]
    Input,
    /// The module has supplied the part.
    Given(T),
}

impl EmittedRecord {
    /// The complete record that replaces `input`.
    #[inline]
    pub fn in_place_of(self, timestamp: Timestamp, input: &Record) -> (Timestamp, Record) {
        let record = Record {
            key: self.key.or_else(|| input.key.clone()),
            value: self.value.or_else(|| input.value.clone()),
            headers: self.headers.or_else(|| input.headers.clone()),
        };
        (self.timestamp.or_else(|| timestamp), record)
    }

    /// The size of the new parts, counted as in [`Record::size_bytes`].
    pub fn given_bytes(&self) -> usize {
        let key = if let EmittedPart::Given(Some(key)) = &self.key { key.len() } else { 0 };
        let value = if let EmittedPart::Given(Some(value)) = &self.value { value.len() } else { 0 };
        let headers = match &self.headers {
            EmittedPart::Given(headers) => {
                headers.iter().map(|header| header.name.len() + header.value.as_ref().map_or(0, Bytes::len)).sum()
            }
            EmittedPart::Input => 0,
        };
        key + value + headers
    }
}

impl<T> EmittedPart<T> {
    fn as_ref(&self) -> EmittedPart<&T> {
        match self {
            Self::Input => EmittedPart::Input,
            Self::Given(part) => EmittedPart::Given(part),
        }
    }

    fn or_else(self, input: impl FnOnce() -> T) -> T {
        match self {
            Self::Input => input(),
            Self::Given(part) => part,
        }
    }
}
