//! The store against the state machine: after any commands, also over power cuts, the file has the same image. And the file of
//! an earlier version is rewritten wherever the power fails.

use std::collections::BTreeMap;
use std::io::{IoSlice, Read};
use std::sync::Arc;

use flate2::read::GzDecoder;
use levada_log::{CrashPlan, SimStorage, Storage};
use levada_model::{ManualClock, ProducerId, Timestamp, TopicId, TopicName, limits};
use proptest::collection::vec;
use proptest::prelude::proptest;
use proptest::test_runner::Config;
use redb::TableDefinition;
use serde_json::json;
use uuid::Uuid;

use super::backend::FileBackend;
use super::{Applied, Change, Command, Image, Metadata, MetadataError, RedbMetadata, Refusal, Stage, wait};

const FILE: &str = "data/metadata.redb";

fn open(storage: &SimStorage) -> RedbMetadata {
    RedbMetadata::open(storage, "data".as_ref(), true).expect("the metadata open")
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

fn propose(metadata: &RedbMetadata, command: &Command) -> Result<Change, MetadataError> {
    wait(metadata.propose(command.clone()))
}

/// A disk with the metadata that an earlier version left, whose topics' rows have the partitions.
fn earlier_version() -> SimStorage {
    let archive = include_bytes!(concat!(env!("CARGO_MANIFEST_DIR"), "/tests/fixtures/data-directory-1.tar.gz"));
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
    #![proptest_config(Config { cases: 64, ..Config::default() })]

    #[test]
    fn the_file_matches_the_applied_commands_also_after_power_cuts(
        commands in vec(levada_metadata::arbitrary::command(), 1..40),
        cut in 0..40_usize,
    ) {
        let mut disk = disk();
        let mut metadata = open(&disk);
        let mut image = Image::clone(&metadata.image());
        for (place, command) in commands.iter().enumerate() {
            match (propose(&metadata, command), image.apply(command)) {
                (Ok(change), Ok(applied)) => assert_eq!((change.applied, &*change.image), (applied, &image)),
                (Err(MetadataError::Refused(refusal)), Err(expected)) => assert_eq!(refusal, expected),
                (stored, expected) => panic!("{command:?}: {stored:?}, but {expected:?}"),
            }
            if place == cut {
                disk = disk.crash(&CrashPlan::all_lost());
                metadata = open(&disk);
                assert_eq!(*metadata.image(), image);
            }
        }
        drop(metadata);
        assert_eq!(*open(&disk.restart()).image(), image);
    }
}

#[test]
fn metadata_of_an_earlier_version_open_wherever_their_rewriting_is_cut_off() {
    let disk = earlier_version();
    let expected = open(&disk.restart()).image();
    let readings = &expected.topics[&TopicName::new("readings").expect("a name")];
    let stages: Vec<_> = readings.partitions.iter().map(|partition| partition.stage).collect();
    assert_eq!(stages, [Stage::Active, Stage::Active, Stage::Dropped]);
    let mut cuts = 0;
    loop {
        let disk = disk.restart();
        disk.fail_after(cuts);
        let opened = RedbMetadata::open(&disk, "data".as_ref(), false);
        for plan in [CrashPlan::all_lost(), CrashPlan::all_kept(), CrashPlan::seeded(cuts, 512)] {
            let crashed = disk.crash(&plan);
            assert_eq!(open(&crashed).image(), expected, "after {cuts} changes of the disk, {plan:?}");
            assert_eq!(open(&crashed.restart()).image(), expected, "after {cuts} changes of the disk, {plan:?}, twice");
        }
        if opened.is_ok() {
            break;
        }
        cuts += 1;
    }
    assert!(cuts > 5, "the rewriting changes the disk: {cuts}");
}

#[test]
fn metadata_of_an_earlier_version_open_on_a_full_disk_and_are_rewritten_when_there_is_space() {
    let disk = earlier_version();
    store_as_earlier_version(&disk, "many", limits::PARTITIONS_MAX);
    let expected = open(&disk.restart()).image();
    assert_eq!(expected.topics[&TopicName::new("many").expect("a name")].active_count(), limits::PARTITIONS_MAX);
    disk.set_free_bytes(0);
    let metadata = open(&disk);
    assert_eq!(metadata.image(), expected);
    let take = Command::TakeProducerIds { count: 10 };
    let taken = propose(&metadata, &take);
    assert!(matches!(taken, Err(MetadataError::Unavailable { is_full: true, .. })), "{taken:?}");
    disk.set_free_bytes(1 << 30);
    let change = propose(&metadata, &take).expect("there is space");
    assert_eq!(change.image.topics, expected.topics);
    drop(metadata);
    assert_eq!(open(&disk.restart()).image(), change.image);
}

#[test]
fn a_command_whose_future_is_dropped_is_applied() {
    let disk = disk();
    let metadata = open(&disk);
    let mut proposal = metadata.propose(Command::TakeProducerIds { count: 10 });
    // The first poll submits the command.
    let mut context = std::task::Context::from_waker(std::task::Waker::noop());
    drop(proposal.as_mut().poll(&mut context));
    drop(proposal);
    let change = propose(&metadata, &Command::TakeProducerIds { count: 10 }).expect("the disk works");
    assert_eq!(change.applied, Applied::ProducerIds { first: ProducerId(10) });
}

#[test]
fn the_first_start_draws_an_identity_that_stays() {
    let disk = disk();
    let first = open(&disk).image().cluster_id;
    assert_eq!(open(&disk).image().cluster_id, first);
    assert_ne!(open(&self::disk()).image().cluster_id, first);
}

#[test]
fn producer_ids_continue_where_the_last_block_ended() {
    let metadata = open(&disk());
    for first in [0, 10, 20] {
        let change = propose(&metadata, &Command::TakeProducerIds { count: 10 }).expect("the disk works");
        assert_eq!(change.applied, Applied::ProducerIds { first: ProducerId(first) });
    }
}

#[test]
fn a_command_after_the_close_changes_nothing() {
    let disk = disk();
    let metadata = open(&disk);
    metadata.close();
    let take = propose(&metadata, &Command::TakeProducerIds { count: 10 });
    assert!(matches!(take, Err(MetadataError::Unavailable { possible: false, .. })), "{take:?}");
    assert_eq!(open(&disk.restart()).image().next_producer_id.0, 0);
}

#[test]
fn after_a_failed_write_all_commands_are_rejected() {
    let disk = disk();
    let metadata = open(&disk);
    disk.fail_sync(true);
    let create = Command::DeleteTopic { name: TopicName::new("a").expect("within the rule") };
    assert!(matches!(propose(&metadata, &create), Err(MetadataError::Refused(Refusal::NotFound(_)))));
    let take = Command::TakeProducerIds { count: 1 };
    assert!(matches!(propose(&metadata, &take), Err(MetadataError::Unavailable { possible: true, .. })));
    disk.fail_sync(false);
    assert!(
        matches!(propose(&metadata, &take), Err(MetadataError::Unavailable { possible: false, .. })),
        "it is unknown what the disk holds"
    );
}

/// Creates a topic whose rows are large.
fn create(number: u32) -> Command {
    Command::CreateTopic {
        name: TopicName::new(&format!("topic-{number}")).expect("within the rule"),
        id: TopicId(Uuid::from_u128(number.into())),
        partitions: 1_000,
        config: BTreeMap::new(),
    }
}

#[test]
fn a_command_fails_on_a_full_disk_and_the_next_succeeds_when_there_is_space() {
    let disk = disk();
    let metadata = open(&disk);
    propose(&metadata, &create(0)).expect("there is space");
    disk.set_free_bytes(0);
    let (failed, error) = (1..10_000)
        .find_map(|number| propose(&metadata, &create(number)).err().map(|error| (number, error)))
        .expect("the file is full at last");
    assert!(matches!(error, MetadataError::Unavailable { is_full: true, .. }), "{error}");
    let before = metadata.image();
    let again = propose(&metadata, &create(failed));
    assert!(matches!(again, Err(MetadataError::Unavailable { is_full: true, .. })), "{again:?}");
    let delete = Command::DeleteTopic { name: TopicName::new("topic-0").expect("within the rule") };
    disk.set_free_bytes(1 << 20);
    propose(&metadata, &delete).expect("there is space again");
    let image = metadata.image();
    assert_eq!(image.topics.len(), before.topics.len() - 1);
    propose(&metadata, &create(failed)).expect("it has not happened");
    let image = metadata.image();
    drop(metadata);
    assert_eq!(open(&disk.restart()).image(), image);
}
