//! Damage in a source: below the log start it does not matter, and above it an operator may accept the loss, which
//! leaves a marked gap.

use levada_log::Damage;

use super::*;

/// Ten keys updated ten times, in segments of some batches.
fn updated(disk: &SimStorage) -> PartitionLog {
    let mut log = open(disk, options());
    for n in 0..100 {
        put(&mut log, &format!("key-{}", n % 10), Some("value"), 0);
    }
    log
}

/// Damages the batch of one record that begins at this offset of the second segment; its offsets.
fn damage(disk: &SimStorage) -> Damage {
    let path = disk.paths().into_iter().filter(|path| path.ends_with(".log")).nth(1).expect("a second segment");
    let bytes = disk.contents(&path);
    let size = u64::from(u32::from_be_bytes(bytes[8..12].try_into().expect("4 bytes"))) + 12;
    // The second batch of the segment.
    disk.corrupt(&path, size + 65, 1);
    let base = u64::from_be_bytes(bytes[..8].try_into().expect("8 bytes"));
    Damage { from: Offset(base + 1), to: Offset(base + 2) }
}

/// The gaps that a reader of the whole log gets.
fn gaps(log: &PartitionLog) -> Vec<Damage> {
    let reader = log.reader();
    let end = log.marks().log_end;
    let mut at = log.marks().log_start;
    let mut gaps = Vec::new();
    while at < end {
        let chunk = reader.read(at, 300, end).expect("reads");
        gaps.extend(chunk.gaps);
        at = chunk.next_offset;
    }
    gaps
}

fn accept(log: &mut PartitionLog) -> CompactionPass {
    let end = log.marks().log_end;
    let plan = log.plan_compaction(Timestamp(0), end, true).expect("plans").expect("there is something");
    let compacted = plan.accept_loss().run(&AtomicBool::new(false)).expect("runs");
    log.install_compacted(compacted).expect("installs").expect("nothing changed meanwhile")
}

#[test]
fn damage_below_the_log_start_stops_no_pass() {
    let disk = disk();
    let mut log = updated(&disk);
    let damaged = damage(&disk);
    run(&mut log, 0).err().expect("it counts");
    log.truncate_front(damaged.to).expect("truncates");
    let base = disk.paths().into_iter().find(|path| path.ends_with(".log")).expect("a segment");
    assert!(base < format!("/p/{:020}.log", damaged.to.0), "the segment stays: {base}");
    let pass = compact(&mut log, 0);
    assert_eq!((pass.lost, log.reader().damage()), (vec![], vec![]));
    assert_eq!(offsets(&log, damaged.to.0), (90..100).collect::<Vec<_>>());
    let log = open(&disk.restart(), options());
    assert_eq!(offsets(&log, damaged.to.0).len(), 10);
}

#[test]
fn an_accepted_loss_lets_the_pass_continue_and_leaves_a_marked_gap() {
    let disk = disk();
    let mut log = updated(&disk);
    let damaged = damage(&disk);
    run(&mut log, 0).err().expect("not unless it is accepted");
    assert_eq!(log.reader().damage(), [damaged]);
    assert_eq!(accept(&mut log).lost, [damaged]);
    assert_eq!((gaps(&log), log.reader().damage()), (vec![damaged], vec![]));
    // Later passes work without it, and the gap stays.
    put(&mut log, "key-0", Some("more"), 0);
    assert_eq!(compact(&mut log, 0).lost, []);
    let mut log = open(&disk.restart(), options());
    assert_eq!((gaps(&log), log.reader().damage()), (vec![damaged], vec![]));
    assert_eq!(compact(&mut log, 0).after_records, 10);
    assert_eq!(gaps(&log), [damaged]);
    let end = log.marks().log_end;
    log.truncate_front(damaged.to).expect("truncates");
    compact(&mut log, 0);
    assert_eq!((gaps(&log), log.marks().log_end), (vec![], end));
}

#[test]
fn a_missing_segment_is_a_loss_like_any_other() {
    let disk = disk();
    let mut log = updated(&disk);
    log.settle().expect("settles");
    drop(log);
    let disk = disk.restart();
    let logs: Vec<_> = disk.paths().into_iter().filter(|path| path.ends_with(".log")).collect();
    let lost = Damage { from: base_offset(&logs[1]), to: base_offset(&logs[2]) };
    disk.remove(&logs[1]);
    let mut log = open(&disk, options());
    run(&mut log, 0).err().expect("it counts");
    assert_eq!(accept(&mut log).lost, [lost]);
    assert_eq!(gaps(&log), [lost]);
    assert_eq!(compact(&mut log, 0).after_records, 10);
}

fn base_offset(path: &str) -> Offset {
    Offset(path[3..23].parse().expect("digits"))
}

#[test]
fn damage_over_a_change_of_the_leader_epoch_is_marked_whole() {
    let disk = disk();
    let mut log = open(&disk, options());
    for n in 0..60 {
        let batch = batch(NewBatch::default(), 0, &[(&format!("key-{n}"), Some("value"))]);
        let append = Append { batch, check: SequenceCheck::Producer, expected_offset: None };
        log.stage(append, LeaderEpoch(n / 15), Timestamp(0)).expect("accepted");
        log.write(Timestamp(0)).expect("writes");
        log.sync().expect("syncs");
    }
    log.settle().expect("settles");
    drop(log);
    let disk = disk.restart();
    let logs: Vec<_> = disk.paths().into_iter().filter(|path| path.ends_with(".log")).collect();
    logs[1..4].iter().for_each(|path| disk.remove(path));
    let mut log = open(&disk, options());
    let lost = accept(&mut log).lost;
    assert_eq!(lost.len(), 1, "{lost:?}");
    assert!(lost[0].to.0 - lost[0].from.0 > 15, "over more than one epoch: {lost:?}");
    assert_eq!(gaps(&log).iter().map(|gap| gap.to.0 - gap.from.0).sum::<u64>(), lost[0].to.0 - lost[0].from.0);
    let log = open(&disk.restart(), options());
    assert_eq!(log.reader().damage(), []);
    assert_eq!(gaps(&log).first().map(|gap| gap.from), Some(lost[0].from));
    assert_eq!(log.reader().damage(), []);
}
