//! Who may do what: sessions, tokens and tickets, and principals with their grants and quotas.
//!
//! Not here: the authentication of each request (`connection/gate.rs`).

mod conversion;
mod grants;
mod oidc;
mod principals;
mod quotas;
mod sessions;
mod tickets;
mod tokens;

use crate::openapi::{ApiRouter, operation};

/// The routes of this module.
pub(super) fn routes() -> ApiRouter {
    ApiRouter::default()
        .route(operation!(sessions::describe_login))
        .route(operation!(sessions::create))
        .route(operation!(sessions::create_code))
        .route(operation!(sessions::whoami))
        .route(operation!(tokens::create))
        .route(operation!(tokens::list))
        .route(operation!(tokens::rotate))
        .route(operation!(tickets::create_ticket))
        .route(operation!(principals::list))
        .route(operation!(principals::describe))
        .route(operation!(principals::alter))
        .route(operation!(grants::list))
        .route(operation!(grants::add))
        .route(operation!(grants::revoke))
        .route(operation!(quotas::list))
        .route(operation!(quotas::alter))
        .route(operation!(quotas::list_storage))
        .route(operation!(quotas::alter_storage))
        .require_json()
        .route(operation!(sessions::delete))
        .route(operation!(tokens::revoke))
        .route(operation!(principals::delete))
        .route(operation!(oidc::begin))
        .route(operation!(oidc::finish))
}
