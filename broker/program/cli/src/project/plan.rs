//! The steps of an `apply`: what each one changes, and the requests that make the change.

use std::pin::Pin;

use levada_api::{ApplySql, ChangeAction, Fate, Module, PlannedChange, SqlPlan, Topic};
use levada_client::{Client, ClientError};
use levada_model::{ModuleRef, TopicName, dead_letter};
use serde_json::Value;

use super::manifest::{Entry, Manifest};
use super::members::member_in;
use super::mirrors::CheckedMirror;

/// Requests that are sent only when it is awaited.
pub(super) type Work<'a> = Pin<Box<dyn Future<Output = anyhow::Result<()>> + 'a>>;

/// What each kind of definition is planned with.
pub(super) struct Context<'a> {
    pub(super) client: &'a Client,
    /// Grants need a login at every broker.
    pub(super) logged_in: &'a Client,
    pub(super) manifest: &'a Manifest,
    /// The entries of `[mirrors]`.
    pub(super) mirrors: Vec<CheckedMirror<'a>>,
    /// The topics that the broker has.
    pub(super) topics: Vec<Topic>,
    pub(super) modules: Vec<Module>,
    /// What the broker gives a topic without `retention.ms`.
    pub(super) default_retention: serde_json::Value,
    /// The flags and the name of the project, as the broker gets them.
    pub(super) options: ApplySql,
    /// False for `--check`, which may run where the secrets are not.
    pub(super) needs_secrets: bool,
}

/// The changes, and their work.
#[derive(Default)]
pub(super) struct Plan<'a> {
    pub(super) changes: Vec<PlannedChange>,
    work: Vec<Work<'a>>,
    deletions: Vec<Work<'a>>,
}

impl Context<'_> {
    /// What happens to a stored definition of a section's kind. It stays if the file has its entry.
    pub(super) fn fate_of(&self, sql: &SqlPlan, section: &str, name: &str) -> Fate {
        if self.manifest.has(section, name) {
            return Fate::Stays;
        }
        self.options.fate_of(&sql.projects, &member_in(section, name))
    }

    /// Whether a definition needs this topic or module. Dead letters stay with their topic.
    pub(super) fn is_used(&self, sql: &SqlPlan, name: &str) -> bool {
        let has_source = name
            .strip_suffix(dead_letter::SUFFIX)
            .is_some_and(|source| self.manifest.has("topics", source) || self.is_used(sql, source));
        has_source || self.manifest.mentions(name) || sql.used.iter().any(|used| used == name)
    }

    /// Whether a mirror of the files creates this topic.
    pub(super) fn mirrors_new_table(&self, name: &str) -> bool {
        self.mirrors.iter().flat_map(|mirror| &mirror.new_tables).any(|table| table.name == name)
    }

    /// Checks that the topic in a member exists after the plan.
    pub(super) fn check_topic(&self, sql: &SqlPlan, entry: &Entry<'_>, pointer: &str) -> anyhow::Result<()> {
        let Some(name) = entry.members.pointer(pointer).and_then(Value::as_str) else { return Ok(()) };
        entry.at(pointer, TopicName::new(name))?;
        let mut known = self.topics.iter().map(|topic| &topic.name).chain(sql.topics.iter().map(|topic| &topic.name));
        if self.manifest.has("topics", name) || self.mirrors_new_table(name) || known.any(|known| known == name) {
            return Ok(());
        }
        Err(entry.error(pointer, format_args!("there is no topic {name}: add [topics.{name:?}], or a CREATE STREAM")))
    }

    /// Checks that the module that a field names exists after the plan.
    pub(super) fn check_module(&self, entry: &Entry<'_>, pointer: &str) -> anyhow::Result<()> {
        let Some(text) = entry.members.pointer(pointer).and_then(Value::as_str) else { return Ok(()) };
        let name = entry.at(pointer, ModuleRef::new(text))?.name.to_string();
        if self.manifest.has("modules", &name) || self.modules.iter().any(|module| module.name == name) {
            return Ok(());
        }
        Err(entry.error(pointer, format_args!("there is no module {name}: add [modules.{name:?}]")))
    }
}

impl<'a> Plan<'a> {
    /// Adds a change, and its work unless it keeps the definition.
    pub(super) fn add(&mut self, change: PlannedChange, work: impl Future<Output = anyhow::Result<()>> + 'a) {
        if change.action != ChangeAction::Keep {
            self.add_work(work);
        }
        self.changes.push(change);
    }

    pub(super) fn add_work(&mut self, work: impl Future<Output = anyhow::Result<()>> + 'a) {
        self.work.push(Box::pin(work));
    }

    pub(super) fn add_first(&mut self, work: impl Future<Output = anyhow::Result<()>> + 'a) {
        self.work.insert(0, Box::pin(work));
    }

    /// Plans a stored definition that the files lack. Returns its change if it is deleted. Deletions come last, and in
    /// the opposite order, so that each definition is deleted before those that it uses.
    pub(super) fn add_surplus(
        &mut self,
        fate: Fate,
        kind: &str,
        name: &str,
        delete: impl Future<Output = Result<(), ClientError>> + 'a,
    ) -> Option<&mut PlannedChange> {
        match fate {
            Fate::Stays => None,
            Fate::Unresolved => {
                self.changes.push(PlannedChange::removed(kind, name));
                None
            }
            Fate::Deleted => {
                let failure = format!("cannot delete the {kind} {name}");
                self.deletions
                    .push(Box::pin(async { delete.await.map_err(|error| anyhow::Error::new(error).context(failure)) }));
                Some(self.changes.push_mut(PlannedChange::new(ChangeAction::Delete, kind, name)))
            }
        }
    }

    pub(super) fn into_work(self) -> impl Iterator<Item = Work<'a>> {
        self.work.into_iter().chain(self.deletions.into_iter().rev())
    }
}
