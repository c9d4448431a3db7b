//! The names of objects. The sweep deletes only what it can parse.

use levada_model::{BackupId, ModuleDigest};
use levada_object_store::names::{self, BackupKind, Name};

use crate::partition::{INDEX, TOPIC, key_of};

#[test]
fn every_name_is_parsed_to_what_it_was_made_of() {
    let id = BackupId { generation: 2, number: 40, random: 0xfe };
    let digest = ModuleDigest::of(b"module");
    let table = names::table_directory(TOPIC);
    let mut cases = vec![
        (key_of(&names::file(0, "batches")), Name::Tier { topic: TOPIC, partition: INDEX, version: 0 }),
        (key_of(&names::file(u64::MAX, "manifest")), Name::Tier { topic: TOPIC, partition: INDEX, version: u64::MAX }),
        (format!("{table}/data/{}", names::file(4, "parquet")), Name::Table { topic: TOPIC, version: 4 }),
        (format!("{table}/metadata/{}.00c0ffee.list.avro", names::stem(5)), Name::Table { topic: TOPIC, version: 5 }),
        (names::version_hint(TOPIC), Name::VersionHint { topic: TOPIC }),
        (names::module(digest), Name::Module(digest)),
    ];
    let kinds = [BackupKind::Backup, BackupKind::Floor, BackupKind::Claim];
    cases.extend(kinds.map(|kind| (names::backup(id, kind), Name::Backup { id, kind })));
    for (key, expected) in cases {
        assert_eq!(names::parse(&key), Some(expected), "{key}");
        assert_eq!(names::parse(&format!("{key}/more")), None);
        assert_eq!(names::parse(&format!("copy/{key}")), None);
    }
}

#[test]
fn a_name_that_no_broker_writes_is_not_parsed() {
    let key = key_of(&names::file(12, "batches"));
    let backup = names::backup(BackupId { generation: 1, number: 1, random: 1 }, BackupKind::Backup);
    let foreign = [
        "store.json".to_owned(),
        String::new(),
        format!("{key}.bak"),
        format!("{backup}.bak"),
        key.replace("/3/", "/03/"),
        key.replace("00ab/", "00AB/"),
        key.replace("/3/0", "/3/+"),
        key.replace("/3/0", "/3/9"),
        key.replace("/3/0", "/3/"),
        format!("{}/data/part-0.parquet", names::table_directory(TOPIC)),
        "modules/ü.wasm".to_owned(),
    ];
    for key in foreign {
        assert_eq!(names::parse(&key), None, "{key}");
    }
}
