//! The definition of a processor. Not here: the types of its windows, aggregates, rows and joins.

use std::collections::BTreeMap;
use std::str::FromStr;

use levada_model::TimeUnit;
use levada_model::json::trees;
use serde::de::Error;
use serde::{Deserialize, Deserializer, Serialize};
use serde_json::Value;
use serde_json::value::RawValue;
use utoipa::ToSchema;

use super::aggregation::{EmitWord, GroupBy, JsonKey, LateRecords, ProcessorAggregate, ProcessorWindow, SinkKeyWord};
use super::joins::ProcessorJoin;
use super::relations::{AfterSteps, ProcessorInput, ProcessorOver, ProcessorRank};
use super::rows::{CallStep, ProcessorRow, ProcessorTable, SelectStep, SinkRow, SqlAggregate};
use super::stateful::{ProcessorOutput, ProcessorStateful};
use crate::Problem;
use crate::strict::{self, object, object_if_there, objects, unique_names, whole_if_there, word_or_object};
use crate::time::read_time;

/// The definition of a processor: a stream processing job that reads source topics, applies steps, optionally
/// aggregates in windows, and writes the results to a sink topic.
#[derive(Clone, Debug, Default, Serialize, Deserialize, ToSchema)]
#[serde(deny_unknown_fields)]
#[schema(example = json!({"sources": [{"topic": "orders", "start": "earliest"}],
    "steps": [{"filter": {"json": "/status", "equals": "APPROVED"}}, {"transform": {"module": "enrich", "config": {}}}],
    "group_by": {"json": "/customer_id"}, "window": {"tumbling": {"size_ms": 300_000}}, "aggregate": {"count": {}},
    "sink": {"topic": "orders-count"}, "on_error": {"attempts": 3, "then": "dead_letter"}}))]
pub struct ProcessorDocument {
    /// The topics to read, without duplicates.
    #[serde(deserialize_with = "objects")]
    #[schema(min_items = 1)]
    pub sources: Vec<ProcessorSource>,
    /// Where a record's event time comes from: its timestamp (the default), or a field of its value.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub timestamp: Option<ProcessorTime>,
    /// Inputs whose combined rows `row` reads, as with `UNION ALL`. If absent, `row` reads the source records directly.
    #[serde(default, deserialize_with = "objects", skip_serializing_if = "Vec::is_empty")]
    pub inputs: Vec<ProcessorInput>,
    /// How the `select` and `call` steps read records as rows. If absent, every column name refers to a field of the
    /// JSON value.
    #[serde(default, deserialize_with = "object_if_there", skip_serializing_if = "Option::is_none")]
    pub row: Option<ProcessorRow>,
    /// Joins two sources before the steps run. A definition can have at most one of `join`, `table`, `aggregate`,
    /// `rank`, `over` and `stateful`.
    #[serde(default, deserialize_with = "object_if_there", skip_serializing_if = "Option::is_none")]
    pub join: Option<Box<ProcessorJoin>>,
    /// The steps that are applied to each record, in order.
    #[serde(default)]
    pub steps: Vec<ProcessorStep>,
    /// Keeps the latest row for each key, after the steps.
    #[serde(default, deserialize_with = "object_if_there", skip_serializing_if = "Option::is_none")]
    pub table: Option<ProcessorTable>,
    /// How records are grouped: by key (the default), or by fields of the value. Requires `aggregate` or `stateful`.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub group_by: Option<GroupBy>,
    /// How records are windowed. If absent, each group has one running value. Requires `aggregate`.
    #[serde(default, deserialize_with = "object_if_there", skip_serializing_if = "Option::is_none")]
    pub window: Option<ProcessorWindow>,
    /// The aggregate to compute. If absent, records go to the sink with their key, value and headers.
    #[serde(default, deserialize_with = "object_if_there", skip_serializing_if = "Option::is_none")]
    pub aggregate: Option<ProcessorAggregate>,
    /// Keeps the top-N rows of each `PARTITION BY` group, after the steps.
    #[serde(default, deserialize_with = "object_if_there", skip_serializing_if = "Option::is_none")]
    pub rank: Option<ProcessorRank>,
    /// Adds columns that are computed from earlier rows of the same `PARTITION BY` group, after the steps.
    #[serde(default, deserialize_with = "object_if_there", skip_serializing_if = "Option::is_none")]
    pub over: Option<ProcessorOver>,
    /// A stateful module, which keeps state and a timer for each group key. It runs after the steps.
    #[serde(default, deserialize_with = "object_if_there", skip_serializing_if = "Option::is_none")]
    pub stateful: Option<Box<ProcessorStateful>>,
    /// When to emit results. Defaults to `changes`.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub emit: Option<EmitWord>,
    /// After this long without records, stream time advances with the wall clock, so that windows close and timers
    /// fire. Requires `window`, `over`, a stream-stream join, or `stateful` with the `event` clock.
    #[serde(default, deserialize_with = "whole_if_there", skip_serializing_if = "Option::is_none")]
    #[schema(minimum = 1)]
    pub idle_ms: Option<u64>,
    /// Whether all tasks share one stream time, so that records with any key close the windows of all keys. It has the
    /// same requirements as `idle_ms`. Defaults to true for results that wait: final rows, `over`, and outer joins of
    /// streams.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub shared_time: Option<bool>,
    /// Where late records go. If absent, they are only counted. Requires `window`, `over` or a join with a stream.
    #[serde(default, deserialize_with = "object_if_there", skip_serializing_if = "Option::is_none")]
    pub late: Option<LateRecords>,
    /// Steps that are applied to the results.
    #[serde(default, deserialize_with = "object_if_there", skip_serializing_if = "Option::is_none")]
    pub after: Option<AfterSteps>,
    /// The topic for the results.
    #[serde(deserialize_with = "object")]
    pub sink: ProcessorSink,
    /// What happens to records that fail. By default, a record becomes a dead letter after three attempts.
    #[serde(default, deserialize_with = "object_if_there", skip_serializing_if = "Option::is_none")]
    pub on_error: Option<OnError>,
    /// The delivery guarantee. Defaults to `exactly-once`.
    #[serde(default)]
    pub guarantee: GuaranteeWord,
    /// The interval between commits of output and state. The default adapts to the load: it is 100, or less on a node
    /// that makes few commits.
    #[serde(default, deserialize_with = "whole_if_there", skip_serializing_if = "Option::is_none")]
    #[schema(minimum = 1)]
    pub commit_interval_ms: Option<u64>,
    /// Only in dry runs: where to begin.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schema(ignore)]
    pub from: Option<String>,
    /// Only in dry runs: the maximum number of records.
    #[serde(default, deserialize_with = "whole_if_there", skip_serializing_if = "Option::is_none")]
    #[schema(ignore)]
    pub max_records: Option<u64>,
    /// Only in dry runs: another definition to compare with, or `active`.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schema(ignore, value_type = Option<Value>)]
    pub compare_with: Option<Box<RawValue>>,
    /// Only in dry runs: the stream time at the end, in milliseconds since 1970.
    #[serde(default, deserialize_with = "time", skip_serializing_if = "Option::is_none")]
    #[schema(ignore)]
    pub until: Option<i64>,
    /// Only in dry runs: the rule changes to try.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schema(ignore, value_type = Option<Value>)]
    pub rules: Option<RulesByTopic>,
    /// Only in dry runs: a script to run instead of the stateful module.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schema(ignore)]
    pub script: Option<String>,
}

/// For each rules topic, keys with their JSON values. The value `null` deletes a rule.
pub type RulesByTopic = BTreeMap<String, BTreeMap<String, Option<Box<RawValue>>>>;

/// A source topic of a processor.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
#[serde(deny_unknown_fields)]
pub struct ProcessorSource {
    /// The topic.
    pub topic: String,
    /// Where to start in partitions that the processor has not read before: `earliest` (the default), `latest`,
    /// `time:MS`, `time:DATE` or `tail:N`.
    #[serde(default = "earliest")]
    pub start: String,
    /// The name under which a stateful module sees this source. Defaults to the topic name.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub name: Option<String>,
    /// Overrides the processor's `group_by` for this source.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub group_by: Option<GroupBy>,
    /// Overrides the processor's `timestamp` for this source.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub timestamp: Option<ProcessorTime>,
}

/// Where a record's event time comes from.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, ToSchema)]
#[serde(rename_all = "snake_case", untagged)]
pub enum ProcessorTime {
    /// The string `record`: use the record's timestamp.
    #[schema(value_type = String)]
    Record(RecordWord),
    /// Use a field of the record's value. The field holds a date, which is read as UTC if it has no time zone, or a
    /// number that counts from 1970.
    #[schema(title = "JsonTime")]
    Json {
        /// A JSON pointer to the field.
        json: String,
        /// The unit of a numeric time. Defaults to `ms`, with a warning for numbers that appear to have another unit.
        #[serde(skip_serializing_if = "Option::is_none")]
        #[schema(value_type = Option<TimeUnitWord>)]
        unit: Option<TimeUnit>,
    },
}

/// The unit of a time: seconds, milliseconds, microseconds or nanoseconds.
#[derive(ToSchema)]
#[schema(rename_all = "snake_case")]
#[expect(dead_code, reason = "it describes `TimeUnit`, whose crate does not know OpenAPI")]
enum TimeUnitWord {
    S,
    Ms,
    Us,
    Ns,
}

/// The string `record`.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, ToSchema)]
#[serde(rename_all = "snake_case")]
pub enum RecordWord {
    /// The string `record`.
    Record,
}

/// A step of a processor. Its output records go to the next step.
#[derive(Clone, Debug, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum ProcessorStep {
    /// Keeps the records that pass the tests.
    #[serde(deserialize_with = "object")]
    Filter(FilterStep),
    /// Picks and sets fields.
    #[serde(deserialize_with = "object")]
    Map(MapStep),
    /// Sets the key from fields of the value, or of a JSON key.
    #[serde(deserialize_with = "object")]
    Rekey(JsonKey),
    /// Runs a `transform` module.
    #[serde(deserialize_with = "object")]
    Transform(TransformStep),
    /// Filters rows and computes columns, in SQL.
    #[serde(deserialize_with = "object")]
    Select(SelectStep),
    /// Adds the result of a `transform` module as a column.
    #[serde(deserialize_with = "object")]
    Call(CallStep),
}

/// Keeps the records in which one field passes all tests. At least one test is required.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct FilterStep {
    /// A JSON pointer to the field to test. An empty pointer selects the whole value.
    pub json: String,
    /// The field must equal this value.
    #[serde(default, deserialize_with = "there", skip_serializing_if = "Option::is_none")]
    pub equals: Option<Value>,
    /// The field must differ from this value, or be absent.
    #[serde(default, deserialize_with = "there", skip_serializing_if = "Option::is_none")]
    pub not_equals: Option<Value>,
    /// The field must be a smaller number, or a string that sorts before this one.
    #[serde(default, deserialize_with = "there", skip_serializing_if = "Option::is_none")]
    pub less: Option<Value>,
    /// The field must be a larger number, or a string that sorts after this one.
    #[serde(default, deserialize_with = "there", skip_serializing_if = "Option::is_none")]
    pub greater: Option<Value>,
    /// Whether the field must exist or must not exist. A field that is null exists.
    #[serde(default, deserialize_with = "flag", skip_serializing_if = "Option::is_none")]
    pub exists: Option<bool>,
    /// The field must be a string that contains this string, or an array with this element.
    #[serde(default, deserialize_with = "there", skip_serializing_if = "Option::is_none")]
    pub contains: Option<Value>,
}

/// Builds a new JSON object from the value by applying `pick`, then `copy`, then `set`. At least one of them is
/// required.
#[derive(Clone, Debug, Serialize, Deserialize, ToSchema)]
#[serde(deny_unknown_fields)]
#[schema(example = json!({"pick": ["/id", "/amount"], "copy": {"/city": "/address/city"}, "set": {"/unit": "EUR"}}))]
pub struct MapStep {
    /// JSON pointers to the fields to keep. If the list is empty, all fields are kept.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub pick: Vec<String>,
    /// Fields to copy. Each key is a JSON pointer to a new field, and its value is a pointer into the step's input.
    #[serde(default, deserialize_with = "unique_names", skip_serializing_if = "BTreeMap::is_empty")]
    pub copy: BTreeMap<String, String>,
    /// Fields to set. Each key is a JSON pointer to a new field, and its value is the value to set.
    #[serde(default, deserialize_with = "unique_names", skip_serializing_if = "BTreeMap::is_empty")]
    #[schema(value_type = BTreeMap<String, Value>)]
    pub set: BTreeMap<String, Box<RawValue>>,
}

/// A step that runs a `transform` module.
#[derive(Clone, Debug, Serialize, Deserialize, ToSchema)]
#[serde(deny_unknown_fields)]
pub struct TransformStep {
    /// The module, as `NAME` (follows the active version) or `NAME@2`.
    pub module: String,
    /// The module's config.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schema(value_type = Option<Object>)]
    pub config: Option<Box<RawValue>>,
    /// A compacted topic with at most 1 MiB of current rules. The module receives their keys and JSON values in the
    /// `rules` field of its config. Webhook steps do not support rules.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub rules_topic: Option<String>,
    /// Named output topics in addition to the sink, for a stateless processor. A record that selects an output with
    /// `to` skips the remaining steps.
    #[serde(default, deserialize_with = "crate::strict::named_objects", skip_serializing_if = "BTreeMap::is_empty")]
    pub outputs: BTreeMap<String, ProcessorOutput>,
    /// The maximum number of records that the module may emit for one input record, at most 10000. Defaults to 100.
    #[serde(default, deserialize_with = "crate::strict::whole_if_there", skip_serializing_if = "Option::is_none")]
    #[schema(minimum = 1, maximum = 10_000)]
    pub records_max: Option<u64>,
}

/// The topic for a processor's results. Records are partitioned by key, and aggregate rows by group key.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
#[serde(deny_unknown_fields)]
pub struct ProcessorSink {
    /// The topic.
    pub topic: String,
    /// The record key of result rows. Defaults to `window` for a windowed aggregate, and to `group` otherwise. Requires
    /// `aggregate`.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub key: Option<SinkKeyWord>,
    /// How rows are written as records. If absent, each row is written as a JSON object and keeps its key.
    #[serde(default, deserialize_with = "object_if_there", skip_serializing_if = "Option::is_none")]
    pub row: Option<SinkRow>,
    /// The format of keys and values that have a schema in their source. It also applies to the named outputs. If
    /// absent, an unchanged key or value keeps its stored bytes and a changed one is written as JSON, so the sink can
    /// get both formats. Cannot be combined with `row`.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub format: Option<SinkFormatWord>,
}

/// The format in which a processor writes keys and values that have a schema in their source.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
#[serde(rename_all = "snake_case")]
pub enum SinkFormatWord {
    /// JSON. A topic with `schema.required` encodes that JSON with its own schema.
    Json,
    /// The schema of the input record. An output that does not fit that schema fails. Only for a processor without
    /// state.
    Source,
}

/// What happens to records that fail.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
#[serde(deny_unknown_fields)]
pub struct OnError {
    /// Maximum number of attempts for a record. Defaults to 3.
    #[serde(default, deserialize_with = "whole_if_there", skip_serializing_if = "Option::is_none")]
    #[schema(minimum = 1)]
    pub attempts: Option<u32>,
    /// What happens after the last attempt.
    #[serde(default)]
    pub then: ThenWord,
    /// The dead-letter topic. Defaults to `TOPIC.dead-letter` for records from `TOPIC`. Dead letters that contain
    /// the processor's state never go to the dead-letter topic of a source, but to `NAME.state-dead-letter`. A topic is
    /// created when its first dead letter is written.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub topic: Option<String>,
}

/// What happens to a record after its last failed attempt.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
#[serde(rename_all = "snake_case")]
pub enum ThenWord {
    /// The record is copied to a dead-letter topic.
    #[default]
    DeadLetter,
    /// The record is skipped and counted.
    Skip,
    /// The processor stops and shows the reason.
    Pause,
}

/// The delivery guarantee of a processor.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
#[serde(rename_all = "kebab-case")]
pub enum GuaranteeWord {
    /// Results and positions are committed in one transaction.
    #[default]
    ExactlyOnce,
    /// Results are stored before positions, so some results may be repeated after a crash.
    AtLeastOnce,
}

impl ProcessorDocument {
    /// Reads a definition that a user has written.
    ///
    /// # Errors
    /// As [`strict::from_json`].
    pub fn from_body(body: &[u8]) -> Result<Self, Problem> {
        strict::from_json(body)
    }

    /// Every `row` specification with which the processor reads its sources.
    pub fn source_rows_mut(&mut self) -> Vec<&mut ProcessorRow> {
        let mut rows: Vec<_> = self.row.iter_mut().collect();
        rows.extend(self.inputs.iter_mut().map(|input| &mut input.row));
        for side in self.join.iter_mut().flat_map(|join| [&mut join.left, &mut join.right]) {
            rows.push(&mut side.row);
            rows.extend(side.inputs.iter_mut().map(|input| &mut input.row));
        }
        rows
    }
}

/// Reads a stored definition, or one of its parts, from JSON text. Other crates use `parse`, because each crate that
/// calls `serde_json` for these types compiles their large readers again.
macro_rules! parse_from_json {
    ($($part:ty),*) => {$(
        impl FromStr for $part {
            type Err = serde_json::Error;

            fn from_str(text: &str) -> Result<Self, Self::Err> {
                serde_json::from_str(text)
            }
        }
    )*};
}

parse_from_json!(ProcessorDocument, ProcessorJoin, ProcessorOver, ProcessorRank, ProcessorRow, ProcessorTable);
parse_from_json!(CallStep, SelectStep, SinkRow, SqlAggregate);

impl<'de> Deserialize<'de> for ProcessorTime {
    fn deserialize<D: Deserializer<'de>>(deserializer: D) -> Result<Self, D::Error> {
        #[derive(Deserialize)]
        #[serde(deny_unknown_fields)]
        struct JsonTime {
            json: String,
            unit: Option<TimeUnit>,
        }
        let read = word_or_object(deserializer, "record", "{\"json\": a pointer}")?;
        Ok(read.map_or(Self::Record(RecordWord::Record), |JsonTime { json, unit }| Self::Json { json, unit }))
    }
}

fn earliest() -> String {
    "earliest".to_owned()
}

/// Any JSON value, also null.
fn there<'de, D: Deserializer<'de>>(deserializer: D) -> Result<Option<Value>, D::Error> {
    trees(deserializer).map(Some)
}

/// Milliseconds since 1970, or a date.
fn time<'de, D: Deserializer<'de>>(deserializer: D) -> Result<Option<i64>, D::Error> {
    let value: Value = trees(deserializer)?;
    let time = read_time(&value.as_str().map_or_else(|| value.to_string(), str::to_owned));
    time.map(|time| Some(time.0)).map_err(|rule| D::Error::custom(format_args!("expected {rule}")))
}

fn flag<'de, D: Deserializer<'de>>(deserializer: D) -> Result<Option<bool>, D::Error> {
    bool::deserialize(deserializer).map(Some)
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::strict::from_json;

    #[test]
    fn a_document_is_read_with_its_defaults() {
        let body = br#"{"sources":[{"topic":"a"}],"sink":{"topic":"b"}}"#;
        let read: ProcessorDocument = from_json(body).expect("valid");
        assert_eq!((read.sources[0].start.as_str(), read.guarantee), ("earliest", GuaranteeWord::ExactlyOnce));
        assert!(read.steps.is_empty() && read.on_error.is_none() && read.timestamp.is_none());

        let body = br#"{"sources":[{"topic":"a","start":"latest"}],"timestamp":{"json":"/at"},"steps":[
            {"filter":{"json":"/n","greater":1,"not_equals":null}},{"transform":{"module":"m@2","config":{"a": 1}}}],
            "sink":{"topic":"b"},"on_error":{"attempts":2,"then":"skip"},"guarantee":"at-least-once",
            "commit_interval_ms":50}"#;
        let read: ProcessorDocument = from_json(body).expect("valid");
        assert_eq!(read.timestamp, Some(ProcessorTime::Json { json: "/at".to_owned(), unit: None }));
        let [ProcessorStep::Filter(filter), ProcessorStep::Transform(transform)] = &read.steps[..] else {
            panic!("{read:?}")
        };
        assert_eq!((&filter.greater, &filter.not_equals), (&Some(Value::from(1)), &Some(Value::Null)));
        assert_eq!(transform.config.as_ref().map(|raw| raw.get()), Some("{\"a\": 1}"));
    }

    #[test]
    fn each_invalid_field_is_named_by_its_pointer() {
        for (more, pointer) in [
            (r#","group_by":"value""#, "/group_by"),
            (r#","group_by":{"json":["/a",1]}"#, "/group_by/json/1"),
            (r#","steps":[{}]"#, "/steps/0"),
            (r#","steps":[1]"#, "/steps/0"),
            (r#","steps":[null]"#, "/steps/0"),
            (r#","guarantee":null"#, "/guarantee"),
            (r#","guarantee":{}"#, "/guarantee"),
            (r#","steps":[{"filter":{"json":"","equals":1e999}}]"#, "/steps/0/filter/equals"),
            (r#","window":{"tumbling":{"size_ms":0}}"#, "/window/tumbling/size_ms"),
            (r#","window":{"session":{"gap_ms":1,"grace_ms":-1}}"#, "/window/session/grace_ms"),
            (r#","aggregate":{"count":{"json":""}}"#, "/aggregate/count/json"),
            (r#","emit":"always""#, "/emit"),
            (r#","idle_ms":-1"#, "/idle_ms"),
            (r#","stateful":{"config":{}}"#, "/stateful"),
            (r#","stateful":{"module":"m","clock":"processing"}"#, "/stateful/clock"),
            (r#","stateful":{"module":"m","grace_ms":-1}"#, "/stateful/grace_ms"),
            (r#","stateful":{"module":"m","outputs":{"a":["t"]}}"#, "/stateful/outputs/a"),
            (r#","stateful":{"module":"m","outputs":{"a":{"topic":"t"},"a":{"topic":"u"}}}"#, "/stateful/outputs/a"),
            (r#","until":-1"#, "/until"),
            (r#","until":"soon""#, "/until"),
            (r#","colour":1"#, "/colour"),
            (r#","timestamp":"now""#, "/timestamp"),
            (r#","timestamp":{"yaml":""}"#, "/timestamp/yaml"),
            (r#","timestamp":{"json":"","unit":"seconds"}"#, "/timestamp/unit"),
            (r#","group_by":{"json":"","of":"headers"}"#, "/group_by/of"),
            (r#","window":{"tumbling":{"size_ms":1,"offset_ms":0.5}}"#, "/window/tumbling/offset_ms"),
            (r#","steps":[{"filter":{"json":"","like":1}}]"#, "/steps/0/filter/like"),
            (r#","steps":[{"filter":["",1]}]"#, "/steps/0/filter"),
            (r#","steps":[{"transform":{"config":{}}}]"#, "/steps/0/transform"),
            (r#","on_error":{"attempts":-1}"#, "/on_error/attempts"),
            (r#","on_error":{"then":"retry"}"#, "/on_error/then"),
            (r#","guarantee":"maybe""#, "/guarantee"),
            (r#","row":{"format":{"value":"thrift"}}"#, "/row/format/value"),
            (r#","row":{"format":{"delimiter":";;"}}"#, "/row/format/delimiter"),
            (r#","steps":[{"select":{"when":"a"}}]"#, "/steps/0/select/when"),
            (r#","aggregate":{"sql":{"calls":""}}"#, "/aggregate/sql"),
            (r#","join":{"left":{"topic":"a"},"right":["a"]}"#, "/join/right"),
        ] {
            let body = format!(r#"{{"sources":[{{"topic":"a"}}],"sink":{{"topic":"b"}}{more}}}"#);
            let problem = from_json::<ProcessorDocument>(body.as_bytes()).expect_err(more);
            assert_eq!((problem.status, problem.errors[0].pointer.as_str()), (422, pointer), "{problem:?}");
            assert_ne!(problem.errors[0].detail, "expected value", "the text is not serde's");
        }
        let problem = from_json::<ProcessorDocument>(b"{\"sources\":[[\"a\"]],\"sink\":{}}").expect_err("no object");
        assert_eq!(problem.errors[0].pointer, "/sources/0");
    }
}
