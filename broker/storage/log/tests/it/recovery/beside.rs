//! Syncs beside the appends: power cuts across unsynced rolls, between the stages of a settlement, and after syncs that
//! overlap writes.

use levada_log::{CrashPlan, Fate, Pending, PlantedFaults, SimStorage};
use levada_model::{Offset, Timestamp};
use levada_soak::{quick_or_full, soak};

use super::power_cut::{Plant, cut_after, cut_recoveries, every_cut, kill_everywhere, random_cuts};
use super::trace::Operation::{
    AllowUnsyncedRolls, BeginSettling, BeginSync, EndSync, Expire, Maintain, NextEpoch, PrepareAhead, Retain, Settle,
    Stage, Sync, Truncate, Write,
};
use super::trace::{Operation, Runner, Source, draw, random};
use super::verdict::after_power_cut;
use super::{disk, open, options};

/// The calls that take a settlement through all its stages.
const STAGES: usize = 5;

/// A batch of a little more than half a segment, so each one rolls.
fn large(producer: i64) -> [Operation; 2] {
    [Stage { source: Source::Producer(producer), records: 4, value_bytes: 120 }, Write]
}

fn small(producer: i64) -> [Operation; 2] {
    [Stage { source: Source::Producer(producer), records: 1, value_bytes: 10 }, Write]
}

fn trace() -> Vec<Operation> {
    let mut trace = vec![AllowUnsyncedRolls(true)];
    // Two rolls without a sync, and writes between all stages of their settlements.
    trace.extend([large(1), large(2), large(1)].concat());
    for _ in 0..STAGES {
        trace.extend([Settle, Settle].into_iter().chain(small(2)));
    }
    // A sync across a roll, as for a marker, and one that overlaps a write and a roll.
    trace.extend(large(1).into_iter().chain([Sync]).chain(small(1)).chain([BeginSync]));
    trace.extend(small(2).into_iter().chain(large(2)).chain([EndSync]));
    // Retention stops at the unsettled segments, and a truncation settles them.
    trace.extend([Retain { bytes: Some(0) }, Expire, Retain { bytes: None }, Truncate { before: 24 }]);
    // While a checkpoint is synced, a sync would write another one, and a new epoch does.
    trace.extend(small(1).into_iter().chain([BeginSettling, Settle, Settle, Settle]).chain(small(2)));
    trace.extend([Sync, NextEpoch].into_iter().chain(small(1)));
    // The topic begins to promise syncs while a roll is unsettled.
    trace.extend(large(1).into_iter().chain([AllowUnsyncedRolls(false), Sync, PrepareAhead]));
    trace.extend(large(2).into_iter().chain([BeginSync]).chain(small(1)).chain([EndSync]));
    trace
}

fn run(trace: &[Operation]) -> (SimStorage, Runner) {
    let disk = disk(512);
    let mut runner = Runner::new(open(&disk, options(), false, PlantedFaults::default()).expect("opens").0);
    runner.run(trace);
    assert!(!runner.model.is_cut, "the trace has a mistake");
    (disk, runner)
}

/// A log with so many unsynced rolls, and 4 offsets in each segment.
fn rolled(rolls: usize) -> (SimStorage, Runner) {
    run(&[vec![AllowUnsyncedRolls(true)], large(1).repeat(1 + rolls)].concat())
}

fn segments(disk: &SimStorage) -> usize {
    disk.paths().iter().filter(|path| path.ends_with(".log")).count()
}

fn syncs(disk: &SimStorage) -> u64 {
    disk.file_syncs() + disk.dir_syncs()
}

#[test]
fn a_power_cut_at_any_change_beside_syncs_keeps_what_was_synced_and_cuts_only_the_tail() {
    every_cut(&trace(), Plant::default(), 512, 5).expect("holds");
}

#[test]
fn a_kill_beside_syncs_keeps_all_that_was_written() {
    kill_everywhere(&trace());
}

#[test]
fn a_recovery_of_unsynced_rolls_that_is_cut_itself_loses_nothing() {
    cut_recoveries(&[vec![AllowUnsyncedRolls(true)], large(1).repeat(4), vec![Settle; STAGES]].concat());
}

#[test]
fn a_random_trace_with_syncs_beside_it_survives_a_power_cut_anywhere() {
    for seed in 0..quick_or_full(12, 40) * soak() {
        let mut state = seed + 77;
        let mut trace = vec![AllowUnsyncedRolls(true)];
        for operation in random(seed, 60) {
            trace.push(if matches!(operation, Sync | PrepareAhead) && seed % 4 > 0 { Write } else { operation });
            trace.extend(match draw(&mut state) % 24 {
                0..=5 => vec![Settle],
                6..=7 => vec![BeginSync],
                8..=9 => vec![EndSync],
                10 => vec![Write, BeginSettling],
                11 => vec![Expire],
                12 => vec![AllowUnsyncedRolls(!draw(&mut state).is_multiple_of(4))],
                _ => Vec::new(),
            });
        }
        random_cuts(&trace, seed);
    }
}

#[test]
fn a_roll_without_the_tag_and_a_sync_that_counts_for_later_writes_are_found() {
    let unmarked = PlantedFaults { roll_untagged: true, ..PlantedFaults::default() };
    let covering = PlantedFaults { sync_covers_later: true, ..PlantedFaults::default() };
    for (faults, words) in [(unmarked, "a power cut damages nothing"), (covering, "was acknowledged")] {
        let found = every_cut(&trace(), Plant { faults, ..Plant::default() }, 512, 5).expect_err("it goes unnoticed");
        assert!(found.contains(words), "{found}");
    }
}

#[test]
fn four_rolls_need_no_sync_and_the_fifth_settles_them() {
    let unrolled = syncs(&rolled(0).0);
    let (disk, runner) = rolled(4);
    assert_eq!((segments(&disk), syncs(&disk), runner.log.marks().synced_end), (5, unrolled, Offset(0)));
    let (_, runner) = rolled(5);
    assert_eq!((runner.log.marks().synced_end, runner.log.is_settling()), (Offset(20), false));
}

#[test]
fn the_first_roll_after_the_permission_syncs_because_the_mark_is_not_durable() {
    let (_, mut runner) = run(&[&large(1)[..], &[AllowUnsyncedRolls(true)], &large(1), &large(1)].concat());
    assert_eq!(runner.log.marks().synced_end, Offset(4));
    runner.run(&[Settle; STAGES]);
    assert_eq!((runner.log.marks().synced_end, runner.log.is_settling()), (Offset(8), false));
}

#[test]
fn older_programs_can_read_the_checkpoint_unless_unsynced_rolls_are_allowed() {
    for is_allowed in [false, true] {
        let (disk, _) =
            run(&[vec![AllowUnsyncedRolls(is_allowed)], large(1).repeat(3), vec![Maintain { wait_ms: 0 }]].concat());
        let checkpoint = disk.contents("/p/checkpoint");
        assert_eq!([checkpoint[5], checkpoint[4096 + 5]], [1 + u8::from(is_allowed); 2], "the versions of the slots");
    }
}

#[test]
fn a_segment_after_an_incomplete_one_is_removed_and_never_comes_back() {
    let (disk, runner) = rolled(2);
    let fates = disk.pending().into_iter().map(|pending| match pending {
        Pending::Block { path, .. } if path.ends_with("04.log") => Fate::Lost,
        _ => Fate::Kept,
    });
    let crashed = disk.crash(&CrashPlan::fates(fates.collect()));
    // A recovery that is killed at any change, and one more.
    for changes in 0.. {
        let killed = crashed.restart();
        killed.fail_after(changes);
        let is_done = open(&killed, options(), false, PlantedFaults::default()).is_ok();
        let disk = killed.restart();
        let (log, _) = open(&disk, options(), false, PlantedFaults::default()).expect("opens");
        assert_eq!((log.marks().log_end, segments(&disk.crash(&CrashPlan::all_lost()))), (Offset(4), 2), "{changes}");
        after_power_cut(&disk, &runner.model, PlantedFaults::default()).expect("holds");
        if is_done {
            break;
        }
    }
}

#[test]
fn damage_below_the_recovery_point_of_a_marked_log_cuts_nothing() {
    let (disk, mut runner) = rolled(2);
    runner.run(&[Sync]);
    let killed = disk.restart();
    killed.corrupt("/p/00000000000000000004.log", 100, 1);
    let (log, recovery) = open(&killed, options(), false, PlantedFaults::default()).expect("opens");
    let lost: Vec<_> = recovery.damage.iter().map(|damage| (damage.from.0, damage.to.0)).collect();
    assert_eq!((log.marks().log_end, lost), (Offset(12), vec![(4, 8)]));
}

#[test]
fn a_recovered_segment_is_no_older_for_retention_than_its_last_append() {
    let (disk, _) =
        cut_after(u64::MAX, &[vec![AllowUnsyncedRolls(true)], large(1).repeat(2)].concat(), Plant::default(), 512);
    let storage = std::sync::Arc::new(disk.restart());
    let opened =
        levada_log::PartitionLog::open(storage, "/p".as_ref(), crate::IDENTITY, options(), Timestamp(500), false);
    let (extents, _) = opened.expect("opens").0.reader().extents(Offset(0), Timestamp(900)).expect("reads");
    assert_eq!(extents[0].newest, Timestamp(500));
}

#[test]
fn a_roll_is_still_unsettled_after_a_kill_so_its_producers_outlive_its_segment() {
    for is_synced in [false, true] {
        let mut trace = [&[AllowUnsyncedRolls(true)][..], &large(1), &large(2), &large(3)].concat();
        if is_synced {
            trace.push(Sync);
        }
        let (disk, first) = run(&trace);
        // The second recovery must find the rolls too.
        let disk = disk.restart();
        open(&disk, options(), false, PlantedFaults::default()).expect("opens");
        let disk = disk.restart();
        let mut runner = Runner::new(open(&disk, options(), false, PlantedFaults::default()).expect("opens").0);
        runner.model = first.model;
        runner.run(&[Retain { bytes: Some(0) }, Expire]);
        assert_eq!(runner.log.marks().log_start, Offset(0));
        runner.run(&[Truncate { before: 8 }]);
        assert_eq!(segments(&disk), 1);
        after_power_cut(&disk.restart(), &runner.model, PlantedFaults::default()).expect("all producers are known");
    }
}

#[test]
fn retention_takes_only_settled_segments() {
    let (_, mut runner) = rolled(2);
    runner.run(&[Sync, Retain { bytes: Some(0) }, Expire]);
    assert_eq!(runner.log.marks().log_start, Offset(0));
    runner.run(&[Settle; STAGES]);
    runner.run(&[Expire]);
    assert_eq!(runner.log.marks().log_start, Offset(4));
}

#[test]
fn syncs_from_before_a_cut_count_for_nothing_after_it() {
    let (disk, mut runner) = rolled(2);
    let settling = runner.log.continue_settling(Offset(12)).expect("writes").expect("has syncs");
    let syncing = runner.log.begin_sync().expect("writes").expect("has syncs");
    syncing.run().expect("syncs");
    assert_eq!(runner.log.truncate_back(Offset(4)).expect("cuts"), Offset(4));
    runner.model.batches.truncate(1);
    runner.run(&large(2).repeat(2));
    for syncs in [settling, syncing] {
        runner.log.end_sync(&syncs).expect("has nothing to do");
    }
    assert_eq!((runner.log.marks().synced_end, runner.log.marks().log_end), (Offset(4), Offset(12)));
    for seed in 0..20 {
        after_power_cut(&disk.crash(&CrashPlan::seeded(seed, 512)), &runner.model, PlantedFaults::default())
            .expect("holds");
    }
}

#[test]
fn a_failed_sync_beside_the_writer_fails_all_later_syncs() {
    let (disk, mut runner) = rolled(1);
    let settling = runner.log.continue_settling(Offset(8)).expect("writes").expect("has syncs");
    disk.fail_sync(true);
    settling.run().expect_err("the disk fails");
    disk.fail_sync(false);
    runner.run(&small(1));
    runner.log.sync().expect_err("the kernel may have dropped the pages");
    assert_eq!(runner.log.marks().synced_end, Offset(0));
}

#[test]
fn a_settlement_continues_when_a_file_descriptor_is_free_again() {
    let (disk, mut runner) = rolled(1);
    while runner.log.is_settling() {
        disk.set_open_files_max(0);
        let ran = runner.log.continue_settling(Offset(8)).and_then(|syncs| syncs.map_or(Ok(()), |syncs| syncs.run()));
        assert!(ran.as_ref().err().is_none_or(|error| error.is_out_of_files()), "{ran:?}");
        disk.heal();
        runner.run(&[Settle]);
        assert!(!runner.model.is_cut);
    }
    assert_eq!(runner.model.synced_end, Offset(4));
    after_power_cut(&disk.crash(&CrashPlan::all_lost()), &runner.model, PlantedFaults::default()).expect("holds");
}
