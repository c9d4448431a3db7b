//! A mirror as the metadata store it, and what protects its tables. Not here: the meaning of its document
//! (`levada_mirrors`), and its position and descriptions, which are in its commit records.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use levada_access::Secret;
use levada_model::limits::{MIRROR_COMPACTION_LAG_MS, MIRROR_ROW_BYTES_MAX};
use levada_model::{ClusterId, CollectTree, LeaderEpoch, MirrorName, Principal, TopicId, TopicName};
use serde::{Deserialize, Serialize};
use serde_json::Value;
use thiserror::Error;

use crate::{Applied, Command, Flaw, Image, MigrationStep, Migrations, ProcessorSpec, Refusal, ResultUpdate};

const COMPACTION_LAG: &str = "min.compaction.lag.ms";
const MESSAGE_BYTES: &str = "max.message.bytes";
/// The settings with which a topic could refuse, change or lose the records of its mirror.
const FIXED_SETTINGS: [&str; 6] =
    ["cleanup.policy", "partitioner", "partitioner.config", "schema.required", "validator", "validator.config"];

/// A mirror in the metadata.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct MirrorImage {
    pub spec: Arc<MirrorSpec>,
    /// Whether a user has paused the mirror.
    pub paused: bool,
    /// Counts the copies that users have requested. The commit record has the number that is done.
    pub copies: u64,
    /// The mirror's [internal topic](TopicName::of_mirror), with one partition. A later mirror of this name has
    /// another.
    pub topic: TopicId,
    /// Each name is that of a topic and of its declaration.
    pub tables: BTreeMap<TopicName, MirrorTableState>,
    /// Counts the times that a user has accepted the loss of records in its topics.
    pub losses: u64,
    /// What had happened to its topics before the last copy of all tables began.
    pub copied_after: MirrorHistory,
    /// The migrations of each table that has an announced or a committed one.
    #[serde(default, skip_serializing_if = "BTreeMap::is_empty")]
    pub migrations: BTreeMap<TopicName, Arc<Migrations>>,
}

/// The settings of a mirror that a user chooses.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct MirrorSpec {
    /// The user who has changed it last; it writes with this user's permissions and quotas.
    pub owner: Principal,
    /// The user's document, JSON text. Its URL has no password.
    pub document: String,
    /// The password of the URL.
    pub password: MirrorPassword,
}

/// The password with which a mirror authenticates.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case", deny_unknown_fields)]
pub enum MirrorPassword {
    /// The URL had no password.
    Unused,
    Secret(Secret),
    /// A backup has left it out. The mirror waits.
    Missing,
}

/// Whether the database still has a table of a mirror.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum MirrorTableState {
    /// The table is in the publication.
    Published,
    /// The table has left the publication. A user may drop it, which removes it from the mirror.
    Departed,
}

/// The events after which the topics of a mirror may have half a transaction.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct MirrorHistory {
    /// The cluster's id, which a restore or a recovery changes.
    cluster: ClusterId,
    /// The newest unclean election of each partition that had one.
    elections: Vec<(TopicId, u32, LeaderEpoch)>,
    losses: u64,
}

/// Why the tables of a mirror may equal no commit, until a copy of all of them has committed.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Error)]
pub enum MirrorDoubt {
    /// The cluster has another identity.
    #[error("the broker was restored")]
    Restore,
    /// An election affected a table, the internal topic, or the transaction coordinators.
    #[error("an unclean election may have lost records")]
    Election,
    /// A compaction has replaced damaged records by a gap.
    #[error("damaged records were removed")]
    Loss,
}

/// A change of a mirror. All but the first fail if the mirror does not exist.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case", deny_unknown_fields)]
pub enum MirrorChange {
    /// Creates the mirror, or replaces what users set. Its internal topic must exist.
    Put(Arc<MirrorSpec>),
    /// Pauses or resumes the mirror.
    Pause(bool),
    /// Requests a copy of all tables.
    RequestCopy,
    /// Makes an existing topic a published table of the mirror, and stores its declaration.
    PutTable {
        /// The table and its topic.
        name: TopicName,
        /// The declaration as JSON, checked by the proposer. `None` keeps the current one.
        declaration: Option<Arc<String>>,
    },
    /// Notes a step of a migration. It has no effect on a topic that is no table of the mirror.
    Migrate {
        /// The table and its topic.
        table: TopicName,
        /// Checked by the proposer.
        step: MigrationStep,
    },
    /// Notes that a table has left the publication.
    Depart(TopicName),
    /// Notes that a topic of the mirror has lost records.
    NoteLoss,
    /// Notes that a copy of all tables has committed, which began after this history.
    Copied(MirrorHistory),
    /// Deletes the mirror and its internal topic. Its tables stay, as ordinary ones. The results of the streams
    /// that look up their rows get [`Flaw::MirrorLookUps`].
    Delete,
}

/// A change or a write that a table of a mirror refuses.
#[derive(Clone, Debug, PartialEq, Eq, Error, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
#[error(
    "{table} is a table of the mirror {mirror}, so {rule}; to make it an ordinary table, run levada mirror delete \
     {mirror}"
)]
pub struct MirroredTable {
    pub table: TopicName,
    pub mirror: MirrorName,
    /// The rule, with its remedy.
    pub rule: String,
}

impl MirrorImage {
    /// The settings of the topic of a new table. It has one partition.
    pub fn table_config() -> BTreeMap<String, Value> {
        let least = least_settings().map(|(setting, value)| (setting.to_owned(), value.into()));
        least.into_iter().chain([("cleanup.policy".to_owned(), "compact".into())]).collect_tree()
    }

    /// The name of its slot in PostgreSQL, which allows 63 characters of a-z 0-9 _. A restore keeps it.
    pub fn slot(&self, name: &MirrorName) -> String {
        let plain = name.as_str().to_ascii_lowercase().replace(['.', '-'], "_");
        format!("levada_{plain:.32}_{:012x}", self.topic.0.as_u128() & 0xffff_ffff_ffff)
    }

    /// The mirror for a backup.
    pub(crate) fn without_secrets(&self) -> Self {
        let password = match self.spec.password {
            MirrorPassword::Unused => MirrorPassword::Unused,
            MirrorPassword::Secret(_) | MirrorPassword::Missing => MirrorPassword::Missing,
        };
        Self { spec: Arc::new(MirrorSpec { password, ..MirrorSpec::clone(&self.spec) }), ..self.clone() }
    }
}

impl Image {
    /// The mirror that has a table of this name.
    pub fn mirror_of(&self, table: &TopicName) -> Option<(&MirrorName, &Arc<MirrorImage>)> {
        self.mirrors.iter().find(|(_, mirror)| mirror.tables.contains_key(table))
    }

    /// The mirrored tables from which processors make a topic, or the topic itself if it is one.
    pub fn mirrored_origins<'a>(
        &'a self,
        topic: &'a TopicName,
        is_mirrored: &dyn Fn(&TopicName) -> bool,
    ) -> Vec<&'a TopicName> {
        let mut origins = Vec::new();
        let mut seen = BTreeSet::new();
        let mut open = vec![topic];
        while let Some(topic) = open.pop() {
            if is_mirrored(topic) {
                origins.push(topic);
                continue;
            }
            let sources = self.writers_of(topic).flat_map(|writer| &self.processors[writer].spec.sources);
            open.extend(sources.map(|source| &source.topic).filter(|source| seen.insert(*source)));
        }
        origins
    }

    /// Whether a processor joins a stream with a wanted table, or with a table that is made from one.
    pub fn looks_up(&self, spec: &ProcessorSpec, is_wanted: &dyn Fn(&TopicName) -> bool) -> bool {
        spec.looked_up_topics().iter().any(|table| !self.mirrored_origins(table, is_wanted).is_empty())
    }

    /// Checks that a topic accepts the records of anything but a mirror.
    ///
    /// # Errors
    /// If it is a table of a mirror.
    pub fn check_unmirrored(&self, topic: &TopicName) -> Result<(), MirroredTable> {
        self.refuse_mirrored(topic, "only the mirror changes its rows: change them in PostgreSQL")
    }

    /// What has happened to the topics of a mirror so far.
    pub fn mirror_history(&self, mirror: &MirrorImage) -> MirrorHistory {
        // An election among the coordinators can lose a commit of which only some markers were written.
        let coordinators = TopicName::new("__transaction_state").expect("it is a valid name");
        let named = mirror.tables.keys().chain([&coordinators]).filter_map(|name| self.topics.get(name));
        let mut elections = Vec::new();
        for topic in named.chain(self.topics.by_id(mirror.topic).map(|(_, topic)| topic)) {
            elections.extend(topic.rows().filter_map(|(index, row)| Some((topic.id, index.0, row.unclean?))));
        }
        MirrorHistory { cluster: self.cluster_id, elections, losses: mirror.losses }
    }

    /// Why the commit records of a mirror cannot be trusted now, if so.
    pub fn mirror_doubt(&self, mirror: &MirrorImage) -> Option<MirrorDoubt> {
        let now = self.mirror_history(mirror);
        let known = &mirror.copied_after;
        if now.cluster != known.cluster {
            Some(MirrorDoubt::Restore)
        } else if now.elections.iter().any(|election| !known.elections.contains(election)) {
            Some(MirrorDoubt::Election)
        } else {
            (now.losses != known.losses).then_some(MirrorDoubt::Loss)
        }
    }

    pub(crate) fn change_mirror(&mut self, name: &MirrorName, change: &MirrorChange) -> Result<Applied, Refusal> {
        let mut mirror = match (self.mirrors.get(name), change) {
            (Some(mirror), _) => MirrorImage::clone(mirror),
            (None, MirrorChange::Put(spec)) => self.new_mirror(name, spec)?,
            (None, _) => return Err(Refusal::NoMirror(name.clone())),
        };
        match change {
            MirrorChange::Put(spec) => mirror.spec = spec.clone(),
            MirrorChange::Pause(paused) => mirror.paused = *paused,
            MirrorChange::RequestCopy => mirror.copies += 1,
            MirrorChange::PutTable { name: table, declaration } => {
                if !self.topics.contains_key(table) {
                    return Err(Refusal::NotFound(table.clone()));
                }
                if !mirror.tables.contains_key(table) {
                    self.check_unmirrored(table)?;
                }
                mirror.tables.insert(table.clone(), MirrorTableState::Published);
                if let Some(declaration) = declaration {
                    self.declarations.insert(table.clone(), declaration.clone());
                    if let Some(migrations) = mirror.migrations.get_mut(table) {
                        Arc::make_mut(migrations).note_declaration(declaration);
                    }
                }
            }
            MirrorChange::Migrate { table, step } => {
                let mut migrations = Arc::unwrap_or_clone(mirror.migrations.remove(table).unwrap_or_default());
                migrations.take_step(step);
                if mirror.tables.contains_key(table) && migrations != Migrations::default() {
                    mirror.migrations.insert(table.clone(), Arc::new(migrations));
                }
            }
            MirrorChange::Depart(table) => {
                if let Some(state) = mirror.tables.get_mut(table) {
                    *state = MirrorTableState::Departed;
                }
            }
            MirrorChange::NoteLoss => mirror.losses += 1,
            MirrorChange::Copied(history) => mirror.copied_after = history.clone(),
            MirrorChange::Delete => {
                self.apply(&Command::DeleteTopic { name: TopicName::of_mirror(name) })?;
                self.mark_look_ups(&|table| mirror.tables.contains_key(table));
                self.mirrors.remove(name);
                return Ok(Applied::Done);
            }
        }
        self.mirrors.insert(name.clone(), Arc::new(mirror));
        Ok(Applied::Done)
    }

    /// Checks that a topic or a declaration may be deleted. A departed table then leaves its mirror.
    pub(crate) fn release_table(&mut self, table: &TopicName) -> Result<(), MirroredTable> {
        let Some((name, mirror)) = self.mirror_of(table) else { return Ok(()) };
        if mirror.tables[table] == MirrorTableState::Published {
            return self.refuse_mirrored(table, "it can be dropped only after it has left the publication");
        }
        let name = name.clone();
        let mut mirror = MirrorImage::clone(mirror);
        mirror.tables.remove(table);
        mirror.migrations.remove(table);
        self.mark_look_ups(&|other| other == table);
        self.mirrors.insert(name, Arc::new(mirror));
        Ok(())
    }

    /// Checks that a user may replace a declaration.
    pub(crate) fn check_own_declaration(&self, table: &TopicName) -> Result<(), MirroredTable> {
        self.refuse_mirrored(table, "its columns are those in PostgreSQL: create a view for other columns")
    }

    /// Checks that a topic still serves its mirror with these partitions and settings.
    pub(crate) fn check_mirrored_topic(
        &self,
        table: &TopicName,
        partitions: Option<u32>,
        [old, new]: [&BTreeMap<String, Value>; 2],
    ) -> Result<(), MirroredTable> {
        if partitions.is_some_and(|count| count != 1) {
            return self.refuse_mirrored(table, "it has one partition");
        }
        if let Some(setting) = FIXED_SETTINGS.iter().find(|setting| old.get(**setting) != new.get(**setting)) {
            return self.refuse_mirrored(table, &format!("its {setting} cannot change"));
        }
        for (setting, least) in least_settings() {
            if new.get(setting).and_then(Value::as_u64).is_none_or(|value| value < least) {
                return self.refuse_mirrored(table, &format!("its {setting} is {least} or more"));
            }
        }
        Ok(())
    }

    /// The results that may lack rows of any mirror. Only the tasks of 0.4.0 do not wait for a mirror.
    pub(crate) fn results_of_look_ups(&self) -> BTreeSet<TopicName> {
        if self.mirrors.is_empty() || self.nodes.is_upgraded() {
            return BTreeSet::new();
        }
        self.results_looking_up(&|table| self.mirror_of(table).is_some())
    }

    /// Gives a flaw to each result whose warning would end with a deleted or replaced processor. `earlier` has the
    /// [`Self::results_of_look_ups`] from before that change.
    pub(crate) fn mark_ended_look_ups(&mut self, earlier: &BTreeSet<TopicName>) {
        if earlier.is_empty() {
            return;
        }
        // A join whose last stage is deleted has only an internal topic as its result.
        for result in earlier.difference(&self.results_of_look_ups()).filter(|result| !result.is_internal()) {
            self.mark_result(result, &ResultUpdate::Add(Flaw::MirrorLookUps));
        }
    }

    /// Gives a flaw to each result of a stream that looks up these tables, so that its warning outlasts their mirror.
    fn mark_look_ups(&mut self, is_released: &dyn Fn(&TopicName) -> bool) {
        if self.nodes.is_upgraded() {
            return;
        }
        for result in &self.results_looking_up(is_released) {
            self.mark_result(result, &ResultUpdate::Add(Flaw::MirrorLookUps));
        }
    }

    /// The results of the streams that look up these tables, or tables that are made from them.
    pub fn results_looking_up(&self, is_mirrored: &dyn Fn(&TopicName) -> bool) -> BTreeSet<TopicName> {
        let mut results = BTreeSet::new();
        for processor in self.processors.values() {
            if self.looks_up(&processor.spec, is_mirrored) {
                let last = processor.spec.sql.query.as_ref().and_then(|query| self.processors.get(query.name()));
                results.extend(last.unwrap_or(processor).spec.sinks().cloned());
            }
        }
        results
    }

    fn new_mirror(&self, name: &MirrorName, spec: &Arc<MirrorSpec>) -> Result<MirrorImage, Refusal> {
        let internal = TopicName::of_mirror(name);
        let topic = self.topics.get(&internal).ok_or(Refusal::NotFound(internal))?;
        let mut mirror = MirrorImage {
            spec: spec.clone(),
            paused: false,
            copies: 0,
            topic: topic.id,
            tables: BTreeMap::new(),
            losses: 0,
            copied_after: MirrorHistory { cluster: self.cluster_id, elections: Vec::new(), losses: 0 },
            migrations: BTreeMap::new(),
        };
        mirror.copied_after = self.mirror_history(&mirror);
        Ok(mirror)
    }

    fn refuse_mirrored(&self, table: &TopicName, rule: &str) -> Result<(), MirroredTable> {
        match self.mirror_of(table) {
            Some((mirror, _)) => {
                Err(MirroredTable { table: table.clone(), mirror: mirror.clone(), rule: rule.to_owned() })
            }
            None => Ok(()),
        }
    }
}

/// The settings that a user may only raise. A record has its key besides its row.
fn least_settings() -> [(&'static str, u64); 2] {
    [(COMPACTION_LAG, MIRROR_COMPACTION_LAG_MS), (MESSAGE_BYTES, 2 * MIRROR_ROW_BYTES_MAX as u64)]
}
