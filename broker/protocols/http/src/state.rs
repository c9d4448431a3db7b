//! What all handlers share: the engine once it is open, limits, memory budgets and metrics.

use std::ops::Deref;
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, Weak};
use std::time::Duration;

use axum::extract::FromRequestParts;
use http::request::Parts;
use levada_access::QuotaExceeded;
use levada_api::{ErrorCode, Problem};
use levada_engine::{Engine, Health};
use levada_model::limits::{ANSWER_BYTES_FREE, INCOMING_BYTES_FREE};
use levada_model::{ByteBudget, MemoryBudget, Principal, TopicName};
use levada_processors::ProcessorService;
use levada_threads::Opaque;
use parking_lot::Mutex;
use tokio::sync::{SetOnce, watch};
use tokio::time::timeout;

use crate::backend::Backend;
use crate::metrics::Metrics;
use crate::options::ServerOptions;
use crate::parse_memory::ParseMemory;
use crate::readers::LiveReaders;
use crate::record_texts::ReplayTexts;
use crate::rejections::{Causes, Rejections};
use crate::response::ProblemResponse;
use crate::sample_ring::SampleRing;

/// Limits of bodies, from the options.
#[derive(Clone, Copy, Debug)]
pub(crate) struct BodyLimits {
    /// Largest body after decompression.
    pub(crate) bytes_max: usize,
    /// The option that sets it.
    pub(crate) setting: &'static str,
    /// Longest wait for the next piece of a body.
    pub(crate) timeout: Duration,
}

/// Times of WebSockets, from the options.
#[derive(Clone, Copy, Debug)]
pub(crate) struct WsTimes {
    /// How often they are pinged.
    pub(crate) ping_interval: Duration,
    /// How long a peer may read nothing.
    pub(crate) slow_reader_timeout: Duration,
}

/// The extension of a request whose principal has a quota.
#[derive(Clone, Copy)]
pub(crate) struct HasQuota;

/// The extension of a request for a ticket whose principal has used up its requests. The route admits it only for a
/// quiet subject.
#[derive(Clone, Copy)]
pub(crate) struct NeedsReserve(pub(crate) QuotaExceeded);

/// The extension of a GET whose response goes to a socket without TLS.
#[derive(Clone, Copy)]
pub(crate) struct PlainSocket;

/// The shared state; cheap to clone.
#[derive(Clone)]
pub(crate) struct AppState(Opaque<Shared>);

/// The fields of an [`AppState`].
pub(crate) struct Shared {
    backend: Arc<SetOnce<Backend>>,
    engine_for_peers: Arc<SetOnce<Engine>>,
    limits: BodyLimits,
    pub(crate) module_limits: BodyLimits,
    commit: Option<&'static str>,
    metrics: Metrics,
    pub(crate) rejections: Rejections,
    pub(crate) samples: SampleRing,
    readers: LiveReaders,
    replay_texts: Mutex<Weak<ReplayTexts>>,
    is_stopping: AtomicBool,
    heartbeat: Duration,
    ws: WsTimes,
    incoming: ByteBudget,
    /// The memory with which bodies without an end are decompressed.
    pub(crate) windows: ByteBudget,
    unread_responses: ByteBudget,
    parsing: ParseMemory,
    closing: watch::Sender<bool>,
    /// Each running delivery of an inlet has a receiver.
    deliveries: Mutex<watch::Sender<()>>,
}

impl Deref for AppState {
    type Target = Shared;

    fn deref(&self) -> &Shared {
        &self.0
    }
}

impl AppState {
    pub(crate) fn new(options: &ServerOptions, backend: Arc<SetOnce<Backend>>) -> Self {
        let body_timeout = options.body_timeout;
        let ping_interval = options.ws_ping_interval;
        Self(Opaque::new(Shared {
            backend,
            engine_for_peers: Arc::default(),
            limits: BodyLimits {
                bytes_max: options.max_body_bytes,
                setting: "--max-body-bytes",
                timeout: body_timeout,
            },
            module_limits: BodyLimits {
                bytes_max: options.max_module_bytes,
                setting: "--max-module-bytes",
                timeout: body_timeout,
            },
            commit: options.commit,
            metrics: Metrics::new(options.commit),
            rejections: Rejections::default(),
            samples: SampleRing::default(),
            readers: LiveReaders::default(),
            replay_texts: Mutex::default(),
            is_stopping: AtomicBool::new(false),
            heartbeat: options.sse_heartbeat,
            ws: WsTimes { ping_interval, slow_reader_timeout: options.ws_slow_reader_timeout },
            incoming: ByteBudget::new(MemoryBudget::Incoming.bytes(), INCOMING_BYTES_FREE),
            windows: ByteBudget::new(MemoryBudget::Windows.bytes(), INCOMING_BYTES_FREE),
            unread_responses: ByteBudget::new(MemoryBudget::Answers.bytes(), ANSWER_BYTES_FREE),
            parsing: ParseMemory::new(MemoryBudget::Parsing.bytes()),
            closing: watch::Sender::new(false),
            deliveries: Mutex::default(),
        }))
    }

    /// Returns when the engine is open, or after the heartbeat interval, in which an event stream has to send
    /// something.
    pub(crate) async fn wait_until_open(&self) {
        // If the engine is still not open, the request gets an error.
        let _ = timeout(self.heartbeat, self.backend.wait()).await;
    }

    /// The backend, when it is open.
    pub(crate) async fn opened_backend(&self) -> &Backend {
        self.backend.wait().await
    }

    /// Returns the engine for peers. It is set before clients get it: a node must answer its peers while it joins them.
    pub(crate) fn engine_for_peers(&self) -> Arc<SetOnce<Engine>> {
        Arc::clone(&self.engine_for_peers)
    }

    /// A shutdown waits for a delivery of an inlet until it drops the result.
    pub(crate) fn begin_delivery(&self) -> watch::Receiver<()> {
        self.deliveries.lock().subscribe()
    }

    /// Waits for the deliveries that have begun since the last call. Later ones do not delay it.
    pub(crate) async fn finish_deliveries(&self) {
        let running = std::mem::take(&mut *self.deliveries.lock());
        running.closed().await;
    }

    /// Notifies the responses without an end that the engine closes.
    pub(crate) fn close(&self) {
        self.closing.send_replace(true);
    }

    /// Returns when the engine closes.
    pub(crate) async fn closing(&self) {
        let closing = self.closing.subscribe().wait_for(|closing| *closing).await.map(drop);
        closing.expect("this holds the sender");
    }

    /// The engine, or 503 while it opens.
    pub(crate) fn engine(&self) -> Result<&Engine, Problem> {
        Ok(&self.backend()?.engine)
    }

    /// The backend, or 503 while they open.
    pub(crate) fn backend(&self) -> Result<&Backend, Problem> {
        self.backend.get().ok_or_else(|| {
            let waiting_for = self.engine_for_peers.get().and_then(Engine::waiting_for);
            let reason = waiting_for.as_deref().unwrap_or("the broker is recovering its logs");
            Problem::new(ErrorCode::Starting, format!("{reason}; GET /readyz returns 200 when it is ready"))
        })
    }

    /// Whether writes are accepted, or why not.
    pub(crate) fn ready(&self) -> Result<(), Problem> {
        match self.engine()?.health() {
            Health::Serving if !self.is_stopping.load(Ordering::Relaxed) => Ok(()),
            Health::Fenced { reason } => Err(Problem::new(ErrorCode::LogFenced, reason)),
            Health::Serving | Health::Closing => {
                Err(Problem::new(ErrorCode::ShuttingDown, "the broker is shutting down"))
            }
        }
    }

    pub(crate) fn limits(&self) -> BodyLimits {
        self.limits
    }

    /// The commit that the program is built from, if it is known.
    pub(crate) fn commit(&self) -> Option<&'static str> {
        self.commit
    }

    pub(crate) fn metrics(&self) -> &Metrics {
        &self.metrics
    }

    /// Reports why records of one write were not stored, if there are any causes.
    pub(crate) fn note_rejections(&self, topic: &TopicName, causes: Causes) {
        if causes.is_empty() {
            return;
        }
        causes.codes().for_each(|code| self.metrics.write_rejected(code));
        if let Some(backend) = self.backend.get() {
            let id = backend.processors.engine().topic(topic).map(|topic| topic.id());
            self.rejections.note(topic, id, causes, backend.engine.now());
        }
    }

    pub(crate) fn readers(&self) -> &LiveReaders {
        &self.readers
    }

    /// The texts that subscriptions share behind the feeds. The last subscription that ends frees them.
    pub(crate) fn replay_texts(&self) -> Arc<ReplayTexts> {
        let mut known = self.replay_texts.lock();
        let texts = known.upgrade().unwrap_or_default();
        *known = Arc::downgrade(&texts);
        texts
    }

    /// The interval of an event stream's heartbeats.
    pub(crate) fn heartbeat(&self) -> Duration {
        self.heartbeat
    }

    pub(crate) fn ws(&self) -> WsTimes {
        self.ws
    }

    /// The memory for unfinished input of all clients.
    pub(crate) fn incoming(&self) -> &ByteBudget {
        &self.incoming
    }

    /// The memory for the records of bodies.
    pub(crate) fn parsing(&self) -> &ParseMemory {
        &self.parsing
    }

    /// The memory for responses that clients have not read yet, without those that are read from the log in pieces.
    pub(crate) fn unread_responses(&self) -> &ByteBudget {
        &self.unread_responses
    }

    /// Marks the node as not [`ready`](Self::ready).
    pub(crate) fn announce_shutdown(&self) {
        self.is_stopping.store(true, Ordering::Relaxed);
    }
}

/// Extracts the open engine; 503 `starting` while it opens.
pub(crate) struct OpenEngine(pub(crate) Engine);

impl FromRequestParts<AppState> for OpenEngine {
    type Rejection = ProblemResponse;

    async fn from_request_parts(_: &mut Parts, state: &AppState) -> Result<Self, ProblemResponse> {
        Ok(Self(state.engine()?.clone()))
    }
}

/// Extracts what [`OpenEngine`] and [`Caller`] do, in that order.
pub(crate) struct EngineCall(pub(crate) Engine, pub(crate) Principal);

impl FromRequestParts<AppState> for EngineCall {
    type Rejection = ProblemResponse;

    async fn from_request_parts(parts: &mut Parts, state: &AppState) -> Result<Self, ProblemResponse> {
        Ok(Self(state.engine()?.clone(), caller(parts)?))
    }
}

/// An extractor like [`EngineCall`], for the processor service.
pub(crate) struct ProcessorCall(pub(crate) Arc<ProcessorService>, pub(crate) Principal);

impl FromRequestParts<AppState> for ProcessorCall {
    type Rejection = ProblemResponse;

    async fn from_request_parts(parts: &mut Parts, state: &AppState) -> Result<Self, ProblemResponse> {
        Ok(Self(Arc::clone(&state.backend()?.processors), caller(parts)?))
    }
}

/// An extractor like [`EngineCall`], for the whole backend.
pub(crate) struct BackendCall(pub(crate) Backend, pub(crate) Principal);

impl FromRequestParts<AppState> for BackendCall {
    type Rejection = ProblemResponse;

    async fn from_request_parts(parts: &mut Parts, state: &AppState) -> Result<Self, ProblemResponse> {
        Ok(Self(state.backend()?.clone(), caller(parts)?))
    }
}

/// Extracts the client's principal, which the gate has found. An open route has none.
pub(crate) struct Caller(pub(crate) Principal);

impl<S: Sync> FromRequestParts<S> for Caller {
    type Rejection = ProblemResponse;

    async fn from_request_parts(parts: &mut Parts, _: &S) -> Result<Self, ProblemResponse> {
        Ok(Self(caller(parts)?))
    }
}

fn caller(parts: &Parts) -> Result<Principal, Problem> {
    let who = parts.extensions.get().cloned();
    who.ok_or_else(|| Problem::new(ErrorCode::Unauthenticated, "authentication is required"))
}
