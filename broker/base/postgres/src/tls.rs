//! The handshake of TLS, and which servers it trusts. Not here: whether a connection uses TLS (`login`).
//!
//! The manual of PostgreSQL shows how to make certificates that `psql` accepts and webpki does not: those of version 1,
//! those that are their own authority, and those with only a common name. They are accepted here too.

use std::sync::{Arc, LazyLock};

use levada_model::Timestamp;
use levada_threads::run_blocking;
use levada_tls::HandshakeError;
use rustls::client::danger::{HandshakeSignatureValid, ServerCertVerified, ServerCertVerifier};
use rustls::client::{verify_server_cert_signed_by_trust_anchor, verify_server_name};
use rustls::crypto::{WebPkiSupportedAlgorithms, aws_lc_rs, verify_tls13_signature_with_raw_key};
use rustls::pki_types::pem::PemObject;
use rustls::pki_types::{
    CertificateDer, ServerName, SignatureVerificationAlgorithm, SubjectPublicKeyInfoDer, UnixTime,
};
use rustls::server::ParsedCertificate;
use rustls::{CertificateError, ClientConfig, DigitallySignedStruct, Error, RootCertStore, SignatureScheme};
use tokio::net::TcpStream;
use tokio_rustls::TlsConnector;
use tokio_rustls::client::TlsStream;

use crate::url::SslMode;
use crate::{Certificate, DatabaseUrl, PostgresError};

static SYSTEM_ROOTS: LazyLock<Arc<RootCertStore>> = LazyLock::new(|| {
    let mut roots = RootCertStore::empty();
    roots.add_parsable_certificates(rustls_native_certs::load_native_certs().certs);
    Arc::new(roots)
});

/// Checks that a text has certificates, as [`ConnectOptions::ca`](crate::ConnectOptions::ca) needs them.
///
/// # Errors
/// If it has none, a damaged one, or a private key.
pub fn check_ca(pem: &str) -> Result<(), PostgresError> {
    read_ca(pem).map(drop)
}

/// What a connection checks of the server's certificate.
#[derive(Debug)]
pub(crate) struct Verifier {
    /// The trusted authorities; `None` means that any certificate is accepted.
    roots: Option<Arc<RootCertStore>>,
    /// The certificates of the mirror's `ca`.
    own_roots: Vec<CertificateDer<'static>>,
    checks_name: bool,
    algorithms: WebPkiSupportedAlgorithms,
}

impl Verifier {
    pub(crate) async fn new(mode: SslMode, ca: Option<&str>) -> Result<Arc<Self>, PostgresError> {
        let (roots, own_roots) = match ca {
            Some(pem) => read_ca(pem).map(|(roots, certificates)| (Some(Arc::new(roots)), certificates))?,
            None if mode >= SslMode::VerifyCa => (Some(run_blocking(|| Arc::clone(&SYSTEM_ROOTS)).await), Vec::new()),
            None => (None, Vec::new()),
        };
        // A public authority signs for anybody, so its signature alone proves nothing.
        let checks_name = mode == SslMode::VerifyFull || ca.is_none();
        let algorithms = aws_lc_rs::default_provider().signature_verification_algorithms;
        Ok(Arc::new(Self { roots, own_roots, checks_name, algorithms }))
    }

    pub(crate) fn checks_chain(&self) -> bool {
        self.roots.is_some()
    }

    pub(crate) async fn shake_hands(
        self: Arc<Self>,
        socket: TcpStream,
        url: &DatabaseUrl,
    ) -> Result<TlsStream<TcpStream>, PostgresError> {
        let name = ServerName::try_from(url.host().to_owned())
            .map_err(|_| PostgresError::Tls(format!("TLS does not allow {} as the name of a host", url.host())))?;
        let mut config = ClientConfig::builder_with_provider(Arc::new(aws_lc_rs::default_provider()))
            .with_safe_default_protocol_versions()
            .expect("the provider has them")
            .dangerous()
            .with_custom_certificate_verifier(self)
            .with_no_client_auth();
        config.alpn_protocols = vec![b"postgresql".to_vec()];
        TlsConnector::from(Arc::new(config)).connect(name, socket).await.map_err(|error| {
            match HandshakeError::find(&error) {
                None | Some(HandshakeError::PlainServer) => error.into(),
                Some(cause) => PostgresError::Tls(format!(
                    "no secure connection to {}: {cause}; {}",
                    url.server(),
                    cause.remedy("the mirror's ca", "the URL, or sslmode=verify-ca with the mirror's ca")
                )),
            }
        })
    }

    /// The check of a certificate that webpki cannot check. One of the mirror's own authorities must have signed it
    /// directly.
    fn check_directly(&self, certificate: &Certificate<'_>, now: UnixTime) -> Result<(), Error> {
        let algorithm_id = certificate.algorithm.concat();
        let mut roots = self.own_roots.iter().filter_map(|root| Certificate::parse(root));
        let is_signed = roots.any(|root| {
            let algorithms = self.algorithms.all.iter().copied();
            let fitting = algorithms.filter(|algorithm| *algorithm.signature_alg_id() == *algorithm_id);
            root.subject == certificate.issuer && has_signed(&root, fitting, certificate.signed, &certificate.signature)
        });
        if !is_signed {
            return Err(CertificateError::UnknownIssuer.into());
        }
        let iso = Timestamp(now.as_secs().cast_signed() * 1000).to_iso();
        let digits: Vec<_> = iso.bytes().filter(u8::is_ascii_digit).take(14).collect();
        if certificate.is_valid_at(&digits) { Ok(()) } else { Err(CertificateError::Expired.into()) }
    }
}

impl ServerCertVerifier for Verifier {
    fn verify_server_cert(
        &self,
        der: &CertificateDer<'_>,
        intermediates: &[CertificateDer<'_>],
        name: &ServerName<'_>,
        _ocsp: &[u8],
        now: UnixTime,
    ) -> Result<ServerCertVerified, Error> {
        let Some(roots) = &self.roots else { return Ok(ServerCertVerified::assertion()) };
        let certificate = parse(der)?;
        let chain = ParsedCertificate::try_from(der).and_then(|parsed| {
            verify_server_cert_signed_by_trust_anchor(&parsed, roots, intermediates, now, self.algorithms.all)
        });
        match chain {
            Err(error) if is_beyond_webpki(&error) => self.check_directly(&certificate, now)?,
            result => result?,
        }
        if self.checks_name {
            let result = ParsedCertificate::try_from(der).and_then(|parsed| verify_server_name(&parsed, name));
            match (result, certificate.common_name(matches!(name, ServerName::IpAddress(_)))) {
                (Err(_), Some(common_name)) if !self.own_roots.is_empty() => check_common_name(&common_name, name)?,
                (result, _) => result?,
            }
        }
        Ok(ServerCertVerified::assertion())
    }

    fn verify_tls12_signature(
        &self,
        message: &[u8],
        der: &CertificateDer<'_>,
        signed: &DigitallySignedStruct,
    ) -> Result<HandshakeSignatureValid, Error> {
        let schemes = self.algorithms.mapping.iter().filter(|(scheme, _)| *scheme == signed.scheme);
        let algorithms = schemes.flat_map(|(_, algorithms)| algorithms.iter().copied());
        if has_signed(&parse(der)?, algorithms, message, signed.signature()) {
            Ok(HandshakeSignatureValid::assertion())
        } else {
            Err(CertificateError::BadSignature.into())
        }
    }

    fn verify_tls13_signature(
        &self,
        message: &[u8],
        der: &CertificateDer<'_>,
        signed: &DigitallySignedStruct,
    ) -> Result<HandshakeSignatureValid, Error> {
        verify_tls13_signature_with_raw_key(message, &parse(der)?.key.into(), signed, &self.algorithms)
    }

    fn supported_verify_schemes(&self) -> Vec<SignatureScheme> {
        self.algorithms.supported_schemes()
    }
}

fn read_ca(pem: &str) -> Result<(RootCertStore, Vec<CertificateDer<'static>>), PostgresError> {
    // Unlike the password, the ca is shown and exported.
    if pem.contains("PRIVATE KEY-----") {
        return Err(PostgresError::Tls("invalid ca: it has a private key; give only the certificates".to_owned()));
    }
    let certificates: Vec<_> =
        CertificateDer::pem_slice_iter(pem.as_bytes()).collect::<Result<_, _>>().unwrap_or_default();
    let mut roots = RootCertStore::empty();
    match roots.add_parsable_certificates(certificates.iter().cloned()) {
        (1.., 0) => Ok((roots, certificates)),
        _ => Err(PostgresError::Tls(
            "invalid ca: expected the text of certificates in PEM, each from -----BEGIN CERTIFICATE-----".to_owned(),
        )),
    }
}

fn parse<'a>(der: &'a CertificateDer<'_>) -> Result<Certificate<'a>, Error> {
    Certificate::parse(der).ok_or(CertificateError::BadEncoding.into())
}

fn is_beyond_webpki(error: &Error) -> bool {
    let Error::InvalidCertificate(CertificateError::Other(other)) = error else { return false };
    matches!(other.0.downcast_ref(), Some(webpki::Error::CaUsedAsEndEntity | webpki::Error::UnsupportedCertVersion))
}

fn has_signed(
    signer: &Certificate<'_>,
    mut algorithms: impl Iterator<Item = &'static dyn SignatureVerificationAlgorithm>,
    message: &[u8],
    signature: &[u8],
) -> bool {
    let key = SubjectPublicKeyInfoDer::from(signer.key);
    webpki::RawPublicKeyEntity::try_from(&key)
        .is_ok_and(|key| algorithms.any(|algorithm| key.verify_signature(algorithm, message, signature).is_ok()))
}

/// A `*` stands for the first label of a name.
fn check_common_name(common_name: &str, name: &ServerName<'_>) -> Result<(), Error> {
    let host = name.to_str();
    let fits = match (common_name.strip_prefix("*."), name) {
        (Some(domain), ServerName::DnsName(_)) => {
            host.split_once('.').is_some_and(|(_, rest)| rest.eq_ignore_ascii_case(domain))
        }
        _ => common_name.eq_ignore_ascii_case(&host),
    };
    if fits {
        return Ok(());
    }
    let presented = vec![common_name.to_owned()];
    Err(CertificateError::NotValidForNameContext { expected: name.to_owned(), presented }.into())
}
