//! The schema registry: register, look up, compare and delete schemas, and change the settings.

use std::sync::Arc;

use levada_converter::{Schema, SchemaKey};
use levada_engine_errors::RegistryError;
use levada_metadata::{Applied, RegistryChange, RegistryImage, RegistryRefusal, RegistrySettings, SchemaImage};
use levada_model::{Denied, Operation, Principal, RegistryMode, Resource, SchemaGuid, SchemaId, SchemaType, Subject};
use levada_schema_registry::{NewSchema, Purpose, SchemaRequest};
use levada_threads::boxed;

use crate::engine::Engine;
use crate::registry::{FoundVersion, Registration, Subjects, plan_import, users_of, version_of, versions_of};
use crate::topics::try_catch_up;

/// A schema, with the versions that have it.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct FoundSchema {
    pub id: SchemaId,
    pub schema: Arc<SchemaImage>,
    /// The versions that the caller may describe, including soft-deleted ones.
    pub versions: Vec<FoundVersion>,
    /// The highest id that the registry has given or skipped.
    pub last_id: SchemaId,
}

/// Some versions of a subject.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Versions {
    All,
    /// The one with this number; the latest one without a number.
    One(Option<u32>),
}

/// A change of the settings of a subject or of the registry.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum SettingsChange {
    /// Sets those settings that it has, except the mode.
    Config(RegistrySettings),
    /// Removes all settings except the mode.
    DeleteConfig,
    Mode {
        mode: RegistryMode,
        /// Whether [`RegistryMode::Import`] is also for a subject or a registry with schemas.
        force: bool,
    },
    DeleteMode,
}

/// Look-ups. A node catches up before it reports that something is missing, if there is a quorum.
impl Engine {
    /// All versions of the subjects with this prefix that `who` may describe, by subject and number.
    pub fn list_schemas(
        &self,
        who: &Principal,
        prefix: &str,
        with_deleted: bool,
    ) -> Result<Vec<FoundVersion>, RegistryError> {
        self.check_login(who)?;
        let registry = self.registry();
        let subjects = registry.subjects.keys();
        let subjects = subjects
            .filter(|subject| subject.as_str().starts_with(prefix) && self.subjects().sees_subject(who, subject));
        Ok(subjects.flat_map(|subject| versions_of(&registry, subject, with_deleted)).collect())
    }

    /// The versions of a subject, from the oldest. There is at least one.
    #[boxed]
    pub async fn schema_versions(
        &self,
        who: &Principal,
        subject: &Subject,
        with_deleted: bool,
    ) -> Result<Vec<FoundVersion>, RegistryError> {
        self.subjects().authorize_subject(who, Operation::Describe, subject)?;
        let read = self.subjects().read_registry(|registry| async move {
            version_of(&registry, subject, None, with_deleted)?;
            Ok(versions_of(&registry, subject, with_deleted).collect())
        });
        read.await
    }

    /// A version of a subject; the latest one without a number, which is a deleted one only if all are.
    #[boxed]
    pub async fn schema_version(
        &self,
        who: &Principal,
        subject: &Subject,
        version: Option<u32>,
        with_deleted: bool,
    ) -> Result<FoundVersion, RegistryError> {
        let read = self.subjects().read_registry(|registry| async move {
            self.subjects().check_describe(who, &registry, subject, &|reference| {
                reference.subject == *subject && Some(reference.version) == version
            })?;
            version_of(&registry, subject, version, false)
                .or_else(|_| version_of(&registry, subject, version, with_deleted))
        });
        read.await
    }

    /// The newest version of a subject that has the schema with this id, also a softly deleted one.
    #[boxed]
    pub async fn version_with_schema(
        &self,
        who: &Principal,
        subject: &Subject,
        id: SchemaId,
    ) -> Result<FoundVersion, RegistryError> {
        self.subjects().authorize_subject(who, Operation::Describe, subject)?;
        let read = self.subjects().read_registry(|registry| async move {
            let found = versions_of(&registry, subject, true).rfind(|found| found.id == id);
            found.ok_or_else(|| RegistryError::NoSchema(format!("subject {subject} has no schema with the id {id}")))
        });
        read.await
    }

    /// The version of a subject that has this schema, in any spelling.
    #[boxed]
    pub async fn find_schema(
        &self,
        who: &Principal,
        subject: &Subject,
        request: impl Into<SchemaRequest> + Send + 'static,
        with_deleted: bool,
    ) -> Result<FoundVersion, RegistryError> {
        let subjects = self.subjects();
        let request: &SchemaRequest = &request.into();
        subjects.authorize_subject(who, Operation::Describe, subject)?;
        let read = subjects.read_registry(|registry| async move {
            version_of(&registry, subject, None, with_deleted)?;
            let request = subjects.resolve(who, &registry, &request.schema)?.request(request.normalize);
            let purpose = Purpose::LookUp { with_deleted };
            if let Some(found) = subjects.find_version(who, &registry, subject, &request, purpose).await? {
                return Ok(found);
            }
            let mut detail = format!("subject {subject} lacks this schema; register it");
            if request.schema.kind == SchemaType::Protobuf
                && let Some(similar) =
                    subjects.find_version(who, &registry, subject, &request, Purpose::Explain).await?
            {
                detail = format!(
                    "version {} of subject {subject} gives the nested messages after a map other indexes than this client, so \
                     readers would take one message for another; let this client register its schema once, or declare the \
                     nested messages before the maps",
                    similar.version
                );
            }
            Err(RegistryError::NoSchema(detail))
        });
        read.await
    }

    /// The schema with this id or GUID, if `who` may read a version that has it.
    #[boxed]
    pub async fn schema(&self, who: &Principal, key: SchemaKey) -> Result<FoundSchema, RegistryError> {
        self.check_login(who)?;
        self.subjects().read_registry(|registry| async move { self.schema_in(who, &registry, key) }).await
    }

    /// The compiled schema with this id, if `who` may read a version that has it.
    #[boxed]
    pub async fn compiled_schema(&self, who: &Principal, id: SchemaId) -> Result<Arc<Schema>, RegistryError> {
        self.check_login(who)?;
        let read = self.subjects().read_registry(|registry| async move {
            self.schema_in(who, &registry, SchemaKey::Id(id))?;
            let compiled = self.parts.context.schemas.compile(who, &registry, id).await;
            compiled.map_err(|error| RegistryError::Invalid(error.0))
        });
        read.await
    }

    /// The ids of the schemas that refer to a version.
    #[boxed]
    pub async fn schema_users(
        &self,
        who: &Principal,
        subject: &Subject,
        version: Option<u32>,
        with_deleted: bool,
    ) -> Result<Vec<SchemaId>, RegistryError> {
        self.subjects().authorize_subject(who, Operation::Describe, subject)?;
        let read = self.subjects().read_registry(|registry| async move {
            let version = version_of(&registry, subject, version, with_deleted || version.is_some())?.version;
            let shown = registry.used_ids(with_deleted);
            Ok(users_of(&registry, subject, version).filter(|id| shown.contains(id)).collect())
        });
        read.await
    }

    /// Why the subject's level of compatibility forbids a schema. [`Versions::All`] are those that a registration
    /// compares.
    #[boxed]
    pub async fn schema_conflicts(
        &self,
        who: &Principal,
        subject: &Subject,
        new: NewSchema,
        versions: Versions,
    ) -> Result<Vec<String>, RegistryError> {
        let context = &self.parts.context;
        let new = &new;
        let Versions::One(number) = versions else {
            return Ok(self.subjects().check_schema(who, subject, new).await?.1);
        };
        self.subjects().authorize_subject(who, Operation::Describe, subject)?;
        try_catch_up(context).await;
        let registry = self.registry();
        let new =
            self.subjects().resolve(who, &registry, new).map_err(|error| self.subjects().note_rejection(error))?;
        let only = match version_of(&registry, subject, number, false) {
            Ok(found) => Some((found.version, found.id)),
            // Any schema can be the first one.
            Err(_) if number.is_none() => None,
            Err(error) => return Err(error),
        };
        Ok(self.subjects().compare(who, &registry, subject, new.into(), only).await?.1)
    }

    /// The settings that a subject or the registry has itself, and the same completed with those of the registry.
    #[boxed]
    pub async fn registry_settings(
        &self,
        who: &Principal,
        subject: Option<&Subject>,
    ) -> Result<[RegistrySettings; 2], RegistryError> {
        match subject {
            Some(subject) => self.subjects().authorize_subject(who, Operation::Describe, subject)?,
            None => self.check_login(who)?,
        }
        try_catch_up(&self.parts.context).await;
        let registry = self.registry();
        Ok([registry.own_settings(subject), registry.settings_of(subject)])
    }

    fn subjects(&self) -> Subjects<'_> {
        Subjects::of(&self.parts.context)
    }

    fn registry(&self) -> Arc<RegistryImage> {
        self.parts.context.metadata.image().registry.clone()
    }

    fn schema_in(
        &self,
        who: &Principal,
        registry: &Arc<RegistryImage>,
        key: SchemaKey,
    ) -> Result<FoundSchema, RegistryError> {
        let context = &self.parts.context;
        let mut error = RegistryError::NoSchema(format!("there is no schema {key}"));
        for id in context.schemas.ids_of(registry, key) {
            let subjects = registry.subjects.iter().filter(|(_, row)| row.has(id));
            let all = subjects.flat_map(|(subject, _)| versions_of(registry, subject, true));
            let (versions, hidden): (Vec<_>, Vec<_>) =
                all.filter(|found| found.id == id).partition(|found| self.subjects().sees_subject(who, &found.subject));
            let Some(first) = versions.first().or(hidden.first()) else { continue };
            let checked = self.subjects().check_describe(who, registry, &first.subject, &|reference| {
                registry.version(&reference.subject, reference.version).is_some_and(|found| found.id == id)
            });
            match checked {
                Ok(()) => {
                    return Ok(FoundSchema { id, schema: first.schema.clone(), versions, last_id: registry.last_id });
                }
                // The name of the subject is hidden too.
                Err(denied) => error = Denied { resource: format!("of schema {key}"), ..denied }.into(),
            }
        }
        Err(error)
    }
}

/// Changes. Each returns when the other nodes have it, or after a second.
impl Engine {
    /// Makes a schema the next version of a subject. If a version has it already, this needs no quorum and works in
    /// each mode.
    #[boxed]
    pub async fn register_schema(
        &self,
        who: &Principal,
        subject: &Subject,
        request: impl Into<SchemaRequest> + Send + 'static,
    ) -> Result<FoundVersion, RegistryError> {
        let subjects = self.subjects();
        let request: SchemaRequest = request.into();
        let context = &self.parts.context;
        let registry = self.registry();
        subjects.authorize_subject(who, Operation::Write, subject)?;
        if let Ok(new) = subjects.resolve(who, &registry, &request.schema)
            && let Ok(Some(found)) =
                subjects.find_version(who, &registry, subject, &new.request(request.normalize), Purpose::Register).await
        {
            return Ok(found);
        }
        context.catch_up().await?;
        loop {
            let image = context.metadata.image();
            let change = match subjects.plan_registration(who, &image, subject, &request).await? {
                Registration::Known(found) => return Ok(found),
                Registration::New(change) => change,
            };
            if let Some(applied) = self.parts.topics.change_registry(who, &image, change.clone()).await? {
                return Ok(self.stored_version(change, applied));
            }
        }
    }

    /// Stores a version of another registry, with its id, and with its GUID if that is given. The subject must have the
    /// mode [`RegistryMode::Import`].
    #[boxed]
    pub async fn import_schema(
        &self,
        who: &Principal,
        subject: &Subject,
        new: NewSchema,
        id: SchemaId,
        version: Option<u32>,
        guid: Option<SchemaGuid>,
    ) -> Result<FoundVersion, RegistryError> {
        self.authorize(who, Operation::Alter, Resource::Cluster)?;
        self.parts.context.catch_up().await?;
        loop {
            let image = self.parts.context.metadata.image();
            let schema = plan_import(who, &image, new.clone(), id, guid).await?;
            let change = RegistryChange::Import { subject: subject.clone(), schema, id, version };
            if let Some(applied) = self.parts.topics.change_registry(who, &image, change.clone()).await? {
                return Ok(self.stored_version(change, applied));
            }
        }
    }

    /// Deletes versions softly, or removes those that are deleted softly. Returns their numbers.
    #[boxed]
    pub async fn delete_schemas(
        &self,
        who: &Principal,
        subject: &Subject,
        versions: Versions,
        is_permanent: bool,
    ) -> Result<Vec<u32>, RegistryError> {
        self.subjects().authorize_subject(who, Operation::Delete, subject)?;
        self.parts.context.catch_up().await?;
        loop {
            let image = self.parts.context.metadata.image();
            let version = match versions {
                Versions::All => None,
                Versions::One(None) => Some(version_of(&image.registry, subject, None, is_permanent)?.version),
                Versions::One(number) => number,
            };
            let change = RegistryChange::Delete { subject: subject.clone(), version, is_permanent };
            if self.parts.topics.change_registry(who, &image, change).await?.is_some() {
                let all = versions_of(&image.registry, subject, is_permanent).map(|found| found.version);
                return Ok(version.map_or_else(|| all.collect(), |version| vec![version]));
            }
        }
    }

    /// Changes the settings of a subject, or of the registry. Returns those that applied before.
    #[boxed]
    pub async fn change_registry_settings(
        &self,
        who: &Principal,
        subject: Option<&Subject>,
        change: SettingsChange,
    ) -> Result<RegistrySettings, RegistryError> {
        let begins_import = matches!(change, SettingsChange::Mode { mode: RegistryMode::Import, .. });
        match subject {
            Some(subject) if !begins_import => self.subjects().authorize_subject(who, Operation::Alter, subject)?,
            _ => self.authorize(who, Operation::Alter, Resource::Cluster)?,
        }
        self.parts.context.catch_up().await?;
        loop {
            let image = self.parts.context.metadata.image();
            let change = change.for_registry(&image.registry, subject)?;
            if self.parts.topics.change_registry(who, &image, change).await?.is_some() {
                return Ok(image.registry.settings_of(subject));
            }
        }
    }

    /// The id may belong to another spelling of the schema, and the version may be deleted again.
    fn stored_version(&self, change: RegistryChange, applied: Applied) -> FoundVersion {
        let (
            RegistryChange::Register { subject, schema } | RegistryChange::Import { subject, schema, .. },
            Applied::Schema { id, version },
        ) = (change, applied)
        else {
            unreachable!("only these changes store a version, and they have this result")
        };
        let schema = self.registry().schemas.get(&id).cloned().unwrap_or(schema);
        FoundVersion { subject, version, id, is_deleted: false, schema }
    }
}

impl SettingsChange {
    fn for_registry(
        self,
        registry: &RegistryImage,
        subject: Option<&Subject>,
    ) -> Result<RegistryChange, RegistryError> {
        let own = registry.own_settings(subject);
        let subject = subject.cloned();
        if let Some(unknown) = subject.as_ref().filter(|subject| !registry.subjects.contains_key(*subject))
            && matches!(self, Self::DeleteConfig | Self::DeleteMode)
        {
            return Err(RegistryRefusal::NoSubject(unknown.clone()).into());
        }
        Ok(match self {
            Self::Config(config) => {
                let RegistrySettings { compatibility, policy, normalize, validates, .. } = config.or(own);
                RegistryChange::Configure { subject, compatibility, policy, normalize, validates }
            }
            Self::DeleteConfig => RegistryChange::Configure {
                subject,
                compatibility: None,
                policy: None,
                normalize: None,
                validates: None,
            },
            Self::Mode { mode, force } => {
                let has_schemas = match &subject {
                    Some(subject) => registry.latest(subject).is_some(),
                    None => !registry.used_ids(false).is_empty(),
                };
                let was_import = registry.settings_of(subject.as_ref()).mode == Some(RegistryMode::Import);
                if mode == RegistryMode::Import && has_schemas && !was_import && !force {
                    return Err(RegistryError::NotEmpty);
                }
                RegistryChange::SetMode { subject, mode: Some(mode) }
            }
            Self::DeleteMode => RegistryChange::SetMode { subject, mode: None },
        })
    }
}
