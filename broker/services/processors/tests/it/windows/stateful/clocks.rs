//! When timers fire and keys expire: by the times of records, after `idle_ms`, and by the wall clock.

use levada_engine::{Idempotence, ProduceRequest};
use levada_model::TransactionalId;
use levada_processors::{SourceKey, SourceSpec};

use super::*;

const MINUTE_MS: i64 = 60_000;

/// How the records of `in` reach the operator tasks.
#[derive(Clone, Copy, Debug)]
enum Route {
    Direct,
    Repartitioned,
    /// Through the processor `q`, which has one task.
    Copied,
    /// Like `Copied`, but with several tasks, so that the sink of `q` is mixed.
    Mixed,
}

const ROUTES: [Route; 4] = [Route::Direct, Route::Repartitioned, Route::Copied, Route::Mixed];

fn routes_of_slow_tests() -> &'static [Route] {
    quick_or_full(&[Route::Direct, Route::Mixed][..], &ROUTES[..])
}

/// Counts with the wall clock. A key is silent after a minute.
fn alerting() -> StatefulSpec {
    StatefulSpec { clock: Clock::Wall, ..counting(Some(MINUTE_MS)) }
}

async fn running_on(route: Route, stateful: StatefulSpec) -> Broker {
    let broker = start(if matches!(route, Route::Repartitioned | Route::Mixed) { 3 } else { 1 }).await;
    let spec = match route {
        Route::Direct => running(stateful),
        Route::Repartitioned => aggregating(by_pointer(with_state(stateful))),
        Route::Copied | Route::Mixed => {
            copy(&broker, "q", "in", "copy", 1).await;
            ProcessorSpec { sources: vec![from("copy", StartPosition::Earliest)], ..running(stateful) }
        }
    };
    put(&broker, spec).await;
    assert_eq!(broker.has_topic(GROUPS), matches!(route, Route::Repartitioned | Route::Mixed));
    broker
}

/// Creates a topic, and a processor that copies another topic there.
async fn copy(broker: &Broker, processor: &str, source: &str, sink: &str, partitions: u32) {
    broker.create(sink, partitions).await;
    let sources = vec![from(source, StartPosition::Earliest)];
    put_as(broker, processor, ProcessorSpec { sources, sink: name(sink), ..spec(vec![]) }).await;
}

async fn pause_other(broker: &Broker, processor: &str, paused: bool) {
    broker.processors.pause_processor(&me(), &called(processor), paused).await.expect("it is there");
}

async fn advance(broker: &Broker, ms: i64) {
    broker.bench.clock.advance(ms);
    pass(SETTLE_TIME).await;
}

/// A record of `a` that has a time after the start of the clock.
fn heartbeat(after_ms: i64) -> ProduceRecord {
    event("a", START.0 + after_ms)
}

async fn alerts(broker: &Broker) -> usize {
    texts(broker, "out").await.matches("silent").count()
}

#[test]
fn the_wall_clock_fires_a_timer_at_its_time_also_if_the_task_has_had_no_record_since_its_start() {
    for route in ROUTES {
        simulate(1, async move {
            let mut broker = running_on(route, StatefulSpec { grace_ms: 5, ..alerting() }).await;
            feed(&broker, vec![heartbeat(0)]).await;
            broker.cut_power();
            advance(&broker, MINUTE_MS + 4).await;
            assert_eq!(keys(&broker).await, [format!("a=1@{}", START.0 + MINUTE_MS)], "{route:?}");
            let stream_time = info(&broker).await.tasks.pop().expect("a task").stream_time;
            assert_eq!(stream_time, Some(START.0 + MINUTE_MS + 4), "{route:?}");
            advance(&broker, 1).await;
            assert_eq!(texts(&broker, "out").await, "[a,1] [a,silent]", "{route:?}");
            assert_eq!(keys(&broker).await, ["a=1"]);
        });
    }
}

#[test]
fn a_record_from_the_future_does_not_advance_the_wall_clock_beyond_the_present() {
    for route in ROUTES {
        simulate(1, async move {
            let broker = running_on(route, alerting()).await;
            feed(&broker, vec![heartbeat(0)]).await;
            feed(&broker, vec![heartbeat(10 * MINUTE_MS), event("b", START.0 + 10 * MINUTE_MS)]).await;
            assert_eq!(alerts(&broker).await, 0, "{route:?}");
        });
    }
}

#[test]
fn a_backlog_after_a_downtime_fires_only_the_timer_of_a_real_silence() {
    for &route in routes_of_slow_tests() {
        simulate(1, async move {
            let broker = running_on(route, alerting()).await;
            feed(&broker, vec![heartbeat(0)]).await;
            let has_writer = matches!(route, Route::Copied | Route::Mixed);
            let stopped = if has_writer { "q" } else { P };
            pause_other(&broker, stopped, true).await;
            // Several batches, with one silence.
            for start_ms in [1_000, 600_000, 1_300_000] {
                produce(&broker, "in", (0..600).map(|second| heartbeat(start_ms + second * 1_000)).collect()).await;
                produce(&broker, "in", vec![ProduceRecord { record: large_record(), ..heartbeat(start_ms) }]).await;
            }
            advance(&broker, 1_900_000).await;
            let waiting = info(&broker).await.tasks.remove(0).waiting.map(|waiting| waiting.reason);
            let reason = "processor q is paused, and has records to process, so the timers of this processor wait";
            assert_eq!(waiting.as_deref(), has_writer.then_some(reason), "{route:?}");
            pause_other(&broker, stopped, false).await;
            pass(SETTLE_TIME).await;
            let mut of_a = out(&broker, "out", 0).await;
            of_a.retain(|value| !value.contains("large"));
            let all = of_a.join(" ").replace('"', "");
            assert!(all.contains("[a,1201] [a,silent] [a,1202]") && all.contains("[a,1801]"), "{route:?}");
            assert_eq!(all.matches("[a,silent]").count(), 1, "{route:?}");
        });
    }
}

/// A record that fills most of a batch, and has a key of its own.
fn large_record() -> Record {
    record("large", &json!({ "k": "large", "text": "x".repeat(900_000) }).to_string()).record
}

#[test]
fn the_wall_clock_waits_for_an_open_transaction() {
    for route in [Route::Direct, Route::Repartitioned] {
        simulate(1, async move {
            let broker = running_on(route, alerting()).await;
            feed(&broker, vec![heartbeat(0)]).await;
            let id = TransactionalId::new("slow").expect("an id");
            let producer = broker.init_transactional_producer(&me(), &id, 600_000).await.expect("started");
            let transaction = broker.begin_transaction(&me(), producer.id, producer.epoch).await.expect("begun");
            let once = Idempotence::Transaction { transaction, sequence: None };
            let request = ProduceRequest { records: vec![heartbeat(50_000)], once, ..ProduceRequest::default() };
            broker.produce(&me(), &name("in"), request).await.expect("stored");
            advance(&broker, 100_000).await;
            broker.end_transaction(&me(), transaction, TransactionOutcome::Commit).await.expect("committed");
            pass(SETTLE_TIME).await;
            assert_eq!(texts(&broker, "out").await, "[a,1] [a,2]", "{route:?}");
            advance(&broker, 10_000).await;
            assert_eq!(alerts(&broker).await, 1, "{route:?}");
        });
    }
}

#[test]
fn a_steady_load_of_old_records_does_not_stop_the_wall_clock() {
    for &route in routes_of_slow_tests() {
        simulate(1, async move {
            let broker = running_on(route, alerting()).await;
            feed(&broker, vec![heartbeat(0)]).await;
            for round in 0..60 {
                let old = (0..3).map(|partition| event(&key_of_partition(partition, 3), round));
                produce(&broker, "in", old.collect()).await;
                broker.bench.clock.advance(if round == 10 { MINUTE_MS } else { 0 });
                pass(Duration::from_millis(50)).await;
            }
            assert!(texts(&broker, "out").await.contains("[a,silent]"), "{route:?}");
        });
    }
}

#[test]
fn an_expired_key_leaves_the_state_without_a_further_record() {
    for route in [Route::Direct, Route::Repartitioned] {
        simulate(1, async move {
            let stateful = StatefulSpec { clock: Clock::Wall, ttl_ms: Some(1_000), ..counting(None) };
            let mut broker = running_on(route, stateful).await;
            feed(&broker, vec![heartbeat(0)]).await;
            advance(&broker, 999).await;
            assert_eq!(keys(&broker).await, ["a=1"]);
            advance(&broker, 1).await;
            assert_eq!((keys(&broker).await, broker.total(|task| task.state_entries).await), (vec![], 0));
            broker.cut_power();
            feed(&broker, vec![heartbeat(0)]).await;
            assert_eq!(texts(&broker, "out").await, "[a,1] [a,1]");
        });
    }
}

#[test]
fn the_clock_of_events_moves_without_records_only_with_idle_ms() {
    for (partitions, idle_ms) in [(1, None), (1, Some(50)), (3, Some(50))] {
        simulate(1, async move {
            let broker = start(partitions).await;
            put(&broker, aggregating(OperatorSpec { idle_ms, ..by_pointer(with_state(counting(Some(100)))) })).await;
            feed(&broker, records("a@1")).await;
            advance(&broker, 99).await;
            assert_eq!(alerts(&broker).await, 0);
            advance(&broker, 1).await;
            assert_eq!(alerts(&broker).await, usize::from(idle_ms.is_some()));
        });
    }
}

/// The first record of an order sets a timer, and the second one ends the order.
#[expect(clippy::unnecessary_wraps, reason = "it is a Handle")]
fn saga(_: &Value, event: &Event<'_>) -> Result<Value, &'static str> {
    Ok(match (event.record, event.state) {
        (Some(_), None) => json!({ "state": true, "timer": event.time.0 + 20 }),
        (Some(_), Some(_)) => json!({ "state": null, "timer": null, "emit": [{ "value": "paid" }] }),
        (None, _) => json!({ "state": null, "emit": [{ "to": "side", "value": event.key }] }),
    })
}

#[test]
fn a_history_of_orders_and_payments_gives_only_the_orders_that_were_not_paid() {
    const ORDERS: i64 = 300;
    // The partitions of the topic that a processor copies to the payments.
    for copied in [None, Some(1), Some(4)] {
        simulate(1, async move {
            let broker = start(3).await;
            modules::put(&broker, "saga", json_module(json!({}), saga)).await;
            broker.create("bank", copied.unwrap_or(2)).await;
            let orders = (0..ORDERS).map(|order| event(&format!("o{order}"), order * 10));
            produce(&broker, "in", orders.collect()).await;
            let payments = (0..ORDERS).filter(|order| order % 100 != 7).map(|order| {
                step(&format!("payment{order}"), order * 10 + 15, json!({ "order": format!("o{order}") }))
            });
            if copied.is_some() {
                copy(&broker, "q", "bank", "payments", 2).await;
                pause_other(&broker, "q", true).await;
            }
            produce(&broker, "bank", payments.collect()).await;
            let payments = SourceSpec {
                group_by: Some(SourceKey::Json(KeyPointers::One("/order".to_owned()))),
                ..from(if copied.is_some() { "payments" } else { "bank" }, StartPosition::Earliest)
            };
            let sources = vec![from("in", StartPosition::Earliest), payments];
            put(&broker, ProcessorSpec { sources, ..running(StatefulSpec { module: of("saga"), ..scripted() }) }).await;
            pass(SETTLE_TIME).await;
            if copied.is_some() {
                pause_other(&broker, "q", false).await;
            }
            pass(SETTLE_TIME).await;
            let mut unpaid = out(&broker, "late", 0).await;
            unpaid.sort();
            assert_eq!(unpaid, [r#""o107""#, r#""o207""#, r#""o7""#], "{copied:?}");
            assert_eq!(out(&broker, "out", 0).await.len(), 297);
        });
    }
}
