//! Keeps a connection within the quotas of its principal (KIP-219).
//!
//! The request that uses up a balance gets its response at once, with the time to wait. The broker reads no further request that
//! needs this balance until it is positive again, on any connection of the principal. So a new connection gains nothing.

use std::time::Duration;

use levada_access::{Quota, QuotaExceeded};
use levada_engine::{Engine, Meter};
use levada_model::Principal;
use tokio::time::{Instant, sleep_until};

use crate::api::is_open;
use crate::codec::{Api, ApiRequest};
use crate::messages::{fetch, produce};

/// The quotas that count for one request.
pub(super) struct Throttle {
    meter: Meter,
    quotas: &'static [Quota],
}

impl Throttle {
    /// Returns when the principal may send a request of this API. It fails after `wait_max`, because the broker does not notice
    /// meanwhile that the client has left.
    pub(super) async fn pass(
        engine: &Engine,
        who: &Principal,
        api: &Api,
        wait_max: Duration,
    ) -> Result<Self, QuotaExceeded> {
        let quotas: &[_] = if api.key == produce::Request::API.key {
            &[Quota::Requests, Quota::BytesIn, Quota::ModuleMs]
        } else if api.key == fetch::Request::API.key {
            &[Quota::Requests, Quota::BytesOut]
        } else if is_open(api) {
            // A client must be able to renew its login in time.
            &[]
        } else {
            &[Quota::Requests]
        };
        let mut waited = Duration::ZERO;
        loop {
            let throttle = Self { meter: engine.meter(who), quotas };
            let pause = match throttle.longest_wait() {
                None => return Ok(throttle),
                Some(exceeded) if waited >= wait_max => return Err(exceeded),
                Some(exceeded) => exceeded.pause(),
            };
            sleep_until(Instant::now() + pause).await;
            waited += pause;
        }
    }

    /// Counts the request, with the bytes of its frame and of the records that it has read. The engine counts the time of modules.
    pub(super) fn charge(&self, frame_bytes: usize, read_bytes: usize) {
        for (quota, amount) in [(Quota::Requests, 1), (Quota::BytesIn, frame_bytes), (Quota::BytesOut, read_bytes)] {
            if self.quotas.contains(&quota) {
                self.meter.charge(quota, amount);
            }
        }
    }

    /// `throttle_time_ms` of the response.
    pub(super) fn wait_ms(&self) -> i32 {
        self.longest_wait().map_or(0, |exceeded| exceeded.wait.as_millis().try_into().unwrap_or(i32::MAX))
    }

    fn longest_wait(&self) -> Option<QuotaExceeded> {
        self.quotas.iter().filter_map(|quota| self.meter.check(*quota).err()).max_by_key(|exceeded| exceeded.wait)
    }
}
