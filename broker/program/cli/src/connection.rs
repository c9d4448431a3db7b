//! The flags with which commands reach a broker and log in, and the search for the operator token of a broker on this
//! machine.

mod token;

use std::fs::{self, File};
use std::net::{IpAddr, Ipv4Addr, SocketAddr};
use std::path::{Path, PathBuf};

use anyhow::Context as _;
use clap::Args;
use levada_api::SecretText;
use levada_client::{Client, ClientError, ClientOptions};
use levada_node::{NodeOptions, OperatorFiles, authority_file};

use crate::cluster::LOCAL_DATA_DIR;
use crate::failure::Usage;
use crate::serve::ready::local_address;

/// The heading of options that every command has.
pub(crate) const GLOBAL: &str = "Global options";
/// The data directory of the package and of the container. The unit `levada.service` may write there.
pub(crate) const PACKAGE_DATA_DIR: &str = "/var/lib/levada";

/// How to connect to a broker.
#[derive(Clone, Debug, Args)]
pub(crate) struct Connection {
    /// URL of the broker, or of any node of a cluster, with http:// or https://.
    #[arg(long, global = true, help_heading = GLOBAL, env = "LEVADA_URL", hide_env_values = true, default_value = "http://127.0.0.1:8080")]
    url: String,
    /// Authenticate with the token or JWT in this file. Without this flag, the command uses the token in
    /// `LEVADA_TOKEN`. Without either, it reads the operator token from the data directory of a broker on this machine.
    #[arg(long, global = true, help_heading = GLOBAL, env = "LEVADA_TOKEN_FILE", hide_env_values = true, value_name = "FILE")]
    token_file: Option<PathBuf>,
    /// For https: trust the certificate authorities in this PEM file instead of the system's.
    #[arg(long, global = true, help_heading = GLOBAL, env = "LEVADA_CA_FILE", value_name = "FILE")]
    ca_file: Option<PathBuf>,
    /// For https: authenticate with the client certificate in this PEM file.
    #[arg(long, global = true, help_heading = GLOBAL, env = "LEVADA_CLIENT_CERT", value_name = "FILE")]
    client_cert: Option<PathBuf>,
    /// The PEM file with the private key of --client-cert, if the key is in a separate file.
    #[arg(long, global = true, help_heading = GLOBAL, env = "LEVADA_CLIENT_KEY", value_name = "FILE")]
    client_key: Option<PathBuf>,
}

/// A broker on this machine whose data directory this user can read.
struct LocalBroker {
    data_dir: PathBuf,
    files: OperatorFiles,
    /// Where the client connects. The name `localhost` has two addresses, and another program may listen on the other
    /// one.
    address: SocketAddr,
}

impl Connection {
    /// A client with its own connections. It is `operator` only at a broker that needs a login: the principal owns what
    /// a client creates, and its idempotency keys.
    pub(crate) async fn client(&self) -> anyhow::Result<Client> {
        let (client, operator) = self.clients()?;
        Ok(match operator {
            Some(operator) if !client.login_info().await.is_ok_and(|info| !info.required) => operator,
            _ => client,
        })
    }

    /// A client for principals, tokens, grants and quotas, which need a login at every broker.
    pub(crate) fn logged_in_client(&self) -> anyhow::Result<Client> {
        let (client, operator) = self.clients()?;
        Ok(operator.unwrap_or(client))
    }

    /// The client with the user's credential. If the user has given none, also one with the operator token of a local
    /// broker.
    fn clients(&self) -> anyhow::Result<(Client, Option<Client>)> {
        let token = token::read(self.token_file.as_deref())?;
        let identity = self.identity()?;
        let local = Client::loopback_target(&self.url).and_then(|(ip, port)| LocalBroker::find(ip, port));
        let self_signed = local.as_ref().map(|local| authority_file(&local.data_dir));
        let ca_file = self.ca_file.clone().or(self_signed.filter(|path| path.exists()));
        let authorities = ca_file.as_deref().map(read_pem).transpose()?;
        let options = ClientOptions {
            token: token.as_deref(),
            authorities: authorities.as_deref(),
            identity: identity.as_deref(),
            address: None,
        };
        let client = Client::with_options(&self.url, options).map_err(|error| {
            let file = match error {
                ClientError::Authorities { .. } => ca_file.as_ref(),
                ClientError::Identity { .. } => self.client_cert.as_ref(),
                _ => None,
            };
            match file {
                Some(file) => anyhow::Error::new(error).context(file.display().to_string()),
                None => error.into(),
            }
        })?;
        let operator = match local {
            Some(local) if token.is_none() && identity.is_none() => {
                let token = Some(local.files.token.expose());
                let address = Some(local.address);
                Some(Client::with_options(&self.url, ClientOptions { token, address, ..options })?)
            }
            _ => None,
        };
        Ok((client, operator))
    }

    /// The client certificate and its key, as one text.
    fn identity(&self) -> anyhow::Result<Option<Vec<u8>>> {
        match (&self.client_cert, &self.client_key) {
            (None, None) => Ok(None),
            (None, Some(_)) => Err(Usage("--client-key needs --client-cert".to_owned()).into()),
            _ if self.url.starts_with("http:") => Err(Usage("--client-cert needs https:// in --url".to_owned()).into()),
            (Some(cert), None) => Ok(Some(read_pem(cert)?)),
            (Some(cert), Some(key)) => Ok(Some([read_pem(cert)?, read_pem(key)?].join(&b'\n'))),
        }
    }
}

impl LocalBroker {
    /// The broker that has last started on this port of a loopback address; without an address, of `localhost`.
    ///
    /// So a token goes only to the port of its own broker. If another program has that port, the broker has stopped,
    /// and its token is no longer valid.
    fn find(ip: Option<IpAddr>, port: u16) -> Option<Self> {
        let named = std::env::var_os("LEVADA_DATA_DIR").map(PathBuf::from);
        let nodes = fs::read_dir(LOCAL_DATA_DIR).into_iter().flatten().flatten().map(|entry| entry.path());
        let dirs = named.into_iter().chain([NodeOptions::default().data_dir, PACKAGE_DATA_DIR.into()]).chain(nodes);
        let found = dirs.filter_map(|data_dir| {
            let files = OperatorFiles::read(&data_dir)?;
            let address = ip.map_or_else(|| local_address(files.address), |ip| SocketAddr::new(ip, port));
            let started = OperatorFiles::token_path(&data_dir).metadata().and_then(|file| file.modified()).ok()?;
            let is_target = address.port() == port && address.ip().is_loopback() && accepts(files.address, address);
            is_target.then_some((started, Self { data_dir, files, address }))
        });
        found.max_by_key(|(started, _)| *started).map(|(_, broker)| broker)
    }
}

/// Whether a connection to `target` arrives at this listener. One on `[::]` also accepts IPv4.
fn accepts(listener: SocketAddr, target: SocketAddr) -> bool {
    let has_ip = match listener.ip() {
        IpAddr::V4(Ipv4Addr::UNSPECIFIED) => target.is_ipv4(),
        ip => ip.is_unspecified() || ip == target.ip(),
    };
    has_ip && listener.port() == target.port()
}

/// The text of a file with certificates or a key. Bytes that are no text stay, for the error of their parser.
pub(crate) fn read_pem(path: &Path) -> anyhow::Result<Vec<u8>> {
    let bytes = fs::read(path).with_context(|| format!("cannot read {}", path.display()))?;
    let text = levada_input_formats::decode_document(&bytes).map(|text| text.as_bytes().to_vec());
    Ok(text.unwrap_or(bytes))
}

/// Reads a file with one secret, as editors and shells save it. No error repeats its content.
pub(crate) fn read_secret(flag: &str, path: &Path) -> Result<String, Usage> {
    let text = File::open(path).map_err(|error| error.to_string());
    let text = text.and_then(|file| levada_input_formats::read_document(file).map_err(|error| error.to_string()));
    let secret = text.and_then(|text| token::only_word(&text).map(str::to_owned));
    secret.map_err(|cause| Usage(format!("cannot use {} for {flag}: {cause}", path.display())))
}

/// The line in the file of `@FILE`, the value of `env:VARIABLE`, or else the argument itself.
pub(crate) fn secret_argument(flag: &str, argument: &str) -> Result<SecretText, Usage> {
    if let Some(path) = argument.strip_prefix('@') {
        return read_secret(flag, Path::new(path)).map(SecretText);
    }
    let Some(variable) = argument.strip_prefix("env:") else { return Ok(SecretText(argument.to_owned())) };
    // An empty value is what a failed command leaves.
    match std::env::var(variable) {
        Ok(value) if !value.trim().is_empty() => Ok(SecretText(value.trim().to_owned())),
        _ => {
            Err(Usage(format!("cannot use the variable {variable} for {flag}: it is unset or empty; export it first")))
        }
    }
}

#[cfg(test)]
mod tests {
    use super::accepts;

    #[test]
    fn a_listener_accepts_only_its_port_and_its_addresses() {
        for (listener, target, expected) in [
            ("127.0.0.1:1", "127.0.0.1:1", true),
            ("127.0.0.1:1", "127.0.0.1:2", false),
            ("127.0.0.1:1", "127.0.0.2:1", false),
            ("127.0.0.1:1", "[::1]:1", false),
            ("192.0.2.1:1", "127.0.0.1:1", false),
            ("0.0.0.0:1", "127.0.0.2:1", true),
            ("0.0.0.0:1", "[::1]:1", false),
            ("[::]:1", "127.0.0.1:1", true),
        ] {
            let [own, wanted] = [listener, target].map(|text| text.parse().expect("an address"));
            assert_eq!(accepts(own, wanted), expected, "{listener} {target}");
        }
    }
}
