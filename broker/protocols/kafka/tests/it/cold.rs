//! Fetch and ListOffsets for records that only the store has.

use levada_engine::EngineStore;
use levada_harness::Wait;
use levada_kafka::ErrorCode;
use levada_log::NewBatch;
use levada_object_store::SimStore;
use serde_json::json;

use crate::harness::{Broker, LONG, START};
use crate::records::{batch, batch_with, fetch, fetch_request, list_offset, outline, store};

thread_local! {
    static BUCKET: SimStore = SimStore::new(1);
}

#[tokio::test]
async fn cold_records_are_fetched_and_found_and_a_missing_object_is_a_storage_error() {
    let broker = Broker::start_with(|options| {
        options.store = Some(EngineStore { root: BUCKET.with(|bucket| bucket.root_with_cache(0)), has_url: true });
    });
    let broker = broker.await;
    broker.create_topic_with("t", 1, json!({ "local.retention.ms": 1_000 })).await;
    let mut client = broker.client().await;
    store(&mut client, 0, batch_with(NewBatch::default(), &[("a", START.0), ("b", START.0 + 5), ("c", START.0)])).await;
    broker.clock.advance(2_000);
    let wait = Wait::within(LONG);
    while list_offset(&mut client, -4, 0).await != (3, -1) {
        broker.engine.run_maintenance().await;
        broker.engine.run_uploads().await;
        wait.pause("the records have left the disk").await;
    }
    store(&mut client, 0, batch(&["d"])).await;
    for (time, offset) in [(-1, 4), (-2, 0), (-3, 1), (-5, 2), (-6, 3), (START.0 + 1, 1)] {
        assert_eq!(list_offset(&mut client, time, 0).await.0, offset, "{time}");
    }
    let request = |offset| levada_kafka::messages::fetch::Request { min_bytes: 1, ..fetch_request(&[offset]) };
    let cold = fetch(&mut client, &request(0)).await.remove(0);
    assert_eq!((outline(&cold).as_str(), cold.log_start_offset), ("0-2", 0));

    BUCKET.with(|bucket| {
        bucket.paths().iter().filter(|path| path.ends_with(".batches")).for_each(|path| bucket.remove(path))
    });
    assert_eq!(fetch(&mut client, &request(1)).await[0].error_code, ErrorCode::KAFKA_STORAGE_ERROR);
    assert_eq!(outline(&fetch(&mut client, &request(3)).await[0]), "3-3");
}
