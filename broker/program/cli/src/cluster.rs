//! `levada cluster`: shows nodes and replicas, and changes them. Not here: a cluster on one machine (`local.rs`),
//! rebalances (`rebalance.rs`), and a lost quorum (`recover.rs`).

mod local;
mod rebalance;
mod recover;

use std::path::{Path, PathBuf};
use std::process::ExitCode;
use std::time::Duration;

use anyhow::Context as _;
use clap::Subcommand;
use levada_api::{
    BrokenLink, ClockSkew, Cluster, DiskState, ElectLeaders, Node, NodeDisk, NodeInvitation, PartitionCounts,
    PartitionReplicas, ReassignPartition,
};
use levada_client::{Client, ClientError};
use levada_model::span_text;
use levada_tls::write_private_file;
use serde_json::json;
use tokio::time::{Instant, sleep_until};

pub(crate) use self::local::LOCAL_DATA_DIR;
use crate::Connection;
use crate::confirmation::Confirmation;
use crate::failure::Usage;
use crate::output::{Printer, counted, node_list, note, table};
use crate::units::{seconds, within};

/// The time between two requests of a command that waits.
const POLL_INTERVAL: Duration = Duration::from_millis(250);
/// The maximum number of partitions in a table, so that the nodes above it stay on the screen.
const ROWS_MAX: usize = 20;

#[derive(Debug, Subcommand)]
pub(crate) enum ClusterCommand {
    /// Run a three-node cluster on this machine, for experiments.
    Local(local::LocalCommand),
    /// Show the nodes, the feature level, and the partitions that are not in sync.
    Describe {
        /// First wait until all voters are alive, all replicas are in sync, draining nodes are empty, and no rebalance
        /// is running. The command fails after this many seconds, or after a duration such as `10m`. It fails
        /// immediately if the cluster needs an operator.
        #[arg(long, value_name = "SECONDS", value_parser = within(seconds, 0..=u64::from(u32::MAX)))]
        wait: Option<u64>,
    },
    /// Write an invitation that lets one node join within an hour. This enables TLS between the nodes.
    Invite {
        /// The file to create. Copy it to the new node, and pass it to `serve --cluster-secret-file`.
        file: PathBuf,
    },
    /// Enable TLS between the nodes of a running cluster, and permanently invalidate its shared secret.
    Secure,
    /// Finalize an upgrade that `serve --hold-upgrade` has held, which enables the new features. Afterwards, no node
    /// can be rolled back.
    Finalize,
    /// Move all leaderships and replicas of a node to other nodes.
    Drain {
        /// The id of the node.
        node: u32,
        /// Stop draining, so that the node can receive replicas again.
        #[arg(long)]
        cancel: bool,
    },
    /// Permanently remove a drained or dead node. Its data directory cannot be used again.
    Remove {
        /// The id of the node.
        node: u32,
        #[command(flatten)]
        confirmation: Confirmation,
    },
    /// Move a partition to other nodes. The old replicas are deleted once the new replicas are in sync.
    Reassign {
        /// Name of the topic.
        topic: String,
        /// The partition to move.
        #[arg(long, short)]
        partition: u32,
        /// Ids of the nodes, separated by commas. The first node is the preferred leader.
        #[arg(long, required = true, value_name = "NODE", value_delimiter = ',')]
        replicas: Vec<u32>,
    },
    /// Spread each topic's replicas and leaders over all nodes, and wait until that is done. The rebalance copies as
    /// little data as possible.
    Rebalance(rebalance::RebalanceCommand),
    /// Elect the preferred leader of each partition, if that replica is in sync.
    Elect {
        /// Elect leaders only for this topic.
        topic: Option<String>,
        /// Elect a leader only for this partition.
        #[arg(long, short, requires = "topic")]
        partition: Option<u32>,
        /// Run an unclean election instead: any live replica can lead a partition that has no leader. Acknowledged
        /// records that the replica lacks are lost.
        #[arg(long)]
        unclean: bool,
        #[command(flatten)]
        confirmation: Confirmation,
    },
    /// Create a new cluster from one stopped node, after a majority of the voters is permanently lost.
    Recover {
        /// The data directory of the stopped node.
        #[arg(long, value_name = "DIR")]
        data_dir: PathBuf,
        /// Accept the loss of everything that this node does not have.
        #[arg(long, required_unless_present = "dry_run")]
        accept_loss: bool,
        /// Only list what would be lost. The node stays a member of its cluster.
        #[arg(long)]
        dry_run: bool,
        #[command(flatten)]
        confirmation: Confirmation,
    },
}

pub(crate) async fn run(
    command: ClusterCommand,
    connection: &Connection,
    mut printer: Printer,
) -> anyhow::Result<ExitCode> {
    match command {
        ClusterCommand::Local(command) => local::run(&command, printer).await?,
        ClusterCommand::Describe { wait } => return describe(&connection.client().await?, wait, printer).await,
        ClusterCommand::Invite { file } => invite(&connection.logged_in_client()?, &file, printer).await?,
        ClusterCommand::Secure => {
            connection.logged_in_client()?.secure_cluster().await?;
            let text = "the nodes call each other only over TLS; a new node needs `levada cluster invite`";
            printer.result(&json!({ "secured": true }), text)?;
        }
        ClusterCommand::Finalize => {
            connection.client().await?.finalize_upgrade().await?;
            let text = "the cluster has the feature level of its binaries; no node can return to a lower level";
            printer.result(&json!({ "finalized": true }), text)?;
        }
        ClusterCommand::Drain { node, cancel } => drain(&connection.client().await?, node, cancel, printer).await?,
        ClusterCommand::Rebalance(command) => {
            return rebalance::run(&command, &connection.client().await?, printer).await;
        }
        ClusterCommand::Remove { node, confirmation } => {
            let text = format!("Remove node {node} permanently? Its data directory cannot be used again.");
            confirmation.ask_text(text).await?;
            connection.client().await?.remove_node(node).await?;
            printer.result(&json!({ "removed": node }), format!("removed node {node}"))?;
        }
        ClusterCommand::Reassign { topic, partition, replicas } => {
            let changed =
                connection.client().await?.reassign(&ReassignPartition { topic, partition, replicas }).await?;
            printer.result(&changed, partition_table(&changed.partitions, "nothing has changed"))?;
        }
        ClusterCommand::Elect { topic, partition, unclean, confirmation } => {
            if unclean {
                confirmation
                    .ask_text("Elect leaders that may lack acknowledged records, and lose those records?")
                    .await?;
            }
            let changed = connection.client().await?.elect(&ElectLeaders { topic, partition, unclean }).await?;
            printer.result(&changed, partition_table(&changed.partitions, "no leader has changed"))?;
        }
        ClusterCommand::Recover { data_dir, dry_run, confirmation, .. } => {
            if !dry_run {
                let text =
                    "Start a new cluster from this node, and lose all that it lacks? --dry-run lists the losses.";
                confirmation.ask_text(text).await?;
            }
            recover::run(&data_dir, dry_run, printer)?;
        }
    }
    Ok(ExitCode::SUCCESS)
}

async fn invite(client: &Client, file: &Path, mut printer: Printer) -> anyhow::Result<()> {
    let name = file.display();
    if file.exists() {
        return Err(Usage(format!("{name} exists; each node needs its own invitation, so choose another name")).into());
    }
    let NodeInvitation { invitation, expires_at } = client.invite_node().await?;
    write_private_file(file, format!("{invitation}\n").as_bytes()).with_context(|| format!("cannot write {name}"))?;
    let text = format!("wrote {name}; within an hour, start one node with --cluster-secret-file {name}");
    Ok(printer.result(&json!({ "file": file, "expires_at": expires_at }), text)?)
}

/// A drain that cannot end still moves the leaders, which is all that a short stop needs. So it only warns.
async fn drain(client: &Client, node: u32, cancel: bool, mut printer: Printer) -> anyhow::Result<()> {
    client.set_draining(node, !cancel).await?;
    // The drain has begun, also if this principal may not describe the cluster.
    let cluster = if cancel { None } else { client.cluster().await.ok() };
    let obstacles = cluster.as_ref().map_or(&[][..], |cluster| &cluster.obstacles);
    let state = match (cancel, obstacles) {
        (true, _) => "not draining",
        (false, []) => "draining; `levada cluster describe` shows the progress",
        (false, _) => "draining, but the cluster needs an operator",
    };
    let result = json!({ "node": node, "draining": !cancel, "obstacles": obstacles });
    printer.result(&result, format!("node {node} is {state}"))?;
    printer.flush()?;
    for warning in obstacles.iter().cloned().chain(cluster.iter().flat_map(missing_nodes)) {
        note(format!("warning: {warning}"));
    }
    Ok(())
}

async fn describe(client: &Client, wait_s: Option<u64>, mut printer: Printer) -> anyhow::Result<ExitCode> {
    let deadline = Instant::now() + Duration::from_secs(wait_s.unwrap_or(0));
    let mut noted = Vec::new();
    let cluster = loop {
        match client.cluster().await {
            Ok(cluster)
                if Instant::now() >= deadline || is_blocked(&cluster) || failed_conditions(&cluster).is_empty() =>
            {
                break cluster;
            }
            Ok(cluster) => {
                let missing: Vec<_> = missing_nodes(&cluster).collect();
                missing.iter().filter(|line| !noted.contains(*line)).for_each(|line| note(format!("waiting: {line}")));
                noted = missing;
            }
            Err(error) if Instant::now() >= deadline || is_final(&error) => return Err(error.into()),
            Err(_) => {}
        }
        sleep_until(Instant::now() + POLL_INTERVAL).await;
    };
    printer.result(&cluster, cluster_text(&cluster))?;
    let Some(wait_s) = wait_s else { return Ok(ExitCode::SUCCESS) };
    let (when, failed) = match is_blocked(&cluster) {
        true => ("the wait cannot succeed:".to_owned(), cluster.obstacles),
        false => (format!("after {wait_s} s,"), failed_conditions(&cluster)),
    };
    failed.iter().for_each(|condition| note(format!("error: {when} {condition}")));
    Ok(if failed.is_empty() { ExitCode::SUCCESS } else { ExitCode::FAILURE })
}

/// Whether only an operator can get the cluster in sync. A description that no controller has confirmed proves nothing.
fn is_blocked(cluster: &Cluster) -> bool {
    cluster.warning.is_none() && !cluster.obstacles.is_empty()
}

/// Whether no wait changes the error. A node that restarts may refuse connections, and its proxy may answer instead.
fn is_final(error: &ClientError) -> bool {
    !error.is_retryable() && !matches!(error, ClientError::Unexpected { status: 500.., .. })
}

/// The dead nodes, which may be about to start. Without them, replicas may not get in sync, or find no place.
fn missing_nodes(cluster: &Cluster) -> impl Iterator<Item = String> {
    let dead = cluster.nodes.iter().filter(|node| cluster.warning.is_none() && !node.alive && !node.draining);
    dead.map(|node| describe_dead(cluster, node.id, "is dead; start it, or drain and remove it"))
}

/// A node with a broken link still runs, so it needs other advice than one that has stopped.
fn describe_dead(cluster: &Cluster, node: u32, if_stopped: &str) -> String {
    if cluster.broken_links.iter().any(|link| link.from == node || link.to == node) {
        format!("node {node} is out of service because of a broken link; repair the network")
    } else {
        format!("node {node} {if_stopped}")
    }
}

/// What `describe --wait` still waits for.
fn failed_conditions(cluster: &Cluster) -> Vec<String> {
    let quorum = cluster.warning.is_some().then(|| "no controller confirms the state of the cluster".to_owned());
    let nodes = cluster.nodes.iter().filter_map(|node| match node {
        Node { id, draining: true, replicas: 1.., .. } => Some(format!(
            "node {id} is draining and still has replicas; if no other node can take them, add a node, or accept fewer \
             replicas with `levada cluster remove {id}`"
        )),
        Node { id, voter: true, alive: false, draining: false, .. } => {
            Some(describe_dead(cluster, *id, "is a voter and is dead; start it or drain it"))
        }
        _ => None,
    });
    let partitions = (!cluster.out_of_sync.is_empty()).then(|| "the listed partitions are not in sync".to_owned());
    let rebalance = cluster.rebalancing.then(|| "a rebalance runs; see `levada cluster rebalance --status`".to_owned());
    quorum.into_iter().chain(partitions).chain(nodes).chain(rebalance).collect()
}

fn cluster_text(cluster: &Cluster) -> String {
    let Cluster { cluster_id, node, version, .. } = cluster;
    let PartitionCounts { total, under_replicated, below_minimum, leaderless, catching_up } = cluster.partitions;
    let warning = cluster.warning.as_ref().map(|warning| format!("\nwarning: {warning}")).unwrap_or_default();
    let links = cluster.broken_links.iter().map(|BrokenLink { from, to }| {
        format!("node {from} cannot call node {to}, so one of them counts as dead; repair the network")
    });
    let problems = links.chain(cluster.obstacles.iter().cloned()).chain(cluster.nodes.iter().filter_map(clock_warning));
    let problems: String = problems.map(|problem| format!("\nwarning: {problem}")).collect();
    let rebalance =
        if cluster.rebalancing { "\na rebalance runs; see `levada cluster rebalance --status`" } else { "" };
    let secured = if cluster.secured { "; the nodes use TLS" } else { "" };
    let commit = cluster.commit.as_ref().map(|commit| format!(", commit {commit}")).unwrap_or_default();
    let level = level_line(cluster);
    let rows = cluster.nodes.iter().map(|node| node_row(node, cluster));
    let nodes = table(["NODE", "ADDRESS", "RACK", "STATE", "ROLE", "LEADERS", "REPLICAS", "LEVEL", "FREE DISK"], rows);
    let in_sync = if warning.is_empty() { "all replicas are in sync" } else { "these numbers may be out of date" };
    let partitions = partition_table(&cluster.out_of_sync, in_sync);
    let partition_count = counted(total, "partition");
    format!(
        "cluster {cluster_id}, as node {node} (version {version}{commit}) knows it{secured}{level}{warning}{problems}{rebalance}\n\n\
         {nodes}\n\n\
         {partition_count}: {under_replicated} under-replicated, {below_minimum} below their minimum, {leaderless} leaderless, \
         {catching_up} catching up\n{partitions}"
    )
}

fn clock_warning(node: &Node) -> Option<String> {
    let ClockSkew { ahead_ms, uses_majority_time } = node.clock_skew?;
    let direction = if ahead_ms > 0 { "ahead of" } else { "behind" };
    let rest = if uses_majority_time {
        "the majority of the voters; the node uses the majority's time, and deletes nothing by age; synchronize its clock"
    } else {
        "a voter, and no majority agrees on the time; the node uses its own clock; synchronize the clocks"
    };
    // To the nearest second: an error of one millisecond would make 30 days look like an hour more.
    let span = span_text(ahead_ms.unsigned_abs().saturating_add(500) / 1_000 * 1_000);
    Some(format!("the clock of node {} is {span} {direction} {rest}", node.id))
}

/// Says whether a node can go back to an older version.
fn level_line(cluster: &Cluster) -> String {
    let level = cluster.feature_level;
    if cluster.warning.is_some() {
        return format!("\nfeature level {level} or higher: no controller confirms it");
    }
    let older = cluster.nodes.iter().filter(|node| node.pending_level.unwrap_or(node.feature_level) == level);
    let older: Vec<_> = older.map(|node| node.id).collect();
    if older.len() == cluster.nodes.len() {
        format!("\nfeature level {level}: no node can return to a version with a lower level")
    } else {
        let awaited = match older[..] {
            [] => "`levada cluster finalize`".to_owned(),
            [node] => format!("node {node}"),
            _ => format!("nodes {}", node_list(&older)),
        };
        format!(
            "\nfeature level {level}: the upgrade waits for {awaited}; until then, each node can return to a version with this level"
        )
    }
}

fn node_row(node: &Node, cluster: &Cluster) -> [String; 9] {
    // Only a controller finds out that a node has died or returned.
    let state = match (cluster.warning.is_some() && node.id != cluster.node, node.alive) {
        (true, _) => "unknown",
        (false, true) => "alive",
        (false, false) => "dead",
    };
    let role = match (cluster.controller == Some(node.id), node.voter) {
        (true, _) => "controller",
        (false, true) => "voter",
        (false, false) => "learner",
    };
    [
        node.id.to_string(),
        node.address.clone(),
        node.rack.as_deref().unwrap_or("-").to_owned(),
        [state, if node.draining { ", draining" } else { "" }].concat(),
        role.to_owned(),
        node.leaders.to_string(),
        node.replicas.to_string(),
        match node.pending_level {
            Some(pending) => format!("{}, {pending} pending", node.feature_level),
            None => node.feature_level.to_string(),
        },
        node.disk.map_or_else(|| "-".to_owned(), disk_text),
    ]
}

/// Such as `8.5 of 100.0 GiB, low`.
fn disk_text(NodeDisk { free_bytes, total_bytes, state }: NodeDisk) -> String {
    let (unit_bytes, unit) = if total_bytes < 1 << 30 { (1 << 20, "MiB") } else { (1 << 30, "GiB") };
    let [free, total] = [free_bytes, total_bytes].map(|bytes| bytes as f64 / f64::from(unit_bytes));
    let state = if state == DiskState::Ok { String::new() } else { format!(", {}", state.as_str()) };
    format!("{free:.1} of {total:.1} {unit}{state}")
}

fn partition_table(partitions: &[PartitionReplicas], if_empty: &str) -> String {
    if partitions.is_empty() {
        return if_empty.to_owned();
    }
    let rows = partitions.iter().take(ROWS_MAX).map(|p| {
        [
            p.topic.clone(),
            p.partition.to_string(),
            node_list(p.leader.as_slice()),
            node_list(&p.replicas),
            node_list(&p.isr),
            node_list(&p.eligible),
            node_list(&p.catching_up),
            node_list(&p.removing),
        ]
    });
    let more = if partitions.len() > ROWS_MAX { "\n… and more: see --output json" } else { "" };
    table(["TOPIC", "PARTITION", "LEADER", "REPLICAS", "IN SYNC", "ELIGIBLE", "CATCHING UP", "REMOVING"], rows) + more
}
