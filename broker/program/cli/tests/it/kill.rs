//! Repeated kill -9 under load: after the restart each acknowledged record is at its offset, byte for byte, and a
//! retried request is stored once.

use std::collections::{BTreeMap, HashMap};
use std::sync::Arc;

use levada_api::Placement;
use levada_client::{AcksWord, Client, FetchQuery, NewRecord};
use levada_soak::{quick_or_full, soak};
use tempfile::TempDir;
use tokio::sync::Semaphore;
use tokio::task::JoinSet;

use crate::program::Server;

const WRITERS: usize = 4;
const TOPICS: [&str; 2] = ["synced", "cached"];
const PARTITIONS: u32 = 2;
/// Maintenance runs often, so that each round has new segments, checkpoints and producer snapshots.
const FLAGS: &[&str] = &["--maintenance-interval-ms", "5"];

/// The acknowledged position of a record: topic, partition, offset.
type RecordPosition = (&'static str, u32, u64);

/// Writes requests with idempotency keys. It retries each until it is acknowledged, also after kills.
struct Writer {
    number: usize,
    topic: &'static str,
    next: u64,
    acked: HashMap<RecordPosition, String>,
}

impl Writer {
    /// The records of the next request. They do not change when it is retried.
    fn request(&self) -> Vec<String> {
        let count = 1 + self.next % 3;
        let pad = "x".repeat((self.next % 7 * 150).try_into().expect("small"));
        let number = self.number;
        let next = self.next;
        (0..count)
            .map(|n| format!("{{\"writer\":{number},\"request\":{next},\"record\":{n},\"pad\":\"{pad}\"}}"))
            .collect()
    }

    /// Writes until the broker is killed.
    async fn write(mut self, client: Client, responses: Arc<Semaphore>) -> Self {
        loop {
            let values = self.request();
            let records: Vec<_> = values
                .iter()
                .map(|value: &String| NewRecord::json(value.clone()).expect("it is JSON").with_key(value.clone()))
                .collect();
            let key = format!("{}-{}", self.number, self.next);
            let response = match client.produce_with_key(self.topic, &records, AcksWord::All, Some(&key)).await {
                Ok(response) => response,
                Err(error) if error.problem().is_none() => return self,
                Err(refused) => panic!("nothing is wrong with it: {refused}"),
            };
            for (placement, value) in response.records.into_iter().zip(values) {
                let Placement::Placed(placed) = placement else { panic!("{placement:?}") };
                let offset = placed.offset.expect("acks=all returns it");
                self.acked.insert((self.topic, placed.partition, offset), value);
            }
            self.next += 1;
            responses.add_permits(1);
        }
    }
}

/// Reads all records, and checks that their offsets are consecutive.
async fn read_all(client: &Client) -> BTreeMap<RecordPosition, String> {
    let mut all = BTreeMap::new();
    for topic in TOPICS {
        for partition in 0..PARTITIONS {
            let mut next = 0;
            loop {
                let query = FetchQuery { max_records: Some(10_000), ..FetchQuery::from_offset(next) };
                let fetched = client.fetch(topic, partition, &query).await.expect("it is readable");
                for record in fetched.records {
                    assert_eq!(record.offset, next, "offsets are dense");
                    next += 1;
                    let value = String::from_utf8(record.value.expect("a value").to_vec()).expect("text");
                    all.insert((topic, partition, record.offset), value);
                }
                assert_eq!(fetched.next_offset, next);
                if next >= fetched.high_watermark {
                    break;
                }
            }
        }
    }
    all
}

fn check(all: &BTreeMap<RecordPosition, String>, writers: &[Writer], kills: u64) {
    for writer in writers {
        for (position, value) in &writer.acked {
            assert_eq!(all.get(position), Some(value), "acknowledged at {position:?}, after {kills} kills");
        }
    }
    let mut times = HashMap::new();
    for value in all.values() {
        *times.entry(value).or_insert(0) += 1;
    }
    for (value, times) in times {
        assert_eq!(times, 1, "stored once, though it was tried again: {value}");
    }
}

#[test]
fn every_acknowledged_record_survives_kill_9_under_load() {
    let runtime =
        tokio::runtime::Builder::new_multi_thread().worker_threads(2).enable_all().build().expect("a runtime");
    let dir = TempDir::new().expect("a temporary directory");
    let mut server = Server::on(dir.path(), FLAGS);
    for (topic, durability) in TOPICS.into_iter().zip(["fsync", "page-cache"]) {
        let create = ["topic", "create", topic, "--partitions", "2", "--config", "segment.bytes=8192"];
        server.levada(&[&create[..], &["--config", &format!("durability={durability}")]].concat()).ok();
    }
    let mut writers: Vec<_> = (0..WRITERS)
        .map(|number| Writer { number, topic: TOPICS[number % 2], next: 0, acked: HashMap::new() })
        .collect();
    let kills = quick_or_full(5, 20);
    for kill in 1..=kills * soak() {
        // Between one and 40 responses, so that the kills hit different moments.
        let enough = u32::try_from(1 + kill * 7 % 40).expect("small");
        writers = runtime.block_on(async {
            let responses = Arc::new(Semaphore::new(0));
            let mut running = JoinSet::new();
            for writer in writers {
                let client = Client::new(&server.url).expect("a valid address");
                running.spawn(writer.write(client, Arc::clone(&responses)));
            }
            responses.acquire_many(enough).await.expect("it stays open").forget();
            server.running.signal(rustix::process::Signal::KILL);
            running.join_all().await
        });
        drop(server);
        server = Server::on(dir.path(), FLAGS);
        let client = Client::new(&server.url).expect("a valid address");
        let all = runtime.block_on(read_all(&client));
        check(&all, &writers, kill);
    }
    let acked: usize = writers.iter().map(|writer| writer.acked.len()).sum();
    assert!(acked as u64 > 25 * kills, "the loop was about something: {acked}");
    let (status, _) = server.terminate();
    assert!(status.success());
}
