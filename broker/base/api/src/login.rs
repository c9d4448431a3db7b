//! The login: sessions and tokens. Not here: tickets (`ticket`), and principals, grants and quotas (`access`).

use std::fmt;

use serde::{Deserialize, Serialize};
use utoipa::ToSchema;

use crate::strict::{whole_if_there, whole_or_null};
use crate::{Grant, Quotas};

/// A token, a ticket or a code. `Debug` does not show it.
#[derive(Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(transparent)]
pub struct SecretText(pub String);

impl fmt::Debug for SecretText {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("SecretText(…)")
    }
}

/// How clients log in at this node.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct LoginInfo {
    /// Whether requests need a credential.
    pub required: bool,
    /// Whether users can log in with the company's provider, at `/v1/session/oidc`.
    pub oidc: bool,
    /// Whether this connection has TLS, or the public URL has https.
    pub tls: bool,
    /// What the operator should change.
    pub warnings: Vec<LoginWarning>,
}

/// A risk in the way that the node was started.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct LoginWarning {
    /// The risk.
    pub code: LoginWarningCode,
    /// The risk and its remedy, as a sentence.
    pub detail: String,
}

/// The kind of a risk.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
#[serde(rename_all = "kebab-case")]
pub enum LoginWarningCode {
    /// The node listens on a network, without a login.
    AuthOff,
    /// The node has no login, and a proxy seems to forward requests to it.
    BehindProxy,
    /// Credentials cross the network without encryption.
    NoTls,
}

/// The credential for a new session: one of the two fields.
#[derive(Clone, Debug, Default, Serialize, Deserialize, ToSchema)]
#[serde(deny_unknown_fields)]
pub struct CreateSession {
    /// A token or a JWT.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schema(value_type = Option<String>, nullable = false)]
    pub token: Option<SecretText>,
    /// The code of a one-time link.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schema(value_type = Option<String>, nullable = false)]
    pub code: Option<SecretText>,
}

/// The code of a one-time link to the dashboard: `URL/#login=CODE`.
#[derive(Clone, Debug, Serialize, Deserialize, ToSchema)]
pub struct LoginCode {
    /// It works once, at any node, while the node that has created it runs.
    #[schema(value_type = String)]
    pub code: SecretText,
    /// When it ends.
    pub expires_at: i64,
    /// The broker's `--public-url`, if it has one. The link begins with it.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schema(nullable = false)]
    pub public_url: Option<String>,
}

/// The caller, and what it may do.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct Whoami {
    /// Its name; `anonymous` without a login. `operator` needs no grants.
    pub principal: String,
    /// The names of its groups, without `group:`, also those of its JWT.
    pub groups: Vec<String>,
    /// Its own grants, those of its groups, and those of `everyone`.
    pub grants: Vec<Grant>,
    /// The limits that count for it.
    pub quotas: Quotas,
    /// When its login ends; null if it does not.
    #[schema(required = true)]
    pub expires_at: Option<i64>,
    /// The id of its token or session; null for a credential that the broker does not store.
    #[schema(required = true)]
    pub credential_id: Option<String>,
    /// Whether it may change principals, grants and quotas.
    pub may_manage: bool,
    /// Until when the groups of its last company login count for the work that it owns. Absent if none are remembered.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schema(nullable = false)]
    pub owner_groups_expire_at: Option<i64>,
}

/// A token to create.
#[derive(Clone, Debug, Default, Serialize, Deserialize, ToSchema)]
#[serde(deny_unknown_fields)]
#[schema(example = json!({"principal": "sensor", "description": "the sensor on the roof"}))]
pub struct CreateToken {
    /// Its principal, of `a-z 0-9 . _ -`. It is created if it does not exist.
    pub principal: String,
    /// What it is for, in at most 200 characters.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schema(nullable = false)]
    pub description: Option<String>,
    /// How long it is valid. Defaults to a year. `null` has the effect of `never_expires`.
    #[serde(default, deserialize_with = "whole_or_null", skip_serializing_if = "Option::is_none")]
    #[schema(value_type = Option<u64>, nullable = false, minimum = 1)]
    pub lifetime_ms: Option<Option<u64>>,
    /// Whether it is valid until it is revoked.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub never_expires: bool,
    /// All groups of the principal from now on, as `NAME` or `group:NAME`. They do not change if this is absent or
    /// empty.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub groups: Vec<String>,
}

/// How a token is replaced.
#[derive(Clone, Copy, Debug, Default, Serialize, Deserialize, ToSchema)]
#[serde(deny_unknown_fields)]
pub struct RotateToken {
    /// How long the old token still works. Defaults to an hour.
    #[serde(default, deserialize_with = "whole_if_there", skip_serializing_if = "Option::is_none")]
    #[schema(nullable = false)]
    pub grace_ms: Option<u64>,
}

/// A new token.
#[derive(Clone, Debug, Serialize, Deserialize, ToSchema)]
pub struct CreatedToken {
    /// Its id, which is no secret.
    pub id: String,
    /// The token. The broker does not store it, and never shows it again.
    #[schema(value_type = String)]
    pub token: SecretText,
    /// Its principal.
    pub principal: String,
    /// What it is for.
    pub description: String,
    /// When it was created.
    pub created_at: i64,
    /// When it ends; null if it does not.
    #[schema(required = true)]
    pub expires_at: Option<i64>,
}

/// A token without its secret.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct Token {
    /// Its id.
    pub id: String,
    /// Its principal.
    pub principal: String,
    /// What it is for.
    pub description: String,
    /// When it was created.
    pub created_at: i64,
    /// When it ends; null if it does not.
    #[schema(required = true)]
    pub expires_at: Option<i64>,
}

/// A page of tokens, by id.
#[derive(Clone, Debug, Serialize, Deserialize, ToSchema)]
pub struct TokenList {
    /// The tokens.
    pub tokens: Vec<Token>,
    /// The `cursor` of the next page; null on the last page.
    #[schema(required = true)]
    pub next_cursor: Option<String>,
}
