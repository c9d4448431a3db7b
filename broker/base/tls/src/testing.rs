//! A test certificate authority in a folder, the certificates that it signs, and a client that trusts it.

use std::io;
use std::net::SocketAddr;
use std::path::{Path, PathBuf};
use std::sync::Arc;

use levada_model::{Clock, SystemClock, Timestamp};
use rcgen::{KeyPair, SanType};
use rustls::sign::{CertifiedKey, SingleCertAndKey};
use rustls::{ClientConfig, RootCertStore};
use tokio::net::TcpStream;
use tokio_rustls::TlsConnector;

use crate::authority::{AUTHORITY_FILE, Authority, params};
use crate::files::{PemFile, write_private_file};
use crate::{Acceptor, CertificateSource, Stream, provider};

/// What `openssl x509 -req` of OpenSSL 3.0 makes without extensions.
const VERSION_1: &str = "-----BEGIN CERTIFICATE-----
MIHcMIGPAhQpNWQlmzOD7EU6M5isgoWCKuCDejAFBgMrZXAwETEPMA0GA1UEAwwG
c2Vuc29yMB4XDTI2MTIyOTAxNDIwM1oXDTI2MTIzMDAxNDIwM1owETEPMA0GA1UE
AwwGc2Vuc29yMCowBQYDK2VwAyEA0v+muedbSoj6vOT7N7QebTjGPEzVdRN3gcHC
N1FVu3EwBQYDK2VwA0EAeJXYltvI1usk7KQnuDsv/Ef5npOQWOIKu74u/sWMuKNw
y9xaJm2A7EyQddUBbWam+/eN0hq6IhoohX1HsgyvDw==
-----END CERTIFICATE-----
";

/// An authority that signs for servers and clients.
pub struct TestAuthority {
    folder: PathBuf,
    authority: Authority,
}

impl TestAuthority {
    /// The authority in a folder; created if it is not there.
    pub fn open(folder: &Path) -> Self {
        Self {
            folder: folder.to_owned(),
            authority: Authority::open(folder, SystemClock.now()).expect("the folder takes it"),
        }
    }

    /// The file of its own certificate.
    pub fn file(&self) -> PathBuf {
        self.folder.join(AUTHORITY_FILE)
    }

    /// Writes a certificate and its key into one file. It has these host names, addresses and URIs, and is valid for a
    /// day.
    pub fn issue(&self, file: &str, names: &[&str]) -> PathBuf {
        self.issue_at(file, names, SystemClock.now())
    }

    /// Like [`issue`](Self::issue), but issues the certificate at the time `now`.
    pub fn issue_at(&self, file: &str, names: &[&str], now: Timestamp) -> PathBuf {
        let mut params = params("test", now, 1);
        let key = KeyPair::generate().expect("a key");
        params.subject_alt_names = names.iter().map(|name| alternative_name(name)).collect();
        let certificate = params.signed_by(&key, &self.authority.0).expect("it is signed");
        let path = self.folder.join(file);
        write_private_file(&path, (certificate.pem() + &key.serialize_pem()).as_bytes()).expect("the folder takes it");
        path
    }

    /// Writes a certificate of version 1, and a key. The other end rejects the version before it checks anything else.
    pub fn issue_version_1(&self, file: &str) -> PathBuf {
        let path = self.folder.join(file);
        let key = KeyPair::generate().expect("a key").serialize_pem();
        write_private_file(&path, [VERSION_1, &key].concat().as_bytes()).expect("the folder takes it");
        path
    }

    /// A server for 127.0.0.1 that accepts the clients of this authority.
    pub fn acceptor(&self) -> Acceptor {
        let source = CertificateSource::SelfSigned { folder: self.folder.clone(), names: vec!["127.0.0.1".to_owned()] };
        Acceptor::new(source, Some(self.file()), SystemClock.now()).expect("the files are valid")
    }

    /// Connects to a server of this authority, with the certificate in a file of [`issue`](Self::issue) or without one.
    ///
    /// # Errors
    /// When the handshake fails. A server rejects a certificate only after it, with the first read.
    pub async fn connect(&self, address: SocketAddr, certificate: Option<&Path>) -> io::Result<Stream> {
        let mut roots = RootCertStore::empty();
        roots.add_parsable_certificates(
            PemFile::read(&self.file()).and_then(|file| file.certificates()).expect("valid"),
        );
        let builder = ClientConfig::builder_with_provider(provider()).with_safe_default_protocol_versions();
        let builder = builder.expect("the provider has them").with_root_certificates(roots);
        let config = match certificate.map(|path| PemFile::read(path).expect("it exists")) {
            Some(file) => {
                let chain = file.certificates().expect("valid");
                let key = file.key().expect("valid");
                // Unchecked, so that it also sends a certificate that rustls cannot read.
                let key = CertifiedKey::new(chain, provider().key_provider.load_private_key(key).expect("a key"));
                builder.with_client_cert_resolver(Arc::new(SingleCertAndKey::from(key)))
            }
            None => builder.with_no_client_auth(),
        };
        let stream =
            TlsConnector::from(Arc::new(config)).connect(address.ip().into(), TcpStream::connect(address).await?);
        Ok(Stream::Tls(Box::new(stream.await?.into())))
    }
}

fn alternative_name(name: &str) -> SanType {
    match name.parse() {
        Ok(address) => SanType::IpAddress(address),
        Err(_) if name.contains("://") => SanType::URI(name.try_into().expect("ASCII")),
        Err(_) => SanType::DnsName(name.try_into().expect("ASCII")),
    }
}
