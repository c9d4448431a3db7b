//! The place of the last N records, against a count of all that readers get.

use levada_log::AbortedBatches;
use proptest::prelude::*;

use super::*;

#[derive(Clone, Debug)]
enum Event {
    Plain(usize),
    Data(i64, usize),
    End(i64, TransactionEnd),
    Roll,
    Compact,
    Truncate(u64),
}

fn events() -> impl Strategy<Value = Event> {
    let end = prop_oneof![Just(COMMIT), Just(ABORT)];
    prop_oneof![
        4 => (1..5_usize).prop_map(Event::Plain),
        6 => (0..3_i64, 1..5_usize).prop_map(|(id, records)| Event::Data(id, records)),
        4 => (0..3_i64, end).prop_map(|(id, end)| Event::End(id, end)),
        1 => Just(Event::Roll),
        1 => Just(Event::Compact),
        1 => (0..40_u64).prop_map(Event::Truncate),
    ]
}

/// Three producers of transactions, and others.
struct Scenario {
    log: PartitionLog,
    epochs: [i16; 3],
    sequences: [i32; 3],
    next_key: u32,
}

impl Scenario {
    fn apply(&mut self, event: &Event) {
        // Few keys, so that a compaction takes some of a batch, all of it, or nothing.
        let mut keys = |count: usize| -> Vec<String> {
            self.next_key += 1;
            (0..count).map(|at| format!("k{}", (self.next_key as usize * 7 + at * 3) % 11)).collect()
        };
        match event {
            Event::Plain(records) => {
                let keys = keys(*records);
                let keys: Vec<_> = keys.iter().map(String::as_str).collect();
                put(&mut self.log, plain(&keys), 0).expect("is accepted");
            }
            Event::Data(id, records) => {
                let keys = keys(*records);
                let at = usize::try_from(*id).expect("small");
                let keys: Vec<_> = keys.iter().map(String::as_str).collect();
                put(&mut self.log, data(*id, self.epochs[at], self.sequences[at], &keys), 0).expect("is accepted");
                self.sequences[at] += i32::try_from(*records).expect("small");
            }
            Event::End(id, how) => {
                let at = usize::try_from(*id).expect("small");
                self.epochs[at] += 1;
                self.sequences[at] = 0;
                put(&mut self.log, end(*id, self.epochs[at], *how, 0), 0).expect("is accepted");
            }
            Event::Roll => roll(&mut self.log),
            Event::Compact => {
                let end = self.log.marks().last_stable;
                if let Some(plan) = self.log.plan_compaction(Timestamp(0), end, true).expect("plans") {
                    let compacted = plan.run(&AtomicBool::new(false)).expect("runs");
                    self.log.install_compacted(compacted).expect("installs");
                }
            }
            Event::Truncate(before) => {
                let marks = self.log.marks();
                let before = Offset(*before).min(marks.last_stable).max(marks.log_start);
                self.log.truncate_front(before).expect("truncates");
            }
        }
    }

    /// The offsets of all records that a reader gets.
    fn records(&self, is_committed: bool) -> Vec<u64> {
        let reader = self.log.reader();
        let marks = self.log.marks();
        let chunk = match is_committed {
            true => reader.read_committed(marks.log_start, 1 << 20, marks.last_stable),
            false => reader.read(marks.log_start, 1 << 20, marks.log_end),
        };
        let chunk = chunk.expect("reads");
        let mut aborted = AbortedBatches::of(&chunk.aborted);
        let counts =
            chunk.batches.iter().filter(|batch| !aborted.holds(batch.header()) && !batch.header().is_control());
        let records = counts.flat_map(|batch| batch.records().expect("sound"));
        records.map(|record| record.expect("sound").offset).filter(|at| *at >= marks.log_start).map(|at| at.0).collect()
    }
}

proptest! {
    #![proptest_config(ProptestConfig::with_cases(200))]

    #[test]
    fn the_last_records_are_counted_as_readers_get_them(events in prop::collection::vec(events(), 1..50)) {
        let mut life = Scenario { log: open(&disk()), epochs: [0; 3], sequences: [0; 3], next_key: 0 };
        events.iter().for_each(|event| life.apply(event));
        let marks = life.log.marks();
        for (is_committed, bound) in [(true, marks.last_stable), (false, marks.log_end)] {
            let records = life.records(is_committed);
            for count in 0..=records.len() + 1 {
                let found = life.log.reader().offset_of_last(count as u64, bound, is_committed, u64::MAX).expect("reads");
                let behind = records.iter().filter(|at| **at >= found.0).count();
                prop_assert_eq!(behind, count.min(records.len()), "{} of {:?} from {}", count, records, found);
            }
        }
    }
}

#[test]
fn records_beyond_the_read_limit_are_counted_by_offsets() {
    let mut log = open(&disk());
    for number in 0..200 {
        put(&mut log, data(1, number, 0, &["a"]), 0).expect("is accepted");
        put(&mut log, end(1, number + 1, COMMIT, 0), 0).expect("is accepted");
    }
    let found = |count, max_bytes| log.reader().offset_of_last(count, Offset(400), true, max_bytes).expect("reads").0;
    assert_eq!((found(10, u64::MAX), found(150, u64::MAX)), (380, 100));
    assert!((394..=397).contains(&found(3, 1)), "a stretch of the index is always read");
    let about = found(150, 4_096);
    assert!((150..250).contains(&about), "{about}: some were read, the others are offsets");
}
