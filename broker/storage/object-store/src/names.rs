//! The names of all objects, relative to `URL/STORE_ID/`, and their parsing. Format:
//! `broker/docs/internals/formats/store.md`.

use levada_model::{BackupId, ModuleDigest, PartitionIndex, TopicId};
use levada_threads::random_id;
use uuid::Uuid;

/// The directory of the tiers.
pub const TIER: &str = "tier";
/// The directory of the tables.
pub const TABLES: &str = "tables";
/// The directory of backups, floors and claims.
pub const BACKUPS: &str = "backups";
/// The directory of the modules.
pub const MODULES: &str = "modules";

pub(crate) const BATCHES: &str = "batches";
pub(crate) const MANIFEST: &str = "manifest";
const VERSION_HINT: &str = "version-hint.text";

/// What the name of an object says about it.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Name {
    /// Batches, a manifest or a page.
    Tier {
        topic: TopicId,
        partition: PartitionIndex,
        /// The version of the row when the writer began.
        version: u64,
    },
    /// A file with data or metadata of a table.
    Table {
        topic: TopicId,
        /// The version of the row when the writer began.
        version: u64,
    },
    /// The pointer to a table's metadata, for readers without a broker.
    VersionHint {
        topic: TopicId,
    },
    /// An object in [`BACKUPS`].
    Backup {
        id: BackupId,
        kind: BackupKind,
    },
    Module(ModuleDigest),
}

/// The kinds of objects in [`BACKUPS`].
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum BackupKind {
    /// The metadata and the offsets of groups.
    Backup,
    /// A sweep may have deleted what only earlier backups need.
    Floor,
    /// A restore or a take-over has begun this generation.
    Claim,
}

impl BackupKind {
    fn extension(self) -> &'static str {
        match self {
            Self::Backup => "json.zst",
            Self::Floor => "floor",
            Self::Claim => "claim",
        }
    }
}

/// A new name for a file of a tier or table: `VERSION-RANDOM.extension`.
pub fn file(version: u64, extension: &str) -> String {
    format!("{}.{extension}", stem(version))
}

/// A new `VERSION-RANDOM`, for a name whose ending is added later.
pub fn stem(version: u64) -> String {
    format!("{version:020}-{}", random_id().simple())
}

/// The directory of a partition's objects.
pub fn tier_directory(topic: TopicId, partition: PartitionIndex) -> String {
    format!("{TIER}/{topic}/{partition}")
}

/// The directory of a table, with `data` and `metadata` in it.
pub fn table_directory(topic: TopicId) -> String {
    format!("{TABLES}/{topic}")
}

/// The object that names a table's newest metadata.
pub fn version_hint(topic: TopicId) -> String {
    format!("{TABLES}/{topic}/metadata/{VERSION_HINT}")
}

/// A backup, floor or claim.
pub fn backup(id: BackupId, kind: BackupKind) -> String {
    format!("{BACKUPS}/{id}.{}", kind.extension())
}

/// The bytes of a module.
pub fn module(digest: ModuleDigest) -> String {
    format!("{MODULES}/{}.wasm", digest.hex())
}

/// Parses a name as the functions here write it. An object with any other name is not a broker's, and must stay.
pub fn parse(key: &str) -> Option<Name> {
    match key.splitn(5, '/').collect::<Vec<_>>()[..] {
        [TIER, topic, partition, file] => {
            let file = FileName::parse(file).filter(|file| matches!(file.extension, BATCHES | MANIFEST))?;
            let partition = partition.parse().ok().filter(|number: &u32| number.to_string() == partition)?;
            Some(Name::Tier { topic: parse_topic(topic)?, partition: PartitionIndex(partition), version: file.version })
        }
        [TABLES, topic, "metadata", VERSION_HINT] => Some(Name::VersionHint { topic: parse_topic(topic)? }),
        [TABLES, topic, "data" | "metadata", file] => {
            Some(Name::Table { topic: parse_topic(topic)?, version: FileName::parse(file)?.version })
        }
        [BACKUPS, file] => {
            let id = file.split_once('.')?.0.parse().ok()?;
            let kinds = [BackupKind::Backup, BackupKind::Floor, BackupKind::Claim];
            kinds.into_iter().find(|kind| backup(id, *kind) == key).map(|kind| Name::Backup { id, kind })
        }
        [MODULES, file] => {
            let digest = format!("sha256:{}", file.strip_suffix(".wasm")?).parse().ok()?;
            (module(digest) == key).then_some(Name::Module(digest))
        }
        _ => None,
    }
}

/// The parts of `VERSION-RANDOM.extension`.
pub(crate) struct FileName<'a> {
    pub(crate) version: u64,
    pub(crate) random: u128,
    pub(crate) extension: &'a str,
}

impl<'a> FileName<'a> {
    pub(crate) fn parse(name: &'a str) -> Option<Self> {
        let (version, rest) = name.split_once('-')?;
        let (random, extension) = rest.split_once('.')?;
        let is_valid = version.len() == 20
            && version.bytes().all(|byte| byte.is_ascii_digit())
            && random.len() == 32
            && random.bytes().all(|byte| matches!(byte, b'0'..=b'9' | b'a'..=b'f'));
        if !is_valid {
            return None;
        }
        Some(Self { version: version.parse().ok()?, random: u128::from_str_radix(random, 16).ok()?, extension })
    }
}

/// Parses an id in the form that `Display` gives it.
pub(crate) fn parse_id(text: &str) -> Option<Uuid> {
    Uuid::try_parse(text).ok().filter(|id| id.hyphenated().to_string() == text)
}

fn parse_topic(text: &str) -> Option<TopicId> {
    parse_id(text).map(TopicId)
}
