//! The schema registry at this node: look-ups, the checks before a registration, and the proposal of changes.
//!
//! Not here: the permissions of calls (`calls`), except those that depend on what a look-up finds.

use std::collections::BTreeSet;
use std::sync::Arc;
use std::time::Duration;

use levada_converter::{InvalidSchema, Schema};
use levada_engine_errors::{RegistryError, TopicError};
use levada_metadata::{Applied, Command, Image, RegistryChange, RegistryImage, RegistryRefusal, SchemaImage};
use levada_model::{
    Denied, Feature, OlderNode, Operation, Principal, Resource, SchemaGuid, SchemaId, SchemaReference, SchemaType,
    ShareUse, Subject, check_share, leaves_reserve, limits, share_of,
};
use levada_node_context::{CatchUp, Context};
use levada_schema_registry::{Candidate, NewSchema, Purpose, SchemaRequest};
use levada_threads::{CpuWork, run_for};

use crate::topics::{TopicChanges, try_catch_up};

/// How long a change waits until the other nodes have it.
const OTHER_NODES_WAIT: Duration = Duration::from_secs(1);

/// A version of a subject, with its schema.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct FoundVersion {
    pub subject: Subject,
    /// The number of the version.
    pub version: u32,
    /// The id of its schema.
    pub id: SchemaId,
    /// Whether it is deleted softly.
    pub is_deleted: bool,
    /// The schema of the version.
    pub schema: Arc<SchemaImage>,
}

/// The versions of a subject, from the oldest.
pub(crate) fn versions_of<'a>(
    registry: &'a RegistryImage,
    subject: &'a Subject,
    with_deleted: bool,
) -> impl DoubleEndedIterator<Item = FoundVersion> {
    let all = registry.subjects.get(subject).into_iter().flat_map(|row| &row.versions);
    all.filter(move |(_, entry)| with_deleted || !entry.is_deleted).map(|(&version, entry)| FoundVersion {
        subject: subject.clone(),
        version,
        id: entry.id,
        is_deleted: entry.is_deleted,
        schema: registry.schemas[&entry.id].clone(),
    })
}

/// One of them; the latest without a number.
pub(crate) fn version_of(
    registry: &RegistryImage,
    subject: &Subject,
    number: Option<u32>,
    with_deleted: bool,
) -> Result<FoundVersion, RegistryError> {
    let found =
        versions_of(registry, subject, with_deleted).rfind(|found| number.is_none_or(|number| found.version == number));
    found.ok_or_else(|| match (number, versions_of(registry, subject, with_deleted).next()) {
        (Some(number), Some(_)) => RegistryRefusal::NoVersion(subject.clone(), number).into(),
        _ => RegistryRefusal::NoSubject(subject.clone()).into(),
    })
}

/// The schemas that refer to a version.
pub(crate) fn users_of<'a>(
    registry: &'a RegistryImage,
    subject: &'a Subject,
    version: u32,
) -> impl Iterator<Item = SchemaId> {
    let users = registry.schemas.iter();
    users
        .filter(move |(_, user)| {
            user.references.iter().any(|reference| (&reference.subject, reference.version) == (subject, version))
        })
        .map(|(id, _)| *id)
}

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
    let is_revised = is_revised(image, new.kind);
    let (schema, newer_syntax) = compile(who, move || new.import(&registry, is_revised)).await?;
    require_all(image, newer_syntax)?;
    Ok(with_todays_rules(image, SchemaImage { guid: guid.unwrap_or(schema.guid), ..schema }))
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

fn require_all(image: &Image, features: impl IntoIterator<Item = Feature>) -> Result<(), OlderNode> {
    features.into_iter().try_for_each(|feature| image.nodes.require(feature))
}

/// A new schema gets the rules that all nodes apply, and keeps them after an upgrade.
fn with_todays_rules(image: &Image, schema: SchemaImage) -> Arc<SchemaImage> {
    let checks_unevaluated = schema.kind == SchemaType::Json && image.nodes.has(Feature::UnevaluatedKeywords);
    Arc::new(SchemaImage { is_revised: is_revised(image, schema.kind), checks_unevaluated, ..schema })
}

fn is_revised(image: &Image, kind: SchemaType) -> bool {
    kind != SchemaType::Avro && image.nodes.has(Feature::RevisedSchemas)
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

    /// The version of a subject that has a schema whose references have numbers. An import may have given one schema several ids, so
    /// the same spelling counts first.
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

    /// Reads the registry. If that fails, this node may lag: it catches up if there is a quorum, and reads again. A rejection goes
    /// to the audit topic.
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

    /// Checks that `who` may read a version. It may also if it may read a schema that refers to the version, because it cannot use that
    /// schema otherwise. `is_wanted` says whether a reference names the version.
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

    /// Checks that a principal leaves the reserve if it adds so many bytes. A subject has no owner, so all subjects that the principal
    /// may change count as its own.
    fn check_registry_share(self, who: &Principal, registry: &RegistryImage, new: usize) -> Result<(), RegistryError> {
        check_reserve(who, registry, new, &|subject| {
            let topic = subject.topic();
            [Operation::Write, Operation::Alter]
                .into_iter()
                .any(|operation| self.context.allows(who, operation, Resource::Topic(&topic)))
        })
    }

    /// The error for a refused change. It does not ask the principal for what only others may do.
    fn explain_refusal(self, who: &Principal, registry: &RegistryImage, refusal: RegistryRefusal) -> RegistryError {
        if let RegistryRefusal::Referenced { subject, version, by } = &refusal
            && let mut users = registry.subjects.iter().filter(|(_, row)| row.has(*by))
            && users.any(|(user, _)| !self.context.allows(who, Operation::Delete, Resource::Topic(&user.topic())))
        {
            return RegistryError::ReferencedByOthers { subject: subject.clone(), version: *version, by: *by };
        }
        refusal.into()
    }

    /// As [`with_numbers`], if `who` may read what the references name. Otherwise a reference would open any version.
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

    /// The same for a client, as a registration would do it now.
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

    /// The version of a subject that has this schema, or else the change that registers it. `who` may write to the subject.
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
        image.nodes.require(Feature::Schemas)?;
        let (candidate, conflicts) = self.compare(who, registry, subject, request, None).await?;
        require_all(image, candidate.schema.newer_syntax())?;
        let schema = with_todays_rules(image, candidate.image);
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

impl TopicChanges {
    /// Applies a change that was checked with `seen`. Returns none if the checks must be repeated, because what they read has changed.
    pub(crate) async fn change_registry(
        &self,
        who: &Principal,
        seen: &Image,
        change: RegistryChange,
    ) -> Result<Option<Applied>, RegistryError> {
        let subjects = Subjects::of(self.context());
        require_all(seen, change.features())?;
        // A large schema that is refused, or changes nothing, stays out of the log.
        let changed = seen.registry.with_change(&change);
        let (next, applied) = changed.map_err(|refusal| subjects.explain_refusal(who, &seen.registry, refusal))?;
        if next == *seen.registry {
            return Ok(Some(applied));
        }
        let new_bytes = next.size_bytes().saturating_sub(seen.registry.size_bytes());
        subjects.check_registry_share(who, &seen.registry, new_bytes)?;
        let changes = self.begin_change().await.map_err(|error| match error {
            TopicError::Fenced(error) => RegistryError::Fenced(error),
            _ => RegistryError::Closing,
        })?;
        let command = self.context().audited(who, Command::ChangeRegistry(change.clone()));
        let proposed = self.propose_if(command, |now| {
            require_all(now, change.features()).is_ok()
                && has_same_input(&change, &seen.registry, &now.registry)
                && subjects.check_registry_share(who, &now.registry, new_bytes).is_ok()
        });
        let Some(proposed) = proposed.await? else { return Ok(None) };
        drop(changes);
        self.context().ask_others(&CatchUp, OTHER_NODES_WAIT).await;
        Ok(Some(proposed.applied))
    }
}

fn check_reserve(
    who: &Principal,
    registry: &RegistryImage,
    new: usize,
    is_own: &dyn Fn(&Subject) -> bool,
) -> Result<(), RegistryError> {
    if !leaves_reserve(who) || new == 0 {
        return Ok(());
    }
    let all = registry.size_bytes();
    // Then no principal can have its share, and no permission needs a check.
    if all + new <= share_of(limits::REGISTRY_BYTES_MAX) {
        return Ok(());
    }
    let own = registry.size_bytes_of(is_own);
    Ok(check_share(who, "bytes of the schema registry", limits::REGISTRY_BYTES_MAX, ShareUse { all, own, new })?)
}

/// Other subjects do not count, so that producers of many topics can register at the same time.
fn has_same_input(change: &RegistryChange, seen: &RegistryImage, now: &RegistryImage) -> bool {
    let references = match change {
        RegistryChange::Register { schema, .. } | RegistryChange::Import { schema, .. } => &schema.references[..],
        _ => &[],
    };
    seen.settings == now.settings
        && change.subject().is_none_or(|subject| seen.subjects.get(subject) == now.subjects.get(subject))
        && seen.references_of(references) == now.references_of(references)
}

#[cfg(test)]
mod tests {
    use levada_model::ModuleDigest;

    use super::*;

    #[test]
    fn a_producer_that_fills_the_registry_leaves_the_reserve() {
        let text: Arc<str> = " ".repeat(1_000_000).into();
        let mut registry = RegistryImage::default();
        let mut number = 0;
        let stored = ["a", "b"].map(|name| {
            let who = Principal::named(name);
            let first = number;
            while check_reserve(&who, &registry, text.len(), &|subject| subject.as_str().starts_with(name)).is_ok() {
                number += 1;
                let schema = Arc::new(SchemaImage {
                    kind: SchemaType::Avro,
                    text: text.clone(),
                    references: Vec::new(),
                    digest: ModuleDigest::of(&[number]),
                    guid: levada_converter::guid("", &[]),
                    is_revised: false,
                    checks_unevaluated: false,
                });
                let subject = Subject::new(&format!("{name}{number}")).expect("a subject");
                registry = registry.with_change(&RegistryChange::Register { subject, schema }).expect("it fits").0;
            }
            number - first
        });
        assert_eq!(stored, [50, 12]);
    }
}
