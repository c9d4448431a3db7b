//! `levada transaction`: lists open transactions, and aborts them.

use std::process::ExitCode;

use clap::{Args, Subcommand};
use levada_api::OpenTransaction;
use levada_client::Client;
use serde_json::json;

use crate::confirmation::{Confirmation, Question};
use crate::group::partitions_text;
use crate::output::{Printer, one_line, table, time_text};

/// The cell of a value that does not exist.
const NOTHING: &str = "-";

#[derive(Debug, Subcommand)]
pub(crate) enum TransactionCommand {
    /// List open transactions, including those that are being committed or aborted.
    List,
    /// Abort a transaction. Consumers never see its records, and its producer can begin the next transaction.
    Abort(Abort),
}

#[derive(Debug, Args)]
pub(crate) struct Abort {
    /// Id of the transaction, from `levada transaction list`.
    transaction: String,
    #[command(flatten)]
    confirmation: Confirmation,
}

pub(crate) async fn run(
    command: TransactionCommand,
    client: &Client,
    mut printer: Printer,
) -> anyhow::Result<ExitCode> {
    match command {
        TransactionCommand::List => list(&client.transactions().await?, &mut printer)?,
        TransactionCommand::Abort(Abort { transaction, confirmation }) => {
            confirmation.ask(abort_question(client, &transaction)).await?;
            client.abort_transaction(&transaction).await?;
            printer.result(&json!({ "aborted": transaction }), format!("aborted transaction {transaction}"))?;
        }
    }
    Ok(ExitCode::SUCCESS)
}

async fn abort_question(client: &Client, id: &str) -> anyhow::Result<Option<Question>> {
    let mut details = Vec::new();
    if let Some(open) = client.transactions().await?.into_iter().find(|open| open.transaction == id) {
        details.push(format!("the transaction belongs to the producer {}", open.transactional_id));
        if !open.partitions.is_empty() {
            details.push(format!("the transaction writes to {}", partitions_text(&open.partitions)));
        }
    }
    Ok(Some(Question::new(format!("Abort transaction {id}, and discard its records?"), details)))
}

fn list(transactions: &[OpenTransaction], printer: &mut Printer) -> anyhow::Result<()> {
    let text = if transactions.is_empty() { "no open transactions".to_owned() } else { text(transactions) };
    Ok(printer.list(transactions, text)?)
}

fn text(transactions: &[OpenTransaction]) -> String {
    let headings =
        ["TRANSACTION", "TRANSACTIONAL ID", "STATE", "STARTED", "TIMES OUT", "WRITES TO", "COMMITS OFFSETS OF"];
    let rows = transactions.iter().map(|open| {
        // The response has only some of the partitions if there are many.
        let more = open.partition_count.map(|count| format!(" … of {count} partitions")).unwrap_or_default();
        [
            open.transaction.clone(),
            // Producers choose it, so it may have control characters.
            one_line(open.transactional_id.as_bytes()),
            open.state.as_str().to_owned(),
            time_text(open.started_at),
            time_text(open.started_at.saturating_add_unsigned(open.timeout_ms)),
            or_nothing(partitions_text(&open.partitions)) + &more,
            or_nothing(open.groups.join(", ")),
        ]
    });
    table(headings, rows)
}

fn or_nothing(text: String) -> String {
    if text.is_empty() { NOTHING.to_owned() } else { text }
}

#[cfg(test)]
mod tests {
    use super::text;
    use levada_api::{GroupPartition, OpenTransaction, TransactionState};

    #[test]
    fn a_transaction_is_listed_with_its_partitions_and_groups() {
        let open = OpenTransaction {
            transactional_id: "bill\u{1b}ing".into(),
            transaction: "7-100-3".into(),
            producer_id: 100,
            producer_epoch: 3,
            state: TransactionState::Ongoing,
            started_at: 1_700_000_000_123,
            timeout_ms: 60_000,
            partitions: [0, 2].map(|partition| GroupPartition { topic: "orders".into(), partition }).to_vec(),
            partition_count: None,
            groups: vec!["billing".into()],
            unfinished: None,
        };
        let empty = OpenTransaction {
            transactional_id: "b".into(),
            partitions: Vec::new(),
            partition_count: None,
            groups: Vec::new(),
            ..open.clone()
        };
        let expected = "\
TRANSACTION  TRANSACTIONAL ID  STATE    STARTED                   TIMES OUT                 WRITES TO   COMMITS OFFSETS OF
7-100-3      bill\\u{1b}ing     ongoing  2023-11-14T22:13:20.123Z  2023-11-14T22:14:20.123Z  orders 0 2  billing
7-100-3      b                 ongoing  2023-11-14T22:13:20.123Z  2023-11-14T22:14:20.123Z  -           -";
        assert_eq!(text(&[open, empty]), expected);
    }
}
