//! Keeps the members of a project with a name equal to its files. Not here: what happens to a definition that has left
//! them (`pruning`, and the command line).
//!
//! A member is visible to those who may describe its definition. It joins and leaves only for those who may change
//! that.

use std::collections::BTreeSet;

use levada_api::{ChangeAction, Fate, PlannedChange, Projects, SqlPlan};
use levada_engine::QueueError;
use levada_metadata::Command;
use levada_model::limits::PROJECTS_PER_DEFINITION_MAX;
use levada_model::{
    CollectTree, DefinitionKind, GroupName, InletName, ModuleName, Operation, ProcessorName, ProjectMember,
    ProjectName, Resource, Subject, TopicName,
};
use levada_processors::StatementChange;
use levada_sql::plan::{ObjectKind, Plan};
use levada_sql::{Span, SqlError};
use levada_threads::boxed;

use super::comparison::Comparison;
use super::report::change_of;
use super::step::Step;
use crate::error::{ApplyError, QueryCause};
use crate::statements::Attempt;
use crate::statements::texts::kind_word;

/// A project as its request has it.
pub(super) struct Project {
    name: ProjectName,
    wanted: BTreeSet<ProjectMember>,
    /// The members that have left the files, and whose definitions stay.
    released: Vec<ProjectMember>,
}

impl Comparison<'_> {
    /// Checks the steps against the other projects, and adds the project's own change to the plan. None without a name.
    #[boxed]
    pub(super) async fn project(&self, steps: &[Step], plan: &mut SqlPlan) -> Result<Option<Project>, ApplyError> {
        let Self { real, request, projects, .. } = self;
        let Some(name) = &request.project else { return Ok(None) };
        let name = ProjectName::new(name)
            .map_err(|error| QueryCause::Field { field: "project", reason: error.to_string() })?;
        let mut wanted: BTreeSet<_> = request.members.iter().cloned().collect_tree();
        for step in steps.iter().filter(|step| step.definition.file.is_some()) {
            let definition = &step.definition;
            let member = member_of(definition.outline.kind, definition.name());
            let change = change_of(plan, &kind_word(definition.outline.kind), definition.name());
            let checked = request.check_owner(projects, &member, change);
            checked.map_err(|detail| definition.failure(SqlError::name_conflict(Span::default(), detail).into()))?;
            wanted.insert(member);
            wanted.extend(own_topic(step).map(|topic| ProjectMember::new(DefinitionKind::Topic, topic)));
        }
        let left = projects.get(name.as_str()).into_iter().flatten().filter(|member| !wanted.contains(*member));
        let released = left.filter(|member| {
            let stays =
                member.kind == DefinitionKind::TopicSettings || request.fate_of(projects, member) == Fate::Stays;
            stays && real.may_change(member)
        });
        let project = Project { released: released.cloned().collect(), name, wanted };
        let joined = real.joining(&project).await?;
        let counts = [("gains", joined.len()), ("releases", project.released.len())];
        let notes: Vec<_> = counts
            .iter()
            .filter(|(_, count)| *count > 0)
            .map(|(verb, count)| format!("it {verb} {count} of the stored definitions"))
            .collect();
        if !notes.is_empty() {
            let exists = real.image.projects.contains_key(&project.name);
            let action = if exists { ChangeAction::Replace } else { ChangeAction::Create };
            plan.changes.push(PlannedChange { notes, ..PlannedChange::new(action, "project", project.name.as_str()) });
        }
        Ok(Some(project))
    }
}

impl Attempt<'_> {
    pub(super) fn visible_projects(&self) -> Projects {
        let projects = self.image.projects.iter().map(|(name, members)| {
            let visible = members.iter().filter(|member| self.allows(Operation::Describe, member));
            (name.to_string(), visible.cloned().collect_tree::<BTreeSet<_>>())
        });
        projects.filter(|(_, members)| !members.is_empty()).collect_tree()
    }

    /// Stores the members that exist now. Those that a rebuild creates join with the next request.
    #[boxed]
    pub(super) async fn store_members(&self, project: &Project) -> Result<(), QueryCause> {
        loop {
            let now = Attempt::at_present(self.service, self.who).await?;
            let joined = now.joining(project).await?;
            if joined.is_empty() && project.released.is_empty() {
                return Ok(());
            }
            let command =
                Command::ChangeProject { name: project.name.clone(), joined, released: project.released.clone() };
            let change = StatementChange { declaration: Some(command), ..StatementChange::default() };
            if self.service.processors.apply_statement(self.who, now.image, change).await? {
                return Ok(());
            }
        }
    }

    /// The definitions of the files that exist, and are no members yet.
    async fn joining(&self, project: &Project) -> Result<Vec<ProjectMember>, QueryCause> {
        let own = self.image.projects.get(&project.name);
        let mut joining = Vec::new();
        for member in &project.wanted {
            if own.is_some_and(|own| own.contains(member))
                || !self.image.has_definition(member)
                || !self.may_change(member)
                || self.is_missing_queue(member).await?
            {
                continue;
            }
            if self.image.projects_of(member).count() >= PROJECTS_PER_DEFINITION_MAX {
                return Err(QueryCause::too_large(format!(
                    "{} belongs to {PROJECTS_PER_DEFINITION_MAX} projects already: remove it from the files of one",
                    member.name
                )));
            }
            joining.push(member.clone());
        }
        Ok(joining)
    }

    async fn is_missing_queue(&self, member: &ProjectMember) -> Result<bool, QueryCause> {
        if member.kind != DefinitionKind::Queue {
            return Ok(false);
        }
        let Ok(queue) = GroupName::new(&member.name) else { return Ok(true) };
        match self.service.engine.queues().describe(self.who, &queue).await {
            Ok(_) => Ok(false),
            Err(QueueError::NotFound(_) | QueueError::ConsumerGroup(_)) => Ok(true),
            Err(error) => Err(QueryCause::Busy(error.to_string())),
        }
    }

    fn may_change(&self, member: &ProjectMember) -> bool {
        self.allows(Operation::Alter, member) || self.allows(Operation::Create, member)
    }

    fn allows(&self, operation: Operation, member: &ProjectMember) -> bool {
        let name = &member.name;
        match member.kind {
            DefinitionKind::Declaration
            | DefinitionKind::Topic
            | DefinitionKind::TopicSettings
            | DefinitionKind::Mirror => {
                TopicName::new(name).is_ok_and(|name| self.has_access(operation, Resource::Topic(&name)))
            }
            DefinitionKind::Function | DefinitionKind::Module => {
                ModuleName::new(name).is_ok_and(|name| self.has_access(operation, Resource::Module(&name)))
            }
            DefinitionKind::Processor => {
                ProcessorName::new(name).is_ok_and(|name| self.has_access(operation, Resource::Processor(&name)))
            }
            DefinitionKind::Schema => {
                Subject::new(name).is_ok_and(|name| self.has_access(operation, Resource::Topic(&name.topic())))
            }
            DefinitionKind::Queue | DefinitionKind::Webhook => {
                GroupName::new(name).is_ok_and(|name| self.has_access(operation, Resource::Group(&name)))
            }
            DefinitionKind::Inlet => {
                let inlet = InletName::new(name).ok().and_then(|name| self.image.inlets.get(&name));
                inlet.is_some_and(|inlet| self.has_access(operation, Resource::Topic(&inlet.topic)))
            }
            DefinitionKind::Grant => self.has_access(Operation::Alter, Resource::Cluster),
        }
    }
}

/// `kind` is none for an `INSERT`.
pub(super) fn member_of(kind: Option<ObjectKind>, name: &str) -> ProjectMember {
    let kind = match kind {
        Some(ObjectKind::Stream | ObjectKind::Table | ObjectKind::View | ObjectKind::MaterializedView) => {
            DefinitionKind::Declaration
        }
        Some(ObjectKind::Function) => DefinitionKind::Function,
        None => DefinitionKind::Processor,
    };
    ProjectMember::new(kind, name)
}

/// The topic of a stream or table, unless the statement only declares the topic of somebody else.
fn own_topic(step: &Step) -> Option<&str> {
    match &step.draft.plan {
        Some(Plan::Create(plan)) if !plan.topic.is_expected => Some(plan.declaration.topic.as_str()),
        _ => None,
    }
}
