//! `levada inlet`: sets, lists, shows and deletes inlets. No error repeats a secret.

use std::process::ExitCode;

use clap::{Args, Subcommand};
use levada_api::{ErrorCode, Inlet, InletDecoder, InletDelivery, InletHealth, InletList, PutInlet};
use levada_client::Client;
use serde_json::json;

use crate::confirmation::{Confirmation, Question};
use crate::connection::secret_argument;
use crate::dependents;
use crate::failure::Usage;
use crate::input::json_argument;
use crate::output::{Printer, note, plain, table, time_text};
use crate::units::milliseconds;

#[derive(Debug, Subcommand)]
pub(crate) enum InletCommand {
    /// Create or change an inlet (ingest endpoint), and print its URL.
    Set(Box<Set>),
    /// List the inlets with their health.
    List,
    /// Show an inlet with its latest deliveries and their errors.
    Show {
        /// Name of the inlet.
        name: String,
    },
    /// Delete an inlet and its secret. The inlet's topic is kept.
    Delete {
        /// Name of the inlet.
        name: String,
        #[command(flatten)]
        confirmation: Confirmation,
    },
}

#[derive(Debug, Args)]
#[command(after_help = "Examples:
  levada inlet set stripe --topic payments --preset stripe --secret env:STRIPE_SECRET
  levada inlet set alerts --topic alerts --option values_pointer=/alerts

An existing inlet keeps each setting that you omit, unless you pass --document.")]
pub(crate) struct Set {
    /// Name of the inlet, which becomes part of its URL.
    name: String,
    /// The topic that receives the records.
    #[arg(long, short)]
    topic: Option<String>,
    /// The preset for the sender: github, segment, shopify, slack, standard-webhooks, stripe, svix or twilio.
    #[arg(long)]
    preset: Option<String>,
    /// The sender's secret, preferably as `@FILE` or `env:VARIABLE`. Without a secret, the sender needs a token.
    #[arg(long)]
    secret: Option<String>,
    /// How long the previous secret remains valid, in milliseconds or with a unit such as `1h`. 0 invalidates it
    /// immediately. [default: a day]
    #[arg(long, value_name = "MS", value_parser = milliseconds)]
    old_secret_ms: Option<u64>,
    /// Where to find the id of a delivery, such as `header:x-id` or `body:/id`.
    #[arg(long, value_name = "PLACE")]
    id: Option<String>,
    /// A query parameter of /values, such as `key_pointer=/id`. Can be repeated.
    #[arg(long, value_name = "NAME=VALUE")]
    option: Vec<String>,
    /// A transform module that turns each request into records.
    #[arg(long, value_name = "MODULE")]
    decoder: Option<String>,
    /// The inlet's complete definition, as JSON or `@FILE`. The other flags override its fields.
    #[arg(long, value_name = "JSON")]
    document: Option<String>,
}

pub(crate) async fn run(command: InletCommand, client: &Client, mut printer: Printer) -> anyhow::Result<ExitCode> {
    match command {
        InletCommand::Set(set) => {
            let before = match client.inlet(&set.name).await {
                Err(error) if error.has_code(ErrorCode::InletNotFound) => PutInlet::default(),
                found => found?.document,
            };
            let inlet = client.put_inlet(&set.name, &set.request(before)?).await?;
            printer.result(&inlet, describe(&inlet))?;
        }
        InletCommand::List => {
            let InletList { inlets, missing_nodes } = client.inlet_list().await?;
            let columns = ["INLET", "TOPIC", "AUTHENTICATION", "ADDRESS", "HEALTH", "LAST SUCCESS"];
            printer.list(&inlets, table(columns, inlets.iter().map(inlet_row)))?;
            note_missing(&missing_nodes);
        }
        InletCommand::Show { name } => show(&name, client, &mut printer).await?,
        InletCommand::Delete { name, confirmation } => {
            confirmation.required()?.ask(deletion_question(client, &name)).await?;
            client.delete_inlet(&name).await?;
            printer.result(&json!({ "deleted": name }), format!("deleted inlet {name}"))?;
        }
    }
    Ok(ExitCode::SUCCESS)
}

async fn deletion_question(client: &Client, name: &str) -> anyhow::Result<Option<Question>> {
    let inlet = client.inlet(name).await?;
    let mut details = vec![format!("senders post to {}", inlet.url)];
    details.extend(dependents::of_topic(client, &inlet.document.topic).await);
    Ok(Some(Question::new(
        format!("Delete inlet {name} with its secret, and forget which events it has received?"),
        details,
    )))
}

impl Set {
    fn request(&self, before: PutInlet) -> Result<PutInlet, Usage> {
        // An error of clap would repeat the text, which may have the secret.
        let given = self.document.as_deref().map(json_argument::<PutInlet>).transpose();
        let mut document =
            given.map_err(|error| Usage(format!("invalid value for --document: {error}")))?.unwrap_or(before);
        document.topic = self.topic.clone().unwrap_or(document.topic);
        if document.topic.is_empty() {
            return Err(Usage("a new inlet needs --topic".to_owned()));
        }
        document.preset = self.preset.clone().or(document.preset);
        document.old_secret_ms = self.old_secret_ms.or(document.old_secret_ms);
        document.id = self.id.clone().or(document.id);
        if let Some(secret) = &self.secret {
            document.secret = Some(secret_argument("--secret", secret)?);
        }
        if let Some(module) = self.decoder.clone() {
            document.decoder = Some(InletDecoder { module, config: document.decoder.and_then(|old| old.config) });
        }
        for option in &self.option {
            let Some((name, value)) = option.split_once('=') else {
                return Err(Usage(format!("invalid value {option:?} for --option: expected NAME=VALUE")));
            };
            document.options.insert(name.to_owned(), value.to_owned());
        }
        Ok(document)
    }
}

async fn show(name: &str, client: &Client, printer: &mut Printer) -> anyhow::Result<()> {
    let inlet = client.inlet(name).await?;
    let last = match client.inlet_deliveries(name).await {
        Err(error) if error.has_code(ErrorCode::Denied) => None,
        found => Some(found?),
    };
    let deliveries = match &last {
        None => "to see the deliveries, you need read on the topic".to_owned(),
        Some(last) if last.deliveries.is_empty() => "no deliveries since the start of the broker".to_owned(),
        Some(last) => table(
            ["TIME", "STATUS", "TYPE", "ID", "STORED", "REPEATED", "DEAD LETTERS", "REASON"],
            last.deliveries.iter().map(delivery_row),
        ),
    };
    printer.result(&json!({ "inlet": inlet, "last": last }), format!("{}\n\n{deliveries}", describe(&inlet)))?;
    for warning in last.iter().flat_map(|last| &last.warnings) {
        note(format!("warning: {warning}"));
    }
    note_missing(last.as_ref().map_or(&[], |last| &last.missing_nodes));
    Ok(())
}

fn note_missing(nodes: &[u32]) {
    for node in nodes {
        note(format!("node {node} does not answer, so its deliveries are missing"));
    }
}

fn inlet_row(inlet: &Inlet) -> [String; 6] {
    let last_success = inlet.health.and_then(|health| health.last_success_at).map_or("-".to_owned(), time_text);
    [inlet.name.clone(), inlet.document.topic.clone(), login(inlet), inlet.url.clone(), health(inlet), last_success]
}

fn health(inlet: &Inlet) -> String {
    match inlet.health {
        _ if inlet.needs_secret => "needs its secret".to_owned(),
        _ if inlet.waiting.is_some() => "waits for its owner".to_owned(),
        None => "no deliveries".to_owned(),
        Some(InletHealth { status: 200, counts, .. }) if counts.dead_letters == 0 => "ok".to_owned(),
        Some(InletHealth { status: 200, .. }) => "dead letters".to_owned(),
        Some(InletHealth { status, .. }) => format!("failed with {status}"),
    }
}

fn describe(inlet: &Inlet) -> String {
    let document = json!(inlet.document);
    let fields = document.as_object().into_iter().flatten().map(|(field, value)| (field.as_str(), plain(value)));
    let rows = [("address", inlet.url.clone()), ("owner", inlet.owner.clone()), ("authentication", login(inlet))];
    let waiting = inlet.waiting.clone().map(|reason| ("waiting", reason));
    table(
        ["FIELD", "VALUE"],
        rows.into_iter().chain(waiting).chain(fields).map(|(field, value)| [field.to_owned(), value]),
    )
}

fn login(inlet: &Inlet) -> String {
    match inlet.old_secret_until {
        Some(until) => format!("secret; also the old one until {}", time_text(until)),
        None if inlet.has_secret => "secret".to_owned(),
        None if inlet.needs_secret => "needs its secret again".to_owned(),
        None => "token".to_owned(),
    }
}

fn delivery_row(delivery: &InletDelivery) -> [String; 8] {
    let texts = [&delivery.event_type, &delivery.id, &delivery.reason];
    let [event_type, id, reason] = texts.map(|text| text.as_deref().unwrap_or("-").to_owned());
    let counts = delivery.counts;
    let [stored, repeated, dead_letters] = [counts.stored, counts.repeated, counts.dead_letters].map(|n| n.to_string());
    [time_text(delivery.at), delivery.status.to_string(), event_type, id, stored, repeated, dead_letters, reason]
}
