//! The settings of a node as a member of a cluster, and the addresses that it registers.
//!
//! Not here: the secret of the cluster, which only the HTTP server knows.

use std::ops::RangeInclusive;
use std::path::PathBuf;
use std::time::Duration;

use levada_access::{FirstAdmins, Invitation, Subject, Token};
use levada_engine::{ClusterOptions, ClusterTiming};
use levada_http::{OptionError, Server, ServerOptions};
use levada_kafka::KafkaEndpoint;
use levada_model::{Clock, SystemClock};

/// Time-outs of nodes and replicas. An idle node sends a heartbeat and a fetch twice a second.
const TIMEOUTS: RangeInclusive<Duration> = Duration::from_secs(2)..=Duration::from_secs(60 * 60);
/// The length of a rack's name.
const RACK_BYTES: RangeInclusive<usize> = 1..=255;

/// The settings of a node as a member of a cluster.
#[derive(Clone, Debug)]
pub struct ClusterSettings {
    /// Nodes (`host:port`) of the cluster to join. Without any, an empty data directory founds a cluster.
    pub join: Vec<String>,
    /// Lets a cluster with TLS accept this node. Its addresses are used if `join` is empty.
    pub invitation: Option<Invitation>,
    /// The file with the secrets that let any number of nodes found or join a cluster with TLS.
    pub join_secret_file: Option<PathBuf>,
    /// The token of the principal `admin` in a cluster that this node founds.
    pub admin_token: Option<Token>,
    /// The group that administers a cluster that this node founds.
    pub admin_group: Option<Subject>,
    /// The `host:port` at which the other nodes reach this one; none: the address on which it listens.
    pub advertise: Option<String>,
    /// The rack of the node.
    pub rack: Option<String>,
    /// The number of voters, if the cluster has that many nodes: 3 or 5.
    pub voters: usize,
    /// The limit for copying replicas that are not in sync.
    pub catch_up_bytes_per_second: Option<u64>,
    /// Whether a rebalance begins by itself when a node has joined.
    pub auto_rebalance: bool,
    /// Whether the cluster keeps its feature level until an operator finalizes the upgrade.
    pub hold_upgrade: bool,
    /// A node without a heartbeat for so long is dead.
    pub node_timeout: Duration,
    /// A follower that lacks records for so long leaves the in-sync set.
    pub replica_lag: Duration,
    /// The replicas and the vote of a node that is dead for so long go to other nodes.
    pub replace_dead_node: Duration,
}

impl Default for ClusterSettings {
    fn default() -> Self {
        let ClusterOptions { join, rack, voters, catch_up_bytes_per_second, auto_rebalance, timing, .. } =
            ClusterOptions::default();
        Self {
            join,
            invitation: None,
            join_secret_file: None,
            admin_token: None,
            admin_group: None,
            advertise: None,
            rack,
            voters,
            catch_up_bytes_per_second,
            auto_rebalance,
            hold_upgrade: false,
            node_timeout: Duration::from_millis(timing.session_ms),
            replica_lag: Duration::from_millis(timing.replica_lag_ms),
            replace_dead_node: Duration::from_millis(timing.replace_dead_ms),
        }
    }
}

impl ClusterSettings {
    pub(crate) fn check(&self, server: &ServerOptions) -> Result<(), OptionError> {
        self.join.iter().try_for_each(|address| OptionError::check_node_address("--join", address))?;
        self.advertise.iter().try_for_each(|address| OptionError::check_node_address("--advertise", address))?;
        if let Some(flag) = self.admin_flag()
            && !self.join.is_empty()
            && self.join_secret_file.is_none()
        {
            let rule = format!("with {flag}, the nodes need TLS between them; give all nodes --join-secret-file");
            return Err(OptionError::new("--join", self.join.join(","), rule));
        }
        let expects_peers = !self.join.is_empty()
            || self.join_secret_file.is_some()
            || self.invitation.is_some()
            || server.cluster_secret.is_some();
        if expects_peers && self.advertise.is_none() && server.listen.ip().is_unspecified() {
            let rule = "other nodes cannot connect to this address; name the one that they should use with --advertise";
            return Err(OptionError::new("--listen", server.listen, rule));
        }
        if let Some(rack) = &self.rack
            && (!RACK_BYTES.contains(&rack.len()) || rack.contains(char::is_control))
        {
            return Err(OptionError::new(
                "--rack",
                rack,
                format!("expected a name of 1 to {} bytes", RACK_BYTES.end()),
            ));
        }
        if !matches!(self.voters, 3 | 5) {
            return Err(OptionError::new("--voters", self.voters, "expected 3 or 5"));
        }
        if self.catch_up_bytes_per_second == Some(0) {
            return Err(OptionError::new("--catch-up-bytes-per-second", 0, "expected 1 or more"));
        }
        OptionError::check_time_in("--node-timeout-ms", self.node_timeout, TIMEOUTS)?;
        OptionError::check_time_in("--replica-lag-ms", self.replica_lag, TIMEOUTS)?;
        OptionError::check_time("--replace-dead-node-ms", self.replace_dead_node)
    }

    /// An option that names a first administrator.
    pub(crate) fn admin_flag(&self) -> Option<&'static str> {
        match (&self.admin_token, &self.admin_group) {
            (Some(_), _) => Some("--admin-token-file"),
            (_, Some(_)) => Some("--admin-group"),
            (None, None) => None,
        }
    }

    /// The options of the engine, with the ports that the listeners got.
    pub(crate) fn options(&self, server: &Server, kafka: &[KafkaEndpoint]) -> ClusterOptions {
        let advertise = self.advertise.clone().unwrap_or_else(|| server.address().to_string());
        let [session_ms, replica_lag_ms, replace_dead_ms] =
            [self.node_timeout, self.replica_lag, self.replace_dead_node]
                .map(|time| u64::try_from(time.as_millis()).expect("the settings were checked"));
        let mut first_admins = FirstAdmins::default();
        if let Some(token) = &self.admin_token {
            first_admins.add_token(token, SystemClock.now());
        }
        if let Some(group) = &self.admin_group {
            first_admins.add(group, SystemClock.now());
        }
        ClusterOptions {
            peers: Some(server.peers()),
            kafka_address: kafka
                .iter()
                .find(|listener| listener.name.is_none())
                .map(|listener| kafka_address(listener, &advertise)),
            kafka_listeners: kafka
                .iter()
                .filter_map(|listener| Some((listener.name.clone()?, kafka_address(listener, &advertise))))
                .collect(),
            advertise,
            rack: self.rack.clone(),
            join: match &self.invitation {
                Some(invitation) if self.join.is_empty() => invitation.addresses.clone(),
                _ => self.join.clone(),
            },
            invitation: self.invitation.clone(),
            has_join_secret: self.join_secret_file.is_some(),
            first_admins,
            voters: self.voters,
            catch_up_bytes_per_second: self.catch_up_bytes_per_second,
            auto_rebalance: self.auto_rebalance,
            hold_upgrade: self.hold_upgrade,
            timing: ClusterTiming { session_ms, replica_lag_ms, replace_dead_ms, ..ClusterTiming::default() },
            ..ClusterOptions::default()
        }
    }
}

/// Where other nodes send Kafka clients. A listener on all addresses is also on the advertised host.
fn kafka_address(KafkaEndpoint { listen, advertise, .. }: &KafkaEndpoint, node_address: &str) -> String {
    match (advertise, node_address.rsplit_once(':')) {
        (Some(address), _) => address.to_string(),
        (None, Some((host, _))) if listen.ip().is_unspecified() => format!("{host}:{}", listen.port()),
        (None, _) => listen.to_string(),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_node_that_listens_on_all_addresses_registers_the_advertised_one() {
        let server = ServerOptions { listen: ([0, 0, 0, 0], 9092).into(), ..ServerOptions::default() };
        let mut settings = ClusterSettings::default();
        settings.check(&server).expect("a single node needs none");
        settings.join.push("a.example:1".to_owned());
        assert!(settings.check(&server).expect_err("it needs one").rule.contains("--advertise"));
        settings.advertise = Some("b.example:1".to_owned());
        settings.check(&server).expect("it has one");
        for (ip, advertise, expected) in [
            ([0; 4], "", "b.example:9092"),
            ([192, 0, 2, 1], "", "192.0.2.1:9092"),
            ([0; 4], "c.example:2", "c.example:2"),
        ] {
            let endpoint = KafkaEndpoint { name: None, listen: (ip, 9092).into(), advertise: advertise.parse().ok() };
            assert_eq!(kafka_address(&endpoint, "b.example:1"), expected);
        }
    }
}
