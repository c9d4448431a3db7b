//! What happens between the steps of one of a document's `inputs` and the `row` that reads their rows, and before the
//! steps `after`.

use std::io::Write;

use levada_model::PartitionIndex;

use super::outcome::{BatchOutcome, Output};

/// How rows become those of their reader.
#[derive(Clone, Copy)]
pub(super) struct Handover {
    pub(super) keys: Keys,
    /// Whether the reader takes the time of a row from a column. The times of the records then mean nothing.
    pub(super) has_own_time: bool,
}

/// The keys that the reader needs.
#[derive(Clone, Copy)]
pub(super) enum Keys {
    /// The reader reads a stream, which has no tombstones.
    Kept,
    /// The reader reads a table, and the input with this index is a table too. Each key is prefixed with the index.
    Prefixed(usize),
    /// The reader reads a table, and the input with this index is a stream. The key of a row is the index and the
    /// position of its record.
    Numbered(usize),
}

impl Handover {
    pub(super) fn apply(self, outputs: &mut Vec<Output>, partition: PartitionIndex, judged: &mut BatchOutcome) {
        if self.has_own_time {
            judged.inputs.iter_mut().for_each(|input| input.time = None);
        }
        let (Keys::Prefixed(index) | Keys::Numbered(index)) = self.keys else {
            return outputs.retain(|output| output.record.value.is_some());
        };
        for of_record in outputs.chunk_by_mut(|one, next| one.offset == next.offset) {
            for (number, output) in of_record.iter_mut().enumerate() {
                let mut key = format!("{index}:").into_bytes();
                match self.keys {
                    Keys::Numbered(_) => {
                        write!(key, "{partition}:{}:{number}", output.offset).expect("memory takes any text")
                    }
                    _ => key.extend_from_slice(output.record.key.as_deref().unwrap_or_default()),
                }
                output.record.key = Some(key.into());
            }
        }
    }
}
