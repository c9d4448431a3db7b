//! TLS for clients: the server's certificate, the authorities of client certificates, and their reload.

use std::path::PathBuf;
use std::sync::Arc;
use std::{fmt, io};

use levada_model::Timestamp;
use parking_lot::Mutex;
use rustls::pki_types::{CertificateDer, PrivateKeyDer};
use rustls::server::WebPkiClientVerifier;
use rustls::server::danger::ClientCertVerifier;
use rustls::{Error, RootCertStore, ServerConfig};
use tokio::net::TcpStream;

use crate::authority::{Authority, DAY};
use crate::certificate::expiry;
use crate::files::{PemFile, TlsError};
use crate::{HandshakeError, Stream, provider};

/// The number of days before its expiry at which a self-signed certificate is replaced.
const RENEWAL_DAYS: i64 = 30;

/// Where the server's certificate comes from.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum CertificateSource {
    /// Two files in PEM, which may be the same.
    Files {
        /// The server's certificate, followed by those of its intermediate authorities.
        chain: PathBuf,
        key: PathBuf,
    },
    /// The broker's own authority.
    SelfSigned {
        /// The folder of the authority.
        folder: PathBuf,
        /// The host names and IP addresses of the server.
        names: Vec<String>,
    },
}

/// Accepts the TLS of clients; cheap to clone.
#[derive(Clone)]
pub struct Acceptor(Arc<Shared>);

struct Shared {
    source: CertificateSource,
    client_authorities: Option<PathBuf>,
    loaded: Mutex<Option<Arc<Loaded>>>,
}

struct Loaded {
    /// The loaded files. They are compared by content, because tools replace files through links and keep their times.
    files: Vec<PemFile>,
    config: Arc<ServerConfig>,
    expires: Timestamp,
}

impl Acceptor {
    /// Reads the files. With `client_authorities`, a client may send a certificate that one of these has signed.
    /// Blocks.
    ///
    /// # Errors
    /// When a file cannot be used.
    pub fn new(
        source: CertificateSource,
        client_authorities: Option<PathBuf>,
        now: Timestamp,
    ) -> Result<Self, TlsError> {
        let acceptor = Self(Arc::new(Shared { source, client_authorities, loaded: Mutex::default() }));
        acceptor.reload(now)?;
        Ok(acceptor)
    }

    /// Reads the files again, and returns whether new connections get something new. Open connections continue. Blocks.
    ///
    /// # Errors
    /// When a file cannot be used. Then nothing changes.
    pub fn reload(&self, now: Timestamp) -> Result<bool, TlsError> {
        let Shared { source, client_authorities, loaded } = &*self.0;
        let (own_paths, renewal_ms) = match source {
            CertificateSource::Files { chain, key } => (vec![chain, key], None),
            CertificateSource::SelfSigned { .. } => {
                (Vec::new(), Some(RENEWAL_DAYS * DAY.as_secs().cast_signed() * 1000))
            }
        };
        let files = own_paths.into_iter().chain(client_authorities).map(|path| PemFile::read(path));
        let files = files.collect::<Result<Vec<_>, _>>()?;
        let old = loaded.lock().clone();
        if old.as_ref().is_some_and(|old| old.files == files && renewal_ms.is_none_or(|ms| now.0 + ms < old.expires.0))
        {
            return Ok(false);
        }
        let clients = match files.last() {
            Some(file) if client_authorities.is_some() => client_verifier(file)?,
            _ => WebPkiClientVerifier::no_client_auth(),
        };
        let (config, expires) = match source {
            CertificateSource::Files { .. } => from_files(&files[0], &files[1], clients, now)?,
            CertificateSource::SelfSigned { folder, names } => {
                let issued = Authority::open(folder, now)?.issue(names, now);
                let (certificate, key) = issued.map_err(|error| TlsError::new(folder, error))?;
                let expires = expiry(&certificate).expect("the authority makes valid certificates");
                (config(vec![certificate], key, clients).map_err(|error| TlsError::new(folder, error))?, expires)
            }
        };
        *loaded.lock() = Some(Arc::new(Loaded { files, config: Arc::new(config), expires }));
        Ok(true)
    }

    /// When the certificate in use ends.
    pub fn expires(&self) -> Timestamp {
        self.loaded().expires
    }

    /// Runs the handshake. It has no time-out.
    ///
    /// # Errors
    /// When the handshake fails, with the cause and the remedy. If the client's certificate is rejected, its kind is
    /// [`PermissionDenied`](io::ErrorKind::PermissionDenied). Any other failure of TLS itself, unlike a closed
    /// connection, has [`InvalidData`](io::ErrorKind::InvalidData).
    pub fn accept(&self, stream: TcpStream) -> impl Future<Output = io::Result<Stream>> + Send + use<> {
        let handshake = Stream::accept(stream, self.loaded().config.clone());
        async { handshake.await.map_err(explain) }
    }

    fn loaded(&self) -> Arc<Loaded> {
        self.0.loaded.lock().clone().expect("it was loaded when it was created")
    }
}

impl fmt::Debug for Acceptor {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_tuple("Acceptor").field(&self.0.source).finish()
    }
}

fn explain(error: io::Error) -> io::Error {
    match HandshakeError::find(&error) {
        None => error,
        Some(HandshakeError::PlainServer) => io::Error::other("it has closed the connection, or does not speak TLS"),
        Some(cause) => {
            let kind =
                if cause.is_of_certificate() { io::ErrorKind::PermissionDenied } else { io::ErrorKind::InvalidData };
            io::Error::new(kind, format!("{cause}; {}", cause.remedy("--tls-client-ca", "its settings")))
        }
    }
}

fn from_files(
    chain_file: &PemFile,
    key_file: &PemFile,
    clients: Arc<dyn ClientCertVerifier>,
    now: Timestamp,
) -> Result<(ServerConfig, Timestamp), TlsError> {
    let chain = chain_file.certificates()?;
    let key = key_file.key()?;
    let expires = expiry(&chain[0]).ok_or_else(|| {
        chain_file.error(
            "its first certificate is damaged, or has version 1; expected version 3 with a subject alternative name",
        )
    })?;
    if expires <= now {
        let days = (now.0 - expires.0).unsigned_abs() / 1000 / DAY.as_secs();
        return Err(chain_file.error(format!("the certificate has expired {days} days ago; renew it")));
    }
    let config = config(chain, key, clients).map_err(|error| match error {
        Error::InconsistentKeys(_) => key_file.error(format!(
            "the key does not belong to the first certificate in {}; the server's own must come first",
            chain_file.path.display()
        )),
        _ => key_file.error("expected a key for ECDSA, Ed25519, or RSA with 2048 bits or more"),
    })?;
    Ok((config, expires))
}

fn config(
    chain: Vec<CertificateDer<'static>>,
    key: PrivateKeyDer<'static>,
    clients: Arc<dyn ClientCertVerifier>,
) -> Result<ServerConfig, Error> {
    let builder = ServerConfig::builder_with_provider(provider()).with_safe_default_protocol_versions()?;
    builder.with_client_cert_verifier(clients).with_single_cert(chain, key)
}

/// A client without a certificate is accepted: it can still send a token.
fn client_verifier(file: &PemFile) -> Result<Arc<dyn ClientCertVerifier>, TlsError> {
    let mut roots = RootCertStore::empty();
    for certificate in file.certificates()? {
        roots.add(certificate).map_err(|_| file.error("one of its certificates is damaged"))?;
    }
    let builder = WebPkiClientVerifier::builder_with_provider(Arc::new(roots), provider());
    builder.allow_unauthenticated().build().map_err(|error| file.error(error))
}
