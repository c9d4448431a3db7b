//! Look-ups of a subject's versions in an image of the registry. They check no permission.

use std::sync::Arc;

use levada_engine_errors::RegistryError;
use levada_metadata::{RegistryImage, RegistryRefusal, SchemaImage};
use levada_model::{SchemaId, Subject};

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

/// Returns one version of a subject, or the latest if no number is given.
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
