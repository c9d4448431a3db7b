//! The document of a processor. Not here: the types of its windows, aggregates, rows and joins.

use std::collections::BTreeMap;

use levada_model::TimeUnit;
use serde::de::Error;
use serde::{Deserialize, Deserializer, Serialize};
use serde_json::Value;
use serde_json::value::RawValue;
use utoipa::ToSchema;

use super::aggregation::{EmitWord, GroupBy, JsonKey, LateRecords, ProcessorAggregate, ProcessorWindow, SinkKeyWord};
use super::joins::ProcessorJoin;
use super::relations::{AfterSteps, ProcessorInput, ProcessorOver, ProcessorRank};
use super::rows::{CallStep, ProcessorRow, ProcessorTable, SelectStep, SinkRow};
use super::stateful::{ProcessorOutput, ProcessorStateful};
use crate::strict::{object, object_if_there, objects, unique_names, whole_if_there, word_or_object};
use crate::time::read_time;

/// A processor: it reads records of topics, applies steps, may aggregate them in windows, and writes the results to a
/// topic.
#[derive(Clone, Debug, Default, Serialize, Deserialize, ToSchema)]
#[serde(deny_unknown_fields)]
#[schema(example = json!({"sources": [{"topic": "orders", "start": "earliest"}],
    "steps": [{"filter": {"json": "/status", "equals": "APPROVED"}}, {"transform": {"module": "enrich", "config": {}}}],
    "group_by": {"json": "/customer_id"}, "window": {"tumbling": {"size_ms": 300_000}}, "aggregate": {"count": {}},
    "sink": {"topic": "orders-count"}, "on_error": {"attempts": 3, "then": "dead_letter"}}))]
pub struct ProcessorDocument {
    /// The topics to read, without repetitions.
    #[serde(deserialize_with = "objects")]
    #[schema(min_items = 1)]
    pub sources: Vec<ProcessorSource>,
    /// The time of a record: its timestamp (the default), or a field of its value.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schema(nullable = false)]
    pub timestamp: Option<ProcessorTime>,
    /// Makes the rows that `row` reads. If it is absent, `row` reads the records of the sources.
    #[serde(default, deserialize_with = "objects", skip_serializing_if = "Vec::is_empty")]
    pub inputs: Vec<ProcessorInput>,
    /// How the steps `select` and `call` read records as rows. If it is absent, every name is a field of a JSON value.
    #[serde(default, deserialize_with = "object_if_there", skip_serializing_if = "Option::is_none")]
    #[schema(nullable = false)]
    pub row: Option<ProcessorRow>,
    /// Joins two sources, before the steps. A document has at most one of `join`, `table`, `aggregate`, `rank`, `over`
    /// and `stateful`.
    #[serde(default, deserialize_with = "object_if_there", skip_serializing_if = "Option::is_none")]
    #[schema(nullable = false)]
    pub join: Option<ProcessorJoin>,
    /// The steps for each record, in order.
    #[serde(default)]
    pub steps: Vec<ProcessorStep>,
    /// Keeps the last row of each key, after the steps.
    #[serde(default, deserialize_with = "object_if_there", skip_serializing_if = "Option::is_none")]
    #[schema(nullable = false)]
    pub table: Option<ProcessorTable>,
    /// The group of a record: its key (the default), or fields of its value. Needs `aggregate` or `stateful`.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schema(nullable = false)]
    pub group_by: Option<GroupBy>,
    /// The windows. If it is absent, each group has one running value. Needs `aggregate`.
    #[serde(default, deserialize_with = "object_if_there", skip_serializing_if = "Option::is_none")]
    #[schema(nullable = false)]
    pub window: Option<ProcessorWindow>,
    /// What to compute. If it is absent, the records go to the sink with their key, value and headers.
    #[serde(default, deserialize_with = "object_if_there", skip_serializing_if = "Option::is_none")]
    #[schema(nullable = false)]
    pub aggregate: Option<ProcessorAggregate>,
    /// Keeps the first rows of each partition, after the steps.
    #[serde(default, deserialize_with = "object_if_there", skip_serializing_if = "Option::is_none")]
    #[schema(nullable = false)]
    pub rank: Option<ProcessorRank>,
    /// Adds columns from the earlier rows of each partition, after the steps.
    #[serde(default, deserialize_with = "object_if_there", skip_serializing_if = "Option::is_none")]
    #[schema(nullable = false)]
    pub over: Option<ProcessorOver>,
    /// A module with a state and a timer for each group key, after the steps.
    #[serde(default, deserialize_with = "object_if_there", skip_serializing_if = "Option::is_none")]
    #[schema(nullable = false)]
    pub stateful: Option<ProcessorStateful>,
    /// When to write rows; `changes` if it is absent.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schema(nullable = false)]
    pub emit: Option<EmitWord>,
    /// After this time without records, stream time follows the clock, so that windows close and timers fire. Needs
    /// `window`, `over`, a join of two streams, or `stateful` with the clock `event`.
    #[serde(default, deserialize_with = "whole_if_there", skip_serializing_if = "Option::is_none")]
    #[schema(nullable = false, minimum = 1)]
    pub idle_ms: Option<u64>,
    /// Whether all tasks have one stream time, so that the records of any key close the windows of all keys. Needs the
    /// same as `idle_ms`.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub shared_time: bool,
    /// Where late records go. If it is absent, they are only counted. Needs `window`, `over`, or a join of two streams.
    #[serde(default, deserialize_with = "object_if_there", skip_serializing_if = "Option::is_none")]
    #[schema(nullable = false)]
    pub late: Option<LateRecords>,
    /// Steps for the results.
    #[serde(default, deserialize_with = "object_if_there", skip_serializing_if = "Option::is_none")]
    #[schema(nullable = false)]
    pub after: Option<AfterSteps>,
    /// The topic for the results.
    #[serde(deserialize_with = "object")]
    pub sink: ProcessorSink,
    /// What happens to records that fail. If it is absent: three attempts, then a dead letter.
    #[serde(default, deserialize_with = "object_if_there", skip_serializing_if = "Option::is_none")]
    #[schema(nullable = false)]
    pub on_error: Option<OnError>,
    /// The delivery guarantee; `exactly-once` if it is absent.
    #[serde(default)]
    pub guarantee: GuaranteeWord,
    /// Time between two commits of output and state. If it is absent: 100, and less on a node that makes few commits.
    #[serde(default, deserialize_with = "whole_if_there", skip_serializing_if = "Option::is_none")]
    #[schema(nullable = false, minimum = 1)]
    pub commit_interval_ms: Option<u64>,
    /// Only in dry runs: where to begin.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schema(ignore)]
    pub from: Option<String>,
    /// Only in dry runs: the maximum number of records.
    #[serde(default, deserialize_with = "whole_if_there", skip_serializing_if = "Option::is_none")]
    #[schema(ignore)]
    pub max_records: Option<u64>,
    /// Only in dry runs: another document, or `active`.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schema(ignore, value_type = Option<Value>)]
    pub compare_with: Option<Box<RawValue>>,
    /// Only in dry runs: the stream time at the end, in milliseconds since 1970.
    #[serde(default, deserialize_with = "time", skip_serializing_if = "Option::is_none")]
    #[schema(ignore)]
    pub until: Option<i64>,
    /// Only in dry runs: changes of the rules to try.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schema(ignore, value_type = Option<Value>)]
    pub rules: Option<RulesByTopic>,
    /// Only in dry runs: a script in place of the stateful module.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schema(ignore)]
    pub script: Option<String>,
}

/// For each rules topic, keys with their JSON values. The value `null` deletes a rule.
pub type RulesByTopic = BTreeMap<String, BTreeMap<String, Option<Box<RawValue>>>>;

/// A topic to read.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
#[serde(deny_unknown_fields)]
pub struct ProcessorSource {
    /// The topic.
    pub topic: String,
    /// Where to begin in partitions that were not processed before: `earliest` (the default), `latest`, `time:MS`,
    /// `time:DATE` or `tail:N`.
    #[serde(default = "earliest")]
    pub start: String,
    /// The name by which a stateful module knows this source; its topic if it is absent.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schema(nullable = false)]
    pub name: Option<String>,
    /// Replaces the document's `group_by` for this source.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schema(nullable = false)]
    pub group_by: Option<GroupBy>,
    /// Replaces the document's `timestamp` for this source.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schema(nullable = false)]
    pub timestamp: Option<ProcessorTime>,
}

/// The time of a record.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, ToSchema)]
#[serde(rename_all = "snake_case", untagged)]
pub enum ProcessorTime {
    /// Its timestamp: the word `record`.
    #[schema(value_type = String)]
    Record(RecordWord),
    /// The field of its value at this JSON pointer: a date, which is UTC without a zone, or a number that counts
    /// from 1970.
    #[schema(title = "JsonTime")]
    Json {
        /// The pointer.
        json: String,
        /// The unit of a number. If it is absent: `ms`, with a warning for numbers that look like another unit.
        #[serde(skip_serializing_if = "Option::is_none")]
        #[schema(nullable = false, value_type = Option<TimeUnitWord>)]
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

/// The word `record`.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, ToSchema)]
#[serde(rename_all = "snake_case")]
pub enum RecordWord {
    /// The word `record`.
    Record,
}

/// A step. The next step gets the records that this one returns.
#[derive(Clone, Debug, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum ProcessorStep {
    /// Keeps the records that pass the tests.
    #[serde(deserialize_with = "object")]
    Filter(FilterStep),
    /// Picks and sets fields.
    #[serde(deserialize_with = "object")]
    Map(MapStep),
    /// Takes the key from the value, or from a JSON key.
    #[serde(deserialize_with = "object")]
    Rekey(JsonKey),
    /// A module of the world `transform`.
    #[serde(deserialize_with = "object")]
    Transform(TransformStep),
    /// Filters rows and computes columns, in SQL.
    #[serde(deserialize_with = "object")]
    Select(SelectStep),
    /// Adds the result of a module of the world `transform` as a column.
    #[serde(deserialize_with = "object")]
    Call(CallStep),
}

/// Keeps the records whose value passes all tests at one place. There must be at least one test.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct FilterStep {
    /// The place, a JSON pointer; an empty one is the whole value.
    pub json: String,
    /// The value at this place is equal to this one.
    #[serde(default, deserialize_with = "there", skip_serializing_if = "Option::is_none")]
    pub equals: Option<Value>,
    /// The value at this place is not equal to this one, or is absent.
    #[serde(default, deserialize_with = "there", skip_serializing_if = "Option::is_none")]
    pub not_equals: Option<Value>,
    /// It is a smaller number, or a text that comes before this one.
    #[serde(default, deserialize_with = "there", skip_serializing_if = "Option::is_none")]
    pub less: Option<Value>,
    /// It is a larger number, or a text that comes after this one.
    #[serde(default, deserialize_with = "there", skip_serializing_if = "Option::is_none")]
    pub greater: Option<Value>,
    /// It exists (also as null), or does not exist.
    #[serde(default, deserialize_with = "flag", skip_serializing_if = "Option::is_none")]
    pub exists: Option<bool>,
    /// It is a text that contains this text, or an array with this element.
    #[serde(default, deserialize_with = "there", skip_serializing_if = "Option::is_none")]
    pub contains: Option<Value>,
}

/// Makes a new JSON object from the value: first `pick`, then `copy`, then `set`. At least one of them is needed.
#[derive(Clone, Debug, Serialize, Deserialize, ToSchema)]
#[serde(deny_unknown_fields)]
#[schema(example = json!({"pick": ["/id", "/amount"], "copy": {"/city": "/address/city"}, "set": {"/unit": "EUR"}}))]
pub struct MapStep {
    /// JSON pointers to the fields that stay. If there are none, all fields stay.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub pick: Vec<String>,
    /// JSON pointers to new fields, each with the pointer to its value in the step's input.
    #[serde(default, deserialize_with = "unique_names", skip_serializing_if = "BTreeMap::is_empty")]
    pub copy: BTreeMap<String, String>,
    /// JSON pointers to new fields, each with its value.
    #[serde(default, deserialize_with = "unique_names", skip_serializing_if = "BTreeMap::is_empty")]
    #[schema(value_type = BTreeMap<String, Value>)]
    pub set: BTreeMap<String, Box<RawValue>>,
}

/// A module with its config.
#[derive(Clone, Debug, Serialize, Deserialize, ToSchema)]
#[serde(deny_unknown_fields)]
pub struct TransformStep {
    /// `NAME` (always the active version) or `NAME@2`.
    pub module: String,
    /// Its config.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schema(nullable = false, value_type = Option<Object>)]
    pub config: Option<Box<RawValue>>,
    /// A compacted topic with at most 1 MiB of current rules. The module gets their keys and JSON values as the member
    /// `rules` of its config. The steps of a webhook have no rules.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schema(nullable = false)]
    pub rules_topic: Option<String>,
    /// Topics besides the sink, in a processor without state. A record that names one with `to` skips the later steps.
    #[serde(default, deserialize_with = "crate::strict::named_objects", skip_serializing_if = "BTreeMap::is_empty")]
    pub outputs: BTreeMap<String, ProcessorOutput>,
    /// Most records that the module may emit for one record: at most 10000, and 100 if it is absent.
    #[serde(default, deserialize_with = "crate::strict::whole_if_there", skip_serializing_if = "Option::is_none")]
    #[schema(nullable = false, minimum = 1, maximum = 10_000)]
    pub records_max: Option<u64>,
}

/// The topic for the results. The key of a record selects its partition; for rows of an aggregate, the group key does.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
#[serde(deny_unknown_fields)]
pub struct ProcessorSink {
    /// The topic.
    pub topic: String,
    /// The key of rows. If it is absent: `window` with windows, else `group`. Needs `aggregate`.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schema(nullable = false)]
    pub key: Option<SinkKeyWord>,
    /// How rows are written as records. If it is absent, a row is a JSON object, and its key does not change.
    #[serde(default, deserialize_with = "object_if_there", skip_serializing_if = "Option::is_none")]
    #[schema(nullable = false)]
    pub row: Option<SinkRow>,
}

/// What happens to records that fail.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
#[serde(deny_unknown_fields)]
pub struct OnError {
    /// Maximum number of attempts for a record; 3 if it is absent.
    #[serde(default, deserialize_with = "whole_if_there", skip_serializing_if = "Option::is_none")]
    #[schema(nullable = false, minimum = 1)]
    pub attempts: Option<u32>,
    /// What happens after the last attempt.
    #[serde(default)]
    pub then: ThenWord,
    /// The topic for dead letters; if it is absent, `TOPIC.dead-letter` for records of `TOPIC`. It is created with the
    /// first dead letter.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schema(nullable = false)]
    pub topic: Option<String>,
}

/// What happens to a record after its last failed attempt.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
#[serde(rename_all = "snake_case")]
pub enum ThenWord {
    /// It is copied to a topic for dead letters.
    #[default]
    DeadLetter,
    /// It is skipped and counted.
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
    /// All rows as which it reads its sources.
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
    Value::deserialize(deserializer).map(Some)
}

/// Milliseconds since 1970, or a date.
fn time<'de, D: Deserializer<'de>>(deserializer: D) -> Result<Option<i64>, D::Error> {
    let value = Value::deserialize(deserializer)?;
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
