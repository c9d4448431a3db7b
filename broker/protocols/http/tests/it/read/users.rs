//! Users who lose their access or reach a quota, and their streams: what the tests of long connections add to
//! [`Secured`].

use std::num::NonZeroU64;
use std::time::Duration;

use bytes::Bytes;
use futures_util::stream;
use http::Method;
use levada_access::{AccessChange, Grant, Pattern, Quota, Subject};
use levada_engine::{Engine, NewToken};
use levada_model::{Clock, CredentialId, Operation, Principal, ResourceKind, Timestamp};
use levada_node::NodeOptions;
use serde_json::{Value, json};
use tokio::sync::mpsc;
use tokio::time::timeout;

use crate::modules::put_transform;
use crate::raw::PATIENCE;
use crate::secured::Secured;

/// How long the token of a user is valid.
pub(crate) const LIFETIME_MS: i64 = 600_000;
/// The grants of a user, each about one name.
const GRANTS: [(ResourceKind, &str); 5] = [
    (ResourceKind::Topic, "t"),
    (ResourceKind::Topic, "other"),
    (ResourceKind::Group, "g"),
    (ResourceKind::Module, "m"),
    (ResourceKind::Processor, "p"),
];

/// A principal with one of its tokens.
pub(crate) struct User {
    pub(crate) name: Subject,
    pub(crate) id: CredentialId,
    pub(crate) token: String,
}

/// How a user loses the access to something.
#[derive(Clone, Copy, Debug)]
pub(crate) enum Loss {
    Expiry,
    Revocation,
    Grant(ResourceKind, &'static str),
}

/// The lines of a response, as they arrive.
pub(crate) struct Lines {
    response: reqwest::Response,
    read: Vec<u8>,
}

impl Loss {
    /// Each way to lose the topic `t`.
    pub(crate) const OF_TOPIC: [Self; 3] = [Self::Expiry, Self::Revocation, Self::Grant(ResourceKind::Topic, "t")];

    /// Asserts that a problem reports this loss.
    #[track_caller]
    pub(crate) fn assert_in(self, problem: &Value) {
        let (status, code, words) = match self {
            Self::Expiry => (401, "unauthenticated", "has expired".to_owned()),
            Self::Revocation => (401, "unauthenticated", "was revoked".to_owned()),
            Self::Grant(kind, name) => (403, "denied", kind.with_name(name)),
        };
        assert_eq!((&problem["status"], &problem["code"]), (&json!(status), &json!(code)), "{self:?}: {problem}");
        assert!(problem["detail"].as_str().is_some_and(|detail| detail.contains(&words)), "{self:?}: {problem}");
    }
}

impl Secured {
    /// A node with the topics `t` and `other`, and the filter `m`, which takes a second for each record.
    pub(crate) async fn with_topics(change: fn(&mut NodeOptions)) -> Self {
        let node = Self::start(|options| {
            options.engine.group_initial_rebalance_delay = Duration::ZERO;
            change(options);
        });
        let node = node.await;
        node.topic("t").await;
        node.topic("other").await;
        put_transform(&node, "m", json!({ "us_a_record": 1_000_000 })).await;
        node
    }

    /// A new token of a principal, which gets all [`GRANTS`] and has no quota.
    pub(crate) async fn user(&self, name: &str) -> User {
        let user = new_token(self.engine(), name, Some(LIFETIME_MS.cast_unsigned())).await;
        let grants = GRANTS.map(|(kind, name)| AccessChange::Grant(user.name.clone(), all_of(kind, name)));
        self.change(grants.into()).await;
        user
    }

    /// A ticket for the topic `t`, in the place of the user's token.
    pub(crate) async fn ticket(&self, user: &User, lifetime_ms: u64) -> User {
        let body = json!({ "topics": ["t"], "lifetime_ms": lifetime_ms });
        let answer = self.send(self.request_as(&user.token, Method::POST, "/v1/tickets").json(&body)).await;
        let token = answer.expect(201).json()["ticket"].as_str().expect("a ticket").to_owned();
        User { name: user.name.clone(), id: user.id, token }
    }

    pub(crate) async fn lose(&self, user: &User, loss: Loss) {
        match loss {
            Loss::Expiry => self.pass_time_of_day(LIFETIME_MS).await,
            Loss::Revocation => self.change(vec![AccessChange::RevokeCredential(user.id)]).await,
            Loss::Grant(kind, name) => {
                self.change(vec![AccessChange::Revoke(user.name.clone(), all_of(kind, name))]).await;
            }
        }
    }

    /// Moves only the time of day, so that no member of a group times out and no balance grows.
    pub(crate) async fn pass_time_of_day(&self, ms: i64) {
        self.clock.set(Timestamp(self.clock.now().0 + ms));
        self.engine().run_maintenance().await;
    }

    /// A limit of 0 removes the quota.
    pub(crate) async fn set_quota(&self, user: &User, quota: Quota, limit: u64) {
        self.change(vec![AccessChange::SetQuota(user.name.clone(), quota, NonZeroU64::new(limit))]).await;
    }

    /// Gives the user a quota of 1000 a second, and uses it up for the next second.
    pub(crate) async fn use_up(&self, user: &User, quota: Quota) {
        self.set_quota(user, quota, 1000).await;
        self.engine().meter(&Principal::named(user.name.as_str())).charge(quota, 2000);
    }

    async fn change(&self, changes: Vec<AccessChange>) {
        self.engine().change_access(&Principal::operator(), changes).await.expect("valid changes");
    }

    /// Stores one record with a text of this length.
    pub(crate) async fn store(&self, topic: &str, bytes: usize) {
        let request = self.request(Method::POST, &format!("/v1/topics/{topic}/raw"));
        self.send(request.body("x".repeat(bytes))).await.expect(200);
    }

    /// The number of records in the topic `t`.
    pub(crate) async fn count(&self) -> Value {
        self.get("/v1/topics/t/partitions/0/records").await.expect(200).json()["high_watermark"].clone()
    }

    /// Joins the group `g` over HTTP. Returns the path of a read after all records, when the member has its partition.
    pub(crate) async fn join(&self, user: &User) -> String {
        let join = self.request_as(&user.token, Method::POST, "/v1/groups/g/members").json(&json!({ "topics": ["t"] }));
        let joined = self.send(join).await.json();
        let path = format!("/v1/groups/g/members/{}/records", joined["member_id"].as_str().expect("an id"));
        loop {
            let read = self.get_as(&user.token, &format!("{path}?wait_ms=10")).await.expect(200).json();
            if read["state"] == "stable" {
                return format!("{path}?cursor={}", read["cursor"].as_str().expect("a cursor"));
            }
        }
    }

    /// Opens an event stream.
    pub(crate) async fn events(&self, request: reqwest::RequestBuilder) -> Lines {
        self.lines(request.header("accept", "text/event-stream")).await
    }

    /// Begins an upload of NDJSON to the topic `t` with this text.
    pub(crate) async fn upload(&self, user: &User, first: &str) -> (mpsc::UnboundedSender<String>, Lines) {
        let (sender, mut pieces) = mpsc::unbounded_channel();
        sender.send(first.to_owned()).expect("it is open");
        let pieces =
            stream::poll_fn(move |cx| pieces.poll_recv(cx).map(|piece| piece.map(Bytes::from).map(Ok::<_, !>)));
        let request = self.request_as(&user.token, Method::POST, "/v1/topics/t/records");
        let request = request.header("content-type", "application/x-ndjson").body(reqwest::Body::wrap_stream(pieces));
        (sender, self.lines(request).await)
    }

    async fn lines(&self, request: reqwest::RequestBuilder) -> Lines {
        let response = timeout(PATIENCE, self.stream(request)).await.expect("a response in time");
        assert_eq!(response.status(), 200);
        Lines { response, read: Vec::new() }
    }
}

impl Lines {
    /// The next line of NDJSON; none at the end.
    pub(crate) async fn json(&mut self) -> Option<Value> {
        Some(serde_json::from_str(&self.until("\n").await?).expect("a line of JSON"))
    }

    /// The name, the data and the id of the next event; none at the end.
    pub(crate) async fn event(&mut self) -> Option<(String, Value, String)> {
        loop {
            let block = self.until("\n\n").await?;
            let [name, data, id] =
                ["event: ", "data: ", "id: "].map(|field| block.lines().find_map(|line| line.strip_prefix(field)));
            if let Some(data) = data {
                let data = serde_json::from_str(data).expect("JSON");
                return Some((name.unwrap_or("message").to_owned(), data, id.unwrap_or_default().to_owned()));
            }
        }
    }

    /// The data and the id of the next event that is not a heartbeat, which must have this name.
    pub(crate) async fn expect(&mut self, expected: &str) -> (Value, String) {
        let next = async {
            loop {
                let (name, data, id) = self.event().await.expect("the stream continues");
                if name != "heartbeat" {
                    assert_eq!(name, expected, "{data}");
                    return (data, id);
                }
            }
        };
        timeout(PATIENCE, next).await.expect("an event in time")
    }

    /// Asserts that the stream ends with the problem of this loss.
    pub(crate) async fn expect_end(&mut self, loss: Loss) {
        loss.assert_in(&self.expect("problem").await.0);
        assert_eq!(self.event().await, None, "{loss:?}");
    }

    async fn until(&mut self, end: &str) -> Option<String> {
        loop {
            if let Some(at) = self.read.windows(end.len()).position(|bytes| bytes == end.as_bytes()) {
                return Some(String::from_utf8(self.read.drain(..at + end.len()).collect()).expect("UTF-8"));
            }
            let piece = timeout(PATIENCE, self.response.chunk()).await.expect("something in time");
            self.read.extend_from_slice(&piece.expect("a whole body")?);
        }
    }
}

/// Creates a token. The first one turns the login on.
pub(crate) async fn new_token(engine: &Engine, name: &str, lifetime_ms: Option<u64>) -> User {
    let name = Subject::new(name).expect("a name");
    let new = NewToken { principal: name.clone(), lifetime_ms, description: String::new(), groups: None };
    let (info, secret) = engine.create_token(&Principal::operator(), new).await.expect("a token");
    User { name, id: info.id, token: secret.expose().to_owned() }
}

/// A body of JSON that this kind of produce stores in the topic `t`.
pub(crate) fn body_for(path: &str) -> &'static str {
    if path.ends_with("execute") { r#"{"records":[{"topic":"t","value":1}]}"# } else { r#"{"records":[{"value":1}]}"# }
}

/// Asserts that a problem asks for this wait because of this quota.
#[track_caller]
pub(crate) fn assert_exceeds(problem: &Value, quota: Quota, wait_ms: std::ops::RangeInclusive<u64>) {
    let found = (&problem["status"], &problem["code"], &problem["effect"], &problem["limit"]);
    assert_eq!(found, (&json!(429), &json!("quota-exceeded"), &json!("none"), &json!(quota.as_str())), "{problem}");
    assert!(problem["retry_after_ms"].as_u64().is_some_and(|wait| wait_ms.contains(&wait)), "{problem}");
}

fn all_of(kind: ResourceKind, name: &str) -> Grant {
    Grant::new(kind, Pattern::Literal, name, &Operation::ALL)
}
