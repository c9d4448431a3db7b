//! The grants of a project: `[[grants]]` and `[[presets]]`. `--prune` revokes only from the subjects that the file
//! names, so that a project cannot take away the permissions of its own team.

use levada_access::{Preset, Subject};
use levada_api::{
    ChangeAction, ChangeGrants, ErrorCode, Fate, Grant, PatternWord, PlannedChange, PresetGrant, PresetWord, SqlPlan,
};
use levada_client::Client;
use levada_model::{DefinitionKind, ProjectMember};
use serde_json::{from_value, json};

use super::manifest::{Entry, Manifest};
use super::new_folder::NewFolder;
use super::plan::{Context, Plan};
use crate::output::{note, plain};

pub(super) async fn plan<'a>(context: &Context<'a>, sql: &SqlPlan, plan: &mut Plan<'a>) -> anyhow::Result<()> {
    let client = context.logged_in;
    let wanted = read(context.manifest)?;
    let mut members = context.options.project.iter().filter_map(|name| sql.projects.get(name)).flatten();
    let stored = match wanted.first() {
        Some((_, first)) => first.send(client.grants(None)).await?,
        None if members.any(|member| member.kind == DefinitionKind::Grant) => client.grants(None).await?,
        None => return Ok(()),
    };
    let mut is_open = !client.login_info().await?.required;
    let may_manage = client.whoami().await?.may_manage;
    for (grant, entry) in wanted.clone() {
        check(&grant, &entry)?;
        let missing = without(&grant, stored.iter());
        if missing.is_some() && !may_manage {
            return Err(entry.error("", "a new grant needs the token of an operator or an admin"));
        }
        let action = if missing.is_some() { ChangeAction::Create } else { ChangeAction::Keep };
        let mut change = PlannedChange::new(action, "grant", &describe(missing.as_ref().unwrap_or(&grant)));
        if missing.is_some() && std::mem::take(&mut is_open) {
            change.notes.push(
                "warning: the first principal can enable authentication, and every client then needs a token"
                    .to_owned(),
            );
        }
        plan.add(change, async move { entry.at("", client.add_grants(&request(grant)).await.map(drop)) });
    }
    let wanted = wanted.iter().map(|(grant, _)| grant);
    for grant in &stored {
        let has_prefix = context.options.prunes(&grant.name) && wanted.clone().any(|named| named.to == grant.to);
        let Some(surplus) = without(grant, wanted.clone()) else { continue };
        let mut revoked = Grant { operations: Vec::new(), ..surplus.clone() };
        for (part, member) in parts_of(&surplus)? {
            match context.options.fate_with(&sql.projects, &member, has_prefix) {
                Fate::Stays => {}
                Fate::Unresolved => plan.changes.push(PlannedChange::removed("grant", &member.name)),
                Fate::Deleted => revoked.operations.extend(part.operations),
            }
        }
        if !revoked.operations.is_empty() {
            plan.add_surplus(Fate::Deleted, "grant", &describe(&revoked), async move {
                client.revoke_grants(&request(revoked)).await.map(drop)
            });
        }
    }
    Ok(())
}

pub(super) fn members(manifest: &Manifest) -> anyhow::Result<Vec<ProjectMember>> {
    let mut members = Vec::new();
    for (grant, _) in read(manifest)? {
        members.extend(parts_of(&grant)?.into_iter().map(|(_, member)| member));
    }
    Ok(members)
}

pub(super) async fn export(client: &Client, folder: &mut NewFolder) -> anyhow::Result<()> {
    let grants = match client.grants(None).await {
        Err(error) if error.has_code(ErrorCode::Denied) => {
            note("the export has no grants, because you may not list them");
            return Ok(());
        }
        grants => grants?,
    };
    for grant in grants {
        let taken = parts_of(&grant)?.into_iter().filter(|(_, member)| folder.takes_member(member, &grant.name));
        let operations: Vec<_> = taken.flat_map(|(part, _)| part.operations).collect();
        if !operations.is_empty() {
            folder.add_entry("grants", None, &json!(Grant { operations, ..grant }));
        }
    }
    Ok(())
}

fn read(manifest: &Manifest) -> anyhow::Result<Vec<(Grant, Entry<'_>)>> {
    let mut grants = Vec::new();
    for entry in manifest.entries("grants") {
        grants.push((entry.parse::<Grant>()?, entry));
    }
    for entry in manifest.entries("presets") {
        grants.extend(grants_of_preset(&entry)?.into_iter().map(|grant| (grant, entry.clone())));
    }
    Ok(grants)
}

/// A grant for each of its operations, which is what a project has as a member.
fn parts_of(grant: &Grant) -> anyhow::Result<Vec<(Grant, ProjectMember)>> {
    let mut parts = Vec::new();
    for operation in &grant.operations {
        let part = Grant { operations: vec![*operation], ..grant.clone() };
        parts.extend(to_stored(&part)?.project_members(&grant.to).map(|member| (part.clone(), member)));
    }
    Ok(parts)
}

fn to_stored(Grant { resource, pattern, name, operations, .. }: &Grant) -> serde_json::Result<levada_access::Grant> {
    from_value(json!({ "resource": resource, "pattern": pattern, "name": name, "operations": operations }))
}

fn grants_of_preset(entry: &Entry<'_>) -> anyhow::Result<Vec<Grant>> {
    let PresetGrant { to, preset, name, prefix } = entry.parse()?;
    let preset = match preset {
        PresetWord::Produce => Preset::Produce,
        PresetWord::Consume => Preset::Consume,
        PresetWord::Develop => Preset::Develop,
        PresetWord::Monitor => Preset::Monitor,
        PresetWord::Admin => Preset::Admin,
    };
    let grants = preset.grants_for(name.as_deref(), prefix.as_deref());
    let grants = grants.map_err(|error| entry.error(&error.pointer(), error))?.into_iter().map(|grant| {
        let mut members = json!(grant);
        members["to"] = json!(to);
        from_value(members)
    });
    Ok(grants.collect::<Result<_, _>>()?)
}

fn check(grant: &Grant, entry: &Entry<'_>) -> anyhow::Result<()> {
    entry.at("/to", Subject::new(&grant.to))?;
    to_stored(grant)?.fault().map_or(Ok(()), |rule| Err(entry.error("", rule)))
}

/// The grant with those of its operations that the others lack; none if they have all.
fn without<'a>(grant: &Grant, others: impl Iterator<Item = &'a Grant>) -> Option<Grant> {
    let mut rest = grant.clone();
    for other in others {
        if (&other.to, other.resource, other.pattern, &other.name)
            == (&grant.to, grant.resource, grant.pattern, &grant.name)
        {
            rest.operations.retain(|operation| !other.operations.contains(operation));
        }
    }
    (!rest.operations.is_empty()).then_some(rest)
}

fn request(grant: Grant) -> ChangeGrants {
    ChangeGrants { grants: vec![grant], presets: Vec::new() }
}

fn describe(Grant { to, resource, pattern, name, operations }: &Grant) -> String {
    let operations: Vec<_> = operations.iter().map(|operation| plain(&json!(operation))).collect();
    let star = if *pattern == PatternWord::Prefix { "*" } else { "" };
    format!("{} on {} {name}{star} to {to}", operations.join(","), plain(&json!(resource)))
}
