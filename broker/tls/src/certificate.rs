//! What a certificate says: its name and its end.

use std::time::Duration;

use levada_access::{ExternalIdentity, LoginError, Subject};
use levada_model::Timestamp;
use rustls::pki_types::{CertificateDer, UnixTime};
use webpki::{EndEntityCert, KeyUsage};

/// The identity in a client's certificate, whose chain is checked: its only DNS name or URI.
pub(crate) fn identity(certificate: &CertificateDer<'_>) -> Result<ExternalIdentity, LoginError> {
    let parsed =
        EndEntityCert::try_from(certificate).map_err(|error| LoginError::InvalidCertificate(error.to_string()))?;
    let names: Vec<_> = parsed.valid_dns_names().chain(parsed.valid_uri_names()).collect();
    let [name] = names[..] else {
        let reason = format!("expected one DNS name or URI as its subject alternative name, not {}", names.len());
        return Err(LoginError::InvalidCertificate(reason));
    };
    let principal = Subject::of_certificate(name).map_err(|error| LoginError::InvalidCertificate(error.to_string()))?;
    Ok(ExternalIdentity { principal, groups: Vec::new(), expires: expiry(certificate) })
}

/// When a certificate ends; none if it cannot be read.
pub(crate) fn expiry(certificate: &CertificateDer<'_>) -> Option<Timestamp> {
    // webpki has no getter for it, but names it when it rejects the certificate at the end of time.
    let (parsed, end_of_time) = (EndEntityCert::try_from(certificate).ok()?, UnixTime::since_unix_epoch(Duration::MAX));
    match parsed.verify_for_usage(&[], &[], &[], end_of_time, KeyUsage::server_auth(), None, None) {
        Err(webpki::Error::CertExpired { not_after, .. }) => Some(Timestamp(not_after.as_secs().cast_signed() * 1000)),
        _ => None,
    }
}
