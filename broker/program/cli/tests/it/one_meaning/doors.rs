//! Each file of the product that reads a number as a time is a door, and needs a test.

use std::collections::{BTreeMap, BTreeSet};
use std::path::{Path, PathBuf};

use super::DOORS;

const TABLE: &str = "broker/program/cli/tests/it/one_meaning.rs";
const IN_SQL: &str = "each_other_place_in_sql_doubts_a_time_in_seconds";

/// The doors that take no value of a record, or no number without a unit: each file, and the file and the name of its
/// test.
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
    (
        "broker/services/inlets/src/signature.rs",
        "broker/protocols/http/tests/it/inlets/logins.rs",
        "a_signature_covers_the_sent_bytes_and_a_recent_time",
    ),
    ("runtime/sql/src/over.rs", TABLE, IN_SQL),
    ("runtime/sql/src/plan/statements/writes.rs", TABLE, IN_SQL),
    ("runtime/sql/src/rows/calls.rs", "runtime/sql/src/rows/calls.rs", "a_result_in_seconds_is_used_with_a_warning"),
    ("runtime/sql/src/slips.rs", TABLE, IN_SQL),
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
            let code: Vec<_> = lines.filter(|line| !line.starts_with("//")).collect();
            sources.insert(name, code.join("\n"));
        }
    }
    sources
}

fn is_door(code: &str) -> bool {
    ["TimeReading::of", "TimeDoubt::of", "Doubts::counted("].iter().any(|call| code.contains(call))
}
