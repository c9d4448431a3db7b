//! The TLS of a node: its settings, the names of a self-signed certificate, and the reload of the files.

use std::fs::File;
use std::io::Read;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::time::Duration;

use levada_access::JoinSecrets;
use levada_http::OptionError;
use levada_input_formats::decode_document;
use levada_model::limits::{KEY_RELOAD_INTERVAL_MS, PEM_FILE_BYTES_MAX};
use levada_model::{Clock, SystemClock, Vital, ordered};
use levada_threads::run_blocking;
use levada_tls::{AUTHORITY_FILE, Acceptor, CertificateSource, NodeTls, TlsError};
use prometheus_client::metrics::gauge::Gauge;
use prometheus_client::registry::Registry;
use tokio::task::JoinSet;
use tokio::time::{Instant, sleep_until};

use crate::NodeOptions;

/// The folder of the data directory with the node's own keys.
const FOLDER: &str = "tls";
const NODE_KEY_FILE: &str = "node.key";

/// The TLS that clients of both listeners get. Nodes have their own between them.
#[derive(Clone, Debug, Default)]
pub struct TlsSettings {
    /// Whether the node makes its own certificate, with an authority in its data directory.
    pub is_self_signed: bool,
    /// The server's certificate with its chain.
    pub certificate: Option<PathBuf>,
    pub key: Option<PathBuf>,
    /// The authorities whose certificates identify clients.
    pub client_authorities: Option<PathBuf>,
}

/// The TLS of a running node. Dropping it ends the reload.
pub(crate) struct Tls {
    pub(crate) clients: Option<Acceptor>,
    pub(crate) nodes: Arc<NodeTls>,
    expiry: Gauge,
    has_failed: Gauge,
    reloading: JoinSet<()>,
}

/// The certificate that clients of a self-signed node have to trust.
pub fn authority_file(data_dir: &Path) -> PathBuf {
    data_dir.join(FOLDER).join(AUTHORITY_FILE)
}

impl TlsSettings {
    /// Whether clients get TLS.
    pub fn is_on(&self) -> bool {
        self.is_self_signed || self.certificate.is_some()
    }

    pub(crate) fn check(&self) -> Result<(), OptionError> {
        let (name, path, rule) = match (&self.certificate, &self.key, &self.client_authorities) {
            (Some(path), _, _) if self.is_self_signed => ("--tls-cert", path, "use either this or --tls=self-signed"),
            (Some(path), None, _) => ("--tls-cert", path, "it needs --tls-key, which may name the same file"),
            (None, Some(path), _) => ("--tls-key", path, "it needs --tls-cert"),
            (_, _, Some(path)) if !self.is_on() => {
                ("--tls-client-ca", path, "it needs --tls-cert or --tls=self-signed")
            }
            _ => return Ok(()),
        };
        Err(OptionError::new(name, path.display(), rule))
    }
}

impl Tls {
    /// Reads the files, and from then on reloads them. Blocks.
    pub(crate) fn start(options: &NodeOptions) -> Result<Self, TlsError> {
        let settings = &options.tls;
        let folder = options.data_dir.join(FOLDER);
        let nodes = Arc::new(NodeTls::open(folder.join(NODE_KEY_FILE))?);
        let source = match settings.certificate.clone().zip(settings.key.clone()) {
            Some((chain, key)) => Some(CertificateSource::Files { chain, key }),
            None => {
                settings.is_self_signed.then(|| CertificateSource::SelfSigned { folder, names: own_names(options) })
            }
        };
        let clients =
            source.map(|source| Acceptor::new(source, settings.client_authorities.clone(), SystemClock.now()));
        let expiry = Gauge::default();
        let has_failed = Gauge::default();
        let mut tls = Self { clients: clients.transpose()?, nodes, expiry, has_failed, reloading: JoinSet::new() };
        if let Some(acceptor) = &tls.clients {
            tls.reloading.spawn(reload(acceptor.clone(), tls.expiry.clone(), tls.has_failed.clone()));
        }
        if let Some(path) = &options.join_secret_file {
            tls.nodes.set_join_secrets(read_join_secrets(path)?);
            // An empty node must already answer the others over TLS.
            tls.nodes.own_key()?;
            tls.reloading.spawn(reload_join_secrets(tls.nodes.clone(), path.clone()));
        }
        Ok(tls)
    }

    pub(crate) fn metrics(&self) -> Registry {
        let mut registry = Registry::with_prefix("levada_tls");
        let expiry = "When the client-facing certificate expires, in seconds since 1970; 0 without TLS";
        registry.register("certificate_expiry_seconds", expiry, self.expiry.clone());
        let failed = "1 while the certificate files are invalid, so the previous certificates remain in use";
        registry.register("reload_failed", failed, self.has_failed.clone());
        registry
    }
}

async fn reload(acceptor: Acceptor, expiry: Gauge, has_failed: Gauge) {
    let _vital = Vital;
    let mut last_error = None;
    loop {
        expiry.set(acceptor.expires().0 / 1000);
        sleep_until(Instant::now() + Duration::from_millis(KEY_RELOAD_INTERVAL_MS)).await;
        let reloading = acceptor.clone();
        let reloaded = run_blocking(move || reloading.reload(SystemClock.now())).await;
        match &reloaded {
            Ok(true) => tracing::info!("new connections get the new certificates"),
            Err(error) if last_error.as_ref() != Some(error) => {
                tracing::warn!(%error, "the earlier certificates stay in use")
            }
            Ok(false) | Err(_) => (),
        }
        last_error = reloaded.err();
        has_failed.set(last_error.is_some().into());
    }
}

/// Reads the join secrets from a file. It blocks the thread.
fn read_join_secrets(path: &Path) -> Result<JoinSecrets, TlsError> {
    let unusable = |reason| TlsError { path: path.to_owned(), reason };
    let mut bytes = Vec::new();
    let read = File::open(path).and_then(|file| file.take(PEM_FILE_BYTES_MAX).read_to_end(&mut bytes));
    read.map_err(|error| unusable(error.to_string()))?;
    JoinSecrets::parse(&decode_document(&bytes).unwrap_or_default()).map_err(unusable)
}

/// An invalid file ends all secrets, because the operator may have meant to withdraw one. That affects only new nodes.
async fn reload_join_secrets(nodes: Arc<NodeTls>, path: PathBuf) {
    let _vital = Vital;
    loop {
        sleep_until(Instant::now() + Duration::from_millis(KEY_RELOAD_INTERVAL_MS)).await;
        let path = path.clone();
        let read = run_blocking(move || read_join_secrets(&path)).await;
        let secrets = read.clone().unwrap_or_default();
        if nodes.join_secrets().as_ref() != Some(&secrets) {
            nodes.set_join_secrets(secrets);
            match read {
                Ok(_) => tracing::info!("the join secrets have changed"),
                Err(error) => tracing::warn!(%error, "the node accepts no join secret"),
            }
        }
    }
}

/// Every name by which the options let a client reach this node.
fn own_names(options: &NodeOptions) -> Vec<String> {
    let server = &options.server;
    let public = server.public_url.iter().filter_map(|url| url.split('/').nth(2));
    let named = server.allowed_hosts.iter().chain(&options.advertise);
    let kafka = options.kafka.endpoints().unwrap_or_default();
    let listening = kafka
        .iter()
        .map(|listener| listener.listen)
        .chain([server.listen])
        .filter(|address| !address.ip().is_unspecified());
    let machine = std::fs::read_to_string("/proc/sys/kernel/hostname").unwrap_or_default();
    let mut names: Vec<_> = named.map(String::as_str).chain(public).map(without_port).map(str::to_owned).collect();
    names.extend(kafka.iter().filter_map(|endpoint| Some(endpoint.advertise.as_ref()?.host.clone())));
    names.extend(listening.map(|address| address.ip().to_string()));
    names.extend(["localhost", "127.0.0.1", "::1", machine.trim()].map(str::to_owned));
    names.retain(|name| !name.is_empty() && name.is_ascii());
    ordered::sort(&mut names);
    names.dedup();
    names
}

fn without_port(address: &str) -> &str {
    let host = match address.strip_prefix('[') {
        Some(rest) => rest.split(']').next(),
        None => address.split(':').next(),
    };
    host.unwrap_or(address)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_self_signed_certificate_has_every_name_of_the_options() {
        let mut options = NodeOptions::default();
        options.server.listen = "0.0.0.0:1".parse().expect("an address");
        options.server.allowed_hosts = vec!["a.example".to_owned(), "[2001:db8::1]:2".to_owned()];
        options.server.public_url = Some("https://b.example:3/".to_owned());
        options.advertise = Some("c.example:4".to_owned());
        options.kafka.listen = Some("192.0.2.1:5,inside=0.0.0.0:6".to_owned());
        options.kafka.advertise = Some("inside=d.example:6".to_owned());
        let names = own_names(&options);
        for name in
            ["a.example", "2001:db8::1", "b.example", "c.example", "d.example", "192.0.2.1", "localhost", "127.0.0.1"]
        {
            assert!(names.contains(&name.to_owned()), "{name}: {names:?}");
        }
        assert!(!names.contains(&"0.0.0.0".to_owned()));
    }
}
