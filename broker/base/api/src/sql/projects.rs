//! The rules for named projects. The broker applies them to SQL definitions, and the command line to all other
//! definitions.

use std::collections::{BTreeMap, BTreeSet};

use levada_model::ProjectMember;

use crate::{ApplySql, ChangeAction, PlannedChange};

/// The definitions that belong to each project.
pub type Projects = BTreeMap<String, BTreeSet<ProjectMember>>;

/// What a request does to a stored definition that is not in its files.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Fate {
    /// The definition is kept, and does not count as a difference.
    Stays,
    /// The definition was removed from the project's files, and the request does not say what to do with it.
    Unresolved,
    /// The definition is pruned.
    Deleted,
}

impl ApplySql {
    /// Whether a definition belongs to the project of this request.
    pub fn owns(&self, projects: &Projects, member: &ProjectMember) -> bool {
        self.project.as_ref().and_then(|name| projects.get(name)).is_some_and(|members| members.contains(member))
    }

    /// Whether `prune` has a prefix of this name.
    pub fn prunes(&self, name: &str) -> bool {
        self.prune.iter().any(|prefix| name.starts_with(prefix))
    }

    /// The fate of a definition that is not in the files.
    pub fn fate_of(&self, projects: &Projects, member: &ProjectMember) -> Fate {
        self.fate_with(projects, member, self.prunes(&member.name))
    }

    /// Like `fate_of`, but the caller decides whether `prune` applies to the definition.
    pub fn fate_with(&self, projects: &Projects, member: &ProjectMember, has_prefix: bool) -> Fate {
        let is_own = self.owns(projects, member);
        if self.forget.contains(&member.name) || self.other_project(projects, member).is_some() {
            Fate::Stays
        } else if has_prefix || (is_own && self.prune_removed) {
            Fate::Deleted
        } else if is_own {
            Fate::Unresolved
        } else {
            Fate::Stays
        }
    }

    /// Checks the change of a definition of the files against the other projects, and adds a note if one has it too.
    ///
    /// # Errors
    /// If it would change a definition that only other projects have.
    pub fn check_owner(
        &self,
        projects: &Projects,
        member: &ProjectMember,
        change: &mut PlannedChange,
    ) -> Result<(), String> {
        let Some(other) = self.other_project(projects, member) else { return Ok(()) };
        match (self.owns(projects, member), change.action == ChangeAction::Keep) {
            (true, true) => {}
            (true, false) => {
                change.notes.push(format!("warning: the project {other} has it too, and can change it back"))
            }
            (false, true) => change.notes.push(format!("the project {other} has it too")),
            (false, false) => {
                return Err(format!(
                    "the {} {} belongs to the project {other}, and would change: use another name, or apply its present \
                     definition first",
                    change.kind, change.name
                ));
            }
        }
        Ok(())
    }

    /// A request without a project ignores all projects.
    fn other_project<'a>(&self, projects: &'a Projects, member: &ProjectMember) -> Option<&'a str> {
        let own = self.project.as_ref()?;
        let other = projects.iter().find(|(name, members)| *name != own && members.contains(member));
        other.map(|(name, _)| name.as_str())
    }
}

impl PlannedChange {
    /// The change for a definition whose fate is [`Fate::Unresolved`].
    pub fn removed(kind: &str, name: &str) -> Self {
        let argument = if name.contains(' ') { format!("'{name}'") } else { name.to_owned() };
        let remedy = format!("--prune-removed deletes it, and --forget {argument} keeps it outside the project");
        Self {
            unresolved: vec![format!("it has left the files: {remedy}")],
            ..Self::new(ChangeAction::Keep, kind, name)
        }
    }
}
