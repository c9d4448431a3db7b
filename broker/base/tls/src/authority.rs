//! The certificate authority of `--tls=self-signed`. Clients trust it once, and it signs a new certificate at each
//! start.

use std::path::Path;
use std::time::Duration;

use levada_access::Fingerprint;
use levada_model::Timestamp;
use rcgen::{
    BasicConstraints, CertificateParams, DnType, ExtendedKeyUsagePurpose, IsCa, Issuer, KeyPair, KeyUsagePurpose,
};
use rustls::pki_types::{CertificateDer, PrivateKeyDer};

use crate::files::{TlsError, read_or_create_key, write_file};

/// The certificate that clients have to trust, in the authority's folder.
pub const AUTHORITY_FILE: &str = "ca.pem";
const KEY_FILE: &str = "ca.key";
pub(crate) const DAY: Duration = Duration::from_hours(24);
/// The lifetime of a certificate. Browsers reject certificates that live much longer than a year.
const CERTIFICATE_DAYS: u32 = 365;
const AUTHORITY_DAYS: u32 = 20 * 365;

/// A certificate authority with its key.
pub(crate) struct Authority(pub(crate) Issuer<'static, KeyPair>);

impl Authority {
    /// The authority in a folder. Its files are created if they are missing.
    pub(crate) fn open(folder: &Path, now: Timestamp) -> Result<Self, TlsError> {
        let key_path = folder.join(KEY_FILE);
        let path = folder.join(AUTHORITY_FILE);
        let is_complete = key_path.exists() && path.exists();
        let key = read_or_create_key(&key_path)?;
        // Its name follows from its key, so the certificate need not be read, and two authorities never have the same
        // name.
        let mut params =
            params(&format!("Levada {:.12}", Fingerprint::of(key.public_key_raw()).to_string()), now, AUTHORITY_DAYS);
        params.is_ca = IsCa::Ca(BasicConstraints::Constrained(0));
        params.key_usages = vec![KeyUsagePurpose::KeyCertSign, KeyUsagePurpose::CrlSign];
        if !is_complete {
            let certificate = params.self_signed(&key).map_err(|error| TlsError::new(&key_path, error))?;
            write_file(&path, certificate.pem().as_bytes(), 0o644).map_err(|error| TlsError::new(&path, error))?;
        }
        Ok(Self(Issuer::new(params, key)))
    }

    /// A new certificate for a server with these host names and IP addresses, and its key.
    pub(crate) fn issue(
        &self,
        names: &[String],
        now: Timestamp,
    ) -> Result<(CertificateDer<'static>, PrivateKeyDer<'static>), rcgen::Error> {
        let mut params = params("Levada", now, CERTIFICATE_DAYS);
        params.subject_alt_names = CertificateParams::new(names)?.subject_alt_names;
        params.extended_key_usages = vec![ExtendedKeyUsagePurpose::ServerAuth];
        let key = KeyPair::generate()?;
        Ok((params.signed_by(&key, &self.0)?.into(), key.into()))
    }
}

/// A certificate is valid from the day before, for clients whose clock is late.
pub(crate) fn params(name: &str, now: Timestamp, days: u32) -> CertificateParams {
    let now = rcgen::date_time_ymd(1970, 1, 1) + Duration::from_millis(now.0.unsigned_abs());
    let mut params = CertificateParams::default();
    (params.not_before, params.not_after) = (now - DAY, now + DAY * days);
    params.distinguished_name.push(DnType::CommonName, name);
    params.use_authority_key_identifier_extension = true;
    params
}
