//! TLS between the nodes, and invitations.

use http::StatusCode;
use levada_api::NodeInvitation;

use crate::openapi::{ApiRouter, operation};
use crate::request::NoParams;
use crate::response::{Json, ProblemResponse};
use crate::state::{Caller, OpenEngine};

/// The routes of this file.
pub(super) fn routes() -> ApiRouter {
    ApiRouter::default().route(operation!(secure)).route(operation!(invite))
}

/// Turn on TLS between the nodes
///
/// All nodes must run. They exchange their keys, and then accept no call without TLS: the shared secret ends for ever.
/// Clients notice nothing. The first principal and the first invitation do this too. It needs a login, also on a broker
/// that has none.
#[utoipa::path(post, path = "/v1/cluster/secure", operation_id = "secure_cluster", tag = "Cluster",
    responses((status = 204, description = "The nodes call each other only over TLS")))]
async fn secure(
    OpenEngine(engine): OpenEngine,
    Caller(who): Caller,
    _: NoParams,
) -> Result<StatusCode, ProblemResponse> {
    engine.secure_cluster(&who).await?;
    Ok(StatusCode::NO_CONTENT)
}

/// Invite a node
///
/// One node can join with the invitation, within an hour. This turns on TLS between the nodes.
#[utoipa::path(post, path = "/v1/cluster/invitations", operation_id = "create_invitation", tag = "Cluster",
    responses((status = 201, description = "The invitation. It is a secret, and is shown once", body = NodeInvitation)))]
async fn invite(
    OpenEngine(engine): OpenEngine,
    Caller(who): Caller,
    _: NoParams,
) -> Result<(StatusCode, Json<NodeInvitation>), ProblemResponse> {
    let issued = engine.invite_node(&who).await?;
    let invitation = NodeInvitation { invitation: issued.secret.expose().to_owned(), expires_at: issued.expires.0 };
    Ok((StatusCode::CREATED, Json(invitation)))
}
