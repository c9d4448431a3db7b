//! How a service checks a schema, and registers schemas as a part of its own command.

use std::sync::Arc;

use levada_converter::Schema;
use levada_engine_errors::RegistryError;
use levada_metadata::{Applied, Command, Image, RegistryImage};
use levada_model::{Operation, Principal, SchemaId, Subject};
use levada_schema_registry::NewSchema;
use levada_threads::boxed;

use super::EngineHandle;
use crate::registry::{Registration, Subjects};

/// The registrations for one [`Command::All`].
#[derive(Clone, Debug)]
pub struct PreparedSchemas {
    before: Arc<RegistryImage>,
    /// The image with the commands applied.
    after: Image,
    commands: Vec<Command>,
}

impl PreparedSchemas {
    /// Starts an empty list of registrations against this image.
    pub fn new(image: &Image) -> Self {
        Self { before: image.registry.clone(), after: image.clone(), commands: Vec::new() }
    }

    /// The commands; none for a schema that its subject has.
    pub fn commands(&self) -> &[Command] {
        &self.commands
    }

    /// Whether the commands still give the prepared ids. It belongs into the condition of the proposal.
    pub fn holds(&self, image: &Image) -> bool {
        self.commands.is_empty() || Arc::ptr_eq(&self.before, &image.registry)
    }
}

/// The schema registry.
impl EngineHandle {
    /// Compiles a schema, and returns it with the reasons why its subject would reject it. It stores nothing.
    #[boxed]
    pub async fn check_schema(
        &self,
        who: &Principal,
        subject: &Subject,
        new: NewSchema,
    ) -> Result<(Arc<Schema>, Vec<String>), RegistryError> {
        Subjects::of(&self.context).check_schema(who, subject, &new).await
    }

    /// Checks a registration by `who`, and adds it to `prepared`. Returns the id that the schema has after the
    /// commands.
    #[boxed]
    pub async fn prepare_schema(
        &self,
        who: &Principal,
        prepared: &mut PreparedSchemas,
        subject: &Subject,
        new: NewSchema,
    ) -> Result<SchemaId, RegistryError> {
        Subjects::of(&self.context).authorize_subject(who, Operation::Write, subject)?;
        let change =
            match Subjects::of(&self.context).plan_registration(who, &prepared.after, subject, &new.into()).await? {
                Registration::Known(found) => return Ok(found.id),
                Registration::New(change) => change,
            };
        let (registry, Applied::Schema { id, .. }) = prepared.after.registry.with_change(&change)? else {
            unreachable!("a registration has this result")
        };
        prepared.after.registry = Arc::new(registry);
        prepared.commands.push(Command::ChangeRegistry(change));
        Ok(id)
    }
}
