//! The store against the state machine: after any commands, also over power cuts, the file has the same image. And the
//! file of an earlier version is rewritten wherever the power fails.

#[path = "../../../metadata/tests/it"]
mod shared {
    #[expect(dead_code, reason = "the tests of the metadata use the rest")]
    pub(super) mod arbitrary;
}

use std::assert_matches;
use std::collections::BTreeMap;
use std::fs::{self, Permissions};
use std::io::{IoSlice, Read};
use std::os::unix::fs::PermissionsExt;
use std::sync::Arc;

use flate2::read::GzDecoder;
use levada_log::{CrashPlan, DiskStorage, SimStorage, Storage};
use levada_metadata::{Applied, Command, Image, Refusal, Stage, StoreChange};
use levada_model::{ManualClock, ProducerId, StoreId, Timestamp, TopicId, TopicName, limits};
use levada_partition::FenceError;
use levada_replication::FIRST_NODE;
use levada_soak::quick_or_full;
use levada_threads::Simulation;
use proptest::collection::vec;
use proptest::prelude::{Strategy, any, proptest};
use proptest::test_runner::{Config, RngSeed};
use redb::TableDefinition;
use serde_json::json;
use uuid::Uuid;

use self::shared::arbitrary;
use super::backend::FileBackend;
use super::store::Store;
use super::{Change, Metadata, MetadataError, ReplicatedMetadata};
use crate::error::OpenError;
use crate::options::ClusterOptions;

const FILE: &str = "data/metadata.redb";

fn load(disk: &SimStorage) -> Result<ReplicatedMetadata, OpenError> {
    // A short log, so that these tests purge it.
    let options = ClusterOptions { kept_entries: 2, ..ClusterOptions::default() };
    ReplicatedMetadata::load(disk, "data".as_ref(), true, options, Box::new(|_| ()))
}

fn try_open(disk: &SimStorage) -> Result<ReplicatedMetadata, OpenError> {
    let metadata = load(disk)?;
    assert!(metadata.start_alone("data".as_ref(), true, &|_, _| None)?, "a single node needs no other");
    Ok(metadata)
}

fn open(disk: &SimStorage) -> ReplicatedMetadata {
    try_open(disk).expect("the metadata open")
}

/// The image that the disk has, with its log applied and without a new registration.
fn stored(disk: &SimStorage) -> Arc<Image> {
    let metadata = load(&disk.restart()).expect("the metadata open");
    metadata.lead_alone(FIRST_NODE, |_| Ok(())).expect("the log can be read");
    metadata.image()
}

/// The image after a start, without the nodes: each start registers with another id.
fn started(disk: &SimStorage) -> Image {
    Image { nodes: Arc::default(), ..Image::clone(&open(disk).image()) }
}

#[test]
fn only_its_owner_can_read_a_new_file_or_that_of_an_earlier_version() {
    let dir = tempfile::tempdir().expect("a directory");
    let path = dir.path().join("metadata.redb");
    for is_new in [true, false] {
        drop(Store::open(&DiskStorage, dir.path(), is_new).expect("the file opens"));
        assert_eq!(path.metadata().expect("it exists").permissions().mode() & 0o777, 0o600);
        fs::set_permissions(&path, Permissions::from_mode(0o644)).expect("it exists");
    }
}

#[test]
fn the_format_of_a_journal_outlives_writes_and_power_cuts_until_it_is_lowered() {
    let _simulation = Simulation::begin(0);
    let disk = disk();
    assert!(!load(&disk).expect("new").raise_journal_format(), "no row can have the format yet");
    let identity_format = |disk: &SimStorage| {
        let file = disk.crash(&CrashPlan::all_lost()).open_existing(FILE.as_ref()).expect("it is there");
        let database = redb::Builder::new().create_with_backend(FileBackend(file)).expect("it opens");
        let read = redb::ReadableDatabase::begin_read(&database).expect("it is read");
        let rows = super::tables::later_rows_of(&read, TableDefinition::new("node")).expect("it is read");
        let (_, row) = rows.into_iter().find(|(key, _)| key == b"identity").expect("it is stored");
        serde_json::from_slice::<serde_json::Value>(&row).expect("JSON")["format"].clone()
    };
    let runtime = tokio::runtime::Builder::new_current_thread().enable_time().build().expect("a runtime");
    let _entered = runtime.enter();
    let metadata = open(&disk);
    assert_eq!(identity_format(&disk), 1, "the only one that earlier versions read");
    assert!(metadata.raise_journal_format());
    assert_eq!(identity_format(&disk), 2);
    let disk = disk.crash(&CrashPlan::all_lost());
    let metadata = open(&disk);
    assert!(metadata.has_journal_format());
    assert_eq!(identity_format(&disk), 2, "after the write of the registration");
    metadata.close();
    ReplicatedMetadata::lower_journal_format(&disk, "data".as_ref()).expect("written");
    assert_eq!(identity_format(&disk), 1);
}

fn disk() -> SimStorage {
    let disk = SimStorage::new(Arc::new(ManualClock::at(Timestamp(0))));
    disk.create_dir("data".as_ref()).expect("created");
    disk.sync_dir("".as_ref()).expect("durable");
    disk
}

/// Adds a topic with its partitions in its row.
fn store_as_earlier_version(disk: &SimStorage, name: &str, partitions: u32) {
    let partition = json!({ "stage": "active", "leader_epoch": 0, "start_at": 0 });
    let partitions = vec![partition; partitions as usize];
    let row = json!({ "id": Uuid::from_u128(1), "version": 1, "config": {}, "partitions": partitions });
    let file = disk.open_existing(FILE.as_ref()).expect("it is there");
    let database = redb::Builder::new().create_with_backend(FileBackend(file)).expect("it opens");
    let write = database.begin_write().expect("it accepts writes");
    let topics: TableDefinition<'_, &[u8], &[u8]> = TableDefinition::new("topics");
    let value = json!({ "format": 1, "row": row }).to_string();
    write.open_table(topics).expect("a table").insert(name.as_bytes(), value.as_bytes()).expect("inserted");
    write.commit().expect("committed");
}

async fn propose(metadata: &ReplicatedMetadata, command: &Command) -> Result<Change, MetadataError> {
    metadata.propose(command.clone()).await
}

/// A disk with the metadata that an earlier version left, whose topics' rows have the partitions.
fn earlier_version() -> SimStorage {
    let archive = include_bytes!(concat!(
        env!("CARGO_MANIFEST_DIR"),
        "/../../engine/engine/tests/fixtures/data-directory-1.tar.gz"
    ));
    let mut archive = tar::Archive::new(GzDecoder::new(&archive[..]));
    let mut entries = archive.entries().expect("an archive").map(|entry| entry.expect("an entry"));
    let metadata = entries.find(|entry| entry.path().expect("a path").ends_with("metadata.redb"));
    let mut bytes = Vec::new();
    metadata.expect("the metadata").read_to_end(&mut bytes).expect("it is whole");
    let disk = disk();
    let file = disk.open(FILE.as_ref()).expect("created");
    file.write_at(&[IoSlice::new(&bytes)], 0).expect("written");
    file.sync_data().expect("synced");
    disk.sync_dir("data".as_ref()).expect("synced");
    disk
}

proptest! {
    #![proptest_config(Config { cases: quick_or_full(16, 64), rng_seed: RngSeed::Fixed(0), ..Config::default() })]

    #[test]
    fn the_file_matches_the_applied_commands_also_after_power_cuts(
        seeds in vec(any::<u64>().no_shrink(), 1..120),
        cut in 0..100_usize,
    ) {
        let _simulation = Simulation::begin(0);
        let runtime = tokio::runtime::Builder::new_current_thread().enable_time().build().expect("a runtime");
        runtime.block_on(check_commands(&seeds, cut));
    }
}

#[test]
fn a_directory_keeps_the_last_id_of_the_registry() {
    let mut image = Image::new(levada_model::ClusterId(Uuid::max()));
    Arc::make_mut(&mut image.registry).last_id = levada_model::SchemaId(1);
    let disk = disk();
    ReplicatedMetadata::create(&disk, "data".as_ref(), &image).expect("written");
    assert_eq!(*load(&disk.crash(&CrashPlan::all_lost())).expect("it opens").image(), image);
}

#[test]
fn a_directory_keeps_the_rows_of_a_store() {
    let mut image = Image::new(levada_model::ClusterId(Uuid::max()));
    image.apply(&Command::ChangeStore(StoreChange::Init { id: StoreId(Uuid::max()) })).expect("applied");
    let disk = disk();
    ReplicatedMetadata::create(&disk, "data".as_ref(), &image).expect("written");
    assert_eq!(*load(&disk.crash(&CrashPlan::all_lost())).expect("it opens").image(), image);
}

/// Whether the command removes the node of the test, or registers another directory as that node.
fn prevents_start(image: &Image, command: &Command) -> bool {
    let mut next = image.clone();
    next.apply(command).is_ok() && next.nodes.0[&FIRST_NODE].registrations != image.nodes.0[&FIRST_NODE].registrations
}

async fn check_commands(seeds: &[u64], cut: usize) {
    let mut disk = disk();
    let mut metadata = open(&disk);
    let mut image = Image::clone(&metadata.image());
    let mut seeds = seeds.iter();
    for step in 0.. {
        let mut commands = seeds.by_ref().map(|seed| arbitrary::command(*seed, &image).command);
        let Some(command) = &commands.find(|command| !prevents_start(&image, command)) else { break };
        match (propose(&metadata, command).await, image.apply(command)) {
            (Ok(change), Ok(applied)) => assert_eq!((change.applied, &*change.image), (applied, &image)),
            (Err(MetadataError::Refused(refusal)), Err(expected)) => assert_eq!(refusal, expected),
            (stored, expected) => panic!("{command:?}: {stored:?}, but {expected:?}"),
        }
        if step == cut {
            disk = disk.crash(&CrashPlan::all_lost());
            assert_eq!(*stored(&disk), image);
            metadata = open(&disk);
            image = Image::clone(&metadata.image());
        }
    }
    drop(metadata);
    assert_eq!(*stored(&disk), image);
}

/// Founds a cluster and takes one producer id after the other, until the disk fails. Returns how many it got.
async fn take_ids(disk: &SimStorage, count: i64) -> i64 {
    let Ok(metadata) = try_open(disk) else { return 0 };
    let mut taken = 0;
    while taken < count && metadata.propose(Command::TakeProducerIds { count: 1 }).await.is_ok() {
        taken += 1;
    }
    taken
}

#[tokio::test]
async fn a_power_cut_at_any_change_of_the_disk_loses_no_command_and_repeats_none() {
    const COMMANDS: i64 = 6;
    let _simulation = Simulation::begin(0);
    for changes in 0.. {
        let disk = disk();
        disk.fail_after(changes);
        let taken = take_ids(&disk, COMMANDS).await;
        for plan in [CrashPlan::all_lost(), CrashPlan::all_kept(), CrashPlan::seeded(changes, 512)] {
            let found = started(&disk.crash(&plan)).next_producer_id.0;
            assert!([taken, taken + 1].contains(&found), "{found} for {taken} after {changes} changes, {plan:?}");
        }
        if taken == COMMANDS {
            break;
        }
    }
}

#[tokio::test]
async fn metadata_of_an_earlier_version_open_wherever_their_rewriting_is_cut_off() {
    let _simulation = Simulation::begin(0);
    let disk = earlier_version();
    let expected = stored(&disk);
    let readings = &expected.topics[&TopicName::new("readings").expect("a name")];
    let stages: Vec<_> = readings.partitions.iter().map(|partition| partition.stage).collect();
    assert_eq!(stages, [Stage::Active, Stage::Active, Stage::Dropped]);
    let mut cuts = 0;
    loop {
        let disk = disk.restart();
        disk.fail_after(cuts);
        let opened = try_open(&disk);
        for plan in [CrashPlan::all_lost(), CrashPlan::all_kept(), CrashPlan::seeded(cuts, 512)] {
            let crashed = disk.crash(&plan);
            assert_eq!(started(&crashed), *expected, "after {cuts} changes of the disk, {plan:?}");
            assert_eq!(started(&crashed.restart()), *expected, "after {cuts} changes of the disk, {plan:?}, twice");
        }
        if opened.is_ok() {
            break;
        }
        cuts += 1;
    }
    assert!(cuts > 5, "the rewriting changes the disk: {cuts}");
}

#[tokio::test]
async fn metadata_of_an_earlier_version_open_on_a_full_disk_and_are_rewritten_when_there_is_space() {
    let _simulation = Simulation::begin(0);
    let disk = earlier_version();
    store_as_earlier_version(&disk, "many", limits::PARTITIONS_MAX);
    let expected = stored(&disk);
    assert_eq!(expected.topics[&TopicName::new("many").expect("a name")].active_count(), limits::PARTITIONS_MAX);
    disk.set_free_bytes(0);
    let metadata = open(&disk);
    assert_eq!(Image { nodes: Arc::default(), ..Image::clone(&metadata.image()) }, *expected);
    let take = Command::TakeProducerIds { count: 10 };
    let taken = propose(&metadata, &take).await;
    assert_matches!(taken, Err(MetadataError::Fenced { is_full: true, .. }));
    disk.set_free_bytes(1 << 30);
    let change = propose(&metadata, &take).await.expect("there is space");
    assert_eq!(change.image.topics, expected.topics);
    drop(metadata);
    assert_eq!(stored(&disk), change.image);
}

#[tokio::test]
async fn a_command_whose_future_is_dropped_is_applied() {
    let _simulation = Simulation::begin(0);
    let disk = disk();
    let metadata = open(&disk);
    let mut proposal = metadata.propose(Command::TakeProducerIds { count: 10 });
    // The first poll submits the command.
    let mut context = std::task::Context::from_waker(std::task::Waker::noop());
    drop(proposal.as_mut().poll(&mut context));
    drop(proposal);
    let change = propose(&metadata, &Command::TakeProducerIds { count: 10 }).await.expect("the disk works");
    assert_eq!(change.applied, Applied::ProducerIds { first: ProducerId(10) });
}

#[tokio::test]
async fn the_first_start_draws_an_identity_that_stays() {
    let _simulation = Simulation::begin(0);
    let disk = disk();
    let first = open(&disk).image().cluster_id;
    assert_eq!(open(&disk).image().cluster_id, first);
    assert_ne!(open(&self::disk()).image().cluster_id, first);
}

#[tokio::test]
async fn producer_ids_continue_where_the_last_block_ended() {
    let _simulation = Simulation::begin(0);
    let metadata = open(&disk());
    for first in [0, 10, 20] {
        let change = propose(&metadata, &Command::TakeProducerIds { count: 10 }).await.expect("the disk works");
        assert_eq!(change.applied, Applied::ProducerIds { first: ProducerId(first) });
    }
}

#[tokio::test]
async fn a_command_after_the_close_changes_nothing() {
    let _simulation = Simulation::begin(0);
    let disk = disk();
    let metadata = open(&disk);
    metadata.close();
    let take = propose(&metadata, &Command::TakeProducerIds { count: 10 }).await;
    assert_matches!(take, Err(MetadataError::Fenced { error: FenceError { possible: false, .. }, .. }));
    assert_eq!(stored(&disk).next_producer_id.0, 0);
}

#[tokio::test]
async fn after_a_failed_write_all_commands_are_rejected() {
    let _simulation = Simulation::begin(0);
    let disk = disk();
    let metadata = open(&disk);
    let create = Command::DeleteTopic { name: TopicName::new("a").expect("within the rule") };
    assert_matches!(propose(&metadata, &create).await, Err(MetadataError::Refused(Refusal::NotFound(_))));
    disk.fail_sync(true);
    let take = Command::TakeProducerIds { count: 1 };
    assert_matches!(
        propose(&metadata, &take).await,
        Err(MetadataError::Fenced { error: FenceError { possible: true, .. }, .. })
    );
    disk.fail_sync(false);
    assert_matches!(
        propose(&metadata, &take).await,
        Err(MetadataError::Fenced { error: FenceError { possible: false, .. }, .. }),
        "it is unknown what the disk holds"
    );
}

/// Creates a topic whose rows and command are large.
fn create(number: u32) -> Command {
    Command::CreateTopic {
        name: TopicName::new(&format!("topic-{number}")).expect("within the rule"),
        id: TopicId(Uuid::from_u128(number.into())),
        partitions: 1_000,
        follows_confluent: false,
        assignments: Vec::new(),
        config: BTreeMap::from([("large".to_owned(), json!("x".repeat(30_000)))]),
    }
}

#[tokio::test]
async fn a_command_fails_on_a_full_disk_and_the_next_succeeds_when_there_is_space() {
    let _simulation = Simulation::begin(0);
    let disk = disk();
    let metadata = open(&disk);
    propose(&metadata, &create(0)).await.expect("there is space");
    disk.set_free_bytes(0);
    let mut failed = 1;
    let error = loop {
        match propose(&metadata, &create(failed)).await {
            Ok(_) => failed += 1,
            Err(error) => break error,
        }
        assert!(failed < 10_000, "the file is full at last");
    };
    assert_matches!(error, MetadataError::Fenced { is_full: true, .. }, "{error}");
    let before = metadata.image();
    let again = propose(&metadata, &create(failed)).await;
    assert_matches!(again, Err(MetadataError::Fenced { is_full: true, .. }));
    let delete = Command::DeleteTopic { name: TopicName::new("topic-0").expect("within the rule") };
    disk.set_free_bytes(1 << 20);
    propose(&metadata, &delete).await.expect("there is space again");
    let image = metadata.image();
    assert_eq!(image.topics.len(), before.topics.len() - 1);
    propose(&metadata, &create(failed)).await.expect("it has not happened");
    let image = metadata.image();
    drop(metadata);
    assert_eq!(stored(&disk), image);
}
