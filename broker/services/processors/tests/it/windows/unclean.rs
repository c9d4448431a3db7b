//! Processors after an unclean election, when new records have the offsets of lost ones.

use levada_engine::{Election, Engine};
use levada_harness::{Cluster, Node, eventually, simulate};

use super::cluster::{catch_up, process, reset, start, values};
use super::*;

/// Three nodes, and a source whose two partitions have one replica each.
async fn start_unreplicated() -> (Cluster, Node) {
    let cluster = modules::start_cluster(3).await;
    let engine = cluster.node(cluster.controller().await);
    create(&engine, "in", 2, &[("retention.ms", json!(-1)), ("replication.factor", json!(1))]).await;
    create(&engine, "out", 1, &[("retention.ms", json!(-1))]).await;
    (cluster, engine)
}

/// Records of one key and window in partition 1.
fn events(count: usize) -> Vec<ProduceRecord> {
    vec![event(&key_of_partition(1, 2), 1); count]
}

/// Starts partition 1 of the source empty, on another node.
async fn lose_records(cluster: &Cluster, engine: &Node) {
    let controller = cluster.controller().await;
    let lost = cluster.leader("in", 1).await;
    cluster.kill(lost);
    eventually("it has no leader", async || cluster.replicas(controller, "in", 1).leader.is_none()).await;
    engine.reassign_partition(&me(), &name("in"), p(1), Some(&[cluster.id(controller)])).await.expect("it exists");
    engine.elect_leaders(&me(), Election::Unclean, Some((&name("in"), Some(p(1))))).await.expect("a quorum");
}

async fn result_warning(engine: &Node) -> String {
    let omissions = engine.processors.topic_warnings(&me(), &name("out"), levada_processors::Freshness::Latest).await;
    omissions.into_iter().map(|omission| omission.to_string()).collect()
}

#[test]
fn all_new_records_are_counted_and_the_log_names_the_lost_ones() {
    for (operator, pauses) in
        [count(), by_pointer(count())].iter().flat_map(|operator| [(operator, false), (operator, true)])
    {
        simulate(1, async {
            let (cluster, engine) = start_unreplicated().await;
            put(&engine, aggregating(operator.clone())).await;
            process(&engine, events(3)).await;
            pause(&engine, pauses).await;
            lose_records(&cluster, &engine).await;
            offsets(&produce(&engine, "in", events(5)).await);
            pause(&engine, false).await;
            catch_up(&engine).await;
            assert_eq!(values(&engine).await, ["8"]);
            let cause = "3 records processed, and then lost in an unclean election (offset 0 of in partition 1";
            assert!(info(&engine).await.warning().expect("a warning").contains(cause));
            assert!(result_warning(&engine).await.starts_with(&format!("out may be wrong: {cause}")));
            let lines = engine.processors.processor_logs(&me(), &called(P), 0, 1_000).await.expect("lines").lines;
            assert!(
                lines.iter().any(|line| line.message.ends_with("too: in partition 1, offsets 0 to 3")),
                "{lines:?}"
            );
        });
    }
}

#[test]
fn the_position_of_a_reset_goes_back_too() {
    simulate(2, async {
        let (cluster, engine) = start_unreplicated().await;
        put(&engine, aggregating(count())).await;
        process(&engine, events(3)).await;
        pause(&engine, true).await;
        let latest = ProcessorReset { start: StartPosition::Latest, dry_run: false };
        engine.processors.reset_processor(&me(), &called(P), latest).await.expect("it is paused");
        lose_records(&cluster, &engine).await;
        offsets(&produce(&engine, "in", events(5)).await);
        pause(&engine, false).await;
        catch_up(&engine).await;
        assert_eq!(values(&engine).await, ["5"]);
    });
}

#[test]
fn the_change_to_repartitioned_records_keeps_the_commits_from_before_the_loss() {
    simulate(3, async {
        let (cluster, engine) = start_unreplicated().await;
        put(&engine, aggregating(count())).await;
        process(&engine, events(3)).await;
        lose_records(&cluster, &engine).await;
        process(&engine, vec![event(&key_of_partition(1, 2), 11)]).await;
        process(&engine, in_partition(0, [event(&key_of_partition(1, 2), 12)])).await;
        assert_eq!(values(&engine).await, ["3", "2"]);
    });
}

#[test]
fn a_processor_whose_change_log_may_be_incomplete_has_a_warning_until_it_is_reset() {
    simulate(4, async {
        let cluster = start(2, 2).await;
        put(&cluster.node(1), aggregating(count())).await;
        process(&cluster.node(1), events(3)).await;
        (1..=2).for_each(|node| cluster.kill(node));
        Engine::recover(&cluster.disk(2), "data".as_ref()).expect("recovered");
        cluster.restart(2).await;
        let engine = cluster.node(2);
        let warning = pause(&engine, true).await.warning().expect("a warning");
        assert!(warning.starts_with("__processor.p.state partition 0 had an unclean election"), "{warning}");
        assert_eq!(result_warning(&engine).await, format!("out may be wrong: {warning}"));
        reset(&engine).await.expect("it is paused");
        assert_eq!(info(&engine).await.warning(), None);
    });
}
