//! A listener on a free port, with an engine on a simulated disk and a clock that the test moves.

use std::net::SocketAddr;
use std::sync::Arc;
use std::time::Duration;

use levada_engine::{ClusterOptions, CreateTopic, Engine, EngineOptions, GroupOptions};
use levada_harness::{Bench, Wait};
pub(crate) use levada_harness::{START, me, name};
use levada_kafka::{KafkaEndpoint, KafkaListener, KafkaOptions, TestClient};
use levada_log::SimStorage;
use levada_model::{ManualClock, Principal};
use serde_json::{Value, json};
use tokio::sync::SetOnce;
use uuid::Uuid;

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
        Self::open(Bench::sim(), ClusterOptions::default(), change)
    }

    /// A broker whose logs are real files in this directory. It cannot restart.
    #[cfg(target_os = "linux")]
    pub(crate) fn start_on_disk(dir: &std::path::Path) -> Self {
        let bench = Bench::on(levada_log::DiskStorage, dir);
        let unused = SimStorage::new(bench.clock.clone());
        Self::open((bench, unused), ClusterOptions::default(), |_| {})
    }

    /// A node of a cluster, which is not ready yet.
    pub(crate) fn start_in(cluster: ClusterOptions) -> Self {
        Self::open(Bench::sim(), cluster, |_| {})
    }

    fn open((bench, disk): (Bench, SimStorage), cluster: ClusterOptions, change: fn(&mut EngineOptions)) -> Self {
        let groups = GroupOptions { initial_rebalance_delay: Duration::ZERO, ..GroupOptions::default() };
        let mut options = EngineOptions { groups, cluster, ..bench.options() };
        change(&mut options);
        let engine = Engine::open(options).expect("the engine opens");
        Self { listener: listen(&engine, |_| {}), engine, clock: bench.clock, disk, change }
    }

    /// Puts the engine behind a listener with other options.
    pub(crate) fn with_options(self, change: impl FnOnce(&mut KafkaOptions)) -> Self {
        Self { listener: listen(&self.engine, change), ..self }
    }

    /// Closes the engine, and opens it again behind a new port.
    pub(crate) async fn restart(self) -> Self {
        drop(self.listener);
        self.engine.close().await.expect("the engine closes");
        let disk = self.disk.restart();
        let bench = Bench { clock: self.clock, ..Bench::on(disk.clone(), "data") };
        Self::open((bench, disk), ClusterOptions::default(), self.change)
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
