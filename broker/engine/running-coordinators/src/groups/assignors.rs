//! The assignors of groups: built-in ones and modules. They never run on a thread that handles requests.

use std::collections::HashMap;
use std::sync::Arc;

use levada_api::ClassicGroup;
use levada_coordinator::{ClassicView, Committed, Coordinator, MODULE_PROTOCOLS, split_vote};
use levada_engine_errors::{GroupError, ModuleError};
use levada_extension::{
    Assignment, Assignor, AssignorError, AssignorInput, AssignorPartition, AssignorTopic, ModuleConfigError,
    ModuleDigest, ModuleWork, NATIVE_ASSIGNORS, TopicPartition, native_assignor,
};
use levada_model::limits::ASSIGNOR_CONFIG_BYTES_MAX;
use levada_model::{GroupName, ModuleRef, Principal, json};
use levada_module_registry::{Extension, Modules};
use levada_partition::Isolation;
use levada_threads::{CpuWork, boxed, run_for};
use levada_topic_catalog::Topics;
use serde::{Deserialize, Serialize};
use thiserror::Error;
use tokio::sync::RwLockReadGuard;

use super::Groups;
use super::types::AssignorName;

/// The work for a member or partition, compared with reading bytes.
const ITEM_BYTES: usize = 1_024;
/// The config of a module if the member names none.
const NO_CONFIG: &str = "{}";
/// Why a built-in assignor that is set for a classic group has no effect.
const BUILT_IN_OBSTACLE: &str =
    "members of the classic protocol choose among the built-in assignors in their own configuration";

/// Adds the lag of each partition that has a committed offset.
pub(super) fn with_lags(
    mut input: AssignorInput,
    committed: &[(TopicPartition, Committed)],
    topics: &Topics,
) -> AssignorInput {
    let committed: HashMap<_, _> = committed.iter().map(|(at, committed)| (*at, committed.offset)).collect();
    for AssignorTopic { topic: id, partitions, .. } in &mut input.topics {
        let Some(state) = topics.by_id(*id).map(|topic| topic.state_full()) else { continue };
        for AssignorPartition { partition: index, lag } in partitions {
            let next = committed.get(&TopicPartition { topic: *id, partition: *index });
            if let (Some(next), Some(partition)) = (next, state.partition(*index)) {
                *lag = Some(partition.lag(*next, Isolation::ReadCommitted));
            }
        }
    }
    input
}

/// A text of a Kafka client is not the name of an assignor.
#[derive(Debug, Error)]
#[error(
    "unknown assignor: expected uniform, {}, or module:NAME, which a space and a JSON object of at most {} bytes may follow",
    NATIVE_ASSIGNORS.join(", "),
    ASSIGNOR_CONFIG_BYTES_MAX
)]
pub struct UnknownAssignor;

/// A group with members that want a module as assignor, and the config that they have for it.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct AssignorVote {
    /// The group of the member.
    pub group: GroupName,
    /// The module that the member wants as the assignor.
    pub module: ModuleRef,
    /// The config for that module.
    pub config: String,
}

impl Groups {
    /// The modules that members want as assignors. Waits until all coordinators are loaded.
    #[boxed]
    pub async fn votes(&self) -> Result<Vec<AssignorVote>, GroupError> {
        self.shards.votes().await?.concat().await
    }

    /// Works like `votes`, for the coordinators that are loaded on this node now.
    pub fn known_votes(&self) -> Vec<AssignorVote> {
        self.shards.read_loaded(votes_of).flatten().collect()
    }

    /// Describes a group of Kafka's classic protocol. Also returns a warning if its assignor is set but has no effect.
    pub fn classic_group(&self, view: ClassicView) -> (ClassicGroup, Option<String>) {
        let module_obstacle = if view.has_module_protocol() {
            None
        } else {
            // The members have their own rules, as those of Kafka Streams do.
            let ClassicView { protocol, protocol_type, .. } = &view;
            Some(format!(
                "the members use the classic protocol {protocol:?} of the type {protocol_type:?}, but a module can \
                 replace only the consumer protocols {}",
                MODULE_PROTOCOLS.join(", ")
            ))
        };
        let warning = view.setting.and_then(|setting| {
            let (name, _) = split_vote(&setting);
            let obstacle = match ModuleRef::in_setting(name) {
                Some(_) => module_obstacle.as_deref()?,
                None => BUILT_IN_OBSTACLE,
            };
            Some(format!("the assignor {name} is not used: {obstacle}"))
        });
        (ClassicGroup { protocol: view.protocol, module_obstacle }, warning)
    }
}

pub(super) fn votes_of(machine: &Coordinator) -> Vec<AssignorVote> {
    let votes = machine.votes().filter_map(|(group, vote)| {
        let (name, config) = split_vote(vote);
        let module = ModuleRef::in_setting(name)?;
        Some(AssignorVote { group: group.clone(), module, config: config.unwrap_or(NO_CONFIG).to_owned() })
    });
    votes.collect()
}

/// [Checks](check) an assignor. While the result lives, its module is neither deleted nor replaced by another version.
pub(super) async fn hold<'a>(
    modules: &'a Arc<Modules>,
    who: &Principal,
    assignor: &AssignorName,
) -> Result<Option<RwLockReadGuard<'a, ()>>, GroupError> {
    while let Some(checked) = check(modules, who, assignor).await? {
        let unchanged = modules.joins.read().await;
        if modules.are_active(&[checked]) {
            return Ok(Some(unchanged));
        }
    }
    Ok(None)
}

/// Reads the name of an assignor from a Kafka client. It has no field for a config, so that follows the name of a
/// module.
pub(super) fn parse(text: &str) -> Result<AssignorName, UnknownAssignor> {
    Ok(match split_vote(text.trim()) {
        // Kafka's name for an even assignment that moves few partitions.
        ("uniform" | "cooperative-sticky", None) => AssignorName::CooperativeSticky,
        ("sticky", None) => AssignorName::Sticky,
        ("range", None) => AssignorName::Range,
        ("round-robin", None) => AssignorName::RoundRobin,
        (_, Some(config))
            if config.len() > ASSIGNOR_CONFIG_BYTES_MAX
                || !json::check(config.as_bytes()).is_ok_and(|json| json.starts_with('{')) =>
        {
            return Err(UnknownAssignor);
        }
        (name, config) => AssignorName::Module {
            module: ModuleRef::in_setting(name).ok_or(UnknownAssignor)?,
            config: config.map(|config| config.trim().into()),
        },
    })
}

/// Checks that the module that a member wants as assignor exists, is an assignor, and accepts the config. Returns its
/// active version; none for a built-in assignor.
///
/// If the module cannot be called now, the member may join: the built-in assignor replaces the module until it can.
async fn check(
    modules: &Arc<Modules>,
    who: &Principal,
    assignor: &AssignorName,
) -> Result<Option<(ModuleRef, ModuleDigest)>, GroupError> {
    let AssignorName::Module { module, config } = assignor else { return Ok(None) };
    let (_, active) = modules.find(module).await.map_err(|error| match error {
        ModuleError::Cluster(error) => GroupError::Cluster(error),
        _ => GroupError::NoAssignor(module.clone()),
    })?;
    let extension = Extension::<dyn Assignor>::new(module.clone(), config.as_deref().unwrap_or(NO_CONFIG));
    let digest = match Arc::new(extension).check(modules, who, ModuleWork::Process).await {
        Ok(checked) => checked,
        Err(
            ModuleError::NotFound(_)
            | ModuleError::NoVersion { .. }
            | ModuleError::Config { error: ModuleConfigError::World { .. }, .. },
        ) => return Err(GroupError::NoAssignor(module.clone())),
        Err(ModuleError::Config { module, error }) => return Err(GroupError::AssignorConfig { module, error }),
        Err(error) => {
            tracing::debug!(%module, %error, "an assignor cannot be checked now");
            active.digest
        }
    };
    Ok(Some((module.clone(), digest)))
}

/// Runs the assignor for which the members voted, as the work of one of them.
pub(super) async fn assign(
    modules: &Arc<Modules>,
    who: &Principal,
    vote: &str,
    input: AssignorInput,
) -> Result<Assignment, AssignorError> {
    let (name, config) = split_vote(vote);
    if let Some(module) = ModuleRef::in_setting(name) {
        let extension = Arc::new(Extension::<dyn Assignor>::new(module, config.unwrap_or(NO_CONFIG)));
        let user = modules.user(who, input.topics.iter().map(|topic| topic.name.clone()).collect());
        let assigned = extension.call(&user, ModuleWork::Process, move |assignor, _| Ok(assignor.assign(&input))).await;
        return assigned.unwrap_or_else(|fault| Err(AssignorError { reason: fault.to_string() }));
    }
    let Some(assignor) = native_assignor(name) else {
        return Err(AssignorError { reason: format!("there is no assignor {name}") });
    };
    let partitions: usize = input.topics.iter().map(|topic| topic.partitions.len()).sum();
    let bytes = (input.members.len() + partitions) * ITEM_BYTES;
    run_for(who, CpuWork::Check, bytes, move || assignor.assign(&input)).await
}
