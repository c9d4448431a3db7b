//! Joins and syncs of classic members wait for other members. Their responses come from later steps, and are routed by
//! a token.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};

use levada_coordinator::{ClassicResponse, ClassicResult, Coordinator, Now, Step};
use levada_model::{GroupName, MemberId};
use levada_topic_catalog::Catalog;
use parking_lot::Mutex;
use tokio::sync::{Notify, oneshot};

use super::GroupCoordinator;
use super::kind::Watched;
use crate::shards::{Receipt, ShardError};

/// The waiting requests of all groups, by their tokens.
#[derive(Default)]
pub(super) struct WaitingRequests {
    senders: Mutex<BTreeMap<u64, oneshot::Sender<(ClassicResult, Receipt)>>>,
    next_token: AtomicU64,
}

/// Removes a request when its future is dropped.
struct Registration<'a> {
    requests: &'a WaitingRequests,
    token: u64,
}

impl WaitingRequests {
    /// Passes a response to its request, if that still waits. `receipt` is for the step of the response.
    pub(super) fn respond(&self, response: ClassicResponse, receipt: Receipt) {
        if let Some(sender) = self.senders.lock().remove(&response.token) {
            drop(sender.send((response.result, receipt)));
        }
    }
}

impl Drop for Registration<'_> {
    fn drop(&mut self) {
        self.requests.senders.lock().remove(&self.token);
    }
}

impl GroupCoordinator {
    /// Runs a step with a new token. Returns the response with this token, when the step of the response is durable.
    pub(super) async fn request_with_token(
        &self,
        group: &GroupName,
        member: &MemberId,
        step: impl FnOnce(&mut Coordinator, Now, &Catalog, u64) -> Step<()>,
    ) -> Result<ClassicResult, ShardError> {
        let requests = &self.set().kind().waiting;
        let token = requests.next_token.fetch_add(1, Ordering::Relaxed);
        let (sender, mut response) = oneshot::channel();
        requests.senders.lock().insert(token, sender);
        let _registration = Registration { requests, token };
        // It is notified when the coordinator closes or is loaded again.
        let woken = Arc::new(Notify::new());
        let _watch = self.watches().register(&Watched::Member(member.clone()), &woken);
        self.step(|machine, now, topics| step(machine, now, topics, token)).await?;
        let received = loop {
            tokio::select! {
                biased;
                received = &mut response => break received.ok(),
                () = woken.notified() => {}
            }
            if self.context().is_closing() {
                return Err(ShardError::Closing);
            }
            if self.read_loaded(|machine| machine.is_waiting(group, token)) != Some(true) {
                break response.try_recv().ok();
            }
        };
        let (result, receipt) = received.ok_or(ShardError::Loading)?;
        receipt.durable().await.map(|()| result)
    }
}
