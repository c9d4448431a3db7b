//! The byte layouts of the contract for modules: readers of calls, and writers of results.
//! `plugins/wit/0.1.0/layouts.md` and `plugins/wit/stateful-0.1.0/events.md` describe them. Module authors use records,
//! never these bytes.

mod answers;
mod batch;
mod events;
mod groups;
mod keys;
mod reader;
mod varint;
#[cfg(test)]
mod vectors;
mod verdicts;

pub(crate) use answers::{AnswerWriter, decode_answers};
pub(crate) use batch::{Batch, RecordParts, SectionHead, put_section};
pub use batch::{Headers, Record};
pub(crate) use events::{ResultWriter, each_event};
pub(crate) use groups::{GroupRef, Groups, put_group};
pub use keys::KeyRecord;
pub(crate) use keys::{Keys, encode_keys};
pub use reader::LayoutError;
pub(crate) use verdicts::{VerdictWriter, decode_verdicts};

/// The version of the layouts that this crate reads and writes.
pub(crate) const LAYOUT_VERSION: u8 = 1;
