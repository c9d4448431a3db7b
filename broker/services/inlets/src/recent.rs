//! The last deliveries of an inlet at this node, in memory.

use std::collections::VecDeque;

use http::StatusCode;
use levada_api::{InletCounts, InletDelivery, InletHealth};
use levada_model::limits::INLET_DELIVERIES_LISTED_MAX;

/// Each kind has its own list. So neither good deliveries nor the requests of strangers push out a failure.
#[derive(Default)]
pub(crate) struct RecentDeliveries {
    good: VecDeque<InletDelivery>,
    failed: VecDeque<InletDelivery>,
    unauthenticated: VecDeque<InletDelivery>,
    /// Challenges and tests of the address. They pass also while each delivery fails, so they do not change the health.
    tests: VecDeque<InletDelivery>,
    pub(crate) health: Option<InletHealth>,
}

impl RecentDeliveries {
    pub(crate) fn push(&mut self, delivery: InletDelivery) {
        let InletDelivery { at, status, counts, .. } = delivery;
        let is_good = status == StatusCode::OK && counts.dead_letters == 0;
        let is_test = matches!(delivery.event_type.as_deref(), Some("challenge" | "test"));
        if is_good && is_test && counts == InletCounts::default() {
            return push_newest(&mut self.tests, delivery);
        }
        let health = InletHealth { at, status, counts, last_success_at: is_good.then_some(at) };
        self.health = Some(self.health.map_or(health, |before| before.merge(health)));
        let list = if status == StatusCode::UNAUTHORIZED {
            &mut self.unauthenticated
        } else if is_good {
            &mut self.good
        } else {
            &mut self.failed
        };
        push_newest(list, delivery);
    }

    pub(crate) fn all(&self) -> Vec<InletDelivery> {
        [&self.good, &self.failed, &self.unauthenticated, &self.tests].into_iter().flatten().cloned().collect()
    }
}

fn push_newest(list: &mut VecDeque<InletDelivery>, delivery: InletDelivery) {
    list.truncate(INLET_DELIVERIES_LISTED_MAX - 1);
    list.push_front(delivery);
}
