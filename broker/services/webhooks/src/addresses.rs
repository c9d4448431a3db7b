//! Which list of allowed addresses applies to a webhook. Not here: the rule (`levada_tls`), and when it is asked
//! (`client`).

use levada_metadata::WebhookImage;
use levada_tls::{AllowEntry, AllowList, Destination};
use reqwest::Url;

/// What the webhooks of a node may call.
#[derive(Clone, Debug, Default)]
pub struct AllowedAddresses {
    /// The entries of `--webhook-allow`.
    pub without_replies: Vec<AllowEntry>,
    /// The entries of `--webhook-reply-allow`.
    pub with_replies: Vec<AllowEntry>,
}

/// What a webhook does with the bodies of responses. To read a server's responses is more than to post to it, so each
/// has its own flag.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Responses {
    Discarded,
    Stored,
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

/// Where the requests for a URL go.
pub(crate) fn destination(url: &Url) -> Destination<'_> {
    Destination {
        host: url.host_str().unwrap_or_default(),
        port: url.port_or_known_default().unwrap_or_default(),
        needs_tls: url.scheme() == "https",
    }
}

#[cfg(test)]
mod tests {
    use levada_tls::{AllowEntryError, Interface};

    use super::*;

    fn list(entries: &str) -> AllowList {
        AllowList(entries.split_whitespace().map(|entry| entry.parse().expect(entry)).collect())
    }

    fn allows(entries: &str, url: &str, address: &str) -> bool {
        list(entries).allows(destination(&url.parse().expect(url)), address.parse().expect(address), Interface::Other)
    }

    fn can_allow(entries: &str, url: &str) -> bool {
        list(entries).can_allow(destination(&url.parse().expect(url)))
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
            assert_eq!(
                list(entry).allows(destination(&url), [93, 184, 216, 34].into(), Interface::Own),
                expected,
                "{entry}"
            );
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
