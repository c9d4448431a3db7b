//! Principals, grants and quotas. Not here: their credentials (`login`).
//!
//! A subject is a principal (`sensor`, `jwt:SUB`, `cert:NAME`), a group of principals (`group:NAME`), or `everyone`.

use serde::{Deserialize, Serialize};
use utoipa::ToSchema;

use crate::strict::{objects, required_whole_or_null, whole_or_null};

/// A principal.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct Principal {
    /// Its name.
    pub name: String,
    /// The names of its groups, without `group:`.
    pub groups: Vec<String>,
    /// Whether it can neither log in nor run processors.
    pub disabled: bool,
    /// The mechanisms for which Kafka's tools have given it a password, such as `SCRAM-SHA-512`; absent if there is
    /// none.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub passwords: Vec<String>,
}

/// A page of principals, by name.
#[derive(Clone, Debug, Serialize, Deserialize, ToSchema)]
pub struct PrincipalList {
    /// The principals.
    pub principals: Vec<Principal>,
    /// The `cursor` of the next page; null on the last page.
    #[schema(required = true)]
    pub next_cursor: Option<String>,
}

/// A change of a principal. Absent fields do not change.
#[derive(Clone, Debug, Default, Serialize, Deserialize, ToSchema)]
#[serde(deny_unknown_fields)]
#[schema(example = json!({"groups": ["sensors"]}))]
pub struct AlterPrincipal {
    /// All its groups, as `NAME` or `group:NAME`. Null is the same as absent.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schema(nullable = true)]
    pub groups: Option<Vec<String>>,
    /// Whether it can neither log in nor run processors.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schema(nullable = false)]
    pub disabled: Option<bool>,
}

/// Allows a subject operations on the resources of one kind that match a name.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
#[serde(deny_unknown_fields)]
pub struct Grant {
    /// A principal, `group:NAME` or `everyone`.
    pub to: String,
    /// The kind of the resources.
    pub resource: ResourceWord,
    /// How `name` is compared.
    pub pattern: PatternWord,
    /// A name or a prefix. The empty prefix matches all names; a grant on the cluster has it.
    pub name: String,
    /// What is allowed. `read`, `write`, `alter` and `delete` include `describe`.
    pub operations: Vec<OperationWord>,
}

/// A kind of resources.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
#[serde(rename_all = "snake_case")]
pub enum ResourceWord {
    /// Topics.
    Topic,
    /// Consumer groups.
    Group,
    /// Transactional ids.
    TransactionalId,
    /// Modules.
    Module,
    /// Processors.
    Processor,
    /// The cluster as a whole.
    Cluster,
}

/// How the name of a grant is compared.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
#[serde(rename_all = "snake_case")]
pub enum PatternWord {
    /// The whole name.
    Literal,
    /// The start of the name.
    Prefix,
}

/// An operation that needs a permission.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
#[serde(rename_all = "snake_case")]
pub enum OperationWord {
    /// See the resource and its state.
    Describe,
    /// Read records, be a member of a group, or use a module.
    Read,
    /// Append records, or use a transactional id.
    Write,
    /// Create the resource.
    Create,
    /// Change the resource.
    Alter,
    /// Delete the resource, or records of a topic.
    Delete,
}

/// A usual kind of work.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
#[serde(rename_all = "snake_case")]
pub enum PresetWord {
    /// Write to topics, also in transactions.
    Produce,
    /// Read topics, also in groups and through filter modules.
    Consume,
    /// Everything with topics, groups, transactional ids, modules and processors.
    Develop,
    /// Describe everything, and read the metrics.
    Monitor,
    /// Everything, also with the cluster and its principals.
    Admin,
}

/// The grants for a usual kind of work.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
#[serde(deny_unknown_fields)]
pub struct PresetGrant {
    /// A principal, `group:NAME` or `everyone`.
    pub to: String,
    /// The kind of work.
    pub preset: PresetWord,
    /// The start of the names; empty for all names. `monitor` and `admin` need the empty one.
    pub prefix: String,
}

/// Grants to add or to revoke: all of them, or none.
#[derive(Clone, Debug, Default, Serialize, Deserialize, ToSchema)]
#[serde(deny_unknown_fields)]
#[schema(example = json!({"presets": [{"to": "sensor", "preset": "produce", "prefix": "telemetry."}]}))]
pub struct ChangeGrants {
    /// Single grants.
    #[serde(default, deserialize_with = "objects", skip_serializing_if = "Vec::is_empty")]
    pub grants: Vec<Grant>,
    /// The grants for usual kinds of work.
    #[serde(default, deserialize_with = "objects", skip_serializing_if = "Vec::is_empty")]
    pub presets: Vec<PresetGrant>,
}

/// What a request has changed.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct ChangedGrants {
    /// The operations that were added or removed; empty if everything already was as requested.
    pub grants: Vec<Grant>,
}

/// A page of grants, by subject.
#[derive(Clone, Debug, Serialize, Deserialize, ToSchema)]
pub struct GrantList {
    /// The grants.
    pub grants: Vec<Grant>,
    /// The `cursor` of the next page; null on the last page.
    #[schema(required = true)]
    pub next_cursor: Option<String>,
}

/// The limits of a subject, for each principal and node; null: no limit.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct Quotas {
    /// A principal, `group:NAME` or `everyone`.
    pub subject: String,
    /// Bytes that it sends.
    #[schema(required = true)]
    pub bytes_in_per_second: Option<u64>,
    /// Bytes that it receives.
    #[schema(required = true)]
    pub bytes_out_per_second: Option<u64>,
    /// Requests.
    #[schema(required = true)]
    pub requests_per_second: Option<u64>,
    /// Milliseconds in which modules run for it.
    #[schema(required = true)]
    pub module_ms_per_second: Option<u64>,
    /// Open connections.
    #[schema(required = true)]
    pub connections: Option<u64>,
}

/// A page of the subjects that have a limit, by name.
#[derive(Clone, Debug, Serialize, Deserialize, ToSchema)]
pub struct QuotaList {
    /// Their limits.
    pub quotas: Vec<Quotas>,
    /// The `cursor` of the next page; null on the last page.
    #[schema(required = true)]
    pub next_cursor: Option<String>,
}

/// A change of the limits of a subject. Absent limits do not change. The value `null` removes a limit, as `remove`
/// does. Generated clients have no type for it, because some of them would send null for each absent limit.
#[derive(Clone, Debug, Default, Serialize, Deserialize, ToSchema)]
#[serde(deny_unknown_fields)]
#[schema(example = json!({"bytes_in_per_second": 1000000, "remove": ["connections"]}))]
pub struct AlterQuotas {
    /// Bytes that it sends.
    #[serde(default, deserialize_with = "whole_or_null", skip_serializing_if = "Option::is_none")]
    #[schema(value_type = Option<u64>, nullable = false, minimum = 1)]
    pub bytes_in_per_second: Option<Option<u64>>,
    /// Bytes that it receives.
    #[serde(default, deserialize_with = "whole_or_null", skip_serializing_if = "Option::is_none")]
    #[schema(value_type = Option<u64>, nullable = false, minimum = 1)]
    pub bytes_out_per_second: Option<Option<u64>>,
    /// Requests.
    #[serde(default, deserialize_with = "whole_or_null", skip_serializing_if = "Option::is_none")]
    #[schema(value_type = Option<u64>, nullable = false, minimum = 1)]
    pub requests_per_second: Option<Option<u64>>,
    /// Milliseconds in which modules run for it.
    #[serde(default, deserialize_with = "whole_or_null", skip_serializing_if = "Option::is_none")]
    #[schema(value_type = Option<u64>, nullable = false, minimum = 1)]
    pub module_ms_per_second: Option<Option<u64>>,
    /// Open connections.
    #[serde(default, deserialize_with = "whole_or_null", skip_serializing_if = "Option::is_none")]
    #[schema(value_type = Option<u64>, nullable = false, minimum = 1)]
    pub connections: Option<Option<u64>>,
    /// Names of limits to remove.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub remove: Vec<String>,
}

/// The most bytes of all topics together whose names begin with a prefix.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
#[serde(deny_unknown_fields)]
pub struct StorageQuota {
    /// The start of the names; empty for all topics.
    pub prefix: String,
    /// The limit. In a request, null removes it.
    #[serde(deserialize_with = "required_whole_or_null")]
    #[schema(required = true)]
    pub max_bytes: Option<u64>,
}

/// Storage quotas: those to change in a request, and all of them, by prefix, in a response.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
#[serde(deny_unknown_fields)]
#[schema(example = json!({"quotas": [{"prefix": "telemetry.", "max_bytes": 1000000000}]}))]
pub struct StorageQuotas {
    /// The quotas.
    #[serde(deserialize_with = "objects")]
    pub quotas: Vec<StorageQuota>,
}

/// The new owner of a processor.
#[derive(Clone, Debug, Serialize, Deserialize, ToSchema)]
#[serde(deny_unknown_fields)]
pub struct SetProcessorOwner {
    /// A principal, or `operator`. The processor runs with its permissions.
    pub owner: String,
}
