//! The permissions that a webhook needs. It has those that its owner has now.

use levada_engine::EngineHandle;
use levada_metadata::WebhookImage;
use levada_model::{Denied, GroupName, Operation, Resource};
use levada_processors::owner_absence;

/// Checks the permissions to read the queue, its topic and the modules of the steps, and to write the replies.
pub(crate) fn check_permissions(
    queue: &GroupName,
    webhook: &WebhookImage,
    check: &dyn Fn(Operation, Resource<'_>) -> Result<(), Denied>,
) -> Result<(), Denied> {
    check(Operation::Read, Resource::Group(queue))?;
    check(Operation::Read, Resource::Topic(&webhook.topic))?;
    if let Some(replies) = &webhook.replies {
        check(Operation::Write, Resource::Topic(&replies.topic))?;
    }
    webhook.modules().try_for_each(|(module, _)| check(Operation::Read, Resource::Module(&module.name)))
}

/// Checks that a webhook may run now. The error says why not.
pub(crate) fn check_owner(engine: &EngineHandle, queue: &GroupName, webhook: &WebhookImage) -> Result<(), String> {
    let owner = engine.owner(&webhook.owner);
    if let Some(absence) = owner_absence(engine, &owner) {
        return Err(format!(
            "its owner {owner} {absence}; for another owner, change its URL, or delete it and create it again"
        ));
    }
    check_permissions(queue, webhook, &|operation, resource| engine.check_access(&owner, operation, resource))
        .map_err(|denied| format!("its owner {denied}"))
}
