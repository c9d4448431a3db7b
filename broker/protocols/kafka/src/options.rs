//! The options of the Kafka listener.

use std::fmt;
use std::net::{Ipv6Addr, SocketAddr};
use std::str::FromStr;
use std::time::Duration;

use levada_tls::Acceptor;
use thiserror::Error;

/// The options of the Kafka listener.
#[derive(Clone, Debug)]
pub struct KafkaOptions {
    /// Where it listens: at least one. All other options apply to them together.
    pub endpoints: Vec<KafkaEndpoint>,
    /// The TLS acceptor. If it is set, every client must use TLS.
    pub tls: Option<Acceptor>,
    /// The maximum number of open connections.
    pub max_connections: usize,
    /// Longest wait for the next piece of a request. The handshake of TLS and the login have this time together.
    pub read_timeout: Duration,
    /// How long a client may read nothing of its response.
    pub write_timeout: Duration,
}

/// One address on which a node listens. Its clients get the endpoints of the same name for all nodes.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct KafkaEndpoint {
    /// One endpoint of a node can have none.
    pub name: Option<String>,
    /// The address to listen on; port 0 selects a free port.
    pub listen: SocketAddr,
    /// The address that clients get for this node; none: the local address of their connection.
    pub advertise: Option<AdvertisedAddress>,
}

/// The address at which clients reach a node.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct AdvertisedAddress {
    /// A name or an IP address, without brackets.
    pub host: String,
    pub port: u16,
}

/// A text is not an [`AdvertisedAddress`].
#[derive(Debug, PartialEq, Eq, Error)]
#[error("expected the host and the port that clients can connect to, such as broker.example.org:9092")]
pub struct InvalidAddress;

impl From<SocketAddr> for AdvertisedAddress {
    fn from(address: SocketAddr) -> Self {
        Self { host: address.ip().to_canonical().to_string(), port: address.port() }
    }
}

impl fmt::Display for AdvertisedAddress {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let Self { host, port } = self;
        if host.contains(':') { write!(f, "[{host}]:{port}") } else { write!(f, "{host}:{port}") }
    }
}

impl FromStr for AdvertisedAddress {
    type Err = InvalidAddress;

    fn from_str(text: &str) -> Result<Self, InvalidAddress> {
        let (host, port) = text.rsplit_once(':').ok_or(InvalidAddress)?;
        let port = port.parse().ok().filter(|port| *port != 0).ok_or(InvalidAddress)?;
        let (host, is_valid) = match host.strip_circumfix('[', ']') {
            Some(ip) => (ip, ip.parse().is_ok_and(|ip: Ipv6Addr| !ip.is_unspecified())),
            None => (host, host != "0.0.0.0" && host.chars().all(|c| c.is_ascii_alphanumeric() || "._-".contains(c))),
        };
        if is_valid && !host.is_empty() { Ok(Self { host: host.to_owned(), port }) } else { Err(InvalidAddress) }
    }
}
