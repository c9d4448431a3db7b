//! A state that is larger than its memory. The runs are long, so none is repeated. Measurements that are selected
//! together share their input, and the counts also share their state.

use std::ops::Range;
use std::time::Instant;

use reqwest::Method;
use serde_json::json;
use tempfile::TempDir;

use super::cases::{self, MEMORY_BYTES, PROCESSOR, REQUEST_RECORDS};
use super::{is_selected, sql};
use crate::measuring::broker::Broker;
use crate::measuring::samples::Samples;
use crate::measuring::{median, table, temporary_dir, visits};

const HOT_KEYS: u64 = 10_000;
/// The keys at each end of an input whose counts are checked.
const CHECKED_KEYS: usize = 200;
const INPUTS_PER_CHECKPOINT_MAX: usize = 50;
/// The small distinct count takes less than a second, so it is the median of so many runs.
const SMALL_ROUNDS: usize = 9;

/// Visits, and the requests that store them.
struct Input {
    numbers: Vec<u64>,
    bodies: Vec<Vec<u8>>,
}

/// A broker with one processor.
struct Run {
    broker: Broker,
    dir: TempDir,
    limit_bytes: u64,
    /// The records so far: in all, and for each number.
    records: u64,
    counts: Vec<u32>,
}

/// What a processor has needed for an input.
struct Cost {
    /// Records for each second of CPU time.
    rate: f64,
    wall_rate: f64,
    bytes_per_record: f64,
}

pub(crate) fn measure(keys: u64) {
    let has_count = ["state-count", "state-start", "state-hot"].into_iter().any(is_selected);
    if !has_count && !is_selected("state-distinct") {
        return;
    }
    let input = Input::new(0..keys);
    if has_count {
        count(&input, keys);
    }
    if is_selected("state-distinct") {
        distinct(&input, keys);
    }
}

/// A count by key with all keys in memory, and then with a tenth of the memory that they have needed.
fn count(input: &Input, keys: u64) {
    let mut all = Run::new(MEMORY_BYTES, keys, create_count);
    let in_memory = all.count(input);
    let limit_bytes = all.total("state_bytes") / 10;
    let hot_in_memory = is_selected("state-hot").then(|| all.count(&Input::hot(0..keys / 2, keys)));
    assert_eq!(all.total("evicted_bytes"), 0, "the baseline has all keys in memory");
    drop(all);

    let mut tenth = Run::new(limit_bytes, keys, create_count);
    let idle_kib = tenth.broker.server.resident_kib();
    let what = format!("count of {keys} random keys in a tenth of their memory");
    tenth.count(input).print(&what, "all in memory", in_memory.rate);
    tenth.print_memory(&what, idle_kib);
    assert!(tenth.total("evicted_bytes") > 0, "the state is larger than its memory");
    if is_selected("state-start") {
        tenth = compare_starts(tenth);
    }
    if let Some(in_memory) = hot_in_memory {
        let mut inputs = (0..).map(|index| Input::hot(index * keys / 10..(index + 1) * keys / 10, keys));
        // The first checkpoint still writes keys of the earlier input.
        tenth.count_to_checkpoint(&mut inputs, &in_memory);
        tenth.count_to_checkpoint(&mut inputs, &in_memory).print(
            "count in a tenth of its memory, with 99 % of the records on 10,000 keys",
            "all in memory",
            in_memory.rate,
        );
    }
}

fn compare_starts(run: Run) -> Run {
    let (run, with_file, ours) = run.restart(|_| ());
    let (run, without_file, theirs) =
        run.restart(|dir| std::fs::remove_dir_all(dir.path().join("state")).expect("the state has a file"));
    let what = "count in a tenth of its memory: from a start after kill -9 to the next row";
    table::row(what, &ours, &format!("without the file {theirs}"), Samples::single(with_file / without_file));
    run
}

/// One group with a value for each record, against a hundredth of the values. The memory is 256 MiB for 10 million
/// values.
fn distinct(input: &Input, values: u64) {
    let limit_bytes = (256 << 20) * values / 10_000_000;
    let few = Input::new(0..values / 100);
    let rates = (0..SMALL_ROUNDS).map(|_| {
        let mut run = Run::new(limit_bytes, values, create_distinct);
        let rate = run.add(&few).rate;
        run.check_distinct(values / 100);
        rate
    });
    let small_rate = median(rates.collect());

    let mut run = Run::new(limit_bytes, values, create_distinct);
    let idle_kib = run.broker.server.resident_kib();
    let what = format!("SQL: COUNT(DISTINCT) of {values} random UUIDs in one group");
    run.add(input).print(&what, &format!("{} UUIDs", values / 100), small_rate);
    run.print_memory(&what, idle_kib);
    // The oldest values have left the memory, and must not count again.
    run.add(&few);
    run.check_distinct(values);
}

fn create_count(broker: &Broker) {
    cases::put(broker, json!({ "aggregate": { "count": {} } }));
}

fn create_distinct(broker: &Broker) {
    sql::run(broker, "CREATE STREAM visits (user STRING) WITH (KAFKA_TOPIC='in')");
    sql::run(broker, "CREATE TABLE p WITH (KAFKA_TOPIC='out') AS SELECT COUNT(DISTINCT user) AS users FROM visits");
}

impl Input {
    fn new(numbers: impl Iterator<Item = u64>) -> Self {
        let numbers: Vec<_> = numbers.collect();
        Self { bodies: numbers.chunks(REQUEST_RECORDS).map(visits::batches).collect(), numbers }
    }

    /// One record in 100 has any of the keys, and the others have a hot key.
    fn hot(records: Range<u64>, keys: u64) -> Self {
        Self::new(records.map(|at| visits::scramble(at) % if at % 100 == 0 { keys } else { HOT_KEYS.min(keys) }))
    }
}

impl Run {
    fn new(limit_bytes: u64, keys: u64, create_processor: fn(&Broker)) -> Self {
        let dir = temporary_dir();
        let broker = cases::start_with_memory(dir.path(), limit_bytes);
        cases::create(&broker, "in", 1);
        cases::create(&broker, "out", 1);
        create_processor(&broker);
        Self { broker, dir, limit_bytes, records: 0, counts: vec![0; keys as usize] }
    }

    /// Stores the input while the processor is paused, and measures from the resume until each record has its row.
    fn add(&mut self, input: &Input) -> Cost {
        self.broker.ask(Method::POST, &format!("{PROCESSOR}/pause"), "", Vec::new());
        self.store(input);
        let server = &self.broker.server;
        let begun = Instant::now();
        let cpu_before = server.cpu_seconds();
        let bytes_before = server.written_bytes();
        self.broker.ask(Method::POST, &format!("{PROCESSOR}/resume"), "", Vec::new());
        sql::wait_for_rows(&self.broker, self.records);
        let records = input.numbers.len() as f64;
        Cost {
            rate: records / (server.cpu_seconds() - cpu_before),
            wall_rate: records / begun.elapsed().as_secs_f64(),
            bytes_per_record: (server.written_bytes() - bytes_before) as f64 / records,
        }
    }

    /// Like [`add`](Self::add), but also checks the counts.
    fn count(&mut self, input: &Input) -> Cost {
        let cost = self.add(input);
        self.check_counts(input);
        cost
    }

    /// Counts inputs of equal size up to the first one with a checkpoint, which shows in the written bytes. Returns
    /// their mean cost.
    fn count_to_checkpoint(&mut self, inputs: &mut impl Iterator<Item = Input>, without_file: &Cost) -> Cost {
        let mut costs: Vec<Cost> = Vec::new();
        while costs.last().is_none_or(|last| last.bytes_per_record < 1.5 * without_file.bytes_per_record) {
            assert!(costs.len() < INPUTS_PER_CHECKPOINT_MAX, "no checkpoint shows");
            costs.push(self.count(&inputs.next().expect("they do not end")));
        }
        let mean = |of: fn(&Cost) -> f64| costs.iter().map(of).sum::<f64>() / costs.len() as f64;
        Cost {
            rate: mean(|cost| cost.rate.recip()).recip(),
            wall_rate: mean(|cost| cost.wall_rate.recip()).recip(),
            bytes_per_record: mean(|cost| cost.bytes_per_record),
        }
    }

    /// Kills the broker, and starts it again. Returns the CPU time until the next row, and a text with more figures.
    fn restart(mut self, meanwhile: fn(&TempDir)) -> (Self, f64, String) {
        self.broker.server.kill();
        meanwhile(&self.dir);
        let next = Input::new(0..1);
        let begun = Instant::now();
        self.broker = cases::start_with_memory(self.dir.path(), self.limit_bytes);
        self.store(&next);
        sql::wait_for_rows(&self.broker, self.records);
        let cpu = self.broker.server.cpu_seconds();
        let wall = begun.elapsed().as_secs_f64();
        let peak_mib = self.broker.server.memory_kib("VmHWM:") / 1024;
        self.check_counts(&next);
        (self, cpu, format!("{cpu:.2} s ({wall:.2} s of wall time, at most {peak_mib} MiB resident)"))
    }

    fn store(&mut self, input: &Input) {
        for body in &input.bodies {
            cases::store_batches(&self.broker, "in", body.clone());
        }
        self.records += input.numbers.len() as u64;
        for &number in &input.numbers {
            self.counts[number as usize] += 1;
        }
    }

    fn check_counts(&self, Input { numbers, .. }: &Input) {
        assert_eq!(self.total("state_entries"), self.counts.len() as u64, "each key is in the state once");
        for &number in numbers.iter().take(CHECKED_KEYS).chain(numbers.iter().rev().take(CHECKED_KEYS)) {
            let state = self.broker.get(&format!("{PROCESSOR}/state?key={}", visits::key(number)));
            assert_eq!(state["entries"][0]["value"], self.counts[number as usize], "{state}");
        }
    }

    fn check_distinct(&self, expected: u64) {
        // The last offsets are markers of transactions.
        let tail = self.broker.get("/v1/topics/out/records?from=tail:100");
        let last = tail["records"].as_array().and_then(|rows| rows.last()).expect("a row");
        assert_eq!(last["value"]["users"], expected, "{last}");
    }

    fn total(&self, field: &str) -> u64 {
        cases::total(&self.broker.get(PROCESSOR), field)
    }

    fn print_memory(&self, what: &str, idle_kib: u64) {
        let above_mib = (self.broker.server.memory_kib("VmHWM:") - idle_kib) as f64 / 1024.0;
        let limit_mib = self.limit_bytes as f64 / f64::from(1 << 20);
        let ours = format!("{above_mib:.0} MiB");
        let limit = format!("the limit {limit_mib:.0} MiB");
        table::row(
            &format!("{what}: peak of memory above idle"),
            &ours,
            &limit,
            Samples::single(above_mib / limit_mib),
        );
    }
}

impl Cost {
    fn print(&self, what: &str, other: &str, other_rate: f64) {
        let Self { rate, wall_rate, bytes_per_record } = self;
        let ours = format!("{rate:.0}/s ({wall_rate:.0}/s of wall time)");
        table::row(what, &ours, &format!("{other} {other_rate:.0}/s"), Samples::single(rate / other_rate));
        table::figure(&format!("{what}: bytes written for each record"), &format!("{bytes_per_record:.0}"));
    }
}
