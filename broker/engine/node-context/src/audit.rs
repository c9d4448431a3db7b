//! What a command stores about its principal: its entries for the audit topic, and the owner of a table.
//!
//! Not here: how the entries reach the topic (the engine's `audit_topic`).

use std::sync::Arc;

use levada_access::{AccessChange, AccessImage, AuditEntry, Credential, TrustChange, Verifier};
use levada_metadata::{
    Command, Image, MirrorChange, RebalanceChange, RebuildChange, RegistryChange, ResultUpdate, Rollback, StoreChange,
};
use levada_model::{Compatibility, CredentialId, Principal, RegistryMode, TableConfig};
use levada_replication::{ReplicaChange, RowChange};

use crate::context::Context;

impl Context {
    /// The command with its entries for the audit topic, if clients have to log in, or will have to afterwards. Of the
    /// broker's own commands, only a rollback has one. If the command turns a table on, `who` becomes the owner of that
    /// table.
    pub fn audited(&self, who: &Principal, command: Command) -> Command {
        let image = self.metadata.image();
        let turns_login_on =
            matches!(&command, Command::ChangeAccess(all) if all.iter().any(AccessChange::stores_subject));
        let is_audited = self.access.needs_login() || turns_login_on;
        let is_routine = *who == Principal::broker() && !matches!(command, Command::RollBackModule { .. });
        if !is_audited || is_routine {
            return command;
        }
        let actions = actions(&command, &image);
        let now = self.access.now();
        let entries =
            actions.into_iter().map(|(action, resource)| Arc::new(AuditEntry::new(who, action, resource, now)));
        let command = with_table_owner(who, command);
        Command::Audited { entries: entries.collect(), command: Box::new(command) }
    }
}

fn with_table_owner(who: &Principal, command: Command) -> Command {
    let name = match command {
        Command::All(all) => {
            return Command::All(all.into_iter().map(|command| with_table_owner(who, command)).collect());
        }
        Command::CreateTopic { ref name, ref config, .. } if TableConfig::is_on(config) => name.clone(),
        Command::AlterTopic { ref name, ref config, .. } if config.contains_key(TableConfig::ENABLE) => name.clone(),
        _ => return command,
    };
    Command::All(vec![command, Command::OwnTable { name, owner: who.without_login() }])
}

/// What a command does, and to what.
fn actions(command: &Command, image: &Image) -> Vec<(&'static str, String)> {
    vec![match command {
        Command::ChangeAccess(changes) => {
            let effective = changes.iter().filter(|change| !revokes_nothing(change, &image.access));
            return effective.filter_map(|change| access_action(change, &image.access)).collect();
        }
        Command::CreateTopic { name, .. } => ("create topic", name.to_string()),
        // Without the values: the config of a module may be large, or confidential.
        Command::AlterTopic { name, partitions, config, .. } => {
            let changed = partitions.iter().map(|_| "partitions").chain(config.keys().map(String::as_str));
            ("alter topic", format!("{name}: {}", changed.collect::<Vec<_>>().join(", ")))
        }
        Command::DeleteTopic { name } => ("delete topic", name.to_string()),
        Command::RestoreTopic(spec) => {
            ("restore topic", format!("{}: {} of backup {}", spec.name, spec.source, spec.backup))
        }
        Command::PutModule { name, version, activate, .. } => {
            ("put module", format!("{name}: {}{}", version.digest, if *activate { ", active" } else { "" }))
        }
        Command::ActivateModule { name, version } => ("activate module", format!("{name}@{version}")),
        Command::TryModule { name, version, ends_at, .. } => {
            ("activate module", format!("{name}@{version}: trial until {}", ends_at.to_iso()))
        }
        // Without the error, which may quote a record.
        Command::RollBackModule { name, trial, cause, .. } => match cause {
            Rollback::Activation => ("activate module", format!("{name}@{}", trial.previous)),
            Rollback::Failure { by, .. } => {
                ("roll back module", format!("{name}@{}: version {} failed in {by}", trial.previous, trial.version))
            }
        },
        Command::LimitModule { name, .. } => ("alter module", name.to_string()),
        Command::DeleteModule { name } => ("delete module", name.to_string()),
        Command::DeleteModuleVersion { name, version, .. } => ("delete module", format!("{name}@{version}")),
        Command::PutProcessor { name, .. } => ("put processor", name.to_string()),
        Command::ResetPositions { with: Some(command), .. } => return actions(command, image),
        Command::ResetPositions { name, .. } | Command::ResetProcessor { name, .. } => {
            ("reset processor", name.to_string())
        }
        Command::PauseProcessor { name, paused } => {
            (if *paused { "pause processor" } else { "resume processor" }, name.to_string())
        }
        Command::DeleteProcessor { name, .. } => ("delete processor", name.to_string()),
        Command::Declare { name, declaration } => {
            (if declaration.is_some() { "put declaration" } else { "delete declaration" }, name.to_string())
        }
        Command::DeclareFunction { name, declaration } => {
            (if declaration.is_some() { "put function" } else { "delete function" }, name.to_string())
        }
        Command::All(commands) => return commands.iter().flat_map(|command| actions(command, image)).collect(),
        Command::SetProcessorOwner { name, owner } => ("set owner of processor", format!("{name}: {owner}")),
        Command::DrainNode { node, draining } => {
            (if *draining { "drain node" } else { "undrain node" }, node.to_string())
        }
        Command::RaiseLevel { level, .. } => ("finalize upgrade", format!("level {}", level.number())),
        Command::RemoveNode { node } => ("remove node", node.to_string()),
        Command::ChangeTrust(TrustChange::RequireKeys) => ("secure cluster", String::new()),
        Command::ChangeTrust(TrustChange::Invite { .. }) => ("invite node", String::new()),
        Command::ChangeReplicas(rows) => replicas_action(rows, image),
        Command::Rebalance(RebalanceChange::Begin { moves, .. }) => {
            ("begin rebalance", format!("{} moves", moves.len()))
        }
        Command::Rebalance(RebalanceChange::Limit(bytes)) => ("limit rebalance", format!("{bytes} bytes per second")),
        Command::Rebalance(RebalanceChange::Cancel) => ("cancel rebalance", String::new()),
        Command::ChangeStore(StoreChange::AddBackup { id, .. }) => ("make backup", id.to_string()),
        Command::ChangeStore(StoreChange::TakeOver { store, .. }) => ("take over store", store.to_string()),
        Command::ChangeStore(StoreChange::Forget { .. }) => {
            ("forget store", image.store.as_ref().map(|store| store.id.to_string()).unwrap_or_default())
        }
        Command::Rebuild { change: RebuildChange::Begin { rebuild, .. }, .. } => {
            return rebuild.results.iter().map(|result| ("rebuild", result.name.to_string())).collect();
        }
        Command::Rebuild { id, change: RebuildChange::Fail(_) } => {
            let results = image.rebuilds.get(id).into_iter().flat_map(|rebuild| &rebuild.results);
            return results.map(|result| ("cancel rebuild", result.name.to_string())).collect();
        }
        Command::MarkResult { topic, update: ResultUpdate::Accept(_) } => ("accept warnings", topic.to_string()),
        Command::ChangeRegistry(change) => registry_action(change),
        // Without the URL, which may have a token.
        Command::PutWebhook { queue, .. } => ("put webhook", queue.to_string()),
        Command::DeleteWebhook { queue } => ("delete webhook", queue.to_string()),
        Command::ChangeProject { name, joined, released } => {
            ("change project", format!("{name}: {} joined, {} released", joined.len(), released.len()))
        }
        Command::PutInlet { name, .. } => ("put inlet", name.to_string()),
        Command::DeleteInlet { name } => ("delete inlet", name.to_string()),
        Command::ChangeMirror { name, change } => match change {
            MirrorChange::Put(_) => ("put mirror", name.to_string()),
            MirrorChange::Pause(paused) => (if *paused { "pause mirror" } else { "resume mirror" }, name.to_string()),
            MirrorChange::RequestCopy => ("copy mirror", name.to_string()),
            MirrorChange::PutTable { name: table, .. } => ("put declaration", table.to_string()),
            MirrorChange::Delete => ("delete mirror", name.to_string()),
            MirrorChange::Migrate { .. }
            | MirrorChange::Depart(_)
            | MirrorChange::NoteLoss
            | MirrorChange::Copied(_) => return Vec::new(),
        },
        _ => return Vec::new(),
    }]
}

/// A new schema has no id yet, so its GUID names it. A setting without a subject is that of the whole registry.
fn registry_action(change: &RegistryChange) -> (&'static str, String) {
    let (action, detail) = match change {
        RegistryChange::Register { schema, .. } => ("register schema", schema.guid.to_string()),
        RegistryChange::Import { id, .. } => ("import schema", format!("id {id}")),
        RegistryChange::Delete { version, is_permanent, .. } => (
            if *is_permanent { "delete schema permanently" } else { "delete schema" },
            version.map_or("all versions".to_owned(), |version| format!("version {version}")),
        ),
        RegistryChange::Configure { compatibility, policy, normalize, validates, .. } => {
            let level = compatibility.map_or("default", Compatibility::name);
            let mut config = policy.map_or(level.to_owned(), |policy| format!("{level}, {policy}"));
            config.extend(normalize.map(|value| format!(", normalize={value}")));
            config.extend(validates.map(|value| format!(", validateNewSchemas={value}")));
            ("set schema config", config)
        }
        RegistryChange::SetMode { mode, .. } => {
            ("set schema mode", mode.map_or("default", RegistryMode::name).to_owned())
        }
    };
    (action, change.subject().map_or_else(|| detail.clone(), |subject| format!("{subject}: {detail}")))
}

/// One entry, since an election may change all partitions. A client's rows all have the same kind of change.
fn replicas_action(rows: &[RowChange<ReplicaChange>], image: &Image) -> (&'static str, String) {
    let action = match rows.first().map(|row| &row.change) {
        Some(ReplicaChange::Reassign(_)) => "reassign partition",
        Some(ReplicaChange::ElectUnclean(_)) => "elect unclean leaders",
        _ => "elect leaders",
    };
    let [row] = rows else { return (action, format!("{} partitions", rows.len())) };
    let topic = image.topics.by_id(row.topic);
    (action, format!("{} partition {}", topic.map_or("", |(name, _)| name.as_str()), row.partition))
}

/// An entry for such a change would say that a permission is gone, while another grant may still give it.
fn revokes_nothing(change: &AccessChange, access: &AccessImage) -> bool {
    let AccessChange::Revoke(from, grant) = change else { return false };
    let mut stored = access.subject(from.as_str()).into_iter().flat_map(|row| &row.grants);
    !stored.any(|own| own.has_resources_of(grant) && !own.operations.is_disjoint(&grant.operations))
}

fn access_action(change: &AccessChange, access: &AccessImage) -> Option<(&'static str, String)> {
    Some(match change {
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
        AccessChange::RememberLogin(name, _) => ("remember groups", name.to_string()),
        AccessChange::ForgetLogins(until) => ("forget groups", until.to_iso()),
        AccessChange::InitTicketKey(_) => ("create ticket key", String::new()),
        // It only records what another change or an option has already done.
        AccessChange::RequireLogin => return None,
    })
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
