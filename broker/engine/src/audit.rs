//! What the audit topic says about each command.

use std::sync::Arc;

use levada_access::{AccessChange, AccessImage, AuditEntry, Credential, Verifier};
use levada_cluster::ACCESS_LEVEL;
use levada_metadata::Command;
use levada_model::{CredentialId, Principal};

use crate::context::Context;

impl Context {
    /// The command with its entries for the audit topic, if a client that has logged in proposes it.
    pub(crate) fn audited(&self, who: &Principal, command: Command) -> Command {
        let image = self.metadata.image();
        if who.is_anonymous() || *who == Principal::broker() || image.nodes.feature_level() < ACCESS_LEVEL {
            return command;
        }
        let (actions, now) = (actions(&command, &image.access), self.access.now());
        let entries =
            actions.into_iter().map(|(action, resource)| Arc::new(AuditEntry::new(who, action, resource, now)));
        Command::Audited { entries: entries.collect(), command: Box::new(command) }
    }
}

/// What a command does, and to what.
fn actions(command: &Command, access: &AccessImage) -> Vec<(&'static str, String)> {
    match command {
        Command::ChangeAccess(changes) => changes.iter().map(|change| access_action(change, access)).collect(),
        _ => Vec::new(),
    }
}

fn access_action(change: &AccessChange, access: &AccessImage) -> (&'static str, String) {
    match change {
        AccessChange::PutPrincipal { name, groups, disabled } => {
            let groups = groups.as_ref().map(|groups| groups.iter().map(|group| group.as_str()).collect::<Vec<_>>());
            let groups = groups.map(|groups| format!(", in [{}]", groups.join(", "))).unwrap_or_default();
            let state = disabled.map_or("", |disabled| if disabled { ", disabled" } else { ", enabled" });
            ("put principal", format!("{name}{groups}{state}"))
        }
        AccessChange::DeleteSubject(name) => ("delete principal", name.to_string()),
        AccessChange::Grant(to, grant) => ("grant", format!("{to}: {grant}")),
        AccessChange::Revoke(from, grant) => ("revoke grant", format!("{from}: {grant}")),
        AccessChange::SetQuota(name, quota, Some(limit)) => {
            ("set quota", format!("{name}: {} {limit}", quota.as_str()))
        }
        AccessChange::SetQuota(name, quota, None) => ("remove quota", format!("{name}: {}", quota.as_str())),
        AccessChange::SetStorageQuota(prefix, Some(bytes)) => {
            ("set storage quota", format!("{prefix}*: {bytes} bytes"))
        }
        AccessChange::SetStorageQuota(prefix, None) => ("remove storage quota", format!("{prefix}*")),
        AccessChange::PutCredential(id, credential) => {
            credential_action(*id, Some(credential), ["create token", "create session", "set password"])
        }
        AccessChange::ExpireCredential(id, _) => {
            credential_action(*id, access.credentials.get(id), ["expire token", "expire session", "expire password"])
        }
        AccessChange::RevokeCredential(id) => {
            credential_action(*id, access.credentials.get(id), ["revoke token", "end session", "remove password"])
        }
        AccessChange::InitTicketKey(_) => ("create ticket key", String::new()),
    }
}

fn credential_action(
    id: CredentialId,
    credential: Option<&Arc<Credential>>,
    [token, session, password]: [&'static str; 3],
) -> (&'static str, String) {
    let Some(credential) = credential else { return (token, id.to_string()) };
    let action = match credential.verifier {
        Verifier::Token { .. } => token,
        Verifier::Session { .. } => session,
        Verifier::Scram(_) => password,
    };
    (action, format!("{id} of {}", credential.principal))
}
