//! Transactions of many producers, with kills, power cuts and restarts. `levada_history` checks the history of each
//! run. It must also find bugs that are planted in the log.
//!
//! A longer soak: `LEVADA_HISTORY_SEEDS=1000`.

pub(crate) mod client;
pub(crate) mod node;
mod planted;
pub(crate) mod run;

use levada_harness::LONG;
use levada_log::PlantedFaults;
use levada_soak::quick_or_full;

use self::run::{Ends, Run};

/// Number of runs with power cuts. At least one must find a planted bug.
const SEEDS: u64 = 3;

fn seeds() -> u64 {
    std::env::var("LEVADA_HISTORY_SEEDS")
        .ok()
        .map_or(quick_or_full(1, SEEDS), |seeds| seeds.parse().expect("a number of seeds"))
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn transactions_keep_all_guarantees_over_power_cuts() {
    for seed in 0..seeds() {
        Run { seed, ends: Ends::Any, faults: PlantedFaults::default(), patience: LONG * 4 }.holds().await;
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn transactions_in_the_page_cache_keep_all_guarantees_over_kills() {
    for seed in 0..seeds() {
        Run { seed, ends: Ends::NoPowerCuts, faults: PlantedFaults::default(), patience: LONG * 4 }.holds().await;
    }
}
