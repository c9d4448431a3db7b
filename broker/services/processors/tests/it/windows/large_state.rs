//! A state that is several times the memory limit, and a scratch file that fails.

use std::io::{self, IoSlice};
use std::path::Path;
use std::sync::atomic::{AtomicBool, Ordering};

use levada_harness::Node;
use levada_log::{File, Storage};

use super::*;

const LIMIT_BYTES: u64 = 100_000;
const KEYS: usize = 200;
/// Of each key.
const WINDOWS: usize = 22;
/// It closes all windows of the other keys.
const LAST_RECORD: &str = "z@1000";

#[tokio::test]
async fn a_state_of_five_times_the_limit_is_updated_queried_restored_and_closed() {
    let mut broker = with_large_state(2, None).await;
    add_to_all_windows(&broker).await;
    check_state(&broker, 2).await;

    let old_files = scratch_files(&broker);
    broker = broker.start_on(broker.disk.restart(), LIMIT_BYTES);
    assert!(!scratch_files(&broker).iter().any(|file| old_files.contains(file)), "a start removes them");
    check_state(&broker, 2).await;
    let explained = broker.processors.explain_window(&me(), &called(P), "k007".to_owned(), Some(Timestamp(0))).await;
    let explained = explained.expect("an explanation");
    assert_eq!((explained.matches, explained.records.len()), (Some(true), 2));

    produce(&broker, "in", (0..KEYS).map(|key| event(&format!("k{key:03}"), 1_000)).collect()).await;
    check_final_rows(&broker, 2).await;
    broker.processors.delete_processor(&me(), &called(P), false).await.expect("deleted");
    long_wait().until("the files are removed", async || scratch_files(&broker).is_empty()).await;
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
async fn a_failing_scratch_disk_makes_the_task_wait_and_loses_nothing() {
    let broker = with_large_state(1, None).await;
    let is_full = Arc::new(AtomicBool::new(false));
    let broker = restart_with_scratch_disk(&broker, &is_full);
    check_state(&broker, 1).await;
    is_full.store(true, Ordering::SeqCst);
    add_to_all_windows(&broker).await;
    until_scratch_fails(&broker).await;
    produce(&broker, "in", records(LAST_RECORD)).await;
    is_full.store(false, Ordering::SeqCst);
    check_final_rows(&broker, 2).await;
}

/// A migration of this module adds 100 to each count, and the way back subtracts it.
#[tokio::test]
async fn a_large_state_is_migrated_once_after_an_interruption_and_can_be_rolled_back() {
    let is_full = Arc::new(AtomicBool::new(false));
    let mut broker = restart_with_scratch_disk(&with_large_state(1, Some("m")).await, &is_full);
    check_state(&broker, 1).await;
    is_full.store(true, Ordering::SeqCst);
    modules::put(&broker, "m", module(&["aggregator"], json!({"state_version": 2}))).await;
    until_scratch_fails(&broker).await;
    is_full.store(false, Ordering::SeqCst);
    add_to_all_windows(&broker).await;
    check_state(&broker, 102).await;

    broker = broker.start_on(broker.disk.crash(&CrashPlan::all_lost()), LIMIT_BYTES);
    check_state(&broker, 102).await;
    broker.activate_module(&me(), &modules::named("m"), 1).await.expect("rolled back");
    produce(&broker, "in", records(LAST_RECORD)).await;
    check_final_rows(&broker, 2).await;
}

/// A disk on which writes to scratch files can fail, or one of these files.
struct Filling<T> {
    inner: T,
    is_full: Arc<AtomicBool>,
}

impl Storage for Filling<SimStorage> {
    fn open(&self, path: &Path) -> io::Result<Arc<dyn File>> {
        let (inner, is_full) = (self.inner.open(path)?, self.is_full.clone());
        Ok(if path.starts_with("data/scratch") { Arc::new(Filling { inner, is_full }) } else { inner })
    }

    fn create_dir(&self, path: &Path) -> io::Result<()> {
        self.inner.create_dir(path)
    }

    fn open_existing(&self, path: &Path) -> io::Result<Arc<dyn File>> {
        self.inner.open_existing(path)
    }

    fn list(&self, dir: &Path) -> io::Result<Vec<String>> {
        self.inner.list(dir)
    }

    fn modified(&self, path: &Path) -> io::Result<Timestamp> {
        self.inner.modified(path)
    }

    fn space(&self, dir: &Path) -> io::Result<levada_log::DiskSpace> {
        self.inner.space(dir)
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

impl File for Filling<Arc<dyn File>> {
    fn write_at(&self, parts: &[IoSlice<'_>], position: u64) -> io::Result<()> {
        if self.is_full.load(Ordering::SeqCst) {
            return Err(io::ErrorKind::StorageFull.into());
        }
        self.inner.write_at(parts, position)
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
        panic!("a scratch file was synced")
    }
}

fn restart_with_scratch_disk(broker: &Broker, is_full: &Arc<AtomicBool>) -> Broker {
    let disk = broker.disk.restart();
    let bench = broker.bench.with(Filling { inner: disk.clone(), is_full: is_full.clone() });
    let options = EngineOptions { modules: Some(Arc::new(broker.host.clone())), ..bench.options() };
    let engine = Node::open_with_memory(options, LIMIT_BYTES);
    Broker { engine: engine.expect("the engine opens"), bench, disk, host: broker.host.clone() }
}

/// Each window has one record, and is open.
async fn with_large_state(partitions: u32, aggregator: Option<&str>) -> Broker {
    let broker = Broker::new(partitions).await;
    let broker = broker.start_on(broker.disk.restart(), LIMIT_BYTES);
    let mut aggregation = windowed(TUMBLING, 500, EmitSpec::Final);
    if let Some(name) = aggregator {
        modules::put(&broker, name, module(&["aggregator"], json!({"state_version": 1}))).await;
        aggregation = by_module(name, aggregation);
    }
    put(&broker, aggregating(aggregation)).await;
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
                && info(broker).await.warning.is_none()
        })
        .await;
    assert!(!scratch_files(broker).is_empty());
    assert_eq!(
        broker.query(StateQuery { limit: KEYS * WINDOWS, ..StateQuery::default() }).await,
        (windows(count), false)
    );
}

async fn until_scratch_fails(broker: &Broker) {
    long_wait()
        .until("the task waits", async || {
            info(broker)
                .await
                .tasks
                .iter()
                .filter_map(|task| task.waiting.as_ref())
                .any(|it| it.reason.contains("scratch file"))
        })
        .await;
}

async fn check_final_rows(broker: &Broker, count: usize) {
    broker.catch_up().await;
    let (mut rows, mut expected) = (broker.rows().await, windows(count));
    rows.sort();
    expected.sort();
    assert_eq!(rows, expected);
}

fn scratch_files(broker: &Broker) -> Vec<String> {
    broker.disk.paths().into_iter().filter(|path| path.contains("data/scratch/")).collect()
}
