//! Errors in a module's result, and the limits for results.

use levada_model::{Timestamp, limits};
use thiserror::Error;

/// An error in a module's result. The whole result is rejected.
#[derive(Clone, Debug, PartialEq, Eq, Error)]
pub enum ModuleResultError {
    /// The result is too large.
    #[error("the result has {bytes} bytes; at most {bytes_max} are allowed")]
    TooLarge { bytes: usize, bytes_max: usize },
    /// The result has another layout version.
    #[error("the result has layout version {got}; expected {}", super::LAYOUT_VERSION)]
    Version {
        /// The first byte.
        got: u8,
    },
    /// Reserved bytes are not zero.
    #[error("reserved bytes of the result's header are not 0")]
    Reserved,
    /// The result is too short for its lengths or counts.
    #[error("item {item} of the result ends inside its {part}")]
    CutOff {
        /// Index of the item in which the result ends; the number of items if it ends before the first one.
        item: usize,
        /// The part of the item.
        part: &'static str,
    },
    /// The result has bytes after its last item.
    #[error("the result has {bytes} bytes after its last item")]
    Trailing {
        /// The number of trailing bytes.
        bytes: usize,
    },
    /// The result has another number of items.
    #[error("the result has {got} items; expected {expected}")]
    Count {
        expected: usize,
        /// The number in the result, or in its header.
        got: usize,
    },
    /// The indexes of the records are not in ascending order.
    #[error("item {item} of the result keeps record {place} after record {before}")]
    Order {
        /// Index in the result.
        item: usize,
        /// Index of the record.
        place: u32,
        /// Index of the record in the previous item.
        before: u32,
    },
    /// The record does not exist.
    #[error("item {item} of the result keeps record {place}; the call has {records}")]
    OutOfRange {
        /// Index in the result.
        item: usize,
        /// Index of the record.
        place: u32,
        /// The number of records in the call.
        records: usize,
    },
    /// An unknown code.
    #[error("item {item} of the result has the unknown {part} {code}")]
    Unknown {
        /// Index in the result.
        item: usize,
        /// The part of the item.
        part: &'static str,
        code: u8,
    },
    /// A negative length other than -1.
    #[error("item {item} of the result has the invalid length {length} for its {part}")]
    Length {
        /// Index in the result.
        item: usize,
        /// The part of the item.
        part: &'static str,
        length: i32,
    },
    /// An item is null.
    #[error("item {item} of the result is null")]
    Null {
        /// Index in the result.
        item: usize,
    },
    /// A text is not UTF-8.
    #[error("item {item} of the result: its {part} is not UTF-8")]
    Utf8 {
        /// Index in the result.
        item: usize,
        /// The part of the item that is not UTF-8.
        part: &'static str,
    },
    #[error("item {item} of the result: {got} {part}; at most {max} are allowed")]
    TooMany {
        /// Index in the result.
        item: usize,
        /// What is limited, with its unit.
        part: &'static str,
        /// The number in the result.
        got: usize,
        max: usize,
    },
    /// All outputs of the call together exceed a limit, so a smaller batch may succeed.
    #[error("item {item} of the result: {got} {part} in all; at most {max} are allowed")]
    TooManyInAll {
        /// Index in the result.
        item: usize,
        /// What is limited, with its unit.
        part: &'static str,
        /// The number up to that item.
        got: usize,
        max: usize,
    },
    /// The timestamp of a record is out of range. The range is the same as for produced records.
    #[error("item {item} of the result has the timestamp {}; expected 0 to 2^53 - 1", .timestamp.0)]
    Timestamp {
        /// Index in the result.
        item: usize,
        timestamp: Timestamp,
    },
    /// The state of a key exceeds the limit of its processor.
    #[error("{bytes} bytes of state; at most {bytes_max} are allowed: {}", state_remedy(*.bytes))]
    StateTooLarge {
        /// The size of its JSON text.
        bytes: usize,
        bytes_max: usize,
    },
    /// A stateful module emits to an output that its processor does not have.
    #[error(
        "the module names the output {name:?}, but the processor has {known}; add it to stateful.outputs in its definition"
    )]
    UnknownOutput {
        name: String,
        /// The names of the outputs, as text.
        known: String,
    },
    /// Another error, in the result for one group key.
    #[error("key {key:?}: {error}")]
    OfKey {
        /// The start of the key.
        key: String,
        error: Box<ModuleResultError>,
    },
    /// A timer is beyond the range of times.
    #[error("the result sets the timer {}; expected milliseconds since 1970, at most 2^53 - 1", .timer.0)]
    TimerTooLate { timer: Timestamp },
    /// The event of a timer has set a timer that is not later, which would fire without end.
    #[error("the event of the timer {} sets the timer {}; it may only set a later one", .fired.0, .timer.0)]
    TimerNotLater {
        /// The timer of the event.
        fired: Timestamp,
        /// The new one.
        timer: Timestamp,
    },
    /// Each timer of a key sets the next one, and they are too far behind stream time for their distance.
    #[error(
        "the module sets timers without end: each is {step_ms} ms after the last one, and they are {behind_ms} ms behind the stream \
         time; set a later timer, or stop when the key has no more work"
    )]
    TimersWithoutEnd {
        /// The distance of the last two.
        step_ms: i64,
        /// The distance of the last one to stream time minus the grace.
        behind_ms: i64,
    },
    /// A timer has no record whose value an emitted one could copy.
    #[error(r#"the event of a timer emits a record without a value; give it a value, or "tombstone": true"#)]
    TimerWithoutValue,
    #[error("the result is invalid: {detail}")]
    Json {
        /// A description, with at most [`MODULE_REASON_BYTES_MAX`](limits::MODULE_REASON_BYTES_MAX) bytes.
        detail: String,
    },
}

impl ModuleResultError {
    /// A JSON error. The detail may quote the module's text, so it is cut like any reason.
    pub(super) fn json(mut detail: String) -> Self {
        detail.truncate(detail.floor_char_boundary(limits::MODULE_REASON_BYTES_MAX));
        Self::Json { detail }
    }
}

fn state_remedy(bytes: usize) -> String {
    let split = r#"split the key with a second field, as in "group_by":{"json":["/user","/day"]}"#;
    match limits::STATEFUL_STATE_BYTES_MAX {
        max if bytes <= max => format!("raise stateful.state_bytes_max (up to {max}), or {split}"),
        _ => split.to_owned(),
    }
}

/// The limits for a module's result.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct ModuleResultLimits {
    /// Bytes of the whole result.
    pub result_bytes_max: usize,
    /// Records that replace one record.
    pub emitted_records_max: usize,
    /// Records that replace others, in the whole result.
    pub emitted_in_all_max: usize,
    /// Bytes of the new parts of one record, and of one value of an aggregator. The target topic has its own limit for
    /// the whole record.
    pub record_bytes_max: usize,
    pub reason_bytes_max: usize,
    /// Bytes of an accumulator. Each use has its own lower limit.
    pub accumulator_bytes_max: usize,
}

impl ModuleResultLimits {
    /// Returns the most that any use of a transform may allow. Each use then checks its own limit.
    pub fn of_any_use() -> Self {
        Self { emitted_records_max: limits::MODULE_EMITTED_RECORDS_SETTING_MAX, ..Self::default() }
    }
}

impl Default for ModuleResultLimits {
    fn default() -> Self {
        Self {
            result_bytes_max: limits::MODULE_ANSWER_BYTES_MAX,
            emitted_records_max: limits::MODULE_EMITTED_RECORDS_MAX,
            emitted_in_all_max: limits::REQUEST_RECORDS_MAX,
            record_bytes_max: limits::MODULE_ANSWER_BYTES_MAX,
            reason_bytes_max: limits::MODULE_REASON_BYTES_MAX,
            accumulator_bytes_max: limits::MODULE_ANSWER_BYTES_MAX,
        }
    }
}
