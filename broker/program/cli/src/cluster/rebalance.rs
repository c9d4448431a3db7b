//! `levada cluster rebalance`: shows the plan, or begins it and reports its progress.

use std::process::ExitCode;
use std::time::Duration;

use clap::Args;
use levada_api::{BeginRebalance, PartitionMove, Rebalance, RebalancePlan, RebalanceProgress, RebalanceState};
use levada_client::Client;
use levada_model::limits::JSON_INTEGER_MAX;
use levada_model::ordered;
use tokio::time::{Instant, sleep_until};

use super::{POLL_INTERVAL, ROWS_MAX};
use crate::output::{Printer, counted, node_list, note, table};
use crate::units::{size_bytes, within};

/// The least time between two lines of progress.
const REPORT_INTERVAL: Duration = Duration::from_secs(2);
/// How long the node may be unreachable while the command waits, so that it outlasts a restart.
const OUTAGE_MAX: Duration = Duration::from_secs(60);

#[derive(Debug, Args)]
pub(crate) struct RebalanceCommand {
    /// Show what would move, and change nothing.
    #[arg(long, group = "mode")]
    dry_run: bool,
    /// Return as soon as the rebalance has started.
    #[arg(long, group = "mode")]
    no_wait: bool,
    /// Show the last rebalance, and all partitions that are moving.
    #[arg(long, group = "mode")]
    status: bool,
    /// Cancel the running rebalance. Partitions that have not moved yet keep their replicas.
    #[arg(long, group = "mode")]
    cancel: bool,
    /// Throttle the copying to this many bytes per second and node, such as `50MiB`. This also changes a running
    /// rebalance. [default: 104857600]
    #[arg(long, value_name = "BYTES", value_parser = within(size_bytes, 1..=JSON_INTEGER_MAX))]
    #[arg(conflicts_with_all = ["dry_run", "status", "cancel"])]
    bytes_per_second: Option<u64>,
}

pub(super) async fn run(command: &RebalanceCommand, client: &Client, mut printer: Printer) -> anyhow::Result<ExitCode> {
    let &RebalanceCommand { dry_run, no_wait, status, cancel, bytes_per_second } = command;
    if dry_run {
        let plan = client.plan_rebalance().await?;
        if client.rebalance().await?.state == RebalanceState::Running {
            note("a rebalance runs, and this plan begins at its end; `levada cluster rebalance --status` shows it");
        }
        printer.result(&plan, plan_text(&plan))?;
        return Ok(ExitCode::SUCCESS);
    }
    let mut rebalance = match (status, cancel) {
        (true, _) => client.rebalance().await?,
        (_, true) => client.cancel_rebalance().await?,
        _ => client.begin_rebalance(&BeginRebalance { bytes_per_second }).await?,
    };
    let waits = !(no_wait || status || cancel);
    if waits && rebalance.state == RebalanceState::Running {
        note("the rebalance continues without this command; `levada cluster rebalance --cancel` ends it");
        rebalance = follow(client, rebalance).await?;
    }
    let moves = move_table(&rebalance.moves, rebalance.moves.len() as u64);
    printer.result(&rebalance, summary(&rebalance) + &moves)?;
    Ok(if waits && rebalance.state != RebalanceState::Done { ExitCode::FAILURE } else { ExitCode::SUCCESS })
}

/// Reports the progress until the rebalance ends.
async fn follow(client: &Client, mut rebalance: Rebalance) -> anyhow::Result<Rebalance> {
    let mut reported = String::new();
    let mut report_at = Instant::now();
    let mut answered_at = Instant::now();
    while rebalance.state == RebalanceState::Running {
        let line = summary(&rebalance);
        if line != reported && Instant::now() >= report_at {
            note(&line);
            (reported, report_at) = (line, Instant::now() + REPORT_INTERVAL);
        }
        sleep_until(Instant::now() + POLL_INTERVAL).await;
        match client.rebalance().await {
            Ok(newer) => (rebalance, answered_at) = (newer, Instant::now()),
            Err(error) if error.is_retryable() && answered_at.elapsed() < OUTAGE_MAX => {}
            Err(error) => return Err(error.into()),
        }
    }
    Ok(rebalance)
}

fn summary(rebalance: &Rebalance) -> String {
    let RebalanceProgress { moves, moves_done, moves_skipped, bytes, bytes_copied } = rebalance.progress;
    let state = match rebalance.state {
        RebalanceState::None => return "the cluster has had no rebalance".to_owned(),
        RebalanceState::Done if moves == 0 => return "the rebalance had nothing to move".to_owned(),
        RebalanceState::Done => "is done".to_owned(),
        RebalanceState::Cancelled => "was cancelled".to_owned(),
        RebalanceState::Running => format!("runs with at most {}/s for each node", size(rebalance.bytes_per_second)),
    };
    let kind = if rebalance.automatic { "automatic rebalance" } else { "rebalance" };
    let mut text = format!(
        "the {kind} {state}: {moves_done} of {}, {} of {}",
        counted(moves, "move"),
        size(bytes_copied),
        size(bytes)
    );
    if moves_skipped > 0 {
        text += &format!("; it skipped {} whose partitions or nodes have changed", counted(moves_skipped, "move"));
    }
    if let Some(reason) = &rebalance.waits_for {
        text += &format!("; it waits because {reason}");
    }
    text
}

fn plan_text(plan: &RebalancePlan) -> String {
    let rows = plan.nodes.iter().map(|node| {
        let before = node.before;
        let after = node.after;
        [
            node.id.to_string(),
            format!("{} -> {}", before.leaders, after.leaders),
            format!("{} -> {}", before.replicas, after.replicas),
            format!("{} -> {}", size(before.bytes), size(after.bytes)),
        ]
    });
    let total = match plan.move_count {
        0 => "a rebalance would move nothing".to_owned(),
        count => format!("a rebalance would make {}, and copy {}", counted(count, "move"), size(plan.bytes)),
    };
    let nodes = table(["NODE", "LEADERS", "REPLICAS", "SIZE"], rows);
    format!("{total}\n\n{nodes}{}", move_table(&plan.moves, plan.move_count))
}

/// Formats the moves as a table after an empty line. Returns an empty string if there are no moves.
fn move_table(moves: &[PartitionMove], count: u64) -> String {
    if moves.is_empty() {
        return String::new();
    }
    // The moves that copy most say most about the plan.
    let mut shown: Vec<_> = moves.iter().collect();
    ordered::sort_by_key(&mut shown, |reassignment| (!reassignment.running, u64::MAX - reassignment.bytes));
    let rows = shown.into_iter().take(ROWS_MAX).map(|reassignment| {
        let copied = if reassignment.running { size(reassignment.bytes_copied) } else { "-".to_owned() };
        [
            reassignment.topic.clone(),
            reassignment.partition.to_string(),
            node_list(&reassignment.from),
            node_list(&reassignment.to),
            size(reassignment.bytes),
            copied,
        ]
    });
    let more = if count > ROWS_MAX as u64 { "\n… and more: see --output json" } else { "" };
    format!("\n\n{}{more}", table(["TOPIC", "PARTITION", "FROM", "TO", "SIZE", "COPIED"], rows))
}

fn size(bytes: u64) -> String {
    let units = [(40, "TiB"), (30, "GiB"), (20, "MiB"), (10, "KiB")];
    match units.into_iter().find(|(bits, _)| bytes >> bits > 0) {
        Some((bits, unit)) => format!("{:.1} {unit}", bytes as f64 / (1_u64 << bits) as f64),
        None => format!("{bytes} B"),
    }
}
