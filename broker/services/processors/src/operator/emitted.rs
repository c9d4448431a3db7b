//! The records that a stateful module emits, for a task and for a dry run. Not here: how they are stored (`tasks::operator`).

use levada_engine::keep_stored;
use levada_metadata::ProcessorSpec;
use levada_model::{Record, Timestamp, TopicName};
use levada_streams::Emission;

use crate::steps::outcome::Output;

/// The topic of an output of the document; without an index, its sink.
pub(crate) fn output_topic(document: &ProcessorSpec, output: Option<usize>) -> &TopicName {
    output.map_or(&document.sink, |index| &document.named_outputs()[index].1)
}

/// An emitted record with all its parts. `inputs` is what the operator got. It copies no key and no value.
pub(crate) fn complete_record(emission: &Emission, inputs: &[Output]) -> (Timestamp, Record) {
    let record = emission.record.clone();
    let Some(input) = emission.input.map(|index| &inputs[index]) else {
        return record.in_place_of(Timestamp(0), &Record::default());
    };
    let (timestamp, mut record) = record.in_place_of(input.timestamp, &input.record);
    if let Some(stored) = &input.stored {
        keep_stored(stored, &input.record, &mut record);
    }
    (timestamp, record)
}
