//! The schema registry in the metadata: schemas by id, and subjects with their versions.
//!
//! A schema is only text here. The proposer parses it, so that no result of a command depends on a parser.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use levada_model::{
    Compatibility, CompatibilityPolicy, ModuleDigest, RegistryMode, SchemaGuid, SchemaId, SchemaReference, SchemaType,
    SharedMap, Subject,
};
use serde::{Deserialize, Serialize};

#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct RegistryImage {
    /// The highest id that was ever given or skipped.
    pub last_id: SchemaId,
    /// The settings for subjects without their own.
    pub settings: RegistrySettings,
    /// The schemas that a version has, also a softly deleted one.
    pub schemas: SharedMap<SchemaId, Arc<SchemaImage>>,
    /// The subjects that have a version or a setting.
    pub subjects: SharedMap<Subject, Arc<SubjectImage>>,
}

/// A schema. It never changes.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct SchemaImage {
    /// The schema's language.
    pub kind: SchemaType,
    pub text: Arc<str>,
    /// The versions that the schema references directly.
    pub references: Vec<SchemaReference>,
    /// The digest of its language, its normal form and its references.
    pub digest: ModuleDigest,
    pub guid: SchemaGuid,
    /// Whether it is a JSON Schema or Protobuf that was stored from feature level 15 on. Only then do message indexes
    /// count no type that the text hides.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub is_revised: bool,
    /// Without it, a node of 0.4.0 would ignore `unevaluatedProperties` and `unevaluatedItems` in a JSON Schema.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub checks_unevaluated: bool,
}

#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct SubjectImage {
    /// The subject's versions by number.
    pub versions: BTreeMap<u32, VersionImage>,
    /// The subject's own settings.
    pub settings: RegistrySettings,
}

/// A version of a subject.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct VersionImage {
    pub id: SchemaId,
    /// Whether the version is soft-deleted. Its records still decode.
    pub is_deleted: bool,
}

/// The settings of the registry or of a subject, as far as they are set.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct RegistrySettings {
    /// The versions with which a new schema must be compatible.
    pub compatibility: Option<Compatibility>,
    /// How JSON Schemas are compared.
    pub policy: Option<CompatibilityPolicy>,
    /// The kinds of change that are accepted.
    pub mode: Option<RegistryMode>,
    /// Whether a registration ignores the order of fields.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub normalize: Option<bool>,
    /// Whether a new schema must keep more rules than an imported one.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub validates: Option<bool>,
}

impl RegistryImage {
    /// Whether the registry has never had a schema or a setting.
    pub fn is_unused(&self) -> bool {
        self.last_id == SchemaId(0) && self.subjects.is_empty() && self.settings == RegistrySettings::default()
    }

    /// The settings that a subject, or the registry, has itself.
    pub fn own_settings(&self, subject: Option<&Subject>) -> RegistrySettings {
        subject.map_or(self.settings, |name| self.subjects.get(name).map(|row| row.settings).unwrap_or_default())
    }

    /// Returns a subject's settings, completed with those of the registry.
    pub fn settings_of(&self, subject: Option<&Subject>) -> RegistrySettings {
        self.own_settings(subject).or(self.settings)
    }

    /// A version of a subject, also a softly deleted one.
    pub fn version(&self, subject: &Subject, number: u32) -> Option<VersionImage> {
        self.subjects.get(subject)?.versions.get(&number).copied()
    }

    /// The schema of the newest version of a subject that is not deleted.
    pub fn latest(&self, subject: &Subject) -> Option<SchemaId> {
        Some(self.subjects.get(subject)?.live_versions().next_back()?.1)
    }

    /// The schema that a reference names, also if its version is deleted softly.
    pub fn referenced(&self, reference: &SchemaReference) -> Option<&Arc<SchemaImage>> {
        self.schemas.get(&self.version(&reference.subject, reference.version)?.id)
    }

    /// The schemas that these references name, also indirectly. Each comes after those that it uses, and each name
    /// comes once.
    ///
    /// # Errors
    /// The first reference that names no version.
    pub fn references_of<'a>(
        &'a self,
        references: &'a [SchemaReference],
    ) -> Result<Vec<(&'a SchemaReference, &'a Arc<SchemaImage>)>, &'a SchemaReference> {
        let mut all = Vec::new();
        self.add_references(references, &mut BTreeSet::new(), &mut all)?;
        Ok(all)
    }

    /// The recursion is bounded, because each stored schema has at most `SCHEMA_REFERENCES_MAX` references in all.
    fn add_references<'a>(
        &'a self,
        references: &'a [SchemaReference],
        names: &mut BTreeSet<&'a str>,
        all: &mut Vec<(&'a SchemaReference, &'a Arc<SchemaImage>)>,
    ) -> Result<(), &'a SchemaReference> {
        for reference in references {
            let schema = self.referenced(reference).ok_or(reference)?;
            if names.insert(&reference.name) {
                self.add_references(&schema.references, names, all)?;
                all.push((reference, schema));
            }
        }
        Ok(())
    }
}

impl RegistrySettings {
    /// Fills the unset settings from `others`.
    #[must_use]
    pub fn or(self, others: Self) -> Self {
        Self {
            compatibility: self.compatibility.or(others.compatibility),
            policy: self.policy.or(others.policy),
            mode: self.mode.or(others.mode),
            normalize: self.normalize.or(others.normalize),
            validates: self.validates.or(others.validates),
        }
    }
}

impl SubjectImage {
    /// The numbers and schemas of the versions that are not deleted, from the oldest.
    pub fn live_versions(&self) -> impl DoubleEndedIterator<Item = (u32, SchemaId)> {
        self.versions.iter().filter(|(_, version)| !version.is_deleted).map(|(number, version)| (*number, version.id))
    }

    /// Whether one of its versions has this schema, also a softly deleted one.
    pub fn has(&self, id: SchemaId) -> bool {
        self.versions.values().rev().any(|version| version.id == id)
    }
}
