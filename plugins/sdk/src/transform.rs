//! Filters, which keep or drop records, and transforms, which can also change or reject them.

use serde::Serialize;

use crate::{Module, Record};

/// Keeps or drops records: as a step of a processor, or as the filter of a read or subscription.
pub trait Filter: Module {
    /// Returns whether to keep the record. The result must depend only on the record and its [`call`](Record::call):
    /// the broker chooses the size of the batches, and may send records again.
    fn keep(&self, record: &Record<'_>) -> bool;
}

/// Passes, drops, changes or rejects records: as a step of a processor, or as the validator of a topic.
pub trait Transform: Module {
    /// Returns the verdict for a record. It must depend only on the record and its [`call`](Record::call).
    fn transform(&self, record: &Record<'_>) -> Verdict;
}

/// The result of a transform for a record.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Verdict {
    /// The record passes unchanged.
    Pass,
    /// The record is dropped.
    Drop,
    /// Another record replaces it.
    Replace(Emitted),
    /// These records replace the input, in order: up to 100, or the step's `records_max`. An empty list drops it.
    Emit(Vec<Emitted>),
    /// The record is invalid, with the reason (up to 1 KiB). As a validator, this rejects the request, and the producer
    /// gets the reason. A processor handles the record as its `on_error` says.
    Reject(String),
}

/// A record that replaces another. Parts that are not set are copied from the replaced record, also parts that the
/// module does not read.
///
/// ```
/// use levada_plugin::{Emitted, Verdict};
///
/// let counted = Emitted::new().key("user-7").json(&serde_json::json!({"n": 2}));
/// let verdict = Verdict::Emit(vec![counted, Emitted::new().tombstone()]);
/// # assert!(matches!(verdict, Verdict::Emit(records) if records.len() == 2));
/// ```
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Emitted {
    pub(crate) to: Option<String>,
    pub(crate) key: Source<Option<Vec<u8>>>,
    pub(crate) value: Source<Option<Vec<u8>>>,
    pub(crate) headers: Source<Vec<(String, Option<Vec<u8>>)>>,
    pub(crate) timestamp_ms: Source<i64>,
}

/// Where a part comes from.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(crate) enum Source<T> {
    /// The replaced record.
    #[default]
    Input,
    /// The module supplies the part.
    Given(T),
}

impl Emitted {
    /// Creates an unchanged copy of the replaced record.
    #[must_use]
    pub fn new() -> Self {
        Self::default()
    }

    /// Sends the record to one of the `outputs` of the step or the stateful module, instead of the sink.
    #[must_use]
    pub fn to(self, output: impl Into<String>) -> Self {
        Self { to: Some(output.into()), ..self }
    }

    /// Sets the key.
    #[must_use]
    pub fn key(self, key: impl Into<Vec<u8>>) -> Self {
        Self { key: Source::Given(Some(key.into())), ..self }
    }

    /// Removes the key.
    #[must_use]
    pub fn no_key(self) -> Self {
        Self { key: Source::Given(None), ..self }
    }

    /// Sets the value.
    #[must_use]
    pub fn value(self, value: impl Into<Vec<u8>>) -> Self {
        Self { value: Source::Given(Some(value.into())), ..self }
    }

    /// Sets the value to the JSON form of `value`.
    ///
    /// # Panics
    /// When the value has no JSON form, such as a map with keys that are not text.
    #[must_use]
    pub fn json<T: Serialize>(self, value: &T) -> Self {
        self.value(serde_json::to_vec(value).expect("the value has a JSON form"))
    }

    /// Removes the value, which makes the record a tombstone.
    #[must_use]
    pub fn tombstone(self) -> Self {
        Self { value: Source::Given(None), ..self }
    }

    /// Replaces all headers.
    #[must_use]
    pub fn headers(self, headers: Vec<(String, Option<Vec<u8>>)>) -> Self {
        Self { headers: Source::Given(headers), ..self }
    }

    /// Sets the timestamp, in milliseconds since 1970 (UTC).
    #[must_use]
    pub fn timestamp_ms(self, timestamp_ms: i64) -> Self {
        Self { timestamp_ms: Source::Given(timestamp_ms), ..self }
    }
}
