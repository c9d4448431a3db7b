//! The task of the controller that keeps internal topics as safe as the quorum, removes replaced nodes, runs a
//! rebalance, and begins one when a node has joined. All its state is in the metadata, except the wait after a join.
//! Not here: the rules (`levada_metadata`).

use std::sync::Arc;
use std::time::Duration;

use levada_metadata::{Command, Image};
use levada_model::{NodeId, limits};
use levada_node_context::Context;
use tokio::time::{Instant, sleep_until, timeout};

use super::controller::ROUND_PAUSE;
use super::rebalance::{begin_command, full_nodes, plan};

/// The nodes that accept work, and since when. One of them has had no part in a rebalance.
type Joined = Option<(Vec<NodeId>, Instant)>;

/// Runs until the metadata close. It sets a timer only while a rebalance runs or is due.
pub(crate) async fn run_upkeep(context: Arc<Context>) {
    let changes = context.metadata.changes();
    let mut joined = None;
    while let Some(seen) = changes.read(|count| *count) {
        let image = context.metadata.image();
        // A single node has work here too, if it comes from a larger cluster or from the backup of one.
        let is_in_charge = context.metadata.controller() == Some(context.node());
        let is_waiting = is_in_charge && run_round(&context, &image, &mut joined).await;
        drop(image);
        let changed = changes.wait_for(|count| (*count != Some(seen)).then_some(()));
        if is_waiting {
            sleep_until(Instant::now() + ROUND_PAUSE).await;
            let _ = timeout(Duration::from_millis(context.cluster.timing.heartbeat_ms), changed).await;
        } else {
            joined = None;
            changed.await;
        }
    }
}

/// Returns whether a later round can find work in the same image.
async fn run_round(context: &Context, image: &Arc<Image>, joined: &mut Joined) -> bool {
    let voters = context.metadata.voters();
    let mut commands = image.internal_topic_changes(voters.len());
    commands.extend(image.removals_of_replaced(&voters));
    commands.extend(image.next_rebalance_change(&full_nodes(context)).map(Command::Rebalance));
    commands.extend(begin_after_join(context, image, joined).await);
    let is_waiting = !commands.is_empty() || joined.is_some() || image.running_rebalance().is_some();
    for command in commands {
        if let Err(error) = context.metadata.propose(command).await {
            tracing::debug!(%error, "internal topics or the rebalance are changed later");
            break;
        }
    }
    is_waiting
}

/// Begins a rebalance once the nodes have stayed the same for a while, so that nodes which join together share one.
async fn begin_after_join(context: &Context, image: &Arc<Image>, joined: &mut Joined) -> Option<Command> {
    let earlier = joined.take();
    if !context.cluster.auto_rebalance || image.was_always_alone() || image.running_rebalance().is_some() {
        return None;
    }
    let nodes: Vec<_> = image.nodes.working().collect();
    if image.rebalance.as_ref().is_some_and(|last| nodes.iter().all(|node| last.nodes.contains(node))) {
        return None;
    }
    let (_, since) = joined.insert(earlier.filter(|(known, _)| *known == nodes).unwrap_or((nodes, Instant::now())));
    if since.elapsed() < Duration::from_millis(context.cluster.timing.preferred_leader_ms) {
        return None;
    }
    *since = Instant::now();
    // A plan would have to leave out the partitions that move.
    if image.all_rows().any(|row| row.is_reassigning()) {
        return None;
    }
    let planned = plan(context, image).await;
    let plan = planned.inspect_err(|error| tracing::warn!(%error, "the automatic rebalance begins later")).ok()?;
    tracing::info!(moves = plan.moves.len(), "a rebalance begins because a node has joined");
    Some(begin_command(image, plan, limits::REBALANCE_BYTES_PER_SECOND_DEFAULT, true))
}
