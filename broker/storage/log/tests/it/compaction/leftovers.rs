//! A crash in the middle of a swap and one damaged file: the new segment takes the place of its sources only where that
//! loses nothing, or less.

use std::assert_matches;

use levada_log::{CrashPlan, Recovery};

use super::crash::{Trace, cut_after, holds, reopen};
use super::*;

/// The disks that kills in the middle of a swap leave, each with the path of the new segment.
fn in_the_middle_of_a_swap(mut each: impl FnMut(&SimStorage, &str, &Trace)) {
    for changes in 0.. {
        let (disk, trace) = cut_after(changes);
        let disk = disk.restart();
        if let Some(swap) = disk.paths().into_iter().find(|path| path.contains(".swap-0")) {
            each(&disk, &swap, &trace);
        }
        if !trace.is_cut {
            break;
        }
    }
}

fn copy(disk: &SimStorage) -> SimStorage {
    disk.crash(&CrashPlan::all_kept())
}

/// How a file may be found: empty, cut short, all zeros, or with one bit flipped.
fn ruin(disk: &SimStorage, path: &str) -> Vec<SimStorage> {
    let bytes = disk.contents(path);
    let changed = |bytes: &[u8]| {
        let disk = copy(disk);
        disk.overwrite(path, bytes);
        disk
    };
    let flipped = copy(disk);
    flipped.corrupt(path, bytes.len() as u64 - 1, 1);
    vec![changed(b""), changed(&bytes[..bytes.len() / 2]), changed(&vec![0; bytes.len()]), flipped]
}

/// How many offsets are lost for a reader of the whole log.
fn lost_offsets(disk: &SimStorage) -> u64 {
    let (log, _): (_, Recovery) = reopen(&copy(disk)).expect("opens");
    let reader = log.reader();
    let end = log.marks().log_end;
    let mut at = Offset(0);
    let mut lost = 0;
    while at < end {
        let chunk = reader.read(at, 1 << 20, end).expect("reads");
        lost += chunk.gaps.iter().map(|gap| gap.to.0 - gap.from.0).sum::<u64>();
        at = chunk.next_offset;
    }
    lost
}

#[test]
fn a_damaged_swap_file_loses_nothing_while_its_sources_are_there() {
    let mut swaps = 0;
    in_the_middle_of_a_swap(|disk, swap, trace| {
        let without = copy(disk);
        let of_swap = disk.paths().into_iter().filter(|path| path.contains("swap") || path.contains("cleaned"));
        of_swap.for_each(|path| without.remove(path));
        if lost_offsets(&without) > 0 {
            return;
        }
        for (number, damaged) in ruin(disk, swap).iter().enumerate() {
            swaps += 1;
            holds(damaged, trace).unwrap_or_else(|error| panic!("ruin {number} of {swap}: {error}"));
        }
    });
    assert!(swaps > 20, "a vacuous proof: {swaps}");
}

#[test]
fn a_damaged_swap_file_whose_sources_are_partly_gone_costs_no_more_than_the_better_of_both() {
    let mut swaps = 0;
    let mut taken = 0;
    in_the_middle_of_a_swap(|disk, swap, _| {
        let without = copy(disk);
        let of_swap = disk.paths().into_iter().filter(|path| path.contains("swap") || path.contains("cleaned"));
        of_swap.for_each(|path| without.remove(path));
        let lost_without = lost_offsets(&without);
        if lost_without == 0 {
            return;
        }
        for damaged in ruin(disk, swap) {
            swaps += 1;
            let lost = lost_offsets(&damaged);
            assert!(lost > 0 && lost <= lost_without, "{lost} lost, {lost_without} without {swap}");
            taken += usize::from(lost < lost_without);
        }
    });
    assert!(swaps > 20 && taken > 0, "a vacuous proof: {taken} of {swaps}");
}

#[test]
fn a_recovery_that_gives_up_a_damaged_swap_may_be_cut_at_any_change() {
    let mut cuts = 0;
    in_the_middle_of_a_swap(|disk, swap, trace| {
        let damaged = copy(disk);
        damaged.overwrite(swap, b"");
        if lost_offsets(&damaged) > 0 {
            return;
        }
        for changes in 0.. {
            let first = copy(&damaged);
            first.fail_after(changes);
            let is_done = reopen(&first).is_ok();
            for plan in [CrashPlan::all_lost(), CrashPlan::all_kept(), CrashPlan::seeded(changes, 512)] {
                cuts += 1;
                let after = first.crash(&plan);
                holds(&after, trace).unwrap_or_else(|error| panic!("{swap}, cut after {changes}: {error}"));
            }
            if is_done {
                break;
            }
        }
    });
    assert!(cuts > 50, "a vacuous proof: {cuts}");
}

#[test]
fn a_pass_whose_output_cannot_be_read_back_fails_before_it_replaces_anything() {
    let disk = disk();
    let mut log = open(&disk, options());
    for n in 0..60 {
        put(&mut log, &format!("key-{}", n % 5), Some("value"), 0);
    }
    let end = log.marks().log_end;
    let plan = log.plan_compaction(Timestamp(0), end, true).expect("plans").expect("there is something");
    disk.garble_writes(true);
    let error = plan.run(&AtomicBool::new(false)).err().expect("is found");
    disk.garble_writes(false);
    assert_matches!(&error, CompactionError::Storage(error) if error.operation == "verify", "{error}");
    assert_eq!(offsets(&log, 0).len(), 60);
    compact(&mut log, 0);
    assert_eq!(offsets(&log, 0), (55..60).collect::<Vec<_>>());
    let (again, _) = reopen(&disk.restart()).expect("opens");
    assert_eq!(offsets(&again, 0).len(), 5);
}
