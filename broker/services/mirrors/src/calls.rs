//! The calls of clients. The permissions on a mirror are those on the topic with its name. A change also needs Alter on
//! its tables.

use std::collections::BTreeMap;
use std::sync::Arc;

use futures_util::future::join_all;
use levada_api::{Mirror, MirrorFinding, MirrorStatus, MirrorTable, PutMirror};
use levada_engine::CommandError;
use levada_metadata::{Command, Image, MirrorChange, MirrorImage, MirrorPassword, MirrorSpec};
use levada_model::limits::MIRRORS_MAX;
use levada_model::{MirrorName, Operation, Principal, Resource, ShareUse, TopicId, TopicName, check_share};
use levada_threads::{boxed, random_id};

use crate::check::{Checked, TakenName, check, check_slot_is_unused};
use crate::context::{Database, create_table_topic, is_free, present_owner};
use crate::document::{Document, shown_document, to_spec};
use crate::error::MirrorError;
use crate::service::MirrorService;

impl MirrorService {
    /// Checks the database, and creates or changes a mirror with its new tables. Returns it, and whether it is new.
    ///
    /// # Errors
    /// Without Alter on the mirror and its tables, Write on these, and Create on new ones. When the document is wrong,
    /// or a check fails.
    #[boxed]
    pub async fn put(
        &self,
        who: &Principal,
        name: &MirrorName,
        document: PutMirror,
        is_dry_run: bool,
    ) -> Result<(Mirror, bool), MirrorError> {
        let engine = &self.runners.engine;
        engine.access().authorize(who, Operation::Alter, Resource::Topic(&name.as_topic()))?;
        loop {
            engine.catch_up().await?;
            let image = engine.image();
            let old = image.mirrors.get(name).map(Arc::as_ref);
            let spec = self.next_spec(who, name, &document, old)?;
            let is_changed = old.is_none_or(|old| old.spec != spec);
            check_count(&image, who, name)?;
            let mut commands = Vec::new();
            if old.is_none() {
                commands.push(create_internal_topic(name));
            }
            commands.push(change(name, MirrorChange::Put(spec.clone())));
            let mut next = Image::clone(&image);
            next.apply(&Command::All(commands.clone())).map_err(CommandError::Refused)?;
            let mirror = &*next.mirrors[name];
            let database = Database::new(name, mirror, &self.runners.allowed)?;
            let owner = engine.owner(&spec.owner);
            let checked = match check(engine, &owner, &database, mirror, taken_name(old, &database.document)?).await {
                // A project must be applicable while the database of an unchanged mirror is down.
                Err(MirrorError::CheckFailed(findings)) if is_dry_run && !is_changed => {
                    Checked { findings, ..Checked::default() }
                }
                checked => checked?,
            };
            if is_changed && old.is_some_and(|old| old.spec.password == MirrorPassword::Missing) {
                check_slot_is_unused(&database).await?;
            }
            if is_dry_run {
                let status = if is_changed { None } else { self.status(name).await }.unwrap_or_default();
                return Ok((with_checks(self.describe(name, mirror, status)?, checked, is_changed), false));
            }
            if is_changed && !self.store(who, name, old, commands, &checked).await? {
                continue;
            }
            let mut shown = self.settled(name).await?;
            if let Some(old) = old {
                shown.status.findings.extend(self.leave_server(name, old, &database, &checked).await?);
            }
            return Ok((with_checks(shown, checked, is_changed), old.is_none()));
        }
    }

    /// The mirrors that the principal may describe.
    #[boxed]
    pub async fn list(&self, who: &Principal) -> Result<Vec<Mirror>, MirrorError> {
        let image = self.newest_image().await;
        let visible = image.mirrors.iter().filter(|(name, _)| self.is_visible(who, name));
        join_all(visible.map(|(name, mirror)| self.with_status(name, mirror))).await.into_iter().collect()
    }

    /// A mirror, with the status from the node that runs it.
    #[boxed]
    pub async fn get(&self, who: &Principal, name: &MirrorName) -> Result<Mirror, MirrorError> {
        let mirror = self.find(who, name, Operation::Describe).await?;
        self.with_status(name, &mirror).await
    }

    /// Makes a mirror compare all its tables with the database's.
    #[boxed]
    pub async fn copy(&self, who: &Principal, name: &MirrorName) -> Result<Mirror, MirrorError> {
        let mirror = self.find(who, name, Operation::Alter).await?;
        if mirror.paused {
            let reason = format!("the mirror {name} is paused; resume it, which compares all tables too");
            return Err(MirrorError::Conflict(reason));
        }
        self.propose(who, name, &mirror, MirrorChange::RequestCopy).await?;
        self.settled(name).await
    }

    /// Stops a mirror, and drops its slot. Its tables keep their last commit.
    #[boxed]
    pub async fn pause(&self, who: &Principal, name: &MirrorName) -> Result<Mirror, MirrorError> {
        let mirror = self.find(who, name, Operation::Alter).await?;
        let status = self.pause_for(who, name, &mirror).await?;
        self.describe(name, &mirror, status)
    }

    /// Starts a paused mirror again, with a copy.
    #[boxed]
    pub async fn resume(&self, who: &Principal, name: &MirrorName) -> Result<Mirror, MirrorError> {
        let mirror = self.find(who, name, Operation::Alter).await?;
        if mirror.paused {
            self.propose(who, name, &mirror, MirrorChange::Pause(false)).await?;
        }
        self.settled(name).await
    }

    /// Deletes a mirror, and keeps its tables. Returns a warning if the slot may be left.
    #[boxed]
    pub async fn delete(&self, who: &Principal, name: &MirrorName) -> Result<Vec<MirrorFinding>, MirrorError> {
        let mirror = self.find(who, name, Operation::Alter).await?;
        // The slot goes first: if this call fails in between, the mirror is still there to name it.
        let status = self.pause_for(who, name, &mirror).await?;
        self.propose(who, name, &mirror, MirrorChange::Delete).await?;
        Ok(status.findings)
    }

    /// Checks a document. One that changes nothing keeps its owner, unless that owner makes the mirror wait.
    fn next_spec(
        &self,
        who: &Principal,
        name: &MirrorName,
        document: &PutMirror,
        old: Option<&MirrorImage>,
    ) -> Result<Arc<MirrorSpec>, MirrorError> {
        let engine = &self.runners.engine;
        old.map_or(Ok(()), |old| self.authorize_tables(who, old))?;
        let spec = Arc::new(to_spec(document, old, who)?);
        let Some(old) = old else { return Ok(spec) };
        let is_same = old.spec.document == spec.document && old.spec.password == spec.password;
        if is_same && present_owner(engine, name, old).is_ok() {
            return Ok(old.spec.clone());
        }
        // The stored owner may lack the groups of the caller's login.
        let owner = engine.owner(&spec.owner);
        for table in old.tables.keys() {
            engine.check_access(&owner, Operation::Write, Resource::Topic(table))?;
        }
        Ok(spec)
    }

    /// Stores a mirror together with its new tables, so that a query finds them at once. Returns false if the metadata
    /// have changed since the checks.
    async fn store(
        &self,
        who: &Principal,
        name: &MirrorName,
        old: Option<&MirrorImage>,
        mut commands: Vec<Command>,
        checked: &Checked,
    ) -> Result<bool, MirrorError> {
        for (table, declaration) in &checked.new_tables {
            commands.push(create_table_topic(table));
            commands
                .push(change(name, MirrorChange::PutTable { name: table.clone(), declaration: declaration.clone() }));
        }
        let expected = old.map(|old| (old.topic, &old.spec));
        let stored = self
            .runners
            .engine
            .propose_if(who, Command::All(commands), &|newest| {
                newest.mirrors.get(name).map(|mirror| (mirror.topic, &mirror.spec)) == expected
                    && check_count(newest, who, name).is_ok()
                    && checked.new_tables.iter().all(|(table, _)| is_free(newest, table))
            })
            .await?;
        Ok(stored.is_some())
    }

    /// Drops the slot at the server of the earlier document, if the mirror has moved to another one.
    async fn leave_server(
        &self,
        name: &MirrorName,
        old: &MirrorImage,
        new: &Database,
        checked: &Checked,
    ) -> Result<Option<MirrorFinding>, MirrorError> {
        let earlier = Database::new(name, old, &self.runners.allowed)?;
        if earlier.destination().to_string() == new.destination().to_string() {
            return Ok(None);
        }
        Ok(earlier.drop_slot(Some(checked.server_started_us)).await.err())
    }

    async fn pause_for(
        &self,
        who: &Principal,
        name: &MirrorName,
        mirror: &MirrorImage,
    ) -> Result<MirrorStatus, MirrorError> {
        if !mirror.paused {
            self.propose(who, name, mirror, MirrorChange::Pause(true)).await?;
        }
        if let Some(status) = self.settle(name).await.filter(|status| status.findings.is_empty()) {
            return Ok(status);
        }
        // The mirror's node does not answer, or its last try has failed.
        let paused = MirrorImage { paused: true, ..mirror.clone() };
        let (_, warning) = self.runners.release(name, &Database::new(name, mirror, &self.runners.allowed)?).await;
        Ok(MirrorStatus { findings: warning.into_iter().collect(), ..self.runners.idle_status(name, &paused) })
    }

    /// Changes this mirror, and no later one with its name.
    async fn propose(
        &self,
        who: &Principal,
        name: &MirrorName,
        mirror: &MirrorImage,
        wanted: MirrorChange,
    ) -> Result<(), MirrorError> {
        let changed = self
            .runners
            .engine
            .propose_if(who, change(name, wanted), &|newest| {
                newest.mirrors.get(name).is_some_and(|present| present.topic == mirror.topic)
            })
            .await?;
        changed.map(drop).ok_or_else(|| MirrorError::NotFound(name.clone()))
    }

    async fn find(
        &self,
        who: &Principal,
        name: &MirrorName,
        operation: Operation,
    ) -> Result<Arc<MirrorImage>, MirrorError> {
        self.runners.engine.access().authorize(who, operation, Resource::Topic(&name.as_topic()))?;
        let image = self.newest_image().await;
        let mirror = if self.is_visible(who, name) { image.mirrors.get(name) } else { None };
        let mirror = mirror.ok_or_else(|| MirrorError::NotFound(name.clone()))?;
        if operation == Operation::Alter {
            self.authorize_tables(who, mirror)?;
        }
        Ok(mirror.clone())
    }

    fn authorize_tables(&self, who: &Principal, mirror: &MirrorImage) -> Result<(), MirrorError> {
        for table in mirror.tables.keys() {
            self.runners.engine.access().authorize(who, Operation::Alter, Resource::Topic(table))?;
        }
        Ok(())
    }

    /// A ticket may describe its topics, but no mirror with such a name.
    fn is_visible(&self, who: &Principal, name: &MirrorName) -> bool {
        who.read_login(|login| login.ticket_topics.is_none())
            && self.runners.engine.check_access(who, Operation::Describe, Resource::Topic(&name.as_topic())).is_ok()
    }

    async fn newest_image(&self) -> Arc<Image> {
        // Without a quorum, it is what this node knows.
        let _ = self.runners.engine.catch_up().await;
        self.runners.engine.image()
    }

    async fn with_status(&self, name: &MirrorName, mirror: &MirrorImage) -> Result<Mirror, MirrorError> {
        let status = self.status(name).await;
        self.describe(name, mirror, status.unwrap_or_else(|| self.runners.idle_status(name, mirror)))
    }

    /// The mirror, once a change has taken effect.
    async fn settled(&self, name: &MirrorName) -> Result<Mirror, MirrorError> {
        let status = self.settle(name).await;
        let image = self.runners.engine.image();
        let mirror = image.mirrors.get(name).ok_or_else(|| MirrorError::NotFound(name.clone()))?;
        self.describe(name, mirror, status.unwrap_or_else(|| self.runners.idle_status(name, mirror)))
    }

    fn describe(&self, name: &MirrorName, mirror: &MirrorImage, status: MirrorStatus) -> Result<Mirror, MirrorError> {
        Ok(Mirror {
            name: name.to_string(),
            owner: self.runners.engine.owner(&mirror.spec.owner).to_string(),
            document: shown_document(&mirror.spec)?,
            has_password: matches!(mirror.spec.password, MirrorPassword::Secret(_)),
            needs_password: mirror.spec.password == MirrorPassword::Missing,
            status,
            changed: None,
        })
    }
}

/// The answer to a PUT. It lists the tables of the check, with their states if the task knows them.
fn with_checks(mut mirror: Mirror, checked: Checked, is_changed: bool) -> Mirror {
    let status = &mut mirror.status;
    let known = std::mem::replace(&mut status.tables, checked.tables);
    for table in status.tables.iter_mut().filter(|table| table.reason.is_none()) {
        if let Some(running) = known.iter().find(|running| running.name == table.name) {
            *table = MirrorTable { columns: std::mem::take(&mut table.columns), ..running.clone() };
        }
    }
    status.findings.retain(|finding| !checked.findings.contains(finding));
    status.findings.splice(..0, checked.findings);
    Mirror { changed: Some(is_changed), ..mirror }
}

fn taken_name(old: Option<&MirrorImage>, new: &Document) -> Result<TakenName, MirrorError> {
    let Some(old) = old else { return Ok(TakenName::Refuses) };
    let old = Document::of(&old.spec)?;
    let [before, now] = [&old, new].map(|document| (document.url.database(), &document.publication, &document.prefix));
    Ok(if before == now { TakenName::Warns } else { TakenName::Refuses })
}

/// Checks that the principal may have a mirror with this name.
fn check_count(image: &Image, who: &Principal, name: &MirrorName) -> Result<(), MirrorError> {
    if image.mirrors.contains_key(name) {
        return Ok(());
    }
    let all = image.mirrors.len();
    if all >= MIRRORS_MAX {
        return Err(MirrorError::TooMany(format!("there are {MIRRORS_MAX} mirrors already; delete one")));
    }
    let own = image.mirrors.values().filter(|mirror| mirror.spec.owner == *who).count();
    check_share(who, "mirrors", MIRRORS_MAX, ShareUse { all, own, new: 1 })
        .map_err(|used| MirrorError::TooMany(format!("{used}: delete one of its own")))
}

fn change(name: &MirrorName, change: MirrorChange) -> Command {
    Command::ChangeMirror { name: name.clone(), change }
}

/// A busy mirror writes 20 commit records in a second, and only the last one is needed.
pub(crate) fn create_internal_topic(name: &MirrorName) -> Command {
    let config = BTreeMap::from([
        ("cleanup.policy".to_owned(), "compact".into()),
        ("delete.retention.ms".to_owned(), (60 * 60 * 1000).into()),
        ("max.message.bytes".to_owned(), (64 << 20).into()),
        ("segment.bytes".to_owned(), (16 << 20).into()),
    ]);
    Command::CreateTopic {
        name: TopicName::of_mirror(name),
        id: TopicId(random_id()),
        partitions: 1,
        config,
        follows_confluent: false,
        assignments: Vec::new(),
    }
}
