//! The inlets of a project: `[inlets.NAME]`.

use levada_api::{ChangeAction, Inlet, PlannedChange, PutInlet, SqlPlan};
use levada_client::Client;
use levada_model::DefinitionKind;
use serde_json::json;

use super::new_folder::{NewFolder, variable};
use super::plan::{Context, Plan};

pub(super) async fn plan<'a>(context: &Context<'a>, sql: &SqlPlan, plan: &mut Plan<'a>) -> anyhow::Result<()> {
    let client = context.client;
    let inlets = client.inlets().await?;
    for mut entry in context.manifest.entries("inlets") {
        entry.resolve_json("decoder")?;
        entry.resolve_secret("/secret", context.needs_secrets)?;
        let put = entry.parse_with(PutInlet::from_body)?;
        context.check_topic(sql, &entry, "/topic")?;
        context.check_module(&entry, "/decoder/module")?;
        let old = inlets.iter().find(|inlet| inlet.name == entry.name).map(|inlet| json!(inlet.document));
        let mut change = PlannedChange::between("inlet", entry.name, old.as_ref(), &json!(put.without_secret()));
        if change.action == ChangeAction::Keep {
            if put.secret.is_some() && entry.send(client.would_change_inlet(entry.name, &put)).await? {
                change.action = ChangeAction::Replace;
                change.notes.push("changes secret".to_owned());
            }
        } else if context.needs_secrets {
            // This checks the document. The module of its decoder may come with the plan.
            let checked = PutInlet { decoder: None, ..put.clone() };
            entry.send(client.would_change_inlet(entry.name, &checked)).await?;
        }
        plan.add(change, async move { entry.send(client.put_inlet(entry.name, &put)).await.map(drop) });
    }
    for Inlet { name, .. } in inlets {
        let fate = context.fate_of(sql, "inlets", &name);
        plan.add_surplus(fate, "inlet", &name.clone(), async move { client.delete_inlet(&name).await });
    }
    Ok(())
}

pub(super) async fn export(client: &Client, folder: &mut NewFolder) -> anyhow::Result<()> {
    for Inlet { name, document, has_secret, needs_secret, .. } in client.inlets().await? {
        let mut members = json!(document);
        if has_secret || needs_secret {
            members["secret"] = variable(&format!("INLET_{name}_SECRET"));
        }
        if folder.takes(DefinitionKind::Inlet, &name) {
            folder.add_entry("inlets", Some(&name), &members);
        }
    }
    Ok(())
}
