//! One connection. Its reading half begins the requests in order, and its writing half sends their responses in order.
//!
//! Several Produce requests may be in progress at once, so that one sync serves them all. Any other request runs alone,
//! after all earlier ones are answered, as in Kafka.

mod frames;

use std::future::pending;
use std::net::SocketAddr;
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use levada_engine::Engine;
use levada_model::{ByteBudget, HeldBytes, Principal, limits};
use parking_lot::Mutex;
use tokio::io::{self, AsyncBufReadExt, AsyncWriteExt, BufReader};
use tokio::net::TcpStream;
use tokio::net::tcp::{ReadHalf, WriteHalf};
use tokio::sync::{Semaphore, SemaphorePermit, SetOnce, mpsc};
use tokio::time::timeout;

use crate::api::{self, BegunProduce, Wait};
use crate::call::{Call, Session};
use crate::codec::{Api, ApiRequest, RequestHeader, Wire};
use crate::failure::ConnectionError;
use crate::messages::produce;
use crate::metrics::Metrics;
use crate::options::KafkaOptions;
use frames::{Frame, read_frame, write_frame};

/// One read of the socket gets several small requests. Larger ones are read directly into their own memory.
const READ_BUFFER_BYTES: usize = 4 << 10;
/// How long a closing connection discards input. With unread input the system would reset the connection, and the client
/// could lose its last responses.
const LINGER: Duration = Duration::from_millis(200);

/// What all connections share.
pub(crate) struct Shared {
    pub(crate) options: KafkaOptions,
    pub(crate) metrics: Metrics,
    /// Set when the listener accepts no more requests.
    pub(crate) draining: SetOnce<()>,
    engine: Arc<SetOnce<Engine>>,
    /// The memory of Produce requests without a response.
    produces: ByteBudget,
    /// That of all other requests. They may wait for minutes, which must not stop producers.
    other_requests: ByteBudget,
    /// The memory of responses that clients have not read yet. The engine limits that of their records.
    outgoing: ByteBudget,
}

struct Connection<'a> {
    shared: &'a Shared,
    engine: &'a Engine,
    who: Principal,
    session: Session,
    /// One permit for each byte of requests that may be in progress.
    window: Semaphore,
}

/// A request that has begun, and whose response is not sent yet.
struct Exchange<'a> {
    api: &'static Api,
    version: i16,
    correlation_id: i32,
    response: PendingResponse,
    request_memory: HeldBytes,
    read_memory: Option<HeldBytes>,
    _window: SemaphorePermit<'a>,
}

enum PendingResponse {
    Complete(Box<dyn Wire + Send>),
    Produce(BegunProduce),
}

/// Serves a connection until it ends.
pub(crate) async fn serve(shared: &Shared, mut stream: TcpStream, peer: SocketAddr) {
    match exchange_frames(shared, &mut stream, peer).await {
        Ok(()) => {}
        Err(ConnectionError::Io(error)) => tracing::debug!(%peer, %error, "a Kafka connection broke"),
        Err(reason) => {
            shared.metrics.rejected.inc();
            tracing::warn!(%peer, %reason, "a Kafka connection was closed");
        }
    }
    if stream.shutdown().await.is_ok() {
        let _ = timeout(LINGER, io::copy(&mut stream, &mut io::sink())).await;
    }
}

async fn exchange_frames(shared: &Shared, stream: &mut TcpStream, peer: SocketAddr) -> Result<(), ConnectionError> {
    stream.set_nodelay(true)?;
    let Some(engine) = shared.wait_for_input(shared.engine.wait()).await else { return Ok(()) };
    let advertised = shared.options.advertise.clone().unwrap_or(stream.local_addr()?.into());
    let session = Session::new(peer, engine.node_id(), advertised);
    let window = Semaphore::new(limits::KAFKA_INFLIGHT_BYTES_MAX);
    let connection = Connection { shared, engine, who: Principal::anonymous(), session, window };
    let (input, output) = stream.split();
    let (begun, to_send) = mpsc::channel(limits::KAFKA_INFLIGHT_PRODUCES_MAX);
    // After an invalid request, the earlier ones still get their responses.
    let reading = async { Ok(connection.read(BufReader::with_capacity(READ_BUFFER_BYTES, input), begun).await) };
    tokio::try_join!(biased; reading, connection.write(output, to_send))?.0
}

impl Shared {
    pub(crate) fn new(options: KafkaOptions, engine: Arc<SetOnce<Engine>>) -> Self {
        Self {
            options,
            metrics: Metrics::default(),
            draining: SetOnce::new(),
            engine,
            produces: ByteBudget::new(limits::INCOMING_BYTES_MAX, limits::INCOMING_BYTES_FREE),
            other_requests: ByteBudget::new(limits::INCOMING_BYTES_MAX, limits::INCOMING_BYTES_FREE),
            outgoing: ByteBudget::new(limits::ANSWERS_BYTES_MAX, limits::ANSWER_BYTES_FREE),
        }
    }

    /// The result of `input`; none if the connection is idle for too long, or the listener drains.
    pub(crate) async fn wait_for_input<T>(&self, input: impl Future<Output = T>) -> Option<T> {
        self.unless_draining(timeout(Duration::from_millis(limits::KAFKA_IDLE_MS_MAX), input)).await?.ok()
    }

    async fn unless_draining<T>(&self, work: impl Future<Output = T>) -> Option<T> {
        tokio::select! {
            biased;
            result = work => Some(result),
            _ = self.draining.wait() => None,
        }
    }
}

impl Connection<'_> {
    async fn read<'a>(
        &'a self,
        mut input: BufReader<ReadHalf<'_>>,
        begun: mpsc::Sender<Exchange<'a>>,
    ) -> Result<(), ConnectionError> {
        let (shared, mut largest_bytes) = (self.shared, 0);
        while !shared.draining.initialized()
            && let Ok(place) = begun.reserve().await
            && let Some(available) = shared.wait_for_input(input.fill_buf()).await
            && !available?.is_empty()
            && let Some(frame) = shared.unless_draining(read_frame(shared, &mut input, largest_bytes)).await
        {
            let frame = frame?;
            largest_bytes = largest_bytes.max(frame.bytes.len());
            let Some(exchange) = self.begin(frame, &mut input).await? else { break };
            place.send(exchange);
        }
        Ok(())
    }

    /// Returns none if the request was cancelled; then the connection ends.
    async fn begin(
        &self,
        Frame { api, bytes, mut memory }: Frame,
        input: &mut BufReader<ReadHalf<'_>>,
    ) -> Result<Option<Exchange<'_>>, ConnectionError> {
        let (frame_bytes, is_produce) = (bytes.len(), api.key == produce::Request::API.key);
        self.shared.metrics.requests.get_or_create(&[("api", api.name)]).inc();
        let permits = limits::KAFKA_INFLIGHT_BYTES_MAX.min(if is_produce { frame_bytes } else { usize::MAX });
        let window = self.window.acquire_many(permits as u32).await.expect("the semaphore is never closed");
        let (RequestHeader { version, correlation_id, client_id, .. }, body) =
            RequestHeader::decode(bytes).map_err(ConnectionError::Header)?;
        let (Self { engine, who, session, .. }, client_id) = (self, client_id.unwrap_or_default());
        tracing::trace!(peer = %session.peer, client_id, api = api.name, version, "a Kafka request begins");
        let mut call = Call {
            engine,
            who,
            version,
            client_id,
            session,
            read_memory: Mutex::default(),
            caught_up: Default::default(),
        };
        let response = if !api.versions.contains(&version) {
            // Only ApiVersions comes here. Every client can read version 0 of its response.
            call.version = 0;
            PendingResponse::Complete(Box::new(api::unsupported_version()))
        } else if is_produce {
            PendingResponse::Produce(api::produce(&call, api::decode(version, body, &mut memory)?, frame_bytes).await)
        } else {
            let (handler, wait) = (api::handle(&call, api, body, &mut memory)?, Wait::of(api));
            tokio::select! {
                biased;
                response = handler => PendingResponse::Complete(response),
                () = closed(input), if wait != Wait::Short => return Ok(None),
                _ = self.shared.draining.wait(), if wait == Wait::ForMembers => return Ok(None),
            }
        };
        let (version, read_memory) = (call.version, call.read_memory.into_inner());
        Ok(Some(Exchange {
            api,
            version,
            correlation_id,
            response,
            request_memory: memory,
            read_memory,
            _window: window,
        }))
    }

    async fn write(
        &self,
        mut output: WriteHalf<'_>,
        mut to_send: mpsc::Receiver<Exchange<'_>>,
    ) -> Result<(), ConnectionError> {
        while let Some(exchange) = to_send.recv().await {
            let response = match exchange.response {
                PendingResponse::Complete(response) => response,
                PendingResponse::Produce(begun) => match begun.finish().await? {
                    Some(response) => Box::new(response),
                    None => continue,
                },
            };
            let pieces = exchange.api.encode_response(exchange.version, exchange.correlation_id, &*response);
            drop((response, exchange.request_memory));
            let bytes: usize = pieces.iter().map(Bytes::len).sum();
            let mut memory = self.shared.outgoing.join();
            if !memory.set(bytes.saturating_sub(exchange.read_memory.as_ref().map_or(0, HeldBytes::bytes))) {
                return Err(ConnectionError::OutOfMemory { bytes });
            }
            write_frame(self.shared, &mut output, &pieces, bytes).await?;
        }
        Ok(())
    }
}

/// Returns when the client has closed the connection. Never returns if it has sent another request before.
async fn closed(input: &mut BufReader<ReadHalf<'_>>) {
    if input.fill_buf().await.is_ok_and(|next| !next.is_empty()) {
        pending::<()>().await;
    }
}
