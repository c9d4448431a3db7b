//! Counts what each principal uses at this node against its quotas. A principal without a quota is not counted.

use std::num::NonZeroU64;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;

use levada_access::{Balances, Owner, Quota, QuotaExceeded, Quotas};
use levada_model::{Clock, Principal, Tick};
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
        self.with_balances(quota, |balances, limit, now| balances.check(quota, limit, now)).unwrap_or(Ok(()))
    }

    /// Checks that a request may pass, and counts it.
    ///
    /// # Errors
    /// When the balance of requests is used up. The request then does not count, so that its retry passes after the wait.
    pub fn admit_request(&self) -> Result<(), QuotaExceeded> {
        self.check(Quota::Requests).map(|()| self.charge(Quota::Requests, 1))
    }

    /// Checks that so many bytes may come in. See [`Balances::check_incoming`].
    ///
    /// # Errors
    /// When they have to wait.
    pub fn check_incoming(&self, bytes: usize) -> Result<(), QuotaExceeded> {
        let checked = self.with_balances(Quota::BytesIn, |all, limit, now| all.check_incoming(limit, bytes, now));
        checked.unwrap_or(Ok(()))
    }

    /// Counts the bytes that this check has let pass.
    pub fn charge_incoming(&self, bytes: usize) {
        self.with_balances(Quota::BytesIn, |balances, limit, now| balances.charge_incoming(limit, bytes, now));
    }

    /// The bytes that one read may return: at most those of one second. A larger debt would stop the principal's other readers.
    #[must_use]
    pub fn limit_read(&self, max_bytes: usize) -> usize {
        let limit = self.0.as_ref().and_then(|(quotas, _)| quotas.get(Quota::BytesOut));
        limit.and_then(|limit| usize::try_from(limit.get()).ok()).map_or(max_bytes, |limit| limit.min(max_bytes))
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
        let open = usage.connections.fetch_add(1, Ordering::Relaxed);
        let counted = CountedConnection(Some(usage.clone()));
        match quotas.get(Quota::Connections) {
            Some(limit) if open >= limit.get() => {
                Err(QuotaExceeded { quota: Quota::Connections, limit, wait: CONNECTION_RETRY })
            }
            _ => Ok(counted),
        }
    }

    fn subtract(&self, quota: Quota, amount: f64) {
        self.with_balances(quota, |balances, limit, now| balances.charge(quota, limit, amount, now));
    }

    /// None if the principal does not have this quota.
    fn with_balances<T>(&self, quota: Quota, apply: impl FnOnce(&mut Balances, NonZeroU64, Tick) -> T) -> Option<T> {
        let (quotas, usage) = self.0.as_ref()?;
        let limit = quotas.get(quota)?;
        Some(apply(&mut usage.balances.lock().0, limit, usage.clock.tick()))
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
    /// The quotas of a principal at this node.
    pub fn meter(&self, who: &Principal) -> Meter {
        self.meter_in(who.as_str(), self.metadata.image().access.quotas_of(who))
    }

    /// The owner's quota of incoming bytes, for what the broker writes for the owner. Its balance is a second one, so that a
    /// processor with a backlog does not stop the owner's producers.
    pub fn write_meter(&self, owner: &Owner) -> Meter {
        let quotas = self.metadata.image().access.quotas_of(owner.principal());
        if quotas.get(Quota::BytesIn).is_none() {
            return Meter(None);
        }
        // No name has a control character.
        self.meter_in(&format!("\n{}", owner.principal()), quotas)
    }

    fn meter_in(&self, account: &str, quotas: Quotas) -> Meter {
        if quotas.is_empty() {
            return Meter(None);
        }
        let mut all = self.usage.lock();
        let usage = all.get(account).cloned().unwrap_or_else(|| {
            let usage = Usage { clock: self.clock.clone(), balances: Mutex::default(), connections: AtomicU64::new(0) };
            all.entry(account.into()).or_insert(Arc::new(usage)).clone()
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
