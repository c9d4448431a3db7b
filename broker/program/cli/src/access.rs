//! The commands about who may do what, and the two that concern the user's own login: `whoami` and `login-link`. Not
//! here: the credential with which a command logs in (`connection.rs`).

mod audit;
mod grant;
mod principal;
mod quota;
mod token;

use std::process::ExitCode;

use clap::Subcommand;
use jiff::{Span, SpanRelativeTo};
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
    /// Create, list, rotate and revoke the tokens with which clients log in.
    #[command(subcommand)]
    Token(token::TokenCommand),
    /// Give a permission to a principal, or list the grants.
    Grant(grant::GrantCommand),
    /// Take a permission back. It takes the same arguments as `grant`.
    Revoke(grant::GrantArgs),
    /// List, change and delete principals, the names under which clients log in.
    #[command(subcommand)]
    Principal(principal::PrincipalCommand),
    /// Limit the traffic of principals and the size of topics.
    #[command(subcommand)]
    Quota(quota::QuotaCommand),
    /// Show as which principal commands log in, and what it may do.
    Whoami,
    /// Print a link that logs a browser in to the dashboard, once.
    LoginLink,
    /// Create a ticket, with which a web page reads topics, runs queries or writes values for a short time.
    Ticket(token::TicketCommand),
    /// Show who has changed what, and who was rejected.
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
    match client.login_info().await.map(|info| (needed_login, info.required)) {
        Ok((false, true)) => note(
            "this has turned the login on: every client needs a token, and `levada login-link` opens the dashboard",
        ),
        Ok((true, false)) => note("warning: nothing is stored about any principal, so clients need no login any more"),
        _ => {}
    }
    Ok(())
}

fn whoami(own: &Whoami, printer: &mut Printer) -> std::io::Result<()> {
    let mut text = own.principal.clone();
    let principal = Principal::named(&own.principal);
    if principal.is_anonymous() {
        text += "\nthis broker needs no login: every client may do everything, except manage principals";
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

/// Parses a duration such as `90d` or `1h30m` as milliseconds.
pub(crate) fn duration_ms(text: &str) -> Result<u64, String> {
    let duration = text.parse::<Span>().and_then(|span| span.to_duration(SpanRelativeTo::days_are_24_hours()));
    let ms = duration.ok().and_then(|duration| u64::try_from(duration.as_millis()).ok());
    ms.ok_or_else(|| "expected a number with the unit s, m, h, d or w, such as 90d".to_owned())
}
