//! One connection. Its reading half begins the requests in order, and its writing half sends their responses in order.
//!
//! Several Produce requests may be in progress at once, so that one sync serves them all. Any other request runs alone,
//! after all earlier ones are answered, as in Kafka.
//!
//! Not here: who the client is (`login`).

mod frames;
mod input;
mod throttle;

use std::future::pending;
use std::net::SocketAddr;
use std::sync::Arc;
use std::sync::atomic::AtomicUsize;
use std::time::Duration;

use bytes::Bytes;
use levada_engine::{CountedConnection, Engine, Permit, PermitPool};
use levada_model::{ByteBudget, HeldBytes, MemoryBudget, Principal, RareWarning, limits};
use levada_tls::{Protocol, Stream};
use parking_lot::Mutex;
use tokio::io::{self, AsyncWriteExt, WriteHalf};
use tokio::net::TcpStream;
use tokio::sync::{Semaphore, SemaphorePermit, SetOnce, mpsc};
use tokio::time::{Instant, sleep_until, timeout, timeout_at};

use crate::api::{self, BegunProduce, Wait};
use crate::call::{Call, Session};
use crate::codec::{Api, ApiRequest, RequestHeader, Wire};
use crate::failure::ConnectionError;
use crate::login::ClientLogin;
use crate::messages::produce;
use crate::metrics::Metrics;
use crate::options::{KafkaEndpoint, KafkaOptions};
use crate::share_session::{ConnectionSessions, ShareSessions};
use frames::{Frame, read_frame, read_start, write_frame};
use input::Input;
use throttle::Throttle;

const IDLE_MAX: Duration = Duration::from_millis(limits::KAFKA_IDLE_MS_MAX);
/// How long a closing connection discards input. With unread input the system would reset the connection, and the
/// client could lose its last responses.
const LINGER: Duration = Duration::from_millis(200);
/// A node that is out of service closes each connection after this time. A new client needs less to learn the other
/// nodes.
const EVICTION_DELAY: Duration = Duration::from_secs(2);
/// If the checks of a produce take longer than this, they end when the client leaves.
const PRODUCE_PATIENCE: Duration = Duration::from_secs(1);
/// The maximum number of warnings about closed connections in a second. The others have the level debug, so that no
/// client can flood the log.
const WARNINGS_A_SECOND_MAX: u32 = 10;

pub(crate) struct Shared {
    pub(crate) options: KafkaOptions,
    pub(crate) metrics: Metrics,
    /// Set when the listener accepts no more requests.
    pub(crate) draining: SetOnce<()>,
    engine: Arc<SetOnce<Engine>>,
    /// The permits for authenticated connections. The listener limits the total of all connections.
    connections: PermitPool,
    /// The memory of Produce requests without a response.
    produces: ByteBudget,
    /// The memory of all other requests. They may wait for minutes, which must not stop producers.
    other_requests: ByteBudget,
    /// The memory of responses that clients have not read yet. The engine limits that of their records.
    outgoing: ByteBudget,
    share_sessions: ShareSessions,
    close_warning: RareWarning,
}

struct Connection<'a> {
    shared: &'a Shared,
    engine: &'a Engine,
    session: Session,
    admit: &'a (dyn Fn() + Sync),
    /// One permit for each byte of requests that may be in progress.
    window: Semaphore,
}

/// The bytes of the earlier requests of a connection.
#[derive(Clone, Copy, Default)]
struct FrameSizes {
    largest: usize,
    last_produce: usize,
}

/// A request that has begun, and whose response is not sent yet.
struct Exchange<'a> {
    api: &'static Api,
    version: i16,
    correlation_id: i32,
    throttle_ms: i32,
    response: PendingResponse,
    request_memory: HeldBytes,
    read_memory: Option<HeldBytes>,
    _window: SemaphorePermit<'a>,
}

enum PendingResponse {
    Complete(Box<dyn Wire + Send>),
    Produce(BegunProduce),
    /// A message of SASL without a header.
    Raw(Bytes),
}

/// Serves a connection whose first bytes have arrived, until it ends. It calls `admit` once, when the client needs no
/// further login.
pub(crate) async fn serve(
    shared: &Shared,
    socket: TcpStream,
    peer: SocketAddr,
    endpoint: &KafkaEndpoint,
    admit: &(dyn Fn() + Sync),
) {
    // For the handshake of TLS and the login together.
    let deadline = Instant::now() + shared.options.read_timeout;
    let mut stream = match shared.unless_draining(open(shared, socket, deadline)).await {
        Some(Ok(stream)) => stream,
        Some(Err(error)) => return shared.report(peer, &error),
        None => return,
    };
    if let Err(error) = exchange_frames(shared, &mut stream, peer, endpoint, deadline, admit).await {
        shared.report(peer, &error);
    }
    let closing = async {
        stream.shutdown().await?;
        io::copy(&mut stream, &mut io::sink()).await
    };
    let _ = timeout(LINGER, closing).await;
}

async fn open(shared: &Shared, socket: TcpStream, deadline: Instant) -> Result<Stream, ConnectionError> {
    socket.set_nodelay(true)?;
    let Some(acceptor) = &shared.options.tls else { return Ok(Stream::Plain(socket)) };
    if Protocol::peek(&socket).await? == Protocol::Plain {
        // It gets no alert, whose first bytes Java's client would take for the length of a huge frame.
        return Err(ConnectionError::NoTls);
    }
    let accepted = timeout_at(deadline, acceptor.accept(socket)).await;
    accepted.map_err(|_| ConnectionError::LoginTooSlow)?.map_err(ConnectionError::Handshake)
}

async fn exchange_frames(
    shared: &Shared,
    stream: &mut Stream,
    peer: SocketAddr,
    endpoint: &KafkaEndpoint,
    deadline: Instant,
    admit: &(dyn Fn() + Sync),
) -> Result<(), ConnectionError> {
    let Some(engine) = shared.wait_for_input(shared.engine.wait()).await else { return Ok(()) };
    let advertised = endpoint.advertise.clone().unwrap_or(stream.tcp().local_addr()?.into());
    let login = ClientLogin::new(engine, peer, stream.is_tls(), stream.client_identity());
    let session = Session {
        peer,
        login,
        node_id: engine.node_id().0.cast_signed(),
        endpoint: endpoint.name.clone(),
        advertised,
        new_members: Mutex::default(),
        first_partition: AtomicUsize::new(0),
        share: ConnectionSessions::new(&shared.share_sessions),
    };
    let connection =
        Connection { shared, engine, session, admit, window: Semaphore::new(limits::KAFKA_INFLIGHT_BYTES_MAX) };
    let (input, output) = io::split(stream);
    let (begun, to_send) = mpsc::channel(limits::KAFKA_INFLIGHT_PRODUCES_MAX);
    // After an invalid request, the earlier ones still get their responses.
    let reading = async { Ok(connection.read(Input::new(input), begun).await) };
    tokio::select! {
        biased;
        ended = async { tokio::try_join!(biased; reading, connection.write(output, to_send)) } => ended?.0,
        error = connection.session.login.until_ended(engine, deadline) => Err(error),
        () = until_evicted(engine, endpoint) => Ok(()),
    }
}

/// Returns when this node is out of service, and the client should move to another one. A client that waits for a
/// response would not ask the others.
async fn until_evicted(engine: &Engine, endpoint: &KafkaEndpoint) {
    loop {
        engine.until_replaced().await;
        sleep_until(Instant::now() + EVICTION_DELAY).await;
        if api::has_replacement(engine, endpoint.name.as_deref()) {
            return;
        }
    }
}

impl Shared {
    pub(crate) fn new(options: KafkaOptions, engine: Arc<SetOnce<Engine>>) -> Self {
        Self {
            connections: PermitPool::new(options.max_connections, "Kafka connections of this node"),
            options,
            metrics: Metrics::default(),
            draining: SetOnce::new(),
            engine,
            produces: ByteBudget::new(MemoryBudget::Incoming.bytes(), limits::INCOMING_BYTES_FREE),
            other_requests: ByteBudget::new(MemoryBudget::Incoming.bytes(), limits::INCOMING_BYTES_FREE),
            outgoing: ByteBudget::new(MemoryBudget::Answers.bytes(), limits::ANSWER_BYTES_FREE),
            share_sessions: ShareSessions::default(),
            close_warning: RareWarning::new(WARNINGS_A_SECOND_MAX, Duration::from_secs(1)),
        }
    }

    /// Waits for the first bytes of a new connection, and returns whether they have come. A client that has to log in
    /// gets less time.
    pub(crate) async fn wait_for_start(&self, socket: &TcpStream) -> bool {
        let needs_login = self.engine.get().is_some_and(Engine::needs_login);
        let wait_max = if needs_login { self.options.read_timeout } else { IDLE_MAX };
        matches!(self.unless_draining(timeout(wait_max, socket.peek(&mut [0]))).await, Some(Ok(Ok(1..))))
    }

    /// The result of `input`; none if the connection is idle for too long, or the listener drains.
    async fn wait_for_input<T>(&self, input: impl Future<Output = T>) -> Option<T> {
        self.unless_draining(timeout(IDLE_MAX, input)).await?.ok()
    }

    async fn unless_draining<T>(&self, work: impl Future<Output = T>) -> Option<T> {
        tokio::select! {
            biased;
            result = work => Some(result),
            _ = self.draining.wait() => None,
        }
    }

    /// Logs and counts why a connection ends.
    fn report(&self, peer: SocketAddr, reason: &ConnectionError) {
        if let ConnectionError::Io(error) = reason {
            return tracing::debug!(%peer, %error, "a Kafka connection broke");
        }
        self.metrics.rejected.inc();
        if self.close_warning.is_due() {
            tracing::warn!(%peer, %reason, "a Kafka connection was closed");
        } else {
            tracing::debug!(%peer, %reason, "a Kafka connection was closed");
        }
    }
}

impl Connection<'_> {
    async fn read<'a>(
        &'a self,
        mut input: Input<'_>,
        begun: mpsc::Sender<Exchange<'a>>,
    ) -> Result<(), ConnectionError> {
        let shared = self.shared;
        let mut sizes = FrameSizes::default();
        let mut counted = None;
        self.count(&mut counted)?;
        while !shared.draining.initialized()
            && let Ok(slot) = begun.reserve().await
            && let Some(has_more) = shared.wait_for_input(input.has_more()).await
            && has_more?
            && let Some(frame) = shared.unless_draining(self.next_frame(&mut input, sizes)).await
        {
            let (frame, throttle) = frame?;
            sizes.largest = sizes.largest.max(frame.bytes.len());
            if frame.api.key == produce::Request::API.key {
                sizes.last_produce = frame.bytes.len();
            }
            let Some(exchange) = self.begin(frame, &throttle, &mut input).await? else { break };
            if !api::is_open(exchange.api) {
                // Clients take a denial as final. If only the login has ended, they must connect and log in again.
                self.engine.check_login(self.session.login.who()).map_err(ConnectionError::LoginEnded)?;
            }
            self.count(&mut counted)?;
            slot.send(exchange);
            self.session.login.check_exchange()?;
        }
        Ok(())
    }

    /// Counts the connection for its principal, as soon as it has one.
    fn count(&self, counted: &mut Option<(Principal, CountedConnection, Permit)>) -> Result<(), ConnectionError> {
        let who = self.session.login.who();
        if counted.as_ref().is_some_and(|(old, ..)| old == who) || self.session.login.is_missing(self.engine) {
            return Ok(());
        }
        let is_first = counted.take().is_none();
        *counted = Some((who.clone(), self.engine.meter(who).connect()?, self.shared.connections.try_take(who)?));
        if is_first {
            (self.admit)();
        }
        Ok(())
    }

    /// A request gets memory only when the login and the quotas allow it.
    async fn next_frame(&self, input: &mut Input<'_>, sizes: FrameSizes) -> Result<(Frame, Throttle), ConnectionError> {
        let Self { shared, engine, .. } = self;
        let login = &self.session.login;
        let start = read_start(shared, input, login.expects_raw_frame()).await?;
        if !api::is_open(start.api) && login.is_missing(engine) {
            return Err(login.missing_for(start.api.name));
        }
        // After a large request, the next one of this connection counts as large too. So the reserve is for the other
        // connections.
        let who = login.who();
        let bytes = start.length.max(sizes.last_produce);
        let throttle = Throttle::pass(engine, who, start.api, bytes, IDLE_MAX).await?;
        Ok((read_frame(shared, input, start, who, sizes.largest).await?, throttle))
    }

    /// Returns none if the request was cancelled; then the connection ends.
    async fn begin(
        &self,
        Frame { api, is_raw, bytes, mut memory }: Frame,
        throttle: &Throttle,
        input: &mut Input<'_>,
    ) -> Result<Option<Exchange<'_>>, ConnectionError> {
        let frame_bytes = bytes.len();
        let is_produce = api.key == produce::Request::API.key;
        self.shared.metrics.requests.get_or_create(&[("api", api.name)]).inc();
        let permits = limits::KAFKA_INFLIGHT_BYTES_MAX.min(if is_produce { frame_bytes } else { usize::MAX });
        let window = self.window.acquire_many(permits as u32).await.expect("the semaphore is never closed");
        let (RequestHeader { version, correlation_id, client_id, .. }, body) = if is_raw {
            (RequestHeader::default(), bytes)
        } else {
            RequestHeader::decode(bytes).map_err(ConnectionError::Header)?
        };
        let Self { engine, session, .. } = self;
        let client_id = client_id.unwrap_or_default();
        tracing::trace!(peer = %session.peer, client_id, api = api.name, version, "a Kafka request begins");
        let mut call = Call {
            engine,
            who: session.login.who(),
            version,
            client_id,
            session,
            read_memory: Mutex::default(),
            caught_up: Default::default(),
        };
        let response = if is_raw {
            PendingResponse::Raw(session.login.respond(engine, &body).await?.message)
        } else if !api.versions.contains(&version) {
            // Only ApiVersions comes here. Every client can read version 0 of its response.
            call.version = 0;
            PendingResponse::Complete(Box::new(api::unsupported_version()))
        } else if is_produce {
            let request: produce::Request = api::decode(version, body, &mut memory)?;
            // A client that has given up sends the records again, unless it expects no response.
            if !throttle.waited.is_zero() && request.acks != 0 && input.has_left(throttle.waited, memory.budget()).await
            {
                return Ok(None);
            }
            let expects_response = request.acks != 0;
            let has_left = async {
                sleep_until(Instant::now() + PRODUCE_PATIENCE).await;
                closed(input).await;
            };
            tokio::select! {
                biased;
                begun = api::produce(&call, request, frame_bytes) => PendingResponse::Produce(begun),
                () = has_left, if expects_response => return Ok(None),
            }
        } else {
            let handler = api::handle(&call, api, body, &mut memory)?;
            let wait = Wait::of(api);
            tokio::select! {
                biased;
                response = handler => PendingResponse::Complete(response),
                () = closed(input), if wait != Wait::Short => return Ok(None),
                _ = self.shared.draining.wait(), if wait == Wait::ForMembers => return Ok(None),
            }
        };
        let version = call.version;
        let read_memory = call.read_memory.into_inner();
        throttle.charge(frame_bytes, read_memory.as_ref().map_or(0, HeldBytes::bytes));
        Ok(Some(Exchange {
            api,
            version,
            correlation_id,
            throttle_ms: throttle.wait_ms(frame_bytes),
            response,
            request_memory: memory,
            read_memory,
            _window: window,
        }))
    }

    async fn write(
        &self,
        mut output: WriteHalf<&mut Stream>,
        mut to_send: mpsc::Receiver<Exchange<'_>>,
    ) -> Result<(), ConnectionError> {
        while let Some(exchange) = to_send.recv().await {
            let Exchange { api, version, correlation_id, throttle_ms, .. } = exchange;
            let pieces = match exchange.response {
                PendingResponse::Complete(response) => {
                    api.encode_response(version, correlation_id, throttle_ms, &*response)
                }
                PendingResponse::Produce(begun) => match begun.finish().await? {
                    Some(response) => api.encode_response(version, correlation_id, throttle_ms, &response),
                    None => continue,
                },
                PendingResponse::Raw(message) => vec![message],
            };
            drop(exchange.request_memory);
            let bytes: usize = pieces.iter().map(Bytes::len).sum();
            let mut memory = self.shared.outgoing.of(self.session.login.who()).join();
            if !memory.set(bytes.saturating_sub(exchange.read_memory.as_ref().map_or(0, HeldBytes::bytes))) {
                return Err(ConnectionError::OutOfMemory { bytes });
            }
            write_frame(self.shared, &mut output, &pieces, bytes).await?;
        }
        Ok(())
    }
}

/// Returns when the client has closed the connection. Never returns if it has sent another request before.
async fn closed(input: &mut Input<'_>) {
    if input.has_more().await.unwrap_or(false) {
        pending::<()>().await;
    }
}
