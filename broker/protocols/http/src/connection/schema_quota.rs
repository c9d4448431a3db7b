//! Reads of the schema registry count for the quota of bytes out.
//!
//! A deserializer fails if it cannot get a schema, and its consumer often has a small debt. So a read waits for a short
//! debt, and only a long one gives 429.

use std::time::Duration;

use axum::response::Response;
use http::Method;
use http::request::Parts;
use http_body::Body as _;
use levada_access::{Quota, QuotaExceeded};
use levada_engine::Meter;
use tokio::time::{Instant, sleep_until};

use crate::response::is_registry_path;
use crate::state::{AppState, HasQuota};

const WAIT_MAX: Duration = Duration::from_secs(5);

/// The quota for one request.
pub(super) struct SchemaQuota(Meter);

impl SchemaQuota {
    /// Returns `None` unless a principal with quotas reads the registry.
    pub(super) fn of(parts: &Parts, state: &AppState) -> Option<Self> {
        parts.extensions.get::<HasQuota>()?;
        if parts.method != Method::GET || !is_registry_path(parts.uri.path()) {
            return None;
        }
        Some(Self(state.engine().ok()?.meter(parts.extensions.get()?)))
    }

    pub(super) async fn wait(&self) -> Result<(), QuotaExceeded> {
        match self.0.check(Quota::BytesOut) {
            Err(exceeded) if exceeded.wait <= WAIT_MAX => {
                sleep_until(Instant::now() + exceeded.wait).await;
                Ok(())
            }
            checked => checked,
        }
    }

    pub(super) fn charge(&self, response: &Response) {
        self.0.charge(Quota::BytesOut, response.body().size_hint().lower() as usize);
    }
}
