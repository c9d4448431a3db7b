//! The life of the Kafka listener: accept connections at all its endpoints up to a limit, and stop.
//!
//! Not here: when the engine opens and closes, which the node decides.

use std::collections::BTreeMap;
use std::future::poll_fn;
use std::io;
use std::net::SocketAddr;
use std::sync::Arc;
use std::task::Poll;
use std::time::Duration;

use levada_engine::Engine;
use levada_threads::{absorb_own_wakes, boxed};
use parking_lot::Mutex;
use prometheus_client::registry::Registry;
use tokio::net::{TcpListener, TcpSocket, TcpStream};
use tokio::sync::SetOnce;
use tokio::task::{AbortHandle, JoinSet};
use tokio::time::{Instant, sleep_until, timeout_at};

use crate::connection::{self, Shared};
use crate::options::{KafkaEndpoint, KafkaOptions};

/// Connections that the system accepts before the listener does.
const LISTEN_QUEUE: u32 = 4_096;
/// How long to wait after the system could not accept a connection, mostly because no file descriptor is free.
const ACCEPT_PAUSE: Duration = Duration::from_millis(50);

/// A running listener. Dropping it closes every connection at once.
pub struct KafkaListener {
    shared: Arc<Shared>,
    /// The one task that owns the sockets and all connections.
    accepting: JoinSet<()>,
}

struct Connections {
    shared: Arc<Shared>,
    tasks: JoinSet<()>,
    /// The connections that have sent nothing yet, or have not authenticated, by their number.
    silent: Arc<Mutex<BTreeMap<u64, AbortHandle>>>,
    accepted: u64,
    was_full: bool,
}

impl KafkaListener {
    /// Starts a listener on the current runtime. Requests wait until `engine` is set.
    ///
    /// # Errors
    /// The first address that cannot be listened on, with the reason.
    pub fn start(mut options: KafkaOptions, engine: Arc<SetOnce<Engine>>) -> Result<Self, (SocketAddr, io::Error)> {
        let sockets = options
            .endpoints
            .iter_mut()
            .map(|endpoint| bind(&mut endpoint.listen).map_err(|error| (endpoint.listen, error)));
        let sockets = sockets.collect::<Result<_, _>>()?;
        let shared = Arc::new(Shared::new(options, engine));
        let (tasks, silent) = Default::default();
        let connections = Connections { shared: shared.clone(), tasks, silent, accepted: 0, was_full: false };
        let mut accepting = JoinSet::new();
        accepting.spawn(connections.run(sockets));
        Ok(Self { shared, accepting })
    }

    /// Where it listens, with the ports that the system selected.
    pub fn endpoints(&self) -> &[KafkaEndpoint] {
        &self.shared.options.endpoints
    }

    /// The address of the first endpoint.
    pub fn address(&self) -> SocketAddr {
        self.endpoints()[0].listen
    }

    /// Returns the listener's metrics, which continue to change.
    pub fn metrics(&self) -> Registry {
        self.shared.metrics.registry()
    }

    /// Stops accepting connections and requests. Each connection closes when its running requests have their responses.
    /// A waiting Fetch gets its response when the engine closes.
    pub fn drain(&self) {
        // It fails only if this was called before.
        let _ = self.shared.draining.set(());
    }

    /// Drains, waits until `deadline` for the connections, and closes those that still run then.
    #[boxed]
    pub async fn stop(mut self, deadline: Instant) {
        self.drain();
        let _ = timeout_at(deadline, self.accepting.join_next()).await;
        self.accepting.shutdown().await;
    }
}

impl Connections {
    async fn run(mut self, sockets: Vec<TcpListener>) {
        let _vital = levada_model::Vital;
        let mut endpoint = 0;
        loop {
            tokio::select! {
                biased;
                _ = self.shared.draining.wait() => break,
                Some(_) = self.tasks.join_next() => {}
                accepted = accept(&sockets, &mut endpoint) => match accepted {
                    Ok((stream, peer)) => self.add(stream, peer, endpoint).await,
                    Err(error) => {
                        tracing::warn!(%error, "a Kafka connection could not be accepted");
                        sleep_until(Instant::now() + ACCEPT_PAUSE).await;
                    }
                },
            }
            self.shared.metrics.connections.set(self.tasks.len() as i64);
        }
        drop(sockets);
        while self.tasks.join_next().await.is_some() {}
    }

    /// Adds a connection. At the limit, it replaces the oldest one that is silent or has not logged in. If there is
    /// none, the new one is closed.
    async fn add(&mut self, stream: TcpStream, peer: SocketAddr, endpoint: usize) {
        let connections_max = self.shared.options.max_connections;
        let is_full = self.tasks.len() >= connections_max;
        if !std::mem::replace(&mut self.was_full, is_full) && is_full {
            tracing::warn!(connections_max, "too many Kafka connections: silent ones are closed first, then new ones");
        }
        if is_full {
            self.shared.metrics.rejected.inc();
            let Some((_, oldest)) = self.silent.lock().pop_first() else { return };
            oldest.abort();
            self.tasks.join_next().await;
        }
        self.accepted += 1;
        let shared = self.shared.clone();
        let silent = self.silent.clone();
        let number = self.accepted;
        // Locked first, so that the task cannot remove its entry before it exists.
        let mut entries = self.silent.lock();
        let task = self.tasks.spawn(async move {
            if shared.wait_for_start(&stream).await {
                let endpoint = &shared.options.endpoints[endpoint];
                let admit = &|| drop(silent.lock().remove(&number));
                // Boxed, so that a silent connection needs neither this state nor a buffer.
                absorb_own_wakes(Box::pin(connection::serve(&shared, stream, peer, endpoint, admit)).as_mut()).await;
            }
            silent.lock().remove(&number);
        });
        entries.insert(number, task);
    }
}

/// Listens, and puts the selected port into the address.
fn bind(address: &mut SocketAddr) -> io::Result<TcpListener> {
    let socket = if address.is_ipv4() { TcpSocket::new_v4()? } else { TcpSocket::new_v6()? };
    socket.set_reuseaddr(true)?;
    socket.bind(*address)?;
    let listener = socket.listen(LISTEN_QUEUE)?;
    *address = listener.local_addr()?;
    Ok(listener)
}

/// Accepts at any socket, and sets `index` to it. The search begins after `index`, so that a busy socket delays no
/// other.
async fn accept(sockets: &[TcpListener], index: &mut usize) -> io::Result<(TcpStream, SocketAddr)> {
    let accepted = poll_fn(|context| {
        for _ in sockets {
            *index = (*index + 1) % sockets.len();
            if let Poll::Ready(accepted) = sockets[*index].poll_accept(context) {
                return Poll::Ready(accepted);
            }
        }
        Poll::Pending
    });
    accepted.await
}
