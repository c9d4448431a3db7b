//! Groups that start at `latest` miss no record after that position.

use http::Method;
use serde_json::{Value, json};

use super::member::{Member, places, store_in};
use crate::harness::Harness;

async fn start(partitions: u32) -> Harness {
    let harness = Harness::start(|options| options.engine.group_initial_rebalance_delay = Default::default()).await;
    harness.json(Method::POST, "/v1/topics", &json!({ "name": "t", "partitions": partitions })).await.expect(201);
    harness
}

async fn join(harness: &Harness) -> Member<'_> {
    Member::join_as(harness, "g", json!({ "topics": ["t"], "start": "latest" })).await
}

/// Fetches until this number of records has arrived.
async fn take(member: &mut Member<'_>, count: usize) -> Vec<(u64, u64)> {
    let mut records: Vec<Value> = Vec::new();
    while records.len() < count {
        records.extend(member.fetch("wait_ms=1000").await);
    }
    let mut places = places(&records);
    places.sort_unstable();
    places
}

#[tokio::test]
async fn a_member_gets_the_records_of_added_partitions() {
    let harness = start(1).await;
    store_in(&harness, "t", 0, 2).await;
    let mut member = join(&harness).await;
    member.until(|member| member.assignment() == [0]).await;
    for partitions in 2..=6 {
        harness.json(Method::PATCH, "/v1/topics/t", &json!({ "partitions": partitions })).await.expect(200);
        store_in(&harness, "t", partitions - 1, 1).await;
    }
    store_in(&harness, "t", 0, 1).await;
    assert_eq!(take(&mut member, 6).await, [(0, 2), (1, 0), (2, 0), (3, 0), (4, 0), (5, 0)]);
}

#[tokio::test]
async fn records_stored_while_a_second_member_joins_are_delivered_once() {
    let harness = start(2).await;
    let mut one = join(&harness).await;
    one.until(|member| member.assignment() == [0, 1]).await;
    let mut two = join(&harness).await;
    store_in(&harness, "t", 0, 10).await;
    store_in(&harness, "t", 1, 10).await;
    // The rebalance is over too, so that a partition's new owner has had the chance to read it again.
    let mut seen = Vec::new();
    while seen.len() < 20 || [&one, &two].iter().any(|member| member.assignment().len() != 1) {
        for member in [&mut one, &mut two] {
            seen.extend(places(&member.fetch("wait_ms=50").await));
            member.commit().await.expect(200);
        }
    }
    for member in [&mut one, &mut two] {
        seen.extend(places(&member.fetch("wait_ms=0").await));
    }
    seen.sort_unstable();
    assert_eq!(seen, (0..2).flat_map(|partition| (0..10).map(move |offset| (partition, offset))).collect::<Vec<_>>());
}

#[tokio::test]
async fn a_record_stored_right_after_the_join_is_delivered() {
    let harness = start(1).await;
    store_in(&harness, "t", 0, 2).await;
    let mut member = join(&harness).await;
    store_in(&harness, "t", 0, 1).await;
    assert_eq!(take(&mut member, 1).await, [(0, 2)]);
    let group = harness.get("/v1/groups/g").await.expect(200).json();
    assert_eq!((&group["offsets"][0]["committed"], &group["offsets"][0]["lag"]), (&json!(2), &json!(1)), "{group}");
}

#[tokio::test]
async fn uncommitted_records_are_delivered_to_the_next_member() {
    let harness = start(1).await;
    let mut one = join(&harness).await;
    store_in(&harness, "t", 0, 3).await;
    take(&mut one, 3).await;
    one.leave().await.expect(204);
    let mut two = join(&harness).await;
    assert_eq!(take(&mut two, 3).await, [(0, 0), (0, 1), (0, 2)]);
}
