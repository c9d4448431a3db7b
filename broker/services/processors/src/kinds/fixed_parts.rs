//! The parts of a document on which the states of several kinds depend. A new document that changes one needs a reset.

use levada_api::{ProcessorDocument, ProcessorInput};

use crate::parts::to_text;

/// A JSON pointer to a part of the definition, and a string that changes with that part.
pub(crate) type FixedPart = (&'static str, String);

/// Returns each list of inputs, after the pointer to the part that has it.
pub(crate) fn input_lists(document: &ProcessorDocument) -> Vec<(&'static str, &[ProcessorInput])> {
    match &document.join {
        Some(join) => vec![("/join/left", &join.left.inputs), ("/join/right", &join.right.inputs)],
        None => vec![("", &document.inputs)],
    }
}

/// The index of an input is in the keys of a table, and a side of a join stores the rows as they come.
pub(crate) fn fixed_inputs(document: &ProcessorDocument) -> Option<FixedPart> {
    let inputs = input_lists(document).into_iter().flat_map(|(_, inputs)| inputs);
    let inputs: Vec<_> = inputs.map(|input| (&input.topic, input.row.kind)).collect();
    (!inputs.is_empty()).then(|| ("/inputs", to_text(&inputs)))
}

/// The column that has the time of a row.
pub(super) fn fixed_time(document: &ProcessorDocument) -> Option<FixedPart> {
    let row = document.row.as_ref().filter(|row| row.timestamp.is_some())?;
    Some(("/row/timestamp", to_text(&[&row.timestamp, &row.timestamp_format])))
}
