//! `POST …/{transaction}/offsets`: adds offsets of a group to a transaction.

use levada_api::{PendingOffsets, Problem, TransactionOffsets};
use levada_engine::TransactionOffset;
use levada_model::{GroupName, MemberId};

use crate::problems::transactions::{RequestOffsets, problem_with_offsets};
use crate::problems::{blame_field, group_name, unknown_member};
use crate::request::{JsonBody, NoParams, TransactionPath};
use crate::response::{Json, ProblemResponse};
use crate::routes::groups::{group_places, read_partitions};
use crate::state::EngineCall;

/// Commit a consumer group's offsets as part of a transaction
///
/// The group's offsets change only when the transaction commits, and stay unchanged if it aborts. With `member_id`, the
/// same rules apply as for the member's own commits. Without `member_id`, the group must have no members. If you add
/// several offsets for one partition to a transaction, the last one wins.
#[utoipa::path(post, path = "/v1/transactions/{transaction}/offsets", operation_id = "add_transaction_offsets", tag = "Transactions",
    request_body = TransactionOffsets,
    responses(
        (status = 200, description = "The offsets are in the transaction", body = PendingOffsets),
        (status = 403, description = "`producer-fenced`: another producer with the same transactional id has aborted \
            the transaction"),
        (status = 404, description = "`transaction-not-found`; `unknown-member`: join again"),
        (status = 409, description = "`transaction-ended`; `illegal-generation`: the member does not own the partitions; \
            `group-not-empty`: the group has members, and the request has no `member_id`"),
        (status = 422, description = "`invalid-field`; `invalid-offset`: the topic or partition does not exist, or the offset is beyond its end"),
    ))]
pub(super) async fn add_offsets(
    EngineCall(engine, who): EngineCall,
    _: NoParams,
    TransactionPath(transaction): TransactionPath,
    JsonBody(offsets): JsonBody<TransactionOffsets>,
) -> Result<Json<PendingOffsets>, ProblemResponse> {
    let request = offsets_request(&offsets, "")?;
    let group = request.group.clone();
    let added = engine.add_transaction_offsets(&who, transaction, request).await;
    added.map_err(|error| problem_with_offsets(error, Some(&RequestOffsets { group: &group, pointer: "" })))?;
    Ok(Json(PendingOffsets { pending: offsets.offsets }))
}

/// Converts offsets for the engine; `pointer` is the JSON pointer of their object.
pub(super) fn offsets_request(
    offsets: &TransactionOffsets,
    pointer: &str,
) -> Result<levada_engine::TransactionOffsets, Problem> {
    let group = GroupName::new(&offsets.group)
        .map_err(|error| group_name(&error).at(format!("{pointer}/group"), error.to_string()))?;
    // A text that cannot be an id is the id of no member.
    let member_id = offsets.member_id.as_deref().map(|id| {
        MemberId::new(id).map_err(|_| blame_field(unknown_member(&group, id), &format!("{pointer}/member_id")))
    });
    let member_id = member_id.transpose()?;
    let list = format!("{pointer}/offsets");
    let offsets = read_partitions(list.trim_start_matches('/'), group_places(&offsets.offsets))?;
    let offsets =
        offsets.into_iter().map(|(topic, partition, offset)| TransactionOffset { topic, partition, offset }).collect();
    Ok(levada_engine::TransactionOffsets { group, member_id, offsets })
}
