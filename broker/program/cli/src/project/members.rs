//! The entries of `project.toml` as members of a project with a name. The broker stores them, and adds the definitions
//! of SQL.

use levada_api::SqlPlan;
use levada_api::strict::pointer_token;
use levada_model::{DefinitionKind, ProjectMember};

use super::grants;
use super::manifest::Manifest;
use super::plan::{Context, Plan};

/// The sections with names: the word for an entry in the plan, and its kind.
const SECTIONS: [(&str, &str, DefinitionKind); 8] = [
    ("topics", "topic", DefinitionKind::Topic),
    ("schemas", "schema", DefinitionKind::Schema),
    ("modules", "module", DefinitionKind::Module),
    ("processors", "processor", DefinitionKind::Processor),
    ("queues", "queue", DefinitionKind::Queue),
    ("webhooks", "webhook", DefinitionKind::Webhook),
    ("inlets", "inlet", DefinitionKind::Inlet),
    ("mirrors", "mirror", DefinitionKind::Mirror),
];

/// Returns the members of the project, or nothing if the project has no name.
pub(super) fn read(manifest: &Manifest) -> anyhow::Result<Vec<ProjectMember>> {
    if manifest.name().is_none() {
        return Ok(Vec::new());
    }
    let mut members = grants::members(manifest)?;
    let sections = SECTIONS.iter().map(|(section, _, kind)| (*section, *kind));
    for (section, kind) in sections.chain([("topics", DefinitionKind::TopicSettings)]) {
        members.extend(manifest.entries(section).iter().map(|entry| ProjectMember::new(kind, entry.name)));
    }
    Ok(members)
}

/// The member that an entry of this section is.
pub(super) fn member_in(section: &str, name: &str) -> ProjectMember {
    let (_, _, kind) = SECTIONS.iter().find(|(known, _, _)| *known == section).expect("a section with names");
    ProjectMember::new(*kind, name)
}

/// Checks that no entry changes the definition of another project.
pub(super) fn check_owners(context: &Context<'_>, sql: &SqlPlan, plan: &mut Plan<'_>) -> anyhow::Result<()> {
    for change in &mut plan.changes {
        let Some((section, _, kind)) = SECTIONS.iter().find(|(_, word, _)| *word == change.kind) else { continue };
        if context.manifest.has(section, &change.name) {
            let pointer = format!("/{section}/{}", pointer_token(&change.name));
            let checked = context.options.check_owner(&sql.projects, &ProjectMember::new(*kind, &change.name), change);
            checked.map_err(|detail| context.manifest.error(&pointer, detail))?;
        }
    }
    Ok(())
}
