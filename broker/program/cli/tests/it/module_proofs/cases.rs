//! Modules that fail, never return, use too much memory or return special outputs, and files that are no module. Other
//! systems lost records or stopped in such cases.

use std::path::{Path, PathBuf};

use levada_client::{AcksWord, FetchQuery, NewRecord};
use levada_fixtures::{CASES, Guest, embed, stamp};
use levada_harness::Wait;
use levada_soak::{quick_or_full, soak};
use serde_json::json;
use tempfile::TempDir;

use super::broker::{Broker, document, header, says, texts};
use crate::program::{Server, slowly, write_file};

/// Size of the header of a record batch (v2).
const BATCH_HEAD_BYTES: usize = 61;

/// `(partition, value)` as records.
fn placed(values: &[(u32, &str)]) -> Vec<NewRecord> {
    values
        .iter()
        .map(|(partition, value): &(u32, &str)| NewRecord {
            partition: Some(*partition),
            ..NewRecord::text(*value).with_key((*value).to_owned())
        })
        .collect()
}

/// A topic with one record on which the module fails.
async fn with_poison(broker: &Broker) {
    broker.topic("in", 2, json!({})).await;
    let values = [(0, "ok1"), (0, "bad"), (0, "ok2"), (1, "ok3"), (1, "ok4")];
    broker.store("in", &placed(&values)).await;
    broker.put_shared("cases", CASES).await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_record_that_always_fails_follows_on_error_and_others_are_processed() {
    let broker = Broker::new(&[]);
    with_poison(&broker).await;
    for (name, rule) in
        [("set-aside", json!({ "then": "dead_letter", "topic": "aside" })), ("skip", json!({ "then": "skip" }))]
    {
        broker.topic(name, 2, json!({})).await;
        broker.processor(name, &document("in", "cases", name, json!({ "on_error": rule }))).await;
        let processor_info = broker.wait_for_no_lag(name).await;
        let positions: Vec<_> = processor_info.tasks.iter().map(|task| (task.partition, task.position)).collect();
        assert_eq!(positions, [(0, 3), (1, 2)], "the offset moves: {processor_info:?}");
        let mut values = texts(&broker.all(name).await);
        values.sort_unstable();
        assert_eq!(values, ["ok1", "ok2", "ok3", "ok4"].map(|value| Some(value.to_owned())));
        broker.processor_that(name, |processor| processor.tasks.iter().map(|task| task.errors).sum::<u64>() == 1).await;
    }
    let letters = broker.all("aside").await;
    assert_eq!(texts(&letters), [Some("bad".to_owned())]);
    let origin = ["original_topic", "original_partition", "original_offset", "attempts"];
    assert_eq!(origin.map(|name| header(&letters[0], name)), ["in", "0", "1", "3"]);
    let error = header(&letters[0], "error");
    assert!(error.starts_with("a bad record ("), "the message of the panic: {error}");
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn with_pause_a_failing_record_stops_the_processor_and_is_named() {
    let broker = Broker::new(&[]);
    with_poison(&broker).await;
    broker.topic("out", 2, json!({})).await;
    broker.processor("p", &document("in", "cases", "out", json!({ "on_error": { "then": "pause" } }))).await;
    let wait = Wait::patient();
    let failed = loop {
        let processor_info = broker.processor_info("p").await;
        if processor_info.state.as_str() == "failed" {
            break processor_info;
        }
        wait.pause(&format!("it has failed: {processor_info:?}")).await;
    };
    let failure = failed.failure.expect("it says why");
    assert_eq!((failure.topic.as_deref(), failure.partition, failure.offset), (Some("in"), Some(0), Some(1)));
    let values = texts(&broker.all("out").await);
    assert!(!values.contains(&Some("ok2".to_owned())) && !values.contains(&Some("bad".to_owned())), "{values:?}");
    // Another version continues at the same position.
    broker.put_shared("cases", stamp(1)).await;
    broker.client.resume_processor("p").await.expect("it continues");
    broker.wait_for_no_lag("p").await;
    assert_eq!(broker.all("out").await.len(), 5);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_trap_in_every_third_call_fails_only_these_calls() {
    let broker = Broker::new(&[]);
    let third = "(if (i32.eq (global.get $calls) (i32.const 3)) (then unreachable))";
    broker.put("third", Guest::transform(third).build()).await;
    broker.topic("judged", 1, json!({ "validator": "module:third" })).await;
    let mut passed = Vec::new();
    for call in 1..=10 {
        let result = broker.produce("judged", &call.to_string()).await;
        if let Err(problem) = &result {
            says(problem, "module-failed", "unreachable");
        }
        passed.push(result.is_ok());
    }
    assert_eq!(passed, [true, true, false, true, true, false, true, true, false, true]);
    let stored: Vec<_> = texts(&broker.all("judged").await).into_iter().flatten().collect();
    assert_eq!(stored, ["1", "2", "4", "5", "7", "8", "10"]);
    let stats = broker.client.module_stats("third", None).await.expect("numbers");
    assert_eq!((stats.calls, stats.traps), (10, 3));
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_module_that_never_returns_is_stopped_and_does_not_delay_a_start() {
    let bare =
        "(module (memory (export \"memory\") 1) (func (export \"X\") (result i32) (loop $l (br $l)) (unreachable)))";
    let bare_start = "(module (memory (export \"memory\") 1) (func $s (loop $l (br $l))) (start $s))";
    let dir = TempDir::new().expect("a temporary directory");
    let broker = Broker::of(Server::on(dir.path(), &[]));
    for text in [bare, bare_start] {
        let wasm = wat::parse_str(text).expect("a module");
        says(&broker.put_refused("bare", wasm).await, "invalid-module", "levada:plugin/module@0.1.0");
    }
    let start = Guest { items: "(func $s (loop $l (br $l))) (start $s)".to_owned(), ..Guest::new() };
    says(&broker.put_refused("start", start.build()).await, "invalid-module", "it took too long");
    broker.put("endless", Guest::transform("(loop $l (br $l))").build()).await;
    broker.topic("held", 1, json!({ "validator": "module:endless" })).await;
    broker.topic("in", 1, json!({})).await;
    broker.topic("out", 1, json!({})).await;
    broker.produce("in", "a").await.expect("it is stored");
    let rule = json!({ "on_error": { "attempts": 100 } });
    broker.processor("p", &document("in", "endless", "out", rule)).await;
    for _ in 0..2 {
        says(&broker.produce("held", "a").await.expect_err("it is not judged"), "module-timeout", "too long");
    }
    // The broker starts with this module, and requests that do not use it work.
    let mut broker = broker;
    for _ in 0..3 {
        let Broker { server, .. } = broker;
        server.running.signal(rustix::process::Signal::KILL);
        drop(server);
        broker = Broker::of(Server::on(dir.path(), &[]));
        broker.client.ready().await.expect("it is ready");
        broker.produce("in", "a").await.expect("it is stored");
        says(&broker.produce("held", "a").await.expect_err("it is not judged"), "module-timeout", "too long");
    }
    assert_eq!((broker.stored("held").await, broker.stored("in").await), (0, 4));
    let names: Vec<_> = broker.client.modules().await.expect("a list").into_iter().map(|module| module.name).collect();
    assert_eq!(names, ["endless"]);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn memory_is_limited_per_instance_and_in_total() {
    // One instance may use 128 MiB. Here this is also the limit for all.
    let broker = Broker::new(&["--modules-memory-bytes", &(128 << 20).to_string()]);
    broker.topic("stored", 1, json!({})).await;
    broker.produce("stored", "a").await.expect("it is stored");
    let huge = Guest { memory: "65536", ..Guest::new() };
    says(&broker.put_refused("huge", huge.build()).await, "invalid-module", "bytes of memory at its start");
    let table = Guest { items: "(table 10000000 funcref)".to_owned(), ..Guest::new() };
    says(&broker.put_refused("table", table.build()).await, "invalid-module", "elements in a table");
    // A module can handle a failed `memory.grow`, or trap.
    let grow = "(loop $more (br_if $more (i32.ne (i32.const -1) (memory.grow (i32.const 16)))))";
    broker.put("copes", Guest::transform(grow).build()).await;
    broker.put("traps", Guest::transform(&format!("{grow} unreachable")).build()).await;
    assert_eq!(broker.filtered("stored", "module:copes").await, Ok(vec!["a".to_owned()]));
    says(&broker.filtered("stored", "module:traps").await.expect_err("it traps"), "module-failed", "memory");
    // Each instance has 16 MiB, so eight fit. Idle ones are removed for new ones.
    let count = 16 * soak();
    let wasm = Guest { memory: "256", ..Guest::new() }.build();
    for number in 0..count {
        let mut wasm = wasm.clone();
        wasm.extend([0, 5, 0]);
        wasm.extend(u32::try_from(number).expect("small").to_le_bytes());
        broker.put(&format!("large-{number}"), wasm).await;
    }
    for number in (0..count).rev() {
        let filter = format!("module:large-{number}");
        assert_eq!(broker.filtered("stored", &filter).await, Ok(vec!["a".to_owned()]));
    }
    broker.produce("stored", "b").await.expect("the server is well");
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn without_free_memory_a_call_fails_with_a_retryable_error() {
    let broker = Broker::new(&["--modules-memory-bytes", &(32 << 20).to_string()]);
    broker.topic("stored", 1, json!({})).await;
    broker.produce("stored", "a").await.expect("it is stored");
    let large = Guest { memory: "640", ..Guest::new() }.build();
    let problem = broker.put_refused("large", large).await;
    assert_eq!((problem.code.as_str(), problem.status, problem.retryable), ("overloaded", 503, true), "{problem:?}");
    let grow = "(if (i32.eq (i32.const -1) (memory.grow (i32.const 640))) (then unreachable))";
    broker.put("grows", Guest::transform(grow).build()).await;
    says(&broker.filtered("stored", "module:grows").await.expect_err("there is no room"), "overloaded", "memory");
    broker.put("small", Guest::new().build()).await;
    assert_eq!(broker.filtered("stored", "module:small").await, Ok(vec!["a".to_owned()]));
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn any_number_and_size_of_outputs_is_stored_with_right_record_counts() {
    let broker = Broker::new(&[]);
    broker.put_shared("cases", CASES).await;
    broker.topic("in", 1, json!({})).await;
    for (sink, bytes) in [("small", 1 << 20), ("wide", 8 << 20)] {
        broker.topic(sink, 1, json!({ "max.message.bytes": bytes })).await;
    }
    let values = ["first", "none", "three", "null", "large", "none", "last"];
    broker.store("in", &values.map(|value| NewRecord::text(value).with_key("k"))).await;
    // The large output needs new memory, so its call can time out on a slow machine.
    for sink in ["small", "wide"] {
        let more = json!({ "on_error": { "attempts": 100, "topic": format!("{sink}.aside") } });
        broker.processor(sink, &document("in", "cases", sink, more)).await;
        broker.wait_for_no_lag(sink).await;
    }
    let short = |sink: &'static str| {
        let broker = &broker;
        async move {
            texts(&broker.all(sink).await)
                .into_iter()
                .map(|text: Option<String>| {
                    text.map_or("-".to_owned(), |text| if text.len() > 9 { text.len().to_string() } else { text })
                })
                .collect::<Vec<_>>()
        }
    };
    assert_eq!(short("small").await, ["first", "one", "two", "three", "-", "last"]);
    assert_eq!(short("small.aside").await, ["large"], "the input, as it was");
    let error = header(&broker.letters("small").await[0], "error");
    assert!(error.contains("max.message.bytes"), "{error}");
    assert_eq!(short("wide").await, ["first", "one", "two", "three", "-", "1100000", "last"]);
    for sink in ["small", "wide"] {
        assert_eq!(batch_counts(&broker, sink).await, broker.all(sink).await.len(), "{sink}: counts of its batches");
    }
    // A filtered read returns the same records. A validator must not emit records.
    assert_eq!(filter_with_retries(&broker, "in", "module:cases", "module-timeout").await.len(), 7);
    broker.topic("judged", 1, json!({ "validator": "module:cases" })).await;
    says(&broker.produce("judged", "three").await.expect_err("it emits"), "module-failed", "cannot change records");
    let rejected = broker.produce("judged", "reject").await.expect_err("it is rejected");
    says(&rejected, "record-rejected", "");
    assert_eq!((rejected.status, rejected.errors[0].pointer.as_str()), (422, "/records/0"), "{rejected:?}");
    assert!(rejected.errors[0].detail.contains("it asked for it"), "{rejected:?}");
    broker.produce("judged", "fine").await.expect("it passes");
    assert_eq!(broker.stored("judged").await, 1);
}

/// The sum of the record counts in the headers of all batches, without transaction markers.
async fn batch_counts(broker: &Broker, topic: &str) -> usize {
    let query = FetchQuery { max_bytes: Some(32 << 20), ..FetchQuery::from_offset(0) };
    let bytes = broker.client.fetch_batches(topic, 0, &query).await.expect("batches");
    let number = |at: usize| i32::from_be_bytes(bytes[at..at + 4].try_into().expect("four bytes"));
    let mut at = 0;
    let mut sum = 0;
    while at < bytes.len() {
        assert!(bytes.len() >= at + BATCH_HEAD_BYTES, "a whole batch");
        let is_control = bytes[at + 22] & 0x20 != 0;
        let last_delta = number(at + 23);
        let count = number(at + 57);
        assert_eq!(last_delta + 1, count, "offsets are dense");
        sum += if is_control { 0 } else { usize::try_from(count).expect("a count") };
        at += 12 + usize::try_from(number(at + 8)).expect("a length");
    }
    sum
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn an_invalid_module_is_rejected_and_the_active_version_still_works() {
    let broker = Broker::new(&[]);
    broker.topic("stored", 1, json!({})).await;
    broker.produce("stored", "a").await.expect("it is stored");
    let good = Guest::new().build();
    assert_eq!(broker.put("m", good.clone()).await, 1);
    let signature = Guest::new().text().replace(
        r#"(func (export "levada:plugin/module@0.1.0#describe") (result i32)"#,
        r#"(func (export "levada:plugin/module@0.1.0#describe") (param i64) (result i32)"#,
    );
    let foo = Guest { imports: r#"(import "env" "foo" (func))"#.to_owned(), ..Guest::new() };
    for (wasm, words) in [
        (b"just some text\n".to_vec(), "invalid module"),
        (Vec::new(), "invalid module"),
        (wat::parse_str("(module (func (export \"f\")))").expect("a module"), "levada:plugin/module@0.1.0"),
        (embed(&signature, "transform-module"), "describe"),
        (foo.build(), "env foo"),
    ] {
        for name in ["m", "other"] {
            let problem = broker.put_refused(name, wasm.clone()).await;
            says(&problem, "invalid-module", words);
            assert_eq!(problem.status, 422);
        }
        assert_eq!(broker.filtered("stored", "module:m").await, Ok(vec!["a".to_owned()]), "it works on");
    }
    let (again, is_new) = broker.client.put_module("m", good.into(), false).await.expect("it is there");
    assert_eq!((again.version, again.active_version, is_new), (1, 1, false));
    let modules = broker.client.modules().await.expect("a list");
    assert_eq!(modules.len(), 1, "{modules:?}");
    assert_eq!(modules[0].versions.len(), 1, "{modules:?}");
}

/// The broker must never run a compiled file that it did not write.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn forged_compiled_files_are_replaced() {
    let dir = TempDir::new().expect("a temporary directory");
    let mut broker = Broker::of(Server::on(dir.path(), &[]));
    broker.topic("stored", 1, json!({})).await;
    broker.client.produce("stored", &[NewRecord::text("1")], AcksWord::All).await.expect("it is stored");
    let versions = quick_or_full(1, 2);
    for version in 1..=versions {
        broker.put_shared("m", stamp(version)).await;
    }
    type Forgery = fn(&[u8]) -> Vec<u8>;
    let forgeries: [Forgery; 4] = [
        |_| b"\x7fELF".to_vec(),
        |_| Vec::new(),
        |bytes| bytes[..bytes.len() / 2].to_vec(),
        |bytes| bytes.iter().enumerate().map(|(at, byte)| byte ^ u8::from(at == bytes.len() / 3)).collect(),
    ];
    for forge in forgeries {
        let (status, _) = broker.server.terminate();
        assert!(status.success());
        for (path, bytes) in files(&dir.path().join("compiled-modules")) {
            write_file(&path, forge(&bytes));
        }
        broker = Broker::of(Server::on(dir.path(), &[]));
        for version in 1..=versions {
            // On a busy machine, the compiler can need longer than one read waits.
            let values = filter_with_retries(&broker, "stored", &format!("module:m@{version}"), "overloaded").await;
            assert_eq!(values, [format!("{{\"version\":{version},\"value\":1}}")]);
        }
    }
}

/// The values of a topic through a filter. Repeats the read while it fails with this error code.
async fn filter_with_retries(broker: &Broker, topic: &str, filter: &str, code: &str) -> Vec<String> {
    let wait = slowly();
    loop {
        match broker.filtered(topic, filter).await {
            Ok(values) => return values,
            Err(problem) => says(&problem, code, ""),
        }
        wait.pause("the filter works").await;
    }
}

/// All files below a directory with their contents.
fn files(folder: &Path) -> Vec<(PathBuf, Vec<u8>)> {
    let entries = std::fs::read_dir(folder).expect("it is there").map(|entry| entry.expect("an entry").path());
    entries
        .flat_map(|path: PathBuf| match path.is_dir() {
            true => files(&path),
            false => vec![(path.clone(), std::fs::read(&path).expect("a file"))],
        })
        .collect()
}
