//! Shared by the tests: an aggregator that shows its records, and a task with its change log.

use std::collections::BTreeMap;
use std::sync::{Arc, LazyLock, Mutex, MutexGuard};

use bytes::Bytes;
use levada_extension::{Aggregator, CallBatch, Group, Groups, ModuleCallError, Moment};
use levada_model::{Offset, PartitionIndex, Timestamp, TopicName};
use levada_streams::{
    Calls, Changes, CommitReader, Emit, KeyedRecord, Operator, OperatorOptions, Outcome, RestoreError, Role, Row,
    Scratch, ScratchError, Search, StateEntry, StateQuery, WindowOptions, Windows,
};

pub(crate) const TUMBLING: Windows = Windows::Hopping { size_ms: 10, advance_ms: 10 };
pub(crate) const HOPPING: Windows = Windows::Hopping { size_ms: 10, advance_ms: 5 };
/// The wall-clock time of all calls.
pub(crate) const NOW: i64 = 1_000;

static TOPIC: LazyLock<TopicName> = LazyLock::new(|| TopicName::new("t").expect("a name"));

/// Joins the values of records to a string, so a row shows its records and their order. A call fails if an accumulator
/// contains the call's name. The number is the state version; a migration appends it.
pub(crate) struct Concat(pub(crate) u32);

/// A group key, a time and a value.
pub(crate) type Event = (String, i64, Option<String>);

pub(crate) struct Task {
    pub(crate) operator: Operator,
    pub(crate) log: Vec<Bytes>,
    pub(crate) scratch: TestScratch,
    /// What a restore evicts after each commit.
    pub(crate) restore_evicts_bytes: usize,
    options: OperatorOptions,
    merges: bool,
    sweep_from: usize,
}

/// A scratch file that a test can read and change.
#[derive(Clone, Default)]
pub(crate) struct TestScratch(Arc<Mutex<ScratchContent>>);

#[derive(Default)]
pub(crate) struct ScratchContent {
    pub(crate) values: BTreeMap<u64, Vec<u8>>,
    /// The number of values in each read.
    pub(crate) reads: Vec<usize>,
    pub(crate) fails: bool,
}

impl TestScratch {
    pub(crate) fn lock(&self) -> MutexGuard<'_, ScratchContent> {
        self.0.lock().expect("no panic")
    }

    fn working(&self) -> Result<MutexGuard<'_, ScratchContent>, ScratchError> {
        Some(self.lock()).filter(|content| !content.fails).ok_or_else(|| ScratchError("planted".to_owned()))
    }
}

impl Scratch for TestScratch {
    fn write(&mut self, values: &[(u64, Vec<u8>)]) -> Result<(), ScratchError> {
        self.working()?.values.extend(values.iter().cloned());
        Ok(())
    }

    fn read(&self, numbers: &[u64]) -> Result<Vec<Vec<u8>>, ScratchError> {
        let mut content = self.working()?;
        content.reads.push(numbers.len());
        Ok(numbers.iter().map(|number| content.values[number].clone()).collect())
    }
}

impl Aggregator for Concat {
    fn state_version(&self) -> u32 {
        self.0
    }

    fn fold(&self, groups: &Groups, batch: &CallBatch, each_record: bool) -> Result<Vec<Bytes>, ModuleCallError> {
        let (records, mut answers) = (batch.records().collect::<Result<Vec<_>, _>>()?, Vec::new());
        for group in &groups.groups {
            assert!(group.records.is_sorted_by(|one, next| one < next));
            let mut text = join(group, "fold")?;
            for index in &group.records {
                text += &check(records[*index as usize].value.unwrap_or(b"_"), "fold")?;
                answers.extend(each_record.then(|| text.clone().into()));
            }
            answers.extend((!each_record).then(|| text.into()));
        }
        Ok(answers)
    }

    fn result(&self, groups: &Groups) -> Result<Vec<Option<Bytes>>, ModuleCallError> {
        groups.groups.iter().map(|group| Ok(Some(format!("\"{}\"", join(group, "result")?).into()))).collect()
    }

    fn merge(&self, groups: &Groups) -> Result<Vec<Bytes>, ModuleCallError> {
        assert!(groups.groups.iter().all(|group| group.accumulators.len() >= 2));
        groups.groups.iter().map(|group| Ok(join(group, "merge")?.into())).collect()
    }

    fn subtract(&self, _: &Groups, _: &CallBatch) -> Result<Vec<Bytes>, ModuleCallError> {
        Err(ModuleCallError::Unsupported)
    }

    fn migrate(&self, _: u32, groups: &Groups) -> Result<Vec<Bytes>, ModuleCallError> {
        groups.groups.iter().map(|group| Ok(format!("{}{}", join(group, "migrate")?, self.0).into())).collect()
    }
}

impl Task {
    pub(crate) fn new(windows: Windows, emit: Emit) -> Self {
        Self::with(WindowOptions { windows, grace_ms: 0, emit, offset_ms: 0 }, true)
    }

    pub(crate) fn with(options: impl Into<OperatorOptions>, merges: bool) -> Self {
        let options = options.into();
        let (mut operator, scratch) = (Operator::new(options, merges), TestScratch::default());
        operator.set_scratch(Box::new(scratch.clone()));
        Self { operator, log: Vec::new(), scratch, restore_evicts_bytes: 0, options, merges, sweep_from: 0 }
    }

    pub(crate) fn evict(&mut self, bytes: usize) {
        self.operator.evict(bytes).expect("an eviction");
    }

    /// Processes all records and the backlog.
    pub(crate) fn process(&mut self, aggregator: &dyn Aggregator, records: &[KeyedRecord<'_>]) -> Outcome {
        let mut all = Outcome::default();
        while all.used < records.len() || self.operator.has_backlog() {
            let outcome = self.operator.process(calls(aggregator), &records[all.used..]).expect("an outcome");
            all.used += outcome.used;
            all.skipped += outcome.skipped;
            all.rows.extend(outcome.rows);
            all.failed.extend(outcome.failed);
            all.late.extend(outcome.late);
        }
        all
    }

    /// The rows or pairs for all records.
    pub(crate) fn lines(&mut self, aggregator: &dyn Aggregator, records: &[KeyedRecord<'_>]) -> Vec<String> {
        lines(&mut self.operator, aggregator, records)
    }

    /// The rows of [`Concat`] for [`events`].
    pub(crate) fn rows(&mut self, text: &str) -> Vec<String> {
        self.process(&Concat(1), &keyed(&events(text))).rows.iter().map(show).collect()
    }

    /// Appends the changes to the log. The operator does not get the outcome.
    pub(crate) fn write(&mut self, note: &[u8]) -> Changes {
        let changes = self.operator.changes(note).expect("changes");
        if changes.begins_sweep {
            self.sweep_from = self.log.len();
        }
        self.log.extend(changes.blocks.clone());
        changes
    }

    pub(crate) fn commit(&mut self, note: &[u8]) {
        let changes = self.write(note);
        self.operator.commit(&changes);
        if changes.ends_sweep {
            self.log.drain(..self.sweep_from);
        }
    }

    /// Restores a new operator, and returns the last note.
    pub(crate) fn restart(&mut self) -> Result<Bytes, RestoreError> {
        Self { operator: self.operator, scratch: self.scratch, .. } = Self::with(self.options, self.merges);
        let (mut reader, mut note) = (CommitReader::default(), Bytes::new());
        for block in &self.log {
            if let Some(commit) = reader.push(block.clone())? {
                self.operator.restore(&commit)?;
                self.operator.evict(self.restore_evicts_bytes)?;
                note = commit.note;
            }
        }
        self.operator.finish_restore(reader).map(|()| note)
    }

    pub(crate) fn search(&self, aggregator: &dyn Aggregator, query: StateQuery) -> Vec<StateEntry> {
        let mut search = Search::new(query);
        while !search.step(&self.operator, calls(aggregator)).expect("a step") {}
        search.finish()
    }

    pub(crate) fn state(&self, query: StateQuery) -> Vec<String> {
        let entries = self.search(&Concat(1), query).into_iter();
        entries
            .map(|StateEntry { key, window, timestamp, value, .. }| {
                show(&Row { key: (*key).into(), window, timestamp, value, accumulator: Bytes::new() })
            })
            .collect()
    }
}

/// The rows or pairs for all records and the backlog.
pub(crate) fn lines(
    operator: &mut Operator,
    aggregator: &dyn Aggregator,
    mut records: &[KeyedRecord<'_>],
) -> Vec<String> {
    let mut all = Vec::new();
    while !records.is_empty() || operator.has_backlog() {
        let outcome = operator.process(calls(aggregator), records).expect("an outcome");
        records = &records[outcome.used..];
        all.extend(show_outcome(&outcome));
    }
    all
}

pub(crate) fn all() -> StateQuery {
    StateQuery { limit: usize::MAX, ..StateQuery::default() }
}

pub(crate) fn calls(aggregator: &dyn Aggregator) -> Calls<'_> {
    Calls { aggregator, moment: Moment { time: Timestamp(NOW), seed: 0 }, topic: &TOPIC, partition: PartitionIndex(0) }
}

/// Reads records in the form `KEY@TIME=VALUE`. The default value is `x`.
pub(crate) fn events(text: &str) -> Vec<Event> {
    let events = text.split_whitespace().map(|event| {
        let (key, rest) = event.split_once('@').expect("a time");
        let (time, value) = rest.split_once('=').unwrap_or((rest, "x"));
        (key.to_owned(), time.parse().expect("a time"), Some(value.to_owned()))
    });
    events.collect()
}

/// Records at the offsets from 0.
pub(crate) fn keyed(events: &[Event]) -> Vec<KeyedRecord<'_>> {
    let records = (0..).zip(events).map(|(offset, (group, time, value))| KeyedRecord {
        origin: None,
        group,
        role: Role::Row,
        offset: Offset(offset),
        time: Timestamp(*time),
        advances_to: Timestamp(*time),
        is_held: false,
        key: None,
        value: value.as_deref().map(str::as_bytes),
        headers: &[],
    });
    records.collect()
}

/// Reads records in the form `ROLE:KEY=VALUE@TIME`. Without `=VALUE` it is a tombstone. `KEY>FOREIGN_KEY` is a referrer. The roles
/// are `L`, `R`, `l` and `r` (without a key), `C` (copy), `+` (row), `-` (removed) and `~` (replaced).
pub(crate) fn with_roles(text: &str) -> Vec<KeyedRecord<'_>> {
    let records = (0..).zip(text.split_whitespace()).map(|(offset, record)| {
        let (rest, time) = record[2..].split_once('@').unwrap_or((&record[2..], "0"));
        let (key, value) = rest.split_once('=').map_or((rest, None), |(key, value)| (key, Some(value.as_bytes())));
        let (group, role) = match (&record[..2], key.split_once('>')) {
            ("L:", Some((key, foreign_key))) => (key, Role::Referrer(foreign_key)),
            ("L:", _) => (key, Role::Left),
            ("R:", _) => (key, Role::Right),
            ("l:", _) => (key, Role::LeftWithoutKey),
            ("r:", _) => (key, Role::RightWithoutKey),
            ("C:", _) => (key, Role::Copy),
            ("+:", _) => (key, Role::Row),
            ("-:", _) => (key, Role::Removed),
            ("~:", _) => (key, Role::Replaced),
            _ => panic!("{record} has no role"),
        };
        let (offset, time) = (Offset(offset), Timestamp(time.parse().expect("a time")));
        KeyedRecord {
            group,
            role,
            offset,
            origin: None,
            time,
            advances_to: time,
            is_held: false,
            key: None,
            value,
            headers: &[],
        }
    });
    records.collect()
}

pub(crate) fn show_outcome(outcome: &Outcome) -> impl Iterator<Item = String> {
    let pairs = outcome.pairs.iter().map(|pair| show_pair(pair.key, pair.left, pair.right, pair.time.0));
    outcome.rows.iter().map(show).chain(pairs)
}

/// A pair as `KEY=LEFT,RIGHT@TIME`.
pub(crate) fn show_pair(key: &str, left: Option<&[u8]>, right: Option<&[u8]>, time: i64) -> String {
    let [left, right] = [left, right].map(|row| String::from_utf8_lossy(row.unwrap_or_default()));
    format!("{key}={left},{right}@{time}")
}

/// A row as `KEY START..END VALUE@TIMESTAMP`. A running aggregate has the window `0..0`.
pub(crate) fn show(row: &Row) -> String {
    let (start, end) = row.window.map(|window| (window.start, window.end)).unwrap_or_default();
    let value = String::from_utf8_lossy(row.value.as_deref().unwrap_or(b"null"));
    format!("{} {start}..{end} {}@{}", &*row.key, value.trim_matches('"'), row.timestamp)
}

fn join(group: &Group, call: &str) -> Result<String, ModuleCallError> {
    assert!(group.window.is_none() || call == "result", "{call} got a window");
    check(&group.accumulators.concat(), call)
}

fn check(bytes: &[u8], call: &str) -> Result<String, ModuleCallError> {
    let text = String::from_utf8_lossy(bytes);
    if text.contains(call) { Err(ModuleCallError::Failed { reason: call.to_owned() }) } else { Ok(text.into_owned()) }
}
