//! Counts what each principal uses at this node against its quotas. A principal without a quota is not counted.
//!
//! A subject of tickets counts for its principal, and also against its own share of the quotas. While busy subjects
//! have put the principal into debt, the quiet ones may use the reserve of the quota. A subject is *quiet* if its
//! recent use is at most its [share](share_of) of what the reserve has left. So the emptier the reserve is, the fewer
//! subjects get it, however many there are.

use std::num::NonZeroU64;
use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::time::Duration;

use levada_access::{Balances, Owner, Quota, QuotaExceeded, Quotas};
use levada_model::{Clock, Principal, Tick, share_of, share_of_subject};
use parking_lot::Mutex;

use super::Access;

/// The wait that a client with too many connections is told.
const CONNECTION_RETRY: Duration = Duration::from_secs(1);
/// What a subject has used or asked for counts half as much after this time.
const HALF_LIFE_MS: f64 = 1_000.0;

/// The quotas of one principal at the time when the meter was created. Long-lived work gets a new one for each step.
#[derive(Clone, Default)]
pub struct Meter {
    /// The account of the principal, or `None` if it has no quota.
    principal: Option<Account>,
    /// The account of the subject, or `None` unless the client has a ticket with a subject.
    subject: Option<Account>,
}

/// What a principal or a subject uses, and may use.
#[derive(Clone)]
struct Account {
    quotas: Quotas,
    usage: Arc<Usage>,
}

/// Counts as a connection of a principal until it is dropped.
pub struct CountedConnection(Vec<Arc<Usage>>);

/// What one principal or subject uses.
pub(super) struct Usage {
    clock: Arc<dyn Clock>,
    balances: Mutex<(Balances, Quotas)>,
    /// The balances for the subjects that may pass while the principal's balance is used up.
    reserve: Mutex<Balances>,
    /// The recent use of each quota, in the order of [`Quota::ALL`]. Only a subject has any.
    recent: Mutex<[RecentUse; Quota::ALL.len()]>,
    connections: AtomicUsize,
}

/// An amount that fades. A balance could not tell busy subjects from quiet ones: among many, each stays far below its
/// limit.
#[derive(Clone, Copy, Default)]
struct RecentUse {
    amount: f64,
    updated: Tick,
}

impl Meter {
    /// Whether the principal has a quota.
    pub fn is_counting(&self) -> bool {
        self.principal.is_some()
    }

    /// Checks that a request may pass.
    ///
    /// # Errors
    /// When the balance of this quota is used up.
    pub fn check(&self, quota: Quota) -> Result<(), QuotaExceeded> {
        self.check_amount(quota, 1)
    }

    /// Checks that a request may pass whose size is known.
    ///
    /// # Errors
    /// When the balance of this quota is used up.
    pub fn check_amount(&self, quota: Quota, amount: usize) -> Result<(), QuotaExceeded> {
        let Some(principal) = &self.principal else { return Ok(()) };
        let Some(subject) = &self.subject else { return principal.check(quota) };
        subject.check(quota).map_err(|exceeded| QuotaExceeded { is_of_subject: true, ..exceeded })?;
        let Err(exceeded) = principal.check(quota) else { return Ok(()) };
        if principal.has_reserve_for(subject, quota, amount) {
            return Ok(());
        }
        // Otherwise a subject that sends without a pause, and is always rejected, would look quiet.
        subject.add_recent_use(quota, amount as f64);
        Err(exceeded)
    }

    /// Checks that a request may pass, and counts it.
    ///
    /// # Errors
    /// When the balance of requests is used up. The request then does not count, so that its retry passes after the
    /// wait.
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

    /// The bytes that one read may return: at most those of one second. A larger debt would stop the principal's other
    /// readers.
    pub fn limit_read(&self, max_bytes: usize) -> usize {
        let limit =
            self.subject.as_ref().or(self.principal.as_ref()).and_then(|account| account.quotas.get(Quota::BytesOut));
        limit.and_then(|limit| usize::try_from(limit.get()).ok()).map_or(max_bytes, |limit| limit.min(max_bytes))
    }

    /// The most bytes of one request of a subject: its share of one second. A larger debt would stop its principal, and
    /// the other subjects. None for any other client, and without that quota.
    pub fn request_bytes_max(&self) -> Option<u64> {
        self.subject.as_ref()?.quotas.get(Quota::BytesIn).map(NonZeroU64::get)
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
    /// When the principal has as many as its quota allows, or the subject has its share of them.
    pub fn connect(&self) -> Result<CountedConnection, QuotaExceeded> {
        let mut counted = CountedConnection(Vec::new());
        let Some(principal) = &self.principal else { return Ok(counted) };
        let open = counted.add(principal);
        let own = self.subject.as_ref().map(|subject| counted.add(subject));
        let Some(limit) = principal.quotas.get(Quota::Connections) else { return Ok(counted) };
        let exceeded = QuotaExceeded { quota: Quota::Connections, limit, wait: CONNECTION_RETRY, is_of_subject: false };
        let allowed = usize::try_from(limit.get()).unwrap_or(usize::MAX);
        if open >= allowed {
            return Err(exceeded);
        }
        if let Some(own) = own
            && own >= share_of_subject(allowed, open, own)
        {
            return Err(QuotaExceeded {
                limit: NonZeroU64::new(own as u64).unwrap_or(limit),
                is_of_subject: true,
                ..exceeded
            });
        }
        Ok(counted)
    }

    fn subtract(&self, quota: Quota, amount: f64) {
        let Some(principal) = &self.principal else { return };
        if let Some(subject) = &self.subject {
            // The reserve pays only for what it has let pass. A busy subject has passed earlier, and its stream
            // continues.
            if principal.check(quota).is_err() && principal.has_reserve_for(subject, quota, 1) {
                principal.with_reserve(quota, |reserve, limit, now| reserve.charge(quota, limit, amount, now));
            }
            subject.charge(quota, amount);
            subject.add_recent_use(quota, amount);
        }
        principal.charge(quota, amount);
    }

    /// Runs `apply` on the principal's balances. Returns `None` if the principal does not have this quota.
    fn with_balances<T>(&self, quota: Quota, apply: impl FnOnce(&mut Balances, NonZeroU64, Tick) -> T) -> Option<T> {
        self.principal.as_ref()?.with_balances(quota, apply)
    }
}

impl Account {
    fn check(&self, quota: Quota) -> Result<(), QuotaExceeded> {
        self.with_balances(quota, |balances, limit, now| balances.check(quota, limit, now)).unwrap_or(Ok(()))
    }

    fn charge(&self, quota: Quota, amount: f64) {
        self.with_balances(quota, |balances, limit, now| balances.charge(quota, limit, amount, now));
    }

    /// Whether a subject of this principal is quiet, also with so much more.
    fn has_reserve_for(&self, subject: &Self, quota: Quota, amount: usize) -> bool {
        let left = self.with_reserve(quota, |reserve, limit, now| reserve.left(quota, limit, now)).unwrap_or(0);
        (subject.add_recent_use(quota, 0.0) as usize).saturating_add(amount) <= share_of(left)
    }

    /// Returns the sum.
    fn add_recent_use(&self, quota: Quota, amount: f64) -> f64 {
        let now = self.usage.clock.tick();
        let recent = &mut self.usage.recent.lock()[quota as usize];
        let half_lives = now.0.saturating_sub(recent.updated.0) as f64 / HALF_LIFE_MS;
        *recent = RecentUse { amount: recent.amount * (-half_lives).exp2() + amount, updated: now.max(recent.updated) };
        recent.amount
    }

    /// Runs `apply` on the balances. Returns `None` if the account does not have this quota.
    fn with_balances<T>(&self, quota: Quota, apply: impl FnOnce(&mut Balances, NonZeroU64, Tick) -> T) -> Option<T> {
        let limit = self.quotas.get(quota)?;
        Some(apply(&mut self.usage.balances.lock().0, limit, self.usage.clock.tick()))
    }

    /// Works like `with_balances`, for the reserve of the quota.
    fn with_reserve<T>(&self, quota: Quota, apply: impl FnOnce(&mut Balances, NonZeroU64, Tick) -> T) -> Option<T> {
        let limit = self.quotas.reserve().get(quota)?;
        Some(apply(&mut self.usage.reserve.lock(), limit, self.usage.clock.tick()))
    }
}

impl CountedConnection {
    /// Returns the number of the account's other connections.
    fn add(&mut self, account: &Account) -> usize {
        self.0.push(account.usage.clone());
        account.usage.connections.fetch_add(1, Ordering::Relaxed)
    }
}

impl Drop for CountedConnection {
    fn drop(&mut self) {
        for usage in &self.0 {
            usage.connections.fetch_sub(1, Ordering::Relaxed);
        }
    }
}

impl Access {
    /// The quotas of a principal at this node.
    pub fn meter(&self, who: &Principal) -> Meter {
        let quotas = self.metadata.image().access.quotas_of(who);
        if quotas.is_empty() {
            return Meter::default();
        }
        let subject = who.subject().is_some().then(|| self.account(who.account(), quotas.of_subject()));
        Meter { principal: Some(self.account(who.as_str(), quotas)), subject }
    }

    /// The owner's quota of incoming bytes, for what the broker writes for the owner. Its balance is a second one, so
    /// that a processor with a backlog does not stop the owner's producers.
    pub fn write_meter(&self, owner: &Owner) -> Meter {
        let quotas = self.metadata.image().access.quotas_of(owner.principal());
        if quotas.get(Quota::BytesIn).is_none() {
            return Meter::default();
        }
        // No name has a control character.
        Meter { principal: Some(self.account(&format!("\n{}", owner.principal()), quotas)), subject: None }
    }

    fn account(&self, account: &str, quotas: Quotas) -> Account {
        let mut all = self.usage.lock();
        let usage = all.get(account).cloned().unwrap_or_else(|| {
            let usage = Usage {
                clock: self.clock.clone(),
                balances: Mutex::default(),
                reserve: Mutex::default(),
                recent: Mutex::default(),
                connections: AtomicUsize::new(0),
            };
            all.entry(account.into()).or_insert(Arc::new(usage)).clone()
        });
        usage.balances.lock().1 = quotas;
        Account { quotas, usage }
    }

    pub(super) fn forget_idle_usage(&self) {
        self.usage.lock().retain(|_, usage| {
            let (balances, last_quotas) = &mut *usage.balances.lock();
            Arc::strong_count(usage) > 1 || !balances.are_full(last_quotas, self.clock.tick())
        });
    }
}
