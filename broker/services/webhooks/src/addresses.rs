//! The rule for the addresses that webhooks may call, as pure functions. Not here: when it is asked (`client`).

use std::fmt;
use std::net::{IpAddr, Ipv4Addr, Ipv6Addr};
use std::str::FromStr;
use std::sync::Arc;

use levada_metadata::WebhookImage;
use reqwest::Url;
use thiserror::Error;

/// The networks of IPv4 that are not globally routable: IANA's special-purpose registry, multicast and the reserved rest.
const SPECIAL_V4: [([u8; 4], u32); 14] = [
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
const GLOBAL_V6: Network = Network::v6([0x2000, 0], 3);
/// Within it: the protocols of the IETF with Teredo, documentation, 6to4, and documentation again.
const SPECIAL_V6: [Network; 4] = [
    Network::v6([0x2001, 0], 23),
    Network::v6([0x2001, 0xdb8], 32),
    Network::v6([0x2002, 0], 16),
    Network::v6([0x3fff, 0], 20),
];
/// A gateway translates these to the IPv4 address in their last 32 bits (RFC 6052).
const NAT64: Network = Network::v6([0x64, 0xff9b], 96);
/// Loopback and the unspecified address of IPv6, and its obsolete forms of IPv4 addresses (RFC 4291, RFC 2765).
const LOW_V6: [Network; 2] = [
    Network::v6([0, 0], 96),
    Network { first: IpAddr::V6(Ipv6Addr::new(0, 0, 0, 0, 0xffff, 0, 0, 0)), prefix_bits: 96 },
];
/// A network can translate these in the same way, with a gateway of its own (RFC 8215).
const LOCAL_NAT64: Network =
    Network { first: IpAddr::V6(Ipv6Addr::new(0x64, 0xff9b, 1, 0, 0, 0, 0, 0)), prefix_bits: 48 };
/// The services of clouds for their machines that are not link-local.
const CLOUD_SERVICES: [Network; 8] = [
    // AWS, with the credentials of EKS.
    Network::v6([0xfd00, 0xec2], 32),
    // Google.
    Network::v6([0xfd20, 0xce], 64),
    // Azure. Its address looks globally routable.
    Network::v4([168, 63, 129, 16], 32),
    // Alibaba.
    Network::v4([100, 100, 100, 200], 32),
    // Oracle.
    Network::v4([192, 0, 0, 192], 32),
    Network::v6([0xfd00, 0xc1], 64),
    // Scaleway.
    Network::v6([0xfd00, 0x42], 120),
    // Akamai.
    Network { first: IpAddr::V6(Ipv6Addr::new(0xfd00, 0xa9fe, 0xa9fe, 0, 0, 0, 0, 1)), prefix_bits: 128 },
];

/// One value of `--webhook-allow`: `public`, or a name, an address or a network, each with an optional port.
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

/// What the webhooks of a node may call.
#[derive(Clone, Debug, Default)]
pub struct AllowedAddresses {
    /// The entries of `--webhook-allow`.
    pub without_replies: Vec<AllowEntry>,
    /// The entries of `--webhook-reply-allow`.
    pub with_replies: Vec<AllowEntry>,
}

/// What a webhook does with the bodies of responses. To read a server's responses is more than to post to it, so each has its own flag.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Responses {
    Discarded,
    Stored,
}

/// All entries of one flag. Without one, no address is allowed.
#[derive(Clone, Debug)]
pub(crate) struct AllowList(pub(crate) Arc<[AllowEntry]>);

/// Whether an address belongs to a network interface of this machine.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Interface {
    Own,
    Other,
}

#[derive(Clone, Debug, PartialEq, Eq)]
enum Hosts {
    Public,
    Name(String),
    Network(Network),
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
struct Network {
    first: IpAddr,
    prefix_bits: u32,
}

impl AllowedAddresses {
    pub(crate) fn list(&self, responses: Responses) -> AllowList {
        let entries = match responses {
            Responses::Discarded => &self.without_replies,
            Responses::Stored => &self.with_replies,
        };
        AllowList(entries.as_slice().into())
    }
}

impl Responses {
    pub(crate) fn of(webhook: &WebhookImage) -> Self {
        if webhook.replies.is_some() { Self::Stored } else { Self::Discarded }
    }

    /// The flag that lists the addresses.
    pub(crate) fn flag(self) -> &'static str {
        match self {
            Self::Discarded => "--webhook-allow",
            Self::Stored => "--webhook-reply-allow",
        }
    }
}

impl AllowList {
    /// Whether a request for this URL may go to this address.
    pub(crate) fn allows(&self, url: &Url, address: IpAddr, interface: Interface) -> bool {
        let address = address.to_canonical();
        self.entries_for(url).any(|hosts| match hosts {
            Hosts::Public => is_global(address),
            Hosts::Name(name) if name == "localhost" && address.is_loopback() => true,
            // Another party may control the name, and point it at what trusts this machine.
            Hosts::Name(_) => interface == Interface::Other && !is_of_machine(address),
            Hosts::Network(network) => network.contains(address),
        })
    }

    /// Whether any address of this URL can be allowed. For a URL with an address, which no resolver sees, that is the whole rule.
    pub(crate) fn can_allow(&self, url: &Url) -> bool {
        match url.host_str().and_then(|host| host.trim_matches(['[', ']']).parse().ok()) {
            // No name fits such a URL, and only a name depends on the interface.
            Some(address) => self.allows(url, address, Interface::Other),
            None => self.entries_for(url).next().is_some(),
        }
    }

    /// The entries that fit the scheme, the name and the port.
    fn entries_for(&self, url: &Url) -> impl Iterator<Item = &Hosts> {
        let entries = self.0.iter().filter(|entry| entry.port.is_none() || entry.port == url.port_or_known_default());
        entries.map(|entry| &entry.hosts).filter(|hosts| match hosts {
            Hosts::Public => url.scheme() == "https",
            Hosts::Name(name) => url.domain() == Some(name),
            Hosts::Network(_) => true,
        })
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
        let hosts = match hosts.strip_prefix('[').and_then(|hosts| hosts.strip_suffix(']')) {
            Some(inner) => Network::parse(inner).map(Hosts::Network),
            None if hosts == "public" => Some(Hosts::Public),
            None if is_name(hosts) => Some(Hosts::Name(hosts.to_ascii_lowercase())),
            None => Network::parse(hosts).map(Hosts::Network),
        };
        Ok(Self { hosts: hosts.ok_or(AllowEntryError)?, port })
    }
}

impl fmt::Display for AllowEntry {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match &self.hosts {
            Hosts::Public => f.write_str("public"),
            Hosts::Name(name) => f.write_str(name),
            Hosts::Network(Network { first: IpAddr::V4(first), prefix_bits }) => write!(f, "{first}/{prefix_bits}"),
            Hosts::Network(Network { first: IpAddr::V6(first), prefix_bits }) => write!(f, "[{first}/{prefix_bits}]"),
        }?;
        self.port.map_or(Ok(()), |port| write!(f, ":{port}"))
    }
}

impl Network {
    const fn v4([a, b, c, d]: [u8; 4], prefix_bits: u32) -> Self {
        Self { first: IpAddr::V4(Ipv4Addr::new(a, b, c, d)), prefix_bits }
    }

    const fn v6([first, second]: [u16; 2], prefix_bits: u32) -> Self {
        Self { first: IpAddr::V6(Ipv6Addr::new(first, second, 0, 0, 0, 0, 0, 0)), prefix_bits }
    }

    /// None also for `10.1.2.3/8`, which may mean the address or the network, and for IPv4 in the form of IPv6, which never matches.
    fn parse(text: &str) -> Option<Self> {
        let (first, prefix) = text.split_once('/').map_or((text, None), |(first, prefix)| (first, Some(prefix)));
        let first: IpAddr = first.parse().ok()?;
        let all_bits = if first.is_ipv4() { 32 } else { 128 };
        let prefix_bits = prefix.map_or(Ok(all_bits), str::parse).ok().filter(|bits| *bits <= all_bits)?;
        let is_first = bits_of(first).unbounded_shl(prefix_bits) == 0;
        (is_first && first == first.to_canonical()).then_some(Self { first, prefix_bits })
    }

    fn contains(self, address: IpAddr) -> bool {
        let equal_bits = (bits_of(self.first) ^ bits_of(address)).leading_zeros();
        self.first.is_ipv4() == address.is_ipv4() && equal_bits >= self.prefix_bits
    }
}

/// The first bit of the address is the highest.
fn bits_of(address: IpAddr) -> u128 {
    match address {
        IpAddr::V4(address) => u128::from(address.to_bits()) << 96,
        IpAddr::V6(address) => address.to_bits(),
    }
}

/// The address at which the packets arrive.
fn translated(address: IpAddr) -> IpAddr {
    match address {
        IpAddr::V6(inner) if NAT64.contains(address) || LOCAL_NAT64.contains(address) => {
            let [.., a, b, c, d] = inner.octets();
            Ipv4Addr::new(a, b, c, d).into()
        }
        _ => address,
    }
}

fn is_global(address: IpAddr) -> bool {
    if LOCAL_NAT64.contains(address) {
        return false;
    }
    let address = translated(address);
    if address.is_ipv4() {
        let special = SPECIAL_V4.map(|(first, prefix_bits)| Network::v4(first, prefix_bits));
        return !special.iter().chain(&CLOUD_SERVICES).any(|network| network.contains(address));
    }
    GLOBAL_V6.contains(address) && !SPECIAL_V6.iter().any(|network| network.contains(address))
}

/// Whether the address means this machine, its link of the network, or the service that has its credentials in a cloud.
fn is_of_machine(address: IpAddr) -> bool {
    let address = translated(address);
    let is_local = match address {
        IpAddr::V4(address) => address.is_link_local() || address.is_loopback() || address.octets()[0] == 0,
        IpAddr::V6(address) => address.is_unicast_link_local(),
    };
    is_local || CLOUD_SERVICES.iter().chain(&LOW_V6).any(|network| network.contains(address))
}

/// URLs read a host whose last label is a number as an address.
fn is_name(text: &str) -> bool {
    let has_labels = text.split('.').all(|label| {
        !label.is_empty() && label.bytes().all(|byte| byte.is_ascii_alphanumeric() || matches!(byte, b'-' | b'_'))
    });
    has_labels && Url::parse(&format!("http://{text}")).is_ok_and(|url| url.domain().is_some())
}

#[cfg(test)]
mod tests {
    use super::*;

    fn list(entries: &str) -> AllowList {
        AllowList(entries.split_whitespace().map(|entry| entry.parse().expect(entry)).collect())
    }

    fn allows(entries: &str, url: &str, address: &str) -> bool {
        list(entries).allows(&url.parse().expect(url), address.parse().expect(address), Interface::Other)
    }

    fn can_allow(entries: &str, url: &str) -> bool {
        list(entries).can_allow(&url.parse().expect(url))
    }

    #[test]
    fn without_an_entry_nothing_is_allowed() {
        assert!(!can_allow("", "https://a.example") && !can_allow("", "http://127.0.0.1"));
        assert!(!allows("", "https://a.example", "93.184.216.34"));
    }

    #[test]
    fn public_allows_only_https_to_globally_routable_addresses() {
        let global = "1.0.0.0 9.255.255.255 11.0.0.0 100.63.255.255 100.128.0.0 172.15.255.255 172.32.0.0 198.20.0.0 \
            223.255.255.255 2001:200:: 2600::1 ::ffff:93.184.216.34 64:ff9b::93.184.216.34";
        for address in global.split_whitespace() {
            assert!(allows("public", "https://a.example:8443", address), "{address}");
            assert!(!allows("public", "http://a.example", address), "{address}");
        }
        let special = "0.0.0.0 0.1.2.3 10.255.255.255 100.64.0.0 100.127.255.255 127.0.0.1 127.9.9.9 169.254.169.254 \
            172.16.0.0 172.31.255.255 192.0.0.192 192.0.2.1 192.88.99.1 192.168.0.1 198.19.255.255 198.51.100.1 203.0.113.1 \
            224.0.0.1 240.0.0.1 255.255.255.255 168.63.129.16 64:ff9b::168.63.129.16 :: ::1 fe80::1 fec0::1 fc00::1 fd00:ec2::254 ff02::1 100::1 2001:db8::1 3fff::1 \
            ::ffff:127.0.0.1 ::ffff:169.254.169.254 ::10.0.0.1 ::ffff:0:10.0.0.1 64:ff9b::10.0.0.1 64:ff9b:1::1 2002:7f00:1:: \
            2001:0:4136:e378:8000:63bf:80ff:fffe";
        for address in special.split_whitespace() {
            assert!(!allows("public", "https://a.example", address), "{address}");
        }
    }

    #[test]
    fn a_name_allows_its_own_addresses_except_those_of_this_machine() {
        assert!(allows("A.example", "http://a.EXAMPLE:81/path", "10.0.0.1"));
        assert!(allows("localhost:80", "http://localhost", "::1"));
        for url in ["http://b.a.example", "http://a.example.org", "http://aa.example", "http://10.0.0.1"] {
            assert!(!allows("a.example", url, "10.0.0.1") && !can_allow("a.example", url), "{url}");
        }
        assert!(!allows("localhost", "http://localhost", "169.254.169.254"));
        let own = "169.254.169.254 ::ffff:169.254.169.254 64:ff9b::169.254.169.254 fe80::1 0.0.0.0 127.0.0.1 ::1 \
            fd00:ec2::254 fd20:ce::254 100.100.100.200 168.63.129.16 ::ffff:168.63.129.16 fd00:ec2::23 192.0.0.192 \
            fd00:c1::a9fe:a9fe fd00:42::42 fd00:a9fe:a9fe::1 0.1.2.3 :: ::127.0.0.1 ::ffff:0:127.0.0.1 64:ff9b:1::169.254.169.254";
        for address in own.split_whitespace() {
            assert!(!allows("a.example", "http://a.example", address), "{address}");
        }
    }

    #[test]
    fn only_its_network_or_public_allows_the_address_of_an_own_interface() {
        let url = "https://a.example".parse().expect("a URL");
        for (entry, expected) in [("a.example", false), ("93.184.216.0/24", true), ("public", true)] {
            assert_eq!(list(entry).allows(&url, [93, 184, 216, 34].into(), Interface::Own), expected, "{entry}");
        }
    }

    #[test]
    fn a_network_allows_its_addresses_under_any_name_at_its_port() {
        for (entry, url, address, expected) in [
            ("10.1.0.0/16", "http://a.example", "10.1.255.255", true),
            ("10.1.0.0/16", "http://a.example", "::ffff:10.1.0.1", true),
            ("10.1.0.0/16", "http://a.example", "10.2.0.0", false),
            ("10.1.0.0/16", "http://a.example", "a01::", false),
            ("10.1.0.1", "http://a.example", "10.1.0.0", false),
            ("10.1.0.0/16:443", "https://a.example", "10.1.0.1", true),
            ("10.1.0.0/16:443", "http://a.example", "10.1.0.1", false),
            ("[fd00::/8]:81", "http://a.example:81", "fdff::1", true),
            ("::/0", "http://a.example", "::ffff:127.0.0.1", false),
            ("0.0.0.0/0", "http://a.example", "::1", false),
        ] {
            assert_eq!(allows(entry, url, address), expected, "{entry} {url} {address}");
        }
    }

    #[test]
    fn an_address_in_a_url_is_checked_in_each_of_its_forms() {
        for host in [
            "127.0.0.1",
            "127.1",
            "2130706433",
            "0x7f.1",
            "0177.0.0.1",
            "127.0.0.1.",
            "[::ffff:7f00:1]",
            "１２７.0.0.1",
        ] {
            let url = format!("https://{host}/");
            assert!(can_allow("127.0.0.1", &url), "{host}");
            assert!(!can_allow("public 10.0.0.0/8 localhost 127.0.0.1:80", &url), "{host}");
        }
    }

    #[test]
    fn entries_are_read_from_their_own_text_and_doubtful_ones_are_rejected() {
        for text in
            ["public", "public:443", "a-b.example:1", "10.0.0.1", "10.0.0.0/8:80", "::1", "[::1]", "[fd00::/8]:80"]
        {
            let entry: AllowEntry = text.parse().expect(text);
            assert_eq!(entry.to_string().parse(), Ok(entry));
        }
        let wrong = "*.example .example http://a.example a.example/path a:0 a:65536 a: :80 10.0.0 10.0.0.1/8 10.0.0.0/33 \
            0x7f000001 [a.example] [::1 ::ffff:10.0.0.1 fd00::/8:80";
        for text in wrong.split_whitespace().chain(["", "a b"]) {
            assert_eq!(text.parse::<AllowEntry>(), Err(AllowEntryError), "{text}");
        }
    }
}
