//! The cookies of the dashboard (RFC 6265).

use http::{HeaderMap, HeaderValue, header};
use levada_access::Fingerprint;
use levada_engine::Engine;

/// One cookie of this cluster.
///
/// Browsers ignore ports for cookies. So the name has the id of the cluster: brokers on one host do not replace each
/// other's cookie, and the nodes of a cluster share it, also behind a load balancer.
pub(crate) struct Cookie {
    name: String,
    same_site: &'static str,
    is_secure: bool,
}

impl Cookie {
    /// The cookie of a session. Browsers never send it for a page of another site.
    pub(crate) fn of_session(engine: &Engine, is_secure: bool) -> Self {
        Self::new("session", "Strict", engine, is_secure)
    }

    /// The cookie of an SSO login that has begun. Browsers must send it with the provider's redirect.
    pub(crate) fn of_oidc_attempt(engine: &Engine, is_secure: bool) -> Self {
        Self::new("oidc", "Lax", engine, is_secure)
    }

    fn new(kind: &str, same_site: &'static str, engine: &Engine, is_secure: bool) -> Self {
        // Only this host can set a cookie with that prefix, and only with https.
        let prefix = if is_secure { "__Host-" } else { "" };
        // Clients without a login must not learn the id of the cluster: the invented salts of SCRAM follow from it.
        let cluster = Fingerprint::of(engine.cluster_id().0.as_bytes()).to_string();
        Self { name: format!("{prefix}levada-{kind}-{cluster:.12}"), same_site, is_secure }
    }

    /// Returns the cookie's value in a request. The cookies of other servers on this host may contain any bytes.
    pub(crate) fn find<'a>(&self, headers: &'a HeaderMap) -> Option<&'a str> {
        let pairs = headers.get_all(header::COOKIE).iter().flat_map(|line| line.as_bytes().split(|byte| *byte == b';'));
        let mut values =
            pairs.filter_map(|pair| pair.trim_ascii().strip_prefix(self.name.as_bytes())?.strip_prefix(b"="));
        values.next().map(|value| str::from_utf8(value).unwrap_or_default())
    }

    /// The value of `Set-Cookie` that sets it.
    pub(crate) fn set(&self, value: &str, lifetime_s: u64) -> HeaderValue {
        let Self { name, same_site, .. } = self;
        let secure = if self.is_secure { "; Secure" } else { "" };
        let text = format!("{name}={value}; Max-Age={lifetime_s}; Path=/; HttpOnly; SameSite={same_site}{secure}");
        let mut header = HeaderValue::try_from(text).expect("the broker's own values are plain text");
        header.set_sensitive(true);
        header
    }

    /// The value of `Set-Cookie` that removes it.
    pub(crate) fn remove(&self) -> HeaderValue {
        self.set("", 0)
    }
}
