//! The one check of whether a store is whole: it compares the store with the manifests. Sweeps, backups, take-overs,
//! dry runs, restores and `levada store verify` all use it.
//!
//! It needs no engine, and changes nothing. Not here: what a running cluster checks and remembers (`health`), and
//! repairs (`repair`).

use std::collections::{BTreeMap, BTreeSet};

use bytes::Bytes;
use levada_iceberg::has_references;
use levada_metadata::{BadObject, Image, TableRow, TierRow};
use levada_model::{BackupId, ModuleDigest, Principal, TopicId, TopicName, ordered};
use levada_object_store::names::{self, BackupKind};
use levada_object_store::{Listed, Store, StoreError};
use levada_threads::{CpuWork, boxed, join_all, run_for};
use tokio::sync::Semaphore;

use crate::format::{Backup, CALLS_MAX};
use crate::reach::{Content, Needed, Reached, Row, list_topic};

/// The maximum number of objects that a check has in memory.
const READS_MAX: usize = 4;

/// The objects of which a check reads all bytes. It always reads manifests, and compares the sizes of the other
/// objects.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Depth {
    Sizes,
    /// The objects that a restore downloads: compacted topics, the internal topics of processors, and modules.
    Downloads,
    All,
}

/// A check of one store. Its calls fail only if the store is unavailable.
pub(crate) struct Check<'a> {
    store: &'a Store,
    depth: Depth,
    /// The keys of objects that it reads at any depth, because a size does not show a changed bit.
    suspects: &'a BTreeSet<String>,
    calls: Semaphore,
    reads: Semaphore,
}

/// The findings of a check.
#[derive(Default)]
pub(crate) struct Findings {
    /// The number of checked objects.
    pub(crate) objects: u64,
    /// The size of those that exist.
    pub(crate) bytes: u64,
    pub(crate) bad: Vec<(BadObject, Content)>,
}

impl Findings {
    pub(crate) fn add(&mut self, other: Self) {
        self.objects += other.objects;
        self.bytes += other.bytes;
        self.bad.extend(other.bad);
    }

    pub(crate) fn bad_objects(&self) -> Vec<BadObject> {
        self.bad.iter().map(|(bad, _)| bad.clone()).collect()
    }
}

impl<'a> Check<'a> {
    pub(crate) fn new(store: &'a Store, depth: Depth, suspects: &'a BTreeSet<String>) -> Self {
        Self { store, depth, suspects, calls: Semaphore::new(CALLS_MAX), reads: Semaphore::new(READS_MAX) }
    }

    /// Checks the tiers and tables of some topics, or of all. An object that several images reach counts once.
    /// `progress` gets the number of checked rows, and that of all.
    #[boxed]
    pub(crate) async fn topics(
        &self,
        images: &[&Image],
        only: Option<&BTreeSet<TopicId>>,
        progress: &(dyn Fn(u64, u64) + Sync),
    ) -> Result<Findings, StoreError> {
        let topics = select_topics(images, only);
        let mut findings = Findings::default();
        let mut done = 0;
        let total = topics.iter().map(|topic| topic.rows.len() as u64).sum();
        for some in topics.chunks(CALLS_MAX) {
            for found in join_all(some.iter().map(|topic| self.topic(topic))).await {
                findings.add(found?);
            }
            done += some.iter().map(|topic| topic.rows.len() as u64).sum::<u64>();
            progress(done, total);
        }
        Ok(findings)
    }

    /// Checks the modules of a backup's image.
    #[boxed]
    pub(crate) async fn modules(&self, image: &Image) -> Result<Findings, StoreError> {
        let mut modules = Reached::new();
        for version in image.modules.values().flat_map(|module| &module.versions) {
            let needed =
                Needed { content: Content::Module(version.digest), bytes: Some(version.size_bytes), error: None };
            modules.insert(names::module(version.digest), needed);
        }
        if modules.is_empty() {
            return Ok(Findings::default());
        }
        self.judge(modules, &self.store.list(names::MODULES).await?, None, self.depth != Depth::Sizes).await
    }

    /// Reads the object of a backup. Returns the backup too, unless it is bad.
    #[boxed]
    pub(crate) async fn backup(&self, id: BackupId) -> Result<(Findings, Option<Backup>), StoreError> {
        let mut findings = Findings { objects: 1, ..Findings::default() };
        match Backup::get(self.store, id).await {
            Ok(backup) => Ok((findings, Some(backup))),
            Err(error) => {
                findings.bad.push(self.describe(
                    &names::backup(id, BackupKind::Backup),
                    Content::Backup,
                    None,
                    error,
                )?);
                Ok((findings, None))
            }
        }
    }

    /// One topic at a time is listed, so that the memory does not grow with the whole store.
    async fn topic(&self, topic: &TopicRows<'_>) -> Result<Findings, StoreError> {
        let mut reached = Reached::new();
        for of_row in join_all(topic.rows.iter().map(|row| self.reach(*row))).await {
            reached.extend(of_row?);
        }
        if reached.is_empty() {
            return Ok(Findings::default());
        }
        let is_downloaded = self.depth == Depth::Downloads && (topic.is_compacted || topic.name.is_internal());
        self.judge(reached, &list_topic(self.store, topic.id).await?, Some(topic.name), is_downloaded).await
    }

    async fn reach(&self, row: Row<'_>) -> Result<Reached, StoreError> {
        let _call = self.calls.acquire().await;
        let mut reached = row.reach(self.store).await?;
        // A manifest lists truncated objects until the next upload.
        if let Row::Tier(_, _, TierRow { start: Some(start), has_dead_entries: true, .. }) = row {
            reached
                .retain(|_, needed| !matches!(&needed.content, Content::Records(_, _, object) if object.end <= *start));
        }
        Ok(reached)
    }

    /// `listed` is sorted by name. `is_downloaded` says whether a restore downloads the records or modules.
    async fn judge(
        &self,
        reached: Reached,
        listed: &[Listed],
        topic: Option<&TopicName>,
        is_downloaded: bool,
    ) -> Result<Findings, StoreError> {
        let mut findings = Findings::default();
        let mut unread = Vec::new();
        for (key, Needed { content, bytes, error }) in reached {
            let found = listed.binary_search_by(|object| object.key.cmp(&key)).ok().map(|index| listed[index].bytes);
            findings.objects += 1;
            findings.bytes += found.unwrap_or(0);
            let error = error.or_else(|| match (found, bytes) {
                (None, _) => Some(self.store.missing(&key)),
                (Some(found), Some(bytes)) if found != bytes => {
                    Some(self.store.damaged(&key, format!("it has {found} bytes instead of {bytes}")))
                }
                _ => None,
            });
            let is_wanted = self.depth == Depth::All
                || self.suspects.contains(&key)
                || (is_downloaded && !matches!(content, Content::Table));
            match error {
                Some(error) => findings.bad.push(self.describe(&key, content, topic, error)?),
                None if is_wanted => unread.push((key, content)),
                None => {}
            }
        }
        for some in unread.chunks(CALLS_MAX) {
            let reads = join_all(some.iter().map(|(key, content)| self.read(key, content))).await;
            for ((key, content), read) in some.iter().zip(reads) {
                if let Err(error) = read {
                    findings.bad.push(self.describe(key, content.clone(), topic, error)?);
                }
            }
        }
        ordered::sort_by_key(&mut findings.bad, |(bad, _)| {
            (bad.partition, bad.offsets.as_ref().map(|offsets| offsets.start))
        });
        Ok(findings)
    }

    /// Checks all bytes of an object, unless finding the objects has done that.
    async fn read(&self, key: &str, content: &Content) -> Result<(), StoreError> {
        let _memory = self.reads.acquire().await;
        match content {
            Content::Records(topic, partition, object) => {
                self.store.tier(*topic, *partition).download(object).await.map(drop)
            }
            Content::Table if !has_references(key) => levada_tables::check_file(self.store, key).await.map(drop),
            Content::Module(digest) => get_module(self.store, *digest).await.map(drop),
            _ => Ok(()),
        }
    }

    /// Returns the error again if it is not about the object.
    fn describe(
        &self,
        key: &str,
        content: Content,
        topic: Option<&TopicName>,
        error: StoreError,
    ) -> Result<(BadObject, Content), StoreError> {
        let cause = match error {
            StoreError::Missing { .. } => "it is missing".to_owned(),
            StoreError::Damaged { cause, .. } => cause,
            StoreError::Unavailable { .. } => return Err(error),
        };
        let (partition, offsets) = match &content {
            Content::Records(_, partition, entry) | Content::Page(_, partition, entry) => {
                (Some(*partition), Some(entry.base..entry.end))
            }
            Content::Manifest(_, partition, offsets) => (Some(*partition), Some(offsets.clone())),
            _ => (None, None),
        };
        let path = format!("{}/{key}", self.store.id());
        Ok((BadObject { path, kind: content.kind(), topic: topic.cloned(), partition, offsets, cause }, content))
    }
}

/// Reads a module, and checks its digest.
pub(crate) async fn get_module(store: &Store, digest: ModuleDigest) -> Result<Bytes, StoreError> {
    let key = names::module(digest);
    let wasm = store.get(&key).await?;
    let hashed = wasm.clone();
    if run_for(&Principal::broker(), CpuWork::Parse, wasm.len(), move || ModuleDigest::of(&hashed)).await != digest {
        return Err(store.damaged(&key, "its bytes do not have the digest in its name"));
    }
    Ok(wasm)
}

/// The different rows that the images have of one topic.
struct TopicRows<'a> {
    id: TopicId,
    name: &'a TopicName,
    is_compacted: bool,
    rows: Vec<Row<'a>>,
}

/// Returns the selected topics with their rows, sorted by name.
fn select_topics<'a>(images: &[&'a Image], only: Option<&BTreeSet<TopicId>>) -> Vec<TopicRows<'a>> {
    let mut topics = BTreeMap::new();
    for image in images {
        let ids = image.stored.keys().filter(|id| only.is_none_or(|only| only.contains(id)));
        for (name, topic) in ids.filter_map(|id| image.topics.by_id(*id)) {
            let id = topic.id;
            let is_compacted = topic.is_compacted();
            let all = topics.entry((name, id)).or_insert(TopicRows { id, name, is_compacted, rows: Vec::new() });
            for (index, row) in Row::all_of(image, id).into_iter().enumerate() {
                if all.rows.get(index) != Some(&row) && !matches!(row, Row::Table(_, TableRow { commit: None, .. })) {
                    all.rows.push(row);
                }
            }
        }
    }
    topics.into_values().collect()
}
