//! Random commands for property tests, also those of `levada_membership`, which stores commands.
//!
//! A command is drawn for an image. It usually names what exists there, with the current versions and epochs, and
//! sometimes it does not fit. Each enum of changes is drawn by `one_of!`, so a new variant does not compile until it is
//! generated.

mod access;
mod draw;
mod mirrors;
mod nodes;
mod processors;
mod rebuilds;
mod registry;
mod store;
mod topics;

use std::sync::Arc;

use levada_metadata::{Command, Flaw, Image, ModuleUse, ReadPositions, ResetImage, ResultUpdate, Rollback, TrialImage};
use levada_model::{
    DefinitionKind, FEATURE_LEVEL, FeatureLevel, Incarnation, ProjectMember, ProjectName, TopicId, TopicName,
};

use draw::{Draw, one_of};

/// A random command, with the choices that made it.
#[derive(Debug)]
pub(crate) struct RandomCommand {
    pub(crate) command: Command,
    /// The command's variant, followed by the variants of the commands and changes within it.
    pub(crate) kinds: Vec<Kind>,
    /// All variants of these enums.
    pub(crate) possible_kinds: Vec<Kind>,
}

/// A variant of [`Command`], or of a change within a command.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) struct Kind {
    /// The name of the enum.
    pub(crate) of: &'static str,
    /// The name of the variant.
    pub(crate) variant: &'static str,
}

/// Draws any command. The same seed and image give the same command.
///
/// Names are short and few, so that commands collide. A module's name has one letter, and each processor has one step
/// and passes records from topic `a` to topic `b` or back.
pub(crate) fn command(seed: u64, image: &Image) -> RandomCommand {
    let mut draw = Draw::new(seed, image);
    let command = draw.command();
    RandomCommand { command, kinds: draw.kinds, possible_kinds: draw.possible_kinds }
}

impl Draw<'_> {
    fn read_positions(&mut self) -> ReadPositions {
        let processor = levada_model::ProcessorName::new("p").expect("a name");
        let offsets = self.list(0..3, |draw| levada_model::Offset(draw.below(9)));
        ReadPositions { processor, reset_epoch: self.below(2), offsets }
    }

    fn project_member(&mut self) -> ProjectMember {
        let names = [
            (DefinitionKind::Declaration, self.topic_name().to_string()),
            (DefinitionKind::Function, self.module().to_string()),
            (DefinitionKind::Processor, self.processor().to_string()),
            (DefinitionKind::Topic, self.topic_name().to_string()),
            (DefinitionKind::Module, self.module().to_string()),
            (DefinitionKind::Webhook, self.queue().to_string()),
            (DefinitionKind::Inlet, self.inlet_name().to_string()),
            (DefinitionKind::Mirror, Self::mirror_name().to_string()),
        ];
        let (kind, name) = self.pick(&names);
        ProjectMember { kind, name }
    }

    fn command(&mut self) -> Command {
        let image = self.image;
        let topic = self.topic();
        let processor = self.processor();
        let node = self.node();
        let table_version = image.table(topic.id).map_or(0, |row| row.version);
        let change_log = image.states.get(&processor).map_or(TopicId(self.id()), |state| state.layout.change_log);
        let incarnation = image.nodes.get(node).map_or(0, |node| node.incarnation.0);
        let deletion = TopicId(self.id());
        one_of!(self, Command {
            9 => CreateTopic {
                name: if self.one_in(8) { TopicName::of_mirror(&Self::mirror_name()) } else { self.topic_name() },
                id: TopicId(self.id()),
                partitions: self.below(6),
                config: self.list(0..4, Self::setting).into_iter().collect(),
                follows_confluent: self.one_in(2),
                assignments: Vec::new(),
            },
            8 => AlterTopic {
                if_version: self.one_in(5).then(|| self.near(topic.version)),
                name: topic.name,
                partitions: self.maybe(|draw| draw.below(6)),
                config: self.list(0..2, Self::changed_setting).into_iter().collect(),
                assignments: Vec::new(),
            },
            6 => DropPartitions { ends: self.list(1..3, |draw| draw.end(&topic)), name: topic.name, id: topic.id },
            1 => DeleteTopic { name: topic.name },
            1 => ForgetDeletion { id: self.existing(image.deletions.keys().copied(), deletion) },
            1 => TakeProducerIds { count: 1 + self.below::<u32>(4) },
            4 => PutModule {
                name: self.module(),
                owner: self.owner(),
                version: self.module_version(),
                activate: self.one_in(2),
            },
            2 => ActivateModule { name: self.module(), version: self.below(4) },
            3 => TryModule { name: self.module(), version: self.below(3), previous: self.below(3), ends_at: self.time() },
            2 => RollBackModule {
                trial: {
                    let other = TrialImage { version: 2, previous: 1, ends_at: self.time(), rollback: None };
                    self.existing(image.modules.values().filter_map(|module| module.trial.clone()), other)
                },
                name: self.module(),
                at: self.time(),
                cause: {
                    let by = ModuleUse::Processor(processor);
                    let failure = Rollback::Failure { by, topics: vec![topic.name], message: self.text() };
                    self.pick(&[Rollback::Activation, failure])
                },
            },
            2 => PinStates { module: self.module() },
            1 => LimitModule {
                name: self.module(),
                record_ms: self.one_in(2).then_some(300),
                start_ms: self.one_in(2).then_some(4_000),
            },
            3 => DeleteModuleVersion { name: self.module(), version: self.below(4), at: self.time() },
            2 => DeleteModule { name: self.module() },
            1 => SweepModules,
            6 => PutProcessor {
                name: processor,
                owner: self.owner(),
                spec: self.spec(),
                layout: (!self.one_in(4)).then(|| self.layout()),
                processors_max: self.one_in(8).then_some(1),
            },
            2 => ResetProcessor { name: processor, layout: self.layout() },
            2 => ResetPositions {
                reset: Arc::new(ResetImage {
                    epoch: self.near(image.reset_epoch(&processor) + 1),
                    positions: self.layout().positions,
                }),
                with: self.maybe(|_| Box::new(Command::DeleteProcessor { name: processor.clone(), keep_state: false })),
                name: processor,
            },
            2 => BeginRegroup { name: processor, change_log: self.topic_id_near(change_log) },
            2 => RegroupProcessor { layout: self.repartitioned_layout(&processor), name: processor },
            2 => PauseProcessor { name: processor, paused: self.one_in(2) },
            2 => DeleteProcessor { name: processor, keep_state: self.one_in(2) },
            1 => SetProcessorOwner { name: processor, owner: self.owner() },
            1 => Declare { name: self.topic_name(), declaration: self.maybe(Self::declaration) },
            1 => DeclareFunction { name: self.module(), declaration: self.maybe(Self::declaration) },
            2 => MarkResult {
                update: self.pick(&[
                    ResultUpdate::Add(Flaw::MixedDefinitions),
                    ResultUpdate::Remove(Flaw::LacksRecords),
                    ResultUpdate::AcceptMixed,
                    ResultUpdate::Accept(Box::new(levada_metadata::AcceptedWarnings {
                        of_topics: [(topic.name.clone(), levada_model::WarningCode::MixedDefinitions)].into(),
                        ..Default::default()
                    })),
                    ResultUpdate::Add(Flaw::CountedTwice),
                    ResultUpdate::Redriven,
                    ResultUpdate::Rewrite,
                    ResultUpdate::RowsFrom(vec![(levada_model::PartitionIndex(0), levada_model::Offset(3))]),
                    ResultUpdate::Repeated(vec![(levada_model::PartitionIndex(0), levada_model::Offset(3))]),
                    ResultUpdate::QueryEnded(vec![topic.id]),
                    ResultUpdate::Rebuilt { lacks_records: true },
                ]),
                topic: topic.name,
            },
            4 => AddNode { directory: self.directory(), details: self.details() },
            8 => RegisterNode(self.registration(node, incarnation)),
            2 => RaiseLevel {
                level: FeatureLevel::new(FEATURE_LEVEL),
                nodes: vec![(node, Incarnation(self.near(incarnation)))],
            },
            1 => SetListeners { node, kafka: self.list(0..2, |draw| (draw.text(), draw.text())).into_iter().collect() },
            2 => EndNode { node, incarnation: Incarnation(self.near(incarnation)) },
            2 => DrainNode { node, draining: self.one_in(2) },
            2 => RemoveNode { node },
            6 => ChangeReplicas(self.row_changes(Self::replica_change)),
            4 => AlterIsr(self.row_changes(Self::isr_proposal)),
            2 => Resign(self.row_changes(Self::replica)),
            8 => Rebalance(self.rebalance_change()),
            12 => ChangeAccess(self.list(1..3, Self::access_change)),
            4 => ChangeTrust(self.trust_change()),
            1 => ForgetAudit { before: self.below(image.audit.end() + 2) },
            10 => ChangeStore(self.store_change()),
            4 => RestoreTopic(Box::new(self.restored_topic())),
            10 => ChangeTiers(self.list(1..3, Self::tier_entry)),
            3 => CommitTable { topic: topic.id, version: self.near(table_version), commit: self.table_commit() },
            1 => NotePageWrites { topic: topic.id },
            1 => NoteReadPositions(vec![(topic.id, self.list(0..2, Self::read_positions))]),
            1 => NoteMixedKeys { topic: topic.id },
            1 => NoteDefaultRetention { ms: 60_000 },
            1 => OwnTable { name: topic.name, owner: self.owner() },
            20 => ChangeRegistry(self.registry_change()),
            2 => PutWebhook { queue: self.queue(), webhook: self.webhook() },
            2 => DeleteWebhook { queue: self.queue() },
            2 => PutInlet { name: self.inlet_name(), inlet: self.inlet() },
            1 => DeleteInlet { name: self.inlet_name() },
            6 => ChangeMirror { name: Self::mirror_name(), change: self.mirror_change() },
            4 => ChangeProject {
                name: ProjectName::new(self.pick(&["shop", "chat"])).expect("within the rule"),
                joined: self.list(0..8, Self::project_member),
                released: self.list(0..2, Self::project_member),
            },
            8 => Rebuild { id: Self::rebuild_id(), change: self.rebuild_change() },
            3 => All(self.list(0..4, Self::command)),
            3 => Audited { entries: self.list(0..3, Self::audit_entry), command: Box::new(self.command()) },
            3 => Spread(Box::new(self.command())),
        })
    }
}
