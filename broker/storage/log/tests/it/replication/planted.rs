//! Planted faults: each must be found, or the other tests prove nothing.

use levada_log::PlantedFaults;

use super::agreement::{SEEDS, agree};
use super::crash::{diverged, every_cut};
use super::pair::Plant;

/// Checks that the seeds find a planted bug. The same seeds find nothing without it.
fn is_found(plant: Plant) {
    agree(SEEDS, false, plant).expect_err("the fault goes unnoticed");
}

#[test]
fn that_a_follower_cuts_at_its_own_high_watermark_is_found() {
    is_found(Plant { cuts_at_high_watermark: true, ..Plant::default() });
}

#[test]
fn that_an_old_epoch_is_raised_is_found() {
    let faults = PlantedFaults { raise_epochs: true, ..PlantedFaults::default() };
    is_found(Plant { faults, ..Plant::default() });
}

#[test]
fn that_a_marker_above_the_high_watermark_ends_its_transaction_is_found() {
    let faults = PlantedFaults { any_marker_ends: true, ..PlantedFaults::default() };
    is_found(Plant { faults, ..Plant::default() });
}

#[test]
fn that_epochs_are_forgotten_before_their_batches_are_cut_is_found() {
    let faults = PlantedFaults { forget_epochs_first: true, ..PlantedFaults::default() };
    let plant = Plant { faults, ..Plant::default() };
    let found = (0..8).find_map(|seed| every_cut(&diverged(seed, false, plant).expect("lives"), 3).err());
    assert!(found.as_ref().is_some_and(|found| found.contains("damage")), "{found:?}");
}
