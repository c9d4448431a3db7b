//! Shared by the tests: an engine on any disk, and short forms of its calls.

use std::any::Any;
use std::collections::BTreeMap;
use std::future::Future;
use std::ops::Deref;
use std::path::PathBuf;
use std::pin::pin;
use std::sync::Arc;
use std::task::Poll;
use std::time::{Duration, Instant};

use bytes::Bytes;
use levada_engine::{
    CreateTopic, Engine, EngineOptions, FetchError, FetchRequest, Fetched, Isolation, OpenError, ProduceRecord,
    ProduceRequest, Produced, StartPosition, TopicDescription,
};
use levada_log::{SimStorage, Storage};
use levada_model::{ManualClock, Offset, PartitionIndex, Principal, Record, Timestamp, TopicName};
use levada_processors::ProcessorService;
use serde_json::Value;

use crate::gate::Gate;

/// The time at which tests begin.
pub(crate) const START: Timestamp = Timestamp(1_700_000_000_000);
/// Longest wait before a test fails.
pub(crate) const LONG: Duration = Duration::from_secs(30);

/// A disk, a clock and the options of the engines that run on them.
pub(crate) struct Bench {
    pub(crate) clock: Arc<ManualClock>,
    pub(crate) storage: Arc<dyn Storage>,
    pub(crate) data_dir: PathBuf,
    /// A gate blocks the syncs of single logs, so these must not share a journal.
    pub(crate) is_gated: bool,
}

impl Bench {
    /// On a simulated disk.
    pub(crate) fn sim() -> (Self, SimStorage) {
        let clock = Arc::new(ManualClock::at(START));
        let disk = SimStorage::new(clock.clone());
        (Self { clock, storage: Arc::new(disk.clone()), data_dir: "data".into(), is_gated: false }, disk)
    }

    /// On any disk.
    pub(crate) fn on(storage: impl Storage, data_dir: impl Into<PathBuf>) -> Self {
        Self {
            clock: Arc::new(ManualClock::at(START)),
            storage: Arc::new(storage),
            data_dir: data_dir.into(),
            is_gated: false,
        }
    }

    /// The same clock, another disk.
    pub(crate) fn with(&self, storage: impl Storage) -> Self {
        let is_gated = (&storage as &dyn Any).is::<Gate>();
        Self { clock: self.clock.clone(), storage: Arc::new(storage), data_dir: self.data_dir.clone(), is_gated }
    }

    pub(crate) fn options(&self) -> EngineOptions {
        let options = EngineOptions::for_tests(self.storage.clone(), self.clock.clone());
        EngineOptions {
            journal_bytes: if self.is_gated { 0 } else { options.journal_bytes },
            data_dir: self.data_dir.clone(),
            producer_expiration: Duration::from_secs(24 * 60 * 60),
            maintenance_interval: Duration::from_secs(60 * 60),
            ..options
        }
    }

    pub(crate) fn open(&self) -> Engine {
        Engine::open(self.options()).expect("the engine opens")
    }

    pub(crate) fn open_node(&self) -> Node {
        Node::open(self.options()).expect("the engine opens")
    }
}

/// An engine with the processors above it.
#[derive(Clone)]
pub(crate) struct Node {
    pub(crate) processors: Arc<ProcessorService>,
    pub(crate) engine: Engine,
}

impl Node {
    pub(crate) fn open(options: EngineOptions) -> Result<Self, OpenError> {
        Self::open_with_memory(options, 1 << 30)
    }

    /// With this much memory for the state of processors.
    pub(crate) fn open_with_memory(options: EngineOptions, bytes: u64) -> Result<Self, OpenError> {
        let (engine, processors) = Engine::open_with(options, |engine| ProcessorService::new(engine, bytes))?;
        Ok(Self { processors, engine })
    }
}

impl Deref for Node {
    type Target = Engine;

    fn deref(&self) -> &Engine {
        &self.engine
    }
}

/// Waits until a condition is true. Panics after [`LONG`].
pub(crate) async fn until(what: &str, mut is_true: impl AsyncFnMut() -> bool) {
    let start = Instant::now();
    while !is_true().await {
        assert!(start.elapsed() < LONG, "timed out waiting until {what}");
        pause_between_checks().await;
    }
}

/// Like [`until`], without pauses: for a state that passes quickly.
pub(crate) async fn spin_until(what: &str, mut is_true: impl AsyncFnMut() -> bool) {
    let start = Instant::now();
    while !is_true().await {
        assert!(start.elapsed() < LONG, "timed out waiting until {what}");
        tokio::task::yield_now().await;
    }
}

/// Waits between two checks of a condition, so that other threads and processes get the processor.
#[expect(clippy::disallowed_methods, reason = "a pause between two checks of a condition")]
pub(crate) async fn pause_between_checks() {
    tokio::time::sleep(Duration::from_millis(1)).await;
}

/// Polls a future at most this number of times. Returns its output if it is ready.
pub(crate) async fn poll_times<T>(future: impl Future<Output = T>, mut times: usize) -> Option<T> {
    let mut future = pin!(future);
    std::future::poll_fn(move |context| {
        if times == 0 {
            return Poll::Ready(None);
        }
        times -= 1;
        match future.as_mut().poll(context) {
            Poll::Ready(answer) => Poll::Ready(Some(answer)),
            Poll::Pending if times == 0 => Poll::Ready(None),
            Poll::Pending => Poll::Pending,
        }
    })
    .await
}

pub(crate) fn me() -> Principal {
    Principal::anonymous()
}

pub(crate) fn name(text: &str) -> TopicName {
    TopicName::new(text).expect("a topic's name")
}

pub(crate) fn p(index: u32) -> PartitionIndex {
    PartitionIndex(index)
}

pub(crate) fn set(settings: &[(&str, Value)]) -> BTreeMap<String, Value> {
    settings.iter().map(|(name, value)| ((*name).to_owned(), value.clone())).collect()
}

pub(crate) async fn create(
    engine: &Engine,
    topic: &str,
    partitions: u32,
    config: &[(&str, Value)],
) -> TopicDescription {
    let new = CreateTopic { name: name(topic), partitions, config: set(config) };
    engine.create_topic(&me(), new).await.expect("the topic is created")
}

/// A record with a value, and a key if it is not empty.
pub(crate) fn record(key: &str, value: &str) -> ProduceRecord {
    let key = (!key.is_empty()).then(|| Bytes::copy_from_slice(key.as_bytes()));
    let value = Some(Bytes::copy_from_slice(value.as_bytes()));
    ProduceRecord { record: Record { key, value, headers: Vec::new() }, timestamp: None, partition: None }
}

/// A record for one partition.
pub(crate) fn to(partition: u32, value: &str) -> ProduceRecord {
    ProduceRecord { partition: Some(p(partition)), ..record("", value) }
}

pub(crate) fn request(records: Vec<ProduceRecord>) -> ProduceRequest {
    ProduceRequest { records, ..ProduceRequest::default() }
}

pub(crate) async fn produce(engine: &Engine, topic: &str, records: Vec<ProduceRecord>) -> Produced {
    engine.produce(&me(), &name(topic), request(records)).await.expect("the request is taken")
}

/// The offsets of all stored records.
pub(crate) fn offsets(produced: &Produced) -> Vec<u64> {
    let offset = |placed: &Result<levada_engine::Placed, _>| {
        placed.as_ref().unwrap_or_else(|fault: &Arc<levada_engine::StoreError>| panic!("{fault}")).offset
    };
    produced.records.iter().map(|placed| offset(placed).expect("an offset was asked for").0).collect()
}

pub(crate) fn read_from(from: StartPosition) -> FetchRequest {
    FetchRequest {
        from,
        max_records: 500,
        max_bytes: 1 << 20,
        wait: Duration::ZERO,
        isolation: Isolation::ReadCommitted,
        filter: None,
        as_stored: false,
    }
}

pub(crate) async fn fetch(
    engine: &Engine,
    topic: &str,
    partition: u32,
    from: StartPosition,
) -> Result<Fetched, FetchError> {
    engine.fetch(&me(), &name(topic), p(partition), read_from(from)).await
}

/// The offsets and values of fetched records.
pub(crate) fn values(fetched: &Fetched) -> Vec<(u64, String)> {
    let records = fetched.records().map(|record| record.expect("what was stored is sound"));
    records
        .map(|record| {
            let value = record.record.value.unwrap_or_default();
            (record.offset.0, String::from_utf8_lossy(&value).into_owned())
        })
        .collect()
}

/// Everything in a partition from an offset on.
pub(crate) async fn all(engine: &Engine, topic: &str, partition: u32, from: u64) -> Vec<(u64, String)> {
    try_all(engine, topic, partition, from).await.expect("a read")
}

/// Everything in a partition from an offset on, if it can be read.
pub(crate) async fn try_all(
    engine: &Engine,
    topic: &str,
    partition: u32,
    mut from: u64,
) -> Result<Vec<(u64, String)>, FetchError> {
    let mut found = Vec::new();
    loop {
        let fetched = fetch(engine, topic, partition, StartPosition::Offset(Offset(from))).await?;
        if fetched.next_offset == Offset(from) {
            return Ok(found);
        }
        found.extend(values(&fetched));
        from = fetched.next_offset.0;
    }
}
