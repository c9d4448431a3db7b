//! Checks the options of a node as a member of a cluster, and adds the addresses that it registers.
//!
//! Not here: the secret of the cluster, which only the HTTP server knows.

use std::ops::RangeInclusive;
use std::time::Duration;

use levada_engine::ClusterOptions;
use levada_http::{OptionError, Server};
use levada_kafka::KafkaEndpoint;
use levada_model::{Clock, SystemClock};

use crate::NodeOptions;

/// Time-outs of nodes and replicas. An idle node sends a heartbeat and a fetch twice a second.
const TIMEOUTS: RangeInclusive<Duration> = Duration::from_secs(2)..=Duration::from_secs(60 * 60);
/// The length of a rack's name.
const RACK_BYTES: RangeInclusive<usize> = 1..=255;

impl NodeOptions {
    pub(crate) fn check_cluster(&self) -> Result<(), OptionError> {
        let Self { cluster, server, .. } = self;
        cluster.join.iter().try_for_each(|address| OptionError::check_node_address("--join", address))?;
        self.advertise.iter().try_for_each(|address| OptionError::check_node_address("--advertise", address))?;
        if let Some(flag) = self.admin_flag()
            && !cluster.join.is_empty()
            && self.join_secret_file.is_none()
        {
            let rule = format!("with {flag}, the nodes need TLS between them; give all nodes --join-secret-file");
            return Err(OptionError::new("--join", cluster.join.join(","), rule));
        }
        let expects_peers = !cluster.join.is_empty()
            || self.join_secret_file.is_some()
            || cluster.invitation.is_some()
            || server.cluster_secret.is_some();
        if expects_peers && self.advertise.is_none() && server.listen.ip().is_unspecified() {
            let rule = "other nodes cannot connect to this address; name the one that they should use with --advertise";
            return Err(OptionError::new("--listen", server.listen, rule));
        }
        if let Some(rack) = &cluster.rack
            && (!RACK_BYTES.contains(&rack.len()) || rack.contains(char::is_control))
        {
            let rule = format!("expected a name of 1 to {} bytes", RACK_BYTES.end());
            return Err(OptionError::new("--rack", rack, rule));
        }
        if !matches!(cluster.voters, 3 | 5) {
            return Err(OptionError::new("--voters", cluster.voters, "expected 3 or 5"));
        }
        if cluster.catch_up_bytes_per_second == Some(0) {
            return Err(OptionError::new("--catch-up-bytes-per-second", 0, "expected 1 or more"));
        }
        let timing = cluster.timing;
        OptionError::check_time_in("--node-timeout-ms", Duration::from_millis(timing.session_ms), TIMEOUTS)?;
        OptionError::check_time_in("--replica-lag-ms", Duration::from_millis(timing.replica_lag_ms), TIMEOUTS)?;
        OptionError::check_time("--replace-dead-node-ms", Duration::from_millis(timing.replace_dead_ms))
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
    pub(crate) fn cluster_options(&self, server: &Server, kafka: &[KafkaEndpoint]) -> ClusterOptions {
        let mut cluster = ClusterOptions {
            peers: Some(server.peers()),
            advertise: self.advertise.clone().unwrap_or_else(|| server.address().to_string()),
            has_join_secret: self.join_secret_file.is_some(),
            ..self.cluster.clone()
        };
        if let Some(token) = &self.admin_token {
            cluster.first_admins.add_token(token, SystemClock.now());
        }
        if let Some(group) = &self.admin_group {
            cluster.first_admins.add(group, SystemClock.now());
        }
        for listener in kafka {
            let address = kafka_address(listener, &cluster.advertise);
            match &listener.name {
                Some(name) => cluster.kafka_listeners.insert(name.clone(), address),
                None => cluster.kafka_address.replace(address),
            };
        }
        if let Some(invitation) = &cluster.invitation
            && cluster.join.is_empty()
        {
            cluster.join = invitation.addresses.clone();
        }
        cluster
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
        let mut options = NodeOptions::default();
        options.server.listen = ([0, 0, 0, 0], 9092).into();
        options.check_cluster().expect("a single node needs none");
        options.cluster.join.push("a.example:1".to_owned());
        assert!(options.check_cluster().expect_err("it needs one").rule.contains("--advertise"));
        options.advertise = Some("b.example:1".to_owned());
        options.check_cluster().expect("it has one");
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
