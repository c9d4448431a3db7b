//! `levada log`, with segments that a real broker wrote, and with damaged ones.

use std::fs::{self, OpenOptions};
use std::os::unix::fs::FileExt as _;
use std::path::{Path, PathBuf};

use levada_client::{NewRecord, NewValue};
use serde_json::{Value, json};
use tempfile::TempDir;

use crate::program::{FEED, Printed, Server, levada};

/// A data directory of a stopped broker. It has the feed in several segments of one partition.
fn stored() -> TempDir {
    let server = Server::new(&[]);
    let config = ["--config", "segment.bytes=16384", "--config", "compression.type=zstd"];
    server.levada(&[&["topic", "create", "quakes"][..], &config].concat()).ok();
    server.pipe(&["produce", "quakes", "--key-pointer", "/id", "--batch", "20"], FEED).ok();
    let (status, dir) = server.terminate();
    assert!(status.success());
    dir.expect("it is its own")
}

/// All segments below a directory in the order of their names.
fn segments(dir: &Path) -> Vec<PathBuf> {
    let mut found = Vec::new();
    for entry in fs::read_dir(dir).expect("a directory") {
        let path = entry.expect("an entry").path();
        if path.is_dir() {
            found.extend(segments(&path));
        } else if path.extension().is_some_and(|extension| extension == "log") {
            found.push(path);
        }
    }
    found.sort();
    found
}

fn log(what: &str, path: &Path, more: &[&str]) -> Printed {
    levada(&[&["log", what, path.to_str().expect("it is text")], more].concat())
}

fn lines(printed: Printed) -> Vec<Value> {
    printed.ok().lines().map(|line| serde_json::from_str(line).expect("each line is JSON")).collect()
}

fn write_at(path: &Path, position: u64, bytes: &[u8]) {
    let file = OpenOptions::new().write(true).open(path).expect("a segment");
    file.write_all_at(bytes, position).expect("it is written");
}

fn damage(path: &Path) -> Vec<Value> {
    let printed = log("verify", path, &["--output", "json"]);
    assert_eq!(printed.code, Some(1), "{printed:?}");
    let report: Value = serde_json::from_str(&printed.out).expect("it is JSON");
    report["damage"].as_array().expect("a list").clone()
}

#[test]
fn a_dump_has_every_batch_and_record() {
    let dir = stored();
    let batches = lines(log("dump", dir.path(), &["--output", "ndjson", "--records"]));
    let mut next = 0;
    let mut values = String::new();
    for batch in &batches {
        assert_eq!(batch["base_offset"], next);
        next = batch["last_offset"].as_u64().expect("a number") + 1;
        assert_eq!((&batch["compression"], &batch["crc_ok"]), (&"zstd".into(), &true.into()));
        assert_eq!(batch["record_count"].as_u64(), batch["records"].as_array().map(|list| list.len() as u64));
        for record in batch["records"].as_array().expect("a list") {
            let value = record["value"].as_str().expect("text");
            let report: Value = serde_json::from_str(value).expect("it is JSON");
            assert_eq!(record["key"], report["id"]);
            values.push_str(value);
            values.push('\n');
        }
    }
    assert_eq!((next, values == FEED), (1707, true));

    let first = &segments(dir.path())[0];
    let text = log("dump", first, &[]).ok();
    assert!(text.starts_with(&format!("{}\nposition 0  offsets 0..", first.display())), "{text}");
    assert!(text.contains("zstd  create time ") && text.contains(" crc ") && !text.contains("key"), "{text}");
    assert!(log("dump", first, &["--records"]).ok().contains("  offset 0  timestamp "));
}

#[test]
fn an_undamaged_directory_has_no_damage() {
    let dir = stored();
    let report = log("verify", dir.path(), &["--output", "json"]).json();
    assert_eq!((&report["records"], &report["damage"]), (&1707.into(), &json!([])));
    assert_eq!(report["segments"], segments(dir.path()).len());
    assert!(segments(dir.path()).len() > 2, "the test is about several segments");
    let text = log("verify", dir.path(), &[]).ok();
    assert!(text.starts_with("no damage: "), "{text}");
    for segment in segments(dir.path()) {
        log("verify", &segment, &[]).ok();
    }
}

#[test]
fn entries_and_damage_of_the_journal_are_reported_until_a_clean_stop() {
    // Maintenance would empty the journal.
    let server = Server::new(&["--maintenance-interval-ms", "3600000"]);
    server.levada(&["topic", "create", "quakes", "--partitions", "30"]).ok();
    let journal = server.dir.join("journal");
    // Appends go there only if several wait at the same time.
    let has_entries = (0..100).any(|_| {
        server.pipe(&["produce", "quakes", "--key-pointer", "/id", "--batch", "200"], FEED).ok();
        log("verify", &server.dir.join("log"), &[]).err.contains("appends that the segments may lack")
    });
    assert!(has_entries);
    // The length of the first entry.
    write_at(&journal, 8192 + 8, &[0xff]);
    let found = damage(&server.dir);
    assert_eq!((found.len(), &found[0]["position"]), (1, &8192.into()), "{found:?}");
    let (status, dir) = server.terminate();
    assert!(status.success() && !journal.exists());
    assert_eq!(log("verify", dir.expect("it is its own").path(), &[]).err, "");
}

#[test]
fn a_flipped_bit_damages_one_batch() {
    let dir = stored();
    let segment = &segments(dir.path())[1];
    let batches = lines(log("dump", segment, &["--output", "ndjson"]));
    let hurt = &batches[1];
    let position = hurt["position"].as_u64().expect("a number");
    let mut byte = [0];
    let file = fs::File::open(segment).expect("a segment");
    file.read_exact_at(&mut byte, position + 70).expect("it is there");
    write_at(segment, position + 70, &[byte[0] ^ 1]);

    let found = damage(dir.path());
    assert_eq!(found.len(), 1);
    assert_eq!((&found[0]["position"], &found[0]["size_bytes"]), (&hurt["position"], &hurt["size_bytes"]));
    assert_eq!(found[0]["from_offset"], hurt["base_offset"]);
    assert_eq!(found[0]["to_offset"].as_u64(), hurt["last_offset"].as_u64().map(|last| last + 1));
    assert!(found[0]["detail"].as_str().is_some_and(|detail| detail.contains("CRC-32C")), "{found:?}");
    let text = log("verify", dir.path(), &[]).failed(1);
    assert!(text.contains("gap"), "{text}");
    let dumped = lines(log("dump", segment, &["--output", "ndjson"]));
    assert_eq!(dumped.len(), batches.len());
    assert!(dumped[1]["damage"].is_string() && dumped[2] == batches[2]);
}

#[test]
fn a_destroyed_header_damages_one_batch() {
    let dir = stored();
    let segment = &segments(dir.path())[0];
    let batches = lines(log("dump", segment, &["--output", "ndjson"]));
    write_at(segment, batches[0]["position"].as_u64().expect("a number"), &[0xff; 61]);
    let found = damage(segment);
    assert_eq!(found.len(), 1);
    assert_eq!((&found[0]["from_offset"], &found[0]["to_offset"]), (&0.into(), &batches[1]["base_offset"]));
}

#[test]
fn a_lost_end_of_a_closed_segment_is_damage_up_to_the_next_segment() {
    let dir = stored();
    let all = segments(dir.path());
    let batches = lines(log("dump", &all[0], &["--output", "ndjson"]));
    let last = batches.last().expect("there are batches");
    let cut = last["position"].as_u64().expect("a number") + 30;
    OpenOptions::new().write(true).open(&all[0]).and_then(|file| file.set_len(cut)).expect("it is cut");
    let next = lines(log("dump", &all[1], &["--output", "ndjson"]))[0]["base_offset"].clone();
    let found = damage(dir.path());
    assert_eq!(found.len(), 1);
    assert_eq!((&found[0]["from_offset"], &found[0]["to_offset"]), (&last["base_offset"], &next));
    assert_eq!(found[0]["size_bytes"], 30);
}

#[test]
fn zeros_at_the_end_are_damage_except_in_the_newest_segment() {
    let dir = stored();
    let all = segments(dir.path());
    let newest = all.last().expect("there are segments");
    let length = fs::metadata(newest).expect("a segment").len();
    write_at(newest, length, &[0; 5000]);
    let report = log("verify", dir.path(), &["--output", "json"]).json();
    assert_eq!(report["zero_bytes"], 5000);
    let dumped = lines(log("dump", newest, &["--output", "ndjson"]));
    assert_eq!(dumped.last().expect("a line")["zeros"], true);
    write_at(&all[0], fs::metadata(&all[0]).expect("a segment").len(), &[0; 100]);
    let found = damage(dir.path());
    assert_eq!((found.len(), &found[0]["size_bytes"]), (1, &100.into()));
}

#[test]
fn a_missing_segment_is_damage() {
    let dir = stored();
    let all = segments(dir.path());
    let from = first_base_offset(&all[1]);
    let to = first_base_offset(&all[2]);
    fs::remove_file(&all[1]).expect("it is removed");
    let found = damage(dir.path());
    assert_eq!(found.len(), 1);
    assert_eq!((&found[0]["from_offset"], &found[0]["to_offset"]), (&from, &to));
}

fn first_base_offset(path: &Path) -> Value {
    lines(log("dump", path, &["--output", "ndjson"]))[0]["base_offset"].clone()
}

#[test]
fn repeated_offsets_are_damage() {
    let dir = stored();
    let all = segments(dir.path());
    let base = lines(log("dump", &all[1], &["--output", "ndjson"]))[0]["base_offset"].as_u64().expect("a number");
    fs::copy(&all[1], all[1].with_file_name(format!("{:020}.log", base - 5))).expect("it is copied");
    let found = damage(dir.path());
    let detail = found[0]["detail"].as_str().expect("words");
    assert!(detail.ends_with("are also in the next segment"), "{found:?}");
    assert_eq!((&found[0]["file"], &found[0]["size_bytes"]), (&json!(all[0]), &0.into()));
}

#[test]
fn the_log_of_a_running_broker_can_be_read() {
    let server = Server::new(&[]);
    for n in 0..10 {
        server.pipe(&["produce", "t"], format!("{n}\n")).ok();
    }
    let report = log("verify", &server.dir, &["--output", "json"]).json();
    assert_eq!((&report["records"], &report["damage"]), (&10.into(), &json!([])));
}

#[test]
fn a_path_without_segments_is_an_error() {
    let dir = TempDir::new().expect("a temporary directory");
    let error = log("verify", dir.path(), &[]).failed(1);
    assert!(error.contains("no segments"), "{error}");
    let error = log("dump", &dir.path().join("nowhere.log"), &[]).failed(1);
    assert!(error.contains("nowhere.log"), "{error}");
}

/// Of twelve records in six batches, compaction keeps the newest of each key and a tombstone.
#[test]
fn a_compacted_log_has_no_damage() {
    let server = Server::new(&[]);
    let config = ["--config", "cleanup.policy=compact", "--config", "compression.type=zstd"];
    server.levada(&[&["topic", "create", "t"][..], &config].concat()).ok();
    for n in 0..4 {
        // Only empty batches remain of these.
        server.store("t", &[numbered_record("a", n), numbered_record("b", n)]);
    }
    let gone = NewRecord { value: NewValue::Tombstone, ..numbered_record("b", 4) };
    server.store("t", &[numbered_record("a", 4), gone]);
    server.store("t", &[numbered_record("a", 5), numbered_record("c", 5)]);
    server.levada(&["topic", "compact", "t"]).ok();
    server.levada(&["consume", "t", "--group", "g"]).ok();
    server.levada(&["group", "reset", "g", "--topic", "t", "--to", "5"]).ok();
    let (status, dir) = server.terminate();
    assert!(status.success());
    let dir = dir.expect("it is its own");

    let said = log("verify", dir.path(), &[]);
    assert!(said.out.starts_with("no damage: ") && said.out.trim_end().ends_with("0 damaged ranges"), "{said:?}");
    assert_eq!(said.err, "", "nothing to say");
    said.ok();
    let text = log("dump", dir.path(), &["--records"]).ok();
    assert!(!text.contains("DAMAGED") && !text.contains(" -1"), "{text}");
    let has_line = |part: &str| text.lines().any(|line| line.contains(part));
    assert!(has_line("offsets 0..7  no records (all were compacted)"), "{text}");
    assert!(has_line("offsets 8..9  1 of 2 records") && has_line("create time up to "), "{text}");
    assert!(has_line("tombstones are deleted after "), "{text}");
    assert!(has_line("offsets 10..11  2 records"), "{text}");
    let batches = lines(log("dump", dir.path(), &["--output", "ndjson", "--records"]));
    let mut next = std::collections::BTreeMap::new();
    for batch in &batches {
        let next = next.entry(batch["file"].to_string()).or_insert(batch["base_offset"].as_u64());
        assert_eq!(batch["base_offset"].as_u64(), *next, "each offset is in a batch");
        *next = batch["last_offset"].as_u64().map(|last| last + 1);
        assert_eq!(batch["record_count"].as_u64(), batch["records"].as_array().map(|list| list.len() as u64));
        assert_eq!(batch["base_timestamp"].is_null(), batch["delete_horizon"].is_i64());
    }
    let marks: Vec<_> = batches.iter().filter(|batch| batch["delete_horizon"].is_i64()).collect();
    let mark = &marks[0]["records"][0];
    assert_eq!((marks.len(), &mark["offset"], &mark["key"], &mark["value"]), (1, &9.into(), &"b".into(), &Value::Null));
    let now = mark["timestamp"].as_i64().expect("a time");
    assert!(
        now > 1_600_000_000_000 && now <= marks[0]["max_timestamp"].as_i64().expect("a time"),
        "its own time: {mark}"
    );
}

fn numbered_record(key: &'static str, n: u32) -> NewRecord {
    NewRecord::text(format!("{key} {n}")).with_key(key)
}
