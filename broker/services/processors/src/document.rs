//! Converts the document of a processor to the form in which the metadata store it, and returns all its errors at once.
//! Not here: errors that depend on the cluster, such as topics that do not exist, and the SQL in it (`changes::check`).

mod operator;
pub(crate) mod permissions;
mod sql;
pub(crate) mod wording;

use levada_api::{GroupBy, GuaranteeWord, ProcessorDocument, ProcessorTime, SinkFormatWord, read_time};
use levada_extension::JsonPointer;
use levada_metadata::{
    Guarantee, ProcessorSpec, ProcessorStep, SinkFormat, SourceKey, SourceSpec, SourceTime, StartPosition,
};
use levada_model::limits::{JSON_INTEGER_MAX, PROCESSOR_COMMIT_INTERVAL_MS_DEFAULT};
use levada_model::ordered;

use crate::fields::{Errors, key_pointers};
use operator::operator;
pub(crate) use sql::{SourceUse, has_sink_time, is_table, keeps_timestamps, reads_of, use_of};
pub use sql::{decodes_connect_types, reads_stored};

/// The rule for a start.
pub const START_RULE: &str = "expected earliest, latest, time:MS, time:DATE or tail:N";

/// Converts a document, of which `text` is stored. The options of a dry run are ignored.
///
/// # Errors
/// JSON pointers into the document, each with what is wrong there.
pub fn to_spec(document: &ProcessorDocument, text: String) -> Result<ProcessorSpec, Vec<(String, String)>> {
    let mut errors = Errors::default();
    let operator = operator(document, &mut errors);
    let (timestamp, time_unit) = match &document.timestamp {
        None | Some(ProcessorTime::Record(_)) => (None, None),
        Some(ProcessorTime::Json { json, unit }) => {
            (errors.parse::<JsonPointer>("/timestamp/json", json).map(|_| json.clone()), *unit)
        }
    };
    let sources = sources(document, &mut errors);
    let steps = errors.steps("/steps", &document.steps);
    let sink = errors.topic("/sink/topic", &document.sink.topic);
    let sink_format = sink_format(document, operator.is_some(), &mut errors);
    let on_error = errors.on_error(document.on_error.clone());
    let sql = sql::sql_spec(document, &mut errors);
    let guarantee = match document.guarantee {
        GuaranteeWord::ExactlyOnce => Guarantee::ExactlyOnce,
        GuaranteeWord::AtLeastOnce => Guarantee::AtLeastOnce,
    };
    let Some(sink) = sink else { return Err(errors.0) };
    if !errors.0.is_empty() {
        return Err(errors.0);
    }
    let mut spec = ProcessorSpec {
        sources,
        timestamp,
        time_unit,
        steps,
        operator,
        keeps_null_keys: false,
        sink,
        sink_format,
        on_error,
        guarantee,
        commit_interval_ms: document.commit_interval_ms.unwrap_or(PROCESSOR_COMMIT_INTERVAL_MS_DEFAULT),
        sql,
        document: text,
    };
    spec.keeps_null_keys =
        document.aggregate.is_some() || spec.all_steps().any(|step| matches!(step, ProcessorStep::Rekey(_)));
    Ok(spec)
}

/// Whether the document states no `commit_interval_ms`. The spec then has the default.
pub(crate) fn lacks_commit_interval(spec: &ProcessorSpec) -> bool {
    spec.document.parse::<ProcessorDocument>().is_ok_and(|document| document.commit_interval_ms.is_none())
}

/// Converts the field `steps` alone.
///
/// # Errors
/// As [`to_spec`].
pub fn to_steps(steps: &[levada_api::ProcessorStep]) -> Result<Vec<ProcessorStep>, Vec<(String, String)>> {
    let mut errors = Errors::default();
    let steps = errors.steps("/steps", steps);
    if errors.0.is_empty() { Ok(steps) } else { Err(errors.0) }
}

/// Parses `earliest`, `latest`, `time:MS`, `time:DATE` or `tail:N`.
pub fn named_start(text: &str) -> Option<StartPosition> {
    match text.split_once(':') {
        None if text == "earliest" => Some(StartPosition::Earliest),
        None if text == "latest" => Some(StartPosition::Latest),
        Some(("time", time)) => read_time(time).ok().map(StartPosition::Time),
        Some(("tail", count)) if !count.starts_with('+') => {
            count.parse().ok().filter(|count| *count <= JSON_INTEGER_MAX).map(StartPosition::Tail)
        }
        _ => None,
    }
}

fn sink_format(document: &ProcessorDocument, has_state: bool, errors: &mut Errors) -> Option<SinkFormat> {
    let format = match document.sink.format? {
        SinkFormatWord::Json => SinkFormat::Json,
        SinkFormatWord::Source => SinkFormat::Source,
    };
    if document.sink.row.is_some() {
        errors.push("/sink/format", "the row of the sink declares its format: remove this field");
    } else if has_state && format == SinkFormat::Source {
        let reason = "a processor with state also writes records without an input, whose schema is unknown: use json, \
                      and set schema.required on the sink";
        errors.push("/sink/format", reason);
    }
    Some(format)
}

/// The left side of a join comes first.
fn sources(document: &ProcessorDocument, errors: &mut Errors) -> Vec<SourceSpec> {
    let mut sources = Vec::new();
    for (index, source) in document.sources.iter().enumerate() {
        let topic = errors.topic(&format!("/sources/{index}/topic"), &source.topic);
        let start = errors.value_of(&format!("/sources/{index}/start"), named_start(&source.start).ok_or(START_RULE));
        let group_by = source.group_by.clone().map(|group_by| match group_by {
            GroupBy::Key(_) => SourceKey::Key,
            GroupBy::Json(key) => SourceKey::Json(key_pointers(key)),
        });
        let timestamp = source.timestamp.clone().map(|time| match time {
            ProcessorTime::Record(_) => SourceTime::Record,
            ProcessorTime::Json { json, unit } => SourceTime::Json { pointer: json, unit },
        });
        let name = source.name.clone();
        sources.extend(topic.zip(start).map(|(topic, start)| SourceSpec { topic, start, name, group_by, timestamp }));
    }
    if let Some(join) = &document.join {
        ordered::sort_by_key(&mut sources, |source| source.topic.as_str() != join.left.topic);
    }
    sources
}

#[cfg(test)]
mod tests {
    use std::assert_matches;

    use levada_metadata::{OnError, StateImage, StateLayout, Then};
    use levada_model::{TopicId, TopicName};
    use serde_json::{Value, json};

    use super::*;

    fn convert(text: &str) -> Result<ProcessorSpec, Vec<String>> {
        let converted = to_spec(&serde_json::from_str(text).expect(text), text.to_owned());
        converted.map_err(|errors| errors.into_iter().map(|(pointer, _)| pointer).collect())
    }

    /// A document from topic `a` to topic `c`, with more fields.
    fn with(more: &Value) -> Value {
        let mut document = json!({"sources": [{"topic": "a"}], "sink": {"topic": "c"}});
        document.as_object_mut().expect("an object").extend(more.as_object().expect("an object").clone());
        document
    }

    fn self_join() -> Value {
        let side = json!({"topic": "a", "steps": [{"select": {"columns": "x"}}], "on": "x"});
        json!({"left": side, "right": side, "before_ms": 1, "after_ms": 1, "grace_ms": 1})
    }

    /// A stored document and the same one, converted again, must be equal.
    #[test]
    fn the_fixed_parts_of_each_kind_keep_their_stored_order() {
        let sql = "/aggregate/sql/calls /aggregate/sql/module /aggregate/sql/input /aggregate/sql/subtract /inputs /row/timestamp";
        for (field, operator, expected) in [
            ("aggregate", json!({"count": {}}), "/inputs /row/timestamp"),
            ("aggregate", json!({"sql": {"input": "", "calls": ""}}), sql),
            ("table", json!({"old_rows": true}), "/inputs /table /row/columns /steps /row/timestamp"),
            ("rank", json!({"input": "", "call": "", "limit": 1}), "/inputs /rank"),
            ("over", json!({"input": "", "calls": ""}), "/inputs /over /row/timestamp"),
            ("stateful", json!({"module": "m"}), "/inputs /row/timestamp"),
        ] {
            let document = json!({
                "sources": [{"topic": "a"}], "inputs": [{"topic": "a"}], "row": {"timestamp": "t"}, field: operator,
                "sink": {"topic": "b"},
            });
            let fixed = convert(&document.to_string()).expect(field).sql.fixed;
            assert_eq!(fixed.into_iter().map(|(pointer, _)| pointer).collect::<Vec<_>>().join(" "), expected);
        }
    }

    #[test]
    fn a_document_is_converted_for_the_metadata() {
        let text = r#"{"sources":[{"topic":"a","start":"tail:5"}],"timestamp":{"json":"/at"},
            "steps":[{"filter":{"json":"/n","greater":1}},{"transform":{"module":"m@2"}}],"sink":{"topic":"b"},
            "on_error":{"then":"dead_letter","topic":"dead"},"guarantee":"at-least-once"}"#;
        let spec = convert(text).expect("valid");
        assert_eq!(spec.sources[0].start, StartPosition::Tail(5));
        assert_eq!((spec.timestamp.as_deref(), spec.guarantee), (Some("/at"), Guarantee::AtLeastOnce));
        let dead = TopicName::new("dead").expect("a name");
        assert_eq!(spec.on_error, OnError { attempts: 3, then: Then::DeadLetter(Some(dead)) });
        assert_matches!(&spec.steps[1], ProcessorStep::Transform { config, .. } if config == "{}");
        assert_eq!((spec.has_sql(), spec.document.as_str()), (false, text));
    }

    #[test]
    fn all_errors_are_returned_at_once() {
        let text = r#"{"sources":[{"topic":"a b","start":"now"},{"topic":"a b"}],"timestamp":{"json":"at"},
            "steps":[{"filter":{"json":"n"}},{"filter":{"json":"","less":[]}},{"transform":{"module":"m@0"}}],
            "sink":{"topic":""},"on_error":{"then":"skip","topic":"t"}}"#;
        let expected = [
            "/timestamp/json",
            "/sources/0/topic",
            "/sources/0/start",
            "/sources/1/topic",
            "/steps/0/filter/json",
            "/steps/0/filter",
            "/steps/1/filter/less",
            "/steps/2/transform/module",
            "/sink/topic",
            "/on_error/topic",
        ];
        assert_eq!(convert(text).expect_err("nearly all of it is invalid"), expected);
    }

    #[test]
    fn fields_that_exclude_each_other_are_named() {
        for (more, pointers) in [
            (json!({"join": self_join(), "table": {}}), &["/table"][..]),
            (json!({"join": self_join(), "aggregate": {"count": {}}}), &["/join"]),
            (json!({"join": self_join(), "row": {}, "timestamp": {"json": "/t"}}), &["/row", "/timestamp"]),
            (json!({"join": self_join(), "sources": [{"topic": "b"}]}), &["/sources"]),
            (json!({"join": self_join(), "sources": [{"topic": "a"}, {"topic": "b"}]}), &["/sources"]),
            (json!({"table": {}, "group_by": "key", "emit": "final"}), &["/group_by", "/emit"]),
            (json!({"row": {}, "timestamp": {"json": "/t"}}), &["/timestamp"]),
            (json!({"sink": {"topic": "c", "format": "json", "row": {}}}), &["/sink/format"]),
            (json!({"sink": {"topic": "c", "format": "source"}, "stateful": {"module": "m"}}), &["/sink/format"]),
            (json!({"aggregate": {"count": {}, "sql": {"input": "", "calls": ""}}}), &["/aggregate"]),
        ] {
            assert_eq!(convert(&with(&more).to_string()).expect_err("it is invalid"), pointers, "{more}");
        }
    }

    #[test]
    fn fields_without_an_effect_and_invalid_names_are_named() {
        let [plain, wall] = ["event", "wall"].map(|clock| json!({"module": "m", "clock": clock}));
        let window = json!({"tumbling": {"size_ms": 1}});
        let outputs = json!({"a/b": {"topic": "t"}, "c": {"topic": "t t"}});
        let own_time = json!([{"topic": "a", "timestamp": {"json": "/t"}}]);
        for (more, pointers) in [
            (json!({"stateful": plain, "group_by": "key", "idle_ms": 1}), &[][..]),
            (json!({"stateful": plain, "aggregate": {"count": {}}, "table": {}}), &["/aggregate", "/table"]),
            (json!({"stateful": plain, "join": self_join()}), &["/join"]),
            (json!({"stateful": plain, "window": window, "emit": "changes"}), &["/window", "/emit"]),
            (json!({"stateful": wall, "late": {"topic": "l"}, "idle_ms": 1}), &["/late", "/idle_ms"]),
            (
                json!({"stateful": plain, "sink": {"topic": "c", "key": "group", "row": {}}}),
                &["/sink/key", "/sink/row"],
            ),
            (
                json!({"stateful": {"module": "m@0", "outputs": outputs}}),
                &["/stateful/module", "/stateful/outputs/a~1b", "/stateful/outputs/c/topic"],
            ),
            (json!({"stateful": plain, "sources": [{"topic": "a", "name": ""}]}), &["/sources/0/name"]),
            (
                json!({"stateful": plain, "sources": [{"topic": "a", "name": "b"}, {"topic": "b"}]}),
                &["/sources/0/name"],
            ),
            (json!({"stateful": plain, "sources": [{"topic": "a", "name": "b"}, {"topic": "b", "name": "a"}]}), &[]),
            (
                json!({"stateful": plain, "sources": [{"topic": "a", "name": "n"}, {"topic": "b", "name": "n"}]}),
                &["/sources/1/name"],
            ),
            (
                json!({"sources": [{"topic": "a", "name": "n", "group_by": "key"}]}),
                &["/sources/0/name", "/sources/0/group_by"],
            ),
            (json!({"join": self_join(), "sources": [{"topic": "a", "group_by": "key"}]}), &["/sources/0/group_by"]),
            (json!({"sources": own_time}), &[]),
            (json!({"sources": own_time, "row": {}}), &["/sources/0/timestamp"]),
        ] {
            assert_eq!(convert(&with(&more).to_string()).err().unwrap_or_default(), pointers, "{more}");
        }
    }

    /// The field for which the state of one document does not fit another one.
    fn conflict(old: &Value, new: &Value) -> Option<String> {
        let [old, new] = [old, new].map(|document| convert(&document.to_string()).expect("valid"));
        let change_log = TopicId(uuid::Uuid::nil());
        let layout = StateLayout { task_count: 1, change_log, groups: None, rows: None, positions: Vec::new() };
        let state = StateImage {
            generation: 1,
            layout,
            is_empty: false,
            is_regrouping: false,
            restored: None,
            pinned_version: None,
            spec: old.into(),
        };
        state.conflict(&new)
    }

    #[test]
    fn the_state_of_a_stateful_module_depends_on_its_clock_and_on_the_names_keys_and_times_of_its_sources() {
        let first = json!({"topic": "a", "name": "n", "group_by": {"json": "/k"}, "timestamp": {"json": "/t"}});
        let stateful =
            json!({"module": "m", "config": {}, "clock": "event", "grace_ms": 0, "ttl_ms": 1, "outputs": {}});
        let sources = json!([first, {"topic": "b"}]);
        let old = with(&json!({"sources": sources, "group_by": "key", "timestamp": "record", "stateful": stateful}));
        for (pointer, value, expected) in [
            ("/stateful/config", json!({"a": 1}), None),
            ("/stateful/outputs", json!({"o": {"topic": "d"}}), None),
            ("/stateful/grace_ms", json!(5), None),
            ("/stateful/ttl_ms", json!(5), None),
            ("/stateful/module", json!("m@2"), None),
            ("/sources", json!([{"topic": "b"}, first]), None),
            ("/sources/1", json!({"topic": "b", "name": "b", "group_by": "key", "timestamp": "record"}), None),
            ("/sources/0/timestamp", json!({"json": "/t", "unit": "ms"}), None),
            ("/stateful/module", json!("other"), Some("/stateful/module")),
            ("/stateful/clock", json!("wall"), Some("/stateful/clock")),
            ("/sources/0/name", json!("o"), Some("/sources/0/name")),
            ("/sources/0/group_by", json!("key"), Some("/sources/0/group_by")),
            ("/sources/0/timestamp", json!({"json": "/u"}), Some("/sources/0/timestamp")),
            ("/sources/0/timestamp", json!({"json": "/t", "unit": "s"}), Some("/sources/0/timestamp/unit")),
            ("/sources/1/topic", json!("d"), Some("/sources")),
            ("/group_by", json!({"json": "/k"}), Some("/group_by")),
            ("/timestamp", json!({"json": "/t"}), Some("/timestamp")),
        ] {
            let mut new = old.clone();
            *new.pointer_mut(pointer).expect("a field") = value;
            assert_eq!(conflict(&old, &new).as_deref(), expected, "{new}");
        }
        let [aggregator, stateful] = ["aggregate", "stateful"].map(|field| with(&json!({field: {"module": "m"}})));
        assert_eq!(conflict(&aggregator, &stateful).as_deref(), Some("/stateful"));
        assert_eq!(conflict(&stateful, &aggregator).as_deref(), Some("/aggregate"));
        assert_eq!(conflict(&stateful, &with(&json!({}))).as_deref(), Some("/stateful"));
    }

    #[test]
    fn a_state_depends_on_what_made_its_rows() {
        let steps = json!([{"select": {"where": "x", "columns": "x"}}]);
        let sql = json!({"input": "x INT", "calls": "SUM(x) AS s", "having": "s > 1", "columns": "s"});
        let sum = with(&json!({"row": {"timestamp": "t"}, "steps": steps, "aggregate": {"sql": sql}}));
        let join = with(&json!({"join": self_join(), "steps": steps}));
        let [last, changes] =
            [false, true].map(|old_rows| with(&json!({"steps": steps, "table": {"old_rows": old_rows}})));
        for (old, pointer, value, expected) in [
            (&sum, "/steps/0/select/where", json!("y"), None),
            (&sum, "/aggregate/sql/having", json!("s > 2"), None),
            (&sum, "/aggregate/sql/columns", json!("s + 1 AS t"), None),
            (&sum, "/aggregate/sql/calls", json!("MIN(x) AS s"), Some("/aggregate/sql/calls")),
            (&sum, "/aggregate/sql/input", json!("x DOUBLE"), Some("/aggregate/sql/input")),
            (&sum, "/row/timestamp", json!("u"), Some("/row/timestamp")),
            (&join, "/steps/0/select/columns", json!("y"), None),
            (&join, "/join/grace_ms", json!(2), None),
            (&join, "/join/after_ms", json!(2), Some("/join/after_ms")),
            (&join, "/join/right/on", json!("y"), Some("/join/right/on")),
            (&join, "/join/left/steps/0/select/columns", json!("x, y"), Some("/join/left/steps")),
            (&last, "/steps/0/select/columns", json!("y"), None),
            (&last, "/table/old_rows", json!(true), Some("/table")),
            (&changes, "/steps/0/select/where", json!("y"), None),
            (&changes, "/steps/0/select/columns", json!("y"), Some("/steps")),
        ] {
            let mut new = old.clone();
            *new.pointer_mut(pointer).expect("a field") = value;
            assert_eq!(conflict(old, &new).as_deref(), expected, "{pointer}");
        }
    }
}
