//! The warnings of a query about records that its sources lack, if processors write these. A late record changes no row, so nothing
//! wakes a push query for it: the query asks again and again.

use std::future::pending;
use std::sync::Arc;
use std::time::Duration;

use levada_processors::{Freshness, Omission, ProcessorService};
use tokio::time::{Instant, sleep_until};

use crate::lines::Permissions;

/// The time between two checks of a push query.
const CHECK_INTERVAL: Duration = Duration::from_secs(1);

/// What a query has learned so far.
pub(super) struct Omissions {
    processors: Arc<ProcessorService>,
    permissions: Arc<Permissions>,
    /// The first sentence about each cause.
    pub(super) found: Vec<Omission>,
    /// None before the first check.
    checked_at: Option<Instant>,
}

impl Omissions {
    pub(super) fn new(processors: Arc<ProcessorService>, permissions: Arc<Permissions>) -> Self {
        Self { processors, permissions, found: Vec::new(), checked_at: None }
    }

    /// Asks for the omissions, unless it has just done so.
    pub(super) async fn check(&mut self) {
        let freshness = match self.checked_at {
            None => Freshness::Latest,
            Some(at) if at.elapsed() >= CHECK_INTERVAL => Freshness::Recent,
            Some(_) => return,
        };
        for topic in self.permissions.topics.iter() {
            for omission in self.processors.topic_omissions(&self.permissions.who, topic, freshness).await {
                // A later check is repeated soon, so a failover needs no warning.
                let is_wanted = omission.is_known || self.checked_at.is_none();
                if is_wanted && self.found.iter().all(|known| known.key != omission.key) {
                    self.found.push(omission);
                }
            }
        }
        self.checked_at = Some(Instant::now());
    }

    /// Returns when it has found a new cause.
    pub(super) async fn wait_for_more(&mut self) {
        let known = self.found.len();
        while self.found.len() == known {
            let Some(checked_at) = self.checked_at else { return pending().await };
            sleep_until(checked_at + CHECK_INTERVAL).await;
            self.check().await;
        }
    }
}
