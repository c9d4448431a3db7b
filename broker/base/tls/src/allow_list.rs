//! The rule for the addresses to which a node may connect for its users: `--webhook-allow` and `--mirror-allow`. Not
//! here: the connections.

use std::net::{IpAddr, Ipv4Addr, Ipv6Addr, SocketAddr, ToSocketAddrs, UdpSocket};
use std::str::FromStr;
use std::sync::Arc;
use std::{fmt, io};

use ipnet::IpNet;
use thiserror::Error;

/// The networks of IPv4 that are not globally routable: IANA's special-purpose registry, multicast and the reserved
/// rest.
const SPECIAL_V4: [([u8; 4], u8); 14] = [
    ([0, 0, 0, 0], 8),
    ([10, 0, 0, 0], 8),
    ([100, 64, 0, 0], 10),
    ([127, 0, 0, 0], 8),
    ([169, 254, 0, 0], 16),
    ([172, 16, 0, 0], 12),
    ([192, 0, 0, 0], 24),
    ([192, 0, 2, 0], 24),
    ([192, 88, 99, 0], 24),
    ([192, 168, 0, 0], 16),
    ([198, 18, 0, 0], 15),
    ([198, 51, 100, 0], 24),
    ([203, 0, 113, 0], 24),
    ([224, 0, 0, 0], 3),
];
/// All globally routable addresses of IPv6 are in this network (RFC 4291).
const GLOBAL_V6: IpNet = v6([0x2000, 0], 3);
/// The special networks within it: the IETF's protocols with Teredo, documentation, 6to4, and documentation again.
const SPECIAL_V6: [IpNet; 4] = [v6([0x2001, 0], 23), v6([0x2001, 0xdb8], 32), v6([0x2002, 0], 16), v6([0x3fff, 0], 20)];
/// A gateway translates these to the IPv4 address in their last 32 bits (RFC 6052).
const NAT64: IpNet = v6([0x64, 0xff9b], 96);
/// Loopback and the unspecified address of IPv6, and its obsolete forms of IPv4 addresses (RFC 4291, RFC 2765).
const LOW_V6: [IpNet; 2] =
    [v6([0, 0], 96), IpNet::new_assert(IpAddr::V6(Ipv6Addr::new(0, 0, 0, 0, 0xffff, 0, 0, 0)), 96)];
/// A network can translate these in the same way, with a gateway of its own (RFC 8215).
const LOCAL_NAT64: IpNet = IpNet::new_assert(IpAddr::V6(Ipv6Addr::new(0x64, 0xff9b, 1, 0, 0, 0, 0, 0)), 48);
/// The services of clouds for their machines that are not link-local.
const CLOUD_SERVICES: [IpNet; 8] = [
    // AWS, with the credentials of EKS.
    v6([0xfd00, 0xec2], 32),
    // Google.
    v6([0xfd20, 0xce], 64),
    // Azure. Its address looks globally routable.
    v4([168, 63, 129, 16], 32),
    // Alibaba.
    v4([100, 100, 100, 200], 32),
    // Oracle.
    v4([192, 0, 0, 192], 32),
    v6([0xfd00, 0xc1], 64),
    // Scaleway.
    v6([0xfd00, 0x42], 120),
    // Akamai.
    IpNet::new_assert(IpAddr::V6(Ipv6Addr::new(0xfd00, 0xa9fe, 0xa9fe, 0, 0, 0, 0, 1)), 128),
];

/// One value of such a flag: `public`, or a name, an address or a network, each with an optional port.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct AllowEntry {
    hosts: Hosts,
    port: Option<u16>,
}

/// A text that is no [`AllowEntry`].
#[derive(Clone, Copy, Debug, PartialEq, Eq, Error)]
#[error(
    "expected public, or an exact name, an address or a network with an optional port, such as hooks.example.com, \
     127.0.0.1:8000, 10.1.0.0/16 or [fd00::/8]:443"
)]
pub struct AllowEntryError;

/// All entries of one flag. Without one, no address is allowed.
#[derive(Clone, Debug, Default)]
pub struct AllowList(pub Arc<[AllowEntry]>);

/// What a user wants the node to connect to.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Destination<'a> {
    /// A name or an address. One of IPv6 may have brackets.
    pub host: &'a str,
    pub port: u16,
    /// Whether the connection fails without TLS.
    pub needs_tls: bool,
}

/// Whether an address belongs to a network interface of this machine.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Interface {
    /// The address belongs to this machine.
    Own,
    /// The address belongs to another machine.
    Other,
}

#[derive(Clone, Debug, PartialEq, Eq)]
enum Hosts {
    Public,
    Name(String),
    Network(IpNet),
}

impl AllowList {
    /// Whether a connection to this destination may go to this address.
    pub fn allows(&self, to: Destination<'_>, address: IpAddr, interface: Interface) -> bool {
        let address = address.to_canonical();
        self.entries_for(to).any(|hosts| match hosts {
            Hosts::Public => is_global(address),
            Hosts::Name(name) if name == "localhost" && address.is_loopback() => true,
            // Another party may control the name, and point it at what trusts this machine.
            Hosts::Name(_) => interface == Interface::Other && !is_of_machine(address),
            Hosts::Network(network) => network.contains(&address),
        })
    }

    /// Whether any address of this destination can be allowed. If its host is an address, that is the whole rule.
    pub fn can_allow(&self, to: Destination<'_>) -> bool {
        match to.bare_host().parse() {
            // No name fits such a host, and only a name depends on the interface.
            Ok(address) => self.allows(to, address, Interface::Other),
            Err(_) => self.entries_for(to).next().is_some(),
        }
    }

    /// Looks up the addresses of a destination, and returns the allowed ones. It blocks.
    ///
    /// # Errors
    /// When the lookup fails.
    pub fn resolve(&self, to: Destination<'_>) -> io::Result<Vec<SocketAddr>> {
        let found = (to.bare_host(), to.port).to_socket_addrs()?;
        Ok(found.filter(|address| self.allows_found(to, address.ip())).collect())
    }

    /// Like [`allows`](Self::allows), for an address that a lookup on this machine has found.
    pub fn allows_found(&self, to: Destination<'_>, address: IpAddr) -> bool {
        self.allows(to, address, interface_of(address))
    }

    /// The entries that fit the encryption, the name and the port.
    fn entries_for(&self, to: Destination<'_>) -> impl Iterator<Item = &Hosts> {
        let entries = self.0.iter().filter(move |entry| entry.port.is_none_or(|port| port == to.port));
        entries.map(|entry| &entry.hosts).filter(move |hosts| match hosts {
            Hosts::Public => to.needs_tls,
            Hosts::Name(name) => name.eq_ignore_ascii_case(to.host),
            Hosts::Network(_) => true,
        })
    }
}

impl Destination<'_> {
    fn bare_host(&self) -> &str {
        self.host.trim_matches(['[', ']'])
    }
}

/// Prints a destination as the entry that allows it.
impl fmt::Display for Destination<'_> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let host = self.bare_host();
        if host.contains(':') { write!(f, "[{host}]:{}", self.port) } else { write!(f, "{host}:{}", self.port) }
    }
}

impl FromStr for AllowEntry {
    type Err = AllowEntryError;

    fn from_str(text: &str) -> Result<Self, AllowEntryError> {
        let (hosts, port) = match text.rsplit_once(':') {
            Some((hosts, port)) if hosts.ends_with(']') || !hosts.contains(':') => {
                (hosts, Some(port.parse().ok().filter(|port| *port > 0).ok_or(AllowEntryError)?))
            }
            _ => (text, None),
        };
        let hosts = match hosts.strip_circumfix('[', ']') {
            Some(inner) => parse_network(inner).map(Hosts::Network),
            None if hosts == "public" => Some(Hosts::Public),
            None if is_name(hosts) => Some(Hosts::Name(hosts.to_ascii_lowercase())),
            None => parse_network(hosts).map(Hosts::Network),
        };
        Ok(Self { hosts: hosts.ok_or(AllowEntryError)?, port })
    }
}

impl fmt::Display for AllowEntry {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match &self.hosts {
            Hosts::Public => f.write_str("public"),
            Hosts::Name(name) => f.write_str(name),
            Hosts::Network(IpNet::V4(network)) => write!(f, "{network}"),
            Hosts::Network(IpNet::V6(network)) => write!(f, "[{network}]"),
        }?;
        self.port.map_or(Ok(()), |port| write!(f, ":{port}"))
    }
}

const fn v4([a, b, c, d]: [u8; 4], prefix_bits: u8) -> IpNet {
    IpNet::new_assert(IpAddr::V4(Ipv4Addr::new(a, b, c, d)), prefix_bits)
}

const fn v6([first, second]: [u16; 2], prefix_bits: u8) -> IpNet {
    IpNet::new_assert(IpAddr::V6(Ipv6Addr::new(first, second, 0, 0, 0, 0, 0, 0)), prefix_bits)
}

/// Parses a network. It rejects `10.1.2.3/8`, which may mean the address or the network, and IPv4 in the form of IPv6,
/// which never matches. The parser of `IpNet` would read `010` as 10, which URLs read as 8.
fn parse_network(text: &str) -> Option<IpNet> {
    let network = match text.split_once('/') {
        Some((first, prefix_bits)) => IpNet::new(first.parse().ok()?, prefix_bits.parse().ok()?).ok()?,
        None => IpNet::from(text.parse::<IpAddr>().ok()?),
    };
    let first = network.addr();
    (first == network.network() && first == first.to_canonical()).then_some(network)
}

/// The address at which the packets arrive.
fn translated(address: IpAddr) -> IpAddr {
    match address {
        IpAddr::V6(inner) if NAT64.contains(&address) || LOCAL_NAT64.contains(&address) => {
            let [.., a, b, c, d] = inner.octets();
            Ipv4Addr::new(a, b, c, d).into()
        }
        _ => address,
    }
}

fn is_global(address: IpAddr) -> bool {
    if LOCAL_NAT64.contains(&address) {
        return false;
    }
    let address = translated(address);
    if address.is_ipv4() {
        let special = SPECIAL_V4.map(|(first, prefix_bits)| v4(first, prefix_bits));
        return !special.iter().chain(&CLOUD_SERVICES).any(|network| network.contains(&address));
    }
    GLOBAL_V6.contains(&address) && !SPECIAL_V6.iter().any(|network| network.contains(&address))
}

/// Whether the address means this machine, its link of the network, or the service that has its credentials in a cloud.
fn is_of_machine(address: IpAddr) -> bool {
    let address = translated(address);
    let is_local = match address {
        IpAddr::V4(address) => address.is_link_local() || address.is_loopback() || address.octets()[0] == 0,
        IpAddr::V6(address) => address.is_unicast_link_local(),
    };
    is_local || CLOUD_SERVICES.iter().chain(&LOW_V6).any(|network| network.contains(&address))
}

/// URLs read a host whose last label is a number as an address.
fn is_name(text: &str) -> bool {
    let has_labels = text.split('.').all(|label| {
        !label.is_empty() && label.bytes().all(|byte| byte.is_ascii_alphanumeric() || matches!(byte, b'-' | b'_'))
    });
    let last = text.rsplit('.').next().unwrap_or_default().to_ascii_lowercase();
    let is_number = match last.strip_prefix("0x") {
        Some(digits) => digits.bytes().all(|byte| byte.is_ascii_hexdigit()),
        None => last.bytes().all(|byte| byte.is_ascii_digit()),
    };
    has_labels && !is_number
}

/// A socket can only be bound to an address of its machine. With `ip_nonlocal_bind` it can be bound to any address,
/// such as one for documentation, and then the test says nothing. Binding sends no packet.
fn interface_of(address: IpAddr) -> Interface {
    let address = address.to_canonical();
    let unused: IpAddr = match address {
        IpAddr::V4(_) => Ipv4Addr::new(203, 0, 113, 213).into(),
        IpAddr::V6(_) => Ipv6Addr::new(0x3fff, 0, 0, 0, 0, 0, 0, 0xd5).into(),
    };
    let is_own = UdpSocket::bind((address, 0)).is_ok() && UdpSocket::bind((unused, 0)).is_err();
    if is_own { Interface::Own } else { Interface::Other }
}
