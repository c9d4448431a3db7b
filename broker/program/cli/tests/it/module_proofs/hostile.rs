//! The hostile modules of `levada-fixtures` in a real broker. Each must have its expected outcome, and not disturb
//! other producers.

use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, LazyLock};
use std::time::{Duration, Instant};

use levada_api::{Effect, Problem};
use levada_client::{AcksWord, Client, NewRecord};
use levada_fixtures::{Guest, Hostile, Outcome, hostile};
use levada_harness::patiently;
use levada_soak::quick_or_full;
use serde_json::json;
use tokio::task::JoinHandle;

use super::broker::{Broker, document, header, says};
use super::report;
use crate::program::pause_between_checks;

static HOSTILE: LazyLock<Vec<Hostile>> = LazyLock::new(hostile);

/// Writes records one by one to another topic, and measures the latencies.
struct Neighbour {
    stop: Arc<AtomicBool>,
    task: JoinHandle<Vec<Duration>>,
}

impl Neighbour {
    fn start(broker: &Broker, topic: &'static str) -> Self {
        let client = Client::new(&broker.server.url).expect("a valid address");
        let stop = Arc::new(AtomicBool::new(false));
        let stopped = Arc::clone(&stop);
        let produce = async move {
            let mut times = Vec::new();
            while !stopped.load(Ordering::Relaxed) || times.is_empty() {
                let begun = Instant::now();
                client.produce(topic, &[NewRecord::text("x")], AcksWord::All).await.expect("it is stored");
                times.push(begun.elapsed());
                pause_between_checks().await;
            }
            times
        };
        Self { stop, task: tokio::spawn(produce) }
    }

    /// The latencies in order.
    async fn end(self) -> Vec<Duration> {
        self.stop.store(true, Ordering::Relaxed);
        let mut times = self.task.await.expect("all were stored");
        times.sort_unstable();
        times
    }
}

fn figures(what: &str, times: &[Duration]) {
    let at = |hundredths: usize| times[(times.len() - 1) * hundredths / 100];
    report(&format!("{what}: {} produces, median {:?}, p99 {:?}, longest {:?}", times.len(), at(50), at(99), at(100)));
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn each_hostile_module_has_its_expected_outcome_and_does_not_disturb_others() {
    let broker = Broker::new(&[]);
    broker.topic("stored", 1, json!({})).await;
    broker.produce("stored", "a").await.expect("it is stored");
    broker.topic("calm", 1, json!({})).await;
    broker.topic("neighbour", 1, json!({})).await;
    let calm = Neighbour::start(&broker, "neighbour");
    for _ in 0..50 {
        broker.produce("calm", "a").await.expect("it is stored");
    }
    let calm = calm.end().await;
    let neighbour = Neighbour::start(&broker, "neighbour");
    let mut accepted = Vec::new();
    for module in HOSTILE.iter().step_by(quick_or_full(2, 1)) {
        if outcome(&broker, module).await {
            accepted.push(module.name);
        }
    }
    let times = neighbour.end().await;
    figures("calm", &calm);
    figures("beside hostile modules", &times);
    let names = broker.client.modules().await.expect("a list").into_iter().map(|module| module.name);
    accepted.sort_unstable();
    assert_eq!(names.collect::<Vec<_>>(), accepted, "rejected modules are not stored");
    let (status, _) = broker.server.terminate();
    assert!(status.success());
}

/// Checks the outcome of a module. Returns whether the upload succeeded.
async fn outcome(broker: &Broker, module: &Hostile) -> bool {
    let put = broker.client.put_module(module.name, module.wasm.clone().into(), true).await;
    let refusal = match (&put, module.outcome) {
        (Err(error), _) => error.problem().cloned().unwrap_or_else(|| panic!("{}: {error}", module.name)),
        (Ok(_), Outcome::Refused(_) | Outcome::TooLarge) => panic!("{} is accepted", module.name),
        (Ok(_), _) => {
            used(broker, module).await;
            return true;
        }
    };
    match module.outcome {
        Outcome::Refused(words) => says(&refusal, "invalid-module", words),
        Outcome::TooLarge => assert_eq!(refusal.status, 413, "{refusal:?}"),
        _ => panic!("{}: {refusal:?}", module.name),
    }
    false
}

async fn used(broker: &Broker, module: &Hostile) {
    let name = module.name;
    let filter = format!("module:{}", module.name);
    match module.outcome {
        Outcome::ConfigRefused(words) => {
            let at_read = broker.filtered("stored", &filter).await.expect_err(name);
            says(&at_read, "invalid-module-config", words);
            says(&broker.no_topic(name, json!({ "validator": filter })).await, "invalid-config", words);
        }
        Outcome::TimesOut => fails(broker, name, "module-timeout", "too long").await,
        Outcome::Fails(words) => fails(broker, name, "module-failed", words).await,
        Outcome::FailsEachThird(words) => {
            let trial = json!({ "world": "transform", "records": [{ "value": 1 }] });
            let trial = serde_json::from_value(trial).expect("a trial");
            let trial = broker.client.dry_run_module(name, &trial).await.expect("it is tried");
            assert_eq!(trial.fault, None, "{name} works in a dry run");
            for call in 1..=9 {
                match broker.filtered("stored", &filter).await {
                    Ok(values) => assert!(call % 3 != 0 && values == ["a"], "{name}, call {call}: {values:?}"),
                    Err(problem) => {
                        says(&problem, "module-failed", words);
                        assert_eq!(call % 3, 0, "{name}");
                    }
                }
            }
        }
        Outcome::Bounded => {
            for _ in 0..40 {
                broker.filtered("stored", &filter).await.unwrap_or_else(|problem| panic!("{name}: {problem:?}"));
            }
            let stats = broker.client.module_stats(name, None).await.expect("numbers");
            assert_eq!((stats.calls, stats.traps, stats.deadlines, stats.refused_answers), (40, 0, 0, 0), "{name}");
        }
        Outcome::Refused(_) | Outcome::TooLarge => unreachable!("it is not there to be used"),
    }
}

/// Checks that a filtered read and a validated write fail, and that nothing is stored.
async fn fails(broker: &Broker, name: &str, code: &str, words: &str) {
    let filter = format!("module:{name}");
    broker.topic(name, 1, json!({ "validator": filter })).await;
    let is_so = |problem: &Problem| {
        assert_eq!((problem.status, problem.effect), (503, Effect::None), "{name}: {problem:?}");
        says(problem, code, words);
    };
    is_so(&broker.filtered("stored", &filter).await.expect_err(name));
    is_so(&broker.produce(name, "a").await.expect_err(name));
    assert_eq!(broker.stored(name).await, 0, "{name}: nothing is stored");
    let stats = broker.client.module_stats(name, None).await.expect("numbers");
    let failed = stats.traps + stats.deadlines + stats.refused_answers;
    // An error that a module returns is no failure of the module.
    assert!(failed == 2 || name == "reason-long", "{name}: {stats:?}");
    assert!(stats.memory_peak_bytes <= 128 << 20, "{name}: {stats:?}");
    broker.client.delete_topic(name).await.expect("it is deleted");
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn an_endless_loop_does_not_block_other_requests() {
    let broker = Broker::new(&[]);
    // One slow sync can take longer than all the endless calls.
    broker.topic("other", 1, json!({ "durability": "page-cache" })).await;
    let endless = Guest::transform("(loop $forever (br $forever))").build();
    broker.put("endless", endless).await;
    broker.topic("held", 1, json!({ "validator": "module:endless" })).await;
    // A busy machine can also stop the neighbour for a whole round.
    patiently("the neighbour continues during the calls", async || produces_beside_endless_calls(&broker).await > 6)
        .await;
    assert_eq!(broker.stored("held").await, 0);
}

/// Makes six calls that time out. Returns how many records a neighbour has stored meanwhile.
async fn produces_beside_endless_calls(broker: &Broker) -> usize {
    // More calls than the module has threads.
    let mut waiting = tokio::task::JoinSet::new();
    for _ in 0..6 {
        let client = Client::new(&broker.server.url).expect("a valid address");
        waiting.spawn(async move { client.produce("held", &[NewRecord::text("a")], AcksWord::All).await });
    }
    let neighbour = Neighbour::start(broker, "other");
    let mut codes = Vec::new();
    while let Some(result) = waiting.join_next().await {
        let problem = super::broker::refused(result.expect("no panic").expect_err("it is not judged"));
        codes.push(problem.code.as_str().to_owned());
    }
    // Each call uses a second of CPU time. On a busy machine, the last ones reach their deadline while they wait.
    codes.retain(|code| code != "overloaded");
    assert!(!codes.is_empty() && codes.iter().all(|code| code == "module-timeout"), "{codes:?}");
    let times = neighbour.end().await;
    figures("beside six endless calls", &times);
    times.len()
}

/// `on_error` of the processor decides, and other processors continue.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_processor_with_a_hostile_module_writes_dead_letters_and_others_continue() {
    let broker = Broker::new(&[]);
    broker.topic("in", 1, json!({})).await;
    broker.store("in", &["1", "2", "3"].map(|value| NewRecord::text(value).with_key("k"))).await;
    let names = ["recursion", "memory-bomb", "place-huge", "call-endless"];
    let rule = |name: &str| json!({ "on_error": { "attempts": 2, "topic": format!("aside.{name}") } });
    broker.put_shared("good", levada_fixtures::CASES).await;
    for name in names {
        let module = HOSTILE.iter().find(|module| module.name == name).expect("it is listed");
        broker.put(name, module.wasm.clone()).await;
        broker.topic(&format!("out.{name}"), 1, json!({})).await;
        let document = document("in", name, &format!("out.{name}"), rule(name));
        broker.processor(name, &document).await;
    }
    broker.topic("out.good", 1, json!({})).await;
    broker.processor("good", &document("in", "good", "out.good", json!({}))).await;
    broker.wait_for_no_lag("good").await;
    assert_eq!(broker.all("out.good").await.len(), 3);
    for name in names {
        let processor_info = broker.wait_for_no_lag(name).await;
        assert_eq!(broker.all(&format!("out.{name}")).await.len(), 0, "{name}: {processor_info:?}");
        let letters = broker.all(&format!("aside.{name}")).await;
        assert_eq!(letters.len(), 3, "{name}: {processor_info:?}");
        let values = ["original_topic", "original_offset", "attempts"].map(|name| header(&letters[2], name));
        assert_eq!(values, ["in", "2", "2"]);
        assert!(header(&letters[2], "module").starts_with(name) && !header(&letters[2], "error").is_empty());
    }
}
