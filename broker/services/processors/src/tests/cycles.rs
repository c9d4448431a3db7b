//! A cycle of processors that an earlier version stored.

use std::sync::Arc;
use std::time::Duration;

use levada_engine::{Engine, ProduceRecord, ProduceRequest};
use levada_harness::Wait;
use levada_log::SimStorage;
use levada_membership::{ClusterOptions, ReplicatedMetadata};
use levada_metadata::{Guarantee, OnError, ProcessorImage, ProcessorSpec, SourceSpec, StartPosition, Then};
use levada_model::{ManualClock, Principal, ProcessorName, Record, Timestamp, TopicName};
use tokio::time::timeout;

use super::{create_topic, open_on};
use crate::service::ProcessorService;
use crate::types::ProcessorState;

pub(super) fn processor(name: &str) -> ProcessorName {
    ProcessorName::new(name).expect("a name")
}

/// A processor that runs between two topics.
pub(super) fn between(source: &str, sink: &str) -> Arc<ProcessorImage> {
    let [source, sink] = [source, sink].map(|name| TopicName::new(name).expect("a name"));
    let spec = ProcessorSpec {
        sources: vec![SourceSpec::new(source, StartPosition::Earliest)],
        timestamp: None,
        time_unit: None,
        steps: Vec::new(),
        operator: None,
        sink,
        keeps_null_keys: true,
        sink_format: None,
        on_error: OnError { attempts: 1, then: Then::Skip },
        guarantee: Guarantee::AtLeastOnce,
        commit_interval_ms: 1,
        sql: crate::SqlSpec::default(),
        document: "{}".to_owned(),
    };
    Arc::new(ProcessorImage {
        owner: Principal::anonymous(),
        version: 1,
        paused: false,
        paused_by_restore: false,
        spec: Arc::new(spec),
    })
}

/// The state of a processor after its start.
async fn state(service: &ProcessorService, name: &str) -> ProcessorState {
    service.processors.follow_image();
    let control = service.processors.control(&processor(name)).expect("it was started");
    timeout(Duration::from_secs(30), control.followed(control.notify(false))).await.expect("in time");
    control.state()
}

pub(super) fn end_of(engine: &Engine, topic: &str) -> u64 {
    let topic = TopicName::new(topic).expect("a name");
    engine.describe_topic(&Principal::anonymous(), &topic).expect("there").partitions[0].high_watermark.0
}

#[tokio::test]
async fn a_stored_cycle_does_not_run_and_other_processors_do() {
    let who = Principal::anonymous();
    let clock = Arc::new(ManualClock::at(Timestamp(1)));
    let disk = Arc::new(SimStorage::new(clock.clone()));
    let (engine, _) = open_on(disk.clone(), clock.clone());
    for topic in ["a", "b", "c"] {
        let name = TopicName::new(topic).expect("a name");
        create_topic(&engine, &name, 1).await;
        let record = ProduceRecord { record: Record::default(), ..ProduceRecord::default() };
        let request = ProduceRequest { records: vec![record], ..ProduceRequest::default() };
        engine.produce(&who, &name, request).await.expect("stored");
    }
    engine.close().await.expect("closed");
    drop(engine);
    let metadata =
        ReplicatedMetadata::load(&*disk, "data".as_ref(), false, ClusterOptions::default(), Box::new(|_| ()));
    metadata.expect("the metadata open").put_unchecked(|image| {
        let processors = [("there", between("a", "b")), ("back", between("b", "a")), ("out", between("a", "c"))];
        image.processors.extend(processors.map(|(name, image)| (processor(name), image)));
    });

    let (engine, service) = open_on(disk, clock);
    for name in ["there", "back"] {
        let ProcessorState::Failed { reason, .. } = state(&service, name).await else { panic!("{name} runs") };
        assert!(reason.contains("from a to b by processor there"), "{reason}");
        assert!(reason.contains("from b to a by processor back"), "{reason}");
    }
    assert_eq!(state(&service, "out").await, ProcessorState::Running);
    assert_eq!((end_of(&engine, "a"), end_of(&engine, "b")), (1, 1), "no record was copied");
    service.delete_processor(&who, &processor("back"), false).await.expect("deleted");
    let resumed = service.pause_processor(&who, &processor("there"), false).await.expect("there");
    assert_eq!(resumed.state, ProcessorState::Running);
    Wait::busy().until("it runs again", async || end_of(&engine, "b") == 2).await;
}
