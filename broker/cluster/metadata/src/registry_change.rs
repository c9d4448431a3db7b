//! The changes of the schema registry: which id and version a schema gets, and what modes, references and limits
//! forbid.
//!
//! Not here: whether a schema is valid and compatible. The proposer checks that (`levada_schema_registry`).

use std::collections::BTreeSet;
use std::sync::Arc;

use levada_model::limits::{
    REGISTRY_BYTES_MAX, SCHEMA_IDS_SKIPPED, SCHEMA_REFERENCES_MAX, SUBJECT_BYTES_MAX, SUBJECT_VERSIONS_MAX,
};
use levada_model::{CollectTree, Compatibility, CompatibilityPolicy, RegistryMode, SchemaId, SchemaReference, Subject};
use serde::{Deserialize, Serialize};
use thiserror::Error;

use crate::{Applied, RegistryImage, RegistrySettings, SchemaImage, SubjectImage, VersionImage};

/// The highest id and version. Clients read both as signed numbers.
const NUMBER_MAX: u32 = i32::MAX.cast_unsigned();
/// What each schema, reference, subject and version counts towards the registry's limit, besides its texts.
const ENTRY_BYTES: usize = 128;

/// A change of the registry. Without a subject, a setting is that of the whole registry.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case", deny_unknown_fields)]
pub enum RegistryChange {
    /// Makes a schema the next version of a subject, unless a version that is not deleted has it.
    Register {
        subject: Subject,
        /// The schema. It gets the id of a schema with the same digest, or else a new id.
        schema: Arc<SchemaImage>,
    },
    /// Stores a version of another registry, unless the subject has it.
    Import {
        subject: Subject,
        schema: Arc<SchemaImage>,
        id: SchemaId,
        /// The version's number. `None` means the next one.
        version: Option<u32>,
    },
    /// Deletes a version, or a subject with its settings.
    Delete {
        subject: Subject,
        /// The version to delete. `None` means all versions.
        version: Option<u32>,
        /// Whether the command removes what was soft-deleted.
        is_permanent: bool,
    },
    /// Replaces all settings except the mode. None means the default.
    Configure {
        subject: Option<Subject>,
        compatibility: Option<Compatibility>,
        policy: Option<CompatibilityPolicy>,
        #[serde(default, skip_serializing_if = "Option::is_none")]
        normalize: Option<bool>,
        #[serde(default, skip_serializing_if = "Option::is_none")]
        validates: Option<bool>,
    },
    SetMode {
        subject: Option<Subject>,
        /// The new mode. `None` means the default.
        mode: Option<RegistryMode>,
    },
}

/// Why the registry does not allow a change.
#[derive(Clone, Debug, PartialEq, Eq, Error, Serialize, Deserialize)]
#[serde(rename_all = "snake_case", deny_unknown_fields)]
pub enum RegistryRefusal {
    /// The subject has no version.
    #[error("there is no subject {0}")]
    NoSubject(Subject),
    /// The subject lacks this version.
    #[error("subject {0} has no version {1}")]
    NoVersion(Subject, u32),
    /// The subject, or this version of it, is deleted softly.
    #[error("{} is deleted softly already; add permanent=true to remove it", named(.0, *.1))]
    Deleted(Subject, Option<u32>),
    /// The subject, or this version of it, is not deleted softly.
    #[error("{} is not deleted softly; first delete it without permanent=true", named(.0, *.1))]
    NotDeleted(Subject, Option<u32>),
    /// This schema uses the version.
    #[error("schema {by} refers to version {version} of subject {subject}; first delete that schema in the same way")]
    Referenced { subject: Subject, version: u32, by: SchemaId },
    /// A reference names no version, or a deleted one.
    #[error("the reference {:?} names version {} of subject {}, which does not exist or is deleted; register it first", .0.name, .0.version, .0.subject)]
    NoReference(SchemaReference),
    /// The schema has too many references.
    #[error("the schema has more than {SCHEMA_REFERENCES_MAX} references, with the indirect ones; join some schemas")]
    TooManyReferences,
    /// The subject, or the registry, has this mode, and the change needs the other one.
    #[error("{} has the mode {mode}, and {}", scope(.subject.as_ref()), needs(*.needed))]
    Mode {
        subject: Option<Subject>,
        mode: RegistryMode,
        /// The mode that allows the change.
        needed: RegistryMode,
    },
    /// An import names the id of another schema.
    #[error("id {0} belongs to another schema; import into a registry that does not use this id")]
    IdInUse(SchemaId),
    /// An import names a version that has another schema.
    #[error("version {1} of subject {0} has another schema; first delete that version permanently")]
    VersionInUse(Subject, u32),
    /// The next id or version would be too high, or an imported one is out of range.
    #[error("ids and versions are numbers from 1 to {NUMBER_MAX}, and the schema would get another number")]
    OutOfNumbers,
    /// The subject has reached a limit.
    #[error(
        "subject {0} may have {SUBJECT_VERSIONS_MAX} versions with {SUBJECT_BYTES_MAX} bytes in all; delete old versions permanently"
    )]
    SubjectFull(Subject),
    /// The registry has reached its limit.
    #[error(
        "the registry may have {REGISTRY_BYTES_MAX} bytes; delete unused subjects permanently, or ask an operator to do so"
    )]
    Full,
}

impl RegistryChange {
    /// The subject that it changes.
    pub fn subject(&self) -> Option<&Subject> {
        match self {
            Self::Register { subject, .. } | Self::Import { subject, .. } | Self::Delete { subject, .. } => {
                Some(subject)
            }
            Self::Configure { subject, .. } | Self::SetMode { subject, .. } => subject.as_ref(),
        }
    }
}

impl SchemaImage {
    /// The bytes that the schema counts towards the limits of the registry and of a subject.
    pub fn size_bytes(&self) -> usize {
        let references = self
            .references
            .iter()
            .map(|reference| ENTRY_BYTES + reference.name.len() + reference.subject.as_str().len());
        self.text.len() + references.sum::<usize>()
    }
}

impl RegistryImage {
    /// The registry after a change, and the result.
    ///
    /// # Errors
    /// If the registry does not allow the change.
    pub fn with_change(&self, change: &RegistryChange) -> Result<(Self, Applied), RegistryRefusal> {
        self.check_mode(change)?;
        let mut next = self.clone();
        let mut applied = Applied::Done;
        match change {
            RegistryChange::Register { subject, schema } => applied = next.register(subject, schema)?,
            RegistryChange::Import { subject, schema, id, version } => {
                applied = next.import(subject, schema, *id, *version)?;
            }
            RegistryChange::Delete { subject, version, is_permanent } => {
                next.delete(subject, *version, *is_permanent)?
            }
            &RegistryChange::Configure { ref subject, compatibility, policy, normalize, validates } => {
                let mode = self.own_settings(subject.as_ref()).mode;
                next.set(subject.as_ref(), RegistrySettings { compatibility, policy, mode, normalize, validates });
            }
            RegistryChange::SetMode { subject, mode } => {
                next.set(subject.as_ref(), RegistrySettings { mode: *mode, ..self.own_settings(subject.as_ref()) });
            }
        }
        if next.size_bytes() > REGISTRY_BYTES_MAX { Err(RegistryRefusal::Full) } else { Ok((next, applied)) }
    }

    /// Checks that the mode allows a change.
    ///
    /// # Errors
    /// If it does not.
    pub fn check_mode(&self, change: &RegistryChange) -> Result<(), RegistryRefusal> {
        let mode = self.settings_of(change.subject()).mode.unwrap_or_default();
        let needed = match change {
            RegistryChange::Import { .. } => RegistryMode::Import,
            RegistryChange::Register { .. } => RegistryMode::ReadWrite,
            RegistryChange::Delete { .. } | RegistryChange::Configure { .. } if mode == RegistryMode::ReadOnly => {
                RegistryMode::ReadWrite
            }
            _ => mode,
        };
        if mode == needed {
            Ok(())
        } else {
            Err(RegistryRefusal::Mode { subject: change.subject().cloned(), mode, needed })
        }
    }

    /// Like [`references_of`](Self::references_of), for a schema that is not stored yet.
    ///
    /// # Errors
    /// If a version does not exist, or there are too many.
    pub fn check_references<'a>(
        &'a self,
        references: &'a [SchemaReference],
    ) -> Result<Vec<(&'a SchemaReference, &'a Arc<SchemaImage>)>, RegistryRefusal> {
        if references.len() > SCHEMA_REFERENCES_MAX {
            return Err(RegistryRefusal::TooManyReferences);
        }
        let all = self.references_of(references).map_err(|missing| RegistryRefusal::NoReference(missing.clone()))?;
        if all.len() > SCHEMA_REFERENCES_MAX { Err(RegistryRefusal::TooManyReferences) } else { Ok(all) }
    }

    /// Skips the ids that a lost history may have given, because clients still have them in their caches.
    pub(crate) fn skip_ids(&mut self) {
        self.last_id = SchemaId(NUMBER_MAX.min(self.last_id.0 + SCHEMA_IDS_SKIPPED));
    }

    fn register(&mut self, subject: &Subject, schema: &Arc<SchemaImage>) -> Result<Applied, RegistryRefusal> {
        let mut live = self.subjects.get(subject).into_iter().flat_map(|row| row.live_versions());
        if let Some((version, id)) = live.rfind(|(_, id)| self.schemas[id].digest == schema.digest) {
            return Ok(Applied::Schema { id, version });
        }
        drop(live);
        let mut references = schema.references.iter();
        if let Some(deleted) = references
            .find(|reference| self.version(&reference.subject, reference.version).is_none_or(|used| used.is_deleted))
        {
            return Err(RegistryRefusal::NoReference(deleted.clone()));
        }
        let same = self.schemas.iter().find(|(_, stored)| stored.digest == schema.digest);
        let id = same.map_or(SchemaId(self.last_id.0 + 1), |(id, _)| *id);
        self.add(subject, schema, id, None)
    }

    fn import(
        &mut self,
        subject: &Subject,
        schema: &Arc<SchemaImage>,
        id: SchemaId,
        version: Option<u32>,
    ) -> Result<Applied, RegistryRefusal> {
        if self.schemas.get(&id).is_some_and(|stored| stored.digest != schema.digest) {
            return Err(RegistryRefusal::IdInUse(id));
        }
        let version =
            version.or_else(|| Some(self.subjects.get(subject)?.live_versions().rfind(|live| live.1 == id)?.0));
        match version.and_then(|version| Some((version, self.version(subject, version)?.id))) {
            Some((version, stored)) if stored == id => Ok(Applied::Schema { id, version }),
            Some((version, _)) => Err(RegistryRefusal::VersionInUse(subject.clone(), version)),
            None => self.add(subject, schema, id, version),
        }
    }

    fn add(
        &mut self,
        subject: &Subject,
        schema: &Arc<SchemaImage>,
        id: SchemaId,
        version: Option<u32>,
    ) -> Result<Applied, RegistryRefusal> {
        self.check_references(&schema.references)?;
        let mut row = self.row(subject);
        let version = version.unwrap_or_else(|| row.versions.last_key_value().map_or(1, |(last, _)| last + 1));
        if ![id.0, version].iter().all(|number| (1..=NUMBER_MAX).contains(number)) {
            return Err(RegistryRefusal::OutOfNumbers);
        }
        if !self.schemas.contains_key(&id) {
            self.schemas.insert(id, schema.clone());
        }
        row.versions.insert(version, VersionImage { id, is_deleted: false });
        let size_bytes: usize = row.versions.values().map(|version| self.schemas[&version.id].size_bytes()).sum();
        if row.versions.len() > SUBJECT_VERSIONS_MAX || size_bytes > SUBJECT_BYTES_MAX {
            return Err(RegistryRefusal::SubjectFull(subject.clone()));
        }
        self.last_id = self.last_id.max(id);
        self.put_row(subject, row);
        Ok(Applied::Schema { id, version })
    }

    fn delete(&mut self, subject: &Subject, version: Option<u32>, is_permanent: bool) -> Result<(), RegistryRefusal> {
        let mut row = self.row(subject);
        if row.versions.is_empty() {
            return Err(RegistryRefusal::NoSubject(subject.clone()));
        }
        let numbers = version.map_or(1..=NUMBER_MAX, |version| version..=version);
        let named: Vec<_> = row.versions.range(numbers.clone()).map(|(_, version)| *version).collect();
        if let Some(version) = version
            && named.is_empty()
        {
            return Err(RegistryRefusal::NoVersion(subject.clone(), version));
        }
        match (named.iter().all(|version| version.is_deleted), is_permanent) {
            (true, false) => return Err(RegistryRefusal::Deleted(subject.clone(), version)),
            (false, true) => return Err(RegistryRefusal::NotDeleted(subject.clone(), version)),
            (true, true) => row.versions.retain(|number, _| !numbers.contains(number)),
            (false, false) => row.versions.range_mut(numbers.clone()).for_each(|(_, entry)| entry.is_deleted = true),
        }
        if version.is_none() {
            row.settings = RegistrySettings::default();
        }
        self.put_row(subject, row);
        // A softly deleted schema still decodes, so it prevents the removal of what it uses.
        let remaining = self.used_ids(is_permanent);
        for &by in &remaining {
            let mut references = self.schemas[&by].references.iter();
            if let Some(used) =
                references.find(|reference| reference.subject == *subject && numbers.contains(&reference.version))
            {
                return Err(RegistryRefusal::Referenced { subject: subject.clone(), version: used.version, by });
            }
        }
        if is_permanent {
            for unused in named.iter().filter(|version| !remaining.contains(&version.id)) {
                self.schemas.remove(&unused.id);
            }
        }
        Ok(())
    }

    /// The schemas that a version has.
    pub fn used_ids(&self, with_deleted: bool) -> BTreeSet<SchemaId> {
        let versions = self.subjects.values().flat_map(|subject| subject.versions.values());
        versions.filter(|version| with_deleted || !version.is_deleted).map(|version| version.id).collect_tree()
    }

    fn set(&mut self, subject: Option<&Subject>, settings: RegistrySettings) {
        match subject {
            Some(subject) => self.put_row(subject, SubjectImage { settings, ..self.row(subject) }),
            None => self.settings = settings,
        }
    }

    fn row(&self, subject: &Subject) -> SubjectImage {
        self.subjects.get(subject).map(|row| SubjectImage::clone(row)).unwrap_or_default()
    }

    fn put_row(&mut self, subject: &Subject, row: SubjectImage) {
        if row == SubjectImage::default() {
            self.subjects.remove(subject);
        } else {
            self.subjects.insert(subject.clone(), Arc::new(row));
        }
    }

    /// What these subjects and their schemas count towards the registry's limit.
    pub fn size_bytes_of(&self, is_meant: &dyn Fn(&Subject) -> bool) -> usize {
        let mut ids = BTreeSet::new();
        let mut bytes = 0;
        for (name, row) in self.subjects.iter().filter(|(name, _)| is_meant(name)) {
            bytes += row_bytes(name, row);
            ids.extend(row.versions.values().map(|version| version.id));
        }
        bytes + ids.iter().map(|id| ENTRY_BYTES + self.schemas[id].size_bytes()).sum::<usize>()
    }

    /// The bytes that all subjects count towards the limit of the registry.
    pub fn size_bytes(&self) -> usize {
        let schemas = self.schemas.values().map(|schema| ENTRY_BYTES + schema.size_bytes());
        schemas.chain(self.subjects.iter().map(|(name, row)| row_bytes(name, row))).sum()
    }
}

fn row_bytes(name: &Subject, row: &SubjectImage) -> usize {
    name.as_str().len() + ENTRY_BYTES * (1 + row.versions.len())
}

fn named(subject: &Subject, version: Option<u32>) -> String {
    version.map_or_else(|| format!("subject {subject}"), |version| format!("version {version} of subject {subject}"))
}

fn scope(subject: Option<&Subject>) -> String {
    subject.map_or_else(|| "the registry".to_owned(), |subject| named(subject, None))
}

fn needs(mode: RegistryMode) -> &'static str {
    if mode == RegistryMode::Import {
        "only the mode IMPORT takes an id or a version; omit them, or change the mode"
    } else {
        "this change needs READWRITE; change the mode first"
    }
}
