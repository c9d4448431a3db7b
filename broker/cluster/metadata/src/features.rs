//! The features that a node must know to read a command or a document. Not here: those within the JSON texts and the
//! SQL of a document, which the metadata do not parse.

use levada_access::AccessChange;
use levada_model::{Feature, ModuleWorld};

use crate::sql::has_schemas;
use crate::{
    Command, MirrorChange, ModuleUse, OperatorKind, ProcessorSpec, ProcessorStep, RegistryChange, Rollback, StoreChange,
};

/// A feature that a document needs.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct DocumentFeature {
    /// What all nodes must know.
    pub feature: Feature,
    /// The JSON pointer of the field that is wrong while a node is older. Without one, the client is asked to retry
    /// after the upgrade.
    pub field: Option<String>,
}

impl DocumentFeature {
    /// Names a feature that a single field needs.
    pub fn at(feature: Feature, field: impl Into<String>) -> Self {
        Self { feature, field: Some(field.into()) }
    }
}

impl From<Feature> for DocumentFeature {
    fn from(feature: Feature) -> Self {
        Self { feature, field: None }
    }
}

impl Command {
    pub(crate) fn features(&self) -> Vec<Feature> {
        match self {
            Self::All(commands) => commands.iter().flat_map(Self::features).chain([Feature::Sql]).collect(),
            Self::Audited { command, .. } => [command.features(), vec![Feature::Audit]].concat(),
            Self::Spread(command) => [command.features(), vec![Feature::Rebalances]].concat(),
            Self::ResetPositions { with, .. } => with.as_deref().map(Self::features).unwrap_or_default(),
            Self::PutProcessor { spec, processors_max, .. } => {
                let of_limit = used(&[(Feature::ProcessorLimit, processors_max.is_some())]);
                spec.features().iter().map(|needed| needed.feature).chain(of_limit).collect()
            }
            Self::ChangeRegistry(change) => change.features(),
            Self::CreateTopic { follows_confluent, .. } => used(&[(Feature::WireFormat, *follows_confluent)]),
            Self::RestoreTopic(spec) => {
                used(&[(Feature::TopicRestore, true), (Feature::WireFormat, spec.follows_confluent)])
            }
            Self::AlterIsr(entries) => {
                used(&[(Feature::FinalLeaders, entries.iter().any(|entry| entry.change.epoch_start.is_some()))])
            }
            Self::PutModule { version, .. } => used(&[
                (Feature::StatefulModules, version.worlds.contains(&ModuleWorld::Stateful)),
                (Feature::Scripts, version.interpreter.is_some()),
            ]),
            Self::TryModule { .. } => vec![Feature::Trials],
            Self::RollBackModule { cause, .. } => used(&[
                (Feature::Trials, true),
                (Feature::Webhooks, matches!(cause, Rollback::Failure { by: ModuleUse::Webhook(_), .. })),
                (Feature::Inlets, matches!(cause, Rollback::Failure { by: ModuleUse::Inlet(_), .. })),
            ]),
            Self::DeleteModuleVersion { .. } => vec![Feature::DeletedVersions],
            Self::PinStates { .. } => vec![Feature::PinnedAggregates],
            Self::LimitModule { .. } => vec![Feature::ModuleTimeLimits],
            Self::Declare { declaration, .. } => used(&[
                (Feature::Sql, true),
                (Feature::Schemas, declaration.as_ref().is_some_and(|text| has_schemas(text))),
            ]),
            Self::DeclareFunction { .. } => vec![Feature::Sql],
            Self::MarkResult { update, .. } => vec![update.feature()],
            Self::PutWebhook { webhook, .. } => used(&[
                (Feature::Webhooks, true),
                (Feature::WebhookReplies, webhook.replies.is_some()),
                (Feature::ReplyStatuses, webhook.replies.as_ref().is_some_and(|replies| !replies.statuses.is_empty())),
            ]),
            Self::ChangeProject { .. } => vec![Feature::ProjectNames],
            Self::DeleteWebhook { .. } => vec![Feature::Webhooks],
            Self::PutInlet { .. } | Self::DeleteInlet { .. } => vec![Feature::Inlets],
            Self::ChangeMirror { change: MirrorChange::Migrate { .. }, .. } => vec![Feature::MirrorMigrations],
            Self::ChangeMirror { .. } => vec![Feature::Mirrors],
            Self::ChangeStore(change) => used(&[
                (Feature::ObjectStore, true),
                (Feature::StoreHealth, matches!(change, StoreChange::ChangeHealth { .. })),
                (Feature::TopicRestore, matches!(change, StoreChange::ReserveTopic { .. })),
            ]),
            Self::ChangeTiers(_) | Self::CommitTable { .. } => vec![Feature::ObjectStore],
            Self::NotePageWrites { .. } => vec![Feature::PageTimes],
            Self::OwnTable { .. } => vec![Feature::WorkOwners],
            Self::Rebuild { change, .. } => change.features(),
            Self::Rebalance(_) => vec![Feature::Rebalances],
            Self::RaiseLevel { .. } => vec![Feature::HeldUpgrades],
            Self::SetListeners { .. } => vec![Feature::NamedListeners],
            Self::ChangeAccess(changes) => changes.iter().map(AccessChange::feature).chain([Feature::Logins]).collect(),
            Self::ChangeTrust(_) | Self::SetProcessorOwner { .. } => vec![Feature::Logins],
            Self::ForgetAudit { .. } => vec![Feature::Audit],
            Self::AlterTopic { .. }
            | Self::DropPartitions { .. }
            | Self::DeleteTopic { .. }
            | Self::ForgetDeletion { .. }
            | Self::TakeProducerIds { .. }
            | Self::ActivateModule { .. }
            | Self::DeleteModule { .. }
            | Self::SweepModules
            | Self::ResetProcessor { .. }
            | Self::BeginRegroup { .. }
            | Self::RegroupProcessor { .. }
            | Self::PauseProcessor { .. }
            | Self::DeleteProcessor { .. }
            | Self::AddNode { .. }
            | Self::RegisterNode(_)
            | Self::EndNode { .. }
            | Self::DrainNode { .. }
            | Self::RemoveNode { .. }
            | Self::ChangeReplicas(_)
            | Self::Resign(_) => Vec::new(),
        }
    }
}

impl RegistryChange {
    /// The features that a node needs to read this change.
    pub fn features(&self) -> Vec<Feature> {
        let of_fields = match self {
            Self::Register { schema, .. } | Self::Import { schema, .. } => used(&[
                (Feature::RevisedSchemas, schema.is_revised),
                (Feature::UnevaluatedKeywords, schema.checks_unevaluated),
            ]),
            Self::Configure { normalize, validates, .. } => {
                used(&[(Feature::RegistryConfigs, normalize.is_some() || validates.is_some())])
            }
            Self::Delete { .. } | Self::SetMode { .. } => Vec::new(),
        };
        [vec![Feature::Schemas], of_fields].concat()
    }
}

impl ProcessorSpec {
    /// The features that a node needs to read this definition.
    pub fn features(&self) -> Vec<DocumentFeature> {
        let kind = self.operator.as_ref().map(|operator| &operator.kind);
        let stateful = self.stateful();
        let of_document = used(&[
            (Feature::StatefulModules, stateful.is_some()),
            (
                Feature::StatefulOptions,
                stateful.is_some_and(|stateful| {
                    stateful.sorted || stateful.shared_time || stateful.state_bytes_max.is_some()
                }),
            ),
            (
                Feature::SourceOptions,
                self.sources
                    .iter()
                    .any(|source| source.name.is_some() || source.group_by.is_some() || source.timestamp.is_some()),
            ),
            (
                Feature::OperatorOptions,
                self.operator
                    .as_ref()
                    .is_some_and(|operator| operator.shared_time || operator.state_bytes_max.is_some()),
            ),
            (Feature::Schemas, self.sql.schema_field.is_some()),
            (Feature::TransformOutputs, self.all_steps().any(crate::ProcessorStep::has_output_settings)),
            (Feature::MaterializedViews, self.view().is_some()),
            (Feature::Rules, !self.rules_topics().is_empty()),
            (Feature::Relations, matches!(kind, Some(OperatorKind::Rank(_) | OperatorKind::Over(_)))),
            (Feature::Relations, self.sql.after.is_some() || !self.sql.inputs.is_empty()),
        ]);
        let mut features: Vec<_> = of_document.into_iter().map(DocumentFeature::from).collect();
        if self.has_sql() {
            features.push(DocumentFeature::at(Feature::Sql, pointer_to_sql(self)));
        }
        if self.sink_format.is_some() {
            features.push(DocumentFeature::at(Feature::SinkFormats, "/sink/format"));
        }
        features.extend(key_and_time_options(self).map(|field| DocumentFeature::at(Feature::KeyAndTimeOptions, field)));
        features
    }
}

/// The features whose condition is true.
fn used(features: &[(Feature, bool)]) -> Vec<Feature> {
    features.iter().filter(|(_, is_used)| *is_used).map(|(feature, _)| *feature).collect()
}

/// The first field with SQL, or else the whole document.
fn pointer_to_sql(spec: &ProcessorSpec) -> String {
    let row = spec.sql.row.is_some().then(|| "/row".to_owned());
    let step = spec.steps.iter().enumerate().find_map(|(index, step)| match step {
        ProcessorStep::Select(_) => Some(format!("/steps/{index}/select")),
        ProcessorStep::Call { .. } => Some(format!("/steps/{index}/call")),
        _ => None,
    });
    let operator = spec.operator.as_ref().and_then(|operator| operator.kind.sql_field()).map(str::to_owned);
    let sink = spec.sql.sink_row.is_some().then(|| "/sink/row".to_owned());
    row.or(step).or(operator).or(sink).unwrap_or_default()
}

/// The pointers to the fields with [`Feature::KeyAndTimeOptions`].
fn key_and_time_options(spec: &ProcessorSpec) -> impl Iterator<Item = String> {
    let unit = spec.time_unit.map(|_| "/timestamp/unit".to_owned());
    let rekeys = spec.steps.iter().enumerate().filter_map(|(index, step)| match step {
        ProcessorStep::Rekey(key) => Some((format!("/steps/{index}/rekey"), key)),
        _ => None,
    });
    let operator = spec.operator.as_ref();
    let group_by = operator.and_then(|operator| Some(("/group_by".to_owned(), operator.group_by.as_ref()?)));
    let keys = rekeys.chain(group_by).filter(|(_, key)| key.is_of_key() || key.as_slice().is_empty());
    let window = operator.and_then(|operator| operator.window).filter(|window| window.offset_ms > 0);
    let offset = window.map(|window| format!("/window/{}/offset_ms", window.shape.name()));
    unit.into_iter().chain(keys.map(|(pointer, _)| pointer)).chain(offset)
}
