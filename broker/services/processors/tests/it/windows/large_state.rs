//! A state that is several times the memory limit, and a disk that fails under its file. Not here: which file a start
//! may use (`starts`).

mod starts;

use std::io::{self, IoSlice};
use std::path::Path;

use levada_access::AccessChange;
use levada_engine::Watermarks;
use levada_harness::{Node, pass, simulate};
use levada_log::{DiskSpace, File, Storage};
use parking_lot::Mutex;

use super::*;

const LIMIT_BYTES: u64 = 100_000;
const KEYS: usize = 200;
/// The number of windows of each key.
const WINDOWS: usize = 22;
/// The record that closes all windows of the other keys.
const LAST_RECORD: &str = "z@1000";

#[tokio::test]
async fn a_state_of_five_times_the_limit_is_updated_queried_restored_and_closed() {
    let mut broker = with_large_state(2, None).await;
    add_to_all_windows(&broker).await;
    check_state(&broker, 2).await;

    broker = broker.start_on(broker.disk.restart(), LIMIT_BYTES);
    check_state(&broker, 2).await;
    let explained = broker.processors.explain_window(&me(), &called(P), "k007".to_owned(), Some(Timestamp(0))).await;
    let explained = explained.expect("an explanation");
    assert_eq!((explained.matches, explained.records.len()), (Some(true), 2));

    produce(&broker, "in", (0..KEYS).map(|key| event(&format!("k{key:03}"), 1_000)).collect()).await;
    check_final_rows(&broker, 2).await;
    broker.processors.delete_processor(&me(), &called(P), false).await.expect("deleted");
    long_wait().until("the files are removed", async || state_files(&broker.disk).is_empty()).await;
    assert_eq!(broker.processors.stats().processor_state_file_bytes, 0);
}

#[tokio::test]
async fn the_state_file_counts_for_the_storage_quota_beside_the_internal_topics() {
    const QUOTA_BYTES: u64 = 1 << 30;
    let broker = with_large_state(1, None).await;
    let quota = AccessChange::SetStorageQuota(P.to_owned(), Some(QUOTA_BYTES));
    broker.change_access(&levada_model::Principal::operator(), vec![quota]).await.expect("the quota is set");
    let engine = broker.processors.engine();
    let names = levada_metadata::StateLayout::topic_names(&called(P));
    let topics: Vec<_> = names.iter().filter_map(|name| engine.topic(name)).collect();
    long_wait()
        .until("the quota counts the topics and the file", async || {
            let of_topics: u64 = topics
                .iter()
                .map(|topic| topic.state().partitions().map(|partition| partition.size_bytes()).sum::<u64>())
                .sum();
            let of_file = broker.processors.stats().processor_state_file_bytes;
            of_file > 0 && engine.room_for_state(&called(P)).ok() == Some(QUOTA_BYTES - of_topics - of_file)
        })
        .await;
}

/// Each record loads all windows of its key, and changes one. So the change log alone never makes a checkpoint due.
#[tokio::test]
async fn a_task_that_rests_after_small_changes_of_large_groups_is_below_the_limit() {
    let broker = with_large_state(1, None).await;
    for first in (0..48).step_by(4) {
        produce(&broker, "in", (first..first + 4).map(|key| event(&format!("k{key:03}"), 0)).collect()).await;
        broker.catch_up().await;
        long_wait().until("memory is free", async || broker.total(|task| task.state_bytes).await < LIMIT_BYTES).await;
    }
}

#[tokio::test]
async fn keys_beyond_the_limit_need_few_checkpoints_and_a_small_processor_beside_them_needs_no_file() {
    const LIMIT_BYTES: u64 = 1_000_000;
    let broker = Broker::new(1).await;
    let broker = broker.start_on(broker.disk.restart(), LIMIT_BYTES);
    let small = ProcessorSpec { sources: vec![from("late", StartPosition::Earliest)], ..aggregating(final_count()) };
    put_as(&broker, "small", small).await;
    put(&broker, ProcessorSpec { commit_interval_ms: 1, ..aggregating(final_count()) }).await;
    let mut contents = Vec::new();
    for commit in 0..50 {
        produce(&broker, "in", (0..200).map(|key| event(&format!("k{key}-{commit}"), 1)).collect()).await;
        produce(&broker, "late", records("s@1")).await;
        broker.catch_up().await;
        assert!(broker.processors.stats().processor_state_bytes < LIMIT_BYTES);
        contents.extend(state_files(&broker.disk).iter().map(|path| broker.disk.contents(path)));
        contents.dedup();
    }
    // A file can also be seen in the middle of a checkpoint.
    assert!((2..=15).contains(&contents.len()), "{}", contents.len());
    assert_eq!(state_files(&broker.disk).len(), 1);
    broker.process("z@10").await;
    assert_eq!((broker.rows().await.len(), info(&broker).await.warning()), (10_000, None));
}

#[tokio::test]
async fn a_paused_processor_gives_its_memory_to_one_that_grows() {
    const LIMIT_BYTES: u64 = 1_000_000;
    let broker = Broker::new(1).await;
    let broker = broker.start_on(broker.disk.restart(), LIMIT_BYTES);
    let keys = |count| (0..count).map(|key| event(&format!("k{key}"), 1)).collect::<Vec<_>>();
    produce(&broker, "in", keys(2_000)).await;
    put(&broker, aggregating(final_count())).await;
    broker.catch_up().await;
    pause(&broker, true).await;
    let other = ProcessorSpec { sources: vec![from("late", StartPosition::Earliest)], ..aggregating(final_count()) };
    put_as(&broker, "other", other).await;
    produce(&broker, "late", keys(1_000)).await;
    long_wait().until("groups are evicted", async || broker.total(|task| task.evicted_bytes).await > 0).await;
    assert_eq!(broker.query(StateQuery { limit: 2_001, ..StateQuery::default() }).await.0.len(), 2_000);
}

#[tokio::test]
async fn one_key_above_a_low_limit_continues_without_a_checkpoint_for_each_commit() {
    let broker = Broker::new(1).await;
    let broker = broker.start_on(broker.disk.restart(), LIMIT_BYTES);
    produce(&broker, "in", (0..12_000).map(|window| event("hot", window * 10)).collect()).await;
    let operator = windowed(TUMBLING, 1_000_000, EmitSpec::Final);
    put(&broker, ProcessorSpec { commit_interval_ms: 1, ..aggregating(operator) }).await;
    broker.catch_up().await;
    let mut contents = Vec::new();
    for _ in 0..10 {
        broker.process("hot@1").await;
        contents.push(broker.disk.contents(&state_files(&broker.disk)[0]));
    }
    contents.dedup();
    assert!(contents.len() <= 3, "{}", contents.len());
    assert_eq!(broker.total(|task| task.state_entries).await, 12_000);
}

/// Each commit is one block of the change log or more, and all changes of a commit were in memory at once.
#[tokio::test]
async fn records_with_many_windows_are_committed_in_parts_that_fit_into_the_limit() {
    const WINDOWS: u64 = 1_000;
    let broker = Broker::new(1).await;
    let broker = broker.start_on(broker.disk.restart(), 1_000_000);
    produce(&broker, "in", (0..20).map(|key| event(&format!("k{key}"), 5_000)).collect()).await;
    let hopping = WindowShape::Hopping { size_ms: WINDOWS, advance_ms: 1 };
    put(&broker, aggregating(windowed(hopping, 0, EmitSpec::Changes))).await;
    broker.catch_up().await;
    assert_eq!(broker.total(|task| task.state_entries).await, 20 * WINDOWS);
    let blocks = broker.read(STATE).await.into_iter().map(|(_, block)| block.size_bytes());
    // A window has about 60 bytes there, and five times as much in memory.
    assert!(blocks.max().is_some_and(|bytes| bytes < 100_000));
}

#[tokio::test]
async fn a_disk_that_is_low_full_or_failing_makes_the_task_wait_and_loses_nothing() {
    let first = with_large_state(1, None).await;
    for (fault, words) in [(Fault::Low, "no room"), (Fault::Full, "no room"), (Fault::Broken, "check the disk")] {
        let (broker, set_fault) = restart_on_faulty_disk(&first, None);
        check_state(&broker, 1).await;
        *set_fault.lock() = Some(fault);
        add_to_all_windows(&broker).await;
        until_task_waits(&broker, words).await;
        if fault == Fault::Low {
            assert!(!broker.state().await.is_empty(), "the state still answers");
        }
        produce(&broker, "in", records(LAST_RECORD)).await;
        *set_fault.lock() = None;
        check_final_rows(&broker, 2).await;
        let has_kept_file = broker.total(|task| task.restored_bytes).await < log_bytes(&first).await;
        assert_eq!(has_kept_file, fault != Fault::Broken, "{fault:?}");
    }
}

#[tokio::test]
async fn a_processor_whose_restore_waits_for_the_disk_can_be_paused_and_reset() {
    let first = with_large_state(1, None).await;
    first.disk.remove(&state_files(&first.disk)[0]);
    let (broker, _) = restart_on_faulty_disk(&first, Some(Fault::Low));
    let warning = pause(&broker, true).await.warning().expect("a warning");
    assert!(warning.contains("no room for the state file"), "{warning}");
    broker.reset(StartPosition::Latest, false).await.expect("reset");
    assert_eq!(info(&broker).await.warning(), None);
}

#[tokio::test]
async fn no_checkpoint_is_written_below_the_second_watermark_although_it_would_fit() {
    let first = with_large_state(1, None).await;
    let disk = first.disk.restart();
    let host = first.host.clone();
    disk.remove(&state_files(&disk)[0]);
    disk.set_free_bytes(1 << 30);
    let bench = first.bench.with(disk.clone());
    let watermarks = Watermarks { warn_free_bytes: None, min_free_bytes: Some(2 << 30) };
    let engine = Node::open_with_memory(EngineOptions { watermarks, ..bench.options() }, LIMIT_BYTES);
    let broker = Broker { engine: engine.expect("the engine opens"), bench, disk, host };
    let warning = pause(&broker, true).await.warning().expect("a warning");
    assert!(warning.contains("no room for the state file") && state_files(&broker.disk).is_empty(), "{warning}");
    broker.disk.heal();
    pause(&broker, false).await;
    check_state(&broker, 1).await;
}

#[test]
fn an_idle_task_removes_expired_windows_from_its_file() {
    simulate(1, async {
        Node::set_state_limits(10_000, u64::MAX);
        let cluster = cluster::start(1, 1).await;
        let engine = cluster.node(1);
        put(&engine, aggregating(count())).await;
        cluster::process(&engine, (0..KEYS).map(|key| event(&format!("k{key}"), 1)).collect()).await;
        pass(Duration::from_secs(5)).await;
        cluster::process(&engine, records(LAST_RECORD)).await;
        let task = info(&engine).await.tasks.remove(0);
        assert!(task.state_entries > 1 && task.evicted_bytes > 0, "{task:?}");
        pass(Duration::from_secs(65)).await;
        let task = info(&engine).await.tasks.remove(0);
        assert_eq!((task.state_entries, task.evicted_bytes), (1, 0));
    });
}

/// A migration of this module adds 100 to each count, and the way back subtracts it.
#[tokio::test]
async fn a_large_state_is_migrated_once_after_an_interruption_and_can_be_rolled_back() {
    let (mut broker, set_fault) = restart_on_faulty_disk(&with_large_state(1, Some("m")).await, None);
    check_state(&broker, 1).await;
    *set_fault.lock() = Some(Fault::Full);
    modules::put(&broker, "m", module(&["aggregator"], json!({"state_version": 2}))).await;
    until_task_waits(&broker, "state file").await;
    *set_fault.lock() = None;
    add_to_all_windows(&broker).await;
    check_state(&broker, 102).await;

    broker = broker.start_on(broker.disk.crash(&CrashPlan::all_lost()), LIMIT_BYTES);
    check_state(&broker, 102).await;
    broker.activate_module(&me(), &modules::named("m"), 1).await.expect("rolled back");
    produce(&broker, "in", records(LAST_RECORD)).await;
    check_final_rows(&broker, 2).await;
}

/// What a disk does with state files.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Fault {
    /// The disk reports that it has no space.
    Low,
    /// The disk reports space, but a write finds none.
    Full,
    Broken,
}

/// A disk that can have a fault, or a state file on it.
struct Faulty<T> {
    inner: T,
    fault: Arc<Mutex<Option<Fault>>>,
}

impl Storage for Faulty<SimStorage> {
    fn open(&self, path: &Path) -> io::Result<Arc<dyn File>> {
        Ok(self.wrap(path, self.inner.open(path)?))
    }

    fn create_dir(&self, path: &Path) -> io::Result<()> {
        self.inner.create_dir(path)
    }

    fn open_existing(&self, path: &Path) -> io::Result<Arc<dyn File>> {
        Ok(self.wrap(path, self.inner.open_existing(path)?))
    }

    fn list(&self, dir: &Path) -> io::Result<Vec<String>> {
        self.inner.list(dir)
    }

    fn modified(&self, path: &Path) -> io::Result<Timestamp> {
        self.inner.modified(path)
    }

    fn space(&self, dir: &Path) -> io::Result<DiskSpace> {
        let space = self.inner.space(dir)?;
        Ok(if *self.fault.lock() == Some(Fault::Low) { DiskSpace { free_bytes: 0, ..space } } else { space })
    }

    fn rename(&self, from: &Path, to: &Path) -> io::Result<()> {
        self.inner.rename(from, to)
    }

    fn remove_file(&self, path: &Path) -> io::Result<()> {
        self.inner.remove_file(path)
    }

    fn remove_dir_all(&self, path: &Path) -> io::Result<()> {
        self.inner.remove_dir_all(path)
    }

    fn sync_dir(&self, dir: &Path) -> io::Result<()> {
        self.inner.sync_dir(dir)
    }
}

impl Faulty<SimStorage> {
    fn wrap(&self, path: &Path, inner: Arc<dyn File>) -> Arc<dyn File> {
        if path.starts_with("data/state") { Arc::new(Faulty { inner, fault: self.fault.clone() }) } else { inner }
    }
}

impl File for Faulty<Arc<dyn File>> {
    fn write_at(&self, parts: &[IoSlice<'_>], position: u64) -> io::Result<()> {
        match *self.fault.lock() {
            Some(Fault::Full) => Err(io::ErrorKind::StorageFull.into()),
            Some(Fault::Broken) => Err(io::Error::other("planted")),
            Some(Fault::Low) | None => self.inner.write_at(parts, position),
        }
    }

    fn read_at(&self, buf: &mut [u8], position: u64) -> io::Result<usize> {
        self.inner.read_at(buf, position)
    }

    fn len(&self) -> io::Result<u64> {
        self.inner.len()
    }

    fn set_len(&self, len: u64) -> io::Result<()> {
        self.inner.set_len(len)
    }

    fn sync_data(&self) -> io::Result<()> {
        self.inner.sync_data()
    }
}

/// Restarts the broker on a faulty disk. Also returns the disk's fault, which the test can change.
fn restart_on_faulty_disk(broker: &Broker, fault: Option<Fault>) -> (Broker, Arc<Mutex<Option<Fault>>>) {
    let disk = broker.disk.restart();
    let fault = Arc::new(Mutex::new(fault));
    let bench = broker.bench.with(Faulty { inner: disk.clone(), fault: fault.clone() });
    let options = EngineOptions { modules: Some(Arc::new(broker.host.clone())), ..bench.options() };
    let engine = Node::open_with_memory(options, LIMIT_BYTES).expect("the engine opens");
    (Broker { engine, bench, disk, host: broker.host.clone() }, fault)
}

/// Each window has one record, and is open.
async fn with_large_state(partitions: u32, aggregator: Option<&str>) -> Broker {
    let broker = Broker::new(partitions).await;
    let broker = broker.start_on(broker.disk.restart(), LIMIT_BYTES);
    let mut operator = windowed(TUMBLING, 500, EmitSpec::Final);
    if let Some(name) = aggregator {
        modules::put(&broker, name, module(&["aggregator"], json!({"state_version": 1}))).await;
        operator = by_module(name, operator);
    }
    put(&broker, aggregating(operator)).await;
    add_to_all_windows(&broker).await;
    check_state(&broker, 1).await;
    broker
}

async fn add_to_all_windows(broker: &Broker) {
    for time in (0..).step_by(10).take(WINDOWS) {
        produce(broker, "in", (0..KEYS).map(|key| event(&format!("k{key:03}"), time)).collect()).await;
    }
}

/// All windows with this count, in the order of key and time.
fn windows(count: usize) -> Vec<String> {
    let all = (0..KEYS * WINDOWS).map(|number| (number / WINDOWS, number % WINDOWS * 10));
    all.map(|(key, start)| format!("k{key:03}[{start},{})={count}", start + 10)).collect()
}

async fn check_state(broker: &Broker, count: usize) {
    broker.catch_up().await;
    long_wait()
        .until("most of the state is evicted", async || {
            broker.total(|task| task.state_bytes).await < LIMIT_BYTES
                && broker.total(|task| task.evicted_bytes).await > 5 * LIMIT_BYTES
                && info(broker).await.warning().is_none()
        })
        .await;
    assert!(broker.total(|task| task.file_bytes).await > 0);
    assert!(broker.processors.stats().processor_state_file_bytes > 0);
    assert_eq!(
        broker.query(StateQuery { limit: KEYS * WINDOWS, ..StateQuery::default() }).await,
        (windows(count), false)
    );
}

async fn until_task_waits(broker: &Broker, words: &str) {
    long_wait()
        .until("the task waits", async || {
            info(broker)
                .await
                .tasks
                .iter()
                .filter_map(|task| task.waiting.as_ref())
                .any(|waiting| waiting.reason.contains(words))
        })
        .await;
}

async fn check_final_rows(broker: &Broker, count: usize) {
    broker.catch_up().await;
    let mut rows = broker.rows().await;
    let mut expected = windows(count);
    rows.sort();
    expected.sort();
    assert_eq!(rows, expected);
}

/// The size of the blocks in the change log of the first task.
async fn log_bytes(broker: &Broker) -> u64 {
    broker.read(STATE).await.iter().filter_map(|(_, block)| block.value.as_ref()).map(|block| block.len() as u64).sum()
}
