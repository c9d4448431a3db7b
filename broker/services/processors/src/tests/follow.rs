//! Commands that no call of this node has proposed, as those of another node: processors follow them.

use std::sync::Arc;
use std::time::Duration;

use levada_engine::{Engine, ProduceRecord, ProduceRequest};
use levada_harness::Wait;
use levada_log::SimStorage;
use levada_metadata::Command;
use levada_model::{ManualClock, Principal, Record, Timestamp, TopicName};
use tokio::time::timeout;

use super::cycles::{between, end_of, processor};
use super::{create_topic, open_on};
use crate::service::ProcessorService;
use crate::types::ProcessorState;

/// No runner is notified of it.
async fn propose(service: &ProcessorService, command: Command) {
    service.engine.propose_if(&Principal::broker(), command, &|_| true).await.expect("the command is applied");
}

/// Stores a record in the topic `a`.
async fn produce_to_source(engine: &Engine) {
    let record = ProduceRecord { record: Record::default(), ..ProduceRecord::default() };
    let request = ProduceRequest { records: vec![record], ..ProduceRequest::default() };
    let source = TopicName::new("a").expect("a name");
    engine.produce(&Principal::anonymous(), &source, request).await.expect("stored");
}

/// Creates or changes the processor `p`, which reads the topic `a`.
async fn put_processor(service: &ProcessorService, sink: &str) {
    let owner = Principal::anonymous();
    let spec = between("a", sink).spec.clone();
    propose(service, Command::PutProcessor { name: processor("p"), owner, spec, layout: None, processors_max: None })
        .await;
}

/// The state of the processor `p`.
fn state(service: &ProcessorService) -> Option<ProcessorState> {
    service.processors.control(&processor("p")).map(|control| control.state())
}

#[tokio::test]
async fn processors_are_started_changed_paused_and_removed() {
    let clock = Arc::new(ManualClock::at(Timestamp(1)));
    let (engine, service) = open_on(Arc::new(SimStorage::new(clock.clone())), clock);
    for topic in ["a", "b", "c"] {
        create_topic(&engine, &TopicName::new(topic).expect("a name"), 1).await;
    }
    produce_to_source(&engine).await;
    put_processor(&service, "b").await;
    Wait::busy().until("it runs", async || end_of(&engine, "b") == 1).await;
    propose(&service, Command::PauseProcessor { name: processor("p"), paused: true }).await;
    Wait::busy().until("it is paused", async || state(&service) == Some(ProcessorState::Paused)).await;
    produce_to_source(&engine).await;
    put_processor(&service, "c").await;
    propose(&service, Command::PauseProcessor { name: processor("p"), paused: false }).await;
    Wait::busy().until("it continues with its new document", async || end_of(&engine, "c") == 1).await;
    assert_eq!(end_of(&engine, "b"), 1);
    // So that the old document does not process the next record.
    propose(&service, Command::PauseProcessor { name: processor("p"), paused: true }).await;
    Wait::busy().until("it is paused again", async || state(&service) == Some(ProcessorState::Paused)).await;
    propose(&service, Command::DeleteProcessor { name: processor("p"), keep_state: false }).await;
    put_processor(&service, "b").await;
    // Until the runner has followed, it copies records as before.
    let created_again = async {
        while end_of(&engine, "b") == 1 {
            produce_to_source(&engine).await;
        }
    };
    timeout(Duration::from_secs(30), created_again).await.expect("it runs after it was created again");
    propose(&service, Command::DeleteProcessor { name: processor("p"), keep_state: false }).await;
    Wait::busy().until("it is removed", async || state(&service).is_none()).await;
}

#[tokio::test]
async fn a_dropped_engine_with_a_running_processor_is_released() {
    let clock = Arc::new(ManualClock::at(Timestamp(1)));
    let disk = Arc::new(SimStorage::new(clock.clone()));
    let storage = Arc::downgrade(&disk);
    let (engine, service) = open_on(disk, clock);
    for topic in ["a", "b"] {
        create_topic(&engine, &TopicName::new(topic).expect("a name"), 1).await;
    }
    produce_to_source(&engine).await;
    put_processor(&service, "b").await;
    Wait::busy().until("it runs", async || end_of(&engine, "b") == 1).await;
    drop((engine, service));
    Wait::busy().until("all tasks have released the storage", async || storage.strong_count() == 0).await;
}
