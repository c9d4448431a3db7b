//! Seeded histories of some logs and their journal against lists of records. The disk stops at every change of a
//! history, and at a change of the replay after it.

use std::collections::BTreeMap;
use std::error::Error;
use std::sync::atomic::AtomicBool;

use bytes::Bytes;
use levada_log::{Appended, BatchBuilder, CrashPlan, LogSnapshot, NewBatch, PartitionLog, SimStorage, Storage};
use levada_model::{Offset, Record, Timestamp};

use super::{ENTRIES_AT, LOGS, Node, dir, disk, open_log};
use crate::partition::{read_all, stage};

const JOURNAL_BYTES: u64 = ENTRIES_AT + 3000;
const STEPS: usize = 24;

/// The values of a log by offset. All records have the same key.
type Records = BTreeMap<u64, Bytes>;

/// What a log must have after a crash, and what it may have. These differ during a step.
#[derive(Clone, Default)]
struct Expected {
    must: Records,
    may: Records,
}

struct History {
    random: u64,
    expected: [Expected; LOGS],
}

impl History {
    fn below(&mut self, bound: u64) -> u64 {
        self.random = self.random.wrapping_mul(6_364_136_223_846_793_005).wrapping_add(1_442_695_040_888_963_407);
        (self.random >> 33) % bound
    }

    fn run(&mut self, disk: &SimStorage) -> Result<(), Box<dyn Error>> {
        let mut node = Node::open(disk.clone(), JOURNAL_BYTES)?;
        for _ in 0..STEPS {
            self.step(&mut node)?;
            self.expected.iter_mut().for_each(|expected| expected.may = expected.must.clone());
        }
        Ok(())
    }

    fn step(&mut self, node: &mut Node) -> Result<(), Box<dyn Error>> {
        let kind = self.below(19);
        let index = self.below(LOGS as u64) as usize;
        let start = node.logs[index].marks().log_start.0;
        let end = node.logs[index].marks().log_end.0;
        let at = end.saturating_sub(self.below(3)).max(start);
        let log = &mut node.logs[index];
        let must = &mut self.expected[index].must;
        match kind {
            0 | 1 => {
                // A cut within compacted batches would remove more.
                let at = must.range(at..).next().map_or(end, |(offset, _)| *offset);
                must.retain(|offset, _| *offset < at);
                log.truncate_back(Offset(at))?;
            }
            2 => {
                must.retain(|offset, _| *offset >= at);
                log.truncate_front(Offset(at))?;
            }
            3 => {
                must.clear();
                log.begin_from(&LogSnapshot::empty(Offset(0)))?;
            }
            4 => {
                must.clear();
                log.leave_journal()?;
                // As the broker does it: half a directory could look like a log.
                node.disk.rename(&dir(index), "/aside".as_ref())?;
                node.disk.sync_dir("/".as_ref())?;
                node.disk.remove_dir_all("/aside".as_ref())?;
                *log = open_log(&node.disk, index)?.0;
            }
            5 if !must.is_empty() => {
                *must = must.pop_last().into_iter().collect();
                if let Some(plan) = log.plan_compaction(Timestamp(0), Offset(end), true)? {
                    log.install_compacted(plan.run(&AtomicBool::new(false))?)?;
                }
            }
            6 => {
                log.sync()?;
                log.prepare_ahead();
                log.sync()?;
            }
            7 => log.settle()?,
            8 => node.journal.erase()?,
            _ => self.append(node)?,
        }
        Ok(node.journal.empty_if_full()?)
    }

    fn append(&mut self, node: &mut Node) -> Result<(), Box<dyn Error>> {
        let mut batches = vec![Vec::new(); LOGS];
        for (index, log) in node.logs.iter_mut().enumerate() {
            for _ in 0..self.below(3) {
                let value = Bytes::from(self.below(1 << 30).to_string().repeat(1 + self.below(20) as usize));
                let mut builder = BatchBuilder::new(NewBatch::default(), 0);
                builder.push(
                    Timestamp(0),
                    &Record { key: Some("k".into()), value: Some(value.clone()), ..Record::default() },
                );
                let Appended::Stored(batch) = stage(log, builder.finish()?, 0) else { panic!("a duplicate") };
                self.expected[index].may.insert(batch.header().base_offset.0, value);
                batches[index].push(batch);
            }
        }
        node.store(&batches)?;
        self.expected.iter_mut().for_each(|expected| expected.must = expected.may.clone());
        Ok(())
    }

    fn check(&self, disk: SimStorage, case: &str) -> Node {
        let node = Node::open(disk, JOURNAL_BYTES).unwrap_or_else(|error| panic!("{case}: {error}"));
        for (index, Expected { must, may }) in self.expected.iter().enumerate() {
            let found = records(&node.logs[index]);
            assert_eq!(node.recoveries[index].damage, [], "{case}, log {index}");
            assert_eq!(missing(must, &found), None, "{case}: log {index} has lost a record");
            assert_eq!(missing(&found, may), None, "{case}: log {index} has a record that was removed");
        }
        node
    }
}

fn records(log: &PartitionLog) -> Records {
    let batches = read_all(log, log.marks().log_start.0, 1 << 20);
    let all = batches.iter().flat_map(|batch| batch.records().expect("they can be read"));
    all.map(|found| found.expect("it can be read"))
        .map(|found| (found.offset.0, found.record.value.expect("a value")))
        .collect()
}

/// The first offset of `part` that `all` lacks, or has with another value.
fn missing(part: &Records, all: &Records) -> Option<u64> {
    part.iter().find(|(offset, value)| all.get(offset) != Some(value)).map(|(offset, _)| *offset)
}

#[test]
fn a_crash_at_any_change_loses_nothing_durable_and_restores_nothing_removed() {
    // A longer soak: LEVADA_POWER_CUT_SEEDS=100. 15 and 22 have kills within a checkpoint, a swap and a new log start.
    let seeds = std::env::var("LEVADA_POWER_CUT_SEEDS").ok().and_then(|seeds| seeds.parse().ok()).unwrap_or(0);
    for seed in [2, 15, 22].into_iter().chain(100..100 + seeds) {
        for changes in 0.. {
            let mut history = History { random: seed, expected: Default::default() };
            let disk = disk();
            disk.fail_after(changes);
            let result = history.run(&disk);
            let case = format!("seed {seed}, {changes} changes");
            let plan = CrashPlan::seeded(seed << 32 | changes, 1);
            // A kill or a power cut, a power cut during the start, and one after the next start.
            let disk = if changes % 3 == 0 { disk.restart() } else { disk.crash(&plan) };
            disk.fail_after(history.below(25));
            drop(Node::open(disk.clone(), JOURNAL_BYTES));
            let node = history.check(disk.crash(&plan), &case);
            history.check(node.disk.crash(&CrashPlan::all_lost()), &case);
            if result.is_ok() {
                break;
            }
            assert!(changes < 2000, "seed {seed}: {result:?}");
        }
    }
}

#[test]
fn a_replay_can_be_cut_at_any_change() {
    let crashed = Node::with_entries().disk.crash(&CrashPlan::all_lost());
    for changes in 0.. {
        let mut is_done = false;
        for seed in 0..8 {
            let mut disk = crashed.restart();
            // Twice: the first cut may tear a slot that the second start needs.
            for cut in 0..2 {
                disk.fail_after(if cut == 0 { changes } else { 1 + seed });
                is_done |= Node::open(disk.clone(), JOURNAL_BYTES).is_ok() && cut == 0;
                disk = disk.crash(&CrashPlan::seeded(changes * 16 + seed * 2 + cut, 1));
            }
            assert_eq!(Node::open(disk, JOURNAL_BYTES).expect("it opens").ends(), [2; LOGS], "{changes}, {seed}");
        }
        if is_done {
            return;
        }
    }
}
