//! When a socket sends a ping, and when its client counts as gone. Not here: sending the ping (`session`).

use std::time::Duration;

use tokio::time::Instant;

use crate::request::running_now;

/// The number of unanswered pings after which the connection is dropped.
const PINGS_MISSED_MAX: u32 = 2;

pub(super) struct Pings {
    interval: Duration,
    next: Instant,
    missed: u32,
}

pub(super) enum Ping {
    NotYet,
    Due,
    GiveUp,
}

impl Pings {
    pub(super) fn new(interval: Duration) -> Self {
        Self { interval, next: running_now() + interval, missed: 0 }
    }

    /// The peer has sent something.
    pub(super) fn received(&mut self) {
        self.missed = 0;
    }

    pub(super) fn check(&mut self) -> Ping {
        let now = running_now();
        if now < self.next {
            return Ping::NotYet;
        }
        if self.missed >= PINGS_MISSED_MAX {
            return Ping::GiveUp;
        }
        self.missed += 1;
        self.next = now + self.interval;
        Ping::Due
    }
}
