//! What SQL adds to the metadata: the parts of a processor's document that have expressions, and the stages of
//! persistent queries.
//!
//! The metadata have fields only for what their own rules read. All else is JSON text in the form of the document,
//! which the processors read.

use std::collections::BTreeSet;
use std::sync::Arc;

use levada_model::json::read_tree;
use levada_model::{CollectTree, ProcessorName, RecordPart, SharedMap, TopicConfig, TopicId, TopicName};
use serde::{Deserialize, Serialize};

use crate::{Applied, Image, OperatorKind, ProcessorSpec, ProcessorStep, TopicImage};

/// The parts of a document that SQL adds, besides steps and aggregates.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct SqlSpec {
    /// How the records of the sources become rows, as JSON text.
    pub row: Option<String>,
    /// How rows become the records of the sink, as JSON text.
    pub sink_row: Option<String>,
    /// What the state depends on within the JSON texts: JSON pointers into the document, each with a text that must not
    /// change.
    pub fixed: Vec<(String, String)>,
    /// The persistent query of which the processor is a stage.
    pub query: Option<QuerySpec>,
    /// The inputs of the document and of the sides of its join.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub inputs: Vec<InputSpec>,
    /// The steps for the results of its state.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub after: Option<AfterSpec>,
    /// A JSON pointer to the first part of the texts that needs the schema registry.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub schema_field: Option<String>,
    /// Set only for a materialized view. The statement of `query` then makes the rows, and the definition has no steps.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub view: Option<ViewSpec>,
}

/// How a materialized view stores the rows of its query.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct ViewSpec {
    /// The columns as in the view's declaration, or `None` if the rows have undeclared fields.
    pub columns: Option<String>,
    /// The names of the key columns; none if the key is the hash of the row. A single row needs no column.
    pub key: Option<Vec<String>>,
    /// The least time between two versions, in milliseconds.
    pub refresh_ms: Option<u64>,
}

/// Rows that steps make of a source.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct InputSpec {
    /// A JSON pointer to the part of the document that has it among its `inputs`: empty, `/join/left` or `/join/right`.
    pub reader: String,
    /// The input's index in these `inputs`.
    pub index: usize,
    /// The source topic.
    pub topic: TopicName,
    /// How its records become rows, as JSON text.
    pub row: String,
    /// The steps for these rows.
    pub steps: Vec<ProcessorStep>,
}

/// Steps for the results of a state.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct AfterSpec {
    /// Whether the steps and the sink take the results as a table.
    pub is_table: bool,
    /// The steps, in the order in which they run.
    pub steps: Vec<ProcessorStep>,
}

impl InputSpec {
    /// A JSON pointer to it in its document.
    pub fn pointer(&self) -> String {
        format!("{}/inputs/{}", self.reader, self.index)
    }
}

/// A persistent query. Each of its stages has the same one.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct QuerySpec {
    /// The query's processors, each after those whose rows it reads. Never empty; the last has the name of the query.
    pub stages: Vec<ProcessorName>,
    /// The topics that its stages read, without those between them.
    pub topics: Vec<TopicName>,
    /// The names of the streams and tables that it reads.
    pub reads: Vec<TopicName>,
    /// The name of the stream or table that it writes.
    pub writes: TopicName,
    /// The statement, SQL text.
    pub statement: String,
}

impl SqlSpec {
    pub(crate) fn is_unused(&self) -> bool {
        *self == Self::default()
    }

    /// A JSON pointer to the first part that the state depends on, and that differs in `next`.
    pub(crate) fn conflict<'a>(&'a self, next: &'a Self) -> Option<&'a str> {
        let changed = next.fixed.iter().find(|part| !self.fixed.contains(part));
        changed.or_else(|| self.fixed.iter().find(|part| !next.fixed.contains(part))).map(|(pointer, _)| &**pointer)
    }
}

impl QuerySpec {
    /// The name of the query, and of its last stage.
    pub fn name(&self) -> &ProcessorName {
        self.stages.last().expect("a query has a stage")
    }
}

impl ProcessorSpec {
    /// Returns the materialized view, if the processor is one.
    pub fn view(&self) -> Option<&ViewSpec> {
        self.sql.view.as_ref()
    }

    /// Whether each record of this source replaces the row of its key.
    pub fn reads_as_table(&self, topic: &TopicName) -> bool {
        let input = self.sql.inputs.iter().find(|input| input.topic == *topic);
        if input.is_none()
            && let Some(OperatorKind::Join { text, .. }) = self.operator.as_ref().map(|operator| &operator.kind)
        {
            let join = read_tree(text).unwrap_or_default();
            let sides = [&join["left"], &join["right"]];
            return sides.iter().any(|side| side["topic"] == topic.as_str() && side["row"]["kind"] == "table");
        }
        let row = input.map(|input| &input.row).or(self.sql.row.as_ref());
        row.is_some_and(|row| read_tree(row).is_ok_and(|row| row["kind"] == "table"))
    }

    /// Whether it chooses the partitions of its rows itself, so that the partitioner of its sink has no effect. An
    /// operator leaves a key that has a schema to the partitioner, because the partition follows from the encoded key.
    pub fn ignores_partitioner(&self, sink: &TopicConfig) -> bool {
        let row = self.sql.sink_row.as_deref().and_then(|text| read_tree(text).ok());
        let encodes_keys =
            sink.schema_required.has(RecordPart::Key) || row.is_some_and(|row| row["key_schema"].is_object());
        self.view().is_some() || (self.has_state() && self.stateful().is_none() && !encodes_keys)
    }

    /// The topics of the table in which its stream looks up rows, if it is such a join.
    pub fn looked_up_topics(&self) -> Vec<TopicName> {
        let Some(OperatorKind::Join { text, .. }) = self.operator.as_ref().map(|operator| &operator.kind) else {
            return Vec::new();
        };
        let join = read_tree(text).unwrap_or_default();
        let right = &join["right"];
        if join["left"]["row"]["kind"] == "table" || right["row"]["kind"] != "table" {
            return Vec::new();
        }
        let inputs = right["inputs"].as_array().into_iter().flatten();
        inputs.chain([right]).filter_map(|input| TopicName::new(input["topic"].as_str()?).ok()).collect()
    }

    /// Whether any of its parts is SQL.
    pub fn has_sql(&self) -> bool {
        !self.sql.is_unused()
            || self.steps.iter().any(|step| matches!(step, ProcessorStep::Select(_) | ProcessorStep::Call { .. }))
            || self.operator.as_ref().is_some_and(|operator| operator.kind.sql_field().is_some())
    }
}

impl Image {
    /// Whether a processor is a materialized view.
    pub fn is_view(&self, name: &ProcessorName) -> bool {
        self.processors.get(name).is_some_and(|processor| processor.spec.view().is_some())
    }

    /// Whether each record of a topic replaces the row of its key: the topic is compacted, or SQL declares a table on
    /// it, or a processor reads it as a table.
    pub fn holds_table(&self, topic: &TopicName) -> bool {
        let mut readers = self.processors.values().filter(|processor| processor.spec.source(topic).is_some());
        self.topics.get(topic).is_some_and(|topic| topic.is_compacted())
            || self.tables_on(topic).next().is_some()
            || readers.any(|reader| reader.spec.reads_as_table(topic))
    }

    /// Whether a topic deletes records by a retention that nobody has chosen for it. `default_ms` is the retention that
    /// this node gives to new topics.
    pub fn has_default_retention(&self, topic: &TopicImage, default_ms: Option<i64>) -> bool {
        let defaults_ms: Vec<_> = self.default_retentions_ms.iter().copied().chain(default_ms).collect();
        TopicConfig::has_default_retention(&topic.config, &defaults_ms)
    }

    /// The topics whose retention is suspended, because it would delete the rows of a table and nobody has chosen it.
    /// Old windows are meant to expire.
    pub fn topics_kept_for_tables(&self, default_ms: Option<i64>) -> BTreeSet<TopicId> {
        let declarations = self.declarations.values().filter_map(|text| read_tree(text.as_str()).ok());
        let declared = declarations
            .filter(|declared| declared["row"]["kind"] == "table" && declared["row"]["windowed"] != true)
            .filter_map(|declared| TopicName::new(declared["topic"].as_str()?).ok());
        // A query reads only declared tables.
        let specs = self.processors.values().map(|processor| &processor.spec).filter(|spec| spec.sql.query.is_none());
        let read = specs.flat_map(|spec| {
            spec.sources.iter().map(|source| source.topic.clone()).filter(move |topic| spec.reads_as_table(topic))
        });
        let topics = declared.chain(read).filter_map(|name| self.topics.get(&name));
        topics.filter(|topic| self.has_default_retention(topic, default_ms)).map(|topic| topic.id).collect_tree()
    }

    /// Whether a writer of a topic has declared a table on it whose key format has strings without quotes.
    pub fn has_unquoted_keys(&self, topic: &TopicName) -> bool {
        self.tables_on(topic)
            .filter(|table| table["is_by_reader"] != true)
            .any(|table| matches!(table["row"]["format"]["key"].as_str(), None | Some("text" | "kafka" | "delimited")))
    }

    /// The declarations of the tables on a topic.
    fn tables_on(&self, topic: &TopicName) -> impl Iterator<Item = serde_json::Value> {
        // The first test saves parsing most declarations.
        let texts = self.declarations.values().filter(|text| text.contains(topic.as_str()));
        let declarations = texts.filter_map(|text| read_tree(text.as_str()).ok());
        declarations.filter(|declared| declared["topic"] == topic.as_str() && declared["row"]["kind"] == "table")
    }

    /// The persistent queries, by name.
    pub fn queries(&self) -> impl Iterator<Item = &QuerySpec> {
        let processors = self.processors.iter();
        processors
            .filter_map(|(name, processor)| processor.spec.sql.query.as_ref().filter(|query| query.name() == name))
    }

    /// The query of which a processor is a stage, also if only its state was kept.
    pub fn query_of(&self, name: &ProcessorName) -> Option<&QuerySpec> {
        let spec = self.processors.get(name).map(|processor| &processor.spec);
        spec.or_else(|| self.states.get(name).map(|state| &state.spec))?.sql.query.as_ref()
    }

    /// The processors that change together with this one, in order: the stages of its query, or itself alone.
    pub fn stages(&self, name: &ProcessorName) -> Vec<ProcessorName> {
        let Some(query) = self.query_of(name) else { return vec![name.clone()] };
        // The name of a deleted stage without state is free for another processor.
        let is_stage = |stage: &&ProcessorName| self.query_of(stage).is_some_and(|its| its.name() == query.name());
        query.stages.iter().filter(is_stage).cloned().collect()
    }
}

/// Stores or removes a declaration.
pub(crate) fn declare<N: Clone + Ord>(
    all: &mut SharedMap<N, Arc<String>>,
    name: &N,
    declaration: Option<&Arc<String>>,
) -> Applied {
    match declaration {
        Some(declaration) => all.insert(name.clone(), declaration.clone()),
        None => all.remove(name),
    };
    Applied::Done
}
