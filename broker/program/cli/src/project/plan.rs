//! The steps of an `apply`: what each one changes, and the requests that make the change.

use std::pin::Pin;

use levada_api::{ChangeAction, Module, PlannedChange, SqlPlan, Topic};
use levada_client::{Client, ClientError};
use levada_model::{ModuleRef, TopicName, dead_letter};
use serde_json::Value;

use super::manifest::{Entry, Manifest};

/// Requests that are sent only when it is awaited.
pub(super) type Work<'a> = Pin<Box<dyn Future<Output = anyhow::Result<()>> + 'a>>;

/// What each kind of definition is planned with.
pub(super) struct Context<'a> {
    pub(super) client: &'a Client,
    /// Grants need a login at every broker.
    pub(super) logged_in: &'a Client,
    pub(super) manifest: &'a Manifest,
    /// Those that the broker has.
    pub(super) topics: Vec<Topic>,
    pub(super) modules: Vec<Module>,
    /// What the broker gives a topic without `retention.ms`.
    pub(super) default_retention: serde_json::Value,
    pub(super) prune: &'a [String],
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
    /// Whether `--prune` applies to a name, and the file has no such entry.
    pub(super) fn prunes(&self, section: &str, name: &str) -> bool {
        self.prune.iter().any(|prefix| name.starts_with(prefix)) && !self.manifest.has(section, name)
    }

    /// Whether a definition needs this topic or module. Dead letters stay with their topic.
    pub(super) fn is_used(&self, sql: &SqlPlan, name: &str) -> bool {
        let has_source = name
            .strip_suffix(dead_letter::SUFFIX)
            .is_some_and(|source| self.manifest.has("topics", source) || self.is_used(sql, source));
        has_source || self.manifest.mentions(name) || sql.used.iter().any(|used| used == name)
    }

    /// Checks that the topic in a member exists after the plan.
    pub(super) fn check_topic(&self, sql: &SqlPlan, entry: &Entry<'_>, pointer: &str) -> anyhow::Result<()> {
        let Some(name) = entry.members.pointer(pointer).and_then(Value::as_str) else { return Ok(()) };
        entry.at(pointer, TopicName::new(name))?;
        let mut known = self.topics.iter().map(|it| &it.name).chain(sql.topics.iter().map(|it| &it.name));
        if self.manifest.has("topics", name) || known.any(|known| known == name) {
            return Ok(());
        }
        Err(entry.error(pointer, format_args!("there is no topic {name}: add [topics.{name:?}], or a CREATE STREAM")))
    }

    /// The same for a module.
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

    /// Deletions come last, and in the opposite order, so that each definition is deleted before those that it uses.
    pub(super) fn delete(
        &mut self,
        kind: &str,
        name: &str,
        work: impl Future<Output = Result<(), ClientError>> + 'a,
    ) -> &mut PlannedChange {
        let failure = format!("cannot delete the {kind} {name}");
        self.deletions.push(Box::pin(async { work.await.map_err(|error| anyhow::Error::new(error).context(failure)) }));
        self.changes.push(PlannedChange::new(ChangeAction::Delete, kind, name));
        self.changes.last_mut().expect("it has the new change")
    }

    pub(super) fn into_work(self) -> impl Iterator<Item = Work<'a>> {
        self.work.into_iter().chain(self.deletions.into_iter().rev())
    }
}

/// The change from one JSON object to another. It names the members that differ, but no value.
pub(super) fn compare(kind: &str, name: &str, old: Option<&Value>, new: &Value) -> PlannedChange {
    let Some(old) = old else { return PlannedChange::new(ChangeAction::Create, kind, name) };
    let members = [old, new].into_iter().filter_map(Value::as_object).flat_map(|object| object.keys());
    let mut different: Vec<_> = members.map(String::as_str).filter(|member| old[member] != new[member]).collect();
    different.sort_unstable();
    different.dedup();
    if different.is_empty() {
        return PlannedChange::new(ChangeAction::Keep, kind, name);
    }
    let notes = vec![format!("changes {}", different.join(", "))];
    PlannedChange { notes, ..PlannedChange::new(ChangeAction::Replace, kind, name) }
}
