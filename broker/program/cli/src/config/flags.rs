//! The table of the settings of `levada serve`: each with its help text, its flag, its type and its default. Not here:
//! how the file is read (`config.rs`).

use std::net::SocketAddr;
use std::path::PathBuf;

use clap::Args;
use levada_access::UserClaims;
use levada_model::{MemoryBudget, TopicConfig};
use levada_node::NodeOptions;
use serde::{Deserialize, Serialize};

use super::numbers::{Millis, Size};
use super::{Auth, LogFormat, Tls};
use crate::host::Limits;

/// The heading of the options for clusters.
const CLUSTER: &str = "Cluster";
/// The heading of the options for authentication through an identity provider.
const SSO: &str = "Single sign-on (SSO) and JWTs";
/// The heading of the options for object storage.
const STORE: &str = "Object storage";
/// The heading of the options for TLS.
const TLS: &str = "TLS";

/// Declares [`ServeFlags`] and [`ServeConfig`] from rows `name: Type = default`. A setting without a default is an
/// `Option` in [`ServeConfig`] too.
macro_rules! settings {
    (defaults from $node:ident; $($(#[$attribute:meta])* $name:ident: $type:ty $(= $default:expr)?,)+) => {
        /// The settings that the flags and environment variables give, or those that a file gives. The others are None.
        #[derive(Clone, Debug, Default, Args, Deserialize)]
        #[serde(rename_all = "kebab-case", deny_unknown_fields)]
        pub(crate) struct ServeFlags {
            $($(#[$attribute])* pub(super) $name: Option<$type>,)+
        }

        /// All settings with their values. As TOML it is a configuration file.
        #[derive(Clone, Debug, PartialEq, Eq, Serialize)]
        #[serde(rename_all = "kebab-case")]
        pub(crate) struct ServeConfig {
            $(pub(crate) $name: settings!(@type $type $(= $default)?),)+
        }

        impl ServeFlags {
            /// Takes each missing setting from `other`.
            pub(super) fn or(self, other: Self) -> Self {
                Self { $($name: self.$name.or(other.$name),)+ }
            }

            /// Gives each missing setting its default.
            pub(crate) fn with_defaults(self, $node: NodeOptions) -> ServeConfig {
                ServeConfig { $($name: self.$name $(.unwrap_or($default))?,)+ }
            }
        }
    };
    (@type $type:ty) => { Option<$type> };
    (@type $type:ty = $default:expr) => { $type };
}

settings! {
    defaults from node;

    /// Directory for the records and everything else that the broker stores. [default: ./levada-data]
    #[arg(long, env = "LEVADA_DATA_DIR", value_name = "DIR")]
    data_dir: PathBuf = node.data_dir,
    /// Address and port for HTTP. With port 0, the system chooses a free port. [default: 127.0.0.1:8080]
    #[arg(long, env = "LEVADA_LISTEN", value_name = "ADDRESS:PORT")]
    listen: SocketAddr = node.server.listen,
    /// Address and port for Kafka clients, e.g. 127.0.0.1:9092. To add more listeners, separate them with commas and
    /// give each a name: `0.0.0.0:9092,inside=0.0.0.0:19092`. Off by default; --demo uses 127.0.0.1:9092.
    #[arg(long, env = "LEVADA_KAFKA_LISTEN", value_name = "ADDRESS:PORT")]
    kafka_listen: String,
    /// Address that the broker advertises to Kafka clients, e.g. behind a port mapping (Kafka's
    /// `advertised.listeners`). For several listeners, use their names: `127.0.0.1:9092,inside=node-1:19092`. By
    /// default, a client gets the address on which its connection arrived.
    #[arg(long, env = "LEVADA_KAFKA_ADVERTISE", value_name = "HOST:PORT")]
    kafka_advertise: String,
    /// Whether clients must authenticate. [default: auto]
    #[arg(long, env = "LEVADA_AUTH", value_enum)]
    auth: Auth = Auth::default(),
    /// URL at which browsers reach this broker behind a proxy, e.g. `https://levada.example`. If it is an https URL,
    /// browsers send the dashboard's cookie only over TLS.
    #[arg(long, env = "LEVADA_PUBLIC_URL", value_name = "URL")]
    public_url: String,
    /// Write live demo data: a week of real earthquake reports, replayed in a loop into the topic `earthquakes`.
    #[arg(long, env = "LEVADA_DEMO", value_name = "BOOL", num_args = 0..=1, require_equals = true, default_missing_value = "true")]
    demo: bool = false,
    /// Interval between demo records. 0 writes as fast as possible. [default: 400ms]
    #[arg(long, env = "LEVADA_DEMO_PACE_MS", value_name = "MS")]
    demo_pace_ms: Millis = Millis(400),
    /// Host names that clients may use for this broker (the `Host` header), separated by commas. Loopback names and the
    /// listen address are always allowed.
    #[arg(long, env = "LEVADA_ALLOWED_HOSTS", value_name = "HOST", value_delimiter = ',')]
    allowed_hosts: Vec<String> = node.server.allowed_hosts,
    /// Origins of the web pages that may read and write (CORS), e.g. `https://app.example`, separated by commas.
    #[arg(long, env = "LEVADA_ALLOWED_ORIGINS", value_name = "ORIGIN", value_delimiter = ',')]
    allowed_origins: Vec<String> = node.server.allowed_origins,
    /// Destinations that webhooks may call, separated by commas: host names, addresses or networks, each with an
    /// optional port, e.g. `hooks.example:443,10.1.0.0/16`. The entry `public` allows HTTPS to all public addresses. By
    /// default, no destination is allowed.
    #[arg(long, env = "LEVADA_WEBHOOK_ALLOW", value_name = "ENTRY", value_delimiter = ',')]
    webhook_allow: Vec<String> = node.webhook_allow,
    /// Destinations that webhooks with a `reply_topic` may call, in the same format as --webhook-allow. A webhook's
    /// owner can read the responses from these servers.
    #[arg(long, env = "LEVADA_WEBHOOK_REPLY_ALLOW", value_name = "ENTRY", value_delimiter = ',')]
    webhook_reply_allow: Vec<String> = node.webhook_reply_allow,
    /// Databases that mirrors (CDC) may connect to, in the same format as --webhook-allow, e.g. `db.example:5432`. The
    /// entry `public` allows all public addresses if the database URL requires TLS. By default, no database is allowed.
    #[arg(long, env = "LEVADA_MIRROR_ALLOW", value_name = "ENTRY", value_delimiter = ',')]
    mirror_allow: Vec<String> = node.mirror_allow,
    /// Maximum size of a request body, after decompression. [default: 16MiB]
    #[arg(long, env = "LEVADA_MAX_BODY_BYTES", value_name = "BYTES")]
    max_body_bytes: Size = Size(node.server.max_body_bytes),
    /// Maximum size of a WebAssembly module. [default: 32MiB]
    #[arg(long, env = "LEVADA_MAX_MODULE_BYTES", value_name = "BYTES")]
    max_module_bytes: Size = Size(node.server.max_module_bytes),
    /// Whether to run WebAssembly modules. With `false`, uploaded modules stay stored, but a request that needs a
    /// module fails or falls back to the built-in behaviour. [default: true]
    #[arg(long, env = "LEVADA_MODULES", value_name = "BOOL", num_args = 0..=1, default_missing_value = "true")]
    modules: bool = true,
    /// Maximum memory per module instance. [default: 128MiB]
    #[arg(long, env = "LEVADA_MODULE_MEMORY_BYTES", value_name = "BYTES")]
    module_memory_bytes: Size = Size(Limits::default().instance_memory_bytes),
    /// Memory budget for all module instances combined. [default: an eighth of the node's memory, at most 1 GiB]
    #[arg(long, env = "LEVADA_MODULES_MEMORY_BYTES", value_name = "BYTES")]
    modules_memory_bytes: Size = Size(MemoryBudget::Modules.of(node.memory_bytes)),
    /// Largest CPU time limit per record (`record_ms`) that a module's owner can set. [default: 5s]
    #[arg(long, env = "LEVADA_MODULE_RECORD_MS_MAX", value_name = "MS")]
    module_record_ms_max: Millis = Millis(Limits::default().time_max.record_ms),
    /// Largest CPU time limit for starting an instance (`start_ms`) that a module's owner can set. [default: 10s]
    #[arg(long, env = "LEVADA_MODULE_START_MS_MAX", value_name = "MS")]
    module_start_ms_max: Millis = Millis(Limits::default().time_max.start_ms),
    /// Maximum number of open connections, counted separately for HTTP and for Kafka. A tenth of them is reserved for
    /// requests that do not stream. [default: as many as memory and open files allow]
    #[arg(long, env = "LEVADA_MAX_CONNECTIONS", value_name = "COUNT")]
    max_connections: usize = node.server.max_connections,
    /// Maximum number of headers per HTTP request. [default: 96]
    #[arg(long, env = "LEVADA_MAX_HEADERS", value_name = "COUNT")]
    max_headers: usize = node.server.max_headers,
    /// Maximum total size of a request's path and headers, excluding its cursor. [default: 32KiB]
    #[arg(long, env = "LEVADA_MAX_HEADER_BYTES", value_name = "BYTES")]
    max_header_bytes: Size = Size(node.server.max_header_bytes),
    /// How long to wait for a request's headers. [default: 10s]
    #[arg(long, env = "LEVADA_HEADER_TIMEOUT_MS", value_name = "MS")]
    header_timeout_ms: Millis = node.server.header_timeout.into(),
    /// How long to wait for the next part of a request's body. [default: 30s]
    #[arg(long, env = "LEVADA_BODY_TIMEOUT_MS", value_name = "MS")]
    body_timeout_ms: Millis = node.server.body_timeout.into(),
    /// How long an HTTP connection can be idle before the broker closes it. [default: 75s]
    #[arg(long, env = "LEVADA_IDLE_TIMEOUT_MS", value_name = "MS")]
    idle_timeout_ms: Millis = node.server.idle_timeout.into(),
    /// How long a client can stop reading its response before the broker closes the connection. [default: 30s]
    #[arg(long, env = "LEVADA_WRITE_TIMEOUT_MS", value_name = "MS")]
    write_timeout_ms: Millis = node.server.write_timeout.into(),
    /// Whether producing to a missing topic creates it. [default: true on loopback, else false]
    #[arg(long, env = "LEVADA_AUTO_CREATE_TOPICS", value_name = "BOOL", num_args = 0..=1, default_missing_value = "true")]
    auto_create_topics: bool,
    /// Number of partitions for an auto-created topic, or for a topic that a Kafka client creates without a count
    /// (Kafka's `num.partitions`). [default: 1]
    #[arg(long, env = "LEVADA_NUM_PARTITIONS", value_name = "COUNT")]
    num_partitions: u32 = node.engine.num_partitions,
    /// Default `retention.ms` for new topics; -1 keeps records forever (Kafka's `log.retention.ms`). [default: 14d]
    #[arg(long, env = "LEVADA_RETENTION_MS", value_name = "MS", allow_negative_numbers = true)]
    retention_ms: Millis<i64> = Millis(node.engine.default_retention_ms.unwrap_or(TopicConfig::RETENTION_MS_DEFAULT)),
    /// Longest transaction timeout that a producer can request, up to one day (Kafka's `transaction.max.timeout.ms`).
    /// [default: 15m]
    #[arg(long, env = "LEVADA_TRANSACTION_MAX_TIMEOUT_MS", value_name = "MS")]
    transaction_max_timeout_ms: Millis = node.engine.transaction_timeout_max.into(),
    /// How long a partition remembers an idempotent producer after its last write (Kafka's
    /// `producer.id.expiration.ms`). [default: 24h]
    #[arg(long, env = "LEVADA_PRODUCER_ID_EXPIRATION_MS", value_name = "MS")]
    producer_id_expiration_ms: Millis = node.engine.producer_expiration.into(),
    /// Interval between maintenance runs, which apply retention, compact logs and roll segments by age. [default: 30s]
    #[arg(long, env = "LEVADA_MAINTENANCE_INTERVAL_MS", value_name = "MS")]
    maintenance_interval_ms: Millis = node.engine.maintenance_interval.into(),
    /// The node's memory, from which it calculates all its memory budgets. [default: the memory of the machine, or the
    /// limit of the container]
    #[arg(long, env = "LEVADA_MEMORY_BYTES", value_name = "BYTES")]
    memory_bytes: Size = Size(node.memory_bytes),
    /// Memory for keys during a compaction. A log with more keys takes several passes. [default: 1/64 of the node's
    /// memory, at most 64 MiB]
    #[arg(long, env = "LEVADA_COMPACTION_MEMORY_BYTES", value_name = "BYTES")]
    compaction_memory_bytes: Size = Size(node.engine.compaction_memory_bytes),
    /// Memory budget for the state of all processors. Near this limit, state spills to disk. [default: a quarter of the
    /// node's memory]
    #[arg(long, env = "LEVADA_STREAMS_MEMORY_BYTES", value_name = "BYTES")]
    streams_memory_bytes: Size = Size(node.engine.streams_memory_bytes),
    /// Memory budget for running SQL queries and for key indexes. One query can use a quarter of it. [default: an
    /// eighth of the node's memory]
    #[arg(long, env = "LEVADA_SQL_MEMORY_BYTES", value_name = "BYTES")]
    sql_memory_bytes: Size = Size(node.engine.sql_memory_bytes),
    /// Maximum number of processors in the cluster, including the stages of persistent queries. Use the same value on
    /// all nodes. [default: 200]
    #[arg(long, env = "LEVADA_MAX_PROCESSORS", value_name = "COUNT")]
    max_processors: usize = node.engine.max_processors,
    /// Warn when free disk space falls below this size. 0 disables the warning. [default: the smaller of 10 GiB and a
    /// tenth of the disk, but at least twice --disk-min-free-bytes]
    #[arg(long, env = "LEVADA_DISK_WARN_FREE_BYTES", value_name = "BYTES")]
    disk_warn_free_bytes: Size<u64>,
    /// When free disk space falls below this size, reject producers for the partitions that have a replica on this
    /// node. 0 disables the check. [default: the smaller of 1 GiB and a twentieth of the disk]
    #[arg(long, env = "LEVADA_DISK_MIN_FREE_BYTES", value_name = "BYTES")]
    disk_min_free_bytes: Size<u64>,
    /// How long a write waits for further writes, so that they can share one fsync. [default: 0]
    #[arg(long, env = "LEVADA_LINGER_MS", value_name = "MS")]
    linger_ms: Millis = node.engine.linger.into(),
    /// How long a new consumer group waits for more members before it assigns partitions. [default: 500ms]
    #[arg(long, env = "LEVADA_GROUP_INITIAL_REBALANCE_DELAY_MS", value_name = "MS")]
    group_initial_rebalance_delay_ms: Millis = node.engine.group_initial_rebalance_delay.into(),
    /// How long the committed offsets of a consumer group are kept at least, once it has no members. They also stay
    /// as long as their records. [default: 7d]
    #[arg(long, env = "LEVADA_OFFSETS_RETENTION_MS", value_name = "MS")]
    offsets_retention_ms: Millis = node.engine.offsets_retention.into(),
    /// How long a shutdown waits for requests in progress. Requests have at most the first 500 ms to store or read
    /// records. Verified inlet deliveries have up to half of the timeout. [default: 30s]
    #[arg(long, env = "LEVADA_SHUTDOWN_TIMEOUT_MS", value_name = "MS")]
    shutdown_timeout_ms: Millis = node.shutdown_timeout.into(),
    /// Interval between heartbeats on an idle event stream (SSE). [default: 15s]
    #[arg(long, env = "LEVADA_SSE_HEARTBEAT_MS", value_name = "MS")]
    sse_heartbeat_ms: Millis = node.server.sse_heartbeat.into(),
    /// Interval between pings on a WebSocket. The broker closes the socket after two unanswered pings. [default: 20s]
    #[arg(long, env = "LEVADA_WS_PING_INTERVAL_MS", value_name = "MS")]
    ws_ping_interval_ms: Millis = node.server.ws_ping_interval.into(),
    /// How long a WebSocket client can stop reading before the broker closes the socket. [default: 30s]
    #[arg(long, env = "LEVADA_WS_SLOW_READER_TIMEOUT_MS", value_name = "MS")]
    ws_slow_reader_timeout_ms: Millis = node.server.ws_slow_reader_timeout.into(),
    /// Format of log lines. [default: text]
    #[arg(long, env = "LEVADA_LOG_FORMAT", value_enum)]
    log_format: LogFormat = LogFormat::default(),
    /// What to log: a level (error, warn, info, debug, trace, off), or levels per module such as
    /// `warn,levada_http=debug`. [default: info]
    #[arg(long, env = "LEVADA_LOG_LEVEL", value_name = "FILTER")]
    log_level: String = "info".to_owned(),
    /// Accept JWTs that are signed by one of the keys in this JWKS file or at this JWKS URL. The broker picks up
    /// changes to the keys.
    #[arg(long, help_heading = SSO, env = "LEVADA_JWT_KEYS", value_name = "FILE|URL")]
    jwt_keys: PathBuf,
    /// Required value of a JWT's `iss` claim.
    #[arg(long, help_heading = SSO, env = "LEVADA_JWT_ISSUER", value_name = "URL")]
    jwt_issuer: String,
    /// Required value of a JWT's `aud` claim.
    #[arg(long, help_heading = SSO, env = "LEVADA_JWT_AUDIENCE", value_name = "NAME")]
    jwt_audience: String,
    /// Accepted JWT signature algorithms, separated by commas. RS384, RS512, PS256, PS384, PS512 and ES384 are also
    /// supported. [default: RS256,ES256,EdDSA]
    #[arg(long, help_heading = SSO, env = "LEVADA_JWT_ALGORITHMS", value_name = "NAME", value_delimiter = ',')]
    jwt_algorithms: Vec<String> = ["RS256", "ES256", "EdDSA"].map(str::to_owned).into(),
    /// JWT claim that identifies the principal, such as `oid` for Entra ID. Choose a claim that users cannot change.
    /// [default: sub]
    #[arg(long, help_heading = SSO, env = "LEVADA_JWT_SUBJECT_CLAIM", value_name = "CLAIM")]
    jwt_subject_claim: String = UserClaims::default().subject,
    /// Claim that lists a user's groups, both in JWTs and for single sign-on to the dashboard. It can be a path, such
    /// as `realm_access.roles`. [default: groups]
    #[arg(long, help_heading = SSO, env = "LEVADA_JWT_GROUPS_CLAIM", value_name = "CLAIM")]
    jwt_groups_claim: String = UserClaims::default().groups,
    /// How long after a user signs in through the identity provider their groups still apply to the queries,
    /// processors, queues, webhooks and inlets that they own. Use the same value on all nodes. Without this option, an
    /// owner needs grants of their own.
    #[arg(long, help_heading = SSO, env = "LEVADA_OWNER_GROUPS_MS", value_name = "MS")]
    owner_groups_ms: Millis,
    /// Enable single sign-on (SSO) to the dashboard through the OpenID Connect provider with this issuer URL.
    #[arg(long, help_heading = SSO, env = "LEVADA_OIDC_ISSUER", value_name = "URL")]
    oidc_issuer: String,
    /// The broker's client id at the OpenID Connect provider.
    #[arg(long, help_heading = SSO, env = "LEVADA_OIDC_CLIENT_ID", value_name = "ID")]
    oidc_client_id: String,
    /// File that contains the broker's client secret for the OpenID Connect provider. Omit it for a public client.
    #[arg(long, help_heading = SSO, env = "LEVADA_OIDC_CLIENT_SECRET_FILE", value_name = "FILE")]
    oidc_client_secret_file: PathBuf,
    /// OpenID Connect scopes to request in addition to `openid`, such as `profile`, separated by commas. By default,
    /// the broker requests `groups` if the provider lists that scope.
    #[arg(long, help_heading = SSO, env = "LEVADA_OIDC_SCOPES", value_name = "SCOPE", value_delimiter = ',')]
    oidc_scopes: Vec<String>,
    /// ID token claim that identifies the principal, if it differs from --jwt-subject-claim.
    #[arg(long, help_heading = SSO, env = "LEVADA_OIDC_SUBJECT_CLAIM", value_name = "CLAIM")]
    oidc_subject_claim: String,
    /// Enable TLS for HTTP and Kafka clients without providing certificate files.
    #[arg(long, help_heading = TLS, env = "LEVADA_TLS", value_enum)]
    tls: Tls,
    /// Enable TLS for HTTP and Kafka clients, using the certificate and chain in this PEM file. The broker reloads all
    /// TLS files every 10 seconds.
    #[arg(long, help_heading = TLS, env = "LEVADA_TLS_CERT", value_name = "FILE")]
    tls_cert: PathBuf,
    /// PEM file with the private key for --tls-cert.
    #[arg(long, help_heading = TLS, env = "LEVADA_TLS_KEY", value_name = "FILE")]
    tls_key: PathBuf,
    /// Let clients authenticate with a certificate (mutual TLS) that is signed by a certificate authority in this PEM
    /// file.
    #[arg(long, help_heading = TLS, env = "LEVADA_TLS_CLIENT_CA", value_name = "FILE")]
    tls_client_ca: PathBuf,
    /// Nodes of the cluster to join, separated by commas. If all of these nodes are empty and have the same list, they
    /// form a new cluster together. Without this option, a node with an empty data directory starts a new cluster.
    #[arg(long, help_heading = CLUSTER, env = "LEVADA_JOIN", value_name = "HOST:PORT", value_delimiter = ',')]
    join: Vec<String> = node.cluster.join,
    /// Address at which the other nodes reach this node, if it differs from the listen address.
    #[arg(long, help_heading = CLUSTER, env = "LEVADA_ADVERTISE", value_name = "HOST:PORT")]
    advertise: String,
    /// Invitation file from `levada cluster invite`, or a file with a secret that all nodes share. Without this option,
    /// only nodes on this machine can join, and only while authentication is off.
    #[arg(long, help_heading = CLUSTER, env = "LEVADA_CLUSTER_SECRET_FILE", value_name = "FILE")]
    cluster_secret_file: PathBuf,
    /// File with join secrets, one per line. Nodes that share a secret can form or join a cluster without an
    /// invitation, and use TLS between them. The broker reloads the file every 10 seconds.
    #[arg(long, help_heading = CLUSTER, env = "LEVADA_JOIN_SECRET_FILE", value_name = "FILE")]
    join_secret_file: PathBuf,
    /// When a new cluster is formed, create the administrator `admin` with the token in this file. This has no effect
    /// on an existing cluster.
    #[arg(long, help_heading = CLUSTER, env = "LEVADA_ADMIN_TOKEN_FILE", value_name = "FILE")]
    admin_token_file: PathBuf,
    /// When a new cluster is formed, grant `admin` to this group from the identity provider. This has no effect on an
    /// existing cluster.
    #[arg(long, help_heading = CLUSTER, env = "LEVADA_ADMIN_GROUP", value_name = "NAME")]
    admin_group: String,
    /// Rack or availability zone of this node. A partition's replicas are placed in different racks.
    #[arg(long, help_heading = CLUSTER, env = "LEVADA_RACK", value_name = "NAME")]
    rack: String,
    /// Number of nodes that vote on metadata changes (Raft), if the cluster has that many: 3 or 5. Use the same value
    /// on all nodes. [default: 3]
    #[arg(long, help_heading = CLUSTER, env = "LEVADA_VOTERS", value_name = "COUNT")]
    voters: usize = node.cluster.voters,
    /// Limit on how much this node copies per second for replicas that are not in sync. Unlimited by default.
    #[arg(long, help_heading = CLUSTER, env = "LEVADA_CATCH_UP_BYTES_PER_SECOND", value_name = "BYTES")]
    catch_up_bytes_per_second: Size<u64>,
    /// Start a cluster rebalance 30 seconds after a node joins. Use the same value on all nodes. [default: false]
    #[arg(long, help_heading = CLUSTER, env = "LEVADA_AUTO_REBALANCE", value_name = "BOOL", num_args = 0..=1, default_missing_value = "true")]
    auto_rebalance: bool = node.cluster.auto_rebalance,
    /// Keep the current feature level until you run `levada cluster finalize`, so that you can roll an upgrade back.
    /// [default: false]
    #[arg(long, help_heading = CLUSTER, env = "LEVADA_HOLD_UPGRADE", value_name = "BOOL", num_args = 0..=1, default_missing_value = "true")]
    hold_upgrade: bool = node.cluster.hold_upgrade,
    /// How long a node can go without a heartbeat before it is declared dead. A killed process is detected sooner.
    /// [default: 6s]
    #[arg(long, help_heading = CLUSTER, env = "LEVADA_NODE_TIMEOUT_MS", value_name = "MS")]
    node_timeout_ms: Millis = Millis(node.cluster.timing.session_ms),
    /// How long a follower can lag before it is removed from the in-sync replicas (Kafka's `replica.lag.time.max.ms`).
    /// [default: 10s]
    #[arg(long, help_heading = CLUSTER, env = "LEVADA_REPLICA_LAG_MS", value_name = "MS")]
    replica_lag_ms: Millis = Millis(node.cluster.timing.replica_lag_ms),
    /// How long a node can be dead before other nodes take over its replicas and its role as a voter. [default: 10m]
    #[arg(long, help_heading = CLUSTER, env = "LEVADA_REPLACE_DEAD_NODE_MS", value_name = "MS")]
    replace_dead_node_ms: Millis = Millis(node.cluster.timing.replace_dead_ms),
    /// Object storage for tiered storage, backups and Iceberg tables: `s3://BUCKET/PREFIX` or `file:///PATH`. Use the
    /// same value on all nodes. This option enables backups, and tiered storage for new topics. Without it, a single
    /// node uses the folder `store` in its data directory once a topic needs object storage.
    #[arg(long, help_heading = STORE, env = "LEVADA_STORE_URL", hide_env_values = true, value_name = "URL")]
    store_url: String,
    /// URL of the S3 server, if it is not AWS, e.g. `http://127.0.0.1:9000`.
    #[arg(long, help_heading = STORE, env = "LEVADA_STORE_ENDPOINT", hide_env_values = true, value_name = "URL")]
    store_endpoint: String,
    /// Region of the bucket. By default, the broker uses `AWS_REGION`.
    #[arg(long, help_heading = STORE, env = "LEVADA_STORE_REGION", hide_env_values = true, value_name = "NAME")]
    store_region: String,
    /// Source of the S3 credentials. The default, `env`, uses `AWS_ACCESS_KEY_ID`, `AWS_SECRET_ACCESS_KEY` and
    /// `AWS_SESSION_TOKEN`. `platform` uses a web identity, or the role of the container or instance.
    #[arg(long, help_heading = STORE, env = "LEVADA_STORE_CREDENTIALS", hide_env_values = true, value_name = "SOURCE")]
    store_credentials: String,
    /// Memory budget for records that are read from object storage. [default: 1/32 of the node's memory, at most 256
    /// MiB]
    #[arg(long, help_heading = STORE, env = "LEVADA_STORE_CACHE_BYTES", value_name = "BYTES")]
    store_cache_bytes: Size = Size(node.store.cache_bytes),
    /// Interval between backups. [default: 10m]
    #[arg(long, help_heading = STORE, env = "LEVADA_BACKUP_INTERVAL_MS", value_name = "MS")]
    backup_interval_ms: Millis = node.store.backups.backup_interval.into(),
    /// How long a backup is kept. Deleted records stay in object storage somewhat longer than this. [default: 24h]
    #[arg(long, help_heading = STORE, env = "LEVADA_BACKUP_KEEP_MS", value_name = "MS")]
    backup_keep_ms: Millis = node.store.backups.backup_keep.into(),
}
