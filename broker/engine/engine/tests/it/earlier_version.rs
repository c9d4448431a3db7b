//! A data directory that an earlier version of the broker wrote opens unchanged, after a clean stop and after a crash.
//!
//! `fixtures/data-directory-1.tar.gz` has topics (one with a dropped partition, one compacted), two groups, a committed
//! and an aborted transaction, a module, a paused processor, and records that were stored with the idempotency keys
//! `order-1` to `order-6`. Its metadata have the partitions in the topics' rows.

use std::collections::BTreeSet;
use std::io::{self, IoSlice, Read};
use std::sync::Arc;

use bytes::Bytes;
use flate2::read::GzDecoder;
use levada_api::PartitionState;
use levada_engine::{Idempotence, ModuleUse, ProduceRequest, StartPosition};
use levada_extension::{HostUsage, ModuleDigest, ModuleHost, ModuleLoadError, ModuleVersion};
use levada_fake_host::{HostHandle, module};
use levada_harness::{Bench, Node, all, fetch, me, name, produce, record, request, set, until, values};
use levada_log::{SimStorage, Storage};
use levada_model::{GroupName, ManualClock, ModuleName, Offset, ProcessorName, Timestamp};
use levada_processors::ProcessorState;
use serde_json::json;
use sha2::{Digest, Sha256};

const ARCHIVE: &[u8] = include_bytes!("../fixtures/data-directory-1.tar.gz");
/// A moment after the last record was stored.
const NOW: Timestamp = Timestamp(1_797_509_321_000);
const PROCESSOR: &str = "copy";

/// Loads the module of the archive, which is WebAssembly, as one that passes all records.
struct Host(HostHandle);

impl ModuleHost for Host {
    fn compile(&self, wasm: &Bytes) -> Result<Arc<dyn ModuleVersion>, ModuleLoadError> {
        self.0.compile(wasm)
    }

    fn load(
        &self,
        _: ModuleDigest,
        wasm: &dyn Fn() -> io::Result<Bytes>,
    ) -> Result<Arc<dyn ModuleVersion>, ModuleLoadError> {
        assert!(wasm().expect("its bytes are there").starts_with(b"\0asm"));
        self.0.compile(&module(&["transform"], json!({})))
    }

    fn needs_upgrade(&self, wasm: &[u8]) -> bool {
        self.0.needs_upgrade(wasm)
    }

    fn keep_only(&self, known: &BTreeSet<ModuleDigest>) {
        self.0.keep_only(known);
    }

    fn usage(&self) -> HostUsage {
        self.0.usage()
    }
}

/// The directory on a simulated disk, all of it durable.
fn unpack() -> (Bench, SimStorage) {
    let clock = Arc::new(ManualClock::at(NOW));
    let disk = SimStorage::new(clock.clone());
    let mut archive = tar::Archive::new(GzDecoder::new(ARCHIVE));
    for entry in archive.entries().expect("an archive") {
        let mut entry = entry.expect("an entry");
        let path = entry.path().expect("a path").into_owned();
        if entry.header().entry_type().is_dir() {
            disk.create_dir(&path).expect("created");
        } else {
            let mut bytes = Vec::new();
            entry.read_to_end(&mut bytes).expect("the archive is whole");
            let file = disk.open(&path).expect("created");
            file.write_at(&[IoSlice::new(&bytes)], 0).expect("written");
            file.sync_data().expect("synced");
        }
        disk.sync_dir(path.parent().expect("it is in a directory")).expect("synced");
    }
    (Bench { clock, storage: Arc::new(disk.clone()), data_dir: "data-directory".into(), is_gated: false }, disk)
}

fn open(bench: &Bench) -> Node {
    let modules: Option<Arc<dyn ModuleHost>> = Some(Arc::new(Host(HostHandle::default())));
    Node::open(levada_engine::EngineOptions { modules, ..bench.options() }).expect("the directory opens")
}

/// A record as it was sent over HTTP, with its idempotency key.
fn order(number: u32) -> ProduceRequest {
    let value = format!(r#"{{"order":{number}}}"#);
    let body = format!(r#"{{"records":[{{"key":"user-{number}","value":{value}}}]}}"#);
    let once = Idempotence::Key { key: format!("order-{number}"), body_digest: Sha256::digest(body).into() };
    ProduceRequest { once, ..request(vec![record(&format!("user-{number}"), &value)]) }
}

fn orders(records: &[(u64, u32)]) -> Vec<(u64, String)> {
    records.iter().map(|(offset, number)| (*offset, format!(r#"{{"order":{number}}}"#))).collect()
}

async fn check_topics(engine: &Node) {
    let page = engine.list_topics(&me(), None, 100).expect("topics");
    let names: Vec<_> = page.topics.iter().filter(|topic| !topic.internal).map(|topic| topic.name.as_str()).collect();
    assert_eq!(names, ["customers", "large", "orders", "readings"]);
    assert_eq!(describe(engine, "orders").config, set(&[("retention.ms", json!(-1))]));
    assert_eq!(describe(engine, "customers").config, set(&[("cleanup.policy", json!("compact"))]));
    let readings = describe(engine, "readings");
    assert_eq!(readings.config, set(&[("durability", json!("page-cache")), ("retention.ms", json!(-1))]));
    assert_eq!((readings.version, readings.partition_count, readings.partitions.len()), (4, 2, 2));
    assert!(readings.partitions.iter().all(|partition| partition.state == PartitionState::Active));

    assert_eq!(all(engine, "orders", 0, 0).await, [(0, r#"{"total":3}"#.to_owned())]);
    assert_eq!(all(engine, "orders", 1, 0).await, orders(&[(0, 4), (1, 5)]), "without the aborted record");
    assert_eq!(all(engine, "orders", 2, 0).await, orders(&[(0, 1), (1, 2), (2, 3), (3, 6)]));
    assert_eq!(all(engine, "large", 0, 0).await, orders(&[(0, 4), (1, 5), (2, 6)]));
    assert_eq!(all(engine, "readings", 0, 0).await, [(0, "1.50".to_owned())]);
    assert_eq!(all(engine, "readings", 1, 0).await, [(0, "2".to_owned())]);
    let customers = fetch(engine, "customers", 0, StartPosition::Earliest).await.expect("a read");
    assert_eq!((values(&customers).len(), customers.next_offset), (2, Offset(3)), "compacted");
}

fn describe(engine: &Node, topic: &str) -> levada_engine::TopicDescription {
    engine.describe_topic(&me(), &name(topic)).expect("it is there")
}

async fn check_groups(engine: &Node) {
    for (group, expected) in [("billing", vec![(0, 0), (1, 2), (2, 4)]), ("invoicing", vec![(1, 1)])] {
        let group = GroupName::new(group).expect("a group's name");
        let mut offsets = Vec::new();
        until("the coordinator has loaded", async || match engine.group_offsets(&me(), &group).await {
            Ok(found) => {
                offsets = found;
                true
            }
            Err(_) => false,
        })
        .await;
        assert!(offsets.iter().all(|at| at.topic == name("orders")), "{group}");
        let offsets: Vec<_> = offsets.iter().map(|at| (at.partition.0, at.committed.0)).collect();
        assert_eq!(offsets, expected, "{group}");
    }
}

async fn check_retries(engine: &Node) {
    let stored = all(engine, "orders", 2, 0).await;
    for (number, partition, offset) in [(1, 2, 0), (2, 2, 1), (3, 2, 2), (4, 1, 0), (5, 1, 1), (6, 2, 3)] {
        let produced = engine.produce(&me(), &name("orders"), order(number)).await.expect("the request is accepted");
        let placed = *produced.records[0].as_ref().expect("the disk works");
        assert_eq!((placed.partition.0, placed.offset), (partition, Some(Offset(offset))), "order {number}");
        assert!(produced.duplicate, "order {number}");
    }
    assert_eq!(all(engine, "orders", 2, 0).await, stored, "no retry was stored again");
}

async fn check_module_and_processor(engine: &Node) {
    let keep = engine.module(&me(), &ModuleName::new("keep").expect("a name")).await.expect("it is there");
    let copy = ProcessorName::new(PROCESSOR).expect("a name");
    assert_eq!((keep.active_version, keep.versions.len()), (1, 1));
    assert_eq!(keep.used_by, [ModuleUse::Processor(copy.clone())]);
    let mut tasks = Vec::new();
    until("the positions are loaded", async || {
        let info = engine.processors.processor(&me(), &copy).await.expect("it is there");
        assert_eq!((info.version, info.state), (1, ProcessorState::Paused));
        tasks = info.tasks;
        !tasks.is_empty()
    })
    .await;
    engine.processors.pause_processor(&me(), &copy, false).await.expect("it is there");
    produce(engine, "orders", vec![record("user-2", r#"{"order":2}"#), record("user-7", r#"{"order":7}"#)]).await;
    until("the new record has passed", async || all(engine, "large", 0, 0).await.len() > 3).await;
    let copied: Vec<_> = all(engine, "large", 0, 0).await.into_iter().map(|(_, value)| value).collect();
    let expected: Vec<_> = orders(&[(0, 4), (0, 5), (0, 6), (0, 7)]).into_iter().map(|(_, value)| value).collect();
    assert_eq!(copied, expected, "it continues after the records that it had processed");
}

async fn check(bench: &Bench) {
    let engine = open(bench);
    check_topics(&engine).await;
    check_groups(&engine).await;
    check_retries(&engine).await;
    check_module_and_processor(&engine).await;
    engine.close().await.expect("closed");
    drop(engine);
    // As the new version left it.
    let engine = open(bench);
    assert_eq!(all(&engine, "large", 0, 0).await.len(), 4);
    check_retries(&engine).await;
}

#[tokio::test]
async fn a_directory_that_an_earlier_version_closed_opens_with_all_its_data() {
    let (bench, _) = unpack();
    check(&bench).await;
}

#[tokio::test]
async fn a_directory_that_an_earlier_version_did_not_close_opens_with_all_its_data() {
    let (bench, disk) = unpack();
    disk.remove("data-directory/clean-shutdown");
    check(&bench).await;
}
