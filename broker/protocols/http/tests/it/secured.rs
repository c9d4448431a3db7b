//! A node that needs a login, with a clock that the test moves.

use std::ops::Deref;
use std::sync::Arc;

use http::Method;
use levada_engine::{Engine, EngineOptions};
use levada_fake_host::HostHandle;
use levada_model::{Clock, ManualClock, SystemClock};
use levada_node::{LoginMode, NodeOptions};
use serde_json::{Value, json};

use crate::contract::Contract;
use crate::harness::{Answer, Harness};

/// A node with `--auth=on`. The requests of its [`Harness`] have the operator token.
pub(crate) struct Secured {
    pub(crate) harness: Harness,
    /// A clock that begins at the system time, and stands still.
    pub(crate) clock: Arc<ManualClock>,
}

/// A token that a test has created.
pub(crate) struct Token {
    pub(crate) id: String,
    pub(crate) secret: String,
}

impl Deref for Secured {
    type Target = Harness;

    fn deref(&self) -> &Harness {
        &self.harness
    }
}

impl Secured {
    /// Starts a node with options changed by `change`, and waits until its engine is open.
    pub(crate) async fn start(change: impl FnOnce(&mut NodeOptions)) -> Self {
        Self::start_under(Arc::new(Contract::load()), change, |_| {}).await
    }

    /// Like [`start`](Self::start), with a shared OpenAPI document, and with engine options changed by `prepare`.
    pub(crate) async fn start_under(
        contract: Arc<Contract>,
        change: impl FnOnce(&mut NodeOptions),
        prepare: impl FnOnce(&mut EngineOptions) + Send + 'static,
    ) -> Self {
        let clock = Arc::new(ManualClock::at(SystemClock.now()));
        let modules = HostHandle::default();
        let own_clock = Arc::clone(&clock);
        let host = Arc::new(modules.clone());
        let harness = Harness::start_with(
            contract,
            |options| {
                options.auth = LoginMode::On;
                change(options);
            },
            move |options| {
                let mut options = EngineOptions { clock: own_clock, modules: Some(host), ..options };
                prepare(&mut options);
                Ok(options)
            },
        );
        let mut harness = harness.await;
        harness.node.opened().await.expect("the engine opens");
        (harness.modules, harness.token) = (modules, Some(harness.node.operator_token().expose().to_owned()));
        Self { harness, clock }
    }

    pub(crate) fn engine(&self) -> &Engine {
        self.node.engine().expect("it is open")
    }

    /// Moves the clock, and lets waiting work see the new time.
    pub(crate) async fn advance(&self, ms: i64) {
        self.clock.advance(ms);
        self.engine().run_maintenance().await;
    }

    /// Creates a token, and its principal if needed.
    pub(crate) async fn token(&self, principal: &str) -> Token {
        Token::of(&self.json(Method::POST, "/v1/tokens", &json!({ "principal": principal })).await.expect(201))
    }

    /// Adds the grants of a preset.
    pub(crate) async fn grant(&self, to: &str, preset: &str, prefix: &str) {
        let presets = json!({ "presets": [{ "to": to, "preset": preset, "prefix": prefix }] });
        self.json(Method::POST, "/v1/grants", &presets).await.expect(200);
    }

    /// A request with another credential than the operator token.
    pub(crate) fn request_as(&self, secret: &str, method: Method, path: &str) -> reqwest::RequestBuilder {
        self.request_without_login(method, path).bearer_auth(secret)
    }

    /// `GET path` with this credential.
    pub(crate) async fn get_as(&self, secret: &str, path: &str) -> Answer {
        self.send(self.request_as(secret, Method::GET, path)).await
    }

    /// A request with this credential and a JSON body.
    pub(crate) async fn json_as(&self, secret: &str, method: Method, path: &str, body: &Value) -> Answer {
        self.send(self.request_as(secret, method, path).json(body)).await
    }
}

impl Token {
    /// The token in a response.
    pub(crate) fn of(answer: &Answer) -> Self {
        let [id, secret] = ["id", "token"].map(|field| answer.json()[field].as_str().expect("text").to_owned());
        Self { id, secret }
    }
}
