//! The life of a node: lock the data directory, listen, open the engine, serve, and shut down without losing anything.

use std::io;
use std::net::SocketAddr;
use std::path::Path;
use std::sync::Arc;
use std::time::Duration;

use levada_engine::{CloseError, Engine, EngineOptions, GroupOptions, OpenError};
use levada_extension::ModuleHost;
use levada_kafka::{KafkaListener, KafkaOptions};
use levada_model::{AllowAll, SystemClock};
use levada_server::{OptionError, Server, ServerOptions};
use thiserror::Error;
use tokio::sync::SetOnce;
use tokio::task::JoinHandle;
use tokio::time::{Instant, timeout_at};

use crate::NodeOptions;
use crate::directory_lock::DirectoryLock;
use crate::process_limits::{OpenFiles, handle_file_size_signal, raise_file_size_limit};

/// How long a shutdown lets requests finish by themselves before the engine closes, which ends the waiting reads.
const DRAIN_TIME_MAX: Duration = Duration::from_millis(500);
/// The least time for closing the logs, however long the requests took.
const CLOSE_TIME_MIN: Duration = Duration::from_secs(2);

/// Why a node did not start; nothing was changed.
#[derive(Debug, Error)]
pub enum StartError {
    /// An option has an invalid value.
    #[error(transparent)]
    Option(#[from] OptionError),
    /// The data directory cannot be used.
    #[error("cannot use the data directory {path}; choose another with --data-dir")]
    DataDir {
        /// The directory.
        path: String,
        /// The error of the system.
        source: io::Error,
    },
    /// Another broker uses the data directory.
    #[error(
        "the data directory {path} is in use by another broker; stop that broker, or choose another with --data-dir"
    )]
    InUse {
        /// The directory.
        path: String,
    },
    /// The HTTP server did not start.
    #[error(transparent)]
    Server(#[from] levada_server::StartError),
    /// The Kafka listener did not start.
    #[error("cannot listen for Kafka clients on {address}: {error}; choose another address with --kafka-listen")]
    Kafka {
        /// The address.
        address: SocketAddr,
        /// The error of the system.
        error: io::Error,
    },
}

/// Why a shutdown was not clean; the next start recovers.
#[derive(Debug, Error)]
pub enum ShutdownError {
    /// A log could not be closed.
    #[error(transparent)]
    Close(#[from] CloseError),
    /// The logs were not closed in time.
    #[error("the logs were not closed within --shutdown-timeout-ms")]
    TimedOut,
}

/// A running node. Dropping it closes every connection and no log, so that the next start recovers; see
/// [`shutdown`](Self::shutdown).
pub struct Node {
    server: Server,
    kafka: Option<KafkaListener>,
    /// The engine, once it is open. All listeners share it.
    engine: Arc<SetOnce<Engine>>,
    opening: Option<JoinHandle<Result<(), OpenError>>>,
    shutdown_timeout: Duration,
    /// Locks the data directory until the logs are closed.
    lock: Arc<DirectoryLock>,
}

/// Starts a node without modules. It listens when this returns, and responds with 503 `starting` until the engine is open.
///
/// # Errors
/// When an option is invalid, the data directory cannot be used, or the address cannot be listened on.
pub async fn start(options: NodeOptions) -> Result<Node, StartError> {
    start_with(options, Engine::open).await
}

/// Starts a node with modules. `open_host` opens their host once the data directory is locked; it gets the directory, and may
/// block.
///
/// # Errors
/// As [`start`]. [`Node::opened`] returns the error of `open_host`.
pub async fn start_with_modules(
    options: NodeOptions,
    open_host: impl FnOnce(&Path) -> Result<Arc<dyn ModuleHost>, String> + Send + 'static,
) -> Result<Node, StartError> {
    let node = start_with(options, move |options| {
        let host = open_host(&options.data_dir).map_err(|detail| OpenError::Modules { detail })?;
        Engine::open(EngineOptions { modules: Some(host), ..options })
    });
    node.await
}

/// Starts a node whose engine is opened by `open`, for example on another storage. `open` may block.
///
/// # Errors
/// As [`start`].
pub async fn start_with(
    options: NodeOptions,
    open: impl FnOnce(EngineOptions) -> Result<Engine, OpenError> + Send + 'static,
) -> Result<Node, StartError> {
    options.check()?;
    let lock = Arc::new(DirectoryLock::acquire(&options.data_dir)?);
    if let Err(error) = handle_file_size_signal() {
        tracing::warn!(%error, "a write beyond the limit of file sizes (ulimit -f) will end the process");
    }
    let connections_requested = options.server.max_connections;
    let listeners = 1 + usize::from(options.kafka.listen.is_some());
    let OpenFiles { connections_max, logs_max } = OpenFiles::divide(connections_requested.saturating_mul(listeners));
    if connections_max < connections_requested {
        tracing::warn!(
            connections_requested,
            connections_max,
            "the limit of open files allows fewer connections than requested"
        );
    }
    let connections_max = (connections_max / listeners).max(1);
    let engine_options = engine_options(&options, &lock, logs_max)?;
    let engine = Arc::new(SetOnce::new());
    let kafka = options.kafka_options()?.map(|kafka| start_kafka(kafka, connections_max, &engine)).transpose()?;
    let server_options = ServerOptions { max_connections: connections_max, ..options.server };
    let server = Server::start(&server_options, Arc::clone(&engine)).await?;
    if let Some(kafka) = &kafka {
        server.add_metrics(kafka.metrics());
    }
    let opening = Some(tokio::spawn(open_engine(Arc::clone(&engine), engine_options, open)));
    Ok(Node { server, kafka, engine, opening, shutdown_timeout: options.shutdown_timeout, lock })
}

fn start_kafka(
    options: KafkaOptions,
    max_connections: usize,
    engine: &Arc<SetOnce<Engine>>,
) -> Result<KafkaListener, StartError> {
    let address = options.listen;
    KafkaListener::start(KafkaOptions { max_connections, ..options }, Arc::clone(engine))
        .map_err(|error| StartError::Kafka { address, error })
}

async fn open_engine(
    engine: Arc<SetOnce<Engine>>,
    options: EngineOptions,
    open: impl FnOnce(EngineOptions) -> Result<Engine, OpenError> + Send + 'static,
) -> Result<(), OpenError> {
    let opened = tokio::task::spawn_blocking(move || open(options)).await;
    let opened = opened.unwrap_or_else(|panicked| std::panic::resume_unwind(panicked.into_panic()))?;
    assert!(engine.set(opened).is_ok(), "the engine is opened once");
    tracing::info!("ready");
    Ok(())
}

fn engine_options(
    options: &NodeOptions,
    lock: &DirectoryLock,
    log_files_max: usize,
) -> Result<EngineOptions, StartError> {
    let settings = &options.engine;
    Ok(EngineOptions {
        storage: Arc::new(lock.storage(&options.data_dir)?),
        data_dir: options.data_dir.clone(),
        clock: Arc::new(SystemClock),
        authorizer: Arc::new(AllowAll),
        auto_create_topics: options.creates_topics(),
        producer_expiration: settings.producer_expiration,
        maintenance_interval: settings.maintenance_interval,
        compaction_memory_bytes: settings.compaction_memory_bytes,
        streams_memory_bytes: settings.streams_memory_bytes as u64,
        log_files_max,
        file_bytes_max: raise_file_size_limit(),
        linger: settings.linger,
        groups: GroupOptions {
            initial_rebalance_delay: settings.group_initial_rebalance_delay,
            offsets_retention: settings.offsets_retention,
            ..GroupOptions::default()
        },
        modules: None,
    })
}

impl Node {
    /// The address of the HTTP server, with the port that the system selected.
    #[must_use]
    pub fn address(&self) -> SocketAddr {
        self.server.address()
    }

    /// The address of the Kafka listener, if there is one.
    #[must_use]
    pub fn kafka_address(&self) -> Option<SocketAddr> {
        self.kafka.as_ref().map(KafkaListener::address)
    }

    /// Waits until the engine is open and has recovered.
    ///
    /// # Errors
    /// When it could not be opened; the node then responds with 503 until it is shut down.
    pub async fn opened(&mut self) -> Result<(), OpenError> {
        match self.opening.take() {
            Some(opening) => opening.await.unwrap_or_else(|panicked| std::panic::resume_unwind(panicked.into_panic())),
            None => Ok(()),
        }
    }

    /// Stops accepting connections, lets running requests finish, ends the waiting reads, and closes the logs. Accepted
    /// records are stored, and their requests get responses. It takes at most `shutdown_timeout`, and a little more if closing
    /// the logs needs it.
    ///
    /// # Errors
    /// When the logs could not be closed cleanly; the next start recovers.
    pub async fn shutdown(mut self) -> Result<(), ShutdownError> {
        let deadline = Instant::now() + self.shutdown_timeout;
        if let Some(kafka) = &self.kafka {
            kafka.drain();
        }
        self.server.drain(DRAIN_TIME_MAX.min(self.shutdown_timeout / 4)).await;
        // If the engine could not be opened, `opened` has returned the error, and there is nothing to close.
        let _ = self.opened().await;
        let closing = self.engine.get().cloned().map(|engine| {
            // If closing takes longer than this function waits, the directory stays locked until it is done.
            let lock = Arc::clone(&self.lock);
            tokio::spawn(async move {
                let closed = engine.close().await;
                drop(lock);
                closed
            })
        });
        self.server.stop(deadline).await;
        if let Some(kafka) = self.kafka {
            kafka.stop(deadline).await;
        }
        let Some(closing) = closing else { return Ok(()) };
        let closed = timeout_at(deadline.max(Instant::now() + CLOSE_TIME_MIN), closing).await;
        let closed = closed.map_err(|_| ShutdownError::TimedOut)?;
        Ok(closed.unwrap_or_else(|panicked| std::panic::resume_unwind(panicked.into_panic()))?)
    }
}
