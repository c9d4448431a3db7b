//! A stateful processor in a backup: its states, its timers and its outputs.

use levada_engine::ProduceRecord;
use levada_fake_host::stateful_counter;
use levada_harness::processors::parsed;
use levada_model::Timestamp;

use super::mismatches::{remove_cut, replace_topic, unfit};
use super::*;

/// Starts the processor `out`, which counts the records of `in`. Its timers write to `alerts`.
async fn start(node: &Node, has_tier: bool) {
    let kept = ("retention.ms", json!(-1));
    for topic in ["in", "out"] {
        create(node, topic, 1, std::slice::from_ref(&kept)).await;
    }
    create(node, "alerts", 1, &[kept, ("remote.storage.enable", json!(has_tier))]).await;
    modules::put(node, "m", stateful_counter(json!({}))).await;
    put(node, parsed(&json!({"stateful": {"module": "m", "outputs": {"alerts": {"topic": "alerts"}}}}))).await;
    write(node, &[("a", 1), ("b", 20)]).await;
}

async fn write(node: &Node, events: &[(&str, i64)]) {
    let records =
        events.iter().map(|(key, time)| ProduceRecord { timestamp: Some(Timestamp(*time)), ..record(key, "{}") });
    offsets(&produce(node, "in", records.collect()).await);
    pass(3 * SECOND).await;
}

async fn texts(node: &Node, topic: &str) -> Vec<String> {
    all(node, topic, 0, 0).await.into_iter().map(|(_, text)| text).collect()
}

#[test]
fn states_timers_and_outputs_continue_where_the_backup_was_made() {
    on_site(1, async |site| {
        start(&site.node(1), true).await;
        assert!(site.back_up().await.behind_processors.is_empty());
        write(&site.node(1), &[("b", 50)]).await;

        let (new, report) = site.restore().await;
        assert_all_fit(&report);
        let node = new.node(1);
        resume_all(&node).await;
        write(&node, &[("a", 40)]).await;
        assert_eq!(texts(&node, "out").await, ["a=1", "b=1", "a=2"]);
        assert_eq!(texts(&node, "alerts").await, ["a=1", "b=1"]);
    });
}

#[test]
fn rules_come_back_with_their_tier_and_are_named_without_one_until_the_processor_is_resumed() {
    for has_tier in [true, false] {
        on_site(1, async move |site| {
            let node = site.node(1);
            create(&node, "in", 1, &[]).await;
            create(&node, "out", 1, &[]).await;
            let settings = [("cleanup.policy", json!("compact")), ("remote.storage.enable", json!(has_tier))];
            create(&node, "rules", 1, &settings).await;
            modules::put(&node, "m", stateful_counter(json!({}))).await;
            offsets(&produce(&node, "rules", vec![record("step", "5")]).await);
            put(&node, parsed(&json!({"stateful": {"module": "m", "rules_topic": "rules"}}))).await;
            pass(3 * SECOND).await;
            assert!(site.back_up().await.behind_processors.is_empty());

            let (new, report) = site.restore().await;
            assert_eq!(
                unfit(&report, "out").ends_with("write them again before you resume the processor"),
                !has_tier,
                "{report}"
            );
            let node = new.node(1);
            resume_all(&node).await;
            write(&node, &[("a", 1)]).await;
            assert_eq!(warning(&node, "out").await, None);
            assert_eq!(texts(&node, "out").await, [if has_tier { "a=5" } else { "a=1" }]);
        });
    }
}

#[test]
fn records_that_wait_to_be_sorted_and_the_shared_time_continue_where_the_backup_was_made() {
    on_site(1, async |site| {
        let node = site.node(1);
        for (topic, partitions) in [("in", 4), ("out", 1), ("alerts", 1)] {
            create(&node, topic, partitions, &[("retention.ms", json!(-1))]).await;
        }
        modules::put(&node, "m", stateful_counter(json!({}))).await;
        let outputs = json!({"alerts": {"topic": "alerts"}});
        let stateful = json!({"module": "m", "sorted": true, "grace_ms": 50, "shared_time": true, "outputs": outputs});
        put(&node, parsed(&json!({ "stateful": stateful }))).await;
        write(&node, &[("a", 30), ("a", 1)]).await;
        assert!(site.back_up().await.behind_processors.is_empty());

        let (new, report) = site.restore().await;
        assert_all_fit(&report);
        let node = new.node(1);
        resume_all(&node).await;
        write(&node, &[("a", 5), ("b", 100), ("c", 100), ("d", 100)]).await;
        pass(3 * SECOND).await;
        assert_eq!(texts(&node, "out").await, ["a=1", "a=2", "a=3"]);
        assert_eq!(texts(&node, "alerts").await, ["a=2", "a=3"], "the records of 1 and 5 share a timer");
    });
}

#[test]
fn an_output_without_a_tier_is_named_with_all_topics_to_empty() {
    on_site(1, async |site| {
        start(&site.node(1), false).await;
        site.back_up().await;
        let (_, report) = site.restore().await;
        let said = unfit(&report, "out");
        let remedy = "`levada topic truncate out` and `levada topic truncate alerts`";
        assert!(said.contains("alerts had no tier") && said.contains(remedy), "{report}");
    });
}

#[test]
fn a_lost_state_repeats_the_records_of_an_output_and_its_reader_is_told() {
    on_site(1, async |site| {
        let node = site.node(1);
        start(&node, true).await;
        create(&node, "copy", 1, &[]).await;
        put(&node, copy("alerts", "copy")).await;
        site.back_up().await;
        remove_cut(&site).await;
        let (_, report) = site.restore().await;
        assert!(unfit(&report, "out").contains("writes all its rows to alerts a second time"), "{report}");
        assert!(unfit(&report, "copy").contains("its source alerts may lack rows or have them twice"), "{report}");
    });
}

#[test]
fn an_output_that_is_restored_alone_lacks_the_later_records() {
    on_site(1, async |site| {
        let node = site.node(1);
        start(&node, true).await;
        site.back_up().await;
        write(&node, &[("a", 40)]).await;
        let warnings = replace_topic(&node, "alerts").await;
        assert!(
            warnings.iter().any(|warning| warning.contains("alerts lacks the rows that were written after")),
            "{warnings:?}"
        );
    });
}
