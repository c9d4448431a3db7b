//! Quotas, and the balances that count against them.
//!
//! A balance grows by its quota each second, up to one second's worth. A request passes while the balance is positive,
//! and then its true size is subtracted. So no request is too large for a quota, and none needs to declare its size.

use std::fmt;
use std::num::NonZeroU64;
use std::time::Duration;

use levada_model::limits::QUOTA_PAUSE_MS_MAX;
use levada_model::{Tick, share_of};
use serde::{Deserialize, Serialize};
use thiserror::Error;

/// A margin for rounding, so that a balance's amount counts, and not its seconds, while the quota stays the same.
const ROUNDING_FACTOR: f64 = 1.0 + 1e-9;

/// One limit of a principal at one node.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum Quota {
    /// The bytes per second that the principal sends.
    BytesIn,
    /// The bytes per second that the principal receives.
    BytesOut,
    /// Requests per second.
    Requests,
    /// The milliseconds per second in which modules run for the principal.
    ModuleMs,
    /// Open connections. This one has no balance.
    Connections,
}

/// The limits of a subject, in the order of [`Quota::ALL`]. `None` means no limit.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Quotas([Option<NonZeroU64>; Quota::ALL.len()]);

/// The error that makes a principal wait, because it has exceeded a quota.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Error, Serialize, Deserialize)]
pub struct QuotaExceeded {
    pub quota: Quota,
    /// The value of the quota.
    pub limit: NonZeroU64,
    /// The time after which a request passes again.
    pub wait: Duration,
    /// Whether `limit` is only the share of one subject of tickets.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub is_of_subject: bool,
}

/// The balances of one principal.
#[derive(Clone, Debug, Default)]
pub struct Balances {
    each: [Balance; Quota::ALL.len()],
    /// The balance for small requests, which still pass while the balance of incoming bytes is used up.
    reserve: Balance,
}

/// How far a balance is below its full value. It is measured in two ways, and the smaller result counts. So a higher
/// quota shortens a wait, and a lower one makes no debt of what was allowed.
#[derive(Clone, Copy, Debug, Default)]
struct Balance {
    amount: f64,
    /// The time that the amounts were worth, each at the quota of its time.
    seconds: f64,
    updated: Tick,
}

impl Quota {
    pub const ALL: [Self; 5] = [Self::BytesIn, Self::BytesOut, Self::Requests, Self::ModuleMs, Self::Connections];

    /// The name that users see.
    pub fn as_str(self) -> &'static str {
        match self {
            Self::BytesIn => "bytes_in_per_second",
            Self::BytesOut => "bytes_out_per_second",
            Self::Requests => "requests_per_second",
            Self::ModuleMs => "module_ms_per_second",
            Self::Connections => "connections",
        }
    }
}

impl Quotas {
    pub fn get(&self, quota: Quota) -> Option<NonZeroU64> {
        self.0[quota as usize]
    }

    /// Sets or removes one limit.
    pub fn set(&mut self, quota: Quota, limit: Option<NonZeroU64>) {
        self.0[quota as usize] = limit;
    }

    /// Whether there is no limit.
    pub fn is_empty(&self) -> bool {
        *self == Self::default()
    }

    /// The [share](share_of) of each limit that one subject of the principal's tickets may use.
    #[must_use]
    pub fn of_subject(self) -> Self {
        Self(self.0.map(|limit| NonZeroU64::new(share_of(as_size(limit?)) as u64)))
    }

    /// What [`of_subject`](Self::of_subject) leaves of each limit, and at least 1.
    #[must_use]
    pub fn reserve(self) -> Self {
        Self(self.0.map(|limit| Some(reserve_of(limit?).unwrap_or(NonZeroU64::MIN))))
    }

    /// Returns these quotas, with each missing limit taken from `defaults`.
    pub(crate) fn or(self, defaults: Self) -> Self {
        Self(Quota::ALL.map(|quota| self.get(quota).or(defaults.get(quota))))
    }

    /// Returns the higher limit for each quota, or the only one that is set.
    pub(crate) fn highest(self, other: Self) -> Self {
        Self(Quota::ALL.map(|quota| self.get(quota).max(other.get(quota))))
    }
}

impl QuotaExceeded {
    /// How long waiting work pauses before it repeats its checks, so that it notices a changed quota or a lost
    /// permission.
    pub fn pause(&self) -> Duration {
        self.wait.min(Duration::from_millis(QUOTA_PAUSE_MS_MAX))
    }
}

impl fmt::Display for QuotaExceeded {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let whose = if self.is_of_subject { "subject of the ticket" } else { "principal" };
        write!(f, "the {whose} has reached its quota of {} {} at this node; ", self.limit, self.quota.as_str())?;
        match self.quota {
            Quota::Connections => f.write_str("close a connection"),
            _ => write!(f, "retry after {} ms", self.wait.as_millis()),
        }
    }
}

impl Balances {
    /// Checks that a balance is positive.
    ///
    /// # Errors
    /// When it is not.
    pub fn check(&mut self, quota: Quota, limit: NonZeroU64, now: Tick) -> Result<(), QuotaExceeded> {
        let wait = self.each[quota as usize].wait(limit, now);
        wait.map_or(Ok(()), |wait| Err(QuotaExceeded { quota, limit, wait, is_of_subject: false }))
    }

    /// The value of a balance; 0 if it is used up.
    pub fn left(&mut self, quota: Quota, limit: NonZeroU64, now: Tick) -> usize {
        (limit.get() as f64 - self.each[quota as usize].refill(limit, now)) as usize
    }

    /// Subtracts from a balance, which may become negative.
    pub fn charge(&mut self, quota: Quota, limit: NonZeroU64, amount: f64, now: Tick) {
        self.each[quota as usize].charge(limit, amount, now);
    }

    /// Checks the balance of incoming bytes for a request of a known size. While one client pays for a large request,
    /// small ones may use the [reserve](share_of) of the quota. They count for the balance too, so the principal's rate
    /// stays the same.
    ///
    /// # Errors
    /// When the request has to wait.
    pub fn check_incoming(&mut self, limit: NonZeroU64, bytes: usize, now: Tick) -> Result<(), QuotaExceeded> {
        let Err(exceeded) = self.check(Quota::BytesIn, limit, now) else { return Ok(()) };
        let Some(reserve) = reserve_for(limit, bytes) else { return Err(exceeded) };
        self.reserve
            .wait(reserve, now)
            .map_or(Ok(()), |wait| Err(QuotaExceeded { wait: wait.min(exceeded.wait), ..exceeded }))
    }

    /// Subtracts a request that [`check_incoming`](Self::check_incoming) has let pass.
    pub fn charge_incoming(&mut self, limit: NonZeroU64, bytes: usize, now: Tick) {
        if let Some(reserve) = reserve_for(limit, bytes)
            && self.check(Quota::BytesIn, limit, now).is_err()
        {
            self.reserve.charge(reserve, bytes as f64, now);
        }
        self.charge(Quota::BytesIn, limit, bytes as f64, now);
    }

    /// Whether all balances are full, so that forgetting them changes nothing.
    pub fn are_full(&mut self, quotas: &Quotas, now: Tick) -> bool {
        let mut balances = Quota::ALL.into_iter().zip(&mut self.each);
        balances.all(|(quota, balance)| quotas.get(quota).is_none_or(|limit| balance.refill(limit, now) == 0.0))
    }
}

impl Balance {
    /// Returns the time until the balance is positive again, or `None` if it is positive now.
    fn wait(&mut self, limit: NonZeroU64, now: Tick) -> Option<Duration> {
        let debt = self.refill(limit, now) - limit.get() as f64;
        (debt >= 0.0).then(|| Duration::from_millis(((debt * 1000.0 / limit.get() as f64) as u64).saturating_add(1)))
    }

    fn charge(&mut self, limit: NonZeroU64, amount: f64, now: Tick) {
        self.refill(limit, now);
        self.amount += amount;
        self.seconds += amount / limit.get() as f64;
    }

    /// Returns how much is missing of the full value.
    fn refill(&mut self, limit: NonZeroU64, now: Tick) -> f64 {
        let elapsed_ms = now.0.saturating_sub(self.updated.0) as f64;
        let limit = limit.get() as f64;
        self.amount = (self.amount - elapsed_ms * limit / 1000.0).max(0.0);
        self.seconds = (self.seconds - elapsed_ms / 1000.0).max(0.0);
        self.updated = now.max(self.updated);
        let used = self.amount.min(self.seconds * limit * ROUNDING_FACTOR);
        if used == 0.0 {
            (self.amount, self.seconds) = (0.0, 0.0);
        }
        used
    }
}

/// The reserve of a quota, if a request of this size fits it.
fn reserve_for(limit: NonZeroU64, bytes: usize) -> Option<NonZeroU64> {
    reserve_of(limit).filter(|reserve| bytes as u64 <= reserve.get())
}

fn reserve_of(limit: NonZeroU64) -> Option<NonZeroU64> {
    NonZeroU64::new((as_size(limit) - share_of(as_size(limit))) as u64)
}

fn as_size(limit: NonZeroU64) -> usize {
    usize::try_from(limit.get()).unwrap_or(usize::MAX)
}
