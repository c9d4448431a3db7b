//! What a running cluster checks in its store, and where it keeps the result. Not here: the check itself (`check`).
//!
//! The result is in the metadata, so all nodes show it, also after a restart.

use std::collections::{BTreeMap, BTreeSet};

use levada_engine::EngineHandle;
use levada_metadata::{Command, HealthChange, Image, StoreChange, StoreHealth};
use levada_model::{CollectTree, Principal, TopicId};
use levada_object_store::names::{self, Name};
use levada_object_store::{Sighting, Store};
use levada_threads::boxed;

use crate::check::{Check, Depth, Findings};
use crate::error::BackupError;

/// The health of a cluster's store, as one node reads and changes it.
pub(crate) struct Health {
    pub(crate) engine: EngineHandle,
    /// Locked while sightings are checked.
    following: tokio::sync::Mutex<()>,
}

impl Health {
    pub(crate) fn new(engine: EngineHandle) -> Self {
        Self { engine, following: ().into() }
    }

    /// What is known now.
    pub(crate) fn known(&self) -> StoreHealth {
        self.engine.image().store.as_ref().map(|store| store.health.clone()).unwrap_or_default()
    }

    /// Checks all that the cluster and its newest backup need, and notes the result.
    pub(crate) async fn check_all(&self, store: &Store, depth: Depth) -> Result<Findings, BackupError> {
        self.check_with(store, depth, BTreeSet::new()).await
    }

    /// Like [`check_all`](Self::check_all), but reads all bytes of the `suspects`, as it does for known bad objects.
    #[boxed]
    pub(crate) async fn check_with(
        &self,
        store: &Store,
        depth: Depth,
        mut suspects: BTreeSet<String>,
    ) -> Result<Findings, BackupError> {
        let known = self.known().bad;
        suspects.extend(known.iter().map(|bad| bad.key().to_owned()));
        let findings = self.check(store, depth, suspects, None).await?;
        let judged = known.into_iter().map(|bad| bad.path).collect();
        self.note(store, HealthChange::checked(Some(self.engine.now()), judged, &findings.bad_objects())).await?;
        Ok(findings)
    }

    /// Checks the topics in which this node has come across a bad object that is not known, or has repaired one.
    #[boxed]
    pub(crate) async fn follow_sightings(&self, store: &Store) -> Result<(), BackupError> {
        let _following = self.following.lock().await;
        let sightings = store.root().sightings().read(Clone::clone);
        self.check_sightings(store, sightings.clone()).await?;
        // Not before, because a read may not come again.
        store.root().sightings().modify(|all| all.retain(|key, sighting| sightings.get(key) != Some(sighting)));
        Ok(())
    }

    async fn check_sightings(
        &self,
        store: &Store,
        mut sightings: BTreeMap<String, Sighting>,
    ) -> Result<(), BackupError> {
        let known = self.known();
        sightings.retain(|key, sighting| *sighting == Sighting::Repaired || !known.is_bad(key));
        let topics: BTreeSet<_> = sightings.keys().filter_map(|key| topic_of(key)).collect_tree();
        if topics.is_empty() {
            return Ok(());
        }
        let mut known = known.bad;
        known.retain(|bad| topic_of(bad.key()).is_some_and(|topic| topics.contains(&topic)));
        let suspects = known.iter().map(|bad| bad.key().to_owned()).chain(sightings.into_keys()).collect_tree();
        let findings = self.check(store, Depth::Sizes, suspects, Some(&topics)).await?;
        if known.is_empty() && findings.bad.is_empty() {
            return Ok(());
        }
        let judged = known.into_iter().map(|bad| bad.path).collect();
        self.note(store, HealthChange::checked(None, judged, &findings.bad_objects())).await
    }

    /// Keeps the result of a check or sweep.
    pub(crate) async fn note(&self, store: &Store, change: HealthChange) -> Result<(), BackupError> {
        let before = self.known();
        let mut after = before.clone();
        after.apply(&change);
        for bad in after.bad.iter().filter(|bad| !before.is_bad(bad.key())) {
            tracing::error!(object = %bad, "object storage is incomplete; run `levada store verify --repair`");
        }
        let change = StoreChange::ChangeHealth { store: store.id(), change };
        self.engine.propose(&Principal::broker(), Command::ChangeStore(change)).await?;
        Ok(())
    }

    /// An object counts as bad only if a later image still needs it: during a long check, a sweep may delete what the
    /// first one had.
    async fn check(
        &self,
        store: &Store,
        depth: Depth,
        mut suspects: BTreeSet<String>,
        only: Option<&BTreeSet<TopicId>>,
    ) -> Result<Findings, BackupError> {
        suspects.extend(store.root().sightings().read(|all| all.keys().cloned().collect::<Vec<_>>()));
        let mut findings = self.check_once(store, &Check::new(store, depth, &suspects), only, only.is_none()).await?;
        if findings.bad.is_empty() {
            return Ok(findings);
        }
        let found: BTreeSet<_> = findings.bad.iter().map(|(bad, _)| bad.key().to_owned()).collect_tree();
        let topics = found.iter().filter_map(|key| topic_of(key)).collect_tree();
        let again = Check::new(store, Depth::Sizes, &found);
        findings.bad = self.check_once(store, &again, Some(&topics), only.is_none()).await?.bad;
        findings.bad.retain(|(bad, _)| found.contains(bad.key()));
        // Otherwise the check would cause the next one.
        store
            .root()
            .sightings()
            .modify(|all| all.retain(|key, sighting| *sighting == Sighting::Repaired || !found.contains(key)));
        Ok(findings)
    }

    /// Runs one check. With `has_backup`, the findings include the object of the newest backup, and its modules.
    async fn check_once(
        &self,
        store: &Store,
        check: &Check<'_>,
        only: Option<&BTreeSet<TopicId>>,
        has_backup: bool,
    ) -> Result<Findings, BackupError> {
        self.engine.catch_up().await?;
        let image = self.engine.image();
        let own = image.store.as_ref().filter(|own| own.id == store.id()).ok_or_else(BackupError::store_changed)?;
        let (mut of_backup, backup) = match own.last_backup {
            Some(last) => check.backup(last.id).await?,
            None => (Findings::default(), None),
        };
        let images: Vec<&Image> = backup.iter().map(|backup| &backup.image).chain([&*image]).collect();
        let mut findings = check.topics(&images, only, &|_, _| ()).await?;
        if has_backup {
            if let Some(backup) = &backup {
                of_backup.add(check.modules(&backup.image).await?);
            }
            findings.add(of_backup);
        }
        Ok(findings)
    }
}

fn topic_of(key: &str) -> Option<TopicId> {
    match names::parse(key)? {
        Name::Tier { topic, .. } | Name::Table { topic, .. } => Some(topic),
        _ => None,
    }
}
