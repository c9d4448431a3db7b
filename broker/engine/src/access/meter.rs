//! Counts what each principal uses at this node against its quotas. A principal without a quota is not counted.

use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;

use levada_access::{Balances, Quota, QuotaExceeded, Quotas};
use levada_model::{Clock, Principal};
use parking_lot::Mutex;

use super::Access;

/// The wait that a client with too many connections is told.
const CONNECTION_RETRY: Duration = Duration::from_secs(1);

/// The quotas of one principal at the time when the meter was created. Long-lived work gets a new one for each step.
#[derive(Clone, Default)]
pub struct Meter(Option<(Quotas, Arc<Usage>)>);

/// Counts as a connection of a principal until it is dropped.
pub struct CountedConnection(Option<Arc<Usage>>);

/// What one principal uses.
pub(super) struct Usage {
    clock: Arc<dyn Clock>,
    balances: Mutex<(Balances, Quotas)>,
    connections: AtomicU64,
}

impl Meter {
    /// Whether the principal has a quota.
    #[must_use]
    pub fn is_counting(&self) -> bool {
        self.0.is_some()
    }

    /// Checks that a request may pass.
    ///
    /// # Errors
    /// When the balance of this quota is used up.
    pub fn check(&self, quota: Quota) -> Result<(), QuotaExceeded> {
        let Some((quotas, usage)) = &self.0 else { return Ok(()) };
        quotas.get(quota).map_or(Ok(()), |limit| usage.balances.lock().0.check(quota, limit, usage.clock.tick()))
    }

    /// Counts requests or bytes.
    pub fn charge(&self, quota: Quota, amount: usize) {
        self.subtract(quota, amount as f64);
    }

    /// Counts the time for which a module has run.
    pub fn charge_module_time(&self, time: Duration) {
        self.subtract(Quota::ModuleMs, time.as_secs_f64() * 1000.0);
    }

    /// Counts a connection.
    ///
    /// # Errors
    /// When the principal has as many as its quota allows.
    pub fn connect(&self) -> Result<CountedConnection, QuotaExceeded> {
        let Some((quotas, usage)) = &self.0 else { return Ok(CountedConnection(None)) };
        let (open, counted) =
            (usage.connections.fetch_add(1, Ordering::Relaxed), CountedConnection(Some(usage.clone())));
        match quotas.get(Quota::Connections) {
            Some(limit) if open >= limit.get() => {
                Err(QuotaExceeded { quota: Quota::Connections, limit, wait: CONNECTION_RETRY })
            }
            _ => Ok(counted),
        }
    }

    fn subtract(&self, quota: Quota, amount: f64) {
        if let Some((quotas, usage)) = &self.0
            && let Some(limit) = quotas.get(quota)
        {
            usage.balances.lock().0.charge(quota, limit, amount, usage.clock.tick());
        }
    }
}

impl Drop for CountedConnection {
    fn drop(&mut self) {
        if let Some(usage) = &self.0 {
            usage.connections.fetch_sub(1, Ordering::Relaxed);
        }
    }
}

impl Access {
    pub(crate) fn meter(&self, who: &Principal) -> Meter {
        let quotas = self.metadata.image().access.quotas_of(who);
        if quotas.is_empty() {
            return Meter(None);
        }
        let mut all = self.usage.lock();
        let usage = all.get(who.as_str()).cloned().unwrap_or_else(|| {
            let usage = Usage { clock: self.clock.clone(), balances: Mutex::default(), connections: AtomicU64::new(0) };
            all.entry(who.as_str().into()).or_insert(Arc::new(usage)).clone()
        });
        usage.balances.lock().1 = quotas;
        Meter(Some((quotas, usage)))
    }

    pub(super) fn forget_idle_usage(&self) {
        self.usage.lock().retain(|_, usage| {
            let (balances, last_quotas) = &mut *usage.balances.lock();
            Arc::strong_count(usage) > 1 || !balances.are_full(last_quotas, self.clock.tick())
        });
    }
}
