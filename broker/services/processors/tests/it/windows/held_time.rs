//! A running processor that repartitions holds stream time back, so that sorted input is never late. All in simulated
//! time.

use levada_engine::{Idempotence, ProduceRequest};
use levada_harness::processors::parsed;
use levada_harness::{Cluster, Node, pass, simulate};
use levada_model::TransactionalId;
use levada_processors::Freshness;

use super::cluster::{catch_up, process, start};
use super::*;

/// A cluster whose processor counts by the key in the value, and has no history to read.
async fn running(nodes: u32, partitions: u32, operator: OperatorSpec) -> Cluster {
    let cluster = start(nodes, partitions).await;
    put(&cluster.node(1), aggregating(by_pointer(operator))).await;
    pass(Duration::from_secs(2)).await;
    cluster
}

async fn send(engine: &Node, partition: u32, text: &str) {
    offsets(&produce(engine, "in", in_partition(partition, records(text))).await);
}

async fn late(engine: &Node) -> u64 {
    info(engine).await.tasks.iter().map(|task| task.dropped_late).sum()
}

async fn sorted_rows(engine: &Node) -> Vec<String> {
    let mut rows = rows(engine).await;
    rows.sort();
    rows
}

#[test]
fn shares_of_sorted_requests_that_appear_one_by_one_give_the_rows_of_a_later_run() {
    for (seed, nodes) in [(1, 1), (2, 3)].into_iter().take(quick_or_full(1, 2)) {
        simulate(seed, async move {
            let cluster = running(nodes, 6, final_count()).await;
            let engine = cluster.node(1);
            for request in 0..3 {
                for partition in 0..6 {
                    let times = (request * 100..(request + 1) * 100).filter(|time| time % 6 == partition);
                    let share = times.map(|time| event(&format!("k{}", time % 5), time));
                    offsets(&produce(&engine, "in", in_partition(partition as u32, share)).await);
                    pass(Duration::from_millis(120)).await;
                }
                pass(Duration::from_secs(request as u64 * 3)).await;
            }
            catch_up(&engine).await;
            let live = sorted_rows(&engine).await;
            assert_eq!((late(&engine).await, live.len()), (0, 5 * 29));
            assert!(live.iter().all(|row| row.ends_with("=2")), "{live:?}");

            pause(&engine, true).await;
            cluster::reset(&engine).await.expect("it is paused");
            pause(&engine, false).await;
            catch_up(&engine).await;
            let mut afterwards = rows(&engine).await.split_off(live.len());
            afterwards.sort();
            assert_eq!(afterwards, live);
        });
    }
}

#[test]
fn after_a_restart_the_records_of_a_window_task_that_is_behind_the_others_are_held() {
    simulate(1, async {
        let cluster = running(1, 2, final_count()).await;
        let engine = cluster.node(1);
        let [ahead, behind] = [0, 1].map(|task| key_of_partition(task, 2));
        process(&engine, in_partition(0, records(&format!("{behind}@50 {ahead}@100")))).await;
        pause(&engine, true).await;
        pause(&engine, false).await;
        pass(Duration::from_secs(3)).await;
        send(&engine, 0, &format!("{behind}@105")).await;
        pass(Duration::from_millis(120)).await;
        process(&engine, in_partition(1, records(&format!("{behind}@58")))).await;
        assert_eq!(late(&engine).await, 0);
        assert_eq!(rows(&engine).await, [format!("{behind}[50,60)=2")]);
    });
}

#[test]
fn a_silent_partition_delays_final_rows_briefly_and_rows_of_changes_not_at_all() {
    for (operator, at_once, later) in [(final_count(), 0, 1), (count(), 2, 2)] {
        simulate(3, async move {
            let cluster = running(1, 2, operator).await;
            let engine = cluster.node(1);
            send(&engine, 0, "a@1 a@11").await;
            pass(Duration::from_millis(100)).await;
            assert_eq!(rows(&engine).await.len(), at_once);
            assert!(!has_caught_up(&engine).await, "the sink is not complete while time is held");
            pass(Duration::from_millis(1_500)).await;
            assert_eq!(rows(&engine).await.len(), later);
            process(&engine, in_partition(1, records("a@2"))).await;
            assert_eq!(late(&engine).await, 1);
        });
    }
}

#[test]
fn a_partition_that_gets_records_holds_time_however_far_it_is_behind_and_is_named() {
    simulate(4, async {
        let cluster = running(1, 2, final_count()).await;
        let engine = cluster.node(1);
        send(&engine, 0, "a@10000000").await;
        for time in (0..100).step_by(10) {
            send(&engine, 1, &format!("a@{time}")).await;
            pass(Duration::from_millis(600)).await;
        }
        assert_eq!((late(&engine).await, rows(&engine).await.len()), (0, 9));
        let warning = "the times of in partition 1 are 2 h 47 min behind the others, and keep windows open";
        assert_eq!(info(&engine).await.warning().as_deref(), Some(warning));
        catch_up(&engine).await;
        assert_eq!((rows(&engine).await.len(), info(&engine).await.warning()), (10, None));
    });
}

#[test]
fn a_partition_whose_records_have_no_time_holds_nothing_and_no_warning_stays() {
    simulate(8, async {
        let cluster = start(1, 2).await;
        let engine = cluster.node(1);
        put(&engine, ProcessorSpec { timestamp: Some("/t".to_owned()), ..aggregating(by_pointer(final_count())) })
            .await;
        send(&engine, 1, "a@1").await;
        send(&engine, 0, "a@10000000").await;
        for _ in 0..10 {
            offsets(&produce(&engine, "in", in_partition(1, [record("a", "no time")])).await);
            pass(Duration::from_millis(500)).await;
        }
        assert_eq!(rows(&engine).await, ["a[0,10)=1"]);
        process(&engine, in_partition(1, records("a@2"))).await;
        assert!(info(&engine).await.warning().is_some_and(|warning| !warning.contains("behind the others")));
    });
}

#[test]
fn an_open_transaction_holds_time_until_it_ends() {
    simulate(5, async {
        let cluster = running(1, 2, final_count()).await;
        let engine = cluster.node(1);
        let id = TransactionalId::new("slow").expect("an id");
        let producer = engine.init_transactional_producer(&me(), &id, 60_000).await.expect("started");
        let transaction = engine.begin_transaction(&me(), producer.id, producer.epoch).await.expect("begun");
        let once = Idempotence::Transaction { transaction, sequence: None };
        let request = ProduceRequest { records: in_partition(1, records("a@2")), once, ..ProduceRequest::default() };
        engine.produce(&me(), &name("in"), request).await.expect("stored");
        send(&engine, 0, "a@1 a@11").await;
        pass(Duration::from_secs(10)).await;
        engine.end_transaction(&me(), transaction, TransactionOutcome::Commit).await.expect("committed");
        catch_up(&engine).await;
        assert_eq!(rows(&engine).await, ["a[0,10)=2"]);
    });
}

#[test]
fn time_that_is_held_when_the_repartition_task_dies_is_released_by_the_next_one() {
    simulate(6, async {
        let cluster = running(3, 3, final_count()).await;
        let worker = cluster.leader("in", 0).await;
        let engine = cluster.node(cluster.other_than(&[worker]));
        send(&engine, 1, "a@1 a@11").await;
        pass(Duration::from_millis(300)).await;
        cluster.kill(worker);
        send(&engine, 0, "a@2").await;
        catch_up(&engine).await;
        assert_eq!(rows(&engine).await, ["a[0,10)=2"]);
    });
}

#[test]
fn a_reader_gets_the_windows_of_a_quiet_task_with_shared_time_and_otherwise_a_warning() {
    for (shared_time, counted) in [(true, 2), (false, 1)] {
        simulate(1, async move {
            let broker = Broker::new(2).await;
            broker.create("sums", 1).await;
            let writer =
                ProcessorSpec { sink: name("sums"), ..aggregating(OperatorSpec { shared_time, ..final_count() }) };
            broker.processors.put_processor(&me(), &called("writer"), writer).await.expect("it is valid");
            let reader = json!({"sources": [{"topic": "sums"}], "group_by": {"json": []}, "emit": "final",
                "window": {"tumbling": {"size_ms": 100, "grace_ms": 0}}, "aggregate": {"count": {}}});
            put(&broker, parsed(&reader)).await;
            let [quiet, busy] = [0, 1].map(|partition| key_of_partition(partition, 2));
            produce(&broker, "in", records(&format!("{quiet}@1 {busy}@1 {busy}@36000000 {busy}@42000000"))).await;
            pass(Duration::from_secs(10)).await;
            assert_eq!(broker.rows().await, [format!("[][0,100)={counted}")]);
            let omissions = broker.processors.topic_warnings(&me(), &name("out"), Freshness::Latest).await;
            assert_eq!(
                omissions.iter().any(|omission| omission.to_string().contains("writer has open windows")),
                !shared_time
            );
        });
    }
}
