//! Which definitions belong to the projects that have a name. Not here: what `apply` does with them (`levada_queries`,
//! and the command line).
//!
//! A member always exists: its deletion takes it out of all projects. So a project never deletes what a user has
//! created later under the same name.

use std::collections::BTreeSet;
use std::sync::Arc;

use levada_access::AccessChange;
use levada_model::{
    DefinitionKind, GroupName, InletName, MirrorName, ModuleName, ProcessorName, ProjectMember, ProjectName, Subject,
    TopicName,
};

use crate::{Command, Image, MirrorChange, RebuildChange, RegistryChange};

impl Image {
    /// Whether a definition exists. A queue always counts as existing, because only its coordinator knows it.
    pub fn has_definition(&self, member: &ProjectMember) -> bool {
        let name = &member.name;
        match member.kind {
            DefinitionKind::Declaration => TopicName::new(name).is_ok_and(|name| self.declarations.contains_key(&name)),
            DefinitionKind::Function => ModuleName::new(name).is_ok_and(|name| self.functions.contains_key(&name)),
            DefinitionKind::Processor => ProcessorName::new(name).is_ok_and(|name| self.processors.contains_key(&name)),
            DefinitionKind::Topic | DefinitionKind::TopicSettings => {
                TopicName::new(name).is_ok_and(|name| self.topics.contains_key(&name))
            }
            DefinitionKind::Schema => Subject::new(name).is_ok_and(|name| self.registry.latest(&name).is_some()),
            DefinitionKind::Module => ModuleName::new(name).is_ok_and(|name| self.modules.contains_key(&name)),
            DefinitionKind::Queue => GroupName::new(name).is_ok(),
            DefinitionKind::Webhook => GroupName::new(name).is_ok_and(|name| self.webhooks.contains_key(&name)),
            DefinitionKind::Inlet => InletName::new(name).is_ok_and(|name| self.inlets.contains_key(&name)),
            DefinitionKind::Mirror => MirrorName::new(name).is_ok_and(|name| self.mirrors.contains_key(&name)),
            DefinitionKind::Grant => name.match_indices(" to ").any(|(index, word)| {
                let to = &name[index + word.len()..];
                let grants = self.access.subject(to).into_iter().flat_map(|subject| &subject.grants);
                grants.flat_map(|grant| grant.project_members(to)).any(|granted| granted == *member)
            }),
        }
    }

    /// The projects that have a definition.
    pub fn projects_of(&self, member: &ProjectMember) -> impl Iterator<Item = &ProjectName> {
        self.projects.iter().filter(move |(_, members)| members.contains(member)).map(|(name, _)| name)
    }

    pub(crate) fn change_project(&mut self, name: &ProjectName, joined: &[ProjectMember], released: &[ProjectMember]) {
        let mut members = self.projects.get(name).map(|members| BTreeSet::clone(members)).unwrap_or_default();
        members.extend(joined.iter().filter(|member| self.has_definition(member)).cloned());
        for member in released {
            members.remove(member);
        }
        if members.is_empty() {
            self.projects.remove(name);
        } else {
            self.projects.insert(name.clone(), Arc::new(members));
        }
    }

    pub(crate) fn release_deleted_members(&mut self) {
        for (name, members) in &self.projects.clone() {
            let deleted: Vec<_> = members.iter().filter(|member| !self.has_definition(member)).cloned().collect();
            if !deleted.is_empty() {
                self.change_project(name, &[], &deleted);
            }
        }
    }
}

impl Command {
    /// Whether it can delete a member of a project. The commands within [`All`](Self::All) answer for themselves.
    pub(crate) fn can_delete_definition(&self) -> bool {
        match self {
            Self::DeleteTopic { .. }
            | Self::DeleteModule { .. }
            | Self::DeleteProcessor { .. }
            | Self::DeleteWebhook { .. }
            | Self::DeleteInlet { .. }
            | Self::ChangeMirror { change: MirrorChange::Delete, .. }
            | Self::Declare { declaration: None, .. }
            | Self::DeclareFunction { declaration: None, .. }
            | Self::Rebuild { change: RebuildChange::Finish { .. }, .. }
            | Self::ChangeRegistry(RegistryChange::Delete { .. }) => true,
            Self::ChangeAccess(changes) => {
                changes.iter().any(|change| matches!(change, AccessChange::Revoke(..) | AccessChange::DeleteSubject(_)))
            }
            Self::Spread(command) => command.can_delete_definition(),
            _ => false,
        }
    }
}
