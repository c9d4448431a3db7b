//! Many members at once.

use std::sync::Arc;
use std::time::Duration;

use http::Method;
use levada_soak::quick_or_full;
use serde_json::{Value, json};
use tokio::task::JoinSet;

use crate::harness::Harness;

const AT_ONCE: usize = 50;

/// Joins, and reads until it has all its partitions. Returns them.
async fn member(harness: &Harness) -> Vec<u64> {
    // A member that is done sends nothing more, and must stay until the last one is done.
    let join = json!({ "topics": ["t"], "session_timeout_ms": 1_800_000, "max_poll_interval_ms": 1_800_000 });
    let joined = harness.json(Method::POST, "/v1/groups/crowd/members", &join).await.expect(201).json();
    let path = format!("/v1/groups/crowd/members/{}/records", joined["member_id"].as_str().expect("an id"));
    let mut cursor = String::new();
    loop {
        let answer = harness.get(&format!("{path}?wait_ms=1000&cursor={cursor}")).await.expect(200).json();
        cursor = answer["cursor"].as_str().expect("a cursor").to_owned();
        let is_settled =
            answer["state"] == "stable" && answer["assignment"].as_array().is_some_and(|held| held.len() == 1);
        if is_settled {
            return super::member::partitions(&answer["assignment"]);
        }
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn many_members_that_join_at_once_are_all_assigned() {
    // On a busy machine, a client that opens all connections at once is slow to use the first.
    let harness = Arc::new(Harness::start(|options| options.server.header_timeout = Duration::from_hours(1)).await);
    let count: usize = quick_or_full(200, 1_000);
    let topic = json!({ "name": "t", "partitions": count });
    harness.json(Method::POST, "/v1/topics", &topic).await.expect(201);
    let mut members = JoinSet::new();
    for _ in 0..count {
        let harness = Arc::clone(&harness);
        members.spawn(async move { member(&harness).await });
    }
    let mut held: Vec<u64> = members.join_all().await.concat();
    held.sort_unstable();
    assert!(held.iter().copied().eq(0..count as u64), "each partition has one owner: {held:?}");
    let group = harness.get("/v1/groups/crowd").await.expect(200).json();
    assert_eq!((&group["state"], group["members"].as_array().map(Vec::len)), (&json!("stable"), Some(count)));
}

#[tokio::test]
async fn groups_are_listed_page_by_page_by_name() {
    let harness = Harness::start(|_| {}).await;
    harness.topic("t").await;
    for n in 0..AT_ONCE {
        let join = json!({ "topics": ["t"] });
        harness.json(Method::POST, &format!("/v1/groups/g{n:02}/members"), &join).await.expect(201);
    }
    let mut names = Vec::new();
    let mut cursor = String::new();
    loop {
        let page = harness.get(&format!("/v1/groups?limit=7{cursor}")).await.expect(200).json();
        let groups = page["groups"].as_array().expect("groups");
        assert!(groups.iter().all(|group| group["members"] == 1 && group["state"] != "empty"));
        names.extend(groups.iter().map(|group| group["group"].as_str().expect("a name").to_owned()));
        match &page["next_cursor"] {
            Value::String(next) => cursor = format!("&cursor={next}"),
            _ => break,
        }
    }
    assert!(names.is_sorted() && names.len() == AT_ONCE, "{names:?}");
}
