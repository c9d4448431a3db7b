//! The options of a node, grouped by the part that they belong to.

use std::path::PathBuf;
use std::time::Duration;

use levada_access::{Subject, Token};
use levada_engine::{ClusterOptions, GroupOptions, LoginMode, TRANSACTION_TIMEOUT_MS_CEILING, Watermarks};
use levada_http::{OptionError, ServerOptions, is_loopback_host};
use levada_model::MemoryBudget;
use levada_model::limits::{
    JSON_INTEGER_MAX, PARTITIONS_MAX, PROCESSORS_MAX, PRODUCER_EXPIRATION_MS, TRANSACTION_TIMEOUT_MS,
};
use levada_tls::{AllowEntry, AllowList};
use levada_webhooks::AllowedAddresses;

use crate::jwt_keys::JwtSettings;
use crate::kafka_settings::KafkaSettings;
use crate::process_limits::{default_connections, memory_bytes};
use crate::store_settings::StoreSettings;
use crate::tls::TlsSettings;

/// Least memory of a node. A smaller number probably has another unit than bytes.
const MEMORY_BYTES_FLOOR: usize = 128 << 20;
/// Least memory for compaction: some ten thousand keys a pass.
const COMPACTION_BYTES_FLOOR: usize = 1 << 20;
/// Least memory for SQL: a query gets a part of it, and must hold a batch.
const SQL_BYTES_FLOOR: usize = 1 << 20;
/// Longest linger: each produce waits so long.
const LINGER_CEILING: Duration = Duration::from_secs(60);
/// Longest first delay of a group: its members read nothing meanwhile.
const GROUP_DELAY_CEILING: Duration = Duration::from_secs(10 * 60);

/// The options of a node and its parts.
#[derive(Clone)]
pub struct NodeOptions {
    /// The data directory; created if it does not exist.
    pub data_dir: PathBuf,
    /// The memory of the process, which all budgets follow. Set it with [`with_memory`](Self::with_memory).
    pub memory_bytes: usize,
    /// How long a shutdown waits for running requests.
    pub shutdown_timeout: Duration,
    /// When clients have to log in. With the default, they also have to if other machines can reach the node, or if
    /// the options name an issuer.
    pub auth: LoginMode,
    /// The JWTs that authenticate a client; `None` accepts no JWT.
    pub jwt: Option<JwtSettings>,
    /// How long the groups from an SSO login count for the work that its principal owns; `None` means not at all.
    pub owner_groups_ms: Option<u64>,
    /// What webhooks may call; without entries, nothing.
    pub webhook_allow: Vec<String>,
    /// What webhooks that store replies may call.
    pub webhook_reply_allow: Vec<String>,
    /// The databases to which mirrors may connect; without entries, none.
    pub mirror_allow: Vec<String>,
    /// The TLS for clients.
    pub tls: TlsSettings,
    /// The settings of the engine.
    pub engine: EngineSettings,
    /// The options of the HTTP server.
    pub server: ServerOptions,
    /// The settings of the Kafka listeners.
    pub kafka: KafkaSettings,
    /// How the node takes part in a cluster. The start adds the transport, the addresses and what the next four options
    /// say. The addresses of an invitation are used if `join` is empty.
    pub cluster: ClusterOptions,
    /// The `host:port` at which the other nodes reach this one; none: the address on which it listens.
    pub advertise: Option<String>,
    /// The file with the secrets that let any number of nodes found or join a cluster with TLS.
    pub join_secret_file: Option<PathBuf>,
    /// The token of the principal `admin` in a cluster that this node founds.
    pub admin_token: Option<Token>,
    /// The group that administers a cluster that this node founds.
    pub admin_group: Option<Subject>,
    /// The settings of the object store.
    pub store: StoreSettings,
}

/// The settings of the engine that an operator can change.
#[derive(Clone, Debug)]
pub struct EngineSettings {
    /// Whether the first produce to a topic creates it; none: only if the node listens only on loopback.
    pub auto_create_topics: Option<bool>,
    /// The partitions of a topic that a produce creates, or that a Kafka client creates without a number.
    pub num_partitions: u32,
    /// The `retention.ms` of a new topic that names none, and of a topic that resets it; none for the built-in default.
    pub default_retention_ms: Option<i64>,
    /// The longest time-out that a producer may choose for its transactions.
    pub transaction_timeout_max: Duration,
    /// How long a partition remembers a producer after its last append.
    pub producer_expiration: Duration,
    /// How often maintenance runs: retention, rolling by age, checkpoints and compaction.
    pub maintenance_interval: Duration,
    /// The memory limit for the keys of one log in compaction; more keys take further passes.
    pub compaction_memory_bytes: usize,
    /// The memory limit for the state of all processors.
    pub streams_memory_bytes: usize,
    /// The memory limit for all one-time and push queries, and all key indexes.
    pub sql_memory_bytes: usize,
    /// The maximum number of processors of the cluster, when a request at this node adds one.
    pub max_processors: usize,
    /// How long a partition waits for more appends before it writes and syncs them together.
    pub linger: Duration,
    /// How long the first assignment of an empty group waits for more members.
    pub group_initial_rebalance_delay: Duration,
    /// How long committed offsets are kept after their group became empty.
    pub offsets_retention: Duration,
    /// The free disk space at which the node warns, and at which producers are rejected.
    pub watermarks: Watermarks,
}

impl Default for NodeOptions {
    fn default() -> Self {
        Self::with_memory(memory_bytes().max(MEMORY_BYTES_FLOOR))
    }
}

impl NodeOptions {
    /// The defaults of a node with so much memory.
    pub fn with_memory(memory_bytes: usize) -> Self {
        Self {
            data_dir: PathBuf::from("./levada-data"),
            memory_bytes,
            shutdown_timeout: Duration::from_secs(30),
            auth: LoginMode::default(),
            jwt: None,
            owner_groups_ms: None,
            webhook_allow: Vec::new(),
            webhook_reply_allow: Vec::new(),
            mirror_allow: Vec::new(),
            tls: TlsSettings::default(),
            engine: EngineSettings::with_memory(memory_bytes),
            server: ServerOptions { max_connections: default_connections(memory_bytes), ..ServerOptions::default() },
            kafka: KafkaSettings::default(),
            cluster: ClusterOptions::default(),
            advertise: None,
            join_secret_file: None,
            admin_token: None,
            admin_group: None,
            store: StoreSettings { cache_bytes: MemoryBudget::StoreCache.of(memory_bytes), ..StoreSettings::default() },
        }
    }

    /// Whether the first produce to a topic creates it.
    pub fn creates_topics(&self) -> bool {
        self.engine.auto_create_topics.unwrap_or(self.is_local())
    }

    /// Whether only programs on this machine can connect.
    pub fn is_local(&self) -> bool {
        let kafka = self.kafka.endpoints();
        self.server.is_local()
            && kafka.is_ok_and(|all| all.iter().all(|listener| listener.listen.ip().to_canonical().is_loopback()))
    }

    /// Whether other machines can connect, either directly or by a name that leads to a listener on loopback.
    pub fn is_public(&self) -> bool {
        let kafka = self.kafka.endpoints().unwrap_or_default();
        let for_kafka = kafka.iter().filter_map(|listener| Some(listener.advertise.as_ref()?.host.as_str()));
        let for_nodes = self.advertise.iter().filter_map(|address| Some(address.rsplit_once(':')?.0));
        !self.is_local() || self.server.has_public_name() || !for_kafka.chain(for_nodes).all(is_loopback_host)
    }

    /// The mode that `auth` stands for with these options.
    pub(crate) fn login_mode(&self) -> LoginMode {
        match self.auth {
            LoginMode::Auto if self.is_public() || self.issuer_flag().is_some() => LoginMode::On,
            mode => mode,
        }
    }

    fn check_owner_groups(&self) -> Result<(), OptionError> {
        let Some(ms) = self.owner_groups_ms else { return Ok(()) };
        let rule = if self.jwt.is_none() && self.server.oidc.is_none() {
            "it needs single sign-on (SSO); set --jwt-keys or --oidc-issuer"
        } else if !(1_000..=31_536_000_000).contains(&ms) {
            "expected 1000 to 31536000000, which is one year"
        } else {
            return Ok(());
        };
        Err(OptionError::new("--owner-groups-ms", ms, rule))
    }

    /// An option that has an effect only with a login.
    fn issuer_flag(&self) -> Option<&'static str> {
        let flags = [
            ("--jwt-keys", self.jwt.is_some()),
            ("--oidc-issuer", self.server.oidc.is_some()),
            ("--tls-client-ca", self.tls.client_authorities.is_some()),
        ];
        flags.into_iter().find_map(|(flag, is_set)| is_set.then_some(flag)).or(self.admin_flag())
    }

    /// The checked entries of what webhooks may call.
    pub(crate) fn webhook_entries(&self) -> Result<AllowedAddresses, OptionError> {
        Ok(AllowedAddresses {
            without_replies: allow_entries("--webhook-allow", &self.webhook_allow)?,
            with_replies: allow_entries("--webhook-reply-allow", &self.webhook_reply_allow)?,
        })
    }

    /// The checked entries of where mirrors may connect.
    pub(crate) fn mirror_entries(&self) -> Result<AllowList, OptionError> {
        Ok(AllowList(allow_entries("--mirror-allow", &self.mirror_allow)?.into()))
    }

    /// Checks the memory. This comes first, because the defaults of other options follow it.
    ///
    /// # Errors
    /// If it is too little for any node.
    pub fn check_memory(&self) -> Result<(), OptionError> {
        OptionError::check_number("--memory-bytes", self.memory_bytes, MEMORY_BYTES_FLOOR..=usize::MAX)
    }

    /// Checks the options of the node and of all its parts.
    ///
    /// # Errors
    /// The first option with an invalid value.
    pub fn check(&self) -> Result<(), OptionError> {
        self.check_memory()?;
        self.server.check()?;
        if let (LoginMode::Off, Some(flag)) = (self.auth, self.issuer_flag()) {
            let rule = format!("{flag} requires authentication; leave out one of the two");
            return Err(OptionError::new("--auth", "off", rule));
        }
        self.jwt.iter().try_for_each(JwtSettings::check)?;
        self.check_owner_groups()?;
        self.tls.check()?;
        self.kafka.endpoints()?;
        self.webhook_entries()?;
        self.mirror_entries()?;
        self.engine.check()?;
        self.check_cluster()?;
        OptionError::check_time("--shutdown-timeout-ms", self.shutdown_timeout)
    }
}

impl EngineSettings {
    fn with_memory(memory_bytes: usize) -> Self {
        let groups = GroupOptions::default();
        Self {
            auto_create_topics: None,
            num_partitions: 1,
            default_retention_ms: None,
            transaction_timeout_max: Duration::from_millis(*TRANSACTION_TIMEOUT_MS.end()),
            producer_expiration: Duration::from_millis(PRODUCER_EXPIRATION_MS.unsigned_abs()),
            maintenance_interval: Duration::from_secs(30),
            compaction_memory_bytes: MemoryBudget::Compaction.of(memory_bytes),
            streams_memory_bytes: MemoryBudget::Streams.of(memory_bytes),
            sql_memory_bytes: MemoryBudget::Sql.of(memory_bytes),
            max_processors: PROCESSORS_MAX,
            linger: Duration::ZERO,
            group_initial_rebalance_delay: groups.initial_rebalance_delay,
            offsets_retention: groups.offsets_retention,
            watermarks: Watermarks::default(),
        }
    }

    fn check(&self) -> Result<(), OptionError> {
        let memory_bytes = self.compaction_memory_bytes;
        let delay = self.group_initial_rebalance_delay;
        OptionError::check_number("--num-partitions", self.num_partitions as usize, 1..=PARTITIONS_MAX as usize)?;
        if let Some(ms) = self.default_retention_ms.filter(|ms| !(-1..=JSON_INTEGER_MAX.cast_signed()).contains(ms)) {
            let rule = "expected a number from 0 to 2^53 - 1, or -1 (for ever)";
            return Err(OptionError::new("--retention-ms", ms, rule));
        }
        let timeouts = Duration::from_millis(*TRANSACTION_TIMEOUT_MS.start())
            ..=Duration::from_millis(TRANSACTION_TIMEOUT_MS_CEILING);
        OptionError::check_time_in("--transaction-max-timeout-ms", self.transaction_timeout_max, timeouts)?;
        OptionError::check_time("--producer-id-expiration-ms", self.producer_expiration)?;
        OptionError::check_time("--maintenance-interval-ms", self.maintenance_interval)?;
        OptionError::check_number("--compaction-memory-bytes", memory_bytes, COMPACTION_BYTES_FLOOR..=usize::MAX)?;
        OptionError::check_number("--streams-memory-bytes", self.streams_memory_bytes, 1..=usize::MAX)?;
        OptionError::check_number("--sql-memory-bytes", self.sql_memory_bytes, SQL_BYTES_FLOOR..=usize::MAX)?;
        OptionError::check_number("--max-processors", self.max_processors, 1..=usize::MAX)?;
        OptionError::check_time_in("--linger-ms", self.linger, Duration::ZERO..=LINGER_CEILING)?;
        if let Watermarks { warn_free_bytes: Some(warn @ 1..), min_free_bytes: Some(min) } = self.watermarks
            && warn <= min
        {
            let rule = format!("expected more than --disk-min-free-bytes, {min}; or 0 for no warning");
            return Err(OptionError::new("--disk-warn-free-bytes", warn, rule));
        }
        let delays = Duration::ZERO..=GROUP_DELAY_CEILING;
        OptionError::check_time_in("--group-initial-rebalance-delay-ms", delay, delays)?;
        OptionError::check_time("--offsets-retention-ms", self.offsets_retention)
    }
}

fn allow_entries(flag: &'static str, entries: &[String]) -> Result<Vec<AllowEntry>, OptionError> {
    let entries = entries.iter().map(|entry| {
        let parsed = entry.trim().parse::<AllowEntry>();
        parsed.map_err(|error| OptionError::new(flag, entry, error.to_string()))
    });
    entries.collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    const MS: Duration = Duration::from_millis(1);

    type Change = fn(&mut NodeOptions);

    #[test]
    fn topics_are_created_by_produces_on_loopback_only_unless_set() {
        let mut options = NodeOptions::default();
        assert!(options.creates_topics());
        options.server.listen = "192.0.2.1:8080".parse().expect("an address");
        assert!(!options.creates_topics());
        options.engine.auto_create_topics = Some(true);
        assert!(options.creates_topics());
    }

    #[test]
    fn any_listener_beyond_loopback_turns_the_login_on_unless_it_is_off() {
        let local = ["127.0.0.1:0", "127.0.0.2:0", "[::1]:0", "[::ffff:127.0.0.1]:0"];
        for address in local.into_iter().chain(["0.0.0.0:0", "[::]:0", "192.0.2.1:0", "[::ffff:192.0.2.1]:0"]) {
            let mut http = NodeOptions::default();
            let mut kafka = NodeOptions::default();
            http.server.listen = address.parse().expect("an address");
            kafka.kafka.listen = Some(format!("127.0.0.1:0,second={address}"));
            let auto = if local.contains(&address) { LoginMode::Auto } else { LoginMode::On };
            for options in [http, kafka] {
                let modes = [LoginMode::Auto, LoginMode::On, LoginMode::Off]
                    .map(|auth| NodeOptions { auth, ..options.clone() }.login_mode());
                assert_eq!(modes, [auto, LoginMode::On, LoginMode::Off], "{address}");
            }
        }
    }

    #[test]
    fn any_public_name_turns_the_login_on_unless_it_is_off() {
        let names: [fn(&mut NodeOptions, &str); 4] = [
            |options, host| options.server.public_url = Some(format!("https://{host}")),
            |options, host| options.server.allowed_hosts = vec!["localhost".to_owned(), host.to_owned()],
            |options, host| options.kafka.advertise = Some(format!("{host}:9092")),
            |options, host| options.advertise = Some(format!("{host}:8080")),
        ];
        let local = ["localhost", "LocalHost", "127.0.0.2", "[::1]"];
        for host in local.into_iter().chain(["levada.example", "localhost.example", "192.0.2.1", "[2001:db8::1]"]) {
            for (index, name) in names.iter().enumerate() {
                let mut options = NodeOptions::default();
                options.kafka.listen = Some("127.0.0.1:0".to_owned());
                name(&mut options, host);
                let auto = if local.contains(&host) { LoginMode::Auto } else { LoginMode::On };
                assert_eq!(options.login_mode(), auto, "{host} in option {index}");
                assert_eq!(NodeOptions { auth: LoginMode::Off, ..options }.login_mode(), LoginMode::Off);
            }
        }
    }

    #[test]
    fn the_warning_about_the_disk_must_come_before_the_rejection() {
        for (warn, is_valid) in [(0, true), (5, false), (6, true)] {
            let watermarks = Watermarks { warn_free_bytes: Some(warn), min_free_bytes: Some(5) };
            assert_eq!(
                EngineSettings { watermarks, ..NodeOptions::default().engine }.check().is_ok(),
                is_valid,
                "{warn}"
            );
        }
    }

    #[test]
    fn the_defaults_and_the_limits_are_accepted() {
        let accepted: [Change; 5] = [
            |_| {},
            |o| o.engine.compaction_memory_bytes = COMPACTION_BYTES_FLOOR,
            |o| (o.engine.linger, o.engine.maintenance_interval, o.shutdown_timeout) = (LINGER_CEILING, MS, MS),
            |o| (o.engine.group_initial_rebalance_delay, o.engine.offsets_retention) = (Duration::ZERO, MS),
            |o| o.engine.group_initial_rebalance_delay = GROUP_DELAY_CEILING,
        ];
        for change in accepted {
            let mut options = NodeOptions::default();
            change(&mut options);
            options.check().expect("it is accepted");
        }
    }

    #[test]
    fn each_number_or_time_beyond_its_limits_is_rejected_by_name() {
        let rejected: [(&str, Change, Change); 12] = [
            (
                "--retention-ms",
                |o| o.engine.default_retention_ms = Some(-2),
                |o| o.engine.default_retention_ms = Some(1 << 53),
            ),
            ("--num-partitions", |o| o.engine.num_partitions = 0, |o| o.engine.num_partitions = PARTITIONS_MAX + 1),
            (
                "--transaction-max-timeout-ms",
                |o| o.engine.transaction_timeout_max = 99 * MS,
                |o| o.engine.transaction_timeout_max = Duration::from_hours(24) + MS,
            ),
            (
                "--compaction-memory-bytes",
                |o| o.engine.compaction_memory_bytes = 0,
                |o| o.engine.compaction_memory_bytes = COMPACTION_BYTES_FLOOR - 1,
            ),
            (
                "--sql-memory-bytes",
                |o| o.engine.sql_memory_bytes = 0,
                |o| o.engine.sql_memory_bytes = SQL_BYTES_FLOOR - 1,
            ),
            (
                "--producer-id-expiration-ms",
                |o| o.engine.producer_expiration = Duration::ZERO,
                |o| o.engine.producer_expiration = Duration::MAX,
            ),
            (
                "--maintenance-interval-ms",
                |o| o.engine.maintenance_interval = Duration::ZERO,
                |o| o.engine.maintenance_interval = Duration::MAX,
            ),
            ("--linger-ms", |o| o.engine.linger = LINGER_CEILING + MS, |o| o.engine.linger = Duration::MAX),
            (
                "--group-initial-rebalance-delay-ms",
                |o| o.engine.group_initial_rebalance_delay = GROUP_DELAY_CEILING + MS,
                |o| o.engine.group_initial_rebalance_delay = Duration::MAX,
            ),
            (
                "--offsets-retention-ms",
                |o| o.engine.offsets_retention = Duration::ZERO,
                |o| o.engine.offsets_retention = Duration::MAX,
            ),
            ("--shutdown-timeout-ms", |o| o.shutdown_timeout = Duration::ZERO, |o| o.shutdown_timeout = Duration::MAX),
            ("--max-headers", |o| o.server.max_headers = 0, |o| o.server.max_headers = usize::MAX),
        ];
        for (option, small, large) in rejected {
            for change in [small, large] {
                let mut options = NodeOptions::default();
                change(&mut options);
                let error = options.check().expect_err(option).to_string();
                assert!(error.contains(&format!(" for {option}: expected a number from ")), "{option}: {error}");
            }
        }
    }
}
