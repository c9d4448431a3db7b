//! A member of a group that uses a new connection for each request.

use std::collections::BTreeMap;
use std::sync::Mutex;

use http::Method;
use serde_json::{Value, json};

use crate::harness::{Answer, Harness};

/// A member, and the cursor of its last response.
#[derive(Clone)]
pub(crate) struct Member<'h> {
    pub(crate) harness: &'h Harness,
    pub(crate) group: String,
    pub(crate) id: String,
    pub(crate) cursor: String,
    /// The member's last response, without the records.
    pub(crate) last: Value,
}

impl<'h> Member<'h> {
    /// Joins with all defaults.
    pub(crate) async fn join(harness: &'h Harness, group: &str, topics: &[&str]) -> Self {
        Self::join_as(harness, group, json!({ "topics": topics })).await
    }

    /// Joins with this body.
    pub(crate) async fn join_as(harness: &'h Harness, group: &str, join: Value) -> Self {
        let path = format!("/v1/groups/{group}/members");
        let request = harness.request(Method::POST, &path).header("connection", "close").json(&join);
        let answer = harness.send(request).await.expect(201);
        let joined = answer.json();
        let id = joined["member_id"].as_str().expect("an id").to_owned();
        assert_eq!(answer.header("location"), format!("{path}/{id}"));
        assert_eq!(joined["cursor"], "");
        Self { harness, group: group.to_owned(), id, cursor: String::new(), last: joined }
    }

    fn request(&self, method: Method, call: &str) -> reqwest::RequestBuilder {
        let path = format!("/v1/groups/{}/members/{}{call}", self.group, self.id);
        self.harness.request(method, &path).header("connection", "close")
    }

    /// Fetches from its cursor and returns the response; `query` has further parameters.
    pub(crate) async fn try_fetch(&self, query: &str) -> Answer {
        let call = format!("/records?cursor={}&{query}", self.cursor);
        self.harness.send(self.request(Method::GET, &call)).await
    }

    /// Fetches successfully, moves the cursor, and returns the records.
    pub(crate) async fn fetch(&mut self, query: &str) -> Vec<Value> {
        let mut answer = self.try_fetch(query).await.expect(200).json();
        self.cursor = answer["cursor"].as_str().expect("a cursor").to_owned();
        let Value::Array(records) = answer["records"].take() else { panic!("{answer}") };
        self.last = answer;
        records
    }

    pub(crate) async fn heartbeat(&self) -> Answer {
        self.harness.send(self.request(Method::POST, "/heartbeat")).await
    }

    /// Commits everything up to its cursor.
    pub(crate) async fn commit(&self) -> Answer {
        self.commit_as(json!({ "cursor": self.cursor })).await
    }

    pub(crate) async fn commit_as(&self, commit: Value) -> Answer {
        self.harness.send(self.request(Method::POST, "/commit").json(&commit)).await
    }

    pub(crate) async fn reject(&self, reject: Value) -> Answer {
        self.harness.send(self.request(Method::POST, "/reject").json(&reject)).await
    }

    pub(crate) async fn leave(&self) -> Answer {
        self.harness.send(self.request(Method::DELETE, "")).await
    }

    /// The member's state in the last response.
    pub(crate) fn state(&self) -> &str {
        self.last["state"].as_str().expect("a state")
    }

    /// The partitions that it keeps, from the last response.
    pub(crate) fn assignment(&self) -> Vec<u64> {
        partitions(&self.last["assignment"])
    }

    /// The partitions that it has to give up, from the last response.
    pub(crate) fn revoked(&self) -> Vec<u64> {
        partitions(&self.last["revoked"])
    }

    /// Fetches until the condition is true.
    pub(crate) async fn until(&mut self, is_reached: impl Fn(&Self) -> bool) -> Vec<Value> {
        let mut records = Vec::new();
        while !is_reached(self) {
            records.extend(self.fetch("wait_ms=50").await);
        }
        records
    }
}

/// The numbers of the partitions in a list.
pub(crate) fn partitions(list: &Value) -> Vec<u64> {
    list.as_array().expect("a list").iter().map(|one| one["partition"].as_u64().expect("a number")).collect()
}

/// The partition and offset of each record.
pub(crate) fn places(records: &[Value]) -> Vec<(u64, u64)> {
    records.iter().map(|record| (number_field(record, "partition"), number_field(record, "offset"))).collect()
}

fn number_field(record: &Value, name: &str) -> u64 {
    record[name].as_u64().expect("a number")
}

/// The records that the members of a group have read, each with a count.
#[derive(Default)]
pub(crate) struct ReadCounts(Mutex<BTreeMap<(u64, u64), usize>>);

impl ReadCounts {
    pub(crate) fn take(&self, records: &[Value]) {
        let mut seen = self.0.lock().expect("no panic");
        places(records).into_iter().for_each(|place| *seen.entry(place).or_default() += 1);
    }

    /// Number of different records.
    pub(crate) fn count(&self) -> usize {
        self.0.lock().expect("no panic").len()
    }

    /// Records that were read several times.
    pub(crate) fn doubled(&self) -> Vec<(u64, u64)> {
        let seen = self.0.lock().expect("no panic");
        seen.iter().filter(|(_, count)| **count > 1).map(|(place, _)| *place).collect()
    }

    /// All, in order.
    pub(crate) fn places(&self) -> Vec<(u64, u64)> {
        self.0.lock().expect("no panic").keys().copied().collect()
    }
}

/// Lets all members work at the same time (fetch, record, commit, repeat) until each has its partitions and all
/// partitions are assigned.
pub(crate) async fn settle(members: &mut [Member<'_>], partitions: usize, seen: &ReadCounts) {
    loop {
        work(members, seen).await;
        let shared: usize = members.iter().map(|member| member.assignment().len()).sum();
        let is_settled = members.iter().all(|member| matches!(member.state(), "stable" | "idle"));
        let same = members.iter().all(|member| member.last["generation"] == members[0].last["generation"]);
        if is_settled && same && shared == partitions {
            return;
        }
    }
}

/// One step of every member, at the same time.
pub(crate) async fn work(members: &mut [Member<'_>], seen: &ReadCounts) {
    let polls = members.iter_mut().map(|member| poll_member(member, seen));
    futures_util::future::join_all(polls).await;
}

async fn poll_member(member: &mut Member<'_>, seen: &ReadCounts) {
    let records = member.fetch("wait_ms=50&max_records=7").await;
    seen.take(&records);
    if !records.is_empty() {
        let committed = member.commit().await.expect(200).json();
        assert_eq!(committed["refused"], json!([]));
    }
}

/// Stores records in a topic, with keys that spread them over its partitions.
pub(crate) async fn store(harness: &Harness, topic: &str, count: usize) {
    let records: Vec<_> = (0..count).map(|n| json!({ "key": format!("k{n}"), "value": n })).collect();
    harness
        .json(Method::POST, &format!("/v1/topics/{topic}/records"), &json!({ "records": records }))
        .await
        .expect(200);
}

/// Stores records in one partition.
pub(crate) async fn store_in(harness: &Harness, topic: &str, partition: u32, count: usize) {
    let records: Vec<_> = (0..count).map(|n| json!({ "value": n, "partition": partition })).collect();
    harness
        .json(Method::POST, &format!("/v1/topics/{topic}/records"), &json!({ "records": records }))
        .await
        .expect(200);
}
