//! `levada token` and `levada ticket`. As text, standard output gets only the new secret, so that a shell can take it.

use std::collections::BTreeMap;

use clap::{Args, Subcommand};
use levada_api::{CreateTicket, CreateTicketQuery, CreateTicketWrite, CreateToken, CreatedToken, RotateToken, Token};
use levada_client::Client;
use levada_model::{CredentialId, ordered};
use serde_json::json;

use super::{explain, subject};
use crate::confirmation::{Confirmation, Question};
use crate::failure::Usage;
use crate::output::{Printer, note, table, time_text};
use crate::units::duration_ms;

#[derive(Debug, Subcommand)]
pub(crate) enum TokenCommand {
    /// Create a token, and its principal if necessary. Creating the first principal enables authentication.
    #[command(after_help = "Examples:
  TOKEN=$(levada token create sensor)
  levada token create sensor-17 --groups sensors --lifetime never > sensor-17.token")]
    Create {
        /// Name of the principal. It can contain a-z, 0-9, `.`, `_` and `-`.
        name: String,
        /// What the token is for.
        #[arg(long, value_name = "TEXT")]
        description: Option<String>,
        /// How long the token is valid, such as `90d` or `12h`, or `never` for a token that does not expire. [default:
        /// a year]
        #[arg(long, value_name = "DURATION", value_parser = lifetime)]
        lifetime: Option<Lifetime>,
        /// The complete list of the principal's groups, separated by commas. Without this flag, the groups do not
        /// change.
        #[arg(long, value_name = "GROUP", value_delimiter = ',')]
        groups: Vec<String>,
    },
    /// List tokens, without their secrets.
    List {
        /// List only the tokens of this principal.
        name: Option<String>,
    },
    /// Create a token that replaces an existing token.
    Rotate {
        /// Id of the old token, from `levada token list`.
        id: String,
        /// How long the old token remains valid.
        #[arg(long, value_name = "DURATION", value_parser = duration_ms, default_value = "1h")]
        grace: u64,
    },
    /// Revoke a token, and end its connections, sessions and tickets.
    Revoke {
        /// Id of the token, from `levada token list`.
        id: String,
        #[command(flatten)]
        confirmation: Confirmation,
    },
}

/// Milliseconds; none: for ever.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Lifetime(Option<u64>);

#[derive(Debug, Args)]
#[command(after_help = r#"Examples:
  levada ticket earthquakes
  levada ticket --subject customer-7 --query 'orders=SELECT * FROM orders WHERE customer = 7 EMIT CHANGES'
  levada ticket --subject customer-7 --write 'clicks={"key":"customer-7"}'"#)]
pub(crate) struct TicketCommand {
    /// The topics that the ticket may read in full.
    #[arg(required_unless_present_any = ["query", "write"], value_name = "TOPIC")]
    topics: Vec<String>,
    /// The user of the page. Each subject gets a separate share of the limits.
    #[arg(long, value_name = "NAME")]
    subject: Option<String>,
    /// A query that the page may run by name: a SELECT, or a JSON object with `sql`, `params`, `page_params`, `from`
    /// and `idle_ms`. Can be repeated.
    #[arg(long, value_name = "NAME=QUERY", value_parser = ticket_query)]
    query: Vec<(String, CreateTicketQuery)>,
    /// A topic to which the page may write values. After `=`, a JSON object can set the records' `key` and `headers`.
    /// Can be repeated.
    #[arg(long, value_name = "TOPIC[=JSON]", value_parser = ticket_write)]
    write: Vec<(String, CreateTicketWrite)>,
    /// How long the ticket is valid, such as `30s`. The maximum is one day. [default: 10 minutes]
    #[arg(long, value_name = "DURATION", value_parser = duration_ms)]
    lifetime: Option<u64>,
}

pub(super) async fn run(command: TokenCommand, client: &Client, printer: &mut Printer) -> anyhow::Result<()> {
    match command {
        TokenCommand::Create { name, description, lifetime, groups } => {
            let lifetime_ms = lifetime.map(|Lifetime(ms)| ms);
            let new = CreateToken { principal: name, description, lifetime_ms, groups, ..CreateToken::default() };
            let created = client.create_token(&new).await?;
            print_created(&created, printer)?;
            // A principal that creates its own token may not list grants.
            if new.groups.is_empty() && has_no_permissions(&created.principal, client).await.unwrap_or(false) {
                let name = &created.principal;
                explain(
                    printer,
                    format!("{name} has no grant yet; give it one, e.g. `levada grant {name} produce TOPIC`"),
                );
            }
        }
        TokenCommand::List { name } => {
            list(client.tokens(name.as_deref().map(subject).transpose()?).await?, printer)?;
            // A principal that lists its own tokens may not describe principals.
            if let Some(name) = name
                && let Ok(principal) = client.principal(&name).await
                && !principal.passwords.is_empty()
            {
                let mechanisms = principal.passwords.join(" and ");
                explain(
                    printer,
                    format!("{name} can log in with a password for {mechanisms}; kafka-configs removes it"),
                );
            }
        }
        TokenCommand::Rotate { id, grace } => {
            let id = token_id(&id)?;
            let created = client.rotate_token(&id, RotateToken { grace_ms: Some(grace) }).await?;
            print_created(&created, printer)?;
            let end = time_text(created.created_at.saturating_add_unsigned(grace));
            explain(printer, format!("the old token {id} ends at {end} at the latest"));
        }
        TokenCommand::Revoke { id, confirmation } => {
            let id = token_id(&id)?;
            let question = async {
                // A principal that revokes its own token may not be allowed to list all tokens.
                let tokens = client.tokens(None).await.unwrap_or_default();
                let own = tokens.iter().filter(|token| token.id == id);
                let details = own.map(|token| format!("principal {} authenticates with the token", token.principal));
                let text = format!("Revoke token {id}, and end its connections, sessions and tickets?");
                Ok(Some(Question::new(text, details.collect())))
            };
            confirmation.ask(question).await?;
            client.revoke_token(&id).await?;
            printer.result(&json!({ "revoked": id }), format!("revoked token {id}"))?;
        }
    }
    Ok(())
}

pub(super) async fn ticket(command: TicketCommand, client: &Client, printer: &mut Printer) -> anyhow::Result<()> {
    let TicketCommand { topics, subject, query, write, lifetime } = command;
    let queries = by_name("--query", query)?;
    let writes = by_name("--write", write)?;
    let request = CreateTicket { topics, subject, queries, writes, lifetime_ms: lifetime };
    let created = client.create_ticket(&request).await?;
    printer.result(&created, &created.ticket.0)?;
    for warning in &created.warnings {
        note(format!("warning: query {}: {}", warning.query, warning.detail));
    }
    let allowed = [
        ("reads", request.topics),
        ("runs", request.queries.into_keys().collect()),
        ("writes", request.writes.into_keys().collect()),
    ];
    let allowed = allowed
        .iter()
        .filter(|(_, names)| !names.is_empty())
        .map(|(verb, names)| format!("{verb} {}", names.join(", ")));
    let allowed = allowed.collect::<Vec<_>>().join(" and ");
    let end = time_text(created.expires_at);
    explain(printer, format!("with ?ticket= in its URL, a page {allowed} until {end}"));
    Ok(())
}

fn ticket_query(text: &str) -> Result<(String, CreateTicketQuery), String> {
    let (name, query) =
        text.split_once('=').ok_or("expected a name, = and the query, like 'all=SELECT * FROM orders'")?;
    let query = if query.starts_with('{') {
        serde_json::from_str(query).map_err(|error| error.to_string())?
    } else {
        CreateTicketQuery { sql: query.to_owned(), ..CreateTicketQuery::default() }
    };
    Ok((name.to_owned(), query))
}

fn ticket_write(text: &str) -> Result<(String, CreateTicketWrite), String> {
    let (topic, write) = text.split_once('=').unwrap_or((text, "{}"));
    let write = serde_json::from_str(write)
        .map_err(|error| format!(r#"{error}; expected JSON like {{"key":"customer-7"}}"#))?;
    Ok((topic.to_owned(), write))
}

fn by_name<T>(flag: &str, all: Vec<(String, T)>) -> Result<BTreeMap<String, T>, Usage> {
    let mut named = BTreeMap::new();
    for (name, value) in all {
        if named.insert(name.clone(), value).is_some() {
            return Err(Usage(format!("{flag} names {name} twice; remove one")));
        }
    }
    Ok(named)
}

fn print_created(created: &CreatedToken, printer: &mut Printer) -> std::io::Result<()> {
    printer.result(created, &created.token.0)?;
    let CreatedToken { id, principal, expires_at, .. } = created;
    let end = expires_at.map_or_else(|| "until it is revoked".to_owned(), |time| format!("until {}", time_text(time)));
    explain(printer, format!("created token {id} for {principal}, valid {end}; it is shown only this once"));
    Ok(())
}

async fn has_no_permissions(name: &str, client: &Client) -> anyhow::Result<bool> {
    Ok(client.principal(name).await?.groups.is_empty() && client.grants(Some(name)).await?.is_empty())
}

fn list(mut tokens: Vec<Token>, printer: &mut Printer) -> std::io::Result<()> {
    if tokens.is_empty() {
        return printer.list(&tokens, "no tokens");
    }
    ordered::sort_by(&mut tokens, |one, other| {
        (&one.principal, one.created_at).cmp(&(&other.principal, other.created_at))
    });
    let rows = tokens.iter().map(|token| {
        let expires = token.expires_at.map_or_else(|| "never".to_owned(), time_text);
        [token.id.clone(), token.principal.clone(), time_text(token.created_at), expires, token.description.clone()]
    });
    printer.list(&tokens, table(["ID", "PRINCIPAL", "CREATED", "EXPIRES", "DESCRIPTION"], rows))
}

/// An id, or the id in a whole token, which must not reach the path of a request.
fn token_id(text: &str) -> Result<String, Usage> {
    let id = text.strip_prefix("lvd_").and_then(|rest| rest.split('_').next()).unwrap_or(text).parse::<CredentialId>();
    id.map(String::from).map_err(|error| Usage(format!("{error}; `levada token list` shows the ids")))
}

fn lifetime(text: &str) -> Result<Lifetime, String> {
    if text == "never" { Ok(Lifetime(None)) } else { duration_ms(text).map(|ms| Lifetime(Some(ms))) }
}
