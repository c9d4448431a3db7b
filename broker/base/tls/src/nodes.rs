//! TLS between nodes, with raw public keys (RFC 7250). The handshake proves that each end owns its key, and accepts
//! every key.
//!
//! Whether a key belongs to a node is checked after it: by the caller before it sends anything, and by the receiver for
//! each call. So the removal of a node also ends its open connections.

use std::net::Ipv4Addr;
use std::path::PathBuf;
use std::pin::Pin;
use std::sync::Arc;
use std::{fmt, io};

use levada_access::{Fingerprint, JoinSecrets, NodeKeys};
use parking_lot::Mutex;
use rcgen::PublicKeyData;
use rustls::client::danger::{HandshakeSignatureValid, ServerCertVerified, ServerCertVerifier};
use rustls::client::{AlwaysResolvesClientRawPublicKeys, Resumption};
use rustls::crypto::aws_lc_rs::kx_group;
use rustls::crypto::{CryptoProvider, verify_tls13_signature_with_raw_key};
use rustls::pki_types::{CertificateDer, ServerName, SubjectPublicKeyInfoDer, UnixTime};
use rustls::server::AlwaysResolvesServerRawPublicKeys;
use rustls::server::danger::{ClientCertVerified, ClientCertVerifier};
use rustls::sign::CertifiedKey;
use rustls::version::TLS13;
use rustls::{ClientConfig, DigitallySignedStruct, DistinguishedName, Error, ServerConfig, SignatureScheme};
use tokio::net::TcpStream;
use tokio_rustls::TlsConnector;

use crate::files::{TlsError, read_or_create_key};
use crate::stream::PEER_PROTOCOL;
use crate::{HandshakeError, Stream, provider};

/// A handshake in progress.
type Handshake = Pin<Box<dyn Future<Output = io::Result<Stream>> + Send>>;

/// The key of this node, and those of the others.
pub struct NodeTls {
    path: PathBuf,
    own: Mutex<Option<Arc<OwnKey>>>,
    known: Mutex<Arc<NodeKeys>>,
    join_secrets: Mutex<Option<JoinSecrets>>,
}

struct OwnKey {
    fingerprint: Fingerprint,
    server: Arc<ServerConfig>,
    client: Arc<ClientConfig>,
}

/// Accepts every key, and checks the signature of the handshake with it.
#[derive(Debug)]
struct AnyKey(Arc<CryptoProvider>);

impl NodeTls {
    /// Reads the node's key if the file exists. Most nodes never need one. Blocks.
    ///
    /// # Errors
    /// When the file cannot be used.
    pub fn open(path: PathBuf) -> Result<Self, TlsError> {
        let tls = Self { path, own: Mutex::default(), known: Mutex::default(), join_secrets: Mutex::default() };
        if tls.path.exists() {
            tls.own_key()?;
        }
        Ok(tls)
    }

    /// The key of this node. The first call creates it, and blocks.
    ///
    /// # Errors
    /// When the file cannot be written.
    pub fn own_key(&self) -> Result<Fingerprint, TlsError> {
        let mut own = self.own.lock();
        let key = match own.take() {
            Some(key) => key,
            None => Arc::new(
                OwnKey::new(read_or_create_key(&self.path)?).map_err(|error| TlsError::new(&self.path, error))?,
            ),
        };
        Ok(own.insert(key).fingerprint.clone())
    }

    /// The newest list of keys that this node has seen.
    pub fn keys(&self) -> Arc<NodeKeys> {
        self.known.lock().clone()
    }

    /// Uses a list from now on, if it is newer.
    pub fn offer_keys(&self, keys: &Arc<NodeKeys>) {
        let mut known = self.known.lock();
        if keys.version > known.version {
            *known = keys.clone();
        }
    }

    /// Returns the join secrets, or `None` if the node has no file of them.
    pub fn join_secrets(&self) -> Option<JoinSecrets> {
        self.join_secrets.lock().clone()
    }

    /// Uses these join secrets from now on.
    pub fn set_join_secrets(&self, secrets: JoinSecrets) {
        *self.join_secrets.lock() = Some(secrets);
    }

    /// Runs the handshake of a caller. Its [key](Stream::node_key) may be any.
    pub fn accept(self: Arc<Self>, stream: TcpStream) -> Handshake {
        Box::pin(async move { Stream::accept(stream, self.loaded()?.server.clone()).await })
    }

    /// Runs the handshake with another node. It fails if that has no known key.
    pub fn connect(self: Arc<Self>, stream: TcpStream) -> Handshake {
        Box::pin(async move {
            let stream = self.clone().connect_any(stream).await?;
            match stream.node_key().filter(|key| self.keys().contains(key)) {
                Some(_) => Ok(stream),
                None => Err(io::Error::other("the key of the other end is not that of a node of this cluster")),
            }
        })
    }

    /// Runs the handshake with any node. The caller must make it prove a join secret.
    pub fn connect_any(self: Arc<Self>, stream: TcpStream) -> Handshake {
        Box::pin(async move {
            // An address as the name sends none.
            let handshake =
                TlsConnector::from(self.loaded()?.client.clone()).connect(Ipv4Addr::UNSPECIFIED.into(), stream);
            Ok(Stream::Tls(Box::new(handshake.await.map_err(no_node)?.into())))
        })
    }

    fn loaded(&self) -> io::Result<Arc<OwnKey>> {
        let missing = || format!("this node has no key {}; give it a new invitation", self.path.display());
        self.own.lock().clone().ok_or_else(|| io::Error::other(missing()))
    }
}

impl fmt::Debug for NodeTls {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_tuple("NodeTls").field(&self.path).finish()
    }
}

impl OwnKey {
    fn new(key: rcgen::KeyPair) -> Result<Self, Error> {
        // With this one group the `ClientHello` fits into one packet, in which the listener recognises a node.
        let provider =
            Arc::new(CryptoProvider { kx_groups: vec![kx_group::X25519], ..CryptoProvider::clone(&provider()) });
        let public = key.subject_public_key_info();
        let fingerprint = Fingerprint::of(&public);
        let key = Arc::new(CertifiedKey::new(vec![public.into()], provider.key_provider.load_private_key(key.into())?));
        let verifier = Arc::new(AnyKey(provider.clone()));
        let mut server = ServerConfig::builder_with_provider(provider.clone())
            .with_protocol_versions(&[&TLS13])?
            .with_client_cert_verifier(verifier.clone())
            .with_cert_resolver(Arc::new(AlwaysResolvesServerRawPublicKeys::new(key.clone())));
        let mut client = ClientConfig::builder_with_provider(provider)
            .with_protocol_versions(&[&TLS13])?
            .dangerous()
            .with_custom_certificate_verifier(verifier)
            .with_client_cert_resolver(Arc::new(AlwaysResolvesClientRawPublicKeys::new(key)));
        (server.alpn_protocols, client.alpn_protocols) = (vec![PEER_PROTOCOL.to_vec()], vec![PEER_PROTOCOL.to_vec()]);
        (server.send_tls13_tickets, client.resumption) = (0, Resumption::disabled());
        Ok(Self { fingerprint, server: Arc::new(server), client: Arc::new(client) })
    }
}

fn no_node(error: io::Error) -> io::Error {
    let cause = HandshakeError::find(&error).map_or_else(|| error.to_string(), |cause| cause.to_string());
    io::Error::other(format!("no node answers there with TLS ({cause})"))
}

/// The methods that the verifiers of both ends have.
macro_rules! verify_signatures {
    () => {
        fn verify_tls12_signature(
            &self,
            _: &[u8],
            _: &CertificateDer<'_>,
            _: &DigitallySignedStruct,
        ) -> Result<HandshakeSignatureValid, Error> {
            Err(Error::General("nodes use TLS 1.3".to_owned()))
        }

        fn verify_tls13_signature(
            &self,
            message: &[u8],
            key: &CertificateDer<'_>,
            signature: &DigitallySignedStruct,
        ) -> Result<HandshakeSignatureValid, Error> {
            let key = SubjectPublicKeyInfoDer::from(key.as_ref());
            verify_tls13_signature_with_raw_key(message, &key, signature, &self.0.signature_verification_algorithms)
        }

        fn supported_verify_schemes(&self) -> Vec<SignatureScheme> {
            self.0.signature_verification_algorithms.supported_schemes()
        }

        fn requires_raw_public_keys(&self) -> bool {
            true
        }
    };
}

impl ServerCertVerifier for AnyKey {
    fn verify_server_cert(
        &self,
        _: &CertificateDer<'_>,
        _: &[CertificateDer<'_>],
        _: &ServerName<'_>,
        _: &[u8],
        _: UnixTime,
    ) -> Result<ServerCertVerified, Error> {
        Ok(ServerCertVerified::assertion())
    }

    verify_signatures!();
}

impl ClientCertVerifier for AnyKey {
    fn root_hint_subjects(&self) -> &[DistinguishedName] {
        &[]
    }

    fn verify_client_cert(
        &self,
        _: &CertificateDer<'_>,
        _: &[CertificateDer<'_>],
        _: UnixTime,
    ) -> Result<ClientCertVerified, Error> {
        Ok(ClientCertVerified::assertion())
    }

    verify_signatures!();
}
