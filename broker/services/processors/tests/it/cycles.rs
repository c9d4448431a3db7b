//! Processors that form a cycle.

use levada_engine::StartPosition;
use levada_harness::{Node, create, modules};
use levada_processors::{ProcessorSpec, Then};

use super::*;

/// A processor from one topic to another that skips failed records.
fn between(source: &str, sink: &str) -> ProcessorSpec {
    let one = ProcessorSpec { sources: vec![from(source, StartPosition::Earliest)], sink: name(sink), ..spec(vec![]) };
    failing(Then::Skip, one)
}

async fn with_topics(topics: &[&str]) -> Node {
    let (engine, _) = modules::engine();
    for topic in topics {
        create(&engine, topic, 1, &[]).await;
    }
    engine
}

/// The pointer into the document and the reason for its rejection.
async fn refused(engine: &Node, spec: ProcessorSpec) -> (String, String) {
    match engine.processors.put_processor(&me(), &called(P), spec).await {
        Err(ProcessorError::Cycle { field, reason }) => (field, reason),
        Err(ProcessorError::Document(mut faults)) if faults.len() == 1 => faults.remove(0),
        other => panic!("{other:?}"),
    }
}

#[tokio::test]
async fn a_processor_that_closes_a_cycle_is_rejected_and_the_cycle_is_named() {
    let engine = with_topics(&["a", "b", "c", "d"]).await;
    put_as(&engine, "q", between("a", "b")).await;
    let way = "the processors form a cycle: from b to a by processor p, from a to b by processor q";
    assert_eq!(refused(&engine, between("b", "a")).await, ("/sink/topic".to_owned(), way.to_owned()));
    // A paused processor counts too, since it may be resumed.
    engine.processors.pause_processor(&me(), &called("q"), true).await.expect("paused");
    refused(&engine, between("b", "a")).await;
    put_as(&engine, "r", between("b", "c")).await;
    let (_, way) = refused(&engine, between("c", "a")).await;
    assert!(
        way.ends_with("from c to a by processor p, from a to b by processor q, from b to c by processor r"),
        "{way}"
    );
    // A cycle through one of several sources, or through a change of an existing processor.
    let sources = ["d", "c"].map(|topic| from(topic, StartPosition::Earliest)).into();
    refused(&engine, ProcessorSpec { sources, ..between("d", "a") }).await;
    put(&engine, between("c", "d")).await;
    refused(&engine, between("c", "a")).await;
    assert_eq!(info(&engine).await.version, 1);
    // Paths that only meet form no cycle.
    put_as(&engine, "s", between("a", "d")).await;
    engine.processors.delete_processor(&me(), &called("q"), false).await.expect("deleted");
    put(&engine, between("c", "a")).await;
}

#[tokio::test]
async fn dead_letters_can_close_a_cycle() {
    let engine = with_topics(&["a", "b", "c", "a.dead-letter"]).await;
    put_as(&engine, "q", between("a", "b")).await;
    let (at, way) = refused(&engine, failing(Then::DeadLetter(Some(name("a"))), between("b", "c"))).await;
    assert_eq!(at, "/on_error/topic");
    assert!(way.ends_with("from b to a by processor p, from a to b by processor q"), "{way}");
    put_as(&engine, "r", between("a.dead-letter", "a")).await;
    let (at, way) = refused(&engine, failing(Then::DeadLetter(None), between("a", "c"))).await;
    assert_eq!(at, "/on_error/topic", "those of its own topic");
    assert!(way.contains("from a to a.dead-letter by processor p, from a.dead-letter to a by processor r"), "{way}");
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn one_of_two_processors_that_form_a_cycle_and_are_put_at_once_is_rejected() {
    for _ in 0..20 {
        let engine = with_topics(&["a", "b"]).await;
        let put = |name: &'static str, spec| {
            let engine = engine.clone();
            tokio::spawn(async move { engine.processors.put_processor(&me(), &called(name), spec).await })
        };
        let one = put("q", between("a", "b"));
        let other = put("r", between("b", "a"));
        let taken = [one.await.expect("no panic"), other.await.expect("no panic")];
        assert_eq!(taken.iter().filter(|put| put.is_ok()).count(), 1, "{taken:?}");
    }
}
