//! A schema that a client sends: its identity, and whether it is compatible with the versions of a subject.
//!
//! This work may take long, so callers run it with `run_for`. Not here: ids, versions and modes (`levada_metadata`).

use std::sync::Arc;

use levada_converter::{InvalidSchema, Reference, Schema, Strictness, guid};
use levada_metadata::{RegistryImage, SchemaImage};
use levada_model::limits::REFERENCE_NAME_BYTES_MAX;
use levada_model::{ModuleDigest, SchemaId, SchemaReference, SchemaType, Subject};

use crate::schemas::Schemas;

/// What conflicts call the schema of the client.
const NEW_NAME: &str = "the new schema";

/// A schema as a client sends it.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct NewSchema {
    /// Its language.
    pub kind: SchemaType,
    /// Its text. Protobuf may also be a file descriptor in base64.
    pub text: Arc<str>,
    /// The versions that it uses. Version 0 means the latest one.
    pub references: Vec<SchemaReference>,
}

/// A valid schema that the registry may not have.
#[derive(Clone, Debug)]
pub struct Candidate {
    /// What the registry would store.
    pub image: Arc<SchemaImage>,
    /// The compiled schema.
    pub schema: Arc<Schema>,
}

impl NewSchema {
    /// Compiles it. Its references name versions by their numbers.
    ///
    /// # Errors
    /// If it is invalid, or a reference is.
    pub fn parse(&self, registry: &RegistryImage, strictness: Strictness) -> Result<Candidate, InvalidSchema> {
        let Self { kind, text, references } = self.clone();
        let used = registry.check_references(&references).map_err(|refusal| InvalidSchema(refusal.to_string()))?;
        if references.iter().any(|reference| reference.name.len() > REFERENCE_NAME_BYTES_MAX) {
            return Err(InvalidSchema(format!(
                "the name of a reference may have {REFERENCE_NAME_BYTES_MAX} bytes: shorten it"
            )));
        }
        if let Some((SchemaReference { name, .. }, other)) = used.iter().find(|(_, used)| used.kind != kind) {
            let detail = format!("the reference {name:?} names a schema of the type {}: expected {kind}", other.kind);
            return Err(InvalidSchema(detail));
        }
        let mut sorted: Vec<_> = references.iter().map(|it| (&it.name, it.subject.as_str(), it.version)).collect();
        sorted.sort_unstable();
        sorted.dedup();
        if let Some([(name, ..), _]) = sorted.array_windows().find(|[first, second]| first.0 == second.0) {
            return Err(InvalidSchema(format!("two references have the name {name:?}: remove one")));
        }
        let used = used.into_iter().map(|(it, used)| Reference { name: it.name.clone(), text: used.text.clone() });
        let schema = Schema::parse(kind, text, &Vec::from_iter(used), strictness)?;
        let (digest, text) = (digest(&schema, &sorted), schema.text().clone());
        let image = SchemaImage { kind, digest, guid: guid(&text, &references), text, references };
        Ok(Candidate { image: Arc::new(image), schema: Arc::new(schema) })
    }

    /// Whether a stored schema is this one, in the same spelling.
    #[must_use]
    pub fn is_spelled_as(&self, stored: &SchemaImage) -> bool {
        (self.kind, &self.text, &self.references) == (stored.kind, &stored.text, &stored.references)
    }
}

impl Schemas {
    /// Why the subject's level of compatibility forbids a schema; nothing if it allows it. The schema is compared with `only`, or
    /// else with the versions that the level names. The result has the conflicts with one version, the newest that has any.
    #[must_use]
    pub fn conflicts(
        &self,
        registry: &RegistryImage,
        subject: &Subject,
        new: &Schema,
        only: Option<(u32, SchemaId)>,
    ) -> Vec<String> {
        let settings = registry.settings_of(Some(subject));
        let (level, policy) = (settings.compatibility.unwrap_or_default(), settings.policy.unwrap_or_default());
        if !level.is_backward() && !level.is_forward() {
            return Vec::new();
        }
        let live = registry.subjects.get(subject).into_iter().flat_map(|row| row.live_versions().rev());
        let count = if level.is_transitive() { usize::MAX } else { 1 };
        for (version, id) in only.map_or_else(|| live.take(count).collect(), |only| vec![only]) {
            let old_name = &format!("version {version}");
            let old = match self.compiled(registry, id) {
                Ok(old) => old,
                Err(error) => return vec![format!("{old_name} cannot be compared, so delete it: {error}")],
            };
            let mut conflicts = Vec::new();
            if level.is_backward() {
                conflicts = new.conflicts(&old, policy, [NEW_NAME, old_name]);
            }
            if level.is_forward() {
                conflicts.extend(old.conflicts(new, policy, [old_name, NEW_NAME]));
            }
            if !conflicts.is_empty() {
                return conflicts;
            }
        }
        Vec::new()
    }
}

/// The digest is stored, so its input must never change. A name has its length before it, and a subject has no line break.
fn digest(schema: &Schema, references: &[(&String, &str, u32)]) -> ModuleDigest {
    let mut input = format!("{} {}\n", schema.kind(), references.len());
    for (name, subject, version) in references {
        input += &format!("{} {name} {version} {subject}\n", name.len());
    }
    ModuleDigest::of(&[input.into_bytes(), schema.normal_form()].concat())
}
