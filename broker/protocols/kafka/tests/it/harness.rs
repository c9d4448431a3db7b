//! A listener on a free port, with an engine on a simulated disk and a clock that the test moves.

use std::net::SocketAddr;
use std::sync::Arc;
use std::time::Duration;

use levada_engine::{ClusterOptions, CreateTopic, Engine, EngineOptions, GroupOptions};
use levada_harness::Wait;
use levada_kafka::{KafkaEndpoint, KafkaListener, KafkaOptions, TestClient};
use levada_log::SimStorage;
use levada_model::{ManualClock, Principal, Timestamp, TopicName};
use serde_json::{Value, json};
use tokio::sync::SetOnce;
use uuid::Uuid;

/// The time at which tests begin.
pub(crate) const START: Timestamp = Timestamp(1_700_000_000_000);
/// Long enough for anything that shall happen.
pub(crate) const LONG: Duration = Duration::from_secs(120);

pub(crate) struct Broker {
    pub(crate) engine: Engine,
    pub(crate) clock: Arc<ManualClock>,
    pub(crate) disk: SimStorage,
    pub(crate) listener: KafkaListener,
    change: fn(&mut EngineOptions),
}

impl Broker {
    pub(crate) async fn start() -> Self {
        Self::start_with(|_| {}).await
    }

    pub(crate) async fn start_with(change: fn(&mut EngineOptions)) -> Self {
        let clock = Arc::new(ManualClock::at(START));
        Self::open(SimStorage::new(clock.clone()), clock, ClusterOptions::default(), change)
    }

    /// A broker whose logs are real files in this directory. It cannot restart.
    #[cfg(target_os = "linux")]
    pub(crate) fn start_on_disk(dir: &std::path::Path) -> Self {
        let clock = Arc::new(ManualClock::at(START));
        let disk = SimStorage::new(clock.clone());
        let options = options(Arc::new(levada_log::DiskStorage), clock.clone(), ClusterOptions::default());
        let engine = Engine::open(EngineOptions { data_dir: dir.to_owned(), ..options }).expect("the engine opens");
        Self { listener: listen(&engine, |_| {}), engine, clock, disk, change: |_| {} }
    }

    /// A node of a cluster, which is not ready yet.
    pub(crate) fn start_in(cluster: ClusterOptions) -> Self {
        let clock = Arc::new(ManualClock::at(START));
        Self::open(SimStorage::new(clock.clone()), clock, cluster, |_| {})
    }

    fn open(
        disk: SimStorage,
        clock: Arc<ManualClock>,
        cluster: ClusterOptions,
        change: fn(&mut EngineOptions),
    ) -> Self {
        let mut options = options(Arc::new(disk.clone()), clock.clone(), cluster);
        change(&mut options);
        let engine = Engine::open(options).expect("the engine opens");
        Self { listener: listen(&engine, |_| {}), engine, clock, disk, change }
    }

    /// The same engine behind a listener with other options.
    pub(crate) fn with_options(self, change: impl FnOnce(&mut KafkaOptions)) -> Self {
        Self { listener: listen(&self.engine, change), ..self }
    }

    /// Closes the engine, and opens it again behind a new port.
    pub(crate) async fn restart(self) -> Self {
        drop(self.listener);
        self.engine.close().await.expect("the engine closes");
        Self::open(self.disk.restart(), self.clock, ClusterOptions::default(), self.change)
    }

    pub(crate) async fn client(&self) -> TestClient {
        TestClient::connect(self.listener.address()).await
    }

    pub(crate) async fn create_topic(&self, topic: &str, partitions: u32) -> Uuid {
        self.create_topic_with(topic, partitions, json!({})).await
    }

    pub(crate) async fn create_topic_with(&self, topic: &str, partitions: u32, config: Value) -> Uuid {
        let new =
            CreateTopic { name: name(topic), partitions, config: serde_json::from_value(config).expect("an object") };
        self.engine.create_topic(&Principal::operator(), new).await.expect("the topic is created").id.0
    }

    /// Waits until the metrics of the listener have this line, after their prefix.
    pub(crate) async fn wait_for_metric(&self, line: &str) {
        let wait = Wait::within(LONG);
        loop {
            let mut page = String::new();
            prometheus_client::encoding::text::encode(&mut page, &self.listener.metrics()).expect("a text");
            if page.contains(&format!("\nlevada_kafka_{line}\n")) {
                return;
            }
            wait.pause(&format!("{line} is in {page}")).await;
        }
    }
}

fn options(storage: Arc<dyn levada_log::Storage>, clock: Arc<ManualClock>, cluster: ClusterOptions) -> EngineOptions {
    EngineOptions {
        clock,
        storage,
        data_dir: "data".into(),
        groups: GroupOptions { initial_rebalance_delay: Duration::ZERO, ..GroupOptions::default() },
        access: Default::default(),
        auto_create_topics: false,
        num_partitions: 1,
        default_retention_ms: None,
        transaction_timeout_max: Duration::from_mins(15),
        producer_expiration: Duration::from_hours(24),
        maintenance_interval: Duration::from_hours(1),
        journal_bytes: 32 << 10,
        linger: Duration::ZERO,
        compaction_memory_bytes: 1 << 20,
        log_files_max: usize::MAX,
        file_bytes_max: None,
        watermarks: Default::default(),
        modules: None,
        store: None,
        cluster,
    }
}

pub(crate) fn me() -> Principal {
    Principal::anonymous()
}

pub(crate) fn name(topic: &str) -> TopicName {
    TopicName::new(topic).expect("a valid name")
}

fn listen(engine: &Engine, change: impl FnOnce(&mut KafkaOptions)) -> KafkaListener {
    let listen = SocketAddr::from(([127, 0, 0, 1], 0));
    let mut options = KafkaOptions {
        endpoints: vec![KafkaEndpoint { name: None, listen, advertise: None }],
        tls: None,
        max_connections: 1_000,
        read_timeout: LONG,
        write_timeout: LONG,
    };
    change(&mut options);
    KafkaListener::start(options, Arc::new(SetOnce::from(engine.clone()))).expect("a free port")
}
