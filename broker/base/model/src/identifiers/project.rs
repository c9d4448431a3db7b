//! What identifies a definition of a project.

use serde::{Deserialize, Serialize};

/// A definition that the files of a project have, or have had.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct ProjectMember {
    /// What its name belongs to.
    pub kind: DefinitionKind,
    /// The definition's name. For a grant, it states one operation, such as `read on topic sales to billing`.
    pub name: String,
}

/// The definitions that share their names.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum DefinitionKind {
    /// A stream, a table or a view, with the query after its `AS`.
    Declaration,
    /// A function of SQL.
    Function,
    /// A processor, or an `INSERT` query.
    Processor,
    /// A topic of an entry or of a statement.
    Topic,
    /// The entry of a topic. Its settings are reset if only a statement keeps the topic.
    TopicSettings,
    /// A subject of the registry.
    Schema,
    /// A module with all its versions.
    Module,
    /// A queue without its webhook.
    Queue,
    /// The webhook of the queue with this name.
    Webhook,
    Inlet,
    /// One operation of a grant.
    Grant,
    /// A mirror without its tables.
    Mirror,
}

impl ProjectMember {
    /// Creates a member without validating its name.
    pub fn new(kind: DefinitionKind, name: &str) -> Self {
        Self { kind, name: name.to_owned() }
    }
}
