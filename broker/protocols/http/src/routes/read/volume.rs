//! `GET …/volume`: how much a topic has of each period of time.

use std::time::Duration;

use http::HeaderMap;
use levada_api::media::JSON;
use levada_api::{ErrorCode, Problem, TopicVolume};
use levada_engine::VolumeRequest;
use levada_model::Timestamp;
use levada_model::limits::VOLUME_MS_MAX;
use levada_model::limits::{VOLUME_BUCKETS_DEFAULT, VOLUME_BUCKETS_MAX};
use tokio::time::timeout;

use crate::problems::fetch;
use crate::request::{Params, TopicPath, accepts, invalid_value};
use crate::response::{Json, ProblemResponse};
use crate::state::EngineCall;

/// Count a topic's records over time (histogram)
///
/// Each bucket counts the offsets between the positions `time:START` and `time:END`, summed over all partitions.
/// Because it counts offsets, it includes transaction markers, aborted records and records that compaction has removed.
/// A record whose timestamp is older than that of a preceding record counts in the bucket of that preceding record. If
/// counting takes more than 15 seconds, the request fails with 503 `overloaded`.
#[utoipa::path(get, path = "/v1/topics/{topic}/volume", operation_id = "read_volume", tag = "Read",
    params(
        ("from" = Option<u64>, Query, description = "The start, in milliseconds since 1970 or as a date; by default the time of the first record"),
        ("to" = Option<u64>, Query, description = "The end, which is not included; by default now"),
        ("buckets" = Option<u64>, Query, minimum = 1, description = "The maximum number of buckets: 100 by default, at \
            most 1000, and at most 20000 divided by the number of partitions. A bucket spans a whole number of \
            milliseconds, so the response may have fewer buckets"),
    ),
    responses(
        (status = 200, description = "The buckets", body = TopicVolume),
        (status = 422, description = "`integer-too-large`: a number exceeds 2^53 - 1"),
    ))]
pub(super) async fn read_volume(
    EngineCall(engine, who): EngineCall,
    TopicPath(topic): TopicPath,
    mut params: Params,
    headers: HeaderMap,
) -> Result<Json<TopicVolume>, ProblemResponse> {
    accepts(&headers, &[JSON])?;
    let from = params.time("from")?;
    let to = params.time("to")?;
    let buckets = params.clamped("buckets", 1, VOLUME_BUCKETS_DEFAULT, VOLUME_BUCKETS_MAX)?;
    params.finish()?;
    let earliest = from.unwrap_or(Timestamp(0));
    if let Some(to) = to.filter(|to| *to <= earliest) {
        return Err(invalid_value("to", format!("a time after {}", earliest.0), &to.0.to_string()).into());
    }
    let volume = in_time(engine.volume(&who, &topic, VolumeRequest { from, to, buckets })).await?;
    Ok(Json(volume.map_err(|error| fetch::problem(&error))?))
}

/// Stops a count that takes too long.
async fn in_time<T>(count: impl Future<Output = T>) -> Result<T, Problem> {
    timeout(Duration::from_millis(VOLUME_MS_MAX), count).await.map_err(|_| {
        let detail = format!("the volume was not counted within {VOLUME_MS_MAX} ms; ask for fewer buckets");
        Problem::new(ErrorCode::Overloaded, detail).limited("milliseconds per volume", VOLUME_MS_MAX)
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test(start_paused = true)]
    async fn a_count_without_an_end_is_stopped_with_the_limit() {
        let problem = in_time(std::future::pending::<()>()).await.expect_err("it never ends");
        assert_eq!((problem.status, problem.members.limit_value), (503, Some(VOLUME_MS_MAX)));
    }
}
