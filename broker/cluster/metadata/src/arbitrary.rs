//! Random commands for property tests, also those of crates that store or send commands.

use std::sync::Arc;

use levada_model::{
    LeaderEpoch, ModuleDigest, ModuleName, ModuleRef, Offset, PartitionIndex, Principal, ProcessorName, Timestamp,
    TopicId, TopicName,
};
use proptest::collection::vec;
use proptest::option;
use proptest::prelude::{Strategy, any, prop_oneof};
use serde_json::{Value, json};
use uuid::Uuid;

use crate::{
    AggregateSpec, AggregationSpec, Command, EmitSpec, Guarantee, ModuleVersionImage, OnError, ProcessorSpec,
    ProcessorStep, ResetImage, SinkKey, SourcePosition, SourceSpec, SqlSpec, StartPosition, StateLayout, Then,
};

fn module() -> impl Strategy<Value = ModuleName> {
    "[mn]".prop_map(|name| ModuleName::new(&name).expect("within the rule"))
}

fn processor() -> impl Strategy<Value = ProcessorName> {
    "[qr]".prop_map(|name| ProcessorName::new(&name).expect("within the rule"))
}

/// A processor with one step.
fn spec(module: ModuleName, goes_back: bool, counts: bool) -> Arc<ProcessorSpec> {
    let topics = if goes_back { ["b", "a"] } else { ["a", "b"] };
    let [source, sink] = topics.map(|name| TopicName::new(name).expect("within the rule"));
    let module = ModuleRef { name: module, version: None };
    Arc::new(ProcessorSpec {
        sources: vec![SourceSpec { topic: source, start: StartPosition::Earliest }],
        timestamp: None,
        time_unit: None,
        steps: vec![ProcessorStep::Transform { module, config: "{}".to_owned() }],
        aggregation: counts.then_some(AggregationSpec {
            group_by: None,
            window: None,
            aggregate: AggregateSpec::Count,
            emit: EmitSpec::Changes,
            idle_ms: None,
            late: None,
            sink_key: SinkKey::Window,
        }),
        sink,
        on_error: OnError { attempts: 1, then: Then::Skip },
        guarantee: Guarantee::ExactlyOnce,
        commit_interval_ms: 0,
        sql: SqlSpec::default(),
        document: "{}".to_owned(),
    })
}

/// A processor, and a layout with topic ids that only this processor has.
fn layout() -> impl Strategy<Value = (ProcessorName, StateLayout)> {
    (processor(), 1..3_u32, any::<bool>(), 0..9_u64).prop_map(|(name, task_count, regroups, next)| {
        let first = u128::from(name.as_str().as_bytes()[0]) << 16 | u128::from(task_count) << 8;
        let [change_log, groups, topic] = [0, 1, 2].map(|number| TopicId(Uuid::from_u128(first + number)));
        let positions =
            vec![SourcePosition { topic, partition: PartitionIndex(0), next: Offset(next), leader_epoch: None }];
        (name, StateLayout { task_count, change_log, groups: regroups.then_some(groups), rows: None, positions })
    })
}

fn version() -> impl Strategy<Value = ModuleVersionImage> {
    (0..4_u8).prop_map(|byte| ModuleVersionImage {
        digest: ModuleDigest([byte; 32]),
        size_bytes: 1,
        worlds: Vec::new(),
        config_schema: None,
        created_at: Timestamp(0),
        chunks: Vec::new(),
    })
}

fn setting() -> impl Strategy<Value = (String, Value)> {
    prop_oneof![
        ("[xy]", any::<u8>()).prop_map(|(name, n)| (name, json!(n))),
        "[mn]".prop_map(|module| ("partitioner".to_owned(), json!(format!("module:{module}")))),
        ("[mn]", 1..4).prop_map(|(module, v)| ("partitioner".to_owned(), json!(format!("module:{module}@{v}")))),
    ]
}

fn name() -> impl Strategy<Value = TopicName> {
    "[abc]".prop_map(|name| TopicName::new(&name).expect("within the rule"))
}

/// One of two ids that only topics of this name have.
fn id(name: &TopicName, is_second: bool) -> TopicId {
    TopicId(Uuid::from_u128(u128::from(name.as_str().as_bytes()[0]) * 2 + u128::from(is_second)))
}

/// Any command of a client. Names are short and few, so that commands meet; a module that is a `partitioner` has one letter, and each
/// processor has one step and passes records from topic `a` to topic `b` or back.
pub fn command() -> impl Strategy<Value = Command> {
    let config = vec(setting(), 0..2).prop_map(|settings| settings.into_iter().collect());
    let change = (setting(), any::<bool>()).prop_map(|((name, value), sets)| (name, sets.then_some(value)));
    let change = vec(change, 0..2).prop_map(|settings| settings.into_iter().collect());
    let ends = vec((0..6_u32, 0..4, 1..100_u64), 1..3);
    let ends = ends.prop_map(|ends| {
        ends.into_iter().map(|(p, epoch, end)| (PartitionIndex(p), LeaderEpoch(epoch / 3), Offset(end))).collect()
    });
    prop_oneof![
        (name(), any::<bool>(), 0..6_u32, config).prop_map(|(name, second, partitions, config)| {
            Command::CreateTopic { id: id(&name, second), name, partitions, config, assignments: Vec::new() }
        }),
        (name(), option::weighted(0.2, 1..5_u64), option::of(0..6_u32), change).prop_map(
            |(name, if_version, partitions, config)| Command::AlterTopic {
                name,
                if_version,
                partitions,
                config,
                assignments: Vec::new()
            }
        ),
        (name(), any::<bool>(), ends).prop_map(|(name, second, ends)| Command::DropPartitions {
            id: id(&name, second),
            name,
            ends
        }),
        name().prop_map(|name| Command::DeleteTopic { name }),
        (name(), any::<bool>()).prop_map(|(name, second)| Command::ForgetDeletion { id: id(&name, second) }),
        (1..5_u32).prop_map(|count| Command::TakeProducerIds { count }),
        (module(), version(), any::<bool>()).prop_map(|(name, version, activate)| {
            Command::PutModule { name, owner: Principal::anonymous(), version, activate }
        }),
        (module(), 0..4_u32).prop_map(|(name, version)| Command::ActivateModule { name, version }),
        module().prop_map(|name| Command::DeleteModule { name }),
        (layout(), module(), any::<[bool; 3]>()).prop_map(
            |((name, layout), module, [goes_back, counts, has_layout])| {
                let (spec, layout) = (spec(module, goes_back, counts), has_layout.then_some(layout));
                Command::PutProcessor { name, owner: Principal::anonymous(), spec, layout }
            }
        ),
        layout().prop_map(|(name, layout)| Command::ResetProcessor { name, layout }),
        (layout(), 0..4_u64, any::<bool>()).prop_map(|((name, layout), epoch, deletes)| Command::ResetPositions {
            with: deletes.then(|| Box::new(Command::DeleteProcessor { name: name.clone(), keep_state: false })),
            reset: Arc::new(ResetImage { epoch, positions: layout.positions }),
            name,
        }),
        layout().prop_map(|(name, layout)| Command::RegroupProcessor { name, layout }),
        (processor(), any::<bool>()).prop_map(|(name, paused)| Command::PauseProcessor { name, paused }),
        (processor(), any::<bool>()).prop_map(|(name, keep_state)| Command::DeleteProcessor { name, keep_state }),
    ]
}
