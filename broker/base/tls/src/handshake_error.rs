//! Why a handshake has failed, in words, with the remedy. Each client and listener of TLS reports the errors of rustls
//! through this.

use std::{io, iter};

use rustls::{AlertDescription, CertificateError};
use thiserror::Error;

/// The text of tokio-rustls for a connection that closes during the handshake.
const HANDSHAKE_EOF: &str = "tls handshake eof";
/// What is said of a certificate without a more exact cause.
const DAMAGED: &str = "is damaged, or breaks a rule of X.509";

/// Why there is no secure connection. In the texts, "it" is the other end.
#[derive(Clone, Debug, Error, PartialEq, Eq)]
pub enum HandshakeError {
    /// No trusted authority has signed the certificate.
    #[error("its certificate is not signed by a trusted authority")]
    UnknownAuthority,
    /// The server's certificate is for other names.
    #[error("its certificate is for another name (it is for {names})")]
    WrongName {
        /// The names in the certificate.
        names: String,
    },
    /// The certificate has expired, or is not valid yet.
    #[error("its certificate has expired or is not valid yet")]
    Expired,
    /// The certificate belongs to an authority. Such a certificate only signs others.
    #[error("its certificate is that of an authority (CA:TRUE)")]
    AuthorityAsServer,
    /// The certificate has no extensions, as `openssl x509 -req` of OpenSSL 3.0 makes it.
    #[error("its certificate has version 1")]
    OldVersion,
    /// The certificate breaks another rule.
    #[error("its certificate {0}")]
    Unusable(&'static str),
    /// The other end does not accept the certificate of this end, for the reason in its alert.
    #[error("it has rejected the certificate of this end {0}")]
    Rejected(&'static str),
    /// The server needs a client certificate, and has got none.
    #[error("it needs a client certificate")]
    CertificateRequired,
    /// The two ends have no version, cipher or kind of key in common.
    #[error("it has no version of TLS, cipher or kind of key in common with this end")]
    Incompatible,
    /// The server speaks plain HTTP.
    #[error("the server does not use TLS")]
    PlainServer,
    #[error("{0}")]
    Other(String),
}

impl HandshakeError {
    /// The error of TLS among an error and its causes, if there is one.
    pub fn find(error: &(dyn std::error::Error + 'static)) -> Option<Self> {
        iter::successors(Some(error), |error| cause_of(*error)).find_map(|error| match error.downcast_ref() {
            Some(error) => Some(Self::new(error)),
            None => (error.to_string() == HANDSHAKE_EOF).then_some(Self::PlainServer),
        })
    }

    /// What to do. `authorities` is the setting with the trusted authorities, and `address` that with the other end's
    /// address.
    pub fn remedy(&self, authorities: &str, address: &str) -> String {
        let remedy = match self {
            Self::UnknownAuthority => {
                return format!("if you trust it, name the certificate of its authority with {authorities}");
            }
            Self::WrongName { .. } => return format!("use a name from the certificate in {address}"),
            Self::PlainServer => return format!("use http:// instead of https:// in {address}"),
            Self::Expired => "renew that certificate, or correct the clock of this computer",
            Self::AuthorityAsServer => {
                "create it with CA:FALSE; for `openssl req -x509` this is -addext basicConstraints=critical,CA:FALSE"
            }
            Self::OldVersion => {
                "it needs version 3 with one subject alternative name; give `openssl x509 -req` a file for -extfile with \
                 subjectAltName=DNS:NAME"
            }
            Self::Unusable(_) => "let its authority issue another one; `openssl x509 -text` shows a certificate",
            Self::Rejected(_) => {
                "its own error or log says more; check that it trusts the authority of that certificate, and that the \
                 authority's certificate has keyUsage=keyCertSign, which strict clients such as Python require"
            }
            Self::CertificateRequired => {
                "send a client certificate that it trusts, or let it accept clients without one"
            }
            Self::Incompatible => "it needs TLS 1.2 or 1.3, with ECDHE and with AES-GCM or ChaCha20",
            Self::Other(_) => "check the proxies between the two ends, and the log of the other end",
        };
        remedy.to_owned()
    }

    /// Whether this end has rejected the certificate of the other end.
    pub(crate) fn is_of_certificate(&self) -> bool {
        !matches!(
            self,
            Self::Rejected(_) | Self::CertificateRequired | Self::Incompatible | Self::PlainServer | Self::Other(_)
        )
    }

    fn new(error: &rustls::Error) -> Self {
        let other = match error {
            rustls::Error::InvalidCertificate(error) => return Self::of_certificate(error),
            rustls::Error::AlertReceived(alert) => return Self::of_alert(*alert),
            // The response of a plain server is not a message of TLS.
            rustls::Error::InvalidMessage(_) => return Self::PlainServer,
            rustls::Error::PeerIncompatible(_) | rustls::Error::NoApplicationProtocol => return Self::Incompatible,
            rustls::Error::NoCertificatesPresented => "it has sent no certificate",
            rustls::Error::DecryptError => "a message was changed on its way",
            _ => "it does not follow the protocol of TLS",
        };
        Self::Other(other.to_owned())
    }

    fn of_alert(alert: AlertDescription) -> Self {
        use AlertDescription as Alert;
        match alert {
            Alert::AccessDenied => Self::Rejected("as one without access"),
            Alert::BadCertificate | Alert::CertificateUnknown => Self::Rejected("as invalid"),
            Alert::CertificateExpired => Self::Rejected("as expired, or not valid yet"),
            Alert::CertificateRevoked => Self::Rejected("as revoked"),
            Alert::DecryptError => Self::Rejected("for a wrong signature"),
            Alert::UnknownCA => Self::Rejected("for an unknown or invalid authority"),
            Alert::UnsupportedCertificate => Self::Rejected("as an unsupported kind"),
            Alert::CertificateRequired => Self::CertificateRequired,
            Alert::HandshakeFailure | Alert::InsufficientSecurity | Alert::ProtocolVersion => Self::Incompatible,
            other => Self::Other(format!("it has ended the connection with the alert {} of TLS", u8::from(other))),
        }
    }

    fn of_certificate(error: &CertificateError) -> Self {
        use CertificateError as Cause;
        match error {
            // The signature is wrong if an authority has a new key under the same name.
            Cause::UnknownIssuer | Cause::BadSignature => Self::UnknownAuthority,
            Cause::NotValidForNameContext { presented, .. } if presented.is_empty() => {
                Self::Unusable("has no subject alternative name, and a common name (CN) does not count")
            }
            Cause::NotValidForNameContext { presented, .. } => {
                Self::WrongName { names: presented.iter().map(|name| bare_name(name)).collect::<Vec<_>>().join(", ") }
            }
            Cause::Expired | Cause::ExpiredContext { .. } | Cause::NotValidYet | Cause::NotValidYetContext { .. } => {
                Self::Expired
            }
            Cause::InvalidPurpose | Cause::InvalidPurposeContext { .. } => {
                Self::Unusable("has the wrong extended key usage: a server needs serverAuth, and a client clientAuth")
            }
            Cause::UnsupportedSignatureAlgorithmContext { .. }
            | Cause::UnsupportedSignatureAlgorithmForPublicKeyContext { .. } => {
                Self::Unusable("has a weak or unknown signature: expected RSA or ECDSA with SHA-2, or Ed25519")
            }
            Cause::Revoked => Self::Unusable("was revoked"),
            Cause::Other(other) => match other.0.downcast_ref() {
                Some(webpki::Error::CaUsedAsEndEntity) => Self::AuthorityAsServer,
                Some(webpki::Error::UnsupportedCertVersion) => Self::OldVersion,
                Some(webpki::Error::UnsupportedCriticalExtension) => {
                    Self::Unusable("has a critical extension that is not supported")
                }
                Some(webpki::Error::EndEntityUsedAsCa) => {
                    Self::Unusable("is signed by a certificate that is no authority (CA:TRUE)")
                }
                Some(webpki::Error::NameConstraintViolation | webpki::Error::PathLenConstraintViolated) => {
                    Self::Unusable("is beyond the constraints of its authority")
                }
                _ => Self::Unusable(DAMAGED),
            },
            _ => Self::Unusable(DAMAGED),
        }
    }
}

/// `source` of an I/O error skips the error that it wraps.
fn cause_of<'a>(error: &'a (dyn std::error::Error + 'static)) -> Option<&'a (dyn std::error::Error + 'static)> {
    match error.downcast_ref().and_then(io::Error::get_ref) {
        Some(wrapped) => Some(wrapped),
        None => error.source(),
    }
}

/// webpki writes a name as `DnsName("a.example")` or `IpAddress(192.0.2.1)`.
fn bare_name(name: &str) -> &str {
    let inner = name.split_once('(').and_then(|(_, rest)| rest.strip_suffix(')'));
    inner.unwrap_or(name).trim_matches('"')
}
