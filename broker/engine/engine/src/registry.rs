//! The schema registry at this node: who may read a subject, and the checks before a registration or an import.
//!
//! Not here: look-ups of versions (`versions`), the proposal of changes (`changes`), and the permissions of calls
//! (`calls`), except those that depend on what a look-up finds.

mod changes;
mod versions;

use std::collections::BTreeSet;
use std::sync::Arc;

use levada_converter::{InvalidSchema, Schema};
use levada_engine_errors::RegistryError;
use levada_metadata::{Image, RegistryChange, RegistryImage, RegistryRefusal, SchemaImage};
use levada_model::{
    Denied, Operation, Principal, Resource, SchemaGuid, SchemaId, SchemaReference, SchemaType, Subject, limits,
};
use levada_node_context::Context;
use levada_schema_registry::{Candidate, NewSchema, Purpose, SchemaRequest};
use levada_threads::{CpuWork, run_for};

use crate::topics::try_catch_up;

pub use versions::FoundVersion;
pub(crate) use versions::{users_of, version_of, versions_of};

/// What an import stores for a schema with this id.
pub(crate) async fn plan_import(
    who: &Principal,
    image: &Image,
    new: NewSchema,
    id: SchemaId,
    guid: Option<SchemaGuid>,
) -> Result<Arc<SchemaImage>, RegistryError> {
    let new = with_numbers(&image.registry, new)?;
    // An earlier import may have given the same text another digest.
    if let Some(stored) = image.registry.schemas.get(&id).filter(|stored| new.is_spelled_as(stored)) {
        return Ok(stored.clone());
    }
    let registry = image.registry.clone();
    let schema = compile(who, move || new.import(&registry)).await?;
    Ok(with_todays_rules(SchemaImage { guid: guid.unwrap_or(schema.guid), ..schema }))
}

/// The size of a text does not say how long the work takes, because of its references.
async fn compile<T: Send + 'static>(
    who: &Principal,
    work: impl FnOnce() -> Result<T, InvalidSchema> + Send + 'static,
) -> Result<T, RegistryError> {
    run_for(who, CpuWork::Parse, usize::MAX, work).await.map_err(|error| RegistryError::Invalid(error.0))
}

/// Gives each reference to the latest version its number.
pub(crate) fn with_numbers(registry: &RegistryImage, mut new: NewSchema) -> Result<NewSchema, RegistryError> {
    for reference in new.references.iter_mut().filter(|reference| reference.version == 0) {
        let latest = version_of(registry, &reference.subject, None, false);
        let latest = latest.map_err(|error| RegistryError::Invalid(format!("a reference is wrong: {error}")))?;
        reference.version = latest.version;
    }
    Ok(new)
}

/// Marks a new schema as one that this release has stored. Equal schemas must have equal marks on all nodes.
fn with_todays_rules(schema: SchemaImage) -> Arc<SchemaImage> {
    let is_revised = schema.kind != SchemaType::Avro;
    Arc::new(SchemaImage { is_revised, checks_unevaluated: schema.kind == SchemaType::Json, ..schema })
}

/// The subjects of the registry at this node: their permissions, and the checks of their schemas.
#[derive(Clone, Copy)]
pub(crate) struct Subjects<'a> {
    context: &'a Context,
}

impl<'a> Subjects<'a> {
    pub(crate) fn of(context: &'a Context) -> Self {
        Self { context }
    }

    /// The version of a subject that has a schema whose references have numbers. An import may have given one schema
    /// several ids, so the same spelling counts first.
    pub(crate) async fn find_version(
        self,
        who: &Principal,
        registry: &Arc<RegistryImage>,
        subject: &Subject,
        request: &SchemaRequest,
        purpose: Purpose,
    ) -> Result<Option<FoundVersion>, RegistryError> {
        let versions = purpose.versions(registry, subject);
        let spelled = versions.iter().find(|(_, id)| request.schema.is_spelled_as(&registry.schemas[id]));
        let mut number = spelled.map(|(number, _)| *number);
        // With `normalize`, the same text of Protobuf may have other message indexes.
        let is_certain = number.is_some() && !(request.normalize && request.schema.kind == SchemaType::Protobuf);
        if !is_certain && !versions.is_empty() {
            let schemas = self.context.schemas.clone();
            let registry = registry.clone();
            let subject = subject.clone();
            let request = request.clone();
            match compile(who, move || schemas.find(&registry, &subject, &request, purpose)).await {
                Ok(found) => number = found,
                Err(error) if number.is_none() => return Err(error),
                // An import has stored it.
                Err(_) => (),
            }
        }
        number.map(|number| version_of(registry, subject, Some(number), true)).transpose()
    }

    /// Reads the registry. If that fails, this node may lag: it catches up if there is a quorum, and reads again. A
    /// rejection goes to the audit topic.
    pub(crate) async fn read_registry<T, F: Future<Output = Result<T, RegistryError>>>(
        self,
        read: impl Fn(Arc<RegistryImage>) -> F,
    ) -> Result<T, RegistryError> {
        let registry = self.context.metadata.image().registry.clone();
        let mut result = read(registry.clone()).await;
        if result.is_err() {
            try_catch_up(self.context).await;
            let newest = self.context.metadata.image().registry.clone();
            if !Arc::ptr_eq(&newest, &registry) {
                result = read(newest).await;
            }
        }
        result.map_err(|error| self.note_rejection(error))
    }

    /// Gives a rejection to the audit topic.
    pub(crate) fn note_rejection(self, error: RegistryError) -> RegistryError {
        match error {
            RegistryError::Denied(denied) => self.context.access.reject(denied).into(),
            error => error,
        }
    }

    /// Checks an attempt to do an operation with a subject, which has the permissions of its topic.
    pub(crate) fn authorize_subject(
        self,
        who: &Principal,
        operation: Operation,
        subject: &Subject,
    ) -> Result<(), Denied> {
        self.context.authorize(who, operation, Resource::Topic(&subject.topic()))
    }

    /// Whether a response may name a subject.
    pub(crate) fn sees_subject(self, who: &Principal, subject: &Subject) -> bool {
        self.context.allows(who, Operation::Describe, Resource::Topic(&subject.topic()))
    }

    /// Checks that `who` may read a version. It may also if it may read a schema that refers to the version, because it
    /// cannot use that schema otherwise. `is_wanted` says whether a reference names the version.
    pub(crate) fn check_describe(
        self,
        who: &Principal,
        registry: &RegistryImage,
        subject: &Subject,
        is_wanted: &dyn Fn(&SchemaReference) -> bool,
    ) -> Result<(), Denied> {
        match self.context.access.check(who, Operation::Describe, Resource::Topic(&subject.topic())) {
            Err(denied) if denied.cause.lacks_grant() && self.sees_reference(who, registry, is_wanted) => Ok(()),
            checked => checked,
        }
    }

    /// Whether a schema that `who` may describe has such a reference, also through other schemas.
    fn sees_reference(
        self,
        who: &Principal,
        registry: &RegistryImage,
        is_wanted: &dyn Fn(&SchemaReference) -> bool,
    ) -> bool {
        let mut found = BTreeSet::new();
        for (subject, row) in registry.subjects.iter() {
            let ids = row.versions.values().map(|version| version.id);
            let mut referring = ids.filter(|id| !registry.schemas[id].references.is_empty()).peekable();
            if referring.peek().is_some() && self.sees_subject(who, subject) {
                found.extend(referring);
            }
        }
        let mut pending: Vec<_> = found.iter().copied().collect();
        while let Some(id) = pending.pop() {
            for reference in &registry.schemas[&id].references {
                if is_wanted(reference) {
                    return true;
                }
                if let Some(used) = registry.version(&reference.subject, reference.version)
                    && found.insert(used.id)
                {
                    pending.push(used.id);
                }
            }
        }
        false
    }

    /// Runs [`with_numbers`] if `who` may read what the references name. Otherwise a reference would open any version.
    pub(crate) fn resolve(
        self,
        who: &Principal,
        registry: &RegistryImage,
        new: &NewSchema,
    ) -> Result<NewSchema, RegistryError> {
        if new.references.len() > limits::SCHEMA_REFERENCES_MAX {
            return Err(RegistryRefusal::TooManyReferences.into());
        }
        for SchemaReference { subject, version, .. } in &new.references {
            self.check_describe(who, registry, subject, &|reference| {
                (&reference.subject, reference.version) == (subject, *version)
            })?;
        }
        with_numbers(registry, new.clone())
    }

    /// Compiles a new schema, and compares it with version `only`, or else with those that the subject's level names.
    pub(crate) async fn compare(
        self,
        who: &Principal,
        registry: &Arc<RegistryImage>,
        subject: &Subject,
        request: SchemaRequest,
        only: Option<(u32, SchemaId)>,
    ) -> Result<(Candidate, Vec<String>), RegistryError> {
        let schemas = self.context.schemas.clone();
        let registry = registry.clone();
        let subject = subject.clone();
        let compared = compile(who, move || {
            let candidate = request.parse(&registry, &subject)?;
            let conflicts = schemas.conflicts(&registry, &subject, &candidate.schema, only);
            Ok((candidate, conflicts))
        });
        compared.await
    }

    /// Works like `compare` for a client, as a registration would do it now.
    pub(crate) async fn check_schema(
        self,
        who: &Principal,
        subject: &Subject,
        new: &NewSchema,
    ) -> Result<(Arc<Schema>, Vec<String>), RegistryError> {
        self.authorize_subject(who, Operation::Describe, subject)?;
        try_catch_up(self.context).await;
        let registry = self.context.metadata.image().registry.clone();
        let new = self.resolve(who, &registry, new).map_err(|error| self.note_rejection(error))?;
        let (candidate, conflicts) = self.compare(who, &registry, subject, new.into(), None).await?;
        Ok((candidate.schema, conflicts))
    }

    /// The version of a subject that has this schema, or else the change that registers it. `who` may write to the
    /// subject.
    pub(crate) async fn plan_registration(
        self,
        who: &Principal,
        image: &Image,
        subject: &Subject,
        request: &SchemaRequest,
    ) -> Result<Registration, RegistryError> {
        let registry = &image.registry;
        let new = self.resolve(who, registry, &request.schema).map_err(|error| self.note_rejection(error))?;
        let request = new.request(request.normalize);
        if let Some(found) = self.find_version(who, registry, subject, &request, Purpose::Register).await? {
            return Ok(Registration::Known(found));
        }
        if versions_of(registry, subject, true).next().is_none() && !image.topics.contains_key(&subject.topic()) {
            self.authorize_subject(who, Operation::Create, subject)?;
        }
        let (candidate, conflicts) = self.compare(who, registry, subject, request, None).await?;
        let schema = with_todays_rules(candidate.image);
        let change = RegistryChange::Register { subject: subject.clone(), schema };
        registry.check_mode(&change)?;
        if conflicts.is_empty() {
            return Ok(Registration::New(change));
        }
        let level = registry.settings_of(Some(subject)).compatibility.unwrap_or_default();
        Err(RegistryError::Incompatible { subject: subject.clone(), level, conflicts })
    }
}

/// What a registration needs.
pub(crate) enum Registration {
    /// Nothing: the subject has the schema.
    Known(FoundVersion),
    New(RegistryChange),
}
