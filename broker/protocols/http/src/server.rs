//! The life of the HTTP server: listen, serve, and stop.
//!
//! Not here: when the engine opens and closes, which the node decides.

use std::io;
use std::net::SocketAddr;
use std::sync::Arc;
use std::time::{Duration, SystemTime};

use levada_engine::{Engine, Peers};
use levada_threads::boxed;
use prometheus_client::registry::Registry;
use socket2::SockRef;
use thiserror::Error;
use tokio::net::TcpListener;
use tokio::sync::{SetOnce, watch};
use tokio::task::{JoinHandle, JoinSet};
use tokio::time::{Instant, timeout, timeout_at};

use crate::backend::Backend;
use crate::connection::{Acceptor, Gate, HttpService, Permits, Phase};
use crate::options::{OptionError, ServerOptions};
use crate::peers::{HttpPeers, PeerEndpoint};
use crate::routes::{file_paths, router, take_samples};
use crate::state::AppState;

/// Connections that the system accepts before the server does, if its own limit (`net.core.somaxconn`) allows as many.
/// It drops further ones, and their clients try again only after a second; 128 are too few when hundreds come at once.
const LISTEN_QUEUE: i32 = 4_096;

/// Why a server did not start.
#[derive(Debug, Error)]
pub enum StartError {
    /// An option has an invalid value.
    #[error(transparent)]
    Option(#[from] OptionError),
    /// hyper panics on each connection if it cannot write the time as a `Date` header.
    #[error("the clock of this system is before 1970; set it to the right time")]
    Clock,
    /// The address cannot be listened on.
    #[error("cannot listen on {address}; choose another address with --listen, or port 0 for any free port")]
    Listen {
        address: SocketAddr,
        /// The error of the system.
        source: io::Error,
    },
}

/// A running HTTP server. Dropping it closes every connection at once.
pub struct Server {
    address: SocketAddr,
    state: AppState,
    phase: watch::Sender<Phase>,
    permits: Arc<Permits>,
    peers: Arc<HttpPeers>,
    accepting: JoinHandle<()>,
    /// The server's tasks, which end when the server is dropped.
    tasks: JoinSet<()>,
}

impl Server {
    /// Starts a server. It listens when this returns, and responds with 503 `starting` until `backend` is set.
    ///
    /// # Errors
    /// When an option or the clock is invalid, or the address cannot be listened on.
    #[boxed]
    pub async fn start(options: &ServerOptions, backend: Arc<SetOnce<Backend>>) -> Result<Self, StartError> {
        options.check()?;
        #[expect(
            clippy::disallowed_methods,
            reason = "the Date header reads the system's clock, whatever the broker's is"
        )]
        check_clock(SystemTime::now())?;
        let state = AppState::new(options, backend);
        let gate = Gate::new(options, state.clone(), file_paths(options.dashboard))?;
        let connections_max = u32::try_from(options.max_connections).expect("the options were checked");
        let listener =
            listen(options.listen).map_err(|source| StartError::Listen { address: options.listen, source })?;
        let address = listener.local_addr().map_err(|source| StartError::Listen { address: options.listen, source })?;
        let service = HttpService::new(router(state.clone(), options.dashboard), gate, state.clone());
        let (phase, phase_changes) = watch::channel(Phase::Serving);
        let permits = Arc::new(Permits::new(connections_max, state.metrics().connections().clone()));
        let endpoint = PeerEndpoint::new(options.cluster_secret.clone(), options.node_tls.clone(), state.clone());
        let peers = Arc::new(HttpPeers::new(
            address,
            options.cluster_secret.clone(),
            options.node_tls.clone(),
            Arc::clone(&permits.has_peers),
        ));
        let acceptor = Acceptor::new(options, service, phase_changes, Arc::clone(&permits), endpoint);
        let accepting = tokio::spawn(acceptor.run(listener));
        let mut tasks = JoinSet::new();
        tasks.spawn(take_samples(state.clone()));
        Ok(Self { address, state, phase, permits, peers, accepting, tasks })
    }

    /// The address on which the server listens, with the port that the system selected.
    pub fn address(&self) -> SocketAddr {
        self.address
    }

    /// The transport with which this node calls the others.
    pub fn peers(&self) -> Arc<dyn Peers> {
        self.peers.clone()
    }

    /// The cell for the engine that responds to other nodes. Set it before the engine joins them.
    pub fn engine_for_peers(&self) -> Arc<SetOnce<Engine>> {
        self.state.engine_for_peers()
    }

    /// Makes `/readyz` fail, so that load balancers choose other nodes. All requests are still served.
    pub fn announce_shutdown(&self) {
        self.state.announce_shutdown();
    }

    /// Shows more metrics with its own, such as those of another listener.
    pub fn add_metrics(&self, registry: Registry) {
        self.state.metrics().add(registry);
    }

    /// Waits until `deadline` for the verified deliveries of inlets that run now. Their senders may never retry.
    #[boxed]
    pub async fn finish_deliveries(&self, deadline: Instant) {
        let _ = timeout_at(deadline, self.state.finish_deliveries()).await;
    }

    /// Stops accepting connections, and waits for at most `time_max` until the running requests have finished. Then it
    /// notifies the responses without an end that the engine will close.
    ///
    /// The deliveries of inlets have time until `deliveries_end`.
    #[boxed]
    pub async fn drain(&mut self, time_max: Duration, deliveries_end: Instant) {
        self.phase.send_replace(Phase::Draining);
        self.tasks.shutdown().await;
        // The task owns the listener.
        let _ = (&mut self.accepting).await;
        let _ = timeout(time_max, self.permits.all_closed()).await;
        self.finish_deliveries(deliveries_end).await;
        self.state.close();
    }

    /// Waits until `deadline` for the connections that are left, and closes those that still run then. Call
    /// [`drain`](Self::drain) before.
    #[boxed]
    pub async fn stop(self, deadline: Instant) {
        let _ = timeout_at(deadline, self.permits.clients_closed()).await;
        self.phase.send_replace(Phase::Aborting);
        self.permits.all_closed().await;
    }
}

fn check_clock(now: SystemTime) -> Result<(), StartError> {
    if now < SystemTime::UNIX_EPOCH { Err(StartError::Clock) } else { Ok(()) }
}

fn listen(address: SocketAddr) -> io::Result<TcpListener> {
    let listener = std::net::TcpListener::bind(address)?;
    listener.set_nonblocking(true)?;
    // A second call changes only the length of the queue.
    SockRef::from(&listener).listen(LISTEN_QUEUE)?;
    TcpListener::from_std(listener)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_clock_before_1970_is_an_error() {
        let error = check_clock(SystemTime::UNIX_EPOCH - Duration::from_secs(1)).expect_err("HTTP has no such date");
        assert!(error.to_string().contains("before 1970"), "{error}");
        check_clock(SystemTime::UNIX_EPOCH).expect("a device without a clock starts here");
    }
}
