//! The lag forecast in the descriptions of groups and processors.

use serde::{Deserialize, Serialize};
use utoipa::ToSchema;

/// The status of a lag forecast, which says how to interpret `catch_up_ms` and `loss_in_ms`.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct Forecast {
    /// Whether the forecast is known. If it is, a null `catch_up_ms` or `loss_in_ms` means never.
    pub state: ForecastState,
    /// A human-readable summary of the forecast, in one or two sentences.
    pub text: String,
}

/// Whether a lag forecast is known. `known`: a null time means never. `measuring`: the reader or a producer has only
/// just started, and `loss_in_ms` assumes that nothing more is read. `unavailable`: a node or object storage is not
/// responding, or the reader has not committed and its start is not known.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
#[serde(rename_all = "kebab-case")]
pub enum ForecastState {
    /// The forecast is known, so a null time means never.
    Known,
    /// The throughput is not known yet.
    Measuring,
    /// Not all partitions have answered, or the reader's position in one of them is not known.
    Unavailable,
}
