//! Queues on a single node, in simulated time. Not here: failovers (`cluster`), and permissions (`access`).

mod dead_letters;
mod delivery;
mod execute;
mod management;
mod obstacles;
mod order;
pub(crate) mod sessions;
mod topics;
mod waiting;

use std::assert_matches;
use std::fmt::Debug;
use std::time::Duration;

use futures_util::future::LocalBoxFuture;
use levada_engine::{Engine, QueueError, StartPosition};
use levada_harness::queues::*;
use levada_harness::{Cluster, all, create, eventually, fetch, me, name, offsets, p, pass, produce, record, simulate};
use levada_model::dead_letter::DeadLetter;
use tokio::time::Instant;

pub(crate) const SECOND: Duration = Duration::from_secs(1);
pub(crate) const LOCK_MS: &str = "share.record.lock.duration.ms";
pub(crate) const DELIVERIES: &str = "share.delivery.count.limit";
pub(crate) const LETTERS_TOPIC: &str = "errors.deadletterqueue.topic.name";
const LOCKS_MAX: &str = "share.partition.max.record.locks";

/// Runs a test on a node with the topic `t`, which has one partition, and its queue `q` with these settings.
fn with_queue(config: &[(&str, &str)], test: impl AsyncFnOnce(&Cluster, Worker)) {
    run_with_queue(config, Box::new(|cluster, worker| Box::pin(async move { test(&cluster, worker).await })));
}

/// Runs a test with a queue. It has no type parameters, so that the simulation is compiled once.
fn run_with_queue<'a>(config: &[(&str, &str)], test: Box<dyn FnOnce(Cluster, Worker) -> LocalBoxFuture<'a, ()> + 'a>) {
    simulate(1, async {
        let cluster = Cluster::start(1).await;
        create(&cluster.node(1), "t", 1, &[]).await;
        let worker = Worker::create(&cluster.node(1), "q", "t", config).await;
        test(cluster, worker).await;
    });
}

/// Stores a record for each word, in one request. The word `k=v` has a key.
pub(crate) async fn send_to(engine: &Engine, topic: &str, words: &str) {
    let records = words.split(' ').map(|word| word.split_once('=').unwrap_or(("", word)));
    offsets(&produce(engine, topic, records.map(|(key, value)| record(key, value)).collect()).await);
}

pub(crate) async fn send(worker: &Worker, words: &str) {
    send_to(&worker.engine, "t", words).await;
}

/// Receives what is ready, which must have this [`summary`].
pub(crate) async fn expect(worker: &Worker, expected: &str) -> Vec<Job> {
    let jobs = worker.receive(100).await;
    assert_eq!(summary(&jobs), expected);
    jobs
}

/// Waits for these records, which must come after this time, and less than 200 ms later.
async fn expect_after(worker: &Worker, wait: Duration, expected: &str) -> Vec<Job> {
    let begun = Instant::now();
    let jobs = worker.wait_for(100, wait + SECOND).await;
    assert_eq!(summary(&jobs), expected);
    assert!((wait - SECOND / 50..wait + SECOND / 5).contains(&begun.elapsed()), "{expected}: {:?}", begun.elapsed());
    jobs
}

/// Cuts the power, and returns the worker at the restarted node.
async fn restart(cluster: &Cluster, worker: &Worker) -> Worker {
    cluster.power_cut(1);
    cluster.restart(1).await;
    worker.at(&cluster.node(1))
}

/// The committed values in partition 0.
pub(crate) async fn stored(engine: &Engine, topic: &str) -> Vec<String> {
    all(engine, topic, 0, 0).await.into_iter().map(|(_, value)| value).collect()
}

/// The headers of the dead letters in partition 0.
pub(crate) async fn letters(engine: &Engine, topic: &str) -> Vec<DeadLetter> {
    let fetched = fetch(engine, topic, 0, StartPosition::Earliest).await.expect("a read");
    let records = fetched.records().map(|record| record.expect("it is sound").record);
    records.map(|record| DeadLetter::parse(&record.headers).expect("a dead letter")).collect()
}

pub(crate) async fn wait_for_letters(worker: &Worker, count: u64) {
    eventually("the dead letters are stored", async || worker.describe().await.dead_letters == count).await;
}

#[track_caller]
pub(crate) fn assert_lock_lost<T: Debug>(result: Result<T, QueueError>) {
    assert_matches!(result, Err(QueueError::LockLost { .. }));
}
