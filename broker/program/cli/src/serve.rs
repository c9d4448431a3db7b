//! `levada serve`: starts the broker, prints its address, and shuts it down. Not here: the settings (`config.rs`) and
//! the node itself (`levada-node`).

mod company_login;
mod log;
pub(crate) mod ready;

use std::io;
use std::net::SocketAddr;
use std::path::{Path, PathBuf};
use std::process::ExitCode;
use std::time::Duration;

use anyhow::Context as _;
use clap::Args;
use levada_access::{Invitation, Subject, Token};
use levada_backup::BackupOptions;
use levada_client::{Client, ClientOptions};
use levada_node::{
    ClusterOptions, ClusterSecret, ClusterTiming, EngineSettings, KafkaSettings, LoginMode, Node, NodeOptions,
    OptionError, ServerOptions, ServerStartError, StartError, StoreSettings, TlsSettings, Watermarks,
};
use levada_object_store::OptionsError;
use tracing::info;

use self::log::{Log, LogFilter};
use crate::config::{Auth, ServeConfig, ServeFlags};
use crate::demo;
use crate::failure::Usage;
use crate::host::{self, Limits};
use crate::mistakes::check_variables;
use crate::output::{Printer, note};
use crate::signals::Signals;

/// Where the demo serves Kafka clients: their default address.
const DEMO_KAFKA_ADDRESS: &str = "127.0.0.1:9092";

/// Run a broker.
#[derive(Debug, Args)]
#[command(after_help = "Examples:
  levada serve --demo
  levada serve --kafka-listen 127.0.0.1:9092
  levada serve --data-dir /var/lib/levada --listen 127.0.0.1:9000
  levada serve --data-dir second --listen 127.0.0.1:9001 --join 127.0.0.1:9000
  levada serve --store-url s3://logs/levada --store-region eu-central-1

You can set each option as a flag, as an environment variable, or in the TOML file of --config, in that order of \
precedence. The keys in the file are the names of the flags, e.g. max-body-bytes = 1048576.

A duration (MS) is a number of milliseconds, or has a unit: 500ms, 30s, 10m, 12h, 7d. A size (BYTES) is a number of \
bytes, or has a unit: 10GB, 64MiB. In the file, quote a value that has a unit, e.g. retention-ms = \"7d\".

SIGTERM, SIGINT (Ctrl-C) and SIGHUP shut the broker down gracefully: it first hands its partition leaderships to \
other nodes and responds to the requests in progress. A second signal stops it immediately. In both cases, no \
acknowledged record is lost.")]
pub(crate) struct ServeCommand {
    /// Read options from this TOML file.
    #[arg(long, env = "LEVADA_CONFIG", value_name = "FILE")]
    config: Option<PathBuf>,
    /// Print the effective options in the format of a --config file, and exit.
    #[arg(long)]
    print_config: bool,
    #[command(flatten)]
    flags: ServeFlags,
}

pub(crate) async fn run(command: ServeCommand, mut printer: Printer) -> anyhow::Result<ExitCode> {
    check_variables(&ServeCommand::augment_args(clap::Command::new("serve")))?;
    let config = ServeConfig::resolve(&command.flags, command.config.as_deref())?;
    let log_filter = LogFilter::new(&config.log_level)?;
    let store = config.store().map_err(|error| Usage(error.to_string()))?;
    // This comes first, so that a URL with keys in it is never printed.
    store.check(&config.data_dir).map_err(Usage)?;
    if command.print_config {
        let text = toml::to_string(&config).context("cannot write the options as TOML")?;
        printer.result(&config, text.trim_end())?;
        return Ok(ExitCode::SUCCESS);
    }
    let _log = Log::start(log_filter, config.log_format)?;
    let mut signals = Signals::new().context("cannot listen for signals")?;
    let limits = Limits {
        memory_bytes: config.modules_memory_bytes.0,
        instance_memory_bytes: config.module_memory_bytes.0,
        time_max: levada_host::ModuleTimeLimits {
            record_ms: config.module_record_ms_max.0,
            start_ms: config.module_start_ms_max.0,
        },
        ..Limits::default()
    };
    limits.check()?;
    #[cfg(all(target_os = "linux", target_env = "gnu"))]
    crate::allocator::keep_below(config.memory_bytes.0).context("cannot start the thread that returns free memory")?;
    let modules = config.modules.then_some(limits);
    let mut options = NodeOptions { store, ..config.options() };
    (options.jwt, options.server.oidc) = (company_login::jwt(&config)?, company_login::oidc(&config)?);
    config.cluster_secret_file.iter().try_for_each(|path| read_cluster_secret(path, &mut options))?;
    options.admin_token = config.admin_token_file.as_deref().map(read_admin_token).transpose()?;
    options.admin_group = config.admin_group.as_deref().map(parse_admin_group).transpose()?;
    let started = match start_node(options.clone(), modules).await {
        Err(error @ StartError::Kafka { .. }) if config.kafka_listen.is_none() => {
            note(format!("warning: the demo runs without Kafka clients: {error}"));
            start_node(NodeOptions { kafka: KafkaSettings::default(), ..options }, modules).await
        }
        started => started,
    };
    let mut server = started.map_err(start_error)?;
    tokio::select! {
        opened = server.opened() => opened?,
        () = signals.next() => {
            note("stopped before the broker was ready; no request was accepted");
            return Ok(ExitCode::SUCCESS);
        }
    }
    let scheme = if config.options().tls.is_on() { "https" } else { "http" };
    let demo = if config.demo {
        let client = demo_client(&server)?;
        let position = demo::begin(&client).await;
        Some((client, position))
    } else {
        None
    };
    // Not by the optimisation level of this crate, which says little about that of the others.
    if cfg!(debug_assertions) {
        info!(
            "this binary is not built for speed; for that, use `cargo run --release -p levada-cli` or `cargo install`"
        );
    }
    ready::announce(&server, scheme, &config, printer);
    let pace = Duration::from(config.demo_pace_ms);
    let demo = demo.map(|(client, position)| tokio::spawn(demo::run(client, pace, position)).abort_handle());

    tokio::select! {
        () = signals.next() => {}
        failure = server.failed() => return Err(failure.into()),
    }
    info!("shutting down; a second signal stops at once");
    if let Some(demo) = demo {
        demo.abort();
    }
    tokio::select! {
        result = server.shutdown() => result?,
        () = signals.next() => {
            note("stopped at once; the next start recovers the data");
            return Ok(ExitCode::FAILURE);
        }
    }
    info!("shut down");
    Ok(ExitCode::SUCCESS)
}

/// The file has an invitation, or a shared secret of any bytes.
fn read_cluster_secret(path: &Path, options: &mut NodeOptions) -> Result<(), Usage> {
    let read = std::fs::read(path).map_err(|error| error.to_string()).and_then(|bytes| {
        match Invitation::parse(&levada_input_formats::decode_document(&bytes).unwrap_or_default())? {
            Some(invitation) => options.cluster.invitation = Some(invitation),
            None => options.server.cluster_secret = Some(ClusterSecret::new(&bytes)?),
        }
        Ok(())
    });
    read.map_err(|rule| Usage(OptionError::new("--cluster-secret-file", path.display(), rule).to_string()))
}

fn read_admin_token(path: &Path) -> Result<Token, Usage> {
    let read = std::fs::read(path).map_err(|error| error.to_string()).and_then(|bytes| {
        Token::parse(levada_input_formats::decode_document(&bytes).unwrap_or_default().trim()).map_err(str::to_owned)
    });
    read.map_err(|rule| Usage(OptionError::new("--admin-token-file", path.display(), rule).to_string()))
}

/// Parses `--admin-group`. It also accepts the form of `levada grant`, `group:NAME`.
fn parse_admin_group(name: &str) -> Result<Subject, Usage> {
    Subject::group(name.trim_prefix("group:")).map_err(|error| Usage(format!("--admin-group: {error}")))
}

/// Starts the node; with the limits of modules, it runs modules.
async fn start_node(options: NodeOptions, modules: Option<Limits>) -> Result<Node, StartError> {
    match modules {
        Some(limits) => levada_node::start_with_modules(options, move |data_dir| host::open(data_dir, &limits)).await,
        None => levada_node::start(options).await,
    }
}

impl ServeConfig {
    /// The settings of the object store.
    fn store(&self) -> Result<StoreSettings, OptionsError> {
        Ok(StoreSettings {
            url: self.store_url.as_deref().map(str::parse).transpose()?,
            endpoint: self.store_endpoint.clone(),
            region: self.store_region.clone(),
            credentials: self.store_credentials.as_deref().map(str::parse).transpose()?.unwrap_or_default(),
            cache_bytes: self.store_cache_bytes.0,
            backups: BackupOptions {
                backup_interval: self.backup_interval_ms.into(),
                backup_keep: self.backup_keep_ms.into(),
            },
        })
    }

    /// The options of the node, without those of the store and those that need a file.
    pub(crate) fn options(&self) -> NodeOptions {
        NodeOptions {
            data_dir: self.data_dir.clone(),
            memory_bytes: self.memory_bytes.0,
            shutdown_timeout: self.shutdown_timeout_ms.into(),
            auth: match self.auth {
                Auth::Auto => LoginMode::Auto,
                Auth::On => LoginMode::On,
                Auth::Off => LoginMode::Off,
            },
            jwt: None,
            owner_groups_ms: self.owner_groups_ms.map(|ms| ms.0),
            webhook_allow: self.webhook_allow.clone(),
            webhook_reply_allow: self.webhook_reply_allow.clone(),
            mirror_allow: self.mirror_allow.clone(),
            store: StoreSettings::default(),
            tls: TlsSettings {
                is_self_signed: self.tls.is_some(),
                certificate: self.tls_cert.clone(),
                key: self.tls_key.clone(),
                client_authorities: self.tls_client_ca.clone(),
            },
            engine: EngineSettings {
                auto_create_topics: self.auto_create_topics,
                num_partitions: self.num_partitions,
                default_retention_ms: Some(self.retention_ms.0)
                    .filter(|ms| *ms != levada_model::TopicConfig::RETENTION_MS_DEFAULT),
                transaction_timeout_max: self.transaction_max_timeout_ms.into(),
                producer_expiration: self.producer_id_expiration_ms.into(),
                maintenance_interval: self.maintenance_interval_ms.into(),
                compaction_memory_bytes: self.compaction_memory_bytes.0,
                streams_memory_bytes: self.streams_memory_bytes.0,
                sql_memory_bytes: self.sql_memory_bytes.0,
                max_processors: self.max_processors,
                linger: self.linger_ms.into(),
                group_initial_rebalance_delay: self.group_initial_rebalance_delay_ms.into(),
                offsets_retention: self.offsets_retention_ms.into(),
                watermarks: Watermarks {
                    warn_free_bytes: self.disk_warn_free_bytes.map(|bytes| bytes.0),
                    min_free_bytes: self.disk_min_free_bytes.map(|bytes| bytes.0),
                },
            },
            advertise: self.advertise.clone(),
            join_secret_file: self.join_secret_file.clone(),
            admin_token: None,
            admin_group: None,
            cluster: ClusterOptions {
                join: self.join.clone(),
                rack: self.rack.clone(),
                voters: self.voters,
                catch_up_bytes_per_second: self.catch_up_bytes_per_second.map(|bytes| bytes.0),
                auto_rebalance: self.auto_rebalance,
                hold_upgrade: self.hold_upgrade,
                timing: ClusterTiming {
                    session_ms: self.node_timeout_ms.0,
                    replica_lag_ms: self.replica_lag_ms.0,
                    replace_dead_ms: self.replace_dead_node_ms.0,
                    ..ClusterTiming::default()
                },
                ..ClusterOptions::default()
            },
            kafka: KafkaSettings {
                listen: self.kafka_listen.clone().or(self.demo.then(|| DEMO_KAFKA_ADDRESS.to_owned())),
                advertise: self.kafka_advertise.clone(),
            },
            server: ServerOptions {
                listen: self.listen,
                public_url: self.public_url.clone(),
                allowed_hosts: self.allowed_hosts.clone(),
                allowed_origins: self.allowed_origins.clone(),
                max_body_bytes: self.max_body_bytes.0,
                max_module_bytes: self.max_module_bytes.0,
                max_connections: self.max_connections,
                header_timeout: self.header_timeout_ms.into(),
                body_timeout: self.body_timeout_ms.into(),
                idle_timeout: self.idle_timeout_ms.into(),
                write_timeout: self.write_timeout_ms.into(),
                max_headers: self.max_headers,
                max_header_bytes: self.max_header_bytes.0,
                sse_heartbeat: self.sse_heartbeat_ms.into(),
                ws_ping_interval: self.ws_ping_interval_ms.into(),
                ws_slow_reader_timeout: self.ws_slow_reader_timeout_ms.into(),
                #[cfg(feature = "dashboard")]
                dashboard: levada_dashboard::FILES,
                commit: crate::version::commit(),
                ..ServerOptions::default()
            },
        }
    }
}

/// The error of a failed start, with the option that helps.
fn start_error(error: StartError) -> anyhow::Error {
    match error {
        StartError::Option(_) | StartError::Store(_) | StartError::Server(ServerStartError::Option(_)) => {
            Usage(error.to_string()).into()
        }
        StartError::Server(ServerStartError::Listen { address, source })
            if source.kind() == io::ErrorKind::AddrInUse =>
        {
            let other = SocketAddr::new(address.ip(), address.port().checked_add(1).unwrap_or(8080));
            anyhow::anyhow!("port {} is already in use; choose another one, e.g. --listen {other}", address.port())
        }
        StartError::Server(ServerStartError::Listen { address, source }) => {
            anyhow::anyhow!("cannot listen on {address}: {source}; choose another address with --listen")
        }
        _ => error.into(),
    }
}

/// A client of this broker. It always logs in, because the first principal turns the login on while the demo runs. On
/// this machine it needs no TLS.
fn demo_client(node: &Node) -> anyhow::Result<Client> {
    let options = ClientOptions { token: Some(node.operator_token().expose()), ..ClientOptions::default() };
    Ok(Client::with_options(&ready::local_url("http", node.address()), options)?)
}
