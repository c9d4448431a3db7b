//! Proposes a checked change of the schema registry, within the principal's share of the registry.

use std::time::Duration;

use levada_engine_errors::{RegistryError, TopicError};
use levada_metadata::{Applied, Command, Image, RegistryChange, RegistryImage, RegistryRefusal};
use levada_model::{Operation, Principal, Resource, ShareUse, Subject, check_share, leaves_reserve, limits, share_of};
use levada_node_context::CatchUp;

use super::Subjects;
use crate::topics::TopicChanges;

/// How long a change waits until the other nodes have it.
const OTHER_NODES_WAIT: Duration = Duration::from_secs(1);

impl TopicChanges {
    /// Applies a change that was checked with `seen`. Returns none if the checks must be repeated, because what they
    /// read has changed.
    pub(crate) async fn change_registry(
        &self,
        who: &Principal,
        seen: &Image,
        change: RegistryChange,
    ) -> Result<Option<Applied>, RegistryError> {
        let subjects = Subjects::of(self.context());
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
            has_same_input(&change, &seen.registry, &now.registry)
                && subjects.check_registry_share(who, &now.registry, new_bytes).is_ok()
        });
        let Some(proposed) = proposed.await? else { return Ok(None) };
        drop(changes);
        self.context().ask_others(&CatchUp, OTHER_NODES_WAIT).await;
        Ok(Some(proposed.applied))
    }
}

impl Subjects<'_> {
    /// Checks that a principal leaves the reserve if it adds so many bytes. A subject has no owner, so all subjects
    /// that the principal may change count as its own.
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
    use std::sync::Arc;

    use levada_metadata::SchemaImage;
    use levada_model::{ModuleDigest, SchemaType};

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
