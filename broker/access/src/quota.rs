//! Quotas, and the balances that count against them.
//!
//! A balance grows by its quota each second, up to one second's worth. A request passes while the balance is positive, and then its
//! true size is subtracted. So no request is too large for a quota, and none needs to declare its size.

use std::fmt;
use std::num::NonZeroU64;
use std::time::Duration;

use levada_model::Tick;
use levada_model::limits::QUOTA_PAUSE_MS_MAX;
use serde::{Deserialize, Serialize};
use thiserror::Error;

/// One limit of a principal at one node.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum Quota {
    /// Bytes a second that it sends.
    BytesIn,
    /// Bytes a second that it receives.
    BytesOut,
    /// Requests a second.
    Requests,
    /// Milliseconds a second in which modules run for it.
    ModuleMs,
    /// Open connections. This one has no balance.
    Connections,
}

/// The limits of a subject, in the order of [`Quota::ALL`]; none: no limit.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Quotas([Option<NonZeroU64>; Quota::ALL.len()]);

/// A principal has to wait.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Error, Serialize, Deserialize)]
pub struct QuotaExceeded {
    /// The quota.
    pub quota: Quota,
    /// Its value.
    pub limit: NonZeroU64,
    /// The time after which a request passes again.
    pub wait: Duration,
}

/// The balances of one principal.
#[derive(Clone, Debug, Default)]
pub struct Balances {
    /// How much each is below its full value. A change of the quota changes how fast this shrinks.
    used: [f64; Quota::ALL.len()],
    updated: [Tick; Quota::ALL.len()],
}

impl Quota {
    /// All quotas.
    pub const ALL: [Self; 5] = [Self::BytesIn, Self::BytesOut, Self::Requests, Self::ModuleMs, Self::Connections];

    /// The name that users see.
    #[must_use]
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
    /// One limit.
    #[must_use]
    pub fn get(&self, quota: Quota) -> Option<NonZeroU64> {
        self.0[quota as usize]
    }

    /// Sets or removes one limit.
    pub fn set(&mut self, quota: Quota, limit: Option<NonZeroU64>) {
        self.0[quota as usize] = limit;
    }

    /// Whether there is no limit.
    #[must_use]
    pub fn is_empty(&self) -> bool {
        *self == Self::default()
    }

    /// These limits, and those of `defaults` where there is none.
    pub(crate) fn or(self, defaults: Self) -> Self {
        Self(Quota::ALL.map(|quota| self.get(quota).or(defaults.get(quota))))
    }

    /// The higher of each two limits, or the only one.
    pub(crate) fn highest(self, other: Self) -> Self {
        Self(Quota::ALL.map(|quota| self.get(quota).max(other.get(quota))))
    }
}

impl QuotaExceeded {
    /// How long waiting work pauses before it repeats its checks, so that it notices a changed quota or a lost permission.
    #[must_use]
    pub fn pause(&self) -> Duration {
        self.wait.min(Duration::from_millis(QUOTA_PAUSE_MS_MAX))
    }
}

impl fmt::Display for QuotaExceeded {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "the principal has reached its quota of {} {} at this node; ", self.limit, self.quota.as_str())?;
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
        let debt = *self.refill(quota, limit, now) - limit.get() as f64;
        if debt < 0.0 {
            return Ok(());
        }
        let wait = Duration::from_millis(((debt * 1000.0 / limit.get() as f64) as u64).saturating_add(1));
        Err(QuotaExceeded { quota, limit, wait })
    }

    /// Subtracts from a balance, which may become negative.
    pub fn charge(&mut self, quota: Quota, limit: NonZeroU64, amount: f64, now: Tick) {
        *self.refill(quota, limit, now) += amount;
    }

    /// Whether all balances are full, so that forgetting them changes nothing.
    pub fn are_full(&mut self, quotas: &Quotas, now: Tick) -> bool {
        Quota::ALL.into_iter().all(|quota| quotas.get(quota).is_none_or(|limit| *self.refill(quota, limit, now) == 0.0))
    }

    fn refill(&mut self, quota: Quota, limit: NonZeroU64, now: Tick) -> &mut f64 {
        let (used, updated) = (&mut self.used[quota as usize], &mut self.updated[quota as usize]);
        *used = (*used - now.0.saturating_sub(updated.0) as f64 * limit.get() as f64 / 1000.0).max(0.0);
        *updated = now.max(*updated);
        used
    }
}
