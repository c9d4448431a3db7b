//! The settings of `levada serve`: from a flag, an environment variable, the file, or the default, in this order. A
//! setting has the same name everywhere: `--max-body-bytes`, `LEVADA_MAX_BODY_BYTES`, `max-body-bytes`. Not here: the
//! flags (`flags.rs`), units (`numbers.rs`), what a setting does (the server's options), and the start (`serve.rs`).

mod flags;
mod numbers;

use std::fs::File;
use std::net::SocketAddr;
use std::path::{Path, PathBuf};
use std::time::Duration;

use anyhow::Context as _;
use clap::{Args as _, ValueEnum};
use levada_access::UserClaims;
use levada_model::{MemoryBudget, closest};
use levada_node::NodeOptions;
use serde::{Deserialize, Serialize};
use toml::Table;
use toml::de::DeTable;

use crate::failure::Usage;
use crate::host::Limits;
use crate::mistakes::toml_mistake;

pub(crate) use flags::ServeFlags;

/// A certificate without files.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize, ValueEnum)]
#[serde(rename_all = "kebab-case")]
pub(crate) enum Tls {
    /// For testing: the broker signs its own certificate. Clients must trust tls/ca.pem in the data directory.
    SelfSigned,
}

/// The format of log lines.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize, ValueEnum)]
#[serde(rename_all = "kebab-case")]
pub(crate) enum LogFormat {
    /// Human-readable text.
    #[default]
    Text,
    /// One JSON object per line.
    Json,
}

/// Whether clients must authenticate.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize, ValueEnum)]
#[serde(rename_all = "kebab-case")]
pub(crate) enum Auth {
    /// Only if the broker listens on a non-loopback address, has a stored principal, or is configured for SSO or JWTs.
    #[default]
    Auto,
    /// Always, even on loopback. Use this behind a proxy.
    On,
    /// Never. Anyone who can connect may read, write and delete all data. Not allowed once a principal is stored.
    Off,
}

/// All settings with their values. As TOML it is a configuration file.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case", deny_unknown_fields, default)]
pub(crate) struct ServeConfig {
    pub(crate) data_dir: PathBuf,
    pub(crate) listen: SocketAddr,
    pub(crate) kafka_listen: Option<String>,
    pub(crate) kafka_advertise: Option<String>,
    pub(crate) auth: Auth,
    pub(crate) public_url: Option<String>,
    pub(crate) demo: bool,
    #[serde(deserialize_with = "numbers::read_duration")]
    pub(crate) demo_pace_ms: u64,
    pub(crate) allowed_hosts: Vec<String>,
    pub(crate) allowed_origins: Vec<String>,
    pub(crate) webhook_allow: Vec<String>,
    pub(crate) webhook_reply_allow: Vec<String>,
    pub(crate) mirror_allow: Vec<String>,
    #[serde(deserialize_with = "numbers::read_size")]
    pub(crate) max_body_bytes: usize,
    #[serde(deserialize_with = "numbers::read_size")]
    pub(crate) max_module_bytes: usize,
    pub(crate) modules: bool,
    #[serde(deserialize_with = "numbers::read_size")]
    pub(crate) module_memory_bytes: usize,
    #[serde(deserialize_with = "numbers::read_size")]
    pub(crate) modules_memory_bytes: usize,
    #[serde(deserialize_with = "numbers::read_duration")]
    pub(crate) module_record_ms_max: u64,
    #[serde(deserialize_with = "numbers::read_duration")]
    pub(crate) module_start_ms_max: u64,
    pub(crate) max_connections: usize,
    pub(crate) max_headers: usize,
    #[serde(deserialize_with = "numbers::read_size")]
    pub(crate) max_header_bytes: usize,
    #[serde(deserialize_with = "numbers::read_duration")]
    pub(crate) header_timeout_ms: u64,
    #[serde(deserialize_with = "numbers::read_duration")]
    pub(crate) body_timeout_ms: u64,
    #[serde(deserialize_with = "numbers::read_duration")]
    pub(crate) idle_timeout_ms: u64,
    #[serde(deserialize_with = "numbers::read_duration")]
    pub(crate) write_timeout_ms: u64,
    /// None until the listen address is known, which decides the default.
    pub(crate) auto_create_topics: Option<bool>,
    pub(crate) num_partitions: u32,
    #[serde(deserialize_with = "numbers::read_duration")]
    pub(crate) retention_ms: i64,
    #[serde(deserialize_with = "numbers::read_duration")]
    pub(crate) transaction_max_timeout_ms: u64,
    #[serde(deserialize_with = "numbers::read_duration")]
    pub(crate) producer_id_expiration_ms: u64,
    #[serde(deserialize_with = "numbers::read_duration")]
    pub(crate) maintenance_interval_ms: u64,
    #[serde(deserialize_with = "numbers::read_size")]
    pub(crate) memory_bytes: usize,
    #[serde(deserialize_with = "numbers::read_size")]
    pub(crate) compaction_memory_bytes: usize,
    #[serde(deserialize_with = "numbers::read_size")]
    pub(crate) streams_memory_bytes: usize,
    #[serde(deserialize_with = "numbers::read_size")]
    pub(crate) sql_memory_bytes: usize,
    pub(crate) max_processors: usize,
    #[serde(deserialize_with = "numbers::read_optional_size")]
    pub(crate) disk_warn_free_bytes: Option<u64>,
    #[serde(deserialize_with = "numbers::read_optional_size")]
    pub(crate) disk_min_free_bytes: Option<u64>,
    #[serde(deserialize_with = "numbers::read_duration")]
    pub(crate) linger_ms: u64,
    #[serde(deserialize_with = "numbers::read_duration")]
    pub(crate) group_initial_rebalance_delay_ms: u64,
    #[serde(deserialize_with = "numbers::read_duration")]
    pub(crate) offsets_retention_ms: u64,
    #[serde(deserialize_with = "numbers::read_duration")]
    pub(crate) shutdown_timeout_ms: u64,
    #[serde(deserialize_with = "numbers::read_duration")]
    pub(crate) sse_heartbeat_ms: u64,
    #[serde(deserialize_with = "numbers::read_duration")]
    pub(crate) ws_ping_interval_ms: u64,
    #[serde(deserialize_with = "numbers::read_duration")]
    pub(crate) ws_slow_reader_timeout_ms: u64,
    pub(crate) log_format: LogFormat,
    pub(crate) log_level: String,
    pub(crate) jwt_keys: Option<PathBuf>,
    pub(crate) jwt_issuer: Option<String>,
    pub(crate) jwt_audience: Option<String>,
    pub(crate) jwt_algorithms: Vec<String>,
    pub(crate) jwt_subject_claim: String,
    pub(crate) jwt_groups_claim: String,
    #[serde(deserialize_with = "numbers::read_optional_duration")]
    pub(crate) owner_groups_ms: Option<u64>,
    pub(crate) oidc_issuer: Option<String>,
    pub(crate) oidc_client_id: Option<String>,
    pub(crate) oidc_client_secret_file: Option<PathBuf>,
    pub(crate) oidc_scopes: Option<Vec<String>>,
    pub(crate) oidc_subject_claim: Option<String>,
    pub(crate) tls: Option<Tls>,
    pub(crate) tls_cert: Option<PathBuf>,
    pub(crate) tls_key: Option<PathBuf>,
    pub(crate) tls_client_ca: Option<PathBuf>,
    pub(crate) join: Vec<String>,
    pub(crate) advertise: Option<String>,
    pub(crate) cluster_secret_file: Option<PathBuf>,
    pub(crate) join_secret_file: Option<PathBuf>,
    pub(crate) admin_token_file: Option<PathBuf>,
    pub(crate) admin_group: Option<String>,
    pub(crate) rack: Option<String>,
    pub(crate) voters: usize,
    #[serde(deserialize_with = "numbers::read_optional_size")]
    pub(crate) catch_up_bytes_per_second: Option<u64>,
    pub(crate) auto_rebalance: bool,
    pub(crate) hold_upgrade: bool,
    #[serde(deserialize_with = "numbers::read_duration")]
    pub(crate) node_timeout_ms: u64,
    #[serde(deserialize_with = "numbers::read_duration")]
    pub(crate) replica_lag_ms: u64,
    #[serde(deserialize_with = "numbers::read_duration")]
    pub(crate) replace_dead_node_ms: u64,
    pub(crate) store_url: Option<String>,
    pub(crate) store_endpoint: Option<String>,
    pub(crate) store_region: Option<String>,
    pub(crate) store_credentials: Option<String>,
    #[serde(deserialize_with = "numbers::read_size")]
    pub(crate) store_cache_bytes: usize,
    #[serde(deserialize_with = "numbers::read_duration")]
    pub(crate) backup_interval_ms: u64,
    #[serde(deserialize_with = "numbers::read_duration")]
    pub(crate) backup_keep_ms: u64,
}

impl Default for ServeConfig {
    fn default() -> Self {
        Self::from(NodeOptions::default())
    }
}

impl From<NodeOptions> for ServeConfig {
    fn from(defaults: NodeOptions) -> Self {
        let NodeOptions {
            memory_bytes,
            data_dir,
            shutdown_timeout,
            webhook_allow,
            webhook_reply_allow,
            mirror_allow,
            engine,
            server,
            kafka,
            cluster,
            store,
            ..
        } = defaults;
        Self {
            data_dir,
            listen: server.listen,
            kafka_listen: kafka.listen,
            kafka_advertise: kafka.advertise,
            auth: Auth::default(),
            public_url: server.public_url,
            demo: false,
            demo_pace_ms: 400,
            allowed_hosts: server.allowed_hosts,
            allowed_origins: server.allowed_origins,
            webhook_allow,
            webhook_reply_allow,
            mirror_allow,
            max_body_bytes: server.max_body_bytes,
            max_module_bytes: server.max_module_bytes,
            modules: true,
            module_memory_bytes: Limits::default().instance_memory_bytes,
            modules_memory_bytes: MemoryBudget::Modules.of(memory_bytes),
            module_record_ms_max: Limits::default().time_max.record_ms,
            module_start_ms_max: Limits::default().time_max.start_ms,
            max_connections: server.max_connections,
            max_headers: server.max_headers,
            max_header_bytes: server.max_header_bytes,
            header_timeout_ms: ms(server.header_timeout),
            body_timeout_ms: ms(server.body_timeout),
            idle_timeout_ms: ms(server.idle_timeout),
            write_timeout_ms: ms(server.write_timeout),
            auto_create_topics: engine.auto_create_topics,
            num_partitions: engine.num_partitions,
            retention_ms: engine.default_retention_ms.unwrap_or(levada_model::TopicConfig::RETENTION_MS_DEFAULT),
            transaction_max_timeout_ms: ms(engine.transaction_timeout_max),
            producer_id_expiration_ms: ms(engine.producer_expiration),
            maintenance_interval_ms: ms(engine.maintenance_interval),
            memory_bytes,
            compaction_memory_bytes: engine.compaction_memory_bytes,
            streams_memory_bytes: engine.streams_memory_bytes,
            sql_memory_bytes: engine.sql_memory_bytes,
            max_processors: engine.max_processors,
            disk_warn_free_bytes: engine.watermarks.warn_free_bytes,
            disk_min_free_bytes: engine.watermarks.min_free_bytes,
            linger_ms: ms(engine.linger),
            group_initial_rebalance_delay_ms: ms(engine.group_initial_rebalance_delay),
            offsets_retention_ms: ms(engine.offsets_retention),
            shutdown_timeout_ms: ms(shutdown_timeout),
            sse_heartbeat_ms: ms(server.sse_heartbeat),
            ws_ping_interval_ms: ms(server.ws_ping_interval),
            ws_slow_reader_timeout_ms: ms(server.ws_slow_reader_timeout),
            log_format: LogFormat::default(),
            log_level: "info".to_owned(),
            jwt_keys: None,
            jwt_issuer: None,
            jwt_audience: None,
            jwt_algorithms: ["RS256", "ES256", "EdDSA"].map(str::to_owned).into(),
            jwt_subject_claim: UserClaims::default().subject,
            jwt_groups_claim: UserClaims::default().groups,
            owner_groups_ms: None,
            oidc_issuer: None,
            oidc_client_id: None,
            oidc_client_secret_file: None,
            oidc_scopes: None,
            oidc_subject_claim: None,
            tls: None,
            tls_cert: None,
            tls_key: None,
            tls_client_ca: None,
            join: cluster.join,
            advertise: cluster.advertise,
            cluster_secret_file: None,
            join_secret_file: None,
            admin_token_file: None,
            admin_group: None,
            rack: cluster.rack,
            voters: cluster.voters,
            catch_up_bytes_per_second: cluster.catch_up_bytes_per_second,
            auto_rebalance: cluster.auto_rebalance,
            hold_upgrade: cluster.hold_upgrade,
            node_timeout_ms: ms(cluster.node_timeout),
            replica_lag_ms: ms(cluster.replica_lag),
            replace_dead_node_ms: ms(cluster.replace_dead_node),
            store_url: None,
            store_endpoint: store.endpoint,
            store_region: store.region,
            store_credentials: None,
            store_cache_bytes: store.cache_bytes,
            backup_interval_ms: ms(store.backups.backup_interval),
            backup_keep_ms: ms(store.backups.backup_keep),
        }
    }
}

impl ServeConfig {
    /// Combines flags, environment variables, the file and the defaults.
    ///
    /// # Errors
    /// [`Usage`] if the file cannot be read, or has an unknown setting or a value of the wrong type.
    pub(crate) fn resolve(flags: &ServeFlags, file: Option<&Path>) -> anyhow::Result<Self> {
        let mut settings = match file {
            Some(path) => read(path).map_err(|error| Usage(format!("{}: {error:#}", path.display())))?,
            None => Table::new(),
        };
        settings.extend(flags.to_table()?);
        if let Some(memory_bytes) = settings.get("memory-bytes").and_then(toml::Value::as_integer) {
            let defaults = NodeOptions::with_memory(usize::try_from(memory_bytes)?);
            defaults.check_memory().map_err(|error| Usage(error.to_string()))?;
            settings = Table::try_from(Self::from(defaults))?.into_iter().chain(settings).collect();
        }
        // The detour through text uses the reader of the file. A second reader of so many fields would be large.
        let mut config: Self =
            toml::from_str(&settings.to_string()).map_err(|error| Usage(error.message().to_owned()))?;
        config.auto_create_topics = Some(config.options().creates_topics());
        Ok(config)
    }
}

fn ms(duration: Duration) -> u64 {
    u64::try_from(duration.as_millis()).expect("defaults are short")
}

/// Reads the settings of a file, with durations and sizes as plain numbers. They are checked before they are combined
/// with the flags, so that an error has the line.
fn read(path: &Path) -> anyhow::Result<Table> {
    let file = File::open(path).context("cannot read the configuration")?;
    let text = levada_input_formats::read_document(file).context("cannot read the configuration")?;
    let config = toml::from_str::<ServeConfig>(&text).map_err(|error| {
        let (byte, cause) = find_unknown_key(&text).unwrap_or_else(|| toml_mistake(&text, error));
        let line = text[..byte].split('\n').count();
        let column = text[..byte].chars().rev().take_while(|character| *character != '\n').count() + 1;
        anyhow::anyhow!("line {line}, column {column}: {cause}")
    })?;
    let written: Table = toml::from_str(&text)?;
    Ok(Table::try_from(config)?.into_iter().filter(|(key, _)| written.contains_key(key.as_str())).collect())
}

/// The byte at which a file has its first unknown key, and the message for that key. Serde's message would list all
/// keys.
fn find_unknown_key(text: &str) -> Option<(usize, String)> {
    let command = ServeFlags::augment_args(clap::Command::new("serve"));
    let known: Vec<&str> = command.get_arguments().filter_map(clap::Arg::get_long).collect();
    let table = DeTable::parse(text).ok()?.into_inner();
    let (byte, key) = table
        .keys()
        .map(|key| (key.span().start, key.get_ref().to_string()))
        .filter(|(_, key)| !known.contains(&key.as_str()))
        .min()?;
    let remedy = match closest(&key, &known) {
        Some(meant) => format!("did you mean `{meant}`?"),
        None => "`levada serve --help` lists the options".to_owned(),
    };
    Some((byte, format!("unknown field `{key}`; {remedy}")))
}
