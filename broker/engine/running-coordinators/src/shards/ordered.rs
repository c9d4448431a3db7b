//! Calls that must not run after a later call of the same client.
//!
//! A node may pass a call on and die. That call can arrive after the client's retry at another node, and undo what
//! followed. So such a call names the change before it, and runs only if that is still the last. Only a live caller
//! tries again.

use levada_model::LeaderEpoch;
use serde::{Deserialize, Serialize};

use super::error::CallError;
use super::{CoordinatorHandle, Kind, Route};

/// The last change that a call must follow, if there is one. `C` identifies it within one epoch of the coordinator.
pub(crate) type LastChange<C> = Option<(LeaderEpoch, C)>;

/// What a coordinator did with a call that names the last change.
#[derive(Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub enum OrderedReply<T, C> {
    Done(T),
    /// The call did not run, because it must name this change.
    RepeatAfter(LastChange<C>),
}

impl<K: Kind> CoordinatorHandle<K> {
    /// The reply for a call that has not named the `last` change. A single node gets no calls from others, and rejects
    /// none.
    pub(crate) fn reject_outdated<T, C: Copy + PartialEq>(
        &self,
        named: LastChange<C>,
        last: Option<C>,
    ) -> Option<OrderedReply<T, C>> {
        let last = last.map(|change| (self.epoch, change));
        (named != last && !self.context().is_alone()).then_some(OrderedReply::RepeatAfter(last))
    }
}

impl<K: Kind> Route<K> {
    /// Makes a call with the last change that the coordinator has reported, until it runs.
    pub(crate) async fn call_in_order<T, C: Copy, F>(&self, call: impl Fn(LastChange<C>) -> F) -> Result<T, K::Error>
    where
        F: Future<Output = Result<OrderedReply<T, C>, K::Error>>,
    {
        let mut last = None;
        let mut is_repeat = false;
        loop {
            match call(last).await {
                Ok(OrderedReply::Done(result)) => return Ok(result),
                Ok(OrderedReply::RepeatAfter(other)) => (last, is_repeat) = (other, true),
                Err(error) => {
                    // The try before may have run at an earlier coordinator.
                    if is_repeat && let Some(cause) = error.failover_cause(self.index(), true) {
                        return Err(error.after(cause.or_possible(true)));
                    }
                    return Err(error);
                }
            }
        }
    }
}
