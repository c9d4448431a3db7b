//! The model of the schema registry: one list of all versions, each with its whole schema.

use std::collections::BTreeMap;
use std::sync::Arc;

use levada_metadata::{Applied, RegistryChange, RegistryImage, RegistrySettings, SchemaImage};
use levada_model::{RegistryMode, SchemaId, Subject};

#[derive(Clone, Default)]
pub(super) struct NaiveRegistry {
    last_id: u32,
    versions: Vec<Version>,
    settings: BTreeMap<Option<Subject>, RegistrySettings>,
}

#[derive(Clone, Debug, PartialEq)]
struct Version {
    subject: Subject,
    number: u32,
    id: u32,
    schema: Arc<SchemaImage>,
    is_deleted: bool,
}

impl NaiveRegistry {
    /// The result, if the change is taken.
    pub(super) fn apply(&mut self, change: &RegistryChange) -> Option<Applied> {
        let mut modes = [change.subject().cloned(), None].into_iter().map(|of| self.settings.get(&of)?.mode);
        let mode = modes.find_map(|mode| mode).unwrap_or_default();
        match change.clone() {
            RegistryChange::Register { subject, schema } if mode == RegistryMode::ReadWrite => {
                self.register(subject, schema)
            }
            RegistryChange::Import { subject, schema, id, version } if mode == RegistryMode::Import => {
                self.import(subject, schema, id.0, version)
            }
            RegistryChange::Delete { subject, version, is_permanent } if mode != RegistryMode::ReadOnly => {
                self.delete(subject, version, is_permanent)
            }
            RegistryChange::Configure { subject, compatibility, policy, normalize, validates }
                if mode != RegistryMode::ReadOnly =>
            {
                let settings = self.settings.entry(subject).or_default();
                (settings.compatibility, settings.policy) = (compatibility, policy);
                (settings.normalize, settings.validates) = (normalize, validates);
                Some(Applied::Done)
            }
            RegistryChange::SetMode { subject, mode } => {
                self.settings.entry(subject).or_default().mode = mode;
                Some(Applied::Done)
            }
            _ => None,
        }
    }

    fn register(&mut self, subject: Subject, schema: Arc<SchemaImage>) -> Option<Applied> {
        if let Some(known) = self.of(&subject).rfind(|known| !known.is_deleted && known.schema == schema) {
            return Some(Applied::Schema { id: SchemaId(known.id), version: known.number });
        }
        if schema
            .references
            .iter()
            .any(|reference| self.find(&reference.subject, reference.version).is_none_or(|used| used.is_deleted))
        {
            return None;
        }
        let id = self.versions.iter().filter(|stored| stored.schema == schema).map(|stored| stored.id).min();
        self.add(subject, schema, id.unwrap_or(self.last_id + 1), None)
    }

    fn import(&mut self, subject: Subject, schema: Arc<SchemaImage>, id: u32, number: Option<u32>) -> Option<Applied> {
        if self.versions.iter().any(|stored| stored.id == id && stored.schema != schema) {
            return None;
        }
        let known = self
            .of(&subject)
            .rfind(|stored| number.map_or(stored.id == id && !stored.is_deleted, |number| stored.number == number));
        match known.map(|known| (known.id, known.number)) {
            Some((known, version)) => (known == id).then_some(Applied::Schema { id: SchemaId(id), version }),
            None => self.add(subject, schema, id, number),
        }
    }

    fn add(&mut self, subject: Subject, schema: Arc<SchemaImage>, id: u32, number: Option<u32>) -> Option<Applied> {
        let number = number.unwrap_or(1 + self.of(&subject).map(|stored| stored.number).max().unwrap_or(0));
        if id == 0
            || number == 0
            || schema.references.iter().any(|reference| self.find(&reference.subject, reference.version).is_none())
        {
            return None;
        }
        self.last_id = self.last_id.max(id);
        self.versions.push(Version { subject, number, id, schema, is_deleted: false });
        self.versions.sort_by_key(|stored| (stored.subject.clone(), stored.number));
        Some(Applied::Schema { id: SchemaId(id), version: number })
    }

    fn delete(&mut self, subject: Subject, number: Option<u32>, is_permanent: bool) -> Option<Applied> {
        let (named, others): (Vec<_>, Vec<_>) = self
            .versions
            .iter()
            .cloned()
            .partition(|stored| stored.subject == subject && number.is_none_or(|number| stored.number == number));
        let mut references = others
            .iter()
            .filter(|stored| is_permanent || !stored.is_deleted)
            .flat_map(|stored| &stored.schema.references);
        if named.is_empty()
            || named.iter().all(|stored| stored.is_deleted) != is_permanent
            || references.any(|used| {
                named.iter().any(|stored| (&stored.subject, stored.number) == (&used.subject, used.version))
            })
        {
            return None;
        }
        if is_permanent {
            self.versions = others;
        } else {
            self.versions
                .iter_mut()
                .filter(|stored| named.contains(stored))
                .for_each(|stored| stored.is_deleted = true);
        }
        if number.is_none() {
            self.settings.remove(&Some(subject));
        }
        Some(Applied::Done)
    }

    fn of<'a>(&'a self, subject: &'a Subject) -> impl DoubleEndedIterator<Item = &'a Version> {
        self.versions.iter().filter(move |stored| stored.subject == *subject)
    }

    fn find<'a>(&'a self, subject: &'a Subject, number: u32) -> Option<&'a Version> {
        self.of(subject).find(|stored| stored.number == number)
    }

    pub(super) fn check(&self, image: &RegistryImage) {
        let versions = image.subjects.iter().flat_map(|(subject, row)| {
            row.versions.iter().map(|(&number, entry)| Version {
                subject: subject.clone(),
                number,
                id: entry.id.0,
                schema: image.schemas[&entry.id].clone(),
                is_deleted: entry.is_deleted,
            })
        });
        assert_eq!((image.last_id.0, &versions.collect::<Vec<_>>()), (self.last_id, &self.versions));
        for subject in image.subjects.keys().cloned().map(Some).chain(self.settings.keys().cloned()) {
            assert_eq!(image.own_settings(subject.as_ref()), self.settings.get(&subject).copied().unwrap_or_default());
        }
        for (id, schema) in &image.schemas {
            assert!(self.versions.iter().any(|stored| stored.id == id.0), "no version has schema {id}");
            assert!(image.references_of(&schema.references).is_ok(), "schema {id} has lost a reference");
        }
    }
}
