//! A processor's document as the metadata store it. Not here: how documents are checked and run.

use std::collections::BTreeSet;
use std::iter;

use levada_model::{
    CollectTree, JsonTest, ModuleName, ModuleRef, Offset, ProcessorName, TimeUnit, Timestamp, TopicName, dead_letter,
};
use serde::{Deserialize, Serialize};

use crate::operator::{KeyPointers, OperatorKind, OperatorSpec, StatefulSpec};
use crate::sql::{QuerySpec, SqlSpec};

/// What a processor does. `document` is the JSON text that a user stored, word for word.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct ProcessorSpec {
    /// The sources, at least one.
    pub sources: Vec<SourceSpec>,
    /// A JSON pointer to the time of a record. `None` means the record's own timestamp.
    pub timestamp: Option<String>,
    /// The unit of that time. `None` means milliseconds, with a warning for numbers that look like another unit.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub time_unit: Option<TimeUnit>,
    /// The steps, in the order in which records pass them. They come before an aggregate or a table, and after a join.
    pub steps: Vec<ProcessorStep>,
    /// The operator. Without one, the records of the last step go to the sink.
    #[serde(rename = "aggregation", default, skip_serializing_if = "Option::is_none")]
    pub operator: Option<OperatorSpec>,
    /// Whether a record stays if a field of its group or of its new key is null. Otherwise it is skipped, as in all
    /// definitions that 0.4.0 has stored.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub keeps_null_keys: bool,
    /// The topic to which it writes.
    pub sink: TopicName,
    /// The output format. Without one, an unchanged key or value keeps its stored bytes, and a changed one is JSON.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub sink_format: Option<SinkFormat>,
    /// What happens to records that fail.
    pub on_error: OnError,
    /// Whether outputs and positions are one transaction.
    pub guarantee: Guarantee,
    /// How often positions are committed, in milliseconds.
    pub commit_interval_ms: u64,
    /// What SQL adds.
    #[serde(default, skip_serializing_if = "SqlSpec::is_unused")]
    pub sql: SqlSpec,
    /// The document, JSON text.
    pub document: String,
}

/// How the sink and the outputs get keys and values that have a schema in their source.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum SinkFormat {
    /// Records are written as decoded JSON.
    Json,
    /// Records are written with the schema of their input record.
    Source,
}

/// A topic that a processor reads.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct SourceSpec {
    pub topic: TopicName,
    /// Where the processor begins in partitions without a committed position.
    pub start: StartPosition,
    /// The name by which a stateful module knows the source. `None` means the topic's name.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub name: Option<String>,
    /// The group key of this source. `None` means the processor's own setting.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub group_by: Option<SourceKey>,
    /// The record time of this source. `None` means the processor's own setting.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub timestamp: Option<SourceTime>,
}

/// Where the records of one source have their group key.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum SourceKey {
    /// The group key is the record's key.
    Key,
    /// The group key is at these JSON pointers.
    Json(KeyPointers),
}

/// Where the records of one source have their time.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum SourceTime {
    /// The time is the record's timestamp.
    Record,
    /// The time is in the record's value.
    Json {
        pointer: String,
        /// The unit of the time, as in [`ProcessorSpec::time_unit`].
        unit: Option<TimeUnit>,
    },
}

/// Where a read begins.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum StartPosition {
    Offset(Offset),
    /// The log start offset.
    #[default]
    Earliest,
    /// The end of the log for the requested isolation level.
    Latest,
    /// The first record at or after this time, or the end if there is none.
    Time(Timestamp),
    /// The first of the last N records, or the log start if there are fewer.
    Tail(u64),
}

/// A step of a processor.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum ProcessorStep {
    /// Built in: records in whose value all tests hold continue.
    Filter {
        /// A JSON pointer to the part of the value that is tested.
        pointer: String,
        /// The tests that a record must all pass.
        tests: Vec<JsonTest>,
    },
    /// Built in: makes a new JSON object from the value.
    Map {
        /// JSON pointers to the fields that are kept, each at its place. `None` keeps all fields.
        pick: Option<Vec<String>>,
        /// JSON pointers to the fields that are set after that, in order.
        set: Vec<(String, FieldSource)>,
    },
    /// Built in: takes the key from the value, or from the key. A record without these fields is skipped.
    Rekey(KeyPointers),
    Transform {
        module: ModuleRef,
        /// The module's config as JSON.
        config: String,
    },
    /// A module with rules from a topic.
    TransformWithRules {
        module: ModuleRef,
        /// The module's config as JSON. It has an empty field `rules`.
        config: String,
        /// The topic with its rules.
        rules_topic: TopicName,
    },
    /// A module with outputs, or with its own limit of records.
    TransformWithOutputs {
        /// The module to run.
        module: ModuleRef,
        /// The module's config as JSON.
        config: String,
        /// The topic of the rules, as in `TransformWithRules`.
        rules_topic: Option<TopicName>,
        /// The topics besides the sink, each after its name.
        outputs: Vec<(String, TopicName)>,
        /// The maximum number of records that the module may emit for one record.
        records_max: u64,
    },
    /// Filters rows and computes columns with SQL. It has the step's object as JSON text.
    Select(String),
    /// Adds the result of a module to each row, as a column.
    Call {
        module: ModuleRef,
        /// The module's config as JSON.
        config: String,
        /// The step's object as JSON text.
        text: String,
    },
}

/// The new value of a field.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum FieldSource {
    /// This JSON text.
    Constant(String),
    /// What the step's input has at this JSON pointer. If it has nothing, the field is not set.
    Pointer(String),
}

/// What happens to a record that fails.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct OnError {
    /// The number of attempts for a record, at least one.
    pub attempts: u32,
    /// What follows the last attempt.
    pub then: Then,
}

/// What happens to a record after its last attempt failed.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum Then {
    /// The record is stored in this topic. `None` means the `TOPIC.dead-letter` of its source.
    DeadLetter(Option<TopicName>),
    /// The record is skipped and counted.
    Skip,
    /// The processor stops and reports the reason.
    Pause,
}

/// What a processor guarantees.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum Guarantee {
    /// Outputs and positions commit as one transaction.
    #[default]
    ExactlyOnce,
    /// Outputs are stored first, positions after them.
    AtLeastOnce,
}

impl SourceSpec {
    /// A source without its own name, group key and time.
    pub fn new(topic: TopicName, start: StartPosition) -> Self {
        Self { topic, start, name: None, group_by: None, timestamp: None }
    }

    /// The name by which a stateful module knows it.
    pub fn name(&self) -> &str {
        self.name.as_deref().unwrap_or(self.topic.as_str())
    }
}

impl ProcessorSpec {
    /// Whether the previous release cannot read it, so that it may be stored only after the upgrade.
    pub fn needs_upgrade(&self) -> bool {
        self.keeps_null_keys || self.operator.as_ref().is_some_and(|operator| operator.has_default_grace)
    }

    /// The source that has this topic.
    pub fn source(&self, topic: &TopicName) -> Option<&SourceSpec> {
        self.sources.iter().find(|source| source.topic == *topic)
    }

    /// The location of the group key in a source's records. `None` means the record's key.
    pub fn group_by_of(&self, topic: &TopicName) -> Option<&KeyPointers> {
        match self.source(topic).and_then(|source| source.group_by.as_ref()) {
            None => self.operator.as_ref()?.group_by.as_ref(),
            Some(SourceKey::Key) => None,
            Some(SourceKey::Json(pointers)) => Some(pointers),
        }
    }

    /// The JSON pointer to the time of a source's records, with its unit. `None` means the record's timestamp.
    pub fn time_of(&self, topic: &TopicName) -> Option<(&str, Option<TimeUnit>)> {
        match self.source(topic).and_then(|source| source.timestamp.as_ref()) {
            None => Some((self.timestamp.as_deref()?, self.time_unit)),
            Some(SourceTime::Record) => None,
            Some(SourceTime::Json { pointer, unit }) => Some((pointer, *unit)),
        }
    }

    pub fn stateful(&self) -> Option<&StatefulSpec> {
        match &self.operator.as_ref()?.kind {
            OperatorKind::Stateful(stateful) => Some(stateful),
            _ => None,
        }
    }

    /// The outputs of its steps and of its stateful module, each with its name.
    pub fn named_outputs(&self) -> impl Iterator<Item = &(String, TopicName)> {
        let of_stateful = self.stateful().map_or(&[][..], |stateful| &stateful.outputs);
        self.steps.iter().flat_map(ProcessorStep::outputs).chain(of_stateful)
    }

    /// The topics of the same outputs, each after the JSON pointer to its field.
    pub fn output_fields(&self) -> Vec<(String, &TopicName)> {
        let steps = self.steps.iter().enumerate();
        let of_steps = steps.map(|(index, step)| (format!("/steps/{index}/transform"), step.outputs()));
        let parts = of_steps.chain(self.stateful().map(|stateful| ("/stateful".to_owned(), &stateful.outputs[..])));
        let fields = parts.flat_map(|(at, outputs)| {
            outputs.iter().map(move |(name, topic)| (format!("{at}/outputs/{name}/topic"), topic))
        });
        fields.collect()
    }

    /// The topics for its results, each once: its sink, and then the outputs of its modules.
    pub fn sinks(&self) -> impl Iterator<Item = &TopicName> {
        let outputs = self.named_outputs().map(|(_, topic)| topic);
        let others: BTreeSet<_> = outputs.filter(|topic| **topic != self.sink).collect_tree();
        iter::once(&self.sink).chain(others)
    }

    /// Whether a topic is one of its [sinks](Self::sinks).
    pub fn has_sink(&self, topic: &TopicName) -> bool {
        self.sink == *topic || self.named_outputs().any(|(_, output)| output == topic)
    }

    /// The modules of its steps, in order, and then that of its aggregate.
    pub fn modules(&self) -> impl Iterator<Item = &ModuleRef> {
        self.transforms().chain(self.aggregator()).map(|(module, _)| module)
    }

    /// The module of its aggregate, or its stateful module, with its config.
    pub fn aggregator(&self) -> Option<(&ModuleRef, &str)> {
        self.operator.as_ref()?.kind.module()
    }

    /// The steps of the left and the right side of its join; empty without one.
    pub fn join_steps(&self) -> [&[ProcessorStep]; 2] {
        match self.operator.as_ref().map(|operator| &operator.kind) {
            Some(OperatorKind::Join { steps: [left, right], .. }) => [left, right],
            _ => [&[], &[]],
        }
    }

    /// Whether the processor has an aggregate, a join, a table or a stateful module.
    pub fn has_state(&self) -> bool {
        self.operator.is_some()
    }

    /// The topic for its late records.
    pub fn late_topic(&self) -> Option<&TopicName> {
        self.operator.as_ref()?.late.as_ref()
    }

    /// The topic for the dead letters of a source.
    pub(crate) fn dead_letter_topic(&self, source: &TopicName) -> Option<TopicName> {
        match &self.on_error.then {
            Then::DeadLetter(Some(topic)) => Some(topic.clone()),
            Then::DeadLetter(None) => dead_letter::topic_of(source).ok(),
            Then::Skip | Then::Pause => None,
        }
    }

    /// The topic for the dead letters that contain state or results, if they would otherwise go to the dead-letter
    /// topic of a source, whose readers may not be allowed to read the other sources. The stages of a query share it.
    pub fn state_dead_letter_topic(&self, name: &ProcessorName) -> Option<TopicName> {
        let is_for_source = match &self.on_error.then {
            Then::DeadLetter(None) => true,
            Then::DeadLetter(Some(named)) => {
                let of_query = self.sql.query.iter().flat_map(|query| &query.topics);
                let mut sources = self.sources.iter().map(|source| &source.topic).chain(of_query);
                sources.any(|source| dead_letter::topic_of(source).is_ok_and(|letters| letters == *named))
            }
            Then::Skip | Then::Pause => false,
        };
        if !is_for_source || !(self.has_state() || self.reads_earlier_stage()) {
            return None;
        }
        let name = self.sql.query.as_ref().map_or(name, QuerySpec::name);
        let topic = TopicName::new(&format!("{name}{}", dead_letter::STATE_SUFFIX));
        Some(topic.expect("the name of a processor leaves room for the suffix"))
    }

    /// Whether the processor is a stage of a query, and reads the rows of another stage.
    pub fn reads_earlier_stage(&self) -> bool {
        self.sources.iter().any(|source| source.topic.is_internal())
    }

    /// Returns the processor's sinks, and the topics for its late records and its dead letters.
    pub fn outputs(&self) -> BTreeSet<TopicName> {
        let letters = self.sources.iter().filter_map(|source| self.dead_letter_topic(&source.topic));
        letters.chain(self.sinks().chain(self.late_topic()).cloned()).collect_tree()
    }

    /// The configs of those steps that follow the active version of this module.
    pub fn configs_of<'a>(&'a self, name: &'a ModuleName) -> impl Iterator<Item = &'a str> {
        let following = self.transforms().filter(move |(module, _)| module.name == *name && module.version.is_none());
        following.map(|(_, config)| config)
    }

    /// The topics with the rules of its modules, each once.
    pub fn rules_topics(&self) -> BTreeSet<&TopicName> {
        let of_stateful = self.stateful().and_then(|stateful| stateful.rules_topic.as_ref());
        self.all_steps().filter_map(ProcessorStep::rules_topic).chain(of_stateful).collect_tree()
    }

    fn transforms(&self) -> impl Iterator<Item = (&ModuleRef, &str)> {
        self.all_steps().filter_map(ProcessorStep::module)
    }

    /// Returns all steps, including those of the inputs, of the sides of a join, and after the operator.
    pub fn all_steps(&self) -> impl Iterator<Item = &ProcessorStep> {
        let of_inputs = self.sql.inputs.iter().flat_map(|input| &input.steps);
        let after = self.sql.after.iter().flat_map(|after| &after.steps);
        of_inputs.chain(self.join_steps().into_iter().flatten()).chain(&self.steps).chain(after)
    }
}

impl ProcessorStep {
    /// Returns the step's module with its config, unless the step is built in.
    pub fn module(&self) -> Option<(&ModuleRef, &str)> {
        match self {
            Self::Transform { module, config }
            | Self::TransformWithRules { module, config, .. }
            | Self::TransformWithOutputs { module, config, .. }
            | Self::Call { module, config, .. } => Some((module, config)),
            Self::Filter { .. } | Self::Map { .. } | Self::Rekey(_) | Self::Select(_) => None,
        }
    }

    /// The topic with the rules of its module.
    pub fn rules_topic(&self) -> Option<&TopicName> {
        match self {
            Self::TransformWithRules { rules_topic, .. } => Some(rules_topic),
            Self::TransformWithOutputs { rules_topic, .. } => rules_topic.as_ref(),
            _ => None,
        }
    }

    /// The outputs of its module, each after its name.
    pub fn outputs(&self) -> &[(String, TopicName)] {
        if let Self::TransformWithOutputs { outputs, .. } = self { outputs } else { &[] }
    }
}
