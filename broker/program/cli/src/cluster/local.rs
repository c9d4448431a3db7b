//! `levada cluster local`: runs `levada serve` several times. Each node is a process, so that a user can kill one.

use std::collections::BTreeSet;
use std::fs::{self, File};
use std::io::{BufRead as _, BufReader, Read as _};
use std::net::SocketAddr;
use std::os::unix::process::CommandExt as _;
use std::path::{Path, PathBuf};
use std::process::{Child, Command, Stdio};

use anyhow::{Context as _, ensure};
use base64::prelude::{BASE64_STANDARD, Engine as _};
use clap::{Args, FromArgMatches as _};
use levada_object_store::StoreUrl;
use levada_tls::write_private_file;
use rustix::process::{Pid, Signal, kill_process};
use serde_json::json;
use tokio::signal::unix::{SignalKind, signal};
use tokio::task::JoinSet;

use crate::config::{Auth, ServeConfig, ServeFlags};
use crate::failure::Usage;
use crate::output::{Printer, counted, note, table};
use crate::signals::Signals;

/// Where the data directories of the nodes are by default.
pub(crate) const LOCAL_DATA_DIR: &str = "levada-cluster";
const NO_JOIN_SECRET: &str = "this cluster has no join secret, so with authentication its nodes wait for each other unless it is secured: \
    use another --data-dir, or start it without authentication and run `levada cluster secure`";

#[derive(Debug, Args)]
#[command(
    after_help = "The command prints the process id and the command of each node. If you kill a node, the others continue, and you \
can start it again with its command. Ctrl-C stops the nodes that this command has started."
)]
pub(crate) struct LocalCommand {
    /// The parent of the nodes' data directories. It also holds their object storage, unless `LEVADA_STORE_URL` is set.
    #[arg(long, value_name = "DIR", default_value = LOCAL_DATA_DIR)]
    data_dir: PathBuf,
    /// The listen address of each node, separated by commas.
    #[arg(
        long,
        value_name = "ADDRESS:PORT",
        value_delimiter = ',',
        default_value = "127.0.0.1:8081,127.0.0.1:8082,127.0.0.1:8083"
    )]
    listen: Vec<SocketAddr>,
    /// The Kafka listen address of each node, separated by commas. Without a value, the nodes use the ports 9092, 9093
    /// and 9094 of 127.0.0.1. Without this flag, they do not serve Kafka clients.
    #[arg(
        long,
        value_name = "ADDRESS:PORT",
        value_delimiter = ',',
        num_args = 0..=1,
        default_missing_value = "127.0.0.1:9092,127.0.0.1:9093,127.0.0.1:9094"
    )]
    kafka_listen: Vec<SocketAddr>,
}

/// A node that this command has started. It is killed when it is dropped.
struct NodeProcess {
    child: Child,
    url: String,
    kafka_address: Option<SocketAddr>,
    command: String,
}

pub(super) async fn run(command: &LocalCommand, mut printer: Printer) -> anyhow::Result<()> {
    command.check_addresses()?;
    let mut signals = Signals::new()?;
    let mut nodes = Vec::new();
    let serving = async {
        command.start(&mut nodes).await?;
        print(&nodes, &mut printer)?;
        report_ends(&mut nodes).await
    };
    tokio::select! {
        failed = serving => return failed,
        () = signals.next() => {}
    }
    tokio::select! {
        stopped = stop(&mut nodes) => stopped,
        () = signals.next() => Ok(()),
    }
}

impl LocalCommand {
    fn check_addresses(&self) -> Result<(), Usage> {
        let nodes = self.listen.len();
        let given = self.kafka_listen.len();
        if given != 0 && given != nodes {
            return Err(Usage(format!(
                "--kafka-listen has {} for {}: expected one for each node",
                counted(given as u64, "address"),
                counted(nodes as u64, "node")
            )));
        }
        let mut seen = BTreeSet::new();
        for (flag, addresses) in [("--listen", &self.listen), ("--kafka-listen", &self.kafka_listen)] {
            for address in addresses {
                if address.port() == 0 {
                    return Err(Usage(format!("invalid value {address} for {flag}: each node needs a fixed port")));
                }
                if !seen.insert(address) {
                    return Err(Usage(format!("invalid value {address} for {flag}: each node needs its own address")));
                }
            }
        }
        Ok(())
    }

    /// Where clients must log in, a new node must too.
    fn needs_join_secret(&self, config: &ServeConfig) -> bool {
        let is_local = self.listen.iter().chain(&self.kafka_listen).all(|address| address.ip().is_loopback());
        let has_logins = match config.auth {
            Auth::On => true,
            Auth::Off => false,
            Auth::Auto => {
                let files = [&config.jwt_keys, &config.tls_client_ca, &config.admin_token_file];
                !is_local
                    || config.options().is_public()
                    || files.iter().any(|file| file.is_some())
                    || config.oidc_issuer.is_some()
                    || config.admin_group.is_some()
            }
        };
        has_logins && config.join_secret_file.is_none() && config.cluster_secret_file.is_none()
    }

    /// Starts all nodes, and waits until they are ready.
    async fn start(&self, nodes: &mut Vec<NodeProcess>) -> anyhow::Result<()> {
        let dirs: Vec<_> = (1..=self.listen.len()).map(|number| self.data_dir.join(format!("node-{number}"))).collect();
        let is_new = !dirs.iter().skip(1).any(|dir| dir.exists());
        let has_store = std::env::var_os("LEVADA_STORE_URL").is_some();
        let store = if has_store { None } else { Some(StoreUrl::directory(&self.data_dir.join("store"))?) };
        let config = inherited_config()?;
        let scheme = if config.options().tls.is_on() { "https" } else { "http" };
        let secret_file = self.data_dir.join("join-secret");
        if !secret_file.exists() && self.needs_join_secret(&config) {
            if is_new {
                write_join_secret(&secret_file).with_context(|| format!("cannot write {}", secret_file.display()))?;
            } else {
                note(NO_JOIN_SECRET);
            }
        }
        let mut starting = JoinSet::new();
        for (dir, address) in dirs.iter().zip(self.listen.iter().copied()) {
            let mut flags = vec![format!("--data-dir={}", dir.display()), format!("--listen={address}")];
            let kafka_address = self.kafka_listen.get(nodes.len()).copied();
            flags.extend(kafka_address.map(|address| format!("--kafka-listen={address}")));
            flags.extend(store.iter().map(|url| format!("--store-url={url}")));
            if secret_file.exists() {
                flags.push(format!("--join-secret-file={}", secret_file.display()));
            }
            let others: Vec<_> =
                self.listen.iter().filter(|other| **other != address).map(ToString::to_string).collect();
            let join = (!others.is_empty()).then(|| format!("--join={}", others.join(",")));
            // The printed command is for later starts, which must never found a cluster.
            let command = format!("levada serve {}", [&flags[..], join.as_slice()].concat().join(" "));
            let is_founder = is_new && nodes.is_empty();
            if !is_founder {
                flags.extend(join);
            }
            let mut node = NodeProcess::start(format!("{scheme}://{address}"), kafka_address, &flags, command)?;
            let output = BufReader::new(node.child.stdout.take().expect("it is piped"));
            starting.spawn_blocking(move || (address, output.lines().next().is_some()));
            nodes.push(node);
            // New nodes get their ids in order. Those of an existing cluster need each other to become ready.
            if is_new || nodes.len() == dirs.len() {
                while let Some((address, is_ready)) = starting.join_next().await.transpose()? {
                    ensure!(is_ready, "the node for {address} did not start");
                }
            }
        }
        Ok(())
    }
}

impl NodeProcess {
    fn start(
        url: String,
        kafka_address: Option<SocketAddr>,
        flags: &[String],
        command: String,
    ) -> anyhow::Result<Self> {
        let mut serve = Command::new(std::env::current_exe()?);
        serve.arg("serve").args(flags).stdin(Stdio::null()).stdout(Stdio::piped());
        serve.env("LEVADA_LOG_LEVEL", std::env::var_os("LEVADA_LOG_LEVEL").unwrap_or_else(|| "warn".into()));
        // In the terminal's process group it would get Ctrl-C twice, and stop at once.
        let child = serve.process_group(0).spawn().context("cannot start a node")?;
        Ok(Self { child, url, kafka_address, command })
    }
}

impl Drop for NodeProcess {
    fn drop(&mut self) {
        // It fails if the process has ended.
        drop(self.child.kill().and_then(|()| self.child.wait()));
    }
}

/// The settings that each node gets from the environment.
fn inherited_config() -> anyhow::Result<ServeConfig> {
    let matches = ServeFlags::augment_args(clap::Command::new("serve")).try_get_matches_from(["serve"])?;
    let file = std::env::var_os("LEVADA_CONFIG").map(PathBuf::from);
    ServeConfig::resolve(&ServeFlags::from_arg_matches(&matches)?, file.as_deref())
}

fn write_join_secret(path: &Path) -> std::io::Result<()> {
    let mut random = [0; 32];
    File::open("/dev/urandom")?.read_exact(&mut random)?;
    path.parent().map_or(Ok(()), fs::create_dir_all)?;
    write_private_file(path, format!("{}\n", BASE64_STANDARD.encode(random)).as_bytes())
}

fn print(nodes: &[NodeProcess], printer: &mut Printer) -> std::io::Result<()> {
    let items: Vec<_> =
        nodes.iter().map(|node| json!({ "url": node.url, "kafka_address": node.kafka_address, "pid": node.child.id(), "command": node.command })).collect();
    let rows = nodes.iter().map(|node| [node.url.clone(), node.child.id().to_string(), node.command.clone()]);
    printer.list(&items, table(["URL", "PROCESS", "COMMAND"], rows))?;
    let bootstrap: Vec<_> = nodes.iter().filter_map(|node| Some(node.kafka_address?.to_string())).collect();
    if !bootstrap.is_empty() {
        note(format_args!("Kafka clients connect with bootstrap.servers={}", bootstrap.join(",")));
    }
    note("the cluster is ready; Ctrl-C stops it");
    Ok(())
}

/// Says when a node has ended, and how to start it again. It returns only an error.
async fn report_ends(nodes: &mut Vec<NodeProcess>) -> anyhow::Result<()> {
    let mut child_ended = signal(SignalKind::child())?;
    loop {
        nodes.retain_mut(|NodeProcess { child, url, command, .. }| {
            let Ok(Some(status)) = child.try_wait() else { return true };
            note(format_args!("the node at {url} has ended ({status}); to start it again: {command}"));
            false
        });
        child_ended.recv().await;
    }
}

/// Shuts all nodes down, and waits for them.
async fn stop(nodes: &mut [NodeProcess]) -> anyhow::Result<()> {
    let mut child_ended = signal(SignalKind::child())?;
    for node in nodes.iter_mut() {
        if node.child.try_wait()?.is_none() {
            kill_process(Pid::from_child(&node.child), Signal::TERM)?;
        }
    }
    for node in nodes {
        while node.child.try_wait()?.is_none() {
            child_ended.recv().await;
        }
    }
    Ok(())
}
