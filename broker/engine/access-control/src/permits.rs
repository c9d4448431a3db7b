//! A number of permits that principals share, such as those of running queries. Each principal leaves the
//! [reserve](levada_model::share_of) to the others, and so does each subject of its tickets. Waiting calls of different
//! principals and subjects take turns.
//!
//! Not here: shared memory (`levada_model::ByteBudget`).

use std::collections::{HashMap, VecDeque};
use std::hash::Hash;
use std::sync::Arc;

use levada_model::{
    Principal, ShareUse, ShareUsed, TicketSubject, check_share, leaves_reserve, share_of, share_of_subject,
};
use levada_threads::boxed;
use parking_lot::Mutex;
use thiserror::Error;
use tokio::sync::oneshot;

/// The permits; clones are the same ones.
#[derive(Clone)]
pub struct PermitPool(Arc<Shared>);

/// Separate permits for each key, such as for each module.
pub struct PermitPoolsByKey<K> {
    what: &'static str,
    limit: usize,
    all: Mutex<HashMap<K, PermitPool>>,
}

/// One permit, until this is dropped.
pub struct Permit {
    permits: PermitPool,
    who: Principal,
}

/// Why a principal gets no permit now.
#[derive(Clone, Debug, PartialEq, Eq, Error)]
pub enum NoPermit {
    /// No permit is free.
    #[error("all {limit} {what} are in use")]
    Full {
        /// What the permits are for.
        what: &'static str,
        limit: usize,
    },
    /// The free ones are for other principals.
    #[error(transparent)]
    Reserved(#[from] ShareUsed),
    /// The free ones are for other subjects of the principal's tickets.
    #[error("the subject {subject} has its share of the {what}, and the rest is in use or reserved for others")]
    SubjectShare {
        subject: TicketSubject,
        /// What the permits are for.
        what: &'static str,
    },
}

struct Shared {
    what: &'static str,
    limit: usize,
    state: Mutex<State>,
}

#[derive(Default)]
struct State {
    taken: usize,
    taken_by: HashMap<Principal, usize>,
    taken_by_subject: HashMap<TicketSubject, usize>,
    /// The waiting calls by principal, next one first. Each waits because no permit is free, or because it has its
    /// whole share.
    waiting: VecDeque<(Principal, VecDeque<oneshot::Sender<Permit>>)>,
}

impl PermitPool {
    /// `what` names them in errors, such as "queries of this node".
    pub fn new(limit: usize, what: &'static str) -> Self {
        Self(Arc::new(Shared { what, limit, state: Mutex::default() }))
    }

    /// The number of permits that are in use.
    pub fn taken(&self) -> usize {
        self.0.state.lock().taken
    }

    /// A permit without a wait.
    pub fn try_take(&self, who: &Principal) -> Result<Permit, NoPermit> {
        self.take_in(&mut self.0.state.lock(), who)
    }

    /// Waits for a permit. The calls of one principal get theirs in order.
    #[boxed]
    pub async fn take(&self, who: &Principal) -> Permit {
        match self.take_or_queue(who) {
            Ok(permit) => permit,
            Err(later) => later.await.expect("only the sender of a dropped call is dropped"),
        }
    }

    fn take_or_queue(&self, who: &Principal) -> Result<Permit, oneshot::Receiver<Permit>> {
        let mut state = self.0.state.lock();
        self.take_in(&mut state, who).map_err(|_| {
            let (sender, receiver) = oneshot::channel();
            match state.waiting.iter_mut().find(|(waiting, _)| waiting.account() == who.account()) {
                Some((_, calls)) => {
                    if calls.len() == calls.capacity() {
                        calls.retain(|call| !call.is_closed());
                    }
                    calls.push_back(sender);
                }
                None => state.waiting.push_back((who.clone(), [sender].into())),
            }
            receiver
        })
    }

    fn take_in(&self, state: &mut State, who: &Principal) -> Result<Permit, NoPermit> {
        let Shared { what, limit, .. } = *self.0;
        if state.taken >= limit {
            return Err(NoPermit::Full { what, limit });
        }
        let own = state.taken_by.get(who).copied().unwrap_or(0);
        check_share(who, what, limit, ShareUse { all: state.taken, own, new: 1 })?;
        if let Some(subject) = who.subject() {
            let left = limit - (state.taken - own);
            let allowed = if leaves_reserve(who) { share_of(left) } else { left };
            let of_subject = state.taken_by_subject.get(subject).copied().unwrap_or(0);
            if of_subject >= share_of_subject(allowed, own, of_subject) {
                return Err(NoPermit::SubjectShare { subject: subject.clone(), what });
            }
            state.taken_by_subject.insert(subject.clone(), of_subject + 1);
        }
        state.taken += 1;
        state.taken_by.insert(who.clone(), own + 1);
        Ok(Permit { permits: self.clone(), who: who.clone() })
    }

    /// The next waiting call that may have a permit, with that permit.
    fn next_grant(&self, state: &mut State) -> Option<(oneshot::Sender<Permit>, Permit)> {
        let mut index = 0;
        while let Some((who, calls)) = state.waiting.get_mut(index) {
            while calls.pop_front_if(|call| call.is_closed()).is_some() {}
            if calls.is_empty() {
                state.waiting.remove(index);
                continue;
            }
            let who = who.clone();
            if let Ok(permit) = self.take_in(state, &who) {
                let (who, mut calls) = state.waiting.remove(index).expect("it was just read");
                let call = calls.pop_front().expect("it is not empty");
                state.waiting.push_back((who, calls));
                return Some((call, permit));
            }
            index += 1;
        }
        None
    }
}

impl Permit {
    pub fn who(&self) -> &Principal {
        &self.who
    }
}

impl<K: Eq + Hash> PermitPoolsByKey<K> {
    /// Each key gets `limit` permits. `what` names them in errors.
    pub fn new(limit: usize, what: &'static str) -> Self {
        Self { what, limit, all: Mutex::default() }
    }

    /// The permits of a key.
    pub fn of(&self, key: K) -> PermitPool {
        let mut all = self.all.lock();
        if !all.contains_key(&key) {
            all.retain(|_, permits| Arc::strong_count(&permits.0) > 1);
        }
        all.entry(key).or_insert_with(|| PermitPool::new(self.limit, self.what)).clone()
    }
}

impl Drop for Permit {
    fn drop(&mut self) {
        let mut state = self.permits.0.state.lock();
        state.taken -= 1;
        count_down(&mut state.taken_by, &self.who);
        if let Some(subject) = self.who.subject() {
            count_down(&mut state.taken_by_subject, subject);
        }
        let grants: Vec<_> = std::iter::from_fn(|| self.permits.next_grant(&mut state)).collect();
        drop(state);
        for (call, permit) in grants {
            // If the call was just dropped, the permit goes to the next one.
            drop(call.send(permit));
        }
    }
}

fn count_down<K: Eq + Hash>(counts: &mut HashMap<K, usize>, key: &K) {
    let count = counts.get_mut(key).expect("it has a permit");
    *count -= 1;
    if *count == 0 {
        counts.remove(key);
    }
}

#[cfg(test)]
mod tests {
    use futures_util::FutureExt;
    use levada_model::{Login, RequestSource};

    use super::*;

    #[test]
    fn the_subjects_of_a_principal_divide_its_share_and_leave_the_reserve_of_other_principals() {
        for (principal, expected) in [("shop", [562, 141, 35]), ("anonymous", [750, 187, 47])] {
            let permits = PermitPool::new(1_000, "permits");
            let taken = ["a", "b", "c"].map(|subject| {
                let login = Login { ticket_subject: Some(subject.into()), ..Login::default() };
                let who = Principal::new(principal, login, RequestSource::default());
                std::iter::from_fn(|| permits.try_take(&who).ok()).collect::<Vec<_>>()
            });
            assert_eq!(taken.each_ref().map(Vec::len), expected, "{principal}");
            drop(taken);
            assert!(permits.0.state.lock().taken_by_subject.is_empty());
        }
    }

    #[test]
    fn a_principal_leaves_the_reserve_and_its_long_queue_delays_another_by_one_turn() {
        let permits = PermitPool::new(4, "permits");
        let [a, b, c] = ["a", "b", "c"].map(Principal::named);
        let mut of_a: Vec<_> = std::iter::from_fn(|| permits.try_take(&a).ok()).collect();
        let error = permits.try_take(&a).err().expect("it has its share").to_string();
        assert_eq!(error, "a has 3 of the 4 permits, and the rest is in use or reserved for other principals");
        let of_b = permits.try_take(&b).expect("the reserve");
        assert!(matches!(permits.try_take(&Principal::operator()), Err(NoPermit::Full { .. })));

        let mut calls = [&b, &b, &b, &c].map(|who| Box::pin(permits.take(who)));
        assert!(calls.iter_mut().all(|call| call.now_or_never().is_none()));
        let [dropped, second, mut third, of_c] = calls;
        drop((dropped, of_b));
        drop(second.now_or_never().expect("it is the first of b that still waits"));
        let of_c = of_c.now_or_never().expect("b has had its turn");
        assert!((&mut third).now_or_never().is_none());
        of_a.clear();
        drop((of_c, third.now_or_never().expect("permits are free")));
        assert_eq!(permits.taken(), 0);
    }
}
