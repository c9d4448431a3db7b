//! How a session starts: the address, the choice of TLS, the password, and the fixed settings.

use std::net::SocketAddr;
use std::sync::Arc;
use std::time::Duration;

use bytes::BytesMut;
use levada_threads::{boxed, run_blocking};
use postgres_protocol::authentication::md5_hash;
use postgres_protocol::authentication::sasl::{ChannelBinding, SCRAM_SHA_256, SCRAM_SHA_256_PLUS, ScramSha256};
use postgres_protocol::escape::escape_identifier;
use postgres_protocol::message::frontend;
use socket2::{SockRef, TcpKeepalive};
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::net::{TcpStream, lookup_host};
use tokio::time::timeout;

use crate::connection::{Protection, failure};
use crate::tls::Verifier;
use crate::url::{Binding, SslMode};
use crate::{Certificate, Connection, DatabaseUrl, Finding, PostgresError, ServerError};

const VERSION_MIN: u32 = 150_000;
/// The library's limit keeps a server from making us compute for hours.
const SCRAM_REMEDY: &str = "if the server's scram_iterations is above 100000, run SET scram_iterations = 100000, and set \
                            this user's password again in the same session";
/// The settings of each session. They win over those of the server, the role and the URL.
const SETTINGS: [(&str, &str); 20] = [
    // The text of values.
    ("client_encoding", "UTF8"),
    ("DateStyle", "ISO, YMD"),
    ("TimeZone", "UTC"),
    ("IntervalStyle", "postgres"),
    ("extra_float_digits", "3"),
    ("bytea_output", "hex"),
    // No function of another user can replace one in our statements.
    ("search_path", ""),
    ("quote_all_identifiers", "off"),
    // A policy gives an error, and not a part of the rows.
    ("row_security", "off"),
    ("default_transaction_read_only", "on"),
    ("default_transaction_isolation", "read committed"),
    ("jit", "off"),
    ("max_parallel_workers_per_gather", "0"),
    // A copy and a new slot take as long as they need.
    ("statement_timeout", "0"),
    ("lock_timeout", "0"),
    ("transaction_timeout", "0"),
    ("idle_session_timeout", "0"),
    // A frozen broker must not keep a snapshot, or delay a shutdown, for long.
    ("idle_in_transaction_session_timeout", "60s"),
    ("tcp_user_timeout", "60s"),
    ("wal_sender_timeout", "30s"),
];
/// The codes of the server's requests for authentication.
const ACCEPTED: u32 = 0;
const CLEAR_TEXT: u32 = 3;
const MD5: u32 = 5;
const SASL: u32 = 10;
const SASL_CONTINUE: u32 = 11;
const SASL_FINAL: u32 = 12;

/// Decides whether an address may be connected. Its error is the message for the user.
pub type AddressCheck = Arc<dyn Fn(SocketAddr) -> Result<(), String> + Send + Sync>;

/// All that a connection needs.
#[derive(Clone)]
pub struct ConnectOptions {
    /// The URL, including the password.
    pub url: DatabaseUrl,
    /// The authorities to trust, in PEM. With them, only `sslmode=disable` connects without a checked certificate.
    pub ca: Option<String>,
    /// The name in `pg_stat_activity`, unless the URL has one.
    pub application_name: String,
    /// The check that each address of the host must pass before the client connects to it.
    pub check_address: AddressCheck,
}

/// Whether one attempt uses TLS.
#[derive(Clone, Copy, PartialEq)]
enum Encryption {
    Never,
    IfOffered,
    Always,
}

/// One attempt to log in.
struct Login<'a> {
    connection: Connection,
    url: &'a DatabaseUrl,
    /// The hash of the server's certificate.
    binding_hash: Option<Vec<u8>>,
}

impl Connection {
    /// Connects and logs in, within the URL's `connect_timeout`.
    ///
    /// # Errors
    /// Any kind. Each names the cause.
    #[boxed]
    pub async fn connect(options: &ConnectOptions) -> Result<Self, PostgresError> {
        let url = &options.url;
        let cause = match timeout(url.connect_timeout(), connect(options)).await {
            Ok(Err(PostgresError::Lost(cause) | PostgresError::Protocol(cause))) => {
                format!("it does not answer as PostgreSQL does ({cause}); check the port")
            }
            Ok(result) => return result,
            Err(_) => {
                format!(
                    "no answer within {} s; check the host, the port and the firewall",
                    url.connect_timeout().as_secs()
                )
            }
        };
        Err(unreachable(url, &cause))
    }

    async fn apply_settings(&mut self) -> Result<(), PostgresError> {
        // A pooler that ignores the parameter `replication` gives an ordinary session, for which this is no statement.
        match self.query("IDENTIFY_SYSTEM").await {
            Err(error) if error.code() == Some("42601") => return Err(PostgresError::Pooler),
            result => result?,
        };
        // The process of `BackendKeyData` can be an invention of a provider's proxy.
        let row = self
            .query_row("SELECT pg_catalog.pg_backend_pid(), pg_catalog.current_setting('server_version_num')")
            .await?;
        self.process_id = row.parse(0)?;
        self.version = row.parse(1)?;
        if self.version < VERSION_MIN {
            let message =
                format!("the server has PostgreSQL {}, and a mirror needs 15 or later", self.version / 10_000);
            return Err(PostgresError::Unfit(Finding::refusal(message)));
        }
        // With this, the server notices a closed connection also while it waits or scans. On Windows it fails.
        self.queue("SET client_connection_check_interval = '100ms'")?;
        let known = SETTINGS.iter().filter(|(name, _)| *name != "transaction_timeout" || self.version >= 170_000);
        let statements: Vec<_> = known.map(|(name, value)| format!("SET {name} = '{value}'")).collect();
        self.query(&statements.join("; ")).await.map(drop)
    }
}

async fn connect(options: &ConnectOptions) -> Result<Connection, PostgresError> {
    let url = &options.url;
    let verifier = Verifier::new(url.ssl_mode, options.ca.as_deref()).await?;
    let (first, second) = match url.ssl_mode {
        SslMode::Disable => (Encryption::Never, None),
        _ if url.requires_tls() || options.ca.is_some() || url.binding == Binding::Require => {
            (Encryption::Always, None)
        }
        SslMode::Allow => (Encryption::Never, Some(Encryption::Always)),
        _ => (Encryption::IfOffered, Some(Encryption::Never)),
    };
    let mut connection = match (log_in(options, first, &verifier).await, second) {
        // `pg_hba.conf` can have other rules with TLS than without it.
        (Err(error), Some(second)) if matches!(error, PostgresError::Tls(_)) || error.code() == Some("28000") => {
            match log_in(options, second, &verifier).await {
                Err(other) if matches!(other, PostgresError::Tls(_)) || other.code() == Some("28000") => Err(error),
                result => result,
            }
        }
        (result, _) => result,
    }
    .map_err(|error| explain(error, url))?;
    connection.apply_settings().await?;
    Ok(connection)
}

async fn log_in(
    options: &ConnectOptions,
    encryption: Encryption,
    verifier: &Arc<Verifier>,
) -> Result<Connection, PostgresError> {
    let url = &options.url;
    let mut socket = open_socket(options).await?;
    let mut login = if encryption != Encryption::Never && offers_tls(&mut socket).await? {
        let stream = Arc::clone(verifier).shake_hands(socket, url).await?;
        let certificate = stream.get_ref().1.peer_certificates().and_then(<[_]>::first);
        let binding_hash = certificate.and_then(|der| Certificate::parse(der)?.binding_hash());
        let is_verified = verifier.checks_chain() || url.binding == Binding::Require;
        let protection = if is_verified { Protection::Verified } else { Protection::Encrypted };
        Login { connection: Connection::new(Box::new(stream), protection), url, binding_hash }
    } else if encryption == Encryption::Always {
        return Err(PostgresError::Tls(format!(
            "no secure connection to {}: the server does not use TLS; set ssl = on in PostgreSQL, or use \
             sslmode=disable in a network that you trust",
            url.server()
        )));
    } else {
        Login { connection: Connection::new(Box::new(socket), Protection::Plain), url, binding_hash: None }
    };
    login.start(&options.application_name).await?;
    Ok(login.connection)
}

/// Tries the allowed addresses of the host in turn.
async fn open_socket(options: &ConnectOptions) -> Result<TcpStream, PostgresError> {
    let url = &options.url;
    let mut error = unreachable(url, "the name of the host is not known");
    let mut allowed = Vec::new();
    for address in lookup_host((url.host(), url.port())).await.map_err(|_| error.clone())? {
        match (options.check_address)(address) {
            Ok(()) => allowed.push(address),
            Err(refusal) => error = PostgresError::NotAllowed(refusal),
        }
    }
    for (index, address) in allowed.iter().enumerate() {
        // An address that never answers must leave time for the others.
        let is_last = index + 1 == allowed.len();
        let limit = if is_last { Duration::MAX } else { url.connect_timeout() / allowed.len() as u32 };
        match timeout(limit, TcpStream::connect(address)).await {
            Ok(Ok(socket)) => {
                socket.set_nodelay(true)?;
                // Some calls have no time limit. They still end if the server's machine is gone.
                let pause = Duration::from_secs(5);
                SockRef::from(&socket).set_tcp_keepalive(&TcpKeepalive::new().with_time(pause).with_interval(pause))?;
                return Ok(socket);
            }
            Ok(Err(cause)) => {
                let remedy =
                    "check the host and the port, and that PostgreSQL runs with that address in listen_addresses";
                error = unreachable(url, &format!("{}; {remedy}", cause.kind()));
            }
            Err(_) => (),
        }
    }
    Err(error)
}

/// Requests TLS. It reads only one byte, so nothing that came before the handshake can count as encrypted.
async fn offers_tls(socket: &mut TcpStream) -> Result<bool, PostgresError> {
    let mut request = BytesMut::new();
    frontend::ssl_request(&mut request);
    socket.write_all(&request).await?;
    match socket.read_u8().await? {
        b'S' => Ok(true),
        b'N' => Ok(false),
        tag => Err(PostgresError::unexpected(tag)),
    }
}

impl Login<'_> {
    async fn start(&mut self, application_name: &str) -> Result<(), PostgresError> {
        let url = self.url;
        let parameters = [
            ("user", url.user()),
            ("database", url.database()),
            ("replication", "database"),
            (
                "application_name",
                if url.application_name.is_empty() { application_name } else { &url.application_name },
            ),
            ("options", &url.options),
            // PgBouncer rejects it, also in the versions that pass replication on.
            ("row_security", "off"),
        ];
        let given = parameters.into_iter().filter(|(_, value)| !value.is_empty());
        frontend::startup_message(given, &mut self.connection.output)?;
        self.authenticate().await?;
        loop {
            match self.connection.receive().await? {
                (b'K', _) => (),
                (b'Z', _) => return Ok(()),
                (tag, body) => return Err(failure(tag, &body)),
            }
        }
    }

    async fn authenticate(&mut self) -> Result<(), PostgresError> {
        let (code, data) = self.exchange().await?;
        let answer = match code {
            SASL => return self.run_scram(&data).await,
            _ if self.url.binding == Binding::Require => return Err(unbound()),
            ACCEPTED => return Ok(()),
            CLEAR_TEXT => self.password()?.to_owned(),
            MD5 => {
                let salt = data.try_into().map_err(|_| PostgresError::protocol("a salt has the wrong length"))?;
                md5_hash(self.url.user().as_bytes(), self.password()?.as_bytes(), salt)
            }
            _ => return Err(unknown_method()),
        };
        frontend::password_message(answer.as_bytes(), &mut self.connection.output)?;
        match self.expect(ACCEPTED).await {
            // This server has seen the answer, and could repeat it.
            Err(PostgresError::Server(error)) => Err(PostgresError::Server(ServerError {
                message: error.message.replace(&answer, "***"),
                detail: error.detail.replace(&answer, "***"),
                ..error
            })),
            result => result.map(drop),
        }
    }

    async fn run_scram(&mut self, mechanisms: &[u8]) -> Result<(), PostgresError> {
        let offered: Vec<_> = mechanisms.split(|byte| *byte == 0).collect();
        let hash = if self.url.binding == Binding::Disable { None } else { self.binding_hash.take() };
        let (mechanism, binding) = match hash {
            Some(hash) if offered.contains(&SCRAM_SHA_256_PLUS.as_bytes()) => {
                (SCRAM_SHA_256_PLUS, ChannelBinding::tls_server_end_point(hash))
            }
            _ if self.url.binding == Binding::Require => return Err(unbound()),
            _ if !offered.contains(&SCRAM_SHA_256.as_bytes()) => return Err(unknown_method()),
            // This tells the server that its offer of a binding has not arrived.
            Some(_) => (SCRAM_SHA_256, ChannelBinding::unrequested()),
            None => (SCRAM_SHA_256, ChannelBinding::unsupported()),
        };
        let mut scram = ScramSha256::new(self.password()?.as_bytes(), binding);
        frontend::sasl_initial_response(mechanism, scram.message(), &mut self.connection.output)?;
        let challenge = self.expect(SASL_CONTINUE).await?;
        let mut scram = run_blocking(move || scram.update(&challenge).map(|()| scram))
            .await
            .map_err(|cause| PostgresError::Login(format!("cannot log in with SCRAM: {cause}; {SCRAM_REMEDY}")))?;
        frontend::sasl_response(scram.message(), &mut self.connection.output)?;
        scram.finish(&self.expect(SASL_FINAL).await?).map_err(|_| {
            PostgresError::Login("the server cannot prove that it knows the password; check the host".to_owned())
        })?;
        self.expect(ACCEPTED).await.map(drop)
    }

    /// Sends the output. Returns the code and the data of the server's next request.
    async fn exchange(&mut self) -> Result<(u32, Vec<u8>), PostgresError> {
        self.connection.flush().await?;
        let (tag, body) = self.connection.receive().await?;
        match (tag, body.split_first_chunk()) {
            (b'R', Some((code, data))) => Ok((u32::from_be_bytes(*code), data.to_vec())),
            _ => Err(failure(tag, &body)),
        }
    }

    async fn expect(&mut self, expected: u32) -> Result<Vec<u8>, PostgresError> {
        let (code, data) = self.exchange().await?;
        if code == expected {
            Ok(data)
        } else {
            Err(PostgresError::protocol("the server skipped a step of the authentication"))
        }
    }

    fn password(&self) -> Result<&str, PostgresError> {
        self.url.password().ok_or_else(|| {
            PostgresError::Login(format!(
                "the server needs a password for the user {}; put it into the URL, as in \
                 postgres://USER:PASSWORD@HOST/DATABASE",
                self.url.user()
            ))
        })
    }
}

/// Adds the remedy to an error of the login. The server's text can be in any language, but the names of settings stay.
fn explain(error: PostgresError, url: &DatabaseUrl) -> PostgresError {
    let PostgresError::Server(cause) = &error else { return error };
    let text = cause.to_string();
    let user = escape_identifier(url.user());
    let database = escape_identifier(url.database());
    let finding = match cause.code.as_str() {
        "08P01" if text.contains("unsupported startup parameter") => return PostgresError::Pooler,
        "28P01" => return PostgresError::Login(format!("{text}; check the user and the password in the URL")),
        "28000" if text.contains("pg_hba.conf") => {
            return PostgresError::Login(format!(
                "{text}; check sslmode, or put this line first in pg_hba.conf and reload PostgreSQL: host {database} \
                 {user} BROKER_ADDRESS/32 scram-sha-256"
            ));
        }
        "28000" | "3D000" => {
            return PostgresError::Login(format!("{text}; check the user and the database in the URL"));
        }
        "42501" if text.contains("CONNECT") => {
            Finding::refusal(text).mended_by(format!("GRANT CONNECT ON DATABASE {database} TO {user};"))
        }
        "42501" if text.to_lowercase().contains("replication") => Finding::refusal(format!(
            "the role {user} may not replicate (on Amazon RDS, grant it the role rds_replication instead)"
        ))
        .mended_by(format!("ALTER ROLE {user} REPLICATION;")),
        "53300" if text.contains("max_wal_senders") => {
            let current = text.split(|char: char| !char.is_ascii_digit()).find_map(|digits| digits.parse::<u16>().ok());
            let raise = format!("ALTER SYSTEM SET max_wal_senders = {};", u32::from(current.unwrap_or(10)) + 10);
            // With the level `minimal`, a server with senders does not start.
            let level = if current == Some(0) { "ALTER SYSTEM SET wal_level = logical;\n" } else { "" };
            Finding::refusal(format!("{text}; a change needs a restart of PostgreSQL"))
                .mended_by(format!("{level}{raise}"))
        }
        _ => return error,
    };
    PostgresError::Unfit(finding)
}

fn unreachable(url: &DatabaseUrl, cause: &str) -> PostgresError {
    PostgresError::Unreachable(format!("cannot connect to {}: {cause}", url.server()))
}

fn unbound() -> PostgresError {
    PostgresError::Login(
        "the URL has channel_binding=require, but the server does not offer it; that needs scram-sha-256 in \
         pg_hba.conf, and a certificate with a signature of RSA or ECDSA"
            .to_owned(),
    )
}

fn unknown_method() -> PostgresError {
    PostgresError::Login(
        "the server asks for an authentication method that is not supported; use scram-sha-256 for this user in pg_hba.conf"
            .to_owned(),
    )
}
