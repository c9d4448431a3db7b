//! Grants: Kafka's ACL rows without `DENY` and without a host. So they only add permissions, and their order has no
//! meaning.

use std::collections::BTreeSet;
use std::fmt;

use levada_model::limits::TRANSACTIONAL_ID_CHARS_MAX;
use levada_model::{
    CollectTree, DefinitionKind, Operation, ProjectMember, Resource, ResourceKind, TopicName, dead_letter,
};
use serde::{Deserialize, Serialize};
use thiserror::Error;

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

/// Why a [`Preset`] has no grants for a name or a prefix.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Error)]
pub enum PresetError {
    /// A preset for the whole cluster has a name or a prefix.
    #[error("this preset is for the whole cluster: expected no name, and no prefix or the empty prefix")]
    NamedCluster {
        /// The field that must be absent.
        field: &'static str,
    },
    /// Both fields are set, or neither is.
    #[error("expected either name, for exactly one name, or prefix; the empty prefix matches all names")]
    NotOneSelector,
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
        let (kinds, operations) = self.permissions();
        let prefix = if self.is_for_cluster() { "" } else { prefix };
        kinds.iter().map(|kind| Grant::new(*kind, Pattern::Prefix, prefix, operations)).collect()
    }

    /// Returns the preset's grants for exactly this name, such as `orders`. They cover no other topic, except that a
    /// writer may use the dead-letter topics of that name.
    ///
    /// Each client needs a consumer group or a transactional id of its own, so clients may also use those that begin
    /// with `orders.` or `orders-`.
    pub fn exact_grants(self, name: &str) -> Vec<Grant> {
        use ResourceKind::{Group, Topic, TransactionalId};
        let (suffixes, of_clients): (&[_], &[_]) = match self {
            Self::Produce => (&[dead_letter::SUFFIX], &[(TransactionalId, Operation::Write)]),
            Self::Consume => (&[], &[(Group, Operation::Read)]),
            Self::Develop => (
                &[dead_letter::SUFFIX, dead_letter::STATE_SUFFIX],
                &[(Group, Operation::Read), (TransactionalId, Operation::Write)],
            ),
            Self::Monitor | Self::Admin => return self.grants(""),
        };
        let (kinds, operations) = self.permissions();
        let mut grants: Vec<_> =
            kinds.iter().map(|kind| Grant::new(*kind, Pattern::Literal, name, operations)).collect();
        if !name.ends_with(dead_letter::SUFFIX) {
            // A topic whose name is too long for a suffix has no such dead letters.
            let topics = suffixes.iter().flat_map(|suffix| TopicName::new(&format!("{name}{suffix}")));
            grants.extend(topics.map(|topic| Grant::new(Topic, Pattern::Literal, topic.as_str(), operations)));
        }
        for (kind, operation) in of_clients {
            let prefixes = ['.', '-'].map(|separator| format!("{name}{separator}"));
            grants.extend(prefixes.map(|prefix| Grant::new(*kind, Pattern::Prefix, &prefix, &[*operation])));
        }
        grants
    }

    /// Whether the preset covers the whole cluster, and so takes no name.
    fn is_for_cluster(self) -> bool {
        matches!(self, Self::Monitor | Self::Admin)
    }

    fn permissions(self) -> (&'static [ResourceKind], &'static [Operation]) {
        use ResourceKind::{Group, Module, Processor, Topic, TransactionalId};
        match self {
            Self::Produce => (&[Topic, TransactionalId], &[Operation::Write]),
            Self::Consume => (&[Topic, Group, Module], &[Operation::Read]),
            Self::Develop => (&[Topic, Group, TransactionalId, Module, Processor], &Operation::ALL),
            Self::Monitor => (&ResourceKind::ALL, &[Operation::Describe]),
            Self::Admin => (&ResourceKind::ALL, &Operation::ALL),
        }
    }

    /// Returns the grants for the fields `name` and `prefix` of a request or a project file.
    ///
    /// # Errors
    /// When the fields do not suit the preset.
    pub fn grants_for(self, name: Option<&str>, prefix: Option<&str>) -> Result<Vec<Grant>, PresetError> {
        match (name, prefix) {
            (Some(_), _) if self.is_for_cluster() => Err(PresetError::NamedCluster { field: "name" }),
            (None, Some(prefix)) if self.is_for_cluster() && !prefix.is_empty() => {
                Err(PresetError::NamedCluster { field: "prefix" })
            }
            (None, None) if self.is_for_cluster() => Ok(self.grants("")),
            (None, Some(prefix)) => Ok(self.grants(prefix)),
            (Some(name), None) => Ok(self.exact_grants(name)),
            (None, None) | (Some(_), Some(_)) => Err(PresetError::NotOneSelector),
        }
    }
}

impl PresetError {
    /// The JSON pointer of the wrong field, relative to the preset.
    pub fn pointer(self) -> String {
        match self {
            Self::NamedCluster { field } => format!("/{field}"),
            Self::NotOneSelector => String::new(),
        }
    }
}
