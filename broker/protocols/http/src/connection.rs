//! Connections: accepted up to a limit, closed when they are idle or stalled, drained at a shutdown.
//!
//! The time-outs of a request's head and of idle connections are checked here and not by hyper, whose one timer for
//! both would close an idle connection as soon as a slow head.

mod activity;
mod body;
mod gate;
mod head_rules;
mod permits;
mod schema_quota;
mod senders;
mod service;
mod streams;

pub(crate) use gate::{Client, Gate};
pub(crate) use permits::{ConnectionPermit, Permits};
pub(crate) use service::{HttpService, note_route};

use std::io;
use std::net::IpAddr;
use std::pin::pin;
use std::sync::Arc;
use std::time::Duration;

use axum::body::Body;
use axum::response::Response;
use futures_util::stream::{FuturesUnordered, StreamExt};
use http::{Method, Request, header};
use hyper::body::Incoming;
use hyper::server::conn::http1;
use hyper::service::service_fn;
use hyper_util::rt::{TokioIo, TokioTimer};
use levada_access::Fingerprint;
use levada_engine::PeerRejection;
use levada_model::limits::CURSOR_CHARS_MAX;
use levada_model::{RareWarning, Vital};
use levada_threads::absorb_own_wakes;
use levada_tls::{NodeTls, Protocol, Stream};
use tokio::net::{TcpListener, TcpStream};
use tokio::sync::{OwnedSemaphorePermit, watch};

use crate::options::ServerOptions;
use crate::peers::{self, PeerCaller, PeerEndpoint};
use crate::state::PlainSocket;
use activity::{Activity, Busy, OpenConnections, Times, WatchedStream, now_ms};
use body::{LingeringBody, ResponseBody};
use permits::WaitingConnections;

/// hyper keeps this many headers on the stack; more cost an allocation for each request.
const HEADERS_ON_STACK: usize = 100;
/// How many times the headers and bytes of our limits hyper accepts, so that the response can be a problem.
const HEAD_SLACK_FACTOR: usize = 4;
/// Most bytes that hyper reads ahead, unless the head may be larger. It also buffers so many of a response, and the
/// piece that exceeds it, before the socket accepts them: this is what a reader that stalls costs here.
const BUFFER_BYTES: usize = 128 << 10;
/// How long to wait after the system could not accept a connection, mostly because no file descriptor is free.
const ACCEPT_PAUSE: Duration = Duration::from_millis(50);

/// The phases of the server, in their order.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum Phase {
    /// Requests are accepted.
    Serving,
    /// Running requests are finished; no new ones are accepted.
    Draining,
    /// Running requests are aborted.
    Aborting,
}

/// Accepts connections and serves them.
pub(crate) struct Acceptor {
    service: HttpService,
    phase: watch::Receiver<Phase>,
    permits: Arc<Permits>,
    peers: PeerEndpoint,
    tls: Option<levada_tls::Acceptor>,
    certificate_warning: RareWarning,
    handshake_warning: RareWarning,
    limit_warning: RareWarning,
    node_tls: Option<Arc<NodeTls>>,
    http: http1::Builder,
    times: Times,
    open: Arc<OpenConnections>,
}

impl Acceptor {
    pub(crate) fn new(
        options: &ServerOptions,
        service: HttpService,
        phase: watch::Receiver<Phase>,
        permits: Arc<Permits>,
        peers: PeerEndpoint,
    ) -> Self {
        let http = http(options);
        let times = Times::new(options);
        let tls = options.tls.clone();
        let node_tls = options.node_tls.clone();
        Self {
            service,
            phase,
            permits,
            peers,
            tls,
            node_tls,
            certificate_warning: RareWarning::default(),
            handshake_warning: RareWarning::default(),
            limit_warning: RareWarning::default(),
            http,
            times,
            open: Arc::default(),
        }
    }

    /// Accepts until the server drains.
    pub(crate) async fn run(self, listener: TcpListener) {
        let _vital = Vital;
        tokio::spawn(OpenConnections::find_late(Arc::downgrade(&self.open), self.times));
        let this = Arc::new(self);
        let mut phase = this.phase.clone();
        let mut waiting = WaitingConnections::default();
        loop {
            let accepted = tokio::select! {
                accepted = this.accept(&listener, &mut waiting) => accepted,
                _ = phase.wait_for(|phase| *phase != Phase::Serving) => return,
            };
            this.open.set_full(false);
            match accepted {
                Ok((stream, permit)) => {
                    let this = Arc::clone(&this);
                    tokio::spawn(async move { this.serve(stream, permit).await });
                }
                Err(error) => {
                    tracing::warn!(%error, "a connection could not be accepted");
                    #[expect(clippy::disallowed_methods, reason = "no notification comes when it is possible again")]
                    tokio::time::sleep(ACCEPT_PAUSE).await;
                }
            }
        }
    }

    /// The next connection that has a permit. While all permits are used and no connection is idle, one more waits here
    /// and the others in the system's queue. A node with peers continues to accept, to find their connections.
    async fn accept(
        &self,
        listener: &TcpListener,
        waiting: &mut WaitingConnections,
    ) -> io::Result<(TcpStream, ConnectionPermit)> {
        if waiting.is_empty() {
            waiting.push(listener.accept().await?.0);
        }
        let mut permit = pin!(self.permit());
        loop {
            tokio::select! {
                biased;
                permit = permit.as_mut() => {
                    return Ok((waiting.pop().expect("one was accepted"), self.permits.for_client(permit)));
                }
                of_peer = waiting.next_peer(&self.permits) => return Ok(of_peer),
                accepted = async { self.permits.has_peers.wait().await; listener.accept().await } => {
                    waiting.push(accepted?.0);
                }
            }
        }
    }

    /// A permit for a new connection. If none is free, the connection that is idle for longest is closed.
    async fn permit(&self) -> OwnedSemaphorePermit {
        if let Ok(permit) = Arc::clone(&self.permits.clients).try_acquire_owned() {
            return permit;
        }
        if self.limit_warning.is_due() {
            let connections_max = self.permits.clients_max;
            tracing::warn!(connections_max, "too many HTTP connections: a new one replaces an idle one, or waits");
        }
        // From now on connections notify it when they become idle.
        self.open.set_full(true);
        let mut permit = pin!(Arc::clone(&self.permits.clients).acquire_owned());
        let permit = loop {
            tokio::select! {
                biased;
                permit = permit.as_mut() => break permit,
                () = self.open.close_idle() => {}
            }
        };
        permit.expect("the semaphore is never closed")
    }

    async fn serve(&self, stream: TcpStream, permit: ConnectionPermit) {
        if let Err(error) = absorb_own_wakes(pin!(self.serve_http(stream, Arc::new(permit)))).await {
            tracing::debug!(%error, "a connection broke");
        }
    }

    async fn serve_http(
        &self,
        stream: TcpStream,
        permit: Arc<ConnectionPermit>,
    ) -> Result<(), Box<dyn std::error::Error + Send + Sync>> {
        stream.set_nodelay(true)?;
        limit_unsent(&stream)?;
        let local = stream.local_addr()?.ip();
        let remote = stream.peer_addr()?.ip();
        let activity = Arc::new(Activity::new(&self.open));
        let _listed = self.open.list(&activity);
        // The handshake counts as a part of the head of the first request.
        let stream = tokio::select! {
            biased;
            stream = self.handshake(stream) => stream?,
            _ = self.until_closing(&activity, false) => return Ok(()),
        };
        let client = Arc::new(Client::new(remote, local, stream.is_tls(), stream.client_identity()));
        let info = ConnectionInfo { remote, node_key: stream.node_key(), client, permit, phase: self.phase.clone() };
        let io = TokioIo::new(WatchedStream::new(stream, Arc::clone(&activity)));
        // hyper keeps room for this future as long as the connection lives. A stream needs that room only for its
        // start.
        let service = service_fn(|request| Box::pin(self.respond(request, &info, &activity, Busy::begin(&activity))));
        let mut connection = pin!(self.http.serve_connection(io, service).with_upgrades());
        let mut is_draining = false;
        loop {
            // The set polls its future only after that was woken. Otherwise each request would take locks that all
            // connections share.
            let mut watcher = FuturesUnordered::new();
            watcher.push(self.until_closing(&activity, is_draining));
            tokio::select! {
                done = connection.as_mut() => return Ok(done?),
                closing = watcher.select_next_some() => match closing {
                    Closing::Now => return Ok(()),
                    Closing::AfterResponse => {
                        is_draining = true;
                        connection.as_mut().graceful_shutdown();
                    }
                }
            }
        }
    }

    /// Waits for the first bytes, and runs the TLS that they ask for. HTTP rejects a TLS that the server does not have.
    async fn handshake(&self, stream: TcpStream) -> io::Result<Stream> {
        match (Protocol::peek(&stream).await?, &self.tls, &self.node_tls) {
            (Protocol::Tls, Some(tls), _) => {
                let peer = stream.peer_addr()?;
                // The client's own error names neither the cause nor the remedy.
                tls.accept(stream).await.inspect_err(|reason| match reason.kind() {
                    io::ErrorKind::PermissionDenied if self.certificate_warning.is_due() => {
                        tracing::warn!(%peer, %reason, "rejected the certificate of a client");
                    }
                    io::ErrorKind::InvalidData if self.handshake_warning.is_due() => {
                        tracing::warn!(%peer, %reason, "the TLS handshake with a client failed");
                    }
                    _ => {}
                })
            }
            (Protocol::Peer, _, Some(tls)) => Arc::clone(tls).accept(stream).await,
            _ => Ok(Stream::Plain(stream)),
        }
    }

    /// Returns when a connection has to close. If it `is_draining`, the result is always [`Closing::Now`].
    async fn until_closing(&self, activity: &Activity, is_draining: bool) -> Closing {
        let mut phase = self.phase.clone();
        let awaited = if is_draining { Phase::Aborting } else { Phase::Draining };
        tokio::select! {
            // If the sender was dropped, the server has stopped.
            reached = phase.wait_for(|phase| *phase >= awaited) => {
                let may_respond = reached.is_ok_and(|phase| *phase == Phase::Draining);
                if may_respond { Closing::AfterResponse } else { Closing::Now }
            }
            // If a request has arrived since, it still gets its response.
            () = activity.close_requested(), if !is_draining => {
                if activity.is_silent(now_ms()) { Closing::Now } else { Closing::AfterResponse }
            }
            reason = activity.until_late(self.times) => {
                tracing::debug!(reason, "a connection is closed");
                Closing::Now
            }
        }
    }

    async fn respond(
        &self,
        request: Request<Incoming>,
        info: &ConnectionInfo,
        activity: &Activity,
        busy: Busy,
    ) -> Result<hyper::Response<ResponseBody>, !> {
        let response = if info.node_key.is_some() || request.uri().path().starts_with(peers::PATH_PREFIX) {
            // This future is large, and the connections of clients should not reserve its memory.
            let response = Box::pin(self.respond_to_peer(request, info, activity)).await;
            response.unwrap_or_else(|rejection| peers::reject(&rejection))
        } else {
            let expects_continue = request.headers().contains_key(header::EXPECT);
            let mut request = request.map(|body| Body::new(LingeringBody::new(body, expects_continue)));
            if request.headers().contains_key(header::UPGRADE) {
                request.extensions_mut().insert(info.clone());
            }
            if request.method() == Method::GET && !info.client.is_tls {
                request.extensions_mut().insert(PlainSocket);
            }
            self.service.respond(request, &info.client).await
        };
        Ok(response.map(|body| ResponseBody::new(body, busy)))
    }

    async fn respond_to_peer(
        &self,
        request: Request<Incoming>,
        info: &ConnectionInfo,
        activity: &Activity,
    ) -> Result<Response, PeerRejection> {
        let (head, body) = request.into_parts();
        let caller = self.peers.authorize(&head, info.remote, info.node_key.as_ref())?;
        if caller == PeerCaller::Node {
            self.permits.change_to_peer(&info.permit);
            activity.set_peer();
        }
        self.peers.respond(&head, body, caller).await
    }
}

enum Closing {
    Now,
    AfterResponse,
}

/// What a WebSocket needs to know of its connection. Requests that upgrade the connection contain it.
#[derive(Clone)]
pub(crate) struct ConnectionInfo {
    remote: IpAddr,
    /// The key of the other end, if it uses the TLS of nodes.
    node_key: Option<Fingerprint>,
    /// The connection's client, which must be kept until the socket is closed.
    pub(crate) client: Arc<Client>,
    /// The connection's permit, which must be kept just as long.
    pub(crate) permit: Arc<ConnectionPermit>,
    /// The phase of the server.
    pub(crate) phase: watch::Receiver<Phase>,
}

fn http(options: &ServerOptions) -> http1::Builder {
    let mut http = http1::Builder::new();
    http.timer(TokioTimer::new()).header_read_timeout(None);
    let with_cursor = options.max_header_bytes.saturating_add(CURSOR_CHARS_MAX);
    let head_bytes_max = options.max_header_bytes.saturating_mul(HEAD_SLACK_FACTOR).max(with_cursor);
    http.max_header_size(head_bytes_max).max_buf_size(head_bytes_max.max(BUFFER_BYTES));
    if options.max_headers >= HEADERS_ON_STACK {
        http.max_headers(options.max_headers.saturating_mul(HEAD_SLACK_FACTOR));
    }
    http
}

/// Limits the data that the system buffers for a client. The socket accepts more only after half of it was sent, so
/// this also decides how slowly a client may read.
#[cfg(target_os = "linux")]
fn limit_unsent(stream: &TcpStream) -> io::Result<()> {
    const UNSENT_BYTES: u32 = 128 << 10;
    socket2::SockRef::from(stream).set_tcp_notsent_lowat(UNSENT_BYTES)
}

#[cfg(not(target_os = "linux"))]
fn limit_unsent(_: &TcpStream) -> io::Result<()> {
    Ok(())
}

#[cfg(test)]
mod tests {
    use std::sync::atomic::{AtomicUsize, Ordering};

    use bytes::Bytes;
    use futures_util::{FutureExt, stream};
    use tokio::io::{AsyncWriteExt, duplex};

    use super::*;

    #[tokio::test]
    async fn a_reader_that_stalls_gets_one_buffer_and_no_more() {
        const PIECE: &[u8] = &[b'x'; 32 << 10];
        let produced = Arc::new(AtomicUsize::new(0));
        let count = Arc::clone(&produced);
        let service = service_fn(move |_: Request<Incoming>| {
            let count = Arc::clone(&count);
            let endless = stream::repeat_with(move || {
                count.fetch_add(PIECE.len(), Ordering::Relaxed);
                Ok::<_, !>(Bytes::from_static(PIECE))
            });
            async move { Ok::<_, !>(hyper::Response::new(Body::from_stream(endless))) }
        });
        let (near, mut far) = duplex(1 << 10);
        far.write_all(b"GET / HTTP/1.1\r\nhost: a\r\n\r\n").await.expect("it fits into the buffer");
        let mut connection = pin!(http(&ServerOptions::default()).serve_connection(TokioIo::new(near), service));
        for _ in 0..1_000 {
            assert!(connection.as_mut().now_or_never().is_none(), "it continues");
            tokio::task::yield_now().await;
        }
        let produced = produced.load(Ordering::Relaxed);
        assert!((PIECE.len()..=BUFFER_BYTES + PIECE.len()).contains(&produced), "{produced}");
    }
}
