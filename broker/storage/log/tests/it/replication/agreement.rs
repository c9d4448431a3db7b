//! Random lives of two replicas, each decided by its seed.

use super::pair::{Failure, Pair, Plant};

const STEPS: usize = 120;
pub(super) const SEEDS: u64 = 300;

/// Runs the life of a seed. Says what is wrong.
pub(super) fn live(seed: u64, compacts: bool, plant: Plant) -> Result<Pair, String> {
    let mut pair = Pair::new(seed, plant);
    for step in 0..STEPS {
        pair.step(compacts).map_err(|failure| match failure {
            Failure::Cut => format!("seed {seed}, step {step}: the disk failed"),
            Failure::Wrong(what) => format!("seed {seed}, step {step}: {what}"),
        })?;
    }
    Ok(pair)
}

/// Runs the lives of some seeds, and compares the logs in the end. Says which seeds fail, and how.
pub(super) fn agree(seeds: u64, compacts: bool, plant: Plant) -> Result<(), String> {
    let run =
        |seed| live(seed, compacts, plant)?.agrees().map_err(|failure| format!("seed {seed}, in the end: {failure:?}"));
    let failures: Vec<String> = (0..seeds).filter_map(|seed| run(seed).err()).collect();
    if failures.is_empty() { Ok(()) } else { Err(failures.join("\n")) }
}

#[test]
fn two_replicas_agree_after_any_elections_crashes_and_cuts() {
    agree(SEEDS, false, Plant::default()).unwrap_or_else(|error| panic!("{error}"));
}

#[test]
fn two_replicas_that_compact_their_logs_agree_on_what_is_left() {
    agree(SEEDS, true, Plant::default()).unwrap_or_else(|error| panic!("{error}"));
}

#[test]
fn a_seed_decides_all_of_a_life() {
    let [first, second] = [0, 1].map(|_| live(5, false, Plant::default()).expect("lives"));
    assert!(all_files(&first) == all_files(&second) && first.high_watermark.0 > 20);
}

fn all_files(pair: &Pair) -> Vec<(Vec<u8>, String)> {
    let disks = pair.replicas.iter().map(|replica| &replica.disk);
    disks.flat_map(|disk| disk.paths().into_iter().map(|path| (disk.contents(&path), path))).collect::<Vec<_>>()
}
