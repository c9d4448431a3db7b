//! What a certificate says: its name and its end.

use std::time::Duration;

use levada_access::{ExternalIdentity, LoginError, Subject};
use levada_model::Timestamp;
use rustls::pki_types::{CertificateDer, UnixTime};
use webpki::{EndEntityCert, KeyUsage};

/// The identity in a client's certificate, whose chain is checked: its only URI, or without a URI its only DNS name.
/// SPIFFE's certificates have one URI, and often DNS names beside it.
pub(crate) fn identity(certificate: &CertificateDer<'_>) -> Result<ExternalIdentity, LoginError> {
    let parsed =
        EndEntityCert::try_from(certificate).map_err(|_| LoginError::InvalidCertificate("it is damaged".to_owned()))?;
    let mut names: Vec<_> = parsed.valid_uri_names().collect();
    if names.is_empty() {
        names.extend(parsed.valid_dns_names());
    }
    let [name] = names[..] else {
        return Err(LoginError::InvalidCertificate(format!(
            "expected one DNS name or URI as its subject alternative name, not {}; a common name (CN) does not count",
            names.len()
        )));
    };
    let principal = Subject::of_certificate(name).map_err(|error| LoginError::InvalidCertificate(error.to_string()))?;
    Ok(ExternalIdentity::new(principal, expiry(certificate)))
}

/// When a certificate ends; none if it cannot be read.
pub(crate) fn expiry(certificate: &CertificateDer<'_>) -> Option<Timestamp> {
    // webpki has no getter for it, but names it when it rejects the certificate at the end of time.
    let parsed = EndEntityCert::try_from(certificate).ok()?;
    let end_of_time = UnixTime::since_unix_epoch(Duration::MAX);
    match parsed.verify_for_usage(&[], &[], &[], end_of_time, KeyUsage::server_auth(), None, None) {
        Err(webpki::Error::CertExpired { not_after, .. }) => Some(Timestamp(not_after.as_secs().cast_signed() * 1000)),
        _ => None,
    }
}
