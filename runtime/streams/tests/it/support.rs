//! Shared by the tests: an aggregator that shows its records, and a task with its changelog.

use std::collections::BTreeMap;
use std::ops::Bound::{Included, Unbounded};
use std::sync::{Arc, LazyLock, Mutex, MutexGuard};

use bytes::Bytes;
use levada_extension::{Aggregator, CallBatch, Group, Groups, ModuleCallError, Moment, VisitEntry};
use levada_model::{Offset, PartitionIndex, Record, Timestamp, TopicName};
use levada_streams::{
    Calls, Changes, CommitReader, Emit, FileError, FileWriter, Grace, KeyedRecord, Operator, OperatorOptions, Outcome,
    RestoreError, Role, Row, Search, StateEntry, StateFile, StateQuery, WindowOptions, Windows,
};

pub(crate) const TUMBLING: Windows = Windows::Hopping { size_ms: 10, advance_ms: 10 };
pub(crate) const HOPPING: Windows = Windows::Hopping { size_ms: 10, advance_ms: 5 };
/// The wall-clock time of all calls.
pub(crate) const NOW: i64 = 1_000;

/// With this variable, each task evicts all groups at each commit.
pub(crate) const EVICTS_VARIABLE: &str = "LEVADA_TEST_EVICTS";

/// The first byte of the keys of parts in a state file.
const PARTS_TABLE: u8 = 1;

static TOPIC: LazyLock<TopicName> = LazyLock::new(|| TopicName::new("t").expect("a name"));

/// Joins the values of records to a string, so a row shows its records and their order. A call fails if an accumulator
/// contains the call's name. The number is the state version; a migration appends it.
pub(crate) struct Concat(pub(crate) u32);

/// A group key, a time and a value.
pub(crate) type Event = (String, i64, Option<String>);

pub(crate) struct Task {
    pub(crate) operator: Operator,
    pub(crate) log: Vec<Bytes>,
    pub(crate) file: TestFile,
    /// What a restore evicts after each commit.
    pub(crate) restore_evicts_bytes: usize,
    options: OperatorOptions,
    merges: bool,
    /// The number of blocks that sweeps have deleted.
    log_start: usize,
    sweep_from: usize,
    /// The note of the last commit.
    note: Bytes,
}

/// A state file that a test can read and break.
#[derive(Clone, Default)]
pub(crate) struct TestFile(Arc<Mutex<FileContent>>);

#[derive(Default)]
pub(crate) struct FileContent {
    pub(crate) values: Arc<Values>,
    /// The keys at which reads of parts have begun.
    pub(crate) gets: Vec<Vec<u8>>,
    /// The calls that succeed before all others fail.
    pub(crate) calls_left: Option<usize>,
}

type Values = BTreeMap<Vec<u8>, Vec<u8>>;

struct NewValues(Values);

impl TestFile {
    pub(crate) fn lock(&self) -> MutexGuard<'_, FileContent> {
        self.0.lock().expect("no panic")
    }

    fn values(&self) -> Result<Arc<Values>, FileError> {
        let mut content = self.lock();
        if let Some(left) = &mut content.calls_left {
            *left = left.checked_sub(1).ok_or(FileError::Failed("planted".to_owned()))?;
        }
        Ok(content.values.clone())
    }
}

impl StateFile for TestFile {
    fn get(&self, key: &[u8], found: &mut dyn FnMut(&[u8])) -> Result<(), FileError> {
        self.values()?.get(key).into_iter().for_each(|value| found(value));
        Ok(())
    }

    fn scan(&self, from: &[u8], visit: VisitEntry<'_>) -> Result<(), FileError> {
        if from.starts_with(&[PARTS_TABLE]) {
            self.lock().gets.push(from.to_vec());
        }
        _ = self.values()?.range::<[u8], _>((Included(from), Unbounded)).try_for_each(|(key, value)| visit(key, value));
        Ok(())
    }

    fn write(&self, fill: &mut dyn FnMut(&mut dyn FileWriter) -> Result<(), FileError>) -> Result<(), FileError> {
        let mut new = NewValues(Values::clone(&*self.values()?));
        fill(&mut new)?;
        self.lock().values = Arc::new(new.0);
        Ok(())
    }
}

impl FileWriter for NewValues {
    fn set(&mut self, key: &[u8], value: Option<&[u8]>) -> Result<Option<Vec<u8>>, FileError> {
        Ok(match value {
            Some(value) => self.0.insert(key.to_vec(), value.to_vec()),
            None => self.0.remove(key),
        })
    }
}

impl Aggregator for Concat {
    fn state_version(&self) -> u32 {
        self.0
    }

    fn fold(&self, groups: &Groups, batch: &CallBatch, each_record: bool) -> Result<Vec<Bytes>, ModuleCallError> {
        let records = batch.records().collect::<Result<Vec<_>, _>>()?;
        let mut answers = Vec::new();
        for group in &groups.groups {
            assert!(group.records.is_sorted_by(|one, next| one < next));
            let mut text = join(group, "fold")?;
            for index in &group.records {
                text += &check(records[*index as usize].value.unwrap_or(b"_"), "fold")?;
                if each_record {
                    answers.push(text.clone().into());
                }
            }
            if !each_record {
                answers.push(text.into());
            }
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
        Self::with(WindowOptions { windows, grace: Grace::EventTime(0), emit, offset_ms: 0 }, true)
    }

    pub(crate) fn with(options: impl Into<OperatorOptions>, merges: bool) -> Self {
        let options = options.into();
        Self {
            operator: Operator::new(options, merges),
            log: Vec::new(),
            file: TestFile::default(),
            restore_evicts_bytes: 0,
            options,
            merges,
            log_start: 0,
            sweep_from: 0,
            note: Bytes::new(),
        }
    }

    /// Frees this much memory, with a checkpoint if that is needed.
    pub(crate) fn evict(&mut self, bytes: usize) {
        self.try_evict(bytes, self.log.len()).expect("a checkpoint");
    }

    /// The operator has the first blocks of the log. The place of a checkpoint is the next block, and the note.
    pub(crate) fn try_evict(&mut self, bytes: usize, blocks: usize) -> Result<(), FileError> {
        let missing = bytes.saturating_sub(self.operator.evict(bytes));
        if missing > 0 {
            if !self.operator.has_file() {
                self.operator.set_file(Arc::new(self.file.clone()));
            }
            self.operator.checkpoint(&[&(self.log_start + blocks).to_le_bytes()[..], &self.note].concat())?;
            self.operator.evict(missing);
        }
        Ok(())
    }

    /// The next restart finds no file.
    pub(crate) fn lose_file(&mut self) {
        self.file = TestFile::default();
    }

    /// Processes all records and the backlog.
    pub(crate) fn process(&mut self, aggregator: &dyn Aggregator, records: &[KeyedRecord<'_>]) -> Outcome {
        let mut all = Outcome::default();
        while all.used < records.len() || self.operator.has_backlog() {
            let outcome = self.operator.process(calls(aggregator), &records[all.used..]).expect("an outcome");
            all.used += outcome.used;
            all.skipped += outcome.skipped;
            all.rows.extend(outcome.rows);
            all.emitted.extend(outcome.emitted);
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
            self.log_start += self.sweep_from;
        }
        self.note = Bytes::copy_from_slice(note);
        if std::env::var_os(EVICTS_VARIABLE).is_some() {
            self.evict(usize::MAX);
        }
    }

    /// Restores a new operator, from the file if its checkpoint is still in the log. Returns the last note.
    pub(crate) fn restart(&mut self) -> Result<Bytes, RestoreError> {
        let first = self.start_from_file().unwrap_or_else(|| {
            self.lose_file();
            (self.operator, self.note) = (Operator::new(self.options, self.merges), Bytes::new());
            0
        });
        let mut reader = CommitReader::default();
        for index in first..self.log.len() {
            if let Some(commit) = reader.push(self.log[index].clone())? {
                self.operator.restore(&commit)?;
                self.note = commit.note;
                self.try_evict(self.restore_evicts_bytes, index + 1)?;
            }
        }
        self.operator.finish_restore(reader).map(|()| self.note.clone())
    }

    /// Returns the index of the first block after the checkpoint.
    fn start_from_file(&mut self) -> Option<usize> {
        self.operator = Operator::new(self.options, self.merges);
        self.note = self.operator.start_from(Arc::new(self.file.clone())).ok()?;
        let next = self.note.split_to(size_of::<usize>())[..].try_into().map(usize::from_le_bytes);
        next.expect("a place").checked_sub(self.log_start)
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
    while !records.is_empty() || operator.has_backlog() || operator.owes_rows() {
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
        item_index: 0,
        group,
        role: Role::Row,
        offset: Offset(offset),
        time: Timestamp(*time),
        stored_at: Timestamp(*time),
        stored: None,
        advances_to: Timestamp(*time),
        reaches: Timestamp(*time),
        is_held: false,
        key: None,
        value: value.as_deref().map(str::as_bytes),
        headers: &[],
    });
    records.collect()
}

/// Reads records in the form `ROLE:KEY=VALUE@TIME`. Without `=VALUE` it is a tombstone. `KEY>FOREIGN_KEY` is a
/// referrer. The roles are `L`, `R`, `l` and `r` (without a key), `C` (copy), `+` (row), `-` (removed), `~`
/// (replaced) and `!` (failed).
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
            ("!:", _) => (key, Role::Failed),
            _ => panic!("{record} has no role"),
        };
        let offset = Offset(offset);
        let time = Timestamp(time.parse().expect("a time"));
        KeyedRecord {
            group,
            role,
            offset,
            origin: None,
            item_index: 0,
            time,
            stored_at: time,
            stored: None,
            advances_to: time,
            reaches: time,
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
    let emitted = outcome.emitted.iter().map(|emission| {
        let (_, record) = emission.record.clone().in_place_of(Timestamp(0), &Record::default());
        format!("{} {}", &*emission.key, String::from_utf8_lossy(&record.value.unwrap_or_default()))
    });
    let timers = outcome.failed.iter().filter(|(row, _)| row.window.is_none()).map(|(row, _)| {
        format!("{} failed {}:{}", &*row.key, row.timestamp, String::from_utf8_lossy(&row.accumulator))
    });
    let record =
        outcome.failed_record.iter().map(|failed| format!("{} failed record {}", &*failed.0.group, failed.0.time));
    outcome.rows.iter().map(show).chain(pairs).chain(emitted).chain(timers).chain(record)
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
