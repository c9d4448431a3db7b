//! Bugs planted in the log. The checker must find each with the seeds that pass without it.

use std::time::Duration;

use levada_log::PlantedFaults;

use super::SEEDS;
use super::run::{Ends, Run};

/// An engine with a bug may hang.
const PATIENCE: Duration = Duration::from_secs(5);

/// The names of the rules that a bug breaks.
async fn found(faults: PlantedFaults) -> Vec<String> {
    let mut rules = Vec::new();
    for seed in 0..SEEDS {
        // A stalled load does not show the cause.
        if rules.iter().all(|rule| rule == "NothingUnexpected") {
            let violations = Run { seed, ends: Ends::Any, faults, patience: PATIENCE }.violations().await;
            rules.extend(violations.iter().map(|violation| format!("{:?}", violation.rule)));
        }
    }
    rules.sort_unstable();
    rules.dedup();
    rules
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn skipped_syncs_are_detected() {
    let rules = found(PlantedFaults { skip_sync: true, ..PlantedFaults::default() }).await;
    assert!(rules.iter().any(|rule| rule == "NothingLost"), "{rules:?}");
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn aborted_transactions_forgotten_after_a_restart_are_detected() {
    let rules = found(PlantedFaults { forget_aborted: true, ..PlantedFaults::default() }).await;
    assert!(rules.iter().any(|rule| rule == "NoAbortedRead"), "{rules:?}");
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn ignored_epochs_are_detected() {
    let rules = found(PlantedFaults { ignore_epoch: true, ..PlantedFaults::default() }).await;
    assert!(rules.iter().any(|rule| rule == "Fencing"), "{rules:?}");
}
