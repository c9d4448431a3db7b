//! Authentication: sessions and tokens. Not here: tickets (`ticket`), and principals, grants and quotas (`access`).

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

/// How clients authenticate with this node.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct LoginInfo {
    /// Whether requests need a credential. Requests that a proxy forwards always do, unless the node runs with
    /// `--auth=off`.
    pub required: bool,
    /// Whether users can log in with single sign-on (SSO), at `/v1/session/oidc`.
    pub oidc: bool,
    /// Whether this connection uses TLS, or the public URL uses HTTPS.
    pub tls: bool,
    /// Security risks that the operator should fix.
    pub warnings: Vec<LoginWarning>,
}

/// A security risk in the way that the node was started.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct LoginWarning {
    /// The kind of risk.
    pub code: LoginWarningCode,
    /// A description of the risk and its remedy.
    pub detail: String,
}

/// A kind of security risk.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
#[serde(rename_all = "kebab-case")]
pub enum LoginWarningCode {
    /// The node listens on a network or has a public name, and authentication is disabled.
    AuthOff,
    /// Credentials cross the network without encryption.
    NoTls,
}

/// The credential for a new session. Set one of the two fields.
#[derive(Clone, Debug, Default, Serialize, Deserialize, ToSchema)]
#[serde(deny_unknown_fields)]
pub struct CreateSession {
    /// A token or a JWT.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schema(value_type = Option<String>)]
    pub token: Option<SecretText>,
    /// The code of a one-time link.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schema(value_type = Option<String>)]
    pub code: Option<SecretText>,
}

/// The code of a one-time link to the dashboard: `URL/#login=CODE`.
#[derive(Clone, Debug, Serialize, Deserialize, ToSchema)]
pub struct LoginCode {
    /// The code. It can be used once, on any node, as long as the node that created it is running.
    #[schema(value_type = String)]
    pub code: SecretText,
    /// When the code expires.
    pub expires_at: i64,
    /// The broker's `--public-url`, if it has one. The link begins with it.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub public_url: Option<String>,
}

/// The caller's identity and permissions.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct Whoami {
    /// The caller's principal; `anonymous` if authentication is disabled. `operator` needs no grants.
    pub principal: String,
    /// The names of the caller's groups, including those from its JWT, without the `group:` prefix.
    pub groups: Vec<String>,
    /// The caller's own grants, the grants of its groups, and the grants of `everyone`.
    pub grants: Vec<Grant>,
    /// The quotas that apply to the caller.
    pub quotas: Quotas,
    /// When the caller's credential expires; null if it never does.
    #[schema(required = true)]
    pub expires_at: Option<i64>,
    /// The id of the caller's token or session; null for a credential that the broker does not store.
    #[schema(required = true)]
    pub credential_id: Option<String>,
    /// Whether the caller may change principals, grants and quotas.
    pub may_manage: bool,
    /// Until when the groups from the caller's last single sign-on (SSO) apply to the work that it owns. Absent if the
    /// broker remembers no such groups.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub owner_groups_expire_at: Option<i64>,
}

/// A token to create.
#[derive(Clone, Debug, Default, Serialize, Deserialize, ToSchema)]
#[serde(deny_unknown_fields)]
#[schema(example = json!({"principal": "sensor", "description": "the sensor on the roof"}))]
pub struct CreateToken {
    /// The token's principal, whose name consists of `a-z 0-9 . _ -`. The principal is created if it does not exist.
    pub principal: String,
    /// What the token is for, in at most 200 characters.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub description: Option<String>,
    /// How long the token is valid. Defaults to one year. `null` has the same effect as `never_expires`.
    #[serde(default, deserialize_with = "whole_or_null", skip_serializing_if = "Option::is_none")]
    #[schema(value_type = Option<u64>, minimum = 1)]
    pub lifetime_ms: Option<Option<u64>>,
    /// Whether the token stays valid until it is revoked.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub never_expires: bool,
    /// Replaces all of the principal's groups, given as `NAME` or `group:NAME`. If absent or empty, the groups are
    /// unchanged.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub groups: Vec<String>,
}

/// A request to rotate a token.
#[derive(Clone, Copy, Debug, Default, Serialize, Deserialize, ToSchema)]
#[serde(deny_unknown_fields)]
pub struct RotateToken {
    /// How long the old token remains valid. Defaults to one hour.
    #[serde(default, deserialize_with = "whole_if_there", skip_serializing_if = "Option::is_none")]
    pub grace_ms: Option<u64>,
}

/// A new token.
#[derive(Clone, Debug, Serialize, Deserialize, ToSchema)]
pub struct CreatedToken {
    /// The token's id, which is not secret.
    pub id: String,
    /// The token. The broker does not store it, and never shows it again.
    #[schema(value_type = String)]
    pub token: SecretText,
    /// The token's principal.
    pub principal: String,
    /// What the token is for.
    pub description: String,
    /// When the token was created.
    pub created_at: i64,
    /// When the token expires; null if it never does.
    #[schema(required = true)]
    pub expires_at: Option<i64>,
}

/// A token without its secret.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct Token {
    /// The token's id.
    pub id: String,
    /// The token's principal.
    pub principal: String,
    /// What the token is for.
    pub description: String,
    /// When the token was created.
    pub created_at: i64,
    /// When the token expires; null if it never does.
    #[schema(required = true)]
    pub expires_at: Option<i64>,
}

/// A page of tokens, ordered by id.
#[derive(Clone, Debug, Serialize, Deserialize, ToSchema)]
pub struct TokenList {
    /// The tokens.
    pub tokens: Vec<Token>,
    /// The `cursor` of the next page; null on the last page.
    #[schema(required = true)]
    pub next_cursor: Option<String>,
}
