//! The commands about who may do what, and the two that concern the user's own login: `whoami` and `login-link`. Not
//! here: the credential with which a command logs in (`connection.rs`).

mod audit;
mod grant;
mod principal;
mod quota;
mod token;

use std::process::ExitCode;

use clap::Subcommand;
use levada_api::Whoami;
use levada_client::Client;
use levada_model::Principal;
use serde_json::json;

pub(crate) use audit::entry_line;

use crate::Connection;
use crate::failure::Usage;
use crate::output::{Format, Printer, note, time_text};
use crate::serve::ready::login_link;

#[derive(Debug, Subcommand)]
pub(crate) enum AccessCommand {
    /// Create, list, rotate and revoke API tokens.
    #[command(subcommand)]
    Token(token::TokenCommand),
    /// Grant permissions to a principal (ACLs), or list the grants.
    Grant(grant::GrantCommand),
    /// Revoke permissions. The arguments are the same as for `grant`.
    Revoke(grant::GrantArgs),
    /// List, change and delete principals (users and service accounts).
    #[command(subcommand)]
    Principal(principal::PrincipalCommand),
    /// Limit the throughput of principals and the size of topics.
    #[command(subcommand)]
    Quota(quota::QuotaCommand),
    /// Show which principal you authenticate as, and its permissions.
    Whoami,
    /// Print a single-use link that signs a browser in to the dashboard.
    LoginLink,
    /// Create a ticket: a scoped, short-lived token for a web page.
    Ticket(token::TicketCommand),
    /// Show the audit log: who changed what, and who was denied.
    Audit(audit::AuditCommand),
}

pub(crate) async fn run(
    command: AccessCommand,
    connection: &Connection,
    mut printer: Printer,
) -> anyhow::Result<ExitCode> {
    match command {
        AccessCommand::Whoami => whoami(&connection.client().await?.whoami().await?, &mut printer)?,
        AccessCommand::Ticket(command) => token::ticket(command, &connection.client().await?, &mut printer).await?,
        AccessCommand::Audit(command) => return audit::run(command, &connection.client().await?, printer).await,
        command => manage(command, &connection.logged_in_client()?, &mut printer).await?,
    }
    Ok(ExitCode::SUCCESS)
}

/// Runs a command that needs a login at every broker, and reports if it has turned the login of the others on or off.
async fn manage(command: AccessCommand, client: &Client, printer: &mut Printer) -> anyhow::Result<()> {
    let needed_login = client.login_info().await?.required;
    match command {
        AccessCommand::Token(command) => token::run(command, client, printer).await?,
        AccessCommand::Grant(command) => grant::run(command, client, printer).await?,
        AccessCommand::Revoke(args) => grant::revoke(&args, client, printer).await?,
        AccessCommand::Principal(command) => principal::run(command, client, printer).await?,
        AccessCommand::Quota(command) => quota::run(command, client, printer).await?,
        AccessCommand::LoginLink => print_login_link(client, printer).await?,
        AccessCommand::Whoami | AccessCommand::Ticket(_) | AccessCommand::Audit(_) => unreachable!("`run` has them"),
    }
    // The command is done, also if this request fails.
    if !needed_login && client.login_info().await.is_ok_and(|info| info.required) {
        note(
            "this has enabled authentication: every client needs a token, and `levada login-link` opens the dashboard",
        );
    }
    Ok(())
}

fn whoami(own: &Whoami, printer: &mut Printer) -> std::io::Result<()> {
    let mut text = own.principal.clone();
    let principal = Principal::named(&own.principal);
    if principal.is_anonymous() {
        text +=
            "\nthis broker does not require authentication: every client may do everything, except manage principals";
    } else if principal.has_all_permissions() {
        text += "\nmay do everything";
    } else {
        text.extend(own.credential_id.iter().map(|id| format!("\ntoken:   {id}")));
        text.extend(own.expires_at.map(|time| format!("\nexpires: {}", time_text(time))));
        if !own.groups.is_empty() {
            text += &format!("\ngroups:  {}", own.groups.join(", "));
        }
        if let Some(time) = own.owner_groups_expire_at {
            text += &format!("\nowner:   the groups of the last login count for your work until {}", time_text(time));
        }
        text.extend(quota::limits_text(&own.quotas).map(|limits| format!("\nquotas:  {limits}")));
        text += &format!("\n\n{}", grant::grant_table(&own.grants));
    }
    printer.result(own, text)
}

async fn print_login_link(client: &Client, printer: &mut Printer) -> anyhow::Result<()> {
    let code = client.create_login_code().await?;
    let link = login_link(code.public_url.as_deref().unwrap_or(client.url()), &code.code.0);
    printer.result(&json!({ "link": link, "code": code.code, "expires_at": code.expires_at }), &link)?;
    explain(printer, "the link works once, within an hour, at every node");
    Ok(())
}

/// Adds a note to a result in text. It goes to standard error, so that a shell can take the result alone.
fn explain(printer: &Printer, text: impl std::fmt::Display) {
    if printer.format() == Format::Text {
        note(text);
    }
}

/// A grant or a quota creates its principal, so a mistyped name is no error.
async fn explain_missing_token(name: &str, client: &Client, printer: &Printer) {
    let is_local = !name.contains(':') && name != "everyone";
    if is_local && client.tokens(Some(name)).await.is_ok_and(|tokens| tokens.is_empty()) {
        let remedy = format!("if the name is mistyped, `levada principal delete {name}` removes it");
        explain(printer, format!("{name} has no token yet: `levada token create {name}` creates one; {remedy}"));
    }
}

/// A name for the path of a request. A token in its place would reach the logs of proxies.
fn subject(name: &str) -> Result<&str, Usage> {
    if name.starts_with("lvd_") {
        Err(Usage("expected the name of a principal, not a token".to_owned()))
    } else {
        Ok(name)
    }
}
