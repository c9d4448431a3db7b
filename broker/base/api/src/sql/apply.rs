//! The request that makes the broker's SQL definitions match a set of files, and the resulting plan.

use std::collections::{BTreeMap, BTreeSet};

use levada_model::{CollectTree, Compatibility, ProjectMember, SchemaReference, SchemaType};
use serde::{Deserialize, Serialize};
use serde_json::Value;
use serde_json::value::RawValue;
use utoipa::ToSchema;

use crate::strict::{named_trees, object, objects, unique_names, whole_if_there};
use crate::{CreateTopic, MirrorColumn, Projects};

/// A request to make the broker's SQL definitions match a set of files.
#[derive(Clone, Debug, Default, Serialize, Deserialize, ToSchema)]
#[serde(deny_unknown_fields)]
pub struct ApplySql {
    /// The SQL files. They contain `CREATE` and `INSERT … SELECT` statements, in any order.
    #[serde(deserialize_with = "objects")]
    pub files: Vec<SqlFile>,
    /// If true, the broker returns the plan and changes nothing.
    #[serde(default)]
    pub dry_run: bool,
    /// Confirms that readers may receive records again, as listed in the `repeats` of all changes.
    #[serde(default)]
    pub accept_repeats: bool,
    /// Confirms that rows may be lost, as listed in the `losses` of the changes with these names.
    #[serde(default)]
    pub accept_loss: Vec<String>,
    /// The names of the results whose new queries are allowed to fail on more records than the old ones. For any other
    /// result, additional failures abort the rebuild.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub accept_errors: Vec<String>,
    /// If true, changed queries are replaced as by `CREATE OR REPLACE` where possible, and keep their earlier rows.
    #[serde(default)]
    pub keep_state: bool,
    /// Name prefixes. Definitions that match one of them and are in no file are dropped. Their topics are kept.
    #[serde(default)]
    pub prune: Vec<String>,
    /// The name of the project. The broker tracks which definitions belong to it, and reports those that were removed
    /// from the files.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub project: Option<String>,
    /// The project's definitions that the client creates itself, each with `kind` and `name`. Those that exist are
    /// added to the project.
    #[serde(default, deserialize_with = "objects", skip_serializing_if = "Vec::is_empty")]
    #[schema(value_type = Vec<Object>)]
    pub members: Vec<ProjectMember>,
    /// If true, the project's definitions that were removed from its files are dropped.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub prune_removed: bool,
    /// The names of definitions that were removed from the project's files but should be kept. They leave the project.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub forget: Vec<String>,
    /// If true, the request only marks the queries that the changes in `assume` affect, so that a later request detects
    /// them as changed.
    #[serde(default)]
    pub announce: bool,
    /// The changes that the client will make itself. Its processors are rebuilt together with a stream that they read.
    /// All its other fields need `dry_run` or `announce`.
    #[serde(default, deserialize_with = "object")]
    pub assume: Assumed,
}

/// A file of SQL statements.
#[derive(Clone, Debug, Serialize, Deserialize, ToSchema)]
#[serde(deny_unknown_fields)]
pub struct SqlFile {
    /// The file name, for use in messages.
    pub name: String,
    /// The statements, separated by `;`.
    pub sql: String,
}

/// Changes that the client will make itself. A dry run checks them, and plans as if they had been made.
#[derive(Clone, Debug, Default, Serialize, Deserialize, ToSchema)]
#[serde(deny_unknown_fields)]
pub struct Assumed {
    /// Modules that are new, or get another active version.
    #[serde(default)]
    pub modules: Vec<String>,
    /// The schemas to be registered, in registration order. The plan lists the new ones.
    #[serde(default, deserialize_with = "objects")]
    pub schemas: Vec<AssumedSchema>,
    /// The topics to be created or changed, by name.
    #[serde(default, deserialize_with = "unique_names")]
    pub topics: BTreeMap<String, AssumedTopic>,
    /// The columns of the tables that mirrors will create, by table name.
    #[serde(default, deserialize_with = "unique_names", skip_serializing_if = "BTreeMap::is_empty")]
    pub mirrored_tables: BTreeMap<String, Vec<MirrorColumn>>,
    /// Processor definitions by name. The plan lists them.
    #[serde(default, deserialize_with = "unique_names")]
    #[schema(value_type = Object)]
    pub processors: BTreeMap<String, Box<RawValue>>,
}

/// A topic as the client will create or change it.
#[derive(Clone, Debug, Default, Serialize, Deserialize, ToSchema)]
#[serde(deny_unknown_fields)]
pub struct AssumedTopic {
    /// Number of partitions. If absent, an existing topic keeps its count, and a new topic gets the count from its SQL
    /// statement, or 1.
    #[serde(default, deserialize_with = "whole_if_there", skip_serializing_if = "Option::is_none")]
    pub partitions: Option<u32>,
    /// Topic settings that override the defaults.
    #[serde(default, deserialize_with = "named_trees")]
    #[schema(value_type = Object)]
    pub config: BTreeMap<String, Value>,
}

/// A schema that the client will register.
#[derive(Clone, Debug, Serialize, Deserialize, ToSchema)]
#[serde(deny_unknown_fields)]
pub struct AssumedSchema {
    /// The schema's subject.
    pub subject: String,
    /// The schema's text.
    pub schema: String,
    /// The schema type: `AVRO`, `PROTOBUF` or `JSON`.
    #[schema(value_type = String)]
    pub schema_type: SchemaType,
    /// The schema's references, each with `name`, `subject` and `version`.
    #[serde(default)]
    #[schema(value_type = Vec<Object>)]
    pub references: Vec<SchemaReference>,
    /// The compatibility level to set on the subject before the schema is registered.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schema(value_type = Option<String>)]
    pub compatibility: Option<Compatibility>,
}

/// The plan of the changes that make the broker's definitions match the files.
#[derive(Clone, Debug, Default, Serialize, Deserialize, ToSchema)]
pub struct SqlPlan {
    /// The changes, in dependency order: each definition comes after the ones that it reads.
    pub changes: Vec<PlannedChange>,
    /// The topics of the streams and tables in the files, as their statements would create them if they were missing.
    pub topics: Vec<CreateTopic>,
    /// The topics and modules that definitions use after the changes, limited to those that the client may see.
    pub used: Vec<String>,
    /// The queries that are being rebuilt. When the rebuild ends, send the request again to make the remaining changes.
    pub rebuilding: Vec<String>,
    /// The topics of the streams in the files that queries write, each with the `retention.ms` that it inherits if it
    /// is new.
    #[serde(default)]
    #[schema(value_type = Object)]
    pub stored_streams: BTreeMap<String, i64>,
    /// The topics of the tables in the files that have a `WINDOW`. Their statements determine their retention.
    #[serde(default)]
    pub windowed_tables: Vec<String>,
    /// The definitions that belonged to each project before the request, limited to those that the client may see.
    #[serde(default)]
    #[schema(value_type = Object)]
    pub projects: Projects,
}

/// The planned change to one definition.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub struct PlannedChange {
    /// What happens to the definition.
    pub action: ChangeAction,
    /// The kind of definition, such as `stream`, `table`, `view`, `materialized view`, `function`, or `query` for an
    /// `INSERT`.
    pub kind: String,
    /// The definition's name.
    pub name: String,
    /// The reason for the change, and any warnings.
    pub notes: Vec<String>,
    /// Which readers will receive records again. Confirm this with `accept_repeats`.
    pub repeats: Vec<String>,
    /// Which rows will be lost. Confirm this by listing the definition's name in `accept_loss`.
    pub losses: Vec<String>,
    /// The differences from the files that this plan does not resolve.
    #[serde(default)]
    pub unresolved: Vec<String>,
}

/// What happens to a definition.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
#[serde(rename_all = "snake_case")]
pub enum ChangeAction {
    /// The definition is unchanged.
    Keep,
    /// The definition is created.
    Create,
    /// The definition is replaced, and its records stay.
    Replace,
    /// The definition's rows are recomputed.
    Rebuild,
    /// The definition is deleted.
    Delete,
    /// The definition stays as it is, and runs again after a restore. Only `levada apply` plans this action.
    Resume,
}

impl Assumed {
    /// Whether all assumed changes are in `processors`.
    pub fn has_only_processors(&self) -> bool {
        self.modules.is_empty() && self.schemas.is_empty() && self.topics.is_empty() && self.mirrored_tables.is_empty()
    }
}

impl PlannedChange {
    /// The change from one complete definition to another, both with their defaults filled in. It names the fields that
    /// differ, but not their values.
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

    /// The names of the fields in which two JSON objects differ. A field that only one object has counts as a
    /// difference, unless it is null.
    pub fn different_members<'a>(old: &'a Value, new: &'a Value) -> Vec<&'a str> {
        let objects = [old, new].into_iter().filter_map(Value::as_object);
        let members: BTreeSet<_> = objects.flat_map(|object| object.keys().map(String::as_str)).collect_tree();
        members.into_iter().filter(|member| old[member] != new[member]).collect()
    }

    /// A change without notes, which needs no confirmation.
    pub fn new(action: ChangeAction, kind: &str, name: &str) -> Self {
        let [kind, name] = [kind, name].map(str::to_owned);
        Self { action, kind, name, notes: Vec::new(), repeats: Vec::new(), losses: Vec::new(), unresolved: Vec::new() }
    }
}
