//! Keeps a connection within the quotas of its principal (KIP-219).
//!
//! The request that uses up a balance gets its response at once, with the time to wait. The broker reads no further
//! request that needs this balance until it is positive again, on any connection of the principal. So a new connection
//! gains nothing. Only a producer of small requests continues meanwhile, within the reserve of the quota.

use std::time::Duration;

use levada_access::{Quota, QuotaExceeded};
use levada_engine::{Engine, Meter};
use levada_model::Principal;
use tokio::time::{Instant, sleep_until};

use crate::api::{Wait, is_open};
use crate::codec::{Api, ApiRequest};
use crate::messages::produce;

/// The quotas that count for one request.
pub(super) struct Throttle {
    meter: Meter,
    quotas: &'static [Quota],
    /// How long the request has waited.
    pub(super) waited: Duration,
}

impl Throttle {
    /// Returns when the principal may send a request of this API. It fails after `wait_max`, because the broker does
    /// not notice meanwhile that the client has left. `bytes` decides whether a Produce request is small.
    pub(super) async fn pass(
        engine: &Engine,
        who: &Principal,
        api: &Api,
        bytes: usize,
        wait_max: Duration,
    ) -> Result<Self, QuotaExceeded> {
        let quotas: &[_] = if api.key == produce::Request::API.key {
            &[Quota::Requests, Quota::BytesIn, Quota::ModuleMs]
        } else if Wait::of(api) == Wait::ForRecords {
            &[Quota::Requests, Quota::BytesOut]
        } else if is_open(api) {
            // A client must be able to renew its login in time.
            &[]
        } else {
            &[Quota::Requests]
        };
        let mut waited = Duration::ZERO;
        loop {
            let throttle = Self { meter: engine.meter(who), quotas, waited };
            let pause = match throttle.longest_wait(bytes) {
                None => return Ok(throttle),
                Some(exceeded) if waited >= wait_max => return Err(exceeded),
                Some(exceeded) => exceeded.pause(),
            };
            sleep_until(Instant::now() + pause).await;
            waited += pause;
        }
    }

    /// Counts the request, with the bytes of its frame and of the records that it has read. The engine counts the time
    /// of modules.
    pub(super) fn charge(&self, frame_bytes: usize, read_bytes: usize) {
        for quota in self.quotas {
            match quota {
                Quota::Requests => self.meter.charge(*quota, 1),
                Quota::BytesIn => self.meter.charge_incoming(frame_bytes),
                Quota::BytesOut => self.meter.charge(*quota, read_bytes),
                Quota::ModuleMs | Quota::Connections => (),
            }
        }
    }

    /// `throttle_time_ms` of the response.
    pub(super) fn wait_ms(&self, frame_bytes: usize) -> i32 {
        self.longest_wait(frame_bytes).map_or(0, |exceeded| exceeded.wait.as_millis().try_into().unwrap_or(i32::MAX))
    }

    fn longest_wait(&self, frame_bytes: usize) -> Option<QuotaExceeded> {
        let checks = self.quotas.iter().map(|quota| match quota {
            Quota::BytesIn => self.meter.check_incoming(frame_bytes),
            _ => self.meter.check(*quota),
        });
        checks.filter_map(Result::err).max_by_key(|exceeded| exceeded.wait)
    }
}
