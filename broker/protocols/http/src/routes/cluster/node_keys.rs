//! TLS between the nodes, and invitations.

use http::StatusCode;
use levada_api::NodeInvitation;

use crate::openapi::{ApiRouter, operation};
use crate::request::NoParams;
use crate::response::{Json, ProblemResponse};
use crate::state::EngineCall;

/// The routes of this file.
pub(super) fn routes() -> ApiRouter {
    ApiRouter::default().route(operation!(secure)).route(operation!(invite))
}

/// Turn on TLS between the nodes
///
/// All nodes must be running. They exchange keys, and from then on refuse calls from each other without TLS. This
/// cannot be undone, and the cluster's shared secret stops working. Clients are not affected. Creating the first
/// principal or the first invitation also turns on TLS between the nodes.
///
/// The caller must authenticate, even if the broker does not otherwise require authentication.
#[utoipa::path(post, path = "/v1/cluster/secure", operation_id = "secure_cluster", tag = "Cluster",
    responses((status = 204, description = "The nodes call each other only over TLS")))]
async fn secure(EngineCall(engine, who): EngineCall, _: NoParams) -> Result<StatusCode, ProblemResponse> {
    engine.secure_cluster(&who).await?;
    Ok(StatusCode::NO_CONTENT)
}

/// Invite a node to join the cluster
///
/// An invitation lets one node join, and is valid for an hour. Creating it also turns on TLS between the nodes.
#[utoipa::path(post, path = "/v1/cluster/invitations", operation_id = "create_invitation", tag = "Cluster",
    responses((status = 201, description = "The invitation. It is a secret, and is shown once", body = NodeInvitation)))]
async fn invite(
    EngineCall(engine, who): EngineCall,
    _: NoParams,
) -> Result<(StatusCode, Json<NodeInvitation>), ProblemResponse> {
    let issued = engine.invite_node(&who).await?;
    let invitation = NodeInvitation { invitation: issued.secret.expose().to_owned(), expires_at: issued.expires.0 };
    Ok((StatusCode::CREATED, Json(invitation)))
}
