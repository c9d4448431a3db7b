//! Files of certificates and keys: reading them as people save them, and writing secrets.

use std::fmt::Display;
use std::fs::{self, File, OpenOptions};
use std::io::{self, Read, Write};
use std::os::unix::fs::OpenOptionsExt;
use std::path::{Path, PathBuf};

use levada_model::is_blank;
use levada_model::limits::PEM_FILE_BYTES_MAX;
use rcgen::KeyPair;
use rustls::pki_types::pem::{self, PemObject};
use rustls::pki_types::{CertificateDer, PrivateKeyDer};
use thiserror::Error;

/// A file of certificates or keys cannot be used.
#[derive(Clone, Debug, PartialEq, Eq, Error)]
#[error("cannot use {}: {reason}", path.display())]
pub struct TlsError {
    pub path: PathBuf,
    /// What is wrong, and what to do. It has nothing of the file's content.
    pub reason: String,
}

/// The content of a file in PEM.
#[derive(Clone, PartialEq, Eq)]
pub(crate) struct PemFile {
    pub(crate) path: PathBuf,
    text: String,
}

impl TlsError {
    pub(crate) fn new(path: &Path, reason: impl Display) -> Self {
        Self { path: path.to_owned(), reason: reason.to_string() }
    }
}

impl PemFile {
    pub(crate) fn read(path: &Path) -> Result<Self, TlsError> {
        let mut bytes = Vec::new();
        let read = File::open(path).and_then(|file| file.take(PEM_FILE_BYTES_MAX + 1).read_to_end(&mut bytes));
        let reason = match (read, &bytes[..]) {
            (Err(error), _) => return Err(TlsError::new(path, error)),
            (Ok(length), _) if length as u64 > PEM_FILE_BYTES_MAX => "it is larger than 1 MiB; expected a file in PEM",
            (_, [0xFF, 0xFE, ..] | [0xFE, 0xFF, ..] | [_, 0, ..]) => "it is in UTF-16; save it as UTF-8",
            (_, [0x30, 0x80..=0x84, ..]) => "it is in DER or PKCS #12; convert it to PEM with openssl",
            _ => {
                let text = String::from_utf8_lossy(&bytes);
                // A file that was put together from several has their marks of byte order in the middle.
                let lines = text.split(['\r', '\n']).map(|line| line.trim_matches(is_blank));
                return Ok(Self { path: path.to_owned(), text: lines.collect::<Vec<_>>().join("\n") });
            }
        };
        Err(TlsError::new(path, reason))
    }

    /// All certificates, at least one.
    pub(crate) fn certificates(&self) -> Result<Vec<CertificateDer<'static>>, TlsError> {
        match CertificateDer::pem_slice_iter(self.text.as_bytes()).collect::<Result<Vec<_>, _>>() {
            Ok(all) if all.is_empty() => Err(self.error("it has no line -----BEGIN CERTIFICATE-----; expected PEM")),
            all => all.map_err(|_| self.damaged()),
        }
    }

    /// The first private key.
    pub(crate) fn key(&self) -> Result<PrivateKeyDer<'static>, TlsError> {
        if self.text.contains("ENCRYPTED PRIVATE KEY") || self.text.contains("4,ENCRYPTED") {
            return Err(self.error("the key has a password; remove it with `openssl pkey`"));
        }
        PrivateKeyDer::from_pem_slice(self.text.as_bytes()).map_err(|error| match error {
            pem::Error::NoItemsFound => self.error("it has no line -----BEGIN PRIVATE KEY-----; expected PEM"),
            _ => self.damaged(),
        })
    }

    pub(crate) fn error(&self, reason: impl Display) -> TlsError {
        TlsError::new(&self.path, reason)
    }

    /// Creates the error for a damaged file. The parser's own errors are not used, because they quote the file.
    fn damaged(&self) -> TlsError {
        self.error("its PEM is incomplete or damaged; copy the whole file again")
    }
}

/// The key in a file that the broker owns. If there is no file, this creates it.
pub(crate) fn read_or_create_key(path: &Path) -> Result<KeyPair, TlsError> {
    if path.try_exists().map_err(|error| TlsError::new(path, error))? {
        let file = PemFile::read(path)?;
        return KeyPair::try_from(&file.key()?).map_err(|error| file.error(error));
    }
    let key = KeyPair::generate().map_err(|error| TlsError::new(path, error))?;
    write_private_file(path, key.serialize_pem().as_bytes()).map_err(|error| TlsError::new(path, error))?;
    Ok(key)
}

/// Replaces a file atomically and durably by one that only its owner can read. Creates its folder. Blocks.
///
/// # Errors
/// Those of the file system.
pub fn write_private_file(path: &Path, content: &[u8]) -> io::Result<()> {
    write_file(path, content, 0o600)
}

pub(crate) fn write_file(path: &Path, content: &[u8], mode: u32) -> io::Result<()> {
    let folder = path.parent().filter(|folder| !folder.is_empty()).unwrap_or(Path::new("."));
    let temporary = path.with_added_extension("new");
    fs::create_dir_all(folder)?;
    // A file that a crash has left may have other permissions. If it cannot be removed, the next step fails.
    let _ = fs::remove_file(&temporary);
    let mut file = OpenOptions::new().write(true).create_new(true).mode(mode).open(&temporary)?;
    let replaced = file.write_all(content).and_then(|()| file.sync_all()).and_then(|()| fs::rename(&temporary, path));
    replaced.inspect_err(|_| drop(fs::remove_file(&temporary)))?;
    File::open(folder)?.sync_all()
}
