//! Tables in a map of files: rows, commits, merges, expiry and damage. `.ci/store` reads tables with real engines.

use std::assert_matches;
use std::collections::BTreeSet;

use levada_model::{Header, LeaderEpoch, Record};
use parquet::basic::ColumnOrder;
use parquet::file::reader::{FileReader, SerializedFileReader};
use serde_json::{Map, Value, json};

use super::*;
use crate::{RecordPlace, has_references, read_rows, version_hint};

const LOCATION: &str = "s3://bucket/tables/1";

/// A table with its files. Each record has its offset as its timestamp.
struct Stored {
    table: Table,
    files: Files,
    metadata_path: String,
    next_offset: u64,
    stems: u64,
}

impl Stored {
    fn new(properties: &Value) -> Self {
        let table = Table::new(LOCATION, Uuid::nil());
        let mut stored = Self { table, files: Files::new(), metadata_path: String::new(), next_offset: 0, stems: 0 };
        stored.set_schema(properties);
        stored
    }

    fn set_schema(&mut self, properties: &Value) {
        self.table.set_schema(&TableSchema::parse(&json!({ "properties": properties })).expect("valid"));
    }

    fn write(&mut self, records: &[Record]) -> DataWriter {
        let mut data = self.table.writer();
        for record in records {
            let offset = Offset(self.next_offset);
            let timestamp = Timestamp(self.next_offset.cast_signed());
            data.push(RecordPlace { partition: PartitionIndex(3), offset, epoch: LeaderEpoch(7), timestamp }, record)
                .expect("written");
            self.next_offset += 1;
        }
        data
    }

    fn append(&mut self, values: &[&str]) -> Option<TableError> {
        let data = Some(self.write(&values.iter().map(|value| record(value.as_bytes())).collect::<Vec<_>>()));
        self.commit(Change { data, offsets: vec![(PartitionIndex(3), Offset(self.next_offset))], ..Change::default() })
    }

    fn commit(&mut self, change: Change) -> Option<TableError> {
        let small_files =
            self.table.files_to_merge().into_iter().map(|path| (path.clone(), self.files[&path].clone())).collect();
        let commit = self.table.commit(Change { small_files, ..change }, &mut || {
            self.stems += 1;
            format!("1-{}", self.stems)
        });
        let Commit { table, files, metadata_path, merge_error, .. } = commit.expect("built");
        (self.table, self.metadata_path) = (table, metadata_path);
        self.files.extend(files);
        merge_error
    }

    /// Opens the table as another node would.
    fn open(&self, location: &str) -> Result<Table, TableError> {
        let mut read = Files::new();
        loop {
            match Table::open(location, &self.metadata_path, &read, 0) {
                Err(TableError::Missing(paths)) => {
                    read.extend(paths.iter().map(|path| (path.clone(), self.files[path].clone())))
                }
                result => return result,
            }
        }
    }

    /// Deletes all that the table does not reach.
    fn sweep(&mut self) {
        let mut reached = BTreeSet::new();
        let mut next = vec![self.metadata_path.clone()];
        while let Some(path) = next.pop() {
            if reached.insert(path.clone()) && has_references(&path) {
                next.extend(references(&path, &self.files[&path]).expect("whole").into_iter().map(|(path, _)| path));
            }
        }
        self.files.retain(|path, _| reached.contains(path));
        assert_eq!(self.files.len(), reached.len());
    }

    fn rows(&self) -> Vec<Map<String, Value>> {
        let paths = self.open(LOCATION).expect("whole").data_files();
        let mut rows: Vec<_> =
            paths.iter().flat_map(|path| read_rows(path, self.files[path].clone()).expect("whole")).collect();
        rows.sort_by_key(|row| row["record_offset"].as_u64());
        rows
    }

    fn column(&self, name: &str) -> Vec<Value> {
        self.rows().iter().map(|row| row.get(name).cloned().unwrap_or_default()).collect()
    }

    fn metadata(&self) -> Value {
        serde_json::from_slice(&self.files[&self.metadata_path]).expect("JSON")
    }

    fn flip_bit(&mut self, path: &str) {
        let mut content = self.files[path].to_vec();
        let middle = content.len() / 2;
        content[middle] ^= 1;
        self.files.insert(path.to_owned(), content.into());
    }
}

fn record(value: &[u8]) -> Record {
    Record { value: Some(Bytes::copy_from_slice(value)), ..Record::default() }
}

fn all_types() -> Value {
    let time = json!({"type": "string", "format": "date-time"});
    json!({"b": {"type": "boolean"}, "d": {"type": "number"}, "i": {"type": "integer"}, "j": {}, "s": {"type": "string"}, "t": time,
        "größe": {"type": "integer"}})
}

#[test]
fn a_value_fills_its_columns_and_keeps_its_bytes_if_they_lack_something() {
    const US: i64 = 1_767_225_605_000_000;
    let deep = format!("{}{}", "[".repeat(100), "]".repeat(100));
    let cases = [
        (
            r#"{"b":true,"s":"é\n\ud83d\ude00","j":{"a": [1.10]}}"#,
            json!({"b": true, "s": "é\n😀", "j": r#"{"a": [1.10]}"#}),
            false,
        ),
        ("\u{feff} {\"i\" : -9223372036854775808 , \"s\":null}\r\n", json!({"i": i64::MIN}), false),
        (r#"{"i":1e3,"d":0.30000000000000004,"s":""}"#, json!({"i": 1_000, "d": 0.1 + 0.2, "s": ""}), false),
        (r#"{"\u0069":2.0,"D":0}"#, json!({"i": 2, "d": 0.0}), false),
        (r#"{"t":"2026-01-01T01:00:05.123456000+01:00"}"#, json!({"t": US + 123_456}), false),
        (r#"{"t":"2026-01-01 00:00:05.1234"}"#, json!({"t": US + 123_400}), false),
        (r#"{"t":1767225605000}"#, json!({"t": US}), false),
        (&format!(r#"{{"j":{deep}}}"#), json!({"j": deep}), false),
        (r#"{"b":"TRUE","d":"19.99","i":" 7","s":5.10}"#, json!({"b": true, "d": 19.99, "i": 7, "s": "5.10"}), false),
        (r#"{"t":"1767225605000","s":{"a": [true]}}"#, json!({"t": US, "s": r#"{"a":[true]}"#}), false),
        (r#"{"t":1767225605000.5}"#, json!({"t": US + 500}), false),
        (r#"{"t":"1969-12-31T23:59:59.9995Z"}"#, json!({"t": -500}), false),
        (r#"{"t":"0001-01-01"}"#, json!({"t": -62_135_596_800_000_000_i64}), false),
        (r#"{"t":"9999-12-31T23:59:59.999999Z"}"#, json!({"t": 253_402_300_799_999_999_i64}), false),
        (r#"{"GRÖẞE":1}"#, json!({"größe": 1}), false),
        (r#"{"i":"01067"}"#, json!({"i": 1_067}), true),
        (r#"{"s":"\ud83d"}"#, json!({"s": "\u{fffd}"}), true),
        (r#"{"t":"2026-01-01T00:00:05.123456789Z"}"#, json!({"t": US + 123_456}), true),
        (r#"{"d":9007199254740993}"#, json!({"d": 9_007_199_254_740_992.0}), true),
        (r#"{"d":1e-400}"#, json!({"d": 0.0}), true),
        (r#"{"i":1,"x":2}"#, json!({"i": 1}), true),
        (r#"{"i":1,"i":2,"I":"x"}"#, json!({"i": 2}), true),
        (r#"{"I":"x","i":1}"#, json!({"i": 1}), true),
        (r#"{"i":null}"#, json!({}), true),
    ];
    let mut stored = Stored::new(&all_types());
    stored.append(&cases.each_ref().map(|case| case.0));
    for ((value, cells, keeps_bytes), mut row) in cases.iter().zip(stored.rows()) {
        assert_eq!((&row["record_value"], &row["record_error"]), (&json!(keeps_bytes.then_some(value)), &Value::Null));
        row.retain(|name, cell| !name.starts_with("record_") && !cell.is_null());
        assert_eq!(json!(row), *cells, "{value}");
    }
    assert_eq!((stored.table.rows(), stored.table.bad_rows()), (cases.len() as u64, 0));
}

#[test]
fn a_member_that_does_not_fit_nulls_only_its_own_cell() {
    let cases = [
        (r#""t":"soon""#, r#"invalid value "soon" for t: expected a date"#, json!({})),
        (r#""t":"01/02/2026""#, "the order of day and month is not known", json!({})),
        (r#""t":1e30"#, "expected a time in the years 1 to 9999", json!({})),
        (r#""t":1767225605000000"#, "looks like microseconds", json!({})),
        (r#""t":"1767225605""#, "looks like seconds", json!({"t": 1_767_225_605_000_i64})),
        (r#""i":1.5"#, "invalid value 1.5 for i: expected a whole number", json!({})),
        (r#""i":9223372036854775808"#, "expected a whole number of 64 bits", json!({})),
        (r#""d":1e400"#, "expected a number that fits", json!({})),
        (r#""b":1,"d":"NaN""#, r#"expected true or false; invalid value "NaN" for d: expected a number"#, json!({})),
        (r#""GRÖßE":1,"Größe":2"#, "no value for größe: two fields differ only by case", json!({})),
    ];
    let values = cases.each_ref().map(|(members, ..)| format!(r#"{{"j":7,{members},"s":"x"}}"#));
    let mut stored = Stored::new(&all_types());
    stored.append(&values.each_ref().map(String::as_str));
    for (((_, error, mut cells), value), mut row) in cases.into_iter().zip(&values).zip(stored.rows()) {
        assert!(row["record_error"].as_str().is_some_and(|text| text.contains(error)), "{row:?}");
        assert_eq!(row["record_value"], *value);
        row.retain(|name, cell| !name.starts_with("record_") && !cell.is_null());
        (cells["j"], cells["s"]) = (json!("7"), json!("x"));
        assert_eq!(json!(row), cells, "{value}");
    }
    assert_eq!(stored.table.bad_rows(), values.len() as u64);
}

#[test]
fn a_value_that_is_no_object_gets_its_error_and_changes_no_other_row() {
    let cases: [(&[u8], _); 5] = [
        (br#"{"s":"x",}"#, "not JSON: expected a name in double quotes at byte 10"),
        (b"{} {}", "not JSON: expected the end"),
        (b"", "not JSON"),
        (b"[1]", "not a JSON object"),
        (b"{\"s\":\"\xff\"}", "expected UTF-8 at byte 7"),
    ];
    let mut stored = Stored::new(&all_types());
    let good = record(br#"{"b":false,"d":-2.5,"j":7,"s":"good"}"#);
    let data = Some(stored.write(&cases.map(|(value, _)| [record(value), good.clone()]).concat()));
    stored.commit(Change { data, ..Change::default() });
    for ((value, error), rows) in cases.iter().zip(stored.rows().chunks(2)) {
        assert!(rows[0]["record_error"].as_str().is_some_and(|text| text.contains(error)), "{rows:?}");
        assert_eq!(rows[0]["record_value"], *String::from_utf8_lossy(value));
        assert!(["b", "d", "i", "j", "s", "t"].iter().all(|name| rows[0][*name].is_null()), "{rows:?}");
        assert_eq!(json!(["b", "d", "j", "s"].map(|name| &rows[1][name])), json!([false, -2.5, "7", "good"]));
    }
    assert_eq!(stored.open(LOCATION).expect("whole").bad_rows(), cases.len() as u64);
}

#[test]
fn place_key_and_headers_are_kept_and_null_differs_from_empty() {
    let headers = [Some(&b"\"x\""[..]), None, Some(b"\xff")]
        .map(|value| Header { name: "h".into(), value: value.map(Bytes::from) });
    for properties in [json!({}), all_types()] {
        let mut stored = Stored::new(&properties);
        let data = stored.write(&[
            Record::default(),
            Record { key: Some(Bytes::new()), headers: headers.to_vec(), ..record(b"{}") },
        ]);
        stored.commit(Change { data: Some(data), ..Change::default() });
        let own = Table::new(LOCATION, Uuid::nil()).metadata.schema().fields.clone();
        let rows: Vec<Vec<_>> =
            stored.rows().iter().map(|row| own.iter().map(|field| row[&field.name].clone()).collect()).collect();
        let headers = r#"[["h","\"x\""],["h",null],["h",{"base64":"/w=="}]]"#;
        assert_eq!(
            json!(rows),
            json!([[3, 0, 7, 0, null, null, null, null], [3, 1, 7, 1_000, "", headers, "{}", null]])
        );
    }
}

#[test]
fn many_commits_leave_each_row_once_in_few_files_and_the_sweep_keeps_them() {
    let mut stored = Stored::new(&json!({"i": {"type": "integer"}}));
    for index in 0..105 {
        assert_eq!(stored.append(&[&format!(r#"{{"i":{index}}}"#), "bad"]), None);
        if index % 20 == 0 {
            stored.table = stored.open(LOCATION).expect("whole");
        }
    }
    let oldest = stored.files.keys().find(|path| path.starts_with("data/1-2.")).expect("the first file").clone();
    stored.sweep();
    assert!(!stored.files.contains_key(&oldest));
    assert_eq!(stored.column("i"), (0..105).flat_map(|index| [json!(index), Value::Null]).collect::<Vec<_>>());
    assert_eq!((stored.table.rows(), stored.table.bad_rows()), (210, 105));
    assert!(stored.table.data_files().len() < 2 * MERGED_FILES);

    let metadata = stored.metadata();
    let current = &metadata["snapshots"][99];
    assert_eq!(
        (&metadata["current-snapshot-id"], &metadata["snapshots"][100]),
        (&current["snapshot-id"], &Value::Null)
    );
    assert_eq!(current["summary"]["levada.offsets"], r#"{"3":210}"#);
    assert_eq!(format!("metadata/{}.metadata.json", version_hint(&stored.metadata_path)), stored.metadata_path);
}

#[test]
fn a_removed_column_does_not_come_back_with_its_name_also_after_a_merge() {
    let integer = json!({"type": "integer"});
    let string = json!({"type": "string"});
    let mut stored = Stored::new(&json!({"a": integer, "z": integer}));
    stored.append(&[r#"{"a":1,"z":1}"#]);
    stored.set_schema(&json!({"z": integer}));
    assert!(stored.table.needs_commit(None));
    stored.commit(Change::default());
    stored.table = stored.open(LOCATION).expect("whole");
    stored.set_schema(&json!({"z": integer}));
    assert!(!stored.table.needs_commit(None));
    stored.set_schema(&json!({"a": string, "z": integer}));
    while stored.table.files_to_merge().is_empty() {
        stored.append(&[r#"{"a":"x","z":2}"#]);
    }
    stored.commit(Change::default());

    assert_eq!(stored.table.data_files().len(), 1);
    assert_eq!(json!([stored.column("a")[..2], stored.column("z")[..2]]), json!([[null, "x"], [1, 2]]));
    let fields = &stored.table.metadata.schema().fields[8..];
    assert_eq!(fields.iter().map(|field| (&*field.name, field.id)).collect::<Vec<_>>(), [("z", 10), ("a", 11)]);
}

#[test]
fn retention_removes_a_file_only_when_its_newest_record_has_expired() {
    let mut stored = Stored::new(&json!({}));
    stored.append(&["0", "1"]);
    stored.append(&["2", "3"]);
    for (before, is_needed, left) in [(1, false, 4), (3, true, 2), (3, false, 2), (4, true, 0)] {
        let expired_before = Some(Timestamp(before));
        assert_eq!(stored.table.needs_commit(expired_before), is_needed);
        stored.commit(Change { expired_before, now: Timestamp(10 - before), ..Change::default() });
        stored.sweep();
        assert_eq!(stored.rows().len(), left);
        assert_eq!(stored.metadata()["last-updated-ms"], 9, "the time never goes back");
    }
    // The first snapshots still read them.
    assert_eq!(stored.files.keys().filter(|path| !has_references(path)).count(), 2);
}

#[test]
fn large_files_get_manifests_that_are_shared_until_they_lose_a_file() {
    let mut stored = Stored::new(&json!({}));
    let snapshot = SnapshotRef { id: 1, sequence: 0 };
    let entries = (0..2 * MANIFEST_FILES as i64 + 1).map(|index| {
        let stats = FileStats { rows: 1, bad_rows: 0, lower: [0; 3], upper: [0, index, (index - 2_000) * 1_000] };
        Entry { status: Status::Added, snapshot, path: format!("data/{index}.parquet"), bytes: SMALL_FILE_BYTES, stats }
    });
    stored.table.manifests =
        vec![Manifest { path: String::new(), bytes: 0, snapshot, entries: entries.collect() }.into()];
    stored.append(&["small"]);
    let shared = stored.table.manifests[1].path.clone();
    for expired_before in [None, Some(Timestamp(-1_999))] {
        stored.table = stored.open(LOCATION).expect("whole");
        let data = Some(stored.write(&[record(b"small")]));
        stored.commit(Change { data, expired_before, ..Change::default() });
        assert_eq!(
            stored.table.manifests.iter().map(|manifest| manifest.entries.len()).collect::<Vec<_>>(),
            [500, 500, 3]
        );
        assert!(stored.table.manifests.iter().any(|manifest| manifest.path == shared));
    }
    assert_eq!(stored.table.rows(), 1_003);
    assert!(!stored.table.data_files().contains(&"data/0.parquet".to_owned()));
}

#[test]
fn a_writer_compresses_its_rows_when_they_fill_a_row_group() {
    let mut stored = Stored::new(&json!({}));
    let data = stored.write(&vec![record(&[b'x'; 1 << 20]); 17]);
    assert!(data.memory_bytes() < 2 << 20 && !data.is_full());
    stored.commit(Change { data: Some(data), ..Change::default() });
    assert_eq!(stored.column("record_offset"), (0..17).collect::<Vec<_>>());
}

#[test]
fn only_a_file_with_a_full_row_group_reserves_the_room_of_a_full_file() {
    let capacity_bytes = |records| {
        let data = Stored::new(&json!({})).write(&vec![record(&[b'x'; 1 << 20]); records]);
        data.file.finish().expect("a file").capacity()
    };
    assert!(capacity_bytes(15) < 1 << 20);
    assert!(capacity_bytes(17) > 80 << 20);
}

#[test]
fn each_column_has_the_order_that_all_readers_of_parquet_know() {
    // Thrift has two forms for the length of a list.
    for doubles in [1, 20] {
        let properties: Map<_, _> = (0..doubles).map(|name| (name.to_string(), json!({"type": "number"}))).collect();
        let mut stored = Stored::new(&properties.into());
        stored.append(&[r#"{"0":1.5}"#]);
        let file = SerializedFileReader::new(stored.files[&stored.table.data_files()[0]].clone()).expect("whole");
        let orders = file.metadata().file_metadata().column_orders().expect("it has them");
        assert!(orders.iter().all(|order| matches!(order, ColumnOrder::TYPE_DEFINED_ORDER(_))), "{orders:?}");
        assert_eq!(stored.column("0"), [1.5]);
    }
}

#[test]
fn a_column_of_json_text_stays_when_its_property_gets_a_type() {
    let mut stored = Stored::new(&json!({"size": {}}));
    stored.append(&[r#"{"size":"S"}"#]);
    stored.set_schema(&json!({"size": {"enum": ["S", "M"]}}));
    assert!(!stored.table.needs_commit(None));
}

#[test]
fn a_table_that_has_moved_keeps_its_data_files_and_names_only_its_new_location() {
    for commits in [0, 3] {
        let mut stored = Stored::new(&json!({}));
        stored.commit(Change::default());
        (0..commits).for_each(|_| assert_eq!(stored.append(&["a"]), None));
        let data_files = stored.table.data_files();
        let old_paths: Vec<_> = stored.files.keys().cloned().collect();
        stored.table = stored.open("file:///copy").expect("whole");
        assert!(stored.table.needs_commit(None));
        stored.commit(Change::default());
        stored.sweep();
        assert!(stored.files.keys().all(|path| data_files.contains(path) || !old_paths.contains(path)));
        assert!(!stored.metadata().to_string().contains(LOCATION));

        stored.table = stored.open("file:///copy").expect("whole");
        assert!(!stored.table.needs_commit(None));
        stored.append(&["b"]);
        assert_eq!(stored.table.manifests.len(), 1);
        assert_eq!(stored.column("record_offset"), (0..=commits).collect::<Vec<_>>());
    }
}

#[test]
fn after_a_file_is_given_up_no_snapshot_needs_it() {
    let mut stored = Stored::new(&json!({}));
    (0..3).for_each(|_| assert_eq!(stored.append(&["a"]), None));
    let lost = stored.table.data_files().remove(1);
    stored.files.remove(&lost);
    stored.commit(Change { lost_files: Some(vec![lost]), ..Change::default() });
    stored.sweep();
    assert_eq!(stored.column("record_offset"), [0, 2]);
    assert_eq!(stored.metadata()["snapshots"][0]["summary"]["deleted-records"], "1");
}

#[test]
fn a_flipped_bit_is_reported() {
    let mut stored = Stored::new(&json!({}));
    stored.append(&["a"]);
    for path in stored.files.keys().filter(|path| has_references(path)).cloned().collect::<Vec<_>>() {
        let damaged = TableError::damaged(&path, "its checksum is wrong");
        stored.flip_bit(&path);
        assert_eq!(references(&path, &stored.files[&path]), Err(damaged.clone()));
        assert_eq!(stored.open(LOCATION).err(), Some(damaged));
        stored.flip_bit(&path);
    }
}

#[test]
fn a_damaged_small_file_is_not_merged_and_stops_no_commit() {
    let mut stored = Stored::new(&json!({}));
    while stored.table.files_to_merge().is_empty() {
        stored.append(&["a"]);
    }
    let path = stored.table.data_files().remove(4);
    stored.flip_bit(&path);
    assert_matches!(stored.append(&["a"]), Some(TableError::Damaged { .. }));
    stored.flip_bit(&path);
    assert_eq!(stored.append(&["a"]), None);
    assert_eq!((stored.rows().len(), stored.table.data_files().len()), (12, 3));
}

#[test]
fn a_decimal_of_each_precision_holds_its_extremes_exactly_through_a_merge_and_refuses_the_rest() {
    for precision in 2..=38_usize {
        let mut stored =
            Stored::new(&json!({"n": {"type": "number", "format": "decimal", "precision": precision, "scale": 1}}));
        let largest = format!("{}.9", "9".repeat(precision - 1));
        let exact = [largest.clone(), format!("-{largest}"), "0.1".to_owned(), "-0.1".to_owned()];
        let refused = [format!("1{}", "0".repeat(precision - 1)), "0.15".to_owned(), r#""much""#.to_owned()];
        let values: Vec<_> = exact.iter().chain(&refused).map(|number| format!(r#"{{"n":{number}}}"#)).collect();
        stored.append(&values.iter().map(String::as_str).collect::<Vec<_>>());
        let mut merged = stored.table.writer();
        for path in stored.table.data_files() {
            merged.file.copy(&path, stored.files[&path].clone()).expect("whole");
        }
        let merged =
            SerializedFileReader::new(bytes::Bytes::from(merged.file.finish().expect("written"))).expect("whole");
        let rows = merged.get_row_iter(None).expect("whole").take(exact.len());
        let copied: Vec<_> =
            rows.map(|row| row.expect("whole").into_columns().remove(RECORD_COLUMNS).1.to_string()).collect();
        assert_eq!(copied, exact, "{precision}");

        let expected: Vec<_> = exact.iter().map(|number| json!(number)).chain(refused.map(|_| Value::Null)).collect();
        assert_eq!(stored.column("n"), expected, "{precision}");
        let are_bad: Vec<_> = stored.column("record_error").iter().map(Value::is_string).collect();
        assert_eq!(are_bad, [false, false, false, false, true, true, true], "{precision}");
        let metadata = stored.metadata();
        let field =
            &metadata["schemas"].as_array().and_then(|all| all.last()).expect("a schema")["fields"][RECORD_COLUMNS];
        assert_eq!(field["type"], format!("decimal({precision}, 1)"));
    }
}

#[test]
fn a_double_column_keeps_its_values_when_its_property_becomes_a_decimal() {
    let mut stored = Stored::new(&json!({"n": {"type": "number"}}));
    stored.append(&[r#"{"n":1.5}"#]);
    stored.set_schema(&json!({"n": {"type": "number", "format": "decimal", "precision": 10, "scale": 2}}));
    stored.append(&[r#"{"n":2.5}"#]);
    assert_eq!(stored.column("n"), [1.5, 2.5]);
}
