//! The rows of tiers, tables and the store: which commands apply, and which are fenced.

use std::sync::Arc;

use levada_metadata::{
    Applied, Command, FinishedBackup, Image, Refusal, StoreChange, TableCommit, TierChange, TierEntry, TierRow,
};
use levada_model::{
    BackupId, ClusterId, LeaderEpoch, NodeId, Offset, PartitionIndex, StoreId, Timestamp, TopicId, TopicName,
};
use serde_json::{Value, json};
use uuid::Uuid;

const TOPIC: TopicId = TopicId(Uuid::from_u128(1));
const STORE: StoreId = StoreId(Uuid::from_u128(2));
const OTHER_STORE: StoreId = StoreId(Uuid::from_u128(3));
const LAST: PartitionIndex = PartitionIndex(1);

fn name() -> TopicName {
    TopicName::new("t").expect("valid")
}

/// A topic of two partitions with a tier and a table.
fn image_with(policy: &str) -> Image {
    let mut image = Image::new(ClusterId(Uuid::nil()));
    let config = json!({"remote.storage.enable": "true", "iceberg.enable": true, "cleanup.policy": policy});
    let config = config.as_object().expect("an object").clone().into_iter().collect();
    let create = Command::CreateTopic {
        name: name(),
        id: TOPIC,
        partitions: 2,
        config,
        follows_confluent: false,
        assignments: Vec::new(),
    };
    apply(&mut image, &[create, Command::ChangeStore(StoreChange::Init { id: STORE })]);
    image
}

fn apply(image: &mut Image, commands: &[Command]) {
    for command in commands {
        assert_eq!(Command::from_bytes(&command.to_bytes()).as_ref(), Ok(command));
        assert_ne!(image.apply(command).expect("applied"), Applied::Rows { changed: 0 }, "{command:?}");
    }
}

fn alter(partitions: Option<u32>, setting: &str, value: Value) -> Command {
    let config = [(setting.to_owned(), Some(value))].into();
    Command::AlterTopic { name: name(), if_version: None, partitions, config, assignments: Vec::new() }
}

fn row(image: &Image) -> TierRow {
    TierRow::clone(&image.stored[&TOPIC].tiers[1])
}

fn entry(image: &Image, change: TierChange) -> TierEntry {
    let leader_epoch = image.topics[&name()].partitions[1].leader_epoch;
    TierEntry { topic: TOPIC, partition: LAST, leader_epoch, version: row(image).version, change }
}

fn publish(start: u64, end: u64) -> TierChange {
    let start = Offset(start);
    let end = Offset(end);
    TierChange::Publish { start, end, last_epoch: Some(LeaderEpoch(0)), bytes: 100, manifest: Some("m".into()) }
}

fn raise(start: u64) -> TierChange {
    TierChange::RaiseStart { start: Offset(start) }
}

fn applies(image: &mut Image, change: TierChange) -> bool {
    image.apply(&Command::ChangeTiers(vec![entry(image, change)])) == Ok(Applied::Rows { changed: 1 })
}

fn commit(image: &Image) -> Command {
    let commit = TableCommit { metadata: "m".to_owned(), positions: Vec::new(), rows: 1, bad_rows: 0, skipped: 0 };
    Command::CommitTable { topic: TOPIC, version: image.stored[&TOPIC].table.version, commit }
}

fn backup(generation: u64, number: u64) -> BackupId {
    BackupId { generation, number, random: 7 }
}

#[test]
fn a_writer_publishes_nothing_after_any_change_of_its_row() {
    let first = image_with("delete");
    let writes = [Command::ChangeTiers(vec![entry(&first, publish(0, 10))]), commit(&first)];
    let taken_over = Command::ChangeStore(StoreChange::MarkTakenOver { store: STORE, generation: 1 });
    let switches = ["remote.storage.enable", "iceberg.enable"];
    for between in [
        writes.to_vec(),
        vec![alter(None, "retention.ms", json!(5))],
        [false, true].iter().flat_map(|on| switches.map(|setting| alter(None, setting, json!(on)))).collect(),
        vec![Command::DeleteTopic { name: name() }],
        vec![taken_over.clone()],
        vec![taken_over, Command::ChangeStore(StoreChange::TakeOver { store: STORE, generation: 3 })],
        vec![Command::ChangeStore(StoreChange::Forget { id: OTHER_STORE })],
    ] {
        let mut image = first.clone();
        apply(&mut image, &between);
        let before = image.clone();
        for write in &writes {
            assert_eq!(image.apply(write), Ok(Applied::Rows { changed: 0 }), "after {between:?}");
        }
        assert_eq!(image, before);
    }
    let mut recovered = first.clone();
    recovered.recover(NodeId(1), ClusterId(Uuid::max()));
    assert_eq!(recovered.apply(&writes[1]), Ok(Applied::Rows { changed: 0 }));
}

#[test]
fn an_entry_of_another_epoch_is_skipped_and_the_others_apply_without_a_change_of_the_topic() {
    let mut image = image_with("delete");
    let topic = image.topics[&name()].clone();
    let stale = TierEntry { leader_epoch: LeaderEpoch(9), ..entry(&image, publish(0, 20)) };
    let command = Command::ChangeTiers(vec![stale, entry(&image, publish(0, 10))]);
    assert_eq!((image.apply(&command), row(&image).end), (Ok(Applied::Rows { changed: 1 }), Offset(10)));
    assert!(Arc::ptr_eq(&topic, &image.topics[&name()]));
}

#[test]
fn start_and_end_fall_only_for_a_compacted_topic() {
    for (policy, may_fall) in [("delete", false), ("compact", true)] {
        for (change, expected) in
            [(publish(4, 10), may_fall), (publish(5, 9), may_fall), (publish(10, 10), false), (raise(5), false)]
        {
            let mut image = image_with(policy);
            assert!(applies(&mut image, publish(5, 10)));
            assert_eq!(applies(&mut image, change.clone()), expected, "{policy}: {change:?}");
        }
    }
}

#[test]
fn the_start_rises_without_the_store_and_may_pass_the_end() {
    let mut image = image_with("delete");
    assert!(applies(&mut image, publish(0, 10)));
    apply(&mut image, &[Command::ChangeStore(StoreChange::MarkTakenOver { store: STORE, generation: 1 })]);
    let before = row(&image);
    assert!(applies(&mut image, raise(6)));
    let version = before.version + 1;
    assert_eq!(row(&image), TierRow { version, start: Some(Offset(6)), has_dead_entries: true, ..before });
    assert!(applies(&mut image, raise(12)));
    assert_eq!(
        row(&image),
        TierRow { version: version + 1, start: Some(Offset(12)), end: Offset(12), ..TierRow::default() }
    );
}

#[test]
fn an_emptied_row_keeps_its_version() {
    let drop = Command::DropPartitions { name: name(), id: TOPIC, ends: vec![(LAST, LeaderEpoch(0), Offset(10))] };
    for (commands, keeps_table) in [
        (vec![alter(None, "remote.storage.enable", json!(false))], true),
        (vec![alter(Some(1), "retention.ms", json!(5)), drop], true),
        (vec![Command::ChangeStore(StoreChange::Forget { id: OTHER_STORE })], false),
    ] {
        let mut image = image_with("delete");
        assert!(applies(&mut image, publish(0, 10)));
        let version = row(&image).version;
        let commit = commit(&image);
        apply(&mut image, &[commit]);
        apply(&mut image, &commands);
        assert_eq!(row(&image), TierRow { version: version + commands.len() as u64, ..TierRow::default() });
        assert_eq!(image.table(TOPIC).expect("it is on").commit.is_some(), keeps_table);
    }
}

#[test]
fn a_deletion_is_kept_until_the_base_is_later() {
    let mut image = image_with("delete");
    let [one, two] =
        [1, 2].map(|number| Command::ChangeStore(StoreChange::AddBackup { store: STORE, id: backup(1, number) }));
    apply(&mut image, &[one, Command::DeleteTopic { name: name() }, two]);
    assert!(image.stored.is_empty() && !image.needs_store());
    for (base, backups, deletions) in [(1, 2, vec![(TOPIC, 1)]), (2, 1, Vec::new())] {
        apply(&mut image, &[Command::ChangeStore(StoreChange::ForgetBefore { base: backup(1, base) })]);
        let store = image.store.as_ref().expect("in use");
        assert_eq!((store.backups.len(), &store.deletions), (backups, &deletions));
    }
}

#[test]
fn late_changes_of_the_store_are_refused() {
    let mut image = image_with("delete");
    let changes = [
        StoreChange::TakeOver { store: STORE, generation: 2 },
        StoreChange::AddBackup { store: STORE, id: backup(2, 5) },
    ];
    apply(&mut image, &changes.map(Command::ChangeStore));
    let finished = FinishedBackup { id: backup(1, 9), time: Timestamp(0), size_bytes: 1 };
    for late in [
        StoreChange::Init { id: OTHER_STORE },
        StoreChange::AddBackup { store: STORE, id: backup(2, 5) },
        StoreChange::AddBackup { store: STORE, id: backup(1, 6) },
        StoreChange::AddBackup { store: OTHER_STORE, id: backup(2, 6) },
        StoreChange::FinishBackup { store: STORE, backup: finished },
        StoreChange::ForgetBefore { base: backup(2, 6) },
        StoreChange::MarkTakenOver { store: STORE, generation: 1 },
        StoreChange::TakeOver { store: STORE, generation: 2 },
        StoreChange::Forget { id: STORE },
    ] {
        assert_eq!(image.apply(&Command::ChangeStore(late.clone())), Err(Refusal::StoreChanged), "{late:?}");
    }
}
