//! Tests of processors: their output, failed records, and that no record is lost or duplicated.

mod changes;
mod cycles;
mod dry_runs;
mod failing;
mod life;
mod moving;
mod neighbours;
mod once;
mod outputs;
mod rules;
mod steps;
mod time_limits;
mod trials;
mod windows;

use levada_api::ProcessorTask;
use levada_engine::StartPosition;
use levada_extension::JsonTest;
use levada_harness::processors::{P, called, failing, from, put, put_as, spec, transform};
use levada_harness::{Node, all, me, name, until};
use levada_model::GroupName;
use levada_processors::{
    Guarantee, OnError, ProcessorError, ProcessorInfo, ProcessorSpec, ProcessorState, ProcessorStep, Then,
};
use serde_json::Value;

/// Returns `spec` with another `document`.
fn documented(document: Value, spec: ProcessorSpec) -> ProcessorSpec {
    ProcessorSpec { document: document.to_string(), ..spec }
}

fn filter(pointer: &str, test: JsonTest) -> ProcessorStep {
    ProcessorStep::Filter { pointer: pointer.to_owned(), tests: vec![test] }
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

/// Waits until the processor with this name has processed and committed all existing records.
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
