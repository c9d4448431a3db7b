//! The quotas that the engine counts: module time, and storage.

use std::assert_matches;
use std::num::NonZeroU64;

use levada_access::Quota;
use levada_engine::{ExecuteRecord, ExecuteRequest, FetchError, Isolation, ModuleError, TopicStart, TransactionError};
use levada_extension::{ModuleWorld, Reaction, Update};
use levada_fake_host::stateful_fn;
use levada_harness::modules::of;
use levada_harness::processors::{called, failing, parsed, spec, transform};
use levada_harness::{START, simulate};
use levada_model::{Offset, Timestamp};
use levada_processors::{DryRun, DryRunInput, ProcessorError, ProcessorState, StateQuery, Then};

use super::processors::{NEEDS, info, put};
use super::*;

/// The module `m` may take two records a second for `a`.
async fn limit_module_time(engine: &Engine) {
    change(engine, vec![AccessChange::SetQuota(subject("a"), Quota::ModuleMs, NonZeroU64::new(2))]).await;
}

pub(super) async fn limit_storage(engine: &Engine, prefix: &str, bytes: Option<u64>) {
    change(engine, vec![AccessChange::SetStorageQuota(prefix.to_owned(), bytes)]).await;
}

/// Checks that the processor waits for this reason, after so many records.
async fn assert_waits(node: &Node, text: &str, records: usize) {
    send(node, &operator(), "in", "v").await.expect("it is stored");
    pass(MOMENT).await;
    let info = info(node, &operator()).await;
    assert!(info.tasks[0].waiting.as_ref().is_some_and(|waiting| waiting.reason.contains(text)), "{info:?}");
    assert_eq!((info.state, stored(node, "out").await.len()), (ProcessorState::Running, records));
}

#[test]
fn validators_filters_and_dry_runs_share_the_module_time_of_their_caller() {
    simulate(1, async {
        let (node, bench) = open(&["in", "out"]).await;
        create(&node, "t", &[("validator", json!("module:m"))]).await;
        let who = grant(&node, "a", "read topic *, write topic *, read module m").await;
        limit_module_time(&node).await;
        for _ in 0..2 {
            send(&node, &who, "t", "v").await.expect("it is stored");
        }
        assert_matches!(send(&node, &who, "t", "v").await, Err(ProduceError::Quota(_)));
        send(&node, &who, "in", "v").await.expect("this topic has no module");
        send(&node, &operator(), "t", "v").await.expect("the operator has no quota");

        bench.clock.advance(1_000);
        let filter = node.record_filter(&who, &of("m"), "{}").await.expect("a filter");
        let filtered = FetchRequest { filter: Some(filter.clone()), ..from_start() };
        node.fetch(&who, &name("t"), p(0), filtered.clone()).await.expect("a read may exceed the balance");
        let Err(FetchError::Quota(exceeded)) = node.fetch(&who, &name("t"), p(0), filtered).await else {
            panic!("it passed")
        };
        assert_eq!(exceeded.wait, Duration::from_millis(501));
        let world = ModuleWorld::Transform;
        let input = DryRunInput::Records(Vec::new());
        let dry = DryRun {
            world,
            version: None,
            script: None,
            config: "{}".to_owned(),
            input,
            compare_with: None,
            partition_count: None,
        };
        let run = node.processors.dry_run_module(&who, &named("m"), dry).await;
        assert_matches!(run, Err(ModuleError::Fetch(FetchError::Quota(_))));
        let run = node
            .processors
            .dry_run_processor(&who, spec(vec![transform("m")]), StartPosition::Earliest, 1, None, None)
            .await;
        assert_matches!(run, Err(ProcessorError::Quota(_)));

        let start = TopicStart::From(StartPosition::Earliest);
        let reader = node.topic_reader(&who, &name("t"), start, Isolation::ReadCommitted).await;
        let mut stream = reader.expect("a reader").filtered(filter).patient();
        assert!(stream.next(10, 1 << 20, MOMENT).await.expect("a stream pauses").is_empty());
        bench.clock.advance(501);
        assert_eq!(values(&stream.next(10, 1 << 20, MOMENT).await.expect("a read")[0]).len(), 3);
    });
}

#[test]
fn a_processor_waits_for_the_module_time_of_its_owner_and_for_the_storage_of_its_sink() {
    simulate(1, async {
        let (node, bench) = open(&["in", "out"]).await;
        let who = grant(&node, "a", &format!("{NEEDS}, create processor p")).await;
        limit_module_time(&node).await;
        for _ in 0..2 {
            send(&node, &operator(), "in", "v").await.expect("it is stored");
        }
        put(&node, &who).await.expect("the processor is taken");
        pass(MOMENT).await;
        assert_waits(&node, "its owner has reached the quota of 2 module_ms_per_second", 2).await;
        bench.clock.advance(1_000);
        pass(2 * MOMENT).await;
        assert_eq!(stored(&node, "out").await.len(), 3);

        change(&node, vec![AccessChange::SetQuota(subject("a"), Quota::ModuleMs, None)]).await;
        limit_storage(&node, "out", Some(1)).await;
        assert_waits(&node, "storage quota of 1 bytes", 3).await;
        limit_storage(&node, "out", None).await;
        pass(2 * MOMENT).await;
        assert_eq!(stored(&node, "out").await.len(), 4);
    });
}

#[test]
fn the_validator_of_its_dead_letters_counts_among_the_modules_of_a_processor() {
    simulate(1, async {
        let (node, _) = open(&["in", "out"]).await;
        create(&node, "letters", &[("validator", json!("module:m"))]).await;
        let who = grant(&node, "a", "create processor p, read topic in, write topic out, write topic letters").await;
        limit_module_time(&node).await;
        for _ in 0..2 {
            send(&node, &who, "letters", "v").await.expect("it is stored");
        }
        let spec = failing(Then::DeadLetter(Some(name("letters"))), spec(Vec::new()));
        node.processors.put_processor(&who, &called("p"), spec).await.expect("the processor is taken");
        assert_waits(&node, "its owner has reached the quota of 2 module_ms_per_second", 0).await;
    });
}

#[test]
fn a_backlog_of_timers_waits_for_the_module_time_of_the_owner_while_queries_and_a_pause_work() {
    simulate(1, async {
        let (node, bench) = open(&["in", "out"]).await;
        // A record sets a timer, and each timer sets the next one.
        let ticking = stateful_fn(json!({"us_a_record": 1_000}), |_, event| {
            Ok(Reaction { timer: Update::Set(Timestamp(event.time.0 + 1)), ..Reaction::default() })
        });
        node.put_module(&operator(), &named("s"), ticking, true).await.expect("the module is taken");
        let who = grant(&node, "a", &format!("{NEEDS}, read module s, create processor p")).await;
        limit_module_time(&node).await;
        let document = parsed(&json!({"stateful": {"module": "s", "clock": "wall"}}));
        node.processors.put_processor(&who, &called("p"), document).await.expect("the processor is taken");
        let keyed = request(vec![record("k", "1")]);
        node.produce(&operator(), &name("in"), keyed).await.expect("it is stored");
        pass(MOMENT).await;
        bench.clock.advance(900);
        pass(3 * MOMENT).await;

        let task = info(&node, &operator()).await.tasks.remove(0);
        assert!(task.waiting.is_some_and(|waiting| waiting.reason.contains("quota of 2 module_ms_per_second")));
        assert_eq!(task.lag, 1);
        let query = StateQuery { limit: 1, ..StateQuery::default() };
        let (entries, _) = node.processors.processor_state(&operator(), &called("p"), query).await.expect("an answer");
        let fired = entries[0].timer.expect("a timer").0 - START.0 - 1;
        assert!((1..100).contains(&fired), "one slice of the 900 timers has fired, and not {fired}");
        let paused = node.processors.pause_processor(&operator(), &called("p"), true).await.expect("it is there");
        assert_eq!(paused.state, ProcessorState::Paused);
    });
}

#[test]
fn the_topics_with_a_prefix_share_their_storage_until_some_is_free_again() {
    simulate(1, async {
        let (node, _) = open(&["a", "team", "team.b", "tean"]).await;
        let who = &Principal::anonymous();
        let large = &"x".repeat(600);
        limit_storage(&node, "team", Some(1_000)).await;
        for topic in ["a", "tean", "team", "team.b", "a", "tean"] {
            send(&node, who, topic, large).await.expect("it is stored");
        }
        let Err(ProduceError::StorageQuota { prefix, max_bytes }) = send(&node, who, "team", "v").await else {
            panic!("it passed")
        };
        assert_eq!((&*prefix, max_bytes), ("team", 1_000));
        let records = ["a", "team.b"].map(|topic| ExecuteRecord { topic: name(topic), record: record("", "v") }).into();
        let executed = node.execute_transaction(who, ExecuteRequest { records, ..ExecuteRequest::default() }).await;
        assert_matches!(executed, Err(TransactionError::Produce { .. }));
        assert_eq!(node.describe_topic(who, &name("a")).expect("it exists").partitions[0].high_watermark, Offset(2));
        node.delete_topic(who, &name("team.b")).await.expect("it is deleted");
        send(&node, who, "team", "v").await.expect("it is stored");
    });
}
