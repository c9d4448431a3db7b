//! What the descriptions of groups and processors say about the future of their lag.

use serde::{Deserialize, Serialize};
use utoipa::ToSchema;

/// How to read `catch_up_ms` and `loss_in_ms`.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct Forecast {
    /// Whether null means never.
    pub state: ForecastState,
    /// The forecast in one or two sentences, for people.
    pub text: String,
}

/// `known`: null means never. `measuring`: the reader or a producer has only just begun, and `loss_in_ms` assumes that
/// nothing more is read. `unavailable`: a node or the object store does not answer, or a node has an older version.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
#[serde(rename_all = "kebab-case")]
pub enum ForecastState {
    /// Null means never.
    Known,
    /// The rates are not known yet.
    Measuring,
    /// Not all partitions have answered.
    Unavailable,
}
