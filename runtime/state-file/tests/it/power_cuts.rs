//! The process or the power ends at each change of the disk.

use levada_log::{CrashPlan, SimStorage};

use crate::support::{Changes, Content, Random, changed, content_of, create, disk, filled, key, open, write};

#[test]
fn a_power_cut_in_a_write_leaves_the_old_or_the_new_content() {
    let mut random = Random(1);
    let (disk, old) = filled(&mut random, 2, 100);
    cut_each_change(&disk, &old, &random.changes(500, 600));
}

#[test]
fn a_power_cut_in_a_compaction_leaves_the_old_or_the_new_content() {
    let disk = disk();
    let large: Changes = (0..9).map(|number| (key(number), Some(vec![7; 120_000]))).collect();
    write(&create(&disk).unwrap(), &large).unwrap();
    let changes = (0..9).map(|number| (key(number), Some(vec![8; 500]))).collect();
    cut_each_change(&disk, &changed(&Content::new(), &large), &changes);

    let file = open(&disk).unwrap();
    write(&file, &changes).unwrap();
    assert!(file.disk_bytes() < 200_000, "the write compacts the file: {}", file.disk_bytes());
}

#[test]
fn a_write_that_a_killed_process_has_not_synced_survives_a_later_power_cut() {
    let mut random = Random(2);
    let (disk, _) = filled(&mut random, 2, 100);
    let changes = random.changes(200, 200);
    let next = random.changes(400, 200);
    for steps in 0.. {
        let disk = disk.restart();
        let file = open(&disk).unwrap();
        disk.fail_after(steps);
        if write(&file, &changes).is_ok() {
            break;
        }
        let disk = disk.restart();
        let file = open(&disk).unwrap();
        let found = content_of(&file).unwrap();
        disk.fail_after(8);
        assert!(write(&file, &next).is_err());
        let file = open(&disk.crash(&CrashPlan::seeded(steps, 512))).unwrap();
        assert!(content_of(&file).unwrap() == found, "after {steps} changes");
    }
}

/// Cuts the power at each step of a write. Also checks that the file accepts the write again.
fn cut_each_change(before: &SimStorage, old: &Content, changes: &Changes) {
    let new = changed(old, changes);
    for steps in 0.. {
        let disk = before.restart();
        let file = open(&disk).unwrap();
        disk.fail_after(steps);
        let is_stored = write(&file, changes).is_ok();
        let plans =
            [CrashPlan::seeded(steps, 1), if steps % 2 == 0 { CrashPlan::all_lost() } else { CrashPlan::all_kept() }];
        for (number, plan) in plans.iter().enumerate() {
            let file = open(&disk.crash(plan)).unwrap_or_else(|error| panic!("{steps} changes, {plan:?}: {error}"));
            let found = content_of(&file).unwrap();
            assert!(found == new || (found == *old && !is_stored), "{steps} changes, {plan:?}");
            if number as u64 == steps % 5 {
                write(&file, changes).unwrap();
                assert!(content_of(&file).unwrap() == new, "{steps} changes, {plan:?}");
            }
        }
        if is_stored && content_of(&file).is_ok() {
            assert!(steps > 10, "the write has few changes");
            return;
        }
    }
}
