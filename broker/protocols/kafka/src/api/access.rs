//! What the requests about ACLs, passwords and quotas share: the permission for them, and how their changes are stored.

use std::sync::Arc;

use levada_access::{AccessChange, AccessImage, Subject};
use levada_model::{Operation, Resource, limits};

use crate::call::Call;
use crate::error_code::ErrorCode;
use crate::failure::{Failure, invalid};

/// What one entry of a request changes, or why it is invalid.
pub(super) type Planned = Result<Vec<AccessChange>, Failure>;

/// The newest principals, grants and quotas, for a client that may see them.
pub(super) async fn describe_access(call: &Call<'_>) -> Result<Arc<AccessImage>, Failure> {
    call.catch_up().await;
    Ok(call.engine.describe_access(call.who)?)
}

/// Like [`describe_access`], for a client that may make changes, in a request with this many entries. The engine checks
/// the client again, but only if there is a change: a request that finds or changes nothing must be rejected too.
pub(super) async fn begin_change(call: &Call<'_>, entries: usize) -> Result<Arc<AccessImage>, Failure> {
    if call.who.is_anonymous() {
        let message = "changes of ACLs, users and quotas need authentication; use SASL with the operator token";
        return Err(Failure::new(ErrorCode::CLUSTER_AUTHORIZATION_FAILED, message));
    }
    call.authorize(Operation::Alter, Resource::Cluster)?;
    if entries > limits::ACCESS_CHANGES_MAX {
        return Err(invalid(format!("one request has at most {} entries", limits::ACCESS_CHANGES_MAX)));
    }
    describe_access(call).await
}

/// Stores the changes of the valid entries together, and returns the result of each entry.
pub(super) async fn store(call: &Call<'_>, planned: Vec<Planned>) -> Vec<Result<(), Failure>> {
    let changes: Vec<_> = planned.iter().flatten().flatten().cloned().collect();
    let stored = store_changes(call, &changes).await;
    planned.into_iter().map(|entry| entry.and_then(|_| stored.clone())).collect()
}

/// A filter can select more changes than one command has.
pub(super) async fn store_changes(call: &Call<'_>, changes: &[AccessChange]) -> Result<(), Failure> {
    for part in changes.chunks(limits::ACCESS_CHANGES_MAX) {
        call.engine.change_access(call.who, part.to_vec()).await?;
    }
    Ok(())
}

/// The principal that Kafka's tools call the user `name`. It is never a group, or everyone.
pub(super) fn user(name: &str) -> Result<Subject, Failure> {
    let subject = Subject::new(name).map_err(invalid)?;
    if subject.is_principal() { Ok(subject) } else { Err(invalid(format!("{subject} is not the name of one user"))) }
}
