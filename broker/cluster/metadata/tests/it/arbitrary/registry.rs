//! Random changes of the schema registry.

use std::sync::Arc;

use levada_metadata::{RegistryChange, SchemaImage};
use levada_model::{
    Compatibility, CompatibilityPolicy, ModuleDigest, RegistryMode, SchemaGuid, SchemaId, SchemaReference, SchemaType,
    Subject,
};
use uuid::Uuid;

use super::draw::{Draw, one_of};

impl Draw<'_> {
    pub(super) fn registry_change(&mut self) -> RegistryChange {
        let subject = self.schema_subject();
        one_of!(self, RegistryChange {
            6 => Register { subject, schema: self.schema() },
            3 => Import {
                subject,
                schema: self.schema(),
                id: SchemaId(self.below(6)),
                version: self.maybe(|draw| draw.below(4)),
            },
            6 => Delete { subject, version: self.maybe(|draw| draw.below(4)), is_permanent: self.one_in(2) },
            1 => Configure {
                subject: self.maybe(|_| subject),
                compatibility: self.maybe(|draw| draw.pick(&[Compatibility::None, Compatibility::Full])),
                policy: self.maybe(|_| CompatibilityPolicy::Lenient),
                normalize: self.maybe(|_| true),
                validates: self.maybe(|_| false),
            },
            2 => SetMode {
                subject: (!self.one_in(4)).then_some(subject),
                mode: self.maybe(|draw| draw.pick(&[RegistryMode::ReadWrite, RegistryMode::ReadOnly, RegistryMode::Import])),
            },
        })
    }

    fn schema_subject(&mut self) -> Subject {
        Subject::new(self.pick(&["a-value", "b/é"])).expect("it is a valid name")
    }

    /// Draws a schema whose digest depends on its text and its reference, as a real digest does.
    fn schema(&mut self) -> Arc<SchemaImage> {
        let text = self.text();
        let mut digest = [text.as_bytes()[0]; 32];
        let mut references = Vec::new();
        if self.one_in(3) {
            let subject = self.schema_subject();
            let version = 1 + self.below::<u8>(2);
            (digest[1], digest[2]) = (subject.as_str().as_bytes()[0], version);
            references.push(SchemaReference { name: format!("{subject}{version}"), subject, version: version.into() });
        }
        let digest = ModuleDigest(digest);
        let guid = SchemaGuid(Uuid::nil());
        Arc::new(SchemaImage {
            kind: SchemaType::Avro,
            text: text.into(),
            references,
            digest,
            guid,
            is_revised: digest.0[0] == b'x',
            checks_unevaluated: digest.0[0] == b'x',
        })
    }
}
