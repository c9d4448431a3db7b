//! Shows the progress of a rebuild. The broker continues it also after the command has ended.

use std::time::Duration;

use anyhow::bail;
use levada_api::{RebuildPhase, RebuiltTable};
use levada_client::Client;
use tokio::time::{Instant, sleep_until};

use crate::output::{note, one_line};

pub(crate) const POLL_INTERVAL: Duration = Duration::from_millis(250);
/// How long the broker may be away, as in a restart or a failover.
pub(crate) const OUTAGE_MAX: Duration = Duration::from_secs(60);

/// Returns at the end of the rebuild that has this query, and fails if the rebuild does.
pub(crate) async fn follow(client: &Client, query: &str) -> anyhow::Result<()> {
    let mut shown = String::new();
    let mut answered_at = Instant::now();
    loop {
        match client.processor(query).await.map(|processor| processor.rebuild) {
            Ok(None) => return Ok(()),
            Ok(Some(status)) => {
                answered_at = Instant::now();
                let line = one_line(status.to_string().as_bytes()).to_string();
                if status.phase == RebuildPhase::Failed {
                    bail!("the rebuild of {query} has {line}");
                }
                if line != shown {
                    note(format!("the rebuild of {query} is {line}"));
                    shown = line;
                }
            }
            Err(error) if error.is_retryable() && answered_at.elapsed() < OUTAGE_MAX => {}
            Err(error) => return Err(error.into()),
        }
        sleep_until(Instant::now() + POLL_INTERVAL).await;
    }
}

/// What an ended rebuild has changed in the tables of these processors. The rebuild has succeeded, so a processor that
/// cannot be described is left out.
pub(crate) async fn rebuilt_tables(client: &Client, processors: &[String]) -> Vec<RebuiltTable> {
    let mut tables = Vec::new();
    for name in processors {
        tables.extend(client.processor(name).await.ok().and_then(|processor| processor.last_rebuild));
    }
    tables
}
