//! The objects that the rows of an image reach. Not here: whether they are whole (`check`), and what is deleted
//! (`sweep`).

use std::collections::BTreeMap;
use std::ops::Range;

use levada_metadata::{Image, ObjectKind, TableRow, TierRow};
use levada_model::{CollectTree, ModuleDigest, Offset, PartitionIndex, Timestamp, TopicId};
use levada_object_store::{Entry, Listed, ManifestFacts, Store, StoreError, names};

/// The row of a partition's tier, or of a table.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(crate) enum Row<'a> {
    Tier(TopicId, PartitionIndex, &'a TierRow),
    Table(TopicId, &'a TableRow),
}

/// Objects by their keys.
pub(crate) type Reached = BTreeMap<String, Needed>;

/// An object that something needs.
#[derive(Clone)]
pub(crate) struct Needed {
    pub(crate) content: Content,
    /// The size that it must have, if that is known.
    pub(crate) bytes: Option<u64>,
    /// Set if it is missing or damaged. Then the objects that it names are not known.
    pub(crate) error: Option<StoreError>,
}

/// The content of an object.
#[derive(Clone)]
pub(crate) enum Content {
    Records(TopicId, PartitionIndex, Entry),
    /// A manifest, with the offsets of its row.
    Manifest(TopicId, PartitionIndex, Range<Offset>),
    Page(TopicId, PartitionIndex, Entry),
    Table,
    Module(ModuleDigest),
    Backup,
}

impl Content {
    pub(crate) fn kind(&self) -> ObjectKind {
        match self {
            Self::Records(..) => ObjectKind::Records,
            Self::Manifest(..) | Self::Page(..) => ObjectKind::Manifest,
            Self::Table => ObjectKind::Table,
            Self::Module(_) => ObjectKind::Module,
            Self::Backup => ObjectKind::Backup,
        }
    }
}

impl<'a> Row<'a> {
    /// The rows of a topic, also those that are turned off.
    pub(crate) fn all_of(image: &'a Image, topic: TopicId) -> Vec<Self> {
        let Some(stored) = image.stored.get(&topic) else { return Vec::new() };
        let tiers = (0..).zip(&stored.tiers).map(|(index, row)| Self::Tier(topic, PartitionIndex(index), row));
        tiers.chain([Self::Table(topic, &stored.table)]).collect()
    }

    pub(crate) fn version(self) -> u64 {
        match self {
            Self::Tier(_, _, row) => row.version,
            Self::Table(_, row) => row.version,
        }
    }

    /// Returns the objects in the row's directory. `listed` must be sorted by name.
    pub(crate) fn among(self, listed: &[Listed]) -> &[Listed] {
        let directory = match self {
            Self::Tier(topic, partition, _) => names::tier_directory(topic, partition) + "/",
            Self::Table(topic, _) => names::table_directory(topic) + "/",
        };
        let rest = &listed[listed.partition_point(|object| object.key < directory)..];
        &rest[..rest.partition_point(|object| object.key.starts_with(&directory))]
    }

    /// Reads what it reaches from the store itself, not from the cache. It fails only if the store is unavailable.
    pub(crate) async fn reach(self, store: &Store) -> Result<Reached, StoreError> {
        match self {
            Self::Tier(topic, partition, row) => reach_tier(store, topic, partition, row).await,
            Self::Table(topic, row) => {
                let files = levada_tables::reached(store, topic, row).await?.into_iter().map(|(key, read)| {
                    let bytes = read.clone().ok().flatten();
                    (key, Needed { content: Content::Table, bytes, error: read.err() })
                });
                Ok(files.collect_tree())
            }
        }
    }
}

/// What a row knows of its manifest, if it has one. It has no times of appends, so these are `now`.
pub(crate) fn manifest_facts(row: &TierRow, now: Timestamp) -> Option<ManifestFacts> {
    let name = row.manifest.as_ref()?.to_string();
    Some(ManifestFacts { name, end: row.end, bytes: row.bytes, last_epoch: row.last_epoch, appends: [now; 2] })
}

/// The objects of a topic's table and tier, sorted by name.
pub(crate) async fn list_topic(store: &Store, topic: TopicId) -> Result<Vec<Listed>, StoreError> {
    let mut listed = store.list(&names::table_directory(topic)).await?;
    listed.extend(store.list(&format!("{}/{topic}", names::TIER)).await?);
    Ok(listed)
}

async fn reach_tier(
    store: &Store,
    topic: TopicId,
    partition: PartitionIndex,
    row: &TierRow,
) -> Result<Reached, StoreError> {
    let tier = store.tier(topic, partition);
    let mut reached = Reached::new();
    let Some(manifest) = &row.manifest else { return Ok(reached) };
    let content = Content::Manifest(topic, partition, row.start.unwrap_or_default()..row.end);
    let key = tier.key_of(manifest);
    let contents = tier.contents(manifest, Offset(0)).await;
    let contents = match contents {
        Err(error) if error.is_damage() => {
            return Ok([(key, Needed { content, bytes: None, error: Some(error) })].into_iter().collect_tree());
        }
        contents => contents?,
    };
    reached.insert(key, Needed { content, bytes: None, error: None });
    for (page, error) in contents.pages {
        reached.insert(
            tier.key_of(&page.name),
            Needed { content: Content::Page(topic, partition, page), bytes: None, error },
        );
    }
    for object in contents.objects {
        let key = tier.key_of(&object.name);
        let bytes = Some(object.file_bytes());
        reached.insert(key, Needed { content: Content::Records(topic, partition, object), bytes, error: None });
    }
    Ok(reached)
}
