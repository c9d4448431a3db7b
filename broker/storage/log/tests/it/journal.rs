//! The journal: what shares a sync, what a replay restores and what not, and its faults.

mod crash;
mod waiting;

use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::thread;

use levada_log::{
    Appended, Batch, CompactionOptions, CrashPlan, Damage, Fate, Journal, JournalHost, LogIdentity, LogOptions,
    OpenError, PartitionLog, Recovery, SimStorage, Storage, StorageError,
};
use levada_model::{ManualClock, Offset, PartitionIndex, Timestamp};

use crate::IDENTITY;
use crate::partition::{batch_at, options, read_all, stage};

const FILE: &str = "/journal";
const LOGS: usize = 3;
/// Where the first entry begins.
const ENTRIES_AT: u64 = 8192;

struct Host {
    /// Whether the format can be raised.
    accepts: Arc<AtomicBool>,
}

impl JournalHost for Host {
    fn raise_format(&self) -> bool {
        self.accepts.load(Ordering::Relaxed)
    }

    fn random(&self) -> u64 {
        thread_local!(static NEXT: AtomicU64 = const { AtomicU64::new(0x0123_4567_89ab_cdef) });
        NEXT.with(|next| next.fetch_add(0x9e37_79b9_7f4a_7c15, Ordering::Relaxed))
    }

    fn log_dir(&self, log: LogIdentity) -> PathBuf {
        dir(log.partition.0 as usize)
    }

    fn run_each(&self, count: usize, work: &(dyn Fn(usize) + Sync)) {
        (0..count).for_each(work);
    }
}

/// Some logs and their journal.
struct Node {
    disk: SimStorage,
    journal: Arc<Journal>,
    logs: Vec<PartitionLog>,
    recoveries: Vec<Recovery>,
    accepts_format: Arc<AtomicBool>,
}

impl Node {
    fn open(disk: SimStorage, journal_bytes: u64) -> Result<Self, OpenError> {
        let accepts_format = Arc::new(AtomicBool::new(true));
        let journal = Arc::new(open_journal(&disk, journal_bytes, accepts_format.clone())?);
        (0..LOGS).try_for_each(|log| journal.restore_waiting(identity(log)))?;
        let opened: Result<Vec<_>, _> = (0..LOGS).map(|log| open_log(&disk, log)).collect();
        let (logs, recoveries) = opened?.into_iter().unzip();
        journal.drop_waiting(&|_| true)?;
        Ok(Self { disk, journal, logs, recoveries, accepts_format })
    }

    /// Each log has two batches in the journal, `a` and `b`.
    fn with_entries() -> Self {
        let mut node = Self::open(disk(), 1 << 20).expect("it is new");
        node.append_to_all("a").expect("stored");
        node.append_to_all("b").expect("stored");
        node
    }

    fn after_power_cut(&self) -> Self {
        Self::open(self.disk.crash(&CrashPlan::all_lost()), 1 << 20).expect("it opens")
    }

    fn append_to_all(&mut self, value: &str) -> Result<(), Arc<StorageError>> {
        let batches: Vec<_> = self.logs.iter_mut().map(|log| vec![staged(log, value)]).collect();
        self.store(&batches)
    }

    /// Writes the batches that are staged in each log, and makes them durable.
    fn store(&mut self, batches: &[Vec<Batch>]) -> Result<(), Arc<StorageError>> {
        self.logs.iter_mut().try_for_each(|log| log.write(Timestamp(0)))?;
        PartitionLog::sync_together(
            &self.journal,
            self.logs.iter_mut().zip(batches.iter().map(Vec::as_slice)).collect(),
        );
        self.logs.iter_mut().filter(|log| !log.is_durable()).try_for_each(PartitionLog::sync)
    }

    fn ends(&self) -> Vec<u64> {
        self.logs.iter().map(|log| log.marks().log_end.0).collect()
    }
}

fn disk() -> SimStorage {
    SimStorage::with_block_bytes(Arc::new(ManualClock::at(Timestamp(0))), 512)
}

fn dir(log: usize) -> PathBuf {
    format!("/{log}").into()
}

fn identity(log: usize) -> LogIdentity {
    LogIdentity { partition: PartitionIndex(log as u32), ..IDENTITY }
}

fn open_journal(disk: &SimStorage, bytes_max: u64, accepts: Arc<AtomicBool>) -> Result<Journal, OpenError> {
    Journal::open(Arc::new(disk.clone()), Path::new("/"), bytes_max, false, Box::new(Host { accepts }))
}

fn open_log(disk: &SimStorage, log: usize) -> Result<(PartitionLog, Recovery), OpenError> {
    let compaction = CompactionOptions {
        memory_bytes: 1 << 12,
        min_cleanable_dirty_ratio: 0.0,
        min_compaction_lag_ms: 0,
        max_compaction_lag_ms: i64::MAX,
        delete_retention_ms: 0,
    };
    let options =
        LogOptions { segment_bytes: 1024, write_ahead_zeros: true, compaction: Some(compaction), ..options() };
    PartitionLog::open(Arc::new(disk.clone()), &dir(log), identity(log), options, Timestamp(0), false)
}

fn staged(log: &mut PartitionLog, value: &str) -> Batch {
    let Appended::Stored(batch) = stage(log, batch_at(0, &[value]), 0) else { panic!("a duplicate") };
    batch
}

fn open_error(disk: &SimStorage) -> String {
    Node::open(disk.clone(), 1 << 20).err().expect("it does not open").to_string()
}

#[test]
fn appends_to_many_logs_cost_one_sync_and_outlive_a_power_cut() {
    let mut node = Node::with_entries();
    let syncs = node.disk.file_syncs() + node.disk.dir_syncs();
    node.append_to_all("c").expect("stored");
    assert_eq!(node.disk.file_syncs() + node.disk.dir_syncs() - syncs, 1);
    let marks = node.logs[0].marks();
    assert_eq!((marks.synced_end.0, marks.durable_end.0, marks.durable_stable.0), (0, 3, 3));
    let after = node.after_power_cut();
    for log in 0..LOGS {
        assert_eq!(read_all(&after.logs[log], 0, 1), read_all(&node.logs[log], 0, 1));
    }
    let without = node.disk.crash(&CrashPlan::all_lost());
    without.remove(FILE);
    assert_eq!(Node::open(without, 0).expect("it opens").ends(), [0; LOGS], "the segments had nothing");
}

#[test]
fn small_rounds_grow_the_journal_in_smaller_steps_than_large_rounds() {
    for (value_bytes, step) in [(800, 256 << 10), (10_000, 1 << 20)] {
        let mut node = Node::open(disk(), 8 << 20).expect("it is new");
        let value = "x".repeat(value_bytes);
        node.append_to_all(&value).expect("stored");
        while node.disk.contents(FILE).len() <= 1 << 20 {
            node.append_to_all(&value).expect("stored");
        }
        assert_eq!(node.disk.contents(FILE).len(), (1 << 20) + step);
    }
}

#[test]
fn a_log_with_entries_syncs_its_roll_although_it_may_roll_without() {
    let mut node = Node::open(disk(), 1 << 20).expect("it is new");
    node.logs[0].allow_unsynced_rolls(true);
    node.append_to_all("a").expect("stored");
    staged(&mut node.logs[0], &"x".repeat(1000));
    node.logs[0].write(Timestamp(0)).expect("written");
    node.disk.sync_dir(&dir(0)).expect("the new name is durable");
    assert_eq!(node.after_power_cut().ends(), [1; LOGS]);
}

#[test]
fn batches_after_an_unsynced_roll_are_not_taken_and_not_compacted() {
    let mut node = Node::open(disk(), 1 << 20).expect("it is new");
    node.logs[0].allow_unsynced_rolls(true);
    staged(&mut node.logs[0], "a");
    node.logs[0].write(Timestamp(0)).and_then(|()| node.logs[0].sync()).expect("stored");
    node.append_to_all(&"x".repeat(1000)).expect("stored");
    assert!(node.logs[0].is_settling() && node.logs[0].is_synced());
    assert!(node.logs[0].plan_compaction(Timestamp(0), Offset(2), false).expect("plans").is_none());
    assert_eq!(node.after_power_cut().ends(), [2, 1, 1]);
}

#[test]
fn batches_after_unsynced_ones_are_not_taken() {
    let mut node = Node::with_entries();
    staged(&mut node.logs[0], "unsynced");
    node.logs[0].write(Timestamp(0)).expect("written");
    node.append_to_all("c").expect("stored");
    assert_eq!(node.logs.iter().map(PartitionLog::is_synced).collect::<Vec<_>>(), [true, false, false]);
    assert_eq!(node.after_power_cut().ends(), [4, 3, 3]);
}

#[test]
fn a_full_journal_takes_nothing_until_it_is_emptied_and_keeps_its_size() {
    let mut node = Node::open(disk(), ENTRIES_AT + 1000).expect("it is new");
    for round in 0..100 {
        let was_ready = node.journal.is_ready();
        node.append_to_all("x").expect("stored");
        assert_eq!(node.logs[0].is_synced(), !was_ready);
        if round % 5 == 0 {
            node.journal.empty_if_full().expect("emptied");
            assert!(node.journal.is_ready());
        }
    }
    assert_eq!(node.disk.contents(FILE).len(), 16 << 10);
    assert_eq!(node.after_power_cut().ends(), [100; LOGS]);
}

#[test]
fn no_entry_is_written_before_the_format_is_raised() {
    let mut node = Node::open(disk(), 1 << 20).expect("it is new");
    node.accepts_format.store(false, Ordering::Relaxed);
    node.append_to_all("a").expect("stored");
    assert!(node.logs.iter().all(PartitionLog::is_synced));
    assert_eq!(node.disk.contents(FILE).len() as u64, ENTRIES_AT);
}

#[test]
fn after_a_close_the_segments_have_all_and_the_file_can_be_removed() {
    let node = Node::with_entries();
    assert!(node.journal.close().expect("closed"));
    let disk = node.disk.crash(&CrashPlan::all_lost());
    disk.remove(FILE);
    assert_eq!(Node::open(disk, 0).expect("it opens").ends(), [2; LOGS]);
    node.journal.remove_file().expect("removed");
    assert!(!node.disk.paths().iter().any(|path| path.ends_with("journal")));
}

#[test]
fn after_a_failed_sync_of_the_journal_nothing_is_synced_again() {
    let mut node = Node::with_entries();
    node.disk.fail_sync(true);
    node.append_to_all("c").expect_err("the sync fails");
    node.disk.heal();
    let syncs = node.disk.file_syncs();
    assert!(node.logs.iter_mut().all(|log| !log.is_durable() && log.sync().is_err()));
    assert!(node.journal.empty().is_err() && !node.journal.is_ready());
    assert_eq!(node.disk.file_syncs(), syncs);
    assert_eq!(node.after_power_cut().ends(), [2; LOGS]);
}

#[test]
fn after_a_failed_sync_of_a_segment_its_entries_stay() {
    let mut node = Node::with_entries();
    node.disk.fail_sync(true);
    node.logs[1].sync().expect_err("the sync fails");
    node.disk.heal();
    node.journal.empty().expect_err("a second sync would write nothing");
    assert_eq!(node.after_power_cut().ends(), [2; LOGS]);
    let restarted = Node::open(node.disk.restart(), 1 << 20).expect("it opens");
    assert_eq!(restarted.after_power_cut().ends(), [2; LOGS]);
}

#[test]
fn a_journal_without_space_leaves_the_sync_to_the_logs_and_is_emptied_without_space() {
    let mut node = Node::with_entries();
    let batches: Vec<_> = node.logs.iter_mut().map(|log| vec![staged(log, &"x".repeat(5000))]).collect();
    node.logs.iter_mut().for_each(|log| log.write(Timestamp(0)).expect("written"));
    node.disk.set_free_bytes(0);
    node.store(&batches).expect("the segments have their space");
    assert!(node.logs.iter().all(PartitionLog::is_synced) && !node.journal.is_ready());
    // The first entry has fitted.
    node.logs[0].truncate_back(Offset(2)).expect("a cut needs no space");
    assert!(node.journal.is_ready());
    assert_eq!(node.after_power_cut().ends(), [2, 3, 3]);
}

#[test]
fn a_flipped_bit_in_any_entry_is_reported_and_the_others_are_restored() {
    let node = Node::with_entries();
    let bytes = node.disk.contents(FILE);
    let generation = &bytes[ENTRIES_AT as usize..][..8];
    let end_mark = bytes.windows(8).rposition(|word| word == generation).expect("it is written") as u64;
    for position in (ENTRIES_AT..end_mark).step_by(7) {
        let disk = node.disk.restart();
        disk.corrupt(FILE, position, 4);
        assert!(open_error(&disk).contains("are damaged, so acknowledged records may be lost"), "{position}");
    }
    // The first batch of the first log.
    let disk = node.disk.crash(&CrashPlan::all_lost());
    disk.corrupt(FILE, ENTRIES_AT + 100, 4);
    assert_eq!(open_error(&disk), open_error(&disk), "until an operator acts");
    disk.overwrite(FILE, &[]);
    let after = Node::open(disk, 1 << 20).expect("the loss is accepted");
    assert_eq!(after.ends(), [2; LOGS]);
    let damage: Vec<_> = after.recoveries.iter().flat_map(|recovery| recovery.damage.clone()).collect();
    assert_eq!(damage, [Damage { from: Offset(0), to: Offset(1) }]);
}

#[test]
fn one_damaged_slot_costs_nothing_and_two_are_reported() {
    let node = Node::with_entries();
    for slots in [&[0][..], &[4096], &[0, 4096]] {
        let disk = node.disk.crash(&CrashPlan::all_lost());
        slots.iter().for_each(|slot| disk.corrupt(FILE, slot + 10, 1));
        let ends = Node::open(disk, 1 << 20).ok().map(|node| node.ends());
        assert_eq!(ends, (slots.len() == 1).then_some(vec![2; LOGS]));
    }
}

#[test]
fn the_only_valid_slot_is_not_written_before_the_other_one_is_whole() {
    let node = Node::with_entries();
    for slot in [0, 4096] {
        for changes in 0.. {
            let disk = node.disk.crash(&CrashPlan::all_lost());
            disk.corrupt(FILE, slot + 10, 1);
            disk.fail_after(changes);
            let is_done = Node::open(disk.clone(), 1 << 20).is_ok();
            let torn = disk.crash(&CrashPlan::fates(vec![Fate::Torn { bytes: 12 }; disk.pending_count()]));
            assert_eq!(Node::open(torn, 1 << 20).expect("it opens").ends(), [2; LOGS], "{slot}, {changes}");
            if is_done {
                break;
            }
        }
    }
}

#[test]
fn a_replay_creates_no_log_and_changes_none_of_another_partition() {
    let disk = Node::with_entries().disk.crash(&CrashPlan::all_lost());
    let swap = || {
        for (from, to) in [("/0", "/x"), ("/1", "/0"), ("/x", "/1")] {
            disk.rename(from.as_ref(), to.as_ref()).expect("moved");
        }
    };
    swap();
    assert!(open_error(&disk).contains("move the files back"));
    assert!(disk.contents("/0/00000000000000000000.log").is_empty());
    swap();
    disk.remove_dir_all(&dir(2)).expect("removed");
    assert_eq!(Node::open(disk, 1 << 20).expect("it opens").ends(), [2, 2, 0]);
}

#[test]
fn an_erased_journal_has_no_record_of_any_generation_and_loses_none() {
    fn has_secret(disk: &SimStorage) -> bool {
        disk.crash(&CrashPlan::all_lost()).contents(FILE).windows(6).any(|bytes| bytes == b"secret")
    }
    for restarts in [false, true] {
        let mut node = Node::with_entries();
        node.append_to_all("secret").expect("stored");
        node.journal.empty().expect("emptied");
        if restarts {
            node = node.after_power_cut();
        }
        node.append_to_all("c").expect("stored");
        assert!(has_secret(&node.disk));
        node.journal.erase().expect("erased");
        assert!(!has_secret(&node.disk));

        let syncs = node.disk.file_syncs();
        node.journal.erase().expect("nothing to do");
        assert_eq!(node.disk.file_syncs(), syncs);
        node.append_to_all("d").expect("stored");
        assert_eq!(node.after_power_cut().ends(), [5; LOGS]);
    }
}

/// A disk whose journal has 1 MiB of void bytes after the entries.
fn disk_with_large_journal() -> SimStorage {
    let disk = Node::with_entries().disk.crash(&CrashPlan::all_lost());
    disk.overwrite(FILE, &[disk.contents(FILE), vec![0xee; 1 << 20]].concat());
    disk
}

fn has_void_bytes(disk: &SimStorage) -> bool {
    disk.crash(&CrashPlan::all_lost()).contents(FILE).chunks(8).any(|bytes| bytes == [0xee; 8])
}

#[test]
fn an_erasure_that_a_power_cut_has_ended_is_completed_by_the_next_one() {
    // The erasure has about 260 writes and syncs.
    for changes in (0..250).step_by(31) {
        let node = Node::open(disk_with_large_journal(), 1 << 20).expect("it opens");
        node.disk.fail_after(changes);
        node.journal.erase().expect_err("the disk has failed");

        let node = Node::open(node.disk.crash(&CrashPlan::seeded(changes, 512)), 1 << 20).expect("it opens");
        assert_eq!(node.ends(), [2; LOGS]);
        assert!(has_void_bytes(&node.disk));
        node.journal.erase().expect("erased");
        assert!(!has_void_bytes(&node.disk));
    }
}

#[test]
fn a_large_journal_is_erased_in_steps_and_keeps_the_entries_that_arrive_meanwhile() {
    let disk = disk_with_large_journal();
    let node = Node::open(disk.crash(&CrashPlan::all_lost()), 1 << 20).expect("it opens");
    let syncs = node.disk.file_syncs();
    node.journal.erase().expect("erased");
    assert_eq!(node.disk.file_syncs() - syncs, 5, "one for each 256 KiB");

    let mut node = Node::open(disk, 1 << 20).expect("it opens");
    let journal = node.journal.clone();
    let is_erased = AtomicBool::new(false);
    thread::scope(|scope| {
        scope.spawn(|| {
            for _ in (0..50).take_while(|_| !is_erased.load(Ordering::Relaxed)) {
                node.append_to_all("c").expect("stored");
            }
        });
        journal.erase().expect("erased");
        is_erased.store(true, Ordering::Relaxed);
    });
    assert!(!has_void_bytes(&node.disk));
    assert_eq!(node.after_power_cut().ends(), node.ends());
}

#[test]
fn a_quiet_log_opens_without_a_sync_after_a_kill() {
    for is_page_cache in [false, true] {
        let disk = disk();
        let (mut log, _) = open_log(&disk, 0).expect("it is new");
        log.allow_unsynced_rolls(is_page_cache);
        let batch = crate::partition::append(&mut log, batch_at(0, &["a"]), 0);
        log.prepare_ahead();
        log.settle().expect("settled");

        let disk = disk.restart();
        let syncs = disk.file_syncs() + disk.dir_syncs();
        let (log, _) = open_log(&disk, 0).expect("it opens");
        assert_eq!(disk.file_syncs() + disk.dir_syncs(), syncs);
        log.close().expect("closed");
        assert_eq!(disk.contents("/0/00000000000000000000.log"), batch.bytes()[..], "a close still cuts the zeros");
    }
}
