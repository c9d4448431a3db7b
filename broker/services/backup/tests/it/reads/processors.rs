//! Processors read cold records, wait while the store is down, and do not make other processors wait.

use levada_engine::StartPosition;
use levada_harness::{all, create, eventually, me, name, pass, produce, to};
use levada_model::{ProcessorName, limits};
use levada_object_store::Faults;
use levada_processors::{Guarantee, OnError, ProcessorSpec, ProcessorState, SourceSpec, SqlSpec, Then};
use tokio::time::Instant;

use super::{SECOND, cool, set_latency, settings, value};
use crate::support::{Node, on_site};

/// Starts a processor that copies a topic to `sink`, which is also its name.
async fn copy(node: &Node, source: &str, sink: &str) -> ProcessorName {
    create(node, sink, 1, &[]).await;
    let spec = ProcessorSpec {
        sources: vec![SourceSpec::new(name(source), StartPosition::Earliest)],
        timestamp: None,
        time_unit: None,
        steps: Vec::new(),
        operator: None,
        sink: name(sink),
        keeps_null_keys: true,
        sink_format: None,
        on_error: OnError { attempts: 1, then: Then::Skip },
        guarantee: Guarantee::ExactlyOnce,
        commit_interval_ms: 100,
        sql: SqlSpec::default(),
        document: "{}".to_owned(),
    };
    let processor = ProcessorName::new(sink).expect("a processor's name");
    node.processors.put_processor(&me(), &processor, spec).await.expect("the processor is taken");
    processor
}

#[test]
fn processors_wait_for_a_hung_store_without_their_permits_and_then_process_each_record_once() {
    let partitions = limits::PROCESSOR_BATCHES_EACH_MAX as u32;
    let sinks = (0..limits::PROCESSOR_BATCHES_AT_ONCE_MAX as u32 / partitions).map(|number| format!("out{number}"));
    on_site(1, async |site| {
        let node = site.node(1);
        let count = u64::from(partitions) * 7;
        create(&node, "t", partitions, &settings()).await;
        for number in 0..count {
            produce(&node, "t", vec![to(number as u32 % partitions, &value(number))]).await;
        }
        cool(&site, 0..partitions, 7).await;
        set_latency(&site, 60 * SECOND);
        let mut processors = Vec::new();
        for sink in sinks {
            processors.push(copy(&node, "t", &sink).await);
        }
        pass(SECOND).await;

        create(&node, "hot", 1, &[]).await;
        produce(&node, "hot", vec![to(0, "a")]).await;
        let began = Instant::now();
        copy(&node, "hot", "hot-out").await;
        eventually("the hot record is copied", async || all(&node, "hot-out", 0, 0).await.len() == 1).await;
        assert!(began.elapsed() < 2 * SECOND, "{:?}", began.elapsed());

        pass(15 * SECOND).await;
        let info = node.processors.processor(&me(), &processors[0]).await.expect("a processor");
        assert_eq!(info.state, ProcessorState::Running);
        for task in info.tasks {
            assert_eq!((task.position, task.lag, task.lost), (0, 7, 0));
            assert!(task.waiting.expect("it says why").reason.contains("the object store has not answered"));
        }
        site.bucket.set_faults(Faults::default());
        for sink in processors.iter().map(ProcessorName::as_str) {
            eventually("all is copied", async || all(&node, sink, 0, 0).await.len() as u64 >= count).await;
            let mut copied: Vec<_> = all(&node, sink, 0, 0).await.into_iter().map(|(_, value)| value).collect();
            copied.sort_unstable();
            assert_eq!(copied, (0..count).map(value).collect::<Vec<_>>());
        }
    });
}
