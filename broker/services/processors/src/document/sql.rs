//! Converts the fields of a document that have SQL, and reads them again. Not here: the field of its operator
//! (`kinds`).

use levada_api::{ProcessorDocument, ProcessorJoin, ProcessorRow, ProcessorStep, ProcessorTime, RowKindWord, SinkRow};
use levada_metadata::{AfterSpec, InputSpec, ProcessorSpec, ProcessorStep as StoredStep, SqlSpec};
use levada_model::TopicName;

use crate::fields::Errors;
use crate::kinds::join::{join_of, stream_table_of};
use crate::kinds::plan::{fixed_inputs, input_lists};
use crate::kinds::{AFTER_RULE, fields_of};
use crate::parts::{from_text, to_text};

/// The records of a source that decide the result of a definition.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum SourceUse {
    /// Every record counts, as in a stream.
    Records,
    /// The last record of each key.
    CurrentRows,
    /// Each record of a stream uses the row that the table had at the time of that record.
    LookUp,
}

pub(super) fn sql_spec(document: &ProcessorDocument, errors: &mut Errors) -> SqlSpec {
    if document.join.is_some() && document.row.is_some() {
        errors.push("/row", "each side of a join has its own row");
    }
    let sources = document.sources.iter().enumerate();
    let own_times = sources.map(|(index, source)| (format!("/sources/{index}/timestamp"), &source.timestamp));
    for (pointer, time) in [("/timestamp".to_owned(), &document.timestamp)].into_iter().chain(own_times) {
        if matches!(time, Some(ProcessorTime::Json { .. })) && (document.join.is_some() || document.row.is_some()) {
            errors.push(pointer, "a row names its time itself: use the timestamp of the row");
        }
    }
    SqlSpec {
        row: document.row.as_ref().map(to_text),
        sink_row: document.sink.row.as_ref().map(to_text),
        fixed: fixed_parts(document),
        query: None,
        inputs: inputs(document, errors),
        after: after(document, errors),
        schema_field: schema_field(document),
        view: None,
    }
}

/// A pointer to the first format that has a part of the schemas.
fn schema_field(document: &ProcessorDocument) -> Option<String> {
    let mut formats: Vec<_> = document.row.iter().map(|row| (String::new(), row.format)).collect();
    formats.extend(document.sink.row.iter().map(|row| ("/sink".to_owned(), row.format)));
    if let Some(ProcessorJoin { left, right, .. }) = document.join.as_deref() {
        formats.extend([("/join/left".to_owned(), left.row.format), ("/join/right".to_owned(), right.row.format)]);
    }
    for (reader, inputs) in input_lists(document) {
        formats.extend(
            inputs.iter().zip(0..).map(|(input, index)| (format!("{reader}/inputs/{index}"), input.row.format)),
        );
    }
    let found = formats.into_iter().find(|(_, format)| format.wrapped_key || format.schema_types() != [None, None]);
    found.map(|(part, _)| format!("{part}/row/format"))
}

fn inputs(document: &ProcessorDocument, errors: &mut Errors) -> Vec<InputSpec> {
    if document.join.is_some() && !document.inputs.is_empty() {
        errors.push("/inputs", "each side of a join has its own inputs");
    }
    let mut specs = Vec::new();
    for (reader, inputs) in input_lists(document) {
        for (index, input) in inputs.iter().enumerate() {
            let at = format!("{reader}/inputs/{index}");
            if document.sources.iter().all(|source| source.topic != input.topic) {
                errors.push(format!("{at}/topic"), "expected one of the sources");
            }
            let row = to_text(&input.row);
            let steps = errors.steps(&format!("{at}/steps"), &input.steps);
            let topic = TopicName::new(&input.topic).ok();
            specs.extend(topic.map(|topic| InputSpec { reader: reader.to_owned(), index, topic, row, steps }));
        }
    }
    specs
}

fn after(document: &ProcessorDocument, errors: &mut Errors) -> Option<AfterSpec> {
    let after = document.after.as_ref()?;
    if !fields_of(document).iter().any(|(_, field)| field.companions().after) {
        errors.push("/after", AFTER_RULE);
    }
    Some(AfterSpec { is_table: after.kind == RowKindWord::Table, steps: errors.steps("/after/steps", &after.steps) })
}

/// What a state depends on, besides the fields that the metadata compare themselves.
fn fixed_parts(document: &ProcessorDocument) -> Vec<(String, String)> {
    let parts = match fields_of(document).first() {
        Some((_, field)) => field.fixed_parts(document),
        None => fixed_inputs(document).into_iter().collect(),
    };
    parts.into_iter().map(|(pointer, text)| (pointer.to_owned(), text)).collect()
}

/// How a document uses a source.
pub(crate) fn use_of(spec: &ProcessorSpec, topic: &TopicName) -> SourceUse {
    if stream_table_of(spec).is_some_and(|join| join.right.topics().any(|table| table == topic.as_str())) {
        return SourceUse::LookUp;
    }
    let rows = rows_of(spec, topic);
    let is_table = !rows.is_empty() && rows.iter().all(|row| row.kind == RowKindWord::Table);
    if is_table { SourceUse::CurrentRows } else { SourceUse::Records }
}

/// Whether a processor with state reads a source as a table.
pub(crate) fn is_table(spec: &ProcessorSpec, topic: &TopicName) -> bool {
    spec.has_state() && spec.reads_as_table(topic)
}

/// Whether a document reads the keys, and whether the values, of a source as they are stored, and not decoded.
pub fn reads_stored(spec: &ProcessorSpec, topic: &TopicName) -> [bool; 2] {
    let rows = rows_of(spec, topic);
    [0, 1].map(|part| rows.iter().any(|row| row.format.reads_stored()[part]))
}

/// Whether a document reads a source with the logical types of Kafka Connect.
pub fn decodes_connect_types(spec: &ProcessorSpec) -> bool {
    spec.sources.iter().flat_map(|source| rows_of(spec, &source.topic)).any(|row| row.decodes_connect_types)
}

/// The rows as which a document reads a topic.
fn rows_of(spec: &ProcessorSpec, topic: &TopicName) -> Vec<ProcessorRow> {
    reads_of(spec, topic).into_iter().map(|(row, _)| row).collect()
}

/// The rows as which a definition reads a topic, each with the SQL steps that come first after it.
pub(crate) fn reads_of(spec: &ProcessorSpec, topic: &TopicName) -> Vec<(ProcessorRow, Vec<ProcessorStep>)> {
    let inputs = spec.sql.inputs.iter().filter(|input| input.topic == *topic);
    let mut reads: Vec<_> =
        inputs.filter_map(|input| Some((from_text(&input.row)?, first_selects(&input.steps)))).collect();
    match join_of(spec) {
        Some(join) => {
            let sides = [join.left, join.right].into_iter();
            let own = sides.filter(|side| side.inputs.is_empty() && side.topic == topic.as_str());
            reads.extend(own.map(|side| (side.row, side.steps)));
        }
        None if reads.is_empty() => {
            reads.extend(spec.sql.row.as_deref().and_then(from_text).map(|row| (row, first_selects(&spec.steps))));
        }
        None => {}
    }
    reads
}

fn first_selects(steps: &[StoredStep]) -> Vec<ProcessorStep> {
    let selects = steps.iter().map_while(|step| match step {
        StoredStep::Select(text) => from_text(text).map(ProcessorStep::Select),
        _ => None,
    });
    selects.collect()
}

/// Whether a column of its rows gives the timestamps of the sink's records.
pub(crate) fn has_sink_time(spec: &ProcessorSpec) -> bool {
    spec.sql.sink_row.as_deref().and_then(from_text::<SinkRow>).is_some_and(|row| row.timestamp.is_some())
}

/// Whether a query without state gives each row the timestamp of its source record, and not the time in a column.
pub(crate) fn keeps_timestamps(spec: &ProcessorSpec) -> bool {
    let mut rows = spec.sources.iter().flat_map(|source| rows_of(spec, &source.topic));
    spec.sql.query.is_some() && !has_sink_time(spec) && rows.all(|row| row.timestamp.is_none())
}
