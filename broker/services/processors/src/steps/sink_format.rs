//! What decides the format of a processor's records, and the counts behind the warning about mixed formats. Tasks and
//! dry runs share these rules. Not here: which parts of an output keep their stored bytes (`decoding`).

use std::collections::BTreeMap;
use std::sync::Arc;

use levada_api::{SelectStep, SinkRow};
use levada_engine::{Decoder, Encoding, EngineHandle, Input as JsonInput, Origins};
use levada_metadata::{FieldSource, ProcessorSpec, ProcessorStep};
use levada_model::{CollectTree, Record, RecordPart, RequiredSchemas, TopicName, Warning, WarningCode};
use levada_sql::keeps_places;
use serde::{Deserialize, Serialize};

use crate::kinds::properties::OperatorInput;
use crate::kinds::properties_of;
use crate::parts::from_text;

/// How many keys and values one version of a definition without `sink.format` has written with and without a schema.
/// The names are part of the change log's format. Stored from feature level 18 on.
#[derive(Clone, Debug, Default, Serialize, Deserialize)]
pub(crate) struct WrittenFormats {
    version: u64,
    /// The counts for the keys and the values of each topic.
    topics: BTreeMap<TopicName, [FormatCounts; 2]>,
}

#[derive(Clone, Copy, Debug, Default, Serialize, Deserialize)]
struct FormatCounts {
    framed: u64,
    plain: u64,
}

impl WrittenFormats {
    /// Counts records that are about to be written to `topic`, whose `schema.required` is `required`. It counts only
    /// the parts whose format depends on the data.
    pub(crate) fn count<'a>(
        engine: &EngineHandle,
        (spec, version): (&ProcessorSpec, u64),
        (topic, required): (&TopicName, RequiredSchemas),
        records: impl Iterator<Item = &'a Record>,
    ) -> Self {
        if spec.sink_format.is_some() || !passes_records(spec) || !spec.has_sink(topic) {
            return Self::default();
        }
        let decoders = source_decoders(engine, spec);
        let is_counted =
            RecordPart::BOTH.map(|part| !required.has(part) && decoders.iter().any(|decoder| decoder.decodes(part)));
        if is_counted == [false; 2] {
            return Self::default();
        }
        let mut counts = [FormatCounts::default(); 2];
        for record in records {
            for part in RecordPart::BOTH {
                if !is_counted[part as usize] || record.part(part).is_none() {
                    continue;
                }
                if decoders.iter().any(|decoder| decoder.has_frame(part, record)) {
                    counts[part as usize].framed += 1;
                } else {
                    counts[part as usize].plain += 1;
                }
            }
        }
        Self { version, topics: [(topic.clone(), counts)].into_iter().collect_tree() }
    }

    pub(crate) fn is_empty(&self) -> bool {
        self.topics.is_empty()
    }

    /// Forgets the counts of any other version of the definition.
    pub(crate) fn move_to(&mut self, version: u64) {
        if std::mem::replace(&mut self.version, version) != version {
            self.topics.clear();
        }
    }

    /// Adds later counts, and takes their version.
    pub(crate) fn add(&mut self, new: &Self) {
        if new.is_empty() {
            return;
        }
        self.move_to(new.version);
        for (topic, parts) in &new.topics {
            for (known, added) in self.topics.entry(topic.clone()).or_default().iter_mut().zip(parts) {
                known.framed += added.framed;
                known.plain += added.plain;
            }
        }
    }

    /// One warning for each topic whose keys or values have both formats.
    pub(crate) fn warnings(&self) -> Vec<Warning> {
        let mut warnings = Vec::new();
        for (topic, parts) in &self.topics {
            for (part, &FormatCounts { framed, plain }) in RecordPart::BOTH.into_iter().zip(parts) {
                if framed > 0 && plain > 0 {
                    let cause = format!(
                        "the {part}s in {topic} have mixed formats, because an unchanged {part} keeps its schema and \
                         others are written as JSON: set sink.format in the definition"
                    );
                    let example = Some(format!("{framed} with a schema, {plain} without"));
                    warnings.push(Warning { example, ..Warning::new(WarningCode::MixedFormats, cause) });
                }
            }
        }
        warnings
    }
}

/// Whether the sink can get records of the sources. Otherwise it gets rows, whose readers expect the declared formats.
pub(crate) fn passes_records(spec: &ProcessorSpec) -> bool {
    match properties_of(spec) {
        Some(properties) => properties.input == OperatorInput::Event,
        None => spec.sql.sink_row.is_none() && spec.sql.query.is_none(),
    }
}

/// Whether a definition can change some values and pass others on. Without a format for its sink, the first ones would
/// be JSON, and the others would keep their schema.
pub(crate) fn may_change_some_values(spec: &ProcessorSpec) -> bool {
    let changes = |step: &ProcessorStep| match step {
        ProcessorStep::Filter { .. } | ProcessorStep::Rekey(_) => false,
        ProcessorStep::Select(text) => from_text::<SelectStep>(text).is_none_or(|select| select.columns.is_some()),
        ProcessorStep::Map { .. }
        | ProcessorStep::Transform { .. }
        | ProcessorStep::TransformWithRules { .. }
        | ProcessorStep::TransformWithOutputs { .. }
        | ProcessorStep::Call { .. } => true,
    };
    passes_records(spec) && (spec.stateful().is_some() || spec.all_steps().any(changes))
}

/// The decoders of the sources that have schemas.
pub(crate) fn source_decoders(engine: &EngineHandle, spec: &ProcessorSpec) -> Vec<Decoder> {
    let topics = spec.sources.iter().filter_map(|source| engine.topic(&source.topic));
    topics.filter_map(|topic| engine.schemas().decoder(topic.name(), topic.state().config.schema_decode)).collect()
}

/// The schemas that the row of the sink names; none if it names no schema.
pub(crate) fn row_encoding(spec: &ProcessorSpec) -> Option<Arc<Encoding>> {
    let row: SinkRow = from_text(spec.sql.sink_row.as_deref()?)?;
    let all = row.schemas();
    (all != [None, None]).then(|| Arc::new(Encoding { all, ..Encoding::default() }))
}

/// What a processor asks of a topic with this `schema.required`. Only the sink has a [`row_encoding`].
pub(crate) fn encoding_for(
    of_row: Option<&Encoding>,
    required: RequiredSchemas,
    origins: Origins,
) -> Option<Arc<Encoding>> {
    match of_row {
        Some(encoding) => Encoding { input: JsonInput::Row, origins, ..encoding.clone() }.shared(),
        None if required == RequiredSchemas::None => None,
        None => Encoding { origins, ..Encoding::default() }.shared(),
    }
}

/// Whether the steps can put a value in the place of another one.
pub(crate) fn may_move_values(spec: &ProcessorSpec) -> bool {
    let mut steps = spec.sql.inputs.iter().flat_map(|input| &input.steps).chain(&spec.steps);
    steps.any(|step| match step {
        ProcessorStep::Filter { .. } | ProcessorStep::Rekey(_) => false,
        ProcessorStep::Map { .. } => copies_fields(step),
        ProcessorStep::Select(text) => !from_text::<SelectStep>(text).is_some_and(|select| keeps_places(&select)),
        ProcessorStep::Transform { .. }
        | ProcessorStep::TransformWithRules { .. }
        | ProcessorStep::TransformWithOutputs { .. }
        | ProcessorStep::Call { .. } => true,
    })
}

/// Whether the sink of a processor without state must encode a value even if its JSON is unchanged. A copy of a field
/// can give the same JSON with another branch of a union.
pub(crate) fn encodes_unchanged_values(spec: &ProcessorSpec, required: RequiredSchemas) -> bool {
    required.has(RecordPart::Value) && spec.steps.iter().any(copies_fields)
}

fn copies_fields(step: &ProcessorStep) -> bool {
    matches!(step, ProcessorStep::Map { set, .. } if set.iter().any(|field| matches!(field.1, FieldSource::Pointer(_))))
}
