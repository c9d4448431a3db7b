//! The program under load, and what is asked of it beside the load.

use std::path::Path;
use std::process::Command;

use reqwest::Method;
use serde_json::Value;
use tokio::runtime::Runtime;

use super::process::{Server, program};

/// `levada serve`, and a client.
pub(crate) struct Broker {
    pub(crate) server: Server,
    runtime: Runtime,
    client: reqwest::Client,
}

impl Broker {
    /// Starts it over `dir` and waits until it is ready.
    pub(crate) fn start(dir: &Path, flags: &[&str]) -> Self {
        Self::start_program(program(), dir, flags)
    }

    /// Like [`start`](Self::start), with any build of the binary.
    pub(crate) fn start_program(command: Command, dir: &Path, flags: &[&str]) -> Self {
        // The client comes first, so that a request can follow the start at once.
        let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build().expect("a runtime");
        let client = reqwest::Client::new();
        Self { server: Server::serve(command, dir, flags), runtime, client }
    }

    /// Sends a request that must succeed. Returns the body of the response.
    pub(crate) fn text(&self, method: Method, path: &str, kind: &str, body: Vec<u8>) -> String {
        let url = format!("http://127.0.0.1:{}{path}", self.server.port);
        let mut request = self.client.request(method, url);
        if !body.is_empty() {
            request = request.header("Content-Type", kind).body(body);
        }
        let (status, answer) = self.runtime.block_on(async {
            let answer = request.send().await.expect("it answers");
            (answer.status(), answer.text().await.expect("it answers whole"))
        });
        assert!(status.is_success(), "{path}: {status} {answer}");
        answer
    }

    /// Like [`text`](Self::text), but parses the response as JSON; null if it is empty.
    pub(crate) fn ask(&self, method: Method, path: &str, kind: &str, body: Vec<u8>) -> Value {
        serde_json::from_str(&self.text(method, path, kind, body)).unwrap_or_default()
    }

    pub(crate) fn get(&self, path: &str) -> Value {
        self.ask(Method::GET, path, "", Vec::new())
    }

    pub(crate) fn json(&self, method: Method, path: &str, body: &Value) -> Value {
        self.ask(method, path, "application/json", body.to_string().into_bytes())
    }

    pub(crate) fn module(&self, name: &str, wasm: &[u8]) {
        self.ask(Method::PUT, &format!("/v1/modules/{name}"), "application/wasm", wasm.to_vec());
    }
}
