//! Finds the doors in the product's code: each file that reads a number as a time, and each line that makes a time in another way.

use std::collections::{BTreeMap, BTreeSet};
use std::path::{Path, PathBuf};

use super::DOORS;

const TABLE: &str = "broker/program/cli/tests/it/one_meaning.rs";
const IN_SQL: &str = "each_other_place_in_sql_doubts_a_time_in_seconds";

/// The doors that take no value of a record, or no number without a unit: each file, and the file and the name of its test.
const OTHER_DOORS: &[(&str, &str, &str)] = &[
    ("broker/base/api/src/time.rs", TABLE, "a_timestamp_in_seconds_is_stored_with_a_note"),
    (
        "broker/base/model/src/values/connect.rs",
        "broker/program/cli/tests/it/one_meaning/connect.rs",
        "a_change_of_debezium_has_one_meaning_in_each_format",
    ),
    (
        "broker/engine/reads/src/outline.rs",
        "broker/engine/engine/tests/it/queues/order.rs",
        "a_record_is_delivered_at_the_time_in_its_header_and_an_unreadable_time_gives_a_letter",
    ),
    ("broker/program/cli/src/input.rs", TABLE, "a_position_in_seconds_gets_a_warning"),
    (
        "broker/protocols/http/src/routes/rest_proxy/v3/object.rs",
        "broker/protocols/http/tests/it/produce/wire_format.rs",
        "v3_takes_seconds_and_has_a_status_for_records_that_are_all_too_large",
    ),
    ("runtime/sql/src/over.rs", TABLE, IN_SQL),
    ("runtime/sql/src/plan/writes.rs", TABLE, IN_SQL),
    ("runtime/sql/src/rows/calls.rs", "runtime/sql/src/rows/calls.rs", "a_result_in_seconds_is_used_with_a_warning"),
    ("runtime/sql/src/slips.rs", TABLE, IN_SQL),
];

/// The places where the unit of a number is certain: each file, the number of such lines in it, and why. Before you change a
/// number, check that the new line takes no number from a record, a request or a statement. Such a number needs `TimeReading`.
const CERTAIN_UNITS: &[(&str, usize, &str)] = &[
    ("broker/base/access/src/jwt.rs", 1, "RFC 7519 has seconds"),
    (
        "broker/base/api/src/time.rs",
        1,
        "the API has milliseconds, as Kafka has; a record gets a note, and the command line warns",
    ),
    ("broker/base/converter/src/protobuf/encoder.rs", 1, "a duration is no time"),
    ("broker/base/model/src/values/connect.rs", 7, "the writer's schema has the unit"),
    ("broker/base/model/src/values/time.rs", 2, "the one function uses it"),
    ("broker/engine/reads/src/outline.rs", 1, "a constant"),
    ("broker/services/processors/src/state/positions.rs", 2, "a task has written it"),
    ("broker/services/webhooks/src/request.rs", 1, "a date of HTTP"),
    ("runtime/sql/src/aggregates/aggregator.rs", 1, "SQL has written the key"),
    ("runtime/sql/src/aggregates/list.rs", 1, "SQL has written the state"),
    ("runtime/sql/src/aggregates/split.rs", 1, "a time between two times"),
    ("runtime/sql/src/cast.rs", 2, "a date becomes a timestamp, and the reverse"),
    ("runtime/sql/src/coercion.rs", 1, "SQL has written the constant"),
    ("runtime/sql/src/connect.rs", 2, "`ConnectType::time` has read it"),
    ("runtime/sql/src/conversion.rs", 1, "a trial, whose value is not used"),
    ("runtime/sql/src/formats/keys.rs", 1, "a trial, whose value is not used"),
    ("runtime/sql/src/functions/dates.rs", 4, "computed from times"),
    (
        "runtime/sql/src/functions/times.rs",
        6,
        "the clock, patterns, and `TO_TIMESTAMP` and `FROM_DAYS`, which state their units",
    ),
    ("runtime/sql/src/intervals.rs", 3, "computed from times"),
    ("runtime/sql/src/once/sort.rs", 1, "SQL has written the row"),
    ("runtime/sql/src/over.rs", 1, "SQL has written the key"),
    ("runtime/sql/src/plan/sample.rs", 2, "a comparison, whose values are not used"),
    ("runtime/sql/src/rows/fields.rs", 2, "SQL has written the row"),
    ("runtime/sql/src/rows/run.rs", 2, "the rows of an earlier step, and a pattern"),
    ("runtime/sql/src/time_units.rs", 4, "the one place in SQL"),
    ("runtime/sql/src/value.rs", 2, "copies"),
];

#[test]
fn each_file_that_reads_a_number_as_a_time_has_a_door() {
    let found = sources().into_iter().filter(|(_, code)| is_door(code)).map(|(name, _)| name);
    let known = DOORS.iter().map(|door| door.1).chain(OTHER_DOORS.iter().map(|door| door.0));
    assert_eq!(found.collect::<BTreeSet<_>>(), known.map(str::to_owned).collect::<BTreeSet<_>>());
    for (_, file, test) in OTHER_DOORS {
        let text = std::fs::read_to_string(root().join(file)).expect(file);
        assert!(text.contains(&format!("fn {test}(")), "{file} has no test {test}");
    }
}

#[test]
fn no_other_line_makes_a_time_or_drops_a_doubt() {
    let sources = sources();
    let mut wrong = Vec::new();
    for (name, code) in &sources {
        let lines = shortcuts(code);
        let known = CERTAIN_UNITS.iter().find(|row| row.0 == name).map_or(0, |row| row.1);
        if lines.len() != known {
            wrong.push(format!("{name} has {known} lines in CERTAIN_UNITS, and these in its code: {lines:#?}"));
        }
    }
    let gone = CERTAIN_UNITS.iter().filter(|row| !sources.contains_key(row.0));
    wrong.extend(gone.map(|row| format!("{} does not exist", row.0)));
    assert!(wrong.is_empty(), "{}", wrong.join("\n"));
}

#[test]
fn the_search_finds_each_way_round_the_one_function() {
    for (code, count) in [
        ("(Self::Int(ms), Type::Timestamp) => Self::Timestamp(ms),", 1),
        ("let day = Value::Date(number);", 1),
        ("number.map(Value::Timestamp)", 1),
        ("reading.or_warn(|_| ())", 1),
        ("Value::read_json(json, ty, &mut Doubts::Settled)", 1),
        ("TimeReading::of(text, Counting::Written(unit))", 1),
        ("fn at(text: &str) {\nlet ms = text.parse()?;\nOk(Timestamp(ms))", 1),
        ("fn at(json: &Value) {\njson.as_i64().map(Timestamp)", 1),
        ("Value::Timestamp(ms) | Value::Date(ms) => ms,", 0),
        ("if let Value::Timestamp(ms) = value {", 0),
        ("fn later(now: Timestamp) {\nTimestamp(now.0 + 1)", 0),
    ] {
        assert_eq!(shortcuts(code).len(), count, "{code}");
    }
}

fn root() -> PathBuf {
    Path::new(env!("CARGO_MANIFEST_DIR")).join("../../..")
}

/// The code of the product by the names of its files, without tests, comments and the one function itself.
fn sources() -> BTreeMap<String, String> {
    let mut sources = BTreeMap::new();
    let mut paths = vec![root().join("broker"), root().join("runtime")];
    while let Some(path) = paths.pop() {
        let name = path.strip_prefix(root()).expect("it is within").to_string_lossy().into_owned();
        let skipped = ["tests", "tests.rs", "testing", "benches", "target", "node_modules", "/model/src/values/time"];
        if skipped.iter().any(|end| name.ends_with(end)) {
            continue;
        }
        if path.is_dir() {
            paths.extend(std::fs::read_dir(&path).expect("a folder").map(|entry| entry.expect("an entry").path()));
        } else if name.ends_with(".rs") {
            let text = std::fs::read_to_string(&path).expect("it is UTF-8");
            let lines = text.lines().take_while(|line| *line != "mod tests {").map(str::trim);
            sources.insert(name, Vec::from_iter(lines.filter(|line| !line.starts_with("//"))).join("\n"));
        }
    }
    sources
}

fn is_door(code: &str) -> bool {
    ["TimeReading::of", "TimeDoubt::of", "Doubts::counted("].iter().any(|call| code.contains(call))
}

/// The lines that make a time of SQL, that make another time in a function that reads numbers, or that call a unit certain.
fn shortcuts(code: &str) -> Vec<&str> {
    let lines = code.split("fn ").flat_map(|function| {
        let reads = [".parse(", ".parse::", "parse_integer(", "Number::", ".as_i64()", ".as_u64()", ".as_f64()"];
        let reads_numbers = reads.iter().any(|call| function.contains(call));
        function.lines().filter(move |line| {
            let made = without_pattern(line);
            let claims = ["Doubts::Settled", "Counting::Written", "Counting::Checked", "or_warn(|_", "or_warn(drop"];
            claims.iter().any(|claim| made.contains(claim))
                || ["Value::Timestamp", "Value::Date", "Self::Timestamp(", "Self::Date("]
                    .iter()
                    .any(|it| made.contains(it))
                || reads_numbers && ["Timestamp(", "map(Timestamp)"].iter().any(|it| made.contains(it))
        })
    });
    lines.collect()
}

/// The part of a line that is an expression.
fn without_pattern(line: &str) -> &str {
    match (line.split_once(" => "), line.split_once(" = ")) {
        _ if line.starts_with("| ") || line.contains("matches!(") => "",
        (Some((_, result)), _) => result,
        (_, Some((start, value))) if start.contains("let ") => value,
        _ => line,
    }
}
