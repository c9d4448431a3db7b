//! Entries whose log cannot be opened or found: they wait in a file, and reach only the log that they are of.

use std::sync::Arc;

use levada_log::{CrashPlan, Journal, OpenError, SimStorage, Storage};
use levada_model::{Offset, Timestamp};

use super::{ENTRIES_AT, LOGS, Node, dir, identity, open_error, open_journal, staged};
use crate::partition::read_all;

const CHECKPOINT: &str = "/0/checkpoint";

fn start(disk: &SimStorage) -> Result<Journal, OpenError> {
    open_journal(disk, 1 << 20, Arc::default())
}

fn waiting_files(disk: &SimStorage) -> Vec<String> {
    disk.paths().into_iter().filter(|path| path.contains("journal-")).collect()
}

/// After a start at which the first log could not be opened, and a power cut.
fn with_waiting_entries() -> SimStorage {
    let disk = Node::with_entries().disk.crash(&CrashPlan::all_lost());
    disk.deny(CHECKPOINT);
    let journal = start(&disk).expect("it opens");
    let is_restored: Vec<_> = (0..LOGS).map(|log| journal.restore_waiting(identity(log)).is_ok()).collect();
    assert_eq!((is_restored, waiting_files(&disk).len()), (vec![false, true, true], 1));
    assert!(!journal.close().expect("closed"), "older programs must not open the directory");
    disk.crash(&CrashPlan::all_lost())
}

#[test]
fn a_repaired_log_gets_its_entries_whenever_the_power_was_cut() {
    for is_repaired in [false, true] {
        for changes in 0.. {
            let disk = if is_repaired { with_waiting_entries() } else { Node::with_entries().disk };
            let disk = disk.crash(&CrashPlan::all_lost());
            if !is_repaired {
                disk.deny(CHECKPOINT);
            }
            disk.fail_after(changes);
            let is_done = start(&disk).is_ok();
            for after in [disk.crash(&CrashPlan::all_lost()), disk.restart()] {
                let node = Node::open(after, 1 << 20).expect("it opens");
                assert_eq!((node.ends(), waiting_files(&node.disk)), (vec![2; LOGS], vec![]), "{changes}");
            }
            if is_done {
                break;
            }
        }
    }
}

#[test]
fn a_log_that_was_cut_or_replaced_gets_no_waiting_entries() {
    for is_replaced in [false, true] {
        let disk = with_waiting_entries();
        if is_replaced {
            disk.remove_dir_all(&dir(0)).expect("removed");
        }
        let mut node = Node::open(disk, 0).expect("it opens");
        node.logs[0].truncate_back(Offset(0)).expect("cut");
        staged(&mut node.logs[0], "other");
        node.logs[0].write(Timestamp(0)).expect("written");
        node.logs[0].sync().expect("synced");
        let after = node.after_power_cut();
        assert_eq!(after.ends(), [1, 2, 2]);
        assert_eq!(read_all(&after.logs[0], 0, 1), read_all(&node.logs[0], 0, 1));
    }
}

#[test]
fn damaged_waiting_entries_keep_their_log_closed_until_it_or_they_are_given_up() {
    for removes_log in [false, true] {
        let disk = with_waiting_entries();
        let file = format!("/{}", waiting_files(&disk)[0].trim_start_matches('/'));
        // The last entry, after which only the end mark comes.
        let position = disk.contents(&file).len() as u64 - 100;
        assert!(position > ENTRIES_AT);
        disk.corrupt(&file, position, 1);
        start(&disk).expect("the other logs work");
        assert!(open_error(&disk).contains("are damaged; delete this file"));
        if removes_log {
            disk.remove_dir_all(&dir(0)).expect("removed");
        } else {
            disk.remove(&file);
        }
        assert_eq!(Node::open(disk, 1 << 20).expect("it opens").ends(), [0, 2, 2]);
    }
}
