//! The flags and environment variables of `levada serve`, with their help texts. Not here: the defaults and the file
//! (`config.rs`).

use std::net::SocketAddr;
use std::path::PathBuf;

use clap::Args;
use serde::Serialize;

use super::{Auth, LogFormat, Tls};
use crate::failure::Usage;

/// The heading of the options for clusters.
const CLUSTER: &str = "Cluster";
/// The heading of the options for the logins of an identity provider.
const COMPANY: &str = "Company logins";
/// The heading of the options for the object store.
const STORE: &str = "Object store";
/// The heading of the options for TLS.
const TLS: &str = "TLS";

/// Flags and environment variables. A setting without either is None, and is not serialized.
#[derive(Debug, Default, Args, Serialize)]
#[serde(rename_all = "kebab-case")]
pub(crate) struct ServeFlags {
    /// Directory for the records and everything else that the broker stores. [default: ./levada-data]
    #[arg(long, env = "LEVADA_DATA_DIR", value_name = "DIR")]
    #[serde(skip_serializing_if = "Option::is_none")]
    data_dir: Option<PathBuf>,
    /// Address and port to listen on. With port 0 the system chooses a free port. [default: 127.0.0.1:8080]
    #[arg(long, env = "LEVADA_LISTEN", value_name = "ADDRESS:PORT")]
    #[serde(skip_serializing_if = "Option::is_none")]
    listen: Option<SocketAddr>,
    /// Address and port for Kafka clients, e.g. 127.0.0.1:9092. Further listeners follow after commas, each with a
    /// name: `0.0.0.0:9092,inside=0.0.0.0:19092`. Off by default; --demo uses 127.0.0.1:9092.
    #[arg(long, env = "LEVADA_KAFKA_LISTEN", value_name = "ADDRESS:PORT")]
    #[serde(skip_serializing_if = "Option::is_none")]
    kafka_listen: Option<String>,
    /// The address that Kafka clients get for this broker, e.g. behind a port mapping; for several listeners, with
    /// their names: `127.0.0.1:9092,inside=node-1:19092`. Without it they get the address on which their connection
    /// arrived.
    #[arg(long, env = "LEVADA_KAFKA_ADVERTISE", value_name = "HOST:PORT")]
    #[serde(skip_serializing_if = "Option::is_none")]
    kafka_advertise: Option<String>,
    /// Whether clients must log in. [default: auto]
    #[arg(long, env = "LEVADA_AUTH", value_enum)]
    #[serde(skip_serializing_if = "Option::is_none")]
    auth: Option<Auth>,
    /// The address at which browsers reach this broker behind a proxy, e.g. `https://levada.example`. With https, they
    /// send the cookie of the dashboard only over TLS.
    #[arg(long, env = "LEVADA_PUBLIC_URL", value_name = "URL")]
    #[serde(skip_serializing_if = "Option::is_none")]
    public_url: Option<String>,
    /// Write live data for a first try: a week of real earthquake reports, repeated in the topic `earthquakes`.
    #[arg(long, env = "LEVADA_DEMO", value_name = "BOOL", num_args = 0..=1, require_equals = true, default_missing_value = "true")]
    #[serde(skip_serializing_if = "Option::is_none")]
    demo: Option<bool>,
    /// Milliseconds between two records of the demo. 0 writes as fast as possible. [default: 400]
    #[arg(long, env = "LEVADA_DEMO_PACE_MS", value_name = "MS")]
    #[serde(skip_serializing_if = "Option::is_none")]
    demo_pace_ms: Option<u64>,
    /// Names by which clients may address this broker (the `Host` header), separated by commas. Loopback names and the
    /// listen address are always allowed.
    #[arg(long, env = "LEVADA_ALLOWED_HOSTS", value_name = "HOST", value_delimiter = ',')]
    #[serde(skip_serializing_if = "Option::is_none")]
    allowed_hosts: Option<Vec<String>>,
    /// Origins of web pages that may read and write, e.g. `https://app.example`, separated by commas.
    #[arg(long, env = "LEVADA_ALLOWED_ORIGINS", value_name = "ORIGIN", value_delimiter = ',')]
    #[serde(skip_serializing_if = "Option::is_none")]
    allowed_origins: Option<Vec<String>>,
    /// What webhooks may call, separated by commas: host names, addresses or networks, each with an optional port, e.g.
    /// `hooks.example:443,10.1.0.0/16`. `public` allows HTTPS to all global addresses. Without it, the broker calls no
    /// address.
    #[arg(long, env = "LEVADA_WEBHOOK_ALLOW", value_name = "ENTRY", value_delimiter = ',')]
    #[serde(skip_serializing_if = "Option::is_none")]
    webhook_allow: Option<Vec<String>>,
    /// What webhooks with a `reply_topic` may call, in the form of `webhook-allow`. Their owners can read the responses
    /// of these servers.
    #[arg(long, env = "LEVADA_WEBHOOK_REPLY_ALLOW", value_name = "ENTRY", value_delimiter = ',')]
    #[serde(skip_serializing_if = "Option::is_none")]
    webhook_reply_allow: Option<Vec<String>>,
    /// The databases to which mirrors may connect, in the form of `webhook-allow`, e.g. `db.example:5432`. `public`
    /// allows all global addresses for a URL that requires TLS. Without it, no mirror connects.
    #[arg(long, env = "LEVADA_MIRROR_ALLOW", value_name = "ENTRY", value_delimiter = ',')]
    #[serde(skip_serializing_if = "Option::is_none")]
    mirror_allow: Option<Vec<String>>,
    /// Largest request body in bytes, after decompression. [default: 16777216]
    #[arg(long, env = "LEVADA_MAX_BODY_BYTES", value_name = "BYTES")]
    #[serde(skip_serializing_if = "Option::is_none")]
    max_body_bytes: Option<usize>,
    /// Largest WebAssembly module in bytes. [default: 33554432]
    #[arg(long, env = "LEVADA_MAX_MODULE_BYTES", value_name = "BYTES")]
    #[serde(skip_serializing_if = "Option::is_none")]
    max_module_bytes: Option<usize>,
    /// Whether to run WebAssembly modules. With `false` they stay stored, and requests that need one fail or use the
    /// built-in behaviour. [default: true]
    #[arg(long, env = "LEVADA_MODULES", value_name = "BOOL", num_args = 0..=1, default_missing_value = "true")]
    #[serde(skip_serializing_if = "Option::is_none")]
    modules: Option<bool>,
    /// Most memory for one instance of a module, in bytes. [default: 134217728]
    #[arg(long, env = "LEVADA_MODULE_MEMORY_BYTES", value_name = "BYTES")]
    #[serde(skip_serializing_if = "Option::is_none")]
    module_memory_bytes: Option<usize>,
    /// Most memory for all instances of all modules together, in bytes. [default: an eighth of the node's memory, at
    /// most 1 GiB]
    #[arg(long, env = "LEVADA_MODULES_MEMORY_BYTES", value_name = "BYTES")]
    #[serde(skip_serializing_if = "Option::is_none")]
    modules_memory_bytes: Option<usize>,
    /// Most CPU time for a record that the owner of a module can give it, in milliseconds. [default: 5000]
    #[arg(long, env = "LEVADA_MODULE_RECORD_MS_MAX", value_name = "MS")]
    #[serde(skip_serializing_if = "Option::is_none")]
    module_record_ms_max: Option<u64>,
    /// Most CPU time for a start that the owner of a module can give it, in milliseconds. [default: 10000]
    #[arg(long, env = "LEVADA_MODULE_START_MS_MAX", value_name = "MS")]
    #[serde(skip_serializing_if = "Option::is_none")]
    module_start_ms_max: Option<u64>,
    /// Most open connections, for HTTP and for Kafka each. Streams leave a tenth of them to other requests. [default:
    /// as many as memory and open files allow]
    #[arg(long, env = "LEVADA_MAX_CONNECTIONS", value_name = "COUNT")]
    #[serde(skip_serializing_if = "Option::is_none")]
    max_connections: Option<usize>,
    /// Most headers in a request. [default: 96]
    #[arg(long, env = "LEVADA_MAX_HEADERS", value_name = "COUNT")]
    #[serde(skip_serializing_if = "Option::is_none")]
    max_headers: Option<usize>,
    /// Most bytes in the path and headers of a request, without its cursor. [default: 32768]
    #[arg(long, env = "LEVADA_MAX_HEADER_BYTES", value_name = "BYTES")]
    #[serde(skip_serializing_if = "Option::is_none")]
    max_header_bytes: Option<usize>,
    /// Milliseconds to wait for the headers of a request. [default: 10000]
    #[arg(long, env = "LEVADA_HEADER_TIMEOUT_MS", value_name = "MS")]
    #[serde(skip_serializing_if = "Option::is_none")]
    header_timeout_ms: Option<u64>,
    /// Milliseconds to wait for more of a request's body. [default: 30000]
    #[arg(long, env = "LEVADA_BODY_TIMEOUT_MS", value_name = "MS")]
    #[serde(skip_serializing_if = "Option::is_none")]
    body_timeout_ms: Option<u64>,
    /// Milliseconds until a connection without requests is closed. [default: 75000]
    #[arg(long, env = "LEVADA_IDLE_TIMEOUT_MS", value_name = "MS")]
    #[serde(skip_serializing_if = "Option::is_none")]
    idle_timeout_ms: Option<u64>,
    /// Milliseconds until the connection of a client that does not read its response is closed. [default: 30000]
    #[arg(long, env = "LEVADA_WRITE_TIMEOUT_MS", value_name = "MS")]
    #[serde(skip_serializing_if = "Option::is_none")]
    write_timeout_ms: Option<u64>,
    /// Whether producing to a missing topic creates it. [default: true on loopback, else false]
    #[arg(long, env = "LEVADA_AUTO_CREATE_TOPICS", value_name = "BOOL", num_args = 0..=1, default_missing_value = "true")]
    #[serde(skip_serializing_if = "Option::is_none")]
    auto_create_topics: Option<bool>,
    /// Partitions of a topic that is created by producing to it, or by a Kafka client that names no number
    /// (`num.partitions`). [default: 1]
    #[arg(long, env = "LEVADA_NUM_PARTITIONS", value_name = "COUNT")]
    #[serde(skip_serializing_if = "Option::is_none")]
    num_partitions: Option<u32>,
    /// The `retention.ms` of new topics that name none; -1 is for ever (`log.retention.ms`). [default: 1209600000]
    #[arg(long, env = "LEVADA_RETENTION_MS", value_name = "MS", allow_negative_numbers = true)]
    #[serde(skip_serializing_if = "Option::is_none")]
    retention_ms: Option<i64>,
    /// Longest time-out that a producer may choose for its transactions, in milliseconds; at most a day
    /// (`transaction.max.timeout.ms`). [default: 900000]
    #[arg(long, env = "LEVADA_TRANSACTION_MAX_TIMEOUT_MS", value_name = "MS")]
    #[serde(skip_serializing_if = "Option::is_none")]
    transaction_max_timeout_ms: Option<u64>,
    /// Milliseconds after its last write until a partition forgets an idempotent producer
    /// (`producer.id.expiration.ms`). [default: 86400000]
    #[arg(long, env = "LEVADA_PRODUCER_ID_EXPIRATION_MS", value_name = "MS")]
    #[serde(skip_serializing_if = "Option::is_none")]
    producer_id_expiration_ms: Option<u64>,
    /// Milliseconds between two runs of maintenance: retention, compaction, new segments by age. [default: 30000]
    #[arg(long, env = "LEVADA_MAINTENANCE_INTERVAL_MS", value_name = "MS")]
    #[serde(skip_serializing_if = "Option::is_none")]
    maintenance_interval_ms: Option<u64>,
    /// The node's memory, in bytes. All budgets follow it. [default: the memory of the machine, or the limit of the
    /// container]
    #[arg(long, env = "LEVADA_MEMORY_BYTES", value_name = "BYTES")]
    #[serde(skip_serializing_if = "Option::is_none")]
    memory_bytes: Option<usize>,
    /// Most memory for the keys of a compaction, in bytes. More keys need more passes. [default: 1/64 of the node's
    /// memory, at most 64 MiB]
    #[arg(long, env = "LEVADA_COMPACTION_MEMORY_BYTES", value_name = "BYTES")]
    #[serde(skip_serializing_if = "Option::is_none")]
    compaction_memory_bytes: Option<usize>,
    /// Most memory for the state of all processors, in bytes. Near it, the state moves to disk. [default: a quarter of
    /// the node's memory]
    #[arg(long, env = "LEVADA_STREAMS_MEMORY_BYTES", value_name = "BYTES")]
    #[serde(skip_serializing_if = "Option::is_none")]
    streams_memory_bytes: Option<usize>,
    /// Most memory for running SQL queries and the key indexes of look-ups, in bytes. One query gets a quarter of it.
    /// [default: an eighth of the node's memory]
    #[arg(long, env = "LEVADA_SQL_MEMORY_BYTES", value_name = "BYTES")]
    #[serde(skip_serializing_if = "Option::is_none")]
    sql_memory_bytes: Option<usize>,
    /// Most processors of the cluster, with the stages of persistent queries. Give all nodes the same value. [default:
    /// 200]
    #[arg(long, env = "LEVADA_MAX_PROCESSORS", value_name = "COUNT")]
    #[serde(skip_serializing_if = "Option::is_none")]
    max_processors: Option<usize>,
    /// Warn when the disk has fewer free bytes; 0: never. [default: the smaller of 10 GiB and a tenth of the disk; at
    /// least twice the minimum]
    #[arg(long, env = "LEVADA_DISK_WARN_FREE_BYTES", value_name = "BYTES")]
    #[serde(skip_serializing_if = "Option::is_none")]
    disk_warn_free_bytes: Option<u64>,
    /// Reject the producers of partitions with a replica on this node when its disk has fewer free bytes; 0: never.
    /// [default: the smaller of 1 GiB and a twentieth of the disk]
    #[arg(long, env = "LEVADA_DISK_MIN_FREE_BYTES", value_name = "BYTES")]
    #[serde(skip_serializing_if = "Option::is_none")]
    disk_min_free_bytes: Option<u64>,
    /// Milliseconds that a write waits for others, so that one fsync serves all. [default: 0]
    #[arg(long, env = "LEVADA_LINGER_MS", value_name = "MS")]
    #[serde(skip_serializing_if = "Option::is_none")]
    linger_ms: Option<u64>,
    /// Milliseconds that a new consumer group waits for more members before it assigns partitions. [default: 500]
    #[arg(long, env = "LEVADA_GROUP_INITIAL_REBALANCE_DELAY_MS", value_name = "MS")]
    #[serde(skip_serializing_if = "Option::is_none")]
    group_initial_rebalance_delay_ms: Option<u64>,
    /// Milliseconds until the committed offsets of a consumer group without members are deleted. [default: 604800000]
    #[arg(long, env = "LEVADA_OFFSETS_RETENTION_MS", value_name = "MS")]
    #[serde(skip_serializing_if = "Option::is_none")]
    offsets_retention_ms: Option<u64>,
    /// Milliseconds that a shutdown waits for open requests. After 500 at most, they can no longer store or read
    /// records. Verified deliveries of inlets get up to half of this time. [default: 30000]
    #[arg(long, env = "LEVADA_SHUTDOWN_TIMEOUT_MS", value_name = "MS")]
    #[serde(skip_serializing_if = "Option::is_none")]
    shutdown_timeout_ms: Option<u64>,
    /// Milliseconds between two heartbeats of an event stream (SSE) without records. [default: 15000]
    #[arg(long, env = "LEVADA_SSE_HEARTBEAT_MS", value_name = "MS")]
    #[serde(skip_serializing_if = "Option::is_none")]
    sse_heartbeat_ms: Option<u64>,
    /// Milliseconds between two pings on a WebSocket. It is closed after two pings without a response. [default: 20000]
    #[arg(long, env = "LEVADA_WS_PING_INTERVAL_MS", value_name = "MS")]
    #[serde(skip_serializing_if = "Option::is_none")]
    ws_ping_interval_ms: Option<u64>,
    /// Milliseconds until a WebSocket whose client does not read is closed. [default: 30000]
    #[arg(long, env = "LEVADA_WS_SLOW_READER_TIMEOUT_MS", value_name = "MS")]
    #[serde(skip_serializing_if = "Option::is_none")]
    ws_slow_reader_timeout_ms: Option<u64>,
    /// Format of log lines. [default: text]
    #[arg(long, env = "LEVADA_LOG_FORMAT", value_enum)]
    #[serde(skip_serializing_if = "Option::is_none")]
    log_format: Option<LogFormat>,
    /// What to log: a level (error, warn, info, debug, trace, off), or levels per module such as
    /// `warn,levada_http=debug`. [default: info]
    #[arg(long, env = "LEVADA_LOG_LEVEL", value_name = "FILTER")]
    #[serde(skip_serializing_if = "Option::is_none")]
    log_level: Option<String>,
    /// Accept JWTs that a public key in this file or at this URL (JWKS) has signed. The broker follows changes of the
    /// keys.
    #[arg(long, help_heading = COMPANY, env = "LEVADA_JWT_KEYS", value_name = "FILE|URL")]
    #[serde(skip_serializing_if = "Option::is_none")]
    jwt_keys: Option<PathBuf>,
    /// The value that a JWT must have in `iss`.
    #[arg(long, help_heading = COMPANY, env = "LEVADA_JWT_ISSUER", value_name = "URL")]
    #[serde(skip_serializing_if = "Option::is_none")]
    jwt_issuer: Option<String>,
    /// The value that a JWT must have in `aud`.
    #[arg(long, help_heading = COMPANY, env = "LEVADA_JWT_AUDIENCE", value_name = "NAME")]
    #[serde(skip_serializing_if = "Option::is_none")]
    jwt_audience: Option<String>,
    /// The algorithms that a JWT may have, separated by commas; also RS384, RS512, PS256, PS384, PS512 and ES384.
    /// [default: RS256,ES256,EdDSA]
    #[arg(long, help_heading = COMPANY, env = "LEVADA_JWT_ALGORITHMS", value_name = "NAME", value_delimiter = ',')]
    #[serde(skip_serializing_if = "Option::is_none")]
    jwt_algorithms: Option<Vec<String>>,
    /// The claim that names the principal of a JWT, such as `oid` for Entra ID. Users must not be able to change it.
    /// [default: sub]
    #[arg(long, help_heading = COMPANY, env = "LEVADA_JWT_SUBJECT_CLAIM", value_name = "CLAIM")]
    #[serde(skip_serializing_if = "Option::is_none")]
    jwt_subject_claim: Option<String>,
    /// The claim with the groups of a user, also in the company login of the dashboard. It can be a path, such as
    /// `realm_access.roles`. [default: groups]
    #[arg(long, help_heading = COMPANY, env = "LEVADA_JWT_GROUPS_CLAIM", value_name = "CLAIM")]
    #[serde(skip_serializing_if = "Option::is_none")]
    jwt_groups_claim: Option<String>,
    /// Milliseconds after a company login for which its groups count for the queries, processors, queues, webhooks and
    /// inlets that the person owns. Give all nodes the same value. Without it, an owner needs grants of their own.
    #[arg(long, help_heading = COMPANY, env = "LEVADA_OWNER_GROUPS_MS", value_name = "MS")]
    #[serde(skip_serializing_if = "Option::is_none")]
    owner_groups_ms: Option<u64>,
    /// Let people log in to the dashboard at this provider of OpenID Connect.
    #[arg(long, help_heading = COMPANY, env = "LEVADA_OIDC_ISSUER", value_name = "URL")]
    #[serde(skip_serializing_if = "Option::is_none")]
    oidc_issuer: Option<String>,
    /// The broker's id at that provider.
    #[arg(long, help_heading = COMPANY, env = "LEVADA_OIDC_CLIENT_ID", value_name = "ID")]
    #[serde(skip_serializing_if = "Option::is_none")]
    oidc_client_id: Option<String>,
    /// A file with the broker's secret at that provider. A public client has none.
    #[arg(long, help_heading = COMPANY, env = "LEVADA_OIDC_CLIENT_SECRET_FILE", value_name = "FILE")]
    #[serde(skip_serializing_if = "Option::is_none")]
    oidc_client_secret_file: Option<PathBuf>,
    /// The scopes to ask that provider for besides `openid`, separated by commas, such as `profile`. Without it, the
    /// broker asks for `groups` if the provider lists that scope.
    #[arg(long, help_heading = COMPANY, env = "LEVADA_OIDC_SCOPES", value_name = "SCOPE", value_delimiter = ',')]
    #[serde(skip_serializing_if = "Option::is_none")]
    oidc_scopes: Option<Vec<String>>,
    /// The claim that names the principal in that provider's ID tokens, if it is not that of --jwt-subject-claim.
    #[arg(long, help_heading = COMPANY, env = "LEVADA_OIDC_SUBJECT_CLAIM", value_name = "CLAIM")]
    #[serde(skip_serializing_if = "Option::is_none")]
    oidc_subject_claim: Option<String>,
    /// Use TLS for HTTP and Kafka clients without certificate files.
    #[arg(long, help_heading = TLS, env = "LEVADA_TLS", value_enum)]
    #[serde(skip_serializing_if = "Option::is_none")]
    tls: Option<Tls>,
    /// Use TLS for HTTP and Kafka clients, with the certificate and its chain in this file (PEM). The files of TLS are
    /// read again every 10 seconds.
    #[arg(long, help_heading = TLS, env = "LEVADA_TLS_CERT", value_name = "FILE")]
    #[serde(skip_serializing_if = "Option::is_none")]
    tls_cert: Option<PathBuf>,
    /// The private key of --tls-cert (PEM).
    #[arg(long, help_heading = TLS, env = "LEVADA_TLS_KEY", value_name = "FILE")]
    #[serde(skip_serializing_if = "Option::is_none")]
    tls_key: Option<PathBuf>,
    /// Clients can log in with a certificate that an authority in this file (PEM) has signed.
    #[arg(long, help_heading = TLS, env = "LEVADA_TLS_CLIENT_CA", value_name = "FILE")]
    #[serde(skip_serializing_if = "Option::is_none")]
    tls_client_ca: Option<PathBuf>,
    /// Nodes of the cluster to join, separated by commas. If all of them are empty and have the same list, they found a
    /// cluster together. Without it, an empty data directory founds a new cluster.
    #[arg(long, help_heading = CLUSTER, env = "LEVADA_JOIN", value_name = "HOST:PORT", value_delimiter = ',')]
    #[serde(skip_serializing_if = "Option::is_none")]
    join: Option<Vec<String>>,
    /// The address at which the other nodes reach this one, if it is not the listen address.
    #[arg(long, help_heading = CLUSTER, env = "LEVADA_ADVERTISE", value_name = "HOST:PORT")]
    #[serde(skip_serializing_if = "Option::is_none")]
    advertise: Option<String>,
    /// The file of `levada cluster invite`, or a file with a secret that all nodes share. Without it, only nodes on
    /// this machine are accepted, and only without a login.
    #[arg(long, help_heading = CLUSTER, env = "LEVADA_CLUSTER_SECRET_FILE", value_name = "FILE")]
    #[serde(skip_serializing_if = "Option::is_none")]
    cluster_secret_file: Option<PathBuf>,
    /// A file with secrets, one on each line. Nodes that have one in common found or join a cluster with TLS between
    /// them, without an invitation. The file is read again every 10 seconds.
    #[arg(long, help_heading = CLUSTER, env = "LEVADA_JOIN_SECRET_FILE", value_name = "FILE")]
    #[serde(skip_serializing_if = "Option::is_none")]
    join_secret_file: Option<PathBuf>,
    /// A new cluster gets the administrator `admin` with the token in this file. An existing cluster does not change.
    #[arg(long, help_heading = CLUSTER, env = "LEVADA_ADMIN_TOKEN_FILE", value_name = "FILE")]
    #[serde(skip_serializing_if = "Option::is_none")]
    admin_token_file: Option<PathBuf>,
    /// A new cluster grants `admin` to this group of the company login. An existing cluster does not change.
    #[arg(long, help_heading = CLUSTER, env = "LEVADA_ADMIN_GROUP", value_name = "NAME")]
    #[serde(skip_serializing_if = "Option::is_none")]
    admin_group: Option<String>,
    /// The rack or zone of this node. The replicas of a partition are placed in different racks.
    #[arg(long, help_heading = CLUSTER, env = "LEVADA_RACK", value_name = "NAME")]
    #[serde(skip_serializing_if = "Option::is_none")]
    rack: Option<String>,
    /// Number of nodes that vote on the metadata, if there are so many: 3 or 5. Give all nodes the same value.
    /// [default: 3]
    #[arg(long, help_heading = CLUSTER, env = "LEVADA_VOTERS", value_name = "COUNT")]
    #[serde(skip_serializing_if = "Option::is_none")]
    voters: Option<usize>,
    /// Most bytes per second that this node copies for replicas that are not in sync. Without it there is no limit.
    #[arg(long, help_heading = CLUSTER, env = "LEVADA_CATCH_UP_BYTES_PER_SECOND", value_name = "BYTES")]
    #[serde(skip_serializing_if = "Option::is_none")]
    catch_up_bytes_per_second: Option<u64>,
    /// Begin a rebalance 30 seconds after a node has joined. Give all nodes the same value. [default: false]
    #[arg(long, help_heading = CLUSTER, env = "LEVADA_AUTO_REBALANCE", value_name = "BOOL", num_args = 0..=1, default_missing_value = "true")]
    #[serde(skip_serializing_if = "Option::is_none")]
    auto_rebalance: Option<bool>,
    /// Keep the feature level until `levada cluster finalize`, so that an upgrade can be undone. [default: false]
    #[arg(long, help_heading = CLUSTER, env = "LEVADA_HOLD_UPGRADE", value_name = "BOOL", num_args = 0..=1, default_missing_value = "true")]
    #[serde(skip_serializing_if = "Option::is_none")]
    hold_upgrade: Option<bool>,
    /// Milliseconds without a heartbeat until a node is dead. A killed process is found earlier. [default: 6000]
    #[arg(long, help_heading = CLUSTER, env = "LEVADA_NODE_TIMEOUT_MS", value_name = "MS")]
    #[serde(skip_serializing_if = "Option::is_none")]
    node_timeout_ms: Option<u64>,
    /// Milliseconds until a follower that lacks records leaves the in-sync set (`replica.lag.time.max.ms`). [default:
    /// 10000]
    #[arg(long, help_heading = CLUSTER, env = "LEVADA_REPLICA_LAG_MS", value_name = "MS")]
    #[serde(skip_serializing_if = "Option::is_none")]
    replica_lag_ms: Option<u64>,
    /// Milliseconds until the replicas and the vote of a dead node go to other nodes. [default: 600000]
    #[arg(long, help_heading = CLUSTER, env = "LEVADA_REPLACE_DEAD_NODE_MS", value_name = "MS")]
    #[serde(skip_serializing_if = "Option::is_none")]
    replace_dead_node_ms: Option<u64>,
    /// The store for tiers, backups and tables, the same on all nodes: `s3://BUCKET/PREFIX` or `file:///PATH`. With it,
    /// backups run and new topics get a tier. Without it, a single node uses the folder `store` of its data directory
    /// once a topic needs it.
    #[arg(long, help_heading = STORE, env = "LEVADA_STORE_URL", hide_env_values = true, value_name = "URL")]
    #[serde(skip_serializing_if = "Option::is_none")]
    store_url: Option<String>,
    /// The address of the S3 server if it is not AWS, e.g. `http://127.0.0.1:9000`.
    #[arg(long, help_heading = STORE, env = "LEVADA_STORE_ENDPOINT", hide_env_values = true, value_name = "URL")]
    #[serde(skip_serializing_if = "Option::is_none")]
    store_endpoint: Option<String>,
    /// The region of the bucket. Without it, `AWS_REGION` counts.
    #[arg(long, help_heading = STORE, env = "LEVADA_STORE_REGION", hide_env_values = true, value_name = "NAME")]
    #[serde(skip_serializing_if = "Option::is_none")]
    store_region: Option<String>,
    /// The source of the keys for S3. `env`, the default: `AWS_ACCESS_KEY_ID`, `AWS_SECRET_ACCESS_KEY` and
    /// `AWS_SESSION_TOKEN`. `platform`: a web identity, or the role of the container or instance.
    #[arg(long, help_heading = STORE, env = "LEVADA_STORE_CREDENTIALS", hide_env_values = true, value_name = "SOURCE")]
    #[serde(skip_serializing_if = "Option::is_none")]
    store_credentials: Option<String>,
    /// Most memory for records that are read from the store, in bytes. [default: 1/32 of the node's memory, at most 256
    /// MiB]
    #[arg(long, help_heading = STORE, env = "LEVADA_STORE_CACHE_BYTES", value_name = "BYTES")]
    #[serde(skip_serializing_if = "Option::is_none")]
    store_cache_bytes: Option<usize>,
    /// Milliseconds between two backups. [default: 600000]
    #[arg(long, help_heading = STORE, env = "LEVADA_BACKUP_INTERVAL_MS", value_name = "MS")]
    #[serde(skip_serializing_if = "Option::is_none")]
    backup_interval_ms: Option<u64>,
    /// Milliseconds that a backup is kept. Deleted records stay in the store a little longer than this. [default:
    /// 86400000]
    #[arg(long, help_heading = STORE, env = "LEVADA_BACKUP_KEEP_MS", value_name = "MS")]
    #[serde(skip_serializing_if = "Option::is_none")]
    backup_keep_ms: Option<u64>,
}

impl ServeFlags {
    /// The error for a number that TOML cannot have.
    pub(super) fn too_large(&self) -> Option<Usage> {
        let flags = serde_json::to_value(self).ok()?;
        let (name, value) = flags.as_object()?.iter().find(|(_, value)| value.is_u64() && !value.is_i64())?;
        Some(Usage(format!("invalid value {value} for --{name}: the number is too large")))
    }
}
