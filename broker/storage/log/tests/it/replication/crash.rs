//! Power cuts at every change of the disk of a follower that cuts its log, starts over, or copies.

use levada_log::CrashPlan;
use levada_soak::quick_or_full;

use super::agreement::live;
use super::pair::{Failure, Pair, Plant};

/// Cuts the power after each change while the follower catches up. Then nothing is damaged, and it can catch up.
pub(super) fn every_cut(pair: &Pair, plans: u64) -> Result<u64, String> {
    let follower = pair.follower();
    for changes in 0.. {
        let mut cut = pair.fork();
        cut.replicas[follower].disk.fail_after(changes);
        let is_done = match cut.catch_up() {
            Ok(()) => true,
            Err(Failure::Cut) => false,
            Err(Failure::Wrong(what)) => return Err(what),
        };
        let seeded = (0..plans).map(|plan| CrashPlan::seeded(changes << 20 | plan, 512));
        for (number, plan) in [CrashPlan::all_lost(), CrashPlan::all_kept()].into_iter().chain(seeded).enumerate() {
            let mut crashed = cut.fork();
            crashed.replicas[follower].disk = cut.replicas[follower].disk.clone();
            let done = crashed.crash(follower, &plan).and_then(|()| crashed.agrees());
            done.map_err(|failure| format!("cut after {changes} changes, plan {number}: {failure:?}"))?;
        }
        if is_done {
            return Ok(changes);
        }
    }
    unreachable!("it catches up at last")
}

/// Replicas whose logs differ in several segments and epochs.
pub(super) fn diverged(seed: u64, compacts: bool, plant: Plant) -> Result<Pair, String> {
    let mut pair = live(seed, compacts, plant)?;
    let mut prepare = || -> Result<(), Failure> {
        pair.catch_up()?;
        for _ in 0..2 {
            // Each of them leads for a while, and the other hears nothing.
            for _ in 0..12 {
                pair.append_as_leader()?;
            }
            pair.elect(pair.follower())?;
        }
        for _ in 0..12 {
            pair.append_as_leader()?;
        }
        Ok(())
    };
    prepare().map_err(|failure| format!("{failure:?}"))?;
    Ok(pair)
}

#[test]
fn a_power_cut_while_a_log_is_cut_leaves_no_hole_and_no_forgotten_epoch() {
    for seed in 0..quick_or_full(2, 5) {
        let pair = diverged(seed, seed % 2 == 1, Plant::default()).unwrap_or_else(|error| panic!("{error}"));
        let changes = every_cut(&pair, 3).unwrap_or_else(|error| panic!("seed {seed}: {error}"));
        assert!(changes > 20, "a vacuous proof: {changes}");
    }
}

#[test]
fn a_power_cut_while_a_log_starts_over_leaves_the_old_one_or_an_empty_one_or_the_new_one() {
    for seed in 0..5 {
        let mut pair = diverged(seed, seed % 2 == 1, Plant::default()).unwrap_or_else(|error| panic!("{error}"));
        pair.leave_behind().unwrap_or_else(|failure| panic!("{failure:?}"));
        let changes = every_cut(&pair, 3).unwrap_or_else(|error| panic!("seed {seed}: {error}"));
        assert!(changes > 20, "a vacuous proof: {changes}");
    }
}
