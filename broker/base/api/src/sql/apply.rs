//! The request that makes the definitions of SQL equal to some files, and its plan.

use std::collections::{BTreeMap, BTreeSet};

use levada_model::{Compatibility, ProjectMember, SchemaReference, SchemaType};
use serde::{Deserialize, Serialize};
use serde_json::Value;
use serde_json::value::RawValue;
use utoipa::ToSchema;

use crate::strict::{object, objects, unique_names, whole_if_there};
use crate::{CreateTopic, MirrorColumn, Projects};

/// Files with the definitions that the broker shall have.
#[derive(Clone, Debug, Default, Serialize, Deserialize, ToSchema)]
#[serde(deny_unknown_fields)]
pub struct ApplySql {
    /// Their statements are `CREATE` and `INSERT … SELECT`, in any order.
    #[serde(deserialize_with = "objects")]
    pub files: Vec<SqlFile>,
    /// If true, nothing changes.
    #[serde(default)]
    pub dry_run: bool,
    /// Confirms the `repeats` of all changes.
    #[serde(default)]
    pub accept_repeats: bool,
    /// Confirms the `losses` of the changes with these names.
    #[serde(default)]
    pub accept_loss: Vec<String>,
    /// The results whose new queries may fail on more records than the old ones. For any other, that ends the rebuild.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub accept_errors: Vec<String>,
    /// If true, the processors of `assume` are computed again together with a stream that they read, and `announce`
    /// marks the sinks of those that change. `assume` may then have processors in each request.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub rebuild_processors: bool,
    /// Replaces changed queries as `CREATE OR REPLACE` does, where that is possible. Their earlier rows stay.
    #[serde(default)]
    pub keep_state: bool,
    /// Drops the definitions that no file has, if their names begin with one of these prefixes. Their topics stay.
    #[serde(default)]
    pub prune: Vec<String>,
    /// The name of the project. The broker stores which definitions belong to it, and reports those that have left the
    /// files.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schema(nullable = false)]
    pub project: Option<String>,
    /// The definitions of the project that the client makes itself, each with `kind` and `name`. Those that exist join
    /// it.
    #[serde(default, deserialize_with = "objects", skip_serializing_if = "Vec::is_empty")]
    #[schema(value_type = Vec<Object>)]
    pub members: Vec<ProjectMember>,
    /// Drops the definitions that have left the files of the project.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub prune_removed: bool,
    /// The names of such definitions that stay, and no longer belong to the project.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub forget: Vec<String>,
    /// If true, it only marks the queries that `assume` changes. A later request then finds their difference.
    #[serde(default)]
    pub announce: bool,
    /// Only with `dry_run` or `announce`: what the client will change itself.
    #[serde(default, deserialize_with = "object")]
    pub assume: Assumed,
}

/// A file with statements.
#[derive(Clone, Debug, Serialize, Deserialize, ToSchema)]
#[serde(deny_unknown_fields)]
pub struct SqlFile {
    /// Its name, for messages.
    pub name: String,
    /// The statements, separated by `;`.
    pub sql: String,
}

/// Changes that a dry run checks, and takes as done.
#[derive(Clone, Debug, Default, Serialize, Deserialize, ToSchema)]
#[serde(deny_unknown_fields)]
pub struct Assumed {
    /// Modules that are new, or get another active version.
    #[serde(default)]
    pub modules: Vec<String>,
    /// Schemas, in the order of their registration. The plan lists the new ones.
    #[serde(default, deserialize_with = "objects")]
    pub schemas: Vec<AssumedSchema>,
    /// Topics by name.
    #[serde(default, deserialize_with = "unique_names")]
    pub topics: BTreeMap<String, AssumedTopic>,
    /// The columns of the tables that mirrors will create, by the names of the tables.
    #[serde(default, deserialize_with = "unique_names", skip_serializing_if = "BTreeMap::is_empty")]
    pub mirrored_tables: BTreeMap<String, Vec<MirrorColumn>>,
    /// The documents of processors by name. The plan lists them.
    #[serde(default, deserialize_with = "unique_names")]
    #[schema(value_type = Object)]
    pub processors: BTreeMap<String, Box<RawValue>>,
}

/// A topic as the client will create or change it.
#[derive(Clone, Debug, Default, Serialize, Deserialize, ToSchema)]
#[serde(deny_unknown_fields)]
pub struct AssumedTopic {
    /// Number of partitions. If it is absent, a topic keeps its own, and a new one has those of its statement, or 1.
    #[serde(default, deserialize_with = "whole_if_there", skip_serializing_if = "Option::is_none")]
    #[schema(nullable = false)]
    pub partitions: Option<u32>,
    /// Settings with other values than the defaults.
    #[serde(default, deserialize_with = "unique_names")]
    #[schema(value_type = Object)]
    pub config: BTreeMap<String, Value>,
}

/// A schema that the client will register.
#[derive(Clone, Debug, Serialize, Deserialize, ToSchema)]
#[serde(deny_unknown_fields)]
pub struct AssumedSchema {
    /// Its subject.
    pub subject: String,
    /// Its text.
    pub schema: String,
    /// `AVRO`, `PROTOBUF` or `JSON`.
    #[schema(value_type = String)]
    pub schema_type: SchemaType,
    /// The versions that it uses, each with `name`, `subject` and `version`.
    #[serde(default)]
    #[schema(value_type = Vec<Object>)]
    pub references: Vec<SchemaReference>,
    /// The level that the subject gets first.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schema(value_type = Option<String>, nullable = false)]
    pub compatibility: Option<Compatibility>,
}

/// What the files change.
#[derive(Clone, Debug, Default, Serialize, Deserialize, ToSchema)]
pub struct SqlPlan {
    /// Each definition after those that it reads.
    pub changes: Vec<PlannedChange>,
    /// The topics of the files' streams and tables, as their statements create them if they are missing.
    pub topics: Vec<CreateTopic>,
    /// The topics and modules that definitions use afterwards, as far as the client may see these.
    pub used: Vec<String>,
    /// The queries whose rebuild runs now. Send the request again after it, which makes the remaining changes.
    pub rebuilding: Vec<String>,
    /// The topics of the files' streams that queries write, each with the `retention.ms` that it inherits if it is new.
    #[serde(default)]
    #[schema(value_type = Object)]
    pub stored_streams: BTreeMap<String, i64>,
    /// The topics of the files' tables with a `WINDOW`. Their statements decide their retention.
    #[serde(default)]
    pub windowed_tables: Vec<String>,
    /// The members of all projects before the request, as far as the client may see them.
    #[serde(default)]
    #[schema(value_type = Object)]
    pub projects: Projects,
}

/// What happens to one definition.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct PlannedChange {
    /// What happens.
    pub action: ChangeAction,
    /// Such as `stream`, `table`, `view`, `materialized view`, `function`, or `query` for an `INSERT`.
    pub kind: String,
    /// Its name.
    pub name: String,
    /// The cause, and warnings.
    pub notes: Vec<String>,
    /// Which readers get records again. That needs a confirmation.
    pub repeats: Vec<String>,
    /// Which rows are lost. That needs a confirmation with the name.
    pub losses: Vec<String>,
    /// The differences from the files that this plan does not remove.
    #[serde(default)]
    pub unresolved: Vec<String>,
}

/// What happens to a definition.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
#[serde(rename_all = "snake_case")]
pub enum ChangeAction {
    /// Nothing.
    Keep,
    /// It is created.
    Create,
    /// It is replaced, and its records stay.
    Replace,
    /// Its rows are computed again.
    Rebuild,
    /// It is deleted.
    Delete,
    /// It stays as it is, and runs again after a restore. Only `levada apply` plans this action.
    Resume,
}

impl Assumed {
    /// Whether it has no change.
    pub fn is_empty(&self) -> bool {
        self.has_only_processors() && self.processors.is_empty()
    }

    /// Whether it has no other change than `processors`.
    pub fn has_only_processors(&self) -> bool {
        self.modules.is_empty() && self.schemas.is_empty() && self.topics.is_empty() && self.mirrored_tables.is_empty()
    }
}

impl PlannedChange {
    /// The change from one whole document to another, both with their defaults. It names the members that differ, but
    /// no value.
    pub fn between(kind: &str, name: &str, old: Option<&Value>, new: &Value) -> Self {
        let Some(old) = old else { return Self::new(ChangeAction::Create, kind, name) };
        let different = Self::different_members(old, new);
        if different.is_empty() {
            return Self::new(ChangeAction::Keep, kind, name);
        }
        Self {
            notes: vec![format!("changes {}", different.join(", "))],
            ..Self::new(ChangeAction::Replace, kind, name)
        }
    }

    /// The members in which two JSON objects differ, by name. A member that only one has is a difference, unless it is
    /// null.
    pub fn different_members<'a>(old: &'a Value, new: &'a Value) -> Vec<&'a str> {
        let objects = [old, new].into_iter().filter_map(Value::as_object);
        let members: BTreeSet<_> = objects.flat_map(|object| object.keys().map(String::as_str)).collect();
        members.into_iter().filter(|member| old[member] != new[member]).collect()
    }

    /// A change without notes, which needs no confirmation.
    pub fn new(action: ChangeAction, kind: &str, name: &str) -> Self {
        let [kind, name] = [kind, name].map(str::to_owned);
        Self { action, kind, name, notes: Vec::new(), repeats: Vec::new(), losses: Vec::new(), unresolved: Vec::new() }
    }
}
