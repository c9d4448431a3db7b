//! Readers of whole topics.

use std::future::Future;
use std::pin::pin;
use std::task::{Context, Waker};
use std::time::Duration;

use levada_metadata::StartPosition;
use levada_model::{PartitionIndex, Principal};
use levada_partition::Isolation;
use levada_reads::TopicStart;

use super::{create_topic, open, topic};
use crate::write::produce::{ProduceRecord, ProduceRequest};

#[tokio::test]
async fn a_reader_of_a_topic_waits_once_and_not_in_each_partition() {
    let engine = open();
    let who = Principal::anonymous();
    create_topic(&engine, &topic(), 50).await;
    let start = TopicStart::From(StartPosition::Earliest);
    let reader = engine.topic_reader(&who, &topic(), start, Isolation::ReadCommitted).await;
    let mut reader = reader.expect("a reader");
    let mut next = pin!(reader.next(1, 1, Duration::MAX));
    assert!(next.as_mut().poll(&mut Context::from_waker(Waker::noop())).is_pending());
    let found = engine.parts.context.catalog.get(&topic()).expect("it is there");
    assert_eq!(found.readers().count(), 1);
    assert!(found.state().partitions().all(|partition| partition.waiters().count() == 0));
    let record = ProduceRecord { partition: Some(PartitionIndex(37)), ..ProduceRecord::default() };
    let request = ProduceRequest { records: vec![record], ..ProduceRequest::default() };
    engine.produce(&who, &topic(), request).await.expect("stored");
    let parts = next.await.expect("a read");
    assert_eq!(parts.iter().map(|part| part.partition).collect::<Vec<_>>(), [PartitionIndex(37)]);
}
