//! `levada store verify`: a check on request, and the repair of what it finds.
//!
//! A repair first writes each bad object again under its own name, which also mends the older backups. Where that
//! fails, the leader uploads its whole log. A new backup then replaces a bad one. Not here: reading the disks
//! (`levada_engine`).

use std::collections::{BTreeMap, BTreeSet};

use levada_engine::{Repair, RepairError};
use levada_iceberg::version_hint;
use levada_metadata::{BadObject, ObjectKind};
use levada_model::{CollectTree, PartitionIndex, Principal, TopicId};
use levada_object_store::{ManifestFacts, Store, StoreError, names};
use levada_threads::boxed;

use crate::backup::{BACKUP_WAIT_DEFAULT, back_up};
use crate::check::{Depth, Findings};
use crate::coverage::Coverage;
use crate::error::BackupError;
use crate::health::Health;
use crate::owner::check_owner;
use crate::reach::{Content, manifest_facts};

/// What a check on request does.
#[derive(Clone, Copy, Debug, Default)]
pub struct VerifyOptions {
    /// Whether it reads all bytes. Otherwise it reads the manifests, and compares names and sizes.
    pub reads: bool,
    /// Whether it uploads bad objects again.
    pub repairs: bool,
}

/// The result of a check on request.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Verified {
    /// The number of checked objects.
    pub objects: u64,
    /// The size of the objects with records, tables and modules.
    pub bytes: u64,
    /// The objects that are still bad, each with the reason why a repair has not helped.
    pub bad: Vec<(BadObject, Option<String>)>,
    /// The objects that were bad, and are whole or replaced.
    pub repaired: Vec<BadObject>,
}

/// The repair of one store.
struct Repairs<'a> {
    health: &'a Health,
    store: &'a Store,
    /// Why an object was not repaired, by its path.
    failures: BTreeMap<String, String>,
}

#[boxed]
pub(crate) async fn verify(
    health: &Health,
    who: &Principal,
    store: &Store,
    options: VerifyOptions,
) -> Result<Verified, BackupError> {
    let depth = if options.reads { Depth::All } else { Depth::Sizes };
    let mut findings = health.check_all(store, depth).await?;
    let mut repairs = Repairs { health, store, failures: BTreeMap::new() };
    let mut tried = BTreeMap::new();
    // A repaired manifest can show further bad objects.
    while options.repairs && findings.bad.iter().any(|(bad, _)| !tried.contains_key(&bad.path)) {
        check_owner(&health.engine, store).await?;
        findings.bad.retain(|(bad, _)| tried.insert(bad.path.clone(), bad.clone()).is_none());
        let had_manifest = repairs.repair_all(&findings).await?;
        back_up(health, who, Coverage::AllTopics, BACKUP_WAIT_DEFAULT).await?;
        let suspects = tried.values().map(|bad| bad.key().to_owned()).collect_tree::<BTreeSet<_>>();
        findings = health.check_with(store, if had_manifest { depth } else { Depth::Sizes }, suspects).await?;
    }
    let mut bad = Vec::new();
    for (object, _) in findings.bad {
        tried.remove(&object.path);
        let failure = repairs.failures.remove(&object.path);
        bad.push((object, failure));
    }
    let mut repaired: Vec<_> = tried.into_values().collect();
    if options.repairs {
        repaired.extend(repairs.write_missing_hints().await?);
    }
    Ok(Verified { objects: findings.objects, bytes: findings.bytes, bad, repaired })
}

impl Repairs<'_> {
    /// A version hint is in no manifest, and no backup needs it. But only the next commit of its table would write it
    /// again.
    async fn write_missing_hints(&self) -> Result<Vec<BadObject>, BackupError> {
        let image = self.health.engine.image();
        if !image.owns_store() {
            return Ok(Vec::new());
        }
        let mut written = Vec::new();
        for (name, topic) in image.topics.iter() {
            let Some(commit) = image.table(topic.id).and_then(|row| row.commit.as_ref()) else { continue };
            let key = names::version_hint(topic.id);
            match self.store.get(&key).await {
                Ok(_) => continue,
                Err(StoreError::Missing { .. }) => {}
                Err(error) => return Err(error.into()),
            }
            self.store.put(&key, version_hint(&commit.metadata).to_owned().into()).await?;
            written.push(BadObject {
                path: format!("{}/{key}", self.store.id()),
                kind: ObjectKind::Table,
                topic: Some(name.clone()),
                partition: None,
                offsets: None,
                cause: "it is missing".to_owned(),
            });
        }
        Ok(written)
    }

    /// Returns whether a manifest was among the objects, so that the objects in it are not checked yet.
    async fn repair_all(&mut self, findings: &Findings) -> Result<bool, BackupError> {
        let mut left = BTreeMap::<_, Vec<_>>::new();
        for (bad, content) in &findings.bad {
            let Err(error) = self.repair(bad, content).await? else { continue };
            if let (
                RepairError::NotOnDisk,
                Content::Records(topic, partition, _)
                | Content::Manifest(topic, partition, _)
                | Content::Page(topic, partition, _),
            ) = (&error, content)
            {
                left.entry((*topic, *partition)).or_default().push(&bad.path);
            }
            self.failures.insert(bad.path.clone(), error.to_string());
        }
        for ((topic, partition), paths) in left {
            if let Err(error) = self.health.engine.uploader().repair((topic, partition), Repair::All).await {
                self.failures.extend(paths.into_iter().map(|path| (path.clone(), error.to_string())));
            }
        }
        Ok(findings.bad.iter().any(|(_, content)| matches!(content, Content::Manifest(..) | Content::Page(..))))
    }

    /// The outer error ends all repairs.
    async fn repair(&self, bad: &BadObject, content: &Content) -> Result<Result<(), RepairError>, BackupError> {
        let engine = &self.health.engine;
        match content {
            Content::Records(topic, partition, object) => {
                Ok(engine.uploader().repair((*topic, *partition), Repair::Object(object.clone())).await)
            }
            Content::Page(topic, partition, page) => self.list_again(*topic, *partition, &page.into()).await,
            Content::Manifest(topic, partition, _) => {
                let facts =
                    engine.image().tier(*topic, *partition).and_then(|row| manifest_facts(row, engine.latest_time()));
                // Otherwise only the newest backup needs it, and the next one does not.
                match facts.filter(|facts| bad.path.ends_with(&facts.name)) {
                    Some(facts) => self.list_again(*topic, *partition, &facts).await,
                    None => Ok(Ok(())),
                }
            }
            Content::Table => Ok(Err(RepairError::Failed("no disk has the files of a table".to_owned()))),
            // The next backup stores these.
            Content::Module(_) | Content::Backup => Ok(Ok(())),
        }
    }

    async fn list_again(
        &self,
        topic: TopicId,
        partition: PartitionIndex,
        facts: &ManifestFacts,
    ) -> Result<Result<(), RepairError>, BackupError> {
        let is_written = self.store.tier(topic, partition).put_manifest_again(facts).await?;
        Ok(if is_written { Ok(()) } else { Err(RepairError::NotOnDisk) })
    }
}
