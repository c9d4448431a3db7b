//! Which version of a subject a client means with a schema. Confluent's libraries each print a schema in their own way.
//!
//! This work may take long, so callers run it with `run_for`.

use std::sync::Arc;

use levada_converter::{Difference, InvalidSchema, MovedMessages, Numbering, SoughtSchema, Strictness};
use levada_metadata::RegistryImage;
use levada_model::{SchemaId, SchemaType, Subject, cancellation_point_now};

use crate::candidate::{SchemaRequest, sorted};
use crate::schemas::Schemas;

/// Why a client sends a schema.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Purpose {
    /// The client registers the schema. A version counts only if a new one would serve the client no better.
    Register,
    /// The client looks up the schema. It fails without a version, so more differences are accepted.
    LookUp {
        /// Whether softly deleted versions count.
        with_deleted: bool,
    },
    /// The broker explains why a lookup has failed. The message indexes of Protobuf do not count.
    Explain,
}

impl Schemas {
    /// The number of the version that has a schema whose references have numbers. The newest one wins among equally
    /// good versions. The rules for stored schemas apply, because an import may have stored what a registration
    /// rejects.
    ///
    /// # Errors
    /// If the schema is invalid.
    pub fn find(
        &self,
        registry: &RegistryImage,
        subject: &Subject,
        request: &SchemaRequest,
        purpose: Purpose,
    ) -> Result<Option<u32>, InvalidSchema> {
        let new = &request.schema;
        let sent = new.parse_as_sent(registry, Strictness::Stored)?;
        let numbering = request.numbering(&sent.schema);
        let sought = match numbering {
            Numbering::Normalized => new.respell(registry, sent.clone(), numbering)?,
            _ => sent.clone(),
        };
        let versions = purpose.versions(registry, subject);
        // Below feature level 15, `normalize` had no effect. Its producers keep the ids that they got then.
        let same_digest = versions.iter().find(|(_, id)| {
            let stored = &registry.schemas[id];
            stored.digest == sought.image.digest || !stored.is_revised && stored.digest == sent.image.digest
        });
        if let Some((version, _)) = same_digest {
            return Ok(Some(*version));
        }
        let is_lookup = purpose != Purpose::Register;
        let is_normalized = request.normalize || registry.settings_of(Some(subject)).normalize == Some(true);
        let accepts_moves = is_lookup || is_normalized && numbering != Numbering::Normalized;
        let moved_max = match purpose {
            Purpose::Explain => MovedMessages::Records,
            _ if accepts_moves => MovedMessages::FieldTypes,
            _ => MovedMessages::None,
        };
        // Confluent has stored a normalized text without the types of maps, and its producers must still find it.
        let accepts_normalized = is_lookup && is_normalized;
        // A text with `map<…>` does not say how its client counts. Connect, for example, prints all maps before the
        // nested messages.
        let mut spellings = vec![sought.schema.clone()];
        if !sent.schema.was_descriptor() {
            spellings.push(new.respell(registry, sought, Numbering::Text)?.schema);
            spellings.dedup_by(|one, other| Arc::ptr_eq(one, other));
        }
        // Java's generated classes have the types of their references within them.
        let is_resolved = new.kind == SchemaType::Avro && new.references.is_empty();
        let references = sorted(&new.references);
        let comparisons: Vec<_> = spellings.iter().map(|schema| SoughtSchema::new(schema)).collect();
        let matches = versions.iter().filter_map(|&(version, id)| {
            cancellation_point_now();
            if !is_resolved && sorted(&registry.schemas[&id].references) != references {
                return None;
            }
            let stored = self.compiled(registry, id).ok()?;
            let differences = comparisons.iter().filter_map(|comparison| comparison.difference(&stored));
            let difference @ Difference { moved, is_reordered } = differences.min()?;
            let fits_indexes = moved <= moved_max || accepts_normalized && stored.has_maps_last();
            (fits_indexes && (!is_reordered || is_lookup || is_normalized)).then_some((difference, version))
        });
        Ok(matches.min_by_key(|(difference, _)| *difference).map(|(_, version)| version))
    }
}

impl Purpose {
    /// The versions that count, from the newest.
    pub fn versions(self, registry: &RegistryImage, subject: &Subject) -> Vec<(u32, SchemaId)> {
        let all = registry.subjects.get(subject).into_iter().flat_map(|row| row.versions.iter().rev());
        let counted = all.filter(|(_, version)| !version.is_deleted || self == Self::LookUp { with_deleted: true });
        counted.map(|(number, version)| (*number, version.id)).collect()
    }
}
