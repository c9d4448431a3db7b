//! Waits for the copy of a mirror, and shows its progress. The broker continues also after the command has ended.

use std::time::Duration;

use anyhow::bail;
use levada_api::{Mirror, MirrorState, MirrorStatus};
use levada_client::Client;
use tokio::time::{Instant, sleep_until};

use super::report;
use crate::output::{note, status};
use crate::rebuild::{OUTAGE_MAX, POLL_INTERVAL};

/// How long a mirror may wait in all, before the command gives up. A failover of the database takes some seconds.
const WAITING_MAX: Duration = Duration::from_secs(20);
/// The time between two lines of progress, where no line can be replaced.
const LINE_INTERVAL: Duration = Duration::from_secs(5);

/// Returns the mirror when it follows the database or is paused. Fails if it cannot continue.
pub(crate) async fn follow(client: &Client, name: &str) -> anyhow::Result<Mirror> {
    let mut shown = Shown::default();
    let mut waited = Duration::ZERO;
    let mut answered_at = Instant::now();
    loop {
        match client.mirror(name).await {
            Ok(mirror) => {
                answered_at = Instant::now();
                match mirror.status.state {
                    MirrorState::Following | MirrorState::Paused => {
                        status::erase();
                        return Ok(mirror);
                    }
                    MirrorState::Waiting if waited >= WAITING_MAX || mirror.needs_password => {
                        report::note_findings(&mirror.status.findings);
                        let reason = mirror.status.reason.unwrap_or_default();
                        bail!("the mirror {name} waits, and tries again by itself: {}", reason.replace('\n', " "));
                    }
                    MirrorState::Waiting => waited += POLL_INTERVAL,
                    MirrorState::Starting | MirrorState::Copying => {}
                }
                shown.update(name, &mirror.status);
            }
            Err(error) if error.is_retryable() && answered_at.elapsed() < OUTAGE_MAX => {}
            Err(error) => return Err(error.into()),
        }
        sleep_until(Instant::now() + POLL_INTERVAL).await;
    }
}

/// What the user has seen.
#[derive(Default)]
struct Shown {
    reason: Option<String>,
    line_at: Option<Instant>,
}

impl Shown {
    fn update(&mut self, name: &str, now: &MirrorStatus) {
        if let Some(reason) = &now.reason
            && self.reason != now.reason
        {
            note(format!("the mirror {name} is {}: {reason}", now.state.as_str()));
            self.reason.clone_from(&now.reason);
        }
        let Some(line) = report::progress(now) else { return };
        if status::is_available() {
            status::show(&line);
        } else if self.line_at.is_none_or(|at| at.elapsed() >= LINE_INTERVAL) {
            note(line);
            self.line_at = Some(Instant::now());
        }
    }
}
