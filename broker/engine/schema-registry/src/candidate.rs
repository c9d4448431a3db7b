//! A schema that a client sends: its identity, and whether it is compatible with the versions of a subject.
//!
//! This work may take long, so callers run it with `run_for`. Not here: ids, versions and modes (`levada_metadata`).

use std::borrow::Cow;
use std::sync::Arc;

use levada_converter::{InvalidSchema, Numbering, Reference, Schema, Strictness, guid};
use levada_metadata::{RegistryImage, SchemaImage};
use levada_model::limits::{REFERENCE_NAME_BYTES_MAX, SCHEMA_BYTES_MAX};
use levada_model::{ModuleDigest, SchemaId, SchemaReference, SchemaType, Subject, cancellation_point_now};

use crate::schemas::Schemas;

/// What conflicts call the schema of the client.
const NEW_NAME: &str = "the new schema";

/// A schema as a client sends it.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct NewSchema {
    pub kind: SchemaType,
    /// The text of the schema. Protobuf may also be a file descriptor in base64.
    pub text: Arc<str>,
    /// The versions that it uses. Version 0 means the latest one.
    pub references: Vec<SchemaReference>,
}

/// A schema to register or to look up.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct SchemaRequest {
    pub schema: NewSchema,
    /// Confluent's parameter `normalize`.
    pub normalize: bool,
}

/// A valid schema that the registry may not have.
#[derive(Clone, Debug)]
pub struct Candidate {
    /// What the registry would store.
    pub image: SchemaImage,
    pub schema: Arc<Schema>,
}

/// The references of these functions name versions by their numbers.
impl NewSchema {
    pub fn request(self, normalize: bool) -> SchemaRequest {
        SchemaRequest { schema: self, normalize }
    }

    /// What an import stores. The text stays as it is, even if it does not compile: the clients
    /// of the old registry still need its id.
    ///
    /// # Errors
    /// If the text is empty or too large, or a referenced version is missing.
    pub fn import(&self, registry: &RegistryImage) -> Result<SchemaImage, InvalidSchema> {
        self.used(registry)?;
        let compiled = self.parse_as_sent(registry, Strictness::Stored).and_then(|sent| {
            if sent.schema.was_descriptor() {
                return self.respell(registry, sent, Numbering::Descriptor);
            }
            let as_sent = sent.image.clone();
            let Candidate { image, schema } = self.respell(registry, sent, Numbering::Text)?;
            Ok(Candidate { image: SchemaImage { digest: image.digest, ..as_sent }, schema })
        });
        match compiled {
            Ok(candidate) => Ok(candidate.image),
            Err(error) if self.text.len() > SCHEMA_BYTES_MAX || self.text.trim().is_empty() => Err(error),
            // No normal form begins with this byte.
            Err(_) => Ok(self.image(self.text.clone(), &[b"\0", self.text.as_bytes()].concat())),
        }
    }

    /// Whether a stored schema is this one, in the same spelling.
    pub fn is_spelled_as(&self, stored: &SchemaImage) -> bool {
        (self.kind, &self.text, &self.references) == (stored.kind, &stored.text, &stored.references)
    }

    pub(crate) fn parse_as_sent(
        &self,
        registry: &RegistryImage,
        strictness: Strictness,
    ) -> Result<Candidate, InvalidSchema> {
        let kind = self.kind;
        let used = self.used(registry)?;
        if let Some((SchemaReference { name, .. }, other)) = used.iter().find(|(_, used)| used.kind != kind) {
            let detail = format!("the reference {name:?} names a schema of the type {}: expected {kind}", other.kind);
            return Err(InvalidSchema(detail));
        }
        let references = sorted(&self.references);
        if let Some([(name, ..), _]) = references.array_windows().find(|[first, second]| first.0 == second.0) {
            return Err(InvalidSchema(format!("two references have the name {name:?}: remove one")));
        }
        let used = used
            .into_iter()
            .map(|(reference, used)| Reference { name: reference.name.clone(), text: used.text.clone() });
        let schema = Schema::parse(kind, self.text.clone(), &used.collect::<Vec<_>>(), strictness)?;
        Ok(Candidate { image: self.image(schema.text().clone(), &schema.normal_form()), schema: Arc::new(schema) })
    }

    /// Rewrites the text of a candidate so that all readers get the message indexes of this numbering.
    pub(crate) fn respell(
        &self,
        registry: &RegistryImage,
        sent: Candidate,
        numbering: Numbering,
    ) -> Result<Candidate, InvalidSchema> {
        if self.kind == SchemaType::Protobuf
            && let Cow::Owned(text) = numbering.spell(&sent.image.text)
        {
            return Self { text: text.into(), ..self.clone() }.parse_as_sent(registry, Strictness::Stored);
        }
        Ok(sent)
    }

    fn used<'a>(
        &'a self,
        registry: &'a RegistryImage,
    ) -> Result<Vec<(&'a SchemaReference, &'a Arc<SchemaImage>)>, InvalidSchema> {
        if self.references.iter().any(|reference| reference.name.len() > REFERENCE_NAME_BYTES_MAX) {
            let detail = format!("the name of a reference may have {REFERENCE_NAME_BYTES_MAX} bytes: shorten it");
            return Err(InvalidSchema(detail));
        }
        registry.check_references(&self.references).map_err(|refusal| InvalidSchema(refusal.to_string()))
    }

    fn image(&self, text: Arc<str>, normal_form: &[u8]) -> SchemaImage {
        SchemaImage {
            kind: self.kind,
            digest: digest(self.kind, normal_form, &sorted(&self.references)),
            guid: guid(&text, &self.references),
            text,
            references: self.references.clone(),
            is_revised: false,
            checks_unevaluated: false,
        }
    }
}

impl SchemaRequest {
    /// Compiles its schema for a registration.
    ///
    /// # Errors
    /// If it is invalid, or a reference is.
    pub fn parse(&self, registry: &RegistryImage, subject: &Subject) -> Result<Candidate, InvalidSchema> {
        let validates = registry.settings_of(Some(subject)).validates != Some(false);
        let sent = self.schema.parse_as_sent(registry, if validates { Strictness::New } else { Strictness::Stored })?;
        let numbering = self.numbering(&sent.schema);
        // An imported text has its id in all subjects, although its digest is that of other indexes.
        if numbering == Numbering::Descriptor
            && let Some(stored) =
                registry.schemas.values().find(|stored| stored.is_revised && self.schema.is_spelled_as(stored))
        {
            return Ok(Candidate { image: SchemaImage::clone(stored), ..sent });
        }
        self.schema.respell(registry, sent, numbering)
    }

    /// How the client counts. Only Java counts otherwise with `normalize`, and Java sends a text.
    pub(crate) fn numbering(&self, sent: &Schema) -> Numbering {
        let is_text = sent.kind() == SchemaType::Protobuf && !sent.was_descriptor();
        if self.normalize && is_text { Numbering::Normalized } else { Numbering::Descriptor }
    }
}

impl From<NewSchema> for SchemaRequest {
    fn from(schema: NewSchema) -> Self {
        schema.request(false)
    }
}

impl Schemas {
    /// Why the subject's level of compatibility forbids a schema; nothing if it allows it. The schema is compared with
    /// `only`, or else with the versions that the level names. The result has the conflicts with one version, the
    /// newest that has any.
    pub fn conflicts(
        &self,
        registry: &RegistryImage,
        subject: &Subject,
        new: &Schema,
        only: Option<(u32, SchemaId)>,
    ) -> Vec<String> {
        let settings = registry.settings_of(Some(subject));
        let level = settings.compatibility.unwrap_or_default();
        let policy = settings.policy.unwrap_or_default();
        if !level.is_backward() && !level.is_forward() {
            return Vec::new();
        }
        let live = registry.subjects.get(subject).into_iter().flat_map(|row| row.live_versions().rev());
        let count = if level.is_transitive() { usize::MAX } else { 1 };
        for (version, id) in only.map_or_else(|| live.take(count).collect(), |only| vec![only]) {
            cancellation_point_now();
            let old_name = &format!("version {version}");
            let old = match self.compiled(registry, id) {
                Ok(old) => old,
                Err(error) => {
                    return vec![format!(
                        "{old_name} cannot be compared, so delete it, or set the compatibility NONE: {error}"
                    )];
                }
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

/// The references without their order and their repetitions.
pub(crate) fn sorted(references: &[SchemaReference]) -> Vec<(&String, &str, u32)> {
    let mut sorted: Vec<_> =
        references.iter().map(|reference| (&reference.name, reference.subject.as_str(), reference.version)).collect();
    sorted.sort_unstable();
    sorted.dedup();
    sorted
}

/// The digest is stored, so its input must never change. A name has its length before it, and a subject has no line
/// break.
fn digest(kind: SchemaType, normal_form: &[u8], references: &[(&String, &str, u32)]) -> ModuleDigest {
    let mut input = format!("{kind} {}\n", references.len());
    for (name, subject, version) in references {
        input += &format!("{} {name} {version} {subject}\n", name.len());
    }
    ModuleDigest::of(&[input.as_bytes(), normal_form].concat())
}
