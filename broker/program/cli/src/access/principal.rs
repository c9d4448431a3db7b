//! `levada principal`: lists principals, sets their groups, disables and deletes them.

use clap::{ArgGroup, Subcommand};
use levada_api::{AlterPrincipal, Principal};
use levada_client::Client;
use serde_json::json;

use super::subject;
use crate::confirmation::{Confirmation, Question};
use crate::dependents::sentences;
use crate::output::{Printer, table};

#[derive(Debug, Subcommand)]
pub(crate) enum PrincipalCommand {
    /// List all principals.
    List,
    /// Create or change a principal.
    #[command(group = ArgGroup::new("change").required(true).multiple(true))]
    Set {
        /// Name of the principal, which can also be `jwt:SUB` or `cert:NAME`.
        name: String,
        /// The complete list of the principal's groups, separated by commas. `--groups=` removes the principal from all
        /// groups.
        #[arg(long, group = "change", value_name = "GROUP", value_delimiter = ',')]
        groups: Option<Vec<String>>,
        /// Reject the principal's credentials, close its connections, and stop its processors.
        #[arg(long, group = "change", conflicts_with = "enable")]
        disable: bool,
        /// Accept the principal's credentials again.
        #[arg(long, group = "change")]
        enable: bool,
    },
    /// Delete a principal with its tokens, grants and quotas.
    Delete {
        /// Name of the principal. `group:NAME` deletes the grants and quotas of a group.
        name: String,
        #[command(flatten)]
        confirmation: Confirmation,
    },
}

pub(super) async fn run(command: PrincipalCommand, client: &Client, printer: &mut Printer) -> anyhow::Result<()> {
    match command {
        PrincipalCommand::List => {
            let principals = client.principals().await?;
            printer.list(&principals, text(&principals))?;
        }
        PrincipalCommand::Set { name, groups, disable, enable } => {
            if groups.is_none() && !name.contains(':') {
                // With a typing error it would create a principal, and the meant one would stay as it is.
                client.principal(subject(&name)?).await?;
            }
            let groups = groups.map(|groups| groups.into_iter().filter(|group| !group.is_empty()).collect());
            let change = AlterPrincipal { groups, disabled: (disable || enable).then_some(disable) };
            let principal = client.alter_principal(subject(&name)?, &change).await?;
            printer.result(&principal, text(std::slice::from_ref(&principal)))?;
        }
        PrincipalCommand::Delete { name, confirmation } => {
            confirmation.ask(deletion_question(client, subject(&name)?)).await?;
            client.delete_principal(subject(&name)?).await?;
            printer
                .result(&json!({ "deleted": name }), format!("deleted {name} with its tokens, grants and quotas"))?;
        }
    }
    Ok(())
}

async fn deletion_question(client: &Client, name: &str) -> anyhow::Result<Option<Question>> {
    // A group has no tokens.
    let tokens = if name.starts_with("group:") { Ok(Vec::new()) } else { client.tokens(Some(name)).await };
    let mut details = sentences("tokens", tokens, |token| Some(format!("{name} has the token {}", token.id)));
    details.extend(sentences("processors", client.processors().await, |processor| {
        (processor.owner == name).then(|| format!("processor {} runs as {name}", processor.name))
    }));
    details.extend(sentences("inlets", client.inlets().await, |inlet| {
        (inlet.owner == name).then(|| format!("inlet {} writes as {name}", inlet.name))
    }));
    details.extend(sentences("mirrors", client.mirrors().await, |mirror| {
        (mirror.owner == name).then(|| format!("mirror {} writes as {name}", mirror.name))
    }));
    Ok(Some(Question::new(format!("Delete {name} with its tokens, grants and quotas?"), details)))
}

fn text(principals: &[Principal]) -> String {
    let rows = principals.iter().map(|Principal { name, groups, disabled, passwords }| {
        let mut state = if *disabled { "disabled" } else { "enabled" }.to_owned();
        if !passwords.is_empty() {
            state += &format!(", password for {}", passwords.join(" and "));
        }
        [name.clone(), state, groups.join(", ")]
    });
    if principals.is_empty() { "no principals".to_owned() } else { table(["PRINCIPAL", "STATE", "GROUPS"], rows) }
}
