//! Tokens: create, list, rotate and revoke them.

use http::StatusCode;
use levada_access::Secret;
use levada_api::{CreateToken, CreatedToken, RotateToken, SecretText, Token, TokenList};
use levada_engine::{NewToken, TokenInfo};
use levada_model::CredentialId;
use levada_model::limits::{ROTATION_GRACE_MS, TOKEN_LIFETIME_MS};

use super::conversion::{groups, subject, subject_parameter};
use crate::problems::invalid_field;
use crate::request::{JsonBody, NoParams, Page, PageParams, Params, TokenPath, cut_page};
use crate::response::{Json, ProblemResponse};
use crate::state::EngineCall;

/// Create a token
///
/// A token has all the permissions of its principal. Any principal may create tokens for itself. Creating a token for
/// another principal, or setting `groups`, requires `alter` on the cluster. Creating the first principal turns on
/// authentication on all nodes.
///
/// A caller who signed in with single sign-on (SSO) can create a token for their own principal, `jwt:SUB`. Such a token
/// has the groups of the SSO session and expires with that session, after at most 12 hours. It has no description, does
/// not appear in the list of tokens, and does not work with SCRAM.
#[utoipa::path(post, path = "/v1/tokens", operation_id = "create_token", tag = "Access", request_body = CreateToken,
    responses(
        (status = 201, description = "The token. Its secret is returned only in this response", body = CreatedToken),
        (status = 409, description = "`login-off`"),
        (status = 422, description = "`invalid-field`, `access-full`"),
    ))]
pub(super) async fn create(
    EngineCall(engine, who): EngineCall,
    _: NoParams,
    JsonBody(request): JsonBody<CreateToken>,
) -> Result<(StatusCode, Json<CreatedToken>), ProblemResponse> {
    let lifetime_ms = match (request.lifetime_ms, request.never_expires) {
        (Some(Some(0)), _) => return Err(invalid_field("/lifetime_ms", "expected 1 or more").into()),
        (Some(Some(_)), true) => return Err(invalid_field("/never_expires", "the token has a lifetime_ms").into()),
        (Some(lifetime_ms), _) => lifetime_ms,
        (None, never_expires) => (!never_expires).then_some(TOKEN_LIFETIME_MS),
    };
    let new = NewToken {
        principal: subject("/principal", &request.principal)?,
        lifetime_ms,
        description: request.description.unwrap_or_default(),
        groups: Some(groups(&request.groups)?).filter(|groups| !groups.is_empty()),
    };
    Ok(created(engine.create_token(&who, new).await?))
}

/// List tokens, sorted by id
///
/// A caller without `alter` on the cluster sees only its own tokens.
#[utoipa::path(get, path = "/v1/tokens", operation_id = "list_tokens", tag = "Access",
    params(("principal" = Option<String>, Query, description = "Only the tokens of this principal"), PageParams),
    responses((status = 200, description = "A page of tokens, without their secrets", body = TokenList)))]
pub(super) async fn list(
    EngineCall(engine, who): EngineCall,
    mut params: Params,
) -> Result<Json<TokenList>, ProblemResponse> {
    let principal = subject_parameter(&mut params, "principal")?;
    let Page { limit, after } = Page::<CredentialId>::read(&mut params)?;
    params.finish()?;
    let mut tokens: Vec<_> =
        engine.tokens(&who, principal.as_ref(), after, limit + 1)?.into_iter().map(token).collect();
    let next_cursor = cut_page(&mut tokens, limit, |token| token.id.clone());
    Ok(Json(TokenList { tokens, next_cursor }))
}

/// Rotate a token
///
/// The new token has the same principal, description and lifetime as the old one. The old token expires after
/// `grace_ms`.
#[utoipa::path(post, path = "/v1/tokens/{id}/rotate", operation_id = "rotate_token", tag = "Access", request_body = RotateToken,
    params(("id" = String, Path, description = "The token's id")),
    responses(
        (status = 201, description = "The new token. Its secret is returned only in this response", body = CreatedToken),
        (status = 404, description = "`token-not-found`"),
        (status = 422, description = "`invalid-field`, `access-full`"),
    ))]
pub(super) async fn rotate(
    EngineCall(engine, who): EngineCall,
    TokenPath(id): TokenPath,
    _: NoParams,
    JsonBody(request): JsonBody<RotateToken>,
) -> Result<(StatusCode, Json<CreatedToken>), ProblemResponse> {
    Ok(created(engine.rotate_token(&who, id, request.grace_ms.unwrap_or(ROTATION_GRACE_MS)).await?))
}

/// Revoke a token
///
/// Revoking a token also ends the sessions, tickets and open connections that depend on it.
#[utoipa::path(delete, path = "/v1/tokens/{id}", operation_id = "revoke_token", tag = "Access",
    params(("id" = String, Path, description = "The token's id")),
    responses(
        (status = 204, description = "The token is revoked"),
        (status = 404, description = "`token-not-found`"),
    ))]
pub(super) async fn revoke(
    EngineCall(engine, who): EngineCall,
    TokenPath(id): TokenPath,
    _: NoParams,
) -> Result<StatusCode, ProblemResponse> {
    engine.revoke_token(&who, id).await?;
    Ok(StatusCode::NO_CONTENT)
}

fn token(TokenInfo { id, principal, description, created_at, expires }: TokenInfo) -> Token {
    Token { id: id.into(), principal, description, created_at: created_at.0, expires_at: expires.map(|end| end.0) }
}

fn created((info, secret): (TokenInfo, Secret)) -> (StatusCode, Json<CreatedToken>) {
    let Token { id, principal, description, created_at, expires_at } = token(info);
    let token = SecretText(secret.expose().to_owned());
    (StatusCode::CREATED, Json(CreatedToken { id, token, principal, description, created_at, expires_at }))
}
