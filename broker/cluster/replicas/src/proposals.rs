//! What replicas propose to the metadata: leaders their in-sync sets and the starts of their epochs, and damaged copies
//! their resignation. One command has the changes of all partitions. A change is proposed again until its row has a
//! higher version.

use std::collections::BTreeSet;
use std::sync::Arc;
use std::time::Duration;

use levada_metadata::Command;
use levada_model::Vital;
use levada_partition::PartitionKey;
use levada_replication::RowChange;
use levada_threads::run_blocking;
use tokio::time::{Instant, sleep_until, timeout};

use crate::{Replica, Replicas};

/// The least time between two rounds, each of which checks all replicas.
const PAUSE: Duration = Duration::from_millis(10);

/// Versions of rows.
type Versions = BTreeSet<(PartitionKey, u64)>;

/// Proposes until the future is dropped.
pub(crate) async fn run(replicas: Arc<Replicas>) {
    let _vital = Vital;
    let interval = Duration::from_millis(replicas.directory.timing().heartbeat_ms);
    let mut applied = Versions::new();
    loop {
        replicas.assignments.wait_for(|_| (!replicas.state.lock().replicas.is_empty()).then_some(())).await;
        let _ = timeout(interval, replicas.directory.proposal_due().notified()).await;
        // Its followers cannot fetch, but must stay in sync. The controller moves its leaderships.
        if replicas.directory.fenced().is_some() {
            continue;
        }
        let (commands, versions) = {
            let replicas = replicas.clone();
            run_blocking(move || collect(&replicas, &applied)).await
        };
        applied = versions;
        for command in commands {
            tracing::debug!(node = %replicas.metadata.node(), ?command, "replicas propose a change");
            if let Err(error) = replicas.metadata.propose(command).await {
                tracing::warn!(%error, "the in-sync sets stay as they are for now");
                applied.clear();
                sleep_until(Instant::now() + interval).await;
            }
        }
        sleep_until(Instant::now() + PAUSE).await;
    }
}

/// The commands to propose, and the versions that they end. A version that is `applied` has ended already, and its
/// replica will soon get the newer row. Blocks.
fn collect(replicas: &Replicas, applied: &Versions) -> (Vec<Command>, Versions) {
    let all: Vec<_> = replicas.state.lock().replicas.values().cloned().collect();
    let mut resignations = Vec::new();
    let mut sets = Vec::new();
    let mut versions = Versions::new();
    let mut elections = Vec::new();
    for Replica { partition: replica, row, .. } in all {
        let key @ (topic, partition) = replica.key();
        if replica.resign_if_damaged() {
            versions.insert((key, row.version));
            let resignation = RowChange { topic, partition, version: row.version, change: replicas.metadata.node() };
            if !applied.contains(&(key, row.version)) {
                resignations.push(resignation);
            }
        } else if let Some((version, change)) =
            replica.isr_proposal().filter(|(_, change)| change.epoch == row.leader_epoch)
        {
            versions.insert((key, version));
            if applied.contains(&(key, version)) {
                continue;
            }
            if let [(successor, _)] = change.members[..]
                && successor != replicas.metadata.node()
            {
                tracing::warn!(path = %replica.path().display(), %successor, "another replica has a longer log and takes over");
            }
            match change.unclean_election(&row) {
                Some(change) => elections.push(RowChange { topic, partition, version, change }),
                None => sets.push(RowChange { topic, partition, version, change }),
            }
        }
    }
    let resign = (!resignations.is_empty()).then_some(Command::Resign(resignations));
    let alter = (!sets.is_empty()).then_some(Command::AlterIsr(sets));
    let elect = (!elections.is_empty()).then_some(Command::ChangeReplicas(elections));
    (resign.into_iter().chain(alter).chain(elect).collect(), versions)
}
