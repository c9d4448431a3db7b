//! The rules of projects with a name. The broker follows them for the definitions of SQL, and the command line for all
//! others.

use std::collections::{BTreeMap, BTreeSet};

use levada_model::ProjectMember;

use crate::{ApplySql, ChangeAction, PlannedChange};

/// The members of each project.
pub type Projects = BTreeMap<String, BTreeSet<ProjectMember>>;

/// What a request does to a stored definition that its files lack.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Fate {
    /// It stays, and is no difference.
    Stays,
    /// It has left the files of the project, and the request does not say what happens to it.
    Unresolved,
    /// It is pruned.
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

    /// For a definition that the files lack.
    pub fn fate_of(&self, projects: &Projects, member: &ProjectMember) -> Fate {
        self.fate_with(projects, member, self.prunes(&member.name))
    }

    /// The same, if the caller decides whether `prune` applies to it.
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
    /// For a definition whose fate is [`Fate::Unresolved`].
    pub fn removed(kind: &str, name: &str) -> Self {
        let argument = if name.contains(' ') { format!("'{name}'") } else { name.to_owned() };
        let remedy = format!("--prune-removed deletes it, and --forget {argument} keeps it outside the project");
        Self {
            unresolved: vec![format!("it has left the files: {remedy}")],
            ..Self::new(ChangeAction::Keep, kind, name)
        }
    }
}
