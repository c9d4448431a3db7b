//! Principals, grants and quotas. Not here: their credentials (`login`).
//!
//! A subject is a principal (`sensor`, `jwt:SUB`, `cert:NAME`), a group of principals (`group:NAME`), or `everyone`.

use serde::{Deserialize, Serialize};
use utoipa::ToSchema;

use crate::strict::{objects, required_whole_or_null, whole_or_null};

/// A principal: the identity of a client, to which grants and quotas apply.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct Principal {
    /// The principal's name.
    pub name: String,
    /// The names of the principal's groups, without the `group:` prefix.
    pub groups: Vec<String>,
    /// Whether the principal is disabled. A disabled principal can neither authenticate nor run processors.
    pub disabled: bool,
    /// The SASL mechanisms, such as `SCRAM-SHA-512`, for which Kafka tools have set a password for the principal;
    /// absent if there are none.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub passwords: Vec<String>,
}

/// A page of principals, ordered by name.
#[derive(Clone, Debug, Serialize, Deserialize, ToSchema)]
pub struct PrincipalList {
    /// The principals.
    pub principals: Vec<Principal>,
    /// The `cursor` of the next page; null on the last page.
    #[schema(required = true)]
    pub next_cursor: Option<String>,
}

/// Changes to a principal. Omitted fields keep their values.
#[derive(Clone, Debug, Default, Serialize, Deserialize, ToSchema)]
#[serde(deny_unknown_fields)]
#[schema(example = json!({"groups": ["sensors"]}))]
pub struct AlterPrincipal {
    /// The complete list of the principal's groups, as `NAME` or `group:NAME`. Null is the same as omitting the field.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub groups: Option<Vec<String>>,
    /// Whether the principal is disabled. A disabled principal can neither authenticate nor run processors.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub disabled: Option<bool>,
}

/// A grant, like an ACL in Kafka. It allows a principal, a group or everyone to perform operations on the resources of
/// one kind that match a name.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
#[serde(deny_unknown_fields)]
pub struct Grant {
    /// Who receives the permissions: a principal, `group:NAME` or `everyone`.
    pub to: String,
    /// The kind of resource.
    pub resource: ResourceWord,
    /// How `name` is matched against resource names.
    pub pattern: PatternWord,
    /// A resource name or a prefix. The empty prefix matches all names, and is what a grant on the cluster uses.
    pub name: String,
    /// The allowed operations. `read`, `write`, `alter` and `delete` imply `describe`.
    pub operations: Vec<OperationWord>,
}

/// A kind of resource.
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

/// How a grant's `name` is matched against resource names.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
#[serde(rename_all = "snake_case")]
pub enum PatternWord {
    /// The whole name must match.
    Literal,
    /// The resource name must start with the grant's `name`.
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

/// A preset: a predefined set of grants for a common role.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
#[serde(rename_all = "snake_case")]
pub enum PresetWord {
    /// Write to topics, including in transactions.
    Produce,
    /// Read topics, including in consumer groups and through filter modules.
    Consume,
    /// Full access to topics, groups, transactional ids, modules and processors.
    Develop,
    /// Describe everything, and read the metrics.
    Monitor,
    /// Full access to everything, including the cluster and its principals.
    Admin,
}

/// The grants of a preset, which is a predefined set of grants for a common role.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
#[serde(deny_unknown_fields)]
pub struct PresetGrant {
    /// Who receives the permissions: a principal, `group:NAME` or `everyone`.
    pub to: String,
    /// The preset to grant.
    pub preset: PresetWord,
    /// The exact name of the resources, such as `orders`. The preset then covers no other topic, except that `produce`
    /// and `develop` include its dead-letter topics. Clients may also use the consumer groups or transactional ids that
    /// begin with `orders.` or `orders-`. Set either `name` or `prefix`; `monitor` and `admin` need neither.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub name: Option<String>,
    /// The prefix of the resource names; empty for all names. `shop` covers both `shop.orders` and `shopping`.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub prefix: Option<String>,
}

/// Grants to add or revoke. The change is atomic.
#[derive(Clone, Debug, Default, Serialize, Deserialize, ToSchema)]
#[serde(deny_unknown_fields)]
#[schema(example = json!({"presets": [{"to": "sensor", "preset": "produce", "prefix": "telemetry."}]}))]
pub struct ChangeGrants {
    /// Individual grants.
    #[serde(default, deserialize_with = "objects", skip_serializing_if = "Vec::is_empty")]
    pub grants: Vec<Grant>,
    /// Presets, each of which expands to the grants for a common role.
    #[serde(default, deserialize_with = "objects", skip_serializing_if = "Vec::is_empty")]
    pub presets: Vec<PresetGrant>,
}

/// The grants that a request changed.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct ChangedGrants {
    /// The operations that were added or removed; empty if no change was needed.
    pub grants: Vec<Grant>,
}

/// A page of grants, ordered by subject.
#[derive(Clone, Debug, Serialize, Deserialize, ToSchema)]
pub struct GrantList {
    /// The grants.
    pub grants: Vec<Grant>,
    /// The `cursor` of the next page; null on the last page.
    #[schema(required = true)]
    pub next_cursor: Option<String>,
}

/// The quotas of a subject. Each quota applies per principal and per node. Null means no limit.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct Quotas {
    /// Who the quotas apply to: a principal, `group:NAME` or `everyone`.
    pub subject: String,
    /// Maximum bytes per second that the principal may send.
    #[schema(required = true)]
    pub bytes_in_per_second: Option<u64>,
    /// Maximum bytes per second that the principal may receive.
    #[schema(required = true)]
    pub bytes_out_per_second: Option<u64>,
    /// Maximum requests per second.
    #[schema(required = true)]
    pub requests_per_second: Option<u64>,
    /// Maximum milliseconds per second that modules may run on the principal's behalf.
    #[schema(required = true)]
    pub module_ms_per_second: Option<u64>,
    /// Maximum number of open connections.
    #[schema(required = true)]
    pub connections: Option<u64>,
}

/// A page of the subjects that have quotas, ordered by name.
#[derive(Clone, Debug, Serialize, Deserialize, ToSchema)]
pub struct QuotaList {
    /// The quotas of each subject.
    pub quotas: Vec<Quotas>,
    /// The `cursor` of the next page; null on the last page.
    #[schema(required = true)]
    pub next_cursor: Option<String>,
}

/// Changes to a subject's quotas. Omitted quotas keep their values. A `null` value removes a quota, like `remove`.
/// Generated clients do not allow `null` here, because some of them would send it for every omitted quota.
#[derive(Clone, Debug, Default, Serialize, Deserialize, ToSchema)]
#[serde(deny_unknown_fields)]
#[schema(example = json!({"bytes_in_per_second": 1000000, "remove": ["connections"]}))]
pub struct AlterQuotas {
    /// Maximum bytes per second that the principal may send.
    #[serde(default, deserialize_with = "whole_or_null", skip_serializing_if = "Option::is_none")]
    #[schema(value_type = Option<u64>, minimum = 1)]
    pub bytes_in_per_second: Option<Option<u64>>,
    /// Maximum bytes per second that the principal may receive.
    #[serde(default, deserialize_with = "whole_or_null", skip_serializing_if = "Option::is_none")]
    #[schema(value_type = Option<u64>, minimum = 1)]
    pub bytes_out_per_second: Option<Option<u64>>,
    /// Maximum requests per second.
    #[serde(default, deserialize_with = "whole_or_null", skip_serializing_if = "Option::is_none")]
    #[schema(value_type = Option<u64>, minimum = 1)]
    pub requests_per_second: Option<Option<u64>>,
    /// Maximum milliseconds per second that modules may run on the principal's behalf.
    #[serde(default, deserialize_with = "whole_or_null", skip_serializing_if = "Option::is_none")]
    #[schema(value_type = Option<u64>, minimum = 1)]
    pub module_ms_per_second: Option<Option<u64>>,
    /// Maximum number of open connections.
    #[serde(default, deserialize_with = "whole_or_null", skip_serializing_if = "Option::is_none")]
    #[schema(value_type = Option<u64>, minimum = 1)]
    pub connections: Option<Option<u64>>,
    /// The names of the quotas to remove.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub remove: Vec<String>,
}

/// A limit on the total size of all topics whose names start with a prefix.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
#[serde(deny_unknown_fields)]
pub struct StorageQuota {
    /// The prefix of the topic names; empty for all topics.
    pub prefix: String,
    /// The maximum total size. In a request, null removes the quota.
    #[serde(deserialize_with = "required_whole_or_null")]
    #[schema(required = true)]
    pub max_bytes: Option<u64>,
}

/// Storage quotas. A request lists the quotas to change. A response lists all quotas, ordered by prefix.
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
    /// The new owner: a principal, or `operator`. The processor runs with the owner's permissions.
    pub owner: String,
}
