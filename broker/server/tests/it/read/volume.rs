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
