//! Processors: their output, failed records, and that no record is lost or duplicated.

mod changes;
mod cycles;
mod dry_runs;
mod failing;
mod life;
mod moving;
mod neighbours;
mod once;
mod steps;
mod windows;

use levada_engine::StartPosition;
use levada_extension::JsonTest;
use levada_model::{GroupName, ProcessorName};
use levada_processors::{
    Guarantee, OnError, ProcessorError, ProcessorInfo, ProcessorSpec, ProcessorState, ProcessorStep, ProcessorTask,
    SourceSpec, Then,
};
use serde_json::Value;

use crate::modules::of;
use crate::support::{Node, all, me, name, until};

/// The name of the processor of most tests.
const P: &str = "p";

pub(crate) fn called(text: &str) -> ProcessorName {
    ProcessorName::new(text).expect("a processor's name")
}

/// From topic `in` to topic `out`.
pub(crate) fn spec(steps: Vec<ProcessorStep>) -> ProcessorSpec {
    ProcessorSpec {
        sources: vec![from("in", StartPosition::Earliest)],
        timestamp: None,
        time_unit: None,
        steps,
        aggregation: None,
        sink: name("out"),
        on_error: OnError { attempts: 2, then: Then::DeadLetter(None) },
        guarantee: Guarantee::ExactlyOnce,
        commit_interval_ms: 2,
        sql: levada_processors::SqlSpec::default(),
        document: r#"{"a":  "document"}"#.to_owned(),
    }
}

pub(crate) fn failing(then: Then, spec: ProcessorSpec) -> ProcessorSpec {
    ProcessorSpec { on_error: OnError { then, ..spec.on_error.clone() }, ..spec }
}

/// The same with another document.
fn documented(document: Value, spec: ProcessorSpec) -> ProcessorSpec {
    ProcessorSpec { document: document.to_string(), ..spec }
}

pub(crate) fn from(topic: &str, start: StartPosition) -> SourceSpec {
    SourceSpec { topic: name(topic), start }
}

pub(crate) fn transform(module: &str) -> ProcessorStep {
    ProcessorStep::Transform { module: of(module), config: "{}".to_owned() }
}

fn filter(pointer: &str, test: JsonTest) -> ProcessorStep {
    ProcessorStep::Filter { pointer: pointer.to_owned(), tests: vec![test] }
}

pub(crate) async fn put(engine: &Node, spec: ProcessorSpec) -> (ProcessorInfo, bool) {
    put_as(engine, P, spec).await
}

/// The same for another processor.
async fn put_as(engine: &Node, name: &str, spec: ProcessorSpec) -> (ProcessorInfo, bool) {
    engine.processors.put_processor(&me(), &called(name), spec).await.expect("the processor is taken")
}

async fn info(engine: &Node) -> ProcessorInfo {
    engine.processors.processor(&me(), &called(P)).await.expect("the processor is there")
}

async fn pause(engine: &Node, paused: bool) -> ProcessorInfo {
    engine.processors.pause_processor(&me(), &called(P), paused).await.expect("it is there")
}

/// Waits until all existing records are processed and committed.
async fn caught_up(engine: &Node) {
    caught_up_as(engine, P).await;
}

/// The same for another processor.
async fn caught_up_as(engine: &Node, name: &str) {
    until("the processor has caught up", async || match engine.processors.processor(&me(), &called(name)).await {
        Ok(info) => {
            assert_eq!(info.state, ProcessorState::Running);
            !info.tasks.is_empty() && info.tasks.iter().all(|task| task.lag == 0)
        }
        Err(ProcessorError::Busy { .. }) => false,
        Err(error) => panic!("{error}"),
    })
    .await;
    // Positions can become visible a moment before the outputs of the same transaction.
    until("its transactions have ended", async || {
        let open = engine.transactions(&me(), None, 100).await;
        open.is_ok_and(|open| open.transactions.iter().all(|open| !open.transactional_id.is_internal()))
    })
    .await;
}

/// Returns the first task when it has counted this number of records, which happens just after their commit.
async fn counted(engine: &Node, records_in: u64) -> ProcessorTask {
    until("the records are counted", async || info(engine).await.tasks[0].records_in == records_in).await;
    info(engine).await.tasks.remove(0)
}

/// Waits until the processor has failed. Returns the reason and the offset.
async fn failed(engine: &Node) -> (String, Option<u64>) {
    let mut found = None;
    until("the processor has failed", async || {
        if let ProcessorState::Failed { reason, at } = info(engine).await.state {
            found = Some((reason, at.map(|record| record.offset.0)));
        }
        found.is_some()
    })
    .await;
    found.expect("it does")
}

/// Committed values of a partition, in order.
async fn out(engine: &Node, topic: &str, partition: u32) -> Vec<String> {
    all(engine, topic, partition, 0).await.into_iter().map(|(_, value)| value).collect()
}

fn group() -> GroupName {
    GroupName::new("__processor.p").expect("a group's name")
}

fn exists(pointer: &str) -> ProcessorStep {
    filter(pointer, JsonTest::Exists(true))
}

fn equals(pointer: &str, value: Value) -> ProcessorStep {
    filter(pointer, JsonTest::Equals(value))
}
