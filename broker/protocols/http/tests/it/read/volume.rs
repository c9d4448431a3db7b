//! The volume of a topic over time.

use serde_json::json;

use crate::harness::Harness;
use crate::produce::{produce, topic};

#[tokio::test]
async fn buckets_count_the_offsets_between_the_positions_of_their_times() {
    let harness = Harness::start(|_| {}).await;
    topic(&harness, "t", 3, json!({})).await;
    // The record of the time 1001 is late.
    let records = [(0, 1000), (0, 1009), (0, 1010), (0, 1035), (0, 1001), (1, 1005), (1, 1040)]
        .map(|(partition, time)| json!({ "value": 1, "partition": partition, "timestamp": time }));
    produce(&harness, "t", json!({ "records": records }).to_string()).await.expect(200);
    for (query, from, bucket_ms, counts) in [
        ("to=1040&buckets=4", 1000, 10, json!([3, 1, 0, 2])),
        ("from=1006&to=1041&buckets=2", 1006, 18, json!([2, 3])),
        ("from=1008&to=1011", 1008, 1, json!([0, 1, 1])),
        ("to=500", 499, 1, json!([0])),
        ("from=9000000000000000", 9_000_000_000_000_000_u64, 1, json!([])),
    ] {
        let volume = harness.get(&format!("/v1/topics/t/volume?{query}")).await.expect(200).json();
        let found = json!([volume["from"], volume["bucket_ms"], volume["counts"]]);
        assert_eq!(found, json!([from, bucket_ms, counts]), "{query}");
    }
    let all = harness.get("/v1/topics/t/volume?buckets=5000").await.expect(200).json();
    assert_eq!((&all["counts"][0], all["counts"].as_array().map(Vec::len)), (&json!(7), Some(1_000)));
}

#[tokio::test]
async fn a_compressed_batch_is_read_once_for_all_its_buckets() {
    let harness = Harness::start(|_| {}).await;
    topic(&harness, "t", 1, json!({ "compression.type": "zstd" })).await;
    let records: Vec<_> = (0..2_000).map(|time| json!({ "value": "x".repeat(100), "timestamp": time })).collect();
    produce(&harness, "t", json!({ "records": records }).to_string()).await.expect(200);
    let volume = harness.get("/v1/topics/t/volume?to=2000&buckets=1000").await.expect(200).json();
    assert_eq!(volume["counts"], json!(vec![2; 1_000]));
    assert_eq!(harness.metric("levada_read_bytes_total").await, harness.metric("levada_appended_bytes_total").await);
}

#[tokio::test]
async fn counts_agree_with_the_offsets_of_times_for_batches_of_any_size_and_order() {
    let harness = Harness::start(|_| {}).await;
    topic(&harness, "t", 2, json!({ "durability": "page-cache" })).await;
    let mut index = 0;
    for size in [1, 40, 1, 1, 300, 7, 120, 2] {
        let records = (index..index + size).map(|index| {
            let time = 3 * index + index * 7_919 % 41 + 500 * (index / 200);
            json!({ "value": "x".repeat(300), "timestamp": time, "partition": u64::from(index % 5 == 0) })
        });
        produce(&harness, "t", json!({ "records": records.collect::<Vec<_>>() }).to_string()).await.expect(200);
        index += size;
    }
    let mut positions = Vec::new();
    for time in (50..=2_350).step_by(46) {
        let found = harness.get(&format!("/v1/topics/t/offsets?time={time}")).await.expect(200).json();
        positions
            .push([0, 1].map(|at| found["offsets"][at]["offset"].as_u64().expect("an offset")).iter().sum::<u64>());
    }
    let counts: Vec<_> = positions.windows(2).map(|pair| pair[1] - pair[0]).collect();
    let volume = harness.get("/v1/topics/t/volume?from=50&to=2350&buckets=50").await.expect(200).json();
    assert_eq!(volume["counts"], json!(counts));
}
