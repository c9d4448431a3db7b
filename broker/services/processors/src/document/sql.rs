//! Converts the fields of a document that have SQL, reads them again, and decides on which of them a state depends.

use levada_api::{
    ProcessorDocument, ProcessorInput, ProcessorJoin, ProcessorRow, ProcessorStep, ProcessorTime, RowKindWord, SinkRow,
    SqlAggregate,
};
use levada_metadata::{AfterSpec, InputSpec, OperatorKind, ProcessorSpec, SqlSpec};
use levada_model::TopicName;
use serde::Serialize;
use serde::de::DeserializeOwned;

use super::fields::{Errors, config_text};

/// A part of a document as the JSON text that the metadata store.
pub(crate) fn to_text(part: &impl Serialize) -> String {
    serde_json::to_string(part).expect("plain data has a JSON form")
}

/// Reads such a text; none if a newer version has written a field that this one does not know.
pub(crate) fn from_text<T: DeserializeOwned>(text: &str) -> Option<T> {
    serde_json::from_str(text).ok()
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
    }
}

/// A pointer to the first format that has a part of the schemas.
fn schema_field(document: &ProcessorDocument) -> Option<String> {
    let mut formats: Vec<_> = document.row.iter().map(|row| (String::new(), row.format)).collect();
    formats.extend(document.sink.row.iter().map(|row| ("/sink".to_owned(), row.format)));
    if let Some(ProcessorJoin { left, right, .. }) = &document.join {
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

/// Each list of inputs, after the pointer to the part that has it.
fn input_lists(document: &ProcessorDocument) -> Vec<(&'static str, &[ProcessorInput])> {
    match &document.join {
        Some(join) => vec![("/join/left", &join.left.inputs), ("/join/right", &join.right.inputs)],
        None => vec![("", &document.inputs)],
    }
}

fn after(document: &ProcessorDocument, errors: &mut Errors) -> Option<AfterSpec> {
    let after = document.after.as_ref()?;
    let has_aggregates = document.aggregate.as_ref().is_some_and(|aggregate| aggregate.sql.is_some());
    let others = [document.join.is_some(), document.table.is_some(), document.rank.is_some(), document.over.is_some()];
    if !has_aggregates && !others.contains(&true) {
        errors.push("/after", "it needs join, table, rank, over or aggregate.sql: without them, use steps");
    }
    Some(AfterSpec { is_table: after.kind == RowKindWord::Table, steps: errors.steps("/after/steps", &after.steps) })
}

pub(super) fn sql_aggregate(sql: &SqlAggregate, errors: &mut Errors) -> OperatorKind {
    let module = sql.module.as_ref().and_then(|call| {
        Some((errors.module("/aggregate/sql/module/module", &call.module)?, config_text(call.config.as_deref())))
    });
    OperatorKind::Sql { text: to_text(sql), module }
}

pub(super) fn join(document: &ProcessorDocument, join: &ProcessorJoin, errors: &mut Errors) -> OperatorKind {
    let sides = Vec::from_iter(join.left.topics().chain(join.right.topics()));
    let sources = &document.sources;
    let has_sides = sides.iter().all(|side| sources.iter().any(|source| source.topic == **side));
    if !has_sides || sources.iter().any(|source| !sides.contains(&&source.topic)) {
        errors.push("/sources", "expected the topics of both sides of the join, and no other");
    }
    let steps =
        [errors.steps("/join/left/steps", &join.left.steps), errors.steps("/join/right/steps", &join.right.steps)];
    OperatorKind::Join { text: to_text(join), steps }
}

/// What a state depends on, besides the fields that the metadata compare themselves.
fn fixed_parts(document: &ProcessorDocument) -> Vec<(String, String)> {
    let mut parts = Vec::new();
    if let Some(sql) = document.aggregate.as_ref().and_then(|aggregate| aggregate.sql.as_ref()) {
        // The version of the module may change.
        let module = sql.module.as_ref().map(|call| [&call.arguments, &call.returns, &call.column]);
        parts.extend([
            ("/aggregate/sql/calls", sql.calls.clone()),
            ("/aggregate/sql/module", to_text(&module)),
            ("/aggregate/sql/input", sql.input.clone()),
            ("/aggregate/sql/subtract", sql.subtract.to_string()),
        ]);
    }
    if let Some(join) = &document.join {
        parts.extend([
            ("/join/kind", to_text(&join.kind)),
            ("/join/before_ms", to_text(&join.before_ms)),
            ("/join/after_ms", to_text(&join.after_ms)),
            ("/join/left/topic", join.left.topic.clone()),
            ("/join/left/on", to_text(&join.left.on)),
            ("/join/right/on", to_text(&join.right.on)),
            ("/join/left/row", to_text(&join.left.row)),
            ("/join/right/row", to_text(&join.right.row)),
            ("/join/left/steps", to_text(&join.left.steps)),
            ("/join/right/steps", to_text(&join.right.steps)),
        ]);
    }
    if let Some(join) =
        document.join.as_ref().filter(|it| !it.left.window_key.is_empty() || !it.right.window_key.is_empty())
    {
        parts.push(("/join/right/window_key", to_text(&[&join.left.window_key, &join.right.window_key])));
    }
    // The index of an input is in the keys of a table, and a side of a join stores the rows as they come.
    let inputs: Vec<_> = input_lists(document).into_iter().flat_map(|(_, inputs)| inputs).collect();
    if !inputs.is_empty() {
        parts
            .push(("/inputs", to_text(&inputs.iter().map(|input| (&input.topic, input.row.kind)).collect::<Vec<_>>())));
    }
    parts.extend(document.rank.iter().map(|rank| ("/rank", to_text(rank))));
    parts.extend(document.over.iter().map(|over| ("/over", to_text(&[&over.input, &over.calls]))));
    if let Some(table) = &document.table {
        parts.push(("/table", to_text(table)));
        // A stored row is subtracted later, so it must have the columns of the new rows.
        if table.old_rows {
            parts.push(("/row/columns", to_text(&document.row.as_ref().filter(|_| document.steps.is_empty()))));
            parts.push(("/steps", to_text(&document.steps.iter().filter_map(selected_columns).collect::<Vec<_>>())));
        }
    }
    let has_state = document.aggregate.is_some()
        || document.table.is_some()
        || document.stateful.is_some()
        || document.over.is_some();
    if let Some(row) = document.row.as_ref().filter(|row| has_state && row.timestamp.is_some()) {
        parts.push(("/row/timestamp", to_text(&[&row.timestamp, &row.timestamp_format])));
    }
    parts.into_iter().map(|(pointer, text)| (pointer.to_owned(), text)).collect()
}

pub(crate) fn join_of(spec: &ProcessorSpec) -> Option<ProcessorJoin> {
    let OperatorKind::Join { text, .. } = &spec.operator.as_ref()?.kind else { return None };
    from_text(text)
}

/// Whether a processor with state reads a source as a table.
pub(crate) fn is_table(spec: &ProcessorSpec, topic: &TopicName) -> bool {
    if let Some(input) = spec.sql.inputs.iter().find(|input| input.topic == *topic) {
        return spec.has_state()
            && from_text::<ProcessorRow>(&input.row).is_some_and(|row| row.kind == RowKindWord::Table);
    }
    let Some(join) = join_of(spec) else {
        let row = spec.sql.row.as_deref().and_then(from_text::<ProcessorRow>);
        return spec.has_state() && row.is_some_and(|row| row.kind == RowKindWord::Table);
    };
    [join.left, join.right].iter().any(|side| side.topic == topic.as_str() && side.row.kind == RowKindWord::Table)
}

/// Whether a document reads the keys, and whether the values, of a source as they are stored, and not decoded.
#[must_use]
pub fn reads_stored(spec: &ProcessorSpec, topic: &TopicName) -> [bool; 2] {
    let rows = rows_of(spec, topic);
    [0, 1].map(|part| rows.iter().any(|row| row.format.reads_stored()[part]))
}

/// Whether a document reads a source with the logical types of Kafka Connect.
#[must_use]
pub fn decodes_connect_types(spec: &ProcessorSpec) -> bool {
    spec.sources.iter().flat_map(|source| rows_of(spec, &source.topic)).any(|row| row.decodes_connect_types)
}

/// The rows as which a document reads a topic.
pub(crate) fn rows_of(spec: &ProcessorSpec, topic: &TopicName) -> Vec<ProcessorRow> {
    let inputs = spec.sql.inputs.iter().filter(|input| input.topic == *topic);
    let mut rows: Vec<ProcessorRow> = inputs.filter_map(|input| from_text(&input.row)).collect();
    match join_of(spec) {
        Some(join) => {
            let sides = [join.left, join.right].into_iter();
            rows.extend(
                sides.filter(|side| side.inputs.is_empty() && side.topic == topic.as_str()).map(|side| side.row),
            );
        }
        None if rows.is_empty() => rows.extend(spec.sql.row.as_deref().and_then(from_text)),
        None => {}
    }
    rows
}

/// Whether a column of its rows gives the timestamps of the sink's records.
pub(crate) fn has_sink_time(spec: &ProcessorSpec) -> bool {
    spec.sql.sink_row.as_deref().and_then(from_text::<SinkRow>).is_some_and(|row| row.timestamp.is_some())
}

fn selected_columns(step: &ProcessorStep) -> Option<&str> {
    if let ProcessorStep::Select(select) = step { select.columns.as_deref() } else { None }
}
