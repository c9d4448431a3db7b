//! `levada audit`: the entries of the audit topic, one in a line.

use std::process::ExitCode;

use clap::Args;
use levada_api::ErrorCode;
use levada_client::Client;
use serde::Deserialize;
use tokio::time::interval;

use crate::consume::{self, GroupArgs, ReadOptions, RecordStyle};
use crate::input::position;
use crate::module::POLL_INTERVAL;
use crate::output::{Printer, time_text};

const TOPIC: &str = "__audit";

#[derive(Debug, Args)]
pub(crate) struct AuditCommand {
    /// Where to start: `earliest`, `latest`, a date, `time:-2h` (two hours ago), `tail:N` (the last N entries) or a
    /// cursor.
    #[arg(long, default_value = "tail:100", value_parser = position)]
    from: String,
    /// Keep printing new entries until you press Ctrl-C.
    #[arg(long, short)]
    follow: bool,
    /// Stop after this many entries.
    #[arg(long, short = 'n', value_name = "ENTRIES")]
    max: Option<u64>,
}

/// What a line shows of an entry. A later version may add fields and outcomes.
#[derive(Deserialize)]
struct Entry {
    time: i64,
    principal: Option<String>,
    subject: Option<String>,
    credential: Option<String>,
    address: Option<String>,
    action: String,
    resource: String,
    outcome: String,
    count: u64,
}

pub(super) async fn run(command: AuditCommand, client: &Client, mut printer: Printer) -> anyhow::Result<ExitCode> {
    let AuditCommand { from, follow, max } = command;
    // The first entry creates the topic.
    let mut ticks = interval(POLL_INTERVAL);
    while client.topic(TOPIC).await.is_err_and(|error| error.has_code(ErrorCode::TopicNotFound)) {
        if !follow {
            printer.list::<()>(&[], "no entries yet")?;
            return Ok(ExitCode::SUCCESS);
        }
        ticks.tick().await;
    }
    let topics = vec![TOPIC.to_owned()];
    let style = RecordStyle::Audit;
    let group = GroupArgs::default();
    consume::read(
        ReadOptions { topics, from, until: None, partition: None, follow, max, style, group },
        client,
        printer,
    )
    .await
}

/// The value of a record of the audit topic, for people.
pub(crate) fn entry_line(value: &[u8]) -> String {
    let Ok(Entry { time, principal, subject, credential, address, action, resource, outcome, count }) =
        serde_json::from_slice(value)
    else {
        return String::from_utf8_lossy(value).into_owned();
    };
    let who = principal.as_deref().unwrap_or("-");
    let mut line = format!("{}  {outcome:<6}  {who}: {action} {resource}", time_text(time)).trim_end().to_owned();
    let details = [
        (count > 1).then(|| format!("{count} times")),
        subject.map(|subject| format!("for {subject}")),
        address.map(|address| format!("from {address}")),
        credential.map(|id| format!("with {id}")),
    ];
    let details: Vec<_> = details.into_iter().flatten().collect();
    if !details.is_empty() {
        line += &format!("  ({})", details.join(", "));
    }
    line
}
