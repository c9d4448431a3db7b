//! `levada module test --processor`, and the commands that show a stateful processor.

use std::io::Read as _;
use std::process::Command;

use super::*;
use crate::program::terminal;

const SAGA: &str = r#"{"sources": [{"topic": "shop.orders", "name": "orders", "group_by": {"json": "/id"}, "start": "latest"},
    {"topic": "bank", "name": "payments", "group_by": {"json": "/order"}, "timestamp": {"json": "/at"}}],
    "stateful": {"module": "order-saga@7", "config": {"timeout_ms": 100}, "outputs": {"problems": {"topic": "unpaid"}}},
    "sink": {"topic": "paid"}}"#;
const ORDERS: &str = r#"{"topic":"shop.orders","timestamp":1000,"value":{"id":"o1"}}
{"topic":"orders","timestamp":1010,"value":{"id":"o2"}}
{"topic":"bank","value":{"order":"o1","at":1050}}
"#;

/// The test of an example with a document. The directory has both files.
fn test_of(example: &str, document: impl AsRef<[u8]>) -> (TempDir, impl Fn(&[&str]) -> Command) {
    let (dir, wasm) = file_of(example);
    let path = dir.path().join("p.json");
    write_file(&path, document);
    let command = move |flags: &[&str]| {
        let mut command = program();
        command.args(["module", "test", text(&wasm), "--processor", text(&path)]).args(flags);
        command
    };
    (dir, command)
}

/// The topic, the key, the time and the value of each printed row.
fn rows(out: &str) -> Vec<Value> {
    let rows = out.lines().map(|line| serde_json::from_str::<Value>(line).expect("a row"));
    rows.map(|row| json!([row["topic"], row["key"], row["timestamp"], row["value"]])).collect()
}

#[test]
fn a_stateful_module_is_tested_with_two_sources_and_its_timers() {
    let utf16: Vec<u8> =
        format!("\u{feff}{}", SAGA.replace('\n', "\r\n")).encode_utf16().flat_map(u16::to_le_bytes).collect();
    let (dir, test) = test_of("order-saga", utf16);
    let paid = json!(["paid", "o1", 1050, {"status": "paid"}]);
    let out = run(&mut test(&["--until", "1970-01-02"]), ORDERS.as_bytes()).ok();
    assert_eq!(rows(&out), [paid, json!(["unpaid", "o2", 1110, {"status": "unpaid"}])]);

    // Without timestamps, the order of the lines counts.
    let csv = "topic,id,order,at\nbank,,o1,0\nshop.orders,o2,,\n";
    let flags = ["--format", "csv", "--config", r#"{"timeout_ms":5}"#, "--output", "json"];
    let printed = run(&mut test(&flags), csv.as_bytes());
    assert!(printed.err.contains("2 timers not fired, the first at 5 "), "{printed:?}");
    let keys = printed.json()["state"].as_array().expect("the keys").clone();
    let keys: Vec<_> = keys.iter().map(|key| json!([key["key"], key["value"], key["timer"]])).collect();
    assert_eq!(keys, [json!(["o1", "payments", 5]), json!(["o2", "orders", 6])]);

    let file = dir.path().join("records.ndjson");
    write_file(&file, ORDERS);
    let (mut screen, terminal) = terminal();
    let mut child = test(&["--file", text(&file)]).stdout(terminal).spawn().expect("it starts");
    let mut shown = Vec::new();
    // A closed terminal returns an error (EIO).
    let _: std::io::Result<usize> = screen.read_to_end(&mut shown);
    assert!(child.wait().expect("it ends").success());
    let shown = String::from_utf8_lossy(&shown);
    assert!(shown.starts_with("TOPIC") && shown.contains("paid   1970-01-01T00:00:01.050Z  o1   {"), "{shown}");
}

#[test]
fn a_sorted_module_gets_the_earliest_record_first_and_the_last_ones_wait_for_until() {
    let stateful =
        json!({"module": "dedupe", "sorted": true, "grace_ms": 10, "shared_time": true, "state_bytes_max": 99});
    let document = json!({"sources": [{"topic": "in"}], "stateful": stateful, "sink": {"topic": "out"}});
    let (_dir, test) = test_of("dedupe", document.to_string());
    let records =
        [("a", 5), ("a", 3), ("b", 20)].map(|(key, time)| json!({"key": key, "timestamp": time, "value": time}));
    let records = records.map(|record| record.to_string()).join("\n");
    let printed = run(&mut test(&[]), records.as_bytes());
    assert!(printed.err.contains("wait to be sorted: 1;"), "{printed:?}");
    let out = run(&mut test(&["--until", "31"]), records.as_bytes()).ok();
    assert_eq!(rows(&out), [json!(["out", "a", 3, 3]), json!(["out", "b", 20, 20])]);
}

#[test]
fn a_failed_record_or_timer_is_named_and_the_exit_code_is_1() {
    let document = SAGA.replace("payments", "refunds").replace("problems", "others");
    let (_dir, test) = test_of("order-saga", document);
    let err = run(&mut test(&["--until", "2000"]), ORDERS.as_bytes()).failed(1);
    assert!(err.contains("line 3: key \"o1\": ") && err.contains("unknown source \"refunds\""), "{err}");
    assert!(
        err.contains("the timer at 1110 of key \"o2\" failed") && err.contains("3 records in, 0 out, 3 failed"),
        "{err}"
    );
}

#[test]
fn an_aggregator_is_tested_with_windows_after_a_transform_from_another_file() {
    let document = json!({"sources": [{"topic": "quakes"}], "sink": {"topic": "counts", "key": "group"},
        "steps": [{"transform": {"module": "strong", "config": {"at_least": 5}}}],
        "window": {"tumbling": {"size_ms": 1000, "grace_ms": 0}}, "aggregate": {"module": "count"}, "emit": "final"});
    let (_dir, test) = test_of("record-count", document.to_string());
    let err = run(&mut test(&[]), QUAKES.as_bytes()).failed(2);
    assert!(err.contains("the modules count, strong; add --module NAME=FILE"), "{err}");
    let (_other, strong) = file_of("strong-quakes");
    let flags = ["--module", &format!("strong={}", text(&strong)), "--key", "all", "--until", "2000-01-01"];
    let rows = rows(&run(&mut test(&flags), QUAKES.as_bytes()).ok());
    assert_eq!((rows.len(), &rows[0][1], &rows[0][3]["value"]), (1, &json!("all"), &json!(2)), "{rows:?}");
}

#[test]
fn a_mistake_is_reported_with_its_place_before_the_module_is_compiled() {
    let (_dir, test) = test_of("order-saga", SAGA);
    for (line, wanted) in [
        (r#"{"key":"o1","value":1}"#, "line 4 of standard input: the record has no topic"),
        (r#"{"topic":"shop","value":1}"#, "line 4 of standard input: the topic \"shop\" is no source"),
        (r#"{"topic":"bank","time":5,"value":1}"#, "line 4: not a record (/time: unknown field; allowed: topic, key"),
    ] {
        let err = run(&mut test(&[]), format!("{ORDERS}{line}").as_bytes()).failed(1);
        assert!(err.contains(wanted), "{err}");
    }
    let err = run(&mut test(&["--world", "transform"]), ORDERS.as_bytes()).failed(2);
    assert!(err.contains("does not use order-saga in the world transform"), "{err}");
    let (_dir, test) = test_of("order-saga", SAGA.replace("config", "settings"));
    let err = run(&mut test(&[]), ORDERS.as_bytes()).failed(2);
    assert!(err.contains("p.json: /stateful/settings: unknown field"), "{err}");
}

#[test]
fn a_stateful_processor_is_tried_on_history_and_shows_its_timers() {
    let server = Server::new(&[]);
    let (_dir, wasm) = file_of("silence-alert");
    server.levada(&["module", "push", "silence", text(&wasm)]).ok();
    for topic in ["pings", "alerts"] {
        server.levada(&["topic", "create", topic, "--config", "retention.ms=-1"]).ok();
    }
    assert!(
        server.levada(&["module", "dry-run", "silence", "--topic", "pings"]).failed(1).contains("only in a processor")
    );
    server.pipe(&["produce", "pings", "--format", "records"], r#"{"key":"d","timestamp":1000,"value":1}"#).ok();
    let document = r#"{"sources":[{"topic":"pings"}],"stateful":{"module":"silence","config":{"after_ms":500}},
        "sink":{"topic":"alerts"}}"#;
    let out = server.pipe(&["processor", "dry-run", "-", "--until", "1500"], document).ok();
    assert_eq!(rows(&out), [json!(["alerts", "d", 1500, {"status": "silent", "last": 1000}])]);

    server.levada(&["topic", "delete", "alerts"]).ok();
    let put = server.pipe(&["processor", "put", "p", "-", "--create-topics"], document);
    assert_eq!((&*put.err, &*put.out), ("created topic alerts\n", "created processor p (version 1)\n"));
    let mut state = String::new();
    slowly().block_until("the key is stored", || {
        state = server.levada(&["processor", "state", "p"]).out;
        state.starts_with("KEY")
    });
    assert!(state.contains("TIMER") && state.contains("d    1970-01-01T00:00:01.500Z  {"), "{state}");
}

#[test]
fn a_stateful_module_without_a_processor_gets_the_name_of_the_flag() {
    let (_dir, wasm) = file_of("dedupe");
    for world in [&["--world", "stateful"][..], &[]] {
        let err = run(program().args(["module", "test", text(&wasm)]).args(world), b"1\n").failed(2);
        assert!(err.contains("--processor"), "{err}");
    }
}
