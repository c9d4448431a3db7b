//! Commands and their results. Everything random and every time is part of the command, so that
//! applying it again, or on another node, gives the same image. Not here: why a command is refused (`refusal`).

use std::collections::BTreeMap;
use std::sync::Arc;

use levada_access::{AccessChange, AuditEntry, TrustChange};
use levada_model::json::trees;
use levada_model::{
    DirectoryId, FeatureLevel, GroupName, Incarnation, InletName, LeaderEpoch, MirrorName, ModuleName, NodeId, Offset,
    PartitionIndex, Principal, ProcessorName, ProducerId, ProjectMember, ProjectName, SchemaId, Timestamp, TopicId,
    TopicName,
};
use levada_replication::{IsrProposal, NodeDetails, ReplicaChange, RowChange};
use serde::{Deserialize, Serialize};
use serde_json::Value;

use crate::{
    InletImage, MirrorChange, ModuleVersionImage, ProcessorSpec, ReadPositions, RebalanceChange, RebuildChange,
    Registration, RegistryChange, ResetImage, RestoredTopicSpec, ResultUpdate, Rollback, StateLayout, StoreChange,
    TableCommit, TierEntry, TrialImage, WebhookImage,
};

/// A change of the metadata. The names of variants and fields are part of the serialized form.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case", deny_unknown_fields)]
pub enum Command {
    /// Creates a topic with active partitions.
    CreateTopic {
        /// The topic's name, which must be unused.
        name: TopicName,
        /// The topic's id, which the proposer generates. It was never used before.
        id: TopicId,
        /// The number of its partitions.
        partitions: u32,
        /// The settings that differ from the defaults; checked by the proposer.
        #[serde(deserialize_with = "trees")]
        config: BTreeMap<String, Value>,
        /// Whether the default of `wire.format` is `confluent`.
        #[serde(default, skip_serializing_if = "std::ops::Not::not")]
        follows_confluent: bool,
        /// The replicas of each partition, which also set `replication.factor`; empty: chosen by load and rack.
        #[serde(default, skip_serializing_if = "Vec::is_empty")]
        assignments: Vec<Vec<NodeId>>,
    },
    /// Changes settings and the number of active partitions.
    AlterTopic {
        name: TopicName,
        /// If set, the command is refused when the topic has another version.
        if_version: Option<u64>,
        /// The new number of active partitions: missing ones are created, surplus ones retire.
        partitions: Option<u32>,
        /// Settings to set, or (none) to reset.
        #[serde(deserialize_with = "trees")]
        config: BTreeMap<String, Option<Value>>,
        /// The replicas of each partition that becomes active; empty: chosen by load and rack.
        #[serde(default, skip_serializing_if = "Vec::is_empty")]
        assignments: Vec<Vec<NodeId>>,
    },
    /// Drops retiring partitions that are empty.
    DropPartitions {
        name: TopicName,
        /// The topic's id, so that a topic that was created later under the same name does not change.
        id: TopicId,
        /// The partitions, each with the epoch of the leader that found it empty, and the offset after its last record.
        ends: Vec<(PartitionIndex, LeaderEpoch, Offset)>,
    },
    /// Deletes a topic. Its identity is kept until its directories are deleted.
    DeleteTopic {
        name: TopicName,
    },
    /// Has no effect. Only logs of 0.4.0 have it.
    NotePageWrites {
        topic: TopicId,
    },
    /// Notes that a topic [has keys in several styles](crate::TopicImage::has_mixed_keys), if it exists. Its version
    /// stays.
    NoteMixedKeys {
        topic: TopicId,
    },
    /// Sets the [readers](crate::TopicImage::readers) of those topics that exist. Their versions stay.
    NoteReadPositions(Vec<(TopicId, Vec<ReadPositions>)>),
    /// Adds to the [default retentions](crate::Image::default_retentions_ms).
    NoteDefaultRetention {
        ms: i64,
    },
    /// Reports that the directories of a deleted topic are deleted.
    ForgetDeletion {
        id: TopicId,
    },
    TakeProducerIds {
        count: u32,
    },
    /// Adds a version to a module; the first one creates the module. Bytes that the module already has only get new
    /// chunks.
    PutModule {
        name: ModuleName,
        /// The user who stores it; the owner, if the module is new.
        owner: Principal,
        /// The version, whose bytes are on the disk.
        version: ModuleVersionImage,
        /// Whether the new version becomes the active one. The first version always does.
        activate: bool,
    },
    /// Makes another version the active one.
    ActivateModule {
        name: ModuleName,
        /// The number of the version.
        version: u32,
    },
    /// Makes a version the active one, with a trial. For the version that is on trial, it moves the end.
    TryModule {
        name: ModuleName,
        /// The number of the version.
        version: u32,
        /// The number of the version that repeats failed calls.
        previous: u32,
        /// When the trial passes.
        ends_at: Timestamp,
    },
    /// Makes the previous version of a trial the active one again, if [that trial is
    /// unchanged](crate::Image::can_roll_back).
    RollBackModule {
        name: ModuleName,
        /// The trial, as the proposer saw it.
        trial: TrialImage,
        /// The new end of the trial.
        at: Timestamp,
        cause: Rollback,
    },
    /// Makes the aggregates that subtract rows with this module keep their present version until their next generation.
    PinStates {
        module: ModuleName,
    },
    /// Sets the time limits of a module. A limit that is none stays as it is.
    LimitModule {
        name: ModuleName,
        /// The CPU time for a record.
        record_ms: Option<u64>,
        /// The CPU time for a start.
        start_ms: Option<u64>,
    },
    /// Deletes a module that is not in use, with all its versions.
    DeleteModule {
        name: ModuleName,
    },
    /// Deletes a version that is not active, and that no use and no running trial needs.
    DeleteModuleVersion {
        name: ModuleName,
        version: u32,
        /// The present, for the end of a trial.
        at: Timestamp,
    },
    /// Raises the version of the topic of modules. An upload that began before this must write its chunks again, so
    /// those that no module names can be deleted.
    SweepModules,
    /// Creates a processor, or replaces its definition. The same definition again changes nothing.
    PutProcessor {
        name: ProcessorName,
        /// The user who stores it; the owner, if the processor is new.
        owner: Principal,
        /// The processor's definition, checked by the proposer.
        spec: Arc<ProcessorSpec>,
        /// The layout of the new generation, if the definition has an aggregate and no state fits it.
        #[serde(default, skip_serializing_if = "Option::is_none")]
        layout: Option<StateLayout>,
        /// The proposer's limit of processors, so that all nodes decide alike. `None` means
        /// [`PROCESSORS_MAX`](limits::PROCESSORS_MAX).
        #[serde(default, skip_serializing_if = "Option::is_none")]
        processors_max: Option<usize>,
    },
    /// Begins a new generation of a processor's state, and pauses the processor.
    ResetProcessor {
        name: ProcessorName,
        /// The new layout of the state, with topic ids that were never used before.
        layout: StateLayout,
    },
    /// Discards the committed positions of a processor.
    ResetPositions {
        name: ProcessorName,
        /// The reset, with a higher epoch than the last one.
        reset: Arc<ResetImage>,
        /// Another change of the processor. Both are applied, or neither.
        with: Option<Box<Command>>,
    },
    /// Stops the operator tasks of a processor on all nodes, until [`RegroupProcessor`](Self::RegroupProcessor).
    BeginRegroup {
        name: ProcessorName,
        /// The change log of its present generation.
        change_log: TopicId,
    },
    /// Makes the operator tasks of a processor read repartitioned records. They keep their state.
    RegroupProcessor {
        name: ProcessorName,
        /// The present layout, with an id for the new topic, and the positions at which the operator tasks have
        /// stopped.
        layout: StateLayout,
    },
    /// Pauses a processor, or resumes it.
    PauseProcessor {
        name: ProcessorName,
        /// Whether the processor is paused from now on.
        paused: bool,
    },
    /// Deletes a processor, or the state that was kept of a deleted one.
    DeleteProcessor {
        name: ProcessorName,
        /// Whether its state stays for a later processor of this name.
        #[serde(default, skip_serializing_if = "std::ops::Not::not")]
        keep_state: bool,
    },
    /// Stores or removes a stream or a table of SQL.
    Declare {
        name: TopicName,
        /// The declaration as JSON, checked by the proposer. `None` removes it.
        declaration: Option<Arc<String>>,
    },
    /// Stores or removes a SQL function.
    DeclareFunction {
        name: ModuleName,
        /// The declaration as JSON, checked by the proposer. `None` removes it.
        declaration: Option<Arc<String>>,
    },
    /// Notes what has happened to the result in a topic, if that exists.
    MarkResult {
        topic: TopicName,
        /// What has happened.
        #[serde(rename = "mark")]
        update: ResultUpdate,
    },
    /// Takes a step of a rebuild of persistent queries.
    Rebuild {
        id: ProcessorName,
        change: RebuildChange,
    },
    /// Applies all of these commands in order, or none: those of one statement, or for all stages of a query.
    All(Vec<Command>),
    /// Gives a data directory its node id, the same one each time. The node is not live before it registers.
    AddNode {
        directory: DirectoryId,
        /// The node's addresses, rack and version.
        details: NodeDetails,
    },
    /// Begins an incarnation of a node, and ends the one before.
    RegisterNode(Registration),
    /// Gives nodes that have registered with the level of the cluster the higher level of their binaries.
    RaiseLevel {
        /// The feature level of the nodes' binaries.
        level: FeatureLevel,
        /// The nodes to raise. One that has registered again since is skipped, because it may run another binary.
        nodes: Vec<(NodeId, Incarnation)>,
    },
    /// Replaces the listeners of a node that have a name.
    SetListeners {
        node: NodeId,
        /// `HOST:PORT` for Kafka clients, by the name of the listener.
        kafka: BTreeMap<String, String>,
    },
    /// Ends an incarnation, unless it has ended. The node leaves the in-sync sets, and other replicas lead.
    EndNode {
        node: NodeId,
        incarnation: Incarnation,
    },
    /// Begins or stops moving all work away from a node.
    DrainNode {
        node: NodeId,
        /// Whether the node is draining from now on.
        draining: bool,
    },
    /// Removes a dead or drained node for ever, with the replicas that it still has.
    RemoveNode {
        node: NodeId,
    },
    /// Elections and reassignments of the controller or of an operator.
    ChangeReplicas(Vec<RowChange<ReplicaChange>>),
    /// The in-sync sets that a leader proposes.
    AlterIsr(Vec<RowChange<IsrProposal>>),
    /// Replicas that give up their copies.
    Resign(Vec<RowChange<NodeId>>),
    /// Changes principals, credentials, grants and quotas. All changes are applied, or none.
    ChangeAccess(Vec<AccessChange>),
    /// Changes the keys of the nodes, or the invitations.
    ChangeTrust(TrustChange),
    /// Lets a processor run with the permissions of another principal.
    SetProcessorOwner {
        name: ProcessorName,
        owner: Principal,
    },
    /// Applies a command, and keeps its entries for the audit topic.
    Audited {
        /// What the command does, and for whom.
        entries: Vec<Arc<AuditEntry>>,
        command: Box<Command>,
    },
    /// Reports that the audit topic has the entries before this number.
    ForgetAudit {
        /// The number of the first entry that it may not have.
        before: u64,
    },
    /// Publishes objects of tiers, or raises their starts. Entries that do not fit their rows are skipped.
    ChangeTiers(Vec<TierEntry>),
    /// Publishes a table's metadata together with its positions, unless its row has changed.
    CommitTable {
        topic: TopicId,
        /// The version of the row when the writer began.
        version: u64,
        /// The commit that the table's row has from now on.
        commit: TableCommit,
    },
    /// Names the user for whom a topic's table is written. Does nothing if the topic has no table.
    OwnTable {
        name: TopicName,
        /// The user who has turned the table on.
        owner: Principal,
    },
    /// Changes the identity, the owner or the backups of the object store.
    ChangeStore(StoreChange),
    /// Creates a topic with the records of a backup, and spreads its replicas.
    RestoreTopic(Box<RestoredTopicSpec>),
    /// Begins, continues or ends a rebalance.
    Rebalance(RebalanceChange),
    /// Applies a command that creates a topic or adds partitions, and spreads the replicas of that topic over the
    /// nodes. Without it only the load of all topics counts.
    Spread(Box<Command>),
    /// Registers or deletes schemas, or changes the settings of the registry.
    ChangeRegistry(RegistryChange),
    /// Creates an inlet, or replaces it.
    PutInlet {
        name: InletName,
        /// The whole row; checked by the proposer.
        inlet: Arc<InletImage>,
    },
    /// Deletes an inlet, if it exists.
    DeleteInlet {
        name: InletName,
    },
    /// Creates, changes or deletes a mirror.
    ChangeMirror {
        name: MirrorName,
        /// Checked by the proposer.
        change: MirrorChange,
    },
    /// Changes the members of a project. A project without members is removed.
    ChangeProject {
        name: ProjectName,
        /// The members to add. Those that do not exist are skipped.
        joined: Vec<ProjectMember>,
        /// The members to release from the project. Their definitions stay.
        released: Vec<ProjectMember>,
    },
    /// Creates the webhook of a queue, or replaces it.
    PutWebhook {
        queue: GroupName,
        /// The whole row; checked by the proposer.
        webhook: Arc<WebhookImage>,
    },
    /// Deletes the webhook of a queue, if it has one.
    DeleteWebhook {
        queue: GroupName,
    },
}

/// The result of a command that was applied. What the command changed is in the image.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case", deny_unknown_fields)]
pub enum Applied {
    /// The image has the change.
    Done,
    /// The block of producer ids begins with this one.
    ProducerIds { first: ProducerId },
    /// The processor is stored.
    Processor { is_new: bool },
    /// The directory belongs to a node.
    Node { id: NodeId },
    /// The registration came from an old copy of the node's directory, which must stop. If the copy has replaced that
    /// directory, the node's replicas have left all lists.
    OldCopy,
    /// The entries were applied that fitted their rows.
    Rows {
        /// The number of applied entries.
        changed: usize,
    },
    /// The schema is a version of its subject.
    Schema { id: SchemaId, version: u32 },
}
