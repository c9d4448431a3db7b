//! The life of a node: lock the data directory, listen, open the engine and the processors, join the cluster, serve,
//! and shut down without losing anything.

use std::net::SocketAddr;
use std::path::Path;
use std::sync::Arc;
use std::time::Duration;

use levada_access::{JwtVerifier, Secret};
use levada_backup::BackupService;
use levada_engine::{
    AccessOptions, ClusterOptions, Engine, EngineOptions, EngineStore, GroupOptions, NodeFailure, OpenError,
    new_operator_token,
};
use levada_extension::ModuleHost;
use levada_http::{Backend, Server, ServerOptions};
use levada_inlets::InletService;
use levada_kafka::{KafkaEndpoint, KafkaListener, KafkaOptions};
use levada_mirrors::MirrorService;
use levada_model::{MemoryBudget, SystemClock};
use levada_processors::{ProcessorOptions, ProcessorService};
use levada_queries::QueryService;
use levada_tables::TableService;
use levada_threads::boxed;
use levada_webhooks::WebhookService;
use tokio::sync::{SetOnce, oneshot};
use tokio::task::{JoinHandle, JoinSet};
use tokio::time::{Instant, timeout_at};

use crate::directory_lock::DirectoryLock;
use crate::error::{ReadyError, ShutdownError, StartError};
use crate::jwt_keys::JwtKeys;
use crate::operator_files::OperatorFiles;
use crate::process_limits::{OpenFiles, handle_file_size_signal, raise_file_size_limit};
use crate::tls::Tls;
use crate::{NodeOptions, process_metrics};

/// How long a shutdown lets requests finish by themselves before the engine closes, which ends the waiting reads.
const DRAIN_TIME_MAX: Duration = Duration::from_millis(500);
/// The least time for closing the logs, however long the requests took.
const CLOSE_TIME_MIN: Duration = Duration::from_secs(2);

/// A running node. Dropping it closes every connection and no log, so that the next start recovers; see
/// [`shutdown`](Self::shutdown).
pub struct Node {
    server: Server,
    kafka: Option<KafkaListener>,
    /// The engine, once it is open. Other nodes use it at once, clients when it is ready.
    engine: Arc<SetOnce<Engine>>,
    opening: Option<JoinHandle<Result<(), ReadyError>>>,
    /// The node waits for its cluster only as long as this exists.
    waits_for_cluster: Option<oneshot::Sender<()>>,
    shutdown_timeout: Duration,
    operator_token: Secret,
    /// Reads the keys of JWTs again, until it is dropped.
    _reload: JoinSet<()>,
    _tls: Tls,
    /// Locks the data directory until the logs are closed.
    lock: Arc<DirectoryLock>,
}

/// Where the listeners find what they call, once the engine is ready.
#[derive(Default)]
struct ForClients {
    http: Arc<SetOnce<Backend>>,
    kafka: Arc<SetOnce<Engine>>,
}

/// Starts a node without modules. It listens when this returns, and responds with 503 `starting` until the engine is
/// open.
///
/// # Errors
/// When an option is invalid, the data directory cannot be used, or the address cannot be listened on.
#[boxed]
pub async fn start(options: NodeOptions) -> Result<Node, StartError> {
    start_with(options, Ok).await
}

/// Starts a node with modules. `open_host` opens their host once the data directory is locked; it gets the directory,
/// and may block.
///
/// # Errors
/// As [`start`]. [`Node::opened`] returns the error of `open_host`.
pub async fn start_with_modules(
    options: NodeOptions,
    open_host: impl FnOnce(&Path) -> Result<Arc<dyn ModuleHost>, String> + Send + 'static,
) -> Result<Node, StartError> {
    let node = start_with(options, move |options| {
        let host = open_host(&options.data_dir).map_err(|detail| OpenError::Modules { detail })?;
        Ok(EngineOptions { modules: Some(host), ..options })
    });
    node.await
}

/// Starts a node whose engine has the options that `prepare` returns, for example with another storage. `prepare` may
/// block.
///
/// # Errors
/// As [`start`]. [`Node::opened`] returns the error of `prepare`.
pub async fn start_with(
    options: NodeOptions,
    prepare: impl FnOnce(EngineOptions) -> Result<EngineOptions, OpenError> + Send + 'static,
) -> Result<Node, StartError> {
    start_node(options, Box::new(prepare)).await
}

/// Starts a node. The function is not generic, so that all callers share its machine code.
#[boxed]
async fn start_node(
    options: NodeOptions,
    prepare: Box<dyn FnOnce(EngineOptions) -> Result<EngineOptions, OpenError> + Send>,
) -> Result<Node, StartError> {
    options.check()?;
    MemoryBudget::divide(options.memory_bytes);
    let store = options.store.open(&options.data_dir).map_err(StartError::Store)?;
    let jwt_keys = options.jwt.as_ref().map(JwtKeys::open).transpose()?.map(Arc::new);
    let lock = Arc::new(DirectoryLock::acquire(&options.data_dir)?);
    if let Err(error) = handle_file_size_signal() {
        tracing::warn!(%error, "a write beyond the limit of file sizes (ulimit -f) will end the process");
    }
    let files = OpenFiles::divide(options.server.max_connections, options.memory_bytes, options.kafka.listen.is_some());
    let for_clients = ForClients::default();
    let tls = Tls::start(&options)?;
    let kafka = files.kafka.map(|limit| start_kafka(&options, &tls, limit.max, &for_clients.kafka)).transpose()?;
    let server_options = ServerOptions {
        max_connections: files.http.max,
        tls: tls.clients.clone(),
        node_tls: Some(tls.nodes.clone()),
        ..options.server.clone()
    };
    let server = Server::start(&server_options, Arc::clone(&for_clients.http)).await?;
    server.add_metrics(process_metrics::registry(&files, options.memory_bytes));
    server.add_metrics(tls.metrics());
    if let Some(kafka) = &kafka {
        server.add_metrics(kafka.metrics());
    }
    let cluster = options.cluster_options(&server, kafka.as_ref().map_or(&[], KafkaListener::endpoints));
    let token = new_operator_token();
    let operator_token = token.secret.clone();
    // Other credentials work without the files, and a broker on a full disk must start so that topics can be deleted.
    if let Err(error) =
        (OperatorFiles { token: token.secret.clone(), address: server.address() }).write(&options.data_dir)
    {
        tracing::warn!(%error, "the operator token was not written to the data directory");
    }
    let _reload = jwt_keys.iter().map(|keys| Arc::clone(keys).follow()).collect();
    let jwt = jwt_keys.map(|keys| keys as Arc<dyn JwtVerifier>);
    let access = AccessOptions {
        mode: options.login_mode(),
        operator_token: Some(token),
        jwt,
        owner_groups_ms: options.owner_groups_ms,
    };
    let engine_options = engine_options(&options, cluster, access, store, &lock, files.logs_max)?;
    let engine = server.engine_for_peers();
    let (waits, gives_up) = oneshot::channel();
    let shutdown_timeout = options.shutdown_timeout;
    let opening = tokio::task::spawn_blocking(move || open(prepare(engine_options)?, &options));
    let opening = Some(tokio::spawn(publish_engine(opening, Arc::clone(&engine), for_clients, gives_up)));
    Ok(Node {
        server,
        kafka,
        engine,
        opening,
        waits_for_cluster: Some(waits),
        shutdown_timeout,
        operator_token,
        _reload,
        _tls: tls,
        lock,
    })
}

fn start_kafka(
    options: &NodeOptions,
    tls: &Tls,
    max_connections: usize,
    engine: &Arc<SetOnce<Engine>>,
) -> Result<KafkaListener, StartError> {
    let endpoints = options.kafka.endpoints()?;
    let ServerOptions { body_timeout: read_timeout, write_timeout, .. } = options.server;
    let options = KafkaOptions { endpoints, tls: tls.clients.clone(), max_connections, read_timeout, write_timeout };
    KafkaListener::start(options, Arc::clone(engine)).map_err(|(address, error)| StartError::Kafka { address, error })
}

/// Opens the engine with all services above it. Blocks.
fn open(engine_options: EngineOptions, options: &NodeOptions) -> Result<Backend, OpenError> {
    let settings = &options.engine;
    let backups = options.store.backups;
    let for_webhooks = options.webhook_entries().expect("the options were checked");
    let for_mirrors = options.mirror_entries().expect("the options were checked");
    let (engine, services) = Engine::open_with_all(engine_options, |engine| {
        let options = ProcessorOptions {
            processors_max: settings.max_processors,
            ..ProcessorOptions::new(settings.streams_memory_bytes as u64)
        };
        let processors = Arc::new(ProcessorService::with_options(engine.clone(), options));
        let queries = QueryService::new(processors.clone(), settings.sql_memory_bytes as u64);
        let backup_service = Arc::new(BackupService::new(engine.clone(), backups));
        let tables = Arc::new(TableService::new(engine.clone()));
        let webhooks = Arc::new(WebhookService::new(engine.clone(), for_webhooks));
        let mirrors = MirrorService::new(engine, queries.clone(), for_mirrors);
        (
            vec![mirrors.clone(), processors.clone(), backup_service.clone(), tables.clone(), webhooks.clone()],
            (processors, queries, backup_service, tables, webhooks, mirrors),
        )
    })?;
    let (processors, queries, backup_service, tables, webhooks, mirrors) = services;
    let inlets = Arc::new(InletService::new(processors.engine().clone()));
    Ok(Backend { engine, processors, queries, backup_service, tables, webhooks, inlets, mirrors })
}

/// Gives the engine to other nodes when it is open, and to clients when it is ready.
async fn publish_engine(
    opening: JoinHandle<Result<Backend, OpenError>>,
    for_peers: Arc<SetOnce<Engine>>,
    for_clients: ForClients,
    gives_up: oneshot::Receiver<()>,
) -> Result<(), ReadyError> {
    let backend = opening.await.unwrap_or_else(|panicked| std::panic::resume_unwind(panicked.into_panic()))?;
    let engine = backend.engine.clone();
    assert!(for_peers.set(engine.clone()).is_ok(), "the engine is opened once");
    tokio::select! {
        biased;
        ready = engine.ready() => ready?,
        _ = gives_up => return Ok(()),
    }
    assert!(
        for_clients.kafka.set(engine).is_ok() && for_clients.http.set(backend).is_ok(),
        "the engine is opened once"
    );
    tracing::info!("ready");
    Ok(())
}

fn engine_options(
    options: &NodeOptions,
    cluster: ClusterOptions,
    access: AccessOptions,
    store: EngineStore,
    lock: &DirectoryLock,
    log_files_max: usize,
) -> Result<EngineOptions, StartError> {
    let settings = &options.engine;
    Ok(EngineOptions {
        storage: Arc::new(lock.storage(&options.data_dir)?),
        data_dir: options.data_dir.clone(),
        clock: Arc::new(SystemClock),
        access,
        auto_create_topics: options.creates_topics(),
        num_partitions: settings.num_partitions,
        default_retention_ms: settings.default_retention_ms,
        transaction_timeout_max: settings.transaction_timeout_max,
        producer_expiration: settings.producer_expiration,
        maintenance_interval: settings.maintenance_interval,
        compaction_memory_bytes: settings.compaction_memory_bytes,
        log_files_max,
        file_bytes_max: raise_file_size_limit(),
        watermarks: settings.watermarks,
        journal_bytes: levada_log::JOURNAL_BYTES_MAX,
        linger: settings.linger,
        groups: GroupOptions {
            initial_rebalance_delay: settings.group_initial_rebalance_delay,
            offsets_retention: settings.offsets_retention,
            queue_memory_bytes: MemoryBudget::Queues.bytes(),
            ..GroupOptions::default()
        },
        modules: None,
        store: Some(store),
        cluster,
    })
}

impl Node {
    /// The address of the HTTP server, with the port that the system selected.
    pub fn address(&self) -> SocketAddr {
        self.server.address()
    }

    /// The address of the first Kafka listener, if there is one.
    pub fn kafka_address(&self) -> Option<SocketAddr> {
        self.kafka.as_ref().map(KafkaListener::address)
    }

    /// All Kafka listeners, with the ports that the system selected.
    pub fn kafka_endpoints(&self) -> &[KafkaEndpoint] {
        self.kafka.as_ref().map_or(&[], KafkaListener::endpoints)
    }

    /// The token with which a client logs in as `operator`, at this node and until it stops.
    pub fn operator_token(&self) -> &Secret {
        &self.operator_token
    }

    /// The engine, once it is open.
    pub fn engine(&self) -> Option<&Engine> {
        self.engine.get()
    }

    /// Waits until the engine is open, has recovered, and is a member of its cluster. That needs a quorum of the
    /// cluster.
    ///
    /// # Errors
    /// When it could not be opened; the node then responds with 503 until it is shut down.
    #[boxed]
    pub async fn opened(&mut self) -> Result<(), ReadyError> {
        let Some(opening) = &mut self.opening else { return Ok(()) };
        let opened = opening.await;
        self.opening = None;
        opened.unwrap_or_else(|panicked| std::panic::resume_unwind(panicked.into_panic()))
    }

    /// Returns when the node cannot continue, for example because it was removed from its cluster.
    #[boxed]
    pub async fn failed(&self) -> NodeFailure {
        self.engine.wait().await.failed().await
    }

    /// First finishes the running deliveries of inlets, in at most half of `shutdown_timeout`. Then gives its
    /// leaderships to other nodes, which takes a few seconds at most.
    ///
    /// Then stops accepting connections, lets running requests finish, ends the waiting reads, and closes the logs.
    /// Accepted records are stored, and their requests get responses. It takes at most `shutdown_timeout`, and a little
    /// more if closing the logs needs it.
    ///
    /// # Errors
    /// When the logs could not be closed cleanly; the next start recovers.
    #[boxed]
    pub async fn shutdown(mut self) -> Result<(), ShutdownError> {
        self.server.announce_shutdown();
        drop(self.waits_for_cluster.take());
        // A delivery that waits for a failover needs the vote and the replicas of this node.
        let began = Instant::now();
        self.server.finish_deliveries(began + self.shutdown_timeout / 2).await;
        let time_left = self.shutdown_timeout.saturating_sub(began.elapsed());
        if let Some(engine) = self.engine.get() {
            // The other nodes call this one meanwhile, so it still listens.
            engine.hand_over().await;
        }
        let deadline = Instant::now() + time_left;
        if let Some(kafka) = &self.kafka {
            kafka.drain();
        }
        let deliveries_end = deadline - self.shutdown_timeout / 2;
        self.server.drain(DRAIN_TIME_MAX.min(self.shutdown_timeout / 4), deliveries_end).await;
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
