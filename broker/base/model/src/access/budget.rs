//! A budget of bytes that many holders share: all requests of a server, all logs, or all tail caches.
//!
//! It counts, and the holders decide who gives bytes back. Logs and tail caches drop their oldest entries. A request
//! gets less or is rejected: it never waits, and small amounts always pass, so that one client cannot block others.

use std::collections::HashMap;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::sync::{Arc, PoisonError, RwLock};

use crate::{Principal, leaves_reserve, share_of, share_of_subject};

/// A user may exceed the limit while the others together use less than this part (1/N) of it.
const LITTLE_PART: usize = 4;

/// A shared limit of bytes. Clones share the same limit.
#[derive(Clone, Debug)]
pub struct ByteBudget {
    total: Arc<Total>,
    /// The principal of [`of`](Self::of), or else the broker.
    owner: Principal,
    /// The bytes of all users of one principal, if the reserve applies to it.
    of_principal: Option<Arc<AtomicUsize>>,
    /// The bytes of all users of one subject of the principal's tickets.
    of_subject: Option<Arc<AtomicUsize>>,
}

#[derive(Debug, Default)]
struct Total {
    used: AtomicUsize,
    /// What principals have beyond the largest share, through small amounts or one huge amount. It takes nothing from
    /// the reserve.
    beyond_shares: AtomicUsize,
    bytes_max: usize,
    free_bytes: usize,
    accounts: RwLock<HashMap<Box<str>, Arc<AtomicUsize>>>,
}

impl Total {
    /// The bytes of a principal, or of a subject.
    fn account(&self, name: &str) -> Arc<AtomicUsize> {
        if let Some(known) = self.accounts.read().unwrap_or_else(PoisonError::into_inner).get(name) {
            return known.clone();
        }
        let mut accounts = self.accounts.write().unwrap_or_else(PoisonError::into_inner);
        if accounts.len() == accounts.capacity() {
            accounts.retain(|_, used| Arc::strong_count(used) > 1);
            // Otherwise each new account could repeat this scan.
            let count = accounts.len();
            accounts.reserve(count);
        }
        accounts.entry(name.into()).or_default().clone()
    }
}

impl Default for ByteBudget {
    /// A budget without a limit.
    fn default() -> Self {
        Self::new(usize::MAX, 0)
    }
}

impl ByteBudget {
    /// Creates a budget of `bytes_max`, in which each user may always have `free_bytes`.
    pub fn new(bytes_max: usize, free_bytes: usize) -> Self {
        let total = Arc::new(Total { bytes_max, free_bytes, ..Total::default() });
        Self { total, owner: Principal::broker(), of_principal: None, of_subject: None }
    }

    /// Returns this budget for the users of one principal. Together they leave the [reserve](share_of) to the others.
    #[must_use]
    pub fn of(&self, who: &Principal) -> Self {
        let of_principal = leaves_reserve(who).then(|| self.total.account(who.as_str()));
        let of_subject = who.subject().is_some().then(|| self.total.account(who.account()));
        Self { total: self.total.clone(), owner: who.clone(), of_principal, of_subject }
    }

    /// The principal whose memory this is. The work on that memory is its work too.
    pub fn owner(&self) -> &Principal {
        &self.owner
    }

    /// A new user without any memory.
    pub fn join(&self) -> HeldBytes {
        HeldBytes { budget: self.clone(), bytes: 0 }
    }

    /// A new user with up to `wanted` bytes. It gets `usual` bytes while they are free. It gets more only from the
    /// first half of the limit: half of what is left there. So large requests leave memory for small ones.
    pub fn share(&self, wanted: usize, usual: usize) -> HeldBytes {
        let Total { used, bytes_max, free_bytes, .. } = &*self.total;
        let mut bytes = 0;
        used.update(Ordering::Relaxed, Ordering::Relaxed, |used| {
            let large = (bytes_max / 2).saturating_sub(used) / 2;
            let (own, allowed) = self.own_and_allowed(used);
            bytes = wanted.min(large.max(usual.min(allowed.saturating_sub(own))).max(*free_bytes));
            used + bytes
        });
        self.count_for_principal(bytes);
        HeldBytes { budget: self.clone(), bytes }
    }

    /// Whether all users together exceed the limit, or those of the principal its share. Caches that free their own
    /// oldest entries use this after they have grown.
    pub fn is_exceeded(&self) -> bool {
        let (own, allowed) = self.own_and_allowed(self.used_bytes());
        own > allowed
    }

    pub fn bytes_max(&self) -> usize {
        self.total.bytes_max
    }

    /// The memory of all users.
    pub fn used_bytes(&self) -> usize {
        self.total.used.load(Ordering::Relaxed)
    }

    /// What the users of the owner have and may have, while all users have `used`.
    fn own_and_allowed(&self, used: usize) -> (usize, usize) {
        let (of_principal, allowed) = self.principal_and_allowed(used);
        let Some(own) = &self.of_subject else { return (of_principal, allowed) };
        let own = own.load(Ordering::Relaxed);
        (own, share_of_subject(allowed, of_principal, own))
    }

    /// Like `own_and_allowed`, for the principal with all its subjects, or for all users if there is no principal.
    fn principal_and_allowed(&self, used: usize) -> (usize, usize) {
        let Total { beyond_shares, bytes_max, .. } = &*self.total;
        let counted = used.saturating_sub(beyond_shares.load(Ordering::Relaxed));
        let Some(own) = &self.of_principal else { return (counted, *bytes_max) };
        let own = own.load(Ordering::Relaxed);
        let others = counted.saturating_sub(own.min(share_of(*bytes_max)));
        (own, share_of(bytes_max.saturating_sub(others)))
    }

    /// Notes that a user has `new` bytes instead of `old`.
    fn count(&self, old: usize, new: usize) {
        let change = new.wrapping_sub(old);
        self.total.used.fetch_add(change, Ordering::Relaxed);
        self.count_for_principal(change);
    }

    /// `change` wraps around if it is negative.
    fn count_for_principal(&self, change: usize) {
        if let Some(own) = &self.of_subject {
            own.fetch_add(change, Ordering::Relaxed);
        }
        if let Some(own) = &self.of_principal {
            let before = own.fetch_add(change, Ordering::Relaxed);
            let [before, after] =
                [before, before.wrapping_add(change)].map(|own| own.saturating_sub(share_of(self.total.bytes_max)));
            self.total.beyond_shares.fetch_add(after.wrapping_sub(before), Ordering::Relaxed);
        }
    }
}

/// The memory of one user; freed when this is dropped.
#[derive(Debug)]
pub struct HeldBytes {
    budget: ByteBudget,
    bytes: usize,
}

impl HeldBytes {
    pub fn bytes(&self) -> usize {
        self.bytes
    }

    /// The shared limit.
    pub fn budget(&self) -> &ByteBudget {
        &self.budget
    }

    /// A new user of the same limit, without any memory.
    #[must_use]
    pub fn join(&self) -> Self {
        self.budget.join()
    }

    /// Sets the size. Returns false if it grows, is not small, and the others have reached the limit. The size counts
    /// in any case, until the caller gives it back. One user may exceed the limit, so that a request larger than the
    /// limit is possible.
    #[must_use = "the caller must give back what does not fit"]
    pub fn set(&mut self, bytes: usize) -> bool {
        let Total { bytes_max, free_bytes, .. } = *self.budget.total;
        let before = std::mem::replace(&mut self.bytes, bytes);
        self.budget.count(before, bytes);
        bytes <= before.max(free_bytes)
            || !self.budget.is_exceeded()
            || self.budget.used_bytes() - bytes < bytes_max / LITTLE_PART
    }

    /// Frees some of the bytes.
    ///
    /// # Panics
    /// If there are fewer.
    pub fn give_back(&mut self, bytes: usize) {
        self.bytes = self.bytes.checked_sub(bytes).expect("at most all bytes are given back");
        self.budget.count(bytes, 0);
    }
}

impl Drop for HeldBytes {
    fn drop(&mut self) {
        self.give_back(self.bytes);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn small_amounts_are_always_accepted_and_large_ones_only_below_the_limit() {
        let budget = ByteBudget::new(100, 10);
        let mut one = budget.join();
        let mut two = budget.join();
        let mut three = budget.join();
        assert!(one.set(60) && two.set(40));
        assert!(three.set(10), "it is small");
        assert!(!three.set(11), "it is not small, and the limit is reached");
        drop(three);
        assert!(!two.set(41));
        one.give_back(30);
        assert!(two.set(60));
        drop((one, two));
        assert_eq!(budget.used_bytes(), 0);
    }

    #[test]
    fn the_users_of_one_principal_leave_the_reserve_even_if_they_are_small_or_one_is_huge() {
        let budget = ByteBudget::new(100, 10);
        let [a, b] = ["a", "b"].map(Principal::named);
        let mut first = budget.of(&a).join();
        let mut second = budget.of(&a).join();
        assert!(first.set(50) && second.set(25) && !second.set(26));
        let small: Vec<_> = (0..20).map(|_| budget.of(&a).share(1_000, 15)).collect();
        assert!(small.iter().all(|held| held.bytes() == 10));
        assert!(budget.of(&b).join().set(18) && !budget.of(&b).join().set(19));
        drop((small, second));
        assert!(first.set(1_000));
        assert_eq!(budget.of(&b).share(1_000, 15).bytes(), 15);
        assert!(budget.of(&Principal::operator()).join().set(25));
        drop(first);
        assert!(budget.of(&Principal::anonymous()).share(50, 50).join().set(50), "without logins there is no reserve");
    }

    #[test]
    fn a_cache_can_grow_and_then_free_memory_until_the_limit_is_kept() {
        let budget = ByteBudget::new(100, 0);
        let mut entries: Vec<_> = (0..4).map(|_| budget.join()).collect();
        for entry in &mut entries {
            let _ = entry.set(30);
        }
        assert!(budget.is_exceeded() && budget.used_bytes() == 120);
        drop(entries.remove(0));
        assert!(!entries[0].budget().is_exceeded() && budget.bytes_max() == 100);
    }

    #[test]
    fn one_user_may_exceed_the_limit_while_others_use_little() {
        let budget = ByteBudget::new(100, 10);
        let mut small = budget.join();
        let mut large = budget.join();
        assert!(small.set(20) && large.set(1_000));
        assert!(!small.set(30));
    }

    #[test]
    fn shares_get_smaller_but_are_never_less_than_the_free_bytes() {
        let budget = ByteBudget::new(100, 10);
        let shares: Vec<_> = (0..7).map(|_| budget.share(1_000, 15)).collect();
        assert_eq!(shares.iter().map(HeldBytes::bytes).collect::<Vec<_>>(), [25, 15, 15, 15, 15, 15, 10]);
        assert_eq!(budget.share(5, 15).bytes(), 5);
        drop(shares);
        assert_eq!(budget.used_bytes(), 0);
    }
}
