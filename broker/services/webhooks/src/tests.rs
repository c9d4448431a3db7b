//! Whole engines with webhooks, in simulated time and with an endpoint in memory. Only `client` has sockets, on
//! loopback.

mod bad_records;
mod calls;
mod client;
mod cluster;
mod failures;
mod ids;
mod replies;
mod requests;
mod waits;

use std::cell::RefCell;
use std::collections::BTreeSet;
use std::ops::Deref;
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use futures_util::future::BoxFuture;
use levada_api::{Queue, Webhook, WebhookFailure};
use levada_engine::{Engine, EngineOptions, GroupStart, OpenError, PutQueue, Service, StartPosition};
use levada_fake_host::HostHandle;
use levada_harness::{ClusterOf, OpenNode, Wait, create, fetch, me, name, pass, produce, record, set, try_all};
use levada_model::{GroupName, Principal};
use parking_lot::Mutex;
use reqwest::StatusCode;
use reqwest::header::{HeaderMap, HeaderValue};
use serde_json::{Value, json};
use tokio::time::{Instant, timeout};

use crate::client::{Endpoint, EndpointOptions, PostResult};
use crate::{AllowedAddresses, WebhookError, WebhookService};

const URL: &str = "https://a.example/token-in-path";
const SECRET: &str = "whsec_AAECAwQFBgcICQoLDA0ODxAREhMUFRYX";
const SECOND: Duration = Duration::from_secs(1);

thread_local! {
    /// All nodes of a simulation run on its thread.
    static RECEIVER: RefCell<Receiver> = RefCell::default();
}

#[derive(Clone)]
struct Node {
    webhooks: Arc<WebhookService>,
    engine: Engine,
    host: HostHandle,
}

/// The server behind all URLs.
#[derive(Clone, Default)]
struct Receiver(Arc<Mutex<ReceiverState>>);

/// How long the receiver takes for a request, and its reply.
type Rule = Box<dyn FnMut(&Post) -> (Duration, PostResult) + Send>;

#[derive(Default)]
struct ReceiverState {
    posts: Vec<Post>,
    /// The rule for responses. Without one, the receiver returns 200 at once.
    rule: Option<Rule>,
    open: usize,
    open_max: usize,
}

#[derive(Clone, Debug)]
struct Post {
    at: Instant,
    url: String,
    headers: HeaderMap,
    body: String,
}

struct FakeEndpoint(Receiver, EndpointOptions);

impl OpenNode for Node {
    fn open(mut options: EngineOptions) -> Result<Self, OpenError> {
        let host = HostHandle::simulated();
        options.modules = Some(Arc::new(host.clone()));
        let (engine, webhooks) = Engine::open_with_all(options, |engine| {
            let allowed = AllowedAddresses {
                without_replies: ["a.example", "b.example"].map(|entry| entry.parse().expect("a name")).into(),
                with_replies: ["a.example", "r.example"].map(|entry| entry.parse().expect("a name")).into(),
            };
            let webhooks = Arc::new(WebhookService::with_endpoints(engine, allowed, |options| {
                Ok(Box::new(FakeEndpoint(RECEIVER.with_borrow(Receiver::clone), options)))
            }));
            (vec![webhooks.clone() as Arc<dyn Service>], webhooks)
        })?;
        Ok(Self { webhooks, engine, host })
    }
}

impl Deref for Node {
    type Target = Engine;

    fn deref(&self) -> &Engine {
        &self.engine
    }
}

impl Node {
    /// Creates a queue of the topic `in`.
    async fn add_queue(&self, queue: &GroupName, config: &[(&str, Value)]) {
        self.add_queue_of("in", queue, config).await;
    }

    async fn add_queue_of(&self, topic: &str, queue: &GroupName, config: &[(&str, Value)]) {
        let new = PutQueue { topic: name(topic), config: set(config), start: GroupStart::Earliest };
        self.put_queue(&me(), queue, new).await.expect("the queue is created");
    }

    async fn put(&self, fields: Value) -> Webhook {
        self.try_put(&me(), &jobs(), fields).await.expect("the webhook is stored").0
    }

    /// The document has [`URL`] unless `fields` has another one.
    async fn try_put(
        &self,
        who: &Principal,
        queue: &GroupName,
        fields: Value,
    ) -> Result<(Webhook, bool), WebhookError> {
        let mut document = json!({ "url": URL });
        document.as_object_mut().expect("an object").extend(fields.as_object().expect("an object").clone());
        self.webhooks.put_webhook(who, queue, serde_json::from_str(&document.to_string()).expect("a document")).await
    }

    async fn add(&self, values: &[&str]) {
        produce(self, "in", values.iter().map(|value| record("", value)).collect()).await;
    }

    async fn queue(&self) -> Queue {
        self.describe_queue(&Principal::operator(), &jobs()).await.expect("the queue exists")
    }

    async fn waiting(&self) -> String {
        self.queue().await.waiting.unwrap_or_default()
    }

    async fn last_error(&self) -> Option<WebhookFailure> {
        self.webhooks.webhook(&Principal::operator(), &jobs()).await.expect("the webhook exists").last_error
    }

    async fn until_finished(&self) {
        until("all records are finished", async || {
            self.describe_queue(&Principal::operator(), &jobs()).await.is_ok_and(|queue| queue.lag == 0)
        })
        .await;
    }

    /// The header `error` of the first dead letter.
    async fn dead_letter_error(&self) -> String {
        let letters = fetch(self, "in.dead-letter", 0, StartPosition::Earliest).await.expect("a read");
        let letter = letters.records().next().expect("a letter").expect("it is sound").record;
        String::from_utf8_lossy(letter.headers[0].value.as_deref().unwrap_or_default()).into_owned()
    }

    async fn dead_letters(&self) -> Vec<String> {
        let letters = try_all(self, "in.dead-letter", 0, 0).await.unwrap_or_default();
        letters.into_iter().map(|(_, value)| value).collect()
    }
}

impl Receiver {
    fn follow(&self, rule: impl FnMut(&Post) -> (Duration, PostResult) + Send + 'static) {
        self.0.lock().rule = Some(Box::new(rule));
    }

    fn always(&self, reply: PostResult) {
        self.follow(move |_| (Duration::ZERO, reply.clone()));
    }

    fn posts(&self) -> Vec<Post> {
        self.0.lock().posts.clone()
    }

    fn bodies(&self) -> Vec<String> {
        self.posts().into_iter().map(|post| post.body).collect()
    }

    fn count(&self, body: &str) -> usize {
        self.0.lock().posts.iter().filter(|post| post.body == body).count()
    }

    fn ids(&self) -> BTreeSet<String> {
        self.posts().iter().map(|post| post.header("webhook-id").to_owned()).collect()
    }

    /// The time between each request and the next, in milliseconds.
    fn gaps_ms(&self) -> Vec<u128> {
        self.posts().windows(2).map(|pair| (pair[1].at - pair[0].at).as_millis()).collect()
    }

    async fn until_posts(&self, count: usize) {
        until("the requests have come", async || self.0.lock().posts.len() >= count).await;
    }
}

impl Post {
    fn header(&self, name: &str) -> &str {
        str::from_utf8(self.headers[name].as_bytes()).expect("text")
    }
}

impl Endpoint for FakeEndpoint {
    fn post(&self, headers: HeaderMap, body: Bytes) -> BoxFuture<'_, PostResult> {
        let Self(Receiver(receiver), options) = self;
        let body = String::from_utf8_lossy(&body).into_owned();
        let post = Post { at: Instant::now(), url: options.url.to_string(), headers, body };
        let mut state = receiver.lock();
        let (time, reply) = state.rule.as_mut().map_or((Duration::ZERO, status(200)), |rule| rule(&post));
        state.posts.push(post);
        state.open += 1;
        state.open_max = state.open_max.max(state.open);
        Box::pin(async move {
            let result = timeout(options.timeout, pass(time)).await;
            receiver.lock().open -= 1;
            result.map_or_else(|_| PostResult::NoResponse("time-out".to_owned()), |()| reply)
        })
    }
}

fn jobs() -> GroupName {
    GroupName::new("jobs").expect("a name")
}

fn status(code: u16) -> PostResult {
    PostResult::Status { status: StatusCode::from_u16(code).expect("a status"), retry_after: None }
}

fn retry_after(code: u16, value: &'static str) -> PostResult {
    let status = StatusCode::from_u16(code).expect("a status");
    PostResult::Status { status, retry_after: Some(HeaderValue::from_static(value)) }
}

async fn until(what: &str, is_true: impl AsyncFnMut() -> bool) {
    Wait::simulated().until(what, is_true).await;
}

/// A cluster with the topic `in` and its queue `jobs`, its first node, and a new receiver.
async fn start(nodes: u32, config: &[(&str, Value)]) -> (ClusterOf<Node>, Node, Receiver) {
    let receiver = Receiver::default();
    RECEIVER.set(receiver.clone());
    let cluster = ClusterOf::<Node>::start(nodes).await;
    let node = cluster.node(1);
    create(&node, "in", 1, &[]).await;
    node.add_queue(&jobs(), config).await;
    (cluster, node, receiver)
}
