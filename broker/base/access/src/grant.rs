//! Grants: Kafka's ACL rows without `DENY` and without a host. So they only add permissions, and their order has no
//! meaning.

use std::collections::BTreeSet;
use std::fmt;

use levada_model::limits::TRANSACTIONAL_ID_CHARS_MAX;
use levada_model::{CollectTree, DefinitionKind, Operation, ProjectMember, Resource, ResourceKind, TopicName};
use serde::{Deserialize, Serialize};

/// Allows operations on the resources of one kind that match a name.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct Grant {
    /// The kind of the resources.
    pub resource: ResourceKind,
    /// How `name` is compared.
    pub pattern: Pattern,
    /// A name or a prefix. The empty prefix matches all names, and the cluster.
    pub name: String,
    pub operations: BTreeSet<Operation>,
}

/// How the name of a [`Grant`] is compared.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum Pattern {
    /// The whole name.
    Literal,
    /// The start of the name.
    Prefix,
}

/// The grants for a usual kind of work.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Preset {
    /// Write to topics, also in transactions.
    Produce,
    /// Read topics, also in groups and through filter modules.
    Consume,
    /// Everything with topics, groups, transactional ids, modules and processors.
    Develop,
    /// Read the metrics and the state of the cluster.
    Monitor,
    /// Everything, also with the cluster and its principals.
    Admin,
}

impl Grant {
    /// A grant of these operations.
    pub fn new(resource: ResourceKind, pattern: Pattern, name: &str, operations: &[Operation]) -> Self {
        Self { resource, pattern, name: name.to_owned(), operations: operations.iter().copied().collect_tree() }
    }

    /// A grant of these operations on the cluster.
    pub fn on_cluster(operations: &[Operation]) -> Self {
        Self::new(ResourceKind::Cluster, Pattern::Prefix, "", operations)
    }

    /// How a project names each of its operations, if the subject `to` has it.
    pub fn project_members(&self, to: &str) -> impl Iterator<Item = ProjectMember> {
        self.operations.iter().map(move |operation| {
            let part = Self::new(self.resource, self.pattern, &self.name, &[*operation]);
            ProjectMember { kind: DefinitionKind::Grant, name: format!("{part} to {to}") }
        })
    }

    /// Whether it allows an operation.
    pub fn allows(&self, operation: Operation, resource: Resource<'_>) -> bool {
        let matches = match self.pattern {
            Pattern::Literal => resource.name() == self.name,
            Pattern::Prefix => resource.name().starts_with(&self.name),
        };
        matches && self.resource == resource.kind() && self.operations.iter().any(|own| own.includes(operation))
    }

    /// Whether both grants cover the same resources.
    pub fn has_resources_of(&self, other: &Self) -> bool {
        (self.resource, self.pattern, &self.name) == (other.resource, other.pattern, &other.name)
    }

    /// Why the grant could never allow anything, if so.
    pub fn fault(&self) -> Option<&'static str> {
        let has_topic_rule =
            matches!(self.resource, ResourceKind::Topic | ResourceKind::Module | ResourceKind::Processor);
        if self.operations.is_empty() {
            Some("expected at least one operation")
        } else if self.resource == ResourceKind::Cluster {
            (!self.has_resources_of(&Self::on_cluster(&[]))).then_some("the cluster has no name")
        } else if self.name.is_empty() {
            (self.pattern == Pattern::Literal).then_some("expected a name; the empty prefix matches all names")
        } else if self.name.contains('*') && has_topic_rule {
            Some("* is no wildcard; use a prefix, which may be empty")
        } else if has_topic_rule && TopicName::new(&self.name).is_err() {
            Some("expected up to 249 characters of a-z A-Z 0-9 . _ -")
        } else if self.name.chars().count() > TRANSACTIONAL_ID_CHARS_MAX || self.name.chars().any(char::is_control) {
            Some("expected a shorter name, without control characters")
        } else {
            None
        }
    }
}

impl fmt::Display for Grant {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let operations: Vec<_> = self.operations.iter().map(|operation| operation.as_str()).collect();
        let name = format!("{}{}", self.name, if self.pattern == Pattern::Prefix { "*" } else { "" });
        write!(f, "{} on {}", operations.join(", "), self.resource.with_name(&name))
    }
}

impl Preset {
    /// Returns the preset's grants for the names that begin with `prefix`. The grants of [`Monitor`](Self::Monitor) and
    /// [`Admin`](Self::Admin) do not depend on the prefix.
    pub fn grants(self, prefix: &str) -> Vec<Grant> {
        use ResourceKind::{Group, Module, Processor, Topic, TransactionalId};
        let (kinds, prefix, operations): (&[_], _, &[_]) = match self {
            Self::Produce => (&[Topic, TransactionalId], prefix, &[Operation::Write]),
            Self::Consume => (&[Topic, Group, Module], prefix, &[Operation::Read]),
            Self::Develop => (&[Topic, Group, TransactionalId, Module, Processor], prefix, &Operation::ALL),
            Self::Monitor => (&ResourceKind::ALL, "", &[Operation::Describe]),
            Self::Admin => (&ResourceKind::ALL, "", &Operation::ALL),
        };
        kinds.iter().map(|kind| Grant::new(*kind, Pattern::Prefix, prefix, operations)).collect()
    }
}
