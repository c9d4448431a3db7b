//! The URL of a database, as `psql` and the providers write it. Nothing here reads a file or a variable.

use std::fmt;
use std::net::Ipv6Addr;
use std::str::FromStr;
use std::time::Duration;

use percent_encoding::{AsciiSet, NON_ALPHANUMERIC, percent_decode_str, utf8_percent_encode};
use thiserror::Error;

const PORT_DEFAULT: u16 = 5432;
const CONNECT_SECONDS_DEFAULT: u64 = 10;
const CONNECT_SECONDS_MAX: u64 = 60;
const ENCODED: &AsciiSet = &NON_ALPHANUMERIC.remove(b'-').remove(b'.').remove(b'_').remove(b'~');
const SSL_MODES: [(&str, SslMode); 6] = [
    ("disable", SslMode::Disable),
    ("allow", SslMode::Allow),
    ("prefer", SslMode::Prefer),
    ("require", SslMode::Require),
    ("verify-ca", SslMode::VerifyCa),
    ("verify-full", SslMode::VerifyFull),
];
const BINDINGS: [(&str, Binding); 3] =
    [("disable", Binding::Disable), ("prefer", Binding::Prefer), ("require", Binding::Require)];
/// Parameters of libpq and of other drivers that mean nothing for this client, and that protect nothing.
const DROPPED: [&str; 25] = [
    "client_encoding",
    "connection_limit",
    "currentSchema",
    "fallback_application_name",
    "keepalives",
    "keepalives_count",
    "keepalives_idle",
    "keepalives_interval",
    "load_balance_hosts",
    "pgbouncer",
    "pool_max_conns",
    "pool_timeout",
    "replication",
    "schema",
    "search_path",
    "socket_timeout",
    "sslcompression",
    "sslnegotiation",
    "sslsni",
    "statement_cache_size",
    "supa",
    "target_session_attrs",
    "tcp_user_timeout",
    "timezone",
    "uselibpqcompat",
];

/// Where a database is, and how to log in. `Display` and `Debug` give a URL without the password, which parses again.
#[derive(Clone, PartialEq, Eq)]
pub struct DatabaseUrl {
    host: String,
    port: u16,
    user: String,
    password: Option<String>,
    database: String,
    pub(crate) ssl_mode: SslMode,
    pub(crate) binding: Binding,
    /// The parameter `options`; empty if the URL has none.
    pub(crate) options: String,
    /// The parameter `application_name`; empty if the URL has none.
    pub(crate) application_name: String,
    connect_seconds: u64,
}

/// A text that is no [`DatabaseUrl`]. It repeats no value, because a password with a wrong encoding can end up in any
/// part.
#[derive(Clone, Debug, Error, PartialEq, Eq)]
#[error("invalid URL of the database: {0}")]
pub struct UrlError(String);

/// The values of `sslmode`, from the weakest.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum SslMode {
    Disable,
    Allow,
    Prefer,
    Require,
    VerifyCa,
    VerifyFull,
}

/// The values of `channel_binding`, from the weakest.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum Binding {
    Disable,
    Prefer,
    Require,
}

impl DatabaseUrl {
    /// A name in lower case, or an address. One of IPv6 has no brackets.
    pub fn host(&self) -> &str {
        &self.host
    }

    /// Returns the port, or 5432 if the URL has none.
    pub fn port(&self) -> u16 {
        self.port
    }

    /// The role that logs in.
    pub fn user(&self) -> &str {
        &self.user
    }

    /// Returns the database, or the name of the user if the URL has none.
    pub fn database(&self) -> &str {
        &self.database
    }

    /// Returns the decoded password, which is never empty.
    pub fn password(&self) -> Option<&str> {
        self.password.as_deref()
    }

    /// Returns this URL with another password, or with none.
    #[must_use]
    pub fn with_password(self, password: Option<String>) -> Self {
        Self { password: password.filter(|password| !password.is_empty()), ..self }
    }

    /// Whether the password of an earlier URL would go to the same server, with no less protection. Some providers
    /// choose the server by `options`.
    pub fn may_keep_password_of(&self, earlier: &Self) -> bool {
        self.host == earlier.host
            && self.port == earlier.port
            && self.user == earlier.user
            && self.options == earlier.options
            && self.ssl_mode >= earlier.ssl_mode
            && self.binding >= earlier.binding
    }

    /// Whether `sslmode` forbids a connection without TLS.
    pub fn requires_tls(&self) -> bool {
        self.ssl_mode >= SslMode::Require
    }

    pub(crate) fn connect_timeout(&self) -> Duration {
        Duration::from_secs(self.connect_seconds)
    }

    /// The host and the port, for messages.
    pub(crate) fn server(&self) -> String {
        if self.host.contains(':') {
            format!("[{}]:{}", self.host, self.port)
        } else {
            format!("{}:{}", self.host, self.port)
        }
    }

    fn set_server(&mut self, server: &str) -> Result<(), UrlError> {
        if server.contains(',') {
            return Err(invalid("it has several hosts; use the one name that always leads to the primary"));
        }
        let (host, port) = match server.strip_prefix('[').and_then(|rest| rest.split_once(']')) {
            Some((host, port)) if port.is_empty() || port.starts_with(':') => (host, port.trim_start_matches(':')),
            _ => server.split_once(':').unwrap_or((server, "")),
        };
        self.set("host", decode(host)?)?;
        self.set("port", decode(port)?)
    }

    fn set(&mut self, name: &str, value: String) -> Result<(), UrlError> {
        match (name, value.as_str()) {
            ("host", _) => self.host = value.to_ascii_lowercase(),
            ("port", "") => self.port = PORT_DEFAULT,
            ("port", port) => {
                let port = port.parse().ok().filter(|port| *port > 0);
                self.port = port.ok_or_else(|| unencoded("expected a port from 1 to 65535"))?;
            }
            ("user", _) => self.user = value,
            ("password", _) => self.password = Some(value).filter(|password| !password.is_empty()),
            ("dbname", _) => self.database = value,
            ("options", _) => self.options = value,
            ("application_name", _) => self.application_name = value,
            ("sslmode", _) => self.ssl_mode = choose(name, &value, &SSL_MODES)?,
            ("ssl", "true") => self.ssl_mode = self.ssl_mode.max(SslMode::Require),
            ("channel_binding", _) => self.binding = choose(name, &value, &BINDINGS)?,
            ("connect_timeout", seconds) => {
                self.connect_seconds = match seconds.parse() {
                    Ok(0) => CONNECT_SECONDS_MAX,
                    Ok(seconds) => CONNECT_SECONDS_MAX.min(seconds),
                    Err(_) => return Err(invalid("expected a number of seconds for connect_timeout")),
                }
            }
            ("sslrootcert", _) => {
                return Err(invalid(
                    "sslrootcert names a file, and the broker reads none; remove it, and give the certificate as the \
                     mirror's ca",
                ));
            }
            ("sslcert" | "sslkey" | "sslcrl" | "sslcrldir" | "passfile" | "service", _) => {
                return Err(invalid(format!(
                    "{name} needs a file, and the broker reads none; remove it, and log in with a password"
                )));
            }
            ("gssencmode", "disable" | "prefer") => (),
            _ if DROPPED.contains(&name) => (),
            // A slip in the name of sslmode must not turn the check of the server off.
            _ => {
                let is_word = name.len() <= 30 && name.bytes().all(|byte| byte.is_ascii_alphabetic() || byte == b'_');
                let parameter = if is_word { format!("the parameter {name}") } else { "a parameter".to_owned() };
                return Err(invalid(format!(
                    "{parameter} is not supported; expected sslmode, channel_binding, options, application_name or \
                     connect_timeout"
                )));
            }
        }
        Ok(())
    }

    fn set_parameters(&mut self, query: &str) -> Result<(), UrlError> {
        let mut has_system_roots = false;
        let mut is_after_password = false;
        for pair in query.split('&').filter(|pair| !pair.is_empty()) {
            let (name, value) = pair.split_once('=').ok_or_else(|| unencoded("a parameter has no value"))?;
            if (name, value) == ("sslrootcert", "system") {
                has_system_roots = true;
                continue;
            }
            match self.set(name, decode(value)?) {
                // The name of the parameter may be a part of the password.
                Err(_) if is_after_password || query.contains('@') => return Err(unencoded("a parameter is invalid")),
                result => result?,
            }
            is_after_password = name == "password";
        }
        if has_system_roots {
            self.ssl_mode = SslMode::VerifyFull;
        }
        Ok(())
    }

    fn complete(mut self) -> Result<Self, UrlError> {
        if self.host.is_empty() || self.host.starts_with(['/', '@']) {
            return Err(invalid("it needs a host, such as localhost; Unix sockets are not supported"));
        }
        if let Ok(address) = self.host.parse::<Ipv6Addr>() {
            self.host = address.to_string();
        } else if !self.host.bytes().all(|byte| byte.is_ascii_alphanumeric() || b"-._".contains(&byte)) {
            return Err(unencoded("expected one name or address as the host, and brackets around one of IPv6"));
        }
        if self.user.is_empty() {
            return Err(invalid("it needs a user, as in postgres://USER:PASSWORD@HOST:5432/DATABASE"));
        }
        if self.database.is_empty() {
            self.database.clone_from(&self.user);
        }
        if self.binding == Binding::Require && self.ssl_mode == SslMode::Disable {
            return Err(invalid("channel_binding=require needs TLS; remove sslmode=disable"));
        }
        Ok(self)
    }
}

impl FromStr for DatabaseUrl {
    type Err = UrlError;

    fn from_str(text: &str) -> Result<Self, UrlError> {
        let (scheme, rest) = text.trim().split_once("://").unwrap_or_default();
        // SQLAlchemy adds its driver, as in postgresql+psycopg://.
        if !matches!(scheme.split('+').next(), Some("postgres" | "postgresql")) {
            return Err(invalid("expected postgres://USER:PASSWORD@HOST:5432/DATABASE"));
        }
        let (login, rest) = match rest[..rest.find('/').unwrap_or(rest.len())].rfind('@') {
            Some(at) => (&rest[..at], &rest[at + 1..]),
            None => ("", rest),
        };
        let (user, password) = login.split_once(':').unwrap_or((login, ""));
        let (rest, query) = rest.split_once('?').unwrap_or((rest, ""));
        let (server, database) = rest.split_once('/').unwrap_or((rest, ""));
        if database.contains('@') || user.contains('?') {
            return Err(unencoded("it has an @ after the host"));
        }
        let mut url = Self {
            host: String::new(),
            port: PORT_DEFAULT,
            user: decode(user)?,
            password: None,
            database: decode(database)?,
            ssl_mode: SslMode::Prefer,
            binding: Binding::Prefer,
            options: String::new(),
            application_name: String::new(),
            connect_seconds: CONNECT_SECONDS_DEFAULT,
        };
        url.set("password", decode(password)?)?;
        url.set_server(server)?;
        url.set_parameters(query)?;
        url.complete()
    }
}

impl fmt::Display for DatabaseUrl {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let user = utf8_percent_encode(&self.user, ENCODED);
        write!(f, "postgres://{user}@{}/{}", self.server(), utf8_percent_encode(&self.database, ENCODED))?;
        let seconds = self.connect_seconds.to_string();
        let parameters = [
            ("sslmode", word_of(self.ssl_mode, &SSL_MODES), self.ssl_mode == SslMode::Prefer),
            ("channel_binding", word_of(self.binding, &BINDINGS), self.binding == Binding::Prefer),
            ("options", &self.options, self.options.is_empty()),
            ("application_name", &self.application_name, self.application_name.is_empty()),
            ("connect_timeout", &seconds, self.connect_seconds == CONNECT_SECONDS_DEFAULT),
        ];
        let mut separator = '?';
        for (name, value, is_default) in parameters {
            if !is_default {
                write!(f, "{separator}{name}={}", utf8_percent_encode(value, ENCODED))?;
                separator = '&';
            }
        }
        Ok(())
    }
}

impl fmt::Debug for DatabaseUrl {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        fmt::Display::fmt(self, f)
    }
}

fn decode(text: &str) -> Result<String, UrlError> {
    let is_complete = text
        .split('%')
        .skip(1)
        .all(|rest| rest.as_bytes().get(..2).is_some_and(|digits| digits.iter().all(u8::is_ascii_hexdigit)));
    match percent_decode_str(text).decode_utf8() {
        Ok(decoded) if is_complete && !decoded.contains('\0') => Ok(decoded.into_owned()),
        _ => Err(unencoded("a % does not begin the code of a character")),
    }
}

fn choose<T: Copy>(name: &str, value: &str, choices: &[(&str, T)]) -> Result<T, UrlError> {
    choices.iter().find(|choice| choice.0 == value).map(|choice| choice.1).ok_or_else(|| {
        let words: Vec<_> = choices.iter().map(|choice| choice.0).collect();
        invalid(format!("expected one of {} for {name}", words.join(", ")))
    })
}

fn word_of<T: PartialEq>(value: T, choices: &[(&'static str, T)]) -> &'static str {
    choices.iter().find(|choice| choice.1 == value).expect("each value has a word").0
}

fn invalid(cause: impl Into<String>) -> UrlError {
    UrlError(cause.into())
}

/// An error that a special character in the password can cause.
fn unencoded(cause: &str) -> UrlError {
    UrlError(format!("{cause}; in a password, write / as %2F, @ as %40, & as %26 and % as %25"))
}
