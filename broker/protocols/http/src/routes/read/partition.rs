//! `GET …/partitions/{partition}/records`: a read of one partition, in one of three forms.

use axum::Extension;
use axum::response::Response;
use http::HeaderMap;
use levada_access::Quota;
use levada_api::media::{JSON, NDJSON, RECORD_BATCH};
use levada_api::{ErrorCode, PartitionRecords, Problem, ReadRecord};
use levada_engine::{FetchRequest, Fetched, ReadForm};
use levada_model::limits::{READ_RECORDS_DEFAULT, READ_RECORDS_MAX};

use super::params::{FilterParams, FilterRequest, SizeParams, Sizes, isolation, partition_start, sizes, value_form};
use super::response;
use crate::openapi::Binary;
use crate::problems::fetch;
use crate::request::{Params, PartitionPath, accepts};
use crate::response::ProblemResponse;
use crate::routes::throttle::Throttle;
use crate::state::{EngineCall, PlainSocket};

/// Read (consume) records from a partition
///
/// Depending on `Accept`, the response is JSON, one record per line (`application/x-ndjson`), or record batches exactly
/// as they are stored (`application/vnd.levada.record-batch`). The last two formats report offsets in response headers.
/// Record batches begin with the batch that contains the requested offset, and include transaction markers. The first
/// record is always returned in full, even if it exceeds `max_bytes`.
#[utoipa::path(get, path = "/v1/topics/{topic}/partitions/{partition}/records", operation_id = "read_partition",
    tag = "Read",
    params(
        ("partition" = u32, Path, description = "The partition's number"),
        ("offset" = Option<String>, Query, description = "Where to begin: an offset, `earliest` (the default), \
            `latest`, `time:MS` or `time:DATE` (the first record at or after that time), or `tail:N` (the last N \
            records)",
            pattern = "^([0-9]{1,15}|earliest|latest|time:.{1,100}|tail:[0-9]{1,15})$"),
        SizeParams,
        FilterParams,
    ),
    responses(
        (status = 200, description = "The records; an empty list if there is nothing to read yet",
            headers(
                ("levada-next-offset" = u64, description = "The offset to read next (NDJSON and record batches)"),
                ("levada-high-watermark" = u64, description = "The high watermark, which is the end of the partition \
                    (NDJSON and record batches)"),
                ("levada-last-stable-offset" = u64, description = "The last stable offset, where a `read_committed` \
                    read ends (NDJSON and record batches)"),
                ("levada-log-start-offset" = u64, description = "The first offset in the partition (NDJSON and record \
                    batches)"),
                ("levada-aborted-transactions" = Option<String>, description = "Record batches with `read_committed`: a JSON list of \
                    `{\"producer_id\",\"first_offset\",\"last_offset\"}`, the first 64 aborted transactions in the response. Ignore \
                    their batches"),
                ("levada-gaps" = Option<String>, description = "The `gaps` field of the JSON response, as a JSON array \
                    (NDJSON and record batches)"),
            ),
            content(
                (PartitionRecords = "application/json"),
                (ReadRecord = "application/x-ndjson"),
                (inline(Binary) = "application/vnd.levada.record-batch"),
            )),
        (status = 404, description = "`topic-not-found`, `partition-not-found`, `module-not-found`"),
        (status = 410, description = "`offset-out-of-range`: the offset is below `log_start_offset`"),
        (status = 416, description = "`offset-beyond-end`: the offset is beyond `high_watermark`"),
        (status = 422, description = "`integer-too-large`: a number exceeds 2^53 - 1; `invalid-module-config`: the \
            filter is not a transform, or does not accept the config"),
    ))]
pub(super) async fn read_partition(
    EngineCall(engine, who): EngineCall,
    PartitionPath(topic, partition): PartitionPath,
    mut params: Params,
    socket: Option<Extension<PlainSocket>>,
    headers: HeaderMap,
) -> Result<Response, ProblemResponse> {
    let media = accepts(&headers, &[JSON, NDJSON, RECORD_BATCH])?;
    let from = params.value("offset", partition_start)?.unwrap_or_default();
    // Stored batches are returned whole, so a limit of records would only return some of them twice.
    let records_default = if media == RECORD_BATCH { READ_RECORDS_MAX } else { READ_RECORDS_DEFAULT };
    let Sizes { max_records, max_bytes, wait } = sizes(&mut params, records_default)?;
    let isolation = isolation(&mut params)?;
    let form = value_form(&mut params)?;
    let filter = FilterRequest::read(&mut params)?;
    params.finish()?;
    let throttle = Throttle::admit(&engine, &who, Quota::BytesOut)?;
    let filter = match filter {
        Some(_) if media == RECORD_BATCH => {
            let detail = "a filter does not work with record batches, which are returned as they are stored";
            return Err(Problem::new(ErrorCode::InvalidParameter, detail).into());
        }
        Some(filter) => Some(filter.open(&engine, &who).await?),
        None => None,
    };
    let read_form = match media {
        RECORD_BATCH if socket.is_some() => ReadForm::Mapped,
        RECORD_BATCH => ReadForm::Stored,
        _ => ReadForm::Records,
    };
    let request = FetchRequest { from, max_records, max_bytes, wait, isolation, filter, form: read_form };
    let fetched = engine.fetch(&who, &topic, partition, request).await.map_err(|error| fetch::problem(&error))?;
    Ok(throttle.count_response(match media {
        RECORD_BATCH => response::batches(fetched),
        NDJSON => response::ndjson(fetched, form)?,
        _ => {
            let rest = offsets_as_members(&fetched);
            response::json(vec![fetched], form, &rest)?
        }
    }))
}

fn offsets_as_members(fetched: &Fetched) -> String {
    format!(
        "\"next_offset\":{},\"high_watermark\":{},\"last_stable_offset\":{},\"log_start_offset\":{}",
        fetched.next_offset, fetched.high_watermark, fetched.last_stable_offset, fetched.log_start_offset
    )
}
