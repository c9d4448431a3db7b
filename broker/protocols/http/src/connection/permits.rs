//! The permits of connections. Clients and other nodes have their own, so that clients cannot starve replication.

use std::collections::VecDeque;
use std::future::poll_fn;
use std::sync::Arc;
use std::task::{Context, Poll};

use levada_model::limits::PEER_CONNECTIONS_MAX;
use levada_tls::Protocol;
use parking_lot::Mutex;
use prometheus_client::metrics::gauge::Gauge;
use tokio::io::ReadBuf;
use tokio::net::TcpStream;
use tokio::sync::{OwnedSemaphorePermit, Semaphore, SetOnce};

use crate::metrics::GaugeGuard;

/// The maximum number of accepted connections that wait for a permit, on a node with peers.
const WAITING_MAX: usize = 128;
/// The first bytes that a node sends without TLS. It writes the head of its request at once.
const CALL_START: &[u8] = b"POST /peer/";

/// All permits of a server.
pub(crate) struct Permits {
    pub(super) clients: Arc<Semaphore>,
    pub(super) clients_max: u32,
    peers: Arc<Semaphore>,
    /// The metric of the clients' connections.
    connections: Gauge,
    /// Set by the first call to or from another node.
    pub(crate) has_peers: Arc<SetOnce<()>>,
}

/// The permit of a connection, for as long as its socket is used. That of a client counts in the metric.
pub(crate) struct ConnectionPermit(Mutex<(OwnedSemaphorePermit, Option<GaugeGuard>)>);

/// Accepted connections without a permit, oldest first, each with whether its first bytes were checked.
#[derive(Default)]
pub(super) struct WaitingConnections(VecDeque<(TcpStream, bool)>);

impl Permits {
    pub(crate) fn new(clients_max: u32, connections: Gauge) -> Self {
        let [clients, peers] = [clients_max, PEER_CONNECTIONS_MAX].map(|max| Arc::new(Semaphore::new(max as usize)));
        Self { clients, clients_max, peers, connections, has_peers: Arc::default() }
    }

    pub(super) fn for_client(&self, permit: OwnedSemaphorePermit) -> ConnectionPermit {
        ConnectionPermit(Mutex::new((permit, Some(GaugeGuard::new(&self.connections)))))
    }

    /// Replaces the permit of a client by that of a node, if one is free.
    pub(super) fn change_to_peer(&self, permit: &ConnectionPermit) {
        // It fails for all later calls.
        let _ = self.has_peers.set(());
        let mut permit = permit.0.lock();
        if permit.1.is_some()
            && let Ok(of_peer) = Arc::clone(&self.peers).try_acquire_owned()
        {
            *permit = (of_peer, None);
        }
    }

    /// Returns when no client has a connection.
    pub(crate) async fn clients_closed(&self) {
        drop(self.clients.acquire_many(self.clients_max).await.expect("the semaphore is never closed"));
    }

    /// Returns when no connection is left.
    pub(crate) async fn all_closed(&self) {
        self.clients_closed().await;
        drop(self.peers.acquire_many(PEER_CONNECTIONS_MAX).await.expect("the semaphore is never closed"));
    }
}

impl WaitingConnections {
    pub(super) fn is_empty(&self) -> bool {
        self.0.is_empty()
    }

    /// Adds a connection. If too many wait, the oldest is closed: in the system's queue they would block those of
    /// nodes.
    pub(super) fn push(&mut self, stream: TcpStream) {
        if self.0.len() == WAITING_MAX {
            self.0.pop_front();
        }
        self.0.push_back((stream, false));
    }

    pub(super) fn pop(&mut self) -> Option<TcpStream> {
        self.0.pop_front().map(|(stream, _)| stream)
    }

    /// Waits for a connection that begins like the call of a node, and removes it.
    pub(super) async fn next_peer(&mut self, permits: &Permits) -> (TcpStream, ConnectionPermit) {
        poll_fn(|cx| self.find_peer(cx, permits).map_or(Poll::Pending, Poll::Ready)).await
    }

    fn find_peer(&mut self, cx: &mut Context<'_>, permits: &Permits) -> Option<(TcpStream, ConnectionPermit)> {
        let mut unchecked = self.0.iter_mut().enumerate().filter(|(_, (_, is_checked))| !is_checked);
        let (index, permit) = unchecked.find_map(|(index, (stream, is_checked))| {
            let mut start = [0; Protocol::PEEK_BYTES];
            *is_checked = stream.poll_peek(cx, &mut ReadBuf::new(&mut start)).is_ready();
            let peers = (start.starts_with(CALL_START) || Protocol::of(&start) == Protocol::Peer)
                .then(|| Arc::clone(&permits.peers))?;
            Some((index, peers.try_acquire_owned().ok()?))
        })?;
        Some((self.0.remove(index)?.0, ConnectionPermit(Mutex::new((permit, None)))))
    }
}
