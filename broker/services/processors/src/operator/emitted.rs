//! The records that a stateful module emits, for a task and for a dry run. Not here: how they are stored
//! (`tasks::operator`).

use levada_engine::{RecordLocation, keep_stored};
use levada_metadata::{ProcessorSpec, SinkFormat};
use levada_model::{Record, Timestamp, TopicName};
use levada_streams::{Emission, WaitingRecord};

use crate::steps::outcome::Output;

/// The topic of an output of the document; without an index, its sink.
pub(crate) fn output_topic(document: &ProcessorSpec, output: Option<usize>) -> &TopicName {
    output.map_or(&document.sink, |index| &document.named_outputs().nth(index).expect("its name was checked").1)
}

/// The inputs for the emissions of a sorted module, from the records that it has handled. None without any.
pub(crate) fn handled_inputs(handled: Vec<WaitingRecord>) -> Option<Vec<Output>> {
    if handled.is_empty() {
        return None;
    }
    let inputs = handled.into_iter().map(|waited| {
        let offset = waited.place().offset;
        Output { stored: waited.stored, ..Output::new(offset, waited.time, waited.record) }
    });
    Some(inputs.collect())
}

/// The place of a waiting record in its source.
pub(crate) fn location_of(record: &WaitingRecord) -> RecordLocation {
    let location = record.place();
    (TopicName::new(location.topic).expect("it is the name of a source"), location.partition, location.offset)
}

/// An emitted record with all its parts. `inputs` is what the operator got. It copies no key and no value.
pub(crate) fn complete_record(
    emission: &Emission,
    inputs: &[Output],
    format: Option<SinkFormat>,
) -> (Timestamp, Record) {
    let record = emission.record.clone();
    let Some(input) = emission.input.map(|index| &inputs[index]) else {
        return record.in_place_of(Timestamp(0), &Record::default());
    };
    let (timestamp, mut record) = record.in_place_of(input.timestamp, &input.record);
    if let Some(stored) = stored_for_sink(input, format) {
        keep_stored(stored, &input.record, &mut record);
    }
    (timestamp, record)
}

/// The input of a stateful module with its stored bytes, if the records that pass it may keep them.
pub(crate) fn stored_for_sink(input: &Output, format: Option<SinkFormat>) -> Option<&Record> {
    if format == Some(SinkFormat::Json) { None } else { input.stored.as_deref() }
}
