//! `levada principal`: lists principals, sets their groups, disables and deletes them.

use clap::{ArgGroup, Subcommand};
use levada_api::{AlterPrincipal, Principal};
use levada_client::Client;
use serde_json::json;

use super::subject;
use crate::output::{Printer, table};

#[derive(Debug, Subcommand)]
pub(crate) enum PrincipalCommand {
    /// List all principals.
    List,
    /// Change a principal, or create it.
    #[command(group = ArgGroup::new("change").required(true).multiple(true))]
    Set {
        /// Name of the principal, also `jwt:SUB` or `cert:NAME`.
        name: String,
        /// All its groups, separated by commas. `--groups=` removes it from all.
        #[arg(long, group = "change", value_name = "GROUP", value_delimiter = ',')]
        groups: Option<Vec<String>>,
        /// Reject all its logins, end its connections, and stop its processors.
        #[arg(long, group = "change", conflicts_with = "enable")]
        disable: bool,
        /// Accept its logins again.
        #[arg(long, group = "change")]
        enable: bool,
    },
    /// Delete a principal with its tokens, grants and quotas.
    Delete {
        /// Name of the principal. `group:NAME` deletes the grants and quotas of a group.
        name: String,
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
        PrincipalCommand::Delete { name } => {
            client.delete_principal(subject(&name)?).await?;
            printer
                .result(&json!({ "deleted": name }), format!("deleted {name} with its tokens, grants and quotas"))?;
        }
    }
    Ok(())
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
