//! A node on a free port with an empty directory, and a client that compares every response with the OpenAPI document.

use std::path::PathBuf;
use std::sync::Arc;

use bytes::Bytes;
use http::{HeaderMap, Method, StatusCode};
use levada_engine::{EngineOptions, OpenError};
use levada_fake_host::HostHandle;
use levada_node::{Node, NodeOptions, ServerOptions};
use serde::Deserialize;
use serde_json::Value;
use tempfile::TempDir;

use crate::contract::Contract;

/// A running node with its client.
pub(crate) struct Harness {
    pub(crate) node: Node,
    /// The document that responses are compared with.
    pub(crate) contract: Arc<Contract>,
    pub(crate) modules: HostHandle,
    /// The credential of its requests.
    pub(crate) token: Option<String>,
    client: reqwest::Client,
    dir: Arc<TempDir>,
}

/// A complete response.
#[derive(Debug)]
pub(crate) struct Answer {
    pub(crate) status: StatusCode,
    pub(crate) headers: HeaderMap,
    pub(crate) body: Bytes,
}

/// Reads JSON of any depth: a record's value may have the greatest depth, and is nested deeper in the response.
pub(crate) fn read_json(text: &[u8]) -> serde_json::Result<Value> {
    let mut reader = serde_json::Deserializer::from_slice(text);
    reader.disable_recursion_limit();
    let value = Value::deserialize(&mut reader)?;
    reader.end().map(|()| value)
}

impl Answer {
    pub(crate) fn json(&self) -> Value {
        read_json(&self.body).unwrap_or_else(|error| panic!("{error}: {self:?}"))
    }

    /// The code of the problem; panics if the response is no problem.
    pub(crate) fn code(&self) -> String {
        self.json()["code"].as_str().unwrap_or_else(|| panic!("no problem: {self:?}")).to_owned()
    }

    /// The text of a header; empty if it is absent.
    pub(crate) fn header(&self, name: &str) -> &str {
        self.headers.get(name).map_or("", |value| value.to_str().expect("text"))
    }

    /// Asserts the status; the message shows the response.
    #[track_caller]
    pub(crate) fn expect(self, status: u16) -> Self {
        assert_eq!(self.status.as_u16(), status, "{self:?}");
        self
    }
}

/// The names of the events of a stream, as a browser dispatches them.
pub(crate) fn event_names(stream: &str) -> Vec<&str> {
    let events = stream.split_inclusive("\n\n").filter(|event| event.ends_with("\n\n") && event.contains("data: "));
    events.map(|event| event.lines().find_map(|line| line.strip_prefix("event: ")).unwrap_or("message")).collect()
}

/// Options for tests: a free port on loopback.
pub(crate) fn options(dir: PathBuf) -> NodeOptions {
    let server = ServerOptions { listen: "127.0.0.1:0".parse().expect("an address"), ..ServerOptions::default() };
    let mut options = NodeOptions { data_dir: dir, server, ..NodeOptions::default() };
    // The disk of the machine may be almost full.
    options.engine.watermarks = levada_node::Watermarks::OFF;
    options
}

/// Gives engines this host for their modules.
fn hosting(modules: &HostHandle) -> impl FnOnce(EngineOptions) -> Result<EngineOptions, OpenError> + Send + 'static {
    let host = modules.clone();
    move |options| Ok(EngineOptions { modules: Some(Arc::new(host)), ..options })
}

impl Harness {
    /// Starts a node with options changed by `change`, and waits until its engine is open.
    pub(crate) async fn start(change: impl FnOnce(&mut NodeOptions)) -> Self {
        Self::start_under(Arc::new(Contract::load()), change).await
    }

    /// Like [`start`](Self::start), with a shared OpenAPI document, which counts the operations that were called.
    pub(crate) async fn start_under(contract: Arc<Contract>, change: impl FnOnce(&mut NodeOptions)) -> Self {
        let modules = HostHandle::default();
        let mut harness = Self::start_with(contract, change, hosting(&modules)).await;
        harness.modules = modules;
        harness.node.opened().await.expect("the engine opens");
        harness
    }

    /// Starts a node that prepares the options of its engine with `prepare`, without waiting for it.
    pub(crate) async fn start_with(
        contract: Arc<Contract>,
        change: impl FnOnce(&mut NodeOptions),
        prepare: impl FnOnce(EngineOptions) -> Result<EngineOptions, OpenError> + Send + 'static,
    ) -> Self {
        let dir = tempfile::tempdir().expect("a directory");
        let mut options = options(dir.path().to_owned());
        change(&mut options);
        let node = levada_node::start_with(options, prepare).await.expect("the node starts");
        let client =
            reqwest::Client::builder().no_proxy().tls_certs_only([]).redirect(reqwest::redirect::Policy::none());
        let client = client.build().expect("a client");
        let modules = HostHandle::default();
        Self { node, contract, modules, token: None, client, dir: Arc::new(dir) }
    }

    /// Shuts the node down and starts another one with the same directory.
    pub(crate) async fn restart(self, change: impl FnOnce(&mut NodeOptions)) -> Self {
        let prepare = hosting(&self.modules);
        self.restart_with(change, prepare).await
    }

    /// Like [`restart`](Self::restart), with engine options from `prepare`.
    pub(crate) async fn restart_with(
        self,
        change: impl FnOnce(&mut NodeOptions),
        prepare: impl FnOnce(EngineOptions) -> Result<EngineOptions, OpenError> + Send + 'static,
    ) -> Self {
        let dir = self.dir;
        let contract = self.contract;
        let modules = self.modules;
        self.node.shutdown().await.expect("clean");
        let mut options = options(dir.path().to_owned());
        change(&mut options);
        let mut node = levada_node::start_with(options, prepare).await.expect("the node starts");
        node.opened().await.expect("the engine opens");
        Self { node, contract, modules, token: None, client: self.client, dir }
    }

    /// The directory, which is deleted with its last reference.
    pub(crate) fn dir(&self) -> Arc<TempDir> {
        Arc::clone(&self.dir)
    }

    /// The address as `127.0.0.1:port`, also if the node listens on all addresses.
    pub(crate) fn authority(&self) -> String {
        format!("127.0.0.1:{}", self.node.address().port())
    }

    /// A whole URL.
    pub(crate) fn url(&self, path: &str) -> String {
        format!("http://{}{path}", self.authority())
    }

    /// A request to be sent with [`send`](Self::send) or [`stream`](Self::stream).
    pub(crate) fn request(&self, method: Method, path: &str) -> reqwest::RequestBuilder {
        self.token.iter().fold(self.request_without_login(method, path), reqwest::RequestBuilder::bearer_auth)
    }

    /// Like [`request`](Self::request), without the credential.
    pub(crate) fn request_without_login(&self, method: Method, path: &str) -> reqwest::RequestBuilder {
        self.client.request(method, self.url(path))
    }

    /// Sends a request, reads the whole response, and compares it with the document.
    pub(crate) async fn send(&self, request: reqwest::RequestBuilder) -> Answer {
        let request = request.build().expect("a request");
        let method = request.method().clone();
        let path = request.url().path().to_owned();
        let response = self.client.execute(request).await.expect("an answer");
        let status = response.status();
        let headers = response.headers().clone();
        let body = response.bytes().await.expect("a whole body");
        self.contract.check(&method, &path, status, &headers, Some(&body));
        Answer { status, headers, body }
    }

    /// Sends a request and returns the response before its body; only the status and the headers are compared with the
    /// document.
    pub(crate) async fn stream(&self, request: reqwest::RequestBuilder) -> reqwest::Response {
        let request = request.build().expect("a request");
        let method = request.method().clone();
        let path = request.url().path().to_owned();
        let response = self.client.execute(request).await.expect("an answer");
        self.contract.check(&method, &path, response.status(), response.headers(), None);
        response
    }

    pub(crate) async fn get(&self, path: &str) -> Answer {
        self.send(self.request(Method::GET, path)).await
    }

    /// The value of a metric.
    pub(crate) async fn metric(&self, name: &str) -> u64 {
        let page = self.get("/metrics").await.body;
        let page = std::str::from_utf8(&page).expect("text");
        let value = page.lines().find_map(|line| line.strip_prefix(name)?.strip_prefix(' '));
        value.unwrap_or_else(|| panic!("no {name}: {page}")).parse().expect("a number")
    }

    pub(crate) async fn delete(&self, path: &str) -> Answer {
        self.send(self.request(Method::DELETE, path)).await
    }

    /// A request with a JSON body.
    pub(crate) async fn json(&self, method: Method, path: &str, body: &Value) -> Answer {
        self.send(self.request(method, path).json(body)).await
    }

    /// A request with a body of any type.
    pub(crate) async fn body(&self, method: Method, path: &str, media: &str, body: impl Into<reqwest::Body>) -> Answer {
        self.send(self.request(method, path).header("content-type", media).body(body)).await
    }

    /// Creates a topic of one partition.
    pub(crate) async fn topic(&self, name: &str) {
        self.json(Method::POST, "/v1/topics", &serde_json::json!({ "name": name })).await.expect(201);
    }
}
