//! The three nodes with their store and their logins, and the requests and commands of the teams. Not here: what the
//! shop runs on them.

use std::collections::BTreeMap;
use std::fs;
use std::net::SocketAddr;
use std::path::PathBuf;

use levada_harness::Wait;
use levada_soak::quick_or_full;
use serde_json::{Value, json};
use tokio::runtime::{self, Runtime};

use super::database;
use crate::cluster::nodes::Nodes;
use crate::compiled::share_interpreter;
use crate::program::{PATIENCE, Printed, ReservedPort, http_client, levada, run, slowly, write_file};
use crate::queues::Endpoint;

pub(super) const NODES: [u32; 3] = [1, 2, 3];
/// The memory of each node in the long form: the least that a node accepts, so that the other team can fill its shares.
pub(super) const MEMORY_BYTES: usize = 128 << 20;
/// The secret of all inlets.
pub(super) const INLET_SECRET: &str = "a-secret-of-the-shop";

/// Who sends a request.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum Login {
    Operator,
    /// The team that owns all names with `shop_`.
    Shop,
    /// The other team. It owns the names with `ads_`, and may read those of the shop.
    Ads,
    /// A sender or a page, which has a secret or a ticket in its address.
    Outsider,
}

/// A request that can be sent again.
#[derive(Clone, Debug)]
pub(super) struct Request {
    pub(super) login: Login,
    /// The method, a space and the path.
    pub(super) line: String,
    pub(super) header: Option<(&'static str, String)>,
    /// A string is sent as lines of JSON.
    pub(super) body: Value,
}

pub(super) struct Site {
    /// The node that gets the requests.
    pub(super) door: u32,
    /// The receiver of the webhook.
    pub(super) endpoint: Endpoint,
    pub(super) http: reqwest::Client,
    pub(super) runtime: Runtime,
    /// The node that was killed, until it starts again.
    dead: Option<u32>,
    /// The node whose clock is wrong, until it starts again.
    ahead: Option<u32>,
    tokens: BTreeMap<Login, String>,
    nodes: Nodes,
    kafka_ports: [ReservedPort; 3],
}

impl Site {
    pub(super) fn start() -> Self {
        let runtime = runtime::Builder::new_multi_thread().worker_threads(1).enable_all().build().expect("a runtime");
        let endpoint = runtime.block_on(Endpoint::start());
        let kafka_ports = NODES.map(|_| ReservedPort::new());
        let mut nodes = Nodes::patient();
        write_file(&nodes.path("secret"), "the-join-secret-0123456789abcdef-0123456789");
        // A node that has more than half of its memory spends CPU time on returning free pages.
        let memory_bytes = quick_or_full(8 * MEMORY_BYTES, MEMORY_BYTES);
        for (node, port) in NODES.into_iter().zip(&kafka_ports) {
            share_interpreter(&nodes.path(node));
            let mut flags = format!(
                "--auth=on --join-secret-file={} --store-url=file://{} --kafka-listen={} --webhook-allow={} \
                 --memory-bytes={memory_bytes} --modules-memory-bytes=536870912 --maintenance-interval-ms=2000 \
                 --group-initial-rebalance-delay-ms=0 --auto-create-topics=false",
                nodes.path("secret").display(),
                nodes.path("store").display(),
                port.address(),
                endpoint.address,
            );
            if database::exists() {
                flags = format!("{flags} --mirror-allow={}", database::address());
            }
            nodes.flags.insert(node, flags);
        }
        nodes.listed = NODES.to_vec();
        nodes.start_together(&NODES);
        let tokens = BTreeMap::new();
        let mut site = Self {
            door: 1,
            endpoint,
            http: http_client(),
            runtime,
            dead: None,
            ahead: None,
            tokens,
            nodes,
            kafka_ports,
        };
        site.wait_until_stable();
        site.create_tokens();
        let presets = [("shop", "develop", "shop_"), ("ads", "develop", "ads_"), ("ads", "consume", "shop_")];
        let presets = presets.map(|(to, preset, prefix)| json!({ "to": to, "preset": preset, "prefix": prefix }));
        let redrives = json!({ "to": "shop", "resource": "group", "pattern": "prefix", "name": "redrive.shop_",
            "operations": ["read"] });
        site.call(Login::Operator, "POST /v1/grants", json!({ "presets": presets, "grants": [redrives] }));
        site
    }

    /// A path in the test's directory.
    pub(super) fn path(&self, name: &str) -> PathBuf {
        self.nodes.path(name)
    }

    pub(super) fn url(&self, path: &str) -> String {
        format!("http://{}{path}", self.nodes.address(self.door))
    }

    pub(super) fn kafka_address(&self) -> SocketAddr {
        self.kafka_ports[self.door as usize - 1].address()
    }

    pub(super) fn token(&self, login: Login) -> Option<String> {
        match login {
            Login::Operator => {
                let path = self.nodes.path(self.door).join("operator-token");
                Some(fs::read_to_string(path).expect("the node has a token").trim().to_owned())
            }
            Login::Shop | Login::Ads => Some(self.tokens[&login].clone()),
            Login::Outsider => None,
        }
    }

    /// Retries as a client does. The error is a problem that no retry mends.
    pub(super) fn send(&self, request: &Request) -> Result<Value, String> {
        let (method, path) = request.line.split_once(' ').expect("a method and a path");
        let mut builder = self.http.request(method.parse().expect("a method"), self.url(path)).timeout(PATIENCE);
        builder = builder.header("accept", "application/json");
        if let Some(token) = self.token(request.login) {
            builder = builder.bearer_auth(token);
        }
        if let Some((name, value)) = &request.header {
            builder = builder.header(*name, value);
        }
        builder = match &request.body {
            Value::Null => builder,
            Value::String(lines) => builder.header("content-type", "application/x-ndjson").body(lines.clone()),
            body => builder.json(body),
        };
        self.runtime.block_on(Wait::patient().until_ok(async || {
            let sent = builder.try_clone().expect("the body is in memory").send().await;
            let response = sent.map_err(|error| format!("{}: {error:?}", request.line))?;
            let status = response.status();
            let body: Value = response.json().await.unwrap_or_default();
            if status.is_success() {
                return Ok(Ok(body));
            }
            let problem = format!("{}: {status}: {}", request.line, body["detail"]);
            if body["retryable"] == true { Err(problem) } else { Ok(Err(problem)) }
        }))
    }

    pub(super) fn try_call(&self, login: Login, line: &str, body: Value) -> Result<Value, String> {
        self.send(&Request { login, line: line.to_owned(), header: None, body })
    }

    /// A request that must succeed.
    #[track_caller]
    pub(super) fn call(&self, login: Login, line: &str, body: Value) -> Value {
        self.try_call(login, line, body).expect("the request succeeds")
    }

    pub(super) fn get(&self, path: &str) -> Result<Value, String> {
        self.try_call(Login::Shop, &format!("GET {path}"), Value::Null)
    }

    /// Runs a command of the shop's team.
    pub(super) fn levada(&self, args: &[&str]) -> Printed {
        let mut command = self.nodes.at(self.door).server.command(args);
        if database::exists() {
            command.env("DB", database::url());
        }
        run(command.env("LEVADA_TOKEN", &self.tokens[&Login::Shop]).env("INLET_SECRET", INLET_SECRET), b"")
    }

    /// Kills a node. It stays dead until [`revive`](Self::revive).
    pub(super) fn kill(&mut self, node: u32) {
        self.nodes.kill(node);
        self.dead = Some(node);
        self.door = node % 3 + 1;
        self.wait_until_stable();
    }

    /// Gives a node a wrong clock until [`revive`](Self::revive), and sends the requests there.
    pub(super) fn set_clock_ahead(&mut self, node: u32) {
        self.nodes.stop(node);
        self.nodes.start_a_month_ahead(node);
        self.ahead = Some(node);
        self.door = node;
        self.wait_until_stable();
    }

    pub(super) fn revive(&mut self) {
        if let Some(node) = self.ahead {
            self.nodes.stop(node);
        }
        if let Some(node) = self.dead.take().or(self.ahead.take()) {
            self.nodes.start(node);
            self.wait_until_stable();
        }
    }

    pub(super) fn restart(&mut self) {
        self.stop_all();
        self.nodes.start_together(&NODES);
        self.wait_until_stable();
    }

    /// Gives a node an empty disk. Returns what the old disk says when it is started again at its address.
    pub(super) fn replace_disk(&mut self, node: u32) -> String {
        let old_disk = self.path("old-disk");
        let new_disk = self.path("new-disk");
        self.nodes.stop(node);
        fs::rename(self.nodes.path(node), &old_disk).expect("it is ours");
        share_interpreter(&self.nodes.path(node));
        self.nodes.start(node);
        self.wait_until_stable();
        slowly().block_until("the old node is removed", || {
            list(&self.call(Login::Operator, "GET /v1/cluster", Value::Null)["nodes"]).len() == NODES.len()
        });
        self.nodes.stop(node);
        fs::rename(self.nodes.path(node), &new_disk).expect("it is ours");
        fs::rename(&old_disk, self.nodes.path(node)).expect("it is ours");
        let said = self.nodes.start_until_stopped(node);
        fs::remove_dir_all(self.nodes.path(node)).expect("it is ours");
        fs::rename(&new_disk, self.nodes.path(node)).expect("it is ours");
        self.nodes.start(node);
        self.wait_until_stable();
        said
    }

    /// Makes a backup, loses all disks, and builds a new cluster from the store.
    pub(super) fn back_up_and_restore(&mut self) {
        let token = self.token(Login::Operator).expect("the operator has one");
        run(self.nodes.at(self.door).server.command(&["store", "backup"]).env("LEVADA_TOKEN", token), b"").ok();
        self.stop_all();
        for node in NODES {
            fs::remove_dir_all(self.nodes.path(node)).expect("it is ours");
        }
        let store = format!("--store-url=file://{}", self.path("store").display());
        let dir = format!("--data-dir={}", self.path("1").display());
        levada(&["store", "restore", &store, &dir, "--accept-loss"]).ok();
        for node in NODES {
            share_interpreter(&self.nodes.path(node));
            self.nodes.start(node);
        }
        self.wait_until_stable();
        self.create_tokens();
    }

    fn stop_all(&mut self) {
        for node in NODES {
            self.nodes.stop(node);
        }
    }

    fn create_tokens(&mut self) {
        for (login, principal) in [(Login::Shop, "shop"), (Login::Ads, "ads")] {
            let created = self.call(Login::Operator, "POST /v1/tokens", json!({ "principal": principal }));
            self.tokens.insert(login, text(&created["token"]));
        }
    }

    /// Waits until each node knows which nodes run, and each partition has a leader and all replicas that it can have.
    fn wait_until_stable(&mut self) {
        let door = self.door;
        let dead = self.dead;
        for node in NODES.into_iter().filter(|node| dead != Some(*node)) {
            self.door = node;
            slowly().block_until("the cluster is stable", || {
                let cluster = self.call(Login::Operator, "GET /v1/cluster", Value::Null);
                let voters =
                    list(&cluster["nodes"]).iter().filter(|node| node["alive"] == true && node["voter"] == true);
                let is_whole = dead.is_some() || cluster["partitions"]["under_replicated"] == 0;
                let has_leaders = cluster["partitions"]["leaderless"] == 0 && cluster["warning"].is_null();
                voters.count() == NODES.len() - dead.iter().count() && is_whole && has_leaders
            });
        }
        self.door = door;
    }
}

/// The items of a JSON array. An absent array has none.
pub(super) fn list(value: &Value) -> &[Value] {
    value.as_array().map_or(&[], Vec::as_slice)
}

/// A JSON string without its quotes, or any other JSON.
pub(super) fn text(value: &Value) -> String {
    value.as_str().map_or_else(|| value.to_string(), str::to_owned)
}
